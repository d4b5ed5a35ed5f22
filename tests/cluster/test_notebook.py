"""Typical notebook workflows give the same result on both backends."""

import sys
from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.kernel import CellError, Kernel, started

pytestmark = pytest.mark.sockets


BACKENDS = ("virtual", "real")

IMPORTS = """
import abc, dataclasses, enum, functools, importlib, os, threading, typing
import http.client, xml.dom.minidom
import msgspec
from p2pkit import Cluster, watch
from p2pkit.core import Event, Message, MsgpackCodec, Protocol, Settings

def small(kind, carrier, **options):
    return Cluster(kind, 2, 1, carrier=carrier, progress="none", **options)

def ask(kind, verb, *args, **settings):
    found = []
    for carrier in ("virtual", "real"):
        with small(kind, carrier, **settings) as cluster:
            found.append(cluster.call(0, verb, args))
    return found

class Ping(Message, frozen=True):
    data: bytes = b""

class Quiet(Protocol):
    codec = MsgpackCodec(Ping)
    def receive(self, sender, message):
        pass
"""


@pytest.fixture(scope="module")
def kernel(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Kernel]:
    with started(tmp_path_factory.mktemp("notebook")) as kernel:
        kernel.run(IMPORTS)
        yield kernel


# Definitions in cells. Each case: a cell, the type and the value of a message field,
# what the receiver computes from that field `x`, and the expected result.

CASES = {
    "enum": (
        "class State(enum.Enum):\n UP = 1\n ALIVE = 1\n DOWN = 2",
        "State", "State.UP", "x is State.ALIVE, len(State)", (True, 2),
    ),
    "enum_with_init": (
        "class Size(enum.IntEnum):\n BIG = 3\n"
        " def __init__(self, n): self.square = n * n",
        "Size", "Size.BIG", "x.square", 9,
    ),
    "str_enum": (
        "class Role(enum.StrEnum):\n LEADER = enum.auto()",
        "Role", "Role.LEADER", "f'{x}', Role('leader') is x", ("leader", True),
    ),
    "flag": (
        "class Mode(enum.Flag):\n R = 1\n W = 2\n RW = 3",
        "Mode", "Mode.R | Mode.W", "x is Mode.RW, Mode.W in x", (True, True),
    ),
    "dataclass": (
        "@dataclasses.dataclass\nclass Entry:\n term: int\n"
        " tags: list[str] = dataclasses.field(default_factory=list)\n"
        " @functools.cached_property\n def next(self): return self.term + 1",
        "Entry", "Entry(4)", "dataclasses.asdict(x), x.next",
        ({"term": 4, "tags": []}, 5),
    ),
    "slots": (
        "@dataclasses.dataclass(frozen=True, slots=True, order=True)\n"
        "class Stamp:\n time: int",
        "Stamp", "Stamp(2)", "x < Stamp(3)", True,
    ),
    "named_tuple": (
        "class Pair(typing.NamedTuple):\n a: int\n b: 'State' = State.DOWN",
        "Pair", "Pair(1)", "x.b.name, x._replace(a=5).a", ("DOWN", 5),
    ),
    "typed_dict": (
        "class Row(typing.TypedDict):\n state: 'State'",
        "Row", "{'state': State.UP}", "x['state'].name", "UP",
    ),
    "new_type": (
        "Term = typing.NewType('Term', int)", "Term", "Term(3)", "Term(x + 1)", 4,
    ),
    "recursive": (
        "class Tree(msgspec.Struct):\n kids: 'list[Tree]' = []",
        "Tree", "Tree([Tree()])", "x.kids == [Tree()]", True,
    ),
    "generic": (
        "T = typing.TypeVar('T')\n"
        "class Box(msgspec.Struct, typing.Generic[T]):\n it: T",
        "Box[State]", "Box(State.UP)", "x.it.name", "UP",
    ),
    "post_init": (
        "class Low(msgspec.Struct, kw_only=True, rename='camel'):\n the_text: str\n"
        " def __post_init__(self): self.the_text = self.the_text.lower()\n"
        "class Lower(Low):\n n: int = 0",
        "Lower", "Lower(1, the_text='A')", "Lower(the_text='B').the_text, x.n",
        ("b", 1),
    ),
    "cache": (
        "@functools.cache\ndef fib(n): return n if n < 2 else fib(n - 1) + fib(n - 2)",
        "int", "80", "fib(x)", 23416728348467685,
    ),
    "cached_method": (
        "class Sums:\n @staticmethod\n @functools.lru_cache(7)\n def of(n): return n",
        "int", "2", "Sums.of(x), Sums.of.cache_info().maxsize", (2, 7),
    ),
    "dispatch": (
        "class Handler:\n @functools.singledispatchmethod\n def on(self, x): return 0\n"
        " @on.register\n def on_state(self, x: State): return x.name",
        "State", "State.DOWN", "Handler().on(x), Handler().on(1)", ("DOWN", 0),
    ),
    "abstract": (
        "class Base(abc.ABC):\n @abc.abstractmethod\n def n(self): return 1\n"
        "class Child(Base):\n def n(self): return super().n() + 1",
        "int", "1", "Child().n() + x", 3,
    ),
    "submodule": (
        "def status(): return [http.client.OK.value for _ in 'a']\n"
        "def tag(m=xml): return (lambda: m.dom.minidom.parseString('<a/>'))()",
        "int", "0", "status(), tag().firstChild.tagName", ([200], "a"),
    ),
}  # fmt: skip

RELAY = """
class Got(Event, frozen=True):
    case: str
    result: object

class Relay(Protocol):
    codec = MsgpackCodec(*(kind for kind, _, _ in cases.values()))
    def send(self, name):
        kind, make, _ = cases[name]
        self.ctx.send(self.contacts[0], kind(make()))
    def receive(self, sender, message):
        name = type(message).__name__.removeprefix("M_")
        self.ctx.emit(Got(name, cases[name][2](message.x)))
    def echo(self, value):
        return value

results, echoes = {}, {}
for carrier in ("virtual", "real"):
    with small(Relay, carrier) as relay:
        for name, (kind, make, _) in cases.items():
            relay[0].send(name)
            echoes[carrier, name] = relay[0].echo(kind(make())) == kind(make())
        relay.wait_until(lambda c: len(c.trace.of(Got)) == len(cases), 30)
        for got in relay.trace.of(Got):
            results[carrier, got.event.case] = got.event.result
"""


@pytest.fixture(scope="module")
def relayed(kernel: Kernel) -> Any:
    kernel.run("cases = {}")
    for name, (cell, kind, value, probe, _) in CASES.items():
        kernel.run(cell)
        kernel.run(f"class M_{name}(Message, frozen=True):\n x: {kind}")
        kernel.run(f"cases[{name!r}] = M_{name}, lambda: {value}, lambda x: ({probe})")
    kernel.run(RELAY)
    return kernel.value("results, echoes")


@pytest.mark.parametrize("carrier", BACKENDS)
@pytest.mark.parametrize("case", CASES)
def test_cell_definitions_work_in_messages_and_calls(relayed, case, carrier):
    results, echoes = relayed

    assert results[carrier, case] == CASES[case][-1]
    assert echoes[carrier, case]


@pytest.mark.slow
def test_returned_object_still_sees_the_notebooks_globals(kernel):
    kernel.run("""
        SCALE = 1
        class Amount(Message, frozen=True):
            def scaled(self): return SCALE
        class Maker(Quiet):
            def make(self): return Amount()
        made = ask(Maker, "make")
        SCALE = 2
    """)

    assert kernel.value("[one.scaled() for one in made]") == [2, 2]


@pytest.mark.slow
def test_settings_support_enums_and_postponed_annotations(kernel):
    cell = """from __future__ import annotations
class Tuned(Settings, frozen=True):
    level: Level | None = None
    levels: tuple[Level, ...] = ()
class Level(enum.Enum):
    HIGH = 2
class Tuning(Quiet):
    Config = Tuned
    def high(self): return [self.config.level, *self.config.levels] == [Level.HIGH] * 2
"""
    kernel.run(f"exec({cell!r})")  # a plain cell would postpone those of later cells

    found = "ask(Tuning, 'high', level=Level.HIGH, levels=[Level.HIGH])"
    assert kernel.value(found) == [True, True]


def test_a_class_may_annotate_with_an_undefined_name(kernel):
    kernel.run("""
        class Annotated(Quiet):
            table: NeverDefined
            @dataclasses.dataclass
            class Entry:
                value: NeverDefined
            class Row(typing.NamedTuple):
                value: NeverDefined
            def one(self) -> NeverDefined: return self.Row(self.Entry(1).value).value
    """)

    assert kernel.value("ask(Annotated, 'one')") == [1, 1]


def test_type_aliases_reach_the_hosts(kernel):
    kernel.run("""
        type Point = tuple[int, int]
        type Two[T] = tuple[T, T]
        type Nested[T] = T | list[Nested[T]]
        type Unknown = NeverDefined | int
        class Line(Message, frozen=True):
            ends: Two[Point]
        class Drawer(Quiet):
            codec = MsgpackCodec(Line)
            def echo(self, texts: Two[bytes], tree: Nested[int], other: Unknown):
                return texts, tree, other
            def ends(self):
                return self.codec.decode(self.codec.encode(Line(((1, 2), (3, 4))))).ends
    """)

    assert kernel.value("ask(Drawer, 'ends')") == [((1, 2), (3, 4))] * 2
    echoed = kernel.value("ask(Drawer, 'echo', ('a', 'b'), [1, [2]], 3)")
    assert echoed == [((b"a", b"b"), [1, [2]], 3)] * 2


@pytest.mark.skipif(sys.version_info < (3, 15), reason="no lazy import or sentinel")
def test_lazy_imports_and_sentinels_reach_the_hosts(kernel):
    kernel.run("""
        lazy import colorsys
        lazy from statistics import median_low
        NOTHING = sentinel("NOTHING")
        class Modern(Quiet):
            last = NOTHING
            def compute(self, value=NOTHING):
                is_same = value is self.last is NOTHING
                return is_same, median_low([1, 2]), colorsys.rgb_to_hsv(0, 0, 1)[2]
    """)

    assert kernel.value("ask(Modern, 'compute')") == [(True, 1, 1)] * 2


def test_what_a_node_prints_or_displays_appears_in_the_cell(kernel):
    printed = kernel.run("""
        class Loud(Quiet):
            def go(self): print("printed"), display(["displayed"])
        with small(Loud, "real") as loud:
            loud[0].go()
    """)

    assert printed == "printed\n['displayed']\n"


def test_message_class_redefined_after_its_codec_raises_a_clear_error(kernel):
    kernel.run("class Hi(Message, frozen=True): pass\nold = MsgpackCodec(Hi)")

    with pytest.raises(CellError, match="also run the protocol's cell again"):
        kernel.run("class Hi(Message, frozen=True): pass\nold.encode(Hi())")


@pytest.mark.slow
def test_error_names_an_unpicklable_global(kernel):
    with pytest.raises(CellError, match=r"Locking.go uses the global variable 'guard'"):
        kernel.run("""
            guard = (n for n in [1])
            class Locking(Quiet):
                def go(self): return next(guard)
            small(Locking, "real").start()
        """)


@pytest.mark.slow
def test_a_patch_of_a_built_in_protocol_reaches_the_hosts(kernel):
    kernel.run("""
        from p2pkit.protocols import Kademlia
        Kademlia.answer = lambda self: 42
    """)

    assert kernel.value("ask(Kademlia, 'answer')") == [42, 42]


@pytest.mark.parametrize("carrier", BACKENDS)
def test_events_are_found_after_their_cell_ran_again(kernel, carrier):
    cell = "class Seen(Event, frozen=True): pass\nclass Other(Event, frozen=True): pass"
    kernel.run(cell)
    kernel.run(f"""
        class Seeing(Quiet):
            def see(self): self.ctx.emit(Seen())
        with small(Seeing, {carrier!r}) as seeing:
            seeing[0].see()
    """)
    kernel.run(cell)

    assert kernel.value("[len(seeing.trace.of(one)) for one in (Seen, Other)]") == [
        1,
        0,
    ]


@pytest.mark.parametrize("carrier", BACKENDS)
def test_a_field_of_the_wrong_type_is_an_error(kernel, carrier):
    kernel.run(f"""
        class Sloppy(Quiet):
            def go(self, data): self.ctx.send(self.contacts[0], Ping(data))
        with Cluster(Sloppy, 2, 2, carrier={carrier!r}, progress="none") as sloppy:
            sloppy[0].go(b"right")
            try:
                sloppy[0].go("wrong")
            except Exception as error:
                refusal = str(error)
    """)

    assert "Ping.data is declared as bytes, but holds" in kernel.value("refusal")


# Modules beside the notebook.

MODULE = """%%writefile {name}.py
from p2pkit.core import Message, MsgpackCodec, Protocol
from {name}_limits import LIMIT
{more}
class Note(Message, frozen=True):
    pass
class Mine(Protocol):
    codec = MsgpackCodec(Note)
    def receive(self, sender, message):
        pass
    def version(self):
        import {name}_limits
        return {version}, LIMIT, {name}_limits.LIMIT
"""


def write(kernel: Kernel, name: str, version: int, more: str = "") -> None:
    kernel.run(f"%%writefile {name}_limits.py\nLIMIT = {version}")
    kernel.run(MODULE.format(name=name, version=version, more=more))


@pytest.mark.slow
def test_an_edit_takes_effect_when_the_module_is_reloaded(kernel):
    write(kernel, "edited", 1)
    kernel.run("import edited, edited_limits")
    write(kernel, "edited", 22)
    assert kernel.value("ask(edited.Mine, 'version')") == [(1, 1, 1)] * 2

    kernel.run("importlib.reload(edited_limits), importlib.reload(edited)")
    assert kernel.value("ask(edited.Mine, 'version')") == [(22, 22, 22)] * 2


@pytest.mark.slow
def test_the_workers_of_a_trial_run_the_loaded_code(kernel):
    write(kernel, "tried", 1)
    kernel.run("""
        import tried
        from p2pkit.harness import Trial
        from p2pkit.harness.support.worker_processes import map_parallel
        trial = Trial(tried.Mine, {"version": None}, [])
        def versions(seed):
            return {call.result for call in trial.play(seed).history}
    """)
    write(kernel, "tried", 22)

    found = kernel.value("dict(map_parallel(versions, [0, 1], 1))")
    assert found == {0: {(1, 1, 1)}, 1: {(1, 1, 1)}}


@pytest.mark.slow
def test_ipython_autoreload_updates_the_code_in_host_processes(kernel):
    write(kernel, "auto", 1)
    kernel.run("%load_ext autoreload\n%autoreload 1\n%aimport auto")
    kernel.run("from auto import Mine")
    write(kernel, "auto", 22)

    assert kernel.value("ask(Mine, 'version')") == [(22, 1, 1)] * 2
    kernel.run("%autoreload 0")


@pytest.mark.slow
def test_a_module_with_a_lock_runs_as_it_was_imported(kernel):
    more = "import threading\nLOCK = threading.Lock()\nclass Protocol(Protocol):\n"
    more += "    def locked(self): return LOCK.locked()"
    write(kernel, "locking", 1, more)
    kernel.run("import locking")
    assert kernel.value("ask(locking.Mine, 'locked')") == [False, False]
    assert kernel.stderr == ""

    write(kernel, "locking", 22, more)
    assert kernel.value("ask(locking.Mine, 'version')") == [(1, 1, 1)] * 2


@pytest.mark.slow
def test_changing_directory_does_not_affect_classes_or_run_folders(kernel):
    write(kernel, "moved", 1)
    kernel.run("""
        import moved
        kept = small(moved.Mine, "real", run_folder="run").start()
        os.mkdir("data")
        %cd data
    """)
    write(kernel, "moved", 22)  # another module of the same name
    versions = kernel.value("ask(moved.Mine, 'version')")
    kernel.run("kept.close()\n%cd ..")

    assert versions == [(1, 1, 1)] * 2
    assert {"run.json", "trace.msgpack"} <= set(kernel.value("os.listdir('run')"))


# Running a cell again.

STATES = "['closed' not in repr(one) for one in Out['all']]"


@pytest.fixture
def fresh(kernel: Kernel) -> Kernel:
    """A kernel in which the output history holds every cluster that `new` makes."""
    kernel.run("""
        Out["all"] = []
        def new(carrier="virtual"):
            Out["all"].append(small(Quiet, carrier).start())
            return Out["all"][-1]
    """)
    return kernel


@pytest.mark.slow
@pytest.mark.parametrize("carrier", BACKENDS)
def test_rerunning_a_notebook_cell_closes_its_previous_cluster(fresh, carrier):
    for edit in range(3):
        cell = f"c = new({carrier!r})\nview = watch(c)\nnode = c[0]\nc  # {edit}"
        fresh.run(cell, cell_id=carrier)

    assert fresh.value(STATES) == [False, False, True]
    fresh.run("c.close()")


@pytest.mark.slow
def test_a_page_does_not_keep_the_cluster_of_another_page_open(fresh):
    fresh.run("from unittest.mock import patch\nOut['views'] = []")
    cell = """
        with patch("p2pkit.view.frontends.live_view.open_browser"):
            view = watch(new(), where="browser")
        Out["views"].append(view)
    """
    for _ in range(2):
        fresh.run(cell, cell_id="page")

    assert fresh.value(STATES) == [False, True]
    fresh.run("for view in Out.pop('views'): view.close()\nview.cluster.close()")


def test_cells_without_ids_are_identified_by_their_source(fresh):
    for cell in ("c = new()", "c = new()", "c = new()  # another cell"):
        fresh.run(cell)

    assert fresh.value(STATES) == [False, True, True]


@pytest.mark.slow
@pytest.mark.parametrize(
    "keep",
    [
        "held = c",
        "held = {'runs': [c]}",
        "held = c[1].kill",
        "import numpy; held = numpy.empty(1, object); held[0] = c",
        "held = watch(c)",
        "held = (lambda c: lambda: c)(c)",
        "class held: cluster = c",
    ],
)
def test_cluster_stays_open_while_it_is_referenced(fresh, keep):
    fresh.run("c = new()", cell_id=keep)
    fresh.run(keep)
    fresh.run("c = new()", cell_id=keep)
    assert fresh.value(STATES) == [True, True]

    fresh.run("del held")
    assert fresh.value(STATES) == [False, True]


@pytest.mark.slow
def test_clusters_side_by_side_keep_working(fresh):
    fresh.run("a = new('real')", cell_id="edited")
    fresh.run("b = new('real')", cell_id="edited")
    fresh.run("watch(new());", cell_id="left")
    fresh.run("watch(new());", cell_id="right")

    assert fresh.value(STATES) == [True] * 4
    assert fresh.value("a[0].inspect(), b[0].inspect()") == ({}, {})
    fresh.run("a.close(), b.close()")


# Tracebacks.


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("net.close(); net[0].inspect()", "ClusterError: this cluster is closed"),
        ("net.kill(0); net[0].inspect()", "ClusterError: n00 is dead"),
        ("net[7]", "IndexError: there is no node 7"),
        ("net[0].inspect(1)", "TypeError: inspect(): too many"),
        ("net[0].shout()", "UnknownVerb: Quiet has no method 'shout'"),
        ("Cluster(Quiet, nodes=0)", "ClusterError: "),
    ],
)
def test_a_diagnosed_mistake_shows_only_the_users_line(kernel, line, message):
    with pytest.raises(CellError) as shown:
        kernel.run(f'net = small(Quiet, "real")\n{line}')
    kernel.run("net.close()")

    place, source, error = str(shown.value).splitlines()
    assert place.startswith("Cell In[")
    assert place.endswith("line 2")
    assert source.strip() == line
    assert error.startswith(message)


def test_an_unexpected_error_keeps_its_full_traceback(kernel):
    with pytest.raises(CellError, match=r"(?s)run\.py.*ZeroDivisionError"):
        kernel.run('small(Quiet, "virtual").wait_until(lambda _: 1 / 0)')


def test_a_diagnosed_error_shows_the_users_own_error_before_it(kernel):
    cell = """
        from p2pkit.core import P2PError
        def look_up():
            try:
                {}["ann"]
            except KeyError as error:
                raise P2PError("no such user") from error
        look_up()
    """
    shown = r"(?s)in look_up.*KeyError: 'ann'.*look_up\(\).*P2PError: no such user$"
    with pytest.raises(CellError, match=shown):
        kernel.run(cell)


@pytest.mark.parametrize("line", ["net[0].inspect()", "net[7]"])
def test_ipython_gives_the_full_traceback_on_request(kernel, line):
    def shown(cell):
        with pytest.raises(CellError) as raised:
            kernel.run(cell)
        return str(raised.value)

    kernel.run('net = small(Quiet, "virtual"); net.kill(0)')
    short = shown(line)
    again = shown("%tb")
    kernel.run("%xmode Verbose")
    try:
        verbose = shown(line)
    finally:
        kernel.run("%xmode Context")

    assert "run.py" not in short
    for full in (again, verbose):
        assert line in full
        assert "run.py" in full
    assert "run.py" not in shown(line)
    kernel.run("net.close()")
