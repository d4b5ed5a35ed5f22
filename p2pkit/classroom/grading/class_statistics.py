"""Class statistics: the points of a whole class, and its most common failures.

Turns the grader's ``grades.json`` into tables for the instructor's notebook.
"""

from collections import Counter, defaultdict
from collections.abc import Sequence
from contextlib import suppress
from itertools import filterfalse
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from p2pkit.classroom.experiments import data_frame
from p2pkit.classroom.grading import notebooks
from p2pkit.classroom.grading.gradebook import WRITTEN
from p2pkit.classroom.grading.results import CheckResult, Result, decode_results
from p2pkit.classroom.grading.submissions import finding
from p2pkit.classroom.lab_files import Course, export, module_text
from p2pkit.classroom.lab_files.verify import read_wrong
from p2pkit.classroom.labs import find
from p2pkit.classroom.labs.check import is_untested
from p2pkit.core import LabError
from p2pkit.runtime.files import user_path

if TYPE_CHECKING:
    import pandas as pd


def grades(path: str | Path) -> list[Result]:
    """Return the results of a class from ``grades.json``.

    Raises `LabError` if there is no such file, or it is malformed.
    """
    try:
        return decode_results(user_path(path).read_bytes())
    except FileNotFoundError:
        reason = f"there is no {path}: grade first, p2pkit grade SUBMISSIONS..."
    except msgspec.DecodeError as error:
        reason = f"{path} is no file of grades: {error}"
    raise LabError(reason)


def of_lab(results: Sequence[Result], slug: str) -> list[Result]:
    """Return the results of one lab.

    Raises `LabError` if there are none.
    """
    lab_results = [result for result in results if result.lab == slug]
    if not lab_results:
        there = ", ".join(sorted({result.lab for result in results})) or "none at all"
        reason = f"there are no grades of {slug}: there are {there}. Set LAB to one"
        raise LabError(reason)
    return lab_results


def sources_of(places: Sequence[str | Path], slug: str) -> dict[str, str]:
    """Return each student's submitted code, skipping unreadable files.

    `places`: folders with submissions, as for `p2pkit grade`; missing ones count as
    empty. `slug`: the lab.
    """
    sources: dict[str, str] = {}
    for place in places:
        for submission in finding.found([user_path(place)], [slug])[0]:
            if submission.student not in sources:
                # The grading report gives the reason
                with suppress(notebooks.Unreadable):
                    notebook = notebooks.notebook(notebooks.content(submission.path))
                    sources[submission.student] = module_text(export(notebook))
    return sources


def sample_class(
    course: str | Path = "labs", slug: str = "lab1_gossip"
) -> list[Result]:
    """Return a fake class in which each student submits one of a lab's wrong answers.

    It previews the statistics before there are real submissions. Nothing is run: each
    wrong answer's file lists the points that it loses.
    """
    wrong = Course(course).wrong_paths(slug)
    lab = find(slug)
    results = []
    for path in wrong:
        loses = read_wrong(path).loses
        checks = tuple(
            CheckResult(
                check.id,
                check.sentence,
                check.group,
                check.points,
                check.points - loses.get(check.id, 0.0),
            )
            for check in lab
        )
        earned = sum(check.earned for check in checks)
        results.append(Result(path.stem, slug, "", lab.points, earned, checks))
    return results


def points(results: Sequence[Result]) -> "pd.DataFrame":
    """Return one row per submission, with the points of each check and their sum.

    An ungraded submission has no total, since a zero would imply that it was graded.
    For the same reason, a pending written answer has no points.
    """
    rows: list[dict[str, Any]] = [
        {
            "student": result.student,
            "lab": result.lab,
            **{check.id: check.earned for check in result.checks},
            "points": None if result.refused else result.earned,
        }
        for result in results
    ]
    table = data_frame(rows).set_index("student")
    table["points"] = table.pop("points")  # last, even if the first row lacks a check
    return table


def by_check(results: Sequence[Result]) -> "pd.DataFrame":
    """Return one row per check: the mean score, and the full and zero counts."""
    check_results: defaultdict[tuple[str, str], list[CheckResult]] = defaultdict(list)
    for result in results:
        for check in result.checks:
            check_results[result.lab, check.id].append(check)
    rows = []
    for (lab, check_id), same in check_results.items():
        check = same[-1]
        earned = [outcome.earned for outcome in same]
        rows.append(
            {
                "lab": lab,
                "check": check_id,
                "what": check.sentence,
                "points": check.points,
                "share": sum(earned) / len(earned) / check.points,
                "all": sum(points >= check.points for points in earned),
                "none": sum(points <= 0 for points in earned),
            }
        )
    return data_frame(rows)


def common_failures(
    results: Sequence[Result], most: int | None = None
) -> "pd.DataFrame":
    """Return the failed properties, or checks if they have none, most frequent first.

    `most` limits the number of rows.
    Written answers are left out, and so are checks skipped after an earlier failure.
    """
    counts: Counter[tuple[str, str, str]] = Counter()
    for result in results:
        counts.update({(result.lab, *failure) for failure in _failures(result)})
    return data_frame(
        {"lab": lab, "check": check_id, "what failed": what, "students": count}
        for (lab, check_id, what), count in counts.most_common(most)
    )


def _failures(result: Result) -> list[tuple[str, str]]:
    failures = []
    for check in result.checks:
        if check.earned >= check.points or check.is_skipped or check.group == WRITTEN:
            continue
        verdicts = [case.verdict for case in check.cases]
        findings = [finding for verdict in verdicts for finding in verdict.findings]
        judged = filterfalse(is_untested, findings)
        claims = [finding.claim for finding in judged if not finding.holds]
        reasons = filter(None, (verdict.stopped for verdict in verdicts))
        stopped = [f"not examined: {reason}" for reason in reasons]
        whats = claims or stopped or [check.sentence]
        failures += [(check.id, what) for what in whats]
    return failures
