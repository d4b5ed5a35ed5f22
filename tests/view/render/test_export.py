"""An overlay in other libraries' hands: pyvis, and networkx's file formats."""

from itertools import permutations

import networkx as nx
import pytest
from pyvis.network import Network

from p2pkit import Cluster, still, watch
from p2pkit.core import LocalProtocolError, Message, MsgpackCodec, Protocol
from p2pkit.observe.paths import Hop
from p2pkit.protocols import Chord
from p2pkit.textbook import Flooding, Kademlia


def test_a_pyvis_network_has_the_overlay_and_the_route(overlay, lookup):
    network = watch(overlay, lookup).to_pyvis()

    route = [edge for edge in network.edges if edge["id"].startswith("step-")]
    assert isinstance(network, Network)
    assert set(network.get_nodes()) == {*overlay, "the key"}
    assert [edge["to"] for edge in route] == ["n04", "n03", "n08"]
    assert len(network.edges) - len(route) == overlay.number_of_edges()


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [Chord, Flooding, Kademlia])
@pytest.mark.parametrize("where", ["still", "browser"])
def test_pyvis_has_each_nodes_neighbors_also_beside_a_route(protocol, where):
    cluster = Cluster(protocol, 24, carrier="virtual", seed=1).wait_ready()
    with cluster, watch(cluster, where=where, show=False) as view:
        cluster[3].search("song") if protocol is Flooding else cluster[3].put(b"song")
        cluster.advance(2)
        network = view.to_pyvis()
        graph = cluster.graph()

    assert any("arrows" in edge for edge in network.edges)
    assert {name: network.neighbors(name) for name in graph} == {
        name: set(graph[name]) for name in graph
    }


@pytest.mark.parametrize("protocol", [Chord, Flooding, Kademlia])
def test_the_edges_of_a_route_are_numbered_without_gaps(protocol):
    cluster = Cluster(protocol, 16, carrier="virtual", seed=7).wait_ready()
    with cluster, watch(cluster, where="still") as view:
        cluster[3].search("song") if protocol is Flooding else cluster[3].put(b"song")
        cluster.advance(2)
        route = [edge for edge in view.to_pyvis().edges if "arrows" in edge]

    assert len(route) > 2
    assert route[0]["from"] == "n03"
    assert [edge["id"] for edge in route] == [
        f"step-{index + 1}" for index in range(len(route))
    ]


@pytest.mark.parametrize("seed", range(20))
def test_pyvis_has_the_links_of_any_graph(seed):
    graph = nx.gnp_random_graph(5 + 3 * seed, (seed % 5 + 1) / 5, seed, directed=True)
    graph = nx.relabel_nodes(graph, "n{:02}".format)

    neighbors = still(graph).to_pyvis().get_adj_list()

    assert neighbors == {name: set(graph[name]) for name in graph}


def test_a_page_says_that_it_lacks_edges():
    graph = nx.relabel_nodes(nx.complete_graph(200, nx.DiGraph), str)

    network = still(graph, layout="circle").to_pyvis()
    network.add_edge("0", "1", title="my own edge")
    page = network.generate_html()

    assert "only 19,900 of 39,800 edges are included" in page
    assert page.count('"from":') == 19_901
    assert "my own edge" in page
    assert network.get_adj_list() == {name: set(graph[name]) for name in graph}


class Vote(Message, frozen=True):
    pass


class Voter(Protocol):
    codec = MsgpackCodec(Vote)
    has_voted = False

    def vote(self):
        if not self.has_voted:
            self.has_voted = True
            for peer in self.contacts:
                self.ctx.send(peer, Vote())

    def receive(self, sender, message):
        self.vote()


@pytest.mark.parametrize("nodes", [12, 47])
def test_pyvis_has_every_message_and_its_page_those_of_the_picture(nodes, caplog):
    cluster = Cluster(Voter, nodes, carrier="virtual", seed=1).wait_ready()
    with cluster, watch(cluster, where="still") as view:
        cluster[0].vote()
        cluster.advance(2)
        shown = view.still()
        names = [node.name for node in cluster]
    network = shown.to_pyvis()

    route = [edge for edge in network.edges if edge["id"].startswith("step-")]
    ends = sorted((edge["from"], edge["to"]) for edge in route)
    assert ends == sorted(permutations(names, 2))
    assert network.generate_html().count('"step-') == len(shown.picture.path)
    assert caplog.messages == []


def test_pyvis_curves_only_the_arrows_that_would_cover_each_other(overlay):
    ways = [("n04", "n03"), ("n03", "n04"), ("n04", "n08")]
    hops = [Hop(i, 0.0, *way, "Walk", True, i + 1) for i, way in enumerate(ways)]

    edges = still(overlay, hops, layout="circle").to_pyvis().edges

    curves = {edge["id"]: edge["smooth"] for edge in edges if "smooth" in edge}
    # The same turn takes opposite arrows to opposite sides.
    clockwise = {"enabled": True, "type": "curvedCW", "roundness": 0.2}
    assert curves == {"step-1": clockwise, "step-2": clockwise}


def test_pyvis_warns_of_messages_that_it_lacks(overlay, caplog):
    hops = [Hop(i, 0.0, "n04", "n03", "Ping", True, i + 1) for i in range(2001)]

    still(overlay, hops, layout="circle").to_pyvis()

    assert "only 2,000 of the route's 2,001 messages" in caplog.text


def test_pyvis_warns_of_links_that_a_scene_has_only_counted(caplog):
    graph = nx.DiGraph()
    graph.add_nodes_from("abc", quantities={"degree": 2})

    still(graph).to_pyvis()

    assert "only 0 of 6 links" in caplog.text


def test_resources_from_another_host_are_refused(overlay):
    network = still(overlay).to_pyvis()
    network.cdn_resources = "remote"

    with pytest.raises(LocalProtocolError, match="cdn_resources='remote'"):
        network.generate_html()


@pytest.mark.parametrize(("ttl", "is_numbered"), [(1, True), (7, False)])
def test_only_a_short_route_is_numbered(ttl, is_numbered):
    cluster = Cluster(Flooding, 32, carrier="virtual", seed=1)
    with cluster, watch(cluster.wait_ready(), where="still") as view:
        cluster[3].search("song", ttl=ttl)
        route = [edge for edge in view.to_pyvis().edges if "arrows" in edge]

    assert {bool(edge["label"]) for edge in route} == {is_numbered}


def test_the_leaves_of_a_tree_are_not_exported_in_one_row():
    cluster = Cluster(Kademlia, 16, carrier="virtual", seed=1, converged=True)
    with cluster, watch(cluster.wait_ready(), where="still") as view:
        cluster[3].put(b"song")
        heights = {node["y"] for node in view.to_pyvis().nodes}

    assert len(heights) >= 8


@pytest.mark.browser
@pytest.mark.slow
def test_a_restyled_pyvis_page_works_offline(overlay, lookup, visitor, tmp_path):
    network = watch(overlay, lookup).to_pyvis()
    network.get_node("n04")["shape"] = "star"
    network.show(str(tmp_path / "route.html"))

    visitor.tab.context.set_offline(True)
    visitor.tab.goto((tmp_path / "route.html").as_uri())

    assert visitor.tab.evaluate("network.body.nodes.n04.options.shape") == "star"
    assert visitor.hosts() == set()
    assert visitor.errors == []


@pytest.mark.parametrize("form", ["graphml", "gexf"])
def test_a_plain_graph_is_written_and_read_back(form, tmp_path):
    with Cluster(Chord, 6, carrier="virtual", seed=1) as cluster:
        graph = cluster.wait_ready().graph()
        plain = cluster.graph(plain=True)

    getattr(nx, f"write_{form}")(plain, tmp_path / "overlay")
    read = getattr(nx, f"read_{form}")(tmp_path / "overlay")

    for name, node_id in graph.nodes.data("id"):
        assert int(read.nodes[name]["hex_id"], 16) == node_id
    for source, target, kinds in graph.edges.data("kinds"):
        assert tuple(read.edges[source, target]["kinds"].split(",")) == kinds


def test_no_arrow_of_a_pyvis_page_hides_another():
    with Cluster(Chord, 10, carrier="virtual", seed=3) as cluster:
        view = watch(cluster.wait_ready(), where="still", show=False)
        cluster.link(loss=0.25)
        cluster[3].put(b"hello")
        cluster.advance(20)
        edges = view.to_pyvis().edges

    steps = [x for x in edges if x["id"].startswith("step-") and not x.get("hidden")]
    assert len({(x["from"], x["to"]) for x in steps}) < len(steps)
    assert len({(x["from"], x["to"], str(x.get("smooth"))) for x in steps}) == len(
        steps
    )
