"""BitTorrent's rows in the attack matrix: pollution, floods and free riding."""

from collections import deque
from statistics import fmean
from typing import Any

from p2pkit.classroom.matrix.model import (
    Attack,
    AttackNetwork,
    Outcome,
    attackers_share,
)
from p2pkit.core.driver import seeded
from p2pkit.systems.bittorrent.attacks import FalseSeeder, Polluter, RequestFlooder
from p2pkit.systems.bittorrent.protocol import BitTorrent, MemoryStore
from p2pkit.systems.bittorrent.protocol.messages import Request
from p2pkit.systems.bittorrent.protocol.neighbor import Neighbor
from p2pkit.systems.bittorrent.protocol.pieces import describe_bytes
from p2pkit.systems.bittorrent.protocol.upload import Uploader
from p2pkit.systems.bittorrent.trial import trust_pieces

FILE_BYTES = 1 << 20
PIECE_BYTES = 1 << 16
UPLOAD = 100_000
LEECHERS = 5

LIMIT_S = 90.0
"""Time limit of a download; an unfinished one counts as taking this long."""


class FirstComeFirstServed(Uploader):
    """Serves all requests in the order of their arrival, however many a peer sends."""

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self.queue = deque[tuple[Neighbor, Request]]()

    def on_request(self, peer: Neighbor, request: Request) -> None:
        """Queue a request of an unchoked peer."""
        if peer.am_choking:
            self._reject(peer, request)
            return
        self.queue.append((peer, request))
        if len(self.queue) == 1:
            self._serve_batch()

    def _serve_batch(self) -> None:
        self.ctx.after(self._send_block(*self.queue[0]) / UPLOAD, self._next)

    def _next(self) -> None:
        self.queue.popleft()
        if self.queue:
            self._serve_batch()


def _remove_defenses(peer: Any, without: tuple[str, ...]) -> None:
    """Patch out the named defenses of a BitTorrent peer; no setting disables them."""
    exchange = peer.exchange
    content = peer.exchange.content
    if "hashes" in without:
        trust_pieces(exchange)
    if "bans" in without:
        exchange.downloader._ban = lambda _: None
    if "endgame" in without:
        exchange.picker._endgame = lambda _: None
    if "turns" in without:
        exchange.uploader = FirstComeFirstServed(
            peer.ctx, peer.config, content, peer.peers, exchange.picker.copies
        )


def swarm_download(
    seed: int,
    attacked: bool,
    kind: type,
    without: tuple[str, ...],
    count: int = 3,
    **settings: Any,
) -> Outcome:
    """Measure a download by five leechers in a swarm with `count` attackers.

    For polluters, the harm is the share of pieces that end up corrupt; for other
    attackers it is the mean download time.
    """
    arena = AttackNetwork(seed)
    data = seeded(seed, "content").randbytes(FILE_BYTES)
    torrent = describe_bytes("content", data, PIECE_BYTES)
    seeder, *leechers = peers = [
        arena.add(BitTorrent, max_upload=UPLOAD, **settings)
        for _ in range(1 + LEECHERS)
    ]
    seeder.take_part(torrent, MemoryStore(data), (1 << torrent.count) - 1)
    stores = [MemoryStore(FILE_BYTES) for _ in leechers]
    done_s = list[float]()
    for peer, store in zip(leechers, stores, strict=True):
        peer.take_part(torrent, store).then(lambda _: done_s.append(arena.sim.now()))
    for peer in peers:
        _remove_defenses(peer, without)
    for _ in range(count * attacked):
        peers.append(arena.add(kind, attacks=True, max_upload=UPLOAD))
        peers[-1].attack(torrent.magnet([seeder.ctx.me.address]))
    arena.sim.advance(1)
    for peer in leechers:
        peer.meet([other.ctx.me.address for other in peers])
    arena.sim.run_until(lambda: len(done_s) == LEECHERS, LIMIT_S - 1)
    if kind is not Polluter:
        return arena.outcome(fmean(done_s + [LIMIT_S] * (LEECHERS - len(done_s))))
    starts = range(0, FILE_BYTES, PIECE_BYTES)
    pieces = [
        (store.read(start, PIECE_BYTES), start) for store in stores for start in starts
    ]
    return arena.outcome(fmean(not data.startswith(*piece) for piece in pieces))


def swarm_free_riding(seed: int, attacked: bool, **settings: Any) -> Outcome:
    """Measure the share of a minute's data that goes to 4 free riders among 12."""
    arena = AttackNetwork(seed)
    data = seeded(seed, "content").randbytes(4 * FILE_BYTES)
    torrent = describe_bytes("content", data, PIECE_BYTES)
    peers = list[Any]()
    for number in range(13):
        rides = attacked and number > 8
        rule = {"choking": "free-rider"} if rides else settings
        upload = UPLOAD * (0.5 if peers else 1.5)
        peer = arena.add(BitTorrent, attacks=rides, max_upload=upload, **rule)
        if peers:
            peer.take_part(torrent, MemoryStore(len(data)))
        else:
            peer.take_part(torrent, MemoryStore(data), (1 << torrent.count) - 1)
        peer.meet([other.ctx.me.address for other in peers])
        peers.append(peer)
    arena.sim.advance(60)
    return attackers_share(arena)


TIME = "download time in seconds"
RIDER_SHARE = "free riders' share of the data"
TIMEOUT = {"patience_s": 60.0}

ATTACKS = [
    Attack("BitTorrent", "content pollution", "share of pieces that are wrong",
           swarm_download, {"kind": Polluter, "without": ("hashes", "bans")},
           {"piece hashes": {"without": ("bans",)}, "hashes and bans": {"without": ()}},
           ["hashes and bans"], [Polluter]),
    Attack("BitTorrent", "false seeders", TIME, swarm_download,
           {"kind": FalseSeeder, "without": ("endgame",), "patience_s": 2 * LIMIT_S},
           {"request timeout": TIMEOUT, "endgame": {"without": ()},
            "both": {"without": (), **TIMEOUT}}, ["endgame", "both"], [FalseSeeder]),
    Attack("BitTorrent", "request flooding", TIME, swarm_download,
           {"kind": RequestFlooder, "without": ("turns",), "count": 1},
           {"fair queuing": {"without": ()}}, ["fair queuing"], [RequestFlooder]),
    Attack("BitTorrent", "free riding", RIDER_SHARE, swarm_free_riding,
           {"choking": "generous"}, {"tit for tat": {"choking": "tit-for-tat"}}),
]  # fmt: skip
