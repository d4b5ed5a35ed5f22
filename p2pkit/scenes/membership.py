"""Decides which messages belong to an operation, and whether it has ended.

A message belongs to it if one of its calls, or the receipt of one of its messages,
caused it: at once, or through a timer or a task. So does a copy of a broadcast that it
began. It has ended when none of its messages is in flight, and none of its timers or
tasks is due within its time limit.

Other timers may carry on what it left at a node, as the rounds of gossip do. Only then
does it also wait for silence.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain
from math import inf
from typing import TYPE_CHECKING

from p2pkit.cluster.control.operations import UNREAD_S, FollowedOperation
from p2pkit.cluster.telemetry.causes import Due, LogEntry
from p2pkit.cluster.telemetry.reporter import FLIGHT_TIMEOUT_S
from p2pkit.core import Heard, P2PError
from p2pkit.core.driver import VIA_TIMER
from p2pkit.observe.epidemic import receipt_of
from p2pkit.scenes.broadcasts import Broadcasts
from p2pkit.scenes.joined_log import (
    Cause,
    JoinedLog,
    LoggedMessage,
    cause_at,
    cause_of,
)

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun

QUIET_S = 1.5
"""Seconds without a message after which no periodic round is expected to carry it."""

QUIET_ROUNDS = 2.5
"""The same in rounds, for slow gossip."""

RETRY_S = 3.0
"""Further seconds after a loss, since a round may wait for a timeout."""


def dead_nodes(run: ClusterRun) -> set[str]:
    """Return the names of the dead nodes; ask before fetching their last entries."""
    return {node.name for node in run.records if node.state == "dead"}


class Membership:
    """The part of a log that belongs to an operation, which `dead` nodes may cut short.

    Attributes
    ----------
    parents : dict
        Its messages in the order sent, each with the one that caused it, or None.
    causes : dict
        Its causes, each with the message that it goes back to, or None.
    events : list
        The events with those causes, in order.
    broadcasts : Broadcasts
        Those that it began.
    lost : set
        Its messages that did not arrive.
    dead : set
        The nodes that were dead when the log was last read.
    active_until_s : float
        It goes on at least until this time.
    ended_s : float
        When it was last known to act.
    is_complete : bool
        Whether later entries can add nothing.
    gaps : set
        The keys in `story_text.GAPS` of the reasons why it may lack messages.
    left_out : list
        The messages that the gap ``background`` concerns.
    """

    def __init__(
        self,
        run: ClusterRun,
        log: JoinedLog,
        operation: FollowedOperation,
        dead: set[str],
    ) -> None:
        self._run = run
        self._log = log
        self._operation = operation
        self._is_closed = run.watching.is_closed
        self.dead = dead - operation.alive if self._is_closed else dead
        self._end_s = min(log.end.at_s if log.end else inf, operation.deadline_s)
        self._now_s = min(operation.logged_until_s, self._end_s)
        self.broadcasts = Broadcasts(log, [])
        self._select()
        if origins := list(self._origins()):
            self.broadcasts = Broadcasts(log, origins)
            self._select()
        self.lost = set(filter(self._is_lost, self.parents))
        self.gaps = set[str]()
        self._find_end()

    # Which messages belong to it.

    def _select(self) -> None:
        self.causes: dict[Cause, LoggedMessage | None] = {}
        self._members = set[LoggedMessage]()
        self._wakes: list[LogEntry] = []
        self._shared = set[Cause]()  # its timers that also serve other broadcasts
        self._is_cut_short = False
        self._follow([(cause_at("", self._operation.cause), None)])
        carried = self._adopt_copies()
        for wake in sorted(self._wakes, key=lambda wake: wake.cause):
            own, waker = (cause_at(wake.node, number) for number in wake.what)
            self.causes[cause_of(wake)] = self.causes.get(waker, self.causes[own])
        parents = {
            message: self.causes.get(cause_of(message.sent))
            for message in self._members
        }
        for message in carried:
            if informed := self.broadcasts.informed.get(message.source):
                parents[message] = self.causes.get(cause_of(informed))
        self.parents = {message: parents[message] for message in _in_order(parents)}
        self._has_carried = bool(carried)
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
        self._members.add(message)
        return True

    def _origins(self) -> Iterator[tuple[LogEntry, Heard]]:
        for entry in self.events:
            if (heard := receipt_of(entry.what)) is not None and heard.sender is None:
                yield entry, heard

    def _adopt_copies(self) -> list[LoggedMessage]:
        """Add the copies of its broadcasts that have other causes, and return them."""
        broadcasts = self.broadcasts
        carried = []
        for message in broadcasts.similar:
            is_new = message not in self._members
            if is_new and broadcasts.is_copy(message.sent) and self._admit(message):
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
        target = self._run.by_name.get(message.target)
        is_paused = target is not None and target.state == "paused"
        return inf if is_paused else message.due_s + FLIGHT_TIMEOUT_S

    def _is_in_flight(self, message: LoggedMessage) -> bool:
        return not message.is_settled and self._now_s < self._given_up_s(message)

    def _is_lost(self, message: LoggedMessage) -> bool:
        return not message.receipts and not self._is_in_flight(message)

    def _find_end(self) -> None:
        operation = self._operation
        returned_s = inf if operation.ended_s is None else operation.ended_s
        last_s = max(map(_last_seen_s, self.parents), default=operation.began_s)
        due = [
            due for due in chain(*operation.due.values()) if due.node not in self.dead
        ]
        own_s = [timer.at_s for timer in due if self._owns(timer)]
        others = [timer for timer in due if not self._owns(timer)]
        awaited_s = [at_s for at_s in own_s if at_s <= operation.deadline_s]
        if any(map(self._is_in_flight, self.parents)) or returned_s > self._now_s:
            awaited_s.append(self._now_s)
        if (quiet_s := self._quiet_s(last_s, others)) > self._now_s:
            awaited_s.append(quiet_s)
        self.active_until_s = min(awaited_s, default=-inf)
        self.ended_s = max(
            last_s, returned_s, quiet_s, *(end.at_s for end in self.events[-1:])
        )
        has_stopped = operation.logged_until_s >= self._end_s or not operation.is_open
        self.is_complete = not awaited_s or (has_stopped and returned_s < inf)
        self.is_complete |= self._is_closed and not operation.is_open
        # A timer beyond the limit counts if the operation was still sending.
        horizon_s = min(last_s, self._end_s) + operation.time_limit_s
        has_more = any(at_s <= horizon_s for at_s in own_s)
        has_more |= not self._log.unread.isdisjoint(self.causes)
        is_unfinished = bool(awaited_s) or has_more or self._is_cut_short
        end = self._log.end
        if is_unfinished and end and end.kind == "full":
            self.gaps.add("full")
        elif is_unfinished and self.is_complete:
            self.gaps.add("closed" if self._is_closed else "late")
        self.left_out = [*self._handed_over(), *self._unrecognized(), *self._repeated()]
        if self.left_out:
            self.gaps.add("background")

    def _owns(self, due: Due) -> bool:
        cause = cause_at(due.node, due.cause)
        return cause in self.causes and cause not in self._shared

    # What periodic rounds and other background work may carry on.

    def _quiet_s(self, last_s: float, others: list[Due]) -> float:
        """Return until when one of the `others`' timers may still carry it on."""
        if informed := self.broadcasts.informed:
            holders = set(informed)
            quiet_s = last_s + self._round_wait_s()
        else:
            dead_ends = self._dead_ends()
            holders = {message.target for message in dead_ends}
            arrivals_s = (message.arrived_s for message in dead_ends)
            quiet_s = max(arrivals_s, default=-inf) + QUIET_S
        has_round = any(due.node in holders and due.at_s <= quiet_s for due in others)
        return quiet_s if has_round else -inf

    def _round_wait_s(self) -> float:
        if not self.parents:  # it waits for its first round
            return UNREAD_S
        began_s = min(entry.at_s for entry in self.broadcasts.informed.values())
        first_delay_s = next(iter(self.parents)).sent.at_s - began_s
        round_s = max(getattr(self._run.task.config, "round_s", 0.0), first_delay_s)
        return max(QUIET_S, QUIET_ROUNDS * round_s) + (RETRY_S if self.lost else 0.0)

    def _dead_ends(self) -> list[LoggedMessage]:
        """Return the messages that were no answer, and led to no other."""
        continued = set(self.parents.values())
        return [
            message
            for message, parent in self.parents.items()
            if message.receipts and message not in continued
            if not message.sent.is_reply and message.target != self._operation.origin
            if parent is None or message.target != parent.source
        ]

    def _handed_over(self) -> Iterator[LoggedMessage]:
        """Yield what other tasks sent when it had woken them, as through a queue."""
        for cause in self.causes:
            for wake in self._log.woken_by.get(cause, ()):
                if wake.kind == "stated":
                    continue
                sends = self._log.sends.get(cause_of(wake), ())
                yield from (sent for sent in sends if sent not in self._members)

    def _unrecognized(self) -> Iterator[LoggedMessage]:
        """Yield what may be further copies, if rounds carry its broadcast."""
        for message in self.broadcasts.similar if self._has_carried else ():
            is_other = message not in self._members
            if is_other and self.broadcasts.may_be_copy(message.sent):
                yield message

    def _repeated(self) -> Iterator[LoggedMessage]:
        """Yield what other timers sent like a message that had just ended there."""
        if self.broadcasts.informed:
            return
        received = {(end.target, end.sent.kind): end for end in self._dead_ends()}
        for kind in {kind for _, kind in received}:
            for message in self._log.unexplained[kind]:
                end = received.get((message.source, kind))
                is_round = (
                    message.sent.cause & VIA_TIMER and message not in self._members
                )
                if end and is_round and self._may_repeat(end, message.sent):
                    yield message

    def _may_repeat(self, received: LoggedMessage, sent: LogEntry) -> bool:
        """Return whether a message follows another soon, with any of its texts."""
        if not 0 <= sent.at_s - received.arrived_s <= QUIET_S:
            return False
        try:
            message = self._run.wire_class.codec.decode(received.sent.what[0])
        except P2PError:  # only its first bytes were kept
            return True
        names = getattr(message, "__struct_fields__", ())
        values = (getattr(message, name) for name in names)
        texts = [text for text in values if isinstance(text, str | bytes) and text]
        encoded = (text.encode() if isinstance(text, str) else text for text in texts)
        return not texts or any(text in sent.what[0] for text in encoded)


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
