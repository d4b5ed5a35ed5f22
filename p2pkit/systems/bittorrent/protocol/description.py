"""BitTorrent and its tracker: actions, scene and tables, see `core.description`."""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from hashlib import sha1, shake_128
from typing import Any

from p2pkit.core import Address, Operation, Requests, RequestTimeout
from p2pkit.core.description import (
    SAMPLE_WORDS,
    Actor,
    Description,
    Drawing,
    Look,
    Overview,
    PanelTable,
    Peer,
    Scene,
    Script,
    Stage,
    expect,
)
from p2pkit.core.value_text import counted
from p2pkit.protocols.placement import Line, line_up
from p2pkit.protocols.scripts import star
from p2pkit.protocols.useful import of_class
from p2pkit.systems.bittorrent.protocol import udp_tracker as udp
from p2pkit.systems.bittorrent.protocol.download import PieceVerified
from p2pkit.systems.bittorrent.protocol.messages import Choking, Picking
from p2pkit.systems.bittorrent.protocol.node import BitTorrent
from p2pkit.systems.bittorrent.protocol.pieces import (
    BLOCK_BYTES,
    MemoryStore,
    describe_bytes,
)
from p2pkit.systems.bittorrent.protocol.tracker import Tracker, TrackerConfig

PIECES = 48
"""Pieces of the sample file, one block each."""

SEEDER = "seeder"
LEECHER = "leecher"
FREE_RIDER = "free rider"
UNLISTED = "in no swarm"
TRACKER = "tracker"


def download(node: Actor) -> Script:
    """Download the swarm's torrent; another node seeds a sample if there is none."""
    stage = node.stage
    if (yield node.apply(_has_all_pieces)):
        return f"{node} already has the whole file."
    links = yield [peer.apply(_magnet) for peer in stage.alive]
    if not (link := next(filter(None, links), None)):
        seeder = stage.pick(peer for peer in stage.alive if peer.index != node.index)
        link = yield seeder.apply(_seed)
    began_s = stage.now()
    yield node.apply(_join, link)
    yield node.apply(_completion)
    return f"{node} has the whole file after {stage.now() - began_s:.1f} s."


def set_strategy(
    node: Actor, choking: Choking = "free-rider", picking: Picking = "rarest-first"
) -> Script:
    """Change whom this node unchokes and which piece it requests next."""
    strategy = {"choking": choking, "picking": picking}
    yield node.use(**strategy)
    node.stage.memory.setdefault("strategies", {})[node.index] = strategy
    return f"{node} now uses {choking} choking and {picking} piece selection."


def _seed(node: BitTorrent) -> str:
    data = shake_128(b"sample").digest(PIECES * BLOCK_BYTES)
    torrent = describe_bytes("sample.bin", data, BLOCK_BYTES)
    node.take_part(torrent, MemoryStore(data), (1 << PIECES) - 1)
    return _magnet(node)


def _magnet(node: BitTorrent) -> str:
    held = node.exchange
    return held.content.metainfo.magnet([node.ctx.me.address]) if held else ""


def _join(node: BitTorrent, link: str) -> None:
    if node.metadata is None:
        node.fetch(link)


def _has_all_pieces(node: BitTorrent) -> bool:
    return node.exchange is not None and not node.exchange.content.missing


def _completion(node: BitTorrent) -> Operation[int]:
    return node.complete


def _start_swarm(stage: Stage) -> Script:
    yield stage[0].apply(_seed)
    yield from _rejoin(stage)


def _has_joined(node: BitTorrent) -> bool:
    return node.metadata is not None


def _rejoin(stage: Stage) -> Script:
    """Have the nodes that have started anew take part, with the user's strategies."""
    nodes = stage.alive
    have_joined = yield [node.apply(_has_joined) for node in nodes]
    new = [node for node, has in zip(nodes, have_joined, strict=True) if not has]
    strategies = stage.memory.get("strategies", {})
    yield [
        node.use(**strategies[node.index]) for node in new if node.index in strategies
    ]
    yield [node.apply(_seed) for node in new if not node.index]
    if leechers := [node for node in new if node.index]:
        links = yield [node.apply(_magnet) for node in stage.alive]
        link = next(filter(None, links), None)
        expect(link, "no running node has the torrent: restart n00")
        yield [node.apply(_join, link) for node in leechers if node.is_alive]


def _keep_downloading(stage: Stage) -> Script:
    """Replace a finished downloader by an empty one, and wait for verified pieces."""
    nodes = [peer for peer in stage.alive if peer.index]
    states = yield [peer.inspect() for peer in nodes]
    done = [
        peer
        for peer, state in zip(nodes, states, strict=True)
        if state["role"] == "seeder"
    ]
    note = ""
    if len(done) > len(nodes) // 3:
        node = stage.pick(done)
        yield node.kill()
        yield node.restart()
        note = f"; {node} finished, left and rejoined empty"

    def verified() -> Script:
        yield from _rejoin(stage)
        yield 0.5
        return stage.events(PieceVerified)

    pieces = yield from stage.until(verified, "a piece")
    leechers = counted(len(dict(pieces)), "leecher")
    return f"{leechers} verified {counted(len(pieces), 'piece')}{note}."


def _look(node: BitTorrent) -> Look:
    if node.config.choking == "free-rider":  # it never seeds
        return Look(FREE_RIDER)
    return Look(SEEDER if _has_all_pieces(node) else LEECHER)


def _tables(node: BitTorrent) -> Iterator[PanelTable]:
    rows = (
        (
            Peer(peer.address or peer.stream),
            peer.pieces.bit_count(),
            _state(peer.am_choking, peer.peer_interested),
            _state(peer.peer_choking, peer.am_interested),
        )
        for peer in sorted(node.peers.values(), key=lambda peer: peer.am_choking)
    )
    columns = "peer", "pieces", "upload to it", "download from it"
    yield PanelTable("Choke state", columns, rows)


def _state(is_choked: bool, is_interested: bool) -> str:
    return ("choked" if is_choked else "unchoked") + ", interested" * is_interested


class Announcer(Tracker):
    """A tracker that is also a UDP client (BEP 15), so that a scene has both sides."""

    def __init__(self, ctx: Any, config: TrackerConfig | None = None) -> None:
        super().__init__(ctx, config)
        self.requests = Requests(ctx, resend_s=0.5, timeout_s=4.0)

    def announce(
        self, tracker: Address, infohash: bytes, left: int
    ) -> Operation[udp.Announced]:
        """Get a connection id from a tracker, then announce a torrent there."""
        operation = Operation[udp.Announced]("announce")
        me = self.ctx.me

        def give_up() -> None:
            operation.fail(RequestTimeout("the tracker does not answer: restart it"))

        def on_connected(reply: Any) -> None:
            def request(tid: bytes) -> udp.Announce:
                peer_id = me.id.to_bytes(20, "big")
                port = me.address[1]
                return udp.Announce(
                    reply.connection,
                    tid,
                    infohash,
                    peer_id,
                    downloaded=0,
                    left=left,
                    uploaded=0,
                    event=0,
                    host=0,
                    key=0,
                    want=-1,
                    port=port,
                )

            self.requests.ask(tracker, request, operation.finish, give_up)

        connect = partial(udp.Connect, udp.PROTOCOL_ID)
        self.requests.ask(tracker, connect, on_connected, give_up)
        return operation

    def receive(self, sender: Address, message: Any) -> None:
        """Handle a tracker's reply, or a client's request."""
        if not isinstance(message, udp.Connected | udp.Announced):
            super().receive(sender, message)
        elif pending := self.requests.settle(sender, message.tid):
            pending.on_reply(message)


def announce(node: Actor, torrent: str = "amber", as_seeder: bool = False) -> Script:
    """Announce a torrent at the tracker n00 and receive its other peers."""
    tracker = node.stage[0]
    infohash = sha1(torrent.encode()).digest()
    reply = yield node.announce(tracker.address, infohash, 0 if as_seeder else 1)
    return (
        f"{node} announced {torrent!r}; {tracker} lists "
        f"{counted(reply.seeders, 'seeder')} and {counted(reply.leechers, 'leecher')}."
    )


def _announce(stage: Stage) -> Script:
    peers = [peer for peer in stage.alive if peer.index] or [stage.pick([])]
    node = peers[stage.number % len(peers)]
    return announce(node, SAMPLE_WORDS[node.index % 3], node.index % 4 == 0)


def _tracker_look(node: Tracker) -> Look:
    """Report the node's address, and the swarm in which each peer announced last."""
    entries = sorted(
        (at_s, peer, f"swarm of infohash {key.hex()[:6]}", LEECHER if left else SEEDER)
        for key, peers in node.torrents.items()
        for peer, (at_s, left) in peers.items()
    )
    listed = {peer: Look(role, group=swarm) for _, peer, swarm, role in entries}
    badge = f"tracker of {counted(len(listed), 'peer')}" * bool(listed)
    color = TRACKER if listed else UNLISTED
    return Look(color, badge, data=(node.ctx.me.address, listed))


def _draw_swarms(overview: Overview) -> dict[str, Look]:
    known = {
        name: look
        for name, look in {**overview.dead, **overview.looks}.items()
        if look.data
    }
    listed = {
        peer: peer_look
        for look in known.values()
        for peer, peer_look in look.data[1].items()
    }
    looks = {name: listed.get(look.data[0], look) for name, look in known.items()}
    swarms = sorted({look.group for look in looks.values() if look.color != TRACKER})

    def line_of(look: Look) -> Line:
        if look.color == TRACKER:
            return -1.3, 0, -1.3, 0
        y = 2.4 * (swarms.index(look.group) + 0.5) / len(swarms) - 1.2
        return -0.3, y - 0.2, 1.5, y + 0.2

    return line_up(overview._replace(looks=looks), line_of)


def _tracker_tables(node: Tracker) -> Iterator[PanelTable]:
    rows = (
        (key, [Peer(peer) for peer in peers]) for key, peers in node.torrents.items()
    )
    yield PanelTable("Swarms", ("infohash", "peers"), rows)


_TRACKER = Description(
    topic="Content distribution",
    title="BitTorrent tracker",
    summary="Peers announce their torrents to the tracker, n00, over UDP and "
    "receive the addresses of other peers in each swarm.",
    hints=(
        "Select n00 and point at a swarm to see its peers.",
        "Kill n00 and announce: no peer can find a swarm any more.",
    ),
    actions=(),
    scene=Scene(protocol=Announcer),
    drawing=Drawing(
        _tracker_look,
        colors={TRACKER: "purple", SEEDER: "green", LEECHER: "blue", UNLISTED: "gray"},
        combine=_draw_swarms,
        is_state=True,
    ),
    tables=_tracker_tables,
    colors=("Announce", "Announced", "Connect", "Connected"),
    wire="p2pkit.systems.bittorrent.wire:TRACKER",
    layers="scapy.packet:Raw",
    _maintenance=("p2pkit.systems.bittorrent",),
)

DESCRIPTIONS = {
    BitTorrent: Description(
        topic="Content distribution",
        title="BitTorrent",
        summary="Leechers trade the pieces of a file, rarest first, and upload to the "
        "peers that upload to them; n00 is the first seeder.",
        hints=(
            "Select a leecher to see which peers it chokes and which choke it.",
            "Set a leecher's strategy to free-rider: its row of uploads empties.",
            "Pause the workload, wait for a second seeder, and kill n00: the swarm "
            "still finishes.",
        ),
        actions=(download, set_strategy),
        scene=Scene(
            _keep_downloading,
            _start_swarm,
            concurrency=1,
            nodes=12,
            options={"max_upload": 4.0 * BLOCK_BYTES, "round_s": 2.0},
        ),
        drawing=Drawing(
            _look,
            colors={SEEDER: "green", LEECHER: "blue", FREE_RIDER: "red"},
            edges={"choked": "selected", "unchoked": "orange"},
        ),
        tables=_tables,
        useful=of_class("Piece"),
        colors=("Request", "Piece", "Choke", "Unchoke"),
        layout="circle",
        service="p2pkit.systems.bittorrent.cli:prepare",
        wire="p2pkit.systems.bittorrent.wire:WIRE",
        layers="p2pkit.observe.capture.layers.bittorrent:BitTorrent",
        _maintenance=("p2pkit.systems.bittorrent", "p2pkit.protocols.kademlia"),
    ),
    Tracker: _TRACKER,
    Announcer: replace(
        _TRACKER,
        actions=(announce,),
        scene=Scene(
            _announce,
            period_s=0.4,
            nodes=12,
            options=lambda nodes: {"topology": star(nodes)},
        ),
    ),
}
