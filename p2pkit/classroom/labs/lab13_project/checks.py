"""The checks of the term project, stage by stage."""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial, wraps
from itertools import product
from typing import Any

from msgspec.structs import replace

from p2pkit.classroom.labs._advice import builds_on
from p2pkit.classroom.labs._runs import also_visible, verdict_on
from p2pkit.classroom.labs.check import (
    NOT_TESTED,
    Case,
    Judge,
    check,
    deduction,
    essential,
    together,
)
from p2pkit.classroom.labs.lab13_project.attacks import ATTACKS, INVALID
from p2pkit.classroom.labs.lab13_project.findings import (
    Fault,
    explained,
    missed_peers,
    on_command,
    on_lookups,
    on_test,
    with_causes,
    with_exchanges,
)
from p2pkit.classroom.labs.lab13_project.log import Command
from p2pkit.classroom.labs.lab13_project.testbed import (
    K,
    Testbed,
    get_token,
    key_of,
    parse,
    program_port,
    where,
)
from p2pkit.core import LabError, RequestTimeout, format_address
from p2pkit.core.driver import seeded
from p2pkit.core.libraries import bencode
from p2pkit.core.value_text import counted
from p2pkit.harness import Bands, Finding, Run, Subject, Verdict, apart, ask
from p2pkit.harness.conformance.kademlia import KRPC, OUR_ID, KrpcPeer
from p2pkit.harness.conformance.rules import Deviation
from p2pkit.harness.scenarios.comparison import abridged, mismatch, returns
from p2pkit.harness.scenarios.findings import in_turn
from p2pkit.harness.scenarios.message_journal import Entry
from p2pkit.protocols.kademlia import krpc
from p2pkit.protocols.kademlia.messages import GetPeers, Ping

NAMES = ("Node", "Hosted", "bencode", "bdecode")
stage = partial(check, names=NAMES, kind="simulated", needs=("2.1",))
routing = partial(stage, needs=("3.1",))
hardening = partial(stage, kind="lossy", needs=("6.2",))


def _also_simulated(what: str, **given: Any) -> Callable[[Judge], Judge]:
    """Apply `also_visible`, but not to a program: it takes minutes and has no grade."""

    def decorate(judge: Judge) -> Judge:
        both = also_visible(what, **given)(judge)

        @wraps(judge)
        def either(subject: Subject, case: Case) -> Verdict:
            is_program = program_port(subject) is not None
            return judge(subject, case) if is_program else both(subject, case)

        return either

    return decorate


def _verdict(bed: Testbed, findings: Sequence[Finding], *required: int) -> Verdict:
    return verdict_on(bed.run, with_causes(essential(findings, *required)))


def _conform(bed: Testbed, *words: str) -> list[Finding]:
    """For each phrase, apply the first `conform` rule whose claim contains it."""
    rules = (next(rule for rule in KRPC if word in rule.claim) for word in words)
    return [on_test(bed, rule.claim, rule.ask, bed.client()) for rule in rules]


def _differs(what: str, addresses: list[str], nodes: Iterable[Any]) -> str:
    """Describe how a result differs from the addresses of some nodes, in any order."""
    faults = mismatch(addresses, map(where, nodes))
    return faults and f"{what} gave {counted(len(addresses), 'result')}; {faults}"


def _wrong_result(command: Command, nodes: Iterable[Any]) -> str:
    """Describe how the result of a command differs from the addresses of some nodes."""
    if command.result is None:
        return command.outcome
    return _differs(str(command), command.result, nodes)


def _check_ping(claim: str, bed: Testbed, peer: Any, responds: bool = True) -> Finding:
    ping = bed.command("ping", peer)
    expected = [where(peer)] if responds else []
    holds = ping.result == expected
    # A line without the number may mean that it has given up.
    needs_result = responds or bool(ping.printed)
    return on_command(
        bed, claim, holds, expected, ping, where(peer), needs_result=needs_result
    )


def _check_ended(bed: Testbed, claim: str, commands: list[Command]) -> Finding:
    """Require that each command prints its number, and no more."""
    wrong = next((command for command in commands if command.result != []), None)
    if wrong is None:
        return ask(claim, True)
    expected = f"the line '{wrong.number}'"
    return on_command(bed, claim, False, expected, wrong, needs_result=False)


def _check_found(
    bed: Testbed, misses: list[Fault], total: int, share: float
) -> Finding:
    return on_lookups(bed, "`get_peers` gives the announced peer", misses, total, share)


def _contacts(
    client: KrpcPeer, key: int, method: bytes = b"find_node", **more: bytes
) -> list[str] | None:
    """Return the addresses that a response names; None if it has no valid `nodes`."""
    argument = "target" if method == b"find_node" else "info_hash"
    arguments = {argument: key.to_bytes(20), **more}
    reply = parse(bencode(client.ask(method, b"", **arguments)))
    nodes = getattr(reply, "nodes", None)
    return None if nodes is None else [format_address(x.address) for x in nodes]


def _misnamed(bed: Testbed, method: bytes, kept: list[Any], *keys: int) -> str:
    """Describe how the nodes named for a key differ from the closest of `kept`."""
    # The client's bucket is full, so that it cannot become one of the closest.
    far_id = (bed.node.me.id ^ 1 << 159).to_bytes(20)
    for key in keys:
        named = _contacts(bed.client(), key, method, id=far_id)
        what = f"{method.decode()} {key:040x}"
        if named is None:
            return f"the response to {what} has no valid `nodes`"
        if fault := _differs(what, named, bed.closest(key, kept)):
            return fault
    return ""


def _names_silent_peer(bed: Testbed) -> str:
    """Query the node from a bucket that has room, and respond to nothing."""
    silent_id = bed.node.me.id ^ 1 << 99
    silent = bed.puppet(node_id=silent_id)
    silent.send(krpc.write(Ping(b"bb", silent_id, False)))
    bed.wait(5.0)
    named = _contacts(bed.client(), silent_id) or ()
    return f"{where(silent)} was returned" if where(silent) in named else ""


def _introduce(bed: Testbed) -> list[Any]:
    """Let the node ping all peers; return the first K of each bucket's range."""
    sizes = Counter[int]()
    kept = []
    for peer in bed.peers:
        sizes[bucket := (peer.me.id ^ bed.node.me.id).bit_length()] += 1
        kept += [peer] if sizes[bucket] <= K else []
    bed.commands(f"ping {where(peer)}" for peer in [*bed.peers, *kept[:3]])
    return kept


@check("1.1", "Bencoding works", points=6, kind="one peer", names=NAMES[2:])
def converts(subject: Subject, case: Case) -> Verdict:
    rng = seeded(case.seed)
    # Programs get the number as JSON, which many languages read as a double.
    a = rng.randbytes(20)
    b = rng.randbytes(130)
    number = rng.getrandbits(52)
    nested = {b"z": [a, [number, {}]], b"\xff": b"e", b"a": {b"i1e": b"3:"}, b"Z": 0}
    values: list[Any] = [0, number, -number, b"", a, b, [], {}, [b"le", -1], nested]

    def first_wrong(claim: str, name: str, cases: Iterable[Any]) -> Finding:
        # Later calls are not made: an error in one would cost all points.
        calls = (returns(claim, subject, name, [pair]) for pair in cases)
        return next((x for x in calls if not x.holds), Finding(claim, 1.0))

    findings = (
        first_wrong("it encodes values", "bencode", [(x, bencode(x)) for x in values]),
        first_wrong("it decodes values", "bdecode", [(bencode(x), x) for x in values]),
        first_wrong("it rejects bad data", "bdecode", [(x, None) for x in INVALID]),
    )
    return Verdict(essential(findings, 0, 1), case.seed)


@stage("2.1", "The node answers and sends pings", points=5, needs=(), size=1)
def pings(subject: Subject, case: Case) -> Verdict:
    bed = Testbed(subject, case)
    silent = bed.puppet()
    reaches = _check_ping("`ping` gives a node that responds", bed, bed.peers[0])
    gives_up = _check_ping("`ping` gives up on a silent node", bed, silent, False)
    responds, echoes, refuses = _conform(bed, "a ping", "echoes", "unknown method")
    is_answered = responds.holds or responds.expected == NOT_TESTED
    echoes = builds_on(is_answered, "its response to a ping is wrong", echoes)
    findings = [reaches, gives_up, responds, echoes, refuses]
    if responds.holds:
        tests = {
            "a response has the node's own id": _has_other_id,
            "keys that it does not know are ignored": _refuses_unknown_keys,
        }
        findings += [deduction(on_test(bed, *test, bed)) for test in tests.items()]
    return _verdict(bed, findings, 0, 2)


def _has_other_id(bed: Testbed) -> str:
    given = bed.node.me.id.to_bytes(20)
    sent = bed.client().reply(b"ping").get(b"id")
    return "" if sent == given else f"its id is {given!r}, and it sent {sent!r}"


def _refuses_unknown_keys(bed: Testbed) -> str:
    arguments = {b"id": OUR_ID, b"want": [b"n4"]}
    query = {b"t": b"aa", b"y": b"q", b"q": b"ping", b"a": arguments, b"v": b"LT01"}
    is_answered = bed.client().send(bencode(query), b"aa").get(b"y") == b"r"
    return "" if is_answered else "a ping with the keys `v` and `want` gets an error"


@stage("3.1", "The routing table keeps eight nodes a bucket", points=8, size=60)
@_also_simulated("with 90 nodes", size=90)
def keeps_buckets(subject: Subject, case: Case) -> Verdict:
    bed = Testbed(subject, case)
    bed.command("ping", bed.puppet())
    kept = _introduce(bed)
    claim = "`table` gives the first eight nodes that responded in each bucket, once"
    table = bed.command("table")
    fault = _wrong_result(table, kept)
    odd = min({*table.addresses} ^ {*map(where, kept)}, default="")
    finding = explained(bed, ask(claim, not fault, "", fault), Fault(fault, table, odd))
    return _verdict(bed, [finding])


@stage("4.1", "The node answers find_node with good nodes", points=6, size=40)
def answers_find_node(subject: Subject, case: Case) -> Verdict:
    bed = Testbed(subject, case)
    kept = _introduce(bed)
    own = bed.node.me.id
    closest = partial(_misnamed, bed, b"find_node", kept)
    keys = bed.key(), bed.key(), own ^ 1 << 159, own ^ 1 << 156
    findings = [
        on_test(bed, "the response has the eight closest nodes", closest, *keys)
    ]
    ping = krpc.write(Ping(b"aa", near := own ^ 1 << 100, False))
    new = bed.puppet(
        lambda puppet, query: (puppet.respond(query), puppet.send(ping)), near
    )
    new.send(ping)
    bed.wait(5.0)
    kept.append(new.ctx)
    good = on_test(bed, "a node that sent a query becomes good", closest, own)
    findings.append(builds_on(findings[0].holds, "its responses are wrong", good))
    claim = "pings with a node that pings back come to an end"
    heard = len(new.inbox)
    ends = ask(claim, heard <= 20, "at most 20 datagrams in 5 s", heard)
    findings.append(with_exchanges(bed, ends, bed.messages_with(where(new))))
    claim = "a peer that never responds is not returned as a contact"
    silent = on_test(bed, claim, _names_silent_peer, bed)
    findings.append(builds_on(findings[0].holds, "its responses are wrong", silent))
    findings += _conform(bed, "missing argument")
    return _verdict(bed, findings, 0)


@routing("5.1", "An iterative lookup finds the closest nodes", points=10, size=150)
def looks_up(subject: Subject, case: Case) -> Verdict:
    bed = Testbed(subject, Case(case.parameters, case.seed, {"size": 1}))
    ended = [bed.command("join", bed.puppet()), bed.command(f"find_node {1:040x}")]
    ended.append(bed.command("join", bed.peers[0]))
    claim = "`join` and `find_node` print their number, also if no node responds"
    ends = _check_ended(bed, claim, ended)
    bed = Testbed(subject, case, is_joined=True)
    me = bed.node.me
    keys = [bed.key() for _ in range(20)]
    table = bed.command("table")
    near = len({*map(where, bed.closest(me.id))} & {*table.addresses})
    claim = "`join` finds the closest neighbors"
    joins = ask(claim, near >= 0.75 * K, f"75% of {K}", f"{near} of {K} in `table`")
    fault = Fault("", table if table.result is None else bed.joining)
    lookups = bed.commands(f"find_node {key:040x}" for key in keys)
    faults = [*filter(None, map(partial(_lookup_fault, bed, bed.sent()), lookups))]
    end = where(bed.trail(key := me.id ^ 1 << 120)[-1])
    walk = bed.command(f"find_node {key:040x}")
    own = where(bed.node)
    reaches = "a lookup reaches a node five hops away"
    omits = "it leaves itself out"
    findings = [
        on_lookups(bed, "`find_node` gives the eight closest nodes", faults, 20, 0.9),
        on_command(bed, reaches, end in walk.addresses, end, walk),
        explained(bed, joins, fault),
        on_command(bed, omits, own not in walk.addresses, f"not {own}", walk),
        ends,
    ]
    return _verdict(bed, findings, 0, 1)


def _lookup_fault(bed: Testbed, sent: list[Entry], lookup: Command) -> Fault | None:
    key = int.from_bytes(lookup.key)
    asked = {entry.peer for entry in sent if key_of(entry.message) == key}
    closest = bed.closest(key)
    if text := _wrong_result(lookup, closest):
        return Fault(text, lookup)
    if unasked := [where(peer) for peer in closest if peer.name not in asked]:
        claim = "a lookup queries each node of its result"
        return Fault(f"{lookup} did not query {unasked}", lookup, claim=claim)
    if len(asked) > 40:
        claim = "a lookup queries at most 40 nodes"
        return Fault(f"{lookup} queried {len(asked)} nodes", lookup, claim=claim)
    return None


@stage("6.1", "The node stores peers with valid tokens", points=8, size=12,
       minute_s=1.0)  # fmt: skip
@_also_simulated("with a minute of 3 s", minute_s=3.0)
def checks_tokens(subject: Subject, case: Case) -> Verdict:
    # A forger can run the same code with the same id, address and clock.
    twin = Testbed(subject, case, variant="twin")
    forged = b""
    with suppress(Deviation, RequestTimeout):  # the other rules report it
        forged = get_token(twin.client(), bytes(20))
    bed = Testbed(subject, case)
    owner = bed.client()

    def forge() -> None:
        get_token(owner, key := bytes(20))
        owner.refusal(b"announce_peer", 203, info_hash=key, port=9, token=forged)

    def stored(key: bytes) -> list[Any]:
        reply = parse(bencode(owner.ask(b"get_peers", info_hash=key)))
        return sorted(getattr(reply, "peers", ()))

    def stores(client: KrpcPeer, *ports: int) -> str:
        token = get_token(owner, key := bed.key().to_bytes(20))
        for port in (1, 65535, 1):
            client.ask(b"announce_peer", info_hash=key, port=port, token=token)
        peers = stored(key)
        expected = [(owner.line.host, port) for port in ports]
        announced = f"after {client.line.host} announced the ports 1, 65535 and 1"
        token_of = f"with the token of {owner.line.host}"
        return "" if peers == expected else f"{announced} {token_of}, it has {peers}"

    def has_token(key: bytes) -> str:
        values = owner.reply(b"get_peers", info_hash=key)
        return "" if b"token" in values else "its response has no `token`"

    def ignores_implied(key: bytes) -> str:
        arguments = {"info_hash": key, "port": 9}
        owner.reply(
            b"announce_peer", implied_port=0, token=get_token(owner, key), **arguments
        )
        if stored(key) != [(owner.line.host, owner.port)]:
            return ""
        return (
            f"given port 9 and implied_port 0, it stored the source port {owner.port}"
        )

    def keeps_all() -> str:
        clients = (owner, bed.client())
        keys = [bed.key().to_bytes(20) for _ in "ab"]
        for key, client in product(keys, clients):
            arguments = {"info_hash": key, "port": 9, "token": get_token(client, key)}
            client.reply(b"announce_peer", implied_port=0, **arguments)
        if (got := stored(keys[0])) != sorted(
            (client.line.host, 9) for client in clients
        ):
            return f"{got} after 2 hosts announce 2 torrents (port 9, implied_port 0)"
        return stores(owner, 1, 65535)

    error = "error 203"
    rule = partial(on_test, bed)
    gives_token = partial(rule, "`get_peers` always gives a token", has_token)
    far = bed.node.me.id ^ 1 << 159
    claim = "a token from another copy of the node is refused"
    unforgeable = rule(claim, forge, expected=error)
    claim = "without peers, `get_peers` names the closest nodes"
    names = rule(claim, _misnamed, bed, b"get_peers", _introduce(bed), bed.key(), far)
    valid, implied, invalid = _conform(bed, "with a valid token", "implied", error)
    if not valid.holds:
        valid = in_turn(gives_token(bytes(20)), valid)
    bound = rule("another IP address cannot use a token", stores, bed.client())
    once = rule("each host and port is stored once", keeps_all)
    if not once.holds:
        claim = "with `implied_port` 0, the argument `port` is stored"
        key = bytes([1] * 20)  # has a peer after the first of these tests
        once = in_turn(rule(claim, ignores_implied, key), gives_token(key), once)
    if_stored = partial(builds_on, valid.holds, "it stores no plain announcement")
    young = _check_lifetime(bed, "a token of 4.5 minutes is accepted", 9, True)
    old = _check_lifetime(bed, "a token of 10.5 minutes is refused", 21, False)
    findings = [
        unforgeable,
        names,
        valid,
        if_stored(implied),
        invalid,
        bound,
        if_stored(once),
        if_stored(young),
        builds_on(invalid.holds, "it does not refuse an invalid token either", old),
    ]
    return _verdict(bed, findings, 0, 1, 2, 5)


MAX_TOKEN_STEPS = 60
"""Half minutes after which a token that is still accepted is no longer tried."""


def _check_lifetime(bed: Testbed, claim: str, steps: int, is_valid: bool) -> Finding:
    """Use tokens that are `steps` half minutes old; time the first that is wrong."""
    first_key = bed.key()
    step_s = bed.config.minute_s / 2
    start_s = bed.sim.now()
    issued: list[tuple[KrpcPeer, bytes, Any]] = []

    def use(number: int, expect: Callable[..., Any], *code: int) -> Any:
        holder, key, token = issued[number]
        arguments = {"info_hash": key, "port": 9, "token": token}
        return expect(holder, b"announce_peer", *code, **arguments)

    def use_all() -> None:
        # A token's lifetime depends on when it was given, so try many moments.
        for step in range(steps + 12):
            bed.wait(start_s + step * step_s - bed.sim.now())
            key = (first_key ^ step).to_bytes(20)
            issued.append((client := bed.client(), key, get_token(client, key)))
            if step >= steps and is_valid:
                use(step - steps, KrpcPeer.reply)
            elif step >= steps:
                use(step - steps, KrpcPeer.refusal, 203)

    def is_accepted(number: int) -> bool:
        with suppress(RequestTimeout):
            return bool(use(number, KrpcPeer.ask).get(b"y") == b"r")
        return False

    finding = on_test(bed, claim, use_all)
    wrong = len(issued) - 1 - steps
    if finding.holds or wrong < 0 or is_accepted(wrong) == is_valid:
        return finding  # it has passed, or failed for another reason than the age
    exchanges = bed.exchanges(client=issued[wrong][0])[:-2]  # without that last try
    if is_valid:
        younger = (age for age in range(steps - 1, 0, -1) if is_accepted(-1 - age))
        lasted = next(younger, 0) + 1
        text = "it refused a token after"
    else:
        lasted = steps
        while lasted < MAX_TOKEN_STEPS:
            bed.wait(start_s + (wrong + lasted + 1) * step_s - bed.sim.now())
            if not is_accepted(wrong):
                break
            lasted += 1
        text = "it still accepted a token after"
    measured = f"{text} {lasted / 2:g} minutes, which are {lasted * step_s:g} s here"
    expected = "a token is valid for 5 to 10 minutes, and then gets error 203"
    rule = "a minute is `minute_s` seconds"
    return with_exchanges(bed, ask(claim, False, expected, measured, rule), exchanges)


@stage("6.2", "The node announces and finds peers", points=7, needs=("5.1",), size=100)
def announces(subject: Subject, case: Case) -> Verdict:
    bed = Testbed(subject, case, is_joined=True)
    finds = _check_found(bed, missed_peers(bed, bed.publish(10)), 10, 0.9)
    keys = [bed.key() for _ in range(10)]
    peer = bed.node.me.address[0], bed.rng.randrange(1024, 65536)
    announcements = bed.commands(f"announce {key:040x} {peer[1]}" for key in keys)
    bed.wait(1.0)
    lacking = [
        Fault(f"after {command}, {where(node)} lacks it", command, where(node), False)
        for key, command in zip(keys, announcements, strict=True)
        for node in bed.closest(key)
        if peer not in node.protocol.storage.peers_of(key, bed.sim.now())
    ]
    total = len(keys) * K
    stored = total - len(lacking)
    stores = ask(
        "`announce` reaches the closest",
        stored >= 0.9 * total,
        f"90% of {total}",
        f"{stored} of {total} nodes store the peer",
        "`announce_peer` goes to each of the closest, with that node's token",
    )
    if not stores.holds:
        fault = lacking[0]
        measured = f"{stores.measured}; {fault.text}{bed.refusal_by(fault.peer)}"
        stores = explained(bed, replace(stores, measured=measured), fault)
    swarm = [(f"127.14.{number}.1", peer[1]) for number in range(20)]
    addresses = [*map(format_address, swarm)]
    *_, holder = bed.trail(key := bed.node.me.id ^ 1 << 120, *swarm)
    deep = bed.command(f"get_peers {key:040x}")
    got = len({*addresses} & {*deep.addresses})
    # A lookup may stop at the first peer, but must not forget it if it goes on.
    bed.trail(key := bed.node.me.id ^ 1 << 119, *swarm, spread=True)
    spread = bed.command(f"get_peers {key:040x}")
    claim = "it gives every peer it got"
    gives_all = in_turn(
        on_command(bed, claim, got == len(swarm), f"all {len(swarm)} peers", deep),
        on_command(bed, claim, addresses[0] in spread.addresses, addresses[0], spread),
    )
    is_asked = any(
        key_of(parse(data)) == int.from_bytes(deep.key) for data in holder.inbox
    )
    claim = "`get_peers` reaches a node five hops away"
    if is_asked and not got:
        claim = "`get_peers` gives the peers of a node five hops away, which it reached"
    reaches = on_command(bed, claim, got > 0, "its peers", deep)
    findings = [
        reaches,
        builds_on(got or deep.result is None, "it gives none of them", gives_all),
        finds,
        stores,
        _check_ended(bed, "`announce` prints its number in time", announcements),
    ]
    return _verdict(bed, findings, 0 if stored else 3)


@hardening("7.1", "Lookups survive loss and crashes", points=7, size=100, crashes=25)
def survives_loss(subject: Subject, case: Case) -> Verdict:
    bed = Testbed(subject, case, is_joined=True)
    deaf = bed.puppet(
        lambda puppet, query: len(puppet.inbox) > 2 and puppet.respond(query)
    )
    pinged = _check_ping("`ping` succeeds if two queries are lost", bed, deaf)
    published = bed.publish(20)
    bed.disrupt(crashed := bed.rng.sample(bed.peers, case["crashes"]), loss=0.2)
    finds = _check_found(bed, missed_peers(bed, published), 20, 0.8)
    dead = {*map(where, crashed)}
    lookups = bed.commands(f"find_node {peer.me.id:040x}" for peer in crashed[:10])
    faults = [
        Fault(f"{lookup} gave the crashed {named}" if named else lookup.outcome, lookup)
        for lookup in lookups
        if (named := sorted(dead.intersection(lookup.addresses))) or not lookup.result
    ]
    live = on_lookups(
        bed, "`find_node` gives live nodes, and no others", faults, 10, 0.8
    )
    return _verdict(bed, [finds, live, pinged], 0)


@hardening("7.2", "The node forgets crashed nodes", points=5, size=40, minute_s=1.0)
@_also_simulated("with 60 nodes and a minute of 2 s", size=60, minute_s=2.0)
def evicts(subject: Subject, case: Case) -> Verdict:
    bed = Testbed(subject, case, is_joined=True)
    table = bed.command("table")
    if table.result is None:
        claim = "the node forgets crashed nodes"
        return _verdict(bed, [on_command(bed, claim, False, "", table)])
    crashed = [peer for peer in bed.peers if where(peer) in table.result][::2]
    bed.disrupt(crashed)
    bed.wait(50 * bed.config.minute_s)
    sent = bed.sent()
    client = bed.client()
    named = set[str]()

    def only_live() -> str:
        for peer in bed.peers:
            named.update(_contacts(client, peer.me.id) or ())
            if dead := sorted(named & {*map(where, crashed)}):
                since_s = 50 * bed.config.minute_s
                return f"{since_s:g} s after their crash, it names {abridged(dead)}"
        return ""

    forgets = on_test(bed, "50 minutes later, it names no crashed node", only_live)
    least = max(K // 2, len(crashed) - 1)
    claim = "50 minutes later, it still names live nodes"
    live = in_turn(forgets, ask(claim, len(named) >= least, least, len(named)))
    quiet = ask(
        "it does not flood", len(sent) <= 3000, "at most 3,000 datagrams", len(sent)
    )
    return _verdict(bed, [live, with_exchanges(bed, quiet, sent)], 0)


@hardening("8.1", "The node withstands hostile packets", points=12, size=30)
def withstands_attacks(subject: Subject, case: Case) -> Verdict:
    def judge(claim: str) -> Finding:
        bed = Testbed(subject, case, is_joined=True)
        return on_test(bed, claim, ATTACKS[claim], bed)

    findings = with_causes([apart(x, partial(judge, x)) for x in ATTACKS])
    return Verdict(findings, case.seed, can_trace=False)


# Stage 9: a member of the network.

LOOKUPS = 30
MIN_FOUND = 0.9
REFERENCE_BYTES = 1500
"""Sent per peer found, joining included. The solution: 1,197 to 1,571, 60 runs."""


def _serve(subject: Subject, case: Case) -> tuple[Testbed, dict[int, str], list[Fault]]:
    """Look up torrents under faults; return them too, and the failed lookups."""
    bed = Testbed(subject, case, is_joined=True)
    size = case["size"]
    published = bed.publish(LOOKUPS)
    crashes = bed.rng.randint(size // 20, size // 8)
    bed.disrupt(bed.rng.sample(bed.peers, crashes), loss=0.05)
    return bed, published, missed_peers(bed, published)


@hardening("9.1", "It finds peers for few bytes", points=20, kind="cost", size=200)
def spends_little(subject: Subject, case: Case) -> Verdict:
    bed, _, misses = _serve(subject, case)
    cost = sum(len(entry.data) for entry in bed.sent()) / max(LOOKUPS - len(misses), 1)
    bands = Bands(((1.5, 1.0), (2.2, 0.6), (3.0, 0.3)), floor=0.0)
    finds = _check_found(bed, misses, LOOKUPS, MIN_FOUND)
    spends = Finding(
        "it sends few bytes for each peer found",
        bands.share(cost, REFERENCE_BYTES),
        bands.says(REFERENCE_BYTES, "bytes"),
        f"{cost:,.0f} bytes",
        "every datagram counts, also those of joining and of maintenance",
        weight=1.5,
    )
    spends = builds_on(finds.holds, "it finds too few peers", spends)
    return _verdict(bed, [finds, spends], 0)


def own_run(subject: Subject, case: Case) -> Run:
    """Run the last stage in a smaller network, with the student's seed."""
    bed, published, misses = _serve(subject, Case(case.parameters, case["seed"]))
    successes = LOOKUPS - len(misses)
    if not any(isinstance(sent.message, GetPeers) for sent in bed.sent()):
        reason = (
            "your Node sent no get_peers query: this run needs its commands join and "
            "get_peers, from stages 5 and 6"
        )
        raise LabError(reason)
    run = bed.run
    key = [*published][-1]
    run.roles[bed.node.name] = "your node"
    run.label(bed.node.name, "runs the lookups", "orange")
    for peer in bed.peers:
        run.label(peer.name, "other nodes", "gray")
    for sent in bed.sent():
        if key_of(sent.message) == key and sent.peer in run.names:
            run.label(sent.peer, "queried in the last lookup", "blue", sent.at_s)
    state = "found enough", "green"
    if successes < MIN_FOUND * LOOKUPS:
        state = "found too few", "red"
    run.label(bed.node.name, *state, bed.sim.now(), f"{successes} of {LOOKUPS}")
    return run


@check("9.2", "What happened in your own run?", points=6, kind="question",
       names=("answer_1", "answer_2", "answer_3", *NAMES), needs=("6.2",))  # fmt: skip
def answers(subject: Subject, case: Case) -> Verdict:
    bed, published, _ = _serve(subject, Case(case.parameters, case["seed"]))
    host, port = published.popitem()[1].split(":")
    truths = len(bed.run.scenario.fates), int(host.split(".")[2]), int(port)
    exactly = {f"answer_{n}": (truth, 0.0) for n, truth in enumerate(truths, 1)}
    return together(subject, case, exactly)
