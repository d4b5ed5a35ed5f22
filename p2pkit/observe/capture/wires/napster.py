"""Classifies Napster's messages by their type number, without decoding them."""

import numpy as np

from p2pkit.observe.capture.byte_slices import ByteSlices
from p2pkit.observe.capture.wires.types import UNKNOWN, Types
from p2pkit.observe.capture.wires.wire import Wire
from p2pkit.protocols.central_index.messages import MESSAGE_SPECS


def types(payload: ByteSlices) -> Types:
    """Return the type of each message."""
    message_types = Types.unknown(
        len(payload), [kind.__name__ for kind, *_ in MESSAGE_SPECS]
    )
    codes = np.full(1 << 16, UNKNOWN, np.int64)
    for code, (_, number, *_) in enumerate(MESSAGE_SPECS):
        codes[number] = code
    numbers = payload.byte(0).astype(np.int64) | payload.byte(1).astype(np.int64) << 8
    message_types.codes[:] = np.where(payload.length >= 2, codes[numbers], UNKNOWN)
    return message_types


WIRE = Wire("napster", look=types)
