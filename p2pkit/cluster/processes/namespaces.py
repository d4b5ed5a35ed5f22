"""Real routers: Linux's NAT, in network namespaces that need no privileges.

Each router is two new namespaces beside the cluster's private network::

    home: 10.0.4.2 -- lan [ router: nftables ] wan: 198.18.4.1 -- the private network

One process inside that network creates them and keeps them open until it exits. Hosts
enter a home namespace only to create a socket, which stays there.
"""

import errno
import os
import platform
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path

import msgspec

from p2pkit.cluster.processes import private
from p2pkit.core import ClusterError, P2PError, TransportError
from p2pkit.core.driver import command
from p2pkit.core.errors import os_errors_as
from p2pkit.faults.nat import Home
from p2pkit.runtime.debuggers import undebugged_children

CURRENT_NAMESPACE = "/proc/thread-self/ns/net"
PROBE_FLAG = "--probe"
PACKAGES = {"ip": "iproute2", "nft": "nftables", "nsenter": "util-linux"}

LINK_OPTIONS = "address 02:00:00:00:00:01 arp off up"
"""Both ends of a veth pair share a MAC address and need no ARP. All namespaces share
the ARP table, which holds only 1,024 entries on most machines."""

GATEWAY = "198.19.0.1"
"""The routers' next hop; without ARP, no interface needs to have this address."""

BUILD_THREADS = 8
"""Routers built concurrently; most of the time is spent waiting for the kernel."""

RULES = """
table ip router {{
    map hosts {{ type inet_service : ipv4_addr; flags dynamic; timeout {timeout_s}s; }}
    set called {{ type inet_service . ipv4_addr; flags dynamic; timeout {timeout_s}s; }}
    chain leaving {{
        type nat hook postrouting priority srcnat;
        oifname "wan" masquerade {ports}
    }}
    chain arriving {{
        type nat hook prerouting priority dstnat;
        {let_in}
    }}
    chain passing {{
        type filter hook forward priority filter;
        oifname "wan" update @hosts {{ udp sport : ip saddr }}
        oifname "wan" update @called {{ udp sport . ip daddr }}
    }}
    chain unasked {{
        # A punch that comes early must be dropped. Were it delivered to the router
        # itself, conntrack would keep its ports, and our own punch would get others.
        type filter hook input priority filter; policy drop;
        meta l4proto tcp accept
    }}
}}
"""
INBOUND_RULES = {
    "full-cone": 'iifname "wan" dnat to udp dport map @hosts',
    "address-restricted": (
        'iifname "wan" udp dport . ip saddr @called dnat to udp dport map @hosts'
    ),
}
"""Inbound rules by NAT kind, beyond the replies that conntrack always admits."""


def rules(home: Home) -> str:
    """Return the nftables rules of a router."""
    ports = "fully-random" if home.kind == "symmetric" else ""
    let_in = INBOUND_RULES.get(home.kind, "")
    return RULES.format(timeout_s=home.timeout_s, ports=ports, let_in=let_in)


def find_program(name: str) -> str:
    """Return the path of a program; an ordinary user's PATH often lacks sbin."""
    if platform.system() != "Linux":
        reason = 'real NATs need Linux: use carrier="virtual", or a Linux container'
        raise ClusterError(reason)
    path = shutil.which(name) or shutil.which(name, path="/usr/sbin:/sbin")
    if path is None:
        reason = f"the program {name} is missing: install the package {PACKAGES[name]}"
        raise ClusterError(reason)
    return path


@undebugged_children()
def why_no_routers() -> str:
    """Return why NATs cannot be built on real sockets here; empty if they can.

    A child process builds one: kernels and containers refuse different steps.
    """
    try:
        for name in PACKAGES:
            find_program(name)
        probe = [*command(__name__), PROBE_FLAG]
        done = subprocess.run(
            probe, capture_output=True, text=True, timeout=private.PROBE_TIMEOUT_S
        )
    except (ClusterError, OSError, subprocess.TimeoutExpired) as error:
        return str(error)
    if done.returncode:
        return done.stderr.strip() or f"the probe ended with status {done.returncode}"
    return ""


@contextmanager
def in_namespace(namespace: str) -> Iterator[None]:
    """Switch this thread to a network namespace inside the ``with`` block."""
    with ExitStack() as stack:
        what = "the network behind a router cannot be entered"
        with os_errors_as(TransportError, what):
            back = stack.enter_context(open(CURRENT_NAMESPACE, "rb"))
            with open(namespace, "rb") as there:
                private.call_libc("setns", there.fileno(), private.CLONE_NEWNET)
        stack.callback(private.call_libc, "setns", back.fileno(), private.CLONE_NEWNET)
        yield


def main() -> None:
    """Build the NATs that a folder describes, then serve packet sockets on request."""
    try:
        if sys.argv[1] == PROBE_FLAG:
            private.enter_private_network()
            home = Home("full-cone", "198.18.0.1", (("10.0.0.2", 7000),))
            _build([home], "198.18.0.0/15")
            return
        folder = Path(sys.argv[1])
        network = sys.argv[2]
        homes = msgspec.json.decode((folder / "homes").read_bytes(), type=list[Home])
        built = _build(homes, network)
    except (OSError, P2PError) as error:
        sys.exit(str(error))
    (folder / "built").write_bytes(msgspec.json.encode([home for _, home in built]))
    with socket.create_server(str(folder / "door"), family=socket.AF_UNIX) as server:
        os.write(1, b"routers are up\n")
        while True:
            with suppress(OSError, ValueError), server.accept()[0] as client:
                router, _ = built[int(client.recv(16))]
                with (
                    in_namespace(router),
                    socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as sock,
                ):
                    socket.send_fds(client, [b"+"], [sock.fileno()])


def _build(homes: list[Home], network: str) -> list[tuple[str, str]]:
    """Build the NATs; return each one's router and LAN network namespaces."""
    if not is_in_private_network():
        reason = "routers are built inside a cluster's private network alone"
        raise ClusterError(reason)
    built = [(new_namespace(), new_namespace()) for _ in homes]
    _prepare(ip_forward=1)
    lines = [f"route add local {network} dev lo"]
    for number, (home, (router, _)) in enumerate(zip(homes, built, strict=True)):
        lines += [
            f"link add r{number} type veth peer name wan netns {router}",
            f"link set r{number} {LINK_OPTIONS}",
            f"route add {home.outside} dev r{number} table local",
        ]
    run_ip(*lines)
    with ThreadPoolExecutor(BUILD_THREADS) as pool:
        list(pool.map(partial(_configure_router, network), homes, built))
    return built


def _configure_router(network: str, home: Home, namespaces: tuple[str, str]) -> None:
    router, inside = namespaces
    gateway = home.inside[0][0].rpartition(".")[0] + ".1"
    with in_namespace(router):
        _prepare(ip_forward=1)
        run_script("nft", "-f", rules(home))
        for name in ("udp_timeout", "udp_timeout_stream"):
            _set_sysctl(f"netfilter/nf_conntrack_{name}", home.timeout_s)
        run_ip(
            f"link add lan type veth peer name eth0 netns {inside}",
            f"link set lan {LINK_OPTIONS}",
            f"link set wan {LINK_OPTIONS}",
            f"address add {gateway}/24 dev lan",
            f"address add {home.outside} dev wan",
            f"route add {network} via {GATEWAY} dev wan onlink",
        )
    with in_namespace(inside):
        _prepare(ip_forward=0)
        run_ip(
            "link set lo up",
            f"link set eth0 {LINK_OPTIONS}",
            *(f"address add {host}/24 dev eth0" for host, _ in home.inside),
            f"route add {network} via {gateway}",
        )


def is_in_private_network() -> bool:
    """Return whether this process has its own user namespace, which maps one user."""
    return Path("/proc/self/uid_map").read_text().split()[2:] == ["1"]


def new_namespace() -> str:
    """Return the path of a new network namespace, which lives as long as we do."""
    with in_namespace(CURRENT_NAMESPACE):
        private.call_libc("unshare", private.CLONE_NEWNET)
        return f"/proc/{os.getpid()}/fd/{os.open(CURRENT_NAMESPACE, os.O_RDONLY)}"


def _prepare(ip_forward: int) -> None:
    _set_sysctl("ipv4/ip_forward", ip_forward)
    with suppress(FileNotFoundError):  # its traffic would clutter every capture
        _set_sysctl("ipv6/conf/default/disable_ipv6", 1)


def _set_sysctl(name: str, value: int) -> None:
    try:
        Path("/proc/sys/net", name).write_text(str(value))
    except OSError as error:
        if error.errno not in (errno.EROFS, errno.EACCES, errno.EPERM):
            raise
        reason = (
            f"a NAT needs its own network settings, but writing /proc/sys/net/{name} "
            f"is denied ({error.strerror}), as by Docker's AppArmor profile or its "
            f"read-only /proc/sys. {private.CONTAINER_REMEDY}"
        )
        raise ClusterError(reason) from error


def run_script(name: str, option: str, *lines: str) -> None:
    """Run ``ip`` or ``nft`` on a script, in this thread's network namespace."""
    argv = [find_program(name), option, "-"]
    script = "\n".join(lines) + "\n"
    done = subprocess.run(argv, input=script, capture_output=True, text=True)
    if done.returncode:
        reason = f"{name} says: {done.stderr.strip()}"
        raise ClusterError(reason)


run_ip = partial(run_script, "ip", "-batch")
