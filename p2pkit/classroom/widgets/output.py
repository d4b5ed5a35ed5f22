"""Cell output of the widgets: HTML helpers, and the choice among three renderings.

A reader with a kernel gets ipywidgets. A program that runs the notebook (nbval,
nbconvert) gets HTML without scripts, which GitHub and an untrusted notebook show too.
With ``P2PKIT_SITE=1`` that HTML is interactive by itself, for a site without a kernel.
"""

import io
import json
import os
import sys
from base64 import b64encode
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from html import escape
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, unquote
from uuid import uuid4

from p2pkit.classroom.pictures.diagrams import Diagram
from p2pkit.core.libraries import load
from p2pkit.runtime.notebooks import notebook_shell
from p2pkit.view.frontends.autosave import FOLDER_ENV_VAR, StillSaver, log_work
from p2pkit.view.frontends.comms import skip_cell_hooks
from p2pkit.view.frontends.detection import has_front_end

if TYPE_CHECKING:
    from matplotlib.figure import Figure

SITE_VARIABLE = "P2PKIT_SITE"
BORDER = "3px solid #31688e"
PADDING = "4px 12px"

Keep = Callable[[Any, str], None]
"""Records a widget's state, and the HTML that shows it once the kernel is gone."""


latest_texts: dict[str | None, tuple[str, list[str]]] = {}
"""By cell id: the id of the cell's latest run, and the texts of that run's widgets."""


@cache
def reader_work() -> dict[str, Any]:
    """Return each widget's state by its text, starting from the notebook's log."""
    work: dict[str, Any] = {}
    for record in _log():
        with suppress(TypeError, ValueError):  # a damaged record spoils no other
            work.update([json.loads(unquote(record))])
    return work


def store(text: str, state: Any) -> str:
    """Keep a widget's state, on disk at once; return its record."""
    record = quote(json.dumps([text, state]))
    if json.dumps(reader_work().get(text)) != json.dumps(state):
        reader_work()[text] = state
        _log(record)
    return record


def _log(*records: str) -> list[str]:
    notebook = Path(os.environ.get("JPY_SESSION_NAME", ""))
    # The server lists the files and folders renamed since this kernel started.
    moves = Path(os.environ.get(FOLDER_ENV_VAR, ""), f"{os.getpid()}.moves")
    if moves.is_file():
        for move in moves.read_text("utf-8").splitlines():
            old, _, new = move.partition("\t")
            if notebook.is_relative_to(old):
                notebook = new / notebook.relative_to(old)
    return log_work(notebook, *records) if notebook.is_file() else []


def display(
    text: str,
    static: Callable[[], str],
    site: Callable[[], str],
    live: Callable[[Any, Keep], Any],
) -> None:
    """Display the rendering that suits the front end; `text` is the plain fallback.

    `live` gets the state that it last kept under this `text`, or None.
    """
    html = site() if os.environ.get(SITE_VARIABLE) == "1" else static()
    bundle = {"text/plain": text, "text/html": html}
    shell = notebook_shell()
    if shell is not None and has_front_end(shell):
        # This marker lets the server extension show the HTML after the kernel exits.
        view = uuid4().hex
        work = reader_work()
        mark = f'class="p2pkit-still" data-view="{view}" data-process="{os.getpid()}"'
        request = shell.get_parent()
        cell = request.get("metadata", {}).get("cellId")
        run = request.get("msg_id", "")
        if cell not in latest_texts or (cell and latest_texts[cell][0] != run):
            latest_texts[cell] = run, []
        latest_texts[cell][1].append(text)

        def keep(state: Any, html: str) -> None:
            record = store(text, state)
            still = f'<div data-work="{record}">{html}</div>' if state else html
            bundle["text/html"] = f"<div {mark}>{still}</div>"
            StillSaver(view, lambda: bundle["text/html"]).save()

        keep(work.get(text), html)
        widget = live(work.get(text), keep)
        skip_cell_hooks(widget)
        bundle = {**widget._repr_mimebundle_(), **bundle}
    load("IPython.display", "notebook").display(bundle, raw=True)


def with_border(kind: str, html: str) -> str:
    """Wrap HTML in the left border that marks a widget."""
    style = f"border-left:{BORDER};padding:{PADDING}"
    return f'<div class="p2pkit-{kind}" style="{style}">{html}</div>'


def column(kind: str, children: list[Any]) -> Any:
    """Stack ipywidgets vertically, with the same border as `with_border`."""
    layout = {"border_left": BORDER, "padding": PADDING}
    box = load("ipywidgets", "notebook").VBox(children, layout=layout)
    skip_cell_hooks(box)
    return box.add_class(f"p2pkit-{kind}")


def with_focus(box: Any) -> Any:
    """Add to a `column` the script for keys and scrolling, and the styles of slides."""
    assets = {
        "_esm": Path(__file__).with_name("focus.js").read_text("utf-8"),
        "_css": Path(__file__).with_name("deck.css").read_text("utf-8"),
    }
    focus = type("Focus", (load("anywidget").AnyWidget,), assets)
    box.children += (focus(),)
    return box


def html_widget(html: str = "") -> Any:
    """Return an HTML widget styled like a Markdown cell."""
    return load("ipywidgets", "notebook").HTML(html).add_class("jp-RenderedHTMLCommon")


def markdown(text: str) -> str:
    """Render Markdown, escaping any HTML in it."""
    parser = load("markdown_it", "notebook").MarkdownIt("commonmark", {"html": False})
    return f'<div style="line-height:1.5">{parser.enable("table").render(text)}</div>'


def image(figure: Figure) -> str:
    """Return a figure as an ``<img>`` whose alternative text is its titles."""
    png = io.BytesIO()
    figure.savefig(png, format="png", bbox_inches="tight", facecolor="white")
    titles = [ax.get_title(loc) for ax in figure.axes for loc in ("left", "center")]
    alt = escape("; ".join(filter(None, [figure.get_suptitle(), *titles])) or "plot")
    source = f"data:image/png;base64,{b64encode(png.getvalue()).decode()}"
    return f'<img src="{source}" alt="{alt}" style="max-width:100%">'


def as_html(value: Any) -> str:
    """Render a plot, table, view snapshot, diagram, text, or list of them as HTML."""
    if isinstance(value, str):
        return f"<pre>{escape(value)}</pre>"
    if hasattr(value, "_repr_html_") and (html := value._repr_html_()):
        return str(html)
    if isinstance(value, Diagram):
        return value.html()
    if isinstance(value, list | tuple):  # last: a picture may be a named tuple
        return "".join(as_html(part) for part in value)
    if hasattr(figure := getattr(value, "figure", value), "savefig"):
        if pyplot := sys.modules.get("matplotlib.pyplot"):
            pyplot.close(figure)  # or Jupyter would show it at the end of the cell
        return image(figure)
    return f"<pre>{escape(repr(value))}</pre>"
