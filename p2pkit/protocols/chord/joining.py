"""Membership: how a node joins the ring, maintains its positions, and leaves.

What it shows: a node joins by looking up its own id. The result is its successor, which
hands over its keys; stabilization does the rest. A leave message is only a hint: the
receiver asks the node whether it is still a member, so a forged one cannot remove it. A
node that has left refuses that query.
Source: I. Stoica et al., "Chord", ToN 2003, figure 6, sections 4.4 and 5.3.3.
Read next: ``reunion.py``, ``values.py``.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING

from p2pkit.core import (
    Address,
    Contact,
    Context,
    Joined,
    LocalProtocolError,
    Operation,
    PeerUnreachable,
    Timer,
    format_address,
    short,
)
from p2pkit.protocols.chord.lookup import Found, place_through
from p2pkit.protocols.chord.messages import GetLinks, Leave, Links, Ping
from p2pkit.protocols.chord.node import Position
from p2pkit.protocols.chord.reunion import Reunion
from p2pkit.protocols.chord.ring import ChordConfig

if TYPE_CHECKING:
    from p2pkit.protocols.chord.member import Chord


Call = Callable[[], None]

RETRY_S = 5.0
"""Wait until a node that nobody let in tries again; ours."""


class Membership:
    """How one node comes and stays."""

    def __init__(self, chord: Chord) -> None:
        self.chord, self.positions = chord, chord.positions
        self.known: list[Address] = []  # to join through, again if we are cut off
        self.reunion = Reunion(chord)
        self._lists: list[list[Contact]] = []  # of successors, a round ago

    def join(self, addresses: Sequence[Address], operation: Operation[int]) -> None:
        """Join through the first address that answers; none begins a new ring.

        If nobody lets us in the operation fails, and we try again from time to time.
        """
        self.known = list(addresses)
        first = self.positions[0]

        def try_next(left: Sequence[Address]) -> None:
            if operation.done:
                return
            if left:
                go_on = partial(try_next, left[1:])
                self._enter(first, left[0], in_place, go_on, operation)
                return
            where = ", ".join(map(format_address, addresses))
            reason = (
                f"no member of a ring answers at {where}: check that one runs there"
            )
            again = partial(self.join, addresses, Operation[int]("bootstrap"))
            self.chord.timers.once("join", RETRY_S, again)
            operation.fail(PeerUnreachable(reason))

        in_place = partial(self._enter_others, operation)
        if addresses:
            try_next(self.known)
        else:
            first.joined = True
            in_place()

    def round(self, on_end: Call) -> None:
        """Do each periodic work once; a node that nobody let in tries to join again."""
        if self.known and not self.positions[0].joined:
            again: Operation[int] = Operation("maintain")
            again.then(lambda _: on_end())
            self.join(self.known, again)
            return
        works = (self.seek, stabilize, replicate)
        one_by_one(works, self.positions, partial(self._fix_at_rest, on_end))

    def _fix_at_rest(self, on_end: Call) -> None:
        """Look all fingers up if our lists stood still; before, it would be in vain."""
        before, self._lists = self._lists, [one.successors for one in self.positions]
        works = (fix_all,) if self._lists == before else ()
        one_by_one(works, self.positions, on_end)

    def seek(self, position: Position, on_end: Call) -> None:
        """Look for a member that was lost sight of; alone, through whom we joined."""
        self.reunion.seek(position, self.known, on_end)

    def _enter(
        self,
        position: Position,
        via: Address,
        on_end: Call,
        on_failure: Call,
        operation: Operation[int],
    ) -> None:
        """Look up the place of a position through the member at an address."""

        def found(end: Found) -> None:
            if end.owner is None:
                on_failure()
            elif end.owner.id == position.me.id:
                self._give_up(position, end.owner, operation, on_end)
            else:
                position.stabilizer.enter(end.owner, on_end)

        place_through(position, via, found)

    def _enter_others(self, operation: Operation[int]) -> None:
        """Join with our further positions through the first, then look up fingers.

        A further position whose id is another node's, as happens with few id_bits, is
        done without.
        """
        ours = self.chord.ctx.me.address

        def enter(one: Position, on_end: Call) -> None:
            self._enter(one, ours, on_end, on_end, operation)

        def fixed() -> None:
            known = len(list(self.chord.neighbors()))
            self.chord.timers.start(self.chord.config, self.seek)
            self.chord.ctx.emit(Joined(known))
            operation.finish(known)

        def stays(one: Position, on_end: Call) -> None:
            self.confirm(one, operation, on_end)

        works = (fix_all, stays)
        then = partial(one_by_one, works, self.positions, fixed)
        in_turn(self.positions[1:], enter, then)

    def confirm(self, one: Position, operation: Operation[int], on_end: Call) -> None:
        """Give a new position up if its successor has a twin of it, which is alive."""
        if not one.successors:
            on_end()
            return
        ask, head = self.chord.peers.ask, one.successors[0]

        def heard(reply: Links) -> None:
            twin, _ = one.links(head, reply)
            if twin is None or twin.id != one.me.id or twin == one.me:
                on_end()
            else:
                taken = partial(self._give_up, one, twin, operation, on_end)
                ask(one.me.id, twin, Ping, lambda _: taken(), on_end)

        ask(one.me.id, head, GetLinks, heard, on_end)

    def _give_up(
        self, one: Position, other: Contact, operation: Operation[int], on_end: Call
    ) -> None:
        """Leave a place to the node that has its id.

        A node does without a further position; without its first it cannot join.
        """
        if one is not self.positions[0]:
            self.say_goodbye(one)
            self.positions.remove(one)
            on_end()
            return
        for each in self.positions:
            self.say_goodbye(each)
        bits = self.chord.config.id_bits
        reason = (
            f"the id {short(other.id, bits)} is taken by the node at "
            f"{format_address(other.address)}: use more than {bits} id_bits, or "
            "another address"
        )
        operation.fail(LocalProtocolError(reason))

    def leave(self, operation: Operation[int]) -> None:
        """Hand our values to those that follow us, then take our positions off."""
        handed = 0

        def go(one: Position, on_end: Call) -> None:
            def handed_over(count: int) -> None:
                nonlocal handed
                handed += count
                self.say_goodbye(one)
                on_end()

            one.replication.hand_over(handed_over)

        self.chord.timers.stop()
        in_turn(self.positions, go, lambda: operation.finish(handed))

    def say_goodbye(self, one: Position) -> None:
        """Take a position off the ring and tell the nodes before and after it."""
        near = dict.fromkeys([one.predecessor, *one.successors[:1]])
        ask, was_member, one.joined = self.chord.peers.ask, one.joined, False
        for peer in near:
            if peer is not None and was_member:
                ask(one.me.id, peer, Leave, lambda _: None, lambda: None)


# Periodic work: what is done for each position, one after the other.

Work = Callable[[Position, Call], None]


def stabilize(one: Position, on_end: Call) -> None:
    """Look after the neighbors of a position."""
    one.stabilizer.stabilize(partial(one.rectifier.check_predecessor, on_end))


def check_predecessor(one: Position, on_end: Call) -> None:
    """Find out whether the node before a position is there."""
    one.rectifier.check_predecessor(on_end)


def fix_next(one: Position, on_end: Call) -> None:
    """Look up one finger of a position."""
    one.fixer.fix_next(on_end)


def fix_all(one: Position, on_end: Call) -> None:
    """Look up all fingers of a position."""
    one.fixer.fix_all(on_end)


def replicate(one: Position, on_end: Call) -> None:
    """Look after the copies of a position's values."""
    one.replication.round(on_end)


def in_turn(positions: Sequence[Position], work: Work, on_end: Call) -> None:
    """Do the same for one position after the other."""
    if positions:
        go_on = partial(in_turn, positions[1:], work, on_end)
        work(positions[0], go_on)
    else:
        on_end()


def one_by_one(
    works: Sequence[Work], positions: Sequence[Position], on_end: Call
) -> None:
    """Do one kind of work for all positions, then the next kind."""
    if works:
        go_on = partial(one_by_one, works[1:], positions, on_end)
        in_turn(positions, works[0], go_on)
    else:
        on_end()


class Timers:
    """Repeats the work of some positions until it is stopped."""

    def __init__(self, ctx: Context, positions: Sequence[Position]) -> None:
        self.ctx, self.positions = ctx, positions
        self.set: dict[str, Timer] = {}

    def start(self, config: ChordConfig, seek: Work) -> None:
        """Set all timers; once more begins their waits anew."""
        self.stop()
        self._repeat(stabilize, config.stabilize_s)
        self._repeat(fix_next, config.fix_fingers_s)
        self._repeat(replicate, config.replicate_s)
        self._repeat(seek, config.seek_s)

    def once(self, name: str, delay_s: float, call: Call) -> None:
        """Call once after about `delay_s` seconds."""
        self.set[name] = self.ctx.after(delay_s * (0.5 + self.ctx.rng.random()), call)

    def stop(self) -> None:
        """Cancel all timers."""
        for timer in self.set.values():
            timer.cancel()
        self.set.clear()

    def _repeat(self, work: Work, mean_s: float) -> None:
        def again() -> None:
            if work.__name__ in self.set:  # not if it was stopped meanwhile
                self._repeat(work, mean_s)

        ring = partial(in_turn, self.positions, work, again)
        self.once(work.__name__, mean_s, ring)
