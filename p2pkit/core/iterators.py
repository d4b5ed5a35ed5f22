"""Collects the iterator that a method returns, which may be endless."""

from collections.abc import Iterator
from itertools import islice
from operator import length_hint
from sys import getsizeof
from typing import Any

from p2pkit.core.errors import LocalProtocolError

MAX_ITEMS = 1_000_000
MAX_BYTES = 256 << 20  # items may grow, as Fibonacci numbers do

_BATCH_ITEMS = 100


def collect(iterator: Iterator[Any], verb: str) -> tuple[Any, ...]:
    """Return all items; raise `LocalProtocolError` if they seem to have no end."""
    if length_hint(iterator):
        return tuple(iterator)
    items: list[Any] = []
    size_bytes = 0
    source = (item for item in iterator)  # calls its ``__iter__`` only once
    while batch := list(islice(source, _BATCH_ITEMS)):
        items += batch
        size_bytes += sum(map(getsizeof, batch))
        if len(items) > MAX_ITEMS or size_bytes > MAX_BYTES:
            items.clear()  # or the traceback would keep them
            reason = (
                f"{verb} returned an iterator that has not ended within {MAX_ITEMS:,} "
                f"items or {MAX_BYTES >> 20} MiB: return a part of it, with "
                "itertools.islice, or a list if it does end"
            )
            error = LocalProtocolError(reason)
            error.definite = False  # the method has run
            raise error
    return tuple(items)
