"""A node's values as short text."""

from dataclasses import dataclass
from enum import Enum

import pytest

from p2pkit.core import Contact, Id
from p2pkit.core.value_text import value_text

ADDRESS = "127.0.0.1", 7000
NAMES = {ADDRESS: "n03", 2**159: "n04"}


@dataclass
class Entry:
    term: int
    voter: tuple[str, int]

    def __repr__(self):
        raise AssertionError


class Endless(list):
    def __iter__(self):
        raise RuntimeError


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (Contact(5, ADDRESS), "n03"),
        (2**159, "n04"),
        (("127.0.0.1", 1), "127.0.0.1:1"),
        (("ann", 1), "('ann', 1)"),
        ([Id(0xAB << 144), 0xAC << 144], "[00ab0000…, 00ac0000…]"),
        ({"b", "a"}, "{'a', 'b'}"),
        (Enum("Role", "LEADER").LEADER, "LEADER"),
        ({b"hi": b"\xff" * 9}, "{b'hi': ffffffff…}"),
        ("two\nlines", r"'two\nlines'"),
        (Entry(2, ADDRESS), "Entry(term=2, voter=n03)"),
        (object(), "<object>"),
        (Endless(), "<Endless>"),
        ([[]] * 160, "[[] (160 times)]"),
    ],
    ids=lambda _: "",
)
def test_shows_values_with_names_for_peers(value, text):
    assert value_text(value, NAMES.get) == text


def test_huge_and_cyclic_values_are_cut():
    cycle = []
    cycle.extend([cycle] * 1000)

    for value in (cycle, "x" * 10**6, 10**5000, -(10**5000), dict.fromkeys(range(999))):
        assert 0 < len(value_text(value, max_chars=20)) <= 20
