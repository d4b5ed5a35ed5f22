"""A transaction: it spends outputs of earlier ones and creates new outputs.

What it shows: there are no accounts. Money is unspent transaction outputs (UTXOs), each
with a locking script; an input references one and unlocks it. The rest is the fee.
Source: S. Nakamoto, "Bitcoin: A Peer-to-Peer Electronic Cash System", 2008, sections 2
and 9; BIP 144 for witnesses, signatures that the txid does not cover.
Read next: ``merkle.py``.
"""

from functools import cached_property
from typing import NamedTuple

from msgspec.structs import replace

from p2pkit.core import Message
from p2pkit.systems.bitcoin.protocol.encoding import (
    NO_HASH,
    Reader,
    counted,
    require,
    sha256d,
    uint,
    var_bytes,
)

COIN = 100_000_000
"""Satoshis in a bitcoin; all amounts are whole satoshis."""

Outpoint = tuple[bytes, int]
"""A reference to an output: its transaction's id and its index there."""

NULL_OUTPOINT: Outpoint = (NO_HASH, 0xFFFFFFFF)
SEQUENCE_FINAL = 0xFFFFFFFF


class Input(NamedTuple):
    spends: Outpoint
    unlock: bytes = b""  # scriptSig
    sequence: int = SEQUENCE_FINAL
    witness: tuple[bytes, ...] = ()

    @property
    def outpoint(self) -> bytes:
        return self.spends[0] + uint(self.spends[1])

    def pack(self) -> bytes:
        return self.outpoint + var_bytes(self.unlock) + uint(self.sequence)

    @classmethod
    def read(cls, data: Reader) -> Input:
        return cls((data.hash(), data.uint()), data.var_bytes(), data.uint())


class Output(NamedTuple):
    value: int
    lock: bytes  # scriptPubKey

    def pack(self) -> bytes:
        return self.value.to_bytes(8, "little", signed=True) + var_bytes(self.lock)

    @classmethod
    def read(cls, data: Reader) -> Output:
        value = int.from_bytes(data.take(8), "little", signed=True)
        return cls(value, data.var_bytes())


class Transaction(Message, frozen=True, dict=True, cache_hash=True):
    inputs: tuple[Input, ...]
    outputs: tuple[Output, ...]
    version: int = 1
    locktime: int = 0  # the height, or the time, after which it may be mined

    @cached_property
    def txid(self) -> bytes:
        return sha256d(self.stripped().pack())

    @cached_property
    def weight(self) -> int:
        """The size in weight units: four per byte, but one per witness byte."""
        return 3 * len(self.stripped().pack()) + len(self.pack())

    @cached_property
    def value(self) -> int:
        return sum(output.value for output in self.outputs)

    @property
    def is_coinbase(self) -> bool:
        """Whether it is a coinbase: a block's first, which creates new coins."""
        return len(self.inputs) == 1 and self.inputs[0].spends == NULL_OUTPOINT

    @property
    def has_witness(self) -> bool:
        return any(tx_input.witness for tx_input in self.inputs)

    def stripped(self) -> Transaction:
        """Return the transaction without witnesses, as pre-SegWit nodes see it."""
        if not self.has_witness:
            return self
        return replace(self, inputs=tuple(x._replace(witness=()) for x in self.inputs))

    def pack(self) -> bytes:
        body = counted([tx_input.pack() for tx_input in self.inputs])
        body += counted([output.pack() for output in self.outputs])
        if self.has_witness:
            stacks = (
                counted([*map(var_bytes, tx_input.witness)]) for tx_input in self.inputs
            )
            body = b"\0\1" + body + b"".join(stacks)
        return uint(self.version) + body + uint(self.locktime)

    @classmethod
    def read(cls, data: Reader) -> Transaction:
        version = data.uint()
        inputs = data.counted(Input.read)
        if is_marked := not inputs:  # "no inputs", then 1, announces witnesses
            require(data.uint(1) == 1, "bad-txns-vin-empty")
            inputs = data.counted(Input.read)
            require(inputs, "bad-txns-vin-empty")
        outputs = data.counted(Output.read)
        if is_marked:
            stacks = [(tx_input, data.counted(Reader.var_bytes)) for tx_input in inputs]
            inputs = tuple(
                tx_input._replace(witness=stack) for tx_input, stack in stacks
            )
        return cls(inputs, outputs, version, data.uint())
