"""`p2pkit labs`: release and verify the labs of a course."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, NamedTuple

import typer

from p2pkit.cli.guard import SecretFile, fail, guarded, say, secret_of, warn

if TYPE_CHECKING:
    from p2pkit.classroom.grading.batch import Batch, Outcome
    from p2pkit.classroom.grading.grader import Policy
    from p2pkit.classroom.grading.notebooks import Submission
    from p2pkit.classroom.grading.reports import GradesFolder
    from p2pkit.classroom.lab_files.verify import Proof


labs = typer.Typer(
    name="labs",
    help="Release labs to students, and verify that they judge well.",
    no_args_is_help=True,
)
CourseFolder = Annotated[
    Path, typer.Option("--course", metavar="FOLDER", help="Where source/ is.")
]
Labs = Annotated[
    list[str] | None,
    typer.Argument(metavar="[LAB]...", help="Such as lab1_gossip; else all."),
]
Column = Annotated[
    str, typer.Option(metavar="NAME", help="Which column of the roster has the ids.")
]
DEFAULT_COURSE = Path("labs")


@labs.command("list")
@guarded
def list_labs(course: CourseFolder = DEFAULT_COURSE) -> None:
    """List the labs of a course, with their points and their checks."""
    from p2pkit.classroom.lab_files import Course
    from p2pkit.classroom.labs import find

    for slug in Course(course).require_labs():
        lab = find(slug)
        say(
            f"{slug:24} {lab.points:4g} points, {len(lab.checks):2} checks: {lab.title}"
        )


@labs.command()
@guarded
def new(
    name: Annotated[str, typer.Argument(help="Such as tides or lab12_tides.")],
    course: CourseFolder = DEFAULT_COURSE,
) -> None:
    """Write a small working lab to start from: notebook, checks, a wrong answer."""
    from p2pkit.classroom.lab_files import Course
    from p2pkit.classroom.lab_files.new import new_lab

    folder = new_lab(Course(course), name)
    say(f"wrote {folder}")
    say(f"edit it, then run: p2pkit labs verify {folder.name} --course {course}")


@labs.command()
@guarded
def release(
    slugs: Labs = None,
    course: CourseFolder = DEFAULT_COURSE,
    student: Annotated[
        str | None,
        typer.Option(metavar="ID", help="Whose; else for nobody in particular."),
    ] = None,
    roster: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="The class: ids, one a line, or a table."),
    ] = None,
    into: Annotated[
        Path | None,
        typer.Option(metavar="FOLDER", help="Default: the folder of the course."),
    ] = None,
    column: Column = "",
    secret_file: SecretFile = None,
) -> None:
    """Write what students get: stubs, visible checks, no solutions.

    With a roster, each student gets a folder of that name. Seeds and parameters follow
    from the secret of the course.
    """
    from p2pkit.classroom.lab_files import Course
    from p2pkit.classroom.lab_files import release as write_released
    from p2pkit.classroom.lab_files.release import release_to_all
    from p2pkit.classroom.lab_files.rosters import roster_in
    from p2pkit.classroom.labs.lab import require_secret

    if student is not None and roster is not None:
        fail("say --student or --roster, not both")
    found, target, secret = Course(course), into or course, secret_of(secret_file)
    if student or roster:
        require_secret(secret)
    if roster is None:
        paths = write_released(found, target, student or "", secret, slugs or ())
        say(f"{len(paths)} lab{'s' if len(paths) > 1 else ''} in {target}")
        return
    listed = roster_in(roster, column)
    for line in listed.notes:
        warn(line)
    students = listed.ids
    with _progress("releasing", len(students)) as shown:
        for one in release_to_all(found, target, students, secret, slugs or ()):
            shown(one)
    say(f"{len(students)} student{'s' if len(students) > 1 else ''} in {target}")


@labs.command()
@guarded
def verify(
    slugs: Labs = None,
    course: CourseFolder = DEFAULT_COURSE,
    jobs: Annotated[int, typer.Option(min=1, max=64, help="Trials at a time.")] = 1,
    students: Annotated[
        int,
        typer.Option(min=0, max=10_000, help="More students whose solution must pass."),
    ] = 0,
) -> None:
    """Prove that labs judge as they should.

    Solutions pass everything, stubs earn nothing, and each wrong answer loses exactly
    the points that its file says.
    """
    from p2pkit.classroom.lab_files import Course
    from p2pkit.classroom.lab_files.verify import sound_cases, trials_of
    from p2pkit.classroom.lab_files.verify import verify as proofs_of
    from p2pkit.classroom.labs import find

    found = Course(course)
    chosen = slugs or found.require_labs()
    for slug in chosen:
        sound_cases(found.source(slug), find(slug))  # fail once, not in every trial
    trials = trials_of(found, chosen, students)
    proofs = [_told(one) for one in proofs_of(trials, jobs)]
    wrong = sum(bool(proof.problems) for proof in proofs)
    if wrong:
        fail(f"{wrong} of {len(proofs)} trials did not end as they should")
    say(f"all {len(proofs)} trials ended as they should")


@contextmanager
def _progress(what: str, total: int) -> Iterator[Callable[[str], None]]:
    """Show a bar in a terminal; give what is told of each thing that is done."""
    from rich.console import Console
    from rich.progress import Progress

    console = Console(stderr=True)
    bare = not console.is_terminal
    with Progress(console=console, transient=True, disable=bare) as shown:
        bar = shown.add_task(what, total=total)
        yield lambda name: shown.update(bar, description=f"{what} {name}", advance=1)


def _told(proof: Proof) -> Proof:
    """Tell of a trial as soon as it has ended."""
    points = sum(proof.points.values())
    say(f"{'NO ' if proof.problems else 'yes'} {proof.trial}: {points:g} points")
    for problem in proof.problems:
        say(f"      {problem}")
    return proof


# `p2pkit grade`: grade what students handed in.

MOST_NAMES = 20
"""Submissions that one line of the report names."""


class Handed(NamedTuple):
    """What is to be graded, and what tells whose it is."""

    paths: list[Path]  # notebooks, archives, and folders of such
    # The class, and a table with the ids of names and files
    roster: Path | None = None
    names: Path | None = None
    column: str = ""  # that of the roster with the ids


def run_grade(
    handed: Handed,
    course: Path,
    out: Path,
    policy: Policy,
    *,
    jobs: int,
    fresh: bool,
    visible: bool,
) -> None:
    """Grade submissions, show progress, and write grades and feedback."""
    from p2pkit.classroom.grading.batch import Batch, Task
    from p2pkit.classroom.grading.reports import GradesFolder
    from p2pkit.classroom.grading.submissions import Register, found, names_in
    from p2pkit.classroom.grading.visible import why_not_visible
    from p2pkit.classroom.lab_files import Course
    from p2pkit.classroom.lab_files.rosters import roster_in

    _require_means(policy)
    roster = roster_in(handed.roster, handed.column) if handed.roster else None
    names = names_in(handed.names, roster) if handed.names else {}
    slugs = Course(course).require_labs()
    works, remarks = found(
        handed.paths, slugs, Register(roster, names), out / "unpacked"
    )
    if not works and not remarks:
        places = ", ".join(map(_shown, handed.paths))
        fail(f"nothing to grade in {places}: no file is there")
    caveats = _caveats(policy)
    if visible and not policy.trust and (why := why_not_visible()):
        caveats.append(f"notebooks are graded, but not run from top to bottom: {why}")
        visible = False
    about = _against(roster.ids, works) if roster else []
    lines = [*(roster.notes if roster else ())]
    lines += [f"{_shown(one.path)}: {one.sentence}" for one in remarks]
    for line in caveats:
        warn(line)
    folder = GradesFolder(out, [*caveats, *about, *lines], roster)
    tasks = [Task(one, course, out / "journal", policy, visible) for one in works]
    try:
        _grade_all(Batch(tasks, jobs, fresh=fresh), len(tasks), folder)
    finally:
        folder.finish()
        about = _strange(folder.outcomes) + about
        lines += [
            f"{_shown(one.submission.path)}: {one.record.result.refused}"
            for one in folder.outcomes
            if one.record.result.refused
        ]
        folder.report([*caveats, *about, *lines])
    for line in [*about, *lines]:
        warn(line)
    left_out = {one.path for one in remarks} - {one.path for one in works}
    _summed_up(folder.outcomes, len(left_out), out)


def _summed_up(outcomes: list[Outcome], left_out: int, out: Path) -> None:
    """Say how many were graded; fail if none was."""
    graded = [one for one in outcomes if not one.record.result.refused]
    kept = sum(one.was_kept for one in graded)
    left_out += len(outcomes) - len(graded)
    say(f"{len(graded)} graded ({kept} of them before), {left_out} not: see {out}")
    if not graded:
        raise SystemExit(1)


def _strange(outcomes: list[Outcome]) -> list[str]:
    """Return a line on those who worked in a notebook that was not made for them."""
    from p2pkit.classroom.grading.grader import OTHERWISE

    graded = [one for one in outcomes if not one.record.result.refused]
    names = [
        one.submission.name
        for one in graded
        if any(note.startswith(OTHERWISE) for note in one.record.result.notes)
    ]
    if not names:
        return []
    return [
        f"{len(names)} of {len(graded)} open their lab otherwise than released for "
        f"their student: {_named(names)}. If it is most of them, check the secret, and "
        "that --roster was used; else they may have worked in another's notebook"
    ]


def _against(students: list[str], found: list[Submission]) -> list[str]:
    """Return a line on each lab that somebody of a roster did not hand in.

    And one on those who handed in, and are not on the roster: most likely the name of
    a file or folder is not quite their id.
    """
    lines = []
    for slug in sorted({one.slug for one in found}):
        there = {one.student for one in found if one.slug == slug}
        missing = [one for one in students if one not in there]
        if missing:
            lines.append(f"{slug}: nothing from {_named(missing)}")
    others = [one.name for one in found if one.student not in set(students)]
    if others:
        lines.append(f"not on the roster: {_named(others)}")
    return lines


def _named(names: list[str]) -> str:
    """Return names in a line, as many as can be read."""
    shown = ", ".join(names[:MOST_NAMES])
    more = len(names) - MOST_NAMES
    return f"{shown} and {more} more" if more > 0 else shown


def _require_means(policy: Policy) -> None:
    """Refuse a policy that lacks what it takes: a secret, or walls."""
    from p2pkit.classroom.labs.lab import require_secret
    from p2pkit.classroom.sandbox.sandbox import require_walls, why_no_sandbox

    if policy.personal:
        require_secret(policy.secret)
    require_walls(policy.trust)
    if not policy.trust and (why := why_no_sandbox()):
        fail(why)


def _caveats(policy: Policy) -> list[str]:
    """Return what all grades of a batch suffer from, in a line each."""
    from p2pkit.classroom.labs.lab import SECRET_VARIABLE

    lines = []
    if not policy.secret:
        lines.append(
            "no course secret: anybody can compute the seeds of hidden cases; give one "
            f"by --secret-file or in {SECRET_VARIABLE}"
        )
    if policy.trust:
        lines.append("graded on trust: student code ran without walls")
    return lines


def _grade_all(batch: Batch, total: int, folder: GradesFolder) -> None:
    """Grade a batch; tell of each submission as soon as it is done."""
    with _progress("grading", total) as shown:
        try:
            for one in batch.run(lambda _: None):
                folder.add(one)
                shown(one.submission.name)
                sys.stderr.write(f"{_line(one)}\n")  # rich puts it above the bar
        except KeyboardInterrupt:
            done = f"interrupted, {len(folder.outcomes)} of {total} graded"
            warn(f"{done}; the same command goes on from there")
            raise


def _line(one: Outcome) -> str:
    result = one.record.result
    if result.refused:
        return f"{one.submission.name}: not graded"
    when = "before" if one.was_kept else f"in {one.seconds:.0f} s"
    points = f"{result.earned:g} of {result.points:g} points"
    return f"{one.submission.name}: {points}, graded {when}"


def _shown(path: Path) -> str:
    """Return a path that does no harm in a terminal, whatever its name is."""
    text = os.fspath(path).encode("utf-8", "replace").decode()
    return "".join(one if one.isprintable() else "?" for one in text)
