"""Recovery: from the saved disks of a store to the calls that fill another one.

Where data belongs depends on who is in the cluster, so disks cannot just be handed out.
What they hold is written again instead, and the new cluster places it by its own rules.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

from p2pkit.protocols.registry import declared, load


class Rewrite(NamedTuple):
    """A call that brings data back, at any one node or at all of them."""

    verb: str
    args: tuple[Any, ...]
    at_all: bool = False


Recovery = Callable[[Sequence[bytes]], Iterator[Rewrite | str]]
"""Yields the calls for some disks, and a sentence for each value that is lost."""


def recovery_of(protocol: type) -> Recovery | None:
    """Return the recovery for the disks that a class saves; None if there is none."""
    saver = next((one for one in protocol.__mro__ if "save" in vars(one)), protocol)
    owner, description = declared(saver)
    found: Recovery | None = load(description.recovery, "the recovery")
    return found if owner is saver else None
