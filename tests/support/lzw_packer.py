"""An LZW compressor that matches Go's compress/lzw; p2pkit only decompresses."""

CLEAR, END, LAST = 256, 257, 4095


def pack(data: bytes) -> bytes:
    """Return the codes of `data`, low bits first, 9 to 12 bits each."""
    out, held, bits, width = bytearray(), 0, 0, 9

    def put(code: int) -> None:
        nonlocal held, bits
        held |= code << bits
        bits += width
        while bits >= 8:
            out.append(held & 0xFF)
            held, bits = held >> 8, bits - 8

    put(CLEAR)
    table: dict[tuple[int, int], int] = {}  # by the prefix's code and the next byte
    newest, word = END, data[0] if data else None
    for number in data[1:]:
        longer = word, number
        if longer in table:
            word = table[longer]
            continue
        put(word)
        newest += 1
        if newest == 1 << width:
            width += 1
        if newest == LAST:
            put(CLEAR)
            table, newest, width = {}, END, 9
        else:
            table[longer] = newest
        word = number
    if word is not None:
        put(word)
        newest += 1
        if newest == 1 << width and width < 12:
            width += 1
    put(END)
    if bits:
        out.append(held & 0xFF)
    return bytes(out)
