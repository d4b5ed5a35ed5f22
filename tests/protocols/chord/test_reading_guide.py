"""Chord's package docstring lists every module, and its naive listing is complete."""

import re
from pathlib import Path

import p2pkit.protocols.chord as package
from p2pkit.classroom import listing

TABLE = re.findall(r"``(\w+)(?:: ([\w.]+))?``", package.__doc__)


def test_package_docstring_names_every_module():
    pages = {path.stem for path in Path(package.__file__).parent.glob("*.py")}

    assert pages - {"__init__"} == {page for page, _ in TABLE}


def test_naive_listing_has_the_whole_algorithm_in_160_lines():
    source = str(listing("chord.naive"))
    words = ("bootstrap", "lookup", "stabilize", "Notify", "fix_fingers", "finger")

    assert all(word in source for word in words)
    assert len(source.splitlines()) <= 160
