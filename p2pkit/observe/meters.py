"""Attack metrics, computed from the results of honest nodes' latest calls."""

from collections import deque
from typing import Any

import msgspec

from p2pkit.core import Contact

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


class AttackMeters:
    """A cluster's share of attackers in lookup results, and its read success rate.

    `is_on`: whether calls are measured. `attackers`: their ids. `status`: lines of text
    that a scene shows with the meters, by label.
    """

    def __init__(self) -> None:
        self.is_on = False
        self.attackers: set[int] = set()
        self.status: dict[str, str] = {}
        self._reads: deque[bool] = deque(maxlen=READ_WINDOW)
        self._found: deque[list[bool]] = deque(maxlen=LOOKUP_WINDOW)

    def record(self, verb: str, result: Any) -> None:
        """Record an honest node's get or lookup result; None if absent or failed."""
        if verb == "get":
            self._reads.append(result is not None)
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
            text = f"{sum(reads)} of the last {len(reads)} reads found a value"
            meters.append(Meter("Read success", text, sum(reads) / len(reads)))
        return (*meters, *(Meter(*line) for line in self.status.items()))
