"""The network model: latency for each pair of nodes, and rates for each node."""

import math
from collections import deque
from collections.abc import Callable, Mapping
from numbers import Integral, Real
from typing import Any, NamedTuple

import msgspec

from p2pkit.core import Address, LocalProtocolError, brief, validate
from p2pkit.faults.link import MAX_LATENCY_S, Packet, Verdict

QUEUE_BYTES = 65_536
"""The backlog at a node's access link beyond which datagrams are dropped."""

DISCARDED = "queued at a dead node"
"""The reason under which a datagram counts as dropped by `ModelState.discard`."""

_EMPTY_CELLS = ("", "None", "nan", "<NA>")  # as text, since pandas' NA does not compare


class NetworkModel(msgspec.Struct, frozen=True, kw_only=True):
    """The network without faults: faults apply on top, and healing leaves it alone.

    Rows and list entries describe *sites*. Of n sites, node i is at site ``i % n``, so
    the model also covers nodes that are added later. Labels of pandas are matched.

    The latencies replace the default 10 ms of virtual time. A `Trial` adds its random
    delays to them, unless it has ``link=Link()``.

    With a limited rate, messages wait in a queue. A datagram is dropped if more than
    64 KiB are waiting ahead of it. Data on a stream is never dropped, so a protocol
    that keeps sending faster than the rate must slow itself down.

    A datagram that is lost still uses its sender's upload rate; retransmissions and
    duplicates use none. Faults apply when a message is sent, so what already waits in a
    queue crosses a later cut. A node's queues die with it, but after a graceful stop
    its upload finishes. On real sockets, download rates and the upload rates of streams
    need all nodes in one process, which is then the default.

    Parameters
    ----------
    latency_s : square matrix or callable, optional
        One-way latency in seconds, from the row's site to the column's; or a function
        that returns it for the indices of two nodes. An empty diagonal means 0.
    coordinates : sequence of points, optional
        Instead of `latency_s`: one-way latency is the Euclidean distance, in seconds.
    upload_bytes_per_s, download_bytes_per_s : float or sequence of float, optional
        The payload rate of each node's access link; ``math.inf`` is unlimited.

    Examples
    --------
    >>> NetworkModel(coordinates=[(0, 0), (0.03, 0.04)]).between_s(0, 3)
    0.05
    """

    latency_s: Any = None
    coordinates: Any = None
    upload_bytes_per_s: Any = None
    download_bytes_per_s: Any = None

    def __post_init__(self) -> None:
        # Plain tuples can be compared, sent to hosts and written as Python source.
        for name, value in _align(msgspec.structs.asdict(self)).items():
            if value is not None and not (name == "latency_s" and callable(value)):
                parse = _parse_rates if name.endswith("per_s") else _parse_rows
                msgspec.structs.force_setattr(self, name, parse(name, value))
        if self.latency_s is not None and self.coordinates is not None:
            reason = "latency_s and coordinates both set the latency: give one"
            raise LocalProtocolError(reason)
        if points := self.coordinates:
            axes = list(zip(*points, strict=True))
            span_s = math.dist([*map(min, axes)], [*map(max, axes)])
            _require_latency("the extent of the coordinates", span_s)
        elif isinstance(rows := self.latency_s, tuple):
            if len(rows) != len(rows[0]):
                reason = f"latency_s must be square, not {len(rows)} by {len(rows[0])}"
                raise LocalProtocolError(reason)
            for number, row in enumerate(rows):
                for value in min(row), max(row):
                    _require_latency(f"an entry in row {number} of latency_s", value)

    def between_s(self, source: int, target: int) -> float:
        """Return the one-way latency between two nodes, given by index, in seconds."""
        if points := self.coordinates:
            return math.dist(points[source % len(points)], points[target % len(points)])
        rows = self.latency_s
        if callable(rows):
            what = f"latency_s({source}, {target})"
            return _require_latency(what, rows(source, target))
        return float(rows[source % len(rows)][target % len(rows)]) if rows else 0.0

    def __deepcopy__(self, memo: dict[int, Any]) -> NetworkModel:
        return self


def _require_latency(what: str, value: Any) -> float:
    if not (isinstance(value, Real) and 0.0 <= float(value) <= MAX_LATENCY_S):
        reason = (
            f"{what} is {brief(value)}: give one-way latencies in seconds, from 0 to "
            f"{MAX_LATENCY_S:g}"
        )
        raise LocalProtocolError(reason)
    return float(value)


def _align(fields: dict[str, Any]) -> dict[str, Any]:
    """Put the labeled axes of pandas objects in one order, that of the first."""
    sites: list[Any] = []
    for name, value in fields.items():
        axes = getattr(value, "axes", ())[: 2 if name == "latency_s" else 1]
        for axis, labels in enumerate(map(list, axes)):
            if labels == list(range(len(labels))):
                continue
            sites = sites or labels
            # Other integers could be node indices, or left over from a filter.
            if isinstance(labels[0], Integral) or {*labels} != {*sites}:
                reason = (
                    f"{name} has the labels {brief(labels)}: use the same site names "
                    "everywhere, or 0, 1, ... in order, or to_numpy() to go by position"
                )
                raise LocalProtocolError(reason)
            fields[name] = fields[name].reindex(sites, axis=axis)
    return fields


def _as_tuple(values: Any) -> tuple[Any, ...]:
    """Return the items of a sequence, array or DataFrame; none for anything else."""
    values = values.to_numpy() if hasattr(values, "to_numpy") else values
    if isinstance(values, Mapping | set | frozenset | str | bytes):
        return ()
    try:
        return tuple(values)
    except TypeError:
        return ()


def _fill_diagonal(row: tuple[Any, ...], number: int) -> tuple[Any, ...]:
    """Return a row of latencies with 0 for its own site, if that cell is empty."""
    if number < len(row) and str(row[number]) in _EMPTY_CELLS:
        return (*row[:number], 0.0, *row[number + 1 :])
    return row


def _parse_rows(name: str, value: Any) -> tuple[tuple[float, ...], ...]:
    rows = [_as_tuple(row) for row in _as_tuple(value)] or [()]
    if name == "latency_s":
        rows = [_fill_diagonal(row, number) for number, row in enumerate(rows)]
    for number, row in enumerate(rows):
        is_numeric = all(issubclass(kind, Real) for kind in set(map(type, row)))
        is_finite = is_numeric and all(map(math.isfinite, row))
        if not (row and is_finite and len(row) == len(rows[0])):
            reason = (
                f"{name} needs equally long rows of finite numbers, as in "
                f"[[0, 0.08], [0.08, 0]], but row {number} is {brief(row or value)}"
            )
            raise LocalProtocolError(reason)
    return tuple(tuple(map(float, row)) for row in rows)


def _parse_rates(name: str, value: Any) -> tuple[float, ...]:
    rates = _as_tuple(value) or (value,)
    for rate in rates:
        wanted = f"{name} is a number above 0, or a list of them"
        validate(isinstance(rate, Real) and float(rate) > 0, wanted, rate)
    return tuple(map(float, rates))


class AccessLinks:
    """One direction of every node's access link, as the intervals when it is busy.

    A packet reserves its time when it is sent. One from nearby may arrive before
    another that was sent earlier, so it uses the gaps between reservations. `end` is
    the field of a packet that names the link: a new address has a new link.
    """

    def __init__(self, rates: tuple[float, ...] | None, end: str = "source") -> None:
        self._rates = rates or (math.inf,)
        self._end = end
        self._busy: dict[Address, list[tuple[float, float]]] = {}

    def reserve(self, node: int, packet: Packet, after_s: float) -> float | None:
        """Return the time that a packet takes here, if it arrives `after_s` from now.

        Returns None for a datagram that finds the queue full.
        """
        rate = self._rates[node % len(self._rates)]
        if rate == math.inf or not packet.size:
            return 0.0
        start_s = arrives_s = packet.at_s + after_s
        end_s = arrives_s + packet.size / rate
        waited_s = 0.0
        address = getattr(packet, self._end)
        earlier = []
        later = []
        for from_s, to_s in self._busy.get(address, ()):
            if from_s > end_s:
                later.append((from_s, to_s))
            elif to_s >= arrives_s:  # wait for this interval, and merge with it
                overlap_s = to_s - max(from_s, arrives_s)
                start_s, end_s = min(start_s, from_s), end_s + overlap_s
                waited_s += overlap_s
            elif to_s > packet.at_s:
                earlier.append((from_s, to_s))
        if waited_s * rate > QUEUE_BYTES and not packet.stream:
            return None
        self._busy[address] = [*earlier, (start_s, end_s), *later]
        return end_s - arrives_s

    def release(self, node: int, packet: Packet, end_s: float) -> None:
        """Free the time of a packet whose reservation ends at `end_s`."""
        start_s = end_s - packet.size / self._rates[node % len(self._rates)]
        busy = self._busy.get(getattr(packet, self._end), [])
        parts = [((a, min(b, start_s)), (max(a, end_s), b)) for a, b in busy]
        busy[:] = [(a, b) for pair in parts for a, b in pair if b - a > 1e-9]


class Transfer(NamedTuple):
    """A packet: when it has left its sender, reaches the download queue, and leaves."""

    packet: Packet
    uploaded_s: float
    queued_s: float
    downloaded_s: float
    on_discard: list[Callable[[], None]]


class ModelState:
    """A model in use: the index of the node at each address, and the nodes' queues."""

    def __init__(self, model: NetworkModel) -> None:
        self.model = model
        self.indices: dict[Address, int] = {}
        self._uploads = AccessLinks(model.upload_bytes_per_s)
        self._downloads = AccessLinks(model.download_bytes_per_s, "to")
        self._transfers: deque[Transfer] = deque()
        self.on_discard: list[Callable[[], None]] = []  # of the latest packet

    def delay(self, packet: Packet, verdict: Verdict) -> Verdict:
        """Add the model's delays to a verdict; a lost datagram is uploaded too."""
        if packet.stream and not verdict.deliveries:
            return verdict  # a stalled stream holds its data back
        source = self.indices.get(packet.source)
        to = self.indices.get(packet.to)
        up_s = 0.0 if source is None else self._uploads.reserve(source, packet, 0.0)
        if up_s is None:
            return Verdict((), "upload queue full")
        more_s = up_s
        down_s = 0.0
        now_s = packet.at_s
        if to is not None and verdict.deliveries:
            more_s += 0.0 if source is None else self.model.between_s(source, to)
            wait_s = self._downloads.reserve(to, packet, more_s + verdict.deliveries[0])
            if wait_s is None:
                verdict = Verdict((), "download queue full")
            down_s = wait_s or 0.0
        self.on_discard = []
        if up_s or down_s:
            while self._transfers and self._transfers[0].downloaded_s <= now_s:
                self._transfers.popleft()
            queued_s = now_s + more_s + sum(verdict.deliveries[:1])
            times_s = now_s + up_s, queued_s, queued_s + down_s
            self._transfers.append(Transfer(packet, *times_s, self.on_discard))
        return verdict._delayed(more_s + down_s)

    def discard(self, address: Address, now_s: float, *, abrupt: bool) -> None:
        """Drop what waits for a dead node, and if `abrupt`, what it has yet to send."""
        kept = deque[Transfer]()
        indices = self.indices
        for transfer in reversed(self._transfers):
            packet = transfer.packet
            is_unsent = (
                abrupt and packet.source == address and now_s < transfer.uploaded_s
            )
            is_unread = packet.to == address and now_s < transfer.downloaded_s
            is_queued = packet.stream or transfer.queued_s <= now_s
            if not (is_unsent or (is_unread and is_queued)):
                kept.appendleft(transfer)
                continue
            if now_s < transfer.uploaded_s and packet.source in indices:
                self._uploads.release(
                    indices[packet.source], packet, transfer.uploaded_s
                )
            if transfer.queued_s < transfer.downloaded_s:
                self._downloads.release(
                    indices[packet.to], packet, transfer.downloaded_s
                )
            for call in transfer.on_discard:
                call()
        self._transfers = kept
