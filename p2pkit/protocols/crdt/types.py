"""Conflict-free replicated data types: a counter, a set and a register.

What it shows: if merging takes a maximum, then order, repeats and delays do not matter,
and replicas that have received the same changes are equal. The art is to write a type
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

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, Struct

Count = Annotated[int, Meta(ge=0, le=2**62)]


class Totals(Struct, frozen=True, array_like=True, tag=True):
    """All that one writer has ever added to a counter, and taken from it."""

    writer: bytes
    up: Count
    down: Count


class PNCounter:
    """A number that goes up and down: two totals for each writer, which only grow."""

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
    """How often one writer has added an element, and whether the last add is undone."""

    element: bytes
    writer: bytes
    adds: Count
    is_removed: bool


class ORSet:
    """An observed-remove set: a remove undoes the adds that it has seen, no others."""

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
        seen = self.tags.get(element, {}).items()
        return [Tag(element, writer, adds, True) for writer, (adds, _) in seen]

    def merge(self, delta: Tag) -> None:
        tags = self.tags.setdefault(delta.element, {})
        known = tags.get(delta.writer, (0, True))
        tags[delta.writer] = max(known, (delta.adds, delta.is_removed))


class Assignment(Struct, frozen=True, array_like=True, tag=True, order=True):
    """A value, ordered by its time; of two at one time, by their writers."""

    time_us: Count
    writer: bytes
    value: bytes


class LWWRegister:
    """One value, of which the last writer wins: it converges, and it drops writes."""

    def __init__(self) -> None:
        self.last = Assignment(0, b"", b"")

    def value(self) -> bytes | None:
        return self.last.value if self.last.time_us else None

    def write(self, writer: bytes, value: bytes, time_us: int) -> Assignment:
        # Later than what it replaces, even if this writer's clock is behind.
        return Assignment(max(time_us, self.last.time_us + 1), writer, value)

    def merge(self, delta: Assignment) -> None:
        self.last = max(self.last, delta)
