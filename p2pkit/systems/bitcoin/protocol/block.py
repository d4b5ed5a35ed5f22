"""A block: transactions under an 80-byte header that references the previous block.

What it shows: the header's hash covers its parent's hash and the Merkle root. Change
one payment, and this block and all later ones get different hashes.
Source: Nakamoto 2008, section 3; BIP 141 for the commitment to witnesses.
Read next: ``work.py``.

>>> GENESIS.header.name
'0f9188f13cb7b2c71f2a335e3a4fc328bf5beb436012afca590b1a11466e2206'
"""

import struct
from collections.abc import Sequence
from functools import cached_property

from msgspec.structs import astuple

from p2pkit.core import Message
from p2pkit.systems.bitcoin.protocol import merkle, transaction
from p2pkit.systems.bitcoin.protocol.encoding import (
    NO_HASH,
    Reader,
    counted,
    sha256d,
    to_hex,
    var_bytes,
)

HEADER = struct.Struct("<I32s32sIII")
COMMITMENT = bytes.fromhex("6a24aa21a9ed")


class Header(Message, frozen=True, dict=True, cache_hash=True):
    version: int
    parent: bytes
    merkle_root: bytes
    time: int  # seconds since 1970, as its miner claims
    bits: int  # the target for its hash, in compact form
    nonce: int = 0  # varied by the miner until the hash meets the target

    @cached_property
    def hash(self) -> bytes:
        return sha256d(self.pack())

    @cached_property
    def name(self) -> str:
        return to_hex(self.hash)

    def pack(self) -> bytes:
        return HEADER.pack(*astuple(self))

    @classmethod
    def read(cls, data: Reader) -> Header:
        return cls(*HEADER.unpack(data.take(HEADER.size)))


class Block(Message, frozen=True, cache_hash=True, dict=True):
    header: Header
    transactions: tuple[transaction.Transaction, ...]

    @cached_property
    def weight(self) -> int:
        return 3 * len(self.stripped().pack()) + len(self.pack())

    def stripped(self) -> Block:
        return Block(self.header, tuple(tx.stripped() for tx in self.transactions))

    def pack(self) -> bytes:
        return self.header.pack() + counted([tx.pack() for tx in self.transactions])

    @classmethod
    def read(cls, data: Reader) -> Block:
        return cls(Header.read(data), data.counted(transaction.Transaction.read))


def merkle_root(transactions: Sequence[transaction.Transaction]) -> bytes:
    return merkle.root([tx.txid for tx in transactions])


def commitment(payments: Sequence[transaction.Transaction], nonce: bytes) -> bytes:
    """Return the coinbase output script that commits to the block's witnesses."""
    root = merkle.root([NO_HASH, *(sha256d(tx.pack()) for tx in payments)])
    return COMMITMENT + sha256d(root + nonce)


def genesis(time: int, bits: int, nonce: int) -> Block:
    """Return a network's genesis block, given its timestamp, target bits and nonce."""
    headline = b"The Times 03/Jan/2009 Chancellor on brink of second bailout for banks"
    lock = bytes.fromhex(
        "4104678afdb0fe5548271967f1a67130b7105cd6a828e03909a67962e0ea1f61deb649f6bc3f4c"
        "ef38c4f35504e51ec112de5c384df7ba0b8d578a4c702b6bf11d5fac"
    )
    unlock = bytes.fromhex("04ffff001d0104") + var_bytes(headline)
    source = transaction.Input(transaction.NULL_OUTPOINT, unlock)
    reward = transaction.Output(50 * transaction.COIN, lock)
    coinbase = transaction.Transaction((source,), (reward,))
    return Block(Header(1, NO_HASH, coinbase.txid, time, bits, nonce), (coinbase,))


GENESIS = genesis(time=1296688602, bits=0x207FFFFF, nonce=2)
"""The genesis block of regtest, the test network whose coins have no value."""
