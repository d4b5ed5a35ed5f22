"""The kit works without its add-ons, and each system can be deleted on its own."""

import ast
import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import p2pkit.protocols
from tests.support.sizes import large

ROOT = Path(__file__).parents[2]
SYSTEMS = [one.parent.name for one in sorted(ROOT.glob("p2pkit/systems/*/__init__.py"))]
DELETED_IN_CI = ("bittorrent",)
ADDONS = "systems", "classroom", "harness", "aio"
TEXTBOOK = [one for one in p2pkit.protocols.PROTOCOLS if one.startswith("textbook-")]

IMPORT_ALL = """
import sys
from importlib import import_module
from pathlib import Path
import p2pkit
root = Path.cwd()
assert Path(p2pkit.__file__).is_relative_to(root)
# A system's scapy layer lies outside its folder, and only that system loads it.
layers = [f"p2pkit.observe.capture.layers.{one}" for one in sys.argv[1:]]
for file in sorted(root.glob("p2pkit/**/*.py")):
    name = ".".join(file.relative_to(root).with_suffix("").parts)
    if not name.endswith("__main__") and name not in layers:
        import_module(name.removesuffix(".__init__"))
from p2pkit.protocols import *
for kind in PROTOCOLS.values():
    assert describe(kind).hints
print(*PROTOCOLS)
"""

CAPTURE_AND_SYBIL = """
from p2pkit import Cluster
from p2pkit.attacks import Sybil
from p2pkit.protocols import Kademlia
with Cluster(Kademlia, 8, 1, seed=1, progress="none") as cluster:
    cluster.wait_ready()
    with cluster.capture("put.pcapng") as packets:
        key = cluster[0].put(b"x")
    print("Put" in set(packets.messages().type), bool(packets[0]))
    print(len(cluster.add_attackers(Sybil, 3, target=key)))
"""


def copy_without(folder, *removed):
    """Copy the package with its compiled files, and return a runner of Python there."""
    shutil.copytree(ROOT / "p2pkit", folder / "p2pkit")
    for one in removed:
        shutil.rmtree(folder / "p2pkit" / one)
    environment = os.environ | {"PYTHONPATH": str(folder), "BROWSER": "true"}

    def python(*arguments, status=0):
        command = [sys.executable, *arguments]
        done = subprocess.run(
            command, cwd=folder, env=environment, capture_output=True, text=True
        )
        assert done.returncode == status, done.stderr
        return done.stderr if status else done.stdout

    return python


@pytest.fixture(scope="module")
def kit_alone(tmp_path_factory):
    return copy_without(tmp_path_factory.mktemp("kit"), *ADDONS)


@pytest.mark.slow
def test_every_built_in_module_imports_without_add_ons(kit_alone):
    protocols = kit_alone("-c", IMPORT_ALL, *SYSTEMS).split()

    assert protocols == sorted([*p2pkit.protocols.BUILT_IN, *TEXTBOOK])


@pytest.mark.slow
def test_the_readme_example_runs_without_add_ons(kit_alone):
    readme = (ROOT / "README.md").read_text("utf-8")
    example = re.search(r"```python\n(.*?)```", readme, re.S)[1]

    assert "b'hello'" in kit_alone("-c", example)


@pytest.mark.slow
def test_a_capture_and_a_sybil_attack_run_without_add_ons(kit_alone):
    assert kit_alone("-c", CAPTURE_AND_SYBIL).split()[-3:] == ["True", "True", "3"]


@pytest.mark.sockets
@pytest.mark.parametrize(
    "name",
    ["kademlia", *map(large, ("chord", "rumor", "gnutella")), "textbook-kademlia"],
)
@pytest.mark.slow
def test_a_demo_runs_without_add_ons(kit_alone, name):
    options = "--nodes", "8", "--seconds", "5", "--no-browser"

    lines = kit_alone("-m", "p2pkit", "demo", name, *options).splitlines()

    summary = json.loads(lines[-1])
    assert summary["operations"] > 0
    assert summary["crashed"] == 0


@pytest.mark.slow
def test_command_line_offers_only_installed_features(kit_alone):
    listed = kit_alone("-m", "p2pkit", "--help").partition("Commands:\n")[2]
    get = "get", "magnet:?xt=urn:btih:0", "--into", "."

    assert re.findall(r"(?m)^  (\w+)", listed) == [
        "demo", "node", "call", "get", "capture", "rack", "doctor"
    ]  # fmt: skip
    assert "--mine" not in kit_alone("-m", "p2pkit", "node", "--help")
    assert "no add-on downloads" in kit_alone("-m", "p2pkit", *get, status=1)
    assert "grading" not in kit_alone("-m", "p2pkit", "doctor", "--json")


@pytest.mark.parametrize(
    "system", [one if one in DELETED_IN_CI else large(one) for one in SYSTEMS]
)
@pytest.mark.slow
def test_deleting_a_system_removes_only_its_own_protocols(tmp_path, system):
    python = copy_without(tmp_path, f"systems/{system}")
    others = [
        name
        for name, kind in p2pkit.protocols.PROTOCOLS.items()
        if not kind.__module__.startswith(f"p2pkit.systems.{system}.")
    ]
    commands = "import typer, p2pkit.cli.app as it; typer.main.get_command(it.app)"

    assert python("-c", IMPORT_ALL + commands, system).split() == others
    assert len(others) < len(p2pkit.protocols.PROTOCOLS)


@pytest.mark.slow
def test_a_sybil_attack_loads_no_add_on():
    source = """
import sys
from p2pkit import Cluster
from p2pkit.attacks import Sybil
from p2pkit.protocols import Kademlia
with Cluster(Kademlia, 8, carrier="virtual") as cluster:
    cluster.add_attackers(Sybil, 2, target=cluster[0].put(b"x"))
print(*{one.split(".")[1] for one in sys.modules if one.startswith("p2pkit.")})
"""
    loaded = subprocess.check_output([sys.executable, "-c", source], text=True).split()

    assert "attacks" in loaded
    assert not set(loaded) & set(ADDONS)


def test_protocols_stub_matches_the_registry_exports():
    stub = ast.parse((ROOT / "p2pkit/protocols/__init__.pyi").read_text("utf-8"))
    *imports, listed = stub.body

    assert sorted(ast.literal_eval(listed.value)) == p2pkit.protocols.__all__
    for one in imports:
        module = __import__(one.module, fromlist=["*"])
        for name in (alias.name for alias in one.names):
            assert getattr(p2pkit.protocols, name) is getattr(module, name)
