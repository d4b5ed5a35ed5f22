"""A UDP client of the node under test."""

import socket
from collections.abc import Callable
from contextlib import suppress
from itertools import count

from p2pkit.core import (
    Address,
    RemoteProtocolError,
    RequestTimeout,
    brief,
    format_address,
)
from p2pkit.harness.conformance.rules import (
    Deviation,
)

# The timeout of a datagram request, and how many times it is sent.
TIMEOUT_S = 0.3
TRIES = 4


class Line:
    """A UDP socket that sends requests to one node."""

    def __init__(self, address: Address, asker: socket.socket) -> None:
        self.address = address
        self.socket = asker
        self.numbers = count(1)
        self.host, self.port = asker.getsockname()[:2]

    def ask[T](self, data: bytes, read: Callable[[bytes], T | None]) -> T:
        """Send a datagram, with retries, until `read` accepts a response."""
        for _ in range(TRIES):
            self.socket.send(data)
            with suppress(TimeoutError, ConnectionRefusedError):
                while True:
                    data_in = self.socket.recv(65_536)
                    try:
                        response = read(data_in)
                    except (IndexError, ValueError, RemoteProtocolError) as error:
                        reason = f"{brief(data_in)} cannot be parsed: {error}"
                        raise Deviation(reason) from None
                    if response is not None:
                        return response
        reason = (
            f"{format_address(self.address)} does not answer {brief(data)}: is a node "
            "of this protocol there?"
        )
        raise RequestTimeout(reason)


STREAM_TIMEOUT_S = 5.0
"""The timeout of a read from a stream."""
