"""Behavior specific to real sockets: OS errors and resource leaks."""

import asyncio
import os
import selectors
import socket
import sys
import time

import pytest

from p2pkit.core import Joined, NoSocketLeft, TransportError
from p2pkit.faults import Constant, Link
from p2pkit.net import Network
from p2pkit.net.network import TrafficFilter
from p2pkit.protocols.kademlia import Kademlia
from tests.support.contract_protocols import Speaker, Talker

pytestmark = pytest.mark.sockets


LINUX = pytest.mark.skipif(sys.platform != "linux", reason="Linux alone counts these")


async def with_timeout(work):
    """Await `work` with a timeout; pytest's own timeout never fires under uvloop."""
    async with asyncio.timeout(10.0):
        await work


def uv_loop():
    return pytest.importorskip("uvloop").new_event_loop()


# The default loop of Windows has no `add_reader`; `make windows-test` runs this file.
@pytest.fixture(params=[None, uv_loop], ids=["default", "uv"])
def runner(request):
    with asyncio.Runner(loop_factory=request.param) as runner:
        yield runner


def pair(network, kind):
    return (
        network.add("n00", kind, ("127.0.0.1", 0)),
        network.add("n01", kind, ("127.0.0.2", 0)),
    )


def test_callbacks_may_use_asyncio_although_a_protocol_has_async_methods(runner):
    loops = []

    def on_record(record):
        if isinstance(record.event, Joined):
            loops.append(asyncio.get_running_loop())

    async def main():
        async with Network(seed=7, on_record=on_record) as network:
            first, second = pair(network, Kademlia)
            joined = second.protocol.bootstrap([first.me.address])
            joined.then(lambda _: loops.append(asyncio.get_running_loop()))
            await network.run(joined, 5)

    runner.run(main())

    assert loops == [runner.get_loop()] * 2


def test_datagrams_work_on_every_event_loop(runner):
    async def main():
        async with Network(seed=7) as network:
            one, two = pair(network, Speaker)
            assert await network.run(one.protocol.ask(two.me.address), 5.0) == -1
            two.pause()
            one.protocol.say(two.me.address, 1)
            two.resume()
            assert await network.run_until(lambda: 1 in two.protocol.numbers(), 5.0)

    runner.run(with_timeout(main()))


def test_streams_work_on_every_event_loop(runner):
    async def main():
        async with Network(seed=7) as network:
            one, two = pair(network, Talker)
            one.protocol.connect(two.me.address)
            assert await network.run_until(lambda: one.protocol.peers(), 5.0)
            one.protocol.say(two.me.address, 1)
            assert await network.run_until(lambda: two.protocol.heard, 5.0)
            two.kill()
            assert await network.run_until(lambda: one.protocol.closed(), 5.0)

    runner.run(with_timeout(main()))


# Windows' loop leaves a socket to the collector if it is accepted during the cancel.
@pytest.mark.filterwarnings("ignore:unclosed <socket:ResourceWarning")
def test_closing_leaks_no_tasks_or_file_descriptors(runner):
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
        runner.run(with_timeout(main()))
    if sys.platform == "linux":
        before = sorted(os.listdir("/proc/self/fd"))
        runner.run(with_timeout(main()))
        assert sorted(os.listdir("/proc/self/fd")) == before


def test_node_restarted_at_the_same_address_receives_messages(runner):
    async def main():
        async with Network(seed=7) as network:
            one, two = pair(network, Speaker)
            for number in range(5):
                two.kill()
                two = network.add("n01", Speaker, two.me.address)
                one.protocol.say(two.me.address, number)
                assert await network.run_until(two.protocol.numbers, 5.0)

    runner.run(with_timeout(main()))


def test_non_loopback_addresses_require_the_outside_option():
    async def main():
        async with Network(seed=7) as network:
            with pytest.raises(TransportError, match="outside this machine's loopback"):
                network.add("n00", Speaker, ("0.0.0.0", 0))
            one = network.add("n00", Speaker, ("127.0.0.1", 0))
            for to in (("localhost", one.me.address[1]), ("127.0.0.1", 0)):
                one.protocol.say(to, 1)
            assert one.counters.dropped == {"destination not allowed": 2}
        async with Network(seed=7, outside=True) as network:
            network.add("n00", Speaker, ("0.0.0.0", 0))

    asyncio.run(main())


def test_traffic_filter_admits_external_destinations_only_when_allowed():
    near, far = TrafficFilter(outside=False), TrafficFilter(outside=True)

    for there in (("192.0.2.1", 9), ("2001:db8::1", 9)):
        assert (near.admit(there), far.admit(there)) == (None, there)
    for name_or_none in (("example.org", 9), ("127.0.0.1", 0)):
        assert near.admit(name_or_none) is far.admit(name_or_none) is None


@LINUX
def test_send_rejected_by_the_kernel_is_counted_as_dropped():
    async def main():
        async with Network(seed=7) as network:
            one = network.add("n00", Speaker, ("127.0.0.1", 0))
            broadcast = "127.255.255.255", one.me.address[1]  # needs SO_BROADCAST
            one.protocol.say(broadcast, 1)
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


def test_binding_a_non_local_address_raises_transport_error():
    async def main():
        async with Network(seed=7, outside=True) as network:
            with pytest.raises(TransportError, match="not an address of this machine"):
                network.add("n00", Speaker, ("0.0.0.1", 7000))

    asyncio.run(main())


@LINUX
def test_running_out_of_file_descriptors_raises_transport_error():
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


def test_select_loop_socket_limit_is_reported_before_it_is_exceeded(monkeypatch):
    monkeypatch.setattr("p2pkit.net.network.MAX_SELECT_SOCKETS", 3)
    records = []

    async def main():
        async with Network(seed=7, on_record=records.append) as network:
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
        runner.run(with_timeout(main()))

    assert sum(isinstance(one.event, NoSocketLeft) for one in records) == 1


def test_one_process_handles_hundreds_of_sockets():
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


def test_errors_propagate_from_the_network_context_unwrapped():
    async def main():
        async with Network(seed=7) as network:
            one = network.add("n00", Speaker, ("127.0.0.1", 0))
            network.add("n01", Speaker, one.me.address)

    with pytest.raises(TransportError, match="is taken"):
        asyncio.run(main())


def test_external_socket_is_treated_as_an_ordinary_peer():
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


def test_clock_counts_from_the_given_epoch():
    async def main():
        async with Network(seed=7, epoch_s=time.time() - 100.0) as network:
            assert 99.9 < network.now() < 105.0

    asyncio.run(main())


def test_a_stall_between_reading_two_clocks_does_not_shift_the_clock(monkeypatch):
    wall_clock, stalls_s = time.time, iter([50.0])

    async def main():
        epoch_s = wall_clock() - 100.0
        with monkeypatch.context() as patch:
            # After a stall, the value that was read before it is out of date.
            patch.setattr(time, "time", lambda: wall_clock() - next(stalls_s, 0.0))
            network = Network(seed=7, epoch_s=epoch_s)
        async with network:
            assert 99.9 < network.now() < 105.0

    asyncio.run(main())


def test_killed_nodes_socket_closes_once_delayed_datagrams_are_sent(runner):
    def sockets(*nodes):
        return sum(one.sock.fileno() >= 0 for one in nodes)

    async def main():
        async with Network(seed=7) as network:
            network.faults.link = Link(latency=Constant(0.02))
            one, two = pair(network, Speaker)
            one.protocol.say(two.me.address, 1)
            one.kill()
            assert sockets(one, two) == 2
            assert await network.run_until(lambda: two.protocol.heard, 5.0)
            assert sockets(one, two) == 1
            two.protocol.say(one.me.address, 2)
            two.kill()
        assert sockets(one, two) == 0

    runner.run(with_timeout(main()))


@pytest.mark.parametrize("restarts", [1, 3])
def test_a_delayed_datagram_arrives_after_its_sender_restarts(runner, restarts):
    async def main():
        async with Network(seed=7) as network:
            one, two = pair(network, Speaker)
            network.faults.link = Link(latency=Constant(0.01))
            one.protocol.ask(two.me.address)
            for _ in range(restarts):
                one.kill()
                one = network.add("n00", Speaker, one.me.address)
            one.kill()

            assert await network.run_until(lambda: not network.lingering, 5.0)
            assert await network.run_until(lambda: two.wire_count().received, 5.0)
            assert network.wire_count("n00").sent == two.wire_count().received == 1
            assert one.sock.fileno() == -1

    runner.run(with_timeout(main()))
