"""Follows one operation: joins the hosts' cause logs into its messages and its cost.

A message belongs to the operation if one of its calls, or the receipt of one of its
messages, caused it. Gossip waits for a periodic timer, which breaks that chain, so a
message also belongs to it if it is a copy of a broadcast that the operation began.

Receipts are matched with sends by their payloads. Messages on one link with the same
size and first 512 bytes are matched in order, which may be wrong, and a note counts
them; a request id in each message rules that out. A handler that sends the queued work
of several operations has it all counted for its own cause.

A hop number counts the different nodes on a message's chain of causes. A lookup's own
`Step.hop` counts referrals instead, and is used where it is higher.
"""

from __future__ import annotations

import threading
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from functools import cache, partial
from math import inf
from typing import TYPE_CHECKING, Any, NamedTuple

from msgspec.structs import replace

from p2pkit.cluster.telemetry.causes import LogEntry
from p2pkit.cluster.telemetry.reporter import FLIGHT_TIMEOUT_S
from p2pkit.core import Address, Finished, Record
from p2pkit.core.driver import VIA_TIMER
from p2pkit.observe.capture.encapsulation import WireCost
from p2pkit.observe.epidemic import receipt_of
from p2pkit.observe.frames import MAX_SKEW_S
from p2pkit.observe.matching import EXACT, IMPOSSIBLE, POSSIBLE, Matcher
from p2pkit.observe.paths import Hop, hops_of
from p2pkit.scenes.narration import narrated
from p2pkit.scenes.packets import Carried, total_cost
from p2pkit.scenes.steps import Change, mentions

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun

QUIET_S = 1.5
"""Seconds without a message, after its result, after which an operation is over."""

MAX_TAIL_S = 15.0
"""Maximum seconds that an operation is followed after its result."""

MIN_ID_BYTES = 8
"""A shorter id of a broadcast could occur in an unrelated payload by chance."""

LOSSES_IN_FLIGHT = ("dropped by hand", "no listener")
"""Reasons for a loss that may concern any message on a link, not only the newest."""

NOTES = {
    "full": "Incomplete: there was too much traffic to record.",
    "late": f"Incomplete: it still sent messages {MAX_TAIL_S:g} s after its result.",
    "unmarked": "Incomplete: periodic rounds carry it without its id, so {:,} similar "
    "messages are not counted.",
    "carried": "Sent later, as in periodic rounds, possibly with other data: {:,}.",
    "timed": "Sent by its timers, which may also serve other work: {:,}.",
    "ambiguous": "Matched by order, perhaps wrongly, among equal messages: {:,}.",
    "other": "Not counted: {:,} with other causes, which may carry its effects.",
    "looks": "The nodes' state was too large to record for every step.",
}
"""What a view says about the ways in which a count of messages may be inexact."""

INCOMPLETE = ("full", "late", "unmarked")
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


@dataclass(eq=False)
class _Message:
    sent: LogEntry
    target: str
    end: LogEntry | None = None  # its receipt or its loss
    heard: LogEntry | None = None
    lost: str = ""
    is_ambiguous: bool = False  # an equal message was in flight on the same link
    is_continued: bool = False  # it led to a message that is not a reply
    receipts: list[int] = field(default_factory=list)  # several if it was duplicated
    chain: tuple[str, ...] = ()  # the distinct nodes from the first cause to its target
    parent: _Message | None = None
    is_return: bool = False  # it goes to an earlier node of its chain, as a reply does

    def carried(self) -> Carried:
        sent = self.sent
        data, size_bytes = sent.what
        return Carried(sent.node, self.target, data, size_bytes, sent.is_stream)

    def end_with(self, end: LogEntry) -> None:
        self.end = end
        self.heard = None
        self.lost = end.kind
        self.receipts = []
        if end.way == "heard":
            self.heard = end
            self.target = end.node
            self.receipts = [end.cause]

    def descend_from(self, parent: _Message | None, is_copy: bool) -> None:
        self.parent = parent
        before = parent.chain if parent else ()
        self.chain = tuple(dict.fromkeys((*before, self.sent.node, self.target)))
        # A broadcast that meets an earlier node again is not a reply.
        self.is_return = not is_copy and self.target in before
        while parent and not parent.is_continued and not self.is_return:
            parent.is_continued = True
            parent = parent.parent


class Follower:
    """Makes the hosts log causes, for the operation whose calls have this `cause`."""

    def __init__(self, run: ClusterRun, title: str, cause: int) -> None:
        self._run = run
        self.title = title
        self.cause = cause
        self.ended_s: float | None = None  # when the operation had its result
        self._log = _JoinedLog(run)
        self._last: Report | None = None
        self._lock = threading.Lock()  # several views may show one cluster
        run.watching.request_all("follow", cause)
        self.began_s = run.carrier.now()

    def message(self, number: int) -> Carried | None:
        """Return the message of the hop with this number in the latest report."""
        messages = self._last.messages if self._last else []
        return messages[number - 1] if 1 <= number <= len(messages) else None

    def report(self) -> Report:
        """Return what is known so far; once that is complete, the hosts stop."""
        run = self._run
        now_s = self._run.carrier.now()
        ended_s = self.ended_s
        with self._lock:
            if self._last is None or not self._last.is_complete:
                taken = run.watching.request_all("causes", self.cause)
                self._log.extend([one for some in taken for one in some], now_s)
                operation = _Operation(run, self._log, self.cause, ended_s)
                self._last = operation.report(now_s)
                if self._last.is_complete:
                    self._log = _JoinedLog(run)  # frees the entries
                    run.hosts.broadcast("unfollow", self.cause)
            return self._last


class _JoinedLog:
    """The logs of all hosts: `messages` with their receipts or losses, and `events`."""

    def __init__(self, run: ClusterRun) -> None:
        self.messages: list[_Message] = []
        self.events: list[LogEntry] = []
        self.receipts: list[LogEntry] = []  # of broadcasts; `what` is a `Heard`
        self._name_of = cache(run.frame_builder.names.of_address)
        self._listening = {one.address for one in run.records}
        self._skew_s = 0.0 if run.is_virtual else MAX_SKEW_S
        self._matcher = Matcher[_Message]()
        # By payload, source and target
        self._ended: dict[Any, list[_Message]] = defaultdict(list)
        self._run = run
        self._may_duplicate = _duplicates(run.link, *run.rules)
        self._later: list[LogEntry] = []

    def extend(self, entries: list[LogEntry], until_s: float) -> None:
        """Add entries; all hosts have reported up to `until_s`, so later ones wait."""

        def due_s(entry: LogEntry) -> float:
            # Clocks differ slightly, and a receipt must come after its send.
            return entry.at_s + self._skew_s if entry.way == "heard" else entry.at_s

        self._may_duplicate |= _duplicates(self._run.link, *self._run.rules)
        entries = sorted(self._later + entries, key=due_s)
        self._later = []
        for entry in entries:
            if due_s(entry) > until_s and self._skew_s:
                self._later.append(entry)
            elif entry.way == "sent":
                self._on_sent(entry)
            elif entry.way == "heard":
                self._on_heard(entry)
            elif entry.way == "lost":
                self._on_lost(entry)
            else:
                self._on_event(entry)

    def _on_event(self, entry: LogEntry) -> None:
        self.events.append(entry)
        if entry.way == "event" and (heard := receipt_of(entry.what)) is not None:
            self.receipts.append(entry._replace(what=heard))

    def _on_sent(self, sent: LogEntry) -> None:
        message = _Message(sent, self._name_of(sent.peer))
        self.messages.append(message)
        self._matcher.add(sent.what, message)

    def _on_lost(self, loss: LogEntry) -> None:
        """Match a loss with a message that was just sent, or else with the oldest."""

        def is_on_link(message: _Message) -> bool:
            return message.sent.node == loss.node and message.sent.peer == loss.peer

        ended = self._ended[loss.what, loss.node, self._name_of(loss.peer)]
        candidates = self._matcher.candidates(loss.what, is_on_link)
        last_sent_s = candidates[-1].sent.at_s if candidates else -inf
        was_just_sent = loss.at_s <= last_sent_s + self._skew_s
        is_at_sender = was_just_sent and loss.kind not in LOSSES_IN_FLIGHT
        if is_at_sender:
            message = self._matcher.match_newest(loss.what, is_on_link)
        else:
            message = self._matcher.match_oldest(loss.what, is_on_link)
        if message is None:
            self._on_surplus(loss, ended)
            return
        message.end_with(loss)
        if not is_at_sender:
            ended.append(message)
            if len(candidates) > 1:
                _mark_ambiguous(candidates)

    def _on_heard(self, heard: LogEntry) -> None:
        """Match a receipt with the oldest equal message whose two ends fit best."""
        ended = self._ended[heard.what, self._name_of(heard.peer), heard.node]
        fit = partial(self._fit_of_ends, heard)
        candidates = self._matcher.candidates(heard.what, fit)
        message = self._matcher.match_oldest(heard.what, fit)
        if message is None:
            self._on_surplus(heard, ended)
            return
        message.end_with(heard)
        ended.append(message)
        if len({candidate.sent.cause for candidate in candidates}) > 1:
            _mark_ambiguous(candidates)

    def _on_surplus(self, end: LogEntry, ended: list[_Message]) -> None:
        """Take a receipt or a loss when all equal messages on its link have `ended`.

        Either the network has duplicated the last one, or the first outcome was that of
        a message sent before the log began, and each belongs to the message before.
        """
        if ended and self._may_duplicate:
            ended[-1].is_ambiguous = True
            if end.way == "heard":
                ended[-1].receipts.append(end.cause)
        elif ended:
            next_ends = [message.end or end for message in ended[1:]] + [end]
            for message, next_end in zip(ended, next_ends, strict=True):
                message.end_with(next_end)
            _mark_ambiguous(ended)

    def _fit_of_ends(self, heard: LogEntry, message: _Message) -> float:
        target_fit = self._fit_of_address(message.sent.peer, heard.node)
        source_fit = self._fit_of_address(heard.peer, message.sent.node)
        return source_fit * target_fit

    def _fit_of_address(self, address: Address, name: str) -> float:
        if self._name_of(address) == name:
            return EXACT
        # The address of a stream, a NAT or a relay may belong to any node.
        return IMPOSSIBLE if address in self._listening else POSSIBLE


def _mark_ambiguous(messages: list[_Message]) -> None:
    for message in messages:
        message.is_ambiguous = True


def _duplicates(*rules: Any) -> bool:
    """Return whether any of these links or fault rules may deliver a packet twice."""
    return any(
        getattr(one, "duplication", 0)
        or getattr(one, "field", "") == "duplication"
        or (hasattr(one, "rule") and _duplicates(one.rule))
        for one in rules
    )


class _Copies:
    """Tells copies of some broadcasts from other messages of their class, by payload.

    `firsts` brought the broadcasts with these `ids` to new nodes. `foreign` has the
    node and the number of each receipt that brought another broadcast.
    """

    def __init__(
        self,
        messages: list[_Message],
        firsts: set[_Message],
        ids: list[bytes],
        foreign: set[tuple[str, int]],
    ) -> None:
        def has_id(message: _Message) -> bool:
            return any(one in message.sent.what[0] for one in ids)

        self._kinds = {one.sent.kind for one in firsts}
        similar = [one for one in messages if one.sent.kind in self._kinds]
        by_receipt = {(one.target, x): one for one in similar for x in one.receipts}
        answered = set[_Message]()
        self.confirmed = set[_Message]()  # their replies have the id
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
    """The messages of a log that descend from the calls with the cause `root`."""

    def __init__(
        self, run: ClusterRun, log: _JoinedLog, root: int, ended_s: float | None
    ) -> None:
        self._run = run
        self._log = log.events
        self._receipts = log.receipts
        self._root = root
        self._names = {one.id: one.name for one in run.records}
        self._dead = {one.name for one in run.records if one.state == "dead"}
        self._by_receipt: dict[tuple[str, int], _Message] = {}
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

    def _find_broadcasts(self, sent: list[_Message], origins: list[LogEntry]) -> None:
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

    def _cause_of(self, entry: LogEntry) -> _Message | None:
        return self._by_receipt.get((entry.node, entry.cause & ~VIA_TIMER))

    def _select(
        self, messages: list[_Message], origins: list[LogEntry], ended_s: float
    ) -> None:
        """Find the operation's messages, the parent of each, and when it is over."""
        first_copy_at = {origin.node: self._cause_of(origin) for origin in origins}
        self._ours: list[_Message] = []
        self._by_receipt = {}
        self._counts = Counter[str]()  # for `NOTES`
        self._end_s = ended_s + QUIET_S
        deadline_s = ended_s + MAX_TAIL_S
        for message in messages:
            sent = message.sent
            if sent.at_s > self._end_s:
                break
            parent = self._cause_of(sent)
            is_caused = parent is not None or self._is_root(sent)
            # A periodic timer that the operation has started also serves later ones.
            is_caused &= not (sent.cause & VIA_TIMER and self._copies.is_foreign(sent))
            is_copy = self._copies.is_copy(sent)
            if not is_caused and not is_copy:
                self._count_left_out(sent)
                continue
            if sent.at_s > deadline_s:
                self._counts["late"] = 1
                self._end_s = deadline_s
                break
            if is_copy and (not is_caused or sent.cause & VIA_TIMER):
                # A timer forwards the copy that came first.
                parent = first_copy_at.get(sent.node)
            if message in self._firsts:
                first_copy_at[message.target] = message
            self._include(message, parent, is_caused)
            self._count_doubts(message, is_caused)

    def _include(
        self, message: _Message, parent: _Message | None, is_caused: bool
    ) -> None:
        """Add a message to the operation, and wait for what its receipt causes."""
        self._ours.append(message)
        message.descend_from(parent, is_copy=message.sent.kind in self._carriers)
        # The answer to a periodic round may concern anything that it carried.
        if is_caused or message in self._firsts or message in self._copies.confirmed:
            for receipt in message.receipts:
                self._by_receipt[message.target, receipt] = message
        has_ended = message.heard or message.lost or message.target in self._dead
        wait_s = QUIET_S if has_ended else FLIGHT_TIMEOUT_S
        last_seen_s = (message.heard or message.sent).at_s
        self._end_s = max(self._end_s, last_seen_s + wait_s)

    def _count_left_out(self, sent: LogEntry) -> None:
        is_informed = self._since_s.get(sent.node, inf) <= sent.at_s
        may_be_ours = is_informed and self._copies.may_be_copy(sent)
        self._counts["unmarked" if may_be_ours else "other"] += 1

    def _count_doubts(self, message: _Message, is_caused: bool) -> None:
        """Count the ways in which including a message makes the total inexact."""
        if not is_caused:
            self._counts["carried"] += 1
        elif message.sent.cause & VIA_TIMER:
            self._counts["timed"] += 1
        if message.is_ambiguous:
            self._counts["ambiguous"] += 1

    def report(self, now_s: float) -> Report:
        self._counts["full"] = sum(
            entry.way == "full" and entry.at_s <= self._end_s for entry in self._log
        )
        if not self._counts["carried"]:  # no chain of causes is broken
            self._counts["other"] += self._counts.pop("unmarked", 0)
        is_complete = now_s >= self._end_s
        log = [entry for entry in self._log if entry.at_s <= self._end_s]
        lookups = [
            Record(one.at_s, one.node, one.what)
            for one in log
            if isinstance(one.what, Finished)
            and one.what.steps
            and self._is_caused(one)
        ]
        is_broadcast = bool(self._carriers)
        steps = _LookupSteps([] if is_broadcast else lookups, self._names)
        hops = []
        for number, message in enumerate(self._ours, start=1):
            hop = self._hop(message, number, is_complete)
            hop = steps.annotate(hop, message.sent.what)
            hops.append(narrated(self._run, hop, message.sent.what[0]))
        last_lookup = lookups[-1] if lookups else None
        self._counts["looks"] = sum(one.way == "no more looks" for one in log)
        is_lower_bound = any(self._counts[note] for note in INCOMPLETE)
        notes = self._notes()
        changes = self._changes(log)
        messages = [one.carried() for one in self._ours]
        cost = total_cost(self._run, messages)
        return Report(
            hops,
            notes,
            last_lookup,
            is_complete,
            is_lower_bound,
            changes,
            messages,
            cost,
        )

    def _changes(self, log: list[LogEntry]) -> list[Change]:
        """Return the operation's events and all looks, with the step of each."""
        numbers = {message: number for number, message in enumerate(self._ours, 1)}
        changes = []
        for entry in log:
            is_ours = entry.way == "event" and (
                self._is_caused(entry) or mentions(entry.what, self._items)
            )
            if is_ours or entry.way == "look":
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

    def _hop(self, message: _Message, number: int, is_complete: bool) -> Hop:
        sent = message.sent
        target = message.target
        role = ""
        text = ""
        depth = len(message.chain) - 1
        if message.lost:
            role = "lost"
            text = f"; it is lost ({message.lost})"
        elif message.heard is None and is_complete:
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
        self._depths: dict[Any, int] = {}

    def annotate(self, hop: Hop, payload: Any) -> Hop:
        """Return the next hop with the depth and the outcome of its step, if any."""
        request = hop.source, hop.target, payload
        if request not in self._undelivered and (step := self._take_step_at(hop)):
            self._undelivered[request] = step
            self._depths[request] = step.depth
        # A timer that replaces a slow request knows nothing of the referrals.
        hop = replace(hop, depth=max(hop.depth, self._depths.get(request, 0)))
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
