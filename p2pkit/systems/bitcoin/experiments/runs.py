"""Experiments on full nodes in virtual time: each block is mined, sent and checked.

`share` is the attacker's fraction of the hash power. The seed determines the run.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from p2pkit.classroom.experiments import require_no_crash
from p2pkit.core import LabError, Record, Targets, topologies
from p2pkit.core.driver import seeded
from p2pkit.faults import Bandwidth, Constant, Link, Plan
from p2pkit.sim import Simulation
from p2pkit.systems.bitcoin.attacks import SelfishMiner
from p2pkit.systems.bitcoin.experiments.probabilities import require_share
from p2pkit.systems.bitcoin.protocol import COIN, Bitcoin, BlockAccepted

INTERVAL_S = 600.0
SETTLE_S = 10.0
"""Time for all messages to propagate, on links with the default 10 ms latency."""

ATTACKER = "mallory"


class Regtest:
    """A simulated network of manually linked nodes; rewards mature immediately."""

    def __init__(
        self, seed: int = 7, link: Link | None = None, **settings: Any
    ) -> None:
        self.trace: list[Record] = []
        faults = Plan((), link)
        self.sim = Simulation(seed=seed, faults=faults, on_record=self.trace.append)
        self.settings: dict[str, Any] = {"wallet": "", "maturity": 1} | settings
        self._targets = Targets()
        self._cursor = 0
        self.sim.confine(self._targets)

    def add(
        self, *peers: Bitcoin, kind: type[Bitcoin] = Bitcoin, **own: Any
    ) -> Bitcoin:
        """Add a node that connects to `peers`, and return it."""
        number = len(self.sim.nodes)
        config = kind.Config.of(**self.settings | own)
        listen = (f"127.1.{number // 250}.{number % 250 + 1}", 18444)
        self._targets.add(listen)
        name = f"n{number:02}"
        node: Bitcoin = self.sim.add(name, kind, listen, config=config).protocol
        self.link(node, *peers)
        return node

    def link(self, node: Bitcoin, *peers: Bitcoin) -> None:
        """Connect a node to `peers`."""
        node.bootstrap([peer.ctx.me.address for peer in peers])

    def overlay(self, count: int, links: Iterable[tuple[int, int]]) -> list[Bitcoin]:
        """Add nodes with these links, and return them after all handshakes."""
        nodes = [self.add() for _ in range(count)]
        joins = [nodes[a].bootstrap([nodes[b].ctx.me.address]) for a, b in links]
        for join in joins:
            self.sim.run(join, 1e9)
        return nodes

    def advance(self, seconds: float = SETTLE_S) -> None:
        """Advance time; raise if a node crashed, which would invalidate the results."""
        self.sim.advance(seconds)
        require_no_crash(self.trace[self._cursor :])
        self._cursor = len(self.trace)

    def until(self, holds: Callable[[], bool]) -> None:
        """Advance time until a condition holds."""
        has_held = self.sim.run_until(holds, 10_000 * INTERVAL_S)
        self.advance(0)
        if not has_held:
            reason = "the experiment has not ended after 10,000 blocks: make it smaller"
            raise LabError(reason)


def share_of(miner: Bitcoin, judge: Bitcoin) -> float:
    """Return the fraction of blocks in `judge`'s best chain that pay `miner`."""
    blocks = [judge.chain.blocks[entry.hash] for entry in judge.chain.best[1:]]
    locks = [block.transactions[0].outputs[0].lock for block in blocks]
    return locks.count(miner.wallet.lock) / max(len(locks), 1)


def propagation(
    nodes: int = 20, payments: int = 50, *, compact: bool = False, seed: int = 7
) -> list[float]:
    """Return after how many seconds each node has a new block.

    Each has four peers 50 ms away, sends 100 kB/s, and already has the transactions.
    """
    line = Link(latency=Constant(0.05), bandwidth=Bandwidth(100_000))
    net = Regtest(seed, line, compact=compact)
    miner, payee, *_ = net.overlay(nodes, topologies.regular(nodes, 4, seed))
    miner.mine()
    for _each in range(payments):
        net.advance()
        miner.pay(payee.wallet_address(), 1_000)
    net.advance()
    began_s = net.sim.now()
    first = len(net.trace)
    miner.mine()
    net.advance(INTERVAL_S)
    since = net.trace[first:]
    return [x.at_s - began_s for x in since if isinstance(x.event, BlockAccepted)]


def fork_rate(
    delay_s: float,
    interval_s: float = INTERVAL_S,
    miners: int = 4,
    blocks: int = 2_000,
    seed: int = 7,
) -> float:
    """Return the fraction of heights at which more than one block was mined.

    A block takes `delay_s` to travel between any two miners: relaying it needs three
    messages, and each takes a third of that time.
    With n forks, expect a relative error of 1 / sqrt(n).
    """
    # Only their ratio matters, and links cannot take minutes: use a 1 s interval.
    net = Regtest(seed, Link(latency=Constant(delay_s / interval_s / 3)), timeout_s=600)
    for miner in net.overlay(miners, topologies.complete(miners)):
        miner.mine_every(miners)
    net.advance(blocks)
    events = [
        record.event for record in net.trace if isinstance(record.event, BlockAccepted)
    ]
    mined = Counter(event.height for event in events if event.sender is None)
    return sum(count > 1 for count in mined.values()) / max(len(mined), 1)


class SaleOutcome(NamedTuple):
    """The outcome of paying a shop one bitcoin and double-spending the coin."""

    seen: int  # satoshis that the shop saw when it delivered the goods
    kept: int  # satoshis that the shop has at the end
    trace: list[Record]

    def __repr__(self) -> str:
        return f"Sale(seen={self.seen:,}, kept={self.kept:,})"


def race(nodes: int = 12, seed: int = 7, z: int = 0) -> SaleOutcome:
    """Pay a shop while broadcasting a conflicting payment; it waits for `z` blocks."""
    net = Regtest(seed)
    shop, *others = net.overlay(nodes, topologies.regular(nodes, 4, seed))
    front = net.add(shop, wallet=ATTACKER)
    back = net.add(*others[-3:], wallet=ATTACKER)
    front.mine()
    net.advance()
    front.pay(shop.wallet_address(), COIN)
    back.pay(back.wallet_address(), COIN)
    net.advance()
    miner = seeded(seed, "miner").choice(others)
    for _ in range(z):
        miner.mine()
        net.advance()
    confirmed = shop.balance(confirmations=z)
    miner.mine()
    net.advance()
    return SaleOutcome(confirmed, shop.balance(), net.trace)


def double_spend(share: float, z: int, give_up: int = 10, seed: int = 7) -> SaleOutcome:
    """Pay a shop that waits for `z` blocks, while secretly mining a conflicting branch.

    The attacker pays when it is already one block ahead. It therefore wins as soon as
    it catches up, which is what the formulas assume. It gives up when it is `give_up`
    blocks behind.
    """
    require_share(share)
    net = Regtest(seed)
    honest = net.add()
    shop = net.add(honest)
    front = net.add(honest, wallet=ATTACKER)
    front.mine()
    net.advance()
    secret = net.add(wallet=ATTACKER)
    secret.restore(front.save())
    secret.pay(secret.wallet_address(), COIN)
    secret.mine()
    front.pay(shop.wallet_address(), COIN)
    net.advance()
    honest.mine_every(INTERVAL_S / (1 - share))
    secret.mine_every(INTERVAL_S / share)
    net.until(lambda: shop.tip().height > z)
    confirmed = shop.balance(confirmations=z)
    net.until(lambda: not 0 <= honest.tip().height - secret.tip().height < give_up)
    reveal_chain(net, secret, honest)
    return SaleOutcome(confirmed, shop.balance(), net.trace)


def reveal_chain(net: Regtest, secret: Bitcoin, honest: Bitcoin) -> None:
    """Stop both miners and connect them, so that the longer chain wins."""
    secret.mine_every(0)
    honest.mine_every(0)
    net.link(secret, honest)
    net.advance(6 * SETTLE_S)


def majority(share: float, blocks: int = 500, seed: int = 7) -> float:
    """Return the share of blocks won by a miner that ignores all other blocks."""
    require_share(share)
    net = Regtest(seed)
    honest = net.add(mine_s=INTERVAL_S / (1 - share))
    secret = net.add(mine_s=INTERVAL_S / share)
    net.advance(blocks * INTERVAL_S)
    reveal_chain(net, secret, honest)
    return share_of(secret, honest)


def selfish_mining(share: float, blocks: int = 2_000, seed: int = 7) -> float:
    """Return a selfish miner's share of blocks if it loses every tie (gamma = 0)."""
    require_share(share)
    net = Regtest(seed)
    honest = net.add(mine_s=INTERVAL_S / (1 - share))
    pool = net.add(honest, kind=SelfishMiner, mine_s=INTERVAL_S / share)
    net.advance(blocks * INTERVAL_S)
    return share_of(pool, honest)


def eclipse(
    victim_share: float = 0.2, z: int = 6, *, honest_link: bool = False, seed: int = 7
) -> SaleOutcome:
    """Make a miner whose only peer is the attacker confirm a double-spent payment.

    The attacker does no mining meanwhile. The defense is one `honest_link`.
    """
    require_share(victim_share)
    net = Regtest(seed)
    world = net.add()
    outer = net.add(world, wallet=ATTACKER)
    inner = net.add(wallet=ATTACKER)
    outer.mine()
    inner.restore(outer.save())
    victim = net.add(inner)
    shop = net.add(inner)
    net.advance()
    outer.pay(outer.wallet_address(), COIN)
    inner.pay(shop.wallet_address(), COIN)
    net.advance()
    if honest_link:
        net.link(victim, world)
    world.mine_every(INTERVAL_S / (1 - victim_share))
    victim.mine_every(INTERVAL_S / victim_share)
    net.until(lambda: shop.tip().height > z)
    confirmed = shop.balance(confirmations=z)
    reveal_chain(net, victim, world)
    return SaleOutcome(confirmed, shop.balance(), net.trace)


def fee_market(demand: float, blocks: int = 20, seed: int = 7) -> list[tuple[int, int]]:
    """Return the fee rate of each payment, and for how many blocks it has waited.

    A block holds ten payments. Before each of the first `blocks` blocks, `demand` times
    that many are made.
    """
    net = Regtest(seed, max_block_bytes=2_550, halving_blocks=210_000)
    rng = seeded(seed, "fees")
    payer = net.add()
    each = max(1, round(10 * demand))
    miner = net.add(payer)
    payments = []
    payer.mine(each * blocks)  # one coin per payment, so that they are independent
    net.advance()
    for _ in range(blocks):
        for rate in rng.choices(range(1, 101), k=each):
            paid = payer.pay(miner.wallet_address(), COIN, rate)
            payments.append((rate, paid, miner.tip().height))
        net.advance()
        miner.mine()
        net.advance()
    while miner.mempool.entries:
        miner.mine()
    end = miner.tip().height + 1
    return [
        (rate, end - miner.confirmations(payment.result) - height)
        for rate, payment, height in payments
    ]
