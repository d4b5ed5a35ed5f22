"""Onion routing: three relays, each of which knows only the hop before and after it.

What it shows: the entry knows the sender, the exit knows the destination, and only the
destination reads the message. Spies at both entry and exit can link the two by timing,
so a sender keeps one entry, its guard. For teaching: not an anonymity tool.
Source: Tor's path specification. Simplified: every node is a relay, and a circuit
carries one message and its receipt, so there is no handshake and no forward secrecy.
Read first: ``layers.py``. Read next: ``directory.py``.
"""

from collections.abc import Iterator, Sequence
from itertools import count
from typing import Annotated, Any, ClassVar

from msgspec import Meta, msgpack

from p2pkit import core
from p2pkit.core import Address, Context, Edge, Operation, Step, format_address
from p2pkit.core.hops import forwarded_steps
from p2pkit.protocols.rumor.messages import Tell, require_bytes, rumor_id
from p2pkit.systems.privacy.protocol import layers
from p2pkit.systems.privacy.protocol.diffusion import Diffusion, DiffusionConfig
from p2pkit.systems.privacy.protocol.directory import Directory, Key, PublicKey
from p2pkit.systems.privacy.protocol.layers import BACK_NONCE, KEY_BYTES, KeyPair, Layer

HOPS = 3

MAX_CIRCUITS = 4096
"""Maximum circuits that await a receipt, and onions remembered against replays."""

MAX_INBOX = 64
"""Maximum delivered messages kept; beyond it the oldest is dropped."""


class Cell(core.Message, frozen=True, gc=False):
    """An onion. Its first bytes, a one-time key, identify the circuit on this link."""

    onion: bytes


class Receipt(core.Message, frozen=True, gc=False):
    """The destination's acknowledgment; each relay on the way back adds a layer."""

    circuit: PublicKey
    proof: Annotated[bytes, Meta(max_length=16 * (HOPS + 1))]


class Relayed(core.Event, frozen=True):
    """A relay forwarded an onion; the fields are all that the relay learned."""

    previous: Address
    next: Address
    size_bytes: int


class Opened(core.Event, frozen=True):
    """The destination removed the last layer of an onion."""

    previous: Address
    message: bytes


class OnionConfig(DiffusionConfig, frozen=True, kw_only=True):
    """Settings of onion routing."""

    # Whether a sender keeps its entry relay, as in Tor, or draws one for each circuit
    guards: bool = True
    # Timeout for a receipt (eight links in all); a lost onion is not resent
    receipt_s: Annotated[float, Meta(gt=0.0, le=3600.0)] = 5.0


class Onion(Diffusion):
    """A node that sends messages through three relays, and relays those of others."""

    codec: ClassVar[core.MsgpackCodec] = core.MsgpackCodec(Tell, Key, Cell, Receipt)
    Config: ClassVar[type[OnionConfig]] = OnionConfig
    config: OnionConfig
    min_contacts: ClassVar[int] = HOPS + 1  # the relays and a destination

    def __init__(self, ctx: Context, config: OnionConfig) -> None:
        super().__init__(ctx, config)
        self._keys = KeyPair(ctx.rng)
        self.directory = Directory(ctx, self._keys.public)
        self.guards: list[Address] = []
        self.inbox: list[bytes] = []
        self._op_ids = count(1)
        self._seen: core.Recent[bytes, None] = core.Recent(MAX_CIRCUITS)
        # Receipt handlers, by outgoing link and circuit.
        self._receipts = core.Recent[tuple[Address, bytes], Any](MAX_CIRCUITS)

    def send(self, to: Address, message: bytes) -> Operation[list[Address]]:
        """Send a message that only `to` can read; resolves to the three relays."""
        require_bytes(message)
        return self._send("send", to, layers.DELIVER, message, None)

    def publish(self, body: bytes) -> Operation[bytes]:
        """Have a random node start a rumor for us; resolves to the rumor's id."""
        require_bytes(body)
        to = self.ctx.rng.choice([x for x in self._relays() if x not in self.guards])
        return self._send("publish", to, layers.PUBLISH, body, rumor_id(body))

    def _choose_path(self, to: Address) -> list[Address]:
        rng = self.ctx.rng
        relays = [relay for relay in self._relays() if relay != to]
        if not self.config.guards:
            return rng.sample(relays, HOPS)
        # A second guard is drawn only for messages to the first.
        if self.guards in ([], [to]):
            self.guards.append(rng.choice(relays))
        guard = next(relay for relay in self.guards if relay != to)
        if guard not in relays:  # otherwise blocking a guard would force a new one
            reason = (
                f"the guard {format_address(guard)} has not sent its key since this "
                "node restarted: check that it is running and among this node's relays"
            )
            raise core.LocalProtocolError(reason)
        relays.remove(guard)
        return [guard, *rng.sample(relays, HOPS - 1)]

    def _send(
        self, verb: str, to: Address, command: bytes, body: bytes, result: Any
    ) -> Operation[Any]:
        if to not in self._relays():
            reason = f"cannot send to {to!r}: give the address of another known relay"
            raise core.LocalProtocolError(reason)
        path = self._choose_path(to)
        publics = [self.directory.keys[hop] for hop in (*path, to)]
        onion, keys = layers.wrap(publics, command, body, self.ctx.rng)
        operation = Operation[Any](verb, 0, next(self._op_ids), self.ctx.now())
        operation.then(lambda ended: self.ctx.emit(ended.event()))

        def on_receipt(proof: bytes) -> None:
            for key in keys:
                proof = layers.decrypt(key, BACK_NONCE, proof)
            operation.steps = self._trace_steps([*path, to], operation.began_s)
            operation.finish(result or path)

        reason = (
            f"no receipt within {self.config.receipt_s:g} s through "
            f"{', '.join(map(format_address, path))}: check that these relays and "
            f"{format_address(to)} are running and know each other, then send again"
        )
        late = core.RequestTimeout(reason)
        self.ctx.after(self.config.receipt_s, lambda: operation.fail(late))
        self._receipts.put((path[0], onion[:KEY_BYTES]), on_receipt)
        self.ctx.send(path[0], Cell(onion))
        return operation

    def receive(self, sender: Address, message: Cell | Receipt | Key | Tell) -> None:
        """Handle one message."""
        match message:
            case Cell():
                self._on_cell(sender, message.onion)
            case Receipt():
                if on_receipt := self._receipts.pop((sender, message.circuit), None):
                    on_receipt(message.proof)
            case Key():
                self.directory.on_key(sender, message)
            case Tell():
                self._diffuse(message.body, sender)

    def _on_cell(self, previous: Address, onion: bytes) -> None:
        layer = self.peel(onion)
        circuit = onion[:KEY_BYTES]
        if circuit in self._seen:  # a copy would take the same path and reveal it
            raise core.RemoteProtocolError("replayed onion")
        self._seen.put(circuit, None)

        def pass_back(proof: bytes) -> None:
            proof = layers.encrypt(layer.key, BACK_NONCE, proof)
            self.ctx.send(previous, Receipt(circuit, proof))

        if layer.command == layers.FORWARD:
            following = self.directory.address_of(layer.next_key)
            self.ctx.emit(Relayed(previous, following, len(onion)))
            self._receipts.put((following, layer.content[:KEY_BYTES]), pass_back)
            self.ctx.send(following, Cell(layer.content))
            return
        self.ctx.emit(Opened(previous, layer.content))
        pass_back(b"")
        if layer.command == layers.PUBLISH:
            self._diffuse(layer.content, None)
        else:
            self.inbox = [*self.inbox, layer.content][-MAX_INBOX:]

    def peel(self, onion: bytes) -> Layer:
        """Decrypt the outer layer of an onion with this node's private key."""
        return layers.peel(self._keys, onion)

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[None]:
        """Keep `contacts` as the neighbors for gossip, and as relays."""
        super().bootstrap(contacts)
        return self.add_relays(contacts)

    def add_relays(self, relays: Sequence[Address]) -> Operation[None]:
        """Fetch the keys of more relays; all relays must know each other."""
        return self.directory.fetch(relays)

    def _trace_steps(self, hops: list[Address], began_s: float) -> tuple[Step, ...]:
        """Return a circuit's trace steps; the sender cannot time individual hops."""
        ids = tuple(self.choose_id(self.ctx.rng, address, None) for address in hops)
        return tuple(forwarded_steps(ids, began_s, self.ctx.now()))

    def _relays(self) -> list[Address]:
        if (known := len(self.directory.keys)) < self.min_contacts:
            reason = (
                f"a circuit needs {HOPS} relays and a destination, but this node knows "
                f"{known}: start {HOPS + 2} nodes or more, or call add_relays"
            )
            raise core.LocalProtocolError(reason)
        return sorted(self.directory.keys)

    def neighbors(self) -> Iterator[Edge]:
        """Yield an edge to each neighbor, labeled ``guard`` for the entry guards."""
        for edge in super().neighbors():
            yield Edge("guard", edge.to) if edge.to.address in self.guards else edge

    def inspect(self) -> dict[str, Any]:
        """Return the guards, the messages received, and the number of known relays."""
        own = {"guards": list(self.guards), "inbox": list(self.inbox)}
        return {**super().inspect(), **own, "relays": len(self.directory.keys)}

    def save(self) -> bytes:
        """Save the guards, since each new guard risks picking a spy."""
        return msgpack.encode(self.guards)

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned."""
        self.guards = msgpack.decode(saved, type=list[Address]) if saved else []
