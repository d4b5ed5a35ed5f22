"""What a room keeps about a student, and the bounds on what she makes it store."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from typing import Any

from p2pkit.cluster.room import frames
from p2pkit.cluster.room.connection import Connection, LimitExceeded
from p2pkit.cluster.room.values import Classes, load_value, size_in_memory

MAX_STORED_BYTES = 16 << 20
"""Maximum memory for a student's events in the trace, and for the values of her calls
in the history. It also bounds the size of those calls as they are sent."""

MAX_SHOWN_BYTES = MAX_STORED_BYTES // 2
"""The part of the history for her own calls; the rest is for the lecturer's."""

OMITTED = "(not kept)"
"""What the history has in place of a value of her own call, once that part is full."""

_RECORD_BYTES = 200  # what an event or a call costs besides its content


@dataclass
class Usage:
    """What a student has made the room store, under this name or an earlier one."""

    event_bytes: int = 0
    call_bytes: int = 0  # as sent
    value_bytes: int = 0  # of those calls, in memory
    has_omissions: bool = False


@dataclass(eq=False)
class Student:
    """The owner of a seat; she outlives her connections and her nodes."""

    name: str
    hello: frames.Hello  # with which her present session began
    connection: Connection
    usage: Usage = field(default_factory=Usage)
    seat: Any = None  # her latest `Seat`, if any
    life: int = 0  # see `frames.Start`
    is_resuming: bool = False  # her next seat continues the present life
    handover: bytes = b""  # for her next node; see ``handover.py``
    # Of calls and causes, which her node may still name after a gap
    numbers: Iterator[int] = field(default_factory=partial(count, 1))

    def load_event(self, data: bytes, classes: Classes) -> Any:
        """Return an event; None if the trace has no room for it.

        A classmate's messages can cause her events, so she keeps her seat.
        """
        usage = self.usage
        if usage.event_bytes <= MAX_STORED_BYTES:
            event = load_value(data, classes)
            usage.event_bytes += size_in_memory(event) + _RECORD_BYTES
            if usage.event_bytes <= MAX_STORED_BYTES:
                return event
        self.connection.notify(
            f"your node's events exceed {MAX_STORED_BYTES >> 20} MiB, so the room's "
            "trace gets no more of them"
        )
        return None

    def count_call(self, data: bytes) -> None:
        """Count a call's arguments or result; raise `LimitExceeded` if too many."""
        self.usage.call_bytes += len(data) + _RECORD_BYTES
        if self.usage.call_bytes > MAX_STORED_BYTES:
            raise _too_many_calls()

    def load_shown(self, data: bytes, classes: Classes) -> Any:
        """Return the arguments or the result of her own call, or else `OMITTED`."""
        usage = self.usage
        if not usage.has_omissions:
            value = load_value(data, classes)
            total_bytes = usage.value_bytes + size_in_memory(value)
            if total_bytes <= MAX_SHOWN_BYTES:
                usage.value_bytes = total_bytes
                return value
        usage.has_omissions = True
        self.connection.notify(
            f"the values of your calls exceed {MAX_SHOWN_BYTES >> 20} MiB, so the "
            "room's history gets no more of them"
        )
        return OMITTED

    def count_result(self, value: Any) -> None:
        """Count a result for the lecturer; raise `LimitExceeded` if it does not fit."""
        total_bytes = self.usage.value_bytes + size_in_memory(value)
        if total_bytes > MAX_STORED_BYTES:
            raise _too_many_calls()
        self.usage.value_bytes = total_bytes


def _too_many_calls() -> LimitExceeded:
    return LimitExceeded(
        f"your node's calls and results exceed {MAX_STORED_BYTES >> 20} MiB; to join "
        "again, first ask the lecturer to remove you"
    )
