"""With a call shown, each node of every demo has a color that the legend explains."""

import re
from itertools import combinations
from math import dist

import pytest

from p2pkit import watch
from p2pkit.protocols.registry import PROTOCOLS
from p2pkit.scenes.director import director
from p2pkit.scenes.start import SCENES, start_scene
from tests.systems.page_user import PageUser, using_page
from tests.systems.scene_user import User

pytestmark = [pytest.mark.browser, pytest.mark.slow]

QUICK = "dynamo", "storage", "kademlia", "gossipsub", "ipfs"

DRAWN = """async (view) => {
    view.player.rest();
    view.changed.all = true;
    view.tick(performance.now());
    view.chrome();
    const { scene, drawing, stage } = view;
    const rows = [...view.legend.children].map((row) => {
        const mark = row.querySelector(".p2p-mark");
        return {
            mark: mark?.classList[1].replace("p2p-mark-", ""),
            is_message: mark?.classList.contains("p2p-mark-small"),
            color: mark?.style.getPropertyValue("--fill"),
            text: row.textContent,
        };
    });
    const nodes = scene.names("alive").map((name) => ({
        name,
        fill: stage.network.body.nodes[name].options.color.background,
        category: drawing.viewer?.sees?.[name] ?? drawing.looks.get(name)?.color ?? "",
        has_tip: scene.tips.has(name),
        is_attacker: scene.isAttacker(name),
    }));
    const ends = '[data-look="caller"], [data-look="result"]';
    const filled = `${ends}, [data-look="useful"]`;
    const figure = [...view.figure.element.querySelectorAll(filled)]
        .map((node) => ({
            name: node.dataset.node,
            look: node.dataset.look,
            fill: node.querySelector("circle:last-of-type").getAttribute("fill"),
            ring: node.querySelector("circle").getAttribute("stroke"),
        }));
    const { summary, route } = view.player;
    const { hues } = scene.legend;
    return { rows, nodes, figure, hues, summary, caller: route?.caller };
}"""

STROKES = """(view, name) => {
    view.select(name);
    view.changed.all = true;
    view.tick(performance.now());
    view.chrome();
    const { labels, drawing, player, scene } = view, links = [], rings = [];
    const context = labels.canvas.getContext("2d");
    labels.join = (_, a, b) => links.push([b, context.strokeStyle]);
    context.arc = (x, y, radius) => rings.push([x, y, radius, context.strokeStyle]);
    labels.paint();
    delete labels.join;
    delete context.arc;
    const drawn = (peer) => view.kindOf([name, peer].sort().join("\\n"));
    const kindsTo = (peer) => [...scene.edges.values()]
        .filter(([a, b]) => a === name && b === peer).map(([, , kind]) => kind);
    const isShared = (peer) => kindsTo(peer).some((kind) => !drawing.isLocal(kind));
    const [x, y] = labels.at(name), trails = drawing.hasTrails ? drawing.trails : [];
    return {
        links: links.filter(([peer]) => isShared(peer) && !scene.isAttacker(peer))
            .map(([peer, color]) => [color, view.looks.kindColor(drawn(peer))]),
        radii: rings.filter((ring) => ring[0] === x && ring[1] === y)
            .map(([, , radius, color]) => [color, radius]),
        ring: player.route && view.looks.endColor(player.route.fills[name]),
        ink: view.looks.inks.ink,
        trails: trails.map(([, , name]) => [drawing.trailColor(name), name]),
        arrows: player.route?.arrows.map((x) => [player.color(x), x.name]) ?? [],
    };
}"""
"""Selects a node, and returns what is then painted of its links and around it."""

FILLS = """(view, selector) => [...view.figure.element.querySelectorAll(selector)]
    .map((circle) => circle.getAttribute("fill"))"""

CALL_MARKS = {"caller": "caller", "result": "gave the result"}
"""The legend's words for the looks of the figure's nodes that have a ring."""

MIN_DISTANCE = 60
"""In RGB. The blue of a state and that of a plain node are 46 apart, and look alike."""


def show_a_call(user):
    """Press the first action at a node, and wait for its picture."""
    cluster = user.cluster
    user.wait(3)
    user.pause_workload()
    ended = []
    director(cluster).listeners.append(ended.append)
    action = director(cluster).description.actions[0].__name__
    index = 0 if action == "send_segment" else 3  # only the source streams
    node = cluster[min(index, len(cluster) - 1)].name
    User.do(user, "act", action=action, node=node, values={})
    user.until(lambda: any(outcome.name == action for outcome in ended), 120)
    user.wait(2)
    user.see_present()


def check_colors(drawn):
    rows = [row for row in drawn["rows"] if not row["is_message"]]
    colors = {row["text"]: row["color"] for row in rows}
    of_others = "line", "dash", "note", None  # the arrow of a one-way link is text
    of_nodes = [row for row in rows if row["mark"] not in of_others]
    explained = {color for row in of_nodes for color in row["color"].split(",")}
    categories = {node["category"] for node in drawn["nodes"]}
    for node in drawn["nodes"]:
        category = node["category"]
        if node["has_tip"] or category in drawn["hues"]:
            continue  # the panel of blocks explains a tip; a bare hue has no name
        assert node["fill"] in explained, (node, colors)
        if category and isinstance(category, str) and not node["is_attacker"]:
            assert node["fill"] == colors[category], (node, colors)
        elif category == "":
            borrowed = [x for x in categories if colors.get(x) == node["fill"]]
            assert not borrowed, (node, colors)
    fills = {node["fill"] for node in drawn["nodes"] if node["category"] in colors}
    fills |= {colors["alive"]} if "alive" in colors else set()
    for pair in combinations(sorted(fills), 2):
        assert dist(*(bytes.fromhex(x[1:]) for x in pair)) > MIN_DISTANCE, colors
    for text in set(CALL_MARKS.values()) & set(colors):
        filled = [row["text"] for row in rows if row["mark"] == "dot"]
        assert not [x for x in filled if colors[x] == colors[text]], (text, colors)


def check_figure(drawn):
    """The legend below the overlay also holds for the figure beside it."""
    fills = {node["name"]: node["fill"] for node in drawn["nodes"]}
    colors = {row["text"]: row["color"] for row in drawn["rows"]}
    for node in drawn["figure"]:
        assert node["fill"] == fills[node["name"]], node
        if (text := CALL_MARKS.get(node["look"])) in colors:
            assert node["ring"] == colors[text], node


def check_selected_caller(strokes):
    """The ring of the selection leaves the caller's, and no trail joins the route."""
    radii = dict(strokes["radii"])
    if strokes["ring"] != strokes["ink"]:
        assert radii[strokes["ink"]] >= radii[strokes["ring"]] + 3, strokes
    for color, category in strokes["trails"]:
        # An arrow that is named after a trail's category means the same.
        assert {name for own, name in strokes["arrows"] if own == color} <= {category}


@pytest.mark.parametrize(
    "demo",
    [
        pytest.param(demo, marks=[] if demo in QUICK else [pytest.mark.thorough])
        for demo in dict.fromkeys([*PROTOCOLS, *SCENES])
    ],
)
def test_a_node_has_the_color_of_its_state(demo, visitor, tmp_path):
    visitor.tab.set_viewport_size({"width": 1400, "height": 900})
    with (
        start_scene(demo, None, seed=7, carrier="virtual") as cluster,
        watch(cluster, where="browser", show=False) as view,
    ):
        view._session.run_command("run", {"on": False})
        user = PageUser(view, visitor.open(view.url), tmp_path)
        show_a_call(user)
        drawn = visitor.evaluate(DRAWN)
        user.take_picture()
        caller = drawn["caller"]
        is_node = caller in {node["name"] for node in drawn["nodes"]}
        with_call = visitor.evaluate(STROKES, caller) if is_node else None
        visitor.evaluate("view => view.player.clear()")
        without_call = visitor.evaluate(STROKES, drawn["nodes"][-1]["name"])

    if with_call:
        check_selected_caller(with_call)
    assert without_call["links"] or demo != "gossipsub"
    for painted, of_legend in without_call["links"]:
        assert painted == of_legend
    check_colors(drawn)
    check_figure(drawn)
    assert drawn["summary"]
    if drawn["caller"]:
        assert re.search(r"n\d+", drawn["summary"])[0] == drawn["caller"]


@pytest.mark.parametrize(
    ("demo", "before_s"),
    [
        ("edonkey", 5),
        pytest.param("edonkey", 0, marks=pytest.mark.thorough),
        pytest.param("central-index", 5, marks=pytest.mark.thorough),
    ],
)
def test_rings_keep_their_colors_during_the_workload(demo, before_s, visitor, tmp_path):
    with using_page(demo, "virtual", visitor, tmp_path) as user:
        user.wait(before_s)
        user.act("download", "n10", words="birch")
        rings = set()
        for _ in range(8):
            user.wait(0.4)
            user.see_present()
            drawn = visitor.evaluate(DRAWN)
            check_colors(drawn)
            check_figure(drawn)
            colors = {row["text"]: row["color"] for row in drawn["rows"]}
            rings.add((colors["caller"], colors["gave the result"]))
        unreached = visitor.evaluate(FILLS, '[data-look="idle"] circle')

    assert len(rings) == 1
    assert len(unreached) > 5
    assert len(set(unreached)) == 1


def test_dandelions_ring_and_copies_are_in_the_legend(visitor, tmp_path):
    with using_page("dandelion", "virtual", visitor, tmp_path) as user:
        user.wait(5)
        user.act("publish", "n10", text="birch")
        rows = visitor.evaluate(DRAWN)["rows"]
        fills = visitor.evaluate(FILLS, ":not([data-node]) > circle")

    marks = {row["text"]: row["mark"] for row in rows}
    assert marks["starts the fluff"] == "ring"
    assert fills
    assert set(fills) <= {row["color"] for row in rows}
