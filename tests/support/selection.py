"""Mark the add-ons' tests, and shorten the collection that every worker repeats.

The text of a file tells which markers its tests may have, so a file in which ``-m``
cannot select anything is not imported.
"""

import os
import re
import sys
from collections.abc import Generator
from functools import cache
from itertools import product
from pathlib import Path

import pytest

TESTS = Path(__file__).parents[1]
PACKAGE = TESTS.with_name("p2pkit")

# A file contains this text if one of its tests has the marker.
SIGNS = {
    "alone": r"mark\.alone",
    "browser": r"mark\.browser",
    "essential": r"\bessential\b",
    "slow": r"\bslow\b",
    "sockets": r"mark\.sockets|SERVER_MARKS",
}
OPERATORS = {"and", "or", "not"}

ADDON_FOLDERS = {"aio", "classroom", "harness", "systems", "notebooks", "site"}
"""The folders, in the package and here, whose tests get the marker ``addon``."""


@cache
def is_addon(path: Path) -> bool:
    """Return whether a file belongs to an add-on or to its tests."""
    folders = (top / name for top in (TESTS, PACKAGE) for name in ADDON_FOLDERS)
    return any(path.is_relative_to(folder) for folder in folders)


@cache
def absent_markers(path: Path) -> frozenset[str]:
    """Return the markers that no test in this file has."""
    if path.is_relative_to(PACKAGE):  # doctests have no markers
        return frozenset(SIGNS)
    text = path.read_text("utf-8")
    return frozenset(name for name, sign in SIGNS.items() if not re.search(sign, text))


@cache
def can_match(expression: str, absent: frozenset[str], addon: bool) -> bool:
    """Return whether a test without the `absent` markers can match the expression."""
    names = set(re.findall(r"\w+", expression)) - OPERATORS
    known = {name: [False] for name in absent} | {"addon": [addon]}
    choices = [known.get(name, [False, True]) for name in names]
    tests = (dict(zip(names, values, strict=True)) for values in product(*choices))
    try:
        return any(eval(expression, {}, markers) for markers in tests)
    except SyntaxError, TypeError:  # empty, invalid or with arguments: pytest decides
        return True


def may_have_tests(path: Path, config: pytest.Config) -> bool:
    """Return whether a Python file holds tests or doctests."""
    if path.is_relative_to(TESTS):  # helpers must not be imported: some are scripts
        return any(path.match(pattern) for pattern in config.getini("python_files"))
    # Without its package collected first, pytest may execute a module twice.
    return path.match("test_*") or path.name == "__init__.py" or has_examples(path)


def has_examples(path: Path) -> bool:
    return ">>>" in path.read_text("utf-8")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    if collection_path.suffix != ".py":
        return None
    if not may_have_tests(collection_path, config):
        return True
    absent = absent_markers(collection_path)
    addon = is_addon(collection_path)
    return None if can_match(config.option.markexpr, absent, addon) else True


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """Let the second worker import the files in reverse order.

    In a new checkout, pytest spends half of the collection on rewriting assertions.
    This way each worker rewrites half of the files, and finds the rest in the cache.
    """
    report = yield
    is_second = os.environ.get("PYTEST_XDIST_WORKER") == "gw1"
    is_folder = isinstance(collector, pytest.Directory)
    if is_second and is_folder and collector.path.is_relative_to(TESTS):
        report.result.reverse()
    return report


@pytest.hookimpl(tryfirst=True)  # before pytest deselects, and groups by fixture
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    if "PYTEST_XDIST_WORKER" in os.environ:
        items.sort(key=lambda item: item.path.parts)  # the same order in all workers
    for item in items:
        if item.path.suffix == ".py":
            require_visible_markers(item)
        if is_addon(item.path):
            item.add_marker(pytest.mark.addon)


def require_visible_markers(item: pytest.Item) -> None:
    """Reject a marker that its file does not show: that test would never run."""
    for marker in item.iter_markers():
        if marker.name in absent_markers(item.path):
            reason = (
                f"{item.nodeid} has the marker {marker.name}, which its file does not "
                f"name; write pytest.mark.{marker.name} there, or extend SIGNS in "
                f"{__file__}"
            )
            sys.stderr.write(f"{reason}\n")  # xdist hides a worker's usage error
            raise pytest.UsageError(reason)
