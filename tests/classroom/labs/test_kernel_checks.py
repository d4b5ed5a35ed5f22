"""What a student sees when a check loads the cells of a kernel."""

import pytest
from IPython.core.interactiveshell import InteractiveShell
from traitlets.config import Config

from p2pkit.classroom.lab_files import export
from tests.classroom.labs.solutions import COURSE

pytestmark = pytest.mark.slow

OPENING = "from p2pkit.classroom.labs import lab0_wire\nlab = lab0_wire.open(globals())"
TICK = "def tick(own, heard=0):\n    return max(own, heard) + STEP"


@pytest.fixture
def checked(tmp_path, monkeypatch):
    """Run cells in IPython after opening lab 0; return the report of a check."""
    monkeypatch.chdir(tmp_path)
    reports = []
    monkeypatch.setattr(
        "p2pkit.classroom.labs.lab.show", lambda what, *_: reports.append(what)
    )
    config = Config(HistoryManager={"enabled": False})
    shell = InteractiveShell(config=config, ipython_dir=str(tmp_path))

    def run(*cells, check_id="1.2"):
        for cell in (*cells, f'lab.check("{check_id}");'):
            assert not shell.run_cell(cell, store_history=True).error_in_exec
        return reports[-1]

    run.shown = reports
    shell.run_cell(OPENING, store_history=True)
    yield run
    shell.restore_sys_module_state()


def test_failed_check_names_the_statement_that_did_not_load(checked):
    report = checked("import timeit\nSTEP = timeit.Timer().autorange and 1", TICK)

    assert report.points == 0
    assert "In [2] raised ImportError: timeit.Timer is not there" in report.note


def test_a_cut_lab_has_its_own_points_and_no_dropped_prerequisite(checked):
    cut = OPENING + '.with_points({"1.2": 30, "2.2": 5})'

    assert checked(cut, "STEP = 1", TICK).points == 30
    assert "comes first" not in checked(check_id="2.2").verdict.stopped


def test_check_shows_what_the_code_prints_but_not_what_its_cells_print(checked, capsys):
    noisy = TICK.replace("    return", "    print('called')\n    return")

    report = checked("STEP = 1", f"{noisy}\nprint('defined')")

    printed = capsys.readouterr().out
    assert (report.points, printed.count("defined")) == (7, 1)
    assert "called" in printed


def test_printing_in_a_loop_does_not_bury_the_verdict(checked, capsys):
    noisy = TICK.replace("    return", "    for n in range(500): print(n)\n    return")

    checked("STEP = 1", noisy)

    *shown, last = capsys.readouterr().out.splitlines()
    assert shown == [str(n) for n in range(200)]
    assert last.endswith("characters in all)")


def test_exercise_cell_may_run_its_own_check(checked):
    report = checked("STEP = 1", f'{TICK}\nlab.check("1.2");')

    assert (report.points, report.note) == (7, "")


def test_check_names_each_class_that_builds_on_an_old_cell(checked):
    base = "class Base:\n    step = 0"
    middle = "class Middle(Base): pass"
    top = "class Top(Middle): pass"
    tick = TICK.replace("STEP", "Top.step")
    unused = "class Unused(Base): pass"
    assert checked(base, middle, top, unused, tick, base).note == ""

    stale = checked(base.replace("0", "1")).verdict
    assert stale.stopped.startswith("`Middle` still uses")
    assert not stale.findings
    assert checked(middle).verdict.stopped == (
        "`Top` still uses an old version of `Base`: run the cell that defines `Top` "
        "again"
    )
    report = checked(top)
    assert (report.points, report.note) == (7, "")


def test_check_sees_a_corrected_cell(checked):
    assert checked("STEP = 0", TICK).points == 0
    assert checked("STEP = 1").points == 7


@pytest.mark.parametrize("broken", [TICK.replace("):", ")"), "STEP = 1 +"])
def test_cell_with_a_syntax_error_replaces_its_earlier_version(checked, broken):
    report = checked("STEP = 1", TICK, broken)

    assert report.points == 0
    assert "In [4] is not Python in line 1" in report.note
    assert checked("STEP = 1", TICK).points == 7


def test_syntax_error_in_an_unrelated_cell_costs_nothing(checked):
    assert checked("STEP = 1", TICK, "x = 1", "x = tick(STEP", "STEP == (").points == 7


def test_corrected_prerequisite_need_not_be_checked_by_hand(checked):
    solution = {one.grade_id: one.source for one in export(COURSE.source("lab0_wire"))}
    silent = "Pinger.receive = lambda *_: None"

    before = checked(*solution.values(), silent, check_id="2.2")
    after = checked(solution["pinger"], check_id="2.2")

    assert "check 2.1 comes first" in before.verdict.stopped
    assert after.points == after.check.points


WITHOUT_POSIX = """
import os, signal, sys
del os.fork, os.getrandom, signal.setitimer, signal.SIGPROF
sys.modules["resource"] = sys.modules["fcntl"] = None
open("patched", "w").close()
"""


def test_check_needs_no_fork_signal_or_resource_limit(checked, tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text(WITHOUT_POSIX)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))

    report = checked("def tick(own, heard=0):\n    while True: pass")

    assert (tmp_path / "patched").exists()
    assert "does not come to an end" in report.verdict.stopped


def test_code_that_ends_its_process_leaves_the_kernel_running(checked):
    report = checked("import os\ndef tick(own, heard=0):\n    os._exit(3)")

    assert "ended with status 3" in report.verdict.stopped


@pytest.mark.thorough
@pytest.mark.timeout(300)  # ten seconds of processor time
def test_cell_that_never_ends_in_the_check_is_named(checked):
    report = checked(f"{TICK}\nwhile __name__ != '__main__': pass")

    assert "In [2] was still running" in report.verdict.stopped


def test_no_error_is_noted_for_a_statement_that_the_check_does_not_need(checked):
    wrong = TICK.replace("STEP", "2")

    report = checked("EXAMPLE = 3", f"{wrong}\nprint(tick(EXAMPLE))")

    assert (report.points, report.note) == (0, "")


def test_no_error_is_noted_for_a_class_that_builds_on_an_earlier_version(checked):
    steps = "STEPS = [2]"
    wrong = TICK.replace("STEP", "STEPS[0]")

    report = checked(steps, wrong, "STEPS.append(tick(1))", wrong)

    assert (report.points, report.note) == (0, "")


@pytest.mark.parametrize("cell", ['lab.can_run("Pinger")', "lab.run()"])
def test_a_run_names_the_class_that_builds_on_an_old_cell(checked, cell):
    base = "class Base(lab0_wire.PingProtocol):\n    def ping(self, *_): pass"
    pinger = "class Pinger(Base):\n    def receive(self, *_): pass"
    note = "Not yet: `Pinger` still uses an old version of `Base`"

    checked("STEP = 1", TICK, base, pinger, base, cell)
    assert note not in repr(checked.shown)

    checked(base.replace("pass", "return"), cell)
    assert note in repr(checked.shown)


def test_a_class_that_was_broken_after_its_checks_cannot_run(checked):
    solution = {one.grade_id: one.source for one in export(COURSE.source("lab0_wire"))}
    broken = solution["pinger"].replace("Pong(ping.number", "Pong(1 + ping.number")
    checked(*solution.values(), 'assert lab.can_run("Pinger")')

    checked(broken, 'assert not lab.can_run("Pinger")')

    assert "Not yet: check 2.1 comes first" in repr(checked.shown)
