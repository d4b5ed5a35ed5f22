"""Proof of work: a header is valid if its hash, read as a number, is small enough.

What it shows: finding one takes many tries, checking it takes one. Votes are paid for
in hashes, so a thousand fake identities have no more votes than one.
Source: Nakamoto 2008, section 4.
Read next: ``script.py``.
"""

from msgspec.structs import replace

from p2pkit.systems.bitcoin.protocol.block import Header

EASIEST_BITS = 0x207FFFFF
"""Regtest's difficulty: half of all hashes meet the target."""

HARDEST_BITS = 0x1F00FFFF
"""Maximum difficulty: 65,537 hashes per block; more would stall a Python node."""


def target_of(bits: int) -> int:
    """Return the largest valid hash; `bits` holds its length and top three bytes.

    >>> hex(target_of(0x05123456))
    '0x1234560000'
    """
    return (bits & 0x7FFFFF) << 8 * (bits >> 24) >> 24


def target_to_bits(target: int) -> int:
    length = target.bit_length() // 8 + 1  # the highest bit would be a sign
    return length << 24 | target << 24 >> 8 * length


def work_of(bits: int) -> int:
    """Return how many hashes a block takes on average.

    >>> work_of(EASIEST_BITS), work_of(0x1D00FFFF)  # regtest; Bitcoin's first block
    (2, 4295032833)
    """
    return (1 << 256) // (target_of(bits) + 1)


def _is_target(bits: int) -> bool:
    """Return whether `bits` encodes a positive number that is no longer than a hash."""
    is_negative = bits & 0x800000
    return not is_negative and 0 < target_of(bits) < 1 << 256


def is_proven(header: Header) -> bool:
    number = int.from_bytes(header.hash, "little")
    return number <= target_of(header.bits) and _is_target(header.bits)


def solve(header: Header) -> Header:
    """Try nonces until the hash meets the target; no faster method is known."""
    if not _is_target(header.bits):
        reason = (
            f"no hash can meet bits={header.bits:#010x}: its target is zero, negative "
            f"or longer than 256 bits; try {EASIEST_BITS:#010x}"
        )
        raise ValueError(reason)
    while not is_proven(header):
        header = replace(header, nonce=header.nonce + 1)
    return header


def retarget(bits: int, took_s: int, meant_s: int) -> int:
    """Return the next period's difficulty: harder if blocks came too fast.

    It changes by at most a factor of four, because miners choose the timestamps.

    >>> hex(retarget(0x1D00FFFF, 1_022_578, 14 * 86_400))  # the first rise, in 2009
    '0x1d00d86a'
    """
    took_s = min(max(took_s, meant_s // 4), meant_s * 4)
    return target_to_bits(target_of(bits) * took_s // meant_s)
