"""Address allocation: one loopback IP per node in a /16, or one port per node.

On Linux all of 127.0.0.0/8 is local, and any user may bind any address in it. A cluster
reserves a /16 for its lifetime, so concurrent clusters of any users do not collide.

With shared addresses, the port of a dead node may be free, and another cluster that
gets it receives that node's traffic.
"""

import errno
import os
import socket
import sys
from contextlib import ExitStack
from ipaddress import IPv4Address
from itertools import product
from typing import Literal

from p2pkit.core import Address, ClusterError, TransportError

PORT = 6881
"""The port of nodes with their own IP address: BitTorrent's first standard port."""

MAX_NODES = 60_000
"""Maximum nodes per cluster; a /16 holds slightly more."""

MAX_VIRTUAL_NODES = 240_000
"""Maximum nodes in virtual time, which also uses the following /16s; about 10 GB."""

NETS = 250
"""Number of /24s that nodes spread over: many DHT clients keep one peer per /24."""

LAST_NET = 254
"""The last /24 available to nodes; the reserving socket is in the next one."""

NET_HOSTS = 254
"""Addresses in a /24, without the first and the last."""

MAX_CLUSTERS = 250
"""Maximum clusters with their own addresses on one machine: 127.2/16 to 127.251/16."""

MAX_CLAIMED_PORTS = 128
"""Maximum fixed shared ports that a cluster reserves; each takes a file descriptor."""

SEEDED_PLACES = 39_989
"""Sets of addresses that seeds choose from: a prime, below the ephemeral ports."""

MAX_PORT = 65_535
AddressMode = Literal["own", "shared"]


def default_kind() -> AddressMode:
    """Return ``own`` where all of 127.0.0.0/8 can be bound, else ``shared``."""
    return "own" if sys.platform == "linux" else "shared"


class Addresses:
    """Allocates the addresses of one cluster; `close` releases the /16.

    `kind` is "own" for one IP address per node, or "shared" for one port per node.
    `port` is the port of all nodes, or of the first; chosen if not given. With `alone`
    (virtual time or a private network) no collision is possible, so nothing is reserved
    and every cluster has the same addresses, unless it has another `seed`. That adds to
    the default port, or to the IP address if it is shared.
    """

    def __init__(
        self, kind: AddressMode, port: int | None, *, alone: bool, seed: int = 0
    ) -> None:
        shift = seed % SEEDED_PLACES
        self._shared_host = str(IPv4Address("127.0.0.1") + shift)
        self.kind = kind
        self.port = port
        self._claim = ExitStack()
        self._net = 1
        self._machines = self._claimed_ports = 0
        if kind == "own" and alone:
            self.port = port or PORT + shift
        elif kind == "own":
            self._claim_net(port)
        elif alone:
            self.port = port or 10_000

    def of(self, index: int, ahead: int = 0) -> Address:
        """Return the address of node `index`; port 0 lets the system choose.

        `index` counts honest nodes only. `ahead` is the number of ports that attackers
        have taken on a shared address. Raises `ClusterError` if a shared address runs
        out of ports, and `TransportError` if another cluster has the port.
        """
        if self.kind == "shared":
            index += ahead
            port = self.port + index if self.port else 0
            if port > MAX_PORT:
                reason = (
                    f"nodes that share an address from port {self.port} on have ports "
                    f"for {MAX_PORT + 1 - (self.port or 0):,}, not for {index + 1:,}: "
                    "give a lower port= when you make the cluster"
                )
                raise ClusterError(reason)
            if self._claimed_ports:
                self.claim_ports(index + 1)
            return self._shared_host, port
        lap, index = divmod(index, MAX_NODES)
        host, net = divmod(index, NETS)
        return f"127.{self._net + lap}.{net}.{host + 1}", self.port or PORT

    @property
    def network(self) -> str:
        """The /16 of the nodes' own addresses, such as ``127.5.0.0/16``."""
        return f"127.{self._net}.0.0/16"

    def of_attackers(
        self, count: int, machines: int, honest: int, before: int
    ) -> list[Address]:
        """Return addresses for attackers; those of one machine share a /24.

        Once a /24 is full, its addresses are reused with the next port.

        `count` attackers are spread round-robin over `machines`. `honest` and `before`
        are the numbers of existing honest nodes and attackers. Raises `ClusterError` if
        too few /24s are free.
        """
        if self.kind == "shared":
            return [self.of(honest + n, before) for n in range(count)]
        top = LAST_NET - self._machines  # honest nodes count up from 0
        free = max(0, top + 1 - min(honest, NETS))
        if not 1 <= machines <= min(free, count):
            reason = (
                f"{count} attackers are on 1 to {min(free, count)} machines, not on "
                f"{machines}: {free} networks are left for them beside {honest} nodes"
            )
            raise ClusterError(reason)
        self._machines += machines
        port = self.port or PORT
        places = []
        for number in range(count):
            place, machine = divmod(number, machines)
            ahead, place = divmod(place, NET_HOSTS)
            host = f"127.{self._net}.{top - machine}.{NET_HOSTS - place}"
            places.append((host, port + ahead))
        return places

    def close(self) -> None:
        self._claim.close()

    def claim_ports(self, count: int) -> None:
        """Reserve the first `count` fixed shared ports: a dead node's is unbound."""
        if self.kind == "shared" and self.port:
            for index in range(self._claimed_ports, min(count, MAX_CLAIMED_PORTS)):
                port = self.port + index
                try:
                    self._claim.enter_context(_reserve(f"port-{port}"))
                except OSError as error:
                    reason = (
                        f"cannot reserve 127.0.0.1:{port} ({error.strerror}): if "
                        "another cluster here has that port, leave out port="
                    )
                    raise TransportError(reason) from error
                self._claimed_ports += 1

    def _claim_net(self, port: int | None) -> None:
        # A port bound on all addresses, as by a BitTorrent client, is in use in every
        # net, so the next ports are tried too.
        ports = [port] if port else range(PORT, PORT + 9)
        for self.port, step in product(ports, range(MAX_CLUSTERS)):
            self._net = 2 + (os.getpid() + step) % MAX_CLUSTERS
            try:
                with _reserve(f"net-{self._net}") as held:
                    for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM):
                        sock = held.enter_context(socket.socket(socket.AF_INET, kind))
                        sock.bind((f"127.{self._net}.255.254", self.port))
                    self._claim = held.pop_all()
            except OSError as error:
                if error.errno not in (errno.EADDRINUSE, errno.EACCES):
                    reason = (
                        "this system gives no addresses in 127.0.0.0/8 "
                        f'({error.strerror}): use addresses="shared"'
                    )
                    raise TransportError(reason) from error
            else:
                return
        reason = (
            f"port {port or PORT} is taken in all of 127.0.0.0/8: end the program that "
            "listens on it everywhere, or give the cluster another port=; if "
            f'{MAX_CLUSTERS} clusters run on this machine, pass network="private"'
        )
        raise TransportError(reason)


def index_of(address: Address) -> int:
    """Return a node's index from its own IP address, on real sockets.

    Examples
    --------
    >>> index_of(Addresses("own", None, alone=True).of(251))
    251
    """
    net, host = map(int, address[0].split(".")[2:])
    return (host - 1) * NETS + net


def require_size(nodes: int, *, virtual: bool = False) -> None:
    """Raise `ClusterError` unless `nodes` is a valid cluster size."""
    most = MAX_VIRTUAL_NODES if virtual else MAX_NODES
    if not 1 <= nodes <= most:
        reason = f"a cluster has from 1 to {most:,} nodes, not {nodes:,}"
        raise ClusterError(reason)


def _reserve(name: str) -> ExitStack:
    """Hold a name among all users of this network; raise `OSError` if it is taken.

    Linux frees an abstract Unix socket when its process exits; others have none.
    """
    with ExitStack() as held:
        if sys.platform == "linux":
            held.enter_context(socket.socket(socket.AF_UNIX)).bind(f"\0p2pkit-{name}")
        return held.pop_all()
