"""Checks 3.1 to 3.4: random walks. Check 4.1: determinism."""

from collections import Counter
from itertools import chain
from math import sqrt
from statistics import fmean
from typing import Any

import msgspec
import networkx as nx

from p2pkit.classroom.labs._advice import advice_needs, only_if
from p2pkit.classroom.labs._repeatable import same_run
from p2pkit.classroom.labs._runs import also_visible, play_each, verdict_on
from p2pkit.classroom.labs.check import Case, check, deduction, essential
from p2pkit.classroom.labs.evidence import seen_in, worst
from p2pkit.classroom.labs.lab2_search.checks.harness import (
    HIT_RULE,
    ORIGIN,
    Library,
    check_later_hits,
    check_several_askers,
    got_hit,
    like_the_first,
    play_search,
    searches_in_turn,
    settings,
    start_search,
)
from p2pkit.classroom.labs.lab2_search.runs import TITLE, query_overlay, search, visited
from p2pkit.classroom.labs.lab2_search.wire import (
    SPEC,
    UNLIMITED_TTL,
    Hit,
    Walk,
    config_of,
    network_of,
)
from p2pkit.core import Rng
from p2pkit.core.driver import seeded
from p2pkit.harness import (
    Bands,
    Finding,
    OneNode,
    Scenario,
    Subject,
    Verdict,
    ask,
    fewest,
    seed_of,
    seeds_of,
    shown,
)
from p2pkit.harness.scenarios.comparison import sends
from p2pkit.harness.scenarios.findings import in_turn


def _walk_for(text: str, _number: int) -> Walk:
    return Walk(text, ORIGIN, 4)


WALK_NEIGHBORS = 6

TRIALS = 60

STEP_DRAWS = 800
MAX_STEPS_TO_ONE = 215
"""Uniform draws exceed this with probability 5e-6. A neighbor that gets the sender's
share too stays below it with probability 5e-5."""


SLACK = 0.01
"""Allowed error of the oracle's mean coverage, as a share of the network."""

DEVIATIONS = 4.0
"""Margin in standard deviations: a correct solution fails once in 16,000 cases."""

COVERAGE_STDDEV = 0.065
"""Standard deviation of the share visited, between runs, at 40 to 80 libraries."""

COST_STDDEV = 0.32
"""Standard deviation of the cost of a search, relative to its mean."""

ORACLE_RUNS = 10
"""Number of reference searches that the oracle simulates per network."""


@check(
    "3.1", "A walker goes on to one random neighbor", points=6, kind="one peer",
    names=("Walkers",),
)  # fmt: skip
def forwards_walker(subject: Subject, case: Case) -> Verdict:
    node = _walker(subject, case)
    sent = node.hear(2, Walk(TITLE, ORIGIN, 5, 3))
    again = node.hear(2, Walk(TITLE, ORIGIN, 5, 3))
    chosen = set[str]()
    went_back = node  # or a node whose walker did
    for seed in seeds_of(case.seed, TRIALS):
        other = _walker(subject, case, seed)
        # The asker is a neighbor like any other.
        onward = other.hear(2, Walk(TITLE, other.neighbors[0], 5))
        names = {other.name_of(packet.to) for packet in onward}
        chosen |= names
        went_back = other if "neighbor 2" in names else went_back
    end = Library(subject.protocol("Walkers", SPEC), settings(case), 1, case.seed)
    turned = end.hear(0, Walk(TITLE, ORIGIN, 5, 3))
    at_random = ask(
        "the next hop is drawn from the neighbors other than the sender",
        len(chosen) == WALK_NEIGHBORS - 1 and "neighbor 2" not in chosen,
        f"each of the {WALK_NEIGHBORS - 1} others at one time or another",
        f"{TRIALS} walkers from neighbor 2 went to {', '.join(sorted(chosen))}",
        "draw with `self.ctx.rng`, among all neighbors but the sender",
    )
    onward_walk = Walk(TITLE, ORIGIN, 4, 4)
    findings = (
        sends(
            "a walker goes on to one neighbor, a step less and a hop more",
            sent,
            f"one {shown(onward_walk)}",
            weight=2.0,
            holds=[packet.message for packet in sent] == [onward_walk],
        ),
        seen_in(went_back, only_if(chosen, "no walker went on", at_random)),
        sends(
            "at a dead end a walker goes back",
            turned,
            "one Walk to neighbor 0, its only neighbor",
            "without others, the sender is the only choice",
            holds=[packet.to for packet in turned] == list(end.neighbors),
        ),
        sends(
            "the second walker that comes by goes on as well",
            again,
            "one Walk",
            "a walker may visit a node twice: it is no duplicate",
            holds=len(again) == 1,
        ),
    )
    if len(sent) != 1 or len(chosen) < 2:  # not one neighbor, or always the same
        return Verdict(essential(findings, 0, 1), case.seed, node.last_events())
    if all(finding.holds for finding in findings):  # or they would repeat a failure
        draws = _check_uniform_steps(subject, case), _check_first_steps(subject, case)
        return Verdict((*findings, *draws), case.seed, node.last_events())
    return Verdict(findings, case.seed, node.last_events())


@check(
    "3.2", "A walker ends where the title is, or with its last step", points=4,
    kind="one peer", names=("Walkers",), needs=("3.1",),
)  # fmt: skip
@also_visible("with 6 walkers of 7 steps", walkers=6, steps=7)
def walker_terminates(subject: Subject, case: Case) -> Verdict:
    node = _walker(subject, case)
    config = settings(case)
    expired = node.hear(0, Walk(TITLE, ORIGIN, 1, 6))
    on = node.hear(0, Walk(TITLE, ORIGIN, 2, 6))
    node.ask("share", TITLE)
    at_holder = node.hear(1, Walk(TITLE, ORIGIN, 5, 3))
    at_last = node.hear(1, Walk(TITLE, ORIGIN, 1, 3))
    asker = _walker(subject, case, seed_of(case.seed, "asker"))
    sent = start_search(asker)
    start = Walk(TITLE, asker.ctx.me.address, config.steps, 0)
    findings = (
        in_turn(
            sends("with steps=2 a walker goes on", on, "one Walk", holds=len(on) == 1),
            sends("with steps=1 a walker ends", expired, []),
        ),
        sends(
            "where the title is, it ends with a hit",
            at_holder,
            [(ORIGIN, Hit(TITLE, 4))],
            f"{HIT_RULE}; nothing is left to pass on",
        ),
        deduction(
            sends(
                "it finds the title with its last step too",
                at_last,
                "a Hit",
                holds=bool(at_last.only(Hit)),
            )
        ),
        sends(
            "the origin sends all walkers, each with all its steps",
            sent,
            f"{config.walkers} times {shown(start)}",
            "there are `self.config.walkers` of them, with `self.config.steps` each",
            holds=[packet.message for packet in sent] == [start] * config.walkers,
        ),
        _check_later_walkers(subject, case),
        check_later_hits(_walker(subject, case), _walk_for),
    )
    return Verdict(essential(findings, 0, 1), case.seed, node.last_events())


@check(
    "3.3", "Walkers meet as many libraries as random walkers do", points=5,
    kind="simulated", names=("Walkers",), needs=("3.1",), runs=25,
)  # fmt: skip
@advice_needs(walker_terminates)
@also_visible("with 4 walkers of 12 steps", degree=5, walkers=4, steps=12, runs=4)
def walker_coverage(subject: Subject, case: Case) -> Verdict:
    walkers = subject.protocol("Walkers", SPEC)
    nodes = case["nodes"]
    shares = []
    costs = []
    laws = []
    for run in (runs := play_each(walkers, case, _hopeless_search)):
        seed = run.scenario.seed
        asker = run.scenario.acts[0].node
        shares.append(len(visited(run, asker)) / nodes)
        costs.append(run.journal.count("sent", Walk))
        ideal = _ideal_searches(case, seed, asker)
        laws += [len({asker}.union(*walks)) / nodes for walks in ideal]
    mean = fmean(shares)
    theory = fmean(laws)
    price = case["walkers"] * case["steps"]
    margin = SLACK + DEVIATIONS * COVERAGE_STDDEV / sqrt(len(shares))
    findings = (
        ask(
            "walkers that find nothing take all their steps",
            set(costs) == {price},
            f"{case['walkers']} x {case['steps']} = {price}",
            f"{min(costs)} to {max(costs)} messages",
            "a walker must neither stop early nor split",
        ),
        Finding(
            "they meet as many libraries as random walkers do",
            1.0 if abs(mean - theory) <= margin else 0.0,
            f"{theory:.1%} of {nodes}, plus or minus {margin:.1%}",
            f"{mean:.1%} in {len(shares)} runs",
            "each step goes to a random neighbor, but not back",
        ),
    )
    last = worst(runs, lambda run: run.journal.count("sent", Walk) == price)
    title = "Nodes that the walkers visited in one of the runs"
    picture = query_overlay(last, last.scenario.acts[0].node, title)
    return verdict_on(last, essential(findings, 1), picture)


def _hopeless_search(case: Case, seed: int) -> Scenario:
    """Return a scenario with a search for a title that no node has."""
    return search(network_of(case, seed), seed, settings(case), seed % case["nodes"])


@check(
    "3.4", "Walkers find it as often, for as many messages", points=10, kind="cost",
    names=("Walkers",), needs=("3.1", "3.2"), runs=25, holders=4,
)  # fmt: skip
@advice_needs(walker_terminates)
@also_visible("with 4 walkers of 12 steps", degree=5, walkers=4, steps=12, runs=5)
def walker_message_cost(subject: Subject, case: Case) -> Verdict:
    walkers = subject.protocol("Walkers", SPEC)
    runs = case["runs"]
    searches = [play_search(walkers, case, seed) for seed in seeds_of(case.seed, runs)]
    successes = sum(map(got_hit, searches))
    ideal = 0.0
    hits = 0.0
    spent = sum(search.run.journal.count("sent", Walk) for search in searches)
    for run, asker, holders in searches:
        model = _ideal_searches(case, run.scenario.seed, asker)
        ideal += fmean(
            sum(_steps_to(holders, path) for path in paths) for paths in model
        )
        hits += fmean(any(node in holders for node in chain(*paths)) for paths in model)
    # The bands are wide enough that ideal walkers pass with few searches.
    first = 1 + DEVIATIONS * COST_STDDEV / sqrt(runs)
    bands = Bands(((first, 1.0), (1.4 * first, 0.5), (2.0 * first, 0.2)), floor=0.3)
    # Rule of succession: success is not certain even if the oracle never missed.
    tried = runs * ORACLE_RUNS
    least = max(1, fewest(runs, (hits * ORACLE_RUNS + 1) / (tried + 2)))
    cost = Finding(
        "they send as many messages as random walkers do",
        bands.share(spent, ideal),
        bands.says(ideal, f"messages in {runs} searches"),
        f"{spent:,} messages",
        "a walker stops where it finds the title",
        2.0,
    )
    findings = (
        ask(
            "walkers find it as often as random walkers do",
            successes >= least,
            f"in about {hits:.0f} of {runs} searches, and at least {least}",
            f"a hit in {successes} of {runs} searches",
            "a walker looks at the shelf wherever it comes",
        ),
        only_if(successes >= least, "too few searches found the title", cost),
        check_several_askers(walkers, case, 3.0),
    )
    return verdict_on(searches[-1].run, essential(findings, 1))


def _walker(subject: Subject, case: Case, seed: int | None = None) -> OneNode:
    walkers = subject.protocol("Walkers", SPEC)
    number = case.seed if seed is None else seed
    return Library(walkers, settings(case), WALK_NEIGHBORS, number)


def _check_uniform_steps(subject: Subject, case: Case) -> Finding:
    node = _walker(subject, case)
    steps = [node.hear(2, Walk(TITLE, ORIGIN, 5)) for _ in range(STEP_DRAWS)]
    counts = Counter(node.name_of(walker.to) for sent in steps for walker in sent)
    finding = ask(
        "each of the other neighbors is equally likely",
        # Check 3.2 reports a node that sends all walkers the same way.
        len(counts) == 1 or max(counts.values()) <= MAX_STEPS_TO_ONE,
        f"about {STEP_DRAWS // (WALK_NEIGHBORS - 1)} of {STEP_DRAWS} walkers to each",
        ", ".join(f"{counts[name]} to {name}" for name in sorted(counts)),
        "the draw is uniform among the neighbors other than the sender",
    )
    return seen_in(node, deduction(finding))


def _check_first_steps(subject: Subject, case: Case) -> Finding:
    node = _walker(subject, case)
    searches = []
    for number in range(TRIALS):
        node.ask("search", f"{TITLE}, volume {number}")
        searches.append([walker.to for walker in node.take()])
    ways = [set(peers) for peers in searches if len(peers) > 1]
    finding = ask(
        "each walker of a search takes its own random first step",
        not ways
        or (max(map(len, ways)) > 1 and len(set().union(*ways)) == WALK_NEIGHBORS),
        f"walkers that part, and reach all {WALK_NEIGHBORS} neighbors in time",
        f"in {len(ways)} searches they went to {len(set().union(*ways))} neighbors, "
        f"and to at most {max(map(len, ways), default=0)} in one search",
        "draw a neighbor for each walker",
    )
    return seen_in(node, deduction(finding))


def _check_later_walkers(subject: Subject, case: Case) -> Finding:
    node = _walker(subject, case)
    searches = searches_in_turn(node)
    onward = [node.hear(2, _walk_for(TITLE, number)) for number in range(TRIALS)]
    chosen = {walker.to for sent in onward for walker in sent}
    repeats = f"{TRIALS} walkers all went on to the same neighbor"
    return like_the_first(node, searches, repeats if len(chosen) == 1 else "")


def _ideal_searches(case: Case, seed: int, asker: int) -> list[list[list[int]]]:
    """Simulate reference searches; each is a list of the paths of its walkers."""
    graph = nx.Graph(network_of(case, seed))
    walkers = range(case["walkers"])
    rngs = (seeded(seed, "oracle", number) for number in range(ORACLE_RUNS))
    return [[_walk(graph, asker, case["steps"], rng) for _ in walkers] for rng in rngs]


def _steps_to(holders: list[int], path: list[int]) -> int:
    """Return the steps that a walker takes, if it stops at the first holder."""
    return next((i for i, node in enumerate(path, 1) if node in holders), len(path))


def _walk(graph: Any, asker: int, max_steps: int, rng: Rng) -> list[int]:
    """Return the nodes visited by a non-backtracking random walk."""
    reached = []
    before = -1
    here = asker
    for _ in range(max_steps):
        others = [neighbor for neighbor in graph[here] if neighbor != before] or [
            *graph[here]
        ]
        before = here
        here = rng.choice(others)
        reached.append(here)
    return reached


@check(
    "4.1", "The same seed gives the same run", points=5, kind="lossy",
    names=("Flood", "Walkers"), needs=("1.1", "3.1"),
)  # fmt: skip
def is_deterministic(subject: Subject, case: Case) -> Verdict:
    links = network_of(case, case.seed)
    asker = case.seed % case["nodes"]
    findings = []
    for name, changes in ("Flood", {"ttl": UNLIMITED_TTL}), ("Walkers", {"steps": 20}):
        scenario = search(links, case.seed, config_of(case, **changes), asker)
        finding = same_run(subject.protocol(name, SPEC), scenario)
        findings.append(
            msgspec.structs.replace(finding, claim=f"{name}: {finding.claim}")
        )
    return Verdict(tuple(findings), case.seed)
