"""Expanding ring: flood with a small TTL, and increase it only if nothing is found.

What it shows: popular files are found nearby, so a full flood would be wasteful. Rare
files cost more than one flood, because each ring queries the inner nodes again.

Source: Q. Lv et al., "Search and Replication in Unstructured Peer-to-Peer Networks",
ICS 2002, section 4.2. Read first: ``flooding.py``. Read next: ``random_walk.py``.
"""

from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from p2pkit.protocols.gnutella.rules import Rule

if TYPE_CHECKING:
    from p2pkit.protocols.gnutella.config import GnutellaConfig
    from p2pkit.protocols.gnutella.router import Router, Search

Ttl = Annotated[int, Meta(ge=1, le=255)]


class ExpandingRing(Rule, frozen=True, kw_only=True):
    """Expanding ring search: flood with growing TTLs until enough is found."""

    # The TTL of each flood, capped at the servent's `max_ttl`
    ttls: Annotated[tuple[Ttl, ...], Meta(min_length=1, max_length=32)] = (1, 3, 5, 7)
    # Seconds to wait for hits before the next flood
    ring_s: Annotated[float, Meta(gt=0)] = 1.0

    def begin(self, router: "Router", search: "Search") -> None:
        self._flood(router, search, 0)

    def lasts_s(self, config: "GnutellaConfig") -> float:
        return self.ring_s * len(self.ttls)

    def _flood(self, router: Router, search: Search, number: int) -> None:
        if search.done or number == len(self.ttls):
            return
        query = router.new_query(search, self.ttls[number])
        router.send(router.next_links(query), query)
        router.ctx.after(self.ring_s, lambda: self._flood(router, search, number + 1))
