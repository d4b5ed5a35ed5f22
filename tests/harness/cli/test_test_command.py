"""`p2pkit test` runs the trials in a file and shows a minimal failing case."""

import re
import shlex

import pytest
from typer import Typer
from typer.testing import CliRunner

from p2pkit.harness.cli.commands import try_seeds
from p2pkit.harness.cli.trials import replay_report, run_trials
from p2pkit.harness.reports.evidence import read
from tests.harness.trial_file import write_trial_file


def test_passing_trial_prints_a_summary(tmp_path, capsys):
    run_trials(write_trial_file(tmp_path, "self.last = word.number"), 3, None)

    assert re.fullmatch(
        r"trial: all 3 seeds hold every property "
        r"\(operations: \d+ ok, 0 failed, 0 unknown\)\n"
        r"Seeds that reached\n  events: Joined 3\n  messages: Word 3\n"
        r"No faults were injected: pass chaos=Nemesis\(\) to the Trial.\n"
        r"Not exercised: a crash of any node; an outage. 100% of calls succeeded.\n",
        capsys.readouterr().out,
    )


@pytest.mark.slow
def test_failing_trial_is_shown_shrunk_to_one_step(tmp_path, capsys, monkeypatch):
    monkeypatch.chdir(tmp_path)  # the report is written here

    with pytest.raises(SystemExit):
        run_trials(write_trial_file(tmp_path, "assert word.number < 4"), 3, ["trial"])

    told = capsys.readouterr().out
    assert "trial: 3 of 3 seeds fail" in told
    assert (
        "n01 crashed: AssertionError" in told or "n00 crashed: AssertionError" in told
    )
    assert told.count(" s: n0") == 1
    assert read(tmp_path / "teller-trial.html").steps[0].args[1] == "tell"


@pytest.mark.slow
def test_the_printed_command_continues_shrinking(tmp_path, capsys, monkeypatch):
    monkeypatch.chdir(tmp_path)
    file = write_trial_file(tmp_path, "assert word.number < 4")
    page = tmp_path / "teller-trial.html"
    app = Typer()
    app.command()(try_seeds)
    with monkeypatch.context() as patch:
        patch.setattr("p2pkit.harness.trials.trial.SHRINK_S", 1e-9)
        with pytest.raises(SystemExit):
            run_trials(file, 1, None)
    command = capsys.readouterr().out.partition("To continue shrinking: ")[2]
    assert len(read(page).steps) > 1
    assert "only partly shrunk" in page.read_text()

    result = CliRunner().invoke(app, shlex.split(command)[2:])

    assert result.exit_code == 1
    assert "To continue" not in result.output
    assert len(read(page).steps) == 1


@pytest.mark.parametrize(
    ("name", "said"), [(None, "no file"), ("x", "no trial called x")]
)
def test_missing_file_or_trial_is_reported(tmp_path, capsys, name, said):
    file = write_trial_file(tmp_path, "pass") if name else tmp_path / "none.py"

    with pytest.raises(SystemExit):
        run_trials(file, 3, [name] if name else None)

    assert said in capsys.readouterr().err


def test_trial_that_checks_nothing_does_not_pass(tmp_path, capsys, monkeypatch):
    monkeypatch.chdir(tmp_path)
    file = write_trial_file(tmp_path, "pass")
    claim = "trial.claims = [lambda run: Verdict('nothing', 0, 0)]"
    text = f"{file.read_text()}\nfrom p2pkit.observe.verdict import Verdict\n{claim}"
    file.write_text(text)

    with pytest.raises(SystemExit):
        run_trials(file, 2, ["trial"])

    assert "2 of 2 seeds are inconclusive" in capsys.readouterr().out
    page = (tmp_path / "teller-trial.html").read_text()
    assert "<h1>Inconclusive property: nothing</h1>" in page
    assert re.search(r"Operations: \d+ ok, 0 failed, 0 unknown", page)


@pytest.mark.parametrize("text", ["trial = (", "trial = Trail()"])
def test_error_in_the_file_is_shown_without_library_frames(text, tmp_path, capsys):
    file = tmp_path / "typo.py"
    file.write_text(text)

    with pytest.raises(SystemExit):
        run_trials(file, 2, None)

    said = capsys.readouterr().err
    assert said.count("File ") == said.count('typo.py", line 1') == 1


@pytest.mark.slow
def test_can_stop_at_the_first_failing_seed(tmp_path, capsys, monkeypatch):
    monkeypatch.chdir(tmp_path)

    with pytest.raises(SystemExit):
        run_trials(
            write_trial_file(tmp_path, "assert word.number < 4"), 50, None, stops=True
        )

    told = capsys.readouterr().out
    assert "trial: 1 of 1 seeds, of 50 planned, fail" in told
    assert "word.number = 4" in told


def test_a_file_that_exits_does_not_pass(tmp_path, capsys):
    file = write_trial_file(tmp_path, "pass")
    file.write_text(file.read_text() + "raise SystemExit(0)")

    with pytest.raises(SystemExit) as ended:
        try_seeds(file)

    assert ended.value.code == 1
    assert "exits Python before its trials" in capsys.readouterr().err


@pytest.mark.filterwarnings("error")
def test_a_file_that_raises_shows_its_own_error(tmp_path, capsys):
    file = tmp_path / "broken.py"
    file.write_text("trial = 1 / 0")

    with pytest.raises(SystemExit, match=r"^1$"):
        run_trials(file, 1, None)

    assert "ZeroDivisionError" in capsys.readouterr().err


def test_trials_in_a_collection_are_reported_as_not_run(tmp_path, capsys):
    file = write_trial_file(tmp_path, "pass")
    file.write_text(file.read_text() + "same, more = [trial], [trial.of(Teller)]")

    run_trials(file, 1, None)

    assert re.findall(r"trials in (\w+) do not", capsys.readouterr().err) == ["more"]


@pytest.mark.slow
def test_a_replay_ends_with_the_properties_that_fail(tmp_path, capsys, monkeypatch):
    monkeypatch.chdir(tmp_path)
    file = write_trial_file(tmp_path, "assert word.number < 4")
    with pytest.raises(SystemExit):
        run_trials(file, 1, None)

    with pytest.raises(SystemExit):
        replay_report(file, None, tmp_path / "teller-trial.html")

    assert capsys.readouterr().out.endswith("in the replay? NO: no node crashes\n")


@pytest.mark.parametrize(
    ("source", "warns"),
    [
        ("more = [('name', trial.of(Teller))]", True),
        ("more = {'slow': [trial.of(Teller)]}", True),
        ("class more: inner = trial.of(Teller)", True),
        ("more = [('name', trial)]; more.append(more)", False),
    ],
)
def test_warns_of_nested_trials_that_do_not_run(tmp_path, capsys, source, warns):
    file = write_trial_file(tmp_path, "pass")
    file.write_text(file.read_text() + source)

    run_trials(file, 1, None)

    warned = re.findall(r"the trials in (\w+) do not run", capsys.readouterr().err)
    assert warned == (["more"] if warns else [])


@pytest.mark.parametrize("call", ["importorskip", "skip", "fail"])
def test_a_file_that_pytest_ends_gets_one_line(tmp_path, capsys, call):
    file = tmp_path / "skipped.py"
    file.write_text(f"import pytest\npytest.{call}('no_such_module')")

    with pytest.raises((SystemExit, pytest.skip.Exception), match=r"^1$"):
        run_trials(file, 1, None)

    [line] = capsys.readouterr().err.splitlines()
    assert "no_such_module" in line


@pytest.mark.slow
def test_an_unwritable_report_hides_no_result(tmp_path, capsys, monkeypatch):
    monkeypatch.chdir(tmp_path)
    file = write_trial_file(tmp_path, "assert word.number != 3")
    file.write_text(file.read_text() + "second = trial.of(Teller)")
    (tmp_path / "teller-trial.html").mkdir()  # unwritable for root too

    with pytest.raises(SystemExit, match="1"):
        run_trials(file, 1, None)

    out, err = capsys.readouterr()
    assert out.count("Steps:") == 2
    assert re.findall(r"Open (\S+)", out) == ["teller-second.html."]
    assert "cannot write the report teller-trial.html" in err


@pytest.mark.parametrize(
    ("names", "status", "ran"),
    [
        (["bad", "trial"], 1, ["trial", "bad"]),
        (["trial", "good", "trial"], 0, ["trial", "good"]),
        (["misspelled", "trial"], 1, []),
    ],
)
def test_each_only_option_counts(tmp_path, monkeypatch, names, status, ran):
    monkeypatch.chdir(tmp_path)
    file = write_trial_file(tmp_path, "pass")
    more = "good = trial.of(Teller)\nbad = Trial(Teller, trial.calls, [lambda run: 0])"
    file.write_text(file.read_text() + more)
    app = Typer()
    app.command()(try_seeds)

    options = [f"--only={name}" for name in names]
    result = CliRunner().invoke(app, [str(file), "--seeds=1", *options])

    assert result.exit_code == status
    assert re.findall(r"(?m)^(\w+): .* seeds ", result.output) == ran
    assert ran or "no trial called misspelled:" in result.output
