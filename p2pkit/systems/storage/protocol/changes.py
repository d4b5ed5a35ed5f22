"""Which entries of a store have changed, so that ``--state`` writes only those."""

from collections.abc import Mapping
from typing import Any, NamedTuple


class ChangeLog:
    """The keys of a mapping that were set or deleted since the last `take`.

    It keeps none before the first `take`, since most nodes have no state folder.
    """

    def __init__(self) -> None:
        self._keys: dict[Any, None] | None = None

    def note(self, key: object) -> None:
        if self._keys is not None:
            self._keys[key] = None

    def take(self) -> list[Any]:
        """Return the changed keys, and forget them."""
        keys = list(self._keys or ())
        self._keys = {}
        return keys


class Outline(NamedTuple):
    """What `save` returns, with the large collections left empty."""

    saved: bytes
    collections: dict[int, tuple[Mapping[Any, Any], ChangeLog]]  # by index in `saved`
