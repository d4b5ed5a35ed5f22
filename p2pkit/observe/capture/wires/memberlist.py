"""Classifies memberlist's messages by their first byte, without decoding them.

A leading checksum is skipped; compressed messages are left to the codec.
Source: memberlist's net.go, as seen on the wire.
"""

import numpy as np

from p2pkit.observe.capture.byte_slices import ByteSlices
from p2pkit.observe.capture.wires.types import UNKNOWN, Types
from p2pkit.observe.capture.wires.wire import Wire

TYPE_NAMES = (
    "Ping", "IndirectPing", "Ack", "Suspect", "Alive", "Dead", "PushPull", "Compound",
    "User", "compressed", "encrypted", "Nack", "checksum", "Failure",
)  # fmt: skip
"""Names by first byte; the lowercase ones are envelopes, not message types."""

FIRST_BYTES = bytes((*range(len(TYPE_NAMES)), 244))
"""All valid first bytes; the last one introduces a cluster label."""

CHECKSUM = 12
CHECKSUM_BYTES = 5
ENVELOPES = (9, 10, 12)


def types(payload: ByteSlices) -> Types:
    """Return the type of each message.

    Examples
    --------
    >>> pings = ByteSlices.of([bytes([0]), bytes([12, 0, 0, 0, 0, 2])])
    >>> types(pings).codes.tolist()
    [0, 2]
    """
    first = payload.byte(0).astype(np.int64)
    inner = payload.byte(CHECKSUM_BYTES).astype(np.int64)
    is_checked = (first == CHECKSUM) & (payload.length > CHECKSUM_BYTES)
    first = np.where(is_checked, inner, first)
    first[(first >= len(TYPE_NAMES)) | np.isin(first, ENVELOPES)] = UNKNOWN
    first[payload.length == 0] = UNKNOWN
    return Types(first, list(TYPE_NAMES))


WIRE = Wire("memberlist", look=types, begins=FIRST_BYTES)
