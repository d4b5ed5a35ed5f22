"""A node as a table from (state, input) to (state, messages, outputs).

Each entry is computed once, by running the protocol. A node with suspended coroutines
cannot be copied, so a state is restored by replaying its inputs on a new node.
"""

from collections import OrderedDict
from collections.abc import Callable, Hashable, Iterator
from typing import Any, NamedTuple

from p2pkit.cluster.control.calls import READ_ONLY_METHODS
from p2pkit.core import ClusterError, Crashed, LabError, Operation, P2PError
from p2pkit.harness.exhaustive.fingerprint import Opaque, Value
from p2pkit.harness.exhaustive.node import (
    Input,
    Message,
    ModelNode,
    Output,
)
from p2pkit.harness.exhaustive.timers import Deadline, Timers

MAX_LIVE_NODES = 2_000
"""Maximum protocol objects that a table keeps, to spare their replay."""

# The work of running a handler, and of hashing a node
HANDLER_WORK = 20
HASHING_WORK = 50

Choices = tuple[int, ...]
"""The outcomes of the small random choices of one step."""


class TimerFacts(NamedTuple):
    """A pending timer; `tids` are those of the requests whose deadline it is."""

    name: str
    due_s: float
    delay_s: float
    can_be_next: bool
    companions: tuple[int, ...]
    tids: tuple[bytes, ...]
    serial: int


def _facts_of(timers: Timers, index: int) -> TimerFacts:
    timer = timers.pending[index]
    tids = timer.call.unanswered() if isinstance(timer.call, Deadline) else ()
    order = timers.can_be_next(index), timers.companions(index)
    return TimerFacts(
        timer.name, timer.due_s, timer.delay_s, *order, tids, timer.serial
    )


class NodeState:
    """One state of a node; `origin` is the state, input and choices that gave it."""

    __slots__ = (
        "answers", "calls", "crash", "is_joining", "is_verified", "key", "now_s",
        "origin", "reactions", "status", "timers",
    )  # fmt: skip

    def __init__(
        self,
        node: ModelNode,
        key: bytes | None,
        origin: tuple[NodeState, Input, Choices] | None,
    ) -> None:
        self.key = key
        self.origin = origin
        self.is_verified = False
        self.status = node.status
        self.is_joining = node.is_joining
        self.crash: Crashed | None = node.crash
        timers = node.ctx.timers
        self.now_s = timers.now_s
        self.timers = tuple(
            _facts_of(timers, index) for index in range(len(timers.pending))
        )
        self.calls = tuple(node.calls.items())
        self.reactions: dict[Input, list[Reaction]] = {}
        self.answers: dict[Hashable, Value] = {}


class Reaction(NamedTuple):
    """What a node does with one input; the last item of an output is a `Value`."""

    state: NodeState
    sent: tuple[Message, ...]
    outputs: tuple[Output, ...]
    choices: Choices
    reached: frozenset[tuple[str, str]]


class NodeTable:
    """The states of one node, and the transitions that have been computed.

    Unless it `merges` equal states, each step leads to a new one.
    """

    def __init__(self, build: Callable[[], ModelNode], *, merges: bool = True) -> None:
        self._build = build
        self._merges = merges
        self._states: dict[bytes, NodeState] = {}
        self._live = OrderedDict[NodeState, ModelNode]()
        self._inspected: set[NodeState] = set()
        self.reached: set[tuple[str, str]] = set()
        self._coverages: dict[Any, frozenset[tuple[str, str]]] = {}  # one copy of each
        self.steps_run = self.hashes = 0
        node = build()
        self.first = NodeState(node, self._key_of(node), None)

    @property
    def work(self) -> int:
        """A measure of its processor time; a cached step of a search takes 1."""
        return HANDLER_WORK * self.steps_run + HASHING_WORK * self.hashes

    def reactions(self, state: NodeState, stimulus: Input) -> list[Reaction]:
        """Return the reaction to an input for each outcome of its random choices."""
        reactions = state.reactions.get(stimulus)
        if reactions is None:
            reactions = state.reactions[stimulus] = list(
                self._branches(state, stimulus)
            )
        return reactions

    def _branches(self, state: NodeState, stimulus: Input) -> Iterator[Reaction]:
        prefixes: list[Choices] = [()]
        for prefix in prefixes:
            reaction, options = self._run(state, stimulus, prefix)
            yield reaction
            for index in range(len(prefix), len(options)):
                before = reaction.choices[:index]
                prefixes += ((*before, other) for other in range(1, options[index]))

    def _run(
        self, state: NodeState, stimulus: Input, prefix: Choices
    ) -> tuple[Reaction, list[int]]:
        if state in self._inspected:  # even `inspect` may have filled a cache
            self._inspected.remove(state)
            if state in self._live and not self._is_in(state, self._live[state]):
                self._live.pop(state).close()
        node = self._take(state)
        self.steps_run += 1
        self.reached |= node.ctx.reached  # also while a property read it
        node.apply(stimulus, prefix)
        ctx = node.ctx
        options = node.ctx.rng.options
        choices = prefix + (0,) * (len(options) - len(prefix))
        self.reached |= ctx.reached
        if ctx.rng.has_fixed_draws:
            self.reached.add(("random", "drawn"))
        if ctx.rng.has_extreme_draws:
            self.reached.add(("random", "extreme"))
        key = self._key_of(node)
        after = self._states.get(key) if key else None
        is_new = after is None
        if after is None:
            after = NodeState(node, key, (state, stimulus, choices))
            if key and self._merges:
                self._states[key] = after
        outputs = tuple((*output[:-1], Value(output[-1])) for output in ctx.outputs)
        reached = frozenset(ctx.reached)
        reached = self._coverages.setdefault(reached, reached)
        reaction = Reaction(after, tuple(ctx.sent), outputs, choices, reached)
        if is_new or node.has_exact_fingerprint:
            self._keep(after, node)
        else:
            node.close()
        return reaction, options

    def answer(self, state: NodeState, query: tuple[str, Value]) -> Value:
        """Return how a call ends, and its result or error, without taking a step.

        `query` is the method's name, and its positional and keyword arguments. A call
        ``returns``, ``raises`` or ``waits``.
        """
        answer = state.answers.get(query)
        if answer is None:
            verb, arguments = query
            node = self._take(state)
            node.ctx.sent = []
            answer = state.answers[query] = Value(_call(node, verb, *arguments.value))
            if verb in READ_ONLY_METHODS:
                self._keep(state, node)
                self._inspected.add(state)
            elif self._is_in(state, node):
                self._keep(state, node)
            else:
                node.close()
        return answer

    def read(self, state: NodeState, look: Callable[[Any], Any]) -> Any:
        """Apply a read-only function to a node, and return its result."""
        node = self._take(state)
        value = look(node)
        self._keep(state, node)
        return value

    def close(self) -> None:
        """End the tasks of the nodes that are kept."""
        while self._live:
            self._live.popitem()[1].close()

    def forget(self) -> None:
        """Drop all states but the first."""
        self.close()
        self._states.clear()
        self._inspected.clear()
        self.first.reactions.clear()

    def _key_of(self, node: ModelNode) -> bytes | None:
        self.hashes += 1
        try:
            return node.fingerprint()
        except Opaque as error:
            self.reached.add(("opaque", str(error)))
            return None

    def _is_in(self, state: NodeState, node: ModelNode) -> bool:
        return state.key is not None and self._key_of(node) == state.key

    def _keep(self, state: NodeState, node: ModelNode) -> None:
        if state in self._live:
            node.close()
            return
        self._live[state] = node
        if len(self._live) > MAX_LIVE_NODES:
            self._live.popitem(last=False)[1].close()

    def _take(self, state: NodeState) -> ModelNode:
        """Return a node in this state, which the caller may change."""
        if (node := self._live.pop(state, None)) is not None:
            return node
        steps = []
        earlier = state
        while earlier.origin is not None:
            earlier, *step = earlier.origin
            steps.append(step)
        node = self._build()
        for stimulus, choices in reversed(steps):
            self.steps_run += 1
            node.apply(stimulus, choices)
        if not state.is_verified and self._key_of(node) != state.key:
            node.close()
            raise not_deterministic(node.spec.protocol)
        state.is_verified = True
        return node


class UnhashedTable(NodeTable):
    """A table for runs that seldom meet a state again, so hashing would not pay.

    Like a trial, it trusts that a call that returns at once has changed nothing.
    """

    def _key_of(self, node: ModelNode) -> None:
        return None

    def _is_in(self, state: NodeState, node: ModelNode) -> bool:
        has_timers = len(node.ctx.timers.pending) > len(state.timers)
        return not (has_timers or node.ctx.sent)


def _call(node: ModelNode, verb: str, args: Any, kwargs: Any) -> tuple[str, Any]:
    try:
        result = node.call(verb, args, kwargs)
        if isinstance(result, Operation):
            if not result.done:
                return "waits", None
            result = result.result
    except P2PError as error:
        return "raises", error
    except Exception as error:  # noqa: BLE001  # a bug in the protocol's class
        return "raises", ClusterError(Crashed.of(error).sentence("the node"))
    return "returns", result


def not_deterministic(protocol: type) -> LabError:
    """Return the error for a run that could not be repeated."""
    return LabError(
        f"{protocol.__name__} or its trial did something else when the same steps were "
        "repeated, so it cannot be searched: use self.ctx.rng and self.ctx.now(), and "
        "keep no state in globals or class attributes"
    )
