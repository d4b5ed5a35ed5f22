"""The kit meets the rules of Windows and macOS; on Linux, each rule is emulated."""

import json
import os
import platform
import re
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from p2pkit.cli import doctor, jupyter_extension
from tests.repository import tree

pytestmark = [pytest.mark.sockets, pytest.mark.timeout(180)]

EMULATION = Path(__file__).with_name("emulation")

CAPTURE = """
from bencode2 import bdecode
from p2pkit import Cluster, Packets
from p2pkit.protocols import Kademlia

with Cluster(Kademlia, 16, processes=2, seed=7, addresses="shared") as cluster:
    with cluster.wait_ready().capture("lookups.pcapng", source="tap"):
        times_s = [cluster.now()]
        for number in range(16):
            cluster[number].lookup(number << 150)
            times_s.append(cluster.now())
assert len(set(times_s)) == len(times_s), times_s

queries, replies = {}, {}
for place, packet in enumerate(Packets.open("lookups.pcapng").packets()):
    message = bdecode(bytes(packet["UDP"].payload))
    if message[b"y"] == b"q":
        queries.setdefault((packet.sport, packet.dport, message[b"t"]), place)
    else:
        replies[packet.dport, packet.sport, message[b"t"]] = place
answered = queries.keys() & replies.keys()
assert len(answered) > 50
assert all(queries[one] < replies[one] for one in answered)
"""

SWEEP = """
from p2pkit import Cluster
from p2pkit.harness import sweep
from p2pkit.protocols import Kademlia

class Summing(Kademlia):
    def total(self):
        import numpy
        return int(numpy.arange(4).sum())

def run(seed, n):
    import numpy
    return {"square": int(numpy.square(n))}

assert list(sweep(run, {"n": [3]}, 1, workers=1)["square"]) == [9]
with Cluster(Summing, 2, processes=1, addresses="shared") as cluster:
    assert cluster[0].total() == 6
"""

STORAGE = """
from p2pkit import Cluster
from p2pkit.protocols import Storage

value = b"a photograph" * 10_000
with Cluster(Storage, 12, processes=1, k=4, n=8, addresses="shared") as cluster:
    key = cluster.wait_ready()[0].put(value)
    assert cluster[7].get(key) == value
"""

SLEEP = """
import sys
from pathlib import Path
from p2pkit import Cluster
from p2pkit.protocols import Kademlia

asleep = Path("asleep")
asleep.touch()
with Cluster(Kademlia, 4, processes=2) as cluster:
    cluster.wait_ready()
    with cluster.capture(source="tap") as during:
        asleep.unlink()
        cluster[0].put(b"hello")
    with cluster.capture() as after:
        cluster[0].put(b"again")
    for packets in during, after:
        assert 0 < packets.messages().at_s.max() < cluster.now()
"""

NEW_HOST_AFTER_SLEEP = """
from pathlib import Path
from p2pkit import Cluster
from p2pkit.protocols import Kademlia

class Telling(Kademlia):
    def time_s(self):
        return self.ctx.now()

asleep = Path("asleep")
asleep.touch()
with Cluster(Telling, 2, processes=2) as cluster:
    asleep.unlink()
    cluster.kill([1])
    cluster.restart([1])
    assert cluster.now() < cluster[1].time_s() < cluster.now()
"""

LAST_WRITER = """
from p2pkit import Cluster
from p2pkit.protocols import AntiEntropy

keys = [b"%d" % number for number in range(40)]
with Cluster(AntiEntropy, 2, processes=2, addresses="shared") as cluster:
    cluster.wait_ready()
    for number, key in enumerate(keys):
        cluster[number % 2].put(key, b"old")
        cluster[1 - number % 2].put(key, b"new")
    one, other = cluster
    cluster.wait_until(lambda _: all(one.get(key) == other.get(key) for key in keys))
    lost = [key for key in keys if cluster[0].get(key) != (b"new",)]
    assert not lost, f"{len(lost)} of {len(keys)} later writes have lost"
"""


def run_script(code, rules, folder):
    variables = {"EMULATED_RULES": rules if sys.platform == "linux" else ""}
    variables["PYTHONPATH"] = os.pathsep.join([str(EMULATION), str(tree.ROOT)])
    done = subprocess.run(
        [sys.executable, "-c", code],
        cwd=folder,
        env=os.environ | variables,
        input="",
        capture_output=True,
        errors="replace",
    )
    assert done.returncode == 0, done.stderr


@pytest.mark.slow
def test_the_readme_example_runs(tmp_path, monkeypatch):
    readme = (tree.ROOT / "README.md").read_text("utf-8")
    example = re.search(r"```python\n(.*?)```", readme, re.S)[1]
    monkeypatch.setenv("BROWSER", "true")  # a command that opens nothing

    run_script(example, "serialized_pipes", tmp_path)


@pytest.mark.slow
def test_a_capture_opens_and_has_each_query_before_its_reply(tmp_path):
    run_script(CAPTURE, "text_files", tmp_path)


@pytest.mark.slow
def test_sweep_workers_and_hosts_can_import_numpy(tmp_path):
    run_script(SWEEP, "serialized_pipes", tmp_path)


@pytest.mark.slow
def test_nodes_send_long_datagrams(tmp_path):
    run_script(STORAGE, "short_datagrams", tmp_path)


@pytest.mark.slow
def test_captures_keep_the_time_of_the_run_across_sleep(tmp_path):
    run_script(SLEEP, "sleep", tmp_path)


@pytest.mark.slow
def test_a_host_that_starts_after_sleep_has_the_time_of_the_run(tmp_path):
    run_script(NEW_HOST_AFTER_SLEEP, "sleep", tmp_path)


@pytest.mark.slow
def test_the_later_write_wins_across_processes(tmp_path):
    run_script(LAST_WRITER, "", tmp_path)


def test_a_kernel_behind_a_launcher_counts_as_running():
    kernel = "import os; print(os.getpid(), flush=True); input()"
    launcher = "import subprocess, sys; subprocess.run([sys.executable, *sys.argv[1:]])"
    command = [sys.executable, "-c", launcher, "-c", kernel]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as process:
        kernel_pid = process.stdout.readline().strip()
        kernels = SimpleNamespace(
            list_kernel_ids=lambda: ["only"],
            get_kernel=lambda _: SimpleNamespace(provisioner=process),
        )
        server = SimpleNamespace(kernel_manager=kernels)

        assert kernel_pid in jupyter_extension._kernel_pids(server)
        process.communicate("\n")
        assert kernel_pid not in jupyter_extension._kernel_pids(server)


def test_a_server_without_psutil_still_finds_its_own_kernels(monkeypatch):
    monkeypatch.setitem(sys.modules, "psutil", None)
    kernel = SimpleNamespace(provisioner=SimpleNamespace(pid=7))
    kernels = SimpleNamespace(list_kernel_ids=lambda: [1], get_kernel=lambda _: kernel)
    server = SimpleNamespace(kernel_manager=kernels)

    assert jupyter_extension._kernel_pids(server) == {"7"}


@pytest.mark.parametrize("system", ["Windows", "Darwin"])
def test_doctor_gives_no_advice_that_needs_linux(system, monkeypatch, capsys):
    monkeypatch.setattr(platform, "system", lambda: system)
    monkeypatch.delattr("socket.AF_PACKET", raising=False)

    doctor.run_doctor(as_json=True)

    advice = " ".join(one["advice"] for one in json.loads(capsys.readouterr().out))
    assert "Linux container" in advice
    assert not [one for one in ("iproute2", "sysctl", "ulimit -a") if one in advice]
