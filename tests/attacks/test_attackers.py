"""Attackers in a cluster: their placement, settings and lifecycle."""

import pytest

from p2pkit import Cluster
from p2pkit.attacks import Eclipse, Sybil
from p2pkit.core import ClusterError, LocalProtocolError
from p2pkit.protocols import Kademlia
from p2pkit.protocols.kademlia.hardened import net_of
from tests.support.sizes import slow

pytestmark = pytest.mark.sockets


SHORT_TIMEOUT = Kademlia.Config(timeout_s=1.5)

KEY = 1 << 100


@pytest.fixture(params=["virtual", slow("real")])
def carrier(request: pytest.FixtureRequest) -> str:
    return str(request.param)


def started(
    carrier: str, nodes: int = 6, processes: int = 2, **more: object
) -> Cluster:
    """Return a small DHT that has joined."""
    return Cluster(
        Kademlia, nodes, processes, seed=7, carrier=carrier, progress="none", **more
    ).start()


def test_attackers_get_names_and_separate_subnets_and_join(carrier: str) -> None:
    with started(carrier) as cluster:
        attackers = cluster.add_attackers(
            Sybil, 5, machines=2, target=KEY, near_bits=60
        )

        assert [one.name for one in attackers] == ["x00", "x01", "x02", "x03", "x04"]
        assert [one.name for one in cluster.attackers] == [
            one.name for one in attackers
        ]
        assert [one.is_attacker for one in cluster] == [False] * 6 + [True] * 5
        nets = [net_of(one.address[0]) for one in attackers]
        assert len(set(nets)) == 2
        assert not set(nets) & {net_of(one.address[0]) for one in cluster.honest}
        assert all((one.id ^ KEY) >> 100 == 0 for one in attackers)
        assert all(one.inspect()["buckets"] for one in attackers)


def test_attackers_inherit_cluster_settings_and_check_their_own(carrier: str) -> None:
    with started(carrier, k=5, bep42="enforce") as cluster:
        (one,) = cluster.add_attackers(Sybil, 1, target=KEY)

        assert one.inspect()["k"] == 5
        with pytest.raises(LocalProtocolError, match="no setting 'targt'"):
            cluster.add_attackers(Sybil, 1, targt=KEY)


def test_attackers_and_honest_nodes_can_be_added_in_any_order(carrier: str) -> None:
    with started(carrier) as cluster:
        cluster.add_attackers(Eclipse, 2, target=KEY)
        (late,) = cluster.add(1)
        (other,) = cluster.add_attackers(Sybil, 1, target=KEY)

        assert (late.name, other.name) == ("n06", "x02")
        assert len(cluster) == 10
        assert len(cluster.targets) == 10
        assert late.get(cluster[0].put(b"hello")) == b"hello"


def test_restarted_attacker_keeps_its_id_and_role(carrier: str) -> None:
    with started(carrier) as cluster:
        one, other = cluster.add_attackers(Eclipse, 2, target=KEY)
        node_id = one.id
        for end in (one.stop, one.restart, one.kill, one.restart, other.kill):
            end()

        assert (one.state, other.state, one.id) == ("alive", "dead", node_id)
        assert one.inspect()["role"] == "attacker"
        assert other.address not in cluster.targets


@pytest.mark.slow
@pytest.mark.essential
def test_locally_defined_class_can_be_an_attacker(carrier: str) -> None:
    class Mute(Eclipse):
        """An attacker that never replies."""

        def _on_query(self, sender: object, message: object) -> None:
            """Ignore every query."""

    with started(carrier, config=SHORT_TIMEOUT) as cluster:
        (one,) = cluster.add_attackers(Mute, 1, target=KEY)

        with pytest.raises(Exception, match="does not answer"):
            cluster[0].ping(one.address, timeout_s=30)


@pytest.mark.slow
def test_killing_an_attacker_leaves_honest_processes_running() -> None:
    with started("real", nodes=3, processes=3, config=SHORT_TIMEOUT) as cluster:
        attackers = cluster.add_attackers(Eclipse, 2, target=KEY)

        attackers[0].kill()
        cluster.kill(1)

        states = [one.state for one in cluster]
        assert states == ["alive", "dead", "alive", "dead", "alive"]
        assert cluster[0].ping(cluster[2].address) == cluster[2].id
        cluster.restart(1)
        assert cluster[1].ping(attackers[1].address) == attackers[1].id


@pytest.mark.parametrize(
    ("arguments", "why"),
    [
        ({"count": 0}, "give 1 or more each"),
        ({"count": 2, "processes": 3}, "give 1 or more each"),
        ({"count": 2, "machines": 3}, "on 1 to 2 machines"),
        ({"count": 400, "machines": 300}, "on 1 to 249 machines"),
        ({"count": "x"}, "is a whole number"),
    ],
)
def test_rejects_invalid_attacker_arguments(
    arguments: dict[str, object], why: str
) -> None:
    with (
        started("virtual") as cluster,
        pytest.raises(ClusterError, match=why),
    ):
        cluster.add_attackers(Eclipse, **arguments)


def test_rejects_fixed_topologies_and_non_attacker_classes() -> None:
    for kind, options, why in (
        (Eclipse, {"topology": "complete"}, "a topology does not grow"),
        (object, {}, "is no attacker"),
    ):
        with (
            started("virtual", **options) as cluster,
            pytest.raises(ClusterError, match=why),
        ):
            cluster.add_attackers(kind, 1)


def test_attackers_get_the_next_ports_on_a_shared_address() -> None:
    with started("virtual", addresses="shared") as cluster:
        attackers = cluster.add_attackers(Eclipse, 2, target=KEY)
        (late,) = cluster.add(1)

        ports = [one.address[1] for one in cluster]
        assert ports == list(range(ports[0], ports[0] + 9))
        assert len({one.address[0] for one in [*cluster, *attackers, late]}) == 1


def test_live_view_frames_include_the_attacker_role() -> None:
    with started("virtual") as cluster:
        feed = cluster.frames()
        cluster.add_attackers(Eclipse, 1, target=KEY)
        cluster.advance(1)

        roles = {node.name: node.role for frame in feed.take() for node in frame.nodes}
        feed.close()

    assert roles["x00"] == "attacker"
    assert roles["n00"] == ""
