"""Run a submission's notebook from top to bottom with nbval.

This reports whether the notebook runs and what its check cells show. It earns no
points, since the student's cells can forge both. The kernel runs untrusted code, so it
is a separate process that `confine` isolates.
"""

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
from itertools import product
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import msgspec

from p2pkit.classroom.grading.notebooks import Unreadable, content
from p2pkit.classroom.grading.results import CellRun, CheckRun, VisibleRun
from p2pkit.classroom.grading.running import confine
from p2pkit.classroom.grading.running.confine import (
    ISOLATION_LAYERS,
    WALLS_FILE,
    command_for,
)
from p2pkit.classroom.lab_files.release import copy_package
from p2pkit.classroom.labs.check_report import NO_PICTURES
from p2pkit.cluster.processes import private
from p2pkit.core.libraries import load
from p2pkit.runtime.debuggers import undebugged_children

TIMEOUT_S = 180.0

CELL_TIMEOUT_S = 60
"""Time limit for one cell; a lab's check takes less than half of it."""

MAX_REPORT_BYTES = 4 << 20
MAX_ERROR_CHARS = 300
PYTEST_SCRIPT = (
    # This URI format validator takes a second to load, and no notebook needs it.
    "import sys; sys.modules['rfc3987_syntax'] = None; "
    "import pytest; sys.exit(pytest.main(sys.argv[1:]))"
)

COLORS = re.compile(r"(\x1b|#x1B)\[[0-9;]*m")
"""ANSI color codes, both raw and as pytest escapes them in XML."""

GRADE_CALL = "lab.grade()"
"""The cell that repeats all checks, each of which has its own cell above."""

ERROR = re.compile(r"[A-Za-z_.]*((Error|Exception|Interrupt|Exit)(:|$)|Timeout\b)")


def run_visible(
    notebook: Any,
    limit_s: float = TIMEOUT_S,
    *,
    package: Path | None = None,
    trust: bool = False,
) -> VisibleRun:
    """Run a restored notebook and return the result.

    `notebook`: with the lab's own cells as released. `limit_s`: time limit for the
    whole run. `package`: the lab's package, if it is not part of p2pkit. `trust`:
    whether to run it even if it cannot be fully isolated.
    """
    notebook = deepcopy(notebook)
    for cell in notebook.cells:
        if cell.cell_type == "code" and cell.source.strip() == GRADE_CALL:
            cell.source = ""
    with _temp_folder() as place:
        copy_package(package, place)
        text = load("nbformat", "notebook").writes(notebook)
        (place / "lab.ipynb").write_text(text, encoding="utf-8")
        in_time = _run(command_for(_pytest(), trust=trust), place, limit_s)
        walls = _read_layers(place / WALLS_FILE)
        if walls != ISOLATION_LAYERS and not trust:
            return VisibleRun(stopped=f"it was not run: {_missing(walls)}", walls=walls)
        if not in_time:
            return VisibleRun(stopped=f"it took more than {limit_s:g} s", walls=walls)
        return _read_report(place / "report.xml", walls)


def why_not_visible(confidential: Sequence[Path | None] = ()) -> str:
    """Return why notebooks cannot be run here, and the remedy; empty if they can.

    This isolates a command that does nothing, since no system setting predicts whether
    isolation will succeed. No notebook may be able to read a `confidential` path.
    """
    confidential = [*confidential, Path(tempfile.gettempdir())]  # other jobs' notebooks
    for path, folder in product(confidential, confine._readable_paths()):
        if path and path.resolve().is_relative_to(folder.resolve()):
            return f"they could read {path}; move it out of {folder}"
    with _temp_folder() as place:
        _run(command_for([sys.executable, "-c", ""]), place, TIMEOUT_S)
        walls = _read_layers(place / WALLS_FILE)
    if walls == ISOLATION_LAYERS:
        return ""
    return ". ".join([_missing(walls), *_remedies(walls)])


def _remedies(walls: Sequence[str]) -> Iterator[str]:
    """Yield what to do about each isolation layer that is not in `walls`."""
    if confine.NETWORK not in walls:
        refused = private.why_no_private_network()
        yield refused.remedy if refused else "Allow PID, IPC and mount namespaces"
    elif confine.PROCESSES_APART not in walls:
        yield f"Mounting a new /proc or root is denied. {private.CONTAINER_REMEDY}"
        yield "A seccomp filter must allow mount_setattr, pivot_root and umount2"
    if confine.FOLDERS not in walls:
        yield "Use Linux 5.13 or newer, with Landlock enabled and allowed by seccomp"
    if confine.LIMITS not in walls:
        yield "Allow setting resource limits, and 2 GiB of virtual memory: ulimit -Ha"


def _missing(walls: Sequence[str]) -> str:
    missing = [layer for layer in ISOLATION_LAYERS if layer not in walls]
    return f"this machine cannot isolate a Jupyter kernel with {' and '.join(missing)}"


@undebugged_children()
def _run(command: list[str], place: Path, limit_s: float) -> bool:
    """Run a command with a time limit; return whether it finished in time."""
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
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)  # kills everything that it started
        process.wait()
    return True


def _pytest() -> list[str]:
    # In lax mode a cell fails only if it raises. The plugin adds the checks' verdicts.
    return [
        sys.executable, "-c", PYTEST_SCRIPT, "-q", "-p", "no:cacheprovider", "-pnbval",
        "--nbval-lax", "--nbval-current-env", f"--nbval-cell-timeout={CELL_TIMEOUT_S}",
        "-c", os.devnull, "--rootdir=.", "--confcutdir=.", "--junitxml=report.xml",
        "-pp2pkit.pytest_plugin", "lab.ipynb",
    ]  # fmt: skip


def _environment(place: Path) -> dict[str, str]:
    """Return the few variables that a kernel needs; none of the teacher's secrets."""
    return {
        "HOME": str(place),
        "TMPDIR": str(place),
        "JUPYTER_RUNTIME_DIR": str(place),
        "IPYTHONDIR": str(place),
        "MPLCONFIGDIR": str(place),
        "LANG": "C.UTF-8",
        "PATH": os.path.dirname(sys.executable),
        "PYTHONNOUSERSITE": "1",
        "PYTHONPATH": os.pathsep.join(filter(None, sys.path)),
        NO_PICTURES: "1",
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "PYTHONDONTWRITEBYTECODE": "1",
        "LD_LIBRARY_PATH": os.environ.get("LD_LIBRARY_PATH", ""),
        "OPENBLAS_NUM_THREADS": "1",  # one per core may exceed `MAX_PROCESSES`
    }


@contextlib.contextmanager
def _temp_folder() -> Iterator[Path]:
    """Create a temporary folder; a hostile notebook may leave anything in it."""
    place = Path(tempfile.mkdtemp(prefix="p2pkit-visible-")).resolve()
    try:
        yield place
    finally:
        try:
            shutil.rmtree(place, ignore_errors=True)
        except RecursionError:  # a thousand nested folders
            subprocess.run(["rm", "-rf", "--", os.fspath(place)], check=False)


def _read_layers(path: Path) -> tuple[str, ...]:
    try:
        return tuple(content(path)[:500].decode().splitlines())
    except Unreadable, ValueError:
        return ()


def _read_report(path: Path, walls: tuple[str, ...]) -> VisibleRun:
    """Read a report that a hostile notebook may have written."""
    try:
        text = content(path)
        # Declarations are refused to prevent entity expansion.
        if len(text) > MAX_REPORT_BYTES or b"<!" in text.replace(b"<![CDATA[", b""):
            return VisibleRun(stopped="its report cannot be read", walls=walls)
        report = ElementTree.fromstring(text)
        cells = list(report.iter("testcase"))
        checks = _read_checks(report)
    except Unreadable, ElementTree.ParseError, ValueError, msgspec.MsgspecError:
        return VisibleRun(stopped="its kernel ended without a report", walls=walls)
    failures = [
        CellRun(number, _last_line(element))
        for number, cell in enumerate(cells, start=1)
        for kind in ("failure", "error")
        if (element := cell.find(kind)) is not None
    ]
    failed = len(failures)
    ran = len(cells) - failed
    return VisibleRun(ran, failed, tuple(failures), walls=walls, checks=checks)


def _read_checks(report: ElementTree.Element) -> tuple[CheckRun, ...]:
    """Return the first verdict of each check in a report."""
    checks: dict[str, CheckRun] = {}
    for element in report.iterfind(".//property[@name='p2pkit_check']"):
        check = msgspec.json.decode(element.get("value", ""), type=CheckRun)
        checks.setdefault(check.id, check)
    return tuple(checks.values())


def _last_line(element: ElementTree.Element) -> str:
    """Return a traceback's final error line, skipping nbval's trailing text."""
    # The message may be truncated in the middle, with a line that says so.
    text = COLORS.sub("", element.text or element.get("message") or "")
    lines = [line.strip() for line in text.splitlines() if line.strip()]
    errors = [line for line in lines if ERROR.match(line)]
    return (errors or lines or ["it failed"])[-1][:MAX_ERROR_CHARS]
