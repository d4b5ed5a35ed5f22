"""Recognizes the copies of a broadcast, which periodic rounds may carry.

A round has its own cause and may serve several broadcasts, so the chain of causes
breaks there. The class's `Heard` events say which messages brought a broadcast to a new
node, and their payloads identify its other copies.
"""

from collections.abc import Sequence
from typing import Any

from p2pkit.cluster.telemetry.causes import LogEntry
from p2pkit.core import Heard
from p2pkit.scenes.joined_log import JoinedLog, LoggedMessage, cause_of, item_of

MIN_ID_BYTES = 8
"""A shorter id of a broadcast could occur in an unrelated payload by chance."""


class Broadcasts:
    """The broadcasts that began with the events in `origins`.

    Attributes
    ----------
    ids : list
        What their events call them.
    informed : dict
        By node, the event of its first receipt.
    firsts : set
        The messages that brought one of them to a new node.
    kinds : set
        The names of the classes of those messages.
    similar : list
        Those messages, and others of their classes that a round may have sent.
    confirmed : set
        Those of `similar` whose replies have one of the ids.
    """

    def __init__(
        self, log: JoinedLog, origins: Sequence[tuple[LogEntry, Heard]]
    ) -> None:
        self._log = log
        self._items = {item_of(*origin): origin for origin in origins}
        self.ids: list[Any] = [heard.what for _, heard in origins]
        self._marks = [
            mark
            for mark in self.ids
            if isinstance(mark, bytes) and len(mark) >= MIN_ID_BYTES
        ]
        self.informed: dict[str, LogEntry] = {}
        self.firsts = set[LoggedMessage]()
        self._find_firsts()
        self.kinds = {message.sent.kind for message in self.firsts}
        similar = self.firsts.union(*(log.unexplained[kind] for kind in self.kinds))
        self.similar = sorted(similar, key=lambda message: message.sent.at_s)
        self.confirmed = set[LoggedMessage]()
        self._classify_payloads()

    def is_copy(self, sent: LogEntry) -> bool:
        """Return whether a message is known to carry one of the broadcasts."""
        return sent.kind in self.kinds and sent.what in self._ours

    def is_foreign(self, sent: LogEntry) -> bool:
        """Return whether a message is known to carry only other broadcasts."""
        return sent.kind in self.kinds and sent.what in self._others

    def may_be_copy(self, sent: LogEntry) -> bool:
        """Return whether an informed node may have sent a copy that is not known."""
        informed = self.informed.get(sent.node)
        is_informed = informed is not None and informed.at_s <= sent.at_s
        return is_informed and not self._are_marked and not self.is_foreign(sent)

    def _find_firsts(self) -> None:
        receipts: list[LogEntry] = []
        for item, (origin, _) in self._items.items():
            first_at = {origin.node: origin}
            for entry, heard in self._log.reports[item]:
                is_first = entry is origin or entry.node not in first_at
                if heard.sender is not None and is_first:
                    first_at[entry.node] = entry
                    if message := self._log.message_behind(cause_of(entry)):
                        self.firsts.add(message)
            receipts += first_at.values()
        for entry in sorted(receipts, key=lambda entry: entry.at_s):
            self.informed.setdefault(entry.node, entry)

    def _classify_payloads(self) -> None:
        answered = set[LoggedMessage]()
        others = set[LoggedMessage]()
        for message in self.similar:
            for cause in map(cause_of, message.receipts):
                if any(
                    item not in self._items for item in self._log.news.get(cause, ())
                ):
                    others.add(message)
                for reply in self._log.sends.get(cause, ()):
                    if reply.target == message.source and reply.sent.cause == cause[1]:
                        answered.add(message)
                        if self._has_id(reply):
                            self.confirmed.add(message)
        marked = set(filter(self._has_id, self.similar))
        ours = self.firsts | marked | self.confirmed
        self._ours = {message.sent.what for message in ours}
        if self.confirmed and self.firsts & answered <= self.confirmed:
            others |= answered  # replies name what they answer
        self._others = {message.sent.what for message in others} - self._ours
        self._are_marked = self.firsts <= marked

    def _has_id(self, message: LoggedMessage) -> bool:
        return any(mark in message.sent.what[0] for mark in self._marks)
