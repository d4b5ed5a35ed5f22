"""Experiments: run many simulations from one line in a notebook cell.

A curve needs several seeds at each of its points. A single run is `one_run`, which a
notebook shows with ``listing("p2pkit.classroom.experiments", "one_run")``. Experiments
with other protocols share the network and table helpers at the top.
"""

import sys
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial
from multiprocessing import parent_process
from time import perf_counter
from typing import TYPE_CHECKING, Any

from p2pkit.cluster import Cluster
from p2pkit.core import Address, Crashed, InvariantViolated, PeerUnreachable, Record
from p2pkit.core.driver import Tally, seeded
from p2pkit.core.libraries import load
from p2pkit.core.trace import kept, select
from p2pkit.faults import Constant, Link, Plan
from p2pkit.harness.support.worker_processes import map_parallel
from p2pkit.harness.sweeps.cells import (
    Cell,
    Rows,
    as_rows,
    describe,
    make_cells,
    tabulate,
)
from p2pkit.observe.check import closest
from p2pkit.observe.paths import operations
from p2pkit.pickling.packing import Packer
from p2pkit.protocols import Kademlia
from p2pkit.runtime.notebooks import notebook_shell
from p2pkit.sim import Simulation

if TYPE_CHECKING:
    import pandas as pd
    from tqdm import tqdm


ID_BITS = 160
SETTLE_S = 5.0
"""Virtual seconds from the last join to the first lookup, to fill routing tables."""


class SmallNetwork:
    """Nodes of one protocol in virtual time, without a `Cluster` around them.

    Thousands are built in a second. Names and addresses seed the random draws,
    so each kind of experiment keeps its own `port` and `digits`.
    """

    def __init__(
        self,
        protocol: Any,
        count: int,
        seed: int,
        config: Any,
        *,
        port: int,
        digits: int = 1,
        latency_s: float = 0.01,
        has_small_ids: bool = False,  # count from 0; else the protocol chooses
    ) -> None:
        self.records: list[Record] = []
        self.plan = Plan(link=Link(latency=Constant(latency_s)))
        self.sim = Simulation(seed=seed, faults=self.plan, on_record=self.saw)
        self.nodes = [
            self.sim.add(
                f"n{i:0{digits}}",
                protocol,
                _host(i, port),
                config=config,
                node_id=i if has_small_ids else None,
            )
            for i in range(count)
        ]

    def saw(self, record: Record) -> None:
        """Store an event that a node emitted."""
        self.records.append(record)


def _host(number: int, port: int) -> Address:
    """Return a distinct IP address per node: some protocols limit peers per host."""
    return f"127.{1 + (number >> 16)}.{number >> 8 & 255}.{number & 255}", port


def crash_count(share: float, nodes: int) -> int:
    """Return how many nodes crash; one must survive to run the lookups."""
    count = round(share * nodes)
    if not 0 <= count < nodes:
        reason = f"cannot crash a share of {share} of {nodes} nodes: "
        raise ValueError(reason + "pass a share from 0 to 1 that leaves a node alive")
    return count


def require_no_crash(trace: Iterable[Record]) -> None:
    """Raise `InvariantViolated` if a node crashed, which invalidates the results."""
    for record in select(trace, Crashed):
        if isinstance(record.event, Crashed):
            raise InvariantViolated(record.event.traceback)


def settled_cluster(protocol: Any, nodes: int, seed: int, **settings: Any) -> Cluster:
    """Return a cluster in virtual time that has converged."""
    return Cluster(
        protocol, nodes, seed=seed, carrier="virtual", progress="none", **settings
    ).wait_ready()


def count_messages(tallies: Mapping[str, Tally], *kinds: str) -> int:
    """Return how many messages of the named classes the tallies hold."""
    return sum(tally.messages for kind, tally in tallies.items() if kind in kinds)


def data_frame(rows: Iterable[Mapping[str, Any]]) -> "pd.DataFrame":
    """Return rows as a pandas DataFrame."""
    table: pd.DataFrame = load("pandas", "view").DataFrame(list(rows))
    return table


# Many runs: in parallel and with a progress bar, if they take long.

MIN_PARALLEL_S = 1.5
"""Seconds of work above which workers are started; starting them takes a second."""

_report: ContextVar[Callable[[float], None] | None] = ContextVar("report", default=None)


@contextmanager
def report_progress(report: Callable[[float], None]) -> Iterator[None]:
    """Make the function `each` pass its progress (0 to 1) to `report`, not a bar.

    `report` may raise an exception to stop the remaining runs.
    """
    token = _report.set(report)
    try:
        yield
    finally:
        _report.reset(token)


def each[Case, Result](
    run: Callable[[Case], Result], cases: Iterable[Case]
) -> list[Result]:
    """Return the result of `run` for each case, such as a seed, in order.

    In interactive use, long runs are spread over all processors, with a progress bar.
    `run` and `cases` may be defined in a notebook cell. If they or the results cannot
    be pickled, all runs stay in this process.
    """
    results: dict[int, Result] = {}
    with with_progress(cases) as bar:
        left = deque(enumerate(bar.iterable))
        began_s = perf_counter()
        # No bar means a batch run, whose notebooks already use all processors.
        may_spread = not bar.disable
        while left:
            if report := _report.get():
                report(len(results) / (len(results) + len(left)))
            took_s = perf_counter() - began_s
            to_come_s = took_s / max(len(results), 1) * len(left)
            if may_spread and results and min(took_s, to_come_s) > MIN_PARALLEL_S:
                places, rest = zip(*left, strict=True)
                if not (may_spread := _can_pickle(run, rest, results)):
                    bar.set_description("in one process (cannot be pickled)")
                    continue
                for number, result in map_parallel(run, rest):
                    results[places[number]] = result
                    bar.update()
                break
            place, case = left.popleft()
            results[place] = run(case)
            bar.update()
    return [results[place] for place in range(len(results))]


def _can_pickle(run: object, cases: object, results: object) -> bool:
    packer = Packer(for_workers=True)
    try:
        packer.pack(run, first=True)
        packer.pack((cases, results))
    except Exception:  # noqa: BLE001 - pickling may raise anything
        return False
    return True


def with_progress[Case](cases: Iterable[Case]) -> "tqdm[Case]":
    """Wrap cases in a progress bar, shown only for long, interactive runs.

    Use it instead of `each` for cases that depend on earlier ones.
    """
    from tqdm import tqdm  # as text: a saved widget reopens as "model not found"

    options: dict[str, Any] = {"unit": "run", "leave": False, "delay": MIN_PARALLEL_S}
    file = sys.stdout if notebook_shell() else sys.stderr  # Jupyter shows stderr in red
    return tqdm(list(cases), file=file, disable=not _is_interactive(), **options)


def _is_interactive() -> bool:
    from p2pkit.view.frontends.detection import has_front_end

    if parent_process() is not None or _report.get():
        return False  # a worker starts no workers, and Explore has its own bar
    shell = notebook_shell()
    is_terminal = sys.stderr is not None and sys.stderr.isatty()
    return is_terminal if shell is None else has_front_end(shell)


def sweep_rows(
    run: Callable[..., Any],
    grid: Mapping[str, Iterable[Any]],
    seeds: Iterable[int],
    /,
    **conditions: Any,
) -> "pd.DataFrame":
    """Return the table of `harness.sweep`, with the cells run by `each`.

    A slider cannot wait for worker processes to start.
    """
    cells = make_cells({name: list(values) for name, values in grid.items()}, seeds)
    rows = each(partial(_run_cell, run, conditions), cells)
    return tabulate(cells, dict(enumerate(rows)))


def _run_cell(run: Callable[..., Any], conditions: dict[str, Any], cell: Cell) -> Rows:
    try:
        return as_rows(run(**conditions | cell), cell)
    except Exception as error:
        error.add_note(f"in the run with {describe(cell)}")
        raise


def sweep(
    name: str, values: Iterable[Any], seeds: Iterable[int], **conditions: Any
) -> "pd.DataFrame":
    """Repeat `one_run` for every value of one condition and for every seed.

    For your own function or another protocol, use `p2pkit.harness.sweep`.

    Parameters
    ----------
    name : str
        The condition that varies: ``alpha``, ``k``, ``dead``, ``nodes``, or any other
        parameter of `one_run` or setting of Kademlia.
    values : iterable
        Its values.
    seeds : iterable of int
        One run each; at least ten for a curve.
    **conditions
        The fixed conditions, such as ``nodes=64`` or ``link=Link(loss=0.1)``.

    Returns
    -------
    pandas.DataFrame
        One row per lookup, with the columns of `one_run`, and `name` and `seed`.
    """
    return sweep_rows(one_run, {name: values}, seeds, **conditions)


def one_run(
    seed: int,
    nodes: int = 64,
    lookups: int = 20,
    dead: float = 0.0,
    loss: float = 0.0,
    link: Link | None = None,
    **settings: Any,
) -> list[dict[str, Any]]:
    """Run one Kademlia network in virtual time, and look up random keys in it.

    Parameters
    ----------
    seed : int
        The random seed.
    nodes, lookups : int
        Numbers of nodes and lookups; each lookup starts at a random live node.
    dead : float
        Fraction of the nodes, 0 to 1, that crash just before the lookups.
    loss : float
        Packet loss probability during the lookups, with the default 10 ms latency.
    link : Link, optional
        The network model during the lookups, instead of `loss`.
    **settings
        Settings of Kademlia, such as ``alpha=5``.

    Returns
    -------
    list of dict
        One row per lookup: `took_ms`, `hops` (of the route to the closest peer),
        `asked` (peers queried), `failed` (those that never replied), `sent`, and
        `exact` (whether it returned exactly the k closest live nodes). `sent` counts
        the lookup requests that the node sent during the lookup: one per queried peer,
        retransmissions, and the few that its routing table maintenance may have needed.
    """
    rng = seeded(seed, "experiment")
    with Cluster(
        Kademlia, nodes, seed=seed, carrier="virtual", progress="none", **settings
    ) as cluster:
        cluster.advance(SETTLE_S)
        for index in rng.sample(range(nodes), crash_count(dead, nodes)):
            cluster.kill(index)
        cluster.link(link or Link(latency=Constant(0.01), loss=loss))
        keys = [rng.getrandbits(ID_BITS) for _ in range(lookups)]
        return [_look_up(cluster, rng.choice(cluster.alive), key) for key in keys]


def _look_up(cluster: Cluster, node: Any, key: int) -> dict[str, Any]:
    """Run one lookup, and compare its result with the true k closest nodes."""
    before = count_messages(node.counters.sent, "FindNode")
    try:
        returned = [contact.id for contact in node.lookup(key)]
    except PeerUnreachable:  # counted as inexact, with its time and requests
        returned = []
    sent = count_messages(node.counters.sent, "FindNode") - before
    others = [peer.id for peer in cluster.alive if peer.id != node.id]
    truth = closest(others, key, cluster.config.k)
    row = operations(kept(cluster.trace), "lookup")[-1]
    costs = {name: row[name] for name in ("took_ms", "hops", "asked", "failed")}
    return {**costs, "sent": sent, "exact": returned == truth}
