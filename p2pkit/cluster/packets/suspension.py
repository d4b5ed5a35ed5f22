"""Briefly suspend all hosts, to read a consistent snapshot of their counters.

Counters read from several processes in turn are inconsistent, because datagrams are
sent and received in between. So for the millisecond that the reading takes, each host
only answers commands.
"""

from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from typing import Any

from p2pkit.cluster.backends.socket_population import SUSPEND_TIMEOUT_S
from p2pkit.cluster.control.run import ClusterRun


class SuspendedHosts:
    """The suspended hosts; the others are paused, dead or unresponsive.

    `hosts` lists the numbers of the suspended hosts of `run`.
    """

    def __init__(self, run: ClusterRun, hosts: list[int]) -> None:
        self._run = run
        self.hosts = hosts

    def request_all(self, command: str, *args: Any) -> list[Any]:
        """Send a command to each suspended host, and return the replies."""
        begin = self._run.carrier.begin
        return self.call_each(lambda host: begin(host, command, *args))

    def call_each(self, begin: Callable[[int], Future[Any]]) -> list[Any]:
        """Call `begin` for each host; return the results that arrive in time."""
        futures = [begin(host) for host in self.hosts]
        self._run.carrier.wait(futures, SUSPEND_TIMEOUT_S)
        return [
            future.result()
            for future in futures
            if future.done() and not future.exception()
        ]


@contextmanager
def suspend_hosts(run: ClusterRun) -> Iterator[SuspendedHosts]:
    """Suspend every responsive host until the block ends."""
    carrier = run.carrier
    futures = {host: carrier.begin(host, "hold") for host in run.hosts.responsive()}
    try:
        carrier.wait(futures.values(), SUSPEND_TIMEOUT_S)
        replied = (host for host, future in futures.items() if future.done())
        suspended = [host for host in replied if futures[host].exception() is None]
        yield SuspendedHosts(run, suspended)
    finally:
        for host in futures:
            carrier.begin(host, "release")
