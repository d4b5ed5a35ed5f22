"""Query routing (QRP): a leaf summarizes its files' keywords in a few kilobytes.

A common hash function maps each word to one slot of a table. An ultrapeer does not
forward a query to a leaf if any of its words has an empty slot. Tables of different
sizes are compatible: the smaller one uses fewer bits of the same hash.
Source: C. Rohrs, "Query Routing for the Gnutella Network", version 1.0 (2002), section
3.5 and the appendix. Tables of leaves are not passed on, as its note of 2002 says.
Read next: ``query_table.py``, ``query_tables.py``.
"""

MULTIPLIER = 0x4F1BBCDC
"""2**32 times (sqrt(5) - 1) / 4: the golden-ratio constant of the QRP hash."""

MATCH_FRACTION = 2, 3
"""The fraction of words that must match in a query of three or more, since servents
omit short or frequent words. This is common practice; the paper requires all."""


def word_slot(word: str, bits: int) -> int:
    """Return the slot of a word in a table of ``2**bits`` slots.

    Parameters
    ----------
    word : str
        A keyword. Servents hash the low byte of each of its UTF-16 code units.
    bits : int
        1 to 32.

    Examples
    --------
    >>> word_slot("ebck", 13), word_slot("NDF", 16)
    (6698, 4953)
    """
    folded = 0
    for index, byte in enumerate(word.lower().encode("utf-16-le")[::2]):
        folded ^= byte << index % 4 * 8
    return (folded * MULTIPLIER & 0xFFFF_FFFF) >> 32 - bits


def words_needed(words: int) -> int:
    """Return how many of a query's words a table must contain to match.

    Examples
    --------
    >>> [words_needed(words) for words in (1, 2, 3, 4, 6)]
    [1, 2, 2, 3, 4]
    """
    part, whole = MATCH_FRACTION
    return words if words < whole else -(-words * part // whole)
