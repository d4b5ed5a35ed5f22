"""Under AppArmor's rules, each refusal is detected and comes with its remedy.

The rules are imitated by a ``sitecustomize`` module that every child process loads.
"""

import json
import os
import platform
import subprocess
import sys
from pathlib import Path

import pytest

from p2pkit.classroom.grading.running import confine
from p2pkit.cluster.processes.namespaces import why_no_routers
from tests.support.private_network import needs_private_network
from tests.support.sandbox import needs_sandbox

pytestmark = [
    pytest.mark.slow,
    needs_private_network,
    needs_sandbox,
    pytest.mark.skipif(not confine.landlock_version(), reason="needs Landlock"),
]

# A seccomp filter: load the call's number; compare; answer EACCES; allow.
DENY_CALL = """
import ctypes, struct
code = [(0x20, 0, 0, 0), (0x15, 0, 1, {}), (6, 0, 0, 0x5000D), (6, 0, 0, 0x7FFF0000)]
program = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *x) for x in code))
libc = ctypes.CDLL(None)
assert libc.prctl(38, 1, 0, 0, 0) == 0  # PR_SET_NO_NEW_PRIVS
assert libc.prctl(22, 2, struct.pack("HP", 4, ctypes.addressof(program)), 0, 0) == 0
"""
DENY_WRITES = """
import os, sys
def deny(event, args):
    if event == "open" and str(args[0]).startswith({!r}) and args[2] & os.O_WRONLY:
        raise PermissionError(13, os.strerror(13), args[0])
sys.addaudithook(deny)
"""
MOUNT = {"x86_64": 165, "aarch64": 40}.get(platform.machine())
DOCKER = DENY_CALL.format(MOUNT) + DENY_WRITES.format("/proc/sys/net/")
UBUNTU = DENY_WRITES.format("/proc/self/")
NO_LANDLOCK = DENY_CALL.format(confine.RESTRICT)
DOCKER_REMEDY = "--security-opt apparmor=unconfined"
UBUNTU_REMEDY = "sysctl -w kernel.apparmor_restrict_unprivileged_userns=0"


def run_under(rules: str, folder: Path, *argv: str) -> subprocess.CompletedProcess[str]:
    (folder / "sitecustomize.py").write_text(rules)
    env = os.environ | {"PYTHONPATH": str(folder)}
    return subprocess.run(argv, cwd=folder, env=env, capture_output=True, text=True)


@pytest.mark.parametrize(
    ("rules", "missing"),
    [
        pytest.param("", set(), id="none"),
        pytest.param(DOCKER, {confine.PROCESSES_APART}, id="docker"),
        pytest.param(UBUNTU, {confine.NETWORK, confine.PROCESSES_APART}, id="ubuntu"),
        pytest.param(NO_LANDLOCK, {confine.FOLDERS}, id="no_landlock"),
    ],
)
def test_only_layers_that_took_effect_are_claimed(tmp_path, rules, missing):
    command = confine.command_for([sys.executable, "-c", "print('ran')"])

    done = run_under(rules, tmp_path, *command)

    claimed = (tmp_path / confine.WALLS_FILE).read_text().splitlines()
    assert set(confine.ISOLATION_LAYERS) - set(claimed) == missing
    assert (done.stdout, done.stderr) == ("" if missing else "ran\n", "")


def test_without_mount_even_a_trusted_notebook_cannot_read_outside_processes(tmp_path):
    look = [sys.executable, "-c", f"open('/proc/{os.getpid()}/cmdline')"]

    done = run_under(DOCKER, tmp_path, *confine.command_for(look, trust=True))

    assert f"Permission denied: '/proc/{os.getpid()}/cmdline'" in done.stderr


@pytest.mark.parametrize(
    ("rules", "remedy", "limited"),
    [
        pytest.param(DOCKER, DOCKER_REMEDY, ["routers", "grading"], id="docker"),
        pytest.param(
            UBUNTU,
            UBUNTU_REMEDY,
            ["private network", "routers", "grading"],
            id="ubuntu",
        ),
        pytest.param(NO_LANDLOCK, "with Landlock", ["grading"], id="no_landlock"),
    ],
)
def test_doctor_gives_the_remedy(tmp_path, rules, remedy, limited):
    if why := why_no_routers():
        pytest.skip(why)
    doctor = [sys.executable, "-m", "p2pkit.cli", "doctor", "--json"]

    findings = json.loads(run_under(rules, tmp_path, *doctor).stdout)

    found = {one["name"]: one["state"] for one in findings if remedy in one["advice"]}
    assert found == dict.fromkeys(limited, "limited")


@pytest.mark.parametrize(
    ("rules", "cause", "remedy"),
    [
        pytest.param(DOCKER, "ipv4/ip_forward is denied", DOCKER_REMEDY, id="docker"),
        pytest.param(UBUNTU, "AppArmor restricts", UBUNTU_REMEDY, id="ubuntu"),
    ],
)
def test_a_cluster_with_nats_names_cause_and_remedy(tmp_path, rules, cause, remedy):
    if why := why_no_routers():
        pytest.skip(why)
    code = (
        "from p2pkit import Cluster; from p2pkit.protocols import Kademlia\n"
        "Cluster(Kademlia, 2, network='private', routers={'symmetric': 0.5}).start()"
    )

    done = run_under(rules, tmp_path, sys.executable, "-c", code)

    assert cause in done.stderr.splitlines()[-1]
    assert remedy in done.stderr.splitlines()[-1]
