"""Files written by version 0.1.0 still load completely."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from p2pkit.classroom.grading import class_statistics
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
