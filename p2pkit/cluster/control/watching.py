"""Subscriptions to a run: hosts report changes only while it has a watcher."""

import operator
import threading
from collections.abc import Callable
from enum import Enum
from functools import partial
from typing import TYPE_CHECKING, Any, Self

import msgspec

from p2pkit.cluster.backends.virtual import VirtualCarrier
from p2pkit.cluster.control.hosts import COMMAND_TIMEOUT_S, Hosts
from p2pkit.cluster.control.members import NodeRecord
from p2pkit.cluster.control.operations import REPLY_TIMEOUT_S, FollowedOperations
from p2pkit.cluster.telemetry.frames import Feed, FrameBuilder
from p2pkit.cluster.telemetry.reporter import (
    TICK_S,
    NodeUpdate,
    UpdateBuilder,
    sum_tallies,
)
from p2pkit.core import ClusterError, Codec, Observation
from p2pkit.core.complete_graph import as_others
from p2pkit.observe.frames import DownloadProgress, MessageTransit, pair
from p2pkit.observe.snapshot import NodeSnapshot

if TYPE_CHECKING:
    import pandas as pd

Totals = tuple[int, int, float]
"""The messages and payload bytes sent so far, and the nodes' seconds of uptime."""

# The headers of a datagram and of a segment without options, including IPv4's.
UDP_HEADER_BYTES = 28
TCP_HEADER_BYTES = 40


class Watchers:
    """The watchers of a run: its feeds and message windows.

    The hosts start reporting for the first watcher, and stop after the last.
    """

    def __init__(self, hosts: Hosts, builder: FrameBuilder) -> None:
        self._hosts = hosts
        self.frame_builder = builder
        builder.publish_deferred = hosts.carrier.publish_deferred
        self.operations = FollowedOperations(hosts)
        self.is_closed = False
        self._lock = threading.RLock()
        self._watchers: dict[object, float] = {}  # marks per second, by watcher
        self._recorders: set[object] = set()

    @property
    def is_active(self) -> bool:
        return bool(self._watchers)

    def open_feed(self, marks_hz: float, *, is_recorder: bool = False) -> Feed:
        """Return a new feed of frames, which begins with the cluster's full state.

        A recorder shows no frame as it comes, so idle virtual time may give it fewer.
        """
        if not marks_hz >= 0:
            meaning = "how many marks a second a picture shows"
            reason = f"marks_hz is {meaning}, not {marks_hz}"
            raise ClusterError(reason)
        with self._lock:
            token = object()
            if is_recorder:
                self._recorders.add(token)
            self.join(token, marks_hz)
            return self.frame_builder.open(marks_hz, partial(self._on_close, token))

    def join(self, watcher: object, marks_hz: float = 0.0) -> None:
        """Add a watcher, and start the hosts' reports if it is the first."""
        with self._lock:
            is_first = not self._watchers
            before = self._sample_size()
            self._watchers[watcher] = marks_hz
            self._update_pace()
            if is_first:
                is_real = bool(self._hosts.carrier.epoch_s)
                self.frame_builder.begin_scene(is_paced=is_real)
                self._report_paused()
            if is_first or self._sample_size() != before:
                self.request_all("watch", self._sample_size())

    def leave(self, watcher: object) -> None:
        """Remove a watcher, if present; stop the hosts' reports after the last."""
        with self._lock:
            if self._watchers.pop(watcher, None) is None:
                return
            self._recorders.discard(watcher)
            self._update_pace()
            if self._watchers:
                return
            self.frame_builder.end_scene()
            self._hosts.broadcast("unwatch")

    def on_host_restarted(self, host: int) -> None:
        """Resume the reports of a restarted host."""
        self.operations.renew_log(host)
        with self._lock:
            if self._watchers:
                self._hosts.carrier.begin(host, "watch", self._sample_size())

    def request_all(self, command: str, *args: Any) -> list[Any]:
        """Send a command to all responsive hosts, and return their replies."""
        futures = self._hosts.broadcast(command, *args)
        self._hosts.carrier.wait(futures, COMMAND_TIMEOUT_S)
        self.frame_builder.catch_up()
        # Skip lost hosts: their nodes are dead.
        return [
            future.result()
            for future in futures
            if future.done() and not future.exception()
        ]

    def catch_up(self) -> None:
        """Give the feeds the nodes' present state, without waiting for a tick."""
        if self.is_active and not (self.is_closed or self.operations.is_blocked):
            replies = self._hosts.broadcast("flush")
            if pending := [reply for reply in replies if not reply.done()]:
                self._hosts.carrier.wait(pending, REPLY_TIMEOUT_S)
        self.frame_builder.catch_up()

    def close(self) -> None:
        """Close all feeds, because the cluster is closed."""
        self.is_closed = True
        self.operations.close()
        reason = "this cluster is closed: make a new one, and watch that"
        self.frame_builder.close(reason)

    def _on_close(self, token: object, feed: Feed) -> None:
        self.frame_builder.remove_feed(feed)
        self.leave(token)

    def _update_pace(self) -> None:
        if isinstance(carrier := self._hosts.carrier, VirtualCarrier):
            carrier.has_only_recorders = 0 < len(self._recorders) == len(self._watchers)

    def _sample_size(self) -> int:
        """Return the number of messages that each host samples per batch."""
        wanted = max(self._watchers.values(), default=0.0) * TICK_S
        return -(-int(wanted) // self._hosts.carrier.hosts)

    def _report_paused(self) -> None:
        """Report the last snapshot of each node whose process cannot reply."""
        for record in self._hosts.records:
            if record.paused_snapshot or not self._hosts.carrier.is_up(record.host):
                self.frame_builder.apply_update(
                    _update_from_snapshot(record, record.snapshot())
                )


def _update_from_snapshot(record: NodeRecord, snapshot: NodeSnapshot) -> Any:
    totals = (
        *sum_tallies(snapshot.counters.sent),
        *sum_tallies(snapshot.counters.received),
    )
    details = snapshot.details or {}
    maker = UpdateBuilder()
    held = details.get("role", "")
    role = held.name if isinstance(held, Enum) else str(held)
    has = DownloadProgress.of(details)
    if has is not None:
        maker.holdings[record.name] = has
    unlisted = len(as_others(snapshot.edges) or ())
    update = NodeUpdate(record.name, True, role, *totals, unlisted)
    maker.add(update, () if unlisted else snapshot.edges, ())
    return maker.build([], 0, [])


# Windows: all messages in a time interval, as observed at both ends.

DEFAULT_LIMIT = 10_000
"""Default maximum number of messages that a window records."""

OBSERVATIONS_PER_MESSAGE = 3
"""Observations budgeted per message: sent, received, and lost or duplicated."""


class MessageWindow:
    """Records messages inside its ``with`` block; made by `Cluster.messages`.

    Examples
    --------
    ::

        with cluster.messages() as window:
            cluster[3].get(key)
        window.flights

    A message still in flight when the block ends is recorded only as sent.
    """

    def __init__(
        self,
        watching: Watchers,
        on_wire: Any,
        limit: int,
        read_totals: Callable[[], Totals],
    ) -> None:
        self.limit = operator.index(limit)
        if self.limit < 0:
            reason = f"a window records 0 or more messages, not {limit}"
            raise ClusterError(reason)
        self._watching = watching
        self._on_wire = on_wire
        self._read_totals = read_totals
        self._totals: list[Totals] = []  # at the start and at the end
        self._observations: list[Observation] = []
        self._flights: list[MessageTransit] | None = None
        self._before = self._after = 0
        self._lock = threading.Lock()

    def __enter__(self) -> Self:
        watching = self._watching
        builder = self._watching.frame_builder
        if self.limit:  # counting alone needs no watcher, which would slow the run
            watching.join(self)
            builder.windows.append(self.add_observations)
            self._before = sum(watching.request_all("listen", self.limit))
        self._totals = [self._read_totals()]
        return self

    def __exit__(self, kind: Any, error: BaseException | None, trace: Any) -> None:
        watching = self._watching
        builder = self._watching.frame_builder
        can_ask = error is None or isinstance(error, Exception)
        if not self.limit:
            if can_ask:
                self._totals.append(self._read_totals())
                self._before, self._after = (totals[0] for totals in self._totals)
            return
        try:
            if can_ask:
                self._after = sum(watching.request_all("sent"))
                self._totals.append(self._read_totals())
                watching.request_all("flush")
        finally:
            builder.windows.remove(self.add_observations)
            if not builder.windows:
                watching.request_all("unlisten")
            watching.leave(self)

    def bytes_per_node_s(self, header_bytes: int | None = None) -> float:
        """Return the bytes sent inside the block, per live node and second.

        All messages count, whatever the `limit`, and so do those that were lost.

        Parameters
        ----------
        header_bytes : int, optional
            Added to each message's payload. Default: 28 for IPv4 and UDP, or 40 if the
            protocol uses only streams. Framing and acknowledgments are not counted.

        Raises
        ------
        ClusterError
            If the block has not ended, or no node was alive in it for any time.
        """
        if header_bytes is None:
            is_stream = getattr(self._on_wire, "carrier", "datagram") == "stream"
            header_bytes = TCP_HEADER_BYTES if is_stream else UDP_HEADER_BYTES
        if header_bytes < 0:
            reason = f"header_bytes is at least 0, not {header_bytes}"
            raise ClusterError(reason)
        if len(self._totals) < 2:
            reason = "the window has not ended: ask for its rate after the with block"
            raise ClusterError(reason)
        before, after = self._totals
        messages, payload_bytes, uptime_s = map(operator.sub, after, before)
        if uptime_s <= 0:
            reason = (
                "no time passed in the window with a node alive: call advance() in it"
            )
            raise ClusterError(reason)
        return float((payload_bytes + header_bytes * messages) / uptime_s)

    def add_observations(self, observations: list[Observation]) -> None:
        """Add the sends, receipts and losses that hosts saw, up to the limit."""
        with self._lock:
            capacity = OBSERVATIONS_PER_MESSAGE * self.limit - len(self._observations)
            self._observations += observations[: max(0, capacity)]
            self._flights = None

    @property
    def flights(self) -> list[MessageTransit]:
        """The first `limit` messages so far, in time order."""
        with self._lock:
            if self._flights is None:
                names = self._watching.frame_builder.names
                self._flights = pair(self._observations, names.of_address)[: self.limit]
            return list(self._flights)

    @property
    def codec(self) -> Codec:
        """The codec that decodes the messages."""
        codec: Codec = self._on_wire.codec
        return codec

    @property
    def let_go(self) -> int:
        """The number of messages sent inside the block but missing from `flights`."""
        sent = sum(flight.sent_s is not None for flight in self.flights)
        return max(0, self._after - self._before - sent)

    def to_pandas(self) -> pd.DataFrame:
        """Return one table row per message, with `took_ms` if both ends saw it."""
        from p2pkit.core.libraries import load

        rows: list[dict[str, Any]] = []
        for flight in self.flights:
            row = msgspec.structs.asdict(flight)
            if flight.sent_s is not None and flight.heard_s is not None:
                row["took_ms"] = 1000 * (flight.heard_s - flight.sent_s)
            rows.append({**row, "size_bytes": len(flight.data)})
        columns = [*MessageTransit.__struct_fields__, "took_ms", "size_bytes"]
        table: pd.DataFrame = load("pandas", "view").DataFrame(rows, columns=columns)
        return table

    def __len__(self) -> int:
        return len(self.flights)

    def __repr__(self) -> str:
        return f"<Window: {len(self.flights):,} messages, {self.let_go:,} discarded>"
