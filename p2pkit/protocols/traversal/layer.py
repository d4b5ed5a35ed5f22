"""The NAT traversal layer, between a protocol and its socket.

What it shows: the protocol needs no change. It sends to a peer's name; the layer queues
the message until there is a path, and reports senders by name. Paths are kept alive
only while in use. Every node can take every role, and serves as a relay if peers can
reach it.
Read first: ``rendezvous.py``, ``punching.py``, ``paths.py``, ``relayed.py``.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from types import SimpleNamespace
from typing import Any, ClassVar

from p2pkit.core import (
    Address,
    Codec,
    Contact,
    LocalProtocolError,
    Operation,
    RemoteProtocolError,
    Tally,
    parse_address,
)
from p2pkit.core.causes import as_queue_worker, current_cause, node_of, working_for
from p2pkit.core.context import BindContext
from p2pkit.core.description import Description
from p2pkit.core.driver import monotonic_of
from p2pkit.protocols.registry import find_description
from p2pkit.protocols.traversal import messages as m
from p2pkit.protocols.traversal import stun
from p2pkit.protocols.traversal.discovery import Discovered, Discovery
from p2pkit.protocols.traversal.paths import Path, Paths, Route
from p2pkit.protocols.traversal.punching import Punching
from p2pkit.protocols.traversal.relayed import TurnClient
from p2pkit.protocols.traversal.rendezvous import Registration, Rendezvous
from p2pkit.protocols.traversal.streams import Streams
from p2pkit.protocols.traversal.stun import Attribute
from p2pkit.protocols.traversal.stun_server import StunServer
from p2pkit.protocols.traversal.turn import Client, TurnServer

# Maximum messages queued per path, concurrent path searches, and messages held from
# senders that are not identified yet.
MAX_WAITING = 128
MAX_SEARCHES = 4096
MAX_UNIDENTIFIED = 256

RELAY_RECHECK_S = 0.8
"""Seconds without a reply after which a relayed path is rechecked: relays can fail."""

OVERHEAD_PURPOSES: dict[type, str] = {
    **dict.fromkeys((m.Introduce, m.Introduction, m.Punch), "punching"),
    **dict.fromkeys((m.Register, m.Registered), "keep-alive"),
    **dict.fromkeys(
        (stun.Allocate, stun.CreatePermission, stun.Refresh), "relay upkeep"
    ),
}
PURPOSES = ("direct", "relayed", "no path", *dict.fromkeys(OVERHEAD_PURPOSES.values()))
"""Traffic categories: the first three for the protocol, the rest for the layer."""


class Layer:
    """One node's NAT traversal layer, and the protocol of class `kind` above it."""

    def __init__(
        self, ctx: BindContext, config: m.TraversalConfig, kind: Any, settings: Any
    ) -> None:
        self.driver = ctx
        self.config = config
        self.codec = m.LayerCodec(kind.codec, config)
        self.ctx = ctx = _context(ctx, send=self._transmit)
        self.stun = StunServer(ctx)
        self.turn = TurnServer(ctx, config)
        if config.other and ctx.me.address == config.rendezvous[0]:
            self.stun.bind_alternates(parse_address(config.other))
        self.rendezvous = Rendezvous(ctx, config)
        self.registration = Registration(ctx, config)
        self.relay = TurnClient(ctx, config, self.codec)
        self.paths = Paths(ctx, config, self.relay)
        self.punching = Punching(self.paths)
        self.streams = Streams(ctx, kind, self.send)
        self.waiting: dict[Address, list[tuple[Any, int]]] = {}  # each with its cause
        self.unidentified: deque[tuple[Route, Any]] = deque(maxlen=MAX_UNIDENTIFIED)
        self.sent = {purpose: Tally() for purpose in PURPOSES}
        above = _context(
            ctx,
            send=self.streams.send if kind.carrier == "stream" else self.send,
            send_stream=self.streams.send,
            connect=self.streams.connect,
            close=self.streams.close,
        )
        self.protocol = self.streams.protocol = kind(above, settings)

    def send(self, peer: Address | Contact, message: Any) -> None:
        """Send a message to a peer, or queue it until a working path is found."""
        if isinstance(peer, Contact):
            peer = peer.address
        path = self.paths.path_to(peer)
        silence = self.paths.idle_periods(path)
        if silence <= 2:
            self._send_on_path(path, message)
            is_suspect = (
                path.is_relayed and self.ctx.now() - path.sent_s > RELAY_RECHECK_S
            )
            if silence > 1 or is_suspect:
                self.punching.find(peer)
        elif peer not in self.waiting and len(self.waiting) < MAX_SEARCHES:
            self.waiting[peer] = [(message, current_cause(self.ctx))]
            self.punching.find(peer).then(partial(self._on_found, peer))
            self._keep_calls_open(peer)
        elif peer in self.waiting and len(self.waiting[peer]) < MAX_WAITING:
            self.waiting[peer].append((message, current_cause(self.ctx)))
        else:
            self._count_traffic("no path", message)

    def _keep_calls_open(self, peer: Address) -> None:
        """Let a measurement wait for the calls whose messages wait for a path."""
        if peer in self.waiting:
            again = partial(self._keep_calls_open, peer)
            timer = self.ctx.after(self.config.resend_s, again)
            as_queue_worker(timer, lambda: [x for _, x in self.waiting.get(peer, ())])

    def receive(self, sender: Address, message: Any) -> None:
        match message:
            case m.Register():
                self.rendezvous.on_register(sender, message)
            case m.Introduce():
                self.rendezvous.on_introduce(sender, message)
            case m.Registered():
                self.registration.on_registered(sender)
            case m.Introduction() if sender in self.config.rendezvous:
                self.punching.on_introduction(sender, message)
            case stun.Binding(kind=stun.REQUEST):
                self.stun.answer(self.ctx.me.address, sender, message)
            case stun.DataIndication() if sender == self.relay.server:
                route = Route(message.address(Attribute.XOR_PEER_ADDRESS), True)
                data = message.get(Attribute.DATA) or b""
                self._from_peer(route, self.codec.decode(data))
            case stun.Stun(kind=stun.SUCCESS | stun.ERROR):
                self.relay.on_answer(sender, message)
            case stun.ChannelBind():  # their first bytes may be those of the protocol
                self.ctx.send(sender, message.answer({}, error=400))
            case stun.Stun():
                self.turn.receive(Client(sender, self.ctx.send), message)
            case _:
                self._from_peer(Route(sender), message)

    def _from_peer(self, route: Route, message: Any) -> None:
        is_stream = isinstance(message, m.Segment | m.StreamReset)
        if isinstance(message, m.Punch):
            self.punching.on_punch(route, message)
            proven = route if message.echo else None
            for stray in [stray for stray in self.unidentified if stray[0] == proven]:
                self.unidentified.remove(stray)
                self.ctx.after(0.0, partial(self._from_peer, *stray))
        elif isinstance(message, CONTROL_MESSAGES) or self.protocol.carrier == (
            "datagram" if is_stream else "stream"
        ):
            raise RemoteProtocolError("unexpected traversal message")
        elif (peer := self.paths.sender(route)) is None:
            # It overtook its punch, or we restarted: identify the sender first.
            self.unidentified.append((route, message))
            self.paths.punch(route)
        else:
            (self.streams if is_stream else self.protocol).receive(peer, message)

    def _on_found(self, peer: Address, search: Operation[bool]) -> None:
        for message, cause in self.waiting.pop(peer):
            if search.result:
                with working_for(self.ctx, cause):
                    self._send_on_path(self.paths.path_to(peer), message)
            else:
                self._count_traffic("no path", message)
        if not search.result:
            self.streams.on_unreachable(peer)

    def _send_on_path(self, path: Path, message: Any) -> None:
        self._count_traffic("relayed" if path.is_relayed else "direct", message)
        path.sent_s = min(path.sent_s, self.ctx.now())
        self.paths.send(path.route, message)

    def _transmit(self, to: Address, message: Any) -> None:
        if purpose := OVERHEAD_PURPOSES.get(type(message)):
            self._count_traffic(purpose, message)
        self.driver.send(to, message)

    def _count_traffic(self, purpose: str, message: Any) -> None:
        self.sent[purpose].messages += 1
        self.sent[purpose].payload_bytes += len(self.codec.encode(message))


def _context(ctx: BindContext, **changes: Any) -> BindContext:
    """Return a copy of a context with some methods replaced."""
    names = "me", "rng", "now", "after", "emit", "bind"
    kept = {name: getattr(ctx, name) for name in names}
    kept["_node"] = node_of(ctx)
    return SimpleNamespace(monotonic=monotonic_of(ctx), **kept, **changes)


CONTROL_MESSAGES = (
    stun.Stun, stun.ChannelData, m.Register, m.Registered, m.Introduce, m.Introduction,
)  # fmt: skip


class TraversalWrapper:
    """A protocol wrapped in NAT traversal; incoming datagrams pass the layer first."""

    carrier = "datagram"
    _kind: ClassVar[Any]
    _traversal: ClassVar[m.TraversalConfig]

    def __init__(self, ctx: BindContext, config: Any) -> None:
        self._layer = Layer(ctx, self._traversal, self._kind, config)
        self.receive = self._layer.receive

    def __getattr__(self, name: str) -> Any:
        return getattr(self._layer.protocol, name)

    def inspect(self) -> dict[str, Any]:
        """Return the protocol's state, and the node's role in NAT traversal."""
        layer = self._layer
        role = "hidden" if m.is_private(layer.ctx.me.address[0]) else "public"
        role = "relay" if layer.turn.allocations else role
        return {"role": role, **layer.protocol.inspect()}

    def stop(self) -> None:
        layer = self._layer
        layer.protocol.stop()
        for address in list(layer.streams.open):
            layer.streams.close(address)
        layer.relay.release()

    # Called by ``cluster.routers``; prefixed so as not to shadow the protocol's
    # methods.

    def traversal_discover(self, server: Address) -> Operation[Discovered]:
        return Discovery(self._layer.ctx, server).operation

    def traversal_path(self, peer: Address) -> Operation[str]:
        layer = self._layer
        result = Operation[str]("path")
        path = layer.paths.path_to(peer)

        def finish() -> None:
            result.finish("relayed" if path.is_relayed else "direct")

        def on_found(search: Operation[bool]) -> None:
            if not search.result:
                result.finish("none")
            elif path.is_relayed:  # the relay may just have been faster than the punch
                layer.ctx.after(layer.config.punches * layer.config.resend_s, finish)
            else:
                finish()

        layer.punching.find(peer).then(on_found)
        return result

    def traversal_report(self) -> tuple[dict[str, Tally], int]:
        layer = self._layer
        return layer.sent, len(layer.turn.allocations)


def traversing(kind: Any, config: m.TraversalConfig) -> type[TraversalWrapper]:
    """Return a class that drivers run in place of `kind`, adding NAT traversal."""
    if not config.rendezvous:
        reason = "nodes behind routers meet at a public one: name it as rendezvous"
        raise LocalProtocolError(reason)
    codec = m.LayerCodec(kind.codec, config)
    body = {
        "_kind": kind,
        "_traversal": config,
        "codec": codec,
        "Config": kind.Config,
        "choose_id": staticmethod(kind.choose_id),
    }
    if useful := find_description(kind)[1].useful:
        inherited = find_description(TraversalWrapper)[1]
        body["description"] = Description(
            useful=partial(_is_useful, useful, codec),
            tables=inherited.tables,
            drawing=inherited.drawing,
        )
    return type(kind.__name__, (TraversalWrapper,), body)


def _is_useful(useful: Callable[[Any], object], codec: Codec, message: Any) -> object:
    """Return what the wrapped protocol says of a message, even inside a relay's."""
    if isinstance(message, stun.Stun) and (data := message.get(Attribute.DATA)):
        message = codec.decode(data)
    if isinstance(message, m.Segment) and message.data:
        return NotImplemented  # bytes of a stream, which need not be one message
    if isinstance(message, (*CONTROL_MESSAGES, m.Punch, m.Segment, m.StreamReset)):
        return False
    return useful(message)
