"""Recognizes the copies of a broadcast, which periodic rounds may carry.

A round has its own cause and may serve several broadcasts, so the chain of causes
breaks there. The class's `Heard` events say which messages brought a broadcast to a new
node, and their payloads identify its other copies.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import cached_property
from math import inf
from typing import Any

from p2pkit.calls.joined_log import JoinedLog, LoggedMessage, cause_of
from p2pkit.cluster.telemetry.causes import LogEntry
from p2pkit.cluster.telemetry.receipts import Item, fields_of, item_of
from p2pkit.core import Heard, Record

MIN_ID_BYTES = 8
"""A shorter id of a broadcast could occur in an unrelated payload by chance."""

_MAX_SEARCHED_IDS = 64
"""With more ids, it is faster to look up each part of a payload than to search it."""

_Payload = tuple[str, Any]
"""The class of a message, and its payload as a log keeps it."""


class Spreads:
    """All broadcasts of a log, sorted out once for all the operations that read it."""

    def __init__(self, log: JoinedLog) -> None:
        self.log = log
        self._receipts: dict[Item, dict[int, dict[str, LogEntry]]] = {}
        self._kinds: dict[str, _Rounds] = {}

    def receipts(self, item: Item, origin: LogEntry) -> dict[str, LogEntry]:
        """Return by node the first receipt of an item that began with an event."""
        if item not in self._receipts:
            self._receipts[item] = self._by_origin(item)
        return self._receipts[item].get(id(origin), {origin.node: origin})

    def is_reused(self, item: Item) -> bool:
        """Return whether several broadcasts have an id, as the writes of a key do."""
        return len(self._receipts[item]) > 1

    def rounds(self, kind: str) -> _Rounds:
        """Return the messages of a class that a round may have sent."""
        if kind not in self._kinds:
            self._kinds[kind] = _Rounds(self, kind)
        return self._kinds[kind]

    def ids_in(self, message: LoggedMessage) -> Collection[bytes]:
        """Return the ids of broadcasts that occur in a payload."""
        payload = message.sent.what[0]
        if len(self._ids) <= _MAX_SEARCHED_IDS:
            return [mark for mark in self._ids if mark in payload]
        return self._ids.intersection(
            payload[start : start + size]
            for size in self._id_sizes
            for start in range(len(payload) - size + 1)
        )

    @cached_property
    def _ids(self) -> set[bytes]:
        ids = (reports[0][1].what for reports in self.log.reports.values())
        return set(filter(_is_mark, ids))

    @cached_property
    def _id_sizes(self) -> set[int]:
        return set(map(len, self._ids))

    def _by_origin(self, item: Item) -> dict[int, dict[str, LogEntry]]:
        """Give each receipt to the one origin whose event has the same fields.

        Without one, it goes to the latest origin of which its sender has heard.
        """
        spreads: dict[int, dict[str, LogEntry]] = {}
        held: dict[str, dict[str, LogEntry]] = {}
        by_fields = defaultdict[str, list[dict[str, LogEntry]]](list)
        latest = None
        for entry, heard in sorted(self.log.reports[item], key=lambda x: x[0].at_s):
            message = self.log.message_behind(cause_of(entry))
            if heard.sender is None or (message and message.claimed):
                latest = held[entry.node] = spreads[id(entry)] = {entry.node: entry}
                by_fields[fields_of(entry)].append(latest)
                continue
            holders = (held[name] for name in self._senders(message) if name in held)
            spread = next(holders, None) if message else latest
            if len(spreads) > 1 and len(alike := by_fields[fields_of(entry)]) == 1:
                spread = alike[0]
            if spread:
                spread.setdefault(entry.node, entry)
                held[entry.node] = spread
        return spreads

    def _senders(self, message: LoggedMessage | None) -> Iterator[str]:
        """Yield a message's sender and those before it: a relay may report nothing."""
        seen = set[LoggedMessage]()
        while message and message not in seen:
            seen.add(message)
            yield message.source
            message = self.log.message_behind(cause_of(message.sent))


class _Rounds:
    """The messages of one class that were not sent at once on news of a broadcast.

    Attributes
    ----------
    by_payload, by_id : dict
        Those messages, by their payload and by the ids in it or in a reply.
    informing : set
        The payloads that brought some broadcast to a node.
    answered : set
        The payloads that got a reply.
    """

    def __init__(self, spreads: Spreads, kind: str) -> None:
        log = spreads.log
        self.by_payload = defaultdict[Any, list[LoggedMessage]](list)
        self.by_id = defaultdict[bytes, list[LoggedMessage]](list)
        self.informing = set[Any]()
        self.answered = set[Any]()
        messages = log.unexplained[kind]
        for message in messages:
            payload = message.sent.what
            self.by_payload[payload].append(message)
            replies = list(_replies(log, message))
            for mark in set[bytes]().union(*map(spreads.ids_in, [message, *replies])):
                self.by_id[mark].append(message)
            if replies:
                self.answered.add(payload)
            if any(cause_of(receipt) in log.news for receipt in message.receipts):
                self.informing.add(payload)
        unknown = (sent for sent in messages if sent.sent.what not in self.informing)
        self._unknown = sorted(unknown, key=sent_s)

    def uninforming(self, since_s: float, until_s: float) -> list[LoggedMessage]:
        """Return the messages of a period whose payload was news to no node."""
        first = bisect_left(self._unknown, since_s, key=sent_s)
        return self._unknown[first : bisect_left(self._unknown, until_s, key=sent_s)]


class Broadcasts:
    """The broadcasts that began with the events in `origins`.

    Attributes
    ----------
    ids : list
        What their events call them.
    informed : dict
        By node, the event of its first receipt.
    known_before : dict
        The same for the nodes that had them all before they began.
    firsts : set
        The messages that brought one of them to a new node.
    kinds : set
        The names of the classes of those messages.
    copies : list
        Those messages, and other copies that a round may have sent, in order.
    confirmed : set
        Those of `copies` whose replies have one of the ids.
    """

    def __init__(
        self, spreads: Spreads, origins: Sequence[tuple[LogEntry, Heard]]
    ) -> None:
        self._spreads = spreads
        self._log = spreads.log
        self.ids: list[Any] = [heard.what for _, heard in origins]
        self.informed: dict[str, LogEntry] = {}
        self.known_before: dict[str, Record] = {}
        self.firsts = set[LoggedMessage]()
        self.kinds = set[str]()
        self.copies: list[LoggedMessage] = []
        self.confirmed = set[LoggedMessage]()
        if origins:
            self._marks = list(filter(_is_mark, self.ids))
            self._find_firsts(origins)
            self._find_copies()

    def name_copies(self, own: Iterable[LoggedMessage], texts: Sequence[Any]) -> None:
        """If no message was news, take those with an id or a call's text for copies."""
        marks = [x.encode(errors="replace") if isinstance(x, str) else x for x in texts]
        marks = [*filter(None, marks), *self._marks]
        sent = (message.sent for message in own if self._is_from_holder(message))
        kinds = {x.kind for x in sent if any(mark in x.what[0] for mark in marks)}
        self.kinds = self.kinds or kinds

    def is_id(self, result: object) -> bool:
        """Return whether what a call returned only names what it has spread."""
        return isinstance(result, bytes) and result in self.ids

    def is_foreign(self, sent: LogEntry) -> bool:
        """Return whether a message is known to carry only other broadcasts."""
        if sent.kind not in self.kinds or (sent.kind, sent.what) in self._ours:
            return False
        rounds = self._spreads.rounds(sent.kind)
        is_disowned = self._do_replies_name_it and sent.what in rounds.answered
        return is_disowned or sent.what in rounds.informing

    def possible_copies(self, until_s: float) -> Iterator[LoggedMessage]:
        """Yield what informed nodes sent, and what may be a copy without showing it."""
        if self._are_marked:
            return
        began_s = min(entry.at_s for entry in self.informed.values())
        for kind in self.kinds:
            for message in self._spreads.rounds(kind).uninforming(began_s, until_s):
                if self._is_from_holder(message) and not self.is_foreign(message.sent):
                    yield message

    def _find_firsts(self, origins: Sequence[tuple[LogEntry, Heard]]) -> None:
        receipts: list[LogEntry] = []
        self._is_reused = False
        for origin, heard in origins:
            item = item_of(origin, heard)
            for entry in self._spreads.receipts(item, origin).values():
                receipts.append(entry)
                is_received = entry is not origin or heard.sender is not None
                message = self._log.message_behind(cause_of(entry))
                if message and is_received:
                    self.firsts.add(message)
            self._is_reused |= self._spreads.is_reused(item)
        for entry in sorted(receipts, key=lambda entry: entry.at_s):
            self.informed.setdefault(entry.node, entry)
        self.kinds = {message.sent.kind for message in self.firsts}

    def _find_copies(self) -> None:
        named = set(self.firsts)
        for kind in self.kinds:
            by_id = self._spreads.rounds(kind).by_id
            named.update(*(by_id.get(mark, ()) for mark in self._marks))
        answered = set[LoggedMessage]()
        for message in named:
            for reply in _replies(self._log, message):
                answered.add(message)
                if self._has_id(reply):
                    self.confirmed.add(message)
        self._ours: set[_Payload] = {(x.sent.kind, x.sent.what) for x in named}
        self._are_marked = all(map(self._has_id, self.firsts))
        self._do_replies_name_it = (
            bool(self.confirmed) and self.firsts & answered <= self.confirmed
        )
        copies = set[LoggedMessage]()
        for kind, payload in self._ours:
            copies.update(self._spreads.rounds(kind).by_payload.get(payload, ()))
        if self._is_reused:  # the id does not tell the broadcasts apart
            copies = set(filter(self._is_from_holder, copies))
        self.copies = sorted(copies | self.firsts, key=lambda x: (sent_s(x), x.order))

    def _is_from_holder(self, message: LoggedMessage) -> bool:
        informed = self.informed.get(message.source)
        return (informed.at_s if informed else inf) <= message.sent.at_s

    def _has_id(self, message: LoggedMessage) -> bool:
        return any(mark in message.sent.what[0] for mark in self._marks)


def _is_mark(item: Any) -> bool:
    return isinstance(item, bytes) and len(item) >= MIN_ID_BYTES


def sent_s(message: LoggedMessage) -> float:
    """Return when a message was sent, as a key for sorting and searching."""
    return message.sent.at_s


def _replies(log: JoinedLog, message: LoggedMessage) -> Iterator[LoggedMessage]:
    """Yield what a message's receiver sent back at once."""
    for cause in map(cause_of, message.receipts):
        for reply in log.sends.get(cause, ()):
            if reply.target == message.source and reply.sent.cause == cause[1]:
                yield reply
