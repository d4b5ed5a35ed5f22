"""The peer wire protocol: the messages between two peers, and their encoding.

What it shows: a whole download is a dozen small messages, and only one carries content.
Source: BEP 3 (peer messages), BEP 6 (fast extension), BEP 10 (extension protocol), BEP
52 (hashes).
Message and field names follow the BEPs: a `Piece` carries a block of a piece.
Read next: ``pieces.py``.
"""

import re
import struct
from typing import Annotated, Any, ClassVar, Literal, Self

from msgspec import Meta
from msgspec.structs import astuple, replace

from p2pkit.core import FrameTooLarge, Framing, Message, RemoteProtocolError, Settings

# A peer's settings: its strategies, by name, and its limits.

Picking = Literal["rarest-first", "random", "in-order"]

Choking = Literal["tit-for-tat", "generous", "free-rider"]

Version = Literal["v1", "v2", "hybrid"]

Seconds = Annotated[float, Meta(gt=0)]
MAX_PEERS = 500
"""Hard limit on one peer's connections, regardless of its settings."""


class BitTorrentConfig(Settings, frozen=True, kw_only=True):
    """Settings of a BitTorrent peer."""

    # Piece selection: ``rarest-first``, ``random``, or ``in-order`` for streaming
    picking: Picking = "rarest-first"
    # Choking algorithm: ``tit-for-tat``, ``generous`` (round robin), ``free-rider``
    choking: Choking = "tit-for-tat"
    # Peers unchoked at a time, including one optimistic unchoke (4 in BEP 3)
    slots: Annotated[int, Meta(ge=1, le=100)] = 4
    # Choking interval (10 s in BEP 3); an optimistic unchoke lasts three rounds
    round_s: Seconds = 10.0
    # Whether to connect to peers learned from others; if not, only the initial contacts
    # are used, as in a cluster with a fixed topology
    grow: bool = True
    # Maximum connected peers
    max_peers: Annotated[int, Meta(ge=1, le=MAX_PEERS)] = 50
    # Maximum outstanding requests per peer, unless it advertises fewer. High, because
    # some clients answer all queued requests in one burst every half second.
    max_requests: Annotated[int, Meta(ge=1, le=2000)] = 500
    # Upload limit in bytes/s; 0 for none. A limit slightly below the link's capacity
    # keeps our own requests from being delayed.
    max_upload: Annotated[float, Meta(ge=0)] = 0.0
    # Target response time for a block; slower responses shorten the request pipeline
    queue_s: Seconds = 1.0
    # Timeout after which a silent peer's outstanding blocks are requested from others
    # (a minute in BEP 3)
    patience_s: Seconds = 60.0
    announce: str = ""  # the tracker URL for torrents that this peer creates
    # The format of created torrents: ``v1`` (all clients), ``v2`` or ``hybrid``
    version: Version = "v1"

    def fitted(self, *, links: int, one_host: bool) -> Self:
        """Return settings that keep a given topology and allow for all its links."""
        most = max(self.max_peers, min(links, MAX_PEERS))
        return self.of(self, grow=self.grow and not links, max_peers=most)


class Handshake(Message, frozen=True, gc=False):
    """The first message in each direction: infohash, peer id and extension bits."""

    infohash: bytes
    peer_id: bytes
    reserved: bytes = bytes.fromhex("0000000000100004")  # BEP 10 and BEP 6

    @property
    def has_dht(self) -> bool:
        """Whether the sender runs a DHT node, whose port it sends next."""
        return bool(self.reserved[7] & 0x01)

    def with_extensions(self, *, dht: bool, hashes: bool) -> Self:
        """Return a copy with the DHT (BEP 5) and version 2 (BEP 52) bits set."""
        last = self.reserved[7] | 0x01 * dht | 0x10 * hashes
        return replace(self, reserved=self.reserved[:7] + bytes([last]))


class Secret(Message, frozen=True, gc=False):
    """A local message from a node to its own framing, to start a key exchange.

    `names` are the infohashes, 20 bytes each; `chance` is random key and padding data.
    """

    names: bytes = b""
    chance: bytes = b""
    ASKED: ClassVar[bytes] = b"\xffsecret"

    @classmethod
    def read(cls, payload: bytes) -> Self | None:
        """Decode a `Secret` from a payload; return None if it is not one."""
        if not payload.startswith(cls.ASKED):
            return None
        body = payload[len(cls.ASKED) + 1 :]
        end = sum(payload[len(cls.ASKED) :][:1])
        return cls(body[:end], body[end:])

    def payload(self) -> bytes:
        """Return the encoded message."""
        return self.ASKED + bytes([len(self.names)]) + self.names + self.chance


class KeepAlive(Message, frozen=True, gc=False):
    """An empty message, sent every two minutes to keep the connection open."""


class Choke(Message, frozen=True, gc=False):
    """The sender will not serve the receiver's requests for now."""


class Unchoke(Message, frozen=True, gc=False):
    """The sender will serve the receiver's requests."""


class Interested(Message, frozen=True, gc=False):
    """The receiver has pieces that the sender lacks."""


class NotInterested(Message, frozen=True, gc=False):
    """The receiver no longer has pieces that the sender lacks."""


class Have(Message, frozen=True, gc=False):
    """The sender has downloaded and verified a piece."""

    index: int


class Bitfield(Message, frozen=True, gc=False):
    """The sender's pieces, sent after the handshake; the highest bit is piece 0."""

    bits: bytes


class Request(Message, frozen=True, gc=False):
    """A request for one block of a piece."""

    index: int
    begin: int
    length: int


class Piece(Message, frozen=True, gc=False):
    """A block of a piece."""

    index: int
    begin: int
    block: bytes


class Cancel(Message, frozen=True, gc=False):
    """The cancellation of a request, because the block arrived from another peer."""

    index: int
    begin: int
    length: int


class Port(Message, frozen=True, gc=False):
    """The UDP port of the sender's Mainline DHT node (BEP 5)."""

    port: int


class SuggestPiece(Message, frozen=True, gc=False):
    """An advisory hint to request a piece (BEP 6, as are the next four)."""

    index: int


class HaveAll(Message, frozen=True, gc=False):
    """A replacement for the bitfield: the sender is a seeder."""


class HaveNone(Message, frozen=True, gc=False):
    """A replacement for the bitfield: the sender has no pieces."""


class RejectRequest(Message, frozen=True, gc=False):
    """The sender will not serve this request."""

    index: int
    begin: int
    length: int


class AllowedFast(Message, frozen=True, gc=False):
    """Permission to request this piece even while choked."""

    index: int


class _HashRange(Message, frozen=True, gc=False):
    root: bytes
    base: int
    index: int
    length: int
    proofs: int


class HashRequest(_HashRange, frozen=True, gc=False):
    """A request for hashes of a file's Merkle tree, with `proofs` proof levels.

    It asks for `length` hashes from `index` on, at level `base` (0 for blocks). From
    BEP 52, as are the next two.
    """


class Hashes(_HashRange, frozen=True, gc=False):
    """The requested hashes, followed by their proof hashes."""

    hashes: bytes


class HashReject(_HashRange, frozen=True, gc=False):
    """The sender will not serve this hash request."""


class Extended(Message, frozen=True, gc=False):
    """An extension message; `number` 0 is the extension handshake (BEP 10)."""

    number: int
    payload: bytes


# Wire format: a 68-byte handshake, then messages made of length, id and fields.

MESSAGE_TYPES: dict[int, type[Any]] = {
    0: Choke, 1: Unchoke, 2: Interested, 3: NotInterested, 4: Have, 5: Bitfield,
    6: Request, 7: Piece, 8: Cancel, 9: Port, 13: SuggestPiece, 14: HaveAll,
    15: HaveNone, 16: RejectRequest, 17: AllowedFast, 20: Extended, 21: HashRequest,
    22: Hashes, 23: HashReject,
}  # fmt: skip
"""The message types by their id on the wire; 10 to 12 were never assigned."""


def ends_in_bytes(kind: type[Message]) -> bool:
    """Return whether a message type ends in a variable-length byte field."""
    return kind in (Bitfield, Piece, Extended, Hashes)


def _struct_format(kind: type[Message]) -> struct.Struct:
    numbers = len(kind.__struct_fields__) - ends_in_bytes(kind)
    if issubclass(kind, _HashRange):
        return struct.Struct("!B32sIIII")
    size = {Port: "H", Extended: "B"}.get(kind, "I")
    return struct.Struct("!B" + size * numbers)


FORMATS = {kind: _struct_format(kind) for kind in MESSAGE_TYPES.values()}
"""Each message's layout: its id and fields, without the variable-length tail."""

HANDSHAKE_PREFIX = b"\x13BitTorrent protocol"

HANDSHAKE_BYTES = len(HANDSHAKE_PREFIX) + 8 + 20 + 20

MAX_MESSAGE_BYTES = 1 << 17
"""Maximum message size: a bitfield of a million pieces; a block is only 16 KiB."""

_WRITERS = {kind: (number, FORMATS[kind]) for number, kind in MESSAGE_TYPES.items()}
_READERS = {n: (x, FORMATS[x], ends_in_bytes(x)) for n, x in MESSAGE_TYPES.items()}


class PeerCodec:
    """Encodes and decodes peer wire messages, without their length prefix."""

    max_bytes = MAX_MESSAGE_BYTES

    def encode(self, message: Any) -> bytes:
        """Return the bytes of a message, without its length."""
        kind = message.__class__
        if isinstance(message, Handshake):
            return (
                HANDSHAKE_PREFIX + message.reserved + message.infohash + message.peer_id
            )
        if kind is KeepAlive:
            return b""
        if isinstance(message, Secret):
            return message.payload()
        number, head = _WRITERS[kind]
        fields = astuple(message)
        if fields and isinstance(fields[-1], bytes):
            return b"".join((head.pack(number, *fields[:-1]), fields[-1]))
        return head.pack(number, *fields)

    def decode(self, data: bytes) -> Message:
        """Decode the message in `data`.

        Raises `RemoteProtocolError` if its id is unknown or its length is wrong.
        """
        if not data:
            return KeepAlive()
        if data.startswith(HANDSHAKE_PREFIX) and len(data) == HANDSHAKE_BYTES:
            return Handshake(data[28:48], data[48:], data[20:28])
        if secret := Secret.read(data):
            return secret
        if data[0] not in _READERS:
            raise RemoteProtocolError("unknown message")
        kind, head, has_tail = _READERS[data[0]]
        if len(data) < head.size or (len(data) > head.size and not has_tail):
            raise RemoteProtocolError("malformed message")
        tail = (data[head.size :],) if has_tail else ()
        message: Message = kind(*head.unpack_from(data)[1:], *tail)
        return message


class PeerFraming(Framing):
    """Framing by a four-byte length prefix; the handshake has none.

    No per-stream state is needed: read as a length, the first bytes of a handshake
    would mean 323 MB, which no message has.
    """

    # The header of a full block at an aligned offset; captures resynchronize there.
    landmark = re.compile(rb"\0\0\x40\x09\x07\0.{5}[\0\x40\x80\xc0]\0", re.DOTALL)

    def wrap(self, payload: bytes) -> bytes:
        """Return the payload with its length prefix; a handshake is unchanged."""
        if payload.startswith(HANDSHAKE_PREFIX):
            return payload
        return b"".join((len(payload).to_bytes(4, "big"), payload))

    def split(self, buffer: bytearray) -> list[bytes]:
        """Take the complete messages off the front of `buffer`."""
        frames = []
        start = 0
        with memoryview(buffer) as view:
            while len(view) - start >= 4:
                length = int.from_bytes(view[start : start + 4], "big")
                begin = start + 4
                if view[start : start + 4] == HANDSHAKE_PREFIX[:4]:
                    begin = start
                    length = HANDSHAKE_BYTES
                if length > MAX_MESSAGE_BYTES:
                    reason = f"{length} bytes are no message between peers"
                    raise FrameTooLarge(reason)
                if begin + length > len(view):
                    break
                frames.append(bytes(view[begin : begin + length]))
                start = begin + length
        del buffer[:start]
        return frames
