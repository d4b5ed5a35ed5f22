"""Classifies Gnutella's binary messages by their 17th byte, and text by its prefix.

Source: RFC-Gnutella 0.6. Types are those of `protocols.gnutella`.
"""

import numpy as np

from p2pkit.observe.capture.byte_slices import ByteSlices
from p2pkit.observe.capture.files import Mask
from p2pkit.observe.capture.wires.types import UNKNOWN, Types
from p2pkit.observe.capture.wires.wire import Wire

KINDS = {
    0x00: "Ping", 0x01: "Pong", 0x02: "Bye", 0x31: "Vendor", 0x32: "Vendor",
    0x40: "Push", 0x80: "Query", 0x81: "QueryHit",
}  # fmt: skip
# Query routing messages: the first byte after the header selects reset or patch.
ROUTES = 0x30
ROUTE_NAMES = ("RouteReset", "RoutePatch")

GREETING = "Greeting"
HTTP = "Http"
OTHER = "Other"
HTTP_PREFIXES = (b"GET ", b"HEAD ", b"HTTP/", b"GIV ")
HEADER_BYTES = 23


def detect(payload: ByteSlices) -> Mask:
    """Return a mask of the datagrams whose length matches their Gnutella header."""
    length = payload.uint_le(HEADER_BYTES - 4, 4)
    has_header = payload.length >= HEADER_BYTES
    return np.asarray(has_header & (length == payload.length - HEADER_BYTES))


def types(payload: ByteSlices) -> Types:
    """Return the type of each message.

    Examples
    --------
    >>> ping = bytes(16) + bytes([0, 1, 0]) + bytes(4)
    >>> message_types = types(ByteSlices.of([ping, b"GNUTELLA CONNECT/0.6"]))
    >>> message_types.name(0), message_types.name(1)
    ('Ping', 'Greeting')
    """
    message_types = Types.unknown(len(payload), dict.fromkeys((*KINDS.values(), OTHER)))
    # A message is shorter than 2 ** 24 bytes, so the last byte of its length is zero.
    has_header = (payload.length >= HEADER_BYTES) & (payload.byte(22) == 0)
    codes = np.full(256, message_types.code(OTHER), np.int64)
    for kind, name in KINDS.items():
        codes[kind] = message_types.code(name)
    codes[ROUTES] = UNKNOWN
    kinds = payload.byte(16)
    message_types.codes[:] = np.where(has_header, codes[kinds], UNKNOWN)
    for variant, name in enumerate(ROUTE_NAMES):
        is_route = has_header & (kinds == ROUTES) & (payload.length > HEADER_BYTES)
        message_types.codes[is_route & (payload.byte(23) == variant)] = (
            message_types.code(name)
        )
    message_types.codes[~has_header & payload.starts_with(b"GNUTELLA")] = (
        message_types.code(GREETING)
    )
    for begin in HTTP_PREFIXES:
        message_types.codes[~has_header & payload.starts_with(begin)] = (
            message_types.code(HTTP)
        )
    return message_types


WIRE = Wire("gnutella", look=types, mark=detect, opening=b"GNUTELLA/0.6 200 OK\r\n\r\n")
