"""What a search takes from a trial, and which trials it refuses."""

from collections.abc import Sequence
from functools import partial
from typing import Any, NamedTuple, Self

from p2pkit.cluster import Cluster
from p2pkit.cluster.control.run import BOOTSTRAP_PEERS
from p2pkit.cluster.injection.kinds import FAULTS
from p2pkit.cluster.keywords import unambiguous
from p2pkit.core import Address, Contact, LabError
from p2pkit.harness.exhaustive.bounds import Bounds
from p2pkit.harness.exhaustive.fingerprint import Value
from p2pkit.harness.exhaustive.node import Input, NodeSpec
from p2pkit.harness.exhaustive.workloads import (
    Bind,
    ClientCalls,
    DrawnCalls,
    ListedCalls,
    Workload,
)
from p2pkit.harness.support import asyncio_programs
from p2pkit.introspection.own_settings import OwnSettings

SYSTEM_HOOKS = "on_ending", "on_lifecycle", "on_unreachable"
"""Hooks of classes that own a resource or simulate an operating system."""


class Setup(NamedTuple):
    """A trial, reduced to what a search needs; `adjacency` is that of its topology."""

    trial: Any
    bounds: Bounds
    names: list[str]
    specs: list[NodeSpec]
    adjacency: Any
    bind: Bind
    workload: Workload
    assumptions: Sequence[Any] = ()

    def within(self, bounds: Bounds) -> Self:
        """Return the same nodes with other bounds on their runs."""
        workload = _workload_of(self.trial, bounds, self.bind)
        return self._replace(bounds=bounds, workload=workload)

    @property
    def loses_messages(self) -> bool:
        """Whether the trial claims to survive lost messages."""
        options = (
            fault.chaos_option for fault in FAULTS.values() if fault.loses_messages
        )
        return any(getattr(self.trial.chaos, option, 0) for option in options)

    def contacts(self, node: int, running: Sequence[int]) -> tuple[Address, ...]:
        """Return the addresses that a node joins through."""
        others = [peer for peer in running if peer != node][:BOOTSTRAP_PEERS]
        peers = others if self.adjacency is None else self.adjacency[node]
        return tuple(self.specs[peer].me.address for peer in peers)


def refusal(protocol: type, why: str) -> LabError:
    """Return the error for a protocol that cannot be searched."""
    return LabError(
        f"cannot search {protocol.__name__}, as {why}: run its trial instead"
    )


def require_searchable(trial: Any) -> None:
    """Raise `LabError` unless a trial's protocol is one that a search can run."""
    protocol = trial.protocol
    if not trial.is_repeatable:
        raise refusal(protocol, "it is an external program")
    if asyncio_programs.is_asyncio(protocol):
        raise refusal(protocol, "it runs on an asyncio loop")
    if protocol.carrier != "datagram":
        raise refusal(protocol, "it uses streams, and a search has only datagrams")
    if trial.settings.get("routers") is not None:
        raise refusal(protocol, "its nodes are behind NATs")
    for hook in SYSTEM_HOOKS:
        if hasattr(protocol, hook):
            raise refusal(protocol, f"a search never calls its {hook}")


def setup_of(trial: Any, bounds: Bounds) -> Setup:
    """Take the ids, settings and topology from a cluster that the trial would run."""
    options = trial.settings | {"carrier": "virtual", "progress": "none"}
    options = unambiguous(Cluster.__init__, trial.protocol, options)
    with Cluster(trial.protocol, bounds.nodes, seed=bounds.seed, **options) as cluster:
        run = cluster.run
        run.changed_settings()  # the search reports them, so closing must not
    own = OwnSettings(trial.protocol, cluster.config, bounds.nodes)
    indices = {record.address: record.index for record in run.records}
    specs = [
        NodeSpec(trial.protocol, own, Contact(x.id, x.address), indices, bounds.seed)
        for x in run.records
    ]
    names = [record.name for record in run.records]
    bind = partial(_bind, run)
    workload = _workload_of(trial, bounds, bind)
    return Setup(trial, bounds, names, specs, run.adjacency, bind, workload)


def _bind(run: Any, verb: str, args: Sequence[Any]) -> Input:
    return "call", verb, Value(tuple(run.bind(run.records[0], verb, tuple(args), {})))


def _workload_of(trial: Any, bounds: Bounds, bind: Any) -> Workload:
    if isinstance(bounds.calls, Sequence):
        return ListedCalls(bounds.calls, bounds.nodes, bind)
    if trial.client:
        return ClientCalls(trial.client, bounds.calls, bounds.nodes, bounds.seed, bind)
    return DrawnCalls(trial.calls, bounds.calls, bounds.nodes, bounds.seed, bind)
