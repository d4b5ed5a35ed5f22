"""An error in an ``async`` method is reported as itself, to the one who asked."""

import asyncio
import logging
import os
import subprocess
import sys
import traceback
from contextlib import suppress

import pytest

from p2pkit import Cluster
from p2pkit.core import (
    ClusterError,
    Crashed,
    CrashWarning,
    Dropped,
    Id,
    LocalProtocolError,
    MsgpackCodec,
    Operation,
    P2PError,
    Request,
    RequestTimeout,
)
from tests.core.async_nodes import (
    BIG_KEY,
    Base,
    Get,
    Value,
    crash_of,
    result_of,
    started,
    with_method,
)


def notices_of(cluster):
    return [f"{x.event.what}; {x.event.remedy}" for x in cluster.trace.of(Dropped)]


def test_a_typo_in_an_awaited_method_is_named_without_advice():
    class Typo(Base):
        async def _fetch(self):
            reply = await self.ask(self.contacts[0], Get())
            return reply.kye

        async def run(self):
            return await self._fetch()

    with started(Typo) as cluster, pytest.raises(ClusterError) as raised:
        cluster[0].run()

    assert "no attribute 'kye', in _fetch" in str(raised.value)
    assert "await" not in str(raised.value)
    shown = "".join(traceback.format_exception(raised.value))
    assert "return await self._fetch()" in shown
    assert shown.count("  File ") <= 5


def test_the_traceback_of_a_timeout_has_the_lines_that_waited():
    with started() as cluster:
        cluster.kill(1)
        with pytest.raises(RequestTimeout) as raised:
            cluster[0].get(1)

    frames = traceback.extract_tb(raised.value.__traceback__)
    assert frames[-1].line == "reply = await self.ask(self.contacts[0], Get(key))"
    assert len(frames) <= 3


async def asks_a_backup(self):
    primary = self.ask(self.contacts[0], Get())
    backup = self.ask(self.contacts[1], Get())
    try:
        return (await primary).key
    except RequestTimeout:
        return (await backup).key


async def calls_a_backup(self):
    backup = self._forward(Get(via=self.contacts[1])) if self.contacts else None
    reply = await self.ask(self.ctx.me, Get())
    if not reply and backup:
        reply = await backup
    return reply.key


async def never_reads_the_backup(self):
    primary = self.ask(self.contacts[0], Get())
    _backup = self.ask(self.contacts[1], Get())
    return (await primary).key


async def spawns_a_request(self):
    self.spawn(self.ask(self.contacts[1], Get()))
    return BIG_KEY


async def extends_a_list(self):
    calls = []
    calls.extend(map(self._forward, [Get(via=one) for one in self.contacts]))
    return (await calls[0]).key


@pytest.mark.parametrize("dead", [[], [2]])
@pytest.mark.parametrize(
    "method",
    [
        asks_a_backup,
        calls_a_backup,
        never_reads_the_backup,
        spawns_a_request,
        extends_a_list,
    ],
)
def test_a_call_may_stay_unused(method, dead):
    with started(with_method(method)) as cluster:
        cluster.kill(dead)
        assert cluster[0].run() == BIG_KEY
        cluster.advance(30)

        assert cluster.trace.of(Crashed, Dropped) == []


async def keeps_a_call(self):
    self._kept = self._forward(Get(via=self.contacts[1]))


async def keeps_a_spawned_call(self):
    self._kept = self.spawn(self._forward(Get(via=self.contacts[1])))


def keeps_a_call_without_async(self):
    self._kept = self.spawn(self._forward(Get(via=self.contacts[1])))


async def keeps_a_call_in_a_list(self):
    self._kept = [self._forward(Get(via=self.contacts[1]))]


def keeps_a_call_in_a_dictionary(self):
    self._kept = {}
    self._kept["job"] = self._forward(Get(via=self.contacts[1]))


def keeps_a_spawned_call_in_a_dictionary(self):
    self._kept = {"job": self.spawn(self._forward(Get(via=self.contacts[1])))}


@pytest.mark.parametrize(
    "method",
    [
        keeps_a_call,
        keeps_a_spawned_call,
        keeps_a_call_without_async,
        keeps_a_call_in_a_list,
        keeps_a_call_in_a_dictionary,
        keeps_a_spawned_call_in_a_dictionary,
    ],
)
def test_the_unread_timeout_of_a_kept_method_is_reported_without_a_crash(method):
    with started(with_method(method)) as cluster:
        cluster.kill(2)
        cluster[0].run()
        cluster.advance(3)

        [notice] = notices_of(cluster)
        assert "call of _forward, which failed with RequestTimeout" in notice
        assert "return await self.ask(request.via" in notice
        assert cluster[0].state == "alive"


class Unlisted(Request, frozen=True):
    pass


async def asks_unlisted(self):
    await self.ask(self.contacts[0], Unlisted())


async def spawns_in_a_list(self):
    [self.spawn(asks_unlisted(self)) for _ in self.contacts]


async def races_without_reading(self):
    await self.first([asks_unlisted(self)])


@pytest.mark.parametrize("method", [spawns_in_a_list, races_without_reading])
def test_an_unread_mistake_of_the_caller_is_reported(method):
    with started(with_method(method)) as cluster:
        cluster[0].run()
        cluster.advance(15)

        [notice] = notices_of(cluster)
        assert "LocalProtocolError" in notice
        assert "Unlisted()" in notice


def test_a_method_may_return_a_call_that_it_has_spawned():
    async def begin(self):
        return self.spawn(self.get(Id(4)))

    async def run(self):
        return await (await self.spawn(begin(self)))

    assert result_of(run) == (4, 0.2)


def test_a_reply_that_is_not_returned_is_named(caplog):
    class Forgetful(Base):
        def receive(self, sender, request):
            Value(request.key, sender)
            self.ctx.send(sender, Value(request.key, sender))

    with started(Forgetful) as cluster:
        with pytest.raises(RequestTimeout):
            cluster[0].get(1)

        assert "Value that a peer passed to ctx.send" in notices_of(cluster)[0]
    line = Forgetful.receive.__code__.co_firstlineno + 1
    assert f"creates Value(...) in line {line}, but does not return it" in caplog.text
    assert caplog.text.count("does not return it") == 1


@pytest.mark.parametrize("hook", ["__init__", "bootstrap"])
def test_the_traceback_of_a_failed_start_is_short(hook):
    def method(self, *args):
        raise KeyError(hook)

    cluster = Cluster(type("Broken", (Base,), {hook: method}), 2, carrier="virtual")
    with pytest.raises(ClusterError) as raised, cluster:
        cluster.wait_ready()

    shown = "".join(traceback.format_exception(raised.value))
    assert "raise KeyError(hook)" in shown
    assert shown.count("  File ") <= 4


async def buggy(self, delay_s=1):
    await self.sleep(delay_s)
    return {}["missing"]


async def leaves_a_bug_unread(self):
    await self.first([buggy(self), self.sleep(2)])


async def outruns_a_bug(self):
    await self.first([buggy(self), self.sleep(0.5)])


async def has_its_quorum_before_a_bug(self):
    await self.quorum([buggy(self), self.sleep(0.5)], 1)


async def gathers_a_bug_and_a_timeout(self):
    with suppress(P2PError):
        await self.gather([self.ask(self.contacts[1], Get(), 0.5), buggy(self)])


async def never_ends_after_a_bug(self):
    await self.first([buggy(self, 0)])
    await self.sleep(10_000)


@pytest.mark.parametrize(
    "method",
    [
        leaves_a_bug_unread,
        outruns_a_bug,
        has_its_quorum_before_a_bug,
        gathers_a_bug_and_a_timeout,
        never_ends_after_a_bug,
    ],
)
def test_a_bug_is_never_swallowed(method):
    assert 'return {}["missing"]' in crash_of(method).where


def test_a_forwarder_survives_the_timeout_of_its_own_request():
    async def run(self):
        await self.ask(self.contacts[0], Get(via=self.contacts[1]))

    with started(with_method(run)) as cluster:
        cluster.kill(2)
        with pytest.raises(RequestTimeout):
            cluster[0].run()
        cluster.advance(30)

        assert cluster.trace.of(Crashed, Dropped) == []


def refuses(self, sender, request):
    raise LocalProtocolError("not now")


def answers_at_length(self, sender, request):
    return Value(request.key, ("x" * 2000, 1))


@pytest.mark.parametrize("receive", [refuses, answers_at_length])
def test_a_refusal_ends_the_request_and_is_reported(receive):
    with started(type("Refusing", (Base,), {"receive": receive})) as cluster:
        with pytest.raises(RequestTimeout):
            cluster[0].get(1)

        [notice] = notices_of(cluster)
        assert "its answer to Get, which failed with LocalProtocolError" in notice
        assert cluster[1].state == "alive"


def test_a_reply_that_the_codec_lacks_is_a_bug():
    with started(type("Partial", (Base,), {"codec": MsgpackCodec(Get)})) as cluster:
        cluster.begin(0, "get", 1)
        with pytest.warns(CrashWarning, match="Value is not one of this protocol's"):
            cluster.advance(1)


def test_a_request_to_oneself_has_the_limits_and_errors_of_any_other():
    async def run(self):
        await self.ask(self.ctx.me, Get(via=("x" * 2000, 1)))

    with started(with_method(run)) as cluster:
        with pytest.raises(LocalProtocolError, match="longer than the 1200"):
            cluster[0].run()

        assert cluster[0].inspect() == {}  # the handler has not run


def test_a_direct_call_of_receive_returns_its_answer():
    async def run(self):
        own = self.receive(self.ctx.me.address, Get())
        later = await self.receive(self.ctx.me.address, Get(via=self.contacts[0]))
        return own.key, later.holder == self.contacts[0]

    assert result_of(run) == ((BIG_KEY, True), 0.2)


def cluster_with_cell(source):
    cell = {}
    exec(source, cell)
    return Cluster(with_method(cell["run"]), 2, carrier="virtual")


@pytest.mark.parametrize(
    "source",
    [
        "import time as clock\nasync def run(self):\n    clock.sleep(1)",
        "from time import sleep\nasync def run(self):\n    sleep(1)",
        "async def run(self):\n    import time\n    time.sleep(1)",
    ],
)
def test_time_sleep_in_an_async_method_gets_a_warning_with_its_line(source):
    with pytest.warns(UserWarning, match=r"in line 3.*await self\.sleep"):
        cluster_with_cell(source)


def test_time_sleep_in_a_plain_method_is_logged(caplog):
    with caplog.at_level(logging.WARNING, "p2pkit"):
        cluster_with_cell("import time\ndef run(self):\n    time.sleep(1)")

    assert "await self.sleep(seconds)" in caplog.text


@pytest.mark.sockets
@pytest.mark.slow
def test_a_program_may_hand_its_coroutines_to_asyncio_on_sockets():
    class Threaded(Base):
        def run(self):
            operation = Operation("run")
            self._in_background(self._work(operation))
            return operation

        def _in_background(self, coroutine):
            self._task = asyncio.get_running_loop().create_task(coroutine)

        async def _double(self, number):
            return await asyncio.to_thread(lambda: 2 * number)

        async def _work(self, operation):
            async with asyncio.timeout(30):
                both = await asyncio.gather(self._double(1), self._double(2))
                operation.finish([*both, await self._double(3)])

        def mix(self):
            self._in_background(self.get(Id(1)))
            return Operation("mix")

    with Cluster(Threaded, 2, processes=1, progress="none") as cluster:
        assert cluster.wait_ready()[0].run() == [2, 4, 6]
        assert cluster[0].get(5) == 5

        with pytest.raises(ClusterError, match="does not run on asyncio"):
            cluster[0].mix()


RELOADED = """
from p2pkit.core import Message, MsgpackCodec, Protocol

class Node(Protocol):
    codec = MsgpackCodec(Message)

    def receive(self, sender, message):
        pass

    async def _version(self):
        return {version}

    def version(self):
        return self._version().result
{more}
"""

NOTEBOOK = """
import os, pathlib, sys
from IPython.core.interactiveshell import InteractiveShell

shell = InteractiveShell.instance()
shell.run_cell("from p2pkit import Cluster")
shell.run_cell("%load_ext autoreload\\n%autoreload 2")
file = pathlib.Path("mine.py")
for number, source in enumerate(sys.argv[1:], 1):
    file.write_text(source)
    os.utime(file, (2e9 + 10 * number,) * 2)
    if number == 1:
        shell.run_cell("from mine import Node; kinds = [Node]")
    shell.run_cell("print(Cluster(kinds[0], 1, carrier='virtual')[0].version())")
"""


@pytest.mark.slow
def test_autoreload_updates_an_async_method(tmp_path):
    edits = enumerate(["", "", "RETRIES = 3", "RETRIES = 3"])
    sources = [RELOADED.format(version=number, more=more) for number, more in edits]
    command = [sys.executable, "-B", "-c", NOTEBOOK, *sources]
    env = os.environ | {"IPYTHONDIR": str(tmp_path)}

    printed = subprocess.check_output(command, cwd=tmp_path, env=env, text=True)

    assert printed.split() == ["0", "1", "2", "3"]
