"""One node under test, with the peers or the overlay that a check simulates."""

from typing import Any

from p2pkit.classroom.labs._deadlines import REACTION_S, wait_longer
from p2pkit.classroom.labs.check import Case
from p2pkit.classroom.labs.evidence import seen_in
from p2pkit.classroom.labs.lab4_kademlia.wire import (
    BITS,
    Config,
    Ended,
    FindNode,
    FindValue,
    Nodes,
    Ping,
    Pong,
    Store,
    Value,
    config_of,
)
from p2pkit.core import Contact
from p2pkit.core.driver import seeded
from p2pkit.harness import Finding, OneNode, Said
from p2pkit.harness.scenarios.comparison import Text, compare
from p2pkit.harness.scenarios.mock_neighbors import Sent

TABLE_DEPS = ("Table", "distance", "bucket_number")
FINDER_DEPS = ("Lookup", "Finder", *TABLE_DEPS)
KADEMLIA_DEPS = ("Kademlia", *FINDER_DEPS)
"""The names that each class depends on: a bug in any of them can fail its checks."""


text = Config()._id_format().text
"""Formats an id, or a list of ids."""

PAIRS = 200

BUCKET = 20
"""Index of the bucket that the checks fill; its range spans a million ids."""


class Harness:
    """A test harness: one node under test, with simulated peers.

    `node` is the result of `Subject.protocol`; `case` determines ids and settings.
    """

    def __init__(self, node: type[Any], case: Case) -> None:
        self.rng = seeded(case.seed, "stand")
        self.id = self.rng.getrandbits(BITS)
        self.node = OneNode(node, config_of(case), 0, case.seed, 1, self.id)
        self.me = Contact(self.id, self.node.ctx.me.address)
        self.contacts: dict[int, Contact] = {}

    def new_contact(self, bucket: int) -> Contact:
        """Return a new contact whose id falls into the given bucket."""
        far = 1 << bucket
        distance = far
        while self.id ^ distance in self.contacts:
            distance = far | self.rng.getrandbits(bucket)
        number = len(self.contacts) + 1
        contact = Contact(
            self.id ^ distance, (f"127.1.{number >> 8}.{number & 255}", 7000)
        )
        self.contacts[contact.id] = contact
        self.node._peer_ids[contact.address] = contact.id
        return contact

    def ping_from(self, contact: Contact) -> list[Said]:
        """Deliver a contact's ping; return what the node sends, except the pong."""
        sent = self.node.hear(contact.address, Ping(1, contact))
        return [packet for packet in sent if packet.message != Pong(1, self.me)]

    def pong(self, sent: list[Said], contact: Contact) -> list[Said]:
        """Answer the node's last ping on behalf of a contact."""
        pings = [packet.message for packet in sent if isinstance(packet.message, Ping)]
        tag = pings[-1].tag if pings else 0
        return self.node.hear(contact.address, Pong(tag, contact))

    def bucket(self, number: int = BUCKET) -> list[int]:
        """Return the ids in a bucket."""
        ids: list[int] = self.node.ask("bucket", number)
        return ids

    def held(self) -> list[int]:
        """Return the ids in all buckets."""
        return [node_id for number in range(BITS) for node_id in self.bucket(number)]

    def expect(
        self, claim: str, what: str, actual: object, expected: object, rule: str = "",
        weight: float = 1.0,
    ) -> Finding:  # fmt: skip
        """Compare two lists of ids, and show them as the log does."""
        texts = Text(text(actual)), Text(text(expected))
        finding = compare(claim, what, *texts, rule, weight, holds=actual == expected)
        return seen_in(self.node, finding)


def reply_ids(sent: list[Said]) -> list[int]:
    """Return the ids in a `Nodes` reply, or none unless it is the only message."""
    if len(sent) != 1 or not isinstance(sent[0].message, Nodes):
        return []
    return [contact.id for contact in sent[0].message.contacts]


POPULATION = 60
DATA = b"a card"


class FakeOverlay:
    """A node under test, in an overlay that the check simulates.

    `node` is the result of `Subject.protocol`; `case` determines ids and settings. The
    `silent` peers closest to the target do not respond. The target is random, or at
    `distance` from the node.
    """

    def __init__(
        self, node: type[Any], case: Case, silent: int = 0, distance: int | None = None
    ) -> None:
        self.harness = Harness(node, case)
        self.node = self.harness.node
        self.k = case["k"]
        self.alpha = case["alpha"]
        self.target = self.harness.rng.getrandbits(32)
        if distance is not None:
            self.target = self.harness.id ^ distance
        buckets = [31, 31, 30, 30, 29] * (POPULATION // 5)
        self.peers = [self.harness.new_contact(bucket) for bucket in buckets]
        self.by_address = {peer.address: peer for peer in self.peers}
        self.closest = sorted(self.peers, key=lambda contact: contact.id ^ self.target)
        self.silent = {contact.id for contact in self.closest[:silent]}
        # The node starts with the farthest contacts, so its lookup must iterate.
        for contact in self.closest[-2 * self.k :]:
            self.harness.ping_from(contact)
        self.known = sorted(
            self.harness.held(), key=lambda node_id: node_id ^ self.target
        )
        self.asked: list[int] = []
        self.answered: set[int] = set()  # before the lookup ended
        self.max_in_flight = 0
        self.in_flight = 0

    def begin(self, verb: str, *args: Any) -> Sent:
        """Call a method of the node; return the messages that it sends at once."""
        self.node._begin_case()
        self.node.ask(verb, self.target, *args)
        return self._record(self.node.take())

    def answer(self, question: Said, value: bytes | None = None) -> Sent:
        """Answer a request on behalf of its recipient; return what is sent next."""
        peer = self.by_address[question.to]
        message = question.message
        self.in_flight -= 1
        if not self.ended():
            self.answered.add(peer.id)
        if value is not None:
            reply: Any = Value(message.tag, peer, value)
        else:
            reply = Nodes(message.tag, peer, self._known_by(peer))
        return self._record(self.harness.node.hear(peer.address, reply))

    def answer_all(self, waiting: list[Said], holder: int | None = None) -> list[Said]:
        """Answer requests until none is pending; return the `Store` messages sent."""
        other: list[Said] = []
        for _ in range(6 * POPULATION):
            queue = [
                packet
                for packet in waiting
                if isinstance(packet.message, REQUEST_TYPES)
            ]
            other += [packet for packet in waiting if isinstance(packet.message, Store)]
            alive = [
                request for request in queue if self._id(request) not in self.silent
            ]
            if alive:
                first = alive[0]
                wants_value = isinstance(first.message, FindValue)
                value = DATA if wants_value and self._id(first) == holder else None
                queue.remove(first)
                waiting = queue + self.answer(first, value)
            elif queue:
                self.in_flight -= len(queue)
                waiting = self._record(self.harness.node.wait(0.6))
            else:
                break
        return other

    def ended(self) -> list[Ended]:
        """Return the lookups that have ended, as the node reports them."""
        return [event for event in self.node.ctx.events if isinstance(event, Ended)]

    def wait_for_values(self) -> list[bytes | None]:
        """Return the results of `get`, whose lookup has ended."""
        if not self.ended():
            wait_longer(self.node, REACTION_S)
        return [event.value for event in self.ended()]

    def _known_by(self, peer: Contact) -> tuple[Contact, ...]:
        """Return the contacts that a simulated peer replies with.

        Only peers near the target know its closest nodes; half omit silent nodes.
        """
        rank = self.closest.index(peer)
        first = rank // 3
        if rank < 2 * self.k:
            first = len(self.silent) if rank % 2 else 0
        others = [contact for contact in self.closest[first:] if contact != peer]
        return tuple(others[: self.k])

    def _record(self, sent: Sent) -> Sent:
        questions = sent.only(*REQUEST_TYPES)
        self.asked += [self._id(question) for question in questions]
        self.in_flight += len(questions)
        self.max_in_flight = max(self.max_in_flight, self.in_flight)
        return sent

    def _id(self, request: Said) -> int:
        peer = self.by_address.get(request.to)
        return -1 if peer is None else peer.id


REQUEST_TYPES = (FindNode, FindValue)
