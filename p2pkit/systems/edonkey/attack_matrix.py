"""eDonkey's rows in the attack matrix: pollution and free riding."""

from statistics import fmean
from typing import Any

from p2pkit.classroom.matrix.model import (
    Attack,
    AttackNetwork,
    Outcome,
    attackers_share,
)
from p2pkit.core.driver import seeded
from p2pkit.systems.edonkey.protocol import Ed2kServer, Edonkey

LIMIT_S = 90.0
"""Time limit of a download; an unfinished one counts as wrong."""

RIDER_SHARE = "free riders' share of the data"


def _add_peers(
    arena: AttackNetwork, attackers: int, own: Any, **settings: Any
) -> list[Any]:
    """Add a server and six peers; the last `attackers` use the settings `own`."""
    server = arena.add(Ed2kServer).ctx.me.address
    peers = []
    settings |= {"part_bytes": 10_240, "credit_bytes": 1100, "max_upload": 10_000.0}
    for number in range(6):
        attacks = number >= 6 - attackers
        changes = own if attacks else {}
        peers.append(arena.add(Edonkey, attacks=attacks, **settings | changes))
        arena.sim.run(peers[-1].bootstrap([server]), 10)
    return peers


def free_riding(seed: int, attacked: bool, **settings: Any) -> Outcome:
    """Measure the share of a minute's data that goes to 3 free riders among 6."""
    arena = AttackNetwork(seed)
    rng = seeded(seed, "content")
    peers = _add_peers(arena, 3 * attacked, {"slots": 0}, slots=1, **settings)
    links = [peer.share("file", rng.randbytes(300_000)) for peer in peers[:3]]
    arena.sim.advance(1)
    for peer in rng.sample(peers, len(peers)):
        for link in links:
            peer.download(link)
    arena.sim.advance(60)
    return attackers_share(arena)


class _AnyHash:
    def __eq__(self, other: object) -> bool:
        return True

    __hash__ = object.__hash__


def pollution(seed: int, attacked: bool, hashes: bool) -> Outcome:
    """Measure the share of wrong downloads when one of two sources sends zeros."""
    arena = AttackNetwork(seed)
    data = seeded(seed, "content").randbytes(60_000)
    source, *downloaders, polluter = _add_peers(arena, attacked, {})
    link = source.share("file", data)
    polluter.share("file", data)
    if attacked:
        for file in polluter.files.values():
            file.store.write(0, bytes(len(data)))
    arena.sim.advance(1)
    downloads = [downloader.download(link) for downloader in downloaders]
    if not hashes:
        for downloader in downloaders:
            for file in downloader.files.values():
                file.hashes = [_AnyHash()] * 6
    arena.sim.run_until(lambda: all(download.done for download in downloads), LIMIT_S)
    return arena.outcome(
        fmean(not download.done or download.result != data for download in downloads)
    )


ATTACKS = [
    Attack("eDonkey", "content pollution", "share of files that are wrong",
           pollution, {"hashes": False}, {"part hashes": {"hashes": True}},
           ["part hashes"]),
    Attack("eDonkey", "free riding", RIDER_SHARE, free_riding,
           {"credits": False}, {"credits": {"credits": True}}),
]  # fmt: skip
