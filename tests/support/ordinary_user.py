"""Run Python code or selected tests as an unprivileged user.

A suite that runs as root cannot notice code that needs privileges. Under root, a child
process therefore permanently drops its user, groups and all capabilities. Otherwise the
current user is already unprivileged.
"""

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from shlex import quote
from typing import Any

import pytest

ROOT = Path(__file__).parents[2]
USER = 61_234
"""A uid that is unlikely to exist. Not ``nobody``: inside a user namespace, all
unmapped users' files would appear to belong to it."""
TIMEOUT_S = 60.0

DROP = [
    "setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups",
    "--inh-caps=-all", "--bounding-set=-all", "--no-new-privs",
]  # fmt: skip


class OrdinaryUser:
    """Runs programs as an unprivileged user whose home folder is `home`."""

    def __init__(self, home: Path) -> None:
        self.home = home
        (home / "aside").mkdir()
        (home / "tmp").mkdir()
        if is_root():
            for one in (home, home / "tmp"):
                os.chown(one, USER, USER)

    def start(self, argv: list[str], **options: Any) -> subprocess.Popen[str]:
        """Start a program in the repository root; `env` extends the environment."""
        env = os.environ | {
            "HOME": str(self.home),
            "TMPDIR": str(self.home / "tmp"),
            "USER": "student",
            "PYTHONPATH": str(ROOT),
            "PYTHONDONTWRITEBYTECODE": "1",
            "HYPOTHESIS_STORAGE_DIRECTORY": str(self.home / "tmp" / "hypothesis"),
            **options.pop("env", {}),
        }
        if is_root():
            argv = _unprivileged_command(argv, self.home / "aside")
        return subprocess.Popen(argv, cwd=ROOT, env=env, text=True, **options)

    def run(
        self, argv: list[str], limit_s: float = TIMEOUT_S, **options: Any
    ) -> subprocess.CompletedProcess[str]:
        """Run a program to completion, with stderr merged into stdout."""
        both = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        with self.start(argv, **both, **options) as process:
            try:
                output, _ = process.communicate(timeout=limit_s)
            except BaseException:
                process.kill()
                raise
        return subprocess.CompletedProcess(argv, process.returncode, output)

    def python(self, code: str, limit_s: float = TIMEOUT_S, **options: Any) -> str:
        """Run Python code and return its output; fail if it exits with an error."""
        done = self.run([sys.executable, "-c", code], limit_s, **options)
        assert done.returncode == 0, done.stdout
        return done.stdout

    def pytest(
        self, *selection: str, limit_s: float = TIMEOUT_S, **options: Any
    ) -> str:
        """Run the selected tests and return pytest's report; fail if they fail."""
        fixed = ["-q", "-p", "no:cacheprovider", f"--basetemp={self.home}/tmp/pytest"]
        argv = [sys.executable, "-m", "pytest", *fixed, *selection]
        done = self.run(argv, limit_s, **options)
        assert done.returncode == 0, done.stdout
        return done.stdout


@pytest.fixture
def ordinary_user() -> Iterator[OrdinaryUser]:
    """An unprivileged user; skips the test if root privileges cannot be dropped."""
    with tempfile.TemporaryDirectory(prefix="ordinary-user-") as folder:
        user = OrdinaryUser(Path(folder))
        done = user.run([sys.executable, "-c", "import p2pkit, os; print(os.getuid())"])
        if done.returncode != 0 or done.stdout == "0\n":
            output = done.stdout.strip()[-300:]
            pytest.skip(
                f"root cannot be given up here ({output}): run as somebody else"
            )
        yield user


def is_root() -> bool:
    """Return whether this process runs as root."""
    return hasattr(os, "geteuid") and os.geteuid() == 0


def _unprivileged_command(argv: list[str], aside: Path) -> list[str]:
    for name in ("unshare", "setpriv", "mount"):
        if shutil.which(name) is None:
            pytest.skip(f"{name} is not here: install the package util-linux")
    # If all paths are already readable, no mount namespace is needed.
    if not (closed := list(_blocked_folders())):
        return [*DROP, *argv]
    script = "\n".join([*_mount_commands(closed, aside), 'exec "$@"'])
    return ["unshare", "--mount", "sh", "-ec", script, "sh", *DROP, *argv]


def _mount_commands(closed: list[tuple[Path, Path]], aside: Path) -> Iterator[str]:
    """Yield shell commands that expose Python's folders in a mount namespace.

    Python is often installed in root's home, which others cannot enter. That folder is
    covered with an empty tmpfs, and only the needed folders are bind-mounted back.
    """
    kept = [(needed, aside / str(number)) for number, (_, needed) in enumerate(closed)]
    for needed, place in kept:
        yield f"mkdir -p {place}; mount --bind {quote(str(needed))} {place}"
    for above in dict.fromkeys(above for above, _ in closed):
        yield f"mount -t tmpfs -o mode=755 opened {quote(str(above))}"
    for needed, place in kept:
        name = quote(str(needed))
        yield f"mkdir -p {name}; mount --bind {place} {name}"


def _blocked_folders() -> Iterator[tuple[Path, Path]]:
    """Yield (outermost inaccessible parent, folder) for each blocked folder."""
    for needed in sorted({Path(sys.base_prefix), Path(sys.prefix), ROOT}):
        for above in reversed(needed.parents):
            if not above.stat().st_mode & 0o001:
                yield above, needed
                break
