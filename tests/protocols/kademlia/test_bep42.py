"""Node ids derived from IP addresses, checked against BEP 42's five vectors."""

import random

import pytest

from p2pkit.protocols import Kademlia, KademliaConfig
from p2pkit.protocols.kademlia import hardened

PUBLISHED = [
    ("124.31.75.21", 1, "5fbfbff10c5d6a4ec8a88e4c6ab4c28b95eee401"),
    ("21.75.31.124", 86, "5a3ce9c14e7a08645677bbd1cfe7d8f956d53256"),
    ("65.23.51.170", 22, "a5d43220bc8f112a3d426c84764f8c2a1150e616"),
    ("84.124.73.14", 65, "1b0321dd1bb1fe518101ceef99462b947a01ff41"),
    ("43.213.53.83", 90, "e56f6cbf5b7c4be0237986d5243b87aa6d51305a"),
]


@pytest.mark.parametrize(("host", "r", "node_id"), PUBLISHED)
def test_published_id_matches_its_address_in_the_first_21_bits(host, r, node_id):
    number = int(node_id, 16)

    assert hardened.is_valid_id(number, host)
    assert hardened.id_prefix(host, r) >> 11 == number >> 139


@pytest.mark.parametrize(("host", "r", "node_id"), PUBLISHED)
def test_published_id_is_invalid_for_other_address_or_flipped_bit(host, r, node_id):
    number = int(node_id, 16)

    assert not hardened.is_valid_id(number, "21.75.31.125")
    assert not hardened.is_valid_id(number ^ 1 << 159, host)
    assert not hardened.is_valid_id(number ^ 1 << 139, host)
    assert hardened.is_valid_id(number ^ 1 << 138, host)


@pytest.mark.parametrize("host", ["8.8.8.8", "2a00:1450:4001:80b::200e"])
def test_generated_ids_are_valid_and_have_eight_prefixes_per_host(host):
    rng = random.Random(7)

    ids = [hardened.make_id(host, rng) for _ in range(200)]

    assert all(hardened.is_valid_id(node_id, host) for node_id in ids)
    assert len({node_id >> 139 for node_id in ids}) == 8
    assert len(set(ids)) == 200


@pytest.mark.parametrize(
    "host",
    [
        "127.0.0.1", "10.1.2.3", "172.16.0.1", "172.31.0.1", "192.168.1.1",
        "169.254.1.1", "100.64.0.1", "100.127.255.1", "::1", "fe80::1", "fd12::1",
    ],
)  # fmt: skip
def test_local_host_is_exempt_from_the_id_check(host):
    assert hardened.is_valid_id(0, host)
    assert hardened.is_valid_id((1 << 160) - 1, host)


# Pitfall: Python calls these private, but libtorrent rejects a mismatched id there.
@pytest.mark.parametrize(
    "host",
    [
        "172.32.0.1", "192.0.2.1", "198.18.0.1", "198.51.100.1", "203.0.113.1",
        "100.63.255.1", "100.128.0.1", "2001:db8::1", "100::1",
    ],
)  # fmt: skip
def test_non_local_host_is_not_exempt_from_the_id_check(host):
    assert not hardened.is_valid_id(0, host)
    assert not hardened.is_valid_id((1 << 160) - 1, host)


# Pitfall: with ids derived from loopback addresses, the whole cluster shares a prefix.
def test_without_bep42_ids_are_uniform_regardless_of_address():
    ids = [
        Kademlia.choose_id(random.Random(i), ("127.0.0.1", 6881 + i), KademliaConfig())
        for i in range(256)
    ]

    assert len({node_id >> 156 for node_id in ids}) == 16


def test_with_bep42_node_chooses_a_valid_id():
    config = KademliaConfig(bep42=True)

    node_id = Kademlia.choose_id(random.Random(7), ("8.8.8.8", 6881), config)

    assert hardened.is_valid_id(node_id, "8.8.8.8")


def test_enforce_mode_does_not_exempt_local_hosts():
    config = KademliaConfig(bep42="enforce")

    node_id = Kademlia.choose_id(random.Random(7), ("127.9.1.7", 6881), config)

    assert hardened.is_valid_id(node_id, "127.9.1.7", exempt=False)
    assert not hardened.is_valid_id(node_id ^ 1 << 159, "127.9.1.7", exempt=False)
    assert hardened.is_valid_id(node_id ^ 1 << 159, "127.9.1.7")


@pytest.mark.parametrize(("host", "r", "node_id"), PUBLISHED)
def test_enforce_mode_accepts_the_published_ids(host, r, node_id):
    assert hardened.is_valid_id(int(node_id, 16), host, exempt=False)
