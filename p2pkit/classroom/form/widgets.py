"""The widgets of the teacher's form. All text that they show is escaped."""

import shlex
from collections.abc import Callable, Iterable
from html import escape
from pathlib import Path
from typing import Any

from p2pkit.classroom.form.course import CourseFiles, StudentLab
from p2pkit.classroom.grading.review import other_texts, question, written_answer
from p2pkit.classroom.grading.settings import FILE
from p2pkit.classroom.widgets.output import column, html_widget
from p2pkit.core import LabError
from p2pkit.core.libraries import load
from p2pkit.view._comms import skip_cell_hooks

TEXT_STYLE = (
    "white-space:pre-wrap;word-break:normal;overflow-wrap:anywhere;line-height:1.4;"
    "max-height:24em;overflow-y:auto;margin:.3em 0;padding:.5em;"
    "background:var(--jp-layout-color2)"
)


def grading_form(
    settings: str | Path = FILE,
    *,
    course: str | Path | None = None,
    out: str | Path | None = None,
) -> Any:
    """Return a form for written answers' points, extensions and the choice of attempt.

    It edits the table of overrides and the settings, and keeps what you wrote there by
    hand. A change takes effect with the next ``p2pkit grade``.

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
    given = {"course": course, "out": out}
    folders = {name: Path(folder) for name, folder in given.items() if folder}
    return _Form(Path(settings), folders).box


class _Form:
    """The choice of a lab and a student, above that student's page."""

    def __init__(self, settings: Path, folders: dict[str, Path]) -> None:
        self._settings = settings.parent.resolve() / settings.name
        self._folders = {name: folder.resolve() for name, folder in folders.items()}
        widgets = load("ipywidgets", "notebook")
        self._lab = widgets.Dropdown(description="Lab")
        self._student = widgets.Dropdown(description="Student")
        self._page = widgets.VBox()
        self._is_loading = False
        buttons = [_button("Next student", self._next), _button("Reload", self._load)]
        bar = _row(self._lab, self._student, *buttons)
        self.box = column("grading-form", [bar, self._page])
        self._load()
        for choice in self._lab, self._student:
            choice.observe(lambda _: self._load(), "value")

    def _files(self) -> CourseFiles:
        return CourseFiles(self._settings, **self._folders)

    def _load(self) -> None:
        """Read the files again, and show the selected student."""
        if self._is_loading:  # new options change the selection too
            return
        self._is_loading = True
        try:
            self._show(_or_error(self._student_page))
        finally:
            self._is_loading = False

    def _show(self, children: list[Any]) -> None:
        earlier = self._page.children
        self._page.children = children
        skip_cell_hooks(self._page)
        for widget in earlier:
            _close(widget)

    def _student_page(self) -> list[Any]:
        files = self._files()
        slugs = files.course.slugs
        latest = next((slug for slug in reversed(slugs) if files.works(slug)), slugs[0])
        _offer(self._lab, {slug: slug for slug in slugs}, default=latest)
        slug = self._lab.value
        names = files.names(slug)
        labels = {
            id_: f"{id_} ({name})" if name else id_ for id_, name in names.items()
        }
        _offer(self._student, labels, default=next(iter(names), None))
        if not names:
            advice = f"set roster in {self._settings}, or run p2pkit grade"
            return [_text([f"No student is known in {slug}: {advice}, then reload."])]
        student = self._student.value
        page = _Page(lambda: StudentLab(self._files(), slug, student), self._effect())
        return page.widgets()

    def _next(self) -> None:
        if self._student.options:
            self._student.index = (self._student.index + 1) % len(self._student.options)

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


class _Page:
    """The sections for one student; `read` returns their state on disk."""

    def __init__(self, read: Callable[[], StudentLab], effect: str) -> None:
        self._read = read
        self._effect = effect
        self._shown = read()

    def widgets(self) -> list[Any]:
        work = self._shown.work
        ungraded = "No graded work. After a submission, run p2pkit grade and reload."
        summary = ["When last graded:", *work.summary] if work else [ungraded]
        sections = [self._answers, self._extension, self._attempts]
        parts = [widget for section in sections for widget in _or_error(section)]
        return [_text(summary), *parts]

    def _answers(self) -> list[Any]:
        shown = self._shown
        if not (shown.work and shown.work.is_graded):
            return []
        cells = shown.cells(shown.work.attempt)
        source = shown.files.course.source(shown.slug)
        parts = []
        for check, maximum in shown.files.course.written(shown.slug).items():
            parts.append(_heading(f"Written answer: {check}, {maximum:g} points"))
            parts.append(_text([question(source, check)]))
            parts.append(html_widget(_verbatim(written_answer(cells, check))))
            parts += self._points(check)
        others = other_texts(cells, source)
        return [*parts, html_widget(_folded("Code and other cells", others))]

    def _points(self, check: str) -> list[Any]:
        points, comment = self._shown.points(check)
        points_field = _field("Points", points, "12em")
        comment_field = _field("Comment", comment, "36em")
        comment_field.placeholder = "shown to the student"
        return self._editor(
            [points_field, comment_field],
            "Save points",
            stored=lambda now: now.points(check),
            save=lambda now: now.set_points(
                check, points_field.value, comment_field.value
            ),
        )

    def _extension(self) -> list[Any]:
        due = self._shown.due()
        field = _field("Until", self._shown.extension(), "28em")
        field.placeholder = "YYYY-MM-DD or YYYY-MM-DD HH:MM"
        editor = self._editor(
            [field],
            "Save extension",
            stored=lambda now: [now.extension()],
            save=lambda now: now.set_extension(field.value),
        )
        rule = "A date means the end of that day; an empty field removes the extension."
        about = (
            [f"The lab is due {due}.", rule] if due else ["The lab has no due date."]
        )
        return [_heading("Extension"), _text(about), *editor]

    def _attempts(self) -> list[Any]:
        attempts = self._shown.attempts()
        if not attempts:
            return []
        choice = load("ipywidgets", "notebook").Dropdown(description="Counts")
        labels = {"": "as the grader decides"} | {id_: id_ for id_ in attempts}
        _offer(choice, labels, default=next(iter(self._shown.chosen()), ""))
        editor = self._editor(
            [choice],
            "Save choice",
            stored=lambda now: now.chosen(),
            save=lambda now: now.choose(choice.value),
        )
        folds = [_folded(text, self._texts(id_)) for id_, text in attempts.items()]
        return [_heading("Attempts"), html_widget("".join(folds)), *editor]

    def _texts(self, attempt: str) -> list[str]:
        """Return all that the student wrote in an attempt, or why it is unreadable."""
        course = self._shown.files.course
        slug = self._shown.slug
        try:
            cells = self._shown.cells(attempt)
        except LabError as error:
            return [f"({error})"]
        answers = [written_answer(cells, check) for check in course.written(slug)]
        return [*answers, *other_texts(cells, course.source(slug))]

    def _editor(
        self,
        fields: list[Any],
        label: str,
        stored: Callable[[StudentLab], Iterable[str]],
        save: Callable[[StudentLab], list[str]],
    ) -> list[Any]:
        """Return fields with a button that saves them, and a line for the outcome.

        `stored` returns their values on disk. None is replaced before it was seen.
        """
        status = html_widget()
        seen = list(stored(self._shown))

        def save_if_seen() -> list[str]:
            now = self._read()
            if _counting(now) != _counting(self._shown):
                reason = "another attempt counts since the last grading: press Reload"
                raise LabError(reason)
            if (values := list(stored(now))) != seen:
                seen[:] = values
                current = ", ".join(filter(None, values)) or "nothing"
                reason = (
                    f"the file was edited meanwhile, and now has: {current}. To "
                    "replace that, save again; to keep it, press Reload"
                )
                raise LabError(reason)
            lines = save(now)
            seen[:] = stored(self._read())
            return lines

        def press() -> None:
            try:
                status.value = _message([*save_if_seen(), self._effect])
            except (LabError, OSError) as error:
                status.value = _error(f"Not saved: {error}.")

        def clear(_: object) -> None:
            status.value = ""

        for field in fields:
            field.observe(clear, "value")
        return [_row(*fields, _button(label, press)), status]


def _counting(state: StudentLab) -> str:
    return state.work.attempt if state.work else ""


def _or_error(build: Callable[[], list[Any]]) -> list[Any]:
    """Return some widgets, or the reason why their files cannot be read."""
    try:
        return build()
    except (LabError, OSError) as error:
        return [html_widget(_error(f"{error}. Press Reload once this is fixed."))]


def _offer(dropdown: Any, labels: dict[str, str], default: str | None) -> None:
    """Set the options of a dropdown; its selection stays if it is among them."""
    selected = dropdown.value if dropdown.value in labels else default
    options = tuple((label, value) for value, label in labels.items())
    if options != dropdown.options:
        dropdown.options = options
    dropdown.value = selected


def _close(widget: Any) -> None:
    """Free a widget and its parts, which the kernel would otherwise keep."""
    for child in getattr(widget, "children", ()):
        _close(child)
    for part in widget.layout, getattr(widget, "style", None), widget:
        if part is not None:
            part.close()


def _button(label: str, action: Callable[[], None]) -> Any:
    widgets = load("ipywidgets", "notebook")
    button = widgets.Button(description=label, layout={"width": "auto"})
    button.on_click(lambda _: action())
    return button


def _field(label: str, value: str, width: str) -> Any:
    widgets = load("ipywidgets", "notebook")
    return widgets.Text(value, description=label, layout={"width": width})


def _row(*children: Any) -> Any:
    widgets = load("ipywidgets", "notebook")
    return widgets.HBox(children, layout={"flex_flow": "row wrap"})


def _heading(text: str) -> Any:
    return html_widget(f'<h4 style="margin:.8em 0 0">{escape(text)}</h4>')


def _text(sentences: Iterable[str]) -> Any:
    return html_widget(_message(sentences))


def _message(sentences: Iterable[str]) -> str:
    text = escape(" ".join(sentences))
    return f'<div role="status" style="line-height:1.5">{text}</div>'


def _error(text: str) -> str:
    style = "line-height:1.5;color:var(--jp-error-color0)"
    return f'<div role="alert" style="{style}">{escape(text)}</div>'


def _verbatim(text: str) -> str:
    return f'<pre style="{TEXT_STYLE}">{escape(text)}</pre>'


def _folded(title: str, texts: Iterable[str]) -> str:
    body = "".join(map(_verbatim, texts)) or "(nothing)"
    return f"<details><summary>{escape(title)}</summary>{body}</details>"
