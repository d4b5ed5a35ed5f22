"""Decides which messages belong to an operation, and whether it has ended.

A message belongs to it if one of its calls, or the receipt of one of its messages,
caused it: at once, through a timer or a task, or by opening or closing a stream. So
does a copy of a broadcast that it began. It has ended when none of its messages is in
flight, and none of its timers or tasks is due within its time limit.

Other timers may carry on what it left at a node, as the rounds of gossip do. Only then
does it also wait for silence, see ``background.py``.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import chain
from math import inf
from typing import TYPE_CHECKING, NamedTuple

from p2pkit.calls.background import Background
from p2pkit.calls.broadcasts import Broadcasts, Spreads
from p2pkit.calls.joined_log import Cause, LoggedMessage, cause_at, cause_of
from p2pkit.calls.pending import Pending
from p2pkit.cluster.control.operations import FollowedOperation
from p2pkit.cluster.telemetry.causes import Due, LogEntry
from p2pkit.cluster.telemetry.receipts import news_of
from p2pkit.cluster.telemetry.reporter import FLIGHT_TIMEOUT_S
from p2pkit.core import Heard
from p2pkit.core.driver import VIA_TIMER

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun

_IN_FLIGHT = "a message in flight"

_ACCEPT_S = 1.0
"""Seconds for which a stream that seems closed may be one that is not accepted yet."""


class _Wait(NamedTuple):
    """Something that keeps an operation from ending."""

    what: str
    node: str  # where it goes on; empty if that may be anywhere
    due_s: float  # it does not go on earlier


class CallLog:
    """The part of a log that belongs to an operation.

    All operations that read a log at one moment can share `spreads` and `pending`.

    Attributes
    ----------
    parents : dict
        Its messages in the order sent, each with the one that caused it, or None.
    causes : dict
        Its causes, each with the message that it goes back to, or None.
    events : list
        The events with those causes, in order.
    stream_acts : list
        The entries of the streams that it has dialed or closed.
    broadcasts : Broadcasts
        Those that it began.
    lost : set
        Its messages that did not arrive.
    dead : set
        The nodes that were dead when the log was last read.
    is_attack : bool
        Whether it began with packets that no node sent.
    is_carried : bool
        Whether work with other causes has sent copies of its broadcasts.
    waits : list
        Its messages in flight, and its timers and tasks within the time limit.
    deferred : Due or None
        Its first timer beyond that limit.
    paused : set
        The nodes that are paused.
    held : Counter
        How many of its messages each of those has yet to read.
    began_s, ended_s : float
        When it began, and when it was last known to act.
    is_complete : bool
        Whether later entries can add nothing.
    gaps : set
        The keys in `summary_text.GAPS` of the reasons why it may lack messages.
    left_out : dict
        For some of those keys, the messages that it may lack.
    may_send_later : bool
        Whether it returned nothing at a node that has other timers, of any kind.
    """

    def __init__(
        self,
        run: ClusterRun,
        spreads: Spreads,
        operation: FollowedOperation,
        pending: Pending,
    ) -> None:
        self._run = run
        self._log = log = spreads.log
        self._pending = pending
        self.operation = operation
        self.began_s = operation.began_s
        self._is_closed = run.watching.is_closed
        self.dead = pending.dead
        self.paused = pending.paused
        self._end_s = min(log.end.at_s if log.end else inf, operation.deadline_s)
        self._now_s = min(operation.logged_until_s, self._end_s)
        self.broadcasts = Broadcasts(spreads, [])
        self._select()
        if origins := list(self._origins()):
            self.broadcasts = broadcasts = Broadcasts(spreads, origins)
            self._select()
            broadcasts.known_before = run.earlier_receipts.of_holders(
                [entry for entry, _ in origins], broadcasts.informed, self.nodes
            )
            if broadcasts.known_before:
                broadcasts.name_copies(self.parents, operation.texts)
        self.lost = set(filter(self._is_lost, self.parents))
        cause = cause_at("", operation.cause)
        self.is_attack = cause in log.injections
        self.gaps = {"raw"} if cause in log.unfollowed else set()
        self._find_end()

    # Which messages belong to it.

    @property
    def nodes(self) -> set[str]:
        """The caller, and the nodes that its messages have reached."""
        reached = {message.target for message in self.parents if message.receipts}
        return reached | {self.operation.origin}

    @property
    def sole_causes(self) -> set[Cause]:
        """Its causes, without those of timers that also serve other broadcasts."""
        return self.causes.keys() - self._shared

    def _select(self) -> None:
        self.causes: dict[Cause, LoggedMessage | None] = {}
        self._call_log = set[LoggedMessage]()
        self._wakes: list[LogEntry] = []
        self.stream_acts: list[LogEntry] = []
        self._shared = set[Cause]()  # its timers that also serve other broadcasts
        self._is_cut_short = False
        self._follow([(cause_at("", self.operation.cause), None)])
        carried = self._adopt_copies()
        for wake in sorted(self._wakes, key=lambda wake: wake.cause):
            own, waker = (cause_at(wake.node, number) for number in wake.what)
            self.causes[cause_of(wake)] = self.causes.get(waker, self.causes[own])
        parents = {
            message: self.causes.get(cause_of(message.sent))
            for message in self._call_log
        }
        for message in carried:
            informed = self.broadcasts.informed.get(message.source)
            # If an id is used again, a node may send an old copy before it is informed.
            if informed and informed.at_s <= message.sent.at_s:
                parents[message] = self.causes.get(cause_of(informed))
        self.parents = {message: parents[message] for message in _in_order(parents)}
        self.is_carried = bool(carried)
        self._is_cut_short |= not self._log.unread.isdisjoint(self.causes)
        events = (self._log.events.get(cause, ()) for cause in self.causes)
        self.events = sorted(chain(*events), key=lambda event: event.at_s)

    def _follow(self, stack: list[tuple[Cause, LoggedMessage | None]]) -> None:
        """Add all that descends from these causes."""
        while stack:
            cause, origin = stack.pop()
            if cause in self.causes:
                continue
            self.causes[cause] = origin
            for wake in self._log.wakes.get(cause, ()):
                self._wakes.append(wake)
                stack.append((cause_of(wake), origin))
            for act in self._log.stream_acts.get(cause, ()):
                if act.at_s <= self._end_s:
                    self.stream_acts.append(act)
                    effects = self._log.connections.effects_of(act)
                    stack += [(cause_of(effect), origin) for effect in effects]
            for message in self._log.sends.get(cause, ()):
                sent = message.sent
                if sent.cause & VIA_TIMER and self.broadcasts.is_foreign(sent):
                    self._shared.add(cause)
                elif self._admit(message):
                    stack += [(cause_of(end), message) for end in message.receipts]

    def _admit(self, message: LoggedMessage) -> bool:
        if message.sent.at_s > self._end_s:
            self._is_cut_short = True
            return False
        self._call_log.add(message)
        return True

    def _origins(self) -> Iterator[tuple[LogEntry, Heard]]:
        for entry in self.events:
            if (heard := news_of(entry)) is None:
                continue
            message = self.causes[cause_of(entry)]
            if heard.sender is None or (message and message.claimed):
                yield entry, heard

    def _adopt_copies(self) -> list[LoggedMessage]:
        """Add the copies of its broadcasts that have other causes, and return them."""
        broadcasts = self.broadcasts
        carried = []
        for message in broadcasts.copies:
            if message not in self._call_log and self._admit(message):
                carried.append(message)
                # The answer to a round may concern anything that it carried.
                if message in broadcasts.firsts or message in broadcasts.confirmed:
                    self._follow([(cause_of(end), message) for end in message.receipts])
        return carried

    # Whether it has ended.

    def _given_up_s(self, message: LoggedMessage) -> float:
        """Return when a message counts as lost, though no host has reported that."""
        if message.target in self.dead:
            return -inf if self._is_closed else message.due_s + self._log.skew_s
        if (target := self._run.by_name.get(message.target)) is None:
            return message.due_s + FLIGHT_TIMEOUT_S
        client = message.sent.client
        if target.name in self.paused or client in self._pending.open_clients:
            return inf
        timeout_s = _ACCEPT_S if client else FLIGHT_TIMEOUT_S
        return max(message.due_s, target.resumed_s) + timeout_s

    def _is_unnoticed(self, act: LogEntry) -> bool:
        """Return whether a node has yet to learn of a dial or a close."""
        if act.client not in self._pending.open_clients:
            return False
        if act.way == "close":
            return self._now_s < act.at_s + FLIGHT_TIMEOUT_S
        is_accepted = bool(self._log.connections.effects_of(act))
        return not is_accepted and self._now_s < act.at_s + _ACCEPT_S

    def _is_in_flight(self, message: LoggedMessage) -> bool:
        return not message.is_settled and self._now_s < self._given_up_s(message)

    def _is_lost(self, message: LoggedMessage) -> bool:
        return not message.receipts and not self._is_in_flight(message)

    @property
    def watched_until_s(self) -> float:
        """When it ended, or else when the last message was sent that it may lack."""
        suspects = chain(*self.left_out.values())
        return max([self.ended_s, *(message.sent.at_s for message in suspects)])

    def is_suspended(self) -> bool:
        """Return whether nothing more can happen until a node is resumed."""
        return all(
            wait.node in self.paused
            and (wait.what != _IN_FLIGHT or wait.due_s <= self._now_s)
            for wait in self.waits
        )

    def _find_end(self) -> None:
        operation = self.operation
        returned_s = inf if operation.ended_s is None else operation.ended_s
        last_s = max(map(_last_seen_s, self.parents), default=operation.began_s)
        sole_causes = self.sole_causes
        own = self._pending.due_for(sole_causes)
        background = Background(
            self._run, self._log, operation, self, self._pending, sole_causes
        )
        quiet_s = background.quiet_s(last_s)
        self.waits = list(self._waits(own, returned_s, quiet_s))
        later = (due for due in own if due.at_s > operation.deadline_s)
        self.deferred = min(later, key=lambda due: due.at_s, default=None)
        self.held = Counter(
            wait.node
            for wait in self.waits
            if wait.what == _IN_FLIGHT and wait.node in self.paused
        )
        acted_s = (event.at_s for event in self.events[-1:])
        self.ended_s = max(last_s, returned_s, quiet_s, *acted_s)
        self.is_complete = not self.waits or self._has_log_ended()
        # A timer beyond the limit counts if the operation was still sending.
        horizon_s = min(last_s, self._end_s) + operation.time_limit_s
        next_s = min((due.at_s for due in own), default=inf)
        if self.waits or next_s <= horizon_s or self._is_cut_short:
            self._note_unfinished()
        self.left_out = background.left_out()
        self.may_send_later = background.may_send_later()
        self.gaps.update(gap for gap, messages in self.left_out.items() if messages)

    def _waits(
        self, own: list[Due], returned_s: float, quiet_s: float
    ) -> Iterator[_Wait]:
        for message in filter(self._is_in_flight, self.parents):
            yield _Wait(_IN_FLIGHT, message.target, message.due_s + self._log.skew_s)
        for act in filter(self._is_unnoticed, self.stream_acts):
            yield _Wait("the other end of a stream", act.node, self._now_s)
        for due in own:
            if due.at_s <= self.operation.deadline_s:
                yield _Wait(due.work, due.node, due.at_s)
        if returned_s > self._now_s:
            yield _Wait("a running method", self.operation.origin, self._now_s)
        if quiet_s > self._now_s:
            yield _Wait("timers that may carry it on", "", self._now_s)

    def _has_log_ended(self) -> bool:
        operation = self.operation
        has_returned = operation.ended_s is not None
        is_past_end = has_returned and operation.logged_until_s >= self._end_s
        return is_past_end or (
            not operation.is_open and (has_returned or self._is_closed)
        )

    def _note_unfinished(self) -> None:
        end = self._log.end
        if end and end.kind == "full":
            self.gaps.add("full")
        elif self.is_complete:
            self.gaps.add("closed" if self._was_cut_by_close() else "late")

    def _was_cut_by_close(self) -> bool:
        """Return whether the cluster closed before the next call and the time limit."""
        is_latest = self.operation.alive_after is None
        had_time_left = self.operation.logged_until_s < self._end_s
        return self._is_closed and is_latest and had_time_left


def _last_seen_s(message: LoggedMessage) -> float:
    return message.receipts[-1].at_s if message.receipts else message.sent.at_s


def _in_order(
    parents: dict[LoggedMessage, LoggedMessage | None],
) -> Iterable[LoggedMessage]:
    """Return messages in the order sent; each after its cause, whatever the clocks."""
    ordered: dict[LoggedMessage, None] = {}
    for last in sorted(parents, key=lambda message: (message.sent.at_s, message.order)):
        missing: dict[LoggedMessage, None] = {}
        message: LoggedMessage | None = last
        while message and message not in ordered and message not in missing:
            missing[message] = None
            message = parents[message]
        ordered.update(dict.fromkeys(reversed(missing)))
    return ordered
