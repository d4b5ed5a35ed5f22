"""A bounded cache, for the ids and messages that a node has seen lately."""

from collections import OrderedDict
from typing import Any


class Recent[K, V](OrderedDict[K, V]):
    """A dictionary of at most `limit` entries: when full, it evicts the oldest.

    In a plain dict, finding the oldest key gets slower with every deletion.

    Examples
    --------
    >>> seen = Recent[str, int](2)
    >>> for name in ("a", "b", "c"):
    ...     seen.put(name, 1)
    >>> list(seen)
    ['b', 'c']
    """

    def __init__(self, limit: int) -> None:
        super().__init__()
        self.limit = limit

    def put(self, key: K, value: V) -> None:
        """Set an entry, evicting the oldest if the key is new and the dict is full."""
        if len(self) >= self.limit and key not in self:
            self.popitem(last=False)
        self[key] = value

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.limit,), None, None, iter(self.items())
