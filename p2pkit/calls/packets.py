"""The packets of a run's messages, as plain data for ``static/modules/packet.js``."""

from collections.abc import Iterable
from contextlib import suppress
from functools import cache
from typing import TYPE_CHECKING, Any, NamedTuple

from p2pkit.core import Address, Framing, P2PError, parse_address
from p2pkit.core.driver import MAX_DATAGRAM_BYTES, framing_of
from p2pkit.observe.capture.encapsulation import (
    FRAMING,
    WireCost,
    first_frame,
    wire_cost,
)

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun


class Carried(NamedTuple):
    """A message between two nodes, which are given by name."""

    source: str
    target: str
    data: bytes  # its payload, or the first bytes of a long one
    size_bytes: int
    is_stream: bool | None = None  # None if that was not recorded

    @property
    def padded(self) -> bytes:
        """The payload, with zeros for the bytes that were not kept."""
        return self.data.ljust(self.size_bytes, b"\0")


def costs_of(run: ClusterRun, messages: Iterable[Carried]) -> list[WireCost]:
    """Return the packets and the bytes by layer of each of these messages."""

    # A framing's size depends at most on a message's length and on its first bytes.
    @cache
    def cost_of(head: bytes, size_bytes: int, is_stream: bool | None) -> WireCost:
        message = Carried("", "", head, size_bytes, is_stream)
        return wire_cost(message.padded, _framing(run, message))

    return [
        cost_of(message.data[:32], message.size_bytes, message.is_stream)
        for message in messages
    ]


def packet_of(run: ClusterRun, message: Carried) -> dict[str, Any] | None:
    """Return a message's `packets`, `layers` and `head`; None if they are not known.

    `head` is what precedes the payload in the first packet, in hexadecimal.
    """
    if message.is_stream is None and run.wire_class.carrier == "both":
        return None
    framing = _framing(run, message)
    source = _address(run, message.source)
    target = _address(run, message.target)
    if not source or not target:
        return None
    if framing is None and message.size_bytes > MAX_DATAGRAM_BYTES:
        return None
    payload = message.padded
    cost = wire_cost(payload, framing)
    frame = first_frame(source, target, payload, framing)
    framing_bytes = cost.layers.get(FRAMING, 0)
    end = (cost.header_bytes - framing_bytes) // cost.packets
    if frame[end + framing_bytes :].startswith(payload[:16]):  # not so with padding
        end += framing_bytes
    layers = list(cost.layers.items())
    return {"packets": cost.packets, "layers": layers, "head": frame[:end].hex()}


def _framing(run: ClusterRun, message: Carried) -> Framing | None:
    is_stream = message.is_stream or run.wire_class.carrier == "stream"
    return framing_of(run.wire_class) if is_stream else None


def _address(run: ClusterRun, name: str) -> Address | None:
    """Return the IPv4 address of a node or of an outside peer, if it has one."""
    address = None
    with suppress(P2PError):
        address = run.frame_builder.names.address_of(name) or parse_address(name)
    is_ipv4 = address and address[0].replace(".", "").isdigit()
    return address if is_ipv4 else None
