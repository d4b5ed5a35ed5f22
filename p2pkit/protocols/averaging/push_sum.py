"""Push-sum: halve the sum and weight, keep one half, send the other to a random peer.

What it shows: values and weights travel together, so their ratio converges to the mean
at every node, and no reply is needed. A lost message loses both its sum and its weight.
Source: Kempe, Dobra, Gehrke, "Gossip-based computation of aggregate information",
FOCS 2003, section 2. Read next: the ``anti_entropy`` package.
"""

from __future__ import annotations

from typing import Any, ClassVar

from msgspec import msgpack

from p2pkit.core import Address, Context, MsgpackCodec
from p2pkit.protocols.averaging.messages import (
    PushSumConfig,
    Share,
    check_number,
    require_number,
)
from p2pkit.protocols.fixed_view import Rounds


class PushSum(Rounds):
    """A push-sum node: it estimates the global mean as its sum over its weight."""

    codec: ClassVar[MsgpackCodec] = MsgpackCodec(Share)
    Config = PushSumConfig
    config: PushSumConfig

    def __init__(self, ctx: Context, config: PushSumConfig) -> None:
        super().__init__(ctx, config)
        self.own, self.sum, self.weight = 0.0, 0.0, 1.0

    def hold(self, value: float) -> None:
        """Set this node's input to the average; may be called again to change it."""
        self.sum += require_number(value) - self.own
        self.own = float(value)

    def estimate(self) -> float:
        """Return this node's estimate of the mean of all values."""
        return self.sum / self.weight

    def inspect(self) -> dict[str, Any]:
        """Return the node's own value, and the sum and weight it holds."""
        return {"own": self.own, "sum": self.sum, "weight": self.weight}

    def save(self) -> bytes:
        """Serialize input, sum and weight; losing them would change the totals."""
        return msgpack.encode((self.own, self.sum, self.weight))

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned."""
        kept = msgpack.decode(saved, type=tuple[float, float, float])
        self.own, self.sum, self.weight = kept

    def receive(self, sender: Address, message: Share) -> None:
        """Add a peer's share to this node's sum and weight."""
        check_number(message.sum)
        check_number(message.weight)
        self.sum += message.sum
        self.weight += message.weight

    def on_round(self) -> None:
        """Send half of the sum and weight to a random peer."""
        if self.view:
            self.sum, self.weight = self.sum / 2, self.weight / 2
            self.ctx.send(self.pick(), Share(self.sum, self.weight))
