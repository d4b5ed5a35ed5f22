"""Helpers to list, parse and measure the files that the repository tests check."""

import ast
import functools
import gc
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
PACKAGE = ROOT / "p2pkit"
TESTS = ROOT / "tests"
KIT = (
    "core", "sim", "net", "faults", "protocols", "attacks", "observe", "cluster",
    "calls", "scenes", "view", "cli", "textbook", "pickling", "introspection",
    "runtime", "untrusted",
)  # fmt: skip


def name_of(path: Path) -> str:
    return path.relative_to(ROOT).as_posix()


@functools.cache
def repository_files() -> tuple[Path, ...]:
    """Return all files that are committed, or that ``git add .`` would add.

    Outside a git checkout, this skips the test. So do not call it on import.
    """
    if not (ROOT / ".git").exists():  # or git might list an enclosing repository
        pytest.skip("only a git checkout says what is committed")
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    try:
        run = subprocess.run(
            command, cwd=ROOT, check=True, capture_output=True, text=True
        )
    except (FileNotFoundError, subprocess.CalledProcessError) as error:
        pytest.skip(f"only a git checkout says what is committed: {error}")
    listed = run.stdout.split("\0")
    return tuple(path for name in sorted(listed) if (path := ROOT / name).is_file())


def files_below(folder: Path, pattern: str) -> list[Path]:
    """Return the matching files at any depth, but none that is hidden. Needs no git."""
    return [
        path
        for path in sorted(folder.rglob(pattern))
        if not any(part.startswith(".") for part in path.relative_to(folder).parts)
    ]


def python_files(*folders: Path) -> list[Path]:
    paths = [path for folder in folders for path in files_below(folder, "*.py")]
    return sorted(paths, key=name_of)


@functools.cache
def parse(path: Path) -> ast.Module:
    module = ast.parse(path.read_text(encoding="utf-8"), filename=str(path))
    gc.freeze()  # or every collection would scan millions of cached nodes
    return module


def line_count(path: Path) -> int:
    return len(path.read_text(encoding="utf-8").splitlines())
