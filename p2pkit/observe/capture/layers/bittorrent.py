# SPDX-License-Identifier: GPL-2.0-only
# scapy.contrib.description = BitTorrent, between peers
# scapy.contrib.status = loads
"""BitTorrent for scapy: a handshake, then length, number and fields of each message.

Field names follow BEP 3.

>>> (BitTorrent(Type=4) / BitTorrentNumbers(Values=[7])).build().hex()
'000000050400000007'
"""

from typing import Any

from scapy import fields
from scapy.packet import Packet, bind_layers

from p2pkit.observe.capture.layers.keyed import LastLayer
from p2pkit.observe.capture.layers.kit import StreamLayer
from p2pkit.systems.bittorrent.protocol.messages import (
    HANDSHAKE_BYTES,
    HANDSHAKE_PREFIX,
    MAX_MESSAGE_BYTES,
    MESSAGE_TYPES,
    ends_in_bytes,
)

TYPES = {number: kind.__name__ for number, kind in MESSAGE_TYPES.items()}
LENGTH_BYTES = 4


class BitTorrent(StreamLayer):
    """A message's length and type; dispatches to the handshake at a stream's start."""

    name = "BitTorrent"
    fields_desc = [
        fields.LenField("Length", None, fmt="!I", adjust=lambda rest: rest + 1),
        fields.ConditionalField(
            fields.ByteEnumField("Type", 0, TYPES), lambda packet: packet.Length != 0
        ),
    ]

    @classmethod
    def dispatch_hook(cls, _pkt: bytes = b"", *args: Any, **kargs: Any) -> type[Packet]:
        return BitTorrentHandshake if _pkt.startswith(HANDSHAKE_PREFIX[:4]) else cls

    @classmethod
    def message_bytes(cls, data: bytes) -> int:
        """Return the length of the handshake, or of a message with its prefix.

        Raises
        ------
        ValueError
            If the length exceeds the maximum message size.
        """
        if data.startswith(HANDSHAKE_PREFIX[:4]):
            return HANDSHAKE_BYTES
        if len(data) < LENGTH_BYTES:
            return 0
        length = int.from_bytes(data[:LENGTH_BYTES], "big")
        if length > MAX_MESSAGE_BYTES:
            reason = f"no peer sends a message of {length:,} bytes"
            raise ValueError(reason)
        return LENGTH_BYTES + length

    def extract_padding(self, s: bytes) -> tuple[bytes, bytes | None]:
        """Split the payload from the messages that follow."""
        left = max(0, self.Length - 1)
        return s[:left], s[left:] or None

    def mysummary(self) -> str:
        kind = TYPES.get(self.Type, self.Type) if self.Length != 0 else "KeepAlive"
        return f"BitTorrent {kind}"


class BitTorrentHandshake(LastLayer, StreamLayer):
    """The handshake that each peer sends first."""

    name = "BitTorrent handshake"
    fields_desc = [
        fields.StrFixedLenField("Protocol", HANDSHAKE_PREFIX, len(HANDSHAKE_PREFIX)),
        fields.XStrFixedLenField("Reserved", bytes(8), 8),
        fields.XStrFixedLenField("InfoHash", bytes(20), 20),
        fields.StrFixedLenField("PeerID", bytes(20), 20),
    ]


class BitTorrentNumbers(Packet):
    """The body of a message with only integer fields: piece index, offset, length."""

    name = "BitTorrent numbers"
    fields_desc = [fields.FieldListField("Values", [], fields.IntField("", 0))]


for _number, _kind in MESSAGE_TYPES.items():
    has_numbers = _kind.__struct_fields__ and not ends_in_bytes(_kind)
    if has_numbers and TYPES[_number] not in ("Port", "HashRequest", "HashReject"):
        bind_layers(BitTorrent, BitTorrentNumbers, Type=_number)
