"""Check 2.1: probes, direct and through helpers."""

from typing import Any

import msgspec

from p2pkit.classroom.labs._advice import only_if
from p2pkit.classroom.labs._deadlines import deductions
from p2pkit.classroom.labs._pace import excused, seconds, timed, watch_until
from p2pkit.classroom.labs._runs import also_visible
from p2pkit.classroom.labs.check import ROUNDING, Case, check, deduction, essential
from p2pkit.classroom.labs.evidence import seen_in
from p2pkit.classroom.labs.lab5_failure_detection import wire
from p2pkit.classroom.labs.lab5_failure_detection.checks.harness import (
    FAKE_PEERS,
    HELPER_DRAWS,
    MAX_LATE_PERIODS,
    MAX_PROBES,
    PROBER_DEPS,
    SHORT_ACK_S,
    STEP_S,
    Harness,
    with_long_period,
    with_visible_seed,
    without_updates,
)
from p2pkit.harness import Finding, Said, Subject, Verdict, ask, shown
from p2pkit.harness.scenarios.comparison import compare, sends
from p2pkit.harness.scenarios.findings import in_turn
from p2pkit.harness.scenarios.mock_neighbors import Sent

ENDLESS_PERIOD_S = 30.0  # longer than any wait that could be mistaken for `ack_s`


@check(
    "2.1", "Prober probes indirectly when a ping gets no ack", points=10,
    kind="one peer", names=PROBER_DEPS, helpers=3,
)  # fmt: skip
@also_visible(
    "with 2 helpers and times twice as long", helpers=2, period_s=2.0, ack_s=0.6
)
def probes_members(subject: Subject, case: Case) -> Verdict:
    case = with_visible_seed(case, "2.1")
    prober = subject.protocol("Prober", wire.SPEC)
    harness = Harness(prober, case)
    node = harness.node
    ping = harness.probe()
    if ping is None:
        claim = "it pings one member in each period"
        nothing = ask(claim, False, "a Ping in each period", "no Ping in two periods")
        return Verdict((nothing,), case.seed, node.last_events())
    findings = [*_check_unanswered(harness, ping), *_check_answered(prober, case)]
    if findings[1].holds:  # but that was one random draw
        findings[1] = _check_helper_draws(prober, case, findings[1])
    findings.append(_check_later_probes(prober, case))
    if all(finding.holds for finding in findings):  # or it would repeat a failure
        findings += deductions(_check_short_ack_time, prober, case)
        findings += deductions(_check_late_acks, prober, case)
    elif not (pace := time_probe(prober, case)).holds:
        findings = [
            in_turn(pace, findings[0]),
            *(excused(pace, x) for x in findings[1:]),
        ]
    return Verdict(essential(findings, 1), case.seed, node.last_events())


def time_probe(prober: type[Any], case: Case) -> Finding:
    """Time the two waits of an unanswered probe; return the first that is wrong."""
    harness = Harness(prober, case)
    config = harness.config
    helped_s, failed_s = _step_times_s(harness)
    fails = timed(
        "a probe fails one period after its ping",
        failed_s is None
        or config.period_s - 5 * STEP_S < failed_s <= 2 * config.period_s + ROUNDING,
        "it declared the target dead {} after the ping",
        failed_s or 0.0,
        config.period_s,
        "the default timeout of `self.ask` is one period",
    )
    fails = seen_in(harness.node, fails)
    if helped_s is None and fails.holds:  # its wait for an ack may outlast the probe
        harness = Harness(prober, with_long_period(case, period_s=ENDLESS_PERIOD_S))
        helped_s, _ = _step_times_s(harness)
    grace_s = MAX_LATE_PERIODS * config.period_s
    helps = timed(
        "the helpers are asked after ack_s",
        helped_s is None or -2 * STEP_S < helped_s - config.ack_s <= grace_s + ROUNDING,
        f"it waited {{}} for an ack, in a period of {seconds(harness.config.period_s)}",
        helped_s or 0.0,
        config.ack_s,
        "wait `self.config.ack_s` for the ack, and then ask the helpers",
    )
    return in_turn(seen_in(harness.node, helps), fails)


def _step_times_s(harness: Harness) -> tuple[float | None, float | None]:
    """Return the seconds from an unanswered ping to the helpers, and to the death."""
    node = harness.node
    if (ping := harness.probe()) is None:
        return None, None
    request = wire.PingReq(ping.message.tag, ping.to)

    def delay_of(value: object) -> float | None:
        times_s = (entry.at_s for entry in node.ctx.log if entry.value == value)
        return next((at_s - ping.at_s for at_s in times_s), None)

    watch_until(node, lambda: ping.to in harness.down, harness.config.ack_s)
    return delay_of(request), delay_of(wire.Down(ping.to))


def _check_late_acks(prober: type[Any], case: Case) -> list[Finding]:
    """Repeat the acks of the last two probes while a third waits for another target."""
    harness = Harness(prober, case)
    earlier: list[Said] = []
    for _ in range(MAX_PROBES):
        if (ping := harness.probe()) is None:
            break
        if len(earlier) == 2 and ping.to not in {old.to for old in earlier}:
            for old in earlier:
                harness.ack(old)
            harness.wait_for_failure(ping)
            return [check_not_saved(harness, ping, "a late ack of an earlier probe")]
        harness.ack(ping)
        earlier = [*earlier[-1:], ping]
    return []


def check_not_saved(harness: Harness, ping: Said, ack: str) -> Finding:
    """Require that the target of `ping` is dead, although the member got `ack`."""
    down = harness.down
    finding = compare(
        f"{ack} does not save a silent target",
        f"{harness.node.name_of(ping.to)} never answered its ping; it declared dead:",
        harness.names(down),
        harness.names([ping.to]),
        "each ping has a tag of its own, from `self.new_tag()`",
        2.0,
        holds=ping.to in down,
    )
    return seen_in(harness.node, finding)


def _check_short_ack_time(prober: type[Any], case: Case) -> list[Finding]:
    """Follow an unanswered probe whose `ack_s` is a small share of the period."""
    harness = Harness(prober, with_long_period(case, ack_s=SHORT_ACK_S))
    node = harness.node
    config = harness.config
    if (ping := harness.probe()) is None:
        return []
    harness.wait_after(ping, config.period_s - STEP_S)
    sent = [entry for entry in node.ctx.log if entry.kind == "sent"]
    pings = [x for x in sent if isinstance(x.value, wire.Ping)]
    copies = sum(x.value.tag == ping.message.tag for x in pings)
    asked_s = [x.at_s - ping.at_s for x in sent if isinstance(x.value, wire.PingReq)]
    latest_s = config.ack_s + harness.grace_s
    findings = (
        ask(
            "the helpers are asked after ack_s, however long the period is",
            bool(asked_s) and asked_s[0] <= latest_s + ROUNDING,
            f"after {config.ack_s:g} to {latest_s:g} s, with a period of "
            f"{config.period_s:g} s",
            f"after {asked_s[0]:.2f} s" if asked_s else "none was asked",
            "wait for `self.config.ack_s`, and not for a share of the period",
            2.0,
        ),
        ask(
            "a probe sends no request twice",
            copies == 1 and len(asked_s) <= config.helpers,
            f"1 Ping and {config.helpers} PingReq",
            f"{copies} Ping and {len(asked_s)} PingReq",
            "ping the target once, and ask the helpers once",
        ),
    )
    return [seen_in(node, finding) for finding in findings]


def _check_unanswered(harness: Harness, ping: Said) -> list[Finding]:
    """Check what the member does after a ping goes unanswered."""
    node = harness.node
    config = harness.config
    wanted = min(config.helpers, FAKE_PEERS - 1)
    harness.wait_after(ping, STEP_S)  # `probe` has skipped a part of this step
    before = without_updates(harness.wait_after(ping, config.ack_s - 2 * STEP_S))
    asked = without_updates(harness.wait_after(ping, config.ack_s + STEP_S))
    for step in range(2, round(harness.grace_s / STEP_S) + 1):
        if len(asked) < wanted:
            delay_s = config.ack_s + step * STEP_S
            asked += without_updates(harness.wait_after(ping, delay_s))
    rest = without_updates(harness.wait_after(ping, config.period_s - 5 * STEP_S))
    helpers = {packet.to for packet in asked}
    request = wire.PingReq(ping.message.tag, ping.to)
    logged = (record.value for record in node.ctx.log)
    # A PingReq counts here even if it is early or late.
    is_indirect = any(isinstance(message, wire.PingReq) for message in logged)
    is_exact = len(asked) == len(helpers - {ping.to}) == wanted and all(
        packet.message == request for packet in asked
    )
    still_none = harness.down
    down = harness.wait_for_failure(ping)
    helped = sends(
        f"then {wanted} helpers are asked, different ones, and not the target",
        before + asked + rest,
        f"{shown(request)} to {wanted} members other than {node.name_of(ping.to)}, "
        f"{config.ack_s:g} s after the unanswered ping",
        "without an ack after `self.config.ack_s`, ask `self.config.helpers` at once",
        2.0,
        holds=is_exact,
    )
    if is_indirect and not asked:
        when = "too late" if rest else "earlier"
        helped = msgspec.structs.replace(helped, measured=f"helpers were asked {when}")
    claim = "no node is declared dead before the helpers had their time"
    rule = "after asking the helpers, a probe waits until its period ends"
    patient = sends(claim, rest, [], rule, 2.0)
    if still_none:
        what = "before the period was over, it declared dead:"
        hasty = harness.names(still_none)
        patient = compare(claim, what, hasty, harness.names([]), rule, 2.0)
    return [
        sends("nothing happens until ack_s has passed", before, []),
        msgspec.structs.replace(helped, share=(is_indirect + is_exact) / 2),
        only_if(asked, "no helper was asked after ack_s", patient),
        compare(
            "without any ack, the target is declared dead",
            "after a ping that got no ack, it declared dead:",
            harness.names(down),
            harness.names([ping.to]),
            "a probe has one target, and fails one period after the ping",
            2.0,
            holds=down == [ping.to],
        ),
    ]


def _check_helper_draws(prober: type[Any], case: Case, first: Finding) -> Finding:
    """Return `first`, or half of it if a probe asks its target, or a helper twice."""
    harness = Harness(prober, case)
    node = harness.node
    for _ in range(HELPER_DRAWS):
        node._begin_case()
        if (ping := harness.probe()) is None:
            break
        sent = harness.wait_for_helpers(ping)
        asked = [
            x for x in sent if x.message == wire.PingReq(ping.message.tag, ping.to)
        ]
        if len({request.to for request in asked} - {ping.to}) < len(asked):
            helpers = ", ".join(node.name_of(request.to) for request in asked)
            finding = msgspec.structs.replace(
                first,
                share=0.5,
                measured=f"a probe of {node.name_of(ping.to)} asked {helpers}",
                hint="pick all helpers at once, and exclude the target",
            )
            return seen_in(node, finding)
        harness.ack(ping)
    return first


def _check_later_probes(prober: type[Any], case: Case) -> Finding:
    """Answer some probes of one member, and not others."""
    harness = Harness(prober, case)
    answers = [False, True, False, True, False]
    helped = []
    silent = []
    ping = None
    for is_answered in answers:
        if (ping := harness.probe()) is None:
            break
        if is_answered:
            harness.ack(ping)
        else:
            silent.append(ping.to)
        sent = harness.wait_for_helpers(ping)
        helped.append(any(isinstance(x.message, wire.PingReq) for x in sent))
    down = harness.wait_for_failure(ping) if ping else harness.down
    is_first_right = helped[:1] == [True] and silent[0] in down
    is_right = helped == [not x for x in answers] and set(down) == set(silent)
    finding = ask(
        "a probe is not affected by how the earlier ones ended",
        is_right or not is_first_right or not _heeds_ack(prober, case),
        f"helpers and a death for the unanswered probes: {[not x for x in answers]}",
        f"helpers: {helped}; {len(down)} declared dead",
        "each probe has its own target, tag and ack",
        2.0,
    )
    return seen_in(harness.node, deduction(finding))


def _heeds_ack(prober: type[Any], case: Case) -> bool:
    """Return whether an ack ends a member's first probe."""
    harness = Harness(prober, case)
    if (ping := harness.probe()) is None:
        return False
    harness.ack(ping)
    sent = harness.wait_after(ping, harness.config.period_s + 3 * STEP_S)
    return not harness.down and not any(
        isinstance(x.message, wire.PingReq) for x in sent
    )


def _check_answered(prober: type[Any], case: Case) -> list[Finding]:
    """Check the effect of direct and relayed acks, and that all peers get probed."""
    direct = Harness(prober, case)
    relayed = Harness(prober, case)
    ping = direct.probe()
    sent = Sent([], direct.node, [])
    if ping is not None:
        sent = without_updates(direct.ack(ping))
        sent += direct.wait_for_helpers(ping)
        direct.wait_after(ping, direct.config.period_s - STEP_S)
    asked = relayed.probe()
    helper: list[Said] = []
    if asked is not None:
        helper = relayed.wait_for_helpers(asked)
        if helper:
            relayed.node.hear(helper[0].to, wire.Ack(asked.message.tag))
        relayed.wait_after(asked, relayed.config.period_s + STEP_S)
    targets = set[object]()
    crowd = Harness(prober, case)
    for _ in range(MAX_PROBES):
        probe = crowd.probe()
        if probe is None or len(targets) == FAKE_PEERS:
            break
        targets.add(probe.to)
        crowd.ack(probe)
    claim = "a timely ack causes no indirect probe and no failure"
    rule = "ping one member in a period, and ask helpers only without its Ack"
    quiet = sends(claim, sent, [], rule)
    no_member = direct.names([])
    if not sent:
        what = "after the ack, it declared dead:"
        quiet = compare(claim, what, direct.names(direct.down), no_member, rule)
    saved = compare(
        "an answer through a helper counts as well",
        "after a helper passed on the ack, it declared dead:",
        relayed.names(relayed.down),
        no_member,
        "an Ack with the probe's tag counts, from whichever member",
    )
    is_tested = asked is not None and (helper or saved.holds)
    spread = compare(
        "every member is probed, at random",
        f"within {MAX_PROBES} periods, the number of members pinged was",
        len(targets),
        FAKE_PEERS,
        "ping one random member in each period, drawn anew",
    )
    return [
        seen_in(direct.node, only_if(ping, "it sends no ping", quiet)),
        seen_in(relayed.node, only_if(is_tested, "no helper was asked", saved)),
        seen_in(crowd.node, spread),
    ]
