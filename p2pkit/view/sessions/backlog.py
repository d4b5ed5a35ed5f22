"""The frames that a cluster's suspended sessions have yet to read.

They share one feed and one history, so their cost does not grow with their number.
"""

import threading
from contextlib import suppress
from typing import Any, NamedTuple

from p2pkit.cluster import Cluster
from p2pkit.core import ClusterError
from p2pkit.observe.frames import Frame, Scene
from p2pkit.view.sessions.history import History

READ_S = 0.5
"""Seconds that frames gather in the feed, which merges those that wait too long."""

QUIET_S = 10.0
"""Seconds between two reads of a feed that gets no frames."""


class Missed(NamedTuple):
    """What a suspended session has missed."""

    frames: list[Frame]  # none, or a full snapshot and the changes since
    run: Any  # the run that the last of them belongs to
    rewinds: list[float]  # the times of all rewinds that led to that run
    is_cluster_closed: bool


class Backlog:
    """Records a cluster's frames in a thread, for as long as it has `bookmarks`."""

    def __init__(self, cluster: Cluster, marks_hz: float) -> None:
        self.bookmarks: set[Bookmark] = set()
        self._cluster = cluster
        self._marks_hz = marks_hz
        self._history = History()
        self._run = cluster.run
        self._rewinds = list(cluster.journal.rewinds)
        self._feed = self._run.watching.open_feed(marks_hz, is_recorder=True)
        self._lock = threading.RLock()
        self._is_closed = False
        threading.Thread(target=self._record, name="backlog", daemon=True).start()

    def position(self) -> int:
        """Return the number of the cluster's latest frame."""
        with self._lock:
            self._read()  # may switch to another run
            if not self._is_closed:
                self._run.frame_builder.catch_up()
                self._read()
            return self._history.number

    def since(self, position: int) -> tuple[Missed, int]:
        """Return what has happened after a `position`, and the new position."""
        with self._lock:
            latest = self.position()
            frames = self._frames_after(position) if latest > position else []
            return Missed(frames, self._run, self._rewinds, self._is_closed), latest

    def close(self) -> None:
        """Stop recording; what was recorded can still be read."""
        with self._lock:
            self._is_closed = True
            self._feed.close()
            if _backlogs.get(self._cluster) is self:
                del _backlogs[self._cluster]

    def _frames_after(self, position: int) -> list[Frame]:
        first, *frames = self._history.frames()
        scene = Scene()
        scene.apply(first)
        for frame in frames:
            if frame.number <= position:
                scene.apply(frame)
        return [scene.frame(), *(frame for frame in frames if frame.number > position)]

    def _record(self) -> None:
        while not self._is_closed:
            self._feed._wait_for_frame(QUIET_S)
            self._feed._wait_for_close(READ_S)  # a rewind closes it, and cannot wait
            self._read()

    def _read(self) -> None:
        with self._lock:
            if self._is_closed:
                return
            # If it has ended, these frames are its last.
            has_ended = self._feed.is_closed
            with suppress(ClusterError):  # no frame is left
                self._history.append(self._feed.take(0.0))
            if has_ended:
                try:
                    self._follow_rewind()
                except ClusterError:  # the cluster is closed, which `since` reports
                    self.close()

    def _follow_rewind(self) -> None:
        """Go on with the run that has replaced the ended one, or else close."""
        if (run := self._cluster.run) is self._run:
            self.close()
            return
        rewinds = list(self._cluster.journal.rewinds)
        at_s = min(rewinds[len(self._rewinds) :])
        self._feed = run.watching.open_feed(self._marks_hz, is_recorder=True)
        frames = self._feed.take(0.0)
        self._run = run
        self._rewinds = rewinds
        if run.watching.is_closed:  # meanwhile, so it has missed this feed
            self.close()
        self._history.drop_from(at_s)
        self._history.append(self._history.switch_feed(frames, at_s))


_backlogs: dict[Cluster, Backlog] = {}


class Bookmark:
    """A suspended session's place in its cluster's backlog, beginning now."""

    def __init__(self, cluster: Cluster, marks_hz: float) -> None:
        backlog = _backlogs.get(cluster)
        if backlog is None:
            backlog = _backlogs[cluster] = Backlog(cluster, marks_hz)
        backlog.bookmarks.add(self)
        self._backlog: Backlog | None = backlog
        self._position = backlog.position()

    def read(self) -> Missed | None:
        """Return what has happened since the last call; None once it is closed."""
        if self._backlog is None:
            return None
        missed, self._position = self._backlog.since(self._position)
        return missed

    def close(self) -> None:
        """Give up the place; the backlog closes with its last bookmark."""
        backlog = self._backlog
        self._backlog = None
        if backlog is not None:
            backlog.bookmarks.discard(self)
            if not backlog.bookmarks:
                backlog.close()
