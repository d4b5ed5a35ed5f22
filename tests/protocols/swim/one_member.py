"""A single SWIM node; the test plays all its peers, through the real codec."""

from collections.abc import Callable
from typing import Any

from p2pkit.core import Address, RemoteProtocolError
from p2pkit.protocols.swim import Swim, SwimConfig
from p2pkit.protocols.swim import messages as m
from p2pkit.protocols.swim.members import State
from tests.support.recorder import Recorder

CODEC = Swim.codec
HERE: Address = ("127.9.0.1", 7946)
STRANGER: Address = ("127.66.6.6", 6666)


def at(number: int) -> Address:
    """Return the address of member `number`."""
    return (f"127.9.1.{number}", 7946)


class StreamRecorder(Recorder):
    """A recorder that has streams as well."""

    def __init__(self, *arguments: Any, **named: Any) -> None:
        super().__init__(*arguments, **named)
        self.connected: list[Address] = []
        self.closed: list[Address] = []
        self.on_streams: list[tuple[Address, Any]] = []

    def connect(self, to: Address) -> None:
        self.connected.append(to)

    def close(self, to: Address) -> None:
        self.closed.append(to)

    def send_stream(self, to: Address, message: Any) -> None:
        self.on_streams.append((to, CODEC.decode(CODEC.encode(message))))


class OneMember:
    """A SWIM node with a recording context, and helpers to act as its peers."""

    def __init__(self, kind: type[Swim] = Swim, **settings: Any) -> None:
        self.ctx = StreamRecorder(1 << 159, HERE, codec=CODEC)
        self.node = kind(self.ctx, SwimConfig.of(**settings))
        self.rejected: list[str] = []

    def add_members(self, *names: str) -> None:
        """Add members m1, m2, ... to the node's list through a push-pull merge."""
        alive_messages = [self.alive(name) for name in names]
        entries = [
            m.Entry(one.node, one.address, b"", 1, 0, one.vsn) for one in alive_messages
        ]
        self.node.sync.merge(m.PushPull(False, tuple(entries)))
        assert all(self.state(name) == State.ALIVE for name in names)

    def alive(self, name: str, incarnation: int = 1) -> m.Alive:
        return m.Alive(incarnation, name, at(int(name[1:])), b"", bytes(6))

    def deliver(self, sender: Address, *messages: Any) -> None:
        """Deliver one datagram through the codec, and record any rejection."""
        whole = messages[0] if len(messages) == 1 else m.Compound(messages)
        try:
            self.node.receive(sender, CODEC.decode(CODEC.encode(whole)))
        except RemoteProtocolError as error:
            self.rejected.append(error.reason)

    def deliver_bytes(self, sender: Address, data: bytes) -> None:
        try:
            self.node.receive(sender, CODEC.decode(data))
        except RemoteProtocolError as error:
            self.rejected.append(error.reason)

    def state(self, name: str) -> str | None:
        member = self.node.members.by_name.get(name)
        return member and str(member.state)

    def incarnation(self, name: str) -> int:
        return self.node.members.by_name[name].incarnation

    def take_sent(self, kind: type[Any]) -> list[tuple[Address, Any]]:
        """Drain the sent messages; return those of a type, unpacking compounds."""
        found = []
        for to, whole in self.ctx.take_all():
            parts = whole.parts if isinstance(whole, m.Compound) else (whole,)
            found += [(to, part) for part in parts if isinstance(part, kind)]
        return found

    def until(self, fits: Callable[[], bool], limit_s: float = 60.0) -> float:
        """Advance time until a condition holds; return the elapsed seconds."""
        began_s = self.ctx.now()
        while not fits():
            assert self.ctx.now() - began_s < limit_s, "it never came to hold"
            self.ctx.advance(0.05)
        return self.ctx.now() - began_s
