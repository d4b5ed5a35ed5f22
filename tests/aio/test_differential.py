"""Small programs, right and buggy, give the same result on the real and our loop.

``test_network.py`` compares more programs on kernel sockets.
"""

import asyncio
import contextvars
import errno
import json
import os
import select
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest

from p2pkit.harness import Trial
from tests.aio.asyncio_nodes import Script, run, timeouts
from tests.aio.connections import connected, wait_for_event

blocking_sleep = getattr(time, "sleep")  # noqa: B009  # as work in an executor
NAME = contextvars.ContextVar("name", default="none")


async def task_group(_: Any) -> list[Any]:
    log: list[Any] = []

    async def work(number: int) -> None:
        try:
            await asyncio.sleep(0)
            log.append(1 // number)
            await asyncio.Event().wait()
        finally:
            log.append(f"left {number}")

    try:
        async with asyncio.TaskGroup() as group:
            for number in (1, 0, 2):
                group.create_task(work(number))
    except* ZeroDivisionError as errors:
        log.append(len(errors.exceptions))
    return sorted(map(str, log))  # the real group cancels in the order of a set


async def queue_and_lock(_: Any) -> list[Any]:
    items, lock, log = asyncio.Queue[int](2), asyncio.Lock(), list[Any]()

    async def consume(name: str) -> None:
        NAME.set(name)
        while True:
            item = await items.get()
            async with lock:
                await asyncio.sleep(0)
                log.append((NAME.get(), item))
            items.task_done()

    tasks = [asyncio.create_task(consume(name)) for name in "abc"]
    for item in range(300):
        await items.put(item)
    await items.join()
    for task in tasks:
        task.cancel()
    return log


async def executors(_: Any) -> list[Any]:
    NAME.set("caller")
    failing = asyncio.get_running_loop().run_in_executor(None, int, "x")
    [error] = await asyncio.gather(failing, return_exceptions=True)
    return [await asyncio.to_thread(NAME.get), type(error)]


async def polling(_: Any) -> bool:
    event = asyncio.Event()
    asyncio.get_running_loop().call_later(0.01, event.set)
    while not event.is_set():  # noqa: ASYNC110
        await asyncio.sleep(0)
    return True


async def abandoned_generator(_: Any) -> bool:
    closed = asyncio.Event()

    async def numbers() -> Any:
        try:
            yield 1
        finally:
            await asyncio.sleep(0)
            closed.set()

    async for _ in numbers():
        break
    return await closed.wait()


async def equal_delays(_: Any) -> list[int]:
    log: list[int] = []
    for number in range(20):
        asyncio.get_running_loop().call_later(0.001, log.append, number)
    while len(log) < 20:  # noqa: ASYNC110
        await asyncio.sleep(0.001)
    return log


async def direct_task(_: Any) -> bool:
    task = asyncio.Task(asyncio.sleep(0))
    return await asyncio.sleep(0, task in asyncio.all_tasks()) and not await task


async def no_loop_in_a_thread(_: Any) -> Any:
    asking = asyncio.to_thread(asyncio.get_running_loop)
    return [type(x) for x in await asyncio.gather(asking, return_exceptions=True)]


async def exception_handler(_: Any) -> bool:
    loop, seen = asyncio.get_running_loop(), asyncio.Queue[Any]()
    loop.set_exception_handler(lambda _, context: seen.put_nowait(context["handle"]))
    loop.call_soon(os.stat, "")
    return "stat" in repr(await seen.get())


def outcome(call: Any, *args: Any) -> Any:
    try:
        return call(*args)
    except OSError as error:
        return errno.errorcode[error.errno or 0]
    except Exception as error:  # noqa: BLE001
        return type(error)


async def sleeps_are_never_short(_: Any) -> list[Any]:
    clocks, short = (time.monotonic, time.time, time.time_ns, datetime.now), []
    for step in range(1, 30):
        delay_s = step * 0.0003
        began = [one() for one in clocks]
        await (
            asyncio.sleep(delay_s)
            if step % 3
            else asyncio.to_thread(blocking_sleep, delay_s)
        )
        least = delay_s, delay_s, delay_s * 1e9, timedelta(seconds=delay_s)
        rows: Any = zip(clocks, began, least, strict=True)
        short += [(step, now) for now, at, span in rows if now() - at < span]
    return short


async def deadline_is_passed(_: Any) -> bool:
    loop, seen = asyncio.get_running_loop(), asyncio.Queue[float]()
    deadline_s = loop.time() + 0.003
    loop.call_at(deadline_s, lambda: seen.put_nowait(loop.time()))
    return await seen.get() > deadline_s


async def time_slice(_: Any) -> bool:
    began_s, rounds = time.monotonic(), 0
    while time.monotonic() - began_s < 0.02:
        rounds += 1
    return rounds > 0


async def one_worker(_: Any) -> list[Any]:
    loop, log = asyncio.get_running_loop(), list[Any]()

    async def append(number: int, disk_s: float) -> None:
        await loop.run_in_executor(None, blocking_sleep, disk_s)
        log.append(number)

    loop.set_default_executor(ThreadPoolExecutor(1))
    began_s = loop.time()
    await asyncio.gather(append(1, 0.02), append(2, 0.01), append(3, 0))
    return [*log, loop.time() - began_s >= 0.03]


async def misused_executor(_: Any) -> list[Any]:
    NAME.set("caller")
    with ThreadPoolExecutor(1) as pool:
        submit = partial(asyncio.get_running_loop().run_in_executor, pool)
        jobs = submit(NAME.get), submit(blocking_sleep, -1)
        name, error = await asyncio.gather(*jobs, return_exceptions=True)
    return [name, type(error), outcome(submit, int)]


async def misused_timers(_: Any) -> list[Any]:
    loop: Any = asyncio.get_running_loop()
    return [outcome(call, None, int) for call in (loop.call_at, loop.call_later)]


def udp() -> socket.socket:
    sock = socket.socket(type=socket.SOCK_DGRAM)
    sock.setblocking(False)
    return sock


async def bad_addresses(node: Any) -> list[Any]:
    host = node.host
    wrong = [host, 9], (host,), (host, 9, 0), (host, "9"), (host, 9.0), (host, -1)
    with udp() as sock, socket.socket() as stream:
        stream.setblocking(False)
        calls = partial(sock.sendto, b""), sock.connect, sock.bind, stream.connect
        return [outcome(x, one) for one in (*wrong, (None, 9), host) for x in calls]


async def address_from_json(node: Any) -> Any:
    loop, errors = asyncio.get_running_loop(), list[Any]()
    with udp() as sock:
        sock.bind((node.host, 0))
        try:
            await loop.sock_sendto(
                sock, b"", json.loads(json.dumps(sock.getsockname()))
            )
        except TypeError:
            errors.append(outcome(sock.recv, 9))
    return errors


async def misused_sockets(node: Any) -> list[Any]:
    with udp() as sock, socket.socket() as stream:
        stream.setblocking(False)
        found = [outcome(x.send, b"?") for x in (sock, stream)]
        found += [outcome(x.recv, size) for x in (sock, stream) for size in (-1, 1)]
    for one in (sock, stream):
        found += [outcome(x) for x in (one.getsockname, one.getpeername)]
        found += [outcome(x, (node.host, 9)) for x in (one.bind, one.connect)]
        found.append(outcome(one.setsockopt, socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1))
    return [*found, outcome(stream.shutdown, socket.SHUT_WR)]


async def polling_a_closed_socket(_: Any) -> list[Any]:
    poll, sock = select.poll(), udp()
    fd = sock.fileno()
    found = [outcome(poll.modify, fd, select.POLLIN), outcome(poll.unregister, fd)]
    poll.register(sock, select.POLLIN)
    sock.close()
    found += [poll.poll(0) == [(fd, select.POLLNVAL)], outcome(poll.register, sock)]
    found += [outcome(select.select, [one], [], [], 0) for one in (sock, fd)]
    return [*found, outcome(poll.unregister, fd), poll.poll(0)]


async def hang_up(node: Any) -> list[Any]:
    near, far = await connected(node)
    with near, far:
        found = [near.recv(0)]
        far.close()
        await wait_for_event(near, select.POLLIN)
        near.shutdown(socket.SHUT_WR)
        poll = select.poll()
        poll.register(near, select.POLLIN)
        return [*found, [events for _, events in poll.poll(0)]]


HERE = SimpleNamespace(host="127.0.0.1")


@pytest.mark.slow
@pytest.mark.sockets
@pytest.mark.parametrize(
    "program",
    [
        task_group, timeouts, queue_and_lock, executors, polling, abandoned_generator,
        equal_delays, direct_task, no_loop_in_a_thread, exception_handler,
        sleeps_are_never_short, deadline_is_passed, time_slice, one_worker,
        misused_executor, misused_timers, bad_addresses, address_from_json,
        misused_sockets, polling_a_closed_socket, hang_up,
    ],
)  # fmt: skip
def test_program_gives_the_same_result_as_on_the_real_loop(program: Any) -> None:
    assert run(program) == asyncio.run(program(HERE))


# Slow peers. Each program takes the delay, so that the real loop need not wait as long.


async def ask(delay_s: float, *, agrees: bool = True) -> str:
    await asyncio.sleep(delay_s)
    if not agrees:
        raise KeyError(delay_s)
    return "yes"


def ask_two(slow_s: float) -> list[asyncio.Task[str]]:
    return [asyncio.create_task(x) for x in (ask(slow_s), ask(0, agrees=False))]


async def gathered(slow_s: float) -> list[Any]:
    return list(
        map(type, await asyncio.gather(*ask_two(slow_s), return_exceptions=True))
    )


async def gathered_job(slow_s: float) -> list[Any]:
    job = asyncio.get_running_loop().run_in_executor(None, int, "x")
    return list(
        map(type, await asyncio.gather(job, ask(slow_s), return_exceptions=True))
    )


async def waited_for(slow_s: float) -> list[Any]:
    async def begin() -> Any:
        return ask_two(slow_s)

    tasks = await asyncio.create_task(begin())
    await asyncio.wait(tasks)
    return [type(one.exception()) for one in tasks]


async def awaited_in_order(slow_s: float) -> list[Any]:
    found = []
    for task in ask_two(slow_s):
        try:
            found.append(await task)
        except KeyError:
            found.append("no")
    return found


async def slow_consumer(slow_s: float) -> list[Any]:
    found = []
    for one in asyncio.as_completed(ask_two(slow_s)):
        await asyncio.sleep(slow_s)
        try:
            found.append(await one)
        except KeyError:
            found.append("no")
    return sorted(found)


async def slow_reader(slow_s: float, host: str = "127.0.0.1") -> int:
    sizes = asyncio.Queue[int]()

    async def serve(reader: Any, writer: Any) -> None:
        await asyncio.sleep(slow_s)
        sizes.put_nowait(len(await reader.read()))
        writer.close()

    async with await asyncio.start_server(serve, host) as server:
        _, writer = await asyncio.open_connection(*server.sockets[0].getsockname())
        writer.write(bytes(1_000_000))
        writer.close()
        return await sizes.get()


@pytest.mark.sockets
@pytest.mark.parametrize(
    "program",
    [gathered, gathered_job, waited_for, awaited_in_order, slow_consumer, slow_reader],
)
def test_a_slow_peer_does_not_change_the_result(program: Any) -> None:
    assert run(lambda _: program(12)) == asyncio.run(program(0.01))


def test_a_trial_reports_the_failed_task_of_an_owner_that_never_ends() -> None:
    class Supervisor(Script):
        async def start(self, peers: Any) -> None:
            self.main = asyncio.create_task(self._supervise())

        async def _supervise(self) -> None:
            self.workers = ask_two(10**6)
            await self.workers[0]

        def ping(self) -> None: ...

    [verdict] = Trial(Supervisor, {"ping": None}, [], nodes=1).play(1).wrong

    assert "KeyError" in verdict.detail
