"""Pictures are well-formed and show node names literally, whatever they contain."""

from xml.etree import ElementTree

import networkx as nx
import pytest
from matplotlib.figure import Figure

from p2pkit import Cluster
from p2pkit.protocols import Kademlia
from p2pkit.view import figures, still

NAMES = ["\x1b[32mann", "$\\nosuch$", "a\0b", "<b>&", "\udc80"]


@pytest.mark.parametrize("name", NAMES, ids=ascii)
def test_svg_is_well_formed_with_special_characters_in_names(name, tmp_path):
    path = still(nx.Graph([(name, "bob")])).save(tmp_path / "a.svg")

    texts = "".join(ElementTree.parse(path).getroot().itertext())
    assert (name if name.isprintable() else ascii(name)[1:-1]) in texts


@pytest.mark.parametrize("name", NAMES[:2], ids=ascii)
def test_plot_renders_names_with_special_characters(name):
    figure = Figure()
    with Cluster(Kademlia, topology=[(name, "bob")], carrier="virtual") as cluster:
        node = cluster.wait_ready().snapshot(details=True).nodes[0]
    figures.buckets(node, [], ax=figure.subplots())

    figure.draw_without_rendering()  # raises for bad math, warns of a missing glyph
    assert any(name[-3:-1] in one.get_text() for one in figure.axes[0].texts)
