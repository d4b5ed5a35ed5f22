"""A protocol's ``async`` methods: they wait for replies, and lose no error."""

import asyncio
import gc
from contextlib import closing

import pytest

from p2pkit import Cluster
from p2pkit.core import (
    ClusterError,
    Crashed,
    Finished,
    Id,
    LocalProtocolError,
    Operation,
    RemoteProtocolError,
    RequestTimeout,
)
from p2pkit.core.context import public_methods
from tests.core.async_nodes import (
    BIG_KEY,
    Base,
    Get,
    Note,
    Ticked,
    crash_of,
    result_of,
    started,
    with_method,
)


def test_a_call_waits_for_its_reply_and_appears_in_trace_and_history():
    with started() as cluster:
        assert cluster[0].get(int(BIG_KEY)) == BIG_KEY

        [record] = cluster.trace.of(Finished)
        [step] = record.event.steps
        [call] = cluster.history
        assert (record.event.verb, record.event.target) == ("get", BIG_KEY)
        assert (step.peer, step.outcome) == (cluster[1].id, "answered")
        assert step.ended_s - step.asked_s == pytest.approx(0.2)
        assert (call.verb, call.outcome, call.result) == ("get", "ok", BIG_KEY)


def test_a_timeout_reaches_the_caller_and_its_request_was_sent_once():
    with started() as cluster:
        cluster.kill(1)

        with pytest.raises(RequestTimeout, match="did not reply to Get within 2 s"):
            cluster[0].get(1)

        assert cluster[0].counters.sent["Get"].messages == 1
        assert not cluster.trace.of(Finished)[-1].event.ok
        assert cluster[0].state == "alive"


def test_a_late_reply_is_ignored():
    async def run(self):
        try:
            await self.ask(self.contacts[0], Get(), timeout_s=0.15)
        except RequestTimeout:
            await self.sleep(1)
            return self.handled

    assert result_of(run) == (0, 1.15)


def test_a_handler_may_answer_later_through_an_async_method():
    async def run(self):
        reply = await self.ask(self.contacts[0], Get(via=self.contacts[1]))
        return reply.holder == self.contacts[1]

    assert result_of(run) == (True, 0.4)


@pytest.mark.parametrize(("is_forwarded", "took_s"), [(False, 0), (True, 0.2)])
def test_a_node_asks_itself_without_a_message(is_forwarded, took_s):
    async def run(self):
        via = self.contacts[0] if is_forwarded else None
        return (await self.ask(self.ctx.me, Get(via=via))).key

    assert result_of(run) == (BIG_KEY, took_s)


def test_gather_runs_calls_and_local_coroutines_at_once_and_keeps_their_order():
    async def run(self):
        async def after(seconds):
            await self.sleep(seconds)
            return seconds

        nothing = await self.gather([])
        return nothing, await self.gather([after(2), after(1), self.get(Id(7))])

    assert result_of(run) == (([], [2, 1, 7]), 2)


def test_gather_waits_for_all_before_it_raises():
    async def run(self):
        try:
            await self.gather([self.get(Id(1)), self.sleep(5)])
        except RequestTimeout:
            return "timed out"

    assert result_of(run, dead=[1]) == ("timed out", 5)


def test_a_quorum_ends_with_the_first_replies_and_survives_the_timeout_of_the_rest():
    async def run(self):
        waiting, replies = [self.ask(one, Get()) for one in self.contacts], []
        while len(replies) < 2:
            call = await self.first(waiting)
            waiting.remove(call)
            replies.append(await call)
        took_s = self.ctx.now()
        await self.sleep(5)
        return len(replies), self.ctx.now() - took_s

    assert result_of(run, dead=[1]) == ((2, pytest.approx(5)), 5.2)


def test_a_loop_that_races_against_one_signal_does_not_pile_up_callbacks():
    async def run(self):
        stop = Operation("stop")
        for _ in range(50):
            await self.first([stop, self.sleep(0.1)])
        return len(stop._callbacks)

    assert result_of(run) == (0, 5)


def test_a_loop_over_requests_may_stop_at_the_first_reply():
    async def run(self):
        calls = [self.ask(one, Get()) for one in self.contacts]
        for call in calls:
            if key := (await call).key:
                return key
        return None

    assert result_of(run, dead=[3]) == (BIG_KEY, 0.2)


async def asks_two(self):
    to_dead = self.ask(self.contacts[0], Get())
    to_other = self.ask(self.contacts[1], Get(), timeout_s=3)
    try:
        return [await to_dead, await to_other]
    except RequestTimeout:
        return None


@pytest.mark.parametrize("dead", [[1], [1, 2]])
def test_a_timeout_may_skip_an_await_whenever_garbage_is_collected(dead):
    async def run(self):
        replies = await asks_two(self)
        await self.sleep(1)
        gc.collect()
        await self.sleep(1)
        return replies

    assert result_of(run, dead) == (None, 4)


def test_a_request_may_time_out_after_its_caller_has_failed():
    async def gives_up(self):
        request = self.ask(self.contacts[0], Get())
        if self.contacts:
            raise LocalProtocolError("no quorum")
        await request

    with started(with_method(gives_up)) as cluster:
        cluster.kill(1)
        with pytest.raises(LocalProtocolError, match="no quorum"):
            cluster[0].run()
        cluster.advance(5)

        assert cluster.trace.of(Crashed) == []


def test_any_exception_reaches_the_task_that_awaits_the_failed_one():
    class Parser(Base):
        async def _parse(self, delay_s):
            if delay_s:
                await self.sleep(delay_s)
            raise ValueError("bad")

        async def run(self, delay_s):
            try:
                await self._parse(delay_s)
            except ValueError as error:
                return str(error)

    with started(Parser) as cluster:
        assert [cluster[0].run(0), cluster[0].run(1)] == ["bad", "bad"]


def test_an_error_before_the_first_await_refuses_the_call():
    async def run(self):
        raise LocalProtocolError("not now")

    with started(with_method(run)) as cluster:
        with pytest.raises(LocalProtocolError, match="not now"):
            cluster[0].run()
        assert cluster[0].state == "alive"


def test_a_task_that_wakes_others_runs_on_until_its_next_await():
    async def run(self):
        order, gates = [], [Operation("gate") for _ in range(3000)]

        async def wait(number):
            await gates[number]
            order.append(number)
            gates[(number + 1) % len(gates)].finish(None)

        waiters = self.gather(wait(number) for number in range(len(gates)))
        gates[0].finish(None)
        order.append("waker")
        await waiters
        return order

    assert result_of(run) == (["waker", *range(3000)], 0)


def test_tasks_wait_during_a_pause_and_end_with_their_node_without_effect():
    with started() as cluster:
        cluster[0].tick()
        cluster.advance(2.5)
        cluster.pause(0)
        cluster.advance(10)
        assert len(cluster.trace.of(Ticked)) == 2

        cluster.resume(0)
        cluster.advance(0.5)
        cluster.kill(0)
        cluster.restart(0)
        cluster.advance(10)
        assert len(cluster.trace.of(Ticked)) == 3
        assert "Note" not in cluster[1].counters.received


def test_the_end_of_the_run_adds_nothing_to_its_trace():
    with started() as cluster:
        cluster[0].tick()

    assert cluster.trace.of(Ticked) == []


def test_a_bug_crashes_the_node_and_the_traceback_has_each_of_its_lines():
    async def inner(self):
        await self.sleep(1)
        return {}["missing"]

    async def run(self):
        await inner(self)

    crash = crash_of(run)

    assert 'return {}["missing"]' in crash.where
    assert "await inner(self)" in crash.traceback
    assert "core/tasks.py" not in crash.traceback


def from_a_timer(self):
    self.ctx.after(1, lambda: self._forward(Get(via=self.contacts[1])))


async def from_a_task(self):
    self.spawn(self._forward(Get(via=self.contacts[1])))


async def from_a_helper(self):
    def begin():
        self._forward(Get(via=self.contacts[1]))

    begin()
    await self.sleep(60)


@pytest.mark.parametrize(
    "method",
    [from_a_timer, from_a_task, from_a_helper],
)
def test_a_timeout_that_nothing_waits_for_crashes_the_node(method):
    assert crash_of(method).error.startswith("RequestTimeout")


def test_an_invalid_reply_is_counted_and_the_node_goes_on():
    async def distrust(self):
        await self.ask(self.contacts[0], Get())
        raise RemoteProtocolError("wrong value")

    with started(with_method(lambda self: self.spawn(distrust(self)) and None)) as net:
        net[0].run()
        net.advance(1)

        assert net[0].counters.rejected == {"wrong value": 1}
        assert net[0].get(3) == 3


async def drops_a_call(self):
    self.get(Id(1))


async def branches_on_a_call(self):
    if self.get(Id(1)):
        await self.sleep(1)


async def drops_an_outer_call(self):
    self.gather([self.sleep(1)])


async def returns_a_call(self):
    return self.get(Id(1))


async def only_compares_a_call(self):
    key = self.get(Id(1))
    if key is None:
        await self.sleep(1)


async def loops_without_waiting(self):
    while True:
        self.sleep(1)


async def forgets_in_an_endless_loop(self):
    while True:
        await self.sleep(1)
        self.get(Id(1))


@pytest.mark.parametrize(
    "method",
    [
        drops_a_call,
        branches_on_a_call,
        drops_an_outer_call,
        returns_a_call,
        only_compares_a_call,
        loops_without_waiting,
        forgets_in_an_endless_loop,
    ],
)
def test_a_forgotten_await_is_named_with_its_line(method):
    error = crash_of(method).error

    assert f"{method.__name__} never awaits its call of" in error
    assert "self.get(Id(1))" in error or "self.sleep(1)" in error
    assert "Put await before the call" in error


async def reads_a_field(self):
    return self.ask(self.contacts[0], Get()).key


async def iterates(self):
    return list(self.gather([]))


def reads_a_field_without_async(self):
    return self.ask(self.contacts[0], Get()).key


async def sleeps_with_asyncio(self):
    await asyncio.sleep(1)


async def yields_to_asyncio(self):
    await asyncio.sleep(0)


def sleeps_without_async(self):
    self.sleep(1)


async def asks_with_a_plain_message(self):
    await self.ask(self.contacts[0], Note())


async def races_one_call(self):
    await self.first(self.sleep(1))


async def spawns_a_method(self):
    self.spawn(self._tick_forever)


def branches_without_async(self):
    return "yes" if self.get(Id(1)) else "no"


def reads_the_result_without_async(self):
    return self.get(Id(1)).result


async def contends_for_an_asyncio_lock(self):
    lock = asyncio.Lock()
    await lock.acquire()
    await lock.acquire()


def starts_an_asyncio_task_without_async(self):
    self.task = asyncio.create_task(self._tick_forever())


@pytest.mark.parametrize(
    ("method", "remedy"),
    [
        (reads_a_field, "put await before the call"),
        (iterates, "put await before the call"),
        (reads_a_field_without_async, "put await before the call"),
        (sleeps_with_asyncio, "await self.sleep(seconds)"),
        (yields_to_asyncio, "await self.sleep(seconds)"),
        (sleeps_without_async, "only an async def method"),
        (asks_with_a_plain_message, "derives from Request"),
        (races_one_call, "takes a list"),
        (spawns_a_method, "with parentheses"),
        (branches_without_async, "Put await before the call"),
        (reads_the_result_without_async, "put await before the call"),
        (contends_for_an_asyncio_lock, "p2pkit.core.Lock"),
        (starts_an_asyncio_task_without_async, "self.spawn(...)"),
    ],
)
def test_a_mistake_says_what_to_write_and_where(method, remedy):
    crash = crash_of(method)

    assert remedy in crash.error
    assert method.__name__ in crash.where


def test_a_spawned_task_is_true():
    def run(self):
        return bool(self.spawn(self._tick_forever()))

    assert result_of(run)[0] is True


def test_calls_inside_a_result_are_named_as_forgotten_awaits():
    async def run(self):
        return [self.get(Id(1)), self.get(Id(2))]

    with pytest.raises(ClusterError, match="get is not its result: put await"):
        result_of(run)


async def limits_with_asyncio(self):
    async with asyncio.timeout(0.01):
        await self.sleep(1)


async def starts_an_asyncio_task(self):
    with closing(asyncio.sleep(0)) as coroutine:
        await self.sleep(1)
        self.task = asyncio.create_task(coroutine)


@pytest.mark.parametrize("method", [limits_with_asyncio, starts_an_asyncio_task])
def test_asyncio_is_refused_under_a_running_loop_as_in_jupyter(method):
    async def cell():
        loop = asyncio.get_running_loop()
        assert "does not run on asyncio" in crash_of(method).error
        assert asyncio.get_running_loop() is loop

    asyncio.run(cell())


@pytest.mark.parametrize("hook", ["receive", "inspect", "stop"])
def test_an_async_hook_is_refused(hook):
    async def method(self, *args):
        pass

    with pytest.raises(ClusterError, match=f"Lazy.{hook} would never run"):
        started(type("Lazy", (Base,), {hook: method}))


def test_async_methods_of_a_mixin_run_too():
    class Mixin:
        async def twice(self):
            return [await self.get(Id(1)), await self.get(Id(2))]

    with started(type("Mixed", (Mixin, Base), {})) as cluster:
        assert cluster[0].twice() == [1, 2]


def test_a_node_joins_through_the_async_bootstrap_of_a_mixin():
    class Mixin:
        async def bootstrap(self, contacts):
            await self.sleep(1)
            super().bootstrap(contacts)

    with started(type("Mixed", (Mixin, Base), {})) as cluster:
        assert cluster[0].get(3) == 3


def test_the_helpers_are_no_methods_of_a_node_unless_its_class_defines_them():
    own = type("Own", (Base,), {"ask": lambda self: 1})

    assert {"ask", "first", "gather", "sleep", "spawn"}.isdisjoint(public_methods(Base))
    assert "ask" in public_methods(own)


def test_the_helpers_do_not_hide_the_methods_of_a_later_base_class():
    class Oracle:
        def ask(self, question):
            return f"{question} Yes."

    with started(type("Mixed", (Base, Oracle), {})) as cluster:
        assert cluster[0].ask("Up?") == "Up? Yes."


def test_an_annotation_may_name_a_class_that_is_defined_later():
    class Early(Base):
        async def find(self, key: Id) -> Later | None:
            return None

    class Later:
        pass

    with started(Early) as cluster:
        cluster[0].find(BIG_KEY)

        assert cluster.trace.of(Finished)[-1].event.target == BIG_KEY


@pytest.mark.slow
def test_a_bootstrap_that_forgets_the_contacts_is_told_to_keep_them():
    class Forgetful(Base):
        async def bootstrap(self, contacts):
            await self.gather(self.ask(one, Get()) for one in contacts)

    cluster = Cluster(Forgetful, 3, carrier="virtual")
    with cluster, pytest.raises(ClusterError, match=r"super\(\).bootstrap\(contacts"):
        cluster.wait_ready()


def test_the_same_seed_gives_the_same_trace():
    def digest():
        with started() as cluster:
            cluster.link(loss=0.3)
            cluster[1].tick()
            cluster.call_many([(0, "get", (n,)) for n in range(20)], return_errors=True)
            return cluster.trace.digest()

    assert digest() == digest()


@pytest.mark.sockets
@pytest.mark.slow
def test_a_local_class_runs_on_sockets_and_names_asyncio_there():
    class Local(Base):
        async def ask_all(self):
            await self.sleep(0.01)
            calls = (self.ask(one, Get(), timeout_s=30) for one in self.contacts)
            return [reply.holder for reply in await self.gather(calls)]

        async def wrong(self):
            await asyncio.sleep(1)

    with Cluster(Local, 4, processes=2, progress="none") as cluster:
        others = [node.address for node in cluster.wait_ready()][1:]
        assert cluster[0].ask_all() == others

        with pytest.raises(ClusterError, match=r"self\.sleep.*await asyncio\.sleep"):
            cluster[1].wrong()
