"""Pictures of a chain, from a trace: the block tree, and each node's tip over time.

A block has one color in both, and in the live view.
"""

from collections import Counter
from collections.abc import Iterable
from itertools import pairwise
from typing import TYPE_CHECKING

from p2pkit.core import LocalProtocolError, Record
from p2pkit.core.trace import check_kinds, kept
from p2pkit.observe.blocks import EVENTS, BlockTree
from p2pkit.systems.bitcoin.protocol import BlockAccepted, Reorganized
from p2pkit.view.figures import say
from p2pkit.view.model.picture import block_color
from p2pkit.view.plots import axes_or_new
from p2pkit.view.text import escape_mathtext

if TYPE_CHECKING:
    from matplotlib.axes import Axes


def block_tree(
    trace: Iterable[Record], heights: int = 20, ax: "Axes | None" = None
) -> "Axes":
    """Draw the last `heights` levels of the block tree; stale blocks are pale.

    Each block is labeled with the first node to have it, each tip with its node count.
    """
    tree = _tree(trace)
    is_new = ax is None
    ax = axes_or_new(ax)
    top = max(block.height for block in tree.blocks.values())
    tips = Counter(tree.tips.values())
    shown = {
        name: block
        for name, block in tree.blocks.items()
        if block.height > top - heights
    }
    if min(block.height for block in tree.blocks.values()) >= top - heights:
        check_kinds(trace, EVENTS)  # else the dropped blocks are below those shown
    followed = {name for tip in tips for name in tree.branch(tip)}
    for name, block in shown.items():
        x = block.height
        y = -block.lane
        alpha = 1.0 if name in followed else 0.3
        if parent := shown.get(block.parent):
            ax.plot([x - 1, x], [-parent.lane, y], color="black", alpha=alpha, zorder=0)
        color = block_color(block.number)
        ax.scatter(x, y, 160, color, marker="s", alpha=alpha, edgecolors="black")
        ax.text(x, y + 0.25, escape_mathtext(block.first), ha="center", fontsize=7)
        if name in tips:
            ax.text(x, y - 0.4, f"tip of {tips[name]}", ha="center", fontsize=8)
    lanes = 1 + max(block.lane for block in shown.values())
    ax.set(yticks=[], ylim=(0.3 - lanes, 0.7))
    ax.locator_params("x", integer=True)
    if is_new:
        ax.figure.set(figheight=1.2 + 0.6 * lanes)
    stale = len(shown.keys() - followed)
    return say(ax, f"{stale} of {len(shown)} blocks are stale", "height", "")


def tips_in_time(trace: Iterable[Record], ax: "Axes | None" = None) -> "Axes":
    """Draw each node's tip as a band of colors, with forks and reorganizations."""
    check_kinds(trace, EVENTS)
    records = kept(trace)
    tree = _tree(records)
    ax = axes_or_new(ax)
    moves: dict[str, list[tuple[float, str]]] = {name: [] for name in sorted(tree.tips)}
    for record in records:
        match record.event:
            case BlockAccepted(block=name, is_tip=True) if name in tree.blocks:
                color = block_color(tree.blocks[name].number)
                moves[record.node].append((record.at_s, color))
    first_s = min(row[0][0] for row in moves.values() if row)
    end_s = records[-1].at_s + 0.08 * (records[-1].at_s - first_s or 1)
    for place, row in enumerate(moves.values()):
        spans = [(a, b - a) for a, b in pairwise([*(at_s for at_s, _ in row), end_s])]
        colors = [color for _, color in row]
        ax.broken_barh(spans, (place - 0.4, 0.8), facecolors=colors)
    forks = [note.at_s for note in tree.notes.values() if note.text.startswith("fork")]
    ax.vlines(forks, -0.5, len(moves) - 0.5, "black", "dotted", label="fork")
    reorgs = [record for record in records if isinstance(record.event, Reorganized)]
    rows = [list(moves).index(reorg.node) for reorg in reorgs]
    times_s = [reorg.at_s for reorg in reorgs]
    ax.plot(times_s, rows, "kX", mec="white", ms=9, label="reorganization")
    ax.set_yticks(range(len(moves)), list(map(escape_mathtext, moves)), fontsize=7)
    ax.set(xlim=(first_s, end_s), ylim=(len(moves) - 0.5, -0.5))
    say(ax, "", "seconds; a color is a tip", "node")
    ax.legend(loc="lower left", bbox_to_anchor=(0, 1), ncols=2, frameon=False)
    return ax


def _tree(trace: Iterable[Record]) -> BlockTree:
    if not (tree := BlockTree(kept(trace))).blocks:
        check_kinds(trace, EVENTS)
        reason = "no block was mined yet: call mine() of a node, or set mine_s"
        raise LocalProtocolError(reason)
    return tree
