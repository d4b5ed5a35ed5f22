"""Tables for the node panel: read in the node's process, then labeled with names."""

from collections.abc import Mapping
from itertools import islice
from typing import Any

from p2pkit.core import Address, Contact, Id, format_address, short
from p2pkit.core.description import PanelTable, Peer, PlainCell
from p2pkit.core.value_text import cut, value_text
from p2pkit.faults.nat import Internet
from p2pkit.protocols.registry import tables_of

MAX_ROWS = 64
"""Maximum rows shown of one table; the rest are counted."""

MAX_TEXT = 60
"""Maximum characters shown of one value."""


def read_tables(node: Any) -> list[tuple[PanelTable, int]]:
    """Return a protocol object's tables, each with the number of rows left out."""
    return [_truncate_table(table) for table in tables_of(node)]


def nat_tables(
    internet: Internet | None, address: Address, now_s: float
) -> list[tuple[PanelTable, int]]:
    """Return the mappings of a node's NAT; on real sockets the kernel has them."""
    nat = internet and internet.nat_of(address)
    if not nat or not (mappings := nat.mappings(now_s)):
        return []

    def sender(who: Any) -> Any:
        if isinstance(who, str):
            return "any sender" if who == "anybody" else f"{who}, any port"
        return Peer(internet.node_at(who) if internet else who)

    rows = (
        (Peer(inside), port, sender(who), round(left_s))
        for inside, port, who, left_s in mappings
    )
    title = f"NAT table ({nat.home.kind}, {nat.home.outside})"
    columns = ("inside", "outside port", "open for", "expires in (s)")
    return [_truncate_table(PanelTable(title, columns, rows))]


def _truncate_table(table: PanelTable) -> tuple[PanelTable, int]:
    rows = iter(table.rows)
    shown = [tuple(row) for row in islice(rows, MAX_ROWS)]
    return table._replace(rows=shown), sum(1 for _ in rows)


def with_names(
    table: PanelTable, more: int, names: Mapping[Any, str]
) -> dict[str, Any]:
    """Return a table as plain data; `names` maps ids and addresses to node names."""
    rows = []
    for row in table.rows:
        nodes: list[str] = []
        cells = [_cell_text(cell, names, nodes) for cell in row]
        rows.append({"cells": cells, "nodes": list(dict.fromkeys(nodes))})
    columns = list(table.columns)
    return {"title": table.title, "columns": columns, "rows": rows, "more": more}


def _cell_text(cell: Any, names: Mapping[Any, str], nodes: list[str]) -> str:
    """Return the text of a cell, and add the nodes that it refers to to `nodes`."""
    match cell:
        case Contact(address=key) | Peer(key=key):
            if key in names:
                nodes.append(names[key])
                return names[key]
            return short(key) if isinstance(key, int) else format_address(key)
        case PlainCell(value):
            return value_text(value, names.get, MAX_TEXT)
        case list() | tuple():
            return ", ".join(_cell_text(part, names, nodes) for part in cell)
        case None:
            return ""
        case bool():
            return "yes" if cell else "no"
        case Id():
            return short(cell)
        case float():
            return f"{cell:,.0f}" if abs(cell) >= 1000 else f"{cell:.3g}"
        case bytes():
            text = cell.decode(errors="replace")
            is_text = text.isprintable() and "\ufffd" not in text
            cell = text if is_text else cell[:4].hex() + "…" * (len(cell) > 4)
    return cut(str(cell), MAX_TEXT)
