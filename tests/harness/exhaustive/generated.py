"""Random ``async`` programs, and their runs in the simulator and in the search.

A program is a few methods, each a tree of waits. Node 0 logs how each wait ends, so a
log shows the order of replies, timeouts and cancellations in one run.
"""

import random
from asyncio import CancelledError

from p2pkit import Cluster
from p2pkit.core import (
    Lock,
    Message,
    MsgpackCodec,
    Operation,
    Protocol,
    Reply,
    Request,
    Requests,
    RequestTimeout,
)
from p2pkit.faults import Constant, LogNormal
from p2pkit.harness import Trial

WAITS = 2, 2, 2, 3
"""How many requests and sleeps a program may have; each triples its states."""

DELAYS_S = 0.1, 0.2, 0.2, 0.3
"""Sums of these often tie, or differ only by rounding."""

LINKS = (
    {"latency": LogNormal(0.06, 0.8), "loss": 0.15},
    {
        "latency": Constant(0.05),
        "loss": 0.3,
    },  # replies that arrive just as a timer is due
    {"latency": Constant(0.1), "loss": 0.0},
)

LONGEST_RUN_S = 15.0
"""Longer than any program, and than an error may stay unread."""


class Ping(Request, frozen=True):
    pass


class Pong(Reply, frozen=True):
    pass


class Probe(Message, frozen=True):
    """A request, or its answer, that is sent with `Requests` and not with `ask`."""

    number: bytes
    is_answer: bool = False


def draw_program(seed):
    """Return the trees of one or two methods."""
    rng = random.Random(seed)
    total = rng.choice(WAITS)
    first = rng.randint(1, total)
    return [_draw_tree(rng, waits) for waits in (first, total - first) if waits]


def _draw_tree(rng, waits, holds_lock=False):
    delay_s = rng.choice(DELAYS_S)
    if rng.random() < 0.35:
        kinds = ["timeout", "wait_for", "abortable", "reads_late"]
        kind = rng.choice(kinds if holds_lock else [*kinds, "locked", "locked"])
        return kind, delay_s, _draw_tree(rng, waits, holds_lock or kind == "locked")
    if waits == 1:
        return rng.choice(["ask", "ask", "ask", "sleep", "sleep", "resend"]), delay_s
    left = rng.randint(1, waits - 1)
    kind = rng.choice(["sequence", "gather", "first", "quorum", "cancel"])
    parts = (_draw_tree(rng, count, holds_lock) for count in (left, waits - left))
    return kind, delay_s, *parts


def kinds_in(trees):
    """Return the kinds of waits in some trees."""
    return {x for kind, _, *inner in trees for x in (kind, *kinds_in(inner))}


def calls_of(program):
    calls = [(0, "run", at) for at in range(len(program))]
    return calls + [(0, "abort")] * ("abortable" in kinds_in(program))


class Interpreter(Protocol):
    codec = MsgpackCodec(Ping, Pong, Probe)
    program = ()

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self._lock = Lock()
        self._probes = Requests(ctx, resend_s=0.2, timeout_s=0.3)
        self.reset()

    def reset(self):
        self.log = ()
        self._abortables = []

    async def run(self, at):
        self.log += (f"run {at}",)
        await self.gather(
            [self._wait(str(at), self.program[at])], return_exceptions=True
        )

    def inspect(self):
        return {"log": self.log}

    def abort(self):
        self.log += ("abort",)
        while self._abortables:
            self._abortables.pop().cancel()

    def receive(self, sender, message):
        if isinstance(message, Ping):
            return Pong()
        if not message.is_answer:
            self.ctx.send(sender, Probe(message.number, is_answer=True))
        elif pending := self._probes.settle(sender, message.number):
            pending.on_reply(message)
        return None

    async def _wait(self, name, tree):
        kind, delay_s, *inner = tree
        waits = [(f"{name}.{at}", one) for at, one in enumerate(inner)]
        try:
            await getattr(self, f"_{kind}")(delay_s, *waits)
        except (RequestTimeout, CancelledError) as error:
            self.log += (f"{name} {kind}: {type(error).__name__}",)
            raise
        self.log += (f"{name} {kind}",)

    async def _ask(self, delay_s):
        await self.ask(self.contacts[0], Ping(), timeout_s=delay_s)

    async def _sleep(self, delay_s):
        await self.sleep(delay_s)

    async def _resend(self, _):
        call = Operation("probe")
        error = RequestTimeout("no answer")
        self._probes.ask(self.contacts[0], Probe, call.finish, lambda: call.fail(error))
        await call

    async def _locked(self, _, wait):
        async with self._lock:
            await self._wait(*wait)

    async def _timeout(self, delay_s, wait):
        async with self.timeout(delay_s):
            await self._wait(*wait)

    async def _wait_for(self, delay_s, wait):
        await self.wait_for(self._wait(*wait), delay_s)

    async def _abortable(self, _, wait):
        task = self._wait(*wait)
        self._abortables.append(task)
        await task

    async def _reads_late(self, _, wait):
        failed = self._raise()
        try:
            await self._wait(*wait)
        finally:
            failed.exception()

    async def _raise(self):
        raise KeyError

    async def _sequence(self, _, *waits):
        for wait in waits:
            await self.gather([self._wait(*wait)], return_exceptions=True)

    async def _gather(self, _, *waits):
        await self.gather([self._wait(*wait) for wait in waits])

    async def _first(self, _, *waits):
        await self.first([self._wait(*wait) for wait in waits])

    async def _quorum(self, _, *waits):
        await self.quorum([self._wait(*wait) for wait in waits], 1)

    async def _cancel(self, _, wait, other):
        task = self._wait(*other)
        try:
            await self._wait(*wait)
        finally:
            task.cancel()


def protocol_of(program):
    return type("Generated", (Interpreter,), {"program": program})


def simulated_logs(program, runs):
    """Return the logs of runs with random delays, losses and times of calls."""
    rng = random.Random(repr(program))
    calls = calls_of(program)
    logs = set()
    with Cluster(protocol_of(program), 2, carrier="virtual", seed=1) as cluster:
        cluster.wait_ready()
        for run in range(runs):
            cluster.link(**LINKS[run % len(LINKS)])
            for _, verb, *args in rng.sample(calls, len(calls)):
                cluster.begin(0, verb, *args)
                cluster.advance(rng.choice([0, 0.1, rng.uniform(0, 0.3)]))
            cluster.advance(LONGEST_RUN_S)
            logs.add(cluster[0].inspect()["log"])
            cluster[0].reset()
    return logs


def missed_logs(program, runs=9):
    """Return the simulated logs that a complete search does not reach.

    To save time, the search follows only the runs that begin like a simulated one.
    """
    simulated = simulated_logs(program, runs)
    beginnings = {log[:length] for log in simulated for length in range(len(log) + 1)}

    # A search refuses a property that remembers, but does not look into a class.
    searched = type("Searched", (), {"logs": set()})

    def begins_alike(cluster):
        log = cluster[0].inspect()["log"]
        searched.logs.add(log)
        return log in beginnings

    trial = Trial(protocol_of(program), {"abort": None}, [], nodes=2)
    bounds = {"calls": calls_of(program), "timers": 99, "duplicates": False}
    result = trial.explore(assume=begins_alike, within_s=1000, late=None, **bounds)
    assert result.outcome == "complete", (program, result)
    return simulated - searched.logs
