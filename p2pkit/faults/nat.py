"""Routers that translate addresses (NAT): what they let out, and whom they let in.

What it shows: a router makes two choices. *Mapping*: does a socket keep its outside
port for every peer? *Filtering*: who may send to that port? The four kinds of the
textbook are four pairs of answers. Virtual time obeys the rules here; on sockets Linux
does the same work, see ``cluster/routers/namespaces.py``.
Source: RFC 4787, sections 4.1, 4.3 and 5; the names are those of RFC 3489, section 5.
Read next: ``protocols/traversal/discovery.py``.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable
from typing import Any, NamedTuple

from p2pkit.core import Address
from p2pkit.faults.link import Chance

KINDS = ("full-cone", "address-restricted", "port-restricted", "symmetric")

TIMEOUT_S = 30
"""How long a router remembers a silent flow; Linux's default for UDP."""

MAX_FLOWS = 65_536
"""A router with so many holes drops the packets of new flows."""


class Home(NamedTuple):
    """A router and the nodes behind it, whose ports differ."""

    kind: str
    outside: str  # the router's public address
    inside: tuple[Address, ...]
    timeout_s: int = TIMEOUT_S


class Nat:
    """The tables of one router."""

    def __init__(self, home: Home) -> None:
        self.home = home
        # (inside address, peer) -> outside port, which a symmetric router draws
        self._ports: dict[tuple[Address, Address], int] = {}
        # (outside port, who may send to it) -> inside address, and until when
        self._holes = OrderedDict[tuple[int, Any], tuple[Address, float]]()

    def outbound(
        self, source: Address, to: Address, now_s: float, rng: Chance
    ) -> Address | None:
        """Open a hole, if there is room; return the source as the outside sees it."""
        self._expire(now_s)
        kind, port = self.home.kind, source[1]
        if kind == "symmetric":
            port = self._ports.get((source, to)) or self._free_port(to, rng)
        if not self._has_room(port, to):
            return None
        if kind == "symmetric":
            self._ports[source, to] = port
        self._open(port, to, source, now_s)
        if kind == "address-restricted":
            self._open(port, to[0], source, now_s)
        elif kind == "full-cone":
            self._open(port, "anybody", source, now_s)
        return self.home.outside, port

    def inbound(self, sender: Address, port: int, now_s: float) -> Address | None:
        """Return who gets a datagram from outside; None if it finds no hole."""
        self._expire(now_s)
        for who in (sender, sender[0], "anybody"):
            if (port, who) in self._holes and self._has_room(port, sender):
                inside, _ = self._holes[port, who]
                self._open(port, sender, inside, now_s)
                return inside
        return None

    def mappings(self, now_s: float) -> list[tuple[Address, int, Any, float]]:
        """Return (inside address, outside port, allowed sender, seconds left) rows."""
        return [
            (inside, port, who, until_s - now_s)
            for (port, who), (inside, until_s) in self._holes.items()
            if until_s > now_s
        ]

    def _has_room(self, port: int, peer: Address) -> bool:
        return (port, peer) in self._holes or len(self._holes) < MAX_FLOWS

    def _open(self, port: int, who: Any, inside: Address, now_s: float) -> None:
        self._holes[port, who] = inside, now_s + self.home.timeout_s
        self._holes.move_to_end((port, who))  # so the first is the next to expire

    def _expire(self, now_s: float) -> None:
        while self._holes and next(iter(self._holes.values()))[1] <= now_s:
            (_, who), (inside, _) = self._holes.popitem(last=False)
            self._ports.pop((inside, who), None)

    def _free_port(self, to: Address, rng: Chance) -> int:
        while True:
            port = 1024 + int(rng.random() * (65_536 - 1024))
            if (port, to) not in self._holes:
                return port


class Internet:
    """All routers of a run, and the `public` nodes, which have none."""

    def __init__(self, homes: Iterable[Home], public: Iterable[Address] = ()) -> None:
        self._at = {home.outside: Nat(home) for home in homes}
        self._behind = {
            host: nat for nat in self._at.values() for host, _ in nat.home.inside
        }
        self._public = {address[0]: address for address in public}

    def nat_of(self, address: Address) -> Nat | None:
        """Return the NAT in front of a node; None for a public node."""
        return self._behind.get(address[0])

    def leave(
        self, source: Address, to: Address, now_s: float, rng: Chance
    ) -> Address | None:
        """Return the source that a packet shows; None if no route leads to `to`."""
        ours, theirs = self._behind.get(source[0]), self._behind.get(to[0])
        if ours is theirs:  # both public, or in one home
            return source
        if ours is None or theirs is not None or to[0] == ours.home.outside:
            return None
        return ours.outbound(source, to, now_s, rng)

    def enter(self, sender: Address, to: Address, now_s: float) -> Address | None:
        """Return whom a router at `to` hands a datagram; None if nobody."""
        nat = self._at.get(to[0])
        return nat.inbound(sender, to[1], now_s) if nat else None

    def caller(self, source: str, to: str) -> str | None:
        """Return the host that a stream seems to come from; None without a route."""
        ours, theirs = self._behind.get(source), self._behind.get(to)
        if ours is theirs:
            return source
        return ours.home.outside if ours and not theirs else None

    def node_at(self, address: Address) -> Address:
        """Return the node that speaks from an address, as fault rules name it.

        Where a port does not tell, the first node of a home stands for all of it.
        """
        if nat := self._at.get(address[0]):
            inside = nat.home.inside
            return next((one for one in inside if one[1] == address[1]), inside[0])
        return self._public.get(address[0], address)
