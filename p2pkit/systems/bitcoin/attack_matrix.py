"""Bitcoin's rows in the attack matrix: double spends and selfish mining."""

from collections.abc import Callable, Iterable
from functools import partial
from statistics import fmean
from typing import Any

from p2pkit.classroom.matrix.model import Attack, Outcome
from p2pkit.core import Record
from p2pkit.systems.bitcoin.attacks import SelfishMiner
from p2pkit.systems.bitcoin.experiments import runs
from p2pkit.systems.bitcoin.protocol import COIN, Bitcoin, BlockAccepted

SALES = 12
BLOCKS = 300


def _count_mined(trace: Iterable[Record], miner: str) -> int:
    events = (record.event for record in trace if record.node == miner)
    return sum(isinstance(x, BlockAccepted) and x.sender is None for x in events)


def _honest_sale(z: int, seed: int) -> runs.SaleOutcome:
    net = runs.Regtest(seed)
    payer = net.add()
    shop = net.add(payer)
    payer.mine()
    net.advance()
    payer.pay(shop.wallet_address(), COIN)
    net.advance()
    for _ in range(z):
        payer.mine()
    net.advance()
    confirmed = shop.balance(confirmations=z)
    payer.mine()
    net.advance()
    return runs.SaleOutcome(confirmed, shop.balance(), net.trace)


def measure_sales(
    seed: int,
    attacked: bool,
    sell: Callable[..., runs.SaleOutcome],
    z: int,
    miner: str = "",
    **settings: Any,
) -> Outcome:
    """Measure the share of sales in which a shop loses the payment.

    The attacker's cost is the blocks that its `miner` finds; the shop's cost is the `z`
    confirmations that it waits for.
    """
    sell = partial(sell, **settings) if attacked else _honest_sale
    sales = [sell(z=z, seed=seed * SALES + number) for number in range(SALES)]
    blocks = fmean(_count_mined(sale.trace, miner) for sale in sales)
    return Outcome(fmean(sale.kept < sale.seen for sale in sales), blocks, z)


def mining(seed: int, attacked: bool, share: float, selfish: bool) -> Outcome:
    """Measure the share of honest blocks that a pool keeps out of the best chain."""
    net = runs.Regtest(seed)
    honest = net.add(mine_s=runs.INTERVAL_S / (1 - share))
    kind = SelfishMiner if attacked and selfish else Bitcoin
    peers = [honest] if selfish or not attacked else []
    pool = net.add(*peers, kind=kind, mine_s=runs.INTERVAL_S / share)
    net.advance(BLOCKS * runs.INTERVAL_S)
    if not peers:
        runs.reveal_chain(net, pool, honest)
    honest_lost, pool_lost = (
        _count_mined(net.trace, name)
        - round(runs.share_of(x, honest) * honest.tip().height)
        for name, x in (("n00", honest), ("n01", pool))
    )
    return Outcome(honest_lost / _count_mined(net.trace, "n00"), pool_lost, honest_lost)


LOST = "share of sales that lose the payment"
STALE = "share of honest blocks orphaned"
SALE_UNITS = ("blocks", "confirmations")
MINING_UNITS = ("blocks lost", "blocks lost")

ATTACKS = [
    Attack("Bitcoin", "race", LOST, measure_sales, {"sell": runs.race, "z": 0},
           {"1 confirmation": {"z": 1}}, ["1 confirmation"], units=SALE_UNITS),
    Attack("Bitcoin", "double spend with 20 %", LOST, measure_sales,
           {"sell": runs.double_spend, "z": 1, "share": 0.2, "miner": "n03"},
           {"3 confirmations": {"z": 3}, "6 confirmations": {"z": 6}},
           ["6 confirmations"], units=SALE_UNITS),
    Attack("Bitcoin", "eclipse", LOST, measure_sales, {"sell": runs.eclipse, "z": 1},
           {"6 confirmations": {"z": 6}, "an honest peer": {"honest_link": True}},
           ["an honest peer"], units=SALE_UNITS),
    Attack("Bitcoin", "selfish mining with 40 %", STALE, mining,
           {"share": 0.4, "selfish": True}, attackers=[SelfishMiner],
           units=MINING_UNITS),
    Attack("Bitcoin", "majority with 60 %", STALE, mining,
           {"share": 0.6, "selfish": False}, units=MINING_UNITS),
]  # fmt: skip
