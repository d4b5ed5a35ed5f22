"""The sections of the teacher's form for one student, and those for the whole lab."""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from p2pkit.classroom.form import fields
from p2pkit.classroom.form.course import CourseFiles, StudentLab
from p2pkit.classroom.form.decisions import LabDecisions
from p2pkit.classroom.form.fields import Editor
from p2pkit.classroom.form.points import REMOVE
from p2pkit.classroom.grading.overrides import EVERY_ATTEMPT, Override
from p2pkit.classroom.grading.written import (
    mark_scheme,
    other_texts,
    question,
    written_answer,
)
from p2pkit.classroom.widgets.output import html_widget
from p2pkit.core import LabError
from p2pkit.core.libraries import load

DATE_FORM = "YYYY-MM-DD or YYYY-MM-DD HH:MM"


class StudentPage:
    """One student's answer to a question, and the decisions on their grade.

    `read` returns their state on disk, and `effect` says how to apply a change.
    """

    def __init__(
        self, read: Callable[[], StudentLab], check: str | None, effect: str
    ) -> None:
        self.editors: list[Editor] = []
        self._read = read
        self._check = check
        self._effect = effect
        self._shown = read()

    def widgets(self) -> list[Any]:
        """Return the sections, and fill `editors`."""
        sections = [self._answer, self._grade, self._extension, self._attempts]
        return [widget for section in sections for widget in fields.or_error(section)]

    def _answer(self) -> list[Any]:
        shown = self._shown
        check = self._check
        if not (check and shown.work and shown.work.is_graded):
            return []
        cells = shown.cells(shown.work.attempt)
        source = shown.files.course.source(shown.slug)
        maximum = shown.files.course.written(shown.slug)[check]
        answer = html_widget(fields.verbatim(written_answer(cells, check, source)))
        scheme = fields.rendered(mark_scheme(source, check) or "The lab has none.")
        points, comment = shown.points(check)
        points_field = fields.field("Points", points, "12em")
        comment_field = fields.field("Comment", comment, "36em", "shown to the student")
        return [
            fields.heading(f"Written answer: {check}, {maximum:g} points"),
            fields.rendered(question(source, check)),
            fields.side_by_side(
                [fields.heading(f"Answer of {shown.student}"), answer],
                [fields.heading("Mark scheme"), scheme],
            ),
            *self._editor(
                [points_field, comment_field],
                stored=lambda now: now.points(check),
                save=lambda now, *values: now.set_points(check, *values),
            ),
            html_widget(
                fields.folded("Code and other cells", other_texts(cells, source))
            ),
        ]

    def _grade(self) -> list[Any]:
        shown = self._shown
        work = shown.work
        ungraded = "No graded work. After a submission, run p2pkit grade and reload."
        summary = ["When last graded:", *work.summary] if work else [ungraded]
        asked = LabDecisions(shown.files, shown.slug).lines_on(shown.student)
        parts = [fields.heading("Grade"), fields.text(summary)]
        if asked:
            parts += [fields.text(["Needs your decision:"]), fields.bullets(asked)]
        parts += self._value("Days late", "late_days", "0 waives the penalty")
        parts += self._value("Final points", "points", "replaces all other points")
        for row in shown.rows():
            if any(f"({row})" in line for line in asked):
                parts += self._override(row)
        return parts

    def _value(self, label: str, column: str, placeholder: str) -> list[Any]:
        field = fields.field(label, self._shown.value(column), "28em", placeholder)
        return self._editor(
            [field],
            stored=lambda now: [now.value(column)],
            save=lambda now, text: now.set_value(column, text),
        )

    def _override(self, row: Override) -> list[Any]:
        """Offer the choices for an override that may be another attempt's."""
        labels = {"": "as it is"}
        if self._shown.attempt:
            labels[self._shown.attempt] = "for the attempt that counts"
        labels |= {EVERY_ATTEMPT: "for every attempt", REMOVE: "removed"}
        choice = fields.dropdown("Override")
        fields.offer(choice, labels, default="")

        def save(now: StudentLab, attempt: str) -> list[str]:
            lines = now.move(row, attempt)
            choice.disabled = True  # the row is another one now
            return lines

        editor = self._editor([choice], stored=lambda _: [], save=save)
        return [fields.text([f"The override ({row}):"]), *editor]

    def _extension(self) -> list[Any]:
        due = self._shown.due()
        editor = self._editor(
            [fields.field("Until", self._shown.extension(), "28em", DATE_FORM)],
            stored=lambda now: [now.extension()],
            save=StudentLab.set_extension,
        )
        rule = "A date means the end of that day; an empty field removes the extension."
        about = (
            [f"The lab is due {due}.", rule] if due else ["The lab has no due date."]
        )
        if granted := self._shown.extension_in_moodle():
            about.append(f"Moodle's extension ends {granted}; the later one counts.")
        return [fields.heading("Extension"), fields.text(about), *editor]

    def _attempts(self) -> list[Any]:
        attempts = self._shown.attempts()
        if not attempts:
            return []
        chosen = self._shown.chosen()
        labels = {"": "as the grader decides"} | {id_: id_ for id_ in attempts}
        default = " and ".join(chosen)
        choice = fields.dropdown("Counts")
        fields.offer(choice, {default: default} | labels, default)
        editor = self._editor([choice], StudentLab.chosen, StudentLab.choose)
        folds = [
            fields.folded(title, self._texts(id_)) for id_, title in attempts.items()
        ]
        return [fields.heading("Attempts"), html_widget("".join(folds)), *editor]

    def _texts(self, attempt: str) -> list[str]:
        """Return all that the student wrote in an attempt, or why it is unreadable."""
        course = self._shown.files.course
        slug = self._shown.slug
        try:
            cells = self._shown.cells(attempt)
        except LabError as error:
            return [f"({error})"]
        source = course.source(slug)
        answers = [
            written_answer(cells, question, source) for question in course.written(slug)
        ]
        return [*answers, *other_texts(cells, source)]

    def _editor(
        self,
        inputs: list[Any],
        stored: Callable[[StudentLab], Iterable[str]],
        save: Callable[..., list[str]],
    ) -> list[Any]:
        editor = Editor(
            inputs,
            stored=lambda: stored(self._now()),
            save=lambda *values: [*save(self._now(), *values), self._effect],
            seen=stored(self._shown),
        )
        self.editors.append(editor)
        return editor.widgets

    def _now(self) -> StudentLab:
        now = self._read()
        if now.attempt != self._shown.attempt:
            reason = "another attempt counts since the last grading: press Reload"
            raise LabError(reason)
        return now


class LabPage:
    """The report's decisions on a lab, with the fields that are no one student's."""

    def __init__(self, read: Callable[[], CourseFiles], slug: str, effect: str) -> None:
        self.editors: list[Editor] = []
        self._files = read
        self._slug = slug
        self._effect = effect
        self._shown = self._read()

    def _read(self) -> LabDecisions:
        return LabDecisions(self._files(), self._slug)

    def widgets(self) -> list[Any]:
        """Return the sections, and fill `editors`."""
        widgets = load("ipywidgets", "notebook")
        asked = self._shown.lines
        parts = [fields.bullets(asked), *fields.or_error(self._unassigned)]
        for reason, effect in self._shown.acceptable().items():
            parts += self._accept_button(reason, effect)
        parts += self._settings()
        title = f"The whole lab (decisions in the report: {len(asked)})"
        return [widgets.Accordion([widgets.VBox(parts)], titles=[title])]

    def _accept_button(self, reason: str, effect: str) -> list[Any]:
        widgets = load("ipywidgets", "notebook")
        label = f'Accept "{reason}": {effect}'
        button = widgets.Button(description=label, layout={"width": "28em"})
        outcome = widgets.VBox()

        def save() -> list[Any]:
            return [fields.text([*self._read().accept(reason), self._effect])]

        button.on_click(lambda _: setattr(outcome, "children", fields.or_error(save)))
        return [button, outcome]

    def _unassigned(self) -> list[Any]:
        parts = []
        for label in self._shown.unassigned():
            parts.append(fields.text([f"Whose work is {label}?"]))
            parts += self._editor(
                "Student ids",
                "one id, or those of a team",
                partial(LabDecisions.owners, label=label),
                partial(LabDecisions.set_owners, label=label),
            )
        return parts

    def _settings(self) -> list[Any]:
        return [
            *self._editor("Due", DATE_FORM, LabDecisions.due, LabDecisions.set_due),
            *self._editor(
                "Pairs",
                "ada ben; cy di, or none",
                LabDecisions.pairs,
                LabDecisions.set_pairs,
            ),
            *self._editor(
                "Gradebook",
                "the worksheet's file",
                LabDecisions.gradebook,
                LabDecisions.set_gradebook,
            ),
        ]

    def _editor(
        self,
        label: str,
        placeholder: str,
        stored: Callable[[LabDecisions], str],
        save: Callable[[LabDecisions, str], list[str]],
    ) -> list[Any]:
        value = stored(self._shown)
        editor = Editor(
            [fields.field(label, value, "28em", placeholder)],
            stored=lambda: [stored(self._read())],
            save=lambda text: [*save(self._read(), text), self._effect],
            seen=[value],
        )
        self.editors.append(editor)
        return editor.widgets
