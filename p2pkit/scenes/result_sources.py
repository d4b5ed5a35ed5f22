"""Traces a result back to the node that supplied it.

The chain of causes is not enough: a relay that waits for several replies answers on
the last of them, whichever held the result.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping

from msgspec import to_builtins

from p2pkit.core import Codec
from p2pkit.scenes.hops import Parents
from p2pkit.scenes.joined_log import LoggedMessage
from p2pkit.scenes.story import StoryMessage


class ResultSources:
    """The ways on which results came back to `origin`; `told` has each role."""

    def __init__(
        self,
        parents: Parents,
        told: Mapping[LoggedMessage, StoryMessage],
        origin: str,
        codec: Codec,
    ) -> None:
        self._parents = parents
        self._told = told
        self._origin = origin
        self._codec = codec
        results = [
            message
            for message in told
            if message.sent.is_useful and not told[message].is_forward
        ]
        passed_on = {parents[result] for result in results}
        self._gathered = defaultdict[str, list[LoggedMessage]](list)
        for result in results:
            if result.receipts and result not in passed_on:
                self._gathered[result.target].append(result)

    def first_sent(self, result: LoggedMessage) -> LoggedMessage | None:
        """Return the message with which a result began its way back.

        Return None if a relay may have made it from several results, or put its own in
        the place of the one that it received.
        """
        while inputs := self._inputs_of(result):
            if len(inputs) > 1 or not self._passes_on(inputs[0], result):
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
            if _arrived_before(gathered, result)
        ]
        if cause := self._parents[result]:
            is_unchanged = cause.sent.what == result.sent.what
            inputs = [cause] if is_unchanged else [*inputs, cause]
        return [message for message in inputs if self._told[message].role == "result"]

    def _passes_on(self, incoming: LoggedMessage, outgoing: LoggedMessage) -> bool:
        """Return whether a relay kept a result; it may add to it, and count a hop."""
        if incoming is self._parents[outgoing] and not outgoing.sent.is_reply:
            return True  # it is routed, and each hop may rewrite or encrypt it
        received = self._values_of(incoming)
        sent = self._values_of(outgoing)
        if received and received.isdisjoint(sent):
            return False
        return all(
            type(value) is int and value + 1 in sent for value in received - sent
        )

    def _values_of(self, message: LoggedMessage) -> set[object]:
        payload, _ = message.sent.what
        try:
            fields = to_builtins(self._codec.decode(payload), enc_hook=repr)
        except Exception:  # noqa: BLE001  # the user's codec, on what may be a prefix
            return {payload}
        if isinstance(fields, dict):
            fields = [fields[name] for name in fields if name not in ("type", "tid")]
        return set(_leaves(fields))


def _leaves(data: object) -> Iterator[object]:
    if isinstance(data, dict):
        data = list(data.items())
    if isinstance(data, list | tuple):
        for item in data:
            yield from _leaves(item)
    else:
        yield data


def _arrived_before(incoming: LoggedMessage, outgoing: LoggedMessage) -> bool:
    # Within one tick of the clock, the numbers of a node's causes give the order.
    receipt = incoming.receipts[0]
    return (receipt.at_s, receipt.cause) <= (outgoing.sent.at_s, outgoing.sent.cause)
