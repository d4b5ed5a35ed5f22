"""Sweeps: the table, workers, failures, the cache, and confidence intervals."""

import importlib
import os
import random
import signal
import sys
import threading
from pathlib import Path
from types import ModuleType

import networkx as nx
import numpy as np
import pandas as pd
import pytest
from matplotlib.figure import Figure
from scipy import stats

from p2pkit import classroom
from p2pkit.core import ClusterError, LabError
from p2pkit.harness import SweepError, intervals, plot_intervals, sweep
from p2pkit.harness.sweeps.cache import Cache
from p2pkit.harness.sweeps.cells import as_rows, distinct_labels, make_cells, tabulate
from p2pkit.harness.sweeps.fingerprint import fingerprint


def notebook(source, name="run"):
    """Return a function as a notebook cell defines it."""
    scope = {"__name__": "__main__"}
    exec(compile(source, "<cell>", "exec", dont_inherit=True), scope)
    return scope[name]


LEAKY = """
import random, numpy
class Calls:
    count = 0
def run(seed, k):
    print("not a result")
    Calls.count += 1
    return {"calls": Calls.count, "hash": hash("a"), "twice": numpy.int64(2 * k),
            "draw": random.random() + numpy.random.rand()}
"""


@pytest.mark.slow
def test_results_do_not_depend_on_the_workers():
    one, two = (
        sweep(notebook(LEAKY), {"k": np.array([5, 1])}, 3, workers=n) for n in (1, 2)
    )

    assert one.equals(two)
    assert list(one.columns) == ["k", "seed", "calls", "hash", "twice", "draw"]
    assert list(one.twice) == [10, 10, 10, 2, 2, 2]
    assert (set(one.calls), one.draw.nunique()) == ({1}, 3)


@pytest.mark.slow
@pytest.mark.sockets
def test_dask_gives_the_same_table_and_reports_a_dead_process():
    distributed = pytest.importorskip("distributed")
    local = {"processes": False, "dashboard_address": None, "n_workers": 1}
    with distributed.Client(**local) as client:
        table = sweep(notebook(LEAKY), {"k": [5]}, 2, client=client)
        with pytest.raises(SweepError, match="seed=0: its process died with status 3"):
            sweep(lambda seed: os._exit(3), {}, 1, client=client)

    assert table.equals(sweep(notebook(LEAKY), {"k": [5]}, 2, workers=1))


@pytest.mark.slow
def test_failed_cells_are_reported_and_the_others_kept():
    run = notebook("""
import os
from p2pkit import Cluster
from p2pkit.protocols import Kademlia
def run(seed, how):
    if how == "die":
        os.kill(os.getpid(), 9)
    if how != "forget":
        return Cluster(Kademlia, 2, **{how: 20}).config.timeout_s
""")
    ways = ["die", "timeout_s", "forget", "protocol_timeout_s"]
    with pytest.raises(SweepError, match="3 of 4 cells failed") as caught:
        sweep(run, {"how": ways}, [7], workers=1)

    assert "how='die', seed=7: its process died with status -9" in str(caught.value)
    assert "how='timeout_s', seed=7: ClusterError: timeout_s= is" in str(caught.value)
    assert "must return a number" in caught.value.failures[2][1]
    assert caught.value.table.to_numpy().tolist() == [["protocol_timeout_s", 7, 20]]


def test_the_lectures_sweep_refuses_an_ambiguous_setting():
    with pytest.raises(ClusterError, match="ambiguous") as caught:
        classroom.sweep("timeout_s", [1, 20], [0], nodes=4)

    assert caught.value.__notes__ == ["in the run with timeout_s=1, seed=0"]


@pytest.mark.slow
def test_ctrl_c_keeps_the_finished_cells(monkeypatch, caplog):
    run = notebook("import signal\nrun = lambda seed: signal.pause() if seed else 5")
    monkeypatch.setattr(Cache, "put", lambda *_: signal.raise_signal(signal.SIGINT))

    assert list(sweep(run, {}, 3, workers=1).result) == [5]
    assert "only 1 of 3 cells" in caplog.text


@pytest.mark.parametrize(
    "grid",
    [{"k": 3}, {"k": "ab"}, {"k": []}, {"seed": [1]}, {"k": [1, 1]}, "k", [],
     {"f": [lambda: 1, lambda: 2]}],
)  # fmt: skip
def test_rejects_a_grid_that_is_unclear(grid):
    with pytest.raises(LabError, match="grid"):
        sweep(dict, grid)


CODE = """
import dataclasses, enum, functools, msgspec, numpy
from p2pkit.protocols import Kademlia
TABLE, NAMES, ARRAY = {"a": [101]}, {"b", "102"}, numpy.array([103])
class Kind(enum.Enum):
    ONE = 104
class Message(msgspec.Struct):
    size: int = 105
    more: list = msgspec.field(default_factory=lambda: [106])
@dataclasses.dataclass
class Data:
    size: int = 107
class Base(Kademlia):
    limit = 108
    @property
    def size(self): return 109
    @staticmethod
    def other(): return 110
class Mine(Base): pass
@functools.cache
def helper(n=111, *, m=112): return helper(113)
def make(n): return lambda: n
closure, bound = make(114), functools.partial(max, 115)
def run(seed):
    return [(TABLE, NAMES, ARRAY, Kind.ONE, Message, Data, Mine) for _ in range(116)
            ], helper, closure, bound
"""


@pytest.mark.parametrize("number", range(101, 117))
def test_any_edit_of_what_a_function_uses_changes_its_fingerprint(number):
    edited = CODE.replace(str(number), "999")

    assert fingerprint(notebook(edited)) != fingerprint(notebook(CODE))


def test_comments_and_unused_code_leave_the_fingerprint():
    edited = f"# a comment\nUNUSED = 1\n{CODE}"

    assert fingerprint(notebook(edited)) == fingerprint(notebook(CODE))


@pytest.mark.slow
def test_the_cache_serves_a_cell_until_something_that_it_reads_changes(
    tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    Path("swept_early.py").write_text("VALUES = [1]")
    Path("swept_late.py").write_text("VALUE = 10")
    Path("data.txt").write_text("100")
    monkeypatch.setitem(sys.modules, "swept_early", None)  # removed after the test
    del sys.modules["swept_early"]
    early = importlib.import_module("swept_early")
    run = notebook("""
import swept_early, time
def run(seed):
    import swept_late
    total = swept_early.VALUES[0] + swept_late.VALUE + int(open("data.txt").read())
    return {"total": total, "at": time.time_ns()}
""")

    def again():
        return sweep(run, {}, 1, cache="cache")

    assert again().equals(again())
    early.VALUES[0] = 2
    assert again().total[0] == 112
    Path("swept_late.py").write_text("VALUE = 20  # edited")
    assert again().total[0] == 122
    Path("data.txt").write_text("200")
    assert again().total[0] == 222
    for file in Path("cache").iterdir():
        file.write_text("[[], [")
    assert again().total[0] == 222


@pytest.mark.slow
def test_fingerprint_does_not_take_attributes_for_globals_of_a_cell():
    run = notebook("def run(node): return [node.table, lambda: SIZE]")
    before = fingerprint(run)

    run.__globals__["table"] = threading.Lock()
    assert fingerprint(run) == before
    run.__globals__["SIZE"] = 2
    assert fingerprint(run) != before


def test_fingerprint_has_what_a_function_reads_through_its_module(
    tmp_path, monkeypatch
):
    source = "import sys\nSIZE = 1\ndef run(): return sys.modules[__name__].SIZE"
    (tmp_path / "swept_self.py").write_text(source)
    monkeypatch.syspath_prepend(tmp_path)
    module = importlib.import_module("swept_self")
    before = fingerprint(module.run)

    module.SIZE = 2
    after = fingerprint(module.run)
    del sys.modules["swept_self"]

    assert after != before


def test_fingerprint_does_not_take_attributes_for_globals_of_a_module(
    tmp_path, monkeypatch
):
    (tmp_path / "swept_table.py").write_text("def run(node): return node.table")
    monkeypatch.syspath_prepend(tmp_path)
    module = importlib.import_module("swept_table")
    before = fingerprint(module.run)

    module.table = threading.Lock()
    after = fingerprint(module.run)
    del sys.modules["swept_table"]

    assert after == before


def test_fingerprint_of_a_dataclass_that_names_itself_lacks_other_variables():
    run = notebook("""
from dataclasses import dataclass
@dataclass
class Tree:
    left: Tree | None = None
    children: list[Tree] = ()
def run(seed): return Tree()
""")
    before = fingerprint(run)

    run.__globals__["table"] = threading.Lock()

    assert fingerprint(run) == before


INDIRECT_READS = """
import importlib, sys
RATE = 1
def module(): return sys.modules[__name__]
def by_import():
    import __main__
    return __main__.RATE
READS = {
    "modules": lambda: sys.modules[__name__].RATE,
    "helper": lambda: module().RATE,
    "import": by_import,
    "import_module": lambda: importlib.import_module(__name__).RATE,
    "getattr": lambda: getattr(module(), "RATE"),
    "globals": lambda: globals()["RATE"],
    "eval": lambda: eval("RATE"),
}
def reader(read):
    def run(seed):
        try:
            return read()
        except AttributeError, LookupError, NameError:
            return -1
    return run
"""


@pytest.mark.slow
@pytest.mark.parametrize("home", ["__main__", "swept_rate"])
def test_a_variable_that_reaches_a_cell_indirectly_is_in_its_fingerprint(
    home, tmp_path, monkeypatch
):
    file = tmp_path / "swept_rate.py"
    file.write_text(INDIRECT_READS)
    module = ModuleType(home)
    module.__file__ = str(file)
    monkeypatch.setitem(sys.modules, home, module)
    exec(compile(INDIRECT_READS, file, "exec"), vars(module))
    runs = [module.reader(read) for read in module.READS.values()]
    before = list(map(fingerprint, runs))

    module.RATE = 2
    table = sweep(lambda seed, way: runs[way](seed), {"way": range(7)}, 1, workers=1)

    has_changed = [
        fingerprint(run) != old for run, old in zip(runs, before, strict=True)
    ]
    for value, is_new in zip(table.result, has_changed, strict=True):
        assert value == -1 or (value == 2 and is_new)
    assert (2 in set(table.result)) == (home != "__main__")


@pytest.mark.parametrize("ok", [False, True])
def test_the_interval_of_a_rate_contains_the_rate(ok):
    rows = [(seeds, seed, ok) for seeds in range(1, 40) for seed in range(seeds)]

    summary = intervals(pd.DataFrame(rows, columns=["k", "seed", "ok"]))

    assert summary.ok.between(summary.ok_low, summary.ok_high).all()


def test_the_cache_says_what_it_cannot_keep(tmp_path, caplog):
    run = notebook(
        "import os\nrun = lambda seed: os.system('true') if seed else {'it': object()}"
    )

    assert len(sweep(run, {}, 2, workers=1, cache=tmp_path)) == 2
    assert Cache(tmp_path, threading.Lock()).key({"seed": 0}) is None
    assert not list(tmp_path.iterdir())
    for reason in ("os.system", "must be data", "cannot tell"):
        assert reason in caplog.text


TABLE = pd.DataFrame(
    {"way": way, "k": k, "seed": seed, "y": k * seed + extra, "note": "text"}
    for way in ("a", None)
    for k in (1, 2)
    for seed in range(4)
    for extra in range(seed + 1)
)


IMPORTED = """
from random import random, uniform
from numpy.random import rand
from scipy.stats import uniform as distribution
frozen = distribution()
def run(seed):
    return dict(a=random(), b=uniform(0, 1), c=rand(), d=distribution.rvs(),
                e=frozen.rvs())
"""


@pytest.mark.slow
def test_global_generators_are_seeded_however_they_are_imported(caplog):
    table = sweep(notebook(IMPORTED), {}, 2, workers=1)

    for seed, *draws in table.itertuples(index=False):
        plain, legacy = random.Random(seed), np.random.RandomState(seed)
        assert draws == [plain.random(), plain.random(), *legacy.rand(3)]
    assert not caplog.messages


def test_the_fingerprint_ignores_the_state_of_global_generators():
    run = notebook(IMPORTED)
    before = fingerprint(run)

    run(0)

    assert fingerprint(run) == before


@pytest.mark.slow
@pytest.mark.parametrize("make", ["random.Random()", "numpy.random.default_rng(1)"])
def test_draws_that_ignore_the_seed_are_refused(make):
    run = notebook(
        f"import random, numpy\nrng = {make}\nrun = lambda seed: rng.random()"
    )

    with pytest.raises(SweepError, match="made outside"):
        sweep(run, {}, 2, workers=1)
    assert sweep(run, {}, 1, workers=1).result[0] == run(0)


def test_intervals_are_students_t_over_the_means_of_seeds():
    means = [2 * seed + seed / 2 for seed in range(4)]
    expected = stats.ttest_1samp(means, 0).confidence_interval(0.9)

    last = intervals(TABLE, 0.9).iloc[3]

    assert (last.y_low, last.y_high) == pytest.approx(expected)
    assert (last.k, last.y_seeds) == (2, 4)
    assert intervals(TABLE[TABLE.seed == 1][["seed", "y"]]).y_low.isna().all()


def test_the_plot_has_a_line_for_each_other_parameter():
    ax = plot_intervals(TABLE, "k", "y", ax=Figure().subplots())

    assert len(ax.containers) == 2
    bars = ax.containers[0].lines[2][0].get_segments()
    expected = intervals(TABLE)[["y_low", "y_high"]].clip(lower=0).to_numpy()[:2]
    assert np.array(bars)[:, :, 1] == pytest.approx(expected)


def table_of(grid, measure):
    """Return the table of a sweep, without starting processes."""
    cells = make_cells(grid, 2)
    done = {i: [measure(**cell)] for i, cell in enumerate(cells)}
    return tabulate(distinct_labels(cells), done)


def test_none_nan_and_an_absent_parameter_are_different_conditions():
    grid = [{"ttl": [None, np.nan, 1]}, {}]
    table = table_of(grid, lambda seed, ttl=55: {"y": len(str(ttl))})

    assert list(intervals(table).y) == [4, 3, 1, 2]


def test_a_boolean_measurement_with_gaps_is_averaged():
    table = table_of({"k": [0, 1]}, lambda seed, k: {"ok": seed > 0} if k else {})

    assert intervals(table).ok[1] == 0.5


@pytest.mark.parametrize(
    "values", [[None, 1, 2], ["auto", 1, 2], [None, "b", "a"], [8, np.inf, 1]]
)
def test_the_plot_shows_values_that_are_not_all_numbers_as_categories(values):
    table = table_of({"k": values}, lambda seed, k: {"y": values.index(k)})

    ax = plot_intervals(table, "k", "y", ax=Figure().subplots())

    assert ax.lines[0].get_xydata().tolist() == [[0, 0], [1, 1], [2, 2]]
    assert ax.get_xticklabels()[1].get_text().startswith(str(values[1]))


def test_long_labels_of_categories_do_not_overlap():
    graphs = [f"Graph with 12 nodes and 24 edges #{number}" for number in range(4)]
    table = table_of({"graph": graphs}, lambda seed, graph: {"y": seed})

    ax = plot_intervals(table, "graph", "y", ax=Figure().subplots())

    labels = ax.get_xticklabels()
    assert [" ".join(one.get_text().split()) for one in labels] == graphs
    boxes = [one.get_window_extent() for one in labels]
    assert all(box.count_overlaps(boxes) == 1 for box in boxes)


@pytest.mark.slow
def test_the_cache_sees_the_command_line(tmp_path, monkeypatch):
    run = notebook("import sys\ndef run(seed): return int(sys.argv[1])")
    for nodes in 4, 16:
        monkeypatch.setattr(sys, "argv", ["experiment.py", str(nodes)])

        assert list(sweep(run, {}, 1, cache=tmp_path).result) == [nodes]


@pytest.mark.parametrize("name", ["y_low", "y_high", "y_seeds"])
def test_intervals_refuse_a_column_named_like_one_of_theirs(name):
    for grid, row in ({}, {"y": 1, name: 2}), ({name: [1]}, {"y": 1}):
        with pytest.raises(LabError, match=name):
            intervals(table_of(grid, lambda row=row, **_: row))


def test_refuses_a_measurement_named_like_the_parameter_of_another_grid():
    def measure(seed, **given):
        return {"y": 1} if "k" in given else {"y": 1, "k": seed}

    with pytest.raises(LabError, match=r"no grid has as a parameter.*'k'"):
        table_of([{"k": [4]}, {"design": ["adaptive"]}], measure)


def test_large_integers_beside_a_gap_stay_different_conditions():
    keys = [2**60, 2**60 + 1, None]
    table = table_of({"key": keys}, lambda seed, key: {"y": keys.index(key)})

    assert list(intervals(table).y) == [0, 1, 2]


def test_a_returned_table_keeps_its_named_index():
    result = pd.DataFrame({"op": ["get", "put"], "ms": [1, 2]}).set_index("op")

    assert as_rows(result, {}) == [{"op": "get", "ms": 1}, {"op": "put", "ms": 2}]


@pytest.mark.slow
def test_the_cache_sees_what_code_loaded_by_path_reads(tmp_path, monkeypatch):
    variant = tmp_path / "variant.py"
    run = notebook(f"""
import importlib.util, time
def run(seed):
    spec = importlib.util.spec_from_file_location("variant", {str(variant)!r})
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return {{"value": module.VALUE, "at": time.time()}}
""")

    def swept(factor, nodes):
        text = f"from os import getenv as g\nVALUE = {factor} * int(g('NODES'))\n"
        variant.write_text(text)
        monkeypatch.setenv("NODES", str(nodes))
        return tuple(sweep(run, {}, 1, cache=tmp_path / "cache").iloc[0, 1:])

    first = swept(1, 4)
    monkeypatch.setenv("UNREAD", "1")

    assert swept(1, 4) == first
    assert [first[0], swept(10, 4)[0], swept(10, 5)[0]] == [4, 40, 50]


def test_results_keep_their_labels_or_are_refused():
    described = pd.DataFrame({"ms": [1, 3]}).describe()

    assert as_rows(described, {})[1] == {"index": "mean", "ms": 2}
    with pytest.raises(LabError, match="its own name"):
        as_rows(pd.Series([1, 2], ["get", "get"]), {})


@pytest.mark.slow
@pytest.mark.parametrize(
    "read",
    [
        "os.chdir('large') or pathlib.Path('nodes.txt').read_text()",
        "Pool(1, get_context('spawn')).submit(file.read_text).result()",
    ],
)
def test_the_cache_serves_nothing_stale_from_another_folder_or_process(
    read, tmp_path, monkeypatch
):
    run = notebook(f"""
import os, pathlib
from concurrent.futures import ProcessPoolExecutor as Pool
from multiprocessing import get_context
def run(seed):
    file = pathlib.Path("large/nodes.txt")
    return int({read})
""")
    monkeypatch.chdir(tmp_path)
    Path("large").mkdir()
    Path("nodes.txt").write_text("1")
    for nodes in 1, 22:
        Path("large/nodes.txt").write_text(str(nodes))

        assert list(sweep(run, {}, 1, cache="cache").result) == [nodes]


def test_a_class_without_annotations_keeps_its_fingerprint():
    plain = notebook("class Plain: size = 1", "Plain")

    assert fingerprint(plain) == fingerprint(plain)


WARNS = """
import logging, time, warnings
def run(seed, k):
    if k == 2:
        warnings.warn("by warnings")
        logging.getLogger("p2pkit").warning("by %s", "p2pkit")
        logging.getLogger("mine").warning("by a logger")
        logging.warning("by the root")
    return time.time()
"""


@pytest.mark.slow
def test_warnings_name_their_cell_and_come_from_the_cache_too(tmp_path, caplog):
    texts = ["UserWarning: by warnings", "by p2pkit", "by a logger", "by the root"]
    run = notebook(WARNS)

    first, second = (sweep(run, {"k": [1, 2]}, 1, cache=tmp_path) for _ in range(2))

    assert first.equals(second)
    assert caplog.messages == [f"k=2, seed=0: {text}" for text in texts] * 2


def test_a_cell_that_0_3_0_stored_has_its_rows_and_no_warnings(tmp_path):
    file = tmp_path / "cell.json"
    file.write_text(f'[[], [{{"area": 9}}], [], "{fingerprint([])}"]')

    found = Cache(tmp_path, len).get(file)

    assert (found.rows, found.warnings) == ([{"area": 9}], ())


@pytest.mark.parametrize("dtype", [bool, object, "boolean", int])
def test_a_success_rate_has_wilsons_interval(dtype):
    rows = [(k, seed, seed < k) for k in (10, 0, 9) for seed in range(10)]
    table = pd.DataFrame(rows, columns=["k", "seed", "ok"]).astype({"ok": dtype})
    expected = np.array([[0.7225, 1], [0, 0.2775], [0.5958, 0.9821]])

    found = intervals(table)[["ok_low", "ok_high"]].to_numpy()
    ax = plot_intervals(table, "k", "ok", ax=Figure().subplots())

    assert found == pytest.approx(expected, abs=1e-4)
    bars = np.array(ax.containers[0].lines[2][0].get_segments())
    assert bars[:, :, 1] == pytest.approx(expected[[1, 2, 0]], abs=1e-4)


@pytest.mark.parametrize("dtype", [bool, "boolean"])
@pytest.mark.parametrize(("ok", "ends"), [(1, [0.7225, 1]), (0, [0, 0.2775])])
def test_a_rate_has_wilsons_interval_when_all_seeds_agree(dtype, ok, ends):
    table = pd.DataFrame({"seed": range(10), "ok": ok}).astype({"ok": dtype})

    found = intervals(table)

    assert [found.ok_low[0], found.ok_high[0]] == pytest.approx(ends, abs=1e-4)


def test_a_count_that_has_other_values_elsewhere_is_no_success_rate():
    rows = [(k, seed, k) for k in (1, 2) for seed in range(10)]

    found = intervals(pd.DataFrame(rows, columns=["k", "seed", "hops"]))

    assert list(found.hops_low) == list(found.hops_high) == [1, 2]


def plot_of(rows):
    table = pd.DataFrame(rows, columns=["k", "seed", "t", "y"])
    return plot_intervals(table, "t", "y", ax=Figure().subplots())


def test_a_measurement_over_time_is_a_curve_with_a_band(caplog):
    ax = plot_of(
        [(k, s, t, k * t + s) for k in (1, 2) for s in (0, 1, 2) for t in (3, 1, 2)]
    )

    curves = [line.get_xydata().tolist() for line in ax.lines]
    assert curves == [[[1, 2], [2, 3], [3, 4]], [[1, 3], [2, 5], [3, 7]]]
    _, high = stats.ttest_1samp([0, 1, 2], 0).confidence_interval()
    band = ax.collections[0].get_paths()[0].vertices[:, 1]
    assert (band.min(), band.max()) == pytest.approx((0, 3 + high))
    assert not caplog.messages


def test_runs_that_measure_at_different_times_hold_their_latest_value():
    ax = plot_of(
        [(1, 0, 0, 0), (1, 0, 2, 10), (1, 1, 0, 2), (1, 1, 1, 4), (1, 1, 3, 8)]
    )

    curve, partial = (line.get_xydata().tolist() for line in ax.lines)
    assert curve[:3] == [[0, 1], [1, 2], [2, 7]]
    assert np.isnan(curve[3][1])
    assert partial == [[3, 8]]
    assert ax.get_legend().get_texts()[0].get_text() == "some seeds have no value"


def test_says_so_when_it_averages_rows_that_are_no_curve(caplog):
    ax = plot_of([(1, s, t + s, 5) for s in (0, 1) for t in (2, 1, 3)])

    assert ax.lines[0].get_xydata().tolist() == [[2.5, 5]]
    assert "t varies within a run" in caplog.text


def test_values_without_a_name_are_not_labeled_by_their_address():
    graphs = [nx.path_graph(4), nx.star_graph(3), nx.Graph(name="empty"), (object(), 1)]

    table = table_of({"graph": graphs}, lambda seed, graph: {"y": seed})

    assert list(intervals(table).graph) == [
        "Graph with 4 nodes and 3 edges #1",
        "Graph with 4 nodes and 3 edges #2",
        "Graph named 'empty' with 0 nodes and 0 edges",
        "(<object object>, 1)",
    ]


@pytest.mark.slow
def test_warns_of_a_combination_that_the_seeds_did_not_change(caplog):
    def run(seed, kind):
        return {"varied": seed / 7, "certain": 1.0, "stuck": 2**0.5}[kind]

    sweep(run, {"kind": ["varied", "certain"]}, 2)
    assert not caplog.text

    sweep(run, {"kind": ["varied", "stuck"]}, 2)
    assert "only the seed of kind='stuck'" in caplog.text
