"""A problem on flooding: what a flood costs, and which nodes it misses."""

from collections import Counter
from collections.abc import Iterator, Sequence

from p2pkit.classroom.paper.problem import OpenQuestion, Part, Problem
from p2pkit.classroom.paper.runs import Run, shuffled_names
from p2pkit.classroom.pictures import diagrams
from p2pkit.core import Rng, Settings
from p2pkit.core.guide import Sent
from p2pkit.textbook.flooding import Flooding, Query
from p2pkit.textbook.guides import search
from p2pkit.textbook.guides.wording import listed

POSSIBLE_LINKS = (*search.LINKS, (3, 4), (3, 6), (6, 9))
"""The guide's overlay, and further links that cross none of its own."""

LINKS = 14
TTL = 3
SENDERS = 6
MISSED = 2

EFFORT = f"{SENDERS} nodes send and {MISSED} are missed, on {LINKS} links"

WHY = OpenQuestion(
    "Without a TTL, what does a flood cost on n nodes and E links, and why?",
    [
        "2E - n + 1 messages, however soon the file is found.",
        "Each link is used both ways, but the n - 1 receivers skip their sender.",
    ],
)


def flood(rng: Rng) -> Problem | None:
    """Return the problem of a random flood, if it has `SENDERS` and `MISSED`."""
    names = shuffled_names(len(search.POSITIONS), rng)
    links = [(names[a], names[b]) for a, b in rng.sample(POSSIBLE_LINKS, LINKS)]
    neighbors = {
        name: sorted(b if a == name else a for a, b in links if name in (a, b))
        for name in sorted(names)
    }
    if min(map(len, neighbors.values())) < 2:  # such a node could not forward
        return None
    run = Run(Flooding, Settings(), rng)
    for name in names:
        run.add(name)
    for name, node in run.nodes.items():
        node.links.update(map(run.address_of, neighbors[name]))
    searcher = rng.choice(names)
    run.finish(run.nodes[searcher].search(search.FILE, ttl=TTL))
    queries = run.of_type(Query)
    missed = sorted(name for name, node in run.nodes.items() if not node.came_from)
    if len({query.source for query in queries}) != SENDERS or len(missed) != MISSED:
        return None
    # The classic mistake forwards duplicates too, so one must arrive in time for that.
    receivers = [query.target for query in queries if query.message.hops < TTL]
    if len(set(receivers)) == len(receivers):
        return None
    by_hop = Counter(query.message.hops for query in queries)
    return Problem(
        "A flood",
        f"Node {searcher} floods a query with a TTL of {TTL}, so the query travels at "
        f"most {TTL} hops. No node has the file.",
        [
            f"In hop 1, {searcher} sends the query to all its neighbors. Every link "
            "takes the same time, and loses nothing.",
            "A node forwards the first copy that it receives, in the next hop, to all "
            "neighbors except the sender of that copy. It drops all other copies.",
            "If several copies arrive at once, just one of them counts as the first; "
            "it does not matter which.",
            "Each copy that is sent over a link is one message, even if it is dropped.",
        ],
        diagrams.graph(
            dict(zip(names, search.POSITIONS, strict=True)),
            links,
            colors=dict.fromkeys(names, "white") | {searcher: "gray"},
            scale=160,
        ),
        [
            Part(
                "How many messages does the flood cost in hop 1, in hop 2 and in hop "
                "3? Give three numbers.",
                [by_hop[hop] for hop in range(1, TTL + 1)],
            ),
            Part("Which nodes does the query never reach?", missed, is_ordered=False),
        ],
        WHY,
        [
            *_explain(searcher, queries),
            f"The TTL has run out after {len(queries)} messages, before "
            f"{listed(missed)}.",
        ],
        [
            ("node", "neighbors"),
            *((name, " ".join(neighbors[name])) for name in neighbors),
        ],
    )


def _explain(searcher: str, queries: Sequence[Sent]) -> Iterator[str]:
    reached = {searcher}
    for hop in range(1, TTL + 1):
        wave = [query for query in queries if query.message.hops == hop]
        counts = Counter(query.source for query in wave)
        senders = listed(f"{name} sends {counts[name]}" for name in sorted(counts))
        new = {query.target for query in wave} - reached
        reached |= new
        yield f"Hop {hop}: {senders}. The query is new to {listed(sorted(new))}."
