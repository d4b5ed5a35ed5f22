"""What the drawings of Chord share: a ring that has split is drawn as several."""

from cmath import rect
from math import pi, sqrt

from p2pkit.core.description import Look, Overview
from p2pkit.core.value_text import counted

MAX_NODES = 100
"""Maximum nodes whose rings are drawn apart; the search is repeated for each frame."""

# The width of all rings together, and the room between two, in units of the layout.
WIDTH = 2.8
GAP = 0.4


def draw_split_ring(overview: Overview, looks: dict[str, Look]) -> dict[str, Look]:
    """Return `looks`, with each ring in its own box if the nodes form several.

    The rings are the cycles of predecessors, which a node reports as the start of its
    range. Nodes on no ring, such as dead ones, wait in a row below.
    """
    if len(overview.looks) > MAX_NODES or len(rings := _find_rings(overview)) < 2:
        return {**overview.dead, **looks}  # a dead node would keep its last position
    whole = {**overview.dead, **overview.looks, **looks}
    sizes = [sqrt(len(ring)) for ring in rings]
    unit = WIDTH / 2 / sum(sizes)
    left = -(WIDTH + GAP * (len(rings) - 1)) / 2
    placed = {}
    for number, (ring, size) in enumerate(zip(rings, sizes, strict=True), 1):
        radius = unit * size
        label = f"ring {number}: {counted(len(ring), 'node')}"
        for rank, name in enumerate(ring):
            point = left + radius + rect(radius, 2 * pi * rank / len(ring) - pi / 2)
            placed[name] = whole[name]._replace(
                position=(point.real, point.imag), group=label
            )
        left += 2 * radius + GAP
    others = [name for name in whole if name not in placed]
    for rank, name in enumerate(others):
        x = WIDTH * ((rank + 0.5) / len(others) - 0.5)
        placed[name] = whole[name]._replace(position=(x, unit * max(sizes) + GAP))
    return placed


def _find_rings(overview: Overview) -> list[list[str]]:
    """Return the cycles of two or more nodes, each in the order of its ids."""
    ids = overview.ids
    names = {node_id: name for name, node_id in ids.items()}
    before = {
        name: names.get(int(look.ranges[0].first))
        for name, look in overview.looks.items()
        if len(look.ranges) == 1
    }
    rings = []
    seen = set()
    for start in before:
        walk: list[str] = []
        name: str | None = start
        while name is not None and name not in seen:
            seen.add(name)
            walk.append(name)
            name = before.get(name)
        if name in walk[:-1]:
            rings.append(sorted(walk[walk.index(name) :], key=ids.__getitem__))
    return sorted(rings, key=lambda ring: ids[ring[0]])
