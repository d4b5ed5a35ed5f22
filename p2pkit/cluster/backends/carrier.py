"""The interface between a run and its backend: ``real.py`` or ``virtual.py``."""

import socket
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import Future
from contextlib import AbstractContextManager
from threading import get_ident
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from p2pkit.cluster.telemetry.reporter import HostUpdate
from p2pkit.core import ClusterError, Counters, Crashed, Record, Timer
from p2pkit.core.trace_losses import Losses
from p2pkit.faults import Link, NetworkModel, Rule
from p2pkit.protocols.peer_sampling import CyclonConfig
from p2pkit.protocols.peer_sampling.layer import with_peer_sampling

if TYPE_CHECKING:
    from p2pkit.cluster.processes.programs import SpawnedProgram

HONEST_KIND = 0
"""Index of the `NodeKind` of the honest nodes; attackers have the later ones."""

Adjacency = tuple[Sequence[int], ...]
"""A topology: for each node, the indices of its neighbors in order."""

OnUpdate = Callable[[HostUpdate | None], None]
"""Callback for a watched host's telemetry; gets None after a batch of events."""


class HostConfig(NamedTuple):
    """What a host receives at startup: the protocol, the seed and the fault plan."""

    protocol_class: type[Any]
    config: Any
    seed: int
    rules: tuple[Rule, ...]
    link: Link | None
    network_model: NetworkModel | None = None
    peer_sampling: CyclonConfig | None = None
    nodes: int = 1  # at the start, on all hosts together

    def node_class(self) -> type[Any]:
        """Return the class that hosts run: the protocol, over peer sampling if set."""
        return with_peer_sampling(self.protocol_class, self.peer_sampling)


class NodeKind(NamedTuple):
    """The protocol class that a node runs, its settings, and how many nodes start."""

    protocol_class: type[Any]
    config: Any
    nodes: int = 1


class NodeCrashed(ClusterError):
    """A node's protocol raised an exception, which `event` describes."""

    node: str
    event: Crashed


class Stall(NamedTuple):
    """A node whose code has blocked its host for seconds, and the line that it runs."""

    node: str
    line: str

    def __str__(self) -> str:
        return f"{self.node} is stuck {self.line}"


class HostRunner(Protocol):
    """Runs the hosts of one cluster and passes commands to them.

    The defaults are for a single host in the caller's process, which never exits.
    """

    hosts: int  # number of hosts, each with one `Population`
    has_process_per_node: bool  # whether each host process runs one node
    default_link: Link  # the link model if none is given
    epoch_s: float  # Unix time of the start of the run; 0 in virtual time
    on_counters: Callable[[dict[str, Counters]], object]  # for hosts' periodic reports
    on_losses: Callable[[Losses], object]  # for the records that a host did not send
    on_lost_answer: Callable[[bytes, Record], None]  # a request's tid, and the drop
    callback_threads: list[int]  # those that are running callbacks of a user's future
    lock: AbstractContextManager[object]  # serializes changes to nodes across threads

    @property
    def can_restart(self) -> bool:
        """Whether a dead node can start again."""
        return True

    def open(self, on_record: Callable[[Record], None], on_news: OnUpdate) -> None:
        """Start the hosts and wait until all are ready."""

    def begin(self, host: int, command: str, *args: Any) -> Future[Any]:
        """Send a command to a host without waiting, see `Population`."""

    def grow(self, hosts: int, task: HostConfig) -> list[int]:
        """Start more hosts and return their indices; reuse old hosts if none start."""
        return [0]

    def wait(self, futures: Iterable[Future[Any]], timeout_s: float) -> bool:
        """Wait until all futures are done; return False on timeout."""

    def publish_deferred(self, is_urgent: bool) -> None:
        """Report the changes that a long loop has left out of its frames.

        Unless `is_urgent`, those of another thread's loop wait until a frame is due.
        """

    def stuck_nodes(self) -> list[str]:
        """Return the names of the nodes that keep their hosts from answering."""
        return []

    def why_blocked(self) -> str:
        """Return which nodes keep their hosts from answering; empty if none does."""
        return ""  # a node that never returns blocks the caller too

    def now(self) -> float:
        """Return the seconds since the run began."""

    def advance(self, seconds: float) -> None:
        """Advance the run's clock by `seconds`; on real sockets, wait that long."""

    def step(self) -> None:
        """Let one polling interval pass."""

    def deliver(self, messages: int, limit_s: float) -> None:
        """Advance virtual time until the given number of messages has arrived."""

    def call_at(self, at_s: float, call: Callable[[], None]) -> Timer:
        """Schedule a callback for a time of the run; at once if that has passed."""

    def take_output(self) -> str:
        """Return what nodes have printed in other processes since the last call."""
        return ""

    def signal(self, host: int, name: str) -> None:
        """Apply ``kill``, ``pause`` or ``resume`` to a host process."""

    def restart_host(self, host: int, task: HostConfig) -> None:
        """Restart a host process that has exited, without its nodes."""
        return

    def open_socket(self, family: int, kind: int, proto: int) -> socket.socket:
        """Open a socket in the nodes' network."""

    def spawn(
        self, argv: Sequence[str], env: Mapping[str, str] | None, cwd: str
    ) -> SpawnedProgram:
        """Start an external program in the nodes' network."""

    def is_up(self, host: int) -> bool:
        """Return whether a host process exists."""
        return True

    def close(self) -> None:
        """Stop the hosts and release their resources."""


def require_outside_callback(carrier: HostRunner) -> None:
    """Raise `ClusterError` if a callback of a user's future is about to wait."""
    if carrier.callback_threads and get_ident() in carrier.callback_threads:
        refused = ClusterError(
            "a future's callback cannot wait for the cluster, which stands still until "
            "the callback returns: start a call there with cluster.begin(...), or do "
            "this after future.result()"
        )
        refused.definite = bool(carrier.epoch_s)  # a virtual call has begun by now
        raise refused
