"""Records the files and environment variables that a process reads.

The cache of sweeps runs a cell again when one of these inputs has changed. A worker
records its own, and merges those of its clusters' hosts. A host may be killed at any
time, so it appends each input to a journal at once.
"""

import hashlib
import json
import os
import re
import secrets
import shutil
import sys
import tempfile
from contextlib import suppress
from multiprocessing.process import BaseProcess
from pathlib import Path
from types import FrameType
from typing import IO, Any
from urllib.parse import unquote, urlsplit

from p2pkit.introspection.user_code import (
    LIBRARY_DIRS,
    is_cloned_file,
    is_reading_metadata,
    variables_of,
)

UNTRACKED = (
    "subprocess.Popen", "os.system", "os.fork", "os.forkpty", "os.posix_spawn",
    "socket.connect", "socket.sendto", "socket.sendmsg", "socket.bind", "p2pkit.spawn",
)  # fmt: skip
"""Audit events after which a result may depend on anything."""

CLUSTER_MODULES = (
    "p2pkit.cluster.processes.addresses",
    "p2pkit.cluster.processes.launcher",
    "p2pkit.cluster.processes.private",
    "p2pkit.cluster.routers.",
    "p2pkit.observe.capture.",
)
"""Modules whose processes and sockets are a local cluster's own."""

HOST_MODULES = ("p2pkit.cluster.backends.", "p2pkit.net.")
"""Modules whose sockets, in a host, are those of its nodes."""

READS = ("open", "os.listdir", "os.scandir", "sqlite3.connect")
"""Audit events whose first argument is a path that a result may depend on."""

IMPORT_MODULES = ("importlib._bootstrap", "_frozen_importlib", "importlib.metadata")
"""Modules that list the folders of ``sys.path``, to find a module or a package."""

JOURNALS = "_P2PKIT_INPUT_JOURNALS"
"""The environment variable that names the folder for the hosts' journals."""


class InputLog:
    """Records the user's files and the variables that this process reads.

    A host also writes them to its `journal`.
    """

    def __init__(self, journal: IO[bytes] | None = None) -> None:
        self._journal = journal
        self._own_modules = CLUSTER_MODULES + (HOST_MODULES if journal else ())
        self._journals: Path | None = None
        self._inputs: dict[str, str] = {}
        self._written: set[str] = set()
        self._temporary: tuple[str, ...] = ()  # the folders that `mkdtemp` has made
        self._untracked = ""
        self._modules = set(sys.modules)
        self._is_open = True
        self._home = os.getcwd()
        sys.addaudithook(self._on_event)
        # There is no audit event for the environment, but all reads use this method.
        self._variables = set[str]()
        read = type(os.environ).__getitem__

        def record(environ: Any, name: Any) -> Any:
            if (text := os.fsdecode(name)) not in self._variables and text != JOURNALS:
                self._variables.add(text)
                self._report("variable", text)
            return read(environ, name)

        type(os.environ).__getitem__ = record  # type: ignore[method-assign]
        start_process = BaseProcess.start

        def start(self: BaseProcess) -> None:  # "spawn" has no audit event either
            sys.audit("os.fork")
            start_process(self)

        BaseProcess.start = start  # type: ignore[method-assign]

    def follow_hosts(self) -> None:
        """Include the hosts that start from now on; call `remove_journals` later."""
        name = f"p2pkit-inputs-{secrets.token_hex(8)}"
        self._journals = Path(tempfile.gettempdir(), name)
        os.environ[JOURNALS] = str(self._journals)

    def remove_journals(self) -> None:
        """Delete what the hosts have reported."""
        if self._journals:
            shutil.rmtree(self._journals, ignore_errors=True)

    def _on_event(self, event: str, args: tuple[Any, ...]) -> None:
        if event in UNTRACKED:
            if not (self._untracked or _caller().startswith(self._own_modules)):
                self._untracked = event
                self._report("untracked", event)
        elif event == "tempfile.mkdtemp":
            self._temporary += (os.path.abspath(os.fsdecode(args[0])),)
        elif event in READS and self._is_open and not isinstance(args[0], int):
            if is_reading_metadata.get():
                return
            path = os.fsdecode(args[0] or ".")
            if event == "sqlite3.connect" and path.startswith("file:"):
                path = unquote(urlsplit(path).path)
            if not os.path.isabs(path):  # the cell may have changed its folder
                path = os.path.relpath(path, self._home)
            reader = sys._getframe(1).f_globals.get("__name__", "")
            if event == "open" and args[2] & (os.O_TRUNC | os.O_EXCL):
                self._written.add(path)  # its earlier content does not matter
            elif not reader.startswith(IMPORT_MODULES):
                self._add(path)
            elif event == "open":  # a loader's; the folders that imports search are not
                self._add(re.sub(r"__pycache__.(.*)\.cpython-.*", r"\1.py", path))

    def _add(self, path: str) -> None:
        if self._is_new_input(path):
            self._inputs[path] = ""  # computing the digest opens the file again
            self._inputs[path] = file_digest(path)
            self._report("file", self._home, path, self._inputs[path])

    def _is_new_input(self, path: str) -> bool:
        ignored = *LIBRARY_DIRS, *self._temporary, "/proc/", "/sys/", "/dev/"
        is_ignored = os.path.abspath(path).startswith(ignored)
        return not (is_ignored or path in self._inputs or path in self._written)

    def _report(self, *entry: str) -> None:
        if self._journal:
            self._journal.write(json.dumps(entry).encode() + b"\n")

    def close(self) -> tuple[tuple[tuple[str, str], ...], str, tuple[str, ...]]:
        """Return the files and modules, any event of `UNTRACKED`, and the variables."""
        self._is_open = False
        for name in list(sys.modules):
            file = variables_of(name).get("__file__")
            if file and (name not in self._modules or is_cloned_file(file)):
                self._add(file)
        for journal in self._journals.glob("*") if self._journals else ():
            *lines, _unfinished = journal.read_bytes().split(b"\n")
            for line in lines:
                self._merge(json.loads(line))
        return tuple(self._inputs.items()), self._untracked, tuple(self._variables)

    def _merge(self, entry: list[str]) -> None:
        match entry:
            case ["file", home, path, digest]:
                if home != self._home:
                    path = os.path.join(home, path)
                if self._is_new_input(path):
                    self._inputs[path] = digest
            case ["variable", name]:
                self._variables.add(name)
            case ["untracked", event]:
                self._untracked = event


def report_inputs() -> None:
    """Keep a journal of this host's inputs, if an `InputLog` follows its hosts."""
    if folder := os.environ.get(JOURNALS):
        os.makedirs(folder, mode=0o700, exist_ok=True)
        handle, _ = tempfile.mkstemp(dir=folder)
        InputLog(os.fdopen(handle, "wb", buffering=0))


def _caller() -> str:
    """Return the module that caused an audit event, through the standard library."""
    frame: FrameType | None = sys._getframe(2)
    while frame:
        module = str(frame.f_globals.get("__name__"))
        if module.partition(".")[0] not in sys.stdlib_module_names:
            return module
        frame = frame.f_back
    return ""


def file_digest(path: str | Path) -> str:
    """Return a digest of a file's content or a folder's names; empty if unreadable."""
    with suppress(OSError):
        if os.path.isdir(path):
            names = json.dumps(sorted(os.listdir(path)))
            return hashlib.sha256(names.encode()).hexdigest()
        if os.path.isfile(path):
            with open(path, "rb") as file:
                return hashlib.file_digest(file, "sha256").hexdigest()
    return ""
