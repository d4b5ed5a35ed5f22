"""The side panel's content for a node, a link or a message, as plain data.

A panel is a list of sections. A section has a `title`, and either `text` or a table:
`columns`, and `rows` with `cells` and the `nodes` that each row refers to.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from p2pkit.calls.packets import Carried, packet_of
from p2pkit.cluster.control.in_flight import in_flight
from p2pkit.cluster.control.run import ClusterRun
from p2pkit.core import Contact, Counters, format_address, short
from p2pkit.observe.capture.encapsulation import field_spans
from p2pkit.observe.frames import Fields, Mark, fields_of
from p2pkit.view.sessions.controller import Controller
from p2pkit.view.sessions.messages import error_message

Section = dict[str, Any]

MAX_BYTES_SHOWN = 512
"""Maximum bytes of a message in its hex dump."""

MAX_RECENT_MESSAGES = 12
"""Maximum messages listed for a node."""

MAX_IN_FLIGHT = 300
"""Maximum in-flight messages drawn; those that arrive first are chosen."""

BUFFER_FULL = "receive buffer full"
"""The one reason for dropping, rather than rejecting, a message at its receiver."""

MIN_ID = 1 << 48
"""The smallest integer in a message that is displayed as a node id."""


def node_sections(desk: Controller, name: str) -> list[Section]:
    """Return a node's tables, counters and latest messages."""
    index = desk.index(name)
    if desk.director is None:
        return []
    names = desk.run.frame_builder.names
    rows = []
    counters = desk.cluster.counters_of(index)
    for observation in desk.cluster.recent(index)[: -MAX_RECENT_MESSAGES - 1 : -1]:
        peer = names.of_address(observation.peer)
        way = {"sent": "to", "heard": "from", "lost": "lost:"}[observation.way]
        if observation.way == "lost" and observation.reason in (
            *counters.rejected,
            BUFFER_FULL,
        ):
            way = f"discarded ({observation.reason}), from"
        source, target = (peer, name) if way.endswith("from") else (name, peer)
        decoded = message_content(
            desk, Carried(source, target, observation.data, len(observation.data))
        )
        kind = observation.kind or decoded["label"]
        message = {"source": source, "target": target, "at_s": observation.at_s}
        message |= {**decoded, "label": kind, "ok": way != "lost:"}
        cells = [
            f"{observation.at_s:.3f} s",
            kind,
            f"{way} {peer}",
            f"{len(observation.data):,}",
        ]
        rows.append({"cells": cells, "nodes": [peer], "message": message})
    recent = {"title": "Latest messages", "columns": ["time", "type", "peer", "bytes"]}
    return [*desk.director.tables(index), recent | {"rows": rows}, _counters(counters)]


def link_sections(desk: Controller, a: str, b: str) -> list[Section]:
    """Return the traffic between two nodes, and their packets if they are captured."""
    tallies = desk.cluster.traffic(desk.index(a), desk.index(b))
    rows = [(kind, x.messages, x.payload_bytes) for kind, x in tallies.items()]
    columns = ("type", "messages", "bytes")
    sections = [_table("Traffic in both directions", columns, rows)]
    if (packets := getattr(desk.cluster, "captured", None)) is not None:
        text = packets.recent(desk.address(a), desk.address(b))
        sections.append({"title": "Packets, the latest first", "text": text})
    return sections


def _counters(counters: Counters) -> Section:
    rows: list[Sequence[Any]] = []
    for kind in dict.fromkeys([*counters.sent, *counters.received]):
        both = counters.sent.get(kind), counters.received.get(kind)
        rows.append((kind, *(tally.messages if tally else 0 for tally in both)))
    rows += [(f"dropped: {why}", n, "") for why, n in counters.dropped.items()]
    rows += [(f"rejected: {why}", "", n) for why, n in counters.rejected.items()]
    return _table("Counters", ("type", "sent", "received"), rows)


def _table(
    title: str, columns: Sequence[str], rows: Iterable[Sequence[Any]]
) -> Section:
    cells = (
        [f"{cell:,}" if isinstance(cell, int) else cell for cell in row] for row in rows
    )
    plain = [{"cells": row, "nodes": []} for row in cells]
    return {"title": title, "columns": list(columns), "rows": plain}


def mark_content(desk: Controller, mark: Mark) -> dict[str, Any]:
    """Return the fields and bytes of a message that was recorded."""
    ends = mark.source, mark.target
    carried = Carried(*ends, mark.data, mark.size_bytes, mark.is_stream)
    content = message_content(desk, carried, mark.fields)
    return content | {"label": mark.label}


def message_content(
    desk: Controller, carried: Carried, fields: Fields = ()
) -> dict[str, Any]:
    """Return a message's type, fields, bytes and packet."""
    if desk.run is not None:
        return packet_content(desk.run, carried, fields)
    content = _plain_content(carried, fields)
    if hasattr(desk.cluster, "captured"):
        content["note"] = "Select the link to read the packets of a capture."
    return content


def _plain_content(carried: Carried, fields: Fields) -> dict[str, Any]:
    shown = carried.data[:MAX_BYTES_SHOWN].hex()
    return {
        "label": "bytes",
        "size_bytes": carried.size_bytes,
        "hex": shown,
        "fields": fields,
    }


def packet_content(
    run: ClusterRun, carried: Carried, fields: Fields = ()
) -> dict[str, Any]:
    """Return the content of a run's message, decoded if all its bytes were kept."""
    data = carried.data
    content = _plain_content(carried, fields) | {"packet": packet_of(run, carried)}
    if len(data) < carried.size_bytes:
        return content
    try:
        message = run.wire_class.codec.decode(data)
    except Exception as error:  # noqa: BLE001  # a user's codec may raise anything
        return content | {"note": f"These bytes do not decode: {error_message(error)}"}
    names = run.frame_builder.names
    rows = [
        (name, _format_value(getattr(message, name), names) or text)
        for name, text in fields_of(message)
        if getattr(message, name) is not None  # optional, and not on the wire
    ]
    spans = field_spans(message, data)
    return content | {"label": type(message).__name__, "fields": rows, "spans": spans}


def _format_value(value: Any, names: Any) -> str:
    """Format a message field using node names, or as ASCII text; else return ""."""
    match value:
        case Contact():
            return str(names.of_contact(value))
        case (str(), int()):
            name = names.of_address(tuple(value))
            address = format_address(value)
            return address if name == address else f"{address} ({name})"
        case int() if value >= MIN_ID:
            name = names.of_id(value)
            return f"{short(value)}… ({name})" if name else f"{short(value)}…"
        case bytes() if len(value) > 4 and value.isascii():
            text = value.decode()
            shown = repr(text[:80]) + "…" * (len(text) > 80)
            return shown if text.isprintable() else ""
        case [_, *_] if not isinstance(value, Mapping):
            parts = [_format_value(element, names) for element in value[:20]]
            return ", ".join(parts) + ", …" * (len(value) > 20) if all(parts) else ""
    return ""


def messages_in_flight(desk: Controller) -> list[dict[str, Any]]:
    """Return the messages in flight in virtual time, each with its content."""
    messages = []
    for message in in_flight(desk.run)[:MAX_IN_FLIGHT]:
        payload = message.payload
        is_stream = message.stream is not None
        carried = Carried(
            message.source, message.target, payload, len(payload), is_stream
        )
        flight = {
            "id": message.entry[1],
            "arrives_s": message.arrives_s,
            "is_stream": is_stream,
        }
        ends = {"source": message.source, "target": message.target}
        messages.append(flight | ends | message_content(desk, carried))
    return messages
