"""A bit set of pieces as a row of shaded characters, for tables and the live view."""


def piece_bar(pieces: int, count: int, width: int = 100) -> str:
    """Return a piece bitmask as a text bar, one character per range of pieces.

    Darker means fuller: none, up to a third, up to two thirds, more, all.

    Examples
    --------
    >>> piece_bar(0b001111, count=6, width=3)
    '██·'
    >>> piece_bar(0b0111_0011_0001_0000, count=16, width=4)
    '·░▒▓'
    """
    wide = -(-count // width)
    bar = ""
    for start in range(0, count, wide):
        size = min(wide, count - start)
        there = (pieces >> start & ((1 << size) - 1)).bit_count()
        bar += "·░▒▓█"[-(-3 * there // size) + (there == size)]
    return bar
