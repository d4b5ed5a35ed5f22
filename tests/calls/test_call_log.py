"""What belongs to a call and when it has ended, beyond the generated programs."""

import re
from random import Random

import pytest

from p2pkit import Cluster, measure_cost, watch
from p2pkit.calls import following
from p2pkit.cluster.control import operations
from p2pkit.cluster.injection.schedule import Step
from p2pkit.cluster.telemetry import causes
from p2pkit.core import (
    Id,
    Message,
    MsgpackCodec,
    Operation,
    Protocol,
    Reply,
    Request,
    topologies,
)
from p2pkit.core.description import Description
from p2pkit.faults import Bandwidth
from p2pkit.protocols import BitTorrent, Ipfs, Kademlia
from p2pkit.scenes.director import director
from p2pkit.textbook import RandomWalk
from tests.calls.summaries import Pusher, connect, final_report, watched


class Token(Message, frozen=True):
    text: str = ""


class Ask(Request, frozen=True):
    pass


class Block(Reply, frozen=True):
    data: bytes


class Node(Protocol):
    codec = MsgpackCodec(Token, Ask, Block, max_bytes=9000)

    def later(self, delay_s):
        self.ctx.after(delay_s, self.now)

    def now(self):
        self.ctx.send(self.contacts[0], Token())

    def forever(self):
        self.now()
        self.ctx.after(7, self.forever)

    def now_and_later(self, delay_s):
        self.now()
        self.later(delay_s)

    async def plain(self, key):
        for peer in self.contacts:
            block = await self.ask(peer, Ask())
        return len(block.data)

    async def annotated(self, key: Id):
        return await self.plain(key)

    def receive(self, sender, message):
        return Block(bytes(4000)) if isinstance(message, Ask) else None


def summary_now(cluster):
    return director(cluster).latest_report().summary


def test_a_quick_call_has_ended_when_it_returns_and_a_slow_one_says_so_far():
    with watched(Node, 3) as cluster:
        cluster[0].plain(1)
        assert summary_now(cluster).is_complete
        cluster[0].now_and_later(40)
        for _ in range(4):
            cluster.advance(9)
            assert "so far" in summary_now(cluster).sentence
        summary = final_report(cluster).summary

    assert (len(summary.messages), summary.notes) == (2, [])


def test_a_call_that_first_sends_from_a_timer_is_drawn():
    with watched(Node, 2) as cluster:
        cluster[0].later(25)
        cluster.advance(26)

        assert summary_now(cluster).sentence.startswith("n00's later reached 1 of 1")


def test_a_timer_beyond_the_time_limit_is_not_awaited():
    with watched(Node, 2) as cluster:
        cluster[0].now_and_later(3600)
        cluster.advance(0.1)
        summary = summary_now(cluster)

    assert (summary.is_complete, summary.is_lower_bound) == (True, False)


@pytest.mark.parametrize("is_read", [True, False])
def test_an_endless_call_is_a_lower_bound_however_often_it_is_read(is_read):
    with watched(Node, 2) as cluster:
        cluster[0].forever()
        cluster.advance(0 if is_read else 100)
        summary = final_report(cluster).summary

    assert summary.is_lower_bound
    assert len(summary.messages) == 9
    assert summary.sentence.endswith("It was still active at the time limit.")


def test_a_paused_node_holds_its_messages_until_it_resumes():
    with watched(Node, 2) as cluster:
        cluster.pause(1)
        cluster[0].now()
        cluster.advance(20)
        assert (
            "so far; n01 is paused and holds 1 message" in summary_now(cluster).sentence
        )
        cluster.resume(1)
        summary = final_report(cluster).summary

    assert summary.sentence == "n00's now reached 1 of 1 other in 1 hop."


def test_a_call_does_not_wait_for_the_retries_of_a_peer_that_it_found_dead():
    with watched(Kademlia, 8) as cluster:
        cluster.kill(3)
        began_s = cluster.now()
        cluster[0].put(b"value")
        summary = final_report(cluster).summary

        assert cluster.now() < began_s + 10
    assert (summary.down, summary.notes) == (["n03"], [])


def test_a_sleep_that_has_lost_its_race_is_not_awaited():
    with watched(RandomWalk, 4) as cluster:
        cluster[2].share("song")
        began_s = cluster.now()
        assert cluster[0].search("song", walkers=1, wait_s=30)
        final_report(cluster)

        assert cluster.now() < began_s + 2


def test_a_key_chooses_only_the_layout():
    with watched(Node, 6) as cluster:
        summaries = []
        for method in cluster[0].plain, cluster[0].annotated:
            method(7)
            summaries.append(final_report(cluster).summary)

    plain, annotated = (summary.sentence.split(maxsplit=2)[2] for summary in summaries)
    assert [summary.key for summary in summaries] == [None, 7]
    assert plain == annotated
    assert plain == "reached 5 of 5 others in 5 hops; it returned 4000 after 100 ms."


class Echo(Protocol):
    """Uses one class of message for the way out and the way back."""

    codec = MsgpackCodec(Token)
    depth = None

    def count(self):
        self.receive(None, Token())

    def receive(self, sender, message):
        if self.depth is None:
            self.depth, self._parent = len(message.text), sender
            self._others = [peer for peer in self.contacts if peer != sender]
            for peer in self._others:
                self.ctx.send(peer, Token(message.text + "x"))
        else:
            self._others.remove(sender)
        if not self._others and self._parent:
            self.ctx.send(self._parent, Token())


def test_the_way_back_of_an_echo_adds_no_row():
    with watched(Echo, 16, topology=topologies.regular(16, 4, 1)) as cluster:
        cluster[0].count()
        summary = final_report(cluster).summary
        depth = max(node.inspect()["depth"] for node in cluster)

    assert summary.hops == depth
    assert summary.by_hop[-1].hop <= depth + 1


class Queued(Node):
    def bootstrap(self, contacts):
        self.spawn(self._work())
        return super().bootstrap(contacts)

    async def _work(self):
        self._wanted = Operation("work")
        await self._wanted
        self.now()

    def submit(self):
        self.now()
        self._wanted.finish(None)


def test_work_that_a_call_hands_to_a_background_method_makes_a_lower_bound():
    with watched(Queued, 2) as cluster:
        cluster[0].submit()
        summary = final_report(cluster).summary

    assert (len(summary.messages), summary.is_lower_bound) == (1, True)


class Granted(Node):
    """Its call ends on a message that another node's call sends."""

    def wait(self):
        self.now()
        self._granted = Operation("wait")
        return self._granted

    def receive(self, sender, message):
        if hasattr(self, "_granted"):
            self._granted.finish(None)


def test_a_call_that_another_cause_ends_is_a_lower_bound():
    with watched(Granted, 2) as cluster:
        waiting = cluster.begin(0, "wait")
        cluster.advance(1)
        cluster.run.call(1, "now", (), {})
        waiting.result()

        assert final_report(cluster).summary.is_lower_bound


class Outbox(Node):
    def tick(self):
        self.ctx.after(5, self.tick)

    def queue(self):
        pass

    def read(self):
        return 1


@pytest.mark.sockets
@pytest.mark.slow
def test_a_silent_call_is_exact_unless_a_timer_may_send_for_it():
    with Cluster(Outbox, 2, 1, progress="none").wait_ready() as cluster:
        with measure_cost(cluster) as cost:
            cluster[1].queue()
        bounds = [cost.is_lower_bound]
        cluster[0].tick()  # it may also fetch from the other node
        for call in cluster[0].queue, cluster[0].read, cluster[1].queue:
            with measure_cost(cluster) as cost:
                call()
            bounds.append(cost.is_lower_bound)

    assert bounds == [False, True, True, True]


def test_a_class_says_which_of_its_messages_are_useful():
    class Files(Node):
        description = Description(useful=lambda message: isinstance(message, Block))

    class Broken(Node):
        description = Description(useful=lambda message: message.data)

    summaries = []
    for kind in Node, Files, Broken:
        with watched(kind, 2) as cluster:
            cluster[0].plain(1)
            summaries.append(final_report(cluster).summary)

    unknown, known, broken = (summary.cost.parts for summary in summaries)
    assert (
        unknown["useful"] == unknown["protocol overhead"] == known["unclassified"] == 0
    )
    assert known["useful"] > 4000 > known["protocol overhead"] > 0
    assert summaries[1].finders == ["n01"]
    assert broken["unclassified"] == known["protocol overhead"]
    assert "useful raised AttributeError" in summaries[2].notes[0]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "share", "fetch"),
    [
        (BitTorrent, lambda node, data: node.share("f", data), "fetch"),
        (Ipfs, lambda node, data: node.add(data), "get"),
    ],
)
def test_the_blocks_of_a_download_are_useful_amid_another_one(kind, share, fetch):
    data = Random(1).randbytes(300_000)
    with watched(kind, 3) as cluster:
        link = share(cluster[0], data)
        cluster.run.call(1, fetch, (link,), {})
        assert cluster.call(2, fetch, (link,)) == data
        summary = final_report(cluster).summary

    assert not summary.is_lower_bound
    assert (
        summary.cost.parts["useful"]
        >= len(data)
        > 10 * summary.cost.parts["protocol overhead"]
    )


def test_answered_requests_are_not_lost_however_late():
    with watched(Kademlia, 16, k=3) as cluster:
        key = cluster[3].put(b"hello")
        cluster.link(latency=0.3)
        max(cluster, key=lambda node: node.id ^ key).get(key)
        summary = final_report(cluster).summary

    assert {message.role for message in summary.forward} <= {"useful", "wasted"}
    assert summary.cost.parts["waste"] > 0


class Storm(Protocol):
    codec = MsgpackCodec(Token)

    def shout(self):
        self.receive(None, Token())

    def receive(self, sender, message):
        for peer in self.contacts:
            if peer != sender:
                self.ctx.send(peer, message)


@pytest.mark.parametrize(
    "limit", [(causes, "MAX_ENTRIES"), (following, "MAX_MESSAGES")]
)
def test_a_storm_is_cut_off_and_named(monkeypatch, limit):
    monkeypatch.setattr(*limit, 3000)
    with watched(Storm, 4) as cluster:
        view = watch(cluster, where="still")
        cluster[0].shout()
        cluster.advance(0.115)
        svg = view.still().svg()

    assert "broadcast storm" in svg
    assert re.search(r"at least [\d,]+ bytes", svg)


@pytest.mark.sockets
@pytest.mark.slow
def test_measuring_a_storm_ends_with_a_lower_bound():
    with Cluster(Storm, 4, 1, progress="none") as cluster:
        cluster.wait_ready()
        with measure_cost(cluster, timeout_s=2) as cost:
            cluster[0].shout()

    assert cost.is_lower_bound
    assert len(cost.packets) > 100


class Stuck(Node):
    def spin(self):
        while True:
            pass


@pytest.mark.sockets
@pytest.mark.slow
def test_a_stuck_node_delays_only_the_first_picture(monkeypatch):
    monkeypatch.setattr(operations, "REPLY_TIMEOUT_S", 0.5)
    with Cluster(Stuck, 2, 2, progress="none").wait_ready() as cluster:
        view = watch(cluster, where="still")
        cluster[0].now()
        final_report(cluster)
        cluster.begin(1, "spin")
        while not cluster.run.watching.operations.is_blocked:
            director(cluster).latest_report()
        monkeypatch.setattr(operations, "REPLY_TIMEOUT_S", 600)

        assert "n00's now reached 1 of 1" in repr(view.still())


def test_a_message_is_in_flight_while_its_stream_is_open():
    with watched(Pusher, 2) as cluster:
        connect(cluster, 0, 1)
        cluster.link(bandwidth=Bandwidth(10_000))
        cluster[0].push(20, "x" * 10_000)
        summary = final_report(cluster).summary

    assert len(summary.messages) == 20
    assert "lost" not in summary.sentence
    assert summary.messages[-1].took_s > 19


def test_a_message_is_lost_with_its_stream():
    with watched(Pusher, 2) as cluster:
        connect(cluster, 0, 1)
        cluster.link(latency=0.1)
        cluster[0].push(1)
        cluster.restart(1)
        cluster.advance(2)
        summary = summary_now(cluster)

    assert summary.is_complete
    assert "1 of 1 message was lost" in summary.sentence


@pytest.mark.sockets
@pytest.mark.slow
def test_equal_messages_on_streams_of_one_host_are_not_swapped():
    with watched(Pusher, 3, processes=1, addresses="shared") as cluster:
        connect(cluster, 0, 2)
        connect(cluster, 1, 2)
        Step(0, "slow", (0, 1.0)).begin(cluster.run)
        cluster[0].push(1)
        cluster[1].push(1)
        summary = final_report(cluster).summary

    links = [(message.source, message.target) for message in summary.messages]
    assert links == [("n01", "n02"), ("n02", "n01")]


def test_neither_answers_nor_messages_in_flight_went_to_a_node_already_reached():
    with watched(Pusher, 2) as cluster:
        connect(cluster, 0, 1)
        cluster[0].push(1)
        assert "already reached" not in final_report(cluster).summary.sentence
        cluster.link(bandwidth=Bandwidth(10_000))
        cluster[0].push(20, "x" * 10_000)
        cluster.advance(5.5)

        assert "4 of 20 Token messages went to a node" in summary_now(cluster).sentence
