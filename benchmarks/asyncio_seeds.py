"""Seeds per second on plain asyncio programs, here and in other simulation testers.

Run as ``python -m benchmarks.asyncio_seeds``; prints JSON lines. `seedloop`, `simloom`
and `simloop` are skipped if they are not installed. seedloop has no asyncio sockets, so
it runs only the program without a network. The testers take turns, and the result is
the median CPU time of a round.
"""

import asyncio
import gc
import time
from collections.abc import Callable
from functools import partial
from importlib import import_module
from importlib.util import find_spec
from statistics import median
from typing import Any

from benchmarks.report import line, run_benchmark, timing
from p2pkit.aio import AsyncioNode
from p2pkit.faults import Link
from p2pkit.faults.link import Uniform
from p2pkit.harness import Step, Trial

ROUNDS, SEEDS = 9, 20
PORT, REQUESTS = 6881, 20
LATENCY_S = 0.001, 0.020


class Tasks:
    """Three workers take jobs from a queue under a lock and a timeout; no network."""

    nodes = 1

    async def start(self, host: str) -> None:
        """Do nothing."""

    async def work(self, peer: str) -> int:
        """Return how many jobs were done."""
        jobs, lock, done = asyncio.Queue[int](4), asyncio.Lock(), list[int]()

        async def worker() -> None:
            while (job := await jobs.get()) >= 0:
                async with asyncio.timeout(1), lock:
                    await asyncio.sleep(0.01)
                    done.append(job)

        async with asyncio.TaskGroup() as group:
            for _ in range(3):
                group.create_task(worker())
            for job in (*range(3 * REQUESTS), -1, -1, -1):
                await jobs.put(job)
        return len(done) // 3


class Datagrams(asyncio.DatagramProtocol):
    """Each of three nodes sends requests to the next over UDP, one at a time."""

    nodes = 3

    async def start(self, host: str) -> None:
        """Open the UDP endpoint."""
        loop, self.replies = asyncio.get_running_loop(), asyncio.Queue[bytes]()
        self.end, _ = await loop.create_datagram_endpoint(
            lambda: self, local_addr=(host, PORT)
        )

    def datagram_received(self, data: bytes, addr: Any) -> None:
        """Answer a request, or queue a reply."""
        if data.startswith(b"?"):
            self.end.sendto(data[1:], addr)
        else:
            self.replies.put_nowait(data)

    async def work(self, peer: str) -> int:
        """Send the requests and return the number of correct replies."""
        right = 0
        for number in range(REQUESTS):
            self.end.sendto(b"?%d" % number, (peer, PORT))
            right += int(await asyncio.wait_for(self.replies.get(), 1)) == number
        return right


class Streams:
    """Three nodes that exchange requests over TCP, five per connection."""

    nodes = 3

    async def start(self, host: str) -> None:
        """Start the TCP server."""
        self.server = await asyncio.start_server(self.serve, host, PORT)

    async def serve(self, reader: Any, writer: Any) -> None:
        """Echo each line."""
        while text := await reader.readline():
            writer.write(text)
            await writer.drain()
        writer.close()

    async def work(self, peer: str) -> int:
        """Send the requests and return the number of correct replies."""
        right = 0
        for _ in range(REQUESTS // 5):
            reader, writer = await asyncio.open_connection(peer, PORT)
            for number in range(5):
                writer.write(b"%d\n" % number)
                right += int(await asyncio.wait_for(reader.readline(), 1)) == number
            writer.close()
        return right


def trial_of(program: type[Any]) -> Trial:
    """Return a trial in which each node does the program's work once."""

    class Adapter(AsyncioNode):
        async def start(self, peers: list[tuple[str, int]]) -> None:
            hosts = sorted(host for host, _ in peers) or [self.host]
            self.peer = next((one for one in hosts if one > self.host), hosts[0])
            self.program = program()
            await self.program.start(self.host)

        async def work(self) -> int:
            return await self.program.work(self.peer)

    def is_right(cluster: Any) -> bool:
        return [one.result for one in cluster.history] == [REQUESTS] * program.nodes

    plan = [Step(0.0, "call", (node, "work")) for node in range(program.nodes)]
    link = Link(latency=Uniform(*LATENCY_S))
    return Trial(
        Adapter,
        {"work": None},
        [is_right],
        nodes=program.nodes,
        plan=plan,
        link=link,
        rate_hz=1e-9,
    )


async def run_program(program: type[Any], spawn: Callable[[str, Any], Any]) -> None:
    """Run the program in another tester; `spawn` starts a coroutine on a host."""
    nodes = {f"n{number}": program() for number in range(program.nodes)}
    await asyncio.gather(*(spawn(name, x.start(name)) for name, x in nodes.items()))
    peers = [*nodes][1:] + [*nodes][:1]
    work = (spawn(x, nodes[x].work(peer)) for x, peer in zip(nodes, peers, strict=True))
    assert await asyncio.gather(*work) == [REQUESTS] * program.nodes
    await asyncio.sleep(1)  # the connections close


async def in_seedloop(program: type[Any], _world: Any) -> None:
    """Run one seed in seedloop."""
    await run_program(program, lambda _, work: asyncio.create_task(work))


async def in_simloom(program: type[Any], world: Any) -> None:
    """Run one seed in simloom."""
    world.net.set_latency(*LATENCY_S)
    await run_program(program, lambda name, work: world.host(name).spawn(work))


async def in_simloop(program: type[Any]) -> None:
    """Run one seed in simloop."""
    net = asyncio.get_running_loop().net  # type: ignore[attr-defined]
    net.set_defaults(latency=LATENCY_S)
    await run_program(program, lambda name, work: net.host(name).create_task(work))


def passes(tester: str, program: type[Any], trial: Trial, seeds: range) -> bool:
    """Return whether all seeds pass in a tester, on one core."""
    if tester == "p2pkit":
        return trial.seeds(seeds, processes=1).outcome == "holds"
    module = import_module(tester)
    if tester == "seedloop":
        run = partial(in_seedloop, program)
        return module.check(run, seeds=seeds, on_failure="return").error is None
    if tester == "simloom":
        run = partial(in_simloom, program)
        return not module.explore(run, runs=len(seeds), start_seed=seeds[0]).failures
    return module.explore(partial(in_simloop, program), seeds) is None


def main() -> None:
    """Measure each program in each tester and print the rates."""
    installed = [one for one in ("seedloop", "simloom", "simloop") if find_spec(one)]
    # simloom and simloop collect garbage after each seed: hide our objects from them.
    trial_of(Tasks).play(0)
    gc.freeze()
    for program in Tasks, Datagrams, Streams:
        rivals = [one for one in installed if one != "seedloop" or program is Tasks]
        took_s: dict[str, list[float]] = {name: [] for name in ["p2pkit", *rivals]}
        trial = trial_of(program)
        for first in range(0, ROUNDS * SEEDS, SEEDS):
            for name, some in took_s.items():
                began_s = time.process_time()
                assert passes(name, program, trial, range(first, first + SEEDS)), name
                some.append(time.process_time() - began_s)
        rates = {name: round(SEEDS / median(some)) for name, some in took_s.items()}
        line({"what": program.__name__, "unit": "seeds/s, one core", **rates})
        if rivals:
            best = max(rivals, key=rates.__getitem__)
            ratio, name = rates["p2pkit"] / rates[best], program.__name__.lower()
            timing(f"{name} beside {best}", f"{ratio:.2f} x")


if __name__ == "__main__":
    run_benchmark(main)
