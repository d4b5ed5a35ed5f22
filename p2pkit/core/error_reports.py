"""How an exception in a protocol is shown: its message, its line and its traceback."""

import linecache
import os
import re
import traceback
from collections.abc import Callable
from functools import wraps
from types import FrameType
from typing import Any, cast

from p2pkit.core.errors import P2PError
from p2pkit.introspection.attributes import BASE_ATTRIBUTES
from p2pkit.introspection.user_code import (
    PACKAGE_DIR,
    STDLIB_DIR,
    import_root,
    is_user_file,
)
from p2pkit.runtime.notebook_errors import chain_entries, replace_traceback

_DRIVER_PACKAGES = (
    "calls", "cluster", "core", "introspection", "net", "pickling", "runtime",
    "scenes", "sim", "untrusted",
)  # fmt: skip
_MACHINERY = (
    *(os.path.join(PACKAGE_DIR, package, "") for package in _DRIVER_PACKAGES),
    os.path.join(STDLIB_DIR, "concurrent", ""),
    os.path.join(STDLIB_DIR, "contextlib.py"),
)
"""Paths of the code that runs a protocol, whose frames a traceback leaves out."""

MAX_FRAMES = 20

USE_AWAIT = "put await before the call, in an async def method"
NOT_ASYNCIO = (
    "a protocol does not run on asyncio: await self.sleep(seconds), self.ask(...) or "
    "self.gather(...), start a task with self.spawn(...), and use "
    "self.timeout(seconds), p2pkit.core.Lock, and an Operation as an event"
)
_NO_CONTACTS_YET = (
    "self.contacts is empty in __init__, and is filled in bootstrap: read it in the "
    "method that needs a contact"
)
_CALL_CLASS = re.compile(r"\bAsync(Call|Task)\b")


def message_of(error: BaseException) -> str:
    """Return an error's message, and what to write instead where that is certain."""
    advice = _advice_for(error)
    return f"{error}; {advice}" if advice and advice not in str(error) else str(error)


def _advice_for(error: BaseException) -> str:
    if _comes_from_asyncio(error):
        return NOT_ASYNCIO
    if isinstance(error, IndexError | ValueError) and _needs_contacts_in_init(error):
        return _NO_CONTACTS_YET
    culprit: Any = error.args[0] if error.args else None  # as of a `KeyError`
    if isinstance(error, AttributeError):
        culprit = error.obj
        if error.name in BASE_ATTRIBUTES and hasattr(culprit, "receive"):
            return "begin its __init__ with super().__init__(ctx, config)"
    if _CALL_CLASS.fullmatch(type(culprit).__name__) and hasattr(culprit, "advice"):
        attribute = error.name if isinstance(error, AttributeError) else ""
        return str(culprit.advice(attribute))
    if isinstance(error, TypeError) and _CALL_CLASS.search(str(error)):
        return USE_AWAIT
    return ""


def _needs_contacts_in_init(error: BaseException) -> bool:
    """Return whether a protocol under construction failed at its empty contacts."""
    is_in_init = False
    line = ""  # the last one that ran in a protocol without contacts
    for frame, number in traceback.walk_tb(error.__traceback__):
        node = frame.f_locals.get("self")
        if not hasattr(type(node), "receive"):
            continue
        contacts = getattr(node, "__dict__", {}).get("contacts")
        if isinstance(contacts, tuple) and not contacts:
            is_in_init |= frame.f_code.co_name == "__init__"
            line = linecache.getline(frame.f_code.co_filename, number)
    return is_in_init and re.search(r"\bself\.contacts\b", line) is not None


def _comes_from_asyncio(error: BaseException) -> bool:
    """Return whether asyncio has refused to work inside a protocol."""
    if not isinstance(error, AttributeError | RuntimeError | TypeError):
        return False
    if str(error) == "no running event loop":
        return True
    frames = traceback.walk_tb(error.__traceback__)
    modules = [frame.f_globals.get("__name__", "") for frame, _ in frames]
    if not modules or not modules[-1].startswith("asyncio."):
        return False
    return "p2pkit.core.tasks" in modules or bool(_CALL_CLASS.search(str(error)))


def format_traceback(error: BaseException) -> str:
    """Format the last frames of protocol code, for the error and its causes."""
    report = traceback.TracebackException.from_exception(error, limit=-10 * MAX_FRAMES)
    part: traceback.TracebackException | None = report
    while part is not None:
        frames = [
            frame for frame in part.stack if not frame.filename.startswith(_MACHINERY)
        ]
        part.stack[:] = (frames or part.stack)[-MAX_FRAMES:]  # else the bug is ours
        part = part.__cause__ or part.__context__
    return "".join(report.format())


def fold_traceback(error: BaseException) -> None:
    """Remove the frames of the machinery from an error that was raised on purpose."""
    kept = []
    entry = error.__traceback__
    while entry is not None:
        if not entry.tb_frame.f_code.co_filename.startswith(_MACHINERY):
            kept.append(entry)
        entry = entry.tb_next
    replace_traceback(error, chain_entries(kept))


def folds_traceback[F: Callable[..., Any]](function: F) -> F:
    """Decorate a function, so that a `P2PError` from it has a folded traceback."""

    @wraps(function)
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        __tracebackhide__ = True
        try:
            return function(*args, **kwargs)
        except P2PError as error:
            fold_traceback(error)
            raise

    return cast("F", wrapper)


def user_line(error: BaseException) -> str:
    """Return the last line of user code in a traceback, and of a library it called."""
    frames = traceback.extract_tb(error.__traceback__)
    own = [frame for frame in frames if is_user_file(frame.filename)]
    lines = [
        _format_frame(frame, os.path.basename(frame.filename)) for frame in own[-1:]
    ]
    # An installed package may be the code under test.
    for frame in reversed(frames[frames.index(own[-1]) :] if own else frames):
        file = frame.filename
        is_python = file.startswith((STDLIB_DIR, "<")) and "-packages" not in file
        if not (is_python or file.startswith(PACKAGE_DIR) or is_user_file(file)):
            lines.append(_format_frame(frame, file.removeprefix(import_root(file))))
            break
    return "; raised ".join(lines)


def running_line(innermost: FrameType) -> str:
    """Return a stack's last user line, or its last line if it has none."""
    frames = traceback.extract_stack(innermost)
    # The first frame is the script that started the process.
    own = [frame for frame in frames[1:] if is_user_file(frame.filename)]
    last = (own or frames)[-1]
    return _format_frame(last, os.path.basename(last.filename))


def _format_frame(frame: traceback.FrameSummary, file: str) -> str:
    place = "" if "ipykernel" in frame.filename else f" of {file}"
    return f"in {frame.name} at line {frame.lineno}{place}: {frame.line}"
