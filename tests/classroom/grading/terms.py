"""A course folder in which `p2pkit grade` runs with a fake grader."""

import csv
import json
import os
import re
import tomllib
import zipfile
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from pathlib import Path
from types import SimpleNamespace

import pytest
import tomlkit
from typer.testing import CliRunner

from p2pkit.classroom.grading import notebooks
from p2pkit.classroom.grading.results import Record, Result, Store
from p2pkit.classroom.grading.running.batch import Batch, Outcome
from p2pkit.classroom.grading.submissions import choosing
from p2pkit.cli.app import app

LABS = ("lab0_wire", "lab1_gossip", "lab2_search")
ENGLISH = "%A, %d %B %Y, %I:%M %p"


def notebook(points: float, salt: object = "") -> str:
    """Return a notebook to which the fake grader gives some points."""
    metadata = {"points": points, "salt": str(salt)}
    return json.dumps(
        {"nbformat": 4, "nbformat_minor": 5, "cells": [], "metadata": metadata}
    )


class Term:
    """A teacher's folder; `runs` counts the notebooks that were graded."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.folder, self.runs = folder, 0
        self.printed = ""  # by the last run
        self._accepted: Sequence[str] = ()
        monkeypatch.chdir(folder)
        monkeypatch.setattr(Batch, "run", lambda batch, _: self._run(batch))
        now_s = datetime(2026, 12, 31).timestamp()
        monkeypatch.setattr(choosing, "time", SimpleNamespace(time=lambda: now_s))
        for slug in LABS:
            self.write(f"labs/source/{slug}/{slug}.ipynb", notebook(100))

    def _run(self, batch: Batch) -> Iterator[Outcome]:
        for task in batch.todo:
            if known := batch._cached_outcome(task):
                yield known
                continue
            self.runs += 1
            work, data = task.submission, task.submission.path.read_bytes()
            points = json.loads(data.decode(errors="replace"))["metadata"]["points"]
            result = Result(
                work.student, work.slug, notebooks.digest(data), 100, points
            )
            Store(task.store).put(work, record := Record(task.key(data), result))
            yield Outcome(work, record)

    def write(self, name: str, text: str) -> None:
        (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / name).write_text(text, "utf-8")

    def table(self, name: str, rows: Sequence[Sequence[object]]) -> None:
        with (self.folder / name).open("w", encoding="utf-8", newline="") as file:
            csv.writer(file).writerows(rows)

    def worksheet(
        self, name: str, first: int, rows: Mapping[str, tuple[str, datetime | None]]
    ) -> None:
        """Write Moodle's worksheet from each student's group and submission time."""
        self.table(
            name,
            [
                [
                    "Identifier",
                    "Full name",
                    "ID number",
                    "Group",
                    "Grade",
                    "Maximum grade",
                    "Last modified (submission)",
                    "Last modified (grade)",
                ],
                *(
                    [
                        f"Participant {number}",
                        f"{one.title()} Li",
                        one,
                        group,
                        "",
                        "100.00",
                        f"{when:{ENGLISH}}" if when else "-",
                        "-",
                    ]
                    for number, (one, (group, when)) in enumerate(rows.items(), first)
                ),
            ],
        )

    def download(
        self,
        name: str,
        files: Mapping[str, str],
        day: int = 1,
        uploaded: datetime | Mapping[str, datetime] | None = None,
    ) -> str:
        """Write a zip that was saved five minutes into a day of December.

        Its files have the date of their upload, as on Moodle, or else of its packing.
        """
        if not isinstance(uploaded, Mapping):
            uploaded = dict.fromkeys(files, uploaded or datetime(2026, 12, day))
        with zipfile.ZipFile(self.folder / name, "w") as archive:
            for path, text in files.items():
                date = uploaded[path].timetuple()[:6]
                archive.writestr(zipfile.ZipInfo(path, date), text)
        saved_s = datetime(2026, 12, day, 0, 5).timestamp()
        os.utime(self.folder / name, (saved_s, saved_s))
        return name

    def accept(self, *reasons: str) -> None:
        """Accept some doubts in every lab from now on, whatever the settings are."""
        self._accepted = reasons

    def _settings_option(self) -> list[str]:
        if not self._accepted:
            return []
        path = self.folder / "course.toml"
        settings = tomllib.loads(path.read_text("utf-8") if path.exists() else "")
        for source in sorted(self.folder.glob("labs/source/*")):
            lab = settings.setdefault("labs", {}).setdefault(source.name, {})
            lab["accept"] = list(self._accepted)
        self.write("accepting.toml", tomlkit.dumps(settings))
        return ["--settings", "accepting.toml"]

    def grade(self, *words: str, status: int | None = 0) -> str:
        """Return what a run prints, and what it writes only into the report."""
        environment = {"P2PKIT_COURSE_SECRET": "words"}
        run = CliRunner().invoke(
            app,
            ["grade", "--trust", *self._settings_option(), *words],
            env=environment,
            catch_exceptions=False,
        )
        assert status in (run.exit_code, None), run.output
        self.printed = run.output
        report = self.folder / "grades/report.txt"
        if "report.txt" not in run.output or not report.exists():
            return run.output
        lines = report.read_text("utf-8").splitlines(keepends=True)
        return run.output + "".join(it for it in lines if it not in run.output)

    def read(self, name: str, out: str = "grades") -> str:
        return (self.folder / out / name).read_text("utf-8")

    def rows(self, name: str, out: str = "grades") -> list[dict[str, str]]:
        return list(csv.DictReader(self.read(name, out).splitlines()))

    def points(self, slug: str = LABS[0]) -> dict[str, float | None]:
        return {
            one["student"]: float(one["points"]) if one["points"] else None
            for one in self.rows("grades.csv")
            if one["lab"] == slug
        }


def ids(term: Term, student: str = "ada") -> list[str]:
    return re.findall(r"attempt (a\w{11}),", term.grade("--explain", student))


def mark(term: Term, marks: dict[str, str]) -> str:
    text = (term.folder / "course.toml").read_text().partition("[attempts]")[0]
    rows = "".join(f'{id_} = "{one}"\n' for id_, one in marks.items())
    term.write("course.toml", f"{text}[attempts]\n{rows}")
    return term.grade()
