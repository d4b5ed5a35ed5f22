"""The renderer-independent model of a picture: dots, lines and a legend.

The same picture is rendered as the SVG in a saved notebook and as the interactive page.
`view.svg` converts it to pixels.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from math import hypot, inf
from typing import TYPE_CHECKING, Any, NamedTuple

from msgspec.structs import replace

from p2pkit import core
from p2pkit.core import Finished, LocalProtocolError, Record, brief, short
from p2pkit.observe.frames import HUES, Frame, Scene
from p2pkit.observe.meters import ATTACKER
from p2pkit.observe.paths import Hop, hops_of
from p2pkit.view.model.layout import (
    ID_LAYOUTS,
    MAX_LARGE_NODES,
    Position,
    choose_layout,
    evened_out,
    id_bits,
    id_tree_branches,
    key_position,
    layout_name,
    places,
    prefix_branches,
    undirected_links,
)
from p2pkit.view.model.links import HUB_SIZE, find_hubs, is_sparse

if TYPE_CHECKING:
    import networkx as nx

    Overlay = nx.DiGraph[str]

MAX_EDGES = 3000
"""Maximum edges drawn; more merge into a gray disc and slow down the page."""

MAX_FAINT_EDGES = 600
"""Maximum edges of the dense kinds in a still, which a notebook has to store."""

FAINT_LABEL = "link"

MAX_LABELS = 80
"""Maximum overlay size at which every node is labeled with its name."""

KEY_MARKER = "the key"
"""The entry name, in a mapping of node positions, for a lookup's target key."""

POISONED_LABEL = "poisoned entry"
"""The edge kind used to draw an edge from an honest node to an attacker."""

SOURCE_BORDER = "#000000", 3.5
"""The border color and width of the viewer, and of the node where a path begins."""

ColorBy = str | Mapping[str, float]
"""``in-degree``, ``degree``, ``load``, ``traffic``, or a number for each name."""

KindSet = tuple[str, ...]
"""All kinds of one directed edge, such as ``("finger", "successor")``."""


class NodeMarker(NamedTuple):
    """A node as drawn: its position, style and tooltip.

    `shape` is dot, square, diamond, cross, triangle, triangleDown, hexagon or star;
    `size` is a scale factor, 1 for the normal size. The border of one that `is_ringed`
    stands off from it. `side_color` is that of its side of a partition.
    """

    name: str
    place: Position
    fill: str
    shape: str
    title: str
    ring: str = "#333333"
    ring_width: float = 1.0
    label: str = ""
    size: float = 1.0
    is_ringed: bool = False
    side_color: str = ""


class EdgeGroup(NamedTuple):
    """The edges of one kind, with their line style."""

    kind: str
    color: str
    dashes: str
    pairs: tuple[tuple[str, str], ...]


class Swatch(NamedTuple):
    """One legend entry.

    `mark` is a node shape, or line, dash, edge, ramp or sizes. `color` is a
    comma-separated list for a ramp (its colors) and for an edge (color and dashes).
    """

    mark: str
    color: str
    text: str


class Line(NamedTuple):
    """One hop of a path, as drawn; by default its `label` is its number.

    One that `leads` to the result is green and lies on a band, and one that `recedes`
    is faint. `reach` is the share of its way after which a partition stopped it, and
    `at_s` is when it began. One that `is_named` in the legend keeps its color.
    """

    source: str
    target: str
    color: str
    width: float
    dashed: bool
    number: int
    title: str
    label: str | None = None
    leads: bool = False
    recedes: bool = False
    reach: float | None = None
    at_s: float = 0.0
    is_named: bool = False

    @property
    def drawn_color(self) -> str:
        """The color of its arrow."""
        return ROLE_COLORS["result"] if self.leads and not self.is_named else self.color


class OperationScene(Scene):
    """A scene whose looks show one operation, as the frames of its `steps` draw it.

    `key` is the operation's key, for a path of messages, which does not name it.
    """

    def __init__(
        self, scene: Scene, steps: Iterable[Frame], key: int | None = None
    ) -> None:
        vars(self).update(vars(scene.copy()))
        self.key = key
        self.samples = ()  # of the latest operation, which may be another one
        for step in steps:
            self.apply(replace(step, number=scene.number))
        # The steps also draw the nodes that joined after the time of `scene`.
        self.looks = {
            name: look for name, look in self.looks.items() if name in self.nodes
        }


class Picture(NamedTuple):
    """The complete content of a picture.

    `edges` are pairs of names, and `edge_groups` the same pairs by kind. `target` is
    the key's position. `layout` is the layout's name, empty if positions were given.
    `backdrop` holds the branches of a prefix tree, and `scene` the protocol's looks.
    `viewer` is the node whose ranges, own edges and view of its peers are drawn.
    `has_trails` tells whether the looks' trails are drawn; those of an operation give
    way to a `path`. `links` are all directed edges, of which `edges` may be a part.
    `sides` has the number of each node's side of a partition.
    """

    dots: tuple[NodeMarker, ...]
    edges: tuple[tuple[str, str], ...]
    path: tuple[Line, ...]
    target: Position | None
    legend: tuple[Swatch, ...]
    caption: str
    edge_groups: tuple[EdgeGroup, ...] = ()
    layout: str = "circle"
    backdrop: tuple[tuple[Position, Position], ...] = ()
    scene: Scene | None = None
    viewer: str | None = None
    has_trails: bool = True
    hop_legend: tuple[Swatch, ...] = ()
    links: tuple[tuple[str, str], ...] = ()
    link_count: int = 0  # more than `links` if a scene has only the nodes' degrees
    step_count: int = 0  # more than `path` if that leaves out some hops
    sides: Mapping[str, int] = {}
    has_islands: bool = False  # whether the sides have moved apart

    def is_cut(self, source: str, target: str) -> bool:
        """Return whether a partition separates two nodes."""
        return len({self.sides.get(source), self.sides.get(target)} - {None}) == 2

    @property
    def has_keys(self) -> bool:
        """Whether the looks mark the path's key, so that it needs no cross."""
        looks = self.scene.living_looks().values() if self.scene else ()
        is_marked = any(look.keys for look in looks)
        return is_marked and self.layout in ID_LAYOUTS

    @property
    def is_circular(self) -> bool:
        """Whether the nodes lie on a circle, so that lines may curve inward."""
        return all(abs(hypot(*dot.place) - 1) < 0.01 for dot in self.dots)


def picture(
    graph: Overlay,
    path: Any = None,
    layout: str | Mapping[str, Position] | None = None,
    color_by: ColorBy = "state",
    source: str | None = None,
    size_by: ColorBy | None = None,
    trace: Iterable[Record] = (),
    kinds: Sequence[str] | None = None,
    *,
    has_all_links: bool = False,
) -> Picture:
    """Compose the picture of an overlay; the parameters are those of `still`.

    With `has_all_links`, the kinds that are too dense to follow are drawn too, faintly.
    """
    scene: Scene | None = graph.graph.get("scene")
    layout, where = _lay_out(graph, scene, layout)
    name = layout if isinstance(layout, str) else ""

    hops = [] if path is None else path_hops(graph, path, trace, source)
    lines = hop_lines(graph, hops)
    key = key_of(path)
    if key is None and isinstance(scene, OperationScene):
        key = scene.key
    target = None if key is None else _key_place(graph, key, layout, where)
    has_trails = not (lines and scene and scene.legend.is_of_operation)

    viewer = _viewer_of(scene, lines)
    if has_all_links and lines and name not in ID_LAYOUTS:
        viewer = _viewer_beside_route(scene, viewer)
    edge_groups = _drawn_edges(graph, kinds, name, viewer, has_all_links=has_all_links)
    edges = tuple(pair for group in edge_groups for pair in group.pairs)
    links, link_count = _links(graph, kinds)

    borders = _node_borders(hops, lines)
    borders |= {viewer: SOURCE_BORDER} if viewer else {}
    dots, legend = _node_markers(graph, where, color_by, size_by, borders)
    legend += _edge_legend(edge_groups, scene)
    drawn = Picture(
        dots=_with_path_labels(dots, lines),
        edges=edges,
        path=lines,
        target=target,
        legend=legend,
        caption=_caption(graph, scene, len(edges), hops, lines),
        edge_groups=edge_groups,
        layout=name,
        backdrop=_backdrop(graph, name),
        scene=scene,
        viewer=viewer,
        has_trails=has_trails,
        hop_legend=path_legend(hops, lines),
        links=links,
        link_count=link_count,
        step_count=len(hops),
    )
    if size_by is None:
        drawn = _with_hubs(drawn, graph)
    if key is not None and target is not None and not drawn.has_keys:
        cross = Swatch("cross", KEY_COLOR, f"key {short(key, id_bits(graph))}")
        drawn = drawn._replace(legend=(*drawn.legend, cross))
    return _with_own_colors(drawn, scene) if scene and color_by == "state" else drawn


def _with_hubs(drawn: Picture, graph: Overlay) -> Picture:
    """Return a picture with its hubs enlarged; a circle or a row has no room for it."""
    if drawn.is_circular or drawn.layout in ID_LAYOUTS:
        return drawn
    if len(graph) <= MAX_LARGE_NODES or not is_sparse(graph.size() // 2, len(graph)):
        return drawn
    if not (hubs := find_hubs(undirected_links(graph).edges, len(graph))):
        return drawn
    dots = (x._replace(size=HUB_SIZE) if x.name in hubs else x for x in drawn.dots)
    legend = *drawn.legend, Swatch("large", FAILED_COLOR, "hub")
    return drawn._replace(dots=tuple(dots), legend=legend)


def _viewer_beside_route(scene: Scene | None, viewer: str | None) -> str | None:
    """Return the viewer only if it colors its peers; its edges would hide a route."""
    if scene and viewer and scene.looks[viewer].sees is not None:
        return viewer
    return None


def _drawn_edges(
    graph: Overlay,
    kinds: Sequence[str] | None,
    layout: str,
    viewer: str | None,
    *,
    has_all_links: bool,
) -> tuple[EdgeGroup, ...]:
    scene: Scene | None = graph.graph.get("scene")
    local = _local_kinds(scene) if scene and kinds is None else []
    if layout == "id-tree":  # in a row, colors show which nodes the viewer knows
        return _edge_groups(graph, kinds, local, None)
    groups = _edge_groups(graph, kinds, local, viewer)
    return _faint_links(graph, local, groups) + groups if has_all_links else groups


def _links(
    graph: Overlay, kinds: Sequence[str] | None
) -> tuple[tuple[tuple[str, str], ...], int]:
    """Return the known edges of these kinds, and how many there are."""
    if kinds is not None:
        edges = graph.edges.data("kinds", default=("",))
        chosen = [(a, b) for a, b, has in edges if any(kind in has for kind in kinds)]
        return tuple(chosen), len(chosen)
    links = tuple(graph.edges)
    # A live scene has only the degrees of a large complete graph.
    degrees = (node.get("quantities", {}) for node in graph.nodes.values())
    stated = int(sum(quantities.get("degree", 0) for quantities in degrees))
    return links, len(links) or stated


def _faint_links(
    graph: Overlay, local: Sequence[str], groups: Sequence[EdgeGroup]
) -> tuple[EdgeGroup, ...]:
    """Return the edges of the `local` kinds that the other groups lack."""
    drawn = {pair for group in groups for pair in group.pairs}
    pairs = ((min(a, b), max(a, b)) for a, b in graph.edges) if local else ()
    rest = [pair for pair in dict.fromkeys(pairs) if pair not in drawn]
    faint = tuple(_sample_evenly(rest, MAX_FAINT_EDGES))
    return (EdgeGroup(FAINT_LABEL, EDGE_COLOR, "", faint),) if faint else ()


def _with_path_labels(
    dots: Sequence[NodeMarker], lines: Sequence[Line]
) -> tuple[NodeMarker, ...]:
    """Label the nodes of a short path, even if the overlay is too large to label."""
    visited = {name for line in lines for name in (line.source, line.target)}
    named = visited if len(visited) <= MAX_LABELS else set()
    return tuple(x._replace(label=str(x.name)) if x.name in named else x for x in dots)


def _lay_out(
    graph: Overlay, scene: Scene | None, layout: str | Mapping[str, Position] | None
) -> tuple[str | Mapping[str, Position], dict[str, Position]]:
    """Return the layout in use, and the position of each node in it."""
    chosen = _resolve_layout(graph, scene, layout)
    where = places(graph, chosen)
    return chosen, evened_out(where) if layout is None and chosen == "force" else where


def _resolve_layout(
    graph: Overlay, scene: Scene | None, layout: str | Mapping[str, Position] | None
) -> str | Mapping[str, Position]:
    """Return the layout asked for, else the nodes' own positions, else the best one."""
    if isinstance(layout, Mapping):
        return layout
    if layout is None and scene and any(look.position for look in scene.looks.values()):
        return _own_positions(graph, scene)
    return layout_name(layout) or choose_layout(graph)


def _key_place(
    graph: Overlay,
    key: int,
    layout: str | Mapping[str, Position],
    where: Mapping[str, Position],
) -> Position | None:
    """Return where a lookup's key is drawn; None if the layout has no place for it."""
    if isinstance(layout, str):
        return key_position(graph, key, layout, where)
    return layout.get(KEY_MARKER)


def _backdrop(graph: Overlay, layout: str) -> tuple[tuple[Position, Position], ...]:
    """Return the branches of the ids' trie, if the nodes are laid out as its leaves."""
    if layout == "id-tree":
        return id_tree_branches(graph)
    return prefix_branches(graph) if layout == "prefix-tree" else ()


def _caption(
    graph: Overlay,
    scene: Scene | None,
    drawn_edges: int,
    hops: Sequence[Hop],
    lines: Sequence[Line],
) -> str:
    """Return the size of the overlay, and what the picture leaves out."""
    nodes = sum(data.get("state") != "foreign" for _, data in graph.nodes.data())
    # Two opposite edges are one link.
    links = sum(a <= b or not graph.has_edge(b, a) for a, b in graph.edges)
    parts = [f"{nodes:,} nodes, {links:,} {'link' if links == 1 else 'links'}"]
    if drawn_edges < links:
        parts.append(
            f"{drawn_edges:,} of them are drawn" if drawn_edges else "none is drawn"
        )
    if len(lines) != len(hops):
        parts.append(f"{len(lines):,} of {len(hops):,} steps are drawn")
    if scene and scene.legend.error:
        parts.append(f"the drawing failed in {scene.legend.error}")
    return "; ".join(parts)


# What the protocol's `Drawing` declares; `view.decorations` draws the rest of it.

# A kind of edge is drawn for one node only from this size and share of all possible
# edges, or from this many edges for each node.
MIN_COMPLETE_NODES = 6
COMPLETE_SHARE = 0.8
DENSE_DEGREE = 20


def look_color(scene: Scene, color: str | float) -> str | None:
    """Return the color of a category, a hue or a number; None if it has none."""
    if isinstance(color, str):
        return scene.legend.colors.get(color) or scene.legend.hues.get(color)
    _, low, high = scene.legend.scale or ("", 0, 1)
    return ramp_color((color - low) / (high - low or 1), SPREAD_RAMP)


def _viewer_of(scene: Scene | None, path: Sequence[Line]) -> str | None:
    """Return the node whose ranges, own edges and view of its peers are drawn."""
    looks = scene.living_looks() if scene else {}
    able = [name for name, x in looks.items() if x.ranges or x.sees is not None]
    if path:
        return path[0].source if path[0].source in able else None
    return max(able, key=lambda name: looks[name].is_viewer, default=None)


def _own_positions(graph: Overlay, scene: Scene) -> dict[str, Position]:
    positions = {
        name: look.position for name, look in scene.looks.items() if look.position
    }
    reach = 1.1 * max(abs(part) for place in positions.values() for part in place) or 1
    scaled = {name: (x / reach, y / reach) for name, (x, y) in positions.items()}
    return places(graph, "circle") | scaled


def _local_kinds(scene: Scene) -> list[str]:
    """Return the kinds of edges that are drawn for one node only."""
    count = len(scene.living_looks())
    styles = scene.legend.edges
    degree = min(COMPLETE_SHARE * (count - 1), DENSE_DEGREE)
    complete = degree * count if count >= MIN_COMPLETE_NODES else inf
    return [
        kind
        for kind, edges in Counter(kind for *_, kind in scene.edges).items()
        if (styles[kind] == "selected" if kind in styles else edges >= complete)
    ]


def _with_own_colors(drawn: Picture, scene: Scene) -> Picture:
    """Return the picture with the fills that the looks give, and with their legend."""
    viewer = drawn.viewer
    layout = drawn.layout
    sees = scene.looks[viewer].sees if viewer else None
    painted = scene.living_looks() if sees is None else scene.looks
    colors = {name: (sees or {}).get(name, x.color) for name, x in painted.items()}
    hidden = ["keys", "ranges"] * (layout not in ID_LAYOUTS)
    hidden += ["trails"] * (not drawn.has_trails)
    legend = _look_legend(scene, hidden)
    if viewer and layout == "id-tree" and (known := _range_colors(scene, viewer)):
        colors |= {name: known[name] for name in known if colors.get(name) == ""}
        legend += _range_legend(scene, viewer, known)
    honest = (name for name in colors if scene.nodes[name].role != ATTACKER)
    fills = {name: look_color(scene, colors[name]) for name in honest}
    dots = tuple(x._replace(fill=fills.get(x.name) or x.fill) for x in drawn.dots)
    used = {dot.fill for dot in dots}
    legend += (x for x in drawn.legend if x.text != "alive" or x.color in used)
    return drawn._replace(dots=dots, legend=tuple(legend))


def _range_colors(scene: Scene, viewer: str) -> dict[str, str]:
    """Give the viewer's neighbors the color of their range, and other nodes gray."""
    neighbors = {target for source, target, _ in scene.edges if source == viewer}
    return {
        name: color if name in neighbors else "gray"
        for first, last, _, color in scene.looks[viewer].ranges
        for name, look in scene.looks.items()
        if first <= look.at < last and name != viewer
    }


def _range_legend(scene: Scene, viewer: str, known: dict[str, str]) -> list[Swatch]:
    """Return the entries that explain the colors from `_range_colors`."""
    hues = [look_color(scene, x[3]) or "" for x in scene.looks[viewer].ranges]
    legend = [Swatch("ramp", ",".join(hues[:5]), f"known to {viewer}")]
    if "gray" in known.values():
        legend.append(Swatch("dot", HUES["gray"], f"unknown to {viewer}"))
    return legend


def _look_legend(scene: Scene, hidden: Sequence[str]) -> list[Swatch]:
    """Return an entry for each category that is drawn, without the `hidden` parts."""
    looks = [replace(x, **dict.fromkeys(hidden, ())) for x in scene.looks.values()]
    marks = {color: "dot" for look in looks for color in look.colors()}
    marks |= {color: "ring" for look in looks for color in look.rings}
    marks |= {color: "square" for look in looks for color in look.cells}
    marks |= {key[2]: "diamond" for look in looks for key in look.keys}
    marks |= {trail[2]: "line" for look in looks for trail in look.trails}
    marks |= {look.color: "dot" for look in looks if isinstance(look.color, str)}
    categories = scene.legend.colors.items()
    legend = [Swatch(marks[k], color, k) for k, color in categories if k in marks]
    if scene.legend.scale:
        label = "{} {:,.4g} to {:,.4g}".format(*scene.legend.scale)
        legend.append(Swatch("wave", ",".join(SPREAD_RAMP), label))
    return legend + [Swatch("note", "", text) for text in scene.legend.notes]


def key_of(path: Any) -> int | None:
    """Return the target key if the path is a finished operation, else None."""
    event = path.event if isinstance(path, Record) else path
    return event.target or None if isinstance(event, Finished) else None


def _node_borders(
    hops: Sequence[Hop], lines: Sequence[Line]
) -> dict[str, tuple[str, float]]:
    """Return the border color and width of each node on the path."""
    wide = 2.5 * width_factor(len(lines))
    rings = {line.target: (line.color, wide) for line in reversed(lines)}
    reached = {hop.target for hop in hops}
    begins = [hop.source for hop in hops if hop.source not in reached]
    return rings | dict.fromkeys(begins[:1], SOURCE_BORDER)


def _node_markers(
    graph: Overlay,
    where: Mapping[str, Position],
    color_by: ColorBy,
    size_by: ColorBy | None,
    rings: Mapping[str, tuple[str, float]],
) -> tuple[tuple[NodeMarker, ...], tuple[Swatch, ...]]:
    fills, legend = _fill_colors(graph, color_by)
    shapes, roles = _shapes(graph)
    if color_by == "state":
        alive = (x for x in _attackers(graph) if graph.nodes[x]["state"] == "alive")
        fills |= dict.fromkeys(alive, ATTACKER_COLOR)
    sizes: Mapping[str, float] = {}
    if size_by is not None:
        values, label = measure_nodes(graph, size_by)
        sizes = normalize(values)
        text = _range_label(values, label or "size")
        legend += (Swatch("sizes", FAILED_COLOR, text),)
    bits = id_bits(graph)
    names_fit = len(graph) <= MAX_LABELS
    dots = tuple(
        NodeMarker(
            name,
            where[name],
            fills[name],
            shapes[name],
            _node_tooltip(name, graph.nodes[name], bits),
            *rings.get(name, ("#333333", 1.0)),
            str(name) if names_fit else "",
            0.6 + 1.8 * sizes[name] if name in sizes else 1.0,
        )
        for name in graph
    )
    return dots, legend + roles


def _node_tooltip(name: str, data: Mapping[str, Any], bits: int) -> str:
    state = data.get("state", "alive")
    role = data.get("role", "")
    number = short(data.get("id", 0), bits)
    title = f"{name} {number} at {data.get('address', '?')}, {state}"
    return f"{title}, {role}" if role else title


def _shapes(graph: Overlay) -> tuple[dict[str, str], tuple[Swatch, ...]]:
    """Return each node's shape, and legend entries for any roles."""
    alive = [data for _, data in graph.nodes.data() if data.get("state") == "alive"]
    # Reserve the dot for alive nodes without a role, if there are any.
    free = ROLE_SHAPES if all(node.get("role") for node in alive) else ROLE_SHAPES[1:]
    present = {data.get("role", "") for _, data in graph.nodes.data()}
    roles = sorted(present - {"", ATTACKER})
    left = [shape for shape in free if shape != "star" or ATTACKER not in present]
    looks = {role: left[i % len(left)] for i, role in enumerate(roles)}
    legend = tuple(Swatch(looks[role], STATE_COLORS["alive"], role) for role in roles)
    if ATTACKER in present:
        looks[ATTACKER] = "star"
        legend += (Swatch("star", ATTACKER_COLOR, ATTACKER),)
    shapes = {}
    for name, data in graph.nodes.data():
        state = data.get("state", "alive")
        usual = {"foreign": "square", **STATE_SHAPES}.get(state, "dot")
        role = looks.get(data.get("role", ""), usual)
        shapes[name] = role if state == "alive" else usual
    return shapes, legend


def _attackers(graph: Overlay) -> set[str]:
    return {name for name, data in graph.nodes.data() if data.get("role") == ATTACKER}


def _fill_colors(
    graph: Overlay, color_by: ColorBy
) -> tuple[dict[str, str], tuple[Swatch, ...]]:
    """Return each node's color, and the legend that explains them."""
    if color_by != "state":
        values, label = measure_nodes(graph, color_by)
        colors = {name: ramp_color(share) for name, share in normalize(values).items()}
        ramp = Swatch("ramp", ",".join(COLOR_RAMP), _range_label(values, label))
        return {name: colors.get(name, "#ffffff") for name in graph}, (ramp,)
    states = {name: data.get("state", "alive") for name, data in graph.nodes.items()}
    marks = {"foreign": "square", "dead": "ghost", "paused": "diamond"}
    used = [state for state in STATE_COLORS if state in states.values()]
    legend = tuple(
        Swatch(marks.get(state, "dot"), STATE_COLORS[state], state) for state in used
    )
    usual = STATE_COLORS["alive"]
    fills = {name: STATE_COLORS.get(state, usual) for name, state in states.items()}
    if tips := graph.graph.get("tips"):  # blockchain: color alive nodes by their tip
        tips = {name: tip for name, tip in tips.items() if states.get(name) == "alive"}
        fills |= {name: block_color(tip.number) for name, tip in tips.items()}
        legend = tuple(
            swatch for swatch in legend if swatch.color in fills.values()
        ) + tuple(
            Swatch("dot", block_color(tip.number), f"tip at height {tip.height}")
            for tip in dict.fromkeys(tips.values())
        )
    return fills, legend


def block_color(number: int) -> str:
    """Return the color of a chain's block, and of the nodes whose tip it is."""
    return BLOCK_COLORS[number % len(BLOCK_COLORS)]


def _range_label(values: Mapping[str, float], label: str) -> str:
    low, high = min(values.values(), default=0.0), max(values.values(), default=0.0)
    return f"{label + ': ' if label else ''}{low:,.4g} to {high:,.4g}"


def _edge_groups(
    graph: Overlay,
    wanted: Sequence[str] | None,
    local: Sequence[str],
    viewer: str | None,
) -> tuple[EdgeGroup, ...]:
    """Return the undirected edges to draw, grouped by kind.

    An edge of several kinds is drawn as the rarest, which is the most informative. One
    from an honest node to an attacker is drawn as `POISONED_LABEL`. Other edges of the
    `local` kinds are drawn only if they begin at the `viewer`.
    """
    # Count by set of kinds: there are few such sets, but up to a million edges.
    kind_sets = Counter(data.get("kinds", ("",)) for *_, data in graph.edges.data())
    kinds = _commonest_first(kind_sets)
    wanted = kinds if wanted is None else wanted
    shared = [kind for kind in wanted if kind not in local]
    rarest = _rarest_ranks(kind_sets, kinds, wanted)
    rarest_shared = _rarest_ranks(kind_sets, kinds, shared)
    attackers = _attackers(graph)
    ranks: dict[tuple[str, str], int] = {}  # of a pair, the higher of its two edges
    for source, target, data in graph.edges.data():
        kind_set = data.get("kinds", ("",))
        rank = (rarest if source == viewer else rarest_shared).get(kind_set, -1)
        if target in attackers and source not in attackers and kind_set in rarest:
            rank = len(kinds)
        pair = (source, target) if source < target else (target, source)
        if rank > ranks.get(pair, -1):
            ranks[pair] = rank
    drawn = _sample_evenly(list(ranks), MAX_EDGES)
    styles = [*_kind_styles(graph, kinds), (POISONED_LABEL, ATTACKER_COLOR, "")]
    groups = []
    for rank, (kind, color, dashes) in enumerate(styles):
        if pairs := tuple(pair for pair in drawn if ranks[pair] == rank):
            label = f"{kind} of {viewer}" if kind in local else kind
            groups.append(EdgeGroup(label, color, dashes, pairs))
    return tuple(groups)


def _commonest_first(kind_sets: Counter[KindSet]) -> list[str]:
    """Return the kinds of edges by frequency; a kind's index here is its rank."""
    counts: Counter[str] = Counter()
    for kind_set, edges in kind_sets.items():
        counts.update(dict.fromkeys(kind_set, edges))
    return sorted(counts, key=lambda kind: (-counts[kind], kind))


def _rarest_ranks(
    kind_sets: Iterable[KindSet], kinds: Sequence[str], wanted: Sequence[str]
) -> dict[KindSet, int]:
    """Return the rank of the rarest wanted kind, for each set that has a wanted one."""
    rarest: dict[KindSet, int] = {}
    for rank, kind in enumerate(kinds):  # a rarer kind overwrites a commoner one
        if kind in wanted:
            rarest |= {kind_set: rank for kind_set in kind_sets if kind in kind_set}
    return rarest


def _sample_evenly(pairs: list[tuple[str, str]], limit: int) -> list[tuple[str, str]]:
    """Return up to `limit` pairs, spread over the list and so over the nodes."""
    if len(pairs) <= limit:
        return pairs
    return [pairs[i * len(pairs) // limit] for i in range(limit)]


def _kind_styles(graph: Overlay, kinds: Sequence[str]) -> list[tuple[str, str, str]]:
    """Return each kind with its color and dashes; a drawing may choose the color."""
    scene = graph.graph.get("scene")
    styles = []
    for rank, kind in enumerate(kinds):
        color, dashes = _edge_style(rank, len(kinds))
        if scene and kind in scene.legend.edges:
            color = _declared_color(scene, kind)
            dashes = ""
        styles.append((kind, color, dashes))
    return styles


def _declared_color(scene: Scene, kind: str) -> str:
    """Return the color of a kind of edge; the first ``selected`` kind stands out."""
    styles = scene.legend.edges
    if styles[kind] != "selected":
        return HUES.get(styles[kind], EDGE_COLOR)
    first = next(other for other in styles if styles[other] == "selected")
    return HUES["blue" if kind == first else "gray"]


def _edge_legend(
    groups: Sequence[EdgeGroup], scene: Scene | None
) -> tuple[Swatch, ...]:
    """Return an entry for each kind of edge; a single ordinary kind needs none."""
    has_rules = scene is not None and bool(scene.legend.edges)
    if len(groups) == 1 and groups[0].kind != POISONED_LABEL and not has_rules:
        return ()
    return tuple(
        Swatch("edge", f"{group.color},{group.dashes}", group.kind or "edge")
        for group in groups
    )


def _edge_style(number: int, kinds: int) -> tuple[str, str]:
    """Return the color and dashes of an edge kind, by its frequency rank."""
    dashes = KIND_DASHES[(kinds - 1 - number) % len(KIND_DASHES)] if number else ""
    return KIND_COLORS[number % len(KIND_COLORS)], dashes


# Per-node measures that can be shown by color or size.


MEASURES: dict[str, tuple[str, Callable[[Overlay, str], float]]] = {
    "in-degree": ("in-degree", lambda graph, name: graph.in_degree[name]),
    "degree": ("neighbors", lambda graph, name: graph.out_degree[name]),
    "load": ("messages so far", lambda *node: _sum_counters(*node, "sent", "received")),
    "traffic": (
        "payload bytes so far",
        lambda *node: _sum_counters(*node, "sent_bytes", "received_bytes"),
    ),
}
"""Each measure by name: its legend label and the function that computes it."""


def measure_nodes(graph: "Overlay", by: ColorBy) -> tuple[dict[str, float], str]:
    """Return a measure's value for each node that has one, and its label.

    Raises `LocalProtocolError` if the measure is unknown or the graph has no counters.
    """
    if not isinstance(by, str):
        return {name: float(by[name]) for name in graph if name in by}, ""
    if by not in MEASURES:
        reason = (
            f"cannot color or size by {by!r}: say state (colors alone), "
            f"{', '.join(MEASURES)}, or give a number for each name"
        )
        raise LocalProtocolError(reason)
    label, measure = MEASURES[by]
    members = [name for name in graph if graph.nodes[name].get("state") != "foreign"]
    return {name: float(measure(graph, name)) for name in members}, label


def normalize(values: Mapping[str, float]) -> dict[str, float]:
    """Return the values rescaled to the range 0 (lowest) to 1 (highest)."""
    low, high = min(values.values(), default=0.0), max(values.values(), default=0.0)
    wide = high - low
    return {name: (x - low) / wide if wide else 0.0 for name, x in values.items()}


def _sum_counters(graph: Overlay, name: str, *quantities: str) -> float:
    if (counted := graph.nodes[name].get("quantities")) is None:
        reason = (
            "this graph has no counters to color or size by: give the cluster, or a "
            "scene of its film, instead of its graph"
        )
        raise LocalProtocolError(reason)
    return float(sum(counted.get(quantity, 0.0) for quantity in quantities))


# The lines of a path: one per hop, colored by role or time.

MAX_LINES = 2000
"""Maximum hops drawn; the caption reports any that are left out."""

MAX_FULL_WIDTH_LINES = 80
"""Maximum hops drawn at full line width."""

ROLE_COLORS = {
    "useful": HUES["red"],
    "wasted": HUES["yellow"],
    "result": HUES["green"],
    "lost": HUES["gray"],
    "other": "#b093e3",
}
"""The color of a message, by what it was good for."""

PART_COLORS = {
    "useful": "#57b894",
    "protocol overhead": "#7fb2e5",
    "waste": HUES["yellow"],
    "unclassified": "#d9c7f5",
    "headers": "#c3c9d4",
}
"""The color of each part of a call's cost; dark text is legible on all of them."""

ROLE_LABELS = {
    "useful": "request or first copy",
    "wasted": "not needed",
    "result": "carries the result",
    "lost": "no answer",
    "other": "going back",
}

HOP_ROLES = {
    "duplicate": "wasted",
    "unneeded": "wasted",
    "back": "other",
    "again": "other",
}
"""The key in `ROLE_COLORS` for each `Hop.role` that is not simply useful or lost."""


def path_hops(
    graph: Overlay, path: Any, trace: Iterable[Record], source: str | None
) -> list[Hop]:
    """Return the hops of a path over a graph, see `observe.paths.hops_of`.

    Raises `LocalProtocolError` if `path` is not a path, or is a lookup whose source is
    not in the graph.
    """
    if isinstance(path, Record):
        source = source or path.node
        path = path.event if isinstance(path.event, Finished) else path
    if isinstance(path, Finished) and (source is None or source not in graph):
        reason = (
            f"the path begins at {brief(source)}, which is no node of this graph: give "
            "the record of the lookup, or source= with the name of the node that made "
            "it"
        )
        raise LocalProtocolError(reason)
    return hops_of(path, trace, _names_by_id(graph), source)


def _names_by_id(graph: Overlay) -> dict[Any, str]:
    named: dict[Any, str] = {}
    for name, data in graph.nodes.data():
        if "id" in data:
            named[data["id"]] = name
        with suppress(LocalProtocolError):  # a user's own graph may have no addresses
            named[core.parse_address(str(data.get("address", "")))] = name
    return named


def hop_lines(graph: Overlay, hops: Sequence[Hop]) -> tuple[Line, ...]:
    """Return lines for the first `MAX_LINES` hops between nodes of the graph."""
    known = [hop for hop in hops if hop.source in graph and hop.target in graph]
    thin = width_factor(len(known))
    lines = []
    for hop, color in zip(known[:MAX_LINES], _hop_colors(known), strict=False):
        width = thin * (2.6 if hop.depth and _role_of(hop) == "useful" else 1.4)
        ends = (hop.source, hop.target)
        title = _hop_title(hop)
        is_lost = not hop.ok
        line = Line(*ends, color, width, is_lost, hop.number, title, at_s=hop.at_s)
        lines.append(line._replace(label=str(hop.depth)) if hop.depth else line)
    return tuple(lines)


def width_factor(lines: int) -> float:
    """Return the line width factor that keeps many lines from merging into a disc."""
    return float(max(0.3, min(1.0, (MAX_FULL_WIDTH_LINES / max(lines, 1)) ** 0.5)))


def _hop_title(hop: Hop) -> str:
    depth = f", hop {hop.depth}" if hop.depth else ""
    took = f" after {hop.took_s * 1000:.1f} ms" if hop.took_s else ""
    outcome = "" if hop.ok and not took else ", arrived" if hop.ok else ", no answer"
    outcome = ", no longer needed" if hop.role == "unneeded" else outcome
    begin = f"{hop.number}: {hop.source} to {hop.target}, {hop.label}{depth}"
    return f"{begin} at {hop.at_s:.3f} s{outcome}{took}"


def _role_of(hop: Hop) -> str:
    return HOP_ROLES.get(hop.role, "useful" if hop.ok else "lost")


def _hop_colors(hops: Sequence[Hop]) -> list[str]:
    """Return the color of each hop: by role, or by time if causes are not known."""
    if any(hop.depth for hop in hops):
        return [ROLE_COLORS[_role_of(hop)] for hop in hops]
    begin, end = _time_range(hops)
    wide = (end - begin) or 1.0
    return [
        ramp_color((hop.at_s - begin) / wide, SPREAD_RAMP) if hop.ok else FAILED_COLOR
        for hop in hops
    ]


def _time_range(hops: Sequence[Hop]) -> tuple[float, float]:
    times = [hop.at_s for hop in hops] or [0.0]
    return min(times), max(times)


def path_legend(hops: Sequence[Hop], lines: Sequence[Line]) -> tuple[Swatch, ...]:
    """Return the legend entries for a path's colors."""
    if not lines:
        return ()
    if any(hop.depth for hop in hops):
        marks = {_role_of(hop): "line" if hop.ok else "dash" for hop in hops}
        return tuple(
            Swatch(mark, ROLE_COLORS[role], ROLE_LABELS[role])
            for role, mark in marks.items()
        )
    times = "from {:.3f} s to {:.3f} s".format(*_time_range(hops))
    entries = [Swatch("wave", ",".join(SPREAD_RAMP), times)]
    if any(line.dashed for line in lines):
        entries.append(Swatch("dash", FAILED_COLOR, "lost"))
    return tuple(entries)


# The shared palette. Colors also differ in lightness, or come with shapes and dashes.
#
# This keeps pictures readable with color blindness and in grayscale. The bright colors
# follow P. Tol, "Colour Schemes", SRON technical note, 2021; hops follow viridis.

STATE_COLORS = {
    "alive": "#4477aa",
    "paused": "#ddaa33",
    "dead": "#e4e4e4",
    "foreign": "#aa3377",
}

HOP_COLORS = ("#440154", "#31688e", "#35b779", "#e0a100")
"""Colors by hop, dark to light; the last is used for all further hops of a lookup."""

SPREAD_RAMP = ("#440154", "#433e85", "#2d708e", "#1e9b8a", "#52c569", "#c2a800")
"""A color ramp from early to late, for spreading over many hops or over time."""

COLOR_RAMP = ("#f7fbff", "#c6dbef", "#6baed6", "#2171b5", "#08306b")
"""A color ramp from low to high, for numeric values."""

BLOCK_COLORS = (
    "#77aadd", "#ee8866", "#eedd88", "#44bb99", "#ffaabb", "#aaaa00", "#99ddff",
    "#bb77cc", "#bbcc33", "#bb9977", "#dd5566",
)  # fmt: skip
"""Colors cycled over a chain's blocks; light, because a number is printed on them."""

FAILED_COLOR = "#888888"
EDGE_COLOR = "#5b6779"
KEY_COLOR = "#cc3311"

ATTACKER_COLOR = "#d7191c"
"""The color of attackers (drawn as stars) and of routing-table entries for them."""

KIND_COLORS = (EDGE_COLOR, "#ee7733", "#009988", "#0077bb", "#cc3377", "#997700")
"""Edge colors, most frequent kind first; the first is gray, as a background."""

KIND_DASHES = ("", "7 3", "2 3", "8 3 2 3", "12 4")
"""Edge dash patterns, rarest kind first; that one is solid, being most informative."""

MESSAGE_COLORS = (
    "#e69f00", "#0072b2", "#11aa66", "#7d1d4f", "#56b4e9", "#b84a00", "#222222",
    "#4b2991",
)  # fmt: skip
"""Colors of message types; any two differ with deuteranopia and protanopia too."""

DARK_THEME_COLORS = {
    "#0072b2": "#3d86e0", "#7d1d4f": "#f2a6c8", "#222222": "#ffffff",
    "#4b2991": "#8a3ffc", "#b84a00": "#c2500a", "#56b4e9": "#8fd3ff",
    "#e69f00": "#ffc933", "#440154": "#c58af9", "#433e85": "#8f8fe8",
    "#31688e": "#5aa9e6", "#2d708e": "#4aa3c7", "#cc3311": "#ff7a66",
    "#4477aa": "#6c9bd2", "#e4e4e4": "#2a303b", "#0077bb": "#4aa3e8",
    "#d7191c": "#ff5c5c",
}  # fmt: skip
"""Replacement colors for a live view on a dark background."""

OTHER_COLOR = "#777777"
"""The color of message types once the palette is used up."""

_DHT_MESSAGES = ("Reply", "FindNode", "Ping", "Get", "Put", "GetPeers", "AnnouncePeer")
_message_colors = dict(zip(_DHT_MESSAGES, MESSAGE_COLORS, strict=False))


def message_colors(kinds: Iterable[str]) -> dict[str, str]:
    """Return a color for each message type, consistent across pictures.

    A type keeps its first color. A new type gets one that no other of `kinds` has.
    """
    kinds = list(dict.fromkeys(kinds))
    colors: dict[str, str] = {}
    # Types that already have a color go first.
    for kind in sorted(kinds, key=lambda kind: kind not in _message_colors):
        free = [color for color in MESSAGE_COLORS if color not in colors.values()]
        if free and kind not in _message_colors:
            _message_colors[kind] = free[0]
        known = _message_colors.get(kind)
        colors[kind] = known if known in free else [*free, OTHER_COLOR][0]
    return {kind: colors[kind] for kind in kinds}


STATE_SHAPES = {"alive": "dot", "paused": "diamond", "dead": "ghost"}

ROLE_SHAPES = ("dot", "triangle", "star", "triangleDown", "hexagon")
"""Node shapes, assigned to the roles of alive nodes if there are roles."""


def ramp_color(share: float, ramp: Sequence[str] = COLOR_RAMP) -> str:
    """Return the ramp's color for a value from 0 to 1."""
    return ramp[min(max(int(share * len(ramp)), 0), len(ramp) - 1)]
