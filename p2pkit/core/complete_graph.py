"""The complete graph without its n * n edges: all nodes share one list of members."""

import operator
from collections.abc import (
    Callable,
    Hashable,
    Iterable,
    Iterator,
    MutableSequence,
    Sequence,
)
from itertools import chain, islice
from typing import Any

MAX_LISTED_NODES = 100
"""Largest complete graph whose edges are listed; more could not be drawn legibly."""

MAX_COPIED_NODES = 2000
"""Largest complete graph whose nodes get real tuples of contacts: 32 MB in all."""


class Members[T](tuple[T, ...]):
    """An item for each node of a cluster; it caches what is derived from all items."""

    def mapped(self, key: Hashable, function: Callable[[T], Any]) -> Members[Any]:
        """Return `function` of each item, computed once for each `key`."""
        cache = vars(self).setdefault("_mapped", {})
        if key not in cache:
            cache[key] = Members(map(function, self))
        images: Members[Any] = cache[key]
        return images

    def __reduce__(self) -> tuple[Any, ...]:
        return Members, (tuple(self),)  # without the cache


class Others[T](MutableSequence[T]):
    """All `members` but the one at the index `own`, in constant space.

    It stands for a tuple, or for a list as the argument of ``bootstrap``; its slices
    have that type, `like`. It makes a list of its own when it is first changed.

    Examples
    --------
    >>> others = Others(Members("abcd"), 1)
    >>> len(others), others[1], list(others)
    (3, 'c', ['a', 'c', 'd'])
    """

    __slots__ = ("_changed", "like", "members", "own")

    def __init__(self, members: Members[T], own: int, like: type = tuple) -> None:
        self.members = members
        self.own = own
        self.like = like
        self._changed: list[T] | None = None

    def __len__(self) -> int:
        return len(self.members) - 1 if self._changed is None else len(self._changed)

    def __getitem__(self, index: Any) -> Any:
        if self._changed is not None:
            return self._changed[index]
        if isinstance(index, slice):
            return self.like(self[position] for position in range(len(self))[index])
        index = range(len(self.members) - 1)[index]  # checks it; it may be negative
        return self.members[index + (index >= self.own)]

    def __iter__(self) -> Iterator[T]:
        if self._changed is not None:
            return iter(self._changed)
        members = self.members
        own = self.own
        return chain(islice(members, own), islice(members, own + 1, None))

    def __setitem__(self, index: Any, value: Any) -> None:
        self._own_list()[index] = value

    def __delitem__(self, index: Any) -> None:
        del self._own_list()[index]

    def insert(self, index: int, value: T) -> None:
        """Insert an item before an index."""
        self._own_list().insert(index, value)

    def sort(self, **options: Any) -> None:
        """Sort the items in place."""
        self._own_list().sort(**options)

    def copy(self) -> MutableSequence[T]:
        """Return an independent copy."""
        if self._changed is not None:
            return list(self)
        return Others(self.members, self.own, self.like)

    __copy__ = copy

    def __add__(self, other: Any) -> Any:
        return (tuple(self) if isinstance(other, tuple) else list(self)) + other

    __iadd__ = __add__  # not in place, since a tuple's other names keep their items

    def __radd__(self, other: Any) -> Any:
        return other + (tuple(self) if isinstance(other, tuple) else list(self))

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Others | list | tuple):
            return NotImplemented
        return len(self) == len(other) and all(map(operator.eq, self, other))

    def __hash__(self) -> int:
        return hash(tuple(self))

    def __repr__(self) -> str:
        return repr(list(self))

    def _own_list(self) -> list[T]:
        if self._changed is None:
            self._changed = list(self)
        return self._changed


class _CopiedOthers[T](tuple[T, ...]):
    """A real tuple of the items of `others`, whose edges still need no listing."""

    others: Others[T]


def as_tuple[T](items: Sequence[T]) -> Sequence[T]:
    """Return a real tuple, which any library accepts, unless the graph is too large."""
    others = as_others(items)
    if others is None:
        return tuple(items)
    members = others.members
    own = others.own
    if len(members) > MAX_COPIED_NODES:
        return others
    copied = _CopiedOthers(members[:own] + members[own + 1 :])
    copied.others = others
    return copied


def as_others[T](items: Iterable[T]) -> Others[T] | None:
    """Return `items` as `Others` if it still is all members but one; otherwise None."""
    if type(items) is _CopiedOthers:
        return items.others
    return items if type(items) is Others and items._changed is None else None


def without[T](items: Sequence[T], own: T) -> Sequence[T]:
    """Return a copy of the items other than `own`: a tuple, unless they are shared."""
    others = as_others(items)
    if others is not None and others.members[others.own] == own:
        return Others(others.members, others.own)
    return tuple(item for item in items if item != own)
