"""Packet accounting for a capture: kernel, file and node counters compared.

A capture that lost packets looks like any other. So each one is checked against two
independent counts: the kernel's and the nodes'. All are read while the nodes are
paused, so they match exactly.
"""

from collections.abc import Mapping

import msgspec

from p2pkit.core.value_text import counted
from p2pkit.net.node import WireCount
from p2pkit.observe.capture.recording import Report

_NO_COUNTS = "no node was asked what it sent and received"


class Balance(msgspec.Struct, frozen=True, kw_only=True):
    """The packet counts of one capture, from the kernel, the file and the nodes."""

    # Packets that reached the capture, those dropped because its buffer was full, and
    # how often it was full
    seen: int = 0
    dropped: int = 0
    freezes: int = 0
    # Packets captured but not saved, due to a full disk or the size limit
    unsaved: int = 0
    kept: int = 0  # packets in the file
    trouble: str = ""  # error message; empty if the capture had no problem
    # Datagrams and payload bytes that the reachable nodes passed to the kernel
    sent: int = 0
    sent_bytes: int = 0
    from_nodes: int = 0  # datagrams in the file sent from their addresses
    # Datagrams to nodes: received; dropped by a full socket buffer; net growth of the
    # socket queue during the capture. Counts only nodes that ran throughout, or that
    # joined and stayed
    received: int = 0
    socket_drops: int = 0
    in_flight: int = 0
    to_nodes: int = 0  # datagrams in the file sent to their addresses
    to_absent: int = 0  # datagrams in the file to all other nodes
    # Stream bytes that nodes sent and received
    stream_sent: int = 0
    stream_received: int = 0
    # Bytes of the same streams in the file, not counting retransmissions
    stream_from_nodes: int = 0
    stream_to_nodes: int = 0
    broken: int = 0  # aborted streams, whose in-flight bytes are unknown
    # Number of nodes that reported their counters; 0 in a capture without a cluster
    asked: int = 0
    # Nodes that did not report: their process crashed, or was paused or busy
    unasked: list[str] = []

    @property
    def lost(self) -> int:
        """Number of packets that reached the capture but are not in its file."""
        return self.dropped + self.unsaved

    @property
    def missing(self) -> int:
        """Datagrams that nodes sent and that are not in the file.

        Negative if packets carry the source address of a node that did not send them.
        """
        return self.sent - self.from_nodes

    @property
    def unheard(self) -> int:
        """Datagrams to nodes that are in the file but otherwise unaccounted for.

        Negative if nodes received datagrams that are not in the file.
        """
        return self.to_nodes - self.received - self.socket_drops - self.in_flight

    @property
    def closes(self) -> bool:
        """Whether every packet is accounted for, as either saved or lost.

        Based on the nodes that reported their counters; False if none did.
        """
        streams_match = (
            self.stream_sent == self.stream_from_nodes
            and self.stream_received == self.stream_to_nodes
        )
        return (
            self.asked > 0
            and self.seen == self.kept + self.lost
            and 0 <= self.missing <= self.lost
            and -self.lost <= self.unheard <= 0
            and (self.lost > 0 or self.broken > 0 or streams_match)
        )

    @property
    def _went_well(self) -> bool:
        """Whether nothing was lost, and only forged datagrams disturb the counts."""
        if self.lost or self.trouble or self.unasked:
            return False
        if not self.asked:
            return self.seen == self.kept
        genuine = min(self.from_nodes, self.sent)
        return msgspec.structs.replace(self, from_nodes=genuine).closes

    def __str__(self) -> str:
        return self._summary() if self._went_well else self._all_counts()

    def _summary(self) -> str:
        parts = [f"captured {counted(self.kept, 'packet')}, and lost none"]
        for count, unit, template in (
            (self.sent, "datagram", "nodes sent {}"),
            (self.stream_sent, "byte", "nodes sent {} on streams"),
            (-self.missing, "datagram", "{} had a forged source"),
            (self.socket_drops, "datagram", "the nodes' sockets dropped {}"),
            (self.to_absent, "datagram", "{} went to absent nodes"),
            (self.broken, "stream", "{} broke off"),
        ):
            if count:
                parts.append(template.format(counted(count, unit)))
        if not self.asked:
            parts.append(_NO_COUNTS)
        return "; ".join(parts)

    def _all_counts(self) -> str:
        parts = [
            f"seen {self.seen:,}, dropped {self.dropped:,}, freezes {self.freezes:,}, "
            f"kept {self.kept:,}"
        ]
        if self.unsaved:
            parts[0] += f", not kept {self.unsaved:,}"
        if self.sent or self.from_nodes or self.to_nodes or self.received:
            absent = f", {self.to_absent:,} to absent nodes" if self.to_absent else ""
            parts += [
                f"nodes sent {self.sent:,}, received {self.received:,}, socket drops "
                f"{self.socket_drops:,}, waiting {self.in_flight:,}{absent}",
                f"sent - kept = {self.missing:,}, kept - received - drops - waiting = "
                f"{self.unheard:,}",
            ]
        if self.stream_sent or self.stream_from_nodes or self.stream_received:
            broken = f", {self.broken} broken off" if self.broken else ""
            parts.append(
                f"streams: {self.stream_sent:,} bytes sent, {self.stream_from_nodes:,} "
                f"kept; {self.stream_received:,} received, {self.stream_to_nodes:,} "
                f"kept{broken}"
            )
        if self.unasked:
            names = ", ".join(self.unasked[:3]) + ", ..." * (len(self.unasked) > 3)
            parts.append(f"not asked: {names}")
        if not self.asked:
            parts.append(_NO_COUNTS)
        if self.trouble:
            parts.append(self.trouble)
        return "; ".join(parts)


def compute_balance(
    report: Report,
    before: Mapping[str, WireCount],
    after: Mapping[str, WireCount],
    names: set[str],
) -> Balance:
    """Compute the balance of a capture.

    `report`: the capture's outcome and file contents. `before`, `after`: the counters
    of reachable nodes at its start and end, by name. `names`: all node names; empty if
    unknown.
    """
    census = report.census
    asked = [name for name in after if name in before]
    deltas = {name: after[name] - before[name] for name in asked}
    steady = [name for name in asked if _was_always_up(before[name], after[name])]
    absent = names.difference(steady)
    return Balance(
        seen=report.seen,
        dropped=report.dropped,
        freezes=report.freezes,
        unsaved=report.unsaved,
        trouble=report.trouble,
        kept=census.packets,
        sent=sum(delta.sent for delta in deltas.values()),
        sent_bytes=sum(delta.sent_bytes for delta in deltas.values()),
        from_nodes=sum(census.sent.get(name, 0) for name in asked),
        received=sum(deltas[name].received for name in steady),
        socket_drops=sum(deltas[name].socket_drops for name in steady),
        in_flight=sum(deltas[name].waiting for name in steady),
        to_nodes=sum(census.received.get(name, 0) for name in steady),
        to_absent=sum(census.received.get(name, 0) for name in absent),
        stream_sent=sum(delta.stream_sent for delta in deltas.values()),
        stream_from_nodes=sum(census.stream_sent.get(name, 0) for name in asked),
        stream_received=sum(delta.stream_received for delta in deltas.values()),
        stream_to_nodes=sum(census.stream_received.get(name, 0) for name in asked),
        broken=sum(delta.broken for delta in deltas.values()),
        asked=len(asked),
        unasked=sorted(names.difference(asked)),
    )


def _was_always_up(before: WireCount, after: WireCount) -> bool:
    """Return whether a node was up whenever a peer could have sent to it."""
    has_joined = before.lives == 0 and after.lives == 1  # no peer knew it before
    stayed = before.is_there and before.lives == after.lives
    return after.is_there and (has_joined or stayed)
