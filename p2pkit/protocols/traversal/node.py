"""A standalone STUN and TURN server, as run by ``p2pkit node turn``.

Clients connect over UDP or TCP; data is relayed to peers over UDP.
Read first: ``discovery.py``, ``turn.py``.
"""

from typing import Any, ClassVar

from p2pkit.core import Address, LocalProtocolError, Operation, Protocol, parse_address
from p2pkit.protocols.traversal import stun
from p2pkit.protocols.traversal.discovery import Discovered, Discovery
from p2pkit.protocols.traversal.messages import TurnConfig
from p2pkit.protocols.traversal.stun_server import StunServer
from p2pkit.protocols.traversal.turn import Client, TurnServer


class Turn(Protocol):
    """A STUN and TURN server: reports public addresses; relays with a password."""

    codec: ClassVar[stun.StunCodec] = stun.StunCodec()
    framing: ClassVar[stun.StunFraming] = stun.StunFraming()
    carrier: ClassVar[str] = "both"
    Config: ClassVar[type[TurnConfig]] = TurnConfig
    ctx: Any  # a `BothContext` and a `BindContext`

    def __init__(self, ctx: Any, config: TurnConfig | None = None) -> None:
        super().__init__(ctx, self.Config.of(config))
        self.stun = StunServer(ctx)
        self.turn = TurnServer(ctx, self.config)
        if self.config.user and self.turn.host.is_unspecified:
            reason = (
                f"no peer can send to {self.turn.host}: listen at one address, or name "
                "the one to relay at with the setting relay_host"
            )
            raise LocalProtocolError(reason)
        if self.config.relay_host:  # fails early if it is not a local address
            ctx.bind((self.config.relay_host, 0), lambda *_: None).close()
        if self.config.other:
            self.stun.bind_alternates(parse_address(self.config.other))

    def discover(self, server: Address) -> Operation[Discovered]:
        """Ask a STUN server for our public address and NAT type."""
        return Discovery(self.ctx, server).operation

    def receive(self, sender: Address, message: stun.Stun | stun.ChannelData) -> None:
        if not isinstance(message, stun.Binding):
            self.turn.receive(Client(sender, self.ctx.send), message)
        elif message.kind == stun.REQUEST:
            self.stun.answer(self.ctx.me.address, sender, message)

    def receive_stream(
        self, peer: Address, message: stun.Stun | stun.ChannelData
    ) -> None:
        if not isinstance(message, stun.Binding):
            self.turn.receive(Client(peer, self.ctx.send_stream), message)
        elif message.kind == stun.REQUEST:
            answer = message.answer({stun.Attribute.XOR_MAPPED_ADDRESS: peer})
            self.ctx.send_stream(peer, answer)

    def on_closed(self, peer: Address) -> None:
        self.turn.release(Client(peer, self.ctx.send_stream))

    def inspect(self) -> dict[str, Any]:
        relayed = [
            allocation.socket.address for allocation in self.turn.allocations.values()
        ]
        return {"role": "relay", "allocations": relayed}
