"""Chord: a distributed hash table on a ring, where a key belongs to its successor.

Source: I. Stoica et al., "Chord: A Scalable Peer-to-peer Lookup Protocol for Internet
Applications", IEEE/ACM Transactions on Networking 11(1), 2003: figures 5 and 6, and
section IV-E.3 for successor lists and replicas.

Different here: lookups are iterative, so the node that looks up sends every request.
Fingers count from 0, and one lookup fixes all that point to the same node. A new node
takes its first contact as its successor until its lookup ends, and then stabilizes at
once. A node that has lost all successors starts again from itself. The paper leaves
storage to the application; here a value's key is its hash, and each holder stores its
values again in rounds. `lookup` may return a successor that has just died, where the
paper's theorem has the closest living one; `get` and `put` then go on to the next.

Left out: leaving gracefully (IV-E.4), virtual nodes, deleting surplus copies, merging
rings after a partition, retransmission, and every limit and defense.
"""

from collections.abc import Sequence
from contextlib import suppress
from hashlib import sha1

from p2pkit.core import (
    Address,
    Contact,
    Context,
    Id,
    MsgpackCodec,
    PeerUnreachable,
    Protocol,
    Reply,
    Request,
    RequestTimeout,
    Settings,
    format_address,
)

ID_BITS = 160
RING_SIZE: int = 2**ID_BITS


class FindSuccessor(Request, frozen=True):
    """Asks for the nodes that a peer knows before a key, and for its successors."""

    key: Id


class GetLinks(Request, frozen=True):
    """Asks for a peer's predecessor and successors; it also serves as a ping."""


class Notify(Request, frozen=True):
    """The sender may be the receiver's predecessor."""


class Store(Request, frozen=True):
    """Asks a peer to keep a value under its hash."""

    value: bytes


class Fetch(Request, frozen=True):
    """Asks for the value under a key."""

    key: Id


class Answer(Reply, frozen=True):
    """The reply to all requests, with the fields that each asks for."""

    preceding: tuple[Address, ...] = ()  # the closest to the key first
    successors: tuple[Address, ...] = ()
    predecessor: Address | None = None
    value: bytes | None = None


class ChordConfig(Settings, frozen=True):
    """The parameters of the ring and of its storage."""

    successors: int = 8  # the length of the successor list: r in the paper
    replicas: int = 3  # copies of a value, at most `successors`
    stabilize_s: float = 5.0  # between two rounds of maintenance; 30 s in the paper
    replicate_s: float = 60.0  # between two rounds of storing each value again


def hash_of(data: bytes) -> Id:
    """Return the 160-bit id of some bytes."""
    return Id.parse(sha1(data).digest())


def contact_at(address: Address) -> Contact:
    """Return the id and the address of a node."""
    return Contact(hash_of(format_address(address).encode()), address)


def distance(start: int, end: int) -> int:
    """Return the clockwise distance; from a point to itself, once around the ring."""
    return (end - start) % RING_SIZE or RING_SIZE


def is_between(point: int, start: int, end: int) -> bool:
    """Return whether a point is in the open interval (start, end), clockwise."""
    return distance(start, point) < distance(start, end)


class Chord(Protocol):
    """A node that stores each value at the first nodes at or after the value's hash."""

    codec = MsgpackCodec(FindSuccessor, GetLinks, Notify, Store, Fetch, Answer)
    Config = ChordConfig
    topology = None  # a new node is given a few contacts, and finds the rest
    description = "p2pkit.textbook.description:CHORD"  # pictures and oracles

    def __init__(self, ctx: Context, config: ChordConfig) -> None:
        """Create a ring of one node (figure 6)."""
        super().__init__(ctx, config)
        self.predecessor: Contact | None = None
        self.successors = [ctx.me]  # in a small ring, the list goes around again
        self.fingers = [ctx.me] * ID_BITS  # finger i is the successor of our id + 2**i
        self.next_finger = 0
        self.values: dict[Id, bytes] = {}
        self.spawn(self._maintain_forever())
        self.spawn(self._replicate_forever())

    def receive(self, sender: Address, request: Request) -> Answer:
        """Answer a request."""
        successors = tuple(node.address for node in self.successors)
        match request:
            case FindSuccessor(key):
                preceding = tuple(node.address for node in self._closest_preceding(key))
                return Answer(preceding=preceding, successors=successors)
            case GetLinks():
                predecessor = self.predecessor.address if self.predecessor else None
                return Answer(successors=successors, predecessor=predecessor)
            case Notify():
                self._notify(contact_at(sender))
            case Store(value):
                self.values[hash_of(value)] = value
            case Fetch(key):
                return Answer(value=self.values.get(key))
        return Answer()

    async def _call(self, node: Contact, request: Request) -> Answer | None:
        """Return a node's answer, or None if the request times out."""
        try:
            answer: Answer = await self.ask(node, request)
        except RequestTimeout:
            return None
        return answer

    # Figure 5: the lookup.

    def _closest_preceding(self, key: Id) -> list[Contact]:
        """Return the known nodes between us and a key, the closest to the key first."""
        known = dict.fromkeys([*self.fingers, *self.successors])
        preceding = [node for node in known if is_between(node.id, self.ctx.me.id, key)]
        return sorted(preceding, key=lambda node: distance(node.id, key))

    async def _find_successors(self, key: Id, node: Contact) -> list[Contact]:
        """Return node's successors if key is in (node, successor], else ask closer."""
        answer = await self.ask(node, FindSuccessor(key))
        successor = contact_at(answer.successors[0])
        if is_between(key, node.id, successor.id) or key == successor.id:
            return [contact_at(address) for address in answer.successors]
        for closer in map(contact_at, answer.preceding):
            with suppress(RequestTimeout):  # it has failed, so try the next best
                return await self._find_successors(key, closer)
        # Not in the figure: every node between this one and the key has failed.
        beyond = [peer for peer in answer.successors if peer not in answer.preceding]
        if not beyond:  # not a timeout, so the callers above do not try other routes
            raise PeerUnreachable("all nodes before the key have failed: try later")
        return [contact_at(address) for address in beyond]

    async def lookup(self, key: Id) -> Contact:
        """Return the successor of a key: the first node at or after it."""
        successors = await self._find_successors(key, self.ctx.me)
        return successors[0]

    # Figure 6: joining and stabilization.

    async def bootstrap(self, contacts: Sequence[Address]) -> None:
        """Join through the first contact that answers; without any, remain alone."""
        me = self.ctx.me
        if contacts and self.successors[0] == me:
            # Peers may ask us meanwhile; answering as a ring of one splits the ring.
            self.successors = [contact_at(contacts[0])]
        for known in map(contact_at, contacts):
            with suppress(RequestTimeout, PeerUnreachable):
                found = await self._find_successors(Id(me.id), known)
                # After a restart, the ring may still list us as our own successor.
                self.successors = [node for node in found if node != me] or [known]
                await self._stabilize()
                return
        if contacts:
            raise RequestTimeout("no contact answered: join through another node")

    async def _stabilize(self) -> None:
        """Copy the list of the first live successor, and adopt any node before it."""
        me = self.ctx.me
        for successor in [*self.successors, me]:
            if answer := await self._call(successor, GetLinks()):
                successors = [successor, *map(contact_at, answer.successors)]
                if answer.predecessor is not None:
                    newcomer = contact_at(answer.predecessor)
                    if is_between(newcomer.id, me.id, successor.id):
                        successors.insert(0, newcomer)
                self.successors = successors[: self.config.successors]
                await self._call(self.successors[0], Notify())
                return

    def _notify(self, node: Contact) -> None:
        """Take a node as our predecessor if it is closer than the present one."""
        old = self.predecessor
        if old is None or is_between(node.id, old.id, self.ctx.me.id):
            self.predecessor = node

    async def _fix_fingers(self) -> None:
        """Look up the next finger, which also gives those that have the same node."""
        me = self.ctx.me
        index = self.next_finger
        node = await self.lookup(Id((me.id + 2**index) % RING_SIZE))
        self.fingers[index] = node
        index += 1
        while index < ID_BITS and 2**index <= distance(me.id, node.id):
            self.fingers[index] = node
            index += 1
        self.next_finger = index % ID_BITS

    async def _check_predecessor(self) -> None:
        """Forget a failed predecessor, so that `_notify` accepts another."""
        if (asked := self.predecessor) is None:
            return
        answer = await self._call(asked, GetLinks())
        if answer is None and self.predecessor == asked:  # it may change while we wait
            self.predecessor = None

    async def maintain(self) -> None:
        """Run each of the three periodic procedures once."""
        await self._check_predecessor()
        await self._stabilize()
        with suppress(PeerUnreachable):  # the next round tries again
            await self._fix_fingers()

    async def _maintain_forever(self) -> None:
        while True:
            await self.sleep(self.config.stabilize_s)
            await self.maintain()

    # Section IV-E.3: replicas on the nodes that follow a key.

    async def put(self, value: bytes) -> Id:
        """Store a value at the successors of its hash, and return that key."""
        key = hash_of(value)
        successors = await self._find_successors(key, self.ctx.me)
        holders = successors[: self.config.replicas]
        answers = await self.gather(self._call(node, Store(value)) for node in holders)
        if not any(answers):
            raise RequestTimeout("no successor of the key answered: try later")
        return key

    async def get(self, key: Id) -> bytes | None:
        """Return the value under a key, or None if the key's successors lack it."""
        # Ask beyond the replicas too: new nodes may have joined in front of them.
        has_answer = False
        for node in await self._find_successors(key, self.ctx.me):
            if answer := await self._call(node, Fetch(key)):
                has_answer = True
                if answer.value is not None:
                    return answer.value
        if not has_answer:
            raise RequestTimeout("no successor of the key answered: try later")
        return None

    async def _replicate_forever(self) -> None:
        """Store each value again, so that it follows nodes that join and fail."""
        while True:
            await self.sleep(self.config.replicate_s)
            for value in list(self.values.values()):
                with suppress(PeerUnreachable, RequestTimeout):  # until the next round
                    await self.put(value)
