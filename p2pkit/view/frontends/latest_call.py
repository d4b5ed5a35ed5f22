"""A cluster's latest call, for the image that a notebook stores of a view."""

from collections.abc import Callable
from typing import Any

from p2pkit.cluster import Cluster
from p2pkit.core import ClusterError
from p2pkit.core.libraries import notebook_shell
from p2pkit.scenes.director import director
from p2pkit.scenes.following import Report
from p2pkit.view.model.layout import overlay_of
from p2pkit.view.model.route import changes_since


class LatestCall:
    """Has calls followed, and calls `redraw` after a cell that changed their story.

    Displaying a widget anew resets it, so a view that `is_live` is redrawn only once,
    after its cluster has closed.
    """

    def __init__(
        self, cluster: Cluster, redraw: Callable[[], None], *, is_live: bool
    ) -> None:
        self._cluster = cluster
        self._redraw = redraw
        self._is_live = is_live
        self._director = director(cluster)
        self._earlier = self._director.follower
        self._drawn: object = None, ""
        self._graph = None if is_live else overlay_of(cluster)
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
        if self.can_ask or (self._graph is None and not self.is_cluster_closed):
            self._graph = overlay_of(self._cluster)
        return self._graph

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

    def close(self) -> None:
        """Draw the last picture of a view without a widget, and stop following."""
        if self._shell is not None:
            self._shell.events.unregister("post_run_cell", self._after_cell)
            self._shell = None
            if not self._is_live:
                self._redraw_if_changed()
        self._viewers.discard(self._token)

    def _after_cell(self, _: object = None) -> None:
        is_closed = self.is_cluster_closed
        if is_closed or not self._is_live:
            self._redraw_if_changed()
        if is_closed:
            self.close()

    def _redraw_if_changed(self) -> None:
        report = self.report()
        story = report.story if report else None  # a rewind removes it
        shown = story, self.silent_line()
        if shown != self._drawn and (story or not self.is_cluster_closed):
            self._drawn = shown
            self._redraw()
