"""Reach the nodes of a virtual run, extract their state, and format it as text."""

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from enum import Enum
from functools import partial
from itertools import islice
from typing import Any, cast

import msgspec

from p2pkit.cluster.control.run import ClusterRun
from p2pkit.core import Address, Crashed, Protocol
from p2pkit.introspection.attributes import dotted_attributes, unpack
from p2pkit.observe.calls import shown
from p2pkit.sim import Simulation

MAX_BYTES = 2_000
"""Maximum length of a payload that a report shows."""

MAX_ITEMS = 200
"""Maximum number of items of one collection that a report shows."""

MAX_DEPTH = 5
"""Maximum nesting of a value that a report shows."""


def has_own_inspect(protocol: Any) -> bool:
    """Return whether a node's class overrides ``inspect`` to report its state."""
    return getattr(type(protocol), "inspect", Protocol.inspect) is not Protocol.inspect


def state_of(protocol: Any) -> dict[str, Any]:
    """Return a node's state by name, without copying it.

    That is what its own ``inspect`` returns, or else its attributes that are data. The
    attributes of the objects that it holds appear as ``outer.inner``.
    """
    if has_own_inspect(protocol):
        state = protocol.inspect()
        return dict(state) if isinstance(state, Mapping) else {"inspect()": state}
    return dotted_attributes(protocol)


def stable_text(
    value: Any, names: Mapping[Address, str], depth: int = MAX_DEPTH
) -> str:
    """Return a value as text that is the same in every process.

    Examples
    --------
    >>> peer = "127.0.0.1", 9000
    >>> stable_text({"votes": {peer}, "t": 0.1 + 0.2}, {peer: "n00"})
    "{'votes': {n00}, 't': 0.3}"
    """
    if isinstance(value, Enum):
        return value.name
    if isinstance(value, Crashed):  # without its traceback
        return f"Crashed({value.error.removesuffix(': ')})"
    if isinstance(value, float):
        return f"{value:.6g}"
    if value is None or isinstance(value, (int, str, bytes, bytearray)):
        return shown(value)
    is_pair = isinstance(value, (tuple, list)) and list(map(type, value)) == [str, int]
    if is_pair and (name := names.get(tuple(value))):
        return name
    if not depth:
        return "..."
    return _content_text(value, partial(stable_text, names=names, depth=depth - 1))


def _content_text(value: Any, show: Callable[[Any], str]) -> str:
    kind = type(value).__name__
    if isinstance(value, Protocol):  # a helper's reference to its node
        return f"<{kind}>"
    form, content = unpack(value)
    match form:
        case "scalar" | "text":
            return str(content)
        case "mapping":
            pairs = (f"{show(key)}: {show(part)}" for key, part in content)
            return _join_items("{}", pairs, len(content))
        case "set":
            return _join_items("{}", sorted(map(show, content)), len(content))
        case "sequence":
            brackets = "()" if isinstance(content, tuple) else "[]"
            return _join_items(brackets, map(show, content), len(content))
        case "record" if isinstance(value, tuple):
            return _join_items("()", map(show, content.values()), len(content))
        case "record" | "object":
            parts = (f"{name}={show(part)}" for name, part in content.items())
            return f"{kind}({', '.join(parts)})"
    return f"<{kind}>"


def _join_items(brackets: str, items: Iterable[str], count: int) -> str:
    more = f", ... {count:,} items" if count > MAX_ITEMS else ""
    return f"{brackets[0]}{', '.join(islice(items, MAX_ITEMS))}{more}{brackets[1]}"


def truncate(text: str, most: int = 160) -> str:
    """Truncate a text to at most `most` characters."""
    return text if len(text) <= most else f"{text[: most - 1]}…"


def message_text(kind: str, message: Any, names: Mapping[Address, str]) -> str:
    """Format a message; show bytes as text or MessagePack if they decode as such.

    Examples
    --------
    >>> message_text("vote", b'{"type": "vote"}', {})
    'vote {"type": "vote"}'
    >>> message_text("bytes", bytes([0, 255]), {})
    'bytes 00ff'
    """

    def content(value: Any) -> str:
        if not isinstance(value, bytes):
            return stable_text(value, names)
        with suppress(UnicodeDecodeError):
            if (text := value.decode().rstrip("\r\n")).isprintable():
                return truncate(text, MAX_BYTES)
        with suppress(msgspec.DecodeError, RecursionError, TypeError, ValueError):
            if isinstance(parsed := msgspec.msgpack.decode(value), (list, dict)):
                return stable_text(parsed, names)
        value = value[:MAX_BYTES]
        is_text = sum(32 <= byte < 127 for byte in value) >= 0.75 * len(value)
        return truncate(repr(value)[2:-1] if is_text else value.hex(), MAX_BYTES)

    if any(base.__module__ == "p2pkit.aio.wire" for base in type(message).__mro__):
        # The other fields are a simulated header, which the program never sees.
        return f"{kind} {content(message.data)}".rstrip()
    _, fields = unpack(message)
    if isinstance(message, tuple) or not isinstance(fields, dict):
        return f"{kind} {content(message)}"
    parts = (f"{name}={content(value)}" for name, value in fields.items())
    return f"{kind}({', '.join(parts)})"


def simulation_of(run: ClusterRun) -> Simulation:
    """Return the simulation of a run in virtual time."""
    carrier: Any = run.carrier
    return cast("Simulation", carrier.simulation)
