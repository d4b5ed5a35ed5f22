"""Gossip at the papers' sizes: their tables, and settings that deviate from them."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from p2pkit.classroom.experiments.epidemics import (
    GossipNetwork,
    averaging,
    naive,
    rumor,
)
from p2pkit.classroom.published import gossip
from p2pkit.core.topologies import ring
from p2pkit.faults import Loss, Partition
from p2pkit.protocols import AntiEntropy, PairwiseAveraging
from p2pkit.sim import Simulation
from tests.support.sizes import large, thorough

ROOT = Path(__file__).parents[2]
RUNS = 5
"""Runs of 1,000 sites each; each row's tolerance includes the sampling error."""

CASES = [
    (name, k) if k == 2 else large(name, k)
    for name, ks in gossip.TABLES.items()
    for k in ks
]


def failed_rows(rows):
    return [one for one in rows if one.ok is False]


@pytest.mark.slow
@pytest.mark.parametrize(("variant", "k"), CASES)
def test_results_match_the_tables_of_demers_et_al(variant, k):
    rows = list(gossip.rows(variant, k=k, runs=RUNS, seed=100))

    assert sum(one.published is not None for one in rows) >= 3
    assert failed_rows(rows) == []


@pytest.mark.slow
@pytest.mark.parametrize("variant", ["endgame", large("averaging"), large("naive")])
def test_results_match_the_closed_form(variant):
    rows = list(gossip.rows(variant, sites=1000, runs=RUNS, seed=100))

    assert [one for one in rows if one.ok is not None]
    assert failed_rows(rows) == []


@pytest.mark.parametrize("sites", [64, large(256), large(1024)])
def test_rounds_to_full_coverage_match_the_theory(sites):
    rows = list(gossip.rows("rounds", sites=sites, runs=RUNS, seed=100))

    assert len(rows) == 2
    assert failed_rows(rows) == []


@pytest.mark.slow
def test_uninformed_share_differs_from_demers_paper_without_counter_reset():
    printed = gossip.TABLES["push-feedback-counter"][2]
    runs = [rumor(seed, k=2, reset=False) for seed in range(12)]

    residue, *_ = gossip.paper_rows("no reset", runs, printed)

    assert residue.ok is False
    assert residue.measured == pytest.approx(0.048, rel=0.12)


@thorough
def test_sequential_gossip_rounds_match_closed_form_but_not_demers_paper():
    name = "push-feedback-counter-noreset-inturn"

    rows = list(gossip.rows(name, k=2, runs=RUNS, seed=100))

    assert [one.source for one in rows][-1] == "s = exp(-(k + 1)(1 - s))"
    assert failed_rows(rows) == []
    printed = gossip.TABLES["push-feedback-counter"][2]
    settings = gossip.settings_of(name)
    runs = [rumor(seed, k=2, **settings) for seed in range(12)]
    assert next(gossip.paper_rows(name, runs, printed)).ok is False


@pytest.mark.slow
def test_rumor_dies_out_on_a_ring_but_covers_a_complete_graph():
    on_ring = [rumor(seed, 200, ring(200), k=2).coverage for seed in range(5)]
    complete = [rumor(seed, 200, k=2).coverage for seed in range(5)]

    assert max(on_ring) < 0.3 < 0.9 < min(complete)


@pytest.mark.slow
def test_naive_gossip_sometimes_dies_out_early():
    died = [naive(seed, 200, tellings=1.5).coverage < 0.1 for seed in range(60)]

    # The probability equals the residue: 0.42 for a fanout of 1.5; standard error 0.06.
    assert sum(died) / 60 == pytest.approx(0.42, abs=0.2)


@pytest.mark.parametrize("resends", [0, 50])
def test_lost_replies_shift_the_mean_unless_offers_are_resent(resends):
    world = GossipNetwork(PairwiseAveraging, 50, 7, resends=resends)
    for number, node in enumerate(world.nodes):
        node.protocol.hold(float(number))
    loss = world.sim.faults.add(Loss(0.2))

    world.sim.advance(20)
    world.sim.faults.remove(loss)
    world.sim.advance(2)

    mean = sum(node.protocol.estimate() for node in world.nodes) / 50
    assert (abs(mean - 24.5) < 1e-9) == (resends == 50)


def test_push_sum_finds_the_mean_at_every_node():
    before, *_, after = averaging(7, 100, "push-sum", cycles=40)

    assert before == pytest.approx(1.0, rel=0.3)
    assert after < 1e-9


@pytest.mark.slow
@pytest.mark.parametrize(
    ("mode", "merge"),
    [
        ("push", "last-writer"), large("push", "versions"),
        large("pull", "last-writer"), ("pull", "versions"),
        large("push-pull", "last-writer"), ("push-pull", "versions"),
    ],
)  # fmt: skip
def test_replicas_converge_after_a_partition_heals(mode, merge):
    world = GossipNetwork(AntiEntropy, 32, 7, mode=mode, merge=merge)
    places = [node.me.address for node in world.nodes]
    cut = world.sim.faults.add(Partition([places[:16], places[16:]]))
    for number in range(200):
        node = world.nodes[number * 7 % 32]
        node.protocol.put(b"%d" % (number % 90), b"value %d" % number)
    world.nodes[3].protocol.delete(b"5")
    world.sim.advance(60)
    apart = contents(world)

    world.sim.faults.remove(cut)
    world.sim.advance(60)

    assert len(set(apart)) == 2
    assert len(set(contents(world))) == 1
    refused = [node.counters.rejected for node in world.nodes]
    assert refused == [{}] * 32
    siblings = [len(v) for v in world.nodes[0].protocol.inspect()["data"].values()]
    assert len(siblings) == 90
    assert (max(siblings) > 1) == (merge == "versions")


def contents(world):
    return [repr(node.protocol.inspect()["data"]) for node in world.nodes]


@pytest.mark.slow
def test_anti_entropy_converges_under_heavy_loss():
    world = GossipNetwork(AntiEntropy, 16, 7)
    world.sim.faults.add(Loss(0.5))
    for number in range(60):
        world.nodes[number % 16].protocol.put(b"%d" % number, b"value")

    world.sim.advance(240)

    assert len(set(contents(world))) == 1


RUN = """
import sys
from p2pkit.classroom.experiments.epidemics import PAYLOAD, GossipNetwork
from p2pkit.observe import Trace
from p2pkit.protocols import AntiEntropy, PairwiseAveraging, Rumor

seed = int(sys.argv[1])
digests = []
for protocol in (Rumor, AntiEntropy, PairwiseAveraging):
    world = GossipNetwork(protocol, 100, seed)
    for number in (0, 9):
        node = world.nodes[number].protocol
        {Rumor: lambda: node.publish(b"%d" % number),
         AntiEntropy: lambda: node.put(b"%d" % number, b"x"),
         PairwiseAveraging: lambda: node.hold(number)}[protocol]()
    world.sim.advance(30)
    trace = Trace()
    for record in world.records:
        trace.append(record)
    digests += [trace.digest()[:8], world.sim.wire_digest]
print(*digests)
"""


def digests(seed, hash_seed):
    environment = os.environ | {
        "PYTHONHASHSEED": str(hash_seed),
        "PYTHONPATH": str(ROOT),
    }
    run = subprocess.run(
        [sys.executable, "-c", RUN, str(seed)],
        capture_output=True,
        text=True,
        env=environment,
        check=True,
        cwd=ROOT,
    )
    return run.stdout.split()


@pytest.mark.slow
def test_same_seed_gives_a_byte_identical_run():
    first, again, other = digests(7, 1), digests(7, 4242), digests(8, 1)

    assert first == again
    # The wire digest of each protocol depends on the seed; some event traces may not.
    assert all(a != b for a, b in zip(first[1::2], other[1::2], strict=True))


def test_simulated_nodes_run_their_rounds_in_lockstep():
    world = GossipNetwork(AntiEntropy, 10, 7)
    assert isinstance(world.sim, Simulation)
    for seconds in range(1, 6):
        world.sim.advance(1.0)
        sums = [node.counters.sent["Summary"].messages for node in world.nodes]
        assert sums == [seconds] * 10
