"""Explore: sliders that run an experiment again and redraw its plot."""

import math
import re
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from copy import deepcopy
from html import escape
from itertools import chain, product
from typing import Any

from p2pkit.classroom.experiments import report_progress
from p2pkit.classroom.widgets import output
from p2pkit.core.libraries import load
from p2pkit.introspection import type_hints

Position = tuple[int, ...]
"""For each slider, the index of its value."""

MAX_CACHED = 64
"""Maximum figures kept per widget, at under 1 MB each."""
MAX_SITE_FRAMES = 16
"""Maximum combinations precomputed for a site; beyond it one slider moves at a time."""

_DEBOUNCE_S = 0.05
"""How long sliders must rest before a run, so that a drag skips values on its way."""

_GHOST_COLORS = {"Gray": "#b4b4b4", "Pink": "#ffa3c4", "Tan": "#e0b884"}
"""Pale colors for the previous plot, in order of preference."""
_GHOST_STYLE = {"linewidth": 0.8, "markersize": 4, "markeredgewidth": 0.8}
_DISTINCT_RGB = 0.3
"""Two colors can be told apart from this distance on, with channels from 0 to 1."""

_SLIDER_JS = (
    "const all=[...this.querySelectorAll('input')],"
    "find=()=>this.querySelector(`[data-at='${all.map(s=>s.value)}']`);"
    "if(!find())for(const s of all)if(s!==event.target)s.value=s.defaultValue;"
    "for(const f of this.querySelectorAll('[data-at]'))f.hidden=f!==find();"
    "for(const s of all){const t=s.dataset.labels.split('\\n')[s.value];"
    "s.nextElementSibling.textContent=t;s.setAttribute('aria-valuetext',t)}"
)


class Explore:
    """Show a plot with a slider for each of its parameters.

    A slider's move runs `draw` in a background thread. Plots are cached. Runs made
    with `each` or `sweep` move a progress bar, and stop when a slider moves again.
    The previous plot stays behind the new one, if both have the same axes. It is thin
    and gray, or has another pale color if the new plot uses gray.

    Parameters
    ----------
    draw : callable
        ``draw(ax, **values)`` runs the experiment and draws on the matplotlib axes
        `ax`, without ``pyplot``. For several panels, call ``ax.remove()`` and use
        ``figure.subplots`` of the figure that it had.
    **sliders : iterable
        The values of each parameter. A slider starts at the parameter's default in
        `draw`, or else at its first value.

    Raises
    ------
    ValueError
        If a slider has no values, lacks its default, or is no parameter of `draw`.
    """

    def __init__(self, draw: Callable[..., object], /, **sliders: Iterable[Any]):
        self.draw = draw
        self.sliders = {name: list(values) for name, values in sliders.items()}
        self.start = _start(draw, self.sliders)
        self._cache: dict[Position, Any] = {}

    def __repr__(self) -> str:
        return f"Explore: {', '.join(self.sliders)}"

    def _ipython_display_(self) -> None:
        name = getattr(self.draw, "__name__", "")
        output.display(
            f"Explore {name}: {self._ranges(self.start)}",
            self.static_html,
            self.site_html,
            lambda saved, keep: output.with_focus(_LiveWidget(self, saved, keep).box),
        )

    def values(self, position: Position) -> dict[str, Any]:
        """Return the parameters at a position of the sliders."""
        pairs = zip(self.sliders.items(), position, strict=True)
        return {name: values[index] for (name, values), index in pairs}

    def moves(self) -> list[Position]:
        """Return the positions that differ from the start in exactly one slider."""
        return [
            (*self.start[:slider], index, *self.start[slider + 1 :])
            for slider, values in enumerate(self.sliders.values())
            for index in range(len(values))
            if index != self.start[slider]
        ]

    def plot(self, position: Position) -> str:
        """Return the plot at a position as HTML, using the cache."""
        return self._plot(position, position)

    def _plot(self, position: Position, previous: Position) -> str:
        old = self._cache.get(previous) if previous != position else None
        if position not in self._cache:
            figure = load("matplotlib.figure", "view").Figure((7.0, 3.4), dpi=100)
            self.draw(figure.subplots(), **self.values(position))
            if len(self._cache) >= MAX_CACHED:
                del self._cache[next(iter(self._cache))]
            self._cache[position] = figure
        cached = self._cache[position]  # it stays without a ghost
        # Share the units: those of text labels cannot be copied.
        axes = cached.findobj(load("matplotlib.axis", "view").Axis)
        figure = deepcopy(cached, {id(axis.units): axis.units for axis in axes})
        pairs = zip(figure.axes, old.axes if old else (), strict=False)
        color = _ghost_color(figure)
        ghosts = [
            ghost
            for ax, before in pairs
            for ghost in _draw_ghost(ax, before, _GHOST_COLORS[color])
        ]
        note = f"<p>{color}: {escape(self._settings(previous))}</p>" if ghosts else ""
        return output.image(figure) + note

    def widget(self) -> Any:
        """Return the interactive ipywidgets version."""
        return _LiveWidget(self, None, lambda *_: None).box

    def static_html(self) -> str:
        """Return HTML without scripts: the initial plot and the sliders' ranges."""
        return self._still(self.start, self.plot(self.start))

    def _still(self, position: Position, plot: str) -> str:
        ranges = escape(self._ranges(position))
        caption = f"<p><b>Explore.</b> Run this cell for sliders: {ranges}.</p>"
        return output.with_border("explore", caption + plot)

    def _settings(self, position: Position) -> str:
        return ", ".join(f"{k} = {_label(v)}" for k, v in self.values(position).items())

    def _ranges(self, position: Position) -> str:
        return "; ".join(
            f"{name} = {_label(value)} ({', '.join(map(_label, self.sliders[name]))})"
            for name, value in self.values(position).items()
        )

    def site_html(self) -> str:
        """Return HTML for a page without a kernel: sliders over precomputed plots."""
        sizes = [len(values) for values in self.sliders.values()]
        is_whole = math.prod(sizes) <= MAX_SITE_FRAMES
        positions = (
            product(*map(range, sizes)) if is_whole else [self.start, *self.moves()]
        )
        self.plot(self.start)  # the ghost in all other frames
        frames = "".join(
            f'<div data-at="{",".join(map(str, position))}"'
            f"{'' if position == self.start else ' hidden'}>"
            f"{self._plot(position, self.start)}</div>"
            for position in positions
        )
        controls = "".join(
            _range_input(name, [escape(_label(value)) for value in values], index)
            for (name, values), index in zip(
                self.sliders.items(), self.start, strict=True
            )
        )
        hint = "Move a slider." if is_whole else "On this page, one moves at a time."
        form = (
            f'<form autocomplete="off" oninput="{_SLIDER_JS}">{controls}{frames}</form>'
        )
        return output.with_border("explore", f"<p><b>Explore.</b> {hint}</p>{form}")


class _StaleError(Exception):
    """A slider has moved since this run began."""


class _LiveWidget:
    """The sliders of an `Explore`, and the thread that redraws its plot."""

    def __init__(self, explore: Explore, saved: Any, keep: output.Keep) -> None:
        widgets = load("ipywidgets", "notebook")
        self._explore = explore
        self._keep = keep
        self._shown = explore.start
        self._lock = threading.Lock()
        self._moved = threading.Event()
        self._is_running = False
        width = f"{max(map(len, explore.sliders)) + 2}ch"
        self._sliders = [
            widgets.SelectionSlider(
                options=[(_label(value), i) for i, value in enumerate(values)],
                value=index,
                description=name,
                style={"description_width": width},
                layout={"width": "32em", "max_width": "95%"},
            )
            for (name, values), index in zip(
                explore.sliders.items(), explore.start, strict=True
            )
        ]
        self._bar = widgets.FloatProgress(
            max=1, description="running", layout={"visibility": "hidden"}
        )
        self._plot = widgets.HTML(explore.plot(explore.start))
        for slider, index in zip(self._sliders, saved or explore.start, strict=True):
            slider.observe(self._on_move, "value")
            slider.value = index
        self.box = output.column("explore", [*self._sliders, self._bar, self._plot])

    def _position(self) -> Position:
        return tuple(slider.value for slider in self._sliders)

    def _on_move(self, _: object) -> None:
        self._moved.set()
        with self._lock:
            if not self._is_running:
                self._is_running = True
                threading.Thread(target=self._redraw_loop, daemon=True).start()

    def _redraw_loop(self) -> None:
        """Redraw until the plot matches the sliders' current position."""
        while True:
            self._bar.value = 0
            self._bar.layout.visibility = "visible"
            while self._moved.wait(_DEBOUNCE_S):
                self._moved.clear()
            position = self._position()
            html = self._run(position)
            with self._lock:
                if html is not None and position == self._position():
                    self._keep(position, self._explore._still(position, html))
                    self._plot.value = html
                    self._shown = position
                    self._bar.layout.visibility = "hidden"
                    self._is_running = False
                    return

    def _run(self, position: Position) -> str | None:
        def report(share: float) -> None:
            if position != self._position():
                raise _StaleError
            self._bar.value = share

        try:
            with report_progress(report):
                return self._explore._plot(position, self._shown)
        except _StaleError:
            return None
        except Exception as error:  # noqa: BLE001 - a thread has no cell to raise in
            values = self._explore.values(position)
            reason = f"The run with {values} failed: {type(error).__name__}: {error}"
            return f'<pre role="alert">{escape(reason)}</pre>'


def _ghost_color(figure: Any) -> str:
    """Return the name of the first ghost color that is unlike all colors of a plot."""
    to_rgb = load("matplotlib.colors", "view").to_rgb
    used = [color for ax in figure.axes for color in _colors(ax)]

    def distance(name: str) -> float:
        ghost = to_rgb(_GHOST_COLORS[name])
        return min([_DISTINCT_RGB, *(math.dist(ghost, color) for color in used)])

    return max(_GHOST_COLORS, key=distance)


def _colors(ax: Any) -> Iterator[list[float]]:
    """Yield the RGB colors of lines, dots and bars, as they look on white."""
    to_rgba = load("matplotlib.colors", "view").to_rgba_array
    groups = [to_rgba(line.get_color(), line.get_alpha()) for line in ax.lines]
    for shape in (*ax.patches, *ax.collections):
        groups += [to_rgba(shape.get_facecolor()), to_rgba(shape.get_edgecolor())]
    for *rgb, alpha in chain(*groups):
        yield [1 - alpha * (1 - channel) for channel in rgb]


def _draw_ghost(ax: Any, old: Any, color: str) -> list[Any]:
    """Draw the lines, dots and bars of `old` on `ax`; return what was drawn."""
    if not ax.axison or _meaning(ax) != _meaning(old):
        return []
    drawn = []
    has_bars = any(patch.get_fill() for patch in ax.patches)
    look = {"color": color, "zorder": 1.5 if has_bars else 0.9}  # over bars only
    look |= _GHOST_STYLE | {"fillstyle": "none"}  # a fill would tint translucent dots
    for line in old.lines:
        if line.get_transform() is old.transData:  # not a reference line
            style = {k: getattr(line, f"get_{k}")() for k in ("ls", "ds", "marker")}
            drawn += ax.plot(*line.get_xydata().T, **style, **look)
    for dots in old.collections:
        if dots.get_offset_transform() is old.transData:
            drawn += ax.plot(*dots.get_offsets().T, "o", **look)
    for bar in old.patches:
        if bar.get_data_transform() is old.transData:
            outline = bar.get_patch_transform().transform_path(bar.get_path())
            drawn += ax.plot(*outline.vertices.T, **look)
    if drawn and not ax.get_autoscalex_on():
        ax.set_xlim(_widened(ax.get_xlim(), old.get_xlim()))
    if drawn and not ax.get_autoscaley_on():
        ax.set_ylim(_widened(ax.get_ylim(), old.get_ylim()))
    return drawn


def _widened(limits: Sequence[float], other: Sequence[float]) -> tuple[float, float]:
    """Return an axis's limits, in their direction, so that they include `other`."""
    low = min(*limits, *other)
    high = max(*limits, *other)
    return (low, high) if limits[0] <= limits[1] else (high, low)


def _meaning(ax: Any) -> list[object]:
    """Return what must be equal for two plots to share axes: labels and categories."""
    ticks = [label.get_text() for label in ax.get_xticklabels() + ax.get_yticklabels()]
    names = [tick for tick in ticks if re.match(r"[^$]*[A-Za-z]", tick)]
    return [ax.get_xlabel(), ax.get_ylabel(), ax.get_xscale(), ax.get_yscale(), names]


def _start(draw: Callable[..., object], sliders: dict[str, list[Any]]) -> Position:
    signature = type_hints.signature(draw)
    if not sliders:
        reason = "Explore needs a slider; pass its values, such as k=[2, 4, 8]"
        raise ValueError(reason)
    try:
        signature.bind("ax", **sliders)
    except TypeError as error:
        reason = (
            f"Explore cannot call a function of {signature} with axes and the sliders "
            f"{list(sliders)}: {error}; define it as draw(ax, {', '.join(sliders)})"
        )
        raise ValueError(reason) from None
    defaults = {
        name: parameter.default
        for name, parameter in signature.parameters.items()
        if parameter.default is not parameter.empty
    }
    for name, values in sliders.items():
        if not values:
            reason = f"the slider {name} has no values; pass a list of them"
            raise ValueError(reason)
        if defaults.setdefault(name, values[0]) not in values:
            reason = (
                f"the default {name}={defaults[name]!r} is not among the slider's "
                f"values {values}; add it, or change the default"
            )
            raise ValueError(reason)
    return tuple(values.index(defaults[name]) for name, values in sliders.items())


def _label(value: object) -> str:
    return f"{value:g}" if isinstance(value, float) else str(value)


def _range_input(name: str, labels: list[str], index: int) -> str:
    return (
        f'<label>{escape(name)} <input type="range" min="0" max="{len(labels) - 1}" '
        f'value="{index}" data-labels="{"&#10;".join(labels)}" '
        f'aria-valuetext="{labels[index]}"> <output>{labels[index]}</output>'
        "</label><br>"
    )
