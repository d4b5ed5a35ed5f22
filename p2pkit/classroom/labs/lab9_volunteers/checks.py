"""The checks of lab 9: quorum, deadlines, credit, and questions."""

from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from itertools import accumulate
from typing import Any

from msgspec import structs

from p2pkit.classroom.labs._advice import (
    SOCKETS_ADVICE,
    advice_needs,
    builds_on,
    first_advice_only,
    only_if,
)
from p2pkit.classroom.labs._deadlines import MAX_LATE_SHARE
from p2pkit.classroom.labs._pace import at_pace, seconds
from p2pkit.classroom.labs._repeatable import same_run
from p2pkit.classroom.labs._runs import also_visible, on_sockets, verdict_on
from p2pkit.classroom.labs.check import (
    HALF_PERCENT,
    ROUNDING,
    Case,
    Check,
    check,
    deduction,
    essential,
    together,
)
from p2pkit.classroom.labs.evidence import seen_among, seen_in
from p2pkit.classroom.labs.lab9_volunteers.wire import (
    SPEC,
    Accepted,
    Ask,
    Config,
    Result,
    Task,
)
from p2pkit.core import Address, Context, LabError
from p2pkit.core.driver import seeded
from p2pkit.faults import Constant, Link
from p2pkit.harness import (
    Bands,
    Chart,
    Curve,
    Finding,
    OneNode,
    Run,
    Scenario,
    Subject,
    Verdict,
    ask,
    play_whole,
)
from p2pkit.harness.scenarios.comparison import Text, compare, sends
from p2pkit.harness.scenarios.findings import in_turn
from p2pkit.harness.scenarios.mock_neighbors import Sent
from p2pkit.harness.scenarios.student_protocol import examined

VOTER_DEPS = ("Voter",)
PLANNER_DEPS = ("Planner", *VOTER_DEPS)
BANKER_DEPS = ("Banker", *PLANNER_DEPS)
NEIGHBORS = 10
FAIR_CLAIM = 10
DEADLINE_S = 3.0

_also_larger_quorum = also_visible("with a quorum of 4", quorum=4)

# Simulated volunteer hosts.


class HonestHost:
    """A volunteer that polls for work and squares a number in 1/3 of the deadline."""

    def __init__(self, ctx: Context, config: Config) -> None:
        self.ctx = ctx
        self.work_s = config.deadline_s / 3
        self.busy = 0

    def bootstrap(self, contacts: Sequence[Address]) -> None:
        """Start polling the server, which is the only contact."""
        (self.server,) = contacts
        self.ctx.after(self.ctx.rng.random() * self.work_s, self._on_poll)

    def receive(self, sender: Address, message: Any) -> None:
        """Start working on a task."""
        if isinstance(message, Task):
            self.busy += 1
            takes_s = self.work_s * self.ctx.rng.uniform(0.5, 1.5)
            self.ctx.after(takes_s, partial(self._on_done, message.unit))

    def _on_poll(self) -> None:
        if not self.busy:
            self.ctx.send(self.server, Ask())
        self.ctx.after(self.work_s / 2, self._on_poll)

    def _on_done(self, unit: int) -> None:
        self.busy -= 1
        self.ctx.send(self.server, self._result(unit))

    def _result(self, unit: int) -> Result:
        return Result(unit, unit**2, FAIR_CLAIM)


class Liar(HonestHost):
    """A host that returns wrong values, different from those of other liars."""

    def _result(self, unit: int) -> Result:
        return Result(unit, unit**2 + self.ctx.me.id, FAIR_CLAIM)


class Overclaimer(HonestHost):
    """A host that claims 100 times the credit that its work is worth."""

    def _result(self, unit: int) -> Result:
        return Result(unit, unit**2, 100 * FAIR_CLAIM)


class DropoutHost(HonestHost):
    """A host that accepts a task and never returns a result."""

    def _on_done(self, unit: int) -> None:
        pass


FAULTY_HOSTS = Liar, Liar, Liar, DropoutHost, DropoutHost, Overclaimer
"""The first hosts of every scenario; the others are honest."""

LOOKS = {
    Liar: ("wrong results", "red"),
    DropoutHost: ("leaves", "gray"),
    Overclaimer: ("overclaims", "purple"),
}


def project_scenario(case: Case, seed: int, **changes: Any) -> Scenario:
    """Return a scenario with the student's server as node 0, and its hosts."""
    hosts = case["hosts"]
    spec = replace(SPEC, verbs=())
    kinds = [*FAULTY_HOSTS, *[HonestHost] * (hosts - len(FAULTY_HOSTS))]
    return Scenario(
        nodes=hosts + 1,
        seed=seed,
        config=_config(case, **changes),
        lasts_s=150.0,
        links=[(0, host) for host in range(1, hosts + 1)],
        others={i: examined(kind, spec) for i, kind in enumerate(kinds, 1)},
    )


def _config(case: Case, **changes: Any) -> Config:
    usual = {"units": case["units"], "quorum": case["quorum"], "deadline_s": DEADLINE_S}
    return Config(**usual | changes)


def _has_ended(run: Run) -> bool:
    config: Any = run.scenario.config
    return bool(
        len({event.unit for _, _, event in run.events(Accepted)}) >= config.units
    )


def _results(run: Run) -> list[tuple[str, Result]]:
    return [(entry.peer, entry.message) for entry in run.journal.of("heard", Result)]


def _is_solved(run: Run) -> bool:
    """Return whether each unit's accepted value is correct and backed by a quorum."""
    config: Any = run.scenario.config
    voters = defaultdict(set)
    for host, result in _results(run):
        voters[result.unit, result.value].add(host)
    truth = {(unit, unit**2) for unit in range(config.units)}
    accepted = {(event.unit, event.value) for _, _, event in run.events(Accepted)}
    return accepted == truth and all(
        len(voters[answer]) >= config.quorum for answer in truth
    )


def _describe_progress(run: Run) -> str:
    accepted = [event for _, _, event in run.events(Accepted)]
    wrong = sum(event.value != event.unit**2 for event in accepted)
    config: Any = run.scenario.config
    return f"{len(accepted)} of {config.units} units accepted, {wrong} of them wrong"


def _run_scenario(subject: Subject, name: str, scenario: Scenario) -> Run:
    return play_whole(subject.protocol(name, SPEC), scenario, _has_ended)


def _verdict(finding: Finding, run: Run) -> Verdict:
    points = [(event[0], float(i)) for i, event in enumerate(run.events(Accepted), 1)]
    curve = Curve("accepted", ((0.0, 0.0), *points))
    chart = Chart("Units that are decided", "seconds", "units", (curve,))
    return verdict_on(run, [_with_unsolved_unit(finding, run)], chart)


def _with_unsolved_unit(finding: Finding, run: Run) -> Finding:
    """Add to a failed finding the first unit without its true value, and its log."""
    config: Any = run.scenario.config
    values = {event.unit: event.value for _, _, event in run.events(Accepted)}
    unit = next((x for x in range(config.units) if values.get(x) != x**2), None)
    if finding.holds or unit is None:
        return finding
    state = f"got the wrong value {values[unit]}" if unit in values else "is still open"
    entries = (
        entry
        for entry in run.journal.entries
        if entry.node == run.names[0] and getattr(entry.message, "unit", None) == unit
    )
    measured = f"{finding.measured}; unit {unit} {state}"
    return seen_among(run, structs.replace(finding, measured=measured), entries)


def _new_server(subject: Subject, name: str, case: Case, **changes: Any) -> OneNode:
    protocol = subject.protocol(name, SPEC)
    return OneNode(protocol, _config(case, **changes), NEIGHBORS, case.seed)


# Checks 1.1 and 1.2: quorum.


def _send_results(
    node: OneNode, unit: int, hosts: Sequence[int], value: int
) -> list[Any]:
    """Deliver a result from each host; return the events that the server emits."""
    before = len(node.ctx.events)
    for host in hosts:
        node.hear(host, Result(unit, value, FAIR_CLAIM + host))
    return node.ctx.events[before:]


def _emits(claim: str, rule: str, *steps: tuple[str, list[Any], list[Any]]) -> Finding:
    """Show the first wrong step; each has its inputs, its events and the right ones."""
    wrong = (step for step in steps if step[1] != step[2])
    given, events, expected = next(wrong, steps[0])
    what = f"given {given}, it emitted"
    right = expected or Text("no event")
    return compare(claim, what, events, right, rule, holds=events == expected)


@check(
    "1.1", "Voter accepts a value once a quorum agrees on it", points=9,
    kind="one peer", names=VOTER_DEPS,
)  # fmt: skip
@_also_larger_quorum
def accepts_on_quorum(subject: Subject, case: Case) -> Verdict:
    node = _new_server(subject, "Voter", case)
    quorum = case["quorum"]
    for unit in (3, 4):
        node.ask("assign", unit, NEIGHBORS)
    few = _send_results(node, 3, range(1, quorum), 70)
    enough = _send_results(node, 3, [0], 70)
    more = _send_results(node, 3, range(5, 10), 70)
    split = _send_results(node, 4, [9], 13)
    split += _send_results(node, 4, range(1, quorum), 0)
    healed = _send_results(node, 4, [0], 0)
    more += _send_results(node, 4, range(5, 9), 0)  # an accepted value may be falsy
    once = _emits("a unit is decided once", "", ("results after a quorum", more, []))
    counts = _emits(
        f"it takes {quorum} equal results",
        "a value is accepted as soon as `self.config.quorum` results have it",
        (f"{quorum - 1} of {quorum} votes for 70 in unit 3", few, []),
        (
            f"vote number {quorum} for 70 in unit 3, with its own claim",
            enough,
            [Accepted(3, 70)],
        ),
    )
    differs = _emits(
        "a result that differs does not help",
        "each value has its own count of votes",
        (f"one vote for 13 and {quorum - 1} for 0 in unit 4", split, []),
        (f"vote number {quorum} for 0 in unit 4", healed, [Accepted(4, 0)]),
    )
    findings = (
        counts,
        builds_on(counts.holds, "it is wrong with equal results too", differs),
        only_if(enough, "it did not decide the unit at its quorum", once),
        _check_units_at_once(subject, case),
    )
    return Verdict(
        essential(first_advice_only(findings), 0, 1), case.seed, node.last_events()
    )


def _check_units_at_once(subject: Subject, case: Case) -> Finding:
    """Let the same hosts send the same value for two units, and then for a third."""
    node = _new_server(subject, "Voter", case)
    for unit in (1, 2, 3):
        node.ask("assign", unit, NEIGHBORS)
    *others, last = range(case["quorum"])
    early = _send_results(node, 1, others, 70) + _send_results(node, 2, others, 70)
    decided = _send_results(node, 2, [last], 70) + _send_results(node, 1, [last], 70)
    early += _send_results(node, 3, others, 70)
    decided += _send_results(node, 3, [last], 70)
    new = _new_server(subject, "Voter", case)
    new.ask("assign", 1, NEIGHBORS)
    is_first_right = not _send_results(new, 1, others, 70)
    is_first_right &= bool(_send_results(new, 1, [last], 70))
    right = [Accepted(unit, 70) for unit in (2, 1, 3)]
    claim = "each unit needs its own quorum, whatever the hosts said about others"
    if not is_first_right:  # another finding reports that
        return deduction(ask(claim, True))
    finding = _emits(
        claim,
        "only the votes in `self.votes[unit]` count for a unit",
        ("one vote less than a quorum in each of three units", early, []),
        ("the last vote in units 2, 1 and 3", decided, right),
    )
    return seen_in(node, deduction(finding))


@check(
    "1.2", "Voter gives one vote to each host that was asked, and none to others",
    points=9, kind="one peer", names=VOTER_DEPS, needs=("1.1",),
)  # fmt: skip
@_also_larger_quorum
def counts_fairly(subject: Subject, case: Case) -> Verdict:
    node = _new_server(subject, "Voter", case)
    quorum = case["quorum"]
    for unit in (1, 2, 3):
        node.ask("assign", unit, quorum)
    node.ask("assign", 4, NEIGHBORS)  # a task for another unit gives no vote
    repeated = _send_results(node, 1, [0] * quorum, 13)
    unasked = _send_results(node, 2, range(quorum, 2 * quorum), 13)
    changed = _send_results(node, 3, [0], 13)
    changed += _send_results(node, 3, range(quorum), 70)
    is_awake = bool(repeated + _send_results(node, 1, range(1, quorum), 13))
    steps = {
        "a repeated result is one vote": (
            f"one host's result {quorum} times",
            repeated,
        ),
        "a host that was not assigned the unit has no vote": (
            f"{quorum} results for unit 2 from hosts that got only unit 4",
            unasked,
        ),
        "a vote cannot be changed": (
            f"13 from a host, then 70 from it and {quorum - 1} more",
            changed,
        ),
    }
    reason = "it does not decide with a full quorum either"
    findings = [
        only_if(is_awake, reason, _emits(claim, "", (given, events, [])))
        for claim, (given, events) in steps.items()
    ]
    return Verdict(essential(findings, 0, 1), case.seed, node.last_events())


# Checks 2.1 to 2.4: replication and deadlines.


_REQUESTS_PER_ROUND = 25


def _check_no_idle_host(subject: Subject, case: Case, with_deadlines: bool) -> Finding:
    """Let hosts ask and answer at random; each must get a task if one is open to it.

    With deadlines, all tasks that are left expire after each round of requests.
    """
    units = range(12)
    node = _new_server(subject, "Planner", case, units=len(units))
    rng = seeded(case.seed, "requests")
    assigned = defaultdict[int, set[int]](set)
    votes = defaultdict[int, Counter[int]](Counter)
    awaited: list[tuple[int, int]] = []  # pairs of a unit and a host

    def is_open(unit: int) -> bool:
        outstanding = sum(unit == other for other, _ in awaited)
        return bool(max(votes[unit].values(), default=0) + outstanding < case["quorum"])

    idle = ""
    for request in range(1, case["rounds"] * _REQUESTS_PER_ROUND):
        host = rng.randrange(NEIGHBORS)
        useful = [
            unit for unit in units if is_open(unit) and host not in assigned[unit]
        ]
        tasks = _request_work(node, [host])
        if useful and not tasks:
            idle = f"neighbor {host} got no task, but unit {useful[0]} needs a copy"
            break
        for task in _messages(tasks):
            assigned[task.unit].add(host)
            awaited.append((task.unit, host))
        if awaited and rng.random() < 0.5:
            unit, voter = awaited.pop(rng.randrange(len(awaited)))
            value = 70 if rng.random() < 0.7 else voter
            node.hear(voter, Result(unit, value))
            votes[unit][value] += 1
        if with_deadlines and request % _REQUESTS_PER_ROUND == 0:
            node.wait((1 + MAX_LATE_SHARE) * DEADLINE_S + ROUNDING)
            awaited.clear()
    when = "also after many deadlines" if with_deadlines else "whichever unit it is"
    finding = ask(
        f"a host that asks gets a task whenever a unit needs it, {when}",
        not idle,
        "a task",
        idle,
        "any open unit that the host has not had will do"
        + (", and each task has its own deadline" if with_deadlines else ""),
    )
    return seen_in(node, deduction(finding))


def _check_one_task(subject: Subject, case: Case) -> Finding:
    """Let one host ask while several units need a copy."""
    node = _new_server(subject, "Planner", case, units=3)
    tasks = _request_work(node, [0])
    claim = "a request gets one task at most, however many units need a copy"
    return deduction(sends(claim, tasks, "one Task", holds=len(tasks) <= 1))


def _check_own_deadlines(subject: Subject, case: Case) -> Finding:
    """Give out one copy of a unit, and the others half a deadline later."""
    quorum = case["quorum"]
    deadline_s = case["deadline_s"]
    node = _new_server(subject, "Planner", case, units=1, deadline_s=deadline_s)
    _request_work(node, [0])
    node.wait(0.5 * deadline_s)
    _request_work(node, range(1, quorum))
    due = _request_overdue(node, range(quorum, NEIGHBORS), deadline_s)
    finding = sends(
        "each task of a unit has its own deadline",
        due,
        f"one Task, since 1 of {quorum} copies was overdue",
        "a deadline ends the wait for one host alone",
        holds=len(due) == 1,
    )
    return deduction(finding)


_LONGEST_WAIT = 32  # in deadlines
_WAIT_PRECISION_S = 0.002


def _describe_wait(subject: Subject, case: Case) -> str:
    """Find by bisection, with a new server each time, how long a task is awaited."""
    deadline_s = case["deadline_s"]

    def is_replaced(after_s: float) -> bool:
        node = _new_server(subject, "Planner", case, units=1, deadline_s=deadline_s)
        _request_work(node, range(case["quorum"]))
        _send_results(node, 0, range(1, case["quorum"]), 70)
        node.wait(after_s)
        return bool(_request_work(node, [NEIGHBORS - 1]))

    low_s = 0.0
    high_s = deadline_s
    while not is_replaced(high_s):
        if high_s >= _LONGEST_WAIT * deadline_s:
            return f"it still waited for a silent host after {seconds(high_s)}"
        low_s = high_s
        high_s *= 2
    while high_s - low_s > _WAIT_PRECISION_S:
        middle_s = (low_s + high_s) / 2
        if is_replaced(middle_s):
            high_s = middle_s
        else:
            low_s = middle_s
    return f"it waited {seconds(high_s)} for a silent host"


def _request_overdue(node: OneNode, hosts: Sequence[int], due_s: float) -> Sent:
    """Request work soon after `due_s`, and again later if the server sends none."""

    def request_late(share: float) -> Sent:
        node.wait((1 + share) * due_s + ROUNDING - node.ctx.now_s)
        return _request_work(node, hosts)

    return request_late(0.1) or request_late(MAX_LATE_SHARE)


def _request_work(node: OneNode, hosts: Sequence[int]) -> Sent:
    """Deliver a work request from each host; return the tasks that are sent."""
    return sum((node.hear(host, Ask()) for host in hosts), Sent([], node, []))


def _messages(sent: Sent) -> list[Any]:
    return [packet.message for packet in sent]


@check(
    "2.1", "Planner hands out as many copies as a unit needs, each to another host",
    points=9, kind="one peer", names=PLANNER_DEPS, needs=("1.1",), rounds=4,
)  # fmt: skip
@also_visible("with a quorum of 4", quorum=4, rounds=1)
def assigns_replicas(subject: Subject, case: Case) -> Verdict:
    node = _new_server(subject, "Planner", case, units=1)
    quorum = case["quorum"]
    twice = _request_work(node, [0, 0])
    first = twice + _request_work(node, range(1, NEIGHBORS))
    _send_results(node, 0, [0], 13)
    _send_results(node, 0, range(1, quorum), 70)
    voted = _request_work(node, [0])
    extra = voted + _request_work(node, range(quorum, NEIGHBORS))
    claim = "no host gets a unit that it holds"
    held = sends(claim, twice, "one Task", holds=len(twice) == 1)
    copies = sends(
        "at first a quorum of copies goes out",
        first,
        f"{quorum} times Task(unit=0)",
        "votes and outstanding tasks both count toward `self.config.quorum`",
        holds=_messages(first) == [Task(0)] * quorum,
    )
    dissent = sends(
        "one dissent costs one more copy",
        extra,
        f"one Task(unit=0), after one vote for 13 and {quorum - 1} for 70",
        "only the largest group of equal votes counts toward the quorum",
        holds=_messages(extra) == [Task(0)],
    )
    is_one_extra = len(first) == quorum + 1 and len(twice) == 2
    findings = (
        builds_on(not is_one_extra, "one host got two of the copies", copies),
        in_turn(
            sends("no host gets a unit that it has voted on", voted, []),
            only_if(twice, "a host that asks gets no task", held),
        ),
        builds_on(copies.holds, "the first copies are wrong", dissent),
        _check_no_idle_host(subject, case, with_deadlines=False),
        _check_one_task(subject, case),
    )
    return Verdict(
        essential(first_advice_only(findings), 0, 1), case.seed, node.last_events()
    )


@check(
    "2.2", "Planner waits until the deadline, and no longer", points=9,
    kind="one peer", names=PLANNER_DEPS, needs=("2.1",), deadline_s=5.0,
    rounds=4,
)  # fmt: skip
@also_visible(
    "with a quorum of 4 and a deadline of 40 s", quorum=4, deadline_s=40.0, rounds=1
)
def reissues_tasks(subject: Subject, case: Case) -> Verdict:
    quorum = case["quorum"]
    deadline_s = case["deadline_s"]
    node = _new_server(subject, "Planner", case, units=1, deadline_s=deadline_s)
    _request_work(node, range(quorum))
    _send_results(node, 0, range(1, quorum), 70)
    node.wait(0.9 * deadline_s)
    early = _request_work(node, [7])
    due = _request_overdue(node, [8, 9], deadline_s)
    late = _send_results(node, 0, [0], 70)
    counts = _emits(
        "its late result still counts",
        "a missed deadline does not undo the assignment",
        ("the last vote of the quorum after its deadline", late, [Accepted(0, 70)]),
    )
    claim = "a silent host is replaced at its deadline"
    rule = "a host is awaited for `self.config.deadline_s`, no less and no longer"
    pace = ask(claim, True, weight=2.0)
    if early or not due:
        expected = f"{seconds(deadline_s)}, or up to {MAX_LATE_SHARE:.0%} longer"
        pace = ask(claim, False, expected, _describe_wait(subject, case), rule, 2.0)
    is_one = _messages(due) == [Task(0)]
    replaced = sends(claim, due, "one Task after the deadline", rule, 2.0, holds=is_one)
    findings = (
        in_turn(pace := seen_in(node, pace), replaced),
        only_if(early or due, "no new copy went out", counts),
        at_pace(pace, _check_no_idle_host(subject, case, with_deadlines=True)),
        at_pace(pace, _check_own_deadlines(subject, case)),
    )
    return Verdict(
        essential(first_advice_only(findings), 0), case.seed, node.last_events()
    )


@check(
    "2.3", "No task is sent that is not needed", points=10, kind="cost",
    names=PLANNER_DEPS, needs=("2.1",),
)  # fmt: skip
@advice_needs(reissues_tasks)
def sends_no_extra_tasks(subject: Subject, case: Case) -> Verdict:
    run = _run_scenario(subject, "Planner", project_scenario(case, case.seed))
    lies = sum(result.value != result.unit**2 for _, result in _results(run))
    # Expected: a quorum per unit, plus one per wrong result and per host that left.
    needed = case["units"] * case["quorum"] + lies + FAULTY_HOSTS.count(DropoutHost)
    sent = run.journal.count("sent", Task)
    bands = Bands(((1.02, 1.0), (1.1, 0.5)))
    finding = Finding(
        "a unit takes a quorum of tasks, and a copy for each lie or loss",
        bands.share(sent, needed),
        bands.says(needed, "tasks"),
        f"{sent} tasks",
        "a unit gets a copy only while its votes and awaited results are too few",
    )
    return _cost_verdict(finding, run)


@check(
    "2.4", "All units are done about as fast as the honest hosts can", points=10,
    kind="cost", names=PLANNER_DEPS, needs=("2.1",),
)  # fmt: skip
@advice_needs(reissues_tasks)
def keeps_all_busy(subject: Subject, case: Case) -> Verdict:
    run = _run_scenario(subject, "Planner", project_scenario(case, case.seed))
    useful = case["hosts"] - FAULTY_HOSTS.count(Liar) - FAULTY_HOSTS.count(DropoutHost)
    # A task takes 1.25 s including polling; the last units are reissued a few times.
    usual_s = 1.25 * case["units"] * case["quorum"] / useful + DEADLINE_S
    took_s = max((at_s for at_s, _, _ in run.events(Accepted)), default=0.0)
    bands = Bands(((1.6, 1.0), (2.2, 0.5)))  # the solution: 0.85 to 1.07, 200 runs
    finding = Finding(
        "no host is idle while there is work for it",
        bands.share(took_s, usual_s),
        bands.says(usual_s, "seconds"),
        f"{took_s:.1f} seconds",
        "a host that cannot have the first open unit gets the next",
    )
    return _cost_verdict(finding, run)


def _cost_verdict(cost: Finding, run: Run) -> Verdict:
    progress = _describe_progress(run)
    rule = "every unit gets tasks until a quorum agrees"
    solved = ask("all units are solved", _is_solved(run), "all right", progress, rule)
    return _verdict(in_turn(solved, cost), run)


# Checks 3.1 and 3.2: credit.


@check(
    "3.1", "Banker grants each host of the quorum the lowest claim among them",
    points=8, kind="one peer", names=BANKER_DEPS, needs=("1.1",),
    quorum=3,  # of two claims, the lowest is also a median
)  # fmt: skip
@_also_larger_quorum
def grants_lowest_claim(subject: Subject, case: Case) -> Verdict:
    quorum = case["quorum"]
    node = _new_server(subject, "Banker", case)
    least = 20 + case.seed % 50
    for unit in range(quorum):  # the lowest claim arrives once in each position
        node.ask("assign", unit, NEIGHBORS)
        node.hear(9, Result(unit, 13, claim=1))
        for host in range(quorum):
            node.hear(host, Result(unit, 70, least if host == unit else 900 + host))
    paid = list(node.ask("balances"))
    others = compare(
        "a host with a wrong result, or none, gets no credit",
        "the balances of the hosts outside the quorum are",
        paid[quorum:],
        [0] * len(paid[quorum:]),
        holds=not any(paid[quorum:]),
    )
    findings = (
        compare(
            "each of the quorum gets the least claim among them, for each unit",
            f"after {quorum} units with a least claim of {least}, their balances are",
            paid[:quorum],
            [quorum * least] * quorum,
            "all get the lowest claim that came with the accepted value",
        ),
        only_if(any(paid), "no host got any credit", others),
        _check_later_payments(subject, case),
    )
    return Verdict(essential(findings, 0), case.seed, node.last_events())


def _check_later_payments(subject: Subject, case: Case) -> Finding:
    """Decide three units, each with another claim on which all hosts agree."""
    node = _new_server(subject, "Banker", case)
    claims = [20, 50, 30]
    balances = [0]
    for unit, claim in enumerate(claims):
        node.ask("assign", unit, NEIGHBORS)
        for host in range(case["quorum"]):
            node.hear(host, Result(unit, 70, claim))
        balances.append(node.ask("balances")[0])
    right = list(accumulate(claims, initial=0))
    finding = compare(
        "each later unit adds its own lowest claim",
        f"over units with the claims {claims}, the balance of a host was",
        balances,
        right,
        holds=balances == right or balances[1] != right[1],
    )
    return seen_in(node, deduction(finding))


@check(
    "3.2", "In a crowd, credit follows work", points=6, kind="simulated",
    names=BANKER_DEPS, needs=("2.1", "3.1"),
)  # fmt: skip
@advice_needs(grants_lowest_claim)
def credit_follows_work(subject: Subject, case: Case) -> Verdict:
    run = _run_scenario(subject, "Banker", project_scenario(case, case.seed))
    voters: dict[int, list[str]] = defaultdict(list)
    for host, result in _results(run):
        if result.value == result.unit**2 and host not in voters[result.unit]:
            voters[result.unit].append(host)
    full = [x[: case["quorum"]] for x in voters.values() if len(x) >= case["quorum"]]
    fair = [FAIR_CLAIM * sum(host in some for some in full) for host in run.names[1:]]
    paid = list(run.ask(0, "balances"))
    finding = compare(
        f"each result of a quorum earns {FAIR_CLAIM}, whatever its host claims",
        "the balances of the hosts are",
        paid,
        fair,
        "wrong results earn nothing, and an inflated claim earns no more than others",
    )
    return _verdict(only_if(any(fair), "no unit got a quorum of results", finding), run)


# Checks 4.1 to 4.3: determinism, packet loss, and real sockets.


@check(
    "4.1", "The same seed gives the same run", points=6, kind="lossy",
    names=PLANNER_DEPS, needs=("2.2",),
)  # fmt: skip
def is_deterministic(subject: Subject, case: Case) -> Verdict:
    planner = subject.protocol("Planner", SPEC)
    scenario = project_scenario(case, case.seed).but(lasts_s=6.0)
    run = play_whole(planner, scenario)
    # A silent protocol is trivially deterministic.
    again = only_if(
        _results(run), "no host returned a result", same_run(planner, scenario, run)
    )
    return Verdict((again,), case.seed, run.last_events())


@check(
    "4.2", "All units are solved despite packet loss", points=7,
    kind="lossy", names=PLANNER_DEPS, needs=("2.2",), hosts=9, units=25, loss=0.3,
)  # fmt: skip
@advice_needs(reissues_tasks)
def survives_loss(subject: Subject, case: Case) -> Verdict:
    link = Link(latency=Constant(0.01), loss=case["loss"])
    # The solution takes 45 to 93 s in 200 runs.
    run = _run_scenario(
        subject,
        "Planner",
        project_scenario(case, case.seed).but(link=link, lasts_s=300),
    )
    finding = ask(
        f"with {case['loss']:.0%} of all messages lost each unit gets its true value",
        _is_solved(run),
        f"{case['units']} units",
        _describe_progress(run),
        "hosts are few here, so one whose task was lost must get that unit again",
    )
    return _verdict(finding, run)


@check(
    "4.3", "It works on real sockets", points=7, kind="sockets",
    names=PLANNER_DEPS, needs=("2.2",), hosts=10, units=6,
)  # fmt: skip
@advice_needs(survives_loss)
def runs_on_sockets(subject: Subject, case: Case) -> Verdict:
    scenario = project_scenario(case, case.seed, deadline_s=0.2).but(lasts_s=10.0)
    run = on_sockets(subject.protocol("Planner", SPEC), scenario, _has_ended)
    finding = ask(
        "ten hosts work for your server over UDP",
        _is_solved(run),
        f"{case['units']} units within 10 s",
        _describe_progress(run),
        SOCKETS_ADVICE,
    )
    return _verdict(finding, run)


# Questions 5.1 to 5.3: about the student's own run, which is repeated here.

ANSWERS = ("answer_1", "answer_2", "answer_3", *PLANNER_DEPS)


def own_run(subject: Subject, case: Case) -> Run:
    """Run the student's `Planner`; the view shows each host, and how the work ends."""
    run = _run_scenario(subject, "Planner", project_scenario(case, case["seed"]))
    looks = dict.fromkeys(run.names, ("honest", "green"))
    server = run.names[0]
    looks[server] = "server", "blue"
    looks |= {run.names[i]: LOOKS[kind] for i, kind in enumerate(FAULTY_HOSTS, 1)}
    for name, look in looks.items():
        run.label(name, *look, badge="0")
    counts = Counter[str]()
    for entry in *run.journal.of("sent", Task), *run.journal.of("heard", Result):
        name = entry.node if isinstance(entry.message, Task) else entry.peer
        counts[name] += 1
        run.label(name, *looks[name], entry.at_s, str(counts[name]))
    end_s = max((entry.at_s for entry in run.journal.entries), default=0.0)
    if _is_solved(run):
        run.label(server, "all units right", "cyan", end_s, str(counts[server]))
    elif _has_ended(run):
        run.label(server, "no quorum for a unit", "orange", end_s, str(counts[server]))
    return run


def _answers(subject: Subject, case: Case) -> Verdict:
    if not _is_solved(run := own_run(subject, case)):
        reason = "these questions are about a run that solves all units: fix Planner"
        raise LabError(reason)
    results = [result for _, result in _results(run)]
    claims = [result.claim for result in results]
    inflated = sum(claim for claim in claims if claim > FAIR_CLAIM)
    truths = {
        "answer_1": (run.journal.count("sent", Task), 0.0),
        "answer_2": (sum(result.value != result.unit**2 for result in results), 0.0),
        "answer_3": (inflated / sum(claims), HALF_PERCENT),
    }
    return together(subject, case, truths)


_question = partial(
    Check, kind="question", judge=_answers, names=ANSWERS, needs=("2.1",)
)
SENT = _question("5.1", "How many tasks did your server send in your own run?", 3)
WRONG = _question("5.2", "How many wrong results did it receive?", 3)
CLAIMED = _question("5.3", "Which share of all claims did the overclaimer make?", 4)
