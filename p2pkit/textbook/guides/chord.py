"""The guide to Chord: a lookup along fingers, a crashed owner, and stabilization."""

from collections.abc import Iterable, Iterator
from itertools import pairwise
from typing import Any, NamedTuple

from p2pkit.core import Id, PeerUnreachable, RequestTimeout
from p2pkit.core.description import Key, Look, Script, Stage, Trail, expect
from p2pkit.core.guide import Guide, Listing, Question, Sent, Slide
from p2pkit.core.value_text import counted
from p2pkit.protocols.spread_drawing import is_a
from p2pkit.textbook.chord import (
    ID_BITS,
    Chord,
    distance,
    is_between,
)
from p2pkit.textbook.guides import scenarios, sentences
from p2pkit.textbook.guides.roles import all_nodes, choose_actor, note_action
from p2pkit.textbook.guides.wording import shown_bits

MIN_SHOWN_BITS = 6

PORT = 19076
"""Ids are hashes of addresses. With this port 13 nodes lie well apart, and several
lookups take three requests."""

MAX_REPAIR_ROUNDS = 4

ASKER = "looks up the key"
OWNER = "owns the key"
KNOWS = "finger or successor"
REQUEST = "request"
REPLY = "reply"

RULE = "It follows the blue arrow that ends closest before the key: the least d."


class _Links(NamedTuple):
    """The ids that one node points to."""

    predecessor: int | None
    successors: list[int]
    fingers: list[int]


def _links(node: Chord) -> _Links:
    return _Links(
        int(node.predecessor.id) if node.predecessor else None,
        [int(successor.id) for successor in node.successors],
        list(dict.fromkeys(int(finger.id) for finger in node.fingers)),
    )


def next_to_ask(own_id: int, known: dict[str, int], key: int) -> str | None:
    """Return the last node before a key among those, with their ids, that one knows.

    Examples
    --------
    >>> next_to_ask(5, {"n01": 9, "n02": 21, "n03": 38}, key=30)
    'n02'
    """
    before = [name for name in known if is_between(known[name], own_id, key)]
    return min(before, key=lambda name: distance(known[name], key), default=None)


class _Ring:
    """The picture of one key's lookups, and their narration."""

    def __init__(self, stage: Stage, sent: list[Sent]) -> None:
        self.stage = stage
        self.sent = sent
        self.nodes = all_nodes(stage)
        self.bits = shown_bits([seat.id for seat in stage.seats], MIN_SHOWN_BITS)
        self.size: int = 2**self.bits
        self.key = Id(stage.memory.get("key", 2 ** (ID_BITS - 2)))
        self.links: dict[str, _Links] = {}
        self.asker = ""
        self.asked: list[str] = []
        self.shows_key = True
        self.is_strict = False  # whether a request against the rule is an error

    def prefix(self, number: int) -> int:
        return number >> (ID_BITS - self.bits)

    def place(self, name: str) -> int:
        return self.prefix(self.nodes[name].id)

    def left(self, name: str) -> int:
        """Return the clockwise distance from a node to the key, as it is shown."""
        return (self.prefix(self.key) - self.place(name)) % self.size

    def clockwise(self, start: int) -> list[str]:
        """Return the live nodes after an id."""
        nodes = sorted(self.stage.alive, key=lambda node: distance(start, node.id))
        return [node.name for node in nodes]

    @property
    def owner(self) -> str:
        return self.clockwise(self.key)[0]

    # The nodes' state.

    def read_links(self) -> Script:
        alive = self.stage.alive
        links = yield [node.apply(_links) for node in alive]
        self.links = {
            node.name: node_links for node, node_links in zip(alive, links, strict=True)
        }

    def successor(self, name: str) -> str:
        return self.stage.name_of(self.links[name].successors[0])

    def fingers(self, name: str) -> list[str]:
        return [self.stage.name_of(finger) for finger in self.links[name].fingers]

    def known_to(self, name: str) -> dict[str, int]:
        ids = [*self.links[name].successors, *self.links[name].fingers]
        return {self.stage.name_of(node_id): node_id for node_id in ids}

    def best_hop(self, name: str, but: Iterable[str] = ()) -> str | None:
        known = {k: x for k, x in self.known_to(name).items() if k not in but}
        return next_to_ask(self.nodes[name].id, known, self.key)

    def is_closed(self) -> bool:
        after = {name: self.clockwise(self.nodes[name].id)[0] for name in self.links}
        return all(self.successor(name) == after[name] for name in after)

    def run_lookup(self) -> Script:
        """Return the node found, if any, and each request with its reply."""
        start = len(self.sent)
        note_action(self.stage, self.asker)
        try:
            contact = yield self.nodes[self.asker].lookup(self.key)
        except PeerUnreachable, RequestTimeout:
            contact = None
        sent = self.sent[start:]
        replies = {
            (packet.source, packet.message.tid): packet
            for packet in sent
            if is_a(packet.message, "Answer") and packet.target == self.asker
        }
        requests = [packet for packet in sent if is_a(packet.message, "FindSuccessor")]
        exchanges = [
            (request, replies.get((request.target, request.message.tid)))
            for request in requests
            if request.source == self.asker and request.message.key == self.key
        ]
        return contact and self.stage.name_of(contact.address), exchanges

    # The picture.

    def slide(self, text: str, *trails: Trail, **parts: Any) -> Slide:
        key = Key(int(self.key), f"key {self.prefix(self.key)}", "green")
        looks = {
            name: Look(
                ASKER if name == self.asker else "gray",
                f"id {self.place(name)}"
                + f"\nd = {self.left(name)}" * bool(self.asker),
                rings=[OWNER] * (self.shows_key and name == self.owner),
                keys=[key] * self.shows_key,
            )
            for name in self.nodes
        }
        return Slide(text, looks, trails, **parts)

    def ring(self, *but: str) -> list[Trail]:
        names = (name for name in self.links if name not in but)
        return [Trail((name, self.successor(name)), "", KNOWS) for name in names]

    def pointers(self, name: str, but: Iterable[str] = ()) -> list[Trail]:
        peers = (peer for peer in self.known_to(name) if peer not in but)
        return [Trail((name, peer), "", KNOWS) for peer in peers]

    def finger_arrows(self) -> list[Trail]:
        return [Trail((self.asker, x), "", KNOWS) for x in self.fingers(self.asker)]

    def requests(self) -> list[Trail]:
        numbered = enumerate(self.asked, 1)
        return [Trail((self.asker, peer), str(i), REQUEST) for i, peer in numbered]

    # The narration.

    def tell_request(self, request: Sent, guide: str) -> Iterator[Slide]:
        """Tell a request to a peer that the node `guide` points to."""
        asker = self.asker
        peer = request.target
        is_by_rule = self.best_hop(guide, but=self.asked) == peer
        expect(is_by_rule or not self.is_strict, f"{guide} did not choose its best hop")
        if is_by_rule and self.nodes[peer].is_alive:
            who = f"{asker} ask next" if guide != asker else "it ask"
            yield self.slide(
                f"Your turn: {guide} knows these nodes; which does {who}?",
                *self.pointers(guide),
                question=Question(peer, RULE),
            )
        self.asked.append(peer)
        *earlier, arrow = self.requests()
        reason = ", the closest before the key" * is_by_rule
        text = f"{asker} asks {peer}{reason}: d = {self.left(peer)}."
        yield self.slide(text, *earlier, messages=[arrow], sent=[request])

    def tell_reply(self, peer: str, reply: Sent | None) -> Slide:
        if reply is None:
            text = f"{peer} does not reply, so the request times out."
            return self.slide(text, *self.requests())
        named = [self.stage.name_of(contact) for contact in reply.message.preceding]
        after = self.stage.name_of(reply.message.successors[0])
        return self.slide(
            sentences.explain_chord(
                peer, self.asker, reply.message, self.stage.name_of
            ),
            *(Trail((peer, name), "", KNOWS) for name in named or [after]),
            messages=[Trail((peer, self.asker), "", REPLY, dashed=True)],
            sent=[reply],
        )

    def tell_lookup(self) -> Script:
        """Run a lookup and narrate it; return the node that it found."""
        found_owner, exchanges = yield from self.run_lookup()
        guide = self.asker
        for request, reply in exchanges:
            yield from self.tell_request(request, guide)
            yield self.tell_reply(request.target, reply)
            guide = request.target if reply else guide
        requests = counted(len(self.asked), "request")
        if found_owner is None:
            text = "Every known node before the key is dead, so the lookup fails."
        elif found_owner == self.owner:
            text = f"{self.asker} has found the owner, {found_owner}, after {requests}."
        elif self.nodes[found_owner].is_alive:
            text = (
                f"{self.asker} finds {found_owner}, but the true owner is {self.owner}."
            )
        else:
            text = f"{self.asker} finds {found_owner}, whose crash is not noticed yet."
        yield self.slide(text, *self.requests())
        return found_owner


def _examples(ring: _Ring) -> Iterator[tuple[Id, str]]:
    """Yield keys and nodes whose lookups halve the distance at least three times."""
    taken = {ring.place(name) + near for name in ring.nodes for near in (-1, 0, 1)}
    for place in range(ring.size):
        is_at_side = 7 <= place % (ring.size // 2) <= 25  # where its label has room
        if place in taken or not is_at_side:
            continue
        ring.key = Id(place << (ID_BITS - ring.bits))
        # The owner and its successor take part in the repair.
        for asker in ring.clockwise(ring.key)[2:]:
            route = [asker]
            while peer := ring.best_hop(route[-1]):
                route.append(peer)
            halves = [2 * ring.left(b) <= ring.left(a) for a, b in pairwise(route)]
            if len(halves) >= 3 and all(halves) and _shows_its_fingers(ring, asker):
                yield ring.key, asker


def _shows_its_fingers(ring: _Ring, name: str) -> bool:
    """Return whether the bits that are shown give the same fingers as the whole ids."""

    def owner(start: int) -> str:
        return min(ring.nodes, key=lambda x: (ring.place(x) - start) % ring.size)

    owners = {owner(ring.place(name) + 2**bit) for bit in range(ring.bits)}
    return owners == set(ring.fingers(name))


def _introduce(ring: _Ring) -> Script:
    yield from ring.read_links()
    examples = list(_examples(ring))
    expect(examples, "no lookup on this ring takes three requests")
    ring.key, asker = ring.stage.rng.choice(examples)
    ring.stage.memory["key"] = ring.key
    key = ring.prefix(ring.key)
    ring.shows_key = False
    yield ring.slide(f"The nodes sit on a ring of ids, here 0 to {ring.size - 1}.")
    yield ring.slide(
        "Each points to the next one clockwise, its successor.", *ring.ring()
    )
    ring.shows_key = True
    text = f"Key {key} belongs to the first node clockwise from it: {ring.owner}."
    yield ring.slide(text, *ring.ring())
    ring.asker = asker
    text = (
        f"{asker} wants that owner, but the key is d = {ring.left(asker)} places ahead."
    )
    yield ring.slide(text, *ring.ring())
    fingers = ring.finger_arrows()
    text = "Its fingers point to the owners 1, 2, 4, 8, 16 and 32 places ahead."
    yield ring.slide(text, *fingers)
    if len(fingers) < ring.bits:
        text = (
            f"Some of those places share an owner, so there are {len(fingers)} arrows."
        )
        yield ring.slide(text, *fingers)


def _explain_halving(ring: _Ring) -> Iterator[Slide]:
    falling = " → ".join(str(ring.left(name)) for name in (ring.asker, *ring.asked))
    text = f"Each request at least halved the distance: {falling}."
    yield ring.slide(text, *ring.requests())
    text = "Fingers double in length, so one covers about half of the way."
    yield ring.slide(text, *ring.finger_arrows())
    for text in sentences.WHY_LOG_N:
        yield ring.slide(text, *ring.requests())


def _maintain(ring: _Ring, name: str) -> Script:
    """Run a node's maintenance; return its messages by type and target."""
    start = len(ring.sent)
    yield ring.nodes[name].maintain()
    own = (packet for packet in ring.sent[start:] if packet.source == name)
    return {(type(packet.message).__name__, packet.target): packet for packet in own}


def _crash_and_repair(ring: _Ring) -> Script:
    def request(text: str, sent: Sent | None, *but: str) -> Slide:
        expect(sent, f"the run contradicts {text!r}")
        assert sent is not None
        arrow = Trail((sent.source, sent.target), "", REQUEST)
        return ring.slide(text, *ring.ring(*but), messages=[arrow], sent=[sent])

    before = ring.asked[-1]
    victim = ring.owner
    ring.asked = []
    yield ring.nodes[victim].kill()
    yield from ring.read_links()
    heir = ring.owner
    yield ring.slide(f"Now {victim} crashes, so the key falls to {heir}.", *ring.ring())
    text = f"But {before} still points to {victim}, and would answer wrongly."
    yield ring.slide(text, Trail((before, victim), "", KNOWS))
    sent = yield from _maintain(ring, heir)
    text = f"Nodes check their neighbors: {heir} gets no reply from {victim}."
    yield request(text, sent.get(("GetLinks", victim)))
    sent = yield from _maintain(ring, before)
    text = f"Neither does {before}; this periodic check is called stabilization."
    yield request(text, sent.get(("GetLinks", victim)), before)
    yield from ring.read_links()
    is_accepted = ring.links[heir].predecessor == ring.nodes[before].id
    expect(is_accepted and ring.is_closed(), "the ring is still open")
    text = f"{before} keeps a second successor for this case, and turns to {heir}."
    yield request(text, sent.get(("Notify", heir)), before)
    found_owner, exchanges = yield from ring.run_lookup()
    expect(found_owner == heir, f"the second lookup found {found_owner}, not {heir}")
    ring.asked = [query.target for query, _ in exchanges]
    yield ring.slide(
        f"The ring is closed again, and the same lookup finds {heir}.",
        *ring.ring(),
        messages=ring.requests(),
        sent=[query for query, _ in exchanges],
    )


def _script(stage: Stage, sent: list[Sent]) -> Script:
    ring = _Ring(stage, sent)
    ring.is_strict = True
    yield from _introduce(ring)
    found_owner = yield from ring.tell_lookup()
    expect(found_owner == ring.owner, f"the lookup found {found_owner}")
    yield from _explain_halving(ring)
    yield from _crash_and_repair(ring)
    text = "That is Chord: fingers make a lookup short, and successors make it right."
    yield ring.slide(text, *ring.ring())


def look_up(stage: Stage, sent: list[Sent]) -> Script:
    """Look up the guide's key at one node, and then let an open ring stabilize."""
    ring = _Ring(stage, sent)
    yield from ring.read_links()
    ring.asker = choose_actor(stage, unfit=[ring.owner])
    text = f"{ring.asker} wants the owner of key {ring.prefix(ring.key)}."
    yield ring.slide(text, *ring.ring())
    yield from ring.tell_lookup()
    if ring.is_closed():
        return
    for rounds in range(1, MAX_REPAIR_ROUNDS + 1):
        yield [node.maintain() for node in stage.alive]
        yield from ring.read_links()
        if ring.is_closed():
            text = (
                f"After {counted(rounds, 'round')} of stabilization the ring is closed."
            )
            break
    else:
        text = (
            f"After {MAX_REPAIR_ROUNDS} rounds of stabilization the ring is still open."
        )
    yield ring.slide(text, *ring.ring())


GUIDE = Guide(
    _script,
    {ASKER: "orange", OWNER: "green", KNOWS: "blue", REQUEST: "red", REPLY: "purple"},
    nodes=13,
    # The paper's period, in which the guide ends before any node maintains by itself
    options={
        "successors": 2,
        "stabilize_s": 30,
        "port": PORT,
        "converged": "inherited",
    },
    action=look_up,
    _listing=Listing(
        Chord,
        scenarios.CHORD,
        sentences.chord,
        sentences.explain_chord,
        idle_s=60,  # "periodic"
    ),
)
