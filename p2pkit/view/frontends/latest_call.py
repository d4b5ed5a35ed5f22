"""A cluster's latest call, for the image that a notebook stores of a view."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any
from weakref import WeakKeyDictionary

from p2pkit.calls.following import Report
from p2pkit.cluster import Cluster
from p2pkit.core import ClusterError
from p2pkit.runtime.notebooks import notebook_shell
from p2pkit.scenes.director import director
from p2pkit.view.model.layout import overlay_of
from p2pkit.view.model.route import changes_since


@dataclass
class _LastSeen:
    """An overlay, for the time when its cluster can no longer be asked."""

    graph: Any = None
    cause: int | None = None  # of the call after which it was last read


_seen_by_suspended: WeakKeyDictionary[Cluster, _LastSeen] = WeakKeyDictionary()
"""Shared by the suspended views of a cluster, so that only one of them asks it."""


class LatestCall:
    """Has calls followed, and calls `redraw` after a cell that changed their summary.

    Displaying a widget anew resets it, so a view that `is_live` is redrawn only once,
    after its cluster has closed.
    """

    def __init__(
        self, cluster: Cluster, redraw: Callable[[], None], *, is_live: bool
    ) -> None:
        self._cluster = cluster
        self._redraw: Callable[[], None] | None = redraw
        self._while_suspended: Callable[[], None] | None = None
        self._is_live = is_live
        self._director = director(cluster)
        self._earlier = self._director.follower
        self._drawn: object = None, ""
        self._seen = _LastSeen(None if is_live else overlay_of(cluster))
        self.description = self._director.description
        self._viewers = cluster.run.watching.operations.viewers
        self._token = object()  # not `self`, or the run would keep its cluster alive
        self._viewers.add(self._token)
        # Keep the shell and not its events, which lead to the clusters of other views:
        # the search for clusters that a notebook no longer uses stops at the shell.
        self._shell = notebook_shell()
        if self._shell is not None:
            self._shell.events.register("post_run_cell", self._after_cell)

    @property
    def is_cluster_closed(self) -> bool:
        """Whether the cluster can no longer be asked for its overlay."""
        try:
            return self._cluster.run.watching.is_closed
        except ClusterError:
            return True

    @property
    def can_ask(self) -> bool:
        """Whether the cluster is open, and no node of it is known to be stuck."""
        if self.is_cluster_closed:
            return False
        return not self._cluster.run.watching.operations.is_blocked

    def graph(self) -> Any:
        """Return the overlay; as it was last seen, if the cluster cannot be asked."""
        if self.can_ask or (self._seen.graph is None and not self.is_cluster_closed):
            self._seen.graph = overlay_of(self._cluster)
        return self._seen.graph

    def changes(self) -> str:
        """Return a sentence on how the cluster has changed since the latest call."""
        follower = self._director.follower
        if follower is None or not self.can_ask:
            return ""
        run = self._cluster.run
        states = {node.name: node.state for node in run.records}
        operation = follower.operation
        notes = run.frame_builder.active_notes()
        return changes_since(operation.began_s, operation.alive, states, notes)

    def report(self) -> Report | None:
        """Return the report of the latest operation since the view was opened."""
        if self._director.follower is self._earlier:
            return None
        return self._director.latest_report()

    def silent_line(self) -> str:
        """Return the line on a later call that sent nothing; ask `report` first."""
        return self._director.silent_line()

    def suspend(self, after_cell: Callable[[], None]) -> None:
        """Draw the last picture; until `resume`, call `after_cell` and draw no more."""
        if not self._is_live:
            self._redraw_if_changed()
            self._seen = _seen_by_suspended.setdefault(self._cluster, self._seen)
            self.graph()
        self._redraw = None
        self._while_suspended = after_cell

    def resume(self, redraw: Callable[[], None]) -> None:
        """Undo `suspend`."""
        self._seen = replace(self._seen)
        self._redraw = redraw
        self._while_suspended = None

    def close(self) -> None:
        """Draw the last picture of a view without a widget, and stop following."""
        if self._shell is not None:
            self._shell.events.unregister("post_run_cell", self._after_cell)
            self._shell = None
            if not self._is_live:
                self._redraw_if_changed()
        self._seen = replace(self._seen)
        self._viewers.discard(self._token)

    def _after_cell(self, _: object = None) -> None:
        is_closed = self.is_cluster_closed
        if is_closed or not self._is_live:
            self._redraw_if_changed()
        if is_closed:
            self.close()
        elif self._while_suspended is not None:
            self._while_suspended()

    def _redraw_if_changed(self) -> None:
        if self._redraw is None:
            self._read_overlay_if_called()
            return
        report = self.report()
        summary = report.summary if report else None  # a rewind removes it
        shown = summary, self.silent_line()
        if shown != self._drawn and (summary or not self.is_cluster_closed):
            self._drawn = shown
            self._redraw()

    def _read_overlay_if_called(self) -> None:
        follower = self._director.follower if self.can_ask else None
        if follower is not None and follower.operation.cause != self._seen.cause:
            self._seen.cause = follower.operation.cause
            self.graph()
