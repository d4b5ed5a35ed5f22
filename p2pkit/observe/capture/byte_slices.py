"""Vectorized access to many slices of one byte array.

Each operation costs 10 to 20 nanoseconds per slice. Bytes beyond the end of a slice
read as zero, so callers must check the length wherever zero is a valid value. Read
next: ``links.py``, ``headers.py``.
"""

from collections.abc import Iterable, Sequence

import numpy as np
from numpy.typing import NDArray

from p2pkit.observe.capture.files import Bytes, Ints, Mask, ints

WORD = 8
"""Bytes read at once; every slice must have at least this many bytes before it.

So a word that ends at the wanted bytes can be read for every slice, whereas one that
starts at them could run past the end of the array.
"""


class ByteSlices:
    """Many slices of one byte array.

    `data`: the bytes. `start`, `length`: each slice's offset, at least `WORD`, and its
    length; all inside `data`.

    Examples
    --------
    >>> two = ByteSlices.of([b"ping", b"find_node"])
    >>> two.byte(0).tolist(), two.ends_with(b"node").tolist()
    ([112, 102], [False, True])
    """

    def __init__(self, data: Bytes, start: Ints, length: Ints) -> None:
        self.data = data
        self.start = start
        self.length = length

    @classmethod
    def of(cls, pieces: Iterable[bytes]) -> ByteSlices:
        """Concatenate separate byte strings into slices of one array."""
        kept = list(pieces)
        length = ints([len(piece) for piece in kept])
        data = np.frombuffer(b"".join((bytes(WORD), *kept)), np.uint8)
        return cls(data, WORD + np.cumsum(length) - length, length)

    def __len__(self) -> int:
        return len(self.start)

    def __getitem__(self, which: Mask | Ints | slice) -> ByteSlices:
        return ByteSlices(self.data, self.start[which], self.length[which])

    def skip(self, size: Ints) -> ByteSlices:
        """Drop the first `size` bytes of each slice; shorter slices become empty."""
        size = np.minimum(size, self.length)
        return ByteSlices(self.data, self.start + size, self.length - size)

    def piece(self, index: int) -> bytes:
        begin = int(self.start[index])
        return self.data[begin : begin + int(self.length[index])].tobytes()

    def byte(self, offset: int | Ints) -> Bytes:
        """Return the byte at `offset` of each slice."""
        inside = (offset >= 0) & (offset < self.length)
        if inside.all():
            return self.data.take(self.start + offset)
        octets: Bytes = np.zeros(len(self), np.uint8)
        where = np.flatnonzero(inside)
        octets[where] = self.data.take(self.start[where] + _select(offset, where))
        return octets

    def uint_be(self, offset: int | Ints, size: int) -> Ints:
        """Read a big-endian integer of `size` bytes, at most 7, from each slice."""
        inside = (offset >= 0) & (offset + size <= self.length)
        numbers = np.zeros(len(self), np.int64)
        where = np.flatnonzero(inside)
        words = self._words(
            self.start[where] + _select(offset, where) + size
        ).byteswap()
        numbers[where] = (words & np.uint64((1 << 8 * size) - 1)).view(np.int64)
        return numbers

    def uint_le(self, offset: int | Ints, size: int) -> Ints:
        """Read a little-endian integer of `size` bytes, at most 7, from each slice."""
        inside = (offset >= 0) & (offset + size <= self.length)
        numbers = np.zeros(len(self), np.int64)
        where = np.flatnonzero(inside)
        words = self._words(self.start[where] + _select(offset, where) + size)
        numbers[where] = (words >> np.uint64(8 * (WORD - size))).view(np.int64)
        return numbers

    def has(self, offset: int | Ints, literal: bytes) -> Mask:
        matches = np.asarray((offset >= 0) & (offset + len(literal) <= self.length))
        for first in range(0, len(literal), WORD):
            part = literal[first : first + WORD]
            where = np.flatnonzero(matches)
            ends = self.start[where] + _select(offset, where) + first + len(part)
            words = self._words(ends) >> np.uint64(8 * (WORD - len(part)))
            matches[where] = words == np.uint64(int.from_bytes(part, "little"))
        return matches

    def starts_with(self, literal: bytes) -> Mask:
        return self.has(0, literal)

    def ends_with(self, literal: bytes) -> Mask:
        return self.has(self.length - len(literal), literal)

    def texts(self, offset: int | Ints, length: Ints, most: int) -> NDArray[np.bytes_]:
        """Read a short string from each slice, truncated to `most` bytes."""
        rows = np.zeros((len(self), most), np.uint8)
        for i in range(min(most, int(length.max(initial=0)))):
            rows[:, i] = np.where(i < length, self.byte(offset + i), 0)
        texts: NDArray[np.bytes_] = rows.view(f"S{most}").ravel()
        return texts

    def _words(self, ends: Ints) -> NDArray[np.uint64]:
        """Return the little-endian word that ends at each of these offsets."""
        count = len(self.data) - WORD + 1
        every = np.ndarray((count,), "<u8", self.data, strides=(1,))
        words: NDArray[np.uint64] = every[ends - WORD].astype(np.uint64, copy=False)
        return words


def joined(parts: Sequence[ByteSlices]) -> ByteSlices:
    """Concatenate several collections of slices of the same array."""
    return ByteSlices(
        parts[0].data,
        np.concatenate([part.start for part in parts]),
        np.concatenate([part.length for part in parts]),
    )


def _select(offset: int | Ints, where: Ints) -> int | Ints:
    return offset if isinstance(offset, int) else offset[where]
