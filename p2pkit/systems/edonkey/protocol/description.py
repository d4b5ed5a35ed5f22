"""eDonkey: actions, scene and tables, see `core.description`."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import batched
from math import ceil

from p2pkit.core.description import (
    SAMPLE_WORDS,
    Actor,
    Description,
    Drawing,
    Look,
    Narration,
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
from p2pkit.core.value_text import counted
from p2pkit.protocols.useful import of_class
from p2pkit.systems.edonkey.protocol.files import Ed2kLink
from p2pkit.systems.edonkey.protocol.node import Edonkey
from p2pkit.systems.edonkey.protocol.server import Ed2kServer

PART_BYTES = 10_240
MAX_CELLS_PER_FILE = 16

_HINTED_OWNER = 4
"""The workload leaves out this peer, so that only a callback can get its file."""

SERVER = "index server"
HIGH = "high ID"
LOW = "low ID (firewalled)"
PART = "verified part"
SLOT = "upload slot"
QUEUED = "waits in the queue"


def _content(name: str) -> bytes:
    return (name.encode() * 4 * PART_BYTES)[: 4 * PART_BYTES - 1]


def _song(node: Actor) -> str:
    return f"{SAMPLE_WORDS[node.index % len(SAMPLE_WORDS)]} song {node.index}.mp3"


def share(node: Actor, name: str = "holiday film.avi") -> Script:
    """Share a generated file, and offer it to the server."""
    link = yield node.share(name, _content(name[:255]))
    return f"{node} shares {link}"


def search(node: Actor, words: str = "song") -> Script:
    """Ask the server for files with these words in their names."""
    hits = yield node.search(words)
    names = ", ".join(f"{hit.name} ({hit.sources})" for hit in hits[:5])
    sources = f"; with the number of sources: {names}" if hits else ""
    return f"{node} found {counted(len(hits), 'file')}{sources}."


def download(node: Actor, words: str = "birch") -> Script:
    """Download a file with these words in its name by its link, from all sources."""
    others = [peer for peer in node.stage.alive if peer.index not in (0, node.index)]
    shared = yield [peer.apply(_links_with, words) for peer in (*others, node)]
    links = [link for own in shared for link in own]
    expect(links, f"no other peer shares a file that matches {words!r}")
    name, link = links[0]
    if (yield node.apply(_has_whole, link)):
        return f"{node} already has {name!r}: download it at another peer."
    data = yield node.download(link)
    return f"{node} has verified all {len(data):,} bytes of {name!r}."


def _has_whole(node: Edonkey, link: str) -> bool:
    file = node.files.get(Ed2kLink.parse(link).hash)
    return file is not None and file.is_complete


def _links_with(node: Edonkey, words: str) -> list[tuple[str, str]]:
    return [
        (file.link.name, str(file.link))
        for file in node.files.values()
        if all(word in file.link.name.lower() for word in words.lower().split())
    ]


def set_firewalled(node: Actor, firewalled: bool = True) -> Script:
    """Refuse or accept incoming connections, and log in again."""
    node.stage.memory.setdefault("firewalled", {})[node.index] = firewalled
    number = yield node.set_firewalled(firewalled)
    return f"The server gave {node} the id {number}."


def _is_firewalled(node: Actor) -> bool:
    """Return the user's choice for a node; by default, every fourth peer has one."""
    choices: dict[int, bool] = node.stage.memory.get("firewalled", {})
    return choices.get(node.index, node.index > 0 and node.index % 4 == 0)


def _set_up_peers(nodes: Sequence[Actor]) -> Script:
    peers = [node for node in nodes if node.index]
    yield [peer.set_firewalled() for peer in peers if _is_firewalled(peer)]
    yield [peer.share(_song(peer), _content(_song(peer))) for peer in peers]


def _download(stage: Stage) -> Script:
    peers = [peer for peer in stage.alive if peer.index not in (0, _HINTED_OWNER)]
    node = stage.pick(peers)
    owner = stage.pick(peer for peer in peers if peer.index != node.index)
    name = _song(owner)
    link = yield owner.share(name, _content(name))
    ours, theirs = yield [node.inspect(), owner.inspect()]
    if ours["is_low"] and theirs["is_low"]:
        return f"{node} cannot connect to {owner}: neither has a high id."
    yield node.apply(_drop_copy, name)
    expect((yield node.download(link)) == _content(name), f"{node} got other content")
    how = ", whose owner has a low id" if theirs["is_low"] else ""
    return f"{node} downloaded {name!r}{how}."


def _drop_copy(node: Edonkey, name: str) -> None:
    for file in list(node.files.values()):
        if file.link.name == name and file.is_complete:
            node.unshare(str(file.link))


def _cells(have: int, parts: int) -> Iterator[str]:
    """Yield a square per part; in a long file, per run of parts, filled if all are."""
    per_cell = max(1, ceil(parts / MAX_CELLS_PER_FILE))
    for run in batched(range(parts), per_cell, strict=False):
        yield PART * all(have >> part & 1 for part in run)


def _look(node: Edonkey) -> Look:
    """Draw the parts of a peer's two newest files, its upload slots and its queue."""
    if node.server:
        return Look(SERVER, f"index of {counted(len(node.server.index), 'file')}")
    me = node.ctx.me.address
    uploads = node.uploads
    files = list(node.files.values())
    parts = [cell for file in files[-2:] for cell in _cells(file.have, file.parts)]
    trails = [
        Trail((me, (x.peer.stream[0], x.peer.port)), kind, kind, dashed=kind == QUEUED)
        for kind, peers in ((SLOT, uploads.slots), (QUEUED, uploads.queue))
        for x in peers.values()
    ]
    kind = LOW if node.session.endpoint.is_low else HIGH
    return Look(kind if node.session.id else "", cells=parts, trails=trails)


def _name_callbacks(messages: Sequence[_Sent]) -> _ArrowNames:
    """Name the request's way through the server, and the low id's connection."""
    requests = (x for x in messages if x.kind.startswith("CallbackRequest"))
    asked = {sent.target for sent in messages if sent.kind == "CallbackRequested"}
    hellos = (x for x in messages if x.kind == "Hello" and x.source in asked)
    return {
        **{sent.number: ("request for a callback", "cyan") for sent in requests},
        **{sent.number: ("callback", "pink") for sent in hellos},
    }


def _server_tables(server: Ed2kServer) -> Iterator[PanelTable]:
    clients = (
        (Peer(x.address), x.endpoint.id, x.endpoint.is_low, len(x.offers))
        for x in server.clients.values()
        if x.address
    )
    yield PanelTable("Clients", ("peer", "id", "low id", "files"), clients)
    files = (
        (
            next(iter(holders.values())).offers[key][0].name,
            [Peer(holder.address) for holder in holders.values() if holder.address],
        )
        for key, holders in server.index.items()
    )
    yield PanelTable("Index", ("file", "sources"), files)


def _tables(node: Edonkey) -> Iterator[PanelTable]:
    if node.server:
        yield from _server_tables(node.server)
        return
    session = node.session
    uploads = node.uploads
    slots = node.uploads.slots
    servers = session.servers[:1] if session.id else []
    login = [(Peer(server), session.id, session.endpoint.is_low) for server in servers]
    yield PanelTable("Server", ("node", "our id", "low id"), login)
    held = node.files.values()
    files = (
        (file.link.name, f"{file.have.bit_count()} of {file.parts}") for file in held
    )
    yield PanelTable("Files", ("name", "verified parts"), files)
    waiting = sorted(uploads.queue.values(), key=uploads.score, reverse=True)
    rows = (
        (
            Peer((upload.peer.stream[0], upload.peer.port)),
            round(uploads.credit_of(upload.peer.user), 1),
            "in a slot" if upload.peer.user in slots else round(uploads.score(upload)),
        )
        for upload in (*slots.values(), *waiting)
    )
    yield PanelTable("Upload queue", ("peer", "credit", "score"), rows)


_PEER = Description(
    topic="Content distribution",
    title="eDonkey",
    summary="Peers search and find sources at the server, n00, then queue at each "
    "source for parts; a peer with a low id is reached by a callback.",
    hints=(
        "Select n00 to see the index, and which peers have low IDs.",
        "Download 'ember' at n01: its owner n04 has a low ID, and calls back.",
        "Kill n00 and search: without the server, no file can be found.",
    ),
    actions=(search, download, share, set_firewalled),
    scene=Scene(
        _download,
        lambda stage: _set_up_peers(stage.alive),
        latency_s=0.05,
        nodes=12,
        min_nodes=3,
        _after_restart=_set_up_peers,
        options={
            "part_bytes": PART_BYTES,
            "credit_bytes": PART_BYTES,
            "max_upload": 4.0 * PART_BYTES,
            "slots": 1,
        },
    ),
    tables=_tables,
    useful=of_class("SendingPart", "SearchResult"),
    colors=("SendingPart", "FoundSources", "CallbackRequested", "SlotGiven"),
    _narration=Narration(name_arrows=_name_callbacks),
    layout="radial",
    drawing=Drawing(
        _look,
        colors={
            SERVER: "purple",
            HIGH: "blue",
            LOW: "red",
            PART: "green",
            SLOT: "orange",
            QUEUED: "gray",
        },
        edges={
            "upload": "selected",
            "server": "selected",
            "high id": "blue",
            "low id": "red",
        },
    ),
    service="p2pkit.systems.edonkey.cli:prepare",
    wire="p2pkit.systems.edonkey.wire:WIRE",
    layers="p2pkit.observe.capture.layers.edonkey:Edonkey",
    trial="p2pkit.systems.edonkey.trial:TRIAL",
)

DESCRIPTIONS = {
    Edonkey: _PEER,
    Ed2kServer: replace(
        _PEER,
        title="eDonkey server",
        actions=(),
        scene=Scene(protocol=Edonkey),
        tables=_server_tables,
        service=None,
        drawing=Drawing(),
    ),
}
