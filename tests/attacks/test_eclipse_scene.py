"""The eclipse scene: its attack and defenses, and what meters and stills show."""

import pytest

from p2pkit import Cluster
from p2pkit.attacks import Eclipse
from p2pkit.attacks.scene import KEY, PAGE, EclipseScene
from p2pkit.core import P2PError
from p2pkit.observe.frames import Scene
from p2pkit.protocols import Kademlia
from p2pkit.protocols.kademlia.hardened import net_of
from p2pkit.scenes.director import director
from p2pkit.scenes.start import start_scene
from p2pkit.view import still
from p2pkit.view.model.layout import Layouter
from p2pkit.view.model.picture import ATTACKER_COLOR, POISONED_LABEL
from tests.support.sizes import large, thorough

SETTLE_S = 25
"""Time for old replicas to expire and for the meters to reflect new calls."""


@pytest.fixture
def cluster():
    with start_scene("eclipse", 16, carrier="virtual") as cluster:
        yield cluster


def shares(cluster):
    return [one.share for one in cluster.run.frame_builder.read_meters()[:2]]


def after(cluster, action, seconds=SETTLE_S, **values):
    director(cluster).act(action, **values)
    cluster.advance(seconds)
    return shares(cluster)


@pytest.mark.slow
@pytest.mark.parametrize(("nodes", "seed"), [(24, 7), large(64, 1), large(64, 2)])
def test_attack_captures_the_key_and_each_defense_takes_effect(nodes, seed):
    with start_scene("eclipse", nodes, carrier="virtual", seed=seed) as cluster:
        cluster.advance(3)

        assert shares(cluster) == [0, 1]
        assert after(cluster, "start_attack", sybils=8) == [1, 0]
        assert after(cluster, "set_defenses", 12, one_per_subnet=True) == [1 / 8, 1]
        assert after(cluster, "set_defenses", 8, check_ids=True) == [0, 1]
        assert after(cluster, "set_defenses") == [1, 0]
        assert after(cluster, "stop_attack", 60) == [0, 1]
        assert director(cluster).counts["failed"] == 0
        assert director(cluster).counts["crashed"] == 0


@pytest.mark.slow
def test_attacker_with_k_subnets_defeats_the_per_subnet_limit(cluster):
    director(cluster).act("set_defenses", one_per_subnet=True)

    assert after(cluster, "start_attack", sybils=8, subnets=8) == [1, 0]


def test_valid_ids_pass_the_id_check(cluster):
    director(cluster).act("set_defenses", check_ids=True)

    captured, _ = after(cluster, "start_attack", 8, sybils=8, valid_ids=True)

    assert captured > 0.5


def test_defenses_evict_at_once_and_reach_new_and_restarted_nodes(cluster):
    after(cluster, "start_attack", 2, sybils=8)
    director(cluster).act("set_defenses", one_per_subnet=True)
    (new,) = cluster.add()
    cluster.restart(3)
    cluster.advance(2)

    for node in cluster.honest:
        nets = [net_of(edge.to.address[0]) for edge in node.neighbors()]
        assert len(nets) == len(set(nets)), node
    for node in (new, cluster[3]):
        assert (
            sum(cluster["x00"].id ^ one.id < 1 << 120 for one in node.lookup(KEY)) == 1
        )


def test_the_same_attack_again_restarts_the_same_attackers(cluster):
    for action in ("start_attack", "stop_attack", "start_attack"):
        director(cluster).act(action)

    assert [one.state for one in cluster.attackers] == ["alive"] * 16


@pytest.mark.parametrize(
    ("action", "values", "error"),
    [
        ("stop_attack", {}, "no attack is running"),
        ("start_attack", {"sybils": 0}, "cannot add 0 Sybils"),
        ("start_attack", {"sybils": 10**9}, "room for 128 more"),
        ("start_attack", {"sybils": 2, "subnets": 3}, "each subnet needs"),
        ("start_attack", {"target": "x"}, "no parameter 'target'"),
    ],
)
def test_invalid_action_raises_an_error_and_adds_no_node(action, values, error):
    with start_scene("eclipse", 2, carrier="virtual") as cluster:
        with pytest.raises(P2PError, match=error):
            director(cluster).act(action, **values)

        assert len(cluster) == 2


def test_address_defenses_are_refused_where_nodes_share_an_address():
    with Cluster(EclipseScene, 4, carrier="virtual", addresses="shared") as net:
        director(net).start()

        with pytest.raises(P2PError, match="need one IP address per node"):
            director(net).act("set_defenses", one_per_subnet=True)


@pytest.mark.slow
def test_a_rewind_undoes_the_defense_and_keeps_the_attack(cluster):
    after(cluster, "start_attack", 4, sybils=8)
    moment_s, meters = cluster.now(), cluster.run.frame_builder.read_meters()
    after(cluster, "set_defenses", 2, one_per_subnet=True)

    cluster.rewind(moment_s)

    assert cluster.run.frame_builder.read_meters() == meters
    assert len(cluster.attackers) == 8


def test_any_cluster_shows_its_attackers_poisoned_entries_and_meters():
    with Cluster(Kademlia, 16, carrier="virtual", seed=7) as cluster:
        layouter, scene = Layouter(None), Scene()
        layouter.update(cluster.wait_ready())
        with cluster.frames() as feed:
            attackers = {
                one.name for one in cluster.add_attackers(Eclipse, 8, target=KEY)
            }
            cluster[0].put(PAGE)
            cluster[1].lookup(KEY)
            cluster[1].get(KEY)
            cluster[1].get(cluster[0].put(b"another page"))
            cluster["x00"].get(KEY)  # an attacker's calls do not count
            for frame in feed.take(0):
                scene.apply(frame)
        pictures = [still(cluster).picture, still(scene).picture]
        layouter.update(scene)
        edges = list(cluster.graph().edges)

    poisoned = {(a, b) for a, b in edges if b in attackers and a not in attackers}
    links = len({frozenset(edge) for edge in edges})
    assert links < len(edges)
    for one in pictures:
        red = {(x.name, x.shape) for x in one.dots if x.fill == ATTACKER_COLOR}
        assert red == {(name, "star") for name in attackers}
        assert [set(x.pairs) for x in one.edge_groups if x.kind == POISONED_LABEL] == [
            poisoned
        ]
        assert one.caption == (
            f"24 nodes, {links} links; {len(one.edges)} of them are drawn; "
            "captured share 100%; read success 50%"
        )
    assert layouter.places == {one.name: one.place for one in pictures[1].dots}


@thorough
@pytest.mark.timeout(600)
def test_on_64_processes_the_eclipse_and_its_defense_show_in_meters_and_capture():
    from p2pkit.observe.capture.layers import KRPC  # scapy takes a second to load

    def measure(cluster):
        """Return the read success rate, and the fraction of puts sent to Sybils."""
        with cluster.capture() as packets:
            cluster[0].put(PAGE)
            found = [node.get(KEY) for node in cluster.honest[1:]]
        sybils = {one.address[0] for one in cluster.attackers}
        stores = [
            x["IP"].dst in sybils for x in packets.packets() if x[KRPC].q == b"put"
        ]
        return found.count(PAGE) / len(found), sum(stores) / len(stores)

    def wait_for_read_success(share):
        cluster.wait_until(lambda it: shares(it)[1:] == [share], timeout_s=120)

    with start_scene("eclipse", 64, 64) as cluster:
        director(cluster).act("start_attack")
        wait_for_read_success(0)
        attacked = measure(cluster)
        everything = {"one_per_subnet": True, "check_ids": True, "disjoint_paths": True}
        director(cluster).act("set_defenses", one_per_subnet=True)
        wait_for_read_success(1)
        limited = measure(cluster)
        director(cluster).act("set_defenses", **everything)
        wait_for_read_success(1)
        defended = measure(cluster)

    print(f"reads, stores: {attacked=}, {limited=}, {defended=}")  # noqa: T201
    assert attacked[0] <= 0.1
    assert attacked[1] == 1
    assert min(limited[0], defended[0]) >= 0.95
    assert max(limited[1], defended[1]) <= 0.25


def test_attackers_that_report_before_they_are_registered_are_drawn(cluster, caplog):
    with cluster.frames():
        after(cluster, "start_attack", 1, sybils=8)
        looks = cluster.run.frame_builder.scene.looks

    assert sum(name.startswith("x") for name in looks) == 8
    assert "the drawing failed" not in caplog.text


@pytest.mark.slow
def test_the_picture_has_the_nodes_that_a_lookup_accepts_and_no_expired_copy(cluster):
    def drawn():
        looks = cluster.run.frame_builder.scene.looks
        reader = max(cluster.honest, key=lambda one: one.id ^ KEY)
        found = {one.id for one in reader.lookup(KEY)}
        central = [cluster[name] for name in looks if looks[name].group]
        holders = [name for name in looks if "stores" in str(looks[name].color)]
        assert {one.id for one in central if not one.is_attacker} <= found
        return sum(one.is_attacker for one in central), len(central), len(holders)

    with cluster.frames():
        after(cluster, "start_attack", 15, sybils=8)
        assert drawn() == (8, 8, 0)
        after(cluster, "set_defenses", 5, one_per_subnet=True)
        assert drawn() == (1, 8, 7)
