"""In a real kernel, `%autoreload` gives the edited defaults, fields and methods."""

import os
import re
import subprocess
import sys
from importlib.metadata import version
from unittest import mock

import msgspec
import pytest

from p2pkit.core import Event, Message, Settings
from tests.support.kernel import ROOT, CellError, started

pytestmark = [pytest.mark.sockets, pytest.mark.slow]

OLDEST = pytest.param("8.20.0", marks=[pytest.mark.thorough, pytest.mark.installs])

STRUCTS = """
from p2pkit.core import Event, Message, Settings
FANOUT = 2
class Hi(Message, frozen=True):
    n: int = 1
class Seen(Event, frozen=True):
    n: int = 1
class Options(Settings, frozen=True):
    fanout: int = FANOUT
    spare: int = 0
    def label(self): return "old"
"""
NESTED = """class Config(Settings, frozen=True):
        fanout: int = FANOUT
        spare: int = 0
        def label(self): return "old"
"""
PROTOCOL = """
from p2pkit.core import MsgpackCodec, Protocol
class Node(Protocol):
    codec = MsgpackCodec(Hi)
    Config = Options
    def receive(self, sender, message): pass
    async def version(self): return "old"
    async def show(self):
        super().inspect()
        self.ctx.emit(Seen())
        message = self.codec.decode(self.codec.encode(Hi()))
        assert isinstance(message, Hi)
        structs = self.config, message, Seen()
        values = [[getattr(x, key) for key in x.__struct_fields__] for x in structs]
        return str([await self.version(), self.config.label(), *values])
"""
LAYOUTS = {
    "one module": {"mine": STRUCTS + PROTOCOL},
    "nested settings": {"mine": STRUCTS + PROTOCOL.replace("Config = Options", NESTED)},
    "two modules": {"wire": STRUCTS, "mine": "from wire import *" + PROTOCOL},
}
CELL = """
from p2pkit import Cluster
from p2pkit.harness import sweep
from mine import Hi, Node, Options
class Child(Node): pass
def show(seed=0, kind=Child, carrier="virtual", **options):
    with Cluster(kind, 2, 1, carrier=carrier, progress="none", **options) as cluster:
        return {"shown": cluster[0].show()}
def swept(function):
    grid = {"carrier": ["virtual"]}
    return sweep(function, grid, seeds=1, cache="cache", progress="none").shown[0]
"""


class Notebook:
    def __init__(self, kernel, folder):
        self.run = kernel.run
        self.value = kernel.value
        self.kernel = kernel
        self.folder = folder

    def load(self, layout):
        for name, source in LAYOUTS[layout].items():
            (self.folder / f"{name}.py").write_text(source)
        self.run(CELL)
        self.run("%load_ext autoreload\n%autoreload 2")

    def edit(self, old, new):
        paths = [x for x in self.folder.glob("*.py") if old in x.read_text()]
        assert paths
        for path in paths:
            later_s = path.stat().st_mtime + 5
            path.write_text(path.read_text().replace(old, new))
            os.utime(path, (later_s, later_s))
        self.run("pass")
        assert not self.kernel.stderr

    def shows(self, *expected, options="", everywhere=False):
        calls = [f"show({options})['shown']"]
        if everywhere:
            calls.append(f"show(carrier='real', {options})['shown']")
            calls.append(f"swept(lambda seed, carrier: show({options}))")
        for call in calls:
            assert self.value(call) == str(list(expected)), call


@pytest.fixture(scope="module", params=["installed", OLDEST])
def ipython(request, tmp_path_factory):
    """The version of IPython, and the kernel's `PYTHONPATH` that selects it."""
    if request.param == "installed":
        return version("ipython"), ROOT
    folder = tmp_path_factory.mktemp("ipython")
    wanted = f"ipython=={request.param}", "decorator"
    install = sys.executable, "-m", "pip", "install", "--no-deps", "--target", folder
    subprocess.run([*install, *wanted], check=True)
    return request.param, f"{ROOT}{os.pathsep}{folder}"


@pytest.fixture
def notebook(ipython, tmp_path, monkeypatch):
    ipython_version, path = ipython
    monkeypatch.setattr("tests.support.kernel.ROOT", path)
    with started(tmp_path) as kernel:
        assert kernel.value("__import__('IPython').__version__") == ipython_version
        yield Notebook(kernel, tmp_path)


TABLES = """
from functools import singledispatch, singledispatchmethod
class Router:
    KINDS = {"all": [(Hi, 1)]}
    def __init__(self): self.routes = {Hi: 1}
    @singledispatchmethod
    def handle(self, message): return 0
    @handle.register
    def _(self, message: Hi): return 1
@singledispatch
def handle(message): return 0
handle.register(Hi, lambda message: 1)
router, TABLE, SET, PAIR, UNION = Router(), {Hi: 1, int: 2}, {Hi}, (Hi, int), Hi | int
"""


def test_tables_follow_a_reloaded_message(notebook):
    notebook.load("two modules")
    notebook.run(TABLES)

    notebook.edit("n: int = 1", "n: int = 2")

    assert notebook.value("Hi().n") == 2
    for is_current in (
        "list(TABLE) == [Hi, int] and SET == {Hi} and PAIR == (Hi, int)",
        "isinstance(Hi(), UNION)",
        "Router.KINDS == {'all': [(Hi, 1)]} and router.routes == {Hi: 1}",
        "handle(Hi()) == router.handle(Hi()) == 1",
    ):
        assert notebook.value(is_current), is_current


def test_edits_reach_both_backends_and_a_sweep(notebook):
    notebook.load("one module")
    notebook.run("before = Options(fanout=3)")

    notebook.edit('"old"', '"newer"')
    notebook.edit("FANOUT = 2", "FANOUT = 5")
    notebook.shows("newer", "newer", [5, 0], [1], [1])
    notebook.edit("n: int = 1", "n: str = 'a'\n    hops: int = 7")
    notebook.edit("spare: int = 0", "ttl: int = 4")
    notebook.edit('"newer"', '"new"')

    fields = ["a", 7], ["a", 7]
    notebook.shows("new", "new", [5, 4], *fields, everywhere=True)
    notebook.shows("new", "new", [9, 4], *fields, options="fanout=9")
    notebook.shows("new", "new", [3, 4], *fields, options="config=before")
    notebook.shows("new", "new", [5, 8], *fields, options="config=Options(ttl=8)")


@pytest.mark.thorough
@pytest.mark.parametrize("layout", LAYOUTS)
def test_each_kind_of_edit_takes_effect(notebook, layout):
    def shows(*expected, options=""):
        notebook.shows(*expected, options=options, everywhere=True)

    notebook.load(layout)
    notebook.run("%reload_ext autoreload\n%autoreload 2")
    notebook.run("before = Node.Config(fanout=3)")
    shows("old", "old", [2, 0], [1], [1])

    notebook.edit('"old"', '"new"')
    shows("new", "new", [2, 0], [1], [1])
    notebook.edit("= FANOUT", "= 5")
    shows("new", "new", [5, 0], [1], [1])
    notebook.edit("spare: int = 0", "ttl: int = 4")
    notebook.edit("n: int = 1", "n: str = 'a'\n    hops: int = 7")
    shows("new", "new", [3, 4], ["a", 7], ["a", 7], options="config=before")
    notebook.edit("    n: str = 'a'\n", "")
    added = "await self.added()\n    async def added(self): return 'added'"
    notebook.edit('version(self): return "new"', f"version(self): return {added}")
    shows("added", "new", [9, 4], [7], [7], options="fanout=9")


@pytest.mark.thorough
def test_a_trial_from_before_an_edit_runs_the_new_default(notebook):
    notebook.load("one module")
    notebook.run("""
        from p2pkit.harness import Trial, eventually
        class Sized(Node):
            def fanout(self): return self.config.fanout
        def is_small(cluster):
            return cluster[0].fanout() < 5
        trial = Trial(Sized, {"show": None}, [eventually(is_small)])
        trial.check(seeds=2)
    """)

    notebook.edit("= FANOUT", "= 5")

    with pytest.raises(CellError, match="expected that is small"):
        notebook.run("trial.check(seeds=2)")


@pytest.mark.thorough
def test_settings_derived_in_a_cell_are_refused_until_it_runs_again(notebook):
    cell = "class More(Options, frozen=True): x: int = 6\nChild.Config = More"
    notebook.load("one module")
    notebook.run(cell)

    notebook.edit("= FANOUT", "= 5")

    reason = re.escape("More was defined before Options was reloaded")
    for call in "show()", "swept(show)":
        with pytest.raises(CellError, match=reason):
            notebook.run(call)
    notebook.run(cell)
    notebook.shows("old", "old", [5, 0, 6], [1], [1], everywhere=True)


@pytest.mark.thorough
def test_a_running_cluster_takes_an_edited_method(notebook):
    notebook.load("one module")
    notebook.run("cluster = Cluster(Node, 2, carrier='virtual', progress='none')")
    notebook.run("cluster.wait_ready()")

    notebook.edit('label(self): return "old"', 'label(self): return "new"')

    assert notebook.value("cluster[0].show()") == str(["old", "new", [2, 0], [1], [1]])


@pytest.mark.parametrize("base", [Message, Event, Settings])
def test_a_struct_may_have_its_own_metaclass_and_be_patched(base):
    class Meta(msgspec.StructMeta):
        pass

    class Mine(base, metaclass=Meta, frozen=True):
        n: int = 1

    with mock.patch.object(Mine, "n", 5):
        assert Mine().n == 5
    assert Mine().n == 1
