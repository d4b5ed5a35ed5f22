"""Run a cluster's host processes on Dask, as one long-running task per worker.

The task is an agent. Once it runs, neither commands nor messages pass through Dask,
which is loaded only when a cluster starts. Read next: ``fleet.py``.
"""

import importlib
import socket
import threading
import time
import uuid
from collections.abc import Iterable
from contextlib import suppress
from ipaddress import ip_address
from math import inf
from numbers import Integral, Real
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from urllib.parse import urlsplit

from p2pkit.cluster.machines.fleet import Fleet
from p2pkit.cluster.processes.launcher import EXIT_TIMEOUT_S
from p2pkit.cluster.processes.wire import HostStartup
from p2pkit.core import Address, ClusterError, SpawnFailed, brief, parse_address
from p2pkit.core.libraries import install_line

POLL_S = 0.1
"""Interval for polling Dask about workers and tasks."""

LOOPBACKS = "lo", "lo0"  # on Linux, on macOS


class DaskLauncher:
    """Runs the host processes of clusters on the workers of a Dask scheduler.

    Nodes listen at the address of their worker, each on its own port. One launcher
    serves any number of clusters.

    A slow machine blocks calls to its nodes, and queries of the whole cluster. While a
    machine is dead, new nodes are placed on the others.

    Parameters
    ----------
    scheduler : str, distributed.Client or distributed.deploy.Cluster, optional
        Such as ``"tcp://scheduler:8786"``, or an ``SSHCluster``; the address in Dask's
        configuration (``DASK_SCHEDULER_ADDRESS``) if not given. It stays open.
    workers : int
        How many workers to wait for. All workers connected by then are used.
    listen : str, optional
        ``HOST`` or ``HOST:PORT`` of this machine, that hosts connect to; a free port at
        the local address that routes to the workers if not given.
    interface : str, optional
        The workers' interface at which nodes listen instead, such as ``ib0``.
    timeout_s : float
        How long to wait for the scheduler and the workers.
    silence_s : float
        How long a machine may be silent before its nodes count as dead.

    Raises
    ------
    ClusterError, LocalProtocolError
        If an argument is invalid.

    Examples
    --------
    ::

        Cluster(Kademlia, nodes=1000, launcher=DaskLauncher("tcp://scheduler:8786"))
    """

    def __init__(
        self,
        scheduler: Any = None,
        *,
        workers: int = 1,
        listen: str | None = None,
        interface: str | None = None,
        timeout_s: float = 30.0,
        silence_s: float = 15.0,
    ) -> None:
        _require_positive("workers", workers, Integral)
        _require_positive("timeout_s", timeout_s, Real)
        _require_positive("silence_s", silence_s, Real)
        self.scheduler = scheduler
        self.workers = workers
        self.interface = interface
        self.timeout_s = timeout_s
        self.silence_s = silence_s
        self.listen = None if listen is None else _parse_listen(str(listen))

    def connect(self) -> Fleet:
        """Return the machines for one cluster; called when a `Cluster` starts.

        Raises `SpawnFailed` if the scheduler or the workers do not respond in time.
        """
        workers = DaskWorkers(self)
        try:
            workers.find()
            listen = self.listen or (_ip_toward(workers.addresses[0]), 0)
        except BaseException:
            workers.close(())
            raise
        return Fleet(workers, listen, self.silence_s)


class DaskWorkers:
    """The workers that one cluster uses, and their tasks; see `fleet.Workers`."""

    def __init__(self, launcher: DaskLauncher) -> None:
        self._launcher = launcher
        self._client = _get_client(launcher.scheduler, launcher.timeout_s)
        self._tasks: dict[int, Any] = {}
        self.addresses: list[str] = []
        self.cores: list[int] = []

    def find(self) -> None:
        """Wait for workers, and number them."""
        wanted = self._launcher.workers
        timeout_s = self._launcher.timeout_s
        deadline_s = time.monotonic() + timeout_s
        while len(threads := self._thread_counts()) < wanted:
            if time.monotonic() > deadline_s:
                reason = (
                    f"{len(threads)} of {wanted} workers are there after {timeout_s:g} "
                    f"s: start more with dask worker {self._client.scheduler.address}, "
                    "or give the launcher a longer timeout_s"
                )
                raise SpawnFailed(reason)
            time.sleep(POLL_S)
        self.addresses = sorted(threads)
        self.cores = [threads[address] for address in self.addresses]
        local = [
            address for address in threads if ip_address(_ip_of(address)).is_loopback
        ]
        if 0 < len(local) < len(threads):
            reason = (
                f"the worker {local[0]} is on a loopback, where nodes of other "
                "machines cannot reach its own: start it with --host or --interface"
            )
            raise SpawnFailed(reason)
        interface = self._launcher.interface
        if interface in LOOPBACKS and len(set(map(_ip_of, threads))) > 1:
            reason = (
                f"{interface} is a loopback, where nodes of other machines are out of "
                "reach: give the launcher another interface=, or none"
            )
            raise SpawnFailed(reason)

    def start(self, machine: int, handover: HostStartup, identity: bytes) -> None:
        """Submit an agent to a machine's worker, or to its replacement."""
        from p2pkit.cluster.machines import agent  # imports zmq

        if machine in self._tasks:
            self.addresses[machine] = self._find_replacement(self.addresses[machine])
        self._tasks[machine] = self._client.submit(
            _run_agent,
            handover,
            identity,
            self._launcher.interface,
            agent.VERSIONS,
            key=f"p2pkit-{uuid.uuid4().hex}",
            workers=[self.addresses[machine]],
        )

    def wait(self, machine: int, dialed_in: threading.Event) -> None:
        """Wait for an agent; raise `SpawnFailed` if its task ends or times out."""
        task = self._tasks[machine]
        timeout_s = self._launcher.timeout_s
        deadline_s = time.monotonic() + timeout_s
        while not dialed_in.wait(POLL_S):
            if task.done():
                why = _exit_reason(task, timeout_s)
            elif time.monotonic() > deadline_s:
                why = (
                    f"it has not dialed in after {timeout_s:g} s. It needs a free "
                    "thread, and a way to this machine: see the launcher's listen="
                )
            else:
                continue
            reason = f"the worker {self.addresses[machine]} cannot run nodes: {why}"
            raise SpawnFailed(reason)

    def close(self, ending: Iterable[int]) -> None:
        """Wait briefly for the agents to exit, then release their tasks."""
        deadline_s = time.monotonic() + EXIT_TIMEOUT_S
        for machine in ending:
            while not self._tasks[machine].done() and time.monotonic() < deadline_s:
                time.sleep(POLL_S)
        for task in self._tasks.values():
            task.release()
        if self._client is not self._launcher.scheduler:
            with suppress(OSError):  # the scheduler may already be gone
                self._client.close(EXIT_TIMEOUT_S)

    def _thread_counts(self) -> dict[str, int]:
        """Return the current workers and their thread counts."""
        if self._client.status == "running":
            with suppress(OSError):
                timeout_s = self._launcher.timeout_s
                return dict(self._client.nthreads(callback_timeout=timeout_s))
        reason = "the Dask scheduler is gone, or its client closed: connect anew"
        raise SpawnFailed(reason)

    def _find_replacement(self, worker: str) -> str:
        """Return a worker on the same machine, if possible one that has no agent."""
        ip = _ip_of(worker)
        there = [address for address in self._thread_counts() if _ip_of(address) == ip]
        if not there:
            reason = (
                f"no worker is left at {ip}, and nodes keep their address: start one "
                "there, or let new nodes join elsewhere with cluster.add()"
            )
            raise SpawnFailed(reason)
        return min(there, key=self.addresses.count)


def _run_agent(
    handover: HostStartup, identity: bytes, interface: str | None, versions: str
) -> str:
    """Run the agent in a worker until the cluster ends; return why it stopped."""
    from p2pkit.cluster.machines import agent

    if versions != agent.VERSIONS:
        return f"it has {agent.VERSIONS}: install {versions} on all machines"
    dask = _import_distributed()
    worker = dask.get_worker()
    dask.secede()  # so that its thread is free for other tasks, and other clusters

    def should_run() -> bool:
        return worker.status.name not in ("closing", "closed", "failed")

    try:
        ip_at = dask.utils.get_ip_interface
        ip = ip_at(interface) if interface else _ip_of(worker.address)
        with TemporaryDirectory("", "p2pkit-", worker.local_directory) as folder:
            agent.serve(handover, identity, ip, Path(folder), should_run)
    except (ClusterError, OSError, ValueError) as error:
        return str(error)  # do not raise: Dask would log the arguments, our keys
    return "it was closed"


def _exit_reason(task: Any, timeout_s: float) -> str:
    try:
        return str(task.result(timeout_s))
    except Exception as error:  # noqa: BLE001  # whatever kept it from running
        from p2pkit.cluster.machines import agent

        return f"{error!r}. Scheduler and workers need {agent.VERSIONS}"


def _import_distributed() -> Any:
    try:
        return importlib.import_module("distributed")
    except ImportError as error:
        reason = f"a cluster over many machines needs Dask: {install_line('dask')}"
        raise SpawnFailed(reason) from error


def _get_client(scheduler: Any, timeout_s: float) -> Any:
    dask = _import_distributed()
    if isinstance(scheduler, dask.Client):
        return scheduler
    if scheduler is None:
        scheduler = importlib.import_module("dask.config").get("scheduler-address", "")
    advice = 'run dask scheduler, and give its address: DaskLauncher("tcp://HOST:8786")'
    if scheduler in ("", None):  # Dask would start one by itself
        reason = f"no Dask scheduler is named: {advice}"
        raise SpawnFailed(reason)
    try:
        # Validate first: a failed Client stays half open
        if isinstance(scheduler, str):
            dask.comm.get_address_host(scheduler)
        return dask.Client(scheduler, timeout=timeout_s, set_as_default=False)
    except (OSError, RuntimeError, TypeError, ValueError) as error:
        reason = f"no Dask scheduler answers at {brief(scheduler)} ({error}): {advice}"
        raise SpawnFailed(reason) from error


def _ip_of(worker: str) -> str:
    """Return the IPv4 address of a worker's URL.

    Examples
    --------
    >>> _ip_of("tls://10.0.0.7:40001"), _ip_of("inproc://10.0.0.7/312/4")
    ('10.0.0.7', '127.0.0.1')
    """
    parts = urlsplit(worker)
    if parts.scheme == "inproc":  # a thread of this process, without a socket
        return "127.0.0.1"
    try:
        return socket.gethostbyname(parts.hostname or worker)
    except OSError as error:
        reason = f"the worker {worker} has no IPv4 address: give it one with --host"
        raise SpawnFailed(reason) from error


def _ip_toward(worker: str) -> str:
    """Return the local IP address that routes to a worker, without sending a packet."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect((_ip_of(worker), 1))
        except OSError as error:
            reason = (
                f"no way leads to the worker {worker} ({error.strerror}): run this in "
                "the workers' network, or give the launcher a listen= that they reach"
            )
            raise SpawnFailed(reason) from error
        return str(probe.getsockname()[0])


def _parse_listen(text: str) -> Address:
    address = parse_address(text if ":" in text else f"{text}:0")
    if address[0] == "0.0.0.0" or ":" in address[0]:
        reason = f"listen is the one IPv4 address that workers dial, not {brief(text)}"
        raise ClusterError(reason)
    return address


def _require_positive(what: str, value: Any, kind: Any) -> None:
    if not (isinstance(value, kind) and 0 < value < inf):
        reason = f"{what} is a number above 0, such as 4, not {brief(value)}"
        raise ClusterError(reason)
