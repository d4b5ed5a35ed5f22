"""Classifies the messages of BitTorrent's peers and trackers without decoding them."""

import numpy as np

from p2pkit.observe.capture.byte_slices import ByteSlices
from p2pkit.observe.capture.files import Mask
from p2pkit.observe.capture.wires.types import UNKNOWN, Types
from p2pkit.observe.capture.wires.wire import Wire
from p2pkit.systems.bittorrent.protocol import messages
from p2pkit.systems.bittorrent.protocol.udp_tracker import PROTOCOL_ID

CONNECT_BYTES = 16


def types(payload: ByteSlices) -> Types:
    """Return the type of each message."""
    names = [kind.__name__ for kind in messages.MESSAGE_TYPES.values()]
    message_types = Types.unknown(len(payload), [*names, "KeepAlive", "Handshake"])
    codes, min_len, max_len = (np.full(256, UNKNOWN, np.int64) for _ in range(3))
    for code, (number, kind) in enumerate(messages.MESSAGE_TYPES.items()):
        codes[number] = code
        min_len[number] = messages.FORMATS[kind].size
        has_tail = messages.ends_in_bytes(kind)
        max_len[number] = np.iinfo(np.int64).max if has_tail else min_len[number]
    first = payload.byte(0)
    length = payload.length
    fits = (length >= min_len[first]) & (length <= max_len[first])
    message_types.codes[:] = np.where(fits, codes[first], UNKNOWN)
    message_types.codes[length == 0] = message_types.code("KeepAlive")
    has_preamble = payload.starts_with(messages.HANDSHAKE_PREFIX)
    is_handshake = has_preamble & (length == messages.HANDSHAKE_BYTES)
    message_types.codes[is_handshake] = message_types.code("Handshake")
    return message_types


def tracker(payload: ByteSlices) -> Types:
    """Return the type of each message between a peer and a tracker."""
    message_types = Types.unknown(len(payload), ["Ask", "Answer"])
    message_types.codes[payload.starts_with(b"GET /")] = message_types.code("Ask")
    message_types.codes[payload.starts_with(b"HTTP/1.0 ")] = message_types.code(
        "Answer"
    )
    return message_types


def is_tracker_connect(payload: ByteSlices) -> Mask:
    """Return a mask of the UDP tracker connect requests, which start every exchange."""
    has_magic = payload.starts_with(PROTOCOL_ID)
    return np.asarray(has_magic & (payload.length == CONNECT_BYTES))


WIRE = Wire("bittorrent", look=types)
TRACKER = Wire("tracker", look=tracker, mark=is_tracker_connect)
