"""Push-sum: halve the sum and weight, keep one half, send the other to a random peer.

What it shows: values and weights travel together, so their ratio converges to the mean
at every node, and no reply is needed. A lost message loses both its sum and its weight.
Source: Kempe, Dobra, Gehrke, "Gossip-based computation of aggregate information",
FOCS 2003, section 2. Read next: ``epochs.py``, then the ``anti_entropy`` package.
"""

from __future__ import annotations

from typing import Any, ClassVar

from p2pkit.core import Address, MsgpackCodec
from p2pkit.protocols.averaging.epochs import Epochs
from p2pkit.protocols.averaging.messages import PushSumConfig, Share


class PushSum(Epochs):
    """A push-sum node: it estimates the global mean as its sum over its weight."""

    codec: ClassVar[MsgpackCodec] = MsgpackCodec(Share)
    Config = PushSumConfig

    def estimate(self) -> float:
        """Return this node's estimate of the mean of all values."""
        return self.sum / self.weight if self.result is None else self.result

    def inspect(self) -> dict[str, Any]:
        """Return the node's own value, and the sum and weight it holds."""
        return {"own": self.own, "sum": self.sum, "weight": self.weight}

    def receive(self, sender: Address, message: Share) -> None:
        """Add a peer's share to this node's sum and weight."""
        if self._admit(message):
            self.sum += message.sum
            self.weight += message.weight

    def on_round(self) -> None:
        """Send half of the sum and weight to a random peer."""
        if self.view:
            epoch = self._begin_round()
            self.sum, self.weight = self.sum / 2, self.weight / 2
            self.ctx.send(self.pick(), Share(self.sum, self.weight, epoch))
