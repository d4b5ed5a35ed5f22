"""The options of a test, with Maelstrom's defaults."""

from collections.abc import Collection
from difflib import get_close_matches
from math import inf
from pathlib import Path

import msgspec

from p2pkit.core import LabError, brief
from p2pkit.faults import Link
from p2pkit.faults.link import MAX_LATENCY_S, Constant, Exponential, Uniform
from p2pkit.harness.checkers.transactions import MODELS
from p2pkit.harness.maelstrom.nemesis import NEMESES
from p2pkit.harness.maelstrom.services import SERVICES
from p2pkit.harness.maelstrom.workloads import TOPOLOGIES, WORKLOADS
from p2pkit.harness.support.validation import require

MAX_NODES = 200
"""Maximum number of processes: five file descriptors each fit the usual 1,024."""

MAX_CLIENTS = 10_000


class Options(msgspec.Struct, frozen=True, kw_only=True):
    """What to test; the fields are the flags of ``p2pkit maelstrom test``.

    Parameters
    ----------
    command : tuple of str
        The program of a node, and its arguments.
    nodes : tuple of str
        The ids of the nodes.
    concurrency : int, optional
        Number of clients; by default one per node.
    max_operations : int, optional
        Ends the workload before its time limit; not for runs with a nemesis.
    availability : float, optional
        Fraction of the operations that must succeed.
    recovery_s : float
        Time without faults or requests before the final reads.
    store : Path
        Each run gets a folder in ``store/WORKLOAD/``.
    """

    command: tuple[str, ...]
    workload: str = "lin-kv"
    nodes: tuple[str, ...] = ("n1", "n2", "n3", "n4", "n5")
    concurrency: int | None = None
    time_limit_s: float = 60.0
    max_operations: float = inf
    rate_hz: float = 5.0
    latency_s: float = 0.0
    latency_dist: str = "constant"
    nemesis: tuple[str, ...] = ()
    nemesis_interval_s: float = 10.0
    recovery_s: float = 10.0
    topology: str = "grid"
    availability: float | None = None
    consistency_models: tuple[str, ...] = ("strict-serializable",)
    key_count: int = 10
    max_txn_length: int = 4
    max_writes_per_key: int = 16
    log_stderr: bool = False
    log_net_send: bool = False
    log_net_recv: bool = False
    seed: int = 0
    store: Path = Path("store")

    def __post_init__(self) -> None:
        _require_choice("--workload", WORKLOADS, self.workload)
        _require_choice("--nemesis", NEMESES, *self.nemesis)
        _require_choice("--topology", TOPOLOGIES, self.topology)
        _require_choice("--consistency-models", MODELS, *self.consistency_models)
        dists = "constant", "uniform", "exponential"
        _require_choice("--latency-dist", dists, self.latency_dist)
        for flag, value, least, most in (
            ("--node-count", len(self.nodes), 1, MAX_NODES),
            ("--concurrency", self.clients, 1, MAX_CLIENTS),
            ("--time-limit", self.time_limit_s, 0.01, inf),
            ("--rate", self.rate_hz, 0, 100_000),
            ("--latency", 1000 * self.latency_s, 0, 500 * MAX_LATENCY_S),
            ("--nemesis-interval", self.nemesis_interval_s, 0.01, inf),
            ("--recovery-time", self.recovery_s, 0, inf),
            ("--availability", self.availability or 0, 0, 1),
            ("--key-count", self.key_count, 1, 1000),
            ("--max-txn-length", self.max_txn_length, 1, 1000),
            ("--max-writes-per-key", self.max_writes_per_key, 1, inf),
        ):
            span = f"from {least} to {most:g}" if most < inf else f"of {least} or more"
            is_right = least <= value <= most and value < inf
            require(is_right, f"{flag} must be a number {span}", value)
        is_right = self.max_operations == inf or not self.nemesis
        require(is_right, "max_operations needs a run without nemesis", self.nemesis)
        for name in self.nodes:
            is_free = name[:1] != "c" and name not in SERVICES
            wanted = "a node id must be unique, such as n1, and not a client's c1"
            is_right = is_free and name.isidentifier() and self.nodes.count(name) == 1
            require(is_right, wanted, name)

    @property
    def clients(self) -> int:
        """The number of concurrent clients."""
        return len(self.nodes) if self.concurrency is None else self.concurrency

    @property
    def link(self) -> Link:
        """The network between nodes and services; `latency_s` is its mean delay."""
        if self.latency_s and self.latency_dist == "uniform":
            return Link(latency=Uniform(0.0, 2 * self.latency_s))
        if self.latency_s and self.latency_dist == "exponential":
            return Link(latency=Exponential(self.latency_s))
        return Link(latency=Constant(self.latency_s))


def _require_choice(flag: str, choices: Collection[str], *chosen: str) -> None:
    for choice in chosen:
        if choice not in choices:
            close = get_close_matches(choice, choices, 1, 0.8)
            guess = f" (did you mean {close[0]}?)" if close else ""
            known = ", ".join(choices)
            reason = (
                f"{flag} {brief(choice)} is not supported{guess}: choose from {known}"
            )
            raise LabError(reason)
