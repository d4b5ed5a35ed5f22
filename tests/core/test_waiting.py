"""Quorums, locks, cancellation and deadlines; asyncio is the oracle where it can be."""

import asyncio
import selectors
from contextlib import suppress
from types import SimpleNamespace

import pytest

from p2pkit.core import (
    CancelledError,
    Crashed,
    Finished,
    LocalProtocolError,
    Lock,
    RequestTimeout,
)
from tests.core.async_nodes import (
    Base,
    Get,
    Ticked,
    result_of,
    started,
    with_method,
)


class JumpingLoop(asyncio.SelectorEventLoop):
    """An event loop whose clock jumps to the next timer."""

    def __init__(self):
        self.now_s = 0.0
        selector = selectors.SelectSelector()
        selector.select = self._jump
        super().__init__(selector)

    def _jump(self, timeout_s):
        assert timeout_s is not None, "the program waits for ever"
        self.now_s += timeout_s
        return []

    def time(self):
        return self.now_s


async def asyncio_first(calls):
    done, _ = await asyncio.wait(calls, return_when=asyncio.FIRST_COMPLETED)
    return done.pop()


def under_asyncio(program):
    api = SimpleNamespace(
        **{x: getattr(asyncio, x) for x in ("gather", "sleep", "timeout", "wait_for")},
        spawn=asyncio.ensure_future,
        first=asyncio_first,
    )
    log = []
    with asyncio.Runner(loop_factory=JumpingLoop) as runner:
        now = runner.get_loop().time
        runner.run(program(api, asyncio.Lock, lambda x: log.append((round(now()), x))))
        return log.copy()


def under_p2pkit(program):
    async def run(self):
        log = []
        began_s = self.ctx.now()
        await program(
            self, Lock, lambda x: log.append((round(self.ctx.now() - began_s), x))
        )
        return log

    with started(with_method(run)) as cluster:
        log = cluster[0].run(timeout_s=1000)
        cluster.advance(100)
        assert cluster.trace.of(Crashed) == []
        return log


async def work(api, note, delay_s, error=None):
    try:
        await api.sleep(delay_s)
    except CancelledError:
        note(f"{delay_s} is canceled")
        raise
    if error is not None:
        raise error
    return delay_s


async def contended_lock(api, make_lock, note):
    lock = make_lock()

    async def hold(name):
        async with lock:
            note(name)
            await api.sleep(2)

    calls = [api.spawn(hold(name)) for name in "abcd"]
    await api.sleep(1)
    calls[1].cancel()
    await api.gather(*calls, return_exceptions=True)
    note(lock.locked())


async def lock_whose_next_holder_is_canceled(api, make_lock, note):
    lock = make_lock()
    await lock.acquire()
    waiters = [api.spawn(lock.acquire()) for _ in range(2)]
    await api.sleep(1)
    lock.release()
    waiters[0].cancel()
    note(await waiters[1])
    note(waiters[0].cancelled())


async def cancel_and_clean_up(api, _, note):
    async def outer():
        try:
            await api.spawn(work(api, note, 9))
        finally:
            await api.sleep(2)
            note("cleaned up")

    call = api.spawn(outer())
    await api.sleep(1)
    note(call.cancel())
    with suppress(CancelledError):
        await call
    note((call.cancelled(), call.cancel()))


async def refuse_to_be_canceled(api, _, note):
    async def stubborn():
        with suppress(CancelledError):
            await api.sleep(9)
        return "done anyway"

    call = api.spawn(stubborn())
    await api.sleep(1)
    call.cancel()
    note((await call, call.cancelled()))


async def cancel_oneself(api, _, note):
    async def quit_later():
        await api.sleep(1)
        call.cancel()
        note("runs on to its next wait")
        with suppress(Exception):
            await api.sleep(5)
        note("never")

    call = api.spawn(quit_later())
    note(type((await api.gather(call, return_exceptions=True))[0]).__name__)


async def nested_timeouts(api, _, note):
    for outer_s, inner_s in (2, 5), (5, 2), (None, 20):
        try:
            async with api.timeout(outer_s) as outer:
                with suppress(TimeoutError):
                    async with api.timeout(inner_s):
                        await work(api, note, 9)
                note("after the inner block")
        except TimeoutError:
            note(outer.expired())


async def retry_with_wait_for(api, _, note):
    for delay_s in 9, 5, 1:
        with suppress(TimeoutError):
            note(await api.wait_for(work(api, note, delay_s), timeout=3))


async def timeout_of_a_gather(api, _, note):
    with suppress(TimeoutError):
        async with api.timeout(3):
            await api.gather(*(work(api, note, x) for x in (1, 5, 7)))
    await api.sleep(1)


async def timeout_of_calls_that_queue_for_a_lock(api, make_lock, note):
    lock = make_lock()

    async def hold(name):
        async with lock:
            note(name)
            await api.sleep(2)

    with suppress(TimeoutError):
        await api.wait_for(api.gather(*[hold(name) for name in "abc"]), 1)
    note(lock.locked())


async def gather_exceptions(api, _, note):
    errors = ValueError("a"), KeyError("b"), None
    calls = [work(api, note, 3 - at, error) for at, error in enumerate(errors)]
    note(repr(await api.gather(*calls, return_exceptions=True)))
    try:
        await api.gather(*(work(api, note, x, errors[x % 2]) for x in (5, 2, 30)))
    except (ValueError, KeyError) as error:
        note(error.args)


async def race_and_cancel_the_loser(api, _, note):
    calls = [api.spawn(work(api, note, x, ValueError(x))) for x in (5, 2)]
    winner = await api.first(calls)
    calls[0].cancel()
    try:
        await winner
    except ValueError as error:
        await api.sleep(1)
        note(error.args)


async def set_of_tasks(api, _, note):
    running = set()
    calls = [api.spawn(work(api, note, x, KeyError(x))) for x in (1, 3)]
    for call in calls:
        running.add(call)
        call.add_done_callback(running.discard)
    for call in calls:
        await api.sleep(2)
        note((len(running), repr(call.exception())))


async def await_a_failure_later(api, _, note):
    calls = [api.spawn(work(api, note, x, KeyError(x))) for x in (5, 1)]
    for call in calls:
        with suppress(KeyError):
            await call
        note("read")


@pytest.mark.parametrize(
    "program",
    [
        contended_lock,
        lock_whose_next_holder_is_canceled,
        cancel_and_clean_up,
        refuse_to_be_canceled,
        cancel_oneself,
        nested_timeouts,
        retry_with_wait_for,
        timeout_of_a_gather,
        timeout_of_calls_that_queue_for_a_lock,
        gather_exceptions,
        race_and_cancel_the_loser,
        set_of_tasks,
        await_a_failure_later,
    ],
)
def test_a_program_does_the_same_as_under_asyncio(program):
    expected = under_asyncio(program)

    assert expected
    assert under_p2pkit(program) == expected


async def asks_a_majority(self):
    nodes = [*self.contacts, self.ctx.me.address]
    replies = await self.quorum([self.ask(one, Get()) for one in nodes], 3)
    return [nodes.index(one.holder) for one in replies]


def test_a_quorum_has_the_first_results_and_does_not_wait_for_the_rest():
    assert result_of(asks_a_majority, dead=[1]) == ([3, 1, 2], 0.2)


def test_a_quorum_fails_once_too_many_calls_have():
    with pytest.raises(RequestTimeout, match="did not reply to Get"):
        result_of(asks_a_majority, dead=[1, 2])


def test_a_timeout_cancels_the_calls_of_a_quorum():
    async def run(self):
        calls = [self.sleep(delay_s) for delay_s in (1, 5, 9)]
        with suppress(TimeoutError):
            await self.wait_for(self.quorum(calls, 2), 3)
        return [one.cancelled() for one in calls]

    assert result_of(run) == ([False, True, True], 3)


def test_a_quorum_times_out_even_if_its_calls_return_when_canceled():
    async def stubborn(self):
        with suppress(CancelledError):
            await self.sleep(9)

    async def run(self):
        await self.wait_for(self.quorum([stubborn(self) for _ in range(3)], 2), 1)

    with pytest.raises(RequestTimeout, match="within 1 s"):
        result_of(run)


def test_a_canceled_answer_times_out_also_for_the_node_that_asks_itself():
    class Slow(Base):
        def receive(self, sender, message):
            self._answer = self._tick_forever()
            return self._answer

        async def run(self):
            call = self.ask(self.ctx.me.address, Get())
            self._answer.cancel()
            await call

    with started(Slow) as cluster, pytest.raises(RequestTimeout, match="within 2 s"):
        cluster[0].run()


def test_a_quorum_larger_than_its_calls_is_refused():
    async def run(self):
        await self.quorum([self.sleep(1)], 2)

    with pytest.raises(LocalProtocolError, match=r"quorum of 1 calls .* not 2"):
        result_of(run)


def test_canceled_requests_free_their_places():
    async def run(self):
        for _ in range(4100):
            self.ask(self.contacts[0], Get(), timeout_s=float("inf")).cancel()
        return "done"

    assert result_of(run, dead=[1])[0] == "done"


def test_a_handler_cancels_a_loop_and_a_public_call():
    class Stoppable(Base):
        async def wait(self):
            self._nap = self.sleep(60)
            await self._nap

        def tick(self):
            self._ticks = self.spawn(self._tick_forever())

        def halt(self):
            return self._ticks.cancel(), self._nap.cancel()

    with started(Stoppable) as cluster:
        cluster[0].tick()
        waiting = cluster.begin(0, "wait")
        cluster.advance(2.5)
        assert cluster[0].halt() == (True, True)
        cluster.advance(10)

        assert len(cluster.trace.of(Ticked)) == 3  # the last from its `finally`
        assert str(waiting.exception()) == "wait was canceled"
        assert not cluster.trace.of(Finished)[-1].event.ok


def test_calls_that_a_handler_cancels_do_not_get_the_lock():
    class Locking(Base):
        async def _hold(self, lock, number):
            async with lock:
                self.holders.append(number)
                await self.sleep(2)

        def run(self):
            self.holders = []
            lock = Lock()
            calls = [self._hold(lock, number) for number in range(4)]
            for call in calls[:3]:
                call.cancel()

    with started(Locking) as cluster:
        cluster[0].run()
        cluster.advance(10)

        assert cluster[0].inspect() == {"holders": [0, 3]}


def test_a_node_dies_while_tasks_hold_and_await_a_lock_under_a_timeout():
    async def run(self):
        lock = Lock()

        async def hold():
            async with self.timeout(50), lock:
                await self.sleep(20)
            self.ctx.emit(Ticked())

        await self.gather(hold(), hold())

    with started(with_method(run)) as cluster:
        cluster.begin(0, "run")
        cluster.advance(1)
        cluster.kill(0)
        cluster.advance(100)

        assert cluster.trace.of(Ticked, Crashed) == []
