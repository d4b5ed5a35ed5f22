"""Track which node's code is running, and refuse calls that escape the simulation."""

import linecache
import os
import sys
import sysconfig
import threading
from collections import Counter
from types import FrameType
from typing import TYPE_CHECKING, Any, NoReturn

if TYPE_CHECKING:
    from p2pkit.aio.loop import NodeLoop


class SimulationEscape(Exception):  # not an OSError: retry loops must not catch it
    """Code in a node made a call that cannot be simulated; the message names the line.

    The node crashes even if its code catches the exception.
    """


class Halt(SystemExit):  # which a task passes on to its loop
    """Ends a turn in the middle of a callback, because the node is about to die."""


class RunningLoop(threading.local):
    """The loop of the node running in this thread; other threads are not simulated."""

    loop: NodeLoop | None = None


running = RunningLoop()

TOOL_MODULES = frozenset([
    "_frozen_importlib", "_pydevd_bundle", "bdb", "coverage", "importlib", "ipykernel",
    "logging", "pdb", "tempfile",
])  # fmt: skip
"""Developer tools that may run inside a node, such as `print` in Jupyter.

They may block, and their one-time random draws must not affect a node's generator.
"""


def program_loop() -> NodeLoop | None:
    """Return the running node's loop; None if called from one of `TOOL_MODULES`."""
    loop = running.loop
    if loop is None:
        return None
    frame: FrameType | None = sys._getframe(1)
    while frame and (name := frame.f_globals.get("__name__")) != "p2pkit.aio.loop":
        if str(name).partition(".")[0] in TOOL_MODULES:
            return None
        frame = frame.f_back
    return loop


_PACKAGE_DIR = os.path.dirname(os.path.dirname(__file__)) + os.sep
_SITE_DIRS = tuple({sysconfig.get_path(name) for name in ("purelib", "platlib")})
_STDLIB_DIRS = (sysconfig.get_path("stdlib"), "<frozen")


def calling_line() -> str:
    """Return the innermost line on the stack that is neither Python's nor p2pkit's."""
    frame: FrameType | None = sys._getframe(1)
    while frame and frame.f_code.co_qualname != "NodeLoop.enter":
        path = frame.f_code.co_filename
        number = frame.f_lineno
        is_standard = path.startswith(_STDLIB_DIRS) and not path.startswith(_SITE_DIRS)
        if not is_standard and not path.startswith(_PACKAGE_DIR):
            text = linecache.getline(path, number).strip()
            return f"{path}, line {number}" + (f" ({text})" if text else "")
        frame = frame.f_back
    return running.loop.scheduled_at if running.loop else "an unknown line"


def escape_error(what: str, remedy: str, line: str = "") -> SimulationEscape:
    """Return the error for a call that would leave the simulation."""
    line = line or calling_line()
    return SimulationEscape(f"{what} at {line} cannot be simulated: {remedy}")


def refuse(what: str, remedy: str) -> NoReturn:
    """Raise `SimulationEscape`, and crash the running node."""
    error = escape_error(what, remedy)
    if running.loop is not None:
        running.loop.fail(error)
    raise error


USE_ASYNCIO_HINT = "use asyncio's streams or endpoints, or a non-blocking socket"
_PROCESS = "a subprocess", "replace it with a fake in the adapter"
_SOCKET = "a real socket", "create the socket inside the node, such as in start()"
THREAD_REFUSAL = "a thread", "use a task, asyncio.to_thread or loop.run_in_executor"
SIGNAL_REFUSAL = (
    "a signal",
    "use asyncio.timeout, or raise an exception to crash the node",
)
_DNS = "a DNS query", "use socket.getaddrinfo, and list the name in self.hosts"

REFUSED_EVENTS = {
    "socket.__new__": ("a real socket", USE_ASYNCIO_HINT),
    "os.chdir": ("os.chdir", "all nodes share one directory; use paths in self.folder"),
    **dict.fromkeys(["os.kill", "os.killpg", "signal.pthread_kill"], SIGNAL_REFUSAL),
    "builtins.input": ("input()", "pass the value to a method of the adapter"),
    **dict.fromkeys(["socket.bind", "socket.connect"], _SOCKET),
    **dict.fromkeys(["socket.sendto", "socket.sendmsg"], _SOCKET),
    **dict.fromkeys(["socket.getaddrinfo", "socket.gethostbyname"], _DNS),
    **dict.fromkeys(["socket.gethostbyaddr", "socket.getnameinfo"], _DNS),
    **dict.fromkeys(["subprocess.Popen", "os.system", "os.exec", "os.spawn"], _PROCESS),
    **dict.fromkeys(["os.fork", "os.forkpty", "os.posix_spawn"], _PROCESS),
    **dict.fromkeys(
        ["_thread.start_new_thread", "_thread.start_joinable_thread"], THREAD_REFUSAL
    ),
}
"""Audit events that would escape the simulation, with a description and a remedy."""


audited = Counter[str]()
"""How often Python has run new source code: a module, a cell, a generated method."""


def audit(event: str, _arguments: tuple[Any, ...]) -> None:
    """Refuse `REFUSED_EVENTS` inside a node; a hook for `sys.addaudithook`."""
    if event in REFUSED_EVENTS and program_loop() is not None:
        refuse(*REFUSED_EVENTS[event])
    elif event == "exec":
        audited[event] += 1
