"""Network address translation (NAT): a model of mapping and filtering behavior.

What it shows: a NAT makes two choices. *Mapping*: does a socket keep the same external
port for every peer? *Filtering*: which peers may send to that port? The four textbook
kinds are four pairs of answers. The simulator uses this model; on real sockets Linux
does the same work, see ``cluster/processes/namespaces.py``.
Source: RFC 4787, sections 4.1, 4.3 and 5; the names are those of RFC 3489, section 5.
Read next: ``protocols/traversal/discovery.py``.
"""

from collections import OrderedDict
from collections.abc import Iterable
from typing import Any, NamedTuple

from p2pkit.core import Address
from p2pkit.faults.link import Chance

KINDS = ("full-cone", "address-restricted", "port-restricted", "symmetric")

MAPPING_TIMEOUT_S = 30
"""How long a NAT keeps an idle mapping; Linux's default for UDP."""

MAX_FLOWS = 65_536
"""Maximum mappings per NAT; beyond it, packets of new flows are dropped."""


class Home(NamedTuple):
    """A NAT and the nodes behind it, which have distinct ports."""

    kind: str
    outside: str  # the NAT's public address
    inside: tuple[Address, ...]
    timeout_s: int = MAPPING_TIMEOUT_S


class Nat:
    """The mapping and filtering state of one NAT."""

    def __init__(self, home: Home) -> None:
        if home.kind not in KINDS:
            reason = f"a NAT is one of {', '.join(KINDS)}, not {home.kind!r}"
            raise ValueError(reason)
        self.home = home
        # (inside address, peer) -> outside port, random for a symmetric NAT
        self._ports: dict[tuple[Address, Address], int] = {}
        # (outside port, allowed sender) -> inside address and expiry time
        self._flows = OrderedDict[tuple[int, Any], tuple[Address, float]]()

    def outbound(
        self, source: Address, to: Address, now_s: float, rng: Chance
    ) -> Address | None:
        """Create or refresh a mapping; return the public source, or None if full."""
        self._expire(now_s)
        kind = self.home.kind
        port = source[1]
        if kind == "symmetric":
            port = self._ports.get((source, to)) or self._free_port(to, rng)
        if not self._has_capacity(port, to):
            return None
        if kind == "symmetric":
            self._ports[source, to] = port
        self._add_flow(port, to, source, now_s)
        if kind == "address-restricted":
            self._add_flow(port, to[0], source, now_s)
        elif kind == "full-cone":
            self._add_flow(port, "anybody", source, now_s)
        return self.home.outside, port

    def inbound(self, sender: Address, port: int, now_s: float) -> Address | None:
        """Return the inside address for an incoming datagram; None if filtered."""
        self._expire(now_s)
        for who in (sender, sender[0], "anybody"):
            if (port, who) in self._flows and self._has_capacity(port, sender):
                inside, _ = self._flows[port, who]
                self._add_flow(port, sender, inside, now_s)
                return inside
        return None

    def mappings(self, now_s: float) -> list[tuple[Address, int, Any, float]]:
        """Return (inside address, outside port, allowed sender, seconds left) rows."""
        return [
            (inside, port, who, until_s - now_s)
            for (port, who), (inside, until_s) in self._flows.items()
            if until_s > now_s
        ]

    def _has_capacity(self, port: int, peer: Address) -> bool:
        return (port, peer) in self._flows or len(self._flows) < MAX_FLOWS

    def _add_flow(self, port: int, who: Any, inside: Address, now_s: float) -> None:
        self._flows[port, who] = inside, now_s + self.home.timeout_s
        self._flows.move_to_end((port, who))  # so the first is the next to expire

    def _expire(self, now_s: float) -> None:
        while self._flows and next(iter(self._flows.values()))[1] <= now_s:
            (_, who), (inside, _) = self._flows.popitem(last=False)
            self._ports.pop((inside, who), None)

    def _free_port(self, to: Address, rng: Chance) -> int:
        while True:
            port = 1024 + int(rng.random() * (65_536 - 1024))
            if (port, to) not in self._flows:
                return port


class Internet:
    """All NATs of a run, and the `public` nodes, which are not behind one."""

    def __init__(self, homes: Iterable[Home], public: Iterable[Address] = ()) -> None:
        self._by_public_host = {home.outside: Nat(home) for home in homes}
        self._by_inside_host = {
            host: nat
            for nat in self._by_public_host.values()
            for host, _ in nat.home.inside
        }
        self._public = {address[0]: address for address in public}

    def nat_of(self, address: Address) -> Nat | None:
        """Return the NAT in front of a node; None for a public node."""
        return self._by_inside_host.get(address[0])

    def outbound(
        self, source: Address, to: Address, now_s: float, rng: Chance
    ) -> Address | None:
        """Return a packet's source after translation; None if `to` is unreachable."""
        source_nat = self._by_inside_host.get(source[0])
        to_nat = self._by_inside_host.get(to[0])
        if source_nat is to_nat:  # both public, or behind the same NAT
            return source
        if source_nat is None or to_nat is not None or to[0] == source_nat.home.outside:
            return None
        return source_nat.outbound(source, to, now_s, rng)

    def inbound(self, sender: Address, to: Address, now_s: float) -> Address | None:
        """Return the inside address to which a NAT at `to` forwards, or None."""
        nat = self._by_public_host.get(to[0])
        return nat.inbound(sender, to[1], now_s) if nat else None

    def stream_source(self, source: str, to: str) -> str | None:
        """Return a stream's source host after translation; None if unreachable."""
        source_nat = self._by_inside_host.get(source)
        to_nat = self._by_inside_host.get(to)
        if source_nat is to_nat:
            return source
        return source_nat.home.outside if source_nat and not to_nat else None

    def node_at(self, address: Address) -> Address:
        """Return the listening address of the node that `address` belongs to.

        If the port does not identify it, return the first node behind that NAT.
        """
        if nat := self._by_public_host.get(address[0]):
            inside = nat.home.inside
            return next(
                (private for private in inside if private[1] == address[1]), inside[0]
            )
        return self._public.get(address[0], address)
