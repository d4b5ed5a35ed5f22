"""Versioning: vector clocks decide which write supersedes which.

What it shows: a write supersedes exactly the versions its client had read. Concurrent
writes are kept as *siblings* until a client reads both and writes again. Each version
is identified by a *dot*: the replica that accepted it and that replica's counter. So
even two clients that write through the same replica are distinguished.

Source: G. DeCandia et al., "Dynamo", SOSP 2007, section 4.4; N. Preguiça et al.,
"Dotted Version Vectors", 2010.
Read next: ``quorum.py``.

>>> first = Siblings().write("a", b"milk", context=(), time_us=1)
>>> here = first.write("a", b"milk, tea", first.clock, time_us=2)
>>> there = first.write("b", b"milk, jam", first.clock, time_us=3)
>>> keep_siblings(here, there).values(), keep_last(here, there).values()
((b'milk, tea', b'milk, jam'), (b'milk, jam',))
"""

from typing import Annotated

from msgspec import Meta, Struct

MAX_COUNT = 2**62
Count = Annotated[int, Meta(ge=0, le=MAX_COUNT)]
Dot = tuple[str, Count]
Clock = tuple[Dot, ...]
"""A vector clock: for each writer, how many of its writes are known."""


class Version(Struct, frozen=True, array_like=True):
    """One write; its value is None if it deleted the key."""

    dot: Dot
    time_us: Count
    value: bytes | None

    def is_known_to(self, clock: Clock) -> bool:
        writer, count = self.dot
        return count <= dict(clock).get(writer, 0)

    def rank(self) -> tuple[int, Dot, bool, bytes | None]:
        """Return a sort key: the timestamp, with deterministic tie-breaking."""
        return self.time_us, self.dot, self.value is None, self.value


class Siblings(Struct, frozen=True, array_like=True):
    """The state of a key: its current versions and a clock of all writes seen."""

    versions: tuple[Version, ...] = ()  # oldest first
    clock: Clock = ()

    def values(self) -> tuple[bytes, ...]:
        return tuple(
            version.value for version in self.versions if version.value is not None
        )

    def write(
        self, writer: str, value: bytes | None, context: Clock, time_us: int
    ) -> Siblings:
        """Return the state after a write by a client that has read `context`."""
        clock = join(self.clock, context)
        dot = writer, min(dict(clock).get(writer, 0) + 1, MAX_COUNT)
        unseen = [
            version for version in self.versions if not version.is_known_to(context)
        ]
        versions = sorted([*unseen, Version(dot, time_us, value)], key=Version.rank)
        return Siblings(tuple(versions), join(clock, (dot,)))


def join(a: Clock, b: Clock) -> Clock:
    """Return the join of two vector clocks: each writer's higher count."""
    return tuple(dict(sorted(a + b)).items())


def keep_siblings(a: Siblings, b: Siblings) -> Siblings:
    """Merge two states, dropping the versions that either side has superseded."""
    in_both = {version.dot for version in a.versions} & {
        version.dot for version in b.versions
    }
    kept = {
        version
        for ours, theirs in ((a, b), (b, a))
        for version in ours.versions
        if version.dot in in_both or not version.is_known_to(theirs.clock)
    }
    return Siblings(tuple(sorted(kept, key=Version.rank)), join(a.clock, b.clock))


def keep_last(a: Siblings, b: Siblings) -> Siblings:
    """Merge two states: the last writer wins, and other writes are silently lost."""
    return Siblings(tuple(sorted(a.versions + b.versions, key=Version.rank)[-1:]))


MERGE_POLICIES = {"siblings": keep_siblings, "last-writer": keep_last}
