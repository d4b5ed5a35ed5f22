"""Runs an edited class and its original alike, and finds where they first differ.

Steps differ in their cause or their effects: messages, timers, events, results and
changed attributes. Other lines with the same effects are no difference.
"""

import ast
import re
import warnings
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from dataclasses import dataclass, field
from functools import partial
from itertools import takewhile, zip_longest
from typing import Any, NamedTuple

from msgspec import Struct
from msgspec.structs import FieldInfo, fields

from p2pkit.calls.following import Follower
from p2pkit.cluster import Cluster
from p2pkit.cluster.control import journal
from p2pkit.core import (
    ClusterError,
    Crashed,
    LocalProtocolError,
    P2PError,
    Record,
    RequestTimeout,
)
from p2pkit.core.error_reports import running_line
from p2pkit.core.value_text import value_text
from p2pkit.protocols.registry import listing_of
from p2pkit.scenes.director import director
from p2pkit.scenes.examples import verdicts
from p2pkit.scenes.scenario import SETTLE_S, ScenarioRun, scenario_of
from p2pkit.view.code import clusters
from p2pkit.view.code.pictures import DrawnOperation, draw_operation
from p2pkit.view.code.state import attributes_of, plain_copy
from p2pkit.view.code.tracer import (
    MAX_STEPS,
    Cause,
    CodeRun,
    Limits,
    LineTracer,
    Runaway,
    Step,
)
from p2pkit.view.text import escape_controls

LIMITS = Limits(lines_per_step=200_000, inputs=100_000)
"""Of each phase of a run; a step of a listing takes a few thousand lines at most."""

MIN_INPUTS = 10_000
MAX_INPUT_RATIO = 6
"""An edited class may handle so many times its original's inputs, or the minimum."""

JOINING_STEPS = 100
STEPS_PER_STATEMENT = 200
"""Steps that are recorded of a scenario's start and of each later statement."""

RECORDED_S = 600.0
"""Virtual seconds that are recorded of a statement; the rest of a wait only runs."""

MAX_DRAWN_CALLS = 20
"""How many of a cluster's last calls are followed, to draw one of them."""

PHASE_CLAIMS = {"joining": "the nodes join and converge", "the run": "the run ends"}
"""The findings that are no oracle's, and are worth telling only if they fail."""

MAX_RESULT_CHARS = 90

_LATE_CALL = re.compile(r"(?P<node>\S+)\.(?P<method>\w+) has not ended after \S+ s")


class Finding(NamedTuple):
    """One part of a run's outcome; `ok` is None unless it is a verdict."""

    text: str
    ok: bool | None = None
    value: Any = None  # what a shortened text stands for
    is_error: bool = False  # whether its subject is a line that has raised


@dataclass
class Phase:
    """The joining or the operation of one run; `end` is the state after it."""

    tracer: LineTracer
    end: Any = None

    @property
    def has_gaps(self) -> bool:
        """Whether some of its steps were not recorded."""
        return self.tracer.has_gap or any(x.follows_gap for x in self.tracer.steps)


@dataclass
class Side:
    """The run of one class; `findings` are by subject, such as an oracle's claim."""

    kind: type[Any]
    joining: Phase
    operation: Phase
    run: CodeRun
    config: Any = None
    findings: dict[str, Finding] = field(default_factory=dict)
    crashes: list[Record] = field(default_factory=list)
    operations: dict[int, DrawnOperation] = field(default_factory=dict)  # by call
    last_step: Step = field(default_factory=lambda: Step(0.0, Cause("timer")))
    messages: int = 0  # of both phases
    error: BaseException | None = None  # the first that ended the joining or a line
    failed_statement: ast.stmt | None = None  # of the scenario

    @property
    def stop_reason(self) -> str:
        """A clause on the first crash or on why the run was stopped; else empty."""
        for record in self.crashes:
            event: Any = record.event
            return f"{record.node} crashed: {event.error}"
        last = self.findings.get("the run", self.findings["joining"])
        return "" if last.ok else f"the run failed: {last.text}"


class Experiment:
    """Runs classes alike; a subclass says how they join and what they do then.

    `on_step` is called for each message, timer and call that is traced.
    """

    scenario = ""
    """What is run, as Python; empty for the calls of a cluster."""

    def __init__(self, seed: int, layout: clusters.Layout) -> None:
        self.seed = seed
        self.on_step: Callable[[], object] = lambda: None
        self._layout = layout

    @property
    def shown_scenario(self) -> str:
        """What is run, with its seed, for the reader."""
        if self.scenario:
            return f"SEED = {self.seed}\n{self.scenario}"
        return f"# Both classes repeat the cluster's calls, with seed {self.seed}."

    def run(self, kind: type[Any], original: Side | None = None) -> Side:
        """Run a class; whatever goes wrong in its nodes is among the findings."""
        limits = self._limits(kind, original)
        joining, operation, guard = (
            LineTracer(kind, limits=limits, on_step=self.on_step) for _ in range(3)
        )
        joining.remaining = operation.remaining = MAX_STEPS
        guard.remaining = 0
        side = Side(kind, Phase(joining), Phase(operation), CodeRun(operation, []))
        cluster = None
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")  # of crashes, which are findings
            try:
                with joining:
                    cluster, problem = self._join(side)
                side.findings["joining"] = Finding(problem or "converged", not problem)
                self._operate(cluster, side, guard)
                side.findings["the run"] = Finding("ended", ok=True)
            except (Runaway, ClusterError) as error:
                subject = "joining" if cluster is None else "the run"
                side.findings[subject] = Finding(_first_line(error), ok=False)
                side.error = side.error or error
            finally:
                if cluster is not None:
                    side.crashes = list(cluster.trace.of(Crashed))
                    cluster.run.unreported_crashes.clear()
                    cluster.close()
        if not side.run.nodes:
            side.run = side.run._replace(nodes=clusters.nodes_of(joining.simulation))
        return side

    def _limits(self, kind: type[Any], original: Side | None) -> Limits | None:
        """Return when to stop a class; a listing in its own scenario runs unguarded."""
        listing = listing_of(kind)
        is_listing = listing is not None and kind is listing.protocol_class
        if is_listing and self.scenario == scenario_of(kind):
            return None
        if original is None:
            return LIMITS
        traced = original.joining.tracer.inputs + original.operation.tracer.inputs
        inputs = max(traced, original.messages)
        return LIMITS._replace(inputs=max(MIN_INPUTS, MAX_INPUT_RATIO * inputs))

    def _join(self, side: Side) -> tuple[Cluster, str]:
        """Return a cluster that has joined, and a sentence if it did not converge."""
        raise NotImplementedError

    def _calls(self, cluster: Cluster, side: Side) -> Iterator[None]:
        """Trace the calls, and add their findings; yield before each call."""
        raise NotImplementedError

    def _operate(self, cluster: Cluster, side: Side, guard: LineTracer) -> None:
        tracer = side.operation.tracer
        simulation = clusters.simulation_of(cluster)
        tracer.follow(simulation)
        side.config = cluster.config
        side.joining.end = _state_of(cluster)
        with guard:
            side.run = clusters.code_run(cluster, tracer, self._layout)
        before = _messages(cluster)
        followed: list[Follower | None] = []  # the latest operation after each call
        try:
            for _ in self._calls(cluster, side):
                followed.append(director(cluster).follower)  # noqa: PERF401
        finally:
            followed.append(director(cluster).follower)
            _note_end(side, cluster, before, followed)
        cluster.run.watching.operations.viewers.clear()
        guard.follow(simulation)
        with guard:
            checks = verdicts(cluster)
        for verdict in checks:
            count = f"{verdict.exact:,} of {verdict.total:,}"
            text = f"holds ({count})"
            if not verdict:
                text = f"FAILS (holds for {count}). {verdict.detail}".rstrip()
            side.findings[verdict.claim] = Finding(text, bool(verdict))


def _note_end(
    side: Side, cluster: Cluster, before: Counter[str], followed: list[Follower | None]
) -> None:
    """Give a side its last state, its messages since `before`, and its operations."""
    side.operation.end = _state_of(cluster)
    side.last_step = side.operation.tracer.new_step(Cause("timer"))
    nodes = clusters.nodes_of(clusters.simulation_of(cluster))
    side.run = side.run._replace(nodes=nodes)
    sent = _messages(cluster)
    side.messages = sent.total()
    counts = [f"{count:,} {kind}" for kind, count in sorted((sent - before).items())]
    text = ", ".join(counts) or "none"
    if before:
        text = f"{before.total():,} while joining, then {text}"
    side.findings["messages"] = Finding(text)
    for follower in dict.fromkeys(filter(None, followed)):
        side.operations[followed.index(follower)] = draw_operation(cluster, follower)


class ScenarioExperiment(Experiment):
    """Each class runs a scenario; the other arguments are those of `ScenarioRun`."""

    def __init__(
        self,
        scenario: str,
        seed: int,
        layout: clusters.Layout = None,
        aliases: Sequence[str] = (),
        edited_settings: Sequence[str] = (),
    ) -> None:
        super().__init__(seed, layout)
        self.scenario = scenario
        self.on_turn: Callable[[], object] = lambda: None
        self._arguments = seed, aliases, edited_settings

    def _join(self, side: Side) -> tuple[Cluster, str]:
        side.joining.tracer.remaining = JOINING_STEPS
        self._run = ScenarioRun(self.scenario, side.kind, *self._arguments)
        self._run.on_turn = self.on_turn
        cluster = self._run.join()
        return cluster, cluster.problem

    def _calls(self, cluster: Cluster, side: Side) -> Iterator[None]:
        tracer = side.operation.tracer
        for statement in self._run.statements:
            yield
            tracer.remaining = min(STEPS_PER_STATEMENT, MAX_STEPS - tracer.count)
            tracer.until_s = cluster.now() + RECORDED_S
            subject = self._run.text_of(statement)
            if subject in side.findings:
                subject += f", line {statement.lineno}"
            try:
                with tracer:
                    result = self._run.execute(statement)
            except Exception as error:  # noqa: BLE001  # later lines may need this one
                side.error = _with_waiting_line(error, cluster)
                side.failed_statement = statement
                failure = _result_finding(side.error, cluster)
                side.findings[subject] = failure._replace(is_error=True)
                break
            if isinstance(statement, ast.Assert):
                text = "holds" if result else "FAILS"
                side.findings[subject] = Finding(text, bool(result))
            elif result is not cluster:
                side.findings[subject] = _result_finding(result, cluster)
        with tracer:
            cluster.advance(SETTLE_S)


class ReplayExperiment(Experiment):
    """Each class repeats the calls of a `model` cluster."""

    def __init__(self, model: Cluster, seed: int, layout: clusters.Layout) -> None:
        super().__init__(seed, layout)
        self._model = model
        self._entries = list(model.journal.entries)
        self._joins = len(list(takewhile(clusters.is_joining, self._entries)))
        if why := journal.why_not_repeatable(model, model.now()):
            reason = f"cannot repeat the calls of this cluster, since {why}"
            raise LocalProtocolError(reason)

    def _join(self, side: Side) -> tuple[Cluster, str]:
        cluster = clusters.cluster_like(self._model, side.kind, self.seed).start()
        try:
            for entry in self._entries[: self._joins]:
                journal.pass_time(cluster, self._before_s(entry), entry.before.at_s)
                journal.repeat(entry, cluster, {None: cluster})
        except ClusterError as error:
            return cluster, _first_line(error)
        except BaseException:
            cluster.close()
            raise
        return cluster, ""

    def _before_s(self, entry: journal.Entry | None) -> float:
        """Return when the call before an entry ended; for None, the last call."""
        earlier = self._entries[: entry.number if entry else None]
        return earlier[-1].after.at_s if earlier else self._model.journal.started_s

    def _calls(self, cluster: Cluster, side: Side) -> Iterator[None]:
        handles: dict[journal.Owner, Any] = {None: cluster}
        results = dict[str, Any]()
        operations = cluster.run.watching.operations
        drawn = clusters.latest_acts(self._entries, MAX_DRAWN_CALLS)
        for entry in self._entries[self._joins :]:
            yield
            if entry.number in drawn:
                operations.viewers.add(self)
                operations.loops.reset()
            with side.operation.tracer:
                result = self._repeat(entry, cluster, handles)
            if subject := _call_text(entry, cluster, isinstance(result, BaseException)):
                if subject in results:
                    subject += f", call {entry.number + 1}"
                results[subject] = result
        with side.operation.tracer:
            journal.pass_time(cluster, self._before_s(None), self._model.now())
        for subject, result in results.items():
            side.findings[subject] = _result_finding(result, cluster)

    def _repeat(
        self, entry: journal.Entry, cluster: Cluster, handles: dict[journal.Owner, Any]
    ) -> Any:
        """Return the result of a call, or its error."""
        journal.pass_time(cluster, self._before_s(entry), entry.before.at_s)
        expected = P2PError, entry.error or P2PError
        try:
            return journal.repeat(entry, cluster, handles)
        except expected as error:
            return error


def changed_defaults(original: type[Any], edited: type[Any]) -> dict[str, list[Any]]:
    """Return both defaults of each setting whose default was edited."""
    old, new = (
        {setting.name: plain_copy(setting.default) for setting in _settings(kind)}
        for kind in (original, edited)
    )
    return {
        k: [default, new[k]]
        for k, default in old.items()
        if new.get(k, default) != default
    }


def _settings(kind: type[Any]) -> Sequence[FieldInfo]:
    return fields(kind.Config) if issubclass(kind.Config, Struct) else ()


def _call_text(entry: journal.Entry, cluster: Cluster, has_failed: bool) -> str:
    """Return a call as Python, if it is that of a node's method or has failed."""
    name = entry.function.__name__
    show = partial(value_text, name_of=cluster.run.frame_builder.names.find)
    args = entry.args
    kwargs = entry.kwargs
    if entry.owner is None and name == "call" and len(args) > 1:
        name = f"{cluster[args[0]].name}.{args[1]}"
        kwargs = (args[3] if len(args) > 3 else kwargs.get("kwargs")) or {}
        args = args[2] if len(args) > 2 else entry.kwargs.get("args", ())
    elif entry.owner is None and name == "begin":
        name = f"{cluster[args[0]].name}.{args[1]}"
        args = args[2:]
    elif not (has_failed or name in ("call_many", "begin", "act")):
        return ""
    parts = [show(arg, max_chars=24) for arg in args]
    parts += [f"{key}={show(value, max_chars=24)}" for key, value in kwargs.items()]
    return f"{name}({', '.join(parts)})"


def _with_waiting_line(error: Exception, cluster: Cluster) -> Exception:
    """Return an error; if a call has not ended, one with the line where it waits."""
    late = _LATE_CALL.match(str(error))
    node = late and clusters.simulation_of(cluster).nodes.get(late["node"])
    tasks = getattr(node and node.protocol, "_async_tasks", None)
    if late is None or tasks is None:
        return error
    for task in reversed(tasks.running):
        frame = getattr(task.coroutine, "cr_frame", None)
        if frame is not None and task.verb == late["method"]:
            return RequestTimeout(f"{late[0]}: it still waits {running_line(frame)}")
    return error


def _result_finding(result: Any, cluster: Cluster) -> Finding:
    if isinstance(result, Future):
        if not result.done():
            return Finding("has not ended")
        result = result.exception() or result.result()
    if isinstance(result, BaseException):
        return Finding(f"raises {type(result).__name__}: {_first_line(result)}", False)
    value = plain_copy(result)
    text = value_text(value, cluster.run.frame_builder.names.find, MAX_RESULT_CHARS)
    if isinstance(value, (list, dict, frozenset)) and text.endswith("…"):
        text = f"{len(value):,} item{'s' * (len(value) != 1)}: {text}"
    return Finding(f"returns {text}", value=value)


def _first_line(error: BaseException) -> str:
    return escape_controls(str(error).partition("\n")[0])


def _messages(cluster: Cluster) -> Counter[str]:
    sent = Counter[str]()
    for node in clusters.simulation_of(cluster).nodes.values():
        sent.update(
            {kind: tally.messages for kind, tally in node.counters.sent.items()}
        )
    return sent


def _state_of(cluster: Cluster) -> tuple[int, list[dict[str, Any]]]:
    simulation = clusters.simulation_of(cluster)
    nodes = [attributes_of(node.protocol) for node in simulation.nodes.values()]
    return simulation.wire_digest, nodes


def first_difference(original: Phase, edited: Phase) -> int | None:
    """Return the index of the first recorded step in which two phases differ."""
    pairs = zip_longest(original.tracer.steps, edited.tracer.steps)
    for index, (old, new) in enumerate(pairs):
        if old is None or new is None or old.behavior() != new.behavior():
            return index
    return None
