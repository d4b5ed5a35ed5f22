"""The rules of the Mainline DHT.

Source: BEP 5 "DHT Protocol", and the BEPs that a rule names.
"""

from functools import partial
from hashlib import sha1
from typing import Any

from p2pkit.core import brief
from p2pkit.core.libraries import bdecode, bencode
from p2pkit.harness.conformance.rules import (
    Deviation,
    Rule,
    add_rule,
    expect,
    hash_id,
)
from p2pkit.harness.conformance.udp_client import Line

OUR_ID = sha1(b"p2pkit conform").digest()

Fields = dict[bytes, Any]


class KrpcPeer:
    """A client of the Mainline DHT node under test."""

    def __init__(self, line: Line) -> None:
        self.line = line
        self.port = line.port

    def ask(self, method: bytes, tid: bytes = b"", **arguments: Any) -> Fields:
        """Send a query and return the whole response, whether reply or error."""
        fields = {b"id": OUR_ID} | {
            key.encode(): value for key, value in arguments.items()
        }
        tid = tid or b"%04d" % next(self.line.numbers)
        query = {b"t": tid, b"y": b"q", b"q": method, b"a": fields}
        return self.send(bencode(query), tid)

    def send(self, data: bytes, tid: bytes) -> Fields:
        """Send raw bytes; return the response with transaction id `tid`."""

        def read(data_in: bytes) -> Fields | None:
            answer: Fields = bdecode(data_in)
            if type(answer) is not dict:
                reason = "no dictionary"
                raise ValueError(reason)
            is_ours = answer.get(b"t") == tid and answer.get(b"y") != b"q"
            return answer if is_ours else None

        return self.line.ask(data, read)

    def shout(self, data: bytes) -> None:
        """Send raw bytes without waiting for a response."""
        self.line.socket.send(data)

    def reply(self, method: bytes, **arguments: Any) -> Fields:
        """Return the values of the reply to a query."""
        answer = self.ask(method, **arguments)
        values = answer.get(b"r")
        if answer.get(b"y") != b"r" or type(values) is not dict:
            reason = f"{method.decode()} gets {_describe(answer)}"
            raise Deviation(reason)
        return values

    def refusal(self, method: bytes, code: int, **arguments: Any) -> None:
        """Raise `Deviation` unless the query is answered with this error code."""
        answer = self.ask(method, **arguments)
        error = answer.get(b"e")
        if type(error) is not list or error[:1] != [code]:
            raise Deviation(_describe(answer))


def _describe(answer: Fields) -> str:
    if answer.get(b"y") == b"e":
        return f"an error, {answer.get(b'e')!r}"
    return f"a reply with {', '.join(sorted(map(repr, answer.get(b'r') or ())))}"


KRPC: list[Rule] = []


_must = partial(add_rule, KRPC)
_should = partial(add_rule, KRPC, is_must=False)


def _split_field(values: Fields, key: bytes, size: int) -> list[bytes]:
    """Split the string under `key` into pieces of `size` bytes."""
    raw: Any = values.get(key)
    is_whole = type(raw) is bytes and not len(raw) % size
    expect(is_whole, f"{key.decode()} is {brief(raw)}")
    return [raw[start : start + size] for start in range(0, len(raw), size)]


@_must("BEP 5, ping", "a ping returns the same 20-byte node id each time")
def _ping(peer: KrpcPeer) -> None:
    ids = [peer.reply(b"ping").get(b"id") for _ in range(2)]
    expect(type(ids[0]) is bytes and len(ids[0]) == 20, f"the id is {ids[0]!r}")
    expect(ids[0] == ids[1], "the id changes")


@_must("BEP 5, KRPC Protocol", "a response echoes a transaction id of any length")
def _echoes_tid(peer: KrpcPeer) -> None:
    for tid in (b"a", b"aa", b"\0\xff\0\xff", b"12345678"):
        peer.ask(b"ping", tid=tid)


@_must("BEP 5, find_node", "find_node returns 26-byte contacts")
def _find_node(peer: KrpcPeer) -> None:
    _split_field(peer.reply(b"find_node", target=hash_id("node")), b"nodes", 26)


@_must(
    "BEP 5, get_peers", "get_peers returns a token, and contacts if no peer is known"
)
def _get_peers(peer: KrpcPeer) -> None:
    values = peer.reply(b"get_peers", info_hash=hash_id("nobody"))
    expect(type(values.get(b"token")) is bytes, "there is no token")
    _split_field(values, b"nodes", 26)


@_must(
    "BEP 5, announce_peer", "an announcement with a valid token is stored with its port"
)
def _announce(peer: KrpcPeer) -> None:
    expect((port := _announced_port(peer, "port", port=7777)) == 7777, f"port {port}")


@_must("BEP 5, announce_peer", "with implied_port, the source port is stored")
def _implied_port(peer: KrpcPeer) -> None:
    port = _announced_port(peer, "implied", port=7777, implied_port=1)
    expect(port == peer.port, f"port {port}, not {peer.port}")


@_must("BEP 5, announce_peer", "an announcement with an invalid token is not stored")
def _ignores_bad_token(peer: KrpcPeer) -> None:
    torrent = hash_id("thief")
    peer.ask(b"announce_peer", info_hash=torrent, port=7777, token=b"guess")
    values = peer.reply(b"get_peers", info_hash=torrent).get(b"values")
    expect(not values, f"get_peers returns {values!r}")


@_should(
    "BEP 5, Routing Table", "a peer that never responds is not returned as a contact"
)
def _omits_silent_peer(peer: KrpcPeer) -> None:
    known = _split_field(peer.reply(b"find_node", target=OUR_ID), b"nodes", 26)
    expect(all(contact[:20] != OUR_ID for contact in known), "it was returned")


@_must("BEP 5, KRPC Protocol", "the node survives malformed datagrams")
def _survives_garbage(peer: KrpcPeer) -> None:
    ping = bencode({b"t": b"on", b"y": b"q", b"q": b"ping", b"a": {b"id": OUR_ID}})
    for data in (b"", b"GET / HTTP/1.1", b"d1:t2:aa1:y1:q", b"l" * 900, b"i7e"):
        peer.shout(data)
    peer.send(ping, b"on")


@_should("BEP 5, Errors", "an invalid token gets error 203")
def _rejects_bad_token(peer: KrpcPeer) -> None:
    arguments = {"info_hash": hash_id("thief"), "port": 7777, "token": b"guess"}
    peer.refusal(b"announce_peer", 203, **arguments)


@_should("BEP 5, Errors", "a missing argument gets error 203")
def _rejects_no_target(peer: KrpcPeer) -> None:
    peer.refusal(b"find_node", 203)


@_should("BEP 5, Errors", "an unknown method gets error 204")
def _rejects_unknown_method(peer: KrpcPeer) -> None:
    peer.refusal(b"vote", 204, target=hash_id("vote"))


@_should("BEP 32", "want=n6 returns 38-byte IPv6 contacts")
def _honors_want(peer: KrpcPeer) -> None:
    want = peer.reply(b"find_node", target=hash_id("node"), want=[b"n6"])
    _split_field(want, b"nodes6", 38)


@_should("BEP 42", "a response contains the requester's address")
def _reports_ip(peer: KrpcPeer) -> None:
    reported = peer.ask(b"ping").get(b"ip")
    expect(type(reported) is bytes and len(reported) in (6, 18), "no valid ip field")


@_should("BEP 44, immutable items", "a stored value is returned under its hash")
def _stores_item(peer: KrpcPeer) -> None:
    key = sha1(bencode(b"conform")).digest()
    token = peer.reply(b"get", target=key).get(b"token")
    peer.reply(b"put", v=b"conform", token=token or b"")
    stored = peer.reply(b"get", target=key).get(b"v")
    expect(stored == b"conform", f"get returns {stored!r}")


@_should("BEP 44, messages", "a value of more than 1000 bytes gets error 205")
def _rejects_big_item(peer: KrpcPeer) -> None:
    token = peer.reply(b"get", target=hash_id("big")).get(b"token")
    peer.refusal(b"put", 205, v=b"x" * 1001, token=token or b"")


@_should("BEP 51", "sample_infohashes returns a sample")
def _samples_infohashes(peer: KrpcPeer) -> None:
    sampled = peer.reply(b"sample_infohashes", target=hash_id("sample"))
    _split_field(sampled, b"samples", 20)


def _announced_port(peer: KrpcPeer, name: str, **arguments: int) -> int:
    """Announce a peer on our host; return the port that `get_peers` reports."""
    torrent = hash_id(f"{name} {peer.port}")
    token = peer.reply(b"get_peers", info_hash=torrent).get(b"token", b"")
    peer.reply(b"announce_peer", info_hash=torrent, token=token, **arguments)
    values: Any = peer.reply(b"get_peers", info_hash=torrent).get(b"values")
    is_found = type(values) is list and values and type(values[0]) is bytes
    expect(is_found, "get_peers does not return the announced peer")
    return int.from_bytes(values[0][-2:], "big")
