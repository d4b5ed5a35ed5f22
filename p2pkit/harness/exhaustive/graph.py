"""Breadth-first search of a graph that is generated on the way."""

from collections.abc import Callable, Hashable, Iterable, Iterator


class BreadthFirst[S: Hashable]:
    """Iterates over the states that can be reached from `first`, nearest first.

    Attributes
    ----------
    parents : dict
        For each state so far, the one before it on a shortest path.
    depth : int
        The distance of the latest state; all nearer ones have been visited.
    transitions : int
        The number of steps that were tried.
    """

    def __init__(self, first: S, successors: Callable[[S], Iterable[S]]) -> None:
        self._first = first
        self._successors = successors
        self.parents: dict[S, S | None] = {first: None}
        self.depth = self.transitions = 0

    def __iter__(self) -> Iterator[S]:
        yield self._first
        parents = self.parents
        level = [self._first]
        depth = 0
        while level:
            current = level
            level = []
            depth = depth + 1
            for state in current:
                for after in self._successors(state):
                    self.transitions += 1
                    if after not in parents:
                        parents[after] = state
                        self.depth = depth
                        level.append(after)
                        yield after

    def path_to(self, state: S) -> list[S]:
        """Return the states of a shortest path, from the first to this one."""
        path = [state]
        while (parent := self.parents[path[-1]]) is not None:
            path.append(parent)
        return path[::-1]
