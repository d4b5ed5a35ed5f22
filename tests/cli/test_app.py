import json
import re
import subprocess
import sys

import pytest

from p2pkit.addons import EXPERIMENTS, bundled_targets
from p2pkit.cli.node import require_loopback
from p2pkit.core import LocalProtocolError
from p2pkit.protocols import PROTOCOLS
from p2pkit.protocols.registry import find

COMMANDS = ["lab", "demo", "node", "call", "doctor", "bench"]


def test_help_names_every_command(p2pkit):
    done = p2pkit("--help")

    assert done.returncode == 0
    assert all(f"  {command} " in done.stdout for command in COMMANDS)


@pytest.mark.slow
@pytest.mark.parametrize("command", COMMANDS)
def test_every_command_has_help(p2pkit, command):
    done = p2pkit(command, "--help")

    assert done.returncode == 0
    assert "Usage:" in done.stdout


def test_the_package_itself_runs_as_the_command():
    command = [sys.executable, "-m", "p2pkit", "--help"]

    done = subprocess.run(command, capture_output=True, text=True, check=False)

    assert done.returncode == 0
    assert done.stdout.startswith("Usage: python -m p2pkit ")


def test_command_summaries_are_not_truncated(p2pkit):
    listed = p2pkit("--help").stdout.partition("Commands:")[2]

    assert "..." not in listed
    assert listed.count("\n") > len(COMMANDS)


@pytest.mark.slow
def test_the_help_of_bench_names_every_experiment(p2pkit):
    words = re.findall(r"[\w-]+", p2pkit("bench", "--help").stdout)

    assert set(bundled_targets(EXPERIMENTS)) <= set(words)


@pytest.mark.parametrize("name", ["Kademlia", "kademlia", "KADEMLIA"])
def test_protocol_names_ignore_case_and_separators(name):
    assert find(name)[1] is PROTOCOLS["kademlia"]
    assert find("anti_entropy")[1] is PROTOCOLS["anti-entropy"]
    assert find("AntiEntropy")[1] is PROTOCOLS["anti-entropy"]


def test_help_imports_no_heavy_modules():
    code = (
        "import sys; sys.argv = ['p2pkit', '--help']\n"
        "from p2pkit.cli import main\n"
        "try: main()\n"
        "except SystemExit: pass\n"
        "heavy = {'rich', 'msgspec', 'asyncio', 'networkx', 'numpy', 'p2pkit.core'}\n"
        "sys.exit(', '.join(sorted(heavy & set(sys.modules))) or 0)\n"
    )

    done = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=False
    )

    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.slow
def test_doctor_reports_status_and_advice(p2pkit):
    done = p2pkit("doctor", "--json")

    findings = {one["name"]: one for one in json.loads(done.stdout)}
    assert done.returncode == 0
    assert findings["Python"]["state"] == "ok"
    assert all(one["advice"] for one in findings.values() if one["state"] != "ok")
    assert "receive buffer" in p2pkit("doctor").stdout


@pytest.mark.slow
def test_lab_rejects_a_missing_folder(p2pkit):
    done = p2pkit("lab", "--notebooks", "no-such-folder")

    assert done.returncode == 1
    assert "no-such-folder" in done.stderr


@pytest.mark.slow
def test_lab_passes_its_arguments_to_jupyterlab(p2pkit, tmp_path):
    pytest.importorskip("jupyterlab")

    done = p2pkit("lab", "--notebooks", str(tmp_path), "--version")

    assert done.returncode == 0
    assert done.stdout.splitlines()[0].startswith("JupyterLab on ")
    assert done.stdout.splitlines()[1][0].isdigit()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("args", "said"),
    [
        (
            ["node", "nonsense", "--listen", "127.0.0.1:0"],
            "no protocol 'nonsense'; there are",
        ),
        (["node", "kademlia", "--listen", "here"], "is not an address"),
        (["node", "kademlia", "--listen", "0.0.0.0:0"], "--allow-outside"),
        (["node", "kademlia", "--listen", "127.0.0.1:0", "-b", "0.0.0.0:1"], "outside"),
        (["node", "kademlia", "--listen", "127.0.0.1:0", "--set", "x"], "NAME=VALUE"),
        (["node", "kademlia", "--listen", "127.0.0.1:0", "--set", "x=1"], "no setting"),
        (
            ["node", "kademlia", "--listen", "127.0.0.1:0", "--set", "k=a"],
            "invalid setting",
        ),
        (["node", "kademlia", "--listen", "127.0.0.1:0", "--id", "12"], "40 hex"),
        (["call", "kademlia", "nonsense"], "it has announce, get"),
        (["call", "kademlia", "get", "12"], "40 hexadecimal digits"),
        (["call", "kademlia", "get"], "get(key): missing"),
        (["call", "kademlia", "ping", "0.0.0.0:1"], "--allow-outside"),
        (["demo", "chrod", "--no-browser"], "do you mean chord?"),
        (["demo", "nonsense", "--no-browser"], "no protocol 'nonsense'; there are"),
    ],
)
def test_invalid_request_prints_one_line_and_exits_with_status_1(p2pkit, args, said):
    done = p2pkit(*args)

    assert done.returncode == 1
    assert said in done.stderr
    assert len(done.stderr.splitlines()) == 1
    assert done.stdout == ""


def test_non_loopback_addresses_require_allow_outside():
    for near in ("127.9.9.9", "::1"):
        require_loopback((near, 1))
    for far in ("192.0.2.1", "2001:db8::1"):
        with pytest.raises(LocalProtocolError, match="--allow-outside"):
            require_loopback((far, 1))


@pytest.mark.slow
def test_usage_error_exits_with_status_2(p2pkit):
    assert p2pkit("node", "kademlia").returncode == 2
    assert p2pkit("nonsense").returncode == 2
