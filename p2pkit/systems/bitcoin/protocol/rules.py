"""Consensus rules for transactions and blocks that do not depend on the UTXO set.

What it shows: work buys the right to order payments and nothing else. Each node checks
every rule itself, so even a majority of miners cannot make it take a block that breaks
one. Rules about coins are in ``coins.py``, those about headers in ``tree.py``.
Source: Bitcoin Core's consensus rules, under the names it logs; BIP 34, 113, 141.
Read next: ``coins.py``.
"""

from functools import lru_cache

from p2pkit.systems.bitcoin.protocol.block import (
    COMMITMENT,
    Block,
    commitment,
    merkle_root,
)
from p2pkit.systems.bitcoin.protocol.encoding import require, uint, var_bytes
from p2pkit.systems.bitcoin.protocol.transaction import (
    COIN,
    NULL_OUTPOINT,
    SEQUENCE_FINAL,
    Transaction,
)

MAX_MONEY = 21_000_000 * COIN
MAX_WEIGHT = 4_000_000
LOCKTIME_THRESHOLD = 500_000_000
"""A locktime below this is a block height; from here on it is a Unix time."""


def subsidy(height: int, halving_blocks: int) -> int:
    """Return the block subsidy: the new satoshis that a block may create."""
    return 50 * COIN >> height // halving_blocks


def height_push(height: int) -> bytes:
    """Return the height prefix of a coinbase script, which makes its txid unique.

    >>> [height_push(height).hex() for height in (1, 16, 17, 128)]
    ['51', '60', '0111', '028000']
    """
    if height <= 16:
        return bytes([0x50 + height])
    return var_bytes(uint(height, height.bit_length() // 8 + 1))


def is_final(tx: Transaction, height: int, time: int) -> bool:
    has_come = tx.locktime < (height if tx.locktime < LOCKTIME_THRESHOLD else time)
    return has_come or all(
        tx_input.sequence == SEQUENCE_FINAL for tx_input in tx.inputs
    )


def check_transaction(tx: Transaction) -> None:
    spent = {tx_input.spends for tx_input in tx.inputs}
    require(tx.inputs, "bad-txns-vin-empty")
    require(tx.outputs, "bad-txns-vout-empty")
    require(tx.weight <= MAX_WEIGHT, "bad-txns-oversize")
    for output in tx.outputs:
        require(output.value >= 0, "bad-txns-vout-negative")
        require(output.value <= MAX_MONEY, "bad-txns-vout-toolarge")
    require(tx.value <= MAX_MONEY, "bad-txns-txouttotal-toolarge")
    require(len(spent) == len(tx.inputs), "bad-txns-inputs-duplicate")
    if tx.is_coinbase:
        require(2 <= len(tx.inputs[0].unlock) <= 100, "bad-cb-length")
    else:
        require(NULL_OUTPOINT not in spent, "bad-txns-prevout-null")


@lru_cache(16)  # a pure function: the nodes of one process need not each repeat it
def check_block(block: Block, height: int, time: int, max_bytes: int) -> None:
    """Validate a block; `time` is the median timestamp of the blocks before it."""
    txs = block.transactions
    require(txs and block.weight <= 4 * max_bytes, "bad-blk-length")
    require(merkle_root(txs) == block.header.merkle_root, "bad-txnmrklroot")
    require(len({tx.txid for tx in txs}) == len(txs), "bad-txns-duplicate")
    require(txs[0].is_coinbase, "bad-cb-missing")
    require(not any(tx.is_coinbase for tx in txs[1:]), "bad-cb-multiple")
    for tx in txs:
        check_transaction(tx)
        require(is_final(tx, height, time), "bad-txns-nonfinal")
    require(txs[0].inputs[0].unlock.startswith(height_push(height)), "bad-cb-height")
    if any(tx.has_witness for tx in txs):
        _check_witnesses(*txs)


def _check_witnesses(coinbase: Transaction, *payments: Transaction) -> None:
    locks = [
        output.lock for output in coinbase.outputs if output.lock.startswith(COMMITMENT)
    ]
    nonces = coinbase.inputs[0].witness
    require(locks, "unexpected-witness")
    require([len(nonce) for nonce in nonces] == [32], "bad-witness-nonce-size")
    promised = commitment(payments, nonces[0])
    require(locks[-1].startswith(promised), "bad-witness-merkle-match")
