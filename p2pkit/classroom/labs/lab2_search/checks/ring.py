"""Checks 2.1, 2.2 and 4.2: the expanding ring."""

from functools import partial

import networkx as nx

from p2pkit.classroom.labs._advice import first_advice_only, only_if
from p2pkit.classroom.labs._deadlines import is_on_schedule, wait_longer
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
    ring = subject.protocol("Ring", SPEC)
    config = settings(case)
    node = Library(ring, config, RING_NEIGHBORS, case.seed)
    rings, after = _unanswered_rings(node, config)
    ttls = [sent[0].message.ttl for sent in rings if sent]
    ids = [sent[0].message.id for sent in rings if sent]
    new_ids = ask(
        "each ring is a new query",
        len(set(ids)) == len(ids),
        "a new id for each ring",
        f"{counted(len(set(ids)), 'id')} in {counted(len(ids), 'ring')}",
        "the neighbors drop an old id as a duplicate",
    )
    gives_up = sends("after the last ring it gives up", after, [])
    findings = (
        ask(
            "it asks all neighbors, ring after ring",
            [len(sent) for sent in rings[: len(config.ttls)]]
            == [RING_NEIGHBORS] * len(config.ttls),
            f"{RING_NEIGHBORS} queries a ring, a ring each {config.patience_s:g} s",
            f"{[len(sent) for sent in rings]} queries",
            "there is one flood for each TTL, with `self.config.patience_s` between",
        ),
        compare(
            "each ring reaches farther",
            "its rings had the TTLs",
            ttls,
            list(config.ttls),
            "the rings have the TTLs of `self.config.ttls`, in order",
        ),
        only_if(len(ids) > 1, f"it sent {counted(len(ids), 'ring')}", new_ids),
        _check_after_hit(subject, case),
        only_if(ids, "it sent no ring", gives_up),
        _check_later_rings(subject, case),
    )
    graded = essential(first_advice_only(findings), 1, 3)
    if all(finding.holds for finding in graded):  # or it would repeat a failure
        starts_s = [sent[0].at_s for sent in rings if sent]
        patient = ask(
            "each ring waits for the whole patience",
            is_on_schedule(starts_s, config.patience_s),
            f"rings {config.patience_s:g} s apart",
            f"rings at {[round(at_s, 2) for at_s in starts_s]} s",
            "wait `self.config.patience_s` after each flood, and no less",
        )
        late_hit = apart(LATE_HIT_CLAIM, lambda: _check_late_hit(subject, case))
        graded = (*graded, deduction(patient), deduction(late_hit))
    return Verdict(graded, case.seed, node.last_events())


def _check_late_hit(subject: Subject, case: Case) -> Finding:
    config = settings(case)
    node = Library(subject.protocol("Ring", SPEC), config, RING_NEIGHBORS, case.seed)
    start_search(node)
    node.wait(LATE_HIT_SHARE * config.patience_s)
    more = node.hear(0, Hit(TITLE, 1)) + wait_longer(node, 2 * config.patience_s)
    rule = "a hit counts until the end of the wait, just before the next ring"
    return sends(LATE_HIT_CLAIM, more, [], rule)


def _unanswered_rings(node: OneNode, config: Config) -> tuple[list[list[Said]], Sent]:
    """Search in vain; return the queries of each ring, and those after the last.

    Queries that do not keep the schedule are grouped by the ring that was due.
    """
    due = [start_search(node), *(node.wait(config.patience_s) for _ in config.ttls)]
    after = node.wait(10 * config.patience_s)
    by_time: dict[float, list[Said]] = {}
    for sent in (*due, after):
        for packet in sent:
            by_time.setdefault(packet.at_s, []).append(packet)
    times_s = list(by_time)
    if len(times_s) == len(config.ttls) and is_on_schedule(times_s, config.patience_s):
        return list(by_time.values()), after.holding([])
    return [*due], after


@check(
    "2.2", "Ring pays for the rings that it needs", points=10, kind="cost",
    names=RING_DEPS, needs=("1.1", "2.1"), runs=6, holders=4,
)  # fmt: skip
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


def _check_after_hit(subject: Subject, case: Case) -> Finding:
    ring = subject.protocol("Ring", SPEC)
    config = settings(case)
    node = Library(ring, config, RING_NEIGHBORS, case.seed)
    asked = start_search(node)
    more = node.hear(0, Hit(TITLE, 1)).holding([]) + node.wait(10 * config.patience_s)
    finding = sends("after a hit it asks no more", more, [], weight=2.0)
    return seen_in(node, only_if(asked, "it sent no ring", finding))


@check(
    "4.2", "Ring finds the title despite packet loss", points=5, kind="lossy",
    names=RING_DEPS, needs=("2.1",), runs=8, loss=0.2,
)  # fmt: skip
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
