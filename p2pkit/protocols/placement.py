"""Rows and columns of nodes, for the drawings of scenes whose nodes have roles."""

from collections.abc import Callable

from p2pkit.core.description import Look, Overview

Line = tuple[float, float, float, float]
"""From one x and y to another."""

MAX_PLACED = 30
"""Maximum nodes that fit on a few lines; more are left to the view's layout."""


def line_up(overview: Overview, line_of: Callable[[Look], Line]) -> dict[str, Look]:
    """Space nodes evenly on their lines; a dead node keeps its place."""
    looks = {**overview.dead, **overview.looks}
    lines = dict[Line, list[str]]()
    if len(looks) > MAX_PLACED:
        return {name: look._replace(group="") for name, look in looks.items()}
    for name in sorted(looks):
        lines.setdefault(line_of(looks[name]), []).append(name)
    for (x, y, end_x, end_y), names in lines.items():
        for rank, name in enumerate(names):
            share = (rank + 0.5) / len(names)
            position = x + share * (end_x - x), y + share * (end_y - y)
            looks[name] = looks[name]._replace(position=position)
    return looks
