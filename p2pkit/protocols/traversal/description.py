"""NAT traversal: actions, scene and tables, see `core.description`."""

from __future__ import annotations

from collections.abc import Iterator
from math import inf
from typing import Any

from p2pkit.core import (
    Address,
    Contact,
    Edge,
    Message,
    MsgpackCodec,
    Operation,
    Protocol,
    Recent,
    Requests,
    RequestTimeout,
    format_address,
)
from p2pkit.core.description import Actor, Description, PanelTable, Peer, Scene, Script
from p2pkit.protocols.registry import tables_of
from p2pkit.protocols.scripts import star
from p2pkit.protocols.traversal.layer import TraversalWrapper
from p2pkit.protocols.traversal.node import Turn


def discover(node: Actor, server: Actor | None = None) -> Script:
    """Ask a STUN server for this node's public address; n00 if none is chosen."""
    server = server or node.stage[0]
    found = yield node.discover(server.address)
    return f"{server} sees {node} at {format_address(found.outside)}."


def _server_tables(node: Turn | Any) -> Iterator[PanelTable]:
    rows = (
        (format_address(one.socket.address), list(one.permitted))
        for one in node.turn.allocations.values()
    )
    yield PanelTable("TURN allocations", ("relayed address", "permitted hosts"), rows)


def _layer_tables(node: TraversalWrapper) -> Iterator[PanelTable]:
    layer = node._layer
    rows = (
        (Peer(peer), "relayed" if path.is_relayed else "direct")
        for peer, path in layer.paths.by_peer.items()
        if path.heard_s > -inf
    )
    yield PanelTable("Paths", ("peer", "path"), rows)
    if layer.turn.allocations:
        yield from _server_tables(layer)
    yield from tables_of(layer.protocol)


class Ring(Message, frozen=True):
    """A call request, answered by `PickUp`."""

    tid: bytes


class PickUp(Message, frozen=True):
    """The reply to `Ring`."""

    tid: bytes


class Phone(Protocol):
    """The smallest application that needs NAT traversal: any node calls any other."""

    codec = MsgpackCodec(Ring, PickUp)

    def __init__(self, ctx: Any, config: Any = None) -> None:
        super().__init__(ctx, config)
        self.requests = Requests(ctx, resend_s=1.0, timeout_s=15.0)
        self.called = Recent[Address, None](2)

    def ring(self, peer: Address) -> Operation[PickUp]:
        """Call a peer; resolves when it answers."""
        operation = Operation[Any]("ring")
        late = RequestTimeout(f"{format_address(peer)} did not pick up")
        self.requests.ask(peer, Ring, operation.finish, lambda: operation.fail(late))
        self.called.put(peer, None)
        return operation

    def receive(self, sender: Address, message: Ring | PickUp) -> None:
        """Answer a call, or complete one of our own."""
        if isinstance(message, Ring):
            self.ctx.send(sender, PickUp(message.tid))
        elif pending := self.requests.settle(sender, message.tid):
            pending.on_reply(message)

    def neighbors(self) -> Iterator[Edge]:
        """Yield the rendezvous server and the most recently called peers."""
        yield from super().neighbors()
        yield from (Edge("call", Contact(0, peer)) for peer in self.called)


def call(node: Actor, peer: Actor | None = None) -> Script:
    """Reach a peer through the NATs; a random one if none is chosen."""
    stage = node.stage
    peer = peer or stage.pick(one for one in stage.alive if one.index != node.index)
    yield node.ring(peer.address)
    is_relayed = yield node.apply(_is_relayed, peer.address)
    return (
        f"{node} reached {peer} {'through a TURN relay' if is_relayed else 'directly'}."
    )


def _is_relayed(node: TraversalWrapper, peer: Address) -> bool:
    return node._layer.paths.path_to(peer).is_relayed


def _nat_options(nodes: int) -> dict[str, Any]:
    # On real sockets NATs need Linux namespaces, and the kernel hides their tables.
    routers = {"port-restricted": 1 / 3, "symmetric": 1 / 3}
    return {"carrier": "virtual", "routers": routers, "topology": star(nodes)}


DESCRIPTIONS = {
    Turn: Description(
        topic="The underlying network",
        title="STUN and TURN server",
        summary=(
            "It reports to clients their public address and relays for those that "
            "have its password."
        ),
        hints=(
            "Select a node and discover its public address.",
            "Select the server to see its allocations.",
        ),
        actions=(discover,),
        scene=Scene(protocol=Phone),
        tables=_server_tables,
        colors=("Binding", "Allocate", "SendIndication", "DataIndication"),
        wire="p2pkit.observe.capture.wires.stun:WIRE",
        layers="scapy.packet:Raw",
    ),
    Phone: Description(
        topic="The underlying network",
        title="NAT traversal with STUN and TURN",
        summary="Nodes behind simulated NATs call each other: by hole punching where "
        "their NATs allow it, and through a TURN relay where they do not.",
        hints=(
            "Select a node behind a NAT to see its NAT table and its paths.",
            "Have two nodes behind symmetric NATs call each other.",
        ),
        actions=(call,),
        scene=Scene(
            lambda stage: call(stage.pick()),
            nodes=12,
            min_nodes=4,
            options=_nat_options,
        ),
        tables=lambda _: (),
        colors=("Ring", "PickUp", "Punch", "SendIndication", "DataIndication"),
    ),
    TraversalWrapper: Description(tables=_layer_tables),
}
