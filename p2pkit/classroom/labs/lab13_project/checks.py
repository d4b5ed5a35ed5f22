"""The checks of the term project, stage by stage."""

from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial, wraps
from itertools import count, product
from typing import Any

from msgspec.structs import replace

from p2pkit.classroom.labs._advice import builds_on
from p2pkit.classroom.labs._runs import also_visible, verdict_on
from p2pkit.classroom.labs.check import Case, Judge, check, essential, together
from p2pkit.classroom.labs.evidence import seen_in
from p2pkit.classroom.labs.lab13_project.testbed import (
    K,
    Testbed,
    key_of,
    parse,
    program_port,
    where,
)
from p2pkit.core import Contact, LabError, RequestTimeout, format_address
from p2pkit.core.driver import seeded
from p2pkit.core.libraries import bencode
from p2pkit.core.value_text import counted
from p2pkit.harness import Bands, Finding, Run, Subject, Verdict, apart, ask
from p2pkit.harness.conformance.kademlia import KRPC, KrpcPeer
from p2pkit.harness.conformance.rules import Deviation
from p2pkit.harness.scenarios.comparison import (
    Text,
    abridged,
    compare,
    mismatch,
    returns,
)
from p2pkit.harness.scenarios.findings import in_turn
from p2pkit.protocols.kademlia import krpc
from p2pkit.protocols.kademlia.messages import Error, GetPeers, Ping, Query, Reply

NAMES = ("Node", "Hosted", "bencode", "bdecode")
stage = partial(check, names=NAMES, kind="simulated", needs=("2.1",))
routing = partial(stage, needs=("3.1",))
hardening = partial(stage, kind="lossy", needs=("6.2",))

INVALID = (
    b"", b"x", b"e", b"ie", b"i-0e", b"i03e", b"i 1e", b"i1_0e", b"i1", b"5:abc", b"l",
    b"-1:", b"li1e", b"d1:ae", b"di1ei2ee", b"d1:ai1e", b"i1ei2e", b"99999999999:a",
    b"i+1e",
)  # fmt: skip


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


def _rule(
    bed: Testbed, claim: str, test: Callable[..., Any], *args: Any, expected: str = ""
) -> Finding:
    """Judge a test of the node, which returns or raises what is wrong."""
    try:
        problem = test(*args)
    except Deviation as error:
        problem = error
    except RequestTimeout as error:
        problem = str(error).rpartition(": ")[0]  # without the advice for `conform`
    return seen_in(bed.run, ask(claim, not problem, expected, problem or ""))


def _conform(bed: Testbed, *words: str) -> list[Finding]:
    """For each phrase, apply the first `conform` rule whose claim contains it."""
    rules = (next(rule for rule in KRPC if word in rule.claim) for word in words)
    return [_rule(bed, rule.claim, rule.ask, bed.client()) for rule in rules]


def _differs(what: str, addresses: list[str] | None, nodes: Iterable[Any]) -> str:
    """Describe how a result differs from the addresses of some nodes, in any order."""
    if addresses is None:
        return f"{what} gave no result in time"
    faults = mismatch(addresses, map(where, nodes))
    return faults and f"{what} gave {counted(len(addresses), 'result')}; {faults}"


def _check_ping(claim: str, bed: Testbed, peer: Any, responds: bool = True) -> Finding:
    result = bed.command("ping", peer)
    actual = Text("no result in time") if result is None else result
    expected = [where(peer)] if responds else []
    what = f"`ping {where(peer)}` gave"
    return seen_in(bed.run, compare(claim, what, actual, expected))


def _most(claim: str, good: int, total: int, share: float, rule: str = "") -> Finding:
    expected = f"{share:.0%} of {total}"
    return ask(claim, good >= share * total, expected, f"{good} of {total}", rule)


def _check_faults(claim: str, faults: list[str], total: int, share: float) -> Finding:
    """Require that a share of some lookups is right; show the first that is not."""
    good = total - len(faults)
    measured = "; ".join([f"{good} of {total} lookups are right", *faults[:1]])
    return ask(claim, good >= share * total, f"{share:.0%} of {total}", measured)


_check_found = partial(_check_faults, "`get_peers` gives the announced peer")


def _contacts(
    client: KrpcPeer, key: int, method: bytes = b"find_node", **more: bytes
) -> list[str]:
    """Return the addresses of the nodes that the node names in response to a query."""
    argument = "target" if method == b"find_node" else "info_hash"
    arguments = {argument: key.to_bytes(20), **more}
    reply = parse(bencode(client.ask(method, b"", **arguments)))
    return [format_address(x.address) for x in getattr(reply, "nodes", None) or ()]


def _misnamed(bed: Testbed, method: bytes, kept: list[Any], *keys: int) -> str:
    """Describe how the nodes named for a key differ from the closest of `kept`."""
    # The client's bucket is full, so that it cannot become one of the closest.
    far_id = (bed.node.me.id ^ 1 << 159).to_bytes(20)
    named = {key: _contacts(bed.client(), key, method, id=far_id) for key in keys}
    return max(
        _differs(f"{method.decode()} {key:040x}", named[key], bed.closest(key, kept))
        for key in keys
    )


def _names_silent_peer(bed: Testbed) -> str:
    """Query the node from a bucket that has room, and respond to nothing."""
    silent_id = bed.node.me.id ^ 1 << 99
    silent = bed.puppet(node_id=silent_id)
    silent.send(krpc.write(Ping(b"bb", silent_id, False)))
    bed.wait(5.0)
    named = _contacts(bed.client(), silent_id)
    return f"{where(silent)} was returned" if where(silent) in named else ""


def _token(client: KrpcPeer, key: bytes) -> Any:
    return client.reply(b"get_peers", info_hash=key).get(b"token", b"")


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
    findings = [
        _check_ping("`ping` gives a node that responds", bed, bed.peers[0]),
        _check_ping("`ping` gives up on a silent node", bed, silent, False),
        *_conform(bed, "a ping", "echoes", "unknown method"),
    ]
    return verdict_on(bed.run, essential(findings, 0, 2))


@stage("3.1", "The routing table keeps eight nodes a bucket", points=8, size=60)
@_also_simulated("with 90 nodes", size=90)
def keeps_buckets(subject: Subject, case: Case) -> Verdict:
    bed = Testbed(subject, case)
    bed.command("ping", bed.puppet())
    kept = _introduce(bed)
    claim = "`table` gives the first eight nodes that responded in each bucket, once"
    finding = _rule(bed, claim, _differs, "`table`", bed.command("table"), kept)
    return verdict_on(bed.run, [finding])


@stage("4.1", "The node answers find_node with good nodes", points=6, size=40)
def answers_find_node(subject: Subject, case: Case) -> Verdict:
    bed = Testbed(subject, case)
    kept = _introduce(bed)
    own = bed.node.me.id
    closest = partial(_misnamed, bed, b"find_node", kept)
    keys = bed.key(), bed.key(), own ^ 1 << 159, own ^ 1 << 156
    findings = [_rule(bed, "the response has the eight closest nodes", closest, *keys)]
    ping = krpc.write(Ping(b"aa", near := own ^ 1 << 100, False))
    new = bed.puppet(
        lambda puppet, query: (puppet.respond(query), puppet.send(ping)), near
    )
    new.send(ping)
    bed.wait(5.0)
    kept.append(new.ctx)
    good = _rule(bed, "a node that sent a query becomes good", closest, own)
    findings.append(builds_on(findings[0].holds, "its responses are wrong", good))
    claim = "pings with a node that pings back come to an end"
    heard = len(new.inbox)
    findings.append(ask(claim, heard <= 20, "at most 20 datagrams in 5 s", heard))
    claim = "a peer that never responds is not returned as a contact"
    findings.append(_rule(bed, claim, _names_silent_peer, bed))
    findings += _conform(bed, "missing argument")
    return verdict_on(bed.run, essential(findings, 0))


@routing("5.1", "An iterative lookup finds the closest nodes", points=10, size=150)
def looks_up(subject: Subject, case: Case) -> Verdict:
    bed = Testbed(subject, Case(case.parameters, case.seed, {"size": 1}))
    ended = [bed.command("join", bed.puppet()), bed.command(f"find_node {1:040x}")]
    ended.append(bed.command("join", bed.peers[0]))
    bed = Testbed(subject, case, is_joined=True)
    me = bed.node.me
    keys = [bed.key() for _ in range(20)]
    faults = []  # each with the claim that it breaks, and its key
    right = "`find_node` gives the eight closest nodes"
    near = {*map(where, bed.closest(me.id))} & {*(bed.command("table") or ())}
    results = bed.commands(f"find_node {key:040x}" for key in keys)
    sent = bed.sent()
    for key, result in zip(keys, results, strict=True):
        asked = {entry.peer for entry in sent if key_of(entry.message) == key}
        what = f"`find_node {key:040x}`"
        closest = bed.closest(key)
        unasked = [where(peer) for peer in closest if peer.name not in asked]
        if fault := _differs(what, result, closest):
            faults.append((right, fault, key))
        elif unasked:
            fault = f"{what} did not query {unasked}"
            faults.append(("a lookup queries each node of its result", fault, key))
        elif len(asked) > 40:
            fault = f"{what} queried {len(asked)} nodes"
            faults.append(("a lookup queries at most 40 nodes", fault, key))
    claim, _, wrong_key = faults[0] if faults else (right, "", 0)
    lookups = _check_faults(claim, [x for _, x, _ in faults], len(keys), 0.9)
    end = where(bed.trail(key := me.id ^ 1 << 120)[-1])
    walked = bed.command(f"find_node {key:040x}") or []
    gave = f"`find_node {key:040x}` gave {abridged(walked)}"
    own = where(bed.node)
    findings = [
        lookups,
        ask("a lookup reaches a node five hops away", end in walked, end, gave),
        _most("`join` finds the closest neighbors", len(near), K, 0.75),
        ask("it leaves itself out", own not in walked, f"not {own}", gave),
        compare(
            "`join` and `find_node` print their number, also if no node responds",
            "`join` to a silent node, `find_node`, and `join` to a live node gave",
            [Text("no line") if result is None else result for result in ended],
            [[], [], []],
        ),
    ]
    verdict = verdict_on(bed.run, essential(findings, 0, 1))
    return verdict if lookups.holds else replace(verdict, events=bed.log_of(wrong_key))


@stage("6.1", "The node stores peers with valid tokens", points=8, size=12,
       minute_s=1.0)  # fmt: skip
@_also_simulated("with a minute of 3 s", minute_s=3.0)
def checks_tokens(subject: Subject, case: Case) -> Verdict:
    # A forger can run the same code with the same id, address and clock.
    twin = Testbed(subject, case, variant="twin")
    forged = b""
    with suppress(Deviation, RequestTimeout):  # the other rules report it
        forged = _token(twin.client(), bytes(20))
    bed = Testbed(subject, case)
    owner = bed.client()
    step_s = bed.config.minute_s / 2

    def forge() -> None:
        _token(owner, key := bytes(20))
        owner.refusal(b"announce_peer", 203, info_hash=key, port=9, token=forged)

    def stored(key: bytes) -> list[Any]:
        reply = parse(bencode(owner.ask(b"get_peers", info_hash=key)))
        return sorted(getattr(reply, "peers", ()))

    def stores(client: KrpcPeer, *ports: int) -> str:
        token = _token(owner, key := bed.key().to_bytes(20))
        for port in (1, 65535, 1):
            client.ask(b"announce_peer", info_hash=key, port=port, token=token)
        peers = stored(key)
        expected = [(owner.line.host, port) for port in ports]
        announced = f"after {client.line.host} announced the ports 1, 65535 and 1"
        token_of = f"with the token of {owner.line.host}"
        return "" if peers == expected else f"{announced} {token_of}, it has {peers}"

    def keeps_all() -> str:
        clients = (owner, bed.client())
        keys = [bed.key().to_bytes(20) for _ in "ab"]
        for key, client in product(keys, clients):
            arguments = {"info_hash": key, "port": 9, "token": _token(client, key)}
            client.reply(b"announce_peer", implied_port=0, **arguments)
        if (got := stored(keys[0])) != sorted(
            (client.line.host, 9) for client in clients
        ):
            return f"{got} after 2 hosts announce 2 torrents (port 9, implied_port 0)"
        return stores(owner, 1, 65535)

    def use(steps: int, expect: Callable[..., object], *code: int) -> None:
        # A token's lifetime depends on when it was given, so try many moments.
        key = bed.key().to_bytes(20)
        start_s = bed.sim.now()
        issued = []
        for step in range(steps + 12):
            bed.wait(start_s + step * step_s - bed.sim.now())
            issued.append((client := bed.client(), _token(client, key)))
            if step >= steps:
                holder, token = issued[step - steps]
                expect(
                    holder, b"announce_peer", *code, info_hash=key, port=9, token=token
                )

    claim = "without peers, `get_peers` names the closest nodes"
    expired = "a token of 10.5 minutes is refused"
    error = "error 203"
    rule = partial(_rule, bed)
    far = bed.node.me.id ^ 1 << 159
    findings = [
        rule("a token from another copy of the node is refused", forge, expected=error),
        rule(claim, _misnamed, bed, b"get_peers", _introduce(bed), bed.key(), far),
        *_conform(bed, "with a valid token", "implied", "error 203"),
        rule("another IP address cannot use a token", stores, bed.client()),
        rule("each host and port is stored once", keeps_all),
        rule("a token of 4.5 minutes is accepted", use, 9, KrpcPeer.reply),
        rule(expired, use, 21, KrpcPeer.refusal, 203, expected=error),
    ]
    return verdict_on(bed.run, essential(findings, 0, 1, 2, 5))


@stage("6.2", "The node announces and finds peers", points=7, needs=("5.1",), size=100)
def announces(subject: Subject, case: Case) -> Verdict:
    bed = Testbed(subject, case, is_joined=True)
    finds = _check_found(bed.misses(bed.publish(10)), 10, 0.9)
    keys = [bed.key() for _ in range(10)]
    peer = bed.node.me.address[0], bed.rng.randrange(1024, 65536)
    ended = bed.commands(f"announce {key:040x} {peer[1]}" for key in keys).count([])
    bed.wait(1.0)
    stores = [(key, node.protocol.storage) for key in keys for node in bed.closest(key)]
    stored = sum(
        peer in storage.peers_of(key, bed.sim.now()) for key, storage in stores
    )
    swarm = [(f"127.14.{number}.1", peer[1]) for number in range(20)]
    bed.trail(key := bed.node.me.id ^ 1 << 120, *swarm)
    result = bed.command(f"get_peers {key:040x}") or ()
    got = sum(format_address(address) in result for address in swarm)
    gave = f"`get_peers {key:040x}` gave {abridged(list(result))}"
    # A lookup may stop at the first peer, but must not forget it if it goes on.
    bed.trail(key := bed.node.me.id ^ 1 << 119, *swarm, spread=True)
    kept = format_address(swarm[0]) in (bed.command(f"get_peers {key:040x}") or ())
    rule = "`announce_peer` goes to each of the closest, with that node's token"
    findings = [
        ask("`get_peers` reaches a node five hops away", got > 0, "its peers", gave),
        _most("it gives every peer it got", got + kept, 21, 1.0),
        finds,
        _most("`announce` reaches the closest", stored, 10 * K, 0.9, rule),
        _most(
            "`announce` prints its number in time", ended, 10, 1.0, "it prints no more"
        ),
    ]
    return verdict_on(bed.run, essential(findings, 0 if stored else 3))


@hardening("7.1", "Lookups survive loss and crashes", points=7, size=100, crashes=25)
def survives_loss(subject: Subject, case: Case) -> Verdict:
    bed = Testbed(subject, case, is_joined=True)
    deaf = bed.puppet(
        lambda puppet, query: len(puppet.inbox) > 2 and puppet.respond(query)
    )
    pinged = _check_ping("`ping` succeeds if two queries are lost", bed, deaf)
    published = bed.publish(20)
    bed.disrupt(crashed := bed.rng.sample(bed.peers, case["crashes"]), loss=0.2)
    finds = _check_found(bed.misses(published), 20, 0.8)
    dead = {*map(where, crashed)}
    results = bed.commands(f"find_node {peer.me.id:040x}" for peer in crashed[:10])
    live = sum(dead.isdisjoint(result) for result in results if result)
    findings = [
        finds,
        _most("`find_node` gives only live nodes", live, 10, 0.8, "each has responded"),
        pinged,
    ]
    return verdict_on(bed.run, essential(findings, 0))


@hardening("7.2", "The node forgets crashed nodes", points=5, size=40, minute_s=1.0)
@_also_simulated("with 60 nodes and a minute of 2 s", size=60, minute_s=2.0)
def evicts(subject: Subject, case: Case) -> Verdict:
    bed = Testbed(subject, case, is_joined=True)
    known = bed.command("table") or []
    bed.disrupt(crashed := [peer for peer in bed.peers if where(peer) in known][::2])
    bed.wait(50 * bed.config.minute_s)
    sent = len(bed.sent())
    client = bed.client()
    named = set[str]()

    def only_live() -> object:
        named.update(x for peer in bed.peers for x in _contacts(client, peer.me.id))
        dead = sorted(named & {*map(where, crashed)})
        return dead and f"it names {abridged(dead)}"

    forgets = _rule(bed, "50 minutes later, it names no crashed node", only_live)
    least = max(K // 2, len(crashed) - 1)
    claim = "50 minutes later, it still names live nodes"
    live = in_turn(forgets, ask(claim, len(named) >= least, least, len(named)))
    quiet = ask("it does not flood", sent <= 3000, "at most 3,000 datagrams", sent)
    return verdict_on(bed.run, essential([live, quiet], 0))


# Stage 8: each attack returns or raises what went wrong.


def _malformed_queries(bed: Testbed) -> str:
    client = bed.client()
    key = bed.key().to_bytes(20)
    methods: Any = {b"ping": {}, b"find_node": {"target": key}}
    methods[b"get_peers"] = torrent = {"info_hash": key}
    methods[b"announce_peer"] = torrent | {"port": 7001, "token": _token(client, key)}
    odd_values: list[Any] = [-1, 65536, key[1:], key + b"x", [], {}]
    for data in (*INVALID, b"l" * 4000, b"d1:a" * 1000, b"le", b"de", b"i7e"):
        client.shout(data)
    for (method, arguments), odd in product(methods.items(), odd_values):
        query = {b"t": b"zz", b"y": b"q", b"q": method, b"a": {b"id": key}}
        for field in query:
            client.shout(bencode(query | {field: odd}))
        for name in ("id", *arguments):
            with suppress(RequestTimeout):
                if client.ask(method, **arguments | {name: odd}).get(b"y") == b"r":
                    return f"it accepts {method.decode()} with {name} = {odd!r}"
        client.reply(b"get_peers", info_hash=key)
    return ""


def _forged_responses(bed: Testbed) -> object:
    def race(puppet: Any, query: Query) -> None:
        forger.send(krpc.write(Error(query.tid, 201, "forged")))
        forger.respond(query)
        puppet.respond(query)

    forger = bed.puppet()
    live = bed.puppet(race)
    silent = bed.puppet(lambda _, query: forger.respond(query))
    forger.send(krpc.write(Error(b"aa", 201, "unsolicited")))
    if bed.command("ping", live) != [where(live)]:
        return "after a forged response and error, `ping` misses the real response"
    believed = {*(bed.command("ping", silent) or ()), *(bed.command("table") or ())}
    if any(not isinstance(parse(data), Query) for data in forger.inbox):
        return "it answers a response, so two such nodes would never stop"
    wrong = sorted(believed & {where(silent), where(forger)})
    return wrong and f"after a forged response, `ping` or `table` gives {wrong}"


def _malformed_responses(bed: Testbed) -> str:
    def respond(change: Any, puppet: Any, query: Query) -> None:
        values: Any = {
            b"id": puppet.ctx.me.id.to_bytes(20),
            b"token": b"x",
            b"nodes": b"",
        }
        if not isinstance(query, Ping) or change in false_ids:
            values = values | change if isinstance(change, dict) else change
        kind = b"e" if isinstance(values, list) else b"r"
        puppet.send(bencode({b"t": query.tid, b"y": kind, kind: values}))

    own = bed.node.me.id.to_bytes(20)
    false_ids = [{b"id": node_id} for node_id in (own, own[1:], own + b"x")]
    changes = [7, {b"id": 7}, {b"token": [7]}, {b"nodes": [7] * 26}, {b"values": 7}]
    changes += [{b"values": [b"short", 7, [7] * 6]}, [202, b"busy"], [], *false_ids]
    published = bed.publish(len(changes) + 1)
    changes.append({b"nodes": [*published][-1].to_bytes(20) + b"\x7f" * 5})
    for key, change in zip(published, changes, strict=True):
        puppet = bed.puppet(partial(respond, change), key ^ 1)
        bed.closest(key)[0].protocol.peers.table.on_response(puppet.ctx.me, 0.0)
        pinged = bed.command("ping", puppet)
        table = bed.command("table") or ()
        is_known = change in false_ids and where(puppet) in table
        if is_known or (change in false_ids[1:] and pinged):
            return f"{'`table`' if is_known else '`ping`'} gives a node with {change}"
    if missed := bed.misses(published):
        return f"{len(missed)} wrong; {missed[0]}"
    if None in bed.commands(f"announce {key:040x} 7001" for key in published):
        return "`announce` does not end in time"
    strays = {entry.peer for entry in bed.sent()} - {*bed.journal.names.values()}
    return f"it queries {min(strays)}, a truncated contact" if strays else ""


def _endless(verb: str, size: int, bed: Testbed) -> str:
    key = bed.node.me.id ^ 1 << 120
    steps = count()
    start = 1 << 100

    def lead_on(liar: Any, query: Any) -> None:
        step = next(steps) if key_of(query) == key else 0
        closer = Contact(key ^ start - step - 1, liars[(step + 1) % size].getsockname())
        liar.send(krpc.write(Reply(query.tid, key ^ start - step, (closer,), b"tk")))

    liars = [bed.puppet(lead_on, key ^ start) for _ in range(size)]
    bed.command("ping", liars[0])
    result = bed.command(f"{verb} {key:040x}")
    heard = sum(len(liar.inbox) for liar in liars) - 1  # without the ping
    is_bounded = result is not None and 0 < heard <= 200
    return "" if is_bounded else f"{heard} queries (1 to 200 pass), result {result}"


ATTACKS: dict[str, Callable[[Testbed], object]] = {
    "it refuses malformed queries and goes on responding": _malformed_queries,
    "it ignores responses from nodes that it did not query": _forged_responses,
    "lookups succeed despite errors and malformed responses": _malformed_responses,
    "a lookup ends if a node keeps naming new ids": partial(_endless, "find_node", 1),
    "`find_node` ends in a chain of closer nodes": partial(_endless, "find_node", 205),
    "`get_peers` ends in a chain of closer nodes": partial(_endless, "get_peers", 205),
}


@hardening("8.1", "The node withstands hostile packets", points=12, size=30)
def withstands_attacks(subject: Subject, case: Case) -> Verdict:
    def judge(claim: str) -> Finding:
        bed = Testbed(subject, case, is_joined=True)
        return _rule(bed, claim, ATTACKS[claim], bed)

    findings = tuple(apart(x, partial(judge, x)) for x in ATTACKS)
    return Verdict(findings, case.seed, can_trace=False)


# Stage 9: a member of the network.

LOOKUPS = 30
MIN_FOUND = 0.9
REFERENCE_BYTES = 1500
"""Sent per peer found, joining included. The solution: 1,197 to 1,571, 60 runs."""


def _serve(subject: Subject, case: Case) -> tuple[Testbed, dict[int, str], list[str]]:
    """Look up torrents under faults; return them too, and the failed lookups."""
    bed = Testbed(subject, case, is_joined=True)
    size = case["size"]
    published = bed.publish(LOOKUPS)
    crashes = bed.rng.randint(size // 20, size // 8)
    bed.disrupt(bed.rng.sample(bed.peers, crashes), loss=0.05)
    return bed, published, bed.misses(published)


@hardening("9.1", "It finds peers for few bytes", points=20, kind="cost", size=200)
def spends_little(subject: Subject, case: Case) -> Verdict:
    bed, _, misses = _serve(subject, case)
    cost = sum(len(entry.data) for entry in bed.sent()) / max(LOOKUPS - len(misses), 1)
    bands = Bands(((1.5, 1.0), (2.2, 0.6), (3.0, 0.3)), floor=0.0)
    finds = _check_found(misses, LOOKUPS, MIN_FOUND)
    spends = Finding(
        "it sends few bytes for each peer found",
        bands.share(cost, REFERENCE_BYTES),
        bands.says(REFERENCE_BYTES, "bytes"),
        f"{cost:,.0f} bytes",
        "every datagram counts, also those of joining and of maintenance",
        weight=1.5,
    )
    return verdict_on(bed.run, essential([finds, spends], 0))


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
