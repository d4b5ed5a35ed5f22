"""Wire formats: how to recognize each protocol's messages in captured bytes.

``wire`` defines `Wire` and finds a protocol's format. Each other module classifies the
messages of one wire format in bulk; ``types`` does so for the kit's msgpack format.
"""

from p2pkit.observe.capture.wires.types import Types
from p2pkit.observe.capture.wires.wire import Wire, guess, wire_of

__all__ = ["Types", "Wire", "guess", "wire_of"]
