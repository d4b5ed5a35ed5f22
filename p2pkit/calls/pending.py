"""What may still happen after the last entry of a log, indexed for many calls."""

from collections import defaultdict
from collections.abc import Container, Iterable
from itertools import chain
from typing import TYPE_CHECKING

from p2pkit.calls.joined_log import Cause, cause_at
from p2pkit.cluster.control.operations import FollowedOperation
from p2pkit.cluster.telemetry.causes import Due
from p2pkit.core import Address

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun


def dead_nodes(run: ClusterRun) -> set[str]:
    """Return the names of the dead nodes; ask before fetching their last entries."""
    return {node.name for node in run.records if node.state == "dead"}


class Pending:
    """The timers, tasks and streams that an operation's `state` lists.

    Attributes
    ----------
    dead, paused : set
        The nodes that cannot act.
    open_clients : set
        The streams of which an end is open, and which may thus still deliver.
    """

    def __init__(
        self, run: ClusterRun, state: FollowedOperation, dead: set[str]
    ) -> None:
        self.dead = dead - state.alive if run.watching.is_closed else dead
        self.paused = {node.name for node in run.records if node.state == "paused"}
        self.open_clients: set[Address] = {
            client for node, _, client in state.open_streams() if node not in self.dead
        }
        self._by_cause = defaultdict[Cause, list[Due]](list)
        self._by_node = defaultdict[str, list[tuple[float, Cause]]](list)
        for due in sorted(chain(*state.due.values()), key=lambda due: due.at_s):
            if due.node not in self.dead:
                cause = cause_at(due.node, due.cause)
                self._by_cause[cause].append(due)
                self._by_node[due.node].append((due.at_s, cause))

    def due_for(self, causes: Iterable[Cause]) -> list[Due]:
        """Return the timers and tasks with these causes."""
        return [due for cause in causes for due in self._by_cause.get(cause, ())]

    def has_other_timer(self, node: str, own: Container[Cause], by_s: float) -> bool:
        """Return whether a timer or a task without an `own` cause is due by a time."""
        for at_s, cause in self._by_node.get(node, ()):
            if cause not in own:
                return at_s <= by_s
        return False
