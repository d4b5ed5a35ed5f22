"""Evidence: the report of one run, as a self-contained HTML page.

``html_page.py`` shows what failed and what led to it. This module adds what takes a
replay, such as the lines that ran, and embeds the case for the replay command.

The replay command needs call arguments that are Python literals; with others, only
`Trial.play` repeats the run. Times count from when the nodes have joined.
"""

import linecache
import shlex
import sys
from collections.abc import Iterable
from functools import partial
from html import escape, unescape
from inspect import isfunction, unwrap
from itertools import zip_longest
from pathlib import Path
from types import CodeType, FrameType
from typing import Any, NamedTuple

from p2pkit.core import Codec, LabError, Protocol
from p2pkit.core.canonical import canonical
from p2pkit.core.errors import os_errors_as
from p2pkit.core.trace import kept
from p2pkit.harness.reports.html_page import render_page, section
from p2pkit.harness.reports.replay import origin_html
from p2pkit.harness.reports.timeline import Timeline
from p2pkit.harness.reports.timeline_diagram import Overview
from p2pkit.harness.support.asyncio_programs import (
    AIO,
    hash_seed,
    is_asyncio,
    replay_advice,
)
from p2pkit.harness.support.worker_processes import map_parallel
from p2pkit.harness.trials.trial import LONGER_SHRINK_S, Case, Played, Trial
from p2pkit.introspection.user_code import is_user_file
from p2pkit.observe import Snapshot
from p2pkit.observe.verdict import Verdict
from p2pkit.pickling.packing import pack, unpack
from p2pkit.runtime.files import save_file, user_path
from p2pkit.view.render.lamport import SpaceTime
from p2pkit.view.render.stills import still
from p2pkit.view.render.svg import svg_image

BEGIN, END = '<script type="text/plain" id="case">', "</script>"


class RunDiagrams(NamedTuple):
    """Two diagrams of a run on one time axis: calls, and messages between nodes."""

    calls: str
    messages: SpaceTime

    def _repr_html_(self) -> str:
        return svg_image(self.calls, "Operation history") + self.messages._repr_html_()

    def __repr__(self) -> str:
        return f"<Drawn: {self.messages.diagram.caption}>"


def draw(trial: Trial, played: Played) -> RunDiagrams:
    """Draw the calls and messages of a watched run, such as a shrunk one."""
    overview = Overview(Timeline(played, trial.protocol.codec))
    return RunDiagrams(overview.calls(), SpaceTime(overview))


def save(trial: Trial, played: Played, path: Path, command: str) -> None:
    """Write the report of a watched run; `command` is shown as the way to replay it."""
    more = []
    overlay = played.overlay
    when = "at the end"
    if overlay and not _is_complete(overlay):
        if trial.is_repeatable and (then := overlay_at_violation(trial, played)):
            overlay = then
            when = "at the violation"
        more += [f"<h2>The overlay {when}</h2>", still(overlay).svg()]
    if trial.is_repeatable:
        title = f"The lines of {trial.protocol.__name__} that ran"
        more.append(section(title, _executed_source(trial, played.case)))
    more.append(section("To replay this run", command + replay_advice(trial.protocol)))
    if played.is_partly_shrunk:
        more.append(section("This run is only partly shrunk", shrink_advice(command)))
    more.append(f"{BEGIN}{escape(played.case.text())}{END}")
    more.append(origin_html(played))
    html = render_page(Timeline(played, trial.protocol.codec), more)
    save_file(user_path(path), html.encode())


def write(
    played: Played,
    path: Path,
    command: str,
    codec: Codec | None = None,
    sections: Iterable[tuple[str, str]] = (),
) -> None:
    """Write the report of a run that has no `Trial` and cannot be replayed.

    `codec` decodes its messages, and `sections` are further titles and texts.
    """
    more = [
        section(*titled_text)
        for titled_text in (*sections, ("To run this test again", command))
    ]
    save_file(user_path(path), render_page(Timeline(played, codec), more).encode())


def _is_complete(overlay: Snapshot) -> bool:
    """Return whether a graph is trivial: all live nodes are linked, or none are."""
    alive = {node.address for node in overlay.alive}
    known = [{edge.to.address for edge in node.edges} for node in overlay.alive]
    return not any(known) or all(len(alive - neighbors) <= 1 for neighbors in known)


def overlay_at_violation(trial: Trial, played: Played) -> Snapshot | None:
    """Replay a run, and return the overlay at the time when a property failed.

    Returns None if no verdict has such a time.
    """
    broke_s = played.broke_s
    snapshots = list[Snapshot]()
    if broke_s is None:
        return None

    def look(cluster: Any) -> None:
        if cluster.now() == broke_s:  # keep the last of simultaneous events
            snapshots[:] = [cluster.snapshot()]

    watching = trial.of(trial.protocol)
    watching.always = (look,)
    watching.play(played.case)
    return snapshots[0] if snapshots else None


def replay_command(file: Path, name: str, page: Path) -> str:
    """Return the command that replays a report with the trial `name` of `file`."""
    words = "p2pkit", "test", file, "--only", name, "--again", page
    return shlex.join(map(str, words))


def shrink_advice(command: str) -> str:
    """Say how to continue shrinking the run that a command replays."""
    if command.startswith("p2pkit test "):
        return f"To continue shrinking: {command} --shrink {LONGER_SHRINK_S}"
    return f"To continue shrinking: trial.shrink(played, within_s={LONGER_SHRINK_S})"


def read(path: Path) -> Case:
    """Return the replay inputs embedded in a report, or raise `LabError`."""
    with os_errors_as(LabError, f"cannot read the report {path}"):
        text = user_path(path).read_text(encoding="utf-8", errors="replace")
    _, marker, rest = text.partition(BEGIN)
    if not marker:
        reason = f"{path} contains no run to replay: give a report of p2pkit test"
        raise LabError(reason)
    return Case.read(unescape(rest.partition(END)[0]))


# The protocol's source: the lines that ran, and those that break determinism.


def _executed_source(trial: Trial, case: Case) -> str:
    """Return the source of the protocol functions that ran; > marks executed lines."""
    files = _source_files(trial.protocol)
    ran = dict[CodeType, set[int]]()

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
        trial._replay(case)
    finally:
        sys.settrace(before)
    parts = sorted(ran, key=lambda code: (code.co_filename, code.co_firstlineno))
    parts.sort(key=lambda code: not is_user_file(code.co_filename))
    return "\n\n".join(
        _annotated_lines(code, ran[code]) for code in parts if code.co_name[0] != "<"
    )


def _source_files(protocol: type[Any]) -> set[str]:
    """Return the source files of a protocol's class and its bases."""
    bases = (x for x in protocol.__mro__ if x is not Protocol and x.__module__ != AIO)
    values = (value for base in bases for value in vars(base).values())
    functions = (unwrap(x) for x in values if isfunction(x))
    # The core adds methods of its own to each class.
    return {
        function.__code__.co_filename
        for function in functions
        if not function.__globals__.get("__name__", "").startswith("p2pkit.core.")
    }


def _annotated_lines(code: CodeType, ran: set[int]) -> str:
    last = max(line for _, _, line in code.co_lines() if line is not None)
    line = partial(linecache.getline, code.co_filename)
    return "\n".join(
        f"{number:5} {'>' if number in ran else ' '} {line(number).rstrip()}"
        for number in range(code.co_firstlineno, last + 1)
    )


def check_determinism(trial: Trial, seed: int) -> Verdict:
    """Check determinism: whether a seed gives an identical run in another process.

    If not, the verdict names the first difference and a likely cause.
    """
    if not trial.is_repeatable:
        who = trial.protocol.__name__
        reason = f"runs of {who} are in real time, and never the same"
        raise LabError(reason)
    name = "the same seed gives the same run"
    own = hash_seed()
    remark = ""
    # Another hash seed gives a different set order.
    there = _log_in_subprocess(trial, seed, 2 if own == 1 else 1)
    here = _event_log(unpack(pack(trial)), seed)  # a fresh copy, with its initial state
    if here != there and own is not None and is_asyncio(trial.protocol):
        there = _log_in_subprocess(trial, seed, own)
        remark = (
            " The run depends on the order of a set of strings, so it needs "
            f"PYTHONHASHSEED={own}. p2pkit test sets 0 by default; pytest does not."
        )
    for event, other in zip_longest(here, there, fillvalue=(0.0, "nothing", b"")):
        if event != other:
            diff = f"{event[1]} at {event[0]:.6f} s, and {other[1]} at {other[0]:.6f} s"
            cause = _likely_cause(trial, seed)
            detail = f"They differ first in this: {diff}. A likely cause: {cause}."
            return Verdict(name, 0, 1, detail)
    return Verdict(name, 1, 1, f"{len(here):,} messages and events were equal.{remark}")


def _log_in_subprocess(trial: Trial, seed: int, hashes: int) -> list[Any]:
    """Return `_event_log` from a new process that has this hash seed."""
    [(_, story)] = map_parallel(partial(_event_log, trial), [seed], hash_seed=hashes)
    return story


def _event_log(trial: Trial, seed: int) -> list[tuple[float, str, bytes]]:
    """Return all messages and events of a run, in time order."""
    played = trial.play(seed, watched=True)
    events = [
        (
            flight.at_s,
            f"{flight.source} sends {flight.kind} to {flight.target}",
            flight.data,
        )
        for flight in played.flights
    ]
    events += [
        (
            record.at_s,
            f"{record.node} emits {type(record.event).__name__}",
            canonical(record.event),
        )
        for record in kept(played.trace)
    ]
    return sorted(events, key=lambda event: event[0])


NONDETERMINISTIC_FILES = ("random.py", "uuid.py", "secrets.py")
"""Standard modules whose functions are not deterministic."""


def _likely_cause(trial: Trial, seed: int) -> str:
    """Guess why runs differ: a real clock, an unseeded RNG, or else set order."""
    if is_asyncio(trial.protocol):
        # Its clocks and generators are simulated.
        return "the order of a set, a module's globals, or randomness in a C library"
    files = _source_files(trial.protocol)
    causes = dict[str, None]()
    shared = getattr(sys.modules.get("random"), "_inst", None)

    def on_call(frame: FrameType, event: str, called: Any) -> None:
        caller = frame.f_back if event == "call" else frame
        if caller is None or caller.f_code.co_filename not in files:
            return
        code = frame.f_code
        module = frame.f_globals.get("__name__")
        if event == "c_call":
            owner = getattr(called, "__self__", None)
            what = getattr(owner, "__name__", type(owner).__name__)
            is_clock = what in ("time", "posix", "datetime", "date")
            if not is_clock and owner is not shared:
                return
            name = f"{what}.{called.__name__}"
        elif event == "call" and module == "p2pkit.aio.standins":
            # An asyncio node has run in this process, and these wrap the originals.
            called = frame.f_locals.get("self")
            if code.co_name == "__call__":
                name = f"{called.__module__}.{called.__name__}"
            elif code.co_name in ("now", "utcnow", "today"):
                name = f"datetime.{code.co_name}"
            else:
                return
        elif event == "call" and code.co_filename.endswith(NONDETERMINISTIC_FILES):
            if frame.f_locals.get("self", shared) is not shared:
                return  # a seeded generator, such as the node's
            name = code.co_qualname
        else:
            return
        where = f"{Path(caller.f_code.co_filename).name}, line {caller.f_lineno}"
        causes[f"{where}, asks {name}, not self.ctx"] = None

    before = sys.getprofile()
    sys.setprofile(on_call)
    try:
        trial.play(seed)
    finally:
        sys.setprofile(before)
    return next(iter(causes), "the order of a set, or hash(): use a dict, or sorted()")
