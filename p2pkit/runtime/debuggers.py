"""Starting child processes while a debugger is attached to this one."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext


@contextmanager
def undebugged_children() -> Iterator[None]:
    """Keep a debugger out of the processes that this block or function starts.

    debugpy rewrites the command of each new interpreter, so that it waits for a second
    debugging session. JupyterLab never opens one.
    """
    debugger = sys.modules.get("pydevd")  # the engine of debugpy
    with getattr(debugger, "skip_subprocess_arg_patch", nullcontext)():
        yield
