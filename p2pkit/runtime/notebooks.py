"""The IPython shell that runs this program, if any."""

import sys
from typing import Any


def ipython_shell() -> Any:
    """Return the running IPython shell, or None."""
    ipython = sys.modules.get("IPython")  # a shell has imported it already
    return ipython.get_ipython() if ipython is not None else None


def notebook_shell() -> Any:
    """Return the IPython shell if running in a notebook kernel, else None."""
    return shell if hasattr(shell := ipython_shell(), "kernel") else None
