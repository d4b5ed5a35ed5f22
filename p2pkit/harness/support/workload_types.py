"""The two forms of a workload: generator clients, and methods with drawn arguments."""

from collections.abc import Callable, Generator
from typing import Any

from p2pkit.core import Rng
from p2pkit.observe.calls import Call

Client = Callable[[Rng], Generator[Any, Call]]
"""A generator function that yields a method name, or a tuple of the name and its
arguments, and is sent the completed `Call`."""

Arguments = Callable[[Rng], Any] | None
"""Draws the argument of one call, or a tuple of several; None if there are none."""


def draw_args(draw: Arguments, rng: Rng) -> tuple[Any, ...]:
    """Draw the arguments of one call of a dictionary workload."""
    drawn = draw(rng) if draw else ()
    return drawn if isinstance(drawn, tuple) else (drawn,)
