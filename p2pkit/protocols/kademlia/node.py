"""The Kademlia node, as in the Mainline DHT, and its public operations.

What it shows: a node joins by looking up its own id, stores a value at the k closest
nodes that a lookup finds, and retrieves it with a lookup that ends at the first holder.

Source: P. Maymounkov and D. Mazieres, "Kademlia", IPTPS 2002; BEP 5 (torrents), BEP 44
(items), BEP 51 (samples), BEP 43 (read-only nodes).
Simplified: only our own range splits (paper 4.2); values are not cached along the
lookup path (2.3); IPv6 is a separate overlay (BEP 32).
Read first: ``distance.py``, ``bucket.py``, ``table.py``, ``lookup.py``.
Read next: ``peers.py``, ``walk.py``, ``maintenance.py``, ``responder.py``,
``values.py``.
"""

from collections.abc import Iterator, Sequence
from typing import Any, ClassVar

from p2pkit.core import (
    Address,
    Contact,
    Context,
    Edge,
    Id,
    LocalProtocolError,
    Operation,
    PeerUnreachable,
    Protocol,
    RemoteProtocolError,
    Rng,
    format_address,
    validate,
)
from p2pkit.core.libraries import bdecode, bencode
from p2pkit.protocols.kademlia import converged, hardened, values
from p2pkit.protocols.kademlia import messages as m
from p2pkit.protocols.kademlia.distance import ID_BITS
from p2pkit.protocols.kademlia.krpc import KrpcCodec, pack_address, unpack_address
from p2pkit.protocols.kademlia.maintenance import Maintenance
from p2pkit.protocols.kademlia.messages import Item, KademliaConfig, key_of
from p2pkit.protocols.kademlia.peers import Peers
from p2pkit.protocols.kademlia.responder import AnyQuery, Responder
from p2pkit.protocols.kademlia.walk import Walk
from p2pkit.protocols.sequences import run_as

Value = bytes | int | list[Any] | dict[Any, Any]  # `encode_value` checks the items


class Kademlia(Protocol):
    """A Kademlia node: the distributed hash table of BitTorrent's Mainline DHT."""

    codec: ClassVar[KrpcCodec] = KrpcCodec()
    topology = None  # it discovers peers itself
    id_bits: ClassVar[int] = ID_BITS
    Config: ClassVar[type[KademliaConfig]] = KademliaConfig
    start_converged = staticmethod(converged.start_converged)

    def __init__(self, ctx: Context, config: KademliaConfig | None = None) -> None:
        self.ctx = ctx
        self.config: KademliaConfig = self.Config.of(config)
        self.saved_contacts: list[Address] = []  # contacts saved before a restart
        self._operations = 0
        self.has_left = False
        self.storage = values.Storage(self.config, ctx.emit)
        self.values = values.Values(self)
        self.torrents = values.TorrentOperations(self)
        self.replication = values.Replication(self)
        on_new = self.replication.on_new_contact
        self.peers = Peers(ctx, self.config, on_new, self._on_lost)
        self.maintenance = Maintenance(self)
        self.responder = Responder(self.peers, self.storage)
        self.replication.start()

    @staticmethod
    def choose_id(
        rng: Rng, address: Address, config: KademliaConfig | None = None
    ) -> int:
        """Return a random id or, with `bep42`, one derived from `address`."""
        if config is not None and config.bep42:
            return hardened.make_id(address[0], rng)
        return rng.getrandbits(ID_BITS)

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[int]:
        """Join through any of these addresses; none for the first node.

        Resolves to the number of contacts in the routing table.
        """
        operation: Operation[int] = self._begin("bootstrap", self.ctx.me.id)
        addresses = dict.fromkeys([*contacts, *self.saved_contacts])
        addresses.pop(self.ctx.me.address, None)
        if self.has_left:
            self.has_left = False
            self.replication.start()
        self.maintenance.rejoiner.start(contacts)
        joining = self.maintenance.join(list(addresses))
        return run_as(operation, self._async_tasks, joining)

    def lookup(self, key: Id) -> Operation[list[Contact]]:
        """Find the k nodes closest to `key`, closest first, excluding this node."""
        operation: Operation[list[Contact]] = self._begin("lookup", key_of(key))

        def end(search: Operation[Walk]) -> None:
            walk = search.result
            walk.finish(operation, [peer.contact for peer in walk.lookup.closest()])

        self.maintenance.find(operation.target).then(end)
        return operation

    def put(self, value: Value) -> Operation[Id]:
        """Store a value under its hash, which becomes its key.

        The value is bytes, or an int, list or dictionary as bencoding allows, of at
        most 1000 bytes. The node republishes it every hour.
        """
        return self._publish("put", Item(m.encode_value(value)))

    def get(self, key: Id) -> Operation[Any]:
        """Find the value stored under `key`; None if the closest peers lack it.

        A value with a salt can be verified only by `get_mutable`; here it is an error.
        """
        operation = self._begin("get", key_of(key))
        self.values.get(operation, lambda item: item.value)
        return operation

    def put_mutable(
        self, secret: bytes, value: Value, salt: bytes = b"", seq: int | None = None
    ) -> Operation[Id]:
        """Store a value under the public key of `secret`, replacing the one before.

        It fails if a queried node holds a higher `seq`, or another value with the same
        one.

        Parameters
        ----------
        secret : bytes
            32 bytes, the seed of an Ed25519 key.
        value : bytes
            As for `put`.
        salt : bytes
            Distinguishes several values under one key; at most 64 bytes.
        seq : int, optional
            The sequence number, higher than the previous one. Default: one more than
            the highest that a get finds or that this node has published.
        """
        if seq is not None:
            return self._publish("put_mutable", m.signed_item(secret, value, seq, salt))
        draft = m.signed_item(secret, value, 0, salt)
        operation: Operation[Id] = self._begin("put_mutable", draft.target)

        def end(read: Operation[int | None]) -> None:
            try:
                ours = self.replication.published.get(draft.target, draft)
                number = max(read.result or 0, ours.seq) + 1
                self._store(m.signed_item(secret, value, number, salt), operation)
            except (PeerUnreachable, LocalProtocolError) as error:  # or seq overflowed
                operation.fail(error)

        read: Operation[int | None] = Operation("get_mutable", draft.target)
        read.then(end)
        self.values.get(read, lambda item: item.seq, salt)
        return operation

    def put_item(self, item: Item) -> Operation[Id]:
        """Store an existing item unchanged; a signed one needs no secret key."""
        m.check_item(item)
        return self._publish("put_item", item)

    def get_mutable(self, public: bytes, salt: bytes = b"") -> Operation[Item | None]:
        """Find the newest item under a 32-byte public key; None if there is none."""
        operation = self._begin("get_mutable", m.mutable_target(public, salt))
        self.values.get(operation, lambda item: item, salt)
        return operation

    def announce(self, infohash: Id, port: int = 0) -> Operation[int]:
        """Announce us as a torrent's peer; resolves to how many nodes stored that."""
        validate(0 <= port <= 65535, "a port is a number from 0 (ours) to 65535", port)
        operation: Operation[int] = self._begin("announce", key_of(infohash))
        port = port or self.ctx.me.address[1]
        self.torrents.announce(operation.target, port, operation)
        return operation

    def get_peers(self, infohash: Id) -> Operation[list[Address]]:
        """Find the peers that announced a torrent."""
        operation = self._begin("get_peers", key_of(infohash))
        self.torrents.get_peers(operation.target, operation)
        return operation

    def sample_infohashes(self, contact: Contact) -> Operation[list[Id]]:
        """Ask a peer for a sample of the infohashes that it stores (BEP 51)."""
        operation: Operation[list[Id]] = self._begin("sample_infohashes", contact.id)
        self.torrents.sample(contact, operation)
        return operation

    def ping(self, address: Address) -> Operation[Id]:
        """Ask the node at `address` for its id."""
        operation: Operation[Id] = self._begin("ping")
        where = format_address(address)
        reason = f"{where} does not answer: check that a node is there"
        self.peers.ask_address(
            address,
            self.peers.ping,
            lambda reply: operation.finish(Id(reply.sender_id)),
            lambda: operation.fail(PeerUnreachable(reason)),
        )
        return operation

    def leave(self) -> Operation[int]:
        """Hand our values to the closest peers and go silent; resolves to their number.

        If a value reaches no peer, the operation fails and the node stays.
        """
        operation: Operation[int] = self._begin("leave")
        return run_as(operation, self._async_tasks, self.replication.leave())

    def maintain(self) -> Operation[int]:
        """Check contacts and refresh buckets; resolves to the routing table's size."""
        operation: Operation[int] = Operation("maintain")
        self.maintenance.rejoiner.retry()
        return run_as(operation, self._async_tasks, self.maintenance._repair())

    def receive(self, sender: Address, message: AnyQuery | m.Reply | m.Error) -> None:
        """Handle one message; calls never overlap."""
        if isinstance(message, m.Query):
            self._on_query(sender, message)
        else:
            self.peers.on_answer(sender, message)

    def _on_query(self, sender: Address, message: AnyQuery) -> None:
        if self.has_left:
            return
        if self.config.read_only:
            raise RemoteProtocolError("query to a read-only node")
        answer = self.responder.answer(sender, message)
        may_ping = self.peers.limiter.send(sender, message, answer)
        if isinstance(answer, m.Error):
            raise RemoteProtocolError(answer.text)
        if may_ping and not message.read_only:
            contact = Contact(message.sender_id, sender)
            self.peers.checks.on_query(contact)
            if type(message) is m.FindNode and message.target == contact.id:
                self.peers.on_join(contact)

    def _on_lost(self, address: Address) -> None:
        self.maintenance.rejoiner.on_lost(address)

    def neighbors(self) -> Iterator[Edge]:
        """Yield the contacts in the routing table, from the farthest bucket."""
        return (Edge("bucket", entry.contact) for entry in self.peers.table)

    def inspect(self) -> dict[str, Any]:
        """Return the buckets and the stored keys, as plain data."""
        stored = self.storage.inspect(self.ctx.now())
        sizes = {"k": self.config.k, "id_bits": self.id_bits}
        return {"buckets": self.peers.table.inspect(), **stored, **sizes}

    def save(self) -> bytes:
        """Return what a restart needs: contacts, items held, and items published.

        Contacts are kept as addresses to join through, not as table entries: after a
        restart each must respond again before it is added.
        """
        now = self.ctx.now()
        known = [entry.contact.address for entry in self.peers.table]
        known += self.maintenance.rejoiner.lost
        contacts = [pack_address(address) for address in dict.fromkeys(known)]
        held = [
            [int(now - held.put_s), _fields(held.item)]
            for held in self.storage.items.values()
        ]
        published = [_fields(item) for item in self.replication.published.values()]
        state = {b"contacts": contacts, b"held": held, b"published": published}
        return bencode(state | ({b"saved_s": self._date_s()} if held else {}))

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned: our items, and contacts to join through.

        Held items age by the time since the save, if the state has a date.

        Raises
        ------
        LocalProtocolError
            If the saved state is corrupt.
        """
        now = self.ctx.now()
        try:
            state = bdecode(saved)
            self.saved_contacts = [unpack_address(raw) for raw in state[b"contacts"]]
            date_s = self._date_s()
            down_s = max(0, date_s - state.get(b"saved_s", date_s))
            for age_s, fields in state[b"held"]:
                self.storage.add_item(Item(*fields), age_s + down_s, now)
            for fields in state[b"published"]:
                self.replication.publish(Item(*fields), is_due=True)
        except (RemoteProtocolError, KeyError, TypeError, ValueError) as error:
            reason = (
                f"the saved state of {self.ctx.me} is damaged: restart it without state"
            )
            raise LocalProtocolError(reason) from error

    def stop(self) -> None:
        """Cancel the timers; the protocol has no leave message."""
        self.maintenance.stop()
        self.peers.requests.stop()
        self.replication.stop()

    def _date_s(self) -> int:
        """Return the Unix time: uptimes of different processes cannot be compared."""
        return int(getattr(self.ctx, "epoch_s", 0.0) + self.ctx.now())

    def _publish(self, verb: str, item: Item) -> Operation[Id]:
        operation: Operation[Id] = self._begin(verb, item.target)
        self._store(item, operation)
        return operation

    def _store(self, item: Item, operation: Operation[Id]) -> None:
        def ended(put: Operation[Id]) -> None:
            if put.error is None:
                self.replication.publish(item)

        operation.then(ended)
        self.values.put(item, operation)

    def _begin(self, verb: str, target: int = 0) -> Operation[Any]:
        """Return a numbered operation that emits its closing event when it ends."""
        self._operations += 1
        number = self._operations
        now = self.ctx.now()
        operation: Operation[Any] = Operation(verb, target, number, now)
        operation.then(lambda ended: self.ctx.emit(ended.event()))
        return operation


def _fields(item: Item) -> list[Any]:
    return [item.encoded, item.public, item.signature, item.salt, item.seq]
