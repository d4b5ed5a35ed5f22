"""What Kademlia's survival costs: copies, and bytes on slow links and under churn."""

import pytest

from p2pkit import Cluster, check
from p2pkit.attacks import Sybil
from p2pkit.faults import Memoryless, NetworkModel, Turnover
from p2pkit.protocols import Kademlia

pytestmark = pytest.mark.slow


def network(nodes, **settings):
    return Cluster(Kademlia, nodes, carrier="virtual", seed=3, **settings)


def sent_bytes(cluster):
    return sum(one.payload_bytes for one in cluster.counters.sent.values())


def copies(cluster, keys):
    held = [cluster.details(node.name)["items"] for node in cluster.alive]
    return [sum(key in items for items in held) for key in keys]


def test_restarts_of_its_holders_make_no_copies_of_a_value():
    with network(40, k=4) as cluster:
        key = cluster.wait_ready()[0].put(b"value")
        for name in check.holders(cluster, key).evidence["holders"]:
            cluster.restart(name)
            cluster.advance(30)

        assert copies(cluster, [key]) == [4]


def test_copies_move_rather_than_multiply_when_the_network_grows():
    with network(5, k=4) as cluster:
        keys = [cluster.wait_ready()[0].put(number) for number in range(12)]
        cluster.add(35)
        cluster.advance(120)

        assert set(copies(cluster, keys)) <= {4, 5}


def test_values_survive_a_rolling_restart_without_disks():
    with network(16, k=4) as cluster:
        keys = [cluster.wait_ready()[0].put(number) for number in range(20)]
        for index in range(16):
            cluster.restart(index, keep_state=False)
            cluster.advance(20)

        assert [cluster[1].get(key) for key in keys] == list(range(20))


def test_concurrent_puts_and_a_restart_do_not_congest_slow_uplinks():
    modem = NetworkModel(latency_s=[[0.04]], upload_bytes_per_s=7000)
    values = [bytes([number]) * 900 for number in range(16)]
    with network(12, network_model=modem) as cluster:
        before = sent_bytes(cluster.wait_ready())

        keys = cluster.call_many([(3, "put", (value,)) for value in values], 8)
        cluster.restart(5, keep_state=False)
        cluster.advance(120)

        assert copies(cluster, keys) == [8] * len(values)
        assert sent_bytes(cluster) - before < 5 * 8 * sum(map(len, values))


def test_steady_arrivals_do_not_keep_the_refreshes_fast():
    turnover = Turnover(session=Memoryless(mean_s=3600))

    def cost(**settings):
        with network(24, rejoin=False, **settings) as cluster:
            cluster.wait_ready().churn(turnover)
            cluster.advance(600)
            before = sent_bytes(cluster)
            cluster.advance(1800)
            return sent_bytes(cluster) - before

    assert cost() < 1.6 * cost(look_around_s=900)


def test_growth_leaves_k_copies_where_nodes_share_an_address():
    options = {"carrier": "virtual", "seed": 2, "k": 4, "addresses": "shared"}
    with Cluster(Kademlia, 6, **options) as cluster:
        keys = [cluster.wait_ready()[0].put(b"%d" % number) for number in range(5)]
        for _ in range(3):
            cluster.add(6)
            cluster.advance(30)
        held = [node.inspect()["items"] for node in cluster]

    copies = [sum(key in items for items in held) for key in keys]
    assert min(copies) >= 4
    assert sum(copies) <= 5 * len(keys)


def test_sybils_of_one_machine_cannot_take_every_copy_and_leave():
    with network(16, k=8) as cluster:
        key = cluster.wait_ready()[0].put(b"a page")
        sybils = cluster.add_attackers(Sybil, 10, machines=1, target=key)
        cluster.advance(60)
        cluster.kill([one.name for one in sybils])

        assert sum(key in one.inspect()["items"] for one in cluster.honest) == 8
