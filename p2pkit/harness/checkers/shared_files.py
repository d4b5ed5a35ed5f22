"""Files that one node of a virtual run writes and another reads."""

import os
import sys
from collections import defaultdict
from collections.abc import Collection, Hashable, Iterator
from contextlib import contextmanager, suppress
from functools import cache
from types import FrameType
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from p2pkit.aio.escapes import running
from p2pkit.core import Protocol
from p2pkit.observe.verdict import Verdict

_EVENTS = frozenset({"open", "os.rename", "sqlite3.connect"})


class FileLog:
    """The nodes that opened each file during one run."""

    def __init__(self) -> None:
        self._readers = defaultdict[str, set[Hashable]](set)
        self._writers = defaultdict[str, set[Hashable]](set)
        # Files opened for both, such as databases, may only be read.
        self._versions: dict[str, tuple[int, int] | None] = {}

    @contextmanager
    def recording(self) -> Iterator[None]:
        """Record the files that nodes open inside this block."""
        _install_hook()
        _logs.append(self)
        try:
            yield
        finally:
            _logs.remove(self)

    def add(self, node: Hashable, path: str, flags: int) -> None:
        """Record that a node opened a file, with the flags of `os.open`."""
        if flags & (os.O_WRONLY | os.O_TRUNC | os.O_APPEND):
            self._writers[path].add(node)
            return
        self._readers[path].add(node)
        if flags & os.O_RDWR:
            self._writers[path].add(node)
            self._versions.setdefault(path, _version(path))

    def _is_shared(self, path: str) -> bool:
        readers = self._readers[path]
        if not readers or len(readers | self._writers[path]) < 2:
            return False
        if os.path.exists(path) and not os.path.isfile(path):  # a folder or a device
            return False
        return path not in self._versions or self._versions[path] != _version(path)

    def verdicts(self, accepted: Collection[str]) -> Iterator[Verdict]:
        """Yield an inconclusive verdict for a shared file that is not `accepted`."""
        for path in filter(self._is_shared, sorted(self._writers)):
            name = "_".join(os.path.basename(path).split())
            if name not in accepted:
                detail = (
                    f"One node wrote the file {name}, and another read it. They share "
                    "it without a message: give each node a file of its own. If the "
                    "test shares it on purpose, pass "
                    f"accept_shared={[*accepted, name]} to the Trial."
                )
                yield Verdict("each node has its own files", 0, 0, detail)
                return


_logs: list[FileLog] = []


@cache
def _install_hook() -> None:
    sys.addaudithook(_on_event)  # which Python cannot remove


def _on_event(event: str, args: tuple[Any, ...]) -> None:
    if event not in _EVENTS or not _logs:
        return
    if event == "open":
        path, _, flags = args
    elif event == "os.rename":
        path, flags = args[1], os.O_WRONLY
    else:
        path, flags = args[0], os.O_RDWR
    if isinstance(path, str | bytes | os.PathLike) and (node := _running_node()):
        path = os.fsdecode(path)
        with suppress(OSError):  # the working directory is gone
            if event == "sqlite3.connect" and path.startswith("file:"):
                _add_database(node, path)
            else:
                _logs[-1].add(node, os.path.abspath(path), flags)


def _add_database(node: Hashable, uri: str) -> None:
    """Record that a node opened the database that an SQLite URI names."""
    from urllib.request import url2pathname  # slow to import

    parts = urlsplit(uri)
    options = dict(parse_qsl(parts.query))
    path = os.path.abspath(url2pathname(parts.path))
    if parts.path != ":memory:" and options.get("mode") != "memory":
        _logs[-1].add(node, path, os.O_RDWR)
    elif options.get("cache") == "shared":  # no file shows whether it has changed
        _logs[-1].add(node, path, os.O_RDONLY)
        _logs[-1].add(node, path, os.O_WRONLY)


def _running_node() -> tuple[Any, ...] | None:
    """Return the address of the node whose code is running; None outside of nodes."""
    if running.loop is not None:
        return running.loop.host.ip, running.loop.host.port
    frame: FrameType | None = sys._getframe()
    while frame := frame and frame.f_back:
        code = frame.f_code
        if "self" in code.co_varnames + code.co_freevars:
            node: Any = frame.f_locals.get("self")
            if issubclass(type(node), Protocol) and hasattr(node, "ctx"):
                return tuple(node.ctx.me.address)
    return None


def _version(path: str) -> tuple[int, int] | None:
    with suppress(OSError, ValueError):
        status = os.stat(path)
        return status.st_mtime_ns, status.st_size
    return None
