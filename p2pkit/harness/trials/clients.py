"""Adaptive workloads: closed-loop clients, and bursts of calls after a signal."""

from collections.abc import Callable, Generator, Sequence
from concurrent.futures import Future
from functools import partial
from typing import Any, NamedTuple

import msgspec

from p2pkit.cluster import Cluster
from p2pkit.cluster.control.run import ClusterRun
from p2pkit.cluster.injection.schedule import ScheduleRunner, Step
from p2pkit.core import P2PError, Rng
from p2pkit.harness.faults.aims import INSTANT_S
from p2pkit.harness.faults.mix import FaultMix
from p2pkit.harness.faults.triggers import Signals
from p2pkit.harness.support.validation import require
from p2pkit.harness.support.workload_types import Client
from p2pkit.observe.calls import Call
from p2pkit.observe.values import copied

MAX_BURSTS = 40
"""Maximum bursts of calls per run, since a call may trigger the signal again."""


class ClientPacing(NamedTuple):
    """The call rate, timeout and stop condition of a run's clients."""

    rate_hz: Callable[[float], float]  # of all clients together, at that time
    patience_s: float
    goes_on: Callable[[float], bool]  # whether to make a call at that time


def schedule_bursts(
    run: ClusterRun,
    mix: FaultMix,
    rng: Rng,
    verbs: Sequence[str],
    draw: Callable[[Rng, str], tuple[Any, ...]],
    call: Callable[[Step], None],
) -> None:
    """Make a few calls within some round trips after each signal of `mix.burst`."""
    assert mix.burst
    (signal, probability) = mix.burst
    began_s = run.carrier.now()
    left = MAX_BURSTS

    def on_signal(_: Any, node: int, __: int | None) -> None:
        nonlocal left
        at_s = run.carrier.now() - began_s
        if not left or rng.random() >= probability:
            return
        left -= 1
        for _ in range(rng.randint(1, 4)):
            at_s += mix.hop_s * rng.choice((0, 0, 1, 3))
            at_s += INSTANT_S * (1 + rng.random())  # so that a replay keeps the order
            verb = rng.choice(verbs)
            who = node if rng.random() < 0.7 else rng.randrange(len(run.records))
            step = Step(round(at_s, 9), "call", (who, verb, *draw(rng, verb)))
            if at_s < mix.lasts_s:
                ScheduleRunner(run, [(step.at_s, partial(call, step))], began_s)

    Signals(run, on_signal, [signal])


class ClosedLoopClient:
    """A closed-loop client of one node, driven by the user's generator.

    `steps` records its calls, so that a run can be replayed without the generator.
    `error` is what the generator raised, or what was wrong with a call that it yielded.
    """

    def __init__(
        self, pace: ClientPacing, cluster: Cluster, node: int, client: Client, rng: Rng
    ) -> None:
        script: Any = client(rng)
        wanted = 'a client must be a generator function, with calls like yield "read"'
        require(isinstance(script, Generator), wanted, client)
        self.pace = pace
        self.run = cluster.run
        self.node = node
        self.script = script
        self.rng = rng
        self.steps = list[Step]()
        self.error: BaseException | None = None
        self.has_ended = False
        self._began_s = cluster.now()
        self._turn = 0  # a call's end begins a new turn
        self._stopped_at: Callable[[], Any] | None = None
        self._schedule(partial(next, script))

    def resume(self, pace: ClientPacing) -> None:
        """Go on at a new pace, from where the old one stopped the generator."""
        self.pace = pace
        ask = self._stopped_at
        self._stopped_at = None
        if ask is not None:
            self._schedule(ask)

    def _schedule(self, ask: Callable[[], Any]) -> None:
        """Make the next call after a random think time."""
        now_s = self.run.carrier.now() - self._began_s
        wait_s = self.rng.expovariate(self.pace.rate_hz(now_s) / len(self.run.records))
        at_s = round(now_s + wait_s, 6)
        if self.pace.goes_on(at_s):
            call = partial(self._make_call, at_s, ask)
            self.run.carrier.call_at(self._began_s + at_s, call)
        else:
            self._stopped_at = ask

    def _make_call(self, at_s: float, ask: Callable[[], Any]) -> None:
        try:
            wanted = copied(ask())
            parts = wanted if isinstance(wanted, (tuple, list)) else (wanted,)
            step = Step(at_s, "call", (self.node, *parts))
            step.require(self.run)
        except StopIteration:
            self.has_ended = True
            return
        except BaseException as error:  # on sockets this is another thread
            if self.run.is_virtual and not isinstance(error, Exception):
                raise
            self.error = error
            return
        self.steps.append(step)
        verb, *args = parts
        call = Call(self.node, verb, tuple(args), self.run.carrier.now())
        try:
            answer = self.run.call(self.node, verb, tuple(args), {}, waits=True)
        except P2PError as error:
            refused = msgspec.structs.replace(call, outcome="failed", result=str(error))
            self._schedule(partial(self.script.send, refused))
            return
        on_end = partial(self._on_end, self._turn, call)
        answer.add_done_callback(on_end)
        self.run.carrier.call_at(self.run.carrier.now() + self.pace.patience_s, on_end)

    def _on_end(self, turn: int, call: Call, answer: Future[Any] | None = None) -> None:
        """Resume the generator with the answer or the timeout, whichever is first."""
        if turn == self._turn:
            self._turn += 1
            if answer is not None:
                call = call.ended(self.run.carrier.now(), answer)
            self._schedule(partial(self.script.send, call))
