"""Check 4.1: successor lists, timeouts, and rings whose members crash."""

from functools import partial
from typing import Any

from p2pkit.classroom.labs._advice import advice_needs, only_if
from p2pkit.classroom.labs._deadlines import REACTION_S, wait_longer
from p2pkit.classroom.labs._pace import needs_pace
from p2pkit.classroom.labs._runs import also_highest, success_rate, verdict_on
from p2pkit.classroom.labs.check import ROUNDING, Case, check, deduction, essential
from p2pkit.classroom.labs.evidence import seen_in, worst
from p2pkit.classroom.labs.lab3_chord import wire
from p2pkit.classroom.labs.lab3_chord.checks.intervals import LASTING_DEPS
from p2pkit.classroom.labs.lab3_chord.checks.rings import (
    HEAL_ROUNDS,
    count_correct,
    full_lists,
    has_closed,
    rate_finding,
    ring_overlay,
    run_crashes,
)
from p2pkit.classroom.labs.lab3_chord.checks.routing import (
    NO_ASK,
    STEP_S,
    STEPS,
    Harness,
    answer_fingers,
    next_two_asks,
    stabilizes,
    time_retry,
)
from p2pkit.harness import Finding, Said, Subject, Verdict, apart, ask, ramp


@check(
    "4.1", "the ring recovers from crashes of adjacent nodes", points=12,
    kind="lossy", names=LASTING_DEPS, needs=("2.1", "2.2"), runs=4,
)  # fmt: skip
@needs_pace(time_retry)
@advice_needs(stabilizes)
def survives_crashes(subject: Subject, case: Case) -> Verdict:
    lasting = subject.protocol("Lasting", wire.SPEC)
    rules = _check_list_rules(subject, case).findings
    if not all(rule.holds for rule in rules):
        # Running whole rings would only obscure the cause.
        return Verdict(essential(rules, 0, 1), case.seed)
    crash = partial(run_crashes, lasting, case)
    probability = case.given.get("odds", 0.7)
    rate, healed = success_rate(case, crash, has_closed, probability)
    runs = [observation.run for observation in healed]
    last = worst(healed, has_closed).run
    right = sum(map(count_correct, runs))
    of = sum(len(run.scenario.acts) for run in runs)
    length = [full_lists(run, case["successors"]) for run in runs]
    findings = (
        rate_finding(
            f"{case['successors'] - 1} neighbors crash at once, and others elsewhere: "
            f"{HEAL_ROUNDS} rounds later the ring is closed",
            rate,
            "when the successor times out, drop it and take the next of the "
            "successor list",
            3.0,
        ),
        Finding(
            "lookups find the owner among the live nodes",
            ramp(right / of, 0.7, case.given.get("enough", 1.0)),
            f"{case.given.get('enough', 1.0):.0%} of {of}",
            f"{right} of them",
            "a member that has timed out is no longer a successor or a finger",
            2.0,
        ),
        ask(
            "lists are full again",
            min(length) >= case.given.get("full", 1.0),
            f"{case['successors']} living successors, in order, in each list",
            f"{min(length):.0%} of the members have that",
            "your list is your successor, and then the start of its list",
        ),
        *rules,
        _check_second_timeout(lasting, case),
        deduction(apart(SILENCE_CLAIM, lambda: _check_silence(lasting, case))),
        deduction(apart(RETRY_CLAIM, lambda: _check_answered_retry(lasting, case))),
    )
    return verdict_on(last, essential(findings, 0), ring_overlay(last))


@also_highest("with 24 bits and 5 successors", "lab3_chord")
def _check_list_rules(subject: Subject, case: Case) -> Verdict:
    lasting = subject.protocol("Lasting", wire.SPEC)
    rules = (
        _check_successor_list(lasting, case),
        apart(EVICTION_CLAIM, lambda: _check_timeout(lasting, case)),
    )
    return Verdict(rules, case.seed)


def _check_successor_list(lasting: type[Any], case: Case) -> Finding:
    harness = Harness(lasting, case)
    first, *rest = harness.after
    new = harness.newcomer()
    claim = "the successor list is the successor, then its list, without this node"
    for before, theirs, expected in (
        (harness.me, rest, [first, *rest]),
        (harness.me, [rest[0], harness.me], [first, rest[0]]),
        (new, rest, [new, first, *rest]),
    ):
        reported = theirs[: case["successors"]]
        sent = harness.neighbors(before, reported)
        finding = harness.expect(
            claim,
            f"after a reply with predecessor {harness.text(before.id)} and list "
            f"{harness.text([contact.id for contact in reported])}, its list is",
            harness.table()["successors"],
            [contact.id for contact in expected[: case["successors"]]],
            "a node that has joined in between comes before `sender`, and the list has "
            "at most `self.config.successors` entries",
        )
        if not finding.holds:
            return only_if(sent is not None, NO_ASK, finding)
    return ask(claim, True)


EVICTION_CLAIM = (
    "a successor that times out leaves the successor list and the finger table"
)


SILENCE_CLAIM = "a successor is dropped when its second Ask times out"
RETRY_CLAIM = "a successor that answers the second Ask stays"


def _await_retry(harness: Harness, case: Case) -> list[Said]:
    """Fill a member's list, ignore its next `Ask`, and return that and its retry.

    Return neither if the second `Ask` follows at once, or could be the next round's.
    """
    config = wire.config_of(case)
    harness.neighbors(harness.me, harness.after[1 : 1 + config.successors])
    harness.node._begin_case(unlisted=(wire.Find,))
    asks = next_two_asks(harness.node)
    gap_s = asks[1].at_s - asks[0].at_s if len(asks) > 1 else 0.0
    max_gap_s = config.stabilize_s - REACTION_S + ROUNDING
    return asks[:2] if config.answer_s / 2 < gap_s <= max_gap_s else []


def _check_silence(lasting: type[Any], case: Case) -> Finding:
    """Look at the successor just after the second `Ask`, and after its timeout.

    The handout names no timeout, so a node may choose its own, and double it.
    """
    harness = Harness(lasting, case)
    asks = _await_retry(harness, case)
    if not asks:
        return ask(SILENCE_CLAIM, True)
    first_s, retry_s = (request.at_s for request in asks)
    latest_s = 2 * (retry_s - first_s) + REACTION_S

    def is_dropped_after(delay_s: float) -> bool:
        wait_longer(harness.node, retry_s + delay_s - harness.node.ctx.now_s)
        return bool(harness.table()["successor"] != harness.after[0].id)

    is_early = is_dropped_after(STEP_S)
    is_late = not is_early and not is_dropped_after(latest_s)
    measured = "it was dropped before that timeout" if is_early else ""
    if is_late:
        measured = f"it was still the successor {latest_s:.2f} s after that Ask"
    finding = ask(
        SILENCE_CLAIM,
        not (is_early or is_late),
        f"at that timeout, or up to {REACTION_S:g} s later",
        measured,
        "in `stabilize_once`, call `on_silence` as soon as both tries have timed out; "
        "the default timeout of `self.ask` suits both",
    )
    return seen_in(harness.node, finding)


def _check_answered_retry(lasting: type[Any], case: Case) -> Finding:
    harness = Harness(lasting, case)
    first, *rest = harness.after
    asks = _await_retry(harness, case)
    if not asks or harness.table()["successor"] != first.id:  # reported above
        return ask(RETRY_CLAIM, True)
    theirs = tuple(rest[: case["successors"]])
    reply = wire.Neighbors(asks[1].message.tag, first, harness.me, theirs)
    harness.answer(first, reply)
    successor = harness.table()["successor"]
    what = "after the reply to the second Ask, its successor is"
    rule = "`on_silence` is called only if neither try gets a reply"
    return harness.expect(RETRY_CLAIM, what, successor, first.id, rule)


def _check_second_timeout(lasting: type[Any], case: Case) -> Finding:
    """Let two successors in a row time out."""
    harness = Harness(lasting, case)
    rest = harness.after[1:]
    harness.neighbors(harness.me, rest[: case["successors"]])
    harness.node._begin_case()
    successors = []
    for _ in range(3 * STEPS):
        harness.node.wait(STEP_S)
        successors.append(harness.table()["successor"])
    finding = ask(
        "if the next successor times out too, the one after it takes over",
        rest[1].id in successors,
        f"successor {harness.text(rest[0].id)}, then {harness.text(rest[1].id)}",
        f"its successors were {harness.text([*dict.fromkeys(successors)])}",
        "each successor has its own two tries, and each timeout evicts",
        2.0,
    )
    return seen_in(harness.node, deduction(finding))


def _check_timeout(lasting: type[Any], case: Case) -> Finding:
    harness = Harness(lasting, case)
    first, second = harness.after[:2]
    answer_fingers(harness, case["bits"])
    fingers = {
        n: finger
        for n, finger in harness.table()["fingers"].items()
        if finger != first.id
    }
    harness.node._begin_case()
    for _ in range(3 * STEPS):
        if harness.table()["successor"] == first.id:
            harness.node.wait(STEP_S)
    table = harness.table()
    # A pending lookup may already have replaced a dropped finger with the new owner.
    fingers |= {
        n: x for n, x in table["fingers"].items() if x == second.id and n not in fingers
    }
    expected = {
        "successor": second.id,
        "successors": [entry for entry in table["successors"] if entry != first.id],
        "fingers": fingers,
    }
    part = next((part for part in expected if table[part] != expected[part]), "fingers")
    finding = harness.expect(
        EVICTION_CLAIM,
        f"after {harness.text(first.id)} stopped answering, `{part}` holds",
        table[part],
        expected[part],
        "remove it from the list and the fingers, and keep the other fingers",
    )
    harness.node.wait(HEAL_ROUNDS)  # the list runs empty, which must raise no error
    return finding
