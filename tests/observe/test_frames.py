"""Replaying frames reproduces the scene, even after merging or evicting frames."""

from functools import reduce

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2pkit.observe.frames import (
    MAX_NOTES,
    DownloadProgress,
    Film,
    Frame,
    Mark,
    NodeFrame,
    NodeLook,
    Note,
    Scene,
    merged,
)

NAMES = st.sampled_from(["n00", "n01", "n02", "127.0.0.1:5"])
EDGES = st.tuples(NAMES, NAMES, st.sampled_from(["bucket", "finger"]))
NODES = st.builds(
    NodeFrame,
    name=NAMES,
    id=st.just(2**159),
    address=st.just(("127.1.0.1", 6881)),
    state=st.sampled_from(["alive", "paused", "dead", "foreign"]),
    quantities=st.dictionaries(st.sampled_from(["sent", "degree"]), st.floats(0, 9)),
)
HOLDINGS = st.builds(
    DownloadProgress,
    map=st.sampled_from(["··", "█·"]),
    pieces=st.just(1),
    count=st.just(2),
)
LOOKS = st.builds(NodeLook, at=st.just(0.5), badge=st.sampled_from(["a", "b"]))
MARKS = st.builds(
    Mark,
    kind=st.sampled_from(["message", "step"]),
    source=NAMES,
    target=NAMES,
    label=st.just("Ping"),
    at_s=st.floats(0, 9),
)
NOTES = st.builds(
    Note,
    at_s=st.sampled_from([1.0, 2.0]),
    text=st.sampled_from(["loss", "partition"]),
    until_s=st.none() | st.just(3.0),
)


@st.composite
def frame_lists(draw):
    """Generate a sequence of frames, each a valid delta from the previous one."""
    frames, at_s, edges, present = [], 0.0, set(), set()
    for number in range(1, draw(st.integers(1, 6)) + 1):
        at_s += draw(st.floats(0, 1))
        nodes = {one.name: one for one in draw(st.lists(NODES, max_size=3))}
        linked = draw(st.sets(EDGES, max_size=5)) - edges
        unlinked = draw(st.sets(EDGES, max_size=5)) & edges
        edges = (edges | linked) - unlinked
        gone = draw(st.sets(NAMES, max_size=2)) - set(nodes)
        present = (present | set(nodes)) - gone
        looks = draw(st.dictionaries(NAMES, LOOKS))
        frames.append(
            Frame(
                number=number,
                at_s=at_s,
                nodes=tuple(nodes.values()),
                gone=tuple(gone),
                looks={name: looks[name] for name in looks if name in present},
                linked=tuple(linked),
                unlinked=tuple(unlinked),
                marks=tuple(draw(st.lists(MARKS, max_size=2))),
                notes=tuple(draw(st.lists(NOTES, max_size=2))),
                holdings=draw(st.dictionaries(NAMES, HOLDINGS, max_size=2)),
                let_go=draw(st.integers(0, 5)),
            )
        )
    return frames


def scene_from(frames):
    scene = Scene()
    for one in frames:
        scene.apply(one)
    return scene


def expected_scene(frames):
    """Compute the expected scene directly: the last update of each item wins."""
    nodes, edges, notes = {}, {}, {}
    for frame in frames:
        nodes |= {one.name: one for one in frame.nodes}
        nodes |= dict.fromkeys(frame.gone)
        edges |= dict.fromkeys(frame.unlinked, False) | dict.fromkeys(
            frame.linked, True
        )
        notes |= {(one.at_s, one.text): one for one in frame.notes}
    return (
        {name: one for name, one in nodes.items() if one is not None},
        {edge for edge, exists in edges.items() if exists},
        notes,
    )


def count_messages(frames):
    """Count the messages in frames, whether kept as marks or dropped."""
    marks = [mark for frame in frames for mark in frame.marks]
    return sum(mark.kind == "message" for mark in marks) + sum(
        frame.let_go for frame in frames
    )


@pytest.mark.slow
@given(frame_lists())
def test_scene_holds_the_last_update_of_each_item(frames):
    scene = scene_from(frames)

    assert (scene.nodes, set(scene.edges), scene.notes) == expected_scene(frames)
    assert scene.at_s == frames[-1].at_s


@pytest.mark.slow
@given(frame_lists(), st.integers(1, 60), st.floats(0, 12))
def test_recording_reproduces_the_view_state_at_any_time_in_its_span(
    frames, limit, at_s
):
    film = Film(limit_items=limit)
    for one in frames:
        film.append(one)
    first_s, last_s = film.span()

    seen = film.scene(at_s)

    if at_s >= first_s:
        assert seen == scene_from([one for one in frames if one.at_s <= at_s])
    assert film.scene() == scene_from(frames)
    assert last_s == frames[-1].at_s
    assert film.items <= limit


@pytest.mark.slow
@given(frame_lists(), st.integers(0, 6))
def test_merged_frames_have_the_same_effect_and_count_each_message(frames, most):
    one = frames[0]
    for newer in frames[1:]:
        one = merged(one, newer, most)

    assert scene_from([one]) == scene_from(frames)
    assert count_messages([one]) == count_messages(frames)
    assert len(frames) == 1 or len(one.marks) <= most


@pytest.mark.slow
@given(frame_lists(), st.data())
def test_any_run_of_frames_can_be_merged_on_top_of_the_earlier_ones(frames, data):
    start = data.draw(st.integers(0, len(frames) - 1))
    whole = reduce(lambda older, newer: merged(older, newer, 0), frames[start:])

    scene = scene_from([*frames[:start], whole])

    assert scene == scene_from(frames)
    assert set(scene.looks) <= set(scene.nodes)


def test_a_node_that_is_gone_and_returns_has_lost_its_look():
    node = NodeFrame("ada", 1, ("127.1.0.1", 6881), "alive")
    first = Frame(number=1, at_s=1.0, nodes=(node,), looks={"ada": NodeLook(0.5)})
    left = Frame(number=2, at_s=2.0, gone=("ada",))
    back = Frame(number=3, at_s=3.0, nodes=(node,))

    assert scene_from([merged(first, left, 0)]).living_looks() == {}
    assert scene_from([first, merged(left, back, 0)]) == scene_from([first, left, back])


def test_merge_omits_edge_that_was_added_then_removed():
    edge = ("n00", "n01", "bucket")

    one = merged(
        Frame(number=1, at_s=1.0, linked=(edge,)),
        Frame(number=2, at_s=2.0, unlinked=(edge,)),
        most_marks=10,
    )

    assert one == Frame(number=2, at_s=2.0)


@pytest.mark.slow
@given(frame_lists())
def test_scene_round_trips_through_a_single_frame(frames):
    scene = scene_from(frames)

    again = scene_from([scene.frame()])

    assert again == scene
    assert (again.number, again.at_s) == (scene.number, scene.at_s)


@pytest.mark.slow
@given(frame_lists())
def test_frames_round_trip_through_json(frames):
    text = msgspec.json.encode(frames)

    assert msgspec.json.decode(text, type=list[Frame]) == frames


def test_scene_copy_is_independent_of_the_original():
    scene = scene_from([Frame(number=1, at_s=1.0, linked=(("a", "b", "bucket"),))])
    copy = scene.copy()

    scene.apply(Frame(number=2, at_s=2.0, unlinked=(("a", "b", "bucket"),)))

    assert list(copy.edges) == [("a", "b", "bucket")]
    assert scene.edges == {}


def test_repeated_note_updates_its_end_time():
    scene = scene_from([Frame(number=1, at_s=1.0, notes=(Note(1.0, "loss"),))])

    scene.apply(Frame(number=2, at_s=3.0, notes=(Note(1.0, "loss", 3.0),)))

    assert list(scene.notes.values()) == [Note(1.0, "loss", 3.0)]


def test_oldest_notes_are_evicted_first():
    notes = tuple(Note(float(second), "loss") for second in range(MAX_NOTES + 5))

    scene = scene_from([Frame(number=1, at_s=1.0, notes=notes)])

    assert [one.at_s for one in scene.notes.values()] == list(range(5, MAX_NOTES + 5))


def test_recording_returns_the_frames_in_a_time_range():
    film = Film()
    for number in range(1, 6):
        film.append(Frame(number=number, at_s=float(number)))

    assert [one.number for one in film.between(2.0, 4.0)] == [3, 4]


def test_frame_recording_rejects_zero_capacity():
    with pytest.raises(ValueError, match="at least 1 item, not 0"):
        Film(0)
