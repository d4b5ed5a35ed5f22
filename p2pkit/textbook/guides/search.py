"""The guides to flooding and to random walks, which search the same small overlay."""

from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import groupby

from p2pkit.core import Heard
from p2pkit.core.description import Look, Script, Stage, Trail, expect
from p2pkit.core.guide import Guide, Sent, Slide
from p2pkit.textbook import flooding, random_walk
from p2pkit.textbook.guides.wording import CRASHED, counted, listed

POSITIONS = (
    (-1.0, 0.0), (-0.66, -0.42), (-0.66, 0.42), (-0.33, 0.0), (0.0, -0.42),
    (0.0, 0.42), (0.33, 0.0), (0.66, -0.42), (0.66, 0.42), (1.0, 0.0),
)  # fmt: skip
LINKS = (
    (0, 1), (0, 2), (0, 3), (1, 3), (1, 4), (2, 3), (2, 5), (3, 5), (4, 6), (4, 7),
    (5, 6), (6, 7), (6, 8), (7, 9), (8, 9), (5, 8),
)  # fmt: skip
"""No links cross, and no single crash disconnects the overlay."""

FILE = "birch"

WAIT_S = 30
"""Time for some hundred steps, so that only a lost walker makes a search fail."""

MAX_TOLD_STEPS = 5
"""Later steps of a walker share one slide."""

SEARCHER = "searches"
HOLDER = "has the file"
REACHED = "has seen the query"
QUERY = "query"
WALKER = "walker"
HIT = "hit"


def _neighbors(index: int) -> list[int]:
    return [b if a == index else a for a, b in LINKS if index in (a, b)]


def _hops(start: int, end: int, without: int | None = None) -> int:
    """Return the length of the shortest path that avoids a node."""
    reached = {start}
    hops = 0
    while end not in reached:
        reached |= {
            peer for one in reached for peer in _neighbors(one) if peer != without
        }
        hops += 1
    return hops


class _Search:
    """The roles in a search, and its picture."""

    def __init__(
        self, stage: Stage, sent: list[Sent], searcher: int, holder: int
    ) -> None:
        self.stage = stage
        self.sent = sent
        self.nodes = {one.name: one for one in stage.alive}
        self.searcher = stage[searcher].name
        self.holder = stage[holder].name
        self.reached: dict[str, str] = {}  # the badge of each node that saw the query

    def slide(self, text: str, trails: Iterable[Trail] = ()) -> Slide:
        colors = dict.fromkeys(self.reached, REACHED)
        colors |= {self.searcher: SEARCHER, self.holder: HOLDER}
        looks = {
            name: Look(
                colors.get(name, "gray"),
                self.reached.get(name, "") if node.is_alive else CRASHED,
                position=POSITIONS[node.index],
            )
            for name, node in self.nodes.items()
        }
        return Slide(text, looks, list(trails))

    def introduce(self) -> Script:
        yield self.nodes[self.holder].share(FILE)
        yield self.slide(
            f"{self.searcher} wants a file that {self.holder} has, but there is no "
            "index, and each node knows only the neighbors that it has a link to."
        )

    def search(self, **limits: float) -> Script:
        """Search until no more is sent; return the hits and the messages."""
        start = len(self.sent)
        self.reached = {}
        hits = yield self.nodes[self.searcher].search(FILE, **limits)
        yield 1.0
        return hits, self.sent[start:]


def _of_type(sent: Iterable[Sent], kind: type) -> list[Sent]:
    return [one for one in sent if isinstance(one.message, kind)]


def _arrows(
    sent: Iterable[Sent], color: str, label: str = "", *, dashed: bool = False
) -> list[Trail]:
    pairs = dict.fromkeys((one.source, one.target) for one in sent)
    return [Trail(pair, label, color, dashed) for pair in pairs]


# Flooding.


class _Flood(_Search):
    def flood(self, ttl: int) -> Script:
        """Return the queries by hop, the hit's messages, and who told whom first."""
        _, sent = yield from self.search(ttl=ttl)
        queries = _of_type(sent, flooding.Query)
        waves = [list(x) for _, x in groupby(queries, lambda one: one.message.hops)]
        first_from = {
            name: self.stage.name_of(heard.sender)
            for name, heard in self.stage.events(Heard)
            if heard.what == queries[0].message.id and heard.sender is not None
        }
        self.reached = {self.searcher: f"TTL {ttl}"}
        return waves, _of_type(sent, flooding.QueryHit), first_from

    def arrive(self, wave: list[Sent], first_from: Mapping[str, str]) -> list[Sent]:
        """Mark the nodes that a wave reaches first; return the copies they drop."""
        copies = []
        for one in wave:
            if first_from.get(one.target) == one.source:
                self.reached[one.target] = f"TTL {one.message.ttl - one.message.hops}"
            elif self.nodes[one.target].is_alive:
                copies.append(one)
        return copies

    def succeed(self) -> Script:
        """Tell a flood with a TTL of 2; return the node that relayed the hit."""
        searcher = self.searcher
        holder = self.holder
        (first, second), hits, first_from = yield from self.flood(2)
        self.arrive(first, first_from)
        near = listed(one.target for one in first)
        yield self.slide(
            f"{searcher} cannot know the way, so it sends a query to all its "
            "neighbors, with a time to live (TTL) of 2 that falls by one on each hop.",
            _arrows(first, QUERY),
        )
        copies = self.arrive(second, first_from)
        yield self.slide(
            f"The query is new to {near} and has TTL left, so each forwards it to all "
            "its neighbors except the sender.",
            _arrows(second, QUERY),
        )
        if copies:
            receivers = sorted({one.target for one in copies})
            yield self.slide(
                "A node drops a query that it has already seen, so "
                f"{len(copies)} of those {len(second)} messages, shown here, to "
                f"{listed(receivers)}, {'are' if copies[1:] else 'is'} wasted.",
                _arrows(copies, QUERY),
            )
        if missed := [name for name in self.nodes if name not in self.reached]:
            yield self.slide(
                "The TTL is now 0, so no node forwards the query again, and it never "
                f"reaches {listed(missed)}."
            )
        expect(len(hits) == 2, f"the hit took {counted(len(hits), 'hop')}, not 2")
        relay = hits[0].target
        yield self.slide(
            f"{holder} has the file, so it sends a hit back the way that the query "
            f"came: to {relay}, which remembers that it got the query from {searcher}.",
            _arrows(hits, HIT, dashed=True),
        )
        return relay

    def flood_at_once(self, ttl: int) -> Script:
        """Return all queries of a flood and the messages of its hit."""
        waves, hits, first_from = yield from self.flood(ttl)
        queries = [one for wave in waves for one in wave]
        self.arrive(queries, first_from)
        return queries, hits

    def fail_and_repair(self, relay: str) -> Script:
        searcher = self.searcher
        holder = self.holder
        yield self.nodes[relay].kill()
        self.reached = {}
        yield self.slide(
            f"Now {relay} crashes, which breaks the only path of 2 hops from "
            f"{searcher} to {holder}."
        )
        few, hits = yield from self.flood_at_once(2)
        expect(not hits, "the flood found the file despite the crash")
        yield self.slide(
            f"The same search now fails, because {relay} forwards nothing and the TTL "
            "runs out on every other path.",
            _arrows(few, QUERY),
        )
        many, hits = yield from self.flood_at_once(3)
        expect(hits, "a TTL of 3 did not find the file")
        yield self.slide(
            f"{searcher} gets no hit, so it searches again with a TTL of 3, which "
            f"reaches {holder} but costs {len(many)} queries instead of {len(few)}.",
            _arrows(many, QUERY),
        )
        yield self.slide(
            "A flood tries every path, so it has found a way around the crash, and the "
            f"hit returns through {listed(one.target for one in hits[:-1])}.",
            _arrows(hits, HIT, dashed=True),
        )


def _flood_script(stage: Stage, sent: list[Sent]) -> Script:
    # Two hops apart, and three once the node between them has crashed
    pairs = [
        (searcher, holder)
        for searcher in range(len(POSITIONS))
        for relay in _neighbors(searcher)
        for holder in _neighbors(relay)
        if _hops(searcher, holder, without=relay) == 3
    ]
    story = _Flood(stage, sent, *stage.rng.choice(pairs))
    yield from story.introduce()
    relay = yield from story.succeed()
    yield from story.fail_and_repair(relay)
    yield story.slide(
        "That is flooding: forward each new query to all other neighbors until its TTL "
        "runs out; a larger TTL finds more and costs more messages."
    )


FLOODING = Guide(
    _flood_script,
    {SEARCHER: "orange", HOLDER: "green", REACHED: "blue", QUERY: "red", HIT: "purple"},
    options={"topology": LINKS},
    edges=("link",),
)

# Random walks.


class _Walk(_Search):
    def visit(self, steps: Iterable[Sent]) -> None:
        self.reached |= {one.target: f"step {one.message.hops}" for one in steps}

    def tell_step(self, step: Sent, came_from: str | None) -> str:
        source, target = step.source, step.target
        choices = len(_neighbors(self.nodes[source].index))
        picks = f"one of its {choices} neighbors at random"
        if came_from is None:
            return f"{source} sends a single query, a walker, to {picks}: {target}."
        text = f"{source} lacks the file, so it passes the walker to {picks}: {target}"
        if target == came_from:
            return f"{text}, although it has just come from there."
        if target in self.reached:
            return f"{text}, although it has been there before."
        return f"{text}."

    def succeed(self) -> Script:
        searcher = self.searcher
        holder = self.holder
        hits, sent = yield from self.search(walkers=1, wait_s=WAIT_S)
        expect(hits, f"the walker did not find the file within {WAIT_S} s")
        steps = _of_type(sent, random_walk.Query)
        checks = _of_type(sent, random_walk.Check)
        told = steps[:MAX_TOLD_STEPS]
        rest = steps[MAX_TOLD_STEPS:]
        for index, step in enumerate(told):
            text = self.tell_step(step, told[index - 1].source if index else None)
            self.visit([step])
            trail = _arrows(told[:index], "gray")
            yield self.slide(text, [*trail, *_arrows([step], WALKER)])
            is_due = step.message.hops == random_walk.CHECK_EVERY
            if is_due and checks and checks[0].source == step.target:
                yield self.slide(
                    "A walker must not run forever, so after every fourth step its "
                    f"node asks {searcher} whether to go on, and {searcher}, which has "
                    "no hit yet, says yes.",
                    [Trail((step.target, searcher), "go on?", "gray", dashed=True)],
                )
        if rest:
            self.visit(rest)
            yield self.slide(
                "Nothing steers the walker toward the file, so it takes "
                f"{counted(len(rest), 'more random step')} to reach {holder}.",
                _arrows(rest, WALKER),
            )
        yield self.slide(
            f"{holder} has the file, so the walk ends after {len(steps)} steps, and "
            f"{holder} sends a hit straight to {searcher}.",
            _arrows(_of_type(sent, random_walk.QueryHit), HIT, dashed=True),
        )

    def fail(self) -> Script:
        """Crash the node that a walker is on its way to; return its name."""
        searcher = self.searcher
        start = len(self.sent)
        self.reached = {}
        yield self.nodes[searcher].apply(_begin_search)
        yield 0.01  # less than a link's latency
        [step] = self.sent[start:]
        yield self.slide(
            f"In a second search, {searcher} picks {step.target} at random for the "
            "walker's first step.",
            _arrows([step], WALKER),
        )
        yield self.nodes[step.target].kill()
        yield WAIT_S
        expect(self.sent[start:] == [step], "the walker survived the crash")
        yield self.slide(
            f"{step.target} crashes before it can pass the walker on, and it was the "
            "only walker, so the search times out without a hit.",
            _arrows([step], WALKER, "lost"),
        )
        return step.target

    def repair(self, victim: str, walkers: int = 4) -> Script:
        searcher = self.searcher
        hits, sent = yield from self.search(walkers=walkers, wait_s=WAIT_S)
        steps = _of_type(sent, random_walk.Query)
        first = [one for one in steps if one.message.hops == 1]
        self.visit(first)
        yield self.slide(
            f"So that one loss does not end the search, {searcher} now sends "
            f"{walkers} walkers, and picks a random neighbor for each.",
            (
                Trail((searcher, peer), f"\N{MULTIPLICATION SIGN}{count}", WALKER)
                for peer, count in Counter(one.target for one in first).items()
            ),
        )
        if hits:
            yield self.winner_slide(steps, victim)
            return
        lost = sum(one.target == victim for one in steps)
        expect(lost == walkers, f"{walkers - lost} walkers found nothing")
        self.reached = dict.fromkeys((one.target for one in steps), "")
        yield self.slide(
            f"By chance, all {walkers} walkers step onto {victim} before they find the "
            "file, so this search fails too.",
            _arrows(steps, WALKER),
        )
        yield from self.repair(victim, 2 * walkers)

    def winner_slide(self, steps: list[Sent], victim: str) -> Slide:
        path = [next(one for one in steps if one.target == self.holder)]
        while (hops := path[0].message.hops - 1) > 0:
            earlier = (x for x in steps if x.message.hops == hops)
            path.insert(0, next(x for x in earlier if x.target == path[0].source))
        self.reached = {}
        self.visit(path)
        found = f"reaches {self.holder} in {len(path)} steps, which is all it needs"
        if lost := [one for one in steps if one.target == victim]:
            loss = f"The search loses {counted(len(lost), 'walker')} at {victim}"
            text = f"{loss}, but another {found}."
        else:
            text = f"The walkers move independently, and the fastest {found}."
        trails = [*_arrows(lost, WALKER, "lost"), *_arrows(path, WALKER)]
        return self.slide(text, trails)


def _begin_search(node: random_walk.RandomWalk) -> None:
    """Send one walker without waiting for its hit."""
    node.spawn(node.search(FILE, walkers=1, wait_s=WAIT_S))


def _walk_script(stage: Stage, sent: list[Sent]) -> Script:
    indexes = range(len(POSITIONS))
    pairs = [(a, b) for a in indexes for b in indexes if _hops(a, b) == 3]
    story = _Walk(stage, sent, *stage.rng.choice(pairs))
    yield from story.introduce()
    yield from story.succeed()
    victim = yield from story.fail()
    yield from story.repair(victim)
    yield story.slide(
        "That is a random walk: pass the query to one random neighbor per step; more "
        "walkers are faster and survive losses, but cost more messages."
    )


RANDOM_WALK = Guide(
    _walk_script,
    {
        SEARCHER: "orange",
        HOLDER: "green",
        REACHED: "blue",
        WALKER: "red",
        HIT: "purple",
    },
    options={"topology": LINKS},
    edges=("link",),
)
