"""Calls that share control messages keep their own results, traces and failures."""

import _thread
import os
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import pytest

from p2pkit import Cluster
from p2pkit.core import ClusterError, ControlLost, Joined, Protocol
from tests.support.leaks import until
from tests.support.pinger import Pinger

pytestmark = pytest.mark.sockets


class Echo(Protocol):
    codec = Pinger.codec

    def receive(self, sender: Any, message: Any) -> None:
        pass

    async def echo(self, number: int) -> int:
        await self.sleep(0.001)
        self.ctx.emit(Joined(number))
        return number

    async def lock(self) -> object:
        await self.sleep(0.001)
        return threading.Lock()

    async def idle(self) -> None:
        await self.sleep(3600)

    def block(self, seconds: float) -> None:
        """Compute for that long, as a slow handler does."""
        until_s = time.perf_counter() + seconds
        while time.perf_counter() < until_s:
            pass

    def slow_down(self, turns: int) -> None:
        """Take long in each of the loop's next turns, and then never return."""
        self.block(0.02 if turns else 3600)
        self.ctx.after(0, lambda: self.slow_down(turns - 1))

    def exit(self) -> None:
        os._exit(3)


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(Echo, nodes=4, processes=2) as started:
        yield started


def echoes(count: int) -> list[Any]:
    return [(number % 4, "echo", (number,)) for number in range(count)]


def test_a_result_never_arrives_before_its_trace(cluster: Cluster) -> None:
    traced = []

    def check(call: Future[int]) -> None:
        events = [record.event for record in cluster.trace]
        traced.append(Joined(call.result()) in events)

    for number in range(200):
        cluster.begin(number % 4, "echo", number).add_done_callback(check)
    until(lambda: len(traced) == 200, 30)

    assert all(traced)


@pytest.mark.slow
def test_a_result_does_not_wait_for_a_later_call(cluster: Cluster) -> None:
    cluster.begin(0, "idle")
    earlier = cluster.begin(0, "block", 0.2)
    cluster.begin(2, "block", 3600)

    assert earlier.result(30) is None


@pytest.mark.slow
def test_a_result_does_not_wait_for_many_slow_handlers(cluster: Cluster) -> None:
    cluster.begin(0, "idle")

    assert cluster[2].slow_down(5, timeout_s=30) is None


@pytest.mark.slow
def test_an_unsendable_result_fails_alone(cluster: Cluster) -> None:
    calls = [(0, "lock", ()), *echoes(40)]

    unsendable, *results = cluster.call_many(calls, return_errors=True)

    assert "cannot be sent" in str(unsendable)
    assert results == list(range(40))


@pytest.mark.slow
def test_a_malformed_batch_starts_no_call(cluster: Cluster) -> None:
    with pytest.raises(TypeError, match="node, method, arguments"):
        cluster.call_many([*echoes(40), (0, "echo")])

    assert not len(cluster.run.history)


@pytest.mark.slow
def test_a_host_that_dies_in_a_batch_fails_only_its_calls(cluster: Cluster) -> None:
    calls = echoes(200)
    calls[101] = (1, "exit", ())

    results = cluster.call_many(calls, return_errors=True)

    assert results[::2] == list(range(0, 200, 2))
    assert isinstance(results[101], ControlLost)
    assert all(isinstance(result, ClusterError) for result in results[101::2])


def test_a_host_killed_in_a_batch_keeps_the_results_that_it_sent(
    cluster: Cluster,
) -> None:
    calls = echoes(200)
    calls[101] = (1, "idle", ())
    history = cluster.run.history

    def kill() -> None:
        until(lambda: len(history) > 150, 30)
        cluster.run.carrier.signal(1, "kill")

    with ThreadPoolExecutor(1) as pool:
        killing = pool.submit(kill)
        results = cluster.call_many(calls, return_errors=True)
        killing.result()

    returned = {result for result in results if isinstance(result, int)}
    assert isinstance(results[101], ControlLost)
    assert "host process 1 is gone" in str(results[101])
    assert returned > set(range(0, 200, 2))
    assert returned == {call.result for call in history if call.outcome == "ok"}
    assert returned <= {record.event.neighbors for record in cluster.trace.of(Joined)}


@pytest.mark.slow
@pytest.mark.parametrize("carrier", ["real", "virtual"])
def test_eight_threads_find_their_results_in_the_trace_and_the_history(
    carrier: str,
) -> None:
    def work(first: int) -> None:
        for number in range(first, first + 40, 4):
            batch = [(index, "echo", (number + index,)) for index in (1, 2, 3)]
            results = [cluster[0].echo(number), *cluster.call_many(batch)]
            recorded = {call.result for call in cluster.history}
            traced = {record.event.neighbors for record in cluster.trace.of(Joined)}
            assert results == list(range(number, number + 4))
            assert set(results) <= recorded & traced

    with Cluster(Echo, 4, 2, carrier=carrier) as cluster, ThreadPoolExecutor(8) as pool:
        list(pool.map(work, range(1000, 1320, 40)))

        assert len(cluster.history) == 320


@pytest.mark.slow
def test_an_interrupted_batch_starts_no_more_calls(cluster: Cluster) -> None:
    history = cluster.run.history

    def interrupt() -> None:
        until(lambda: len(history) > 50, 30)
        _thread.interrupt_main()

    threading.Thread(target=interrupt).start()
    with pytest.raises(KeyboardInterrupt):
        cluster.call_many(echoes(100_000))
    started = len(history)

    assert cluster.call_many(echoes(100)) == list(range(100))
    assert len(history) <= started + 101  # one call may have been starting
    until(lambda: all(call.outcome == "ok" for call in history), 30)
