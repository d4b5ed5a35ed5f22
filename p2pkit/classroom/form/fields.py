"""The parts of the teacher's form. All text that they show is escaped."""

import threading
from collections.abc import Callable, Iterable
from html import escape
from typing import Any

from p2pkit.classroom.widgets.output import html_widget, markdown
from p2pkit.core import LabError
from p2pkit.core.libraries import load

TEXT_STYLE = (
    "white-space:pre-wrap;word-break:normal;overflow-wrap:anywhere;line-height:1.4;"
    "max-height:24em;overflow-y:auto;margin:.3em 0;padding:.5em;"
    "background:var(--jp-layout-color2)"
)

LOCK = threading.RLock()
"""Held by every handler: ipykernel 7 runs those of different widgets in two threads.

So a field's last value may also arrive after the click that made the teacher leave it.
"""


class Editor:
    """Fields that are saved when one is left, and a line for the outcome.

    `stored` returns their values on disk; none is replaced before it was seen. `save`
    takes the fields' values, and returns what to tell the teacher. `on_outcome` is
    called after each try, with the error message or an empty one.
    """

    def __init__(
        self,
        fields: list[Any],
        stored: Callable[[], Iterable[str]],
        save: Callable[..., list[str]],
        seen: Iterable[str],
    ) -> None:
        self._fields = fields
        self._stored = stored
        self._save = save
        self._seen = list(seen)
        self._saved = self._tried = self._values()
        self.on_outcome: Callable[[str], None] = lambda _: None
        self._status = html_widget()
        self._retry = button("Save again", self._try)
        self._retry.layout.display = "none"
        self.widgets = [row(*fields, self._retry), self._status]
        for field in fields:
            field.observe(lambda _: self.flush(), "value")

    @property
    def is_saved(self) -> bool:
        """Whether the files have what the fields show."""
        return self._values() == self._saved

    def flush(self) -> None:
        """Save the fields, unless that was tried with these values."""
        with LOCK:
            if self._values() != self._tried:
                self._try()

    def _values(self) -> list[str]:
        return [field.value for field in self._fields]

    def _try(self) -> None:
        self._tried = self._values()
        lines = []
        why = ""
        try:
            if self._tried != self._saved:
                lines = self._save_if_seen()
        except (LabError, OSError) as problem:
            why = f"Not saved: {problem}."
        self._status.value = error(why) if why else message(lines)
        self._retry.layout.display = None if why else "none"
        self.on_outcome(why)

    def _save_if_seen(self) -> list[str]:
        if (on_disk := list(self._stored())) != self._seen:
            self._seen = on_disk
            current = ", ".join(filter(None, on_disk)) or "nothing"
            reason = (
                f"the file was edited meanwhile, and now has: {current}. To replace "
                "that, press Save again; to keep it, press Reload"
            )
            raise LabError(reason)
        lines = self._save(*(value.strip() for value in self._tried))
        self._saved = self._tried
        self._seen = list(self._stored())
        return lines


def or_error(build: Callable[[], list[Any]]) -> list[Any]:
    """Return some widgets, or the reason why their files cannot be read."""
    try:
        return build()
    except (LabError, OSError) as problem:
        return [html_widget(error(f"{problem}. Press Reload once this is fixed."))]


def offer(choice: Any, labels: dict[str, str], default: str | None) -> None:
    """Set the options of a dropdown; its selection stays if it is among them."""
    selected = choice.value if choice.value in labels else default
    options = tuple((label, value) for value, label in labels.items())
    if options != choice.options:
        choice.options = options
    choice.value = selected


def close(widget: Any) -> None:
    """Free a widget and its parts, which the kernel would otherwise keep."""
    for child in getattr(widget, "children", ()):
        close(child)
    for part in widget.layout, getattr(widget, "style", None), widget:
        if part is not None:
            part.close()


def button(label: str, action: Callable[[], None]) -> Any:
    """Return a button as wide as its label."""
    widgets = load("ipywidgets", "notebook")
    widget = widgets.Button(description=label, layout={"width": "auto"})

    def on_click(_: object) -> None:
        with LOCK:
            action()

    widget.on_click(on_click)
    return widget


def dropdown(label: str) -> Any:
    """Return a dropdown without options; see `offer`."""
    return load("ipywidgets", "notebook").Dropdown(description=label)


def field(label: str, value: str, width: str, placeholder: str = "") -> Any:
    """Return a text field whose value changes when it is left, or on Enter."""
    return load("ipywidgets", "notebook").Text(
        value,
        description=label,
        placeholder=placeholder,
        continuous_update=False,
        layout={"width": width},
    )


def row(*children: Any) -> Any:
    """Return widgets in a row that wraps."""
    widgets = load("ipywidgets", "notebook")
    return widgets.HBox(children, layout={"flex_flow": "row wrap"})


def side_by_side(*columns: list[Any]) -> Any:
    """Return columns of equal width, which a narrow window stacks."""
    widgets = load("ipywidgets", "notebook")
    layout = {"flex": "1 1 22em", "min_width": "0"}
    return row(*(widgets.VBox(column, layout=layout) for column in columns))


def heading(title: str) -> Any:
    """Return the heading of a section."""
    return html_widget(f'<h4 style="margin:.8em 0 0">{escape(title)}</h4>')


def text(sentences: Iterable[str]) -> Any:
    """Return a paragraph."""
    return html_widget(message(sentences))


def rendered(source: str) -> Any:
    """Return the teacher's own Markdown, with its formulas."""
    widget = load("ipywidgets", "notebook").HTMLMath(markdown(source))
    return widget.add_class("jp-RenderedHTMLCommon")


def bullets(lines: Iterable[str]) -> Any:
    """Return a list."""
    items = "".join(f"<li>{escape(line)}</li>" for line in lines)
    return html_widget(f'<ul style="line-height:1.5;margin:.3em 0">{items}</ul>')


def message(sentences: Iterable[str]) -> str:
    """Return the HTML of a paragraph."""
    words = escape(" ".join(sentences))
    return f'<div role="status" style="line-height:1.5">{words}</div>'


def error(words: str) -> str:
    """Return the HTML of an error message."""
    style = "line-height:1.5;color:var(--jp-error-color0)"
    return f'<div role="alert" style="{style}">{escape(words)}</div>'


def verbatim(words: str) -> str:
    """Return the HTML of a student's text, as it was typed."""
    return f'<pre style="{TEXT_STYLE}">{escape(words)}</pre>'


def folded(title: str, texts: Iterable[str]) -> str:
    """Return the HTML of a student's texts, folded under a title."""
    body = "".join(map(verbatim, texts)) or "(nothing)"
    return f"<details><summary>{escape(title)}</summary>{body}</details>"
