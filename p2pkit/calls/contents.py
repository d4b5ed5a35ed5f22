"""What logged messages hold, so that they can be compared with a call's result."""

from collections.abc import Iterator
from functools import cache

from msgspec import Struct
from msgspec.structs import asdict

from p2pkit.calls.hops import Parents
from p2pkit.calls.joined_log import LoggedMessage
from p2pkit.core import Codec, Contact
from p2pkit.core.operations import is_miss

SAMPLE = slice(-160, -128)
"""The bytes that stand for a message of which the log has only the beginning."""

MIN_PART_BYTES = 3
"""A shorter text, such as "no", could occur inside a result by chance."""


class Contents:
    """The values in an operation's messages.

    `requests` has, for each message, the caller's latest one that led to it.
    """

    def __init__(self, codec: Codec, parents: Parents, origin: str) -> None:
        self._codec = codec
        self.requests: dict[LoggedMessage, LoggedMessage | None] = {}
        for message, cause in parents.items():
            self.requests[message] = cause
            if cause and cause.source != origin:
                self.requests[message] = self.requests[cause]
        self.fields = cache(self._fields)
        self.news = cache(self._news)

    def question_of(self, answer: LoggedMessage) -> str:
        """Return the class of the caller's request that led to an answer."""
        request = self.requests[answer]
        return request.sent.kind if request else ""

    def _fields(self, message: LoggedMessage) -> dict[str, object]:
        payload, _ = message.sent.what
        try:
            fields = asdict(self._codec.decode(payload))
        except Exception:  # noqa: BLE001  # the user's codec, on what may be a prefix
            return {"sample": payload[SAMPLE] or payload}
        return {name: value for name, value in fields.items() if name != "tid"}

    def texts(self, message: LoggedMessage) -> dict[str, str]:
        """Return its fields as text, since the == of an array gives no truth value."""
        return {name: repr(value) for name, value in self.fields(message).items()}

    def outline(self, message: LoggedMessage, ignored: tuple[type, ...] = ()) -> str:
        """Return it as text, without its numbers and values of the `ignored` types."""
        fields = {
            name: value
            for name, value in self.fields(message).items()
            if isinstance(value, bool) or not isinstance(value, (int, float, *ignored))
        }
        return f"{message.sent.kind}{fields}"

    def values(self, message: LoggedMessage) -> set[bytes | float]:
        """Return the texts and numbers in its fields."""
        return set(values_in([*self.fields(message).values()]))

    def _news(self, message: LoggedMessage) -> set[bytes | float]:
        """Return its values without those that it repeats from its request."""
        if (request := self.requests[message]) is None:
            return self.values(message)
        payload, size_bytes = request.sent.what
        prefix = payload if len(payload) < size_bytes else b""
        news = self.values(message) - self.values(request)
        return {x for x in news if not (isinstance(x, bytes) and x in prefix)}

    def is_blank(self, message: LoggedMessage) -> bool:
        """Return whether an answer has an empty field, and nothing new in another."""
        fields = self.fields(message).values()
        is_empty = any(
            is_miss(x) or (isinstance(x, str | bytes) and not x) for x in fields
        )
        return is_empty and not (self.news(message) or any(x is True for x in fields))


class Parts:
    """Finds the texts and numbers of a result, and the pieces of its texts."""

    def __init__(self, result: object) -> None:
        values = list(values_in(result))
        self._values = set(values)
        self._text = b"\0".join(value for value in values if isinstance(value, bytes))
        self._position = 0  # blocks mostly come in order, so a search starts here

    def among(self, values: set[bytes | float]) -> frozenset[bytes | float]:
        """Return those of the values that are in the result."""
        return frozenset(x for x in values if x in self._values or self._is_piece(x))

    def _is_piece(self, value: bytes | float) -> bool:
        if not isinstance(value, bytes) or len(value) < MIN_PART_BYTES:
            return False
        position = self._text.find(value, self._position)
        if position < 0:
            position = self._text.find(value, 0, self._position + len(value))
        if position >= 0:
            self._position = position
        return position >= 0


def values_in(value: object) -> Iterator[bytes | float]:
    """Yield the texts, as bytes, and the numbers in a value; not those of a peer."""
    match value:
        case bool() | Contact():
            return
        case (str(host), int()) if host.count(".") == 3:  # an address
            return
        case str() | bytes() if not value:
            return
        case str():
            yield value.encode(errors="replace")
        case bytes() | int() | float():
            yield value
        case Struct():
            yield from values_in([*asdict(value).values()])
        case dict():
            yield from values_in([*value, *value.values()])
        case list() | tuple() | set() | frozenset():
            for item in value:
                yield from values_in(item)
