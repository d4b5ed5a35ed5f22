"""Ultrapeers and leaves: role election, query routing and failover."""

from collections import Counter
from itertools import pairwise
from typing import Any

import pytest

from p2pkit import Cluster, check
from p2pkit.classroom.experiments.crawler import crawl
from p2pkit.core import Address, LocalProtocolError
from p2pkit.harness import check_contract
from p2pkit.protocols import Gnutella, Supernodes
from p2pkit.protocols.gnutella import QueryHeard, RoleChanged
from p2pkit.protocols.gnutella.election import LEAF, ULTRAPEER
from tests.support.sizes import large

SEEDS = [1, large(2), large(3)]


def network(nodes: int, seed: int, **settings: Any) -> Cluster:
    settings = {"upkeep_s": 2.0} | settings
    cluster = Cluster(
        Supernodes, nodes, carrier="virtual", seed=seed, progress="none", **settings
    )
    cluster.wait_ready()
    cluster.advance(10)
    return cluster


def indices_with_role(cluster: Cluster, role: str) -> list[int]:
    """Return the indices of the live nodes that have `role`."""
    alive = [i for i, one in enumerate(cluster) if one.state == "alive"]
    return [i for i in alive if cluster[i].inspect()["role"] == role]


def sent(cluster: Cluster, kind: str) -> int:
    tally = cluster.counters.sent.get(kind)
    return tally.messages if tally else 0


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_few_nodes_become_ultrapeers_and_the_rest_leaves(seed: int) -> None:
    with network(60, seed) as cluster:
        details = [one.inspect() for one in cluster]
        ultrapeers, leaves = (
            indices_with_role(cluster, ULTRAPEER),
            indices_with_role(cluster, LEAF),
        )

        assert len(ultrapeers) + len(leaves) == 60
        assert 3 <= len(ultrapeers) <= 12
        assert {details[i]["ultrapeers"] for i in leaves} == {3}
        assert all(0 < details[i]["leaves"] <= 32 for i in ultrapeers)
        held = sum(details[i]["leaves"] for i in ultrapeers)
        assert held == 3 * len(leaves)  # both ends agree on each link
        linked = {
            (cluster[i].address, edge.to.address)
            for i in ultrapeers
            for edge in cluster.snapshot().nodes[i].edges
            if edge.kind == ULTRAPEER
        }
        assert all((other, one) in linked for one, other in linked)


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_only_high_bandwidth_nodes_become_ultrapeers(seed: int) -> None:
    lines = {"speeds_kbit": (56, 56, 10_000), "min_speed_kbit": 1000}
    with network(60, seed, **lines) as cluster:
        speeds = {i: cluster[i].inspect()["speed_kbit"] for i in range(60)}
        elected = set(indices_with_role(cluster, ULTRAPEER)) - {
            0
        }  # the founder is forced

        assert elected
        assert {speeds[i] for i in elected} == {10_000}
        assert 56 in speeds.values()


@pytest.mark.slow
def test_leaves_that_find_no_free_slot_become_ultrapeers() -> None:
    with network(60, 1, max_leaves=6, needed_at=1.0) as cluster:
        details = [one.inspect() for one in cluster]
        leaves = indices_with_role(cluster, LEAF)

        assert all(one["leaves"] <= 6 for one in details)
        assert all(details[i]["ultrapeers"] > 0 for i in leaves)
        assert len(leaves) <= 6 * (60 - len(leaves))


def test_manually_assigned_roles_are_kept() -> None:
    with network(20, 1) as cluster:
        leaf = indices_with_role(cluster, LEAF)[0]

        assert cluster[leaf].take_role("ultrapeer") == "ultrapeer"
        cluster.advance(10)
        assert cluster[leaf].inspect()["role"] == "ultrapeer"
        assert cluster[leaf].inspect()["ultrapeers"] > 0

        assert cluster[leaf].take_role("leaf") == "leaf"
        cluster.advance(10)
        assert cluster[leaf].inspect()["ultrapeers"] == 3
        with pytest.raises(LocalProtocolError, match=r"role must be .* not 'king'"):
            cluster[leaf].take_role("king")
        changes = [r.event.role for r in cluster.trace.of(RoleChanged)]
        assert changes[-2:] == ["ultrapeer", "leaf"]


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.slow
def test_flood_finds_every_copy_and_queries_only_matching_leaves(
    seed: int,
) -> None:
    with network(60, seed) as cluster:
        holders = {i for i in range(60) if i % 7 == 3}
        for i in range(60):
            cluster[i].share("rare fish.txt" if i in holders else f"other {i}.txt")
        cluster.advance(2)
        leaves = set(indices_with_role(cluster, LEAF))
        asker = min(leaves - holders)

        hits = cluster[asker].search("fish rare", rule="flood", want=1000)

        assert {hit.address for hit in hits} == {cluster[i].address for i in holders}
        heard = {r.node for r in cluster.trace.of(QueryHeard)}
        index = {one.name: i for i, one in enumerate(cluster)}
        asked = {index[name] for name in heard} & leaves - {asker}
        assert asked == holders & leaves


def test_search_reflects_files_a_leaf_later_shares_and_unshares() -> None:
    with network(30, 1) as cluster:
        leaf, other = indices_with_role(cluster, LEAF)[:2]
        number = cluster[leaf].share("late news.txt", b"abc")
        cluster.advance(2)

        hit = cluster[other].search("late news")[0]
        assert cluster[other].fetch(hit) == b"abc"

        cluster[leaf].unshare(number)
        cluster.advance(2)
        before = sent(cluster, "Query")
        assert cluster[other].search("late news", rule="flood") == []
        ultrapeers = len(indices_with_role(cluster, ULTRAPEER))
        # No leaf was queried: messages went only from the searcher or an ultrapeer to
        # ultrapeers.
        assert sent(cluster, "Query") - before <= 3 + ultrapeers * (ultrapeers - 1)


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_dynamic_querying_is_cheaper_for_popular_files(seed: int) -> None:
    with network(100, seed) as cluster:
        for i in range(0, 100, 3):
            cluster[i].share(f"common song {i}.mp3")
        cluster[50].share("single.mp3")
        cluster.advance(2)
        asker = next(i for i in indices_with_role(cluster, LEAF) if i % 3 and i != 50)
        costs = {}
        for rule in ("flood", "dynamic"):
            before = sent(cluster, "Query")
            assert len(cluster[asker].search("common song", rule=rule, want=3)) >= 3
            cluster.advance(20)
            costs[rule] = sent(cluster, "Query") - before

        assert costs["dynamic"] < costs["flood"] / 3
        assert len(cluster[asker].search("single")) == 1  # a rare file is found too


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_leaves_fail_over_when_their_ultrapeers_die(seed: int) -> None:
    with network(60, seed) as cluster:
        ultrapeers = indices_with_role(cluster, ULTRAPEER)
        for i in range(60):
            cluster[i].share(f"file {i:02}")
        cluster.kill(ultrapeers[: len(ultrapeers) // 2])
        cluster.advance(20)

        leaves = indices_with_role(cluster, LEAF)
        assert all(cluster[i].inspect()["ultrapeers"] >= 1 for i in leaves)
        found = cluster[leaves[0]].search("file", rule="flood", want=1000)
        alive = [one.address for one in cluster if one.state == "alive"]
        assert {hit.address for hit in found} == set(alive) - {
            cluster[leaves[0]].address
        }


@pytest.mark.slow
def test_eligible_leaves_are_promoted_when_all_ultrapeers_die() -> None:
    with network(40, 1) as cluster:
        cluster.kill(indices_with_role(cluster, ULTRAPEER))
        cluster.advance(60)

        roles = Counter(one.inspect()["role"] for one in cluster.alive)
        assert roles[ULTRAPEER] > 0


def test_bootstrap_node_redirects_to_ultrapeers_and_keeps_no_links() -> None:
    with Cluster(
        Supernodes, 1, carrier="virtual", seed=1, progress="none", upkeep_s=2.0
    ) as cluster:
        cluster[0].take_role("bootstrap")
        cluster.add(40)
        cluster.advance(10)

        assert cluster[0].inspect()["role"] == "bootstrap"
        assert cluster[0].inspect()["links"] == []
        assert (
            len(indices_with_role(cluster, ULTRAPEER))
            + len(indices_with_role(cluster, LEAF))
            == 40
        )
        cluster[5].share("a file")
        cluster.advance(2)
        assert len(cluster[30].search("a file")) == 1


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_crawler_estimates_the_size_within_five_percent(seed: int) -> None:
    with network(200, seed) as cluster:
        cluster[0].take_role("bootstrap")  # no links, so it can crawl any node
        cluster.advance(20)

        def ask(peer: Address) -> tuple[Address, ...]:
            said = cluster[0].crawl(peer)
            return (*said.peers, *said.leaves)

        whole = crawl(ask, cluster[1].address)
        some = [crawl(ask, cluster[1].address, 0.7, coin) for coin in range(5)]

        assert len(whole.answers) == len(whole.named) == 199
        assert whole.size() == pytest.approx(199)
        assert whole.graph().number_of_nodes() == 199
        assert all(one.size() == pytest.approx(199, rel=0.05) for one in some)


@pytest.mark.slow
def test_a_run_is_the_same_for_the_same_seed() -> None:
    def digest(seed: int) -> str:
        with network(30, seed) as cluster:
            cluster[3].share("a file")
            cluster.advance(2)
            cluster[20].search("file")
            return cluster.trace.digest()

    assert digest(5) == digest(5) != digest(6)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [7, 8])
def test_rejected_leaves_get_slots_at_newly_promoted_ultrapeers(seed: int) -> None:
    lines = {"speeds_kbit": (56, 56, 10_000), "min_speed_kbit": 1000}
    with network(60, seed, max_leaves=20, **lines) as cluster:
        cluster.advance(60)
        details = [one.inspect() for one in cluster]

        leaves = [one for one in details if one["role"] == LEAF]
        assert {one["ultrapeers"] for one in leaves} == {3}
        assert max(one["leaves"] for one in details) <= 20
        slow = [one for one in details if one["speed_kbit"] == 56]
        assert sum(one["role"] == ULTRAPEER for one in slow) <= 1  # the founder


# Overlays that are too small for their target degree.

RECOVERY_S = 300  # the time of the overlay contract
STALLED_S = [600, large(3600)]

MAX_IDLE_BYTES_PER_S = 9
"""Per node: the most that keep-alives cost with six neighbors."""


def small_overlay(protocol: Any, nodes: int, age_s: float, **settings: Any) -> Cluster:
    cluster = Cluster(
        protocol, nodes, carrier="virtual", seed=1, progress="none", **settings
    )
    cluster.wait_ready().advance(age_s)
    return cluster


def busiest_minute(cluster: Cluster) -> float:
    """Return the bytes per node and second in the busiest of the next five minutes."""
    totals = []
    for _ in range(6):
        totals.append(sum(x.payload_bytes for x in cluster.counters.sent.values()))
        cluster.advance(60)
    most = max(after - before for before, after in pairwise(totals))
    return most / 60 / len(cluster.alive)


@pytest.mark.parametrize(
    ("protocol", "nodes"), [(Gnutella, 4), (Supernodes, 3), (Supernodes, 6)]
)
def test_small_overlay_becomes_quiet(protocol: Any, nodes: int) -> None:
    """The claim `idle` cannot show this: it compares with a cluster of equal size."""
    with small_overlay(protocol, nodes, 120) as cluster:
        assert 0 < busiest_minute(cluster) <= MAX_IDLE_BYTES_PER_S


def test_stalled_ultrapeers_do_not_redial_leaves() -> None:
    with small_overlay(Supernodes, 7, 20) as cluster:
        for node in cluster[4:6]:  # each links to three of the four ultrapeers
            node.take_role("leaf")
        cluster.kill([6])  # the others go on retrying it
        cluster.advance(RECOVERY_S)
        before = sent(cluster, "Greeting")

        cluster.advance(600)

        assert sent(cluster, "Greeting") == before


@pytest.mark.parametrize("age_s", STALLED_S)
@pytest.mark.parametrize(("role", "links"), [("leaf", 3), ("ultrapeer", 4)])
def test_stalled_overlay_accepts_a_newcomer(role: str, links: int, age_s: int) -> None:
    with small_overlay(Supernodes, 4, age_s) as cluster:
        [newcomer] = cluster.add(1)
        newcomer.take_role(role)
        newcomer.share("late news")
        cluster.advance(20)

        assert newcomer.inspect()["ultrapeers"] == links
        assert len(cluster[1].search("news")) == 1


@pytest.mark.parametrize("age_s", [200, 320, large(3600)])
def test_stalled_leaves_find_a_new_ultrapeer_before_the_old_die(age_s: int) -> None:
    with small_overlay(Supernodes, 6, 0) as cluster:
        leaves = cluster[2:]
        for leaf in leaves:
            leaf.take_role("leaf")
        leaves[0].share("quiet song")
        cluster.advance(age_s)
        [newcomer] = cluster.add(1)
        newcomer.take_role("ultrapeer")
        cluster.advance(30)

        cluster.kill([0, 1])
        cluster.advance(RECOVERY_S)

        assert [leaf.inspect()["ultrapeers"] for leaf in leaves] == [1] * 4
        assert len(newcomer.search("song")) == 1


def test_stalled_leaves_find_a_leaf_that_became_an_ultrapeer() -> None:
    with small_overlay(Supernodes, 5, 0) as cluster:
        for node in cluster[2:]:
            node.take_role("leaf")
        cluster.advance(130)

        cluster[2].take_role("ultrapeer")
        cluster.advance(RECOVERY_S)

        assert [leaf.inspect()["ultrapeers"] for leaf in cluster[3:]] == [3, 3]


def test_stalled_ultrapeer_promotes_a_leaf_after_refusing_one() -> None:
    with small_overlay(Supernodes, 1, 0, max_leaves=1, min_uptime_s=500) as cluster:
        cluster.add(1)
        cluster.advance(600)

        [newcomer] = cluster.add(1)
        cluster.advance(30)

        assert indices_with_role(cluster, ULTRAPEER) == [0, 1]
        assert newcomer.inspect()["ultrapeers"] > 0


def test_stalled_ultrapeers_go_on_registering_at_the_bootstrap_node() -> None:
    with small_overlay(Supernodes, 1, 0) as cluster:
        cluster[0].take_role("bootstrap")
        cluster.add(3)
        cluster.advance(600)
        before = sent(cluster, "Greeting")

        cluster.advance(RECOVERY_S)

        assert sent(cluster, "Greeting") - before >= 2 * 3  # offers and referrals


@pytest.mark.parametrize("age_s", STALLED_S)
@pytest.mark.parametrize("protocol", [Gnutella, Supernodes])
def test_stalled_overlay_heals_a_partition(protocol: Any, age_s: int) -> None:
    with small_overlay(protocol, 4, age_s) as cluster:
        cluster.partition([[0, 1], [2, 3]])
        cluster.advance(age_s)
        assert not check.connected(cluster)

        cluster.heal()
        cluster.advance(RECOVERY_S)

        assert [len(node.inspect()["links"]) for node in cluster] == [3] * 4


@pytest.mark.parametrize("protocol", [Gnutella, Supernodes])
def test_losing_a_link_resumes_a_stalled_search(protocol: Any) -> None:
    with small_overlay(protocol, 4, 600) as cluster:
        cluster[1].disconnect(cluster[2].address)
        cluster.advance(30)

        assert [len(node.inspect()["links"]) for node in cluster] == [3] * 4


@pytest.mark.slow
def test_idle_claim_averages_over_the_retries_of_a_stalled_search() -> None:
    """Three nodes remain; one minute with a retry in it would exceed the limit."""
    verdict = check_contract(Supernodes, "leaves", seed=1, nodes=6)

    assert verdict or "inherent" in verdict.evidence, verdict
