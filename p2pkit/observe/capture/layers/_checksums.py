# SPDX-License-Identifier: GPL-2.0-only
"""Finishing the checksum of a captured packet, so that it can be sent again.

With checksum offload, the kernel sums only the pseudo-header (RFC 768) and leaves the
rest to the device. Loopback never adds it, and a copy of such a packet is dropped.
"""

import struct

from scapy.utils import checksum

from p2pkit.observe.capture import ring

CHECKSUM_AT = {ring.UDP: ring.HEADER.size + 6, ring.TCP: ring.HEADER.size + 16}
PROTOCOL_AT = 9
ALL_ONES = 0xFFFF


def finish_checksum(data: bytes) -> bytes:
    """Return an IP packet with an offloaded checksum finished; any other unchanged."""
    stored = _stored_checksum(data)
    if not stored or stored != checksum(_pseudo_header(data)) ^ ALL_ONES:
        return data
    start = CHECKSUM_AT[data[PROTOCOL_AT]]
    finished = checksum(data[ring.HEADER.size :]) or ALL_ONES  # 0 means "none" in UDP
    return data[:start] + finished.to_bytes(2, "big") + data[start + 2 :]


def has_wrong_checksum(data: bytes) -> bool:
    """Return whether an IP packet has a UDP or TCP checksum that does not match."""
    if not _stored_checksum(data):
        return False
    return checksum(_pseudo_header(data) + data[ring.HEADER.size :]) != 0


def _stored_checksum(data: bytes) -> int:
    """Return the UDP or TCP checksum of a plain IPv4 packet; 0 if there is none."""
    if ring._rejection_reason(data):
        return 0
    start = CHECKSUM_AT[data[PROTOCOL_AT]]
    field = data[start : start + 2]
    return int.from_bytes(field, "big") if len(field) == 2 else 0


def _pseudo_header(data: bytes) -> bytes:
    *_, protocol, _, source, target = ring.HEADER.unpack_from(data)
    length = len(data) - ring.HEADER.size
    return struct.pack("!4s4sHH", source, target, protocol, length)
