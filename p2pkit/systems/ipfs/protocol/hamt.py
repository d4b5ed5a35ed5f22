"""Sharded folders: a hash array mapped trie (HAMT) for folders beyond one block.

What it shows: the hash of a name, 8 bits at a time, is the path to its entry, so three
or four blocks find and prove one file among a million. A link's name starts with its
slot in hexadecimal; a link with no more than that points to a child shard.

Source: the UnixFS specification, "HAMTDirectory"; Appleby's MurmurHash3.
Read next: ``dag.py``.
"""

import struct
from collections.abc import Callable, Sequence

from p2pkit.systems.ipfs.protocol.cid import ContentError
from p2pkit.systems.ipfs.protocol.unixfs import DagNode, Kind, Link

FANOUT = 256
MASK = 2**64 - 1
C1 = 0x87C37B91114253D5
C2 = 0x4CF5AD432745937F


def shard(
    entries: Sequence[Link], put: Callable[[DagNode], Link], level: int = 0
) -> Link:
    """Store the shards that hold these entries; return the link to the top one."""
    slots: dict[bytes, list[Link]] = {}
    for entry in entries:
        slots.setdefault(slot(entry.name, level, FANOUT), []).append(entry)
    links = []
    for label, inside in sorted(slots.items()):
        link = inside[0] if len(inside) == 1 else shard(inside, put, level + 1)
        links.append(link._replace(name=label + link.name))
    taken = sum(1 << int(label, 16) for label in slots)
    bitmap = taken.to_bytes(FANOUT // 8).lstrip(b"\0")
    return put(DagNode(Kind.SHARD, bitmap, tuple(links), fanout=FANOUT))


def slot(name: bytes, level: int, fanout: int) -> bytes:
    """Return the label of a name's slot in a shard at depth `level`."""
    unused_bits = 64 - (level + 1) * (fanout.bit_length() - 1)
    if unused_bits < 0:
        raise ContentError("a sharded folder is deeper than its hash of 64 bits allows")
    return b"%0*X" % (label_bytes(fanout), (murmur3(name) >> unused_bits) % fanout)


def label_bytes(fanout: int) -> int:
    return len(f"{fanout - 1:X}")


def murmur3(data: bytes) -> int:
    """Return the first half of MurmurHash3 x64 128, with seed 0.

    >>> hex(murmur3(b"hello"))
    '0xcbd8a7b341bd9b02'
    """
    *whole, tail = struct.iter_unpack("<QQ", data + bytes(16 - len(data) % 16))
    a = b = 0
    for first, second in whole:
        a = (_rotate(a ^ _rotate(first * C1, 31) * C2, 27) + b) * 5 + 0x52DCE729 & MASK
        b = (_rotate(b ^ _rotate(second * C2, 33) * C1, 31) + a) * 5 + 0x38495AB5 & MASK
    a ^= _rotate(tail[0] * C1, 31) * C2 ^ len(data)
    b ^= _rotate(tail[1] * C2, 33) * C1 ^ len(data)
    return _avalanche(a + b) + _avalanche(a + 2 * b) & MASK


def _rotate(word: int, bits: int) -> int:
    return (word << bits | (word & MASK) >> 64 - bits) & MASK


def _avalanche(word: int) -> int:
    word &= MASK
    for factor in (0xFF51AFD7ED558CCD, 0xC4CEB9FE1A85EC53):
        word = (word ^ word >> 33) * factor & MASK
    return word ^ word >> 33
