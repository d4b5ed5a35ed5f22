"""Joins the hosts' cause logs: each message with its receipts or its loss.

A receipt is matched with a send by its payload. Of equal messages on one link, it takes
the one whose injected delay ends first. Each entry costs the same however many are
equal, since a broadcast storm consists of nothing else.
"""

from collections import defaultdict
from dataclasses import dataclass, field
from functools import cache
from heapq import heappop, heappush
from itertools import chain
from math import inf
from operator import attrgetter
from typing import TYPE_CHECKING, Any

from p2pkit.calls.connections import Connections
from p2pkit.calls.packets import Carried
from p2pkit.cluster.telemetry.causes import LogEntry
from p2pkit.cluster.telemetry.receipts import Item, item_of, news_of
from p2pkit.core import Address, Heard
from p2pkit.core.driver import VIA_TIMER
from p2pkit.faults import Packet
from p2pkit.observe.frames import MAX_SKEW_S

if TYPE_CHECKING:
    from p2pkit.cluster.control.operations import FollowedOperation
    from p2pkit.cluster.control.run import ClusterRun

ROUNDING_S = 1e-9

UNSEEN = "not seen to arrive"
"""The reason for a loss that no host has reported, and no fault rule explains."""

_NO_RNG: Any = None  # a rule takes one, but a cut draws nothing

Cause = tuple[str, int]
"""A node and its number for a receipt or a woken task. A call has no node."""


def cause_at(node: str, number: int) -> Cause:
    """Return the cause that a node means by a number, be it in a timer or not."""
    return "" if number < 0 else node, number & ~VIA_TIMER


def cause_of(entry: LogEntry) -> Cause:
    """Return the cause of an entry; for a receipt or a wake, the one that it begins."""
    return cause_at(entry.node, entry.cause)


@dataclass(eq=False, slots=True)
class LoggedMessage:
    """A message and what became of it. The network may have made several copies."""

    sent: LogEntry
    target: str
    order: int  # among those of its host
    receipts: list[LogEntry] = field(default_factory=list)
    losses: tuple[LogEntry, ...] = ()
    refusal: str = ""  # why its receiver rejected it
    cut: str = ""  # the fault that stalled its stream, such as "partition"
    # The names that a capture has for its ends, unless those are the same
    claimed: str = ""  # only if no node has sent it
    addressed: str = ""  # only if it goes to such a sender

    @property
    def source(self) -> str:
        """The node that sent it."""
        return self.sent.node

    @property
    def arrived_s(self) -> float:
        """When its first copy arrived; infinite if none has."""
        return self.receipts[0].at_s if self.receipts else inf

    @property
    def due_s(self) -> float:
        """The earliest time at which its last copy can arrive."""
        return self.sent.at_s + max(self.sent.delays_s, default=0.0)

    @property
    def is_settled(self) -> bool:
        """Whether each copy has arrived or was reported lost."""
        return len(self.receipts) + len(self.losses) >= len(self.sent.delays_s)

    @property
    def loss(self) -> str:
        """Why it did not arrive, if it counts as lost."""
        if self.losses:
            return self.losses[0].kind
        return self.cut or UNSEEN

    def carried(self) -> Carried:
        """Return its ends as its headers have them, and its payload."""
        data, size_bytes = self.sent.what
        source = self.claimed or self.source
        target = self.addressed or self.target
        return Carried(source, target, data, size_bytes, self.sent.is_stream)


_Flights = list[tuple[float, int, LoggedMessage]]
"""A heap of the copies of equal messages on one link, by when they are due."""


class JoinedLog:
    """The logs of all hosts, indexed by cause.

    Attributes
    ----------
    sends, events, wakes : dict
        What each cause led to; a wake is that of a task with this cause.
    stream_acts : dict
        The streams that each cause has dialed or closed; see `connections`.
    woken_by : dict
        The wakes for which each cause was the running handler.
    by_receipt : dict
        The message that each receipt belongs to.
    news, reports : dict
        The broadcasts that each cause brought to its node; the events about each.
    unexplained : dict
        By class, the messages that were not sent at once on news of a broadcast.
    timed : dict
        By node and class, the messages that timers sent.
    states : list
        All events and looks.
    standing : dict
        By node, the timers and tasks that may send for any call.
    end : LogEntry or None
        The first sign that a host has stopped logging, or that `max_messages` came.
    unread : set
        The causes of the entries beyond those.
    injections, unfollowed : set
        The causes of packets that no node sent; of those among them without a message.
    without_result : set
        The causes of the calls that have returned None without waiting.
    own_addresses : dict
        The sender of such packets, by each source address that is no node's.
    """

    def __init__(self, run: ClusterRun, max_messages: float = inf) -> None:
        self._room = max_messages
        self.unread = set[Cause]()
        self.injections = set[Cause]()
        self.unfollowed = set[Cause]()
        self.without_result = set[Cause]()
        self.own_addresses: dict[Address, str] = {}
        self.sends = defaultdict[Cause, list[LoggedMessage]](list)
        self.events = defaultdict[Cause, list[LogEntry]](list)
        self.wakes = defaultdict[Cause, list[LogEntry]](list)
        self.woken_by = defaultdict[Cause, list[LogEntry]](list)
        self.by_receipt: dict[Cause, LoggedMessage] = {}
        self.news = defaultdict[Cause, list[Item]](list)
        self.reports = defaultdict[Item, list[tuple[LogEntry, Heard]]](list)
        self.unexplained = defaultdict[str, list[LoggedMessage]](list)
        self.states: list[LogEntry] = []
        self.standing = defaultdict[str, list[LogEntry]](list)
        self.timed = defaultdict[tuple[str, str], list[LoggedMessage]](list)
        self.stream_acts = defaultdict[Cause, list[LogEntry]](list)
        self.end: LogEntry | None = None
        self.looks_until_s = inf  # later ones were not read
        self.class_error = ""  # the note on one
        self.skew_s = ROUNDING_S if run.is_virtual else MAX_SKEW_S
        self.connections = Connections(self.skew_s)
        self._listener_of = cache(run.frame_builder.names.of_address)
        self._clients: dict[Address, str] = {}  # the nodes behind ephemeral ports
        self._run = run
        self._count = 0
        self._wakers: dict[Cause, Cause] = {}
        self._last_sent: dict[str, LoggedMessage] = {}
        # By payload and target, then by source. The target is empty if the address,
        # as that of a NAT or a relay, may belong to any node.
        self._flights: dict[tuple[Any, str], dict[str, _Flights]] = {}
        self._unmatched: list[LogEntry] = []
        self._leaving: list[LoggedMessage] = []  # for `own_addresses`

    def extend(self, state: FollowedOperation) -> None:
        """Add the entries that an operation has gained."""
        self._note_clients(state)
        ends = self._unmatched
        for entry in self._within_limit(state.entries):
            match entry.way:
                case "sent":
                    self._on_sent(entry)
                case "heard" | "lost" | "refused":
                    ends.append(entry)
                case "unsent":
                    self._last_sent[entry.node].losses += (entry,)
                case "woken":
                    own, waker = entry.what
                    self.wakes[cause_at(entry.node, own)].append(entry)
                    self.woken_by[cause_at(entry.node, waker)].append(entry)
                    self._wakers[cause_of(entry)] = cause_at(entry.node, waker)
                case _:
                    self._on_other(entry)
        # The send of a recent receipt may be reported later. That of any other came
        # before the log began, or from outside.
        ends.sort(key=attrgetter("at_s"))
        self._unmatched = [
            end
            for end in ends
            if not self._match(end) and end.at_s + self.skew_s > state.logged_until_s
        ]
        self._receive_outside(state.logged_until_s)

    def _receive_outside(self, until_s: float) -> None:
        """Take what left for an attacker's socket as received: no host can log that."""
        leaving = self._leaving
        self._leaving = []
        for message in leaving:
            if message.due_s + self.skew_s > until_s:
                self._leaving.append(message)
                continue
            what = message.sent.what
            receipt = LogEntry(message.due_s, message.target, "heard", 0, "", what)
            copies = len(message.sent.delays_s) - len(message.losses)
            message.receipts += [receipt] * copies

    def _note_clients(self, state: FollowedOperation) -> None:
        """Learn who has opened each stream; those that were used may have closed."""
        used = ((entry.node, entry.peer, entry.client) for entry in state.entries)
        for node, peer, client in chain(used, state.open_streams()):
            if client and client != peer:
                self._clients[client] = node

    def _name_of(self, address: Address) -> str:
        name = self._listener_of(address)
        return name if name in self._run.by_name else self._clients.get(address, name)

    def _within_limit(self, entries: list[LogEntry]) -> list[LogEntry]:
        """Return the earliest entries for which there is room; note the others."""
        sends = [entry for entry in entries if entry.way == "sent"]
        if len(sends) <= self._room and not self.unread:
            self._room -= len(sends)
            return entries
        entries = sorted(entries, key=attrgetter("at_s"))
        count = 0
        while self._room and not self.unread:
            self._room -= entries[count].way == "sent"
            count += 1
        for entry in entries[count:]:
            number = entry.what[0] if entry.way == "woken" else entry.cause
            self.unread.add(cause_at(entry.node, number))
        if rest := entries[count : count + 1]:
            self._on_other(LogEntry(rest[0].at_s, "", "ended", 0, "full", None))
        return entries[:count]

    def message_behind(self, cause: Cause) -> LoggedMessage | None:
        """Return the message whose receipt is a cause, or has woken its task."""
        while cause in self._wakers:
            cause = self._wakers[cause]
        return self.by_receipt.get(cause)

    def _on_sent(self, sent: LogEntry) -> None:
        self._count += 1
        message = LoggedMessage(sent, self._name_of(sent.peer), self._count)
        if sent.cuts:
            message.cut = self._cut_of(message)
        self._last_sent[sent.node] = message
        cause = cause_of(sent)
        self.sends[cause].append(message)
        if sent.claimed:
            self._on_injected(message, sent.claimed)
        elif sent.peer in self.own_addresses:
            message.target = self.own_addresses[sent.peer]
            message.addressed = self._name_of(sent.peer)
            self._leaving.append(message)
        if not sent.claimed and (sent.cause & VIA_TIMER or cause not in self.news):
            self.unexplained[sent.kind].append(message)
        if sent.cause & VIA_TIMER:
            self.timed[sent.node, sent.kind].append(message)
        target = message.target if message.target in self._run.by_name else ""
        by_source = self._flights.setdefault((sent.what, target), {})
        flights = by_source.setdefault(message.claimed or sent.node, [])
        for delay_s in sent.delays_s:
            self._count += 1
            heappush(flights, (sent.at_s + delay_s, self._count, message))

    def _cut_of(self, message: LoggedMessage) -> str:
        """Return the reason for which a datagram in its place would be dropped."""
        sent = message.sent
        source = self._run.by_name.get(message.source)
        target = self._run.by_name.get(message.target)
        if source is None or target is None:
            return ""
        packet = Packet(source.address, target.address, 0, sent.at_s)
        verdicts = (rule.judge(packet, _NO_RNG) for rule in sent.cuts)
        return next((verdict.reason for verdict in verdicts if verdict), "")

    def _on_injected(self, message: LoggedMessage, source: Address) -> None:
        self.injections.add(cause_of(message.sent))
        message.claimed = self._name_of(source)
        if self._run.frame_builder.names.find(source) is None:
            self.own_addresses[source] = message.source

    def _on_other(self, entry: LogEntry) -> None:
        match entry.way:
            case "unfollowed":
                self.injections.add(cause_of(entry))
                self.unfollowed.add(cause_of(entry))
            case "ended":
                if self.end is None or entry.at_s < self.end.at_s:
                    self.end = entry
            case "no more looks":
                self.looks_until_s = min(self.looks_until_s, entry.at_s)
            case "class error":
                self.class_error = entry.kind
            case "standing":
                self.standing[entry.node].append(entry)
            case "dial" | "close":
                self.stream_acts[cause_of(entry)].append(entry)
            case "accepted" | "closed":
                self.connections.add(entry)
            case "no result":
                self.without_result.add(cause_of(entry))
            case "look":
                self.states.append(entry)
            case _:
                self.states.append(entry)
                self.events[cause_of(entry)].append(entry)
                if (heard := news_of(entry)) is not None:
                    self.news[cause_of(entry)].append(item_of(entry, heard))
                    self.reports[item_of(entry, heard)].append((entry, heard))

    def _match(self, end: LogEntry) -> bool:
        """Give a receipt, a loss or a refusal to its message, if that is known."""
        peer = self._name_of(end.peer)
        if end.way == "refused":
            if message := self.by_receipt.get(cause_of(end)):
                message.refusal = end.kind
        elif end.way == "heard":
            if message := self._take(end.what, peer, end.node, end.at_s):
                message.target = end.node
                message.receipts.append(end)
                self.by_receipt[cause_of(end)] = message
        elif end.delays_s and end.delays_s[0]:
            if message := self._due_at(end, peer):
                message.losses += (end,)
        else:  # a loss is reported by the sender, or else by a full receiver
            by_s = end.at_s if end.delays_s else inf
            message = self._take(end.what, end.node, peer, by_s)
            if message := message or self._take(end.what, peer, end.node, end.at_s):
                message.losses += (end,)
        return message is not None

    def _due_at(self, drop: LogEntry, target: str) -> LoggedMessage | None:
        """Return the message that was dropped by hand, unless it preceded the log."""
        due_s = drop.at_s + drop.delays_s[0]
        for known_target in target, "":
            flights = self._flights.get((drop.what, known_target), {}).get(
                drop.node, []
            )
            for at_s, _, message in flights:
                if abs(at_s - due_s) <= ROUNDING_S and not message.is_settled:
                    return message
        return None

    def _take(
        self, payload: Any, source: str, target: str, by_s: float
    ) -> LoggedMessage | None:
        """Remove the first copy that is due by a time, and return its message."""
        for known_target in target, "":
            by_source = self._flights.get((payload, known_target), {})
            first = None
            for name in [source] if source in self._run.by_name else by_source:
                flights = by_source.get(name)
                while flights and flights[0][2].is_settled:
                    heappop(flights)
                if flights and (first is None or flights[0] < first[0]):
                    first = flights
            if first and first[0][0] <= by_s + self.skew_s:
                return heappop(first)[2]
        return None
