import shlex

import pytest

from p2pkit import Cluster
from p2pkit.cli.demo import _by_topic, example_call, join_command
from p2pkit.cli.node import NodePlan, run_call
from p2pkit.protocols import PROTOCOLS
from tests.support.sizes import large

QUICK_PROTOCOLS = ("kademlia", "gnutella", "swim")
"""One protocol per transport; `rumor` has a test of its own."""


def run_printed_call(line):
    """Run a printed ``p2pkit call`` command in this process."""
    program, call, protocol, *words = shlex.split(line)
    assert (program, call) == ("p2pkit", "call")
    options = {"--bootstrap": [], "--stay": ["0"]}
    for name, values in options.items():
        while name in words:
            at = words.index(name)
            values.append(words[at + 1])
            del words[at : at + 2]
    verb, *args = words
    plan = NodePlan.of(protocol, None, options["--bootstrap"], None, None, False)
    run_call(plan, verb, args, 15, stay_s=float(options["--stay"][-1]))


@pytest.mark.sockets
@pytest.mark.slow
@pytest.mark.parametrize(
    "protocol",
    [one if one in QUICK_PROTOCOLS else large(one) for one in sorted(PROTOCOLS)],
)
def test_command_suggested_by_the_demo_works_as_printed(protocol, capsys):
    with Cluster(
        PROTOCOLS[protocol], nodes=4, processes=1, seed=7, progress="none"
    ) as cluster:
        cluster.wait_ready()

        run_printed_call(
            join_command(protocol, cluster[0].address, {}, cluster.addresses[1:])
        )

    assert capsys.readouterr().out.endswith("\n")


@pytest.mark.sockets
@pytest.mark.slow
def test_suggested_rumor_command_reaches_the_cluster(capsys):
    with Cluster(
        PROTOCOLS["rumor"], nodes=4, processes=1, seed=7, progress="none"
    ) as cluster:
        cluster.wait_ready()

        run_printed_call(join_command("rumor", cluster[0].address))
        number = bytes.fromhex(capsys.readouterr().out.split('"')[-2])

        assert any(node.knows(number) for node in cluster)


def test_example_call_falls_back_to_neighbors():
    class Mute:
        def neighbors(self):
            return ()

    assert example_call(Mute) == ["neighbors"]


def test_menu_is_sorted_by_topic_and_lists_a_scene_that_cannot_load():
    scenes = _by_topic({x: x for x in ("rumor", "missing", "kademlia", "chord")})

    assert [(one.topic, one.title) for one in scenes.values()] == [
        ("Distributed hash tables", "Chord"),
        ("Distributed hash tables", "Kademlia"),
        ("Gossip", "Rumor mongering"),
        ("Other protocols", "missing"),
    ]
