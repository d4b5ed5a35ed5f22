"""Naive gossip: a node forwards a new rumor once, to each peer with probability p.

What it shows: the simplest design, which cannot notice that it fails. The residue
depends on p alone, and the first nodes may forward to no peer at all.
Source: a random graph of the forwarded messages; its giant component gives the residue,
s = exp(-c (1 - s)) for a mean fanout of c (Erdos and Renyi 1960).
Read next: ``mongering.py``, which goes on until peers report that they already know it.
"""

from typing import Any, ClassVar

from p2pkit.core import Address, Context, MsgpackCodec
from p2pkit.protocols.fixed_view import FixedView
from p2pkit.protocols.rumor.messages import (
    FORGOTTEN,
    Learned,
    Memory,
    NaiveConfig,
    Tell,
    require_body,
    rumor_id,
)


class NaiveGossip(FixedView):
    """A node that forwards each new rumor once, to each peer with some probability."""

    codec: ClassVar[MsgpackCodec] = MsgpackCodec(Tell)
    Config = NaiveConfig

    def __init__(self, ctx: Context, config: NaiveConfig) -> None:
        super().__init__(ctx, config)
        self.memory = Memory(config.memory, lambda _: ctx.emit(FORGOTTEN))

    def publish(self, body: bytes) -> bytes:
        """Start a rumor and return its id; a known rumor is not restarted."""
        require_body(body)
        self._on_rumor(Tell(body), None)
        return rumor_id(body)

    def knows(self, rumor: bytes) -> bool:
        """Return whether this node has received a rumor."""
        return rumor in self.memory

    def inspect(self) -> dict[str, Any]:
        """Return how many rumors are known."""
        return {"known": len(self.memory)}

    def save(self) -> bytes:
        """Save the ids of the known rumors."""
        return self.memory.save()

    def restore(self, saved: bytes) -> None:
        """Load the ids of the known rumors, as returned by `save`."""
        self.memory.restore(saved)

    def receive(self, sender: Address, message: Tell) -> None:
        """Handle one message."""
        self._on_rumor(message, sender)

    def _on_rumor(self, message: Tell, sender: Address | None) -> None:
        rumor = rumor_id(message.body)
        if not self.memory.add(rumor):
            return
        self.ctx.emit(Learned(rumor, sender, message.hops))
        draw = self.ctx.rng.random
        probability = self.config.probability
        for peer in self.view:
            if draw() < probability and peer != self.ctx.me.address:
                self.ctx.send(peer, message.onward)
