"""Checks 3.1 and 3.2: suspicion and refutation."""

from collections.abc import Iterable
from itertools import product
from typing import Any

from msgspec.structs import replace

from p2pkit.classroom.labs._advice import (
    advice_needs,
    builds_on,
    only_if,
    true_or_false,
)
from p2pkit.classroom.labs._deadlines import deductions
from p2pkit.classroom.labs._pace import excused, seconds, timed, watch_until
from p2pkit.classroom.labs._runs import also_visible
from p2pkit.classroom.labs.check import ROUNDING, Case, check, deduction, essential
from p2pkit.classroom.labs.evidence import seen_in
from p2pkit.classroom.labs.lab5_failure_detection import wire
from p2pkit.classroom.labs.lab5_failure_detection.checks.harness import (
    MAX_PROBES,
    STATES,
    STEP_S,
    SWIM,
    Harness,
    updates_in,
    with_long_period,
    with_visible_seed,
)
from p2pkit.classroom.labs.lab5_failure_detection.checks.prober import time_probe
from p2pkit.harness import Finding, Said, Subject, Verdict, ask
from p2pkit.harness.scenarios.comparison import Text, calls_of
from p2pkit.harness.scenarios.findings import in_turn


@check(
    "3.1", "overrides decides which of two membership updates wins", points=4,
    kind="one peer", names=("overrides",),
)  # fmt: skip
def ranks_updates(subject: Subject, case: Case) -> Verdict:
    about = ("127.1.0.9", 7000)
    rules = {
        "alive": "alive wins over alive and suspect only with a higher incarnation",
        "suspect": "suspect wins with a higher incarnation, and over alive in a tie",
        "dead": "dead wins over alive and suspect",
    }
    findings = []
    for state in STATES:
        pairs = (
            (wire.News(about, state, new), wire.News(about, old_state, old))
            for old_state, new, old in product(STATES, range(4), range(4))
        )
        cases = [(*pair, _supersedes(*pair)) for pair in pairs]
        claim = f"an update `{state}` wins where it should"
        rule = f"{rules[state]}; nothing wins over dead"
        findings.append(
            true_or_false(claim, calls_of(subject, "overrides", cases), rule)
        )
    return Verdict(tuple(findings), case.seed)


PRECEDENCE = {
    ("alive", "alive"): ">", ("alive", "suspect"): ">",
    ("suspect", "alive"): ">=", ("suspect", "suspect"): ">",
    ("dead", "alive"): "<=>", ("dead", "suspect"): "<=>",
}  # fmt: skip
"""By (new state, old state): the incarnation orders in which the new update wins."""


def _supersedes(new: wire.News, old: wire.News) -> bool:
    ahead = new.incarnation - old.incarnation
    order = ">" if ahead > 0 else "<" if ahead < 0 else "="
    return order in PRECEDENCE.get((new.state, old.state), "")


@check(
    "3.2", "Swim suspects first, waits for a refutation, and refutes", points=7,
    kind="one peer", names=SWIM, needs=("2.1",),
)  # fmt: skip
@advice_needs(ranks_updates)
@also_visible("with a suspicion_s of 6 s", suspicion_s=6.0)
def suspects_first(subject: Subject, case: Case) -> Verdict:
    case = with_visible_seed(case, "3.2")
    swim = subject.protocol("Swim", wire.SPEC)
    harness = Harness(swim, case)
    failed_probe = _check_failed_probe(harness)
    ends, follows = _check_updates(swim, case)
    spread, own_pace = _check_verdict(swim, case)
    pace = own_pace
    if own_pace.holds and not all(finding.holds for finding in failed_probe):
        pace = in_turn(time_probe(subject.protocol("Prober", wire.SPEC), case), pace)
    findings = [
        *(excused(pace, finding) for finding in failed_probe),
        *_check_refutation(swim, case),
        excused(pace, ends),
        follows,
        spread,
        pace if pace.holds or pace is own_pace else replace(pace, weight=0.0),
        _check_own_death(swim, case),
        _check_forwarded_updates(swim, case),
        excused(pace, _check_later_suspicions(swim, case)),
    ]
    if all(finding.holds for finding in findings):  # or it would repeat a failure
        findings += deductions(_check_own_suspicion, subject, case)
        findings += deductions(_check_idle_updates, swim, case)
        findings += deductions(_check_newer_suspicion, swim, case)
    return Verdict(essential(findings, 0), case.seed, harness.node.last_events())


def _check_failed_probe(harness: Harness) -> list[Finding]:
    """Check that the target of an unanswered probe is suspected, and later dead."""
    config = harness.config
    ping = harness.probe()
    start = ping or Said(harness.node.ctx.now_s, harness.me, None)
    updates = updates_in(harness.wait_after(start, 1.5 * config.period_s))
    suspicion = wire.News(ping.to, "suspect", 0) if ping else None
    early = harness.down
    # The failure, its update and the death may each wait for the next period.
    updates += updates_in(harness.wait_after(start, 3 * config.period_s))
    harness.wait_after(start, config.suspicion_s + 1.5 * config.period_s)
    if start.to not in harness.down:
        harness.wait_after(start, config.suspicion_s + 4 * config.period_s)
    spread = _states(news for news in updates if news.about == start.to)
    hasty = f"declared dead at once: {harness.names(early)}"
    is_delayed = not early and bool(harness.down)
    dies = ask(
        "a suspect that does not refute is declared dead",
        ping is not None and ping.to in harness.down,
        harness.node.name_of(start.to),
        f"declared dead: {harness.names(harness.down)}",
        "each suspicion gets a timer of suspicion_s, for its own suspect",
        2.0,
    )
    return [
        Finding(
            "an unresponsive member is suspected first, and the suspicion is spread",
            1.0 if suspicion in updates and not early else is_delayed / 2,
            "suspect 0 about the target, and no death yet",
            f"about the target it spread {spread}; {hasty}",
            "a failed probe is a suspicion, at the target's incarnation",
            2.0,
        ),
        only_if(not early, "it declares a death at once", dies),
    ]


def _states(updates: Iterable[wire.News]) -> Text:
    """Return the distinct updates about one member, for a report."""
    states = dict.fromkeys(f"{news.state} {news.incarnation}" for news in updates)
    return Text(", ".join(states) or "no update")


def _time_to_death(harness: Harness, latest_s: float) -> float | None:
    """Return the seconds from an unanswered ping to its target's death, if in time."""
    if (ping := harness.probe()) is None:
        return None
    down_s = harness.wait_for_deaths(ping.at_s + latest_s)
    return down_s[ping.to] - ping.at_s if ping.to in down_s else None


def _check_own_suspicion(subject: Subject, case: Case) -> list[Finding]:
    """Check how long a member suspects the target of its own failed probe."""
    case = with_long_period(case)
    harness = Harness(subject.protocol("Swim", wire.SPEC), case)
    config = harness.config
    # A probe that ends too early costs points in 2.1, and not again here.
    prober = Harness(subject.protocol("Prober", wire.SPEC), case)
    probe_s = _time_to_death(prober, config.period_s) or config.period_s
    earliest_s = probe_s + config.suspicion_s - harness.grace_s
    due_s = config.period_s + config.suspicion_s
    latest_s = due_s + 3 * config.period_s  # as in `_check_failed_probe`
    took_s = _time_to_death(harness, latest_s)
    finding = ask(
        "a member's own suspicion stands for suspicion_s, however long the period is",
        took_s is not None and took_s >= earliest_s,
        f"a death {due_s:g} s after the ping, with a period of {config.period_s:g} s",
        f"none within {latest_s:g} s" if took_s is None else f"after {took_s:.2f} s",
        "`self.config.suspicion_s` is in seconds, and counts from the end of the probe",
    )
    return [seen_in(harness.node, finding)]


def _check_verdict(swim: type[Any], case: Case) -> list[Finding]:
    """Check that a member spreads a death, and how long it waits before, if it does."""
    harness = Harness(swim, case)
    node = harness.node
    sender, suspect = node.neighbors[:2]
    node.hear(sender, wire.Ack(999, (wire.News(suspect, "suspect", 0),)))
    states = set[str]()
    wait_s = harness.config.suspicion_s + 3 * harness.config.period_s
    for _ in range(round(wait_s / STEP_S)):
        for sent in node.wait(STEP_S):
            updates = getattr(sent.message, "news", ())
            states.update(news.state for news in updates if news.about == suspect)
            if isinstance(sent.message, wire.Ping) and sent.to != suspect:
                node.hear(sent.to, wire.Ack(sent.message.tag))
    finding = ask(
        "the death of a suspect is spread",
        "dead" in states or suspect not in harness.down,
        "News(about, 'dead', 0) on the next messages",
        f"updates about it: {sorted(states)}",
        "your own verdict is an update like those that you receive",
    )
    is_spread = seen_in(node, deduction(finding))
    config = harness.config
    watch_until(node, lambda: suspect in harness.down, config.period_s)
    down_s = (x.at_s for x in node.ctx.log if x.value == wire.Down(suspect))
    waited_s = next(down_s, config.suspicion_s)
    pace = timed(
        "after suspicion_s a suspect is declared dead",
        # A member may notice both the suspicion and its end only at its next period.
        -STEP_S < waited_s - config.suspicion_s < 2 * config.period_s,
        "it declared a suspect dead {} after the suspicion came",
        waited_s,
        config.suspicion_s,
        "a suspicion stands for `self.config.suspicion_s`",
    )
    return [is_spread, seen_in(node, deduction(pace))]


def _passed_on(harness: Harness, news: wire.News) -> list[wire.News]:
    """Ping a member with an update; return what its ack says about that member."""
    sent = harness.node.hear(0, wire.Ping(3, (news,)))
    return [update for update in updates_in(sent) if update.about == news.about]


def _check_own_death(swim: type[Any], case: Case) -> Finding:
    """Check that a member refutes its death, provided that it refutes a suspicion."""
    harness = Harness(swim, case)
    me = harness.me
    refutes = _passed_on(harness, wire.News(me, "suspect")) == [
        wire.News(me, "alive", 1)
    ]
    updates = _passed_on(harness, wire.News(me, "dead", 1))
    finding = ask(
        "a member refutes its own death too",
        updates == [wire.News(me, "alive", 2)] or not refutes,
        "alive 2 for dead 1",
        f"told that it is dead 1, it spread {_states(updates)}",
        "`dead` about this member is handled like `suspect`",
    )
    return seen_in(harness.node, deduction(finding))


def _check_idle_updates(swim: type[Any], case: Case) -> list[Finding]:
    """Tell a member at incarnation 5 of its old death, and that it is alive at 9."""
    harness = Harness(swim, case)
    me = harness.me
    _passed_on(harness, wire.News(me, "suspect", 4))
    steps = []
    for news in wire.News(me, "dead", 2), wire.News(me, "alive", 9):
        updates = _passed_on(harness, news)
        finding = ask(
            "an old death, or any `alive` about itself, keeps the incarnation",
            {update.incarnation for update in updates} <= {5},
            "alive 5",
            f"after suspect 4 and then {_states([news])}, it spread {_states(updates)}",
            "an update below your own incarnation, or one that says `alive`, changes "
            "nothing",
        )
        steps.append(seen_in(harness.node, finding))
    return [in_turn(*steps)]


def _check_newer_suspicion(swim: type[Any], case: Case) -> list[Finding]:
    """Replace a suspicion by one with a higher incarnation, which is not refuted."""
    harness = Harness(swim, case)
    node = harness.node
    config = harness.config
    suspect = node.neighbors[1]
    _passed_on(harness, wire.News(suspect, "suspect", 0))
    newer = wire.News(suspect, "suspect", 1)
    updates = _passed_on(harness, newer)
    spread = ask(
        "a suspicion that overrides another one is spread",
        newer in updates,
        "suspect 1",
        f"after suspect 0 and suspect 1, it spread {_states(updates)}",
        "every accepted update is spread, also if its state is the same",
    )
    spread = seen_in(node, spread)
    latest_s = config.suspicion_s + 2 * config.period_s
    is_in_time = suspect in harness.wait_for_deaths(latest_s)
    watch_until(node, lambda: suspect in harness.down, config.period_s)
    down_s = (x.at_s for x in node.ctx.log if x.value == wire.Down(suspect))
    outcome = next(
        (f"was declared dead after {seconds(at_s)}" for at_s in down_s),
        f"was not dead within {seconds(node.ctx.now_s)}",
    )
    dies = ask(
        "a suspicion that overrides another one ends in a death after suspicion_s too",
        is_in_time,
        f"the death of neighbor 1 after {config.suspicion_s:g} s",
        f"after suspect 0 and suspect 1, it {outcome}",
        "every accepted suspicion stands for `self.config.suspicion_s`",
    )
    return [in_turn(spread, seen_in(node, dies))]


def _check_forwarded_updates(swim: type[Any], case: Case) -> Finding:
    """Check that a member spreads an overriding update of each state."""
    harness = Harness(swim, case)
    about = harness.node.neighbors[1]
    updates = (
        wire.News(about, "suspect", 0),
        wire.News(about, "alive", 1),
        wire.News(about, "dead", 1),
    )
    kept = [news.state for news in updates if news not in _passed_on(harness, news)]
    finding = ask(
        "each received update that overrides a belief is spread",
        not kept,
        "suspect, alive and dead, each on the next message",
        f"not spread: {', '.join(kept)}" if kept else "",
        "every accepted update is spread, whatever its state",
    )
    return seen_in(harness.node, deduction(finding))


def _check_later_suspicions(swim: type[Any], case: Case) -> Finding:
    """Let a member miss every probe, but refute each suspicion."""
    harness = Harness(swim, case)
    node = harness.node
    slow, sender = node.neighbors[:2]
    incarnation = 0
    for _ in range(2 * MAX_PROBES):
        if incarnation == 2 or slow in harness.down or not (ping := harness.probe()):
            break
        if ping.to != slow:
            harness.ack(ping)
            continue
        node._begin_case()
        updates: list[wire.News] = []
        periods = 2.5 + incarnation  # the second suspicion may take a period longer
        for _ in range(round(periods * harness.config.period_s / STEP_S)):
            updates += updates_in(harness.answer_pings(STEP_S))
        if wire.News(slow, "suspect", incarnation) not in updates:
            break
        incarnation += 1
        node.hear(sender, wire.Ack(999, (wire.News(slow, "alive", incarnation),)))
    finding = ask(
        "a member that has refuted is suspected again when its next probe fails",
        incarnation != 1 or slow in harness.down,
        "News(about, 'suspect', 1) after it has refuted with 1",
        "no such update" if incarnation == 1 else "",
        "each failed probe is a new suspicion, with the incarnation that you know then",
        2.0,
    )
    return seen_in(node, deduction(finding))


def _check_refutation(swim: type[Any], case: Case) -> list[Finding]:
    """Check that a member refutes a suspicion about itself."""
    harness = Harness(swim, case)
    first = _passed_on(harness, wire.News(harness.me, "suspect", 0))
    high = _passed_on(harness, wire.News(harness.me, "suspect", 4))
    old = _passed_on(harness, wire.News(harness.me, "suspect", 2))
    old += _passed_on(harness, wire.News(harness.me, "alive", 5))
    refutes = ask(
        "a suspected member refutes with a higher incarnation number",
        first == [wire.News(harness.me, "alive", 1)]
        and high[:1] == [wire.News(harness.me, "alive", 5)],
        "alive 1, and alive 5",
        f"for suspect 0 it spread {_states(first)}, and for suspect 4 {_states(high)}",
        "go one above the suspicion's incarnation, and spread that",
        2.0,
    )
    keeps = ask(
        "an old suspicion, or its own refutation, keeps the incarnation",
        {update.incarnation for update in old} == {5},
        "alive 5",
        f"for suspect 4, suspect 2 and alive 5, it then spread {_states(old)}",
        "refute only what is as new as your incarnation",
    )
    keeps = builds_on(refutes.holds, "it does not refute as required", keeps)
    keeps = only_if(old, "it spreads no update about itself", keeps)
    return [seen_in(harness.node, finding) for finding in (refutes, keeps)]


def _check_updates(swim: type[Any], case: Case) -> list[Finding]:
    """Check how a member applies updates that it receives about other members."""
    harness = Harness(swim, case)
    node = harness.node
    config = harness.config
    sender, saved, lost, twice, reported = node.neighbors[:5]
    updates = tuple(
        wire.News(address, "suspect", 0) for address in (saved, lost, twice)
    )
    node.hear(sender, wire.Ack(999, updates))
    node.hear(sender, wire.Ack(999, (wire.News(lost, "alive", 0),)))  # no refutation
    for peer in (saved, twice):
        node.hear(sender, wire.Ack(999, (wire.News(peer, "alive", 1),)))
    for step in range(steps := round((config.suspicion_s + 0.5) / STEP_S)):
        if step == steps // 2:  # the first suspicion's timer must not end this one
            node.hear(sender, wire.Ack(999, (wire.News(twice, "suspect", 1),)))
        harness.answer_pings(STEP_S)
    # A member may notice both the suspicion and its end only at its next period.
    end_s = config.suspicion_s + 2 * config.period_s - ROUNDING
    while lost not in harness.down and node.ctx.now_s < end_s:
        harness.answer_pings(min(STEP_S, end_s - node.ctx.now_s))
    node.hear(sender, wire.Ack(999, (wire.News(reported, "dead", 0),)))
    dead = harness.names(harness.down)
    ends = ask(
        "a higher incarnation ends a suspicion"
        if lost in harness.down
        else "a suspicion without a higher incarnation ends in a death",
        lost in harness.down and {saved, twice}.isdisjoint(harness.down),
        "neighbor 2, but not 1, which refuted, nor 3, whose second suspicion is young",
        f"declared dead: {dead}",
        "each timer looks at its own suspect, and at whether that belief still stands",
        2.0,
    )
    follows = ask(
        "an update `dead` is declared here too",
        reported in harness.down,
        "neighbor 4 among them",
        f"after the update dead 0 about neighbor 4, declared dead: {dead}",
        "if the update overrides your belief, store it and act on it",
    )
    return [seen_in(node, finding) for finding in (ends, follows)]
