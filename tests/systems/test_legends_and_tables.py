"""A demo's legend, tables and sentences say what its picture shows."""

import re
from itertools import combinations

import pytest

from p2pkit.core import LocalProtocolError
from p2pkit.protocols.registry import bundled_targets, describe
from p2pkit.scenes.director import director
from p2pkit.scenes.start import SCENES, find_scene
from tests.support.sizes import thorough
from tests.systems.scene_user import using

DEMOS = [*bundled_targets(), *SCENES]
QUICK = "cyclon", "ipfs", "boinc", "dynamo"

BACKGROUND = "gray", "faint", "selected"
"""The styles of what does not stand out."""


@pytest.mark.parametrize("demo", DEMOS)
def test_a_hue_has_one_meaning(demo):
    description = describe(find_scene(demo)[1])
    if description.scene.protocol:
        description = describe(description.scene.protocol)
    drawing = description.drawing
    hues = [*drawing.colors.items(), *drawing.edges.items()]

    for (one, hue), (other, other_hue) in combinations(hues, 2):
        # A link may have the hue of the nodes that it is named after.
        is_alike = one.lower().startswith(other.lower())
        is_alike |= (demo, one) == ("swim", "alive")  # a member that sees itself
        assert hue != other_hue or hue in BACKGROUND or is_alike, (one, other)


@pytest.mark.slow
@pytest.mark.parametrize(
    "demo", [pytest.param(x, marks=[thorough] * (x not in QUICK)) for x in DEMOS]
)
def test_the_legend_explains_each_bare_number_on_a_node(demo):
    with using(demo) as user:
        user.wait(4)
        notes = user.scene.legend.notes

        for look in user.looks.values():
            if look.badge.isdigit():
                assert "number" in " ".join([str(look.color), *notes])


@pytest.mark.slow
def test_the_hosts_of_a_project_have_the_names_of_their_nodes():
    def credits():
        return {x["cells"][0]: x["cells"][3] for x in user.table("n00", "Hosts")}

    with using("boinc") as user:
        user.wait(5)
        user.do("kill", node="n05")
        user.wait(15)
        before = credits()
        user.wait(15)
        after = credits()

        assert sorted(after) == [node.name for node in user.cluster][1:]
        assert [name for name in after if after[name] == before[name]] == ["n05"]


@pytest.mark.slow
def test_a_payment_beyond_the_balance_is_refused_in_the_scenes_terms():
    with using("bitcoin", 4) as user:
        said = user.act("pay", "n03", ok=False, coins="500")

        assert re.match(r"n03 can spend [\d.]+ BTC, too few for 500 ", said)
        assert "matures after 1 block " in said
        with pytest.raises(LocalProtocolError, match="matures after 1 block "):
            user.cluster[3].pay(user.cluster[0].wallet_address(), 500 * 10**8)


@pytest.mark.slow
def test_a_count_of_one_takes_the_singular():
    with using("tracker") as user:
        user.wait(1)

        assert user.act("announce", "n03").endswith(" 0 seeders and 1 leecher.")


@pytest.mark.slow
def test_a_circuit_is_told_in_the_words_of_its_legend():
    with using("onion") as user:
        user.pause_workload()
        relays = user.act("send", "n03", to="n05").partition(": ")[2]

        roles = re.findall(r"(\w[a-z ]+) (n\d\d)", relays)
        assert len(roles) == 3
        for role, name in roles:
            assert user.colored(role) == [name]


@pytest.mark.slow
def test_the_heading_of_the_eclipse_names_no_defense():
    with using("eclipse", 12) as user:
        assert "bep42" not in director(user.cluster).about()["settings"]
