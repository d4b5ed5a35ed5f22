"""The labels of a finished run, in a still and in the browser."""

from itertools import pairwise

import pytest

from p2pkit import watch
from p2pkit.core import topologies
from p2pkit.harness.scenarios.playback import Playback
from p2pkit.observe.frames import HUES, Mark, NodeFrame

END_S = 16.240000000000006
"""A time with more digits than a slider's value keeps."""

IS_GREEN = f"view => view.stage.shown.nodes.get('n01').includes('{HUES['green']}')"


def late_labels(nodes=8, badge="7"):
    """Return a ring of nodes, with no label until the end, when only n01 gets one."""
    names = [f"n{i:02d}" for i in range(nodes)]
    members = [NodeFrame(x, i, ("127.0.0.1", i), "alive") for i, x in enumerate(names)]
    marks = [Mark("message", "n00", "n01", "Ping", 1.0)]
    labels = [(END_S, "n01", "done", HUES["green"], badge)]
    return Playback(members, marks, pairwise([*names, "n00"]), labels=labels)


def still_of(playback):
    with watch(playback, where="still", show=False) as view:
        return view.still()


def test_still_shows_the_last_colors_and_badges():
    shown = still_of(late_labels())

    green = [x.name for x in shown.picture.dots if x.fill == HUES["green"]]
    assert green == ["n01"]
    assert [x.text for x in shown.picture.legend] == ["done", "alive"]
    assert ">7</text>" in shown.svg()


def test_wide_badge_follows_the_name_instead_of_hiding_the_color():
    svg = still_of(late_labels(badge="no. 12")).svg()

    assert ">n01: no. 12</text>" in svg
    assert svg.count("no. 12") == 1


def test_wide_badge_stays_on_a_node_whose_name_is_not_drawn():
    assert ">no. 12</text>" in still_of(late_labels(90, "no. 12")).svg()


def test_page_gets_the_legend_of_labels_that_begin_late(tmp_path):
    with watch(late_labels(), where="still", show=False) as view:
        page = view.save(tmp_path / "run.html").read_text("utf-8")

    assert f'"done":"{HUES["green"]}"' in page


@pytest.mark.slow
@pytest.mark.browser
def test_end_of_the_slider_shows_the_last_label(visitor, tmp_path):
    with watch(late_labels(), where="still", show=False) as view:
        visitor.open(view.save(tmp_path / "run.html").as_uri())
    assert not visitor.evaluate(IS_GREEN)

    visitor.tab.get_by_label("Time of the run").press("End")

    assert visitor.evaluate("view => view.moment") == END_S
    visitor.until(IS_GREEN)
    assert visitor.errors == []


@pytest.mark.slow
@pytest.mark.browser
def test_a_replay_has_no_empty_band_and_no_empty_large_nodes(visitor):
    names = ["your node", "neighbor 2"]
    members = [NodeFrame(x, i, ("127.0.0.1", i), "alive") for i, x in enumerate(names)]
    playback = Playback(members, [Mark("message", *names, "Ping", 1.0)], [names])
    with watch(playback, where="browser", show=False) as view:
        visitor.open(view.url)
        assert visitor.tab.locator(".p2p-story").bounding_box()["height"] < 30
        assert not visitor.evaluate("view => view.drawing.isLarge")
    assert visitor.errors == []


@pytest.mark.slow
@pytest.mark.browser
def test_each_of_seventy_nodes_shows_its_number_on_a_laptop(visitor):
    names = [f"n{i:02d}" for i in range(70)]
    members = [NodeFrame(x, i, ("127.0.0.1", i), "alive") for i, x in enumerate(names)]
    labels = [(0.0, name, "reached", HUES["orange"], "17") for name in names]
    marks = [Mark("message", "n00", "n01", "Ping", 1.0)]
    links = [(names[a], names[b]) for a, b in topologies.regular(70, 4, seed=1)]
    playback = Playback(members, marks, links, labels=labels)
    visitor.tab.set_viewport_size({"width": 930, "height": 620})  # a notebook's cell
    visitor.tab.add_init_script("""
        const { fillText } = CanvasRenderingContext2D.prototype;
        window.numbers = new Set();
        CanvasRenderingContext2D.prototype.fillText = function (text, x, y, ...rest) {
            if (text === "17") numbers.add(`${x} ${y}`);
            fillText.call(this, text, x, y, ...rest);
        };""")

    with watch(playback, where="browser", show=False) as view:
        visitor.open(view.url)
        visitor.until("() => numbers.size >= 70")
