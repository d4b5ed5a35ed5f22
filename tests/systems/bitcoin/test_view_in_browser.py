"""The live view of a chain, in Chromium."""

import pytest

from p2pkit import Cluster, watch
from p2pkit.protocols import Bitcoin

pytestmark = pytest.mark.browser


@pytest.mark.slow
def test_chain_view_shows_block_tree_tips_and_forks(visitor, tmp_path):
    says = "(view, text) => view.blocks.canvas.ariaLabel === `Block tree: ${text}`"
    has_colors = """(view, count) => count === new Set(
        Object.values(view.stage.network.body.nodes)
            .map((x) => x.options.color.background)
    ).size"""
    with Cluster(
        Bitcoin, 8, carrier="virtual", topology="ring", progress="none"
    ) as net:
        net.wait_ready()[0].mine(3)
        net.advance(1)
        with watch(net, where="browser", show=False) as view:
            visitor.open(view.url)
            visitor.until(says, "height 3, one tip")
            with net.partition([range(3), range(3, 8)]):
                net[1].mine(2)
                net[5].mine(3)
                net.advance(10)
                visitor.until(says, "height 6, 2 tips")
                visitor.until(has_colors, 2)
            net.advance(10)
            visitor.until(has_colors, 1)
            visitor.open(view.save(tmp_path / "chain.html").as_uri())

    visitor.until(says, "height 6, one tip")
    ticks = visitor.evaluate("view => view.timeline.ticks.innerHTML")
    assert ticks.count("fork at height 4") == ticks.count("reorganization, 2 deep") == 1
    visitor.evaluate("view => view.timeline.scrub(8)")
    visitor.until(says, "height 6, 2 tips")
    assert visitor.errors == []
