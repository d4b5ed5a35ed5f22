"""A lookup in its protocol's own space: a ring of ids, or their binary tree.

Ids and keys are given as shares of the id space, from 0 to 1.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from itertools import pairwise
from math import cos, dist, sin, tau

from p2pkit.calls.summary import CallMessage, CallSummary
from p2pkit.observe.frames import HUES
from p2pkit.view.model.layout import Position, spread_on_circle
from p2pkit.view.render.operation.sheet import (
    HEIGHT,
    INK,
    MUTED,
    PALE,
    PAPER,
    Curve,
    Sheet,
    Spot,
    heading,
    note,
    stroke,
    symbol,
)
from p2pkit.view.render.shapes import box, text

ID_BITS = 52
"""The leading bits of an id that a float holds."""

MAX_RING_NODES = 150
"""Maximum nodes on a ring for which those that took no part are drawn."""

MAX_LISTED = 12
"""Maximum requests listed beside a ring."""

RING_CENTER = 640, HEIGHT / 2
RING_RADII = 230, HEIGHT / 2 - 28

LEAVES_Y = 178
TREE_NOTE = "The tree of ids. Gray boxes count nodes not asked."
FATES = {"lost": ", lost", "wasted": ", unneeded"}


def _requests(summary: CallSummary) -> list[CallMessage]:
    """Return the first answered and the first lost request between two nodes."""
    chosen: dict[tuple[str, str, bool], CallMessage] = {}
    for message in sorted(summary.forward, key=lambda message: not message.leads):
        link = message.source, message.target, message.role == "lost"
        chosen.setdefault(link, message)
    return sorted(chosen.values(), key=lambda message: message.number)


def _spots(summary: CallSummary) -> dict[str, Spot]:
    spots = {summary.origin: Spot(summary.origin)}
    for message in sorted(summary.forward, key=lambda message: not message.is_first):
        spots.setdefault(message.target, Spot(message.target, message))
    for message in summary.forward:
        spots.setdefault(message.source, Spot(message.source))
    return spots


def _draw_request(
    sheet: Sheet, message: CallMessage, ends: tuple[Spot, Spot], curve: Curve
) -> None:
    """Draw an arrow with the number of its hop, or with a cross if it was lost."""
    sheet.link(message, ends, curve, 1.8)
    is_lost = message.role == "lost"
    points = (_along(curve, percent / 100) for percent in range(100, 50, -1))
    clear = (
        point for point in points if dist(point, curve[-1]) > (38 if is_lost else 22)
    )
    x, y = next(clear, _along(curve, 0.5))
    if is_lost:
        sheet.mark(message, symbol(x, y, 6, "lost"))
    else:
        number = text(x, y, str(message.hop), 11, PAPER)
        sheet.mark(message, box(x - 8, y - 8, 16, 16, MUTED, 8) + number)


def _along(curve: Curve, share: float) -> Position:
    points = list(curve)
    while len(points) > 1:
        points = [_between(a, b, share) for a, b in pairwise(points)]
    return points[0]


def _between(start: Position, end: Position, share: float) -> Position:
    x, y = start
    return x + (end[0] - x) * share, y + (end[1] - y) * share


def _ring_shape(sheet: Sheet) -> tuple[Position, Position]:
    """Return the center and the radii; a wide sheet lists the requests on the left."""
    middle = HEIGHT / 2
    if sheet.is_narrow:
        return (sheet.width / 2, middle), (0.38 * sheet.width, middle - 32)
    return RING_CENTER, RING_RADII


def draw_ring(sheet: Sheet, ids: Mapping[str, float], key: float) -> None:
    """Draw the nodes clockwise by id, moved apart so that none hides another."""
    spots = _spots(sheet.summary)
    shown = ids if len(ids) <= MAX_RING_NODES else {name: ids[name] for name in spots}
    center, radii = _ring_shape(sheet)
    key_spot = Spot("", radius=7)
    length = tau * min(radii)
    small = min(11.0, 0.2 * length / len(shown))
    for spot in spots.values():
        spot.radius = min(17.0, 0.22 * length / len(spots))
    idle = [Spot(name, radius=small) for name in shown if name not in spots]
    nodes = [*spots.values(), *idle]
    turns = {key_spot: key} | {spot: ids[spot.name] for spot in nodes}
    order = sorted(turns, key=turns.__getitem__)
    adjacent = pairwise([*order, order[0]])
    gaps = [1.1 * (a.radius + b.radius) / length for a, b in adjacent]
    exact = [turns[spot] for spot in order]
    for spot, turn in zip(order, spread_on_circle(exact, gaps) or exact, strict=True):
        spot.x = center[0] + radii[0] * sin(tau * turn)
        spot.y = center[1] - radii[1] * cos(tau * turn)
    _draw_ring_ground(sheet, (key_spot.x, key_spot.y))
    for spot in idle:
        sheet.node(spot, "idle")
    for spot in spots.values():
        sheet.node(spot)
    for message in _requests(sheet.summary):
        ends = spots[message.source], spots[message.target]
        start, end = ((spot.x, spot.y) for spot in ends)
        pull = 0.7 if message.role == "lost" else 0.55
        bends = _between(start, center, pull), _between(end, center, pull)
        rim = _between(end, center, (ends[1].radius + 3) / dist(end, center))
        _draw_request(sheet, message, ends, (start, *bends, rim))
    if not sheet.is_narrow:
        _list_requests(sheet)


def _draw_ring_ground(sheet: Sheet, key_at: Position) -> None:
    center, radii = _ring_shape(sheet)
    shape = 'cx="{}" cy="{}" rx="{}" ry="{}"'.format(*center, *radii)
    diamond = "M{:.1f},{:.1f} m0,-8 l7,8 -7,8 -7,-8z".format(*key_at)
    sheet.ground += [
        f'<ellipse {shape} fill="none" stroke="{PALE}" stroke-width="2"/>',
        f'<path d="{diamond}" fill="{HUES["green"]}"/>',
        text(*_between(center, key_at, 1.15), "key", 13, INK),
        note(14, HEIGHT - 9, "The ring of ids, clockwise.", 11, anchor="start"),
    ]


def _list_requests(sheet: Sheet) -> None:
    repeats = defaultdict[str, list[CallMessage]](list)
    for message in sheet.summary.forward:
        what = message.kind + FATES.get(message.role, "")
        repeats[f"{message.source} → {message.target}: {what}"].append(message)
    y = HEIGHT / 2 - 11 * min(len(repeats) - 1, MAX_LISTED)
    for words, (first, *again) in list(repeats.items())[:MAX_LISTED]:
        times = f" ({len(again) + 1} times)" if again else ""
        line = note(66, y, words + times, anchor="start")
        sheet.mark(first, heading(14, y, f"hop {first.hop}") + line)
        y += 22
    if rest := sum(map(len, list(repeats.values())[MAX_LISTED:])):
        sheet.ground.append(note(66, y, f"and {rest} more", anchor="start"))


@dataclass
class _Subtree:
    """The nodes whose ids share a prefix; it is folded if it has no `halves`."""

    names: list[str]
    depth: int
    is_nearest: bool  # no node outside it is nearer to the key than one inside
    halves: list[_Subtree] = field(default_factory=list)
    x: float = 0.0

    def walk(self) -> Iterator[_Subtree]:
        """Yield all subtrees from left to right, each after its halves."""
        for half in self.halves:
            yield from half.walk()
        yield self

    def leaves(self) -> list[_Subtree]:
        return [subtree for subtree in self.walk() if not subtree.halves]


def _unfold(tree: _Subtree, bits: Mapping[str, int], key: int, asked: set[str]) -> None:
    """Split a subtree until each asked node has its own, and further toward the key."""
    names = tree.names
    max_asked = 0 if tree.is_nearest else 1
    if len(names) == 1 or len(asked.intersection(names)) <= max_asked:
        return
    # The highest bit in which the ids differ, or 0.
    fork = 1 << (bits[names[0]] ^ bits[names[-1]]).bit_length() >> 1
    zeros = sum(not bits[name] & fork for name in names) if fork else len(names) // 2
    for bit, half in ((0, names[:zeros]), (fork, names[zeros:])):
        is_nearest = tree.is_nearest and key & fork == bit
        tree.halves.append(_Subtree(half, tree.depth + 1, is_nearest))
        _unfold(tree.halves[-1], bits, key, asked)


def draw_id_tree(sheet: Sheet, ids: Mapping[str, float], key: float) -> None:
    """Draw the binary tree of the ids, with the untouched subtrees folded."""
    spots = _spots(sheet.summary)
    bits = {name: int(share * 2**ID_BITS) for name, share in ids.items()}
    root = _Subtree(sorted(bits, key=bits.__getitem__), 0, is_nearest=True)
    _unfold(root, bits, int(key * 2**ID_BITS), set(spots))
    leaves = root.leaves()
    pitch = (sheet.width - 28) / len(leaves)
    radius = min(22.0, 0.45 * pitch)
    for index, leaf in enumerate(leaves):
        leaf.x = 14 + (index + 0.5) * pitch
    _draw_branches(sheet, root, pitch, LEAVES_Y - radius)
    for leaf in leaves:
        asked = [spots[name] for name in leaf.names if name in spots]
        if rest := len(leaf.names) - len(asked):
            sheet.ground += _folded(leaf.x, LEAVES_Y - radius - 11, pitch, rest)
        for spot in asked:
            spot.x, spot.y = leaf.x, LEAVES_Y
            spot.radius = radius
            sheet.node(spot)
    y = LEAVES_Y + radius + 3
    for message in _requests(sheet.summary):
        source, target = spots[message.source], spots[message.target]
        low = y + 42 + 92 * abs(target.x - source.x) / sheet.width
        low += 8 if message.role == "lost" else 0
        curve = (source.x, y - 3), (source.x, low), (target.x, low), (target.x, y)
        _draw_request(sheet, message, (source, target), curve)
    sheet.ground.append(note(14, HEIGHT - 9, TREE_NOTE, 11, anchor="start"))


def _folded(x: float, y: float, pitch: float, count: int) -> list[str]:
    width = min(pitch - 2, 76)
    words = f"+{count:,} more" if width > 70 else f"+{count}"
    label = note(x, y, words, 11) if width > 6 * len(words) else ""
    return [box(x - width / 2, y - 11, width, 22, PALE, 6), label]


def _draw_branches(sheet: Sheet, root: _Subtree, pitch: float, bottom: float) -> None:
    step = (bottom - 44) / max(1, *(leaf.depth for leaf in root.leaves()))
    for tree in root.walk():
        if tree.halves:
            tree.x = (tree.halves[0].x + tree.halves[1].x) / 2
        y = 22 + tree.depth * step
        for half in tree.halves:
            end = y + step if half.halves else bottom
            way = f"M{tree.x:.1f},{y:.1f} H{half.x:.1f} V{end:.1f}"
            color, width = (HUES["green"], 3) if half.is_nearest else (MUTED, 1)
            sheet.ground.append(stroke(way, color, width))
    # Shade the smallest subtree around the key that has the first finder.
    finders = set(sheet.summary.finders[:1])
    around = (tree for tree in root.walk() if tree.is_nearest and tree.halves)
    nearest = next((tree for tree in around if finders <= set(tree.names)), root)
    label = "the thick branch leads to the key"
    y = 9.0
    if nearest is not root:
        leaves = nearest.leaves()
        y = 22 + nearest.depth * step - 12
        size = len(leaves) * pitch, 2 * LEAVES_Y - bottom + 8 - y
        shade = box(leaves[0].x - pitch / 2, y, *size, f"{HUES['green']}22", 8)
        sheet.ground.insert(0, shade)
        label = "subtree around the key"
    half_width = 3.5 * len(label)
    x = min(max(nearest.x, half_width), sheet.width - half_width)
    pill = box(x - half_width, y - 8, 2 * half_width, 16, PAPER, 8)
    sheet.ground += [pill, text(x, y, label, 12, INK)]
