"""Checks of the defenses: admission, eviction and disjoint paths."""

from collections.abc import Callable
from functools import partial
from typing import Any

from msgspec.structs import replace

from p2pkit.classroom.labs._advice import (
    advice_needs,
    builds_on,
    first_advice_only,
    only_if,
)
from p2pkit.classroom.labs._repeatable import same_run
from p2pkit.classroom.labs._runs import also_visible, verdict_on
from p2pkit.classroom.labs.check import Case, check, deduction, essential
from p2pkit.classroom.labs.evidence import seen_in, worst
from p2pkit.classroom.labs.lab7_sybil_eclipse.checks.attack import (
    OTHER_VALUE,
    READS,
    AttackRun,
    hex_ids,
    meet,
    read_outcomes,
    reads_verdict,
    share_read,
    with_read,
)
from p2pkit.classroom.labs.lab7_sybil_eclipse.keeper import Keeper
from p2pkit.classroom.labs.lab7_sybil_eclipse.scenarios import (
    PUBLISH_TIME_S,
    READ_TIME_S,
    ContactForger,
    Mute,
    Town,
    bound_id,
    contact_at,
    honest_network,
    messages_sent_by,
    read_scenario,
    read_successes,
    trusted,
    with_chosen_ids,
    with_one_net,
    with_sleepers,
)
from p2pkit.classroom.labs.lab7_sybil_eclipse.wire import (
    ID_BITS,
    SPEC,
    Find,
    Found,
    Ping,
    Pong,
    config_of,
    key_of,
)
from p2pkit.core import Address, Contact, LabError, Rng
from p2pkit.core.driver import seeded
from p2pkit.core.value_text import counted
from p2pkit.faults import Constant, Link
from p2pkit.harness import (
    Act,
    Bands,
    Finding,
    OneNode,
    Said,
    Subject,
    Verdict,
    apart,
    ask,
    play_whole,
    seeds_of,
    share_of,
)
from p2pkit.harness.scenarios.comparison import Text, compare, sends
from p2pkit.harness.scenarios.findings import in_turn

STEADY_DEPS = ("Steady", "Gated")
GUARDED_DEPS = ("Guarded", *STEADY_DEPS)


# Numbers of test contacts; few enough that all would fit, see `LARGE_K`.
HONEST = 60
FORGED = 30
SAME_SUBNET = 20

# Shares of reads that must succeed, for full and half points. With the reference
# solution nearly all do: in one case in a hundred, 2 of 35 fail.
MIN_SUCCESS = 0.9
PARTIAL_SUCCESS = 0.75

MAX_REQUESTS = 1_000
"""Maximum requests answered per read; a read that terminates needs only dozens."""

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
    node = _new_node(subject, case, "Gated", k=LARGE_K)
    order = _check_order(node, honest[:6])
    meet(node, rng.sample([*honest, *forged], HONEST + FORGED) + crowd)
    table = contacts_of(node, [*honest, *forged, *crowd], honest[:2])
    rejected = [contact for contact in honest if contact not in table]
    admitted = [contact for contact in forged if contact in table]
    neighbors = [contact for contact in crowd if contact in table]

    def offered_again(finding: Finding, contacts: list[Contact]) -> Finding:
        """Give a failed finding the log of the first contacts that it is about."""
        if finding.holds:
            return finding
        node._peer_ids = {contact.address: contact.id for contact in contacts[:2]}
        node._begin_case()
        meet(node, contacts[:2])
        contacts_of(node, contacts[:2], honest[:2])
        return seen_in(node, finding)

    admits = compare(
        "a contact whose id matches its address is admitted",
        f"of {HONEST} such contacts, each in its own /24, it rejected",
        _some(rejected),
        _some([]),
        "neither `fits` nor `thin` may reject honest contacts",
    )
    if rejected:
        fit = node.ask("_fit_for_check", *rejected[0].address)
        measured = f"{admits.measured}, for which `fits` returned {fit}"
        admits = offered_again(replace(admits, measured=measured), rejected)
    rejects = compare(
        "a contact whose id does not match its address is rejected",
        f"of {FORGED} such contacts, it admitted",
        _some(admitted),
        _some([]),
        "the id must equal the one derived from the contact's host",
        1.5,
    )
    rejects = offered_again(rejects, admitted)
    thins = compare(
        "only the first contact of a /24 is admitted",
        f"of {SAME_SUBNET} contacts of one /24, it admitted",
        _some(neighbors),
        _some(crowd[:1]),
        "`thin` keeps the first contact of each `net_of(host)`, in order",
        1.5,
    )
    thins = offered_again(thins, neighbors or crowd)
    closed = len(admitted) < FORGED / 2 or len(neighbors) < SAME_SUBNET / 2
    lookup = apart(
        "a lookup applies the same rules", lambda: _check_lookup(subject, case)
    )
    has_honest = len(rejected) < HONEST
    is_table_right = admits.holds and rejects.holds and thins.holds
    findings = [
        only_if(
            closed, "it also admits most of the contacts that it must reject", admits
        ),
        only_if(has_honest or admitted, "it admits no honest contact either", rejects),
        builds_on(has_honest, "it admits no honest contact", thins),
        builds_on(is_table_right, "its routing table breaks these rules too", lookup),
        _check_whole_id(subject, case, honest),
    ]
    if is_table_right:  # or it would repeat a failure
        findings.append(deduction(order))
    return Verdict(
        essential(first_advice_only(findings), 0, 1, 2), case.seed, node.last_events()
    )


def _check_order(node: OneNode, contacts: list[Contact]) -> Finding:
    """Call `thin`; raise `LabError` if it returns None, which stops the node."""
    hosts = [contact.address[0] for contact in contacts]
    if (kept := node.ask("_thin_for_check", *hosts)) is None:
        reason = "thin returned None, not a list of contacts"
        raise LabError(reason)
    finding = compare(
        "`thin` keeps the order of the contacts",
        f"given contacts at {hosts}, it returned those at",
        list(kept),
        [host for host in hosts if host in kept],
        "a lookup passes them by distance, and queries the first `k` that are left",
    )
    return seen_in(node, finding)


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
            chosen,
            "`fits` rejects every id that does not match its address",
        ),
        reads_finding(
            "an attacker with a whole /24 beside the key hides nothing",
            one_net,
            "`thin` keeps the first of each /24, in every contact list of a lookup",
        ),
    )
    failed = one_net if findings[0].holds else chosen
    return reads_verdict(findings, case, worst(failed, share_read))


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
    claim: str, attacks: list[AttackRun], rule: str, enough: float = MIN_SUCCESS
) -> Finding:
    """Return a finding on whether a large enough share of the reads succeeded."""
    good = read_outcomes(attacks)
    share = share_of(good)
    partly = enough - (MIN_SUCCESS - PARTIAL_SUCCESS)
    finding = Finding(
        claim,
        1.0 if share >= enough else 0.5 if share >= partly else 0.0,
        f"{enough:.0%} of all reads, half of the points from {partly:.0%} on",
        f"{share:.0%} of {len(good)} reads",
        rule,
    )
    return with_read(finding, attacks, is_found=False)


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
        named = (packet.message.peers for packet in sent.only(Found))
        known |= {peer for peers in named for peer in peers if peer == contact}
    return known


def _some(contacts: list[Contact]) -> Text:
    if not contacts:
        return Text("none")
    first = contacts[0]
    return Text(
        f"{len(contacts)}, the first being {first.id:08x} at {first.address[0]}"
    )


def _new_node(subject: Subject, case: Case, name: str, **changes: Any) -> OneNode:
    protocol = subject.protocol(name, SPEC)
    own = bound_id((0, 0))  # the address of the node under test
    return OneNode(protocol, config_of(case, **changes), 0, case.seed, node_id=own)


def _check_whole_id(subject: Subject, case: Case, honest: list[Contact]) -> Finding:
    """Offer contacts whose ids are each wrong in one bit."""
    node = _new_node(subject, case, "Gated", k=LARGE_K)
    askers = honest[:2]
    forged = [
        Contact(contact.id ^ 1 << bit, contact.address)
        for bit, contact in enumerate(honest[2 : 2 + ID_BITS])
    ]
    meet(node, [*askers, *forged])
    admitted = sorted(contacts_of(node, forged, askers), key=forged.index)
    finding = compare(
        "an id that is wrong in a single bit is rejected too",
        f"of {len(forged)} such contacts, it admitted",
        _some(admitted),
        _some([]),
        holds=len(admitted) in (0, len(forged)),  # if all pass, another finding says so
    )
    return seen_in(node, deduction(finding))


def _check_lookup(subject: Subject, case: Case) -> Finding:
    """Check which of some honest, forged and same-subnet peers a read queries."""
    node = _new_node(subject, case, "Gated", k=LARGE_K)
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
    groups = {"honest": honest, "forged": forged, "of one /24": crowd}
    queried = {
        name: sum(contact.address in where for contact in group)
        for name, group in groups.items()
    }
    finding = compare(
        "a lookup queries honest nodes, no forged id, and one node per /24",
        "told of three peers of each kind, it queried",
        queried if has_ended else Text("peers without end"),
        {"honest": 3, "forged": 0, "of one /24": 1},
        "`fits` and `thin` judge the contacts of a reply as they do those of a bucket",
    )
    return seen_in(node, finding)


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
    first = _check_live_oldest(subject, case)
    if_first = partial(builds_on, first.holds, "it is wrong for a live oldest contact")
    findings = (
        first,
        if_first(_check_dead_oldest(subject, case)),
        _check_newcomers(subject, case),
        _check_later_newcomers(subject, case),
        if_first(_check_later_pings(subject, case)),
    )
    return Verdict(essential(first_advice_only(findings), 0), case.seed)


def _check_live_oldest(subject: Subject, case: Case) -> Finding:
    node, old, new = _full_bucket(subject, case)
    sent = node.hear(new[0].address, Ping(1, new[0].id))
    pings = sent.only(Ping)
    _answer(node, old, pings)
    node.wait(STALE_S)
    table = contacts_of(node, [*old, new[0]], old)
    claim = "the oldest of a full bucket is pinged, and stays if it answers"
    rule = "ping the least recently seen contact, and wait for the outcome"
    if [ping.to for ping in pings] != [old[0].address]:
        expected = f"a Pong, and one Ping to {node.name_of(old[0].address)}"
        return sends(claim, sent, expected, rule, 2.0, holds=False)
    what = f"{new[0].id:08x} arrived and {old[0].id:08x} answered; the bucket has"
    return seen_in(node, compare(claim, what, hex_ids(table), hex_ids(old), rule, 2.0))


def _check_dead_oldest(subject: Subject, case: Case) -> Finding:
    node, old, new = _full_bucket(subject, case)
    pings = node.hear(new[0].address, Ping(1, new[0].id)).only(Ping)
    node.wait(STALE_S)
    finding = compare(
        "if the ping times out, the new contact takes its place",
        f"{new[0].id:08x} arrived and no ping was answered; the bucket has",
        hex_ids(contacts_of(node, [*old, new[0]], old[1:])),
        hex_ids([*old[1:], new[0]]),
        "a ping that times out evicts the contact, but does not add the new one",
    )
    return seen_in(node, only_if(pings, "it pings no contact", finding))


def _check_newcomers(subject: Subject, case: Case) -> Finding:
    node, old, new = _full_bucket(subject, case)
    pings = 0
    for start in range(0, len(new), 2):
        asked = list[Said]()
        # The second arrives while a ping is pending.
        for contact in new[start : start + 2]:
            asked += node.hear(contact.address, Ping(1, contact.id)).only(Ping)
        pings += len(asked)
        _answer(node, old, asked)
        later = node.wait(STALE_S).only(Ping)
        pings += len(later)
        _answer(node, old, later)
    table = contacts_of(node, old, old)
    most = 2 * len(new)
    measured = f"{pings} pings for {len(new)} newcomers"
    few = ask("a newcomer causes two pings at most", pings <= most, most, measured)
    finding = ask(
        f"{len(new)} new contacts evict no responsive contact",
        table == set(old),
        hex_ids(old),
        f"of the old contacts it has {hex_ids(table)}",
        "leave the bucket as it is during the ping, and forget a rejected contact",
    )
    return seen_in(node, only_if(pings, "it pings no contact", in_turn(few, finding)))


def _check_later_newcomers(subject: Subject, case: Case) -> Finding:
    """Let the pinged contact be dead, alive, and dead again."""
    node, old, new = _full_bucket(subject, case)
    admitted = []
    for newcomer, is_alive in zip(new, (False, True, False), strict=False):
        pings = node.hear(newcomer.address, Ping(1, newcomer.id)).only(Ping)
        if is_alive:
            _answer(node, [*old, *new], pings)
        node.wait(STALE_S)
        # The asker is a stranger with a forged id, so that asking changes no bucket.
        stranger = contact_at((0, 9), 0)
        admitted.append(newcomer in contacts_of(node, [newcomer], [stranger] * 2))
        node.wait(STALE_S)
    finding = compare(
        "a later newcomer replaces a dead contact as the first does",
        "with the oldest contact dead, alive, then dead, it admitted the newcomer:",
        admitted,
        [True, False, True],
        holds=admitted[2] or not admitted[0],
    )
    reason = "it did not admit the first newcomer"
    return seen_in(node, only_if(admitted[0], reason, deduction(finding)))


def _check_later_pings(subject: Subject, case: Case) -> Finding:
    """Let newcomers arrive one by one, and answer each ping."""
    node, old, new = _full_bucket(subject, case)
    by_age = [contact.address for contact in old]
    pinged = []
    oldest = []
    for newcomer in new[:_PING_DRAWS]:
        pings = node.hear(newcomer.address, Ping(1, newcomer.id)).only(Ping)
        if pings:
            pinged.append(Text(node.name_of(pings[0].to)))
            oldest.append(Text(node.name_of(by_age[0])))
        _answer(node, old, pings)
        later = node.wait(STALE_S).only(Ping)
        _answer(node, old, later)
        node.wait(STALE_S)
        for ping in pings + later:
            by_age.sort(key=lambda address: address == ping.to)
    claim = "each later ping goes to the contact that is the oldest by then"
    finding = compare(
        claim, "for one newcomer after another, it pinged", pinged, oldest
    )
    return seen_in(node, only_if(pinged, "it pings no contact", deduction(finding)))


def _full_bucket(
    subject: Subject, case: Case
) -> tuple[OneNode, list[Contact], list[Contact]]:
    """Return a node with a full bucket, the bucket's contacts, and new candidates."""
    node = _new_node(subject, case, "Steady")
    own = node.ctx.me.id
    k = case["k"]
    nets = seeded(case.seed, "bucket").sample(range(1, 256), 255)
    contacts = [contact_at((net, 7)) for net in nets]
    # These all fall into the last bucket.
    far = [contact for contact in contacts if (contact.id ^ own) >> 31]
    old, new = far[:k], far[k : k + NEWCOMERS]
    meet(node, old)
    node.wait(STALE_S)
    node._peer_ids = {contact.address: contact.id for contact in (*old, *new)}
    node._begin_case()
    return node, old, new


def _answer(node: OneNode, peers: list[Contact], pings: list[Said]) -> None:
    ids = {peer.address: peer.id for peer in peers}
    for ping in pings:
        if ping.to in ids:
            node.hear(ping.to, Pong(ping.message.tid, ids[ping.to]))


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
@advice_needs(admits_honest_peers)
@also_visible("with k = 6", k=6)
def tries_disjoint_paths(subject: Subject, case: Case) -> Verdict:
    node = _new_node(subject, case, "Guarded", paths=DISJOINT)
    k = case["k"]
    rng = seeded(case.seed, "ways")
    peers = {peer.address: peer for peer in _table_contacts(node.ctx.me.id, k, rng)}
    meet(node, peers.values())
    node.take()
    node._peer_ids = {address: contact.id for address, contact in peers.items()}
    node._begin_case()
    key = rng.getrandbits(32)
    node.ask("read", key)
    asked, _ = _answer_finds(node, peers, ())
    by_distance = sorted(peers, key=lambda address: peers[address].id ^ key)
    skipped = set(by_distance[: len(set(asked))]).difference(asked)
    events = node.last_events()
    count = len(set(asked))
    measured = f"a read of an absent key asked {counted(count, 'peer')}"
    if count < DISJOINT * k and (way := node.ask("_way_for_check")):
        measured += f", and then `another_way` returned {way}"
    findings = (
        ask(
            "a path that found nothing is followed by another one",
            count > k,
            f"more than the {k} peers of the first path",
            measured,
            "`another_way` returns contacts that are not in `asked`",
            2.0,
        ),
        only_if(
            len(asked) > k,
            "it tries only one path",
            ask(
                f"none is asked twice, on {DISJOINT} paths at most",
                len(asked) == count <= DISJOINT * k,
                f"up to {DISJOINT * k} peers, once each",
                f"{measured}, in {counted(len(asked), 'request')}",
                "`another_way` leaves out the contacts in `asked`",
            ),
        ),
        builds_on(
            count > k,
            "it tries only one path",
            ask(
                f"and each path begins with {k} peers, if there are so many",
                count == DISJOINT * k,
                f"{DISJOINT * k} peers",
                measured,
                "`another_way` returns at least `self.config.k` of the other contacts",
            ),
        ),
        deduction(
            compare(
                "the paths begin with the closest contacts that are left",
                f"a read of {key:08x} skipped the closer contacts",
                hex_ids(peers[address] for address in skipped),
                [],
                "`another_way` returns its contacts by distance to the key",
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
    hint = "each path starts from the node's own contacts, not from a reply"
    finding = reads_finding(claim, attacks, hint)
    return reads_verdict([finding], case, worst(attacks, share_read))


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
        "without an attack, the defenses cost few extra messages",
        DEFENSE_BANDS.share(sent, baseline),
        DEFENSE_BANDS.says(baseline, "messages"),
        f"{sent:,} messages",
        "a ping needs a full bucket, and a new path needs a failed one",
    )
    reads = ask(
        "without an attack, reads succeed", share >= 0.95, "95%", f"{share:.0%}"
    )
    return verdict_on(runs[-1], [in_turn(reads, finding)])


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
    reason = "the first read skips closer contacts"
    return seen_in(node, only_if(is_first_right, reason, deduction(finding)))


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


MIN_SUCCESS_LOSSY = 0.8
"""Share of reads that must succeed under packet loss. The reference solution reached at
least 91 % of about two dozen reads with 15 % loss, over 30 seeds."""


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
    reads = sum(read_successes(run, town.value))
    reason = f"only {reads} of {READS} reads succeed, even without an attack"
    again = only_if(reads > READS / 2, reason, same_run(guarded, scenario, run))
    return Verdict((again,), case.seed, run.last_events())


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
        attacks,
        "a peer that timed out once may still be alive",
        MIN_SUCCESS_LOSSY,
    )
    return verdict_on(worst(attacks, share_read).run, [finding])
