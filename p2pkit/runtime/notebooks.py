"""The IPython shell that runs this program, if any."""

import sys
from typing import Any


def ipython_shell() -> Any:
    """Return the running IPython shell, or None."""
    # A shell has imported it already. Without one, another thread may be halfway.
    get_ipython = getattr(sys.modules.get("IPython"), "get_ipython", None)
    return get_ipython() if get_ipython is not None else None


def notebook_shell() -> Any:
    """Return the IPython shell if running in a notebook kernel, else None."""
    return shell if hasattr(shell := ipython_shell(), "kernel") else None
