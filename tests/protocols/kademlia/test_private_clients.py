"""Third-party clients interoperate with a cluster in its private network."""

import json
import sys
from pathlib import Path

import pytest

from p2pkit import Cluster
from p2pkit.core import format_address
from p2pkit.protocols import Kademlia
from p2pkit.protocols.swim import Swim
from tests.protocols.swim.serf_agent import SERF
from tests.support.libtorrent_client import SESSION_SCRIPT, require_libtorrent
from tests.support.private_network import needs_private_network

pytestmark = [
    pytest.mark.sockets,
    pytest.mark.timeout(90, method="thread"),  # real one-second protocol periods
    needs_private_network,
]

HOST = "127.9.9.9"
ROOT = Path(__file__).parents[3]


@pytest.mark.slow
@pytest.mark.skipif(SERF is None, reason="serf is not installed: apt install serf")
def test_serf_agent_joins_a_cluster_in_its_private_network() -> None:
    assert SERF is not None
    with Cluster(Swim, nodes=3, seed=7, network="private", port=7946) as cluster:
        cluster.wait_ready()
        ours = [format_address(one) for one in cluster.addresses]
        others = [f"-join={one}" for one in ours]
        agent = [SERF, "agent", "-node=stranger", f"-bind={HOST}:7946", *others]

        with cluster.spawn([*agent, "-profile=local"]) as serf:
            serf.wait_line("joined: 3 nodes", 30)
            cluster.wait_until(lambda c: all(HOST in one for one in known_to(c)), 30)

            asked = cluster.spawn([SERF, "members", "-format=json"])
            assert asked.wait(20) == 0
            known = json.loads("\n".join(asked.lines()))["members"]

    alive = {one["addr"] for one in known if one["status"] == "alive"}
    assert alive == {f"{HOST}:7946", *ours}


def known_to(cluster: Cluster) -> list[set[str]]:
    """Return the hosts that each node knows of."""
    nodes = cluster.snapshot().nodes
    return [{edge.to.address[0] for edge in node.edges} for node in nodes]


@pytest.mark.slow
def test_call_command_gets_a_value_in_the_private_network() -> None:
    with Cluster(Kademlia, nodes=8, seed=7, network="private") as cluster:
        key = cluster[3].put(b"from us")
        known = ["--bootstrap", format_address(cluster.addresses[0])]
        argv = [sys.executable, "-m", "p2pkit.cli", "call", "kademlia", "get"]

        client = cluster.spawn([*argv, f"{key:040x}", *known], cwd=ROOT)

        assert client.wait(60) == 0, client.lines()
        assert "from us" in client.lines()[-1]


LIBTORRENT = """
import sys
from libtorrent_session import Session
session = Session(sys.argv[1], {"listen_interfaces": "127.9.9.9:6881"})
session.wait_until_joined()
print("found", session.get(bytes.fromhex(sys.argv[2])), flush=True)
"""


@pytest.mark.slow
def test_libtorrent_gets_a_value_in_the_private_network() -> None:
    python = require_libtorrent()
    with Cluster(Kademlia, nodes=16, seed=7, network="private") as cluster:
        cluster.wait_ready()
        key = cluster[3].put(b"from us")
        first = format_address(cluster.addresses[0])
        argv = [python, "-c", LIBTORRENT, first, key.to_bytes(20, "big").hex()]

        with cluster.spawn(argv, cwd=SESSION_SCRIPT.parent) as client:
            assert client.wait_line("found", 60) == "found b'from us'"
