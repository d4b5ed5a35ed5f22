"""The query routing table: a set of filled slots, and the patches that update it.

A patch gives the change of each slot's value. Values were originally distances in hops,
with `infinity` for "no match"; today a slot is only filled or empty, so a patch lowers
the slots that become filled and raises those that become empty.

Read first: ``qrp.py``. Read next: ``query_tables.py``.
"""

import re
from collections.abc import Iterable

from p2pkit.core import RemoteProtocolError
from p2pkit.protocols.gnutella.qrp import word_slot, words_needed

BITS = 16
"""Log2 of the size of our tables: 65,536 slots, the customary size."""

MIN_BITS, MAX_BITS = 3, 20
"""The range of accepted table sizes, as log2; the largest needs 128 KiB."""

INFINITY = 7
"""The value of an empty slot in our tables; a filled slot has 1."""

_NONZERO = re.compile(rb"[^\0]", re.DOTALL)


class QueryTable:
    """A QRP table: a bitmap with one slot filled for each hashed keyword.

    Parameters
    ----------
    bits : int
        The table has ``2**bits`` slots.

    Examples
    --------
    >>> table = QueryTable()
    >>> table.fill(["lecture", "graphs"])
    >>> table.may_have(["lecture", "graphs"]), table.may_have(["lecture", "music"])
    (True, False)
    """

    def __init__(self, bits: int = BITS) -> None:
        self.bits = bits
        self._filled = bytearray((1 << bits) // 8)

    def fill(self, words: Iterable[str]) -> None:
        for word in words:
            slot = word_slot(word, self.bits)
            self._filled[slot >> 3] |= 1 << (slot & 7)

    def may_have(self, words: Iterable[str]) -> bool:
        """Return whether this table's sender may have a file with these words.

        There are no false negatives, except for words that are not indexed. False
        positives arise from slots that other words have filled.
        """
        matches = [self._has(word_slot(word, self.bits)) for word in words]
        return bool(matches) and sum(matches) >= words_needed(len(matches))

    def merge(self, other: QueryTable) -> None:
        """Fill all slots that another table has filled, whatever its size."""
        if other.bits == self.bits:
            both = _to_int(self._filled) | _to_int(other._filled)
            self._filled[:] = both.to_bytes(len(self._filled), "little")
            return
        spread = max(self.bits - other.bits, 0)
        for slot in other.slots():
            first = slot << spread if spread else slot >> other.bits - self.bits
            for own_slot in range(first, first + (1 << spread)):
                self._filled[own_slot >> 3] |= 1 << (own_slot & 7)

    def slots(self) -> list[int]:
        return [
            match.start() * 8 + bit
            for match in _NONZERO.finditer(self._filled)
            for bit in range(8)
            if match[0][0] >> bit & 1
        ]

    def patch_from(self, before: QueryTable) -> bytes:
        """Return the patch, 4 bits per slot, that turns `before` into this table.

        The patch is empty if nothing has changed.
        """
        changed = _to_int(self._filled) ^ _to_int(before._filled)
        if not changed:
            return b""
        patch = bytearray((1 << self.bits) // 2)
        for match in _NONZERO.finditer(changed.to_bytes(len(self._filled), "little")):
            for bit in range(8):
                if match[0][0] >> bit & 1:
                    slot = match.start() * 8 + bit
                    change = 1 - INFINITY if self._has(slot) else INFINITY - 1
                    patch[slot >> 1] |= (change & 15) << (0 if slot & 1 else 4)
        return bytes(patch)

    def apply(self, patch: bytes, entry_bits: int) -> None:
        """Apply a patch of 4 or 8 bits per slot.

        A negative entry fills its slot and a positive one empties it. Slots beyond the
        end of a short patch are unchanged.

        Raises
        ------
        RemoteProtocolError
            If the patch is longer than the table, or `entry_bits` is not 4 or 8.
        """
        if entry_bits not in (4, 8):
            raise RemoteProtocolError("unsupported patch entry size")
        if len(patch) * 8 > entry_bits << self.bits:
            raise RemoteProtocolError("patch larger than its table")
        for match in _NONZERO.finditer(patch):
            offset = match.start()
            byte = match[0][0]
            if entry_bits == 8:
                self._change(offset, byte & 0x80)
                continue
            for slot, half in ((2 * offset, byte >> 4), (2 * offset + 1, byte & 15)):
                if half:
                    self._change(slot, half & 8)

    def copy(self) -> QueryTable:
        copy = QueryTable(self.bits)
        copy._filled[:] = self._filled
        return copy

    def __len__(self) -> int:
        return _to_int(self._filled).bit_count()

    def _has(self, slot: int) -> bool:
        return bool(self._filled[slot >> 3] >> (slot & 7) & 1)

    def _change(self, slot: int, is_lower: int) -> None:
        if is_lower:
            self._filled[slot >> 3] |= 1 << (slot & 7)
        else:
            self._filled[slot >> 3] &= ~(1 << (slot & 7))


def _to_int(data: bytes | bytearray) -> int:
    return int.from_bytes(data, "little")
