"""What passes between the student's node and the checks: datagrams and text lines."""

import os
from collections.abc import Sequence
from typing import Any

from p2pkit.core import Event, Message, RemoteProtocolError, Rng, Settings
from p2pkit.harness import ProtocolSpec


class Datagram(Message, frozen=True):
    """The payload of one UDP datagram."""

    data: bytes


class Output(Event, frozen=True):
    """A line that the node printed: a command's number, then its result."""

    line: str


class RawCodec:
    """A codec that leaves the bytes as they are."""

    max_bytes = 4096

    def encode(self, message: Datagram) -> bytes:
        """Return the payload."""
        return message.data

    def decode(self, data: bytes) -> Datagram:
        """Wrap a payload; raise `RemoteProtocolError` if it is not a valid one."""
        if type(data) is not bytes or len(data) > self.max_bytes:
            reason = f"a datagram is of type bytes, and has at most {self.max_bytes}"
            raise RemoteProtocolError(reason)
        return Datagram(data)


class Config(Settings, frozen=True, kw_only=True):
    """Settings of the student's node."""

    minute_s: float = 60.0  # the length of one of BEP 5's minutes


class Parameters(Settings, frozen=True, kw_only=True):
    """The size and the seed of a student's own run."""

    size: int
    seed: int


def draw(rng: Rng) -> Parameters:
    """Draw the parameters of one student."""
    return Parameters(size=rng.randint(50, 70), seed=rng.randrange(1_000_000))


def spawn(argv: Sequence[str]) -> Any:
    """Start a program with pipes for `stdin` and `stdout`; see `Cluster.spawn`."""
    from p2pkit.cluster.processes.programs import start_program

    # A notebook's kernel forces colors, which would garble a traceback in the log.
    environment = {**os.environ, "NO_COLOR": "1"}
    return start_program(argv, environment, os.getcwd(), is_piped=True)


SPEC = ProtocolSpec(RawCodec(), Config, ("command",), (Output,), (Datagram,))
