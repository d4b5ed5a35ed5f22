"""Attack metrics, computed from the results of honest nodes' latest calls."""

from collections import deque
from collections.abc import Sequence
from typing import Any

import msgspec

from p2pkit.core import Contact, Recent

ATTACKER = "attacker"
"""The role under which every picture shows a node added by `Cluster.add_attackers`."""

VICTIM = "victim"
"""The role of such a node that only stands for a target."""

# How many of the latest calls each meter covers; a lookup yields k contacts.
READ_WINDOW = 20
LOOKUP_WINDOW = 5

MEASURED_METHODS = frozenset({"get", "lookup", "put"})
"""The methods whose results are measured; a put says what a get should return."""

MAX_KEYS = 100_000
"""Maximum keys whose values are remembered; the oldest are forgotten."""


class Meter(msgspec.Struct, frozen=True):
    """One line of a view's meter panel."""

    label: str
    text: str  # the counts behind the share, or a state such as ``off``
    share: float | None = None  # from 0 to 1; None for a line of text alone
    is_harm: bool = False  # whether a larger share is worse


def _text(value: Any) -> bytes | None:
    """Return a string or bytes as bytes; None for any other value."""
    value = value.encode(errors="replace") if isinstance(value, str) else value
    return value if isinstance(value, bytes) else None


class Puts:
    """The texts that honest nodes were asked to `put`, by key."""

    def __init__(self) -> None:
        self.has_history = False  # the puts from before the attack have been added
        self._texts = Recent[Any, set[bytes | None]](MAX_KEYS)

    def add(self, args: Sequence[Any], result: Any = None) -> None:
        """Note a ``put(key, value)``, or a ``put(value)`` that has returned its key."""
        key = result if len(args) == 1 else next(iter(args), None)
        if len(args) in (1, 2) and isinstance(key, int | str | bytes):
            texts = self._texts.get(key, set())
            texts.add(_text(args[-1]))
            self._texts.put(key, texts)

    def is_forged(self, args: Sequence[Any], result: Any) -> bool:
        """Return whether a ``get(key)`` gave a text other than those put there."""
        has_key = bool(args) and isinstance(args[0], int | str | bytes)
        texts = self._texts.get(args[0], {None}) if has_key else {None}
        return None not in texts and _text(result) not in {None, *texts}


class AttackMeters:
    """A cluster's share of attackers in lookup results, and its read success rate.

    `is_on`: whether calls are measured. `attackers`: their ids. `status`: lines of text
    that a scene shows with the meters, by label. `secret`: a part of those lines that
    no recording may contain.
    """

    def __init__(self) -> None:
        self.is_on = False
        self.attackers: set[int] = set()
        self.status: dict[str, str] = {}
        self.secret = ""
        self.puts = Puts()
        self._reads: deque[str] = deque(maxlen=READ_WINDOW)
        self._found: deque[list[bool]] = deque(maxlen=LOOKUP_WINDOW)

    def record(self, verb: str, result: Any, args: Any = ()) -> None:
        """Record an honest node's result; None if absent or failed."""
        if verb == "put":
            self.puts.add(args, result)
        elif verb == "get" and result is None:
            self._reads.append("missing")
        elif verb == "get":
            is_forged = self.puts.is_forged(args, result)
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
            text = f"{found} of the last {len(reads)} reads found a value"
            if forged := reads.count("forged"):
                text += f"; {forged} more returned one that was never put"
            meters.append(Meter("Read success", text, found / len(reads)))
        return (*meters, *(Meter(*line) for line in self.status.items()))
