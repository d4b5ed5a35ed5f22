"""Classifies libp2p's messages without decoding them."""

import numpy as np

from p2pkit.observe.capture.byte_slices import ByteSlices
from p2pkit.observe.capture.wires.types import Types
from p2pkit.observe.capture.wires.wire import Wire


def types(payload: ByteSlices) -> Types:
    """Classify Noise frames; the preceding negotiation is left to the codec."""
    message_types = Types.unknown(len(payload))
    length = payload.byte(0).astype(np.int64) << 8 | payload.byte(1)
    message_types.codes[payload.length == 2 + length] = message_types.code("Noise")
    return message_types


WIRE = Wire("libp2p", look=types, opening=b"\x07/noise\n")
