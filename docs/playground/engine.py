"""The playground's Python, which runs in a web worker and starts no thread.

The page sends ``run`` (`choice`, `source`, `seed`, and optionally `scenario`), ``view``
(a `message` of the live view) and ``tick``. A run is answered by ``status`` as it
progresses, ``scenario`` (the `text` that runs, unless the visitor has written it),
``code`` (the operation, or what an edit changed), ``verdict`` and ``overlay`` (a new
live view). ``view``, ``print`` and ``error`` (`text`, `line`, and whether that is
`in_scenario`) may come at any time, and ``done`` ends every answer.
``prepare`` (`choice`, `seed`) runs only the original, which later runs then reuse.
"""

import ast
import io
import json
import linecache
import random
import sys
import time
import warnings
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import (
    AbstractContextManager,
    ExitStack,
    contextmanager,
    nullcontext,
    redirect_stderr,
    redirect_stdout,
)
from typing import Any

from docs.playground import visitor
from docs.playground.catalog import CHOICES, Choice
from p2pkit.cluster import Cluster
from p2pkit.core import Crashed, Record
from p2pkit.core.context import public_methods
from p2pkit.core.errors import CrashWarning
from p2pkit.core.guide import Guide
from p2pkit.protocols.registry import describe, listing_of
from p2pkit.scenes.examples import play
from p2pkit.scenes.scenario import ScenarioRun, scenario_of
from p2pkit.view.code.clusters import simulation_of
from p2pkit.view.code.comparison import (
    LIMITS,
    PHASE_CLAIMS,
    Finding,
    ScenarioExperiment,
    Side,
)
from p2pkit.view.code.differences import Comparison, story_of_example
from p2pkit.view.code.session import CodeSession
from p2pkit.view.code.tracer import LineTracer
from p2pkit.view.sessions import recording
from p2pkit.view.sessions.guides import GuidedRun
from p2pkit.view.sessions.messages import Settings, encode_json
from p2pkit.view.sessions.session import Session

MAX_PRINTED_CHARS = 20_000
"""Of a run's operation, and again of its live view."""

STEPS_PER_STATUS = 200
"""Steps of the nodes between two reports; the page stops a run that sends none."""

MAX_IDLE_LOOP_S = 4.0
"""Real seconds for which a scenario's loop may turn while no node does anything."""

_KEEP_NAMES = (
    "The pictures and checks read the listing's attributes: keep their names and "
    "types, or delete the line that sets description."
)

_INPUT_LIMIT = "messages and timers"
"""The last words of the tracer's error when it stops a run."""

_STORM_ADVICE = "Look for messages that multiply or never end, or for a short timer."

Message = dict[str, Any]

MAX_ORIGINALS = 6
_originals: dict[tuple[type[Any], str, int], tuple[Side, str]] = {}


class Engine:
    """Answers the page's messages, which are JSON texts, by calling `send`."""

    def __init__(self, send: Callable[[str], object]) -> None:
        self._send = send
        self._output = _Output(lambda text: self._post("print", text=text))
        self._live: LiveRun | None = None
        self._steps = 0
        self._idle_since_s: float | None = None  # the first turn since the last step

    def handle(self, text: str) -> None:
        """Handle one message; an error in the visitor's code is sent, not raised."""
        message = json.loads(text)
        result: Message = {}
        recursion_limit = sys.getrecursionlimit()
        try:
            with _printing_to(self._output):
                if message["type"] == "run":
                    choice = CHOICES[message["choice"]]
                    scenario = message.get("scenario")
                    digest = self._run(
                        choice, message["source"], message["seed"], scenario
                    )
                    result = {"digest": digest} if digest else {}
                elif message["type"] == "prepare":
                    choice = CHOICES[message["choice"]]
                    experiment = ScenarioExperiment(choice.scenario, message["seed"])
                    _run_original(choice.kind, experiment)
                elif self._live is not None:
                    self._live.handle(message.get("message"))
                    self._report(self._live.take_crashes())
        except BaseException as error:  # noqa: BLE001  # also `Runaway` and `exit()`
            reason, line = visitor.explain(error)
            scenario_line = visitor.scenario_line_of(error)
            if line is None and scenario_line is None:
                line = visitor.definition_line(reason)
            self._post_error(reason, line, scenario_line)
            self.close()
        finally:
            sys.setrecursionlimit(recursion_limit)
        self._post("done", **result)

    def close(self) -> None:
        """End the live view, if there is one."""
        live = self._live
        self._live = None
        if live is not None:
            with _printing_to(_Output.discarding()):
                live.close()

    def _post(self, kind: str, **fields: Any) -> None:
        self._send(encode_json({"type": kind, **fields}))

    def _post_error(
        self, text: str, line: int | None, scenario_line: int | None = None
    ) -> None:
        """Send an error with its line in the source, or else in the scenario."""
        in_scenario = line is None and scenario_line is not None
        self._post(
            "error", text=text, line=line or scenario_line, in_scenario=in_scenario
        )

    def _run(
        self, choice: Choice, source: str, seed: int, scenario: str | None
    ) -> str | None:
        """Run a source; return the digest of its messages, unless it had to stop."""
        self.close()
        self._output.renew()
        self._steps = 0
        self._idle_since_s = None
        random.seed(seed)  # for code that does not use its node's generator
        is_edited = source != choice.source
        self._post("status", text="Running the scenario")
        linecache.cache.pop(visitor.FILE, None)  # no error is in an earlier edit
        kind = visitor.load_class(source) if is_edited else choice.kind
        if scenario is None or scenario == choice.scenario:
            scenario = scenario_of(
                choice.kind if _is_edit_of(choice.kind, kind) else kind
            )
            self._post("scenario", text=scenario)
        names = [choice.kind.__name__]
        experiment = ScenarioExperiment(scenario, seed, aliases=names)
        experiment.on_step = self._count_step
        experiment.on_turn = self._limit_idle_loop
        side = self._run_beside(choice.kind, kind, experiment)
        self._post("verdict", **_verdict(side))
        for reason, count in _rejected_messages(side).items():
            self._post("print", text=f"Rejected on arrival ({count:,}): {reason}\n")
        if self._report_failure(side):
            return None

        self._post("status", text="Preparing the live view")
        has_guide = isinstance(describe(kind).guide, Guide)
        is_listing_changed = listing_of(kind) and (
            is_edited or scenario != choice.scenario
        )
        is_guided = has_guide and not is_listing_changed
        run = None if is_guided else ScenarioRun(scenario, kind, seed, names)
        with _printing_to(_Output.discarding()):  # it would repeat the scenario's
            self._live = LiveRun(self._send, kind, seed, run)
        self._output.renew()
        crashes = self._live.take_crashes()
        if not side.crashes:
            self._report(crashes)
        self._post("overlay")
        digests = _digest_of(side), simulation_of(self._live.cluster).wire_digest
        return "".join(f"{one:08x}" for one in digests)

    def _run_beside(
        self, listing: type[Any], kind: type[Any], experiment: ScenarioExperiment
    ) -> Side:
        """Send what a class did, beside the listing's run if it is an edit."""
        if is_edited := _is_edit_of(listing, kind):
            original, _ = _run_original(listing, experiment)
            random.seed(experiment.seed)
            side = experiment.run(kind, original)
            story = Comparison(original, side, experiment).story()
        else:
            if kind is listing:
                side, printed = _run_original(listing, experiment)
                self._output.write(printed)
            else:
                side = experiment.run(kind)
            story = story_of_example(side, experiment.shown_scenario, has_answer=True)
        hello = CodeSession(story).hello(live=False)
        self._post("code", hello=hello, is_edited=is_edited)
        return side

    def _count_step(self) -> None:
        self._steps += 1
        self._idle_since_s = None
        if self._steps % STEPS_PER_STATUS == 0:
            self._post("status", text=f"Running: {self._steps:,} steps")

    def _limit_idle_loop(self) -> None:
        now_s = time.monotonic()
        if self._idle_since_s is None:
            self._idle_since_s = now_s
        elif now_s - self._idle_since_s > MAX_IDLE_LOOP_S:
            reason = (
                f"this loop seems to run forever: for {MAX_IDLE_LOOP_S:g} s, no node "
                "has handled a call, a message or a timer"
            )
            raise visitor.EndlessLoop(reason)

    def _report_failure(self, side: Side) -> bool:
        """Send the error of a run; return whether a live view would be pointless."""
        joining = side.findings["joining"]
        last = side.findings.get("the run", joining)
        # A live view would join again, with no limit on its messages.
        is_joining_stopped = _INPUT_LIMIT in joining.text
        statement = side.failed_statement
        if last.ok and not is_joining_stopped:
            self._report(side.crashes)
            if statement and side.error and not side.crashes:
                reason, line = visitor.explain(side.error)
                line = line or visitor.definition_line(reason)
                self._post_error(reason, line, statement.lineno)
            return statement is not None
        reason = joining.text if is_joining_stopped else last.text
        line = visitor.line_in(reason)
        scenario_line = None
        if reason.endswith(_INPUT_LIMIT):
            reason = f"The run was {reason}. {_STORM_ADVICE}"
            if isinstance(statement, ast.While):
                scenario_line = statement.lineno
        elif side.error is not None:
            _, raised_at = visitor.explain(side.error)
            line = line or raised_at or visitor.definition_line(reason)
            scenario_line = visitor.scenario_line_of(side.error)
        self._post_error(reason, line, scenario_line)
        return True

    def _report(self, crashes: Sequence[Record]) -> None:
        for record in crashes[:1]:
            event: Any = record.event
            text = f"{record.node} crashed: {event.error}"
            line = visitor.line_in(event.traceback)
            is_in_description = "textbook" in event.traceback or "description" in text
            if line is None and is_in_description:
                text = f"{text}. {_KEEP_NAMES}"
            self._post_error(text, line or visitor.definition_line(text))


def _run_original(kind: type[Any], experiment: ScenarioExperiment) -> tuple[Side, str]:
    """Return a listing's run and what it printed; every edit is compared with it."""
    key = kind, experiment.scenario, experiment.seed
    if key not in _originals:
        if len(_originals) == MAX_ORIGINALS:
            del _originals[next(iter(_originals))]
        printed: list[str] = []
        random.seed(experiment.seed)
        with _printing_to(_Output(printed.append)):
            side = experiment.run(kind)
        _originals[key] = side, "".join(printed)
    return _originals[key]


def _is_edit_of(original: type[Any], kind: type[Any]) -> bool:
    """Return whether a class is an edit of another, not a protocol of its own."""
    listing = listing_of(kind)
    is_copy = listing is not None and listing is listing_of(original)
    has_methods = all(hasattr(kind, name) for name in public_methods(original))
    is_namesake = kind.__name__ == original.__name__ and has_methods
    return kind is not original and (is_copy or is_namesake)


def _digest_of(side: Side) -> int:
    """Return the digest of all messages up to the end of the operation."""
    return int(side.operation.end[0])


def _rejected_messages(side: Side) -> Counter[str]:
    """Count the messages that their receivers have rejected, by reason."""
    simulation = side.operation.tracer.simulation
    rejected = Counter[str]()
    nodes = simulation.nodes.values() if simulation else ()
    for node in nodes:
        rejected.update(node.counters.rejected)
    return rejected


def _claim_of(subject: str, finding: Finding) -> str:
    if finding.is_error:
        return f"the line “{subject}” raises no error"
    return PHASE_CLAIMS.get(subject, subject)


def _verdict(side: Side) -> Message:
    checks = [
        {"claim": _claim_of(subject, one), "ok": one.ok, "text": one.text}
        for subject, one in side.findings.items()
        if one.ok is False or (one.ok and subject not in PHASE_CLAIMS)
    ]
    failed = [str(one["claim"]) for one in checks if not one["ok"]]
    text = f"All {len(checks)} checks hold."
    if failed:
        text = f"Failed: expected that {', and that '.join(failed)}."
    return {"ok": not failed, "text": text, "checks": checks}


class LiveRun:
    """A scenario, or else a class's guide, in a session that is pumped.

    It is also the session's connection to the page's view.
    """

    def __init__(
        self,
        send: Callable[[str], object],
        kind: type[Any],
        seed: int,
        scenario: ScenarioRun | None = None,
    ) -> None:
        self._send = send
        self._tracer = LineTracer(kind, limits=LIMITS)
        self._tracer.remaining = 0  # it only counts
        self._reported = 0  # crashes
        with ExitStack() as stack:
            if scenario is None:
                guide = GuidedRun(kind, seed)
                self.cluster: Cluster = stack.enter_context(guide.cluster)
                places = guide.places if guide.given_places else None
                self.session = Session(self.cluster, None, Settings(), places=places)
                self.session.guide = guide.message
            else:
                cluster, _ = play(scenario)
                self.cluster = stack.enter_context(cluster)
                self.session = Session(self.cluster, None, Settings())
            stack.callback(self.session.close)
            self.session.pump()
            self.close = stack.pop_all().close

    def _guard(self) -> AbstractContextManager[object]:
        """Return a block in which an endless loop of the visitor's raises `Runaway`."""
        if self._tracer.kind.__module__ != visitor.MODULE:
            return nullcontext()
        self._tracer.inputs = 0
        return self._tracer

    def send(self, text: str) -> None:
        """Pass a message of the session to the view."""
        self._send(f'{{"type":"view","message":{text}}}')

    def handle(self, message: Message | None) -> None:
        """Handle a message of the view, or else a tick."""
        with self._guard():
            if message is None:
                self.session.tick()
            elif message.get("type") == "hello":
                self.session.join(self)
            else:
                self.session.handle_message(message, self.send)
            self.session.pump()

    def take_crashes(self) -> Sequence[Record]:
        """Return the crashes since the last call."""
        crashes = self.cluster.trace.of(Crashed)
        new = crashes[self._reported :]
        self._reported = len(crashes)
        return new


class _Output(io.TextIOBase):
    """A stream that passes on a limited amount of text."""

    def __init__(self, on_text: Callable[[str], object]) -> None:
        self._on_text = on_text
        self.renew()

    @classmethod
    def discarding(cls) -> _Output:
        return cls(lambda _: None)

    def renew(self) -> None:
        self._remaining_chars = MAX_PRINTED_CHARS

    def write(self, text: str) -> int:
        if text and self._remaining_chars > 0:
            self._on_text(text[: self._remaining_chars])
            self._remaining_chars -= len(text)
            if self._remaining_chars <= 0:
                self._on_text("\n(Further output is left out.)\n")
        return len(text)


@contextmanager
def _printing_to(output: Any) -> Iterator[None]:
    with redirect_stdout(output), redirect_stderr(output), warnings.catch_warnings():
        warnings.simplefilter("ignore", CrashWarning)  # a crash is sent as an error
        yield


def replies(
    name: str, source: str, seed: int, scenario: str | None = None
) -> list[Message]:
    """Return the messages with which a new engine answers a run."""
    texts: list[str] = []
    engine = Engine(texts.append)
    run = {"type": "run", "choice": name, "source": source, "seed": seed}
    engine.handle(json.dumps(run | {"scenario": scenario}))
    engine.close()
    return [json.loads(one) for one in texts]


def recorded(name: str) -> Message:
    """Return the ``hello`` of a listing's guide, which plays without Python."""
    choice = CHOICES[name]
    scenario = None
    if not isinstance(describe(choice.kind).guide, Guide):
        scenario = ScenarioRun(choice.scenario, choice.kind, choice.seed, [])
    live = LiveRun(lambda _: None, choice.kind, choice.seed, scenario)
    try:
        return recording.hello_of(
            live.session, autoplay=False, guide=live.session.guide
        )
    finally:
        live.close()
