"""Evidence: the report of one run, as a self-contained HTML page.

It shows the verdicts, the steps, the operation history, each message, the lines of the
protocol that ran, and the replay command. The page embeds the case for that command.
"""

from __future__ import annotations

import linecache
import os
import shlex
import sys
from collections.abc import Iterator
from functools import partial
from html import escape, unescape
from itertools import zip_longest
from math import inf
from pathlib import Path
from types import CodeType, FrameType, FunctionType
from typing import Any, NamedTuple

from p2pkit.cluster.nemesis import Step
from p2pkit.cluster.processes.pickling import pack, unpack
from p2pkit.core import LabError, Protocol
from p2pkit.core.events import canonical
from p2pkit.harness.parallel import spread
from p2pkit.harness.trial import Case, Played, Trial
from p2pkit.observe import Snapshot
from p2pkit.observe.frames import Note
from p2pkit.observe.verdict import Verdict
from p2pkit.view.lamport import (
    LANE,
    MOST_LANES,
    RIGHT,
    WIDTH,
    Box,
    Chart,
    Shape,
    SpaceTime,
    Words,
    space_time,
    to_svg,
    write_page,
)
from p2pkit.view.stills import still
from p2pkit.view.svg import svg_image

MARGIN_S = 0.02
"""Time that is shown before the first step, and after the last answer."""

COLORS = {"ok": "#9ccbb0", "unknown": "#e8d59a", "failed": "#d9d9d9"}
"""Color of a call's bar, by its outcome."""

TITLES = {
    "holds": "Every property holds",
    "fails": "Violated property: ",
    "inconclusive": "Inconclusive property: ",
}

BEGIN, END = '<script type="text/plain" id="case">', "</script>"


class Drawn(NamedTuple):
    """A run as two pictures over one time: calls, and messages between nodes."""

    calls: str
    messages: SpaceTime

    def _repr_html_(self) -> str:
        return svg_image(self.calls, "Operation history") + self.messages._repr_html_()

    def __repr__(self) -> str:
        return f"<Drawn: {self.messages.diagram.caption}>"


def draw(trial: Trial, played: Played) -> Drawn:
    """Draw the calls and messages of a watched run, such as a shrunk one."""
    case = played.case
    ends_s = [one.ended_s for one in played.history if one.ended_s < inf]
    between = (
        min((one.at_s for one in case.steps), default=0.0) - MARGIN_S,
        max([*ends_s, *(one.at_s for one in case.steps)], default=inf) + MARGIN_S,
    )
    notes = [
        Note(one.at_s, _note(one), one.ends_s if one.lasts_s < inf else None)
        for one in case.steps
        if one.do != "call"
    ]
    names = sorted(played.names.values())
    told = space_time(
        list(played.flights),
        names if len(names) <= MOST_LANES else None,
        codec=trial.protocol.codec,
        notes=notes,
        between=between,
        limit=1000,
    )
    return Drawn(_calls(played, told.diagram, between), told)


def save(trial: Trial, played: Played, path: Path, command: str) -> None:
    """Write the report of a watched run; `command` is shown as the way to replay it."""
    case, (calls, drawn) = played.case, draw(trial, played)
    shapes, height = drawn.diagram.shapes()
    svg = to_svg(shapes, WIDTH, height, drawn.diagram.caption, live=True)
    texts = [drawn.text(i) for i in range(1, len(drawn.diagram.arrows) + 1)]
    claims = "; ".join(one.claim for one in played.wrong or played.undecided)
    title = TITLES[played.outcome] + claims
    above = [
        f"<h1>{escape(title)}</h1>",
        *(f"<p>{escape(one.line())}</p>" for one in (*played.wrong, *played.undecided)),
        f"<p>Operations: {played.operations}.</p>",
        f"<pre>{escape(played.told())}</pre>",
        "<h2>Operation history</h2>",
        calls,
        "<h2>Messages</h2>",
    ]
    then = overlay_when_broken(trial, played)
    overlay = then or played.overlay
    below = [
        f"<h2>The overlay {'at the violation' if then else 'at the end'}</h2>",
        still(overlay).svg() if overlay else "<p>Not recorded.</p>",
        f"<h2>The lines of {escape(trial.protocol.__name__)} that ran</h2>",
        f"<pre>{escape(_own_lines(trial, case))}</pre>",
        f"<h2>To replay this run</h2><pre>{escape(command)}</pre>",
        f"{BEGIN}{escape(case.text())}{END}\n",
    ]
    page = write_page(svg, texts, title, "\n".join(above) + "\n", "\n".join(below))
    Path(path).write_text(page, encoding="utf-8")


def overlay_when_broken(trial: Trial, played: Played) -> Snapshot | None:
    """Replay a run, and return the overlay at the time when a property failed.

    Returns None if no verdict has such a time.
    """
    broke_s, seen = played.broke_s, list[Snapshot]()
    if broke_s is None:
        return None

    def look(cluster: Any) -> None:
        if cluster.now() == broke_s:  # of several things at that time, the last
            seen[:] = [cluster.snapshot()]

    watching = trial.of(trial.protocol)
    watching.always = (look,)
    watching.play(played.case)
    return seen[0] if seen else None


def command_of(file: Path, name: str, page: Path) -> str:
    """Return the command that replays a report with the trial `name` of `file`."""
    return shlex.join(
        ["p2pkit", "test", str(file), "--only", name, "--again", str(page)]
    )


def read(path: Path) -> Case:
    """Return the case that a report embeds; raise `LabError` if there is none."""
    try:
        text = Path(path).read_text(encoding="utf-8", errors="replace")
    except OSError as error:
        reason = f"cannot read the report {path}: {error.strerror}"
        raise LabError(reason) from None
    _, found, rest = text.partition(BEGIN)
    if not found:
        reason = f"{path} contains no run to replay: give a report of p2pkit test"
        raise LabError(reason)
    return Case.read(unescape(rest.partition(END)[0]))


def _note(step: Step) -> str:
    if len(step.nodes) == 1:  # a bar over its lane
        return f"n{step.nodes[0]:02} {step.do}"
    return str(step).partition(": ")[2]


def _calls(played: Played, diagram: Chart, between: tuple[float, float]) -> str:
    """Return a lane for each call, above the same time as the messages below."""

    def x_of(at_s: float) -> float:
        if diagram.arrows:
            return diagram.x(at_s)
        # Without messages the diagram has no time scale.
        return (WIDTH - RIGHT) * (at_s - between[0]) / (between[1] - between[0])

    blamed = [call for one in played.wrong for call in one.evidence.get("calls", ())]
    shapes: list[Shape] = []
    for row, call in enumerate(sorted(played.history, key=lambda one: one.began_s)):
        y = LANE * row + 4.0
        x = x_of(call.began_s)
        far = WIDTH - RIGHT if call.ended_s == inf else x_of(call.ended_s)
        shapes.append(Box(x, y, max(far - x, 3.0), LANE - 8.0, COLORS[call.outcome]))
        said = call.said() + ("  <- see above" if call in blamed else "")
        is_late = x > WIDTH / 2
        at, anchor = (x - 5, "end") if is_late else (x + 4, "start")
        shapes.append(Words(at, y + 13, said, anchor=anchor))
    return to_svg(shapes, WIDTH, LANE * len(played.history) + 8, "Operation history")


# The protocol's source: the lines that ran, and those that break determinism.


def _own_lines(trial: Trial, case: Case) -> str:
    """Return the functions of a protocol that run in a case; a > marks what ran."""
    files, ran = _own_files(trial.protocol), dict[CodeType, set[int]]()

    def on_line(frame: FrameType, event: str, _: Any) -> Any:
        ran[frame.f_code].add(frame.f_lineno)
        return on_line

    def on_call(frame: FrameType, event: str, _: Any) -> Any:
        if frame.f_code.co_filename not in files:
            return None
        ran.setdefault(frame.f_code, set())
        return on_line

    before = sys.gettrace()
    sys.settrace(on_call)
    try:
        trial.play(case)
    finally:
        sys.settrace(before)
    parts = sorted(ran, key=lambda one: (one.co_filename, one.co_firstlineno))
    return "\n\n".join(
        "\n".join(_listed(one, ran[one])) for one in parts if one.co_name[0] != "<"
    )


def _own_files(protocol: type[Any]) -> set[str]:
    """Return the files that a protocol's class and its bases are written in."""
    bases = (one for one in protocol.__mro__ if one not in (object, Protocol))
    found = (value for one in bases for value in vars(one).values())
    return {one.__code__.co_filename for one in found if isinstance(one, FunctionType)}


def _listed(code: CodeType, ran: set[int]) -> Iterator[str]:
    first = code.co_firstlineno
    last = max(line for _, _, line in code.co_lines() if line is not None)
    for number in range(first, last + 1):
        text = linecache.getline(code.co_filename, number).rstrip()
        yield f"{number:5} {'>' if number in ran else ' '} {text}"


def same_again(trial: Trial, seed: int) -> Verdict:
    """Check determinism: whether a seed gives an identical run in another process.

    If not, the verdict names the first difference and a likely cause.
    """
    name, before = "the same seed gives the same run", os.environ.get("PYTHONHASHSEED")
    # Sets then iterate in another order in the other process.
    os.environ["PYTHONHASHSEED"] = "1" if before != "1" else "2"
    try:
        [(_, there)] = spread(partial(_story, trial), [seed])
    finally:
        if before is None:
            del os.environ["PYTHONHASHSEED"]
        else:
            os.environ["PYTHONHASHSEED"] = before
    here = _story(unpack(pack(trial)), seed)  # with what its functions began with
    for one, other in zip_longest(here, there, fillvalue=(0.0, "nothing", b"")):
        if one != other:
            said = f"{one[1]} at {one[0]:.6f} s, and {other[1]} at {other[0]:.6f} s"
            cause = _cause(trial, seed)
            detail = f"They differ first in this: {said}. A likely cause: {cause}."
            return Verdict(name, 0, 1, detail)
    return Verdict(name, 1, 1, f"{len(here):,} messages and events were equal.")


def _story(trial: Trial, seed: int) -> list[tuple[float, str, bytes]]:
    """Return all that happens in a run, in order of time."""
    played = trial.play(seed, watched=True)
    told = [
        (one.at_s, f"{one.source} sends {one.kind} to {one.target}", one.data)
        for one in played.flights
    ]
    told += [
        (one.at_s, f"{one.node} emits {type(one.event).__name__}", canonical(one.event))
        for one in played.trace
    ]
    return sorted(told, key=lambda one: one[0])


IMPURE = ("random.py", "uuid.py", "secrets.py")
"""Standard modules whose functions are not deterministic."""


def _cause(trial: Trial, seed: int) -> str:
    """Return where a protocol uses its own clock or randomness, or suspect a set."""
    files, found = _own_files(trial.protocol), dict[str, None]()
    shared = getattr(sys.modules.get("random"), "_inst", None)

    def on_call(frame: FrameType, event: str, called: Any) -> None:
        asker = frame.f_back if event == "call" else frame
        if asker is None or asker.f_code.co_filename not in files:
            return
        code = frame.f_code
        if event == "c_call":
            owner = getattr(called, "__self__", None)
            what = getattr(owner, "__name__", type(owner).__name__)
            is_clock = what in ("time", "posix", "datetime", "date")
            if not is_clock and owner is not shared:
                return
            said = f"{what}.{called.__name__}"
        elif event == "call" and code.co_filename.endswith(IMPURE):
            if frame.f_locals.get("self", shared) is not shared:
                return  # a generator that was given a seed, such as that of the node
            said = code.co_qualname if hasattr(code, "co_qualname") else code.co_name
        else:
            return
        where = f"{Path(asker.f_code.co_filename).name}, line {asker.f_lineno}"
        found[f"{where}, asks {said}, not self.ctx"] = None

    before = sys.getprofile()
    sys.setprofile(on_call)
    try:
        trial.play(seed)
    finally:
        sys.setprofile(before)
    return next(iter(found), "the order of a set, or hash(): use a dict, or sorted()")
