"""Amplification: the bytes that a victim receives per byte of spoofed query.

A prober sends one query at a time to one node, from an address that is new to the node,
and waits; the change in its counters is the measurement. Pings that a query triggers
count too, because a victim would also receive them.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from p2pkit.attacks import spoofing
from p2pkit.cluster import Cluster
from p2pkit.core import Counters, Id
from p2pkit.core.driver import seeded
from p2pkit.observe.check import closest
from p2pkit.protocols import Gnutella, Kademlia, Swim
from p2pkit.protocols.gnutella.messages import vendor_message
from p2pkit.protocols.gnutella.rules import CHECK_REQUEST, REQUEST_FORMAT
from p2pkit.protocols.kademlia import messages as m
from p2pkit.protocols.swim import messages as swim

SETTLE_S = 1.3
"""Seconds to wait for all responses to a probe; a ping is resent after 0.5 s."""

STREAM_ONLY_TYPE = "PushPull"
"""The message type that is sent only on streams, which cannot be spoofed."""

CLUSTER_OPTIONS: dict[str, Any] = {"progress": "none", "processes": 2}

# Setup sizes: nodes, peers of a torrent, torrents, and the bytes of a long value.
NODES = 56
PEERS = 50
SAMPLES = 20
ITEM_BYTES = 900

RESTRAINED: dict[str, Any] = {"max_reply_factor": 1.0, "check_sends": 1}
"""Kademlia settings that keep the amplification factor of reflection at most 1."""


@dataclass(frozen=True)
class Amplification:
    """The amplification of one query type: datagrams and payload bytes each way."""

    protocol: str
    query: str
    sent: int
    sent_bytes: int
    received: int
    received_bytes: int

    @property
    def ip_factor(self) -> float:
        """Bytes received per byte sent, including headers, as a link carries them."""
        received = self.received_bytes + spoofing.HEADER_BYTES * self.received
        return received / (self.sent_bytes + spoofing.HEADER_BYTES * self.sent)


Probe = tuple[str, int, Callable[[int], Any]]
"""A probe's name, the node to query, and a function from a fake id to the message."""


def kademlia_levers(
    seed: int, carrier: str = "virtual", **options: Any
) -> list[Amplification]:
    """Measure the amplification of each Mainline DHT query.

    Parameters
    ----------
    seed : int
        The random seed.
    carrier : {"virtual", "real"}
        As for a `Cluster`.
    **options
        Other `Cluster` options and Kademlia settings, such as `RESTRAINED`.
    """
    options = CLUSTER_OPTIONS | options
    with Cluster(Kademlia, NODES, seed=seed, carrier=carrier, **options) as cluster:
        prober = spoofing.KademliaProber
        probes = _kademlia_probes(cluster)
        return list(measure_probes(cluster, "Kademlia", prober, probes))


def other_amplification(
    seed: int, carrier: str = "virtual", **options: Any
) -> list[Amplification]:
    """Measure the amplification of SWIM's and Gnutella's replies to unknown peers."""
    options = CLUSTER_OPTIONS | options
    measurements = list[Amplification]()
    with Cluster(Swim, 5, seed=seed, carrier=carrier, **options) as cluster:
        name = f"{cluster[1].id:040x}"  # the default name of a node
        probe: Probe = "Ping", 1, lambda _: swim.Ping(1, name)
        measurements += measure_probes(cluster, "SWIM", spoofing.SwimProber, [probe])
    with Cluster(Gnutella, 5, seed=seed, carrier=carrier, **options) as cluster:
        asked = vendor_message(bytes(16), CHECK_REQUEST, REQUEST_FORMAT.pack(1))
        probe = "Vendor", 1, lambda _: asked
        measurements += measure_probes(
            cluster, "Gnutella", spoofing.GnutellaProber, [probe]
        )
    return measurements


def measure_probes(
    cluster: Cluster, protocol: str, prober_class: type[Any], probes: list[Probe]
) -> Iterator[Amplification]:
    """Send the probes one at a time, and yield the amplification of each.

    Each comes from a new address, because a node remembers verified addresses.
    """
    rng = seeded(cluster.seed, "probes")
    probers = cluster.add_attackers(prober_class, len(probes))
    for prober, (query, node, make) in zip(probers, probes, strict=True):
        before = _totals(prober.counters)
        prober.probe(cluster[node].address, make(rng.getrandbits(160)))
        cluster.advance(SETTLE_S)
        after = _totals(prober.counters)
        deltas = (now - then for then, now in zip(before, after, strict=True))
        yield Amplification(protocol, query, *deltas)


def _totals(counters: Counters) -> list[int]:
    """Return datagrams and bytes sent, then datagrams and bytes received."""
    return [
        sum(getattr(x, what) for kind, x in tallies.items() if kind != STREAM_ONLY_TYPE)
        for tallies in (counters.sent, counters.received)
        for what in ("messages", "payload_bytes")
    ]


def _kademlia_probes(cluster: Cluster) -> list[Probe]:
    """Fill one node's storage; return a probe for each kind of query."""
    cluster.advance(5.0)
    near = 1
    key = cluster[0].put(b"x" * ITEM_BYTES)
    ids: list[int] = [node.id for node in cluster]
    holder = ids.index(closest(ids, key, 1)[0])
    torrents = [Id(cluster[near].id ^ (1 + number)) for number in range(SAMPLES)]
    announcers = [index for index in range(NODES) if index != near][:PEERS]
    cluster.call_many(
        (announcer, "announce", (torrents[0],)) for announcer in announcers
    )
    cluster.call_many((0, "announce", (torrent,)) for torrent in torrents[1:])
    unknown = Id(cluster[near].id ^ (1 << 20))
    wrong = b"12345678"
    tid = b"1234"

    def query(kind: type[Any], *arguments: object) -> Callable[[int], Any]:
        return lambda sender: kind(tid, sender, False, *arguments)

    return [
        ("Ping", near, query(m.Ping)),
        ("FindNode", near, query(m.FindNode, unknown)),
        ("GetPeers, none", near, query(m.GetPeers, unknown)),
        ("GetPeers, 50", near, query(m.GetPeers, torrents[0])),
        ("Get, none", near, query(m.Get, unknown)),
        ("Get, 900 bytes", holder, query(m.Get, key)),
        ("SampleInfohashes", near, query(m.SampleInfohashes, key)),
        ("AnnouncePeer", near, query(m.AnnouncePeer, unknown, 1, wrong)),
    ]
