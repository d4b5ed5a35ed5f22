"""A private network belongs to one cluster, is isolated, and needs no privileges."""

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil
import pytest

from p2pkit import Cluster
from p2pkit.core import ControlLost, TransportError
from p2pkit.observe.capture.ring import interface_at
from p2pkit.protocols import Kademlia
from p2pkit.systems.storage.protocol import Storage
from tests.cluster.interfaces import KINDS, InterfaceLister, interfaces
from tests.support.leaks import (
    assert_no_leaks,
    descendants,
    gone,
    hosts_of,
    private_folders,
    until,
)
from tests.support.ordinary_user import OrdinaryUser
from tests.support.pinger import Ping, Pinger, Pong
from tests.support.private_network import needs_private_network
from tests.support.sizes import thorough

pytestmark = [
    pytest.mark.sockets,
    needs_private_network,
]
ROOT = Path(__file__).parents[3]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Four nodes, each in a separate process, in a private network."""
    with Cluster(
        InterfaceLister, nodes=4, processes=4, seed=7, network="private"
    ) as cluster:
        yield cluster


def network_of(pid: int) -> str:
    return os.readlink(f"/proc/{pid}/ns/net")


@pytest.mark.slow
def test_all_hosts_share_a_separate_network_namespace(cluster: Cluster) -> None:
    (supervisor,) = {host.parent() for host in hosts_of()}
    networks = {network_of(one.pid) for one in (supervisor, *supervisor.children())}

    assert len(networks) == 1
    assert network_of(os.getpid()) not in networks
    assert cluster.network == "private"


def test_put_and_get_work_in_a_private_network() -> None:
    with Cluster(Kademlia, 16, processes=4, seed=7, network="private") as cluster:
        cluster.wait_ready()

        key = cluster[3].put(b"hello")

        assert {cluster[index].get(key) for index in range(16)} == {b"hello"}


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_only_the_loopback_interface_is_visible(cluster: Cluster, kind: str) -> None:
    argv = [sys.executable, "-m", "tests.cluster.interfaces", kind]
    with (
        cluster.open_socket(*KINDS[kind]) as passed,
        cluster.spawn(argv, cwd=ROOT) as program,
    ):
        found = {
            "node": cluster[2].interfaces(kind),
            "passed socket": interfaces(passed),
            "program": program.wait_line("has ", timeout_s=20).removeprefix("has "),
        }

    assert set(found.values()) == {"lo"}, found


@pytest.mark.slow
def test_private_loopback_has_mtu_1500_and_the_hosts_is_unchanged() -> None:
    kind = (socket.AF_INET, socket.SOCK_DGRAM)
    with socket.socket(*kind) as outside:
        before = interface_at(outside, "lo")

        with (
            Cluster(Pinger, nodes=1, seed=7, network="private") as cluster,
            cluster.open_socket(*kind) as inside,
        ):
            assert interface_at(inside, "lo") == (1500, False)
            assert interface_at(outside, "lo") == before


def test_nodes_are_reachable_only_from_a_socket_inside(
    cluster: Cluster,
) -> None:
    kind = (socket.AF_INET, socket.SOCK_DGRAM)
    node = cluster[1]
    with cluster.open_socket(*kind) as inside, socket.socket(*kind) as outside:
        for one in (inside, outside):
            one.bind(("127.0.0.1", 0))
            one.settimeout(0.5)
            one.sendto(Pinger.codec.encode(Ping(7, bytes(20))), node.address)

        assert Pinger.codec.decode(inside.recv(2000)) == Pong(
            7, node.id.to_bytes(20, "big")
        )
        with pytest.raises((TimeoutError, ConnectionRefusedError)):
            outside.recv(2000)


def test_packet_socket_inside_sees_only_node_traffic(cluster: Cluster) -> None:
    with cluster.open_socket(socket.AF_PACKET, socket.SOCK_RAW) as sniffer:
        sniffer.bind(("lo", 0x0003))  # ETH_P_ALL
        sniffer.settimeout(5)
        cluster[0].ping(cluster[3].address)
        # Each is seen sent and received
        frames = [sniffer.recv(2000) for _ in range(4)]

    ends = {frame[26:34] for frame in frames}
    hosts = {socket.inet_aton(cluster[index].address[0]) for index in (0, 3)}
    assert {end[:4] for end in ends} == {end[4:] for end in ends} == hosts


@pytest.mark.slow
def test_concurrent_open_socket_calls_get_the_matching_sockets(
    cluster: Cluster,
) -> None:
    kinds = [
        (socket.AF_INET, socket.SOCK_DGRAM), (socket.AF_INET6, socket.SOCK_STREAM),
        (socket.AF_PACKET, socket.SOCK_RAW),
    ] * 20  # fmt: skip
    with ThreadPoolExecutor(8) as pool:
        opened = list(pool.map(lambda kind: cluster.open_socket(*kind), kinds))

    assert [(one.family, one.type) for one in opened] == kinds
    assert not any(one.get_inheritable() for one in opened)
    for one in opened:
        one.close()


def test_unsupported_socket_type_raises(cluster: Cluster) -> None:
    with pytest.raises(TransportError, match=r"no socket here: .*not supported"):
        cluster.open_socket(socket.AF_INET, socket.SOCK_DGRAM, socket.IPPROTO_TCP)


@pytest.mark.slow
def test_every_private_cluster_has_the_same_addresses_and_its_own_network() -> None:
    others = {network_of(host.pid) for host in hosts_of()}
    with (
        Cluster(Pinger, nodes=3, seed=7, network="private") as one,
        Cluster(Pinger, nodes=3, seed=7, network="private") as other,
    ):
        assert one.addresses == other.addresses
        assert one.addresses[0] == ("127.1.0.1", 6881)
        assert one[0].ping(one[2].address) >= 0
        assert len({network_of(host.pid) for host in hosts_of()} - others) == 2


@pytest.mark.slow
def test_nodes_can_share_an_address_in_a_private_network() -> None:
    with Cluster(
        Pinger, nodes=3, seed=7, network="private", addresses="shared"
    ) as cluster:
        assert {host for host, _ in cluster.addresses} == {"127.0.0.1"}
        assert cluster[0].ping(cluster[2].address) >= 0


def test_restarted_nodes_stay_in_the_private_network(cluster: Cluster) -> None:
    networks = {network_of(one.pid) for one in hosts_of()}
    cluster.kill(1)
    cluster.pause(2)
    cluster.resume(2)
    cluster.restart(1)

    assert cluster[1].ping(cluster[2].address) >= 0
    assert {network_of(one.pid) for one in hosts_of()} == networks


CONTROLLER = """
import sys
from p2pkit import Cluster
from tests.support.pinger import Pinger
cluster = Cluster(Pinger, nodes=8, processes=4, seed=7, network="private").start()
program = cluster.spawn(["sh", "-c", "sleep 1000 & setsid sleep 1000 & wait"])
print("ready", flush=True)
sys.stdin.read()
"""


@pytest.mark.slow
@pytest.mark.parametrize("victim", ["controller", "supervisor"])
def test_no_process_outlives_a_killed_controller_or_supervisor(victim: str) -> None:
    controller = subprocess.Popen(
        [sys.executable, "-c", CONTROLLER],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        cwd=ROOT,
    )
    with controller:
        assert controller.stdout is not None
        assert controller.stdout.readline() == "ready\n"
        (supervisor,) = psutil.Process(controller.pid).children()
        # The supervisor, four hosts, a keeper, its shell, and the shell's children.
        until(lambda: len(descendants(controller.pid)) == 9, limit_s=10)
        processes = descendants(controller.pid)
        network = network_of(supervisor.pid)

        if victim == "controller":
            os.kill(controller.pid, signal.SIGKILL)
        else:
            os.kill(supervisor.pid, signal.SIGKILL)
            until(lambda: gone(processes), limit_s=5)
            assert controller.stdin is not None
            controller.stdin.close()

        until(lambda: gone(processes), limit_s=5)
    assert network not in networks_in_use()
    assert not private_folders(controller.pid)


def networks_in_use() -> set[str]:
    found = set()
    for pid in psutil.pids():
        try:
            found.add(network_of(pid))
        except OSError:
            continue  # it just exited, or belongs to another user
    return found


@pytest.mark.slow
def test_repeated_private_clusters_leak_no_resources() -> None:
    def once() -> None:
        with Cluster(Pinger, nodes=2, processes=2, seed=7, network="private") as one:
            one.open_socket(socket.AF_PACKET, socket.SOCK_RAW).close()
            one.spawn(["sleep", "1000"])

    once()  # warm-up: lazily loaded resources stay

    with assert_no_leaks():
        for _ in range(3):
            once()


@pytest.mark.slow
def test_requests_to_a_dead_supervisor_raise() -> None:
    before = set(psutil.Process().children())
    with Cluster(Pinger, nodes=1, seed=7, network="private") as cluster:
        (supervisor,) = set(psutil.Process().children()) - before
        supervisor.kill()
        until(lambda: not cluster.alive, limit_s=5)

        with pytest.raises(ControlLost, match="supervisor process has ended"):
            cluster.open_socket(socket.AF_INET, socket.SOCK_DGRAM)
        with pytest.raises(ControlLost, match="supervisor process has ended"):
            cluster.spawn(["true"])


@thorough
@pytest.mark.timeout(180)  # all of the above once more
def test_private_network_works_without_root(ordinary_user: OrdinaryUser) -> None:
    path = "tests/cluster/processes/test_private_network.py"

    report = ordinary_user.pytest(path, "-k", "not without_root", limit_s=170)

    assert "passed" in report
    assert "skipped" not in report, report


@pytest.mark.slow
def test_private_network_works_for_a_protocol_that_imports_numpy() -> None:
    with Cluster(Storage, nodes=2, processes=1, network="private") as cluster:
        assert len(cluster.alive) == 2
