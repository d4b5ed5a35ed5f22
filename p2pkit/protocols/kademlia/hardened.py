"""Defenses against Sybil and eclipse attacks, each enabled by its own setting.

Ids are free for an attacker; addresses in many subnets and the trust of many peers are
not. `max_per_net` limits the contacts per subnet, `paths` keeps one malicious node from
misleading a whole lookup, and `bep42` ties an id to its address. Without them
`make_table` and `make_lookup` return the classes of ``table.py`` and ``lookup.py``.
The limit: an attacker with k subnets really is closest to the key, and so ends every
path.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from functools import lru_cache
from ipaddress import ip_address, ip_network

from p2pkit.core import Contact, Rng
from p2pkit.protocols.kademlia.bucket import InsertResult
from p2pkit.protocols.kademlia.lookup import Candidate, Lookup, State
from p2pkit.protocols.kademlia.messages import KademliaConfig
from p2pkit.protocols.kademlia.table import RoutingTable


def make_table(own: int, config: KademliaConfig) -> RoutingTable:
    """Return a plain or hardened routing table, depending on the settings."""
    k = config.k
    max_misses = config.max_misses
    if config.max_per_net:
        return HardenedTable(own, k, max_misses, config.max_per_net)
    return RoutingTable(own, k, max_misses)


def make_lookup(
    target: int, own: Contact, config: KademliaConfig, alpha: int | None = None
) -> Lookup:
    """Return a single-path or disjoint-path lookup, depending on the settings.

    `alpha` sets the concurrency of a bucket refresh, which needs only one path.
    """
    k = config.k
    d = config.paths
    if alpha is not None or d == 1:
        return make_path(target, own, k, alpha or config.alpha, config)
    each = max(1, config.alpha // d)
    paths = [make_path(target, own, k, each, config) for _ in range(d)]
    return DisjointLookup(target, own, config, paths)


def make_path(
    target: int, own: Contact, k: int, alpha: int, config: KademliaConfig
) -> Lookup:
    """Return a single-path lookup, with a subnet limit if one is configured."""
    if not config.max_per_net:
        return Lookup(target, own, k, alpha)
    lookup = HardenedLookup(target, own, k, alpha)
    lookup.max_per_net = config.max_per_net
    return lookup


# Subnet limits: the routing table, and a lookup's k closest, hold at most `max_per_net`
# contacts per /24, and the earliest stay. So a thousand ids in one /24 get one of k
# slots, not all. Source: libtorrent's ``restrict_routing_ips`` and
# ``restrict_search_ips``; aMule allows 2 per /24 in a bin, 10 in total.

SPARES_PER_NET = 2  # extra candidates kept per /24, in case the others fail


@lru_cache(maxsize=1 << 14)
def net_of(host: str) -> bytes:
    """Return a host's subnet prefix: 3 bytes for IPv4 (/24), 8 for IPv6 (/64).

    Examples
    --------
    >>> net_of("127.9.1.7") == net_of("127.9.1.8") != net_of("127.9.2.8")
    True
    """
    packed = ip_address(host).packed
    return packed[:3] if len(packed) == 4 else packed[:8]


class HardenedTable(RoutingTable):
    """A routing table with at most `max_per_net` contacts and replacements per /24."""

    def __init__(self, own: int, k: int, max_misses: int, max_per_net: int) -> None:
        super().__init__(own, k, max_misses)
        self.max_per_net = max_per_net

    def would_accept(self, contact: Contact) -> bool:
        """Return whether both the peer's bucket and its subnet have a free slot."""
        return super().would_accept(contact) and self._net_has_slot(contact)

    def on_response(self, contact: Contact, now: float) -> InsertResult:
        """Record a response; refuse a new peer whose subnet is at the limit."""
        bucket = self.bucket(contact.id)
        known = contact.id in bucket.entries or contact.id in bucket.replacements
        if not known and not self._net_has_slot(contact):
            return InsertResult.REFUSED
        return super().on_response(contact, now)

    def _net_has_slot(self, contact: Contact) -> bool:
        known = [
            *self,
            *(x for bucket in self.buckets for x in bucket.replacements.values()),
        ]
        nets = [net_of(entry.contact.address[0]) for entry in known]
        return nets.count(net_of(contact.address[0])) < self.max_per_net


class HardenedLookup(Lookup):
    """A lookup whose k closest candidates include at most `max_per_net` per /24."""

    max_per_net = 1

    def _k_closest(self) -> list[Candidate]:
        near = (self.candidates[gap] for gap in self.order)
        live = (peer for peer in near if peer.state is not State.FAILED)
        return limit_per_net(live, self.max_per_net)[: self.k]

    def _forget_farthest(self) -> None:
        kept: Counter[bytes] = Counter()
        for gap in list(self.order):
            candidate = self.candidates[gap]
            net = net_of(candidate.contact.address[0])
            kept[net] += candidate.state is not State.FAILED
            too_many = kept[net] > self.max_per_net + SPARES_PER_NET
            if too_many and candidate.state is State.HEARD:
                del self.candidates[gap]
                self.order.remove(gap)
        super()._forget_farthest()


def limit_per_net(candidates: Iterable[Candidate], max_per_net: int) -> list[Candidate]:
    """Keep the first `max_per_net` candidates of each subnet; 0 keeps all."""
    taken: Counter[bytes] = Counter()
    kept = []
    for candidate in candidates:
        net = net_of(candidate.contact.address[0]) if max_per_net else b""
        if not max_per_net or taken[net] < max_per_net:
            taken[net] += 1
            kept.append(candidate)
    return kept


# Disjoint paths: one malicious node can mislead a path, but not the other paths. With a
# fraction m of malicious nodes and h hops, a path succeeds with probability (1 - m) **
# h, and one of d paths with 1 - (1 - (1 - m) ** h) ** d. The initial candidates are
# split among the paths, returned contacts stay on their path, and no peer is queried
# twice. A path ends when its k closest have responded on any path, so d paths that
# agree cost little more than one. Source: I. Baumgart and S. Mies, "S/Kademlia", ICPADS
# 2007, section 4.3, where each path needs k responses of its own.


class DisjointLookup(Lookup):
    """A lookup over d disjoint paths, with the interface of `Lookup`.

    `paths` holds one lookup per path, all for the same target. The result, like each
    path, has at most `max_per_net` contacts per /24.
    """

    def __init__(
        self, target: int, own: Contact, config: KademliaConfig, paths: Sequence[Lookup]
    ) -> None:
        super().__init__(target, own, config.k, config.alpha)
        self.paths = paths
        self.max_per_net = config.max_per_net
        self.owners: dict[int, Lookup] = {}  # querying path, by peer distance
        self.assigned = 0

    def add(self, contacts: Iterable[Contact]) -> None:
        """Distribute new candidates round-robin, each to one path."""
        for contact in contacts:
            gap = contact.id ^ self.target
            known = gap in self.owners or any(gap in path.order for path in self.paths)
            if not known:
                self.paths[self.assigned % len(self.paths)].add([contact])
                self.assigned += 1

    def step(self, now: float) -> list[Candidate]:
        """Return the peers to query now on all paths; `done` once all have ended."""
        ask: list[Candidate] = []
        for path in self.paths:
            self._sync_states(path)
            asked = path.step(now)
            self.owners |= {self._distance(peer): path for peer in asked}
            ask += asked
        for peer in ask:
            self._note_request(peer)
        self.done = all(path.done for path in self.paths)
        return ask

    def on_reply(self, peer: Candidate, named: Sequence[Contact], now: float) -> None:
        """Record a peer's response; only its lookup path gets the returned contacts."""
        self._path_of(peer).on_reply(peer, named, now)
        self.trigger = peer.trigger.reply_to(peer.number)

    def on_slow(self, peer: Candidate) -> None:
        """Record that a peer is slow."""
        self._path_of(peer).on_slow(peer)
        self.trigger = peer.trigger

    def on_failure(self, peer: Candidate, now: float) -> None:
        """Record that a peer timed out or refused."""
        self._path_of(peer).on_failure(peer, now)
        self.trigger = peer.trigger

    def closest(self) -> list[Candidate]:
        """Return the k closest candidates that responded, closest first.

        Each path contributes k / d, and only the rest are chosen by distance. Otherwise
        attackers on one path, who can choose close ids, would take every slot.
        """
        ends = [path.closest() for path in self.paths]
        share = self.k // len(ends)
        first = self._nearest([peer for end in ends for peer in end[:share]])
        rest = self._nearest([peer for end in ends for peer in end])
        chosen = dict.fromkeys(gap for near in (first, rest) for gap in near)
        near = limit_per_net((rest[gap] for gap in chosen), self.max_per_net)[: self.k]
        return sorted(near, key=self._distance)

    def _sync_states(self, path: Lookup) -> None:
        """Update a path's candidates with the results of queries on other paths."""
        for gap, owner in self.owners.items():
            if owner is not path and gap in path.candidates:
                path.candidates[gap].state = owner.candidates[gap].state

    def _path_of(self, peer: Candidate) -> Lookup:
        return self.owners[self._distance(peer)]

    def _distance(self, peer: Candidate) -> int:
        return peer.contact.id ^ self.target

    def _nearest(self, peers: Iterable[Candidate]) -> dict[int, Candidate]:
        """Return the distinct peers keyed by distance, closest first."""
        return dict(sorted({self._distance(peer): peer for peer in peers}.items()))


# Address-derived ids: the first 21 bits must come from a hash of the IP address, so an
# address has few possible positions. Local addresses are exempt. Source: BEP 42. Its
# text says eight bytes are hashed, but its test vectors match the CRC32C of *four*.

_MASK4 = bytes.fromhex("030f3fff")
_MASK6 = bytes.fromhex("0103070f1f3f7fff")
_PREFIX_BITS = 21


def is_valid_id(node_id: int, host: str, *, exempt: bool = True) -> bool:
    """Return whether an id is valid under BEP 42 for the IP address `host`.

    With `exempt`, local addresses may use any id, as the standard specifies.
    """
    if exempt and is_local(host):
        return True
    first = id_prefix(host, node_id & 7) >> (32 - _PREFIX_BITS)
    return node_id >> (160 - _PREFIX_BITS) == first


def make_id(host: str, rng: Rng) -> int:
    """Return a random id that is valid for `host` under BEP 42."""
    node_id = rng.getrandbits(160)
    free_bits = 160 - _PREFIX_BITS
    first = id_prefix(host, node_id & 7) >> (32 - _PREFIX_BITS)
    return first << free_bits | node_id & ((1 << free_bits) - 1)


@lru_cache(maxsize=1 << 15)
def id_prefix(host: str, r: int) -> int:
    """Return the 32-bit hash whose first 21 bits an id at `host` must start with.

    `host` is an IP address; `r` is the id's last byte, of which 3 bits are hashed.
    """
    packed = ip_address(host).packed
    mask = _MASK4 if len(packed) == 4 else _MASK6
    masked = bytearray(a & b for a, b in zip(packed, mask, strict=False))
    masked[0] |= (r & 7) << 5
    return crc32c(bytes(masked))


def crc32c(data: bytes) -> int:
    """Return the Castagnoli CRC of `data`.

    Examples
    --------
    >>> hex(crc32c(b"123456789"))
    '0xe3069283'
    """
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


EXEMPT_NETS = tuple(
    ip_network(network)
    for network in (
        "10.0.0.0/8",
        "100.64.0.0/10",
        "127.0.0.0/8",
        "169.254.0.0/16",
        "172.16.0.0/12",
        "192.168.0.0/16",
        "::1/128",
        "fc00::/7",
        "fe80::/10",
        "fec0::/10",
    )
)
"""Networks exempt from the id check: BEP 42's, and those libtorrent 2.1 adds.

Python's `is_private` also covers the documentation and benchmarking ranges, for which
libtorrent does enforce the check.
"""


@lru_cache(maxsize=1 << 14)
def is_local(host: str) -> bool:
    """Return whether a host is in a network that is exempt from BEP 42."""
    address = ip_address(host)
    return any(address in net for net in EXEMPT_NETS)
