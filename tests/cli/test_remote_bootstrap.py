"""`node` and `call` with a bootstrap node that is not on loopback."""

import shutil
import subprocess
import sys

import pytest

from p2pkit.cli.node import NodePlan
from tests.support.private_network import needs_private_network

PLAN_IN_A_NETWORK = """
import subprocess
from p2pkit.cluster.processes.private import enter_private_network

enter_private_network()
subprocess.run(["ip", "address", "add", "10.7.0.1/24", "dev", "lo"], check=True)
from p2pkit.cli.node import NodePlan

print(NodePlan.of("kademlia", None, ["10.7.0.1:6881"], None, None, True).listen)
"""


@pytest.mark.slow
@needs_private_network
@pytest.mark.skipif(not shutil.which("ip"), reason="apt install iproute2")
def test_call_listens_on_the_address_that_routes_to_its_bootstrap_node():
    command = [sys.executable, "-c", PLAN_IN_A_NETWORK]

    assert subprocess.check_output(command, text=True) == "('10.7.0.1', 0)\n"


@pytest.mark.parametrize(
    ("listen", "bootstrap", "warns"),
    [
        ("127.0.0.1:6881", "192.0.2.1:6881", True),
        ("192.0.2.2:6881", "192.0.2.1:6881", False),
        ("127.0.0.1:6881", "127.0.0.2:6881", False),
    ],
)
def test_warns_if_loopback_must_reach_another_machine(listen, bootstrap, warns, capsys):
    NodePlan.of("kademlia", listen, [bootstrap], None, None, True)

    assert ("cannot reach other machines" in capsys.readouterr().err) == warns
