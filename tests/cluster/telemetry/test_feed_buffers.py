"""Feeds are bounded, paced per reader, and deliver or count every message."""

import threading
import time

import pytest

from p2pkit.cluster.telemetry import reporter as telemetry
from p2pkit.cluster.telemetry.frames import MAX_FRAMES, MAX_MERGED_MARKS, Feed
from p2pkit.core import ClusterError
from p2pkit.observe.frames import Frame, Mark, Scene


def marks(count, at_s):
    return tuple(Mark("message", "n00", "n01", "Ping", at_s) for _ in range(count))


def feed(marks_hz=1e9):
    closed = []
    made = Feed(Frame(number=1, at_s=0.0), marks_hz, closed.append)
    made.closed = closed
    return made


def total_marks(frames):
    return sum(len(one.marks) + one.let_go for one in frames)


def test_initial_frame_is_never_merged():
    one = feed()

    one.push(Frame(number=2, at_s=0.01, marks=marks(1, 0.0)))

    assert [frame.number for frame in one.take(0)] == [1, 2]


def test_frames_close_in_time_are_merged():
    one = feed()
    one.take(0)

    for number in range(10):
        one.push(Frame(number=2 + number, at_s=1 + number * 0.01, let_go=1))

    assert [(f.number, f.let_go) for f in one.take(0)] == [(6, 5), (11, 5)]


@pytest.mark.parametrize("seed", range(5))
def test_unread_feed_stays_bounded_and_loses_no_edge(seed):
    one, truth = feed(), Scene()
    edges = [("n00", f"n{i:02d}", "bucket") for i in range(7)]
    total = 0
    for number in range(2, 3000):
        edge = edges[(number * (seed + 3)) % 7]
        is_there = edge in truth.edges
        frame = Frame(
            number=number,
            at_s=number * 0.06,
            linked=() if is_there else (edge,),
            unlinked=(edge,) if is_there else (),
            marks=marks(3, number * 0.06),
        )
        truth.apply(frame)
        one.push(frame)
        total += 3

    frames = one.take(0)

    assert len(frames) <= MAX_FRAMES
    assert max(len(frame.marks) for frame in frames) <= MAX_MERGED_MARKS
    assert total_marks(frames) == total
    scene = Scene()
    for frame in frames:
        scene.apply(frame)
    assert scene == truth


def test_message_markers_beyond_the_rate_limit_are_counted_but_not_shown():
    one = feed(marks_hz=20)
    one.take(0)

    for number in range(10):
        at_s = 0.1 * (number + 1)
        one.push(Frame(number=2 + number, at_s=at_s, marks=marks(50, at_s)))

    frames = one.take(0)
    assert total_marks(frames) == 500
    assert 0 < sum(len(frame.marks) for frame in frames) <= 21


def test_blocking_feed_read_returns_on_the_first_frame():
    one = feed()
    one.take(0)
    taken = []
    reader = threading.Thread(target=lambda: taken.extend(one.take(10)))
    reader.start()

    one.push(Frame(number=2, at_s=1.0, let_go=1))
    reader.join(5)

    assert [frame.number for frame in taken] == [2]


def test_consecutive_feed_reads_return_at_most_once_per_interval():
    one = feed()
    beats = []

    for number in range(2, 8):
        one.push(Frame(number=number, at_s=float(number), let_go=1))
        assert one.take(5)
        beats.append((time.monotonic() - telemetry.SETTLE_S) // telemetry.TICK_S)

    assert sorted(set(beats)) == beats


def test_feed_read_returns_an_empty_list_on_timeout():
    one = feed()
    one.take(0)

    assert one.take(0.01) == []


def test_closed_feed_returns_remaining_frames_and_then_raises():
    one = feed()

    one.close("this cluster is closed")

    assert one.is_closed
    assert one.closed == [one]
    assert len(one.take(0)) == 1
    with pytest.raises(ClusterError, match="this cluster is closed"):
        one.take(5)
    one.close()
    assert one.closed == [one]


def test_iterating_ends_when_the_feed_is_closed():
    with feed() as one:
        seen = []
        for frame in one:
            seen.append(frame.number)
            one.close()

    assert seen == [1]
