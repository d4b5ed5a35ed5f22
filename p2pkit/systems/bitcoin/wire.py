"""Classifies Bitcoin's messages without decoding them."""

from p2pkit.observe.capture.byte_slices import ByteSlices
from p2pkit.observe.capture.wires.types import Types
from p2pkit.observe.capture.wires.wire import Wire
from p2pkit.systems.bitcoin.protocol.wire import MESSAGE_TYPES as COMMANDS


def types(payload: ByteSlices) -> Types:
    """Return the type of each message, by the command that follows its magic."""
    found = Types.unknown(len(payload))
    names = {command: kind.__name__ for command, kind in COMMANDS.items()}
    for command, name in (names | {b"tx": "Transaction"}).items():
        found.codes[payload.has(4, command + b"\0")] = found.code(name)
    return found


WIRE = Wire("bitcoin", look=types)
