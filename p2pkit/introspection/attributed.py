"""Copies of collections that also have attributes, as a subclass of `list` may.

Such a copy is used like the built-in collection and equals one with the same items.
Two of them are equal only if their attributes are equal too.
"""

from collections import OrderedDict
from typing import Any


class Attributed:
    """A collection whose ``vars`` take part in its equality and its text."""

    def __eq__(self, other: object) -> bool:
        is_attributed = isinstance(other, Attributed)
        if is_attributed and compared_attributes(self) != compared_attributes(other):
            return False
        return super().__eq__(other)

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __repr__(self) -> str:
        fields = ", ".join(f"{name}={value!r}" for name, value in vars(self).items())
        return f"{super().__repr__()} with ({fields})"


class AttributedList(Attributed, list[Any]):
    """A list with attributes."""


class AttributedTuple(Attributed, tuple[Any, ...]):
    """A tuple with attributes."""


class AttributedDict(Attributed, dict[Any, Any]):
    """A dictionary with attributes."""


class AttributedOrderedDict(Attributed, OrderedDict[Any, Any]):
    """An ordered dictionary with attributes."""


_CLASSES: dict[type, type[Any]] = {
    list: AttributedList,
    tuple: AttributedTuple,
    dict: AttributedDict,
    OrderedDict: AttributedOrderedDict,
}


def compared_attributes(collection: object) -> dict[str, Any]:
    """Return the attributes that take part in equality.

    None counts as absent: a timer is not copied, and is often None while it is not set.
    """
    attributes = vars(collection) if isinstance(collection, Attributed) else {}
    return {name: value for name, value in attributes.items() if value is not None}


def without_attributes(collection: Attributed) -> Any:
    """Return the items of a collection in the built-in class."""
    built_in: Any = type(collection).__bases__[-1]
    return built_in(collection)


def with_attributes(items: Any, attributes: dict[str, Any]) -> Any:
    """Return a built-in collection with these attributes; itself if there are none."""
    if not attributes:
        return items
    attributed = _CLASSES[type(items)](items)
    vars(attributed).update(sorted(attributes.items()))
    return attributed
