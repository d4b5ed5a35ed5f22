"""The playground's packages: npm's, the browser's wheels, and their licenses."""

import json
import re
import shutil
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path
from zipfile import ZipFile

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from docs.book import ROOT

DOWNLOADS = ROOT / "build" / "downloads"
MAX_DOWNLOAD_S = 600

PYTHON_VERSION = "3.14"
PLATFORM = "pyemscripten_2026_0_wasm32"
"""With `PYTHON_VERSION`, the target of the Pyodide that package.json pins."""

PYODIDE_NOTICE = """\
Pyodide is distributed with parts of its library compiled to bytecode, and otherwise
unchanged, under the Mozilla Public License 2.0:
https://mozilla.org/MPL/2.0/
Its source is at https://github.com/pyodide/pyodide
It contains CPython, Copyright (c) 2001 Python Software Foundation, under the PSF
License: https://docs.python.org/3/license.html
"""
VIS_NOTICE = """\
Copyright (c) 2011-2017 Almende B.V., and 2017-2019 the visjs contributors.
It is distributed unchanged, with its notice, under the MIT License:
https://opensource.org/licenses/MIT
"""


class DownloadError(Exception):
    """A package could not be downloaded. Its notes hold the tool's own errors."""


def npm_packages(manifest: Path) -> Path:
    """Install the packages of a package.json, and return their node_modules."""
    folder = DOWNLOADS / "npm"
    pins = manifest.read_text("utf-8")
    if not _holds(folder, pins):
        if not (npm := shutil.which("npm")):
            reason = "npm is not installed; it comes with Node.js"
            raise DownloadError(reason)
        _make_empty(folder)
        shutil.copy(manifest, folder)
        options = ["--ignore-scripts", "--no-package-lock", "--no-audit", "--no-fund"]
        _download("npm", [npm, "install", "--fetch-retries=1", *options], folder, pins)
    return folder / "node_modules"


def browser_wheels(names: Iterable[str]) -> list[Path]:
    """Download the browser's wheels of the versions in constraints.txt."""
    folder = DOWNLOADS / "wheels"
    wanted = [_pin(name) for name in names]
    wanted += [f"--python-version={PYTHON_VERSION}", f"--platform={PLATFORM}"]
    pins = "\n".join(wanted)
    if not _holds(folder, pins):
        _make_empty(folder)
        pip = [sys.executable, "-m", "pip", "--disable-pip-version-check", "download"]
        options = ["--quiet", "--no-deps", "--only-binary=:all:"]
        _download("pip", [*pip, *options, *wanted], folder, pins)
    return sorted(folder.glob("*.whl"))


def _pin(name: str) -> str:
    """Return a package's pin for the browser. pip would read markers as for itself."""
    lines = (ROOT / "constraints.txt").read_text("utf-8").splitlines()
    for pin in (Requirement(line) for line in lines if not line.startswith("#")):
        applies = not pin.marker or pin.marker.evaluate({"sys_platform": "emscripten"})
        if applies and canonicalize_name(pin.name) == canonicalize_name(name):
            return f"{name}{pin.specifier}"
    reason = f"constraints.txt has no pin of {name} for the browser; add one"
    raise LookupError(reason)


def _holds(folder: Path, pins: str) -> bool:
    mark = folder / "pins.txt"
    return mark.is_file() and mark.read_text("utf-8") == pins


def _make_empty(folder: Path) -> None:
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)


def _download(tool: str, command: list[str], folder: Path, pins: str) -> None:
    try:
        subprocess.run(
            command,
            cwd=folder,
            check=True,
            timeout=MAX_DOWNLOAD_S,
            stderr=subprocess.PIPE,
        )
    except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
        failure = DownloadError(f"{tool} could not download its packages")
        failure.add_note((error.stderr or b"").decode(errors="replace"))
        raise failure from error
    (folder / "pins.txt").write_text(pins, "utf-8")


def licenses(modules: Path, wheels: list[Path]) -> str:
    """Return the licenses of all that the playground serves, as one text."""

    def title(name: str) -> str:
        about = json.loads((modules / name / "package.json").read_text("utf-8"))
        return f"{name} {about['version']}"

    texts = {
        "p2pkit": (ROOT / "LICENSE").read_text("utf-8"),
        title("pyodide"): PYODIDE_NOTICE,  # its package has no license file
        title("ace-builds"): (modules / "ace-builds" / "LICENSE").read_text("utf-8"),
        "vis-network": VIS_NOTICE,
    }
    for wheel in wheels:
        with ZipFile(wheel) as source:
            for name in source.namelist():
                if re.search(r"\.dist-info/.*LICENSE", name):
                    texts[name] = source.read(name).decode()
    return "\n\n".join(f"==== {name} ====\n\n{text}" for name, text in texts.items())
