"""Measures what calls cost: waits for all that they cause, and gives each a row.

The messages and their parts are those of each call's summary. On sockets, the bytes are
those of a capture, in which ``cost_packets.py`` finds these messages.
"""

import logging
import os
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING, Any

from p2pkit.calls.accounts import account_of, copies_on_wire, total_of
from p2pkit.calls.attack import Attack, attack_of
from p2pkit.calls.call_log import CallLog
from p2pkit.calls.cost_notes import Caveats, not_awaited
from p2pkit.calls.cost_packets import Selection
from p2pkit.calls.measured_calls import MeasuredCall, summarize_calls, wait_for_calls
from p2pkit.calls.summary import Account, CallMessage
from p2pkit.calls.summary_text import gap_notes
from p2pkit.cluster.options import is_in_sweep, require_seconds
from p2pkit.cluster.packets.capture import empty_packets
from p2pkit.core import CaptureError, ClusterError, validate
from p2pkit.core.driver import infrequent_gc
from p2pkit.core.libraries import load
from p2pkit.core.value_text import counted
from p2pkit.observe.capture.packets import Packets, reserved
from p2pkit.observe.guests import refuse_guest

if TYPE_CHECKING:
    import pandas as pd

    from p2pkit.cluster.cluster import Cluster

_DELAYED_ACK_S = 0.25
"""Seconds to wait for TCP's last acknowledgments; Linux delays one by up to 0.2 s."""

_MAX_TRANSIT_S = 1.0
"""A longer time in transit is taken for a queue or a pause, and not for latency."""

_LOAD = (
    "sent_messages",
    "received_messages",
    "for_others",
    "sent_bytes",
    "received_bytes",
)

_NO_PACKETS = (
    "virtual time has no packets: read cost.calls() or cost.parts, or make the cluster "
    'with carrier="real"'
)

_ESTIMATE = (
    "This is an estimate: virtual time has no TCP segments, so it counts those of each "
    "message, without handshakes and acknowledgments."
)


class Cost:
    """The result of `measure_cost`, which is filled in when its block ends.

    Attributes
    ----------
    parts : dict
        The bytes on the wire: ``useful``, ``protocol overhead``, ``waste``,
        ``unclassified`` and ``headers``.
    is_lower_bound : bool
        Whether the calls may have caused more.
    notes : list of str
        In which ways the count may be inexact.
    attack : Attack or None
        If the block injected packets: their ``sent_bytes``, the ``reflected_bytes``
        that reached the claimed addresses, and their ratio, the ``amplification``.
    """

    def __init__(self, packets: Packets | None) -> None:
        self._packets = packets
        self._total = Account()
        self._rows: list[dict[str, Any]] = []
        self._nodes: list[str] = []
        self._messages: list[list[CallMessage]] = []  # those billed to each row
        self._captured_bytes: dict[str, Counter[str]] = {}  # by column, then by node
        self.parts: dict[str, int] = {}
        self.is_lower_bound = False
        self.notes: list[str] = []
        self.attack: Attack | None = None

    @property
    def packets(self) -> Packets:
        """The packets that the calls caused; raises `ClusterError` in virtual time."""
        if self._packets is None:
            raise ClusterError(_NO_PACKETS)
        return self._packets

    @property
    def wire_bytes(self) -> int:
        """The size of all its packets."""
        self._require_measured()
        return sum(self.parts.values())

    def calls(self) -> "pd.DataFrame":
        """Return a table with one row for each call, in the order in which they began.

        Returns
        -------
        pandas.DataFrame
            The call: `node`, `method`, `ok`, `result`, `found`. Its times: `took_s`,
            `result_s`, `spread_s`. Its messages: `reached`, `hops`, `result_hops`,
            `messages`, `lost`, `peak_messages`. Its bytes: `sent_bytes`,
            `wire_bytes`, each of `parts`, `is_lower_bound` and `is_estimate`.
        """
        self._require_measured()
        pandas = load("pandas", "view")
        table: pd.DataFrame = pandas.DataFrame(self._rows)
        # As objects, or a key of 160 bits beside a None would be rounded to a float.
        results = [row["result"] for row in self._rows]
        table["result"] = pandas.Series(results, dtype=object)
        may_be_missing = "took_s", "result_s", "spread_s", "result_hops"
        return table.astype(dict.fromkeys(may_be_missing, float))

    def per_node(self) -> "pd.DataFrame":
        """Return a table of the block's load, with one row for each node.

        A sender that is no node, such as an attacker, gets a row after theirs.

        Returns
        -------
        pandas.DataFrame
            `node`, `sent_messages`, `received_messages`, `sent_bytes`,
            `received_bytes` and `for_others`: how many of the received messages
            belong to calls of other nodes.
        """
        self._require_measured()
        counts = defaultdict[str, Counter[str]](Counter)
        for row, messages in zip(self._rows, self._messages, strict=True):
            for message in messages:
                counts["sent_messages"][message.source] += 1
                counts["sent_bytes"][message.source] += message.wire_bytes
                copies = message.arrived_bytes // message.wire_bytes
                counts["received_messages"][message.target] += copies
                counts["received_bytes"][message.target] += message.arrived_bytes
                if message.target != row["node"]:
                    counts["for_others"][message.target] += copies
        counts.update(self._captured_bytes)
        nodes = list(dict.fromkeys([*self._nodes, *counts["sent_bytes"]]))
        columns = {name: [counts[name][node] for node in nodes] for name in _LOAD}
        table: pd.DataFrame = load("pandas", "view").DataFrame(
            {"node": nodes} | columns
        )
        return table

    def _require_measured(self) -> None:
        if not self.parts:
            reason = "the cost is not known until its block has ended without an error"
            raise CaptureError(reason)

    def __repr__(self) -> str:
        if not self.parts:
            return "<Cost: not measured yet>"
        bound = "about " if self._total.is_estimate else ""
        bound = "at least " if self.is_lower_bound else bound
        packets = counted(self._total.packets, "packet")
        total = f"{bound}{self.wire_bytes:,} bytes in {packets}"
        parts = ", ".join(
            f"{name} {size:,}" for name, size in self.parts.items() if size
        )
        line = (
            f"The calls cost {total}: {parts}." if parts else f"The calls cost {total}."
        )
        attack = [self.attack.sentence] if self.attack else []
        return "\n".join([*attack, line, *self.notes])


@contextmanager
def measure_cost(
    cluster: "Cluster",
    path: str | os.PathLike[str] | None = None,
    source: str = "auto",
    *,
    timeout_s: float = 60.0,
    overwrite: bool = False,
) -> Iterator[Cost]:
    """Measure the messages, hops and bytes that the calls in a ``with`` block cause.

    The block ends when their activity has ended, which may be long after they have
    returned. It yields a `Cost`, whose `Cost.calls` has a row for each call.
    `Cluster.forge` and `Cluster.send_packet` count as calls.

    Parameters
    ----------
    cluster : Cluster
        A cluster on sockets or in virtual time; it need not be watched.
    path, source, overwrite
        As for `Cluster.capture`.
    timeout_s : float
        The longest wait for the activity to end. Activity beyond that gives a warning
        and a lower bound.

    Raises
    ------
    ClusterError
        If there is a `path` in virtual time, which has no packets.
    CaptureError
        As `Cluster.capture` does; also if blocks are nested, or make no call.
    """
    refuse_guest(cluster, TypeError)
    validate(hasattr(type(cluster), "capture"), "give a Cluster", cluster, TypeError)
    timeout_s = require_seconds("timeout_s", timeout_s)
    run = cluster.run
    operations = run.watching.operations
    capture = None
    if not run.is_virtual:
        capture = cluster.capture(source=source)
        capture._is_quiet = True
    elif path is not None:
        reason = f"cannot save {os.fspath(path)}, since {_NO_PACKETS}"
        raise ClusterError(reason)
    cost = Cost(empty_packets(path) if capture else None)
    with ExitStack() as finishing:
        if capture:
            finishing.enter_context(reserved(cost.packets, overwrite=overwrite))
        with ExitStack() as measuring:
            feeds = run.frame_builder.feeds
            begun = measuring.enter_context(operations.measure(feeds))
            if capture:
                measuring.enter_context(capture)
            yield cost
            if not begun:
                reason = (
                    "no call to measure: call a node of this cluster in the block, or "
                    "use cluster.capture() for all traffic"
                )
                raise CaptureError(reason)
            begun = list(begun)  # without what a view begins during the wait
            finishing.enter_context(infrequent_gc())
            ending = wait_for_calls(cluster, begun, timeout_s)
            shown = operations.latest()
            if capture and capture._source.name != "tap" and not ending.is_timed_out:
                _wait_for_tcp(cluster, ending.call_logs)
        calls = summarize_calls(run, begun, ending.call_logs)
        selection = Selection(run, capture.packets, calls) if capture else None
    caveats = Caveats(ending, calls, timeout_s, operations.unmeasured)
    if selection:
        accounts = _captured(cost, selection, caveats)
        for number, call in enumerate(calls):
            is_whole = call.call_log.is_complete and number not in caveats.lower_bounds
            if call.operation is shown and is_whole:  # for its picture
                shown.captured = len(call.billed), accounts[number]
    else:
        accounts = [_computed(cluster, call) for call in calls]
    cost._nodes = [record.name for record in run.records]
    _fill_in(cost, calls, accounts, caveats)
    cost.notes += not_awaited(ending.call_logs, cluster.now())
    cost.notes += gap_notes((), ending.log.class_error)
    cost.notes += _remarks(cost._total, calls, selection)
    if cost.is_lower_bound:
        logging.getLogger("p2pkit").warning("%s", cost)
    elif not is_in_sweep.get():
        print(cost)  # noqa: T201


def _captured(cost: Cost, selection: Selection, caveats: Caveats) -> list[Account]:
    """Return each call's bytes in the capture, and keep its packets and its gaps."""
    selection.save(cost.packets)
    accounts = selection.accounts()
    cost._captured_bytes["sent_bytes"] = selection.sent_bytes
    cost._captured_bytes["received_bytes"] = selection.received_bytes
    for note, numbers in selection.gaps():
        caveats.add(note, numbers)
    return accounts


def _computed(cluster: Cluster, call: MeasuredCall) -> Account:
    if call.shares_messages:
        return account_of(cluster.run, call.billed)
    return call.summary.cost


def _fill_in(
    cost: Cost, calls: list[MeasuredCall], accounts: list[Account], caveats: Caveats
) -> None:
    cost._total = total_of(accounts)
    cost.parts = cost._total.parts
    cost.attack = attack_of(call.summary for call in calls)
    cost.is_lower_bound = caveats.is_lower_bound
    cost.notes = caveats.notes
    for number, (call, account) in enumerate(zip(calls, accounts, strict=True)):
        is_lower_bound = number in caveats.lower_bounds or call.shares_messages
        cost._rows.append(_row(call, account, is_lower_bound=is_lower_bound))
        cost._messages.append(list(call.billed.values()))


def _row(call: MeasuredCall, account: Account, is_lower_bound: bool) -> dict[str, Any]:
    operation = call.operation
    summary = call.summary
    ended_s = operation.ended_s
    return {
        "node": summary.origin,
        "method": summary.title,
        "ok": ended_s is not None and not operation.error,
        "result": operation.result,
        "found": call.has_result,
        "took_s": None if ended_s is None else ended_s - operation.began_s,
        "result_s": call.result_s,
        "spread_s": call.spread_s,
        "reached": summary.reached,
        "hops": summary.hops,
        "result_hops": summary.result_hops,
        "messages": len(summary.messages),
        "lost": sum(message.role == "lost" for message in summary.messages),
        "peak_messages": call.peak_messages,
        "sent_bytes": account.sent_bytes,
        "wire_bytes": account.wire_bytes,
        **account.parts,
        "is_lower_bound": is_lower_bound,
        "is_estimate": account.is_estimate,
    }


def _remarks(
    total: Account, calls: list[MeasuredCall], selection: Selection | None
) -> Iterator[str]:
    """Yield what was left out on purpose, and what the bytes include."""
    if selection:
        dropped = selection.dropped
    else:
        billed = (message for call in calls for message in call.billed)
        dropped = Counter(map(copies_on_wire, billed))[0]
    if dropped:
        yield f"Not counted: {counted(dropped, 'message')} dropped before the wire."
    if selection:
        yield from selection.remarks()
    if total.is_estimate:
        yield _ESTIMATE


def _wait_for_tcp(cluster: Cluster, call_logs: list[CallLog]) -> None:
    """Wait for TCP's last acknowledgments, if the calls have used a stream."""
    messages = (message for call_log in call_logs for message in call_log.parents)
    streamed = [message for message in messages if message.sent.is_stream]
    if not streamed and not any(call_log.stream_acts for call_log in call_logs):
        return
    # The log records only a fixed latency. Any other shows in the time in transit.
    fixed_s = max((sent.due_s - sent.sent.at_s for sent in streamed), default=0.0)
    transits_s = [m.arrived_s - m.sent.at_s for m in streamed if m.receipts]
    transit_s = min(max(transits_s, default=0.0), _MAX_TRANSIT_S)
    # `Cluster.advance` would raise for a later fault, and the cost would be lost.
    cluster.run.carrier.advance(_DELAYED_ACK_S + max(fixed_s, transit_s))
