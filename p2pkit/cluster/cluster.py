"""The cluster: what a notebook holds, whichever carrier runs it.

`Cluster` has everything that can be asked of a cluster, `Node` what can be asked of one
of its nodes. Both hand on to a `Run`, which is the same for real processes and for
virtual time. Read next: ``run.py``.
"""

from __future__ import annotations

import copy
import gc
import os
import shutil
import socket
import warnings
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from math import inf
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self, overload

import msgspec

from p2pkit.cluster import cells
from p2pkit.cluster.external import is_external
from p2pkit.cluster.joining import deviation, join, settle
from p2pkit.cluster.live import flying
from p2pkit.cluster.live.frames import MARKS_HZ, Feed
from p2pkit.cluster.live.journal import Journal, recorded, replay, why_not_repeatable
from p2pkit.cluster.live.watching import LIMIT, Window
from p2pkit.cluster.machines.dask import DaskLauncher
from p2pkit.cluster.machines.fleet import Fleet
from p2pkit.cluster.nemesis import (
    Churning,
    Following,
    Installed,
    Model,
    Step,
    follow,
    heal,
    load_trace,
    note_link,
    partition,
)
from p2pkit.cluster.options import (
    LIMIT_S,
    Options,
    Topology,
    Wanted,
    make_options,
    make_task,
    note_end,
    note_start,
    private_folder,
    progress,
    require_condition,
    require_link,
    whole,
)
from p2pkit.cluster.options import seconds as span
from p2pkit.cluster.packets.attackers import (
    ANSWER_S,
    Level,
    address_if,
    address_of,
    admit,
    forge,
    has_headers,
    require_private,
    workbench,
)
from p2pkit.cluster.packets.capture import LIMIT_BYTES, Capture, open_capture
from p2pkit.cluster.processes.addresses import Addresses, require_size
from p2pkit.cluster.processes.descriptors import require_descriptors
from p2pkit.cluster.processes.launcher import Launcher, Network, local_launcher
from p2pkit.cluster.processes.programs import Spawned
from p2pkit.cluster.routers.layout import Layout, Placement
from p2pkit.cluster.run import (
    Call,
    Carrier,
    Run,
    Seat,
    Task,
    call_many,
    require_verb,
)
from p2pkit.cluster.virtual import VirtualCarrier
from p2pkit.core import (
    Address,
    ClusterError,
    Counters,
    Id,
    P2PError,
    Sighting,
    Tally,
    Targets,
    brief,
    format_address,
    short,
)
from p2pkit.core.context import is_verb, verbs_of
from p2pkit.core.driver import patient_collector
from p2pkit.faults import Link, Rule
from p2pkit.faults.plan import Impairment
from p2pkit.observe import Snapshot, Trace
from p2pkit.observe.capture.packets import Packets
from p2pkit.observe.history import History

if TYPE_CHECKING:
    from concurrent.futures import Future

    import networkx as nx

    from p2pkit.attacks.spoofing import Forged
    from p2pkit.cluster.routers.routers import Routers
    from p2pkit.observe.capture.layers.workbench import (
        Packet,
        PacketList,
        SimpleSocket,
        Sniffer,
    )
    from p2pkit.protocols.traversal import TraversalConfig

MANY = 1000
"""Nodes in one process whose objects take the garbage collector a noticeable time."""

Which = int | str | Iterable[int | str]
"""One node by its index or name, or several; negative ones count from the end."""


class Cluster:
    """A cluster of nodes of one protocol, in separate processes or in virtual time.

    The cluster starts on entering ``with``, on `start`, or on first use. It ends, with
    its host processes, on `close`, on leaving ``with``, when it is garbage collected,
    or when this process exits for any reason.

    Parameters
    ----------
    protocol_class : type
        The protocol that every node runs, see `core.Protocol`. It may be defined in a
        notebook cell.
    nodes : int, optional
        Number of nodes, from 1 to 60,000 (240,000 in virtual time), named ``n00``,
        ``n01``, ... Default: the size of the topology, or 32.
    processes : int, optional
        Number of host processes. Default: 4, or one per Dask worker thread. With one
        node per process, `kill` and `pause` act on processes.
    seed : int, optional
        Seeds every random generator. Default: random; see `seed`.
    carrier : {"real", "virtual"}
        The backend: processes and sockets, or simulation in virtual time. Only virtual
        runs are deterministic, byte for byte.
    network : {"host", "private"}, optional
        This machine's loopback, which other programs can reach; or an isolated network
        namespace, where sniffing and spoofing need no root (Linux; see `p2pkit
        doctor`). `spawn` starts external programs inside it. Default: ``host``, or
        ``private`` for a `Server`.
    routers : mapping, or sequence of Router, optional
        Which nodes are behind which type of NAT, in a private network or in virtual
        time: ``{"port-restricted": 2 / 3}``, ``{"symmetric": [4, 5]}``, or
        ``[Router("full-cone", [4, 5])]`` for nodes that share one.
    traversal : bool or TraversalConfig
        Whether nodes use NAT traversal: hole punching and relays.
    addresses : {"own", "shared"}, optional
        One address in 127.0.0.0/8 per node (Linux only, and the default there), or
        ports of 127.0.0.1.
    port : int, optional
        The port of every node; with shared addresses, of the first node.
    config : Settings, optional
        The protocol's settings.
    link : Link, optional
        The link model: latency, packet loss and so on; see `faults`.
    faults : sequence of Rule
        Fault rules that apply from the start.
    bootstrap : sequence of str or Address
        External peers, as ``HOST:PORT``, that the first node joins through.
    topology : str, path, iterable of pairs, DataFrame or networkx.Graph, optional
        The initial links: ``complete``, ``ring``, ``tree``; an edge list or graph file
        such as ``overlay.graphml``; or pairs as from `core.topologies`. Named nodes
        keep their names: ``cluster["ann"]``. Each node joins through all its neighbors,
        and a warning lists links that the protocol then dropped or added. Without this
        argument the class's own `topology` applies; if it has none, nodes join in
        waves, each through three others.
    run_folder : path, optional
        Folder for the settings, seed, versions, trace and host log.
    progress : {"auto", "none"}
        Whether to show startup progress in a notebook or terminal.
    timeout_s : float, optional
        Timeout for startup, and the default for calls. Default: 60 s, or 600 s in
        virtual time or with routers. Pass a protocol setting of the same name through
        `config`, as in ``config=Kademlia.Config(timeout_s=2)``.
    launcher : DaskLauncher, optional
        Starts the host processes on several machines. Default: this machine.
    **settings
        Changes to the protocol's settings, such as ``k=20``.

    Raises
    ------
    ClusterError, LocalProtocolError
        If an argument is invalid.
    """

    def __init__(
        self,
        protocol_class: type[Any],
        nodes: int | None = None,
        processes: int | None = None,
        *,
        seed: int | None = None,
        carrier: str = "real",
        network: str | None = None,
        routers: Placement | None = None,
        traversal: bool | TraversalConfig = True,
        addresses: str | None = None,
        port: int | None = None,
        config: Any = None,
        link: Link | None = None,
        faults: Sequence[Rule] = (),
        bootstrap: Sequence[str | Address] = (),
        topology: Topology | None = None,
        run_folder: str | os.PathLike[str] | None = None,
        progress: Wanted = "auto",
        timeout_s: float | None = None,
        launcher: Launcher | DaskLauncher | None = None,
        **settings: Any,
    ) -> None:
        network = network or ("private" if is_external(protocol_class) else "host")
        given = dict(locals())
        if is_external(protocol_class):
            _require_fit_for_servers(protocol_class.__name__, given)
        if routers is not None and timeout_s is None:
            timeout_s = LIMIT_S["virtual"]  # each path by a relay takes over a second
        usual = getattr(protocol_class, "topology", None)
        options = make_options(
            nodes, processes, carrier, addresses, port, bootstrap, topology, usual,
            run_folder, timeout_s, network, progress=progress, launcher=launcher,
        )  # fmt: skip
        task = make_task(protocol_class, seed, config, settings, faults, link, options)
        if hidden := [one for one in vars(Node) if is_verb(protocol_class, one)]:
            reason = (
                f"the method {hidden[0]} of {protocol_class.__name__} is "
                f"hidden by cluster[0].{hidden[0]}, which every node has: "
                "rename the method"
            )
            warnings.warn(reason, stacklevel=2)
        self._task, self._options = task, options
        if routers is not None and not getattr(protocol_class, "supports_nat", True):
            reason = f"{protocol_class.__name__} cannot run behind NATs: omit routers="
            raise ClusterError(reason)
        self._layout = None if routers is None else Layout(routers, traversal, options)
        if self._layout is not None:
            self._options = msgspec.structs.replace(options, routers=self._layout.facts)
        for name in ("self", "settings", "run_folder", "progress", "launcher"):
            del given[name]
        self.journal = Journal(given | settings | {"seed": task.seed})
        self._run: Run | None = None
        self._finish: Callable[[], object] | None = None
        self._state = "not started"
        self._is_compared = False  # whether it was told how the topology has changed
        cells.track(self)

    # Starting and ending.

    @patient_collector()
    def start(self) -> Self:
        """Start the hosts and return once every node has attempted to join.

        Raises
        ------
        SpawnFailed, TransportError, ClusterError
            If a host does not start, an address is taken, or a node crashes. Nothing
            is left running then.
        """
        if self._state != "not started":
            assert self.run is not None  # raises if closed
            return self
        run, folder = make_run(self._task, self._options)
        self._run, self._state = run, "running"
        # Not a method of ours: what ends a forgotten cluster must not hold it.
        self._finish = weakref.finalize(
            self, finish, run, folder, self._options.folder, os.getpid()
        )
        try:
            if self._layout is not None:
                from p2pkit.cluster.routers.routers import Routers

                run.routers = Routers(run, self._layout, folder)
            self._join(run.open(self._options.nodes))
            if getattr(self.protocol_class, "topology", None) is None:
                self._compare()  # its joining ends when its links are decided
        except BaseException:
            self.close()
            raise
        run.carrier.is_recorded = False  # type: ignore[attr-defined]
        self.journal.started_s = self.now()
        return self

    def close(self) -> None:
        """Stop every node and process; `trace` and `seed` remain available."""
        self._state = "closed"
        cells.forget(self)
        if self._finish is not None:
            self._finish()
        if self._run is not None:
            self._run.tell()

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, kind: Any, error: BaseException | None, trace: Any) -> None:
        try:
            self.close()
        except P2PError as ending:
            if error is None:
                raise
            error.add_note(str(ending))  # what the block raised matters more

    @recorded
    @patient_collector()
    def wait_ready(self, timeout_s: float | None = None) -> Self:
        """Wait until the overlay has converged, running maintenance where needed.

        Raises
        ------
        ClusterError
            On timeout; the message says what is missing.
        """
        run = self.run
        shown = progress(self._options.progress, "converging", len(self))
        try:
            limit_s = self._limit_s(timeout_s)
            k, id_bits = (
                getattr(self.config, name, usual)
                for name, usual in (("k", 8), ("id_bits", 0))
            )
            settle(run, k, limit_s, shown, id_bits)
        finally:
            shown.close()
        self._compare()
        self._is_compared = True  # what changes from here on, the caller may have done
        run.tell()
        return self

    @recorded
    def add(self, nodes: int = 1) -> list[Node]:
        """Add nodes to the cluster and return them.

        Raises
        ------
        ClusterError
            If the cluster has a fixed topology, or would exceed the maximum size.
        """
        if self._options.overlay is not None:
            reason = "a cluster with a topology does not grow: make one with more nodes"
            raise ClusterError(reason)
        if whole("nodes", nodes) < 0:
            reason = f"cannot add {nodes} nodes: to remove nodes, stop or kill them"
            raise ClusterError(reason)
        first = len(self.run.seats)
        require_size(first + nodes, virtual=self.run.is_virtual)
        self._join(self.run.seat(nodes))
        return [Node(self, index) for index in range(first, first + nodes)]

    @property
    def run(self) -> Run:
        """The cluster's running backend; starts the cluster if necessary."""
        if self._state == "not started":
            self.start()
        if self._run is None or self._state == "closed":
            reason = "this cluster is closed: make a new one"
            raise ClusterError(reason)
        return self._run

    # Its nodes.

    def __len__(self) -> int:
        return len(self._run.seats) if self._run is not None else self._options.nodes

    def __iter__(self) -> Iterator[Node]:
        return (Node(self, index) for index in range(len(self.run.seats)))

    @overload
    def __getitem__(self, index: int | str) -> Node: ...
    @overload
    def __getitem__(self, index: slice) -> list[Node]: ...
    def __getitem__(self, index: int | str | slice) -> Node | list[Node]:
        if isinstance(index, slice):
            return [Node(self, one.index) for one in self.run.seats[index]]
        return Node(self, self.run.seat_at(index).index)

    @property
    def alive(self) -> list[Node]:
        """The nodes that are alive, in order."""
        return [one for one in self if one.state == "alive"]

    @property
    def addresses(self) -> list[Address]:
        """Where each node listens, in order."""
        return [one.address for one in self.run.seats]

    @property
    def seed(self) -> int:
        """The seed of every random generator in this run."""
        return self._task.seed

    @property
    def protocol_class(self) -> type[Any]:
        """The protocol class that every node runs."""
        return self._task.protocol_class

    @property
    def config(self) -> Any:
        """The protocol's settings."""
        return self._task.config

    def __repr__(self) -> str:
        name, options = self._task.protocol_class.__name__, self._options
        if self._state != "running" or self._run is None:
            return f"<Cluster of {len(self)} {name} nodes, {self._state}>"
        alive = sum(one.state == "alive" for one in self._run.seats)
        where = f"{self._run.homes} processes"
        where += " and a private network" if options.network == "private" else ""
        where = "virtual time" if options.carrier == "virtual" else where
        return (
            f"<Cluster of {len(self)} {name} nodes, {alive} alive, in {where}, "
            f"seed {self.seed}>"
        )

    # Asking them, and letting time pass.

    @recorded
    def call(
        self,
        index: int,
        verb: str,
        args: tuple[Any, ...] = (),
        kwargs: dict[str, Any] | None = None,
        timeout_s: float | None = None,
    ) -> Any:
        """Call a public method of a node, as ``cluster[index].method(...)`` does.

        Raises
        ------
        P2PError
            Whatever the method raises; `RequestTimeout` if it takes too long,
            `ControlLost` if its process ends, `ClusterError` with the traceback if the
            protocol's class has a bug.
        """
        run = self.run
        future = run.call(index, verb, args, kwargs or {})
        what = f"{run.seat_at(index).name}.{verb}"
        result = run.result(future, what, self._limit_s(timeout_s))
        run.tell()
        return result

    @recorded
    def begin(
        self, node: int | str, verb: str, /, *args: Any, **kwargs: Any
    ) -> Future[Any]:
        """Start a call of a node's method and return its future, without waiting.

        In virtual time the future ends while `advance` or `step` lets time pass.
        """
        return self.run.call(self.run.seat_at(node).index, verb, args, kwargs)

    @recorded
    def call_many(
        self,
        calls: Iterable[Call],
        in_flight: int = 16,
        timeout_s: float | None = None,
        return_errors: bool = False,
    ) -> list[Any]:
        """Make many calls concurrently; return their results in the order given.

        Parameters
        ----------
        calls : iterable of (int, str, tuple)
            Node index, method name and arguments.
        in_flight : int
            Maximum number of concurrent calls, at least 1.
        timeout_s : float, optional
            Timeout for all calls together.
        return_errors : bool
            Return errors among the results instead of raising the first.
        """
        limit_s = self._limit_s(timeout_s)
        return call_many(self.run, calls, in_flight, limit_s, return_errors)

    def now(self) -> float:
        """Return the seconds since the run began."""
        return self.run.carrier.now()

    def advance(self, seconds: float) -> None:
        """Let time pass: wait on real sockets; virtual time passes at once."""
        if span("seconds", seconds):
            self.run.carrier.advance(span("seconds", seconds))
        else:
            self._advance_zero()
        self.run.tell()

    @recorded
    def _advance_zero(self) -> None:
        """Run what is due at this very moment; no gap in the journal shows that."""
        self.run.carrier.advance(0.0)

    def rewind(self, at_s: float, *, keep: int = 0) -> None:
        """Go back to an earlier moment of virtual time, and forget what came after.

        The run is repeated from its seed with the calls made before that moment, so
        this takes as long as getting there did.

        Parameters
        ----------
        at_s : float
            The moment, in seconds of the run. Calls made exactly then are undone.
        keep : int
            How many of the journal's first calls are repeated even so.

        Raises
        ------
        ClusterError
            On real sockets, or if the run cannot be repeated; it is unchanged then.
        """
        with self.journal.lock:
            old, at_s = self.run, span("at_s", at_s)
            why = why_not_repeatable(self, at_s)
            if at_s > self.now():
                why = f"the run is only at {self.now():g} s; use advance()"
            if not old.is_virtual:
                why = (
                    "this requires virtual time; make the cluster with "
                    'carrier="virtual"'
                )
            if why:
                reason = f"cannot rewind to {at_s:g} s: {why}"
                raise ClusterError(reason)
            twin: Any = copy.copy(self)
            twin.journal = Journal(self.journal.arguments)
            twin._run, twin._state, twin._is_compared = None, "not started", True
            twin._options = msgspec.structs.replace(
                self._options, folder=None, progress="none"
            )
            replay(self, twin.start(), at_s, keep)
            finalizers: list[Any] = [self._finish, twin._finish]
            for one in finalizers:
                one.detach()
            twin._options = self._options
            twin._finish = weakref.finalize(
                self, finish, twin._run, None, self._options.folder, os.getpid()
            )
            self.__dict__ = twin.__dict__  # what the replay made refers to the twin
            old.close()

    @recorded
    def step(self, messages: int = 1) -> None:
        """Advance virtual time until the given number of messages has arrived.

        Raises
        ------
        ClusterError
            If the cluster runs on real sockets.
        RequestTimeout
            If no message arrives within the cluster's timeout.
        """
        messages = whole("messages", messages)
        if messages < 1:
            reason = f"a step is 1 message or more, not {messages}"
            raise ClusterError(reason)
        self.run.carrier.deliver(messages, self._limit_s(None))
        self.run.tell()

    def wait_until(
        self, condition: Callable[[Self], bool], timeout_s: float | None = None
    ) -> Self:
        """Wait until `condition(cluster)` is true, checking about every 50 ms.

        Raises
        ------
        RequestTimeout
            If the condition is still false at the timeout.
        """
        require_condition(condition)
        self.run.wait_until(lambda: condition(self), self._limit_s(timeout_s))
        self.run.tell()
        return self

    # Breaking things, and mending them.

    @recorded
    def kill(self, index: Which) -> None:
        """Crash nodes without notice; a node with its own process gets SIGKILL.

        The result of the protocol's `save`, called just before, is kept as the node's
        disk.
        """
        self._each(index, Run.kill)

    @recorded
    def stop(self, index: Which) -> None:
        """Stop nodes gracefully; their disks are kept."""
        self._each(index, Run.stop)

    @recorded
    def restart(self, index: Which, keep_state: bool = True) -> None:
        """Restart nodes with the same name, id and address, and let them rejoin.

        A running node is stopped first. Several nodes rejoin concurrently, through
        nodes that stayed up.

        Parameters
        ----------
        index : int or iterable of int
            Which nodes.
        keep_state : bool
            Whether a node gets its disk back: what `save` returned when it was stopped
            or killed. A process that exited on its own leaves no disk.
        """
        self._join(self._each(index, lambda run, seat: run.restart(seat, keep_state)))

    @recorded
    def pause(self, index: Which) -> None:
        """Pause nodes: they keep their state, but handle no messages or timers."""
        self._each(index, Run.pause)

    @recorded
    def resume(self, index: Which) -> None:
        """Resume paused nodes."""
        self._each(index, Run.resume)

    @recorded
    def link(self, link: Link | None = None, **fields: Any) -> None:
        """Set the link model for all packets, as in ``link(loss=0.1)``.

        Parameters
        ----------
        link : Link, optional
            The new link. Default: the cluster's initial link, which unless given has no
            delay on real sockets and 10 ms in virtual time.
        **fields
            Changes to that link, see `faults.Link`.
        """
        run = self.run
        require_link(link)
        if fields:
            began = link or self._task.link or run.carrier.default_link
            link = msgspec.structs.replace(began, **fields)
        run.link = link or self._task.link
        run.obey_plan()
        note_link(run, run.link, self._task.link)

    @recorded
    def faults(self, *rules: Rule) -> Installed:
        """Apply fault rules to every node; used with ``with``, until the block ends."""
        return Installed(self.run, rules)

    @recorded
    def partition(self, groups: Sequence[Iterable[int]]) -> Installed:
        """Partition the network into groups of nodes, given by index.

        Raises
        ------
        ClusterError
            If a node is in two groups, or fewer than two groups have nodes.
        """
        return partition(self.run, groups)

    @recorded
    def cut_link(self, a: int | str, b: int | str) -> Installed:
        """Drop everything between two nodes, both ways, until `heal`."""
        return partition(self.run, [[self.run.seat_at(one).index] for one in (a, b)])

    @recorded
    def slow_link(self, a: int | str, b: int | str, latency_s: float) -> Installed:
        """Set the latency between two nodes, both ways, until `heal`."""
        ends = (self.run.seat_at(one).address for one in (a, b))
        rule = Impairment("latency", span("latency_s", latency_s), *ends)
        return Installed(self.run, [rule])

    @recorded
    def drop(self, source: int | str, target: int | str, skip: int = 0) -> None:
        """Lose the next message in flight from one node to another, in virtual time.

        On a stream it is retransmitted instead, and delays those behind it.

        Parameters
        ----------
        source, target : int or str
            Its sender and its receiver.
        skip : int
            How many earlier messages between them are left alone.

        Raises
        ------
        ClusterError
            On real sockets, or if there is no such message.
        """
        names = (self.run.seat_at(one).name for one in (source, target))
        flying.drop(self.run, next(names), next(names), whole("skip", skip))

    @recorded
    def heal(self) -> None:
        """Remove every rule added by `faults` and `partition`; the link model stays."""
        heal(self.run)

    @recorded
    def at(self, at_s: float, do: str, *args: Any, lasts_s: float = inf) -> None:
        """Schedule a call or a fault.

        Parameters
        ----------
        at_s : float
            Seconds from now.
        do : str
            ``call``, or a fault: ``kill``, ``wipe`` (its disk too), ``restart``,
            ``pause``, ``slow``, ``clock``, ``cut``, ``mute``, ``flap``, ``loss``,
            ``latency``, ``duplication``, ``reordering``, ``corruption``.
        *args
            For a call: the node, the method and its arguments. For a fault: the
            affected nodes, if any, and the amount.
        lasts_s : float
            Duration of a fault. Default: permanent.

        Raises
        ------
        ClusterError
            Immediately, if the action is invalid.

        Examples
        --------
        ::

            cluster.at(1.0, "kill", 3, lasts_s=2.0)
            cluster.at(1.5, "loss", 0.3, lasts_s=1.0)
            cluster.at(2.0, "call", 0, "write", 7)
        """
        self.follow([Step(at_s, do, args, lasts_s)])

    @recorded
    def follow(self, steps: Iterable[Step]) -> Following:
        """Run a schedule of faults, such as that of a `Chaos`, until its `stop`."""
        return follow(self.run, steps)

    @recorded
    def churn(
        self,
        model: Model | str | os.PathLike[str],
        nodes: Iterable[int | str] | None = None,
    ) -> Churning:
        """Return a context manager in which nodes leave and rejoin; see `faults.churn`.

        Parameters
        ----------
        model : Churn, path or pandas.DataFrame
            How long nodes stay online and offline; or a trace of events, such as
            ``12.5 ann leave``, or of sessions; see `observe.read_churn`.
        nodes : iterable of int or str, optional
            The affected nodes. Default: those named in the trace, or else all but the
            first, which remains as a bootstrap node.
        """
        run = self.run
        some: Iterable[int | str] = range(1, len(run.seats))
        is_trace = hasattr(model, "itertuples") or hasattr(model, "sessions")
        if is_trace or isinstance(model, (str, os.PathLike)):
            model, some = load_trace(run, model, is_matched=nodes is None)
        elif not hasattr(model, "changes"):
            reason = f"a model of churn is a file or a Churn(...), not {brief(model)}"
            raise ClusterError(reason)
        some = some if nodes is None else nodes
        indices = [run.seat_at(index).index for index in some]
        return Churning(run, model, indices)

    # Backups.

    def backup(
        self,
        folder: str | os.PathLike[str],
        nodes: Which | None = None,
        *,
        overwrite: bool = False,
    ) -> None:
        """Save the nodes' disks (the result of the protocol's `save`) to a folder.

        Parameters
        ----------
        folder : path
            The destination, created if necessary.
        nodes : int or iterable of int, optional
            The nodes to save. Default: all live nodes.
        overwrite : bool
            Replace an existing backup, once the new one is complete.
        """
        from p2pkit.cluster.backup import Disk, write_backup

        if is_external(self.protocol_class):
            reason = (
                "backup does not copy the files of external servers: copy "
                'cluster.details(i)["folder"] while the node is paused'
            )
            raise ClusterError(reason)
        alive = (one.name for one in self.alive if not one.is_attacker)
        seats = self._each(alive if nodes is None else nodes, lambda *_: None)
        disks = [Disk(s.name, s.address, self.call(s.index, "save")) for s in seats]
        write_backup(Path(folder), self.protocol_class, disks, overwrite=overwrite)

    @recorded
    def restore(
        self, folder: str | os.PathLike[str], *, in_place: bool = False
    ) -> None:
        """Load a backup into this cluster.

        The data of `Storage`, `Dynamo`, `Crdt`, `Kademlia` and `Chord` is added to what
        is there, and the cluster may have another size and other settings. With other
        protocols each node restarts from the saved disk of the same name.

        Parameters
        ----------
        folder : path
            What `backup` wrote.
        in_place : bool
            Restart the saved nodes themselves from their disks instead.

        Raises
        ------
        P2PError
            If the backup is damaged or incompatible; nothing is changed. Or if a part
            could not be restored; the rest is restored.
        """
        from p2pkit.cluster.backup import read_backup, replay
        from p2pkit.protocols.recovery import recovery_of

        disks = read_backup(Path(folder), self.protocol_class)
        recovery, run = recovery_of(self.protocol_class), self.run
        if recovery is not None and not in_place:
            alive = [s.index for s in run.seats if s.state == "alive"]
            replay(recovery([one.data for one in disks]), alive, self.call_many)
            return
        for disk in disks:
            seat = run.by_name.get(disk.node)
            if seat is None or (in_place and seat.address != disk.address):
                where = f" at {format_address(disk.address)}" if in_place else ""
                reason = (
                    f"{folder} has the disk of {disk.node}{where}, which is "
                    "not a node of this cluster: restore it into a cluster "
                    "like the one that was saved"
                )
                raise ClusterError(reason)
        for disk in disks:
            if run.by_name[disk.node].state != "dead":
                self.kill(disk.node)
            run.by_name[disk.node].disk = disk.data
        self.restart([one.node for one in disks])

    # Looking at them from outside.

    def graph(self) -> nx.DiGraph[str]:
        """Return the current overlay graph, see `observe.overlay_graph`."""
        from p2pkit.observe import overlay_graph

        return overlay_graph(self.snapshot())

    def snapshot(self, details: bool = False) -> Snapshot:
        """Return every node's neighbors and counters now; tables with `details`."""
        return self.run.snapshot(details)

    def details(self, index: int) -> dict[str, Any]:
        """Return the result of a node's ``inspect()``; empty if the node is dead."""
        return self.run.details(self.run.seat_at(index))

    @property
    def trace(self) -> Trace:
        """Everything seen so far: records of events, in order of arrival."""
        return self._run.trace if self._run is not None else self.run.trace

    @property
    def history(self) -> History:
        """Every call of a node's method, with its arguments, times and result."""
        return self._run.history if self._run is not None else self.run.history

    @property
    def counters(self) -> Counters:
        """The counters of all nodes added up."""
        return self.run.counters()

    def counters_of(self, index: int) -> Counters:
        """Return the counters of one node; they are lost when its process exits."""
        seat = self.run.seat_at(index)
        found: list[Counters] | None = self.run.ask_node(seat, "counters", [seat.name])
        return seat.snapshot().counters if found is None else found[0]

    def frames(self, marks_hz: float = MARKS_HZ) -> Feed:
        """Return a feed of changes, starting with the full state; close it when done.

        Several feeds may be open at once. Hosts report changes only while one is.

        Parameters
        ----------
        marks_hz : float
            Maximum messages shown per second of the run; the rest are only counted.
        """
        return self.run.watching.open_feed(marks_hz)

    def messages(self, limit: int = LIMIT) -> Window:
        """Return a window that records every message inside its ``with`` block.

        Parameters
        ----------
        limit : int
            Messages recorded at most, at least 1; the rest is counted.
        """
        return Window(self.run, limit)

    def traffic(self, a: int, b: int) -> dict[str, Tally]:
        """Return the traffic between two nodes, by message type.

        The counts are exact and cover both directions, since watching began.

        Raises
        ------
        ClusterError
            If no feed or message window is open; counting starts with one.
        """
        run = self.run
        one, two = run.seat_at(a), run.seat_at(b)
        if not run.watching.is_on:
            reason = (
                "traffic between nodes is not being counted: open a feed with "
                "cluster.frames() first, and keep it open"
            )
            raise ClusterError(reason)
        found: dict[str, Tally] = {}
        for seat, other in {(one, two), (two, one)}:
            for to, kind, messages, payload_bytes in (
                run.ask_node(seat, "traffic", seat.name) or ()
            ):
                if run.newsroom.names.of_address(to) == other.name:
                    tally = found.setdefault(kind, Tally())
                    tally.messages += messages
                    tally.payload_bytes += payload_bytes
        return dict(sorted(found.items()))

    def recent(self, index: int) -> list[Sighting]:
        """Return a node's most recent sampled messages, oldest first.

        Every message is sampled unless the host handles thousands per second. The
        result is empty if the cluster is not being watched.
        """
        seat = self.run.seat_at(index)
        if not self.run.watching.is_on:
            return []
        return self.run.ask_node(seat, "recent", seat.name) or []

    # What goes over the wire, and scapy's tools for it.

    def capture(
        self,
        path: str | os.PathLike[str] | None = None,
        source: str = "auto",
        *,
        limit_bytes: int = LIMIT_BYTES,
        strict: bool = False,
        overwrite: bool = False,
    ) -> Capture:
        """Return a context manager that captures the nodes' packets.

        It yields `Packets`, complete when the block ends. One line then reports the
        capture method, why it was chosen, and packets sent versus captured. All nodes
        pause for a few milliseconds at both ends so that the counts agree.

        Parameters
        ----------
        path : path, optional
            The pcapng file; a note of the same name is written beside it. Default: a
            temporary file, removed with the `Packets`.
        source : {"auto", "ring", "dumpcap", "tap"}
            The capture method. Default: the first of these that is permitted.
        limit_bytes : int
            Maximum file size; further packets are only counted.
        strict : bool
            Raise `CaptureError` at the end if packets were lost or the counts disagree.
        overwrite : bool
            Replace an existing file and its note.

        Raises
        ------
        ClusterError
            In virtual time, which has no packets.
        CaptureError
            If no capture method works, or the file cannot be written, already exists,
            or has the same name as its note.
        """
        return open_capture(
            self.run, self._options, path, source,
            limit_bytes=limit_bytes, strict=strict, overwrite=overwrite,
        )  # fmt: skip

    @property
    def captured(self) -> Packets | None:
        """The packets of the latest capture, running or finished, if still referenced.

        The live view shows them when an edge is clicked.
        """
        return self.run.captured()

    def dial(self, node: int, *, stream: bool | None = None) -> SimpleSocket:
        """Return a scapy socket to a node: ``sr1``, ``send``, ``sniff``, ``close``.

        No privileges are needed: the node sees an ordinary peer.

        Parameters
        ----------
        node : int
            The node to connect to.
        stream : bool, optional
            TCP or UDP, if the protocol has both. Default: its main transport.
        """
        return workbench(self).dial(address_of(self, node), stream)

    def sr1(
        self,
        packet: Packet,
        node: int | None = None,
        *,
        timeout_s: float = ANSWER_S,
        stream: bool | None = None,
    ) -> Packet | None:
        """Send one packet and return the response, or None on timeout.

        Parameters
        ----------
        packet : Packet
            A bare message such as ``KRPC(...)``, sent over an ordinary socket without
            privileges; or, in a private network, a packet starting with ``IP(...)``.
        node : int, optional
            The destination, unless the packet's IP header names it.
        timeout_s : float
            How long to wait.
        stream : bool, optional
            As for `dial`.
        """
        bench = workbench(self)
        if has_headers(packet):
            require_private(self)
            return bench.ask_crafted(packet, address_if(self, node), timeout_s)
        answer = bench.ask(packet, address_of(self, node), timeout_s, stream)
        if answer is None and self.run.has_attackers:
            reason = (
                "no response: after add_attackers, nodes answer only each other; "
                "forge the packet from a node and read the response in a capture"
            )
            warnings.warn(reason, stacklevel=2)
        return answer

    def send_packet(
        self,
        packet: Packet | Iterable[Packet],
        node: int | None = None,
        *,
        stream: bool | None = None,
    ) -> int:
        """Send packets to nodes without waiting for responses; return the number sent.

        Parameters
        ----------
        packet : Packet or iterable of Packet
            As for `sr1`. With an IP header the source may be spoofed as any node's.
        node : int, optional
            The destination, unless the packet's IP header names it.
        stream : bool, optional
            As for `dial`.
        """
        bench = workbench(self)
        if not hasattr(packet, "haslayer"):
            packet = list(packet)  # it is gone over twice
        if has_headers(packet):
            require_private(self)
            return bench.send_crafted(packet, address_if(self, node))
        return bench.tell(packet, address_of(self, node), stream)

    def sniffer(self, **options: Any) -> Sniffer:
        """Return a sniffer of this cluster's packets, for a ``with`` block.

        Parameters
        ----------
        **options
            As for scapy's `AsyncSniffer`, such as ``count``, ``prn``, ``lfilter``.
        """
        return workbench(self).sniffer(**options)

    def sniff(
        self, count: int = 0, timeout_s: float | None = None, **options: Any
    ) -> PacketList:
        """Sniff this cluster's packets; return them as scapy does.

        Parameters
        ----------
        count : int
            How many; 0 for as many as come in time.
        timeout_s : float, optional
            For how long at most; until Ctrl-C if not given.
        **options
            As for `sniffer`.
        """
        return workbench(self).sniff(timeout_s, count=count, **options)

    # Others in the network: attackers, sockets, foreign programs.

    @recorded
    def add_attackers(
        self,
        protocol_class: type[Any],
        count: int,
        *,
        machines: int = 1,
        processes: int = 1,
        config: Any = None,
        **settings: Any,
    ) -> list[Node]:
        """Add attackers: nodes of another class that join like any other node.

        Attackers know each other from the start. They are named ``x00``, ``x01``, ...,
        and `stop`, `kill` and so on apply to them. From then on no node, honest or not,
        can send outside the cluster, and traffic from external clients is dropped.

        Parameters
        ----------
        protocol_class : type
            The attack, such as `p2pkit.attacks.Eclipse`; it may be defined in a cell.
        count : int
            Number of identities, each one node with one address.
        machines : int
            Number of /24 subnets that the addresses are spread over.
        processes : int
            Number of additional host processes for them, on real sockets.
        config : Settings, optional
            Their settings. Default: the cluster's value for each setting that they
            share, and their own defaults for the rest.
        **settings
            Changes to their settings, such as ``target=key``.

        Returns
        -------
        list of Node
            The attackers.

        Raises
        ------
        ClusterError
            If the cluster has a topology or external peers, or cannot hold so many.
        """
        seats = admit(
            self.run, self._options, protocol_class, count, machines, processes,
            config, settings,
        )  # fmt: skip
        self._join(seats)
        return [Node(self, one.index) for one in seats]

    @property
    def attackers(self) -> list[Node]:
        """The nodes added with `add_attackers`, in order."""
        return [Node(self, one.index) for one in self.run.seats if one.is_attacker]

    @property
    def honest(self) -> list[Node]:
        """The nodes that are not attackers, in order."""
        return [Node(self, one.index) for one in self.run.seats if not one.is_attacker]

    @property
    def targets(self) -> Targets:
        """The running nodes, which attack code and crafted packets may target."""
        return self.run.targets

    @recorded
    def forge(self, forged: Iterable[Forged | Packet]) -> Level:
        """Deliver datagrams with a spoofed source, all or none.

        From then on nodes send only to each other and to the sockets of `dial` and
        `sr1`. `Forged` queries to `Kademlia` are exempt: they name no address.

        Parameters
        ----------
        forged : iterable of Forged or Packet
            Messages of `attacks.spoofing`, or scapy's ``IP(...) / UDP(...) / ...``.

        Returns
        -------
        {"packets", "messages"}
            How they were delivered: as spoofed packets in a private network; otherwise
            directly to the node, since spoofing would need root.

        Raises
        ------
        ForbiddenTarget
            If a destination is not a node of this cluster, or a source is not: the
            response would go there.
        """
        return forge(self, self._options, forged)

    @property
    def network(self) -> Network:
        """``host`` or ``private``: where its nodes are."""
        return self._options.network

    @property
    def routers(self) -> Routers:
        """The cluster's NATs: reachability, relayed traffic and captures."""
        if self.run.routers is None:
            reason = 'this cluster has no routers: give routers={"symmetric": [4, 5]}'
            raise ClusterError(reason)
        return self.run.routers

    def open_socket(self, family: int, kind: int, proto: int = 0) -> socket.socket:
        """Open a socket in the cluster's network; the caller closes it.

        In a private network the supervisor process opens the socket and passes it over,
        so an unprivileged process outside can sniff and send there.

        Parameters
        ----------
        family, kind, proto : int
            As for `socket.socket`, such as ``AF_PACKET``, ``SOCK_RAW``.

        Raises
        ------
        TransportError
            If the system refuses; its cause is the `OSError`.
        """
        return self.run.carrier.open_socket(family, kind, proto)

    def spawn(
        self,
        argv: Sequence[str],
        *,
        env: Mapping[str, str] | None = None,
        cwd: str | os.PathLike[str] | None = None,
        exempt: bool = False,
    ) -> Spawned:
        """Start an external program in the cluster's network.

        The program and its children end with the cluster, even if this process is
        killed. In a private network it has privileges that need root elsewhere. It is
        not a node, and faults do not reach it; a `Server` is one.

        Parameters
        ----------
        argv : sequence of str
            The program and its arguments; no shell is used.
        env : mapping of str to str, optional
            Its complete environment. Default: this process's.
        cwd : path, optional
            Its working directory. Default: this process's.
        exempt : bool
            Accept that its packets escape network faults, with no warning or error.

        Raises
        ------
        SpawnFailed
            If the program cannot be started.
        ClusterError
            If a network fault is in effect and another program runs, neither exempt.
        """
        if isinstance(argv, str) or not argv:
            reason = f'spawn takes a list such as ["serf", "agent"], not {brief(argv)}'
            raise ClusterError(reason)
        folder = os.fspath(cwd) if cwd is not None else os.getcwd()
        run, words = self.run, [os.fspath(one) for one in argv]
        with run.carrier.turns:
            if not exempt and not run.is_virtual:
                run.require_faults_apply(words[0])
            program = run.carrier.spawn(words, env, folder)
            run.spawned += [] if exempt else [program]
        return program

    def _compare(self) -> None:
        """Warn once if the overlay is not the topology that the caller has given."""
        if self._options.is_given and not self._is_compared and self._run is not None:
            told = deviation(self._run)
            self._is_compared = bool(told)
            if told:
                warnings.warn(told, stacklevel=3)

    def _join(self, seats: Sequence[Any]) -> None:
        options = self._options
        if is_external(self.protocol_class):
            for seat in seats:  # a server keeps its files even if it exits by itself
                seat.disk = b""
        shown = progress(options.progress, "joining", len(seats))
        try:
            join(self.run, seats, options.outside, options.timeout_s, shown)
        finally:
            shown.close()
        if self.run.is_virtual and len(seats) >= MANY:
            gc.collect()  # put off while they joined, it would stall some later call

    def _each(self, which: Which, do: Callable[[Run, Seat], None]) -> list[Seat]:
        run = self.run
        is_many = isinstance(which, Iterable) and not isinstance(which, str)
        places: Iterable[Any] = which if is_many else (which,)  # type: ignore[assignment]
        seats = list(dict.fromkeys(run.seat_at(place) for place in places))
        for seat in seats:
            with run.carrier.turns:
                do(run, seat)
        return seats

    def _limit_s(self, timeout_s: float | None) -> float:
        if timeout_s is None:
            return self._options.timeout_s
        return span("timeout_s", timeout_s)


class Node:
    """A handle for one node, from ``cluster[i]``; it stays valid across restarts.

    Every public method of the protocol is available here. A call blocks until its
    result is ready, and accepts ``timeout_s`` in addition to its own arguments.

    Examples
    --------
    ::

        key = cluster[3].put(b"hello")
        cluster[17].get(key, timeout_s=5)
    """

    def __init__(self, cluster: Cluster, index: int) -> None:
        self._cluster, self._index = cluster, index
        self._last_seat = cluster.run.seats[index]

    @property
    def _seat(self) -> Seat:
        run = self._cluster._run  # another one after a rewind
        if run is not None and self._index < len(run.seats):
            self._last_seat = run.seats[self._index]
        return self._last_seat

    @property
    def name(self) -> str:
        """Its name, such as ``n03``."""
        return self._seat.name

    @property
    def id(self) -> Id:
        """Its node id."""
        return Id(self._seat.id)

    @property
    def address(self) -> Address:
        """The host and the port where it listens."""
        return self._seat.address

    @property
    def state(self) -> str:
        """One of ``alive``, ``paused`` and ``dead``."""
        return self._seat.state

    @property
    def is_attacker(self) -> bool:
        """Whether the node was added with `Cluster.add_attackers`."""
        return self._seat.is_attacker

    @property
    def counters(self) -> Counters:
        """Counts of what the node sent, received and rejected since its last start."""
        return self._cluster.counters_of(self._index)

    def kill(self) -> None:
        """Crash this node, see `Cluster.kill`."""
        self._cluster.kill(self._index)

    def stop(self) -> None:
        """Stop this node gracefully, see `Cluster.stop`."""
        self._cluster.stop(self._index)

    def pause(self) -> None:
        """Pause this node, see `Cluster.pause`."""
        self._cluster.pause(self._index)

    def resume(self) -> None:
        """Resume this node, see `Cluster.resume`."""
        self._cluster.resume(self._index)

    def restart(self, keep_state: bool = True) -> None:
        """Restart this node, see `Cluster.restart`."""
        self._cluster.restart(self._index, keep_state=keep_state)

    @property
    def _protocol_class(self) -> type[Any]:
        return self._cluster.run.kinds[self._seat.kind].protocol_class

    def __getattr__(self, verb: str) -> Callable[..., Any]:
        if verb.startswith("_"):
            raise AttributeError(verb)
        protocol_class = self._protocol_class
        require_verb(protocol_class, verb)

        def call(*args: Any, timeout_s: float | None = None, **kwargs: Any) -> Any:
            return self._cluster.call(self._index, verb, args, kwargs, timeout_s)

        call.__name__ = call.__qualname__ = verb
        call.__doc__ = getattr(protocol_class, verb).__doc__
        return call

    def __dir__(self) -> list[str]:
        verbs = verbs_of(self._protocol_class)
        return [*super().__dir__(), *verbs]

    def __repr__(self) -> str:
        where = format_address(self.address)
        return f"<Node {self.name} {short(self.id)} at {where}, {self.state}>"


def _require_fit_for_servers(name: str, given: dict[str, Any]) -> None:
    """Raise `ClusterError` for an option under which faults would miss servers."""
    needed = {"carrier": "real", "network": "private", "addresses": "own"}
    for option in (*needed, "routers"):
        if given[option] not in (None, needed.get(option)):
            reason = (
                f"{name} is an external server, which runs in real time in a network "
                f"namespace of its own: leave out {option}={brief(given[option])}"
            )
            raise ClusterError(reason)


def make_run(task: Task, options: Options) -> tuple[Run, Path | None]:
    """Return a run that is not open yet, and its private folder, if it needs one."""
    if not isinstance(options.launcher, DaskLauncher):
        return _make_run(task, options, options.launcher)
    if options.carrier == "virtual":
        return _make_run(task, options, None)
    fleet = options.launcher.connect()
    if options.fills_cores:
        processes = min(options.nodes, len(fleet.cores))
        options = msgspec.structs.replace(options, processes=processes)
    try:
        return _make_run(task, options, fleet)
    except BaseException:
        fleet.close()
        raise


def _make_run(
    task: Task, options: Options, given: Launcher | None
) -> tuple[Run, Path | None]:
    if options.carrier == "real":
        require_descriptors(options.processes)
    if options.folder is not None:
        names = ("nodes", "processes", "carrier", "network")
        facts = {name: getattr(options, name) for name in names}
        note_start(options.folder, task, facts | (options.routers or {}))
    virtual = options.carrier == "virtual"
    alone = virtual or options.network == "private"
    addresses = Addresses(options.addresses, options.port, alone=alone)
    folder = None if virtual else private_folder()

    def make_carrier(on_gone: Callable[[int], None]) -> Carrier:
        if folder is None:
            return VirtualCarrier(task)
        from p2pkit.cluster.real import RealCarrier  # imports zmq

        launcher = given or local_launcher(options.network)
        # A signal to the host process would not reach a server's own processes.
        one_each = options.processes == options.nodes
        one_each &= not is_external(task.protocol_class)
        return RealCarrier(task, options.processes, one_each, launcher, folder, on_gone)

    run = Run(task, options.nodes, addresses, make_carrier)
    run.fleet = given if isinstance(given, Fleet) else None
    if options.overlay is not None:
        run.names, run.linked = options.overlay
    return run, folder


def finish(run: Run, folder: Path | None, kept: Path | None, owner: int) -> None:
    """End a run, keep what was asked for, and remove its private folder.

    Does nothing but in the process `owner`: a forked copy that ends, ends no cluster.
    """
    if os.getpid() != owner:
        return
    snapshot = None
    try:
        if kept is not None:
            with suppress(P2PError):  # its hosts may be gone
                snapshot = run.snapshot(details=True)
        run.close()
        if kept is not None:
            log = folder and folder / "hosts.log"
            note_end(kept, run.trace, log, snapshot, run.history)
    finally:
        if folder is not None:
            shutil.rmtree(folder, ignore_errors=True)
