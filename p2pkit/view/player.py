"""`replay`: play a packet capture in a live view, like a running cluster."""

import threading
from collections.abc import Iterator
from typing import Any

from p2pkit.core import ClusterError, Tally
from p2pkit.core.errors import Closing
from p2pkit.observe.capture.packets import Packets
from p2pkit.observe.capture.replay import frames
from p2pkit.observe.frames import Frame, NodeFrame, Scene
from p2pkit.view.frontends.detection import resolve_where
from p2pkit.view.live import LiveView, watch
from p2pkit.view.model.layout import overlay_of

STEP_S = 0.05
"""Wall-clock seconds between two frames."""


def replay(packets: Packets, speed: float = 1.0, **options: Any) -> LiveView:
    """Replay a capture's messages in a live view, from the beginning.

    Click an edge to read its packets; drag the time axis to move back and forth.
    A still picture shows the whole capture.

    Parameters
    ----------
    packets : Packets
        The capture to play.
    speed : float
        Seconds of the capture per wall-clock second.
    **options
        As for `watch`: `where`, `layout`, ...
    """
    options["where"] = resolve_where(options.get("where", "auto"))
    played = Replay(packets, speed, is_paced=options["where"] != "still")
    return watch(played, **options)


class Replay:
    """An adapter that lets `watch` show the capture `captured` like a cluster.

    Unless it `is_paced`, its feeds deliver the whole capture at once.
    """

    def __init__(
        self, packets: Packets, speed: float = 1.0, *, is_paced: bool = True
    ) -> None:
        self.captured = packets
        self._frames = list(frames(packets.said, STEP_S * speed))
        self._batch_size = 1 if is_paced else len(self._frames)
        self._nodes = self._frames[0].nodes
        self.at_s = self._frames[0].at_s

    def frames(self, marks_hz: float = 0.0) -> ReplayFeed:
        """Return a feed that delivers the frames at playback speed."""
        return ReplayFeed(self, self._frames, self._batch_size)

    def graph(self) -> Any:
        """Return the nodes, and the links that the whole capture has used."""
        scene = Scene()
        for frame in self._frames:
            scene.apply(frame)
        return overlay_of(scene)

    def now(self) -> float:
        """Return the playback position, in seconds of the run."""
        return self.at_s

    def traffic(self, a: int, b: int) -> dict[str, Tally]:
        """Return the traffic between two nodes in the whole capture, by type."""
        table = self.captured.messages()
        pair = {self._nodes[a].name, self._nodes[b].name}
        mine = table[table.source.isin(pair) & table.destination.isin(pair)]
        groups = mine.groupby("type", observed=True).payload_bytes
        rows = groups.agg(["size", "sum"]).reset_index().itertuples(index=False)
        return {str(kind): Tally(int(count), int(size)) for kind, count, size in rows}

    def __iter__(self) -> Iterator[NodeFrame]:
        return iter(self._nodes)

    def __len__(self) -> int:
        return len(self._nodes)


class ReplayFeed(Closing):
    """A feed of a replay's frames, with the interface of a cluster's feed."""

    def __init__(self, player: Replay, film: list[Frame], batch_size: int) -> None:
        self._player = player
        self._frames = film
        self._batch_size = batch_size
        self._next = 0
        self._closed = threading.Event()

    def take(self, timeout_s: float = 1.0) -> list[Frame]:
        """Return the next batch when it is due: the first at once, none at the end.

        Raises `ClusterError` if the feed is closed.
        """
        if self._next:
            is_over = self._next >= len(self._frames)
            self._closed.wait(timeout_s if is_over else min(STEP_S, timeout_s))
        if self._closed.is_set():
            reason = "this capture is played no more"
            raise ClusterError(reason)
        if self._next >= len(self._frames):
            return []
        batch = self._frames[self._next : self._next + self._batch_size]
        self._next += len(batch)
        self._player.at_s = batch[-1].at_s
        return batch

    def close(self) -> None:
        self._closed.set()
