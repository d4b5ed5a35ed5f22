"""Targeted faults (aims): triggered by a node's action, or chosen by its state.

An aim is resolved during the run. Each injection (a hit) is recorded as an ordinary
`Step` with a time and a node, so the run replays and shrinks without the aim.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from math import inf
from typing import Any

import msgspec

from p2pkit.cluster.control.run import ClusterRun
from p2pkit.cluster.injection.kinds import FAULTS, EndFault
from p2pkit.cluster.injection.schedule import ScheduleRunner, Step
from p2pkit.core import Event, LabError, Rng
from p2pkit.core.plain_data import plain_data
from p2pkit.harness.faults.triggers import Signal, Signals
from p2pkit.harness.support.node_state import simulation_of, state_of
from p2pkit.harness.support.validation import is_integer, is_number, require

Seconds = float | tuple[float, ...]
"""A duration, or a tuple of durations from which each injection draws one."""

MAX_COPIES = 60
"""Maximum messages that a `Nemesis` duplicates per run; each may start a loop."""

INSTANT_S = 1e-6
"""Delay from a trigger to its fault: after the node's handler, before others."""

RETRY_S = 0.01
"""Polling interval while a targeted fault waits for a node in the wanted state."""


class Aim(msgspec.Struct, frozen=True):
    """A fault targeted by event or by node state; list it in a `Trial`'s `plan`.

    A new hit of an aim ends its previous one. A trial in which an aim never hits is
    inconclusive.

    Parameters
    ----------
    do : str
        The fault, as for `Step`: ``"kill"``, ``"cut"``, ``"pause"`` and so on.
    after : type or str or dict, optional
        The trigger: a node emits this class of event or sends this class of message
        (or one with this name), or an attribute takes a value: ``{"role": "leader"}``.
        Needs virtual time. Without a trigger the fault is injected at `at_s`.
    node : dict or callable or int or "peer", optional
        The victim: a node with these attributes, or whose state (a dict) satisfies this
        function; or the other end of the triggering message. By default the node that
        triggered the fault, or a random one.
    at_s, until_s : float
        The fault begins no earlier than `at_s`, and is over by `until_s`.
    delay_s, lasts_s : float or tuple of float
        Time from the trigger to the fault, and the duration of the fault, which is
        permanent by default. Of a tuple, each hit draws one value.
    times : int or None
        Maximum number of hits in a run; None for no limit.
    probability : float
        Probability that a trigger leads to a hit.
    amount : float, optional
        The magnitude of a fault that has one, such as the seconds of ``"slow"``.
    others : int
        Number of random nodes that a partition puts on the victim's side.

    Examples
    --------
    >>> print(Aim("kill", after="Elected", lasts_s=0.5))
    kill after Elected
    >>> print(Aim("cut", node={"role": "leader"}, at_s=1.0, lasts_s=0.5))
    cut {'role': 'leader'}
    """

    do: str
    after: Any = None
    node: Any = None
    at_s: float = 0.0
    until_s: float = inf
    delay_s: Seconds = 0.0
    lasts_s: Seconds = inf
    times: int | None = 1
    probability: float = 1.0
    amount: float | None = None
    others: int = 0

    def __post_init__(self) -> None:
        is_fault = self.do in list(FAULTS)
        require(is_fault, f"an Aim injects one of {', '.join(FAULTS)}", self.do)
        self.signals()
        node = self.node
        fault = FAULTS[self.do]
        is_node = node is None or is_integer(node) or isinstance(node, Mapping)
        is_node |= callable(node) and not isinstance(node, type)
        wanted = 'node must be a state such as {"role": "leader"}, a function, an index'
        require(is_node or node == "peer", f'{wanted} or "peer"', node)
        for name in ("at_s", "until_s", "delay_s", "lasts_s"):
            setting = getattr(self, name)
            is_choice = name in ("delay_s", "lasts_s") and isinstance(setting, tuple)
            some = setting if is_choice and setting else (setting,)
            is_time = all(is_number(seconds) and seconds >= 0 for seconds in some)
            require(is_time, f"{name} must be a number of seconds, at least 0", setting)
        is_count = self.times is None or (is_integer(self.times) and self.times > 0)
        require(is_count, "times must be an integer above 0, or None", self.times)
        is_share = is_number(self.probability) and 0 < self.probability <= 1
        require(is_share, "probability must be above 0, at most 1", self.probability)
        is_count = is_integer(self.others) and self.others >= 0
        require(is_count, "others must be an integer of at least 0", self.others)
        if self.amount is not None:
            require(bool(fault.magnitude), f"{self.do} takes amount=None", self.amount)
            require(is_number(self.amount), "amount must be a number", self.amount)
            fault.require((*range(fault.nodes or 0), self.amount))

    def signals(self) -> list[Signal]:
        """Return the node actions or state changes that trigger this fault."""
        after = self.after
        if after is None or isinstance(after, Signal):
            return [after] if after else []
        if isinstance(after, str):
            return [Signal("emits", after), Signal("sends", after)]
        if isinstance(after, type):
            verb = "emits" if issubclass(after, Event) else "sends"
            return [Signal(verb, after.__name__)]
        wanted = 'after must be an event, a message, or one value: {"role": "leader"}'
        require(isinstance(after, Mapping) and len(after) == 1, wanted, after)
        [(name, value)] = after.items()
        require(isinstance(name, str) and bool(type(value).__hash__), wanted, after)
        return [Signal("becomes", name, value)]

    def __str__(self) -> str:
        node, after = (getattr(x, "__name__", x) for x in (self.node, self.after))
        victim = "" if node is None else f" {node}"
        return f"{self.do}{victim}{'' if after is None else f' after {after}'}"


class _ActiveFault:
    """A fault that is in effect."""

    def __init__(self, place: int, began_s: float, end: EndFault) -> None:
        self.index = place
        self.began_s = began_s
        self.end = end
        self.timer: ScheduleRunner | None = None


class AimInjector:
    """The injector of one run's targeted faults.

    `steps` records the hits, and `hits` counts them for each aim. No aim takes a node
    down while `at_once` nodes are down, or duplicates messages once there have been
    `max_copies` duplicates.
    """

    def __init__(
        self,
        run: ClusterRun,
        aims: Sequence[Aim],
        rng: Rng,
        at_once: int,
        max_copies: float = inf,
    ) -> None:
        self.run = run
        self.aims = aims
        self.rng = rng
        self.at_once = at_once
        self._copies_left = max_copies
        self.steps = list[Step]()
        self.hits = [0] * len(aims)
        self._injected = [list[Step]() for _ in aims]
        self._began_s = run.carrier.now()
        self._armed: dict[Signal, list[int]] = {}
        self._pending = [set[Any]() for _ in aims]
        self._active: dict[int, _ActiveFault] = {}
        for number, aim in enumerate(aims):
            FAULTS[aim.do].require_support(run)
            if is_integer(aim.node):
                Step(0.0, "kill", (aim.node,)).require(run)
            for signal in aim.signals():
                self._armed.setdefault(signal, []).append(number)
            if aim.after is None:
                self._schedule(aim.at_s, self._trigger, number, None, None)
            elif not run.is_virtual:
                reason = (
                    f"the aim '{aim}' has a trigger, which needs virtual time: on real "
                    "sockets use node= and at_s=, or play the case of a virtual run"
                )
                raise LabError(reason)
        if self._armed:
            Signals(run, self._on_signal, self._armed)

    def hits_among(self, struck: Sequence[Step]) -> list[bool]:
        """Return whether each aim injected one of the faults that had an effect."""
        begun = [
            Step(step.at_s, step.do, step.args) for step in struck
        ]  # no duration yet
        return [any(step in begun for step in own) for own in self._injected]

    def _schedule(self, at_s: float, call: Callable[..., None], *args: Any) -> None:
        ScheduleRunner(self.run, [(at_s, partial(call, *args))], self._began_s)

    def _on_signal(self, signal: Signal, node: int, peer: int | None) -> None:
        for number in self._armed[signal]:
            if self.run.carrier.now() - self._began_s >= self.aims[number].at_s:
                self._trigger(number, node, peer)

    def _trigger(self, number: int, node: int | None, peer: int | None) -> None:
        aim = self.aims[number]
        rng = self.rng
        # A fault of messages in flight can hit each message of a broadcast.
        link = (node, peer) if FAULTS[aim.do].reschedules_messages else None
        pending = self._pending[number]
        if link in pending or self.hits[number] + len(pending) == aim.times:
            return
        now_s = self.run.carrier.now() - self._began_s
        if now_s >= aim.until_s or rng.random() >= aim.probability:
            return
        victim = self._choose_victim(aim, node, peer)
        if victim is None:
            if aim.after is None:
                self._schedule(now_s + RETRY_S, self._trigger, number, None, None)
            return
        # Distinct times, so that a replay cannot reorder two events.
        wait_s = self._draw_seconds(aim.delay_s) + INSTANT_S * (1 + rng.random())
        at_s = round(now_s + wait_s, 9)
        if at_s >= aim.until_s:
            return
        if hit := self._active.get(number):
            step = self.steps[hit.index]
            if victim in step.nodes or not step.nodes:
                return
            if step.ends_s > at_s - INSTANT_S / 2:
                self._end_after(number, hit, at_s - INSTANT_S / 2 - step.at_s)
        args = self._arguments(aim, victim, node if victim == peer else peer)
        pending.add(link)
        self._schedule(at_s, self._inject, number, link, Step(at_s, aim.do, args))

    def _draw_seconds(self, seconds: Seconds) -> float:
        return self.rng.choice(seconds) if isinstance(seconds, tuple) else seconds

    def _choose_victim(
        self, aim: Aim, node: int | None, peer: int | None
    ) -> int | None:
        if is_integer(aim.node):
            return self.run.record_of(aim.node).index
        if aim.node is None and node is not None:
            return node
        if aim.node == "peer" and peer is not None:
            return peer
        alive = (record.index for record in self.run.records if record.state == "alive")
        fitting = [index for index in alive if self._matches(aim.node, index, node)]
        return self.rng.choice(fitting) if fitting else None

    def _matches(self, wanted: Any, index: int, trigger: int | None) -> bool:
        if wanted is None or wanted == "peer":
            return index != trigger
        record = self.run.records[index]
        if self.run.is_virtual:
            state = state_of(simulation_of(self.run).nodes[record.name].protocol)
        else:
            state = self.run.details(record)
        if callable(wanted):
            return bool(wanted(state))
        actual = {name: state[name] for name in wanted if name in state}
        return bool(plain_data(actual) == plain_data(dict(wanted)))

    def _arguments(self, aim: Aim, victim: int, peer: int | None) -> tuple[Any, ...]:
        fault = FAULTS[aim.do]
        rng = self.rng
        rest = [index for index in range(len(self.run.records)) if index != victim]
        nodes = [victim][: fault.nodes]
        if fault.nodes is None:
            others = min(aim.others, max(0, len(rest) - 1))
            nodes = sorted([victim, *rng.sample(rest, others)])
        elif fault.nodes == 2:
            is_loop = peer == victim and fault.needs_distinct_nodes
            nodes.append(rng.choice(rest or nodes) if peer is None or is_loop else peer)
        if fault.magnitude is None:
            return tuple(nodes)
        drawn = round(rng.uniform(*fault.magnitude[:2]), 2)
        return *nodes, drawn if aim.amount is None else aim.amount

    def _inject(self, number: int, link: Any, step: Step) -> None:
        self._pending[number].discard(link)
        aim = self.aims[number]
        fault = FAULTS[step.do]
        records = self.run.records
        if fault.takes_node_down:
            down = {record.index for record in records if record.state != "alive"}
            active = (
                self.steps[active_fault.index] for active_fault in self._active.values()
            )
            due = (
                injected for injected in active if FAULTS[injected.do].waits_for_sync
            )
            down |= {injected.nodes[0] for injected in due}  # or about to be
            if len(down) >= self.at_once or step.nodes[0] in down:
                return
        if fault.copies_messages and self.run.is_virtual:
            if self._copies_left <= 0:
                return
            pair = tuple(records[node].address for node in reversed(step.nodes))
            in_flight = simulation_of(self.run).scheduler.deliveries()
            self._copies_left -= len(
                {id(delivery[4]) for delivery in in_flight if delivery[2:4] == pair}
            )
        self._injected[number].append(step)
        self.hits[number] += 1
        self.steps.append(step)
        if (end := fault.begin(self.run, *step.args)) is None:
            return
        hit = _ActiveFault(len(self.steps) - 1, self.run.carrier.now(), end)
        self._active[number] = hit
        left_s = aim.until_s - step.at_s - INSTANT_S * self.rng.random()
        self._end_after(number, hit, min(self._draw_seconds(aim.lasts_s), left_s))

    def _end_after(self, number: int, hit: _ActiveFault, lasts_s: float) -> None:
        def end() -> None:
            del self._active[number]
            hit.end()

        if lasts_s == inf:
            return
        lasts_s = max(0.0, round(lasts_s, 9))
        step = self.steps[hit.index]
        self.steps[hit.index] = msgspec.structs.replace(step, lasts_s=lasts_s)
        if hit.timer is not None:
            hit.timer.stop()
        hit.timer = ScheduleRunner(self.run, [(lasts_s, end)], hit.began_s)
