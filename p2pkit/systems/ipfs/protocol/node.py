"""An IPFS node: a store of blocks, and bitswap with its neighbors over libp2p.

What it shows: adding content sends nothing, and any node that fetches it can serve it.
There is no DHT here: a node finds what its neighbors have.
Source: Benet, "IPFS - Content Addressed, Versioned, P2P File System", 2014.
Read next: ``p2pkit.systems.ipfs.gateway``, which serves HTTP clients.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from io import BytesIO
from typing import Any

from p2pkit.core import Address, Contact, Edge, Joined, Operation, P2PError, Protocol
from p2pkit.core.causes import current_cause, working_for
from p2pkit.core.context import StreamContext
from p2pkit.systems.ipfs.protocol import car
from p2pkit.systems.ipfs.protocol.bitswap import VERSIONS, Bitswap, IpfsConfig
from p2pkit.systems.ipfs.protocol.cid import Cid
from p2pkit.systems.ipfs.protocol.dag import Blocks, walk
from p2pkit.systems.ipfs.protocol.exporter import extract
from p2pkit.systems.ipfs.protocol.importer import Profile, Tree, add
from p2pkit.systems.ipfs.protocol.ledger import BATCH_BYTES, Ledger
from p2pkit.systems.ipfs.protocol.libp2p import multistream
from p2pkit.systems.ipfs.protocol.libp2p.host import Host
from p2pkit.systems.ipfs.protocol.libp2p.identity import Multiaddress
from p2pkit.systems.ipfs.protocol.session import Session
from p2pkit.systems.ipfs.protocol.wants import Wants


class Ipfs(Protocol):
    """An IPFS peer that exchanges blocks with p2pkit, kubo and Helia nodes.

    Examples
    --------
    ::

        with Cluster(Ipfs, nodes=4) as cluster:
            cid = cluster[0].add({"notes.txt": b"hello"})
            assert cluster[3].get(f"{cid}/notes.txt") == b"hello"
    """

    codec = multistream.Libp2pCodec()
    framing = multistream.Libp2pFraming()
    carrier = "stream"
    Config = IpfsConfig

    def __init__(self, ctx: StreamContext, config: IpfsConfig) -> None:
        super().__init__(ctx, config)
        self.blocks = Blocks(config.max_bytes)
        self.host = Host(ctx, VERSIONS, self._on_up, self._on_down)
        self.wants = Wants(ctx, config, self.host)
        self.ledgers: dict[str, Ledger] = {}
        self._peering: dict[Address, Multiaddress] = {}  # peers to stay connected to
        self._operations = 0
        ctx.after(config.retry_s, self._on_round)

    def add(self, content: Tree, profile: Profile | str | None = "") -> str:
        """Store a file (bytes) or a folder (a dictionary by name); return its CID."""
        root = add(content, self.blocks, profile or self.config.profile)
        self._on_stored(walk(self.blocks, root))
        return str(root)

    def get(self, path: str) -> Operation[Tree]:
        """Fetch the file or folder at a CID or ``CID/path``, and return it."""
        return self._fetch("get", path, lambda cid: extract(cid, self.blocks))

    def fetch(self, path: str) -> Operation[str]:
        """Fetch a DAG into the store without extracting it; resolves to its CID."""
        return self._fetch("fetch", path, str)

    def block(self, path: str) -> Operation[bytes]:
        """Fetch one block, of any codec, and return its bytes."""
        return self._fetch("block", path, self.blocks.__getitem__, is_deep=False)

    def export_car(self, path: str) -> Operation[bytes]:
        """Fetch a DAG, and return it as a CAR."""
        return self._fetch("export_car", path, lambda c: car.export_car(c, self.blocks))

    def import_car(self, data: bytes) -> list[str]:
        """Verify and store the blocks of a CAR; return its roots."""
        roots = car.import_car(data, self.blocks)
        self._on_stored(cid for root in roots for cid in walk(self.blocks, root))
        return [str(root) for root in roots]

    def multiaddress(self) -> str:
        """Return this node's multiaddress, for peers to connect to."""
        return str(Multiaddress(self.ctx.me.address, self.host.identity.peer_id))

    def connect(self, multiaddress: str) -> Operation[str]:
        """Connect to a peer, and reconnect if it is lost; resolves to its peer id."""
        to = Multiaddress.parse(multiaddress)
        self._peering[to.address] = to
        return self.host.dial(to)

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[None]:
        """Connect to all contacts; fails only if every attempt fails."""
        self.contacts = tuple(
            contact for contact in contacts if contact != self.ctx.me.address
        )
        dials = [self.connect(str(Multiaddress(contact))) for contact in self.contacts]
        joined: Operation[None] = Operation("bootstrap")

        def on_dialed(_: object = None) -> None:
            if joined.done or not all(dial.done for dial in dials):
                return
            if dials and dials[0].error and not self.host.peers:
                joined.fail(dials[0].error)
            else:
                self.ctx.emit(Joined(len(self.host.peers)))
                joined.finish(None)

        for dial in dials:
            dial.then(on_dialed)
        on_dialed()
        return joined

    def neighbors(self) -> Iterator[Edge]:
        for connection in self.host.peers.values():
            address = connection.listens_at
            number = self.choose_id(self.ctx.rng, address, self.config)
            yield Edge("peer", Contact(number, address))

    def inspect(self) -> dict[str, Any]:
        return {
            "multiaddress": self.multiaddress(),
            "blocks": len(self.blocks),
            "stored_bytes": self.blocks.size_bytes,
            "wants": [str(cid) for cid in self.wants.searches],
        }

    def save(self) -> bytes:
        """Return all blocks as a CAR with a placeholder root."""
        sections = (car.section(cid, self.blocks[cid]) for cid in self.blocks)
        return car.header(car.NO_ROOT) + b"".join(sections)

    def restore(self, saved: bytes) -> None:
        for cid, block in car.CarReader(BytesIO(saved)):
            self.blocks.put(cid, block)

    def on_connected(self, stream: Address) -> None:
        """Handle a stream that has opened."""
        self.host.on_connected(stream)

    def on_closed(self, stream: Address) -> None:
        """Handle a stream that has closed or could not be opened."""
        self.host.on_closed(stream)

    def receive(
        self, sender: Address, message: multistream.Select | multistream.Noise
    ) -> None:
        peer, payloads = self.host.receive(sender, message)
        for data in payloads:
            self._on_bitswap(peer, Bitswap.decode(data))
        if peer:
            self._serve(peer)  # it may have asked for something, or opened its window

    def _on_bitswap(self, peer: str, message: Bitswap) -> None:
        self.ledgers[peer].on_wants(message, current_cause(self.ctx))
        for cid, has in message.has.items():
            self.wants.on_presence(peer, cid, has)
        for cid, block in message.blocks.items():
            self.wants.on_block(peer, cid, block)
        self._on_stored(cid for cid in message.blocks if cid in self.blocks)

    def _on_stored(self, stored: Iterable[Cid]) -> None:
        """Deliver newly stored blocks to local sessions and to peers that want them."""
        for cid in stored:
            if cid in self.wants.searches:
                self.wants.deliver(cid, self.blocks[cid])
            for ledger in self.ledgers.values():
                ledger.on_stored(cid)
        self.wants.flush()
        for peer in self.ledgers:
            self._serve(peer)

    def _serve(self, peer: str) -> None:
        ledger = self.ledgers[peer]
        connection = self.host.peers[peer]
        while ledger.due and connection.backlog_bytes < BATCH_BYTES:
            with working_for(self.ctx, ledger.next_cause):
                answer = ledger.answer(self.blocks)
                if data := answer.encode():
                    connection.send(data, has_content=bool(answer.blocks))

    def _fetch[T](
        self, verb: str, path: str, result: Callable[[Cid], T], *, is_deep: bool = True
    ) -> Operation[T]:
        self._operations += 1
        operation: Operation[T] = Operation(verb, 0, self._operations, self.ctx.now())
        operation.then(lambda _: self.ctx.emit(operation.event()))

        def on_fetched(fetched: Operation[Cid]) -> None:
            try:
                operation.finish(result(fetched.result))
            except P2PError as error:
                operation.fail(error)

        session = Session(self.wants, self.blocks, path, is_deep=is_deep)
        session.operation.then(on_fetched)
        self.wants.flush()
        return operation

    def _on_up(self, peer: str) -> None:
        self.ledgers.setdefault(peer, Ledger(self.config.max_wants))
        self.wants.on_up(peer)

    def _on_down(self, peer: str) -> None:
        del self.ledgers[peer]
        self.wants.on_down(peer)

    def _on_round(self) -> None:
        self.wants.retry()
        self._redial()
        self.ctx.after(self.config.retry_s, self._on_round)

    def _redial(self) -> None:
        connected = {peer.listens_at for peer in self.host.peers.values()}
        for address, to in self._peering.items():
            if address not in connected:
                self.host.dial(to)
