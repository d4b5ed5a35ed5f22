"""The guide to Kademlia: a lookup, a crashed holder, and a new copy of the value."""

from collections.abc import Iterable, Iterator, Sequence

from p2pkit.core.description import (
    Actor,
    Key,
    Look,
    Range,
    Script,
    Stage,
    Trail,
    expect,
)
from p2pkit.core.guide import Guide, Sent, Slide
from p2pkit.textbook.guides.wording import CRASHED, counted, listed
from p2pkit.textbook.kademlia import (
    ID_BITS,
    Answer,
    FindValue,
    Kademlia,
    Store,
    hash_of,
)

SHOWN_BITS = 4

PORT = 2085
"""Ids are hashes of addresses. With this port they differ in their first four bits, so
those bits alone order the nodes by distance."""

MAX_VALUES = 100
"""Tries to find a value that takes several hops."""

ASKER = "looks up the key"
KNOWN = "known to that node"
HOLDS = "holds the value"
REQUEST = "request"
REPLY = "reply"


def _prefix(node_id: int) -> int:
    return node_id >> (ID_BITS - SHOWN_BITS)


def _bits(number: int) -> str:
    return f"{number:0{SHOWN_BITS}b}"


def _contacts(node: Kademlia) -> list[int]:
    return [int(one.id) for bucket in node.buckets for one in bucket]


def _keys(node: Kademlia) -> list[int]:
    return list(map(int, node.values))


class _KademliaStory:
    """The state that the slides draw, and the parts of the guide."""

    def __init__(self, stage: Stage, sent: list[Sent]) -> None:
        self.stage = stage
        self.sent = sent
        self.nodes = {one.name: one for one in stage.alive}
        self.value = b""
        self.key = hash_of(b"")
        self.holders: list[str] = []
        self.asker = ""
        self.known: list[str] = []

    def distance(self, name: str) -> int:
        return _prefix(self.nodes[name].id ^ self.key)

    def closest_first(self, names: Iterable[str]) -> list[str]:
        return sorted(names, key=lambda name: self.nodes[name].id ^ self.key)

    def slide(self, text: str, *trails: Trail, ranges: Sequence[Range] = ()) -> Slide:
        key = Key(int(self.key), f"key {_bits(_prefix(self.key))}", "green")
        looks = {}
        for name, node in self.nodes.items():
            last_line = f"d = {self.distance(name)}" if node.is_alive else CRASHED
            holds = name in self.holders and node.is_alive
            looks[name] = Look(
                self.color(name),
                f"{_bits(_prefix(node.id))}\n{last_line}",
                rings=[HOLDS] * holds,
                keys=[key] * (holds or not self.holders),
                ranges=ranges if name == self.asker else (),
            )
        return Slide(text, looks, trails)

    def color(self, name: str) -> str:
        if name == self.asker:
            return ASKER
        return KNOWN if name in self.known else "gray"

    def read_holders(self) -> Script:
        alive = self.stage.alive
        stored = yield [one.apply(_keys) for one in alive]
        pairs = zip(alive, stored, strict=True)
        self.holders = self.closest_first(
            [x.name for x, keys in pairs if self.key in keys]
        )

    def contacts_of(self, node: Actor) -> Script:
        return [self.stage.name_of(one) for one in (yield node.apply(_contacts))]

    def choose_value(self) -> Script:
        """Choose a value of whose holders some node knows none, for several hops."""
        nodes = list(self.nodes.values())
        contacts = yield [one.apply(_contacts) for one in nodes]
        tables = [{one.id, *ids} for one, ids in zip(nodes, contacts, strict=True)]
        for _ in range(MAX_VALUES):
            self.value = self.stage.rng.randbytes(8)
            self.key = hash_of(self.value)
            holders = [self.nodes[x].id for x in self.closest_first(self.nodes)[:2]]
            if any(table.isdisjoint(holders) for table in tables):
                return

    def introduce(self) -> Script:
        yield Slide(
            "Every node has an id, shown here by its first four bits, so the nodes are "
            "the leaves of a binary tree.",
            {k: Look("gray", _bits(_prefix(x.id))) for k, x in self.nodes.items()},
        )
        ranked = self.closest_first(self.nodes)
        key = _bits(_prefix(self.key))
        example = ranked[2]
        own = _bits(_prefix(self.nodes[example].id))
        distance = self.distance(example)
        yield self.slide(
            f"A value has a key, here {key}, and a node's distance d to it is the "
            f"XOR of id and key: for {example}, {own} "
            f"XOR {key} = {_bits(distance)}, which is {distance}."
        )
        yield self.nodes[ranked[0]].put(self.value)
        yield from self.read_holders()
        expect(self.holders == ranked[:2], f"the value went to {listed(self.holders)}")
        yield self.slide(
            "A value is stored at the k = 2 nodes that are closest to its key, so "
            f"{listed(self.holders)} hold this one."
        )

    def choose_asker(self) -> Script:
        """Choose the node whose best contact is farthest, so that it needs help."""
        best = {}
        for name in self.closest_first(self.nodes)[len(self.holders) :]:
            contacts = yield from self.contacts_of(self.nodes[name])
            best[name] = min(map(self.distance, contacts)), self.distance(name)
        self.asker = max(best, key=best.__getitem__)
        self.known = yield from self.contacts_of(self.nodes[self.asker])
        yield self.slide(
            f"{self.asker} wants the value, but knows only the {len(self.known)} blue "
            "nodes: for each marked subtree, it keeps a bucket of at most k = 2 "
            "contacts.",
            ranges=list(self.buckets()),
        )

    def buckets(self) -> Iterator[Range]:
        own = self.nodes[self.asker].id
        for bits in range(1, SHOWN_BITS + 1):
            first = (own >> (ID_BITS - bits)) ^ 1
            yield Range(first / 2**bits, (first + 1) / 2**bits, "bucket", "blue")

    def look_up(self, tell_from: str = "") -> Script:
        """Fetch the value, and return the node that had it.

        The slides begin with the request to `tell_from`, or else with the first.
        """
        asker = self.asker
        start = len(self.sent)
        self.known = yield from self.contacts_of(self.nodes[asker])
        yield self.nodes[asker].get(self.key)
        sent = self.sent[start:]
        answers = {
            (one.source, one.message.tid): one.message
            for one in sent
            if isinstance(one.message, Answer) and one.target == asker
        }
        asked: list[str] = []
        for request in (one for one in sent if isinstance(one.message, FindValue)):
            peer = request.target
            slides = [self.request_slide(peer, asked, is_again=peer == tell_from)]
            asked.append(peer)
            answer = answers.get((peer, request.message.tid))
            slides.append(self.answer_slide(peer, answer, len(asked)))
            if not tell_from or tell_from in asked:
                yield from slides
            if answer is not None and answer.value is not None:
                return peer
        yield self.slide(
            f"The two closest live nodes that {asker} has heard of lack the value, so "
            "it gives up."
        )
        return None

    def request_slide(self, peer: str, asked: list[str], *, is_again: bool) -> Slide:
        left = self.closest_first([one for one in self.known if one not in asked])
        expect(left[:1] == [peer], f"{self.asker} asked {peer}, not the closest node")
        which = f"{peer} (d = {self.distance(peer)})"
        asker = self.asker
        if is_again:
            route = f"through {listed(asked)} " if asked else ""
            text = (
                f"{asker} looks up the key again, and the same rule leads it {route}to "
                f"{which}, so it asks {peer} for the value."
            )
        elif asked:
            text = (
                f"{which} is now the closest node that {asker} knows and has not "
                f"asked, so {asker} asks it next."
            )
        else:
            text = (
                f"{which} is the closest node that {asker} knows, so {asker} asks it "
                "for the value."
            )
        untold = asked if is_again else []
        return self.slide(
            text, *(Trail((asker, x), "", REQUEST) for x in [*untold, peer])
        )

    def answer_slide(self, peer: str, answer: Answer | None, requests: int) -> Slide:
        asker = self.asker
        if answer is None:
            self.known.remove(peer)
            return self.slide(
                f"{peer} does not reply, so the request times out and {asker} drops "
                f"{peer} from this lookup.",
                Trail((asker, peer), "", "gray"),
            )
        if answer.value is not None:
            text = (
                f"{peer} holds the value, so it returns it, and the lookup ends after "
                f"{counted(requests, 'request')}."
            )
        else:
            named = [self.stage.name_of(one) for one in answer.peers]
            self.known += [one for one in named if one not in (*self.known, asker)]
            text = (
                f"{peer} lacks the value, so it replies with the closest nodes that it "
                f"knows: {listed(f'{x} (d = {self.distance(x)})' for x in named)}."
            )
        return self.slide(text, Trail((peer, asker), "", REPLY, dashed=True))

    def crash(self, victim: str) -> Script:
        yield self.nodes[victim].kill()
        self.known = yield from self.contacts_of(self.nodes[self.asker])
        yield from self.read_holders()
        yield self.slide(
            f"Now {victim} crashes, and since no node is told, it stays in the buckets "
            "of the others."
        )

    def repair(self) -> Script:
        [holder] = self.holders
        start = len(self.sent)
        yield self.nodes[holder].maintain()
        yield from self.read_holders()
        stores = [x.target for x in self.sent[start:] if isinstance(x.message, Store)]
        self.asker = ""
        self.known = []
        yield self.slide(
            "To replace lost copies, each holder repeats its store once an hour: "
            f"{holder} looks up the key, finds {listed(stores)} as the closest other "
            "live node, and sends it the value.",
            *(Trail((holder, one), "", REQUEST) for one in stores),
        )


def _script(stage: Stage, sent: list[Sent]) -> Script:
    story = _KademliaStory(stage, sent)
    yield from story.choose_value()
    yield from story.introduce()
    yield from story.choose_asker()
    holder = yield from story.look_up()
    expect(holder, "the lookup did not find the value")
    yield from story.crash(holder)
    yield from story.look_up(tell_from=holder)
    yield from story.repair()
    yield story.slide(
        "That is Kademlia: ask the closest node that you know for closer ones, and "
        "keep k copies so that one crash loses nothing."
    )


GUIDE = Guide(
    _script,
    {ASKER: "orange", KNOWN: "blue", HOLDS: "green", REQUEST: "red", REPLY: "purple"},
    options={"k": 2, "alpha": 1, "port": PORT},
)
