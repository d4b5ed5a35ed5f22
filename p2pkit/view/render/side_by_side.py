"""The still of a call: its sentence, the overlay beside its figure, and its cost."""

from textwrap import wrap

from p2pkit.view.model.picture import Picture
from p2pkit.view.render.operation.figure import BAR_HEIGHT, BESIDE_WIDTH, Figure, image
from p2pkit.view.render.operation.sheet import HEIGHT, INK, PALE, PAPER, WIDTH
from p2pkit.view.render.shapes import box, text
from p2pkit.view.render.svg import Drawing, legend_svg, overlay_svg

SENTENCE_CHARS = 104
SENTENCE_GROUND = "#e5eefb"
LINE_PX = 21

PANE_HEIGHT = HEIGHT + 30
PANE_SCALE = 150
"""Pixels from the middle of an overlay beside a figure to its rim."""

ALONE_SCALE = 185
"""The same for a ring that stands alone."""


def call_svg(picture: Picture, figure: Figure, sentence: str) -> str:
    """Return all of it as one image."""
    lines = wrap(sentence, SENTENCE_CHARS)
    top = 16 + LINE_PX * len(lines)
    parts = [box(0, 0, WIDTH, top, SENTENCE_GROUND)]
    for row, line in enumerate(lines):
        parts.append(text(14, 18 + LINE_PX * row, line, 16, INK, "start"))
    panes, height = _panes(picture, figure)
    parts.append(f'<g transform="translate(0 {top})">{panes}</g>')
    legend, bottom = legend_svg(picture, WIDTH, top + height + 12)
    parts += [legend, f'<g transform="translate(0 {bottom + 6})">{figure.bar}</g>']
    height = bottom + 6 + (BAR_HEIGHT if figure.bar else 0)
    return image(box(0, 0, WIDTH, height, PAPER) + "".join(parts), height, sentence)


def _panes(picture: Picture, figure: Figure) -> tuple[str, int]:
    """Return the overlay and the figure, and their height."""
    if not figure.is_beside:
        drawing = Drawing(picture, ALONE_SCALE if figure.is_ring else None)
        return overlay_svg(drawing, WIDTH, drawing.pane_height), drawing.pane_height
    left = WIDTH - BESIDE_WIDTH
    overlay = overlay_svg(Drawing(picture, PANE_SCALE), left, PANE_HEIGHT)
    shift = f"translate({left} {(PANE_HEIGHT - HEIGHT) // 2})"
    border = box(left, 0, 1, PANE_HEIGHT, PALE)
    return f'{overlay}{border}<g transform="{shift}">{figure.route}</g>', PANE_HEIGHT
