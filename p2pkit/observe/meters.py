"""Attack metrics, computed from the results of honest nodes' latest calls."""

from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import msgspec

from p2pkit.core import Contact
from p2pkit.observe.calls import Call

ATTACKER = "attacker"
"""The role under which every picture shows a node added by `Cluster.add_attackers`."""

VICTIM = "victim"
"""The role of such a node that only stands for a target."""

# How many of the latest calls each meter covers; a lookup yields k contacts.
READ_WINDOW = 20
LOOKUP_WINDOW = 5

MEASURED_METHODS = frozenset({"get", "lookup"})
"""The methods whose results are measured."""


class Meter(msgspec.Struct, frozen=True):
    """One line of a view's meter panel."""

    label: str
    text: str  # the counts behind the share, or a state such as ``off``
    share: float | None = None  # from 0 to 1; None for a line of text alone
    is_harm: bool = False  # whether a larger share is worse


def _leaves(value: Any) -> Iterator[Any]:
    """Yield the texts and numbers in a value; a string counts as its bytes."""
    match value:
        case str():
            yield value.encode(errors="replace")
        case bytes() | int() | float():
            yield value
        case bytearray():
            yield bytes(value)
        case msgspec.Struct():
            yield from _leaves(msgspec.structs.astuple(value))
        case Mapping():
            yield from _leaves(list(value.values()))
        case list() | tuple() | set() | frozenset():
            for item in value:
                yield from _leaves(item)


class Writes:
    """The arguments of honest nodes' calls, against which a read is checked."""

    def __init__(self) -> None:
        self.is_started = False
        self._values: set[Any] = set()

    def add(self, calls: Iterable[Call]) -> None:
        """Note the arguments of all calls that are not measured themselves."""
        self.is_started = True
        for call in calls:
            if call.verb not in MEASURED_METHODS:
                self._values.update(_leaves(call.args))

    def is_forged(self, result: Any, key: Any) -> bool:
        """Return whether values were written, and a read has returned none of them."""
        returned = set(_leaves(result)).difference(_leaves(key))
        return bool(returned and self._values) and returned.isdisjoint(self._values)


class AttackMeters:
    """A cluster's share of attackers in lookup results, and its read success rate.

    `is_on`: whether calls are measured. `attackers`: their ids. `status`: lines of text
    that a scene shows with the meters, by label.
    """

    def __init__(self) -> None:
        self.is_on = False
        self.attackers: set[int] = set()
        self.status: dict[str, str] = {}
        self.writes = Writes()
        self._reads: deque[str] = deque(maxlen=READ_WINDOW)
        self._found: deque[list[bool]] = deque(maxlen=LOOKUP_WINDOW)

    def record(self, verb: str, result: Any, args: Any = ()) -> None:
        """Record an honest node's get or lookup result; None if absent or failed."""
        if verb == "get" and result is None:
            self._reads.append("missing")
        elif verb == "get":
            is_forged = self.writes.is_forged(result, args)
            self._reads.append("forged" if is_forged else "found")
        elif isinstance(result, list) and all(
            isinstance(contact, Contact) for contact in result
        ):
            self._found.append([contact.id in self.attackers for contact in result])

    def read(self) -> tuple[Meter, ...]:
        """Return the meters that have data, and then the status lines."""
        meters = []
        if captured := [
            is_attacker for lookup in self._found for is_attacker in lookup
        ]:
            text = f"{sum(captured)} of the last {len(captured)} closest nodes found"
            meters.append(
                Meter("Captured share", text, sum(captured) / len(captured), True)
            )
        if reads := self._reads:
            found = reads.count("found")
            text = f"{found} of the last {len(reads)} reads found the value"
            if forged := reads.count("forged"):
                text += f"; {forged} returned one that no honest node wrote"
            meters.append(Meter("Read success", text, found / len(reads)))
        return (*meters, *(Meter(*line) for line in self.status.items()))
