"""The converged start: routing tables are computed from the ids, and no node joins."""

import logging
from collections.abc import Callable, Sequence
from functools import lru_cache
from itertools import pairwise
from typing import Any

from p2pkit.cluster.backends._edits import edited_names
from p2pkit.core import ClusterError, Crashed, Node, validate
from p2pkit.core.state import state_of
from p2pkit.protocols.registry import listing_of

MIN_NODES_FOR_ADVICE = 500
"""Number of nodes from which joining a DHT takes several seconds."""

_CONFLICTS = {
    "topology": "topology= also sets the first links",
    "bootstrap": "bootstrap= joins an overlay outside",
    "peer_sampling": "peer_sampling= also sets the peers of each node",
    "routers": "nodes behind routers= are reachable only after they have sent messages",
}


def hook_of(protocol_class: type[Any]) -> Callable[[Sequence[Any]], None] | None:
    """Return a class's `start_converged`; a listing's is in its description."""
    own = getattr(protocol_class, "start_converged", None)
    return own or getattr(state_of(protocol_class), "_start_converged", None)


def is_requested(arguments: dict[str, Any], nodes: int, config: Any) -> bool:
    """Validate ``converged`` among a cluster's arguments, or suggest it."""
    value = arguments["converged"]
    is_valid = value in (None, True, False, "inherited")
    wanted = 'converged is True or False, or "inherited"'
    validate(is_valid, wanted, value, ClusterError)
    if value is None and _asks_for_quick_join(arguments["protocol_class"], config):
        value = not (_obstacle(arguments) or _edits(arguments["protocol_class"]))
    if value is None and nodes >= MIN_NODES_FOR_ADVICE and not _obstacle(arguments):
        logging.getLogger("p2pkit").warning(
            "simulating the joins of %d nodes is slow: pass converged=True to compute "
            "their routing tables instead, or converged=False to hide this advice",
            nodes,
        )
    if value and (obstacle := _obstacle(arguments)):
        reason = f"cannot start converged: {obstacle}; or leave out converged="
        raise ClusterError(reason)
    kind = arguments["protocol_class"]
    if value and value != "inherited" and (names := _edits(kind)):
        reason = (
            f"cannot start converged: {kind.__name__} differs in {', '.join(names)} "
            "from the class that its computed tables were written for, so they would "
            "hide the edit. Pass converged=False to let it build its tables, or "
            'converged="inherited" if it would build the same ones; or give it a '
            "static method start_converged(nodes)"
        )
        raise ClusterError(reason)
    return bool(value)


@lru_cache(maxsize=64)  # a sweep creates a cluster for every seed
def _edits(kind: type[Any]) -> list[str]:
    """Return where a class differs from the one that its tables were written for."""
    original = _owner_of_tables(kind)
    return list(edited_names(kind, original)) if original else ["its code"]


def _owner_of_tables(kind: type[Any]) -> type[Any] | None:
    """Return the class that defines the hook, or the listing that it belongs to."""
    for base in kind.__mro__:
        if "start_converged" in vars(base):
            return base if hasattr(base, "codec") else kind  # a mixin supplies it
    listing = listing_of(kind)
    return listing.protocol_class if listing else None


def _asks_for_quick_join(kind: type[Any], config: Any) -> bool:
    """Return whether the setting that this start replaces is on, for our own join."""
    if getattr(config, "quick_join", False) is not True:
        return False
    return bool(kind.bootstrap.__module__.startswith("p2pkit.protocols."))


def _obstacle(arguments: dict[str, Any]) -> str:
    """Return why a cluster cannot start converged, and a remedy; empty if it can."""
    kind = arguments["protocol_class"]
    if hook_of(kind) is None:
        return (
            f"{kind.__name__} cannot compute its tables. Give it a static method "
            "start_converged(nodes) that fills them"
        )
    if arguments["carrier"] != "virtual":
        return 'this needs all nodes in one process. Pass carrier="virtual"'
    for option, conflict in _CONFLICTS.items():
        value = arguments[option]
        is_unset = value is None or (isinstance(value, bool | Sequence) and not value)
        if not is_unset:
            return f"{conflict}. Leave that out"
    return ""


def fill_tables(protocol_class: type[Any], nodes: Sequence[Node]) -> None:
    """Call a class's hook with its nodes in order of id."""
    ordered = sorted(nodes, key=lambda node: node.me.id)
    for first, second in pairwise(ordered):
        if first.me.id == second.me.id:
            reason = (
                f"cannot start converged: {first.name} and {second.name} have the "
                f"same id {first.me.id:#x}. Use longer ids, fewer nodes or another seed"
            )
            raise ClusterError(reason)
    hook = hook_of(protocol_class)
    assert hook is not None  # `is_requested` has checked
    try:
        result: object = hook([node.protocol for node in ordered])
    except Exception as error:
        failed = Crashed.of(error)
        reason = (
            f"the converged start of {protocol_class.__name__} failed: {failed.error} "
            f"{failed.where}. It needs a static method start_converged(nodes) that "
            "fits its attributes"
        )
        raise ClusterError(reason) from error
    wanted = "start_converged is a plain function that returns None"
    validate(result is None, wanted, result, ClusterError)
