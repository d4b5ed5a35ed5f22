"""The data behind the plots: series over time and over nodes, without drawing."""

from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from itertools import accumulate, pairwise
from typing import Any, NamedTuple

from p2pkit.core import Counters, LocalProtocolError, Record
from p2pkit.core.trace import Trace
from p2pkit.observe.frames import Film, MessageTransit
from p2pkit.observe.guests import refuse_guest
from p2pkit.observe.paths import news_of
from p2pkit.view.model.layout import overlay_of
from p2pkit.view.model.picture import MEASURES, measure_nodes

DEFAULT_BINS = 50
"""Default number of time bins in a curve."""

ALL_TYPES_LABEL = "all messages"
"""The curve's name if the source does not distinguish message types."""


class Rates(NamedTuple):
    """Rates over time.

    `edges_s` are the bin edges, in seconds of the run. `by_kind` has each kind's rate
    per second in each bin, the largest kind first.
    """

    edges_s: list[float]
    by_kind: dict[str, list[float]]


def rates(source: Any, what: str = "messages", step_s: float | None = None) -> Rates:
    """Return the sending rate per second, by message type.

    Parameters
    ----------
    source : window, list of MessageTransit, Film, or list of (float, Counters)
        A window or its flights count each message when it was first seen. Sampled
        counters give one bin per interval. A film combines all message types.
    what : {"messages", "bytes"}
        Whether to count messages or payload bytes.
    step_s : float, optional
        The bin width, by default 1/50 of the duration. Ignored for counters.

    Raises
    ------
    LocalProtocolError
        If `source` or `what` is none of these.
    """
    if what not in ("messages", "bytes"):
        reason = f"rates are of messages or bytes, not of {what!r}"
        raise LocalProtocolError(reason)
    flights = getattr(source, "flights", source)
    if isinstance(flights, Film):
        return _sample_rates(_film_samples(flights, what))
    if not isinstance(flights, (list, tuple)):
        refuse_guest(source)
        reason = (
            f"no rates in a {type(source).__name__}: give a window of messages, a "
            "film, or a list of (seconds, counters)"
        )
        raise LocalProtocolError(reason)
    if flights and isinstance(flights[0], tuple):
        return _sample_rates(
            [(at_s, _totals(counters, what)) for at_s, counters in flights]
        )
    return _message_rates(flights, what, step_s)


def _message_rates(
    flights: Sequence[MessageTransit], what: str, step_s: float | None
) -> Rates:
    if not flights:
        return Rates([], {})
    times = [flight.at_s for flight in flights]
    first_s = min(times)
    wide_s = (max(times) - min(times)) or 1e-3
    step_s = step_s or wide_s / DEFAULT_BINS
    steps = int(wide_s / step_s) + 1
    sums: dict[str, list[float]] = {}
    for flight in flights:
        row = sums.setdefault(flight.kind or "not decoded", [0.0] * steps)
        amount = 1 if what == "messages" else len(flight.data)
        row[min(int((flight.at_s - first_s) / step_s), steps - 1)] += amount / step_s
    edges_s = [first_s + i * step_s for i in range(steps + 1)]
    return Rates(edges_s, _largest_first(sums))


def _sample_rates(samples: Sequence[tuple[float, Mapping[str, float]]]) -> Rates:
    kinds = dict.fromkeys(kind for _, totals in samples for kind in totals)
    rows: dict[str, list[float]] = {kind: [] for kind in kinds}
    edges_s = [at_s for at_s, _ in samples]
    for (begin_s, before), (end_s, after) in pairwise(samples):
        if end_s <= begin_s:
            reason = f"samples are in order of time, but {end_s} s follows {begin_s} s"
            raise LocalProtocolError(reason)
        for kind, row in rows.items():
            more = after.get(kind, 0.0) - before.get(kind, 0.0)
            # A node that restarts counts from zero again.
            row.append(max(more, 0.0) / (end_s - begin_s))
    return Rates(edges_s, _largest_first(rows))


def _totals(counters: Counters, what: str) -> dict[str, float]:
    field = "messages" if what == "messages" else "payload_bytes"
    return {kind: float(getattr(tally, field)) for kind, tally in counters.sent.items()}


def _film_samples(film: Film, what: str) -> list[tuple[float, dict[str, float]]]:
    first_s, last_s = film.span()
    quantity = "sent" if what == "messages" else "sent_bytes"
    first = film.scene(first_s).nodes
    nodes = {name: node.quantities.get(quantity, 0.0) for name, node in first.items()}
    samples = [(first_s, {ALL_TYPES_LABEL: sum(nodes.values())})]
    least_s = (last_s - first_s) / DEFAULT_BINS
    for frame in film.between(first_s, last_s):
        for node in frame.nodes:
            nodes[node.name] = node.quantities.get(quantity, 0.0)
        if frame.at_s - samples[-1][0] >= least_s and frame.at_s > samples[-1][0]:
            samples.append((frame.at_s, {ALL_TYPES_LABEL: sum(nodes.values())}))
    return samples


def _largest_first(rows: dict[str, list[float]]) -> dict[str, list[float]]:
    return dict(sorted(rows.items(), key=lambda row: (-sum(row[1]), row[0])))


def coverage(trace: Iterable[Record], news: Any) -> list[tuple[float, int]]:
    """Return how many nodes have received a message over time, as a step function.

    Parameters
    ----------
    trace : iterable of Record
        The events.
    news : Record or id
        An event with a sender, or the message's id; see `observe.paths.hops_of`.

    Returns
    -------
    list of (float, int)
        Times in seconds of the run, in order, each with the number of nodes reached.
        The origin is counted from the first event on.
    """
    records = trace if isinstance(trace, Trace) else list(trace)
    receipts = news_of(news, records)
    firsts = {receipt.node: receipt for receipt in reversed(receipts)}.values()
    received_s = sorted(first.at_s for first in firsts if first.sender is not None)
    times = sorted({receipts[0].at_s, *received_s})
    return [(at_s, 1 + bisect_right(received_s, at_s)) for at_s in times]


def degrees(overlay: Any) -> dict[int, int]:
    """Return the degree distribution, treating links as undirected."""
    links = overlay_of(overlay).to_undirected(as_view=True)
    members = [name for name in links if links.nodes[name].get("state") != "foreign"]
    return dict(sorted(Counter(links.degree[name] for name in members).items()))


def loads(overlay: Any, by: str = "load") -> dict[str, float]:
    """Return each node's load or degree, the largest first.

    Parameters
    ----------
    overlay : Cluster, Snapshot or Scene
        The nodes to measure.
    by : str
        ``load``, ``traffic``, ``degree`` or ``in-degree``.
    """
    values, _ = measure_nodes(overlay_of(overlay), by)
    return dict(
        sorted(values.items(), key=lambda node_load: (-node_load[1], node_load[0]))
    )


def said_of(by: str) -> str:
    """Return the axis label of a measure."""
    return MEASURES[by][0] if by in MEASURES else by


def lorenz(values: Iterable[float]) -> list[tuple[float, float]]:
    """Return the Lorenz curve: the share of the total held by the lowest values.

    Examples
    --------
    >>> lorenz([3, 1])
    [(0.0, 0.0), (0.5, 0.25), (1.0, 1.0)]
    """
    ordered = sorted(values)
    whole = sum(ordered)
    sums = [0.0, *accumulate(ordered)]
    count = max(len(ordered), 1)
    return [(i / count, part / whole if whole else 0.0) for i, part in enumerate(sums)]


def gini(values: Iterable[float]) -> float:
    """Return the Gini coefficient: 0 if all are equal, near 1 if one has everything.

    Examples
    --------
    >>> gini([1, 1]), gini([0, 0, 0, 1])
    (0.0, 0.75)
    """
    points = lorenz(values)
    below = sum((b[0] - a[0]) * (a[1] + b[1]) / 2 for a, b in pairwise(points))
    return 1 - 2 * below if points[-1][1] else 0.0
