"""Turns recorded runs into the plain data that a code view and its still draw.

A *story* has one side, or two if it compares. It has chapters, and each of their steps
is a list with one entry for each side. Text from users stays unescaped here.
"""

from collections.abc import Iterable, Sequence
from itertools import islice
from math import cos, sin, tau
from typing import Any

from p2pkit.core import Address
from p2pkit.core.context import is_public_method
from p2pkit.core.value_text import value_text
from p2pkit.view.code.pictures import StepLooks
from p2pkit.view.code.source import Listing
from p2pkit.view.code.tracer import MAX_STEPS, CodeRun, Effect, Step
from p2pkit.view.model.layout import Position
from p2pkit.view.render.network import OPTIONS
from p2pkit.view.sessions.messages import COLORS
from p2pkit.view.text import escape_controls

Story = dict[str, Any]

MAX_EFFECT_LINES = 12

VALUE_CHARS = 72
DIFFERING_CHARS = 240
"""The length of a value's text; the second where short ones would look the same."""

MESSAGE_CHARS = 120
"""The length of a message's text: room for an id, an address and a few counters."""


class Narrator:
    """Puts the steps of one run into words, and into rows of its listing."""

    def __init__(self, run: CodeRun) -> None:
        self.run = run
        self.listing = Listing(run.tracer.kind)
        self.listing.add(list(run.tracer.functions.values()))
        self.looks = StepLooks(run)
        self.edited_rows: list[int] = []
        self._names: dict[Address | int, str] = {x.id: x.name for x in run.nodes}
        self._names |= {node.address: node.name for node in run.nodes}

    def side(self, title: str = "") -> dict[str, Any]:
        """Return what all steps share: the source and the picture's nodes."""
        run = self.run
        return {
            "title": title,
            **self.source(),
            "edited": self.edited_rows,
            "places": _fitted((x.name for x in run.nodes), run.places or {}),
            "links": list(run.links),
            "palette": COLORS,
            "options": OPTIONS,
        }

    def source(self) -> dict[str, Any]:
        """Return the rows of the listing, and the titles of its functions."""
        titles = [function.title for function in self.listing.functions]
        return {"rows": [list(row) for row in self.listing.rows], "functions": titles}

    def skip_to(self, steps: Iterable[Step], first: int | None) -> None:
        """Begin again at an index of some steps, or after them all."""
        self.looks = StepLooks(self.run)
        self.looks.pass_over(islice(steps, first))

    def step(self, step: Step, other: Step | None = None) -> dict[str, Any]:
        """Return the next step; effects are marked if its counterpart lacks them."""
        ran = self.listing.rows_of(step.lines)
        sends = (effect.peer for effect in step.effects if effect.kind == "send")
        return {
            "at_s": step.at_s,
            "node": self._name(step.node),
            "sender": step.cause.peer and self._name(step.cause.peer),
            "targets": list(dict.fromkeys(map(self._name, sends))),
            "dead": [self._name(node) for node in step.dead],
            "is_call": is_call(step, self.run.tracer.kind),
            "text": escape_controls(step.text or self._cause_text(step)),
            "effects": self._effect_lines(step, other),
            "ran": ran,
            "only": [],
            "shown": self.listing.excerpt(ran, self.edited_rows),
            "follows_gap": step.follows_gap,
            **self.looks.after(step),
        }

    def _name(self, address: Address | None) -> str:
        return "" if address is None else self._show(address)

    def _show(self, value: Any, max_chars: int = VALUE_CHARS) -> str:
        return value_text(value, self._names.get, max_chars, self.run.id_bits)

    def _cause_text(self, step: Step) -> str:
        node = self._name(step.node)
        kind, value, peer = step.cause
        if kind == "message":
            message = self._show(value, MESSAGE_CHARS)
            return f"{node} receives {message} from {self._name(peer)}"
        if kind == "timer" and value:
            return f"No reply in time: {value} raises RequestTimeout at {node}"
        if kind == "timer":
            return f"A timer fires at {node}"
        method, arguments = value
        if method == "__init__":
            return f"{node} is created"
        if arguments is None:
            return f"{node} continues {method}"
        parts = (f"{name}={self._show(x, 32)}" for name, x in arguments.items())
        return f"{node}.{method}({', '.join(parts)}) is called"

    def _effect_lines(self, step: Step, other: Step | None) -> list[list[Any]]:
        """Return the kind and the text of each effect, and whether it differs."""
        unmatched = list(other.effects) if other else []
        differing = []
        for effect in step.effects:
            differing.append(other is not None and effect not in unmatched)
            if effect in unmatched:
                unmatched.remove(effect)
        lookalikes = {self._effect_text(effect, VALUE_CHARS) for effect in unmatched}
        lines: list[list[Any]] = []
        previous = None
        for effect, differs in zip(step.effects, differing, strict=True):
            if effect.kind == "timeout" and not differs:
                continue
            text = self._effect_text(effect, VALUE_CHARS)
            if differs and text in lookalikes:
                text = self._effect_text(effect, DIFFERING_CHARS)
            if effect.kind == "send" and previous == ("send", effect.value, differs):
                lines[-1][1] += f", {self._name(effect.peer)}"
            else:
                lines.append([effect.kind, escape_controls(text), differs])
            previous = effect.kind, effect.value, differs
        lines.sort(key=lambda line: line[0] == "event")  # last: only observers see them
        return _shortened(lines, step)

    def _effect_text(self, effect: Effect, max_chars: int) -> str:
        kind, value, peer = effect

        def show(part: Any) -> str:
            return self._show(part, max_chars)

        match kind:
            case "send":
                message = self._show(value, max(max_chars, MESSAGE_CHARS))
                return f"sends {message} to {self._name(peer)}"
            case "timer":
                return f"sets a timer for {show(value)} s"
            case "timeout":
                return f"waits up to {show(value)} s for a reply"
            case "event":
                return f"emits {show(value)}"
            case "result":
                return f"{value[0]} returns {show(value[1])}"
            case "change":
                return str(value.text(show))
        return str(value)[:DIFFERING_CHARS]


def is_call(step: Step, kind: type[Any]) -> bool:
    """Return whether a step begins an operation, unlike a driver's notification."""
    if step.cause.kind != "call" or step.cause.value is None:
        return step.cause.kind == "call"
    method, _ = step.cause.value
    return method in ("bootstrap", "maintain") or is_public_method(kind, method)


def _shortened(lines: list[list[Any]], step: Step) -> list[list[Any]]:
    """Return at most `MAX_EFFECT_LINES` lines, preferring crashes and differences."""
    ranked = sorted(lines, key=lambda line: (line[0] != "crash", not line[2]))
    kept = {id(line) for line in ranked[:MAX_EFFECT_LINES]}
    shown = [line for line in lines if id(line) in kept]
    if more := len(lines) - len(shown) + step.omitted_effects:
        return [*shown, ["note", f"and {more:,} more", False]]
    kinds = {effect.kind for effect in step.effects}
    lacks = [
        text
        for kind, text in (
            ("send", "sends nothing"),
            ("change", "changes no attribute"),
        )
        if kind not in kinds
    ]
    return [*shown, ["note", ", ".join(lacks), False]] if lacks else shown


def _fitted(names: Iterable[str], positions: Any) -> dict[str, Position]:
    """Return a place from -1 to 1 for each node; on a circle unless all are given."""
    names = list(names)
    if not all(name in positions for name in names):
        angles = {name: tau * index / len(names) for index, name in enumerate(names)}
        positions = {name: (sin(angle), -cos(angle)) for name, angle in angles.items()}

    def scaled(axis: int) -> list[float]:
        values = [float(positions[name][axis]) for name in names]
        low = min(values, default=0.0)
        span = max(values, default=0.0) - low
        return [
            round(2 * (x - low) / span - 1, 3) if span > 1e-6 else 0 for x in values
        ]

    return dict(zip(names, zip(scaled(0), scaled(1), strict=True), strict=True))


def story_of(
    narrator: Narrator, outcomes: Sequence[Any] = (), skipped: int = 0
) -> Story:
    """Return the story of one run, without its first `skipped` steps."""
    run = narrator.run
    recorded = list(run.tracer.steps)
    narrator.skip_to(recorded, skipped)
    steps = [[narrator.step(step)] for step in recorded[skipped:]]
    first = run.tracer.count - len(steps)
    chapter = {
        "title": "",
        "first": first,
        "steps": steps,
        "difference": None,
        "is_cut_off": run.tracer.has_gap,
    }
    return {
        "title": run.tracer.kind.__name__,
        "note": run.note,
        "edit": [],
        "scenario": "",
        "answer": None,
        "sides": [narrator.side()],
        "chapters": [chapter],
        "opens": [0, max(min(run.opens_at, len(steps) - 1), 0)],
        "outcomes": list(outcomes),
        "agreed": "",
        "max_steps": MAX_STEPS,
    }
