"""The failure detector: one probe per period, and indirect probes before suspicion.

What it shows: each node probes one other in each period, whatever the size of the
cluster, so its load is constant; and a member that died is first detected after e / (e
- 1) = 1.58 periods on average, whatever the size of the cluster.
Source: SWIM, sections 3.1 and 4.3; Lifeguard, sections IV.A and IV.C.
Read first: ``node.py``, ``health.py``.
Read next: ``dissemination.py``.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from p2pkit.core import Message, Timer
from p2pkit.protocols.swim.members import Member, State
from p2pkit.protocols.swim.messages import (
    IndirectPing,
    ProbeFailed,
    Suspect,
    probe_timeout_s,
)

if TYPE_CHECKING:
    from p2pkit.protocols.swim.node import Swim


class Probe:
    """The state of one protocol period's probe."""

    def __init__(self, member: Member, began_s: float) -> None:
        self.member = member
        self.began_s = began_s
        self.seq = 0
        self.is_answered = False
        self.helpers = self.nacks = 0


class Detector:
    """The failure detector, which probes one member per protocol period."""

    def __init__(self, node: Swim) -> None:
        self.node = node
        self.probe: Probe | None = None
        self.cursor = 0  # index of the next target in the probe order
        self.timers: dict[str, Timer] = {}

    def start(self) -> None:
        """Start at a random time, so that nodes do not probe in step."""
        if self.timers:  # joining again must not start a second probe loop
            return
        rng = self.node.ctx.rng
        config = self.node.config
        self._set_timer("period", rng.uniform(0.0, config.probe_s), self._on_period)

    def stop(self) -> None:
        """Stop probing."""
        for timer in self.timers.values():
            timer.cancel()
        self.timers.clear()

    def next_member(self) -> Member | None:
        """Return the next member to probe; None if no member is up."""
        order = self.node.members.order
        rng = self.node.ctx.rng
        if not self.node.members.up:
            return None
        while True:
            if not self.node.config.round_robin:
                member = rng.choice(order)
            else:
                if self.cursor >= len(order):
                    rng.shuffle(order)
                    self.cursor = 0
                member = order[self.cursor]
                self.cursor += 1
            if member.is_up:
                return member

    def _on_period(self) -> None:
        """Conclude the last period's probe, and start the next one."""
        node = self.node
        config = self.node.config
        if self.probe is not None:
            self._conclude(self.probe)
        member = self.next_member()
        self.probe = None if member is None else self._start_probe(member)
        self._set_timer("period", node.health.scale(config.probe_s), self._on_period)

    def _start_probe(self, member: Member) -> Probe:
        node = self.node
        config = self.node.config
        probe = Probe(member, node.ctx.now())

        def on_ack() -> None:
            probe.is_answered = True

        def on_nack() -> None:
            probe.nacks += 1

        probe.seq = node.pings.expect([member.address], on_ack, on_nack)
        messages: list[Message] = [node.pings.ping(probe.seq, member.name)]
        if config.buddy and member.state is State.SUSPECT:
            messages.append(Suspect(member.incarnation, member.name, node.name))
        node.gossip.send(member.address, *messages)
        timeout_s = node.health.scale(probe_timeout_s(config))
        self._set_timer("timeout", timeout_s, lambda: self._probe_indirectly(probe))
        return probe

    def _probe_indirectly(self, probe: Probe) -> None:
        node = self.node
        target = probe.member
        if probe.is_answered:
            return
        helpers = node.members.sample(
            node.config.helpers,
            lambda member: member.state is State.ALIVE and member is not target,
        )
        probe.helpers = len(helpers)
        sources = node.pings.waiting[probe.seq].sources
        me = node.ctx.me.address
        address = target.address
        for helper in helpers:
            sources.add(helper.address)
            asked = IndirectPing(probe.seq, target.name, address, True, me, node.name)
            node.gossip.send(helper.address, asked)

    def _conclude(self, probe: Probe) -> None:
        """Suspect a member that did not respond, and update our local health."""
        node = self.node
        member = probe.member
        node.pings.forget(probe.seq)
        if probe.is_answered:
            node.health.adjust(-1)
            return
        # A nack from a helper shows that our own connectivity is fine.
        missed = probe.helpers - probe.nacks
        node.health.adjust(missed if probe.helpers else +1)
        if member.is_up:
            node.ctx.emit(ProbeFailed(member.contact.id, probe.began_s))
            node.beliefs.suspect(member)

    def _set_timer(self, name: str, delay_s: float, call: Callable[[], None]) -> None:
        self.timers[name] = self.node.ctx.after(delay_s, call)
