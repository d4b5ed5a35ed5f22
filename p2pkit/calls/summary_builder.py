"""Builds the summary of a followed operation from its causes and what its class says.

The chain of causes gives the hops and the tree, for every class. What a class says adds
to that: `Heard` events tell which copies were new, the steps of a `Finished` event
which requests were unneeded, and its description which messages are useful.
"""

from collections.abc import Iterator
from functools import cached_property
from itertools import takewhile
from math import inf
from typing import TYPE_CHECKING

from p2pkit.calls.accounts import account_of
from p2pkit.calls.attack_messages import mark_attack
from p2pkit.calls.call_log import CallLog
from p2pkit.calls.hops import places_of
from p2pkit.calls.joined_log import UNSEEN, LoggedMessage, cause_of
from p2pkit.calls.lookup_steps import match_steps
from p2pkit.calls.result_sources import (
    ResultSources,
    has_arrived_before,
    is_kept,
    may_overshoot,
    with_value,
)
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
from p2pkit.core import Contact, Finished, Record
from p2pkit.core.driver import VIA_TIMER
from p2pkit.core.hops import hops_to_result
from p2pkit.core.operations import is_miss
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
    recorded about each of its requests, and `lookup` is the last such record.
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
        self._own_ends = [end for end in ends if end.node == origin]
        keys = [end.what.target for end in self._own_ends if end.what.target]
        self.summary = CallSummary(
            title=operation.title,
            origin=origin,
            shape="other",
            messages=list(self.by_logged.values()),
            others=len(operation.alive) - (not call_log.is_attack),
            is_attack=call_log.is_attack,
            key=keys[-1] if keys else None,
        )
        self._last = None  # the call returned on its receipt
        if self._own_ends:
            self._last = call_log.causes[cause_of(self._own_ends[-1])]
        self._returns = set[LoggedMessage]()
        self._repeats = set(self._repeated_replies())
        self._build()

    def is_return(self, message: LoggedMessage) -> bool:
        """Return whether a message goes back along the way on which it was caused."""
        return message in self._returns

    def is_copy(self, message: CallMessage) -> bool:
        """Return whether a message carries one of the operation's broadcasts."""
        return message.kind in self._broadcasts.kinds

    def has_result(self) -> bool:
        """Return whether the call has returned something that it looked for or made."""
        operation = self._operation
        if operation.ended_s is None or operation.error or self.summary.is_attack:
            return False
        result = operation.result
        return not (is_miss(result) or self._broadcasts.is_id(result))

    def result_s(self) -> float | None:
        """Return the time until the caller had its first result, if that is known."""
        at_s = self._first_result_at_s() if self.has_result() else None
        return None if at_s is None else max(0.0, at_s - self._operation.began_s)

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
        if not self._operation.error:
            self._trace_result()
            summary.result_hops = self._result_hops()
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
        mark_firsts(
            (arrival for arrival in arrived if arrival.is_forward), self.summary.origin
        )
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

    # The result.

    def _trace_result(self) -> None:
        """Find the nodes from which the result came, and the way to the first."""
        last = self._last
        sources = ResultSources(
            self._call_log.parents, self.by_logged, self.summary.origin
        )
        codec = self._run.wire_class.codec
        starts = []
        for result in self._results(last):
            start = sources.first_sent(result)
            if start is None:
                return
            returned = self._operation.result
            if not (sources.is_one_route or is_kept(start, result, returned, codec)):
                return
            starts.append(start)
        if self._requests:  # of the holders that a lookup has asked, the nearest
            starts.sort(key=self._hops_to_finder)
        self.summary.finders = list(dict.fromkeys(start.source for start in starts))
        route = []
        if starts:
            route = self._route_to_finder(starts[0])
        elif (
            last and last.sent.is_useful is None and not self.by_logged[last].is_forward
        ):
            is_known = self._holds_result(last, is_one_route=sources.is_one_route)
            route = _without_exchange(self._ancestors(last)) if is_known else []
        for message in route:
            message.leads = True

    def _first_result_at_s(self) -> float | None:
        operation = self._operation
        last = self._last
        if not self._own_ends or self._own_ends[-1].cause == operation.cause:
            return operation.ended_s  # it has returned without waiting
        if offers := list(self._offers(last)):
            if isinstance(operation.result, bytes):
                offers = self._results(last)
            return offers[0].arrived_s if offers else None
        if self._requests or (last and last.sent.is_useful is not None):
            return operation.ended_s  # no message had it, as with a lookup's peers
        carrier = self._undeclared_result()
        return carrier.arrived_s if carrier else None

    def _undeclared_result(self) -> LoggedMessage | None:
        """Return the first message with the result, for a class that names none."""
        result = self._operation.result
        received = [
            message
            for message in self._by_arrival
            if message.target == self.summary.origin
            and self.is_return(message)
            and has_arrived_before(message, self._own_ends[-1])
        ]
        codec = self._run.wire_class.codec
        if isinstance(result, bytes) and (exact := with_value(received, result, codec)):
            return exact[0]
        may_be_gathered = len(received) > 1 and isinstance(result, list | set | dict)
        is_traced = any(message.leads for message in self.summary.messages)
        return self._last if is_traced and not may_be_gathered else None

    def _result_hops(self) -> int | None:
        """Return the hops to the node that gave the result, if there is one."""
        summary = self.summary
        hops = max((sent.hop for sent in summary.messages if sent.leads), default=None)
        result = self._operation.result
        if summary.finders:
            return hops
        if is_miss(result) or summary.is_attack:
            return None
        if not summary.messages:  # the caller had it
            return None if self._broadcasts.informed else 0
        if (recorded := self._recorded_hops()) is not None:
            return recorded
        return self._hops_to_peer(result) if hops is None else hops

    def _recorded_hops(self) -> int | None:
        """Return the hops to the result by the caller's steps, if it alone asked."""
        summary = self.summary
        if any(sent.source != summary.origin for sent in summary.forward):
            return None
        return hops_to_result(self._own_ends[-1].what.steps) if self._own_ends else None

    def _hops_to_peer(self, result: object) -> int | None:
        """Return the hops of a lookup whose result is a peer, or the closest peers."""
        peer = result[0] if isinstance(result, list | tuple) else result
        if not isinstance(peer, Contact):
            return None
        name = self._run.frame_builder.names.of_address(peer.address)
        forward = self.summary.forward
        asked = [sent.hop for sent in forward if sent.is_first and sent.target == name]
        if asked or self._last is None:
            return next(iter(asked), None)
        # Else a reply has named it; that is certain only if it asked one at a time.
        answered = [sent.parent for sent in forward if sent.role != "lost"]
        is_sequential = len(answered) == len(set(answered))
        return self.by_logged[self._last].hop if is_sequential else None

    def _holds_result(self, last: LoggedMessage, *, is_one_route: bool) -> bool:
        """Return whether the result can only be from the answer that ended the call."""
        if all(sent.source == self.summary.origin for sent in self.summary.forward):
            return is_one_route or self._is_sole_answer(last)
        chain = [last]
        while cause := self._call_log.parents[chain[-1]]:
            chain.append(cause)
        way_back = list(takewhile(self.is_return, chain))
        way_out = chain[len(way_back) :]
        if not way_back:
            return False
        if way_out and may_overshoot(way_out, way_back, self._run.wire_class.codec):
            return False
        if is_one_route:
            return True
        if any(message.sent.kind == last.sent.kind for message in way_out):
            return False  # it came back by another way, so the route would overshoot
        result = self._operation.result
        is_empty = is_miss(result) or (
            isinstance(result, int | str | bytes) and not result
        )
        return not is_empty and self._is_first_answer(chain, way_back)

    def _is_first_answer(
        self, chain: list[LoggedMessage], way_back: list[LoggedMessage]
    ) -> bool:
        """Return whether no node of a chain of causes had received another answer.

        Such a node may have chosen between its answers, or combined them.
        """
        last_acts = {message.source: message.sent for message in reversed(chain)}
        last_acts[self.summary.origin] = self._own_ends[-1]
        for answer in self._returns.difference(way_back):
            act = last_acts.get(answer.target)
            if act and has_arrived_before(answer, act):
                return False
        return True

    def _is_sole_answer(self, last: LoggedMessage) -> bool:
        """Return whether a caller that alone asked gathered no reply with `last`.

        A node that gathers replies acts on the last, whichever held the result.
        """
        request = self._cause_of(last)
        for reply in self._returns:
            other = self._cause_of(reply)
            if request and other and other is not request:
                is_sent_together = other.parent == request.parent
                if is_sent_together and reply.arrived_s <= last.arrived_s:
                    return False
        return True

    def _ancestors(self, message: LoggedMessage) -> list[CallMessage]:
        """Return the forward messages that led to a message, earliest first."""
        ancestors = []
        ancestor = self.by_logged[message]
        while ancestor.parent:
            ancestor = self.summary.messages[ancestor.parent - 1]
            ancestors.append(ancestor)
        return ancestors[::-1]

    def _hops_to_finder(self, result: LoggedMessage) -> int:
        return max((sent.hop for sent in self._route_to_finder(result)), default=0)

    def _route_to_finder(self, result: LoggedMessage) -> list[CallMessage]:
        """Return the way to a result's sender, without what it asked others first."""
        route = self._ancestors(result)
        targets = [message.target for message in route]
        cause = self._cause_of(result)
        has_asked = cause and not cause.is_forward and cause.source != result.target
        if has_asked and result.source in targets:
            return route[: targets.index(result.source) + 1]
        return _without_exchange(self._without_detour(route))

    def _without_detour(self, route: list[CallMessage]) -> list[CallMessage]:
        """Return the first message alone, if the caller asked several peers at once.

        When it asks one of them again, the peer that woke it has not led it there.
        """
        summary = self.summary
        if summary.route != "all" or not route or route[-1].source != summary.origin:
            return route
        asked = {
            sent.target: sent
            for sent in summary.forward
            if sent.is_first and not sent.parent
        }
        finder = route[-1].target
        return [asked[finder]] if len(asked) > 1 and finder in asked else route

    def _results(self, last: LoggedMessage | None) -> list[LoggedMessage]:
        """Return the messages that brought the result to the caller, earliest first."""
        offers = list(self._offers(last))
        if not self._requests:  # a search returns all hits, but a lookup may reject one
            return offers
        result = self._operation.result
        if not isinstance(result, bytes):
            return [offer for offer in offers if offer is last]
        if exact := with_value(offers, result, self._run.wire_class.codec):
            return exact
        # The value is nested in a field, or too long for the log.
        return [
            offer
            for offer in offers
            if offer is last or (result and result in offer.sent.what[0])
        ]

    def _offers(self, last: LoggedMessage | None) -> Iterator[LoggedMessage]:
        """Yield the results that reached the caller in time, earliest first."""
        operation = self._operation
        if operation.ended_s is None or operation.result is None:
            return
        end = self._own_ends[-1] if self._own_ends else None
        returned_s = end.at_s if end else operation.ended_s
        for message in self._by_arrival:
            is_result = (
                message.sent.is_useful and not self.by_logged[message].is_forward
            )
            is_in_time = message.arrived_s < returned_s or message is last
            if self._requests and end:  # also within one tick of the clock
                is_in_time |= has_arrived_before(message, end)
            if is_result and is_in_time and message.target == self.summary.origin:
                yield message


def _without_exchange(route: list[CallMessage]) -> list[CallMessage]:
    """Return a route without the further requests to the node at its end."""
    while len(route) > 1 and route[-1].target == route[-2].target:
        route.pop()
    return route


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
