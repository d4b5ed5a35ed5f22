"""Which of the calls from Python a watched cluster follows, and for how long."""

import pytest

from p2pkit.cluster.control import operations
from p2pkit.core import Heard
from p2pkit.protocols import Dynamo
from p2pkit.scenes.director import director
from p2pkit.textbook import Chord, Kademlia, Rumor
from tests.calls.summaries import final_report, watched

BACKENDS = [{}, pytest.param({"processes": 2}, marks=pytest.mark.sockets)]


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    """Keep a slow machine from ending a loop."""
    monkeypatch.setattr(operations, "PAUSE_S", 1e9)


def shown(cluster):
    summary = director(cluster).latest_report().summary
    return summary.origin, summary.title


@pytest.mark.parametrize("backend", BACKENDS)
def test_the_last_call_replaces_an_action_and_a_loop_and_outlives_close(backend):
    with watched(Kademlia, 6, **backend) as cluster:
        director(cluster).act("lookup", 1)
        for number in range(20):
            cluster[2].put(bytes([number]))
        cluster[4].get(5)

    summary = director(cluster).latest_report().summary
    assert summary.sentence.startswith("n04's get reached 5 of 5 others")
    assert "; it returned nothing after " in summary.sentence
    assert (summary.cost.packets, summary.is_complete) == (10, True)


def test_a_long_record_is_shortened_to_its_first_field():
    with watched(Dynamo, 4) as cluster:
        cluster[0].put(b"cart", b"tea")
        cluster[1].get(b"cart")
        summary = final_report(cluster).summary

    assert summary.result == "Reading(values=(b'tea',), …)"


def test_calls_that_send_nothing_do_not_interrupt_a_rumor():
    with watched(Rumor, 100) as cluster:
        rumor = cluster[3].publish(b"news")
        with pytest.raises(TypeError):
            cluster[4].publish()
        for node in cluster:
            node.knows(rumor)
            cluster.advance(0.02)
        cluster.frames().close()
        summary = final_report(cluster).summary

    reached = len(cluster.trace.of(Heard)) - 1
    assert summary.sentence.startswith(f"n03's publish reached {reached} of 99 others")


@pytest.mark.parametrize("is_batch", [False, True])
def test_a_loop_shows_one_of_its_calls_and_stops_the_log(is_batch):
    calls = [(2, "lookup", (key,)) for key in range(1, 80)]
    with watched(Kademlia, 6) as cluster:
        cluster.link(latency=0.001)
        if is_batch:
            cluster.call_many(calls)
        else:
            for call in calls:
                cluster.call(*call)
        assert cluster.run.carrier.simulation.tap is None
        summary = final_report(cluster).summary
        cluster[3].lookup(1)
        assert shown(cluster) == ("n03", "lookup")

    assert len(summary.messages) == 10
    assert [message.role for message in summary.forward] == ["useful"] * 5


@pytest.mark.parametrize("calls", [4, 5])
def test_the_sentence_says_when_later_calls_are_left_out(calls):
    with watched(Kademlia, 6) as cluster:
        for node in cluster[:calls]:
            node.lookup(1)
        summary = final_report(cluster).summary

    assert summary.origin == "n03"
    assert ("Later calls" in summary.sentence) == (calls == 5)


@pytest.mark.parametrize(("fault", "args"), [("kill", [0]), ("cut_link", [0, 5])])
def test_the_call_after_a_fault_replaces_a_loop(fault, args):
    with watched(Kademlia, 6) as cluster:
        for node in cluster:
            node.lookup(1)
        getattr(cluster, fault)(*args)
        cluster[5].lookup(1)
        summary = final_report(cluster).summary

    assert summary.origin == "n05"
    assert "; 1 of 9 messages was lost" in summary.sentence


def test_the_log_ends_although_nobody_reads_it():
    with watched(Chord, 4) as cluster:
        cluster[1].put(b"tea")
        assert cluster.run.carrier.simulation.tap is not None
        cluster.advance(70)

        assert cluster.run.carrier.simulation.tap is None
        assert shown(cluster) == ("n01", "put")


def test_an_unwatched_call_leaves_no_stale_summary():
    with watched(Kademlia, 4) as cluster:
        cluster[1].lookup(1)
        cluster.run.watching.operations.viewers.clear()
        assert shown(cluster) == ("n01", "lookup")
        cluster[2].lookup(1)

        assert director(cluster).latest_report() is None


@pytest.mark.slow
@pytest.mark.sockets
def test_a_call_from_a_callback_does_not_wait_for_its_own_thread(monkeypatch):
    monkeypatch.setattr(operations, "REPLY_TIMEOUT_S", 60.0)
    with watched(Kademlia, 3, processes=1) as cluster:
        cluster.link(latency=0.05)
        calls = [(0, "lookup", (1,)), (1, "lookup", (1,))]

        assert all(cluster.call_many(calls, in_flight=1, timeout_s=30))


def test_following_calls_does_not_change_a_run():
    digests = set()
    for is_followed in False, True:
        with watched(Chord, 6) as cluster:
            if not is_followed:
                cluster.run.watching.operations.viewers.clear()
            cluster.link(loss=0.05)
            cluster.call_many([(1, "put", (b"tea",))] * 20, 2, return_errors=True)
            cluster.begin(2, "get", 5)
            cluster.advance(6)
            assert bool(director(cluster).latest_report()) == is_followed
            digests.add((cluster.run.carrier.state(), cluster.trace.digest()))

    assert len(digests) == 1


class Announcer(Rumor):
    def announce(self, text):
        self.publish(text)


@pytest.mark.parametrize("backend", BACKENDS)
def test_a_call_that_only_sends_lacks_the_words_of_a_failed_get(backend):
    with watched(Announcer, 6, **backend) as cluster:
        cluster[2].announce(b"storm")
        sentence = final_report(cluster).summary.sentence

    assert sentence.startswith("n02's announce reached ")
    assert "returned" not in sentence
