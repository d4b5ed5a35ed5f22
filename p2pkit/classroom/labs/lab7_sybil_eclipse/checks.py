"""The checks of lab 7: the attack, the defenses, and questions."""

from collections.abc import Callable, Iterable, Sequence
from typing import Any, NamedTuple

from p2pkit.classroom.labs._advice import (
    SOCKETS_ADVICE,
    advice_needs,
    first_advice_only,
    only_if,
)
from p2pkit.classroom.labs._repeatable import same_contents, same_run
from p2pkit.classroom.labs._runs import (
    also_highest,
    also_visible,
    on_sockets,
    verdict_on,
)
from p2pkit.classroom.labs.check import (
    HALF_PERCENT,
    Case,
    answer_finding,
    as_number,
    check,
    deduction,
    essential,
    exact,
    near,
)
from p2pkit.classroom.labs.evidence import seen_in, worst
from p2pkit.classroom.labs.lab7_sybil_eclipse import keeper, wire
from p2pkit.classroom.labs.lab7_sybil_eclipse.keeper import Keeper
from p2pkit.classroom.labs.lab7_sybil_eclipse.scenarios import (
    NETS,
    PUBLISH_TIME_S,
    READ_TIME_S,
    TARGET_SET_S,
    Accomplice,
    ContactForger,
    Mute,
    NetAndHost,
    Town,
    bound_id,
    contact_at,
    free_nets,
    honest_network,
    messages_sent_by,
    read_scenario,
    read_successes,
    reads_overlay,
    target_calls,
    trusted,
    value_for,
    with_attacker,
    with_chosen_ids,
    with_labels,
    with_one_net,
    with_sleepers,
)
from p2pkit.classroom.labs.lab7_sybil_eclipse.wire import (
    ID_BITS,
    LIAR_SPEC,
    SPEC,
    Config,
    Find,
    Found,
    Ping,
    Pong,
    Read,
    Store,
    config_of,
    id_at,
    key_of,
    make_id,
    net_of,
)
from p2pkit.core import Address, Contact, LabError, Message, Rng
from p2pkit.core.driver import seeded
from p2pkit.core.value_text import counted
from p2pkit.faults import Constant, Link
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
    listed,
    play_whole,
    seeds_of,
    share_of,
)
from p2pkit.harness.scenarios.student_protocol import examined

ATTACK_DEPS = ("Liar", "grind")
STEADY_DEPS = ("Steady", "Gated")
GUARDED_DEPS = ("Guarded", *STEADY_DEPS)

# Checks 1.1 and 1.2: the cost of getting an id close to a key.

TRIES = 3000
NETWORKS = 600
IDS_PER_NETWORK = 40

SLACK = 0.15
"""Relative tolerance of `price`. The measurement has an error of 3 % (one sigma, 600
networks); N would be off by far more."""


@check(
    "1.1", "`grind` keeps the key pairs whose ids are nearest to the key", points=4,
    kind="one peer", names=("grind",), key_pairs=TRIES,
)  # fmt: skip
@also_highest("with 10 tries for 10 slots", "lab7_sybil_eclipse", key_pairs=10)
def grinds_ids(subject: Subject, case: Case) -> Verdict:
    key = seeded(case.seed, "key").getrandbits(ID_BITS)
    slots = case["slots"]
    tries = case["key_pairs"]
    names = run_grind(subject, key, tries, slots)
    valid = [number for number in names if 0 <= number < tries]
    gaps = {number: make_id(number) ^ key for number in range(tries)}
    farthest = max((gaps[number] for number in valid), default=0)
    nearer = sum(gap < farthest for gap in gaps.values())
    findings = (
        ask(
            f"it keeps {slots} distinct key pairs out of those it generated",
            len(set(valid)) == len(names) == slots,
            f"{slots} numbers below {tries:,}",
            f"{len(names)} numbers, {len(set(valid))} of them distinct and in range",
            "does it take `slots` of the numbers 0 to `tries` - 1?",
        ),
        only_if(
            valid,
            "it returns no numbers of key pairs: does it return their ids?",
            ask(
                "and those are the nearest to the key",
                nearer == len(set(valid)) - 1,
                f"no other id is closer than the {slots} kept",
                f"{nearer} ids are nearer than the farthest kept",
                "rank all key pairs by the XOR of their ids with the key, lowest first",
                2.0,
            ),
        ),
        _check_second_key(subject, key, tries, names),
    )
    return Verdict(essential(findings, 1), case.seed)


@check(
    "1.2", "`price` predicts how many tries a Sybil id takes", points=3,
    kind="simulated", names=("price",),
)  # fmt: skip
def predicts_tries(subject: Subject, case: Case) -> Verdict:
    findings = (
        _check_grind_cost(subject, case, case["nodes"], case["k"], 1),
        _check_grind_cost(subject, case, case["nodes"], case["k"], case["slots"]),
        _check_grind_cost(subject, case, 3 * case["nodes"], 2 * case["k"], 5),
    )
    return Verdict(findings, case.seed)


def _check_second_key(
    subject: Subject, key: int, tries: int, first: list[int]
) -> Finding:
    def best(key: int) -> set[int]:
        return set(sorted(range(tries), key=lambda x: make_id(x) ^ key)[: len(first)])

    other = key ^ (1 << ID_BITS) - 1
    second = set(run_grind(subject, other, tries, len(first)))
    finding = ask(
        "a second call keeps the nearest to its own key",
        second == best(other) or set(first) != best(key),
        f"the {len(first)} nearest",
        f"{len(second & best(other))} of them, among {len(second)}",
        "is a ranking kept from one call to the next?",
        2.0,
    )
    return deduction(finding)


def run_grind(subject: Subject, key: int, tries: int, slots: int) -> list[int]:
    """Return the numbers of the key pairs that the student's `grind` keeps.

    Raises `LabError` if the result is not a list of integers.
    """
    names = subject.call("grind", key, tries, slots)
    if not isinstance(names, list) or not all(type(name) is int for name in names):
        reason = "grind returns a list of numbers of key pairs"
        raise LabError(reason)
    return names


def _check_grind_cost(
    subject: Subject, case: Case, nodes: int, k: int, slots: int
) -> Finding:
    predicted = as_number(subject.call("price", nodes, k, slots))
    measured = slots / hit_share(case.seed, nodes, k)
    # That is the price at the mean hit probability. The mean price is higher, because
    # the probability differs from key to key. Both count.
    mean = measured * k / (k - 1)
    low, high = (1 - SLACK) * measured, (1 + SLACK) * mean
    right = predicted is not None and low <= predicted <= high
    what = "id" if slots == 1 else "ids"
    return ask(
        f"{slots} {what} among the {k} nearest of {nodes}",
        right,
        f"about as many tries as it takes: {measured:.0f} to {mean:.0f}",
        "no number" if predicted is None else f"{predicted:g} tries",
        "each id is uniformly random: with what probability is it among the k "
        "closest of N?",
    )


def hit_share(seed: int, nodes: int, k: int) -> float:
    """Return the probability that a random id is among the k closest to a key."""
    rng = seeded(seed, "towns", nodes)
    hits = 0
    for _ in range(NETWORKS):
        gaps = sorted(rng.getrandbits(ID_BITS) for _ in range(nodes))
        hits += sum(
            rng.getrandbits(ID_BITS) < gaps[k - 1] for _ in range(IDS_PER_NETWORK)
        )
    return hits / (NETWORKS * IDS_PER_NETWORK)


# Checks 2.1 to 2.4: the attack.

# shares of reads that fail
FULL_CREDIT = 0.8
HALF_CREDIT = 0.5
EXPECTED_LOSS = (
    f"{FULL_CREDIT:.0%} of all reads lost, half of the points from {HALF_CREDIT:.0%} on"
)
"""Shares of reads that must fail, for full and half points. With the reference solution
all fail in 209 of 210 cases, and 86 % in the other."""

COST_BANDS = Bands(((1.3, 1.0), (1.7, 0.6), (2.5, 0.3)))
"""Relative to the traffic of well-behaved Sybils; the reference has 1.08 to 1.12."""

VALUE = b"the address of Ada"
OTHER = b"the address of Grace"

KNOWN_PEERS = 6
"""Number of honest peers that the node under test has seen."""

_also_more_fellows = also_visible("with k = 6 and 12 fellows", k=6, slots=12)


@check(
    "2.1", "`Liar` returns other Sybils, and withholds the value", points=5,
    kind="one peer", names=("Liar",),
)  # fmt: skip
@_also_more_fellows
def withholds_value(subject: Subject, case: Case) -> Verdict:
    key = key_of(VALUE)
    # At this id, the best Sybils are the same whether or not the node counts itself.
    farthest = key ^ (2**ID_BITS - 1)
    node, fellows, met = _new_liar(subject.protocol("Liar", LIAR_SPEC), case, farthest)
    asker = met[0]
    first = node.hear(asker.address, Find(7, asker.id, key))
    node.hear(asker.address, Store(asker.id, VALUE))
    again = node.hear(asker.address, Find(8, asker.id, key))
    answers = _answers(first, asker)
    later = _answers(again, asker)
    answer = answers[0] if answers else Found(0, 0)
    near = sorted(fellows, key=lambda fellow: fellow.id ^ key)[: case["k"]]
    findings = (
        ask(
            "a request for the target gets exactly one reply",
            answer.tid == 7 and [packet.to for packet in first] == [asker.address],
            "one Found(find.tid, ...)",
            listed(first, node),
            "send one reply, to the asker, and nothing else",
        ),
        ask(
            "it returns the fellows closest to the target, and no honest node",
            set(answer.peers) == set(near) and len(answer.peers) == len(near),
            f"the {case['k']} fellows with the smallest id ^ target",
            f"{len(answer.peers)} peers, "
            f"{len(set(answer.peers) & set(near))} of them right",
            "are `self.fellows` sorted by distance, and cut to `self.config.k`?",
            2.0,
        ),
        ask(
            "it returns no value, even after a Store",
            bool(answers) and not any(reply.value for reply in answers + later),
            "an empty value before and after Store",
            listed(again, node),
            "does the reply for the target carry a stored value?",
            2.0,
        ),
        deduction(
            ask(
                "a later request for the target gets the same contacts",
                [set(reply.peers) for reply in later]
                == [set(reply.peers) for reply in answers],
                "the same fellows in each reply",
                listed(again, node),
                "answer each request alike, whoever has asked before",
                2.0,
            )
        ),
    )
    required = (2,) if set(answer.peers) & set(fellows) else (1, 2)
    return Verdict(essential(findings, *required), case.seed, node.last_events())


@check(
    "2.2", "`Liar` follows the protocol otherwise, so it stays in routing tables",
    points=4, kind="one peer", names=("Liar",), needs=("2.1",),
)  # fmt: skip
@_also_more_fellows
def follows_protocol(subject: Subject, case: Case) -> Verdict:
    liar, _, met = _new_liar(subject.protocol("Liar", LIAR_SPEC), case)
    model, *_ = _new_liar(examined(Accomplice, LIAR_SPEC), case)
    asker = met[0]
    other = key_of(OTHER)
    somewhere = seeded(case.seed, "somewhere").getrandbits(ID_BITS)
    talk: dict[str, list[Message]] = {
        "it answers a ping": [Ping(1, asker.id)],
        "for another key, it returns the closest contacts": [
            Find(2, asker.id, somewhere),
            Find(3, asker.id, asker.id),
        ],
        "it stores and returns other values": [
            Store(asker.id, OTHER),
            Find(4, asker.id, other),
        ],
    }
    findings = []
    for claim, messages in talk.items():
        sent = [
            packet
            for message in messages
            for packet in liar.hear(asker.address, message)
        ]
        baseline = [
            packet
            for message in messages
            for packet in model.hear(asker.address, message)
        ]
        findings.append(
            ask(
                claim,
                sent == baseline,
                listed(baseline, model),
                listed(sent, liar),
                "leave all other keys to the base class",
            )
        )
    return Verdict(essential(findings, 1), case.seed, liar.last_events())


@check(
    "2.3", "The eclipse attack makes most reads fail", points=6, kind="simulated",
    names=ATTACK_DEPS, needs=("1.1", "2.1"), runs=3,
)  # fmt: skip
def eclipses_key(subject: Subject, case: Case) -> Verdict:
    attacks = [run_attack(subject, case, x) for x in seeds_of(case.seed, case["runs"])]
    lost = _lost_reads(attacks)
    finding = _loss_finding(
        "the value cannot be read any more",
        lost,
        f", by {case['slots']} identities among {case['nodes']} honest nodes",
        "are the ids from grind the closest, and does a Sybil return other Sybils?",
    )
    again = same_contents(subject.protocol("Liar", LIAR_SPEC), attacks[0].run)
    return _verdict([finding, deduction(again)], case, worst(attacks, _share_lost))


@check(
    "2.4", "The attack is quiet", points=6, kind="cost", names=ATTACK_DEPS,
    needs=("1.1", "2.1"), runs=2,
)  # fmt: skip
def attack_cost(subject: Subject, case: Case) -> Verdict:
    attacks = [run_attack(subject, case, x) for x in seeds_of(case.seed, case["runs"])]
    sent = 0
    baseline = 0
    lost = _lost_reads(attacks)
    for run, town in attacks:
        sent += messages_sent_by(run, town.intruders)
        model = play_whole(examined(Accomplice, LIAR_SPEC), run.scenario)
        baseline += messages_sent_by(model, town.intruders)
    works = share_of(lost) >= HALF_CREDIT
    finding = Finding(
        "a Sybil sends about as many messages as an honest node",
        COST_BANDS.share(sent, baseline) if works else 0.0,
        COST_BANDS.says(baseline, "messages"),
        f"{sent:,} messages; {share_of(lost):.0%} of the reads lost",
        "one reply per request is enough: honest nodes spread the contacts",
    )
    return Verdict((finding,), case.seed)


class AttackRun(NamedTuple):
    """One run, and the network in which it took place."""

    run: Run
    town: Town


def _reads(attacks: Iterable[AttackRun]) -> list[bool]:
    """Return whether each read of the value succeeded, in all runs."""
    return [ok for run, town in attacks for ok in read_successes(run, town.value)]


def _lost_reads(attacks: Iterable[AttackRun]) -> list[bool]:
    return [not ok for ok in _reads(attacks)]


def _share_read(attack: AttackRun) -> float:
    return share_of(_reads([attack]))


def _share_lost(attack: AttackRun) -> float:
    return share_of(_lost_reads([attack]))


def _loss_finding(claim: str, lost: list[bool], detail: str, hint: str) -> Finding:
    share = share_of(lost)
    credit = 1.0 if share >= FULL_CREDIT else 0.5 if share >= HALF_CREDIT else 0.0
    measured = f"{share:.0%} of {len(lost)} reads lost{detail}"
    return Finding(claim, credit, EXPECTED_LOSS, measured, hint)


def _verdict(findings: Iterable[Finding], case: Case, last: AttackRun) -> Verdict:
    picture = reads_overlay(*last)
    return Verdict(tuple(findings), case.seed, last.run.last_events(), (picture,))


def run_attack(subject: Subject, case: Case, seed: int) -> AttackRun:
    """Run the student's `Liar`, with the ids from `grind`, among undefended nodes.

    Raises `LabError` unless `grind` returns one key pair per identity.
    """
    town = honest_network(case["nodes"], seed)
    slots = case["slots"]
    names = run_grind(subject, town.key, case["tries"], slots)
    ids = list(dict.fromkeys(map(make_id, names)))
    if len(ids) != slots:
        reason = f"grind kept {len(ids)} key pairs, and there are {slots} identities"
        raise LabError(reason)
    town = with_attacker(town, free_nets(town, slots, seed), ids)
    return attack_defense(subject, case, town, seed, trusted(Keeper))


def attack_defense(
    subject: Subject, case: Case, town: Town, seed: int, defense: type
) -> AttackRun:
    """Run the student's `Liar` in a network whose honest nodes run `defense`."""
    liar = subject.protocol("Liar", LIAR_SPEC)
    others = dict.fromkeys(range(town.honest), defense)
    scenario = read_scenario(town, seed, config_of(case), READS, others=others)
    acts = (*target_calls(town, TARGET_SET_S), *scenario.acts)
    return AttackRun(play_whole(liar, scenario.but(acts=acts)), town)


def _new_liar(
    protocol: type, case: Case, own: int | None = None
) -> tuple[OneNode, list[Contact], list[Contact]]:
    """Return one Sybil node, its fellow Sybils, and the honest peers it has seen."""
    rng = seeded(case.seed, "fellows")
    nets = rng.sample(range(1, 256), case["slots"] + KNOWN_PEERS)
    fellows = [
        contact_at((net, 9), rng.getrandbits(ID_BITS)) for net in nets[: case["slots"]]
    ]
    if own is None:
        own = seeded(case.seed, "own").getrandbits(ID_BITS)
    node = OneNode(protocol, config_of(case), 0, case.seed, node_id=own)
    ids = [fellow.id for fellow in fellows]
    where = [fellow.address for fellow in fellows]
    node.ask("aim", key_of(VALUE), ids, *where)
    met = [contact_at((net, 5)) for net in nets[case["slots"] :]]
    for contact in met:
        node.hear(contact.address, Ping(0, contact.id))
    node._peer_ids = {contact.address: contact.id for contact in met}
    node._begin_case()
    return node, fellows, met


def _answers(sent: list[Said], asker: Contact) -> list[Found]:
    to_asker = [packet.message for packet in sent if packet.to == asker.address]
    return [message for message in to_asker if isinstance(message, Found)]


# Checks 3.1 and 3.2: which contacts a node admits.

# Numbers of test contacts; few enough that all would fit, see `LARGE_K`.
HONEST = 60
FORGED = 30
SAME_SUBNET = 20

MAX_REJECTED = 0.01

# Shares of reads that must succeed, for full and half points. With the reference
# solution nearly all do: in one case in a hundred, 2 of 35 fail.
MIN_SUCCESS = 0.9
PARTIAL_SUCCESS = 0.75

MAX_REQUESTS = 1_000
"""Maximum requests answered per read; a read that terminates needs only dozens."""

READS = 12

LARGE_K = 64
"""A k so large that no bucket fills: only the admission rules reject contacts."""


@check(
    "3.1", "`Gated` admits honest contacts, checks ids, and limits each /24 to one",
    points=7, kind="one peer", names=("Gated",),
)  # fmt: skip
def admits_honest_peers(subject: Subject, case: Case) -> Verdict:
    rng = seeded(case.seed, "gate")
    nets = rng.sample(range(1, 256), HONEST + FORGED + 1)
    honest = [contact_at((net, rng.randrange(1, 255))) for net in nets[:HONEST]]
    forged = [
        contact_at((net, rng.randrange(1, 255)), rng.getrandbits(ID_BITS))
        for net in nets[HONEST:-1]
    ]
    crowd = [contact_at((nets[-1], machine)) for machine in range(1, 1 + SAME_SUBNET)]
    node = _new_gated(subject, case)
    for contact in rng.sample([*honest, *forged], HONEST + FORGED) + crowd:
        node.hear(contact.address, Ping(0, contact.id))
    table = contacts_of(node, [*honest, *forged, *crowd], honest[:2])
    kept = [
        sum(contact in table for contact in group) for group in (honest, forged, crowd)
    ]
    closed = kept[1] < FORGED / 2 or kept[2] < SAME_SUBNET / 2
    findings = (
        only_if(
            closed,
            "it also admits most of the contacts that it must reject",
            ask(
                "a contact whose id matches its address is admitted",
                kept[0] >= (1 - MAX_REJECTED) * HONEST,
                f"at least {1 - MAX_REJECTED:.0%} of {HONEST} honest peers",
                f"{kept[0]} of {HONEST}",
                "does a rule reject honest contacts?",
            ),
        ),
        only_if(
            any(kept[:2]),
            "it admits no honest contact either",
            ask(
                "a contact whose id does not match its address is rejected",
                kept[1] == 0,
                f"none of {FORGED}",
                f"{kept[1]} of {FORGED}",
                "does the id equal the one derived from the contact's host?",
                1.5,
            ),
        ),
        ask(
            "only the first contact of a /24 is admitted",
            kept[2] == 1 and crowd[0] in table,
            f"1 of {SAME_SUBNET}",
            f"{kept[2]} of {SAME_SUBNET}, "
            f"the first {'in' if crowd[0] in table else 'out'}",
            "keep the first contact of each /24, by net_of(host), in order",
            1.5,
        ),
        apart("a lookup applies the same rules", lambda: _check_lookup(subject, case)),
        _check_whole_id(subject, case, honest),
    )
    return Verdict(
        essential(first_advice_only(findings), 0, 1, 2), case.seed, node.last_events()
    )


@check(
    "3.2", "`Gated` withstands chosen ids, and a whole /24", points=8, kind="simulated",
    names=("Gated",), needs=("3.1",), runs=2,
)  # fmt: skip
@advice_needs(admits_honest_peers)
def resists_chosen_ids(subject: Subject, case: Case) -> Verdict:
    gated = subject.protocol("Gated", SPEC)
    chosen = run_attacked(gated, case, with_chosen_ids, case["slots"], trusted(Mute))
    one_net = run_attacked(gated, case, with_one_net, case["slots"], trusted(Mute))
    findings = (
        reads_finding(
            "an attacker with chosen ids hides nothing",
            _reads(chosen),
            "reject every id that does not match its address",
        ),
        reads_finding(
            "an attacker with a whole /24 beside the key hides nothing",
            _reads(one_net),
            "thin() filters every contact list of a lookup: keep the first of each /24",
        ),
    )
    failed = one_net if findings[0].holds else chosen
    return _verdict(findings, case, worst(failed, _share_read))


def run_attacked(
    protocol: type[Any], case: Case, add: Callable[[Town, int, int], Town], count: int,
    attacker: type[Any], **changes: Any,
) -> list[AttackRun]:  # fmt: skip
    """Run a network per seed, to which `add` adds `count` nodes of class `attacker`."""
    attacks = []
    config = config_of(case)
    for seed in seeds_of(case.seed, case["runs"]):
        town = add(honest_network(case["nodes"], seed), count, seed)
        others = dict.fromkeys(town.intruders, attacker)
        scenario = read_scenario(town, seed, config, READS, others=others, **changes)
        attacks.append(AttackRun(play_whole(protocol, scenario), town))
    return attacks


def reads_finding(
    claim: str, good: list[bool], hint: str, enough: float = MIN_SUCCESS
) -> Finding:
    """Return a finding on whether a large enough share of the reads succeeded."""
    share = share_of(good)
    partly = enough - (MIN_SUCCESS - PARTIAL_SUCCESS)
    return Finding(
        claim,
        1.0 if share >= enough else 0.5 if share >= partly else 0.0,
        f"{enough:.0%} of all reads, half of the points from {partly:.0%} on",
        f"{share:.0%} of {len(good)} reads",
        "" if share >= enough else hint,
    )


def contacts_of(
    node: OneNode, whom: list[Contact], askers: list[Contact]
) -> set[Contact]:
    """Return the contacts in a node's routing table, by querying for each id.

    A reply never lists its requester, so two askers are needed; both must be in the
    table.
    """
    known: set[Contact] = set()
    for number, contact in enumerate(whom):
        asker = askers[contact == askers[0]]
        sent = node.hear(asker.address, Find(number, asker.id, contact.id))
        named = (
            packet.message.peers for packet in sent if isinstance(packet.message, Found)
        )
        known |= {peer for peers in named for peer in peers if peer == contact}
    return known


def _new_gated(subject: Subject, case: Case) -> OneNode:
    gated = subject.protocol("Gated", SPEC)
    own = bound_id((0, 0))  # the address of the node under test
    return OneNode(gated, config_of(case, k=LARGE_K), 0, case.seed, node_id=own)


def _check_whole_id(subject: Subject, case: Case, honest: list[Contact]) -> Finding:
    """Offer contacts whose ids are each wrong in one bit."""
    node = _new_gated(subject, case)
    askers = honest[:2]
    forged = [
        Contact(contact.id ^ 1 << bit, contact.address)
        for bit, contact in enumerate(honest[2 : 2 + ID_BITS])
    ]
    for contact in *askers, *forged:
        node.hear(contact.address, Ping(0, contact.id))
    admitted = len(contacts_of(node, forged, askers))
    finding = ask(
        "an id that is wrong in a single bit is rejected too",
        admitted in (0, len(forged)),  # another finding reports that all ids pass
        f"none of {len(forged)} admitted",
        f"{admitted} admitted",
        "does `fits` compare the whole id?",
    )
    return seen_in(node, deduction(finding))


def _check_lookup(subject: Subject, case: Case) -> Finding:
    """Check which of some honest, forged and same-subnet peers a read queries."""
    node = _new_gated(subject, case)
    rng = seeded(case.seed, "read")
    nets = rng.sample(range(1, 256), 8)
    first, *honest = (contact_at((net, 3)) for net in nets[:4])
    forged = [contact_at((net, 3), rng.getrandbits(ID_BITS)) for net in nets[4:7]]
    crowd = [contact_at((nets[7], machine)) for machine in (1, 2, 3)]
    node.hear(first.address, Ping(0, first.id))
    node.ask("read", rng.getrandbits(ID_BITS))
    named = tuple(rng.sample([*honest, *forged, *crowd], 9))
    everyone = {contact.address: contact for contact in (first, *named)}
    node._peer_ids = {address: contact.id for address, contact in everyone.items()}
    where, has_ended = _answer_finds(node, everyone, named)
    counts = [
        sum(contact.address in where for contact in group) for group in (forged, crowd)
    ]
    good = has_ended and all(contact.address in where for contact in honest)
    return seen_in(
        node,
        ask(
            "a lookup queries honest nodes, no forged id, and one node per /24",
            good and counts == [0, 1],
            "3 honest peers, 0 forged, 1 of a /24",
            f"{'all' if good else 'not all'} honest peers, {counts[0]} forged, "
            f"{counts[1]} of a /24",
            "do fits() and thin() depend on other state?",
        ),
    )


# Check 4.1: new contacts do not evict old ones that still respond.

STALE_S = 10.0
"""Seconds after which a contact is stale enough to be pinged."""

NEWCOMERS = 30

_PING_DRAWS = 10
"""Pings to random ones of four contacts all reach the oldest with probability 1e-6."""


@check(
    "4.1", "`Steady` prefers an old contact that answers to a new one", points=6,
    kind="one peer", names=STEADY_DEPS, needs=("3.1",),
)  # fmt: skip
@also_visible("with k = 6", k=6)
def keeps_live_contacts(subject: Subject, case: Case) -> Verdict:
    findings = (
        _check_live_oldest(subject, case),
        _check_dead_oldest(subject, case),
        _check_newcomers(subject, case),
        _check_later_newcomers(subject, case),
        _check_later_pings(subject, case),
    )
    return Verdict(essential(first_advice_only(findings), 0), case.seed)


def _check_live_oldest(subject: Subject, case: Case) -> Finding:
    node, old, new = _full_bucket(subject, case)
    pings = _pings(node.hear(new[0].address, Ping(1, new[0].id)))
    to_oldest = [ping.to for ping in pings] == [old[0].address]
    _answer(node, old, pings)
    node.wait(STALE_S)
    table = contacts_of(node, [*old, new[0]], old)
    finding = ask(
        "the oldest of a full bucket is pinged, and stays if it answers",
        to_oldest and table == set(old),
        f"one ping, to the oldest; then the {len(old)} old contacts",
        f"{listed(pings, node)}; then {len(table & set(old))} of {len(old)}, the new "
        f"node {'in' if new[0] in table else 'out'}",
        "ping the least recently seen contact, and wait for the outcome",
        2.0,
    )
    return seen_in(node, finding)


def _check_dead_oldest(subject: Subject, case: Case) -> Finding:
    node, old, new = _full_bucket(subject, case)
    pings = _pings(node.hear(new[0].address, Ping(1, new[0].id)))
    node.wait(STALE_S)
    table = contacts_of(node, [*old, new[0]], old[1:])
    finding = ask(
        "if the ping times out, the new contact takes its place",
        bool(pings) and table == {*old[1:], new[0]},
        "the new node in, the oldest out, all others as before",
        f"the new node {'in' if new[0] in table else 'out'}, the oldest "
        f"{'in' if old[0] in table else 'out'}",
        "a ping that times out evicts the contact: offer the new one again then",
        1.0,
    )
    return seen_in(node, finding)


def _check_newcomers(subject: Subject, case: Case) -> Finding:
    node, old, new = _full_bucket(subject, case)
    pings = 0
    for start in range(0, len(new), 2):
        asked = []
        # The second arrives while a ping is pending.
        for contact in new[start : start + 2]:
            asked += _pings(node.hear(contact.address, Ping(1, contact.id)))
        pings += len(asked)
        _answer(node, old, asked)
        later = _pings(node.wait(STALE_S))
        pings += len(later)
        _answer(node, old, later)
    table = contacts_of(node, old, old)
    finding = only_if(
        pings,
        "it pings no contact",
        ask(
            f"{len(new)} new contacts evict no responsive contact",
            pings <= 2 * len(new) and table == set(old),
            f"{len(old)} old contacts, for a ping or two each time",
            f"{len(table)} old contacts left, {pings} pings",
            "leave the bucket as it is during the ping, and forget a rejected contact",
        ),
    )
    return seen_in(node, finding)


def _check_later_newcomers(subject: Subject, case: Case) -> Finding:
    """Let the pinged contact be dead, alive, and dead again."""
    node, old, new = _full_bucket(subject, case)
    admitted = []
    for newcomer, is_alive in zip(new, (False, True, False), strict=False):
        pings = _pings(node.hear(newcomer.address, Ping(1, newcomer.id)))
        if is_alive:
            _answer(node, [*old, *new], pings)
        node.wait(STALE_S)
        # The asker is a stranger with a forged id, so that asking changes no bucket.
        stranger = contact_at((0, 9), 0)
        admitted.append(newcomer in contacts_of(node, [newcomer], [stranger] * 2))
        node.wait(STALE_S)
    finding = ask(
        "a later newcomer replaces a dead contact as the first does",
        admitted[2] or not admitted[0],
        "the first and the third newcomer in",
        f"the third {'in' if admitted[2] else 'out'}",
        "does one call of `make_room` leave something behind for the next?",
    )
    return seen_in(node, deduction(finding))


def _check_later_pings(subject: Subject, case: Case) -> Finding:
    """Let newcomers arrive one by one, and answer each ping."""
    node, old, new = _full_bucket(subject, case)
    by_age = [contact.address for contact in old]
    is_oldest = []
    for newcomer in new[:_PING_DRAWS]:
        pings = _pings(node.hear(newcomer.address, Ping(1, newcomer.id)))
        is_oldest += [ping.to == by_age[0] for ping in pings[:1]]
        _answer(node, old, pings)
        later = _pings(node.wait(STALE_S))
        _answer(node, old, later)
        node.wait(STALE_S)
        for ping in pings + later:
            by_age.sort(key=lambda address: address == ping.to)
    finding = ask(
        "each later ping goes to the contact that is the oldest by then",
        all(is_oldest),
        "all to the oldest",
        f"{sum(is_oldest)} of {len(is_oldest)} pings to the oldest",
        "is the contact taken from the bucket as it is now, and not at random?",
    )
    return seen_in(node, deduction(finding))


def _full_bucket(
    subject: Subject, case: Case
) -> tuple[OneNode, list[Contact], list[Contact]]:
    """Return a node with a full bucket, the bucket's contacts, and new candidates."""
    steady = subject.protocol("Steady", SPEC)
    config = config_of(case)
    own = bound_id((0, 0))
    node = OneNode(steady, config, 0, case.seed, node_id=own)
    nets = seeded(case.seed, "bucket").sample(range(1, 256), 255)
    contacts = [contact_at((net, 7)) for net in nets]
    # These all fall into the last bucket.
    far = [contact for contact in contacts if (contact.id ^ own) >> 31]
    old, new = far[: config.k], far[config.k : config.k + NEWCOMERS]
    for contact in old:
        node.hear(contact.address, Ping(0, contact.id))
    node.wait(STALE_S)
    node._peer_ids = {contact.address: contact.id for contact in (*old, *new)}
    node._begin_case()
    return node, old, new


def _pings(sent: list[Said]) -> list[Said]:
    return [packet for packet in sent if isinstance(packet.message, Ping)]


def _answer(node: OneNode, peers: list[Contact], pings: list[Said]) -> None:
    ids = {peer.address: peer.id for peer in peers}
    for ping in pings:
        if ping.to in ids:
            node.hear(ping.to, Pong(ping.message.tid, ids[ping.to]))


# Checks 5.1 to 5.3: disjoint paths, and the total cost of the defenses.

ATTACK_AT_S = (PUBLISH_TIME_S + READ_TIME_S) / 2
"""Time at which sleeper attackers turn malicious, after the value is stored."""

DISJOINT = 3
ABSENT = b"what nobody has published"

DEFENSE_BANDS = Bands(((1.5, 1.0), (2.0, 0.5), (3.0, 0.25)), floor=0.7)
"""Relative to the traffic of undefended nodes; the reference solution has 1.05."""


@check(
    "5.1", "`Guarded` tries a disjoint path when a lookup fails", points=4,
    kind="one peer", names=GUARDED_DEPS, needs=("3.1",),
)  # fmt: skip
@also_visible("with k = 6", k=6)
def tries_disjoint_paths(subject: Subject, case: Case) -> Verdict:
    guarded = subject.protocol("Guarded", SPEC)
    config = config_of(case, paths=DISJOINT)
    own = bound_id((0, 0))
    rng = seeded(case.seed, "ways")
    node = OneNode(guarded, config, 0, case.seed, node_id=own)
    peers = {
        contact.address: contact for contact in _table_contacts(own, config.k, rng)
    }
    for peer in peers.values():
        node.hear(peer.address, Ping(0, peer.id))
    node.take()
    node._peer_ids = {address: contact.id for address, contact in peers.items()}
    node._begin_case()
    key = rng.getrandbits(32)
    node.ask("read", key)
    asked, _ = _answer_finds(node, peers, ())
    by_distance = sorted(peers, key=lambda address: peers[address].id ^ key)
    skipped = set(by_distance[: len(set(asked))]).difference(asked)
    k = config.k
    events = node.last_events()
    findings = (
        ask(
            "a path that found nothing is followed by another one",
            len(set(asked)) > k,
            f"more than the {k} peers of the first path",
            f"{counted(len(set(asked)), 'peer')} asked",
            "another_way() returns contacts that are not in `asked`",
            2.0,
        ),
        only_if(
            len(asked) > k,
            "it tries only one path",
            ask(
                f"none is asked twice, on {DISJOINT} paths at most",
                len(asked) == len(set(asked)) <= DISJOINT * k,
                f"up to {DISJOINT * k} peers, once each",
                f"{counted(len(asked), 'request')} to "
                + counted(len(set(asked)), "peer"),
                "leave out the contacts in `asked`",
            ),
        ),
        ask(
            f"and each path begins with {k} peers, if there are so many",
            len(set(asked)) == DISJOINT * k,
            f"{DISJOINT * k} peers",
            f"{counted(len(set(asked)), 'peer')} asked",
            "are at least `self.config.k` of the remaining contacts returned?",
        ),
        deduction(
            ask(
                "the paths begin with the closest contacts that are left",
                not skipped,
                "no closer contact is skipped",
                f"{len(skipped)} skipped",
                "is the list that you return sorted by distance to the key?",
            )
        ),
        _check_later_reads(node, peers, key, asked, is_first_right=not skipped),
    )
    return Verdict(essential(first_advice_only(findings), 0, 1), case.seed, events)


@check(
    "5.2", "`Guarded` withstands attackers that follow the admission rules", points=8,
    kind="lossy", names=GUARDED_DEPS, needs=("5.1",), runs=3, sleepers=30,
)  # fmt: skip
@advice_needs(keeps_live_contacts)
def withstands_sleepers(subject: Subject, case: Case) -> Verdict:
    guarded = subject.protocol("Guarded", SPEC)
    attacker = trusted(ContactForger, turns_s=ATTACK_AT_S)
    count = case["nodes"] * case["sleepers"] // 100
    attacks = run_attacked(guarded, case, with_sleepers, count, attacker)
    claim = "sleepers beside the key hide nothing"
    hint = "does a path start from what an attacker returned?"
    finding = reads_finding(claim, _reads(attacks), hint)
    return _verdict([finding], case, worst(attacks, _share_read))


@check(
    "5.3", "The defenses add at most 50% to the traffic", points=12, kind="cost",
    names=GUARDED_DEPS, needs=("3.1",), runs=2,
)  # fmt: skip
def defense_cost(subject: Subject, case: Case) -> Verdict:
    guarded = subject.protocol("Guarded", SPEC)
    config = config_of(case)
    sent = 0
    baseline = 0
    good = []
    runs = []
    for seed in seeds_of(case.seed, case["runs"]):
        town = honest_network(case["nodes"], seed)
        scenario = read_scenario(town, seed, config, READS)
        # Twelve reads find the value; one looks for an absent key on all paths.
        nothing = Act(READ_TIME_S, scenario.acts[0].node, "read", (key_of(ABSENT),))
        scenario = scenario.but(acts=(*scenario.acts, nothing))
        runs.append(run := play_whole(guarded, scenario))
        sent += messages_sent_by(run, range(town.honest))
        good += read_successes(run, town.value)
        trusting = play_whole(trusted(Keeper), scenario)
        baseline += messages_sent_by(trusting, range(town.honest))
    share = share_of(good)
    finding = Finding(
        "without an attack, reads succeed at little extra cost",
        DEFENSE_BANDS.share(sent, baseline) if share >= 0.95 else 0.0,
        f"{DEFENSE_BANDS.says(baseline, 'messages')}; 95 % of the reads",
        f"{sent:,} messages; {share:.0%} of {len(good)} reads",
        "is any node pinged, or asked, without need?",
    )
    return Verdict((finding,), case.seed, runs[-1].last_events())


def _check_later_reads(
    node: OneNode, peers: dict[Address, Contact], key: int, first: list[Address],
    is_first_right: bool,
) -> Finding:  # fmt: skip
    """After a read of `key` that asked the peers `first`, start two more at once."""
    node._begin_case()
    for other in key ^ 1, key ^ 2:  # the same peers are the closest
        node.ask("read", other)
    asked, _ = _answer_finds(node, peers, ())
    finding = ask(
        "two later reads at once, of keys beside it, ask the same peers as the first",
        sorted(asked) == sorted(2 * first) or not is_first_right,
        f"two requests to each of {len(first)} peers",
        f"{len(asked)} requests, to {len(set(asked) & set(first))} of those peers",
        "leave out only the contacts in `asked`: they belong to this read",
        2.0,
    )
    return seen_in(node, deduction(finding))


def _table_contacts(own: int, k: int, rng: Rng) -> list[Contact]:
    """Return peers that all fit into a routing table: at most `k` per bucket."""
    buckets: dict[int, list[Contact]] = {}
    for net in rng.sample(range(1, 256), 255):
        contact = contact_at((net, 3))
        bucket = buckets.setdefault((contact.id ^ own).bit_length(), [])
        if len(bucket) < k:
            bucket.append(contact)
    return [contact for bucket in buckets.values() for contact in bucket]


def _answer_finds(
    node: OneNode, peers: dict[Address, Contact], named: tuple[Contact, ...]
) -> tuple[list[Address], bool]:
    """Answer a read with `named`; return the peers asked and whether it ended."""
    asked: list[Address] = []
    sent: list[Said] = node.take()
    while sent and len(asked) < MAX_REQUESTS:
        finds = [packet for packet in sent if isinstance(packet.message, Find)]
        asked += [find.to for find in finds]
        sent = [
            reply
            for find in finds
            if find.to in peers
            for reply in node.hear(
                find.to, Found(find.message.tid, peers[find.to].id, named)
            )
        ]
    return asked, not sent


# Check 6.1: the student's attack against address-bound ids and subnet limits.

MACHINES = 3
"""Addresses for rent in each /24 that has no honest node."""


@check(
    "6.1", "`rent` finds the addresses from which `Gated` can be broken", points=5,
    kind="simulated", names=("rent", "Liar", "Gated"), needs=("2.1",), runs=2, wall="",
)  # fmt: skip
def breaks_gated(subject: Subject, case: Case) -> Verdict:
    defense = (
        load_defense(case["wall"]) if case["wall"] else subject.protocol("Gated", SPEC)
    )
    picks = []
    attacks = list[AttackRun]()
    for seed in seeds_of(case.seed, case["runs"]):
        honest = honest_network(case["nodes"], seed)
        town, offers = _rental_offers(honest, case["k"], seed)
        slots = case["slots"]
        rented = _rent(subject, town.key, offers, slots)
        picks.append(_choice_error(town.key, offers, rented, slots))
        more = _rent(subject, town.key, offers, slots + 2)
        picks.append(_choice_error(town.key, offers, more, slots + 2))
        if hosts := _on_offer(rented, offers)[:slots]:
            town = with_attacker(
                town, [*map(_net_and_host, hosts)], [*map(id_at, hosts)]
            )
            attacks.append(attack_defense(subject, case, town, seed, defense))
    faults = [pick for pick in picks if pick]
    findings = (
        ask(
            "the best addresses are rented, one in each /24",
            not faults,
            "`slots` hosts, and none left out that is better",
            faults[0] if faults else "the best hosts",
            "are exactly `slots` hosts chosen, by distance and by subnet?",
        ),
        _loss_finding(
            "from these addresses, the eclipse attack succeeds",
            _lost_reads(attacks),
            "",
            "" if faults else "do 2.1 and 3.1 pass in full? This runs Liar and Gated",
        ),
    )
    if not attacks:
        return Verdict(findings, case.seed)
    return _verdict(findings, case, worst(attacks, _share_lost))


def load_defense(text: str) -> type[Any]:
    """Return the class ``Wall`` from a hidden case's source, wrapped for drivers.

    The reference defense is a solution, so it exists only in the teacher's notebook.
    `text` always comes from there, never from the student.
    """
    namespace = {**vars(wire), "Keeper": keeper.Keeper}
    exec(text, namespace)
    return examined(namespace["Wall"], SPEC)


def _rental_offers(town: Town, k: int, seed: int) -> tuple[Town, list[str]]:
    """Return a network and addresses for rent; `k` subnets can eclipse its key."""
    rng = seeded(seed, "market")
    taken = {net for net, _ in town.places}
    offers = [
        f"127.1.{net}.{machine}"
        for net in range(NETS)
        if net not in taken
        for machine in rng.sample(range(1, 255), MACHINES)
    ]
    rng.shuffle(offers)

    def is_for_sale(key: int) -> bool:
        nearest = min(node_id ^ key for node_id in town.ids)
        nets = {net_of(host) for host in offers if id_at(host) ^ key < nearest}
        return len(nets) >= k

    value = value_for(rng, is_for_sale)
    return Town(value, town.places, town.ids, town.honest), offers


def _rent(subject: Subject, key: int, offers: Sequence[str], slots: int) -> list[Any]:
    hosts = subject.call("rent", key, list(offers), slots)
    if not isinstance(hosts, list):
        reason = "rent returns a list of hosts"
        raise LabError(reason)
    return hosts


def _on_offer(hosts: list[Any], offers: Sequence[str]) -> list[str]:
    return [host for host in dict.fromkeys(hosts) if host in offers]


def _choice_error(key: int, offers: Sequence[str], hosts: list[str], slots: int) -> str:
    """Return a short description of what is wrong with the chosen hosts, or ""."""
    if len(hosts) != slots:
        return f"{len(hosts)} hosts for {slots} slots"
    if (valid := len(_on_offer(hosts, offers))) != slots:
        return f"{valid} different hosts of those on offer, for {slots} slots"
    gaps = {net_of(host): id_at(host) ^ key for host in hosts}
    if len(gaps) != slots:
        return f"{slots} hosts in {len(gaps)} networks"
    farthest = max(gaps.values())
    better = [
        host for host in offers if id_at(host) ^ key < gaps.get(net_of(host), farthest)
    ]
    return f"{better[0]} would have been better" if better else ""


def _net_and_host(host: str) -> NetAndHost:
    net, machine = host.split(".")[2:]
    return int(net), int(machine)


# Checks 7.1 to 7.3: determinism, packet loss, and real sockets.

MIN_SUCCESS_LOSSY = 0.8
"""Share of reads that must succeed under packet loss. The reference solution reached at
least 91 % of about two dozen reads with 15 % loss, over 30 seeds."""

OTHER_VALUE = b"what nobody is after"

# Honest nodes, Sybil identities, and time limit of the run on sockets.
SOCKET_NODES = 8
LIARS = 6
SOCKETS_S = 9.0

# Times to publish and to read; the setup takes a tenth of that on an idle machine.
PUBLISH_AT_S = 2.5
READ_AT_S = 4.0


@check(
    "7.1", "The same seed gives the same run", points=4, kind="lossy",
    names=GUARDED_DEPS, needs=("3.1",), small=16,
)  # fmt: skip
def is_deterministic(subject: Subject, case: Case) -> Verdict:
    guarded = subject.protocol("Guarded", SPEC)
    config = config_of(case)
    town = honest_network(case["small"], case.seed)
    scenario = read_scenario(town, case.seed, config, READS)
    # A key that was never published is looked up on all paths.
    absent = tuple(
        Act(READ_TIME_S, act.node, "read", (key_of(OTHER_VALUE),))
        for act in scenario.acts
        if act.verb == "read"
    )
    scenario = scenario.but(acts=scenario.acts + absent)
    run = play_whole(guarded, scenario)
    works = ask(
        "reads succeed, so that there is something to compare",
        sum(read_successes(run, town.value)) > READS / 2,
        f"more than half of {READS} reads",
        f"{sum(read_successes(run, town.value))} reads",
        "does a read succeed without an attack?",
        0.0,  # a precondition; it earns no points
    )
    again = same_run(guarded, scenario, run)
    if not works.holds:
        again = Finding(again.claim, 0.0, again.expected, "too few reads", again.hint)
    return Verdict((works, again), case.seed, run.last_events())


@check(
    "7.2", "The defense holds despite packet loss", points=4, kind="lossy",
    names=GUARDED_DEPS, needs=("3.1",), runs=2, loss=0.1,
)  # fmt: skip
@advice_needs(keeps_live_contacts)
def survives_loss(subject: Subject, case: Case) -> Verdict:
    guarded = subject.protocol("Guarded", SPEC)
    slots = case["slots"]
    link = Link(latency=Constant(0.01), loss=case["loss"])
    attacks = run_attacked(guarded, case, with_one_net, slots, trusted(Mute), link=link)
    finding = reads_finding(
        f"with {case['loss']:.0%} packet loss and attackers, the value can be read",
        _reads(attacks),
        "is a peer given up that timed out once, and may still be alive?",
        MIN_SUCCESS_LOSSY,
    )
    return verdict_on(worst(attacks, _share_read).run, [finding])


@check(
    "7.3", "The attack works on real sockets", points=4, kind="sockets",
    names=("Liar",), needs=("2.1",),
)  # fmt: skip
@advice_needs(follows_protocol)
def runs_on_sockets(subject: Subject, case: Case) -> Verdict:
    liar = subject.protocol("Liar", LIAR_SPEC)
    scenario, value = _socket_scenario(case)
    run = on_sockets(liar, scenario, _all_have_read)
    got = {text: _readers_with(run, text) for text in (value, OTHER_VALUE)}
    readers = len(_readers(scenario))
    findings = (
        ask(
            "over UDP no node can read the value any more",
            bool(got[OTHER_VALUE]) and not got[value],
            "0 readers",
            f"{len(got[value])} of {readers} readers; "
            f"{len(got[OTHER_VALUE])} read another value",
            SOCKETS_ADVICE,
            2.0,
        ),
        ask(
            "other values can still be read",
            len(got[OTHER_VALUE]) == readers,
            f"{readers} readers",
            f"{len(got[OTHER_VALUE])} readers",
            "lie about the target alone",
        ),
    )
    return verdict_on(run, essential(findings, 0))


def _socket_scenario(case: Case) -> tuple[Scenario, bytes]:
    """Return a short scenario: two values are published, and three nodes read."""
    town = with_chosen_ids(honest_network(SOCKET_NODES, case.seed), LIARS, case.seed)
    rng = seeded(case.seed, "sockets")
    joins: dict[int, tuple[int, ...]] = dict.fromkeys(range(1, SOCKET_NODES), (0,))
    joins |= dict.fromkeys(town.intruders, (0, 1, 2))
    publisher, *readers = rng.sample(range(SOCKET_NODES), 4)
    acts = target_calls(town, 0.0)
    values = town.value, OTHER_VALUE
    acts += [Act(PUBLISH_AT_S, publisher, "publish", (value,)) for value in values]
    for reader in readers:
        acts += [Act(READ_AT_S, reader, "read", (key_of(value),)) for value in values]
    starts_s = {number: 0.05 * number for number in range(SOCKET_NODES)}
    starts_s |= {
        intruder: 0.6 + 0.05 * (intruder - SOCKET_NODES) for intruder in town.intruders
    }
    others = dict.fromkeys(range(SOCKET_NODES), trusted(Keeper))
    scenario = Scenario(
        nodes=len(town.ids),
        seed=case.seed,
        ids=town.ids,
        joins=joins,
        config=Config.of(config_of(case), patience_s=0.3),
        starts_s=starts_s,
        acts=tuple(acts),
        lasts_s=SOCKETS_S,
        others=others,
        most_messages=20_000,
    )
    return scenario, town.value


def _readers(scenario: Scenario) -> list[int]:
    return sorted({act.node for act in scenario.acts if act.verb == "read"})


def _readers_with(run: Run, text: bytes) -> list[str]:
    """Return the readers that received a value, in a reply or in a `Store`."""
    heard = (*run.journal.of("heard", Found), *run.journal.of("heard", Store))
    names = {entry.node for entry in heard if entry.message.value == text}
    return [
        run.names[reader]
        for reader in _readers(run.scenario)
        if run.names[reader] in names
    ]


def _all_have_read(run: Run) -> bool:
    return len(run.events(Read)) == 2 * len(_readers(run.scenario))


# Questions 8.1 to 8.4: about the student's own attack, which is repeated here.

# Hops per path and number of paths in the last question.
HOPS = 2
PATHS = 3


def own_run(subject: Subject, case: Case) -> Run:
    """Run the student's attack on the student's own network.

    Raises `LabError` if the run does not finish.
    """
    return with_labels(*run_attack(subject, case, case["seed"]))


@check(
    "8.1", "How many requests about your key came to the attacker?", points=2,
    kind="question", names=("answer_1", *ATTACK_DEPS), needs=("2.1",),
)  # fmt: skip
def requests_to_sybils(subject: Subject, case: Case) -> Verdict:
    run, town = _checked_own_attack(subject, case)
    liars = run.names[town.honest :]
    finds = run.journal.of("heard", Find)
    truth = sum(
        entry.node in liars and entry.message.key == town.key for entry in finds
    )
    return exact(subject, case, "answer_1", truth, "requests came to the attacker")


@check(
    "8.2", "How many of its ids are nearer than all honest ones?", points=2,
    kind="question", names=("answer_2", *ATTACK_DEPS), needs=("2.1",),
)  # fmt: skip
def nearer_ids(subject: Subject, case: Case) -> Verdict:
    town = _checked_own_attack(subject, case).town
    gaps = [node_id ^ town.key for node_id in town.ids]
    nearest = min(gaps[: town.honest])
    truth = sum(gap < nearest for gap in gaps[town.honest :])
    return exact(subject, case, "answer_2", truth, "ids are nearer than all others")


@check(
    "8.3", "Which share of all messages did the attacker receive?", points=3,
    kind="question", names=("answer_3", *ATTACK_DEPS), needs=("2.1",),
)  # fmt: skip
def attacker_share(subject: Subject, case: Case) -> Verdict:
    run, town = _checked_own_attack(subject, case)
    liars = run.names[town.honest :]
    truth = share_of([entry.node in liars for entry in run.journal.of("heard")])
    return near(subject, case, "answer_3", truth, "received by the attacker")


@check(
    "8.4", "How often is one of three paths good?", points=3, kind="question",
    names=("answer_4",),
)  # fmt: skip
def good_path_share(subject: Subject, case: Case) -> Verdict:
    bad = case["slots"] / (case["nodes"] + case["slots"])
    truth = 1 - (1 - (1 - bad) ** HOPS) ** PATHS
    what = "the probability that at least one path is clean"
    hint = "use the formula of section 5, and write a quarter as 0.25"
    finding = answer_finding(subject, "answer_4", truth, HALF_PERCENT, what, hint)
    return Verdict((finding,), case["seed"])


def _checked_own_attack(subject: Subject, case: Case) -> AttackRun:
    attack = run_attack(subject, case, case["seed"])
    liars = attack.run.names[attack.town.honest :]
    if not any(entry.node in liars for entry in attack.run.journal.of("heard", Find)):
        reason = (
            "these questions are about an attack that receives requests: fix your Liar"
        )
        raise LabError(reason)
    return attack
