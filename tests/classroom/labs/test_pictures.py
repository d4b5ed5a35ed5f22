"""The legend of a verdict's picture uses the same shapes and colors as its nodes."""

from xml.etree import ElementTree

from p2pkit.classroom.labs.check_report import svg_of
from p2pkit.harness import Overlay

GROUPS = {"n0": "not told", "n1": "told", "n2": "your node"}


def test_legend_matches_the_node_shapes_and_colors() -> None:
    svg = svg_of(Overlay("who was told", GROUPS, (("n2", "n1"),)))

    marks = [
        one
        for one in ElementTree.fromstring(svg)
        if one.tag.endswith(("circle", "polygon"))
    ]
    looks = [(one.tag, one.get("fill")) for one in marks]
    assert len(set(looks)) == len(GROUPS)
    assert looks[: len(GROUPS)] == looks[len(GROUPS) :]  # first nodes, then legend
