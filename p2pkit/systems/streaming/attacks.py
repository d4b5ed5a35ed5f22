"""Pollution of a live stream: a viewer corrupts the chunks that it forwards.

What it shows: a stream carries signed hashes, so a corrupt chunk travels only one hop.
Source: P. Dhungel et al., "The Pollution Attack in P2P Live Video Streaming", 2007.
Defense: ``protocol/buffer.py``.
"""

from typing import Any

from msgspec.structs import replace

from p2pkit.core import Address
from p2pkit.systems.streaming.protocol import Stream
from p2pkit.systems.streaming.protocol.messages import Chunk
from p2pkit.systems.streaming.protocol.node import Relay


class PollutingRelay(Relay):
    """Sends zeros in place of every chunk."""

    def send(self, to: Address, message: Any) -> None:
        """Send a message; alter it if it is a chunk."""
        if isinstance(message, Chunk):
            message = replace(message, data=bytes(len(message.data)))
        super().send(to, message)


class StreamPolluter(Stream):
    """A viewer of a live stream that corrupts the chunks that it forwards."""

    is_attacker = True
    Spreading = PollutingRelay
