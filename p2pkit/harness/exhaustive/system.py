"""The transition system: the state of all nodes and the network, and its steps."""

from collections import deque
from collections.abc import Callable, Hashable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from math import floor, inf
from typing import NamedTuple

from p2pkit.core import LabError
from p2pkit.core.driver import seeded
from p2pkit.core.trace import redefines
from p2pkit.harness.exhaustive import networks
from p2pkit.harness.exhaustive.log import Log
from p2pkit.harness.exhaustive.node import ALIVE, NEW, Input, ModelNode, Output
from p2pkit.harness.exhaustive.setup import Setup
from p2pkit.harness.exhaustive.table import Choices, NodeState, NodeTable, Reaction

MAX_WARM_UP_STEPS = 20_000
"""Maximum steps before the search begins; each replay of a node repeats its share."""


@dataclass
class Tracking:
    """Which parts of a run's past belong to its state: only those that are read."""

    history: bool = False
    arrivals: bool = False
    events: set[type] = field(default_factory=set)

    def has_event(self, kind: type) -> bool:
        """Return whether the log keeps the events of a class."""
        return any(
            base in self.events or any(redefines(event, base) for event in self.events)
            for base in kind.__mro__
        )


class Budget(NamedTuple):
    """What may still happen in a run."""

    calls: Hashable
    timers: int
    restarts: int
    crashes: int


class State(NamedTuple):
    """A state of the whole system."""

    nodes: tuple[NodeState, ...]
    network: networks.InFlight
    log: Log
    budget: Budget


class Move(NamedTuple):
    """A possible step, and the network and the budget that it leaves."""

    kind: str  # that of its input, or of a `Delivery`
    node: int
    stimulus: Input
    network: networks.InFlight
    budget: Budget


class Transition(NamedTuple):
    """A step that was taken; `reaction` is None if no handler ran."""

    before: State
    move: Move
    reaction: Reaction | None
    after: State

    @property
    def choices(self) -> Choices:
        """The outcomes of its random choices."""
        return self.reaction.choices if self.reaction else ()

    @property
    def key(self) -> str:
        """A text that tells it from the state's other steps, in any process."""
        kind, node, stimulus, *_ = self.move
        return repr((kind, node, stimulus[1:], self.choices))


def tables_of(
    setup: Setup, kind: type[NodeTable] = NodeTable, *, merges: bool = True
) -> list[NodeTable]:
    """Return an empty table for each node."""
    return [kind(partial(ModelNode, spec), merges=merges) for spec in setup.specs]


class System:
    """The runs of a trial within some bounds."""

    def __init__(
        self, setup: Setup, tables: list[NodeTable], tracking: Tracking
    ) -> None:
        self.setup = setup
        self.tables = tables
        self.tracking = tracking
        self.bounds = bounds = setup.bounds
        self.network = networks.AnyOrder()
        if bounds.late is not None:
            self.network = networks.Prompt(bounds.late)
        elif bounds.duplicates:
            self.network = networks.Duplicating(tracks_arrivals=tracking.arrivals)
        self._is_logged: dict[type, bool] = {}
        self._coverages: set[frozenset[tuple[str, str]]] = set()
        self.work = 0  # in the unit of `NodeTable.work`
        self.first = self._warm_up()
        self.began_s = self.first.nodes[0].now_s

    @property
    def reached(self) -> frozenset[tuple[str, str]]:
        """The messages, events and outcomes of calls in the steps so far."""
        return frozenset().union(*self._coverages)

    @contextmanager
    def beyond_bounds(self) -> Iterator[None]:
        """Take steps that belong to no searched run, and so do not count as reached."""
        coverages = self._coverages
        self._coverages = set()
        try:
            yield
        finally:
            self._coverages = coverages

    # The steps that the bounds allow.

    def moves(self, state: State) -> Iterator[Move]:
        """Yield the steps that are possible in a state."""
        nodes, network, log, budget = state
        for kind, (sender, to, data), after in self.network.deliveries(network):
            yield Move(kind, to, ("receive", sender, data), after, budget)
        if self.network.is_urgent(network):
            yield from self._immediate_timers(state)
            return
        for node, call, calls in self.setup.workload.next_calls(budget.calls, log):
            if nodes[node].status == ALIVE:
                yield Move("call", node, call, network, Budget(calls, *budget[1:]))
        if self.bounds.until_s is None:
            yield from self._early_timers(state)
        else:
            yield from self._punctual_timers(state, self.began_s + self.bounds.until_s)
        if budget.restarts or budget.crashes or self.bounds.joins:
            yield from self._membership_changes(state)

    def _immediate_timers(self, state: State) -> Iterator[Move]:
        """Yield the timers without a delay, which even a prompt message may follow."""
        for node, own in enumerate(state.nodes):
            for index, timer in enumerate(own.timers):
                if timer.can_be_next and not timer.delay_s:
                    yield Move(
                        "timer", node, ("timer", index), state.network, state.budget
                    )

    def _early_timers(self, state: State) -> Iterator[Move]:
        """Yield each timer that can be its node's next; clocks are independent."""
        _, network, _, budget = state
        spent = Budget(budget.calls, budget.timers - 1, *budget[2:])
        for node, own in enumerate(state.nodes):
            for index, timer in enumerate(own.timers):
                if timer.can_be_next and (budget.timers or not timer.delay_s):
                    left = spent if timer.delay_s else budget
                    yield Move("timer", node, ("timer", index), network, left)
                    if timer.companions:
                        together = "timer", index, *timer.companions
                        yield Move("timer", node, together, network, left)

    def _punctual_timers(self, state: State, end_s: float) -> Iterator[Move]:
        """Yield the timers that are due on the shared clock, or else its next step."""
        _, network, _, budget = state
        now_s = state.nodes[0].now_s
        tick_s = self.bounds.tick_s or inf
        timers = _next_timers(state)
        due = [
            (node, index)
            for node, own in enumerate(state.nodes)
            for index, timer in enumerate(own.timers)
            if timer.due_s <= own.now_s and timer.can_be_next
        ]
        for node, index in due:
            yield Move("timer", node, ("timer", index), network, budget)
        if now_s < end_s and all(wait_s > 0 for wait_s, *_ in timers):
            ticks = floor((now_s - self.began_s) / tick_s + 1e-6) + 1
            times_s = [
                state.nodes[node].timers[index].due_s for _, node, index in timers
            ]
            next_s = min(end_s, self.began_s + ticks * tick_s, *times_s)
            yield Move("clock", 0, ("clock", next_s), network, budget)

    def _membership_changes(self, state: State) -> Iterator[Move]:
        nodes, network, _, budget = state
        calls, timers, restarts, crashes = budget
        running = [node for node, own in enumerate(nodes) if own.status == ALIVE]
        members = [node for node in running if not nodes[node].is_joining] or running
        for node, own in enumerate(nodes):
            if own.status == NEW:
                join = "join", self.setup.contacts(node, members)
                yield Move("join", node, join, network, budget)
            if own.status == ALIVE and restarts:
                restart = "restart", self.setup.contacts(node, members)
                left = Budget(calls, timers, restarts - 1, crashes)
                yield Move("restart", node, restart, network, left)
            if own.status == ALIVE and crashes:
                left = Budget(calls, timers, restarts, crashes - 1)
                yield Move("crash", node, ("crash",), network, left)

    # Taking steps.

    def transitions(self, state: State) -> Iterator[Transition]:
        """Yield every step from a state."""
        for move in self.moves(state):
            for reaction, after in self.outcomes(state, move):
                yield Transition(state, move, reaction, after)

    def outcomes(self, state: State, move: Move) -> list[tuple[Reaction | None, State]]:
        """Return the states that a step leads to: one for each random choice."""
        kind, node, stimulus, network, budget = move
        nodes = state.nodes
        log = state.log
        self.work += 1
        if kind == "clock":
            nodes = self._with_clocks(nodes, node, stimulus[1])
            return [(None, State(nodes, network, log, budget))]
        own = nodes[node]
        if kind == "hold" or (stimulus[0] == "receive" and own.status != ALIVE):
            return [(None, State(nodes, network, log, budget))]
        outcomes: list[tuple[Reaction | None, State]] = []
        for reaction in own.reactions.get(stimulus) or self._run(node, own, stimulus):
            changed, sent, outputs, _, reached = reaction
            self._coverages.add(reached)
            after = State(
                nodes
                if changed is own
                else (*nodes[:node], changed, *nodes[node + 1 :]),
                self.network.send(network, sent) if sent else network,
                self._logged(log, node, changed, outputs) if outputs else log,
                budget,
            )
            outcomes.append((reaction, after))
        return outcomes

    def _run(self, node: int, own: NodeState, stimulus: Input) -> list[Reaction]:
        table = self.tables[node]
        before = table.work
        reactions = table.reactions(own, stimulus)
        self.work += table.work - before
        return reactions

    def _with_clocks(
        self, nodes: tuple[NodeState, ...], node: int, to_s: float
    ) -> tuple[NodeState, ...]:
        """Advance one node's clock to a time, and the others by as much."""
        from_s = nodes[node].now_s
        return tuple(
            table.reactions(own, ("clock", to_s + (own.now_s - from_s)))[0].state
            for table, own in zip(self.tables, nodes, strict=True)
        )

    def _logged(
        self, log: Log, node: int, own: NodeState, outputs: tuple[Output, ...]
    ) -> Log:
        at_s = None if self.bounds.until_s is None else own.now_s
        for output in outputs:
            if output[0] == "event":
                kind = type(output[1].value)
                if kind not in self._is_logged:
                    self._is_logged[kind] = self.tracking.has_event(kind)
                if self._is_logged[kind]:
                    log = log.plus(node, at_s, output)
            elif self.tracking.history:
                log = log.plus(node, at_s, output)
        return log

    # Calm runs: no faults, no calls, prompt messages and punctual timers.

    def calm_run(self, state: State, until_s: float = inf) -> Iterator[Transition]:
        """Yield the steps of a run, until nothing is pending or n00 reads `until_s`."""
        queue = deque(self.network.undelivered(state.network))
        rng = seeded("calm")
        empty = self.network.empty
        while True:
            if queue:
                sender, to, data = queue.popleft()
                stimulus = "receive", sender, data
                move = Move("receive", to, stimulus, empty, state.budget)
            elif (timer := self._next_in_time(state, until_s)) is not None:
                move = timer
            else:
                return
            reaction, after = rng.choice(self.outcomes(state, move))
            queue += reaction.sent if reaction else ()
            after = after._replace(network=self.network.send(empty, list(queue)))
            yield Transition(state, move, reaction, after)
            state = after

    def _next_in_time(self, state: State, until_s: float) -> Move | None:
        """Return the step that fires a due timer, or else advances the clocks."""
        move = partial(Move, network=self.network.empty, budget=state.budget)
        wait_s, node, index = min(_next_timers(state), default=(inf, 0, 0))
        left_s = until_s - state.nodes[0].now_s
        if wait_s <= 0:
            return move("timer", node, ("timer", index))
        if wait_s < left_s:
            return move("clock", node, ("clock", state.nodes[node].timers[index].due_s))
        return move("clock", 0, ("clock", until_s)) if 0 < left_s < inf else None

    def _warm_up(self) -> State:
        """Return the first state: the nodes have joined, and run for `warm_up_s`."""
        bounds = self.bounds
        workload = self.setup.workload
        budget = Budget(workload.first, bounds.timers, bounds.restarts, bounds.crashes)
        nodes = tuple(table.first for table in self.tables)
        state = State(nodes, self.network.empty, Log(), budget)
        members = range(bounds.nodes - bounds.joins)
        for node in members:
            state = self._after(state, node, ("start",))
        for node in members:
            join = "join", self.setup.contacts(node, range(node))
            state = self._after(state, node, join)
            if self.setup.adjacency is None:  # the next node joins through this one
                state = self._run_calmly(state, inf, _have_joined)
        state = self._run_calmly(state, inf, _have_joined)
        if bounds.warm_up_s:
            until_s = state.nodes[0].now_s + bounds.warm_up_s
            with self.beyond_bounds():
                state = self._run_calmly(state, until_s, lambda _: False)
        return state

    def _after(self, state: State, node: int, stimulus: Input) -> State:
        move = Move(stimulus[0], node, stimulus, state.network, state.budget)
        return self.outcomes(state, move)[0][1]

    def _run_calmly(
        self, state: State, until_s: float, is_done: Callable[[State], bool]
    ) -> State:
        steps = self.calm_run(state, until_s)
        for _ in range(MAX_WARM_UP_STEPS):
            if is_done(state) or (step := next(steps, None)) is None:
                return state
            state = step.after
        reason = (
            f"the nodes took over {MAX_WARM_UP_STEPS:,} steps to join and warm up: "
            "lower warm_up_s, and make sure that bootstrap ends"
        )
        raise LabError(reason)


def _have_joined(state: State) -> bool:
    return not any(own.is_joining for own in state.nodes)


def _next_timers(state: State) -> list[tuple[float, int, int]]:
    """Return the wait for each node's earliest timer, the node, and the timer."""
    return [
        min(
            (timer.due_s - own.now_s, node, index)
            for index, timer in enumerate(own.timers)
        )
        for node, own in enumerate(state.nodes)
        if own.timers
    ]
