"""What periodic rounds and other work with a cause of its own may do for an operation.

No log can tell that, so it is the one case in which an operation waits for silence, and
in which its count may be a lower bound although it has ended.
"""

from bisect import bisect_left
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from itertools import chain
from math import inf
from typing import TYPE_CHECKING, Protocol

from p2pkit.calls.broadcasts import Broadcasts, sent_s
from p2pkit.calls.joined_log import Cause, JoinedLog, LoggedMessage, cause_at, cause_of
from p2pkit.calls.pending import Pending
from p2pkit.cluster.control.operations import TIME_LIMIT_S, FollowedOperation
from p2pkit.core.driver import VIA_TIMER

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun

QUIET_S = 1.5
"""Seconds without a message after which no periodic round is expected to carry it."""

QUIET_ROUNDS = 2.5
"""The same in rounds, for slow gossip."""

RETRY_S = 3.0
"""Further seconds after a loss, since a round may wait for a timeout."""

FIRST_ROUND_S = 15.0
"""Maximum seconds that a broadcast waits for the round that sends its first copy."""


class _Members(Protocol):
    """What is known of an operation before its end; see `CallLog`."""

    parents: dict[LoggedMessage, LoggedMessage | None]
    causes: dict[Cause, LoggedMessage | None]
    broadcasts: Broadcasts
    lost: set[LoggedMessage]
    is_carried: bool


@dataclass
class Background:
    """The work beside an operation's `call_log`; it has none of its `own` causes."""

    run: ClusterRun
    log: JoinedLog
    operation: FollowedOperation
    call_log: _Members
    pending: Pending
    own: set[Cause]

    def quiet_s(self, last_s: float) -> float:
        """Return until when a round may carry on what was last seen at `last_s`."""
        if self.call_log.broadcasts.informed:
            holders = set(self.call_log.broadcasts.informed)
            quiet_s = last_s + self._round_wait_s()
        else:
            holders = {message.target for message in self._dead_ends}
            arrivals_s = (message.arrived_s for message in self._dead_ends)
            quiet_s = max(arrivals_s, default=-inf) + QUIET_S
        return quiet_s if self._has_timer(holders, quiet_s) else -inf

    def may_send_later(self) -> bool:
        """Return whether a call without an answer may have left work for a timer."""
        operation = self.operation
        is_answered = operation.result is not None or bool(operation.error)
        return not is_answered and self._has_timer(
            {operation.origin}, operation.deadline_s
        )

    def left_out(self) -> dict[str, list[LoggedMessage]]:
        """Return the messages with other causes that may have served the operation.

        They are listed by the key in `summary_text.GAPS` that gives the reason.
        """
        suspects = {
            "exchanged": self._exchanged(),
            "rounds": chain(self._unrecognized(), self._repeated()),
        }
        call_log = self.call_log.parents
        return {
            gap: [message for message in messages if message not in call_log]
            for gap, messages in suspects.items()
        }

    def _has_timer(self, nodes: set[str], until_s: float) -> bool:
        has_timer = self.pending.has_other_timer
        return any(has_timer(node, self.own, until_s) for node in nodes)

    def _round_wait_s(self) -> float:
        call_log = self.call_log
        if not call_log.parents:
            return FIRST_ROUND_S
        began_s = min(entry.at_s for entry in call_log.broadcasts.informed.values())
        first_delay_s = next(iter(call_log.parents)).sent.at_s - began_s
        round_s = max(getattr(self.run.task.config, "round_s", 0.0), first_delay_s)
        return max(QUIET_S, QUIET_ROUNDS * round_s) + (
            RETRY_S if call_log.lost else 0.0
        )

    @cached_property
    def _dead_ends(self) -> list[LoggedMessage]:
        """The messages that were no answer, and led to no other."""
        parents = self.call_log.parents
        continued = set(parents.values())
        return [
            message
            for message, parent in parents.items()
            if message.receipts and message not in continued
            if not message.sent.is_reply and message.target != self.operation.origin
            if parent is None or message.target != parent.source
        ]

    def _exchanged(self) -> Iterator[LoggedMessage]:
        """Yield what woke its tasks, and what other tasks sent when it woke them."""
        log = self.log
        for cause in self.call_log.causes:
            for wake in log.woken_by.get(cause, ()):
                if wake.kind != "stated":
                    yield from log.sends.get(cause_of(wake), ())
            for wake in log.wakes.get(cause, ()):
                waker = wake.what[1]
                if wake.kind != "stated" and not waker & VIA_TIMER:
                    message = log.message_behind(cause_at(wake.node, waker))
                    yield from filter(None, [message])

    def _unrecognized(self) -> Iterator[LoggedMessage]:
        """Yield what may be further copies, if rounds carry its broadcast."""
        if self.call_log.is_carried:
            last_s = max(message.sent.at_s for message in self.call_log.parents)
            yield from self.call_log.broadcasts.possible_copies(last_s + TIME_LIMIT_S)

    def _repeated(self) -> Iterator[LoggedMessage]:
        """Yield what timers sent like a message that had just ended at their node."""
        if self.call_log.broadcasts.informed:
            return
        received = {(end.target, end.sent.kind): end for end in self._dead_ends}
        for (node, kind), end in received.items():
            # Neither knows a timer that was passed to `as_maintenance`.
            if node in self.log.standing or self._has_timer({node}, inf):
                timed = self.log.timed.get((node, kind), [])
                first = bisect_left(timed, end.arrived_s, key=sent_s)
                last = bisect_left(timed, end.arrived_s + QUIET_S, key=sent_s)
                yield from timed[first:last]
