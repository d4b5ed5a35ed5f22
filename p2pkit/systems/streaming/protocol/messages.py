"""Messages and settings of live streaming.

No message carries a time of day: ages and durations mean the same on every clock.
"""

from typing import Annotated, Literal

from msgspec import Meta, Struct

from p2pkit.core import Message, MsgpackCodec
from p2pkit.protocols.hyparview.messages import HyParViewConfig, Seconds, codec_with

CHUNKS = 16
"""Chunks per segment. A set of chunks is a bitmask, with bit i for chunk i."""

FULL_MASK = (1 << CHUNKS) - 1
HASH_BYTES = 16

WINDOW = 16
"""Number of segments that a node keeps."""

BACKLOG = 3
"""Segments that a new viewer starts with: a player needs three (RFC 8216, 6.3.3)."""

MAX_SEGMENT_BYTES = 16 << 20
MAX_SEGMENT_S = 60.0
MAX_DEPTH = 64

Number = Annotated[int, Meta(ge=0, le=1 << 48)]
Index = Annotated[int, Meta(ge=0, lt=CHUNKS)]
Mask = Annotated[int, Meta(ge=0, le=FULL_MASK)]
Route = Annotated[tuple[int, ...], Meta(max_length=MAX_DEPTH)]


class Header(Struct, frozen=True, array_like=True):
    """The signed metadata of a segment; an empty segment ends the stream."""

    key: bytes  # the source's public key, which identifies the stream
    number: Number
    duration_s: Annotated[float, Meta(gt=0, le=MAX_SEGMENT_S)]
    size: Annotated[int, Meta(ge=0, le=MAX_SEGMENT_BYTES)]
    hashes: Annotated[bytes, Meta(max_length=CHUNKS * HASH_BYTES)]
    stripes: Annotated[int, Meta(ge=0, le=CHUNKS)]  # how many trees; 0 for a mesh
    init_bytes: Number = 0  # length of the leading MP4 initialization section
    follows_gap: bool = False
    target_s: Annotated[int, Meta(ge=0, le=int(MAX_SEGMENT_S))] = 0  # of the camera


class Announce(Message, frozen=True):
    """The announcement of a new segment; `age_s` is the time relays have held it."""

    header: Header
    signature: bytes
    age_s: Annotated[float, Meta(ge=0, le=1e9)] = 0.0


class Branches(Struct, frozen=True, array_like=True):
    """A node's position in each of the trees."""

    # By stripe, the nodes from the source down to the sender; empty if disconnected
    routes: Annotated[tuple[Route, ...], Meta(max_length=CHUNKS)]
    children: Number  # in all trees together
    slots: Number  # children that its upload can serve
    wanted: Mask  # stripes that the receiver is to push to it


class BufferMap(Message, frozen=True):
    """Bitmasks of the chunks held, per segment from `first`; also a keepalive."""

    first: Number
    masks: Annotated[tuple[Mask, ...], Meta(max_length=WINDOW)]
    needed: Number  # the sender needs no segment before this one
    branches: Branches | None = None

    def mask(self, number: int) -> int:
        index = number - self.first
        return self.masks[index] if 0 <= index < len(self.masks) else 0

    def lacking(self, number: int) -> int:
        return FULL_MASK & ~self.mask(number) if number >= self.needed else 0


class Pull(Message, frozen=True):
    """A request for a chunk."""

    number: Number
    index: Index


class Busy(Message, frozen=True):
    """The rejection of a `Pull`: request the chunk from another peer."""

    number: Number
    index: Index


class Chunk(Message, frozen=True):
    """One sixteenth of a segment; `show` is a prefix of the source's key."""

    show: bytes
    number: Number
    index: Index
    data: bytes


CODEC = MsgpackCodec(
    *codec_with(Announce, BufferMap, Pull, Busy, Chunk).types,
    max_bytes=MAX_SEGMENT_BYTES // CHUNKS + 100,
)

Strategy = Literal["mesh", "trees"]


class StreamConfig(HyParViewConfig, frozen=True, kw_only=True):
    """Settings of a source or viewer, in addition to those of its overlay.

    Parameters
    ----------
    way, stripes : {"mesh", "trees"}, int
        The distribution strategy, and the number of trees. Viewers follow the source.
    copies : float
        Mean number of neighbors to which the source first sends each chunk.
    upload : float, optional
        Maximum upload rate in bytes per second. Default: 100 Mbit/s.
    round_s : float
        Seconds between two buffer maps.
    patience_s : float
        Timeout for a silent neighbor or a requested chunk.
    buffer_s : float
        Seconds that a viewer waits before it plays its first segment.
    deadline_s : float
        A segment is skipped when its delivery takes this much longer than its duration.
    key : str
        The source's key in hexadecimal. Without it a viewer follows the first source it
        discovers, and another one only after that has fallen silent.
    """

    active: Annotated[int, Meta(ge=1, le=64)] = 8
    way: Strategy = "mesh"
    stripes: Literal[1, 2, 4, 8, 16] = 8
    copies: Annotated[float, Meta(ge=1, le=64)] = 1.0
    upload: Annotated[float, Meta(ge=1, le=1e10)] | None = None
    round_s: Seconds = 0.2
    patience_s: Seconds = 2.0
    buffer_s: Annotated[float, Meta(ge=0)] = 1.0
    deadline_s: Seconds = 5.0
    key: Annotated[str, Meta(pattern="^([0-9a-fA-F]{64})?$")] = ""
