"""The central index: actions, scene and tables, see `core.description`."""

from __future__ import annotations

from collections.abc import Iterator

from p2pkit.core.description import (
    Actor,
    Description,
    PanelTable,
    Peer,
    Scene,
    Script,
    Stage,
    expect,
)
from p2pkit.protocols.central_index.node import CentralIndex
from p2pkit.protocols.scripts import file_keyword, share, share_songs


def search(node: Actor, words: str = "song") -> Script:
    """Ask the index who has files with these words in their names."""
    hits = yield node.search(words)
    owners = sorted({node.stage.name_of(one.address) for one in hits})
    return f"{node} found {words!r} at {', '.join(owners) or 'no node'}."


def download(node: Actor, words: str = "birch") -> Script:
    """Search the index, then fetch the first hit directly from its owner."""
    hits = [one for one in (yield node.search(words)) if one.address != node.address]
    expect(hits, f"the index lists no other node with a file that matches {words!r}")
    data = yield node.fetch(hits[0])
    expect(len(data) == hits[0].size_bytes, f"{node} received a truncated file")
    owner = node.stage.name_of(hits[0].address)
    return f"{node} found {hits[0].name!r} in the index and fetched it from {owner}."


def _download(stage: Stage) -> Script:
    peers = [one for one in stage.alive if one.index]
    node = stage.pick(peers)
    owner = stage.pick(one for one in peers if one.index != node.index)
    return (yield from download(node, file_keyword(owner)))


def _tables(node: CentralIndex) -> Iterator[PanelTable]:
    if node.index is not None:
        listed = node.index.catalog.peers.values()
        rows = ((Peer(one.address), list(one.files)) for one in listed)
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
        tables=_tables,
        colors=("Find", "Found", "Get", "Piece"),
        layout="radial",
        wire="p2pkit.observe.capture.wires.napster:WIRE",
        layers="p2pkit.observe.capture.layers.napster:Napster",
    )
}
