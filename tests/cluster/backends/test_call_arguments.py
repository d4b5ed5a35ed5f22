"""The arguments of calls are checked against annotations, and never kill a node."""

import logging
import math
import random
from collections.abc import Sequence
from contextlib import suppress

import numpy as np
import pytest

from p2pkit import Cluster
from p2pkit.cli._arguments import arguments
from p2pkit.cluster.control.calls import method_of
from p2pkit.core import (
    Address,
    ClusterError,
    Contact,
    Id,
    LocalProtocolError,
    Message,
    MsgpackCodec,
    P2PError,
    Protocol,
    brief,
    format_address,
)
from p2pkit.core.context import public_methods
from p2pkit.protocols import AntiEntropy, BitTorrent, Gossipsub, Kademlia
from p2pkit.protocols.registry import PROTOCOLS, bundled_targets


class Note(Message, frozen=True):
    text: str


class Student(Protocol):
    codec = MsgpackCodec(Note)
    total = 0

    def receive(self, sender, message):
        pass

    def data(self, value: bytes, *more: bytes, last: bytes | None = None):
        return value, more, last

    def either(self, value: bytes | str):
        return value

    def peers(self, one: Address, others: Sequence[Address] = ()):
        return one, others

    def contact(self, peer: Contact):
        return peer

    def inexact(self, count: int, name: str, items: list[int], pair: tuple[int, int]):
        return count, name, items, pair

    def unresolved(self, thing: Missing, prose: "a count", data: bytes):  # noqa: F722, F821
        return thing, prose, data

    def plain(self, number):
        return number + 1

    def add(self, amount: int):
        self.total += amount
        return self.total

    def buggy(self, amount: int):
        return self.missing + amount


@pytest.fixture(params=["virtual", pytest.param("real", marks=pytest.mark.slow)])
def carrier(request):
    return {"carrier": "virtual"} if request.param == "virtual" else {"processes": 1}


@pytest.fixture
def cluster():
    with Cluster(Student, 3, carrier="virtual", seed=1) as made:
        yield made


def test_text_is_encoded_only_where_bytes_are_required(cluster):
    assert cluster[0].data("é", "b", last="c") == (b"\xc3\xa9", (b"b",), b"c")
    assert cluster[0].data(value="a") == (b"a", (), None)
    assert cluster[0].either("a") == "a"
    assert cluster[0].unresolved("a", "b", "c") == ("a", "b", b"c")


def test_a_peer_may_be_a_node_a_name_an_index_or_an_address(cluster):
    node = cluster[2]
    forms = [node, "n02", 2, np.int64(2), format_address(node.address)]

    for form in forms:
        assert cluster[0].peers(form, forms) == (node.address, [node.address] * 5)
        assert cluster[0].contact(form) == Contact(node.id, node.address)


def test_rejects_a_peer_that_is_not_in_the_cluster(cluster):
    with Cluster(Student, 3, carrier="virtual", seed=2) as other:
        for peer in ("n09", 3, True, "127.0.0.1", other[1]):
            with pytest.raises(LocalProtocolError, match="peers: one must be a peer"):
                cluster[0].peers(peer)


def test_inexact_annotations_pass_values_unchanged(cluster, caplog):
    method_of.cache_clear()
    given = 0.5, None, ("a",), [1, 2]

    with caplog.at_level(logging.WARNING, "p2pkit"):
        assert cluster[0].inexact(*given) == cluster[0].inexact(*given) == given

    assert caplog.text.count("count must be an integer, not 0.5") == 1
    count, _, items, _ = cluster[0].inexact(np.int8(1), "", np.arange(2), (1, 2))
    assert (type(count), type(items)) == (np.int8, np.ndarray)


def test_wrong_type_is_the_callers_error_but_a_bug_crashes_the_node(carrier):
    with Cluster(Student, 3, seed=1, **carrier) as cluster:
        with pytest.raises(LocalProtocolError, match="amount must be an integer"):
            cluster[0].add("one")
        assert cluster[0].add(2) == 2

        with pytest.raises(ClusterError, match="n01 crashed: AttributeError"):
            cluster[1].buggy("one")
        with pytest.raises(ClusterError, match="n02 crashed: TypeError"):
            cluster[2].plain("one")


def test_built_in_protocol_accepts_equivalent_values(carrier):
    with Cluster(Kademlia, 4, seed=1, **carrier) as cluster:
        node = cluster.wait_ready()[0]
        key = node.put("hello")

        assert node.put(bytearray(b"hello")) == key
        for form in (key, int(key), key.hex(), key.to_bytes(20)):
            assert cluster[1].get(form) == b"hello"
        for value in (7, [1, b"a"], {b"a": 1}):
            assert cluster[1].get(node.put(value)) == value
        for peer in ("n02", cluster[2], list(cluster[2].address)):
            assert node.ping(peer) == cluster[2].id
        node.bootstrap(one for one in cluster[1:])
        with pytest.raises(LocalProtocolError, match="get: key must be an id"):
            node.get("hello")


def test_rejected_call_changes_nothing():
    digests = []
    for values in ([], [None, 5, ["a"], "\ud800"]):
        with Cluster(AntiEntropy, 4, carrier="virtual", seed=1) as cluster:
            for value in values:
                with pytest.raises(LocalProtocolError, match="value must be bytes"):
                    cluster[0].put(b"color", value)
            cluster[0].put("shape", "round")
            cluster.advance(20)
            assert cluster[3].get("shape") == (b"round",)
            digests.append(cluster.trace.digest())

    assert digests[0] == digests[1]


def test_rejects_a_topic_that_peers_would_reject():
    with Cluster(Gossipsub, 3, carrier="virtual", seed=1) as cluster:
        cluster[0].subscribe("é" * 128)
        with pytest.raises(LocalProtocolError, match="at most 128"):
            cluster[0].subscribe("x" * 129)
        cluster.advance(5)

        assert not cluster.counters.rejected


def test_command_line_checks_the_parsed_values():
    assert arguments(Kademlia, "put", ["123"])[:2] == ((b"123",), ())
    assert arguments(Student, "unresolved", [*"abc"])[0] == ("a", "b", b"c")
    with pytest.raises(LocalProtocolError, match="peer must be a Neighbor"):
        arguments(BitTorrent, "ban", ["n01"])


NUMBERS = [-1, 0, 1, 2, 300, 70_000, 2**32, 2**64, 2**200, 10**400, 10**5000]
TEXTS = ["", "abc", "n02", " ", "\0", "é" * 200, "\ud800", "x" * 70_000]
BYTES = [b"", b"abc", b"\xff" * 20, b"k" * 32, b"x" * 2_000, b"x" * 70_000]
PEERS = [0, 1, 2, 3, ("127.0.0.1", 0), ("::1", 5), ("127.0.0.1", -1), ("a", 5)]
VALUES = {
    int: NUMBERS,
    Id: NUMBERS,
    float: [*NUMBERS, -1.5, 1e-300, 1e300, math.nan, math.inf, -math.inf],
    str: TEXTS,
    bytes: BYTES,
    Address: PEERS,
    Sequence[Address]: [[], *([one] for one in PEERS)],
    Sequence[bytes]: [[], *([one] for one in BYTES)],
}
OTHERS = [None, True, (), [None], {"a": None}, {"": b""}, {1}, 1j, Contact(-1, ("", 1))]
ANYTHING = [*OTHERS, *(one for values in VALUES.values() for one in values)]


def call_with_wrong_values(name, seed, calls_per_parameter):
    """Call each method with extreme values, other types and earlier results."""
    rng, kind, results = random.Random(f"{name}/{seed}"), PROTOCOLS[name], [None]

    def draw(parameter):
        typed = VALUES.get(parameter.annotation, ANYTHING)
        usual = [
            typed[1] if parameter.default is parameter.empty else parameter.default
        ]
        return rng.choice(rng.choice([usual, usual, typed, typed, results, ANYTHING]))

    verbs = [
        verb
        for verb in public_methods(kind)
        for _ in range(1 + calls_per_parameter * len(method_of(kind, verb).parameters))
    ]
    rng.shuffle(verbs)
    with Cluster(kind, 4, carrier="virtual", seed=seed) as cluster:
        for verb in verbs:
            parameters = method_of(kind, verb).parameters
            args = [draw(one) for one in parameters if one.kind < one.KEYWORD_ONLY]
            with suppress(P2PError):
                result = cluster.call(rng.randrange(4), verb, tuple(args), timeout_s=1)
                if result and parameters:
                    results.append(result[0] if type(result) is list else result)
            crashes = [one.crash for one in cluster.run.records if one.crash]
            assert not crashes, f"{verb}{brief(args)}: {crashes[0].traceback}"
        cluster.advance(30)
        assert len(cluster.snapshot().nodes) == len(cluster.alive) == 4


# These listings say that they leave out every limit, as on a TTL or a rumor's size.
UNBOUNDED = "textbook-flooding", "textbook-random-walk", "textbook-rumor"
BOUNDED = [one for one in bundled_targets() if one not in UNBOUNDED]


@pytest.mark.slow
@pytest.mark.parametrize("name", BOUNDED)
def test_no_wrong_value_kills_a_node(name):
    call_with_wrong_values(name, seed=0, calls_per_parameter=12)


@pytest.mark.thorough
@pytest.mark.parametrize("name", BOUNDED)
def test_no_wrong_value_kills_a_node_with_more_seeds(name):
    for seed in range(1, 5):
        call_with_wrong_values(name, seed, calls_per_parameter=25)
