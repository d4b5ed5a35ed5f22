"""The UTXO set: the unspent outputs, which suffice to validate the next payment.

What it shows: a block removes coins from a set and adds new ones. A double spend refers
to a removed coin. Removed coins are kept as undo data, so a block can be undone.

Source: Nakamoto 2008, sections 5 and 6; Bitcoin Core's UTXO set and undo data.
Read next: ``tree.py``.
"""

from collections.abc import Sequence
from functools import lru_cache
from typing import NamedTuple

from p2pkit.systems.bitcoin.protocol.block import Block
from p2pkit.systems.bitcoin.protocol.config import BitcoinConfig
from p2pkit.systems.bitcoin.protocol.encoding import require
from p2pkit.systems.bitcoin.protocol.rules import subsidy
from p2pkit.systems.bitcoin.protocol.script import can_unlock
from p2pkit.systems.bitcoin.protocol.transaction import Outpoint, Output, Transaction


class Coin(NamedTuple):
    output: Output
    height: int
    is_reward: bool


@lru_cache(16)  # so that the nodes of one process share the memory
def coins_of(tx: Transaction, height: int) -> tuple[tuple[Outpoint, Coin], ...]:
    return tuple(
        ((tx.txid, index), Coin(output, height, tx.is_coinbase))
        for index, output in enumerate(tx.outputs)
    )


class Coins:
    def __init__(self, config: BitcoinConfig) -> None:
        self.config = config
        self.unspent: dict[Outpoint, Coin] = {}
        self.undo: dict[int, dict[Outpoint, Coin]] = {}  # coins spent, by height

    def connect(self, block: Block, height: int) -> None:
        """Apply a block atomically; if it is invalid, raise and change nothing."""
        coinbase, *payments = block.transactions
        created = dict(coins_of(coinbase, height))
        spent: dict[Outpoint, Coin] = {}
        reward = subsidy(height, self.config.halving_blocks)
        for tx in payments:
            for outpoint, *_ in tx.inputs:
                source = created if outpoint in created else self.unspent
                is_unspent = outpoint in source and outpoint not in spent
                require(is_unspent, "bad-txns-inputs-missingorspent")
                spent[outpoint] = source[outpoint]
            reward += self.fee(
                tx, [spent[tx_input.spends] for tx_input in tx.inputs], height
            )
            created.update(coins_of(tx, height))
        require(coinbase.value <= reward, "bad-cb-amount")
        self.unspent |= created
        for outpoint in spent:
            del self.unspent[outpoint]
        if spent:
            self.undo[height] = spent

    def disconnect(self, block: Block, height: int) -> None:
        """Undo the last block, restoring the coins that it spent."""
        self.unspent |= self.undo.pop(height, {})
        for tx in block.transactions:
            for outpoint, _ in coins_of(tx, height):
                del self.unspent[outpoint]

    def fee(self, tx: Transaction, coins: Sequence[Coin], height: int) -> int:
        """Check that a payment may spend its coins, and return its fee."""
        fee = sum(coin.output.value for coin in coins) - tx.value
        require(fee >= 0, "bad-txns-in-belowout")
        fork_id = self.config.fork_id
        for index, coin in enumerate(coins):
            is_unlocked = can_unlock(tx, index, coin.output, fork_id=fork_id)
            require(is_unlocked, "mandatory-script-verify-flag-failed")
            is_mature = self.is_mature(coin, height)
            require(is_mature, "bad-txns-premature-spend-of-coinbase")
        return fee

    def is_mature(self, coin: Coin, height: int) -> bool:
        """Return whether a coin is spendable; rewards wait, as a reorg voids them."""
        return not coin.is_reward or height - coin.height >= self.config.maturity
