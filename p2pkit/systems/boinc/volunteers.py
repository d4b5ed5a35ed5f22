"""Map a function over many inputs, on volunteer hosts or on a trusted grid.

`map` is the shortcut. A `Project` stays open for several batches, real BOINC clients
and plots. `grid` runs the same job on Dask, whose workers are trusted.
"""

from collections.abc import Callable, Iterable
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field
from math import inf
from typing import Any

from p2pkit.cluster import Cluster
from p2pkit.cluster.options import ProgressMode, require_int, require_seconds
from p2pkit.cluster.options import progress as progress_bar
from p2pkit.core import ClusterError, P2PError
from p2pkit.core.errors import Closing
from p2pkit.core.libraries import load
from p2pkit.systems.boinc import service
from p2pkit.systems.boinc.protocol import Boinc, values
from p2pkit.systems.boinc.protocol.database import Host, Unit
from p2pkit.systems.boinc.protocol.machine import assign_kinds
from p2pkit.systems.boinc.service import JobFailed

__all__ = ["JobFailed", "Project", "Report", "grid"]  # `map` would shadow the built-in

Job = Callable[[Any], Any]

POLL_S = 0.05
"""Interval at which a project on real sockets is polled for progress."""

LOCAL_GRID = {
    "host": "127.0.0.1", "dashboard_address": "127.0.0.1:0", "threads_per_worker": 1,
}  # fmt: skip
"""Settings for a local Dask cluster: loopback only, and one process per core."""

MAX_DEADLINES = 1000
"""Deadline periods without a result after which a simulated run is abandoned."""


@dataclass(frozen=True)
class Report:
    """The results and statistics of one batch; `systems.boinc.pictures` plots it."""

    units: list[Unit] = field(repr=False)  # in the order of the inputs
    hosts: list[Host] = field(repr=False)
    kinds: dict[int, str] = field(repr=False)  # host behaviors, hidden from the server
    counts: dict[str, int]  # failures since the project started, by reason
    gflop: float  # work per unit
    began_s: float
    ended_s: float

    @property
    def cost(self) -> float:
        """The mean number of tasks per unit, including the server's spot checks."""
        runs = sum(len(unit.tasks) + unit.is_checked for unit in self.units)
        return runs / max(1, len(self.units))

    def wrong(self, truth: Iterable[Any]) -> list[int]:
        """Return the indexes of inputs whose accepted result differs from `truth`."""
        return [
            unit.index
            for unit, true in zip(self.units, truth, strict=True)
            if unit.state == "accepted" and unit.output != values.dumps(true)
        ]


class Project(Closing):
    """A BOINC project and its volunteers; use it in ``with``, or call `close`.

    Parameters
    ----------
    volunteers : int
        Built-in volunteers; with 0 it waits for clients to attach to `url` with `key`.
    carrier : {"real", "virtual"}
        Processes and sockets, or virtual time. The function is really called in both.
    progress : {"auto", "none"}
        Whether to show a progress bar, in a notebook or a terminal.
    **options
        Settings of `BoincConfig`, such as ``quorum=3`` or ``lying=0.2``, and options
        of `Cluster`, such as ``seed``, ``processes`` or ``port``.

    Attributes
    ----------
    cluster : Cluster
        Node 0 is the server. Use it to watch, kill nodes or partition the network.
    """

    def __init__(
        self,
        volunteers: int = 8,
        *,
        carrier: str = "real",
        progress: ProgressMode = "auto",
        **options: Any,
    ) -> None:
        if require_int("volunteers", volunteers) < 0:
            reason = f"a project has 0 volunteers or more, not {volunteers}"
            raise ClusterError(reason)
        self._is_real = carrier != "virtual"
        self._progress = progress
        if self._is_real and options.get("vanishing") and "config" not in options:
            options.setdefault("deadline_s", 5.0)  # the default is ten real minutes
        kind = service.BoincWithWorkers if self._is_real else Boinc
        self.cluster = Cluster(
            kind, volunteers + 1, carrier=carrier, progress=progress, **options
        )
        crowd = enumerate(assign_kinds(self.cluster.config, volunteers), 1)
        self.cluster.call_many((i, "become", (behavior,)) for i, behavior in crowd)
        invitation = self.cluster[0].invitation()
        self.url: str = invitation["url"]
        self.key: str = invitation["key"]
        self._latest: tuple[str, float] | None = None

    def map(
        self,
        function: Job,
        inputs: Iterable[Any],
        *,
        timeout_s: float | None = None,
        return_errors: bool = False,
    ) -> list[Any]:
        """Return the accepted result of each input, in order.

        Parameters
        ----------
        function : callable
            A function of one input. It must be deterministic, or no quorum is
            reached.
        inputs : iterable
            Inputs and results may be numbers, text, bytes, arrays, or their containers.
        timeout_s : float, optional
            Time limit; by default, it waits until our volunteers can do no more.
        return_errors : bool
            Whether to return a `JobFailed` among the results instead of raising it.

        Raises
        ------
        JobFailed
            If an input has no result; its ``results`` has all the others.
        """
        limit_s = inf if timeout_s is None else require_seconds("timeout_s", timeout_s)
        server = self.cluster[0]
        began_s = self.cluster.now()
        program = service.program_of(function)
        files = service.encode_inputs(inputs)
        batch = server.submit(program, files)
        self._latest = (batch, began_s)
        why = "it was interrupted"
        try:
            why = self._wait(batch, len(files), self.cluster.now() + limit_s)
        finally:
            with suppress(P2PError):  # do not mask the error that ended the wait
                server.cancel(batch, why)
        results = [service.result_of(unit) for unit in server.units(batch)]
        return results if return_errors else _raise_if_failed(results)

    def report(self) -> Report:
        """Return the `Report` of the latest `map`."""
        if self._latest is None:
            reason = "there is nothing to report yet: call map first"
            raise ClusterError(reason)
        (batch, began_s) = self._latest
        server = self.cluster[0]
        units = server.units(batch)
        return Report(
            units,
            server.hosts(),
            {details["host"]: details["kind"] for details in self._volunteer_details()},
            server.inspect()["counts"],
            self.cluster.config.gflop,
            began_s,
            max((unit.ended_s or began_s for unit in units), default=began_s),
        )

    def efficiency(self) -> float:
        """Return the share of our volunteers' capacity that the latest `map` needed.

        Capacity is speed times uptime until the last unit ended. The needed work is one
        quorum per accepted unit; the rest is late, wrong or spare copies and idle time.
        """
        report = self.report()
        span = report.began_s, report.ended_s
        calls = [(i, "capacity", span) for i in range(1, len(self.cluster))]
        capacity: float = sum(self.cluster.call_many(calls))
        needed = sum(unit.quorum for unit in report.units if unit.state == "accepted")
        return needed * report.gflop / capacity if capacity else 0.0

    def close(self) -> None:
        """Shut down the project and its volunteers."""
        self.cluster.close()

    def __exit__(self, *error: Any) -> None:
        self.cluster.__exit__(*error)

    def __repr__(self) -> str:
        return f"<Project at {self.url}, key {self.key}>"

    def _volunteer_details(self) -> list[dict[str, Any]]:
        nodes = self.cluster.snapshot(details=True).nodes[1:]
        return [node.details for node in nodes if node.details]

    def _wait(self, batch: str, size: int, until_s: float) -> str:
        """Wait for a batch; return why it was abandoned, or "" if it finished."""
        cluster = self.cluster
        config = self.cluster.config
        left = size
        changed_s = cluster.now()
        with closing(progress_bar(self._progress, "computing", size, "unit")) as bar:
            while left:
                if (rest_s := until_s - cluster.now()) <= 0:
                    return "the time was over, so raise timeout_s"
                quiet_s = cluster.now() - changed_s
                step_s = POLL_S if self._is_real else config.poll_s
                cluster.advance(min(rest_s, max(step_s, min(quiet_s / 8, 20 * step_s))))
                if quiet_s < config.allowed_s and cluster[0].state != "alive":
                    continue  # a fault plan may restart it
                if ended := left - cluster[0].left(batch):
                    left = left - ended
                    changed_s = cluster.now()
                    bar.update(ended)
                elif quiet_s > 4 * config.poll_s and (why := self._why_stuck(quiet_s)):
                    return why
        return ""

    def _why_stuck(self, quiet_s: float) -> str:
        """Return why the batch cannot progress with the remaining hosts, or ""."""
        cluster = self.cluster
        if self._is_real and len(cluster) == 1:
            return ""  # clients may attach at any time
        if not self._is_real and quiet_s > MAX_DEADLINES * cluster.config.allowed_s:
            return f"no unit ended in {MAX_DEADLINES} deadlines, so look at the faults"
        gone = sum(details["has_left"] for details in self._volunteer_details())
        if quiet_s > cluster.config.allowed_s:
            gone += len(cluster) - len(cluster.alive)
        return str(cluster[0].starved(gone))


def map(
    function: Job,
    inputs: Iterable[Any],
    volunteers: int = 8,
    *,
    timeout_s: float | None = None,
    return_errors: bool = False,
    **options: Any,
) -> list[Any]:
    """Apply `function` to each input on volunteers; return the results in order.

    It opens a `Project` with `volunteers` and `options` for one `Project.map`. Without
    volunteers it prints the command with which a BOINC client attaches.

    Examples
    --------
    >>> map(lambda x: x * x, range(5), lying=0.25, carrier="virtual", seed=7)
    [0, 1, 4, 9, 16]
    """
    with Project(volunteers, **options) as project:
        if not volunteers:
            attach = f"boinccmd --project_attach {project.url} {project.key}"
            print(attach, flush=True)  # noqa: T201  # nobody could come otherwise
        return project.map(
            function, inputs, timeout_s=timeout_s, return_errors=return_errors
        )


def grid(
    function: Job,
    inputs: Iterable[Any],
    client: Any = None,
    *,
    progress: ProgressMode = "auto",
    return_errors: bool = False,
) -> list[Any]:
    """Like `map`, but compute each input once on Dask workers, without validation.

    `client` is a ``distributed.Client`` or a scheduler's address; by default, local
    worker processes are started for the call.
    """
    distributed = load("distributed", "dask")
    with ExitStack() as stack:
        if client is None:
            client = stack.enter_context(distributed.Client(**LOCAL_GRID))
        elif isinstance(client, str):
            client = stack.enter_context(distributed.Client(client))
        futures = client.map(function, list(inputs), pure=False)
        with closing(progress_bar(progress, "computing", len(futures), "unit")) as bar:
            for _ in distributed.as_completed(futures, loop=client.loop):
                bar.update(1)
        good = iter(
            client.gather([future for future in futures if future.status != "error"])
        )
        results = [
            _job_failed(i, future.exception())
            if future.status == "error"
            else next(good)
            for i, future in enumerate(futures)
        ]
    return results if return_errors else _raise_if_failed(results)


def _job_failed(index: int, error: BaseException) -> JobFailed:
    what = values.describe(error)
    return JobFailed(f"input {index} has no result: the job raised {what}")


def _raise_if_failed(results: list[Any]) -> list[Any]:
    if failed := [result for result in results if isinstance(result, JobFailed)]:
        rest = f"{len(failed)} of {len(results)} failed; this error's .results has all"
        error = JobFailed(f"{failed[0]} ({rest})")
        error.results = results
        raise error
    return results
