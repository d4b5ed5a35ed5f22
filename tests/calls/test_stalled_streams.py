"""What a summary says of a message on a stream that a partition has stalled."""

import pytest

from p2pkit import watch
from p2pkit.faults import Isolate, OneWayCut
from p2pkit.protocols import Gnutella
from p2pkit.scenes.director import director
from p2pkit.view.model.route import route_of
from tests.calls.summaries import Pusher, connect, final_report, watched

ON_SOCKETS = pytest.param(
    {"processes": 2}, marks=[pytest.mark.sockets, pytest.mark.slow]
)


@pytest.mark.parametrize("options", [{}, ON_SOCKETS])
def test_a_message_is_held_back_until_it_arrives_after_the_partition(options):
    with watched(Pusher, 3, **options) as cluster:
        connect(cluster, 0, 1)
        with cluster.partition([[0], [1, 2]]):
            cluster[0].push(1)
            during = director(cluster).latest_report()
        after = final_report(cluster)

    assert "1 of 1 message is held back (partition)" in during.summary.sentence
    assert [arrow.role for arrow in route_of(during.summary).arrows] == ["lost"]
    assert not during.hops[0].ok
    late = "1 of 2 messages was held back (partition) and arrived late"
    assert late in after.summary.sentence
    assert "is held back" not in after.summary.sentence
    assert [arrow.role for arrow in route_of(after.summary).arrows] == ["useful"]
    assert after.hops[0].ok


def test_a_failed_search_still_names_the_partition_after_it_has_healed():
    with watched(Gnutella, 6) as cluster:
        cluster[4].share("song", b"la")
        with cluster.partition([range(3), range(3, 6)]):
            assert not cluster[0].search("song")
            during = director(cluster).latest_report().summary
        after = final_report(cluster).summary

    held = sum(bool(message.held_by) for message in during.messages)
    late = f"{held} of {len(after.messages)} messages were held back (partition) and"
    assert after.reached == 5
    assert late in after.sentence


def test_a_message_is_lost_to_the_partition_that_broke_its_stream():
    with watched(Pusher, 3) as cluster:
        connect(cluster, 0, 1)
        with cluster.partition([[0], [1, 2]]):
            cluster[0].push(1)
            cluster.advance(40)
        report = final_report(cluster)

    assert "1 of 1 message was lost (partition)" in report.summary.sentence
    assert report.hops[0].caption.endswith("it is lost (partition)")


def test_a_partition_does_not_hold_what_left_before_it_or_stays_on_one_side():
    with watched(Pusher, 3) as cluster:
        connect(cluster, 0, 1)
        cluster.partition([[0, 1], [2]])
        cluster[0].push(1, "last")
        cluster.partition([[0], [1, 2]])
        in_flight = director(cluster).latest_report().summary

        assert in_flight.reached == 0
        assert "partition" not in in_flight.sentence
        assert final_report(cluster).summary.reached == 1


@pytest.mark.parametrize(
    ("rule_for", "held"),
    [
        (Isolate, ["isolated"]),
        (lambda server: OneWayCut(None, server), ["one-way partition"]),
        (lambda server: OneWayCut(server, None), ["", "one-way partition"]),
    ],
)
def test_other_cuts_hold_only_the_direction_that_they_block(rule_for, held):
    with watched(Pusher, 3) as cluster:
        connect(cluster, 0, 1)
        cluster.faults(rule_for([cluster[1].address]))
        cluster[0].push(1)
        cluster.advance(1)
        summary = director(cluster).latest_report().summary

    assert [message.held_by for message in summary.messages] == held


def test_the_figure_counts_held_messages_as_the_sentence_does():
    with watched(Gnutella, 6) as cluster, watch(cluster, where="still") as view:
        cluster.partition([range(3), range(3, 6)])
        cluster[0].search("song")
        svg = view.still().svg()
        summary = director(cluster).latest_report().summary

    held = sum(sent.hop == 1 and sent.target >= "n03" for sent in summary.forward)
    assert f"{held} held back" in svg
    assert "in flight" not in svg
    assert 'data-role="lost"' in svg
