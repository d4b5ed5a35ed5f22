"""Supernodes: ultrapeers search on behalf of their leaves.

What it shows: a middle ground between flooding and a central server. Capable nodes
carry the search traffic. The others connect to a few of them, upload their keywords,
and receive only queries that they can probably answer. When an ultrapeer fails, its
leaves find another.
Source: Singla and Rohrs, "Ultrapeers" (2002); Rohrs, "Query Routing" (2002); Fisk,
"Dynamic Query Protocol" (2003). Read first: ``servent.py``, ``election.py``.
Read next: ``query_tables.py``, ``dynamic_query.py``.
"""

from collections.abc import Iterator, Sequence
from typing import Any, ClassVar

from msgspec import msgpack, structs

from p2pkit.core import (
    Address,
    BothContext,
    Edge,
    LocalProtocolError,
    Operation,
    Recent,
)
from p2pkit.protocols._saved import load
from p2pkit.protocols.gnutella import dynamic_query, messages
from p2pkit.protocols.gnutella.config import ROLES, Role, SupernodesConfig
from p2pkit.protocols.gnutella.election import (
    BOOTSTRAP,
    LEAF,
    ULTRAPEER,
    Election,
    declared_role,
)
from p2pkit.protocols.gnutella.flooding import Coin, Everybody
from p2pkit.protocols.gnutella.host_cache import MAX_TRY_HOSTS, HostCache
from p2pkit.protocols.gnutella.links import (
    BUSY,
    HandshakePolicy,
    Headers,
    Link,
    Links,
    hosts_header,
)
from p2pkit.protocols.gnutella.maintenance import Connector
from p2pkit.protocols.gnutella.query_tables import QueryTables
from p2pkit.protocols.gnutella.random_walk import Walker
from p2pkit.protocols.gnutella.router import Router
from p2pkit.protocols.gnutella.rules import Courses, Rule
from p2pkit.protocols.gnutella.servent import Gnutella, SavedState

# The handshake of ultrapeers and leaves: declaring roles and admitting peers.
#
# The initiator declares its role. A leaf accepts no connections; an ultrapeer accepts
# ultrapeers and leaves while it has free slots; a bootstrap node accepts none and only
# refers peers to ultrapeers. Every rejection lists other ultrapeers to try.

SHIELDED_LEAF_503 = "GNUTELLA/0.6 503 I am a shielded leaf"
NO_LEAF_SLOT = "GNUTELLA/0.6 503 No place for a leaf"
REFERRAL = "GNUTELLA/0.6 503 Try these ultrapeers"
NOT_FOR_LEAVES = "GNUTELLA/0.6 503 I am looking for ultrapeers"


class UltrapeerPolicy(HandshakePolicy):
    """The handshake policy of an ultrapeer or leaf; the node sets `election`."""

    config: SupernodesConfig
    election: Election

    def capabilities(self, link: Link) -> Headers:
        is_ultrapeer = self.election.is_ultrapeer
        routing = ("x-query-routing", "0.1"), ("x-ultrapeer-query-routing", "0.1")
        needed: Headers = ()
        if is_ultrapeer and link.greeting.line:  # a response, not a request
            needed = (("x-ultrapeer-needed", str(self.election.is_needed)),)
        role = ("x-ultrapeer", str(is_ultrapeer))
        guides = (("x-dynamic-querying", "0.1"),) if is_ultrapeer else ()
        # Our biased walks need the actual degree, while X-Degree gives the maximum.
        links = ("x-links", str(self.config.degree))
        return *super().capabilities(link), links, role, *routing, *guides, *needed

    def degree(self) -> int:
        """Return the maximum links to ultrapeers; real leaves require at least 16."""
        if self.election.is_leaf:
            return self.config.ultrapeers_per_leaf
        return self.config.max_links

    def check_offer(self, link: Link, streams: int) -> str:
        """Record the peer's role; return a 503 status line, or "" to accept it."""
        self._record_role(link)
        if self.election.role == BOOTSTRAP:
            if link.role == ULTRAPEER and link.is_listening:
                self.election.known.put(link.peer, None)
            return REFERRAL
        if self.election.is_leaf:
            return SHIELDED_LEAF_503
        leaves = self.election.count(LEAF)
        has_leaf_slot = leaves < self.config.max_leaves
        if link.role == LEAF:
            self.election.refused_leaves += not has_leaf_slot
            return "" if has_leaf_slot else NO_LEAF_SLOT
        # A leaf that is still in its handshake does not use an ultrapeer slot either.
        linked = self.election.links.by_stream.values()
        ultrapeers = streams - sum(other.role == LEAF for other in linked)
        has_slot = ultrapeers <= self.config.max_links
        # A peer that offers to be an ultrapeer may become our leaf instead.
        may_yield = link.role == ULTRAPEER and not self.election.is_needed
        return "" if has_slot or (may_yield and has_leaf_slot) else BUSY

    def check_response(self, link: Link) -> str:
        """Record the responder's role; return a 503 status line, or "" to accept it."""
        self._record_role(link)
        if link.role == LEAF or (link.role == "stream" and self.election.is_leaf):
            return NOT_FOR_LEAVES
        return ""

    def final_headers(self, link: Link) -> Headers:
        """Step down to leaf if no ultrapeer is needed, and announce the new role."""
        self.election.demote_if_unneeded(link)
        return (("x-ultrapeer", "False"),) if self.election.is_leaf else ()

    def try_headers(self, link: Link) -> Headers:
        """Return the ``X-Try-Ultrapeers`` header."""
        return hosts_header("x-try-ultrapeers", self._sample_known(link.peer))

    def crawler_headers(self) -> Headers:
        there = [link for link in self.links() if link.is_listening]
        ultrapeers = [link.peer for link in there if link.role != LEAF]
        if self.election.role == BOOTSTRAP:
            ultrapeers = self._sample_known(self.ctx.me.address)
        return (
            ("x-ultrapeer", str(self.election.is_ultrapeer)),
            *hosts_header("peers", ultrapeers),
            *hosts_header("leaves", (link.peer for link in there if link.role == LEAF)),
        )

    def _sample_known(self, but: Address) -> list[Address]:
        """Return a random sample of known ultrapeers, enough for one header."""
        known = list(self.election.known) or self.hosts.known()
        if self.election.is_ultrapeer:
            linked = (link for link in self.links() if link.role == ULTRAPEER)
            known = [link.peer for link in linked if link.is_listening]
        able = [address for address in known if address != but]
        return self.ctx.rng.sample(able, min(MAX_TRY_HOSTS, len(able)))

    def _record_role(self, link: Link) -> None:
        link.role = declared_role(link)
        link.has_table = bool(link.greeting.header("x-query-routing"))


# How ultrapeers and leaves find ultrapeers to connect to.
#
# A servent follows referrals until it has enough links, trying each address once per
# maintenance round. A capable servent that finds no ultrapeer becomes one. A leaf that
# loses an ultrapeer still has others, and looks for a replacement at once.

REASON_NO_SLOT = "no ultrapeer has a place for a leaf"
REASON_REQUESTED = "an ultrapeer has turned leaves away and asked for help"

PROMOTE = 6
"""The p2pkit vendor message that asks a leaf to become an ultrapeer."""

MAX_TRIED = 400
"""Maximum addresses remembered as already tried in one maintenance round."""


class UltrapeerConnector(Connector):
    """Maintains the links to ultrapeers; the node sets `election`."""

    config: SupernodesConfig
    election: Election

    def __init__(
        self, ctx: BothContext, config: SupernodesConfig, hosts: HostCache, links: Links
    ) -> None:
        super().__init__(ctx, config, hosts, links)
        self._tried: Recent[Address, bool] = Recent(MAX_TRIED)  # True for a leaf
        self._is_referred = False  # whether a bootstrap node has answered

    def join(self, contacts: Sequence[Address]) -> Operation[int]:
        """Look for ultrapeers among the contacts and their referrals."""
        self._tried.clear()
        self.election.since_s = self.ctx.now()
        self.election.begin()
        if not contacts:
            self.election.start_network()
        return super().join(contacts)

    def grow(self) -> None:
        """Start a maintenance round: dial ultrapeers, even those tried before."""
        self._tried.clear()
        self._retry_known()
        self._promote_leaf()
        self._dial_untried()
        self._finish_joins()

    def grow_slowly(self) -> None:
        """Dial new addresses, and when a retry is due, the old ones."""
        if self.is_retry_due:
            for peer, is_leaf in list(self._tried.items()):
                # A leaf that becomes an ultrapeer dials ultrapeers, but no leaves.
                if self.election.is_leaf or not is_leaf:
                    del self._tried[peer]
        self._promote_leaf()
        self._dial_untried()

    def asks_for_addresses(self) -> bool:
        """Ask in every round as a leaf, since a new ultrapeer cannot dial us."""
        return self.is_retry_due or self.election.is_leaf

    def on_up(self, link: Link) -> None:
        """Handle a new link, whose initiator may have stepped down to a leaf."""
        if not link.outbound and link.greeting.header("x-ultrapeer").lower() == "false":
            link.role = LEAF
        if link.role == LEAF:
            self.hosts.forget(link.peer)  # leaves accept no connections
        if self._exceeds_slots(link):
            self.links.close(link, 503, "No place")
        else:
            super().on_up(link)

    def on_down(self, link: Link) -> None:
        """Handle a closed or refused link, and look for a replacement."""
        self._is_referred |= link.greeting.line == REFERRAL
        if link.greeting.line == SHIELDED_LEAF_503 and link.peer in self._tried:
            self._tried[link.peer] = True
        link.is_broken &= link.role != LEAF  # a lost leaf comes back by itself
        super().on_down(link)
        self._dial_untried()
        self._finish_joins()

    def on_vendor(self, link: Link, message: messages.Vendor) -> bool:
        """Handle a request to become an ultrapeer; return False for other messages."""
        if (message.vendor, message.selector) != (messages.VENDOR, PROMOTE):
            return False
        if link.role == ULTRAPEER and self.election.promote(REASON_REQUESTED):
            self.reconnect("Becoming an ultrapeer")
        return True

    def reconnect(self, why: str) -> None:
        """Close all links after a role change, and look for new ones."""
        for link in list(self.links.by_stream.values()):
            self.links.close(link, 200, why)
        self.grow()

    def missing_links(self) -> int:
        """Return how many links to ultrapeers are missing."""
        return self.election.missing_links() if self.config.grow else 0

    def _is_first(self) -> bool:
        return self._is_referred and self.election.is_ultrapeer

    def _has_room(self) -> bool:
        if self.election.is_ultrapeer:
            limit = min(2 * self.config.degree, self.config.max_links)
            return self.election.count(ULTRAPEER) < limit
        return self.missing_links() > 0

    def _dial_candidates(self) -> None:
        if not self.is_stalled:  # or each retry of a dead peer would redial our leaves
            super()._dial_candidates()

    def _dial_untried(self) -> None:
        """Dial one untried address for each missing link."""
        lacking = self.missing_links()
        but = self.links.peers() | set(self._tried)
        for peer in self.hosts.pick(self.ctx.rng, lacking, but):
            self._tried.put(peer, False)
            self.links.dial(peer)

    def _finish_joins(self) -> None:
        """Finish joins once dialing ends; become an ultrapeer if we found none."""
        undecided = any(not link.is_open for link in self.links.by_stream.values())
        if undecided or self.links.dialing:
            return
        if not self.election.count(ULTRAPEER) and self.election.promote(REASON_NO_SLOT):
            self._tried.clear()
            self._dial_untried()
            if self.links.dialing:
                return
        super()._finish_joins()

    def _promote_leaf(self) -> None:
        """Ask one of our leaves to become an ultrapeer, if we had to refuse others."""
        leaves = [link for link in self.links.open() if link.role == LEAF]
        if self.election.refused_leaves and leaves:
            leaf = self.ctx.rng.choice(leaves)
            guid = messages.new_guid(self.ctx.rng)
            request = messages.vendor_message(guid, PROMOTE, b"")
            self.ctx.send_stream(leaf.stream, request)
        self.election.refused_leaves = 0

    def _exceeds_slots(self, link: Link) -> bool:
        """Return whether a new link exceeds our limit on leaves or on ultrapeers."""
        if link.role == LEAF:  # concurrent handshakes or demotions can overbook
            slots = 0 if self.election.is_leaf else self.config.max_leaves
            return self.election.count(LEAF, link) >= slots
        roles = (ULTRAPEER, "stream")
        others = sum(self.election.count(role, link) for role in roles)
        if self.election.is_leaf:  # if dialed, we were an ultrapeer until just now
            return not link.outbound or others >= self.config.ultrapeers_per_leaf
        return not link.outbound and others >= self.config.max_links


class Supernodes(Gnutella):
    """One servent, which is an ultrapeer, a leaf, or a bootstrap node."""

    Config: ClassVar[type[SupernodesConfig]] = SupernodesConfig
    courses = Courses(Everybody(), Coin, Walker, dynamic_query.Guided)
    policy_class: ClassVar[type[HandshakePolicy]] = UltrapeerPolicy
    connector_class: ClassVar[type[Connector]] = UltrapeerConnector
    router_class: ClassVar[type[Router]] = dynamic_query.UltrapeerRouter
    config: SupernodesConfig
    policy: UltrapeerPolicy
    connector: UltrapeerConnector
    router: dynamic_query.UltrapeerRouter

    def __init__(
        self, ctx: BothContext, config: SupernodesConfig | None = None
    ) -> None:
        config = self.Config.of(config)
        if config.speeds_kbit:
            speed_kbit = ctx.rng.choice(config.speeds_kbit)
            config = self.Config.of(config, speed_kbit=speed_kbit)
        super().__init__(ctx, config)
        self.election = Election(config, self.links)
        self.tables = QueryTables(self.library, self.election)
        self.policy.election = self.connector.election = self.election
        self.router.election = self.election
        self.router.tables = self.tables
        self.router.guides = Recent(dynamic_query.MAX_DYNAMIC_QUERIES)
        self.handlers[messages.RouteReset] = self.tables.on_reset
        self.handlers[messages.RoutePatch] = self.tables.on_patch
        self.handlers[messages.Vendor] = self._on_vendor

    def search(
        self,
        text: str,
        rule: Rule | str = "dynamic",
        ttl: int | None = None,
        want: float = 1,
    ) -> Operation[list[messages.Hit]]:
        """Search for files whose names have all these words; see `Gnutella.search`.

        The rule is `Dynamic` unless another one is given.
        """
        rule = dynamic_query.Dynamic() if rule == "dynamic" else rule
        return super().search(text, rule, ttl, want)

    def share(self, name: str, data: bytes = b"") -> int:
        """Share a file; return its number."""
        number = super().share(name, data)
        self.tables.on_change()
        return number

    def unshare(self, number: int) -> None:
        """Stop sharing a file."""
        super().unshare(number)
        self.tables.on_change()

    def save(self) -> bytes:
        """Return a servent's state, and the role if it differs from the setting."""
        mode = self.election.mode
        state = load(super().save(), SavedState)
        role = None if mode == self.config.role else mode
        return msgpack.encode(structs.replace(state, role=role))

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned."""
        if not saved.isascii() and (role := load(saved, SavedState).role):
            self.election.mode = role
            self.election.begin()
        super().restore(saved)

    def take_role(self, role: Role) -> str:
        """Become an ultrapeer, a leaf or a bootstrap node, or enter the election.

        Closes all links and looks for new ones; returns the new role.

        Raises
        ------
        LocalProtocolError
            If there is no such role.
        """
        if role not in ROLES:
            reason = f"there is no role {role!r}: say {', '.join(ROLES)}"
            raise LocalProtocolError(reason)
        self.election.mode = role
        before = self.election.role
        self.election.begin()
        after = self.election.role
        self.election.role = before
        self.election.set_role(after, "it was told to")
        self.connector.reconnect("Another role")
        return self.election.role

    def on_up(self, link: Link) -> None:
        super().on_up(link)
        if link.is_open and link.stream in self.links.in_use:
            self.tables.on_up(link)

    def on_down(self, link: Link) -> None:
        self.tables.on_down(link)
        super().on_down(link)

    def neighbors(self) -> Iterator[Edge]:
        """Yield the peers of open links; those of a leaf are all of kind ``leaf``."""
        for edge in super().neighbors():
            yield Edge(LEAF, edge.to) if self.election.is_leaf else edge

    def inspect(self) -> dict[str, Any]:
        """Return `Gnutella.inspect` plus the role and the number of peers by role."""
        return super().inspect() | {
            "role": self.election.role,
            "leaves": self.election.count(LEAF),
            "ultrapeers": self.election.count(ULTRAPEER),
            "speed_kbit": self.config.speed_kbit,
        }

    def _on_vendor(self, link: Link, message: messages.Vendor) -> None:
        if not self.connector.on_vendor(link, message):
            self.neighborhood.on_vendor(link, message)

    def stop(self) -> None:
        self.tables.stop()
        super().stop()
