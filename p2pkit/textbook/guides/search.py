"""The guides to flooding and to random walks, which search the same small overlay."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from typing import Any

from p2pkit.core import Heard
from p2pkit.core.description import Look, Script, Stage, Trail, expect
from p2pkit.core.guide import Guide, Listing, Question, Sent, Slide
from p2pkit.core.value_text import counted
from p2pkit.protocols.spread_drawing import is_a
from p2pkit.textbook import flooding, random_walk
from p2pkit.textbook.guides import scenarios, sentences
from p2pkit.textbook.guides.roles import all_nodes, choose_actor, note_action
from p2pkit.textbook.guides.wording import listed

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

ACTION_TTL = 3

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
            peer for node in reached for peer in _neighbors(node) if peer != without
        }
        hops += 1
    return hops


class _Search:
    """The roles in a search, and its picture."""

    def __init__(
        self, stage: Stage, sent: list[Sent], searcher: str, holder: str
    ) -> None:
        self.stage = stage
        self.sent = sent
        self.nodes = all_nodes(stage)
        self.searcher = searcher
        self.holder = stage.memory["holder"] = holder
        self.reached: dict[str, str] = {}  # the badge of each node that saw the query

    def slide(self, text: str, trails: Iterable[Trail] = (), **parts: Any) -> Slide:
        colors = dict.fromkeys(self.reached, REACHED) | {self.searcher: SEARCHER}
        is_placed = len(self.nodes) == len(POSITIONS)
        looks = {
            name: Look(
                colors.get(name, "gray"),
                self.reached.get(name, ""),
                rings=[HOLDER] * (name == self.holder),
                position=POSITIONS[node.index] if is_placed else None,
            )
            for name, node in self.nodes.items()
        }
        return Slide(text, looks, list(trails), **parts)

    def moving(
        self, text: str, sent: list[Sent], color: str, earlier: Iterable[Sent] = ()
    ) -> Slide:
        """Return a slide about messages that are sent at once."""
        arrows = _arrows(sent, color)
        trails = [arrow for arrow in _arrows(earlier, color) if arrow not in arrows]
        return self.slide(text, trails, messages=arrows, sent=sent)

    def introduce(self) -> Script:
        if self.nodes[self.holder].is_alive:
            yield self.nodes[self.holder].share(FILE)  # a restart loses it
        yield self.slide(f"{self.searcher} wants a file that {self.holder} has.")

    def search(self, **limits: float) -> Script:
        """Search until no more is sent; return the hits and the messages."""
        start = len(self.sent)
        self.reached = {}
        note_action(self.stage, self.searcher)
        hits = yield self.nodes[self.searcher].search(FILE, **limits)
        yield 1.0
        return hits, self.sent[start:]


def _roles(stage: Stage) -> tuple[str, str]:
    """Return the searcher and the holder for the reader's own search."""
    holder = stage.memory.get("holder", stage.seats[-1].name)
    return choose_actor(stage, unfit=[holder]), holder


def _of_type(sent: Iterable[Sent], kind: str) -> list[Sent]:
    return [packet for packet in sent if is_a(packet.message, kind)]


def _arrows(sent: Iterable[Sent], color: str, label: str = "") -> list[Trail]:
    pairs = dict.fromkeys((packet.source, packet.target) for packet in sent)
    return [Trail(pair, label, color, dashed=color == HIT) for pair in pairs]


def _chain(sent: Sequence[Sent], color: str) -> Trail:
    """Return the path of one message that is passed from node to node."""
    peers = (sent[0].source, *(packet.target for packet in sent))
    return Trail(peers, "", color, dashed=color == HIT)


NO_INDEX = "There is no index, and each node knows only its neighbors."

# Flooding.

HIT_RULE = "A hit goes back along the red arrow on which the query came first."


class _Flood(_Search):
    def flood(self, ttl: int) -> Script:
        """Return the queries, those that were news, and the messages of the hit."""
        _, sent = yield from self.search(ttl=ttl)
        queries = _of_type(sent, "Query")
        ids = {query.message.id for query in queries}
        first_from = {
            name: self.stage.name_of(heard.sender)
            for name, heard in self.stage.events(Heard)
            if heard.what in ids and heard.sender is not None
        }
        firsts = [
            query for query in queries if first_from.get(query.target) == query.source
        ]
        self.reached = {self.searcher: f"TTL {ttl}"}
        return queries, firsts, _of_type(sent, "QueryHit")

    def arrive(self, firsts: Iterable[Sent]) -> None:
        for first in firsts:
            self.reached[first.target] = f"TTL {first.message.ttl - first.message.hops}"

    def tell_waves(self, queries: list[Sent], firsts: list[Sent]) -> Iterator[Slide]:
        earlier: list[Sent] = []
        for hops, group in groupby(queries, lambda query: query.message.hops):
            wave = list(group)
            news = [query for query in wave if query in firsts]
            self.arrive(news)
            senders = sorted({query.source for query in wave})
            verb = "forward" if senders[1:] else "forwards"
            text = f"{listed(senders)} {verb} it to all other neighbors."
            if hops == 1:
                text = f"{self.searcher} sends a query to all its neighbors."
            yield self.moving(text, wave, QUERY, earlier)
            earlier += news
            if hops == 1:
                ttl = wave[0].message.ttl
                text = (
                    f"Its time to live (TTL) starts at {ttl}, and falls with each hop."
                )
                yield self.slide(text, _arrows(earlier, QUERY))
            arrived = [query for query in wave if self.nodes[query.target].is_alive]
            if copies := [query for query in arrived if query not in news]:
                wasted = counted(len(copies), "message")
                text = f"A node drops a query that it has seen: {wasted} wasted."
                yield self.moving(text, copies, QUERY)

    def tell_flood(self, ttl: int) -> Script:
        """Run a flood and tell it hop by hop; return the messages of its hit."""
        queries, firsts, hits = yield from self.flood(ttl)
        yield from self.tell_waves(queries, firsts)
        tree = _arrows(firsts, QUERY)
        if missed := [x.name for x in self.stage.alive if x.name not in self.reached]:
            text = (
                f"The flood ends without reaching {counted(len(missed), 'live node')}."
            )
            yield self.slide(text, tree)
        if not hits:
            yield self.slide(f"It misses {self.holder}, so the search fails.", tree)
            return hits
        yield self.slide(
            f"Your turn: {self.holder} has the file; where does it send its hit?",
            tree,
            question=Question(hits[0].target, HIT_RULE),
        )
        yield self.tell_hit("The hit goes back the way that the query came.", hits)
        return hits

    def tell_hit(self, text: str, hits: list[Sent]) -> Slide:
        return self.slide(text, messages=[_chain(hits, HIT)], sent=hits)

    def fail_and_repair(self, relay: str) -> Script:
        holder = self.holder
        yield self.nodes[relay].kill()
        self.reached = {}
        yield self.slide(
            f"Now {relay} crashes, on the only path of 2 hops to {holder}."
        )
        few, firsts, hits = yield from self.flood(2)
        expect(not hits, "the flood found the file despite the crash")
        self.arrive(firsts)
        text = "The same search fails: the TTL runs out on all other paths."
        yield self.moving(text, few, QUERY)
        many, firsts, hits = yield from self.flood(3)
        expect(hits, "a TTL of 3 did not find the file")
        self.arrive(firsts)
        text = f"A TTL of 3 finds {holder}, with {len(many)} queries, not {len(few)}."
        yield self.moving(text, many, QUERY)
        yield self.tell_hit(
            "A flood tries every path, so it gets around the crash.", hits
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
    searcher, holder = stage.rng.choice(pairs)
    story = _Flood(stage, sent, stage[searcher].name, stage[holder].name)
    yield from story.introduce()
    yield story.slide(NO_INDEX)
    hits = yield from story.tell_flood(2)
    expect(len(hits) == 2, f"the hit took {counted(len(hits), 'hop')}, not 2")
    yield from story.fail_and_repair(hits[0].target)
    yield story.slide("That is flooding: a larger TTL finds more, and costs more.")


def search(stage: Stage, sent: list[Sent]) -> Script:
    """Flood a query for the guide's file from one node."""
    story = _Flood(stage, sent, *_roles(stage))
    yield from story.introduce()
    yield from story.tell_flood(ACTION_TTL)


FLOODING = Guide(
    _flood_script,
    {SEARCHER: "orange", HOLDER: "green", REACHED: "blue", QUERY: "red", HIT: "purple"},
    options={"topology": LINKS},
    edges=("link",),
    action=search,
    _listing=Listing(
        flooding.Flooding,
        scenarios.FLOODING,
        sentences.flooding,
        sentences.explain_flooding,
    ),
)

# Random walks.

WALK_RULE = "The walker carries the address of the node that searches."


class _Walk(_Search):
    def visit(self, steps: Iterable[Sent]) -> None:
        self.reached |= {step.target: f"step {step.message.hops}" for step in steps}

    def tell_step(self, step: Sent, came_from: str | None) -> str:
        source = step.source
        target = step.target
        if came_from is None:
            return (
                f"{source} sends one query, a walker, to a random neighbor: {target}."
            )
        if target == came_from:
            return f"{source} picks at random too, and sends it back to {target}."
        if target in self.reached:
            return f"{source} picks {target}, where the walker has been before."
        return f"{source} passes the walker to a random neighbor: {target}."

    def tell_check(self, checks: list[Sent]) -> Slide:
        there = Trail((checks[0].source, self.searcher), "go on?", "gray", dashed=True)
        text = f"Every fourth step, the walker asks {self.searcher} whether to go on."
        return self.slide(text, messages=[there], sent=checks[:1])

    def tell_walk(self) -> Script:
        """Run a search with one walker and narrate it; return its hits."""
        holder = self.holder
        hits, sent = yield from self.search(walkers=1, wait_s=WAIT_S)
        steps = _of_type(sent, "Query")
        checks = _of_type(sent, "Check")
        shown = steps[:MAX_TOLD_STEPS]
        for index, step in enumerate(shown):
            text = self.tell_step(step, shown[index - 1].source if index else None)
            self.visit([step])
            yield self.moving(text, [step], WALKER, shown[:index])
            is_due = step.message.hops == random_walk.CHECK_EVERY
            if is_due and checks and checks[0].source == step.target:
                yield self.tell_check(checks)
        if rest := steps[MAX_TOLD_STEPS:]:
            self.visit(rest)
            more = counted(len(rest), "more step")
            text = f"Nothing steers the walker to the file: it takes {more}."
            yield self.slide(text, messages=[_chain(rest, WALKER)], sent=rest)
        way = _arrows(steps, WALKER)
        if hits:
            yield self.slide(
                f"Your turn: {holder} has the file; where does it send its hit?",
                way,
                question=Question(self.searcher, WALK_RULE),
            )
            text = f"{holder} answers directly, after {counted(len(steps), 'step')}."
            yield self.moving(text, _of_type(sent, "QueryHit"), HIT)
        elif steps and not self.nodes[steps[-1].target].is_alive:
            text = f"{steps[-1].target} is dead, so the only walker is lost."
            yield self.slide(text, way)
        else:
            yield self.slide(
                f"The search times out after {WAIT_S} s without a hit.", way
            )
        return hits

    def fail(self) -> Script:
        """Crash the node that a walker is on its way to; return its name."""
        searcher = self.searcher
        start = len(self.sent)
        self.reached = {}
        yield self.nodes[searcher].apply(_begin_search)
        yield 0.01  # less than a link's latency
        [step] = self.sent[start:]
        text = f"In a second search, {searcher} sends the walker to {step.target}."
        yield self.moving(text, [step], WALKER)
        yield self.nodes[step.target].kill()
        yield WAIT_S
        expect(self.sent[start:] == [step], "the walker survived the crash")
        yield self.slide(
            f"{step.target} crashes with the only walker, so the search times out.",
            _arrows([step], WALKER, "lost"),
        )
        return step.target

    def repair(self, victim: str, walkers: int = 4) -> Script:
        searcher = self.searcher
        hits, sent = yield from self.search(walkers=walkers, wait_s=WAIT_S)
        steps = _of_type(sent, "Query")
        first = [step for step in steps if step.message.hops == 1]
        self.visit(first)
        counts = Counter(step.target for step in first)
        yield self.slide(
            f"To survive a loss, {searcher} now sends {walkers} walkers at once.",
            messages=[
                Trail((searcher, peer), f"\N{MULTIPLICATION SIGN}{count}", WALKER)
                for peer, count in counts.items()
            ],
            sent=first,
        )
        if hits:
            yield self.winner_slide(steps, victim)
            return
        lost = sum(step.target == victim for step in steps)
        expect(lost == walkers, f"{walkers - lost} walkers found nothing")
        self.reached = dict.fromkeys((step.target for step in steps), "")
        text = f"By chance all {walkers} step onto {victim}, so this search fails too."
        yield self.slide(text, _arrows(steps, WALKER))
        yield from self.repair(victim, 2 * walkers)

    def winner_slide(self, steps: list[Sent], victim: str) -> Slide:
        path = [next(step for step in steps if step.target == self.holder)]
        while (hops := path[0].message.hops - 1) > 0:
            earlier = (step for step in steps if step.message.hops == hops)
            path.insert(
                0, next(step for step in earlier if step.target == path[0].source)
            )
        self.reached = {}
        self.visit(path)
        arrival = f"reaches {self.holder} in {len(path)} steps"
        text = f"They move independently, and the fastest {arrival}."
        if lost := [step for step in steps if step.target == victim]:
            walkers = counted(len(lost), "walker")
            text = f"With {walkers} lost at {victim}, another {arrival}."
        trails = _arrows(lost, WALKER, "lost")
        return self.slide(text, trails, messages=[_chain(path, WALKER)], sent=path)


def _begin_search(node: random_walk.RandomWalk) -> None:
    """Send one walker without waiting for its hit."""
    node.spawn(node.search(FILE, walkers=1, wait_s=WAIT_S))


def _walk_script(stage: Stage, sent: list[Sent]) -> Script:
    indexes = range(len(POSITIONS))
    pairs = [(a, b) for a in indexes for b in indexes if _hops(a, b) == 3]
    searcher, holder = stage.rng.choice(pairs)
    story = _Walk(stage, sent, stage[searcher].name, stage[holder].name)
    yield from story.introduce()
    yield story.slide(NO_INDEX)
    hits = yield from story.tell_walk()
    expect(hits, f"the walker did not find the file within {WAIT_S} s")
    victim = yield from story.fail()
    yield from story.repair(victim)
    yield story.slide("That is a random walk: more walkers are faster, and cost more.")


def walk(stage: Stage, sent: list[Sent]) -> Script:
    """Send one walker for the guide's file from one node."""
    story = _Walk(stage, sent, *_roles(stage))
    yield from story.introduce()
    yield from story.tell_walk()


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
    action=walk,
    _listing=Listing(
        random_walk.RandomWalk,
        scenarios.RANDOM_WALK,
        sentences.random_walk,
        sentences.explain_random_walk,
    ),
)
