"""`select.select` and `select.poll` on simulated sockets, as long as they do not wait.

Connection pools use them to check whether an idle connection was closed.
"""

import errno
import select
from typing import TYPE_CHECKING, Any

from p2pkit.aio.escapes import refuse
from p2pkit.aio.host import FIRST_FD
from p2pkit.aio.sockets import os_error

if TYPE_CHECKING:
    from p2pkit.aio.loop import NodeLoop

WAIT_REFUSAL = "waiting in select or poll", "use loop.add_reader, or a timeout of 0"


def _descriptor(file: Any) -> int:
    fd: int = file if isinstance(file, int) else file.fileno()
    if fd < 0:
        reason = f"file descriptor cannot be a negative integer ({fd})"
        raise ValueError(reason)
    return fd


def select_now(
    loop: NodeLoop, reading: Any, writing: Any, _urgent: Any, timeout: Any = None, /
) -> tuple[list[Any], list[Any], list[Any]]:
    """Simulate `select.select` with a zero timeout."""
    if timeout != 0:
        refuse(*WAIT_REFUSAL)
    return (
        [file for file in reading if loop.socket_of(_descriptor(file)).is_ready(0)],
        [file for file in writing if loop.socket_of(_descriptor(file)).is_ready(1)],
        [],
    )


class Poll:
    """A replacement for the object that `select.poll` returns."""

    def __init__(self, loop: NodeLoop) -> None:
        self._loop = loop
        self._masks = dict[int, int]()

    def register(self, fd: Any, mask: int = -1, /) -> None:
        """Watch a socket for these events; by default, for all."""
        if _descriptor(fd) < FIRST_FD:
            self._loop.socket_of(fd)  # which refuses it
        self._masks[_descriptor(fd)] = mask

    def modify(self, fd: Any, mask: int, /) -> None:
        """Change the events of a registered socket."""
        if _descriptor(fd) not in self._masks:
            raise os_error(errno.ENOENT)
        self.register(fd, mask)

    def unregister(self, fd: Any, /) -> None:
        """Stop watching a socket, which may be closed by now."""
        del self._masks[_descriptor(fd)]

    def poll(self, timeout: Any = None, /) -> list[tuple[int, int]]:
        """Return the descriptors that are ready, each with its events."""
        if timeout != 0:
            refuse(*WAIT_REFUSAL)
        ready = []
        for fd, mask in self._masks.items():
            if (sock := self._loop.host.sockets.get(fd)) is None:
                ready.append((fd, select.POLLNVAL))
                continue
            ways = sock.is_ready(0) * select.POLLIN | sock.is_ready(1) * select.POLLOUT
            always = bool(sock.error) * select.POLLERR | sock.is_down() * select.POLLHUP
            if events := ways & mask | always:
                ready.append((fd, events))
        return ready
