"""NAT traversal: actions, scene and tables, see `core.description`."""

from collections.abc import Iterator, Sequence
from itertools import dropwhile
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
from p2pkit.core.description import (
    Actor,
    Description,
    Drawing,
    Hue,
    Look,
    Narration,
    Overview,
    PanelTable,
    Peer,
    Scene,
    Script,
    Stage,
    Trail,
    _ArrowNames,
    _Sent,
    expect,
)
from p2pkit.protocols.placement import line_up
from p2pkit.protocols.registry import find_description, tables_of
from p2pkit.protocols.scripts import star
from p2pkit.protocols.traversal.layer import TraversalWrapper
from p2pkit.protocols.traversal.messages import is_private
from p2pkit.protocols.traversal.node import Turn

PUBLIC = "public address"
CONE = "port-restricted NAT"
SYMMETRIC = "symmetric NAT"
DIRECT = "direct"
PUNCHED = "hole punching"
RELAYED = "TURN relay"

_WAYS: dict[str, Hue] = {DIRECT: "gray", PUNCHED: "pink", RELAYED: "orange"}
_WORDINGS = {
    DIRECT: "directly",
    PUNCHED: "by hole punching",
    RELAYED: "through a TURN relay",
}

SHOWN_CALLS = 4
"""How many of the latest calls are drawn."""


def discover(node: Actor, server: Actor | None = None) -> Script:
    """Ask a STUN server for this node's public address; n00 if none is chosen."""
    server = server or node.stage[0]
    discovered = yield node.discover(server.address)
    return f"{server} sees {node} at {format_address(discovered.outside)}."


def _server_tables(node: Turn | Any) -> Iterator[PanelTable]:
    rows = (
        (format_address(allocation.socket.address), list(allocation.permitted))
        for allocation in node.turn.allocations.values()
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
        self.called = Recent[Address, float](2)  # and when
        self.nat = ""  # its type, once the scene has discovered it

    def ring(self, peer: Address) -> Operation[PickUp]:
        """Call a peer; resolves when it answers."""
        operation = Operation[Any]("ring")
        late = RequestTimeout(f"{format_address(peer)} did not pick up")
        self.requests.ask(peer, Ring, operation.finish, lambda: operation.fail(late))
        self.called.put(peer, self.ctx.now())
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

    def save(self) -> bytes:
        """Save the type of the NAT."""
        return self.nat.encode()

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned."""
        self.nat = saved.decode()


def call(node: Actor, peer: Actor | None = None) -> Script:
    """Reach a peer through the NATs; a random one if none is chosen."""
    stage = node.stage
    peer = peer or stage.pick(
        other for other in stage.alive if other.index != node.index
    )
    expect(peer.index != node.index, f"{node} cannot call itself: choose another peer")
    was_open = yield node.apply(_has_open_path, peer.address)
    yield node.ring(peer.address)
    way = yield node.apply(_way_to, peer.address)
    if way == PUNCHED and was_open:
        return f"{node} reached {peer} through the hole that an earlier call punched."
    return f"{node} reached {peer} {_WORDINGS[way]}."


def _has_open_path(node: TraversalWrapper, peer: Address) -> bool:
    paths = node._layer.paths
    return paths.idle_periods(paths.path_to(peer)) <= 1


def _way_to(node: TraversalWrapper, peer: Address) -> str:
    if node._layer.paths.path_to(peer).is_relayed:
        return RELAYED
    return PUNCHED if is_private(peer[0]) else DIRECT


def _name_arrows(messages: Sequence[_Sent]) -> _ArrowNames:
    """Name what crosses a relay, or else the punches that follow an introduction."""
    # A relay passes on the data of a `SendIndication` as plain bytes.
    relays = {x.source for x in messages if x.kind in ("DataIndication", "bytes")}
    relays |= {x.target for x in messages if x.kind == "SendIndication"}
    if relays:
        kinds = "Punch", "Ring", "PickUp", "SendIndication", "DataIndication", "bytes"
        way = RELAYED
        named = [
            x for x in messages if x.kind in kinds and relays & {x.source, x.target}
        ]
    else:
        later = dropwhile(lambda sent: sent.kind != "Introduction", messages)
        way = PUNCHED
        named = [sent for sent in later if sent.kind == "Punch"]
    return {sent.number: (way, _WAYS[way]) for sent in named}


def _call_across_types(stage: Stage) -> Script:
    """Call a node with another type of NAT: the hints need pairs without a path."""
    nats = stage.memory["nats"]
    node = stage.pick()
    others = (x for x in stage.alive if nats.get(x.index) != nats.get(node.index))
    return call(node, stage.pick(others))


def _discover_nats(stage: Stage) -> Script:
    nodes = stage.alive
    found = yield [node.apply(_discover_nat, stage[0].address) for node in nodes]
    kinds = {node.index: nat.kind for node, nat in zip(nodes, found, strict=True)}
    stage.memory["nats"] = kinds


def _discover_nat(node: TraversalWrapper, server: Address) -> Operation[Any]:
    discovery = node.traversal_discover(server)
    phone = node._layer.protocol
    discovery.then(
        lambda ended: setattr(phone, "nat", "" if ended.error else ended.result.kind)
    )
    return discovery


def _look(node: TraversalWrapper) -> Look:
    """Report a phone's NAT and the paths of its calls, or another protocol's look."""
    layer = node._layer
    phone = node._layer.protocol
    me = node._layer.ctx.me.address
    if not isinstance(phone, Phone):
        look = find_description(type(phone))[1].drawing.look
        return look(phone) if look else Look()
    calls = []
    for peer, at_s in phone.called.items():
        path = layer.paths.by_peer.get(peer)
        if peer == me or path is None or path.heard_s == -inf:
            continue
        to, by_our_relay = path.route
        via = [layer.relay.server if by_our_relay else to] * path.is_relayed
        how = _way_to(node, peer)
        calls.append((at_s, Trail([me, *filter(None, via), peer], how, how)))
    if not is_private(me[0]):
        badge = "TURN" * bool(layer.turn.allocations)
        return Look(PUBLIC, badge, group="public Internet", data=calls)
    return Look(f"{phone.nat} NAT".strip(), group=f"NAT of {me[0]}", data=calls)


def _combine(overview: Overview) -> dict[str, Look]:
    lines = {PUBLIC: (-1, -1, 1, -1), SYMMETRIC: (1.3, -0.7, 1.3, 1.3)}
    left = -1.3, -0.7, -1.3, 1.3
    looks = line_up(overview, lambda look: lines.get(str(look.color), left))
    calls = [
        (at, trail, name)
        for name, look in overview.looks.items()
        for at, trail in look.data or ()
    ]
    for _, trail, name in sorted(calls, key=lambda call: call[0])[-SHOWN_CALLS:]:
        looks[name] = looks[name]._replace(trails=[*looks[name].trails, trail])
    return looks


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
        _maintenance=("p2pkit.protocols.traversal",),
    ),
    Phone: Description(
        topic="The underlying network",
        title="NAT traversal with STUN and TURN",
        summary="Nodes behind simulated NATs call each other: by hole punching where "
        "their NATs allow it, and through a TURN relay where they do not.",
        hints=(
            "Select a node behind a NAT to see its NAT table and its paths.",
            "Call from one port-restricted NAT to another: hole punching works.",
            "Call from one symmetric NAT to another: it takes a TURN relay.",
        ),
        actions=(call,),
        scene=Scene(
            _call_across_types,
            _discover_nats,
            nodes=12,
            min_nodes=4,
            options=_nat_options,
        ),
        drawing=Drawing(
            colors={PUBLIC: "blue", CONE: "cyan", SYMMETRIC: "purple", **_WAYS},
            edges={"contact": "selected", "call": "selected"},
            combine=_combine,
            is_state=True,
        ),
        tables=lambda _: (),
        colors=("Ring", "PickUp", "Punch", "SendIndication", "DataIndication"),
        _narration=Narration(name_arrows=_name_arrows),
        _maintenance=("p2pkit.protocols.traversal",),
    ),
    TraversalWrapper: Description(
        tables=_layer_tables,
        drawing=Drawing(_look),
        _maintenance=("p2pkit.protocols.traversal",),
    ),
}
