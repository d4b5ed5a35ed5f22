"""Runs an edited class and its original alike, and finds where they first differ.

Steps differ in their cause or their effects: messages, timers, events, results and
changed attributes. Other lines with the same effects are no difference.
"""

from __future__ import annotations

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

from p2pkit.cluster import Cluster
from p2pkit.cluster.control import journal
from p2pkit.core import ClusterError, Crashed, LocalProtocolError, P2PError, Record
from p2pkit.core.value_text import value_text
from p2pkit.scenes.director import director
from p2pkit.scenes.examples import small_cluster, verdicts
from p2pkit.view.code import clusters
from p2pkit.view.code.state import attributes_of, plain_copy
from p2pkit.view.code.tracer import MAX_STEPS, CodeRun, Limits, LineTracer, Runaway
from p2pkit.view.text import escape_controls

LIMITS = Limits(lines_per_step=200_000, inputs=100_000)
"""Of each phase of a run; a step of a listing takes a few thousand lines at most."""

MIN_INPUTS = 5_000
MAX_INPUT_RATIO = 3
"""An edited class may handle so many times its original's inputs, or the minimum."""

MAX_RESULT_CHARS = 90


class Finding(NamedTuple):
    """One part of a run's outcome; `ok` is None unless it is a verdict."""

    text: str
    ok: bool | None = None
    value: Any = None  # what a shortened text stands for


@dataclass
class Phase:
    """The joining or the operation of one run; `end` is the state after it."""

    tracer: LineTracer
    end: Any = None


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


class Experiment:
    """What each class does: the calls of a `model` cluster, or a typical operation.

    The latter does not override the `edited_settings`, whose defaults are the edit.
    `on_step` is called for each message, timer and call.
    """

    def __init__(
        self,
        model: Cluster | None,
        seed: int,
        layout: clusters.Layout,
        edited_settings: Sequence[str] = (),
        on_step: Callable[[], object] = lambda: None,
    ) -> None:
        self.seed = seed
        self._model = model
        self._layout = layout
        self._on_step = on_step
        self._edited_settings = edited_settings
        self._entries = list(model.journal.entries) if model is not None else []
        self._joins = len(list(takewhile(clusters.is_joining, self._entries)))
        if model is not None and (
            why := journal.why_not_repeatable(model, model.now())
        ):
            reason = f"cannot repeat the calls of this cluster, since {why}"
            raise LocalProtocolError(reason)

    def run(self, kind: type[Any], original: Side | None = None) -> Side:
        """Run a class; whatever goes wrong in its nodes is among the findings."""
        limits = LIMITS
        if original is not None:
            inputs = original.joining.tracer.inputs + original.operation.tracer.inputs
            limits = limits._replace(inputs=max(MIN_INPUTS, MAX_INPUT_RATIO * inputs))
        joining = LineTracer(kind, limits=limits, on_step=self._on_step)
        operation = LineTracer(kind, limits=limits, on_step=self._on_step)
        joining.remaining = operation.remaining = MAX_STEPS
        side = Side(kind, Phase(joining), Phase(operation), CodeRun(operation, []))
        cluster = None
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")  # of crashes, which are findings
            try:
                with joining:
                    cluster, problem = self._join(kind)
                side.findings["joining"] = Finding(problem or "converged", not problem)
                self._operate(cluster, side, limits)
                side.findings["the run"] = Finding("ended", ok=True)
            except (Runaway, ClusterError) as error:
                subject = "joining" if cluster is None else "the run"
                side.findings[subject] = Finding(_first_line(error), ok=False)
            finally:
                if cluster is not None:
                    side.crashes = list(cluster.trace.of(Crashed))
                    cluster.run.unreported_crashes.clear()
                    cluster.close()
        if not side.run.nodes:
            side.run = side.run._replace(nodes=clusters.nodes_of(joining.simulation))
        return side

    def _join(self, kind: type[Any]) -> tuple[Cluster, str]:
        if self._model is None:
            return small_cluster(kind, self.seed, self._edited_settings)
        cluster = clusters.cluster_like(self._model, kind, self.seed).start()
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
        assert self._model is not None
        earlier = self._entries[: entry.number if entry else None]
        return earlier[-1].after.at_s if earlier else self._model.journal.started_s

    def _operate(self, cluster: Cluster, side: Side, limits: Limits) -> None:
        tracer = side.operation.tracer
        simulation = clusters.simulation_of(cluster)
        tracer.follow(simulation)
        guard = LineTracer(side.kind, limits=limits, on_step=self._on_step)
        guard.remaining = 0
        side.config = cluster.config
        side.joining.end = _state_of(cluster)
        with guard:
            side.run = clusters.code_run(cluster, tracer, self._layout)
        before = _messages(cluster)
        try:
            with tracer:
                side.findings.update(self._calls(cluster))
        finally:
            side.operation.end = _state_of(cluster)
            sent = _messages(cluster) - before
            counts = [f"{count:,} {kind}" for kind, count in sorted(sent.items())]
            side.findings["messages"] = Finding(", ".join(counts) or "none")
        guard.follow(simulation)
        with guard:
            found = verdicts(cluster)
        for verdict in found:
            count = f"{verdict.exact:,} of {verdict.total:,}"
            text = f"holds ({count})"
            if not verdict:
                text = f"FAILS (holds for {count}). {verdict.detail}".rstrip()
            side.findings[verdict.claim] = Finding(text, bool(verdict))

    def _calls(self, cluster: Cluster) -> Iterator[tuple[str, Finding]]:
        if self._model is None:
            for subject, part in (
                ("preparation", director(cluster).prepare_example),
                ("operation", director(cluster).run_example),
            ):
                outcome = part()
                if outcome.text:
                    yield subject, Finding(outcome.text, None if outcome.ok else False)
                if not outcome.ok:
                    break
            return
        handles: dict[journal.Owner, Any] = {None: cluster}
        results = dict[str, Any]()
        for entry in self._entries[self._joins :]:
            journal.pass_time(cluster, self._before_s(entry), entry.before.at_s)
            expected = P2PError, entry.error or P2PError
            try:
                result = journal.repeat(entry, cluster, handles)
            except expected as error:
                result = error
            if subject := _call_text(entry, cluster, isinstance(result, BaseException)):
                is_repeated = subject in results
                results[
                    f"{subject}, call {entry.number + 1}" if is_repeated else subject
                ] = result
        journal.pass_time(cluster, self._before_s(None), self._model.now())
        for subject, result in results.items():
            yield subject, _result_finding(result, cluster)


def changed_defaults(original: type[Any], edited: type[Any]) -> dict[str, list[Any]]:
    """Return both defaults of each setting whose default was edited."""
    old, new = (
        {one.name: plain_copy(one.default) for one in _settings(kind)}
        for kind in (original, edited)
    )
    return {k: [x, new[k]] for k, x in old.items() if new.get(k, x) != x}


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
    parts = [show(one, max_chars=24) for one in args]
    parts += [f"{key}={show(one, max_chars=24)}" for key, one in kwargs.items()]
    return f"{name}({', '.join(parts)})"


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
        sent.update({kind: one.messages for kind, one in node.counters.sent.items()})
    return sent


def _state_of(cluster: Cluster) -> tuple[int, list[dict[str, Any]]]:
    simulation = clusters.simulation_of(cluster)
    nodes = [attributes_of(one.protocol) for one in simulation.nodes.values()]
    return simulation.wire_digest, nodes


def first_difference(original: Phase, edited: Phase) -> int | None:
    """Return the index of the first recorded step in which two phases differ."""
    pairs = zip_longest(original.tracer.steps, edited.tracer.steps)
    for index, (old, new) in enumerate(pairs):
        if old is None or new is None or old.behavior() != new.behavior():
            return index
    return None
