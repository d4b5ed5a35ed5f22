"""Seeds per second and shrinking quality, compared with other simulation testers.

Run as ``python -m benchmarks.seeds``; prints JSON lines. `seedloop`, `simloom` and
`simloop` are skipped if they are not installed. All run the same register class through
the same calls and crashes, on their own simulated network, and check the same history.
They alternate, to even out other load on the machine.
"""

import asyncio
import os
import time
from ast import literal_eval
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from importlib import import_module
from importlib.util import find_spec
from itertools import repeat
from random import Random
from statistics import median
from types import SimpleNamespace
from typing import Any

from benchmarks.report import at_most, line, run_benchmark, timing
from p2pkit.core import Address, Context, Message, MsgpackCodec, Operation, Protocol
from p2pkit.harness import Call, Chaos, Register, Step, Trial, last_write

ROUNDS = 9
SEEDS = 40
"""Seeds per round, which take a few tenths of a second."""

MAX_SHRUNK = 3  # a write, a crash, and a second write
PORT = 9000
LATENCY_S = 0.001, 0.020  # as in seedloop, where it is fixed

SWEEP = 10_000
"""Seeds in the run on all cores; enough to amortize starting its processes."""


class Store(Message, frozen=True):
    """A request to store a written value."""

    stamp: tuple[int, int]
    value: int


class Stored(Message, frozen=True):
    """Answer to a `Store`."""

    stamp: tuple[int, int]


class SharedRegister(Protocol):
    """A replicated register; a write completes when all nodes have stored it."""

    codec = MsgpackCodec(Store, Stored)

    def __init__(self, ctx: Context, config: Any) -> None:
        super().__init__(ctx, config)
        self.stamp, self.value = (0, 0), 0
        self.writes: dict[Any, tuple[set[Address], Operation[None]]] = {}

    def read(self) -> int:
        """Return this node's copy of the value."""
        return self.value

    def write(self, value: int) -> Operation[None]:
        """Store the value and send it to all peers."""
        stamp = self.stamp[0] + 1, self.ctx.rng.getrandbits(30)
        self.writes[stamp] = set(self.contacts), Operation("write")
        self.stamp, self.value = stamp, value
        for peer in self.contacts:
            self.ctx.send(peer, Store(stamp, value))
        return self.writes[stamp][1]

    def receive(self, sender: Address, message: Store | Stored) -> None:
        """Store a newer value, or count an acknowledgment."""
        if isinstance(message, Store):
            if message.stamp > self.stamp:
                self.stamp, self.value = message.stamp, message.value
            self.ctx.send(sender, Stored(message.stamp))
        elif message.stamp in self.writes:
            missing, write = self.writes[message.stamp]
            missing.discard(sender)
            if not missing:
                write.finish(None)

    def save(self) -> bytes:
        """Serialize the timestamp and the value."""
        return repr((self.stamp, self.value)).encode()

    def restore(self, saved: bytes) -> None:
        """Restore the timestamp and the value."""
        self.stamp, self.value = literal_eval(saved.decode())


class BuggyRegister(SharedRegister):
    """A register with a planted bug: its write counter resets after a crash."""

    def save(self) -> bytes:
        """Save the value but not the timestamp."""
        return repr(((0, 0), self.value)).encode()


CALLS: dict[str, Any] = {"write": lambda rng: rng.randrange(1, 10**9), "read": None}
TRIAL = Trial(SharedRegister, CALLS, [last_write(Register(0))], chaos=Chaos(kill=3))


Send = Callable[[int, Any], None]
"""A callback that takes a node's index and a message to or from that node."""

Bind = Callable[[int, Send], Awaitable[Send]]
"""Registers a node's receive callback by index; returns its send function."""


async def run_seed(
    kind: type[SharedRegister],
    seed: int,
    bind: Bind,
    keeps: Callable[[Step], int] = bool,
) -> None:
    """Run the steps of a seed on the running loop, and check the history."""
    loop, case = asyncio.get_running_loop(), TRIAL.case(seed)
    nodes: dict[int, Any] = {}
    history: list[Call] = []

    def deliver(index: int, sender: int, message: Any) -> None:
        if index in nodes:
            nodes[index].receive(sender, message)

    def start(index: int, saved: bytes | None = None) -> None:
        me: Any = SimpleNamespace(send=sends[index], rng=Random(f"{seed}/{index}"))
        nodes[index] = kind(me, None)
        nodes[index].contacts = [one for one in range(case.nodes) if one != index]
        if saved is not None:
            nodes[index].restore(saved)

    def read(index: int) -> None:
        now_s = loop.time()
        history.append(Call(index, "read", (), now_s, now_s, "ok", nodes[index].read()))

    def write(index: int, value: int) -> None:
        at, asked = len(history), (index, "write", (value,), loop.time())

        def ended(_: Any) -> None:
            history[at] = Call(*asked, loop.time(), "ok")

        history.append(Call(*asked))
        nodes[index].write(value).then(ended)

    sends = [await bind(index, partial(deliver, index)) for index in range(case.nodes)]
    for index in range(case.nodes):
        start(index)
    for step in list(filter(keeps, case.steps)):
        await asyncio.sleep(max(0.0, step.at_s - loop.time()))
        index, *rest = step.args
        if index not in nodes:
            continue
        if step.do == "kill":
            loop.call_later(step.lasts_s, start, index, nodes.pop(index).save())
        elif rest[0] == "write":
            write(index, rest[1])
        else:
            read(index)
    await asyncio.sleep(2 * TRIAL.lasts_s - loop.time())
    for index in nodes:
        read(index)
    assert not Register(0).stale(history, lambda _: None, "write")


async def in_seedloop(
    kind: type[SharedRegister], seeds: Iterator[int], world: Any
) -> None:
    """Run the next seed; this network carries objects, so nothing is encoded."""
    tasks: list[asyncio.Task[None]] = []

    async def bind(index: int, deliver: Send) -> Send:
        end = world.net.bind(index)

        async def listen() -> None:
            while True:
                deliver(*await end.recv())

        tasks.append(asyncio.create_task(listen()))
        return lambda to, what: tasks.append(asyncio.create_task(end.send(to, what)))

    await run_seed(kind, next(seeds), bind)


async def over_udp(place: int, hear: Send, host: str) -> Send:
    """Bind a node to a datagram endpoint of the running loop, which simulates it."""

    class Listener(asyncio.DatagramProtocol):
        def datagram_received(self, data: bytes, sender: Any) -> None:
            hear(sender[1] - PORT, SharedRegister.codec.decode(data))

    loop, here = asyncio.get_running_loop(), (host, PORT + place)
    end, _ = await loop.create_datagram_endpoint(Listener, local_addr=here)
    return lambda to, what: end.sendto(
        SharedRegister.codec.encode(what), (host, PORT + to)
    )


async def in_simloom(
    kind: type[SharedRegister], seeds: Iterator[int], world: Any
) -> None:
    """Run the next seed; one draw per step lets simloom's shrinker omit steps."""
    world.net.set_latency(*LATENCY_S)
    draw, bind = import_module("simloom").draw, partial(over_udp, host="nodes")
    await run_seed(kind, next(seeds), bind, lambda _: draw("step", 1000))


async def in_simloop(kind: type[SharedRegister], seeds: Iterator[int]) -> None:
    """Run the next seed."""
    loop: Any = asyncio.get_running_loop()
    loop.net.set_defaults(latency=LATENCY_S)
    bind = partial(over_udp, host="nodes")
    await loop.net.host("nodes").create_task(run_seed(kind, next(seeds), bind))


def fails(tester: str, kind: type[SharedRegister], seeds: range) -> bool:
    """Return whether a tester finds a failure in these seeds, on one core."""
    if tester == "p2pkit":
        return bool(TRIAL.of(kind).seeds(seeds, processes=1).failed)
    module, some = import_module(tester), iter(seeds)
    if tester == "seedloop":
        run = partial(in_seedloop, kind, some)
        return module.check(run, seeds=seeds, on_failure="return").error is not None
    if tester == "simloom":
        run = partial(in_simloom, kind, some)
        return bool(module.explore(run, runs=len(seeds), start_seed=seeds[0]).failures)
    return module.explore(partial(in_simloop, kind, some), seeds) is not None


def speeds(rivals: list[str]) -> None:
    """Print seeds per second on one core, and on all, which seedloop cannot use."""
    took_s: dict[str, list[float]] = {name: [] for name in ["p2pkit", *rivals]}
    for first in range(0, ROUNDS * SEEDS, SEEDS):
        for name, some in took_s.items():
            began_s = time.process_time()
            assert not fails(name, SharedRegister, range(first, first + SEEDS)), name
            some.append(time.process_time() - began_s)
    rates = {name: SEEDS / median(some) for name, some in took_s.items()}
    line({"what": "a register of three nodes", "unit": "seeds/s, one core", **rates})
    began_s = time.perf_counter()
    assert not TRIAL.seeds(SWEEP).failed
    on_all = SWEEP / (time.perf_counter() - began_s)
    line({"unit": f"seeds/s, {os.cpu_count()} cores", "p2pkit": on_all})
    if rivals:
        best = max(rivals, key=rates.__getitem__)
        for cores, rate in ("one core", rates["p2pkit"]), ("all cores", on_all):
            timing(f"{cores} beside {best} on one", f"{rate / rates[best]:.2f} x")


def shrunk_size(tester: str) -> dict[str, int]:
    """Return the size of the first run that shows the planted bug, after shrinking.

    The size is its calls and crashes, plus the order or delay choices it needs. simloop
    shrinks only the latter, and seedloop does not shrink.
    """
    seed = next(n for n in range(1000) if fails(tester, BuggyRegister, range(n, n + 1)))
    steps, choices, module = TRIAL.case(seed).steps, 0, import_module(tester)
    if tester == "p2pkit":
        trial = TRIAL.of(BuggyRegister)
        case = trial.shrink(trial.play(seed)).case
        steps, choices = case.steps, len(case.odd)
    elif tester == "simloom":
        run = partial(in_simloom, BuggyRegister, repeat(seed))
        failure = module.run(run, seed=seed, raise_on_error=False)
        shrunk = module.shrink(run, failure)
        steps = tuple(one for one in shrunk.tape if one.label == "step" and one.value)
        choices = shrunk.deviations - len(steps)
    elif tester == "simloop":
        run = partial(in_simloop, BuggyRegister, repeat(seed))
        choices = len(module.explore(run, [seed], shrink=True).shrunk.kept)
    return {"steps": len(steps), "choices": choices}


def main() -> None:
    """Run all measurements and print the results."""
    rivals = [one for one in ("seedloop", "simloom", "simloop") if find_spec(one)]
    speeds(rivals)
    found = {name: shrunk_size(name) for name in ["p2pkit", *rivals]}
    line({"what": "the planted bug, shrunk", **found})
    at_most("length of our shrunk schedule", MAX_SHRUNK, sum(found["p2pkit"].values()))


if __name__ == "__main__":
    run_benchmark(main)
