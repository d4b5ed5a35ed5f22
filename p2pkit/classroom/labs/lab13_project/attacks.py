"""The attacks of stage 8; each returns or raises what went wrong."""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from itertools import count, product
from typing import Any

from p2pkit.classroom.labs.lab13_project.findings import (
    Fault,
    missed_peers,
)
from p2pkit.classroom.labs.lab13_project.testbed import (
    Testbed,
    get_token,
    key_of,
    parse,
    where,
)
from p2pkit.core import Contact, RequestTimeout
from p2pkit.core.libraries import bencode
from p2pkit.core.value_text import counted
from p2pkit.protocols.kademlia import krpc
from p2pkit.protocols.kademlia.messages import Error, Ping, Query, Reply

INVALID = (
    b"", b"x", b"e", b"ie", b"i-0e", b"i03e", b"i 1e", b"i1_0e", b"i1", b"5:abc", b"l",
    b"-1:", b"li1e", b"d1:ae", b"di1ei2ee", b"d1:ai1e", b"i1ei2e", b"99999999999:a",
    b"i+1e",
)  # fmt: skip


def _malformed_queries(bed: Testbed) -> str:
    client = bed.client()
    key = bed.key().to_bytes(20)
    methods: Any = {b"ping": {}, b"find_node": {"target": key}}
    methods[b"get_peers"] = torrent = {"info_hash": key}
    methods[b"announce_peer"] = torrent | {
        "port": 7001,
        "token": get_token(client, key),
    }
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
    if (ping := bed.command("ping", live)).result != [where(live)]:
        text = "after a forged response and error, `ping` misses the real response"
        return Fault(text, ping)
    ping = bed.command("ping", silent)
    believed = {*ping.addresses, *bed.command("table").addresses}
    if any(not isinstance(parse(data), Query) for data in forger.inbox):
        text = "it answers a response, so two such nodes would never stop"
        return Fault(text, ping, needs_result=False)
    wrong = sorted(believed & {where(silent), where(forger)})
    text = f"after a forged response, `ping` or `table` gives {wrong}"
    return wrong and Fault(text, ping, needs_result=False)


def _malformed_responses(bed: Testbed) -> Fault | None:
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
        ping = bed.command("ping", puppet)
        table = bed.command("table")
        is_known = change in false_ids and where(puppet) in table.addresses
        if is_known or (change in false_ids[1:] and ping.result):
            text = f"{'`table`' if is_known else '`ping`'} gives a node with {change}"
            return Fault(text, ping, where(puppet), needs_result=False)
    if missed := missed_peers(bed, published):
        return missed[0]._replace(text=f"{len(missed)} wrong; {missed[0].text}")
    announcements = bed.commands(f"announce {key:040x} 7001" for key in published)
    for command in announcements:
        if command.result is None:
            return Fault(command.outcome, command, needs_result=bool(command.printed))
    if strays := {entry.peer for entry in bed.sent()} - {*bed.journal.names.values()}:
        return Fault(
            f"it queries {min(strays)}, a truncated contact", announcements[-1]
        )
    return None


def _endless(verb: str, size: int, bed: Testbed) -> Fault | None:
    key = bed.node.me.id ^ 1 << 120
    steps = count()
    start = 1 << 100

    def lead_on(liar: Any, query: Any) -> None:
        step = next(steps) if key_of(query) == key else 0
        closer = Contact(key ^ start - step - 1, liars[(step + 1) % size].getsockname())
        liar.send(krpc.write(Reply(query.tid, key ^ start - step, (closer,), b"tk")))

    liars = [bed.puppet(lead_on, key ^ start) for _ in range(size)]
    bed.command("ping", liars[0])
    lookup = bed.command(f"{verb} {key:040x}")
    heard = sum(len(liar.inbox) for liar in liars) - 1  # without the ping
    is_bounded = 0 < heard <= 200
    if is_bounded and lookup.result is not None:
        return None
    text = (
        f"it sent them {counted(heard, 'datagram')} (1 to 200 pass); {lookup.outcome}"
    )
    return Fault(text, lookup, needs_result=is_bounded and bool(lookup.printed))


ATTACKS: dict[str, Callable[[Testbed], object]] = {
    "it refuses malformed queries and goes on responding": _malformed_queries,
    "it ignores responses from nodes that it did not query": _forged_responses,
    "lookups succeed despite errors and malformed responses": _malformed_responses,
    "a lookup ends if a node keeps naming new ids": partial(_endless, "find_node", 1),
    "`find_node` ends in a chain of closer nodes": partial(_endless, "find_node", 205),
    "`get_peers` ends in a chain of closer nodes": partial(_endless, "get_peers", 205),
}
