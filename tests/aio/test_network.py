"""Simulated sockets, compared with the kernel's and tested under faults."""

import asyncio
import errno
import select
import socket
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest

from p2pkit.aio.wire import MAGIC
from p2pkit.core import ClusterError, P2PError
from p2pkit.faults import Link
from p2pkit.faults.link import Pareto
from tests.aio.asyncio_nodes import Script, run, virtual
from tests.aio.connections import connected, exchange, serve, wait_for_event


class Inbox(asyncio.DatagramProtocol):
    def __init__(self) -> None:
        self.items = asyncio.Queue[Any]()

    def datagram_received(self, data: bytes, addr: Any) -> None:
        self.items.put_nowait((data, addr))

    def error_received(self, exc: Exception) -> None:
        self.items.put_nowait(type(exc))


async def half_close(node: Any) -> bool:
    port = await serve(node, 0)
    async with node.server:
        return await exchange(node, 30_000, port)


async def errors(node: Any) -> list[Any]:
    port = await serve(node, 0)
    found = await asyncio.gather(serve(node, port), return_exceptions=True)
    node.server.close()
    found += await asyncio.gather(exchange(node, 1, port), return_exceptions=True)
    return [(type(one), errno.errorcode[one.errno]) for one in found]


async def addresses(node: Any) -> list[Any]:
    accepted = asyncio.Queue[Any]()
    server = await asyncio.start_server(lambda _, w: accepted.put_nowait(w), node.host)
    address = server.sockets[0].getsockname()
    reader, near = await asyncio.open_connection(*address)
    far = await accepted.get()
    found = [
        near.get_extra_info("peername") == far.get_extra_info("sockname") == address,
        near.get_extra_info("sockname") == far.get_extra_info("peername") != address,
        near.get_extra_info("socket").family,
    ]
    far.close()
    found.append(await reader.read())
    try:
        while True:
            near.write(b"to a closed socket")
            await near.drain()
            await asyncio.sleep(0.001)
    except ConnectionError:
        near.close()
        server.close()
        return found


async def socket_methods(node: Any) -> list[Any]:
    loop = asyncio.get_running_loop()
    with socket.create_server((node.host, 0)) as listener, socket.socket() as near:
        listener.setblocking(False)
        near.setblocking(False)
        await loop.sock_connect(near, listener.getsockname())
        far, _ = await loop.sock_accept(listener)
        await loop.sock_sendall(near, b"abc")
        found = [await loop.sock_recv(far, 2), await loop.sock_recv(far, 2)]
        far.close()
        return [*found, await loop.sock_recv(near, 1)]


def outcome(call: Any, *args: Any) -> Any:
    try:
        return call(*args)
    except OSError as error:
        return type(error)


async def reply_before_reset(node: Any) -> list[Any]:
    near, far = await connected(node)
    with near, far:
        near.send(b"never read")
        await wait_for_event(far, select.POLLIN)
        far.send(b"too large")
        far.close()
        await wait_for_event(near, select.POLLERR)
        return [outcome(near.recv, 99) for _ in range(3)]


async def reset_after_end(node: Any) -> list[Any]:
    near, far = await connected(node)
    with near, far:
        far.send(b"bye")
        far.close()
        near.send(b"late")
        await wait_for_event(near, select.POLLERR)
        return [near.recv(9), near.recv(9), outcome(near.send, b"later")]


async def shut_for_reading(node: Any) -> list[Any]:
    near, far = await connected(node)
    with near, far:
        loop = asyncio.get_running_loop()
        loop.call_soon(near.shutdown, socket.SHUT_RDWR)
        kind = near.getsockopt(socket.SOL_SOCKET, socket.SO_TYPE)
        return [await loop.sock_recv(near, 1), kind]


async def idle_connection(node: Any) -> list[Any]:
    def ask() -> Any:
        ready = select.select([near], [near], [], 0)
        return [events for _, events in poll.poll(0)], list(map(len, ready))

    near, far = await connected(node)
    with near, far:
        poll = select.poll()
        poll.register(near.fileno(), select.POLLIN)
        before = ask()
        far.close()
        await wait_for_event(near, select.POLLIN)
        return [before, ask()]


async def names(_: Any) -> list[Any]:
    ask = partial(outcome, socket.getaddrinfo)
    return [
        ask("LocalHost", 80, socket.AF_INET, socket.SOCK_STREAM)[0],
        ask("localhost", 80, 0, 0, 0, socket.AI_NUMERICHOST),
    ]


async def datagrams(node: Any) -> list[Any]:
    loop = asyncio.get_running_loop()
    [(*_, address)] = await loop.getaddrinfo(node.host, 0, type=socket.SOCK_DGRAM)
    far, server = await loop.create_datagram_endpoint(Inbox, local_addr=address)
    there = far.get_extra_info("sockname")
    near, client = await loop.create_datagram_endpoint(Inbox, remote_addr=there)
    near.sendto(b"ping")
    far.sendto(*await server.items.get())
    data, sender = await client.items.get()
    near.sendto(bytes(70_000))
    found = [data, sender == there, await client.items.get()]
    far.close()
    near.close()
    return found


@pytest.mark.parametrize(
    "program",
    [
        half_close, errors, addresses, socket_methods, datagrams, reply_before_reset,
        reset_after_end, shut_for_reading, idle_connection, names,
    ],
)  # fmt: skip
def test_program_gives_the_same_result_as_on_kernel_sockets(program: Any) -> None:
    here = SimpleNamespace(host="127.0.0.1", peer="127.0.0.1")

    assert run(program) == asyncio.run(program(here))


@pytest.mark.parametrize("seed", range(12))
def test_a_stream_arrives_intact_over_a_bad_link(seed: int) -> None:
    latency = Pareto(least_s=0.005, shape=1.0, most_s=2.0)
    link = Link(latency=latency, loss=0.1, duplication=0.2, corruption=0.05)
    size = [0, 1, 50_000, 700_000][seed % 4]

    with virtual(seed=seed, link=link, timeout_s=3600) as cluster:
        cluster[1].run(serve)

        assert cluster[0].run(exchange, size)
        cluster.advance(3600)
        assert [one.run(lambda n: len(n._aio.host.connections)) for one in cluster] == [
            0,
            0,
        ]


def test_small_segments_split_the_writes() -> None:
    class Split(Script):
        segment_bytes = 3

    async def first_read(node: Any) -> bytes:
        await connect(node)
        node.writer.write(b"abcdefgh")
        return bytes(await node.reader.read(100))

    with virtual(kind=Split) as cluster:
        cluster[1].run(serve)

        assert cluster[0].run(first_read) == b"abc"


async def connect(node: Any) -> None:
    node.reader, node.writer = await asyncio.open_connection(node.peer, 7000)


async def ask(node: Any) -> bytes:
    node.writer.write(b"x")
    return bytes(await node.reader.read(1))


def test_a_partition_stalls_a_stream_and_a_long_one_times_it_out() -> None:
    with virtual(timeout_s=3600) as cluster:
        cluster[1].run(serve)
        cluster[0].run(connect)
        cluster.at(0, "cut", 0, lasts_s=5)
        cluster.advance(0.1)

        assert cluster[0].run(ask) == b"x"
        assert 5 < cluster.now() < 11
        cluster.partition([[0], [1]])
        with pytest.raises(P2PError, match="timed out"):
            cluster[0].run(ask)


def test_a_killed_node_closes_its_streams_and_refuses_new_ones() -> None:
    with virtual() as cluster:
        cluster[1].run(serve)
        cluster[0].run(connect)
        cluster.advance(1)
        cluster.kill(1)

        assert cluster[0].run(lambda node: node.reader.read()) == b""
        with pytest.raises(P2PError, match="ConnectionRefusedError"):
            cluster[0].run(exchange, 1)


def test_restarted_node_resets_a_stale_connection() -> None:
    with virtual() as cluster:
        cluster[1].run(serve)
        cluster[0].run(connect)
        with cluster.partition([[0], [1]]):
            cluster.kill(1)
        cluster.restart(1)
        cluster[1].run(serve)

        with pytest.raises(P2PError, match="ConnectionResetError"):
            cluster[0].run(ask)


def test_drain_waits_for_a_peer_that_does_not_read() -> None:
    async def listen(node: Any) -> None:
        await asyncio.start_server(lambda *ends: node.log.append(ends), port=7000)

    async def flood(node: Any) -> None:
        await connect(node)
        for number in range(100):
            node.writer.write(bytes(50_000))
            await node.writer.drain()
            node.log.append(number)
        node.writer.close()

    async def read_all(node: Any) -> int:
        return len(await node.log[0][0].read())

    with virtual(timeout_s=3600) as cluster:
        cluster[1].run(listen)
        cluster.at(0, "call", 0, "run", flood)
        cluster.advance(2000)  # longer than the retransmissions to a dead peer

        assert 5 <= len(cluster[0].logged()) < 20
        assert cluster[1].run(read_all) == 5_000_000


async def bind(node: Any, *ports: int) -> None:
    loop = asyncio.get_running_loop()
    node.ends = {
        port: await loop.create_datagram_endpoint(Inbox, local_addr=("0.0.0.0", port))
        for port in ports
    }


def send(node: Any, source: int, port: int, data: bytes) -> None:
    node.ends[source][0].sendto(data, (node.peer, port))


def received(node: Any, port: int) -> list[Any]:
    items = node.ends[port][1].items
    return [items.get_nowait() for _ in range(items.qsize())]


def test_datagrams_are_routed_by_port_and_partitions_block_all_ports() -> None:
    with virtual() as cluster:
        host, own = cluster[0].address
        for one in cluster:
            one.run(bind, own, 53)
        with cluster.messages() as window:
            for letter in (own, own, b"plain"), (own, own, MAGIC), (own, 53, b"other"):
                cluster[0].run(send, *letter)
            cluster.advance(1)
        cluster.partition([[0], [1]])
        cluster[0].run(send, 53, 53, b"cut")
        cluster.advance(1)

        sender = host, own
        assert cluster[1].run(received, own) == [(b"plain", sender), (MAGIC, sender)]
        assert cluster[1].run(received, 53) == [(b"other", sender)]
        assert window.flights[0].data == b"plain"


def test_host_names_resolve_from_the_hosts_mapping_and_never_from_dns() -> None:
    async def by_name(node: Any) -> bool:
        node.hosts["db"], node.peer = node.peer, "db"
        return await exchange(node, 10)

    with virtual() as cluster:
        cluster[1].run(serve)

        assert cluster[0].run(by_name)
        with pytest.raises(P2PError, match=r"cannot resolve 'db'.*self\.hosts"):
            cluster[1].run(lambda _: asyncio.open_connection("db", 7000))


def test_udp_broadcast_raises_an_error() -> None:
    async def program(node: Any) -> None:
        await bind(node, 53)
        node.ends[53][0].sendto(b"hello", ("255.255.255.255", 53))

    with pytest.raises(ClusterError, match=r"broadcast or multicast at .*test_network"):
        run(program)
