"""The pytest plugin: cluster fixtures, one test per seed, and reports of trials.

pytest loads it wherever p2pkit is installed, so it imports nothing until it is used.
"""

from __future__ import annotations

import shlex
import sys
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from p2pkit import Cluster

MakeCluster = Callable[..., "Cluster"]
FIXTURES = {"virtual_cluster", "real_cluster"}


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the command-line options."""
    ours = parser.getgroup("p2pkit")
    ours.addoption("--seeds", type=int, help="number of seeds for tests marked seeds")
    ours.addoption("--evidence", metavar="FOLDER", help="where to write trial reports")


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker, and validate ``--seeds``."""
    marker = "seeds(n): run once for each `cluster_seed` from 0 to n - 1"
    config.addinivalue_line("markers", marker)
    seeds = config.getoption("--seeds")
    if seeds is not None and seeds < 1:
        reason = f"--seeds must be at least 1, not {seeds}"
        raise pytest.UsageError(reason)


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Make one test per seed, which pytest can distribute, select and rerun."""
    marker = metafunc.definition.get_closest_marker("seeds")
    if marker is not None:
        given = next(iter((*marker.args, *marker.kwargs.values())), None)
        seeds = metafunc.config.getoption("--seeds") or given
        if not isinstance(seeds, int) or seeds < 1:  # pytest would skip the test
            reason = f"pytest.mark.seeds takes a count of at least 1, not {given!r}"
            pytest.fail(reason, pytrace=False)
        metafunc.parametrize("cluster_seed", range(seeds), ids="seed{}".format)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Make a test fail if one of its nodes crashes."""
    strict = pytest.mark.filterwarnings("error::p2pkit.core.CrashWarning")
    for item in items:
        if FIXTURES & set(getattr(item, "fixturenames", ())):
            item.add_marker(strict)


@pytest.fixture
def cluster_seed() -> int:
    """Return this test's seed: 0, or each seed in turn if it is marked ``seeds``."""
    return 0


@pytest.fixture
def virtual_cluster(cluster_seed: int) -> Iterator[MakeCluster]:
    """Return a factory of clusters in virtual time, with the test's seed."""
    yield from _made(seed=cluster_seed, carrier="virtual")


@pytest.fixture
def real_cluster(cluster_seed: int) -> Iterator[MakeCluster]:
    """Return a factory of clusters on real sockets, with the test's seed."""
    yield from _made(seed=cluster_seed, carrier="real")


def _made(**usual: Any) -> Iterator[MakeCluster]:
    from p2pkit import Cluster

    with ExitStack() as stack:

        def make(protocol: type[Any], *args: Any, **options: Any) -> Cluster:
            given = {"progress": "none", **usual, **options}
            return stack.enter_context(Cluster(protocol, *args, **given))

        yield make


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Record the verdict of a failed or inconclusive trial, and write its report."""
    report = yield
    trial = sys.modules.get("p2pkit.harness.trial")  # loaded if one was run
    error = call.excinfo.value if call.excinfo else None
    if trial is None or not isinstance(error, (trial.Broken, trial.Inconclusive)):
        return report
    outcome = "fails" if isinstance(error, trial.Broken) else "inconclusive"
    item.user_properties.append(("verdict", outcome))
    if error.played is not None:
        from p2pkit.harness import evidence

        given = item.config.getoption("--evidence")
        folder = Path(given) if given else item.config.cache.mkdir("p2pkit")
        folder.mkdir(parents=True, exist_ok=True)
        name = "".join(one if one.isalnum() else "_" for one in item.nodeid)
        page = folder / f"{name}.html"
        known = vars(getattr(item, "module", item)).items()
        called = next((key for key, one in known if one is error.trial), None)
        again = f"pytest {shlex.quote(item.nodeid)}"  # a trial within a test
        if called is not None:
            again = evidence.command_of(item.path, called, page)
        evidence.save(error.trial, error.played, page, again)
        item.user_properties.append(("evidence", str(page)))
        report.sections.append(("evidence", f"Open {page}\n{again}"))
    return report
