"""The central index: actions, scene and tables, see `core.description`."""

from collections.abc import Iterator, Sequence

from p2pkit.core import Finished
from p2pkit.core.description import (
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
    Trail,
    expect,
)
from p2pkit.core.value_text import counted
from p2pkit.protocols.central_index.node import CentralIndex
from p2pkit.protocols.central_index.peer import Source
from p2pkit.protocols.scripts import file_keyword, share, share_songs
from p2pkit.protocols.useful import of_class

INDEX = "index server"
PEER = "peer"
SEARCH = "search"
DOWNLOAD = "direct download"


def search(node: Actor, words: str = "song") -> Script:
    """Ask the index who has files with these words in their names."""
    hits = yield node.search(words)
    owners = sorted({node.stage.name_of(hit.address) for hit in hits})
    return f"{node} found {words!r} at {', '.join(owners) or 'no node'}."


def download(node: Actor, words: str = "birch") -> Script:
    """Search the index, then fetch the first hit directly from its owner."""
    hits = yield node.search(words)
    own = [hit.name for hit in hits if hit.address == node.address]
    if own and all(hit.name in own for hit in hits):
        return f"{node} already has {own[0]!r}, and only asked the index."
    return (yield from _fetch(node, words, [x for x in hits if x.name not in own]))


def _fetch(node: Actor, words: str, hits: Sequence[Source]) -> Script:
    expect(hits, f"the index lists no other node with a file that matches {words!r}")
    data = yield node.fetch(hits[0])
    expect(len(data) == hits[0].size_bytes, f"{node} received a truncated file")
    owner = node.stage.name_of(hits[0].address)
    return f"{node} found {hits[0].name!r} in the index and fetched it from {owner}."


def _download(stage: Stage) -> Script:
    peers = [peer for peer in stage.alive if peer.index]
    node = stage.pick(peers)
    owner = stage.pick(peer for peer in peers if peer.index != node.index)
    words = file_keyword(owner)
    hits = [hit for hit in (yield node.search(words)) if hit.address != node.address]
    return (yield from _fetch(node, words, hits))


def _look(node: CentralIndex) -> Look:
    if node.index is not None:
        return Look(INDEX, f"index of {counted(node.index.catalog.files, 'file')}")
    me = node.ctx.me.address
    downloads = node.downloads.by_peer.items()
    trails = [Trail((owner, me), x.source.name, DOWNLOAD) for owner, x in downloads]
    return Look(PEER, trails=trails)


def _draw_search(overview: Overview) -> dict[str, Look]:
    """Draw the latest search, if the index has answered it and still runs."""
    for record in reversed(overview.records):
        done = record.event
        look = overview.looks.get(record.node)
        if look and isinstance(done, Finished) and done.verb == "search":
            if not done.ok or done.steps[0].peer not in overview.ids.values():
                break
            asked = Trail((record.node, done.steps[0].peer), "who has it?", SEARCH)
            return {record.node: look._replace(trails=[*look.trails, asked])}
    return {}


def _tables(node: CentralIndex) -> Iterator[PanelTable]:
    if node.index is not None:
        listed = node.index.catalog.peers.values()
        rows = ((Peer(peer.address), list(peer.files)) for peer in listed)
        yield PanelTable("Index", ("peer", "files"), rows)
        return
    index = node.membership.index
    yield PanelTable("Index server", ("node",), [(Peer(index),)] if index else [])
    files = ((name, len(data)) for name, data in node.shelf.files.items())
    yield PanelTable("Shared files", ("name", "bytes"), files)


DESCRIPTIONS = {
    CentralIndex: Description(
        topic="Unstructured search",
        title="Central index (Napster)",
        summary="Peers list their files with one index server and search there; the "
        "files themselves go directly from peer to peer.",
        hints=(
            "Select n00 to see the whole index.",
            "Share a file at one peer and download it at another.",
            "Kill n00: every search fails, although all files are still there.",
        ),
        actions=(search, download, share),
        scene=Scene(
            _download,
            lambda stage: share_songs(stage.alive[1:]),
            period_s=0.5,
            latency_s=0.1,
            nodes=16,
            min_nodes=3,
        ),
        drawing=Drawing(
            _look,
            colors={INDEX: "red", PEER: "blue", SEARCH: "orange", DOWNLOAD: "green"},
            edges={"index": "gray", "peer": "gray"},
            combine=_draw_search,
        ),
        tables=_tables,
        useful=of_class("Offer", "Found", "Piece"),
        colors=("Find", "Found", "Get", "Piece"),
        layout="radial",
        wire="p2pkit.observe.capture.wires.napster:WIRE",
        layers="p2pkit.observe.capture.layers.napster:Napster",
        _maintenance=("p2pkit.protocols.central_index",),
    )
}
