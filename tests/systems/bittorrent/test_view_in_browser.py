"""The live view of a swarm, in Chromium."""

import pytest

from p2pkit import Cluster, watch
from p2pkit.protocols import BitTorrent

pytestmark = pytest.mark.browser

# Fraction of colored pixels in a node's row of the piece map.
PIECE_SHARE = """(view, name) => {
    const { canvas, names, high, map, column, columns } = view.pieces;
    const y = 44 + (names.indexOf(name) + 0.5) * high;
    const data = canvas.getContext("2d")
        .getImageData(map, y, column * columns, 1).data;
    let colored = 0;
    for (let i = 0; i < data.length; i += 4) {
        colored += data[i + 3] > 200 && data[i] < 230;
    }
    return colored * 4 / data.length;
}"""


@pytest.mark.slow
def test_swarm_view_shows_pieces_and_unchoked_links(visitor, tmp_path):
    with Cluster(
        BitTorrent, 5, carrier="virtual", seed=7, max_upload=100_000, progress="none"
    ) as swarm:
        link = swarm.wait_ready()[0].share("film", bytes(range(250)) * 4000)
        with watch(swarm, where="browser", show=False) as view:
            visitor.open(view.url)
            for name in ("n01", "n02", "n03"):
                swarm.run.carrier.begin(0, "call", name, "fetch", (link,), {})
            swarm.advance(6)
            visitor.until(f"(view, name) => ({PIECE_SHARE})(view, name) > 0.1", "n01")
            assert visitor.evaluate(PIECE_SHARE, "n00") > 0.9
            assert 0.1 < visitor.evaluate(PIECE_SHARE, "n01") < 0.9
            assert visitor.evaluate(PIECE_SHARE, "n04") == 0
            edges = swarm.graph().edges(data="kinds")
            given = {(a, b) for a, b, kinds in edges if "unchoked" in kinds}
            visitor.until(
                "(view, count) => view.pieces.given.length === count", len(given)
            )
            swarm.advance(60)
            visitor.until(f"(view, name) => ({PIECE_SHARE})(view, name) > 0.9", "n01")
            visitor.open(view.save(tmp_path / "swarm.html").as_uri())

    assert visitor.evaluate(PIECE_SHARE, "n03") > 0.9
    visitor.evaluate("view => view.timeline.scrub(6)")
    visitor.until(f"(view, name) => ({PIECE_SHARE})(view, name) < 0.9", "n03")
    assert visitor.errors == []
