"""Generator of p2pkit's sample captures; run this module with ``python -m``.

Each holds a few seconds of typical traffic of a small cluster, so that packet labs work
without capture privileges. Regenerate them when a wire format changes;
``Packets.sample("kademlia")`` opens one.
"""

import contextlib
import io
import json
import sys
from pathlib import Path
from typing import Any

from p2pkit.classroom.lectures.packet_anatomy import first_with
from p2pkit.classroom.lectures.wireshark_view import STORED_VIEWS, view_by_tshark
from p2pkit.cluster import Cluster
from p2pkit.core import Id
from p2pkit.observe.capture import Packets
from p2pkit.observe.capture import packets as samples
from p2pkit.observe.capture.packets import import_layers
from p2pkit.observe.membership import agreement
from p2pkit.protocols import Gnutella, Kademlia, Plumtree, Swim

SEED = 7
FILE_NAME = "a small world.txt"
TORRENT = Id.parse(bytes(range(20)))


def small_cluster(protocol_class: type[Any], nodes: int, **options: Any) -> Cluster:
    """Return a cluster in a private network, where packets have realistic sizes."""
    fixed: dict[str, Any] = {"seed": SEED, "network": "private", "progress": "none"}
    return Cluster(protocol_class, nodes, 2, **fixed, **options)


def kademlia(path: Path) -> None:
    """Capture six nodes joining two others, then put, get, announce, lookup, ping."""
    with small_cluster(Kademlia, 2) as cluster, cluster.capture(path, overwrite=True):
        cluster.add(6)
        assert cluster[5].get(cluster[1].put(b"hello")) == b"hello"
        cluster[2].announce(TORRENT, 6999)
        assert cluster[6].get_peers(TORRENT)
        cluster[3].lookup(TORRENT)
        cluster[4].ping(cluster[7].address)


def swim(path: Path) -> None:
    """Capture two members joining a group of three, then a crash being reported."""
    with small_cluster(Swim, 3) as cluster, cluster.capture(path, overwrite=True):
        cluster.add(2)
        cluster.wait_ready()
        cluster.kill(4)
        cluster.wait_until(lambda group: bool(agreement(group.snapshot())), 60)


def forged(path: Path) -> None:
    """Capture spoofed queries: the victim gets the token, and a guessed one fails."""
    bench = import_layers("workbench")
    krpc = import_layers("krpc").KRPC
    with small_cluster(Kademlia, 3) as cluster:
        cluster.wait_ready()
        victim = cluster.addresses[1]
        node = cluster.addresses[2]
        headers = bench.IP(src=victim[0], dst=node[0])
        headers /= bench.UDP(sport=victim[1], dport=node[1])
        asked = {"id": 7, "info_hash": TORRENT}
        guess = asked | {"port": 6999, "token": b"guess", "implied_port": 1}
        with cluster.capture(path, overwrite=True):
            cluster.send_packet(headers / krpc(q="get_peers", t="g1", a=asked))
            cluster.send_packet(headers / krpc(q="announce_peer", t="g2", a=guess))
            cluster[1].ping(node)  # answered after the spoofed queries


def gnutella(path: Path) -> None:
    """Capture a servent that restarts, reconnects, searches and fetches a file."""
    with small_cluster(Gnutella, 6, port=6346) as cluster:
        cluster.wait_ready()
        cluster[4].share(FILE_NAME, b"abc" * 500)
        with cluster.capture(path, overwrite=True):
            cluster.kill(1)
            cluster.restart(1)
            cluster.wait_ready()
            peer = next(iter(cluster.graph()["n01"]))
            cluster[1].ping(cluster[int(peer[1:])].address)
            hits = cluster[1].search("small world")
            assert cluster[1].fetch(hits[0]) == b"abc" * 500


def plumtree(path: Path) -> None:
    """Capture three broadcasts; the first one builds the tree."""
    with small_cluster(Plumtree, 6) as cluster:
        cluster.wait_ready()
        with cluster.capture(path, overwrite=True):
            for word in (b"one", b"two", b"three"):
                cluster[0].broadcast(word)
                cluster.advance(0.5)


SAMPLES = {
    recorder.__name__: recorder
    for recorder in (forged, gnutella, kademlia, plumtree, swim)
}
"""The function that generates each sample, by name."""

SHOWN_PACKETS = {"kademlia": "query find_node 00010203", "gnutella": "Gnutella Ping"}
"""For each sample, the summary of the packet whose Wireshark dissection is stored."""


def tshark_dissections() -> dict[str, dict[int, str]]:
    """Return tshark's dissections of the packets that the lectures show."""
    dissections = {}
    for name, summary in SHOWN_PACKETS.items():
        packets = Packets.sample(name)
        index = first_with(packets, summary)
        dissections[name] = {index: view_by_tshark(packets.path, index)}
    return dissections


def main() -> None:
    """Regenerate the samples in the package, and print their sizes."""
    for name, fill in SAMPLES.items():
        path = samples.SAMPLE_FOLDER / f"{name}.pcapng"
        with contextlib.redirect_stdout(io.StringIO()):
            fill(path)
        sys.stdout.write(f"{path.name}: {path.stat().st_size / 1000:.0f} kB\n")
    text = json.dumps(tshark_dissections(), indent=1)
    STORED_VIEWS.write_text(f"{text}\n", encoding="utf-8")


if __name__ == "__main__":
    main()
