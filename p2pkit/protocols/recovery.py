"""Recovery: turn the saved disks of a store into calls that refill a new cluster.

Data placement depends on the cluster's membership, so disks cannot just be reassigned.
Their contents are written again instead, and the new cluster places them itself.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

from p2pkit.protocols.registry import find_description, load


class RestoreCall(NamedTuple):
    """A method call that restores data, made at any one node or at all of them.

    `read` is a method and its arguments that must not return None once all data is
    restored, for a store that accepts a value by evicting another.

    `keys` are those whose value may replace that of another cluster, since only the
    two clusters' unrelated clocks or counters would decide between them.
    """

    verb: str
    args: tuple[Any, ...]
    at_all: bool = False
    read: tuple[str, tuple[Any, ...]] | None = None
    keys: frozenset[bytes] = frozenset()


Recovery = Callable[[Sequence[bytes]], Iterator[RestoreCall | str]]
"""A function from saved node states to `RestoreCall`s and errors for lost values."""


def recovery_of(protocol: type) -> Recovery | None:
    """Return the recovery function for a protocol's saved disks, or None."""
    saver = next((base for base in protocol.__mro__ if "save" in vars(base)), protocol)
    owner, description = find_description(saver)
    recovery: Recovery | None = load(description.recovery, "the recovery")
    return recovery if owner is saver else None
