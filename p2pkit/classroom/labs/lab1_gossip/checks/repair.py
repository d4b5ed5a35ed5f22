"""Checks 3.1 to 4.3: anti-entropy, also with packet loss and on real sockets."""

from itertools import product
from typing import Any

from msgspec.structs import replace

from p2pkit.classroom.labs._advice import SOCKETS_ADVICE, only_if
from p2pkit.classroom.labs._deadlines import (
    MAX_LATE_SHARE,
    deductions,
    next_sent,
    wait_longer,
)
from p2pkit.classroom.labs._pace import excused, times_of
from p2pkit.classroom.labs._repeatable import same_run
from p2pkit.classroom.labs._runs import on_sockets, play_each, success_rate, verdict_on
from p2pkit.classroom.labs.check import Case, check, deduction, essential
from p2pkit.classroom.labs.evidence import seen_in, worst
from p2pkit.classroom.labs.lab1_gossip.checks.harness import (
    DRAWS,
    RUMOR,
    RUMOR_2,
    check_draws,
    is_copy,
    new_node,
    next_recipient,
    rumors_in,
    run_rounds,
    slowest_reply_s,
)
from p2pkit.classroom.labs.lab1_gossip.checks.waits import TIMEOUT, time_timeout
from p2pkit.classroom.labs.lab1_gossip.runs import informed, rumor_texts, spread_overlay
from p2pkit.classroom.labs.lab1_gossip.wire import (
    SPEC,
    Config,
    Digest,
    Tell,
    Want,
    config_of,
    rumor_id,
)
from p2pkit.core import Address, topologies
from p2pkit.core.value_text import counted
from p2pkit.faults import Constant, Link
from p2pkit.harness import (
    Act,
    Bands,
    Chart,
    Curve,
    Cut,
    Fate,
    Finding,
    OneNode,
    Run,
    Said,
    Scenario,
    Subject,
    Verdict,
    apart,
    ask,
    play_whole,
    shown,
)
from p2pkit.harness.scenarios.comparison import compare, sends


def _is_digest(message: Any) -> bool:
    return isinstance(message, Digest)


RUMOR_3 = b"fog at the cape"

NO_DIGEST = "your node sent no Digest when one was due"
NO_EMPTY_WANT = "a node that lacks nothing sends no Want, even if the peer lacks some"
_REPAIR_HOPS = "the hop count grows by one in a repair too"

MAX_DRAWS = 24
"""So many digests all go to the same 4 of 8 neighbors with probability 6e-8."""

PARTITION_S = 2.0
HEAL_AT_S = 12.0

PERIODS = 30
"""Number of repair periods from the healing of the partition to the end of a run."""

REPAIR_BANDS = Bands(((2.0, 1.0), (3.0, 0.6), (5.0, 0.3)), floor=0.0)

REFERENCE_PERIODS = 3.0
"""Repair periods that the reference solution needs to converge: 2.4 on average and at
most 4.8, over 150 runs of 48 to 120 stations with 4 to 6 peers each."""

# Time by which a rumor published at the start has stopped spreading, and the number of
# periods observed after that.
SETTLED_S = 12.0
IDLE_PERIODS = 10

IDLE_BANDS = Bands(((1.02, 1.0), (1.3, 0.5), (2.0, 0.2)), floor=0.9)


@check(
    "3.1", "Repair does push-pull anti-entropy: it compares, sends and requests",
    points=7, kind="one peer", names=("Repair", "Monger"),
)  # fmt: skip
def exchanges_digests(subject: Subject, case: Case) -> Verdict:
    node = new_node(subject, "Repair", case)
    node._begin_case(unlisted=(Tell,))  # the rumors stay hot, and would fill the list
    for text in sorted((RUMOR, RUMOR_2), key=rumor_id, reverse=True):
        node.hear(0, Tell(text))
    held_ids = tuple(sorted(map(rumor_id, (RUMOR, RUMOR_2))))
    period_s = config_of(case).repair_s
    sent = node.wait(4 * period_s)
    if sum(isinstance(packet.message, Digest) for packet in sent) == 3:
        # The fourth period may have only just begun.
        sent += next_sent(node, Digest, MAX_LATE_SHARE * period_s)
    digests = [packet.message for packet in sent if isinstance(packet.message, Digest)]
    periodic = compare(
        "once a period it sends one peer the ids of all it holds, sorted",
        f"in 4 periods it sent {counted(len(digests), 'digest')}, with the ids",
        [[x[:4].hex() for x in digest.rumors] for digest in digests],
        [[x[:4].hex() for x in held_ids]] * 4,
        holds=digests == [Digest(held_ids)] * 4,
    )
    findings = [seen_in(node, periodic)]
    node._begin_case()
    same = node.hear(1, Digest(held_ids))
    silent = sends("an equal digest gets no reply", same, [])
    findings.append(seen_in(node, only_if(digests, NO_DIGEST, silent)))
    answered = _check_want(subject, node, case)
    node._begin_case()
    findings += _check_digest_reply(node, held_ids)
    if answered.holds or (pace := _time_want(subject, case)).holds:
        findings.append(answered)
    else:
        findings += [replace(pace, weight=0.0), excused(pace, answered)]
    if all(finding.holds for finding in findings):  # or it would repeat a failure
        findings.append(deduction(_check_large_difference(subject, case)))
        no_want = apart(NO_EMPTY_WANT, lambda: _check_no_empty_want(subject, case))
        findings.append(deduction(no_want))
        hops = apart(_REPAIR_HOPS, lambda: _check_repair_hops(subject, case))
        findings.append(deduction(hops))
        findings += deductions(_check_empty_sides, subject, case)
    if len(digests) == 4:
        findings.append(_check_digest_recipients(subject, case))
    if periodic.holds:  # or a late digest would fail it too
        findings.append(_check_later_repairs(subject, case))
    return Verdict(essential(findings, 2), case.seed, node.last_events())


def _check_digest_recipients(subject: Subject, case: Case) -> Finding:
    def recipients(node: OneNode) -> list[Address]:
        return [digest.to for digest in node.wait(DRAWS * config_of(case).repair_s)]

    repair = subject.protocol("Repair", SPEC)
    claim = "the digests go to random peers"
    drawn = check_draws(repair, case, claim, recipients)
    if drawn.holds or recipients(node := new_node(subject, "Repair", case)):
        return deduction(drawn)
    claim = "a node without rumors sends digests too"
    advice = "send a digest also while you hold no rumor"
    return seen_in(node, ask(claim, False, "one in each period", "none", advice))


def _check_large_difference(subject: Subject, case: Case) -> Finding:
    """Exchange digests with a peer that differs in many rumors, in both directions."""
    node = new_node(subject, "Repair", case)
    ours = sorted(b"our rumor no. %d" % number for number in range(8))
    theirs = tuple(sorted(rumor_id(b"their " + body) for body in ours))
    for body in ours:
        node.hear(0, Tell(body))
    node._begin_case()
    replies = node.hear(2, Digest(theirs))
    claim = "one exchange repairs all differences"
    wants = [reply.message for reply in replies.only(Want)]
    if sorted(rumors_in(replies)) != ours:
        return sends(claim, replies, f"its {len(ours)} rumors", holds=False)
    if wants != [Want(theirs)]:
        asked = [[x[:4].hex() for x in want.rumors] for want in wants]
        right = [[x[:4].hex() for x in theirs]]
        what = "for a digest with unknown ids, its Want messages listed"
        return seen_in(
            node, compare(claim, what, asked, right, "ids are sorted", holds=False)
        )
    peer = next_recipient(node, case, config_of(case).repair_s, _is_digest)
    node._begin_case()
    want = Want(tuple(sorted(map(rumor_id, ours))))
    sent = node.hear(peer or 0, want)
    if not sent:
        sent += _late_answer(subject, case, ours, want)
    holds = (
        not peer or sorted(rumors_in(sent)) == ours
    )  # another finding counts digests
    return sends(claim, sent, f"the {len(ours)} wanted rumors", holds=holds)


def _check_repair_hops(subject: Subject, case: Case) -> Finding:
    """Have a rumor sent in reply to a `Want`, and to a digest that lacks it."""
    period_s = config_of(case).repair_s
    node = new_node(subject, "Repair", case)
    node.hear(0, Tell(RUMOR, 4))
    if _hop_counts(run_rounds(node, case, 2)) - {5}:  # check 2.1 reports that
        return ask(_REPAIR_HOPS, True)
    peer = next_recipient(node, case, 2 * period_s, _is_digest)
    sent = node.hear(peer or 0, Want((rumor_id(RUMOR),)))
    if not sent:
        sent += wait_longer(node, MAX_LATE_SHARE * period_s)
    sent += node.hear(2, Digest(()))
    return sends(
        _REPAIR_HOPS,
        sent,
        "hops=5 for what came with hops=4",
        "a repair carries the same hop count as the copies that you spread",
        holds=_hop_counts(sent) <= {5},
    )


def _hop_counts(sent: list[Said]) -> set[int]:
    return {packet.message.hops for packet in sent if is_copy(packet.message)}


def _check_no_empty_want(subject: Subject, case: Case) -> Finding:
    node = new_node(subject, "Repair", case)
    node.hear(0, Tell(RUMOR))
    node.hear(0, Tell(RUMOR_2))
    replies = node.hear(2, Digest((rumor_id(RUMOR),)))
    expected = "the missing rumor alone"
    return sends(NO_EMPTY_WANT, replies, expected, holds=not replies.only(Want))


def _check_empty_sides(subject: Subject, case: Case) -> list[Finding]:
    """Send a digest to a node that holds nothing, and then an empty one."""
    node = new_node(subject, "Repair", case)
    ids = (rumor_id(RUMOR),)
    claim = "a node that holds no rumor asks for those of a digest"
    asks = sends(claim, node.hear(2, Digest(ids)), [(2, Want(ids))])
    node.hear(2, Tell(RUMOR))
    replies = node.hear(3, Digest(()))
    pushes = sends(
        "an empty digest is answered with all rumors that the node holds",
        replies,
        f"one Tell, of {RUMOR!r}",
        holds=rumors_in(replies) == [RUMOR],
    )
    return [asks, pushes]


def _check_later_repairs(subject: Subject, case: Case) -> Finding:
    """Let one node learn three rumors, with the same exchange after each."""
    node = new_node(subject, "Repair", case)
    node._begin_case(unlisted=(Tell,))
    held: list[bytes] = []
    exchanges = []
    for body in RUMOR, RUMOR_2, RUMOR_3:
        node.hear(0, Tell(body))
        missing = rumor_id(body[::-1])
        replies = node.hear(2, Digest(tuple(sorted([*held, missing]))))
        held.append(rumor_id(body))
        sent = node.wait(2 * config_of(case).repair_s)
        digests = [x.message.rumors for x in sent if isinstance(x.message, Digest)]
        steps = {
            "sends the new rumor": body in rumors_in(replies),
            "asks for the missing one": Want((missing,))
            in [x.message for x in replies],
            "lists all ids in its digest": set(held) in map(set, digests),
        }
        exchanges.append({step for step, is_done in steps.items() if is_done})
    dropped = sorted(exchanges[0] - (exchanges[1] & exchanges[2]))
    finding = ask(
        "later exchanges work like the first, with the rumors learned since",
        not dropped,
        "the same steps in each of three exchanges",
        f"it no longer {dropped[0]}" if dropped else "",
        "build each digest and each reply from `self.known` as it is then",
    )
    return seen_in(node, deduction(finding))


def _check_want(subject: Subject, node: OneNode, case: Case) -> Finding:
    """Answer the next digest with a request for one known and one unknown rumor."""
    node._begin_case()
    # A node that still waits for this peer's earlier reply would take one Want for two.
    asked = {x.peer for x in node.ctx.log if x.kind == "sent" and _is_digest(x.value)}
    period_s = config_of(case).repair_s
    peer = _slow_recipient(node, case, period_s)
    for _ in range(MAX_DRAWS):
        if peer not in asked:
            break
        peer = _slow_recipient(node, case, period_s)
    want = Want((rumor_id(RUMOR), rumor_id(RUMOR_3)))
    wanted = node.hear(peer or 0, want)
    if not wanted:
        wanted += _late_answer(subject, case, [RUMOR, RUMOR_2], want)
    finding = sends(
        "a Want is answered with the requested rumors that the node holds",
        wanted,
        f"one Tell of {RUMOR!r}",
        holds=rumors_in(wanted) == [RUMOR] and len(wanted) == 1,
    )
    return seen_in(node, only_if(peer or finding.holds, NO_DIGEST, finding))


def _slow_recipient(node: OneNode, case: Case, within_s: float) -> Address | None:
    """Return the recipient of the next digest, once its slowest reply is due."""
    if peer := next_recipient(node, case, within_s, _is_digest):
        due_s = times_of(node, Digest)[-1] + slowest_reply_s(case)
        node.wait(max(0.0, due_s - node.ctx.now_s))
    return peer


def _time_want(subject: Subject, case: Case) -> Finding:
    """Time the wait for the reply to the first digest."""

    def informed_node() -> OneNode:
        node = new_node(subject, "Repair", case)
        node.hear(0, Tell(RUMOR))
        return node

    digests = informed_node().wait(config_of(case).repair_s).only(Digest)

    def replied_after(delay_s: float) -> tuple[OneNode, bool]:
        node = informed_node()
        node.wait(digests[0].at_s + delay_s)
        return node, not node.hear(digests[0].to, Want((rumor_id(RUMOR),)))

    return time_timeout(case, Want, replied_after) if digests else ask(TIMEOUT, True)


def _late_answer(
    subject: Subject, case: Case, held: list[bytes], want: Want
) -> list[Said]:
    """Return what a node that polls sends for a `Want`.

    Its hot rumors go out meanwhile, so it is compared with a twin that gets no `Want`.
    """
    period_s = config_of(case).repair_s

    def sent_after(reply: Want | None) -> list[Said]:
        node = new_node(subject, "Repair", case)
        for body in held:
            node.hear(0, Tell(body))
        peer = _slow_recipient(node, case, 2 * period_s)
        if peer and reply:
            node.hear(peer, reply)
        return wait_longer(node, MAX_LATE_SHARE * period_s)

    sent = list(sent_after(want))
    for packet in sent_after(None):
        if packet not in sent:
            return []
        sent.remove(packet)
    return sent


def _check_digest_reply(
    node: OneNode, held_ids: tuple[bytes, ...]
) -> tuple[Finding, Finding]:
    """Check the reply to a digest that lists one known rumor and one unknown one."""
    third = rumor_id(RUMOR_3)
    mixed = node.hear(2, Digest(tuple(sorted((held_ids[0], third)))))
    sent_ids = [*map(rumor_id, rumors_in(mixed))]
    lacking = RUMOR if rumor_id(RUMOR) == held_ids[1] else RUMOR_2
    share = ((held_ids[1] in sent_ids) + (sent_ids == [held_ids[1]])) / 2
    pushes = sends(
        "it sends exactly the rumors that the peer lacks",
        mixed,
        f"one Tell, of {lacking!r}",
        holds=share == 1,
    )
    pulls = sends(
        "it asks for what it lacks itself, and only that",
        mixed,
        f"one {shown(Want((third,)))}",
        holds=[packet.message for packet in mixed.only(Want)] == [Want((third,))],
    )
    return replace(pushes, share=share), pulls


@check(
    "3.2", "Repair converges quickly after a partition and a crash", points=8,
    kind="lossy", names=("Repair", "Monger"), needs=("3.1",), runs=3,
)  # fmt: skip
def converges_after_faults(subject: Subject, case: Case) -> Verdict:
    repair = subject.protocol("Repair", SPEC)
    runs = play_each(repair, case, partition_scenario, _is_complete)
    complete = [_is_complete(run) for run in runs]
    slowest = max(run.journal.now() - HEAL_AT_S for run in runs)
    slowest /= config_of(case).repair_s
    last = worst(runs, lambda run: -run.journal.now())  # incomplete, or the slowest
    soon = Finding(
        "it converges soon after the partition heals",
        REPAIR_BANDS.share(slowest, REFERENCE_PERIODS),
        REPAIR_BANDS.says(REFERENCE_PERIODS, "periods"),
        f"{slowest:.1f} periods",
        "one exchange repairs all differences",
    )
    findings = [
        Finding(
            "after the partition every node has both rumors",
            float(all(complete)),
            f"{case['nodes']} stations know both texts, in {len(complete)} runs",
            f"in {sum(complete)} of them; {_describe_missing(last)}",
            "every station keeps sending digests, also after one got no reply",
            2.0,
        ),
        only_if(all(complete), "it did not converge", soon),
    ]
    curve = Curve("texts still missing", _missing_over_time(last))
    title = "Missing rumors during and after the partition"
    chart = Chart(title, "seconds of the run", "texts", (curve,))
    return verdict_on(last, findings, chart)


@check(
    "3.3", "Repair costs a digest a period where nothing differs", points=6,
    kind="cost", names=("Repair", "Monger"), needs=("3.1",),
)  # fmt: skip
def idle_message_cost(subject: Subject, case: Case) -> Verdict:
    repair = subject.protocol("Repair", SPEC)
    nodes = case["nodes"]
    config = config_of(case)
    scenario = Scenario(
        nodes=nodes,
        seed=case.seed,
        config=config,
        links=_links(case, case.seed),
        acts=(Act(0.0, 0, "publish", (RUMOR,)),),
        lasts_s=SETTLED_S + IDLE_PERIODS * config.repair_s,
        most_messages=100 * nodes * IDLE_PERIODS,
    )
    run = play_whole(repair, scenario)
    sent = [entry for entry in run.journal.of("sent") if entry.at_s >= SETTLED_S]
    digests = sum(isinstance(entry.message, Digest) for entry in sent)
    due = nodes * IDLE_PERIODS
    finding = Finding(
        "once converged, a node sends only one digest per period",
        IDLE_BANDS.share(len(sent), due) if digests > 0.9 * due else 0.0,
        f"{due:,} digests of {nodes} stations in {IDLE_PERIODS} periods, nothing else",
        f"{counted(digests, 'digest')}, "
        + counted(len(sent) - digests, "other message"),
        "a cold rumor is not sent, and an equal digest gets no reply",
    )
    return verdict_on(run, [finding])


def partition_scenario(case: Case, seed: int) -> Scenario:
    """Return a scenario in which both sides of a partition publish a rumor.

    One station crashes meanwhile and restarts empty when the partition heals.
    """
    nodes = case["nodes"]
    config = config_of(case)
    half = nodes // 2
    (news, other) = rumor_texts(seed)
    return Scenario(
        nodes=nodes,
        seed=seed,
        config=config,
        links=_links(case, seed),
        acts=(
            Act(PARTITION_S + 1, 1, "publish", (news,)),
            Act(PARTITION_S + 1, half + 1, "publish", (other,)),
        ),
        cuts=(
            Cut(
                PARTITION_S, HEAL_AT_S, (tuple(range(half)), tuple(range(half, nodes)))
            ),
        ),
        fates=(
            Fate(PARTITION_S + 2, nodes - 1, "kill"),
            Fate(HEAL_AT_S, nodes - 1, "start"),
        ),
        lasts_s=HEAL_AT_S + PERIODS * config.repair_s,
        most_messages=400 * nodes,
    )


def _links(case: Case, seed: int) -> topologies.Links:
    return topologies.regular(case["nodes"], case["degree"], seed)


def _receipt_times(run: Run) -> dict[tuple[str, bytes], float]:
    """Return when each node first received each rumor, according to the journal."""
    scenario = run.scenario
    held = {(scenario.name(act.node), act.args[0]): act.at_s for act in scenario.acts}
    texts = [act.args[0] for act in scenario.acts]
    restarted = scenario.name(scenario.nodes - 1)
    for entry in run.journal.of("heard", Tell):
        if entry.node == restarted and entry.at_s < HEAL_AT_S:
            continue  # lost when the node crashed
        if entry.message.body in texts:
            held.setdefault((entry.node, entry.message.body), entry.at_s)
    return held


def _is_complete(run: Run) -> bool:
    if run.journal.now() < HEAL_AT_S:
        return False
    return len(_receipt_times(run)) == 2 * run.scenario.nodes


def _describe_missing(run: Run) -> str:
    held = _receipt_times(run)
    for name, act in product(run.names, run.scenario.acts):
        if (name, act.args[0]) not in held:
            return f"{name} lacks {act.args[0]!r}"
    return "no rumor is missing"


def _missing_over_time(run: Run) -> tuple[tuple[float, float], ...]:
    times = sorted(_receipt_times(run).values())
    total = 2 * run.scenario.nodes
    points = [(at_s, float(total - i)) for i, at_s in enumerate(times, 1)]
    return ((0.0, float(total)), *points[:: max(1, len(points) // 100)], points[-1])


LOSSY_S = 20.0
"""Deadline for all nodes to receive the rumor: 20 repair periods."""

SOCKET_NODES = 8

SOCKETS_S = 5.0

FAST_TIMERS = {"round_s": 0.05, "repair_s": 0.1}


@check(
    "4.1", "The same seed gives the same run", points=4, kind="lossy",
    names=("Repair", "Monger"), needs=("3.1",),
)  # fmt: skip
def is_deterministic(subject: Subject, case: Case) -> Verdict:
    repair = subject.protocol("Repair", SPEC)
    scenario = _scenario(case, case.seed, 0.1).but(lasts_s=6.0)
    run = play_whole(repair, scenario)
    reached = len(informed(run))
    reason = f"the rumor reached only {reached} of {case['nodes']} stations"
    # A silent protocol is trivially deterministic.
    again = only_if(
        reached > case["nodes"] / 2, reason, same_run(repair, scenario, run)
    )
    return Verdict((again,), case.seed, run.last_events())


@check(
    "4.2", "Every node receives the rumor despite packet loss", points=4, kind="lossy",
    names=("Repair", "Monger"), needs=("3.1",), runs=8, loss=0.3,
)  # fmt: skip
def survives_loss(subject: Subject, case: Case) -> Verdict:
    repair = subject.protocol("Repair", SPEC)

    def play(seed: int) -> Run:
        return play_whole(repair, _scenario(case, seed, case["loss"]), _all_informed)

    rate, runs = success_rate(case, play, _all_informed)
    finding = ask(
        f"with {case['loss']:.0%} packet loss every node receives the rumor",
        rate.is_enough,
        f"{rate.needed} of {rate.planned} runs within {LOSSY_S:g} s",
        rate,
        "digests go on, so that a later period repairs a lost Want or Tell",
    )
    failed = worst(runs, _all_informed)
    return verdict_on(failed, [finding], spread_overlay(failed))


@check(
    "4.3", "It works on real sockets", points=4, kind="sockets",
    names=("Repair", "Monger"), needs=("3.1",),
)  # fmt: skip
def runs_on_sockets(subject: Subject, case: Case) -> Verdict:
    repair = subject.protocol("Repair", SPEC)
    (news, other) = rumor_texts(case.seed)
    scenario = Scenario(
        nodes=SOCKET_NODES,
        seed=case.seed,
        config=Config.of(config_of(case), **FAST_TIMERS),
        acts=(Act(0.05, 0, "publish", (news,)), Act(0.1, 5, "publish", (other,))),
        lasts_s=SOCKETS_S,
        most_messages=20_000,
        link=Link(latency=Constant(0.002), loss=0.1),
    )
    run = on_sockets(repair, scenario, _all_have_both)
    knows = [
        run.ask(number, "knows", rumor_id(text)) is True
        for number in range(SOCKET_NODES)
        for text in (news, other)
    ]
    finding = ask(
        "two texts reach every node over UDP, with 10% packet loss",
        _all_have_both(run) and all(knows),
        f"{SOCKET_NODES} stations receive both within {SOCKETS_S:g} s",
        f"{len(_deliveries(run))} of {2 * SOCKET_NODES} received, {sum(knows)} known",
        SOCKETS_ADVICE,
    )
    return verdict_on(run, [finding])


def _scenario(case: Case, seed: int, loss: float) -> Scenario:
    nodes = case["nodes"]
    return Scenario(
        nodes=nodes,
        seed=seed,
        config=config_of(case),
        links=_links(case, seed),
        acts=(Act(0.1, 0, "publish", (rumor_texts(seed)[0],)),),
        lasts_s=LOSSY_S,
        link=Link(latency=Constant(0.01), loss=loss),
        most_messages=200 * nodes,
    )


def _all_informed(run: Run) -> bool:
    return len(informed(run)) == run.scenario.nodes


def _all_have_both(run: Run) -> bool:
    return len(_deliveries(run)) == 2 * SOCKET_NODES


def _deliveries(run: Run) -> set[tuple[str, bytes]]:
    """Return (node, rumor) for every rumor that a node published or received."""
    began = {(run.scenario.name(act.node), act.args[0]) for act in run.scenario.acts}
    texts = {text for _, text in began}
    heard = {
        (entry.node, entry.message.body) for entry in run.journal.of("heard", Tell)
    }
    return began | {delivery for delivery in heard if delivery[1] in texts}
