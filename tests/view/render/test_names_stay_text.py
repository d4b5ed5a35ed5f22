"""Pictures are well-formed and show node names literally, whatever they contain."""

from xml.etree import ElementTree

import networkx as nx
import pytest

from p2pkit.view import still

NAMES = ["\x1b[32mann", "$\\nosuch$", "a\0b", "<b>&", "\udc80"]


@pytest.mark.parametrize("name", NAMES, ids=ascii)
def test_svg_is_well_formed_with_special_characters_in_names(name, tmp_path):
    path = still(nx.Graph([(name, "bob")])).save(tmp_path / "a.svg")

    texts = "".join(ElementTree.parse(path).getroot().itertext())
    assert (name if name.isprintable() else ascii(name)[1:-1]) in texts
