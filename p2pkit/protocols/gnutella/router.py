"""Router: forwards queries, and returns hits along the reverse path.

A query is remembered by its id, with its incoming link, to drop duplicates and route
hits back. Its search rule chooses where it goes next. The table is bounded: an evicted
query counts as new again, and its hits are lost.
Source: RFC-Gnutella 0.6, section 2.2.7.1. Read next: ``rules.py``.
"""

from collections.abc import Callable, Iterable

import msgspec

from p2pkit.core import (
    Address,
    BothContext,
    Dropped,
    LocalProtocolError,
    Operation,
    PeerUnreachable,
    Recent,
    RemoteProtocolError,
    Step,
    Timer,
)
from p2pkit.protocols.gnutella.config import GnutellaConfig, HitRouted, QueryHeard
from p2pkit.protocols.gnutella.expanding_ring import ExpandingRing
from p2pkit.protocols.gnutella.flooding import Flood
from p2pkit.protocols.gnutella.links import Link
from p2pkit.protocols.gnutella.maintenance import PingHandler
from p2pkit.protocols.gnutella.messages import (
    Hit,
    Query,
    QueryHit,
    new_guid,
    next_hop_copy,
    sha1_of,
)
from p2pkit.protocols.gnutella.random_walk import RandomWalk
from p2pkit.protocols.gnutella.rules import Course, Courses, Rule, WalkerChecks
from p2pkit.protocols.gnutella.wire import read_steps, write_trailer

ROUTE_LOST = Dropped("a hit: the route of its query was evicted", "raise max_routes")


class Router:
    """Routes the queries and hits of one servent.

    `ctx` and `config` are the node's driver and settings. `links` returns the open
    links, `answer` returns the local hits for a query, and `courses` encodes the
    supported forwarding rules.
    """

    def __init__(
        self,
        ctx: BothContext,
        config: GnutellaConfig,
        links: Callable[[], Iterable[Link]],
        answer: Callable[[Query], Iterable[QueryHit]],
        courses: Courses,
    ) -> None:
        self.ctx = ctx
        self.config = config
        self.links = links
        self.answer = answer
        self.courses = courses
        # The reverse path: each query's incoming stream, or None for our own.
        self.reverse_path: Recent[bytes, Address | None] = Recent(config.max_routes)
        # Hits relayed per query that has no TTL, since only a count ends a cycle.
        self._beyond_ttl: Recent[bytes, int] = Recent(config.max_routes)
        self.searches: dict[bytes, Search] = {}
        # The stream on which each servent's hits arrive, for routing a Push.
        self.push_routes: Recent[bytes, Address] = Recent(config.max_routes)
        self.checks = WalkerChecks(ctx, config.check_s, self.searches)
        self.duplicates = 0

    def new_query(
        self, search: Search, ttl: int, course: Course | None = None
    ) -> Query:
        """Create and register a query for a search, without sending it."""
        course = course or self.courses.plain
        ext = self.courses.write(course)
        ttl = self.capped(ttl)
        query = Query(guid=new_guid(self.ctx.rng), ttl=ttl, text=search.text, ext=ext)
        search.queries.append(query.guid)
        self.searches[query.guid] = search
        self.reverse_path.put(query.guid, None)
        self.ctx.emit(QueryHeard(query.guid, None, 0))
        return query

    def capped(self, ttl: int) -> int:
        """Return a TTL that peers will honor, and warn if it is lower than `ttl`."""
        limit = self.config.max_ttl
        if ttl > limit:
            what = f"a query's hops beyond max_ttl={limit}, although its TTL is {ttl}"
            self.ctx.emit(Dropped(what, f"set max_ttl={ttl} or more on all nodes"))
        return min(ttl, limit)

    def next_links(self, query: Query, came_by: Link | None = None) -> list[Link]:
        """Return the links to forward a query on: all but the incoming one."""
        return [link for link in self.links() if link is not came_by]

    def send(self, links: Iterable[Link], query: Query) -> None:
        search = self.searches.get(query.guid)
        for link in links:
            self.ctx.send_stream(link.stream, query)
            if search is not None:
                search.asked.add(link)

    def forget(self, search: Search) -> None:
        """Forget a finished search; hits that arrive later are dropped."""
        for guid in search.queries:
            self.searches.pop(guid, None)

    def on_query(self, link: Link, query: Query) -> None:
        """Answer a query if it is new, and forward it according to its `Course`."""
        course = self.course_of(link, query)
        is_new = query.guid not in self.reverse_path
        if is_new:
            self.reverse_path.put(query.guid, link.stream)
            if course.is_far:
                self._beyond_ttl.put(query.guid, 0)
            self.ctx.emit(QueryHeard(query.guid, link.peer, course.crossed(query)))
            self._answer(link, query, course)
        else:
            self.duplicates += 1  # not a violation: the overlay has cycles
        course.relay(self, link, query, is_new)

    def course_of(self, link: Link, query: Query) -> Course:
        """Return the forwarding rule for a query that arrived on `link`."""
        return self.courses.read(query) if query.ext else self.courses.plain

    def on_hit(self, link: Link, hit: QueryHit) -> None:
        """Deliver a hit to our search, or forward it along the reverse path.

        Raises `RemoteProtocolError` if no query with its GUID is known.
        """
        is_full = len(self.reverse_path) == self.config.max_routes
        if hit.guid not in self.reverse_path:
            if is_full:
                self.ctx.emit(ROUTE_LOST)
            raise RemoteProtocolError("hit for an unknown query")
        self.push_routes.put(hit.servent, link.stream)
        self.ctx.emit(HitRouted(hit.guid, link.peer, hit.hops + 1))
        back = self.reverse_path[hit.guid]
        if back is None:
            if (search := self.searches.get(hit.guid)) is not None:
                hops = read_steps(hit.trailer) or hit.hops + 1
                search.on_hit(self.ctx.now(), hit, hops)
        elif self._beyond_ttl.get(hit.guid, MAX_HITS) < MAX_HITS:
            self._beyond_ttl[hit.guid] += 1
            hops = min(hit.hops + 1, self.config.max_ttl - 1)
            self.ctx.send_stream(back, msgspec.structs.replace(hit, ttl=1, hops=hops))
        elif hit.ttl > 1:
            self.ctx.send_stream(back, next_hop_copy(hit))
        elif is_full:  # a route that was evicted and learned again may form a cycle
            self.ctx.emit(ROUTE_LOST)

    def _answer(self, link: Link, query: Query, course: Course) -> None:
        for hit in self.answer(query):
            if course.is_far:
                trailer = write_trailer(course.crossed(query))
                hit = msgspec.structs.replace(hit, ttl=1, trailer=trailer)
            self.ctx.send_stream(link.stream, hit)


# Searches: each collects hits until it has enough or times out.

ANSWERED = "answered"

MAX_TEXT_BYTES = 256
"""Maximum length of a query's text; real servents drop longer queries."""

MAX_HITS = 10_000
"""Maximum files, and maximum QueryHit messages, per search."""

RULES: dict[str, Rule] = {
    "flood": Flood(),
    "ring": ExpandingRing(),
    "walk": RandomWalk(walkers=1),
    "walks": RandomWalk(),
}
"""The search rules by name, as used on the command line."""


class Search(Operation[list[Hit]]):
    """One search: its queries and the hits received so far.

    `began_s` is its start time and `number` its sequence number at the servent. `text`
    holds the keywords, and the search ends once it has `want` hits.
    """

    def __init__(self, began_s: float, number: int, text: str, want: int) -> None:
        super().__init__("search", number=number, began_s=began_s)
        self.text = text
        self.want = want
        self.hits: list[Hit] = []
        self.queries: list[bytes] = []  # GUIDs; an expanding ring sends several
        self.asked: set[Link] = set()
        self._seen: set[tuple[bytes, int]] = set()
        self._answers: list[Step] = []

    def on_hit(self, now_s: float, hit: QueryHit, hops: int) -> None:
        """Add the results from a servent that is `hops` links away."""
        servent = int.from_bytes(hit.servent, "big")
        self._answers.append(
            Step(servent, hops, self.began_s, now_s, ANSWERED, parent=0)
        )
        for result in hit.results:
            known = (hit.servent, result.index)
            if known not in self._seen:
                self._seen.add(known)
                fields = (result.name, result.size_bytes, result.index, hit.address)
                self.hits.append(Hit(*fields, hit.servent, hops, sha1_of(result.ext)))
        if len(self.hits) >= min(self.want, MAX_HITS) or len(self._answers) >= MAX_HITS:
            self.end()

    def end(self) -> None:
        self.steps = tuple(self._answers)
        self._result_step = 1  # the first hit
        self.finish(self.hits)


class Searches:
    """The active searches of one servent."""

    def __init__(self, router: Router, pongs: PingHandler) -> None:
        self.ctx = router.ctx
        self.config = router.config
        self.router = router
        self._pongs = pongs
        self._started = 0
        self._timers: dict[Search, Timer] = {}

    def begin(self, text: str, rule: Rule, want: int) -> Search:
        """Start a search with the given rule.

        Raises `LocalProtocolError` if the text is too long or contains a zero byte.
        """
        if len(text.encode()) > MAX_TEXT_BYTES or "\0" in text:
            reason = f"a question has up to {MAX_TEXT_BYTES} bytes and no zero among "
            raise LocalProtocolError(reason + "them: search for fewer words")
        self._started += 1
        search = Search(self.ctx.now(), self._started, text, want)
        lasts_s = rule.lasts_s(self.config)
        self._timers[search] = self.ctx.after(lasts_s, lambda: self._expire(search))

        def ended(operation: Operation[list[Hit]]) -> None:
            self._timers.pop(search).cancel()
            self.router.forget(search)
            self.ctx.emit(operation.event())

        search.then(ended)
        if self.router.links():
            rule.begin(self.router, search)
        else:
            reason = f"this node has no link to a peer to ask for {text!r}: "
            search.fail(PeerUnreachable(reason + "connect it, or try again later"))
        return search

    def _expire(self, search: Search) -> None:
        """End a search; without hits, only once a queried neighbor answers a Ping.

        A query has no negative reply, so a cut link looks like a missing file.
        """

        def end(ping: Operation[float]) -> None:
            if ping.error is None:
                search.end()
            else:
                reason = f"no queried neighbor answers about {search.text!r}: "
                search.fail(PeerUnreachable(reason + "try again later"))

        if search.hits or not search.queries:
            search.end()
        else:
            asked = [x for x in self.router.links() if x in (search.asked or [x])]
            limit_s = self.config.handshake_s if asked else 0.0
            self._pongs.ping_any(asked, search.queries[0], limit_s).then(end)

    def stop(self) -> None:
        for timer in self._timers.values():
            timer.cancel()


def rule_of(rule: Rule | str, ttl: int | None) -> Rule:
    """Resolve a rule or a rule's name, and apply `ttl` to it.

    Raises `LocalProtocolError` if the name is unknown or the rule has no TTL to set.
    """
    if ttl == 0:  # to `Flood`, 0 means the default
        raise LocalProtocolError("ttl=0 would reach no peer: pass 1 or more, or None")
    if isinstance(rule, str):
        if rule not in RULES:
            reason = f"there is no rule {rule!r}: say {', '.join(RULES)}, or give one"
            raise LocalProtocolError(reason)
        rule = RULES[rule]
    return rule if ttl is None else type(rule).of(rule, ttl=ttl)
