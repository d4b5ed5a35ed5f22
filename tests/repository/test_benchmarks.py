"""The benchmarks import only names that exist, and fail when they miss a target."""

import ast
import json
import subprocess
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from benchmarks import planted_bugs, release, report, textbook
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


def test_a_dht_without_one_of_its_additions_starts_converged():
    topic = textbook.TOPICS["kademlia"]
    reduced = textbook.patched(topic.full, topic.rows[-1].removal)

    with textbook.start(topic, reduced, seed=0) as cluster:
        assert textbook.lookups(cluster)() == 1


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


def compare_costs(monkeypatch, ours, theirs):
    """Run `make bench` for one part, whose turns have these costs or errors."""
    costs = {release.ROOT: iter(ours), "release": iter(theirs)}

    def output_in(folder, *_):
        cost = next(costs[folder])
        if isinstance(cost, Exception):
            raise cost
        return f"other output\n{json.dumps({'a get': cost})}\n"

    monkeypatch.setattr(release, "output_in", output_in)
    monkeypatch.setattr(release, "exported", lambda _: nullcontext("release"))
    monkeypatch.setattr(report, "_missed", [])
    monkeypatch.setattr("sys.argv", ["release", "--part", "gets"])
    report.run_benchmark(release.main)


def test_disturbed_turns_are_no_slowdown(monkeypatch, capsys):
    compare_costs(monkeypatch, ours=[1.5, 5.0, 1.1], theirs=[1.0, 1.3, 1.0])

    assert "1.10 x (1.1 against 1)" in capsys.readouterr().out


def test_a_doubled_cost_fails_although_the_release_was_disturbed(monkeypatch):
    with pytest.raises(SystemExit, match=r"MISSED a get: reached 2\.00 x"):
        compare_costs(monkeypatch, ours=[2.0] * 5, theirs=[5.0, 1.5, 1.0, 5.0, 5.0])


def test_a_part_that_crashes_fails(monkeypatch):
    crash = subprocess.CalledProcessError(1, "waits")

    with pytest.raises(SystemExit, match="MISSED gets: reached an error in our"):
        compare_costs(monkeypatch, ours=[1.0, crash], theirs=[1.0])
