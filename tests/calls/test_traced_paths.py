"""A path from the trace says no more than its events prove."""

import networkx as nx
import pytest

from p2pkit import protocols, still
from p2pkit.core import Finished, Heard, Message, MsgpackCodec, Protocol, Record
from p2pkit.observe.paths import hops_of
from tests.calls.summaries import final_report, watched

NAMES = {(f"10.0.0.{number}", 7000): f"n{number}" for number in range(5)}


def receipts(*visits, hops=None):
    """Return the events of (node, sender) pairs, whose senders have temporary ports."""
    return [
        Record(
            float(order),
            f"n{node}",
            Heard(
                b"id",
                None if sender is None else (f"10.0.0.{sender}", 50_000 + order),
                hops[order] if hops else 0,
            ),
        )
        for order, (node, sender) in enumerate(visits)
    ]


@pytest.mark.parametrize(
    ("visits", "depths", "are_exact"),
    [
        ([(0, None), (1, 0), (2, 0), (3, 1)], [1, 1, 2], [True] * 3),
        ([(0, None), (1, 0), (0, 1), (2, 0)], [1, 3], [True] * 2),  # a step back
        ([(0, None), (1, 0), (2, 0), (0, 1), (3, 0)], [1, 1, 1], [True, True, False]),
        ([(0, None), (2, 1), (3, 2)], [2, 3], [False] * 2),  # a silent relay
    ],
)
def test_a_depth_is_exact_only_if_the_receipts_prove_it(visits, depths, are_exact):
    hops = hops_of(b"id", receipts(*visits), NAMES)

    assert [hop.depth for hop in hops] == depths
    assert [hop.is_exact for hop in hops] == are_exact
    assert {hop.source for hop in hops} <= set(NAMES.values())


def test_a_multicast_keeps_its_counts_if_all_name_the_publisher():
    trace = receipts((0, None), (2, 0), (3, 0), hops=[0, 2, 3])

    assert [hop.depth for hop in hops_of(b"id", trace, NAMES)] == [2, 3]


def test_a_temporary_port_on_a_shared_host_is_no_node():
    names = {("10.0.0.0", 7000 + number): f"n{number}" for number in range(3)}

    hops = hops_of(b"id", receipts((0, None), (1, 0), (2, 0)), names)

    assert [(hop.source, hop.is_exact) for hop in hops] == [("", False)] * 2


def test_an_id_that_is_used_again_means_the_latest_broadcast():
    trace = receipts((0, None), (1, 0), (4, None), (2, 1), (3, 4))

    assert [hop.target for hop in hops_of(b"id", trace, NAMES)] == ["n3"]
    assert [hop.target for hop in hops_of(trace[0], trace, NAMES)] == ["n1", "n2"]


def test_a_multicast_starts_at_a_publisher_that_does_not_subscribe():
    with watched(protocols.Plumtree, 16) as cluster:
        cluster[9].subscribe("news")
        message = cluster[0].multicast("news", b"hello")
        followed = final_report(cluster).summary
        sentence = repr(still(cluster, path=message))

    assert f"n00's message reached 15 of 15 others in {followed.hops} hops" in sentence


def test_a_lookup_has_only_asked_the_peers_that_did_not_answer():
    with watched(protocols.Kademlia, 10, k=2) as cluster:
        key = cluster[0].put(b"hello")
        holders = [node for node in cluster if key in node.inspect()["items"]]
        reader = next(node for node in cluster if node not in holders)
        cluster.kill(holders[0].name)
        reader.get(key)
        record = [x for x in cluster.trace.of(Finished) if x.event.verb == "get"][-1]
        sentence = repr(still(cluster, path=record))

    assert f"lookup for get asked {len(record.event.steps)} of 9 others" in sentence
    assert "reached" not in sentence


class News(Message, frozen=True):
    pass


class Flood(Protocol):
    codec = MsgpackCodec(News)
    has_seen = False

    def publish(self):
        self.receive(None, News())

    def receive(self, sender, news):
        if not self.has_seen:
            self.has_seen = True
            for peer in self.contacts:
                self.ctx.send(peer, news)


def test_a_flood_that_overflows_the_log_is_no_storm(monkeypatch):
    monkeypatch.setattr("p2pkit.calls.following.MAX_MESSAGES", 3_400)
    with watched(Flood, 60, topology=nx.complete_graph(60)) as cluster:
        cluster[0].publish()
        cluster.advance(1)
        summary = final_report(cluster).summary

    assert summary.is_lower_bound
    assert not summary.is_storm
