"""What a node does, as typed data, for a proxy that applies it in another process.

The grader's sandbox and a room's guests both run code that is not trusted, so every
field has a bound.
"""

from typing import Annotated

import msgspec
from msgspec import Meta

Name = Annotated[str, Meta(max_length=120)]
Text = Annotated[str, Meta(max_length=4000)]
Data = Annotated[bytes, Meta(max_length=1 << 20)]
Number = Annotated[int, Meta(ge=0, le=1 << 62)]
Host = Annotated[str, Meta(max_length=45)]  # the longest way to write an IPv6 address
Port = Annotated[int, Meta(ge=0, le=0xFFFF)]
Peer = tuple[Host, Port]


class Effect(msgspec.Struct, array_like=True, frozen=True):
    """A side effect of a node during a call; a reply lists them in order."""


class Sent(Effect, frozen=True, tag=0):
    """The node sent a message; `data` is its encoding."""

    to: Peer
    data: Data


class TimerSet(Effect, frozen=True, tag=1):
    """The node set a timer; `timer` is the node's own id for it."""

    timer: Number
    delay_s: float


class TimerCanceled(Effect, frozen=True, tag=2):
    """A timer was canceled."""

    timer: Number


class Emitted(Effect, frozen=True, tag=3):
    """The node emitted an event; `data` is the struct, see ``values.py``."""

    data: Data


class Opened(Effect, frozen=True, tag=4):
    """The node requested a stream connection."""

    to: Peer


class Closed(Effect, frozen=True, tag=5):
    """A stream was closed."""

    to: Peer
