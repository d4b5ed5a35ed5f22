"""What a student's laptop knows of her own node, for ``watch(me)``."""

import threading
import time
from collections import deque
from itertools import count
from typing import Any, NamedTuple

from p2pkit.cluster.room import frames
from p2pkit.core import Address, Contact
from p2pkit.untrusted.effects import Sent

MAX_MESSAGES = 500


class LoggedMessage(NamedTuple):
    """A message that her node has received or sent, still encoded."""

    number: int
    at_s: float  # on her laptop's wall clock
    is_sent: bool
    peer: Address
    data: bytes


class NodeReading(NamedTuple):
    """Her node while it lives."""

    protocol: Any  # runs in another thread, so call none of its methods
    # As last reported; empty if they could not be read
    edges: bytes
    details: bytes


class Activity(NamedTuple):
    """Her node at one moment."""

    status: str  # as `Guest.state`, or that it is reconnecting
    ending: str  # why the guest has ended for good, if it has
    roster: dict[int, tuple[str, Contact]]
    node: NodeReading | None
    messages: tuple[LoggedMessage, ...]
    is_halted: bool  # the lecturer has ended her node, and she still has her seat


class MessageLog:
    """The latest messages of a node; one thread writes, and any may read."""

    def __init__(self) -> None:
        self._messages = deque[LoggedMessage](maxlen=MAX_MESSAGES)
        self._numbers = count(1)
        self._lock = threading.Lock()

    def note(self, task: frames.Task, answer: frames.Answer) -> None:
        """Log the messages of one input and its answer."""
        if isinstance(task, frames.Deliver):
            self._add(task.sender, task.data, is_sent=False)
        for effect in answer.effects:
            if isinstance(effect, Sent):
                self._add(effect.to, effect.data, is_sent=True)

    def read(self) -> tuple[LoggedMessage, ...]:
        """Return the messages, the oldest first."""
        with self._lock:
            return tuple(self._messages)

    def _add(self, peer: Address, data: bytes, *, is_sent: bool) -> None:
        message = LoggedMessage(next(self._numbers), time.time(), is_sent, peer, data)
        with self._lock:
            self._messages.append(message)
