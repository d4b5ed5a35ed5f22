"""The placement of fragments in a `Storage` cluster, as its nodes report it."""

from collections import Counter
from collections.abc import Container
from typing import Any

from p2pkit.core import Id


def placement(cluster: Any) -> dict[Id, dict[str, int]]:
    """Return, for each key, the index of the fragment that each live node holds."""
    by_key: dict[Id, dict[str, int]] = {}
    for node in cluster.alive:
        for key, index in node.inspect()["fragments"].items():
            by_key.setdefault(Id.parse(key), {})[node.name] = index
    return dict(sorted(by_key.items()))


def fragments_left(cluster: Any, without: Container[str] = ()) -> Counter[Id]:
    """Count each value's replicas or distinct fragments on nodes not in `without`."""
    left = Counter[Id]()
    for key, holders in placement(cluster).items():
        indices = [index for name, index in holders.items() if name not in without]
        left[key] = len(indices if cluster.config.k == 1 else set(indices))
    return left
