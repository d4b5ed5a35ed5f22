"""The assignment of nodes to NATs, and their addresses.

Fault rules treat what is sent to a shared symmetric router as sent to its first node.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

import msgspec

from p2pkit.cluster.options import Options, require_int
from p2pkit.cluster.processes.addresses import MAX_PORT, NETS, Addresses
from p2pkit.core import Address, ClusterError, brief, validate
from p2pkit.faults.nat import KINDS, MAPPING_TIMEOUT_S, Home

if TYPE_CHECKING:
    from p2pkit.protocols.traversal import TraversalConfig

PUBLIC_PREFIX = "198.18"
"""The cluster's public network: a /16 reserved for benchmarks (RFC 2544)."""

MAX_NODES_PER_NAT = 250
RENDEZVOUS_NODES = 128


class Router(NamedTuple):
    """A NAT and the nodes behind it, for ``Cluster(routers=[...])``.

    Parameters
    ----------
    kind : {"full-cone", "address-restricted", "port-restricted", "symmetric"}
        The NAT type, see ``docs/routers.md``.
    nodes : int or iterable of int
        The nodes behind it, which reach each other directly.
    timeout_s : int
        Idle seconds after which a UDP mapping expires.
    """

    kind: str
    nodes: int | Iterable[int]
    timeout_s: int = MAPPING_TIMEOUT_S


Placement = Mapping[str, float | Iterable[int]] | Iterable[Router] | Router
"""NAT placement: `Router`s, or a dict from NAT type to nodes (list or fraction)."""


class Layout(Addresses):
    """The addresses of a cluster with routers.

    A router has the public address that its first node would have had without it.
    """

    def __init__(self, wanted: Placement, traversal: Any, options: Options) -> None:
        super().__init__("own", options.port, alone=True)
        if options.carrier == "real" and options.launcher is not None:
            reason = "routers are built on one machine: leave out launcher= or routers="
            raise ClusterError(reason)
        if options.carrier == "real" and options.network != "private":
            reason = 'routers need network="private", or carrier="virtual": give one'
            raise ClusterError(reason)
        if options.addresses != "own":
            reason = "routers need an address for each node: leave out addresses="
            raise ClusterError(reason)
        self.homes: list[Home] = []
        self.places: dict[int, tuple[int, Address]] = {}  # by node: NAT index, address
        for router in _parse_routers(wanted, options.nodes):
            self._add(router, options.nodes)
        self.public = [self.of(i) for i in range(options.nodes) if i not in self.places]
        self.traversal = _traversal(traversal, self.public)

    def of(self, index: int, ahead: int = 0) -> Address:
        """Return the listening address of a node."""
        if index in self.places:
            return self.places[index][1]
        host, port = super().of(index)
        return f"{PUBLIC_PREFIX}.{host.split('.', 2)[2]}", port

    @property
    def network(self) -> str:
        """The network of the public nodes and of the NATs' public addresses."""
        return f"{PUBLIC_PREFIX}.0.0/16"

    @property
    def facts(self) -> dict[str, Any]:
        """The settings that a run folder records, so that the run can be repeated."""
        routers = [home._asdict() for home in self.homes]
        return {"routers": routers, "traversal": msgspec.to_builtins(self.traversal)}

    def of_attackers(
        self, count: int, machines: int, honest: int, before: int
    ) -> list[Address]:
        """Raise `ClusterError`: attacker confinement does not support NATs."""
        reason = "attackers do not run among routers: make a cluster without routers="
        raise ClusterError(reason)

    def _add(self, router: Router, size: int) -> None:
        kind = str(router.kind).lower().replace(" ", "-").replace("_", "-")
        wanted = f"a router is one of {', '.join(KINDS)}"
        validate(kind in KINDS, wanted, router.kind, ClusterError)
        if not 1 <= require_int("a router's timeout_s", router.timeout_s) <= 86_400:
            reason = f"a router's timeout_s is 1 to 86,400, not {router.timeout_s}"
            raise ClusterError(reason)
        nodes = _indexes(router.nodes, size)
        most = min(MAX_NODES_PER_NAT, MAX_PORT + 1 - (self.port or 0))
        wanted = f"a router has 1 to {most} nodes behind it"
        validate(1 <= len(nodes) <= most, wanted, len(nodes), ClusterError)
        outside, port = self.of(nodes[0])
        net = "10.{}.{}".format(*divmod(nodes[0], NETS))
        inside = tuple((f"{net}.{2 + i}", port + i) for i in range(len(nodes)))
        for index, address in zip(nodes, inside, strict=True):
            if index in self.places:
                reason = f"node {index} is behind two routers: name it once"
                raise ClusterError(reason)
            self.places[index] = len(self.homes), address
        self.homes.append(Home(kind, outside, inside, int(router.timeout_s)))


def _traversal(wanted: Any, public: list[Address]) -> TraversalConfig | None:
    """Return the settings of the NAT traversal layer; None if it is disabled."""
    from p2pkit.protocols.traversal import TraversalConfig

    if wanted is False:
        return None
    config = TraversalConfig() if wanted is True else wanted
    if not isinstance(config, TraversalConfig):
        reason = f"traversal is True, False or a TraversalConfig, not {brief(wanted)}"
        raise ClusterError(reason)
    rendezvous = config.rendezvous or tuple(public[:RENDEZVOUS_NODES])
    if not rendezvous:
        reason = "all nodes are behind routers: leave one public, where the others meet"
        raise ClusterError(reason)
    other = config.other or f"{PUBLIC_PREFIX}.255.1:{rendezvous[0][1] % 65_535 + 1}"
    return TraversalConfig.of(config, rendezvous=rendezvous, other=other)


def _parse_routers(wanted: Any, size: int) -> list[Router]:
    if isinstance(wanted, Mapping):
        return list(_router_per_node(wanted, size))
    is_many = isinstance(wanted, Iterable) and not isinstance(wanted, Router)
    routers = list(wanted) if is_many else [wanted]
    if not all(isinstance(router, Router) for router in routers):
        reason = (
            'routers are given as {"port-restricted": 2 / 3}, {"symmetric": [4, 5]} or '
            f'[Router("full-cone", [4, 5])], not as {brief(wanted)}'
        )
        raise ClusterError(reason)
    return routers


def _router_per_node(wanted: Mapping[str, Any], size: int) -> Iterator[Router]:
    """Yield one NAT per node; a fraction selects the last unassigned nodes."""
    free = dict.fromkeys(range(size))
    shares = {k: v for k, v in wanted.items() if not isinstance(v, Iterable)}
    for kind in [kind for kind in wanted if kind not in shares]:
        for index in _indexes(wanted[kind], size):
            free.pop(index, None)
            yield Router(kind, index)
    total = 0.0
    taken = 0
    for kind, share in shares.items():
        is_share = (isinstance(share, float) and 0 < share <= 1) or share == 0
        if not is_share or round((total + share) * size) - taken > len(free):
            reason = (
                f"invalid share {brief(share)} for {brief(kind)}: pass fractions "
                "such as 0.25 that add up to at most 1.0, or a list of nodes"
            )
            raise ClusterError(reason)
        total += share
        while taken < round(total * size):
            taken += 1
            yield Router(kind, free.popitem()[0])


def _indexes(nodes: Any, size: int) -> list[int]:
    is_many = isinstance(nodes, Iterable) and not isinstance(nodes, str)
    listed = nodes if is_many else [nodes]
    indexes = [require_int("a node behind a router", node) for node in listed]
    for index in indexes:
        if not -size <= index < size:
            reason = f"there is no node {index} for a router: they are 0 to {size - 1}"
            raise ClusterError(reason)
    return [index % size for index in indexes]
