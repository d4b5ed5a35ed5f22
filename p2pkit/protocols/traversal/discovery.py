"""STUN: discovering a node's public address and NAT type.

What it shows: a server reports the source address of a client's request. A server with
two hosts and two ports can do more: responding from another address tests the NAT's
filtering, and receiving at both hosts tests its mapping. Filtering is tested first,
because sending to an address opens the filter for it.
Left out: the firewall of a public node, and how long mappings last.
Source: RFC 8489, section 6.3; RFC 5780, sections 4.3 and 4.4.
Read next: ``stun_server.py``.
"""

import msgspec

from p2pkit.core import (
    Address,
    LocalProtocolError,
    Operation,
    PeerUnreachable,
    RemoteProtocolError,
    format_address,
)
from p2pkit.core.context import BindContext
from p2pkit.protocols.traversal import stun
from p2pkit.protocols.traversal.stun import Attribute, Binding

CODEC = stun.StunCodec()
CHANGE_HOST, CHANGE_PORT = 4, 2

# Rounds, resend interval and timeout of the NAT filtering test; replies get lost.
ROUNDS = 6
RESEND_S = 0.1
TIMEOUT_S = 5.0


class Discovered(msgspec.Struct, frozen=True):
    """The result of NAT discovery: a node's public address and NAT type."""

    outside: Address
    # ``public``, a NAT type, or ``unknown`` if the server has only one address
    kind: str


class Discovery:
    """One NAT discovery run, on a new socket so that no old NAT mapping skews it."""

    def __init__(self, ctx: BindContext, server: Address) -> None:
        if ctx.me.address[0] in ("0.0.0.0", "::"):
            reason = (
                f"cannot detect a NAT while listening at {ctx.me.address[0]}: listen "
                "at the address of one interface"
            )
            raise LocalProtocolError(reason)
        self.ctx = ctx
        self.server = server
        self.operation: Operation[Discovered] = Operation("discover")
        self.socket = ctx.bind((ctx.me.address[0], 0), self._on_datagram)
        self.operation.then(lambda _: self.socket.close())
        self.prefix = stun.COOKIE + ctx.rng.randbytes(8)  # of our transaction ids
        self.mapped = self.other = server  # until it answers
        self.unfiltered: set[Address] = set()
        self.rounds = 0
        self.last_reply_s = ctx.now()
        self._on_timer()

    def _on_timer(self) -> None:
        asked = self.server if self.rounds < ROUNDS else self.other
        if self.ctx.now() - self.last_reply_s > TIMEOUT_S:
            reason = f"{format_address(asked)} does not answer: name a STUN server"
            self.operation.fail(PeerUnreachable(reason))
        if self.operation.done:
            return
        if 0 < self.rounds < ROUNDS:
            self._send_binding(asked, CHANGE_HOST | CHANGE_PORT)
            self._send_binding(asked, CHANGE_PORT)
        self._send_binding(asked, 0)
        self.ctx.after(RESEND_S, self._on_timer)

    def _send_binding(self, to: Address, change: int) -> None:
        tid = self.prefix + bytes([self.rounds, change, 0, 0])
        values = {Attribute.CHANGE_REQUEST: change} if change else {}
        self.socket.send(to, CODEC.encode(Binding.of(stun.REQUEST, tid, values)))

    def _on_datagram(self, sender: Address, data: bytes) -> None:
        answer = CODEC.decode(data)
        if not isinstance(answer, Binding) or not answer.tid.startswith(self.prefix):
            raise RemoteProtocolError("response to no pending request")
        if answer.error:
            meaning = stun.REASONS.get(answer.error, "see RFC 8489")
            self._fail(sender, f"with error {answer.error} ({meaning})")
        elif answer.get(Attribute.XOR_MAPPED_ADDRESS) is None:
            self._fail(sender, "without an address in the form of RFC 8489")
        else:
            self._on_answer(sender, answer)

    def _fail(self, server: Address, how: str) -> None:
        reason = f"{format_address(server)} answers {how}: name another STUN server"
        self.operation.fail(RemoteProtocolError(reason))

    def _on_answer(self, sender: Address, answer: Binding) -> None:
        mapped = answer.address(Attribute.XOR_MAPPED_ADDRESS)
        its_round, change = answer.tid[12:14]
        if change:
            if self.rounds < ROUNDS:
                self.unfiltered.add(sender)
        elif mapped == self.socket.address:
            self.operation.finish(Discovered(mapped, "public"))
        elif its_round == ROUNDS:
            self.operation.finish(Discovered(self.mapped, self._nat_type(mapped)))
        elif answer.get(Attribute.OTHER_ADDRESS) is None:
            self.operation.finish(Discovered(mapped, "unknown"))
        elif its_round == self.rounds:
            self.other = answer.address(Attribute.OTHER_ADDRESS)
            self.mapped = mapped
            self.rounds = self.rounds + 1
            self.last_reply_s = self.ctx.now()

    def _nat_type(self, seen_by_other: Address) -> str:
        if seen_by_other != self.mapped:
            return "symmetric"
        if self.other in self.unfiltered:
            return "full-cone"
        if (self.server[0], self.other[1]) in self.unfiltered:
            return "address-restricted"
        return "port-restricted"
