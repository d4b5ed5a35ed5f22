"""The summary of a call agrees with a capture, and says no more than is certain."""

import re
from collections import Counter
from itertools import pairwise

import pytest

from p2pkit import Cluster, protocols, textbook
from p2pkit.calls.path_summary import summary_of_path
from p2pkit.calls.steps import broadcast_of
from p2pkit.core import Finished, Heard, Message, MsgpackCodec, P2PError, Protocol
from p2pkit.observe.paths import hops_of, labels
from p2pkit.scenes.director import director
from tests.calls.summaries import final_report, watched
from tests.support.capturing import packets_in


def numbers_in(summary, pattern):
    return tuple(map(int, re.search(pattern, summary.sentence).groups()))


class BusyFlooding(textbook.Flooding):
    """Also floods queries of its own, from a timer."""

    def chatter(self):
        self.spawn(self.search("noise", wait_s=0.1))
        self.ctx.after(0.1, self.chatter)


@pytest.mark.sockets
@pytest.mark.slow
def test_the_sentence_and_the_bar_agree_with_a_capture_amid_other_floods():
    with Cluster(BusyFlooding, 10, 2, seed=7, progress="none") as cluster:
        cluster.wait_ready().link(latency=0.02)
        cluster[8].share("song")
        cluster[0].chatter()
        with cluster.capture() as packets, cluster.frames():
            second = cluster.begin(5, "search", "song", wait_s=1.0)
            [hit] = cluster[3].search("song", wait_s=2.0)
            summary = final_report(cluster).summary
        frames = packets_in(packets.path)
        own_ip, own_port = cluster[3].address

    ours = [frame for frame in frames if hit.id in frame]
    hits = [frame for frame in ours if b"QueryHit" in frame]
    queries = [frame for frame in ours if frame not in hits]
    targets = {
        (".".join(map(str, x[30:34])), int.from_bytes(x[36:38])) for x in queries
    }
    reached = len(targets - {(own_ip, own_port)})
    wasted = len(queries) - reached
    assert any(second.result()[0].id in frame for frame in frames)
    assert any(b"noise" in frame for frame in frames)
    assert summary.sentence.startswith("n03's search reached")
    assert "; it returned 1 result from n08 " in summary.sentence
    assert numbers_in(summary, r"\(hop (\d+)\)") == (len(hits),)
    assert numbers_in(summary, r"reached (\d+) of (\d+) others") == (reached, 9)
    assert numbers_in(summary, r"(\d+) of (\d+) Query .* wasted") == (
        wasted,
        len(queries),
    )
    query_bytes = len(queries[0]) - 42
    assert summary.cost.parts == {
        "useful": reached * query_bytes + sum(len(hit) - 42 for hit in hits),
        "protocol overhead": 0,
        "waste": wasted * query_bytes,
        "unclassified": 0,
        "headers": 42 * len(ours),
    }
    assert (summary.cost.packets, summary.cost.wire_bytes) == (
        len(ours),
        sum(map(len, ours)),
    )


@pytest.mark.parametrize("package", [textbook, protocols], ids=["listing", "full"])
@pytest.mark.parametrize("name", ["Kademlia", "Chord"])
def test_a_get_names_a_node_that_holds_the_value(package, name):
    with watched(getattr(package, name), 14) as cluster:
        with cluster.messages() as window:
            key = cluster[0].put(b"long " * 150)
            cluster.advance(1)
        holders = {x.target for x in window.flights if x.kind in ("Put", "Store")}
        reader = next(node for node in cluster[1:] if node.name not in holders)
        reader.get(key)
        report = final_report(cluster)

    summary = report.summary
    way = [message for message in summary.messages if message.leads]
    assert (summary.shape, summary.origin, summary.key) == ("lookup", reader.name, key)
    assert summary.result.startswith("“long long")
    assert way[-1].target == summary.finders[0]
    assert set(summary.finders) <= holders | {"n00"}
    assert [message.hop for message in way] == list(range(1, len(way) + 1))
    assert not any(" sends " in hop.caption for hop in report.hops)


def test_a_failed_lookup_has_its_error_and_its_timeouts():
    with watched(textbook.Kademlia, 4) as cluster:
        cluster.link(loss=1.0)
        with pytest.raises(P2PError):
            cluster[1].get(5)

        assert final_report(cluster).summary.sentence == (
            "n01's get reached 0 of 3 others; 3 of 3 messages were lost (packet loss); "
            "it failed after 2 s (no peer answered: try later)."
        )


@pytest.mark.parametrize("kind", [textbook.Rumor, protocols.Rumor])
@pytest.mark.parametrize(("round_s", "outage_s"), [(0.2, 0.5), (1.6, 0)])
def test_a_rumor_is_followed_across_a_timeout_or_slow_rounds(kind, round_s, outage_s):
    with watched(kind, 5, round_s=round_s, k=1) as cluster:
        cluster.link(loss=1.0)
        with cluster.messages() as window:
            cluster[3].publish(b"news")
            cluster.advance(outage_s)
            cluster.link(loss=0.0)
            summary = final_report(cluster).summary
            cluster.advance(30)

    new = len(cluster.trace.of(Heard)) - 1
    tells = [flight for flight in window.flights if flight.kind == "Tell"]
    lost = sum(flight.heard_s is None for flight in tells)
    roles = Counter(message.role for message in summary.forward)
    assert new > 0
    assert roles == Counter(useful=new, wasted=len(tells) - new - lost, lost=lost)


def test_each_walker_is_a_lane_whose_hops_are_its_steps():
    with watched(textbook.RandomWalk, 8) as cluster:
        cluster[3].search("absent", walkers=3, ttl=6)
        summary = final_report(cluster).summary

    assert (summary.shape, summary.result, summary.finders) == (
        "passed",
        "no results",
        [],
    )
    assert [hop.messages for hop in summary.by_hop] == [3] * 6


class Shout(Message, frozen=True):
    pass


class Shouter(Protocol):
    """Floods once, and emits no event."""

    codec = MsgpackCodec(Shout)
    has_shouted = False

    def shout(self):
        if not self.has_shouted:
            self.has_shouted = True
            for peer in self.contacts:
                self.ctx.send(peer, Shout())

    def receive(self, sender, message):
        self.shout()


def test_nothing_is_wasted_unless_the_class_says_so():
    with watched(Shouter, 5, topology="ring") as cluster:
        cluster.link(latency=0.01)
        cluster[0].shout()
        summary = final_report(cluster).summary

    known = {part for part, size_bytes in summary.cost.parts.items() if size_bytes}
    assert known == {"unclassified", "headers"}
    assert summary.sentence == (
        "n00's shout reached 4 of 4 others in 2 hops; 6 of 10 Shout messages "
        "went to a node already reached."
    )


def test_echoes_add_no_hop_to_the_reach():
    class Echo(Shouter):
        def receive(self, sender, message):
            if not self.has_shouted:
                self.ctx.send(sender, message)

    with watched(Echo, 3, topology="ring") as cluster:
        cluster[0].shout()

        assert (
            "reached 2 of 2 others in 1 hop." in final_report(cluster).summary.sentence
        )


class PeriodicShouter(Shouter):
    """Passes a shout on in its next round."""

    has_heard = False

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self._round()

    def _round(self):
        if self.has_heard:
            self.shout()
        self.ctx.after(0.2, self._round)

    def receive(self, sender, message):
        self.has_heard = True


def test_the_reach_of_periodic_gossip_without_events_is_a_lower_bound():
    with watched(PeriodicShouter, 5, topology="ring") as cluster:
        cluster[0].shout()
        summary = final_report(cluster).summary

    assert summary.sentence.startswith(
        "n00's shout reached at least 2 of 4 others in 1 hop. "
        "Not counted: messages of the timer _round ("
    )


class Relay(PeriodicShouter):
    """Passes a shout to one peer, at once or in its next round."""

    def pass_on(self, peer, is_at_once=False):
        self._next = tuple(peer)
        self._is_at_once = is_at_once

    def shout(self):
        self.has_heard = False
        self.ctx.send(self._next, Shout())

    def receive(self, sender, message):
        self.has_heard = hasattr(self, "_next")
        if self.has_heard and self._is_at_once:
            self.shout()


@pytest.mark.parametrize("line", [(0, 1, 2, 3), (3, 2, 1, 0)])
def test_a_round_that_may_carry_on_a_relayed_message_is_named(line):
    with watched(Relay, 4) as cluster:
        for sender, receiver in pairwise(line):
            cluster[sender].pass_on(cluster[receiver].address, sender == line[1])
        cluster[line[0]].shout()
        summary = final_report(cluster).summary

    assert "Not counted: messages of the timer _round" in summary.sentence
    assert summary.is_lower_bound


@pytest.mark.sockets
def test_a_copy_to_a_dead_node_is_lost_although_the_cluster_closes_at_once():
    with watched(Shouter, 3, topology="ring", processes=1) as cluster:
        cluster.kill([1, 2])
        cluster[0].shout()

    summary = director(cluster).latest_report().summary
    assert [message.role for message in summary.messages] == ["lost", "lost"]


class Question(Message, frozen=True):
    pass


class Reply(Message, frozen=True):
    pass


class Canvasser(Protocol):
    """Asks one peer after the other."""

    codec = MsgpackCodec(Question, Reply)

    def canvass(self, peers):
        self._peers = list(peers)
        self.ctx.send(tuple(self._peers.pop()), Question())

    def receive(self, sender, message):
        if isinstance(message, Question):
            self.ctx.send(sender, Reply())
        elif self._peers:
            self.canvass(self._peers)


def test_a_question_to_one_peer_after_the_other_is_not_passed_along():
    with watched(Canvasser, 4) as cluster:
        cluster[0].canvass(cluster.addresses[1:])
        summary = final_report(cluster).summary

    assert summary.shape != "passed"


def test_an_error_names_nodes_and_keeps_foreign_addresses():
    class Complainer(Shouter):
        async def complain(self):
            self.shout()
            host, port = self.contacts[0]
            raise P2PError(f"{host}:{port} and 127.0.0.1:9 are silent")

    with watched(Complainer, 2) as cluster:
        with pytest.raises(P2PError):
            cluster[0].complain()
        summary = final_report(cluster).summary

    assert summary.sentence.endswith("failed (n01 and 127.0.0.1:9 are silent).")


def test_a_peer_that_was_asked_again_in_vain_is_named():
    with watched(protocols.Kademlia, 4) as cluster:
        cluster.kill(2)
        cluster[1].get(5)

        assert " lost (n02 is down); " in final_report(cluster).summary.sentence


def summary_from_trace(cluster, path):
    hops = hops_of(path, cluster.trace, labels(cluster.snapshot()))
    return summary_of_path(path, hops, len(cluster))


def test_a_traced_lookup_has_the_hops_of_the_followed_one():
    with watched(protocols.Kademlia, 16, k=2) as cluster:
        cluster[3].lookup(cluster[3].id ^ 2**159)
        record = director(cluster).latest_report().lookup
        assert record in cluster.trace.of(Finished)
        traced = summary_from_trace(cluster, record)

        assert traced.by_hop == final_report(cluster).summary.by_hop != []


def test_a_traced_search_without_a_hit_has_its_own_query_amid_others():
    with watched(textbook.Flooding, 8) as cluster:
        searches = [cluster.begin(index, "search", "absent") for index in (1, 3, 5)]
        for search in searches:
            search.result()
        records = cluster.trace.of(Finished)
        *_, ended = (record for record in records if record.node == "n03")
        traced = summary_from_trace(cluster, broadcast_of(ended, list(cluster.trace)))

    assert traced.sentence.startswith("n03's message reached 7 of 7 others")


def test_a_traced_flood_and_a_window_claim_neither_waste_nor_cost():
    with watched(textbook.Flooding, 8) as cluster:
        with cluster.messages() as window:
            cluster[3].search("absent")
        traced = summary_from_trace(cluster, cluster.trace.of(Heard)[0])
        seen = summary_from_trace(cluster, window)

    assert re.fullmatch(
        r"n03's message reached 7 of 7 others in \d hops?\.", traced.sentence
    )
    assert seen.sentence == f"{len(window)} steps among 8 nodes."
    assert traced.cost.parts == seen.cost.parts == {}
