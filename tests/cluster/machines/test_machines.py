"""Clusters across several machines, run by an unprivileged user."""

import os
import shutil
import sys
from typing import Any

import pytest

from p2pkit import Cluster, DaskLauncher
from p2pkit.core import P2PError
from tests.support.ordinary_user import OrdinaryUser
from tests.support.pinger import Pinger
from tests.support.private_network import needs_private_network

pytestmark = pytest.mark.sockets


needs_ip = pytest.mark.skipif(
    not shutil.which("ip", path=f"{os.defpath}:/usr/sbin:/sbin"),
    reason="ip is not here: install the package iproute2",
)


@pytest.mark.slow
@needs_private_network
@needs_ip
@pytest.mark.timeout(420)
def test_multi_machine_tests_pass_without_privileges(
    ordinary_user: OrdinaryUser,
) -> None:
    code = """
import os, sys
from p2pkit.cluster.processes.private import enter_private_network
enter_private_network()
tests = ["-qx", "--tb=short", "-pno:cacheprovider", "tests/cluster/machines/in_rack.py"]
os.execv(sys.executable, [sys.executable, "-m", "pytest", *tests])
"""

    assert " passed" in ordinary_user.python(code, 400)


@pytest.mark.slow
@needs_private_network
@needs_ip
@pytest.mark.timeout(200)
def test_rack_command_runs_a_program_and_cleans_up(ordinary_user: OrdinaryUser) -> None:
    code = """
import p2pkit.protocols
cluster = p2pkit.Cluster(p2pkit.protocols.Kademlia, 2, launcher=p2pkit.DaskLauncher())
print(cluster[0].address[0])
raise SystemExit(7)
"""
    rack = [sys.executable, "-m", "p2pkit", "rack", "--machines", "1"]

    done = ordinary_user.run([*rack, sys.executable, "-c", code], 180)

    assert (done.returncode, done.stdout) == (7, "10.77.0.1\n")
    assert list((ordinary_user.home / "tmp").iterdir()) == []


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ({"workers": 0}, "workers is a number above 0"),
        ({"silence_s": "long"}, "silence_s is a number above 0"),
        ({"listen": "0.0.0.0"}, "the one IPv4 address"),
        ({"listen": "my laptop"}, "is not an address"),
    ],
)
def test_launcher_rejects_invalid_options(options: Any, said: str) -> None:
    with pytest.raises(P2PError, match=said):
        DaskLauncher(**options)


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ({"launcher": "tcp://127.0.0.1:8786"}, "such as DaskLauncher"),
        ({"launcher": DaskLauncher(), "addresses": "own"}, "over many machines"),
        ({"launcher": DaskLauncher(), "routers": {"symmetric": [1]}}, "one machine"),
        ({"launcher": DaskLauncher()}, r"pip install .*\[dask\]"),
    ],
)
def test_cluster_explains_unmet_launcher_requirements(
    options: Any, said: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "distributed", None)

    with pytest.raises(P2PError, match=said):
        Cluster(Pinger, nodes=2, **options).start()


def test_virtual_time_needs_no_machines() -> None:
    with Cluster(Pinger, 2, carrier="virtual", launcher=DaskLauncher()) as cluster:
        assert len(cluster.alive) == 2
