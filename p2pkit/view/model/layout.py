"""Layouts: the position of each node in a square from -1 to 1, with y pointing down.

The layout is chosen from the overlay's edge kinds, which show whether it is a ring or a
tree, and otherwise from its shape. `Layouter` keeps positions stable while the overlay
changes, so that a viewer does not lose track of a node when another joins.

networkx and numpy are imported on first use, since the playground starts without them.
"""

import itertools
import re
import threading
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import accumulate, pairwise
from math import atan2, cos, hypot, inf, isqrt, pi, sin
from typing import TYPE_CHECKING, Any

from p2pkit.core import LocalProtocolError, format_address
from p2pkit.observe.frames import Link, Scene
from p2pkit.observe.graph import overlay_graph
from p2pkit.observe.meters import ATTACKER
from p2pkit.observe.snapshot import Snapshot
from p2pkit.view.model.links import is_sparse
from p2pkit.view.model.torus import find_torus, shift_ends

if TYPE_CHECKING:
    import networkx as nx

    from p2pkit.view.model.forces import Pairs

    Links = nx.Graph[str]
    Overlay = nx.DiGraph[str]

Position = tuple[float, float]
"""A position (x to the right, y down), each from -1 to 1."""

Positions = dict[str, Position]

MAX_LAYERED_NODES = 40
"""Maximum nodes for a layered tree; larger trees use the narrower radial layout."""

MAX_SPREAD_NODES = 100
"""Maximum nodes that are spread evenly; more are drawn small enough."""

MIN_TREE_SHARE = 0.75
"""Share of the nodes that a broadcast tree must reach before it decides the layout."""

MIN_LOOP_SHARE = 0.7
"""Minimum fraction of nodes linked to the next by name for the ``loop`` layout. A
small-world graph keeps most of these links; a random graph has hardly any."""

MIN_MESH_SHARE = 0.75
"""Minimum fraction of all pairs that are linked in a full mesh. Dead nodes have no
links to each other, and a ring of four has two thirds."""


def places(graph: Overlay, layout: str | Mapping[str, Position] | None) -> Positions:
    """Return the position of each node.

    `layout` is ``circle`` (by rank of id), ``id-circle`` or ``ring`` (by id), ``loop``
    (by name), ``id-ring`` (by id, without overlaps), ``id-tree`` (leaves in a row),
    ``prefix-tree``, ``tree``, ``radial``, ``grid``, ``force``, or a mapping
    from name to position. By default `choose_layout` picks one. Raises
    `LocalProtocolError` if there is no such layout, or a node is missing from the
    mapping.
    """
    if isinstance(layout, Mapping):
        if lost := [name for name in graph if name not in layout]:
            reason = f"the layout has no place for {lost[0]}: give one for every node"
            raise LocalProtocolError(reason)
        return {name: layout[name] for name in graph}
    return LAYOUTS[layout_name(layout) or choose_layout(graph)](graph)


def layout_name(layout: str | None) -> str | None:
    """Return a layout's canonical name, or None for None; raise if it is unknown."""
    name = LAYOUT_ALIASES.get(layout, layout) if layout is not None else None
    if name is not None and name not in LAYOUTS:
        there = ", ".join((*LAYOUTS, *LAYOUT_ALIASES))
        reason = f"there is no layout {layout!r}; there are {there}"
        raise LocalProtocolError(reason)
    return name


def choose_layout(graph: Overlay) -> str:
    """Return the name of the layout that best shows an overlay's structure."""
    import networkx as nx

    kinds = {kind for *_, data in graph.edges.data() for kind in data.get("kinds", ())}
    if kinds & {"successor", "finger"}:
        return "id-circle"
    if "bucket" in kinds or not graph.edges:
        return "circle"
    in_layers = "tree" if len(graph) <= MAX_LAYERED_NODES else "radial"
    if EAGER in kinds and _has_tree(graph):
        return in_layers
    links = undirected_links(graph)
    if nx.is_tree(links):
        return in_layers
    if _lattice_cells(links) is not None:
        return "grid"
    names = _natural_sort(links)
    linked = sum(links.has_edge(a, b) for a, b in pairwise([*names, names[0]]))
    return "loop" if linked >= MIN_LOOP_SHARE * len(names) else "force"


def is_mesh_on_loop(graph: Overlay, layout: str | None) -> bool:
    """Return whether a ``loop`` shows a full mesh, which has a ring in any order."""
    if layout != "loop":
        return False
    links = {frozenset(pair) for pair in graph.edges()}
    pairs = len(graph) * (len(graph) - 1) / 2
    return len(links) >= MIN_MESH_SHARE * pairs


def default_layout(cluster: Any, described: str | None) -> str | Positions | None:
    """Return the layout for a cluster whose description names the layout `described`.

    A topology that is a grid or a torus goes first, and keeps its shape when nodes die.
    Any other sparse one shows its own shape in place of a circle. A DHT makes its own
    links, so it keeps its layout by id.
    """
    import networkx as nx

    overlay = getattr(getattr(cluster, "_options", None), "overlay", None)
    if overlay is None or described in ID_LAYOUTS:
        return described
    names = overlay.names
    count = sum(map(len, overlay.linked)) // 2
    is_far_from_complete = 4 * count < len(names) * (len(names) - 1)
    if described == "circle" and is_far_from_complete and is_sparse(count, len(names)):
        described = None
    if overlay.degree > 4:
        return described
    links: Links = nx.Graph()
    for name, linked in zip(names, overlay.linked, strict=True):
        links.add_node(name)
        links.add_edges_from((name, names[index]) for index in linked)
    cells = _lattice_cells(links)
    return described if cells is None else _place_cells(cells)


def _has_eager_edges(shown: Any) -> bool:
    return isinstance(shown, Scene) and any(edge[2] == EAGER for edge in shown.edges)


def _has_tree(graph: Overlay) -> bool:
    """Return whether the broadcast tree's (eager) edges span most linked nodes."""
    import networkx as nx

    largest = max(map(len, nx.connected_components(undirected_links(graph, EAGER))))
    return largest > MIN_TREE_SHARE * sum(degree > 0 for _, degree in graph.degree)


def key_position(
    graph: Overlay, key: int, layout: str | None, where: Mapping[str, Position]
) -> Position | None:
    """Return a key's position next to the nodes; None if the layout ignores ids.

    It lies just outside a circle, or below the leaves of a prefix tree. `where` holds
    the positions of the nodes.
    """
    name = layout_name(layout) or choose_layout(graph)
    if name == "prefix-tree":
        return prefix_position(graph, key)
    if name in ID_LAYOUTS and len(graph):
        axis = IdAxis({id_fraction(graph, node): where[node] for node in graph})
        return axis.point(key / (1 << id_bits(graph)), -0.16 if axis.is_ring else 0.1)
    if name == "id-circle":
        turn = key / (1 << id_bits(graph))
    elif name == "circle" and len(graph):
        there = sorted(
            (id_of(graph, node), angle_in_turns(where[node])) for node in graph
        )
        turn = _gap_midpoint(there, bisect_left(there, (key, -1.0)))
    else:
        return None
    x, y = on_circle(turn)
    return x * 1.16, y * 1.16


# The layouts.
#
# Circular layouts need only an ordering and take a millisecond. They also teach more
# than force-directed ones: an XOR overlay's subtrees are arcs of the circle, and a
# Chord node's fingers span a half, a quarter, an eighth of it.


def circle(graph: Overlay) -> Positions:
    """Space nodes evenly on a circle in id order, starting at the top."""
    return _space_evenly(sorted(graph, key=id_order(graph)))


def id_circle(graph: Overlay) -> Positions:
    """Place nodes on a circle exactly where their ids lie in the id space."""
    space = 1 << id_bits(graph)
    return {name: on_circle(id_of(graph, name) / space) for name in graph}


MAX_LARGE_NODES = 16
"""Up to this many, a live view draws large nodes; as in ``static/modules/large.js``."""


def id_ring(graph: Overlay) -> Positions:
    """Place nodes on a circle as near to their ids as they can be without overlaps."""
    there = sorted((id_fraction(graph, name), name) for name in graph)
    count = max(len(there), 1)
    is_small = count <= MAX_LARGE_NODES
    gap = min(0.07, 0.92 / count) if is_small else min(0.03, 0.7 / count)
    gaps = [gap] * len(there)
    turns = spread_on_circle([fraction for fraction, _ in there], gaps) if there else []
    pairs = zip(there, turns or (), strict=True)
    return {name: on_circle(turn) for (_, name), turn in pairs}


def id_tree(graph: Overlay) -> Positions:
    """Place nodes in one row by id; a view draws the trie of their ids above it."""
    names = sorted(graph, key=lambda name: (id_fraction(graph, name), name))
    return {name: ((2 * i + 1) / len(names) - 1, 0.0) for i, name in enumerate(names)}


def id_fraction(graph: Overlay, name: str, bits: int = 0) -> float:
    """Return where a node lies in the id space, from 0 to 1."""
    if (look := graph.graph.get("looks", {}).get(name)) is not None:
        return float(look.at)
    bits = bits or id_bits(graph)
    return float(id_of(graph, name) / (1 << bits))


def _interpolate(x: float, xs: Sequence[float], ys: Sequence[float]) -> float:
    """Return the value at `x` of a line through some points, which are sorted by x."""
    right = bisect_right(xs, x)
    if right == len(xs):
        return ys[-1]
    left = right - 1
    slope = (ys[right] - ys[left]) / (xs[right] - xs[left])
    return ys[left] + slope * (x - xs[left])


def _fork_between(low: float, high: float) -> float:
    """Return the first id of the subtree that has `high` and not `low`."""
    a, b = int(low * 2**52), int(high * 2**52)
    shift = max((a ^ b).bit_length() - 1, 0)
    return (b >> shift << shift) / 2**52


class IdAxis:
    """Places any id between the nodes around it, given their positions by id fraction.

    `is_ring` and `is_row` tell whether the nodes lie in the order of their ids on the
    unit circle or on the x axis. ``static/modules/axis.js`` does the same in a page.
    """

    def __init__(self, where: Mapping[float, Position]) -> None:
        self.ids = sorted(where)
        points = [where[fraction] for fraction in self.ids]
        turns = [angle_in_turns(point) for point in points]
        stops = [turns[0] + (turn - turns[0]) % 1 for turn in turns]
        is_round = all(abs(hypot(*point) - 1) < 0.01 for point in points)
        self.is_ring = is_round and stops == sorted(stops)
        self.is_row = points == sorted(points) and not any(y for _, y in points)
        self._ids = [0.0, *self.ids, 1.0]
        self._stops = [-1, *(x for x, _ in points), 1]
        if self.is_row:  # an id stays on its own side of the fork between two leaves
            forks = [_fork_between(a, b) for a, b in pairwise(self.ids)]
            middles = [(a + b) / 2 for (a, _), (b, _) in pairwise(points)]
            self._ids = sorted(self._ids + forks)
            self._stops = sorted(self._stops + middles)
        elif self.is_ring:
            self._ids = [self.ids[-1] - 1, *self.ids, self.ids[0] + 1]
            self._stops = [stops[-1] - 1, *stops, stops[0] + 1]

    def point(self, fraction: float, inset: float = 0.0) -> Position:
        """Return an id's position, `inset` inside the ring or below the row."""
        stop = _interpolate(fraction % 1, self._ids, self._stops)
        x, y = on_circle(stop)
        return (x * (1 - inset), y * (1 - inset)) if self.is_ring else (stop, inset)


def loop(graph: Overlay) -> Positions:
    """Space nodes evenly on a circle in name order."""
    return _space_evenly(sorted(graph, key=natural_key))


def tree(graph: Overlay) -> Positions:
    """Place nodes in layers, with the tree's center as the root."""
    across, depths = _tree_positions(graph)
    deepest = max(depths.values(), default=0) or 1
    widest = max(across.values(), default=0) or 1
    return {x: (2 * across[x] / widest - 1, 2 * depths[x] / deepest - 1) for x in graph}


def _fill_layers(where: Positions) -> Positions:
    """Space the nodes of each layer evenly over the whole width, in their order."""
    positions = {}
    for name, (x, y) in where.items():
        row = sorted(across for across, down in where.values() if down == y)
        positions[name] = (2 * row.index(x) + 1) / len(row) - 1, y
    return positions


def radial(graph: Overlay) -> Positions:
    """Place nodes on concentric circles around the tree's center."""
    across, depths = _tree_positions(graph)
    deepest = max(depths.values(), default=0) or 1
    around = max(across.values(), default=0) + 1
    places = {}
    for name in graph:
        x, y = on_circle(across[name] / around)
        places[name] = (x * depths[name] / deepest, y * depths[name] / deepest)
    return places


def prefix_tree(graph: Overlay) -> Positions:
    """Place nodes as leaves of the binary trie of their ids, 0 on the left.

    A node's depth is the length of its shortest unique prefix.
    """
    names = sorted(graph, key=lambda name: (id_of(graph, name), name))
    depths = prefix_depths([id_of(graph, name) for name in names], id_bits(graph))
    spot = _tree_coordinates(len(names), max(depths, default=0))
    rows = enumerate(zip(names, depths, strict=True))
    return {name: spot(i, depth) for i, (name, depth) in rows}


def grid(graph: Overlay) -> Positions:
    """Place the nodes of a grid or a torus in rows and columns; others by name."""
    if (cells := _lattice_cells(undirected_links(graph))) is None:
        width = isqrt(max(len(graph) - 1, 0)) + 1
        names = sorted(graph, key=natural_key)
        cells = {name: divmod(i, width) for i, name in enumerate(names)}
    return _place_cells(cells)


def _lattice_cells(links: Links) -> Mapping[str, tuple[float, float]] | None:
    """Return row and column of each node of a grid or a torus; else None."""
    if torus := find_torus(links, natural_key):
        return shift_ends(torus)
    return find_grid(links)


def _place_cells(cells: Mapping[str, tuple[float, float]]) -> Positions:
    down = max((row for row, _ in cells.values()), default=0)
    across = max((column for _, column in cells.values()), default=0)
    half = max(down, across, 1) / 2
    return {
        name: ((column - across / 2) / half, (row - down / 2) / half)
        for name, (row, column) in cells.items()
    }


def force(graph: Overlay) -> Positions:
    """Return a force-directed layout, for unstructured overlays; see `view.forces`."""
    from p2pkit.view.model.forces import force_layout

    names = sorted(graph, key=natural_key)
    points = force_layout(len(names), edge_indices(graph, names))
    return dict(zip(names, map(round_point, points), strict=True))


def evened_out(where: Positions) -> Positions:
    """Spread the nodes of a small force-directed layout evenly, so that labels fit."""
    from p2pkit.view.model.forces import spread_evenly

    if len(where) > MAX_SPREAD_NODES:
        return where
    even = spread_evenly(as_points(list(where), where))
    return dict(zip(where, map(round_point, even), strict=True))


def round_point(point: Any) -> Position:
    """Round a point to plain floats, since CPUs differ in the last digits."""
    return round(float(point[0]), 4), round(float(point[1]), 4)


ID_LAYOUTS = {"id-ring": id_ring, "id-tree": id_tree}
"""Layouts in which nodes move aside for a new one."""

LAYOUTS: dict[str, Callable[[Overlay], Positions]] = {
    "circle": circle,
    "id-circle": id_circle,
    **ID_LAYOUTS,
    "loop": loop,
    "prefix-tree": prefix_tree,
    "tree": tree,
    "radial": radial,
    "grid": grid,
    "force": force,
}

LAYOUT_ALIASES = {"ring": "id-circle"}
"""Alternative names of layouts."""


# A stable layout: existing nodes keep their positions when new ones join.

MIN_NEW_NODES = 4
"""Minimum new nodes that trigger a full relayout once the overlay has doubled. A layout
made for three nodes is a poor basis for thirty."""


class Layouter:
    """A thread-safe, stable layout of an overlay that changes.

    `layout` is as for `view.layout.places`; by default it is chosen when the first
    edges appear. `id_bits` is the id length, by default taken from the overlay. The
    attribute `places` holds each node's position, and the attribute `layout` the name
    of the layout in use: None until one is chosen, or if positions were given.
    """

    def __init__(
        self,
        layout: str | Mapping[str, Position] | None = None,
        id_bits: int | None = None,
    ) -> None:
        self.places: Positions = {}
        self.layout: str | None = None
        self.is_mesh = False  # see `is_mesh_on_loop`
        self.ids: dict[str, float] = {}  # places in the id space, from the looks
        self._pinned = layout if isinstance(layout, Mapping) else {}
        self._requested = None if isinstance(layout, Mapping) else layout_name(layout)
        self._id_bits = id_bits
        self.keeps_tree = False  # while a call is drawn on it
        self._spanned = set[str]()  # by the tree that was laid out, if it was whole
        self._last_layout_size = 0
        self._shown: Any = None
        self._addresses: dict[str, Any] = {}  # of a scene's nodes at the last update
        self._lock = threading.Lock()

    def update(self, shown: Any) -> Positions:
        """Update the layout from the overlay `shown`; return new or changed positions.

        Takes one pass over the names if no node joined. Nodes that left are removed.
        """
        import networkx as nx

        with self._lock:
            if not isinstance(shown, (Scene, nx.Graph)):
                shown = overlay_of(shown)
            self._shown = shown
            inherited = self._hand_over(shown)
            newcomers = [name for name in shown.nodes if name not in self.places]
            looks = getattr(shown, "looks", {})
            ids = {name: look.at for name, look in looks.items()}
            has_moved = ids != self.ids
            self.ids = ids
            if self._requested in ID_LAYOUTS and (newcomers or has_moved):
                return inherited | self._arrange(self._graph(shown, is_bare=True))
            if self._has_first_edges(shown) or self._has_tree_to_lay_out(shown):
                return inherited | self._arrange(self._graph(shown))
            placed = self._place_newcomers(shown, newcomers) if newcomers else {}
            return inherited | placed

    @property
    def is_free(self) -> bool:
        """Whether no layout was asked for, so that nodes may choose their positions."""
        return self._requested is None and not self._pinned

    @property
    def awaits_tree(self) -> bool:
        """Whether a broadcast tree that forms or changes would change the layout."""
        return self.is_free and self.layout in ("force", "loop", "tree")

    def relayout(self, layout: str | None = None) -> Positions:
        """Recompute all positions, switching to `layout` if it is given.

        Raises `LocalProtocolError` if there is no such layout.
        """
        with self._lock:
            if layout is not None:
                self._requested = layout_name(layout)
                self._pinned = {}
            if self._shown is None:
                return {}
            return self._arrange(self._graph(self._shown))

    def key_position(self, key: int) -> Position | None:
        """Return a key's position in the current layout, if that is based on ids."""
        with self._lock:
            if self.layout is None or self._pinned:
                return None
            graph = self._graph(self._shown, is_bare=True)
            return key_position(graph, key, self.layout, self.places)

    def _hand_over(self, shown: Any) -> Positions:
        """Drop the nodes that left; one that was only renamed keeps its position."""
        gone = [name for name in self.places if name not in shown.nodes]
        vacant = {self._addresses.get(name): self.places.pop(name) for name in gone}
        if not isinstance(shown, Scene):
            return {}
        self._addresses = {name: node.address for name, node in shown.nodes.items()}
        inherited = {
            name: vacant[address]
            for name, address in self._addresses.items()
            if address in vacant and name not in self.places
        }
        self.places |= inherited
        return inherited

    def _has_first_edges(self, shown: Any) -> bool:
        """Return whether no layout is chosen yet, and there are edges to choose by."""
        return self.layout is None and not self._pinned and bool(shown.edges)

    def _has_tree_to_lay_out(self, shown: Any) -> bool:
        """Return whether a broadcast tree should decide the positions now."""
        import networkx as nx

        if not (self.awaits_tree and _has_eager_edges(shown)):
            return False
        graph = self._graph(shown)
        # A repair has cycles for a moment; nodes move once it is done.
        links = undirected_links(graph, EAGER)
        living = {name for name in graph if graph.nodes[name].get("state") != "dead"}
        if self.keeps_tree and living == self._spanned:
            return False
        is_settled = nx.is_forest(links)
        is_due = _has_tree(graph) and (is_settled or self.layout != "tree")
        if is_due:
            largest = max(nx.connected_components(links), key=len)
            self._spanned = largest if is_settled else set()
        return is_due

    def _place_newcomers(self, shown: Any, newcomers: list[str]) -> Positions:
        """Fit new nodes in between the others, or move all if there is no room."""
        if self._needs_relayout(len(newcomers)):
            return self._arrange(self._graph(shown))
        # On a circle a newcomer's edges do not matter, and there may be many.
        is_round = self.layout in ("circle", "id-circle", "loop")
        graph = self._graph(shown, is_bare=is_round and not self._pinned)
        # Sybils all fall into one gap, where they would cover each other.
        roles = (graph.nodes[name].get("role") for name in newcomers)
        if self.layout == "circle" and not self._pinned and ATTACKER in roles:
            return self._arrange(self._graph(shown))
        return self._add_nodes(graph, newcomers)

    def _needs_relayout(self, newcomers: int) -> bool:
        there = len(self.places) + newcomers
        has_doubled = newcomers >= MIN_NEW_NODES and there >= 2 * self._last_layout_size
        return not self._pinned and (len(self.places) == 0 or has_doubled)

    def _graph(self, shown: Any, is_bare: bool = False) -> Overlay:
        graph = overlay_of(shown, is_bare)
        if self._id_bits is not None and graph.graph.get("id_bits") is None:
            graph = graph.copy()
            graph.graph["id_bits"] = self._id_bits
        return graph

    def _arrange(self, graph: Overlay) -> Positions:
        before = self.places
        if self._pinned:
            self.places = {
                node: self._pinned[node] for node in graph if node in self._pinned
            }
            self._add_nodes(graph, [name for name in graph if name not in self.places])
        else:
            name = self._requested or choose_layout(graph)
            self.places = places(graph, name)
            if self.is_free and name == "tree" and _has_eager_edges(self._shown):
                self.places = _fill_layers(self.places)
            if self.is_free and name == "force":
                self.places = evened_out(self.places)
            self.layout = name if self._requested or graph.edges else None
        self.is_mesh = is_mesh_on_loop(graph, self.layout)
        self._last_layout_size = len(graph)
        return {
            name: position
            for name, position in self.places.items()
            if before.get(name) != position
        }

    def _add_nodes(self, graph: Overlay, newcomers: list[str]) -> Positions:
        positions = {
            name: self._pinned[name] for name in newcomers if name in self._pinned
        }
        if rest := [name for name in newcomers if name not in positions]:
            positions |= self._new_positions(graph, rest)
        self.places |= positions
        return positions

    def _new_positions(self, graph: Overlay, newcomers: list[str]) -> Positions:
        """Return positions for new nodes that suit the current layout."""
        if self.layout == "id-circle":
            exact = id_circle(graph)
            return {name: exact[name] for name in newcomers}
        if self.layout in ("circle", None) and not self._pinned:
            return insert_on_circle(newcomers, id_order(graph), self.places)
        if self.layout == "loop":
            return insert_on_circle(newcomers, natural_key, self.places)
        return self._place_by_forces(graph, newcomers)

    def _place_by_forces(self, graph: Overlay, newcomers: list[str]) -> Positions:
        import numpy as np

        from p2pkit.view.model.forces import place_new

        names = sorted(graph, key=natural_key)
        is_new = set(newcomers)
        numbers = np.array([i for i, name in enumerate(names) if name in is_new])
        points = as_points(names, self.places)
        moved = place_new(points, numbers, edge_indices(graph, names))
        return {names[i]: round_point(moved[i]) for i in numbers}


def as_points(names: list[str], where: Mapping[str, Position]) -> Any:
    """Return the positions of `names` as an array; unknown nodes get the center."""
    import numpy as np

    return np.array([where.get(name, (0, 0)) for name in names], np.float32)


# Positions on a circle.


def id_order(graph: Overlay) -> Callable[[str], Any]:
    """Return the key that sorts nodes by id."""
    return lambda name: (id_of(graph, name), natural_key(name))


def insert_on_circle(
    names: Iterable[str], key: Callable[[str], Any], places: Positions
) -> Positions:
    """Return positions for new nodes, each halfway between its neighbors on the circle.

    `names` are the new nodes, `key` sorts nodes around the circle, and `places` holds
    the positions of the existing nodes.
    """
    there = sorted((key(name), angle_in_turns(place)) for name, place in places.items())
    positions = {}
    for name in sorted(names, key=key):
        index = bisect_left(there, (key(name), 0.0))
        turn = _gap_midpoint(there, index)
        there.insert(index, (key(name), turn))
        positions[name] = on_circle(turn)
    return positions


def _gap_midpoint(there: list[tuple[Any, float]], index: int) -> float:
    """Return the angle, in turns, halfway between the entries around `index`."""
    before = there[index - 1][1] if there else 0.0
    after = there[index % len(there)][1] if there else 1.0
    return (before + ((after - before) % 1 or 1.0) / 2) % 1


def on_circle(turn: float) -> Position:
    """Return the point at an angle in turns, clockwise from the top; y is down."""
    angle = 2 * pi * turn
    return sin(angle), -cos(angle)


def angle_in_turns(place: Position) -> float:
    """Return the angle of a position in turns, clockwise from the top."""
    return atan2(place[0], -place[1]) / (2 * pi) % 1


def spread_on_circle(turns: list[float], gaps: list[float]) -> list[float] | None:
    """Move points on a circle apart, with the least possible displacement.

    `turns` are the sorted angles, from 0 to 1, and `gaps` each point's minimum distance
    to the next. Returns the new angles in the same order, or None if they do not fit.

    Examples
    --------
    >>> spread_on_circle([0.1, 0.1, 0.8], [0.1, 0.1, 0.1])
    [0.05, 0.15, 0.8]
    """
    if sum(gaps) > 1:
        return None
    count = len(turns)
    # Unroll the circle at the widest gap, which no point needs to cross.
    wide = max(range(count), key=lambda i: (turns[i] - turns[i - 1]) % 1 or i == 0)
    order = [*range(wide, count), *range(wide)]
    line = [turns[i] + (i < wide) for i in order]
    needs = list(accumulate((gaps[i] for i in order[:-1]), initial=0.0))
    level = _isotonic_fit([a - need for a, need in zip(line, needs, strict=True)])
    apart = [flat + need for flat, need in zip(level, needs, strict=True)]
    if apart[-1] + gaps[order[-1]] > apart[0] + 1:  # the ends meet: fill the circle
        shift = sum(line) / count - sum(needs) / count / sum(gaps)
        apart = [shift + need / sum(gaps) for need in needs]
    moved = dict(zip(order, apart, strict=True))
    return [round(moved[i] - (i < wide), 6) for i in range(count)]


def _isotonic_fit(values: list[float]) -> list[float]:
    """Return the closest non-decreasing sequence (pool adjacent violators)."""
    pools: list[tuple[float, int]] = []
    for value in values:
        mean = value
        size = 1
        while pools and pools[-1][0] > mean:
            other, many = pools.pop()
            mean = (mean * size + other * many) / (size + many)
            size = size + many
        pools.append((mean, size))
    return [mean for mean, size in pools for _ in range(size)]


def _space_evenly(names: list[str]) -> Positions:
    return {name: on_circle(i / len(names)) for i, name in enumerate(names)}


# Positions in trees (layered or radial) and in grids.
#
# Tree layouts use the breadth-first spanning tree from the root. Other edges are drawn
# but do not affect the positions.

EAGER = "eager"
"""The edge kind that forms the broadcast tree, in overlays that have one."""

TREE_HEIGHT = 0.6
"""How far the trie of `id_tree` rises above its row."""

KEY_Y = 1.07
"""The y coordinate of a key: the deepest leaves are at 1, the legend begins at 1.1."""


def prefix_position(graph: Overlay, key: int) -> Position | None:
    """Return where a key belongs among the leaves of `prefix_tree`, below them all."""
    if not (ids := sorted(id_of(graph, name) for name in graph)):
        return None
    across = (bisect_left(ids, key) + bisect_right(ids, key) - 1) / 2
    x, _ = _tree_coordinates(len(ids), 0)(across, 0)
    return x, KEY_Y


def prefix_branches(graph: Overlay) -> tuple[tuple[Position, Position], ...]:
    """Return the branches of the tree whose leaves `prefix_tree` places.

    Branches lead from each shared prefix to the two longer prefixes that it splits
    into. A chain of prefixes without a split is drawn as one branch.
    """
    ids = sorted({id_of(graph, name) for name in graph})
    bits = id_bits(graph)
    if len(ids) < 2 or len(ids) < len(graph):
        return ()
    depths = prefix_depths(ids, bits)
    spot = _tree_coordinates(len(ids), max(depths))
    branches = []
    parts: list[tuple[int, int, Position | None]] = [(0, len(ids), None)]
    while parts:
        first, end, above = parts.pop()
        depth = depths[first]
        across = float(first)
        if end - first > 1:
            depth = bits - (ids[first] ^ ids[end - 1]).bit_length()
            across = (first + end - 1) / 2
            shift = bits - depth - 1
            fork = spot(across, depth)
            split = bisect_left(ids, ids[end - 1] >> shift << shift)
            parts += [(first, split, fork), (split, end, fork)]
        if above is not None:
            branches.append((above, spot(across, depth)))
    return tuple(branches)


def id_tree_branches(graph: Overlay) -> tuple[tuple[Position, Position], ...]:
    """Return the branches of the trie above the row of `id_tree`.

    Each fork is one level below its parent, however many bits lie between them.
    """
    ids = sorted(int(id_fraction(graph, name) * 2**52) for name in graph)
    branches: list[tuple[Position, Position]] = []

    def split(first: int, end: int, level: int) -> Position:
        """Return the x and the level of a subtree's root; a leaf has no level."""
        if end - first == 1:
            return (2 * first + 1) / len(ids) - 1, inf
        middle = (first + end) // 2
        if differing := (ids[first] ^ ids[end - 1]).bit_length():
            middle = bisect_left(ids, ids[end - 1] >> differing - 1 << differing - 1)
        children = split(first, middle, level + 1), split(middle, end, level + 1)
        fork = (children[0][0] + children[1][0]) / 2, level
        branches.extend((fork, child) for child in children)
        return fork

    if ids:
        split(0, len(ids), 0)
    levels = max((level for (_, level), _ in branches), default=0) + 1.6

    def place(x: float, level: float) -> Position:
        return x, -TREE_HEIGHT * max(0, 1 - level / levels)

    return tuple((place(*fork), place(*child)) for fork, child in branches)


def _tree_coordinates(count: int, deepest: int) -> Callable[[float, int], Position]:
    last = max(count - 1, 1)
    return lambda i, depth: (2 * i / last - 1, 2 * depth / max(deepest, 1) - 1)


def prefix_depths(ids: list[int], bits: int) -> list[int]:
    """Return for each of the sorted `ids` the length of its shortest unique prefix.

    Examples
    --------
    >>> prefix_depths([0b000, 0b010, 0b011, 0b100], bits=3)
    [2, 3, 3, 1]
    """
    if not ids:
        return []
    shared = [bits - (a ^ b).bit_length() for a, b in pairwise(ids)]
    around = pairwise([-1, *shared, -1])
    return [min(max(left, right) + 1, bits) for left, right in around]


def find_grid(links: Links) -> dict[str, tuple[int, int]] | None:
    """Return row and column of each node if the links are a grid, else None.

    Needs two rows and columns at least. From a corner and the next corner along a
    side, distances add up to row and column.
    """
    import networkx as nx

    corners = _natural_sort(name for name in links if links.degree(name) == 2)
    if len(corners) < 4 or not nx.is_connected(links):
        return None
    near = nx.single_source_shortest_path_length(links, corners[0])
    last = min(corners[1:], key=lambda name: (near[name], natural_key(name)))
    if len(links) > 4 and near[last] + 1 == len(links):
        return None
    width = near[last] + 1
    far = nx.single_source_shortest_path_length(links, last)
    cells = {}
    for name in links:
        column, odd = divmod(near[name] - far[name] + width - 1, 2)
        if odd:
            return None
        cells[name] = (near[name] - column, column)
    if not _is_grid(links, cells, width):
        return None
    second = sorted(links, key=natural_key)[1]
    if cells[second][1] == 0:  # numbered row by row: the second goes to the right
        return {name: (column, row) for name, (row, column) in cells.items()}
    return cells


def _is_grid(links: Links, cells: dict[str, tuple[int, int]], width: int) -> bool:
    import networkx as nx

    height, odd = divmod(len(links), width)
    wanted = nx.grid_2d_graph(height, width)
    if odd or set(cells.values()) != set(wanted) or links.size() != wanted.size():
        return False
    return all(wanted.has_edge(cells[a], cells[b]) for a, b in links.edges)


def undirected_links(graph: Overlay, kind: str | None = None) -> Links:
    """Return the overlay as an undirected graph, optionally of one edge kind."""
    import networkx as nx

    links: Links = nx.Graph()
    links.add_nodes_from(graph)
    links.add_edges_from(
        (a, b)
        for a, b, data in graph.edges(data=True)
        if a != b and (kind is None or kind in data.get("kinds", ()))
    )
    return links


def graph_center(links: Links) -> str:
    """Return the center of the graph; ties are broken by name.

    The result is exact for a tree: the midpoint of its longest path.
    """
    end = _path_to_farthest(links, min(links, key=natural_key))[-1]
    path = _path_to_farthest(links, end)
    halves = {path[(len(path) - 1) // 2], path[len(path) // 2]}
    return min(halves, key=natural_key)


def _path_to_farthest(links: Links, start: str) -> list[str]:
    """Return the path to the farthest node; ties are broken by name."""
    import networkx as nx

    spanning, depths = _spanning_tree(links, start)
    end = min(depths, key=lambda name: (-depths[name], natural_key(name)))
    return list(nx.shortest_path(spanning, start, end))


def _tree_positions(graph: Overlay) -> tuple[dict[str, float], dict[str, int]]:
    """Return each node's horizontal position, counted in leaves, and its depth."""
    import networkx as nx

    has_eager = any(EAGER in data.get("kinds", ()) for *_, data in graph.edges.data())
    links = undirected_links(graph, EAGER if has_eager else None)
    across: dict[str, float] = {}
    depths: dict[str, int] = {}
    columns = itertools.count()
    parts = nx.connected_components(links)
    for part in sorted(
        parts, key=lambda component: (-len(component), min(map(natural_key, component)))
    ):
        root = graph_center(links.subgraph(part))
        spanning, below_root = _spanning_tree(links, root)
        depths |= below_root
        # Each leaf gets the next column, and a parent is centered over its children.
        for name in nx.dfs_postorder_nodes(spanning, root):
            below = [across[child] for child in spanning[name]]
            across[name] = (below[0] + below[-1]) / 2 if below else next(columns)
    return across, depths


def _spanning_tree(links: Links, root: str) -> tuple[Overlay, dict[str, int]]:
    """Return the breadth-first tree from a root, and the depth of each node in it."""
    import networkx as nx

    spanning = nx.bfs_tree(links, root, sort_neighbors=_natural_sort)
    return spanning, nx.single_source_shortest_path_length(spanning, root)


def _natural_sort(names: Iterable[str]) -> list[str]:
    return sorted(names, key=natural_key)


# Conversion of a cluster, a scene or a graph into one kind of graph for drawing.


def overlay_of(shown: Any, is_bare: bool = False) -> "Overlay":
    """Return the directed overlay graph, in the format of `observe.overlay_graph`.

    If `shown` is a graph it is returned as is, so do not modify it. Otherwise nodes
    also have `quantities`, a scene's nodes have `role`, and a cluster's graph has
    `id_bits`. With `is_bare`, a scene's edges are left out for speed.
    """
    if isinstance(shown, Scene):
        return _scene_graph(shown, () if is_bare else shown.edges)
    if isinstance(shown, Snapshot):
        return _snapshot_graph(shown)
    if hasattr(shown, "snapshot"):
        graph = _snapshot_graph(shown.snapshot())
        if hasattr(shown, "_mark_victims"):
            shown._mark_victims(graph)
        bits = getattr(getattr(shown, "config", None), "id_bits", None)
        graph.graph.update({} if bits is None else {"id_bits": int(bits)})
        return graph
    overlay: Overlay = shown.graph() if callable(shown.graph) else shown
    return overlay


def _snapshot_graph(snapshot: Snapshot) -> Overlay:
    graph = overlay_graph(snapshot)
    for node in snapshot.nodes:
        sent = node.counters.sent.values()
        received = node.counters.received.values()
        graph.nodes[node.name]["quantities"] = {
            "sent": sum(tally.messages for tally in sent),
            "received": sum(tally.messages for tally in received),
            "sent_bytes": sum(tally.payload_bytes for tally in sent),
            "received_bytes": sum(tally.payload_bytes for tally in received),
        }
    return graph


def _scene_graph(scene: Scene, edges: Iterable[Link]) -> Overlay:
    import networkx as nx

    graph: Overlay = nx.DiGraph(at_s=scene.at_s, looks=scene.looks)
    for node in scene.nodes.values():
        graph.add_node(
            node.name,
            id=node.id,
            address=format_address(node.address),
            state=node.state,
            role=node.role,
            quantities=node.quantities,
        )
    for source, target, kind in edges:
        if source in graph and target in graph:
            kinds = (*graph[source].get(target, {}).get("kinds", ()), kind)
            graph.add_edge(source, target, kind=kinds[0], kinds=kinds)
    return graph


def id_bits(graph: Overlay) -> int:
    """Return the id length in bits, as stored in the graph or inferred from its ids.

    Ids are uniformly distributed, so at least one of n has the top bit set, except with
    probability 2**-n.
    """
    if declared := graph.graph.get("id_bits"):
        return int(declared)
    largest = max((id_of(graph, name) for name in graph), default=0)
    bits = max(largest.bit_length(), 1)
    return bits if bits <= 16 else -(-bits // 8) * 8


def id_of(graph: Overlay, name: str) -> int:
    """Return a node's id; 0 if it has none."""
    return int(graph.nodes[name].get("id", 0))


def natural_key(name: Any) -> tuple[Any, ...]:
    """Return a key that sorts names as people do: n2 before n10."""
    parts = re.split(r"(\d+)", str(name))
    return tuple((int(p), "") if p.isdigit() else (-1, p) for p in parts)


def edge_indices(graph: Overlay, names: list[str]) -> Pairs:
    """Return the edges as two rows of indices into `names`, each pair once."""
    import numpy as np

    number = {name: i for i, name in enumerate(names)}
    ends = ((number[a], number[b]) for a, b in graph.edges if a != b)
    pairs = {(min(pair), max(pair)) for pair in ends}
    return np.array(sorted(pairs), np.int64).reshape(-1, 2).T
