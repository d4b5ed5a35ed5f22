"""Judging a state: a stand-in for the cluster, and a cache of verdicts.

A property is deterministic, so its verdict depends only on what it reads. The cache is
a decision tree: each node is the next thing that the property reads, and each branch
one answer.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator
from functools import wraps
from math import inf
from typing import Any, NamedTuple, NoReturn, Self

from p2pkit.cluster.control.calls import require_method
from p2pkit.core import (
    ClusterError,
    Counters,
    Event,
    Id,
    LabError,
    P2PError,
    Record,
    RequestTimeout,
)
from p2pkit.core.trace import Trace, flatten_types
from p2pkit.harness.checkers import false_passes, judging
from p2pkit.harness.exhaustive.fingerprint import Value, hidden_state
from p2pkit.harness.exhaustive.log import ENTRY_S
from p2pkit.harness.exhaustive.node import ALIVE, DEAD, Unsupported
from p2pkit.harness.exhaustive.system import State, System
from p2pkit.observe import NodeSnapshot, Snapshot
from p2pkit.observe.calls import Call
from p2pkit.observe.values import copied
from p2pkit.observe.verdict import Verdict

Question = tuple[Any, ...]
"""What a property reads: ``("log",)``, ``("clock",)``, ``("status", node)``, or
``("call", node, query)``."""

EVALUATION_WORK = 30
"""The work of evaluating a property, in the unit of `System.work`."""

_REMEMBERS = "it remembers earlier states, which belong to other runs: read the trace"


class Untracked(BaseException):  # which no property catches
    """The states lack something that is read; the search must start again with it."""


class NotInSearch(AttributeError):
    """A property uses a part of `Cluster` that a search does not have."""


def _answer(system: System, state: State, question: Question) -> Hashable:
    kind = question[0]
    if kind == "call":
        return system.tables[question[1]].answer(state.nodes[question[1]], question[2])
    if kind == "status":
        return state.nodes[question[1]].status == ALIVE
    return state.log if kind == "log" else state.nodes[0].now_s


class ClusterView:
    """One state, with the parts of `Cluster` that only read."""

    def __init__(self, system: System, state: State) -> None:
        self._system = system
        self._state = state
        self._answers: dict[Question, Any] = {}  # in the order of reading
        self._own_calls: list[Call] = []
        spec = system.setup.specs[0]
        self.protocol_class = spec.protocol
        self.config = spec.settings.config
        self.seed = spec.seed
        self.addresses = list(spec.indices)
        self._state_reads = false_passes.StateReads(spec.protocol)
        self._nodes = [NodeView(self, index) for index in range(len(state.nodes))]

    def _read(self, *question: Any) -> Any:
        if question not in self._answers:
            self._answers[question] = _answer(self._system, self._state, question)
        return self._answers[question]

    def __len__(self) -> int:
        return len(self._nodes)

    def __iter__(self) -> Iterator[NodeView]:
        return iter(self._nodes)

    def __getitem__(self, index: Any) -> Any:
        is_name = isinstance(index, str)
        return self._nodes[self._system.setup.names.index(index) if is_name else index]

    @property
    def alive(self) -> list[NodeView]:
        """The nodes that are running."""
        return [node for node in self._nodes if node.state == ALIVE]

    honest = alive

    @property
    def history(self) -> list[Call]:
        """The calls so far."""
        if not self._system.tracking.history:
            self._system.tracking.history = True
            raise Untracked
        calls: list[Call] = self._read("log").history()
        return calls + self._own_calls

    @property
    def trace(self) -> TraceView:
        """The events so far."""
        return TraceView(self)

    def _trace_of(self, kinds: list[type]) -> Trace:
        tracking = self._system.tracking
        trace = Trace()
        if not all(map(tracking.has_event, kinds)):
            tracking.events.update(kinds)
            raise Untracked
        for record in self._read("log").records(self._system.setup.names):
            trace.append(record)
        return trace

    def now(self) -> float:
        """Return the time on the shared clock."""
        if self._system.bounds.until_s is None:
            reason = "it reads the time, and only until_s= gives the nodes one clock"
            raise Unsupported(reason)
        now_s: float = self._read("clock")
        return now_s

    def call_many(
        self, calls: Iterable[tuple[int, str, Any]], return_errors: bool = False
    ) -> list[Any]:
        """Make the final reads of `last_write`; one that takes time times out."""
        results = []
        for index, verb, args in calls:
            ending, result = self._nodes[index]._call(verb, tuple(args), {})
            if ending == "waits":
                self._system.tables[index].reached.add(("property", "waits"))
                result = RequestTimeout(f"a search cannot wait for {verb}()")
            if ending == "returns":
                times_s = [
                    x for call in self.history for x in (call.began_s, call.ended_s)
                ]
                at_s = ENTRY_S + max((x for x in times_s if x < inf), default=0.0)
                self._own_calls.append(
                    Call(index, verb, args, at_s, at_s, "ok", result)
                )
            elif not return_errors:
                raise result
            results.append(result)
        return results

    def wait_until(
        self, condition: Callable[[Any], Any], timeout_s: Any = None
    ) -> Self:
        """Raise unless a condition holds; the search then lets the system settle."""
        if not condition(self):
            reason = "The condition does not come to hold."
            raise RequestTimeout(reason)
        return self

    def details(self, index: int) -> dict[str, Any]:
        """Return the result of a node's ``inspect``."""
        node = self._nodes[index]
        return node.inspect() if node.state == ALIVE else {}

    def snapshot(self, details: bool = False) -> Snapshot:
        """Return the nodes and their neighbors, without counters."""
        nodes = (
            NodeSnapshot(
                node.name,
                node.id,
                node.address,
                node.state,
                tuple(node.neighbors()) if node.state == ALIVE else (),
                Counters(),
                self.details(index) if details else None,
            )
            for index, node in enumerate(self._nodes)
        )
        return Snapshot(0.0, tuple(nodes))

    def __getattr__(self, name: str) -> NoReturn:
        reason = f"it uses cluster.{name}, which a search does not have"
        raise NotInSearch(reason)


class TraceView:
    """A trace that tells the search which classes of events a property reads."""

    def __init__(self, cluster: ClusterView) -> None:
        self._cluster = cluster

    def of(self, *types: type[Event]) -> list[Record]:
        """Return the records of these classes."""
        return self._cluster._trace_of(flatten_types(types)).of(*types)

    def __iter__(self) -> Iterator[Record]:
        return iter(self.of(Event))

    def __len__(self) -> int:
        return len(self.of(Event))

    def __getitem__(self, index: int) -> Record:
        return self.of(Event)[index]

    def __getattr__(self, name: str) -> Any:
        return getattr(self._cluster._trace_of([Event]), name)


class NodeView:
    """One node of a `ClusterView`; calling its methods does not change it."""

    is_attacker = False

    def __init__(self, cluster: ClusterView, index: int) -> None:
        self._cluster = cluster
        self._index = index
        setup = cluster._system.setup
        me = setup.specs[index].me
        self.name = setup.names[index]
        self.id = Id(me.id)
        self.address = me.address

    @property
    def state(self) -> str:
        """Either ``alive`` or ``dead``; a node that is yet to join counts as dead."""
        is_alive = self._cluster._read("status", self._index)
        return self._cluster._state_reads(ALIVE if is_alive else DEAD)

    def __getattr__(self, verb: str) -> Callable[..., Any]:
        if verb in ("counters", "kill", "stop", "pause", "resume", "restart"):
            reason = f"it uses node.{verb}, which a search does not have"
            raise NotInSearch(reason)
        require_method(self._cluster.protocol_class, verb)

        def call(*args: Any, timeout_s: float | None = None, **kwargs: Any) -> Any:
            ending, result = self._call(verb, args, kwargs)
            if ending == "waits":
                reason = f"it waits for {verb}(), which takes time"
                raise Unsupported(reason)
            if ending == "raises":
                raise result
            return result

        return call

    def _call(self, verb: str, args: Any, kwargs: dict[str, Any]) -> tuple[str, Any]:
        if self.state != ALIVE:
            reason = f"{self.name} is dead: restart it before calling it"
            return "raises", ClusterError(reason)
        query = verb, Value((args, kwargs))
        ending, result = self._cluster._read("call", self._index, query).value
        return ending, copied(result)


class _Branch(NamedTuple):
    """What a property reads next, and the rest of the tree for each answer."""

    question: Question
    below: dict[Hashable, Any]


class Property:
    """One of a trial's properties; `is_invariant` if it is listed in ``always``.

    Attributes
    ----------
    undecided : str
        Why it has had no verdict so far; empty once it has had one.
    unsupported : str
        Why it could not be evaluated in some state, if so.
    reads_nodes : bool
        Whether it has called a node.
    """

    def __init__(
        self, claim: judging.Claim, system: System, *, is_invariant: bool
    ) -> None:
        self._claim = claim
        self._system = system
        self.is_invariant = is_invariant
        self._tree: dict[Hashable, Any] = {}
        self.undecided = "It was never evaluated."
        self.unsupported = ""
        self.reads_nodes = False

    def verdict(self, state: State) -> Verdict | None:
        """Return the verdict on a state, unless the property cannot be evaluated."""
        if self.unsupported:
            return None
        try:
            subtree = self._tree.get(None)
            while type(subtree) is _Branch:
                subtree = subtree.below.get(
                    _answer(self._system, state, subtree.question)
                )
            return self._evaluate(state) if subtree is None else subtree
        except (Unsupported, NotInSearch) as error:
            name = getattr(self._claim, "__qualname__", "a property").partition(".")[0]
            self.unsupported = f"Cannot check {name}: {error}."
            return None

    def _evaluate(self, state: State) -> Verdict:
        self._system.work += EVALUATION_WORK
        view: Any = ClusterView(self._system, state)
        before = hidden_state([self._claim]), set(vars(view))
        verdict = judging.judge_at_end(self._claim, view)
        if before != (hidden_state([self._claim]), set(vars(view))):
            raise Unsupported(_REMEMBERS)
        if view._state_reads.is_mistaken:
            raise Unsupported(view._state_reads.advice)
        below = self._tree
        key = None
        for question, answer in view._answers.items():
            self.reads_nodes |= question[0] == "call"
            branch = below.setdefault(key, _Branch(question, {}))
            if type(branch) is not _Branch or branch.question != question:
                raise Unsupported(_REMEMBERS)
            below = branch.below
            key = answer
        below[key] = verdict
        if verdict.total:
            self.undecided = ""
        elif self.undecided:
            self.undecided = f"No state shows whether {verdict.claim}. {verdict.detail}"
        return verdict


class Assumption:
    """A property that leaves out the runs in which it is false.

    An error in it must not count as false, or the search would be complete too soon.
    """

    def __init__(self, claim: judging.Claim, system: System) -> None:
        @wraps(claim, updated=())
        def strict(cluster: ClusterView) -> Any:
            try:
                return claim(cluster)
            except P2PError as error:
                reason = f"it raised {type(error).__name__}: {error}"
                raise Unsupported(reason) from error

        self._property = Property(strict, system, is_invariant=True)

    def holds(self, state: State) -> bool:
        """Return whether it holds; raise `LabError` if it cannot be evaluated."""
        verdict = self._property.verdict(state)
        if verdict is None:
            reason = (
                f"an assumption must be true or false. {self._property.unsupported}"
            )
            raise LabError(reason)
        return not fails(verdict)


def properties_of(system: System) -> list[Property]:
    """Return a trial's invariants, then its other properties."""
    trial = system.setup.trial
    return [
        *(Property(invariant, system, is_invariant=True) for invariant in trial.always),
        *(Property(claim, system, is_invariant=False) for claim in trial.claims),
    ]


def crash_verdict(system: System, state: State) -> Verdict | None:
    """Return a violation if a handler has raised an exception."""
    for name, own in zip(system.setup.names, state.nodes, strict=True):
        if own.crash is not None:
            return Verdict("no node crashes", 0, 1, own.crash.sentence(name))
    return None


def fails(verdict: Verdict | None) -> bool:
    """Return whether a verdict is a violation."""
    return verdict is not None and verdict.exact < verdict.total
