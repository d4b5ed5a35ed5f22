"""The wire format of lab 11. Students: reading this file spoils the lab."""

import struct
from socket import inet_aton, inet_ntoa
from typing import Any

from p2pkit.classroom.labs.lab11_packets.wire import NO_COOKIE, Peers, Query, Retry
from p2pkit.core import RemoteProtocolError, Settings
from p2pkit.harness import ProtocolSpec

HEADER = struct.Struct("<2sH8sBB")
ENTRY = struct.Struct("!4sH")
MAGIC = b"\xd1\x5c"
QUERY = 0xA1
PEERS = 0xB2
RETRY = 0xC3
MAX_COUNT = 93


class PexCodec:
    """A header that all messages share, then the agent or the peers."""

    max_bytes = HEADER.size + MAX_COUNT * ENTRY.size

    def encode(self, message: Any) -> bytes:
        """Return the bytes of a message."""
        cookie = getattr(message, "cookie", NO_COOKIE)
        kind = RETRY
        count = 0
        body = b""
        if len(cookie) != len(NO_COOKIE):
            reason = f"a cookie has 8 bytes, not {len(cookie)}"
            raise ValueError(reason)
        if isinstance(message, Query):
            kind = QUERY
            count = message.count
            body = bytes([len(message.agent)]) + message.agent
        elif isinstance(message, Peers):
            kind = PEERS
            count = len(message.peers)
            body = b"".join(ENTRY.pack(inet_aton(a), b) for a, b in message.peers)
        return HEADER.pack(MAGIC, message.txid, cookie, kind, count) + body

    def decode(self, data: bytes) -> Query | Peers | Retry:
        """Return the message in `data`, or raise `RemoteProtocolError`."""
        reason = "missing or truncated PEX header"
        if data.startswith(MAGIC) and len(data) >= HEADER.size:
            _, txid, cookie, kind, count = HEADER.unpack_from(data)
            body = data[HEADER.size :]
            size = len(data) - HEADER.size
            reason = "body does not match the header"
            if kind == QUERY and count > MAX_COUNT:
                reason = "too many peers requested"
            elif kind == QUERY and body and body[0] == size - 1:
                return Query(txid, count, cookie, body[1:])
            if kind == PEERS and size == count * ENTRY.size:
                entries = ENTRY.iter_unpack(body)
                return Peers(txid, tuple((inet_ntoa(a), b) for a, b in entries))
            if kind == RETRY and not body:
                return Retry(txid, cookie)
        raise RemoteProtocolError(reason)


CODEC = PexCodec()
SPEC = ProtocolSpec(CODEC, Settings, verbs=(), messages=(Query, Peers, Retry))
