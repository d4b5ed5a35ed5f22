"""How verdicts and replays show the ids of a lab with an id space.

A lab states it with a method ``_id_format`` of its settings, since its ids are plain
integers, which nothing else tells from counts.
"""

from math import ceil
from typing import Any, NamedTuple

from p2pkit.core import short


class IdFormat(NamedTuple):
    """The size of a lab's ids, their layout in a view, and the fields that hold one."""

    bits: int
    layout: str  # that of the lecture's picture
    fields: frozenset[str]  # of messages, events and nodes; each holds one or more ids

    @property
    def shown_bits(self) -> int:
        """The bits of an id, rounded up to whole hexadecimal digits."""
        return 4 * ceil(self.bits / 4)

    def text(self, ids: object) -> str:
        """Return an id, or a list of them, with digits that show a shared prefix.

        Examples
        --------
        >>> IdFormat(18, "id-ring", frozenset()).text([0x3F00A, 0x0F00A])
        '[3f00a, 0f00a]'
        """
        if isinstance(ids, int):
            return short(ids, self.shown_bits)
        if isinstance(ids, (list, tuple)):
            return f"[{', '.join(map(self.text, ids))}]"
        return repr(ids)  # whatever a student's code has stored in place of an id

    def fraction(self, node_id: int) -> float:
        """Return the place of an id in the id space, from 0 to 1."""
        return node_id / (1 << self.bits)


def id_format_of(config: Any) -> IdFormat | None:
    """Return the format that a lab's settings state, if any."""
    state = getattr(config, "_id_format", None)
    return None if state is None else state()
