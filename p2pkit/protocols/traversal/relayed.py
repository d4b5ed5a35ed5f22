"""The TURN client: allocate an address, refresh it while in use, then release it.

What it shows: relays are not preassigned. A node that needs one picks any node known to
be reachable, and picks another if that one rejects it or times out.
A node has one relay at a time: while that serves other peers, one that it refuses
cannot be called through a relay.
Source: RFC 8656, sections 7 to 11; RFC 8489, section 9.2.5.
Read next: ``streams.py``.
"""

from collections.abc import Callable, Sequence
from math import inf
from typing import Any

from p2pkit.core import (
    NO_TIMER,
    Address,
    Codec,
    Context,
    Recent,
    RemoteProtocolError,
    Requests,
)
from p2pkit.protocols.traversal import stun
from p2pkit.protocols.traversal.allocation import MAX_DATA_BYTES, PERMISSION_LIFETIME_S
from p2pkit.protocols.traversal.messages import TraversalConfig
from p2pkit.protocols.traversal.stun import COOKIE, Attribute, Stun, Values
from p2pkit.protocols.traversal.turn import LIFETIME_S, UDP

MAX_NONCE_BYTES = 763  # RFC 8489, section 14.10
MAX_FAILED_RELAYS = 128

PEER_REFUSED = 403, 443, 508
"""CreatePermission errors that concern the peer and leave the allocation valid."""

IDLE_TIMEOUT_S = 120.0
"""Idle time after which the allocation is released."""


class TurnClient:
    """A TURN client with at most one allocation, shared by all peers."""

    def __init__(self, ctx: Context, config: TraversalConfig, codec: Codec) -> None:
        self.ctx = ctx
        self.config = config
        self.codec = codec
        self.requests = Requests(
            ctx, resend_s=config.resend_s, timeout_s=config.timeout_s / 2
        )
        self.key = stun.long_term_key(config.user, config.realm, config.password)
        self.server: Address | None = None
        self.address: Address | None = None  # our relayed address
        self.permitted = Recent[str, float](config.max_paths)  # hosts, and since when
        self._nonce = b""
        self._used_s = 0.0
        self._failed = Recent[Address, float](MAX_FAILED_RELAYS)  # relays, and when
        self._expected = Recent[Address, Callable[[Address], None]](config.max_peers)
        self._timer = NO_TIMER

    def permit_peer(
        self, peer: Address, relays: Sequence[Address], then: Callable[[Address], None]
    ) -> None:
        """Let `peer` send to our relayed address; then pass that address to `then`."""
        self._used_s = self.ctx.now()
        is_asked = peer in self._expected
        self._expected.put(peer, then)
        if self.server is None:
            self.server = min(relays, key=lambda relay: self._failed.get(relay, -inf))
            udp = {Attribute.REQUESTED_TRANSPORT: UDP << 24}
            self._request(stun.Allocate, udp, self._on_allocated)
        elif self.address is not None and not is_asked:
            self._permit(peer)  # even if already permitted: this detects a dead relay

    def send(self, peer: Address, message: Any) -> None:
        data = self.codec.encode(message)
        if self.server and self.address and len(data) <= MAX_DATA_BYTES:
            self._used_s = self.ctx.now()
            if (
                self._used_s - self.permitted.get(peer[0], -inf)
                > PERMISSION_LIFETIME_S / 2
            ):
                self._permit(peer)
            tid = COOKIE + self.ctx.rng.randbytes(12)
            values: Values = {Attribute.XOR_PEER_ADDRESS: peer, Attribute.DATA: data}
            indication = stun.SendIndication.of(stun.INDICATION, tid, values)
            self.ctx.send(self.server, indication)

    def on_answer(self, sender: Address, answer: Stun) -> None:
        if not answer.error and not answer.is_signed_with(self.key):
            raise RemoteProtocolError("wrong signature")
        if isinstance(answer, stun.Allocate) and not answer.error:
            answer.address(Attribute.XOR_RELAYED_ADDRESS)  # raises if malformed
        if pending := self.requests.settle(sender, answer.tid[-4:]):
            pending.on_reply(answer)

    def release(self) -> None:
        """Release the allocation, even one from before a restart, without waiting."""
        if self.server is not None:
            self._request(stun.Refresh, {Attribute.LIFETIME: 0})
        self._timer.cancel()
        self.requests.stop()
        self.permitted.clear()
        self._expected.clear()
        self.server = None
        self.address = None
        self._nonce = b""

    def _on_failure(self) -> None:
        if self.server is not None:
            self._failed.put(self.server, self.ctx.now())
        self.release()

    def _on_allocated(self, answer: Stun) -> None:
        self.address = answer.address(Attribute.XOR_RELAYED_ADDRESS)
        self._refresh_later(answer)
        for peer in self._expected:
            self._permit(peer)

    def _refresh_later(self, _: Stun) -> None:
        # The allocation lasts ten minutes, but our NAT mapping expires sooner.
        wait_s = min(self.config.keep_alive_s, LIFETIME_S / 2)
        self._timer = self.ctx.after(wait_s, self._on_timer)

    def _on_timer(self) -> None:
        if self.ctx.now() - self._used_s > IDLE_TIMEOUT_S:
            self.release()
        else:
            self._request(stun.Refresh, {}, self._refresh_later)

    def _permit(self, peer: Address) -> None:
        def answered(answer: Stun) -> None:
            then = self._expected.pop(peer, None)
            if answer.error:
                self.permitted.pop(peer[0], None)
                if not self.permitted:  # no path is lost by switching relays
                    self._on_failure()
            elif then and self.address:
                then(self.address)

        self.permitted.put(peer[0], self.ctx.now())
        values = {Attribute.XOR_PEER_ADDRESS: peer}
        self._request(stun.CreatePermission, values, answered)

    def _request(
        self,
        method: type[Stun],
        values: Values,
        then: Callable[[Stun], None] = lambda _: None,
        *,
        is_first: bool = True,
    ) -> None:
        def request(number: bytes) -> Stun:
            tid = COOKIE + self.ctx.rng.randbytes(8) + number
            if not self._nonce:
                return method.of(stun.REQUEST, tid, values)
            proof = {
                Attribute.USERNAME: self.config.user.encode(),
                Attribute.REALM: self.config.realm.encode(),
                Attribute.NONCE: self._nonce,
            }
            return method.of(stun.REQUEST, tid, {**values, **proof}, self.key)

        def answered(answer: Stun) -> None:
            harmless = PEER_REFUSED if method is stun.CreatePermission else ()
            if answer.error in (401, 438) and is_first:
                self._nonce = (answer.get(Attribute.NONCE) or b"")[:MAX_NONCE_BYTES]
                self._request(method, values, then, is_first=False)
            elif answer.error and answer.error not in harmless:
                self._on_failure()
            else:
                then(answer)

        assert self.server is not None
        self.requests.ask(self.server, request, answered, self._on_failure)
