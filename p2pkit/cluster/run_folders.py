"""Writes run folders: settings, seed, versions and trace, so a run can be repeated."""

import json
import os
import platform
import secrets
import sys
import tempfile
import warnings
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path
from typing import Any

from p2pkit.cluster.backends.carrier import HostConfig
from p2pkit.core import ClusterError
from p2pkit.observe import Snapshot, Trace
from p2pkit.observe.calls import History
from p2pkit.observe.run_folder import FORMAT_VERSION, save_final_state
from p2pkit.observe.stored_values import as_json
from p2pkit.runtime.files import replace_file
from p2pkit.runtime.origin import origin

RESULT_FILES = ("trace.msgpack", "end.msgpack", "hosts.log")

RUN_KEYS = frozenset({"protocol", "settings", "seed", "rules", "link", "versions"})
"""What the ``run.json`` of every release has."""

PACKAGES = ("msgspec", "pyzmq", "cloudpickle", "networkx", "uvloop")
"""The libraries whose versions are recorded, since they may affect a run."""


def private_folder() -> Path:
    """Return a new directory that only this user can enter, with a short path.

    The path of a Unix socket is limited to 107 bytes.
    """
    base = os.path.abspath(tempfile.gettempdir())
    # ZeroMQ endpoints must be UTF-8, and not every file name is. Windows has no /tmp.
    fits = (len(base) <= 60 and base.isascii()) or sys.platform == "win32"
    prefix = f"p2pkit-{os.getpid()}-"
    return Path(tempfile.mkdtemp(prefix=prefix, dir=base if fits else "/tmp"))


class RunFolder:
    """A run's output folder; the run owns it while ``run.json`` holds its token."""

    def __init__(self, path: Path, task: HostConfig, facts: dict[str, Any]) -> None:
        kind = task.protocol_class
        self._path = path
        self._token = secrets.token_hex(8)
        self.is_claimed = False
        self._note = {
            "format": FORMAT_VERSION,
            "protocol": f"{kind.__module__}.{kind.__qualname__}",
            "settings": as_json(task.config),
            "seed": task.seed,
            "rules": [repr(rule) for rule in task.rules],
            "link": repr(task.link),
            **({"network_model": repr(model)} if (model := task.network_model) else {}),
            **({"peer_sampling": as_json(x)} if (x := task.peer_sampling) else {}),
            **as_json(facts),
            "versions": _versions(),
        }
        self._files = RESULT_FILES if facts["carrier"] == "real" else RESULT_FILES[:2]
        with _wrap_write_errors(path):
            self._refuse_other_files(_files_of_run(path))
        if not os.path.exists(path / "run.json"):  # else only after a successful start
            self.claim()

    def claim(self) -> None:
        """Take over the folder: delete earlier results, write this run's settings."""
        with _wrap_write_errors(self._path):
            earlier = _files_of_run(self._path)
            self._refuse_other_files(earlier)
            self._write_metadata(running=self._token)
            for name in earlier - {"run.json"}:
                (self._path / name).unlink(missing_ok=True)
        self.is_claimed = True

    def save(
        self, trace: Trace, log: Path | None, end: Snapshot | None, calls: History
    ) -> None:
        """Write the results, or warn if another run has claimed the folder since."""
        note = self._path / "run.json"
        with _wrap_write_errors(self._path):
            if note.exists() and self._token.encode() not in note.read_bytes():
                reason = (
                    f"the run with seed {self._note['seed']} was not saved, because a "
                    f"later run has taken {self._path}: give each its own run_folder="
                )
                warnings.warn(reason, stacklevel=1)
                return
            self._refuse_other_files({"run.json"})
            self._write_metadata(**save_final_state(self._path, trace, end, calls))
            if log is not None and log.exists():
                replace_file(self._path / "hosts.log", log.read_bytes())

    def _refuse_other_files(self, ours: set[str]) -> None:
        for name in "run.json", *self._files:
            if name not in ours and os.path.lexists(self._path / name):
                reason = (
                    f"{self._path / name} is not from a run, and this run would "
                    "replace it: move it, or give another run_folder="
                )
                raise ClusterError(reason)

    def _write_metadata(self, **state: Any) -> None:
        text = json.dumps(self._note | state, indent=2)
        replace_file(self._path / "run.json", f"{text}\n".encode())


def _files_of_run(folder: Path) -> set[str]:
    """Return the names of the files that an earlier run may have written."""
    with suppress(FileNotFoundError, NotADirectoryError, IsADirectoryError, ValueError):
        note = json.loads((folder / "run.json").read_bytes())
        if isinstance(note, dict) and note.keys() >= RUN_KEYS:
            has_log = note.get("carrier") != "virtual"
            return {"run.json", *(RESULT_FILES if has_log else RESULT_FILES[:2])}
    return set()


@contextmanager
def _wrap_write_errors(folder: Path) -> Iterator[None]:
    """Convert an `OSError` from writing the run folder into a `ClusterError`."""
    try:
        yield
    except OSError as error:
        reason = (
            f"the run folder {folder} could not be written: {error.strerror}. Free "
            "some space, or give another run_folder="
        )
        raise ClusterError(reason) from error


def _versions() -> dict[str, str]:
    versions = {"python": platform.python_version(), "system": sys.platform, **origin()}
    for name in PACKAGES:
        try:
            versions[name] = version(name)
        except PackageNotFoundError:
            versions[name] = "not installed"
    return versions
