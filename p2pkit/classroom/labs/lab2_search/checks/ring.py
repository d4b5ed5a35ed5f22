"""Checks 2.1, 2.2 and 4.2: the expanding ring."""

from functools import partial
from itertools import groupby, pairwise

import networkx as nx

from p2pkit.classroom.labs._advice import first_advice_only, only_if
from p2pkit.classroom.labs._deadlines import wait_longer
from p2pkit.classroom.labs._pace import at_pace, needs_pace, on_schedule, watch_until
from p2pkit.classroom.labs._runs import also_visible, success_rate, verdict_on
from p2pkit.classroom.labs.check import Case, check, deduction, essential
from p2pkit.classroom.labs.evidence import seen_in, worst
from p2pkit.classroom.labs.lab2_search.checks.harness import (
    TITLES,
    Library,
    Search,
    check_several_askers,
    got_hit,
    play_search,
    settings,
    start_search,
)
from p2pkit.classroom.labs.lab2_search.runs import TITLE, query_overlay
from p2pkit.classroom.labs.lab2_search.wire import SPEC, Config, Hit, Query
from p2pkit.core.value_text import counted
from p2pkit.faults import Constant, Link
from p2pkit.harness import (
    Bands,
    Finding,
    OneNode,
    Said,
    Subject,
    Verdict,
    apart,
    ask,
    seeds_of,
)
from p2pkit.harness.scenarios.comparison import compare, sends
from p2pkit.harness.scenarios.mock_neighbors import Sent
from p2pkit.observe.search import floods

RING_DEPS = ("Ring", "Flood")


RING_NEIGHBORS = 4

LATE_HIT_CLAIM = "a hit in the second half of the wait ends the search too"
LATE_HIT_SHARE = 0.55
"""When that hit arrives, as a share of the patience: before an answer's last poll."""

COST_BANDS = Bands(((1.05, 1.0), (1.5, 0.5), (2.5, 0.2)), floor=0.95)


@check(
    "2.1", "Ring raises the TTL only while there is no hit", points=6,
    kind="one peer", names=RING_DEPS, needs=("1.1",),
)  # fmt: skip
@also_visible("with other TTLs and half the patience", ttls=(2, 4, 6), patience_s=0.5)
def expands_ring(subject: Subject, case: Case) -> Verdict:
    config = settings(case)
    node = Library(subject.protocol("Ring", SPEC), config, RING_NEIGHBORS, case.seed)
    rings = _unanswered_rings(node, config)
    pace = _check_pace(node, rings, config)
    planned = rings[: len(config.ttls)]
    shown_rings = rings[: len(config.ttls) + 1]  # of a search that never ends
    ttls = [ring[0].message.ttl for ring in shown_rings]
    ids = [ring[0].message.id for ring in shown_rings]
    new_ids = ask(
        "each ring is a new query",
        len(set(ids)) == len(ids),
        "a new id for each ring",
        f"{counted(len(set(ids)), 'id')} in {counted(len(ids), 'ring')}",
        "the neighbors drop an old id as a duplicate",
    )
    after = Sent((x for ring in rings[len(planned) :] for x in ring), node, [])
    gives_up = sends("after the last ring it gives up", after, [])
    findings = (
        ask(
            "it asks all neighbors, ring after ring",
            [len(ring) for ring in planned] == [RING_NEIGHBORS] * len(config.ttls),
            f"{len(config.ttls)} rings of {RING_NEIGHBORS} queries",
            f"{[len(ring) for ring in planned]} queries",
            "there is one flood for each TTL",
        ),
        compare(
            "each ring reaches farther",
            "its rings had the TTLs",
            ttls,
            list(config.ttls),
            "the rings have the TTLs of `self.config.ttls`, in order",
        ),
        only_if(len(ids) > 1, f"it sent {counted(len(ids), 'ring')}", new_ids),
        _check_after_hit(subject, case, pace, planned),
        only_if(ids, "it sent no ring", gives_up),
        _check_later_rings(subject, case),
    )
    graded = essential([deduction(pace), *first_advice_only(findings)], 2, 4)
    if all(finding.holds for finding in graded):  # or it would repeat a failure
        late_hit = apart(LATE_HIT_CLAIM, lambda: _check_late_hit(subject, case))
        graded = (*graded, deduction(late_hit))
    return Verdict(graded, case.seed, node.last_events())


def _check_late_hit(subject: Subject, case: Case) -> Finding:
    config = settings(case)
    node = Library(subject.protocol("Ring", SPEC), config, RING_NEIGHBORS, case.seed)
    start_search(node)
    node.wait(LATE_HIT_SHARE * config.patience_s)
    more = node.hear(0, Hit(TITLE, 1)) + wait_longer(node, 2 * config.patience_s)
    rule = "a hit counts until the end of the wait, just before the next ring"
    return sends(LATE_HIT_CLAIM, more, [], rule)


def _unanswered_rings(node: OneNode, config: Config) -> list[list[Said]]:
    """Search in vain, at any pace; return the queries of each ring."""

    def rings() -> list[list[Said]]:
        queries = [
            Said(entry.at_s, entry.peer, entry.value)
            for entry in node.ctx.log
            if entry.kind == "sent" and isinstance(entry.value, Query)
        ]
        groups = groupby(queries, lambda query: (query.at_s, query.message.ttl))
        return [list(ring) for _, ring in groups]

    count = len(config.ttls)
    start_search(node)
    node.wait((count + 10) * config.patience_s)
    watch_until(node, lambda: len(rings()) >= count, count * config.patience_s)
    if (wait_s := _longest_wait_s(rings()[:count])) > 2 * config.patience_s:
        wait_longer(node, 2 * wait_s)  # for a ring too many
    return rings()


def _longest_wait_s(rings: list[list[Said]]) -> float:
    return max((b[0].at_s - a[0].at_s for a, b in pairwise(rings)), default=0.0)


def _check_pace(node: OneNode, rings: list[list[Said]], config: Config) -> Finding:
    claim = "each ring waits for the whole patience, and no longer"
    starts_s = [ring[0].at_s for ring in rings[: len(config.ttls)]]
    rule = "wait `self.config.patience_s` after each flood"
    return seen_in(node, on_schedule(claim, "ring", starts_s, config.patience_s, rule))


def _time_rings(subject: Subject, case: Case) -> Finding:
    config = settings(case)
    node = Library(subject.protocol("Ring", SPEC), config, RING_NEIGHBORS, case.seed)
    return _check_pace(node, _unanswered_rings(node, config), config)


@check(
    "2.2", "Ring pays for the rings that it needs", points=10, kind="cost",
    names=RING_DEPS, needs=("1.1", "2.1"), runs=6, holders=4,
)  # fmt: skip
@needs_pace(_time_rings)
def ring_message_cost(subject: Subject, case: Case) -> Verdict:
    ring = subject.protocol("Ring", SPEC)
    runs = case["runs"]
    searches = [play_search(ring, case, seed) for seed in seeds_of(case.seed, runs)]
    successes = sum(map(got_hit, searches))
    spent = sum(search.run.journal.count("sent", Query) for search in searches)
    costs = [_ring_costs(case, search) for search in searches]
    ideal, flood = map(sum, zip(*costs, strict=True))
    cost = Finding(
        "it sends the messages of the rings that it needs, and no others",
        COST_BANDS.share(spent, ideal),
        f"{ideal:,} messages in {runs} searches; floods would take {flood:,}",
        f"{spent:,} messages",
        "a ring starts only when the wait for the last has ended without a hit",
        2.0,
    )
    findings = (
        ask(
            "it finds a title that exists",
            successes == runs,
            f"a hit in each of {runs} searches",
            f"a hit in {successes} of {runs} searches",
            "queries and hits travel as checks 1.1 to 2.1 require",
        ),
        only_if(successes == runs, "a search found nothing", cost),
        check_several_askers(ring, case, 3.0),
    )
    run, asker, _ = worst(searches, got_hit)
    picture = query_overlay(run, asker, "Nodes reached in one of the searches")
    return verdict_on(run, essential(findings, 1), picture)


def _ring_costs(case: Case, search: Search) -> tuple[int, int]:
    """Return the minimum cost of an expanding-ring search, and the cost of a flood."""
    config = settings(case)
    holders = search.holders
    laws = floods(nx.Graph(search.run.scenario.links), search.asker, config.ttls)
    farthest = laws[max(config.ttls)]
    nearest = min(farthest.depth.get(holder, case["nodes"]) for holder in holders)
    # A ring is needed if the previous one did not reach the nearest holder.
    before = (0, *config.ttls)
    needed = [t for t, b in zip(config.ttls, before, strict=False) if b < nearest]
    return sum(laws[ttl].messages for ttl in needed), farthest.messages


_SEARCHES = dict(zip(TITLES, ((0, 5), (1, None), (40, None), (42, 43)), strict=True))
"""By title, the start of a search and the time of its hit, in quarters of the patience:
two searches that overlap, and two more after those have ended."""


def _check_later_rings(subject: Subject, case: Case) -> Finding:
    """Compare each search of a busy node with the same search of a new node."""
    ring = subject.protocol("Ring", SPEC)
    config = settings(case)
    quarter_s = config.patience_s / 4

    def ttls_of(node: OneNode, titles: tuple[str, ...]) -> dict[str, list[int]]:
        sent: list[Said] = []
        for step in range(80):
            for text in titles:
                start, hit = _SEARCHES[text]
                if step == start:
                    node.ask("search", text)
                elif step == hit:
                    sent += node.hear(0, Hit(text, 1))
            sent += node.wait(quarter_s)
        queries = [x.message for x in sent if x.to == node.neighbors[0]]
        rounds = len(config.ttls) + 1  # of a search that never ends, the first suffice
        return {
            text: [getattr(x, "ttl", 0) for x in queries if x.text == text][:rounds]
            for text in titles
        }

    def new_node() -> OneNode:
        return Library(ring, config, RING_NEIGHBORS, case.seed)

    together = ttls_of(node := new_node(), TITLES)
    alone = {text: ttls_of(new_node(), (text,))[text] for text in TITLES}
    odd = min(TITLES, key=lambda text: together[text] == alone[text])
    finding = compare(
        "a search is not affected by the searches for other titles",
        f"among other searches, the rings for {odd!r} had the TTLs",
        together[odd],
        alone[odd],
        "a search has its own rings, and ends at a hit for this title alone",
        3.0,
    )
    return seen_in(node, deduction(finding))


def _check_after_hit(
    subject: Subject, case: Case, pace: Finding, rings: list[list[Said]]
) -> Finding:
    """Answer the first ring; `rings` are what the node sends without a hit."""
    ring = subject.protocol("Ring", SPEC)
    config = settings(case)
    node = Library(ring, config, RING_NEIGHBORS, case.seed)
    asked = start_search(node)
    wait_s = 10 * max(config.patience_s, _longest_wait_s(rings))
    more = node.hear(0, Hit(TITLE, 1)).holding([]) + node.wait(wait_s)
    finding = sends("after a hit it asks no more", more, [], weight=2.0)
    if len(rings) > 1 and not rings[0][0].at_s == 0 < rings[1][0].at_s:
        return at_pace(pace, finding)  # no hit can come between these two rings
    return seen_in(node, only_if(asked, "it sent no ring", finding))


@check(
    "4.2", "Ring finds the title despite packet loss", points=5, kind="lossy",
    names=RING_DEPS, needs=("2.1",), runs=8, loss=0.2,
)  # fmt: skip
@needs_pace(_time_rings)
def survives_loss(subject: Subject, case: Case) -> Verdict:
    link = Link(latency=Constant(0.01), loss=case["loss"])
    play = partial(
        play_search, subject.protocol("Ring", SPEC), case, copies=4, link=link
    )
    rate, searches = success_rate(case, play, got_hit)
    finding = ask(
        f"with {case['loss']:.0%} packet loss, an expanding ring finds a title with "
        "four replicas",
        rate.is_enough,
        f"{rate.needed} of {rate.planned} searches",
        rate,
        "each ring without a hit is followed by the next, whatever was lost",
    )
    return verdict_on(worst(searches, got_hit).run, [finding])
