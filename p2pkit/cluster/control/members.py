"""The controller's record of each node, and its index of the nodes that have joined."""

import logging
import threading
from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterable, Sequence
from copy import copy
from math import inf
from typing import Any

from p2pkit.cluster.backends.carrier import HONEST_KIND
from p2pkit.core import Address, ClusterError, Counters, Crashed
from p2pkit.faults import Plan
from p2pkit.observe import NodeSnapshot

ABSENCES = {
    "away": "is away: her laptop is not connected",
    "left": "has left the room",
    "crashed": "has crashed: her class raised an error, which her laptop shows",
    "stuck": "is stuck: her class does not return, and her laptop shows where",
    "dropped": "was dropped: she exceeded a limit of the room, which her laptop names",
}
"""Why a student's node has no laptop behind it, and what follows her name in errors."""


class NodeRecord:
    """The controller's record of one node; it outlives the node's restarts."""

    def __init__(
        self, index: int, name: str, host: int, kind: int, on_state: Callable[..., None]
    ) -> None:
        self.index = index
        self.name = name
        self.host = host
        self.kind = kind
        self.id = self.restarts = self.pauses = 0
        self.resumed_s = 0.0  # when its latest pause ended
        self.clock_rates: dict[object, float] = {}  # by active fault, oldest first
        self.generation = 0  # how often churn has replaced it with a new node
        self.counters = Counters()  # as last read; they outlive its process
        # For captures: the wire counts of its process when it was paused or killed,
        # their sum over killed processes, and how many processes exited without any
        self.final_wire: Any = None
        self.exited_wire: Any = None
        self.uncounted_exits = 0
        self.is_exit_expected = self.has_exited_unexpectedly = False  # of its process
        self.address: Address = ("", 0)
        self._state = "dead"
        self._on_state = on_state
        self.disk: bytes | None = None  # the latest result of `save`
        # Whether its bootstrap succeeded; see `ClusterRun.set_joined`
        self.joined = False
        self.crash: Crashed | None = None  # set if a bug in its class killed it
        self.cause_of_death = ""  # a sentence, while it is dead
        self.has_failed = False  # whether that cause is a crash or a lost process
        # In a room: the state to which it returns after a gap in its laptop's network.
        # It is dead meanwhile, and any change of its state ends that.
        self.away_state = ""
        self.absence = ""  # in a room: a key of `ABSENCES`, until its state changes
        # Set while its process is paused
        self.paused_snapshot: NodeSnapshot | None = None

    @property
    def state(self) -> str:
        """The node's state: ``alive``, ``paused`` or ``dead``; setting it notifies."""
        return self._state

    @state.setter
    def state(self, state: str) -> None:
        self._state = state
        self.away_state = ""
        self.absence = ""
        if state != "dead":
            self.cause_of_death = ""
            self.has_failed = False
        self._on_state(self)

    def mark_dead(self, cause: str, *, has_failed: bool = False) -> None:
        """Set the state to ``dead``; the first cause stays, as of a crash in `stop`."""
        if not self.has_failed:
            self.cause_of_death = cause
            self.has_failed = has_failed
        self.state = "dead"

    @property
    def is_attacker(self) -> bool:
        """Whether the node was added as an attacker."""
        return self.kind != HONEST_KIND

    def require(self, *states: str) -> None:
        """Raise `ClusterError` unless the node is in one of these states."""
        if self.state not in states:
            wanted = " or ".join(states)
            reason = f"{self.name} is {self.state}, and this needs it {wanted}"
            raise ClusterError(self.with_cause(reason))

    def with_cause(self, reason: str) -> str:
        """Return an error message about this node, and why it died if it is dead."""
        return f"{reason}. {self.cause_of_death}" if self.cause_of_death else reason

    def on_process_exit(self, why: str) -> None:
        """Mark the node as dead, and keep the final wire counts of its process."""
        final, self.final_wire = self.final_wire, None
        if final is None:
            self.uncounted_exits += 1
        else:
            final.is_there = False
            final.broken += bool(final.stream_sent or final.stream_received)
            self.exited_wire = self.exited_wire + final if self.exited_wire else final
        if self.state != "dead" and not self.is_exit_expected:
            self.has_exited_unexpectedly = True
            if why:
                cause = f"{self.name}'s host process is gone: {why}"
                self.mark_dead(cause, has_failed=True)
        self.state = "dead"
        self.paused_snapshot = None
        self.is_exit_expected = False

    def update_counters(self, counters: Counters) -> None:
        """Store counters, unless another thread has stored later ones."""
        with _COUNTERS_LOCK:
            self.counters = max(counters, self.counters, key=_sum_of_counts)

    def snapshot(self) -> NodeSnapshot:
        """Return what is known about the node without querying its host."""
        return self.paused_snapshot or NodeSnapshot(
            self.name, self.id, self.address, self.state, (), self.counters
        )


_COUNTERS_LOCK = threading.Lock()


def _sum_of_counts(counters: Counters) -> int:
    messages = sum(
        tally.messages
        for tally in (*counters.sent.values(), *counters.received.values())
    )
    return (
        messages
        + counters.events
        + sum((*counters.rejected.values(), *counters.dropped.values()))
    )


class JoinedNodes:
    """The sorted indices of the nodes that are alive and have joined.

    Updated incrementally, so that a restart among 100,000 nodes need not scan them all.
    """

    def __init__(self) -> None:
        self._indices = array("i")
        self._lock = threading.Lock()  # crashes are recorded in the control thread

    def update(self, node: NodeRecord) -> None:
        """Insert or remove a node according to its record."""
        with self._lock:
            indices = self._indices
            position = bisect_left(indices, node.index)
            is_listed = position < len(indices) and indices[position] == node.index
            is_member = node.joined and node.state == "alive"
            if is_member and not is_listed:
                indices.insert(position, node.index)
            elif is_listed and not is_member:
                del indices[position]

    def indices(self, but: int = -1) -> array[int]:
        """Return a copy of the joined nodes' indices, excluding the index `but`."""
        indices = self._indices[:]
        del indices[bisect_left(indices, but) : bisect_left(indices, but + 1)]
        return indices


def readdress(value: Any, departed: dict[Address, NodeRecord]) -> Any:
    """Copy built-in fault rules, replacing departed nodes with their successors."""
    kind = type(value)
    if kind is tuple and tuple(map(type, value)) == (str, int):
        return departed[value].address if value in departed else value
    if kind is tuple or kind is frozenset:
        return kind(readdress(element, departed) for element in value)
    if kind is dict:
        return dict(readdress(item, departed) for item in value.items())
    if kind.__module__ == Plan.__module__:
        value = copy(value)
        vars(value).update(readdress(vars(value), departed))
    return value


def group_by_host(nodes: Iterable[NodeRecord]) -> dict[int, list[NodeRecord]]:
    """Group node records by host number."""
    hosts: dict[int, list[NodeRecord]] = {}
    for node in nodes:
        hosts.setdefault(node.host, []).append(node)
    return hosts


def warn_of_failed_joins(errors: Sequence[str]) -> bool:
    """Log one warning for errors like ``name: reason``; return whether it did."""
    # A join that a kill or a stop has ended did not fail.
    endings = "was killed", "was stopped", *ABSENCES.values()
    errors = [error for error in errors if not error.endswith(endings)]
    if errors:
        more = f"; and {len(errors) - 3} more" if len(errors) > 3 else ""
        logging.getLogger("p2pkit").warning(
            "%s failed to join and may be cut off until a peer answers (wait_ready() "
            "retries): %s%s",
            "1 node" if len(errors) == 1 else f"{len(errors)} nodes",
            "; ".join(errors[:3]),
            more,
        )
    return bool(errors)


class Uptime:
    """The time that nodes have been alive, summed over the nodes."""

    def __init__(self) -> None:
        self._started_s: dict[str, float] = {}  # of the live nodes
        self._ended_s = 0.0  # the total of the lives that have ended

    def update(self, node: NodeRecord, now_s: float) -> None:
        """Note a change of a node's state."""
        if node.state != "dead":
            self._started_s.setdefault(node.name, now_s)
        elif node.name in self._started_s:
            self._ended_s += now_s - self._started_s.pop(node.name)

    def started_s(self, name: str) -> float:
        """Return when a node last started; infinity if it is dead."""
        return self._started_s.get(name, inf)

    def total_s(self, now_s: float) -> float:
        """Return the total so far."""
        started_s = list(self._started_s.values())  # another thread may update it
        return self._ended_s + sum(now_s - at_s for at_s in started_s)
