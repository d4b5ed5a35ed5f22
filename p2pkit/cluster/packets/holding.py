"""Holding: all nodes stand still for a moment, so that counts of it agree.

Counts that are taken in several processes, one after the other, do not belong to one
moment: meanwhile datagrams come and go. So for the millisecond that it takes, each
host does nothing but answer.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING, Any

import msgspec

from p2pkit.cluster.population import Population
from p2pkit.core import Address, ClusterError, Counters
from p2pkit.net import Network
from p2pkit.net.node import WireCount
from p2pkit.observe.capture.tap import HostTap, TapFile, TapReport

if TYPE_CHECKING:
    from p2pkit.cluster.run import Run


WAIT_S = 5.0
"""How long hosts may take to stand still, and to answer then; they take milliseconds,
unless others have the processors."""

HOLD_S = 3 * WAIT_S
"""How long a host stands still at most, whatever becomes of who asked for it."""


class Held:
    """The hosts that stand still; others are paused, gone, or do not answer.

    `run`: whose hosts they are. `hosts`: which of them stand still.
    """

    def __init__(self, run: Run, hosts: list[int]) -> None:
        self._run, self.hosts = run, hosts

    def ask(self, command: str, *args: Any) -> list[Any]:
        """Give them a command that hosts obey while they stand still."""
        return self.each(lambda host: self._run.carrier.begin(host, command, *args))

    def each(self, begin: Callable[[int], Future[Any]]) -> list[Any]:
        """Begin something on each; return the results of those that do it in time."""
        futures = [begin(host) for host in self.hosts]
        self._run.carrier.wait(futures, WAIT_S)
        return [one.result() for one in futures if one.done() and not one.exception()]


@contextmanager
def hold(run: Run) -> Iterator[Held]:
    """Have every host that can stand still until the block ends."""
    paused = run.paused_hosts()
    carrier = run.carrier
    futures = {
        host: carrier.begin(host, "hold")
        for host in range(carrier.hosts)
        if carrier.is_up(host) and host not in paused
    }
    try:
        carrier.wait(futures.values(), WAIT_S)
        still = [
            host
            for host, one in futures.items()
            if one.done() and one.exception() is None
        ]
        yield Held(run, still)
    finally:
        for host in futures:
            carrier.begin(host, "release")


# Weighing: what the nodes of a host process gave to the kernel and took from it.

FLUSH_S = 0.1
"""How long notes wait to be written: what a process that is killed takes with it."""


class Weight(msgspec.Struct, frozen=True):
    """What one node counted by a moment: on the wire, and of its messages."""

    wire: WireCount
    counters: Counters


class HostWeight(msgspec.Struct, frozen=True):
    """What the nodes of one host process counted by a moment."""

    process: int  # number of the process; with the process its counts are gone
    nodes: dict[str, Weight]  # what each node counted, by name
    # Names of nodes by the ports from which they opened streams
    ends: dict[Address, str]


class WiredPopulation(Population):
    """A population on real sockets, whose bytes can be counted and noted."""

    driver: Network
    send_notes: Callable[[bytes], None]  # to the controller
    tap_file: HostTap | None = None

    def do_enter(self, namespaces: dict[str, str]) -> None:
        """Make these hosts' sockets behind their routers, in a private network."""
        from p2pkit.cluster.routers.namespaces import entered

        network = self.driver
        network.outside = network.gate.outside = True  # no way leads out of it
        network.namespaces = {
            at: partial(entered, one) for at, one in namespaces.items()
        }

    def do_weigh(self, captures: int = 0) -> HostWeight:
        """Return what each node has counted, as a capture begins (1) or ends (-1)."""
        self.driver.captures = max(0, self.driver.captures + captures)
        nodes = {
            name: Weight(self.driver.wire_count(name), node.counters)
            for name, node in self.nodes.items()
        }
        return HostWeight(os.getpid(), nodes, self.driver.ends)

    def do_tap(self, folder: str, limit_bytes: int, inside: str) -> None:
        """Begin to note what nodes exchange with the kernel, in a file of our own.

        Raises `ClusterError` if they are tapped already, or no file can be made.
        """
        if self.tap_file is not None:
            reason = "these nodes are tapped already: end that capture first"
            raise ClusterError(reason)
        path = f"{folder}/{os.getpid()}.tap"
        try:
            homes = tuple(self.driver.namespaces)  # hosts behind routers
            ours = (inside, *homes) if homes else inside
            self.tap_file = TapFile(path, limit_bytes, ours)
        except OSError as error:
            reason = f"the tap cannot write to {path}: {error.strerror}"
            raise ClusterError(reason) from error
        self.driver.tap_wire(self.tap_file)
        self._flush_later()

    def do_tap_remotely(self, limit_bytes: int, ahead_ns: int) -> None:
        """Begin the same on another machine: notes go to the controller at once."""
        self.send_notes(b"")  # opens our file there
        self.tap_file = HostTap(self.send_notes, limit_bytes, "", ahead_ns)
        self.driver.tap_wire(self.tap_file)
        self._flush_later()

    def do_untap(self) -> TapReport | None:
        """End it, and return what became of it; None if nobody began."""
        if self.tap_file is None:
            return None
        self.driver.tap_wire(None)
        report, self.tap_file = self.tap_file.close(), None
        return report

    def _flush_later(self) -> None:
        if self.tap_file is not None:
            self.driver.loop.call_later(FLUSH_S, self._on_flush, self.tap_file)

    def _on_flush(self, file: HostTap) -> None:
        if file is self.tap_file:
            file.flush()
            self._flush_later()
