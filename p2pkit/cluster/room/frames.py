"""What a room and a guest say to each other, and the bounds on it.

The guest begins with `Hello`. The room then sends *inputs*, and the guest replies to
each with one `Answer`, in order. Neither end trusts the other: a frame is typed
MessagePack behind its length, and its values are written by ``values.py``.

A *session* is the time of one `Guest`, which may span several connections. After a gap
in the network the guest says hello again, and gets the `Start` of the node that it has.
What was under way is lost, as datagrams are; the guest sets its timers again.

A *cause* is the number by which both ends refer to a call or a receipt, so that the
projector can follow a call through a laptop; see `cluster.telemetry.causes`. The room's
are multiples of 4, the guest's lie between them, and a timer adds `VIA_TIMER`.
"""

import asyncio
from collections.abc import Callable
from typing import Annotated, Any, Literal

import msgspec
from msgspec import Meta

from p2pkit.core import FrameTooLarge
from p2pkit.untrusted.effects import (
    Data,
    Effect,
    Emitted,
    Name,
    Number,
    Peer,
    Sent,
    Text,
    TimerCanceled,
    TimerSet,
)

MAX_FRAME_BYTES = 512 << 10
MAX_HELLO_BYTES = 32 << 10

MAX_VALUE_BYTES = 64 << 10
"""Maximum size of an event, a result, a call's arguments, or a part of a `Report`."""

MAX_OUTPUTS = 1_000
MAX_OUTPUT_BYTES = 256 << 10
"""Maximum number and size of the messages and events in answer to one input."""

MAX_EFFECTS = 8 * MAX_OUTPUTS
"""Maximum effects of one answer, which include its timers and changes of cause."""

MAX_TIMERS = 1_000
MAX_DELAY_S = 1e7
MAX_CALLS = 256  # that a guest has begun, and that have not ended
MAX_WAITS = 256  # in each list of what is due; further ones are left out

HEARTBEAT_S = 1.0
SILENT_HEARTBEATS = 5
"""A guest that answers nothing for this many heartbeats counts as down."""

CLOSED = "the lecturer has closed the room"
"""The one reason for a dismissal after which no guest can come back."""

CAUSE_STEP = 4
_LENGTH_BYTES = 4

Value = Annotated[bytes, Meta(max_length=MAX_VALUE_BYTES)]
Delay = Annotated[float, Meta(ge=-MAX_DELAY_S, le=MAX_DELAY_S)]
Token = Annotated[bytes, Meta(max_length=64)]
Verb = Annotated[str, Meta(pattern=r"\A[^\W\d_]\w{0,59}\Z")]
Waits = Annotated[list[tuple[Number, Delay]], Meta(max_length=MAX_WAITS)]


class Hello(msgspec.Struct, frozen=True):
    """A guest's request for a seat. Later versions must keep the first two fields."""

    code: Name
    version: Name
    name: Name = ""
    token: Token = b""  # identifies her laptop
    messages: dict[Name, Text] = {}  # see `admission.messages_of`
    session: Token = b""  # random; a guest without one cannot come back after a gap
    is_back: bool = False  # the session has had a seat, and asks for no other
    process: Token = b""  # random, and the same for all guests of one kernel
    replaces: Token = b""  # an earlier session of this laptop, which gives up its seat


class Frame(msgspec.Struct, frozen=True, tag=True, array_like=True):
    """The base class of all later frames."""


# From the room to a guest.


class Dismissed(Frame, frozen=True):
    """The last frame of a connection. Later versions must keep it as it is."""

    reason: Text
    is_expected: bool = False  # the guest has brought it about, and needs no warning


class Suspended(Frame, frozen=True):
    """The last frame to a guest that was silent, and that may come back."""

    reason: Text


class HandoverPart(Frame, frozen=True):
    """A part of what the seat has stored, for the next `Start`; see ``handover.py``."""

    data: Value


class Start(Frame, frozen=True):
    """Make a new node of the guest's class, unless it has the node of this `life`."""

    me: Value
    settings: Data
    seed: Number
    epoch_s: float
    nodes: Number
    life: Number = 0  # counts her nodes, from 1


class Deliver(Frame, frozen=True):
    """A message has arrived at the seat."""

    sender: Peer
    data: Data


class Fire(Frame, frozen=True):
    """A timer is due."""

    timer: Number


class Call(Frame, frozen=True):
    """Call a method for the lecturer or her cluster."""

    call: Number
    verb: Verb
    arguments: Data  # the positional ones and the keywords


class Granted(Frame, frozen=True):
    """Make the call that the guest has asked for with this `request`."""

    call: Number
    request: Number


class Declined(Frame, frozen=True):
    """The call that the guest has asked for cannot be made."""

    request: Number
    reason: Text


class Halt(Frame, frozen=True):
    """The node is dead; the guest keeps its seat."""


class Notice(Frame, frozen=True):
    """A warning for the student."""

    text: Text


class Roster(Frame, frozen=True):
    """The name and contact of each node that has changed, by its index."""

    nodes: Data


class Heartbeat(Frame, frozen=True):
    """Asks for a sign of life."""

    wants_report: bool = False  # of all changes, ahead of the answer


NodeTask = Deliver | Fire | Call | Granted
Task = NodeTask | HandoverPart | Start | Declined | Halt | Notice | Roster | Heartbeat


class Input(Frame, frozen=True):
    """A task for the guest, with the seat's clocks and cause when it arose."""

    task: Task
    now_s: float = 0.0
    monotonic_s: float = 0.0
    cause: Number = 0


# From a guest to the room.


class WorksFor(Effect, frozen=True, tag=6):
    """The effects that follow have this cause."""

    cause: Number


class Woken(Effect, frozen=True, tag=7):
    """The present cause has woken work for another; `cause` now stands for both."""

    cause: Number
    own: Number
    kind: Literal["task", "stated"]


class Returned(Effect, frozen=True, tag=8):
    """A call has ended, with a value or with the class name and text of an error."""

    call: Number
    value: Value = b""
    error: tuple[Name, Text] | None = None


GuestEffect = Sent | TimerSet | TimerCanceled | Emitted | WorksFor | Woken | Returned


class Answer(Frame, frozen=True):
    """What a node has done for one input, and what it still waits for."""

    effects: Annotated[list[GuestEffect], Meta(max_length=MAX_EFFECTS)] = []
    is_rejected: bool = False  # the node has refused the message as invalid
    # The causes of its running methods
    running: Annotated[list[Number], Meta(max_length=MAX_WAITS)] = []
    # By timer, the causes that it serves in place of its own; see `share_timer`
    shared: Annotated[dict[Number, Waits], Meta(max_length=MAX_TIMERS)] = {}
    # The causes of its timers and tasks that may send for any call
    standing: Annotated[list[Number], Meta(max_length=MAX_WAITS)] = []


class Report(Frame, frozen=True):
    """The parts of a node's state that have changed, for the view and the oracles."""

    edges: Value = b""
    details: Value = b""
    look: Value = b""


class Request(Frame, frozen=True):
    """Asks the room to call the guest's node, so that the projector draws the call."""

    request: Number
    verb: Verb
    arguments: Value  # for the history


class Leave(Frame, frozen=True):
    """The guest gives up its seat."""


class Busy(Frame, frozen=True):
    """The guest's class has been handling one input for seconds."""


class Ended(Frame, frozen=True):
    """The guest's node has ended for good; the seat stays hers."""

    absence: Literal["crashed", "left"]


_FromGuest = Answer | Report | Request | Leave | Busy | Ended

decode_hello = msgspec.msgpack.Decoder(Hello).decode
decode_from_guest = msgspec.msgpack.Decoder(_FromGuest).decode
decode_from_room = msgspec.msgpack.Decoder(Input | Dismissed | Suspended).decode

UNDECODABLE = (msgspec.MsgspecError, UnicodeDecodeError, RecursionError)
"""What `read_frame` raises for bytes that are no frame."""


def pack(frame: Frame | Hello) -> bytes:
    """Return a frame as it is written to the connection."""
    data = msgspec.msgpack.encode(frame)
    return len(data).to_bytes(_LENGTH_BYTES) + data


async def read_frame[T](
    reader: asyncio.StreamReader,
    decode: Callable[[Any], T],
    max_bytes: int = MAX_FRAME_BYTES,
) -> tuple[T, int]:
    """Return the next frame and its size; raise `EOFError` at the end."""
    size_bytes = int.from_bytes(await reader.readexactly(_LENGTH_BYTES))
    if size_bytes > max_bytes:
        reason = f"a frame of {size_bytes:,} bytes exceeds the limit of {max_bytes:,}"
        raise FrameTooLarge(reason)
    return decode(await reader.readexactly(size_bytes)), size_bytes
