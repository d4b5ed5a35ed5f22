"""The story of a comparison: both sides of each step, the edit, and the outcomes."""

from collections.abc import Iterator, Sequence
from itertools import zip_longest
from typing import Any

from p2pkit.core.value_text import counted, value_text
from p2pkit.introspection.type_hints import signature
from p2pkit.protocols.wording import listed
from p2pkit.view.code import answer
from p2pkit.view.code.comparison import (
    PHASE_CLAIMS,
    Experiment,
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


def story_of_example(side: Side, scenario: str, *, has_answer: bool = False) -> Story:
    """Return the story of one class's last call, or of its joining if that failed."""
    phase = side.operation if side.operation.tracer.steps else side.joining
    narrator = Narrator(side.run._replace(tracer=phase.tracer))
    calls = [i for i, x in enumerate(phase.tracer.steps) if is_call(x, side.kind)]
    failed = [
        [subject, [finding.text, False]]
        for subject, finding in side.findings.items()
        if finding.ok is False
    ]
    story = story_of(narrator, failed, max(calls, default=0)) | {"scenario": scenario}
    if has_answer:
        panels = answer.panels([side], [narrator])
        story["answer"] = {"headline": story["title"], "panels": panels}
    return story


class Comparison:
    """Tells how an edited class differed from its original."""

    def __init__(self, original: Side, edited: Side, experiment: Experiment) -> None:
        self._sides = original, edited
        self._scenario = experiment.shown_scenario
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
        """Return the story, whose steps open at the first difference."""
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
        title = self._title(joining, operation, bool(outcomes))
        headline = (
            answer.headline(original, edited)
            or _first_effects(first)
            or answer.state_headline(original, edited)
            or title
        )
        panels = answer.panels(self._sides, self._narrators)
        return {
            "title": title,
            "answer": {"headline": headline, "panels": panels},
            "scenario": self._scenario,
            "note": "" if differing or outcomes else self._shared_note(),
            "edit": self._edit_lines(),
            "sides": [
                narrator.side(role)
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
        is_cut_off = original.has_gaps or edited.has_gaps
        first = max((focus or 0) - most // 2, 0)
        for narrator, phase in zip(self._narrators, (original, edited), strict=True):
            narrator.skip_to(phase.tracer.steps, first)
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
        for side, step in enumerate((old, new)):
            # Whether a cache is warm depends on earlier runs, not on the edit.
            cached = self._narrators[side].listing.rows_of(step.cached_lines)
            steps[side]["only"] = [
                row
                for row, text in texts[side].items()
                if text not in texts[1 - side].values() and row not in cached
            ]
        return steps

    def _title(self, joining: Story, operation: Story, ends_apart: bool) -> str:
        def number(chapter: Story) -> str:
            return f"{chapter['first'] + chapter['difference'] + 1:,}"

        early = "The runs differ already while joining"
        if joining["difference"] is not None:
            return f"{early}, first in step {number(joining)}."
        if self._differs_unrecorded("joining"):
            return f"{early}, in steps that were not recorded."
        if operation["difference"] is not None:
            return (
                f"The runs first differ in step {number(operation)} of the operation."
            )
        if self._differs_unrecorded("operation"):
            return "The runs differ in steps that were not recorded."
        if ends_apart:
            return "The recorded steps have the same effects, but the outcomes differ."
        why = self._why_alike(joining, operation)
        return f"No difference in this run{why}. {self._what_was_tried()}"

    def _what_was_tried(self) -> str:
        side = self._sides[1]
        steps = [x for x in side.operation.tracer.steps if is_call(x, side.kind)]
        tried = list(dict.fromkeys(step.cause.value[0] for step in steps)) or [
            "no call"
        ]
        if dead := len(side.last_step.dead):
            tried.append(counted(dead, "dead node"))
        nodes = counted(len(side.run.nodes), "node")
        return f"Tried on {nodes} for {side.last_step.at_s:,.4g} s: {listed(tried)}."

    def _shared_note(self) -> str:
        if not (names := shared_names(*(side.kind for side in self._sides))):
            return ""
        return (
            f"Both runs use the notebook's current {', '.join(names)}, so an edit "
            "there is not compared."
        )

    def _differs_unrecorded(self, name: str) -> bool:
        old, new = (getattr(side, name) for side in self._sides)
        return bool(old.has_gaps or new.has_gaps) and old.end != new.end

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
        is_whole = not any(phase.has_gaps for phase in phases)
        are_statements = all(
            narrator.listing.statements(narrator.edited_rows)
            == set(narrator.edited_rows)
            for narrator in self._narrators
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
            if not is_same and not (
                absent in pair and any(finding.ok for finding in pair)
            ):
                rows.append(
                    [subject, *([finding.text, finding.ok] for finding in pair)]
                )
            elif is_same and pair[0].ok and subject not in PHASE_CLAIMS:
                claims.append(subject)
            elif is_same and not pair[0].ok and pair[0].text != "returns None":
                results.append(f"{subject}: {pair[0].text.removesuffix('.')}")
        agreed = [f"In both: {'; '.join(results)}."] if results else []
        agreed += [f"Holds in both: {'; '.join(claims)}."] if claims else []
        rows.sort(key=lambda row: row[0] == "messages")  # the verdicts matter more
        return rows, " ".join(agreed)


def _first_effects(chapter: Story) -> str:
    """Return a sentence on the first step that differs; empty if there is none."""
    if chapter["difference"] is None:
        return ""
    steps = chapter["steps"][chapter["difference"]]
    if None in steps:
        return ""
    old, new = (
        next((text for _, text, differs in step["effects"] if differs), "")
        for step in steps
    )
    if steps[0]["text"] != steps[1]["text"]:
        old, new = (step["text"] for step in steps)
    start = f"With the edit, at {steps[1]['node']}"
    if old and new:
        return f"{start}: “{new}” instead of “{old}”."
    if old or new:
        return f"{start}: “{old or new}” is {'gone' if old else 'new'}."
    return ""


def _defaults_of(kind: type[Any]) -> dict[tuple[str, str], Any]:
    """Return the defaults of a class's parameters, by method and name."""
    return {
        (method.__name__, name): plain_copy(parameter.default)
        for method in methods_of(kind)
        for name, parameter in signature(method).parameters.items()
        if parameter.default is not parameter.empty
    }


def _values_of(side: Side, listing: Listing) -> dict[str, Any]:
    """Return the settings of a run, and the constants that its functions name."""
    fields = getattr(side.config, "__struct_fields__", ())
    values = {name: plain_copy(getattr(side.config, name)) for name in fields}
    names = {name for function in listing.functions for name in function.code.co_names}
    for name in sorted(filter(str.isupper, names)):
        spaces = [method.__globals__ for method in methods_of(side.kind)]
        value = next((space[name] for space in spaces if name in space), None)
        value = getattr(side.kind, name, value)
        if isinstance(value, (int, float, str, bytes)):
            values[name] = value
    return values
