"""How a notebook shows a mistake that we have diagnosed: the user's lines, and why.

IPython asks an exception for ``_render_traceback_``, and shows any other in full.
It also asks for ``%tb`` and after ``%xmode Verbose``, which get the full traceback.
"""

import linecache
import sys
import traceback
from functools import partial
from types import TracebackType
from typing import Any, NamedTuple

from p2pkit.runtime.notebooks import ipython_shell

MAX_FRAMES = 20
MAX_CAUSES = 5

_LIBRARIES = {"p2pkit", "IPython", *sys.stdlib_module_names} - {"__main__"}


def diagnosed[E: BaseException](error: E) -> E:
    """Return a built-in exception that a notebook shows as it shows a `P2PError`."""
    vars(error)["_render_traceback_"] = partial(render_traceback, error)
    return error


class _Fold(NamedTuple):
    """An error's traceback before and after the machinery's frames were removed."""

    full: TracebackType | None = None
    folded: TracebackType | None = None

    def __reduce__(self) -> tuple[Any, ...]:
        return _Fold, ()  # a traceback cannot be pickled


def replace_traceback(error: BaseException, folded: TracebackType | None) -> None:
    """Give an error a shorter traceback; under IPython, also keep the full one."""
    if ipython_shell() is not None:
        vars(error)["_fold"] = _Fold(_full_traceback(error), folded)
    error.__traceback__ = folded


def _full_traceback(error: BaseException) -> TracebackType | None:
    fold = vars(error).get("_fold", _Fold())
    callers = []  # the frames that the error has passed since it was folded
    entry = error.__traceback__
    while entry is not None and entry is not fold.folded:
        callers.append(entry)
        entry = entry.tb_next
    return chain_entries(callers, fold.full if entry is fold.folded else None)


def chain_entries(
    entries: list[TracebackType], rest: TracebackType | None = None
) -> TracebackType | None:
    """Return a new traceback of these entries, outermost first, and then `rest`."""
    for entry in reversed(entries):
        rest = TracebackType(rest, entry.tb_frame, entry.tb_lasti, entry.tb_lineno)
    return rest


def render_traceback(error: BaseException) -> list[str]:
    """Return the lines that IPython shows for an error."""
    shell = ipython_shell()
    if shell is None:
        return short_traceback(error)
    formatter = shell.InteractiveTB
    is_shown_again = sys.exception() is not error  # ``%tb`` comes after its handling
    if is_shown_again or formatter.mode == "Verbose":
        full = _full_traceback(error)
        return list(formatter.structured_traceback(type(error), error, full))
    return short_traceback(error)


def short_traceback(error: BaseException, causes: int = MAX_CAUSES) -> list[str]:
    """Return the user's lines and the message, after those of the user's own errors."""
    lines = []
    context = None if error.__suppress_context__ else error.__context__
    earlier = error.__cause__ or context
    if causes and earlier is not None and _user_lines(earlier):
        lines += [*short_traceback(earlier, causes - 1), "\nThis led to:\n"]
    message = "".join(traceback.format_exception_only(error)).rstrip()
    module = f"{type(error).__module__}."
    return [*lines, *_user_lines(error), message.removeprefix(module)]


def _user_lines(error: BaseException) -> list[str]:
    lines = []
    for frame, number in traceback.walk_tb(error.__traceback__):
        package = str(frame.f_globals.get("__name__")).partition(".")[0]
        if package not in _LIBRARIES:
            code = frame.f_code
            inside = "" if code.co_name == "<module>" else f", in {code.co_name}"
            source = linecache.getline(code.co_filename, number).strip()
            place = _place(code.co_filename)
            lines.append(f"{place}, line {number}{inside}\n    {source}")
    return lines[-MAX_FRAMES:]


def _place(file: str) -> str:
    """Return a file as IPython names it, such as ``Cell In[3]``."""
    shell = ipython_shell()
    name = shell and shell.compile.format_code_name(file)
    return " ".join(name or ("File", file))
