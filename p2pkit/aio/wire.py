"""The wire format: all ports of a simulated host share its node's one UDP socket.

A datagram between the nodes' own ports is sent as it is, so a capture shows the
program's bytes. Other datagrams, and TCP segments, get a header that starts with
`MAGIC`. Fault rules match the addresses of nodes, so they apply to all ports.
"""

import struct
from collections.abc import Callable
from typing import Any
from zlib import crc32

import msgspec

from p2pkit.core import RemoteProtocolError, brief
from p2pkit.core.driver import MAX_DATAGRAM_BYTES

MAGIC = b"\xffaio"

MAX_NAMES = 256
"""Maximum number of message names of one adapter; further ones count as ``Other``."""


class Datagram(msgspec.Struct, gc=False):
    """A UDP datagram; port 0 stands for the port of the node's own address."""

    source_port: int
    port: int
    data: bytes


class Segment(msgspec.Struct, gc=False):
    """A TCP segment. `seq` and `ack` count bytes from 0, and `fin` counts as one.

    Each end has a random id, which plays the role of TCP's initial sequence number: a
    segment of an earlier connection between the same ports matches no socket.
    """

    source_port: int
    port: int
    source_id: int
    id: int
    seq: int = 0
    ack: int = 0
    fin: bool = False
    data: bytes = b""


class Data(Segment, gc=False):
    """Bytes of a stream."""


class Syn(Segment, gc=False):
    """Requests a connection."""


class SynAck(Segment, gc=False):
    """Accepts a connection."""


class Ack(Segment, gc=False):
    """Acknowledges bytes, if no other segment does so in time."""


class Fin(Segment, gc=False):
    """Ends one direction of a stream."""


class Reset(Segment, gc=False):
    """Refuses or aborts a connection."""


_KINDS = (Datagram, Data, Syn, SynAck, Ack, Fin, Reset)
_UDP = struct.Struct("!4sBHH")
_TCP = struct.Struct("!4sBHHIIQQ?")
_CRC_BYTES = 4

MAX_SEGMENT_BYTES = MAX_DATAGRAM_BYTES - _TCP.size - _CRC_BYTES


class WireCodec:
    """Encodes datagrams and segments; `name_of` maps a payload to a message name."""

    max_bytes = MAX_DATAGRAM_BYTES

    def __init__(self, name_of: Callable[[bytes], str | None] | None = None) -> None:
        self._name_of = name_of
        self._subclasses: dict[tuple[type, str], type] = {}
        self._numbers: dict[Any, int] = {kind: n for n, kind in enumerate(_KINDS)}

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self._name_of,)

    def kind(self, base: type[Any], payload: bytes) -> Any:
        """Return a message class named after the payload, for counters and views."""
        if self._name_of is None:
            return base
        try:
            name: object = self._name_of(payload)
        except Exception as error:  # noqa: BLE001  # corrupted, or part of a message
            name = f"Unparsed ({type(error).__name__})"
        if name is None:
            return base
        if not isinstance(name, str):
            reason = f"message_name must return a str or None, not {brief(name)}"
            raise TypeError(reason)
        if (base, name) not in self._subclasses:
            if len(self._subclasses) >= MAX_NAMES or not name.isprintable():
                name = "Other"
            if (base, name) not in self._subclasses:
                kind = msgspec.defstruct(name, [], bases=(base,), gc=False)
                self._subclasses[base, name] = kind
                self._numbers[kind] = self._numbers[base]
        return self._subclasses[base, name]

    def encode(self, message: Any) -> bytes:
        """Return the bytes of a `Datagram` or a `Segment`."""
        m = message
        number = self._numbers[type(message)]
        data: bytes = m.data
        if number:
            head = _TCP.pack(
                MAGIC,
                number,
                m.source_port,
                m.port,
                m.source_id,
                m.id,
                m.seq,
                m.ack,
                m.fin,
            )
            return head + data + crc32(data, crc32(head)).to_bytes(_CRC_BYTES)
        if m.source_port or m.port or data.startswith(MAGIC):
            return _UDP.pack(MAGIC, number, m.source_port, m.port) + data
        return data

    def decode(self, data: bytes) -> Any:
        """Return the message in `data`; a corrupted segment fails its checksum."""
        if not data.startswith(MAGIC):
            return self.kind(Datagram, data)(0, 0, data)
        if len(data) >= _UDP.size and not data[len(MAGIC)]:
            payload = data[_UDP.size :]
            return self.kind(Datagram, payload)(*_UDP.unpack_from(data)[2:], payload)
        body = data[:-_CRC_BYTES]
        checksum = int.from_bytes(data[-_CRC_BYTES:])
        is_whole = len(body) >= _TCP.size and crc32(body) == checksum
        if not is_whole or body[len(MAGIC)] >= len(_KINDS):
            raise RemoteProtocolError("invalid TCP segment")  # noqa: EM101, TRY003
        fields = _TCP.unpack_from(body)
        payload = body[_TCP.size :]
        kind: Any = self.kind(Data, payload) if payload else _KINDS[fields[1]]
        return kind(*fields[2:], payload)
