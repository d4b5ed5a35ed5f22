"""The calls that a view has drawn, so that each moment can show its own."""

from bisect import bisect_right
from collections.abc import Collection
from typing import Any, NamedTuple

from p2pkit.view.render.stills import Call
from p2pkit.view.sessions.messages import encode_json

MAX_CALLS_BYTES = 4_000_000
"""Maximum size of the pictures of earlier calls; the oldest are dropped."""


class DrawnCall(NamedTuple):
    """The picture of a call or a path. One without hops or a sentence clears it."""

    message: dict[str, Any]  # of the type ``play``
    path: Any = None
    key: int | None = None  # that it has looked up
    call: Call | None = None  # its summary and its figure
    alive: Collection[str] | None = None  # when it began; None for a played path

    @property
    def began_s(self) -> float:
        """The time of the run from which it is shown."""
        return float(self.message["began_s"])

    def is_over_at(self, at_s: float) -> bool:
        """Return whether it had ended by then, so that its sentence was true."""
        ended_s = self.message.get("ended_s", self.began_s)
        return ended_s is not None and ended_s <= at_s


def cleared(at_s: float) -> DrawnCall:
    """Return the picture without a call, from a time of the run on."""
    return DrawnCall({"type": "play", "hops": [], "began_s": at_s})


class DrawnCalls:
    """Pictures in the order of their beginnings; ``modules/calls.js`` keeps a copy."""

    def __init__(self) -> None:
        self._calls: list[tuple[DrawnCall, int]] = []  # each with its size

    def put(self, drawn: DrawnCall) -> None:
        """Add a picture, in place of an earlier one of the same operation."""
        if operation := drawn.message.get("operation"):
            self._calls = [
                (call, size_bytes)
                for call, size_bytes in self._calls
                if call.message.get("operation") != operation
            ]
        entry = drawn, len(encode_json(drawn.message))
        self._calls.insert(self._count_until(drawn.began_s), entry)
        while sum(size_bytes for _, size_bytes in self._calls[:-1]) > MAX_CALLS_BYTES:
            del self._calls[0]

    def at(self, at_s: float) -> DrawnCall:
        """Return the picture that began last, by a time of the run."""
        count = self._count_until(at_s)
        return self._calls[count - 1][0] if count else cleared(at_s)

    def since(self, first_s: float) -> list[dict[str, Any]]:
        """Return the messages of the pictures that are shown from a time on."""
        first = max(self._count_until(first_s) - 1, 0)
        return [call.message for call, _ in self._calls[first:]]

    def rewind(self, at_s: float) -> DrawnCall:
        """Drop the pictures that had not ended before a time; return that time's own.

        It is an empty one if a call was under way.
        """
        earlier = [call for call, _ in self._calls if call.began_s < at_s]
        self._calls = [
            (call, size_bytes)
            for call, size_bytes in self._calls
            if call.began_s < at_s and call.is_over_at(at_s)
        ]
        if earlier and earlier[-1].is_over_at(at_s):
            return earlier[-1]
        return cleared(at_s)

    def _count_until(self, at_s: float) -> int:
        return bisect_right(self._calls, at_s, key=lambda entry: entry[0].began_s)
