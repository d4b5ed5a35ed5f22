# SPDX-License-Identifier: GPL-2.0-only

"""Which layer a protocol has, and at which ports scapy is to use it.

Scapy guesses what a datagram holds by going through a list of ports, and everybody adds
to its end. A protocol of ours is bound at the front: that is right where another one
claims the port, and half the time of a dissection. Importing binds nothing.
"""

from __future__ import annotations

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
from p2pkit.observe.capture.files import ints
from p2pkit.observe.capture.layers.kit import frame_of, layers_for
from p2pkit.observe.capture.links import IPV4, IPV6, read_links
from p2pkit.observe.capture.stretches import Stretches
from p2pkit.protocols.registry import for_codec, named

if TYPE_CHECKING:
    from p2pkit.observe.capture.packets import Note, Packets


@dataclass(frozen=True)
class Layers:
    """The layers of one protocol."""

    # What a datagram holds, and what a stream is a row of
    datagram: type[Packet]
    stream: type[Packet]
    # Which of them a peer is greeted by, where the protocol has both
    mostly_streams: bool = False


_REGISTERED: dict[type, Layers] = {}


def register(codec_class: type, layers: Layers) -> None:
    """Set the layers of a codec at run time, instead of in a protocol's description."""
    _REGISTERED[codec_class] = layers


def _known_layers(protocol_class: Any) -> Layers | None:
    codec = protocol_class.codec
    given = (one for kind, one in _REGISTERED.items() if isinstance(codec, kind))
    found = next(given, None) or for_codec(protocol_class, "layers")
    if found is None and isinstance(codec, MsgpackCodec):
        message = layers_for(protocol_class.__name__, *codec.types)
        return Layers(message, frame_of(message))
    return Layers(found, found) if isinstance(found, type) else found


def layers_of(protocol_class: Any) -> Layers:
    """Return the scapy layers of a protocol; raise `LocalProtocolError` without any."""
    if (found := _known_layers(protocol_class)) is None:
        reason = (
            f"there is no scapy layer for {type(protocol_class.codec).__name__}, which "
            f"{protocol_class.__name__} speaks: write one and name it in the class's "
            "Description(layers=...)"
        )
        raise LocalProtocolError(reason)
    return found


class Ports(set[int]):
    """Some ports, equal to each of them: scapy compares a port with what is bound.

    `is_kept`: whether they are those of a capture or a cluster, see `keep_bound`.
    """

    is_kept = False

    def __eq__(self, other: object) -> bool:
        alone = _ALONE.get()
        is_heard = alone is None or not self.is_kept or self is alone
        return is_heard and other in self

    __hash__ = None


_ALONE: ContextVar[Ports | None] = ContextVar("_ALONE", default=None)


@contextmanager
def alone(binding: Binding | None) -> Iterator[None]:
    """Have packets dissected as if nobody else held a capture or a cluster.

    `binding`: what `keep_bound` gave whose packets these are; None if nothing is known.
    """
    token = _ALONE.set(Ports() if binding is None else binding.ports)
    try:
        yield
    finally:
        _ALONE.reset(token)


class Binding:
    """A protocol at its ports, until `unbind`; also a context manager.

    `ports`: where the nodes listen, which may grow and shrink as they come and go.
    `layers`: what they speak.
    """

    def __init__(self, ports: Iterable[int], layers: Layers) -> None:
        self.ports, self.layers = Ports(ports), layers
        self._guesses = [
            (carrier, ({side: self.ports}, layer))
            for carrier, layer in ((UDP, layers.datagram), (TCP, layers.stream))
            for side in ("sport", "dport")
        ]
        self.to_front()

    def to_front(self) -> None:
        """Let this be the first guess, whatever was bound since."""
        first = UDP.payload_guess[0] if UDP.payload_guess else None
        if any(guess is first for _, guess in self._guesses):
            return
        self.unbind()
        for carrier, guess in self._guesses:
            carrier.payload_guess.insert(0, guess)

    def unbind(self) -> None:
        """Let scapy forget it; once is enough, and twice does no harm."""
        for carrier, guess in self._guesses:
            carrier.payload_guess[:] = [
                one for one in carrier.payload_guess if one is not guess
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
        What they run; a cluster knows.

    Returns
    -------
    Binding
        It ends with ``unbind()``, and at the end of ``with``.
    """
    if protocol_class is None:
        protocol_class = nodes.run.task.protocol_class
    addresses = getattr(nodes, "addresses", None)
    ports = nodes if addresses is None else [port for _, port in addresses]
    return Binding(ports, layers_of(protocol_class))


_KEPT: weakref.WeakKeyDictionary[Any, Binding] = weakref.WeakKeyDictionary()


def keep_bound(owner: object, ports: Iterable[int], layers: Layers) -> Binding:
    """Bind layers for as long as somebody holds `owner`, in front of all others.

    `owner`: a capture or a cluster; asked again for, its binding gets the new ports.
    `ports`: where its nodes listen. `layers`: what they speak.
    """
    binding = _KEPT.get(owner)
    if binding is None:
        binding = _KEPT[owner] = Binding(ports, layers)
        binding.ports.is_kept = True
        weakref.finalize(owner, binding.unbind)
    binding.ports.update(ports)
    binding.to_front()
    return binding


# Packets of a capture, taken apart when somebody looks at them.
#
# A capture holds bytes, and places of packets among them; scapy sees the one packet
# that is asked for. Its note says which ports speak what, so the kit's layers are bound
# there for as long as somebody holds the capture.

__all__ = ["Packet", "PacketList", "dissect", "packet_list", "protocol_of"]

PLAIN = frozenset({Ether, CookedLinux, CookedLinuxV2, IP, UDP, TCP, Raw, Padding})

CLAIMED = frozenset({
    *range(1024), 1701, 1723, 1812, 1813, 1985, 2000, 2029, 2055, 2056, 2727, 3268,
    3799, 4500, 4754, 4789, 4790, 5353, 5355, 6343, 6633, 6635, 8138, 8472, 9995, 9996,
    17754, 48879,
})  # fmt: skip
"""Ports at which scapy has layers of its own; a test holds them against it."""


def dissect(packets: Packets, index: int) -> Packet:
    """Return one packet of a capture with all its layers.

    Raises `IndexError` if there is none.
    """
    record = packets.record(index)
    with alone(_bound(packets)):
        packet = _first_layer(record.link, record.data)
        if packets.note is None and not _is_plain(packet) and _load_all_layers():
            packet = _first_layer(record.link, record.data)
    packet.time = EDecimal(record.at_ns) / 10**9
    packet.wirelen = record.wire_bytes
    return packet


def packet_list(packets: Packets, which: Iterable[int]) -> PacketList:
    """Return some packets of a capture, as scapy's own functions take them."""
    found = [dissect(packets, index) for index in which]
    return PacketList(found, name=packets.path.name)


def protocol_of(note: Note) -> Any:
    """Return the class that nodes of a capture ran; None if it is not known here.

    A file must not have modules loaded, so only what has been loaded is looked at: the
    registered protocols, and classes of this session.
    """
    module, _, name = note.protocol.rpartition(".")
    found = named(note.protocol) or getattr(sys.modules.get(module), name, None)
    return found if hasattr(found, "codec") else None


def _is_plain(packet: Packet) -> bool:
    """Tell whether no layer of scapy that is not loaded yet has a say in a packet."""
    carrier = packet.getlayer(UDP) or packet.getlayer(TCP)
    return (
        carrier is not None
        and set(packet.layers()) <= PLAIN
        and CLAIMED.isdisjoint((carrier.sport, carrier.dport))
    )


def _load_all_layers() -> bool:
    """Load all that scapy dissects, and tell whether something was missing.

    A packet is to be the same whoever has loaded what. It takes a second, which the
    kit's own captures and what peers say on ports of their own are spared.
    """
    rooms = ("scapy.layers.all", "scapy.contrib.mpls")
    return bool([import_module(one) for one in rooms if one not in sys.modules])


def _first_layer(link: int, data: bytes) -> Packet:
    """Dissect from the link's header on; what is too short for one stays raw."""
    layer = conf.l2types.num2layer.get(link)
    try:
        return layer(data) if layer else _behind_link(link, data)
    except struct.error:  # scapy shields all layers from damage, but not the first
        return Raw(data)


def _behind_link(link: int, data: bytes) -> Packet:
    """Dissect what stands behind a header that scapy does not know, and we do."""
    from scapy.layers.inet6 import IPv6  # our own captures have none

    size, follows = read_links(Stretches.of([data]), ints([link]))
    layer = {IPV4: IP, IPV6: IPv6}.get(int(follows[0]))
    begin, inside = data[: int(size[0])], data[int(size[0]) :]
    if layer is None:
        return Raw(data)
    return Raw(begin) / layer(inside) if begin else layer(inside)


def _bound(packets: Packets) -> Binding | None:
    """Bind what the nodes of a capture speak; None if that is not known."""
    if packets.note is None or (spoken := protocol_of(packets.note)) is None:
        return None
    ports = {parse_address(one)[1] for one in packets.note.names.values()}
    return keep_bound(packets, ports, _known_layers(spoken) or Layers(Raw, Raw))
