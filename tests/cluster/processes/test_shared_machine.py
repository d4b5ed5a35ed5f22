"""Clusters of different users on one machine stay apart, even with the same seed."""

import errno
import json
import socket
import stat
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from p2pkit import Cluster
from p2pkit.cluster.packets.capture import empty_packets
from p2pkit.cluster.processes import addresses
from p2pkit.cluster.processes.addresses import Addresses
from p2pkit.cluster.run_folders import private_folder
from p2pkit.core import TransportError
from p2pkit.protocols import Kademlia

pytestmark = [
    pytest.mark.sockets,
    pytest.mark.skipif(sys.platform != "linux", reason="reservations need Linux"),
]

OTHER_USER = """
import json, os, sys
from p2pkit import Cluster
from p2pkit.cluster.processes import addresses
from p2pkit.protocols import Kademlia

class SameStart:
    getpid = os.getppid  # tries the /16s in the same order as the test's process

addresses.os = SameStart
with Cluster(Kademlia, 4, 1, seed=7, **json.loads(sys.argv[1])).wait_ready() as cluster:
    cluster.kill([0, 3])
    print(json.dumps(cluster.addresses), flush=True)
    sys.stdin.read()
"""


@contextmanager
def other_user(**options: object) -> Iterator[list[tuple[str, int]]]:
    """Run a cluster in a process, its first and last node dead; yield its addresses."""
    argv = [sys.executable, "-c", OTHER_USER, json.dumps(options)]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as other:
        assert other.stdout is not None
        yield [(host, port) for host, port in json.loads(other.stdout.readline())]


def free_ports(count: int) -> int:
    """Return the first of some free UDP ports, below those that the system assigns."""
    for first in range(21_000, 22_000, count):
        held = [socket.socket(type=socket.SOCK_DGRAM) for _ in range(count)]
        try:
            for offset, one in enumerate(held):
                one.bind(("127.0.0.1", first + offset))
        except OSError:
            continue
        finally:
            for one in held:
                one.close()
        return first
    raise AssertionError


@pytest.mark.slow
@pytest.mark.parametrize(("theirs", "ours"), [(None, None), (7000, 7000), (None, 7000)])
def test_clusters_with_one_seed_share_no_ip_address(
    theirs: int | None, ours: int | None
) -> None:
    with (
        other_user(port=theirs) as taken,
        Cluster(Kademlia, 4, 1, seed=7, port=ours).wait_ready() as cluster,
    ):
        assert not {host for host, _ in taken} & {host for host, _ in cluster.addresses}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("offset", "nodes", "taken"), [(1, 1, 1), (4, 2, 4), (0, 2, 1)]
)
def test_shared_ports_stay_reserved_while_their_nodes_are_dead(
    offset: int, nodes: int, taken: int
) -> None:
    base = free_ports(6)
    ours = Cluster(Kademlia, nodes, 1, seed=7, addresses="shared", port=base + offset)
    with (
        other_user(addresses="shared", port=base + 1),
        pytest.raises(TransportError, match=f":{base + taken} .* another cluster"),
    ):
        ours.start()

    with Cluster(Kademlia, 6, 1, seed=7, addresses="shared", port=base) as cluster:
        assert cluster.addresses[0] == ("127.0.0.1", base)


@pytest.mark.slow
def test_a_cluster_does_not_grow_into_the_ports_of_another() -> None:
    base = free_ports(5)
    with (
        other_user(addresses="shared", port=base + 1),
        Cluster(Kademlia, 1, seed=7, addresses="shared", port=base) as cluster,
    ):
        with pytest.raises(TransportError, match=f":{base + 1} .* another cluster"):
            cluster.add(1)

        assert cluster.addresses == [("127.0.0.1", base)]


def test_the_error_says_when_every_network_is_reserved(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def taken(_name: str) -> None:
        raise OSError(errno.EADDRINUSE, "taken")

    monkeypatch.setattr(addresses, "_reserve", taken)

    with pytest.raises(TransportError, match=r'250 clusters .* network="private"'):
        Addresses("own", None, alone=False)


def test_temporary_folders_are_unique_and_closed_to_other_users() -> None:
    captures = [empty_packets(None), empty_packets(None)]
    controls = [private_folder(), private_folder()]
    folders: set[Path] = {*controls, *(one.path.parent for one in captures)}

    modes = [stat.S_IMODE(one.stat().st_mode) for one in folders]
    for one in controls:
        one.rmdir()

    assert modes == [0o700] * 4
