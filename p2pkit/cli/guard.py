"""Guards: what every command does alike with errors, output and Ctrl-C."""

from __future__ import annotations

import functools
import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Annotated, Any, ParamSpec

import typer

P = ParamSpec("P")

FAILED = 1
"""Exit status of a command that could not do its work."""

INTERRUPTED = 130
"""Exit status after Ctrl-C, as shells have it: 128 and the signal's number."""


def guarded(command: Callable[P, None]) -> Callable[P, None]:
    """Turn a command's errors into one sentence and an exit status.

    What p2pkit raises on purpose, what the system refuses and what is not installed
    are told to the user; anything else is our bug and keeps its traceback.
    """

    @functools.wraps(command)
    def run(*args: P.args, **kwargs: P.kwargs) -> None:
        try:
            command(*args, **kwargs)
        except KeyboardInterrupt:
            raise SystemExit(INTERRUPTED) from None
        except BrokenPipeError:
            # Whoever read us has left; the flush at exit must not fail again.
            os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
            raise SystemExit(FAILED) from None
        except Exception as error:
            if not _is_told(error):
                raise
            fail(_sentence(error))

    return run


def warn(sentence: str) -> None:
    """Say something on stderr, in one line."""
    sys.stderr.write(f"p2pkit: {' '.join(sentence.split())}\n")
    sys.stderr.flush()


def fail(sentence: str) -> Any:
    """Say why on stderr, in one line, and leave with status 1."""
    warn(sentence)
    raise SystemExit(FAILED)


def say(line: str) -> None:
    """Write one line to stdout at once, so that whoever reads a pipe has it."""
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


def _sentence(error: Exception) -> str:
    """Return what an error says, without the number that the system gave it."""
    if isinstance(error, OSError) and error.strerror and error.filename is not None:
        return f"{error.filename} cannot be used: {error.strerror.lower()}"
    return str(error) or type(error).__name__


def _is_told(error: Exception) -> bool:
    from p2pkit.core.errors import P2PError

    if isinstance(error, ModuleNotFoundError):
        return not (error.name or "").startswith("p2pkit")
    return isinstance(error, (P2PError, OSError))


# The secret of a course: the ways to give it to a command.

SecretFile = Annotated[
    Path | None,
    typer.Option(
        "--secret-file",
        metavar="FILE",
        help="File with the course secret. Default: $P2PKIT_COURSE_SECRET.",
    ),
]


def secret_of(path: Path | None) -> str:
    """Return the course's secret, from a file or else from the environment.

    It is empty if there is none.

    Raises `LabError` if the file that is named holds none, or its letters cannot be
    known.
    """
    from p2pkit.classroom.lab_files.tables import text_of
    from p2pkit.classroom.labs.lab import course_secret
    from p2pkit.core import LabError

    if path is None:
        return course_secret()
    secret = text_of(path).strip()
    if not secret:
        reason = f"{path} is empty: write a phrase there that students do not know"
        raise LabError(reason)
    return secret
