"""Where a view can be shown: an interactive notebook, a headless one, or a browser."""

import os
import threading
import warnings
import webbrowser
from typing import Any

from p2pkit.core import LocalProtocolError
from p2pkit.core.libraries import load
from p2pkit.observe.capture.packets import has_screen
from p2pkit.runtime.notebooks import notebook_shell


def resolve_where(where: str) -> str:
    """Return ``cell``, ``browser`` or ``still`` for the `where` of a view."""
    if where not in ("auto", "cell", "browser", "still"):
        reason = f"a view cannot be {where!r}: say auto, cell, browser or still"
        raise LocalProtocolError(reason)
    if where != "auto":
        return where
    if (shell := notebook_shell()) is None or _is_console(shell):
        return "browser"
    if has_front_end(shell):
        try:
            load("anywidget")
        except ModuleNotFoundError as error:
            warnings.warn(f"a still picture, since {error}", stacklevel=3)
        else:
            return "cell"
    return "still"


def has_front_end(shell: Any) -> bool:
    """Return whether the notebook has an interactive front end.

    JupyterLab and Notebook 7 put the cell id in each request's metadata, nbclassic
    offers to answer ``input()``, and VS Code defines a variable in the user namespace.
    nbclient, and therefore nbval and nbconvert, does none of these. A widget's callback
    runs for a comm message. Once found, a front end counts for the kernel's life, since
    threads and tasks run without any request.
    """
    request = _request(shell)
    if (
        "__vsc_ipynb_file__" in shell.user_ns
        or "cellId" in request.get("metadata", {})
        or request.get("content", {}).get("allow_stdin")
        or request.get("msg_type") == "comm_msg"
    ):
        shell._p2pkit_has_front_end = True
    return hasattr(shell, "_p2pkit_has_front_end")


def _is_console(shell: Any) -> bool:
    """Return whether a console, which draws no widgets, sent the current request.

    Like nbclassic it offers to answer ``input()``, but it is built on jupyter_client,
    whose message ids begin with the id of the session.
    """
    request = _request(shell)
    header = request.get("header", {})
    return (
        header.get("msg_id", "").startswith(f"{header.get('session')}_")
        and bool(request.get("content", {}).get("allow_stdin"))
        and "cellId" not in request.get("metadata", {})
    )


def _request(shell: Any) -> dict[str, Any]:
    return (shell.get_parent() if hasattr(shell, "get_parent") else None) or {}


def open_browser(url: str | None, wait_s: float = 1.0) -> None:
    """Open a page if there is a display, and wait at most `wait_s` for the browser."""
    # With a browser that it does not know, `webbrowser.open` blocks until that exits.
    if url and has_display():
        opening = threading.Thread(target=webbrowser.open, args=[url], daemon=True)
        opening.start()
        opening.join(wait_s)


def has_display() -> bool:
    """Return whether a graphical display is available for opening a browser."""
    is_unattended = os.environ.get("CI") or os.environ.get("PYTEST_CURRENT_TEST")
    return not is_unattended and has_screen()
