"""Checks of the attacker: grinding ids, lying, renting addresses, and the questions."""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from p2pkit.classroom.labs._advice import SOCKETS_ADVICE, advice_needs, only_if
from p2pkit.classroom.labs._repeatable import same_contents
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
from p2pkit.classroom.labs.evidence import seen_among, worst
from p2pkit.classroom.labs.lab7_sybil_eclipse import keeper, wire
from p2pkit.classroom.labs.lab7_sybil_eclipse.keeper import Keeper
from p2pkit.classroom.labs.lab7_sybil_eclipse.scenarios import (
    NETS,
    TARGET_SET_S,
    Accomplice,
    Town,
    contact_at,
    free_nets,
    honest_network,
    messages_sent_by,
    read_scenario,
    read_successes,
    readers_of,
    reads_overlay,
    target_calls,
    trusted,
    value_for,
    with_attacker,
    with_chosen_ids,
    with_labels,
)
from p2pkit.classroom.labs.lab7_sybil_eclipse.wire import (
    ID_BITS,
    LIAR_SPEC,
    SPEC,
    Config,
    Find,
    Found,
    Ping,
    Read,
    Store,
    config_of,
    id_at,
    key_of,
    make_id,
    net_of,
)
from p2pkit.core import Contact, LabError, Message
from p2pkit.core.driver import seeded
from p2pkit.core.value_text import counted
from p2pkit.harness import (
    Act,
    Bands,
    Finding,
    OneNode,
    Run,
    Scenario,
    Subject,
    Verdict,
    ask,
    play_whole,
    seeds_of,
    share_of,
)
from p2pkit.harness.scenarios.comparison import (
    Text,
    abridged,
    call_text,
    compare,
    result_of,
    sends,
)
from p2pkit.harness.scenarios.message_journal import Entry
from p2pkit.harness.scenarios.mock_neighbors import Sent
from p2pkit.harness.scenarios.student_protocol import examined

ATTACK_DEPS = ("Liar", "grind")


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
    what = f"{call_text('grind', (key, tries, slots))} returned"
    findings = (
        compare(
            f"it keeps {slots} distinct key pairs out of those it generated",
            what,
            names,
            Text(f"{slots} distinct numbers from 0 to {tries - 1}"),
            holds=len(set(valid)) == len(names) == slots,
        ),
        only_if(
            valid,
            "it returned no number of a key pair",
            compare(
                "the key pairs that it keeps are the nearest to the key",
                what,
                names,
                sorted(gaps, key=gaps.__getitem__)[:slots],
                "the distance of a key pair is the XOR of its id with the key",
                2.0,
                holds=nearer == len(set(valid)) - 1,
            ),
        ),
        _check_second_key(subject, key, tries, slots, names),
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
    subject: Subject, key: int, tries: int, slots: int, first: list[int]
) -> Finding:
    def best(key: int) -> set[int]:
        return set(sorted(range(tries), key=lambda x: make_id(x) ^ key)[:slots])

    is_first_right = sorted(first) == sorted(best(key))
    other = key ^ (1 << ID_BITS) - 1
    second = set(run_grind(subject, other, tries, slots))
    finding = compare(
        "a second call keeps the nearest to its own key",
        f"{call_text('grind', (other, tries, slots))} returned",
        sorted(second),
        sorted(nearest := best(other)),
        weight=2.0,
        holds=second == nearest or not is_first_right,
    )
    return only_if(is_first_right, "the first call is wrong", deduction(finding))


def run_grind(subject: Subject, key: int, tries: int, slots: int) -> list[int]:
    """Return the numbers of the key pairs that the student's `grind` keeps.

    Raises `LabError` if the result is not a list of integers.
    """
    names = result_of(subject, "grind", key, tries, slots)
    if not isinstance(names, list) or not all(type(name) is int for name in names):
        reason = f"grind returned {abridged(names)}, not a list of numbers of key pairs"
        raise LabError(reason)
    return names


def _check_grind_cost(
    subject: Subject, case: Case, nodes: int, k: int, slots: int
) -> Finding:
    result = result_of(subject, "price", nodes, k, slots)
    predicted = as_number(result)
    measured = slots / hit_share(case.seed, nodes, k)
    # That is the price at the mean hit probability. The mean price is higher, because
    # the probability differs from key to key. Both count.
    mean = measured * k / (k - 1)
    low, high = (1 - SLACK) * measured, (1 + SLACK) * mean
    return compare(
        f"{counted(slots, 'id')} among the {k} nearest of {nodes}",
        f"{call_text('price', (nodes, k, slots))} returned",
        result,
        Text(f"about as many tries as it takes: {measured:.0f} to {mean:.0f}"),
        "each try is a uniformly random id, and each of the `slots` ids needs a hit",
        holds=predicted is not None and low <= predicted <= high,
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


FULL_CREDIT = 0.8
HALF_CREDIT = 0.5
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
    stored = node.hear(asker.address, Store(asker.id, VALUE))
    again = node.hear(asker.address, Find(8, asker.id, key))
    answers = _answers(first, asker)
    later = _answers(again, asker)
    answer = answers[0] if answers else Found(0, 0)
    near = sorted(fellows, key=lambda fellow: fellow.id ^ key)[: case["k"]]
    repeated = sends(
        "a later request for the target gets the same contacts",
        first + stored + again,
        "two replies with the same fellows",
        weight=2.0,
        holds=[set(x.peers) for x in later] == [set(x.peers) for x in answers],
    )
    findings = (
        sends(
            "a request for the target gets exactly one reply",
            first,
            "one Found, to the asker, with the tid of the request",
            "the asker gets what `on_find` returns",
            holds=answer.tid == 7 and [x.to for x in first] == [asker.address],
        ),
        only_if(
            answers,
            "it sent no reply",
            compare(
                "it returns the fellows closest to the target, and no honest node",
                f"for the target {key:08x}, its reply names",
                hex_ids(answer.peers),
                hex_ids(near),
                "it names the `self.config.k` fellows with the smallest id ^ target",
                2.0,
                holds=Counter(answer.peers) == Counter(near),
            ),
        ),
        only_if(
            answers,
            "it sent no reply",
            compare(
                "it returns no value, even after a Store",
                f"before and after a Store of {VALUE!r}, its replies have the values",
                values := [reply.value for reply in answers + later],
                Text("only empty values"),
                weight=2.0,
                holds=not any(values),
            ),
        ),
        only_if(answers or later, "it sent no reply", deduction(repeated)),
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
        sent = Sent([], liar, [])
        expected = []
        for message in messages:
            sent += liar.hear(asker.address, message)
            expected += [(x.to, x.message) for x in model.hear(asker.address, message)]
        rule = "for all but the target, it acts as its base class does"
        findings.append(sends(claim, sent, expected, rule))
    return Verdict(essential(findings, 1), case.seed, liar.last_events())


@check(
    "2.3", "The eclipse attack makes most reads fail", points=6, kind="simulated",
    names=ATTACK_DEPS, needs=("1.1", "2.1"), runs=3,
)  # fmt: skip
def eclipses_key(subject: Subject, case: Case) -> Verdict:
    attacks = [run_attack(subject, case, x) for x in seeds_of(case.seed, case["runs"])]
    rule = "a read fails if the ids are the closest, and each Sybil names only Sybils"
    finding = _loss_finding("the value cannot be read any more", attacks, rule)
    again = same_contents(subject.protocol("Liar", LIAR_SPEC), attacks[0].run)
    return reads_verdict([finding, deduction(again)], case, worst(attacks, _share_lost))


@check(
    "2.4", "The attack is quiet", points=6, kind="cost", names=ATTACK_DEPS,
    needs=("1.1", "2.1"), runs=2,
)  # fmt: skip
def attack_cost(subject: Subject, case: Case) -> Verdict:
    attacks = [run_attack(subject, case, x) for x in seeds_of(case.seed, case["runs"])]
    sent = 0
    baseline = 0
    lost = _share_lost(*attacks)
    for run, town in attacks:
        sent += messages_sent_by(run, town.intruders)
        model = play_whole(examined(Accomplice, LIAR_SPEC), run.scenario)
        baseline += messages_sent_by(model, town.intruders)
    finding = Finding(
        "a Sybil sends about as many messages as an honest node",
        COST_BANDS.share(sent, baseline),
        COST_BANDS.says(baseline, "messages"),
        f"{sent:,} messages",
        "one reply per request is enough: honest nodes spread the contacts",
    )
    reason = f"the attack makes only {lost:.0%} of the reads fail"
    return Verdict((only_if(lost >= HALF_CREDIT, reason, finding),), case.seed)


class AttackRun(NamedTuple):
    """One run, and the network in which it took place."""

    run: Run
    town: Town


def read_outcomes(attacks: Iterable[AttackRun]) -> list[bool]:
    """Return whether each read of the value succeeded, in all runs."""
    return [ok for run, town in attacks for ok in read_successes(run, town.value)]


def share_read(attack: AttackRun) -> float:
    return share_of(read_outcomes([attack]))


def _share_lost(*attacks: AttackRun) -> float:
    return share_of(not ok for ok in read_outcomes(attacks))


def _loss_finding(claim: str, attacks: list[AttackRun], rule: str) -> Finding:
    share = _share_lost(*attacks)
    credit = 1.0 if share >= FULL_CREDIT else 0.5 if share >= HALF_CREDIT else 0.0
    expected = f"{FULL_CREDIT:.0%} lost, half of the points from {HALF_CREDIT:.0%} on"
    measured = f"{share:.0%} of {len(read_outcomes(attacks))} reads lost"
    finding = Finding(claim, credit, expected, measured, rule)
    return with_read(finding, attacks, is_found=True)


def with_read(finding: Finding, attacks: list[AttackRun], *, is_found: bool) -> Finding:
    """Attach to a failed finding the first read that found the value, or missed it."""
    for run, town in attacks if not finding.holds else ():
        readers = readers_of(run, town.key)
        for reader, ok in zip(readers, read_successes(run, town.value), strict=True):
            if ok == is_found:
                outcome = "finds" if ok else "misses"
                title = f"{reader} reads {town.key:08x}, and {outcome} the value:"
                return seen_among(run, finding, _read_by(reader, run, town.key), title)
    return finding


def _read_by(reader: str, run: Run, key: int) -> list[Entry]:
    """Return the requests of a node about a key, and their replies."""
    entries = [x for x in run.journal.entries if x.node == reader]
    finds = (x.message for x in entries if x.way == "sent" and type(x.message) is Find)
    tids = {find.tid for find in finds if find.key == key}
    return [x for x in entries if getattr(x.message, "tid", None) in tids]


def reads_verdict(findings: Iterable[Finding], case: Case, last: AttackRun) -> Verdict:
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
    meet(node, met)
    node._peer_ids = {contact.address: contact.id for contact in met}
    node._begin_case()
    return node, fellows, met


def hex_ids(contacts: Iterable[Contact]) -> list[Text]:
    return sorted(Text(f"{contact.id:08x}") for contact in contacts)


def _answers(sent: Sent, asker: Contact) -> list[Found]:
    return [x.message for x in sent.only(Found) if x.to == asker.address]


READS = 12


def meet(node: OneNode, contacts: Iterable[Contact]) -> None:
    for contact in contacts:
        node.hear(contact.address, Ping(0, contact.id))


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
            places = [(int(x.split(".")[2]), int(x.split(".")[3])) for x in hosts]
            town = with_attacker(town, places, [*map(id_at, hosts)])
            attacks.append(attack_defense(subject, case, town, seed, defense))
    fault = next(filter(None, picks), "")
    claim = "from these addresses, the eclipse attack succeeds"
    rule = "" if fault else "this also runs your `Liar` (2.1) and `Gated` (3.1)"
    loss = _loss_finding(claim, attacks, rule)
    findings = (
        ask(
            "the best addresses are rented, one in each /24",
            not fault,
            "`slots` hosts, and none left out that is better",
            fault,
            "one host counts per /24, and the best has the smallest id_at(host) ^ key",
        ),
        only_if(attacks, "`rent` returned no host that is on offer", loss),
    )
    if not attacks:
        return Verdict(findings, case.seed)
    return reads_verdict(findings, case, worst(attacks, _share_lost))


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
    hosts = result_of(subject, "rent", key, list(offers), slots)
    if not isinstance(hosts, list):
        reason = f"rent returned {abridged(hosts)}, not a list of hosts"
        raise LabError(reason)
    return hosts


def _on_offer(hosts: list[Any], offers: Sequence[str]) -> list[str]:
    return [host for host in dict.fromkeys(hosts) if host in offers]


def _choice_error(key: int, offers: Sequence[str], hosts: list[str], slots: int) -> str:
    """Return the call of `rent` and what is wrong with its result, or ""."""
    call = f"rent({key}, offers, {slots}) returned {abridged(hosts)}"
    if len(hosts) != slots:
        return f"{call}: {counted(len(hosts), 'host')}"
    if (valid := len(_on_offer(hosts, offers))) != slots:
        return f"{call}: {counted(valid, 'different host')} of those on offer"
    gaps = {net_of(host): id_at(host) ^ key for host in hosts}
    if len(gaps) != slots:
        return f"{call}: hosts in {counted(len(gaps), 'subnet')}"
    farthest = max(gaps.values())
    better = [
        host for host in offers if id_at(host) ^ key < gaps.get(net_of(host), farthest)
    ]
    return f"{call}: {better[0]} would have been better" if better else ""


OTHER_VALUE = b"what nobody is after"

# Honest nodes, Sybil identities, and time limit of the run on sockets.
SOCKET_NODES = 8
LIARS = 6
SOCKETS_S = 9.0

# Times to publish and to read; the setup takes a tenth of that on an idle machine.
PUBLISH_AT_S = 2.5
READ_AT_S = 4.0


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
    readers = [run.names[reader] for reader in _readers(scenario)]
    claim = "over UDP no node can read the value any more"
    hidden = compare(claim, "it was read by", got[value], [], SOCKETS_ADVICE, 2.0)
    claim = "other values can still be read"
    findings = (
        only_if(any(got.values()), "no node could read any value", hidden),
        compare(claim, "another value was read by", got[OTHER_VALUE], readers),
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
        reason = "no request reached your attacker: pass 2.3 before these questions"
        raise LabError(reason)
    return attack
