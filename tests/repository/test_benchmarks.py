"""The benchmarks import only names that exist, and fail when they miss a target."""

import ast
from types import SimpleNamespace

import pytest

from benchmarks import planted_bugs, report
from tests.repository import tree


@pytest.mark.slow
def test_imports_from_this_project_succeed():
    failed = []
    for path in sorted(tree.ROOT.glob("benchmarks/*.py")):
        for node in ast.walk(ast.parse(path.read_bytes())):
            module = node.module if isinstance(node, ast.ImportFrom) else ""
            if module.startswith(("p2pkit", "tests", "benchmarks")):
                try:
                    exec(ast.unparse(node), {})
                except ImportError as error:
                    failed.append(f"{path.name}: {error}")

    assert not failed, "\n".join(failed)


def test_only_a_missed_target_fails_a_benchmark(monkeypatch):
    monkeypatch.setattr(report, "_missed", [])
    report.run_benchmark(lambda: report.figure("start", "2 s", "1 s", ok=True))

    with pytest.raises(SystemExit) as caught:
        report.run_benchmark(lambda: report.figure("lookup", "2 s", "3 s", ok=False))

    assert caught.value.code == "MISSED lookup: reached 3 s; the target is 2 s"


def test_an_explorer_that_finds_no_planted_bug_fails_its_benchmark(monkeypatch):
    blind_trial = SimpleNamespace(explore=lambda: SimpleNamespace(outcome="holds"))
    monkeypatch.setattr(planted_bugs.classics, "trial", lambda *_: blind_trial)
    monkeypatch.setattr(report, "_missed", [])

    with pytest.raises(SystemExit, match="planted bugs found: reached 0 of"):
        report.run_benchmark(planted_bugs.main)
