"""Calls that meet in a built-in protocol's queue are each charged their own bytes."""

import random

import pytest

from p2pkit import Cluster, measure_cost
from p2pkit.core import Message, MsgpackCodec, Protocol
from p2pkit.core.description import Description
from p2pkit.protocols import (
    BitTorrent,
    Edonkey,
    Gnutella,
    Ipfs,
    Plumtree,
    Stream,
    Updates,
)
from tests.calls.summaries import final_report, watched

PART_BYTES = 10_240
SIZES = 90_000, 40_000, 150_000

FRAMING_SHARE = 0.03
"""The most that a transfer's useful messages may add to the size of its file."""


def content(size_bytes):
    return random.Random(size_bytes).randbytes(size_bytes)


def virtual(kind, nodes, seed=1, **options):
    cluster = Cluster(kind, nodes, carrier="virtual", seed=seed, **options)
    cluster.link(latency=0.05)
    return cluster


def measured(cluster, calls):
    with measure_cost(cluster) as cost:
        cluster.call_many(calls)
    return cost.calls()


def assert_each_pays_for_its_file(table, sizes):
    for useful, size_bytes in zip(table.useful, sizes, strict=True):
        assert size_bytes <= useful <= size_bytes * (1 + FRAMING_SHARE)


@pytest.mark.parametrize("slots", [1, 4])
@pytest.mark.parametrize("max_upload", [None, 4.0 * PART_BYTES])
@pytest.mark.parametrize("callers", [(2, 3, 4), (2, 2, 2), (2, 3, 2)])
def test_edonkey_downloads_from_one_source(slots, max_upload, callers):
    options = {"part_bytes": PART_BYTES, "slots": slots, "max_upload": max_upload}
    with virtual(Edonkey, 5, **options) as cluster:
        cluster.wait_ready()
        links = [cluster[1].share(f"{size}.bin", content(size)) for size in SIZES]
        cluster.advance(1)
        calls = [
            (x, "download", (link,)) for x, link in zip(callers, links, strict=True)
        ]

        assert_each_pays_for_its_file(measured(cluster, calls), SIZES)


class Busy(Edonkey):
    def begin_download(self, link):
        self.download(link)


@pytest.mark.parametrize("delay_s", [0.0, 0.3, 0.7, 1.5])
def test_an_edonkey_download_beside_a_workload_involves_no_other_downloader(delay_s):
    options = {"part_bytes": PART_BYTES, "slots": 1, "max_upload": 4.0 * PART_BYTES}
    with watched(Busy, 4, **options) as cluster:
        cluster.link(latency=0.05)
        theirs = cluster[1].share("theirs.bin", content(150_000))
        hers = cluster[1].share("hers.bin", content(40_000))
        cluster.advance(1)
        cluster[3].begin_download(theirs)
        cluster.advance(delay_s)

        cluster[2].download(hers)
        summary = final_report(cluster).summary

    ends = {name for sent in summary.messages for name in (sent.source, sent.target)}
    assert ends == {"n00", "n01", "n02"}
    assert 40_000 <= summary.cost.parts["useful"] <= 40_000 * (1 + FRAMING_SHARE)


def test_gnutella_fetches_from_one_peer():
    with virtual(Gnutella, 4) as cluster:
        cluster.wait_ready()
        for size in SIZES:
            cluster[1].share(f"file{size}", content(size))
        cluster.advance(5)
        hits = [cluster[2].search(f"file{size}")[0] for size in SIZES]

        table = measured(cluster, [(2, "fetch", (hit,)) for hit in hits])

    assert_each_pays_for_its_file(table, SIZES)


def test_ipfs_gets_along_a_line():
    size_bytes = 700_000
    with virtual(Ipfs, 4, topology=[(0, 1), (1, 2), (2, 3)]) as cluster:
        cluster.wait_ready()
        cid = cluster[0].add(content(size_bytes))

        table = measured(cluster, [(node, "get", (cid,)) for node in (1, 2, 3)])

    assert_each_pays_for_its_file(table, [size_bytes] * 3)


def test_ipfs_gets_at_one_node():
    sizes = 700_000, 300_000
    with virtual(Ipfs, 2) as cluster:
        cluster.wait_ready()
        cids = [cluster[0].add(content(size)) for size in sizes]

        table = measured(cluster, [(1, "get", (cid,)) for cid in cids])

    assert_each_pays_for_its_file(table, sizes)


def test_updates_fetches_of_one_file():
    size_bytes = 900_000
    with virtual(Updates, 5) as cluster:
        cluster.wait_ready()
        cluster[0].share("big", content(size_bytes))
        cluster.advance(5)
        cluster.call_many([(node, "refresh", ()) for node in (1, 2, 3)])

        table = measured(cluster, [(node, "fetch", ("big",)) for node in (1, 2, 3)])

    assert_each_pays_for_its_file(table, [size_bytes] * 3)


def test_bittorrent_fetches_of_one_file():
    size_bytes = 600_000
    with virtual(BitTorrent, 4) as cluster:
        cluster.wait_ready()
        magnet = cluster[0].share("big", content(size_bytes))

        table = measured(cluster, [(node, "fetch", (magnet,)) for node in (1, 2, 3)])

    assert_each_pays_for_its_file(table, [size_bytes] * 3)


def test_plumtree_announcements_in_one_topic_count_for_its_call():
    def table_of(topics):
        with virtual(Plumtree, 10) as cluster:
            cluster.wait_ready()
            for topic in "ab":
                cluster.call_many([(node, "subscribe", (topic,)) for node in range(10)])
                cluster[0].multicast(topic, b"grow the tree")
                cluster.advance(5)
            return measured(
                cluster, [(0, "multicast", (topic, b"x")) for topic in topics]
            )

    alone = [table_of(topic).messages[0] for topic in "ab"]

    assert list(table_of("ab").messages) == alone


class Letter(Message, frozen=True):
    body: bytes


class Mailer(Protocol):
    codec = MsgpackCodec(Letter)
    description = Description(useful=lambda message: isinstance(message, Letter))

    def post(self, peer, body):
        self.ctx.send(tuple(peer), Letter(body))

    def receive(self, sender, message):
        pass


def test_messages_that_wait_for_a_path_through_a_router():
    sizes = 700, 900, 1_100
    with virtual(Mailer, 3, routers={"port-restricted": [1, 2]}) as cluster:
        peer = cluster.wait_ready()[2].address

        table = measured(cluster, [(1, "post", (peer, content(x))) for x in sizes])

    assert_each_pays_for_its_file(table, sizes)


def test_segments_that_wait_for_a_streaming_source_s_uplink():
    sizes = 60_000, 30_000
    with virtual(Stream, 2, upload=100_000, way="trees") as cluster:
        cluster.wait_ready()[0].go_live(bytes(32))
        cluster[0].publish(b"first")
        cluster.advance(3)

        table = measured(cluster, [(0, "publish", (content(x),)) for x in sizes])

    assert_each_pays_for_its_file(table, sizes)
