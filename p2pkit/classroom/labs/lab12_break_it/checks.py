"""The checks of lab 12: properties, plans, the repair, and questions."""

from collections.abc import Collection, Iterator, Mapping
from itertools import chain, pairwise, product
from math import inf
from types import SimpleNamespace
from typing import Any

from msgspec.structs import replace

from p2pkit.classroom.labs._advice import builds_on
from p2pkit.classroom.labs._repeatable import same_contents
from p2pkit.classroom.labs._runs import verdict_on
from p2pkit.classroom.labs.check import Case, Check, deduction, essential, together
from p2pkit.classroom.labs.evidence import worst
from p2pkit.classroom.labs.lab import loaded_lab
from p2pkit.classroom.labs.lab12_break_it import plans
from p2pkit.classroom.labs.lab12_break_it.plans import Call, history_of, scenario_of
from p2pkit.classroom.labs.lab12_break_it.systems import (
    PROTOCOLS,
    SPEC,
    Post,
    lineup,
    systems_of,
)
from p2pkit.classroom.labs.lab12_break_it.wire import NODES, Reply
from p2pkit.core import LabError, Rng
from p2pkit.core.driver import seeded
from p2pkit.faults import Link
from p2pkit.harness import (
    Cut,
    Finding,
    Run,
    Subject,
    Verdict,
    ask,
    checkers,
    play_whole,
)
from p2pkit.harness.checkers.counterexamples import fewest, listing
from p2pkit.harness.scenarios.comparison import abridged, compare, name_call
from p2pkit.harness.scenarios.scenario import Scenario
from p2pkit.harness.scenarios.student_errors import StudentError
from p2pkit.observe.values import copied

MAX_PLANS = 5
_BUGS_TO_CATCH = 4  # any four: handouts of version 0.6 gave each student four of them
REGISTER = checkers.Register(0)
_DISTANCE = 20  # calls or values between the two ends of a violation in a long example
_REPEATED_RUNS = 4  # of the repair; each has 15 reads, of which several write back

_Causes = Mapping[int, Collection[int]]
"""The values that must be delivered before each value."""


def _observe_store(run: Run, rng: Rng | None) -> tuple[Any, bool]:
    history = history_of(run)
    if rng:
        _edit_history(history, rng)
    return (history,), _has_no_stale_read(history)


def _has_no_stale_read(history: list[Call]) -> bool:
    verdict = checkers.last_write(REGISTER)(SimpleNamespace(history=history))
    return verdict.outcome != "fails"


def _edit_history(history: list[Call], rng: Rng) -> None:
    """Pick a call; if it succeeded, change what it read and slow a write before it."""
    index = rng.randrange(len(history))
    call = history[index]
    if call.outcome != "ok":
        return
    writes = [other for other in history if other.args]
    is_read = not call.args
    if is_read:
        values = [write.args[0] for write in writes if write.began_s < call.ended_s]
        history[index] = replace(call, result=rng.choice([0, *values]))
    completed = [write for write in writes if write.ended_s < call.began_s]
    if len(completed) > 2:
        slow_write = completed[-1]  # becomes the first to begin, and the last to end
        history.remove(slow_write)
        history.insert(0, replace(slow_write, began_s=0.0))


def _observe_broadcast(run: Run, rng: Rng | None) -> tuple[Any, bool]:
    origins, logs = plans.logs_of(run)
    posts = (sent.message for sent in run.journal.of("sent", Post))
    causes = {post.value: post.after for post in posts}
    if rng and rng.random() < 0.15:
        _lose_or_repeat_value(logs, list(origins), rng)
    elif rng:  # at a node that broadcast nothing, so that no value's causes change
        idle = [log for node, log in enumerate(logs) if node not in origins.values()]
        _disturb_log(rng.choice(idle), len(origins), causes, rng)
    is_causal = all(_is_in_causal_order(log, causes) for log in logs)
    is_complete = all(sorted(log) == list(origins) for log in logs)
    return (origins, logs), is_causal and is_complete


def _lose_or_repeat_value(logs: list[list[int]], values: list[int], rng: Rng) -> None:
    """Drop or double one value, in one log or in all."""
    chosen = rng.choice(values)
    copies = rng.choice((0, 2))
    for log in rng.sample(logs, rng.choice((1, NODES))):
        log[:] = [
            value for value in log for _ in range(copies if value == chosen else 1)
        ]


def _disturb_log(log: list[int], value_count: int, causes: _Causes, rng: Rng) -> None:
    """Swap, drop or repeat one of two adjacent values."""
    index = rng.randrange(value_count - 1)
    a, b = log[index : index + 2]
    log[index : index + 2] = rng.choice(([b, a], [b, a], [a], [a, a], [a, b, b]))
    if rng.random() < 0.3:  # leave only violations between values further apart
        while any(later in causes[earlier] for earlier, later in pairwise(log)):
            rng.shuffle(log)


def _is_in_causal_order(log: list[int], causes: _Causes) -> bool:
    return all(set(causes[value]) <= set(log[: log.index(value)]) for value in log)


_OBSERVERS = {"store": _observe_store, "broadcast": _observe_broadcast}
"""Each returns a property's arguments, edited at random if asked, and the truth."""


def _random_examples(family: str, seed: int) -> Iterator[tuple[Any, bool]]:
    """Yield a property's arguments from short runs, each with the truth."""
    rng = seeded(seed)
    protocol = PROTOCOLS[family]
    span_s = {"store": 0.45, "broadcast": 0.09}[family]
    for _ in range(30):
        verbs = protocol.spec.verbs * 6
        nodes = rng.sample(range(NODES), 3)
        plan = [(verb, rng.uniform(0, span_s), rng.choice(nodes)) for verb in verbs]
        if family == "store":  # as in most plans, a write begins with the run
            first = min(step for step in plan if step[0] == "write")
            plan[plan.index(first)] = "write", 0.0, first[2]
        run = play_whole(protocol, scenario_of(plan, family, seed))
        yield from (_OBSERVERS[family](run, rng) for _ in range(20))


def _long_histories() -> Iterator[tuple[Any, bool]]:
    """Yield histories whose last read depends on calls that ended long before it."""
    for verb, is_kept in product(("read", "write"), (True, False)):
        steps = [("write", 1), ("write", 2)]
        later = range(3, 3 + _DISTANCE)
        steps += [(verb, value if verb == "write" else 2) for value in later]
        steps.append(("read", steps[-1][1] if is_kept else 1))
        history = []
        for number, (what, value) in enumerate(steps):
            args = (value,) if what == "write" else ()
            span_s = number / 4, number / 4 + 0.125
            history.append(Call(number % NODES, what, args, *span_s, "ok", value))
        yield (history,), is_kept


def _long_logs() -> Iterator[tuple[Any, bool]]:
    """Yield logs in which many values lie between value 2 and its cause, value 1."""
    others = list(range(3, 3 + _DISTANCE))
    origins = {1: 0, 2: 1} | dict.fromkeys(others, 2)
    for at_origin, at_last, is_kept in (
        ([1, 2, *others], [1, *others, 2], True),
        ([1, 2, *others], [2, *others, 1], False),
        ([1, *others, 2], [*others, 2, 1], False),
    ):
        logs = [[1, *others, 2], at_origin, [*others, 1, 2], [1, *others, 2], at_last]
        yield (dict(origins), logs), is_kept


def _listed(example: Any) -> str:
    """Return a property's arguments as text, with one call or one log a line."""
    if len(example) == 1:
        return "\n  ".join(["this history:", *map(str, example[0])])
    origins, logs = example
    lines = (f"node {node} delivered {log}" for node, log in enumerate(logs))
    return "\n  ".join([f"the origins {origins} and these logs:", *lines])


def _answer(subject: Subject, family: str, example: Any) -> Any:
    """Call the student's property; an error says what it was given."""
    try:
        return subject.call(f"{family}_ok", *copied(example))
    except StudentError as error:
        name_call(error, f"{family}_ok with {_listed(example)}")
        raise


def _can_replace(truth: bool, part: list[Call]) -> bool:
    """Return whether a part of a history has its truth, and each read's write."""
    read = {x.result for x in part if x.verb == "read" and x.outcome == "ok"}
    written = {call.args[0] for call in part if call.args}
    return bool(read) and read <= {0, *written} and _has_no_stale_read(part) is truth


def _property(subject: Subject, case: Case) -> Verdict:
    family = case["family"]
    long_examples = _long_histories() if family == "store" else _long_logs()
    claim = "it is True if the promise is kept, and False if it is broken"
    mistakes: list[str | StudentError] = []  # another call might give another answer

    def misjudges(example: Any, truth: bool) -> bool:
        try:
            if (answer := _answer(subject, family, example)) is truth:
                return False
            mistakes.append(f"returned {abridged(answer)} for {_listed(example)}")
        except StudentError as error:
            mistakes.append(error)
        return True

    # The first mistake is shown, and a short example is easier to read.
    for example, truth in chain(_random_examples(family, case.seed), long_examples):
        if misjudges(example, truth):
            break
    else:
        return Verdict((Finding(claim, 1.0),), case.seed)
    if family == "store":
        fewest(example[0], lambda x: _can_replace(truth, x) and misjudges((x,), truth))
    if isinstance(shortest := mistakes[-1], StudentError):
        raise shortest
    return Verdict((ask(claim, False, truth, f"{family}_ok {shortest}"),), case.seed)


def _plan_scenarios(subject: Subject, case: Case) -> list[Scenario]:
    """Return the student's plans as scenarios; raise `LabError` if one is invalid."""
    family = case["family"]
    suite = subject.call(f"{family}_plans")
    if not isinstance(suite, list) or len(suite) > MAX_PLANS:
        reason = f"expected a list of at most {MAX_PLANS} plans, not {suite!r:.60}"
        raise LabError(reason)
    return [scenario_of(plan, family, case.seed, case["steps"]) for plan in suite]


def _bugs(subject: Subject, case: Case) -> Verdict:
    """Pay only for alarms at real violations, so recognizing a system gains nothing."""
    family = case["family"]
    scenarios = _plan_scenarios(subject, case)
    findings = []
    own: Any = loaded_lab("lab12_break_it").parameters(case._ticket)
    names = {config: name for name, config in lineup(family, own.seed).items()}
    for config in systems_of(family):  # in the same order for all students
        name = names[config]
        missed = f"none of your plans makes {name} break the promise"
        for number, scenario in enumerate(scenarios):
            run = play_whole(PROTOCOLS[family], scenario.but(config=config))
            observation, is_kept = _OBSERVERS[family](run, None)
            if not (answer := _answer(subject, family, observation)):
                if is_kept:
                    what = f"{name} kept the promise in plan {number}, but {family}_ok"
                    what += f" returned {answer!r} for {_listed(observation)}"
                    alarm = ask("no false alarm", False, True, what)
                    return Verdict((alarm,), case.seed)
                missed = ""
                break
            if not is_kept:
                missed = f"plan {number} breaks the promise, but {family}_ok accepts it"
                missed += f", given {_listed(observation)}"
        if config.bug:
            claim = f"the bug in {name} is caught"
            findings.append(ask(claim, not missed, "an alarm", missed))
    findings.sort(key=lambda finding: finding.claim)  # the order would reveal the bugs
    again = _check_same_plans(subject, case, scenarios)
    return Verdict((*_weighted_bugs(findings), deduction(again)), case.seed)


def _check_same_plans(subject: Subject, case: Case, first: list[Scenario]) -> Finding:
    """Ask for the plans until a toss of a coin shows with probability 1 - 1 / 1,024."""
    later = (_plan_scenarios(subject, case) for _ in range(10))
    return compare(
        "the plans are the same each time",
        "a later call returned plans that run as",
        next((scenarios for scenarios in later if scenarios != first), first),
        first,
        "random plans come from a new `random.Random` with a fixed seed",
    )


def _weighted_bugs(findings: list[Finding]) -> tuple[Finding, ...]:
    """Give each caught bug an equal share of the points, up to `_BUGS_TO_CATCH`."""
    caught = tuple(finding for finding in findings if finding.holds)
    if len(caught) >= _BUGS_TO_CATCH:
        return caught
    weight = (_BUGS_TO_CATCH - len(caught)) / (len(findings) - len(caught))
    return tuple(
        finding if finding.holds else replace(finding, weight=weight)
        for finding in findings
    )


def _hostile(seed: int, loss: float) -> Scenario:
    """Cut off `b` before it writes, a writer in mid-write, a reader, and then `c`."""
    rng = seeded(seed)
    a, b, c, reader, writer = nodes = rng.sample(range(NODES), NODES)
    t = rng.uniform(1, 2)
    verbs = ("write", "read", "read") * 6
    plan = [(verb, rng.uniform(0, t / 2), rng.choice(nodes)) for verb in verbs]
    plan += [("write", t, writer), ("read", t + 0.3, reader), ("read", t + 0.4, a)]
    plan += [("write", t / 2 + 0.1, b), ("read", t - 0.1, c), ("read", t + 1, b)]
    cuts = (
        Cut(0, t / 2 + 0.1, ((b,), (a, c, reader, writer))),
        Cut(t + 0.02, 20, ((writer,), (a, b, c))),
        Cut(t + 0.32, t + 0.8, ((reader,), (a, b, c))),
        Cut(t + 0.8, 20, ((writer,), (c,), (reader, a, b))),
    )
    link = Link(latency=plans.CALM.link.latency, loss=loss)
    return scenario_of(plan, "store", seed).but(cuts=cuts, link=link, lasts_s=15.0)


def _split(seed: int) -> Scenario:
    """Keep a write on two nodes at most, let a read see it, then read on the others."""
    rng = seeded(seed)
    writer, witness, *majority = nodes = rng.sample(range(NODES), NODES)
    reader = rng.choice((writer, witness, witness, majority[0]))
    hidden = rng.sample([x for x in nodes if x != reader], 2)  # selects its quorum
    # Earlier writes leave one node behind; one at 1 s gets the writer's counter.
    earlier = rng.choice(((), (1,), (0.8,), (0.6, 0.8)))
    plan: list[Any] = [("write", at_s, majority[1]) for at_s in earlier]
    plan += [("cut", 0.5, 0.9, [witness], majority), ("write", 1, writer)]
    # A round trip takes 20 to 40 ms, so a cut after 20 ms loses a call's second round.
    plan += [("cut", 1.02, 1.1, [writer], nodes[rng.choice((1, 2, 2)) :])]
    read_s, until_s = rng.choice(((1.1, 1.12), (1.1, 1.12), (1.1, 1.2), (1.01, 1.1)))
    plan += [("read", read_s, reader)] * rng.choice((1, 2))
    last_s = rng.choice((1.5, 1.5, 1.5, 6.5))  # outlasts a timeout of the write-back
    plan += [("cut", read_s, 1.2, [reader], hidden)]
    plan += [("read", at_s, majority[2]) for at_s in (last_s, last_s + 1.5)]
    rng.shuffle(plan)  # values are step numbers, and break ties between counters
    plan += [("cut", until_s, last_s + 1, [writer, witness], majority)]
    return scenario_of(plan, "store", seed)


def _stranded(seed: int) -> Scenario:
    """Leave a write to one reader of a majority, so that only a write-back helps."""
    writer, c, reader, a, b = seeded(seed).sample(range(NODES), NODES)
    missed = [a, b, c] if seed % 2 else [a, b]  # with `c`, the write returns
    plan: list[Any] = [("write", 1, writer), ("cut", 1.02, 8, [writer], missed)]
    # The read's second round is lost once, and then it has six seconds to return.
    plan += [("read", 1.1, reader), ("cut", 1.12, 1.2, [reader], [a, b])]
    plan += [("cut", 7, 8, [reader], [a, b, c]), ("read", 7.1, a)]
    plan += [("cut", 1.1, 7, [writer, c], [reader, a, b])]
    return scenario_of(plan, "store", seed)


def _repeated(seed: int) -> Scenario:
    """Leave three writes in turn to the same reader, whose last two reads overlap."""
    writer, c, reader, a, b = seeded(seed).sample(range(NODES), NODES)
    plan: list[Any] = []
    for at_s, reads in (0.5, 1), (3.0, 1), (5.5, 2):
        plan += [("write", at_s, writer)]
        plan += [("cut", at_s + 0.02, at_s + 2, [writer], [a, b, c])]
        plan += [("read", at_s + 0.1 + 0.01 * n, reader) for n in range(reads)]
        plan += [("cut", at_s + 1, at_s + 2, [reader], [a, b, c])]
        plan += [("read", at_s + 1.1, a)]
        plan += [("cut", at_s + 0.1, at_s + 1, [writer, c], [reader, a, b])]
    return scenario_of(plan, "store", seed)


def _repair_scenarios(seed: int) -> Iterator[Scenario]:
    yield from (_hostile(seed + n, 0.2 * (n % 2)) for n in range(10))
    yield from (_split(seed + n) for n in range(10, 300))
    yield from (_stranded(seed + n) for n in range(300, 310))
    yield from (_repeated(seed + n) for n in range(310, 312))


def _repair(subject: Subject, case: Case) -> Verdict:
    repaired = subject.protocol("Repaired", SPEC)
    verdict = Verdict()
    repeats = []
    for number, scenario in enumerate(_repair_scenarios(case.seed)):
        run = play_whole(repaired, scenario)
        if number < _REPEATED_RUNS:
            repeats.append(same_contents(repaired, run))
        history = history_of(run)
        majority = run.scenario.cuts[-1].groups[-1]
        stuck = [x for x in history if x.outcome != "ok" and x.node in majority]
        report = checkers.linearizable(REGISTER)(SimpleNamespace(history=history))
        expected = "each read returns the value of the last write, in some valid order"
        safe = ask("linearizability", bool(report), expected, report.detail)
        safe = builds_on(report.total, report.detail, safe)
        unanswered = listing("these did not:", stuck) if stuck else ""
        rule = "`read` returns the value; if it returns None, it counts as unfinished"
        claim = "the majority's calls return"
        live = ask(claim, not stuck, "all return", unanswered, rule)
        reads = [x for x in report.evidence.get("calls", ()) if x.verb == "read"]
        for call in (reads or stuck)[:1]:  # the log and the replay begin there
            acts = {(act.at_s, act.node, act.verb): act for act in run.scenario.acts}
            run._show_case(acts[call.began_s, call.node, call.verb])
        if (verdict := verdict_on(run, essential((safe, live), 0, 1))).share < 1:
            return verdict
    again = deduction(worst(repeats, lambda finding: finding.share))
    return replace(verdict, findings=(*verdict.findings, again))


def _cost(subject: Subject, case: Case) -> Verdict:
    rng = seeded(case.seed)
    verbs = ("write", "read", "read", "read") * 5
    plan = [
        (verb, 0.2 * index, rng.randrange(NODES)) for index, verb in enumerate(verbs)
    ]
    scenario = scenario_of(plan, "store", case.seed)
    run = play_whole(subject.protocol("Repaired", SPEC), scenario)
    sent = run.journal.count("sent")
    most = 25 * 2 * NODES  # 25 round trips to all
    claim = "without faults, 5 writes and 15 reads cost no more than with Store"
    finding = ask(claim, sent <= most, f"at most {most} messages", f"{sent} messages")
    return verdict_on(run, [finding])


def own_run(subject: Subject, case: Case) -> Run:
    """Run the student's `Repaired`, and label each node with the value it stores."""
    run = play_whole(subject.protocol("Repaired", SPEC), _hostile(case["seed"], 0.0))
    (writer,), (alone,), _ = run.scenario.cuts[-1].groups
    run.roles = dict.fromkeys(run.names, "connected")  # the first role is drawn as dots
    run.roles |= {run.names[writer]: "interrupted writer", run.names[alone]: "cut off"}
    outdated_s = _outdated_reads(run)
    for name in run.names:
        run.label(name, "initial", "gray", badge="0")
    badges = dict.fromkeys(run.names, "0")
    for entry in run.journal.entries:
        if entry.way == "sent" and isinstance(entry.message, Reply):
            badges[entry.node] = str(entry.message.version[1])
        badge = badges[entry.node]
        if entry.at_s >= outdated_s.get(entry.node, inf):
            run.label(
                entry.node, "returned an outdated value", "red", entry.at_s, badge
            )
        elif badge != "0":
            run.label(entry.node, "has a written value", "orange", entry.at_s, badge)
    return run


def _outdated_reads(run: Run) -> dict[str, float]:
    """Return when each node first read an older value than an earlier call returned."""
    versions = (entry.message.version for entry in run.journal.of("sent", Reply))
    by_value = {version[1]: version for version in versions}
    calls = (call for call in history_of(run) if isinstance(call.result, int))
    ended = [(call, by_value[call.result]) for call in calls if call.result in by_value]
    outdated_s: dict[str, float] = {}
    for (earlier, newer), (read, older) in product(ended, ended):
        if read.verb == "read" and earlier.ended_s < read.began_s and older < newer:
            name = run.names[read.node]
            outdated_s[name] = min(read.ended_s, outdated_s.get(name, inf))
    return outdated_s


def _answers(subject: Subject, case: Case) -> Verdict:
    run = own_run(subject, case)
    (node,) = run.scenario.cuts[-1].groups[1]
    replies = run.journal.of("sent", Reply)
    held = [x.message.version[1] for x in replies if x.node == run.names[node]][-1]
    took_s = max(x.ended_s - x.began_s for x in history_of(run) if x.outcome == "ok")
    truths = {"answer_1": (node, 0), "answer_2": (held, 0), "answer_3": (took_s, 0.002)}
    return together(subject, case, truths)


_STORE = {"family": "store", "steps": 6}  # random plans catch 7% of the bugs
_BROADCAST = {"family": "broadcast", "steps": 10}  # 25%; with 50 steps, most
CHECKS = (
    Check("1.1", "store_ok detects stale reads", 10, "simulated",
          _property, _STORE, names=("store_ok",)),
    Check("1.2", "Your plans catch the faulty stores", 20, "simulated",
          _bugs, _STORE, ("1.1",), ("store_plans", "store_ok")),
    Check("2.1", "broadcast_ok detects wrong logs", 10, "simulated",
          _property, _BROADCAST, names=("broadcast_ok",)),
    Check("2.2", "Your plans catch the faulty broadcasts", 20, "simulated",
          _bugs, _BROADCAST, ("2.1",), ("broadcast_plans", "broadcast_ok")),
    Check("3.1", "Repaired is linearizable", 20, "lossy", _repair, names=("Repaired",)),
    Check("3.2", "The repair is free while the replicas agree", 10, "cost",
          _cost, {}, ("3.1",), ("Repaired",)),
    Check("4.1", "What happened in your own run?", 10, "question",
          _answers, {}, ("3.1",), ("answer_1", "answer_2", "answer_3", "Repaired")),
)  # fmt: skip
