"""`p2pkit get`, `play` and `node bittorrent`: download and seed files on disk."""

import asyncio
import json
import re
import secrets
import sys
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, nullcontext, suppress
from pathlib import Path
from typing import Any
from urllib.parse import quote

from msgspec.structs import replace
from tqdm import tqdm

from p2pkit import core
from p2pkit.cli.guard import say, warn
from p2pkit.cli.node import (
    NAME,
    NodePlan,
    Service,
    loopback_for,
    on_signals,
    require_loopback,
    run_loop,
)
from p2pkit.core import Address, LocalProtocolError, Operation, P2PError, parse_address
from p2pkit.net import Network
from p2pkit.net.node import NetNode, stream_socket
from p2pkit.runtime.files import replace_file, user_path
from p2pkit.systems._downloads import describe_rename, safe_name
from p2pkit.systems.bittorrent.protocol import (
    BitTorrent,
    File,
    Magnet,
    Metainfo,
    PieceRefused,
    PieceVerified,
    untrusted,
)
from p2pkit.systems.bittorrent.protocol.pieces import piece_indices
from p2pkit.systems.bittorrent.service import destination, torrents
from p2pkit.systems.bittorrent.service.trackers import join_dht, run_announcers
from p2pkit.systems.bittorrent.service.video import VideoServer
from p2pkit.systems.bittorrent.service.web_seeds import WebSeed
from p2pkit.systems.web import start_server

TICK_S = 0.5
"""Interval between progress checks; a stall that lasts for two is reported."""

WILDCARD_HOSTS = ("0.0.0.0", "::")
MAX_WEB_SEEDS = 20


class ProblemReporter:
    """Prints each tracker or web seed problem once, and tracks permanent ones."""

    def __init__(self) -> None:
        self.permanent: set[str] = set()
        self._shown: dict[str, str] = {}

    def __call__(self, source: str, problem: str, is_lasting: bool) -> None:
        """Handle a report; see `systems.bittorrent.service.trackers.Report`."""
        (self.permanent.add if is_lasting else self.permanent.discard)(source)
        if problem and self._shown.get(source) != problem:
            line = f"{source[:200]}: {problem}"  # both are untrusted input
            warn("".join(char if char.isprintable() else "?" for char in line))
        self._shown[source] = problem


def prepare(plan: NodePlan, *, share: Sequence[Path] = ()) -> Service:
    """Hash a file or folder, and return a service that seeds it.

    The plan's settings give the tracker to announce to, if any, and the torrent's
    version; its contacts are DHT nodes.
    """
    if not share:
        return lambda node: nullcontext({})
    if len(share) > 1:
        reason = "a node shares one torrent: put the files into one folder"
        raise LocalProtocolError(reason)
    path = share[0].resolve()
    version = plan.config.version
    with _progress_bar("reading", share[0].name) as bar:
        files = _files_to_share(path)
        metainfo, store = torrents.describe_path(path, bar.update, version, files)
    metainfo = replace(metainfo, announce=plan.config.announce)
    torrent = _write_torrent(path, metainfo)

    @asynccontextmanager
    async def seeding(node: NetNode) -> AsyncIterator[dict[str, Any]]:
        node.protocol.take_part(metainfo, store, (1 << metainfo.count) - 1)
        problems = ProblemReporter()
        address = node.me.address
        dht = join_dht(node, plan.bootstrap, problems)
        magnet = metainfo.magnet([] if address[0] in WILDCARD_HOSTS else [address])
        fields = {"torrent": torrent, "magnet": magnet, "dht": core.format_address(dht)}
        async with run_announcers(node, metainfo.trackers, problems):
            yield {"event": "sharing", **fields}

    return seeding


def _files_to_share(path: Path) -> list[File]:
    """List the files of the torrent beside a path, or else those not hidden."""
    found, skipped = torrents.files_in(path)
    for name in skipped:
        warn(
            f"{name} is not shared: it is no readable file, or links out of the folder"
        )
    files = _as_published(path, found) or [
        file for file in found if not torrents.is_hidden(file)
    ]
    shared = {file.path for file in files}
    hidden = sum(torrents.is_hidden(file) for file in found if file.path not in shared)
    if hidden:
        warn(f"hidden files, such as .env or those in .git, are not shared: {hidden:,}")
    if listed := sum(map(torrents.is_hidden, files)):
        warn(
            f"hidden files are shared because {_torrent_path(path)} lists them: "
            f"{listed:,}; delete it to leave them out"
        )
    return files


def _as_published(path: Path, found: list[File]) -> list[File]:
    """Return the files as an existing torrent lists them; none if they have changed.

    It may list hidden files, and may lack links and attributes.
    """
    try:
        listed = _read_torrent(_torrent_path(path)).files
    except P2PError, OSError:  # `_write_torrent` reports a conflicting file
        return []
    earlier = [replace(file, root=b"") for file in listed if not file.is_padding]
    paths = {file.path for file in earlier}
    files = [x for x in found if x.path in paths or not torrents.is_hidden(x)]
    plain = [File(file.path, file.length) for file in files if file.link is None]
    return earlier if earlier in (files, plain) else []


def _torrent_path(path: Path) -> Path:
    return path.with_name(f"{untrusted.truncate_name(path.name, 247)}.torrent")


def _write_torrent(path: Path, metainfo: Metainfo) -> str:
    """Write the torrent next to its content; never overwrite a third-party one."""
    beside = _torrent_path(path)
    torrent = metainfo.torrent()
    if beside.exists() and beside.read_bytes() != torrent:
        made_by = untrusted.decode_dict(beside.read_bytes()).get(b"created by")
        if made_by != b"p2pkit":
            reason = f"{beside} is there and not of p2pkit: move it, or share a copy"
            raise LocalProtocolError(reason)
    replace_file(beside, torrent)
    return str(beside)


def run_get(
    torrent: str,
    folder: Path,
    peers: Sequence[str],
    bootstrap: Sequence[str],
    *,
    outside: bool,
    http: str | None = None,
) -> None:
    """Download a torrent into a folder, resuming an earlier attempt.

    With `http`, also serve media players at that address until a signal arrives.
    """
    wanted = _read(torrent)
    player = parse_address(http) if http else None
    contacts = [parse_address(peer) for peer in peers]
    if isinstance(wanted, Magnet):
        contacts += wanted.peers
    for note in wanted.notes:
        warn(note)
    nodes = [parse_address(address) for address in bootstrap]
    seeds = isinstance(wanted, Metainfo) and not wanted.unknown and wanted.web_seeds
    if not (contacts or wanted.trackers or nodes or seeds):
        reason = (
            f"{torrent[:60]} names no tracker or peer: add --peer HOST:PORT, or a node "
            "of the DHT with --bootstrap HOST:PORT"
        )
        raise LocalProtocolError(reason)
    for address in filter(None, (*contacts, *nodes, player)):
        require_loopback(address, outside=outside)
    folder.mkdir(parents=True, exist_ok=True)
    getter = Downloader(contacts, wanted.trackers, nodes, outside=outside, http=player)
    try:
        run_loop(lambda: getter.get(wanted, folder))
    except asyncio.CancelledError:
        raise KeyboardInterrupt from None


def _read(torrent: str) -> Magnet | Metainfo:
    if torrent.strip().lower().startswith("magnet:"):
        return Magnet.read(torrent)
    if re.fullmatch(r"[0-9a-fA-F]{40}", torrent) and not Path(torrent).exists():
        return Magnet(bytes.fromhex(torrent))
    return _read_torrent(user_path(torrent))


def _read_torrent(path: Path) -> Metainfo:
    untrusted.require_size(size := path.stat().st_size)
    with path.open("rb") as file:  # a pipe or a device has no size
        return Metainfo.read(file.read(size or untrusted.MAX_TORRENT_BYTES + 1))


class Downloader:
    """Downloads one torrent on a single node, and shows the progress.

    `contacts`: initial peers. `trackers` and DHT `nodes`: sources of more peers.
    `outside`: allow non-loopback addresses. `http`: the address to serve players at.
    """

    def __init__(
        self,
        contacts: Sequence[Address],
        trackers: Sequence[str],
        nodes: Sequence[Address],
        *,
        outside: bool,
        http: Address | None = None,
    ) -> None:
        self.contacts = contacts
        self.trackers = trackers
        self.nodes = nodes
        self.outside = outside
        self.http = http
        self._videos: VideoServer | None = None
        self._servers = AsyncExitStack()
        self._on_piece: Callable[[int], object] = lambda index: None
        self._ended = asyncio.Event()
        self._crash: core.Crashed | None = None
        self._problems = ProblemReporter()
        self._is_searching = False
        self._sources = {f"tracker {url}" for url in trackers}

    async def get(self, wanted: Magnet | Metainfo, folder: Path) -> None:
        """Download into a folder, then print the path and the bytes fetched."""
        listen = _unique_loopback([*self.contacts, *self.nodes])
        if self.outside:
            listen = WILDCARD_HOSTS[":" in listen[0]], 0
        seed = secrets.randbits(64)
        outside = self.outside
        on_signals(asyncio.current_task().cancel)  # type: ignore[union-attr,arg-type]
        async with (
            Network(seed=seed, on_record=self._on_record, outside=outside) as network,
            self._servers,
        ):
            node = network.add(NAME, BitTorrent, listen)
            node.protocol.meet(self.contacts)
            if isinstance(wanted, Metainfo) and not wanted.unknown:
                metainfo = wanted
            else:
                metainfo = await self._fetch_metadata(wanted, node)
            store = self._servers.enter_context(torrents.open_store(metainfo, folder))
            with destination.locked(metainfo.name, store):
                fetched = await self._fetch_pieces(metainfo, store, node)
                path = torrents.finalize(metainfo, store)
            stopped = Operation[None]("play")
            on_signals(lambda: stopped.finish(None))
            sizes = {"bytes": metainfo.length, "fetched": fetched}
            say(json.dumps({"event": "complete", "path": str(path), **sizes}))
            if self.http:
                await self._wait_for(stopped, node.protocol)

    async def _fetch_metadata(
        self, wanted: Magnet | Metainfo, node: NetNode
    ) -> Metainfo:
        """Get the metadata from peers, or the piece layers that a torrent lacks."""
        link = wanted.link() if isinstance(wanted, Metainfo) else wanted
        learned = node.protocol.learn(link)
        node.protocol.is_private = isinstance(wanted, Metainfo) and wanted.is_private
        await self._start_discovery(node)
        metainfo: Metainfo = await self._wait_for(learned, node.protocol)
        if link is wanted:
            for note in metainfo.notes:
                warn(note)
        return replace(metainfo, web_seeds=wanted.web_seeds)

    async def _serve(self, node: BitTorrent, http: Address) -> None:
        """Start the HTTP server for players, and print the largest file's URL."""
        videos = self._videos = VideoServer(node)
        root = await start_server(self._servers, http, videos.answer)
        largest = max(videos.files, key=lambda path: videos.files[path][1])
        say(json.dumps({"event": "playing", "url": root + quote(largest), "all": root}))

    async def _fetch_pieces(
        self, metainfo: Metainfo, store: torrents.FileStore, node: NetNode
    ) -> int:
        """Download the missing pieces; return their total size in bytes."""
        _report_renamed(metainfo, store.files)
        destination.adopt_old_part(metainfo, store)
        pieces = 0
        conflict = destination.find_conflict(store)
        if store.root.exists() and not conflict:
            with _progress_bar("verifying", metainfo.name, metainfo.length) as bar:
                pieces = await torrents.verify_pieces(metainfo, store, bar.update)
        present = sum(map(metainfo.piece_size, piece_indices(pieces)))
        is_whole = pieces.bit_count() == metainfo.count
        if conflict or not (is_whole or store.is_part):
            reason = (
                f"{conflict or store.root} already exists with different content: "
                "move it, or choose another folder"
            )
            raise LocalProtocolError(reason)
        if is_whole and not self.http:
            return 0
        length = sum(map(metainfo.piece_size, range(metainfo.count)))
        with _progress_bar("getting", metainfo.name, length) as bar:
            bar.update(present)
            self._on_piece = lambda index: bar.update(metainfo.piece_size(index))
            complete = node.protocol.take_part(metainfo, store, pieces)
            if self.http:
                bar.clear()
                await self._serve(node.protocol, self.http)
            await self._start_discovery(node)
            for url in metainfo.web_seeds[:MAX_WEB_SEEDS]:
                self._sources.add(f"web seed {url}")
                serve = WebSeed(url, node, metainfo).serve(self._problems)
                node.network.start(serve, f"gets {url}")
            await self._wait_for(complete, node.protocol)
        return length - present

    async def _start_discovery(self, node: NetNode) -> None:
        """Start peer discovery through trackers and the DHT, if not yet started."""
        if self._is_searching:
            return
        self._is_searching = True
        trackers = run_announcers(node, self.trackers, self._problems)
        await self._servers.enter_async_context(trackers)
        if not node.protocol.is_private:
            join_dht(node, self.nodes, self._problems)
        elif self.nodes:
            warn("--bootstrap is ignored: a private torrent does not use the DHT")

    async def _wait_for[T](self, operation: Operation[T], node: BitTorrent) -> T:
        """Wait for a result, reporting stalls; fail when no source is left."""
        self._ended.clear()
        operation.then(lambda _: self._ended.set())
        before = shown = ""
        while not self._ended.is_set():
            now = node.waits_for()
            has_others = node.peers or node.known or (self.nodes and node.dht_port)
            if now and not has_others and self._sources <= self._problems.permanent:
                reason = (
                    "no source is left for this torrent: fix the cause above, or add "
                    "--peer HOST:PORT or --bootstrap HOST:PORT"
                )
                raise P2PError(reason)
            if now and now == before != shown:
                shown = now
                warn(f"waits for {now}")
            before = now
            with suppress(TimeoutError):
                await asyncio.wait_for(self._ended.wait(), TICK_S)
        if self._crash is not None:
            raise P2PError(self._crash.error.partition(": ")[2])
        return operation.result

    def _on_record(self, record: core.Record) -> None:
        if isinstance(record.event, PieceVerified):
            self._on_piece(record.event.index)
            if self._videos:
                self._videos.on_piece()
        elif isinstance(record.event, PieceRefused):
            senders = ", ".join(map(core.format_address, record.event.senders))
            self._problems(f"peer {senders}", "sent a piece with a wrong hash", False)
        elif isinstance(record.event, core.Crashed):
            self._crash = record.event
            self._ended.set()


def _report_renamed(metainfo: Metainfo, local_files: Sequence[File]) -> None:
    names = [(metainfo.name, safe_name(metainfo.name))]
    for file, local in zip(metainfo.files, local_files, strict=True):
        names.append(("/".join(file.path), "/".join(local.path)))
    renamed = [(name, local_name) for name, local_name in names if name != local_name]
    for name, local_name in renamed[: untrusted.MAX_WARNINGS]:
        warn(describe_rename(name, local_name))
    if more := renamed[untrusted.MAX_WARNINGS :]:
        warn(f"{len(more):,} more files are renamed")


def _unique_loopback(contacts: Sequence[Address]) -> Address:
    """Return a random loopback address, if the system supports more than one.

    Clients accept one connection per host, and some reject their own address.
    """
    shared = loopback_for(contacts)
    if ":" not in shared[0]:
        own = ".".join(["127", *(str(1 + secrets.randbelow(254)) for _ in range(3))]), 0
        with suppress(core.TransportError), stream_socket(own):
            return own
    return shared


def _progress_bar(verb: str, name: str, length: int | None = None) -> tqdm[Any]:
    """Return a progress bar, which is disabled outside a terminal."""
    return tqdm(
        desc=f"{verb} {name[:30]}",
        total=length,
        unit="B",
        unit_scale=True,
        disable=None,
        file=sys.stderr,
    )
