"""Stores in real processes: a third is killed, and data moves between clusters."""

import json
import subprocess
import sys
from contextlib import contextmanager

import pytest

from p2pkit import Cluster
from p2pkit.classroom.experiments import settled_cluster
from p2pkit.cli.node import NodePlan, run_call
from p2pkit.core import Crashed, LocalProtocolError, format_address
from p2pkit.protocols import Crdt, Dynamo, Storage
from p2pkit.systems.storage import experiments
from tests.support.sizes import large

pytestmark = pytest.mark.sockets


@pytest.mark.slow
@pytest.mark.timeout(240)
@pytest.mark.parametrize(
    ("nodes", "k", "n", "round_s"), [(6, 2, 4, 0.3), large(64, 8, 16, 0.5)]
)
def test_repair_cost_is_near_its_bound_after_a_third_of_nodes_die(nodes, k, n, round_s):
    # Long timeouts avoid resending slices to a process that is waiting for the CPU.
    settings = {"k": k, "n": n, "round_s": round_s, "resend_s": 2.0, "answer_s": 6.0}
    with Cluster(Storage, nodes, nodes, seed=7, progress="none", **settings) as cluster:
        values = experiments.fill(cluster.wait_ready(), 30, 100_000)

        found = experiments.outage(cluster, values, kill=nodes // 3)

        assert found.survived == found.survivable
        assert 1 <= found.repair_bytes / found.bound_bytes <= 1.3
        assert cluster.trace.of(Crashed) == []


def test_siblings_made_in_virtual_time_are_restored_into_processes(tmp_path):
    with settled_cluster(Dynamo, 3, 7) as old:
        old[0].put(b"k", b"a", ())
        old[1].put(b"k", b"b", ())
        old.backup(tmp_path)

    with Cluster(Dynamo, 5, 2, seed=7, progress="none") as cluster:
        cluster.wait_ready().restore(tmp_path)
        found = cluster[4].get(b"k")
        cluster[3].put(b"k", b"".join(found.values), found.context)

        assert cluster[2].get(b"k").values == (b"ab",)


@pytest.mark.slow
def test_call_command_increments_and_reads_a_crdt_counter(capsys):
    with Cluster(Crdt, 1, seed=7, progress="none") as cluster:
        cluster[0].increment("c", 40)
        at = [format_address(cluster[0].address)]
        plan = NodePlan.of("crdt", None, at, (), None, False)

        run_call(plan, "increment", ["c", "2"], 30)
        run_call(plan, "count", ["c"], 30)

    assert capsys.readouterr().out.splitlines()[-1] == "42"


SINGLE_REPLICA = "n=1", "r=1", "w=1"


@contextmanager
def node(listen, state):
    command = [sys.executable, "-m", "p2pkit", "node", "dynamo", "--listen", listen]
    command += ["--state", str(state), *(f"--set={one}" for one in SINGLE_REPLICA)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as child:
        try:
            yield json.loads(child.stdout.readline())["listen"]
        finally:
            child.terminate()
            child.communicate()
    assert child.returncode == 0


def call(address, settings, verb, *args):
    plan = NodePlan.of("dynamo", None, [address], settings, None, False)
    run_call(plan, verb, args, 30)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("protocol", "settings", "write", "read"),
    [
        ("dynamo", SINGLE_REPLICA, ["put", "k", "kept"], ["read", "k"]),
        ("crdt", (), ["write", "k", "kept"], ["read", "k"]),
        ("storage", ("k=1", "n=1"), ["put", "kept"], None),
    ],
)
def test_acknowledged_write_survives_a_kill(
    tmp_path, capsys, protocol, settings, write, read
):
    options = ["--state", str(tmp_path), *(f"--set={text}" for text in settings)]
    command = [sys.executable, "-m", "p2pkit", "node", protocol, *options, "--listen"]

    def call_and_kill(listen, verb, *args):
        with subprocess.Popen([*command, listen], stdout=subprocess.PIPE) as child:
            try:
                address = json.loads(child.stdout.readline())["listen"]
                plan = NodePlan.of(protocol, None, [address], settings, None, False)
                run_call(plan, verb, args, 30)
            finally:
                child.kill()
        return address, json.loads(capsys.readouterr().out)

    address, key = call_and_kill("127.0.0.1:0", *write)

    assert call_and_kill(address, *read or ["get", key])[1] == "kept"


@pytest.mark.slow
@pytest.mark.essential
def test_node_persists_client_writes_in_its_state_folder(tmp_path, capsys):
    with node("127.0.0.1:0", tmp_path) as address:
        call(address, SINGLE_REPLICA, "put", "k", "kept")

    with node(address, tmp_path):
        call(address, SINGLE_REPLICA, "read", "k")
        with pytest.raises(LocalProtocolError, match="has n=1 merge=siblings"):
            call(address, (), "read", "k")

    assert capsys.readouterr().out.splitlines()[-1] == '"kept"'
