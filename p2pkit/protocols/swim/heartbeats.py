"""All-to-all heartbeats, the naive alternative to SWIM.

What it shows: it detects every crash, but each node sends n - 1 messages per period,
and one run of lost heartbeats on one path causes a false positive.
Source: SWIM, section 1, on heartbeating and its faults.
Read next: ``detector.py``, which probes one member per period instead.
"""

from collections.abc import Iterator, Sequence
from typing import Annotated, Any, ClassVar

from msgspec import Meta

from p2pkit.core import (
    NO_TIMER,
    Address,
    Contact,
    Context,
    Dropped,
    Edge,
    Joined,
    Message,
    MsgpackCodec,
    Operation,
    Protocol,
    RemoteProtocolError,
    Settings,
    format_address,
)
from p2pkit.protocols.swim.messages import ViewChanged


class Heartbeat(Message, frozen=True):
    """A heartbeat, optionally with the addresses of the members the sender knows."""

    sender_id: bytes
    known: tuple[Address, ...] = ()


class HeartbeatConfig(Settings, frozen=True, kw_only=True):
    """Settings of all-to-all heartbeats."""

    # Seconds between heartbeats, and of silence after which a member is dead
    period_s: Annotated[float, Meta(gt=0.0)] = 1.0
    silence_s: Annotated[float, Meta(gt=0.0)] = 5.0
    max_members: Annotated[int, Meta(ge=1)] = 1024  # size limit of the member list


class Heartbeats(Protocol):
    """A node that sends heartbeats to all members and times out the silent ones."""

    codec: ClassVar[MsgpackCodec] = MsgpackCodec(Heartbeat, max_bytes=65_000)
    topology = None  # nodes discover their peers themselves
    Config = HeartbeatConfig

    def __init__(self, ctx: Context, config: HeartbeatConfig | None = None) -> None:
        self.ctx = ctx
        self.config = HeartbeatConfig.of(config)
        self.heard: dict[Address, float] = {}
        self.ids: dict[Address, int] = {}
        self.timer = NO_TIMER

    def receive(self, sender: Address, message: Heartbeat) -> None:
        """Record that the sender is alive; send the member list to a new member."""
        self._add_members(message.known)
        is_new = sender not in self.ids
        self.heard[sender] = self.ctx.now()
        if is_new:
            self.ids[sender] = int.from_bytes(message.sender_id[:20], "big")
            self._report(sender, "alive")
            self._send_heartbeat(sender, tuple(self.heard))

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[int]:
        """Join through these addresses; resolves immediately."""
        for address in contacts:
            self._send_heartbeat(address)
        first_s = self.ctx.rng.uniform(0.0, self.config.period_s)
        self.timer = self.ctx.after(first_s, self._on_period)
        self.ctx.emit(Joined(len(contacts)))
        return _done_operation("bootstrap", len(contacts))

    def maintain(self) -> Operation[int]:
        """Send the member list to all members."""
        for address in self.heard:
            self._send_heartbeat(address, (*self.heard,))
        return _done_operation("maintain", len(self.heard))

    def neighbors(self) -> Iterator[Edge]:
        """Yield the members whose heartbeats arrive."""
        return (Edge("member", Contact(i, address)) for address, i in self.ids.items())

    def inspect(self) -> dict[str, Any]:
        """Return the time of each member's last heartbeat, in seconds of the run."""
        return {
            "heard": {format_address(address): s for address, s in self.heard.items()}
        }

    def stop(self) -> None:
        """Stop sending heartbeats."""
        self.timer.cancel()

    def _on_period(self) -> None:
        """Remove the members that timed out, and send heartbeats to the others."""
        oldest_s = self.ctx.now() - self.config.silence_s
        for address in [
            peer for peer, heard_s in self.heard.items() if heard_s < oldest_s
        ]:
            self._report(address, "dead")
            del self.heard[address]
            self.ids.pop(address, None)
        for address in self.heard:
            self._send_heartbeat(address)
        self.timer = self.ctx.after(self.config.period_s, self._on_period)

    def _add_members(self, known: tuple[Address, ...]) -> None:
        new = [
            address
            for address in known
            if address not in {self.ctx.me.address, *self.heard}
        ]
        if len(self.heard) + len(new) >= self.config.max_members:
            self.ctx.emit(Dropped("a new member", "raise max_members"))
            raise RemoteProtocolError("too many members")
        for address in new:
            self.heard[address] = self.ctx.now()
            self._send_heartbeat(address)

    def _send_heartbeat(self, to: Address, known: tuple[Address, ...] = ()) -> None:
        self.ctx.send(to, Heartbeat(self.ctx.me.id.to_bytes(20, "big"), known))

    def _report(self, address: Address, state: str) -> None:
        peer = self.ids.get(address, 0)
        name = format_address(address)
        self.ctx.emit(ViewChanged(peer, name, state, 0))


def _done_operation(verb: str, result: int) -> Operation[int]:
    operation: Operation[int] = Operation(verb)
    operation.finish(result)
    return operation
