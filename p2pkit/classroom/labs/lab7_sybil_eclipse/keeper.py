"""A small Kademlia node that trusts every contact, with hooks for defenses."""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any

from p2pkit.classroom.labs._protocol import LabProtocol
from p2pkit.classroom.labs.lab7_sybil_eclipse.wire import (
    ID_BITS,
    SPEC,
    Config,
    Find,
    Found,
    Ping,
    Pong,
    Read,
    Store,
    id_at,
    key_of,
)
from p2pkit.core import (
    Address,
    Contact,
    Context,
    LocalProtocolError,
    Operation,
    Rng,
    brief,
)

MAX_SENDS = 2
"""Number of times that a request is sent before it times out."""

REFRESHES = 3
"""Number of random keys that a joining node looks up, to learn distant peers."""

FRESH_S = 2.0
"""Seconds after its last message during which a contact is not pinged."""

MAX_VALUES = 1000
MAX_PENDING = 1000
MAX_LAST_SEEN = 1000


class Keeper(LabProtocol):
    """Base class for your nodes: it joins, answers, publishes and reads.

    Attributes
    ----------
    ctx : Context
        ``ctx.me`` is our own contact, ``ctx.send(address, message)`` sends.
    config : Config
        Settings.
    buckets : list of list of Contact
        The routing table, by distance; in a bucket, the most recently seen is last.
    values : dict
        The values that peers have stored here, by key.
    """

    codec = SPEC.codec
    Config = Config
    topology = None  # a new node is given a few contacts, and finds the rest
    description = "p2pkit.classroom._lab_descriptions:KEEPERS"
    _last_way: object = ()  # what `another_way` has returned

    def __init__(self, ctx: Context, config: Any) -> None:
        super().__init__(ctx, config)
        self.buckets: list[list[Contact]] = [[] for _ in range(ID_BITS)]
        self.values: dict[int, bytes] = {}
        self.heard_s: dict[Address, float] = {}  # by address, oldest first
        self.has_met = False
        self.waiting: dict[int, tuple[Address, Callable[[Found | Pong], None]]] = {}

    # Hooks that you override.

    def fits(self, contact: Contact) -> bool:
        """Return whether a contact may enter the routing table; by default, always."""
        return True

    def thin(self, contacts: Sequence[Contact]) -> list[Contact]:
        """Filter a list of contacts, keeping their order; by default, keep all."""
        return list(contacts)

    def make_room(self, bucket: list[Contact], newcomer: Contact) -> None:
        """Handle a new contact for a full bucket; by default, evict the oldest."""
        bucket.pop(0)
        bucket.append(newcomer)

    def another_way(self, key: int, asked: Sequence[Contact]) -> list[Contact]:
        """Return the contacts from which to retry a failed lookup; by default, none."""
        return []

    def on_find(self, asker: Contact, find: Find) -> Any:
        """Reply with the closest peers, and with the value if it is stored here."""
        near = [contact for contact in self.nearest(find.key) if contact.id != asker.id]
        value = self.values.get(find.key, b"")
        answer = Found(find.tid, self.ctx.me.id, tuple(near[: self.config.k]), value)
        self.ctx.send(asker.address, answer)

    def on_store(self, asker: Contact, store: Store) -> None:
        """Store a value."""
        if len(self.values) < MAX_VALUES:
            self.values[key_of(store.value)] = store.value

    # Methods that checks call.

    def publish(self, value: bytes) -> int:
        """Store a value at the `k` peers closest to its key; return the key."""
        key = key_of(value)

        def end(walk: Walk) -> None:
            _store_at(self, walk.nearest(), value, MAX_SENDS)

        Walk(self, key, self.nearest(key), {}, end)
        return key

    def read(self, key: int) -> None:
        """Look up a value, on several paths if needed; emit `Read` at the end."""
        self._read(key, self.nearest(key), {}, 1)

    def _read(
        self, key: int, start: list[Contact], asked: dict[int, Contact], path: int
    ) -> None:
        def end(walk: Walk) -> None:
            way = []
            if not walk.value and path < self.config.paths:
                way = self._last_way = self.another_way(key, list(asked.values()))
            if way:
                self._read(key, way, asked, path + 1)
            else:
                self.ctx.emit(Read(key, walk.value))

        Walk(self, key, start, asked, end)

    def _fit_for_check(self, host: str, port: int) -> str:
        """Return to a check, as text, what `fits` says of a valid contact."""
        return brief(self.fits(Contact(id_at(host), (host, port))))

    def _thin_for_check(self, *hosts: str) -> list[str] | None:
        """Return to a check the hosts that `thin` keeps; None if it returns that."""
        kept: Any = self.thin([Contact(id_at(host), (host, 1)) for host in hosts])
        if kept is None:
            return None
        return [x.address[0] if isinstance(x, Contact) else brief(x) for x in kept]

    def _way_for_check(self) -> str:
        """Return to a check the last result of `another_way`, if it has no contact."""
        return "" if self._last_way else brief(self._last_way)

    # The routing table.

    def bucket_of(self, node_id: int) -> list[Contact]:
        """Return the bucket for an id: there is one per shared prefix length."""
        return self.buckets[(node_id ^ self.ctx.me.id).bit_length() - 1]

    def contacts(self) -> list[Contact]:  # type: ignore[override]
        """Return all contacts in the routing table."""
        return [contact for bucket in self.buckets for contact in bucket]

    def nearest(self, key: int) -> list[Contact]:
        """Return all contacts in the routing table, nearest to a key first."""
        return sorted(self.contacts(), key=lambda contact: contact.id ^ key)

    def heard(self, contact: Contact) -> None:
        """Offer the sender of a message to the routing table."""
        if contact.id == self.ctx.me.id or not self.fits(contact):
            return
        bucket = self.bucket_of(contact.id)
        if contact in bucket:
            bucket.remove(contact)
            bucket.append(contact)
        elif any(known.id == contact.id for known in bucket):
            return  # same id at another address: the first contact stays
        elif contact in self.thin([*self.contacts(), contact]):
            if len(bucket) < self.config.k:
                bucket.append(contact)
            else:
                self.make_room(bucket, contact)
        if contact in bucket:
            self._mark_seen(contact.address)

    def _mark_seen(self, address: Address) -> None:
        """Record when a contact was last seen; only the latest 1,000 are kept."""
        self.heard_s.pop(address, None)
        self.heard_s[address] = self.ctx.now()
        if len(self.heard_s) > MAX_LAST_SEEN:
            del self.heard_s[next(iter(self.heard_s))]

    def drop(self, address: Address) -> None:
        """Evict a contact that timed out."""
        self.heard_s.pop(address, None)
        for bucket in self.buckets:
            bucket[:] = [contact for contact in bucket if contact.address != address]

    # Requests and replies.

    def ping(
        self, contact: Contact, on_silence: Callable[[], None] | None = None
    ) -> Operation[bool] | None:
        """Ping a contact, and drop it if it times out; the result is whether it stays.

        It stays without a ping if it was seen recently or has a request pending. With
        a callback there is no result, and ``on_silence()`` is called after the drop.
        """
        if on_silence is not None:
            self.__ping(contact, lambda: None, on_silence)
            return None
        call = self._new_call("ping")
        self.__ping(contact, lambda: call.finish(True), lambda: call.finish(False))
        return call

    def __ping(
        self, contact: Contact, stays: Callable[[], None], dropped: Callable[[], None]
    ) -> None:
        address = contact.address
        heard_s = self.heard_s.get(address, -FRESH_S)
        is_asked = any(address == to for to, _ in self.waiting.values())
        if not is_asked and self.ctx.now() - heard_s >= FRESH_S:
            self.ask(address, Ping, (), lambda answer: stays(), dropped)
        else:
            stays()

    def ask(  # type: ignore[override]  # this lab has requests of its own
        self,
        to: Address,
        kind: type[Find] | type[Ping],
        what: tuple[int, ...],
        on_answer: Callable[[Found | Pong], None],
        on_silence: Callable[[], None],
    ) -> None:
        """Send a request, then call either `on_answer` or `on_silence`, once."""
        if len(self.waiting) >= MAX_PENDING:
            self.ctx.after(0.0, on_silence)
            return
        tid = self.ctx.rng.getrandbits(32)
        self.waiting[tid] = (to, on_answer)
        request = kind(tid, self.ctx.me.id, *what)

        def send(left: int) -> None:
            if tid not in self.waiting:
                return
            if left:
                self.ctx.send(to, request)
                self.ctx.after(self.config.patience_s, lambda: send(left - 1))
                return
            del self.waiting[tid]
            self.drop(to)
            on_silence()

        send(MAX_SENDS)

    def receive(
        self, sender: Address, message: Find | Found | Store | Ping | Pong
    ) -> Any:
        """Handle one message."""
        contact = Contact(message.me, sender)
        self.heard(contact)
        match message:
            case Find():
                return self.on_find(contact, message)
            case Store():
                self.on_store(contact, message)
            case Ping():
                self.ctx.send(sender, Pong(message.tid, self.ctx.me.id))
            case Found() | Pong():
                address, on_answer = self.waiting.get(message.tid, (None, None))
                if address == sender and on_answer is not None:
                    del self.waiting[message.tid]
                    on_answer(message)
        return None

    def _as_reply(self, reply: Any, request: Any) -> Any:
        if not isinstance(reply, Found) or reply.tid != 0:
            return reply
        return Found(request.tid, self.ctx.me.id, reply.peers, reply.value)

    # Joining.

    @staticmethod
    def choose_id(rng: Rng, address: Address, config: Any) -> int:
        """Return the id that is bound to a new node's host."""
        if address[0] == "127.0.0.1":
            reason = (
                "this lab binds ids to hosts, but the nodes share 127.0.0.1: use "
                'carrier="virtual", without addresses='
            )
            raise LocalProtocolError(reason)
        return id_at(address[0])

    def bootstrap(self, addresses: Iterable[Address]) -> None:
        """Join: look up our own id, starting at those addresses."""
        for address in addresses:
            self.ask(
                address,
                Find,
                (self.ctx.me.id,),
                lambda answer: _fill_table(self),
                lambda: None,
            )


def _fill_table(node: Keeper) -> None:
    """Look up our own id and some random ones, once, to fill the routing table."""
    if node.has_met:
        return
    node.has_met = True
    keys = [node.ctx.rng.getrandbits(ID_BITS) for _ in range(REFRESHES)]
    for key in (node.ctx.me.id, *keys):
        Walk(node, key, node.nearest(key), {}, lambda walk: None)


def _store_at(node: Keeper, peers: Sequence[Contact], value: bytes, left: int) -> None:
    """Send a value to peers to store; a Store has no reply, so it is sent twice."""
    for peer in peers:
        node.ctx.send(peer.address, Store(node.ctx.me.id, value))
    if left > 1:
        again = partial(_store_at, node, peers, value, left - 1)
        node.ctx.after(node.config.patience_s, again)


class Walk:
    """One path of a lookup; it starts on construction and ends exactly once.

    Parameters
    ----------
    node : Keeper
        The node that runs the lookup.
    key : int
        The target.
    start : list of Contact
        The initial contacts; only the first `k` are used.
    asked : dict of int to Contact
        Peers that any path has queried, by id; they are skipped. Updated in place.
    on_end : callable
        Called with this object when the path ends.

    Attributes
    ----------
    value : bytes
        The value found, or empty.
    """

    def __init__(
        self,
        node: Keeper,
        key: int,
        start: Sequence[Contact],
        asked: dict[int, Contact],
        on_end: Callable[[Walk], None],
    ) -> None:
        self.node = node
        self.key = key
        self.on_end = on_end
        self.value = node.values.get(key, b"")
        self.asked = asked
        self.requests_left = node.config.asks
        self.known: dict[int, Contact] = {}
        self.responded: dict[int, Contact] = {}
        self.in_flight: dict[int, Contact] = {}
        self.is_over = False
        self._add(node.thin(start)[: node.config.k])
        self._step()

    def nearest(self) -> list[Contact]:
        """Return the `k` closest peers that have responded, closest first."""
        return self._closest(self.responded)

    def _add(self, contacts: Sequence[Contact]) -> None:
        for contact in contacts:
            # Skip peers queried on another path, or that timed out on this one.
            is_new = contact.id not in self.known and contact.id not in self.asked
            if is_new and contact.id != self.node.ctx.me.id and self.node.fits(contact):
                self.known[contact.id] = contact

    def _closest(self, among: dict[int, Contact]) -> list[Contact]:
        near = sorted(among.values(), key=lambda contact: contact.id ^ self.key)
        return self.node.thin(near)[: self.node.config.k]

    def _step(self) -> None:
        """Query the closest peers not yet queried, or end the path."""
        if self.is_over:
            return
        if not self.value:
            for contact in self._closest(self.known):
                if (
                    len(self.in_flight) == self.node.config.alpha
                    or not self.requests_left
                ):
                    break
                if contact.id not in self.asked:
                    self._ask(contact)
        if not self.in_flight or self.value:
            self.is_over = True
            self.on_end(self)

    def _ask(self, contact: Contact) -> None:
        self.requests_left -= 1
        self.asked[contact.id] = self.in_flight[contact.id] = contact
        self.node.ask(
            contact.address,
            Find,
            (self.key,),
            lambda answer: self._on_answer(contact, answer),
            lambda: self._on_silence(contact),
        )

    def _on_answer(self, contact: Contact, answer: Found | Pong) -> None:
        if not isinstance(answer, Found) or answer.me != contact.id:
            self._on_silence(contact)  # a different node has that address
            return
        del self.in_flight[contact.id]
        self.responded[contact.id] = contact
        if answer.value and key_of(answer.value) == self.key:
            self.value = answer.value
        self._add(answer.peers)
        self._step()

    def _on_silence(self, contact: Contact) -> None:
        del self.in_flight[contact.id]
        self.known.pop(contact.id, None)
        self._step()
