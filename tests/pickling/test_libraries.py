"""Libraries in other processes: their clones, their settings and their own state."""

import importlib
import os
import shutil
import subprocess
import sys
from pathlib import Path

import networkx
import pytest

from p2pkit.pickling.library_state import is_per_process, is_setting

CLUSTER = """
from p2pkit import Cluster
from p2pkit.core import Message, MsgpackCodec, Protocol

class Hello(Message, frozen=True):
    pass

class Peer(Protocol):
    codec = MsgpackCodec(Hello)

    def receive(self, sender, message):
        pass

    def answer(self):
        return answer()

with Cluster(Peer, 1) as cluster:
    print(cluster[0].answer())
"""

IMPORTS = """
import os, random, time, uuid
import idtools
from datetime import datetime
from idtools import START, new_id
from os import getpid as process
from random import randrange
"""

TOOLS = """
import secrets, time
START = time.time()
def new_id(): return secrets.token_hex()
def timeout(): return 3
"""


def output_of(program, folder, libraries):
    path = os.pathsep.join([str(libraries), str(Path(__file__).parents[2])])
    done = subprocess.run(
        [sys.executable, "-B", "-c", program],
        cwd=folder,
        env=os.environ | {"PYTHONPATH": path},
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


@pytest.fixture
def library(tmp_path, monkeypatch):
    """Return a function that imports `idlib` with some source."""
    monkeypatch.syspath_prepend(tmp_path)

    def library(source):
        (tmp_path / "idtools.py").write_text(TOOLS)
        (tmp_path / "idlib.py").write_text(IMPORTS + source)
        importlib.invalidate_caches()
        importlib.import_module("idlib")

    yield library
    del sys.modules["idlib"], sys.modules["idtools"]


@pytest.mark.parametrize(
    "source",
    [
        "VALUE = os.getpid()",
        "VALUE = f'log-{process()}'",
        "VALUE: str = uuid.uuid4().hex[:6]",
        "VALUE = random.random()",
        "VALUE = randrange(9)",
        "VALUE = datetime.now()",
        "VALUE, OTHER = os.urandom(2)",
        "VALUE = START + 1",
        "VALUE = idtools.START",
        "VALUE = new_id()",
        "rng = random.Random()\nVALUE = rng.random()",
        "def make(): return time.monotonic()\nVALUE = make()",
        "def reset():\n    global VALUE\n    VALUE = os.getpid()\nreset()",
        "class Node:\n    VALUE = os.getpid()",
    ],
)
def test_what_comes_from_the_pid_a_clock_or_chance_is_no_setting(library, source):
    library(source)

    assert is_per_process("idlib", "VALUE")


@pytest.mark.parametrize(
    "source",
    [
        "VALUE = 2 * 4",
        "VALUE = int(os.environ.get('TIMEOUT', 1))",
        "VALUE = os.path.join(os.getcwd(), 'data')",
        "VALUE = idtools.timeout()",
        "VALUE = time.time",
        "VALUE = 1\ndef other():\n    VALUE = time.time()",
        "VALUE = 1\ndef configure(x):\n    global VALUE\n    VALUE = x",
    ],
)
def test_other_constants_are_settings(library, source):
    library(source)

    assert is_setting("idlib", "VALUE")
    assert not is_per_process("idlib", "VALUE")


def test_a_host_keeps_its_own_pid_and_gets_an_assigned_constant(tmp_path):
    (libraries := tmp_path / "site-packages").mkdir()
    source = "import os\nPID = os.getpid()\nTIMEOUT = int(os.environ.get('WAIT', 1))"
    (libraries / "idlib.py").write_text(source)
    program = """
import idlib, os
idlib.TIMEOUT = 9
def answer(): return idlib.PID == os.getpid(), idlib.TIMEOUT
"""

    assert output_of(program + CLUSTER, tmp_path, libraries) == "(True, 9)"


@pytest.fixture
def clone(tmp_path):
    """A folder with a copy of networkx."""
    original = Path(networkx.__file__).parent
    ignore = shutil.ignore_patterns("tests")
    shutil.copytree(original, tmp_path / "clone/networkx", ignore=ignore)
    return tmp_path / "clone"


def test_a_class_may_use_a_clone_of_networkx(tmp_path, clone):
    program = """
import networkx as nx
def answer(): return nx.shortest_path(nx.path_graph(3), 0, 2)
"""

    assert output_of(program + CLUSTER, tmp_path, clone) == "[0, 1, 2]"


@pytest.mark.slow
def test_a_cached_sweep_runs_again_after_an_edit_of_a_clone(tmp_path, clone):
    program = """
import networkx as nx
from p2pkit.harness import sweep
print(sweep(lambda seed: {"v": nx.extra()}, {}, seeds=1, cache="cache")["v"][0])
"""
    for value in "12":
        with open(clone / "networkx/__init__.py", "a") as file:
            file.write(f"\ndef extra(): return {value}\n")

        assert output_of(program, tmp_path, clone) == value
        assert list(tmp_path.glob("cache/*.json"))


def test_a_sweep_names_the_package_that_cannot_be_copied(tmp_path):
    (tmp_path / "clone/streams").mkdir(parents=True)
    source = "numbers = (x for x in range(9))\ndef take(): return next(numbers)"
    (tmp_path / "clone/streams/__init__.py").write_text(source)
    program = """
import streams
from p2pkit.core import ClusterError
from p2pkit.harness import sweep
try:
    sweep(lambda seed: {"v": streams.take()}, {}, seeds=1)
except ClusterError as error:
    print(error)
"""

    assert "If streams is a library" in output_of(program, tmp_path, tmp_path / "clone")
