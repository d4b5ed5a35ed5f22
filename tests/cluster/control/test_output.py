"""A call shows what the nodes have printed and warned of, however it ends."""

# ruff: noqa: T201

import warnings
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import suppress
from typing import Annotated

import pytest
from msgspec import Meta

from p2pkit import Cluster
from p2pkit.cluster.control import hosts
from p2pkit.core import (
    ClusterError,
    CrashWarning,
    MsgpackCodec,
    Protocol,
    Reply,
    Request,
    RequestTimeout,
)

pytestmark = pytest.mark.sockets


class Store(Request, frozen=True):
    value: Annotated[str, Meta(max_length=8)]


class Stored(Reply, frozen=True):
    pass


class Mute(Protocol):
    codec = MsgpackCodec(Store, Stored)

    async def store(self, value):
        print("storing", value)
        await self.ask(self.contacts[0], Store(value), 0.1)

    def receive(self, sender, request):
        assert request.value != "poison"
        if request.value != "answer":
            return None
        print("received", end="")
        return Stored()

    async def fail_after_reply(self):
        await self.ask(self.contacts[0], Store("answer"), 30)
        raise ClusterError("refused")


@pytest.mark.slow
def test_every_way_out_of_a_call_shows_the_output(capsys):
    with Cluster(Mute, 2, 1) as cluster:

        def interrupt_a_wait():
            call = cluster.begin(0, "store", "x")

            def condition(_):
                if call.done():
                    raise KeyboardInterrupt
                return False

            with suppress(KeyboardInterrupt):
                cluster.wait_until(condition)

        for use in (
            lambda: cluster[0].store("x"),
            lambda: cluster.call_many([(0, "store", ("x",))]),
            lambda: cluster.call_many([(0, "store", ("x",))], return_errors=True),
            lambda: cluster.begin(0, "store", "x").result(),
            interrupt_a_wait,
        ):
            with suppress(RequestTimeout):
                use()
            assert capsys.readouterr().out == "storing x\n"
        with pytest.warns(match="Store.value"), pytest.raises(RequestTimeout):
            cluster[0].store("far too long")


@pytest.mark.slow
def test_a_warning_that_is_an_error_waits_for_the_next_call(capsys):
    with Cluster(Mute, 2, 1) as cluster, warnings.catch_warnings():
        warnings.simplefilter("error")
        with pytest.raises(RequestTimeout):
            cluster[0].store("far too long")

        assert capsys.readouterr().out == "storing far too long\n"
        with pytest.raises(UserWarning, match=r"Store\.value"):
            cluster.advance(0)


def test_a_failed_call_warns_of_a_crash_and_leaves_a_failed_step_to_the_next():
    with Cluster(Mute, 2, carrier="virtual") as cluster:
        cluster.run.failed_step = ValueError("no such step")

        with pytest.warns(CrashWarning), pytest.raises(RequestTimeout):
            cluster[0].store("poison")
        with pytest.raises(ClusterError, match="no such step"):
            cluster.advance(0)


@pytest.mark.slow
def test_a_quick_failure_shows_the_output_of_another_process(capsys, monkeypatch):
    monkeypatch.setattr(hosts, "FLUSH_TIMEOUT_S", 30)
    with Cluster(Mute, 2, 2) as cluster:
        verb = "fail_after_reply"
        for use in (
            lambda: cluster.call(0, verb),
            lambda: cluster.call_many([(0, verb, ())]),
            lambda: cluster.call_many([(0, verb, ())], return_errors=True),
            lambda: cluster.begin(0, verb).result(),
            lambda: cluster.begin(0, verb).exception(),
        ):
            with suppress(ClusterError):
                use()
            assert capsys.readouterr().out == "received"


@pytest.fixture
def fetches(monkeypatch):
    """A list that grows whenever a cluster waits for the output of its hosts."""
    fetches = []
    flush_output = hosts.Hosts.flush_output

    def count_and_flush(self):
        fetches.append(self)
        flush_output(self)

    monkeypatch.setattr(hosts.Hosts, "flush_output", count_and_flush)
    return fetches


@pytest.mark.slow
def test_one_fetch_serves_all_futures_that_have_failed(capsys, fetches):
    with Cluster(Mute, 2, 2) as cluster:
        for rounds in 1, 2:
            calls = [cluster.begin(0, "store", "x") for _ in range(5)]
            wait(calls)
            with ThreadPoolExecutor() as pool:  # another thread shows no output
                pool.submit(calls[0].exception).result()

            for call in calls:
                with pytest.raises(RequestTimeout):
                    call.result()
                assert isinstance(call.exception(), RequestTimeout)

            assert len(fetches) == rounds
            assert capsys.readouterr().out == "storing x\n" * 5


@pytest.mark.slow
def test_a_call_that_reaches_no_node_waits_for_no_host(capsys, fetches):
    with Cluster(Mute, 3, 2) as cluster:
        cluster.kill(2)
        for use in (
            lambda: cluster[2].store("x"),
            lambda: cluster[0].store(),
            lambda: cluster.call(0, "stroe"),
            lambda: cluster.call_many([(2, "store", ("x",))]),
        ):
            wait([cluster.begin(0, "store", "earlier")])

            with pytest.raises((ClusterError, TypeError)):
                use()

            assert capsys.readouterr().out == "storing earlier\n"
        [error] = cluster.call_many([(2, "store", ("x",))], return_errors=True)
        assert "n02 is dead" in str(error)
        assert not fetches


class SlowCarrier:
    """A carrier whose hosts reply only when the test lets them."""

    def begin(self, host, command):
        return Future()

    def wait(self, replies, timeout_s):
        self.awaited = list(replies)


def test_failing_calls_wait_only_once_for_a_busy_host():
    carrier = SlowCarrier()
    both = hosts.Hosts(carrier, [], None, None)
    both.responsive = lambda: [0, 1]
    both.flush_output()
    idle, _busy = carrier.awaited
    idle.set_result(None)

    both.flush_output()

    assert len(carrier.awaited) == 1
