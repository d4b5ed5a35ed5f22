"""Grade one submission: restore it, load it into the sandbox, and run every check."""

import gc
import os
import re
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from hashlib import sha256
from importlib import import_module
from pathlib import Path
from typing import Any

import msgspec
from msgspec import structs

from p2pkit.classroom.cells.loading import CellChooser, Code, Within, skipped_note
from p2pkit.classroom.cells.slicing import imported
from p2pkit.classroom.grading import notebooks
from p2pkit.classroom.grading.notebooks import Submission, Unreadable
from p2pkit.classroom.grading.result_facts import (
    CheckFailed,
    Fact,
    NeedsPersonal,
    NewerPython,
    WrongTicket,
)
from p2pkit.classroom.grading.results import CaseResult, CellNote, CheckResult, Result
from p2pkit.classroom.grading.running.restoring import Restored, restored
from p2pkit.classroom.grading.version_errors import NEWEST_MINOR, newer_errors
from p2pkit.classroom.grading.written import blank_answers
from p2pkit.classroom.lab_files.release import (
    Course,
    HiddenCase,
    mark_of,
    marked,
    released,
)
from p2pkit.classroom.lab_files.verify import (
    valid_cases,
)
from p2pkit.classroom.labs.check import NOT_UNDERSTOOD, Case, Check, earned
from p2pkit.classroom.labs.lab import (
    GENERIC_TICKET,
    Lab,
    hidden_ticket_of,
    origin_of,
    slugs,
    ticket_of,
)
from p2pkit.classroom.labs.modules import LABS_PACKAGE
from p2pkit.classroom.labs.own_labs import (
    examine_case,
    is_machine_failure,
)
from p2pkit.classroom.sandbox.child import Cell
from p2pkit.classroom.sandbox.isolation import (
    SHARED_LIMITS,
    TRIAL_LIMITS,
    Allowance,
    Limits,
)
from p2pkit.classroom.sandbox.sandbox import (
    Sandbox,
    SandboxSubject,
    decode_value,
)
from p2pkit.classroom.sandbox.wire import CellReport
from p2pkit.core import LabError
from p2pkit.harness import StudentError, Verdict

WRONG_TICKET = "this notebook was released for another student, or with another secret"


class Policy(msgspec.Struct, frozen=True):
    """The grading policy of a course."""

    secret: str = ""  # seeds the hidden cases and the personal parameters
    # Whether each student got a personal notebook; if not, all use the parameters of
    # the generic one
    personal: bool = False
    # Whether to run student code without the sandbox
    trust: bool = False
    limits: Limits = Limits()  # resource limits of each process
    # Limits of the process that test-runs all cells, and of one that holds all nodes of
    # a visible case
    trial: Limits = TRIAL_LIMITS
    together: Limits = SHARED_LIMITS
    allowance: Allowance = Allowance()  # resource budget of each case


class Grader:
    """Grades submissions of one lab.

    `course`: holds the lab's source. `slug`: the lab. `policy`: the grading policy.
    `only`: the checks to run; all by default.
    """

    def __init__(
        self, course: Course, slug: str, policy: Policy, only: Sequence[str] = ()
    ) -> None:
        self.policy = policy
        self.only = tuple(only)
        self.lab: Lab = course.lab(slug)
        self.source = course.source(slug)
        self.hidden: dict[str, list[HiddenCase]] = valid_cases(self.source, self.lab)

    def grade(self, submission: Submission, data: bytes) -> Result:
        """Return the result of a submission whose file holds `data`.

        `submission`: identifies the student. `data`: the content of its file.
        """
        try:
            holder = self.ticket_holder(submission, data)
            left = self.restore(holder, data)
        except LabError as error:
            facts = [NeedsPersonal()] if isinstance(error, PersonalNotebook) else []
            return refused_result(submission, data, str(error), self.lab.points, *facts)
        policy = self.policy
        preload = imported(cell.source for cell in left.code.cells)
        preload.append(f"{LABS_PACKAGE}.{self.lab.slug}")
        closed = self.lab.all_closed
        trust = policy.trust
        with Sandbox(preload, policy.limits, closed=closed, trust=trust) as sandbox:
            cells, cell_notes = dry_run(sandbox, left.code.cells, policy.trial)
            sandbox.load(cells)
            examiner = Examiner(
                self.lab,
                self.hidden,
                self.tickets(holder),
                sandbox,
                structs.replace(left.code, cells=cells),
                policy,
            )
            wanted = [
                check for check in self.lab if not self.only or check.id in self.only
            ]
            checks = [examiner.check(check) for check in wanted]
            notices = dict(sandbox.notices)
        total = round(sum(check.earned for check in checks), 2)
        notes = list(left.notes)
        for check, outcome in zip(wanted, checks, strict=True):
            if outcome.earned < outcome.points and not outcome.is_skipped:
                notes += filter(None, [skipped_note(left.code, check)])
        if sandbox.trust:
            notes.append("graded with --trust: its code ran without the sandbox")
        for message, count in notices.items():
            notes.append(f"{message} ({count:,} times)" if count > 1 else message)
        submitted = notebooks.notebook(data)
        result = Result(
            student=submission.student,
            lab=submission.slug,
            content=notebooks.digest(data),
            points=sum(check.points for check in checks),
            earned=total,
            checks=tuple(checks),
            cells=tuple(cell_notes),
            blank=blank_answers(submitted.cells, self.source),
        )
        note, newer = _on_newer_python(submitted, data, result)
        return structs.replace(
            result,
            notes=(*notes, note) if newer else tuple(notes),
            facts=(*left.facts, *map(CheckFailed, examiner.failed), *newer),
        )

    def ticket_holder(self, submission: Submission, data: bytes) -> str:
        """Return whose parameters apply: a team may use any member's notebook."""
        authors = submission.team or (submission.student,)
        opened, _ = parse_open_call(notebooks.notebook(data))
        return opened if opened in (*authors, *submission.aliases) else authors[0]

    def restore(self, student: str, data: bytes) -> Restored:
        """Return a submission with the given cells restored, ready for checking.

        Raises `Unreadable` if it is not a notebook of this lab, or is a personal one
        that the policy does not expect.
        """
        submitted = notebooks.notebook(data)
        if self.policy.personal:
            handout = released(self.source, student, self.policy.secret)
        else:
            require_generic(submitted)
            handout = released(self.source)
        left = restored(submitted, handout, self.lab.slug)
        named, ticket = parse_open_call(submitted)
        if ticket != self.tickets(student).visible:
            note = f"{WRONG_TICKET} (it names {named or 'no student'})"
            left.notes.insert(0, f"{note}, so answers taken from its runs may be wrong")
            left.facts.append(WrongTicket())
        if not notebooks.is_unicode(data):
            left.notes.append("the file is not UTF-8, and is read as Windows-1252")
        return left

    def tickets(self, student: str) -> Tickets:
        """Return the tickets that determine a student's parameters and hidden cases."""
        secret = self.policy.secret
        visible = ticket_of(student, secret) if self.policy.personal else GENERIC_TICKET
        return Tickets(visible, hidden_ticket_of(secret))


def _on_newer_python(
    notebook: Any, data: bytes, result: Result
) -> tuple[str, list[NewerPython]]:
    """Return a note and the errors in doubt, if it may have run on a newer Python."""
    version = notebook.metadata.get("language_info", {}).get("version")
    if theirs := re.match(r"3\.([0-9]{1,2})\b", str(version)):
        minor = int(theirs[1])
        versions = f"{theirs[0]}, not 3.{sys.version_info.minor}"
        why = f"ran on a newer Python than the grader ({versions})"
        may_be_newer = minor > sys.version_info.minor
    else:
        minor = NEWEST_MINOR
        shown = notebooks.shown_points(data)
        why = "shows more points than the grader gave, and names no Python"
        may_be_newer = any(
            shown.get(check.id, 0) > check.earned for check in result.checks
        )
    cells = [cell.source for cell in notebook.cells if cell.cell_type == "code"]
    lab_names = vars(import_module(f"{LABS_PACKAGE}.{result.lab}"))
    errors = newer_errors(result, cells, minor, lab_names) if may_be_newer else []
    return f"this notebook {why}, so right code may have failed", errors


def refused_result(
    submission: Submission, data: bytes, why: str, points: float = 0.0, *facts: Fact
) -> Result:
    """Return the result of a file that cannot be graded."""
    content = notebooks.digest(data)
    student = submission.student
    return Result(student, submission.slug, content, points, refused=why, facts=facts)


MAX_TOTAL_S = 900.0
"""Total time that a submission may compute or sleep; a correct one takes a tenth."""

MIN_CASE_S = 20.0
"""Minimum time limit of each case, however long the others took."""


class Tickets(msgspec.Struct, frozen=True):
    """The ticket of a student's parameters, and that of the course's hidden cases."""

    visible: str
    hidden: str


class Examiner:
    """Runs the checks of one submission.

    `lab`: the lab. `hidden`: the hidden cases of each check. `tickets`: the student's.
    `sandbox`: where the submission's cells are loaded. `code`: those cells. `policy`:
    has the limits of a process that holds all nodes of a visible case, and the budget
    of each case, which shrinks if earlier ones were slow; see `MAX_TOTAL_S`.
    """

    def __init__(
        self,
        lab: Lab,
        hidden: Mapping[str, Sequence[HiddenCase]],
        tickets: Tickets,
        sandbox: Sandbox,
        code: Code,
        policy: Policy,
    ) -> None:
        self.lab = lab
        self.hidden = hidden
        self.tickets = tickets
        self.sandbox = sandbox
        self.allowance = policy.allowance
        self.code = code
        self.together = policy.together
        self.structs = structs_of(lab)
        self._cells = CellChooser(code)
        # By check, the share of its visible case, and that of its weakest
        self._visible: dict[str, float] = {}
        self._graded: dict[str, float] = {}
        self._spent_s = 0.0
        self.failed: list[str] = []  # the checks that raised an error themselves

    def check(self, check: Check) -> CheckResult:
        """Run one check; the checks that precede it in the lab must have run.

        The check sees the cells above its own, as it does in Restart and Run All. If
        that loses points and later cells change what it examines, it is repeated with
        all cells, and the better result counts.
        """
        above = self.code.before.get(check.id)
        result = self._check(check, above)
        if result.earned < check.points and any(
            self._cells.for_name(name, above) != self._cells.for_name(name, None)
            for name in check.names
            if name not in check.answers
        ):
            result = max(
                result, self._check(check, None), key=lambda outcome: outcome.earned
            )
        self._visible[check.id] = result.cases[0].verdict.share
        self._graded[check.id] = min(case.verdict.share for case in result.cases)
        return result

    def _check(self, check: Check, within: Within) -> CheckResult:
        """Run all cases of a check, using only the cells in `within`.

        The weakest case counts. So if there is a hidden case, whose nodes each have a
        process, the visible case may run in one process, as fast as in a notebook:
        forging its result cannot raise the grade. Hidden cases are skipped if the
        visible one earns nothing. That one runs if it does in the notebook, but earns
        nothing if a prerequisite has lost all points in a hidden case.
        """
        hidden = self.hidden.get(check.id, ())
        ticket = self.tickets.visible
        at_once = bool(hidden) and check.kind != "sockets"
        cases = [self._examine(check, self.lab.case(check.id, ticket), within, at_once)]
        if cases[0].verdict.share > 0:
            if skipped := self.lab._skipped(check, self._graded, 0):
                cases.append(CaseResult(True, 0, {}, skipped))
            for hidden_case in () if skipped else hidden:
                case = self.lab.case(
                    check.id, ticket, self.tickets.hidden, hidden_case.given
                )
                cases.append(self._examine(check, case, within, False))
        points = earned(check.points, *(case.verdict for case in cases))
        return CheckResult(
            check.id, check.sentence, check.group, check.points, points, tuple(cases)
        )

    def _examine(
        self, check: Check, case: Case, within: Within, at_once: bool
    ) -> CaseResult:
        self.sandbox.open_account(self._next_allowance())
        self.sandbox._parameters_ticket = case._parameters_ticket
        judge = self._judge_in_process if at_once else self._judge_isolated
        skipped = self.lab._skipped(check, self._visible, case.seed)
        verdict = skipped or judge(check, case, within)
        account = self.sandbox.account
        self._spent_s += account.time_s
        gc.collect()  # runs have reference cycles, and hold a process per node
        if check.kind == "sockets":
            # Real timing varies, but the same grade must give the same output bytes.
            verdict = structs.replace(verdict, events=(), pictures=())
            account.calls = 0
        return CaseResult(
            case.hidden,
            case.seed,
            dict(case.given),
            verdict,
            account.calls,
            account.children,
        )

    def _next_allowance(self) -> Allowance:
        """Return the budget of the next case: half of the remaining time.

        Code that sleeps thus uses up some, but never all, of the later cases' time.
        """
        half_s = max(MIN_CASE_S, (MAX_TOTAL_S - self._spent_s) / 2)
        time_s = min(self.allowance.time_s, half_s)
        return structs.replace(self.allowance, time_s=time_s)

    def _judge_in_process(self, check: Check, case: Case, within: Within) -> Verdict:
        """Run a case in one process; only safe if a hidden case confirms it."""
        reply_s = min(self.together.reply_s, self.sandbox.account.allowance.time_s)
        limits = structs.replace(self.together, reply_s=reply_s)
        behind = sorted(self._cells.for_check(check, within))
        remote = self.sandbox.child(behind, limits, knows_checks=True)
        module = f"{LABS_PACKAGE}.{self.lab.slug}"
        try:
            answer = remote.ask(0.0, "judge", module, check.id, case)
            data = decode_value(answer.value, ()) if answer.raised is None else None
        except StudentError as error:
            return Verdict(seed=case.seed, stopped=str(error))
        finally:
            remote.close()
        if answer.raised is not None:
            # It cannot run in one process.
            return self._judge_isolated(check, case, within)
        return decode_verdict(data, case.seed)

    def _judge_isolated(self, check: Check, case: Case, within: Within) -> Verdict:
        subject = SandboxSubject(
            self.sandbox,
            self.structs,
            lambda name: self._cells.for_name(name, within),
            TRIAL_LIMITS,
            self._cells.for_answers(check),
        )
        is_repeated = False

        def load(case: Case) -> SandboxSubject:
            nonlocal is_repeated
            if is_repeated:  # the code must not remember the case
                subject.close()
                self.sandbox.hosts.retire_all()
                self._spent_s += self.sandbox.account.time_s
                self.sandbox.open_account(self._next_allowance())
            is_repeated = True
            self.sandbox._parameters_ticket = case._parameters_ticket
            return subject

        try:
            verdict = examine_case(check, case, load)
        except Exception as error:  # a check tripped over an answer
            text = f"{type(error).__name__}: {error}"[:200]
            if is_machine_failure(error):
                raise OSError(text) from error  # the machine must not cost points
            file, line = origin_of(error)
            place = f"{Path(file).name}, line {line}"
            is_missing_answer = subject.has_returned_none and "NoneType" in text
            what = "got None from your code" if is_missing_answer else "itself failed"
            self.sandbox.add_notice(f"check {check.id} {what}: {text} ({place})")
            if not is_missing_answer and check.id not in self.failed:
                self.failed.append(check.id)
            return Verdict(seed=case.seed, stopped=NOT_UNDERSTOOD)
        finally:
            subject.close()
        return verdict


def decode_verdict(data: Any, seed: int) -> Verdict:
    """Decode and validate a verdict that came out of the sandbox."""
    try:
        verdict = msgspec.json.decode(data, type=Verdict)
    except msgspec.MsgspecError, TypeError, ValueError:
        verdict = None
    if verdict is None or not all(
        0 <= finding.share <= 1 and 0 <= finding.weight <= 1000
        for finding in verdict.findings
    ):
        return Verdict(seed=seed, stopped="the sandbox returned an invalid verdict")
    return verdict


def structs_of(lab: Lab) -> tuple[type, ...]:
    """Return the struct classes of a lab, which answers may contain."""
    module = import_module(f"{LABS_PACKAGE}.{lab.slug}")
    kinds = [member for member in vars(module).values() if isinstance(member, type)]
    return tuple(kind for kind in kinds if issubclass(kind, msgspec.Struct))


# A digest of the p2pkit code that grades depend on.
#
# Results are cached and reused as long as none of their inputs change. To be safe, all
# code counts except what is known not to affect grades.

ROOT = Path(__file__).parents[3]
"""The folder of the package."""

LABS = LABS_PACKAGE.partition(".")[2].replace(".", os.sep)
"""Path of the labs within the package; each lab is a folder or a file."""

UNGRADED_PACKAGES = ("cli", "view")
"""Packages that affect no grade: commands and drawings."""


def digest(slug: str) -> bytes:
    """Return the digest of all code that grades a lab."""
    return sha256(SHARED_DIGEST + lab_digest(slug)).digest()


def lab_digest(slug: str, root: Path = ROOT) -> bytes:
    """Return the digest of one lab's own code: its messages and checks."""
    lab = os.path.join(root, LABS, slug)
    module = [f"{lab}.py"] if os.path.isfile(f"{lab}.py") else []
    return _digest_files([*module, *_python_files(lab, set())], root)


def shared_digest(root: Path = ROOT) -> bytes:
    """Return the digest of the grading code shared by all labs; takes about 15 ms."""
    names = [*UNGRADED_PACKAGES, *(os.path.join(LABS, slug) for slug in slugs())]
    excluded = {os.path.join(root, name) for name in names}
    return _digest_files(_python_files(str(root), excluded), root)


def _python_files(folder: str, excluded: set[str]) -> Iterator[str]:
    """Yield the Python files under a folder, except the excluded paths."""
    for here, folders, files in os.walk(folder):
        inner = (os.path.join(here, file) for file in sorted(files))
        yield from (
            path
            for path in inner
            if path.endswith(".py") and path.removesuffix(".py") not in excluded
        )
        folders[:] = sorted(
            name for name in folders if os.path.join(here, name) not in excluded
        )


def _digest_files(paths: Iterable[str], root: Path) -> bytes:
    total = sha256()
    for path in paths:
        total.update(path.removeprefix(str(root)).encode())
        with open(path, "rb") as file:
            total.update(sha256(file.read()).digest())
    return total.digest()


# Computed at import, so it describes the code that is loaded even if files change
# during a batch. Forked processes inherit it.
SHARED_DIGEST = shared_digest()

MAX_FATAL_CELLS = 5
"""Maximum cells that may crash or hang; each forces a rerun of the others."""

PRINTED_CHARS = 400
"""Maximum characters of a cell's output that the report shows."""


def dry_run(
    sandbox: Sandbox, cells: Sequence[Cell], limits: Limits = TRIAL_LIMITS
) -> tuple[list[Cell], list[CellNote]]:
    """Test-run the cells in order; return those that nodes should run, and notes.

    A cell that raises an error breaks only its dependents, as in a notebook. One that
    kills its process or hangs is removed, and the others are run again.
    """
    left = list(cells)
    fatal = list[CellNote]()
    reports = list[CellReport]()
    kept: list[Cell] = []
    while left:
        kept, reports, culprit, how = _run_cells(sandbox, left, limits)
        if culprit is None:
            break
        place = left.index(culprit)
        left.remove(culprit)
        fatal.append(CellNote(culprit.number, culprit.title, f"its process {how}"))
        if len(fatal) >= MAX_FATAL_CELLS:
            why = "it was not run: too many cells before it ended their process"
            fatal += [CellNote(cell.number, cell.title, why) for cell in left[place:]]
            kept = [cell for cell in kept if cell in left[:place]]
            break
    else:
        kept = []
        reports = []
    titles = {cell.number: cell.title for cell in cells}
    notes = [
        _note(report, titles.get(report.cell, f"cell {report.cell}"))
        for report in reports
    ]
    shown = [note for note in [*notes, *fatal] if note.problem or note.printed]
    return kept, sorted(shown, key=lambda note: note.cell)


def _run_cells(
    sandbox: Sandbox, cells: Sequence[Cell], limits: Limits
) -> tuple[list[Cell], list[CellReport], Cell | None, str]:
    """Run cells once; return those that compile, reports, the fatal cell, and why.

    Each cell has two reports: one from compiling, before any cell runs, and one from
    running, if it compiles. So a cell cannot forge the compile reports.
    """
    child = sandbox.trial(cells, limits)
    reports = child.reports(len(cells))
    pairs = zip(cells, reports, strict=False)
    kept = [cell for cell, report in pairs if report.raised is None]
    bad = [report for report in reports if report.raised is not None]
    rest = cells[len(reports) :]
    if not rest:
        ran = child.reports(len(kept))
        rest = kept[len(ran) :]
        reports = bad + ran
    how = child.end("" if child.has_exited else "did not come to an end")
    return kept, reports, rest[0] if rest else None, how


def _note(report: CellReport, title: str) -> CellNote:
    raised = report.raised
    problem, lines = (raised.text, raised.lines) if raised else ("", "")
    printed = report.printed[:PRINTED_CHARS]
    if report.printed_chars > len(printed):
        printed += f" ... ({report.printed_chars:,} characters in all)"
    return CellNote(report.cell, title, problem, lines, printed)


# The cell that opens a lab names the student it was released for. Students can edit it,
# so it identifies no one; it reveals a wrong secret or a borrowed notebook.

OPEN_CALL = re.compile(
    r'\.open\(globals\(\),\s*student="([\w .@\'+-]{0,64})",\s*ticket="(\w{1,64})"\)'
)

USE_PERSONAL = "grade it with --personal and the secret of its release"


class PersonalNotebook(Unreadable):
    """A notebook is personal, and the policy expects the generic one."""


def parse_open_call(notebook: Any) -> tuple[str, str]:
    """Return the student and the ticket that a notebook opens its lab with.

    Returns those of the generic notebook if no opening call is found.
    """
    cells = [cell for cell in notebook.cells if cell.cell_type == "code"]
    for cell in sorted(cells, key=lambda cell: mark_of(cell) is None):
        if match := OPEN_CALL.search(cell.source):
            return match[1], match[2]
    return "", GENERIC_TICKET


def require_generic(notebook: Any) -> None:
    """Reject a notebook that was personalized for one student.

    Raises `Unreadable` if it was, because its correct answers would be marked wrong
    under the generic ticket.
    """
    student, ticket = parse_open_call(notebook)
    if ticket != GENERIC_TICKET:
        owner = student or "a student"
        reason = f"it is the personal notebook of {owner}: {USE_PERSONAL}"
        raise PersonalNotebook(reason)


def key_of(
    data: bytes, slug: str, course: Course, policy: Policy, team: Sequence[str] = ()
) -> str:
    """Return a digest of everything that a grade depends on.

    It includes the course's secret, hashed so that it is not revealed.
    """
    source = course.source_path(slug).read_bytes()
    own = _package_digest(slug, course)
    total = sha256()
    for part in (digest(slug) + own, data, msgspec.json.encode([policy, team]), source):
        total.update(sha256(part).digest())
    return total.hexdigest()


def checks_digest(slug: str, course: Course) -> str:
    """Return a digest of what a teacher edits to change the points of a lab."""
    cells = [
        cell.source + repr(mark.points)
        for cell, mark in marked(course.source(slug))
        if cell.cell_type == "code" and mark.is_fixed
    ]
    data = _package_digest(slug, course) + msgspec.json.encode(cells)
    return sha256(data).hexdigest()


def _package_digest(slug: str, course: Course) -> bytes:
    package = course.package(slug)
    if package is None:
        return b""
    return _digest_files(_python_files(str(package), set()), package)
