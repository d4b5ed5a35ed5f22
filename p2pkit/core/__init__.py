"""What a protocol is written with: `Context`, ids, messages, events and settings."""

from typing import TYPE_CHECKING

from p2pkit.core.addresses import (
    Address,
    Contact,
    Edge,
    ForbiddenTarget,
    Id,
    Targets,
    format_address,
    parse_address,
    short,
)
from p2pkit.core.causes import (
    as_maintenance,
    as_queue_worker,
    current_cause,
    working_for,
)
from p2pkit.core.context import NO_TIMER as NO_TIMER  # internal
from p2pkit.core.context import (
    BothContext,
    Context,
    Protocol,
    Rng,
    StreamContext,
    Timer,
)
from p2pkit.core.delivery import message_id, require_payload
from p2pkit.core.driver import Counters, Node, NodeState, Observation, Tally, Tap
from p2pkit.core.errors import (
    CaptureError,
    ClusterError,
    ControlLost,
    CrashWarning,
    FrameTooLarge,
    InvariantViolated,
    LabError,
    LocalProtocolError,
    P2PError,
    PeerUnreachable,
    ProtocolError,
    RemoteProtocolError,
    RequestTimeout,
    SpawnFailed,
    TransportError,
    brief,
)
from p2pkit.core.errors import validate as validate  # internal
from p2pkit.core.events import (
    Crashed,
    Delivered,
    Dropped,
    Event,
    Finished,
    Heard,
    Joined,
    NoSocketLeft,
    Record,
    Step,
)
from p2pkit.core.links import Hello, Links
from p2pkit.core.message import (
    Codec,
    Framing,
    LengthPrefix,
    Message,
    MsgpackCodec,
    Reply,
    Request,
    Settings,
)
from p2pkit.core.operations import Operation
from p2pkit.core.recent import Recent
from p2pkit.core.requests import Requests
from p2pkit.core.tasks import cancelled_error
from p2pkit.core.waiting import Lock
from p2pkit.introspection import sources

if TYPE_CHECKING:
    import asyncio

    CancelledError = asyncio.CancelledError
    """Raised where a canceled call waits; it is asyncio's own class."""

__all__ = [
    "Address",
    "BothContext",
    "CaptureError",
    "ClusterError",
    "Codec",
    "Contact",
    "Context",
    "ControlLost",
    "Counters",
    "CrashWarning",
    "Crashed",
    "Delivered",
    "Dropped",
    "Edge",
    "Event",
    "Finished",
    "ForbiddenTarget",
    "FrameTooLarge",
    "Framing",
    "Heard",
    "Hello",
    "Id",
    "InvariantViolated",
    "Joined",
    "LabError",
    "LengthPrefix",
    "Links",
    "LocalProtocolError",
    "Lock",
    "Message",
    "MsgpackCodec",
    "NoSocketLeft",
    "Node",
    "NodeState",
    "Observation",
    "Operation",
    "P2PError",
    "PeerUnreachable",
    "Protocol",
    "ProtocolError",
    "Recent",
    "Record",
    "RemoteProtocolError",
    "Reply",
    "Request",
    "RequestTimeout",
    "Requests",
    "Rng",
    "Settings",
    "SpawnFailed",
    "Step",
    "StreamContext",
    "Tally",
    "Tap",
    "Targets",
    "Timer",
    "TransportError",
    "as_maintenance",
    "as_queue_worker",
    "brief",
    "current_cause",
    "format_address",
    "message_id",
    "parse_address",
    "require_payload",
    "short",
    "working_for",
]  # fmt: skip

# As early as possible: the user may edit a module's file after importing it.
sources.start_recording()

if not TYPE_CHECKING:  # or type checkers would accept any name

    def __getattr__(name: str) -> type[BaseException]:
        if name == "CancelledError":  # on first use, since asyncio is slow to import
            return cancelled_error()
        reason = f"module {__name__!r} has no attribute {name!r}"
        raise AttributeError(reason)
