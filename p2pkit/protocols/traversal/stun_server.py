"""A stateless STUN server: it reports the source address of each request.

What it shows: with a second host and a second port it has four addresses, and answers
from the one that the client asks for.
Source: RFC 8489, section 6.3; RFC 5780, section 6.
Read next: ``rendezvous.py``.
"""

from functools import partial

from p2pkit.core import Address, LocalProtocolError, format_address
from p2pkit.core.context import BindContext
from p2pkit.core.driver import Socket
from p2pkit.protocols.traversal.discovery import CHANGE_HOST, CHANGE_PORT, CODEC
from p2pkit.protocols.traversal.stun import COOKIE, REQUEST, Attribute, Binding

ADDRESS_ATTRIBUTES = (
    Attribute.XOR_MAPPED_ADDRESS,
    Attribute.RESPONSE_ORIGIN,
    Attribute.OTHER_ADDRESS,
)
RFC3489_ATTRIBUTES = (
    Attribute.MAPPED_ADDRESS,
    Attribute.SOURCE_ADDRESS,
    Attribute.CHANGED_ADDRESS,
)
"""The equivalents of `ADDRESS_ATTRIBUTES` for RFC 3489 clients (no magic cookie)."""

MAX_PADDING_BYTES = 65_000
"""Maximum padding, leaving space in a datagram for the other attributes."""


class StunServer:
    """A STUN server on one address, or on all four pairs of two hosts and ports."""

    def __init__(self, ctx: BindContext) -> None:
        self.ctx = ctx
        self.first = ctx.me.address
        self.other = ctx.me.address
        self.sockets: dict[Address, Socket] = {}

    def bind_alternates(self, other: Address) -> None:
        if other[0] == self.first[0] or other[1] in (0, self.first[1]):
            reason = f"other={format_address(other)} needs a host and a port of its own"
            raise LocalProtocolError(reason)
        self.other = other
        for local in (other, (other[0], self.first[1]), (self.first[0], other[1])):
            self.sockets[local] = self.ctx.bind(
                local, partial(self._on_datagram, local)
            )

    def answer(self, local: Address, client: Address, request: Binding) -> None:
        change = request.number(Attribute.CHANGE_REQUEST)
        unknown = request.unknown
        if change and not self.sockets:
            unknown += Attribute.CHANGE_REQUEST.to_bytes(2)
        if unknown:
            refusal = request.answer({Attribute.UNKNOWN_ATTRIBUTES: unknown}, error=420)
            self._send(local, client, refusal)
            return
        padding = request.get(Attribute.PADDING)
        if padding is not None and request.get(Attribute.RESPONSE_PORT) is not None:
            self._send(local, client, request.answer({}, error=400))  # RFC 5780, 6.1
            return
        origin = self._reply_source(local, change)
        has_cookie = request.tid.startswith(COOKIE)
        mapped, source, other = ADDRESS_ATTRIBUTES if has_cookie else RFC3489_ATTRIBUTES
        values: dict[Attribute, Address | bytes] = {mapped: client}
        if padding is not None:  # no longer than the request's, so it amplifies nothing
            values[Attribute.PADDING] = bytes(min(len(padding), MAX_PADDING_BYTES))
        if self.sockets:
            values |= {
                Attribute.MAPPED_ADDRESS: client,
                source: origin,
                other: self._reply_source(local, CHANGE_HOST | CHANGE_PORT),
            }
        port = int.from_bytes((request.get(Attribute.RESPONSE_PORT) or b"")[:2])
        self._send(origin, (client[0], port or client[1]), request.answer(values))

    def _reply_source(self, local: Address, change: int) -> Address:
        host, port = local
        if change & CHANGE_HOST:
            host = self.other[0] if host == self.first[0] else self.first[0]
        if change & CHANGE_PORT:
            port = self.other[1] if port == self.first[1] else self.first[1]
        return host, port

    def _on_datagram(self, local: Address, client: Address, data: bytes) -> None:
        request = CODEC.decode(data)
        if isinstance(request, Binding) and request.kind == REQUEST:
            self.answer(local, client, request)

    def _send(self, origin: Address, to: Address, message: Binding) -> None:
        if origin == self.first:
            self.ctx.send(to, message)
        else:
            self.sockets[origin].send(to, CODEC.encode(message))
