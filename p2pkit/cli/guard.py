"""Error, output and Ctrl-C handling shared by all commands."""

import functools
import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, NoReturn

from p2pkit import addons

FAILED = 1
"""Exit status of a failed command."""

EXIT_INTERRUPTED = 130
"""Exit status after Ctrl-C, by shell convention: 128 plus the signal number."""


def guarded[**P](command: Callable[P, None]) -> Callable[P, None]:
    """Turn a command's errors into a one-line message and an exit status.

    p2pkit's own errors, OS errors and missing dependencies are reported to the user;
    any other exception is a bug and keeps its traceback. A leading ``~`` in a path is
    expanded, which no shell does in ``--out=~/grades``.
    """

    @functools.wraps(command)
    def run(*args: P.args, **kwargs: P.kwargs) -> None:
        for name in ("stdout", "stderr"):
            if getattr(sys, name) is None:  # closed, or under pythonw
                setattr(sys, name, open(os.devnull, "w", encoding="utf-8"))  # noqa: SIM115
        try:
            expanded: Any = {name: _expanded(value) for name, value in kwargs.items()}
            command(*args, **expanded)
        except KeyboardInterrupt:
            raise SystemExit(EXIT_INTERRUPTED) from None
        except BrokenPipeError:
            # The reader closed the pipe; the flush at exit must not fail again.
            os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
            raise SystemExit(FAILED) from None
        except Exception as error:
            if not _is_user_error(error):
                raise
            path = getattr(error, "filename", None)
            if isinstance(error, OSError) and error.strerror and path is not None:
                fail(f"{path} cannot be used: {error.strerror.lower()}")  # no errno
            fail(str(error) or type(error).__name__)

    return run


def _expanded(value: Any) -> Any:
    if isinstance(value, list):
        return [_expanded(item) for item in value]
    if not isinstance(value, Path):
        return value
    from p2pkit.runtime.files import user_path  # not needed for --help

    return user_path(value)


def warn(message: str) -> None:
    """Print a one-line message to stderr."""
    sys.stderr.write(f"p2pkit: {' '.join(message.split())}\n")
    sys.stderr.flush()


def fail(message: str) -> NoReturn:
    """Print a one-line error message to stderr and exit with status 1."""
    warn(message)
    raise SystemExit(FAILED)


def say(line: str) -> None:
    """Write one line to stdout and flush, so that a pipe receives it at once."""
    try:
        sys.stdout.write(line + "\n")
    except UnicodeEncodeError:  # a name may not fit the terminal's encoding
        sys.stdout.write(line.encode("ascii", "backslashreplace").decode() + "\n")
    sys.stdout.flush()


def _is_user_error(error: Exception) -> bool:
    from p2pkit.core.errors import P2PError

    if isinstance(error, ModuleNotFoundError):
        return not (error.name or "").startswith("p2pkit")
    return isinstance(error, (P2PError, OSError))


@functools.cache
def loaded(group: str) -> dict[str, Any]:
    """Load the objects of an entry-point group; warn about each that fails.

    A broken add-on must not disable the commands that do not need it.
    """
    objects = {}
    for name in addons.names(group):
        try:
            objects[name] = addons.load(group, name)
        except Exception as error:
            if not _is_user_error(error):
                raise
            warn(str(error))
    return objects
