"""The eclipse scene, played through its controls in Chromium."""

import pytest

from p2pkit import watch
from p2pkit.scenes.start import start_scene

pytestmark = pytest.mark.browser


RED = """view => [view.stage.nodes, view.stage.edges].map((items) => items.get()
    .filter(({ color }) => (color.background ?? color.color)
        .startsWith(view.looks.colors.attacker))
    .map((one) => one.id))"""


@pytest.mark.slow
def test_attack_is_started_shown_and_defended_from_the_page(visitor):
    with (
        start_scene("eclipse", 16, carrier="virtual") as cluster,
        watch(cluster, where="browser", show=False) as view,
    ):
        visitor.open(view.url)
        visitor.tab.get_by_label("Start attack: sybils").fill("8")
        visitor.click("Start attack")
        visitor.wait_for(".p2p-history", "Start attack: sybils=8")
        cluster.advance(25)
        visitor.wait_for(".p2p-meters", "Captured share: 100 %")
        visitor.wait_for(".p2p-meters", "Read success: 0 %")

        graph, attackers = cluster.graph(), {one.name for one in cluster.attackers}
        poisoned = [(a, b) for a, b in graph.edges if b in attackers and a[0] == "n"]
        links = graph.to_undirected().number_of_edges()
        visitor.wait_for(".p2p-legend", f"poisoned entries: {len(poisoned)} of")
        visitor.wait_for(".p2p-caption", f"24 nodes, {links} links")
        nodes, edges = visitor.evaluate(RED)
        assert set(nodes) == attackers
        assert set(edges) == {f"{a}\n{b}" for a, b in poisoned}

        victim = poisoned[0][0]
        visitor.tab.get_by_label("Node", exact=True).select_option(victim)
        visitor.wait_for(".p2p-body mark", "x")
        marked = visitor.tab.locator(".p2p-body mark").all_inner_texts()
        assert set(marked) == {b for a, b in poisoned if a == victim}

        attacked_s = cluster.now()
        visitor.tab.get_by_label("Set defenses: one per subnet").check()
        visitor.click("Set defenses")
        visitor.wait_for(".p2p-history", "one_per_subnet=true")
        cluster.advance(12)
        visitor.wait_for(".p2p-meters", "Read success: 100 %")
        visitor.wait_for(".p2p-meters", "one contact per /24")

        view.at_s = attacked_s
        visitor.wait_for(".p2p-meters", "Read success: 0 %")
        assert visitor.errors == []
