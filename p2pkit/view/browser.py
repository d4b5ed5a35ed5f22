"""Browser assets: the JavaScript module, HTML pages, and vis-network data models.

The page and the widget use the same module, and there is no build step. The numbered
files of ``static`` share one scope and are concatenated in name order. The ES modules
of ``static/modules`` and the copy of vis-network that pyvis ships are embedded as text,
so nothing is fetched from another host.
"""

import base64
import gzip
import json
import re
from collections.abc import Mapping
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from p2pkit.core import short
from p2pkit.observe.frames import Scene
from p2pkit.view.model.layout import Position
from p2pkit.view.model.picture import (
    ATTACKER_COLOR,
    EDGE_COLOR,
    POISONED_LABEL,
    Line,
    NodeMarker,
    Picture,
)

STATIC = Path(__file__).parent / "static"

PICTURE_FILES = ("00_modules.js", "30_stage.js", "85_picture.js")
"""The JavaScript files that a static picture needs."""

_IMPORT = re.compile(r'^import (\{[^}]*\}) from "\./modules/([\w-]+\.js)";', re.M)


@cache
def module(*names: str) -> str:
    """Return the ES module, about 300 KB, or only the files named. Needs pyvis.

    Its exports: ``mount(element, port)``, ``pagePort(token)``, ``filePort(opening)``.
    """
    paths = [STATIC / name for name in names] or sorted(STATIC.glob("*.js"))
    script = "\n".join(path.read_text("utf-8") for path in paths)
    sources = _sources([name for _, name in _IMPORT.findall(script)])
    # `var`, because several files of the one scope may import the same name.
    script = _IMPORT.sub(r'var \1 = await import(moduleUrl("\2"));', script)
    embedded = json.dumps(sources).replace("<", "\\u003c")
    return f'const LIBRARY = "{library()}";\nconst MODULES = {embedded};\n{script}'


def _sources(wanted: list[str]) -> dict[str, str]:
    """Return the source of these modules, and of all that they import, by name."""
    sources: dict[str, str] = {}
    while wanted:
        if (name := wanted.pop()) not in sources:
            sources[name] = (STATIC / "modules" / name).read_text("utf-8")
            wanted += re.findall(r'from "\./([\w-]+\.js)"', sources[name])
    return sources


@cache
def style() -> str:
    """Return the style sheet; every rule is scoped to the class ``p2pkit``."""
    return (STATIC / "style.css").read_text("utf-8")


@cache
def library() -> str:
    """Return the script of vis-network that pyvis ships: gzip, then base64."""
    # Importing pyvis would load IPython, which is slow.
    spec = find_spec("pyvis") or import_module("pyvis").__spec__
    assert spec is not None
    root = Path(str(spec.origin)).parent
    script = (root / "lib" / "vis-9.1.2" / "vis-network.min.js").read_bytes()
    return base64.b64encode(gzip.compress(script, mtime=0)).decode()


def page(
    start: str, policy: str, nonce: str, opening: str = "null", *files: str
) -> str:
    """Return a complete HTML page that embeds the JavaScript module.

    `start` is the JavaScript statement that renders the page's body. `policy` is the
    Content-Security-Policy, and `nonce` the script nonce that it allows. `opening` is
    the initial data of a saved page, as JSON. `files` are as for `module`.
    """
    parts = {
        "POLICY": policy,
        "STYLE": style(),
        # Escape "<", or a name could close the enclosing script element.
        "OPENING": opening.replace("<", "\\u003c"),
        "MODULE": module(*files),
        "START": start,
        "NONCE": nonce,
    }
    text = (STATIC / "page.html").read_text("utf-8")
    return re.sub(r"@([A-Z]+)@", lambda mark: parts[mark[1]], text)


def csp_header(nonce: str, connect: str) -> str:
    """Return a Content-Security-Policy that allows only our scripts and no other host.

    Blobs are allowed because vis-network and our modules are imported as blobs.
    """
    return (
        f"default-src 'none'; script-src 'nonce-{nonce}' blob:; "
        f"style-src 'unsafe-inline'; img-src data:; connect-src {connect}; "
        "base-uri 'none'; form-action 'none'"
    )


def write_page(model: dict[str, Any]) -> str:
    """Return a self-contained HTML page that shows a picture."""
    nonce = "p2pkit"
    rules = csp_header(nonce, connect="'none'")
    start = "showPicture(document.body, opening)"
    return page(start, rules, nonce, json.dumps(model), *PICTURE_FILES)


# Conversion of pictures to vis-network data. Only `vis_model` imports pyvis.
#
# pyvis stores nodes, edges and options in the format that vis-network expects. Its page
# templates are not used, because they all load scripts from other hosts.

SCALE = 400
"""Distance from the center of the drawing to its edge, in vis-network units."""

OPTIONS: dict[str, Any] = {
    "physics": {"enabled": False},
    "layout": {"improvedLayout": False},
    "edges": {"smooth": False},
    "interaction": {"hover": True, "tooltipDelay": 100, "hideEdgesOnDrag": True},
}


def vis_model(picture: Picture) -> dict[str, Any]:
    """Return nodes, edges, options, legend and caption as plain data.

    Every node and edge has a unique id that stays the same from one picture of
    an overlay to the next, so that a page can merge changes.
    """
    # Directed and without arrows: for undirected graphs pyvis compares each new edge
    # with all others.
    network = import_module("pyvis.network").Network(directed=True)
    size = max(3.0, min(10.0, 1000 / max(len(picture.dots), 1)))
    for dot in picture.dots:
        network.add_node(dot.name, **_node_options(dot, size))
    groups = (one for one in picture.edge_groups if one.kind == POISONED_LABEL)
    poisoned = {pair for one in groups for pair in one.pairs}
    for a, b in picture.edges:
        color = ATTACKER_COLOR if (a, b) in poisoned else EDGE_COLOR
        network.add_edge(a, b, id=f"{a}-{b}", color=color, width=1, arrows="")
    for line in picture.path:
        network.add_edge(line.source, line.target, **_step_options(line))
    nodes, edges, *_ = network.get_network_data()
    if picture.target is not None:
        red = {"background": "#cc3311", "border": "#cc3311"}
        look = {"shape": "star", "size": 10, "color": red, "title": "the key"}
        key = {"id": "the key", "label": "key", **_scaled(picture.target), **look}
        nodes = [*nodes, key]
    return {
        "nodes": nodes,
        "edges": edges,
        "options": OPTIONS,
        "legend": [entry._asdict() for entry in picture.legend + picture.hop_legend],
        "caption": picture.caption,
    }


def _scaled(place: Position) -> dict[str, float]:
    return {"x": round(place[0] * SCALE, 1), "y": round(place[1] * SCALE, 1)}


def _node_options(dot: NodeMarker, size: float) -> dict[str, Any]:
    return {
        "label": dot.label or " ",  # pyvis shows the name if the label is empty
        "title": dot.title,
        **_scaled(dot.place),
        "size": size,
        "shape": dot.shape if dot.shape in ("square", "star") else "dot",
        "borderWidth": dot.ring_width,
        "color": {"background": dot.fill, "border": dot.ring},
        "shapeProperties": {"borderDashes": [3, 3] if dot.shape == "ghost" else False},
    }


def _step_options(line: Line) -> dict[str, Any]:
    return {
        "id": f"step-{line.number}",
        "label": str(line.number),
        "title": line.title,
        "color": line.color,
        "width": line.width,
        "dashes": line.dashed,
        "arrows": "to",
    }


def overlay_model(scene: Scene, places: Mapping[str, Position]) -> dict[str, Any]:
    """Return a live view's initial nodes, edges and options, as vis-network takes them.

    The view itself sets colors and sizes and applies later changes.
    """
    nodes = [
        {
            "id": node.name,
            "label": " ",
            "shape": "dot",
            "title": f"{node.name} {short(node.id)}",
            **_scaled(places.get(node.name, (0.0, 0.0))),
        }
        for node in scene.nodes.values()
    ]
    pairs = dict.fromkeys((min(a, b), max(a, b)) for a, b, _ in scene.edges)
    edges = [
        {"id": f"{a}\n{b}", "from": a, "to": b, "width": 1, "arrows": ""}
        for a, b in pairs
        if a in scene.nodes and b in scene.nodes
    ]
    return {"nodes": nodes, "edges": edges, "options": OPTIONS}
