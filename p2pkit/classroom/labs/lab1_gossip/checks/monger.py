"""Checks 2.1 to 2.4: rumor mongering."""

from collections.abc import Callable
from statistics import fmean

from p2pkit.classroom.labs._advice import builds_on, only_if
from p2pkit.classroom.labs._deadlines import wait_longer
from p2pkit.classroom.labs._pace import (
    at_pace,
    excused,
    needs_pace,
    seconds,
    times_of,
)
from p2pkit.classroom.labs._runs import also_visible, play_each, verdict_on
from p2pkit.classroom.labs.check import Case, check, deduction
from p2pkit.classroom.labs.evidence import seen_in, worst
from p2pkit.classroom.labs.lab1_gossip.checks.harness import (
    DRAWS,
    NEIGHBORS,
    ROUNDS,
    RUMOR,
    RUMOR_2,
    STEPS_PER_ROUND,
    check_draws,
    check_learned,
    expected_coverage,
    is_copy,
    new_node,
    next_recipient,
    rumors_in,
    run_rounds,
)
from p2pkit.classroom.labs.lab1_gossip.checks.waits import (
    time_rounds,
    time_waits,
    usual_gap_s,
)
from p2pkit.classroom.labs.lab1_gossip.runs import informed, margin_for, spread_overlay
from p2pkit.classroom.labs.lab1_gossip.wire import (
    SPEC,
    Config,
    Known,
    Tell,
    config_of,
    rumor_id,
)
from p2pkit.core import Address
from p2pkit.core.value_text import counted
from p2pkit.harness import (
    Act,
    Bands,
    Finding,
    OneNode,
    Run,
    Said,
    Scenario,
    Subject,
    Verdict,
    apart,
    ask,
    shown,
)
from p2pkit.harness.scenarios.comparison import compare, sends
from p2pkit.harness.scenarios.findings import in_turn
from p2pkit.harness.scenarios.mock_neighbors import Sent

LONG_ROUND_S = 0.6
"""Longer than the default round, so that it suits every answer that polls."""

GiveKnown = Callable[[OneNode, Case, int], None]

ONLY_IN_ROUNDS = "it sends only in rounds, also if they are longer and peers reply"
UNKNOWN_RUMOR = "a Known for an unknown rumor is ignored"

QUIET_S = 2.0
"""Ten rounds without a message: the rumor has stopped spreading."""

COST_BANDS = Bands(((1.15, 1.0), (1.5, 0.6), (2.0, 0.3)), floor=0.5)


@check(
    "2.1", "Monger sends to one peer per round, and answers duplicates with Known",
    points=7, kind="one peer", names=("Monger",),
)  # fmt: skip
def sends_each_round(subject: Subject, case: Case) -> Verdict:
    node = new_node(subject, "Monger", case)
    at_once = node.hear(0, Tell(RUMOR, 2))
    rounds = _run_own_rounds(node, case, ROUNDS)
    tells = [packet for packet in rounds if is_copy(packet.message)]
    again = node.hear(3, Tell(RUMOR, 9))
    known = Known(rumor_id(RUMOR))
    regular = sends(
        "while no peer replies, it is sent to one peer per round",
        rounds,
        f"{ROUNDS} copies in {ROUNDS} rounds",
        "a hot rumor is sent once in each round, also if no peer replies",
        2.0,
        holds=len(rounds) == len(tells) == ROUNDS,
    )
    pace = regular if regular.holds else time_rounds(subject, case)
    drawn = _check_random_peers(subject, case, tells)
    claim = "only the sender of a duplicate gets Known"
    if any(packet.message == known for packet in at_once):
        answered = sends(claim, at_once, "no Known for a new rumor", holds=False)
    else:
        answered = sends(claim, again, [(3, known)])
    findings = (
        only_if(
            rounds or at_once or not pace.holds,
            "it never sent the rumor",
            sends(
                "a new rumor is stored for the next round, without a reply",
                at_once,
                [],
                "the first copy waits for a round too",
            ),
        ),
        in_turn(pace, regular),
        excused(pace, only_if(tells, "it never sent the rumor", drawn)),
        deduction(
            sends(
                "the hop count grows by one",
                at_once + rounds,
                f"copies of {shown(Tell(RUMOR, 3))}",
                weight=2.0,
                holds=all(tell.message.hops == 3 for tell in tells),
            )
        ),
        answered,
        check_learned("a new rumor is reported once, as Learned", node, 2),
        excused(pace, _check_two_rumors(subject, case)),
    )
    if all(finding.holds for finding in findings):  # or it would repeat a failure
        paced = apart(ONLY_IN_ROUNDS, lambda: _check_longer_rounds(subject, case))
        return Verdict((*findings, deduction(paced)), case.seed, node.last_events())
    return Verdict(findings, case.seed, node.last_events())


@check(
    "2.2", "Monger stops after `k` answers of Known, for each rumor", points=7,
    kind="one peer", names=("Monger",), needs=("2.1",), k=2,
)  # fmt: skip
@also_visible("with a k of 4", k=4)
def stops_after_k_known(subject: Subject, case: Case) -> Verdict:
    asked = _check_cooling(subject, case, _reply_known)
    if asked.passed:
        return asked
    # An answer with callbacks counts every Known, even if its rounds have stopped.
    unasked = _check_cooling(subject, case, _send_known)
    verdict = unasked if unasked.share > asked.share else asked
    if verdict.passed or (pace := time_waits(subject, case)).holds:
        return verdict
    # Replies that miss their copies can make any of these fail or hold.
    findings = (at_pace(pace, x) for x in verdict.findings if x.weight)
    return Verdict((pace, *findings), case.seed)


def _check_cooling(subject: Subject, case: Case, give_known: GiveKnown) -> Verdict:
    k = case["k"]
    rumor = rumor_id(RUMOR)
    node = new_node(subject, "Monger", case)
    node.hear(0, Tell(RUMOR))
    give_known(node, case, k - 1)
    before = rumors_in(rounds := _run_own_rounds(node, case, 3))
    give_known(node, case, 1)
    after = run_rounds(node, case, ROUNDS)
    again = node.hear(6, Tell(RUMOR)) + run_rounds(node, case, 3)
    knows = node.ask("knows", rumor)
    stops = sends(
        f"with {k} it stops sending",
        after,
        [],
        "stop at the k-th reply; they need not come in a row",
        2.0,
    )
    claim = "a cold rumor is still known"
    still_known = compare(claim, "knows(rumor) returned", knows, True, holds=False)
    goes_on = f"it does not stop after {k} answers of Known"
    if knows is True:
        is_quiet = [packet.message for packet in again] == [Known(rumor)]
        still_known = sends(claim, again, "one Known, and no copy", holds=is_quiet)
        still_known = builds_on(stops.holds, goes_on, still_known)
    stays_hot = sends(
        f"with {counted(k - 1, 'answer')} of Known it goes on",
        rounds,
        "3 copies in 3 rounds",
        f"it takes k of them, and k is {k} here: self.config.k; a timeout is no answer",
        2.0,
        holds=len(before) == 3,
    )
    own_count = _counts_per_rumor(subject, case, give_known)
    own_count = builds_on(stays_hot.holds, "a single rumor cools too soon", own_count)
    findings = (
        stays_hot,
        only_if(before, "it had stopped earlier", stops),
        still_known,
        builds_on(stops.holds, goes_on, own_count),
        _counts_replies_with_gaps(subject, case),
        _check_later_rumor(subject, case, give_known),
        apart(UNKNOWN_RUMOR, lambda: _ignores_unknown_rumor(subject, case)),
    )
    return Verdict(findings, case.seed, node.last_events())


@check(
    "2.3", "Monger's residue is what theory predicts", points=8,
    kind="simulated", names=("Monger",), needs=("2.1", "2.2"), runs=20,
)  # fmt: skip
@needs_pace(time_waits)
@also_visible("with a k of 2", nodes=60, k=2, runs=3)
def residue_matches_theory(subject: Subject, case: Case) -> Verdict:
    runs = play_each(
        subject.protocol("Monger", SPEC), case, _monger_scenario, _is_quiet
    )
    shares = [1 - len(informed(run)) / case["nodes"] for run in runs]
    mean = fmean(shares)
    theory = 1 - expected_coverage(case["k"] + 1)
    margin = margin_for(case["k"] + 1, case["nodes"], len(runs))
    ended = [run.journal.now() < run.scenario.lasts_s for run in runs]
    stops = ask(
        "the traffic then stops",
        all(ended),
        "it stops in every run",
        f"it stops in {sum(ended)} of {len(ended)} runs",
        "a rumor cools after k replies of Known",
    )
    stops = only_if(mean < 0.9, "the rumor barely spread", stops)
    findings = (
        ask(
            "the residue, the share of nodes never reached, matches the theory",
            abs(mean - theory) <= margin,
            f"s = exp(-{case['k'] + 1}(1 - s)): {theory:.1%}, plus or minus "
            f"{margin:.1%}",
            f"{mean:.1%} of {case['nodes']} stations in {len(runs)} runs",
            "a node sends one copy per round, until it has k replies of Known",
            2.0,
        ),
        seen_in(worst(runs, lambda run: -run.journal.now()), stops),
    )
    return verdict_on(runs[-1], findings, spread_overlay(runs[-1]))


@check(
    "2.4", "Monger takes no more messages than it must", points=8, kind="cost",
    names=("Monger",), needs=("2.1",), runs=8,
)  # fmt: skip
@needs_pace(time_waits)
@also_visible("with a k of 3", k=3, runs=2)
def monger_message_cost(subject: Subject, case: Case) -> Verdict:
    runs = play_each(
        subject.protocol("Monger", SPEC), case, _monger_scenario, _is_quiet
    )
    nodes = case["nodes"]
    theory = 1 - expected_coverage(case["k"] + 1)
    heard = sum(len(informed(run)) for run in runs) / len(runs) / nodes
    copies = sum(run.journal.count("sent", Tell) for run in runs) / len(runs) / nodes
    answers = sum(run.journal.count("sent", Known) for run in runs) / len(runs) / nodes
    reference = (case["k"] + 1) * (1 - theory)
    did_spread = heard > (1 - theory) / 2
    findings = (
        Finding(
            "it takes no more copies than it must",
            COST_BANDS.share(copies, reference),
            COST_BANDS.says(reference, "copies per station"),
            f"{copies:.2f} copies per station",
            "one peer a round, until k knew it",
            2.0,
        ),
        Finding(
            "and no more answers than it must",
            COST_BANDS.share(answers, copies - heard) if did_spread else 0.0,
            "one Known for each duplicate",
            f"{answers:.2f} per node, for {copies - heard:.2f} duplicates",
            "send Known only for a duplicate",
        ),
    )
    reason = f"the rumor reached only {heard:.0%} of the stations"
    return verdict_on(runs[-1], [only_if(did_spread, reason, x) for x in findings])


def _run_own_rounds(node: OneNode, case: Case, count: int) -> Sent:
    """Run `count` rounds from the node's next message on, whatever their phase."""
    round_s = config_of(case).round_s
    sent = Sent([], node, [])
    for _ in range(2 * STEPS_PER_ROUND):
        sent += node.wait(round_s / STEPS_PER_ROUND)
        if sent:
            return sent + node.wait((count - 0.5) * round_s)
    return sent + run_rounds(node, case, count - 2)  # it is too slow, or silent


def _reply_known(node: OneNode, case: Case, times: int) -> None:
    """Answer the next copies of `RUMOR` with `Known`, each before it times out."""
    for _ in range(times):
        peer = next_recipient(node, case, config_of(case).round_s, is_copy)
        node.hear(peer or 0, Known(rumor_id(RUMOR)))


def _send_known(node: OneNode, _case: Case, times: int) -> None:
    """Send `Known` for `RUMOR` at once, without waiting for a copy."""
    for peer in range(times):
        node.hear(peer, Known(rumor_id(RUMOR)))


def _check_random_peers(subject: Subject, case: Case, tells: list[Said]) -> Finding:
    """Judge the recipients of many rounds, or of `tells` if their number is wrong."""
    claim = "to a random one each time"
    peers = {tell.to for tell in tells}
    if len(tells) != ROUNDS:  # another finding reports that
        several = f"several of {NEIGHBORS} neighbors"
        varies = ask(
            claim, len(peers) > NEIGHBORS / 3, several, f"{len(peers)} of them"
        )
        reason = f"it sent only {counted(len(tells), 'copy', 'copies')}"
        return builds_on(len(tells) > ROUNDS / 2, reason, varies)

    def recipients(node: OneNode) -> list[Address]:
        node.ask("publish", RUMOR)
        return [tell.to for tell in run_rounds(node, case, DRAWS)]

    return check_draws(subject.protocol("Monger", SPEC), case, claim, recipients)


def _check_longer_rounds(subject: Subject, case: Case) -> Finding:
    """Answer every copy, in longer rounds and with a k that keeps the rumor hot."""
    config = Config.of(config_of(case), k=100, round_s=LONG_ROUND_S)
    node = OneNode(subject.protocol("Monger", SPEC), config, NEIGHBORS, case.seed)
    node.hear(0, Tell(RUMOR))
    copies = 0
    for _ in range(ROUNDS * STEPS_PER_ROUND):
        for tell in wait_longer(node, LONG_ROUND_S / STEPS_PER_ROUND):
            reaction = node.hear(tell.to, Known(rumor_id(RUMOR)))
            copies += len(rumors_in([tell, *reaction]))
    gap_s = usual_gap_s(times_of(node, Tell), 0.0)
    finding = ask(
        ONLY_IN_ROUNDS,
        copies <= ROUNDS + 1,  # a round may fall on each end
        f"one copy in each of {ROUNDS} rounds of {LONG_ROUND_S:g} s",
        f"{counted(copies, 'copy', 'copies')}, {seconds(gap_s)} apart",
        "each copy waits for a round, as `self.next_round()` does",
    )
    return seen_in(node, finding)


def _check_two_rumors(subject: Subject, case: Case) -> Finding:
    node = new_node(subject, "Monger", case)
    node.hear(0, Tell(RUMOR))
    node.hear(1, Tell(RUMOR_2))
    texts = sorted(set(rumors_in(run_rounds(node, case, 2))))
    what = "in the two rounds after they came, it sent"
    right = sorted((RUMOR, RUMOR_2))
    return seen_in(node, compare("two hot rumors are both sent", what, texts, right))


def _counts_per_rumor(subject: Subject, case: Case, give_known: GiveKnown) -> Finding:
    node = new_node(subject, "Monger", case)
    node.hear(0, Tell(RUMOR))
    node.hear(1, Tell(RUMOR_2))
    give_known(node, case, case["k"])
    finding = compare(
        "each rumor has its own count",
        f"with two rumors, after k replies of Known for {RUMOR!r} it still sent",
        sorted(set(rumors_in(run_rounds(node, case, 2)))),
        [RUMOR_2],
    )
    return seen_in(node, finding)


def _counts_replies_with_gaps(subject: Subject, case: Case) -> Finding:
    """Check that a round without a reply does not reset the count.

    It is compared with replies in a row, so that no other mistake fails it too.
    """
    config = Config.of(config_of(case), k=2)
    monger = subject.protocol("Monger", SPEC)

    def copies_after_two_replies(node: OneNode, rounds_between: int) -> Sent:
        node.hear(0, Tell(RUMOR))
        _reply_known(node, case, 1)
        run_rounds(node, case, rounds_between)
        _reply_known(node, case, 1)
        return run_rounds(node, case, 3)

    control, node = (OneNode(monger, config, NEIGHBORS, case.seed) for _ in range(2))
    in_a_row = copies_after_two_replies(control, 0)
    with_gap = copies_after_two_replies(node, 2)
    finding = sends(
        "replies count although rounds without one lie between them",
        with_gap,
        "no copy after the second Known, with a k of 2",
        "unlike in the lecture's listing, nothing resets the count",
        2.0,
        holds=bool(in_a_row) or not with_gap,
    )
    return deduction(finding)


def _check_later_rumor(subject: Subject, case: Case, give_known: GiveKnown) -> Finding:
    """Compare a rumor that comes after another has cooled with a node's first."""

    def copies(node: OneNode) -> list[int]:
        node.hear(0, Tell(RUMOR))
        give_known(node, case, case["k"] - 1)
        before = rumors_in(_run_own_rounds(node, case, 3)).count(RUMOR)
        give_known(node, case, 1)
        return [before, rumors_in(run_rounds(node, case, 3)).count(RUMOR)]

    node = new_node(subject, "Monger", case)
    node.hear(0, Tell(RUMOR_2))
    for _ in range(case["k"]):
        peer = next_recipient(node, case, config_of(case).round_s, lambda _: True)
        node.hear(peer or 0, Known(rumor_id(RUMOR_2)))
    run_rounds(node, case, 3)
    node._begin_case()
    later = copies(node)
    first = copies(new_node(subject, "Monger", case))
    finding = ask(
        "a rumor that comes after another has cooled is spread like the first",
        later == first or first != [3, 0],
        "3 copies in 3 rounds before the last Known, and none after it",
        f"{later[0]} before, {later[1]} after",
        "each rumor starts with a count of 0, and with rounds of its own",
        2.0,
    )
    return seen_in(node, deduction(finding))


def _ignores_unknown_rumor(subject: Subject, case: Case) -> Finding:
    node = new_node(subject, "Monger", case)
    sent = node.hear(0, Known(rumor_id(b"never heard of")))
    told = node.hear(1, Tell(RUMOR))
    sent += told.holding([]) + run_rounds(node, case, 2)
    finding = sends(
        UNKNOWN_RUMOR,
        sent,
        "only copies of the hot rumor",
        holds=all(is_copy(packet.message) for packet in sent),
    )
    return seen_in(node, only_if(sent, "it does not send a hot rumor", finding))


def _monger_scenario(case: Case, seed: int) -> Scenario:
    return Scenario(
        nodes=case["nodes"],
        seed=seed,
        config=config_of(case),
        acts=(Act(0.0, 0, "publish", (RUMOR,)),),
        lasts_s=30.0,
        most_messages=40 * case["nodes"] * (case["k"] + 1),
    )


def _is_quiet(run: Run) -> bool:
    entries = run.journal.entries
    last_s = entries[-1].at_s if entries else 0.0
    return run.journal.now() - last_s > QUIET_S
