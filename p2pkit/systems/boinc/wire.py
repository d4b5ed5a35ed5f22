"""Classifies BOINC's HTTP messages without decoding them."""

from p2pkit.observe.capture.byte_slices import ByteSlices
from p2pkit.observe.capture.wires.types import Types
from p2pkit.observe.capture.wires.wire import Wire
from p2pkit.protocols.http import HttpFraming
from p2pkit.systems.boinc.protocol.wire import MAX_BYTES


def types(payload: ByteSlices) -> Types:
    """Classify each plain HTTP message as a request or a response."""
    message_types = Types.unknown(len(payload), ["Request", "Response"])
    asks = payload.starts_with(b"GET /") | payload.starts_with(b"POST /")
    message_types.codes[asks] = message_types.code("Request")
    message_types.codes[payload.starts_with(b"HTTP/1.")] = message_types.code(
        "Response"
    )
    return message_types


# Not BOINC's own framing, which also delivers the parts of an unfinished upload
WIRE = Wire("boinc", framing=HttpFraming(MAX_BYTES), look=types)
