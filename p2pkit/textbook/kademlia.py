"""Kademlia: a distributed hash table in which distance is the XOR of two ids.

Source: P. Maymounkov and D. Mazieres, "Kademlia: A Peer-to-peer Information System
Based on the XOR Metric", IPTPS 2002, sections 2.1 to 2.3, and 4.1 for stale contacts.

Different here: a node's id is the hash of its address, and a value's key is the hash of
the value. A lookup keeps alpha requests in flight to its end, and ignores late replies.
A node that stores a value counts itself among the k closest. A ping does not update the
receiver's buckets. One timeout, not five, makes a contact stale. Each hour a node
refreshes all buckets and republishes all values, without the savings of section 2.5.

Left out: caching along the path, expiry, handing values to a new node, splitting
buckets (2.4), the replacement cache and backing off from stale contacts (4.1),
retransmission, and every limit and defense.
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import cache
from hashlib import sha1

from p2pkit.core import (
    Address,
    Contact,
    Context,
    Id,
    MsgpackCodec,
    Operation,
    Protocol,
    Reply,
    Request,
    RequestTimeout,
    Settings,
    format_address,
)

ID_BITS = 160


class Ping(Request, frozen=True):
    """PING checks whether a peer is online."""


class Store(Request, frozen=True):
    """STORE asks a peer to keep a value under its hash."""

    value: bytes


class FindNode(Request, frozen=True):
    """FIND_NODE asks for the k nodes that a peer knows closest to a key."""

    key: Id


class FindValue(FindNode, frozen=True):
    """FIND_VALUE is the same, but a peer that has the value returns it instead."""


class Answer(Reply, frozen=True):
    """The reply to all four requests."""

    peers: tuple[Address, ...] = ()
    value: bytes | None = None


class KademliaConfig(Settings, frozen=True):
    """The parameters of the paper."""

    k: int = 8  # contacts per bucket, and copies of a value; the paper suggests 20
    alpha: int = 3  # requests that a lookup keeps in flight
    refresh_s: float = 3600.0  # between two rounds of refreshing and republishing


def hash_of(data: bytes) -> Id:
    """Return the 160-bit id of some bytes."""
    return Id.parse(sha1(data).digest())


@cache
def contact_at(address: Address) -> Contact:
    """Return the id and the address of a node."""
    return Contact(hash_of(format_address(address).encode()), address)


def by_distance(contacts: list[Contact], key: Id) -> list[Contact]:
    """Sort contacts by their XOR distance to a key, closest first (section 2.1)."""
    return sorted(contacts, key=lambda contact: contact.id ^ key)


class Kademlia(Protocol):
    """A node that stores each value at the k nodes closest to the value's hash."""

    codec = MsgpackCodec(Ping, Store, FindNode, FindValue, Answer)
    Config = KademliaConfig
    topology = None  # a new node is given a few contacts, and finds the rest
    description = "p2pkit.textbook.description:KADEMLIA"  # pictures and oracles

    def __init__(self, ctx: Context, config: KademliaConfig) -> None:
        super().__init__(ctx, config)
        # Bucket i holds up to k contacts whose distance from us is at least 2**i and
        # below 2**(i + 1), the least recently seen first.
        self.buckets: list[list[Contact]] = [[] for _ in range(ID_BITS)]
        # Peers that missed their last request. We keep them, as our own link may have
        # failed, but do not pass them on.
        self.stale: set[Contact] = set()
        self.values: dict[Id, bytes] = {}
        self.spawn(self._maintain_forever())

    # Section 2.2: the routing table.

    def _contacts(self) -> list[Contact]:
        return [contact for bucket in self.buckets for contact in bucket]

    def _bucket_index(self, contact: Contact) -> int:
        return (contact.id ^ self.ctx.me.id).bit_length() - 1

    async def _update_bucket(self, contact: Contact) -> None:
        """Note that a peer was seen. It replaces an older one only if that is gone."""
        if contact == self.ctx.me:
            return
        self.stale.discard(contact)
        bucket = self.buckets[self._bucket_index(contact)]
        if contact not in bucket and len(bucket) == self.config.k:
            oldest = bucket[0]
            if await self._call(oldest, Ping()) is None and oldest in bucket:
                bucket.remove(oldest)
        if contact in bucket:
            bucket.remove(contact)
        if len(bucket) < self.config.k:
            bucket.append(contact)

    # Section 2.3: the four remote procedure calls.

    def receive(self, sender: Address, request: Request) -> Answer:
        """Answer a request."""
        # Not for a ping, or two full buckets could make nodes ping in a chain forever.
        if not isinstance(request, Ping):
            self.spawn(self._update_bucket(contact_at(sender)))
        match request:
            case Store(value):
                self.values[hash_of(value)] = value
            case FindValue(key) if key in self.values:
                return Answer(value=self.values[key])
            case FindNode(key):  # also a FindValue for a value that we lack
                live = [peer for peer in self._contacts() if peer not in self.stale]
                closest = by_distance(live, key)[: self.config.k]
                return Answer(peers=tuple(peer.address for peer in closest))
        return Answer()

    async def _call(self, peer: Contact, request: Request) -> Answer | None:
        """Return a peer's answer, or None on a timeout. We may also call ourselves."""
        try:
            answer: Answer = await self.ask(peer, request)
        except RequestTimeout:
            self.stale.add(peer)
            return None
        self.spawn(self._update_bucket(peer))
        return answer

    # Section 2.3: the lookup, and what is built on it.

    async def _find(self, request: FindNode) -> tuple[list[Contact], bytes | None]:
        """Query ever closer nodes, until the k closest answer or one has the value.

        Return the k closest nodes known at the end, and the value if there is one.
        """
        k = self.config.k
        alpha = self.config.alpha
        candidates = self._contacts()
        queried = {self.ctx.me}
        in_flight: dict[Operation[Answer | None], Contact] = {}
        while True:
            closest = by_distance(candidates, request.key)[:k]
            unqueried = [peer for peer in closest if peer not in queried]
            for peer in unqueried[: alpha - len(in_flight)]:
                queried.add(peer)
                in_flight[self.spawn(self._call(peer, request))] = peer
            if not unqueried and set(in_flight.values()).isdisjoint(closest):
                return closest, None

            call = await self.first(in_flight)  # the one that ends first
            peer = in_flight.pop(call)
            answer = await call
            if answer is None:
                candidates.remove(peer)
            elif answer.value is not None:
                return closest, answer.value
            else:
                for contact in map(contact_at, answer.peers):
                    if contact not in candidates and contact not in queried:
                        candidates.append(contact)

    def _is_cut_off(self, closest: list[Contact]) -> bool:
        """Return whether a lookup found no live node, although we know some."""
        return not closest and bool(self._contacts())

    async def lookup(self, key: Id) -> list[Contact]:
        """Return the k other nodes that are closest to a key."""
        closest, _ = await self._find(FindNode(key))
        return closest

    async def put(self, value: bytes) -> Id:
        """Store a value at the k nodes closest to its hash, and return that key."""
        key = hash_of(value)
        closest = await self.lookup(key)
        holders = by_distance([self.ctx.me, *closest], key)[: self.config.k]
        answers = await self.gather(self._call(node, Store(value)) for node in holders)
        if self._is_cut_off(closest) or not any(answers):
            raise RequestTimeout("no peer answered: try later")
        return key

    async def get(self, key: Id) -> bytes | None:
        """Return the value under a key, or None if the closest nodes lack it."""
        if key in self.values:
            return self.values[key]
        closest, value = await self._find(FindValue(key))
        if self._is_cut_off(closest):
            raise RequestTimeout("no peer answered: try later")
        return value

    # Section 2.3: joining and maintenance.

    async def bootstrap(self, contacts: Sequence[Address]) -> None:
        """Join: put the given nodes into the table, and fill the rest by lookups."""
        for address in contacts:
            await self._update_bucket(contact_at(address))
        await self._refresh()
        if contacts and self.stale.issuperset(self._contacts()):
            raise RequestTimeout("no contact answered: join through another node")

    async def _refresh(self) -> None:
        """Look up our own id, then a random id in each bucket from the nearest on."""
        closest = await self.lookup(Id(self.ctx.me.id))
        nearest = self._bucket_index(closest[0]) if closest else ID_BITS
        for index in range(nearest, ID_BITS):
            distance = self.ctx.rng.randrange(2**index, 2 ** (index + 1))
            await self.lookup(Id(self.ctx.me.id ^ distance))

    async def maintain(self) -> None:
        """Refresh the buckets, and store each value again at its closest nodes."""
        await self._refresh()
        for value in list(self.values.values()):
            with suppress(RequestTimeout):  # the next round tries again
                await self.put(value)

    async def _maintain_forever(self) -> None:
        while True:
            await self.sleep(self.config.refresh_s)
            await self.maintain()
