"""The guide to Chord: a lookup along fingers, a crashed owner, and stabilization."""

from collections.abc import Iterable
from itertools import pairwise
from typing import NamedTuple

from p2pkit.core import Id
from p2pkit.core.description import Key, Look, Script, Stage, Trail, expect
from p2pkit.core.guide import Guide, Sent, Slide
from p2pkit.textbook.chord import (
    ID_BITS,
    Answer,
    Chord,
    FindSuccessor,
    GetLinks,
    Notify,
    distance,
    is_between,
)
from p2pkit.textbook.guides.wording import CRASHED, counted, listed

SHOWN_BITS = 6
POSITIONS = 2**SHOWN_BITS
SHIFT = ID_BITS - SHOWN_BITS

PORT = 15154
"""Ids are hashes of addresses. With this port nine nodes lie well apart, and their
first six bits give the same fingers as the whole ids."""

ASKER = "looks up the key"
OWNER = "owns the key"
KNOWS = "finger or successor"
REQUEST = "request"
REPLY = "reply"


class _Links(NamedTuple):
    """The ids that one node points to; `fingers` are those of the shown bits."""

    predecessor: int | None
    successors: list[int]
    fingers: list[int]


def _links(node: Chord) -> _Links:
    return _Links(
        int(node.predecessor.id) if node.predecessor else None,
        [int(one.id) for one in node.successors],
        [int(one.id) for one in node.fingers[SHIFT:]],
    )


class _ChordStory:
    """The state that the slides draw, and the parts of the guide."""

    def __init__(self, stage: Stage, sent: list[Sent]) -> None:
        self.stage = stage
        self.sent = sent
        self.nodes = {one.name: one for one in stage.alive}
        self.links: dict[str, _Links] = {}
        # Clear of the nodes, and at the ring's sides, where its label has room
        taken = {(x.id >> SHIFT) + near for x in stage.alive for near in (-1, 0, 1, 2)}
        free = [x for x in (*range(7, 26), *range(39, 58)) if x not in taken]
        self.position = stage.rng.choice(free)
        self.key = Id(self.position << SHIFT)
        self.asker = self.owner = ""

    def named(self, name: str) -> str:
        return f"{name} (id {self.nodes[name].id >> SHIFT})"

    def successor(self, name: str) -> str:
        return self.stage.name_of(self.links[name].successors[0])

    def known_to(self, name: str) -> list[str]:
        ids = dict.fromkeys([*self.links[name].successors, *self.links[name].fingers])
        return [self.stage.name_of(one) for one in ids]

    def best_hop(self, name: str) -> str | None:
        """Return the last node before the key among those that a node knows."""
        ids = {one: self.nodes[one].id for one in self.known_to(name)}
        before = [x for x in ids if is_between(ids[x], self.nodes[name].id, self.key)]
        return min(before, key=lambda x: distance(ids[x], self.key), default=None)

    def hops_from(self, name: str) -> int:
        peer = self.best_hop(name)
        return 0 if peer is None else 1 + self.hops_from(peer)

    def read_links(self) -> Script:
        alive = self.stage.alive
        found = yield [one.apply(_links) for one in alive]
        self.links = {one.name: x for one, x in zip(alive, found, strict=True)}

    def slide(self, text: str, *trails: Trail) -> Slide:
        colors = {self.asker: ASKER, self.owner: OWNER}
        key = Key(int(self.key), f"key {self.position}", "green")
        looks = {
            name: Look(
                colors.get(name, "gray"),
                f"id {node.id >> SHIFT}" if node.is_alive else CRASHED,
                keys=[key] * (name == self.owner),
            )
            for name, node in self.nodes.items()
        }
        return Slide(text, looks, trails)

    def ring(self, *but: str) -> list[Trail]:
        names = (one for one in self.links if one not in but)
        return [Trail((one, self.successor(one)), "", KNOWS) for one in names]

    def pointers(self, name: str, but: Iterable[str]) -> list[Trail]:
        peers = (one for one in self.known_to(name) if one not in but)
        return [Trail((name, peer), "", KNOWS) for peer in peers]

    def introduce(self) -> Script:
        yield from self.read_links()
        yield self.slide(
            f"The nodes sit on a ring of ids, shown here from 0 to {POSITIONS - 1}, "
            "and each points to the next one clockwise, its successor.",
            *self.ring(),
        )
        ids = {name: node.id for name, node in self.nodes.items()}
        self.owner = min(ids, key=lambda name: distance(self.key, ids[name]))
        yield self.slide(
            "A key belongs to the first node clockwise from it, so "
            f"{self.named(self.owner)} owns key {self.position}.",
            *self.ring(),
        )
        # The longest lookup, by a node that is not involved in the repair
        clockwise = sorted(ids, key=lambda name: distance(self.key, ids[name]))
        asker = self.asker = max(clockwise[2:], key=self.hops_from)
        fingers = dict.fromkeys(map(self.stage.name_of, self.links[asker].fingers))
        own = ids[asker] >> SHIFT
        starts = ((own + 2**bit) % POSITIONS for bit in range(SHOWN_BITS))
        yield self.slide(
            f"To skip ahead, {asker} keeps links called fingers: they go to the owners "
            f"of the keys {listed(starts)}, which lie 1, 2, 4, 8, 16 and 32 places "
            f"after its id {own}.",
            *(Trail((asker, peer), "", KNOWS) for peer in fingers),
        )

    def look_up(self) -> Script:
        """Return the nodes that a lookup asked, and the owner that it found."""
        start = len(self.sent)
        found = yield self.nodes[self.asker].lookup(self.key)
        asked = [
            one.target
            for one in self.sent[start:]
            if isinstance(one.message, FindSuccessor) and one.source == self.asker
        ]
        return asked, self.stage.name_of(found.address)

    def tell_lookup(self) -> Script:
        """Tell each request of a lookup; return the node before the key."""
        asker = self.asker
        key = self.position
        asked, found = yield from self.look_up()
        for before, peer in pairwise([asker, *asked]):
            expect(
                self.best_hop(before) == peer, f"{before} did not choose its best hop"
            )
            request = Trail((asker, peer), "", REQUEST)
            if before == asker:
                yield self.slide(
                    f"{asker} looks up key {key}: of its fingers and its next two "
                    f"successors, {self.named(peer)} gets closest to the key without "
                    f"passing it, so {asker} asks {peer}.",
                    *self.pointers(asker, but=[peer]),
                    request,
                )
                continue
            yield self.slide(
                f"Of the nodes that {before} points to, {self.named(peer)} gets "
                f"closest to key {key} without passing it, so {before} names {peer} in "
                "its reply.",
                *self.pointers(before, but=[asker]),
                Trail((before, asker), "", REPLY, dashed=True),
            )
            left = [
                (key - (self.nodes[x].id >> SHIFT)) % POSITIONS for x in (before, peer)
            ]
            yield self.slide(
                f"{peer} is closer to the key than {before}, at a distance of "
                f"{left[1]} instead of {left[0]}, so {asker} asks {peer} next.",
                request,
            )
        last = asked[-1]
        expect(found == self.successor(last) == self.owner, f"the lookup found {found}")
        yield self.slide(
            f"Key {key} lies between {self.named(last)} and its successor "
            f"{self.named(found)}, so {last} replies that {found} owns it, and the "
            "lookup ends.",
            Trail((last, found), "", KNOWS),
            Trail((last, asker), "", REPLY, dashed=True),
        )
        return last

    def maintain(self, name: str) -> Script:
        """Run a node's maintenance; return its messages as (type, source, target)."""
        start = len(self.sent)
        yield self.nodes[name].maintain()
        return [(type(x.message), x.source, x.target) for x in self.sent[start:]]

    def crash_and_repair(self, before: str) -> Script:
        victim = self.owner
        heir = self.successor(self.owner)
        yield self.nodes[victim].kill()
        self.owner = heir
        yield from self.read_links()
        yield self.slide(
            f"Now {victim} crashes, so key {self.position} falls to {heir}, but "
            f"{before} still points to {victim} and would give a wrong answer.",
            *self.ring(),
        )
        sent = yield from self.maintain(heir)
        expect((GetLinks, heir, victim) in sent, f"{heir} did not check {victim}")
        yield self.slide(
            f"Each node checks its predecessor periodically: {heir} gets no reply from "
            f"{victim}, so it forgets {victim}.",
            *self.ring(),
            Trail((heir, victim), "", REQUEST),
        )
        sent = yield from self.maintain(before)
        wanted = [
            (GetLinks, before, victim),
            (Answer, heir, before),
            (Notify, before, heir),
        ]
        expect(set(wanted) <= set(sent), f"{before} did not turn to {heir}")
        yield self.slide(
            f"Each node also checks its successor, which is called stabilization: "
            f"{before} gets no reply from {victim} either.",
            *self.ring(before),
            Trail((before, victim), "", REQUEST),
        )
        yield from self.read_links()
        is_accepted = self.links[heir].predecessor == self.nodes[before].id
        expect(is_accepted and self.successor(before) == heir, "the ring is still open")
        yield self.slide(
            f"{before} keeps a second successor for this case, so it turns to {heir}, "
            f"which accepts {before} as its predecessor.",
            *self.ring(before),
            Trail((before, heir), "", REQUEST),
        )
        asked, found = yield from self.look_up()
        expect(found == heir, f"the second lookup found {found}, not {heir}")
        yield self.slide(
            f"The ring is closed again, so the same lookup now finds {found}, after "
            f"{counted(len(asked), 'request')}.",
            *self.ring(),
            *(Trail((self.asker, peer), "", REQUEST) for peer in asked),
        )


def _script(stage: Stage, sent: list[Sent]) -> Script:
    story = _ChordStory(stage, sent)
    yield from story.introduce()
    before = yield from story.tell_lookup()
    yield from story.crash_and_repair(before)
    yield story.slide(
        "That is Chord: go to the known node that is closest before the key; fingers "
        "make a lookup short, and successors make it right.",
        *story.ring(),
    )


GUIDE = Guide(
    _script,
    {ASKER: "orange", OWNER: "green", KNOWS: "blue", REQUEST: "red", REPLY: "purple"},
    nodes=9,
    # The paper's period, in which the guide ends before any node maintains by itself
    options={"successors": 2, "stabilize_s": 30, "port": PORT},
)
