"""Pictures of a swarm."""

import pytest

from p2pkit import Cluster
from p2pkit.core import LocalProtocolError, Record
from p2pkit.protocols import BitTorrent
from p2pkit.systems.bittorrent import pictures
from p2pkit.systems.bittorrent.attacks import Polluter
from p2pkit.systems.bittorrent.protocol import PieceVerified
from p2pkit.view import still

matplotlib = pytest.importorskip("matplotlib")
matplotlib.use("Agg")
pyplot = pytest.importorskip("matplotlib.pyplot")


@pytest.fixture(autouse=True)
def close_figures():
    yield
    pyplot.close("all")


def test_piece_map_shows_arrival_times_and_masks_missing_pieces():
    got = [(1.0, "n01", 2), (2.0, "n02", 2), (4.0, "n01", 0)]
    trace = [Record(at_s, node, PieceVerified(i, 0)) for at_s, node, i in got]

    ax = pictures.pieces(trace)

    times_s = ax.images[0].get_array()
    assert times_s.filled(-1).tolist() == [[3, -1, 0], [-1, -1, 1]]
    assert [one.get_text() for one in ax.get_yticklabels()] == ["n01", "n02"]
    with pytest.raises(LocalProtocolError, match="no piece was received yet"):
        pictures.pieces([])


def test_attacker_is_drawn_as_a_star_regardless_of_its_class():
    with Cluster(BitTorrent, 2, carrier="virtual", seed=7) as cluster:
        cluster.add_attackers(Polluter, 1)
        shown = still(cluster.snapshot()).picture

    assert [one.name for one in shown.dots if one.shape == "star"] == ["x00"]
