"""The foundation: ids, contacts, messages, events, errors, settings and `Context`."""

from p2pkit.core.addresses import (  # isort: skip
    Address, Contact, Edge, ForbiddenTarget, Id, Targets, format_address, parse_address,
    short,
)  # fmt: skip
from p2pkit.core.context import (  # isort: skip
    BothContext, Context, Protocol, Rng, StreamContext, Timer,
)  # fmt: skip
from p2pkit.core.driver import Counters, Node, NodeState, Sighting, Tally, Tap

from p2pkit.core.errors import (  # isort: skip
    CaptureError, ClusterError, ControlLost, CrashWarning, FrameTooLarge,
    InvariantViolated, LabError, LocalProtocolError, P2PError, PeerUnreachable,
    ProtocolError, RemoteProtocolError, RequestTimeout, SpawnFailed, TransportError,
    brief,
)  # fmt: skip
from p2pkit.core.events import (  # isort: skip
    Crashed, Delivered, Dropped, Event, Finished, Heard, Joined, NoSocketLeft,
    Operation, Recent, Record, Step, message_id, require_payload,
)  # fmt: skip
from p2pkit.core.links import Hello, Links

from p2pkit.core.message import (  # isort: skip
    Codec, Framing, LengthPrefix, Message, MsgpackCodec, Settings,
)  # fmt: skip
from p2pkit.core.context import NO_TIMER as NO_TIMER  # internal
from p2pkit.core.errors import validate as validate  # internal
from p2pkit.core.requests import Requests

__all__ = [
    "Address", "BothContext", "CaptureError", "ClusterError", "Codec", "Contact",
    "Context", "ControlLost", "Counters", "CrashWarning", "Crashed", "Delivered",
    "Dropped", "Edge", "Event", "Finished", "ForbiddenTarget", "FrameTooLarge",
    "Framing", "Heard", "Hello", "Id", "InvariantViolated", "Joined", "LabError",
    "LengthPrefix", "Links", "LocalProtocolError", "Message", "MsgpackCodec",
    "NoSocketLeft", "Node", "NodeState", "Operation", "P2PError", "PeerUnreachable",
    "Protocol", "ProtocolError", "Recent", "Record", "RemoteProtocolError",
    "RequestTimeout", "Requests", "Rng", "Settings", "Sighting", "SpawnFailed", "Step",
    "StreamContext", "Tally", "Tap", "Targets", "Timer", "TransportError", "brief",
    "format_address", "message_id", "parse_address", "require_payload", "short",
]  # fmt: skip
