"""`select.select` and `select.poll` on simulated sockets, as long as they do not wait.

Connection pools use them to check whether an idle connection was closed.
"""

from __future__ import annotations

import select
from typing import TYPE_CHECKING, Any

from p2pkit.aio.escapes import refuse

if TYPE_CHECKING:
    from p2pkit.aio.loop import NodeLoop

WAIT_REFUSAL = "waiting in select or poll", "use loop.add_reader, or a timeout of 0"


def select_now(
    loop: NodeLoop, reading: Any, writing: Any, _urgent: Any, timeout: Any = None, /
) -> tuple[list[Any], list[Any], list[Any]]:
    """Simulate `select.select` with a zero timeout."""
    if timeout != 0:
        refuse(*WAIT_REFUSAL)
    return (
        [one for one in reading if loop.socket_of(one).is_ready(0)],
        [one for one in writing if loop.socket_of(one).is_ready(1)],
        [],
    )


class Poll:
    """A replacement for the object that `select.poll` returns."""

    def __init__(self, loop: NodeLoop) -> None:
        self._loop, self._masks = loop, dict[Any, int]()

    def register(self, fd: Any, mask: int = -1, /) -> None:
        """Watch a socket for these events; by default, for all."""
        self._masks[self._loop.socket_of(fd)] = mask

    modify = register

    def unregister(self, fd: Any, /) -> None:
        """Stop watching a socket."""
        del self._masks[self._loop.socket_of(fd)]

    def poll(self, timeout: Any = None, /) -> list[tuple[int, int]]:
        """Return the descriptors that are ready, each with its events."""
        if timeout != 0:
            refuse(*WAIT_REFUSAL)
        found = []
        for sock, mask in self._masks.items():
            ways = sock.is_ready(0) * select.POLLIN | sock.is_ready(1) * select.POLLOUT
            if events := ways & mask | bool(sock.error) * select.POLLERR:
                found.append((sock.fileno(), events))
        return found
