"""Checks 2.3, 3.2 and 4.2 to 5.1: whole rings, and questions about one."""

from collections.abc import Sequence
from functools import partial
from math import log2
from statistics import fmean

from p2pkit.classroom.labs._advice import advice_needs
from p2pkit.classroom.labs._repeatable import same_run
from p2pkit.classroom.labs._runs import on_sockets, resized, success_rate, verdict_on
from p2pkit.classroom.labs.check import Case, answer_finding, check, essential
from p2pkit.classroom.labs.evidence import seen_in, worst
from p2pkit.classroom.labs.lab3_chord import wire
from p2pkit.classroom.labs.lab3_chord.checks.intervals import (
    FINGERED_DEPS,
    LASTING_DEPS,
    RING_DEPS,
    owner_of,
    successors_of,
)
from p2pkit.classroom.labs.lab3_chord.checks.rings import (
    CLOSE_ROUNDS,
    SPACING_S,
    RingObservation,
    count_correct,
    grow_ring,
    has_closed,
    is_closed,
    join_plan,
    mean_hops,
    rate_finding,
    ring_overlay,
    run_lookups,
    stable_s,
    wrong_lookup,
)
from p2pkit.classroom.labs.lab3_chord.checks.routing import stabilizes
from p2pkit.core.driver import seeded
from p2pkit.harness import (
    Act,
    Bands,
    Chart,
    Curve,
    Fate,
    Finding,
    Run,
    Subject,
    Verdict,
    ask,
    seed_of,
)
from p2pkit.harness.scenarios.comparison import compare
from p2pkit.harness.scenarios.findings import in_turn


@check(
    "2.3", "members that join one by one and eight at once form one ring", points=10,
    kind="simulated", names=RING_DEPS, needs=("2.1", "2.2"), runs=6,
)  # fmt: skip
@advice_needs(stabilizes)
def forms_one_ring(subject: Subject, case: Case) -> Verdict:
    ring = subject.protocol("Ring", wire.SPEC)
    rate, watched = success_rate(case, partial(grow_ring, ring, case), has_closed, 0.7)
    seeds = [observation.run.scenario.seed for observation in watched[:3]]
    last = worst(
        watched,
        lambda observation: has_closed(observation) - bool(observation.broke_s) / 2,
    ).run
    closed_s = join_plan(case, case.seed).joined_s + CLOSE_ROUNDS
    runs = [run_lookups(ring, case, seed, closed_s, 40) for seed in seeds]
    right = sum(map(count_correct, runs))
    asked = 40 * len(seeds)
    findings = (
        rate_finding(
            f"{case['nodes']} members form one ring, {CLOSE_ROUNDS} rounds after the "
            "last has joined",
            rate,
            "each member ends with the next member on the ring as its successor",
            3.0,
        ),
        ask(
            "the ring stays connected while nodes join",
            not any(observation.broke_s for observation in watched),
            "an unbroken ring at any time",
            _first_break(watched),
            "never give up a successor for one further away",
        ),
        seen_in(
            wrong_lookup(runs),
            ask(
                "every lookup finds the owner",
                right == asked,
                "the true owner each time",
                f"{right} of {asked} lookups",
                "the owner of a key is the first member at or after it",
                2.0,
            ),
        ),
    )
    return verdict_on(last, essential(findings, 0), ring_overlay(last))


@check(
    "3.2", "a lookup takes about half of log2 N hops", points=20, kind="cost",
    names=FINGERED_DEPS, needs=("2.1", "3.1"), nodes=64, lookups=80,
)  # fmt: skip
@advice_needs(stabilizes)
def lookup_hops(subject: Subject, case: Case) -> Verdict:
    fingered = subject.protocol("Fingered", wire.SPEC)
    sizes = sorted({case["nodes"] // 4, case["nodes"] // 2, case["nodes"]})
    runs = []
    for nodes in sizes:
        few = resized(case, nodes)
        seed = seed_of(case.seed, nodes)
        quiet_s = stable_s(join_plan(few, seed), few)
        runs.append(run_lookups(fingered, few, seed, quiet_s, case["lookups"]))
    wrong = sum(case["lookups"] - count_correct(run) for run in runs)
    means = [mean_hops(run) for run in runs]
    shares = {
        n: HOP_BANDS.share(mean, expected_hops(n))
        for n, mean in zip(sizes, means, strict=True)
    }
    weakest = worst(sizes, shares.get)
    yours = Curve("yours", tuple(zip(map(float, sizes), means, strict=True)))
    theory = Curve("half of log2", tuple((float(n), expected_hops(n)) for n in sizes))
    title = "Hops of a lookup to the key's predecessor"
    chart = Chart(title, "members", "hops (mean)", (yours, theory))
    costly = Finding(
        "a lookup takes half of log2 N hops",
        fmean(shares.values()),
        HOP_BANDS.says(expected_hops(weakest), "hops"),
        f"{means[sizes.index(weakest)]:.2f} with {weakest} members",
        "go as far as you can without passing the key: the closest known member "
        "before it",
    )
    measured = f"{wrong} lookups found no owner, or a wrong one"
    rule = "a lookup never passes its key"
    finds = ask("every lookup finds the owner", not wrong, "all right", measured, rule)
    return verdict_on(wrong_lookup(runs), [in_turn(finds, costly)], chart)


def expected_hops(nodes: int) -> float:
    """Return log2(nodes) / 2, the mean hop count that the Chord paper predicts."""
    return 0.5 * log2(nodes)


HOP_BANDS = Bands(((1.35, 1.0), (1.8, 0.6), (2.5, 0.3)), floor=0.5)
"""Cost bands relative to log2(N) / 2. The reference solution took 0.81 to 1.17 times
that in 36 runs of 12 to 64 members with 60 lookups each; without fingers, 64 members
take ten times as much."""


@check(
    "4.2", "the same seed gives the same run, wherever the members are", points=4,
    kind="simulated", names=LASTING_DEPS, needs=("2.2", "3.1"), nodes=16,
)  # fmt: skip
def is_deterministic(subject: Subject, case: Case) -> Verdict:
    lasting = subject.protocol("Lasting", wire.SPEC)
    plan = join_plan(case, case.seed)
    acts = (Act(plan.joined_s + CLOSE_ROUNDS, 3, "locate", (5,)),)
    lasts_s = plan.joined_s + CLOSE_ROUNDS + SPACING_S
    fates = (
        Fate(plan.joined_s + CLOSE_ROUNDS - CRASH_S, 5, "kill"),
    )  # as in `own_run`
    scenario = plan.scenario(case, case.seed, lasts_s).but(acts=acts, fates=fates)
    return Verdict((same_run(lasting, scenario),), case.seed)


@check(
    "4.3", "Lasting closes its ring on real sockets as well", points=8, kind="sockets",
    names=LASTING_DEPS, needs=("2.3", "3.1"), nodes=10,
)  # fmt: skip
def runs_on_sockets(subject: Subject, case: Case) -> Verdict:
    lasting = subject.protocol("Lasting", wire.SPEC)
    nodes = case["nodes"]
    plan = join_plan(case, case.seed)
    rng = seeded(case.seed, "lookups")
    asked = [
        (rng.randrange(nodes), rng.randrange(1 << case["bits"]))
        for _ in range(UDP_LOOKUPS)
    ]
    acts = tuple(
        Act(at_s + 0.01 * i, node, "locate", (key,))
        for at_s in LOOKUP_TIMES_S
        for i, (node, key) in enumerate(asked)
    )
    starts = {i: 0.1 * i for i in range(nodes)}
    quick = wire.Config.of(wire.config_of(case), stabilize_s=0.25, fix_s=0.05)
    scenario = plan.scenario(case, case.seed, LOOKUP_TIMES_S[-1] + 2.0).but(
        acts=acts, config=quick, starts_s=starts, joins={i: (0,) for i in starts if i}
    )
    rounds = [range(i, i + UDP_LOOKUPS) for i in range(0, len(acts), UDP_LOOKUPS)]

    def state(run: Run) -> tuple[int, bool]:
        correct = max(count_correct(run, lookups, range(nodes)) for lookups in rounds)
        return correct, is_closed(run, range(nodes))

    run = on_sockets(lasting, scenario, lambda run: state(run) == (UDP_LOOKUPS, True))
    right, closed = state(run)
    rule = "on sockets, messages may arrive later and in another order"
    finding = in_turn(
        ask(f"{nodes} members on sockets close their ring", closed, hint=rule),
        compare("lookups find owners", "lookups that did:", right, UDP_LOOKUPS, rule),
    )
    return verdict_on(run, [finding], ring_overlay(run, range(nodes)))


LOOKUP_TIMES_S = (3.0, 5.0, 9.0)
"""Times at which the run on sockets looks up all keys. The reference solution is
correct at the first; a loaded machine may need the later ones."""

UDP_LOOKUPS = 20


def _first_break(watched: Sequence[RingObservation]) -> str:
    for observation in watched:
        if observation.broke_s is not None:
            seed = observation.run.scenario.seed
            return f"broken at T={observation.broke_s:.2f} in the run with seed {seed}"
    return f"unbroken in {len(watched)} runs"


LOOKUPS = 100

CRASH_S = 1.0
"""Seconds between the crash of some members and the first lookup."""


def own_run(subject: Subject, case: Case) -> Run:
    """Run the student's `Lasting` with the student's seed.

    A ring grows, some members crash, and one second later 100 keys are looked up.
    """
    lasting = subject.protocol("Lasting", wire.SPEC)
    seed = case["seed"]
    joined_s = join_plan(case, seed).joined_s
    at_s = joined_s + CLOSE_ROUNDS
    run = run_lookups(lasting, case, seed, at_s, LOOKUPS, crash_s := at_s - CRASH_S)
    ids = dict(zip(run.names, run.scenario.ids, strict=True))
    before = successors_of(ids.values())
    after = successors_of(run.scenario.ids[number] for number in run.alive)
    for entry in run.journal.of("sent", wire.Ask):  # each goes to the current successor
        right = (before if entry.at_s < crash_s else after).get(ids[entry.node])
        if ids.get(entry.peer) == right:
            run.label(entry.node, "correct successor", "green", entry.at_s)
        elif entry.at_s > joined_s:
            run.label(entry.node, "dead or wrong successor", "orange", entry.at_s)
    return run


@check(
    "5.1", "you can read your own run", points=10, kind="question",
    names=("answer_1", "answer_2", "answer_3", "answer_4", *LASTING_DEPS),
    needs=("3.1",),
)  # fmt: skip
def own_run_answers(subject: Subject, case: Case) -> Verdict:
    run = own_run(subject, case)
    hops = [event.hops for _, _, event in run.events(wire.Located)]
    last = (1 << case["bits"]) - 1
    findings = (
        answer_finding(
            subject,
            "answer_1",
            owner_of(last, run.scenario.ids),
            0,
            f"the owner of key {last} before the crash",
        ),
        answer_finding(
            subject,
            "answer_2",
            count_correct(run),
            0,
            f"how many of the {LOOKUPS} lookups found the living owner",
        ),
        answer_finding(
            subject,
            "answer_3",
            fmean(hops) if hops else -1,
            0.02,
            "how many hops the answered ones took, on average",
        ),
        answer_finding(
            subject,
            "answer_4",
            0.5,
            0.05,
            "how many hops more it will be for twice as many members",
        ),
    )
    return Verdict(findings, case["seed"])
