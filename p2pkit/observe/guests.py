"""What a room's guest is told by a function that needs a whole cluster."""

from p2pkit.core.errors import LocalProtocolError

NO_CLUSTER = (
    "this needs a whole cluster, and a guest has only her own node of the room: call "
    "watch(me) to see it, or look at the projector"
)


def refuse_guest(value: object, kind: type[Exception] = LocalProtocolError) -> None:
    """Raise `kind` if the value is a `Guest`, which most layers cannot import."""
    if hasattr(type(value), "_read_activity"):
        raise kind(NO_CLUSTER)
