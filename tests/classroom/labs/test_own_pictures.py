"""The picture of a student's own network shows a right answer's result, and no other's.

Labs without a section "Your own network" have the picture of `lab.run()`.
"""

import re
from collections.abc import Callable
from contextlib import ExitStack
from typing import NamedTuple

import pytest

import p2pkit
from p2pkit import Cluster
from p2pkit.classroom.lab_files.verify import (
    CellEdit,
    WrongAnswer,
    apply_wrong_answer,
    read_wrong,
)
from p2pkit.classroom.labs import LabSession
from tests.classroom.labs.solutions import COURSE
from tests.classroom.labs.solved_classes import names_of
from tests.repository import tree

pytestmark = [pytest.mark.thorough, pytest.mark.sockets, pytest.mark.timeout(300)]


class Picture(NamedTuple):
    """A view's headline, and the look of each node at the end."""

    headline: str
    looks: dict

    def having(self, color):
        """Return the names of the nodes that have a color, as a fill, ring or cell."""
        return {name for name, look in self.looks.items() if color in look.colors()}

    def badges(self, color):
        return [self.looks[name].badge for name in sorted(self.having(color))]


class Expected(NamedTuple):
    cell: str  # a pattern for the cells to run; the last view counts
    mistake: str | tuple[str, str, str]  # a file in wrong/; or a cell, old and new text
    shows_result: Callable[[Picture], bool]


OWN_RUN = r"watch\(lab\.run\(\)"

LABS = {
    "lab0_wire": Expected(
        "def demo_start",
        (
            "pinger",
            "Pong(ping.number, self.clock)",
            "Pong(ping.number + 1, self.clock)",
        ),
        lambda picture: picture.having("got a reply") == {"n00"},
    ),
    "lab1_gossip": Expected(
        "def demo_start",
        ("monger", "self.spawn(self.spread(rumor))", "pass"),
        lambda picture: (
            "reached 15 of 15 others" in picture.headline
            and len(picture.having("delivered (number: hops)")) == 15
            and "Tell messages were wasted" in picture.headline
        ),
    ),
    "lab2_search": Expected(
        "def demo_start",
        ("flood", "if ttl > 0:", "if ttl > 5:"),
        lambda picture: (
            picture.having("has the file") == {"n12"}
            and "returned [Hit(text='Emma'" in picture.headline
            and " from n12 " in picture.headline
        ),
    ),
    "lab3_chord": Expected(
        "def demo_start",
        # Wrong for the cell's key alone, or the ring would never become ready.
        (
            "ring",
            "find, self.successor)",
            "find, self.me if find.key == 0x12FFF9 else self.successor)",
        ),
        lambda picture: (
            picture.having("should be the result") == {"n00"}
            and "it returned n00 from " in picture.headline
        ),
    ),
    "lab4_kademlia": Expected(
        "def demo_start",
        "get_finds_nodes",
        lambda picture: (
            len(picture.having("holds the value")) == 3
            and "returned “a song” from " in picture.headline
        ),
    ),
    "lab5_failure_detection": Expected(
        "def demo_(start|crash)",
        ("swim", "self.belief(news.about) == news", "False"),
        lambda picture: len(picture.having("dead") - {"n03"}) == 11,
    ),
    "lab6_bandwidth": Expected(
        OWN_RUN,
        "does_nothing",
        lambda picture: len(picture.having("received it")) == len(picture.looks) - 1,
    ),
    "lab7_sybil_eclipse": Expected(
        OWN_RUN,
        "without_the_ideas",
        lambda picture: picture.having("read failed") and not picture.having("read it"),
    ),
    "lab8_swarm": Expected(
        OWN_RUN,
        "asks_in_order",
        # Under rarest first, the seeder sends each of the 30 pieces about once.
        lambda picture: (
            len(picture.having("has the file")) == len(picture.looks) - 1
            and int(*picture.badges("seeder")) < 45
        ),
    ),
    "lab9_volunteers": Expected(
        OWN_RUN,
        "without_the_ideas",
        lambda picture: picture.having("all units right") == {"n00"},
    ),
    "lab10_chain": Expected(
        OWN_RUN,
        "without_the_ideas",
        lambda picture: picture.having("shop0 paid") == picture.looks.keys(),
    ),
    "lab11_packets": Expected(
        OWN_RUN,
        "trusts_the_address",
        lambda picture: len(picture.having("served")) == len(picture.looks) - 1,
    ),
    "lab12_break_it": Expected(
        OWN_RUN,
        "does_not_wait",
        lambda picture: picture.having("has a written value") == picture.looks.keys(),
    ),
    "lab13_project": Expected(
        OWN_RUN,
        "keeps_earlier_peers",
        lambda picture: picture.badges("found enough") == ["30 of 30"],
    ),
}


@pytest.fixture
def picture_of(monkeypatch):
    """Run the cells of a notebook that match a pattern; return what the view shows."""
    watched = []
    watch = p2pkit.watch

    def record(shown, **options):
        watched.append((shown, watch(shown, **options, where="still", show=False)))

    def draw(notebook, pattern):
        names = names_of(notebook) | {"watch": record}
        cells = [cell.source for cell in notebook.cells if cell.cell_type == "code"]
        with ExitStack() as stack:
            try:
                for source in filter(re.compile(pattern).search, cells):
                    exec(source, names)
            finally:
                for shown, view in watched:
                    stack.callback(getattr(shown, "close", lambda: None))
                    stack.enter_context(view)
            shown, view = watched[-1]
            watched.clear()
            if not isinstance(shown, Cluster):
                return Picture("", shown.playback().graph().graph["scene"].looks)
            shown.advance(6)
            still = view.still()
            return Picture(still._sentence, still.picture.scene.looks)

    monkeypatch.setattr(p2pkit, "watch", record)
    monkeypatch.setattr(Cluster, "__exit__", lambda *_: None)  # until it is drawn
    monkeypatch.setattr(LabSession, "can_run", lambda *_: True)
    return draw


def with_mistake(slug):
    mistake = LABS[slug].mistake
    if isinstance(mistake, str):
        wrong = read_wrong(tree.ROOT / f"labs/source/{slug}/wrong/{mistake}.toml")
    else:
        cell, old, new = mistake
        wrong = WrongAnswer("", {}, (CellEdit(cell, new, old),))
    return apply_wrong_answer(COURSE.source(slug), wrong)


@pytest.mark.parametrize("slug", COURSE.slugs)
def test_the_picture_shows_the_result_of_the_solution_only(slug, picture_of):
    expected = LABS[slug]

    right = picture_of(COURSE.source(slug), expected.cell)
    wrong = picture_of(with_mistake(slug), expected.cell)

    assert expected.shows_result(right), right
    assert not expected.shows_result(wrong), wrong


def test_a_pause_tells_a_swim_that_ignores_refutations_from_a_right_one(picture_of):
    source = COURSE.source("lab5_failure_detection")
    edit = CellEdit("swim", "True", "self.belief(news.about) == news")
    deaf = apply_wrong_answer(source, WrongAnswer("", {}, (edit,)))

    assert not picture_of(source, "def demo_pause").having("dead")
    assert picture_of(deaf, "def demo_pause").having("dead")
