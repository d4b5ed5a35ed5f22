"""Workloads: which calls a search may make next."""

from collections.abc import Callable, Generator, Hashable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple
from typing import Protocol as Interface

from p2pkit.core import LabError, Rng
from p2pkit.core.driver import seeded
from p2pkit.harness.exhaustive.fingerprint import Value
from p2pkit.harness.exhaustive.log import Log
from p2pkit.harness.exhaustive.node import Input
from p2pkit.harness.support.validation import is_integer, require
from p2pkit.harness.support.workload_types import Client, draw_args
from p2pkit.observe.calls import shown

MAX_DRAWS = 20
"""Attempts to draw arguments that differ from the earlier ones."""

Bind = Callable[[str, Sequence[Any]], Input]
"""Validates a method and its arguments, and returns the input that calls it."""


class NextCall(NamedTuple):
    """A call that may come next, and the workload's state after it."""

    node: int
    stimulus: Input
    after: Hashable


class Workload(Interface):
    """The calls of all runs; `first` is its state before any."""

    first: Hashable
    reads_history: bool
    verbs: Sequence[str]
    not_modeled: str

    def next_calls(self, state: Any, log: Log) -> Sequence[NextCall]:
        """Return the calls that may come next."""
        ...


class DrawnCalls:
    """Up to `calls` calls of any of a trial's methods, on any node.

    A call takes the arguments of an earlier draw, or of the next. The methods draw
    from equal generators, so that they tend to name the same keys.
    """

    reads_history = False

    def __init__(
        self, draws: Mapping[str, Any], calls: int, nodes: int, seed: int, bind: Bind
    ) -> None:
        self.first: Hashable = calls, 0  # calls left, and draws used
        self.verbs: Sequence[str] = sorted(draws) if calls else ()
        self._nodes = nodes
        self._next = dict[Any, list[NextCall]]()
        self._inputs = [
            _distinct_inputs(verb, draws[verb], calls, seed, bind)
            for verb in self.verbs
        ]
        drawn = [x for inputs in self._inputs for x in inputs if x[2].value]
        listed = ", ".join(map(call_text, drawn))
        self.not_modeled = listed and f"arguments other than {listed} in this order"

    def next_calls(self, state: Any, log: Log) -> Sequence[NextCall]:
        """Return the calls that may come next."""
        if state not in self._next:
            left, used = state
            choices = self._inputs if left else ()
            self._next[state] = [
                NextCall(
                    node, stimulus, (left - 1, max(used, index + (len(inputs) > 1)))
                )
                for inputs in choices
                for index, stimulus in enumerate(inputs[: used + 1])
                for node in range(self._nodes)
            ]
        return self._next[state]


def _distinct_inputs(
    verb: str, draw: Callable[[Rng], Any] | None, calls: int, seed: int, bind: Bind
) -> list[Input]:
    inputs: dict[Input, None] = {}
    for attempt in range(calls + MAX_DRAWS):
        inputs[bind(verb, draw_args(draw, seeded(seed, "arguments", attempt)))] = None
        if len(inputs) == calls:
            break
    return list(inputs)


class ListedCalls:
    """The calls that the user lists, each at most once and in any order."""

    reads_history = False
    not_modeled = ""

    def __init__(self, calls: Sequence[Any], nodes: int, bind: Bind) -> None:
        wanted = f'a call is like (0, "write", 5), with a node from 0 to {nodes - 1}'
        for call in calls:
            is_call = isinstance(call, tuple | list) and len(call) >= 2
            is_call = is_call and is_integer(call[0]) and isinstance(call[1], str)
            require(is_call and 0 <= call[0] < nodes, wanted, call)
        self.first: Hashable = tuple((x[0], bind(x[1], x[2:])) for x in calls)
        self.verbs: Sequence[str] = sorted({call[1] for call in calls})
        self._next: dict[Any, list[NextCall]] = {}

    def next_calls(self, state: Any, log: Log) -> Sequence[NextCall]:
        """Return the calls that may come next."""
        if state not in self._next:
            self._next[state] = [
                NextCall(call[0], call[1], state[:index] + state[index + 1 :])
                for index, call in enumerate(state)
                if call not in state[:index]
            ]
        return self._next[state]


class ClientCalls:
    """Up to `calls` calls of a trial's generator clients, one client per node."""

    reads_history = True
    verbs: Sequence[str] = ()
    not_modeled = (
        "other random draws of clients; clients that give up or call a dead node"
    )

    def __init__(
        self, client: Client, calls: int, nodes: int, seed: int, bind: Bind
    ) -> None:
        self.first: Hashable = calls
        self._client = client
        self._nodes = nodes
        self._seed = seed
        self._bind = bind
        self._next: dict[tuple[int, Log], list[NextCall]] = {}

    def next_calls(self, state: Any, log: Log) -> Sequence[NextCall]:
        """Return the calls that may come next."""
        if not state:
            return ()
        if (state, log) not in self._next:
            self._next[state, log] = [
                NextCall(node, stimulus, state - 1)
                for node in range(self._nodes)
                if not log.is_waiting(node)
                for stimulus in self._resume(node, log)
            ]
        return self._next[state, log]

    def _resume(self, node: int, log: Log) -> Iterator[Input]:
        """Replay a client with its earlier answers, and yield its next call, if any."""
        script: Any = self._client(seeded(self._seed, "client", node))
        wanted = 'a client must be a generator function, with calls like yield "read"'
        require(isinstance(script, Generator), wanted, self._client)
        try:
            stimulus = self._input_of(next(script))
            for call in log.history():
                if call.node != node:
                    continue
                if stimulus[1:] != (call.verb, Value(call.args)):
                    reason = (
                        f"a client made the call {call.said()}, but "
                        f"{call_text(stimulus)} when it was repeated: draw its values "
                        "from rng, and share nothing between clients"
                    )
                    raise LabError(reason)
                stimulus = self._input_of(script.send(call))
        except StopIteration:
            return
        yield stimulus

    def _input_of(self, wanted: Any) -> Input:
        verb, *args = wanted if isinstance(wanted, tuple | list) else (wanted,)
        return self._bind(verb, args)


def call_text(stimulus: Input) -> str:
    """Return a call as it is written in Python."""
    _, verb, args = stimulus
    return f"{verb}({', '.join(map(shown, args.value))})"
