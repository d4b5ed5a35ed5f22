"""Finds a call's result among the answers that reached its caller before it returned.

One rule serves the sentence, the green route and the table of calls. The result is in

1. the answers that hold the returned value, or parts of it;
2. else the answer of the peer whose address it returns;
3. else the last answer, if the caller asked in turn and stopped at something new;
4. else the answers that the class declares useful, as with a flood's hits.

Else its source is unknown. ``result_sources.py`` follows an answer back through relays.
"""

from collections import defaultdict
from itertools import chain
from typing import TYPE_CHECKING

from msgspec import Struct

from p2pkit.calls.call_log import CallLog
from p2pkit.calls.contents import Contents, parts_of
from p2pkit.calls.joined_log import LoggedMessage, cause_of
from p2pkit.calls.result_sources import ResultSources, has_arrived_before
from p2pkit.calls.summary import CallMessage, CallSummary
from p2pkit.core import Contact, Finished
from p2pkit.core.hops import hops_to_result
from p2pkit.core.operations import is_miss

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun

Answers = list[LoggedMessage]
"""Messages that reached the caller, earliest first."""


class Result:
    """Marks in a summary who gave the result; `returns` are the messages that go back.

    It `exists` if the call has returned something that it looked for or made.
    """

    def __init__(
        self,
        run: ClusterRun,
        call_log: CallLog,
        summary: CallSummary,
        by_logged: dict[LoggedMessage, CallMessage],
        returns: set[LoggedMessage],
    ) -> None:
        self._call_log = call_log
        self._summary = summary
        self._by_logged = by_logged
        self._operation = operation = call_log.operation
        self._ended_s = operation.ended_s or 0.0
        self._value = value = operation.result
        ends = [
            entry
            for entry in call_log.events
            if isinstance(entry.what, Finished) and entry.node == summary.origin
        ]
        self._end = ends[-1] if ends else None
        # The call returned on the receipt of this message.
        self._last = call_log.causes[cause_of(ends[-1])] if ends else None
        self._is_lookup = summary.route == "requests"
        self._is_declared = any(sent.sent.is_useful is not None for sent in by_logged)
        self.exists = not (
            operation.ended_s is None
            or operation.error
            or summary.is_attack
            or is_miss(value)
            or call_log.broadcasts.is_id(value)
        )
        if not self.exists:
            return
        # A lookup may return a peer, or the closest peers.
        peer = value[0] if isinstance(value, list | tuple) else value
        name_of = run.frame_builder.names.of_address
        self._peer = name_of(peer.address) if isinstance(peer, Contact) else ""
        self._contents = Contents(
            run.wire_class.codec, call_log.parents, summary.origin
        )
        self._answers = self._candidates(returns)
        self._carriers = self._find_carriers() if self._answers else []
        self._mark(ResultSources(call_log, summary, by_logged, returns, self._contents))

    def _mark(self, sources: ResultSources) -> None:
        summary = self._summary
        starts = list(filter(None, map(sources.start_of, self._carriers)))
        route = []
        if starts and len(starts) == len(self._carriers):
            if self._is_lookup:  # of the holders that it has asked, the nearest
                starts.sort(
                    key=lambda start: [x.hop for x in sources.route_to(start)[-1:]]
                )
            summary.finders = list(dict.fromkeys(start.source for start in starts))
            route = sources.route_to(starts[0])
        for message in route:
            message.leads = True
        summary.result_hops = route[-1].hop if route else self._hops_without_route()

    def delay_s(self) -> float | None:
        """Return the time until the caller had its first result, if that is known."""
        if not self.exists:
            return None
        at_s = self._ended_s
        if self._end and self._end.cause != self._operation.cause:  # it has waited
            if self._carriers:
                at_s = self._carriers[0].arrived_s
            elif not (self._end.what.is_empty or self._is_made_on_return()):
                return None
        return max(0.0, at_s - self._operation.began_s)

    def _is_made_on_return(self) -> bool:
        """Return whether no answer had the result, or it waited for each in turn."""
        answers = self._answers
        if self._is_declared and not any(answer.sent.is_useful for answer in answers):
            return True
        return answers[-1:] == [self._last] and self._is_in_turn(answers)

    def _candidates(self, returns: set[LoggedMessage]) -> Answers:
        """Return the answers that came in time; only the useful ones, if any are."""
        # The blocks of a peer that has dialed the caller can count as forward.
        outward = {sent.kind for sent in self._summary.messages if sent.is_first}
        answers = [
            message
            for message, sent in self._by_logged.items()
            if message.target == self._summary.origin
            and (
                (message in returns and not sent.is_forward)
                or (message.sent.is_useful and sent.kind not in outward)
            )
            and self._is_in_time(message)
        ]
        answers.sort(key=lambda answer: (answer.arrived_s, answer is self._last))
        useful = [answer for answer in answers if answer.sent.is_useful]
        # An action returns only its own text, and a lookup also asks for the way.
        needs_useful = self._is_declared and (
            self._is_lookup or self._operation.is_action
        )
        return useful if useful or needs_useful or self._end is None else answers

    def _is_in_time(self, message: LoggedMessage) -> bool:
        if self._end is None:
            return self._operation.began_s < message.arrived_s <= self._ended_s
        return message is self._last or has_arrived_before(message, self._end)

    def _find_carriers(self) -> Answers:
        """Return the answers that brought the result."""
        answers = self._answers
        is_useful = answers[0].sent.is_useful
        if self._peer and not is_useful:  # referrals name peers too
            was_asked = any(answer.source == self._peer for answer in answers[:-1])
            return answers[-1:] if self._is_in_turn(answers) and not was_asked else []
        if holders := self._with_value(answers):
            return holders
        if not is_useful and self._end and self._end.what.is_empty:
            return []  # a key that the caller has made, or an action's miss
        answers = self._to_last_question(answers)
        answers = [x for x in answers if not self._contents.is_blank(x)] or answers
        return self._with_parts(answers) or self._by_order_or_declaration(answers)

    def _by_order_or_declaration(self, answers: Answers) -> Answers:
        """Return those that brought a result which shows nothing of their contents."""
        if self._is_lookup:  # it may have rejected the earlier ones
            return [answer for answer in answers if answer is self._last]
        if chosen := self._of_returned_peer(answers):
            return chosen[-1:]
        if self._is_in_turn(answers):
            return answers[-1:] if self._is_last_new(answers) else []
        is_useful = answers[0].sent.is_useful
        return answers if is_useful and self._are_alike(answers) else []

    def _of_returned_peer(self, answers: Answers) -> Answers:
        """Return those whose request went to the address that is the result."""
        text = repr(self._value)
        return [
            answer
            for answer in answers
            if (request := self._contents.requests[answer])
            and repr(request.sent.peer) == text
        ]

    def _with_value(self, answers: Answers) -> Answers:
        """Return those that bring the result in a field; a number may be chance."""
        if self._operation.is_action or isinstance(self._value, int | float):
            return []
        text = repr(self._value)

        def has_value(message: LoggedMessage | None) -> bool:
            return bool(message and text in self._contents.texts(message).values())

        requests = self._contents.requests
        return [x for x in answers if has_value(x) and not has_value(requests[x])]

    def _to_last_question(self, answers: Answers) -> Answers:
        """Leave out other phases, such as an index's answer or an acknowledgment."""
        telling = (
            answer for answer in reversed(answers) if self._contents.news(answer)
        )
        final = next(telling, answers[-1])
        question = self._contents.question_of(final)
        return [
            answer
            for answer in answers
            if answer.sent.kind == final.sent.kind
            or self._contents.question_of(answer) == question
        ]

    def _with_parts(self, answers: Answers) -> Answers:
        """Return the answers that have parts of the result, such as items or blocks."""
        value = self._value
        if self._operation.is_action:
            return []
        values = {answer: self._contents.values(answer) for answer in answers}
        in_result = parts_of(value, chain.from_iterable(values.values()))
        parts = {answer: frozenset(values[answer] & in_result) for answer in answers}
        if not any(parts[x] & self._contents.news(x) for x in answers):
            return []
        if isinstance(value, list | set | frozenset) and answers[0].sent.is_useful:
            return [answer for answer in answers if parts[answer]]
        # A miss may share a name or a version with the answer that has more.
        largest = _without_subsets(set(parts.values()))
        holders = [answer for answer in answers if parts[answer] in largest]
        if isinstance(value, int | float) and self._is_in_turn(answers):
            # A count may equal their numbers by chance; the order is a fact.
            return answers[-1:] if answers[-1] in holders else holders
        # Blocks are a result only once the last has come, so that one counts first.
        is_joined = (
            isinstance(value, str | bytes) and parts[holders[0]] != parts[holders[-1]]
        )
        return holders[::-1] if is_joined else holders

    def _is_in_turn(self, answers: Answers) -> bool:
        """Return whether the caller asked on after each answer but the last."""
        *earlier, final = answers
        request = self._contents.requests[final]
        if not earlier or request is None:
            return not earlier
        has_asked_on = any(
            message.source == request.source
            and message.sent.kind == request.sent.kind
            and has_arrived_before(final, message.sent)
            for message in self._by_logged
        )
        is_awaited = all(has_arrived_before(answer, request.sent) for answer in earlier)
        return is_awaited and not has_asked_on

    def _is_last_new(self, answers: Answers) -> bool:
        """Return whether no other peer had answered as the last did, but for numbers.

        If one had, the caller may have run out of peers, or added up their answers.
        Zeros add nothing.
        """
        *earlier, final = answers
        if not self._contents.fields(final):  # among acknowledgments, only order counts
            return True
        others = [answer for answer in earlier if answer.source != final.source]
        if any(self._contents.news(final)):
            others = [answer for answer in others if any(self._contents.news(answer))]
        return self._contents.outline(final) not in map(self._contents.outline, others)

    def _are_alike(self, answers: Answers) -> bool:
        """Return whether useful replies differ only in data; else some may be misses.

        A text may be a status, unless the class has declared other replies not useful.
        """
        data: tuple[type, ...] = bytes, list, tuple, dict, Struct
        if any(x.sent.is_reply and not x.sent.is_useful for x in self._by_logged):
            data += (str,)
        replies = (answer for answer in answers if answer.sent.is_reply)
        return len({self._contents.outline(reply, data) for reply in replies}) <= 1

    def _hops_without_route(self) -> int | None:
        """Return 0 if the caller had the result, or the hops to a returned peer."""
        forward = self._summary.forward
        if not self._summary.messages:
            return None if self._call_log.broadcasts.informed else 0
        if self._end is None or not (self._peer or self._operation.is_action):
            return None
        if all(sent.source == self._summary.origin for sent in forward):
            return hops_to_result(self._end.what.steps)
        asked = [
            sent.hop for sent in forward if sent.is_first and sent.target == self._peer
        ]
        if asked or not (self._peer and self._last):
            return next(iter(asked), None)
        # Else a reply has named it; that is certain only if it asked one at a time.
        answered = [sent.parent for sent in forward if sent.role != "lost"]
        is_sequential = len(answered) == len(set(answered))
        return self._by_logged[self._last].hop if is_sequential else None


def _without_subsets[T](sets: set[frozenset[T]]) -> set[frozenset[T]]:
    """Return the sets that are not empty, and that no other one contains."""
    having = defaultdict[T, list[frozenset[T]]](list)
    for members in sets:
        for member in members:
            having[member].append(members)

    def is_subset(members: frozenset[T]) -> bool:
        rivals = min((having[member] for member in members), key=len)
        return any(members < rival for rival in rivals)

    return {members for members in sets if members and not is_subset(members)}
