"""The pictures of a flood, of random walks and of supernodes."""

from collections import Counter
from dataclasses import replace
from typing import Any

from p2pkit.core import Address, Event
from p2pkit.core.description import Chart, Drawing, Hue, Look, Overview, Trail
from p2pkit.protocols.gnutella.config import HitRouted
from p2pkit.protocols.gnutella.messages import Query
from p2pkit.protocols.gnutella.random_walk import Walker
from p2pkit.protocols.gnutella.servent import Gnutella
from p2pkit.protocols.gnutella.ultrapeer import Supernodes
from p2pkit.protocols.spread_drawing import arrival, latest_spread

SEARCHER, OWNER, UNREACHED = "searches", "has a match", "not reached"
REACHED, EXPIRED, ASKED = "reached (number: hops)", "TTL ran out", "got the query"
QUERY, DUPLICATE, HIT = "query, first copy", "duplicate", "hit returning"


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
            guid, course = message.guid, self.router.course_of(link, message)
            walker = course.number + 1 if isinstance(course, Walker) else 0
            is_known, step = guid in self.router.reverse_path, course.crossed(message)
            event = QueryArrived(guid, link.peer, message.ttl, is_known, walker, step)
            self.ctx.emit(event)
        super().receive_stream(stream, message)


class WalkScene(FloodScene):
    """A servent of the scene of random walks."""


def _look(node: Gnutella) -> Look:
    data = node.ctx.me.address, len(node.links.open())
    if isinstance(node, Supernodes):
        return Look("ultrapeer" if node.election.is_ultrapeer else "leaf", data=data)
    return Look(data=data)


def _draw_search(overview: Overview) -> dict[str, Look]:
    """Return looks with the latest query, its hits, and its cost beside a flood's."""
    if not (spread := latest_spread(overview)):
        return {}
    searcher, query = next((name, one.what) for name, one in spread.items())
    events = [(one.node, one.event) for one in overview.records]
    copies = [(k, x) for k, x in events if type(x) is QueryArrived and x.query == query]
    hits = [(k, x) for k, x in events if type(x) is HitRouted and x.query == query]
    owners = {x.sender for _, x in hits if x.hops == 1}
    steps = {x.walker: x.step for _, x in copies if x.walker}
    expired = {name for name, x in copies if x.ttl == 1 and not x.is_duplicate}
    trails = [x for k in spread if not steps for x in arrival(k, spread[k], QUERY)]
    for name, x in copies:
        if x.walker:
            label = f"step {x.step}" * (x.step == steps[x.walker])
            trails.append(Trail((x.sender, name), label, f"walker {x.walker}"))
        elif x.is_duplicate:
            trails.append(Trail((x.sender, name), "", DUPLICATE, dashed=True))
    trails += [Trail((hit.sender, name), "", HIT) for name, hit in hits]
    looks = {}
    for name, look in overview.looks.items():
        heard, is_owner = spread.get(name), look.data and look.data[0] in owners
        color = look.color or (REACHED if heard else UNREACHED)
        ring = ASKED if look.color else EXPIRED * (name in expired and not steps)
        looks[name] = look._replace(
            color=SEARCHER if name == searcher else OWNER if is_owner else color,
            badge=str(heard.hops) if heard and not look.color else "",
            rings=[ring] if heard and ring else [],
        )
    cost = dict(Counter(one.color for one in trails))
    if steps:  # a flood costs 2E - n + 1, see ``flooding.py``
        flood = 1 + sum(x.data[1] - 1 for x in looks.values() if x.data)
        cost = {"walkers' steps": len(copies), "a flood to all": flood}
    first = next(iter(looks))  # any node can carry them, and the searcher may be dead
    return looks | {first: looks[first]._replace(trails=trails, values=cost)}


_COLORS: dict[str, Hue] = {SEARCHER: "red", OWNER: "green", HIT: "green"}
_REACH: dict[str, Hue] = _COLORS | {REACHED: "orange", UNREACHED: "gray"}
_TIERS: dict[str, Hue] = _COLORS | {"ultrapeer": "purple", "leaf": "cyan"}

FLOOD = Drawing(
    _look,
    Chart("Messages of the latest search", "bars"),
    colors=_REACH | {EXPIRED: "purple", QUERY: "orange", DUPLICATE: "pink"},
    edges={"ultrapeer": "purple", "leaf": "faint"},
    combine=_draw_search,
)
WALKS = replace(FLOOD, colors=_REACH | {"walker 1": "blue", "walker 2": "purple"})
# Only a `FloodScene` reports duplicates.
PLAIN = replace(FLOOD, chart=Chart("Latest search, without duplicates", "bars"))
TIERS = replace(PLAIN, colors=_TIERS | {ASKED: "orange", QUERY: "orange"})
