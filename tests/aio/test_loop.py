"""The virtual loop versus asyncio's: patched stdlib, errors, unsimulated calls."""

import _thread
import asyncio
import dataclasses
import gc
import inspect
import logging
import os
import pickle
import queue
import random
import secrets
import select
import selectors
import signal
import socket
import subprocess
import sys
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, date, datetime
from functools import partial
from random import choice, shuffle
from time import monotonic
from typing import Any

import pytest

from p2pkit.aio import AsyncioNode, BackgroundError
from p2pkit.core import (
    ClusterError,
    Crashed,
    CrashWarning,
    LocalProtocolError,
    Message,
    MsgpackCodec,
    P2PError,
    Protocol,
)
from p2pkit.core.context import public_methods
from p2pkit.harness import Trial
from p2pkit.harness.reports import evidence
from p2pkit.pickling.packing import pack, unpack
from tests.aio.asyncio_nodes import Script, run, timeouts, virtual

blocking_sleep = getattr(time, "sleep")  # noqa: B009  # no test waits: this one must be refused


def test_a_cluster_runs_inside_a_task_of_another_loop_as_in_jupyter() -> None:
    async def cell() -> None:
        before = asyncio.get_running_loop(), asyncio.current_task()
        assert run(timeouts) == [TimeoutError, TimeoutError]
        assert (asyncio.get_running_loop(), asyncio.current_task()) == before

    asyncio.run(cell())


@dataclasses.dataclass
class Stamped:
    at_s: float = dataclasses.field(default_factory=time.time)
    clock = time.perf_counter


def test_every_clock_follows_virtual_time() -> None:
    def read(default: Any = time.monotonic) -> list[float]:
        return [
            monotonic(),
            default(),
            Stamped().at_s,
            Stamped().clock(),
            time.time_ns() / 1e9,
            datetime.now(UTC).timestamp(),
            time.mktime(time.localtime()),
            asyncio.get_running_loop().time(),
        ]

    async def program(_: Any) -> Any:
        before = read()
        await asyncio.sleep(30)
        await asyncio.to_thread(blocking_sleep, 10)
        passed = [b - a for a, b in zip(before, read(), strict=True)]
        return passed, datetime.now(UTC).date(), date.today().year, time.strftime("%Y")

    passed, day, year, text = run(program)

    assert passed == pytest.approx([40] * 8)
    assert day == date(2025, 1, 1)
    assert year == int(text) in (2024, 2025)  # in the machine's time zone


STORED_CLOCKS = """
import dataclasses, functools, random, time
from datetime import UTC, datetime
from tests.aio.asyncio_nodes import run

@dataclasses.dataclass
class Note:
    at: datetime = dataclasses.field(default_factory=datetime.now)
    zoned: datetime = dataclasses.field(
        default_factory=functools.partial(datetime.now, UTC))
    delay: float = dataclasses.field(
        default_factory=functools.partial(random.uniform, 0, 1))

class Settings:
    def __init__(self):
        self.clock = time.time

settings = Settings()
first, second = (run(lambda _: (Note(), settings.clock())) for _ in range(2))
assert first == second, (first, second)
assert Note().at.year > 2025
"""


@pytest.mark.slow
def test_clocks_that_were_stored_before_the_first_node_are_simulated() -> None:
    subprocess.run([sys.executable, "-c", STORED_CLOCKS], check=True)


RESTORED = """
import asyncio, datetime, random, socket, sys, threading, time
from pathlib import Path
from tests.aio.asyncio_nodes import Script, run, virtual

def snapshot():
    owners = (
        time, random, socket, socket.socket, datetime.datetime, datetime.date,
        threading.Thread, random.Random, asyncio, asyncio.tasks, asyncio.Queue,
    )
    theirs = {"clock", "tzname", "_sha512"}  # which the two libraries and `random` set
    return [{k: id(vars(one)[k]) for k in vars(one).keys() - theirs} for one in owners]

async def nap(_):
    import lazy
    before = time.time(), lazy.monotonic(), datetime.datetime.now().timestamp()
    await asyncio.sleep(20)
    after = time.time(), lazy.monotonic(), datetime.datetime.now().timestamp()
    return [round(b - a) for a, b in zip(before, after)]

class Broken(Script):
    def __init__(self, ctx, config=None):
        raise KeyError

Path(sys.argv[1], "lazy.py").write_text("from time import monotonic")
sys.path.append(sys.argv[1])
before = snapshot()
with virtual(1) as outer:
    assert run(nap) == outer[0].run(nap) == [20] * 3
try:
    virtual(1, Broken).start()
except Exception:
    assert snapshot() == before
assert sys.modules["lazy"].monotonic is time.monotonic

import freezegun, time_machine
for travel in (freezegun.freeze_time, lambda at: time_machine.travel(at, tick=False)):
    with travel(datetime.datetime(2001, 9, 9, 1, 46, 40, tzinfo=datetime.UTC)):
        assert run(nap) == [20] * 3
        assert time.time() == 10**9
    assert run(nap) == [20] * 3
    assert snapshot() == before
"""


@pytest.mark.slow
def test_the_last_node_restores_every_patch_for_other_clock_libraries(
    tmp_path: Any,
) -> None:
    pytest.importorskip("freezegun")
    pytest.importorskip("time_machine")

    subprocess.run([sys.executable, "-c", RESTORED, tmp_path], check=True)


@pytest.mark.slow
def test_a_clock_that_was_stored_between_two_clusters_is_simulated() -> None:
    clocks = {"first": time.monotonic}
    first = run(lambda _: clocks["first"]())
    clocks["second"] = time.monotonic

    assert run(lambda _: clocks["second"]()) == first


def test_a_class_that_stores_a_clock_can_still_be_sent_to_other_processes() -> None:
    run(draw)
    clocks = datetime.now, datetime.utcnow, date.today, time.time

    assert unpack(pack(clocks)) == clocks


def test_ctrl_c_during_a_garbage_collection_is_not_lost(
    request: pytest.FixtureRequest,
) -> None:
    # A shell starts its background jobs with SIGINT ignored.
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    request.addfinalizer(lambda: signal.signal(signal.SIGINT, before))
    # Hypothesis leaves a callback behind, which would swallow the interrupt itself.
    for one in [x for x in gc.callbacks if x.__module__.startswith("hypothesis")]:
        gc.callbacks.remove(one)
        request.addfinalizer(partial(gc.callbacks.append, one))

    class Cycle:
        __del__ = staticmethod(_thread.interrupt_main)

        def __init__(self) -> None:
            self.own = self

    run(draw)
    gc.collect()  # the finalizers of other tests' garbage would swallow it too

    with pytest.raises(KeyboardInterrupt):
        _ = Cycle() is None, gc.collect(), len(str(Cycle))


def test_finalizers_do_not_consume_a_nodes_random_numbers() -> None:
    class Cycle:
        def __del__(self) -> None:
            random.random()

    def program(_: Any, garbage: int) -> float:
        for _ in range(garbage):
            one: Any = Cycle()
            one.own = one
        gc.collect()
        return random.random()

    assert run(partial(program, garbage=5000)) == run(partial(program, garbage=0))
    assert gc.isenabled()


def draw(_: Any) -> list[Any]:
    items = list(range(20))
    shuffle(items)
    return [
        random.random(),
        choice(range(2**60)),
        items,
        os.urandom(8),
        uuid.uuid4(),
        uuid.uuid1(),
        secrets.token_hex(),
        random.Random().random(),
        random.SystemRandom().random(),
    ]


def test_seed_determines_all_randomness() -> None:
    first = run(draw)

    assert run(draw) == first
    assert all(a != b for a, b in zip(first, run(draw, seed=2), strict=True))


def test_random_numbers_differ_across_nodes_and_restarts() -> None:
    with virtual() as cluster:
        drawn = [cluster[0].run(draw), cluster[1].run(draw)]
        cluster.restart(0)
        drawn.append(cluster[0].run(draw))

    assert all(len(set(map(str, some))) == 3 for some in zip(*drawn, strict=True))


def test_code_outside_a_node_keeps_the_real_clock_and_randomness() -> None:
    state = random.getstate()
    run(draw)

    assert random.getstate() == state
    assert datetime.now().year == time.localtime().tm_year > 2025
    assert os.urandom(16) != os.urandom(16)
    assert pickle.loads(pickle.dumps(time.time)) is time.time
    with socket.socket() as real:
        assert os.fstat(real.fileno())


def test_a_set_of_tasks_has_the_same_order_in_every_run() -> None:
    async def program(_: Any) -> Any:
        tasks = [asyncio.create_task(asyncio.sleep(1, n)) for n in range(40)]
        names = [one.get_name() for one in asyncio.all_tasks()]
        done, _ = await asyncio.wait(tasks)
        return [one.result() for one in done], names

    first = run(program)

    assert [run(program) for _ in range(3)] == [first] * 3


def test_as_completed_starts_coroutines_in_their_order() -> None:
    async def program(_: Any) -> list[int]:
        sleeps = [asyncio.sleep(1, number) for number in range(40)]
        return [await one for one in asyncio.as_completed(sleeps)]

    assert run(program) == list(range(40))


def test_a_set_of_protocols_or_transports_has_the_same_order_in_every_run() -> None:
    class Connection(asyncio.DatagramProtocol): ...

    async def program(node: Any) -> Any:
        create = asyncio.get_running_loop().create_datagram_endpoint
        ends = [await create(Connection, (node.host, 0)) for _ in range(20)]
        return [[x.index(one) for one in set(x)] for x in zip(*ends, strict=True)]

    assert run(program) == run(program)
    assert len({asyncio.Protocol(), asyncio.Protocol()}) == 2  # which have only slots


async def fail_soon(error: Exception) -> None:
    await asyncio.sleep(0.1)
    raise error


def unreferenced_task(_: Any) -> None:
    asyncio.create_task(fail_soon(KeyError("bug")))  # noqa: RUF006


def stored_task(node: Any) -> None:
    node.task = asyncio.create_task(fail_soon(KeyError("bug")))


def in_callback(_: Any) -> None:
    asyncio.get_running_loop().call_later(0.1, {}.pop, "bug")


def gathered(node: Any) -> None:
    node.tasks = asyncio.gather(fail_soon(KeyError("bug")), asyncio.sleep(9))


def in_executor(_: Any) -> None:
    asyncio.get_running_loop().run_in_executor(None, {}.pop, "bug")


async def in_protocol_factory(node: Any) -> None:
    await asyncio.get_running_loop().create_server(lambda: {}["bug"], port=80)
    node.task = asyncio.create_task(asyncio.open_connection(node.host, 80))


@pytest.mark.parametrize(
    ("program", "at_s"),
    [
        (unreferenced_task, 0.1), (stored_task, 1.1), (in_callback, 0.1),
        (gathered, 1.1), (in_executor, 1.0), (in_protocol_factory, 0.001),
    ],
)  # fmt: skip
def test_an_error_in_the_background_crashes_the_node(program: Any, at_s: float) -> None:
    with pytest.warns(CrashWarning, match="KeyError"), virtual(1) as cluster:  # noqa: PT031
        cluster[0].run(program)
        cluster.advance(2)

    [crash] = [one for one in cluster.trace if isinstance(one.event, Crashed)]
    assert crash.at_s == pytest.approx(at_s)


def test_a_failed_task_may_be_awaited_later() -> None:
    async def program(node: Any) -> Any:
        stored_task(node)
        await asyncio.sleep(0.5)
        [error] = await asyncio.gather(node.task, return_exceptions=True)
        await asyncio.sleep(5)
        return type(error)

    assert run(program) is KeyError


def test_expected_error_is_recorded_without_crashing_the_node() -> None:
    async def program(_: Any) -> None:
        asyncio.create_task(fail_soon(ConnectionResetError("gone")))  # noqa: RUF006
        await asyncio.wait_for(asyncio.Event().wait(), 1)

    with virtual(1) as cluster:
        with pytest.raises(P2PError, match="run raised TimeoutError"):
            cluster[0].run(program)

        [event] = [x.event for x in cluster.trace if type(x.event) is BackgroundError]
        assert event.error == "ConnectionResetError: gone"
        assert [one.outcome for one in cluster.history] == ["unknown"]
        assert cluster[0].state == "alive"


def suppressed_sleep(_: Any) -> None:
    try:  # noqa: SIM105
        blocking_sleep(1)
    except Exception:  # noqa: BLE001
        pass


def busy(_: Any) -> None:
    while monotonic() > 0:
        pass


UNSIMULATED_CALLS = [
    (lambda _: blocking_sleep(1), "time.sleep"),
    (lambda _: socket.socket(), "a blocking socket"),
    (lambda node: socket.create_connection((node.host, 1)), "a blocking socket"),
    (lambda _: socket.socketpair(socket.AF_UNIX).sort(), "a real socket"),
    (lambda _: subprocess.run([sys.executable, "-V"]), "a subprocess"),
    (lambda _: os.system("true"), "a subprocess"),
    (lambda _: threading.Thread(target=print).start(), "a thread"),
    (lambda _: queue.Queue().get(), "waiting for a thread"),
    (lambda _: select.select([], [], [], 1), "waiting in select"),
    (lambda _: selectors.DefaultSelector().close(), "a selector"),
    (lambda _: os.chdir("."), "os.chdir"),
    (lambda _: signal.raise_signal(signal.SIGWINCH), "a signal"),
    (lambda _: input(), r"input\(\)"),
    (lambda _: asyncio.get_running_loop().add_reader(0, print), "a real file"),
    (lambda _: asyncio.get_running_loop().run_forever(), "running or stopping"),
]


@pytest.mark.parametrize(("program", "what"), UNSIMULATED_CALLS)
def test_unsimulated_call_is_reported_with_its_line(
    program: Any, what: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("builtins.input", lambda: sys.audit("builtins.input", ""))
    line = program.__code__.co_firstlineno
    line = r"\d+" if "input" in what else line

    with pytest.raises(ClusterError, match=f"{what}.* at .*test_loop.py, line {line} "):
        run(program)


async def in_subprocess(_: Any) -> None:
    await asyncio.create_subprocess_exec(sys.executable, "-V")


async def in_polling_thread(_: Any) -> None:
    await asyncio.to_thread(lambda: [blocking_sleep(1) for _ in iter(int, 1)])


async def read_past_eof(node: Any) -> None:
    await asyncio.start_server(lambda _, writer: writer.close(), port=80)
    reader, node.writer = await asyncio.open_connection(node.host, 80)
    while True:
        try:
            await reader.readline()
        except Exception:  # noqa: BLE001
            continue


@pytest.mark.slow
@pytest.mark.parametrize(
    ("program", "said"),
    [
        (read_past_eof, r"reads an ended stream at .*\(await reader.readline"),
        (suppressed_sleep, r"time.sleep at .*\(blocking_sleep\(1\)\)"),
        (busy, r"a busy wait at .*\(while monotonic"),
        (in_subprocess, r"a subprocess at .*\(await asyncio.create_subprocess"),
        (in_polling_thread, "a polling thread at .*test_loop.py"),
    ],
)
def test_unsimulated_call_cannot_be_suppressed_or_hang_the_run(
    program: Any, said: str
) -> None:
    with pytest.raises(ClusterError, match=said):
        run(program)


def test_a_loop_from_outside_the_node_is_refused() -> None:
    other = asyncio.new_event_loop()

    with pytest.raises(
        ClusterError, match=r"another event loop at .*other\.call_later"
    ):
        run(lambda _: other.call_later(1, print))
    other.close()


def test_a_thread_from_outside_the_node_is_refused(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    loops: list[Any] = []
    with ThreadPoolExecutor(1) as pool:
        pool.submit(int).result()
        monkeypatch.setattr(Script, "pool", pool, raising=False)
        monkeypatch.setattr(Script, "loops", loops, raising=False)
        with pytest.raises(ClusterError, match=r"a thread at .*pool\.submit"):
            run(lambda node: node.pool.submit(int))

        with virtual(1) as cluster:
            cluster[0].run(lambda node: node.loops.append(asyncio.get_running_loop()))
            pool.submit(lambda: loops[0].call_soon_threadsafe(int)).result()
            with pytest.raises(ClusterError, match=r"a thread at .*soon_threadsafe"):
                cluster[0].logged()


def test_a_queue_that_two_nodes_share_is_refused() -> None:
    class Sharing(Script):
        jobs = asyncio.Queue[int]()

    def wait(node: Any) -> None:
        node.task = asyncio.create_task(node.jobs.get())

    with virtual(2, Sharing) as cluster:
        cluster[0].run(wait)
        with pytest.raises(ClusterError, match=r"waking another node at .*put_nowait"):
            cluster[1].run(lambda node: node.jobs.put_nowait(1))


def test_program_cannot_override_the_sigint_handler() -> None:
    before = signal.getsignal(signal.SIGINT)

    run(lambda _: signal.signal(signal.SIGINT, signal.SIG_IGN) and None)

    assert signal.getsignal(signal.SIGINT) is before


def test_a_warning_is_printed_once_per_line(capsys: pytest.CaptureFixture[str]) -> None:
    log = logging.Logger("library")  # without handlers or a parent

    run(lambda _: [log.warning("retry %d", number) for number in range(3)])

    assert capsys.readouterr().err == "[library, shown once] retry 0\n"


def test_killed_node_causes_no_warnings_at_garbage_collection() -> None:
    async def stubborn() -> None:
        while True:
            try:
                await asyncio.sleep(1)
            except BaseException:  # noqa: BLE001
                continue

    async def program(node: Any) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(stubborn())
            await asyncio.start_server(lambda *ends: node.log.append(ends), port=80)
            node.ends = await asyncio.open_connection(node.host, 80)

    with virtual(1) as cluster:
        cluster.at(0, "call", 0, "run", program)
        cluster.advance(1)
        assert cluster[0].run(lambda node: len(node.log)) == 1
        cluster.kill(0)
    del cluster
    gc.collect()  # warnings are errors


def test_node_data_folder_survives_a_restart_but_not_a_disk_wipe() -> None:
    def files(node: Any) -> list[str]:
        return [one.read_text() for one in node.folder.rglob("*.log")]

    def write(node: Any) -> Any:
        (node.folder / "raft").mkdir()
        (node.folder / "raft" / "1.log").write_text("entry")
        return node.folder

    with virtual() as cluster:
        folder = cluster[0].run(write)
        cluster.kill(0)
        cluster.restart(0)
        assert [one.run(files) for one in cluster] == [["entry"], []]
        cluster.at(0, "wipe", 0, lasts_s=0.1)
        cluster.advance(1)
        assert cluster[0].run(files) == []
    assert not folder.exists()


def test_symlinks_in_the_node_folder_survive_a_restart() -> None:
    def link(node: Any) -> None:
        (node.folder / "1").mkdir()
        (node.folder / "1" / "log").write_text("entry")
        (node.folder / "current").symlink_to(node.folder / "1")
        (node.folder / "lock").symlink_to("pid 7")

    def read(node: Any) -> list[str]:
        log, lock = node.folder / "current" / "log", node.folder / "lock"
        return [log.read_text(), str(lock.readlink())]

    with virtual() as cluster:
        cluster[0].run(link)
        cluster.restart(0)

        assert cluster[0].run(read) == ["entry", "pid 7"]


def test_a_node_that_is_starting_refuses_calls_and_keeps_its_saved_state() -> None:
    class Slow(Script):
        state = b"new"

        async def start(self, peers: Any) -> None:
            await asyncio.sleep(1)

        def save(self) -> bytes:
            return self.state + b"+"

        def restore(self, saved: bytes) -> None:
            self.state = saved

    with virtual(1, Slow) as cluster:
        cluster.at(0.0, "kill", 0, lasts_s=0.1)
        cluster.at(0.2, "call", 0, "logged")
        cluster.at(0.3, "kill", 0, lasts_s=0.1)
        cluster.advance(2)

        assert [one.outcome for one in cluster.history] == ["failed"]
        assert cluster[0].run(lambda node: node.state) == b"new+"


def test_start_that_never_returns_is_reported() -> None:
    class Endless(AsyncioNode):
        async def start(self, peers: Any) -> None:
            await asyncio.Event().wait()

    with pytest.raises(ClusterError, match=r"\(await asyncio.Event.*create_task"):
        virtual(2, Endless).start()


def test_asyncio_adapter_rejects_nat_configuration() -> None:
    with pytest.raises(ClusterError, match="Script cannot run behind NATs"):
        virtual(3, routers={"symmetric": [2]})


def test_adapter_hooks_are_not_listed_as_public_methods() -> None:
    class Named(Script):
        message_name = staticmethod(bytes.decode)

    assert {"start", "message_name", "logged"} & set(public_methods(Named)) == {
        "logged"
    }


def test_a_library_sees_which_methods_of_the_adapter_are_async() -> None:
    def program(node: Any) -> list[bool]:
        return [inspect.iscoroutinefunction(x) for x in (node.run, node.logged)]

    assert run(program) == [True, False]


@pytest.mark.parametrize("hook", ["inspect", "neighbors", "restore", "save"])
def test_a_hook_that_would_never_be_awaited_is_refused(hook: str) -> None:
    async def method(*_: Any) -> None: ...

    with pytest.raises(LocalProtocolError, match=f"Late.{hook} .* without async"):
        virtual(1, type("Late", (Script,), {hook: method})).start()


def test_protocol_reading_the_clock_is_still_reported_after_patching() -> None:
    class Clocked(Protocol):
        codec = MsgpackCodec(Message)

        def receive(self, sender: Any, message: Any) -> None: ...

        def read(self) -> float:
            return time.time()

    with virtual(1):
        cause = evidence._likely_cause(Trial(Clocked, {"read": None}, []), 1)

    assert "asks time.time" in cause


def test_an_adapter_without_start_is_refused() -> None:
    class Empty(AsyncioNode):
        pass

    with pytest.raises(LocalProtocolError, match="Empty must define async def start"):
        virtual(1, Empty).start()
