"""Decoding of a node's saved state, with one error for every kind of damage."""

from collections.abc import Callable
from typing import Any

from msgspec import MsgspecError, msgpack

from p2pkit.core import LocalProtocolError, RemoteProtocolError


def load(saved: bytes, kind: Any, decode: Callable[..., Any] = msgpack.decode) -> Any:
    """Return ``decode(saved, type=kind)``; raise `LocalProtocolError` if it fails."""
    try:
        return decode(saved, type=kind)
    except (MsgspecError, ValueError, RemoteProtocolError) as error:
        reason = f"the saved data are damaged ({error}): restart the node without them"
        raise LocalProtocolError(reason) from error
