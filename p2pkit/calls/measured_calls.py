"""Waits for the calls of a measured block to end, and makes the summary of each."""

import sys
from collections import Counter, defaultdict
from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple

from p2pkit.calls.broadcasts import Spreads
from p2pkit.calls.call_log import CallLog
from p2pkit.calls.joined_log import ROUNDING_S, JoinedLog, LoggedMessage
from p2pkit.calls.pending import Pending, dead_nodes
from p2pkit.calls.summary import USEFUL, CallMessage, CallSummary
from p2pkit.calls.summary_builder import SummaryBuilder, is_storm
from p2pkit.calls.summary_text import STORM, held_back_text, some_names
from p2pkit.cluster.control.operations import FollowedOperation
from p2pkit.cluster.injection.schedule import has_pending_steps
from p2pkit.protocols.wording import listed

if TYPE_CHECKING:
    from p2pkit.cluster.cluster import Cluster
    from p2pkit.cluster.control.run import ClusterRun

MIN_POLL_S = 0.005
MAX_POLL_S = 0.25
"""The pause between two looks at whether the calls have ended grows within these."""

PAUSE_PER_MESSAGE_S = 1e-4
"""Each look reads their messages, so many of them make the pause longer still."""

LONG_WAIT_S = 5.0
"""Seconds without a new message after which a measurement says why it waits."""

_BURST_S = LONG_WAIT_S
"""Seconds that a burst of messages may last before it is called a storm."""


class MeasuredCall(NamedTuple):
    """A call, its part of the log, and its summary.

    `billed` has the messages whose bytes count for it. A round of gossip may serve
    several calls, but its bytes count only for one. The last three fields are from
    `SummaryBuilder`.
    """

    operation: FollowedOperation
    call_log: CallLog
    summary: CallSummary
    billed: dict[LoggedMessage, CallMessage]
    has_result: bool
    result_s: float | None
    spread_s: float | None

    @property
    def peak_messages(self) -> int:
        """The most messages that one node has received, with injected duplicates."""
        received = Counter[str]()
        for message in self.call_log.parents:
            if not message.addressed:  # else it went to an attacker's socket
                received[message.target] += len(message.receipts)
        return max(received.values(), default=0)

    @property
    def shares_messages(self) -> bool:
        """Whether the bytes of some of its messages count for another call."""
        return len(self.billed) < len(self.summary.messages)


class Ending(NamedTuple):
    """The log of a block, each call's part of it, and whether the time ran out."""

    log: JoinedLog
    call_logs: list[CallLog]
    is_timed_out: bool


def wait_for_calls(
    cluster: Cluster, calls: list[FollowedOperation], timeout_s: float
) -> Ending:
    """Wait until the activity of the calls has ended.

    A paused node is awaited only while a schedule may resume it, as the caller cannot.
    """
    run = cluster.run
    log = JoinedLog(run)
    began_s = cluster.now()
    for call in calls:
        waited_s = 0.0 if call.ended_s is None else began_s - call.ended_s
        call.time_limit_s = max(call.time_limit_s, timeout_s) + waited_s
    call_logs: dict[FollowedOperation, CallLog] = {}
    commentary = _Commentary(began_s)
    while True:
        may_resume = has_pending_steps(run)
        latest = _read(run, log, calls)
        call_logs |= latest
        calls = [call for call, call_log in latest.items() if not call_log.is_complete]
        unfinished = [latest[call] for call in calls]
        messages = sum(len(call_log.parents) for call_log in unfinished)
        waited_s = cluster.now() - began_s
        goes_on = any(may_resume or not part.is_suspended() for part in unfinished)
        is_late = waited_s >= timeout_s
        if not run.is_virtual:  # there, nobody waits
            commentary.name_storm(latest.values(), waited_s)
        if is_late or not goes_on:
            return Ending(log, list(call_logs.values()), goes_on)
        if run.is_virtual:
            pause_s = max(MAX_POLL_S, waited_s)
        else:
            commentary.explain_silence(unfinished, messages, began_s + waited_s)
            pause_s = min(max(MIN_POLL_S, waited_s / 4), MAX_POLL_S)
            pause_s = max(pause_s, min(waited_s, messages * PAUSE_PER_MESSAGE_S))
        left_s = max(timeout_s - waited_s, ROUNDING_S)
        cluster.advance(min(pause_s, left_s))


def _read(
    run: ClusterRun, log: JoinedLog, calls: list[FollowedOperation]
) -> dict[FollowedOperation, CallLog]:
    """Bring the log up to date, and return each call's part of it."""
    dead = dead_nodes(run)
    block, states = run.watching.operations.take_measured(calls)
    log.extend(block)
    spreads = Spreads(log)
    pending = Pending(run, block, dead)
    return {
        call: CallLog(run, spreads, state, pending)
        for call, state in zip(calls, states, strict=True)
    }


def summarize_calls(
    run: ClusterRun, calls: list[FollowedOperation], call_logs: list[CallLog]
) -> list[MeasuredCall]:
    """Return the calls with their summaries."""
    measured = []
    billed_in: dict[LoggedMessage, dict[LoggedMessage, CallMessage]] = {}
    for call, call_log in zip(calls, call_logs, strict=True):
        built = SummaryBuilder(run, call_log.operation, call_log)
        billed = dict(built.by_logged)
        for message in filter(billed_in.__contains__, built.by_logged):
            # It counts for the first call to which it was useful, or else the first.
            earlier = billed_in[message]
            moves = billed[message].part == USEFUL != earlier[message].part
            del (earlier if moves else billed)[message]
        billed_in.update(dict.fromkeys(billed, billed))
        outcome = built.result.exists, built.result.delay_s(), built.spread_s()
        measured.append(MeasuredCall(call, call_log, built.summary, billed, *outcome))
    return measured


def held_back(call_logs: Iterable[CallLog]) -> list[str]:
    """Return the sentence on messages that wait on stalled streams, if any do."""
    faults = [
        "" if message.receipts or message in call_log.lost else message.cut
        for call_log in call_logs
        for message in call_log.parents
    ]
    clause = held_back_text(faults)
    return [f"{clause}."] if clause else []


class _Commentary:
    """Tells a waiting user, once each, of a storm and of a long silence."""

    def __init__(self, began_s: float) -> None:
        self._changed_s = began_s
        self._messages = 0
        self._has_named_storm = False
        self._has_explained = False

    def name_storm(self, call_logs: Iterable[CallLog], waited_s: float) -> None:
        if not self._has_named_storm and any(_storms(x, waited_s) for x in call_logs):
            self._has_named_storm = True
            _tell(STORM)

    def explain_silence(
        self, unfinished: list[CallLog], messages: int, now_s: float
    ) -> None:
        if messages != self._messages:
            self._messages = messages
            self._changed_s = now_s
        if self._has_explained or now_s < self._changed_s + LONG_WAIT_S:
            return
        self._has_explained = True
        nodes = defaultdict[str, set[str]](set)
        waits = [wait for call_log in unfinished for wait in call_log.waits]
        for wait in waits:
            nodes[wait.what].add(wait.node)
        awaited = listed(
            [
                f"{what} ({some_names(sorted(names))})" if all(names) else what
                for what, names in nodes.items()
            ]
        )
        left_s = min(wait.due_s for wait in waits) - now_s
        due = f", due in {left_s:.0f} s" if left_s >= 1 else ""
        silence = f"No message for {LONG_WAIT_S:g} s; waiting for {awaited}{due}."
        _tell(silence, *held_back(unfinished))


def _tell(*sentences: str) -> None:
    advice = "Pass timeout_s= to measure_cost to stop earlier."
    print(*sentences, advice, file=sys.stderr, flush=True)  # noqa: T201


def _branches(call_log: CallLog) -> bool:
    """Return whether one cause led to several forwarded messages, unlike a token."""
    effects = [
        (cause, message.sent.kind) for message, cause in call_log.parents.items()
    ]
    forwarded = {kind for cause, kind in effects if cause and cause.sent.kind == kind}
    copies = [(cause, kind) for cause, kind in effects if kind in forwarded]
    return len(set(copies)) < len(copies)


def _storms(call_log: CallLog, waited_s: float) -> bool:
    """Return whether a call is a broadcast storm, and no burst that may yet end."""
    has_lasted = call_log.is_complete or waited_s >= _BURST_S
    if not has_lasted or not is_storm(call_log, reached=len(call_log.nodes) - 1):
        return False
    return _branches(call_log)
