"""Messages: what two peers say to each other about one torrent, and their bytes.

What it shows: a whole download is a dozen small messages, and only one carries content.
Source: BEP 3 (peer messages), BEP 6 (fast extension), BEP 10 (extension protocol), BEP
52 (hashes).
Names of messages and fields are theirs: a `Piece` carries a block of a piece.
Read next: ``pieces.py``.
"""

from __future__ import annotations

import re
import struct
from typing import Annotated, Any, ClassVar, Literal, Self

from msgspec import Meta
from msgspec.structs import astuple, replace

from p2pkit.core import FrameTooLarge, Message, RemoteProtocolError, Settings

# Settings of a peer: its strategies, each a word, and its bounds.

Picking = Literal["rarest-first", "random", "in-order"]

Choking = Literal["tit-for-tat", "generous", "free-rider"]

Version = Literal["v1", "v2", "hybrid"]

Seconds = Annotated[float, Meta(gt=0)]
MOST_PEERS = 500
"""Links that one peer may have, whatever its settings say."""


class BitTorrentConfig(Settings, frozen=True, kw_only=True):
    """Settings of a BitTorrent peer."""

    # Which piece to begin next: ``rarest-first``, ``random``, or ``in-order`` for who
    # watches while it comes
    picking: Picking = "rarest-first"
    # Whom to give to: ``tit-for-tat``, ``generous`` (to all in turn), ``free-rider``
    choking: Choking = "tit-for-tat"
    # Peers that are given to at a time, one of them on trial (4 in BEP 3)
    slots: Annotated[int, Meta(ge=1, le=100)] = 4
    # How often that is decided anew (10 s in BEP 3); the trial takes three rounds
    round_s: Seconds = 10.0
    # Whether to call peers that others name; if not, we keep to those we were told of
    # when we began, as where a cluster has a topology
    grow: bool = True
    # Peers that we are linked to at most
    max_peers: Annotated[int, Meta(ge=1, le=MOST_PEERS)] = 50
    # Blocks that one peer may owe us at most, if it does not say less: some send once
    # in half a second, and then all that they owe
    max_requests: Annotated[int, Meta(ge=1, le=2000)] = 500
    # What to give at most, in bytes/s; 0 for no limit. A little less than the line
    # carries lets our requests through at once.
    max_upload: Annotated[float, Meta(ge=0)] = 0.0
    # How long a block may take to come before we have asked for too many at once
    queue_s: Seconds = 1.0
    # How long a peer may owe us blocks and send none until others are asked for them (a
    # minute in BEP 3)
    patience_s: Seconds = 60.0
    announce: str = ""  # the address of a tracker, for torrents that this peer makes
    # Which version they are of: ``v1``, which all clients know, ``v2`` or ``hybrid``
    version: Version = "v1"

    def fitted(self, *, links: int, one_host: bool) -> Self:
        """Return settings that keep a given topology and allow for all its links."""
        most = max(self.max_peers, min(links, MOST_PEERS))
        return self.of(self, grow=self.grow and not links, max_peers=most)


class Handshake(Message, frozen=True, gc=False):
    """First on a stream, both ways: which torrent, who we are, what else we speak."""

    infohash: bytes
    peer_id: bytes
    reserved: bytes = bytes.fromhex("0000000000100004")  # BEP 10 and BEP 6

    @property
    def has_dht(self) -> bool:
        """Whether whoever says it has a node of the DHT too, and names it next."""
        return bool(self.reserved[7] & 0x01)

    def speaking(self, *, dht: bool, hashes: bool) -> Self:
        """Return it with the bits of the DHT (BEP 5) and of version 2 (BEP 52)."""
        last = self.reserved[7] | 0x01 * dht | 0x10 * hashes
        return replace(self, reserved=self.reserved[:7] + bytes([last]))


class Secret(Message, frozen=True, gc=False):
    """Between a peer and its own end of a stream: what an encrypted one begins with.

    `names`: those of the torrent, 20 bytes each. `chance`: for a key and padding.
    """

    names: bytes = b""
    chance: bytes = b""
    ASKED: ClassVar[bytes] = b"\xffsecret"

    @classmethod
    def read(cls, payload: bytes) -> Self | None:
        """Return the one in a payload, if there is one."""
        if not payload.startswith(cls.ASKED):
            return None
        said, end = payload[len(cls.ASKED) + 1 :], sum(payload[len(cls.ASKED) :][:1])
        return cls(said[:end], said[end:])

    def payload(self) -> bytes:
        """Return the bytes of it."""
        return self.ASKED + bytes([len(self.names)]) + self.names + self.chance


class KeepAlive(Message, frozen=True, gc=False):
    """Nothing, said every two minutes so that the stream stays open."""


class Choke(Message, frozen=True, gc=False):
    """You get nothing from us for now."""


class Unchoke(Message, frozen=True, gc=False):
    """Ask, and you will be given."""


class Interested(Message, frozen=True, gc=False):
    """You have pieces that we lack."""


class NotInterested(Message, frozen=True, gc=False):
    """You have none any more."""


class Have(Message, frozen=True, gc=False):
    """We have one more piece, and its hash is right."""

    index: int


class Bitfield(Message, frozen=True, gc=False):
    """Right after the handshake: the pieces we have, the first in the highest bit."""

    bits: bytes


class Request(Message, frozen=True, gc=False):
    """Send us this block."""

    index: int
    begin: int
    length: int


class Piece(Message, frozen=True, gc=False):
    """A block of a piece."""

    index: int
    begin: int
    block: bytes


class Cancel(Message, frozen=True, gc=False):
    """That block has come from somebody else."""

    index: int
    begin: int
    length: int


class Port(Message, frozen=True, gc=False):
    """Our node of the Mainline DHT is at this UDP port (BEP 5)."""

    port: int


class SuggestPiece(Message, frozen=True, gc=False):
    """Ask for that piece: a hint that may be ignored (BEP 6, like those below)."""

    index: int


class HaveAll(Message, frozen=True, gc=False):
    """Instead of a bitfield: we are a seeder."""


class HaveNone(Message, frozen=True, gc=False):
    """Instead of a bitfield: we have just begun."""


class RejectRequest(Message, frozen=True, gc=False):
    """That block will not come."""

    index: int
    begin: int
    length: int


class AllowedFast(Message, frozen=True, gc=False):
    """You may have this piece even while we choke you."""

    index: int


class HashRequest(Message, frozen=True, gc=False):
    """Send us hashes of a file's tree, and how they lead up, for `proofs` levels.

    `base`: their level; 0 for blocks. From `index` on, `length` of them (BEP 52, like
    those below).
    """

    root: bytes
    base: int
    index: int
    length: int
    proofs: int


class Hashes(Message, frozen=True, gc=False):
    """The hashes that you asked for, and the proofs after them."""

    root: bytes
    base: int
    index: int
    length: int
    proofs: int
    hashes: bytes


class HashReject(Message, frozen=True, gc=False):
    """Those hashes will not come."""

    root: bytes
    base: int
    index: int
    length: int
    proofs: int


class Extended(Message, frozen=True, gc=False):
    """A message of an extension; `number` 0 says which there are (BEP 10)."""

    number: int
    payload: bytes


# The wire: a handshake of 68 bytes, then messages of length, number and fields.

NUMBERS: dict[int, type[Any]] = {
    0: Choke, 1: Unchoke, 2: Interested, 3: NotInterested, 4: Have, 5: Bitfield,
    6: Request, 7: Piece, 8: Cancel, 9: Port, 13: SuggestPiece, 14: HaveAll,
    15: HaveNone, 16: RejectRequest, 17: AllowedFast, 20: Extended, 21: HashRequest,
    22: Hashes, 23: HashReject,
}  # fmt: skip
"""What each message is called by on the wire; 10 to 12 were never given away."""


def ends_in_bytes(kind: type[Message]) -> bool:
    """Tell whether the last field of a message is as long as the rest of it."""
    return kind in (Bitfield, Piece, Extended, Hashes)


def _format(kind: type[Message]) -> struct.Struct:
    numbers = len(kind.__struct_fields__) - ends_in_bytes(kind)
    if kind in (HashRequest, Hashes, HashReject):
        return struct.Struct("!B32sIIII")
    size = {Port: "H", Extended: "B"}.get(kind, "I")
    return struct.Struct("!B" + size * numbers)


FORMATS = {kind: _format(kind) for kind in NUMBERS.values()}
"""The number of a message, and its fields but for bytes at the end."""

OPENING = b"\x13BitTorrent protocol"

HANDSHAKE_BYTES = len(OPENING) + 8 + 20 + 20

MAX_MESSAGE_BYTES = 1 << 17
"""Longest message taken: a bitfield of a million pieces; a block is 16 KiB."""

_WRITERS = {kind: (number, FORMATS[kind]) for number, kind in NUMBERS.items()}

_READERS = {
    number: (kind, FORMATS[kind], ends_in_bytes(kind))
    for number, kind in NUMBERS.items()
}


class PeerCodec:
    """Turns messages into number and fields, and back."""

    max_bytes = MAX_MESSAGE_BYTES

    def encode(self, message: Any) -> bytes:
        """Return the bytes of a message, without its length."""
        kind = message.__class__
        if isinstance(message, Handshake):
            return OPENING + message.reserved + message.infohash + message.peer_id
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
        """Return the message in `data`.

        Raises `RemoteProtocolError` if its number is unknown, or it is too short or too
        long.
        """
        if not data:
            return KeepAlive()
        if data.startswith(OPENING) and len(data) == HANDSHAKE_BYTES:
            return Handshake(data[28:48], data[48:], data[20:28])
        if secret := Secret.read(data):
            return secret
        if data[0] not in _READERS:
            raise RemoteProtocolError("unknown message")
        kind, head, is_open = _READERS[data[0]]
        if len(data) < head.size or (len(data) > head.size and not is_open):
            raise RemoteProtocolError("malformed message")
        fields = head.unpack_from(data)[1:]
        if is_open:
            fields = (*fields, data[head.size :])
        message: Message = kind(*fields)
        return message


class PeerFraming:
    """Each message follows its length, four bytes; the handshake has none.

    A stream need not be remembered: read as a length, the first bytes of a handshake
    would announce 323 MB.
    """

    # The header of a full block at an aligned offset; captures resynchronize there.
    landmark = re.compile(rb"\0\0\x40\x09\x07\0.{5}[\0\x40\x80\xc0]\0", re.DOTALL)

    def start(self) -> Self:
        """Return this framing: every stream is cut alike."""
        return self

    def wrap(self, payload: bytes) -> bytes:
        """Return the length and the payload, or the handshake as it is."""
        if payload.startswith(OPENING):
            return payload
        return b"".join((len(payload).to_bytes(4, "big"), payload))

    def split(self, buffer: bytearray) -> list[bytes]:
        """Take the complete messages off the front of `buffer`."""
        found, start = [], 0
        with memoryview(buffer) as view:
            while len(view) - start >= 4:
                length = int.from_bytes(view[start : start + 4], "big")
                begin = start + 4
                if view[start : start + 4] == OPENING[:4]:
                    begin, length = start, HANDSHAKE_BYTES
                if length > MAX_MESSAGE_BYTES:
                    reason = f"{length} bytes are no message between peers"
                    raise FrameTooLarge(reason)
                if begin + length > len(view):
                    break
                found.append(bytes(view[begin : begin + length]))
                start = begin + length
        del buffer[:start]
        return found
