"""A libtorrent client joins a DHT of 32 of our nodes.

Each test runs twice: with one host per node, where libtorrent keeps its defaults, and
with all nodes on 127.0.0.1, where its per-address limits are lifted.
"""

import hashlib
import os
from collections.abc import Iterator

import pytest
from bencode2 import bencode
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from p2pkit.core import Contact, Id
from tests.support.libtorrent_client import SHARED_HOST, MixedDht, world

pytestmark = pytest.mark.sockets

LAYOUTS = {
    # By default, libtorrent's routing table accepts one node per /24 network.
    "own hosts": ([f"127.40.{i}.1" for i in range(32)], {}),
    "shared host": (["127.0.0.1"] * 32, SHARED_HOST),
}


@pytest.fixture(scope="module", params=list(LAYOUTS))
def both(request: pytest.FixtureRequest) -> Iterator[MixedDht]:
    hosts, settings = LAYOUTS[request.param]
    with world(hosts, **settings) as made:
        yield made


def key_pair() -> tuple[bytes, bytes]:
    secret = Ed25519PrivateKey.generate()
    return secret.private_bytes_raw(), secret.public_key().public_bytes_raw()


def test_client_fills_its_routing_table_from_our_nodes(both: MixedDht) -> None:
    assert both.wait(lambda: both.client.table_size() >= 8)


def test_client_is_added_to_our_routing_tables(both: MixedDht) -> None:
    client = "127.0.0.1", both.client.listen_port()

    assert both.wait(
        lambda: any(
            edge.to.address == client
            for node in both.nodes
            for edge in node.protocol.neighbors()
        )
    )


def test_client_answers_sample_infohashes(both: MixedDht) -> None:
    node = both.nodes[3].protocol
    address = "127.0.0.1", both.client.listen_port()
    client = Contact(both(node.ping(address)), address)

    assert isinstance(both(node.sample_infohashes(client)), list)


def test_our_nodes_find_what_the_client_announced(both: MixedDht) -> None:
    infohash = os.urandom(20)
    key = Id.parse(infohash)
    both(both.client.announce(infohash, 51413))

    holders = [node.protocol for node in both.nodes]
    assert both.wait(lambda: sum(key in one.inspect()["peers"] for one in holders) >= 7)
    for node in (both.nodes[3], both.nodes[17]):
        assert both(node.protocol.get_peers(key)) == [("127.0.0.1", 51413)]


def test_client_finds_what_our_node_announced(both: MixedDht) -> None:
    infohash, node = os.urandom(20), both.nodes[5]
    both(node.protocol.announce(Id.parse(infohash), 6999))

    found = both(both.client.get_peers(infohash))
    assert (node.me.address[0], 6999) in found


@pytest.mark.parametrize("value", [b"from us", 7, [b"a", 1], {b"k": b"v"}], ids=repr)
def test_client_gets_our_immutable_items(both: MixedDht, value: object) -> None:
    key = both(both.nodes[3].protocol.put(value))

    assert key == int.from_bytes(hashlib.sha1(bencode(value)).digest(), "big")
    assert both(both.client.get(key.to_bytes(20, "big"))) == value


@pytest.mark.parametrize("value", [b"from it", 7, [b"a", 1], {b"k": b"v"}], ids=repr)
def test_our_nodes_get_immutable_items_of_the_client(
    both: MixedDht, value: object
) -> None:
    key, taken = both(both.client.put(value))

    assert taken >= 7
    for node in (both.nodes[2], both.nodes[30]):
        assert both(node.protocol.get(Id.parse(key))) == value


@pytest.mark.slow
@pytest.mark.parametrize("salt", [b"", b"chapter 1"])
def test_client_gets_our_mutable_items(both: MixedDht, salt: bytes) -> None:
    secret, public = key_pair()
    for number, value in enumerate((b"first", b"second"), 1):
        put = both.nodes[number].protocol.put_mutable
        both(put(secret, value, seq=number, salt=salt))

        found = both(both.client.get_mutable(public, salt))
        assert (found.item, found.seq) == (value, number)


@pytest.mark.slow
@pytest.mark.parametrize("salt", [b"", b"chapter 1"])
def test_our_nodes_get_mutable_items_of_the_client(both: MixedDht, salt: bytes) -> None:
    secret, public = key_pair()
    for number, value in enumerate((b"first", b"second"), 1):
        put = both(both.client.put_mutable(secret, public, value, salt))
        assert put.num_success >= 7

        item = both(both.nodes[9].protocol.get_mutable(public, salt=salt))
        assert (item.value, item.seq) == (value, number)
