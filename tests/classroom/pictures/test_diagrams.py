"""Diagrams are well-formed SVG, stay within their canvas, and reject typos."""

import re
from collections.abc import Callable
from xml.etree import ElementTree as ET

import pytest

from p2pkit.classroom.pictures.diagrams import (
    Diagram,
    beside,
    fields,
    graph,
    ring,
    sequence,
)


def texts(diagram: Diagram) -> dict[str, tuple[float, float]]:
    """Return the position of each text on the canvas."""
    group = ET.fromstring(diagram.svg())[1]
    dx, dy = map(float, re.findall(r"-?\d+", group.attrib["transform"]))
    return {
        one.text: (float(one.attrib["x"]) + dx, float(one.attrib["y"]) + dy)
        for one in group
        if one.text
    }


def test_sequence_diagram_runs_downward_with_labels_between_actors() -> None:
    drawn = sequence(["A", "B", "C"], ("A", "B", "a < b"), "later", ("C", "B", "ack"))
    at = texts(drawn)

    assert at["A"][1] < at["a < b"][1] < at["later"][1] < at["ack"][1] < drawn.height
    assert 0 < at["A"][0] < at["a < b"][0] < at["B"][0] < at["ack"][0] < at["C"][0]


def test_ring_runs_clockwise_from_the_top_within_the_canvas() -> None:
    drawn = graph(ring(range(4)), [(0, 1), (1, 2, "next")], notes={2: "a long note"})
    at = texts(drawn)

    assert at["0"][1] < at["1"][1] < at["2"][1] < at["a long note"][1] < drawn.height
    assert 0 < at["3"][0] < at["0"][0] < at["1"][0] < drawn.width


def test_field_widths_are_proportional_to_their_sizes() -> None:
    at = texts(fields([("a", 1), ("b", 3)], [("c", 4)], width=400))

    assert (at["b"][0] - at["a"][0], at["c"][0] - at["a"][0]) == (200, 150)


def test_panels_keep_their_width_and_captions() -> None:
    left, right = fields(["x"], caption="before"), fields(["y"], caption="after")
    both = beside(left, right)

    assert both.width == left.width + right.width
    assert 'alt="before; after"' in both.html()


@pytest.mark.parametrize(
    ("draw", "message"),
    [
        (lambda: sequence(["A", "B"], ("A", "X", "hi")), "unknown actor 'X'.*A, B"),
        (lambda: sequence(["A", "B"], ("A", "A", "hi")), "goes to its sender"),
        (lambda: sequence(["A", "B"], ("A", "B", "", "wavy")), "unknown style 'wavy'"),
        (lambda: graph(ring("ab"), [("a", "c")]), "unknown node 'c'"),
        (lambda: graph(ring("ab"), [("a", "a")]), "has no length"),
        (lambda: graph(ring("ab"), colors={"a": "pink"}), "unknown color 'pink'"),
    ],
)
def test_invalid_input_raises_a_specific_error(
    draw: Callable[[], Diagram], message: str
) -> None:
    with pytest.raises(ValueError, match=message):
        draw()
