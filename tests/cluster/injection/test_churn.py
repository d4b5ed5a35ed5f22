"""Faults from a plan or a churn model are injected on both backends."""

from pathlib import Path
from typing import Any

import pytest

from p2pkit import Cluster
from p2pkit.cluster.injection.schedule import Step
from p2pkit.core import ClusterError, Joined, PeerUnreachable
from p2pkit.faults import Loss
from p2pkit.faults.churn import Always, Churn, Memoryless
from p2pkit.protocols import Kademlia
from tests.cluster.viewer import Viewer
from tests.support.pinger import Pinger

pytestmark = pytest.mark.sockets


@pytest.fixture(params=["virtual", "real"])
def carrier(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.mark.slow
@pytest.mark.parametrize("processes", [2, 5])
def test_churn_kills_and_restarts_nodes_according_to_the_model(
    carrier: str, processes: int
) -> None:
    churn = Churn(session=Always(mean_s=0.5), downtime=Always(mean_s=0.3))
    with Cluster(Pinger, 5, processes, seed=7, carrier=carrier) as cluster:
        viewer = Viewer(cluster)
        with cluster.churn(churn, nodes=[2, -1]) as churning:
            cluster.wait_until(lambda _: churning.restarted >= 2)
            cluster.wait_until(lambda one: len(one.trace.of(Joined)) >= 7)
        cluster.wait_until(lambda _: viewer.agrees())

        assert churning.killed >= 2
        texts = {note.text for note in viewer.scene.notes.values()}
        assert {"churn of 2 nodes", "n02 killed", "n04 killed"} <= texts


@pytest.mark.slow
def test_churn_stops_after_the_with_block(carrier: str) -> None:
    churn = Churn(session=Always(mean_s=0.2), downtime=Always(mean_s=0.2))
    with Cluster(Pinger, 3, 1, seed=7, carrier=carrier) as cluster:
        with cluster.churn(churn) as churning:
            cluster.wait_until(lambda _: churning.killed >= 2)
        done = churning.killed, churning.restarted

        cluster.advance(0.5)

        assert (churning.killed, churning.restarted) == done


def test_churn_replays_a_trace_file(tmp_path: Path) -> None:
    path = tmp_path / "measured.csv"
    path.write_text("time,node,event\n3,bob,leave\n5,bob,join\n6,cid,leave\n")
    links = [("ann", "bob"), ("bob", "cid")]
    with (
        Cluster(Pinger, topology=links, carrier="virtual", seed=1) as cluster,
        cluster.churn(path),
    ):
        cluster.advance(4)
        assert [one.name for one in cluster.alive] == ["ann", "cid"]
        cluster.advance(4)
        assert [one.name for one in cluster.alive] == ["ann", "bob"]

    with (
        Cluster(Pinger, 2, carrier="virtual", seed=1) as small,
        pytest.raises(ClusterError, match="give the cluster nodes=3 or more, not 2"),
    ):
        small.churn(path)

    with (
        Cluster(Pinger, topology=links[:1], carrier="virtual") as other,
        pytest.raises(ClusterError, match=r"but also \['cid'\]"),
    ):
        other.churn(path)


def run(seed: int) -> tuple[str, int]:
    churn = Churn(session=Memoryless(mean_s=20.0), downtime=Memoryless(mean_s=5.0))
    with Cluster(Kademlia, 20, seed=seed, carrier="virtual") as cluster:
        with cluster.churn(churn) as churning:
            cluster.advance(60)
        return cluster.trace.digest(), churning.killed


@pytest.mark.slow
def test_virtual_churn_is_the_same_for_the_same_seed() -> None:
    first = run(7)

    assert run(7) == first
    assert run(8) != first
    assert first[1] > 10


PLAN = {  # a process that was killed takes half a second to start again
    "kill": (2,), "slow": (2, 0.1), "clock": (2, 3.0), "cut": (2,), "mute": (2,),
    "flap": (2,), "loss": (1.0,), "latency": (0.1,), "duplication": (1.0,),
    "reordering": (1.0,), "corruption": (1.0,), "pause": (2,), "wipe": (2,),
}  # fmt: skip


@pytest.mark.slow
def test_every_scheduled_fault_is_injected_and_then_undone(carrier: str) -> None:
    faults = [
        Step(place / 10, do, args, lasts_s=0.1)
        for place, (do, args) in enumerate(PLAN.items())
    ]
    with Cluster(Pinger, 3, 3, seed=7, carrier=carrier, wait_s=0.05) as cluster:
        before, peer = cluster.run.rules, cluster.addresses[2]
        calls = [Step(at / 20, "call", (0, "ping", peer)) for at in range(30)]
        cluster.follow([*calls, *faults])
        cluster.wait_until(lambda _: len(cluster.history) == len(calls))
        cluster.wait_until(lambda _: len(cluster.trace.of(Joined)) == 5)

        assert cluster.run.rules == before
        assert {one.state for one in cluster} == {"alive"}
        assert {one.outcome for one in cluster.history} == {"ok", "unknown"}


def test_fast_clock_fires_timers_early(carrier: str) -> None:
    with Cluster(Pinger, 2, 1, seed=7, carrier=carrier, wait_s=9.0) as cluster:
        cluster.link(loss=1.0)
        then = Step(0.0, "call", (1, "note", ("the clock is set",)))
        cluster.follow([Step(0.0, "clock", (0, 100.0)), then])
        cluster.wait_until(lambda _: len(cluster.history) == 1)

        with pytest.raises(PeerUnreachable):
            cluster[0].ping(cluster.addresses[1], timeout_s=2.0)


@pytest.mark.parametrize(
    ("step", "said"),
    [
        ((-1.0, "kill", 0), "begins at 0 s or later"),
        ((1.0, "kill", 9), "no node 9"),
        ((1.0, "kill"), "kill takes a node"),
        ((1.0, "loss", 2.0), "a number from 0 to 1"),
        ((1.0, "explode"), "unknown action 'explode': use call, kill"),
        ((1.0, "call", 0, "fly"), "no method 'fly'"),
        ((1.0, "call", 0, "ping"), "missing a required argument"),
    ],
)
def test_invalid_steps_are_rejected_when_scheduled(step: Any, said: str) -> None:
    with (
        Cluster(Pinger, 2, carrier="virtual") as cluster,
        pytest.raises(ClusterError, match=said),
    ):
        cluster.at(*step)


def test_churn_outside_a_block_warns_and_inside_does_not(caplog) -> None:
    model = Churn(session=Memoryless(mean_s=1), downtime=Memoryless(mean_s=1))
    with Cluster(Pinger, 4, carrier="virtual", seed=1) as cluster:
        with cluster.churn(model):
            cluster.advance(5)
        assert "no churn" not in caplog.text
        cluster.churn(model)
        cluster.advance(5)
        assert "no churn yet" in caplog.text


@pytest.mark.parametrize("kind", ["churn", "partition"])
def test_a_fault_that_has_ended_cannot_be_entered_again(kind: str) -> None:
    model = Churn(session=Memoryless(mean_s=1), downtime=Memoryless(mean_s=1))
    with Cluster(Pinger, 4, carrier="virtual", seed=1) as cluster:
        fault = getattr(cluster, kind)(model if kind == "churn" else [[0], [1]])
        with fault:
            cluster.advance(1)
        with pytest.raises(ClusterError, match="`with"), fault:
            cluster.advance(1)


def test_an_inner_block_leaves_the_same_rule_of_an_outer_one() -> None:
    rule = Loss(1.0)
    with Cluster(Pinger, 2, carrier="virtual", seed=1) as cluster:
        with cluster.faults(rule):
            with cluster.faults(rule) as inner:
                inner.remove()
            assert cluster.run.rules == (rule,)
        assert cluster.run.rules == ()
