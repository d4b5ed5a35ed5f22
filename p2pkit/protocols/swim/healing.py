"""Partition healing: dead members are probed occasionally, so that halves rejoin.

What it shows: after a partition each half considers the other dead and stops probing
it, so the split would be permanent. Therefore a dead member is occasionally sent the
claim that it is dead. If it is alive, it refutes that with a higher incarnation and the
two exchange tables; gossip does the rest.
Source: serf's reconnecting; SWIM has nothing of the kind.
Read next: ``sync.py``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from p2pkit.core import Timer
from p2pkit.protocols.swim.members import Member, State
from p2pkit.protocols.swim.messages import Dead

if TYPE_CHECKING:
    from p2pkit.protocols.swim.node import Swim


class Healing:
    """Periodic probing of dead members, so that partitions heal."""

    def __init__(self, node: Swim) -> None:
        self.node = node
        self.timer: Timer | None = None

    def start(self) -> None:
        """Start probing dead members after a random delay."""
        self._schedule(self.node.ctx.rng.uniform(0.0, self.node.config.dead_probe_s))

    def stop(self) -> None:
        """Stop probing dead members."""
        if self.timer is not None:
            self.timer.cancel()

    def probe_dead(self) -> None:
        """Ping a random dead member with its death notice; sync if it responds."""
        for member in self.node.members.sample(1, lambda one: one.state is State.DEAD):
            self._probe(member)

    def _probe(self, member: Member) -> None:
        node, address = self.node, member.address

        def on_ack() -> None:
            node.sync.exchange(address, lambda _: None)

        def on_timeout() -> None:
            node.pings.forget(seq)

        seq = node.pings.expect([address], on_ack)
        dead = Dead(member.incarnation, member.name, node.name)
        node.gossip.send(address, node.pings.ping(seq, member.name), dead)
        node.ctx.after(node.config.answer_s, on_timeout)

    def _on_period(self) -> None:
        node, config = self.node, self.node.config
        node.members.forget_before(node.ctx.now() - config.forget_s)
        self.probe_dead()
        self._schedule(config.dead_probe_s)

    def _schedule(self, delay_s: float) -> None:
        self.timer = self.node.ctx.after(delay_s, self._on_period)
