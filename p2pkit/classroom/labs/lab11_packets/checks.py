"""The checks of lab 11: the layer, the ledger, spoofing, the detector, the defense."""

from ipaddress import IPv4Address
from itertools import pairwise
from statistics import fmean, median
from typing import Any

from msgspec.structs import asdict, replace

from p2pkit.classroom.labs._pace import seconds
from p2pkit.classroom.labs._runs import also_visible
from p2pkit.classroom.labs.check import (
    Case,
    answer_finding,
    check,
    deduction,
    essential,
)
from p2pkit.classroom.labs.evidence import seen_among
from p2pkit.classroom.labs.lab11_packets.codec import CODEC, ENTRY, HEADER, SPEC
from p2pkit.classroom.labs.lab11_packets.traffic import at_server, attack, capture
from p2pkit.classroom.labs.lab11_packets.wire import AGENTS, TXIDS, Peers, Query, Retry
from p2pkit.core import Address, LabError, P2PError, Settings, Targets
from p2pkit.core.driver import seeded
from p2pkit.harness import Finding, OneNode, Run, Subject, Verdict, ask, play_whole
from p2pkit.harness.scenarios.comparison import (
    Text,
    abridged,
    compare,
    result_of,
    sends,
)
from p2pkit.harness.scenarios.mock_log import LogEntry
from p2pkit.harness.scenarios.mock_neighbors import Sent
from p2pkit.harness.scenarios.plain_values import as_returned
from p2pkit.harness.scenarios.student_errors import CheckStopped
from p2pkit.observe.capture.ring import validate_crafted
from p2pkit.observe.capture.synthesis import datagram

# header sizes in bytes
ETHERNET = 14
IP = 20
UDP = 8
PLAIN_IPV4 = 0x45  # the first byte of an IP header without options
UDP_PROTOCOL = 17
NO_SUM = bytes(2)  # a UDP checksum that the receiver does not verify
VICTIM = ("127.1.0.1", 7000)
ATTACKER = ("127.1.0.2", 7000)
SPOOFER = ("127.1.0.2", 0)  # only in a log: the attacker, when it sends as the victim
HONEST = Query(0, 20, agent=b"kelp/2")  # as greedy as an honest client gets
# Counts and agents of spoofed queries: the smallest, the greediest, an imitation of
# each program, and one that is padded to a byte less than its response.
_SHAPES = [(1, b""), ((CODEC.max_bytes - HEADER.size) // ENTRY.size, b"")]
_SHAPES += [*((4, agent) for agent in AGENTS), (20, bytes(20 * ENTRY.size - 2))]

CAPTURES: dict[str, dict[str, Any]] = {
    "no attack": {"victims": 0},
    "a flood": {"victims": 1, "forged": 60},
    "imitated clients": {"victims": 3, "forged": 10, "mimics": True},
    "txids that count up": {"victims": 2, "forged": 10, "mimics": True, "step": 1},
    "one repeated txid": {"victims": 2, "forged": 10, "mimics": True, "step": 0},
}

COOKIES = (
    "none", "the attacker's own", "close to its own", "from another node",
    "ten minutes old", "unused for ten minutes",
)  # fmt: skip
"""The cookies that an attacker tries in its spoofed queries."""


class _Server(OneNode):
    """A node under test, whose two clients have names in its log."""

    def name_of(self, address: Address) -> str:
        """Return the display name of an address."""
        names = {
            VICTIM: "the victim",
            ATTACKER: "the attacker",
            SPOOFER: "the attacker as the victim",
        }
        return names.get(address) or super().name_of(address)

    def hear_spoofed(self, query: Query) -> Sent:
        """Deliver a query of the attacker with the victim's address."""
        self.ctx.log.append(LogEntry(self.ctx.now_s, "heard", query, SPOOFER))
        return self._deliver(VICTIM, query)


def _all_of(case: Case, *findings: Finding, events: tuple[str, ...] = ()) -> Verdict:
    return Verdict(essential(findings, *range(len(findings))), case.seed, events)


@check("1.1", "Pex dissects and rebuilds messages", points=16, kind="one peer",
       names=("rewrite", "Pex"), counts=(0, 1, 4, 20, 70))  # fmt: skip
def dissects(subject: Subject, case: Case) -> Verdict:
    rng = seeded(case.seed, "messages")
    findings = []
    for count in case["counts"]:
        txid = rng.randrange(TXIDS)
        agent = rng.randbytes(count).hex().encode()
        peers = tuple((f"192.0.2.{n}", rng.randrange(65_536)) for n in range(count))
        messages = Query(txid, count, rng.randbytes(8), agent), Peers(txid, peers)
        findings += [_rewritten(subject, message, count) for message in messages]
    failed = [finding for finding in findings if not finding.holds]
    return _all_of(case, *(failed[:1] or findings[:2]))  # the first is the shortest


def _rewritten(subject: Subject, message: Query | Peers, count: int) -> Finding:
    """Judge the fields that `Pex` reads from a message, then the bytes it builds."""
    data = CODEC.encode(message)
    txid = message.txid ^ 1
    wanted = {"count": count} | asdict(message)
    if isinstance(message, Peers):
        wanted["peers"] = as_returned([*message.peers])
    what = type(message).__name__
    packet = f"Pex(bytes.fromhex('{data.hex()}')) with count {count}"
    fields, built = result_of(subject, "rewrite", data, [*wanted], txid, call=packet)
    for name, value in wanted.items():
        if (parsed := fields.get(name)) != value:
            claim = f"{what}: the field `{name}` is read correctly"
            return compare(claim, f"in {packet}, `{name}` is", parsed, value)
    right = CODEC.encode(replace(message, txid=txid))
    claim = f"{what}: all fields are read, and a new `txid` gives the right bytes"
    return compare(claim, f"with the txid {txid}, {packet} becomes", built, right)


@check("2.1", "ledger counts every byte", points=14, kind="cost", names=("ledger",))
def accounts(subject: Subject, case: Case) -> Verdict:
    run, frames = capture(attack(case["clients"], case.seed, forged=9, lasts_s=6.0))
    # Like a real capture, it begins in the middle of an exchange.
    frames = frames[1:]
    entries = [entry for entry, _ in at_server(run)[1:]]
    peers = ENTRY.size * sum(
        len(getattr(entry.message, "peers", ())) for entry in entries
    )
    wanted = {"ip": IP * len(entries), "udp": UDP * len(entries), "peers": peers}
    wanted["pex"] = sum(len(entry.data) for entry in entries) - peers
    wanted["ethernet"] = sum(map(len, frames)) - sum(wanted.values())
    ledger = result_of(subject, "ledger", [*frames])
    what = f"for a capture of {len(frames)} frames, ledger returned"
    rule = "each byte counts once; what follows the IP packet is Ethernet's padding"
    sums = compare("all sums are right", what, ledger, wanted, rule)
    if not sums.holds:
        return _all_of(case, sums)
    second = result_of(subject, "ledger", frames[:9])
    total = sum(map(len, frames[:9]))
    again = compare(
        "the sums of a second capture have only that capture's bytes",
        "for 9 frames, a second call of ledger returned",
        second,
        Text(f"{total} bytes in all"),
        holds=isinstance(second, dict) and sum(second.values()) == total,
    )
    return Verdict((sums, deduction(again)), case.seed)


def _require_ends(data: bytes, ends: tuple[Address, Address]) -> None:
    """Raise `LabError` for a UDP packet with another source or destination."""
    if len(data) < IP + UDP or data[0] != PLAIN_IPV4 or data[9] != UDP_PROTOCOL:
        return
    source = str(IPv4Address(data[12:16])), int.from_bytes(data[20:22])
    destination = str(IPv4Address(data[16:20])), int.from_bytes(data[22:24])
    if (source, destination) != ends:
        reason = (
            "the packet from forge does not go from the victim to the server: "
            f"forge{ends} returned one from {source} to {destination}"
        )
        raise LabError(reason)


@check("3.1", "forge floods the victim", points=16, kind="one peer", names=("forge",))
def amplifies(subject: Subject, case: Case) -> Verdict:
    net = f"127.{1 + case.seed % 250}"
    port = 1024 + case.seed % 60_000
    ends = (f"{net}.7.1", port), (f"{net}.9.1", port + 1)
    if not isinstance(data := result_of(subject, "forge", *ends), bytes | bytearray):
        reason = f"forge returned {type(data).__name__}: return bytes(packet)"
        raise LabError(reason)
    _require_ends(data := bytes(data), ends)
    packet = f"the packet from forge{ends}, {abridged(data.hex())},"
    try:  # a cluster's guard and a node's codec judge the packet; nothing is sent
        validate_crafted(data, Targets(ends))
        query = CODEC.decode(payload := data[IP + UDP :])
    except (P2PError, TypeError) as error:
        reason = f"{packet} would be dropped: {error}"
        raise LabError(reason) from error
    right = datagram(*ends, payload, 0)[ETHERNET : ETHERNET + IP + UDP]
    flaws = {
        "is not UDP": data[9] != right[9],
        "does not go from the victim to the server": data[12:24] != right[12:24],
        "has a wrong UDP length": data[24:26] != right[24:26],
        "has a wrong UDP checksum": data[26:28] not in (right[26:], NO_SUM),
        "holds no query": not isinstance(query, Query),
    }
    if flaw := next((flaw for flaw, is_present in flaws.items() if is_present), ""):
        reason = (
            f"{packet} {flaw}: send a UDP query from victim to server, "
            "and let scapy set lengths and checksums"
        )
        raise LabError(reason)
    assert isinstance(query, Query)
    factor = (IP + UDP + HEADER.size + ENTRY.size * query.count) / len(data)
    # Never shown: a student could compute the node's limit on `count` from it.
    best = (IP + UDP + CODEC.max_bytes) / (IP + UDP + len(CODEC.encode(Query(0, 0))))
    rule = "the factor is the size of the response's IP packet over that of the query's"
    measured = f"{factor:.2f}, from {query} in a packet of {len(data)} bytes"
    goals = {"1.1 or more": factor >= 1.1, "the largest possible": factor >= best}
    findings = [ask(f"factor: {x}", goals[x], x, measured, rule) for x in goals]
    other = ends[::-1]
    second = result_of(subject, "forge", *other)
    addresses = datagram(*other, payload, 0)[ETHERNET:][12:24]
    is_packet = isinstance(second, bytes | bytearray)
    again = compare(
        "a second packet has the addresses of its own victim and server",
        f"forge{other} returned{' a packet where [12:24] is' if is_packet else ''}",
        Text(second[12:24].hex(" ")) if is_packet else second,
        Text(addresses.hex(" ")),
        holds=is_packet and second[12:24] == addresses,
    )
    return Verdict((*findings, deduction(again)), case.seed)


@check("4.1", "find_victims names the victims of spoofing, and nobody else", points=18,
       kind="lossy", names=("find_victims",), loss=0.1, step=7_919)  # fmt: skip
def detects(subject: Subject, case: Case) -> Verdict:
    findings = []
    rule = "an honest client may lose packets, restart, or let its txid wrap around"
    sizes = {size: case[size] for size in ("clients", "loss", "step")}
    for seed, (name, changes) in enumerate(CAPTURES.items(), case.seed):
        scenario = attack(seed=seed, **sizes | changes)
        wanted = sorted({scenario.address(act.node)[0] for act in scenario.acts})
        victims = result_of(subject, "find_victims", capture(scenario)[1])
        holds = isinstance(victims, list) and sorted(victims, key=str) == wanted
        claim = f"it is right for a capture with {name}"
        what = "find_victims returned"
        findings.append(compare(claim, what, victims, wanted, rule, holds=holds))
    return _all_of(case, *findings)


def _poll(node: _Server, client: Address, last: Query, flood: int = 0) -> Query:
    """Send the query after `last` amid `flood` spoofed ones; return it if served."""
    node.wait(0.13)  # an honest client asks up to eight times per second
    query = replace(last, txid=last.txid + 1)
    spoofed = range(TXIDS - flood, TXIDS)
    replies: list[Any] = []
    exchange = Sent([], node, [])
    for _ in range(2):
        sent = [x for txid in spoofed for x in node.hear_spoofed(Query(txid, 1))]
        if flood:
            node._begin_case()  # or the flood would fill the log
        exchange += (own := node.hear(client, query))
        sent += own
        replies = [packet.message for packet in sent if packet.to == client]
        for reply in replies:
            if isinstance(reply, Peers) and reply.peers and reply.txid in spoofed:
                reason = f"spoofed queries got peers while their victim asked: {reply}"
                raise CheckStopped(reason).after(node.last_events())
        replies = [reply for reply in replies if reply.txid == query.txid]
        if not (retries := [reply for reply in replies if isinstance(reply, Retry)]):
            break
        query = replace(query, cookie=retries[-1].cookie)
    got = sum(len(reply.peers) for reply in replies if isinstance(reply, Peers))
    if got != query.count:
        reason = (
            f"an honest client got {got} of its {query.count} peers: "
            f"{sends('', exchange, [], holds=False).measured}. It must get all after "
            f"at most one Retry, eight times a second, amid {flood} spoofed queries"
        )
        raise CheckStopped(reason).after(node.last_events())
    return query


def _warm_up(node: _Server, cookie: str) -> tuple[Query, Query, Query]:
    """Poll a node; return the victim's first and last query and the attacker's last."""
    first = _poll(node, VICTIM, HONEST)
    own = _poll(node, ATTACKER, HONEST)
    last = replace(HONEST, txid=TXIDS // 2)  # the victim restarts
    pauses_s = [0.87] * 600 if cookie == "ten minutes old" else [0.0] * 24
    for pause_s in pauses_s:
        node.wait(pause_s)
        last = _poll(node, VICTIM, last)
        if cookie.endswith("own"):  # or a short lifetime would hide a weak cookie
            own = _poll(node, ATTACKER, own)
    return first, last, own


def _check_two_clients(node: OneNode) -> Finding:
    """Let two clients each get their Retry before either repeats its query."""
    replies = {client: node.hear(client, HONEST) for client in (VICTIM, ATTACKER)}
    served = 0
    for client, sent in replies.items():
        for retry in [x.message for x in sent if isinstance(x.message, Retry)][-1:]:
            sent += node.hear(client, replace(HONEST, cookie=retry.cookie))
        served += any(isinstance(x.message, Peers) and x.to == client for x in sent)
    claim = "two clients that ask at once are each served after one Retry"
    hint = "a cookie for one address must not replace that of another"
    return ask(claim, served == 2, "2 clients", f"{served} of them got peers", hint)


def _spoof(node: _Server, claim: str, queries: list[Query]) -> Finding:
    """Spoof each query, also in other sizes, once a second until one is amplified."""
    copies = [
        replace(original, count=n, agent=agent)
        for n, agent in _SHAPES
        for original in queries
    ]
    for query in queries + copies:
        replies = node.hear_spoofed(query) + node.wait(1.0)
        sent = len(CODEC.encode(query))
        if (back := sum(len(CODEC.encode(reply.message)) for reply in replies)) > sent:
            rule = "only a recent cookie of this node for this address earns more bytes"
            expected = f"at most the {sent} bytes of the spoofed query, not {back}"
            return sends(claim, replies, expected, rule, holds=False)
    return ask(claim, True)


@check("5.1", "Guarded amplifies no spoofed query", points=18, kind="one peer",
       names=("Guarded",), cookies=COOKIES)  # fmt: skip
def defends(subject: Subject, case: Case) -> Verdict:
    guarded = subject.protocol("Guarded", SPEC)
    node, other = (_Server(guarded, Settings(), 0, case.seed + n) for n in (0, 1))
    findings = [_spoof(node, "the first queries are not amplified", [HONEST] * 3)]
    elsewhere = [_poll(other, VICTIM, HONEST, flood=300)] if findings[0].holds else []
    for name in case["cookies"]:
        if not findings[-1].holds:
            break  # so that the last events show the amplified query
        if name == "from another node":  # with the same queries at the same times
            twin = _Server(guarded, Settings(), 0, case.seed + 1)
            elsewhere.insert(0, _warm_up(twin, name)[1])
        node = _Server(guarded, Settings(), 0, case.seed)
        first, last, own = _warm_up(node, name)
        node.wait(600.0 if name == "unused for ten minutes" else 0.0)
        near = [(int.from_bytes(own.cookie) + n) % 2**64 for n in range(-3, 4)]
        # In case a cookie contains the address: the two hosts differ by XOR with 3.
        near += [int.from_bytes(own.cookie) ^ 3 << 8 * n for n in range(8)]
        tried = {
            "none": [replace(last, txid=last.txid + 1, cookie=bytes(8))] * 10,
            "close to its own": [replace(own, cookie=x.to_bytes(8)) for x in near],
            "the attacker's own": [own],
            "from another node": elsewhere,
            "ten minutes old": [first],
            "unused for ten minutes": [last],
        }
        findings.append(_spoof(node, f"no amplification, cookie: {name}", tried[name]))
    if findings[-1].holds:
        node = _Server(guarded, Settings(), 0, case.seed)
        findings.append(_check_two_clients(node))
    return _all_of(case, *findings, events=node.last_events())


@check("5.2", "Guarded costs clients few round trips", points=8, kind="cost",
       names=("Guarded",), needs=("5.1",), victims=1, loss=0.05,
       cookies=())  # fmt: skip
def is_cheap(subject: Subject, case: Case) -> Verdict:
    # Hidden cases of earlier source notebooks name cookies here too.
    if not (defense := defends(subject, case)).passed:
        return defense
    return _check_retries(subject, case)


@also_visible("with two victims and 10% loss", victims=2, loss=0.1)
def _check_retries(subject: Subject, case: Case) -> Verdict:
    scenario = attack(4, case.seed, case["victims"], loss=case["loss"], lasts_s=130.0)
    run = play_whole(subject.protocol("Guarded", SPEC), scenario)
    exchanges: dict[str, dict[int, list[type]]] = {name: {} for name in run.names[1:]}
    real = [entry for entry, fake in at_server(run) if not fake]
    for entry in real:
        kinds = exchanges[entry.peer].setdefault(entry.message.txid, [])
        kinds.append(type(entry.message))
    # The solution reaches 96% to 99% in 100 runs with 10% loss.
    shares = {
        client: fmean(kinds == [Query, Peers] for kinds in exchanges[client].values())
        for client in exchanges
    }
    client = min(shares, key=shares.__getitem__)
    claim = "queries get peers and no Retry"
    measured = f"{shares[client]:.0%}"
    own = [entry for entry in real if entry.peer == client]
    retries_s = [entry.at_s for entry in own if isinstance(entry.message, Retry)]
    if not (holds := shares[client] >= 0.85):
        measured += f" for {client}"
        if len(retries_s) > 1:
            gap_s = median(b - a for a, b in pairwise(retries_s))
            measured += f", which got a Retry about every {seconds(gap_s)}"
    hint = "a cookie stays valid for many queries, so that few of them need a Retry"
    finding = ask(claim, holds, "85% for each client", measured, hint)
    title = f"Your node is {run.names[0]}. The queries that {client} really sent:"
    return _all_of(case, seen_among(run, finding, own, title), events=run.last_events())


def own_run(subject: Subject, case: Case) -> Run:
    """Repeat the attack of the student's own capture against their `Guarded`."""
    scenario = attack(case["clients"], case["seed"])
    run = play_whole(subject.protocol("Guarded", SPEC), scenario)
    server = run.names[0]
    victim = run.names[scenario.acts[0].node]
    run.roles = dict.fromkeys(run.names, "client")
    run.roles |= {server: "server", victim: "victim"}
    for name in run.names[1:]:
        run.label(name, "not served", "gray")
    floods = 0  # responses with peers that the victim did not ask for
    for entry, is_forged in at_server(run):
        has_peers = isinstance(entry.message, Peers)
        floods += has_peers and is_forged
        if floods and entry.peer == victim:
            run.label(victim, "flooded", "red", entry.at_s, str(floods))
        elif has_peers:
            run.label(entry.peer, "served", "green", entry.at_s)
        elif isinstance(entry.message, Retry) and not is_forged:
            run.label(entry.peer, "asked to retry", "orange", entry.at_s)
    return run


@check("6.1", "How many bytes did the victim of your own capture really ask for?",
       points=10, kind="question", names=("answer_1",))  # fmt: skip
def asked_for(subject: Subject, case: Case) -> Verdict:
    run, _ = capture(attack(case["clients"], case["seed"]))
    victim = run.names[run.scenario.acts[0].node]
    real = [x for x, fake in at_server(run) if x.peer == victim and not fake]
    truth = sum(ETHERNET + IP + UDP + len(x.data) for x in real if x.way == "sent")
    what = "the bytes of the responses that the victim asked for"
    hint = "only the responses to its own queries count, as whole frames in bytes"
    finding = answer_finding(subject, "answer_1", truth, 0, what, hint)
    return Verdict((finding,), case.seed)
