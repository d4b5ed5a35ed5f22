"""Read a submitted file as a notebook, whatever it turns out to contain."""

from __future__ import annotations

import json
import os
import re
import stat
import warnings
from collections.abc import Sequence
from hashlib import sha256
from pathlib import Path
from typing import Any

import msgspec

from p2pkit.core import LabError
from p2pkit.core.libraries import load

MAX_BYTES = 64 << 20
"""A notebook of text takes a thousandth of it; but some print for an hour."""

MAX_PARTS = 2_000_000
"""Lists and dictionaries of a notebook: an empty one takes thirty times its text."""

MAX_CELLS = 1_000
MAX_CELL_CHARS = 50_000

MAX_CODE_CHARS = 400_000
"""Code of all cells together: some text takes Python its length squared to read."""

MAX_DEPTH = 40
"""Nesting of a notebook's JSON; outputs of widgets take ten."""

FORMAT, MINOR = 4, 5

KINDS = (
    (stat.S_ISLNK, "a symbolic link, which could lead to another's work"),
    (stat.S_ISDIR, "a folder"),
    (stat.S_ISFIFO, "a named pipe"),
    (stat.S_ISSOCK, "a socket"),
    (stat.S_ISCHR, "a device"),
    (stat.S_ISBLK, "a device"),
)
"""What may stand in the place of a file."""

NO_SURPRISE = getattr(os, "O_NOFOLLOW", 0) | getattr(os, "O_NONBLOCK", 0)
"""Flags for opening what may be a link or a pipe; Windows has neither."""

TOO_MANY_PARTS = "it has too many JSON elements: clear its outputs and submit it again"

TEXTS = re.compile(rb'"(?:[^"\\]++|\\.)*+(?:"|\\?\Z)', re.DOTALL)
"""Strings of JSON; one that never ends is taken whole, and so looked at once."""

NEW_LINE = re.compile(r"\r\n?")


class Unreadable(LabError):
    """A file cannot be graded; the message says why."""


class Submission(msgspec.Struct, frozen=True):
    """A file that was handed in."""

    path: Path  # where it is
    # Never taken from the notebook, which its author can edit
    student: str
    slug: str  # of which lab
    team: tuple[str, ...] = ()  # all who worked on it, if several did

    @property
    def name(self) -> str:
        """What to call it, and its result's file."""
        return f"{self.student}.{self.slug}"


def content(path: Path) -> bytes:
    """Return the bytes of a regular file of a size that makes sense.

    Raises `Unreadable` if it is something else: a link, a pipe, a folder, too long, not
    to be read.
    """
    odd = oddity(path)  # looked at before, since opening a device may move it
    if odd:
        raise Unreadable(odd)
    try:
        # It may be another one by now: follow no link, and wait for no pipe.
        handle = os.open(path, os.O_RDONLY | NO_SURPRISE)
    except OSError as error:
        reason = f"it cannot be read: {error.strerror}"
        raise Unreadable(reason) from None
    try:
        status = os.fstat(handle)
        if not stat.S_ISREG(status.st_mode):
            raise Unreadable(_not_a_file(status.st_mode))
        if status.st_size > MAX_BYTES:
            reason = (
                f"it has {status.st_size / 2**20:.0f} MiB, and {MAX_BYTES >> 20} are "
                "allowed: clear its outputs and submit it again"
            )
            raise Unreadable(reason)
        with open(handle, "rb", closefd=False) as file:
            return file.read(MAX_BYTES)
    finally:
        os.close(handle)


def digest(data: bytes) -> str:
    """Return what stands for a file's content."""
    return sha256(data).hexdigest()


def notebook(data: bytes) -> Any:
    """Return the notebook in some bytes, in the format of today, without outputs.

    Raises `Unreadable` if there is none.
    """
    try:
        _require_few_parts(data)
        raw = json.loads(data if is_unicode(data) else data.decode("cp1252", "replace"))
        _require_shape(raw)
        _require_few(_cells_of(raw))
        _forget_outputs(raw)
        read = _converted(raw)
    except Unreadable:
        raise
    except RecursionError:
        reason = "it is nested too deep to be a notebook"
        raise Unreadable(reason) from None
    except (json.JSONDecodeError, UnicodeDecodeError):
        reason = (
            "it is not a valid notebook: the file is incomplete or of another type; "
            "save it in Jupyter and submit it again"
        )
        raise Unreadable(reason) from None
    except Exception as error:  # noqa: BLE001  # whatever a converter trips over
        said = " ".join(str(error).split())[:200]
        reason = f"it is not a valid notebook: {type(error).__name__}: {said}"
        raise Unreadable(reason) from None
    for cell in read.cells:
        # Line numbers must agree with Python's.
        cell["source"] = NEW_LINE.sub("\n", cell.source)
    _require_size(read)
    return read


def oddity(path: Path) -> str:
    """Return what a path is if it is no file, as a sentence; empty if it is one."""
    try:
        mode = path.lstat().st_mode
    except OSError:
        return ""  # opening it reports why
    return "" if stat.S_ISREG(mode) else _not_a_file(mode)


def _not_a_file(mode: int) -> str:
    kind = next((name for is_one, name in KINDS if is_one(mode)), "no file")
    return f"it is {kind}: submit the notebook itself"


def _require_few_parts(data: bytes) -> None:
    """Refuse what would fill the memory, before it is read."""
    found = _parts_of(data)
    if found > MAX_PARTS and b"\0" not in data:  # brackets that were printed are text
        found = _parts_of(TEXTS.sub(b"", data))
    if found > MAX_PARTS:
        raise Unreadable(TOO_MANY_PARTS)


def _parts_of(data: bytes) -> int:
    return data.count(b"[") + data.count(b"{")


def _require_shape(raw: Any) -> None:
    """Refuse what is not even the outline of a notebook."""
    if type(raw) is not dict or not ({"cells", "worksheets"} & set(raw)):
        reason = "it is JSON, but not a notebook: it has no cells"
        raise Unreadable(reason)
    if _depth_beyond(raw, MAX_DEPTH):
        reason = "it is nested too deep to be a notebook"
        raise Unreadable(reason)


def _depth_beyond(value: Any, most: int) -> bool:
    if most == 0:
        return True
    parts = value.values() if type(value) is dict else value
    if type(value) not in (dict, list):
        return False
    return any(_depth_beyond(one, most - 1) for one in parts)


def is_unicode(data: bytes) -> bool:
    """Tell whether a notebook is written as notebooks are, and not in a code page."""
    try:
        data.decode(json.detect_encoding(data))
    except UnicodeDecodeError:
        return False
    return True


def _forget_outputs(raw: Any) -> None:
    """Take away what a submission says it printed, and tags that are none."""
    for cell in _cells_of(raw):
        if type(cell) is not dict:
            continue
        if "outputs" in cell:
            cell["outputs"] = []
        marks = cell.get("metadata")
        if type(marks) is dict and "tags" in marks:
            marks["tags"] = _sound_tags(marks["tags"])


def _cells_of(raw: Any) -> list[Any]:
    sheets = raw.get("worksheets", [])
    return [*raw.get("cells", []), *(one for sheet in sheets for one in sheet["cells"])]


def _require_few(cells: Sequence[Any]) -> None:
    """Refuse what would take minutes to convert."""
    if len(cells) > MAX_CELLS:
        reason = f"it has {len(cells):,} cells, and {MAX_CELLS:,} are allowed"
        raise Unreadable(reason)


def _sound_tags(tags: Any) -> list[str]:
    """Return those tags that are some: one that is not would spoil all cells."""
    found = [one for one in tags if type(one) is str] if type(tags) is list else []
    return [one for one in dict.fromkeys(found) if one and "," not in one]


def _converted(raw: Any) -> Any:
    """Return a notebook of any format in that of today, and valid."""
    nbformat = load("nbformat", "notebook")
    # What no encoding holds, such as half of a pair of surrogates, becomes "?".
    text = json.dumps(raw, ensure_ascii=False).encode("utf-8", "replace").decode()
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # what is missing in old formats is made here
        read = nbformat.convert(nbformat.reader.reads(text), FORMAT)
        read.nbformat_minor = MINOR
        for number, cell in enumerate(read.cells, start=1):
            cell["id"] = f"cell-{number}"
        _, read = nbformat.validator.normalize(read, strip_invalid_metadata=True)
        nbformat.validate(read)
    return read


def _require_size(read: Any) -> None:
    for cell in read.cells:
        if len(cell.source) > MAX_CELL_CHARS:
            reason = (
                f"one of its cells has {len(cell.source):,} characters, and "
                f"{MAX_CELL_CHARS:,} are allowed"
            )
            raise Unreadable(reason)
    code = sum(len(one.source) for one in read.cells if one.cell_type == "code")
    if code > MAX_CODE_CHARS:
        reason = f"its code has {code:,} characters, and {MAX_CODE_CHARS:,} are allowed"
        raise Unreadable(reason)
