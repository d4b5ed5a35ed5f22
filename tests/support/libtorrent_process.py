"""An object in a child process, under a Python that has libtorrent.

libtorrent has no build for the Pythons that p2pkit runs on. The tests and the
benchmarks both reach it through this module.
"""

import os
import pickle
import queue
import subprocess
import threading
from contextlib import suppress
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Self

from p2pkit.core import LabError
from tests.support.libtorrent_child import PICKLE_PROTOCOL

CHILD = Path(__file__).with_name("libtorrent_child.py")


@cache
def find_libtorrent() -> str:
    """Return the path of a Python that has libtorrent, or raise `LabError`."""
    if find_spec("p2pkit.classroom") is None:
        raise LabError("the add-on p2pkit.classroom, which finds libtorrent, is absent")
    from p2pkit.classroom.lectures.torrent_client import libtorrent_python

    os.environ["UV_PYTHON_DOWNLOADS"] = "never"
    return libtorrent_python()


class LibtorrentProcess:
    """An instance of a script's class, whose process ends on `close` or with this one.

    Arguments and results are built-in values. Make one call at a time.
    """

    def __init__(
        self, python: str, script: Path, class_name: str, *args: Any, timeout_s: float
    ) -> None:
        self._timeout_s = timeout_s
        self._replies: queue.SimpleQueue[tuple[str | None, Any]] = queue.SimpleQueue()
        command = [python, "-E", "-P", str(CHILD), str(script), class_name]
        pipe = subprocess.PIPE
        self._process = subprocess.Popen(command, stdin=pipe, stdout=pipe)
        self._reader = threading.Thread(target=self._read_replies, daemon=True)
        self._reader.start()
        try:
            self.call("__init__", *args)
        except BaseException:
            self.close()
            raise

    def _read_replies(self) -> None:
        stream: Any = self._process.stdout
        with stream:
            while stream.peek(1):
                self._replies.put(pickle.load(stream))
        self._replies.put((f"it ended with status {self._process.wait()}", None))

    def call(self, method: str, *args: Any) -> Any:
        """Return a method's result; raise if it fails, or does not return in time."""
        stream: Any = self._process.stdin
        try:
            stream.write(pickle.dumps((method, args), PICKLE_PROTOCOL))
            stream.flush()
        except BrokenPipeError:
            reason = f"libtorrent's process ended with status {self._process.wait()}"
            raise RuntimeError(reason) from None
        try:
            error, result = self._replies.get(timeout=self._timeout_s)
        except queue.Empty:
            self.close()  # a late reply would be taken for that of the next call
            reason = f"libtorrent's {method} did not return in {self._timeout_s:g} s"
            raise TimeoutError(reason) from None
        if error is not None:
            raise RuntimeError(f"{method} failed in libtorrent's process: {error}")
        return result

    def close(self) -> None:
        """End the process, and wait for it."""
        self._process.kill()
        self._reader.join()
        self._process.wait()
        assert self._process.stdin is not None
        with suppress(BrokenPipeError):  # an unsent request, which `call` has reported
            self._process.stdin.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()
