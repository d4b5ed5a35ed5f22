"""Diffusion: flooding with an independent random delay for each neighbor.

What it shows: random delays blur the order of arrival, but a rumor still spreads
symmetrically around its source, so the first node that reaches a spy is a good guess.
Source: Bitcoin's transaction relay, as BIP 156 describes it.
Read next: ``dandelion.py`` and ``onion.py``, which start the diffusion somewhere else.
"""

from functools import partial
from typing import Annotated, Any, ClassVar

from msgspec import Meta

from p2pkit.core import Address, Context, MsgpackCodec, Settings
from p2pkit.protocols.fixed_view import FixedView
from p2pkit.protocols.rumor.messages import (
    Learned,
    Memory,
    Tell,
    require_body,
    rumor_id,
)

MAX_RUMORS = 10_000
"""Maximum rumors remembered; beyond it the oldest is forgotten."""

MAX_DELAYED = 65_536
"""Maximum messages waiting for their delay; further ones are sent at once."""


class DiffusionConfig(Settings, frozen=True, kw_only=True):
    """Settings of diffusion."""

    # Mean of the exponential delay per neighbor; 0 is plain flooding. Bitcoin waits a
    # few seconds, which is long to watch.
    delay_s: Annotated[float, Meta(ge=0.0, le=3600.0)] = 1.0


class Diffusion(FixedView):
    """A node that forwards each new rumor to every neighbor after a random delay."""

    codec: ClassVar[MsgpackCodec] = MsgpackCodec(Tell)
    Config: ClassVar[type[DiffusionConfig]] = DiffusionConfig

    def __init__(self, ctx: Context, config: DiffusionConfig) -> None:
        super().__init__(ctx, config)
        self.memory = Memory(MAX_RUMORS)
        self._delayed = 0

    def publish(self, body: bytes) -> Any:
        """Start a rumor and return its id; a known rumor is not restarted."""
        require_body(body)
        self._diffuse(body, None)
        return rumor_id(body)

    def knows(self, rumor: bytes) -> bool:
        """Return whether the diffusion of a rumor has reached this node."""
        return rumor in self.memory

    def inspect(self) -> dict[str, Any]:
        """Return how many rumors are known."""
        return {"known": len(self.memory)}

    def receive(self, sender: Address, message: Any) -> None:
        """Handle one message."""
        self._diffuse(message.body, sender)

    def _diffuse(self, body: bytes, sender: Address | None) -> None:
        if not self.memory.add(rumor := rumor_id(body)):
            return
        self.ctx.emit(Learned(rumor, sender))
        tell = Tell(body)  # its hop count stays 0: a true one would reveal the source
        for peer in self.view:
            if peer not in (sender, self.ctx.me.address):
                self._delayed += 1
                if self._delayed > MAX_DELAYED:
                    self._send_rumor(peer, tell)
                else:
                    delay_s = self.config.delay_s * self.ctx.rng.expovariate(1)
                    self.ctx.after(delay_s, partial(self._send_rumor, peer, tell))

    def _send_rumor(self, peer: Address, tell: Tell) -> None:
        self._delayed -= 1
        self.ctx.send(peer, tell)
