"""What an oracle says when it cannot read a class: the fact that it lacks."""

from collections.abc import Sequence
from typing import Any

from p2pkit.core import brief
from p2pkit.core.state import UNREADABLE
from p2pkit.observe.snapshot import NodeSnapshot


def _state(fact: str) -> str:
    return f"give the class description = Description(state=State({fact}))."


def no_links_of_kind(kind: str) -> str:
    """Return the refusal for a kind of link that the class does not state."""
    fact = f"links={{{kind!r}: ATTRIBUTE}}"
    return f"The nodes report no {kind} links; if they have some, {_state(fact)}"


NO_LINKS = no_links_of_kind("neighbor")
NO_BUCKETS = no_links_of_kind("bucket")
NO_RING = no_links_of_kind("successor")
NO_BUCKET_RANGES = (
    "The nodes report no buckets to examine: their inspect() needs buckets, each with "
    "low, high, contacts and replacements."
)
NO_DISTANCE = f"It is unknown which nodes are closest: {_state('distance=FUNCTION')}"
NO_COPIES = f"The number of copies is unknown: pass k, or {_state('copies=NUMBER')}"
NO_LOOKUP = "The nodes have no method lookup(key)."


def no_keys(nodes: Sequence[NodeSnapshot]) -> str:
    """Return the refusal for nodes whose stored keys cannot be read."""
    for node in nodes:
        details = node.details or {}
        if UNREADABLE in details:
            return f"The keys of {node.name} cannot be read: {details[UNREADABLE]}."
    return f"It is unknown where the nodes keep their keys: {_state('keys=ATTRIBUTE')}"


def not_a_contact(result: Any) -> str:
    """Return the refusal for a lookup whose result an oracle cannot judge."""
    return f"The oracle needs a lookup that returns contacts, not {brief(result)}."
