"""Checks 2.3 to 2.5 and 4.1 to 5.1: whole groups, and the questions about one."""

from functools import partial
from math import ceil, inf
from statistics import median

from p2pkit.classroom.labs._advice import SOCKETS_ADVICE, only_if
from p2pkit.classroom.labs._pace import excused, seconds
from p2pkit.classroom.labs._repeatable import same_run
from p2pkit.classroom.labs._runs import (
    also_visible,
    on_sockets,
    play_each,
    resized,
    verdict_on,
)
from p2pkit.classroom.labs.check import ROUNDING, Case, answer_finding, check, essential
from p2pkit.classroom.labs.evidence import worst
from p2pkit.classroom.labs.lab5_failure_detection import wire
from p2pkit.classroom.labs.lab5_failure_detection.checks.harness import (
    MAX_LATE_PERIODS,
    PROBER_DEPS,
    SWIM,
)
from p2pkit.core import LabError
from p2pkit.core.driver import seeded
from p2pkit.faults import Constant, Link
from p2pkit.harness import (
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
    mean_interval,
    play_whole,
    ramp,
    seed_of,
)
from p2pkit.harness.scenarios.comparison import compare
from p2pkit.harness.scenarios.findings import in_turn

LATENCY_S = 0.01

MAX_LOAD = 20
"""Maximum messages per member and period before a run is aborted; with three helpers
and 20 % packet loss, the reference solution sends about six."""


def group_scenario(
    case: Case, seed: int, lasts_s: float, loss: float = 0.0
) -> Scenario:
    """Return a fault-free scenario in which every member knows all others."""
    return Scenario(
        nodes=case["nodes"],
        seed=seed,
        config=wire.config_of(case),
        lasts_s=lasts_s,
        link=Link(latency=Constant(LATENCY_S), loss=loss),
        most_messages=round(MAX_LOAD * case["nodes"] * lasts_s),
    )


# Detection time: how soon is a crash detected?

CRASH_GAP_S = 6.0

CRASHES = 2
"""Crashes per run, `CRASH_GAP_S` seconds apart. With more, members that still ping an
earlier victim would detect the next crash later than theory predicts."""

# One in this many crashes may be reported late, or not before the run ends: by chance,
# no member may ping the victim for six periods.
LATE_ONE_IN = 10
MISSED_ONE_IN = 20


@check(
    "2.3", "a crash is noticed after e / (e - 1) periods", points=7, kind="simulated",
    names=PROBER_DEPS, needs=("2.1", "2.2"), runs=60, nodes=10,
)  # fmt: skip
def detection_time(subject: Subject, case: Case) -> Verdict:
    prober = subject.protocol("Prober", wire.SPEC)
    waits: list[float] = []
    unseen = 0
    delays_s: list[float] = []  # from a ping to the declaration
    runs = play_each(prober, case, _crash_scenario)
    for run in runs:
        for fate in run.scenario.fates:
            at_s = fate.at_s
            name = run.names[fate.node]
            pings = (
                x.at_s for x in run.journal.of("sent", wire.Ping) if x.peer == name
            )
            ping_s = next((ping for ping in pings if ping > at_s), None)
            down_s = min((x for x in _down_times(run, fate) if x > at_s), default=None)
            if ping_s is None or down_s is None:
                unseen += 1
                continue
            waits.append(ceil(ping_s - at_s))
            delays_s.append(down_s - ping_s)
    latest_s = 1 + MAX_LATE_PERIODS + ROUNDING
    usual_s = median(delays_s or [1.0])
    is_paced = usual_s <= latest_s
    if is_paced:
        latest_s = 2 + ROUNDING  # for some probes, see `Harness.wait_for_failure`
    slow = sum(not 0.95 <= delay_s <= latest_s for delay_s in delays_s)
    mean, half = mean_interval(waits) if len(waits) > 1 else (0.0, 1.0)
    theory = first_detection(case["nodes"] - CRASHES / 2)
    margin = SLACK + half
    findings = (
        ask(
            "the detection time matches the theory",
            bool(waits) and abs(mean - theory) <= margin,
            f"{theory:.2f} periods, plus or minus {margin:.2f}",
            f"{mean:.2f} periods in {len(waits)} crashes",
            "each pings one of all others in each period, at random",
            2.0,
        ),
        ask(
            "a failed probe is declared at the end of its period",
            bool(waits)
            and unseen <= len(waits) // MISSED_ONE_IN
            and slow <= len(waits) // LATE_ONE_IN,
            "one period after the ping",
            f"{slow} of {len(waits)} earlier or later, {unseen} never"
            + f"; most after {seconds(usual_s)}" * bool(slow),
            "fail a probe one period after its ping",
        ),
    )
    if not is_paced:  # a run may end before a slow probe has failed
        findings = (excused(findings[1], findings[0]), findings[1])
    return Verdict(essential(findings, 0), case.seed, runs[-1].last_events())


def first_detection(nodes: float) -> float:
    """Return the mean periods until a crashed node is pinged: about e / (e - 1).

    Examples
    --------
    >>> round(first_detection(24), 2), round(first_detection(10_000), 3)
    (1.56, 1.582)
    """
    others = nodes - 1
    return float(1 / (1 - (1 - 1 / others) ** others))


SLACK = 0.25
"""Margin in periods, added to the confidence interval of the mean. In 30 cases of 120
crashes the reference was -0.14 to +0.22 off theory; the half-width was 0.15 to 0.2."""


# How often is a living member declared dead?

PERIODS = 25


@check(
    "2.4", "the false positive rate under packet loss matches the theory", points=7,
    kind="simulated", names=PROBER_DEPS, needs=("2.1", "2.2"), runs=3, nodes=24,
)  # fmt: skip
@also_visible("with 2 helpers", nodes=26, helpers=2, loss=0.15)
def false_positive_rate(subject: Subject, case: Case) -> Verdict:
    prober = subject.protocol("Prober", wire.SPEC)
    loss = case["loss"]
    helpers = case["helpers"]
    runs = play_each(
        prober, case, partial(group_scenario, lasts_s=PERIODS + 1.0, loss=loss)
    )
    false = sum(len(run.events(wire.Down)) for run in runs)
    probes = len(runs) * case["nodes"] * PERIODS
    rate = false / probes
    theory = false_alarm_rate(loss, helpers)
    finding = ask(
        f"with {loss:.0%} packet loss, as many probes fail as theory predicts",
        abs(rate / theory - 1) <= TOLERANCE,
        f"(1 - q^2)(1 - q^4)^{helpers} with q = {1 - loss:.2f}: {theory:.2%} of all "
        f"probes, plus or minus {TOLERANCE:.0%} of that",
        f"{rate:.2%}: {false} of {probes:,} probes",
        "a probe fails if neither the target nor a helper answers within a period",
    )
    ladder = [(float(k), false_alarm_rate(loss, k)) for k in range(5)]
    chart = Chart(
        "False positives: failed probes of a live member",
        "helpers",
        "share of probes",
        (Curve("theory", tuple(ladder)), Curve("yours", ((float(helpers), rate),))),
    )
    return verdict_on(_at_false_death(runs[-1]), [finding], chart)


def _at_false_death(run: Run) -> Run:
    """Let a run's log end at the first death of a live member, if there is one."""
    victims = [run.nodes[x.node].me.address for x in run.scenario.fates[:1]]
    for at_s, name, down in run.events(wire.Down):
        if down.about not in victims or at_s < run.scenario.fates[0].at_s:
            run._show_moment(name, at_s)
            break
    return run


def false_alarm_rate(loss: float, helpers: int) -> float:
    """Return the share of probes of a live target that fail (false positives).

    A direct round trip takes two packets; one through a helper takes four.

    Examples
    --------
    >>> [round(false_alarm_rate(0.05, k) * 1.582, 4) for k in (0, 1, 3)]
    [0.1542, 0.0286, 0.001]
    """
    q = 1 - loss
    return float((1 - q**2) * (1 - q**4) ** helpers)


TOLERANCE = 0.4
"""Relative tolerance; the reference was within 17 % in 36 cases of three runs."""


# Message cost.


@check(
    "2.5", "a member sends two messages a period, however large the group", points=20,
    kind="cost", names=PROBER_DEPS, needs=("2.1", "2.2"),
)  # fmt: skip
def message_cost(subject: Subject, case: Case) -> Verdict:
    prober = subject.protocol("Prober", wire.SPEC)
    sizes = (case["nodes"] // 2, case["nodes"], 3 * case["nodes"])
    groups = (
        group_scenario(resized(case, n), seed_of(case.seed, n), QUIET_S) for n in sizes
    )
    runs = [play_whole(prober, group) for group in groups]
    loads = [run.journal.count("sent") / run.scenario.nodes / QUIET_S for run in runs]
    share = min(COST_BANDS.share(load, 2.0) for load in loads)
    finding = Finding(
        "a member sends two messages in a period, however large the group is",
        share,
        COST_BANDS.says(2.0, "messages"),
        "; ".join(f"{load:.2f} with {n}" for load, n in zip(loads, sizes, strict=True)),
        "one Ping in each period, and one Ack for each that comes; helpers are asked "
        "only when there is no answer",
    )
    chart = Chart(
        "Messages of one member in one period",
        "members",
        "messages",
        (
            Curve("yours", tuple(zip(map(float, sizes), loads, strict=True))),
            Curve("heartbeats to all", tuple((float(n), n - 1.0) for n in sizes[:2])),
        ),
    )
    return Verdict((finding,), case.seed, runs[-1].last_events(), (chart,))


COST_BANDS = Bands(((1.1, 1.0), (1.6, 0.6), (2.5, 0.3)), floor=0.8)
"""Relative to two messages (ping and ack); the reference had 2.00 in all 36 runs."""

QUIET_S = 20.0


# Behavior under crashes and pauses.

# Fault schedule. In 100 reference runs without loss and 40 with 5 % loss, all members
# learned of every crash by the end, and no live member was declared dead.
KILL_S = 3.0
PAUSE_S = 6.0
RESUME_S = 8.5
END_S = 34.0


@check(
    "4.1", "a slow member refutes in time, and all members learn of a crash", points=12,
    kind="lossy", names=SWIM, needs=("2.1", "3.2"), runs=8, most=0,
)  # fmt: skip
@also_visible("with 5% packet loss", nodes=24, helpers=3, runs=6, lost=0.05, most=1)
def refutes_in_time(subject: Subject, case: Case) -> Verdict:
    swim = subject.protocol("Swim", wire.SPEC)
    known = 0
    false_downs = 0
    of = case["runs"] * (case["nodes"] - 1)
    for run in (runs := play_each(swim, case, _fault_scenario)):
        downs = {(node, event.about) for _, node, event in run.events(wire.Down)}
        victim = run.scenario.address(run.scenario.fates[0].node)
        known += sum(about == victim for _, about in downs)
        false_downs += sum(about != victim for _, about in downs)
    findings = [
        Finding(
            f"all members know of the crash {END_S - KILL_S:g} periods later",
            ramp(known / of, 0.5, 0.99),
            f"99 % of {of} members",
            f"{known} of them",
            "the update `dead` is spread like the others",
        ),
        ask(
            "no live member is declared dead, although one paused for "
            f"{RESUME_S - PAUSE_S:g} periods",
            false_downs <= case["most"],
            f"{case['most']} at most",
            f"{false_downs} times",
            "a suspect refutes, and the others accept its refutation",
            2.0,
        ),
    ]
    findings[1] = only_if(known, "no member declares the crash", findings[1])
    # Under loss, chance decides whether a flaw shows, so it must not cost all points.
    graded = findings if case.given.get("lost") else essential(findings, 1)
    return verdict_on(_at_false_death(worst(runs, _right_declarations)), graded)


def _right_declarations(run: Run) -> tuple[int, int]:
    """Rank a run by its false declarations, and then by its true ones."""
    victim = run.scenario.address(run.scenario.fates[0].node)
    true = [event.about == victim for _, _, event in run.events(wire.Down)]
    return -true.count(False), true.count(True)


def _fault_scenario(case: Case, seed: int) -> Scenario:
    """Return a scenario in which one member crashes, and then another pauses."""
    victim, slow = seeded(seed, "fates").sample(range(case["nodes"]), 2)
    fates = (
        Fate(KILL_S, victim, "kill"),
        Fate(PAUSE_S, slow, "pause"),
        Fate(RESUME_S, slow, "resume"),
    )
    return group_scenario(case, seed, END_S, case.given.get("lost", 0.0)).but(
        fates=fates
    )


@check(
    "4.2", "the same seed gives the same run, wherever the members are", points=4,
    kind="simulated", names=SWIM, needs=("2.1", "3.2"), nodes=12,
)  # fmt: skip
def is_deterministic(subject: Subject, case: Case) -> Verdict:
    swim = subject.protocol("Swim", wire.SPEC)
    fates = (Fate(3.0, 1, "kill"), Fate(5.0, 2, "pause"), Fate(7.5, 2, "resume"))
    scenario = group_scenario(case, case.seed, 15.0).but(fates=fates)
    return Verdict((same_run(swim, scenario),), case.seed)


@check(
    "4.3", "Swim finds a crash on real sockets as well", points=8, kind="sockets",
    names=SWIM, needs=("2.1", "3.2"), nodes=10,
)  # fmt: skip
def runs_on_sockets(subject: Subject, case: Case) -> Verdict:
    swim = subject.protocol("Swim", wire.SPEC)
    nodes = case["nodes"]
    victim = seeded(case.seed, "victim").randrange(nodes)
    config = wire.Config.of(
        wire.config_of(case), period_s=0.3, ack_s=0.1, suspicion_s=3.0, helpers=3
    )
    scenario = group_scenario(case, case.seed, 15.0).but(
        config=config, fates=(Fate(0.5, victim, "kill"),), most_messages=20_000
    )

    def known(run: Run) -> tuple[int, int]:
        place = run.nodes[victim].me.address
        downs = [event.about for _, _, event in run.events(wire.Down)]
        return downs.count(place), len(downs)

    def is_decided(run: Run) -> bool:
        right, total = known(run)
        return right == nodes - 1 or right < total

    run = on_sockets(swim, scenario, is_decided)
    right, total = known(run)
    rule = SOCKETS_ADVICE
    finding = in_turn(
        compare("no live member is declared dead", "deaths:", total - right, 0, rule),
        compare("all learn of the crash, once", "deaths:", right, nodes - 1, rule),
    )
    return verdict_on(_at_false_death(run), [finding])


def _crash_scenario(case: Case, seed: int) -> Scenario:
    chosen = seeded(seed, "crashes").sample(range(case["nodes"]), CRASHES)
    fates = tuple(
        Fate(1.5 + CRASH_GAP_S * place, number, "kill")
        for place, number in enumerate(chosen)
    )
    lasts_s = 1.5 + CRASH_GAP_S * (CRASHES + 0.5)
    return group_scenario(case, seed, lasts_s).but(fates=fates)


def _down_times(run: Run, crash: Fate) -> list[float]:
    """Return the times at which members declared the victim of a crash dead."""
    victim = run.scenario.address(crash.node)
    return [at_s for at_s, _, event in run.events(wire.Down) if event.about == victim]


def own_run(subject: Subject, case: Case) -> Run:
    """Run the student's `Swim` with the student's seed.

    One member is killed after 3 s, another one is paused from 6 s to 8.5 s.
    """
    swim = subject.protocol("Swim", wire.SPEC)
    run = play_whole(swim, _fault_scenario(case, case["seed"]))
    crash, pause, _ = run.scenario.fates
    run.roles[run.names[crash.node]] = "will crash"
    run.roles[run.names[pause.node]] = "will pause"
    victim = run.scenario.address(crash.node)
    for name in run.names:
        run.label(name, "no suspicion", "gray")
    first_down_s = {name: at_s for at_s, name, _ in reversed(run.events(wire.Down))}
    for entry in run.journal.of("sent"):
        is_spread = wire.News(victim, "suspect") in getattr(entry.message, "news", ())
        if is_spread and entry.at_s < first_down_s.get(entry.node, inf):
            run.label(entry.node, "suspects the crash", "yellow", entry.at_s)
    mistaken = set()
    badges = dict.fromkeys(run.names, "")
    for at_s, name, down in run.events(wire.Down):
        if down.about == victim:
            badges[name] = f"{at_s:.2f}"
        else:
            mistaken.add(name)
        if name in mistaken:
            run.label(name, "declared a live member dead", "red", at_s, badges[name])
        else:
            run.label(name, "declared the crash", "orange", at_s, badges[name])
    return run


@check(
    "5.1", "you can read your own run", points=10, kind="question",
    names=("answer_1", "answer_2", "answer_3", "answer_4", *SWIM), needs=("2.1", "3.2"),
)  # fmt: skip
def own_run_answers(subject: Subject, case: Case) -> Verdict:
    run = own_run(subject, case)
    times = _down_times(run, run.scenario.fates[0])
    if not times:
        reason = "these questions are about a run in which a death is noticed: fix it"
        raise LabError(reason)
    findings = (
        answer_finding(
            subject,
            "answer_1",
            min(times) - KILL_S,
            0.01,
            "seconds from the crash until the first member declared it",
            "subtract the time of the crash, and give seconds, not milliseconds",
        ),
        answer_finding(
            subject,
            "answer_2",
            max(times) - min(times),
            0.01,
            "seconds from the first declaration to the last",
            "compare the times in the view, and give seconds, not milliseconds",
        ),
        answer_finding(
            subject,
            "answer_3",
            run.journal.count("sent", wire.PingReq),
            0,
            "how many requests for help were sent",
        ),
        answer_finding(
            subject,
            "answer_4",
            false_alarm_rate(0.05, case["helpers"] + 1),
            1e-4,
            "share of probes that fail at 5 % loss, with a helper more",
            "use the formula of section 2, and write 1% as 0.01",
        ),
    )
    return Verdict(findings, case["seed"])
