"""The result of a search, and its counterexample."""

import json
from ast import literal_eval
from dataclasses import dataclass
from html import escape, unescape
from pathlib import Path
from typing import Any

from p2pkit.core import LabError
from p2pkit.core.errors import os_errors_as
from p2pkit.harness.exhaustive import narration
from p2pkit.harness.exhaustive.bounds import Bounds
from p2pkit.harness.exhaustive.code_lines import trace_steps
from p2pkit.harness.exhaustive.replay import Replayed, replay
from p2pkit.harness.exhaustive.setup import Setup, require_searchable, setup_of
from p2pkit.observe.verdict import Verdict
from p2pkit.runtime.files import save_file
from p2pkit.view.code.tracer import CodeRun
from p2pkit.view.render.lamport import SpaceTime, write_page

BEGIN, END = '<script type="application/json" id="counterexample">', "</script>"

VERSION = 2
"""Of a stored run. In version 1, all the requests of a node share one timer."""

MAX_SETTLING_SHOWN = 12
"""Maximum steps that are shown of those after the last fault or call."""


class Counterexample:
    """A run that violates a property; it prints its steps, and draws itself.

    Attributes
    ----------
    verdict : Verdict
        The violation.
    steps : list of str
        What happens, one step after the other.
    """

    def __init__(self, setup: Setup, run: Replayed) -> None:
        assert run.verdict is not None
        self._setup = setup
        self._run = run
        self.verdict = run.verdict
        self._shown = [*run.steps, *run.settling[:MAX_SETTLING_SHOWN]]
        self._lines = narration.describe(setup, self._shown)
        self.steps = self._lines[: len(run.steps)]

    def __repr__(self) -> str:
        lines = [f"{number:3}. {line}" for number, line in enumerate(self._lines, 1)]
        if self._run.settling:
            more = len(self._run.settling) - MAX_SETTLING_SHOWN
            lines.insert(len(self.steps), "The system settles, and still it fails:")
            lines += [f"     ... and {more:,} more steps"] if more > 0 else []
        if self._run.loses_messages:
            lines.insert(len(self.steps), "The messages in flight are lost.")
        return "\n".join([self.verdict.line(), *lines])

    def diagram(self) -> SpaceTime:
        """Return the run as a space-time diagram."""
        return narration.draw(self._setup, self._shown)

    def replay(self, trial: Any = None) -> Verdict:
        """Take the same steps on new nodes, and return whether the properties hold.

        `trial` may be another one, such as ``trial.of(Fixed)``. Raises `LabError` if
        a step is not possible in it.
        """
        keys = [step.key for step in self._run.steps]
        return replay_steps(trial or self._setup.trial, self._setup.bounds, keys)[0]

    def _code_run(self) -> CodeRun:
        run = trace_steps(self._setup, self._shown, self._lines)
        return run._replace(note=self.verdict.line())

    def _repr_html_(self) -> str:
        return f"<pre>{escape(repr(self))}</pre>{self.diagram()._repr_html_()}"


def replay_steps(
    trial: Any, bounds: Bounds, keys: list[str], version: int = VERSION
) -> tuple[Verdict, str]:
    """Return the verdict on a stored run, and the text that describes it."""
    require_searchable(trial)
    setup = setup_of(trial, bounds)
    if version == 1:
        specs = [spec._replace(shares_timers=True) for spec in setup.specs]
        setup = setup._replace(specs=specs)
    run = replay(setup, keys)
    if run.verdict is not None:
        return run.verdict, repr(Counterexample(setup, run))
    cases = int(not run.unchecked)
    verdict = Verdict("the replay violates no property", cases, cases, run.unchecked)
    return verdict, verdict.line()


@dataclass(frozen=True, repr=False)
class Exploration:
    """The result of `Trial.explore`; true only if it is complete, without a violation.

    Attributes
    ----------
    states : int
        The number of distinct states that were visited.
    depth : int
        The number of steps to the farthest of them.
    counterexample : Counterexample or None
        A run that violates a property: a shortest within `bounds`, unless `is_cut_off`.
    is_cut_off : bool
        Whether a limit, Ctrl-C or a random walk ended the breadth-first search.
    reason : str
        Why the search shows nothing if it found no violation; empty if it is complete.
    not_modeled, never_reached : tuple of str
        What no search with these `bounds` covers, and what happened in no run.
    completed : tuple of Bounds
        The widest bounds within which no run violates a property.
    stuck_calls : tuple of str
        Calls that seem never to end, each with its run. They violate nothing.
    """

    bounds: Bounds
    states: int
    depth: int
    counterexample: Counterexample | None
    is_cut_off: bool
    reason: str
    not_modeled: tuple[str, ...]
    never_reached: tuple[str, ...]
    is_interrupted: bool = False
    completed: tuple[Bounds, ...] = ()
    stuck_calls: tuple[str, ...] = ()

    @property
    def outcome(self) -> str:
        """One of ``violated``, ``complete`` and ``inconclusive``."""
        if self.counterexample is not None:
            return "violated"
        return "inconclusive" if self.reason else "complete"

    def __bool__(self) -> bool:
        return self.outcome == "complete"

    def __repr__(self) -> str:
        lines = [self._headline()]
        is_untimed = self.bounds.until_s is None and self.bounds.timers
        timing = " The nodes' clocks are independent." if is_untimed else ""
        if self.counterexample is not None:
            lines.append(repr(self.counterexample))
        lines.append(f"Bounds: {self.bounds}.{timing}")
        if others := [x.rung() for x in self.completed if x != self.bounds]:
            heading = "Also complete" if self else "Complete"
            lines.append(f"{heading} with: {'; '.join(others)}.")
        lines.append(f"Not modeled: {'; '.join(self.not_modeled)}.")
        if self.never_reached and self.counterexample is None:
            lines.append(f"Never reached: {', '.join(self.never_reached)}.")
        if self.counterexample is None:
            lines += (f"A call may never end. {call}" for call in self.stuck_calls)
        return "\n".join(lines)

    def _headline(self) -> str:
        states = f"{self.states:,} states"
        if self.counterexample is not None:
            steps = len(self.counterexample.steps)
            how = "no run within the bounds is shorter"
            if self.is_cut_off:
                how = "found by a random walk, so a shorter run may exist"
            return f"VIOLATED in {steps} step{'s' * (steps != 1)}; {how} ({states})."
        if self.is_cut_off:
            return (
                f"INCONCLUSIVE: cut off at depth {self.depth} ({states}). {self.reason}"
            )
        if self.reason:
            return f"INCONCLUSIVE after {states}. {self.reason}"
        return f"COMPLETE: no violation within these bounds ({states})."

    def _repr_html_(self) -> str:
        counterexample = self.counterexample
        diagram = counterexample.diagram()._repr_html_() if counterexample else ""
        return f'<pre style="white-space: pre-wrap">{escape(repr(self))}</pre>{diagram}'


def save(result: Exploration, path: Path, command: str) -> None:
    """Write the page of a counterexample; `command` is the way to replay it."""
    counterexample = result.counterexample
    assert counterexample is not None
    diagram = counterexample.diagram()
    texts = [arrow.text for arrow in diagram.diagram.arrows]
    title = f"Violated property: {counterexample.verdict.claim}"
    stored = {
        "version": VERSION,
        "bounds": repr(result.bounds.in_effect()),
        "steps": [step.key for step in counterexample._run.steps],
    }
    wrap = '<pre style="white-space: pre-wrap">'
    above = f"<h1>{escape(title)}</h1>{wrap}{escape(repr(result))}</pre>"
    below = f"<h2>To replay this run</h2>{wrap}{escape(command)}</pre>"
    below += f"{BEGIN}{escape(json.dumps(stored))}{END}"
    page = write_page(diagram.diagram.svg(live=True), texts, title, above, below)
    save_file(path, page.encode())


def read(path: Path) -> tuple[Bounds, list[str], int] | None:
    """Return a page's bounds, steps and version, or None if it is another report."""
    with os_errors_as(LabError, f"cannot read the report {path}"):
        text = path.read_text(encoding="utf-8", errors="replace")
    _, marker, rest = text.partition(BEGIN)
    if not marker:
        return None
    with_errors = KeyError, SyntaxError, TypeError, ValueError
    try:
        stored = json.loads(unescape(rest.partition(END)[0]))
        if stored["version"] in (1, VERSION):
            bounds = Bounds().updated(literal_eval(stored["bounds"]))
            return bounds, [str(key) for key in stored["steps"]], stored["version"]
    except with_errors as error:
        reason = f"the counterexample in {path} is damaged ({error!r}): search again"
        raise LabError(reason) from error
    reason = f"{path} was written by a newer p2pkit: upgrade, or search again"
    raise LabError(reason)
