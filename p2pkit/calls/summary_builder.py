"""Builds the summary of a followed operation from its causes and what its class says.

The chain of causes gives the hops and the tree, for every class. What a class says adds
to that: `Heard` events tell which copies were new, the steps of a `Finished` event
which requests were unneeded, and its description which messages are useful.
"""

from collections.abc import Iterator
from functools import cached_property
from math import inf
from typing import TYPE_CHECKING

from p2pkit.calls.accounts import account_of
from p2pkit.calls.attack_messages import mark_attack
from p2pkit.calls.call_log import CallLog
from p2pkit.calls.hops import places_of
from p2pkit.calls.joined_log import UNSEEN, LoggedMessage
from p2pkit.calls.lookup_steps import match_steps
from p2pkit.calls.result import Result
from p2pkit.calls.summary import (
    DOWN,
    OVERHEAD,
    UNCLASSIFIED,
    USEFUL,
    WASTE,
    CallMessage,
    CallSummary,
    Role,
    is_passed_along,
    mark_firsts,
    summarize_hops,
)
from p2pkit.cluster.control.operations import FollowedOperation
from p2pkit.core import Finished, Record
from p2pkit.core.driver import VIA_TIMER
from p2pkit.protocols.registry import find_description

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun

STORM_RATIO = 50
"""Forwarded messages for each node reached, beyond which a call is called a storm."""

STORM_MESSAGES_PER_LINK = 4
"""A correct flood uses a link once, however many messages each node receives."""

_NOBODY_THERE = UNSEEN, "no listener", "no stream"
"""The reasons for a loss that a dead receiver explains."""


def is_storm(call_log: CallLog, reached: int) -> bool:
    """Return whether an operation goes on, and consists of messages passed on at once.

    `reached` is the number of nodes besides its origin at which it has arrived.
    """
    if call_log.is_complete and not call_log.gaps:
        return False
    links = {(message.source, message.target) for message in call_log.parents}
    if len(call_log.parents) <= STORM_MESSAGES_PER_LINK * len(links):
        return False
    # A message with a hop count differs from its cause, but so does a transfer's.
    is_full = "full" in call_log.gaps
    echoes: int = sum(
        cause.sent.kind == message.sent.kind
        and (is_full or cause.sent.what == message.sent.what)
        for message, cause in call_log.parents.items()
        if cause and not message.sent.cause & VIA_TIMER
    )
    return echoes > max(STORM_RATIO * (reached + 1), len(call_log.parents) / 2)


class SummaryBuilder:
    """Makes the `summary` of an operation's messages, without its words.

    `by_logged` has the `CallMessage` of each logged message. `steps` has what a lookup
    recorded about each of its requests, and `lookup` is the last such record. `result`
    has marked the summary's finders and the route to the first.
    """

    def __init__(
        self, run: ClusterRun, operation: FollowedOperation, call_log: CallLog
    ) -> None:
        self._run = run
        self._operation = operation
        self._call_log = call_log
        self._broadcasts = call_log.broadcasts
        narration = find_description(run.task.protocol_class)[1]._narration
        declared = set(narration.requests if narration else ())
        self._requests = declared & {message.sent.kind for message in call_log.parents}
        if self._broadcasts.kinds or call_log.is_attack:
            self._requests.clear()
        ends = [entry for entry in call_log.events if isinstance(entry.what, Finished)]
        lookups = [
            Record(end.at_s, end.node, end.what) for end in ends if end.what.steps
        ]
        self.lookup = lookups[-1] if lookups else None
        self.steps = match_steps(
            run, [] if self._broadcasts.kinds else lookups, call_log.parents
        )
        self.by_logged = {
            message: _call_message(message, number)
            for number, message in enumerate(call_log.parents, 1)
        }
        senders = (message.source for message in call_log.parents)
        origin = operation.origin or next(senders, "")
        own_ends = [end for end in ends if end.node == origin]
        keys = [end.what.target for end in own_ends if end.what.target]
        self.summary = CallSummary(
            title=operation.title,
            origin=origin,
            shape="other",
            messages=list(self.by_logged.values()),
            others=len(operation.alive) - (not call_log.is_attack),
            knew=sorted(self._broadcasts.known_before),
            is_attack=call_log.is_attack,
            key=keys[-1] if keys else None,
        )
        self._returns = set[LoggedMessage]()
        self._repeats = set(self._repeated_replies())
        self._build()
        self.result = Result(run, call_log, self.summary, self.by_logged, self._returns)

    def is_return(self, message: LoggedMessage) -> bool:
        """Return whether a message goes back along the way on which it was caused."""
        return message in self._returns

    def is_copy(self, message: CallMessage) -> bool:
        """Return whether a message carries one of the operation's broadcasts."""
        return message.kind in self._broadcasts.kinds

    def spread_s(self) -> float | None:
        """Return the time until the last of the nodes that it reached was reached."""
        reached_at_s: dict[str, float] = {}
        for message in self._by_arrival:
            # A lookup also counts the nodes that it has reached off its route.
            if self._requests or self.by_logged[message].is_first:
                reached_at_s.setdefault(message.target, message.arrived_s)
        reached_at_s.pop(self.summary.origin, None)
        if not reached_at_s:
            return None
        return max(0.0, max(reached_at_s.values()) - self._operation.began_s)

    def _build(self) -> None:
        summary = self.summary
        self._mark_forward()
        if summary.is_attack:
            mark_attack(self._run, self.by_logged, self._call_log.parents)
        self._grow_tree()
        reached = {message.target for message in summary.messages if message.is_first}
        self._reached = reached | {summary.origin}
        if self._requests:
            summary.off_route = sorted(self._call_log.nodes - self._reached - {""})
        for message, call_message in self.by_logged.items():
            call_message.role = self._role_of(message, call_message)
            call_message.part = self._part_of(message, call_message)
            if call_message.role == "lost":
                call_message.loss = call_message.refusal or self._loss_of(message)
            elif message.receipts:
                call_message.delayed_by = message.cut
            else:
                call_message.held_by = message.cut
        summary.others += len(reached - self._operation.alive)  # they have joined since
        summary.down = sorted(
            {sent.target for sent in summary.messages if sent.loss == DOWN}
        )
        summary.held = dict(self._call_log.held)
        summary.is_complete = self._call_log.is_complete
        summary.is_lower_bound = bool(self._call_log.gaps)
        summary.is_storm = is_storm(self._call_log, summary.reached)
        summary.by_hop = summarize_hops(summary.forward)
        summary.cost = account_of(self._run, self.by_logged)
        if summary.is_attack:
            summary.shape = "spreads"
        elif summary.key is not None and not self._broadcasts.kinds:
            summary.shape = "lookup"
        elif is_passed_along(summary.messages):
            summary.shape = "passed"
        elif (
            self._broadcasts.kinds or len({sent.kind for sent in summary.forward}) == 1
        ):
            summary.shape = "spreads"

    def _cause_of(self, message: LoggedMessage) -> CallMessage | None:
        parent = self._call_log.parents[message]
        return self.by_logged[parent] if parent else None

    # Hops.

    @cached_property
    def _by_arrival(self) -> list[LoggedMessage]:
        firsts = self._broadcasts.firsts
        arrived = (message for message in self.by_logged if message.receipts)
        return sorted(arrived, key=lambda sent: (sent.arrived_s, sent not in firsts))

    def _mark_forward(self) -> None:
        """Count each message's hops, and decide whether it travels forward or back."""
        places = places_of(self._call_log.parents, self.summary.origin)
        for message, call_message in self.by_logged.items():
            call_message.hop, call_message.is_forward = places[message]
            if not call_message.is_forward:
                self._returns.add(message)
        if kinds := self._broadcasts.kinds or self._requests:
            self.summary.route = "requests" if self._requests else "copies"
            self._keep_route(kinds)

    def _keep_route(self, kinds: set[str]) -> None:
        """Limit the route to messages of `kinds`, and those that led to the first."""
        stem = set[int]()
        first = next(sent for sent in self.by_logged if sent.sent.kind in kinds)
        earlier = self._call_log.parents[first]
        while earlier and first.source != self.summary.origin:
            stem.add(self.by_logged[earlier].number)
            earlier = self._call_log.parents[earlier]
        for message in self.summary.messages:
            is_stem = message.is_forward and message.number in stem
            message.is_forward = message.kind in kinds or is_stem

    def _grow_tree(self) -> None:
        """Set each message's parent to the forward message that led to it."""
        arrived = (self.by_logged[message] for message in self._by_arrival)
        knew = self._broadcasts.known_before
        forward = (x for x in arrived if x.is_forward and x.target not in knew)
        mark_firsts(forward, self.summary.origin)
        messages = self.summary.messages
        first_at: dict[str, CallMessage] = {}
        for message, call_message in self.by_logged.items():
            if cause := self._cause_of(message):
                call_message.parent = cause.number if cause.is_forward else cause.parent
            if self.is_copy(call_message):
                # A copy is one hop beyond its sender's, whichever round sends it.
                parent = (
                    messages[call_message.parent - 1] if call_message.parent else None
                )
                if parent is None or parent.target != call_message.source:
                    parent = first_at.get(call_message.source)
                call_message.parent = parent.number if parent else 0
                call_message.hop = parent.hop + 1 if parent else 1
            elif self._broadcasts.kinds and cause and not call_message.is_forward:
                call_message.hop = cause.hop
            if call_message.is_first:
                first_at[call_message.target] = call_message

    # Roles.

    def _role_of(self, message: LoggedMessage, call_message: CallMessage) -> Role:
        if message in self._call_log.lost or call_message.refusal:
            return "lost"
        if call_message.is_answer:
            return "result"
        if self._is_wasted(message, call_message):
            return "wasted"
        if not call_message.is_forward:
            return "result" if message.sent.is_useful else "other"
        is_news = call_message.is_first or message in self._broadcasts.firsts
        is_repeat = call_message.target in self._reached and not (
            is_news or self._requests
        )
        return "other" if is_repeat and message.receipts else "useful"

    def _loss_of(self, message: LoggedMessage) -> str:
        reason = message.loss
        is_down = message.target in self._call_log.dead and reason in _NOBODY_THERE
        return DOWN if is_down else reason

    def _is_wasted(self, message: LoggedMessage, call_message: CallMessage) -> bool:
        """Return whether a message is a duplicate, an unneeded request or its reply."""
        if self.is_copy(call_message):
            if call_message.target in self._broadcasts.known_before:
                return True
            informed = self._broadcasts.informed.get(call_message.target)
            # A copy in flight is a duplicate for certain if it was sent too late.
            has_arrived = message.arrived_s < inf
            due_s = message.arrived_s if has_arrived else call_message.at_s
            was_informed = informed and informed.at_s <= due_s
            return bool(was_informed) and message not in self._broadcasts.firsts
        if call_message.kind in self._requests:
            step = self.steps.get(message)
            return bool(step and step.role == "unneeded" and not message.sent.is_useful)
        if message in self._repeats:
            return True
        cause = self._cause_of(message)
        is_answer = (
            cause
            and cause.kind in self._requests
            and cause.source == call_message.target
        )
        return bool(is_answer and cause and cause.role == "wasted")

    def _repeated_replies(self) -> Iterator[LoggedMessage]:
        """Yield the answers to a retransmitted request that came after the first."""
        arrived = set[object]()
        for message in self._by_arrival if self._requests else ():
            answer = message.source, message.target, message.sent.what
            cause = self._call_log.parents[message]
            if cause and cause.sent.kind in self._requests and answer in arrived:
                yield message
            arrived.add(answer)

    def _part_of(self, message: LoggedMessage, call_message: CallMessage) -> str:
        if call_message.role in ("lost", "wasted"):
            return WASTE
        if message in self._broadcasts.firsts or message.sent.is_useful:
            return USEFUL
        return UNCLASSIFIED if message.sent.is_useful is None else OVERHEAD


def _call_message(message: LoggedMessage, number: int) -> CallMessage:
    """Return a message that has no place in the tree yet."""
    sent = message.sent
    end = next(iter(message.receipts or message.losses), sent)
    return CallMessage(
        number=number,
        source=sent.node,
        target=message.target,
        kind=sent.kind,
        at_s=sent.at_s,
        took_s=max(0.0, end.at_s - sent.at_s),
    )
