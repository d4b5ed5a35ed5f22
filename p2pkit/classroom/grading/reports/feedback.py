"""Write a student's feedback page, which explains every point and leaks no hidden data.

The page is one file without scripts or external resources. Everything that came from a
submission is escaped, and pictures are embedded as images.
"""

from collections.abc import Iterable, Iterator, Sequence
from html import escape

from msgspec import structs

from p2pkit.classroom.grading.gradebook import WRITTEN, Grade
from p2pkit.classroom.grading.results import (
    CaseResult,
    CellNote,
    CheckResult,
    Result,
    VisibleRun,
)
from p2pkit.classroom.labs.check import (
    GENERIC_TICKET,
    NOT_TESTED,
    Case,
    Check,
    earned,
    is_untested,
)
from p2pkit.classroom.labs.check_report import (
    HINT_LABEL,
    svg_of,
    text_html,
    verdict_html,
)
from p2pkit.classroom.labs.lab import Lab
from p2pkit.classroom.labs.own_labs import is_own_lab
from p2pkit.harness import Chart, Exchange, Overlay, Picture, Verdict
from p2pkit.harness.scenarios.findings import NO_ERROR

STYLE = """
body { font: 16px/1.5 sans-serif; max-width: 52em; margin: 2em auto; padding: 0 1em }
table { border-collapse: collapse } td, th { border: 1px solid; padding: 2px 8px }
th { text-align: left } td.number { text-align: right } img { max-width: 100% }
pre { white-space: pre-wrap; overflow-wrap: anywhere } h2 { margin-top: 2em }
"""

UNDER_REVIEW = "Not graded: the grade is withheld until the teacher has reviewed it"

# Size limits of a picture; larger ones are omitted, and no check draws them.
MAX_NODES = 400
MAX_LINKS = 4_000
MAX_POINTS = 4_000
MAX_ARROWS = 400

# Maximum pictures per verdict and characters per chart, to bound drawing time.
MAX_PICTURES = 8
MAX_CHARS = 1_000


def feedback_html(
    lab: Lab,
    result: Result,
    visible: VisibleRun | None = None,
    grade: Grade | None = None,
) -> str:
    """Return the page for a result.

    `visible` is how the notebook ran from top to bottom, and `grade` adds lateness and
    the teacher's changes and comments.
    """
    title = f"{lab.slug}: {result.student}"
    body = [f"<p>{escape(lab.title)}</p>", f"<p><b>{escape(_total(result))}</b></p>"]
    if grade is not None:
        body.append("<h2>How this grade came about</h2>" + _list(explanation(grade)))
        if grade.comments:
            body.append("<h2>Comments</h2>" + _list(grade.comments))
    pending = grade.pending if grade else ()
    overridden = grade.overridden if grade else set()
    if result.checks:
        body += _result_html(lab, result, visible, pending, overridden)
    return page_html(title, body)


def withheld_html(result: Result) -> str:
    """Return the page that a student gets while her points are in doubt."""
    return page_html(f"{result.lab}: {result.student}", [f"<p>{UNDER_REVIEW}.</p>"])


def evidence_html(grade: Grade) -> str:
    """Return what the teacher needs to judge a withheld grade, without its points."""
    result = grade.result
    failures = [
        f"Check {check.id}: {failure}"
        for check in result.checks
        if not check.is_skipped
        for failure in check.failures
    ]
    body = [_list([_total(result), *grade.attempts, *result.notes, *failures])]
    body += map(_cell, result.cells)
    return page_html(f"{result.lab}: {result.student}", body)


def page_html(title: str, body: Iterable[str], style: str = "") -> str:
    """Return a whole page."""
    head = (
        '<!DOCTYPE html><html lang="en"><head><meta charset="utf-8">\n'
        f"<title>{escape(title)}</title><style>{STYLE}{style}</style></head><body>"
    )
    return "\n".join([head, f"<h1>{escape(title)}</h1>", *body, "</body></html>\n"])


def retitled(page: str, slug: str, team: Sequence[str]) -> str:
    """Return the page of a team's first member, with all members in its title."""
    title = escape(f"{slug}: {' and '.join(team)}")
    return page.replace(escape(f"{slug}: {team[0]}"), title, count=2)


def explanation(grade: Grade) -> list[str]:
    """Return a student's attempts, each penalty and override, and the outcome."""
    lapsed = [
        f"not applied: the override ({lapse.row}) {lapse.why}" for lapse in grade.lapsed
    ]
    return [*grade.attempts, *_grade_steps(grade), *lapsed, _total(grade.result)]


def summary(grade: Grade, *, checks: bool = True) -> list[str]:
    """Return a grade in a few sentences, for a platform's comment field."""
    steps = [] if grade.doubts else _grade_steps(grade)
    lines = [_total(grade.result), *steps, *grade.comments]
    if checks:
        lines += _lost_points(grade.result.checks)
    return [
        f"{line[:1].upper()}{line[1:]}{'.' * (line[-1] not in '.!?')}" for line in lines
    ]


def _lost_points(checks: Sequence[CheckResult]) -> Iterator[str]:
    """Yield the checks that lost points; a written answer is among a grade's steps."""
    lost = [
        check
        for check in checks
        if check.earned < check.points and check.group != WRITTEN
    ]
    for check in lost:
        if not check.is_skipped:
            why = f" ({'; '.join(check.failures[:3])})" if check.failures else ""
            yield f"Check {check.id}: {check.earned:g} of {check.points:g}{why}"
    if skipped := [check.id for check in lost if check.is_skipped]:
        yield f"not run, since an earlier check failed: {', '.join(skipped)}"


def _total(result: Result) -> str:
    if result.refused and result.doubts and not result.checks:
        # The reason could tell a student how to make a wrong answer pass.
        return UNDER_REVIEW
    if result.refused:
        return f"Not graded: {result.refused}"
    return f"{result.earned:g} of {result.points:g} points"


def _grade_steps(grade: Grade) -> list[str]:
    entry = grade.entry
    lines = [grade.with_zones.get(step, step) for step in grade.steps]
    if (lines or grade.pending or grade.doubts) and not entry.record.result.refused:
        lines.insert(0, f"the checks gave {entry.record.result.earned:g} points")
    if entry.team:
        team = " and ".join(entry.team)
        apart = f"the partners {team} submitted different files, graded separately"
        lines.insert(0, f"joint work of {team}" if grade.is_joint else apart)
    return lines


def _result_html(
    lab: Lab,
    result: Result,
    visible: VisibleRun | None,
    pending: Sequence[str],
    overridden: set[str],
) -> Iterator[str]:
    yield _table(result.checks, pending)
    if result.notes:
        yield "<h2>About your notebook</h2>" + _list(result.notes)
    if result.cells:
        yield "<h2>Output and errors of your cells</h2>"
        yield from map(_cell, result.cells)
    if visible is not None:
        yield "<h2>Your notebook, run from top to bottom</h2>"
        yield from _run_html(visible, len(lab.checks))
    shares = {
        check.id: min(case.verdict.share for case in check.cases)
        for check in result.checks
        if check.cases
    }
    for graded in (check for check in result.checks if check.group != WRITTEN):
        yield f'<h2 id="check-{escape(graded.id)}">Check {escape(graded.id)}</h2>'
        # The lab may have changed since it was graded.
        if not any(check.id == graded.id for check in lab):
            continue
        is_set = graded.id in overridden
        if is_set:
            points = f"<b>{graded.earned:g} of {graded.points:g} points</b>"
            yield f"<p>The teacher set this check to {points}.</p>"
        if graded.is_skipped:
            first = lab._failed_prerequisite(lab[graded.id], shares)
            yield _skipped_html(first, overridden, is_set=is_set)
        elif is_set:
            yield "<details><summary>The replaced automatic result</summary>"
            yield from _cases_html(lab, graded)
            yield "</details>"
        else:
            yield from _cases_html(lab, graded)
            yield from _weakest_html(graded)


def _table(checks: Sequence[CheckResult], pending: Sequence[str]) -> str:
    earned = {check.id: f"{check.earned:g}" for check in checks}
    earned |= dict.fromkeys(pending, "pending")
    link = '<a href="#check-{0}">{0}</a>'
    names = {
        check.id: ("{}" if check.group == WRITTEN else link).format(escape(check.id))
        for check in checks
    }
    rows = [
        f"<tr><td>{names[check.id]}</td>"
        f"<td>{text_html(check.sentence)}</td><td>{escape(check.group)}</td>"
        f'<td class="number">{earned[check.id]}</td>'
        f'<td class="number">{check.points:g}</td></tr>'
        for check in checks
    ]
    head = "<tr><th>check</th><th>requirement</th>"
    head += "<th>category</th><th>earned</th><th>of</th></tr>"
    return f"<table>{head}{''.join(rows)}</table>"


def _skipped_html(first: Check | None, overridden: set[str], *, is_set: bool) -> str:
    # Not the verdict's text, which the student's code could have written.
    cause = f"check {escape(first.id)}" if first else "an earlier check"
    outcome = "Not run" if is_set else "No points"
    what = "earned nothing"
    if first and first.id in overridden:
        what = "failed; the teacher's points for that check apply to it alone"
    return f"<p>{outcome}: this check builds on {cause}, which {what}.</p>"


def _cases_html(lab: Lab, result: CheckResult) -> Iterator[str]:
    check = lab[result.id]
    for case in result.cases:
        if case.hidden and case.verdict.passed:
            yield "<p>Hidden case: passed.</p>"
        elif case.hidden:
            yield _hidden_html(case, _other_settings(lab, check, case))
        else:
            points = round(result.points * case.verdict.share, 2)
            yield verdict_html(check, _limit_pictures(case.verdict), points)


def _weakest_html(result: CheckResult) -> Iterator[str]:
    if len(result.cases) > 1:
        points = earned(result.points, *(case.verdict for case in result.cases))
        yield (
            "<p>The weaker of the visible and the hidden case counts: "
            f"<b>{points:g} of {result.points:g} points</b>.</p>"
        )


def _other_settings(lab: Lab, check: Check, hidden: CaseResult) -> list[str]:
    """Describe the settings in which a hidden case differs from the visible one.

    Only numbers of our own labs are shown: any other value may be a case's data.
    """
    visible = _settings(lab.case(check.id, GENERIC_TICKET))
    # The hidden ticket decides only the seed.
    others = _settings(lab.case(check.id, GENERIC_TICKET, "", hidden.given))
    descriptions = []
    for name, value in others.items():
        usual = visible.get(name)
        if value == usual or name == "seed":
            continue
        text = f"`{name}`"
        if isinstance(value, int | float) and not is_own_lab(check):
            text += f" = {value}" + ("" if usual is None else f" instead of {usual}")
        descriptions.append(text)
    return descriptions


def _settings(case: Case) -> dict[str, object]:
    return {**structs.asdict(case.parameters), **case.given}


def _hidden_html(case: CaseResult, other_settings: Sequence[str]) -> str:
    """Describe which properties failed in a hidden case, without its seed and data.

    No output of the student's code is shown: an error or a return value could leak
    them to a student who resubmits.
    """
    verdict = case.verdict
    parts = [f"<p>Hidden case: {verdict.share:.0%} passed."]
    if other_settings:
        parts.append(
            "These settings differed from the visible case: "
            f"{text_html(', '.join(other_settings))}. If only this case failed, one "
            "possible cause is code that assumes a fixed value for one of them. A new "
            "seed can also change the data, and the order and timing of events.</p>"
        )
    else:
        parts.append("It had the settings of the visible case, and another seed.</p>")
    if verdict.stopped:
        parts.append("<p>Your code raised an error or was stopped in this case.</p>")
    for failure in (finding for finding in verdict.findings if not finding.holds):
        # The hint of an error is a traceback, which could leak the case.
        hint = "" if failure.expected == NO_ERROR else failure.hint
        hint = hint and f"<br><small>{HINT_LABEL}: {text_html(hint)}</small>"
        claim = text_html(failure.claim)
        outcome = f"&#10007; {failure.share:.0%} met"
        if is_untested(failure):
            outcome = f"? {NOT_TESTED}"
        parts.append(f"<p>{outcome}: {claim}{hint}</p>")
    return "\n".join(parts)


def _run_html(run: VisibleRun, check_count: int) -> Iterator[str]:
    yield "<p>This run does not affect your points.</p>"
    if run.stopped:
        yield f"<p>The run did not finish: {escape(run.stopped)}.</p>"
        return
    yield f"<p>Result: {run.summary(check_count)}.</p>"
    checks = [
        f"check {check.id}: {check.earned:g} of {check.points:g} points"
        for check in run.failed_checks
    ]
    errors = [f"code cell {failure.cell}: {failure.why}" for failure in run.failures]
    yield _list([*checks, *errors])


def _cell(note: CellNote) -> str:
    parts = [f"<p><b>{escape(note.title)}</b> {escape(note.problem)}</p>"]
    parts += [
        f"<pre>{escape(text)}</pre>" for text in (note.lines, note.printed) if text
    ]
    return "\n".join(parts)


def _list(items: Iterable[str]) -> str:
    return "<ul>" + "".join(f"<li>{escape(item)}</li>" for item in items) + "</ul>"


def _limit_pictures(verdict: Verdict) -> Verdict:
    few = verdict.pictures[:MAX_PICTURES]
    kept = tuple(
        picture for picture in few if _is_within_limits(picture) and _can_draw(picture)
    )
    return structs.replace(verdict, pictures=kept)


def _is_within_limits(picture: Picture) -> bool:
    match picture:
        case Overlay():
            return len(picture.nodes) <= MAX_NODES and len(picture.links) <= MAX_LINKS
        case Chart():
            words = (
                picture.title,
                picture.x,
                picture.y,
                *(curve.name for curve in picture.curves),
            )
            points = sum(len(curve.points) for curve in picture.curves)
            return points <= MAX_POINTS and sum(map(len, words)) <= MAX_CHARS
        case Exchange():
            return len(picture.arrows) <= MAX_ARROWS


def _can_draw(picture: Picture) -> bool:
    try:
        svg_of(picture)
    except Exception:  # noqa: BLE001  # forged data, which no drawing code foresees
        return False
    return True
