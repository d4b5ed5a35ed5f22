"""We exempt the same networks from BEP 42's node id check as libtorrent does."""

import json
import shutil
import subprocess
import sys

import pytest

from p2pkit.protocols.kademlia import hardened
from tests.protocols.kademlia.krpc_client import OWN_ID
from tests.support.libtorrent_client import require_libtorrent
from tests.support.private_network import needs_private_network

pytestmark = [
    pytest.mark.sockets,
    needs_private_network,
    pytest.mark.skipif(shutil.which("ip") is None, reason="ip is not installed"),
]

HOSTS = [
    "10.0.0.1", "100.63.255.1", "100.64.0.1", "100.127.255.1", "100.128.0.1",
    "127.0.0.5", "169.253.0.1", "169.254.1.1", "172.15.0.1", "172.16.0.1",
    "172.31.0.1", "172.32.0.1", "192.0.2.1", "192.168.0.1", "192.169.0.1",
    "198.18.0.1", "198.51.100.1", "203.0.113.1",
    "::1", "2001:db8::1", "100::1", "fc00::1", "fd12::1", "fe00::1", "fec0::1",
]  # fmt: skip
"""Both sides of each range boundary, and networks that only Python calls private."""


@pytest.mark.slow
def test_libtorrent_exempts_the_networks_that_we_exempt() -> None:
    require_libtorrent()
    command = [
        sys.executable,
        "-m",
        "tests.protocols.kademlia.invalid_id_pings",
        *HOSTS,
    ]
    done = subprocess.run(command, capture_output=True, text=True, timeout=45)
    assert done.returncode == 0, done.stderr

    misfit = int.from_bytes(OWN_ID, "big")
    assert json.loads(done.stdout) == [
        host for host in HOSTS if hardened.is_valid_id(misfit, host)
    ]
