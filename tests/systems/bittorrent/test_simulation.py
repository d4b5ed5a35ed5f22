"""A simulated swarm delivers the file to all peers, close to the theoretical bound."""

import random
from collections import Counter
from statistics import mean

import pytest

from p2pkit import Cluster
from p2pkit.protocols import BitTorrent
from p2pkit.sim import Simulation
from p2pkit.systems.bittorrent.experiments import (
    server_bound_s,
    spread,
    steady_interest,
)
from p2pkit.systems.bittorrent.protocol import BitTorrentConfig, MemoryStore
from p2pkit.systems.bittorrent.protocol.messages import Piece
from p2pkit.systems.bittorrent.protocol.pieces import describe_bytes
from tests.support.sizes import large

CONTENT = random.Random(7).randbytes(1_000_000)
SEEDS = pytest.mark.parametrize("seeds", [[1], large([1, 2, 3])])


def test_all_peers_download_by_magnet_link_deterministically() -> None:
    digests = []
    for _ in range(2):
        with Cluster(
            BitTorrent, 8, carrier="virtual", seed=7, progress="none"
        ) as cluster:
            cluster.wait_ready()
            link = cluster[0].share("lecture.txt", CONTENT)

            calls = [(i, "fetch", (link,)) for i in range(1, 8)]
            assert cluster.call_many(calls, in_flight=7) == [CONTENT] * 7

            digests.append(cluster.trace.digest())
            assert {one.inspect()["waits_for"] for one in cluster} == {""}
    assert digests[0] == digests[1]


@pytest.mark.slow
def test_swarm_is_near_its_lower_bound_and_much_faster_than_one_server() -> None:
    swarm = spread(leechers=16, size=4_000_000, upload=100_000)

    alone_s = server_bound_s(4_000_000, 16, 100_000)
    assert swarm.bound_s <= min(swarm.times_s)
    assert max(swarm.times_s) < 1.5 * swarm.bound_s < alone_s / 10


@pytest.mark.slow
@SEEDS
def test_rarest_first_beats_random_and_random_beats_in_order(seeds) -> None:
    last_s, interest = {}, {}
    for picking in ("rarest-first", "random", "in-order"):
        runs = [
            spread(leechers=10, size=2_500_000, picking=picking, seed=seed)
            for seed in seeds
        ]
        last_s[picking] = mean(max(one.times_s) for one in runs)
        interest[picking] = mean(one.interest for one in runs)

    assert last_s["rarest-first"] < last_s["random"] < last_s["in-order"]
    assert interest["rarest-first"] > interest["random"] > interest["in-order"]


@pytest.mark.slow
@pytest.mark.timeout(240)  # twenty peers send a million messages
@pytest.mark.parametrize("leechers", [6, large(20)])
def test_rarest_first_keeps_peers_mutually_interested_in_steady_state(
    leechers: int,
) -> None:
    rarest, random_ = (
        steady_interest(leechers, picking=rule) for rule in ("rarest-first", "random")
    )

    assert rarest > 0.9 > 0.8 > random_


@pytest.mark.slow
def test_seeder_rarely_repeats_a_piece_before_all_were_sent() -> None:
    sim, metainfo = Simulation(seed=7), describe_bytes("lecture.txt", CONTENT)
    config = BitTorrentConfig(max_upload=20_000)
    nodes = [
        sim.add(f"n{i:02}", BitTorrent, (f"127.1.0.{i + 1}", 6881), config=config)
        for i in range(13)
    ]
    seeder, *others = (one.protocol for one in nodes)
    seeder.take_part(metainfo, MemoryStore(CONTENT), (1 << metainfo.count) - 1)
    for one in others:
        one.take_part(metainfo, MemoryStore(len(CONTENT)))
        one.meet([node.me.address for node in nodes])

    there = 0
    while there.bit_count() < metainfo.count:
        sim.advance(1)
        for one in others:
            there |= one.exchange.content.pieces

    sent_bytes = nodes[0].sent[Piece].payload_bytes
    assert sent_bytes < 1.1 * len(CONTENT)


def test_twenty_peers_get_equal_shares_of_a_seeders_single_upload_slot() -> None:
    sim, served = Simulation(seed=7), Counter[object]()
    slow = BitTorrentConfig(slots=1, max_upload=100)  # no peer ever finishes
    alone = BitTorrentConfig(max_peers=1)
    metainfo = describe_bytes("lecture.txt", CONTENT)
    seeder, *others = (
        sim.add(
            f"n{i:02}",
            BitTorrent,
            (f"127.1.0.{i + 1}", 6881),
            config=alone if i else slow,
        )
        for i in range(21)
    )
    seeder.protocol.take_part(metainfo, MemoryStore(CONTENT), (1 << metainfo.count) - 1)
    for one in others:
        one.protocol.take_part(metainfo, MemoryStore(len(CONTENT)))
        one.protocol.meet([seeder.me.address])

    for _ in range(5 * 20 * 3):  # five turns of three rounds for each
        sim.advance(slow.round_s)
        peers = seeder.protocol.peers.values()
        served.update(one.peer_id for one in peers if not one.am_choking)

    assert len(served) == 20
    assert max(served.values()) <= 1.25 * min(served.values())


@pytest.mark.slow
@SEEDS
def test_tit_for_tat_slows_free_riders_but_generous_choking_does_not(seeds) -> None:
    slower = {}
    for choking in ("tit-for-tat", "generous"):
        times_s = [
            spread(
                leechers=12,
                free_riders=4,
                upload=50_000,
                server=150_000,
                choking=choking,
                seed=seed,
            ).times_s
            for seed in seeds
        ]
        givers, riders = (
            mean(x for one in times_s for x in one[part])
            for part in (slice(8), slice(8, None))
        )
        slower[choking] = riders / givers

    assert slower["tit-for-tat"] > 1.05 > slower["generous"]


def test_the_seeder_leaves_on_time_between_two_samples() -> None:
    early, late = (spread(1, size=100_000, leaves=one) for one in (0.5, 4.9))

    assert early.times_s[0] == float("inf")
    assert late.times_s[0] < 4.9
