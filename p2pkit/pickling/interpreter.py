"""The settings of Python itself that other processes take over from the caller."""

import decimal
import sys
from typing import Any, NamedTuple

_DECIMAL_SETTINGS = "prec", "rounding", "Emin", "Emax", "capitals", "clamp"


class InterpreterSettings(NamedTuple):
    """The recursion limit and the context of ``decimal``."""

    recursion_limit: int
    decimal_settings: dict[str, Any]
    decimal_traps: dict[Any, bool]


def current() -> InterpreterSettings:
    """Return this process's settings."""
    context = decimal.getcontext()
    values = {name: getattr(context, name) for name in _DECIMAL_SETTINGS}
    return InterpreterSettings(sys.getrecursionlimit(), values, dict(context.traps))


def adopt(settings: InterpreterSettings) -> None:
    """Take over another process's settings."""
    sys.setrecursionlimit(max(settings.recursion_limit, sys.getrecursionlimit()))
    # Each thread and asyncio task without a context gets a copy of the default one.
    for context in decimal.DefaultContext, decimal.getcontext():
        context.traps = dict(settings.decimal_traps)
        for name, value in settings.decimal_settings.items():
            setattr(context, name, value)


def stream_name(value: Any) -> str:
    """Name a standard stream, of which each process has its own; else return ""."""
    for name in "stdout", "stderr", "__stdout__", "__stderr__":
        if value is not None and value is getattr(sys, name):
            return f"sys:{name.strip('_')}"
    return ""
