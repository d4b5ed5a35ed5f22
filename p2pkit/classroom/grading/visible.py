"""Run a submission's notebook from top to bottom with nbval.

This tells a student whether the notebook runs, and earns no points: skip comments, tags
and stored outputs can make any cell pass. The kernel runs untrusted code, so it is a
separate process that `confine` isolates.
"""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from copy import deepcopy
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import msgspec

from p2pkit.classroom.grading.confine import WALLS, WALLS_FILE, command_for
from p2pkit.classroom.grading.notebooks import Unreadable, content
from p2pkit.classroom.lab_files.release import (
    put_beside,
)
from p2pkit.classroom.labs.telling import NO_PICTURES
from p2pkit.core.libraries import load

LIMIT_S = 180.0

CELL_S = 60
"""Seconds for one cell: a check of a lab takes less than half of it."""

MAX_REPORT_BYTES = 4 << 20
SAID_CHARS = 300
START = (
    # What checks formats of addresses takes a second to load, and no notebook has one.
    "import sys; sys.modules['rfc3987_syntax'] = None; "
    "import pytest; sys.exit(pytest.main(sys.argv[1:]))"
)

COLORS = re.compile(r"(\x1b|#x1B)\[[0-9;]*m")
"""What colors text in a terminal, as it is and as pytest writes it into XML."""

ALL_AGAIN = "lab.grade()"
"""A cell that makes all checks once more, each of which has a cell above."""

ERROR = re.compile(r"[A-Za-z_.]*(Error|Exception|Interrupt|Exit|Timeout)\b.*")


class CellRun(msgspec.Struct, frozen=True):
    """A cell that did not run to its end: its number among code cells, and why."""

    cell: int
    why: str


class VisibleRun(msgspec.Struct, frozen=True):
    """How a notebook ran."""

    # Code cells that ran to their end, and that did not
    ran: int = 0
    failed: int = 0
    failures: tuple[CellRun, ...] = ()  # the latter
    stopped: str = ""  # why there is no more to tell; else empty
    walls: tuple[str, ...] = ()  # what it was confined by


def run_visible(
    notebook: Any,
    limit_s: float = LIMIT_S,
    *,
    package: Path | None = None,
    trust: bool = False,
) -> VisibleRun:
    """Run a restored notebook and return how that went.

    `notebook`: with the lab's own cells as they were released. `limit_s`: seconds for
    all of it. `package`: of the lab, where the kit does not have it. `trust`: whether
    to run it even if it cannot be fully isolated.
    """
    with _folder() as place:
        put_beside(package, place)
        text = load("nbformat", "notebook").writes(_without_repeats(notebook))
        (place / "lab.ipynb").write_text(text, encoding="utf-8")
        in_time = _run(command_for(_pytest(), trust=trust), place, limit_s)
        walls = _walls(place / WALLS_FILE)
        if walls != WALLS and not trust:
            return VisibleRun(stopped=f"it was not run: {_lacking(walls)}", walls=walls)
        if not in_time:
            return VisibleRun(stopped=f"it took more than {limit_s:g} s", walls=walls)
        return _read(place / "report.xml", walls)


def why_not_visible() -> str:
    """Return why notebooks cannot be run here; an empty string if they can.

    This isolates a command that does nothing, since no system setting predicts whether
    isolation will succeed.
    """
    with _folder() as place:
        _run(command_for([sys.executable, "-c", ""]), place, LIMIT_S)
        walls = _walls(place / WALLS_FILE)
        return "" if walls == WALLS else _lacking(walls)


def _lacking(walls: Sequence[str]) -> str:
    missing = [one for one in WALLS if one not in walls]
    return f"this machine cannot isolate a Jupyter kernel with {' and '.join(missing)}"


def _without_repeats(notebook: Any) -> Any:
    """Return the notebook, with nothing in the cell that repeats all others."""
    left = deepcopy(notebook)
    for cell in left.cells:
        if cell.cell_type == "code" and cell.source.strip() == ALL_AGAIN:
            cell.source = ""
    return left


def _run(command: list[str], place: Path, limit_s: float) -> bool:
    """Run a command, and nothing longer; return whether it ended in time."""
    process = subprocess.Popen(
        command,
        cwd=place,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        env=_environment(place),
        start_new_session=True,
    )
    try:
        process.wait(limit_s)
    except subprocess.TimeoutExpired:
        return False
    else:
        return True
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)  # its session is all that it started
        process.wait()


def _pytest() -> list[str]:
    return [
        sys.executable, "-c", START, "-q", "-p", "no:cacheprovider", "-p", "nbval",
        "--nbval-lax", "--nbval-current-env", f"--nbval-cell-timeout={CELL_S}",
        "-c", os.devnull, "--rootdir=.", "--confcutdir=.", "--junitxml=report.xml",
        "lab.ipynb",
    ]  # fmt: skip


def _environment(place: Path) -> dict[str, str]:
    """Return the few variables that a kernel needs; none of the teacher's own."""
    found = [one for one in sys.path if one]
    return {
        "HOME": str(place), "TMPDIR": str(place), "JUPYTER_RUNTIME_DIR": str(place),
        "IPYTHONDIR": str(place), "MPLCONFIGDIR": str(place), "LANG": "C.UTF-8",
        "PATH": os.path.dirname(sys.executable), "PYTHONPATH": os.pathsep.join(found),
        "PYTHONNOUSERSITE": "1", "PYTHONDONTWRITEBYTECODE": "1",
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", NO_PICTURES: "1",
    }  # fmt: skip


@contextlib.contextmanager
def _folder() -> Iterator[Path]:
    """Make a folder for a while; a hostile notebook may leave anything in it."""
    place = Path(tempfile.mkdtemp(prefix="p2pkit-visible-"))
    try:
        yield place
    finally:
        try:
            shutil.rmtree(place, ignore_errors=True)
        except RecursionError:  # a thousand folders in each other
            subprocess.run(["rm", "-rf", "--", os.fspath(place)], check=False)


def _walls(path: Path) -> tuple[str, ...]:
    try:
        return tuple(content(path)[:500].decode().splitlines())
    except (Unreadable, ValueError):
        return ()


def _read(path: Path, walls: tuple[str, ...]) -> VisibleRun:
    """Read a report that a hostile notebook may have written."""
    try:
        text = content(path)
        if len(text) > MAX_REPORT_BYTES:
            return VisibleRun(stopped="its report cannot be read", walls=walls)
        if b"<!" in text.replace(b"<![CDATA[", b""):  # no entities that grow
            return VisibleRun(stopped="its report cannot be read", walls=walls)
        cells = list(ElementTree.fromstring(text).iter("testcase"))
    except (Unreadable, ElementTree.ParseError, ValueError):
        return VisibleRun(stopped="its kernel ended without a report", walls=walls)
    failures = []
    for number, cell in enumerate(cells, start=1):
        for kind in ("failure", "error"):
            found = cell.find(kind)
            if found is not None:
                failures.append(CellRun(number, _last_line(found)))
    return VisibleRun(
        len(cells) - len(failures), len(failures), tuple(failures), walls=walls
    )


def _last_line(found: ElementTree.Element) -> str:
    """Return what a traceback ends with; what comes behind it is nbval's own."""
    # The message may have been cut in the middle, with a line that says so.
    text = COLORS.sub("", found.text or found.get("message") or "")
    lines = [one.strip() for one in text.splitlines() if one.strip()]
    errors = [one for one in lines if ERROR.match(one)]
    return (errors or lines or ["it failed"])[-1][:SAID_CHARS]
