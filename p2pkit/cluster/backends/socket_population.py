"""A host's nodes on sockets: counting and tapping their traffic to the kernel."""

import os
import time
from collections.abc import Callable
from functools import partial

import msgspec

from p2pkit.cluster.backends.population import Population
from p2pkit.core import Address, ClusterError, Counters
from p2pkit.core.errors import os_errors_as
from p2pkit.net import Network
from p2pkit.net.clocks import wall_offset_s
from p2pkit.net.node import WireCount
from p2pkit.observe.capture.tap import HostTap, TapFile, TapReport

SUSPEND_TIMEOUT_S = 5.0
"""Timeout for hosts to suspend, and then to reply; they need milliseconds unless the
processors are busy."""

MAX_SUSPEND_S = 3 * SUSPEND_TIMEOUT_S
"""Maximum time that a host stays suspended, even if the controller fails."""


FLUSH_S = 0.1
"""Flush interval of tap records; a killed process loses at most this much."""


class NodeCounts(msgspec.Struct, frozen=True):
    """One node's wire counts and message counters at an instant."""

    wire: WireCount
    counters: Counters


class HostCounts(msgspec.Struct, frozen=True):
    """The counts of all nodes of one host process at an instant."""

    nodes: dict[str, NodeCounts]  # what each node counted, by name
    # Node names by the source address of their outgoing streams
    ends: dict[Address, str]


class SocketPopulation(Population):
    """A host's nodes on real sockets, whose traffic can be counted and recorded."""

    driver: Network
    send_notes: Callable[[bytes], None]  # to the controller
    tap_file: HostTap | None = None

    def do_enter(self, namespaces: dict[str, str]) -> None:
        """Create these hosts' sockets in the network namespaces behind their NATs."""
        from p2pkit.cluster.processes.namespaces import in_namespace

        network = self.driver
        network.outside = network.gate.outside = True  # the network has no route out
        network.namespaces = {
            ip: partial(in_namespace, path) for ip, path in namespaces.items()
        }

    def do_count(self, captures: int = 0) -> HostCounts:
        """Return node counters; `captures` is 1 as a capture starts, -1 as it ends."""
        if self.tap_file is not None:  # a SIGKILL may follow
            self.tap_file.flush()
        self.driver.captures = max(0, self.driver.captures + captures)
        nodes = {
            name: NodeCounts(self.driver.wire_count(name), self.count(name))
            for name in self.nodes
        }
        return HostCounts(nodes, self.driver.ends)

    def do_tap(
        self, folder: str, limit_bytes: int, inside: str, epoch_s: float
    ) -> None:
        """Start recording the nodes' traffic into a file of this process.

        The timestamps are `epoch_s` plus the time of the run. Raises `ClusterError` if
        the nodes are already tapped, or the file cannot be created.
        """
        if self.tap_file is not None:
            reason = "these nodes are tapped already: end that capture first"
            raise ClusterError(reason)
        path = f"{folder}/{os.getpid()}.tap"
        with os_errors_as(ClusterError, f"the tap cannot write to {path}"):
            homes = tuple(self.driver.namespaces)  # hosts behind NATs
            ours = (inside, *homes) if homes else inside
            ahead_ns = round((self.driver._began_s - epoch_s) * 1e9)
            self.tap_file = TapFile(path, limit_bytes, ours, ahead_ns)
        self.driver.tap_wire(self.tap_file)
        self._keep_flushing(self.tap_file)

    def do_tap_remotely(self, limit_bytes: int, ahead_ns: int) -> None:
        """Start recording on a remote machine, streaming records to the controller.

        `ahead_ns` is how far this machine's wall clock is ahead of the capture's clock.
        """
        ahead_ns -= round(wall_offset_s(time.perf_counter) * 1e9)
        self.send_notes(b"")  # makes the controller open our file
        self.tap_file = HostTap(self.send_notes, limit_bytes, "", ahead_ns)
        self.driver.tap_wire(self.tap_file)
        self._keep_flushing(self.tap_file)

    def do_untap(self) -> TapReport | None:
        """Stop recording and return the report; None if no tap was running."""
        if self.tap_file is None:
            return None
        self.driver.tap_wire(None)
        report = self.tap_file.close()
        self.tap_file = None
        return report

    def _keep_flushing(self, file: HostTap) -> None:
        if file is self.tap_file:
            file.flush()
            self.driver.loop.call_later(FLUSH_S, self._keep_flushing, file)
