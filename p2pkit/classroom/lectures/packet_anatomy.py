"""A packet dissected byte by byte: the layer, field and value of each.

It works on scapy packets that the caller passes in, and never imports scapy itself.
"""

from typing import TYPE_CHECKING, Any

from p2pkit.classroom.lectures.bencode_tokens import bencode_tokens
from p2pkit.core import LabError

if TYPE_CHECKING:
    import pandas as pd

    from p2pkit.observe.capture import Packets


def anatomy(packet: Any) -> "pd.DataFrame":
    """Return a table of all bytes of a packet: one row for each field.

    Fields of less than a byte share a row. A bencoded message has a row for each of
    its tokens.

    Parameters
    ----------
    packet : scapy.packet.Packet
        A packet from `Packets`.

    Returns
    -------
    pandas.DataFrame
        Columns ``layer``, ``at`` (offset in the packet), ``size`` (in bytes),
        ``bytes`` (hex), ``field`` and ``says``.
    """
    import pandas as pd

    rows: list[tuple[str, int, int, str, str, str]] = []
    offset = 0
    for layer, fields in reversed(packet.build_ps()[1]):
        for raw, field, says in _parts(layer, fields):
            rows.append((layer.name, offset, len(raw), raw.hex(" "), field, says))
            offset += len(raw)
    return pd.DataFrame(rows, columns=["layer", "at", "size", "bytes", "field", "says"])


def layer_bytes(packet: Any) -> dict[str, int]:
    """Return how many bytes each layer of a packet adds, outermost first."""
    sizes = anatomy(packet).groupby("layer", sort=False)["size"].sum()
    return {str(name): int(size) for name, size in sizes.items()}


def first_with(packets: "Packets", text: str) -> int:
    """Return the index of the first packet whose summary contains `text`.

    Raises
    ------
    LabError
        If there is none.
    """
    for index in range(len(packets)):
        if text in packets[index].summary():
            return index
    reason = f"no packet of {packets.path.name} is summed up with {text!r} in it"
    raise LabError(reason)


def _parts(layer: Any, fields: list[Any]) -> list[tuple[bytes, str, str]]:
    if layer.name == "KRPC":
        return [
            (token.raw, "  " * token.depth + token.means, _text(token.raw))
            for token in bencode_tokens(layer.self_build())
        ]
    if getattr(layer, "keyed", ()):
        return _keyed_layer_parts(layer, fields)
    parts: list[tuple[bytes, str, str]] = []
    names: list[str] = []
    values: list[str] = []
    for field, shown, raw in fields:
        names = [*names, field.name]
        values = [*values, str(shown)]
        if raw:
            parts.append((raw, ", ".join(names), ", ".join(values)))
            names = []
            values = []
    return parts


def _keyed_layer_parts(layer: Any, fields: list[Any]) -> list[tuple[bytes, str, str]]:
    """Return rows for a layer: its first field, then all key-value fields as one."""
    before = [
        built for built in fields if built[0].name not in {k.name for k in layer.keyed}
    ]
    head = [(raw, field.name, str(shown)) for field, shown, raw in before[:1] if raw]
    names = [
        field.name for field in layer.keyed if layer.getfieldval(field.name) is not None
    ]
    rest = layer.self_build()[sum(len(raw) for raw, *_ in head) :]
    return [*head, (rest, "map", ", ".join(names))]


def _text(raw: bytes) -> str:
    return raw.decode() if raw.isascii() and raw.decode().isprintable() else ""
