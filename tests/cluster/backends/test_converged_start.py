"""A cluster that starts with computed routing tables."""

import random
from contextlib import nullcontext

import pytest

from p2pkit import Cluster, check, protocols, textbook
from p2pkit.classroom import listing
from p2pkit.core import ClusterError, Message, MsgpackCodec, Protocol

DHTS = [protocols.Kademlia, protocols.Chord, textbook.Kademlia, textbook.Chord]
every_dht = pytest.mark.parametrize("protocol", DHTS, ids=lambda one: one.__module__)


def converged(protocol, nodes, seed=1, **options):
    return Cluster(
        protocol, nodes, carrier="virtual", seed=seed, converged=True, **options
    )


def require_exact(cluster):
    keys = [random.Random(number).getrandbits(160) for number in range(10)]
    if cluster.protocol_class.__name__ == "Kademlia":
        assert check.buckets(cluster)
        assert check.k_closest(cluster, keys)
    else:
        assert check.symmetry(cluster)
        assert check.successor_lists(cluster)
        assert check.fingers(cluster)
        assert check.owners(cluster, keys)


@every_dht
@pytest.mark.parametrize("nodes", [1, 2, 5, 70])
def test_tables_are_exact_without_a_message(protocol, nodes):
    with converged(protocol, nodes) as cluster:
        cluster.wait_ready()

        assert cluster.now() == 0
        assert not cluster.counters.sent
        require_exact(cluster)
        assert cluster[-1].get(cluster[0].put(b"hello")) == b"hello"


@every_dht
def test_later_arrivals_join_by_messages(protocol):
    with converged(protocol, 12) as cluster:
        cluster.add(2)
        assert cluster.counters.sent

        require_exact(cluster.wait_ready())


@pytest.mark.parametrize("protocol", [protocols.Chord, textbook.Chord])
def test_the_ring_repairs_itself(protocol):
    with converged(protocol, 10) as cluster:
        cluster.kill(3)
        cluster.advance(30)

        assert check.ring(cluster)


def test_kademlia_nodes_refresh_at_different_times():
    with converged(protocols.Kademlia, 12) as cluster:
        cluster.advance(cluster.config.refresh_s / 2)
        assert 0 < sum("FindNode" in one.counters.sent for one in cluster) < 12

        cluster.advance(cluster.config.refresh_s / 2)
        assert all("FindNode" in one.counters.sent for one in cluster)


@pytest.mark.slow
def test_a_subnet_limit_holds():
    with converged(protocols.Kademlia, 300, max_per_net=1) as cluster:
        for node in cluster.snapshot().nodes:
            nets = [edge.to.address[0].rpartition(".")[0] for edge in node.edges]
            assert len(set(nets)) == len(nets) > 8


def test_virtual_nodes_whose_ids_collide_are_dropped():
    options = {"virtual_nodes": 16, "id_bits": 8, "hashed_ids": False}
    with converged(protocols.Chord, 5, **options) as cluster:
        assert check.ring(cluster).total < 5 * 16
        assert check.ring(cluster)
        assert check.fingers(cluster)


def test_nodes_with_one_id_are_refused():
    with pytest.raises(ClusterError, match="have the same id"):
        converged(protocols.Chord, 9, id_bits=3).start()


@pytest.mark.parametrize("name", ["Kademlia", "Chord"])
def test_a_pasted_listing_starts_converged(name, caplog):
    pasted = {"__name__": __name__}
    exec(listing(f"textbook.{name.lower()}").source, pasted)

    with converged(pasted[name], 20) as cluster:
        require_exact(cluster)
    assert not caplog.text


@pytest.mark.slow
@pytest.mark.parametrize("has_file", [False, True])
@pytest.mark.parametrize(
    ("old", "new", "name"),
    [
        ("self.next_finger = 0", "self.next_finger = 1", "__init__"),
        ("(end - start)", "(start - end)", "distance"),
        ("replicas: int = 3", "replicas: int = 2", ""),
        ("class Chord(", "# A comment.\nclass Chord(", ""),
    ],
)
def test_an_edit_of_a_pasted_listing_is_named(old, new, name, has_file, tmp_path):
    source = listing("textbook.chord").source.replace(old, new)
    file = tmp_path / "pasted.py"
    if has_file:
        file.write_text(source, encoding="utf-8")
    pasted = {"__name__": "pasted"}
    exec(compile(source, file, "exec"), pasted)

    refused = pytest.raises(ClusterError, match=f"differs in {name} from")
    with refused if name else nullcontext():
        converged(pasted["Chord"], 4)


@every_dht
def test_an_edited_subclass_must_confirm_or_supply_its_tables(protocol, caplog):
    class Edited(protocol):
        def maintain(self):
            pass

    class Supplied(Edited):
        start_converged = staticmethod(Circle.start_converged)

    converged(type("Extended", (protocol,), {"load": lambda self: 0}), 4)
    converged(Supplied, 4)
    with Cluster(Edited, 4, carrier="virtual", converged="inherited") as cluster:
        assert not cluster.counters.sent
    assert not caplog.text

    with pytest.raises(ClusterError, match=r'in maintain.*converged="inherited"'):
        converged(Edited, 4)


def test_a_run_can_be_rewound():
    with converged(protocols.Kademlia, 20) as cluster:
        key = cluster[0].put(b"hello")
        cluster.advance(10)
        cluster.rewind(5)

        assert cluster[9].get(key) == b"hello"


class Hello(Message, frozen=True):
    pass


class Circle(Protocol):
    codec = MsgpackCodec(Hello)
    topology = None

    def receive(self, sender, message):
        pass

    @staticmethod
    def start_converged(nodes):
        for index, node in enumerate(nodes):
            node.contacts = [nodes[index - 1].ctx.me.address]


def test_a_users_hook_gets_the_nodes_in_order_of_id():
    with converged(Circle, 6) as cluster:
        nodes = sorted(cluster.snapshot().nodes, key=lambda node: node.id)

        assert [one.edges[0].to.id for one in nodes[1:]] == [x.id for x in nodes[:-1]]
        assert not hasattr(cluster[0], "start_converged")


def test_wait_ready_explains_a_hook_that_sets_no_contacts():
    class Hidden(Circle):
        @staticmethod
        def start_converged(nodes):
            for index, node in enumerate(nodes):
                node.predecessor = nodes[index - 1].ctx.me

    advice = r"Hidden\.start_converged must set node\.contacts"
    with converged(Hidden, 3) as cluster, pytest.raises(ClusterError, match=advice):
        cluster.wait_ready(1)


def test_a_class_with_the_default_topology_is_told_how_to_grow():
    class Fixed(Circle):
        topology = Protocol.topology
        start_converged = staticmethod(Circle.start_converged)

    advice = "set topology = None in the class"
    with converged(Fixed, 3) as cluster, pytest.raises(ClusterError, match=advice):
        cluster.add()
    with converged(Circle, 3) as cluster:
        assert len(cluster.add()[0].neighbors()) > 0


def test_a_hook_that_is_not_static_is_reported():
    class Mistaken(Circle):
        def start_converged(self, nodes):
            pass

    with pytest.raises(ClusterError, match=r"TypeError.*needs a static method"):
        converged(Mistaken, 3).start()


@pytest.mark.parametrize(
    ("protocol", "options", "remedy"),
    [
        (protocols.Gnutella, {}, "static method start_converged"),
        (Circle, {"carrier": "real"}, 'carrier="virtual"'),
        (Circle, {"topology": "ring"}, "topology= also sets"),
        (Circle, {"routers": {"symmetric": [1]}}, "behind routers="),
        (Circle, {"converged": "yes"}, "True or False"),
    ],
)
def test_impossible_starts_are_refused(protocol, options, remedy):
    with pytest.raises(ClusterError, match=remedy):
        Cluster(protocol, 4, **{"carrier": "virtual", "converged": True} | options)


def test_only_a_large_cluster_that_could_use_it_suggests_it(caplog):
    Cluster(protocols.Chord, 100, carrier="virtual")
    Cluster(protocols.Chord, 1000, carrier="virtual", converged=False)
    Cluster(protocols.Gnutella, 1000, carrier="virtual")
    Cluster(protocols.Chord, 1000)
    assert not caplog.text

    Cluster(protocols.Chord, 1000, carrier="virtual")
    assert "pass converged=True" in caplog.text
