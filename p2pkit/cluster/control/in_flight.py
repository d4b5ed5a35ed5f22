"""Messages in flight in virtual time: list them, and drop one."""

from contextlib import suppress
from typing import TYPE_CHECKING, Any, NamedTuple

from p2pkit.cluster.telemetry.causes import CauseLog
from p2pkit.core import ClusterError, P2PError
from p2pkit.faults.link import INITIAL_RTO_S
from p2pkit.sim.simulation import Entry, FramedBytes, StreamEnd

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun


class InFlightMessage(NamedTuple):
    """A message that has been sent and has not arrived."""

    source: str
    target: str
    data: bytes  # on a stream, with its framing
    arrives_s: float
    entry: Entry  # in the scheduler

    @property
    def stream(self) -> StreamEnd | None:
        """The receiving end of its stream; None for a datagram."""
        to = self.entry[2]
        return to if isinstance(to, StreamEnd) else None

    @property
    def payload(self) -> bytes:
        """The message without the framing of its stream."""
        if isinstance(self.data, FramedBytes):
            return self.data.payload
        end = self.stream
        if end is not None and end.framing is end.node.framing:  # a stateless framing
            with suppress(P2PError):  # then shown as bytes that do not decode
                return bytes([*end.framing.split(bytearray(self.data)), self.data][0])
        return self.data


def in_flight(run: ClusterRun) -> list[InFlightMessage]:
    """Return the messages in flight, in order of arrival."""
    name_of = run.frame_builder.names.of_address
    messages = []
    with run.carrier.lock:
        for entry in _simulation(run).scheduler.deliveries():
            arrives_s, _, to, sender, data = entry
            if isinstance(to, StreamEnd):
                ends = to.other.node.name, to.node.name
            else:
                ends = name_of(sender), name_of(to)
            messages.append(InFlightMessage(*ends, data, arrives_s, entry))
    return messages


def wait_for_send(run: ClusterRun, limit_s: float) -> None:
    """Advance time until a message is in flight, for at most `limit_s` seconds."""
    simulation = _simulation(run)
    scheduler = simulation.scheduler
    with run.carrier.lock:
        until_s = scheduler.now_s + limit_s
        while scheduler.now_s < until_s and not scheduler.deliveries():
            span_s = min(scheduler.next_s, until_s) - scheduler.now_s
            simulation.advance(max(span_s, 0.0))


def drop(run: ClusterRun, source: str, target: str, skip: int) -> None:
    """Drop a message in flight, see `Cluster.drop`."""
    with run.carrier.lock:
        flying = [
            message for message in in_flight(run) if message[:2] == (source, target)
        ]
        if not 0 <= skip < len(flying):
            reason = (
                f"cannot drop message {skip} (counted from 0) from {source} to "
                f"{target}: {len(flying)} are in flight; step() until one is sent"
            )
            raise ClusterError(reason)
        lost = flying[skip]
        simulation = _simulation(run)
        scheduler = simulation.scheduler
        end = lost.stream
        if end is None:
            scheduler.withdraw(lost.entry)
            if isinstance(log := simulation.tap, CauseLog):
                log.dropped_due_s = lost.arrives_s
            simulation.nodes[source].lose(lost.entry[2], lost.data, "dropped by hand")
            return
        resent_s = lost.arrives_s + INITIAL_RTO_S
        end.other.due_s = max(end.other.due_s, resent_s)
        for message in flying[skip:]:
            if message.stream is end:
                scheduler.withdraw(message.entry)
                scheduler.deliver_at(
                    max(message.arrives_s, resent_s), *message.entry[2:]
                )


def _simulation(run: ClusterRun) -> Any:
    if not run.is_virtual:
        reason = (
            "messages on real sockets cannot be held or dropped one by one: make the "
            'cluster with carrier="virtual"'
        )
        raise ClusterError(reason)
    return run.carrier.simulation  # type: ignore[attr-defined]
