"""Records a cluster's steps: its past by a replay, and its future as it happens."""

import io
import warnings
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing, nullcontext, redirect_stdout, suppress
from math import inf, isqrt
from typing import Any

from p2pkit.cluster import Cluster
from p2pkit.cluster.control import journal
from p2pkit.cluster.keywords import unambiguous
from p2pkit.core import ClusterError, LocalProtocolError, topologies
from p2pkit.observe.frames import NodeFrame
from p2pkit.sim import Simulation
from p2pkit.view.code.tracer import (
    MAX_STEPS_IN_A_ROW,
    OBSERVER_METHODS,
    CodeRun,
    LineTracer,
)
from p2pkit.view.model.layout import Position, on_circle, overlay_of, places

Layout = str | Mapping[str, Position] | None

MAX_NODES = 64
"""Maximum nodes of a cluster whose lines are shown."""

MAX_LINKS_PER_NODE = 3
"""A denser overlay is drawn on a circle, without its links."""

MAX_PAST_CALLS = 5
"""How many of the calls before `watch` are shown."""

MAX_SILENT_MOMENTS = 1_000
"""Maximum moments that are passed in search of the next step."""


def require_traceable(cluster: Cluster) -> None:
    """Raise `LocalProtocolError` unless the cluster is small, and in virtual time."""
    if not cluster.run.is_virtual:
        reason = (
            "cannot show the lines of a cluster on sockets, whose nodes run in other "
            'processes: make it with carrier="virtual"'
        )
        raise LocalProtocolError(reason)
    if len(cluster) > MAX_NODES:
        reason = (
            f"cannot show the lines of {len(cluster):,} nodes: make a cluster of at "
            f"most {MAX_NODES}, or watch this one without code= and original="
        )
        raise LocalProtocolError(reason)


def simulation_of(cluster: Cluster) -> Simulation:
    """Return the simulation of a cluster in virtual time."""
    carrier: Any = cluster.run.carrier
    simulation: Simulation = carrier.simulation
    return simulation


def nodes_of(simulation: Simulation | None) -> list[NodeFrame]:
    """Return the nodes of a simulation, without calling them."""
    nodes = simulation.nodes.values() if simulation else ()
    return [
        NodeFrame(node.name, node.me.id, node.me.address, "alive") for node in nodes
    ]


def code_run(cluster: Cluster, tracer: LineTracer, layout: Layout) -> CodeRun:
    """Return a tracer's steps with the cluster's nodes, and its links if few."""
    nodes = nodes_of(simulation_of(cluster))
    bits = getattr(cluster.config, "id_bits", 160)
    links = _sparse_links(cluster)
    side = isqrt(len(nodes))
    indexes = {node.name: index for index, node in enumerate(nodes)}
    pairs = {frozenset(map(indexes.get, link)) for link in links}
    where: Mapping[str, Position] | None
    # The scenarios' overlays are laid out without networkx, which is slow to import.
    if layout is None and not links:
        ranks = enumerate(sorted(nodes, key=lambda node: node.id))
        where = {node.name: on_circle(rank / len(nodes)) for rank, node in ranks}
    elif layout is None and pairs == set(map(frozenset, topologies.ring(len(nodes)))):
        where = None
    elif layout is None and pairs == set(map(frozenset, topologies.grid(side, side))):
        where = {node.name: (i % side, i // side) for i, node in enumerate(nodes)}
    else:
        where = places(overlay_of(cluster), layout)
    return CodeRun(tracer, nodes, links, where, bits)


def _sparse_links(cluster: Cluster) -> list[tuple[str, str]]:
    """Return the links between nodes; none if they are many, or routing tables."""
    name_of = cluster.run.frame_builder.names.of_contact
    links = set()
    for node in cluster.snapshot().nodes:
        for edge in node.edges:
            if edge.kind in ("bucket", "finger", "successor"):
                return []
            ends = node.name, name_of(edge.to)
            links.add((min(ends), max(ends)))
    return sorted(links) if len(links) <= MAX_LINKS_PER_NODE * len(cluster) else []


def cluster_like(model: Cluster, kind: type[Any], seed: int) -> Cluster:
    """Return a cluster of a class with the arguments of another; it is not started."""
    arguments = model.journal.arguments | {"protocol_class": kind, "seed": seed}
    config = arguments["config"]
    if config is not None and not isinstance(config, kind.Config):
        shared = (x for x in kind.Config.__struct_fields__ if hasattr(config, x))
        arguments["config"] = kind.Config(**{x: getattr(config, x) for x in shared})
    arguments["progress"] = "none"
    return Cluster(**unambiguous(Cluster.__init__, kind, arguments))


def is_joining(entry: journal.Entry) -> bool:
    """Return whether a call only waits for the overlay to converge."""
    return entry.function.__name__ == "wait_ready"


def latest_acts(entries: Sequence[journal.Entry], count: int) -> list[int]:
    """Return the numbers of the last calls; a look at a node displaces none."""
    acts = [entry for entry in entries if _is_act(entry)]
    moves = [index for index, entry in enumerate(acts) if entry.before != entry.after]
    first = min([max(len(acts) - count, 0), *moves[-1:]])
    return [entry.number for entry in acts[first:]]


def _is_act(entry: journal.Entry) -> bool:
    match entry.function.__name__, entry.args:
        case "call", (_, method, *_):
            return method not in OBSERVER_METHODS
    return entry.function.__name__ not in ("wait_ready", "step")


class ClusterRecorder:
    """Records a cluster's steps until it is closed, also across a rewind.

    `on_steps` is called when there are new steps, and `on_change` when `run` has been
    replaced or the recording has ended. Either may come from any thread.
    """

    def __init__(self, cluster: Cluster, layout: Layout) -> None:
        self.cluster = cluster
        self.on_steps: Callable[[], None] = lambda: None
        self.on_change: Callable[[], None] = lambda: None
        self.is_live = False
        self._layout = layout
        self._count = self._remaining = 0  # the tracer's, as a block began
        self._record_past()

    def _record_past(self) -> None:
        cluster = self.cluster
        with cluster.journal.lock:
            self._simulation = simulation_of(cluster)
            self._tracer = LineTracer(cluster.protocol_class)
            why = journal.why_not_repeatable(cluster, cluster.now())
            acts = latest_acts(cluster.journal.entries, MAX_PAST_CALLS)
            opens_at = None if why else self._replay(acts)
            if opens_at is not None and acts and not self._tracer.steps:
                opens_at = self._replay([])  # those calls only read the nodes
            note = ""
            if opens_at is None:
                why = why or "a replay from the seed differs from this run"
                note = f"Earlier steps are not shown, since {why}."
                self._tracer = LineTracer(cluster.protocol_class)
            self._tracer.follow(self._simulation)
            run = code_run(cluster, self._tracer, self._layout)
            self.run = run._replace(opens_at=opens_at or 0, note=note)

    def _replay(self, acts: Sequence[int]) -> int | None:
        """Trace these calls, or else all, on a twin; return the last one's step."""
        cluster = self.cluster
        tracer = self._tracer
        entries: Sequence[journal.Entry] = list(cluster.journal.entries)
        twin = cluster_like(cluster, cluster.protocol_class, cluster.seed)
        handles: dict[journal.Owner, Any] = {None: twin}
        traced: Any = nullcontext() if acts else tracer
        starts = [0]
        # The original run has printed and warned already.
        with closing(twin), warnings.catch_warnings(), redirect_stdout(io.StringIO()):
            warnings.simplefilter("ignore")
            with traced:
                twin.start()
            tracer.follow(simulation_of(twin))
            for entry in entries:
                with traced:
                    journal.pass_time(twin, twin.now(), entry.before.at_s)
                if entry.number in acts:
                    traced = tracer
                    tracer.remaining = MAX_STEPS_IN_A_ROW
                    starts.append(tracer.count)
                with traced, suppress(*filter(None, [entry.error])):
                    journal.repeat(entry, twin, handles)
            with traced:
                journal.pass_time(twin, twin.now(), cluster.now())
            twin.run.unreported_crashes.clear()
            if journal.fingerprint_of(twin.run) != journal.fingerprint_of(cluster.run):
                return None
        start = max((step for step in starts if step < tracer.count), default=0)
        return max(start - (tracer.count - len(tracer.steps)), 0)

    def start(self) -> None:
        """Record what the cluster does from now on, in place of any other recorder."""
        if isinstance(other := self._simulation._observer, ClusterRecorder):
            other.close()
            other.on_change()
        self.is_live = True
        self._tracer.remaining = MAX_STEPS_IN_A_ROW
        self._simulation._observer = self

    def close(self) -> None:
        """Stop recording."""
        self.is_live = False
        if self._simulation._observer is self:
            self._simulation._observer = None

    def advance(self) -> None:
        """Let time pass until a node has taken a step, or raise `ClusterError`."""
        count = self._tracer.count
        self._tracer.remaining = MAX_STEPS_IN_A_ROW
        for _ in range(MAX_SILENT_MOMENTS):
            if (next_s := self._simulation.scheduler.next_s) == inf:
                break
            self.cluster.advance(max(next_s - self.cluster.now(), 0.0))
            if self._tracer.count > count:
                return
        reason = (
            "No node has anything left to do. Start a call in a cell, as in "
            'cluster.begin(0, "method"), and it appears here.'
        )
        raise ClusterError(reason)

    # The interface of an observer of the simulation.

    def enter(self) -> None:
        """Begin to trace; a command that turns out to be a step renews the limit."""
        self._count = self._tracer.count
        self._remaining = self._tracer.remaining
        if not self._simulation.is_running:
            self._tracer.remaining = MAX_STEPS_IN_A_ROW
        self._tracer.__enter__()

    def leave(self) -> None:
        """Stop tracing, and report new steps."""
        self._tracer.__exit__()
        if self._tracer.count == self._count:
            self._tracer.remaining = self._remaining
        elif self.is_live:
            self.on_steps()

    def end(self) -> None:
        """Follow a rewind, which closes the old simulation; or end with the cluster."""
        self.close()
        with suppress(ClusterError):  # it is closed
            if simulation_of(self.cluster) is not self._simulation:
                self._record_past()
                self.start()
        self.on_change()
