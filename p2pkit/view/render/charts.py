"""What a still shows below the overlay: the chart, the pieces and the blocks.

``static/modules/chart.js``, ``65_pieces.js`` and ``68_blocks.js`` draw the same in a
live view.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from itertools import accumulate, pairwise
from typing import NamedTuple

from p2pkit.observe.frames import CHART_S, HUES, Scene
from p2pkit.view.model.layout import natural_key
from p2pkit.view.model.picture import block_color, look_color
from p2pkit.view.render.shapes import (
    CHAR_WIDTH,
    EMPTY,
    INK,
    MUTED,
    box,
    polyline,
    small_text,
    text_on,
)

# The part of a chart that holds its bars or curves, in pixels.
PLOT_LEFT = 110
PLOT_RIGHT = 560
PLOT_HEIGHT = 90

# Maximum pixels for one row of bars or pieces, and for all rows.
MAX_ROW_HEIGHT = 18
MAX_ROWS_HEIGHT = 220

MIN_NAMED_ROW = 10
"""Pixels that a row needs for its name."""

MAX_NAMED_CURVES = 4
"""With more curves than this, their names would cover each other."""

# Pixels from one height of a chain to the next, and from one branch to the next.
BLOCK_STEP = 44
LANE_STEP = 28

FULLNESS = {"░": 0.3, "▒": 0.5, "▓": 0.75, "█": 1.0}
"""The share of a range of pieces that each character of a map stands for."""


class Plot(NamedTuple):
    """A title, the SVG elements below it with y from 0, and their height in pixels."""

    title: str
    parts: list[str]
    height: float


def charts(scene: Scene, top: float) -> tuple[list[str], float]:
    """Return a scene's charts, one below the other from `top`, and where they end."""
    parts = []
    for plot in filter(None, (_chart(scene), _pieces(scene), _blocks(scene))):
        parts.append(small_text(plot.title, PLOT_LEFT, top, "start"))
        group = "".join(plot.parts)
        parts.append(f'<g transform="translate(0 {top + 14:.0f})">{group}</g>')
        top += plot.height + 36
    return parts, top


def _chart(scene: Scene) -> Plot | None:
    if scene.legend.chart is None or not scene.samples:
        return None
    title, kind = scene.legend.chart
    if kind != "bars" and len(scene.samples) > 1:  # without a past, there is no curve
        curves = _curves(scene, 6, is_stacked=kind == "colors")
        return Plot(title, list(curves), PLOT_HEIGHT + 20)
    _, values = scene.samples[-1]
    if not any(values.values()):
        return None
    row_height = _row_height(len(values))
    return Plot(title, list(_bars(scene, values, row_height)), row_height * len(values))


def _row_height(rows: int) -> float:
    return min(MAX_ROW_HEIGHT, MAX_ROWS_HEIGHT / rows)


def _bars(scene: Scene, values: Mapping[str, float], height: float) -> Iterator[str]:
    """Yield a horizontal bar for each value."""
    longest = max([*values.values(), 1e-9])
    widest_name = CHAR_WIDTH * max(map(len, values))
    left = min(max(PLOT_LEFT, widest_name + 20), PLOT_RIGHT / 2)
    for row, (name, value) in enumerate(values.items()):
        y = row * height
        end = left + (PLOT_RIGHT - left) * max(value, 0) / longest
        yield box(left, y, end + 1 - left, 0.7 * height, _series_color(scene, name, 0))
        if height >= MIN_NAMED_ROW:
            middle = y + 0.35 * height
            yield small_text(name, left - 6, middle, "end")
            yield small_text(f"{value:,.4g}", end + 6, middle, "start")


def _pieces(scene: Scene) -> Plot | None:
    """Return a row for each peer, which shows the pieces that it has."""
    has_cells = {name for name, look in scene.looks.items() if look.cells}
    sharing = {name for name, held in scene.holdings.items() if held.map} - has_cells
    if not (names := sorted(sharing, key=natural_key)):
        return None
    height = _row_height(len(names))
    parts = []
    for row, name in enumerate(names):
        held = scene.holdings[name]
        top = row * height
        bottom = top + 0.8 * height
        width = (PLOT_RIGHT - PLOT_LEFT) / len(held.map)
        parts.append(box(PLOT_LEFT, top, PLOT_RIGHT - PLOT_LEFT, bottom - top, EMPTY))
        for column, letter in enumerate(held.map):
            if letter in FULLNESS:
                left = PLOT_LEFT + column * width
                level = bottom - FULLNESS[letter] * (bottom - top)
                parts.append(box(left, level, width - 1, bottom - level, HUES["blue"]))
        if height >= MIN_NAMED_ROW:
            middle = (top + bottom) / 2
            count = f"{held.pieces} of {held.count}"
            parts.append(small_text(name, PLOT_LEFT - 6, middle, "end"))
            parts.append(small_text(count, PLOT_RIGHT + 6, middle, "start"))
    return Plot("Pieces that each peer has", parts, height * len(names))


def _blocks(scene: Scene) -> Plot | None:
    """Return the end of the block tree; a tip shows how many nodes follow it."""
    if not scene.blocks:
        return None
    highest = max(block.height for block in scene.blocks.values())
    first = max(1, highest + 1 - (PLOT_RIGHT - PLOT_LEFT) // BLOCK_STEP)
    centers = {
        key: (
            PLOT_LEFT + 13 + BLOCK_STEP * (block.height - first),
            LANE_STEP * (block.lane + 1),
        )
        for key, block in scene.blocks.items()
        if block.height >= first
    }
    living = (name for name in scene.tips if scene.nodes[name].state != "dead")
    followers = Counter(scene.tips[name] for name in living)
    heights = {scene.blocks[key].height: x for key, (x, _) in centers.items()}
    parts = [small_text(str(height), x, 4) for height, x in heights.items()]
    for key, (x, y) in centers.items():
        block = scene.blocks[key]
        if block.parent in centers:
            parent_x, parent_y = centers[block.parent]
            parts.append(polyline([(parent_x + 13, parent_y), (x - 13, y)], MUTED, 1.5))
        color = block_color(block.number)
        parts.append(box(x - 13, y - 10, 26, 20, color))
        if followers[key]:
            parts.append(text_on(color, str(followers[key]), x, y))
    bottom = max((y for _, y in centers.values()), default=0) + 10
    return Plot(
        "Blocks by height; a tip counts the nodes that follow it", parts, bottom
    )


def _curves(scene: Scene, top: float, is_stacked: bool) -> Iterator[str]:
    """Yield a step curve over time for each name, or stacked areas, and the axes."""
    names = _series_names(scene)
    rows = [_levels(values, names, is_stacked) for _, values in scene.samples]
    levels = [0, *(level for row in rows for level in row.values())]
    low, high = min(levels), max(levels) or 1
    first_s = max(scene.samples[0][0], scene.at_s - CHART_S)
    spans = _sample_spans(scene, first_s)
    bottom = top + PLOT_HEIGHT
    for number, name in reversed(list(enumerate(names))):  # the highest area first
        points = []
        for (left, right), row in zip(spans, rows, strict=True):
            if name in row:
                y = bottom - PLOT_HEIGHT * (row[name] - low) / (high - low)
                points += [(left, y), (right, y)]
        color = _series_color(scene, name, number)
        if is_stacked:
            area = [(PLOT_LEFT, bottom), *points, (PLOT_RIGHT, bottom)]
            yield polyline(area, color, 0, f'fill="{color}"')
        else:
            label = name if len(names) <= MAX_NAMED_CURVES else ""
            yield polyline(points, color, 1.5)
            yield small_text(label, PLOT_RIGHT + 6, points[-1][1], "start")
    yield polyline(
        [(PLOT_LEFT, top), (PLOT_LEFT, bottom), (PLOT_RIGHT, bottom)], INK, 1
    )
    yield small_text(f"{low:,.4g}", PLOT_LEFT - 6, bottom, "end")
    yield small_text(f"{high:,.4g}", PLOT_LEFT - 6, top, "end")
    yield small_text(f"{first_s:.1f} s", PLOT_LEFT, bottom + 10, "start")
    yield small_text(f"{scene.at_s:.1f} s", PLOT_RIGHT, bottom + 10, "end")


def _series_names(scene: Scene) -> list[str]:
    """Return the names that occur in the samples, those of the legend first."""
    present = dict.fromkeys(name for _, values in scene.samples for name in values)
    return [name for name in scene.legend.colors | present if name in present]


def _series_color(scene: Scene, name: str, number: int) -> str:
    """Return the color that the drawing gives a name, or else the hue `number`."""
    hues = list(scene.legend.hues.values())
    return look_color(scene, name) or hues[number % len(hues)]


def _levels(
    values: Mapping[str, float], names: Sequence[str], is_stacked: bool
) -> Mapping[str, float]:
    """Return the height of each curve in one sample; stacked, they are running sums."""
    if not is_stacked:
        return values
    sums = accumulate(values.get(name, 0) for name in names)
    return dict(zip(names, sums, strict=True))


def _sample_spans(scene: Scene, first_s: float) -> list[tuple[float, float]]:
    """Return the left and right x between which each sample holds."""
    times_s = [max(at_s, first_s) for at_s, _ in scene.samples]
    span_s = scene.at_s - first_s or 1
    width = PLOT_RIGHT - PLOT_LEFT - 8  # so that a sample taken just now is visible
    xs = [PLOT_LEFT + width * (at_s - first_s) / span_s for at_s in times_s]
    return list(pairwise([*xs, PLOT_RIGHT]))
