"""The pytest plugin that runs chosen tests in order, and logs how each one ended."""

import json
import time
from collections import defaultdict
from collections.abc import Generator
from pathlib import Path

import msgspec
import pytest

from tests.repository.mutants.probes import HITS_FILE

ROOT = Path(__file__).parents[3]
CHOSEN_FILE = "chosen_tests.json"
LOG_FILE = "test_log.jsonl"


class Result(msgspec.Struct):
    """How a test ended, and the numbers of the mutants whose lines it ran."""

    test: str
    has_failed: bool = False
    duration_s: float = 0.0
    hits: set[int] = set()


_results: list[Result] = []
_hits_by_fixture = defaultdict[str, set[int]](set)


@pytest.hookimpl(trylast=True)  # after pytest has deselected by marker
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    if chosen := json.loads((ROOT / CHOSEN_FILE).read_bytes()):
        by_id = {item.nodeid: item for item in items}
        items[:] = [by_id[test] for test in chosen if test in by_id]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    _log(Result(item.nodeid, has_failed=True))  # stands if the test never ends
    result = Result(item.nodeid)
    _results.append(result)
    began_s = time.monotonic()
    outcome = yield
    result.duration_s = time.monotonic() - began_s
    result.hits |= _take_hits()
    for name in getattr(item, "fixturenames", ()):
        result.hits |= _hits_by_fixture[name]
    _log(result)
    return outcome


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    _results[-1].has_failed |= report.failed


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(
    fixturedef: pytest.FixtureDef[object],
) -> Generator[None, object, object]:
    """Credit the lines that a shared fixture runs to every test that uses it."""
    _results[-1].hits |= _take_hits()
    value = yield
    if fixturedef.scope != "function":
        _hits_by_fixture[fixturedef.argname] = _take_hits()
    return value


def _take_hits() -> set[int]:
    if not (ROOT / HITS_FILE).exists():
        return set()
    with (ROOT / HITS_FILE).open("r+b") as file:
        flags = file.read()
        file.seek(0)
        file.write(bytes(len(flags)))
    return {number for number, flag in enumerate(flags) if flag}


def _log(result: Result) -> None:
    with (ROOT / LOG_FILE).open("ab") as file:
        file.write(msgspec.json.encode(result) + b"\n")
