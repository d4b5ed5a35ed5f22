"""A swarm of processes: one seeds, the others trade, and all have the file."""

import random
from pathlib import Path

import pytest

from p2pkit import Cluster
from p2pkit.observe.frames import DownloadProgress, Scene
from p2pkit.protocols import BitTorrent
from tests.support.wireshark import complaints, needs_tshark, tshark

pytestmark = pytest.mark.sockets


CONTENT = random.Random(7).randbytes(2_000_000)
AS_BITTORRENT = ("-d", "tcp.port==6881,bittorrent")


def swarm(cluster: Cluster, content: bytes) -> list[bytes]:
    """Share a file from the first node; return what each other node downloads."""
    link = cluster[0].share("lecture.txt", content)
    calls = [(i, "fetch", (link,)) for i in range(1, len(cluster))]
    return cluster.call_many(calls, in_flight=len(calls))


@pytest.mark.essential
def test_processes_share_a_file_and_the_seeder_sends_only_a_part_of_it() -> None:
    with Cluster(BitTorrent, 8, processes=4, seed=7, progress="none") as cluster:
        cluster.wait_ready()

        assert swarm(cluster, CONTENT) == [CONTENT] * 7

        sent = cluster[0].counters.sent["Piece"].payload_bytes
        assert len(CONTENT) <= sent < 7 * len(CONTENT)


@pytest.mark.slow
@pytest.mark.parametrize("carrier", ["virtual", "real"])
def test_feed_reports_each_nodes_pieces(carrier: str) -> None:
    scene = Scene()
    with Cluster(
        BitTorrent, 4, processes=2, carrier=carrier, seed=7, progress="none"
    ) as cluster:
        cluster.wait_ready()
        with cluster.frames() as feed:
            swarm(cluster, CONTENT[:300_000])
            cluster.restart(3)
            truth = {one.name: DownloadProgress.of(one.inspect()) for one in cluster}
            while scene.holdings != truth:
                for frame in feed.take():
                    scene.apply(frame)

    assert truth["n00"] == truth["n01"] == DownloadProgress("█" * 19, 19, 19)
    assert truth["n03"] == DownloadProgress("", 0, 0)


@pytest.mark.slow
@needs_tshark
def test_tshark_recognizes_every_message_and_none_is_malformed(tmp_path: Path) -> None:
    path = tmp_path / "swarm.pcapng"
    with Cluster(
        BitTorrent, 4, processes=2, seed=7, port=6881, progress="none"
    ) as cluster:
        cluster.wait_ready()
        with cluster.capture(path, "tap") as packets:
            swarm(cluster, CONTENT[:300_000])

    assert complaints(path, "_ws.malformed", *AS_BITTORRENT) == []
    kinds = tshark(
        path,
        *AS_BITTORRENT,
        "-Y",
        "bittorrent.msg.type",
        "-T",
        "fields",
        "-e",
        "bittorrent.msg.type",
    )
    named = sum(len(line.split(",")) for line in kinds)
    by_type = packets.ledger().by_type
    handshakes = by_type["Handshake"][1].messages
    assert named == sum(seen.messages for _, seen in by_type.values()) - handshakes
    assert packets.ledger().residue_bytes == 0
