"""Consistent hashing experiments: theoretical values next to measured ones.

Each function takes any parameters and returns plain rows, ready for a table. Node names
include the seed, so each seed gives a different ring.
"""

from collections.abc import Iterable
from math import sqrt
from statistics import fmean
from typing import Any

from p2pkit.core import LocalProtocolError
from p2pkit.protocols.hashing import (
    Jump,
    Maglev,
    Modulo,
    Placement,
    Rendezvous,
    Ring,
    balance,
    disruption,
    some_keys,
)

WAYS: tuple[type[Placement], ...] = (Modulo, Ring, Rendezvous, Jump, Maglev)
"""The five placement algorithms, the naive one first."""


def names(count: int, seed: int | str) -> list[str]:
    """Return `count` node names that are specific to a seed."""
    return [f"{seed}/n{number:04}" for number in range(count)]


def ring_balance(
    nodes: int = 1000,
    points: Iterable[int] = (1, 10, 100, 1000),
    seeds: Iterable[int] = range(3),
) -> list[dict[str, Any]]:
    """Measure how evenly a hash ring is divided, per number of virtual nodes.

    Parameters
    ----------
    nodes : int
        Number of nodes, at least 2.
    points : iterable of int
        Virtual nodes per node, one row for each number.
    seeds : iterable of int
        One ring each.

    Returns
    -------
    list of dict
        `points`; `theory`, the rule 1/sqrt(points), and `exact`, the standard deviation
        of a share in mean shares when points fall at random [1]_; `std`, the one
        measured, averaged over the seeds; `low` and `high`, between which 99 % of all
        shares lie, and `most`, the largest, in mean shares.

    References
    ----------
    .. [1] v of the n v gaps between random points add up to a Beta(v, (n - 1) v), with
       the variance (n - 1) / (n v + 1) in mean shares.
    """
    if nodes < 2:
        reason = f"a balance needs at least 2 nodes to compare, not {nodes}"
        raise LocalProtocolError(reason)
    seeds = list(seeds)
    rows = []
    for v in points:
        rings = [Ring(names(nodes, seed), v).shares() for seed in seeds]
        pooled = sorted(share * nodes for shares in rings for share in shares.values())
        row: dict[str, Any] = {"points": v, "theory": 1 / sqrt(v)}
        row["exact"] = sqrt((nodes - 1) / (nodes * v + 1))
        row["std"] = fmean(balance(shares).std for shares in rings)
        last = len(pooled) - 1
        row["low"], row["high"] = (
            pooled[round(quantile * last)] for quantile in (0.005, 0.995)
        )
        rows.append({**row, "most": pooled[-1]})
    return rows


def moved(
    way: type[Placement],
    nodes: int = 10,
    keys: int = 20_000,
    seeds: Iterable[int] = range(10),
    **settings: Any,
) -> dict[str, Any]:
    """Measure the share of keys that move when a node is added or removed.

    Parameters
    ----------
    way : type
        A class from `WAYS`, or any other `Placement`.
    nodes : int
        Number of nodes before the change, at least 2.
    keys : int
        Number of keys to track.
    seeds : iterable of int
        Each gives different nodes and keys; the results are means over them.
    **settings
        Settings of the placement, such as ``points=1000``.

    Returns
    -------
    dict
        `way` and `nodes`; `theory`, the minimum share that must move when a node is
        added, 1/(nodes + 1); `added` and `removed`, the shares of keys that moved;
        `shuffled_added` and `shuffled_removed`, the parts that moved unnecessarily.
        The removed node is the middle one.
    """
    grown = []
    shrunk = []
    for seed in seeds:
        some = some_keys(keys, seed)
        before = way(names(nodes, seed), **settings)
        grown.append(disruption(before, before.add(f"{seed}/new"), some))
        middle = before.nodes[nodes // 2]
        shrunk.append(disruption(before, before.remove(middle), some))
    return {
        "way": way.__name__,
        "nodes": nodes,
        "theory": 1 / (nodes + 1),
        "added": fmean(change.moved for change in grown),
        "shuffled_added": fmean(change.shuffled for change in grown),
        "removed": fmean(change.moved for change in shrunk),
        "shuffled_removed": fmean(change.shuffled for change in shrunk),
    }
