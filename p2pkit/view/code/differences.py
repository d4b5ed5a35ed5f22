"""The story of a comparison: both sides of each step, the edit, and the outcomes."""

from __future__ import annotations

import inspect
from collections.abc import Iterator, Sequence
from itertools import zip_longest
from typing import Any

from p2pkit.core.value_text import value_text
from p2pkit.view.code.comparison import (
    Finding,
    Phase,
    Side,
    changed_defaults,
    first_difference,
)
from p2pkit.view.code.replaced import shared_names
from p2pkit.view.code.source import Edit, Listing, edit_between, methods_of
from p2pkit.view.code.state import plain_copy
from p2pkit.view.code.story import Narrator, Story, is_call, story_of
from p2pkit.view.code.tracer import MAX_STEPS, Step

MAX_COMPARED_STEPS = 300
MAX_JOINING_STEPS = 30
"""Maximum steps that are shown of the operation, and of the joining."""

MAX_EDIT_LINES = 3
"""Maximum removed lines that are listed, and as many added ones."""


def story_of_example(side: Side) -> Story:
    """Return the story of one class's operation, or of its joining if that failed."""
    phase = side.operation if side.operation.tracer.steps else side.joining
    run = side.run._replace(tracer=phase.tracer)
    calls = [i for i, x in enumerate(phase.tracer.steps) if is_call(x, side.kind)]
    failed = [
        [subject, [one.text, one.ok]]
        for subject, one in side.findings.items()
        if one.ok is False or subject == "operation"
    ]
    return story_of(Narrator(run._replace(opens_at=max(calls, default=0))), failed)


class Comparison:
    """Tells how an edited class differed from its original."""

    def __init__(self, original: Side, edited: Side, seed: int) -> None:
        self._sides = original, edited
        self._seed = seed
        self._narrators = [Narrator(original.run), Narrator(edited.run)]
        for narrator, side in zip(self._narrators, self._sides, strict=True):
            narrator.listing.add(side.joining.tracer.functions.values())
        old, new = self._narrators
        self._edit: Edit = edit_between(old.listing, new.listing)
        old.edited_rows = self._edit.removed
        new.edited_rows = self._edit.added
        if not edited.run.places:
            new.run = new.run._replace(places=original.run.places)

    def story(self) -> Story:
        """Return the story, which opens at the first difference."""
        original, edited = self._sides
        joining = self._chapter("Joining", original.joining, edited.joining)
        operation = self._chapter("Operation", original.operation, edited.operation)
        chapters = [operation] if operation["steps"] else []
        if joining["difference"] is not None or joining["focus"] is not None:
            chapters.insert(0, joining)
        chapters = chapters or [joining]
        differing = [x for x in chapters if x["difference"] is not None]
        focused = [x for x in reversed(chapters) if x["focus"] is not None]
        first = next(iter(differing + focused), chapters[-1])
        outcomes, agreed = self._outcomes()
        return {
            "title": self._headline(joining, operation, bool(outcomes)),
            "note": "" if differing or outcomes else self._shared_note(),
            "edit": self._edit_lines(),
            "sides": [
                narrator.side(f"{role}, seed {self._seed}")
                for narrator, role in zip(
                    self._narrators, ("Original", "Edited"), strict=True
                )
            ],
            "chapters": chapters,
            "opens": [chapters.index(first), first["focus"] or 0],
            "outcomes": outcomes,
            "agreed": agreed,
            "max_steps": MAX_STEPS,
        }

    def _chapter(self, title: str, original: Phase, edited: Phase) -> dict[str, Any]:
        """Return the steps around the first difference, or the first edited line."""
        pairs = list(zip_longest(original.tracer.steps, edited.tracer.steps))
        difference = first_difference(original, edited)
        focus = difference
        if focus is None:
            runs_edit = (i for i, pair in enumerate(pairs) if self._runs_edit(pair))
            focus = next(runs_edit, None)
        most = MAX_JOINING_STEPS if title == "Joining" else MAX_COMPARED_STEPS
        is_cut_off = original.tracer.has_gap or edited.tracer.has_gap
        first = max((focus or 0) - most // 2, 0)
        steps = [self._pair(*pair) for pair in pairs[first : first + most]]
        return {
            "title": title,
            "first": first,
            "steps": steps,
            "difference": None if difference is None else difference - first,
            "focus": None if focus is None else focus - first,
            "total": None if is_cut_off else len(pairs),
            "is_cut_off": is_cut_off or first + most < len(pairs),
        }

    def _runs_edit(self, pair: Sequence[Step | None]) -> bool:
        return any(
            set(narrator.edited_rows).intersection(narrator.listing.rows_of(step.lines))
            for narrator, step in zip(self._narrators, pair, strict=True)
            if step is not None and narrator.edited_rows
        )

    def _pair(self, old: Step | None, new: Step | None) -> list[Any]:
        """Return both sides of a step; if the input is the same, mark what differs."""
        first, second = self._narrators
        if not (old and new and (old.node, old.cause) == (new.node, new.cause)):
            return [old and first.step(old), new and second.step(new)]
        steps = [first.step(old, new), second.step(new, old)]
        # By their text, since an inserted line shifts the numbers of the others.
        texts = [
            {row: narrator.listing.rows[row].text.strip() for row in step["ran"]}
            for narrator, step in zip(self._narrators, steps, strict=True)
        ]
        for step, own, other in zip(steps, texts, reversed(texts), strict=True):
            step["only"] = [row for row in own if own[row] not in other.values()]
        return steps

    def _headline(self, joining: Story, operation: Story, ends_apart: bool) -> str:
        def number(chapter: Story) -> str:
            return f"{chapter['first'] + chapter['difference'] + 1:,}"

        early = "The runs differ already while joining"
        if joining["difference"] is not None:
            return f"{early}, first in step {number(joining)}."
        if self._differs_unrecorded("joining"):
            return f"{early}, after the first {MAX_STEPS:,} steps."
        if operation["difference"] is not None:
            return (
                f"The runs first differ in step {number(operation)} of the operation."
            )
        if self._differs_unrecorded("operation"):
            return f"The runs differ after the {MAX_STEPS:,} steps that were recorded."
        if ends_apart:
            return "The recorded steps have the same effects, but the outcomes differ."
        return f"No difference in this run{self._why_alike(joining, operation)}."

    def _shared_note(self) -> str:
        if not (names := shared_names(*(side.kind for side in self._sides))):
            return ""
        return (
            f"Both runs use the notebook's current {', '.join(names)}, so an edit "
            "there is not compared."
        )

    def _differs_unrecorded(self, name: str) -> bool:
        old, new = (getattr(side, name) for side in self._sides)
        return bool(old.tracer.has_gap or new.tracer.has_gap) and old.end != new.end

    def _why_alike(self, joining: Story, operation: Story) -> str:
        if unused := next(self._unused_defaults(), None):
            return f": it calls {unused}, so the edited default is unused"
        if self._edit.kind != "code":
            if any(self._changed_values()):
                return ""
            if self._edit.kind == "none":
                return ": their methods have the same source"
            return ": in the methods, only comments or the layout differ"
        if joining["focus"] is not None or operation["focus"] is not None:
            return ": the edited lines ran, with the same effects"
        phases = [x for side in self._sides for x in (side.joining, side.operation)]
        is_whole = not any(one.tracer.has_gap for one in phases)
        are_statements = all(
            one.listing.statements(one.edited_rows) == set(one.edited_rows)
            for one in self._narrators
        )
        return ": the edited lines did not run" if is_whole and are_statements else ""

    def _unused_defaults(self) -> Iterator[str]:
        """Yield the arguments of the run's calls whose parameter has a new default."""
        old, new = (_defaults_of(side.kind) for side in self._sides)
        for step in self._sides[1].operation.tracer.steps:
            if step.cause.kind != "call":
                continue
            method, arguments = step.cause.value
            for name, value in (arguments or {}).items():
                key = method, name
                if key in old and key in new and old[key] != new[key] != value:
                    yield f"{method} with {name} = {value_text(value)}"

    def _edit_lines(self) -> list[list[str]]:
        values = list(self._changed_values())
        lines = []
        for side, (sign, narrator) in enumerate(
            zip("-+", self._narrators, strict=True)
        ):
            texts = [x.strip() for x in narrator.listing.text_of(narrator.edited_rows)]
            texts += [f"{name} = {pair[side]}" for name, *pair in values]
            if len(texts) > MAX_EDIT_LINES:
                more = len(texts) - MAX_EDIT_LINES + 1
                texts[MAX_EDIT_LINES - 1 :] = [f"(and {more} more lines)"]
            lines += [[sign, text] for text in texts]
        return lines

    def _changed_values(self) -> Iterator[tuple[str, str, str]]:
        """Yield the settings and the constants that have other values."""
        old, new = map(_values_of, self._sides, (x.listing for x in self._narrators))
        for name in old:
            if name in new and old[name] != new[name]:
                yield name, value_text(old[name]), value_text(new[name])
        defaults = changed_defaults(*(side.kind for side in self._sides))
        for name, (before, after) in defaults.items():
            if name in old and old[name] == new.get(name):
                unused = f" (unused: this run sets {name} = {value_text(old[name])})"
                yield name, value_text(before), value_text(after) + unused

    def _outcomes(self) -> tuple[list[list[Any]], str]:
        """Return a row for each finding that differs, and the others as text."""
        old, new = (side.findings for side in self._sides)
        absent = Finding("no result")
        rows: list[list[Any]] = []
        results = []
        claims = []
        for subject in old | new:
            pair = old.get(subject, absent), new.get(subject, absent)
            is_same = pair[0] == pair[1] or (pair[0].ok and pair[1].ok)
            if not is_same and not (absent in pair and any(one.ok for one in pair)):
                rows.append([subject, *([one.text, one.ok] for one in pair)])
            elif is_same and pair[0].ok and subject not in ("joining", "the run"):
                claims.append(subject)
            elif is_same and not pair[0].ok and _is_news(subject, pair[0]):
                label = "" if subject == "operation" else f"{subject}: "
                results.append(label + pair[0].text.removesuffix("."))
        agreed = [f"In both: {'; '.join(results)}."] if results else []
        agreed += [f"Holds in both: {'; '.join(claims)}."] if claims else []
        rows.sort(key=lambda row: row[0] == "messages")  # the verdicts matter more
        return rows, " ".join(agreed)


def _is_news(subject: str, finding: Finding) -> bool:
    is_routine = subject == "preparation" or finding.text == "returns None"
    return finding.ok is False or not is_routine


def _defaults_of(kind: type[Any]) -> dict[tuple[str, str], Any]:
    """Return the defaults of a class's parameters, by method and name."""
    return {
        (method.__name__, name): plain_copy(one.default)
        for method in methods_of(kind)
        for name, one in inspect.signature(method).parameters.items()
        if one.default is not one.empty
    }


def _values_of(side: Side, listing: Listing) -> dict[str, Any]:
    """Return the settings of a run, and the constants that its functions name."""
    fields = getattr(side.config, "__struct_fields__", ())
    values = {name: plain_copy(getattr(side.config, name)) for name in fields}
    names = {name for one in listing.functions for name in one.code.co_names}
    for name in sorted(filter(str.isupper, names)):
        spaces = [one.__globals__ for one in methods_of(side.kind)]
        value = next((one[name] for one in spaces if name in one), None)
        value = getattr(side.kind, name, value)
        if isinstance(value, (int, float, str, bytes)):
            values[name] = value
    return values
