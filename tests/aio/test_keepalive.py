"""TCP keepalive in virtual time, and asyncio's timers as ``inspect`` shows them."""

import asyncio
import socket
from contextlib import closing, suppress

import pytest

from tests.aio.asyncio_nodes import Script, virtual

IDLE = getattr(socket, "TCP_KEEPIDLE", None) or socket.TCP_KEEPALIVE


class Waiter(Script):
    async def start(self, peers):
        await super().start(peers)
        self.retry = None
        self.server = await asyncio.start_server(self.listen, port=9000)

    async def listen(self, reader, writer):
        with closing(writer), suppress(OSError):
            await reader.read()

    async def wait(self, is_enabled):
        reader, writer = await asyncio.open_connection(self.peer, 9000)
        sock = writer.get_extra_info("socket")
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, is_enabled)
        sock.setsockopt(socket.IPPROTO_TCP, IDLE, 5)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 2)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 3)
        try:
            await reader.read(1)
        except OSError as error:
            self.log.append(type(error).__name__)
        finally:
            writer.close()

    async def arm(self):
        self.retry = asyncio.get_running_loop().call_later(1, int)


@pytest.mark.parametrize("is_enabled", [True, False])
def test_a_cut_ends_a_read_after_the_idle_time_and_all_probes(is_enabled):
    with virtual(kind=Waiter) as cluster:
        cluster.wait_ready()
        cluster.begin(1, "wait", is_enabled)
        cluster.advance(1)
        cluster.partition([[0], [1]])
        cluster.advance(9.5)  # tcp(7): 5 + 3 * 2 s after the last segment
        assert cluster[1].logged() == []
        cluster.advance(1)
        assert cluster[1].logged() == ["TimeoutError"] * is_enabled


def test_a_live_peer_answers_the_probes():
    with virtual(kind=Waiter) as cluster:
        cluster.wait_ready()
        call = cluster.begin(1, "wait", True)
        cluster.advance(25)

        assert not call.done()


def test_a_timer_is_active_until_it_fires():
    with virtual(1, kind=Waiter) as cluster:
        cluster[0].arm()
        assert cluster[0].inspect()["retry"] == "<active>"
        cluster.advance(2)
        assert cluster[0].inspect()["retry"] is None
