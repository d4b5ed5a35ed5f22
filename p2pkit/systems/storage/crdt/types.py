"""Conflict-free replicated data types: a counter, a set and a register.

What it shows: if merge is a maximum, then order, duplicates and delays do not matter,
and replicas that have received the same changes are equal. The key is to express a type
as numbers that only grow. A change is a *delta*: the small part of the state that grew.
It takes effect when it is merged, at its own replica as at any other.
Source: M. Shapiro et al., "Conflict-free Replicated Data Types", SSS 2011; P. Almeida
et al., "Delta State Replicated Data Types", JPDC 2018.
Read next: ``node.py``.

>>> here, there = PNCounter(), PNCounter()
>>> deltas = [here.increment(b"ann", 5), there.increment(b"bob", -2)]
>>> for delta in deltas + deltas:
...     here.merge(delta)
>>> here.value()
3
"""

from typing import Annotated

from msgspec import Meta, Struct

Count = Annotated[int, Meta(ge=0, le=2**62)]


class Totals(Struct, frozen=True, array_like=True, tag=True):
    """The totals of one writer's increments and decrements of a counter."""

    writer: bytes
    up: Count
    down: Count


class PNCounter:
    """A PN-counter: two grow-only totals per writer, increments and decrements."""

    def __init__(self) -> None:
        self.totals: dict[bytes, tuple[int, int]] = {}

    def value(self) -> int:
        return sum(up - down for up, down in self.totals.values())

    def increment(self, writer: bytes, by: int) -> Totals:
        up, down = self.totals.get(writer, (0, 0))
        return Totals(writer, up + max(by, 0), down + max(-by, 0))

    def merge(self, delta: Totals) -> None:
        up, down = self.totals.get(delta.writer, (0, 0))
        self.totals[delta.writer] = max(up, delta.up), max(down, delta.down)


class Tag(Struct, frozen=True, array_like=True, tag=True):
    """How often one writer has added an element, and whether it was then removed."""

    element: bytes
    writer: bytes
    adds: Count
    is_removed: bool


class ORSet:
    """An observed-remove set: a remove cancels only the adds that it has observed."""

    def __init__(self) -> None:
        self.tags: dict[bytes, dict[bytes, tuple[int, bool]]] = {}

    def value(self) -> frozenset[bytes]:
        return frozenset(
            element
            for element, tags in self.tags.items()
            if not all(is_removed for _, is_removed in tags.values())
        )

    def add(self, writer: bytes, element: bytes) -> Tag:
        adds, _ = self.tags.get(element, {}).get(writer, (0, True))
        return Tag(element, writer, adds + 1, False)

    def remove(self, element: bytes) -> list[Tag]:
        observed = self.tags.get(element, {}).items()
        return [Tag(element, writer, adds, True) for writer, (adds, _) in observed]

    def merge(self, delta: Tag) -> None:
        tags = self.tags.setdefault(delta.element, {})
        known = tags.get(delta.writer, (0, True))
        tags[delta.writer] = max(known, (delta.adds, delta.is_removed))


class Assignment(Struct, frozen=True, array_like=True, tag=True, order=True):
    """A register write, ordered by timestamp, with ties broken by writer id."""

    time_us: Count
    writer: bytes
    value: bytes


class LWWRegister:
    """A last-writer-wins register: it converges by discarding concurrent writes."""

    def __init__(self) -> None:
        self.last = Assignment(0, b"", b"")

    def value(self) -> bytes | None:
        return self.last.value if self.last.time_us else None

    def write(self, writer: bytes, value: bytes, time_us: int) -> Assignment:
        # Order it after the value it replaces, even if this writer's clock is behind.
        return Assignment(max(time_us, self.last.time_us + 1), writer, value)

    def merge(self, delta: Assignment) -> None:
        self.last = max(self.last, delta)
