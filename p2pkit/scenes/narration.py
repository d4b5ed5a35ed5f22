"""Captions a followed message with its protocol's own sentence, if it has one."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from p2pkit.observe.paths import Hop
from p2pkit.protocols.registry import listing_of

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun

FATES = {
    "lost": "The message is lost.",
    "failed": "The request times out.",
    "duplicate": "{target} has seen it before.",
    "unneeded": "The lookup ends before the reply.",
}
"""What is added to a sentence, by the `role` of its hop."""


def narrated(run: ClusterRun, hop: Hop, payload: bytes) -> Hop:
    """Return a hop with the sentence for its payload, or else as it is."""
    kind = run.task.protocol_class
    listing = listing_of(kind)
    if listing is None or len(payload) < hop.size_bytes:
        return hop
    narrate = listing.explain if kind is listing.protocol_class else listing.narrate
    try:
        message = run.wire_class.codec.decode(payload)
        name_of = run.frame_builder.names.of_address
        sentence = narrate(hop.source, hop.target, message, name_of)
    except Exception:  # noqa: BLE001  # an edited listing may have other fields
        return hop
    fate = FATES.get(hop.role, "").format(target=hop.target)
    return replace(hop, caption=f"{sentence} {fate}".strip()) if sentence else hop
