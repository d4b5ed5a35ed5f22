"""Joins the hosts' cause logs: each message with its receipt or its loss.

Receipts are matched with sends by their payloads. Equal messages on one link are
matched in order, which may be wrong; a request id in each message rules that out.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field
from functools import cache, partial
from math import inf
from operator import is_
from typing import TYPE_CHECKING, Any

from p2pkit.cluster.telemetry.causes import LogEntry
from p2pkit.core import Address
from p2pkit.observe.epidemic import receipt_of
from p2pkit.observe.frames import MAX_SKEW_S
from p2pkit.observe.matching import EXACT, IMPOSSIBLE, POSSIBLE, Matcher
from p2pkit.scenes.packets import Carried

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun

LOSSES_IN_FLIGHT = ("dropped by hand", "no listener")
"""Reasons for a loss that may concern any message on a link, not only the newest."""


@dataclass(eq=False)
class LoggedMessage:
    """A message, its end, and its place in the operation that is followed."""

    sent: LogEntry
    target: str
    end: LogEntry | None = None  # its receipt or its loss
    heard: LogEntry | None = None
    lost: str = ""
    is_ambiguous: bool = False  # an equal message was in flight on the same link
    is_continued: bool = False  # it led to a message that is not a reply
    receipts: list[int] = field(default_factory=list)  # several if it was duplicated
    chain: tuple[str, ...] = ()  # the distinct nodes from the first cause to its target
    parent: LoggedMessage | None = None
    is_return: bool = False  # it goes to an earlier node of its chain, as a reply does

    def carried(self) -> Carried:
        """Return its ends and its payload."""
        sent = self.sent
        data, size_bytes = sent.what
        return Carried(sent.node, self.target, data, size_bytes, sent.is_stream)

    def end_with(self, end: LogEntry) -> None:
        """Record its receipt or its loss, in place of any earlier one."""
        self.end = end
        self.heard = None
        self.lost = end.kind
        self.receipts = []
        if end.way == "heard":
            self.heard = end
            self.target = end.node
            self.receipts = [end.cause]

    def descend_from(self, parent: LoggedMessage | None, is_copy: bool) -> None:
        """Continue the chain of the message that caused it."""
        self.parent = parent
        before = parent.chain if parent else ()
        self.chain = tuple(dict.fromkeys((*before, self.sent.node, self.target)))
        # A broadcast that meets an earlier node again is not a reply.
        self.is_return = not is_copy and self.target in before
        while parent and not parent.is_continued and not self.is_return:
            parent.is_continued = True
            parent = parent.parent


class JoinedLog:
    """The logs of all hosts: `messages` with their receipts or losses, and `events`."""

    def __init__(self, run: ClusterRun) -> None:
        self.messages: list[LoggedMessage] = []
        self.events: list[LogEntry] = []
        self.receipts: list[LogEntry] = []  # of broadcasts; `what` is a `Heard`
        self._name_of = cache(run.frame_builder.names.of_address)
        self._listening = {one.address for one in run.records}
        self._skew_s = 0.0 if run.is_virtual else MAX_SKEW_S
        self._matcher = Matcher[LoggedMessage]()
        # By payload, source and target
        self._ended: dict[Any, list[LoggedMessage]] = defaultdict(list)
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
        message = LoggedMessage(sent, self._name_of(sent.peer))
        self.messages.append(message)
        self._matcher.add(self._key_of(sent), message)

    def _key_of(self, entry: LogEntry) -> tuple[Any, str]:
        """Return the payload of a send or a loss, and its target if that is certain.

        A flood has thousands of equal payloads, too many to search at each receipt.
        """
        is_certain = entry.peer in self._listening
        return entry.what, self._name_of(entry.peer) if is_certain else ""

    def _on_lost(self, loss: LogEntry) -> None:
        """Match a loss with a message that was just sent, or else with the oldest."""

        def is_on_link(message: LoggedMessage) -> bool:
            return message.sent.node == loss.node and message.sent.peer == loss.peer

        ended = self._ended[loss.what, loss.node, self._name_of(loss.peer)]
        key = self._key_of(loss)
        candidates = self._matcher.candidates(key, is_on_link)
        last_sent_s = candidates[-1].sent.at_s if candidates else -inf
        was_just_sent = loss.at_s <= last_sent_s + self._skew_s
        is_at_sender = was_just_sent and loss.kind not in LOSSES_IN_FLIGHT
        if is_at_sender:
            message = self._matcher.match_newest(key, is_on_link)
        else:
            message = self._matcher.match_oldest(key, is_on_link)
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
        candidates = self._matcher.candidates((heard.what, heard.node), fit)
        candidates += self._matcher.candidates((heard.what, ""), fit)
        if not candidates:
            self._on_surplus(heard, ended)
            return
        best = max(map(fit, candidates))
        candidates = [candidate for candidate in candidates if fit(candidate) == best]
        message = min(candidates, key=lambda candidate: candidate.sent.at_s)
        self._matcher.match_oldest(self._key_of(message.sent), partial(is_, message))
        message.end_with(heard)
        ended.append(message)
        if len({candidate.sent.cause for candidate in candidates}) > 1:
            _mark_ambiguous(candidates)

    def _on_surplus(self, end: LogEntry, ended: list[LoggedMessage]) -> None:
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

    def _fit_of_ends(self, heard: LogEntry, message: LoggedMessage) -> float:
        target_fit = self._fit_of_address(message.sent.peer, heard.node)
        source_fit = self._fit_of_address(heard.peer, message.sent.node)
        return source_fit * target_fit

    def _fit_of_address(self, address: Address, name: str) -> float:
        if self._name_of(address) == name:
            return EXACT
        # The address of a stream, a NAT or a relay may belong to any node.
        return IMPOSSIBLE if address in self._listening else POSSIBLE


def _mark_ambiguous(messages: list[LoggedMessage]) -> None:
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
