"""Addresses as people type them, and joins that fail; no name is really looked up."""

import asyncio.timeouts
import errno
import socket
import sys
import threading

import pytest

from p2pkit import Guest, textbook
from p2pkit.cluster.room import addresses
from p2pkit.cluster.room.addresses import parse_listen, parse_room_address
from p2pkit.core import ClusterError, LocalProtocolError
from tests.cluster.room.hall import hall_of

CODE = "7K2M-Q9XD-4TWA"
HOSTS = {"hall-3.local": ["fd00::7", "192.168.1.10"], "laptop": ["127.0.0.1"]}


@pytest.fixture(autouse=True)
def looked_up(monkeypatch):
    """Replace the resolver with `HOSTS`; return the names that it is asked for."""
    names = []

    def getaddrinfo(name, *_, **__):
        names.append(name)
        if name not in HOSTS:
            raise socket.gaierror(socket.EAI_NONAME, "unknown")
        return [(0, 0, 0, "", (host, 0)) for host in HOSTS[name]]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    return names


@pytest.mark.parametrize(
    "typed",
    [
        "192.168.1.10:7070",
        "192.168.1.10",
        " 192.168.1.10 : 7070\n",
        '"192.168.1.10:7070"',
        "\u201c192.168.1.10:7070\u201d",
        "192.168.1.10\uff1a7070",
        "192.168.1.10:7070,",
        "http://192.168.1.10:7070/",
        "HTTPS://192.168.1.10",
        "Hall-3.local",
        "<tcp://hall-3.local.:7070>",
    ],
)
def test_reads_an_address_as_people_type_it(typed):
    assert parse_room_address(typed) == ("192.168.1.10", 7070)


@pytest.mark.parametrize(
    ("typed", "address"),
    [
        ("localhost", ("127.0.0.1", 7070)),
        ("http://localhost:81/", ("127.0.0.1", 81)),
        ("::1", ("::1", 7070)),
        ("[::1]", ("::1", 7070)),
        ("[::1]:81", ("::1", 81)),
        ("::1:7071", ("::1", 7071)),
        ("http://[fd00::7]:81", ("fd00::7", 81)),
    ],
)
def test_reads_loopback_and_ipv6_without_a_resolver(typed, address, looked_up):
    assert parse_room_address(typed) == address
    assert looked_up == []


@pytest.mark.parametrize(
    "typed",
    [
        "",
        None,
        7070,
        "192.168.1:7070",
        "192.168.1.10.7070",
        "192.168.001.010",
        "192.168.1.300",
        "192,168,1,10",
        "192.168.1.10:70700",
        "192.168.1.10:7o7o",
        "0x7f",
    ],
)
def test_does_not_guess_at_a_mistyped_address(typed, looked_up):
    with pytest.raises(LocalProtocolError, match=r"not an address: .*:7070"):
        parse_room_address(typed)
    assert looked_up == []


def test_names_a_host_that_is_unknown():
    with pytest.raises(LocalProtocolError, match="cannot find the host 'hall-4'"):
        parse_room_address("hall-4:7070")


def test_does_not_wait_for_a_silent_resolver(monkeypatch):
    released = threading.Event()
    monkeypatch.setattr(addresses, "LOOKUP_TIMEOUT_S", 0.01)
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: released.wait() and [])
    try:
        with pytest.raises(LocalProtocolError, match="cannot find the host"):
            parse_room_address("laptop")
    finally:
        released.set()


def test_a_code_in_place_of_the_address_reaches_no_resolver(looked_up):
    with pytest.raises(ClusterError, match="not a room's code"):
        Guest(CODE, "127.0.0.1:7070", "Mia", textbook.Rumor)
    assert looked_up == []


@pytest.mark.parametrize("system", ["darwin", "linux", "win32"])
def test_no_route_names_the_setting_of_macos_only_there(system, monkeypatch):
    error = OSError(errno.EHOSTUNREACH, "No route to host")
    with monkeypatch.context() as patch:
        patch.setattr(sys, "platform", system)
        reason = addresses.why_unreachable(("192.168.1.10", 7070), error)

    assert ("Local Network" in reason) == (system == "darwin")
    assert "container" not in reason


def test_no_route_to_a_virtual_network_names_containers():
    reason = addresses.why_unreachable(("172.17.0.2", 7070), TimeoutError())

    assert "container or in WSL" in reason


@pytest.mark.parametrize("listen", ["0.0.0.0:7071", "192.168.1.10:7071", "laptop:7071"])
@pytest.mark.parametrize(
    ("place", "advice"),
    [
        ("container", "-p 7071:7071, listen on .* give the students"),
        ("5.15-microsoft-standard-WSL2", "listen on .* portproxy .* give the students"),
        ("6.1-generic", 'listen="192.168.1.10:7071"'),
    ],
)
def test_says_where_to_listen(listen, place, advice, tmp_path, monkeypatch):
    def bind(*_):
        raise OSError(errno.EADDRNOTAVAIL, "Cannot assign requested address")

    marks = [tmp_path] if place == "container" else []
    monkeypatch.setattr(addresses, "_CONTAINER_MARKS", marks)
    monkeypatch.setattr(addresses.platform, "release", lambda: place)
    monkeypatch.setattr(socket.socket, "bind", bind)

    with pytest.raises(ClusterError, match=advice):
        parse_listen(listen)


@pytest.mark.sockets
def test_an_unforeseen_error_ends_the_join(monkeypatch):
    async def refuse(_):
        raise RuntimeError("Timeout should be used inside a task")

    monkeypatch.setattr(asyncio.timeouts.Timeout, "__aenter__", refuse)
    monkeypatch.setitem(sys.modules, "nest_asyncio", asyncio)

    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        pytest.raises(ClusterError, match=r"inside a task.* nest_asyncio"),
    ):
        Guest(f"127.0.0.1:{listener.getsockname()[1]}", CODE, "Mia", textbook.Rumor)


@pytest.mark.slow
@pytest.mark.sockets
def test_a_join_by_a_host_name_says_so_in_one_line(capsys):
    with hall_of(textbook.Rumor, 2) as hall:
        room = hall.room
        url = f"http://{room.address.replace('127.0.0.1', 'laptop')}/"
        capsys.readouterr()

        with Guest(url, room.code, "Mia", textbook.Rumor):
            printed = capsys.readouterr()

        assert printed.out == ""
        [line] = printed.err.splitlines()
        assert line.startswith(f"Mia has joined the room at {room.address}")
