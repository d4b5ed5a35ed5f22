"""The pytest plugin: cluster fixtures, seeds, reports of trials, and labs in nbval.

pytest loads it in every project of an environment, and it must change nothing for those
that do not use it. So it imports nothing until it is used, claims no general name for
an option, and needs only pytest 6 and pluggy 1.0.
"""

import json
import re
import sys
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack
from functools import partial
from pkgutil import resolve_name
from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary

import pytest

if TYPE_CHECKING:
    from p2pkit import Cluster

MakeCluster = Callable[..., "Cluster"]

_SHORT_OPTIONS = {"--seeds": "--p2pkit-seeds", "--evidence": "--p2pkit-evidence"}

_CHECK = "p2pkit_check"
"""The key of a check's result in the metadata of its output."""

_NEW_BAR = r"^(joining|converging|Exploring): +0%\|.*\?(node|s)/s\]$"
"""A progress bar as nbval sees it: nbval ignores the update that empties its output."""

_OPENS_LAB = re.compile(r"\.open\(\s*globals\(\)\s*[,)]")
_failed_checks: WeakKeyDictionary[Any, set[str]] = WeakKeyDictionary()
"""For each lab's notebook that ``--nbval`` judges, the checks that failed so far."""


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the command-line options."""
    group = parser.getgroup("p2pkit")
    group.addoption(
        "--p2pkit-seeds",
        type=int,
        metavar="N",
        help="number of seeds for tests marked seeds; also --seeds, if that is free",
    )
    group.addoption(
        "--p2pkit-evidence",
        metavar="FOLDER",
        help="where to write trial reports; also --evidence, if that is free",
    )


@pytest.hookimpl(trylast=True)
def pytest_load_initial_conftests(
    early_config: pytest.Config, parser: pytest.Parser, args: list[str]
) -> None:
    """Accept the short spellings of our options, unless the project defines them."""
    expanded = _with_long_options(parser, args)
    if expanded == args:
        return
    # pytest took the unknown option's value for a path, and may have missed a conftest.
    paths = parser.parse_known_args(expanded).file_or_dir
    early_config.known_args_namespace.file_or_dir = paths
    early_config.pytest_load_initial_conftests(early_config)
    args[:] = _with_long_options(parser, args)


def _with_long_options(parser: pytest.Parser, args: list[str]) -> list[str]:
    """Return the arguments with our long name for each short one that is unknown."""
    expanded = []
    for argument in args:
        name, equals, value = argument.partition("=")
        if name in _SHORT_OPTIONS and _is_unknown(parser, args, argument):
            name = _SHORT_OPTIONS[name]
        expanded.append(name + equals + value)
    return expanded


def _is_unknown(parser: pytest.Parser, args: list[str], argument: str) -> bool:
    return argument in parser.parse_known_and_unknown_args(args)[1]


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker, and validate ``--seeds``."""
    marker = "seeds(n): run once for each `cluster_seed` from 0 to n - 1"
    config.addinivalue_line("markers", marker)
    seeds = config.getoption("--p2pkit-seeds")
    if seeds is not None and seeds < 1:
        reason = f"--seeds must be at least 1, not {seeds}"
        raise pytest.UsageError(reason)


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Make one test per seed, which pytest can distribute, select and rerun."""
    marker = metafunc.definition.get_closest_marker("seeds")
    # Without our fixture, the marker is the project's own.
    if marker is not None and "cluster_seed" in metafunc.fixturenames:
        count = next(iter((*marker.args, *marker.kwargs.values())), None)
        seeds = metafunc.config.getoption("--p2pkit-seeds") or count
        if not isinstance(seeds, int) or seeds < 1:  # pytest would skip the test
            reason = f"pytest.mark.seeds takes a count of at least 1, not {count!r}"
            pytest.fail(reason, pytrace=False)
        metafunc.parametrize("cluster_seed", range(seeds), ids="seed{}".format)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Make a test fail if one of its nodes crashes."""
    strict = pytest.mark.filterwarnings("error::p2pkit.core.CrashWarning")
    for item in items:
        if "_p2pkit_clusters" in getattr(item, "fixturenames", ()):
            item.add_marker(strict)


@pytest.fixture
def cluster_seed() -> int:
    """Return this test's seed: 0, or each seed in turn if it is marked ``seeds``."""
    return 0


@pytest.fixture
def virtual_cluster(_p2pkit_clusters: ExitStack, cluster_seed: int) -> MakeCluster:
    """Return a factory of clusters in virtual time, with the test's seed."""
    return _cluster_factory(_p2pkit_clusters, seed=cluster_seed, carrier="virtual")


@pytest.fixture
def real_cluster(_p2pkit_clusters: ExitStack, cluster_seed: int) -> MakeCluster:
    """Return a factory of clusters on real sockets, with the test's seed."""
    return _cluster_factory(_p2pkit_clusters, seed=cluster_seed, carrier="real")


@pytest.fixture
def _p2pkit_clusters() -> Iterator[ExitStack]:
    """Hold the test's clusters, and close them at its end."""
    with ExitStack() as stack:
        yield stack


def _cluster_factory(stack: ExitStack, **defaults: Any) -> MakeCluster:
    from p2pkit import Cluster
    from p2pkit.cluster.keywords import resolve, unambiguous

    def make(protocol: type[Any], *args: Any, **options: Any) -> Cluster:
        keywords = {"progress": "none", **defaults}
        keywords |= resolve(Cluster.__init__, protocol, options)
        keywords = unambiguous(Cluster.__init__, protocol, keywords)
        return stack.enter_context(Cluster(protocol, *args, **keywords))

    return make


@pytest.hookimpl(hookwrapper=True)  # pluggy 1.0 lacks the newer `wrapper`
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, Any]:
    """Let an exception, such as that of a failed trial, add to its test's report."""
    results = _check_results(item) if call.when == "call" else []
    if results and _is_check_cell(item):
        # These reach the JUnit report, also with --nbval-lax.
        item.user_properties += [(_CHECK, json.dumps(check)) for check, _ in results]
    outcome = yield
    report = outcome.get_result()
    error = call.excinfo.value if call.excinfo else None
    if hook := getattr(type(error), "_pytest_report_hook", None):
        resolve_name(hook)(error, item, report)
    if report.when == "call" and report.passed and (feedback := _lab_feedback(item)):
        report.outcome = "failed"
        report.longrepr = feedback
    if counts := _own_seed_counts(item):
        report.p2pkit_seed_counts = counts  # pytest-xdist passes attributes on


def _own_seed_counts(item: pytest.Item) -> list[int]:
    """Return the numbers of seeds that a test's trials chose in spite of --seeds."""
    trials = sys.modules.get("p2pkit.harness.trials.trial")
    wanted = item.config.getoption("--p2pkit-seeds")
    if trials is None or wanted is None:
        return []
    counts = sorted(set(trials.checked_seed_counts) - {wanted})
    trials.checked_seed_counts.clear()
    is_seeded = "cluster_seed" in getattr(item, "fixturenames", ())
    return [] if is_seeded and item.get_closest_marker("seeds") else counts


def pytest_terminal_summary(terminalreporter: Any, config: pytest.Config) -> None:
    """Name the tests whose trials ignored ``--seeds``, also if they passed."""
    for reports in list(terminalreporter.stats.values()):
        for report in reports:
            for count in getattr(report, "p2pkit_seed_counts", ()):
                wanted = config.getoption("--p2pkit-seeds")
                terminalreporter.write_line(
                    f"{report.nodeid}: trial.check(seeds={count}) overrides --seeds "
                    f"{wanted}, which applies to tests marked seeds. Write "
                    f"trial.check(seeds={wanted}), or run p2pkit test FILE --seeds "
                    f"{wanted}."
                )


def pytest_itemcollected(item: Any) -> None:
    """Make ``--nbval`` skip our progress bars, and judge a lab only by its checks."""
    notebook = item.parent
    if hasattr(notebook, "sanitize_patterns"):
        notebook.sanitize_patterns[_NEW_BAR] = ""
    if getattr(notebook, "compare_outputs", False) and _is_lab(notebook):  # not if lax
        _failed_checks[notebook] = set()
        # in memory only
        item.cell.outputs = []
        item.cell.execution_count = None


def pytest_runtest_call(item: Any) -> None:
    """Have a lab's kernel record its cells, which nbval turns off and checks need."""
    kernel = getattr(item.parent, "kernel", None)
    if kernel is not None and _is_lab(item.parent):
        kernel.execute_cell_input = partial(kernel.kc.execute, stop_on_error=False)


def _is_lab(collector: Any) -> bool:
    cells = getattr(getattr(collector, "nb", None), "cells", ())
    return any(_OPENS_LAB.search(cell.source) for cell in cells)


def _lab_feedback(item: Any) -> str:
    """Return the reports of the checks that lost points in a cell of a lab."""
    failed = _failed_checks.get(item.parent)
    if failed is None:
        return ""
    reports = []
    for result, text in _check_results(item):
        # A summary such as `lab.grade()` does not repeat the failures above it.
        is_new = result["id"] not in failed or _is_check_cell(item)
        if result["earned"] < result["points"] and is_new:
            failed.add(result["id"])
            reports.append(text)
    return "\n\n".join(reports)


def _check_results(item: Any) -> list[tuple[dict[str, Any], str]]:
    """Return the result and the report of each check that a notebook's cell showed."""
    return [
        (output["metadata"][_CHECK], output["data"]["text/plain"])
        for output in getattr(item, "test_outputs", None) or ()
        if _CHECK in output.get("metadata", {})
    ]


def _is_check_cell(item: Any) -> bool:
    return bool(item.cell.metadata.get("nbgrader", {}).get("grade"))
