"""The bundles from which the playground's worker starts Python."""

import gzip
import json
import re
import shutil
import subprocess
import tempfile
from pathlib import Path
from zipfile import ZipFile

from hatchling.builders.wheel import WheelBuilder

from docs.book import ROOT
from docs.playground.catalog import WORKER_FILES

COMPILER = ROOT / "docs" / "playground" / "bytecode.mjs"

PYODIDE_FILES = (
    "pyodide.mjs",
    "pyodide.asm.mjs",
    "pyodide.asm.wasm",
    "pyodide-lock.json",
    "python_stdlib.zip",
)

UNUSED = re.compile(
    r"^p2pkit/(aio|classroom|cli|course|harness|systems|view/static)/"
    r"|^numpy/.*\.(pyi|[ach])$"
    r"|^[^/]+\.data/"
    r"|/tests/"
)
"""The paths in a wheel that no run needs."""

LATE = re.compile(r"networkx|numpy")
"""The paths that the engine's import does not need, and that download meanwhile."""

Files = dict[str, bytes]


def write_bundles(folder: Path, pyodide: Path, wheels: list[Path]) -> dict[str, int]:
    """Write the bundles, and return their sizes in the order of their use."""
    with tempfile.TemporaryDirectory() as temporary:
        scratch = Path(temporary)
        for name in PYODIDE_FILES:
            shutil.copy(pyodide / name, scratch)
        with ZipFile(scratch / "packages.zip", "w") as archive:
            for name, content in _site_packages(wheels, temporary).items():
                archive.writestr(name, content)
        subprocess.run(["node", COMPILER, pyodide, scratch], check=True)
        python = {name: (scratch / name).read_bytes() for name in PYODIDE_FILES}
        packages = _used_files(scratch / "packages.zip")
    late = {name: packages.pop(name) for name in list(packages) if LATE.match(name)}
    # Not named .gz, which some servers send as an encoding for the browser to undo.
    bundles = {"python.bin": python, "packages.bin": packages, "libraries.bin": late}
    return {name: write_bundle(folder / name, files) for name, files in bundles.items()}


def write_bundle(path: Path, files: Files) -> int:
    """Write a line of JSON with names and sizes, then the contents, all as one gzip.

    A browser unpacks this itself, much faster than Pyodide unpacks an archive. Returns
    the size in bytes.
    """
    index = json.dumps([(name, len(content)) for name, content in files.items()])
    joined = b"".join([index.encode(), b"\n", *files.values()])
    return path.write_bytes(gzip.compress(joined, compresslevel=6, mtime=0))


def _site_packages(wheels: list[Path], scratch: str) -> Files:
    """Return the files of our wheel, of `wheels` and of the engine."""
    [ours] = WheelBuilder(str(ROOT)).build(directory=scratch, versions=["standard"])
    files: Files = {}
    for wheel in (Path(ours), *wheels):
        files |= _used_files(wheel)
    for path in WORKER_FILES:
        files[path.relative_to(ROOT).as_posix()] = path.read_bytes()
    return files


def _used_files(path: Path) -> Files:
    with ZipFile(path) as archive:
        names = [entry.filename for entry in archive.infolist() if not entry.is_dir()]
        return {name: archive.read(name) for name in names if not UNUSED.search(name)}
