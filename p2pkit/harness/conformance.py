"""Conformance: single messages to one node, ours or foreign, held against its wire.

A rule asks a node something and says what is unlike the specification. What a
specification only recommends, or leaves to an extension, is a choice of its own.
No codec of the kit is used: a node of ours must not be judged by its own mistakes.
Source: BEP 5 "DHT Protocol" and the BEPs that a rule names; memberlist, as programs
built on it speak; T. Klingberg and R. Manfredi, "Gnutella 0.6", draft of 2002.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from enum import IntEnum
from functools import partial
from hashlib import sha1
from itertools import count
from typing import Any, NamedTuple, TypeVar

import msgspec

from p2pkit.core import (
    Address,
    LocalProtocolError,
    RemoteProtocolError,
    RequestTimeout,
    format_address,
)
from p2pkit.core.libraries import bdecode, bencode
from p2pkit.net.node import is_numeric
from p2pkit.protocols.swim.wire import expand

ANSWER_S, TRIES = 0.3, 4
"""How long an answer may take, and how often is asked: datagrams get lost."""

STREAM_S = 5.0
"""How long a stream may be silent, on which nothing gets lost."""

OUR_ID = sha1(b"p2pkit conform").digest()

Fields = dict[bytes, Any]

T = TypeVar("T")


class Unlike(Exception):  # it is no error of ours
    """What came is not what the specification asks for."""


class Unseen(Unlike):
    """The node does not let us see what it does."""


class Rule(NamedTuple):
    """One thing that a specification says, and how to see it."""

    section: str
    claim: str
    ask: Callable[[Any], None]
    is_must: bool


class Found(NamedTuple):
    """What a node does about a rule; `unlike` says what else came, if so."""

    rule: Rule
    unlike: str = ""
    is_seen: bool = True

    @property
    def breaks(self) -> bool:
        """Whether it does not do what it must."""
        return bool(self.unlike) and self.rule.is_must and self.is_seen

    def __str__(self) -> str:
        verdict = "NO" if self.breaks else "own choice" if self.unlike else "yes"
        verdict = verdict if self.is_seen else "not seen"
        said = f": {self.unlike}" if self.unlike else ""
        return f"{verdict:<11}{self.rule.section:<24}{self.rule.claim}{said}"


def conform(protocol: str, address: Address) -> Iterator[Found]:
    """Yield the behavior of the node at an address for each rule of its protocol.

    Raises `RequestTimeout` if no node answers, and `LocalProtocolError` for an address
    outside this machine's loopback, because some messages are deliberately invalid.
    """
    if protocol not in WIRES:
        reason = f"nothing is known of the wire of {protocol!r}: say {', '.join(WIRES)}"
        raise LocalProtocolError(reason)
    if not is_numeric(address[0], outside=False):
        reason = (
            f"{format_address(address)} is not on this machine's loopback, and some "
            "messages are wrong on purpose: run the node that you examine here"
        )
        raise LocalProtocolError(reason)
    make_peer, rules = WIRES[protocol]
    with _line(address) as line:
        peer = make_peer(line)
        for rule in rules:
            try:
                rule.ask(peer)
            except Unlike as found:
                yield Found(rule, str(found), not isinstance(found, Unseen))
            except RequestTimeout:
                if rule is rules[0]:
                    raise
                yield Found(rule, "no answer")
            except OSError as error:
                yield Found(rule, str(error))
            else:
                yield Found(rule)


class Line:
    """A socket that asks one node."""

    def __init__(self, address: Address, asker: socket.socket) -> None:
        self.address, self.socket, self.numbers = address, asker, count(1)
        self.host, self.port = asker.getsockname()[:2]

    def ask(self, data: bytes, read: Callable[[bytes], T | None]) -> T:
        """Send a datagram until `read` finds the answer in one that comes back."""
        for _ in range(TRIES):
            self.socket.send(data)
            with suppress(TimeoutError, ConnectionRefusedError):
                while True:
                    came = self.socket.recv(65_536)
                    found = self._read(came, read)
                    if found is not None:
                        return found
        reason = (
            f"{format_address(self.address)} does not answer {data[:60]!r}: is a node "
            "of this protocol there?"
        )
        raise RequestTimeout(reason)

    def _read(self, came: bytes, read: Callable[[bytes], T | None]) -> T | None:
        try:
            return read(came)
        except (IndexError, ValueError, RemoteProtocolError) as error:
            reason = f"{came[:60]!r} cannot be read: {error}"
            raise Unlike(reason) from None


@contextmanager
def _line(address: Address) -> Iterator[Line]:
    family = socket.AF_INET6 if ":" in address[0] else socket.AF_INET
    with socket.socket(family, socket.SOCK_DGRAM) as asker:
        asker.connect(address)
        asker.settimeout(ANSWER_S)
        yield Line(address, asker)


class KrpcPeer:
    """A node of the Mainline DHT, as who asks it sees it."""

    def __init__(self, line: Line) -> None:
        self.line, self.port = line, line.port

    def ask(self, method: bytes, tid: bytes = b"", **arguments: Any) -> Fields:
        """Return the whole answer to a query, be it a reply or an error."""
        given = {b"id": OUR_ID} | {key.encode(): one for key, one in arguments.items()}
        tid = tid or b"%04d" % next(self.line.numbers)
        query = {b"t": tid, b"y": b"q", b"q": method, b"a": given}
        return self.send(bencode(query), tid)

    def send(self, data: bytes, tid: bytes) -> Fields:
        """Send any datagram; return the answer to the query `tid`."""

        def read(came: bytes) -> Fields | None:
            answer: Fields = bdecode(came)
            if type(answer) is not dict:
                reason = "no dictionary"
                raise ValueError(reason)
            is_ours = answer.get(b"t") == tid and answer.get(b"y") != b"q"
            return answer if is_ours else None

        return self.line.ask(data, read)

    def shout(self, data: bytes) -> None:
        """Send any datagram, and wait for nothing."""
        self.line.socket.send(data)

    def reply(self, method: bytes, **arguments: Any) -> Fields:
        """Return the values of the reply to a query."""
        answer = self.ask(method, **arguments)
        values = answer.get(b"r")
        if answer.get(b"y") != b"r" or type(values) is not dict:
            reason = f"{method.decode()} gets {_shown(answer)}"
            raise Unlike(reason)
        return values

    def refusal(self, method: bytes, code: int, **arguments: Any) -> None:
        """Say what is unlike an error of this code."""
        answer = self.ask(method, **arguments)
        error = answer.get(b"e")
        if type(error) is not list or error[:1] != [code]:
            raise Unlike(_shown(answer))


def _shown(answer: Fields) -> str:
    if answer.get(b"y") == b"e":
        return f"an error, {answer.get(b'e')!r}"
    reply = answer.get(b"r")
    return f"a reply with {', '.join(sorted(map(repr, reply or ())))}"


KRPC: list[Rule] = []
SWIM: list[Rule] = []
GNUTELLA: list[Rule] = []

Ask = Callable[[Any], None]


def _rule(
    wire: list[Rule], section: str, claim: str, *, is_must: bool = True
) -> Callable[[Ask], Ask]:
    def add(ask: Ask) -> Ask:
        wire.append(Rule(section, claim, ask, is_must))
        return ask

    return add


_must, _should = partial(_rule, KRPC), partial(_rule, KRPC, is_must=False)


def _require(holds: object, otherwise: str) -> None:
    if not holds:
        raise Unlike(otherwise)


def _strings(values: Fields, key: bytes, size: int) -> list[bytes]:
    """Return the pieces of a string, each of `size` bytes."""
    raw = values.get(key)
    if type(raw) is not bytes or len(raw) % size:
        reason = f"{key.decode()} is {raw!r:.60}"
        raise Unlike(reason)
    return [raw[at : at + size] for at in range(0, len(raw), size)]


@_must("BEP 5, ping", "a ping is answered with an id of 20 bytes, always the same")
def _ping(peer: KrpcPeer) -> None:
    ids = [peer.reply(b"ping").get(b"id") for _ in range(2)]
    _require(type(ids[0]) is bytes and len(ids[0]) == 20, f"the id is {ids[0]!r}")
    _require(ids[0] == ids[1], "the id changes")


@_must(
    "BEP 5, KRPC Protocol", "an answer repeats the transaction id, whatever its length"
)
def _tid(peer: KrpcPeer) -> None:
    for tid in (b"a", b"aa", b"\0\xff\0\xff", b"12345678"):
        peer.ask(b"ping", tid=tid)


@_must("BEP 5, find_node", "who looks for a node gets contacts of 26 bytes")
def _find_node(peer: KrpcPeer) -> None:
    _strings(peer.reply(b"find_node", target=_somewhere("node")), b"nodes", 26)


@_must(
    "BEP 5, get_peers",
    "who looks for peers gets a token, and contacts where no peer is known",
)
def _get_peers(peer: KrpcPeer) -> None:
    values = peer.reply(b"get_peers", info_hash=_somewhere("nobody"))
    _require(type(values.get(b"token")) is bytes, "there is no token")
    _strings(values, b"nodes", 26)


@_must(
    "BEP 5, announce_peer",
    "who announces itself with its token is found, at the port that it names",
)
def _announce(peer: KrpcPeer) -> None:
    _require((found := _announced(peer, "port", port=7777)) == 7777, f"at {found}")


@_must(
    "BEP 5, announce_peer",
    "with implied_port it is found at the port that it asks from",
)
def _implied(peer: KrpcPeer) -> None:
    found = _announced(peer, "implied", port=7777, implied_port=1)
    _require(found == peer.port, f"at {found}, not {peer.port}")


@_must("BEP 5, announce_peer", "who has no token of this node is not stored")
def _token(peer: KrpcPeer) -> None:
    torrent = _somewhere("thief")
    peer.ask(b"announce_peer", info_hash=torrent, port=7777, token=b"guess")
    values = peer.reply(b"get_peers", info_hash=torrent).get(b"values")
    _require(not values, f"it is found: {values!r}")


@_should(
    "BEP 5, Routing Table", "who only asks, and answers nothing, is not named to others"
)
def _mute(peer: KrpcPeer) -> None:
    known = _strings(peer.reply(b"find_node", target=OUR_ID), b"nodes", 26)
    _require(all(one[:20] != OUR_ID for one in known), "we are")


@_must("BEP 5, KRPC Protocol", "what is no message does no harm")
def _garbage(peer: KrpcPeer) -> None:
    ping = bencode({b"t": b"on", b"y": b"q", b"q": b"ping", b"a": {b"id": OUR_ID}})
    for data in (b"", b"GET / HTTP/1.1", b"d1:t2:aa1:y1:q", b"l" * 900, b"i7e"):
        peer.shout(data)
    peer.send(ping, b"on")


@_should("BEP 5, Errors", "a token that is wrong gets error 203")
def _bad_token(peer: KrpcPeer) -> None:
    given = {"info_hash": _somewhere("thief"), "port": 7777, "token": b"guess"}
    peer.refusal(b"announce_peer", 203, **given)


@_should("BEP 5, Errors", "an argument that is missing gets error 203")
def _no_target(peer: KrpcPeer) -> None:
    peer.refusal(b"find_node", 203)


@_should("BEP 5, Errors", "a method that nobody knows gets error 204")
def _unknown(peer: KrpcPeer) -> None:
    peer.refusal(b"vote", 204, target=_somewhere("vote"))


@_should("BEP 32", "who wants contacts on IPv6 gets them, of 38 bytes")
def _want(peer: KrpcPeer) -> None:
    want = peer.reply(b"find_node", target=_somewhere("node"), want=[b"n6"])
    _strings(want, b"nodes6", 38)


@_should("BEP 42", "an answer tells the asker its own address")
def _ip(peer: KrpcPeer) -> None:
    told = peer.ask(b"ping").get(b"ip")
    _require(type(told) is bytes and len(told) in (6, 18), "it does not")


@_should("BEP 44, immutable items", "a value that is put is found under its hash")
def _item(peer: KrpcPeer) -> None:
    key = sha1(bencode(b"conform")).digest()
    token = peer.reply(b"get", target=key).get(b"token")
    peer.reply(b"put", v=b"conform", token=token or b"")
    found = peer.reply(b"get", target=key).get(b"v")
    _require(found == b"conform", f"it is {found!r}")


@_should("BEP 44, messages", "a value of more than 1000 bytes gets error 205")
def _too_big(peer: KrpcPeer) -> None:
    token = peer.reply(b"get", target=_somewhere("big")).get(b"token")
    peer.refusal(b"put", 205, v=b"x" * 1001, token=token or b"")


@_should("BEP 51", "who asks for a sample of infohashes gets one")
def _sample(peer: KrpcPeer) -> None:
    sampled = peer.reply(b"sample_infohashes", target=_somewhere("sample"))
    _strings(sampled, b"samples", 20)


def _somewhere(name: str) -> bytes:
    return sha1(name.encode()).digest()


def _announced(peer: KrpcPeer, name: str, **arguments: int) -> int:
    """Announce a peer of our own host; return the port at which it is found."""
    torrent = _somewhere(f"{name} {peer.port}")
    token = peer.reply(b"get_peers", info_hash=torrent).get(b"token", b"")
    peer.reply(b"announce_peer", info_hash=torrent, token=token, **arguments)
    values = peer.reply(b"get_peers", info_hash=torrent).get(b"values")
    if type(values) is not list or not values or type(values[0]) is not bytes:
        reason = "it is not found"
        raise Unlike(reason)
    return int.from_bytes(values[0][-2:], "big")


# SWIM, as memberlist speaks it: a byte for the kind, then msgpack; datagrams may be
# checked, compressed, or hold several messages.

PING, INDIRECT_PING, ACK, PUSH_PULL, COMPOUND, COMPRESSED, NACK, CHECKED = (
    0, 1, 2, 6, 7, 9, 11, 12,
)  # fmt: skip


class SwimPeer:
    """A member of a memberlist cluster, as who asks it sees it."""

    def __init__(self, line: Line) -> None:
        self.line = line

    def acknowledged(self, *messages: bytes, number: int) -> list[int]:
        """Send messages and then a ping; return which numbers are acknowledged."""
        seen = list[int]()

        def read(came: bytes) -> bool | None:
            seen.extend(its for kind, its in _heard(came) if kind == ACK)
            return True if number in seen else None

        for one in messages:
            self.line.socket.send(one)
        self.line.ask(_swim_ping(number), read)
        return seen


def _swim_ping(number: int, node: str = "") -> bytes:
    return _packed(PING, SeqNo=number, Node=node)


def _packed(kind: int, **body: Any) -> bytes:
    return bytes([kind]) + msgspec.msgpack.encode(body)


# Bodies are searched, not decoded: old msgpack marks bytes as text. The first byte of a
# value tells how many more hold its length, or the value itself.
_SIZES = {
    0xC4: 1, 0xC5: 2, 0xC6: 4, 0xCC: 1, 0xCD: 2, 0xCE: 4, 0xCF: 8, 0xD9: 1, 0xDA: 2,
    0xDB: 4,
}  # fmt: skip


def _heard(data: bytes) -> Iterator[tuple[int, int]]:
    """Yield kind and number of each ping and answer in a datagram."""
    kind = data[0]
    if kind == CHECKED:
        yield from _heard(data[5:])
    elif kind == COMPRESSED:
        start = data.index(b"\xa3Buf") + 4
        codes = data[start + 1 + _SIZES.get(data[start], 0) :]
        yield from _heard(expand(codes, 65_536))
    elif kind == COMPOUND:
        at = 2 + 2 * data[1]
        for place in range(2, at, 2):
            length = int.from_bytes(data[place : place + 2], "big")
            yield from _heard(data[at : at + length])
            at += length
    elif kind in (PING, ACK, NACK):
        start = data.index(b"\xa5SeqNo") + 6
        size = _SIZES.get(data[start], 0)
        yield kind, int.from_bytes(data[start + bool(size) :][: size or 1], "big")


@_rule(SWIM, "memberlist, ping", "a ping is acknowledged under its number")
def _acknowledges(peer: SwimPeer) -> None:
    peer.acknowledged(number=1)


@_rule(SWIM, "memberlist, ping", "a ping for another member is not acknowledged")
def _for_another(peer: SwimPeer) -> None:
    _require(2 not in peer.acknowledged(_swim_ping(2, "nobody"), number=3), "it is")


@_rule(SWIM, "memberlist, compound", "each message of a datagram is heard")
def _hears_all(peer: SwimPeer) -> None:
    pings = _swim_ping(4), _swim_ping(5)
    lengths = b"".join(len(one).to_bytes(2, "big") for one in pings)
    both = bytes([COMPOUND, len(pings)]) + lengths + b"".join(pings)
    seen = peer.acknowledged(both, number=6)
    _require({4, 5} <= {*seen}, f"of 4 and 5 are acknowledged {seen[:-1]}")


@_rule(SWIM, "memberlist, messages", "what is no message does no harm")
def _lives_on(peer: SwimPeer) -> None:
    peer.acknowledged(b"\0", b"\xff" * 50, b"\x07\xff\0", b"\x09\x80", number=7)


@_rule(SWIM, "memberlist, push/pull", "who sends its table on a stream gets one")
def _table(peer: SwimPeer) -> None:
    with socket.create_connection(peer.line.address, STREAM_S) as stream:
        stream.sendall(_packed(PUSH_PULL, Nodes=0, UserStateLen=0, Join=False))
        came = stream.recv(1)
    _require(came in (b"\x06", b"\x09"), f"the answer begins with {came!r}")


@_rule(
    SWIM,
    "SWIM 3.1, ping-req",
    "who is asked to ping a stranger does, and tells",
    is_must=False,
)
def _indirect(peer: SwimPeer) -> None:
    line = peer.line
    host = socket.inet_aton(line.host).decode()
    asked = {"SeqNo": 8, "Target": host, "Port": line.port, "Node": "us", "Nack": True}

    def read(came: bytes) -> bool | None:
        for kind, number in _heard(came):
            if kind == PING:
                line.socket.send(_packed(ACK, SeqNo=number, Payload=""))
            elif (kind, number) == (ACK, 8):
                return True
        return None

    line.ask(_packed(INDIRECT_PING, **asked), read)


# Gnutella: greetings in lines of text, then messages with a head of 23 bytes. What a
# servent does with the messages of others, only another neighbor of it can see.


class Kind(IntEnum):
    """What a message is."""

    PING, PONG, BYE, PUSH, QUERY, HIT = 0x00, 0x01, 0x02, 0x40, 0x80, 0x81
    UNKNOWN = 0x77


Carried = tuple[int, int, int, bytes]
"""Kind, TTL and hops of a message, and its payload."""

HEADERS = b"User-Agent: conform\r\nX-Ultrapeer: True\r\nX-Query-Routing: 0.1\r\n\r\n"
GGEP = b"\xc3\x82BH\x40"
"""An extension without a value."""


class ServentPeer:
    """A servent, as its neighbors see it."""

    def __init__(self, line: Line) -> None:
        self.line = line

    @contextmanager
    def stream(self, place: int = 0) -> Iterator[socket.socket]:
        """Open a stream; one servent takes but one from each host."""
        to = self.line.address
        with socket.socket(self.line.socket.family) as stream:
            stream.settimeout(STREAM_S)
            with suppress(OSError):  # not every system has so many hosts
                stream.bind((f"127.0.0.{place + 1}", 0))
            try:
                stream.connect(to)
            except OSError as error:
                reason = f"{format_address(to)} takes no stream: is a servent there?"
                raise RequestTimeout(reason) from error
            yield stream

    @contextmanager
    def neighbors(self, most: int) -> Iterator[list[Neighbor]]:
        """Become several neighbors of it."""
        with ExitStack() as streams:
            found = []
            for place in range(most):
                stream = streams.enter_context(self.stream(place))
                status = _greeted(stream, b"GNUTELLA CONNECT/0.6\r\n" + HEADERS)
                if b" 200" not in status[:17]:
                    reason = f"it turns neighbor {place + 1} away, with {status[:60]!r}"
                    raise Unseen(reason)
                stream.sendall(b"GNUTELLA/0.6 200 OK\r\n\r\n")
                found.append(Neighbor(stream, self.line.numbers))
            yield found


def _greeted(stream: socket.socket, offer: bytes) -> bytes:
    """Say some lines; return those that come back."""
    stream.sendall(offer)
    lines = b""
    while not lines.endswith((b"\n\n", b"\n\r\n")):
        lines += _read(stream, 1)  # what follows is no text
    return lines


def _read(stream: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        came = stream.recv(size - len(data))
        if not came:
            reason = f"it closes the stream, after {data[:60]!r}"
            raise Unlike(reason)
        data += came
    return data


class Neighbor:
    """One stream to a servent, after the greetings."""

    def __init__(self, stream: socket.socket, numbers: Iterator[int]) -> None:
        self.stream, self.numbers = stream, numbers

    def say(
        self, kind: Kind, data: bytes = b"", guid: bytes = b"", ttl: int = 3
    ) -> bytes:
        """Send a message that has made one hop; return its id."""
        guid = guid or _somewhere(f"{self.stream} {next(self.numbers)}")[:16]
        head = guid + bytes([kind, ttl, 1]) + len(data).to_bytes(4, "little")
        self.stream.sendall(head + data)
        return guid

    def ask(self, words: str, guid: bytes = b"", ttl: int = 3) -> bytes:
        """Send a question; return its id."""
        return self.say(Kind.QUERY, b"\0\0" + words.encode() + b"\0", guid, ttl)

    def hear(self, kind: Kind, guid: bytes) -> list[tuple[bytes, Carried]]:
        """Return what comes, up to a message of this kind and id."""
        heard = list[tuple[bytes, Carried]]()
        while not heard or (heard[-1][0], heard[-1][1][0]) != (guid, kind):
            head = _read(self.stream, 23)
            data = _read(self.stream, int.from_bytes(head[19:], "little"))
            heard.append((head[:16], (head[16], head[17], head[18], data)))
        return heard

    def last(self, kind: Kind, guid: bytes) -> Carried:
        """Return the next message of this kind and id."""
        return self.hear(kind, guid)[-1][1]

    def ping(self, data: bytes = b"") -> bytes:
        """Return what a ping is answered with."""
        return self.last(Kind.PONG, self.say(Kind.PING, data, ttl=1))[3]


def _told(one: Neighbor, other: Neighbor, guid: bytes) -> list[Carried]:
    """Return what of this id reached the other, before a question that comes last."""
    heard = _hear_question(other, one.ask("conform last"))
    return [message for its, message in heard if its == guid]


def _hear_question(other: Neighbor, guid: bytes) -> list[tuple[bytes, Carried]]:
    try:
        return other.hear(Kind.QUERY, guid)
    except TimeoutError:
        reason = "no question goes on to others"
        raise Unseen(reason) from None


_servent = partial(_rule, GNUTELLA)


@_servent("Gnutella 0.6, 2.1", "who offers version 0.6 is answered with a status")
def _greets(peer: ServentPeer) -> None:
    with peer.stream() as stream:
        came = _greeted(stream, b"GNUTELLA CONNECT/0.6\r\n" + HEADERS)
    is_status = came.startswith(b"GNUTELLA/0.") and came[13:16].isdigit()
    _require(is_status, f"with {came[:60]!r}")


@_servent(
    "Gnutella 0.6, 2.2.4", "a ping is answered under its id, with the port of the node"
)
def _pongs(peer: ServentPeer) -> None:
    with peer.neighbors(1) as (one,):
        port = int.from_bytes(one.ping()[:2], "little")
    _require(port == peer.line.address[1], f"with port {port}")


@_servent("Gnutella 0.6, 2.2.7.1", "a question goes on to the others, one hop further")
def _floods(peer: ServentPeer) -> None:
    with peer.neighbors(2) as (one, other):
        _, ttl, hops, _ = other.last(Kind.QUERY, one.ask("conform"))
    _require((ttl, hops) == (2, 2), f"TTL 3 and hops 1 become {ttl} and {hops}")


@_servent("Gnutella 0.6, 2.2.7.1", "a question whose TTL is used up goes no further")
def _ends(peer: ServentPeer) -> None:
    with peer.neighbors(2) as (one, other):
        _require(not _told(one, other, one.ask("conform", ttl=1)), "it does")


@_servent("Gnutella 0.6, 2.2.7.1", "a question that was heard before goes no further")
def _twice(peer: ServentPeer) -> None:
    with peer.neighbors(2) as (one, other):
        guid = one.ask("conform")
        one.ask("conform", guid)
        times = len(_told(one, other, guid))
    _require(times == 1, f"it is passed on {times} times")


@_servent(
    "Gnutella 0.6, 2.2.7.1", "a hit goes back to who has asked, and to nobody else"
)
def _returns(peer: ServentPeer) -> None:
    with peer.neighbors(3) as (asks, has, other):
        guid = _hit(asks, has)
        to_others = [one for one in _told(asks, other, guid) if one[0] == Kind.HIT]
    _require(not to_others, "others hear it, too")


@_servent("Gnutella 0.6, 2.2.8", "a push goes to the servent whose hit came by")
def _pushes(peer: ServentPeer) -> None:
    with peer.neighbors(2) as (asks, has):
        _hit(asks, has)
        wanted = OUR_ID[:16] + b"\1\0\0\0" + b"\x7f\0\0\1" + b"\1\0"
        came = has.last(Kind.PUSH, asks.say(Kind.PUSH, wanted))[3]
    _require(came == wanted, f"as {came!r}")


def _hit(asks: Neighbor, has: Neighbor) -> bytes:
    """Have a question answered by another neighbor; return its id."""
    file = b"\1\0\0\0" + b"\1\0\0\0" + b"conform\0\0"
    found = b"\1" + b"\1\0" + b"\x7f\0\0\1" + b"\0\0\0\0" + file + OUR_ID[:16]
    guid = asks.ask("conform")
    _hear_question(has, guid)
    has.say(Kind.HIT, found, guid)
    asks.last(Kind.HIT, guid)
    return guid


@_servent("Gnutella 0.6, 2.2.1", "a message of an unknown kind does no harm")
def _goes_on(peer: ServentPeer) -> None:
    with peer.neighbors(1) as (one,):
        one.say(Kind.UNKNOWN, b"conform")
        one.ping()


_may = partial(_servent, is_must=False)


@_may("Gnutella 0.6, 2.2.1", "a question is not to go further than 7 hops")
def _reins(peer: ServentPeer) -> None:
    with peer.neighbors(2) as (one, other):
        came = _told(one, other, one.ask("conform", ttl=9))
    _require(all(ttl + hops <= 7 for _, ttl, hops, _ in came), f"it is: {came}")


@_may("Gnutella 0.6, 2.2.7.1", "a hit for no question goes no further")
def _drops(peer: ServentPeer) -> None:
    with peer.neighbors(2) as (one, other):
        _require(not _told(one, other, one.say(Kind.HIT, b"\0" * 27)), "it does")


@_may("Gnutella 0.6, 2.2.9", "who says Bye is left")
def _leaves(peer: ServentPeer) -> None:
    with peer.neighbors(1) as (one,):
        one.say(Kind.BYE, b"\xc8\0conform\0", ttl=1)
        while one.stream.recv(4096):
            pass


@_may("Gnutella 0.6, 2.3", "a ping with an extension is answered")
def _extended(peer: ServentPeer) -> None:
    with peer.neighbors(1) as (one,):
        one.ping(GGEP)


@_may("Gnutella 0.4", "who offers version 0.4 is taken")
def _old(peer: ServentPeer) -> None:
    with peer.stream() as stream:
        came = _greeted(stream, b"GNUTELLA CONNECT/0.4\n\n")
    _require(came.startswith(b"GNUTELLA OK"), f"it hears {came[:60]!r}")


WIRES: dict[str, tuple[Callable[[Line], Any], list[Rule]]] = {
    "kademlia": (KrpcPeer, KRPC),
    "swim": (SwimPeer, SWIM),
    "gnutella": (ServentPeer, GNUTELLA),
}
"""What can be examined: who asks a node, and the rules of its wire."""
