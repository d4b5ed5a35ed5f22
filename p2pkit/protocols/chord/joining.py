"""Membership: how a node joins the ring, maintains its positions, and leaves.

What it shows: a node joins by looking up its own id. The result is its successor, which
hands over its keys; stabilization does the rest. A leave message is only a hint: the
receiver asks the node whether it is still a member, so a forged one cannot remove it. A
node that has left refuses that query.
Source: I. Stoica et al., "Chord", ToN 2003, figure 6, sections IV-E.1 and IV-E.4.
Read next: ``merging.py``, ``values.py``.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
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
from p2pkit.core.tasks import Tasks
from p2pkit.protocols.chord.lookup import Found, find_successor_via
from p2pkit.protocols.chord.merging import RingMerger
from p2pkit.protocols.chord.messages import Leave, Ping
from p2pkit.protocols.chord.node import Position
from p2pkit.protocols.chord.peers import Call
from p2pkit.protocols.chord.ring import ChordConfig
from p2pkit.protocols.sequences import end_of, result_of, run_as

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
        self._tasks = chord._async_tasks
        self.positions = chord.positions
        self.known: list[Address] = []  # the addresses to join through
        self.saved: list[Address] = []  # our peers before a restart
        self.merger = RingMerger(chord)
        self.lost_all = False  # whether our last successor failed rather than left
        self._last_lists: list[list[Contact]] = []  # previous round's successor lists

    def successors(self) -> list[Contact]:
        """Return the successors of all our positions that are other nodes."""
        own = self.chord.ctx.me.address
        after = (
            successor
            for position in self.positions
            for successor in position.successors
        )
        return [peer for peer in after if peer.address != own]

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
        run_as(operation, self._tasks, self._join(addresses, operation))

    async def _join(
        self, addresses: Sequence[Address], operation: Operation[int]
    ) -> int:
        self.known = list(addresses)
        self.merger.start(addresses, self.saved)
        first = self.positions[0]
        saved = self.saved[:MAX_SAVED_TRIED]
        for address in dict.fromkeys([*addresses, *saved]):
            if await self._join_one(first, address):
                return await self._join_others()
        if addresses:
            where = ", ".join(map(format_address, addresses))
            reason = (
                f"no member of a ring answers at {where}: check that one runs there"
            )
            self._tasks.outside(operation.fail, PeerUnreachable(reason))
            if not saved:
                self._retry_later(addresses)
                return 0
        first.joined = True
        self.lost_all = bool(saved)
        return await self._join_others()

    def _retry_later(self, addresses: Sequence[Address]) -> None:
        again = partial(self.join, addresses, Operation[int]("bootstrap"))
        if pending := self.chord.timers.active.get("join"):
            pending.cancel()  # or each failed join adds a chain of retries
        self.chord.timers.schedule_once("join", RETRY_S, again)

    async def run_round(self) -> int:
        """Run each maintenance task once, or retry a failed join; return our links.

        Fingers are fixed only once the successor lists have stopped changing.
        """
        if (self.known or self.saved) and not self.positions[0].joined:
            again: Operation[int] = Operation("maintain")
            self.join(self.known, again)
            with suppress(PeerUnreachable, LocalProtocolError):  # as bootstrap reported
                await again
            return self._count_links()
        self.merger.retry()
        for position in self.positions:
            position.storage.may_have_moved = True
        await run_tasks((stabilize, replicate), self.positions)
        before = self._last_lists
        self._last_lists = [position.successors for position in self.positions]
        if self._last_lists == before:
            await run_for_each(self.positions, fix_all)
        return self._count_links()

    def _count_links(self) -> int:
        return len(list(self.chord.neighbors()))

    async def _join_one(self, position: Position, via: Address) -> bool:
        """Look up a position's successor through `via`; return whether it was found."""
        outcome = await result_of(partial(find_successor_via, position, via))
        if outcome.owner is None:
            return False
        if outcome.owner.id == position.me.id:
            self._on_id_clash(position, outcome.owner)
        else:
            await end_of(partial(position.stabilizer.enter, outcome.owner))
        return True

    async def _join_others(self) -> int:
        """Join the other virtual nodes through the first, then look up all fingers.

        A virtual node whose id collides, as happens with few id_bits, is dropped.
        """
        for position in self.positions[1:]:
            await self._join_one(position, self.chord.ctx.me.address)
        await run_tasks((fix_all, self.check_id_clash), self.positions)
        links = self._count_links()
        self.start_maintenance()
        self.chord.ctx.emit(Joined(links))
        return links

    def start_maintenance(self) -> None:
        """Start the periodic tasks of a node that is on a ring."""
        self.chord.timers.start(self.chord.config)
        self._schedule_relink()

    def _schedule_relink(self) -> None:
        config = self.chord.config
        if config.rejoin and len(self.positions) > 1:
            self.chord.timers.schedule_once("relink", config.seek_s, self._relink)

    def _relink(self) -> None:
        """Merge the rings of our own positions; rejoin any that is on no ring.

        Packet loss can cut off one position while the others keep its lost peers as
        successors, so that the node does not count them as lost.
        """
        first = self.positions[0]
        own = self.chord.ctx.me.address

        def found(position: Position, end: Found) -> None:
            owner = end.owner
            if (
                first.joined
                and not position.joined
                and owner
                and owner.id != position.me.id
            ):
                position.stabilizer.enter(owner, lambda: None)

        self._schedule_relink()
        self.merger.attempt(own)
        for position in self.positions[1:]:
            if not position.joined:
                find_successor_via(position, own, partial(found, position))

    async def check_id_clash(self, position: Position) -> None:
        """Drop a new position if its successor knows a live node with the same id."""
        if not position.successors:
            return
        twin = await position.ask_for_predecessor(position.successors[0])
        if twin is None or twin.id != position.me.id or twin == position.me:
            return
        if await position.request(twin, Ping) is not None:
            self._on_id_clash(position, twin)

    def _on_id_clash(self, clashing: Position, other: Contact) -> None:
        """Drop a position whose id belongs to another node.

        If it is the node's first position, the whole join fails.
        """
        if clashing is not self.positions[0]:
            self.announce_leave(clashing)
            self.positions.remove(clashing)
            return
        for position in self.positions:
            self.announce_leave(position)
        bits = self.chord.config.id_bits
        reason = (
            f"the id {short(other.id, bits)} is taken by the node at "
            f"{format_address(other.address)}: use more than {bits} id_bits, or "
            "another address"
        )
        raise LocalProtocolError(reason)

    async def leave(self) -> int:
        """Transfer our values to our successors, then leave; stay if none takes them.

        Meanwhile we serve reads but refuse writes, which the transfer would miss.
        Returns the number of values that we owned and handed over.
        """
        members = [position for position in self.positions if position.joined]
        owned = sum(
            member.owns(key) for member in members for key in member.storage.items
        )
        holders = [member for member in members if member.storage.items]
        for member in members:
            member.storage.is_closed = True
        try:
            await run_for_each(members, stabilize)
            is_handed_over = await self._hand_over(holders)
            if is_handed_over:
                for member in members:  # or a later join would serve stale values
                    member.storage.items.clear()
            else:
                self.chord.ctx.emit(LAST_MEMBER_LEFT)
            self.chord.timers.stop()
            self.saved = [peer.address for peer in self.successors()]
            self.merger.stop()
            for member in members:
                await end_of(partial(self.announce_leave, member))
        finally:
            for member in members:
                member.storage.is_closed = False
        return owned if is_handed_over else 0

    async def _hand_over(self, holders: list[Position]) -> bool:
        """Transfer the values of these positions; return False if we have no peers."""
        tries = 0
        while holders and (self.lost_all or self.successors()):
            if tries == MAX_LEAVE_TRIES:
                reason = (
                    "no successor took this node's values, so it stays on the ring: "
                    "leave again later, raise max_keys if they are full, or stop it"
                )
                raise PeerUnreachable(reason)
            tries += 1
            failed = [holder for holder in holders if not await self._transfer(holder)]
            await run_for_each(holders, stabilize)
            holders = failed
        return not holders

    async def _transfer(self, position: Position) -> bool:
        peers = set(self.successors())
        heirs = sorted(peers, key=lambda to: position.ring.gap(position.me.id, to.id))
        return await position.replication.hand_over(heirs)

    def announce_leave(self, position: Position, on_end: Call = lambda: None) -> None:
        """Remove a position from the ring and notify its predecessor and successor."""
        near = dict.fromkeys([position.predecessor, *position.successors[:1]])
        waiting = [peer for peer in near if peer is not None and position.joined]
        position.joined = False

        def notified(peer: Contact, _: object = None) -> None:
            waiting.remove(peer)
            if not waiting:
                on_end()

        for peer in waiting:
            done = partial(notified, peer)
            position.ask(peer, Leave, done, done)
        if not waiting:
            on_end()


# Periodic maintenance tasks, run for one position at a time.

PositionTask = Callable[[Position], Awaitable[None]]


async def stabilize(position: Position) -> None:
    """Run stabilize, then check_predecessor, for one ring position."""
    await _start_stabilizing(position)


async def stabilize_and_repair(position: Position) -> None:
    """Stabilize, and meanwhile repair replicas early if keys may have a new owner."""
    stabilized = _start_stabilizing(position)
    position.replication.repair_if_moved()
    await stabilized


def _start_stabilizing(position: Position) -> Operation[None]:
    """Chain both steps by a callback, since this is most of an idle node's work."""
    ended: Operation[None] = Operation("stabilize")
    check = partial(position.rectifier.check_predecessor, partial(ended.finish, None))
    position.stabilizer.stabilize(check)
    return ended


async def check_predecessor(position: Position) -> None:
    """Check whether the predecessor of a ring position is alive."""
    await end_of(position.rectifier.check_predecessor)


async def fix_next(position: Position) -> None:
    """Refresh the next finger table entry of one ring position (virtual node)."""
    await position.fixer.fix_next()


async def fix_all(position: Position) -> None:
    """Refresh the whole finger table of one ring position (virtual node)."""
    await position.fixer.fix_all()


async def replicate(position: Position) -> None:
    """Run one round of replica maintenance for one ring position."""
    await position.replication.run_round()


async def run_for_each(positions: Sequence[Position], work: PositionTask) -> None:
    """Run a task for each of a node's ring positions, one after another."""
    # Without `iter`, Python 3.15 hides the loop's progress from the model checker.
    for position in iter(list(positions)):  # a task may drop its position
        await work(position)


async def run_tasks(
    tasks: Sequence[PositionTask], positions: Sequence[Position]
) -> None:
    """Run several tasks in order, each for all positions before the next starts."""
    for work in iter(tasks):  # as in `run_for_each`
        await run_for_each(positions, work)


class Timers:
    """The timers that repeat the maintenance tasks until stopped."""

    def __init__(
        self, ctx: Context, positions: Sequence[Position], tasks: Tasks
    ) -> None:
        self.ctx = ctx
        self._tasks = tasks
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
        self.schedule_once(work.__name__, mean_s, partial(self._start, work, mean_s))

    def _start(self, work: PositionTask, mean_s: float) -> None:
        self._tasks.start(self._run(work, mean_s))

    async def _run(self, work: PositionTask, mean_s: float) -> None:
        await run_for_each(self.positions, work)
        if work.__name__ in self.active:  # unless stopped in the meantime
            self._repeat(work, mean_s)
