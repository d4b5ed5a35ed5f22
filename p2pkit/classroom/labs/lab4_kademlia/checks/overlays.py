"""Checks 3.2, 3.3 and 4.2 to 5.1: whole overlays, and questions about one."""

from collections.abc import Iterator, Sequence
from functools import partial
from itertools import count, islice
from math import log2
from statistics import fmean
from typing import Any

from p2pkit.classroom.labs._advice import SOCKETS_ADVICE, only_if
from p2pkit.classroom.labs._repeatable import same_run
from p2pkit.classroom.labs._runs import (
    on_sockets,
    play_each,
    resized,
    success_rate,
    verdict_on,
)
from p2pkit.classroom.labs.check import Case, answer_finding, check, essential
from p2pkit.classroom.labs.evidence import worst
from p2pkit.classroom.labs.lab4_kademlia.checks.harness import (
    FINDER_DEPS,
    KADEMLIA_DEPS,
)
from p2pkit.classroom.labs.lab4_kademlia.wire import (
    BITS,
    SPEC,
    Ended,
    FindNode,
    Nodes,
    config_of,
)
from p2pkit.core import Rng
from p2pkit.core.driver import seeded
from p2pkit.faults import Constant, Link
from p2pkit.harness import (
    Act,
    Bands,
    Chart,
    Curve,
    Fate,
    Finding,
    Run,
    Scenario,
    Subject,
    Verdict,
    ask,
    play_whole,
    ramp,
)

# Overlays in virtual time, lookups in them, and their expected results.

SPACING_S = 0.2
"""Seconds between consecutive joins."""

SETTLE_S = 12.0
"""Seconds to wait after the last join, so that each node refreshes twice."""

GAP_S = 2.5
"""Seconds allowed for a lookup to finish."""


class JoinPlan:
    """The ids, join order and bootstrap contacts of an overlay.

    `case` gives the number of nodes and their settings; `seed` seeds all randomness.
    """

    def __init__(self, case: Case, seed: int) -> None:
        self.case = case
        self.seed = seed
        self.nodes = case["nodes"]
        self.ids = tuple(seeded(seed, "ids").sample(range(1 << BITS), self.nodes))

    def scenario(self, lasts_s: float, loss: float = 0.0) -> Scenario:
        """Return a scenario with only the joins: no lookups and no crashes."""
        rng = seeded(self.seed, "joins")
        return Scenario(
            nodes=self.nodes,
            seed=self.seed,
            config=config_of(self.case),
            ids=self.ids,
            lasts_s=lasts_s,
            joins={
                i: tuple(rng.sample(range(i), min(3, i))) for i in range(1, self.nodes)
            },
            starts_s={i: SPACING_S * i for i in range(self.nodes)},
            link=Link(latency=Constant(0.01), loss=loss),
        )


def settled_s(nodes: int) -> float:
    """Return the time by which all nodes have joined and filled their buckets."""
    return SPACING_S * nodes + SETTLE_S


def run_lookups(finder: type[Any], case: Case, seed: int, lookups: int) -> Run:
    """Let an overlay settle, and run lookups in it."""
    plan = JoinPlan(case, seed)
    rng = seeded(seed, "lookups")
    at_s = settled_s(plan.nodes)
    askers = rng.sample(range(plan.nodes), min(plan.nodes, lookups))
    acts = tuple(
        Act(at_s + 0.1 * i, askers[i % len(askers)], "find", (rng.getrandbits(BITS),))
        for i in range(lookups)
    )
    scenario = plan.scenario(at_s + 0.1 * lookups + GAP_S)
    return play_whole(finder, scenario.but(acts=acts))


def recalls(run: Run, k: int) -> list[float]:
    """Return each lookup's recall: the share of the true k closest that it found."""
    ids = run.scenario.ids
    closest = {
        (node, event.target): set(event.closest) for _, node, event in run.events(Ended)
    }
    shares = []
    for act in run.scenario.acts:
        target = act.args[0]
        own = ids[act.node]
        others = sorted(
            (node_id for node_id in ids if node_id != own), key=lambda i: i ^ target
        )
        got = closest.get((run.scenario.name(act.node), target), set())
        shares.append(len(got & set(others[:k])) / min(k, len(others)))
    return shares


def mean_requests(run: Run) -> float:
    """Return the mean number of requests per lookup, from the journal."""
    wanted = _lookups(run)
    asked = sum(
        (entry.node, entry.message.target) in wanted
        for entry in run.journal.of("sent", FindNode)
    )
    return asked / len(run.scenario.acts)


def max_in_flight(run: Run) -> int:
    """Return the maximum number of requests that any lookup had in flight."""
    wanted = _lookups(run)
    answer_s = run.scenario.config.answer_s  # type: ignore[attr-defined]
    waiting: dict[tuple[str, int], tuple[tuple[str, int], float]] = {}
    most = 0
    for entry in run.journal.entries:
        if entry.way == "sent" and isinstance(entry.message, FindNode):
            walk = entry.node, entry.message.target
            if walk in wanted:
                waiting[entry.node, entry.message.tag] = walk, entry.at_s
                open_now = [
                    at_s
                    for each, at_s in waiting.values()
                    if each == walk and entry.at_s - at_s < answer_s
                ]
                most = max(most, len(open_now))
        elif entry.way == "heard" and isinstance(entry.message, Nodes):
            waiting.pop((entry.node, entry.message.tag), None)
    return most


def _lookups(run: Run) -> set[tuple[str, int]]:
    """Return the node and the target of each lookup."""
    return {(run.names[act.node], act.args[0]) for act in run.scenario.acts}


LOOKUPS = 30


@check(
    "3.2", "lookups find the k closest of all nodes", points=10, kind="simulated",
    names=FINDER_DEPS, needs=("3.1",), runs=5,
)  # fmt: skip
def finds_closest(subject: Subject, case: Case) -> Verdict:
    finder = subject.protocol("Finder", SPEC)
    k = case["k"]
    play = partial(run_lookups, finder, case, lookups=LOOKUPS)
    rate, runs = success_rate(case, play, lambda x: fmean(recalls(x, k)) >= RECALL, 0.6)
    mean = fmean(share for run in runs for share in recalls(run, k))
    most = max(map(max_in_flight, runs))
    findings = (
        Finding(
            f"lookups find {RECALL:.0%} of the {case['k']} closest of all nodes",
            1.0 if rate.is_enough else ramp(mean, 0.5, RECALL) / 2,
            f"in {rate.needed} of {rate.planned} runs",
            f"{mean:.1%} in all; {rate}",
            "a lookup goes on until the k closest that it has heard of have answered",
            3.0,
        ),
        ask(
            "never more than alpha requests of a lookup are in flight",
            0 < most <= case["alpha"],
            f"{case['alpha']}",
            f"{most}",
            "count the requests that have had neither a reply nor a timeout",
        ),
    )
    failed = worst(runs, lambda run: min(recalls(run, k)))
    shares = recalls(failed, k)
    failed._show_case(failed.scenario.acts[shares.index(min(shares))])
    return verdict_on(failed, essential(findings, 0))


RECALL = 0.98
"""Required recall; the reference had 99.5 % or more in 36 runs of 24 to 120 nodes."""


@check(
    "3.3", "a lookup takes few requests more than k", points=20, kind="cost",
    names=FINDER_DEPS, needs=("3.1",),
)  # fmt: skip
def lookup_cost(subject: Subject, case: Case) -> Verdict:
    finder = subject.protocol("Finder", SPEC)
    sizes = sorted({case["nodes"], 2 * case["nodes"]})
    runs = [
        run_lookups(finder, resized(case, n), case.seed + n, LOOKUPS) for n in sizes
    ]
    recall = [share for run in runs for share in recalls(run, case["k"])]
    means = [mean_requests(run) for run in runs]
    theory = [expected_requests(nodes, case["k"], case["alpha"]) for nodes in sizes]
    curves = (
        Curve("yours", tuple(zip(map(float, sizes), means, strict=True))),
        Curve("reference", tuple(zip(map(float, sizes), theory, strict=True))),
    )
    chart = Chart("Requests of one lookup", "nodes", "requests (mean)", curves)
    shares = [*map(COST_BANDS.share, means, theory)]
    weakest = worst(range(len(sizes)), shares.__getitem__)
    finding = Finding(
        "a lookup takes few requests more than k",
        fmean(shares),
        COST_BANDS.says(theory[weakest], "requests"),
        f"{means[weakest]:.1f} with {sizes[weakest]} nodes",
        "ask the closest first, and stop when the k closest have answered",
    )
    reason = f"its lookups find only {fmean(recall):.0%} of the closest"
    finding = only_if(fmean(recall) >= MIN_RECALL_FOR_COST, reason, finding)
    runs[weakest]._show_case(runs[weakest].scenario.acts[0])
    return verdict_on(runs[weakest], [finding], chart)


MIN_RECALL_FOR_COST = 0.9
"""Minimum recall for the cost to count: skipping the work would be cheap too."""

COST_BANDS = Bands(((1.2, 1.0), (1.6, 0.6), (2.5, 0.3)), floor=0.5)


def expected_requests(nodes: int, k: int, alpha: int) -> float:
    """Return the reference solution's approximate number of requests per lookup.

    Fitted to 36 runs of the reference with 24 to 120 nodes, k of 5 to 8 and alpha of 2
    to 4: each mean was between 0.91 and 1.09 times this.
    """
    return 0.5 + 0.68 * k + 0.58 * log2(nodes / k) + 0.27 * alpha


@check(
    "4.2", "values are found despite packet loss and crashes", points=12, kind="lossy",
    names=KADEMLIA_DEPS, needs=("3.1", "4.1"), runs=3, loss=0.1, dead=0.2, enough=0.93,
)  # fmt: skip
def survives_faults(subject: Subject, case: Case) -> Verdict:
    kademlia = subject.protocol("Kademlia", SPEC)
    runs = play_each(kademlia, case, _crash_scenario)
    tried = VALUES * len(runs)
    good = sum(
        event.value == _value_for(event.target, run.scenario.seed)
        for run in runs
        for _, _, event in run.events(Ended)
    )
    finding = Finding(
        f"values are found with {case['loss']:.0%} of the packets lost, and "
        f"{case['dead']:.0%} of the nodes crashed since they were put",
        ramp(good / tried, 0.5, case["enough"]),
        f"{case['enough']:.0%} of {tried}",
        f"{good} of them",
        "after a timeout, a lookup goes on to the next replica",
    )
    failed = worst(runs, lambda run: -len(_failed_gets(run)))
    for act in _failed_gets(failed)[:1]:
        failed._show_case(act)
    return verdict_on(failed, [finding])


def _failed_gets(run: Run) -> list[Act]:
    fetched = {(event.target, event.value) for _, _, event in run.events(Ended)}
    gets = {act.args[0]: act for act in run.scenario.acts if act.verb == "get"}
    seed = run.scenario.seed
    return [
        act for key, act in gets.items() if (key, _value_for(key, seed)) not in fetched
    ]


# Values stored per run, minimum surviving replicas of each, and maximum keys tried to
# find such values.
VALUES = 25
MIN_REPLICAS = 3
MAX_KEY_TRIES = 10_000


@check(
    "4.3", "the same seed gives the same run, wherever the nodes are", points=4,
    kind="simulated", names=KADEMLIA_DEPS, needs=("3.1", "4.1"), nodes=20,
)  # fmt: skip
def is_deterministic(subject: Subject, case: Case) -> Verdict:
    kademlia = subject.protocol("Kademlia", SPEC)
    plan = JoinPlan(case, case.seed)
    at_s = settled_s(case["nodes"])
    put = Act(at_s, 1, "put", (5, _value_for(5, case.seed)))
    scenario = plan.scenario(at_s + 6.0).but(
        acts=(put, Act(at_s + 3.0, 2, "get", (5,)))
    )
    return Verdict((same_run(kademlia, scenario),), case.seed)


@check(
    "4.4", "Kademlia does the same on real sockets", points=8, kind="sockets",
    names=KADEMLIA_DEPS, needs=("3.1", "4.1"), nodes=16,
)  # fmt: skip
def runs_on_sockets(subject: Subject, case: Case) -> Verdict:
    kademlia = subject.protocol("Kademlia", SPEC)
    plan = JoinPlan(case, case.seed)
    nodes = case["nodes"]
    keys = [seeded(case.seed, "keys", i).getrandbits(32) for i in range(SOCKET_VALUES)]
    acts = []
    for put_s, get_s in PUT_GET_TIMES_S:
        for i, key in enumerate(keys):
            acts.append(Act(put_s, i % nodes, "put", (key, _value_for(key, case.seed))))
            acts.append(Act(get_s, (i + 3) % nodes, "get", (key,)))
    scenario = plan.scenario(PUT_GET_TIMES_S[-1][1] + 3.0).but(
        acts=tuple(acts), starts_s={i: 0.05 * i for i in range(nodes)}
    )

    stored = {(key, _value_for(key, case.seed)) for key in keys}

    def fetched(run: Run) -> set[tuple[int, bytes | None]]:
        ended = ((event.target, event.value) for _, _, event in run.events(Ended))
        return {pair for pair in ended if isinstance(pair[1], bytes)}

    def is_decided(run: Run) -> bool:
        return fetched(run) >= stored or not fetched(run) <= stored

    run = on_sockets(kademlia, scenario, is_decided)
    finding = ask(
        f"{SOCKET_VALUES} values that are put are found by others",
        fetched(run) >= stored,
        f"{SOCKET_VALUES}",
        f"{len(fetched(run) & stored)}",
        SOCKETS_ADVICE,
    )
    return verdict_on(run, [finding])


SOCKET_VALUES = 8

PUT_GET_TIMES_S = ((2.5, 4.0), (5.5, 7.0), (9.0, 11.0))
"""Times of the puts and gets in the run on sockets. The reference solution succeeds at
the first attempt; a loaded machine may need the later ones."""


def _crash_scenario(case: Case, seed: int) -> Scenario:
    """Store values, crash some nodes, and get the values from surviving nodes."""
    plan = JoinPlan(case, seed)
    nodes = case["nodes"]
    rng = seeded(seed, "struck")
    at_s = settled_s(nodes)
    dead = rng.sample(range(1, nodes), round(case["dead"] * nodes))
    alive = [number for number in range(nodes) if number not in dead]
    left = {plan.ids[number] for number in alive}
    keys = list(islice(_surviving_keys(plan.ids, left, case["k"], rng), VALUES))
    acts = [
        Act(at_s + 0.1 * i, rng.randrange(nodes), "put", (key, _value_for(key, seed)))
        for i, key in enumerate(keys)
    ]
    crash_s = at_s + 0.1 * VALUES + 5.0
    acts += [
        Act(crash_s + 0.1 * i, rng.choice(alive), "get", (key,))
        for i, key in enumerate(keys)
    ]
    fates = tuple(Fate(crash_s, number, "kill") for number in dead)
    scenario = plan.scenario(crash_s + 0.1 * VALUES + 8.0, case["loss"])
    return scenario.but(acts=tuple(acts), fates=fates)


def _surviving_keys(
    ids: Sequence[int], left: set[int], k: int, rng: Rng
) -> Iterator[int]:
    """Yield keys for which enough of the k closest nodes survive.

    No lookup can find a value whose replicas have all crashed. If too few nodes
    survive, any key is accepted after `MAX_KEY_TRIES` attempts.
    """
    for tries in count():
        key = rng.getrandbits(32)
        keepers = sorted(ids, key=lambda node_id: node_id ^ key)[:k]
        if len(left.intersection(keepers)) >= MIN_REPLICAS or tries > MAX_KEY_TRIES:
            yield key


def _value_for(key: int, seed: int) -> bytes:
    """Return a key's random value, which a node cannot guess without receiving it."""
    return f"card {seeded(seed, 'card', key).getrandbits(32):08x}".encode()


OWN_LOOKUPS = 20


def own_run(subject: Subject, case: Case) -> Run:
    """Run the student's `Kademlia` with the student's seed.

    The overlay settles, then 20 nodes in turn look up one id each.
    """
    kademlia = subject.protocol("Kademlia", SPEC)
    run = run_lookups(kademlia, case, case["seed"], OWN_LOOKUPS)
    first = run.scenario.acts[0]  # the lookup that the view shows
    lookup = run.names[first.node], first.args[0]
    run.roles[lookup[0]] = "source"
    for name in run.names:
        run.label(name, "not queried", "gray")
    for entry in run.journal.of("heard", FindNode):
        if (entry.peer, entry.message.target) == lookup:
            run.label(entry.node, "queried", "orange", entry.at_s)
    for at_s, node, ended in run.events(Ended):
        for name, node_id in zip(run.names, run.scenario.ids, strict=True):
            if (node, ended.target) == lookup and node_id in ended.closest:
                rank = ended.closest.index(node_id) + 1
                run.label(name, "in the result", "green", at_s, str(rank))
    return run


@check(
    "5.1", "you can read your own run", points=10, kind="question",
    names=("answer_1", "answer_2", "answer_3", "answer_4", *KADEMLIA_DEPS),
    needs=("3.1",),
)  # fmt: skip
def own_run_answers(subject: Subject, case: Case) -> Verdict:
    run = own_run(subject, case)
    first = run.scenario.acts[0]
    own = run.scenario.ids[first.node]
    target = first.args[0]
    closest = min({*run.scenario.ids} - {own}, key=lambda node_id: node_id ^ target)
    findings = (
        answer_finding(
            subject,
            "answer_1",
            closest,
            0,
            "which id is closest to the first that was looked up",
        ),
        answer_finding(
            subject,
            "answer_2",
            mean_requests(run),
            0.02,
            f"how many requests the {OWN_LOOKUPS} lookups took, on average",
        ),
        answer_finding(
            subject,
            "answer_3",
            run.journal.count("sent", FindNode),
            0,
            "how many requests all nodes sent in the whole run",
        ),
        answer_finding(
            subject,
            "answer_4",
            0.5,
            0.01,
            "which share of all ids belongs into bucket 31",
        ),
    )
    if fmean(recalls(run, case["k"])) == 0:
        return Verdict(stopped="these questions need lookups that find a node")
    return Verdict(findings, case["seed"])
