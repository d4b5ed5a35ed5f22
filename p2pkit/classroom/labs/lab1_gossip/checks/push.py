"""Checks 1.1 to 1.4: infect and die. Questions 5.1 to 5.4, about a run of it."""

from math import ceil, log
from statistics import fmean

from p2pkit.classroom.labs._advice import BOOL_ADVICE, only_if
from p2pkit.classroom.labs._repeatable import same_run
from p2pkit.classroom.labs._runs import also_visible, play_each, verdict_on
from p2pkit.classroom.labs.check import (
    HALF_PERCENT,
    Case,
    answer_finding,
    check,
    deduction,
    essential,
    exact,
    near,
)
from p2pkit.classroom.labs.evidence import seen_in, worst
from p2pkit.classroom.labs.lab1_gossip.checks.harness import (
    NEIGHBORS,
    ROUNDS,
    RUMOR,
    RUMOR_2,
    check_learned,
    expected_coverage,
    new_node,
    rumors_in,
)
from p2pkit.classroom.labs.lab1_gossip.runs import (
    informed,
    margin_for,
    spread_overlay,
    with_labels,
)
from p2pkit.classroom.labs.lab1_gossip.wire import (
    SPEC,
    Config,
    Tell,
    config_of,
    rumor_id,
)
from p2pkit.core import Address, LabError
from p2pkit.core.value_text import counted
from p2pkit.harness import (
    Act,
    Bands,
    Finding,
    OneNode,
    Overlay,
    Run,
    Said,
    Scenario,
    Subject,
    Verdict,
    apart,
    ask,
    listed,
    play_whole,
    seeds_of,
    shown,
)
from p2pkit.harness.scenarios.comparison import compare, sends
from p2pkit.harness.scenarios.findings import in_turn

PUSH_DURATION_S = 0.5
"""Simulated time allowed for a push to finish: 50 hops of 10 ms."""


@check(
    "1.1", "Push forwards a new rumor to `fanout` random peers, and reports it",
    points=7, kind="one peer", names=("Push",),
)  # fmt: skip
@also_visible("with a fanout of 4", fanout=4)
def forwards_new_rumor(subject: Subject, case: Case) -> Verdict:
    push = subject.protocol("Push", SPEC)
    fanout = case["fanout"]
    node = OneNode(push, config_of(case), NEIGHBORS, case.seed)
    sent = node.hear(0, Tell(RUMOR, 4))
    tells = sent.only(Tell)
    different, at_random = _check_recipients(push, case)
    right = f"copies of {shown(Tell(RUMOR, 5))}"
    bodies = {tell.message.body for tell in tells}
    hops = {tell.message.hops for tell in tells}
    copies = in_turn(
        sends("a copy has the text of the rumor", sent, right, holds=bodies == {RUMOR}),
        sends("a copy has one hop more", sent, right, holds=hops == {5}),
    )
    findings = (
        sends(
            f"a new rumor is forwarded to {fanout} peers",
            sent,
            f"{fanout} copies, and nothing else",
            holds=len(sent) == len(tells) == fanout,
        ),
        different,
        only_if(tells, "it sent no Tell", copies),
        check_learned("it is reported once, as Learned", node, 4),
        at_random,
        apart(
            "with a single neighbor it sends one copy",
            lambda: _check_few_peers(push, case),
        ),
    )
    return Verdict(
        findings, case.seed, node.last_events(), (_recipients_overlay(node, tells),)
    )


@check(
    "1.2", "Push ignores duplicates", points=5, kind="one peer",
    names=("Push",), needs=("1.1",),
)  # fmt: skip
def ignores_duplicates(subject: Subject, case: Case) -> Verdict:
    node = new_node(subject, "Push", case)
    first = node.hear(0, Tell(RUMOR, 1))
    earlier = len(node.ctx.events)
    again = node.hear(1, Tell(RUMOR, 7)) + node.hear(0, Tell(RUMOR, 1))
    reports = len(node.ctx.events) - earlier
    other = node.hear(2, Tell(RUMOR_2, 0))
    knows = [node.ask("knows", rumor_id(body)) for body in (RUMOR, RUMOR_2, b"nothing")]
    rule = "a rumor is known by the id of its text; Push does not reply to a duplicate"
    duplicate = sends("a duplicate is not forwarded", again, [], rule)
    reported = compare(
        "a duplicate is not reported",
        "the number of its events for two duplicates was",
        reports,
        0,
        "a station emits one Learned per rumor",
        holds=not reports or bool(rumors_in(again)),  # reported above
    )
    are_bools = all(isinstance(result, bool) for result in knows)
    stored = "each rumor is stored where knows() looks for it"
    findings = (
        only_if(first, "the first copy was not forwarded", duplicate),
        sends(
            "a different rumor is forwarded", other, "copies of it", holds=bool(other)
        ),
        compare(
            "knows(rumor) is correct",
            "for two rumors that it received and one that it did not, knows returned",
            knows,
            [True, True, False],
            stored if are_bools else BOOL_ADVICE,
            holds=are_bools and knows == [True, True, False],
        ),
        _check_many_rumors(subject, case),
        deduction(reported),
    )
    if not first or any(isinstance(packet.message, Tell) for packet in again):
        return Verdict(essential(findings, 0), case.seed, node.last_events())
    return Verdict(findings, case.seed, node.last_events())


@check(
    "1.3", "Push reaches the share of nodes that theory predicts", points=9,
    kind="simulated", names=("Push",), needs=("1.1", "1.2"), runs=20,
)  # fmt: skip
@also_visible("with a fanout of 3", nodes=60, fanout=3, runs=3)
def coverage_matches_theory(subject: Subject, case: Case) -> Verdict:
    push = subject.protocol("Push", SPEC)
    runs = play_each(push, case, _push_scenario)
    shares = [len(informed(run)) / case["nodes"] for run in runs]
    mean = fmean(shares)
    theory = expected_coverage(case["fanout"])
    margin = margin_for(case["fanout"], case["nodes"], len(runs))
    honest = [_knows_is_correct(run) for run in runs if len(informed(run)) > 1]
    findings = [
        Finding(
            "the share of informed nodes matches the theory",
            1.0 if abs(mean - theory) <= margin else 0.0,
            f"1 - s with s = exp(-{case['fanout']}(1 - s)): {theory:.1%}, plus or "
            f"minus {margin:.1%}",
            f"{mean:.1%} of {case['nodes']} stations in {len(runs)} runs",
            "every informed node sends to `fanout` different peers, chosen at random",
            2.0,
        ),
        only_if(
            len(honest) == len(runs),
            f"the rumor did not leave its source in {len(runs) - len(honest)} runs",
            ask(
                "exactly the nodes that received the rumor know it",
                all(honest),
                "knows() agrees with the journal at every station",
                f"it does in {sum(honest)} of {len(runs)} runs",
                "knows(rumor) is True at the source and at each node that received it",
            ),
        ),
    ]
    if all(finding.holds for finding in findings):
        widest = max(runs, key=lambda run: len(informed(run)))
        repeatable = same_run(push, widest.scenario, widest)  # the questions need this
        findings.append(deduction(repeatable))
    return verdict_on(runs[-1], findings, spread_overlay(runs[-1]))


@check(
    "1.4", "Push costs `fanout` messages for each station that knows", points=6,
    kind="cost", names=("Push",), needs=("1.1",), runs=5,
)  # fmt: skip
@also_visible("with a fanout of 4", fanout=4, runs=1)
def push_message_cost(subject: Subject, case: Case) -> Verdict:
    runs = play_each(subject.protocol("Push", SPEC), case, _push_scenario)
    spent = sum(run.journal.count("sent") for run in runs)
    needed = sum(len(informed(run)) for run in runs) * case["fanout"]
    bands = Bands(((1.0, 1.0), (1.2, 0.5), (2.0, 0.2)), floor=0.9)
    # A rumor that barely spreads is cheap, so require a minimum coverage first.
    least = expected_coverage(case["fanout"]) / 2 * case["nodes"] * len(runs)
    reached = needed // case["fanout"]
    finding = Finding(
        f"each informed node sends {case['fanout']} messages",
        bands.share(spent, needed),
        f"{needed:,} messages in {len(runs)} runs",
        f"{spent:,} messages",
        "a node sends its copies once, and no reply",
    )
    reason = f"the rumor reached only {reached:,} nodes in {len(runs)} runs"
    return verdict_on(runs[-1], [only_if(reached > least, reason, finding)])


def _push_scenario(case: Case, seed: int) -> Scenario:
    return Scenario(
        nodes=case["nodes"],
        seed=seed,
        config=config_of(case),
        acts=(Act(0.01, 0, "publish", (RUMOR,)),),
        lasts_s=PUSH_DURATION_S,
        most_messages=2 * case["nodes"] ** 2 + 1000,
    )


def _knows_is_correct(run: Run) -> bool:
    heard = informed(run)
    rumor = rumor_id(RUMOR)
    return all(
        run.ask(number, "knows", rumor) is (run.scenario.name(number) in heard)
        for number in range(run.scenario.nodes)
    )


def _check_recipients(push: type, case: Case) -> tuple[Finding, Finding]:
    """Check over many tries that recipients differ, and that every neighbor is one.

    With this many tries, a correct solution misses one with probability below 1e-4.
    """
    left_out = max(0.01, 1 - case["fanout"] / NEIGHBORS)
    count = ceil(log(1e-4 / NEIGHBORS) / log(left_out))
    fanout = max(case["fanout"], 4)  # so that independent draws usually repeat a peer
    config = Config.of(config_of(case), fanout=fanout)
    chosen = set[Address]()
    tries = []
    for seed in seeds_of(case.seed, count):
        node = OneNode(push, config, NEIGHBORS, seed)
        sent = node.hear(0, Tell(RUMOR, 0))
        peers = [packet.to for packet in sent if isinstance(packet.message, Tell)]
        chosen.update(peers)
        different = sends(
            "they are different peers, all of them contacts",
            sent,
            f"different neighbors, with a fanout of {fanout}",
            "one call of self.pick draws without repeating; several calls may repeat",
            holds=len(set(peers) & set(node.neighbors)) == len(peers),
        )
        tries.append(seen_in(node, only_if(peers, "it sent no Tell", different)))
    at_random = ask(
        "the recipients are chosen at random",
        len(chosen) == NEIGHBORS,
        f"each of {NEIGHBORS} neighbors at one time or another",
        f"in {count} tries it sent to {len(chosen)} of them",
        "any neighbor can be drawn, as by self.pick",
    )
    at_random = only_if(chosen, "it sent no Tell", at_random)
    return worst(tries, lambda finding: finding.share), at_random


def _check_many_rumors(subject: Subject, case: Case) -> Finding:
    """Give one node many rumors, and then each of them again."""
    node = new_node(subject, "Push", case)
    bodies = [b"rumor no. %d" % number for number in range(ROUNDS)]
    rounds = [node.hear(0, Tell(body, hops)) for hops, body in enumerate(bodies)]
    is_forgetful = bool(rumors_in(node.hear(1, Tell(bodies[-1]))))  # reported above
    repeated = [tell for body in bodies for tell in node.hear(1, Tell(body))]
    first = rounds[0]
    recipients = {tell.to for sent in rounds for tell in sent}
    problem = ""
    if len(recipients) == len(first) and not _is_fixed_choice(subject, case, first):
        problem = f"all {ROUNDS} rumors went to the same peers"
    if rumors_in(repeated) and not is_forgetful:
        problem = f"an earlier rumor was forwarded again: {listed(repeated, node)}"
    for body, sent in zip(bodies, rounds, strict=True):
        if rumors_in(sent) != [body] * len(rumors_in(first)):
            problem = f"for {body!r}: {listed(sent, node)}"
    if len(node.ctx.events) in range(1, ROUNDS):
        problem = f"{counted(len(node.ctx.events), 'event')} for {ROUNDS} rumors"
    finding = ask(
        "each further rumor is handled like the first",
        not problem,
        "for each rumor one event, new random peers, and no second forwarding",
        problem,
        "keep the ids of all rumors, and nothing else from one rumor to the next",
    )
    return seen_in(node, deduction(finding))


def _is_fixed_choice(subject: Subject, case: Case, sent: list[Said]) -> bool:
    """Return whether new nodes choose these recipients too, as check 1.1 reports."""
    push = subject.protocol("Push", SPEC)
    nodes = (OneNode(push, config_of(case), NEIGHBORS, x) for x in seeds_of(0, ROUNDS))
    chosen = {tell.to for node in nodes for tell in node.hear(0, Tell(RUMOR))}
    return chosen == {tell.to for tell in sent}


def _check_few_peers(push: type, case: Case) -> Finding:
    node = OneNode(push, config_of(case), 1, case.seed)
    sent = node.hear(0, Tell(RUMOR, 0))
    claim = "with a single neighbor it sends one copy"
    rule = "self.pick returns fewer peers if there are fewer"
    return sends(claim, sent, "one copy", rule, holds=len(sent) == 1)


def _recipients_overlay(node: OneNode, tells: list[Said]) -> Overlay:
    recipients = {tell.to for tell in tells}
    nodes = {"your node": "your node"} | {
        node.name_of(neighbor): "sent to" if neighbor in recipients else "not sent to"
        for neighbor in node.neighbors
    }
    links = tuple(("your node", node.name_of(tell.to)) for tell in tells)
    title = "The recipients among your node's neighbors; the rumor came from neighbor 0"
    return Overlay(title, nodes, tuple(link for link in links if link[1] in nodes))


RUN_S = 3.0


def own_run(subject: Subject, case: Case) -> Run:
    """Run the student's `Push` with the student's seed.

    Raises `LabError` if the run does not finish or the rumor barely spreads.
    """
    scenario = _push_scenario(case, case["seed"]).but(lasts_s=RUN_S)
    return with_labels(play_whole(subject.protocol("Push", SPEC), scenario))


@check(
    "5.1", "How many stations never received the rumor in your own run?", points=2,
    kind="question", names=("answer_1", "Push"), needs=("1.1",),
)  # fmt: skip
def count_unreached(subject: Subject, case: Case) -> Verdict:
    run = _checked_own_run(subject, case)
    truth = case["nodes"] - len(informed(run))
    return exact(subject, case, "answer_1", truth, "stations never received the rumor")


@check(
    "5.2", "How many hops did the longest path take?", points=2, kind="question",
    names=("answer_2", "Push"), needs=("1.1",),
)  # fmt: skip
def longest_path(subject: Subject, case: Case) -> Verdict:
    run = _checked_own_run(subject, case)
    first = run.journal.first_heard(Tell)
    first.pop(run.names[0], None)
    truth = max(entry.message.hops for entry in first.values())
    return exact(subject, case, "answer_2", truth, "hops to the farthest station")


@check(
    "5.3", "Which share of the messages were duplicates?", points=3, kind="question",
    names=("answer_3", "Push"), needs=("1.1",),
)  # fmt: skip
def duplicate_share(subject: Subject, case: Case) -> Verdict:
    run = _checked_own_run(subject, case)
    copies = run.journal.count("sent", Tell)
    truth = 1 - (len(informed(run)) - 1) / copies
    return near(subject, case, "answer_3", truth, "duplicates, of all messages sent")


@check(
    "5.4", "What would the residue be with a fanout one higher?", points=3,
    kind="question", names=("answer_4",),
)  # fmt: skip
def higher_fanout_residue(subject: Subject, case: Case) -> Verdict:
    truth = 1 - expected_coverage(case["fanout"] + 1)
    what = "the residue with a fanout one higher"
    hint = "apply the formula until s stops changing; a share is 0.25, not 25"
    finding = answer_finding(subject, "answer_4", truth, HALF_PERCENT, what, hint)
    return Verdict((finding,), case["seed"])


def _checked_own_run(subject: Subject, case: Case) -> Run:
    run = own_run(subject, case)
    if len(informed(run)) < case["nodes"] / 4:
        reason = "these questions are about a run of your Push that spreads: fix it"
        raise LabError(reason)
    return run
