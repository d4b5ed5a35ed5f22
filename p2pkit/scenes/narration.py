"""Captions a followed message with its protocol's own sentence, if it has one."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from p2pkit.observe.paths import Hop
from p2pkit.protocols.registry import find_description, listing_of

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun

FATES = {
    "lost": "The message is lost.",
    "failed": "The request times out.",
    "duplicate": "{target} has seen it before.",
    "unneeded": "The lookup ends before the reply.",
}
"""What is added to a sentence, by what became of its message."""


class MessageReader:
    """Asks the description of a run's class what its messages mean."""

    def __init__(self, run: ClusterRun) -> None:
        kind = run.task.protocol_class
        self.narration = find_description(kind)[1]._narration
        self._narrate = self.narration.narrate if self.narration else None
        if (listing := listing_of(kind)) is not None:
            is_listing = kind is listing.protocol_class
            self._narrate = listing.explain if is_listing else listing.narrate
        self._codec = run.wire_class.codec
        self._name_of = run.frame_builder.names.of_address

    def read(self, hop: Hop, payload: bytes, fate: str) -> tuple[Hop, bool]:
        """Return a hop with its sentence, if any, and whether it carries a result.

        `fate` is a key of `FATES`, or else adds nothing.
        """
        if self._narrate is None or len(payload) < hop.size_bytes:
            return hop, False
        try:
            message = self._codec.decode(payload)
            sentence = self._narrate(hop.source, hop.target, message, self._name_of)
            has_result = bool(self.narration and self.narration.has_result(message))
        except Exception:  # noqa: BLE001  # an edited listing may have other fields
            return hop, False
        if sentence:
            ending = FATES.get(fate, "").format(target=hop.target)
            hop = replace(hop, caption=f"{sentence} {ending}".strip())
        return hop, has_result
