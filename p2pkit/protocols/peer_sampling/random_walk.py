"""Random walks: sampling the whole overlay while contacting only neighbors.

What it shows: after a few hops a walk has forgotten where it began. It ends at each
node in proportion to the node's in-degree, and Cyclon keeps this nearly
the same for all; on an overlay with hubs the hubs would be drawn far more often.
Source: L. Lovasz, "Random walks on graphs", 1993, section 1; "CYCLON" (2005), 3.2.
"""

from typing import TYPE_CHECKING

from p2pkit.core import (
    NO_TIMER,
    Address,
    LocalProtocolError,
    Operation,
    PeerUnreachable,
    RemoteProtocolError,
)
from p2pkit.protocols.peer_sampling.messages import Sample, Sampled

if TYPE_CHECKING:
    from p2pkit.protocols.peer_sampling.cyclon import Cyclon

TID_BYTES = 4


class WalkBatch:
    """Random walks started together, with their results and pending operation."""

    def __init__(self, operation: Operation[list[Address]], wanted: int) -> None:
        self.operation = operation
        self.wanted = wanted
        self.tids: list[bytes] = []
        self.found: list[Address] = []
        self.timer = NO_TIMER


class RandomWalks:
    """The sampling walks that one node starts or forwards."""

    def __init__(self, node: Cyclon) -> None:
        self.node = node
        self.ctx = node.ctx
        self.config = node.config
        self._pending: dict[bytes, WalkBatch] = {}

    def sample(self, count: int) -> Operation[list[Address]]:
        """Start `count` walks; resolves to the nodes reached before the timeout."""
        if not 1 <= count <= self.config.max_samples - len(self._pending):
            reason = (
                f"{count} walks are too few, or too many with {len(self._pending)} "
                f"under way: there may be 1 to {self.config.max_samples} at a time"
            )
            raise LocalProtocolError(reason)
        batch = WalkBatch(Operation("sample", began_s=self.ctx.now()), count)
        for _ in range(count):
            self._start_walk(batch)
        batch.timer = self.ctx.after(self.config.timeout_s, lambda: self._finish(batch))
        return batch.operation

    def on_sample(self, _: Address, message: Sample) -> None:
        """Forward a walk, never to its origin; at its end, reply to the origin."""
        if message.ttl > self.config.walk_hops:
            raise RemoteProtocolError("walk ttl above the limit")
        peer = self.node.view.random(without=(message.origin,)) if message.ttl else None
        if peer is None:
            self.ctx.send(message.origin, Sampled(message.tid))
        else:
            self.ctx.send(peer, Sample(message.tid, message.origin, message.ttl - 1))

    def on_sampled(self, sender: Address, message: Sampled) -> None:
        """Record the node at which a walk ended."""
        batch = self._pending.pop(message.tid, None)
        if batch is None:
            raise RemoteProtocolError("unsolicited response")
        batch.found.append(sender)
        if len(batch.found) == batch.wanted:
            self._finish(batch)

    def stop(self) -> None:
        for batch in self._pending.values():
            batch.timer.cancel()
        self._pending.clear()

    def _start_walk(self, batch: WalkBatch) -> None:
        peer = self.node.view.random() or self.node.partner
        tid = self.ctx.rng.randbytes(TID_BYTES)
        if peer is not None:
            self._pending[tid] = batch
            batch.tids.append(tid)
            ttl = self.config.walk_hops
            self.ctx.send(peer, Sample(tid, self.ctx.me.address, ttl))

    def _finish(self, batch: WalkBatch) -> None:
        for tid in batch.tids:
            self._pending.pop(tid, None)
        batch.timer.cancel()
        if batch.found:
            batch.operation.finish(batch.found)
        else:
            reason = f"none of {batch.wanted} walks reached a peer: try again later"
            batch.operation.fail(PeerUnreachable(reason))
