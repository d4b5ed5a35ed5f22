"""Keyword splitting and QRP slots match those of other servents."""

import pytest

from p2pkit.protocols.gnutella.qrp import word_slot
from p2pkit.protocols.keywords import words


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("\u00dcbung cafe\u0301", "ubung cafe"),
        ("STRA\u1e9eE \uff21\uff22\ufb01", "strasse abfi"),
        ("\u8bb2\u4e49lecture1", "\u8bb2\u4e49 lecture1"),
        ("\u65e5\u672c\u304c\u30ac", "\u65e5\u672c \u304c \u30ac"),
        ("\ud55c\uae00_\u0419", "\ud55c\uae00 \u0438"),
    ],
    ids=ascii,
)
def test_case_and_accents_are_folded_and_scripts_split(text, expected):
    assert words(text) == set(expected.split())


def test_the_hash_takes_the_low_byte_of_each_utf16_unit():
    assert word_slot("\u3065\u3062\u3063\u306b", 13) == word_slot("ebck", 13) == 6698
    assert word_slot("\U0002c461", 16) == word_slot("qa", 16)  # D871 DC61
