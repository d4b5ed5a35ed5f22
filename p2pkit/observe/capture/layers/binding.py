# SPDX-License-Identifier: GPL-2.0-only

"""Map protocols to scapy layers, and bind those layers to ports.

Scapy guesses a payload's layer from a list of port bindings, and normally appends new
ones. Ours are inserted at the front: this overrides other layers that claim the port,
and halves the dissection time. Importing this module binds nothing.
"""

import struct
import sys
import weakref
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from importlib import import_module
from typing import TYPE_CHECKING, Any, Self

from scapy.config import conf
from scapy.layers.inet import IP, TCP, UDP
from scapy.layers.l2 import CookedLinux, CookedLinuxV2, Ether
from scapy.packet import Packet, Padding, Raw
from scapy.plist import PacketList
from scapy.utils import EDecimal

from p2pkit.core import LocalProtocolError, MsgpackCodec, parse_address
from p2pkit.observe.capture import headers
from p2pkit.observe.capture.byte_slices import ByteSlices
from p2pkit.observe.capture.files import ints
from p2pkit.observe.capture.layers.kit import frame_of, layers_for
from p2pkit.observe.capture.links import IPV4, IPV6, read_links
from p2pkit.protocols.registry import codec_declaration, named

if TYPE_CHECKING:
    from p2pkit.observe.capture.messages import Messages
    from p2pkit.observe.capture.packets import Note, Packets


@dataclass(frozen=True)
class Layers:
    """The layers of one protocol."""

    # The layer for a datagram's payload, and the layer for each message on a stream
    datagram: type[Packet]
    stream: type[Packet]
    # Whether to contact a peer by stream, if the protocol uses both transports
    mostly_streams: bool = False


_REGISTERED: dict[type, Layers] = {}


def register(codec_class: type, layers: Layers) -> None:
    """Set the layers of a codec at run time, instead of in a protocol's description."""
    _REGISTERED[codec_class] = layers


def _known_layers(protocol_class: Any) -> Layers | None:
    codec = protocol_class.codec
    registered = (
        layers for kind, layers in _REGISTERED.items() if isinstance(codec, kind)
    )
    declared = next(registered, None) or codec_declaration(protocol_class, "layers")
    if declared is None and isinstance(codec, MsgpackCodec):
        message = layers_for(protocol_class.__name__, *codec.types)
        return Layers(message, frame_of(message))
    return Layers(declared, declared) if isinstance(declared, type) else declared


def layers_of(protocol_class: Any) -> Layers:
    """Return a protocol's scapy layers; raise `LocalProtocolError` if it has none."""
    if (layers := _known_layers(protocol_class)) is None:
        reason = (
            f"there is no scapy layer for {type(protocol_class.codec).__name__}, which "
            f"{protocol_class.__name__} speaks: write one and name it in the class's "
            "Description(layers=...)"
        )
        raise LocalProtocolError(reason)
    return layers


class Ports(set[int]):
    """A set of ports that compares equal to each member, since scapy matches by ==.

    `is_kept`: whether they belong to a capture or a cluster; see `bind_for_owner`.
    """

    is_kept = False

    def __eq__(self, other: object) -> bool:
        alone = _ONLY_PORTS.get()
        is_active = alone is None or not self.is_kept or self is alone
        return is_active and other in self

    __hash__ = None


_ONLY_PORTS: ContextVar[Ports | None] = ContextVar("_ONLY_PORTS", default=None)


@contextmanager
def isolated(binding: Binding | None) -> Iterator[None]:
    """Dissect packets while ignoring the bindings of other captures and clusters.

    `binding`: the result of `bind_for_owner` for the packets' owner; None if unknown.
    """
    token = _ONLY_PORTS.set(Ports() if binding is None else binding.ports)
    try:
        yield
    finally:
        _ONLY_PORTS.reset(token)


class Binding:
    """Binds a protocol's layers to ports until `unbind`; also a context manager.

    `ports`: the nodes' listen ports, which may change as nodes join and leave.
    `layers`: the protocol's layers.
    """

    def __init__(self, ports: Iterable[int], layers: Layers) -> None:
        self.ports = Ports(ports)
        self.layers = layers
        self._guesses = [
            (carrier, ({side: self.ports}, layer))
            for carrier, layer in ((UDP, layers.datagram), (TCP, layers.stream))
            for side in ("sport", "dport")
        ]
        self.to_front()

    def to_front(self) -> None:
        """Make this binding scapy's first guess, ahead of any added since."""
        first = UDP.payload_guess[0] if UDP.payload_guess else None
        if any(guess is first for _, guess in self._guesses):
            return
        self.unbind()
        for carrier, guess in self._guesses:
            carrier.payload_guess.insert(0, guess)

    def unbind(self) -> None:
        """Remove the binding from scapy; safe to call more than once."""
        for carrier, guess in self._guesses:
            carrier.payload_guess[:] = [
                other for other in carrier.payload_guess if other is not guess
            ]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.unbind()


def bind(nodes: Any, protocol_class: Any = None) -> Binding:
    """Bind scapy layers to the ports of some nodes, to dissect their packets.

    Parameters
    ----------
    nodes : Cluster or iterable of int
        A cluster, or the ports that nodes listen at.
    protocol_class : type, optional
        The nodes' protocol; not needed with a cluster.

    Returns
    -------
    Binding
        Active until ``unbind()`` or the end of a ``with`` block.
    """
    if protocol_class is None:
        protocol_class = nodes.run.task.protocol_class
    addresses = getattr(nodes, "addresses", None)
    ports = nodes if addresses is None else [port for _, port in addresses]
    return Binding(ports, layers_of(protocol_class))


_BY_OWNER: weakref.WeakKeyDictionary[Any, Binding] = weakref.WeakKeyDictionary()


def bind_for_owner(owner: object, ports: Iterable[int], layers: Layers) -> Binding:
    """Bind layers, ahead of all others, until `owner` is garbage collected.

    `owner`: a capture or a cluster; a repeated call adds the new ports to its binding.
    `ports`: its nodes' listen ports. `layers`: their protocol's layers.
    """
    binding = _BY_OWNER.get(owner)
    if binding is None:
        binding = _BY_OWNER[owner] = Binding(ports, layers)
        binding.ports.is_kept = True
        weakref.finalize(owner, binding.unbind)
    binding.ports.update(ports)
    binding.to_front()
    return binding


# Lazy dissection of captured packets.
#
# A capture holds only bytes and offsets; scapy dissects just the requested packet. The
# capture's note maps ports to a protocol, whose layers stay bound to those ports for
# the lifetime of the capture object. Without a note, each packet gets the layers of the
# protocol that the capture's table gives it.

__all__ = ["Packet", "PacketList", "dissect", "packet_list", "protocol_of"]

BASIC_LAYERS = frozenset(
    {Ether, CookedLinux, CookedLinuxV2, IP, UDP, TCP, Raw, Padding}
)

SCAPY_PORTS = frozenset({
    *range(1024), 1701, 1723, 1812, 1813, 1985, 2000, 2029, 2055, 2056, 2727, 3268,
    3799, 4500, 4754, 4789, 4790, 5353, 5355, 6343, 6633, 6635, 8138, 8472, 9995, 9996,
    17754, 48879,
})  # fmt: skip
"""Ports that scapy binds its own layers to; a test compares them with scapy's."""


def dissect(packets: "Packets", index: int) -> Packet:
    """Return one packet of a capture with all its layers.

    Raises `IndexError` if there is none.
    """
    record = packets.record(index)
    with _layers_bound(packets, index):
        packet = _first_layer(record.link, record.data)
        may_have_more = packets.note is None and not _is_fully_dissected(packet)
        if may_have_more and _load_all_layers():
            packet = _first_layer(record.link, record.data)
    packet.time = EDecimal(record.at_ns) / 10**9
    packet.wirelen = record.wire_bytes
    return packet


def packet_list(packets: "Packets", which: Iterable[int]) -> PacketList:
    """Return the selected packets of a capture as a scapy `PacketList`."""
    dissected = [dissect(packets, index) for index in which]
    return PacketList(dissected, name=packets.path.name)


def protocol_of(note: "Note") -> Any:
    """Return the protocol class that a capture's metadata names; None if unknown.

    A file must not trigger imports, so only registered protocols and modules that are
    already loaded are searched.
    """
    module, _, name = note.protocol.rpartition(".")
    loaded = getattr(sys.modules.get(module), "__dict__", {})  # getattr may import
    protocol = named(note.protocol) or loaded.get(name)
    return protocol if hasattr(protocol, "codec") else None


def _is_fully_dissected(packet: Packet) -> bool:
    """Return whether loading more scapy layers cannot change a packet's dissection."""
    carrier = packet.getlayer(UDP) or packet.getlayer(TCP)
    others = set(packet.layers()) - BASIC_LAYERS
    return (
        carrier is not None
        and not isinstance(packet, Raw)  # a link header that scapy may have a layer for
        and all(layer.__module__.startswith("p2pkit.") for layer in others)
        and SCAPY_PORTS.isdisjoint((carrier.sport, carrier.dport))
    )


def _load_all_layers() -> bool:
    """Import all of scapy's layers; return whether any were not yet loaded.

    This makes dissection independent of earlier imports. It takes a second, so it is
    skipped for p2pkit's own captures and for traffic on unclaimed ports.
    """
    modules = ("scapy.layers.all", "scapy.contrib.mpls")
    return bool(
        [import_module(module) for module in modules if module not in sys.modules]
    )


def _first_layer(link: int, data: bytes) -> Packet:
    """Dissect from the link header on; a frame too short for one stays raw."""
    layer = conf.l2types.num2layer.get(link)
    try:
        return layer(data) if layer else _dissect_after_link(link, data)
    except struct.error:  # scapy catches errors in all layers but the first
        return Raw(data)


def _dissect_after_link(link: int, data: bytes) -> Packet:
    """Dissect a packet whose link type p2pkit supports but scapy does not."""
    from scapy.layers.inet6 import IPv6  # p2pkit's own captures have no IPv6

    size, follows = read_links(ByteSlices.of([data]), ints([link]))
    layer = {IPV4: IP, IPV6: IPv6}.get(int(follows[0]))
    begin = data[: int(size[0])]
    inside = data[int(size[0]) :]
    if layer is None:
        return Raw(data)
    return Raw(begin) / layer(inside) if begin else layer(inside)


@contextmanager
def _layers_bound(packets: Packets, index: int) -> Iterator[None]:
    """Bind the layers for one packet of a capture, and those of no other capture."""
    if (binding := _bind_capture(packets)) is not None:
        with isolated(binding):
            yield
    elif (layers := _recognized_layers(packets, index)) is not None:
        port = int(packets.reading.headers.source_port[index])
        with isolated(None), Binding([port], layers):
            yield
    else:
        with isolated(None):
            yield


def _chosen_protocol(packets: Packets) -> Any:
    """Return the class that `Packets.protocol` names; None if there is none."""
    chosen = packets.protocol
    return named(chosen) if isinstance(chosen, str) else chosen


def _recognized_layers(packets: Packets, index: int) -> Layers | None:
    """Return the layers of the protocol whose messages were found in a packet."""
    reading = packets.reading
    chosen = _chosen_protocol(packets)
    wire_name = reading.protocols.name(index)
    if chosen is not None and reading.wire is not None:
        is_segment = reading.headers.carried[index] == headers.TCP
        if wire_name == reading.wire.name or (
            is_segment and _on_stream(packets, index)
        ):
            return _known_layers(chosen)
    return _known_layers(named("kademlia")) if wire_name == "krpc" else None


_STREAM_ENDS: weakref.WeakKeyDictionary[Messages, set[frozenset[int]]]
_STREAM_ENDS = weakref.WeakKeyDictionary()


def _on_stream(packets: Packets, index: int) -> bool:
    """Return whether a TCP segment belongs to a stream that has messages."""
    messages = packets.said
    ends = packets.reading.endpoints
    if messages not in _STREAM_ENDS:
        streams = (stream for stream in messages.streams if stream.messages)
        _STREAM_ENDS[messages] = {frozenset(stream.ends) for stream in streams}
    pair = frozenset((int(ends.source[index]), int(ends.destination[index])))
    return pair in _STREAM_ENDS[messages]


def _bind_capture(packets: Packets) -> Binding | None:
    """Bind the layers of the note's protocol; None if it is unknown or overridden."""
    if packets.note is None or (protocol := protocol_of(packets.note)) is None:
        return None
    chosen = _chosen_protocol(packets)
    if chosen is not None and chosen.codec is not protocol.codec:
        return None
    ports = {parse_address(address)[1] for address in packets.note.listening}
    return bind_for_owner(packets, ports, _known_layers(protocol) or Layers(Raw, Raw))
