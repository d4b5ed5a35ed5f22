"""If a private network is refused, the error names the failed step and a fix."""

import platform
import subprocess
import sys
from pathlib import Path

import pytest

from p2pkit import Cluster
from p2pkit.cluster.processes.private import NetworkRefused
from p2pkit.core import ClusterError
from tests.support.leaks import assert_no_leaks
from tests.support.pinger import Pinger
from tests.support.private_network import needs_private_network

pytestmark = pytest.mark.sockets


ROOT = Path(__file__).parents[3]
PRINT_REFUSAL = (
    "from p2pkit.cluster.processes import private as p; "
    "print(p.why_no_private_network())"
)


def test_denied_network_namespace_gives_advice_and_leaks_no_resources(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("P2PKIT_WITHOUT", "namespaces")

    with (
        assert_no_leaks(),
        pytest.raises(NetworkRefused, match="refuses a private network") as refusal,
    ):
        Cluster(Pinger, nodes=2, network="private").start()

    assert refusal.value.step == "new namespaces"
    assert 'Or use network="host"' in str(refusal.value)


@pytest.mark.slow
@needs_private_network
def test_kernel_namespace_limit_is_reported() -> None:
    # Inside the namespace we can forbid nested ones, as an administrator can outside.
    script = (
        f'echo 0 >/proc/sys/user/max_user_namespaces && exec "$0" -c "{PRINT_REFUSAL}"'
    )

    with Cluster(Pinger, nodes=1, seed=7, network="private") as cluster:
        program = cluster.spawn(["sh", "-c", script, sys.executable], cwd=ROOT)
        assert program.wait(20) == 0, program.lines()

    (sentence,) = program.lines()
    assert "at the step 'new namespaces' (No space left on device)" in sentence
    assert "sysctl -w user.max_user_namespaces=" in sentence


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        ({"carrier": "virtual"}, "requires real sockets"),
        ({"bootstrap": ["127.0.0.1:1"]}, "bootstrap= names peers outside"),
        ({"launcher": object()}, "made by the launcher of this machine"),
        ({"network": "mine"}, "network is one of host, private, not 'mine'"),
    ],
)
def test_rejects_incompatible_network_options(
    arguments: dict[str, object], sentence: str
) -> None:
    with pytest.raises(ClusterError, match=sentence):
        Cluster(Pinger, nodes=2, **{"network": "private", **arguments})


# Like Docker's default filter: `unshare` always fails. Four instructions of
# <linux/bpf_common.h>: load the syscall number; compare with 272; refuse; allow.
LIKE_DOCKER = """
import ctypes, struct
code = [(0x20, 0, 0, 0), (0x15, 0, 1, 272), (6, 0, 0, 0x50001), (6, 0, 0, 0x7FFF0000)]
program = b"".join(struct.pack("HBBI", *one) for one in code)
buffer = ctypes.create_string_buffer(program, len(program))
filled = struct.pack("HxxxxxxP", len(code), ctypes.addressof(buffer))
libc = ctypes.CDLL(None, use_errno=True)
assert libc.prctl(38, 1, 0, 0, 0) == 0  # PR_SET_NO_NEW_PRIVS
assert libc.prctl(22, 2, filled, 0, 0) == 0  # PR_SET_SECCOMP
"""


@pytest.mark.skipif(
    (sys.platform, platform.machine()) != ("linux", "x86_64"),
    reason="the number of unshare is that of x86-64",
)
@pytest.mark.slow
def test_docker_style_seccomp_filter_is_reported() -> None:
    code = LIKE_DOCKER + PRINT_REFUSAL

    done = subprocess.run(
        [sys.executable, "-c", code], cwd=ROOT, capture_output=True, text=True
    )

    assert done.returncode == 0, done.stderr
    assert "at the step 'new namespaces' (Operation not permitted)" in done.stdout


@needs_private_network
@pytest.mark.slow
def test_probe_checks_packet_sockets_in_the_namespace(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("P2PKIT_WITHOUT", "packet-sockets")

    done = subprocess.run(
        [sys.executable, "-c", PRINT_REFUSAL], cwd=ROOT, capture_output=True, text=True
    )

    assert "at the step 'packet socket' (Operation not permitted)" in done.stdout
