"""Reads a node through the `State` that its description declares."""

from collections.abc import Callable, Iterator, Mapping
from enum import Enum
from functools import cache
from pkgutil import resolve_name
from typing import TYPE_CHECKING, Any

from p2pkit.core.addresses import Address, Contact, Edge, Id
from p2pkit.core.driver import LazyRng
from p2pkit.core.errors import LocalProtocolError, brief
from p2pkit.core.value_text import COLLECTIONS, is_address
from p2pkit.introspection.attributes import data_attributes

if TYPE_CHECKING:
    from p2pkit.core.description import State

UNREADABLE = "unreadable"
"""The detail that says why a node's keys could not be read."""


def state_of(protocol_class: Any) -> "State | None":
    """Return the `State` in a class's own or inherited description, if any."""
    description = getattr(protocol_class, "description", None)
    if isinstance(description, str):
        description = _load(description)
    state: State | None = getattr(description, "state", None)
    return state


@cache
def _load(name: str) -> Any:
    try:
        return resolve_name(name) if ":" in name else None
    except ImportError, AttributeError, ValueError:  # prose; or `describe` reports it
        return None


def id_bits_of(config: Any) -> int:
    """Return the width of the ids under some settings."""
    return int(getattr(config, "id_bits", 160))


def shown_state(node: Any) -> dict[str, Any]:
    """Return a node's ``inspect()`` for a view, where an enum has its name."""
    state = dict(node.inspect())
    for name, held in data_attributes(node).items():
        shown = state.get(name)
        is_member = shown is held or (type(shown) is int and isinstance(held, int))
        if isinstance(held, Enum) and is_member and shown == held:
            state[name] = held.name
    return state


def read(node: Any, source: str | Callable[[Any], Any]) -> Any:
    """Return an attribute of a node, or the result of a function of the node."""
    if callable(source):
        return source(node)
    if not hasattr(node, source):
        reason = (
            f"{type(node).__name__} has no attribute {source!r}, which the State of "
            "its description names: set it in __init__, or correct the State"
        )
        raise LocalProtocolError(reason)
    return getattr(node, source)


def stated_edges(node: Any, state: State) -> Iterator[Edge]:
    """Yield one edge of each kind to each peer; a node is not its own neighbor."""
    own = node.ctx.me.address
    for kind in state.links:
        for peer in dict.fromkeys(_contacts(node, state, kind)):
            if peer.address != own:
                yield Edge(kind, Contact(int(peer.id), peer.address))


def details_of(node: Any) -> Any:
    """Return a node's ``inspect()`` and the facts of its `State`, for a snapshot."""
    details = node.inspect()
    if (state := state_of(type(node))) and isinstance(details, dict):
        return details | stated_facts(node, state)
    return details


def stated_facts(node: Any, state: State) -> dict[str, Any]:
    """Return what a `State` says of a node, as the details that oracles read."""
    facts: dict[str, Any] = {}
    try:
        if (copies := copies_of(state, node.config)) is not None:
            facts["k"] = copies
        if state.keys is not None:
            facts["items"] = stored_keys(node, state)
    except (LocalProtocolError, AttributeError, TypeError, ValueError) as error:
        facts[UNREADABLE] = str(error)
    if "successor" in state.links:
        facts |= _ring_facts(node, state, facts)
    return facts


def stored_keys(node: Any, state: State) -> list[int]:
    """Return the ids of the values that a node stores."""
    keys = () if state.keys is None else read(node, state.keys)
    return [int(Id.parse(key)) for key in keys]


def copies_of(state: "State", config: Any) -> int | None:
    """Return how many nodes should hold each key, if the `State` says so."""
    if isinstance(state.copies, str):
        return int(getattr(config, state.copies))
    return state.copies


def _ring_facts(node: Any, state: State, facts: Mapping[str, Any]) -> dict[str, Any]:
    own = node.ctx.me.id
    ids = {
        kind: [int(contact.id) for contact in _contacts(node, state, kind)]
        for kind in ("successor", "predecessor", "finger")
        if kind in state.links
    }
    before = [peer_id for peer_id in ids.get("predecessor", ()) if peer_id != own]
    position = {
        "id": own,
        "successors": [
            peer_id for peer_id in dict.fromkeys(ids["successor"]) if peer_id != own
        ],
        "predecessor": before[0] if before else None,
        "fingers": ids.get("finger", []),
        "items": facts.get("items", []),
    }
    return {
        "positions": [position],
        "id_bits": id_bits_of(node.config),
        "successors": getattr(node.config, "successors", len(ids["successor"]) or 1),
        "replicas": facts.get("k", 1),
    }


def _contacts(node: Any, state: State, kind: str) -> list[Contact]:
    """Return the peers of one kind of link, in the order of the node's table."""
    value = read(node, state.links[kind])
    peers: list[Contact | Address] = []
    if not _collect_peers(value, peers) and not peers:
        reason = (
            f"the {kind} links of {type(node).__name__} are {brief(value)}: a State "
            "needs addresses or contacts, or a function that returns them"
        )
        raise LocalProtocolError(reason)
    return [x if isinstance(x, Contact) else _contact_at(node, x) for x in peers]


def _collect_peers(value: Any, peers: list[Contact | Address]) -> bool:
    """Add the peers in nested collections; return whether nothing else is in them."""
    if isinstance(value, Contact) or is_address(value):
        peers.append(value)
        return True
    if isinstance(value, Mapping):
        _collect_peers(list(value), peers)
        value = list(value.values())
    elif isinstance(value, (set, frozenset)):
        value = sorted(value, key=lambda peer: getattr(peer, "address", peer))
    elif not isinstance(value, (*COLLECTIONS, Iterator)):
        return value is None
    is_pure = True
    for element in filter(None, value):
        if type(element) is Contact:  # saves a call for each entry of a routing table
            peers.append(element)
        else:
            is_pure &= _collect_peers(element, peers)
    return is_pure


def _contact_at(node: Any, address: Address) -> Contact:
    # Not the node's generator: inspecting a node must not change its run.
    return Contact(node.choose_id(LazyRng(address), address, node.config), address)
