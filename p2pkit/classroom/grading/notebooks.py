"""Read a submitted file as a notebook, treating its content as untrusted."""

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
from p2pkit.runtime.files import decode_text

MAX_BYTES = 64 << 20
"""Maximum file size; 1,000 times a typical notebook, to allow for huge outputs."""

MAX_CONTAINERS = 2_000_000
"""Maximum JSON lists and objects; an empty one takes 30 times its text in memory."""

MAX_CELLS = 1_000
MAX_CELL_CHARS = 50_000

MAX_CODE_CHARS = 400_000
"""Maximum code in all cells together; Python parses some text in quadratic time."""

MAX_DEPTH = 40
"""Maximum nesting depth of a notebook's JSON; widget outputs need ten levels."""

FORMAT = 4
MINOR = 5

FILE_TYPES = (
    (stat.S_ISLNK, "a symbolic link, which could lead to another's work"),
    (stat.S_ISDIR, "a folder"),
    (stat.S_ISFIFO, "a named pipe"),
    (stat.S_ISSOCK, "a socket"),
    (stat.S_ISCHR, "a device"),
    (stat.S_ISBLK, "a device"),
)
"""File types other than a regular file, with their descriptions."""

SAFE_OPEN_FLAGS = getattr(os, "O_NOFOLLOW", 0) | getattr(os, "O_NONBLOCK", 0)
"""Flags to open a path that may be a link or a pipe; Windows has neither."""

TOO_MANY_PARTS = "it has too many JSON elements: clear its outputs and submit it again"

JSON_STRINGS = re.compile(rb'"(?:[^"\\]++|\\.)*+(?:"|\\?\Z)', re.DOTALL)
"""Matches JSON strings; an unterminated one matches to the end, so it is read once."""

SHOWN_POINTS = re.compile(
    r'"(\w[\w.-]{0,40}) (?:[^"\\]|\\[^n]){0,300}?: (\d+(?:\.\d+)?) of [\d.]+ points'
)
"""The first line of a `CheckReport`, at the start of a JSON string."""

NEW_LINE = re.compile(r"\r\n?")


class Unreadable(LabError):
    """A file cannot be graded; the message says why."""


class Submission(msgspec.Struct, frozen=True):
    """A submitted file."""

    path: Path  # location of the file
    # Never taken from the notebook, which its author can edit
    student: str
    slug: str  # the lab
    team: tuple[str, ...] = ()  # all authors, if there are several
    aliases: tuple[str, ...] = ()  # the authors' ids while Moodle hid their names

    @property
    def name(self) -> str:
        """The submission's display name, which also names its result file."""
        return f"{self.student}.{self.slug}"


def content(path: Path) -> bytes:
    """Return the bytes of a regular file within the size limit.

    Raises `Unreadable` for a link, a pipe, a folder, or a file that is too large or
    cannot be read.
    """
    if odd := file_type_error(path):  # first: opening a device can have side effects
        raise Unreadable(odd)
    try:
        # The file may have been swapped: do not follow a link or block on a pipe.
        handle = os.open(path, os.O_RDONLY | SAFE_OPEN_FLAGS)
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
            return file.read(status.st_size)
    finally:
        os.close(handle)


def digest(data: bytes) -> str:
    """Return the SHA-256 hex digest of a file's content."""
    return sha256(data).hexdigest()


def notebook(data: bytes) -> Any:
    """Parse bytes into a notebook in the current format, without outputs.

    Raises `Unreadable` if they are not a valid notebook.
    """
    try:
        _limit_containers(data)
        raw = json.loads(_text(data))
        _require_shape(raw)
        _limit_cells(_cells_of(raw))
        _strip_outputs(raw)
        read = _converted(raw)
    except Unreadable:
        raise
    except RecursionError:
        reason = "it is nested too deep to be a notebook"
        raise Unreadable(reason) from None
    except json.JSONDecodeError:
        reason = (
            "it is not a valid notebook: the file is incomplete or of another type; "
            "save it in Jupyter and submit it again"
        )
        raise Unreadable(reason) from None
    except Exception as error:  # noqa: BLE001  # whatever a converter trips over
        text = " ".join(str(error).split())[:200]
        reason = f"it is not a valid notebook: {type(error).__name__}: {text}"
        raise Unreadable(reason) from None
    for cell in read.cells:
        # Line numbers must agree with Python's.
        cell["source"] = NEW_LINE.sub("\n", cell.source)
    _require_size(read)
    return read


def shown_points(data: bytes) -> dict[str, float]:
    """Return the points that a file's saved outputs show, by check; anyone's claim."""
    verdicts = SHOWN_POINTS.findall(_text(data))
    return {check_id: float(points) for check_id, points in verdicts}


def file_type_error(path: Path) -> str:
    """Return an error message if a path is not a regular file, else ""."""
    try:
        mode = path.lstat().st_mode
    except OSError:
        return ""  # opening it reports why
    return "" if stat.S_ISREG(mode) else _not_a_file(mode)


def _not_a_file(mode: int) -> str:
    kind = next((name for is_one, name in FILE_TYPES if is_one(mode)), "no file")
    return f"it is {kind}: submit the notebook itself"


def _limit_containers(data: bytes) -> None:
    """Reject JSON that would exhaust memory, before parsing it."""
    count = _count_containers(data)
    if count > MAX_CONTAINERS and b"\0" not in data:  # ignore brackets inside strings
        count = _count_containers(JSON_STRINGS.sub(b"", data))
    if count > MAX_CONTAINERS:
        raise Unreadable(TOO_MANY_PARTS)


def _count_containers(data: bytes) -> int:
    return data.count(b"[") + data.count(b"{")


def _require_shape(raw: Any) -> None:
    """Reject JSON that lacks the basic structure of a notebook."""
    if type(raw) is not dict or not ({"cells", "worksheets"} & set(raw)):
        reason = "it is JSON, but not a notebook: it has no cells"
        raise Unreadable(reason)
    _limit_depth(raw, MAX_DEPTH)


def _limit_depth(value: Any, most: int) -> None:
    if most == 0:
        raise RecursionError
    if type(value) in (dict, list):
        children = value.values() if type(value) is dict else value
        for child in children:
            _limit_depth(child, most - 1)


def _text(data: bytes) -> str:
    """Decode a notebook, or read a ledger's file in a code page as when it was graded.

    A batch refuses every other file that is not Unicode.
    """
    return decode_text(data) if is_unicode(data) else data.decode("cp1252", "replace")


def is_unicode(data: bytes) -> bool:
    """Return whether a notebook is encoded as Unicode rather than a code page."""
    try:
        decode_text(data)
    except UnicodeDecodeError:
        return False
    return True


def _strip_outputs(raw: Any) -> None:
    """Remove a submission's stored outputs and invalid tags."""
    for cell in _cells_of(raw):
        if type(cell) is not dict:
            continue
        if "outputs" in cell:
            cell["outputs"] = []
        marks = cell.get("metadata")
        if type(marks) is dict and "tags" in marks:
            # An invalid tag would fail the whole notebook.
            tags = marks["tags"] if type(marks["tags"]) is list else []
            unique = dict.fromkeys(tag for tag in tags if type(tag) is str)
            marks["tags"] = [tag for tag in unique if tag and "," not in tag]


def _cells_of(raw: Any) -> list[Any]:
    sheets = raw.get("worksheets", [])
    return [
        *raw.get("cells", []),
        *(cell for sheet in sheets for cell in sheet["cells"]),
    ]


def _limit_cells(cells: Sequence[Any]) -> None:
    """Reject a notebook with so many cells that converting would take minutes."""
    if len(cells) > MAX_CELLS:
        reason = f"it has {len(cells):,} cells, and {MAX_CELLS:,} are allowed"
        raise Unreadable(reason)


def _converted(raw: Any) -> Any:
    """Convert a notebook to the current format, and validate it."""
    nbformat = load("nbformat", "notebook")
    # Unencodable characters, such as lone surrogates, become "?".
    text = json.dumps(raw, ensure_ascii=False).encode("utf-8", "replace").decode()
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # fields missing in old formats are added here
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
    code = sum(len(cell.source) for cell in read.cells if cell.cell_type == "code")
    if code > MAX_CODE_CHARS:
        reason = f"its code has {code:,} characters, and {MAX_CODE_CHARS:,} are allowed"
        raise Unreadable(reason)
