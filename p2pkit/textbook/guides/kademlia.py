"""The guide to Kademlia: a lookup, a crashed holder, and a new copy of the value."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import pairwise
from typing import Any, NamedTuple

from p2pkit.core import Contact, Id, P2PError, RequestTimeout
from p2pkit.core.description import Key, Look, Range, Script, Stage, Trail, expect
from p2pkit.core.guide import Guide, Listing, Question, Sent, Slide
from p2pkit.core.value_text import counted
from p2pkit.protocols.spread_drawing import is_a
from p2pkit.textbook.guides import scenarios, sentences
from p2pkit.textbook.guides.roles import all_nodes, choose_actor, note_action
from p2pkit.textbook.guides.wording import listed, shown_bits
from p2pkit.textbook.kademlia import (
    ID_BITS,
    Kademlia,
    by_distance,
    contact_at,
    hash_of,
)

MIN_SHOWN_BITS = 4

PORT = 4212
"""Ids are hashes of addresses. With this port 14 nodes differ in their first four bits,
so those bits alone order them by distance."""

MAX_VALUES = 100
"""Tries to find a value that takes three requests."""

ASKER = "looks up the key"
KNOWN = "known to that node"
HOLDS = "holds the value"
REQUEST = "request"
REPLY = "reply"

RULE = "It asks the blue node with the least d that it has not asked yet."


class _Exchange(NamedTuple):
    request: Sent
    reply: Sent | None


def next_to_ask(distances: dict[str, int], asked: Iterable[str]) -> str | None:
    """Return the node that a lookup asks next, given the known nodes' distances.

    Examples
    --------
    >>> next_to_ask({"n01": 6, "n02": 2, "n03": 3}, asked=["n02"])
    'n03'
    """
    left = distances.keys() - set(asked)
    return min(left, key=distances.__getitem__, default=None)


def _contacts(node: Kademlia) -> list[int]:
    return [int(contact.id) for bucket in node.buckets for contact in bucket]


def _holds(node: Kademlia, key: Id) -> bool:
    return key in node.values


def _keep_farthest(node: Kademlia, contacts: list[Contact], key: Id) -> None:
    """Fill each bucket with those nodes of its range that are farthest from a key.

    Any k nodes of its range make a correct bucket. These are the worst case, in which
    each request gains only one bit; with luck, so small an overlay needs one request.
    """
    for bucket in node.buckets:
        bucket.clear()
    for contact in reversed(by_distance(contacts, key)):
        bucket = node.buckets[(contact.id ^ node.ctx.me.id).bit_length() - 1]
        if contact != node.ctx.me and len(bucket) < node.config.k:
            bucket.append(contact)


class _Lookups:
    """The picture of one value's lookups, and their narration."""

    def __init__(self, stage: Stage, sent: list[Sent], value: bytes) -> None:
        self.stage = stage
        self.sent = sent
        self.nodes = all_nodes(stage)
        self.value = value
        self.key = hash_of(value)
        self.bits = shown_bits([seat.id for seat in stage.seats], MIN_SHOWN_BITS)
        self.holders: list[str] = []
        self.asker = ""
        self.known: list[str] = []
        self.asked: list[str] = []
        self.is_strict = False  # whether a request against the rule is an error

    def prefix(self, number: int) -> int:
        return number >> (ID_BITS - self.bits)

    def binary(self, number: int) -> str:
        return f"{self.prefix(number):0{self.bits}b}"

    def distance(self, name: str) -> int:
        return self.prefix(self.nodes[name].id ^ self.key)

    def closest_first(self, names: Iterable[str]) -> list[str]:
        return sorted(names, key=self.distance)

    # The picture.

    def slide(self, text: str, ranges: Sequence[Range] = (), **parts: Any) -> Slide:
        key = Key(int(self.key), f"key {self.binary(self.key)}", "green")
        colors = dict.fromkeys(self.known, KNOWN) | {self.asker: ASKER}
        looks = {
            name: Look(
                colors.get(name, "gray"),
                f"{self.binary(node.id)}\nd = {self.distance(name)}",
                rings=[HOLDS] * (name in self.holders),
                keys=[key],
                ranges=(ranges or self.narrowed()) if name == self.asker else (),
            )
            for name, node in self.nodes.items()
        }
        parts.setdefault("trails", self.requests())
        return Slide(text, looks, **parts)

    def requests(self) -> list[Trail]:
        numbered = enumerate(self.asked, 1)
        return [Trail((self.asker, peer), str(i), REQUEST) for i, peer in numbered]

    def subtree(self, inside: int, height: int, label: str, hue: str) -> Range:
        first = self.prefix(inside) >> height << height
        return Range(
            first / 2**self.bits, (first + 2**height) / 2**self.bits, label, hue
        )

    def buckets(self) -> list[Range]:
        own = self.nodes[self.asker].id
        return [
            self.subtree(own ^ 1 << (ID_BITS - self.bits + x), x, "bucket", "blue")
            for x in reversed(range(self.bits))
        ]

    def narrowed(self) -> list[Range]:
        """Return the subtrees around the key that the requests have reached."""
        heights = {max(self.distance(peer).bit_length(), 1) for peer in self.asked}
        return [
            self.subtree(self.key, height, f"d < {2**height}", "green")
            for height in sorted(heights - {self.bits}, reverse=True)
        ]

    # The nodes' state.

    def read_holders(self) -> Script:
        alive = self.stage.alive
        held = yield [node.apply(_holds, self.key) for node in alive]
        names = (node.name for node, holds in zip(alive, held, strict=True) if holds)
        self.holders = self.closest_first(names)

    def prepare(self, asker: str) -> Script:
        """Read what a node knows before its lookup."""
        self.asker = asker
        self.asked = []
        ids = yield self.nodes[asker].apply(_contacts)
        self.known = [self.stage.name_of(node_id) for node_id in ids]

    def run_lookup(self) -> Script:
        """Fetch the value; return each request with its reply."""
        start = len(self.sent)
        note_action(self.stage, self.asker)
        with suppress(RequestTimeout):  # no peer answered, which the slides show
            yield self.nodes[self.asker].get(self.key)
        sent = self.sent[start:]
        replies = {
            (packet.source, packet.message.tid): packet
            for packet in sent
            if is_a(packet.message, "Answer") and packet.target == self.asker
        }
        return [
            _Exchange(packet, replies.get((packet.target, packet.message.tid)))
            for packet in sent
            if is_a(packet.message, "FindValue") and packet.source == self.asker
        ]

    # The narration.

    def tell_request(self, request: Sent) -> Iterator[Slide]:
        asker = self.asker
        peer = request.target
        distances = {name: self.distance(name) for name in self.known}
        is_by_rule = next_to_ask(distances, self.asked) == peer
        failure = f"{asker} asked {peer}, not the closest node"
        expect(is_by_rule or not self.is_strict, failure)
        if is_by_rule and self.nodes[peer].is_alive:
            when = "next" if self.asked else "first"
            text = f"Your turn: which node does {asker} ask {when}?"
            yield self.slide(text, question=Question(peer, RULE))
        reason = ""
        if is_by_rule:
            reason = ", the closest one left" if self.asked else ", its closest contact"
        self.asked.append(peer)
        *earlier, arrow = self.requests()
        text = f"{asker} asks {peer}{reason}: d = {self.distance(peer)}."
        yield self.slide(text, trails=earlier, messages=[arrow], sent=[request])

    def tell_reply(self, peer: str, reply: Sent | None) -> Slide:
        if reply is None:
            return self.slide(f"{peer} does not reply, so the request times out.")
        named = map(self.stage.name_of, reply.message.peers)
        self.known += [name for name in named if name not in (*self.known, self.asker)]
        text = sentences.explain_kademlia(
            peer, self.asker, reply.message, self.stage.name_of
        )
        if reply.message.value is not None:
            text = f"{text[:-1]}, after {counted(len(self.asked), 'request')}."
        arrow = Trail((peer, self.asker), "", REPLY, dashed=True)
        return self.slide(text, messages=[arrow], sent=[reply])

    def tell(self, exchanges: Sequence[_Exchange]) -> Iterator[Slide]:
        for request, reply in exchanges:
            yield from self.tell_request(request)
            yield self.tell_reply(request.target, reply)
        replies = [reply.message for _, reply in exchanges if reply]
        if all(answer.value is None for answer in replies):
            yield self.slide(
                f"No closer node is left to ask, so {self.asker} gives up."
            )

    def tell_repair(self) -> Script:
        holder = self.holders[0]
        before = self.holders
        start = len(self.sent)
        self.asker = ""
        self.known = []
        self.asked = []
        yield self.slide(
            "To replace lost copies, each holder repeats its store hourly."
        )
        yield self.nodes[holder].maintain()
        yield from self.read_holders()
        new = [name for name in self.holders if name not in before]
        stores = [
            packet for packet in self.sent[start:] if is_a(packet.message, "Store")
        ]
        stores = [store for store in stores if store.target in new]
        yield self.slide(
            f"{holder} looks up the key, and sends a new copy to {listed(new)}.",
            messages=[Trail((holder, store.target), "", REQUEST) for store in stores],
            sent=stores,
        )


def _choose_value(stage: Stage, sent: list[Sent]) -> _Lookups:
    """Return the story of a value with nodes at each of the distances from 0 to 3."""
    for _ in range(MAX_VALUES):
        story = _Lookups(stage, sent, stage.rng.randbytes(8))
        if {0, 1, 2, 3} <= set(map(story.distance, story.nodes)):
            stage.memory["value"] = story.value
            return story
    reason = f"none of {MAX_VALUES} keys has four nodes close by: use the port {PORT}"
    raise P2PError(reason)


def _introduce(story: _Lookups) -> Script:
    nodes = story.nodes
    ranked = story.closest_first(nodes)
    key = story.binary(story.key)
    ids = {name: Look("gray", story.binary(node.id)) for name, node in nodes.items()}
    yield Slide("Each node has an id: its path from the root of this tree.", ids)
    keys = story.slide("").looks[ranked[0]].keys
    keyed = {name: look._replace(keys=keys) for name, look in ids.items()}
    yield Slide(f"A value has an id too, called its key: here {key}.", keyed)
    example = nodes[ranked[3]]
    formula = f"{story.binary(example.id)} XOR {key}"
    result = f"{story.binary(example.id ^ story.key)} = {story.distance(example.name)}"
    yield story.slide(f"Distance is XOR: {example} has d = {formula} = {result}.")
    contacts = [contact_at(node.address) for node in nodes.values()]
    yield [node.apply(_keep_farthest, contacts, story.key) for node in nodes.values()]
    yield nodes[ranked[0]].put(story.value)
    yield from story.read_holders()
    expect(story.holders == ranked[:2], f"the value went to {listed(story.holders)}")
    yield story.slide(
        f"The k = 2 closest nodes, {listed(ranked[:2])}, store the value."
    )
    yield from story.prepare(story.stage.rng.choice(ranked[-2:]))
    yield story.slide(f"{story.asker} wants the value, but knows only the blue nodes.")
    yield story.slide(
        "It keeps a bucket of at most 2 contacts for each marked subtree.",
        story.buckets(),
    )


def _explain_halving(story: _Lookups) -> Iterator[Slide]:
    distances = [story.distance(name) for name in (story.asker, *story.asked)]
    is_halved = all(2 * after <= before for before, after in pairwise(distances))
    expect(is_halved, f"the distances {distances} did not halve")
    falling = " → ".join(map(str, distances))
    yield story.slide(f"Each request at least halved the distance: {falling}.")
    yield story.slide("Each node had a bucket for the half in which the key lies.")
    yield from map(story.slide, sentences.WHY_LOG_N)


def _script(stage: Stage, sent: list[Sent]) -> Script:
    story = _choose_value(stage, sent)
    story.is_strict = True
    yield from _introduce(story)
    yield from story.tell((yield from story.run_lookup()))
    victim = story.asked[-1]
    expect(victim in story.holders, "the lookup did not find the value")
    yield from _explain_halving(story)

    met = story.known
    yield from story.prepare(story.asker)
    expect(set(story.known) < set(met), f"{story.asker} has kept every node")
    yield story.slide(
        f"{story.asker} forgets the nodes that it has learned: their bucket is full."
    )
    yield story.nodes[victim].kill()
    yield from story.read_holders()
    yield story.slide(f"Now {victim} crashes, and no node is told.")
    exchanges = yield from story.run_lookup()
    known = [exchange.request.target for exchange in exchanges].index(victim)
    for request, reply in exchanges[:known]:
        story.asked.append(request.target)
        story.tell_reply(request.target, reply)
    yield story.slide(
        f"{story.asker} looks it up again, and asks {listed(story.asked)} first.",
        trails=[],
        messages=story.requests(),
        sent=[exchange.request for exchange in exchanges[:known]],
    )
    yield from story.tell(exchanges[known:])
    yield from story.tell_repair()
    yield from story.prepare(stage.memory["actor"])
    yield story.slide(
        "That is Kademlia: ask the closest node you know for closer ones."
    )


def look_up(stage: Stage, sent: list[Sent]) -> Script:
    """Fetch the guide's value at one node, and replace the copies that are lost."""
    story = _Lookups(stage, sent, stage.memory.get("value", b"hello"))
    yield from story.read_holders()
    yield from story.prepare(choose_actor(stage, unfit=story.holders))
    asker = story.asker
    if asker in story.holders:
        yield story.slide(f"{asker} holds the value itself, so it asks no node.")
        return
    yield story.slide(f"{asker} wants the value, and knows the blue nodes.")
    yield from story.tell((yield from story.run_lookup()))
    if not story.holders:
        with suppress(RequestTimeout):
            yield story.nodes[asker].put(story.value)
        yield from story.read_holders()
        holders = listed(story.holders)
        yield story.slide(f"No copy was left; {asker} stores a new one at {holders}.")
    elif len(story.holders) < min(stage.config.k, len(stage.alive)):
        yield from story.tell_repair()


GUIDE = Guide(
    _script,
    {ASKER: "orange", KNOWN: "blue", HOLDS: "green", REQUEST: "red", REPLY: "purple"},
    nodes=14,
    options={"k": 2, "alpha": 1, "port": PORT, "converged": "inherited"},
    action=look_up,
    _listing=Listing(
        Kademlia,
        scenarios.KADEMLIA,
        sentences.kademlia,
        sentences.explain_kademlia,
        idle_s=3600,  # "hourly"
    ),
)
