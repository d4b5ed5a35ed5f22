"""What a free seat has stored, on its way to the student who takes the seat.

It comes only from the room's own class. Nothing that a guest stores is handed on.
"""

from typing import Any, NamedTuple

from p2pkit.core import LocalProtocolError, Protocol
from p2pkit.core.state import state_of

MAX_HANDOVER_BYTES = 16 << 20


class Handover(NamedTuple):
    """The result of a node's ``save``, or else the dict that its `State` names."""

    saved: bytes = b""
    attribute: str = ""
    values: dict[Any, Any] | None = None


def handover_of(protocol: Any, saved: bytes | None) -> Handover | None:
    """Return what a node has stored, if anything."""
    if saved:
        return Handover(saved)
    state = state_of(type(protocol))
    if state is None or not isinstance(state.keys, str):
        return None
    values = getattr(protocol, state.keys, None)
    if values and isinstance(values, dict):
        return Handover(attribute=state.keys, values=dict(values))
    return None


def take_over(protocol: Any, handover: Handover) -> None:
    """Put a handover into a new node; raise `LocalProtocolError` if it has no place."""
    kind = type(protocol)
    if handover.saved:
        if getattr(kind, "restore", Protocol.restore) is Protocol.restore:
            reason = f"{kind.__name__} has no method restore, as the room's class has"
            raise LocalProtocolError(reason)
        protocol.restore(handover.saved)
        return
    state = state_of(kind)
    if state is None or state.keys != handover.attribute:  # it may mean other things
        reason = (
            f"{kind.__name__} does not have State(keys={handover.attribute!r}) in its "
            "description, as the room's class has"
        )
        raise LocalProtocolError(reason)
    values = getattr(protocol, handover.attribute, None)
    if not isinstance(values, dict):
        reason = (
            f"{kind.__name__} has no dict self.{handover.attribute}, as the room's "
            "class has"
        )
        raise LocalProtocolError(reason)
    values.update(handover.values or {})
