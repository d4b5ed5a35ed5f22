"""Follows one operation: joins the hosts' cause logs into its messages and its cost.

A message belongs to the operation if one of its calls, or the receipt of one of its
messages, caused it. Gossip waits for a periodic timer, which breaks that chain, so a
message also belongs to it if it is a copy of a broadcast that the operation began.

A handler that sends the queued work of several operations has it all counted for its
own cause.

A hop number counts the different nodes on a message's chain of causes. A lookup's own
`Step.hop` counts referrals instead, and is used where it is higher.
"""

from __future__ import annotations

import threading
from collections import Counter, defaultdict
from collections.abc import Iterator
from copy import copy
from math import inf
from typing import TYPE_CHECKING, Any, NamedTuple

from msgspec.structs import replace

from p2pkit.cluster.control.operations import MAX_TAIL_S, QUIET_S, FollowedOperation
from p2pkit.cluster.telemetry.causes import LogEntry
from p2pkit.cluster.telemetry.reporter import FLIGHT_TIMEOUT_S
from p2pkit.core import Finished, Record
from p2pkit.core.driver import VIA_TIMER
from p2pkit.observe.capture.encapsulation import WireCost
from p2pkit.observe.frames import MAX_SKEW_S
from p2pkit.observe.paths import Hop, hops_of
from p2pkit.scenes.joined_log import JoinedLog, LoggedMessage
from p2pkit.scenes.narration import MessageReader
from p2pkit.scenes.packets import Carried, costs_of, total_cost
from p2pkit.scenes.steps import Change, mentions
from p2pkit.scenes.story import Story
from p2pkit.scenes.story_builder import Facts, StoryBuilder
from p2pkit.scenes.story_text import error_text, result_text, sentence_of

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun

RETRY_S = 3.0
"""Further seconds of quiet after a loss, since its sender may wait for a timeout."""

QUIET_ROUNDS = 2.5
"""Rounds without a message after which slow gossip is over."""

MIN_ID_BYTES = 8
"""A shorter id of a broadcast could occur in an unrelated payload by chance."""

NOTES = {
    "full": "Incomplete: there was too much traffic to record.",
    "late": f"Incomplete: it was still active {MAX_TAIL_S:g} s after its result.",
    "unmarked": "Incomplete: periodic rounds carry it without its id, so {:,} similar "
    "messages are not counted.",
    "periodic": "Periodic timers may carry it further; their messages are not counted.",
    "carried": "Sent later, as in periodic rounds, possibly with other data: {:,}.",
    "timed": "Sent by its timers, which may also serve other work: {:,}.",
    "ambiguous": "Matched by order, perhaps wrongly, among equal messages: {:,}.",
    "other": "Not counted: {:,} with other causes, which may carry its effects.",
    "looks": "The nodes' state was not recorded for every step.",
}
"""What a view says about the ways in which a count of messages may be inexact."""

INCOMPLETE = ("full", "late", "unmarked", "periodic")
"""The notes that make a count of messages a lower bound."""


class Report(NamedTuple):
    """The messages of an operation so far, in the order sent."""

    hops: list[Hop]
    notes: list[str]  # in which ways the count may be inexact
    lookup: Record | None  # its last lookup
    is_complete: bool
    is_lower_bound: bool
    changes: list[Change]  # its events, and the looks of all nodes meanwhile
    messages: list[Carried]  # one for each hop
    cost: WireCost  # of them all
    story: Story
    logged: list[LoggedMessage]  # one for each hop
    doubts: Counter[str]  # the counts behind `notes`, by their keys in `NOTES`
    periodic: list[LogEntry]  # the sends that the note "periodic" concerns


class Follower:
    """Reports on an action or a call for which the hosts log causes."""

    def __init__(self, run: ClusterRun, operation: FollowedOperation) -> None:
        self._run = run
        self.operation = operation
        self.title = operation.title
        self.is_action = operation.is_action
        self._log = JoinedLog(run)
        self._taken = 0  # entries
        self._last: Report | None = None
        self._lock = threading.Lock()  # several views may show one cluster

    @property
    def began_s(self) -> float:
        """When the operation began."""
        return self.operation.began_s

    @property
    def ended_s(self) -> float | None:
        """When the operation had its result."""
        return self.operation.ended_s

    def message(self, number: int) -> Carried | None:
        """Return the message of the hop with this number in the latest report."""
        messages = self._last.messages if self._last else []
        return messages[number - 1] if 1 <= number <= len(messages) else None

    def report(self) -> Report:
        """Return what is known so far; once that is complete, the hosts stop."""
        operations = self._run.watching.operations
        with self._lock:
            if self._last is None or not self._last.is_complete:
                followed = copy(self.operation)  # its result must not precede its log
                entries, until_s = operations.take(self.operation, self._taken)
                self._taken += len(entries)
                self._log.extend(entries, until_s if followed.is_open else inf)
                self._last = _Operation(self._run, self._log, followed).report(until_s)
                if self._last.is_complete:
                    self._log = JoinedLog(self._run)  # frees the entries
                    operations.release(self.operation)
            return self._last


class _Copies:
    """Tells copies of some broadcasts from other messages of their class, by payload.

    `firsts` brought the broadcasts with these `ids` to new nodes. `foreign` has the
    node and the number of each receipt that brought another broadcast.
    """

    def __init__(
        self,
        messages: list[LoggedMessage],
        firsts: set[LoggedMessage],
        ids: list[bytes],
        foreign: set[tuple[str, int]],
    ) -> None:
        def has_id(message: LoggedMessage) -> bool:
            return any(one in message.sent.what[0] for one in ids)

        self._kinds = {one.sent.kind for one in firsts}
        similar = [one for one in messages if one.sent.kind in self._kinds]
        by_receipt = {(one.target, x): one for one in similar for x in one.receipts}
        answered = set[LoggedMessage]()
        self.confirmed = set[LoggedMessage]()  # their replies have the id
        for reply in messages:
            message = by_receipt.get((reply.sent.node, reply.sent.cause))
            if message is not None and reply.target == message.sent.node:
                answered.add(message)
                if has_id(reply):
                    self.confirmed.add(message)
        marked = set(filter(has_id, similar))
        self._ours = {one.sent.what for one in firsts | marked | self.confirmed}
        others = {by_receipt[one] for one in foreign & by_receipt.keys()}
        if firsts & answered <= self.confirmed and self.confirmed:
            others |= answered  # replies name what they answer
        self._others = {one.sent.what for one in others} - self._ours
        self._are_marked = firsts <= marked

    def is_copy(self, sent: LogEntry) -> bool:
        return sent.kind in self._kinds and sent.what in self._ours

    def is_foreign(self, sent: LogEntry) -> bool:
        """Return whether a message is known to carry only other broadcasts."""
        return sent.kind in self._kinds and sent.what in self._others

    def may_be_copy(self, sent: LogEntry) -> bool:
        is_similar = sent.kind in self._kinds and not self._are_marked
        return is_similar and not self.is_foreign(sent)


class _Operation:
    """The messages of a log that descend from an operation's calls."""

    def __init__(
        self, run: ClusterRun, log: JoinedLog, followed: FollowedOperation
    ) -> None:
        self._run = run
        self._log = log.events
        self._receipts = log.receipts
        self._followed = followed
        self._root = followed.cause
        # From then on, a host's receipts are missing.
        self._full_s = min(
            (entry.at_s for entry in log.events if entry.way == "full"), default=inf
        )
        ended_s = followed.ended_s
        self._names = {one.id: one.name for one in run.records}
        self._dead = {one.name for one in run.records if one.state == "dead"}
        if run.watching.is_closed:  # which leaves all nodes dead
            self._dead -= followed.alive
        self._by_receipt: dict[tuple[str, int], LoggedMessage] = {}
        origins = None
        for _ in range(2):  # a message may start a broadcast, as at the end of a stem
            before = origins
            origins = self._origins()
            if origins != before:
                self._find_broadcasts(log.messages, origins)
                self._select(log.messages, origins, inf if ended_s is None else ended_s)

    def _origins(self) -> list[LogEntry]:
        origins = (one for one in self._receipts if one.what.sender is None)
        return [one for one in origins if self._is_caused(one)]

    def _is_caused(self, entry: LogEntry) -> bool:
        return self._is_root(entry) or self._cause_of(entry) is not None

    def _find_broadcasts(
        self, sent: list[LoggedMessage], origins: list[LogEntry]
    ) -> None:
        """Find the first receipt of the operation's broadcasts at each node."""

        def item_of(entry: LogEntry) -> tuple[str, str]:
            return entry.kind, repr(entry.what.what)  # a user's event may have any id

        ours = set(map(item_of, origins))
        self._items = [one.what.what for one in origins]
        ids = [
            x for x in self._items if isinstance(x, bytes) and len(x) >= MIN_ID_BYTES
        ]
        first = {(one.node, item_of(one)): one for one in origins}
        for one in self._receipts:
            if one.what.sender is not None and item_of(one) in ours:
                first.setdefault((one.node, item_of(one)), one)
        causes = {
            (x.node, x.cause) for x in first.values() if x.what.sender is not None
        }
        latest_first = sorted(first.values(), key=lambda one: one.at_s, reverse=True)
        self._since_s = {one.node: one.at_s for one in latest_first}
        self._firsts = {
            x for x in sent if x.heard and (x.target, x.heard.cause) in causes
        }
        self._carriers = {one.sent.kind for one in self._firsts}
        foreign = {
            (x.node, x.cause) for x in self._receipts if x.what.what not in self._items
        }
        self._copies = _Copies(sent, self._firsts, ids, foreign)

    def _is_root(self, entry: LogEntry) -> bool:
        return entry.cause & ~VIA_TIMER == self._root

    def _cause_of(self, entry: LogEntry) -> LoggedMessage | None:
        return self._by_receipt.get((entry.node, entry.cause & ~VIA_TIMER))

    def _select(
        self, messages: list[LoggedMessage], origins: list[LogEntry], ended_s: float
    ) -> None:
        """Find the operation's messages, the parent of each, and when it is over."""
        first_copy_at = {origin.node: self._cause_of(origin) for origin in origins}
        self._ours: list[LoggedMessage] = []
        self._by_receipt = {}
        self._received = set[tuple[str, str]]()  # node, and class of message
        self._periodic: list[LogEntry] = []
        self._counts = Counter[str]()  # for `NOTES`
        self._end_s = ended_s + QUIET_S
        self._active_until_s = -inf  # its messages so far may cause more until then
        self._round_s = (
            getattr(self._run.task.config, "round_s", 0.0) if origins else 0.0
        )
        self._deadline_s = ended_s + MAX_TAIL_S
        for message in messages:
            sent = message.sent
            if sent.at_s > min(self._quiet_at_s(), self._full_s):
                break
            parent = self._cause_of(sent)
            is_caused = parent is not None or self._is_root(sent)
            # A periodic timer that the operation has started also serves later ones.
            is_caused &= not (sent.cause & VIA_TIMER and self._copies.is_foreign(sent))
            is_copy = self._copies.is_copy(sent)
            if not is_caused and not is_copy:
                self._count_left_out(sent)
                continue
            if sent.at_s > self._deadline_s:
                self._counts["late"] = 1
                self._end_s = self._deadline_s
                break
            if is_copy and (not is_caused or sent.cause & VIA_TIMER):
                # A timer forwards the copy that came first.
                parent = first_copy_at.get(sent.node)
            if message in self._firsts:
                first_copy_at[message.target] = message
            self._include(message, parent, is_caused)
            self._count_doubts(message, is_caused)
        self._end_s = self._quiet_at_s()

    def _quiet_at_s(self) -> float:
        """Return when it is over, unless it sends again."""
        awaits_first_round = self._items and not self._ours
        return self._end_s + MAX_TAIL_S if awaits_first_round else self._end_s

    def _include(
        self, message: LoggedMessage, parent: LoggedMessage | None, is_caused: bool
    ) -> None:
        """Add a message to the operation, and wait for what its receipt causes."""
        if self._items and not self._ours:  # a broadcast's delay shows its pace
            delay_s = message.sent.at_s - min(self._since_s.values())
            self._round_s = max(self._round_s, delay_s)
        self._ours.append(message)
        self._received.add((message.target, message.sent.kind))
        message.descend_from(parent, is_copy=message.sent.kind in self._carriers)
        # The answer to a periodic round may concern anything that it carried.
        if is_caused or message in self._firsts or message in self._copies.confirmed:
            for receipt in message.receipts:
                self._by_receipt[message.target, receipt] = message
        wait_s = max(QUIET_S, QUIET_ROUNDS * self._round_s)
        if message.heard is None:
            is_lost = message.lost or message.target in self._dead
            wait_s = wait_s + RETRY_S if is_lost else max(wait_s, FLIGHT_TIMEOUT_S)
        last_seen_s = (message.heard or message.sent).at_s
        self._active_until_s = max(self._active_until_s, last_seen_s + wait_s)
        self._end_s = max(self._end_s, self._active_until_s)

    def _count_left_out(self, sent: LogEntry) -> None:
        is_informed = self._since_s.get(sent.node, inf) <= sent.at_s
        may_be_ours = is_informed and self._copies.may_be_copy(sent)
        self._counts["unmarked" if may_be_ours else "other"] += 1
        if sent.cause & VIA_TIMER and (sent.node, sent.kind) in self._received:
            self._counts["periodic"] += 1
            self._periodic.append(sent)

    def _count_doubts(self, message: LoggedMessage, is_caused: bool) -> None:
        """Count the ways in which including a message makes the total inexact."""
        if not is_caused:
            self._counts["carried"] += 1
        elif message.sent.cause & VIA_TIMER:
            self._counts["timed"] += 1
        if message.is_ambiguous:
            self._counts["ambiguous"] += 1

    def _is_under_way(self, now_s: float) -> bool:
        """Return whether it lacks its result, or has lately sent what may go on."""
        if self._followed.ended_s is None:
            return True
        return now_s < self._active_until_s if self._ours else now_s < self._end_s

    def _count_gaps(self, has_ended: bool, ends: list[LogEntry]) -> None:
        """Count the ways in which the log may lack some of its messages."""
        is_lookup = any(end.what.target for end in ends)
        if is_lookup or self._items:  # its class says which messages belong to it
            del self._counts["periodic"]
        self._counts["full"] = self._full_s < self._end_s
        if not self._counts["carried"]:  # no chain of causes is broken
            self._counts["other"] += self._counts.pop("unmarked", 0)
        if has_ended and self._round_s and self._end_s > self._deadline_s + QUIET_S:
            self._counts["late"] = 1  # the log ends before another round would

    def report(self, now_s: float) -> Report:
        followed = self._followed
        is_under_way = self._is_under_way(now_s)
        is_closed = self._run.watching.is_closed and not followed.is_open
        has_ended = now_s >= self._end_s or followed.is_over(now_s)
        is_cut = followed.ended_s is not None and now_s > self._full_s + MAX_SKEW_S
        is_complete = has_ended or is_closed or is_cut
        log = [entry for entry in self._log if entry.at_s <= self._end_s]
        self._counts["looks"] = sum(one.way == "no more looks" for one in log)
        ends = [
            entry
            for entry in log
            if isinstance(entry.what, Finished) and self._is_caused(entry)
        ]
        self._count_gaps(has_ended, ends)
        lookups = [
            Record(end.at_s, end.node, end.what) for end in ends if end.what.steps
        ]
        messages = [one.carried() for one in self._ours]
        cost = total_cost(self._run, messages)
        story = Story(
            title=followed.title,
            origin=followed.origin,
            shape="other",
            messages=[],
            others=len(followed.alive) - 1,
            error=error_text(followed.error, self._run.frame_builder.names.of_address),
            packets=cost.packets,
            wire_bytes=cost.wire_bytes,
            notes=self._notes(),
            is_complete=is_complete,
            is_lower_bound=any(self._counts[note] for note in INCOMPLETE),
        )
        hops = self._tell(story, ends, lookups, has_ended and not self._counts["full"])
        self._word(story, is_under_way and not (has_ended or is_cut))
        return Report(
            hops,
            story.notes,
            lookups[-1] if lookups else None,
            is_complete,
            story.is_lower_bound,
            self._changes(log),
            messages,
            cost,
            story,
            self._ours,
            self._counts,
            self._periodic,
        )

    def _tell(
        self, story: Story, ends: list[LogEntry], lookups: list[Record], has_all: bool
    ) -> list[Hop]:
        """Give a story its messages, and return their hops; `ends` are `Finished`."""
        if self._ours and not story.origin:
            story.origin = self._ours[0].sent.node
        own = [end for end in ends if end.node == story.origin]
        keys = [end.what.target for end in own if end.what.target]
        story.key = keys[-1] if keys else None
        last = self._by_receipt.get((story.origin, own[-1].cause)) if own else None
        steps = _LookupSteps([] if self._carriers else lookups, self._names)
        reader = MessageReader(self._run)
        facts = list(self._facts(steps, reader, last, has_all))
        builder = StoryBuilder(story, facts, reader.narration)
        builder.build(returned_s=own[-1].at_s if own else inf)
        return [fact.hop for fact in facts]

    def _word(self, story: Story, is_under_way: bool) -> None:
        """Give a story its result and its sentence."""
        followed = self._followed
        result = followed.result
        is_lookup = story.shape == "lookup"
        has_returned = followed.ended_s is not None
        is_id = isinstance(result, bytes) and result in self._items  # of its broadcast
        is_telling = is_lookup or (result is not None and not is_id)
        if has_returned and is_telling and not followed.is_action and not story.error:
            name_of = self._run.frame_builder.names.of_address
            id_bits = getattr(self._run.task.config, "id_bits", 160)
            story.result = result_text(result, name_of, id_bits)
        # It may ask dead nodes, and reach new ones.
        targets = {
            message.target for message in story.forward if is_lookup or message.is_first
        }
        story.others += len(targets - followed.alive)
        outcome = result if followed.is_action and has_returned else ""
        may_grow = is_under_way and not (is_lookup and has_returned)
        until = (
            "before the cluster closed" if self._run.watching.is_closed else "so far"
        )
        story.sentence = sentence_of(story, outcome, until if may_grow else "")
        if self._counts["periodic"]:
            story.sentence += f" {NOTES['periodic']}"
        if followed.is_repeated:
            story.sentence += " Later calls of this loop are not drawn."

    def _has_returned(self, payload: bytes) -> bool:
        """Return whether the call returned bytes that are in this payload."""
        result = self._followed.result
        return isinstance(result, bytes) and result in payload

    def _facts(
        self,
        steps: _LookupSteps,
        reader: MessageReader,
        last: LoggedMessage | None,
        is_complete: bool,
    ) -> Iterator[Facts]:
        """Yield what is certain about each message; the call returned on `last`."""
        numbers = {message: number for number, message in enumerate(self._ours, 1)}
        costs = costs_of(self._run, (message.carried() for message in self._ours))
        for message, cost in zip(self._ours, costs, strict=True):
            sent = message.sent
            hop = self._hop(message, numbers[message], is_complete)
            hop = steps.annotate(hop, sent.what)
            step = steps.step_of(hop, sent.what)
            has_failed = step and not step.ok and hop.caption == step.caption
            fate = hop.role or ("failed" if has_failed else "")
            hop, has_result = reader.read(hop, sent.what[0], fate)
            yield Facts(
                hop,
                cause=numbers.get(message.parent, 0) if message.parent else 0,
                wire_bytes=cost.wire_bytes,
                arrived_s=message.heard.at_s if message.heard else inf,
                step=step,
                is_return=message.is_return,
                is_copy=sent.kind in self._carriers,
                is_news=message in self._firsts,
                has_result=has_result,
                is_accepted=(message is last and self._followed.is_action)
                or self._has_returned(sent.what[0]),
                ends_call=message is last,
            )

    def _changes(self, log: list[LogEntry]) -> list[Change]:
        """Return the operation's events and all looks, with the step of each."""
        numbers = {message: number for number, message in enumerate(self._ours, 1)}
        changes = []
        has_looks = not self._counts["looks"]  # else the last ones would be stale
        for entry in log:
            is_ours = entry.way == "event" and (
                self._is_caused(entry) or mentions(entry.what, self._items)
            )
            if is_ours or (entry.way == "look" and has_looks):
                message = self._by_receipt.get((entry.node, entry.cause))
                step = numbers[message] if message else None
                changes.append(Change(entry.at_s, entry.node, entry.what, step))
        return changes

    def _notes(self) -> list[str]:
        return [
            text.format(self._counts[doubt])
            for doubt, text in NOTES.items()
            if self._counts[doubt]
        ]

    def _hop(self, message: LoggedMessage, number: int, is_complete: bool) -> Hop:
        sent = message.sent
        target = message.target
        role = ""
        text = ""
        depth = len(message.chain) - 1
        # Sockets log no loss at a dead node; virtual time does, when it arrives.
        is_undeliverable = target in self._dead and not self._run.is_virtual
        if message.lost:
            role = "lost"
            text = f"; it is lost ({message.lost})"
        elif message.heard is None and (is_complete or is_undeliverable):
            role = "lost"
            text = "; it was not seen to arrive"
        elif message in self._firsts:
            text = f" at hop {depth}"
            # A node that forwards from a timer may do so later, or unrecognized.
            is_exact = not any(self._counts[note] for note in NOTES if note != "other")
            if is_complete and is_exact and not message.is_continued:
                role = "edge"
                text += f"; {target} does not forward it within {QUIET_S:g} s"
        elif message.heard is not None and sent.kind in self._carriers:
            if self._since_s.get(target, inf) <= message.heard.at_s:
                role = "duplicate"
                text = f"; {target} has seen it before"
        elif message.is_return and sent.node != message.chain[0]:
            role = "back"
        way = "back to" if role == "back" else "to"
        took_s = max(0.0, (message.end or sent).at_s - sent.at_s)
        return Hop(
            sent.at_s,
            took_s,
            sent.node,
            target,
            sent.kind,
            role != "lost",
            number,
            depth,
            f"{sent.node} sends {sent.kind} {way} {target}{text}",
            role=role,
            size_bytes=sent.what[1],
        )


class _LookupSteps:
    """What lookups recorded about their requests, which is more than the log knows.

    A step is the message sent at its time, or a retransmission of that message.
    """

    def __init__(self, lookups: list[Record], names: dict[int, str]) -> None:
        self._unsent: dict[tuple[str, str], list[Hop]] = defaultdict(list)  # by link
        for lookup in lookups:
            for step in hops_of(lookup, named=names):
                self._unsent[step.source, step.target].append(step)
        # By link and payload
        self._undelivered: dict[Any, Hop] = {}
        self._steps: dict[Any, Hop] = {}

    def step_of(self, hop: Hop, payload: Any) -> Hop | None:
        """Return the step of a hop that was just annotated, if it has one."""
        return self._steps.get((hop.source, hop.target, payload))

    def annotate(self, hop: Hop, payload: Any) -> Hop:
        """Return the next hop with the depth and the outcome of its step, if any."""
        request = hop.source, hop.target, payload
        if request not in self._undelivered and (step := self._take_step_at(hop)):
            self._undelivered[request] = step
            self._steps[request] = step
        # A timer that replaces a slow request knows nothing of the referrals.
        if request in self._steps:
            hop = replace(hop, depth=max(hop.depth, self._steps[request].depth))
        if not hop.ok or request not in self._undelivered:
            return hop
        step = self._undelivered.pop(request)
        is_after_step = hop.at_s > step.at_s + step.took_s + MAX_SKEW_S
        if is_after_step and step.role != "unneeded":
            return hop
        return replace(
            hop, caption=step.caption, returned=step.returned, role=step.role
        )

    def _take_step_at(self, hop: Hop) -> Hop | None:
        """Remove and return the step that began on a hop's link as it was sent."""
        steps = self._unsent[hop.source, hop.target]
        for step in steps:
            if -1e-9 <= hop.at_s - step.at_s <= MAX_SKEW_S:
                steps.remove(step)
                return step
        return None
