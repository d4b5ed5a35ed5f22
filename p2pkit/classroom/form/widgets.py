"""The teacher's form: the choice of a lab, a question and a student."""

import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from p2pkit.classroom.form import fields
from p2pkit.classroom.form.course import CourseFiles, StudentLab, pending_answers
from p2pkit.classroom.form.page import LabPage, StudentPage
from p2pkit.classroom.grading.settings import FILE
from p2pkit.classroom.widgets.output import column, html_widget
from p2pkit.core import LabError
from p2pkit.core.libraries import load
from p2pkit.runtime.files import user_path
from p2pkit.view.frontends.comms import skip_cell_hooks

UNSAVED = "A field below is not saved. Correct it, or press Reload to discard it."


def grading_form(
    settings: str | Path = FILE,
    *,
    course: str | Path | None = None,
    out: str | Path | None = None,
) -> Any:
    """Return a form for written answers' points, and the decisions on grades.

    A field is saved when you leave it, in the settings or your tables, which keep what
    you wrote there by hand. A change takes effect with the next ``p2pkit grade``.

    Parameters
    ----------
    settings
        The course's settings. The file is created when it is first needed.
    course, out
        The folders that you pass to ``p2pkit grade`` as ``--course`` and ``--out``.

    Returns
    -------
    ipywidgets.VBox
        The form, which a notebook displays.
    """
    passed = {"course": course, "out": out}
    folders = {name: user_path(folder) for name, folder in passed.items() if folder}
    return _Form(user_path(settings), folders).box


class _Form:
    """The choice of a lab, a question and a student, above that student's page."""

    def __init__(self, settings: Path, folders: dict[str, Path]) -> None:
        self._settings = settings.parent.resolve() / settings.name
        self._folders = {name: folder.resolve() for name, folder in folders.items()}
        self._lab = fields.dropdown("Lab")
        self._question = fields.dropdown("Question")
        self._student = fields.dropdown("Student")
        self._notice = html_widget()
        self._page = load("ipywidgets", "notebook").VBox()
        self._editors: list[fields.Editor] = []
        self._previous: tuple[Any, ...] = ()  # the last page, open for a late value
        self._is_selecting = False
        self._pending_button = fields.button("Next pending answer", self._next_pending)
        choices = [self._lab, self._question, self._student]
        buttons = [
            self._pending_button,
            fields.button("Next student", self._next_student),
            fields.button("Reload", self._load),
        ]
        bars = [fields.row(*choices), fields.row(*buttons)]
        self.box = column("grading-form", [*bars, self._notice, self._page])
        self._load()
        for choice in choices:
            choice.observe(self._on_choice, "value")

    def _files(self) -> CourseFiles:
        return CourseFiles(self._settings, **self._folders)

    @contextmanager
    def _selecting(self) -> Iterator[None]:
        """Change the dropdowns without loading a page for each change."""
        self._is_selecting = True
        try:
            yield
        finally:
            self._is_selecting = False

    def _on_choice(self, change: Any) -> None:
        with fields.LOCK:
            if self._is_selecting:
                return
            if self._may_leave():
                self._load()
            else:
                with self._selecting():
                    change.owner.value = change.old

    def _may_leave(self) -> bool:
        """Return whether all that was typed is saved; if not, say so."""
        for editor in self._editors:
            editor.flush()
        is_saved = all(editor.is_saved for editor in self._editors)
        if not is_saved:
            self._notice.value = fields.error(UNSAVED)
        return is_saved

    def _load(self) -> None:
        """Read the files again, and show what is selected."""
        self._notice.value = ""
        for widget in self._previous:
            fields.close(widget)
        self._previous = self._page.children
        for editor in self._editors:
            editor.on_outcome = self._on_late_outcome
        self._editors = []
        with self._selecting():
            self._page.children = fields.or_error(self._pages)
        for editor in self._editors:
            editor.on_outcome = self._on_outcome
        skip_cell_hooks(self._page)

    def _on_outcome(self, problem: str) -> None:
        if not problem and UNSAVED in self._notice.value:
            self._notice.value = ""

    def _on_late_outcome(self, problem: str) -> None:
        if problem:
            self._notice.value = fields.error(f"Go back to the last page. {problem}")

    def _pages(self) -> list[Any]:
        self._offer_choices(self._files())
        slug = self._lab.value
        student = self._student.value
        lab_page = LabPage(self._files, slug, self._effect())
        parts = lab_page.widgets()
        self._editors += lab_page.editors
        if student is None:
            advice = f"set roster in {self._settings}, or run p2pkit grade"
            unknown = f"No student is known in {slug}: {advice}, then reload."
            return [fields.text([unknown]), *parts]
        page = StudentPage(
            lambda: StudentLab(self._files(), slug, student),
            self._question.value,
            self._effect(),
        )
        parts = [*page.widgets(), *parts]
        self._editors += page.editors
        return parts

    def _offer_choices(self, files: CourseFiles) -> None:
        slugs = files.course.slugs
        latest = next((slug for slug in reversed(slugs) if files.works(slug)), slugs[0])
        fields.offer(self._lab, {slug: slug for slug in slugs}, default=latest)
        questions = {name: name for name in files.course.written(self._lab.value)}
        fields.offer(self._question, questions, default=next(iter(questions), None))
        for widget in self._question, self._pending_button:
            widget.layout.display = None if questions else "none"
        names = files.names(self._lab.value)
        labels = {
            id_: f"{id_} ({name})" if name else id_ for id_, name in names.items()
        }
        fields.offer(self._student, labels, default=next(iter(names), None))

    def _next_student(self) -> None:
        if self._student.options:
            self._student.index = (self._student.index + 1) % len(self._student.options)

    def _next_pending(self) -> None:
        """Show the next pending answer to this question, or else to the next one."""
        if not self._may_leave():
            return
        try:
            files = self._files()
            pending = pending_answers(files, self._lab.value)
        except (LabError, OSError) as problem:
            self._notice.value = fields.error(f"{problem}.")
            return
        if not pending:
            done = "No answer of this lab is pending."
            self._notice.value = fields.message([done, self._effect()])
            return
        with self._selecting():
            self._offer_choices(files)  # grading may have added students
            questions = list(files.course.written(self._lab.value))
            shown = self._question.index, self._student.value
            later = [
                answer
                for answer in pending
                if (questions.index(answer[0]), answer[1]) > shown
            ]
            question, student = (later or pending)[0]
            self._question.value = question
            self._student.value = student
        self._load()
        self._notice.value = fields.message(
            [f"Other pending answers: {len(pending) - 1}."]
        )

    def _effect(self) -> str:
        """Say how to apply a change."""
        words = ["p2pkit", "grade"]
        if self._settings.name != FILE.name:
            words += ["--settings", self._settings.name]
        for name, folder in self._folders.items():
            words += [f"--{name}", str(folder)]
        return (
            f"To apply it, run \u201c{shlex.join(words)}\u201d in "
            f"{self._settings.parent} with your usual options, then press Reload."
        )
