"""What the drawings of gossip, broadcast and search share: the latest item's spread."""

from msgspec.structs import astuple

from p2pkit.core import Heard
from p2pkit.core.description import Hue, Look, Overview, Trail

SOURCE = "publisher"
REACHED = "delivered (number: hops)"
WAITING = "not delivered yet"
KNEW = "knew it already"
BROADCAST_COLORS: dict[str, Hue] = {SOURCE: "red", REACHED: "green", WAITING: "gray"}

SUSCEPTIBLE = "susceptible: has not heard it"
INFECTIVE = "infective: spreads it"
REMOVED = "removed: lost interest"
TOLD = "told the rumor"
RUMOR_COLORS: dict[str, Hue] = {
    REMOVED: "blue",
    INFECTIVE: "purple",
    SUSCEPTIBLE: "gray",
    TOLD: "red",
}


def is_a(value: object, name: str) -> bool:
    """Return whether a value's class has this name; a pasted listing has its own."""
    return type(value).__name__ == name


def latest_spread(overview: Overview) -> dict[str, Heard]:
    """Return how the item that was started last reached each node, by name."""
    records = sorted(
        overview.records, key=lambda record: record.at_s
    )  # hosts send batches
    heard = [
        (record.node, record.event)
        for record in records
        if isinstance(record.event, Heard)
    ]
    # A key may be written again, and a publisher that does not subscribe has no event.
    firsts = {event.what: i for i, (_, event) in reversed(list(enumerate(heard)))}
    starts = [i for i in firsts.values() if getattr(heard[i][1], "topic", "")]
    starts = [i for i in starts if heard[i][1].hops <= 1]  # or its start is not known
    starts += [i for i, (_, event) in enumerate(heard) if event.sender is None]
    since = heard[max(starts) :] if starts else []
    return {name: event for name, event in since if event.what == since[0][1].what}


def known_before(overview: Overview, spread: dict[str, Heard]) -> dict[str, Heard]:
    """Return the receipts of the nodes that had an item before its latest `spread`."""
    items = [heard.what for heard in spread.values()][:1]  # they are all the same
    return {
        record.node: record.event
        for record in overview.records
        if isinstance(record.event, Heard) and record.event.what in items
        if record.node not in spread
    }


def arrival(name: str, heard: Heard | None, color: str = "first copy") -> list[Trail]:
    """Return the arrow on which an item reached a node, if it came from a peer."""
    return [Trail((heard.sender, name), "", color)] if heard and heard.sender else []


def draw_broadcast(overview: Overview) -> dict[str, Look]:
    """Return looks with the latest message's publisher, deliveries and hop counts."""
    spread = latest_spread(overview)
    knew = known_before(overview, spread)
    looks = {}
    for name, look in overview.looks.items():
        if heard := spread.get(name):
            looks[name] = look._replace(
                color=REACHED if heard.sender else SOURCE,
                badge=str(heard.hops),
                trails=[*look.trails, *arrival(name, heard)],
            )
        elif name in knew and not look.color:
            looks[name] = look._replace(color=KNEW)
        elif spread and not look.color:
            looks[name] = look._replace(color=WAITING)
    return looks


def draw_rumor(overview: Overview) -> dict[str, Look]:
    """Color the nodes by the latest rumor, and draw who told it to whom.

    The `data` of a look is the number of known rumors, and the ids of the hot ones.
    """
    spread = latest_spread(overview)
    receipts = spread | known_before(overview, spread)
    looks = {}
    # A path from the trace is drawn with the present looks, in which nothing is hot.
    cooling = [x for x in overview.upcoming if is_a(x.event, "Cooled")]
    still_hot = {(x.node, *astuple(x.event)) for x in cooling}
    for name, look in overview.looks.items():
        known, hot = look.data or (0, ())
        if known and not spread:
            continue  # the latest rumor's start is no longer among the records
        heard = receipts.get(name) if known else None
        is_hot = heard and (heard.what in hot or (name, heard.what) in still_hot)
        color = INFECTIVE if is_hot else REMOVED
        color = color if heard else SUSCEPTIBLE
        trails = arrival(name, heard if name in spread else None, TOLD)
        looks[name] = Look(color, color[0].upper(), trails=trails)
    return looks
