"""Dandelion: pass a rumor along one path (the stem), then diffuse it (the fluff).

What it shows: the node that hands a spy a rumor is rarely its source. No encryption is
needed, and the cost is a few hops of latency. For teaching: not an anonymity tool.
Source: BIP 156. Simplified: a stem peer is any neighbor, since links have no direction
here; epochs have a fixed length, and routes are not balanced over the stem peers. The
source never fluffs at once, and a stem that loops back ends there.
Read first: ``diffusion.py``. Read next: ``onion.py``.
"""

from collections.abc import Iterator
from functools import partial
from typing import Annotated, Any, ClassVar

from msgspec import Meta

from p2pkit import core
from p2pkit.core import Address, Context, Edge, RemoteProtocolError, Timer
from p2pkit.protocols.rumor.messages import Body, Tell, require_body, rumor_id
from p2pkit.systems.privacy.protocol.diffusion import Diffusion, DiffusionConfig

MAX_EMBARGOES = 4096
"""Maximum rumors in their stem phase at one node; further ones are rejected."""

MAX_ROUTES = 1024
"""Maximum senders whose route is remembered."""


class Stem(core.Message, frozen=True, gc=False):
    """A rumor in its stem phase: pass it to one peer, or start its diffusion."""

    body: Body


class Stemmed(core.Heard, frozen=True):
    """A node started or received a rumor in its stem phase."""


class EmbargoExpired(core.Event, frozen=True):
    """A rumor that a node passed on in its stem phase has not come back as fluff."""

    what: bytes


class DandelionConfig(DiffusionConfig, frozen=True, kw_only=True):
    """Settings of Dandelion."""

    # Probability that a node receiving a stem starts the diffusion (BIP 156: 10 %)
    fluff_probability: Annotated[float, Meta(ge=0.0, le=1.0)] = 0.1
    # Neighbors that a node passes stems to (BIP 156: two)
    stem_peers: Annotated[int, Meta(ge=1, le=64)] = 2
    # Lifetime of the routes (BIP 156: ten minutes on average)
    epoch_s: Annotated[float, Meta(ge=0.0)] = 600.0
    # Minimum wait for a stem to come back as fluff; a random wait of the same mean is
    # added. It must exceed the time that a stem and its diffusion take.
    embargo_s: Annotated[float, Meta(gt=0.0, le=86_400.0)] = 10.0


class Dandelion(Diffusion):
    """A node that sends rumors along a random path before they are diffused."""

    codec: ClassVar[core.MsgpackCodec] = core.MsgpackCodec(Tell, Stem)
    Config: ClassVar[type[DandelionConfig]] = DandelionConfig
    config: DandelionConfig

    def __init__(self, ctx: Context, config: DandelionConfig) -> None:
        super().__init__(ctx, config)
        self.stem_peers: list[Address] = []
        self.routes: core.Recent[Address | None, Address] = core.Recent(MAX_ROUTES)
        self.embargoes: dict[bytes, Timer] = {}
        self._epoch_ends_s = 0.0

    def publish(self, body: bytes) -> bytes:
        """Start a rumor's stem and return its id; a known rumor is not restarted."""
        require_body(body)
        if len(self.embargoes) >= MAX_EMBARGOES:
            reason = f"{MAX_EMBARGOES} rumors are in their stem phase: publish later"
            raise core.LocalProtocolError(reason)
        rumor = rumor_id(body)
        if rumor not in self.memory and rumor not in self.embargoes:
            self.ctx.emit(Stemmed(rumor, None))
            self._forward_stem(body, None)
        return rumor

    def receive(self, sender: Address, message: Stem | Tell) -> None:
        """Handle one message."""
        body = message.body
        rumor = rumor_id(message.body)
        if isinstance(message, Tell):
            self._diffuse(body, sender)
        elif rumor in self.embargoes:  # the stem has looped back
            self._diffuse(body, None)
        elif len(self.embargoes) >= MAX_EMBARGOES:
            reason = "too many rumors in their stem phase"
            raise RemoteProtocolError(reason)
        elif rumor not in self.memory:
            self.ctx.emit(Stemmed(rumor, sender))
            if self.ctx.rng.random() < self.config.fluff_probability:
                self._diffuse(body, None)
            else:
                self._forward_stem(body, sender)

    def _forward_stem(self, body: bytes, sender: Address | None) -> None:
        if not self.view:
            self._diffuse(body, None)
            return
        self.ctx.send(self._route(sender), Stem(body))
        # If the stem is dropped, a node on it starts the diffusion. The wait is random,
        # or that node would always be the source.
        wait_s = self.config.embargo_s * (1 + self.ctx.rng.expovariate(1))
        fluff = partial(self._end_embargo, body)
        self.embargoes[rumor_id(body)] = self.ctx.after(wait_s, fluff)

    def _end_embargo(self, body: bytes) -> None:
        self.ctx.emit(EmbargoExpired(rumor_id(body)))
        self._diffuse(body, None)

    def _route(self, sender: Address | None) -> Address:
        """Return the stem peer for a sender's rumors, or for our own if None.

        It is fixed for an epoch: each new route gives spies another look at the source.
        """
        rng = self.ctx.rng
        if self.ctx.now() >= self._epoch_ends_s:
            self._epoch_ends_s = self.ctx.now() + self.config.epoch_s
            peers = [peer for peer in self.view if peer != self.ctx.me.address]
            self.stem_peers = rng.sample(peers, min(self.config.stem_peers, len(peers)))
            self.routes.clear()
        if sender not in self.routes:
            onward = [peer for peer in self.stem_peers if peer != sender]
            self.routes.put(sender, rng.choice(onward or self.stem_peers))
        return self.routes[sender]

    def _diffuse(self, body: bytes, sender: Address | None) -> None:
        if embargo := self.embargoes.pop(rumor_id(body), None):
            embargo.cancel()
        super()._diffuse(body, sender)

    def neighbors(self) -> Iterator[Edge]:
        """Yield an edge to each neighbor, labeled ``stem`` for the stem peers."""
        for edge in super().neighbors():
            yield Edge("stem", edge.to) if edge.to.address in self.stem_peers else edge

    def inspect(self) -> dict[str, Any]:
        """Return the number of known rumors, and the ids of those under embargo."""
        return {**super().inspect(), "embargoed": list(self.embargoes)}
