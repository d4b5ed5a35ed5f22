"""Vivaldi: predicting round-trip times between nodes that never communicated.

What it shows: each node pings one random peer a round and moves a little, and after
some tens of rounds the distance between any two coordinates is their round trip.
Source: Dabek et al., "Vivaldi", SIGCOMM 2004, sections 2 and 3. What it leaves out: a
peer that answers late or lies within the bounds looks just like a distant one; it
moves a node by `step_max_s` a round at most.
"""

from collections.abc import Callable
from statistics import median_low
from typing import Annotated, Any, ClassVar

from msgspec import Meta, Struct, msgpack, structs

from p2pkit.core import (
    Address,
    Context,
    LocalProtocolError,
    Message,
    MsgpackCodec,
    Operation,
    Recent,
    RemoteProtocolError,
    Requests,
    RequestTimeout,
    format_address,
)
from p2pkit.protocols._saved import load
from p2pkit.protocols.fixed_view import Rounds
from p2pkit.protocols.vivaldi.coordinate import (
    Coordinate,
    Position,
    VivaldiConfig,
    distance_s,
    validate,
)

Tid = Annotated[bytes, Meta(min_length=4, max_length=4)]


class Ping(Message, frozen=True, gc=False):
    """A request for the receiver's coordinate, which also measures the round trip."""

    tid: Tid


class Pong(Message, frozen=True, gc=False):
    """The reply to a `Ping`, with the responder's coordinate."""

    tid: Tid
    coordinate: Coordinate


class Vivaldi(Rounds):
    """A Vivaldi node: it learns a network coordinate that predicts latency."""

    codec: ClassVar[MsgpackCodec] = MsgpackCodec(Ping, Pong)
    Config = VivaldiConfig
    config: VivaldiConfig

    def __init__(self, ctx: Context, config: VivaldiConfig) -> None:
        super().__init__(ctx, config)
        self.position = Position(config, ctx.rng)
        # Least recently measured first
        self.measured: Recent[Address, PeerRecord] = Recent(config.memory)
        wait_s = config.timeout_s
        self.requests = Requests(ctx, resend_s=wait_s, timeout_s=wait_s)

    def distance(self, address: Address) -> float:
        """Return the predicted round-trip time to a measured peer, in seconds."""
        return distance_s(self.position.coordinate, self._record(address).coordinate)

    def estimate(self, one: Address, other: Address) -> float:
        """Return the predicted round-trip time between two measured peers."""
        return distance_s(self._record(one).coordinate, self._record(other).coordinate)

    def nearest(self, count: int = 1) -> list[Address]:
        """Return the peers with the shortest expected round trips, nearest first."""
        return sorted(self.measured, key=self.distance)[: max(count, 0)]

    def measure(self, address: Address) -> Operation[float]:
        """Ping a peer and update the coordinate; resolves to the round-trip time."""
        operation: Operation[float] = Operation("measure", began_s=self.ctx.now())
        self._ping(address, operation)
        return operation

    def inspect(self) -> dict[str, Any]:
        """Return the node's coordinate and those of the peers it has measured."""
        plain = structs.asdict
        met = {format_address(a): plain(p.coordinate) for a, p in self.measured.items()}
        return {"coordinate": plain(self.position.coordinate), "met": met}

    def save(self) -> bytes:
        """Save the coordinate, so that a restarted node need not converge again."""
        return msgpack.encode(self.position.coordinate)

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned; reject state saved with other settings."""
        coordinate = load(saved, Coordinate)
        try:
            validate(coordinate, self.config)
        except RemoteProtocolError as error:
            reason = f"what was saved is a {error}: start without it"
            raise LocalProtocolError(reason) from error
        self.position.coordinate = coordinate

    def receive(self, sender: Address, message: Ping | Pong) -> None:
        """Handle one message."""
        if isinstance(message, Ping):
            self.ctx.send(sender, Pong(message.tid, self.position.coordinate))
            return
        validate(message.coordinate, self.config)
        pending = self.requests.settle(sender, message.tid)
        if pending is None:
            raise RemoteProtocolError("unsolicited response")
        pending.on_reply(message)

    def on_round(self) -> None:
        """Measure the round-trip time to a random peer."""
        if self.view:
            self._ping(self.pick(), Operation("measure"))

    def maintain(self) -> Operation[Any]:
        """Measure the round trip to a random peer; fails if it does not respond."""
        return self.measure(self.pick()) if self.view else super().maintain()

    def stop(self) -> None:
        """Stop measuring."""
        super().stop()
        self.requests.stop()

    def _record(self, address: Address) -> PeerRecord:
        if address not in self.measured:
            name = format_address(address)
            reason = f"the coordinate of {name} is unknown: measure({address!r}) first"
            raise LocalProtocolError(reason)
        return self.measured[address]

    def _ping(self, peer: Address, operation: Operation[float]) -> None:
        began_s = self.ctx.now()

        def answered(reply: Pong) -> None:
            rtt_s = self.ctx.now() - began_s
            self._add_sample(peer, reply.coordinate, rtt_s)
            operation.finish(rtt_s)

        # Never resent: the reply to a retransmission is ambiguous (Karn 1987).
        failed = self._timeout_handler(peer, operation)
        self.requests.ask(peer, Ping, answered, failed, sends=1)

    def _timeout_handler(
        self, peer: Address, operation: Operation[float]
    ) -> Callable[[], None]:
        reason = f"no answer from {format_address(peer)}: check that a node runs there"
        return lambda: operation.fail(RequestTimeout(reason))

    def _add_sample(self, peer: Address, claimed: Coordinate, rtt_s: float) -> None:
        met = self.measured.pop(peer, None) or PeerRecord(claimed)
        met.coordinate = claimed
        met.rtts_s = [*met.rtts_s, rtt_s][-self.config.filter_samples :]
        self.measured.put(peer, met)
        self.position.observe(claimed, median_low(met.rtts_s))


class PeerRecord(Struct):
    """A measured peer: its last reported coordinate and recent round-trip times."""

    coordinate: Coordinate
    rtts_s: list[float] = []
