"""Overlapping faults all take effect, regardless of which started first."""

from typing import Any

import pytest

from p2pkit import Cluster
from p2pkit.core import Address, Message, MsgpackCodec, Protocol

SENT = 1000


class Tick(Message, frozen=True):
    sent_s: float


class Ticker(Protocol):
    codec = MsgpackCodec(Tick)
    took_s: tuple[float, ...] = ()

    def tick(self) -> None:
        for _ in range(SENT):
            self.ctx.send(self.contacts[0], Tick(self.ctx.now()))

    def receive(self, sender: Address, message: Tick) -> None:
        self.took_s += (round(self.ctx.now() - message.sent_s, 6),)

    def delays(self) -> tuple[float, ...]:
        return self.took_s


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(
    ("faults", "share", "delays_s"),
    [
        ([("loss", 0.5), ("loss", 0.5)], 0.25, {0.01}),
        ([("loss", 0.5), ("latency", 0.3)], 0.5, {0.3}),
        ([("slow", 0, 0.2), ("slow", 1, 0.1), ("latency", 0.3)], 1, {0.6}),
        ([("slow", 2, 0.2), ("duplication", 1.0)], 2, {0.01}),
        ([("reordering", 0.5), ("cut", 0)], 0, set()),
    ],
)
def test_overlapping_faults_combine(
    faults: list[Any], share: float, delays_s: set[float], order: int
) -> None:
    with Cluster(Ticker, 3, carrier="virtual", seed=1) as cluster:
        cluster.at(0.0, "loss", 1.0, lasts_s=0.5)  # over before anything is sent
        for fault in faults[::order]:
            cluster.at(0.1, *fault)
        cluster.at(1.0, "call", 0, "tick")

        cluster.advance(2)

        found_s = cluster[1].delays()
    assert len(found_s) / SENT == pytest.approx(share, abs=0.05)
    assert set(found_s) == delays_s
