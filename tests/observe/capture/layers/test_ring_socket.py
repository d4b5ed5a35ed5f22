"""Scapy's sniffers work unchanged on a ring socket and lose no packets on stop."""

import socket
import threading
from collections.abc import Iterator

import pytest

from p2pkit.core import Address
from p2pkit.observe.capture import ring as filters
from tests.support.capturing import packet_socket
from tests.support.leaks import until

pytest.importorskip("scapy", reason="scapy is not installed: pip install scapy")

from scapy.layers.inet import IP, UDP
from scapy.sendrecv import AsyncSniffer, sniff

from p2pkit.observe.capture.layers import ring_socket
from p2pkit.observe.capture.layers.ring_socket import RingSocket, Sniffer

pytestmark = pytest.mark.sockets


NET = "127.255.77.0/24"
BURST = 2000


@pytest.fixture
def ring() -> Iterator[RingSocket]:
    sock = packet_socket()
    filters.attach(sock, filters.network_filter(NET))
    with RingSocket(sock) as ring:
        yield ring


@pytest.fixture
def sender() -> Iterator[socket.socket]:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        sender.bind(("127.255.77.1", 0))
        yield sender


@pytest.fixture
def there() -> Iterator[Address]:
    """The address of a bound UDP socket that is never read."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sink:
        sink.bind(("127.255.77.2", 0))
        yield sink.getsockname()


def test_scapy_sniff_captures_each_packet_once(
    ring: RingSocket, sender: socket.socket, there: Address
) -> None:
    def send() -> None:
        for number in range(20):
            sender.sendto(b"%d" % number, there)

    found = sniff(opened_socket=ring, count=20, timeout=10, started_callback=send)

    assert [one[UDP].load for one in found] == [b"%d" % n for n in range(20)]
    assert found[0][IP].src == "127.255.77.1"
    assert found[0].time <= found[1].time


def test_scapy_async_sniffer_captures_packets(
    ring: RingSocket, sender: socket.socket, there: Address
) -> None:
    sniffer = AsyncSniffer(
        opened_socket=ring,
        count=5,
        lfilter=lambda one: one[UDP].load != b"no",
        started_callback=lambda: [sender.sendto(b"no", there), *map(say, range(5))],
    )

    def say(number: int) -> int:
        return sender.sendto(b"yes", there)

    sniffer.start()
    sniffer.join(10)

    assert [one[UDP].load for one in sniffer.results or ()] == [b"yes"] * 5


@pytest.mark.slow
def test_stopping_the_sniffer_drains_buffered_packets(
    ring: RingSocket, sender: socket.socket, there: Address
) -> None:
    with Sniffer(ring) as sniffer:
        for _ in range(BURST):
            sender.sendto(bytes(100), there)

    assert len(sniffer.results or ()) == BURST
    assert ring.stats()[:2] == (BURST, 0)


def test_undersized_ring_reports_dropped_packets(
    sender: socket.socket, there: Address
) -> None:
    sock = packet_socket()
    filters.attach(sock, filters.network_filter(NET))
    with RingSocket(sock, blocks=1) as ring:
        for _ in range(BURST):
            sender.sendto(bytes(1400), there)
        kept = 0
        while not ring.has_received(BURST):
            kept += ring.recv() is not None
        seen = ring.stats()

    assert seen.packets == BURST
    assert seen.dropped == BURST - kept > 0


def sniff_with_blocked_callback(
    sender: socket.socket, there: Address, is_buffered: bool
) -> Sniffer:
    """Send 60 large packets, four times what the ring holds, while ``prn`` waits."""
    sock, released = packet_socket(), threading.Event()
    filters.attach(sock, filters.network_filter(NET))
    ring = RingSocket(sock, blocks=1)
    with Sniffer(ring, prn=lambda _: released.wait(30) and None) as sniffer:
        for sent in range(6, 61, 6):
            for _ in range(6):
                sender.sendto(bytes(60_000), there)
            if is_buffered:
                until(lambda sent=sent: taken(ring) >= sent, 10)
        released.set()
    return sniffer


def taken(ring: RingSocket) -> int:
    """Return how many packets have left the kernel's ring."""
    with ring._lock:
        blocks = sum(len(list(filters.packets_of(one))) for one in ring._backlog)
        return ring.received + len(ring._waiting) + blocks


@pytest.mark.slow
def test_slow_callback_loses_no_packet(sender, there, caplog) -> None:
    sniffer = sniff_with_blocked_callback(sender, there, is_buffered=True)

    assert (len(sniffer.results), sniffer.dropped, caplog.text) == (60, 0, "")


def test_sniffer_reports_what_exceeds_its_backlog(sender, there, caplog, monkeypatch):
    monkeypatch.setattr(ring_socket, "MAX_BACKLOG_BYTES", 1)

    sniffer = sniff_with_blocked_callback(sender, there, is_buffered=False)

    assert sniffer.dropped == 60 - len(sniffer.results) > 0
    assert f"the sniffer lost {sniffer.dropped} of 60 packets" in caplog.text


def test_ring_socket_cannot_send(ring: RingSocket) -> None:
    with pytest.raises(OSError, match="a ring socket can only receive"):
        ring.send(IP() / UDP())
