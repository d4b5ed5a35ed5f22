"""Classifies Bitcoin's messages without decoding them."""

from p2pkit.observe.capture.byte_slices import ByteSlices
from p2pkit.observe.capture.wires.types import Types
from p2pkit.observe.capture.wires.wire import Wire
from p2pkit.systems.bitcoin.protocol.wire import MESSAGE_TYPES as COMMANDS


def types(payload: ByteSlices) -> Types:
    """Return the type of each message, by the command that follows its magic."""
    message_types = Types.unknown(len(payload))
    names = {command: kind.__name__ for command, kind in COMMANDS.items()}
    for command, name in (names | {b"tx": "Transaction"}).items():
        message_types.codes[payload.has(4, command + b"\0")] = message_types.code(name)
    return message_types


WIRE = Wire("bitcoin", look=types)
