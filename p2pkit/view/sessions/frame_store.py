"""A view's recorded frames and node positions, and the messages that send them."""

from collections.abc import Iterable, Mapping, Sequence
from itertools import accumulate
from typing import Any

from p2pkit.core import LocalProtocolError
from p2pkit.observe.frames import Film, Frame, Mark, Scene
from p2pkit.view.model.layout import EAGER, ID_LAYOUTS, Layouter, Position, overlay_of
from p2pkit.view.model.partition import has_free_positions, sides_of
from p2pkit.view.model.picture import KEY_MARKER, MESSAGE_COLORS, message_colors
from p2pkit.view.model.route import layout_beside_figure
from p2pkit.view.render.network import overlay_model
from p2pkit.view.sessions.history import MAX_HISTORY_ITEMS, History
from p2pkit.view.sessions.messages import plain_frame

MAX_INITIAL_ITEMS = 20_000
"""Maximum history sent to a new tab or saved in a page: a few megabytes."""


class FrameStore:
    """The recorded frames and node positions of one view; not thread-safe.

    `layout` is as for `still`. `id_bits` is inferred from the ids if not given.
    `important` are the message types that get a color; if empty, the first ones seen.
    `is_default` says that the user did not ask for this layout.
    """

    def __init__(
        self,
        layout: str | Mapping[str, Position] | None,
        id_bits: int | None = None,
        important: Sequence[str] = (),
        *,
        is_default: bool = False,
    ) -> None:
        self._is_default = is_default
        self.history = History()
        self._layouter = Layouter(layout, id_bits)
        self._id_bits = id_bits
        self._resting: Layouter | None = None  # while `make_room` has changed it
        self._has_figure = False
        self.key: int | None = None  # the path's target key, if it is a lookup
        self.colors = message_colors(important[: len(MESSAGE_COLORS)])
        self._fixed_colors = bool(important)

    @property
    def film(self) -> Film:
        """The recorded frames."""
        return self.history.film

    @property
    def places(self) -> dict[str, Position | None]:
        """The position of each node and of the target key."""
        return {**self._layouter.places, **self.key_position()}

    @property
    def _is_free(self) -> bool:
        """Whether the positions in the nodes' looks go before the layout."""
        return self._is_default or self._layouter.is_free

    @property
    def may_split(self) -> bool:
        """Whether the sides of a partition may leave their places in the layout."""
        has_left_row = self._resting is not None
        layout = self.layout
        if layout is None and self._layouter.is_free:
            layout = "circle"  # no links are known, as in a very large mesh
        return has_left_row or has_free_positions(
            layout, is_default=self._is_free, is_mesh=self._layouter.is_mesh
        )

    @property
    def layout(self) -> str | None:
        """The name of the layout in use; None if it has none."""
        return self._layouter.layout

    def make_room(self, has_figure: bool) -> dict[str, Position]:
        """Use a layout that suits a figure and a partition; return the changes."""
        self._has_figure = has_figure
        before = self._layouter
        is_released = before.keeps_tree and not has_figure
        before.keeps_tree = has_figure
        if is_released and before.layout == "tree":
            return before.update(self.film.scene())
        may_change = before.layout == "id-tree" or self._resting is not None
        needs_room = has_figure or (may_change and self._has_partition())
        if needs_room and self._is_default and before.layout == "id-tree":
            layout = layout_beside_figure(before.layout, overlay_of(self.film.scene()))
            self._layouter = Layouter(layout, self._id_bits)
            self._resting = before
        elif not needs_room and self._resting is not None:
            self._layouter = self._resting
            self._resting = None
        else:
            return {}
        self._layouter.update(self.film.scene())
        return dict(self._layouter.places)

    def _has_partition(self) -> bool:
        scene = self.film.scene()
        return len(sides_of(scene.nodes, scene.notes.values())) > 1

    def layout_for_still(self, scene: Scene) -> str | dict[str, Position] | None:
        """Return the layout in which a still of `scene` looks like the view."""
        if self._is_free and any(x.position for x in scene.looks.values()):
            return None
        if self._layouter.layout in ID_LAYOUTS:
            return self._layouter.layout
        placed = {name: place for name, place in self.places.items() if place}
        return dict.fromkeys(scene.nodes, (0.0, 0.0)) | placed

    def key_position(self) -> dict[str, Position | None]:
        """Map the marker of a lookup's target key to its position, or to None."""
        if self.key is None:
            return {}
        return {KEY_MARKER: self._layouter.key_position(self.key)}

    def append(self, frames: Sequence[Frame], now_s: float) -> dict[str, Any]:
        """Add frames; return the message that sends them to views.

        Its `after` field is the previous frame's number, so a view can detect a gap.
        """
        after = self.history.number
        frames = self.history.append(frames)
        # Update the layout only if needed: copying the scene for every batch is costly.
        is_due = any(self._needs_layout(frame) for frame in frames)
        places: dict[str, Position | None] = {}
        if is_due and (moved := self._layouter.update(self.film.scene())):
            places = {**moved, **self.key_position()}
        has_faults = any(note.groups for frame in frames for note in frame.notes)
        if has_faults and (moved := self.make_room(self._has_figure)):
            places = {**moved, **self.key_position()}
        marks = (mark for frame in frames for mark in frame.marks)
        self.add_colors(mark.label for mark in marks if mark.kind == "message")
        return {
            "type": "frames",
            "after": after,
            "now_s": max(now_s, frames[-1].at_s),
            "frames": [plain_frame(frame) for frame in frames],
            "places": places,
            "may_split": self.may_split,
            "colors": self.colors,
        }

    def add_colors(self, kinds: Iterable[str]) -> None:
        """Assign unused colors to new message types, unless the colors are fixed."""
        if not self._fixed_colors and len(self.colors) < len(MESSAGE_COLORS):
            wanted = list(dict.fromkeys([*self.colors, *kinds]))[: len(MESSAGE_COLORS)]
            if len(wanted) > len(self.colors):
                self.colors = message_colors(wanted)

    def rewind(self, at_s: float, frames: Sequence[Frame]) -> None:
        """Drop the frames from `at_s` on, and continue with a new feed's frames."""
        self.history.drop_from(at_s)
        self.append(self.history.switch_feed(frames, at_s), at_s)

    def mark(self, number: int, index: int) -> Mark:
        """Return a recorded message or event marker, by frame number and index."""
        for frame in reversed(self.film.between(-1.0, float("inf"))):
            if frame.number == number and index < len(frame.marks):
                return frame.marks[index]
        reason = "this message is no longer in the recording"
        raise LocalProtocolError(reason)

    def _needs_layout(self, frame: Frame) -> bool:
        is_open = self._layouter.layout is None and bool(frame.linked)
        if self._layouter.awaits_tree:
            is_open |= any(edge[2] == EAGER for edge in frame.linked + frame.unlinked)
        known = self._layouter.places
        ids = self._layouter.ids
        return (
            is_open
            or bool(frame.gone)
            or any(ids.get(name) != look.at for name, look in frame.looks.items())
            or any(node.name not in known for node in frame.nodes)
        )

    def relayout(self, layout: str | None) -> dict[str, Any]:
        """Recompute the layout; return the message that sends the new positions."""
        moved = self._layouter.update(self.film.scene())  # it may hold old edges
        moved |= self._layouter.relayout(layout)
        self._is_default &= layout is None
        self._resting = self._resting if layout is None else None
        return self.places_message(moved)

    def places_message(self, moved: Mapping[str, Position]) -> dict[str, Any]:
        """Return the message that sends the positions of some nodes, and of the key."""
        return {
            "type": "places",
            "places": {**moved, **self.key_position()},
            "is_free": self._is_free,
            "may_split": self.may_split,
        }

    def initial_state(self, frames: Sequence[Frame]) -> dict[str, Any]:
        """Return a view's initial state: frames, positions and the first picture."""
        return {
            "film": [plain_frame(frame) for frame in frames],
            "is_free": self._is_free,
            "may_split": self.may_split,
            "limit": MAX_HISTORY_ITEMS,
            "places": self.places,
            "colors": self.colors,
            "model": overlay_model(self.film.scene(), self._layouter.places),
        }

    def node_names(self) -> dict[Any, str]:
        """Return the name of each node by its id and by its address."""
        nodes = self.film.scene().nodes.values()
        return {key: node.name for node in nodes for key in (node.address, node.id)}

    def first_frames(self) -> list[Frame]:
        """Return a full snapshot and the oldest frames, up to `MAX_INITIAL_ITEMS`."""
        first, *frames = self.history.frames()
        return [first, *frames[: _count_fitting(frames)]]

    def last_frames(self) -> list[Frame]:
        """Return a full snapshot and the newest frames, up to `MAX_INITIAL_ITEMS`."""
        first, *frames = self.history.frames()
        count = _count_fitting(frames[::-1])
        if count < len(frames):
            first = self.film.scene(frames[-count - 1].at_s).frame()
        return [first, *(frame for frame in frames if frame.number > first.number)]


def _count_fitting(frames: Sequence[Frame]) -> int:
    totals = accumulate(frame.items for frame in frames)
    return sum(total <= MAX_INITIAL_ITEMS for total in totals)
