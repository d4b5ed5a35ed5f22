"""`p2pkit labs`: write, verify and release labs, and compare submissions."""

from collections.abc import Sequence
from pathlib import Path
from textwrap import indent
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
    prepare_output,
    progress,
    secret_of,
    settings_of,
)
from p2pkit.cli.guard import fail, guarded, say, warn

if TYPE_CHECKING:
    from p2pkit.classroom.lab_files import Course

labs = typer.Typer(
    name="labs",
    help="Write, verify and release labs, and compare submissions.",
    no_args_is_help=True,
)
Labs = Annotated[
    list[str] | None,
    typer.Argument(metavar="[LAB]...", help="Such as lab1_gossip. Default: all."),
]


@labs.command("list")
@guarded
def list_labs(course: CourseFolder = None, settings_file: SettingsFile = None) -> None:
    """List the labs of a course, with their points and number of checks."""
    from p2pkit.classroom.cli.lab import COPY_FOLDER
    from p2pkit.classroom.lab_files import Course, summaries

    folder = settings_of(settings_file, course=course).course
    if (source := Course(folder)).slugs:
        listed = summaries.of_sources(source)
    elif course is not None:
        listed = summaries.of_handouts(folder)
    else:  # a student's folder, which holds no sources
        listed = (
            summaries.of_handouts(folder)
            or summaries.of_handouts(Path())
            or summaries.of_handouts(Path(COPY_FOLDER, "labs"))
            or summaries.of_package()
        )
    if not listed:
        fail(f"{folder} has no labs: name the folder that holds them with --course")
    for lab in listed:
        parts = f"{lab.points:4g} points, {lab.checks:2} checks"
        if lab.written_points:
            parts += f" and {lab.written_points:g} points for written answers"
        say(f"{lab.slug:24} {parts}: {lab.title}")


@labs.command()
@guarded
def new(
    name: Annotated[str, typer.Argument(help="Such as tides or lab14_tides.")],
    course: CourseFolder = None,
    settings_file: SettingsFile = None,
) -> None:
    """Write a small working lab to start from: a notebook, messages and a check."""
    from p2pkit.classroom.lab_files import Course
    from p2pkit.classroom.lab_files.new import new_lab

    course = settings_of(settings_file, course=course).course
    folder = new_lab(Course(course), name)
    say(f"wrote {folder}")
    command = f"p2pkit labs verify {folder.name} --course {course} --no-mutants"
    say(f"edit it, then run: {command}")


@labs.command()
@guarded
def release(
    slugs: Labs = None,
    course: CourseFolder = None,
    settings_file: SettingsFile = None,
    student: Annotated[
        str | None, typer.Option(metavar="ID", help="Release for this student only.")
    ] = None,
    roster: RosterFile = None,
    into: Annotated[
        Path | None,
        path_option("--into", "FOLDER", "Output folder. Default: the course folder."),
    ] = None,
    archive: Annotated[
        Path | None,
        path_option("--zip", "FILE", "Also write one zip file for the platform."),
    ] = None,
    column: Column = "",
    secret_file: SecretFile = None,
) -> None:
    """Write the notebooks for students: stubs and visible checks, no solutions.

    With a roster, each student gets a folder of personal notebooks, whose parameters
    derive from the course secret. Without one, the notebooks are generic.
    """
    from p2pkit.classroom.lab_files import Course
    from p2pkit.classroom.lab_files import release as write_released
    from p2pkit.classroom.lab_files.verify import require_unsolved
    from p2pkit.classroom.labs.lab import require_secret
    from p2pkit.core.value_text import counted

    if student is not None and roster is not None:
        fail("pass --student or --roster, not both")
    settings = settings_of(
        settings_file,
        course=course,
        roster=roster,
        column=column,
        secret_file=secret_file,
    )
    target = into or settings.course
    secret = secret_of(settings.secret_file)
    is_class = student is None and (roster or (settings.personal and settings.roster))
    if student or is_class:
        require_secret(secret)
    if not is_class:
        if archive or (settings.personal and not student):
            how = "pass --roster FILE, or set roster and personal = true in course.toml"
            fail(f"personal notebooks and --zip need the class: {how}")
        sources = Course(settings.course)
        chosen = slugs or sources.require_labs()
        require_unsolved(sources, chosen)
        _report_cuts(sources, chosen)
        paths = write_released(sources, target, student or "", secret, chosen)
        say(f"{counted(len(paths), 'lab')} in {target}")
        return
    _release_to_class(Classroom(settings), slugs, target, secret, archive)


def _release_to_class(
    group: Classroom,
    slugs: Sequence[str] | None,
    target: Path,
    secret: str,
    archive: Path | None,
) -> None:
    """Write each student's notebooks, and an `archive` for the first lab's platform."""
    from p2pkit.classroom.grading.reports.exports import handout_zip
    from p2pkit.classroom.grading.reports.moodle_folders import handout_folders
    from p2pkit.classroom.lab_files.release import release_to_all
    from p2pkit.classroom.lab_files.verify import require_unsolved
    from p2pkit.core.value_text import counted
    from p2pkit.runtime.files import save_file

    assert group.roster is not None
    for line in group.notes:
        warn(line)
    chosen = slugs or group.slugs
    for slug in chosen if len(chosen) > 1 else ():
        if slug in group.sheets and group.sheets[slug].is_anonymous:
            fail(f"the students of {slug} have anonymous ids: release it by itself")
    sheet = group.sheets.get(chosen[0], group.roster)
    students = sheet.ids if sheet.is_anonymous else group.roster.ids
    require_unsolved(group.course, chosen)
    _report_cuts(group.course, chosen)
    with progress("releasing", len(students)) as advance:
        for recipient in release_to_all(group.course, target, students, secret, chosen):
            advance(recipient)
    say(f"{counted(len(students), 'student')} in {target}")
    if archive is None:
        return
    attempts = group.ledger.attempts.values() if group.ledger else ()
    folders = handout_folders(sheet, chosen[0], group.settings.group_ids, attempts)
    save_file(archive, handout_zip(target, chosen, folders))
    say(f"wrote {archive}")
    if left_out := sorted(set(sheet.ids).difference(*folders.values())):
        warn(
            f"{archive} has nothing for {', '.join(left_out)}, who have no single "
            f"group in Moodle: give them one, or their notebooks from {target}"
        )


def _report_cuts(course: Course, slugs: Sequence[str], effect: str = "") -> None:
    """Say how each source differs from its package, in case that is an accident."""
    from p2pkit.classroom.lab_files.cutting import changes, stale_texts

    for slug in slugs:
        if cuts := changes(course, slug):
            total = course.lab(slug).points + sum(course.written(slug).values())
            say(f"{slug} is cut to {total:g} points: {'; '.join(cuts)}{effect}")
        for line in stale_texts(course, slug):
            warn(f"{slug}: {line}")


@labs.command()
@guarded
def similar(
    submissions: Annotated[
        list[Path], typer.Argument(help="The downloads or folders that you grade.")
    ],
    course: CourseFolder = None,
    settings_file: SettingsFile = None,
    out: OutFolder = None,
    roster: RosterFile = None,
    column: Column = "",
    names: NamesFile = None,
    threshold: Annotated[
        float, typer.Option(min=0, max=1, help="Smallest shared fraction to report.")
    ] = 0.6,
) -> None:
    """Show pairs of submissions that share code side by side; runs none of it."""
    from p2pkit.classroom.grading.reports.comparison import compare
    from p2pkit.classroom.lab_files import released
    from p2pkit.core.value_text import counted
    from p2pkit.runtime.files import save_file

    settings = settings_of(
        settings_file, course=course, out=out, roster=roster, column=column, names=names
    )
    group = Classroom(settings)
    collection = group.collection()
    prepare_output(settings.out)
    works = collection.latest(submissions, settings)
    for slug in group.slugs:
        if of_lab := [work for work in works if work.slug == slug]:
            handout = released(group.course.source(slug))
            pairs, page = compare(of_lab, handout, threshold, collection.remarks)
            path = settings.out / "similarity" / f"{slug}.html"
            save_file(path, page.encode())
            for pair in pairs:
                say(f"{slug}: {pair.one} and {pair.other} share {pair.share:.0%}")
            say(f"{slug}: {counted(len(pairs), 'similar pair')}: see {path}")
    for remark in collection.remarks:
        warn(format_remark(remark))
    if not works:
        fail("found no submissions to compare")


@labs.command()
@guarded
def verify(
    slugs: Labs = None,
    course: CourseFolder = None,
    settings_file: SettingsFile = None,
    jobs: Annotated[
        int, typer.Option(min=1, max=64, help="Trials run in parallel.")
    ] = 1,
    students: Annotated[
        int,
        typer.Option(
            min=0,
            max=10_000,
            help="Extra students to try the solution with; if any, wrong answers are "
            "also tried with the lowest and the highest parameters, and their code "
            "must earn the same points.",
        ),
    ] = 0,
    mutants: Annotated[
        bool, typer.Option(help="Also test mutants of the solution.")
    ] = True,
) -> None:
    """Test that the checks of labs give the right points.

    The solution must earn everything, the stub nothing, and each wrong answer must lose
    exactly the points that its file lists. Each mutant, the solution with one small
    change, must lose points or be listed in the lab's equivalent.toml.
    """
    from p2pkit.classroom.lab_files import Course
    from p2pkit.classroom.lab_files.cutting import require_complete
    from p2pkit.classroom.lab_files.verify import trials_of, valid_cases
    from p2pkit.classroom.lab_files.verify import verify as proofs_of
    from p2pkit.classroom.labs.lab import as_lab_error

    sources = Course(settings_of(settings_file, course=course).course)
    chosen = slugs or sources.require_labs()
    for slug in chosen:
        # Once, not in each trial
        with as_lab_error(f"cannot read the source of {slug}"):
            valid_cases(sources.source(slug), sources.lab(slug))
            require_complete(sources, slug)
    _report_cuts(sources, chosen, "; so its wrong answers and mutants are not tried")
    trials = trials_of(sources, chosen, students, mutants=mutants)
    wrong = 0
    explained: set[tuple[str, str, str]] = set()  # once, not for each student
    for proof in proofs_of(trials, jobs):
        result = proof.summary or f"{sum(proof.points.values()):g} points"
        say(f"{'FAIL' if proof.problems else 'ok  '} {proof.trial}: {result}")
        for note in proof._notes:
            say(f"      note: {note}")
        for problem in proof.problems:
            first_line = problem.partition("\n")[0]
            key = proof.trial.slug, proof.trial.what, first_line
            say(indent(first_line if key in explained else problem, "      "))
            explained.add(key)
        wrong += bool(proof.problems)
    if wrong:
        fail(f"{wrong} of {len(trials)} trials failed")
    say(f"all {len(trials)} trials passed")
