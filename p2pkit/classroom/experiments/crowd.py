"""A simulated overlay whose nodes each have their own upload bandwidth."""

from collections.abc import Sequence
from typing import Any

from p2pkit.classroom.experiments import require_no_crash
from p2pkit.core import Event, Record
from p2pkit.core.driver import seeded
from p2pkit.faults import Bandwidth, Constant, Link, Only, Plan
from p2pkit.sim import SimNode, Simulation

LATENCY = Constant(0.02)
JOIN_S = 3.0


class UploadNetwork:
    """Nodes with the given settings and upload rates (`uploads`, in bytes/s)."""

    def __init__(
        self, kind: type, configs: Sequence[Any], uploads: Sequence[float], seed: int
    ) -> None:
        self.trace: list[Record] = []
        self.nodes: list[SimNode] = []
        plan = Plan((), Link(latency=LATENCY))
        rng = seeded(seed, "crowd")
        self.sim = Simulation(seed=seed, faults=plan, on_record=self.trace.append)
        count = len(configs)
        addresses = [(f"127.1.{i // 250}.{i % 250 + 1}", 7000) for i in range(count)]
        for i, config in enumerate(configs):
            name = f"n{i:0{max(2, len(str(count)))}}"
            self.nodes.append(self.sim.add(name, kind, addresses[i], config=config))
            self.nodes[i].protocol.bootstrap([addresses[rng.randrange(i // 2 + 1)]])
            self.advance(0.5 / (i + 1))  # a larger overlay absorbs joins faster
        self.advance(JOIN_S)
        for upload in dict.fromkeys(uploads):
            alike = [x for x, y in zip(addresses, uploads, strict=True) if y == upload]
            plan.add(Only(Link(latency=LATENCY, bandwidth=Bandwidth(upload)), alike))
        self._before = [_sent_bytes(node) for node in self.nodes]

    def advance(self, seconds: float) -> None:
        """Advance time; raise `InvariantViolated` if a node crashes."""
        checked = len(self.trace)
        self.sim.advance(seconds)
        require_no_crash(self.trace[checked:])

    def events[E: Event](self, kind: type[E]) -> list[tuple[float, str, E]]:
        """Return the time, node and event of all events of one class."""
        trace = self.trace
        return [(x.at_s, x.node, x.event) for x in trace if isinstance(x.event, kind)]

    def sent_bytes(self) -> list[int]:
        """Return the payload bytes that each node has sent since all nodes joined."""
        pairs = zip(self.nodes, self._before, strict=True)
        return [_sent_bytes(node) - before for node, before in pairs]


def _sent_bytes(node: SimNode) -> int:
    return sum(tally.payload_bytes for tally in node.counters.sent.values())
