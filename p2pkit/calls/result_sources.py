"""Traces a result back to the node that supplied it.

The chain of causes is not enough: a relay that waits for several replies answers on
the last of them, whichever held the result.
"""

from collections import defaultdict
from collections.abc import Mapping

from msgspec.structs import asdict

from p2pkit.calls.hops import Parents
from p2pkit.calls.joined_log import LoggedMessage
from p2pkit.calls.summary import CallMessage
from p2pkit.cluster.telemetry.causes import LogEntry
from p2pkit.core import Codec


class ResultSources:
    """The ways on which results came back to `origin`; `by_logged` has each role."""

    def __init__(
        self,
        parents: Parents,
        by_logged: Mapping[LoggedMessage, CallMessage],
        origin: str,
    ) -> None:
        self._parents = parents
        self._by_logged = by_logged
        self._origin = origin
        links = {
            (sent.source, sent.target)
            for sent in by_logged
            if by_logged[sent].is_forward
        }
        senders = {source for source, _ in links}
        self.is_one_route = len(links) == len(senders)  # as in a recursive lookup
        results = [
            message
            for message in by_logged
            if message.sent.is_useful and not by_logged[message].is_forward
        ]
        passed_on = {parents[result] for result in results}
        self._gathered = defaultdict[str, list[LoggedMessage]](list)
        for result in results:
            if result.receipts and result not in passed_on:
                self._gathered[result.target].append(result)

    def first_sent(self, result: LoggedMessage) -> LoggedMessage | None:
        """Return the message with which a result began its way back.

        Return None if a relay may have made it from several results.
        """
        while inputs := self._inputs_of(result):
            if len(inputs) > 1:
                return None
            result = inputs[0]
        return result

    def _inputs_of(self, result: LoggedMessage) -> list[LoggedMessage]:
        """Return the results that the sender of this one had yet to pass on."""
        if result.source == self._origin:  # they led to the next request
            return []
        inputs = [
            gathered
            for gathered in self._gathered[result.source]
            if has_arrived_before(gathered, result.sent)
        ]
        if cause := self._parents[result]:
            is_unchanged = cause.sent.what == result.sent.what
            inputs = [cause] if is_unchanged else [*inputs, cause]
        return [
            message for message in inputs if self._by_logged[message].role == "result"
        ]


def is_kept(
    first: LoggedMessage, last: LoggedMessage, returned: object, codec: Codec
) -> bool:
    """Return whether relays kept a whole reply, or the field that the call returned.

    If not, one of them may have answered with a result of its own.
    """
    if first is last or not last.sent.is_reply:  # each hop may encrypt what it routes
        return True
    sent = _fields_of(first, codec)
    arrived = _fields_of(last, codec)
    kept = [value for name, value in sent.items() if arrived.get(name) == value]
    return sent == arrived or repr(returned) in kept


def with_value(
    replies: list[LoggedMessage], value: bytes, codec: Codec
) -> list[LoggedMessage]:
    """Return the replies that have exactly this value in a field."""
    text = repr(value)
    return [reply for reply in replies if text in _fields_of(reply, codec).values()]


def may_overshoot(
    way_out: list[LoggedMessage], way_back: list[LoggedMessage], codec: Codec
) -> bool:
    """Return whether a holder may have asked a neighbor; latest messages come first."""
    last = way_back[0]
    answerers = [hit.source for hit in way_back if hit.sent.kind == last.sent.kind]
    answerer = answerers[-1]
    is_new_request = len({step.sent.kind for step in way_out[:2]}) > 1
    if way_out[0].target == answerer:
        # A neighbor's response that is no `Reply` can count as a further step out.
        if len({step.sent.kind for step in way_out if step.target == answerer}) > 1:
            return True
        if not is_new_request or last is way_back[-1]:
            return False
    elif is_new_request:
        return True  # the last node got a new request, not a query that was passed on
    # Relays may change a hit's class, but they keep some news from the last node.
    asked = _fields_of(way_out[0], codec).values()
    news = set(_fields_of(way_back[-1], codec).values()).difference(asked)
    return news.isdisjoint(_fields_of(last, codec).values())


def _fields_of(reply: LoggedMessage, codec: Codec) -> dict[str, str]:
    payload, _ = reply.sent.what
    try:
        fields = asdict(codec.decode(payload))
    except Exception:  # noqa: BLE001  # the user's codec, on what may be a prefix
        fields = {"payload": payload}
    # As text, since a call may return an array, whose == gives no truth value.
    return {name: repr(value) for name, value in fields.items() if name != "tid"}


def has_arrived_before(incoming: LoggedMessage, entry: LogEntry) -> bool:
    """Return whether a node had received a message when it logged `entry`."""
    if not incoming.receipts:
        return False
    # Within one tick of the clock, the numbers of a node's causes give the order.
    receipt = incoming.receipts[0]
    return (receipt.at_s, receipt.cause) <= (entry.at_s, entry.cause)
