"""Locking scripts and signatures: only a key's holder can spend what was paid to it.

What it shows: a signature covers its transaction, so no relaying node can change where
the money goes. It cannot prove that the payer did not sign a conflicting one.

Source: Nakamoto 2008, section 2; BIP 143 for the newer digest.
Simplified: there is no script interpreter. Standard scripts are recognized by pattern;
a spend of any other is accepted in a block without a check, and is not relayed.
Read next: ``wallet.py``.
"""

import hashlib
import re
from functools import lru_cache

from msgspec.structs import replace

from p2pkit.systems.bitcoin.protocol.crypto import ecdsa_verify
from p2pkit.systems.bitcoin.protocol.encoding import NO_HASH, sha256d, uint, var_bytes
from p2pkit.systems.bitcoin.protocol.ripemd import ripemd160
from p2pkit.systems.bitcoin.protocol.transaction import Output, Transaction

ANYONE_CAN_SPEND = b"\x51"  # OP_TRUE
UNSPENDABLE = re.compile(rb"\0|\0?\x6a.*", re.S)  # OP_FALSE; OP_RETURN and data
P2PK = re.compile(rb"(\x21.{33}|\x41.{65})\xac", re.S)  # P2PK
P2PKH = re.compile(rb"\x76\xa9\x14.{20}\x88\xac", re.S)  # P2PKH
P2WPKH = re.compile(rb"\0\x14.{20}", re.S)  # P2WPKH

# A signature's last byte says which outputs and inputs it covers.
ALL = 1
NONE = 2
SINGLE = 3
FORK_ID = 0x40
ANYONE_CAN_PAY = 0x80


def key_hash(key: bytes) -> bytes:
    return ripemd160(hashlib.sha256(key).digest())


def p2pkh_script(hashed: bytes) -> bytes:
    """Return the P2PKH script: DUP HASH160 <hashed> EQUALVERIFY CHECKSIG."""
    return b"\x76\xa9" + var_bytes(hashed) + b"\x88\xac"


def is_standard(lock: bytes) -> bool:
    shapes = (P2PKH, P2PK, P2WPKH, UNSPENDABLE)
    return lock == ANYONE_CAN_SPEND or any(shape.fullmatch(lock) for shape in shapes)


def can_unlock(tx: Transaction, index: int, spent: Output, *, fork_id: bool) -> bool:
    """Return whether an input satisfies the locking script of the output it spends."""
    lock = spent.lock
    (_, unlock, _, witness) = tx.inputs[index]
    if not is_standard(lock):
        return True
    if P2WPKH.fullmatch(lock) and not unlock:
        stack = list(witness)
        lock = p2pkh_script(lock[2:])
    elif witness:
        return False
    else:
        stack = _pushed_values(unlock)
    match stack:
        case [signature] if P2PK.fullmatch(lock):
            key = lock[1:-1]
        case [signature, key] if lock == p2pkh_script(key_hash(key)):
            pass
        case _:
            return lock == ANYONE_CAN_SPEND
    if not signature or bool(signature[-1] & FORK_ID) != fork_id:
        return False
    digest = bip143_sighash if witness or fork_id else legacy_sighash
    signed = digest(tx, index, Output(spent.value, lock), signature[-1])
    return _verify(key, signature[:-1], signed)


_verify = lru_cache(1 << 15)(ecdsa_verify)  # once for the mempool and the block


def _pushed_values(unlock: bytes) -> list[bytes]:
    """Return the one or two values that a script pushes; none if it does more."""
    stack: list[bytes] = []
    while unlock and unlock[0] < min(76, len(unlock)) and len(stack) < 2:
        stack.append(unlock[1 : 1 + unlock[0]])
        unlock = unlock[1 + unlock[0] :]
    return [] if unlock else stack


def legacy_sighash(tx: Transaction, index: int, spent: Output, kind: int) -> bytes:
    """Return the legacy signature hash, with the locking script as the scriptSig."""
    inputs = [tx_input._replace(unlock=b"", witness=()) for tx_input in tx.inputs]
    own = inputs[index]._replace(unlock=spent.lock)
    outputs = tx.outputs
    if kind & 31 in (NONE, SINGLE):
        inputs = [tx_input._replace(sequence=0) for tx_input in inputs]
        outputs = ()
    if kind & 31 == SINGLE:
        if index >= len(tx.outputs):
            return uint(1, 32)  # a bug in the original client, now consensus
        outputs = (*[Output(-1, b"")] * index, tx.outputs[index])
    inputs[index] = own
    covered = (own,) if kind & ANYONE_CAN_PAY else tuple(inputs)
    return sha256d(replace(tx, inputs=covered, outputs=outputs).pack() + uint(kind))


def bip143_sighash(tx: Transaction, index: int, spent: Output, kind: int) -> bytes:
    """Return the BIP 143 signature hash (witnesses, Bitcoin SV); covers the amount."""
    own = tx.inputs[index]
    inputs = () if kind & ANYONE_CAN_PAY else tx.inputs
    fewer = {NONE: (), SINGLE: tx.outputs[index : index + 1]}
    lists = (
        [tx_input.outpoint for tx_input in inputs],
        [uint(tx_input.sequence) for tx_input in inputs if kind & 31 not in fewer],
        [output.pack() for output in fewer.get(kind & 31, tx.outputs)],
    )
    points, sequences, outputs = (
        sha256d(b"".join(parts)) if parts else NO_HASH for parts in lists
    )
    coin = var_bytes(spent.lock) + uint(spent.value, 8)
    this = own.outpoint + coin + uint(own.sequence)
    end = outputs + uint(tx.locktime) + uint(kind)
    return sha256d(uint(tx.version) + points + sequences + this + end)
