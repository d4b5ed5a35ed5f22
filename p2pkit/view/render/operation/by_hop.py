"""An operation laid out by hop: as a tree, as a lane for each walker, or as bars."""

from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from itertools import accumulate, batched, pairwise
from math import ceil, dist, inf, sqrt
from typing import NamedTuple

from msgspec import structs

from p2pkit.calls.summary import CallMessage, CallSummary, HopSummary, is_passed_along
from p2pkit.view.model.picture import ROLE_COLORS
from p2pkit.view.render.operation.sheet import (
    HEIGHT,
    IDLE_FONT_PX,
    ON_LIGHT,
    Curve,
    Sheet,
    Spot,
    heading,
    note,
    symbol,
    text_width,
)
from p2pkit.view.render.shapes import box, text

MARGIN = 14
TOP = 20
BOTTOM = HEIGHT - 30  # the nodes that were not reached stand below
MAX_RADIUS = 18.0
IDLE_RADIUS = 6.0
LINK_PX = 1.5
MAX_LINK_PX = 12.0

# Beyond these limits, an operation is summarized by hop.
MAX_MESSAGES = 1_500
MAX_TREE_HOPS = 50
MAX_LANE_HOPS = 130
MAX_LANES = 32
MIN_PITCH_PX = 4.0

MIN_STEP_PX = 40
"""A single walker whose steps would be shorter is drawn in several rows."""

MAX_ROWS = 18
"""Maximum rows of counts; with more hops, a row adds up several."""

MAX_TALL_ROWS = 8
"""Maximum rows for which a hop's counts go on a line below its number."""

MAX_IDLE_NODES = 150
"""Maximum nodes drawn of those that were not reached."""


@dataclass(eq=False)
class _Branch(Spot):
    """A node of the tree, or the pile of a node's `copies` that reached no new node."""

    row: int = 0
    half_width: float = 0.5  # in pitches
    children: list[_Branch] = field(default_factory=list)
    copies: list[CallMessage] = field(default_factory=list)


def draw_by_hop(sheet: Sheet, names: Sequence[str]) -> None:
    """Draw a summary among the live nodes with these names."""
    summary = sheet.summary
    forward = summary.forward
    is_walk = summary.shape != "spreads" and is_passed_along(summary.messages)
    layouts = [_draw_winding, _draw_lanes, _draw_tree] if is_walk else [_draw_tree]
    if sum(not sent.is_answer for sent in forward) > MAX_MESSAGES or not any(
        draw(sheet) for draw in layouts
    ):
        _draw_bars(sheet)
    reached = _reached(forward) | {*summary.knew}
    idle = sorted(name for name in names if name not in reached)
    _draw_idle(sheet, idle, summary.others - len(reached - {summary.origin}))


def _reached(forward: Sequence[CallMessage]) -> set[str]:
    senders = {message.source for message in forward}
    return senders | {message.target for message in forward if message.is_first}


def _draw_idle(sheet: Sheet, names: Sequence[str], count: int) -> None:
    y = HEIGHT - 14
    fate = "not seen reached" if sheet.summary.is_lower_bound else "not reached"
    if not sheet.summary.is_complete:
        fate = "not reached so far"
    counts = {"knew it already": len(sheet.summary.knew), fate: count}
    label = ", ".join(f"{n:,} {words}" for words, n in counts.items() if n > 0)
    if label:
        sheet.ground.append(heading(MARGIN, y, label))
    if not 0 < count <= MAX_IDLE_NODES or count != len(names):  # some have come or gone
        return
    left = 2 * MARGIN + text_width(label, 12)
    widths = [text_width(name, IDLE_FONT_PX) + 5 * IDLE_RADIUS for name in names]
    if left + sum(widths) <= sheet.width:
        for name, x in zip(names, accumulate(widths, initial=left), strict=False):
            sheet.named_idle(Spot(name, None, x + IDLE_RADIUS, y, IDLE_RADIUS))
        return
    pitch = min(27, (sheet.width - MARGIN - left) / len(names))
    for index, name in enumerate(names):
        x = left + (index + 0.5) * pitch
        sheet.node(Spot(name, None, x, y, 0.45 * pitch), "idle")


def _draw_tree(sheet: Sheet) -> bool:
    """Draw each node below the one that reached it first; return whether that fits."""
    top, depth = _grow_tree(sheet)
    answers = [message for message in sheet.summary.forward if message.is_answer]
    if answers:  # their receivers get the last row
        depth = max(depth + 1, *(answer.hop for answer in answers))
    if depth > MAX_TREE_HOPS:
        return False
    branches = _pack(top)[1:]
    step = (BOTTOM - TOP) / (depth + 0.4)
    labels, left = _row_labels(sheet, TOP, step)
    first = min(branch.x - branch.half_width for branch in branches)
    last = max(branch.x + branch.half_width for branch in branches)
    pitch = (sheet.width - MARGIN - left) / (last - first)
    receivers = len({answer.target for answer in answers})
    if pitch < MIN_PITCH_PX or receivers * MIN_PITCH_PX > sheet.width - MARGIN - left:
        return False
    sheet.ground += labels
    for branch in branches:
        branch.x = left + (branch.x - first) * pitch
        branch.y = TOP + branch.row * step
        branch.radius = min(MAX_RADIUS, 0.47 * pitch, 0.4 * step)
    next_x: dict[int, float] = {}
    for branch in sorted(branches, key=lambda branch: -branch.x):
        room = next_x.get(branch.row, sheet.width) - branch.x - branch.radius
        next_x[branch.row] = branch.x - min(branch.half_width * pitch, MAX_RADIUS)
        if branch.copies:
            _draw_pile(sheet, branch, 1.8 * branch.half_width * pitch, 0.7 * step)
        else:
            sheet.node(branch, room=room if step >= 11 else 0)
        for child in branch.children:
            _draw_fork(sheet, branch, child)
    _draw_later_bands(sheet, branches)
    _draw_answers(sheet, answers, branches, left, TOP + depth * step)
    return True


def _draw_later_bands(sheet: Sheet, branches: Sequence[_Branch]) -> None:
    """Draw the way to the result where it goes to a node that was already reached."""
    nodes = {branch.name: branch for branch in branches if not branch.copies}
    leading = [message for message in sheet.summary.forward if message.leads]
    drawn = {(sent.source, sent.target) for sent in leading if sent.is_first}
    for message in leading:
        link = message.source, message.target
        if link not in drawn and message.target in nodes:
            drawn.add(link)
            ends = nodes[message.source], nodes[message.target]
            sheet.band(message, ends, _branch_curve(*ends))


def _draw_answers(
    sheet: Sheet,
    answers: Sequence[CallMessage],
    branches: Sequence[_Branch],
    left: float,
    y: float,
) -> None:
    """Draw the owners of the claimed addresses in a row, linked to each sender."""
    senders = {branch.name: branch for branch in branches}
    by_link: dict[tuple[str, str], CallMessage] = {}
    by_target: dict[str, CallMessage] = {}
    for answer in sorted(answers, key=lambda answer: answer.role == "lost"):
        by_link.setdefault((answer.source, answer.target), answer)
        by_target.setdefault(answer.target, answer)
    spots = {}
    for index, (name, answer) in enumerate(by_target.items()):
        pitch = (sheet.width - MARGIN - left) / len(by_target)
        x = left + (index + 0.5) * pitch
        spots[name] = Spot(name, answer, x, y, min(MAX_RADIUS, 0.4 * pitch))
        sheet.node(spots[name], room=pitch / 2 - spots[name].radius)
    widths = _answer_widths(sheet.summary)
    for (source, target), answer in by_link.items():
        if sender := senders.get(source):
            ends = sender, spots[target]
            width = widths[source, target]
            sheet.link(answer, ends, _fork_curve(*ends), width, has_tip=False)


def _answer_widths(summary: CallSummary) -> dict[tuple[str, str], float]:
    """Return each link's width by its bytes, beside the attacker's average link."""
    sent = Counter[str]()
    arrived = Counter[tuple[str, str]]()
    for message in summary.messages:
        if message.claimed:
            sent[message.target] += message.wire_bytes
        elif message.is_answer:
            arrived[message.source, message.target] += message.arrived_bytes
    return {
        link: min(max(LINK_PX * size * len(sent) / sent.total(), 1), MAX_LINK_PX)
        for link, size in arrived.items()
    }


def _grow_tree(sheet: Sheet) -> tuple[_Branch, int]:
    """Return a branch above all callers, and the last row."""
    top = _Branch("", row=-1)
    nodes: dict[str, _Branch] = {}
    piles: dict[tuple[str, int], _Branch] = {}
    depth = 1
    later_row = _last_hop(sheet.summary) + 1
    for message in _in_tree(sheet.summary.forward):
        if message.source not in nodes:
            nodes[message.source] = _Branch(message.source)
            top.children.append(nodes[message.source])
        sender = nodes[message.source]
        row = max(min(message.hop, later_row), sender.row + 1)
        depth = max(depth, row)
        if message.is_first:
            nodes[message.target] = _Branch(message.target, message, row=row)
            sender.children.append(nodes[message.target])
            continue
        if (sender.name, row) not in piles:
            piles[sender.name, row] = _Branch("", message, row=row, half_width=0.3)
            sender.children.append(piles[sender.name, row])
        piles[sender.name, row].copies.append(message)
    for branch in filter(sheet.is_prominent, nodes.values()):
        branch.half_width = max(0.6, len(nodes) / 50)
    return top, depth


def _last_hop(summary: CallSummary) -> int:
    """Return the last hop with a row of its own; later messages share one.

    That is the sentence's count, unless a flood's last copies go one link further.
    """
    forward = summary.forward
    links = {(sent.source, sent.target) for sent in forward}
    is_flood = summary.shape == "spreads" and len(links) == len(forward)
    if is_flood or summary.is_attack or summary.route == "copies":
        return max(sent.hop for sent in forward)
    return max(summary.hops, 1)


def _in_tree(forward: Sequence[CallMessage]) -> list[CallMessage]:
    """Leave out the answers to an attack, unless the route goes on from them."""
    senders = {message.source for message in forward}
    return [
        message
        for message in forward
        if not message.is_answer or (message.is_first and message.target in senders)
    ]


def _pack(branch: _Branch) -> list[_Branch]:
    """Place each subtree as far left as its rows allow; return all, `branch` first."""
    placed: list[_Branch] = []
    right_ends = defaultdict[int, float](lambda: -inf)
    children = sorted(branch.children, key=lambda child: bool(child.copies))
    for child in children:
        subtree = _pack(child)
        # A link that skips rows, as with requests in turn, needs a column of its own.
        skipped = range(branch.row + 1, child.row)
        column = [replace(child, row=row) for row in skipped]
        parts = [*subtree, *column]
        overlaps = (right_ends[part.row] + part.half_width - part.x for part in parts)
        shift = max(-child.x, *overlaps)
        for part in parts:
            part.x += shift
            right_ends[part.row] = max(right_ends[part.row], part.x + part.half_width)
        placed += subtree
    if children:
        branch.x = (children[0].x + children[-1].x) / 2
    return [branch, *placed]


def _fork_curve(parent: Spot, child: Spot) -> Curve:
    drop = child.y - parent.y
    bends = (parent.x, parent.y + 0.7 * drop), (child.x, parent.y + 0.3 * drop)
    return (parent.x, parent.y), *bends, (child.x, child.y)


def _branch_curve(parent: _Branch, child: _Branch) -> Curve:
    curve = _fork_curve(parent, child)
    if child.row > parent.row + 1:  # it turns early, to pass the nodes in between
        corner = child.x, parent.y
        return curve[0], corner, corner, curve[3]
    return curve


def _draw_fork(sheet: Sheet, parent: _Branch, child: _Branch) -> None:
    assert child.message is not None
    message = child.message
    if child.copies:  # a pile is no node, so the way to the result cannot end there
        message = structs.replace(message, leads=False)
    width = 0.8 if child.copies else LINK_PX
    curve = _branch_curve(parent, child)
    sheet.link(message, (parent, child), curve, width, has_tip=False)
    if child.message.refusal and not child.copies:
        above = child.y - child.radius - 8
        sheet.mark(child.message, symbol(child.x, above, 6, "lost"))


def _draw_pile(sheet: Sheet, pile: _Branch, width: float, height: float) -> None:
    count = len(pile.copies)
    width = min(width, 2 * MAX_RADIUS)
    gap = min(9.0, width, height, sqrt(width * height / count))
    columns = max(1, min(int(width / gap), ceil(sqrt(count))))
    rows = ceil(count / columns)
    gap = min(gap, height / rows)
    for index, message in enumerate(pile.copies):
        row, column = divmod(index, columns)
        x = pile.x + (column - (columns - 1) / 2) * gap
        y = pile.y + (row - (rows - 1) / 2) * gap
        sheet.mark(message, symbol(x, y, 0.44 * gap, message.drawn_role))


class _Row(NamedTuple):
    """Hops that are counted together; `middle` is their place, in hops."""

    title: str
    middle: float
    hops: Sequence[HopSummary]


def _rows(sheet: Sheet) -> list[_Row]:
    last = _last_hop(sheet.summary)
    numbered = [hop for hop in sheet.summary.by_hop if hop.hop <= last]
    size = ceil(len(numbered) / MAX_ROWS) or 1
    rows = []
    for hops in batched(numbered, size, strict=False):
        title = f"{sheet.row_title} {hops[0].hop}"
        if len(hops) > 1:
            title = f"{sheet.row_title}s {hops[0].hop}-{hops[-1].hop}"
        rows.append(_Row(title, (hops[0].hop + hops[-1].hop) / 2, hops))
    if later := sheet.summary.by_hop[len(numbered) :]:
        rows.append(_Row("later", last + 1, later))
    return rows


def _row_labels(sheet: Sheet, top: float, step: float) -> tuple[list[str], float]:
    """Return the counts of each hop, and the x at which the free room begins."""
    summary = sheet.summary
    forward = summary.forward
    reached = _reached(forward)
    pending = Counter(
        (copy.hop, "held back" if copy.held_by else "in flight")
        for copy in forward
        if copy.role == "useful" and (copy.held_by or copy.target not in reached)
    )
    labels = []
    right = 0.0
    rows = _rows(sheet)
    for title, middle, hops in rows:
        counts = _counts(hops, pending)
        x: float = MARGIN
        y = top + middle * step
        if len(rows) <= MAX_TALL_ROWS:
            labels.append(heading(x, y - 7, title))
            y += 7
        else:
            labels.append(heading(x, y, title))
            x += text_width(title, 12) + 8
        labels.append(note(x, y, counts, 11.5, anchor="start"))
        right = max(right, x + text_width(counts, 10) + MARGIN)
    return labels, right


def _counts(row: Sequence[HopSummary], pending: Counter[tuple[int, str]]) -> str:
    counts = Counter[str]()
    for hop in row:
        known = hop.new + hop.wasted + hop.lost + hop.dropped + hop.answers
        on_way = {fate: pending[hop.hop, fate] for fate in ("in flight", "held back")}
        repeated = hop.messages - known - sum(on_way.values())
        counts.update(new=hop.new, wasted=hop.wasted, again=repeated, lost=hop.lost)
        counts["dropped"] += hop.dropped
        counts["answer" if hop.answers == len(row) == 1 else "answers"] += hop.answers
        counts.update(on_way)
    return ", ".join(f"{count:,} {fate}" for fate, count in (+counts).items())


def _draw_bars(sheet: Sheet) -> None:
    summary = sheet.summary
    rows = _rows(sheet)
    depth = min(summary.by_hop[-1].hop, _last_hop(summary) + 1)
    step = (BOTTOM - TOP) / (depth + 0.5)
    labels, left = _row_labels(sheet, TOP, step)
    remark = "Too many messages to draw each: a bar shows those of a hop."
    sheet.ground += [*labels, note(sheet.width - MARGIN, 12, remark, anchor="end")]
    longest = max(sum(hop.messages for hop in row.hops) for row in rows)
    height = min(26, 0.7 * step * len(rows[0].hops))
    forward = summary.forward
    for _, middle, hops in rows:
        sent = [copy for copy in forward if hops[0].hop <= copy.hop <= hops[-1].hop]
        x = left
        y = TOP + middle * step - height / 2
        for role, color in ROLE_COLORS.items():
            if copies := [copy for copy in sent if copy.drawn_role == role]:
                width = (sheet.width - MARGIN - left) * len(copies) / longest
                bar = box(x, y, width, height, color)
                if text_width(count := f"{len(copies):,}", 11) < width:
                    bar += text(x + width / 2, y + height / 2, count, 11, ON_LIGHT)
                sheet.mark(copies[0], bar)
                x += width + 1


def _draw_winding(sheet: Sheet) -> bool:
    """Draw a single long walk as one path that winds down; return whether it is one."""
    forward = sheet.summary.forward
    left = 66
    width = sheet.width - left - MARGIN
    height = BOTTOM - TOP
    is_single = sum(not message.parent for message in forward) == 1
    if not is_single or len(forward) * MIN_STEP_PX <= width:
        return False
    count = len(forward) + 1
    columns = ceil(sqrt(count * width / height))
    rows = ceil(count / columns)
    step = width / columns
    lane = height / rows
    radius = min(MAX_RADIUS, 0.33 * step, 0.33 * lane)
    spots: list[Spot] = []
    for hop, message in enumerate([None, *forward]):
        row, column = divmod(hop, columns)
        place = columns - 1 - column if row % 2 else column
        x = left + (place + 0.5) * step
        y = TOP + (row + 0.5) * lane
        name = message.target if message else sheet.summary.origin
        spots.append(Spot(name, message, x, y, radius))
        if place == 0 and row % ceil(14 / lane) == 0:
            sheet.ground.append(note(MARGIN, y, f"hop {hop}", anchor="start"))
    for message, (before, spot) in zip(forward, pairwise(spots), strict=True):
        start = before.x, before.y
        share = 1 - (radius + 1) / dist(start, (spot.x, spot.y))
        end = (
            before.x + share * (spot.x - before.x),
            before.y + share * (spot.y - before.y),
        )
        sheet.link(
            message, (before, spot), (start, start, start, end), has_tip=step > 20
        )
        if message.drawn_role == "lost":
            middle = (before.x + spot.x) / 2, (before.y + spot.y) / 2
            sheet.mark(message, symbol(*middle, 6, "lost"))
    *passed, last = spots
    for spot in passed:
        sheet.node(spot)
    sheet.node(last, room=sheet.width - last.x - radius)
    return True


def _draw_lanes(sheet: Sheet) -> bool:
    """Draw a lane for each walker; return whether they fit."""
    forward = sheet.summary.forward
    starts = [message.number for message in forward if not message.parent]
    depth = max(message.hop for message in forward)
    if len(starts) > MAX_LANES or depth > MAX_LANE_HOPS:
        return False
    top = TOP + 6
    left = 64
    step = min(200, (sheet.width - left - 44) / depth)
    lane = (BOTTOM - top) / len(starts)
    radius = min(MAX_RADIUS + 2, 0.37 * step, 0.44 * lane)
    spots = {0: Spot(sheet.summary.origin, None, 34, (top + BOTTOM) / 2, MAX_RADIUS)}
    for message in forward:
        before = spots[message.parent]
        x = left + message.hop * step
        y = before.y
        if not message.parent:
            y = top + (starts.index(message.number) + 0.5) * lane
        spot = spots[message.number] = Spot(message.target, message, x, y, radius)
        bends = (before.x, y), (before.x + 1, y)
        curve = (before.x, before.y), *bends, (x - radius - 1, y)
        sheet.link(message, (before, spot), curve, has_tip=step > 20)
        if message.drawn_role == "lost":
            sheet.mark(message, symbol(x - step / 2, y, 6, "lost"))
    passed_on = {message.parent for message in forward}
    for number, spot in spots.items():
        room = step - 2 * radius - 12
        if number not in passed_on and not sheet.is_prominent(spot):
            room = sheet.width - spot.x - radius
        sheet.node(spot, room=room if lane >= 11 else 0)
    labels_y = top + lane / 2 - radius - 14
    for hop in range(depth, 0, -ceil(60 / step)):
        sheet.ground.append(note(left + hop * step, labels_y, f"hop {hop}"))
    return True
