"""Force-directed layout: edges attract their nodes, and all nodes repel each other.

For overlays whose ids carry no structure. The initial layout comes from hop distances,
so a few dozen iterations suffice: 1,000 nodes take about half a second. The result
depends only on the graph.

Source: U. Brandes, C. Pich, "Eigensolver Methods for Progressive Multidimensional
Scaling of Large Data", GD 2006, for the initial layout; T. Fruchterman, E. Reingold,
"Graph Drawing by Force-directed Placement", 1991, for the forces.
"""

import numpy as np
from numpy.typing import NDArray

Points = NDArray[np.float32]

Pairs = NDArray[np.int64]
"""A 2 x E array of node indices, with one column per undirected edge."""

PIVOTS = 24
"""Number of pivot nodes from which distances are measured. Brandes and Pich saw little
gain beyond 50, and an initial layout needs fewer."""

# Iterations for a full layout, and for placing new nodes among fixed ones.
ROUNDS = 60
JOIN_ROUNDS = 30

# Attraction to the center: for the main component, and for disconnected nodes, which
# would otherwise drift far out and shrink the rest of the picture to a dot.
GRAVITY = 0.05
DISCONNECTED_GRAVITY = 1.5

BLOCK_SIZE = 64
"""Number of nodes whose distances to all others are computed in one batch."""

MIN_SQUARED_DISTANCE = 1e-6
"""Minimum squared distance for repulsion, since two nodes may coincide."""


def force_layout(count: int, pairs: Pairs) -> Points:
    """Return a position in the range -1 to 1 for each of `count` nodes.

    Nodes are numbered from 0. `pairs` holds the undirected edges, with shape ``(2,
    edges)``.
    """
    if count < 2:
        return np.zeros((count, 2), np.float32)
    starts = np.unique(np.linspace(0, count - 1, min(PIVOTS, count)).astype(np.int64))
    hops = hop_counts(count, pairs, starts)
    places = _initial_layout(np.where(hops < 0, hops.max() + 1, hops))
    places += _spiral(count) * np.float32(0.05)
    widest = (hops >= 0).sum(axis=0).argmax()
    gravity = np.where(hops[:, widest] < 0, DISCONNECTED_GRAVITY, GRAVITY)
    moving = np.arange(count)
    return scale_to_fit(_relax(places, moving, pairs, gravity, ROUNDS, heat=0.15))


def place_new(places: Points, newcomers: NDArray[np.int64], pairs: Pairs) -> Points:
    """Return `places` with only the `newcomers` moved, close to their neighbors.

    `places` has a position for each node; those of new nodes are ignored. `newcomers`
    are the indices of the nodes without a position yet. `pairs` holds all edges.
    """
    places = places.copy()
    is_new = np.zeros(len(places), bool)
    is_new[newcomers] = True
    both = np.concatenate([pairs, pairs[::-1]], axis=1)
    known = both[:, is_new[both[0]] & ~is_new[both[1]]]
    spread = _spiral(len(places)) * np.float32(0.1)
    for node in newcomers:
        neighbors = known[1][known[0] == node]
        middle = places[neighbors].mean(axis=0) if len(neighbors) else 0
        places[node] = middle + spread[node]
    gravity = np.where(np.isin(newcomers, both), GRAVITY, DISCONNECTED_GRAVITY)
    moved = _relax(places, newcomers, pairs, gravity, JOIN_ROUNDS, heat=0.05)
    return np.clip(moved, -1, 1)


def spread_evenly(places: Points) -> Points:
    """Return the positions, moved to share a disc evenly (Lloyd's algorithm)."""
    grid = _spiral(2000) * np.float32(1.45)  # a node outside it would get no share
    for _ in range(ROUNDS // 2):
        owners = ((grid[:, None] - places) ** 2).sum(axis=2).argmin(axis=1)
        sums = np.stack([np.bincount(owners, x, len(places)) for x in grid.T], axis=1)
        counts = np.bincount(owners, None, len(places))[:, None]
        places = ((sums + places) / (counts + 1)).astype(np.float32)
    return scale_to_fit(places)


def scale_to_fit(places: Points) -> Points:
    """Return the positions, centered and scaled to fill the range -1 to 1."""
    low, high = places.min(axis=0), places.max(axis=0)
    half = max(float((high - low).max()) / 2, 1e-9)
    result: Points = ((places - (low + high) / 2) / half).astype(np.float32)
    return result


def hop_counts(count: int, pairs: Pairs, starts: NDArray[np.int64]) -> Points:
    """Return each node's hop distance from each start node; -1 if unreachable."""
    loops = np.arange(count)
    both = np.concatenate([pairs, pairs[::-1], [loops, loops]], axis=1)
    both = both[:, np.argsort(both[0], kind="stable")]
    begins = np.searchsorted(both[0], loops)
    reached = np.zeros((count, len(starts)), bool)
    reached[starts, np.arange(len(starts))] = True
    hops = np.where(reached, 0, -1).astype(np.float32)
    for hop in range(1, count):
        wave = np.logical_or.reduceat(reached[both[1]], begins, axis=0)
        fresh = wave & ~reached
        if not fresh.any():
            break
        hops[fresh] = hop
        reached = wave
    return hops


def _initial_layout(hops: Points) -> Points:
    """Compute initial positions from the distances to a few pivots (pivot MDS)."""
    squares = hops**2
    across = squares.mean(axis=0)
    down = squares.mean(axis=1, keepdims=True)
    centered = squares - across - down + squares.mean()
    vectors, sizes, _ = np.linalg.svd(centered, full_matrices=False)
    flat = np.zeros((len(hops), 2), np.float32)
    wide = min(2, vectors.shape[1])
    # A mirrored picture is as good, but should not depend on the solver's sign.
    signs = np.sign(vectors[np.abs(vectors).argmax(axis=0), range(vectors.shape[1])])
    flat[:, :wide] = (vectors * signs * np.sqrt(sizes))[:, :wide]
    return scale_to_fit(flat)


def _relax(
    places: Points,
    moving: NDArray[np.int64],
    pairs: Pairs,
    gravity: NDArray[np.float64],
    rounds: int,
    heat: float,
) -> Points:
    """Apply the forces for `rounds` iterations; `heat` is the initial maximum step."""
    count = len(places)
    ideal = np.float32(1.6 / np.sqrt(count))
    where = np.full(count, -1, np.int64)
    where[moving] = np.arange(len(moving))
    both = np.concatenate([pairs, pairs[::-1]], axis=1)
    both = both[:, where[both[0]] >= 0]
    rows = where[both[0]]
    inward = gravity.astype(np.float32)[:, None]
    places = places.copy()
    for step in range(rounds):
        mine = places[moving]
        push = _repulsion(mine, places) * ideal**2
        pull = _attraction(places, both, rows, len(moving)) / ideal
        force = push + pull - mine * inward
        magnitude = np.maximum(np.sqrt((force**2).sum(axis=1, keepdims=True)), 1e-9)
        max_step = np.float32(heat * (1 - step / rounds) + 1e-3)
        places[moving] = mine + force / magnitude * np.minimum(magnitude, max_step)
    return places


def _repulsion(mine: Points, places: Points) -> Points:
    """Return the repulsive force (1 / distance) of all nodes on each of `mine`."""
    # Work in blocks that fit the cache, and avoid matrix products: those start threads
    # that stall waiting for each other on a busy machine.
    pushes = np.empty_like(mine)
    across = places[:, 0]
    down = places[:, 1]
    for start in range(0, len(mine), BLOCK_SIZE):
        block = slice(start, start + BLOCK_SIZE)
        x, y = mine[block, :1] - across, mine[block, 1:] - down
        weights = x * x
        weights += y * y
        np.maximum(weights, np.float32(MIN_SQUARED_DISTANCE), out=weights)
        np.reciprocal(weights, out=weights)
        for axis, apart in enumerate((x, y)):
            pushes[block, axis] = np.einsum("ij,ij->i", apart, weights)
    return pushes


def _attraction(
    places: Points, both: Pairs, rows: NDArray[np.int64], count: int
) -> Points:
    """Return the attractive force (distance squared) of each node's neighbors."""
    apart = places[both[1]] - places[both[0]]
    apart *= np.sqrt((apart**2).sum(axis=1, keepdims=True))
    sums = [np.bincount(rows, apart[:, axis], count) for axis in (0, 1)]
    return np.stack(sums, axis=1).astype(np.float32)


def _spiral(count: int) -> Points:
    """Return points spread evenly over a disc: the pattern of sunflower seeds."""
    number = np.arange(count) + 0.5
    radius = np.sqrt(number / max(count, 1))
    angle = number * np.pi * (3 - 5**0.5)
    spread = np.stack([radius * np.cos(angle), radius * np.sin(angle)], axis=1)
    return spread.astype(np.float32)
