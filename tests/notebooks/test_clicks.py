"""What a lecture says to click or press is there, and does what the lecture says."""

import re

import pytest

from p2pkit.systems.updates.protocol import Fetched
from tests.notebooks.lectures import LECTURES, cells
from tests.notebooks.reader import Reader, open_view

INSTRUCTION = re.compile(r"\b(?:press|click) (\*[^*]+\*|\w+ \w+)", re.I)

NOT_IN_A_VIEW = {"*Start over*"}
"""A widget's button, which ``test_widgets_in_browser.py`` presses."""

IN_CI = {"03"}

LATER_VIEWS = {"04b": "code=True"}
"""Text in the cell whose view the instructions mean, if that is not the first view."""

STEPS = {}
"""By the start of a lecture's name: what its text names, and the steps that do it."""


def follows(lectures, *named):
    def register(function):
        STEPS.update(dict.fromkeys(lectures.split(), (set(named), function)))
        return function

    return register


def prefix(lecture):
    return lecture.stem.partition("_")[0]


def is_one_ring(cluster):
    ring = sorted((x for x in cluster if x.state == "alive"), key=lambda one: one.id)
    successors = [
        next(edge.to.id for edge in one.neighbors() if edge.kind == "successor")
        for one in ring
    ]
    return successors == [one.id for one in (*ring[1:], ring[0])]


@follows("05 07 09 12 13 19 case1 case7", "*Next*")
def _(reader):
    reader.finish_guide()


@follows("00", "a node", "*Replay*")
def _(reader):
    reader.click_node("n12")
    reader.sees(".p2p-body", "k-buckets")
    reader.cluster[3].put(b"hello")
    reader.sees(".p2p-told", "put reached")
    reader.press("Replay")


@follows("01", "*Replay*")
def _(reader):
    reader.visitor.until("(view) => view.player.count && !view.player.isBusy")
    reader.press("Replay")
    reader.visitor.until("(view) => view.player.isBusy")
    reader.sees(".p2p-caption", "40 nodes")


@follows("02", "a node")
def _(reader):
    reader.sees(".p2p-told", "search")
    reader.sees(".p2p-caption", "24 nodes")
    reader.click_node("n03")
    reader.sees(".p2p-body", next(iter(reader.cluster.graph()["n03"])))


@follows("03", "*Next*")
def _(reader):
    reader.finish_guide()
    while not (field := reader.tab.locator("text=source port")).count():
        reader.press("Back")
    field.hover()
    marked = reader.tab.locator(".p2p-packet-bytes .p2p-marked").all_inner_texts()
    assert int("".join(marked), 16) == reader.cluster[0].address[1]


@follows("04", "*Heal*")
def _(reader):
    assert not is_one_ring(reader.cluster)
    reader.press("Heal")
    reader.until(lambda: is_one_ring(reader.cluster))


@follows("04b", "*Next*")
def _(reader):
    reader.sees(".p2p-ran", "await self.ask")
    reader.press("Next")
    reader.sees(".p2p-ran", "return Number")


@follows("14", "*Clear*")
def _(reader):
    cluster = reader.cluster
    leaf = next(node.name for node in cluster if node.inspect()["role"] == "leaf")
    before = set(cluster.graph()[leaf])
    reader.press("Clear")
    reader.click_node(min(before))
    reader.press("Kill")
    reader.until(lambda: set(cluster.graph()[leaf]) - before)


@follows("20", "*Step*", "a node")
def _(reader):
    reader.press("Step")
    reader.sees(".p2p-status", "received Store")
    reader.click_node("n01")
    reader.sees(".p2p-body", "99")


@follows("21", "*Clear*")
def _(reader):
    reader.press("Clear")
    reader.click_node("n03")
    reader.press("Kill")
    reader.sees(".p2p-panel h2", "dead")
    reader.until(lambda: is_one_ring(reader.cluster))


@follows("case3", "*Play*")
def _(reader):
    reader.play()
    reader.sees(".p2p-legend", "feeds")
    reader.click_node("n00")
    reader.press("Freeze")
    reader.sees(".p2p-legend", "stalled")


@follows("case4", "*Play*")
def _(reader):
    reader.press("Step")
    reader.sees(".p2p-status", " s: ")
    reader.play()
    reader.until(lambda: len(reader.cluster.trace.of(Fetched)) == 7)


@follows("case5", "*Play*", "*Add*", "*Get*")
def _(reader):
    reader.play()
    reader.act("n02", "Add")
    reader.sees(".p2p-history", "n02 added")
    reader.act("n03", "Get")
    reader.sees(".p2p-history", "n03 fetched")


@follows("case6", "*Play*")
def _(reader):
    reader.act("n01", "Become")
    reader.act("n00", "Submit")
    reader.sees(".p2p-body summary", "Hosts")
    reader.play()
    reader.until(lambda: reader.tab.locator(".p2p-history li").count() == 4)
    assert not reader.tab.locator(".p2p-history .p2p-error").count()


@follows("case8", "*Send*")
def _(reader):
    reader.act("n02", "Send")
    reader.play()
    reader.sees(".p2p-cost", "Cost: ")
    assert not reader.tab.locator(".p2p-history .p2p-error").count()


@follows("case9", "*Heal*", "*Partition…*", "*Split*", "*Mine*", "*Clear*")
def _(reader):
    def tips():
        return {one.inspect()["tip"] for one in reader.cluster}

    reader.press("Heal")
    reader.play("16")
    reader.until(lambda: len(tips()) == 1)
    [common] = tips()
    reader.press("Pause")
    reader.press("Partition…")
    reader.drag_over(["n00", "n01", "n02"])
    reader.press("Split")
    for node in ("n01", "n06"):
        reader.act(node, "Mine")
    reader.press("Heal")
    reader.play("16")
    reader.until(lambda: common not in tips())
    reader.press("Clear")
    assert len(tips()) == 2


@pytest.mark.parametrize("lecture", LECTURES, ids=prefix)
def test_each_instruction_to_click_or_press_has_steps_here(lecture):
    prose = "\n".join(one.source for one in cells(lecture, "markdown"))
    named, _ = STEPS.get(prefix(lecture), (set(), None))

    assert set(INSTRUCTION.findall(prose)) - NOT_IN_A_VIEW == named


@pytest.mark.browser
@pytest.mark.parametrize(
    "lecture",
    [
        pytest.param(
            x, marks=pytest.mark.slow if prefix(x) in IN_CI else pytest.mark.thorough
        )
        for x in LECTURES
        if prefix(x) in STEPS
    ],
    ids=prefix,
)
def test_a_reader_can_follow_the_instructions(lecture, visitor):
    named, follow = STEPS[prefix(lecture)]
    visitor.tab.set_viewport_size({"width": 1280, "height": 720})
    with open_view(lecture, LATER_VIEWS.get(prefix(lecture), "watch(")) as view:
        reader = Reader(visitor, view)
        follow(reader)

    assert {one.strip("*") for one in named if "*" in one} <= reader.pressed
    assert visitor.errors == []
