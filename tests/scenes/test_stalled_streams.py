"""What a story says of a message on a stream that a partition has stalled."""

import pytest

from p2pkit.scenes.director import director
from p2pkit.view.model.route import route_of
from tests.scenes.stories import Pusher, connect, final_report, watched

pytestmark = pytest.mark.usefixtures("classes_by_value")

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

    assert "1 of 1 message is held back (partition)" in during.story.sentence
    assert [arrow.role for arrow in route_of(during.story).arrows] == ["lost"]
    assert not during.hops[0].ok
    assert "partition" not in after.story.sentence
    assert [arrow.role for arrow in route_of(after.story).arrows] == ["useful"]
    assert after.hops[0].ok


def test_a_message_is_lost_to_the_partition_that_broke_its_stream():
    with watched(Pusher, 3) as cluster:
        connect(cluster, 0, 1)
        with cluster.partition([[0], [1, 2]]):
            cluster[0].push(1)
            cluster.advance(40)
        report = final_report(cluster)

    assert "1 of 1 message was lost (partition)" in report.story.sentence
    assert report.hops[0].caption.endswith("it is lost (partition)")


def test_a_partition_does_not_hold_what_left_before_it_or_stays_on_one_side():
    with watched(Pusher, 3) as cluster:
        connect(cluster, 0, 1)
        cluster.partition([[0, 1], [2]])
        cluster[0].push(1, "last")
        cluster.partition([[0], [1, 2]])
        in_flight = director(cluster).latest_report().story

        assert in_flight.reached == 0
        assert "partition" not in in_flight.sentence
        assert final_report(cluster).story.reached == 1
