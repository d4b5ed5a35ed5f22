"""A libtorrent session, with its own defaults, in a cluster of host processes."""

import asyncio
import os
import sys
from collections.abc import Callable, Iterator

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from p2pkit import Cluster
from p2pkit.core import Id, format_address
from p2pkit.protocols import Kademlia
from tests.support.libtorrent_client import (
    RESPONSE_TIMEOUT_S,
    Client,
    require_libtorrent,
)

pytestmark = [
    pytest.mark.sockets,
    pytest.mark.slow,
    pytest.mark.skipif(
        sys.platform != "linux", reason="its defaults want a /24 for each node"
    ),
]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    require_libtorrent()
    with Cluster(Kademlia, 32, processes=4, seed=7, progress="none") as cluster:
        cluster.wait_ready()
        yield cluster


@pytest.fixture(scope="module")
def client(cluster: Cluster) -> Iterator[Client]:
    with Client(format_address(cluster.addresses[0])) as client:
        asyncio.run(client.wait_until_joined())
        yield client


def wait(cluster: Cluster, holds: Callable[[], object]) -> None:
    cluster.wait_until(lambda _: holds(), RESPONSE_TIMEOUT_S)


def test_client_adds_cluster_nodes_to_its_routing_table(
    cluster: Cluster, client: Client
) -> None:
    wait(cluster, lambda: client.table_size() >= 8)


def test_cluster_nodes_add_the_client_to_their_routing_tables(
    cluster: Cluster, client: Client
) -> None:
    port = client.listen_port()

    def is_known() -> bool:
        edges = (edge for node in cluster.snapshot().nodes for edge in node.edges)
        return any(edge.to.address == ("127.0.0.1", port) for edge in edges)

    wait(cluster, is_known)


def test_immutable_items_are_exchanged_in_both_directions(
    cluster: Cluster, client: Client
) -> None:
    ours = cluster[3].put(b"from us")
    theirs, taken = asyncio.run(client.put(b"from it"))

    assert asyncio.run(client.get(ours.to_bytes(20, "big"))) == b"from us"
    assert taken >= 7
    for index in (2, 30):
        assert cluster[index].get(Id.parse(theirs)) == b"from it"


def test_mutable_items_are_exchanged_in_both_directions(
    cluster: Cluster, client: Client
) -> None:
    pairs = [Ed25519PrivateKey.generate() for _ in range(2)]
    (ours, our_key), (theirs, their_key) = (
        (one.private_bytes_raw(), one.public_key().public_bytes_raw()) for one in pairs
    )

    for number, value in enumerate((b"first", b"second"), 1):
        cluster[number].put_mutable(ours, value, seq=number)
        found = asyncio.run(client.get_mutable(our_key))
        assert (found.item, found.seq) == (value, number)

        put = asyncio.run(client.put_mutable(theirs, their_key, value))
        assert put.num_success >= 7
        item = cluster[9].get_mutable(their_key)
        assert (item.value, item.seq) == (value, number)


def test_announced_peers_are_found_both_ways(cluster: Cluster, client: Client) -> None:
    ours, theirs = os.urandom(20), os.urandom(20)

    cluster[5].announce(Id.parse(ours), 6999)
    asyncio.run(client.announce(theirs, 51413))

    found = asyncio.run(client.get_peers(ours))
    assert (cluster.addresses[5][0], 6999) in found
    wait(cluster, lambda: cluster[17].get_peers(Id.parse(theirs)))
    assert cluster[17].get_peers(Id.parse(theirs)) == [("127.0.0.1", 51413)]
