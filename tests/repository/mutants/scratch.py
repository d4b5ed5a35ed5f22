"""A scratch copy of the repository, in which files are changed and tests are run."""

import compileall
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import msgspec

from p2pkit.cluster.processes import keeper
from tests.repository import tree
from tests.repository.mutants import plugin
from tests.repository.mutants.plugin import Result

POLL_S = 0.05


def file_of(test: str) -> str:
    return test.partition("::")[0]


def read_results(path: Path) -> list[Result]:
    """Return the last entry of each test in a log."""
    results = msgspec.json.Decoder(Result).decode_lines(path.read_bytes())
    return list({result.test: result for result in results}.values())


class Scratch:
    """One copy. It needs a process of its own on Linux, whose children it kills."""

    def __init__(self, root: Path) -> None:
        self.root = root
        for path in tree.repository_files():
            copy = root / tree.name_of(path)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(path, copy)
        compileall.compile_dir(root / "p2pkit", quiet=2)  # sandboxes write no bytecode
        keeper.adopt_orphans()

    @contextmanager
    def changed(self, sources: dict[str, str]) -> Iterator[None]:
        """Replace or add the files at these paths for the length of the block."""
        originals = {name: self.read(name) for name in sources}
        self._write(sources)
        try:
            yield
        finally:
            self._write(originals)

    def read(self, name: str) -> str:
        path = self.root / name
        return path.read_text("utf-8") if path.exists() else ""

    def _write(self, sources: dict[str, str]) -> None:
        for name, source in sources.items():
            (self.root / name).write_text(source, "utf-8")
            # Python would miss a change that keeps the size, within the same second.
            compileall.compile_file(self.root / name, force=True, quiet=2)

    def run_tests(
        self, tests: Sequence[str], limit_s: float, *options: str
    ) -> list[Result]:
        """Run, in order, those of the tests that exist and that CI runs.

        If pytest fails before it starts a test, that counts as a failure of the first.
        """
        files = dict.fromkeys(map(file_of, tests))
        existing = [file for file in files if (self.root / file).exists()]
        if not existing:
            return []
        status, results = self.run_pytest([*existing, *options], limit_s, tests)
        if not results and status not in (0, 5):  # passed, or nothing was selected
            return [Result(tests[0], has_failed=True)]
        return results

    def run_pytest(
        self, arguments: Sequence[str], limit_s: float, chosen: Sequence[str] = ()
    ) -> tuple[int | None, list[Result]]:
        """Return pytest's exit status, or None after the limit, and its results."""
        (self.root / plugin.CHOSEN_FILE).write_text(json.dumps(chosen))
        log = self.root / plugin.LOG_FILE
        log.write_bytes(b"")
        command = [sys.executable, "-m", "pytest", "-p", plugin.__name__, "--tb=no"]
        environment = os.environ | {"PYTHONPATH": str(self.root)}
        environment.pop("PYTHONDONTWRITEBYTECODE", None)
        process = subprocess.Popen(
            [*command, f"--basetemp={self.root}-tmp", *arguments],
            cwd=self.root,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,  # a mutant may signal its whole group
        )
        try:
            status = _reap_until_exit(process.pid, limit_s)
        finally:
            keeper.kill_descendants([process.pid] if process.poll() is None else [])
        return status, read_results(log)


def _reap_until_exit(pid: int, limit_s: float) -> int | None:
    """Wait for one child, and reap orphans meanwhile: tests expect them to vanish."""
    deadline_s = time.monotonic() + limit_s
    while time.monotonic() < deadline_s:
        ended, status = os.waitpid(-1, os.WNOHANG)
        if ended == pid:
            return os.waitstatus_to_exitcode(status)
        if not ended:
            signal.sigtimedwait([signal.SIGCHLD], POLL_S)
    return None
