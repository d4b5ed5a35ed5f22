"""Delivery confirmation: `mine` and `pay` complete once a peer accepts the result.

What it shows: the protocol has no acknowledgment. A node about to exit can only wait
until a peer has fetched its block or payment, stops requesting, and sends no reject.

Read next: ``node.py``.
"""

from functools import partial
from typing import TYPE_CHECKING, Any

from p2pkit.core import Operation, ProtocolError, RequestTimeout, brief
from p2pkit.systems.bitcoin.protocol import messages as m
from p2pkit.systems.bitcoin.protocol.encoding import to_hex
from p2pkit.systems.bitcoin.protocol.peers import Peer

if TYPE_CHECKING:
    from p2pkit.systems.bitcoin.protocol.node import Bitcoin


REJECT_WAIT_S = 0.5
"""Grace period for another implementation's reject, which may come after its pong."""


class DeliveryTracker:
    def __init__(self, node: Bitcoin) -> None:
        self.ctx = node.ctx
        self.peers = node.peers
        self.timeout_s = node.config.timeout_s
        self.pending: dict[bytes, tuple[Operation[Any], Any]] = {}

    def begin[T](self, name: bytes, operation: Operation[T], result: T) -> None:
        """Finish an operation once a peer accepts the hash `name`, or none is left."""
        late = RequestTimeout(
            f"no peer has fetched {to_hex(name)} within {self.timeout_s:g} s: they "
            "have it already, are still catching up, or are on another chain"
        )
        timer = self.ctx.after(self.timeout_s, partial(operation.fail, late))
        self.pending[name] = operation, result
        operation.then(lambda _: timer.cancel())
        operation.then(lambda _: self.pending.pop(name, None))
        self.forget(None)

    def on_fetched(self, peer: Peer, name: bytes) -> None:
        if name not in peer.fetched:
            peer.fetched.add(name)
            wait_s = 0 if peer.said.agent == m.AGENT else REJECT_WAIT_S
            self.ctx.after(wait_s, partial(self._ping_until_idle, peer, name, -1))

    def _ping_until_idle(self, peer: Peer, name: bytes, requests: int) -> None:
        """Ping until a peer stops requesting; it may lack a block's ancestors."""
        if name in self.pending and (peer.requests > requests or peer.send_queue):
            again = partial(self._ping_until_idle, peer, name, peer.requests)
            self.peers.ping(peer, again)
            return
        peer.fetched.remove(name)
        if name in self.pending:
            operation, result = self.pending[name]
            operation.finish(result)

    def on_reject(self, _: Peer, message: m.Reject) -> None:
        if message.name in self.pending:
            reason = (
                f"a peer refuses it as {brief(message.rule.decode(errors='replace'))}: "
                "let it mine the payments that wait there, and compare the settings"
            )
            self.pending[message.name][0].fail(ProtocolError(reason))

    def forget(self, _: Peer | None) -> None:
        if not self.peers.ready:
            for operation, result in list(self.pending.values()):
                operation.finish(result)
