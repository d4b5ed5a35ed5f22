"""A group's box encloses no node from outside the group."""

from itertools import combinations
from xml.etree import ElementTree

import pytest

from p2pkit import Cluster, watch
from p2pkit.core import Protocol
from p2pkit.core.description import Description, Drawing, Look
from p2pkit.protocols import Kademlia, Storage
from p2pkit.systems.boinc.volunteers import Project
from p2pkit.view import still
from tests.support.sizes import large

ENCLOSED = """(view) => {
    const context = document.createElement("canvas").getContext("2d");
    const layer = view.labels, boxes = [];
    context.roundRect = (...box) => box[4] === 10 && boxes.push(box);
    view.drawing.paint(context, layer);
    return boxes.map(([left, top, wide, high]) => [...view.scene.nodes.keys()].filter(
        (name) => {
            const [x, y] = layer.at(name);
            return left < x && x < left + wide && top < y && y < top + high;
        },
    ));
}"""

ROWS = [
    ("xx..", [["n00", "n01"]]),
    ("xx.x", [["n00", "n01"], ["n03"]]),
    ("x.x.x.x", []),
]
"""Rows of nodes, in which x is a member of the group, and the nodes in each box."""


def in_a_row(row):
    def combine(overview):
        return {
            name: Look(position=(rank / 4 - 0.5, 0), group="team" * (row[rank] == "x"))
            for rank, name in enumerate(sorted(overview.looks))
        }

    class Row(Protocol):
        description = Description(drawing=Drawing(combine=combine, is_state=True))
        codec = Kademlia.codec

        def receive(self, sender, message):
            pass

    return Cluster(Row, len(row), carrier="virtual", seed=7).wait_ready()


def boxes_of(svg):
    """Yield the left, top, right and bottom of each box of a still."""
    for box in svg.iterfind(".//{*}rect[@fill-opacity='0.1']"):
        left, top, width, height = (
            float(box.get(name)) for name in ("x", "y", "width", "height")
        )
        yield left, top, left + width, top + height


def enclosed(picture):
    """Return the names of the nodes in each box of a still."""
    svg = ElementTree.fromstring(picture.svg())
    points = {
        circle[0].text.split()[0]: (float(circle.get("cx")), float(circle.get("cy")))
        for circle in svg.iterfind(".//{*}circle[{*}title]")
    }
    boxes = []
    for left, top, right, bottom in boxes_of(svg):
        inside = [
            name
            for name, (x, y) in points.items()
            if left < x < right and top < y < bottom
        ]
        boxes.append(sorted(inside))
    return boxes


@pytest.mark.parametrize(("row", "boxes"), ROWS)
def test_a_still_splits_or_omits_a_box_that_would_enclose_others(row, boxes):
    with in_a_row(row) as cluster:
        assert enclosed(still(cluster)) == boxes


@pytest.mark.slow
@pytest.mark.parametrize("hosts", [3, 8, 15, 30])
def test_the_boxes_of_a_group_do_not_overlap(hosts):
    with Project(hosts, carrier="virtual", seed=7) as project:
        svg = ElementTree.fromstring(still(project.cluster, layout="radial").svg())

    for a, b in combinations(boxes_of(svg), 2):
        assert a[2] <= b[0] or b[2] <= a[0] or a[3] <= b[1] or b[3] <= a[1]


@pytest.mark.slow
@pytest.mark.browser
@pytest.mark.parametrize(("row", "boxes"), [large(*ROWS[0]), *ROWS[1:]])
def test_a_live_view_splits_or_omits_such_a_box_too(row, boxes, visitor):
    with in_a_row(row) as cluster, watch(cluster, where="browser", show=False) as view:
        visitor.open(view.url).until("(view) => view.drawing.positioned.size > 0")
        visitor.until("(view) => Boolean(view.labels.half)")

        assert visitor.evaluate(ENCLOSED) == boxes
        assert visitor.errors == []


def test_nodes_that_died_unwatched_stand_below_the_boxes():
    with Cluster(Storage, 16, k=4, n=8, w=8, carrier="virtual", seed=7) as cluster:
        cluster.wait_ready()[0].put(b"hello")
        holders = [node.name for node in cluster if node.inspect()["fragments"]]
        spares = [node.name for node in cluster if node.name not in holders]
        cluster.kill(holders[:4])
        picture = still(cluster)

    heights = {dot.name: dot.place[1] for dot in picture.picture.dots}
    assert sorted(enclosed(picture)) == sorted([holders[4:], spares])
    assert min(map(heights.get, holders[:4])) > max(map(heights.get, spares))
