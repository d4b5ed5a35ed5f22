"""Membership: how a node joins the ring, maintains its positions, and leaves.

What it shows: a node joins by looking up its own id. The result is its successor, which
hands over its keys; stabilization does the rest. A leave message is only a hint: the
receiver asks the node whether it is still a member, so a forged one cannot remove it. A
node that has left refuses that query.
Source: I. Stoica et al., "Chord", ToN 2003, figure 6, sections 4.4 and 5.3.3.
Read next: ``merging.py``, ``values.py``.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING

from p2pkit.core import (
    Address,
    Contact,
    Context,
    Dropped,
    Joined,
    LocalProtocolError,
    Operation,
    PeerUnreachable,
    Timer,
    format_address,
    short,
)
from p2pkit.protocols.chord.lookup import Found, find_successor_via
from p2pkit.protocols.chord.merging import RingMerger
from p2pkit.protocols.chord.messages import GetLinks, Leave, Links, Ping
from p2pkit.protocols.chord.node import Position
from p2pkit.protocols.chord.peers import Call
from p2pkit.protocols.chord.ring import ChordConfig

if TYPE_CHECKING:
    from p2pkit.protocols.chord.member import Chord


RETRY_S = 5.0
"""Mean delay before a failed join is retried; our choice, not the paper's."""

MAX_SAVED_TRIED = 4
"""Saved peers that a join tries in turn; the others are probed once it has ended."""

MAX_LEAVE_TRIES = 4
"""Maximum passes over the successors to find one that takes our values."""

LAST_MEMBER_LEFT = Dropped(
    "its values from the ring: it left as the last member",
    "call bootstrap on it to serve them again",
)


class Membership:
    """Joining, periodic maintenance and leaving, for one node."""

    def __init__(self, chord: Chord) -> None:
        self.chord = chord
        self.positions = chord.positions
        self.known: list[Address] = []  # the addresses to join through
        self.saved: list[Address] = []  # our peers before a restart
        self.merger = RingMerger(chord)
        self.lost_all = False  # whether our last successor failed rather than left
        self._last_lists: list[list[Contact]] = []  # previous round's successor lists

    def successors(self) -> list[Contact]:
        """Return the successors of all our positions that are other nodes."""
        own = self.chord.ctx.me.address
        after = (one for position in self.positions for one in position.successors)
        return [one for one in after if one.address != own]

    def is_cut_off(self) -> bool:
        """Return whether we are on no ring, or have lost all peers of our ring."""
        return not self.positions[0].joined or (self.lost_all and not self.successors())

    def on_lost(self, contact: Contact) -> None:
        """Remove an unresponsive peer from all tables, and probe it from now on."""
        if any(edge.to == contact for edge in self.chord.neighbors()):
            self.merger.on_lost(contact.address)
        had_successors = bool(self.successors())
        for position in self.positions:
            position.forget(contact)
        if had_successors:
            self.lost_all = not self.successors()

    def join(self, addresses: Sequence[Address], operation: Operation[int]) -> None:
        """Join through the first address that responds; with none, create a new ring.

        If every address fails, the operation fails and the join is retried later. A
        restarted node creates a ring instead, since all its peers may be waiting too,
        and merges it with theirs when they respond.
        """
        self.known = list(addresses)
        self.merger.start(addresses, self.saved)
        first = self.positions[0]
        saved = self.saved[:MAX_SAVED_TRIED]

        def try_next(left: Sequence[Address]) -> None:
            if operation.done:
                return
            if left:
                proceed = partial(try_next, left[1:])
                self._join_one(first, left[0], in_place, proceed, operation)
                return
            if addresses:
                where = ", ".join(map(format_address, addresses))
                reason = f"no member of a ring answers at {where}"
                operation.fail(PeerUnreachable(f"{reason}: check that one runs there"))
            if saved or not addresses:
                first.joined = True
                self.lost_all = bool(saved)
                in_place()
            else:
                again = partial(self.join, addresses, Operation[int]("bootstrap"))
                if pending := self.chord.timers.active.get("join"):
                    pending.cancel()  # or each failed join adds a chain of retries
                self.chord.timers.schedule_once("join", RETRY_S, again)

        in_place = partial(self._join_others, operation)
        try_next(list(dict.fromkeys([*addresses, *saved])))

    def run_round(self, on_end: Call) -> None:
        """Run each maintenance task once, or retry the join if it had failed."""
        if (self.known or self.saved) and not self.positions[0].joined:
            again: Operation[int] = Operation("maintain")
            again.then(lambda _: on_end())
            self.join(self.known, again)
            return
        self.merger.retry()
        for position in self.positions:
            position.storage.may_have_moved = True
        then = partial(self._fix_if_stable, on_end)
        run_tasks((stabilize, replicate), self.positions, then)

    def _fix_if_stable(self, on_end: Call) -> None:
        """Fix all fingers, but only once the successor lists have stopped changing."""
        before = self._last_lists
        self._last_lists = [one.successors for one in self.positions]
        tasks = (fix_all,) if self._last_lists == before else ()
        run_tasks(tasks, self.positions, on_end)

    def _join_one(
        self,
        position: Position,
        via: Address,
        on_end: Call,
        on_failure: Call,
        operation: Operation[int],
    ) -> None:
        """Join one position by looking up its successor through the node at `via`."""

        def found(end: Found) -> None:
            if end.owner is None:
                on_failure()
            elif end.owner.id == position.me.id:
                self._on_id_clash(position, end.owner, operation, on_end)
            else:
                position.stabilizer.enter(end.owner, on_end)

        find_successor_via(position, via, found)

    def _join_others(self, operation: Operation[int]) -> None:
        """Join the other virtual nodes through the first, then look up all fingers.

        A virtual node whose id collides, as happens with few id_bits, is dropped.
        """
        own_address = self.chord.ctx.me.address

        def enter(one: Position, on_end: Call) -> None:
            self._join_one(one, own_address, on_end, on_end, operation)

        def fixed() -> None:
            known = len(list(self.chord.neighbors()))
            self.start_maintenance()
            self.chord.ctx.emit(Joined(known))
            operation.finish(known)

        def confirm(one: Position, on_end: Call) -> None:
            self.check_id_clash(one, operation, on_end)

        then = partial(run_tasks, (fix_all, confirm), self.positions, fixed)
        run_for_each(self.positions[1:], enter, then)

    def start_maintenance(self) -> None:
        """Start the periodic tasks of a node that is on a ring."""
        self.chord.timers.start(self.chord.config)
        self._schedule_relink()

    def _schedule_relink(self) -> None:
        config = self.chord.config
        if config.rejoin and len(self.positions) > 1:
            self.chord.timers.schedule_once("relink", config.seek_s, self._relink)

    def _relink(self) -> None:
        """Merge the rings of our own positions, and join those that are on none.

        Packet loss can cut off one position while the others keep its lost peers as
        successors, so that the node does not count them as lost.
        """
        first = self.positions[0]
        own = self.chord.ctx.me.address

        def found(one: Position, end: Found) -> None:
            owner = end.owner
            if first.joined and not one.joined and owner and owner.id != one.me.id:
                one.stabilizer.enter(owner, lambda: None)

        self._schedule_relink()
        self.merger.attempt(own)
        for one in self.positions[1:]:
            if not one.joined:
                find_successor_via(one, own, partial(found, one))

    def check_id_clash(
        self, one: Position, operation: Operation[int], on_end: Call
    ) -> None:
        """Drop a new position if its successor knows a live node with the same id."""
        if not one.successors:
            on_end()
            return
        head = one.successors[0]

        def on_reply(reply: Links) -> None:
            twin, _ = one.parse_links(head, reply)
            if twin is None or twin.id != one.me.id or twin == one.me:
                on_end()
            else:
                taken = partial(self._on_id_clash, one, twin, operation, on_end)
                one.ask(twin, Ping, lambda _: taken(), on_end)

        one.ask(head, GetLinks, on_reply, on_end)

    def _on_id_clash(
        self, one: Position, other: Contact, operation: Operation[int], on_end: Call
    ) -> None:
        """Drop a position whose id belongs to another node.

        If it is the node's first position, the whole join fails.
        """
        if one is not self.positions[0]:
            self.announce_leave(one)
            self.positions.remove(one)
            on_end()
            return
        for each in self.positions:
            self.announce_leave(each)
        bits = self.chord.config.id_bits
        reason = (
            f"the id {short(other.id, bits)} is taken by the node at "
            f"{format_address(other.address)}: use more than {bits} id_bits, or "
            "another address"
        )
        operation.fail(LocalProtocolError(reason))

    def leave(self, operation: Operation[int]) -> None:
        """Transfer our values to our successors, then leave; stay if none takes them.

        Meanwhile we serve reads but refuse writes, which the transfer would miss.
        """
        members = [one for one in self.positions if one.joined]
        owned = sum(one.owns(key) for one in members for key in one.storage.items)
        left = [one for one in members if one.storage.items]

        def hand_over(tries: int) -> None:
            if not left or not (self.lost_all or self.successors()):
                if left:
                    self.chord.ctx.emit(LAST_MEMBER_LEFT)
                else:
                    for one in members:  # or a later join would serve stale values
                        one.storage.items.clear()
                self.chord.timers.stop()
                self.saved = [one.address for one in self.successors()]
                self.merger.stop()
                end = partial(operation.finish, 0 if left else owned)
                run_for_each(members, self.announce_leave, end)
            elif tries:
                again = partial(hand_over, tries - 1)
                run_tasks((transfer, stabilize), list(left), again)
            else:
                reason = (
                    "no successor took this node's values, so it stays on the ring: "
                    "leave again later, raise max_keys if they are full, or stop it"
                )
                operation.fail(PeerUnreachable(reason))

        def transfer(one: Position, on_end: Call) -> None:
            def done(ok: bool) -> None:
                if ok:
                    left.remove(one)
                on_end()

            peers = self.successors()
            heirs = sorted(set(peers), key=lambda to: one.ring.gap(one.me.id, to.id))
            one.replication.hand_over(heirs, done)

        def set_closed(is_closed: bool) -> None:
            for one in members:
                one.storage.is_closed = is_closed

        set_closed(True)
        operation.then(lambda _: set_closed(False))
        run_for_each(members, stabilize, partial(hand_over, MAX_LEAVE_TRIES))

    def announce_leave(self, one: Position, on_end: Call = lambda: None) -> None:
        """Remove a position from the ring and notify its predecessor and successor."""
        near = dict.fromkeys([one.predecessor, *one.successors[:1]])
        waiting = [peer for peer in near if peer is not None and one.joined]
        one.joined = False

        def notified(peer: Contact, _: object = None) -> None:
            waiting.remove(peer)
            if not waiting:
                on_end()

        for peer in waiting:
            done = partial(notified, peer)
            one.ask(peer, Leave, done, done)
        if not waiting:
            on_end()


# Periodic maintenance tasks, run for one position at a time.

PositionTask = Callable[[Position, Call], None]


def stabilize(one: Position, on_end: Call) -> None:
    """Run stabilize, then check_predecessor, for one ring position."""
    one.stabilizer.stabilize(partial(one.rectifier.check_predecessor, on_end))


def stabilize_and_repair(one: Position, on_end: Call) -> None:
    """Stabilize, and repair replicas early if keys may have a new owner."""
    stabilize(one, on_end)
    one.replication.repair_if_moved()


def check_predecessor(one: Position, on_end: Call) -> None:
    """Check whether the predecessor of a ring position is alive."""
    one.rectifier.check_predecessor(on_end)


def fix_next(one: Position, on_end: Call) -> None:
    """Refresh the next finger table entry of one ring position (virtual node)."""
    one.fixer.fix_next(on_end)


def fix_all(one: Position, on_end: Call) -> None:
    """Refresh the whole finger table of one ring position (virtual node)."""
    one.fixer.fix_all(on_end)


def replicate(one: Position, on_end: Call) -> None:
    """Run one round of replica maintenance for one ring position."""
    one.replication.run_round(on_end)


def run_for_each(
    positions: Sequence[Position], work: PositionTask, on_end: Call
) -> None:
    """Run a task for each of a node's ring positions, one after another."""
    if positions:
        work(positions[0], partial(run_for_each, positions[1:], work, on_end))
    else:
        on_end()


def run_tasks(
    tasks: Sequence[PositionTask], positions: Sequence[Position], on_end: Call
) -> None:
    """Run several tasks in order, each for all positions before the next starts."""
    if tasks:
        proceed = partial(run_tasks, tasks[1:], positions, on_end)
        run_for_each(positions, tasks[0], proceed)
    else:
        on_end()


class Timers:
    """The timers that repeat the maintenance tasks until stopped."""

    def __init__(self, ctx: Context, positions: Sequence[Position]) -> None:
        self.ctx = ctx
        self.positions = positions
        self.active: dict[str, Timer] = {}

    def start(self, config: ChordConfig) -> None:
        """Start all timers, restarting any that are running."""
        self.stop()
        self._repeat(stabilize_and_repair, config.stabilize_s)
        self._repeat(fix_next, config.fix_fingers_s)
        self._repeat(replicate, config.replicate_s)

    def schedule_once(self, name: str, delay_s: float, call: Call) -> None:
        """Schedule `call` after `delay_s` seconds, with 50 % jitter."""
        delay_s *= 0.5 + self.ctx.rng.random()
        self.active[name] = self.ctx.after(delay_s, call)

    def stop(self) -> None:
        """Cancel all timers."""
        for timer in self.active.values():
            timer.cancel()
        self.active.clear()

    def _repeat(self, work: PositionTask, mean_s: float) -> None:
        def again() -> None:
            if work.__name__ in self.active:  # unless stopped in the meantime
                self._repeat(work, mean_s)

        ring = partial(run_for_each, self.positions, work, again)
        self.schedule_once(work.__name__, mean_s, ring)
