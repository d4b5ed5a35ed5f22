"""Applying membership updates (claims) from other members.

What it shows: a report alone does not remove a member. A claim that it is dead counts
as a suspicion until it has had a period to refute it, so one forged datagram removes no
member. The same goes for a leave: a member that really left does not refute it, and is
removed a little later. memberlist does this for received tables; here it applies to
every claim.
This file also has the suspicion timeout and the admission of new members.
Source: SWIM, section 4.2; memberlist's state.go as seen on the wire.
Read first: ``members.py``. Read next: ``refutation.py``.
"""

import math
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final

from p2pkit.core import Address, Contact, Context, Dropped, RemoteProtocolError
from p2pkit.protocols.swim import messages
from p2pkit.protocols.swim.bodies import id_of
from p2pkit.protocols.swim.members import Member, State, outweighs
from p2pkit.protocols.swim.messages import Alive, Claim, Dead, Suspect, SwimConfig
from p2pkit.protocols.swim.refutation import check_incarnation

if TYPE_CHECKING:
    from p2pkit.protocols.swim.node import Swim

MAX_NAMES_PER_ADDRESS: Final = 4
"""Maximum members per address; a node restarted under a new name appears twice."""


class UpdateHandler:
    """The rules by which one node applies membership updates about other members."""

    def __init__(self, node: Swim) -> None:
        self.node = node
        self.members = node.members
        self.suspicions: dict[str, Suspicion] = {}
        self.admission = Admission(node)

    def apply(self, claim: Claim, *, asked: bool = False) -> None:
        """Apply an update; `asked` means it came in a state sync that we started."""
        if claim.node == self.node.name:
            self.node.own.hear(claim)
            return
        member = self.members.by_name.get(claim.node)
        if member is None:
            if isinstance(claim, Alive):
                self._admit(claim, asked=asked)
            return  # ignore suspect and dead updates for unknown members
        check_incarnation(claim, member.incarnation, self.node.config.max_jump)
        match claim:
            case Alive():
                self._on_alive(member, claim)
            case Suspect():
                self._on_suspect(member, claim)
            case Dead():
                self._on_dead(member, claim)

    def suspect(self, member: Member) -> None:
        """Suspect a member after our own probe of it failed."""
        kind = Suspect if self.node.config.suspicion else Dead
        self.apply(kind(member.incarnation, member.name, self.node.name))

    def stop(self) -> None:
        for suspicion in self.suspicions.values():
            suspicion.stop()
        self.suspicions.clear()

    def _admit(self, claim: Alive, *, asked: bool) -> None:
        self.admission.check(claim, asked=asked)
        check_incarnation(claim, 0, self.node.config.max_jump)
        contact = Contact(id_of(claim.node), claim.address)
        now = self.node.ctx.now()
        member = Member(claim.node, contact, 0, State.DEAD, now)
        if self.members.up >= self.members.limit:
            self.node.ctx.emit(Dropped("a new member", "raise max_members"))
        self.members.add(member)
        self._on_alive(member, claim, is_new=True)

    def _on_alive(self, member: Member, claim: Alive, is_new: bool = False) -> None:
        if claim.address != member.address and member.is_up:
            raise RemoteProtocolError("member name in use at another address")
        if not (is_new or outweighs(claim, member)):
            return
        if claim.address != member.address:
            self.members.move(member, claim.address)
        member.meta = claim.meta
        member.vsn = claim.vsn
        self._end_suspicion(member)
        self._set_state(member, State.ALIVE, claim)

    def _on_suspect(
        self, member: Member, claim: Suspect, *, brief: bool = False
    ) -> None:
        if member.state is State.SUSPECT and claim.incarnation == member.incarnation:
            suspicion = self.suspicions[member.name]
            suspicion.is_leave |= claim.by == member.name
            known = claim.by in self.members.by_name or claim.by == self.node.name
            if known and suspicion.confirm(claim.by):
                self.node.gossip.queue.put(claim)
        elif outweighs(claim, member):
            self._end_suspicion(member)
            node = self.node
            on_end = partial(self._on_timeout, member)
            suspicion = self.suspicions[member.name] = Suspicion(
                node.ctx, node.config, node.size, claim.by, on_end, brief=brief
            )
            suspicion.is_leave = claim.by == member.name
            self._set_state(member, State.SUSPECT, claim)

    def _on_dead(self, member: Member, claim: Dead) -> None:
        # A member declared dead before its leave message arrived is marked as left.
        is_late = member.state is State.DEAD and claim.by == member.name
        if is_late and claim.incarnation >= member.incarnation:
            self._mark_dead(member, claim)
        if not outweighs(claim, member):
            return
        if self._could_refute(member):
            self._mark_dead(member, claim)
        else:  # a leave too: its source address may be spoofed
            suspect = Suspect(claim.incarnation, claim.node, claim.by)
            self._on_suspect(member, suspect, brief=True)

    def _could_refute(self, member: Member) -> bool:
        """Return whether a live member would have had time to refute by now."""
        if self.node.config.hearsay or not self.node.config.suspicion:
            return True
        suspicion = self.suspicions.get(member.name)
        now = self.node.ctx.now()
        if suspicion is None:
            return False
        return now - suspicion.began_s >= self.node.config.probe_s

    def _on_timeout(self, member: Member) -> None:
        is_leave = self.suspicions[member.name].is_leave
        by = member.name if is_leave else self.node.name
        self._mark_dead(member, Dead(member.incarnation, member.name, by))

    def _mark_dead(self, member: Member, claim: Dead) -> None:
        self._end_suspicion(member)
        state = State.LEFT if claim.by == claim.node else State.DEAD
        self._set_state(member, state, claim)

    def _end_suspicion(self, member: Member) -> None:
        if (suspicion := self.suspicions.pop(member.name, None)) is not None:
            suspicion.stop()

    def _set_state(self, member: Member, state: State, claim: Claim) -> None:
        now = self.node.ctx.now()
        number = claim.incarnation
        self.members.change(member, state, number, now)
        if state is State.DEAD:
            self.node.rejoiner.on_lost(member.address)
        else:
            self.node.rejoiner.forget(member.address)
        self.node.gossip.queue.put(claim)
        who = member.contact.id, member.name
        self.node.ctx.emit(messages.ViewChanged(*who, str(state), number))


class Suspicion:
    """The suspicion timer for one member; calls `on_end` when it expires.

    The timeout grows with the logarithm of the cluster size, as gossip's latency does.
    Under Lifeguard (section IV.B) it starts long and shrinks with every independent
    confirmation, since a lone accuser may itself be slow. A `brief` suspicion has the
    minimum timeout from the start.
    """

    def __init__(
        self,
        ctx: Context,
        config: SwimConfig,
        size: int,
        by: str,
        on_end: Callable[[], None],
        *,
        brief: bool = False,
    ) -> None:
        self.ctx = ctx
        self.on_end = on_end
        self.began_s = ctx.now()
        self.needed = 0 if brief else confirmations_needed(config, size)
        self.min_s = min_timeout_s(config, size)
        self.max_s = self.min_s * config.suspicion_max_mult
        self.accusers = {by}  # the first, and those that confirmed
        self.is_leave = False  # whether the suspect itself is one of them
        self.timer = ctx.after(self.duration_s(), on_end)

    def duration_s(self) -> float:
        """Return the total timeout, given the confirmations so far."""
        confirmed = len(self.accusers) - 1
        return timeout_s(confirmed, self.needed, self.min_s, self.max_s)

    def confirm(self, by: str) -> bool:
        """Record a confirmation; return whether it shortened the timeout."""
        if by in self.accusers or len(self.accusers) > self.needed:
            return False
        self.accusers.add(by)
        self.timer.cancel()
        left_s = self.began_s + self.duration_s() - self.ctx.now()
        self.timer = self.ctx.after(max(0.0, left_s), self.on_end)
        return True

    def stop(self) -> None:
        self.timer.cancel()


def min_timeout_s(config: SwimConfig, size: int) -> float:
    """Return the minimum suspicion timeout for `size` members, in seconds.

    Examples
    --------
    >>> [min_timeout_s(SwimConfig(), n) for n in (2, 10, 100)]
    [4.0, 4.0, 8.0]
    """
    return config.suspicion_mult * max(1.0, math.log10(max(1, size))) * config.probe_s


def confirmations_needed(config: SwimConfig, size: int) -> int:
    """Return how many confirmations reduce a suspicion to its minimum timeout."""
    needed = max(0, config.suspicion_mult - 2)
    return needed if config.confirmations and size - 2 >= needed else 0


def timeout_s(confirmed: int, needed: int, min_s: float, max_s: float) -> float:
    """Return the suspicion timeout after `confirmed` confirmations, in seconds.

    Examples
    --------
    >>> [round(timeout_s(c, 3, 2.0, 30.0), 2) for c in range(5)]
    [30.0, 16.0, 7.81, 2.0, 2.0]
    """
    if needed < 1:
        return min_s
    share = math.log(confirmed + 1) / math.log(needed + 1)
    return max(min_s, max_s - (max_s - min_s) * share)


class Admission:
    """Admission control for new members.

    A cluster without keys admits any node, but can make a Sybil attack expensive: an
    unknown sender must accept our connection and send its state; names per address are
    limited; and unsolicited joins are limited per period. SWIM has no defense against
    malicious members that stay alive. memberlist admits every node.
    """

    def __init__(self, node: Swim) -> None:
        self.node = node
        self.config = node.config
        self.joins = 0  # unsolicited joins since `window_start_s`
        self.window_start_s = 0.0

    def check(self, newcomer: Alive, *, asked: bool) -> None:
        """Raise `RemoteProtocolError` unless an unknown member may be admitted.

        `asked` is whether it came in a state sync that we started.
        """
        node = self.node
        address = newcomer.address
        if not address[1] or address == node.ctx.me.address:
            raise RemoteProtocolError("member with an invalid address")
        if node.members.per_address[address] >= MAX_NAMES_PER_ADDRESS:
            self._evict_dead(address)
        if asked:
            return
        now = node.ctx.now()
        if now - self.window_start_s >= self.config.probe_s:
            self.window_start_s = now
            self.joins = 0
        if self.joins >= self.config.max_joins:
            raise RemoteProtocolError("too many new members")
        self.joins += 1

    def _evict_dead(self, address: Address) -> None:
        """Evict the longest-dead member at an address, or raise if all are up."""
        here = (member for member in self.node.members if member.address == address)
        former = [member for member in here if not member.is_up]
        if not former:
            raise RemoteProtocolError("too many names at one address")
        self.node.members.forget(min(former, key=lambda member: member.changed_s))
