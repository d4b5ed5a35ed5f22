import json
import os
import subprocess
import sys

import pytest

from p2pkit.classroom import matrix
from p2pkit.classroom.cli.bench import run_bench
from p2pkit.classroom.matrix.model import Attack, Outcome

SMALL = ["--sites", "60", "--runs", "3", "--k", "2"]


@pytest.mark.slow
def test_rows_show_measured_and_published_values_with_tolerance(p2pkit):
    done = p2pkit("bench", "gossip", "--variant", "push-feedback-counter", *SMALL)

    assert done.returncode == 0, done.stdout + done.stderr
    assert "push-feedback-counter, k = 2, 60 sites" in done.stdout
    assert "s = exp(-m)" in done.stdout
    assert "1 of 1 judged values are within their gates." in done.stdout


@pytest.mark.slow
@pytest.mark.skipif(sys.platform == "win32", reason="no terminals of our own there")
def test_progress_goes_to_the_terminal_and_only_rows_to_the_pipe():
    ours, theirs = os.openpty()
    command = [sys.executable, "-m", "p2pkit.cli", "bench", "gossip"]
    wanted = ["--variant", "averaging", *SMALL, "--json"]

    with open(theirs, "wb") as terminal:
        done = subprocess.run(
            [*command, *wanted],
            stdout=subprocess.PIPE,
            stderr=terminal,
            env=os.environ | {"TERM": "xterm", "COLUMNS": "100"},
            timeout=15,
            check=False,
        )
        shown = os.read(ours, 65536).decode()
    os.close(ours)

    assert done.returncode == 0
    rows = [json.loads(line) for line in done.stdout.splitlines()]
    assert {row["quantity"] for row in rows} == {"variance factor"}
    assert "values so far" in shown


@pytest.mark.slow
def test_json_output_is_identical_for_the_same_seed(p2pkit):
    asked = ["bench", "gossip", "--variant", "averaging", *SMALL, "--json"]

    first, again = p2pkit(*asked), p2pkit(*asked)

    rows = [json.loads(line) for line in first.stdout.splitlines()]
    assert {row["quantity"] for row in rows} == {"variance factor"}
    assert all(row["published"] and row["gate"] == "+-5 %" for row in rows)
    assert first.stdout == again.stdout


@pytest.mark.slow
def test_value_outside_its_tolerance_exits_with_status_1(p2pkit):
    # With so few sites, push takes fewer rounds than the asymptotic formula predicts.
    asked = ["--variant", "rounds", "--sites", "2", "--runs", "3"]

    done = p2pkit("bench", "gossip", *asked)

    assert done.returncode == 1
    assert " NO " in done.stdout


@pytest.mark.slow
def test_rejects_unknown_experiment_or_variant(p2pkit):
    done = p2pkit("bench", "gosip")
    other = p2pkit("bench", "gossip", "--variant", "shout")

    assert (done.returncode, other.returncode) == (1, 1)
    assert "gossip" in done.stderr
    assert "unknown variant keyword" in other.stderr


@pytest.mark.slow
def test_set_options_are_parsed_by_type(p2pkit):
    asked = ["bench", "search", "--variant", "coverage", "--runs", "2", "--json"]

    done = p2pkit(*asked, "--set", "nodes=60", "--set", "ttl=2,3")

    rows = [json.loads(line) for line in done.stdout.splitlines()]
    assert done.returncode == 0, done.stderr
    assert {row["setting"] for row in rows} == {
        f"flood, TTL {ttl}, random, 60 nodes, degree 4" for ttl in (2, 3)
    }


@pytest.mark.slow
def test_invalid_set_option_is_named_in_the_error(p2pkit):
    done = p2pkit("bench", "search", "--set", "nodes=many")
    other = p2pkit("bench", "search", "--set", "colour=red")

    assert (done.returncode, other.returncode) == (1, 1)
    assert "nodes=many" in done.stderr
    assert "no option colour" in other.stderr


@pytest.mark.slow
def test_swim_benchmark_accepts_custom_parameters(p2pkit):
    small = ["--variant", "false-alarms", "--sites", "8", "--k", "0", "--runs", "2"]

    done = p2pkit("bench", "swim", *small, "--set", "loss=0.3,0.4", "--json")

    rows = [json.loads(line) for line in done.stdout.splitlines()]
    assert [round(row["published"], 3) for row in rows] == [0.807, 1.012]
    assert all(row["ok"] for row in rows), done.stderr


@pytest.mark.slow
def test_the_attack_matrix_is_printed_and_drawn(p2pkit, tmp_path):
    out = tmp_path / "map.svg"
    asked = ["--variant", "updates", "--runs", "2", "--json", "--out", str(out)]

    done = p2pkit("bench", "attack-matrix", *asked, timeout_s=55)

    cells = [json.loads(line) for line in done.stdout.splitlines()]
    assert done.returncode == 0, done.stderr
    assert [one["measured"] for one in cells] == [0, 1, 0, 0, 1, 0]
    assert all(one["honest_cost"] > 0 for one in cells)
    assert "updates: rollback" in out.read_text("utf-8")


def test_a_cell_outside_its_tolerance_ends_with_status_1(monkeypatch, capsys, tmp_path):
    attack = Attack("toy", "toy", "harm", print, {}, {"lock": {}}, ["lock"])
    runs = {"no attack": 0, "no defense": 1, "lock": 0.6}

    def rows():
        return matrix.cells(attack, {x: [Outcome(y, 1, 1)] for x, y in runs.items()})

    monkeypatch.setattr(matrix, "rows", rows)
    with pytest.raises(SystemExit, match="1"):
        run_bench("attack-matrix", {}, [], as_json=False, out=tmp_path / "map.png")

    assert "below 0.50   NO" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("name", "file", "why"),
    [
        ("attack-matrix", "missing/map.png", "in a writable folder"),
        ("attack-matrix", "map.txt", "a .png, .svg or .pdf file"),
        ("gossip", "map.png", "draws no heat map"),
    ],
)
def test_invalid_output_path_is_rejected_before_any_run(
    name, file, why, capsys, tmp_path
):
    with pytest.raises(SystemExit):
        run_bench(name, {}, [], as_json=False, out=tmp_path / file)

    printed = capsys.readouterr()
    assert (why in printed.err, printed.out) == (True, "")
