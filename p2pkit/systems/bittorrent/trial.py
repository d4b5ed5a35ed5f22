"""The trial of BitTorrent and its seeded bugs, for `p2pkit.harness.zoo`."""

from collections import Counter
from typing import Any

from p2pkit.cluster.injection.schedule import Step
from p2pkit.core import Operation
from p2pkit.harness.faults.chaos import Chaos
from p2pkit.harness.trials.seeded_bugs import Patch, Removal, check_each, disable
from p2pkit.harness.trials.trial import Trial
from p2pkit.observe.verdict import Verdict
from p2pkit.systems.bittorrent.protocol import BitTorrent, pieces
from p2pkit.systems.bittorrent.protocol.download import PieceRefused

_FILE = b"".join(bytes([block]) * pieces.BLOCK_BYTES for block in range(1, 9))
_TORRENT = pieces.describe_bytes("file", _FILE, 2 * pieces.BLOCK_BYTES)
_POLLUTER = 3


class Sharer(BitTorrent):
    """A peer bound to the trial's single torrent, so that steps need not name it."""

    def seed(self, is_honest: bool) -> None:
        """Seed the file; unless `is_honest`, serve zeros instead."""
        store = pieces.MemoryStore(_FILE if is_honest else len(_FILE))
        self.take_part(_TORRENT, store, (1 << _TORRENT.count) - 1)

    def get(self) -> Operation[bytes]:
        """Fetch the file by its magnet link."""
        return self.fetch(_TORRENT.magnet([]))


def _check_downloads(run: Any) -> Verdict:
    """Check that all honest peers get the intact file, even next to the polluter."""
    names = [run[i].name for i in range(len(run)) if i != _POLLUTER]
    got = run.call_many([(name, "get", ()) for name in names], return_errors=True)
    downloads = dict(zip(names, got, strict=True))
    return check_each(
        "all nodes download the correct file", downloads, lambda data: data == _FILE
    )


def _check_bans(run: Any) -> Verdict:
    """Check that no peer rejects more corrupt pieces than the file has pieces."""
    false = Counter(
        record.node for record in run.trace if isinstance(record.event, PieceRefused)
    )
    rejected = {node.name: false[node.name] for node in run.alive}
    return check_each(
        "few corrupt pieces are received",
        rejected,
        lambda count: count <= _TORRENT.count,
    )


def _patch_exchange(change: Patch) -> Patch:
    """Return a patch that applies `change` to a peer's piece `Exchange` object."""

    def patch(node: Any) -> None:
        def take_part(*args: Any) -> Any:
            complete = type(node).take_part(node, *args)
            change(node.exchange)
            return complete

        node.take_part = take_part

    return patch


def trust_pieces(exchange: Any) -> None:
    """Make a peer accept every piece without checking its hash."""

    def verify(index: int) -> bool:
        exchange.content.pieces |= 1 << index
        return True

    exchange.content.verify = verify


WHOLE = {
    "bittorrent": Trial(
        Sharer,
        {"get": None},
        [_check_downloads, _check_bans],
        nodes=6,
        rate_hz=3.0,
        lasts_s=10.0,
        chaos=Chaos(cut=2, pause=2, lasts_s=9.0),
        plan=[
            Step(0.0, "call", (0, "seed", True)),
            Step(0.0, "call", (_POLLUTER, "seed", False)),
            Step(4.0, "kill", (1,), 1.0),
        ],
        topology="ring",
        max_upload=4.0 * pieces.BLOCK_BYTES,
        round_s=1.0,
    )
}

BUGS: dict[str, dict[str, Removal]] = {
    "bittorrent": {
        "checks hashes": _patch_exchange(trust_pieces),
        "bans senders of corrupt pieces": disable("ban"),
        "announces new pieces": _patch_exchange(disable("_announce_piece")),
        "sends its bitfield to new peers": _patch_exchange(disable("send_bitfield")),
        "buffers early messages": disable("_catch_up"),
        "runs periodic peer maintenance": disable("_on_round"),
    }
}
