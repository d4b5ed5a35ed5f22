"""A TURN allocation: a public address that a relay reserves for one client.

What it shows: the address behaves like an address-restricted NAT. It accepts the hosts
that the client has permitted, from any port, so a peer behind a symmetric NAT gets
through. Everything expires unless the client refreshes it.
Source: RFC 8656, sections 6, 9, 11 and 12.
Read next: ``relayed.py``.
"""

from collections.abc import Callable
from typing import Any

from p2pkit.core import Address, RemoteProtocolError
from p2pkit.core.context import BindContext
from p2pkit.protocols.traversal import stun
from p2pkit.protocols.traversal.stun import Attribute, Values

PERMISSION_LIFETIME_S = 300.0
CHANNEL_LIFETIME_S = 600.0

MAX_DATA_BYTES = 65_456
"""Maximum payload that fits a datagram together with an indication's header."""


class RequestRejected(Exception):
    """Raised to reject a request with a STUN error code."""

    def __init__(self, code: int) -> None:
        self.code = code


class Allocation:
    """A relayed socket, with its permissions and channel bindings."""

    to_client: Callable[[Any], None]  # set when it is granted
    granted: tuple[bytes, Values]  # transaction id and response, to retransmit

    def __init__(self, ctx: BindContext, listen: Address, max_peers: int) -> None:
        self.ctx = ctx
        self.max_peers = max_peers
        self.socket = ctx.bind(listen, self._on_datagram)
        self.expires_s = 0.0
        self.permitted: dict[str, float] = {}  # expiry time by host
        self.channels: dict[int, tuple[Address, float]] = {}
        self.channel_of: dict[Address, int] = {}  # channel numbers by peer

    def permit(self, peers: list[Address]) -> None:
        hosts = {host: self.ctx.now() + PERMISSION_LIFETIME_S for host, _ in peers}
        new = sum(host not in self.permitted for host in hosts)
        if len(self.permitted) + new > self.max_peers:
            raise RequestRejected(508)
        self.permitted |= hosts

    def bind_channel(self, number: int, peer: Address) -> None:
        known, _ = self.channels.get(number, (peer, 0.0))
        is_taken = known != peer or self.channel_of.get(peer, number) != number
        if number not in stun.CHANNELS or is_taken:
            raise RequestRejected(400)
        if number not in self.channels and len(self.channels) >= self.max_peers:
            raise RequestRejected(508)
        self.permit([peer])
        self.channels[number] = peer, self.ctx.now() + CHANNEL_LIFETIME_S
        self.channel_of[peer] = number

    def send(self, peer: Address, data: bytes) -> None:
        """Relay the client's data to a permitted peer."""
        if peer[0] not in self.permitted:
            raise RemoteProtocolError("no permission")
        self.socket.send(peer, data)

    def send_on_channel(self, channel: int, data: bytes) -> None:
        if channel not in self.channels:
            raise RemoteProtocolError("no such channel")
        self.send(self.channels[channel][0], data)

    def _on_datagram(self, peer: Address, data: bytes) -> None:
        if peer[0] not in self.permitted:
            raise RemoteProtocolError("no permission")
        if len(data) > MAX_DATA_BYTES:
            raise RemoteProtocolError("message too long")
        if peer in self.channel_of:
            self.to_client(stun.ChannelData(self.channel_of[peer], data))
        else:
            tid = stun.COOKIE + self.ctx.rng.randbytes(12)
            values: Values = {Attribute.XOR_PEER_ADDRESS: peer, Attribute.DATA: data}
            self.to_client(stun.DataIndication.of(stun.INDICATION, tid, values))

    def expire(self, now_s: float) -> None:
        self.permitted = {host: s for host, s in self.permitted.items() if s > now_s}
        self.channels = {
            n: binding for n, binding in self.channels.items() if binding[1] > now_s
        }
        self.channel_of = {peer: number for number, (peer, _) in self.channels.items()}
