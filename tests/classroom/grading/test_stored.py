"""Files written by version 0.1.0 still load completely."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from p2pkit.classroom.grading import class_statistics
from p2pkit.classroom.grading.running.grader import Grader, Policy
from p2pkit.classroom.lab_files import Course, released
from p2pkit.observe.capture.packets import Packets
from tests.support.sandbox import needs_sandbox

pytestmark = pytest.mark.usefixtures("one_processor")


ROOT = Path(__file__).parents[3]
STORED = ROOT / "labs/source/stored-0.1.0"  # a solved lab, so hidden from students


def test_a_capture_opens_with_its_ledger() -> None:
    packets = Packets.open(ROOT / "tests/data/stored-0.1.0/capture.pcapng")

    assert len(packets) == 28
    assert packets.ledger().residue_bytes == 0


def test_stored_grades_load() -> None:
    (ada,) = class_statistics.grades(STORED / "grades/grades.json")

    assert (ada.student, ada.earned, ada.points) == ("ada", 100.0, 100.0)


@pytest.mark.parametrize(
    ("added", "notes"),
    [("", []), ("\nimport math", ["cell 2, setup had been edited; it was restored"])],
)
def test_only_a_students_edit_of_an_earlier_setup_cell_is_noted(
    added: str, notes: list[str]
) -> None:
    grader = Grader(Course(ROOT / "labs"), "lab1_gossip", Policy("", personal=True))
    path = STORED / "submissions/ada/lab1_gossip.ipynb"
    notebook = json.loads(path.read_bytes())
    setup = notebook["cells"][1]
    setup["source"] = "".join(setup["source"]) + added

    left = grader.restore("ada", json.dumps(notebook).encode())

    assert [one for one in left.notes if "setup" in one] == notes
    todays = released(grader.source).cells[1].source
    assert left.notebook.cells[1].source == todays != setup["source"]


@pytest.mark.slow
@needs_sandbox
@pytest.mark.timeout(300)  # a whole lab, with all its hidden cases
def test_stored_batch_resumes_with_the_same_grades(tmp_path: Path) -> None:
    shutil.copytree(STORED, tmp_path, dirs_exist_ok=True)
    command = [sys.executable, "-m", "p2pkit.cli", "grade", "submissions"]
    options = ["--personal", "--secret-file", "course-secret.txt", "--no-nbval"]

    subprocess.run(
        [*command, *options, "--course", str(ROOT / "labs")], cwd=tmp_path, check=True
    )

    (ada,) = json.loads((tmp_path / "grades/grades.json").read_text())
    assert (ada["student"], ada["earned"]) == ("ada", 100.0)
