"""Errors in a student's code, reported with only the student's own traceback lines."""

import traceback
from typing import Self

from p2pkit.core import (
    LabError,
)
from p2pkit.core.error_reports import message_of
from p2pkit.introspection.user_code import is_in_library_folder

MAX_FRAMES = 6
MAX_TEXT = 300


class CheckStopped(LabError):
    """An error that ends a check, with the events that led to it, as in `Verdict`."""

    events: tuple[str, ...] = ()
    seed: int | None = None
    can_trace = True

    def after(
        self, events: tuple[str, ...], seed: int | None = None, can_trace: bool = True
    ) -> Self:
        """Attach the events, and return this error."""
        if not isinstance(self, NotWritten):  # a stub fails whatever it is given
            self.events = events
            self.seed = seed
            self.can_trace = can_trace
        return self


class StudentError(CheckStopped):
    """The code under test raised an error.

    Attributes
    ----------
    own_lines : str
        The student's traceback lines, most recent last, without any library's.
    raised : tuple of str
        The names of the built-in classes that the student's error is an instance of.
        Unlike the error itself, they also leave the grader's sandbox.
    """

    def __init__(
        self, sentence: str, own_lines: str = "", *, raised: tuple[str, ...] = ()
    ) -> None:
        super().__init__(sentence)
        self.own_lines = own_lines
        self.raised = raised


class NotWritten(StudentError):
    """A part of the exercise still raises ``NotImplementedError``."""


class NeverEnds(StudentError):
    """A call did not return; no further calls are made in this check."""


def named(error: BaseException) -> str:
    """Return an exception's class and message, truncated for display.

    Examples
    --------
    >>> named(KeyError("n07"))
    "KeyError: 'n07'"
    """
    name = type(error).__name__
    text = cut(message_of(error))
    return f"{name}: {text}" if text else name


def own_lines(error: BaseException) -> str:
    """Format the traceback frames outside p2pkit and libraries, most recent last."""
    if isinstance(error, SyntaxError):
        return ""
    frames = traceback.extract_tb(error.__traceback__)
    theirs = [frame for frame in frames if not is_in_library_folder(frame.filename)]
    return "\n".join(
        f"in {frame.name}, line {frame.lineno}: {frame.line or ''}".rstrip()
        for frame in theirs[-MAX_FRAMES:]
    )


def cut(text: str) -> str:
    """Collapse a text to one line and truncate it."""
    line = " ".join(text.split())
    return line if len(line) <= MAX_TEXT else line[: MAX_TEXT - 3] + "..."
