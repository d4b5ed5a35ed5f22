"""The search for an order of writes that makes register transactions isolated.

A register does not reveal which of two writes came first. Each such pair is a choice
between two sets of edges, and a history is isolated if some choices leave its graph
acyclic. The problem is NP-complete, but known edges force most choices.

References
----------
C. Papadimitriou, "The serializability of concurrent database updates", JACM 1979
(polygraphs). C. Tan et al., "Cobra", OSDI 2020 (pruning).
"""

from collections.abc import Sequence
from heapq import heapify, heappop, heappush
from itertools import chain

from p2pkit.harness.checkers.linearize import Undecided

MAX_WORK = 20_000_000
"""Maximum number of edges that one search examines: some seconds of work."""

Edges = list[tuple[int, int]]
Choice = tuple[Edges, Edges]


def find_contradiction(vertices: int, known: Edges, choices: list[Choice]) -> set[int]:
    """Return the vertices of a cycle that no choices avoid; none if some choices do.

    Vertices are numbered in their most likely order. Raises `Undecided` at `MAX_WORK`.
    """
    branches = [(known, choices)]
    cycle: set[int] = set()
    work = 0
    while branches:
        edges, choices = branches.pop()
        work += vertices + len(edges) + sum(len(a) + len(b) for a, b in choices)
        if work > MAX_WORK:
            raise Undecided
        successors: list[list[int]] = [[] for _ in range(vertices)]
        for source, target in edges:
            successors[source].append(target)
        order = _topological_order(successors)
        if len(order) < vertices:
            cycle = _cycle(edges, set(range(vertices)).difference(order))
            continue
        place = {vertex: index for index, vertex in enumerate(order)}
        violated = [
            choice
            for choice in choices
            if all(any(place[a] > place[b] for a, b in side) for side in choice)
        ]
        if not violated:
            return set()
        forced, choices = _prune(choices, _descendants(successors, order))
        if forced:
            branches.append((edges + forced, choices))
        else:
            branches += _branches(edges, choices, _far_apart(violated, place))
    return cycle


def _far_apart(choices: list[Choice], place: dict[int, int]) -> list[Choice]:
    """Return choices that concern separate stretches of an order, earliest first."""
    stretches = []
    for choice in choices:
        places = [place[vertex] for edge in chain(*choice) for vertex in edge]
        stretches.append((max(places), min(places), choice))
    chosen = []
    end = -1
    for last, first, choice in sorted(stretches):
        if first > end:
            chosen.append(choice)
            end = last
    return chosen


def _branches(
    edges: Edges, choices: list[Choice], urgent: list[Choice]
) -> list[tuple[Edges, list[Choice]]]:
    """Return both sides of one choice and, to be tried first, a guess for several."""
    likely, unlikely = urgent[0]
    branches = [(edges + unlikely, choices), (edges + likely, choices)]
    if urgent[1:]:
        guess = [edge for side, _ in urgent for edge in side]
        branches.append((edges + guess, choices))
    return branches


def _topological_order(successors: Sequence[Sequence[int]]) -> list[int]:
    """Return the vertices that follow no cycle, in order, preferring low numbers."""
    waiting = [0] * len(successors)
    for target in chain.from_iterable(successors):
        waiting[target] += 1
    ready = [vertex for vertex, count in enumerate(waiting) if not count]
    heapify(ready)
    order = []
    while ready:
        order.append(vertex := heappop(ready))
        for target in successors[vertex]:
            waiting[target] -= 1
            if not waiting[target]:
                heappush(ready, target)
    return order


def _cycle(edges: Edges, blocked: set[int]) -> set[int]:
    """Return a cycle among vertices each of which has a predecessor among them."""
    predecessor = {target: source for source, target in edges if source in blocked}
    path: dict[int, int] = {}
    vertex = min(blocked)
    while vertex not in path:
        path[vertex] = len(path)
        vertex = predecessor[vertex]
    return set(list(path)[path[vertex] :])


def _descendants(successors: Sequence[Sequence[int]], order: list[int]) -> list[int]:
    """Return for each vertex the bit mask of those that it reaches."""
    reach = [0] * len(order)
    for vertex in reversed(order):
        for target in successors[vertex]:
            reach[vertex] |= reach[target] | 1 << target
    return reach


def _prune(choices: list[Choice], reach: list[int]) -> tuple[Edges, list[Choice]]:
    """Return the edges whose alternative would close a cycle, and the open choices."""
    forced: Edges = []
    undecided = []
    for choice in choices:
        for side, other in choice, choice[::-1]:
            if any(reach[target] >> source & 1 for source, target in side):
                forced += [(a, b) for a, b in other if not reach[a] >> b & 1]
                break
        else:
            undecided.append(choice)
    return forced, undecided
