import re
from xml.etree import ElementTree

import pytest

from p2pkit.core import (
    Finished,
    LocalProtocolError,
    Message,
    MsgpackCodec,
    Record,
    Step,
)
from p2pkit.observe.frames import MessageTransit, Note
from p2pkit.view.render.lamport import (
    LANE_HEIGHT,
    MAX_LANES,
    Chart,
    SpaceTime,
    nice_step,
    space_time,
)

SVG = "{http://www.w3.org/2000/svg}"


class Ping(Message, frozen=True):
    said: str


CODEC = MsgpackCodec(Ping)


def flight(at_s, source, target, took_s=0.01, lost="", said="hi"):
    heard_s = None if took_s is None else at_s + took_s
    data = CODEC.encode(Ping(said))
    return MessageTransit(at_s, heard_s, source, target, "Ping", data, lost)


class Window:
    """A stub with the attributes that `space_time` reads from a cluster's window."""

    def __init__(self, flights, let_go=0):
        self.flights, self.let_go = flights, let_go


def lines(svg):
    return [one.get("d") for one in ElementTree.fromstring(svg).iter(f"{SVG}path")]


def titles(svg):
    return [one.text for one in ElementTree.fromstring(svg).iter(f"{SVG}title")]


def test_lanes_are_in_order_of_first_appearance():
    flights = [flight(0.02, "n01", "n00"), flight(0.0, "n07", "n01")]

    assert space_time(flights).diagram.lanes == ["n07", "n01", "n00"]
    assert space_time(flights, nodes=["n00", "n01", "n07"]).diagram.lanes == [
        "n00", "n01", "n07"
    ]  # fmt: skip


def test_arrow_runs_between_lanes_from_send_to_receive_time():
    shown = space_time([flight(0.0, "n00", "n01", 0.1), flight(0.1, "n01", "n02", 0.1)])

    line = ElementTree.fromstring(shown.svg()).find(f"{SVG}g/{SVG}path")
    x1, y1, x2, y2 = map(float, re.findall(r"[\d.]+", line.get("d")))
    assert y2 - y1 == LANE_HEIGHT
    assert (x1, x2) == (round(shown.diagram.x(0.0), 1), round(shown.diagram.x(0.1), 1))


def test_time_runs_from_left_to_right():
    shown = space_time([flight(i / 10, "n00", "n01") for i in range(9)])

    xs = [shown.diagram.x(i / 10) for i in range(9)]
    assert xs == sorted(xs)
    assert len(set(xs)) == 9


def test_a_lost_message_ends_in_a_cross_with_its_reason():
    shown = space_time(
        [flight(0.0, "n00", "n01"), flight(0.1, "n00", "n01", None, "loss")]
    )

    assert "2: Ping from n00 to n01, lost: loss" in titles(shown.svg())
    assert ">loss</text>" in shown.svg()
    assert "1 lost (crosses)" in shown.svg()
    assert len(lines(shown.svg())) > len(lines(space_time([flight(0, "a", "b")]).svg()))


def test_a_message_seen_at_one_end_is_dashed():
    one_end = MessageTransit(None, 1.0, "10.0.0.1:1", "n00", "Ping", b"")
    shown = space_time([flight(0.0, "n00", "n01"), one_end])

    assert "not seen at both ends" in titles(shown.svg())[-1]
    assert shown.svg().count("stroke-dasharray") == 1
    assert "sent not seen, heard at 1.000000 s" in shown.text(2)


@pytest.mark.parametrize("let_go", [0, 1000])
def test_messages_are_capped_and_the_caption_reports_it(let_go):
    window = Window([flight(i / 100, "n00", "n01") for i in range(204)], let_go)

    shown = space_time(window, limit=50)

    assert len(shown.diagram.arrows) == 50
    assert shown.diagram.caption == f"50 of {204 + let_go:,} messages shown, 2 nodes"
    assert shown.diagram.caption in shown.svg()
    assert repr(shown) == f"<SpaceTime: {shown.diagram.caption}>"


def test_lanes_are_capped_to_the_busiest_and_caption_reports_it():
    flights = [flight(i / 100, "hub", f"n{i:02}") for i in range(60)]
    flights += [flight(1.0, "n59", "hub")]

    shown = space_time(flights)

    assert len(shown.diagram.lanes) == MAX_LANES
    assert {"hub", "n59"} <= set(shown.diagram.lanes)
    assert f"{MAX_LANES} of 61 nodes" in shown.diagram.caption


def test_only_messages_between_selected_lanes_are_shown():
    flights = [flight(0, "n00", "n01"), flight(0.1, "n01", "n02")]

    shown = space_time(flights, nodes=["n00", "n01"])

    assert shown.diagram.caption == "1 of 2 messages shown, 2 of 3 nodes"


def test_faults_are_bars_over_all_lanes_or_over_one():
    flights = [flight(i / 10, "n00", "n01") for i in range(9)]
    notes = [
        Note(0.2, "partition"),
        Note(0.2, "partition", 0.4),
        Note(0.3, "n01 killed"),
        Note(7.0, "too late"),
        Note(-2.0, "too early", -1.0),
    ]

    shown = space_time(flights, notes=notes)

    assert [note.text for note in shown.diagram.notes] == ["partition", "n01 killed"]
    bars = {
        one[0].text: float(one.get("height"))
        for one in ElementTree.fromstring(shown.svg()).iter(f"{SVG}rect")
        if len(one)
    }
    assert bars["partition"] > 2 * LANE_HEIGHT > LANE_HEIGHT > bars["n01 killed"]


def test_decoded_message_is_escaped_in_the_page():
    evil = "</script><script>@SVG@"
    shown = space_time([flight(0.0, "@TEXTS@", evil, said=evil)], codec=CODEC)

    assert evil in shown.text(1)
    assert "said = " in shown.text(1)
    page = shown.html()
    assert page.count("</script>") == 1
    assert "@TEXTS@ to" in page
    assert not re.search(r"(?:src|href)=", page)
    ElementTree.fromstring(shown.svg())


def test_payload_size_is_shown_without_a_codec():
    assert "bytes of payload" in space_time([flight(0, "n00", "n01")]).text(1)


def test_lookup_is_drawn_as_requests_and_replies():
    steps = (Step(1, 1, 1.0, 1.2, "answered", (2,)), Step(2, 1, 1.0, 6.0, "failed"))
    record = Record(6.0, "n00", Finished(1, "lookup", 1, True, 1.0, steps))

    shown = space_time(record, named={1: "n01", 2: "n02"})

    assert [(one.source, one.target, one.kind) for one in shown.diagram.arrows] == [
        ("n00", "n01", "lookup"), ("n00", "n02", "lookup"), ("n01", "n00", "answer")
    ]  # fmt: skip
    assert shown.diagram.arrows[1].lost == "no answer"


def test_empty_input_gives_an_empty_diagram():
    assert "0 messages, 0 nodes" in space_time([]).svg()
    assert space_time([]).html().startswith("<!doctype html>")


def test_diagrams_are_saved_as_pages_and_pictures(tmp_path):
    pytest.importorskip("matplotlib")
    flights = [flight(0, "n00", "n01"), flight(0.1, "n00", "n01", None, "loss")]
    shown = space_time(flights, notes=[Note(0.0, "partition", 0.05)])

    assert shown.save(tmp_path / "a.svg").read_text() == shown.svg()
    assert shown.save(tmp_path / "a.html").read_text() == shown.html()
    assert shown.save(tmp_path / "a.png").read_bytes()[:4] == b"\x89PNG"
    with pytest.raises(LocalProtocolError, match=r"\.png"):
        shown.save(tmp_path / "a.gif")


def test_rejects_limit_of_zero():
    with pytest.raises(LocalProtocolError, match="at least 1"):
        space_time([], limit=0)


def test_simultaneous_messages_cause_no_division_by_zero():
    at_once = [flight(1.0, "n00", "n01", 0.0), flight(1.0, "n01", "n00", 0.0)]

    assert len(space_time(at_once).diagram.arrows) == 2


def test_the_notebook_gets_an_image():
    shown = SpaceTime(Chart([]))

    assert shown._repr_html_().startswith('<img alt="0 messages, 0 nodes"')


@pytest.mark.parametrize("least", [1e-9, 0.03, 0.99, 1, 5.0, 731.0])
def test_ticks_are_round_numbers(least):
    step = nice_step(least)

    assert least <= step * (1 + 1e-9) <= 10 * least
    assert f"{step:e}"[0] in "125"


def test_simultaneous_notes_are_stacked():
    flights = [flight(i / 10, "n00", "n01") for i in range(9)]
    texts = ("link: loss 0.3", "partition", "n77 killed")

    shown = space_time(flights, notes=[Note(0.8, text) for text in texts])

    words = ElementTree.fromstring(shown.svg()).iter(f"{SVG}text")
    heights = {float(one.get("y")) for one in words if one.text in texts}
    assert len(heights) == 3
    assert min(heights) > 8


def test_diagram_zooms_to_a_time_range_and_counts_omitted_messages():
    flights = [flight(i / 10, "n00", "n01") for i in range(9)]

    shown = space_time(flights, between=(0.25, 0.55))

    assert [one.sent_s for one in shown.diagram.arrows] == [0.3, 0.4, 0.5]
    assert shown.diagram.caption == "3 of 9 messages shown, 2 nodes"
