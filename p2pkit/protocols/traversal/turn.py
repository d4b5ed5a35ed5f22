"""TURN: a relay for two nodes between which hole punching fails.

What it shows: a relay carries every byte twice, so it authenticates its clients. The
first request is rejected with a nonce; the second is signed with a key derived from the
password. The nonce proves the client's address without any state on the server.
Source: RFC 8656, sections 5 to 12; RFC 8489, section 9.2.4.
Read next: ``allocation.py``.
"""

import hmac
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from ipaddress import ip_address
from typing import Any, NamedTuple

from p2pkit.core import Address, RemoteProtocolError, TransportError
from p2pkit.core.context import BindContext
from p2pkit.protocols.traversal import stun
from p2pkit.protocols.traversal.allocation import Allocation, RequestRejected
from p2pkit.protocols.traversal.messages import Allocated, TurnConfig
from p2pkit.protocols.traversal.stun import Attribute, Stun, Values

LIFETIME_S = 600
MAX_LIFETIME_S = 3600
NONCE_LIFETIME_S = 3600
RESERVED_S = 30
SWEEP_S = 1.0
UDP = 17
PORT_TRIES = 32


class Client(NamedTuple):
    """A client's address, and the function that sends to it over UDP or TCP."""

    address: Address
    send: Callable[[Address, Any], None]


class TurnServer:
    """One node's TURN server and its allocations."""

    def __init__(self, ctx: BindContext, config: TurnConfig) -> None:
        self.ctx = ctx
        self.config = config
        self.host = ip_address(config.relay_host or ctx.me.address[0])
        self.key = stun.long_term_key(config.user, config.realm, config.password)
        self.secret = ctx.rng.randbytes(16)
        self.allocations: dict[Client | bytes, Allocation] = {}  # reserved: by token

    def receive(self, client: Client, message: Stun | stun.ChannelData) -> None:
        if isinstance(message, Stun) and message.kind == stun.REQUEST:
            answer = self._challenge(client, message) or self._answer(client, message)
            client.send(client.address, answer)
        elif (allocation := self.allocations.get(client)) is None:
            raise RemoteProtocolError("no allocation")
        elif isinstance(message, stun.ChannelData):
            allocation.send_on_channel(message.channel, message.data)
        elif isinstance(message, stun.SendIndication) and not message.unknown:
            peer = message.address(Attribute.XOR_PEER_ADDRESS)
            if (data := message.get(Attribute.DATA)) is not None:
                allocation.send(peer, data)

    def release(self, holder: Client | bytes) -> None:
        if allocation := self.allocations.pop(holder, None):
            allocation.socket.close()

    def _challenge(self, client: Client, request: Stun) -> Stun | None:
        """Return the error response for an unauthenticated request, else None."""
        user = request.get(Attribute.USERNAME)
        nonce = request.get(Attribute.NONCE)
        if not self.config.user:
            return request.answer({}, error=403)
        if request.signed and None in (user, nonce, request.get(Attribute.REALM)):
            return request.answer({}, error=400)
        fresh = f"{client.address} {self.ctx.now() // NONCE_LIFETIME_S}".encode()
        fresh = hmac.digest(self.secret, fresh, "sha1")[:8].hex().encode()
        values = {Attribute.REALM: self.config.realm.encode(), Attribute.NONCE: fresh}
        if user != self.config.user.encode() or not request.is_signed_with(self.key):
            return request.answer(values, error=401)
        return request.answer(values, error=438) if nonce != fresh else None

    def _answer(self, client: Client, request: Stun) -> Stun:
        if unknown := request.unknown:
            values = {Attribute.UNKNOWN_ATTRIBUTES: unknown}
            return request.answer(values, self.key, 420)
        try:
            return request.answer(self._serve(client, request), self.key)
        except RequestRejected as refused:
            return request.answer({}, self.key, refused.code)
        except RemoteProtocolError:
            return request.answer({}, self.key, 400)

    def _serve(self, client: Client, request: Stun) -> Values:
        allocation = self.allocations.get(client)
        wanted_s = request.number(Attribute.LIFETIME, LIFETIME_S)
        lifetime_s = min(max(wanted_s, LIFETIME_S), MAX_LIFETIME_S)
        if allocation is None:
            if isinstance(request, stun.Allocate):
                return self._allocate(client, request, lifetime_s)
            raise RequestRejected(437)
        match request:
            case stun.Allocate() if request.tid == allocation.granted[0]:
                return allocation.granted[1]  # a retransmission: our response was lost
            case stun.Refresh() if wanted_s == 0:
                self.release(client)
                return {Attribute.LIFETIME: 0}
            case stun.Refresh():
                allocation.expires_s = self.ctx.now() + lifetime_s
                return {Attribute.LIFETIME: lifetime_s}
            case stun.CreatePermission():
                allocation.permit(self._allowed_peers(request))
            case stun.ChannelBind():
                number = request.number(Attribute.CHANNEL_NUMBER) >> 16
                allocation.bind_channel(number, self._allowed_peers(request)[0])
            case _:
                raise RequestRejected(
                    437 if isinstance(request, stun.Allocate) else 400
                )
        return {}

    def _allocate(self, client: Client, request: Stun, lifetime_s: int) -> Values:
        transport = request.number(Attribute.REQUESTED_TRANSPORT) >> 24
        family = request.number(Attribute.REQUESTED_ADDRESS_FAMILY) >> 24
        token = request.get(Attribute.RESERVATION_TOKEN)
        even = request.get(Attribute.EVEN_PORT)
        if not transport or (token and (even or family)):
            raise RequestRejected(400)
        if transport != UDP:
            raise RequestRejected(442)
        if not token and (family or 1) != (1 if self.host.version == 4 else 2):
            raise RequestRejected(440)
        if token and token not in self.allocations:
            raise RequestRejected(508)
        opened = [self.allocations.pop(token)] if token else self._open_ports(even)
        allocation, *spare = opened
        values: Values = {
            Attribute.XOR_RELAYED_ADDRESS: allocation.socket.address,
            Attribute.XOR_MAPPED_ADDRESS: client.address,
            Attribute.LIFETIME: lifetime_s,
        }
        if spare:
            token = self.ctx.rng.randbytes(8)
            self._register(token, spare[0], RESERVED_S)
            values = {**values, Attribute.RESERVATION_TOKEN: token}
        allocation.to_client = partial(client.send, client.address)
        allocation.granted = request.tid, values
        self._register(client, allocation, lifetime_s)
        self.ctx.emit(Allocated(client.address, allocation.socket.address))
        return values

    def _open_ports(self, even: bytes | None) -> list[Allocation]:
        """Open a relay port.

        With EVEN-PORT the port is even, and the next port is opened too if the client
        asks to reserve it.
        """
        count = 2 if even and even[0] & 0x80 else 1
        if len(self.allocations) + count > self.config.max_allocations:
            raise RequestRejected(508)
        for _ in range(PORT_TRIES):
            first = self.ctx.rng.randrange(49_152, 65_536, 2 if even else 1)
            opened = []
            with suppress(TransportError):
                for port in range(first, first + count):
                    address = str(self.host), port
                    opened.append(Allocation(self.ctx, address, self.config.max_peers))
                return opened
            for allocation in opened:
                allocation.socket.close()
        raise RequestRejected(508)

    def _allowed_peers(self, request: Stun) -> list[Address]:
        """Return a request's peers.

        A private or loopback peer is rejected unless our own address is one too.
        """
        peers = request.addresses(Attribute.XOR_PEER_ADDRESS)
        for host in (ip_address(peer_host) for peer_host, _ in peers):
            if host.version != self.host.version:
                raise RequestRejected(443)
            is_odd = host.is_unspecified or host.is_multicast or host.is_link_local
            is_nearer = host.is_loopback > self.host.is_loopback
            is_nearer |= host.is_global < self.host.is_global
            if is_odd or is_nearer:
                raise RequestRejected(403)
        return peers

    def _register(
        self, holder: Client | bytes, allocation: Allocation, for_s: int
    ) -> None:
        self.allocations[holder] = allocation
        allocation.expires_s = self.ctx.now() + for_s
        self._sweep(holder, allocation)

    def _sweep(self, holder: Client | bytes, allocation: Allocation) -> None:
        if self.allocations.get(holder) is not allocation:
            return
        if allocation.expires_s <= self.ctx.now():
            self.release(holder)
        else:
            allocation.expire(self.ctx.now())
            self.ctx.after(SWEEP_S, partial(self._sweep, holder, allocation))
