"""Classifies STUN and TURN messages without decoding them."""

import numpy as np

from p2pkit.observe.capture.byte_slices import ByteSlices
from p2pkit.observe.capture.wires.types import Types
from p2pkit.observe.capture.wires.wire import Wire
from p2pkit.protocols.traversal.stun import COOKIE, METHODS


def types(payload: ByteSlices) -> Types:
    """Return the method of each message; the codec handles those with no cookie.

    Examples
    --------
    >>> types(ByteSlices.of([bytes.fromhex("011300002112a442") + bytes(12)])).name(0)
    'Allocate'
    """
    message_types = Types.unknown(len(payload))
    is_stun = (payload.byte(0) < 2) & payload.has(np.full(len(payload), 4), COOKIE)
    numbers = payload.byte(1) & 0xEF  # mask out the class bit
    for number, method in METHODS.items():
        message_types.codes[is_stun & (numbers == number)] = message_types.code(
            method.__name__
        )
    return message_types


WIRE = Wire("stun", look=types)
