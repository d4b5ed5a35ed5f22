"""A Bitcoin node: its components and public methods."""

import re
from collections.abc import Iterator, Sequence
from functools import cached_property
from math import inf
from typing import Any

from p2pkit import core
from p2pkit.core import Address, Operation
from p2pkit.core.context import WallClockContext
from p2pkit.systems.bitcoin.protocol.block import Block
from p2pkit.systems.bitcoin.protocol.chain import Chain
from p2pkit.systems.bitcoin.protocol.compact import CompactRelay
from p2pkit.systems.bitcoin.protocol.config import BitcoinConfig, Tip
from p2pkit.systems.bitcoin.protocol.delivery import DeliveryTracker
from p2pkit.systems.bitcoin.protocol.download import Download
from p2pkit.systems.bitcoin.protocol.encoding import Reader, to_hex
from p2pkit.systems.bitcoin.protocol.joining import Joiner
from p2pkit.systems.bitcoin.protocol.mempool import Mempool
from p2pkit.systems.bitcoin.protocol.mining import Miner
from p2pkit.systems.bitcoin.protocol.peers import Peers
from p2pkit.systems.bitcoin.protocol.relay import Relay
from p2pkit.systems.bitcoin.protocol.transaction import Output
from p2pkit.systems.bitcoin.protocol.upload import Upload
from p2pkit.systems.bitcoin.protocol.wallet import Wallet, locking_script
from p2pkit.systems.bitcoin.protocol.wire import BitcoinCodec, BitcoinFraming


class Bitcoin(core.Protocol):
    """A full node on regtest, with a miner and a wallet. Amounts are satoshis."""

    codec = BitcoinCodec()
    framing = BitcoinFraming()
    carrier = "stream"
    topology = None
    Config = BitcoinConfig
    relay_class = Relay
    ctx: WallClockContext
    config: BitcoinConfig

    def __init__(
        self, ctx: WallClockContext, config: BitcoinConfig | None = None
    ) -> None:
        super().__init__(ctx, config or BitcoinConfig())
        self.chain: Chain = Chain(self.config)
        self.mempool: Mempool = Mempool(self.chain)
        self.peers: Peers = Peers(self)
        self.joining: Joiner = Joiner(self)
        self.delivery: DeliveryTracker = DeliveryTracker(self)
        self.download: Download = Download(self)
        self.upload: Upload = Upload(self)
        self.relay: Relay = self.relay_class(self)
        self.compact: CompactRelay = CompactRelay(self)
        self.miner: Miner = Miner(self)
        parts = (self.peers, self.download, self.upload, self.relay, self.compact)
        self._handlers = {kind: to for x in parts for kind, to in x.handlers.items()}

    @cached_property
    def wallet(self) -> Wallet:
        name = self.config.wallet or str(self.ctx.me.id)
        return Wallet(name, fork_id=self.config.fork_id, maturity=self.config.maturity)

    def mine(self, blocks: int = 1) -> Operation[Tip]:
        """Mine blocks; resolves to the new tip once a peer, if any, accepts it."""
        operation = Operation[Tip]("mine")
        self.miner.mine(blocks, operation)
        return operation

    def mine_every(self, seconds: float) -> None:
        """Keep mining blocks at a mean interval of `seconds`; 0 stops."""
        self.miner.set_interval(seconds)

    def pay(self, to: str, satoshis: int, fee_rate: int = 10) -> Operation[str]:
        """Pay an address; resolves to the txid once a peer, if any, accepts it."""
        own = self.mempool.spendable(self.wallet.lock)
        operation = Operation[str]("pay")
        tx = self.wallet.pay(own, Output(satoshis, locking_script(to)), fee_rate)
        self.relay.submit(tx)
        self.delivery.begin(tx.txid, operation, to_hex(tx.txid))
        return operation

    def balance(self, address: str | None = "", confirmations: int = 0) -> int:
        """Return our or an address's balance; 0 confirmations counts the mempool."""
        lock = locking_script(address) if address else self.wallet.lock
        return sum(self.mempool.spendable(lock, confirmations).values())

    def tip(self) -> Tip:
        """Return height and hash of the last block of the best chain."""
        return Tip(self.chain.tip.height, self.chain.tip.header.name)

    def wallet_address(self) -> str:
        """Return the address at which this node is paid."""
        return self.wallet.address

    def confirmations(self, txid: str) -> int:
        """Return a transaction's depth in the best chain; 0 if it is not included."""
        if not re.fullmatch("[0-9a-fA-F]{64}", txid):
            reason = f"{core.brief(txid)} is no txid: give what pay has returned"
            raise core.LocalProtocolError(reason)
        return self.chain.confirmations(bytes.fromhex(txid)[::-1])

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[None]:
        """Connect to permanent peers; completes when we have caught up with them."""
        return self.joining.join(contacts)

    def on_connected(self, stream: Address) -> None:
        self.peers.open(stream, is_called=stream in self.joining.dialing)

    def on_closed(self, stream: Address) -> None:
        self.peers.forget(stream)
        self.joining.on_closed(stream)

    def receive(self, stream: Address, message: Any) -> None:
        """Handle one message; a peer that breaks a rule is disconnected."""
        peer = self.peers.ready.get(stream)
        try:
            if peer is None:
                if peer := self.peers.handshaking.get(stream):
                    self.peers.on_handshake(peer, message)
            elif handler := self._handlers.get(type(message)):
                handler(peer, message)
        except core.RemoteProtocolError as error:
            assert peer is not None
            self.peers.drop(peer, error.reason)
            raise

    def neighbors(self) -> Iterator[core.Edge]:
        for peer in self.peers.ready.values():
            number = self.choose_id(self.ctx.rng, peer.address, self.config)
            yield core.Edge("peer", core.Contact(number, peer.address))

    def inspect(self) -> dict[str, Any]:
        return {
            "role": "miner" if self.miner.mean_s else "node",
            "height": self.chain.tip.height,
            "tip": self.chain.tip.header.name,
            "stale": len(self.chain.stale),
            "coins": len(self.chain.coins.unspent),
            "mempool": len(self.mempool.entries),
            "mempool_bytes": self.mempool.weight // 4,
            "orphans": len(self.relay.orphans),
        }

    def save(self) -> bytes:
        """Return the blocks of the best chain, as they are on the wire."""
        return b"".join(self.chain.blocks[x.hash].pack() for x in self.chain.best[1:])

    def restore(self, saved: bytes) -> None:
        data = Reader(saved)
        while data.left:
            self.chain.add(Block.read(data), now=inf)
