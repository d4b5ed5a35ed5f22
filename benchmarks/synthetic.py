"""A fake cluster that generates marks at a fixed rate, to benchmark the view alone."""

import random
import threading
import time
from collections.abc import Iterator
from typing import Any

from p2pkit.core.topologies import small_world
from p2pkit.observe.frames import Frame, Mark, NodeFrame

BATCH_S = 0.05
"""Interval between batches: 20 per second."""

MARKS = 20
"""Marks in each batch."""

CHANGED = 20
"""Nodes whose counters change with each batch."""


class Feed:
    """A frame feed that generates a batch of marks every `BATCH_S`."""

    def __init__(self, overlay: Overlay) -> None:
        self._overlay, self._number = overlay, 1
        self._closed = threading.Event()
        self._next_s = time.time()
        self._first: Frame | None = overlay.frame()

    def take(self, timeout_s: float | None = None) -> list[Frame]:
        """Wait until the next batch is due and return it."""
        if self._first is not None:
            first, self._first = self._first, None
            return [first]
        wait_s = max(0.0, self._next_s - time.time())
        self._closed.wait(min(wait_s, timeout_s if timeout_s is not None else wait_s))
        if time.time() < self._next_s:
            return []
        self._next_s = max(self._next_s + BATCH_S, time.time() - BATCH_S)
        self._number += 1
        return [self._overlay.batch(self._number)]

    def close(self) -> None:
        """Wake up a blocked `take`."""
        self._closed.set()

    def __enter__(self) -> Feed:
        return self

    def __exit__(self, *exc: object) -> None:
        self.close()


class Node:
    """A fake node with a name, an address and a state."""

    def __init__(self, name: str, address: tuple[str, int]) -> None:
        self.name, self.address, self.state = name, address, "alive"


class Overlay:
    """Nodes with four neighbors each, and messages between them at random.

    It uses the wall clock, so a view of it measures real delays.
    """

    def __init__(self, nodes: int, seed: int = 7) -> None:
        self.rng = random.Random(f"{seed}/overlay")
        width = len(str(nodes - 1))
        names = [f"n{i:0{width}d}" for i in range(nodes)]
        self.nodes = [Node(name, ("127.0.0.1", i)) for i, name in enumerate(names)]
        self.totals = dict.fromkeys(names, 0.0)
        pairs = small_world(nodes, 8, 0.2, seed)  # four edges a node
        self.edges = [(names[a], names[b], "active") for a, b in pairs]

    def frames(self, marks_hz: float = 0) -> Feed:
        """Return a new feed."""
        return Feed(self)

    def now(self) -> float:
        """Return the wall-clock time."""
        return time.time()

    def frame(self) -> Frame:
        """Return the whole scene."""
        nodes = tuple(self._node(node.name, i) for i, node in enumerate(self.nodes))
        return Frame(number=1, at_s=self.now(), nodes=nodes, linked=tuple(self.edges))

    def batch(self, number: int) -> Frame:
        """Return a frame with one batch of marks and the changed counters."""
        now_s = self.now()
        chosen = [self.rng.choice(self.edges) for _ in range(MARKS)]
        marks = tuple(Mark("message", a, b, "Ping", now_s, 0.2) for a, b, _ in chosen)
        some = self.rng.sample(range(len(self.nodes)), min(CHANGED, len(self.nodes)))
        nodes = tuple(self._node(self.nodes[i].name, i) for i in some)
        return Frame(number=number, at_s=now_s, nodes=nodes, marks=marks)

    def _node(self, name: str, index: int) -> NodeFrame:
        self.totals[name] += self.rng.randint(1, 9)
        counts: dict[str, Any] = {"sent": self.totals[name], "degree": 4.0}
        identity = index * (2**160 // len(self.nodes))
        return NodeFrame(name, identity, ("127.0.0.1", index), "alive", "", counts)

    def __iter__(self) -> Iterator[Node]:
        return iter(self.nodes)

    def __len__(self) -> int:
        return len(self.nodes)
