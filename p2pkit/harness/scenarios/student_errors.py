"""Errors in a student's code, reported with only the student's own traceback lines."""

import traceback
from pathlib import Path

from p2pkit.core import (
    LabError,
)
from p2pkit.core.error_reports import message_of

PACKAGE_DIR = Path(__file__).parents[2]
MAX_FRAMES = 6
MAX_TEXT = 300


class StudentError(LabError):
    """The code under test raised an error.

    Attributes
    ----------
    own_lines : str
        The student's traceback lines, most recent last, without p2pkit's frames.
    """

    def __init__(self, sentence: str, own_lines: str = "") -> None:
        super().__init__(sentence)
        self.own_lines = own_lines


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
    """Format the traceback frames outside p2pkit, most recent last."""
    if isinstance(error, SyntaxError):
        return ""
    frames = traceback.extract_tb(error.__traceback__)
    theirs = [
        frame
        for frame in frames
        if not Path(frame.filename).is_relative_to(PACKAGE_DIR)
    ]
    return "\n".join(
        f"in {frame.name}, line {frame.lineno}: {frame.line or ''}".rstrip()
        for frame in theirs[-MAX_FRAMES:]
    )


def cut(text: str) -> str:
    """Collapse a text to one line and truncate it."""
    line = " ".join(text.split())
    return line if len(line) <= MAX_TEXT else line[: MAX_TEXT - 3] + "..."
