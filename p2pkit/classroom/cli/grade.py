"""`p2pkit grade`: grade submissions, and write grades and feedback."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2pkit.classroom.cli.course import (
    Classroom,
    Column,
    CourseFolder,
    NamesFile,
    OutFolder,
    RosterFile,
    SecretFile,
    SettingsFile,
    format_remark,
    path_option,
    pluralize,
    printable,
    progress,
    secret_of,
    settings_of,
)
from p2pkit.cli.guard import fail, guarded, say, warn

if TYPE_CHECKING:
    from p2pkit.classroom.grading.batch import Batch
    from p2pkit.classroom.grading.folder import GradesFolder
    from p2pkit.classroom.grading.gradebook import Grade
    from p2pkit.classroom.grading.grader import Policy
    from p2pkit.classroom.grading.submissions import Work

MAX_NAMES = 20
"""Maximum number of students listed on one line of the report."""


@guarded
def grade(
    submissions: Annotated[
        list[Path] | None,
        typer.Argument(help="A platform's download, folders of students, notebooks."),
    ] = None,
    settings_file: SettingsFile = None,
    course: CourseFolder = None,
    out: OutFolder = None,
    jobs: Annotated[
        int, typer.Option(min=1, max=64, help="Submissions graded in parallel.")
    ] = 1,
    secret_file: SecretFile = None,
    personal: Annotated[
        bool, typer.Option("--personal", help="Students received personal notebooks.")
    ] = False,
    fresh: Annotated[
        bool, typer.Option("--fresh/--resume", help="Regrade unchanged submissions.")
    ] = False,
    visible: Annotated[
        bool,
        typer.Option(
            "--nbval/--no-nbval", help="Also run each notebook, for no points."
        ),
    ] = True,
    trust: Annotated[
        bool,
        typer.Option(
            "--trust",
            help="Run student code without the sandbox, with your own permissions. "
            "Unsafe for code you have not read.",
        ),
    ] = False,
    roster: RosterFile = None,
    column: Column = "",
    names: NamesFile = None,
    lab: Annotated[
        list[str] | None,
        typer.Option("--lab", metavar="LAB", help="Grade only this lab; repeatable."),
    ] = None,
    overrides: Annotated[
        Path | None,
        path_option("--overrides", "FILE", "Table of points and comments set by hand."),
    ] = None,
) -> None:
    """Grade submissions; write grades and feedback pages.

    Reads downloads from Moodle, Canvas, Blackboard, Brightspace, Gradescope and ILIAS.
    Results are added to those already in the output folder, and an interrupted run
    resumes. Without submissions, it applies changed overrides and due dates.
    """
    from p2pkit.classroom.grading.batch import Batch, Task
    from p2pkit.classroom.grading.folder import GradesFolder
    from p2pkit.classroom.grading.grader import Policy, key_of
    from p2pkit.classroom.grading.overrides import overrides_in
    from p2pkit.classroom.grading.visible import why_not_visible

    settings = settings_of(
        settings_file, course=course, out=out, secret_file=secret_file, roster=roster,
        personal=personal, column=column, names=names, overrides=overrides,
    )  # fmt: skip
    out = settings.out
    policy = Policy(secret_of(settings.secret_file), settings.personal, trust)
    caveats = _caveats(policy) if submissions else []
    group = Classroom(settings)
    if not submissions and not (out / "grades.json").is_file():
        fail(f"{out} holds no grades yet: name the submissions to grade")
    by_hand_path = _overrides_path(settings.overrides, out)
    by_hand = overrides_in(by_hand_path, group.slugs, group.ids) if by_hand_path else {}
    works, found = group.collect(submissions or (), out / "unpacked", lab or ())
    if submissions and not works and not found.remarks:
        places = printable(", ".join(map(str, submissions)))
        wanted = " or ".join(lab or ["any lab"])
        fail(f"nothing to grade in {places}: found no notebook of {wanted}")
    if works and visible and not trust and (why := why_not_visible()):
        caveats.append(f"notebooks are graded, but not run from top to bottom: {why}")
        visible = False
    for line in caveats:
        warn(line)
    folder = GradesFolder(settings, group.roster, group.sheets, by_hand)
    left_out = {one.path for one in found.remarks} - {
        one.submission.path for one in works
    }
    works = folder.reconcile(works, found.seen)
    lines = [*group.notes, *map(format_remark, found.remarks)]
    folder.report([*caveats, *lines])
    slugs = {one.submission.slug for one in works}
    rules = {slug: key_of(b"", slug, group.course, policy) for slug in slugs}
    tasks = [
        Task(one.submission, settings.course, out / "journal", policy, visible)
        for one in works
    ]
    try:
        _grade_all(Batch(tasks, jobs, fresh=fresh), works, rules, folder)
    finally:
        grades = folder.finish()
        lines = [
            *_findings(grades, group, rules, {slug for slug, _ in found.seen}),
            *lines,
            *folder.notes,
        ]
        folder.report([*caveats, *map(printable, lines)])
    for line in lines:
        warn(printable(line))
    if not submissions:
        say(f"{pluralize(len(grades), 'grade')} written: see {out}")
        return
    graded = [one for one in folder.outcomes if not one.record.result.refused]
    kept = sum(one.was_kept for one in graded)
    others = len(left_out) + len(folder.outcomes) - len(graded)
    say(f"{len(graded)} graded ({kept} unchanged), {others} not graded: see {out}")
    if others and not graded:
        raise SystemExit(1)


def _overrides_path(named: Path | None, out: Path) -> Path | None:
    """Return the path of the overrides table: the given one, or the last one used.

    A regrade that omits the option must not silently undo the teacher's changes.
    """
    memo = out / "overrides-path.txt"
    if named is not None and named.is_file():
        out.mkdir(parents=True, exist_ok=True)
        memo.write_text(str(named.resolve()), "utf-8")
    elif named is None and memo.is_file():
        named = Path(memo.read_text("utf-8"))
        if not named.is_file():
            fail(
                f"earlier grades used the overrides in {named}, which is missing: pass "
                f"--overrides FILE, or delete {memo} to drop them"
            )
    return named


def _caveats(policy: Policy) -> list[str]:
    """Return caveats for all grades; fail if a needed secret or sandbox is missing."""
    from p2pkit.classroom.labs.lab import SECRET_VARIABLE, require_secret
    from p2pkit.classroom.sandbox.sandbox import require_isolation, why_no_sandbox

    if policy.personal:
        require_secret(policy.secret)
    require_isolation(policy.trust)
    if not policy.trust and (why := why_no_sandbox()):
        fail(why)
    lines = []
    if not policy.secret:
        lines.append(
            "no course secret, so students can compute the seeds of hidden cases: pass "
            f"--secret-file FILE or set {SECRET_VARIABLE}"
        )
    if policy.trust:
        lines.append("graded with --trust: student code ran without the sandbox")
    return lines


def _grade_all(
    batch: Batch, works: Sequence[Work], rules: Mapping[str, str], folder: GradesFolder
) -> None:
    """Grade a batch, and report each submission as soon as it is done."""
    by_name = {one.submission.name: one for one in works}
    with progress("grading", len(works)) as advance:
        try:
            for one in batch.run(lambda _: None):
                name = one.submission.name
                final = folder.add(one, by_name[name], rules[one.submission.slug])
                result, text = final.result, "not graded"
                if not result.refused:
                    text = f"{result.earned:g} of {result.points:g} points"
                    text += f", late ({final.late})" if final.late else ""
                    text += (
                        ", unchanged" if one.was_kept else f", in {one.seconds:.0f} s"
                    )
                advance(name)
                sys.stderr.write(f"{name}: {text}\n")  # rich puts it above the bar
        except KeyboardInterrupt:
            done = f"interrupted, {len(folder.outcomes)} of {len(works)} graded"
            warn(f"{done}; run the same command to resume")
            raise


def _findings(
    grades: Sequence[Grade], group: Classroom, rules: Mapping[str, str], seen: set[str]
) -> Iterator[str]:
    """Yield what the teacher should check before publishing the grades of each lab."""
    from p2pkit.classroom.grading.grader import WRONG_TICKET
    from p2pkit.classroom.labs.lab import in_order

    for slug in in_order(seen | {one.result.lab for one in grades}):
        of_lab = {one.result.student: one for one in grades if one.result.lab == slug}
        due, ids = group.settings.lab(slug).due, group.ids
        entries = {student: one.entry for student, one in of_lab.items()}
        lists = {
            "no submission from {}": [one for one in ids or () if one not in of_lab],
            "not on the roster: {}": [one for one in of_lab if ids and one not in ids],
            "submitted a notebook that was not released for them: {}; if that is most "
            "of the class, check the secret and the roster column": [
                student for student, one in of_lab.items()
                if any(note.startswith(WRONG_TICKET) for note in one.result.notes)
            ],
            "LATE: {}": [
                f"{student} ({one.late})" for student, one in of_lab.items() if one.late
            ],
            "no submission time, so counted as on time: {}": [
                student for student, one in entries.items()
                if due and one.label.text and not one.submitted
                and one.label.platform != "canvas" and not of_lab[student].late
            ],
            "partners with different submissions, each graded separately: {}": [
                student for student, one in entries.items()
                if len({
                    entries[member].record.result.content
                    for member in one.team if member in entries
                }) > 1
            ],
            "graded with an earlier version of the lab, kit or secret; name their "
            "files to regrade: {}": [
                student for student, one in entries.items()
                if one.record.result.checks and one.rules != rules.get(slug, one.rules)
            ],
        }  # fmt: skip
        for text, students in lists.items():
            if students:
                yield f"{slug}: {text.format(_format_names(students))}"
        for student, one in of_lab.items():
            if one.result.refused:
                yield f"{student}.{slug}: {one.result.refused}"


def _format_names(names: list[str]) -> str:
    shown = ", ".join(names[:MAX_NAMES])
    more = len(names) - MAX_NAMES
    return f"{shown} and {more} more" if more > 0 else shown
