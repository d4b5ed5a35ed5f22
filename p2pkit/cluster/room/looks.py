"""Checks what a guest reports for the picture, so that it affects only her own node."""

import pickle
from typing import Any

from p2pkit.cluster.room.values import convert
from p2pkit.cluster.telemetry.looks import LookTracker
from p2pkit.cluster.telemetry.overlay import Member, Names
from p2pkit.core import Contact, Edge, Targets
from p2pkit.core.description import Look
from p2pkit.core.state import id_bits_of
from p2pkit.observe.frames import NodeLook, Scene
from p2pkit.untrusted.values import NotSerializable

MAX_CATEGORIES = 8
"""Maximum colors, rings or kinds of edge of one node; each is a line of the legend."""

MAX_MARKERS = 32
MAX_TEXT_CHARS = 60
MAX_BADGE_CHARS = 16
MAX_COORDINATE = 2.0
MAX_TRAIL_WIDTH = 8.0


def checked_edges(value: Any, inside: Targets) -> list[Edge]:
    """Return the edges to nodes of the room; no other peer can be reached."""
    edges: list[Edge] = convert(value, list[Edge])
    if not _are_few_and_short({edge.kind for edge in edges}, MAX_CATEGORIES):
        reason = "too many kinds of edge"
        raise NotSerializable(reason)
    return [edge for edge in edges if edge.to.address in inside and edge.to.id >= 0]


def checked_look(
    value: Any, protocol_class: type[Any], me: Contact, config: Any, nodes: int
) -> Look:
    """Return a look if the room's class can draw it alone, and in modest space."""
    if isinstance(value, Look):
        look = value._replace(is_viewer=False)
        tracker = LookTracker(id_bits_of(config), Names())
        tracker.begin(protocol_class, nodes)
        tracker.report("guest", pickle.dumps(look))
        member = Member("guest")
        member.id = me.id
        member.address = me.address
        member.state = "alive"
        parts = tracker.changes({"guest": member}, Scene(), 0.0)
        has_failed = parts.get("legend") and parts["legend"].error
        if not has_failed and all(map(_is_modest, parts.get("looks", {}).values())):
            return look
    reason = "this look cannot be drawn"
    raise NotSerializable(reason)


def _is_modest(look: NodeLook) -> bool:
    labels = [
        look.group,
        *look.values,
        *(label for _, label, _ in look.keys),
        *(trail[1] for trail in look.trails),
        *{label for _, _, label, _ in look.ranges},
    ]
    widths = [width for trail in look.trails for width in trail[4:]]
    return (
        _are_few_and_short(set(look.colors()), MAX_CATEGORIES)
        and _are_few_and_short(labels, MAX_MARKERS)
        and len(look.rings) <= MAX_CATEGORIES
        and len(look.badge) <= MAX_BADGE_CHARS
        and all(abs(coordinate) <= MAX_COORDINATE for coordinate in look.position or ())
        and all(0 <= width <= MAX_TRAIL_WIDTH for width in widths)
    )


def _are_few_and_short(texts: list[str] | set[str], max_count: int) -> bool:
    return len(texts) <= max_count and all(
        len(text) <= MAX_TEXT_CHARS for text in texts
    )
