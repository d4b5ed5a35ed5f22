"""Push-sum: halve the sum and weight, keep one half, send the other to a random peer.

What it shows: values and weights travel together, so their ratio converges to the mean
at every node, and no reply is needed. A lost message loses both its sum and its weight.
Source: Kempe, Dobra, Gehrke, "Gossip-based computation of aggregate information",
FOCS 2003, section 2. Read next: ``epochs.py``, then the ``anti_entropy`` package.
"""

from typing import Any, ClassVar

from p2pkit.core import Address, Context, MsgpackCodec
from p2pkit.protocols.averaging.epochs import Epochs
from p2pkit.protocols.averaging.messages import PushSumConfig, Share
from p2pkit.protocols.fixed_view import Rounds


class PushSum(Rounds):
    """A push-sum node: it estimates the global mean as its sum over its weight."""

    codec: ClassVar[MsgpackCodec] = MsgpackCodec(Share)
    Config = PushSumConfig
    config: PushSumConfig

    def __init__(self, ctx: Context, config: PushSumConfig) -> None:
        super().__init__(ctx, config)
        self.state = Epochs(ctx, config, has_arrivals=self.topology is None)

    def hold(self, value: float) -> None:
        """Set this node's input to the average; may be called again to change it."""
        self.state.hold(value)

    def estimate(self) -> float:
        """Return this node's estimate of the mean of all values."""
        state = self.state
        if state.result is not None:
            return state.result
        return state.sum / state.weight if state.weight else state.own

    def inspect(self) -> dict[str, Any]:
        """Return the node's own value, and the sum and weight it holds."""
        state = self.state
        return {"own": state.own, "sum": state.sum, "weight": state.weight}

    def save(self) -> bytes:
        """Serialize input, sum and weight; losing them would change the totals."""
        return self.state.save()

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned."""
        self.state.restore(saved)

    def receive(self, sender: Address, message: Share) -> None:
        """Add a peer's share to this node's sum and weight."""
        if self.state.admit(message):
            self.state.sum += message.sum
            self.state.weight += message.weight

    def on_round(self) -> None:
        """Send half of the sum and weight to a random peer."""
        state = self.state
        if self.view and state.begin_round():
            state.sum = state.sum / 2
            state.weight = state.weight / 2
            self.ctx.send(self.pick(), state.share())
