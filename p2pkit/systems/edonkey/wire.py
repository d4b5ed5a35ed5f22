"""Classifies eDonkey's messages by their opcode, without decoding them."""

from p2pkit.observe.capture.byte_slices import ByteSlices
from p2pkit.observe.capture.wires.types import Types
from p2pkit.observe.capture.wires.wire import Wire
from p2pkit.systems.edonkey.protocol.messages import Login
from p2pkit.systems.edonkey.protocol.wire import EDONKEY, HEADER, MESSAGE_TYPES


def types(payload: ByteSlices) -> Types:
    """Return the type of each message; the codec separates Login from Hello."""
    message_types = Types.unknown(len(payload))
    is_plain = (payload.length >= HEADER.size) & (payload.byte(0) == EDONKEY)
    opcodes = payload.byte(HEADER.size - 1)
    for opcode, kind in MESSAGE_TYPES.items():
        if kind is not Login:
            message_types.codes[is_plain & (opcodes == opcode)] = message_types.code(
                kind.__name__
            )
    return message_types


WIRE = Wire("edonkey", look=types)
