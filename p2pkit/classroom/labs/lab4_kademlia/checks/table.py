"""Checks 1.1, 2.1 and 2.2: XOR distance, k-buckets, and the closest contacts."""

from p2pkit.classroom.labs._advice import (
    advice_needs,
    builds_on,
    first_advice_only,
    only_if,
)
from p2pkit.classroom.labs._deadlines import REACTION_S, deductions, next_sent
from p2pkit.classroom.labs._pace import at_pace, excused, timed, times_of, watch_until
from p2pkit.classroom.labs._runs import also_visible
from p2pkit.classroom.labs.check import ROUNDING, Case, check, deduction, essential
from p2pkit.classroom.labs.evidence import seen_in
from p2pkit.classroom.labs.lab4_kademlia.checks.harness import (
    BUCKET,
    PAIRS,
    TABLE_DEPS,
    Harness,
    reply_ids,
    text,
)
from p2pkit.classroom.labs.lab4_kademlia.wire import (
    BITS,
    SPEC,
    FindNode,
    Nodes,
    Ping,
    config_of,
)
from p2pkit.core import Contact
from p2pkit.core.driver import seeded
from p2pkit.harness import Finding, Said, Subject, Verdict, ask, listed
from p2pkit.harness.scenarios.comparison import Text, compare, returns, sends

REPLY_SHARE = 0.8  # when the latest reply comes, as a share of the timeout
TIMEOUT_RULE = "await each ping with the default timeout of `self.ask`"


@check(
    "1.1", "distance and bucket_number measure by XOR", points=4, kind="one peer",
    names=("distance", "bucket_number"),
)  # fmt: skip
def uses_xor_metric(subject: Subject, case: Case) -> Verdict:
    rng = seeded(case.seed, "pairs")
    pairs = [(rng.getrandbits(BITS), rng.getrandbits(BITS)) for _ in range(PAIRS)]
    pairs += [(a, a ^ (1 << i)) for i, (a, _) in enumerate(pairs[:BITS])]
    pairs += [(a, a ^ ((2 << i) - 1)) for i, (a, _) in enumerate(pairs[:BITS])]
    distances = [(a, b, a ^ b) for a, b in dict.fromkeys(pairs)]
    findings = (
        returns("`distance` is XOR, read as a number", subject, "distance", distances),
        returns(
            "`bucket_number` is i for distances from 2**i up to 2**(i+1) - 1",
            subject,
            "bucket_number",
            [(a, b, distance.bit_length() - 1) for a, b, distance in distances],
            "it is the position of the highest bit in which the ids differ, from 0",
        ),
    )
    return Verdict(essential(findings, 0), case.seed)


@check(
    "2.1", "a k-bucket keeps its oldest contact while that responds", points=10,
    kind="one peer", names=TABLE_DEPS,
)  # fmt: skip
@advice_needs(uses_xor_metric)
@also_visible("with a k of 4", k=4)
def keeps_live_contacts(subject: Subject, case: Case) -> Verdict:
    harness = Harness(subject.protocol("Table", SPEC), case)
    k = case["k"]
    first = [harness.new_contact(BUCKET) for _ in range(k)]
    sent = [packet for contact in first for packet in harness.ping_from(contact)]
    order = [contact.id for contact in first]
    claim = "new contacts are appended, without a message"
    findings = [_check_order(claim, harness, order, sent, 1.0)]
    harness.node._begin_case()
    sent = harness.ping_from(first[0])
    order = [*order[1:], order[0]]
    claim = "a contact that is seen again moves to the end"
    findings.append(_check_order(claim, harness, order, sent, 2.0))
    pace = _time_ping(subject, case)
    findings = first_advice_only(
        [*findings, *_check_full_bucket(harness, k, order, pace)]
    )
    other = harness.new_contact(3)
    harness.node._begin_case()
    harness.ping_from(other)
    claim = "a contact is in its own bucket"
    what = f"after a Ping from {text(other.id)}, bucket 3 is"
    rule = "the distance between your id and the peer's decides the bucket"
    findings.append(harness.expect(claim, what, harness.bucket(3), [other.id], rule))
    findings.append(deduction(pace))
    if pace.holds:  # these wait for the timeouts, and earn nothing themselves
        findings += [_check_lost_ping(subject, case), _check_evictions(subject, case)]
        findings.append(_check_later_evictions(subject, case))
    if all(finding.holds for finding in findings):  # or it would repeat a failure
        findings.append(_check_different_contacts(subject, case))
    if all(finding.holds for finding in findings):
        findings += deductions(_check_ping_times, subject, case)
    return Verdict(essential(findings, 3), case.seed, harness.node.last_events())


def _with_full_bucket(subject: Subject, case: Case) -> Harness:
    harness = Harness(subject.protocol("Table", SPEC), case)
    for _ in range(case["k"]):
        harness.ping_from(harness.new_contact(BUCKET))
    harness.node._begin_case()
    return harness


def _time_ping(subject: Subject, case: Case) -> Finding:
    """Time the retransmission of an unanswered ping, however late it comes."""
    harness = _with_full_bucket(subject, case)
    node = harness.node
    answer_s = config_of(case).answer_s
    earlier = len(times_of(node, Ping))
    is_pinged = len(harness.ping_from(harness.new_contact(BUCKET))) == 1
    if is_pinged:
        watch_until(node, lambda: times_of(node, Ping)[earlier + 1 :], answer_s)
    retries_s = times_of(node, Ping)[earlier + 1 :]
    waited_s = retries_s[0] if is_pinged and retries_s else answer_s
    finding = timed(
        "a ping waits for one timeout before it is retransmitted",
        REPLY_SHARE * answer_s < waited_s <= answer_s + REACTION_S + ROUNDING,
        "it waited {} for a reply",
        waited_s,
        answer_s,
        TIMEOUT_RULE,
        2.0,
    )
    return seen_in(node, finding)


def _check_evictions(subject: Subject, case: Case) -> Finding:
    """Let three newcomers arrive while the ping of one dead contact is pending."""
    harness = _with_full_bucket(subject, case)
    held = harness.bucket()
    old = [contact for contact in harness.contacts.values() if contact.id in held]
    sent = []
    for _ in range(3):
        sent += harness.ping_from(harness.new_contact(BUCKET))
    sent += harness.node.wait(5.0)
    pinged = {ping.to for ping in sent}
    unpinged = {contact.id for contact in old if contact.address not in pinged}
    lost = sorted(unpinged.difference(harness.bucket()))
    finding = ask(
        "several newcomers at once evict no contact that was not pinged",
        not lost,
        "only a contact that missed its pings is evicted",
        f"evicted without a ping: {text(lost)}",
        "only the contact that was pinged is evicted, if it is still in the bucket",
        4.0,
    )
    return seen_in(harness.node, deduction(finding))


def _check_later_evictions(subject: Subject, case: Case) -> Finding:
    """Replace a dead contact, then another, and then one in each of two buckets."""
    harness = _with_full_bucket(subject, case)
    for _ in range(case["k"]):
        harness.ping_from(harness.new_contact(BUCKET + 1))
    harness.node._begin_case()
    admitted: dict[int, bool] = {}
    for numbers in [BUCKET], [BUCKET], [BUCKET, BUCKET + 1]:
        newcomers = {number: harness.new_contact(number) for number in numbers}
        for newcomer in newcomers.values():
            harness.ping_from(newcomer)
        harness.node.wait(2.0)
        admitted |= {
            new.id: new.id in harness.bucket(n) for n, new in newcomers.items()
        }
    entered = [node_id for node_id in admitted if admitted[node_id]]
    is_first_right = next(iter(admitted.values()))  # or another finding reports it
    finding = harness.expect(
        "later newcomers replace dead contacts too, also in two buckets at once",
        "no ping was answered, and the newcomers that entered were",
        entered,
        list(admitted) if is_first_right else entered,
        "each newcomer has its own pings and its own outcome",
        3.0,
    )
    return deduction(finding)


def _check_different_contacts(subject: Subject, case: Case) -> Finding:
    """Let a contact write twice to a bucket with room, and then to a full one."""
    harness = Harness(subject.protocol("Table", SPEC), case)
    first, second = (harness.new_contact(BUCKET) for _ in range(2))
    for contact in first, second, first:
        harness.ping_from(contact)
    is_right = harness.bucket() == [second.id, first.id]
    expected = f"{text([second.id, first.id])} in a bucket with room"
    hint = "a known contact moves to the end, whether the bucket is full or not"
    # The handouts without `make_room` did not ask for what follows.
    if is_right and harness.node.ask("_has_make_room"):
        harness = _with_full_bucket(subject, case)
        oldest, *_ = harness.contacts.values()
        newcomer = harness.new_contact(BUCKET)
        for contact in newcomer, oldest, newcomer:  # so two contacts are pinged for it
            harness.ping_from(contact)
        harness.node.wait(2.0)
        is_right = harness.bucket().count(newcomer.id) <= 1
        expected = f"{text(newcomer.id)} once, although it wrote twice to a full bucket"
        hint = "a new peer may enter the bucket while `make_room` waits"
    finding = ask(
        "a contact that writes twice is in its bucket once",
        is_right,
        expected,
        f"the bucket is {text(harness.bucket())}",
        hint,
        2.0,
    )
    return seen_in(harness.node, deduction(finding))


def _check_lost_ping(subject: Subject, case: Case) -> Finding:
    """Check that a ping is retransmitted; another finding checks the first one."""
    harness = _with_full_bucket(subject, case)
    first = harness.ping_from(harness.new_contact(BUCKET))
    later = harness.node.wait(4 * config_of(case).answer_s)
    pings = [packet for packet in first if isinstance(packet.message, Ping)]
    finding = sends(
        "a ping that times out is retransmitted, once",
        later,
        "one more Ping to the same contact",
        "one lost packet must not evict a live contact: ask again after a timeout",
        2.0,
        holds=[packet.to for packet in later] == [ping.to for ping in pings]
        or not pings,
    )
    return deduction(finding)


def _check_ping_times(subject: Subject, case: Case) -> list[Finding]:
    """Let an old contact answer its first ping, another its second, a third neither."""
    harness = _with_full_bucket(subject, case)
    answer_s = config_of(case).answer_s
    for lost in range(2):
        finding = _check_answered_ping(harness, lost, answer_s)
        if not finding.holds:
            return [seen_in(harness.node, finding)]
    harness.node._begin_case()
    oldest_id = harness.bucket()[0]
    harness.ping_from(harness.new_contact(BUCKET))
    latest_s = 2 * (answer_s + REACTION_S)
    harness.node.wait(latest_s + ROUNDING)
    finding = ask(
        "a silent contact is evicted at its second timeout",
        oldest_id not in harness.bucket(),
        f"no {text(oldest_id)} after {latest_s:g} s",
        f"the bucket is {text(harness.bucket())}",
        "wait for the two timeouts of `self.ask`, and for nothing else",
        2.0,
    )
    return [seen_in(harness.node, finding)]


def _check_answered_ping(harness: Harness, lost: int, answer_s: float) -> Finding:
    """Lose `lost` pings of the oldest contact, and answer the next just in time."""
    node = harness.node
    node._begin_case()
    oldest_id, *others = harness.bucket()
    pings = harness.ping_from(harness.new_contact(BUCKET))
    for _ in range(lost):
        pings = next_sent(node, Ping, answer_s + REACTION_S)
    if not pings:
        return ask(
            "a ping is retransmitted when it times out",
            False,
            f"a second ping after {answer_s:g} s",
            f"none within {answer_s + REACTION_S:g} s",
            TIMEOUT_RULE,
            2.0,
        )
    extra = node.wait(pings[-1].at_s + REPLY_SHARE * answer_s - node.ctx.now_s)
    extra += harness.pong(pings, harness.contacts[oldest_id])
    extra += node.wait(4 * answer_s)
    reply = f"a reply to the {'second' if lost else 'first'} ping"
    if extra:
        return sends(f"{reply} ends the pings", extra, [], weight=2.0)
    claim = f"{reply} keeps the contact"
    return _check_order(claim, harness, [*others, oldest_id], [], 2.0)


def _check_full_bucket(
    harness: Harness, k: int, order: list[int], pace: Finding
) -> list[Finding]:
    """Check how a full bucket handles a new contact."""
    oldest = harness.contacts[order[0]]
    harness.node._begin_case()
    sent = harness.ping_from(harness.new_contact(BUCKET))
    pinged = [packet.to for packet in sent if isinstance(packet.message, Ping)]
    claim = "a full bucket pings only its least recently seen contact"
    rule = "at `self.config.k` contacts, the first is pinged, and stays meanwhile"
    others = listed(sent, harness.node) if sent else "nothing"
    pings = ask(
        claim,
        pinged == [oldest.address] and len(sent) == 1,
        f"one Ping to {text(oldest.id)}",
        f"given a Ping from a newcomer, it sent {others} besides the Pong",
        rule,
        2.0,
    )
    what = "while the ping is pending, the bucket is"
    waits = harness.expect(claim, what, harness.bucket(), order, rule, 2.0)
    findings = [waits if pings.holds else seen_in(harness.node, pings)]
    harness.pong(sent, oldest)
    order = [*order[1:], order[0]]
    claim = "if it answers it stays, and the new node is forgotten"
    stays = _check_order(claim, harness, order, [], 2.0)
    findings.append(only_if(pinged, "it sent no Ping that could be answered", stays))
    fresh = harness.new_contact(BUCKET)
    harness.node._begin_case()
    harness.ping_from(fresh)
    claim = "no contact is evicted before the ping times out"
    rule = "the bucket changes when the ping has ended; a new contact goes to the end"
    what = f"right after a Ping from {text(fresh.id)}, the bucket is"
    early = harness.expect(claim, what, harness.bucket(), order, rule, 2.0)
    harness.node.wait(5.0)
    what = f"5 s after a Ping from {text(fresh.id)}, with no Pong, the bucket is"
    claim = "after the timeout, the new contact takes the place of the silent one"
    replaced = [*order[1:], fresh.id]
    late = harness.expect(claim, what, harness.bucket(), replaced, rule, 2.0)
    findings.append(excused(pace, late) if early.holds else early)
    harness.node._begin_case()
    for _ in range(3):
        harness.ping_from(harness.new_contact(BUCKET))
    harness.node.wait(5.0)
    now = harness.bucket()
    finding = ask(
        "several newcomers at once do not overfill it",
        len(now) == k == len(set(now)),
        f"{k} different contacts",
        f"the bucket is {text(now)}, with {len(set(now))} different contacts",
        "a newcomer enters only in place of a contact that was still in the bucket",
    )
    finding = builds_on(len(now) >= k, f"its bucket has only {text(now)}", finding)
    if finding.holds and not late.holds:  # no ping may have ended yet
        finding = at_pace(pace, finding)
    return [*findings, seen_in(harness.node, finding)]


def _check_order(
    claim: str, harness: Harness, order: list[int], sent: list[Said], weight: float
) -> Finding:
    rule = "`heard` keeps the contacts of a bucket in order, least recently seen first"
    finding = harness.expect(
        claim, f"bucket {BUCKET} is", harness.bucket(), order, rule, weight
    )
    if finding.holds and sent:
        measured = f"it also sent {listed(sent, harness.node)}"
        finding = ask(claim, False, "no message but a Pong", measured, weight=weight)
    return seen_in(harness.node, finding)


_TABLE_NOT_FILLED = "the buckets do not hold the contacts that wrote: pass 2.1 first"


@check(
    "2.2", "Table returns the closest contacts of the whole routing table", points=6,
    kind="one peer", names=TABLE_DEPS,
)  # fmt: skip
@advice_needs(uses_xor_metric)
@also_visible("with a k of 4", k=4)
def returns_closest(subject: Subject, case: Case) -> Verdict:
    harness = Harness(subject.protocol("Table", SPEC), case)
    k = case["k"]
    few = [harness.new_contact(bucket) for bucket in (31, 30)]
    for contact in few:
        harness.ping_from(contact)
    asked = few[0]
    claim = "a routing table with fewer than k contacts returns them all"
    both = sorted((contact.id for contact in few), key=harness.id.__xor__)
    sparse = _check_reply(harness, claim, FindNode(5, asked, harness.id), both)
    is_filled = sparse.holds or len(harness.held()) == len(few)
    sparse = only_if(is_filled, _TABLE_NOT_FILLED, sparse)
    for bucket in range(31, 8, -1):
        for _ in range(3):
            harness.ping_from(harness.new_contact(bucket))
    replies = _check_replies(harness, asked, k)
    findings = [sparse, only_if(harness.held(), _TABLE_NOT_FILLED, replies)]
    if findings[1].holds:
        findings.append(_check_counts(harness, k))
    return Verdict(essential(findings, 1), case.seed, harness.node.last_events())


def _check_reply(
    harness: Harness,
    claim: str,
    request: FindNode,
    right: list[int],
    weight: float = 1.0,
) -> Finding:
    sent = harness.node.hear(request.me.address, request)
    rule = "the contacts of all buckets are ranked by rising distance to the target"
    if len(sent) != 1 or not sent.only(Nodes):
        return sends(
            claim, sent, f"Nodes with {text(right)}", rule, weight, holds=False
        )
    what = f"its reply to a FindNode for {text(request.target)} names"
    return harness.expect(claim, what, reply_ids(sent), right, rule, weight)


def _check_replies(harness: Harness, asker: Contact, k: int) -> Finding:
    """Check the replies for several targets; stop at the first wrong one."""
    held = harness.held()
    targets = [harness.rng.getrandbits(BITS) for _ in range(20)]
    claim = f"the {k} closest of all buckets are named, the closest first"
    for target in *targets, harness.id, harness.id ^ (1 << 31), *held[:1]:
        harness.node._begin_case()
        right = sorted(held, key=target.__xor__)[:k]
        finding = _check_reply(harness, claim, FindNode(6, asker, target), right, 3.0)
        if not held or not finding.holds:
            return finding
    return ask(claim, True, weight=3.0)


def _check_counts(harness: Harness, k: int) -> Finding:
    """Call `closest` for fewer than k contacts, for more, and for more than it has."""
    target = harness.rng.getrandbits(BITS)
    held = sorted(harness.held(), key=target.__xor__)
    claim = "closest returns as many contacts as its caller asks for"
    for wanted in 1, 2 * k, len(held) + 1:
        ids = harness.node.ask("_closest_ids", target, wanted)
        finding = compare(
            claim,
            f"closest({target:#x}, {wanted}) returned",
            [Text(text(node_id)) for node_id in ids],
            [Text(text(node_id)) for node_id in held[:wanted]],
            "`count` may differ from k, and may exceed the size of the table",
            2.0,
            holds=ids == held[:wanted],
        )
        if not finding.holds:
            return finding
    return deduction(ask(claim, True))
