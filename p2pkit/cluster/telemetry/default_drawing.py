"""The default drawing: a node's attributes as its color, its badge and an arrow.

Each node reports a summary of its attributes. `AttributePicture` then chooses for the
whole cluster, so that a color means the same at every node, and writes the legend.
"""

import numbers
from collections.abc import Callable, Iterable, Mapping
from copy import copy
from enum import Enum
from itertools import islice
from math import isfinite
from typing import Any, Literal, NamedTuple
from zlib import crc32

from p2pkit.core import Contact, Id, Protocol, short
from p2pkit.core.description import Drawing, Hue, Key, Look, Overview, State, Trail
from p2pkit.core.state import id_bits_of, state_of, stored_keys
from p2pkit.core.value_text import NameOf, cut, is_address, is_id, value_text
from p2pkit.introspection.attributes import dotted_attributes, large_size, unpack
from p2pkit.protocols.registry import find_description

MAX_NODES = 100
"""A larger cluster is drawn only if its `State` chooses an attribute."""

MAX_ATTRIBUTES = 24
MAX_ITEMS = 256  # of a larger collection, only the size is read
MAX_ARROWS = 8  # of one node, if the chosen attribute is a collection
MAX_KEYS = 3  # of one node
MAX_COMMON_VALUES = 4  # that the legend lists because all nodes have them
MAX_CHARS = 24  # of a name or a value in the legend
MAX_BADGE_CHARS = 9

CATEGORY_HUES: tuple[Hue, ...] = ("blue", "orange", "cyan", "pink", "yellow", "red")
"""Green is left out, because it marks the node that gave a call's result."""

ARROW_HUE: Hue = "purple"
MAX_CATEGORIES = len(CATEGORY_HUES) + 1  # the last one shares the arrows' hue

NO_FACTS = State()

Kind = Literal["none", "word", "flag", "number", "peer", "size"]


class Value(NamedTuple):
    """The summary of one attribute of one node: small, plain and hashable."""

    kind: Kind
    plain: Any  # an address for a peer, and the length for a size
    peers: tuple[Any, ...] = ()  # the first ones in a collection


class Attributes(NamedTuple):
    """The `Look.data` that a node reports for the default drawing."""

    values: dict[str, Value]


class _Text(str):
    """Text that is shown without quotes, such as the name of an enum's member."""

    __slots__ = ()


def uses_default_drawing(kind: type[Any], nodes: int) -> bool:
    """Return whether a cluster is drawn from its attributes: a user's, if undrawn."""
    owner, description = find_description(kind)
    is_ours = any(x.__module__.startswith("p2pkit.") for x in (kind, owner or kind))
    if is_ours or description.drawing != Drawing() or not issubclass(kind, Protocol):
        return False
    return nodes <= MAX_NODES or any(_chosen(description.state or NO_FACTS))


def look_function(kind: type[Any], nodes: int) -> Callable[[Any], Look] | None:
    """Return what a host calls to read the look of one of its `nodes`, if anything."""
    if uses_default_drawing(kind, nodes):
        return read_attributes
    return find_description(kind)[1].drawing.look


def _chosen(state: State) -> tuple[str | None, ...]:
    return state.color, state.badge, state.arrow


def read_attributes(node: Any) -> Look:
    """Return a look with the node's public and chosen attributes, and its keys."""
    state = state_of(type(node)) or NO_FACTS
    data = dotted_attributes(node)
    public = [name for name in data if not name.startswith("_")]
    public.sort(key=lambda name: name.count("."))  # helpers must not crowd out the rest
    shown = {name: data[name] for name in public[:MAX_ATTRIBUTES]}
    for name in filter(None, _chosen(state)):
        if name in data or hasattr(node, name):
            shown[name] = getattr(node, name, data.get(name))
    values = {name: _summary(value) for name, value in shown.items()}
    keys = []
    if state.keys is not None:
        bits = id_bits_of(node.config)
        latest = stored_keys(node, state)[-MAX_KEYS:]
        keys = [Key(key, f"key {short(key, bits)[:4]}") for key in latest]
    return Look(keys=keys, data=Attributes(values))


def _summary(value: Any) -> Value:
    if size := large_size(value, MAX_ITEMS):
        return Value("size", size, _addresses(islice(value, MAX_ARROWS)))
    form, content = unpack(value)
    if form == "scalar":
        return _scalar_summary(content)
    if peers := _addresses([value]):
        return Value("peer", peers[0])
    if isinstance(value, tuple) and 0 < len(value) <= 3 and all(map(_is_short, value)):
        return Value("word", tuple(value))  # such as a ballot
    if form in ("mapping", "set", "sequence"):
        first = content[:MAX_ARROWS]
        items = [key for key, _ in first] if form == "mapping" else first
        return Value("size", len(content), _addresses(items))
    text = content if form == "text" else value_text(value, max_chars=4 * MAX_CHARS)
    return Value("word", _Text(text))


def _scalar_summary(value: Any) -> Value:
    match value:
        case None:
            return Value("none", None)
        case Enum():
            return Value("word", _Text(value_text(value, max_chars=MAX_CHARS)))
        case bool():
            return Value("flag", value)
        case Id():
            return Value("number", Id(value))
        case numbers.Integral():
            return Value("number", int(value))
        case numbers.Real():
            return Value("number", float(value))
        case str():
            return Value("word", str.__str__(value[: 4 * MAX_CHARS]))
        case bytes() | bytearray():
            return Value("word", bytes(value[: 4 * MAX_CHARS]))
    return Value("word", _Text(value_text(value, max_chars=MAX_CHARS)))


def _is_short(value: Any) -> bool:
    if type(value) is str:
        return len(value) <= MAX_CHARS
    return type(value) in (int, Id, float, bool) or value is None or is_address(value)


def _addresses(items: Iterable[Any]) -> tuple[Any, ...]:
    candidates = (item.address if isinstance(item, Contact) else item for item in items)
    return tuple(
        sorted(tuple(address) for address in candidates if is_address(address))
    )


Column = dict[str, Value]
"""One attribute at all nodes that have it, by node name."""


class AttributePicture:
    """Turns the nodes' attributes into looks, and keeps the legend of the latest."""

    def __init__(self, state: State, name_of: NameOf) -> None:
        self._state = state
        self._name_of = name_of
        self._id_bits = 160
        self._first_values: dict[str, Value] = {}
        self._varied: set[str] = set()  # between nodes, or over time
        self._badge: str | None = None
        self._hues: dict[str, Hue] = {}  # also of categories that are gone
        self.colors: dict[str, Hue] = {}
        self.scale = ""
        self.notes: tuple[str, ...] = ()

    def copy(self) -> AttributePicture:
        """Return a picture that begins with the same choices."""
        twin = copy(self)
        twin._first_values = dict(self._first_values)
        twin._varied = set(self._varied)
        twin._hues = dict(self._hues)
        return twin

    def draw(self, overview: Overview) -> dict[str, Look]:
        """Return the look of each living node."""
        self._id_bits = overview.id_bits
        self.colors = {}
        columns = self._columns(overview.looks)
        looks = {name: Look(keys=look.keys) for name, look in overview.looks.items()}
        state = self._state
        color = self._choose_color(columns) if state.color is None else state.color
        arrow = self._choose_arrow(columns) if state.arrow is None else state.arrow
        badge = self._choose_badge(columns) if state.badge is None else state.badge
        notes = [
            f"no node has a value of {attribute!r} to draw"
            for attribute in _chosen(state)
            if attribute and attribute not in columns
        ]
        if color in columns:
            self._add_colors(looks, color, columns[color])
        if arrow in columns:
            self._add_arrows(looks, arrow, columns[arrow])
        if badge in columns:
            what = "number" if _kinds(columns[badge]) <= {"number", "size"} else "text"
            # A bare number that nobody has asked for would look like a hop's.
            form = "[{}]" if state.badge is None else "{}"
            title = _title(badge, columns[badge])
            notes.append(f"{form.format(what)} on each node: {title}")
            for name, value in columns[badge].items():
                if value.kind != "none":
                    text = form.format(self._text(value, MAX_BADGE_CHARS))
                    looks[name] = looks[name]._replace(badge=text)
        others = {k: column for k, column in columns.items() if k not in (color, badge)}
        self.notes = (*notes, *self._common_values(others, len(looks)))
        return looks

    def _columns(self, looks: Mapping[str, Look]) -> dict[str, Column]:
        columns: dict[str, Column] = {}
        for node, look in looks.items():
            values = look.data.values if isinstance(look.data, Attributes) else {}
            for name, reported in values.items():
                is_node = is_id(reported.plain) and self._name_of(reported.plain)
                value = Value("peer", reported.plain) if is_node else reported
                columns.setdefault(name, {})[node] = value
                if self._first_values.setdefault(name, value) != value:
                    self._varied.add(name)
        # What is constant inside a helper object is mostly a library's settings.
        wanted = {*self._varied, *_chosen(self._state)}
        return {
            name: column
            for name, column in columns.items()
            if "." not in name or name in wanted
        }

    # Choosing. Among equals, the order is that of the assignments in ``__init__``.

    def _choose_color(self, columns: Mapping[str, Column]) -> str:
        """Prefer what has varied, and then a word to a flag; skip unique labels."""
        fit = []
        for name, column in columns.items():
            count = _count_values(column)
            is_label = count > MAX_CATEGORIES or count == len(column) > 3
            if (
                _kinds(column) in ({"word"}, {"flag"}, {"word", "flag"})
                and not is_label
            ):
                fit.append(name)
        return min(
            fit,
            key=lambda x: (x not in self._varied, "word" not in _kinds(columns[x])),
            default="",
        )

    def _choose_arrow(self, columns: Mapping[str, Column]) -> str:
        """Return the first attribute with which some node points to another."""
        for name, column in columns.items():
            targets = ((node, self._peers(x)) for node, x in column.items())
            if _kinds(column) == {"peer"} and any(set(x) - {own} for own, x in targets):
                return name
        return ""

    def _choose_badge(self, columns: Mapping[str, Column]) -> str:
        """Keep the badge while it tells nodes apart; else take what does that best."""
        counts = {
            name: _count_values(column)
            for name, column in reversed(list(columns.items()))
            if _kinds(column) in ({"number"}, {"size"})
        }

        def rank(name: str) -> tuple[int, ...]:
            differs = counts[name] > 1
            is_number = _kinds(columns[name]) == {"number"}
            is_kept = name == self._badge and name in self._varied
            return differs, differs and is_number, is_kept, is_number, counts[name]

        self._badge = max(counts, key=rank, default="")
        return self._badge

    # Drawing.

    def _add_colors(self, looks: dict[str, Look], name: str, column: Column) -> None:
        if _kinds(column) <= {"number", "size"} and all(
            map(_is_scalable, column.values())
        ):
            self.scale = _title(name, column)
            for node, value in column.items():
                looks[node] = looks[node]._replace(color=float(value.plain))
            return
        title = _title(name, column)
        texts = {value: self._text(value) for value in set(column.values())}
        categories = {}
        for node, look in looks.items():
            category = f"{cut(name, MAX_CHARS)} is not set"
            if node in column:
                category = f"{title} = {texts[column[node]]}"
            categories[category] = node in column and bool(column[node].plain)
            looks[node] = look._replace(color=category)
        for category, is_set in sorted(categories.items()):
            self.colors[category] = (
                self._hue(category, categories) if is_set else "gray"
            )

    def _hue(self, category: str, shown: Mapping[str, bool]) -> Hue:
        """Return a free hue; if possible, one that the text alone determines."""
        if category not in self._hues:
            if len(self._hues) >= MAX_CATEGORIES:
                self._hues = {k: x for k, x in self._hues.items() if k in shown}
            first = crc32(category.encode(errors="replace")) % (len(CATEGORY_HUES) - 2)
            order = *CATEGORY_HUES[first:], *CATEGORY_HUES[:first], ARROW_HUE
            self._hues[category] = min(order, key=list(self._hues.values()).count)
        return self._hues[category]

    def _add_arrows(self, looks: dict[str, Look], name: str, column: Column) -> None:
        arrow = f"arrow to {cut(name, MAX_CHARS)}"
        if any(x.kind == "size" and x.plain > MAX_ARROWS for x in column.values()):
            arrow += f" (up to {MAX_ARROWS})"
        ring = f"{cut(name, MAX_CHARS)} is the node itself"
        for node, value in column.items():
            peers = self._peers(value)
            trails = [Trail((node, peer), "", arrow) for peer in peers if peer != node]
            rings = [ring] * (node in peers)
            looks[node] = looks[node]._replace(trails=trails, rings=rings)
            self.colors |= dict.fromkeys([arrow] * bool(trails) + rings, ARROW_HUE)

    def _peers(self, value: Value) -> list[str]:
        peers = [value.plain] if value.kind == "peer" else value.peers
        return [name for name in map(self._name_of, peers) if name]

    def _common_values(self, columns: Mapping[str, Column], nodes: int) -> list[str]:
        """Return a note on the values that all nodes share, changed ones first."""
        common = [
            f"{_title(name, column)} = {self._text(next(iter(column.values())))}"
            for name, column in sorted(
                columns.items(), key=lambda x: x[0] not in self._varied
            )
            if len(column) == nodes and _count_values(column) == 1
        ]
        return [f"at every live node: {', '.join(common[:MAX_COMMON_VALUES])}"] * bool(
            common
        )

    def _text(self, value: Value, max_chars: int = MAX_CHARS) -> str:
        if isinstance(value.plain, _Text):
            return cut(value.plain, max_chars)
        if isinstance(value.plain, float):
            return f"{value.plain:.4g}"
        is_count = value.kind == "number" and not is_id(value.plain)
        if is_count and 10 ** (max_chars - 1) <= abs(value.plain) < 10**300:
            return f"{value.plain:.3g}"  # cutting digits off would change the number
        return value_text(value.plain, self._name_of, max_chars, self._id_bits)


def _kinds(column: Column) -> set[Kind]:
    return {value.kind for value in column.values()} - {"none"}


def _count_values(column: Column) -> int:
    return len({value.plain for value in column.values()})


def _is_scalable(value: Value) -> bool:
    if isinstance(value.plain, float):
        return isfinite(value.plain)
    return value.kind != "none" and not is_id(abs(value.plain))


def _title(name: str, column: Column) -> str:
    shown = cut(name, MAX_CHARS)
    return f"len({shown})" if "size" in _kinds(column) else shown
