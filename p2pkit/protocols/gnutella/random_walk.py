"""Random walks: a few walkers search, instead of a flood to all nodes.

What it shows: a walker costs one message per step, so popular files are cheap; k
walkers find a rare file in 1/k of the time of one, for few extra messages. Every few
steps each checks with the originator, by a direct datagram, whether to continue. That
costs two more messages each time, counted as `Vendor`.

Walkers are our extension of Gnutella: a query with TTL 1, which each servent reissues.
A servent that does not know the extension answers, and the walk ends there.

Source: Q. Lv et al., "Search and Replication in Unstructured Peer-to-Peer Networks",
ICS 2002, section 4.3; L. Adamic et al., "Search in Power-Law Networks", Phys. Rev. E 64
(2001), for walks that prefer neighbors with many links.
Read first: ``flooding.py``. Read next: ``rules.py``.
"""

from typing import TYPE_CHECKING, Annotated

import msgspec
from msgspec import Meta

from p2pkit.core import Address
from p2pkit.protocols.gnutella.links import Link
from p2pkit.protocols.gnutella.messages import Query
from p2pkit.protocols.gnutella.rules import Course, Rule

if TYPE_CHECKING:
    from p2pkit.protocols.gnutella.config import GnutellaConfig
    from p2pkit.protocols.gnutella.router import Router, Search

Steps = Annotated[int, Meta(ge=1, le=1_000_000)]
CheckInterval = Annotated[int, Meta(ge=1, le=64)]
"""Steps between checks with the originator; bounded to limit a forged walk's cost."""

Bias = Annotated[float, Meta(ge=0.0, le=16.0)]


class Walker(Course, frozen=True):
    """The state of one walker, carried in its query."""

    home: Address  # the originator, which answers the checks
    # The walker's index within its search, from 0
    number: Annotated[int, Meta(ge=0, le=1023)]
    steps: Steps  # links crossed, including the current one
    most: Steps  # maximum steps
    check_every: CheckInterval  # steps between checks with the originator
    bias: Bias  # see `RandomWalk`

    def relay(self, router: Router, link: Link, query: Query, is_news: bool) -> None:
        """Forward the walker; periodically ask the originator first whether to stop."""
        if self.steps >= self.most:
            return
        if self.steps % self.check_every:
            self.step(router, link, query)
        else:
            router.checks.ask(query.guid, self, lambda: self.step(router, link, query))

    def step(self, router: Router, link: Link, query: Query) -> None:
        """Move to a random neighbor, going back only from a dead end."""
        ahead = router.next_links(query, link) or [link]
        course = msgspec.structs.replace(self, steps=self.steps + 1)
        ext = router.courses.write(course)
        onward = msgspec.structs.replace(query, ttl=1, hops=0, ext=ext)
        router.send([choose_link(router, ahead, self.bias)], onward)

    def crossed(self, query: Query) -> int:
        return self.steps

    @property
    def is_far(self) -> bool:
        return True


class RandomWalk(Rule, frozen=True, kw_only=True):
    """Random walk search: each walker moves to one random neighbor per step."""

    # The number of walkers; each starts at an independently chosen neighbor
    walkers: Annotated[int, Meta(ge=1, le=1024)] = 16
    most: Steps = 1024  # maximum steps per walker
    check_every: CheckInterval = 4  # steps between checks (4 in the paper)
    # A neighbor is chosen in proportion to its degree to this power: 0 is uniform, 1
    # favors high degrees, and 16 nearly always picks the highest
    bias: Bias = 0.0
    # How long the search lasts; with its final ping, less than a call's 60 s on sockets
    walk_s: Annotated[float, Meta(gt=0)] = 50.0

    def begin(self, router: "Router", search: "Search") -> None:
        """Send each walker to its first neighbor."""
        home = router.ctx.me.address
        first = router.new_query(search, 1)
        neighbors = router.next_links(first)
        for number in range(self.walkers if neighbors else 0):
            walker = Walker(home, number, 1, self.most, self.check_every, self.bias)
            query = msgspec.structs.replace(first, ext=router.courses.write(walker))
            router.send([choose_link(router, neighbors, self.bias)], query)

    def lasts_s(self, config: "GnutellaConfig") -> float:
        return self.walk_s


def choose_link(router: Router, links: list[Link], bias: float) -> Link:
    """Return a random link, weighted by the peer's degree to the power `bias`."""
    if not bias:
        return router.ctx.rng.choice(links)
    weights = [float(max(1, link.degree)) ** bias for link in links]
    return router.ctx.rng.choices(links, weights)[0]
