"""A process that stands for a lecturer's or a student's machine.

A test starts it in a network namespace or under Wine, and has it run the functions of
this module. It has one room, guest or crowd of guests at a time, and ends when its
input closes.
"""

import logging
import os
import pickle
import queue
import subprocess
import sys
import threading
import traceback
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Self

from p2pkit import Guest, Room, check, textbook
from p2pkit.core import ClusterError, Event
from tests.support import leaks

ROOT = Path(__file__).parents[3]
LIMIT_S = 40.0
ARGUMENTS = "-c", "from tests.cluster.room.machine import serve; serve()"
"""What makes a Python a machine."""


class Machine:
    """The test's end of the process; other attributes call its guest's methods."""

    def __init__(
        self, command: Sequence[Any], env: Mapping[str, str], cwd: Path = ROOT
    ) -> None:
        self._process = subprocess.Popen(
            command, cwd=cwd, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )

    @classmethod
    def start(cls, prefix: Sequence[str], home: Path) -> Self:
        """Start this Python behind a command that ends by executing it."""
        home.mkdir()
        env = os.environ | {"HOME": str(home)}
        return cls([*prefix, sys.executable, *ARGUMENTS], env)

    @property
    def pid(self) -> int:
        return self._process.pid

    @property
    def enter(self) -> list[str]:
        """The prefix of a command that runs in this machine's namespaces."""
        self.run(bool)  # before it answers, it may still be in the test's
        assert os.readlink(f"/proc/{self.pid}/ns/net") != os.readlink(
            "/proc/self/ns/net"
        )
        return ["nsenter", f"-t{self.pid}", "--user", "--net", "--preserve-credentials"]

    def run(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        """Return a function's result in the process, or raise its error here."""
        pickle.dump(partial(function, *args, **kwargs), self._process.stdin)
        self._process.stdin.flush()
        result, error = pickle.load(self._process.stdout)
        if error is not None:
            raise error
        return result

    def __getattr__(self, verb: str) -> Callable[..., Any]:
        if verb.startswith("_"):
            raise AttributeError(verb)
        return partial(self.run, call, verb)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        with self._process:
            try:
                self._process.communicate(timeout=LIMIT_S)
            finally:
                self._process.kill()


def until(condition: Callable[[], object]) -> None:
    """Poll a condition on another process."""
    leaks.until(condition, LIMIT_S)


# The rest runs in the process.

_current: Any = None  # its room or guest
_crowd: list[Guest] = []
_warnings: queue.SimpleQueue[str] = queue.SimpleQueue()


class Loops(textbook.Kademlia):
    def spin(self) -> None:
        while True:
            pass


class Noted(Event, frozen=True):
    value: Any


def class_named(name: str) -> Any:
    """Return a listing's class, a lab's solution, or `Loops`."""
    if name.startswith("lab"):
        from tests.classroom.labs.solved_classes import solved

        return solved(name)
    return Loops if name == "Loops" else getattr(textbook, name)


def open_room(class_name: str, nodes: int | None, **options: Any) -> tuple[str, str]:
    global _current
    leave()
    _current = Room(class_named(class_name), nodes, seed=7, progress="none", **options)
    return _current.address, _current.code


def join(address: str, code: str, name: str, class_name: str) -> tuple[str, int]:
    """Join a room, and return the seat's address."""
    global _current
    leave()
    _current = Guest(address, code, name, class_named(class_name))
    return _current.address


def join_crowd(address: str, code: str, names: list[str], class_name: str) -> None:
    leave()
    _crowd.extend(Guest(address, code, name, class_named(class_name)) for name in names)


def crowd_puts() -> list[Any]:
    """Let each guest store its name, and return the keys."""
    return [guest.put(guest.name) for guest in _crowd]


def crowd_gets(keys: list[Any]) -> list[Any]:
    return [guest.get(key) for guest, key in zip(_crowd, keys, strict=True)]


def stored_keys() -> set[Any]:
    """Return the keys that the guest's own Kademlia node has."""
    return set(_current._worker._population.nodes[_current.name].protocol.values)


def read_room() -> None:
    """Read what the guests have reported, as the lecturer's cells would."""
    _current.snapshot(details=True)


def leave() -> None:
    while _crowd:
        _crowd.pop().close()
    if _current is not None:
        _current.close()
    while not _warnings.empty():
        _warnings.get()


def call(verb: str, /, *args: Any, **kwargs: Any) -> Any:
    return getattr(_current, verb)(*args, **kwargs)


def call_all(verb: str, /, *args: Any) -> list[Any]:
    return [getattr(node, verb)(*args) for node in _current]


def read_all(attribute: str) -> dict[str, Any]:
    return {node.name: getattr(node, attribute) for node in _current}


def converge(oracle: str) -> None:
    verdict = getattr(check, oracle)(_current.wait_ready())
    assert verdict, verdict


def next_warning() -> str:
    return _warnings.get(timeout=LIMIT_S)


def runs_a_class() -> bool:
    return any(thread.name == "p2pkit-guest" for thread in threading.enumerate())


class _KeepWarnings(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        _warnings.put(record.getMessage())


def serve() -> None:
    logging.getLogger("p2pkit").addHandler(_KeepWarnings(logging.WARNING))
    with open(os.dup(1), "wb") as results:
        os.dup2(2, 1)  # so that nothing prints among the results
        while sys.stdin.buffer.peek(1):
            function = pickle.load(sys.stdin.buffer)
            try:
                outcome = function(), None
            except ClusterError as error:
                outcome = None, ClusterError(str(error))
            except Exception:  # noqa: BLE001  # the test raises it
                outcome = None, AssertionError(traceback.format_exc())
            results.write(pickle.dumps(outcome))
            results.flush()
    leave()
