"""Counters never decrease, and agree with a capture, however nodes come and go."""

import os
from collections.abc import Sequence
from pathlib import Path
from random import Random
from typing import Any

import pytest

from p2pkit import Cluster
from p2pkit.core import Address, ControlLost, Counters
from p2pkit.faults import Always, Turnover
from p2pkit.observe.snapshot import total
from tests.cluster.viewer import Viewer
from tests.support.pinger import Ping, Pinger
from tests.support.sizes import large

pytestmark = pytest.mark.sockets


class Chatty(Pinger):
    """Sends all the time, so that a count taken just before a kill is too low."""

    def bootstrap(self, via: Sequence[Address]) -> Any:
        def chat() -> None:
            for address in via:
                self.ctx.send(address, Ping(0, bytes(20)))
            self.ctx.after(0.002, chat)

        chat()

    def exit(self) -> None:
        os._exit(1)


def sent(counters: Counters) -> int:
    return sum(one.messages for one in counters.sent.values())


def disturb(cluster: Cluster, rng: Random) -> None:
    """Kill, stop, pause, restart or replace a random node."""
    node = cluster[rng.randrange(1, len(cluster))]
    choices = {"alive": ["kill", "stop", "restart", "pause", "replace"]}
    choices |= {"paused": ["kill", "resume"], "dead": ["restart"]}
    what = rng.choice(choices[node.state])
    if what == "replace":
        with cluster.churn(Turnover(session=Always(mean_s=0.1)), [node.name]) as churn:
            cluster.wait_until(lambda _: churn.arrived > 0)
    else:
        getattr(cluster, what)(node.name)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("carrier", "processes"), [("virtual", 1), ("real", 2), ("real", 4)]
)
def test_no_reading_ever_decreases(carrier: str, processes: int) -> None:
    rng = Random(1)
    with Cluster(Chatty, 4, processes, seed=1, carrier=carrier) as cluster:
        viewer, last = Viewer(cluster), [0] * 9

        def read() -> list[int]:
            each = [*cluster, *cluster.snapshot().nodes, cluster]
            return [sent(one.counters) for one in each]

        for _ in range(12):
            node = rng.choice(cluster[1:])
            (cluster.restart if node.state == "dead" else cluster.kill)(node.name)
            now = read()
            assert all(a <= b for a, b in zip(last, now, strict=True))
            last = now

        def view_agrees(_: Cluster) -> bool:
            viewer.agrees()
            shown = [viewer.scene.nodes[x.name].quantities["sent"] for x in cluster]
            return shown == read()[:4]

        cluster.restart(range(1, 4))
        cluster.stop(range(4))
        cluster.wait_until(view_agrees)


def test_a_reading_does_not_change_afterwards() -> None:
    with Cluster(Chatty, 3, seed=1, carrier="virtual") as cluster:
        readings = cluster[1].counters, cluster.snapshot().nodes[1].counters
        before = sent(readings[0])
        cluster.advance(0.1)
        assert sent(readings[0]) == sent(readings[1]) == before
        assert sent(cluster[1].counters) > before


@pytest.mark.slow
def test_a_host_that_crashes_leaves_its_last_report() -> None:
    with Cluster(Chatty, 4, 2, seed=1) as cluster:
        # Nobody reads the counters: the host reports them on its own.
        cluster.wait_until(lambda _: sent(cluster.run.records[1].counters) > 0)
        before = [sent(one.counters) for one in cluster]
        with pytest.raises(ControlLost):
            cluster[1].exit()
        cluster.wait_until(lambda _: cluster[3].state == "dead")
        cluster.restart(1)
        after = [sent(one.counters) for one in cluster.snapshot().nodes]
        assert all(a <= b for a, b in zip(before, after, strict=True))
        assert sent(cluster.counters) >= sum(after)


@pytest.mark.slow
@pytest.mark.parametrize(("processes", "seed"), [(2, 1), large(4, 2)])
def test_counters_equal_the_captures_ledger(
    processes: int, seed: int, tmp_path: Path
) -> None:
    rng = Random(seed)
    with Cluster(Chatty, 4, processes, seed=seed) as cluster:
        # Both must count the same interval, and a live node may still answer a ping.
        cluster.kill(range(4))
        before = cluster.counters.sent
        with cluster.capture(tmp_path / "churn.pcapng") as packets:
            cluster.restart(0)
            for _ in range(30):
                disturb(cluster, rng)
            cluster.kill(one.name for one in cluster if one.state != "dead")
        after = total(one.counters for one in cluster).sent
        assert cluster.run.departed
    by_type = packets.ledger().by_type
    for kind, tally in after.items():
        earlier = before[kind].payload_bytes if kind in before else 0
        assert tally.payload_bytes - earlier == by_type[kind][1].payload_bytes > 0
    for sent, captured in by_type.values():
        assert sent.payload_bytes == captured.payload_bytes
    assert packets.ledger().residue_bytes == 0
    assert packets.balance.closes
    assert packets.balance.unasked == []
