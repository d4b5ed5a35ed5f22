"""`Practice` checks typed answers, and explains only after them."""

import ipywidgets
import pytest

from p2pkit.classroom import Practice
from p2pkit.classroom.paper.problem import Part
from p2pkit.core import LabError
from tests.classroom.paper import by_hand


@pytest.mark.parametrize(
    ("part", "right", "wrong"),
    [
        (Part("", ["C", "A"]), ["C, A", "ca", "node c, then A"], ["A C", "C", "CAB"]),
        (Part("", [1299]), ["1299", "1,299 bytes"], ["129", "12 99", "1299.5"]),
        (Part("", [2, 6, 5]), ["2 6 5", "2,6,5"], ["265", "2 5 6"]),
        (Part("", ["9+1", "3+8"], False), ["3 + 8 and 9+1"], ["3+1 9+8", "9+1"]),
        (Part("", ["C", "A"]), ["1. C 2. A", "first C, finally A"], ["C, A, X"]),
        (Part("", [861]), ["861 B", "861bytes", "3 * 287 = 861"], ["861 + 1 = 862"]),
        (Part("", [2, 6]), ["hop 1: 2, hop 2: 6", "2+6", "N2, N6"], ["hop 2: 6"]),
    ],
)
def test_answers_may_be_typed_in_several_ways(part, right, wrong):
    assert [one for one in right + wrong if part.accepts(one)] == right


def test_explains_after_the_answers_and_moves_on_to_another_problem():
    box, _ = Practice("flooding")._live().children
    given, _, costs, _, missed, buttons, below = box.children
    check, following = buttons.children
    (counts, nodes), _ = by_hand.solve(f"<h2>1. A flood</h2>{given.value}")

    check.click()
    assert "Hop 1" not in below.value
    costs.value = " ".join(counts)
    missed.value = f"<i>{min(nodes)}"
    check.click()
    following.click()

    assert f"{costs.value}, is <b>right</b>" in below.value
    assert f"&lt;i&gt;{min(nodes)}, is <b>wrong</b>" in below.value
    assert "Hop 1" in below.value
    assert box.children[0].value != given.value
    assert [x.value for x in box.children if type(x) is ipywidgets.Text] == ["", ""]


def test_unknown_topic_is_refused_with_the_choices():
    with pytest.raises(LabError, match="no topic 'gossip': choose from packet, "):
        Practice("gossip")
