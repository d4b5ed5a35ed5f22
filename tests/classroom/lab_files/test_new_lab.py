"""`p2pkit labs new` writes a working lab; mistakes in it give clear errors."""

import re
import subprocess
import sys
from pathlib import Path

import nbformat
import pytest

from p2pkit.classroom.lab_files import Course
from p2pkit.classroom.lab_files.new import new_lab
from p2pkit.core import LabError
from tests.classroom.own_lab import CHECKS, NOTEBOOK, SLUG, run_here, run_p2pkit
from tests.classroom.ring_lab import write_ring_lab
from tests.repository import tree
from tests.support.sandbox import needs_sandbox
from tests.support.sizes import large

pytestmark = [
    pytest.mark.usefixtures("one_processor"),
    pytest.mark.timeout(180),  # commands that start worker processes
]

BASE_METHOD = """
    def locate(self, key):
        raise NotImplementedError

define_lab("""

WAITING_METHOD = """

    async def locate(self, key):
        return await self.ask(self.contacts[1], Query(key))
"""

WAITING_FINDINGS = """
    node.ask("locate", 7)
    yield ask("it waits", node.result is None)
    node.hear(1, Distance(5))
    yield ask("it returns the reply", node.result.steps == 5)
    yield ask("it has no checks", not subject.call("has_checks"))
"""

HAS_CHECKS = """
def has_checks():
    import gc

    gc.unfreeze()
    functions = (it for it in gc.get_objects() if type(it) is type(clockwise))
    return any(it.__module__ == f"{Query.__module__}.checks" for it in functions)
"""


def blocks_of_the_page(language: str) -> list[str]:
    page = (tree.ROOT / "docs/writing_labs.md").read_text("utf-8")
    return re.findall(rf"```{language}\n(.*?)```", page, re.S)


def edit(path: Path, old: str, new: str) -> None:
    text = path.read_text("utf-8")
    assert old in text
    path.write_text(text.replace(old, new), "utf-8")


def extend(checks: Path, code: str) -> None:
    """Append code to a new lab's checks, which may use `ask`."""
    edit(checks, "import OneNode, ", "import OneNode, ask, ")
    edit(checks, "(steps))])", f"(steps))]){code}")


def run_cell(folder: Path, source: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", source]
    return subprocess.run(
        command, cwd=folder, capture_output=True, text=True, check=False
    )


def test_the_page_begins_with_the_lab_that_new_writes(tmp_path: Path) -> None:
    folder = new_lab(Course(tmp_path), SLUG)

    files = [path.read_text("utf-8") for path in sorted(folder.rglob("*.py"))]
    exercise = nbformat.read(folder / NOTEBOOK, 4).cells[2].source

    assert blocks_of_the_page("python")[:3] == [*files, f"{exercise}\n"]


@pytest.mark.slow
@needs_sandbox
def test_the_sandbox_returns_a_late_result_and_holds_no_checks(tmp_path: Path) -> None:
    folder = new_lab(Course(tmp_path / "labs"), SLUG)
    edit(folder / SLUG / "__init__.py", "\ndefine_lab(", BASE_METHOD)
    extend(folder / CHECKS, WAITING_FINDINGS)
    notebook = nbformat.read(folder / NOTEBOOK, 4)
    notebook.cells[2].source += WAITING_METHOD + HAS_CHECKS
    (tmp_path / "in/ada").mkdir(parents=True)
    nbformat.write(notebook, tmp_path / "in/ada" / NOTEBOOK)

    printed = run_here(tmp_path, "grade", "in", "--no-nbval")

    assert f"ada.{SLUG}: 100 of 100 points" in printed


@pytest.mark.slow
def test_verify_prints_a_failed_finding_once_with_its_messages(tmp_path: Path) -> None:
    edit(new_lab(Course(tmp_path / "labs"), SLUG) / NOTEBOOK, " % size", "")

    printed = run_p2pkit(tmp_path, "labs", "verify", "--no-mutants").stdout

    assert printed.count("not met: key 5 is 11 steps from node 10") == 1
    assert "node -> neighbor 0: Distance(steps=-5)" in printed


@pytest.mark.slow
def test_a_new_lab_rejects_the_absolute_difference(tmp_path: Path) -> None:
    folder = new_lab(Course(tmp_path / "labs"), SLUG)
    edit(folder / NOTEBOOK, "(key - start) % size", "abs(key - start)")

    printed = run_p2pkit(tmp_path, "labs", "verify", "--no-mutants").stdout

    assert "not met: key 5 is 11 steps from node 10" in printed


SURVEYOR = """

class Surveyor(Responder):
    async def survey(self, key):
        from p2pkit.core import RequestTimeout

        for peer in self.contacts:
            for _ in range(TRIES):
                try:
                    await self.ask(peer, Query(key))
                    break
                except RequestTimeout:
                    continue
"""


@pytest.mark.slow
def test_the_pages_check_with_loss_requires_retries(tmp_path: Path) -> None:
    package = new_lab(Course(tmp_path), SLUG) / SLUG
    declaration = BASE_METHOD.replace("locate", "survey")
    edit(package / "__init__.py", "\ndefine_lab(", declaration)
    example = blocks_of_the_page("python")[3]
    edit(package / "checks.py", "(steps))])\n", f"(steps))])\n{example}")
    setup, exercise = nbformat.read(package.parent / NOTEBOOK, 4).cells[1:3]
    checks = "for TRIES in 1, 30: print(lab.check('2.1'))"
    program = "\n".join([setup.source, exercise.source, SURVEYOR, checks])

    assert run_cell(package.parent, program).stdout.split() == ["0.0", "20.0"]


@pytest.mark.slow
def test_a_handout_without_its_folder_says_where_to_put_it(tmp_path: Path) -> None:
    setup = nbformat.read(new_lab(Course(tmp_path), SLUG) / NOTEBOOK, 4).cells[1]

    error = run_cell(tmp_path, setup.source).stderr.splitlines()[-1]

    assert f"put the folder {SLUG}, which" in error
    assert error.endswith(f"beside it in {tmp_path}")


@pytest.mark.slow
def test_verify_remarks_on_untrue_reports_and_passes(tmp_path: Path) -> None:
    folder = new_lab(Course(tmp_path / "labs"), SLUG)
    by_hand = """
        sent = [reply.message for reply in node.hear(0, Query(key))]
        hint = "is `Responder` right?"
        holds = sent == [Distance(steps)]
        yield ask(claim, holds, "1 reply", f"{len(sent)} reply", hint)"""
    extend(folder / CHECKS, by_hand)
    edit(folder / CHECKS, '"Responder")', '("Responder", "clockwise"))')

    verified = run_p2pkit(tmp_path, "labs", "verify")

    assert verified.returncode == 0, verified.stdout + verified.stderr
    assert "shows equal values as a mismatch" in verified.stdout
    assert 'names only correct code; mutant "clockwise:' in verified.stdout
    assert 'names only correct code; mutant "Responder' not in verified.stdout


@pytest.mark.slow
def test_verify_applies_a_future_import_to_later_cells(tmp_path: Path) -> None:
    path = new_lab(Course(tmp_path / "labs"), SLUG) / NOTEBOOK
    notebook = nbformat.read(path, 4)
    setup, exercise = notebook.cells[1:3]
    setup.source += "\nfrom __future__ import annotations\nimport dataclasses"
    helper = "@dataclasses.dataclass\nclass Link:\n    next: Link"
    exercise.source = f"{helper}\n{exercise.source}"
    nbformat.write(notebook, path)

    verified = run_p2pkit(tmp_path, "labs", "verify")

    assert verified.returncode == 0, verified.stdout + verified.stderr


@pytest.mark.slow
@needs_sandbox
def test_a_new_lab_is_verified_and_graded(tmp_path: Path) -> None:
    run_p2pkit(tmp_path, "labs", "new", SLUG)
    wrong = tmp_path / "labs/source" / SLUG / "wrong"
    wrong.mkdir()
    (wrong / "no_wrap.toml").write_text(blocks_of_the_page("toml")[0], "utf-8")
    (tmp_path / "in" / "ada").mkdir(parents=True)
    (tmp_path / "in/ada" / NOTEBOOK).hardlink_to(
        tmp_path / "labs/source" / SLUG / NOTEBOOK
    )

    verified, graded = (
        run_p2pkit(tmp_path, "labs", "verify"),
        run_p2pkit(tmp_path, "grade", "in"),
    )

    assert verified.returncode == 0, verified.stdout + verified.stderr
    assert f"ada.{SLUG}: 100 of 100 points" in graded.stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    ("file", "old", "new", "message"),
    [
        (CHECKS, "def wraps(", "def wraps((", "checks.py, line 10: SyntaxError"),
        (CHECKS, 'case["size"]', 'case["sise"]', "checks.py, line 11: AttributeError"),
        large(CHECKS, "return Verdict((finding,), case.seed)", "", "return a Verdict"),
        large(f"{SLUG}/wire.py", "rng.randint", "rng.rand", "cannot draw the param"),
        large(f"{SLUG}/__init__.py", "LAB = ", "lab = ", "define LAB"),
        large(NOTEBOOK, '"cells"', "cells", "is not a valid notebook"),
        large(NOTEBOOK, '"responder"', '"clockwise"', "2 cells have the grade_id"),
        large(NOTEBOOK, "size=1000", "size=big", "with literal values"),
        large(CHECKS, '"1.1"', '"1.9"', "has no check '1.1'"),
        large(CHECKS, 'size = case["size"]', '__import__("os")._exit(3)', "abruptly"),
    ],
)
def test_authoring_mistake_gives_an_error_without_traceback(
    tmp_path: Path, file: str, old: str, new: str, message: str
) -> None:
    path = write_ring_lab(tmp_path / "labs", SLUG) / file
    edit(path, old, new)

    run = run_p2pkit(tmp_path, "labs", "verify")

    assert run.returncode == 1
    assert message in run.stdout + run.stderr
    assert "Traceback" not in run.stdout + run.stderr


@pytest.mark.parametrize("name", ["lab1_gossip", "My Lab", "../up"])
def test_new_lab_rejects_a_duplicate_or_invalid_name(tmp_path: Path, name: str) -> None:
    with pytest.raises(LabError, match=name):
        new_lab(Course(tmp_path), name)

    assert list(tmp_path.iterdir()) == []


TYPED_CHECK = """
    pair = subject.call("divmod_of", 7, 2)
    yield ask("a tuple", isinstance(pair, tuple) and pair == (3, 1), [(3, 1)], pair)
    yield ask("a list, as before", pair == [3, 1], {"a": "dict"}, pair)
    node.ask("neighbor")
    node.wait(1)
    yield ask("an address", node.result in {node.neighbors[0]}, node.neighbors[0])
"""

TYPED_ANSWER = """

    async def neighbor(self):
        await self.sleep(0.5)
        return self.contacts[0]


def divmod_of(a, b):
    return divmod(a, b)
"""


@pytest.mark.slow
@needs_sandbox
def test_a_check_gets_tuples_from_the_sandbox_and_expects_anything(
    tmp_path: Path,
) -> None:
    folder = new_lab(Course(tmp_path / "labs"), SLUG)
    declared = (
        "    def neighbor(self):\n        raise NotImplementedError\n\n\ndefine_lab("
    )
    edit(folder / SLUG / "__init__.py", "\ndefine_lab(", declared)
    extend(folder / CHECKS, TYPED_CHECK)
    notebook = nbformat.read(folder / NOTEBOOK, 4)
    notebook.cells[2].source += TYPED_ANSWER
    (tmp_path / "in/ada").mkdir(parents=True)
    nbformat.write(notebook, tmp_path / "in/ada" / NOTEBOOK)

    printed = run_here(tmp_path, "grade", "in", "--no-nbval")

    assert f"ada.{SLUG}: 100 of 100 points" in printed


@pytest.mark.slow
def test_verify_names_the_line_that_yields_no_finding(tmp_path: Path) -> None:
    folder = new_lab(Course(tmp_path / "labs"), SLUG)
    edit(folder / CHECKS, "yield sends(", "yield (")

    printed = run_p2pkit(tmp_path, "labs", "verify", "--no-mutants").stdout

    assert "checks.py, line 12: TypeError: a check must yield ask" in printed
