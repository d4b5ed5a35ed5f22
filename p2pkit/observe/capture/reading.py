"""Parse the packets of a capture file into columns, and classify them.

A `Reading` is built in one pass and shared by the table, the messages and the ledger.
Read first: ``headers.py``, ``wires/wire.py``. Read next: ``streams.py``.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, Any

import numpy as np

from p2pkit.core.libraries import CAPTURES, load
from p2pkit.observe.capture import headers as h
from p2pkit.observe.capture.byte_slices import ByteSlices
from p2pkit.observe.capture.files import (
    Ints,
    Mask,
    Records,
    chunks,
    ints,
    read_only,
)
from p2pkit.observe.capture.links import NOT_IP, UNKNOWN_LINK
from p2pkit.observe.capture.wires import Types, Wire, guess, krpc, wire_of
from p2pkit.observe.capture.wires.wire import TRUNCATED, UNKNOWN_PROTOCOL

if TYPE_CHECKING:
    import pandas as pd


PROTOCOL_NAMES = {
    h.TCP: "tcp", h.UDP: "udp", h.ICMP: "icmp", h.ICMP6: "icmp", NOT_IP: "other",
    h.FRAGMENT: "fragment", h.MALFORMED: "malformed", UNKNOWN_LINK: "unknown link",
}  # fmt: skip
"""Protocol labels for packets without a recognized message; default `OTHER_IP`."""

OTHER_IP = "other ip"

UNREACHABLE = {h.ICMP: 3, h.ICMP6: 1}
"""The ICMP and ICMPv6 type numbers for Destination Unreachable."""

SERVICE_PORTS = (53, 67, 68, 123, 137, 138, 161, 162, 546, 547, 1900, 3702, 5353, 5355)
"""Ports of ubiquitous services such as DNS, DHCP, NTP and device discovery; traffic on
them never identifies an endpoint as a node."""

MAX_TRIES = 3
"""Maximum messages decoded per endpoint to decide whether it is a node."""


@dataclass(frozen=True)
class Datagrams:
    """UDP datagrams with a non-empty payload."""

    packet: Ints  # the packet that completed each datagram, in order
    payload: ByteSlices  # their payloads
    is_truncated: Mask  # which of them the capture truncated

    def __len__(self) -> int:
        return len(self.packet)

    def __getitem__(self, some: Mask | Ints) -> Datagrams:
        """Return the selected datagrams, in the same order."""
        which = np.flatnonzero(some) if some.dtype == np.bool_ else some
        if len(which) == len(self):
            return self  # copying a million would add a tenth to the total time
        packet = self.packet[which]
        is_truncated = self.is_truncated[which]
        return Datagrams(packet, self.payload[which], is_truncated)


class Reading:
    """The parsed packets of one capture file.

    `records`: the packet index. `protocol`: the nodes' protocol, assumed for all their
    traffic; endpoints not in `names` are recognized as nodes by their messages.
    Mainline DHT and p2pkit messages are detected even without it. `names`: node names
    by ``HOST:PORT`` or by host. `began_ns`: the run's start in nanoseconds since 1970;
    defaults to the time of the first packet.
    """

    def __init__(
        self,
        records: Records,
        protocol: type[Any] | str | None = None,
        names: Mapping[str, str] | None = None,
        began_ns: int | None = None,
    ) -> None:
        self.records = records
        self.wire: Wire | None = None if protocol is None else wire_of(protocol)
        self.names = {**records.names, **(names or {})}
        # Only in our own files is a named host one node, whichever port it uses.
        self._is_ours = names is not None or b"p2pkit" in bytes(records.data[:64])
        first_ns = int(records.at_ns[0]) if len(records) else 0
        self.began_ns = first_ns if began_ns is None else began_ns

    def __len__(self) -> int:
        return len(self.records)

    @cached_property
    def headers(self) -> h.Headers:
        return read_only(h.read_headers(self.records))

    @cached_property
    def endpoints(self) -> h.Endpoints:
        return read_only(h.read_endpoints(self.headers))

    @cached_property
    def hosts(self) -> list[str]:
        """The display name of each endpoint."""
        if self._is_ours:
            return self.endpoints.named(self.names)
        return self.endpoints.named_by_host(self.names)

    @property
    def at_s(self) -> Any:
        """Each packet's capture time, in seconds of the run."""
        return (self.records.at_ns - self.began_ns) / 1e9

    @cached_property
    def datagrams(self) -> tuple[Datagrams, Datagrams]:
        """The unfragmented datagrams, and those reassembled from fragments."""
        headers = self.headers
        some = np.flatnonzero((headers.carried == h.UDP) & (headers.payload_bytes > 0))
        payload = headers.payload[some]
        is_cut = payload.length < headers.payload_bytes[some]
        wholes = [
            whole for whole in headers.wholes if whole.carried == h.UDP and whole.data
        ]
        last = ints([whole.last for whole in wholes])
        data = ByteSlices.of([whole.data for whole in wholes])
        joined = Datagrams(last, data, np.zeros(len(wholes), bool))
        return Datagrams(some, payload, is_cut), joined

    @property
    def protocols(self) -> Types:
        return self._message_types[0]

    @property
    def types(self) -> Types:
        """Each packet's type: its message class, or its kind of TCP segment."""
        return self._message_types[1]

    @property
    def answers(self) -> Ints:
        """For each packet, the index of the request it answers; -1 if unknown."""
        return self._message_types[2]

    @cached_property
    def _message_types(self) -> tuple[Types, Types, Ints]:
        protocols = Types.unknown(len(self))
        kinds = Types.unknown(len(self))
        for number, name in PROTOCOL_NAMES.items():
            protocols.codes[self.headers.carried == number] = protocols.code(name)
        protocols.codes[protocols.is_unknown] = protocols.code(OTHER_IP)
        for whole in self.headers.wholes:
            name = PROTOCOL_NAMES.get(whole.carried, OTHER_IP)
            protocols.codes[whole.last] = protocols.code(name)
        kinds.codes[:] = kinds.code("")
        _label_segments(self.headers, kinds)
        _label_icmp(self.headers, kinds)
        dht: list[Datagrams] = []
        for some in self.datagrams:
            for wire, matched in self._group_by_wire(some):
                protocols.codes[matched.packet] = protocols.code(wire.name)
                kinds.put(matched.packet, _types_of(matched, wire))
                if wire.codec is None:
                    code = kinds.code(UNKNOWN_PROTOCOL)
                    unknown = kinds.codes[matched.packet] == code
                    protocols.codes[matched.packet[unknown]] = protocols.code("unknown")
                if wire.name == "krpc":
                    dht.append(matched)
        answers = self._match_responses(dht, kinds)
        answers.flags.writeable = False
        return read_only(protocols), read_only(kinds), answers

    def _group_by_wire(self, some: Datagrams) -> list[tuple[Wire, Datagrams]]:
        if self.wire is None:
            return self._detect_wires(some)
        matches = self._matches_wire(some, self.wire)
        others = [] if matches.all() else self._detect_wires(some[~matches])
        return [(self.wire, some[matches]), *others]

    def _detect_wires(self, some: Datagrams) -> list[tuple[Wire, Datagrams]]:
        """Group the datagrams whose wire format can be detected from their bytes."""
        parts: dict[str, tuple[Wire, list[Ints]]] = {}
        for chunk in chunks(len(some)):
            for wire, those in guess(some.payload[chunk]):
                parts.setdefault(wire.name, (wire, []))[1].append(those + chunk.start)
        return [
            (wire, some[np.concatenate(indices)]) for wire, indices in parts.values()
        ]

    def _matches_wire(self, some: Datagrams, wire: Wire) -> Mask:
        """Return a mask of the datagrams that use the given wire format.

        Known nodes use no other format. An unknown endpoint is a node if it sent or
        received a valid message; its other datagrams that start like one are malformed.
        """
        ends = self.endpoints
        source = ends.source[some.packet]
        to = ends.destination[some.packet]
        known = np.array([text in self.names for text in ends.texts] or [False])
        is_known = known[source] | known[to]
        if is_known.all() or not wire.has_datagrams:
            return np.asarray(is_known & wire.has_datagrams)
        is_sure = np.zeros_like(is_known)
        if wire.mark:
            is_sure = _test_in_chunks(some.payload, wire.mark)
        if is_sure.all():
            return np.asarray(is_sure)
        may_be = _test_in_chunks(some.payload, wire.may_be)
        headers = self.headers
        is_service = np.isin(headers.source_port[some.packet], SERVICE_PORTS)
        is_service |= np.isin(headers.destination_port[some.packet], SERVICE_PORTS)
        if wire.mark:
            is_node = np.zeros(len(known), np.bool_)
            is_node[source[is_sure]] = is_node[to[is_sure]] = True
        else:
            is_exempt = is_known | some.is_truncated | is_service
            sought = np.flatnonzero(may_be & ~is_exempt)
            is_node = _node_mask(some.payload, wire, sought, (source, to), len(known))
        speaks = is_node[source] | is_node[to] | (some.is_truncated & ~is_service)
        return np.asarray(is_known | (speaks & may_be))

    def _match_responses(self, dht: list[Datagrams], kinds: Types) -> Ints:
        """Match KRPC responses, which do not name their method, to their queries."""
        answers = np.full(len(self), -1, np.int64)
        if not dht:
            return answers
        packet = np.concatenate([batch.packet for batch in dht])
        ends = self.endpoints
        source = ends.source[packet]
        to = ends.destination[packet]
        answer_codes = [kinds.code(name) for name in (krpc.REPLY, krpc.ERROR)]
        is_answer = np.isin(kinds.codes[packet], answer_codes)
        asker = np.where(is_answer, to, source)
        asked = np.where(is_answer, source, to)
        bounds = np.cumsum([len(batch) for batch in dht])[:-1]
        parts = zip(dht, np.split(asker, bounds), np.split(asked, bounds), strict=True)
        key = np.concatenate([krpc.keys(batch.payload, a, b) for batch, a, b in parts])
        if len(dht) > 1:
            order = np.argsort(packet, kind="stable")
            packet = packet[order]
            key = key[order]
            is_answer = is_answer[order]
        places = krpc.match_queries(key, is_answer)
        answers[packet] = np.where(places >= 0, packet[places], -1)
        return answers


def _test_in_chunks(
    payload: ByteSlices, predicate: Callable[[ByteSlices], Mask]
) -> Mask:
    return np.concatenate([predicate(payload[some]) for some in chunks(len(payload))])


def _node_mask(
    payload: ByteSlices, wire: Wire, sought: Ints, ends: tuple[Ints, Ints], count: int
) -> Mask:
    """Return which of `count` endpoints sent or received a decodable message."""
    source, to = ends
    is_node = np.zeros(count, np.bool_)
    for _ in range(MAX_TRIES):
        first = np.full(count, -1, np.int64)
        first[source[sought[::-1]]] = sought[::-1]
        tried = first[first >= 0]
        for index in tried.tolist():
            both = [source[index], to[index]]
            if not is_node[both].any() and wire.is_message(payload.piece(index)):
                is_node[both] = True
        sought = np.setdiff1d(sought, tried)
        sought = sought[~(is_node[source[sought]] | is_node[to[sought]])]
    return is_node


def _types_of(some: Datagrams, wire: Wire) -> Types:
    kinds = Types.unknown(len(some), [TRUNCATED])
    for chunk in chunks(len(some)):
        payload = some.payload[chunk]
        is_cut = some.is_truncated[chunk]
        if not is_cut.any():
            kinds.put(chunk, wire.types(payload))
            continue
        whole = np.flatnonzero(~is_cut)
        kinds.codes[chunk] = kinds.code(TRUNCATED)
        kinds.put(whole + chunk.start, wire.types(payload[whole]))
    return kinds


def _label_segments(headers: h.Headers, kinds: Types) -> None:
    """Label each TCP segment by its flags, or as data if it has a payload."""
    flags = headers.flags
    is_tcp = headers.carried == h.TCP
    # The last match wins.
    for name, fits in (
        ("ack", is_tcp),
        ("fin", is_tcp & (flags & h.FIN != 0)),
        ("data", is_tcp & (headers.payload_bytes > 0)),
        ("syn", is_tcp & (flags & h.SYN != 0)),
        ("rst", is_tcp & (flags & h.RST != 0)),
    ):
        if fits.any():
            kinds.codes[fits] = kinds.code(name)


def _label_icmp(headers: h.Headers, kinds: Types) -> None:
    """Label the ICMP Destination Unreachable messages."""
    for number, unreachable in UNREACHABLE.items():
        some = np.flatnonzero(headers.carried == number)
        network = headers.network[some]
        fits = some[network.byte(headers.network_bytes[some]) == unreachable]
        if len(fits):
            kinds.codes[fits] = kinds.code("unreachable")


# --- the table ------------------------------------------------------------------------


def table(reading: Reading) -> pd.DataFrame:
    """Return the packets of a file as a table, one row each, in the order of the file.

    Columns
    -------
    at_s : float
        Seconds since the run began; in a third-party file, since its first packet.
    source, destination : category
        Names of nodes; ``HOST:PORT`` for unnamed endpoints.
    source_address, destination_address : category
        ``HOST:PORT``.
    protocol : category
        ``krpc``, ``memberlist``, ``gnutella``, ``p2pkit`` (the kit's own messages),
        ``tcp``, ``udp``, ``icmp``, ``fragment``, ``malformed``, ...
    type : category
        Class of the message, such as ``FindNode``; ``malformed``, or ``cut short``
        where the capture has only a part of it. For TCP ``syn``, ``ack``, ``fin``,
        ``rst`` or ``data``.
    answers : category
        For a KRPC response, which does not name its method, the class of its query.
    link_bytes, network_bytes, transport_bytes, payload_bytes, wire_bytes : int
        Bytes by layer on the wire; the four add up to the fifth.
    truncated : bool
        Whether the capture holds only a part of the packet.
    offset : int
        The packet's byte offset in the file.
    """
    headers = reading.headers
    ends = reading.endpoints
    records = reading.records
    columns: dict[str, Any] = {"at_s": reading.at_s}
    for name, texts in (("", reading.hosts), ("_address", ends.texts)):
        columns[f"source{name}"] = h.to_categorical(ends.source, texts)
        columns[f"destination{name}"] = h.to_categorical(ends.destination, texts)
    types = reading.types
    answers = reading.answers
    answered = np.where(answers >= 0, types.codes[answers], -1)
    columns["protocol"] = types_column(reading.protocols)
    columns["type"] = types_column(types)
    columns["answers"] = types_column(Types(answered, types.names))
    for layer in ("link_bytes", "network_bytes", "transport_bytes", "payload_bytes"):
        columns[layer] = getattr(headers, layer).astype(np.int64)
    columns["wire_bytes"] = records.wire.copy()
    columns["truncated"] = headers.is_truncated.copy()
    columns["offset"] = records.start.copy()
    frame: pd.DataFrame = load("pandas", CAPTURES).DataFrame(columns, copy=False)
    return frame


def types_column(types: Types) -> Any:
    """Return message types as a pandas Categorical without unused categories."""
    count = np.bincount(types.codes[types.codes >= 0], minlength=len(types.names))
    used = np.flatnonzero(count)
    places = np.full(len(types.names) + 1, -1, np.int64)
    places[used] = np.arange(len(used))
    return load("pandas", CAPTURES).Categorical.from_codes(
        places[types.codes], categories=[types.names[code] for code in used]
    )
