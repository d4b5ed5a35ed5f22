"""How a notebook shows a mistake that we have diagnosed: the user's lines, and why.

IPython asks an exception for ``_render_traceback_``, and shows any other in full.
"""

import linecache
import sys
import traceback
from functools import partial
from typing import TypeVar

E = TypeVar("E", bound=BaseException)

MAX_FRAMES = 20
MAX_CAUSES = 5

_LIBRARIES = {"p2pkit", "IPython", *sys.stdlib_module_names} - {"__main__"}


def diagnosed(error: E) -> E:
    """Return a built-in exception that a notebook shows as it shows a `P2PError`."""
    vars(error)["_render_traceback_"] = partial(short_traceback, error)
    return error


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
    ipython = sys.modules.get("IPython")
    shell = ipython and ipython.get_ipython()
    name = shell and shell.compile.format_code_name(file)
    return " ".join(name or ("File", file))
