"""Validation rules, tested on a node with one honest and one misbehaving peer."""

import pytest
from msgspec.structs import replace

from p2pkit.systems.bitcoin.experiments import Regtest
from p2pkit.systems.bitcoin.protocol import (
    COIN,
    Block,
    Header,
    Input,
    Output,
    Refused,
    Transaction,
    work,
)
from p2pkit.systems.bitcoin.protocol import messages as m
from p2pkit.systems.bitcoin.protocol.block import COMMITMENT, merkle_root
from p2pkit.systems.bitcoin.protocol.encoding import NO_HASH, sha256d, uint
from p2pkit.systems.bitcoin.protocol.rules import MAX_MONEY, height_push
from p2pkit.systems.bitcoin.protocol.script import ANYONE_CAN_SPEND
from p2pkit.systems.bitcoin.protocol.transaction import NULL_OUTPOINT
from p2pkit.systems.bitcoin.protocol.wallet import Wallet
from tests.support.sizes import large

UNKNOWN_COIN = (b"?" * 32, 0)


def spend(*coins, values=(1,), lock=ANYONE_CAN_SPEND):
    return Transaction(tuple(map(Input, coins)), tuple(Output(x, lock) for x in values))


def coinbase(height=5, value=50 * COIN, lock=ANYONE_CAN_SPEND, tag=b"x", witness=()):
    source = Input(NULL_OUTPOINT, height_push(height) + tag, witness=witness)
    return Transaction((source,), (Output(value, lock),))


class Scenario:
    """A four-block chain with a locked, an anyone-can-spend and an immature reward."""

    def __init__(self, **settings):
        self.net = Regtest(maturity=2, redial_s=1e6, **settings)
        self.node = self.net.add()
        self.honest, self.stranger = self.net.add(self.node), self.net.add(self.node)
        self.net.advance()
        self.net.sim.nodes["n02"].protocol.receive = lambda *_: (
            None
        )  # from now on it only sends
        rewards = [coinbase(1, lock=Wallet("ann").lock), *map(coinbase, (2, 3, 4))]
        for one in rewards:
            self.send(self.block(one))
        self.locked, self.free, _, self.immature = [(one.txid, 0) for one in rewards]

    def block(self, *txs, on=None, **changes):
        on, root = (
            on or self.node.chain.tip.header,
            merkle_root(txs) if txs else NO_HASH,
        )
        header = Header(4, on.hash, root, on.time + 1, work.EASIEST_BITS)
        return Block(work.solve(replace(header, **changes)), txs)

    def send(self, *messages):
        for one in messages:
            self.stranger.ctx.send(self.node.ctx.me.address, one)
        self.net.advance(1)

    def refused(self):
        events = [one.event for one in self.net.trace]
        return [
            (one.rule, one.is_dropped) for one in events if isinstance(one, Refused)
        ]

    def assert_drops_for(self, rule, *messages):
        tip, coins = self.node.tip(), dict(self.node.chain.coins.unspent)

        self.send(*messages)

        assert self.refused() == [(rule, True)]
        assert self.net.sim.nodes["n00"].counters.rejected == {rule: 1}
        assert (self.node.tip(), self.node.chain.coins.unspent) == (tip, coins)
        assert not self.stranger.peers.ready
        self.honest.mine()
        self.net.advance()
        assert self.node.tip() == self.honest.tip() != tip


def with_invalid_pow(block):
    headers = (replace(block.header, nonce=nonce) for nonce in range(99))
    return replace(block, header=next(x for x in headers if not work.is_proven(x)))


def signed(s, by="ann", **how):
    return Wallet(by, **how).sign({s.locked: 50 * COIN}, [Output(1, ANYONE_CAN_SPEND)])


def premature(s):
    return Transaction(
        (Input(s.free, sequence=0),), (Output(1, ANYONE_CAN_SPEND),), locktime=5
    )


BAD_SCRIPT = "mandatory-script-verify-flag-failed"
INVALID_TRANSACTIONS = [
    ("bad-txns-vin-empty", lambda s: spend(values=())),
    ("bad-txns-vout-empty", lambda s: spend(s.free, values=())),
    ("bad-txns-vout-negative", lambda s: spend(s.free, values=[-1])),
    ("bad-txns-vout-toolarge", lambda s: spend(s.free, values=[MAX_MONEY + 1])),
    ("bad-txns-txouttotal-toolarge", lambda s: spend(s.free, values=[MAX_MONEY, 1])),
    ("bad-txns-inputs-duplicate", lambda s: spend(s.free, s.free)),
    ("bad-txns-prevout-null", lambda s: spend(s.free, NULL_OUTPOINT)),
    ("bad-txns-in-belowout", lambda s: spend(s.free, values=[50 * COIN + 1])),
    (BAD_SCRIPT, lambda s: spend(s.locked)),
    (BAD_SCRIPT, lambda s: signed(s, by="mallory")),
    (BAD_SCRIPT, lambda s: signed(s, fork_id=True)),
    (BAD_SCRIPT, lambda s: replace(signed(s), outputs=(Output(2, ANYONE_CAN_SPEND),))),
]
INVALID_MESSAGES = [
    ("coinbase", lambda s: coinbase()),
    ("bad-txns-oversize", lambda s: spend(s.free, lock=bytes(1_000_000))),
    ("high-hash", lambda s: with_invalid_pow(s.block(coinbase()))),
    ("high-hash", lambda s: m.Headers((with_invalid_pow(s.block(coinbase())).header,))),
    ("bad-diffbits", lambda s: s.block(coinbase(), bits=0x2100FFFF)),
    ("time-too-old", lambda s: s.block(coinbase(), time=s.node.chain.tip.median_time)),
    ("time-too-new", lambda s: s.block(coinbase(), time=2**32 - 1)),
    ("bad-txnmrklroot", lambda s: s.block(coinbase(), merkle_root=NO_HASH)),
    ("bad-blk-length", lambda s: s.block()),
    ("bad-blk-length", lambda s: s.block(coinbase(lock=bytes(1_000_000)))),
    ("bad-cb-missing", lambda s: s.block(spend(s.free))),
    ("bad-cb-multiple", lambda s: s.block(coinbase(), coinbase(tag=b"y"))),
    ("bad-cb-length", lambda s: s.block(coinbase(tag=bytes(100)))),
    ("bad-cb-height", lambda s: s.block(coinbase(6))),
    ("bad-cb-amount", lambda s: s.block(coinbase(value=50 * COIN + 1))),
    ("bad-txns-duplicate", lambda s: s.block(coinbase(), *[spend(s.free)] * 2)),
    ("bad-txns-nonfinal", lambda s: s.block(coinbase(), premature(s))),
    (
        "bad-txns-inputs-missingorspent",
        lambda s: s.block(coinbase(), spend(UNKNOWN_COIN)),
    ),
    (
        "bad-txns-inputs-missingorspent",
        lambda s: s.block(coinbase(), spend(s.free), spend(s.free, values=[2])),
    ),
    (
        "bad-txns-premature-spend-of-coinbase",
        lambda s: s.block(coinbase(), spend(s.immature)),
    ),
    ("unexpected-witness", lambda s: s.block(coinbase(witness=(NO_HASH,)))),
    (
        "bad-witness-merkle-match",
        lambda s: s.block(coinbase(lock=COMMITMENT + NO_HASH, witness=(NO_HASH,))),
    ),
    ("non-continuous-headers", lambda s: m.Headers((s.block(coinbase()).header,) * 2)),
    ("bad-cmpctblock-index", lambda s: m.GetBlockTxn(s.node.chain.tip.hash, (1,))),
    ("bad-cmpctblock-index", lambda s: m.CompactBlock(s.block().header, 0, (), ())),
    ("truncated", lambda s: m.Unknown(b"block", bytes(79))),
    ("too-many-items", lambda s: m.Unknown(b"inv", b"\xff" * 9)),
]


@pytest.mark.parametrize(("rule", "make"), INVALID_TRANSACTIONS + INVALID_MESSAGES)
def test_invalid_message_disconnects_its_sender(rule, make):
    s = Scenario()

    s.assert_drops_for(rule, make(s))


@pytest.mark.parametrize(("rule", "make"), INVALID_TRANSACTIONS)
def test_rejects_mined_block_with_invalid_transaction(rule, make):
    s = Scenario()

    s.assert_drops_for(rule, s.block(coinbase(), make(s)))


def test_invalid_heavier_branch_leaves_chain_state_unchanged():
    s = Scenario()
    good = s.block(coinbase(3, tag=b"y"), signed(s), on=s.node.chain.best[2].header)
    bad = s.block(coinbase(4, 51 * COIN), on=good.header)

    s.assert_drops_for("bad-cb-amount", good, bad, s.block(coinbase(), on=bad.header))
    assert list(s.node.chain.stale) == [good.header.hash]


def test_accepts_block_after_mutated_copy_with_same_header():
    s = Scenario()
    block = s.block(coinbase(), signed(s), spend(s.free))

    s.send(replace(block, transactions=(*block.transactions, spend(s.free))))
    s.honest.ctx.send(s.node.ctx.me.address, block)
    s.net.advance()

    assert s.refused() == [("bad-txns-duplicate", True)]
    assert s.node.tip().hash == block.header.name


def test_benign_rejections_do_not_disconnect_the_peer():
    s = Scenario()

    s.send(premature(s), spend(s.immature), spend(s.free), spend(s.free, values=[2]))

    rules = [
        "non-final",
        "bad-txns-premature-spend-of-coinbase",
        "txn-mempool-conflict",
    ]
    assert s.refused() == [(rule, False) for rule in rules]
    assert list(s.honest.mempool.entries) == [spend(s.free).txid]


def test_orphan_transaction_is_mined_after_its_parent():
    s = Scenario()
    parent = spend(s.free, values=[50 * COIN])
    child = spend((parent.txid, 0))

    s.send(child, parent)
    s.honest.mine()
    s.net.advance()

    assert s.node.chain.blocks[s.node.chain.tip.hash].transactions[1:] == (
        parent,
        child,
    )
    assert not s.node.mempool.entries


def test_peer_withholding_a_block_is_dropped_and_another_asked():
    s = Scenario()
    block = s.block(coinbase())
    s.send(m.Headers((block.header,)))

    s.honest.relay.announce(s.honest.relay.accept(block))
    s.net.advance(30)

    assert s.refused() == [("block-download-timeout", True)]
    assert s.node.tip().height == 5


def test_mining_fails_if_the_peer_rejects_or_never_fetches_the_block():
    s = Scenario()
    s.net.sim.nodes["n01"].kill()
    ignored, rejected = s.node.mine(), s.node.mine()

    s.send(m.Reject(b"block", 16, b"bad-diffbits", s.node.chain.tip.hash))
    s.net.advance(30)

    assert "refuses it as 'bad-diffbits'" in str(rejected.error)
    assert "no peer has fetched" in str(ignored.error)


def test_new_node_syncs_more_blocks_than_fit_in_stream_buffer():
    s = Scenario()
    for height in range(5, 11):
        s.send(s.block(coinbase(height, lock=bytes(900_000))))

    late = s.net.add(s.node)
    s.net.advance()

    assert late.tip().height == 10


@pytest.mark.parametrize("count", [300, large(20_000)])
def test_state_stays_bounded_under_orphan_and_stale_block_floods(count):
    s = Scenario(max_stale=20)

    for n in range(count):
        unknown = sha256d(uint(n))
        stale = s.block(coinbase(2, tag=uint(n)), on=s.node.chain.best[1].header)
        s.send(s.block(coinbase(), parent=unknown), spend((unknown, 0)), stale)

    assert s.stranger.peers.ready
    assert len(s.node.chain.blocks) <= 2 * len(s.node.chain.best) + 20
    assert (len(s.node.relay.orphans), len(s.node.mempool.entries)) == (100, 0)


@pytest.mark.timeout(300)
@pytest.mark.parametrize("count", [1_000, large(100_000)])
def test_mempool_stays_bounded_and_keeps_highest_fees(count):
    s = Scenario(max_mempool_bytes=50 * count)
    many = [Output(50_000, ANYONE_CAN_SPEND)] * (count // 2)
    rewards = [replace(coinbase(height), outputs=tuple(many)) for height in (5, 6)]
    for one in (*rewards, coinbase(7)):
        s.send(s.block(one))
    coins = [(one.txid, index) for one in rewards for index in range(count // 2)]
    txs = [spend(coin, values=[n * 7919 % 50_000]) for n, coin in enumerate(coins)]

    for first in range(0, count, 500):
        s.send(*txs[first : first + 500])

    pool, capacity = s.node.mempool, 50 * count // len(txs[0].pack())
    kept = sorted(one.tx.value for one in pool.entries.values())
    assert kept == sorted(tx.value for tx in txs)[:capacity]
    assert (
        len(pool.created)
        == len(pool.spenders)
        == len(pool.cheapest)
        == capacity
        < count
    )
