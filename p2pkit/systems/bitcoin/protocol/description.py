"""Bitcoin: actions, scene and tables, see `core.description`."""

from collections.abc import Iterator

from p2pkit.core.description import (
    Actor,
    Description,
    Drawing,
    Look,
    PanelTable,
    Peer,
    Scene,
    Script,
    Stage,
    expect,
)
from p2pkit.protocols.scripts import await_agreement, require_between
from p2pkit.protocols.useful import of_class
from p2pkit.systems.bitcoin.protocol import COIN
from p2pkit.systems.bitcoin.protocol.encoding import to_hex
from p2pkit.systems.bitcoin.protocol.node import Bitcoin
from p2pkit.systems.bitcoin.protocol.wallet import DUST, how_to_earn

MINERS = 3
"""Number of nodes, from the first, that mine in the scene and so have coins to pay."""

MAX_FUNDED = 16
"""Maximum other nodes that receive coins before the workload starts."""

BLOCK_ROUNDS = 4
"""Workload rounds per mined block; the other rounds make payments."""

PENDING = "transaction in the mempool"


def mine(node: Actor, blocks: int = 1) -> Script:
    """Mine blocks on this node's best chain."""
    require_between("blocks", blocks, 1, 200)
    tip = yield node.mine(blocks)
    return f"{node} mined up to height {tip.height}."


def pay(node: Actor, to: Actor | None = None, coins: float = 1.0) -> Script:
    """Pay coins to a node; a random one if none is chosen."""
    require_between("coins", coins, DUST / COIN, 21_000_000)
    stage = node.stage
    to = to or stage.pick(peer for peer in stage.alive if peer.index != node.index)
    balance = (yield node.balance()) / COIN
    expect(
        balance > coins,
        f"{node} can spend {balance:,.10g} BTC, too few for {coins:,.10g} and a fee: "
        + how_to_earn(stage.config.maturity),
    )
    address = yield to.wallet_address()
    txid = yield node.pay(address, round(coins * COIN))
    return f"{node} paid {coins:g} BTC to {to} in transaction {txid[:8]}."


def _fund_wallets(stage: Stage) -> Script:
    """Mine a few blocks, and pay every other node from the rewards."""
    for miner in stage.alive[:MINERS]:
        yield miner.mine(2)
        yield from await_agreement(stage, "the best chain", lambda node: node.tip())
    for node in stage.alive[MINERS:][:MAX_FUNDED]:
        yield from pay(stage[0], node, 2.0)
    yield stage[0].mine()


def _pay_or_mine(stage: Stage) -> Script:
    miner = stage.pick(node for node in stage.alive if node.index < MINERS)
    if stage.number % BLOCK_ROUNDS == BLOCK_ROUNDS - 1:
        return (yield from mine(miner))
    return (yield from pay(miner, coins=stage.rng.randrange(1, 20) / 100))


def _look(node: Bitcoin) -> Look:
    """Draw the height and the mempool; the block tree gives the node its color."""
    waiting = min(len(node.mempool.entries), 16)
    return Look(badge=str(node.chain.tip.height), cells=[PENDING] * waiting)


def _tables(node: Bitcoin) -> Iterator[PanelTable]:
    yield PanelTable("Wallet", ("balance (BTC)",), [(f"{node.balance() / COIN:.4f}",)])
    waiting = node.mempool.entries.items()
    rows = ((to_hex(txid)[:8], entry.fee, entry.rate) for txid, entry in waiting)
    yield PanelTable("Mempool", ("transaction", "fee (sat)", "fee rate"), rows)
    chain = node.chain
    blocks = (
        (entry.height, to_hex(entry.hash)[-8:]) for entry in reversed(chain.best[-6:])
    )
    yield PanelTable("Latest blocks", ("height", "hash ends in"), blocks)
    peers = (
        (Peer(peer.address), "outbound" if peer.is_outbound else "inbound")
        for peer in node.peers.ready.values()
    )
    yield PanelTable("Peers", ("peer", "direction"), peers)


DESCRIPTIONS = {
    Bitcoin: Description(
        topic="Storage and computing",
        title="Bitcoin",
        summary="Transactions flood into every mempool; miners put them into blocks, "
        "and every node follows the chain with the most work.",
        hints=(
            "Pause the workload, pay a node, and mine: the block empties the mempools.",
            "Partition off a node with some of its peers, mine on both sides, and "
            "heal: the longer branch wins.",
        ),
        actions=(mine, pay),
        scene=Scene(
            _pay_or_mine,
            _fund_wallets,
            latency_s=0.1,
            nodes=12,
            options={"maturity": 1},
        ),
        drawing=Drawing(_look, colors={PENDING: "orange"}, _number="height of its tip"),
        tables=_tables,
        useful=of_class("Block", "Transaction", "CompactBlock", "BlockTxn"),
        colors=("Block", "Transaction", "Inv", "GetData", "Headers"),
        service="p2pkit.systems.bitcoin.cli:prepare",
        wire="p2pkit.systems.bitcoin.wire:WIRE",
        layers="p2pkit.observe.capture.layers.bitcoin:Bitcoin",
        _maintenance=("p2pkit.systems.bitcoin",),
    )
}
