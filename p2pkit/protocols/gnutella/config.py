"""Settings and events of servents."""

from typing import Annotated, Literal, Self, get_args

from msgspec import Meta

from p2pkit.core import Address, Event, Heard, Settings

Seconds = Annotated[float, Meta(gt=0)]
Count = Annotated[int, Meta(ge=0, le=65_536)]
Slots = Annotated[int, Meta(ge=1, le=65_536)]

_UNLIMITED_PER_HOST = 65_536  # one for every port


class GnutellaConfig(Settings, frozen=True, kw_only=True):
    """Settings of a Gnutella node (a servent).

    Parameters
    ----------
    degree : int
        Number of links that the node maintains by opening connections.
    max_links : int
        Maximum links; further peers are redirected.
    max_per_host : int
        Maximum connections from one IP address. Real servents allow one, which requires
        an address per node. Below `max_links`, one host cannot take all links.
    grow : bool
        Whether to open links to addresses learned from peers. Otherwise the node keeps
        its initial links, as in a cluster with a topology.
    rejoin : bool
        Whether to redial lost peers even with enough links, so that a partition heals.
    ttl, max_ttl : int
        The TTL of the node's own queries, and the maximum TTL plus hops of any query: 7
        in the network of 2001. Up to 255 is allowed for experiments.
    handshake_s : float
        Handshake timeout.
    http_s : float
        Idle timeout of a file transfer.
    search_s : float
        How long a search waits for hits.
    check_s : float
        How long a walker waits for the originator's response before it retries or
        stops.
    upkeep_s : float
        Interval between link maintenance rounds.
    silence_s : float
        Idle timeout of a link; the peer is pinged after half of it.
    max_offenses : int
        Protocol violations tolerated on a link before it is closed.
    max_uploads : int
        Maximum concurrent uploads; further requests are asked to retry.
    one_hop : bool
        One-hop replication: neighbors exchange file lists and answer for each other.
    max_routes : int
        Maximum queries whose reverse path is remembered. The oldest is evicted, and
        then no longer recognized as a duplicate.
    max_hits : int
        Maximum files per QueryHit; 200 of the longest names still fit a message.
    speed_kbit : int
        The link speed that the node advertises.
    """

    degree: Annotated[int, Meta(ge=1, le=1024)] = 4
    max_links: Slots = 16
    max_per_host: Slots = 32
    grow: bool = True
    rejoin: bool = True
    ttl: Annotated[int, Meta(ge=1, le=255)] = 7
    max_ttl: Annotated[int, Meta(ge=1, le=255)] = 7
    handshake_s: Seconds = 5.0
    http_s: Seconds = 10.0
    search_s: Seconds = 3.0
    check_s: Seconds = 1.0
    upkeep_s: Seconds = 10.0
    silence_s: Seconds = 60.0
    max_offenses: Annotated[int, Meta(ge=1, le=1_000_000)] = 100
    max_uploads: Annotated[int, Meta(ge=1, le=1024)] = 8
    one_hop: bool = False
    max_routes: Annotated[int, Meta(ge=16, le=1_000_000)] = 10_000
    max_hits: Annotated[int, Meta(ge=1, le=200)] = 64
    speed_kbit: Count = 1000

    @property
    def _address_defenses(self) -> dict[str, tuple[object, ...]]:
        """The settings that need an IP address per node, and their values for "off"."""
        return {"max_per_host": (_UNLIMITED_PER_HOST,)}

    def fitted(self, *, links: int, one_host: bool) -> Self:
        """Return these settings adjusted for a fixed topology or a shared host."""
        return self.of(
            self,
            grow=self.grow and not links,
            max_links=max(self.max_links, links),
            max_per_host=_UNLIMITED_PER_HOST if one_host else self.max_per_host,
        )


Role = Literal["auto", "ultrapeer", "leaf", "bootstrap"]
ROLES: tuple[Role, ...] = get_args(Role)


class SupernodesConfig(GnutellaConfig, frozen=True, kw_only=True):
    """Settings of a servent that is an ultrapeer or a leaf.

    Parameters
    ----------
    role : str
        A fixed ``ultrapeer`` or ``leaf``; ``bootstrap``, which accepts no links and
        refers peers to ultrapeers; or ``auto``, for election.
    degree : int
        Links to other ultrapeers that an ultrapeer opens, if it has fewer.
    ttl : int
        The TTL of queries; 4 reaches far, because ultrapeers have many links.
    max_leaves : int
        Maximum leaves per ultrapeer (32 to 75 in servents of 2003).
    ultrapeers_per_leaf : int
        Ultrapeers that a leaf connects to, so that it survives the failure of one.
    needed_at : float
        Fraction of an ultrapeer's leaf slots in use at which it asks for more
        ultrapeers; 0 to 1.
    min_speed_kbit : int
        Minimum link speed of an ultrapeer.
    min_uptime_s : float
        Minimum uptime of an ultrapeer (an hour in real servents). The first node of a
        network is exempt.
    speeds_kbit : tuple of int
        Link speeds from which each servent draws its own. If empty, `speed_kbit`
        applies.
    table_s : float
        How long changes to the query routing table are batched before they are sent.
    """

    role: Role = "auto"
    degree: Annotated[int, Meta(ge=1, le=1024)] = 6
    max_links: Slots = 32
    ttl: Annotated[int, Meta(ge=1, le=255)] = 4
    max_leaves: Annotated[int, Meta(ge=0, le=1024)] = 32
    ultrapeers_per_leaf: Annotated[int, Meta(ge=1, le=16)] = 3
    needed_at: Annotated[float, Meta(ge=0.0, le=1.0)] = 0.75
    min_speed_kbit: Count = 0
    min_uptime_s: Annotated[float, Meta(ge=0)] = 0.0
    speeds_kbit: Annotated[tuple[Count, ...], Meta(max_length=1024)] = ()
    table_s: Seconds = 0.2


class QueryHeard(Heard, frozen=True):
    """A servent originated a query or received it for the first time."""


class HitRouted(Event, frozen=True):
    """A servent received a hit on the reverse path to the query's originator."""

    query: bytes  # the query's GUID
    sender: Address  # the neighbor that the hit came from
    hops: int  # links the hit has crossed


class Connected(Event, frozen=True):
    """A link to a peer was established."""

    peer: Address  # the peer's listening address
    role: str  # the kind of link, as in `neighbors`


class Disconnected(Event, frozen=True):
    """A link to a peer was closed."""

    peer: Address


class RoleChanged(Event, frozen=True):
    """A servent changed its role, for the given reason."""

    role: str
    reason: str
