"""The pictures of a flood, of random walks and of supernodes."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import replace
from typing import Any, NamedTuple

from p2pkit.core import Address, Event, Heard
from p2pkit.core.description import Chart, Drawing, Hue, Look, Overview, Trail
from p2pkit.protocols.gnutella.config import HitRouted
from p2pkit.protocols.gnutella.messages import Query
from p2pkit.protocols.gnutella.random_walk import Walker
from p2pkit.protocols.gnutella.servent import Gnutella
from p2pkit.protocols.gnutella.ultrapeer import Supernodes
from p2pkit.protocols.spread_drawing import arrival, latest_spread

SEARCHER = "searches"
OWNER = "has a match"
UNREACHED = "not reached"
REACHED = "reached (number: hops)"
EXPIRED = "TTL ran out"
ASKED = "got the query"
QUERY = "query, first copy"
DUPLICATE = "duplicate"
HIT = "hit returning"


class QueryArrived(Event, frozen=True):
    """A copy of a query arrived; `walker` is its number from 1, or 0 in a flood."""

    query: bytes
    sender: Address
    ttl: int
    is_duplicate: bool
    walker: int
    step: int


class FloodScene(Gnutella):
    """A servent that also records duplicates and revisits, so that they are drawn."""

    def receive_stream(self, stream: Address, message: Any) -> None:
        """Record a query, then handle the message as any servent does."""
        link = self.links.in_use.get(stream)
        if link is not None and isinstance(message, Query):
            guid = message.guid
            course = self.router.course_of(link, message)
            walker = course.number + 1 if isinstance(course, Walker) else 0
            is_known = guid in self.router.reverse_path
            step = course.crossed(message)
            event = QueryArrived(guid, link.peer, message.ttl, is_known, walker, step)
            self.ctx.emit(event)
        super().receive_stream(stream, message)


class WalkScene(FloodScene):
    """A servent of the scene of random walks."""


class _NodeData(NamedTuple):
    """What the picture of a search needs to know about each node."""

    address: Address
    degree: int


def _look(node: Gnutella) -> Look:
    data = _NodeData(node.ctx.me.address, len(node.links.open()))
    if isinstance(node, Supernodes):
        return Look("ultrapeer" if node.election.is_ultrapeer else "leaf", data=data)
    return Look(data=data)


Copies = list[tuple[str, QueryArrived]]
"""The copies of one query, each with the name of the node at which it arrived."""


def _draw_search(overview: Overview) -> dict[str, Look]:
    """Return looks with the latest query, its hits, and its cost beside a flood's."""
    spread = latest_spread(overview)
    if not spread:
        return {}
    searcher = next(iter(spread))
    query = spread[searcher].what
    copies = _events_of_query(overview, QueryArrived, query)
    hits = _events_of_query(overview, HitRouted, query)
    hit_trails = [Trail((hit.sender, name), "", HIT) for name, hit in hits]

    if any(copy.walker for _, copy in copies):
        trails = _copy_trails(copies) + hit_trails
        cost = {"walkers' steps": len(copies), "a flood to all": _flood_cost(overview)}
        expired = set()
    else:
        trails = _first_copy_trails(spread) + _copy_trails(copies) + hit_trails
        cost = dict(Counter(trail.color for trail in trails))
        expired = _where_ttl_ran_out(copies)

    owners = {hit.sender for _, hit in hits if hit.hops == 1}
    looks = {}
    for name, look in overview.looks.items():
        look = _with_reach(look, spread.get(name), has_expired=name in expired)
        if name == searcher:
            look = look._replace(color=SEARCHER)
        elif look.data and look.data.address in owners:
            look = look._replace(color=OWNER)
        looks[name] = look
    carrier = next(iter(looks))  # any node can carry them, and the searcher may be dead
    looks[carrier] = looks[carrier]._replace(trails=trails, values=cost)
    return looks


def _events_of_query[QueryEvent: (QueryArrived, HitRouted)](
    overview: Overview, kind: type[QueryEvent], query: object
) -> list[tuple[str, QueryEvent]]:
    """Return a query's events of one class, each with the name of its node."""
    return [
        (record.node, record.event)
        for record in overview.records
        if type(record.event) is kind and record.event.query == query
    ]


def _first_copy_trails(spread: Mapping[str, Heard]) -> list[Trail]:
    """Return the tree along which a flood first reached each node."""
    trails = []
    for name, heard in spread.items():
        trails += arrival(name, heard, QUERY)
    return trails


def _copy_trails(copies: Copies) -> list[Trail]:
    """Return a trail for each step of a walker, and for each duplicate of a flood."""
    last_steps = {copy.walker: copy.step for _, copy in copies}
    trails = []
    for name, copy in copies:
        link = copy.sender, name
        if copy.walker:
            is_last_step = copy.step == last_steps[copy.walker]
            label = f"step {copy.step}" if is_last_step else ""
            trails.append(Trail(link, label, f"walker {copy.walker}"))
        elif copy.is_duplicate:
            trails.append(Trail(link, "", DUPLICATE, dashed=True))
    return trails


def _where_ttl_ran_out(copies: Copies) -> set[str]:
    return {name for name, copy in copies if copy.ttl == 1 and not copy.is_duplicate}


def _flood_cost(overview: Overview) -> int:
    """Return the messages of a flood to all nodes: 2E - n + 1, see ``flooding.py``."""
    degrees = [look.data.degree for look in overview.looks.values() if look.data]
    return int(sum(degrees)) - len(degrees) + 1


def _with_reach(look: Look, heard: Heard | None, has_expired: bool) -> Look:
    """Return a node's look, showing whether and how the query reached it."""
    if look.color:  # it shows the node's tier, so a ring shows the query
        return look._replace(rings=[ASKED] if heard else [])
    if heard is None:
        return look._replace(color=UNREACHED)
    rings = [EXPIRED] if has_expired else []
    return look._replace(color=REACHED, badge=str(heard.hops), rings=rings)


_COLORS: dict[str, Hue] = {SEARCHER: "orange", OWNER: "green", HIT: "purple"}
_REACH: dict[str, Hue] = _COLORS | {REACHED: "blue", UNREACHED: "gray"}
_TIERS: dict[str, Hue] = _COLORS | {"ultrapeer": "purple", "leaf": "cyan", HIT: "pink"}

FLOOD = Drawing(
    _look,
    Chart("Messages of the latest search", "bars"),
    colors=_REACH | {EXPIRED: "cyan", QUERY: "red", DUPLICATE: "pink"},
    edges={"leaf": "faint"},
    combine=_draw_search,
)
WALKS = replace(FLOOD, colors=_REACH | {"walker 1": "red", "walker 2": "cyan"})
# Only a `FloodScene` reports duplicates, without which the chart would mislead.
PLAIN = replace(FLOOD, chart=None)
TIERS = replace(
    PLAIN,
    colors=_TIERS | {ASKED: "blue", QUERY: "red"},
    edges={"ultrapeer": "purple", "leaf": "faint"},
)
