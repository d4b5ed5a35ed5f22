"""The picture of a Merkle DAG: its blocks, their links, and what two versions share."""

from itertools import count
from typing import TYPE_CHECKING

from p2pkit.core import LocalProtocolError
from p2pkit.systems.ipfs.protocol import Blocks, Cid
from p2pkit.systems.ipfs.protocol.dag import walk
from p2pkit.systems.ipfs.protocol.unixfs import DagNode, Kind
from p2pkit.view.figures import axes
from p2pkit.view.text import escape_controls

if TYPE_CHECKING:
    from matplotlib.axes import Axes

MAX_BLOCKS = 100
OLD_FILL = "#e8eef4"
NEW_FILL = "#f0a848"
EDGE_COLOR = "#31688e"


def dag(
    root: Cid, blocks: Blocks, before: Cid | None = None, ax: "Axes | None" = None
) -> "Axes":
    """Draw a DAG with its root at the left; a shared block is drawn only once.

    A box shows the end of a block's CID and what the block is. Given the root of an
    earlier version as `before`, blocks that it does not have are orange and bold.
    """
    cids = list(walk(blocks, root))
    if len(cids) > MAX_BLOCKS:
        reason = (
            f"{len(cids):,} blocks are more than the {MAX_BLOCKS} that a picture "
            "shows: draw a part, or import with larger chunks"
        )
        raise LocalProtocolError(reason)
    nodes = {cid: blocks.node(cid) for cid in cids}
    old = set(walk(blocks, before or root))
    places = _block_positions(nodes)
    columns, rows = (max(along) + 1 for along in zip(*places.values(), strict=True))
    ax = ax or axes(width=2.9 * columns, height=0.8 + 0.36 * rows)
    ax.set(xlim=(-0.3, columns - 0.7), ylim=(rows - 0.4, -0.6))
    ax.set_axis_off()
    boxes = {
        cid: ax.text(
            *places[cid],
            f"…{str(cid)[-5:]} {_caption(node)}",
            ha="center",
            va="center",
            size=8,
            family="monospace",
            weight="normal" if cid in old else "bold",
            bbox={
                "boxstyle": "round",
                "fc": OLD_FILL if cid in old else NEW_FILL,
                "ec": EDGE_COLOR,
            },
        )
        for cid, node in nodes.items()
    }
    for cid, node in nodes.items():
        for child in dict.fromkeys(link.cid for link in node.links):
            ax.annotate(
                "",
                (0, 0.5),
                (1, 0.5),
                boxes[child],
                boxes[cid],
                {"arrowstyle": "->", "color": EDGE_COLOR, "shrinkA": 3, "shrinkB": 3},
                zorder=1,
            )
            names = [
                link.name for link in node.links if link.cid == child and link.name
            ]
            (x, y) = places[cid]
            (to_x, to_y) = places[child]
            ax.text(
                (x + to_x) / 2,
                (y + to_y) / 2,
                escape_controls(b"\n".join(names).decode(errors="replace")),
                ha="center",
                va="center",
                size=8,
                parse_math=False,
                bbox={"fc": "white", "ec": "none", "pad": 1},
            )
    return ax


def _block_positions(nodes: dict[Cid, DagNode]) -> dict[Cid, tuple[float, float]]:
    """Return each block's (column, row): one row per leaf, parents to the left."""
    rows: dict[Cid, float] = {}  # children before their parents
    free = count()

    def place(cid: Cid) -> float:
        below = [place(link.cid) for link in nodes[cid].links if link.cid not in rows]
        rows[cid] = (below[0] + below[-1]) / 2 if below else next(free)
        return rows[cid]

    place(next(iter(nodes)))
    columns = dict.fromkeys(nodes, 0)
    for cid in reversed(rows):
        for link in nodes[cid].links:
            columns[link.cid] = max(columns[link.cid], columns[cid] + 1)
    return {cid: (columns[cid], rows[cid]) for cid in nodes}


def _caption(node: DagNode) -> str:
    if node.kind is not Kind.FILE:
        return node.kind.name.lower()
    return f"{len(node.links)} parts" if node.links else f"{node.size:,} B"
