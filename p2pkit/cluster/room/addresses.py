"""A room's address as people type it, and why a connection to it has failed."""

import errno
import os
import platform
import re
import socket
import sys
import threading
import unicodedata
from concurrent.futures import Future
from contextlib import suppress
from ipaddress import ip_address, ip_network
from pathlib import Path

from p2pkit.core import (
    Address,
    ClusterError,
    Crashed,
    LocalProtocolError,
    brief,
    format_address,
    parse_address,
)
from p2pkit.runtime.waits import wait_for_all

DEFAULT_PORT = 7070

LOOKUP_TIMEOUT_S = 8.0
"""How long to wait for a host name; macOS may take 5 s for one in ``.local``."""

_QUOTES = "\"'`\u2018\u2019\u201a\u201c\u201d\u201e\u00ab\u00bb<>"
_TYPED = re.compile(
    r"(?:[a-z]+://)?(?P<host>\[.+\]|[^\s:/]+) *(?:: *(?P<port>\d{1,5}))?(?:/\S*)?",
    re.IGNORECASE,
)
# A last label that is a number would let a resolver read "10.1.2" as 10.1.0.2.
_HOST_NAME = re.compile(r"(?:[\w-]{1,63}\.)*(?!(?:\d+|0x\w*)$)[\w-]{1,63}")

_VIRTUAL_NETWORKS = ip_network("172.16.0.0/12")  # the default of Docker and WSL
_CONTAINER_MARKS = Path("/.dockerenv"), Path("/run/.containerenv")


def parse_room_address(typed: object) -> Address:
    """Return the numeric address for a host, ``HOST:PORT`` or a URL, also in quotes.

    Raises `LocalProtocolError` if it is none of these, or its host name is unknown.

    Examples
    --------
    >>> parse_room_address(" 'http://192.168.1.10/' ")
    ('192.168.1.10', 7070)
    """
    host, port = _split(typed)
    return (str(ip_address(host)) if _is_numeric(host) else _look_up(host)), port


def parse_listen(typed: object) -> Address:
    """Return the address for a room; raise `ClusterError` if it cannot listen there."""
    host, port = parse_room_address(typed)
    is_named = not _is_numeric(_split(typed)[0])
    if ip_address(host).is_unspecified:
        reason = f"students cannot connect to {typed}: {_how_to_listen(port)}"
        raise ClusterError(reason)
    if is_named and ip_address(host).is_loopback:
        reason = (
            f"students cannot connect to {typed}, which here stands for {host}: "
            f"{_how_to_listen(port)}"
        )
        raise ClusterError(reason)
    if not _is_own(host):
        reason = (
            f"cannot open a room at {format_address((host, port))}, which is not an "
            f"address that this machine has: {_how_to_listen(port)}"
        )
        raise ClusterError(reason)
    return host, port


def why_unreachable(address: Address, error: OSError) -> str:
    """Return what a student can do about a connection that did not open."""
    where = format_address(address)
    if isinstance(error, ConnectionRefusedError):
        return f"no room is open at {where}: copy the address from the projector"
    if isinstance(error, PermissionError):
        return (
            f"this laptop does not let Python connect to {where}: allow it in your "
            "firewall, and turn off any VPN"
        )
    if error.errno in (errno.EMFILE, errno.ENFILE, errno.ENOBUFS):
        cause = os.strerror(error.errno)
        return f"cannot connect to {where}: {cause}; restart the kernel"
    advice = [
        f"there is no route to {where}: check the address, and that you are in the "
        "lecturer's network without a VPN"
    ]
    if sys.platform == "darwin":
        advice.append(
            "Allow your terminal or editor under System Settings, Privacy & Security, "
            "Local Network, and restart it"
        )
    advice.append(
        "Otherwise the Wi-Fi or the lecturer's firewall blocks the connection"
    )
    if ip_address(address[0]) in _VIRTUAL_NETWORKS:
        advice.append(
            "If the room is in a container or in WSL, ask for her laptop's address"
        )
    return ". ".join(advice)


def why_unforeseen(error: Exception) -> str:
    """Return what a student can do about an error that is not the network's."""
    advice = "restart the kernel, and join again"
    if "nest_asyncio" in sys.modules:
        advice = "restart the kernel, and join without calling nest_asyncio.apply()"
    return f"the connection to the room failed with {Crashed.of(error).error}: {advice}"


def _split(typed: object) -> tuple[str, int]:
    """Return the host, which is a number or a well-formed name, and the port."""
    text = unicodedata.normalize("NFKC", str(typed)).strip().strip(f"{_QUOTES} ,;.")
    with suppress(LocalProtocolError):
        return parse_address(text)
    if _is_numeric(text):
        return text, DEFAULT_PORT
    if isinstance(typed, str) and (parts := _TYPED.fullmatch(text)):
        host = parts["host"].strip("[]").removesuffix(".").lower()
        host = "127.0.0.1" if host == "localhost" else host
        port = int(parts["port"] or DEFAULT_PORT)
        if port <= 0xFFFF and (_is_numeric(host) or _HOST_NAME.fullmatch(host)):
            return host, port
    reason = (
        f"{brief(typed)} is not an address: write the lecturer's host and port, such "
        f'as "192.168.1.10:{DEFAULT_PORT}"'
    )
    raise LocalProtocolError(reason)


def _is_numeric(host: str) -> bool:
    try:
        ip_address(host)
    except ValueError:
        return False
    return True


def _look_up(name: str) -> str:
    """Return the address of a host name: an IPv4 address if it has one."""
    hosts = Future[list[str]]()

    def ask() -> None:
        try:
            entries = socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)
        except OSError, UnicodeError:
            entries = []
        hosts.set_result([str(entry[4][0]) for entry in entries])

    # A resolver has no timeout of its own.
    threading.Thread(target=ask, name="p2pkit-resolver", daemon=True).start()
    if not wait_for_all([hosts], LOOKUP_TIMEOUT_S) or not hosts.result():
        reason = (
            f"cannot find the host {brief(name)} in this network: write its numeric "
            f'address, such as "192.168.1.10:{DEFAULT_PORT}"'
        )
        raise LocalProtocolError(reason)
    return min(hosts.result(), key=lambda host: ":" in host)


def _is_own(host: str) -> bool:
    """Return whether this machine has an address; the server reports other errors."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
            probe.bind((host, 0))
    except OSError as error:
        return error.errno != errno.EADDRNOTAVAIL
    return True


def _how_to_listen(port: int) -> str:
    port = port or DEFAULT_PORT
    inside = "listen on the first address that `hostname -I` prints there"
    outside = f"give the students your laptop's Wi-Fi address with port {port}"
    if any(mark.exists() for mark in _CONTAINER_MARKS):
        return (
            "this machine's address is that of a container. Start the container with "
            f"-p {port}:{port}, {inside}, and {outside}"
        )
    if "microsoft" in platform.release().lower():
        return (
            f"this machine's address is that of WSL. In WSL, {inside}. In Windows, run "
            f"`netsh interface portproxy add v4tov4 listenport={port} "
            f"connectport={port} connectaddress=THAT_ADDRESS` as an administrator, and "
            f"{outside}"
        )
    return (
        "give this machine's address in the students' network, as in "
        f'listen="192.168.1.10:{port}"'
    )
