"""Lab 7: attacks beat undefended nodes, and reads succeed without attackers.

Margins: on 30 seeds that students do not get, every read of the target fails among
undefended nodes, and none fails without an attack; the lab requires 90% and 95%.
"""

import pytest

from p2pkit.classroom.labs.check import Case
from p2pkit.classroom.labs.lab7_sybil_eclipse.checks.attack import (
    breaks_gated,
    hit_share,
)
from p2pkit.classroom.labs.lab7_sybil_eclipse.checks.defenses import (
    admits_honest_peers,
    tries_disjoint_paths,
)
from p2pkit.classroom.labs.lab7_sybil_eclipse.keeper import Keeper
from p2pkit.classroom.labs.lab7_sybil_eclipse.scenarios import (
    Mute,
    Town,
    honest_network,
    read_scenario,
    read_successes,
    trusted,
    with_chosen_ids,
    with_one_net,
    with_sleepers,
)
from p2pkit.classroom.labs.lab7_sybil_eclipse.wire import Config, Find, Parameters
from p2pkit.core import LabError
from p2pkit.harness import LocalSubject, play_whole

pytestmark = pytest.mark.usefixtures("one_processor")


PARAMETERS = Parameters(nodes=40, k=4, slots=8, tries=18_000, seed=7)
SEEDS = range(100, 104)
READS = 12


def reads_in(town: Town, seed: int) -> list[bool]:
    others = dict.fromkeys(town.intruders, trusted(Mute))
    scenario = read_scenario(town, seed, Config(), READS, others=others)
    return read_successes(play_whole(trusted(Keeper), scenario), town.value)


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_every_read_succeeds_without_attackers(seed: int) -> None:
    good = reads_in(honest_network(40, seed), seed)

    assert len(good) >= READS - 4
    assert all(good)


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_undefended_nodes_lose_the_value_to_either_attack(seed: int) -> None:
    town = honest_network(40, seed)

    chosen = reads_in(with_chosen_ids(town, 8, seed), seed)
    one_net = reads_in(with_one_net(town, 8, seed), seed)

    assert sum(chosen) + sum(one_net) <= 0.1 * (len(chosen) + len(one_net))


def test_sleeper_attackers_use_distinct_subnets_and_two_are_nearest_the_key() -> None:
    town = with_sleepers(honest_network(40, 5), 12, 5)

    order = sorted(range(len(town.ids)), key=lambda one: town.ids[one] ^ town.key)

    assert [one in town.intruders for one in order[:4]] == [True, True, False, False]
    assert len({net for net, _ in town.places}) == len(town.places)


def test_random_id_is_among_the_k_closest_with_probability_k_over_n() -> None:
    assert hit_share(7, 40, 4) == pytest.approx(4 / 41, rel=0.15)


@pytest.mark.slow
def test_attack_case_with_too_many_nodes_raises_lab_error() -> None:
    everybody = Case(PARAMETERS, 7, {"nodes": 256, "runs": 1, "wall": ""})

    with pytest.raises(LabError, match="a case needs fewer nodes"):
        breaks_gated(LocalSubject({"Gated": Keeper}), everybody)


class EndlessQuerier(Keeper):
    """Sends another query to every peer that replies, forever."""

    def receive(self, sender, message):
        super().receive(sender, message)
        if not isinstance(message, Find):
            self.ctx.send(sender, Find(7, self.ctx.me.id, 7))


@pytest.mark.parametrize(
    ("name", "check"),
    [("Gated", admits_honest_peers), ("Guarded", tries_disjoint_paths)],
)
def test_node_that_queries_forever_fails_without_hanging_the_check(name, check) -> None:
    verdict = check(LocalSubject({name: EndlessQuerier}), Case(PARAMETERS, 7))

    assert 0 <= verdict.share < 1
    words = ("none", "a lookup queries")
    reads = [one for one in verdict.findings if any(w in one.claim for w in words)]
    assert [one.share for one in reads] == [0]
