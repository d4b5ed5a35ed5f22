"""Behavior specific to real sockets: OS errors and resource leaks."""

import asyncio
import os
import selectors
import socket
import sys

import pytest

from p2pkit.core import NoSocketLeft, TransportError
from p2pkit.faults import Constant, Link
from p2pkit.net import Network
from p2pkit.net.network import Gate
from tests.contract.protocols import Speaker, Talker

LINUX = pytest.mark.skipif(sys.platform != "linux", reason="Linux alone counts these")


class LoopWithoutReaders(asyncio.SelectorEventLoop):
    """Like Windows' proactor: no `add_reader`, but `sock_recvfrom`."""

    def add_reader(self, fd, callback, *args):
        raise NotImplementedError

    def remove_reader(self, fd):
        raise NotImplementedError


async def in_time(work):
    """Await `work` with a timeout; pytest's own timeout never fires under uvloop."""
    async with asyncio.timeout(10.0):
        await work


def uv_loop():
    return pytest.importorskip("uvloop").new_event_loop()


@pytest.fixture(params=[None, uv_loop, LoopWithoutReaders], ids=["own", "uv", "bare"])
def runner(request):
    with asyncio.Runner(loop_factory=request.param) as runner:
        yield runner


def pair(network, kind):
    return (
        network.add("n00", kind, ("127.0.0.1", 0)),
        network.add("n01", kind, ("127.0.0.2", 0)),
    )


def test_datagrams_pass_on_every_loop(runner):
    async def main():
        async with Network(seed=7) as network:
            one, two = pair(network, Speaker)
            assert await network.run(one.protocol.ask(two.me.address), 5.0) == -1
            two.pause()
            one.protocol.say(two.me.address, 1)
            two.resume()
            assert await network.run_until(lambda: 1 in two.protocol.numbers(), 5.0)

    runner.run(in_time(main()))


def test_streams_pass_on_every_loop(runner):
    async def main():
        async with Network(seed=7) as network:
            one, two = pair(network, Talker)
            one.protocol.connect(two.me.address)
            assert await network.run_until(lambda: one.protocol.peers(), 5.0)
            one.protocol.say(two.me.address, 1)
            assert await network.run_until(lambda: two.protocol.heard, 5.0)
            two.kill()
            assert await network.run_until(lambda: one.protocol.closed(), 5.0)

    runner.run(in_time(main()))


@LINUX
def test_nothing_is_left_behind(runner):
    async def main():
        async with Network(seed=7) as network:
            one, two = pair(network, Talker)
            network.add("n02", Speaker, ("127.0.0.3", 0)).protocol.ring_in(60.0)
            one.protocol.connect(two.me.address)
            await network.run_until(lambda: one.protocol.peers(), 5.0)
            one.protocol.connect(("127.0.0.9", 9))
            one.protocol.close(two.me.address)
        assert asyncio.all_tasks() == {asyncio.current_task()}

    for _ in range(10):  # task order at shutdown varies
        runner.run(in_time(main()))
    before = sorted(os.listdir("/proc/self/fd"))
    runner.run(in_time(main()))

    assert sorted(os.listdir("/proc/self/fd")) == before


def test_a_restart_at_the_same_address_hears(runner):
    async def main():
        async with Network(seed=7) as network:
            one, two = pair(network, Speaker)
            for number in range(5):
                two.kill()
                two = network.add("n01", Speaker, two.me.address)
                one.protocol.say(two.me.address, number)
                assert await network.run_until(two.protocol.numbers, 5.0)

    runner.run(in_time(main()))


def test_addresses_outside_are_refused_unless_meant():
    async def main():
        async with Network(seed=7) as network:
            with pytest.raises(TransportError, match="outside this machine's loopback"):
                network.add("n00", Speaker, ("0.0.0.0", 0))
            one = network.add("n00", Speaker, ("127.0.0.1", 0))
            for to in (("localhost", one.me.address[1]), ("127.0.0.1", 0)):
                one.protocol.say(to, 1)
            assert one.counters.dropped == {"no address of ours": 2}
        async with Network(seed=7, outside=True) as network:
            network.add("n00", Speaker, ("0.0.0.0", 0))

    asyncio.run(main())


def test_messages_leave_the_loopback_only_where_that_is_meant():
    near, far = Gate(outside=False), Gate(outside=True)

    for there in (("192.0.2.1", 9), ("2001:db8::1", 9)):
        assert (near.admit(there), far.admit(there)) == (None, there)
    for name_or_none in (("example.org", 9), ("127.0.0.1", 0)):
        assert near.admit(name_or_none) is far.admit(name_or_none) is None


@LINUX
def test_what_the_kernel_refuses_is_counted():
    async def main():
        async with Network(seed=7) as network:
            one = network.add("n00", Speaker, ("127.0.0.1", 0))
            everybody = "127.255.255.255", one.me.address[1]  # needs SO_BROADCAST
            one.protocol.say(everybody, 1)
            assert one.counters.dropped == {"unreachable": 1}

    asyncio.run(main())


@LINUX
def test_datagrams_that_the_kernel_dropped_are_counted():
    async def main():
        async with Network(seed=7) as network:
            one, two = pair(network, Speaker)
            for number in range(20_000):
                one.protocol.say(two.me.address, number, b"x" * 500)
            dropped = two.counters.dropped["receive buffer full"]
            await network.run_until(
                lambda: len(two.protocol.heard) == 20_000 - dropped, 5.0
            )
            assert len(two.protocol.heard) + dropped == 20_000

    asyncio.run(main())


def test_an_address_that_is_not_ours_is_one_sentence():
    async def main():
        async with Network(seed=7, outside=True) as network:
            with pytest.raises(TransportError, match="not an address of this machine"):
                network.add("n00", Speaker, ("0.0.0.1", 7000))

    asyncio.run(main())


@LINUX
def test_a_process_without_sockets_left_says_so():
    import resource

    async def main():
        async with Network(seed=7) as network:
            soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
            resource.setrlimit(resource.RLIMIT_NOFILE, (1, hard))
            try:
                with pytest.raises(TransportError, match="no socket is left"):
                    network.add("n00", Speaker, ("127.0.0.1", 0))
            finally:
                resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))

    asyncio.run(main())


def test_a_loop_that_waits_for_few_sockets_says_so_before_it_fails(monkeypatch):
    monkeypatch.setattr("p2pkit.net.network.MOST_SELECTED", 3)
    told = []

    async def main():
        async with Network(seed=7, on_record=told.append) as network:
            one, two = pair(network, Talker)
            three = network.add("n02", Talker, ("127.0.0.3", 0))
            for other in (two, three):
                one.protocol.connect(other.me.address)
            dropped = one.counters.dropped
            assert await network.run_until(lambda: "no socket left" in dropped, 5.0)
            with pytest.raises(TransportError, match=r"waits for 3 .* more processes="):
                network.add("n03", Speaker, ("127.0.0.4", 0))

    loop = asyncio.SelectorEventLoop(selectors.SelectSelector())
    with asyncio.Runner(loop_factory=lambda: loop) as runner:
        runner.run(in_time(main()))

    assert sum(isinstance(one.event, NoSocketLeft) for one in told) == 1


def test_hundreds_of_sockets_serve_in_one_process():
    async def main():
        async with Network(seed=7) as network:
            nodes = [
                network.add(f"n{i:03}", Speaker, ("127.0.0.1", 0)) for i in range(400)
            ]
            for number, node in enumerate(nodes):
                node.protocol.say(nodes[number - 1].me.address, number)
            assert await network.run_until(
                lambda: all(node.protocol.heard for node in nodes), 10.0
            )

    asyncio.run(main())


def test_an_error_comes_out_of_the_network_as_it_is():
    async def main():
        async with Network(seed=7) as network:
            one = network.add("n00", Speaker, ("127.0.0.1", 0))
            network.add("n01", Speaker, one.me.address)

    with pytest.raises(TransportError, match="is taken"):
        asyncio.run(main())


def test_a_foreign_socket_is_a_peer_like_any_other():
    async def main():
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as foreign:
            foreign.bind(("127.0.0.1", 0))
            foreign.settimeout(5.0)
            async with Network(seed=7) as network:
                one = network.add("n00", Speaker, ("127.0.0.1", 0))
                foreign.sendto(b"garbage", one.me.address)
                assert await network.run_until(lambda: one.counters.rejected, 5.0)
                one.protocol.say(foreign.getsockname(), 3)
            data, sender = foreign.recvfrom(2000)
            assert sender == one.me.address
            assert Speaker.codec.decode(data).number == 3

    asyncio.run(main())


def test_the_run_began_when_the_epoch_says():
    import time

    async def main():
        async with Network(seed=7, epoch_s=time.time() - 100.0) as network:
            assert 99.9 < network.now() < 105.0

    asyncio.run(main())


@LINUX
def test_no_socket_stays_for_datagrams_that_are_delayed(runner):
    def sockets():
        return len(os.listdir("/proc/self/fd"))

    async def main():
        async with Network(seed=7) as network:
            network.faults.link = Link(latency=Constant(0.02))
            one, two = pair(network, Speaker)
            before = sockets()
            one.protocol.say(two.me.address, 1)
            one.kill()
            assert sockets() == before
            assert await network.run_until(lambda: two.protocol.heard, 5.0)
            assert sockets() == before - 1
            two.protocol.say(one.me.address, 2)
            two.kill()
        assert sockets() == before - 2

    runner.run(in_time(main()))
