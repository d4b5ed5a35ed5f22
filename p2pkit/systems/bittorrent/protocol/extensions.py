"""The extension protocol: additional messages, numbered by each peer.

What it shows: two extensions make an infohash sufficient. Peer exchange spreads
addresses, so one peer leads to all; metadata exchange sends the info dictionary. No
trust is needed, because a false dictionary has a different hash.
Source: BEP 10 (the extension protocol), BEP 11 (peer exchange), BEP 9 (metadata from
peers). Metadata comes from one peer at a time, so that bad data has a known sender.
Read next: ``node.py``.
"""

from collections.abc import Callable, Iterable
from functools import lru_cache
from ipaddress import ip_address
from typing import Any

from p2pkit.core import Address, Context, RemoteProtocolError
from p2pkit.core.libraries import bencode
from p2pkit.systems.bittorrent.protocol import lenient
from p2pkit.systems.bittorrent.protocol.messages import Extended
from p2pkit.systems.bittorrent.protocol.metainfo import Magnet
from p2pkit.systems.bittorrent.protocol.neighbor import Neighbor
from p2pkit.systems.bittorrent.protocol.untrusted import MAX_TORRENT_BYTES

HANDSHAKE_ID = 0
EXTENSION_IDS = {"ut_metadata": 1, "ut_pex": 2}
"""The message ids that peers must use for the extensions that they send us."""

MAX_PEERS_PER_MESSAGE = 50
"""Maximum peers in one peer exchange message (BEP 11)."""

MAX_PIPELINED = 200
"""Maximum pipelined requests that we advertise; their blocks fit a stream's queue."""


def extension_handshake(port: int, metadata_bytes: int) -> Extended:
    """Return our extension handshake.

    `port` is our listening port. `metadata_bytes` is the length of the torrent's info
    dictionary, or 0 while it is unknown.
    """
    fields = {
        b"m": {name.encode(): number for name, number in EXTENSION_IDS.items()},
        b"p": port,
        b"reqq": MAX_PIPELINED,
        b"v": b"p2pkit",
    }
    if metadata_bytes:
        fields[b"metadata_size"] = metadata_bytes
    return Extended(HANDSHAKE_ID, bencode(fields))


def read_extension_handshake(peer: Neighbor, payload: bytes) -> int:
    """Apply a peer's extension handshake; return its metadata size, or 0 if absent."""
    fields = _decode_dict(payload)
    numbers = fields.get(b"m", {})
    # A later handshake lists only changes, and 0 turns an extension off.
    if isinstance(numbers, dict):
        for name in EXTENSION_IDS:
            if _is_within(numbers.get(name.encode()), 1, 255):
                peer.extension_ids[name] = numbers[name.encode()]
            elif name.encode() in numbers:
                peer.extension_ids.pop(name, None)
    if _is_within(fields.get(b"reqq"), 1, 1 << 16):
        peer.max_requests = fields[b"reqq"]
    if peer.address is None and _is_within(fields.get(b"p"), 1, 65_535):
        peer.address = peer.stream[0], fields[b"p"]
    size = fields.get(b"metadata_size", 0)
    return int(size) if _is_within(size, 1, 1 << 30) else 0


def peers_message(number: int, peers: Iterable[Address]) -> Extended:
    """Return a peer exchange message, using the receiver's extension id `number`."""
    four, six = pack_peers(peers)
    flags = bytes(len(four) // IPV4_BYTES)
    fields = {b"added": four, b"added.f": flags, b"dropped": b""}
    if six:
        fields |= {b"added6": six, b"added6.f": bytes(len(six) // IPV6_BYTES)}
    return Extended(number, bencode(fields))


def read_peers(payload: bytes) -> list[Address]:
    """Return the peers listed in a peer exchange message."""
    fields = _decode_dict(payload)
    peers = list[Address]()
    for name, size in (b"added", IPV4_BYTES), (b"added6", IPV6_BYTES):
        added = fields.get(name, b"")
        if not isinstance(added, bytes) or len(added) % size:
            raise RemoteProtocolError("malformed peers")
        peers += unpack_peers(added, size)
    return peers[:MAX_PEERS_PER_MESSAGE]


# Size in bytes of a compact IPv4 and IPv6 peer, including the two-byte port.
IPV4_BYTES = 6
IPV6_BYTES = 18


def unpack_peers(peers: bytes, size: int = IPV4_BYTES) -> list[Address]:
    """Decode a compact peer list with `size` bytes per peer, as trackers also use.

    Examples
    --------
    >>> unpack_peers(bytes.fromhex("7f0000011ae1"))
    [('127.0.0.1', 6881)]
    """
    starts = range(0, len(peers) - size + 1, size)
    return [_unpack_peer(peers[start : start + size]) for start in starts]


def pack_peers(peers: Iterable[Address]) -> tuple[bytes, bytes]:
    """Encode peers as two compact lists, one for IPv4 and one for IPv6."""
    by_size = {IPV4_BYTES: b"", IPV6_BYTES: b""}
    for packed in map(_pack_peer, peers):
        by_size[len(packed)] += packed
    return by_size[IPV4_BYTES], by_size[IPV6_BYTES]


@lru_cache(1 << 12)  # the same few addresses are encoded again and again
def _pack_peer(peer: Address) -> bytes:
    return ip_address(peer[0].partition("%")[0]).packed + peer[1].to_bytes(2, "big")


@lru_cache(1 << 12)
def _unpack_peer(peer: bytes) -> Address:
    return str(ip_address(peer[:-2])), int.from_bytes(peer[-2:], "big")


def _decode_dict(payload: bytes) -> dict[bytes, Any]:
    if not isinstance(fields := lenient.decode(payload), dict):
        raise RemoteProtocolError("payload is not a dictionary")
    return fields


def _is_within(value: Any, least: int, most: int) -> bool:
    return type(value) is int and least <= value <= most


# Metadata exchange: fetching a magnet link's info dictionary from a peer that has it.

UT_METADATA = "ut_metadata"
PART_BYTES = 1 << 14
REQUEST = 0
DATA = 1
REJECT = 2


class Metadata:
    """A torrent's info dictionary, served to peers or fetched from them.

    `ctx` is the node's driver. `link` has the expected hash. `info` is the dictionary,
    or empty if it must be fetched; `on_known` is then called with it. `ban` is called
    with a neighbor that sends a corrupt one.
    """

    def __init__(
        self,
        ctx: Context,
        link: Magnet,
        info: bytes,
        on_known: Callable[[bytes], None],
        ban: Callable[[Neighbor], None],
    ) -> None:
        self.ctx = ctx
        self.magnet = link
        self.info = info
        self._on_known = on_known
        self._ban = ban
        self.sources: dict[Neighbor, int] = {}  # peers that have it, and its size
        self._received = bytearray()  # received from the first of them
        self._last_progress = 0  # bytes received when the last round began

    def add_source(self, peer: Neighbor, size: int) -> None:
        """Record that a neighbor offers the torrent's metadata, of `size` bytes."""
        if UT_METADATA not in peer.extension_ids:
            self.forget(peer)
        elif not self.info and 0 < size <= MAX_TORRENT_BYTES:
            is_first = not self.sources
            self.sources.setdefault(peer, size)
            if is_first:
                self._request_part()

    def forget(self, peer: Neighbor) -> None:
        """Stop fetching metadata from a neighbor; restart with the next if needed."""
        is_first = peer is next(iter(self.sources), None)
        self.sources.pop(peer, None)
        if is_first:
            self._received.clear()
            self._request_part()

    def on_round(self) -> None:
        """Fetch metadata from another peer if the current one stalled this round."""
        if self.sources and len(self._received) == self._last_progress:
            peer, size = next(iter(self.sources.items()))
            self.forget(peer)
            self.add_source(peer, size)  # move it to the back
        self._last_progress = len(self._received)

    def receive(self, peer: Neighbor, payload: bytes) -> None:
        """Handle a ``ut_metadata`` message: a request, a data part or a rejection."""
        fields, end = lenient.value_at(payload, 0)
        fields = fields if isinstance(fields, dict) else {}
        kind = fields.get(b"msg_type")
        part = fields.get(b"piece")
        if type(part) is not int or part < 0:
            raise RemoteProtocolError("malformed metadata")
        is_source = not self.info and peer is next(iter(self.sources), None)
        if kind == REQUEST:
            self._answer(peer, part)
        elif kind == DATA and is_source and part * PART_BYTES == len(self._received):
            self._on_data(peer, payload[end:])
        elif kind == REJECT and is_source:
            self.forget(peer)

    def _request_part(self) -> None:
        """Request the next 16 KiB of metadata from the peer we are fetching from."""
        if peer := next(iter(self.sources), None):
            part = len(self._received) // PART_BYTES
            self._send(peer, {b"msg_type": REQUEST, b"piece": part})

    def _answer(self, peer: Neighbor, part: int) -> None:
        data = self.info[part * PART_BYTES : (part + 1) * PART_BYTES]
        if UT_METADATA not in peer.extension_ids:
            raise RemoteProtocolError("extension not announced")
        if data:
            fields = {b"msg_type": DATA, b"piece": part, b"total_size": len(self.info)}
            self._send(peer, fields, data)
        else:
            self._send(peer, {b"msg_type": REJECT, b"piece": part})

    def _on_data(self, peer: Neighbor, data: bytes) -> None:
        left = self.sources[peer] - len(self._received)
        if len(data) != min(left, PART_BYTES):
            self._ban(peer)
            return
        self._received += data
        if left > len(data):
            self._request_part()
        elif not self.magnet.fits(bytes(self._received)):
            self._ban(peer)
        else:
            self.info = bytes(self._received)
            self.sources.clear()
            self._on_known(self.info)

    def _send(
        self, peer: Neighbor, fields: dict[bytes, int], data: bytes = b""
    ) -> None:
        number = peer.extension_ids[UT_METADATA]
        self.ctx.send(peer.stream, Extended(number, bencode(fields) + data))
