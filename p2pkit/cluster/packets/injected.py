"""Makes packets that no node has sent the first messages of a followed operation.

The hosts log their receipts and all that they cause, as for a call. Only their sends
are missing there, so the controller adds those entries, in the name of an attacker.
"""

from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from typing import TYPE_CHECKING

from p2pkit.cluster.telemetry.causes import (
    SKIPPED,
    LogEntry,
    LogPart,
    classify,
    identify,
)
from p2pkit.core.driver import framing_of
from p2pkit.observe.capture.ring import Outgoing
from p2pkit.protocols.registry import find_description

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun

ATTACKER = "attacker"

MALFORMED = "malformed"
"""The kind of a payload that the nodes' codec does not decode."""


def follow_packets(
    run: ClusterRun, verb: str, packets: Sequence[Outgoing], send: Callable[[], None]
) -> None:
    """Call `send`, which sends these valid packets, as an operation that views show."""
    operations = run.watching.operations
    if not run.frame_builder.feeds and not operations.viewers:
        operations.forget()
        send()
        return
    sender = ATTACKER
    while sender in run.by_name:  # a topology may give a node any name
        sender += "'"

    def start(cause: int) -> Future[None]:
        if cause != SKIPPED:  # first, since a receipt without its send is discarded
            entries = list(_entries(run, sender, cause, packets))
            operations.store(LogPart(cause, sender, entries, [], {}))
        send()
        sent = Future[None]()
        sent.set_result(None)
        return sent

    operations.call(start, sender, verb, is_batch=False)


def _entries(
    run: ClusterRun, sender: str, cause: int, packets: Sequence[Outgoing]
) -> Iterator[LogEntry]:
    now_s = run.carrier.now()
    for packet in _as_messages(run, packets):
        if packet.carrier == "raw":
            yield LogEntry(now_s, sender, "unfollowed", cause, "", None)
            continue
        kind, is_useful = _classify(run, packet.payload)
        yield LogEntry(
            now_s,
            sender,
            "sent",
            cause,
            kind,
            identify(packet.payload),
            packet.to,
            delays_s=(0.0,),  # faults apply only to what nodes send
            is_stream=packet.carrier == "stream",
            is_useful=is_useful,
            claimed=packet.source,
            payload=packet.payload,
        )


def _as_messages(run: ClusterRun, packets: Sequence[Outgoing]) -> Iterator[Outgoing]:
    """Yield each datagram, and the messages that the receiver finds in a stream."""
    writes = [packet for packet in packets if packet.carrier == "stream"]
    yield from (packet for packet in packets if packet.carrier != "stream")
    if not writes:
        return
    framing = framing_of(run.wire_class).start()
    unread = bytearray()
    for write in writes:
        unread += write.payload
        try:
            payloads = framing.split(unread)
        except Exception:  # noqa: BLE001  # the receiver's framing fails too
            break
        yield from (write._replace(payload=bytes(payload)) for payload in payloads)
    if unread:
        yield writes[-1]._replace(payload=bytes(unread))


def _classify(run: ClusterRun, payload: bytes) -> tuple[str, bool | None]:
    """Return the class of a payload, and whether the protocol calls it useful."""
    useful = find_description(run.wire_class)[1].useful
    kind = MALFORMED
    try:
        message = run.wire_class.codec.decode(payload)
        kind = type(message).__name__
        return kind, None if useful is None else classify(useful, message)
    except Exception:  # noqa: BLE001  # it must still be sent, whatever it breaks
        return kind, None
