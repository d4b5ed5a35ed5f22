"""Epidemics: what became of a rumor, from events and counters.

Works for every protocol whose nodes report whom they heard a rumor from. Messages are
counted by class, so the caller names those that carry rumors, and what was sent before
it began is taken off.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from p2pkit.core import Address, Counters, Event, Heard, Record
from p2pkit.observe.verdict import Verdict

# Spread: who heard of what, from whom and after how many hops, in any protocol.
#
# Protocols report it as `core.Heard`. An event of your own will do as well, if it has a
# field `sender`, None where the news began: its first field of bytes says of what.


class Hearing(NamedTuple):
    """One node heard of something."""

    at_s: float  # when, in seconds of the run
    node: str  # its name
    sender: Any  # who told it; None where the news began
    hops: int  # links that the news had crossed; 0 if the event does not say
    kind: str  # the class of the event


def heard_in(event: Event) -> Heard | None:
    """Return what an event says of the spread of something; None if it is no such."""
    if isinstance(event, Heard):
        return event
    if not hasattr(event, "sender"):
        return None
    names = [name for name in event.__struct_fields__ if name != "sender"]
    values = [getattr(event, name) for name in names]
    ids = [value for value in values if isinstance(value, bytes)]
    what = (ids or values or [None])[0]
    return Heard(what, event.sender, getattr(event, "hops", 0))


def hearings(
    trace: Iterable[Record], what: Any, kind: type[Event] | None = None
) -> list[Hearing]:
    """Return who heard of something, in order of time, a node as often as it says so.

    `trace`: the records of the run. Hosts report in batches, so a child may stand
    before its parent; where both are of one moment, fewer hops come first. `what`: its
    id. `kind`: the events that count. If not given, those of the class that told of it
    first: the hits to a question, which bear its id, are no hearings of the question.
    """
    found = [
        (record.at_s, heard.hops, record, heard)
        for record in trace
        if (heard := heard_in(record.event)) is not None and heard.what == what
    ]
    found.sort(key=lambda one: one[:2])
    if kind is None and found:
        kind = type(found[0][2].event)
    return [
        Hearing(at_s, record.node, heard.sender, hops, type(record.event).__name__)
        for at_s, hops, record, heard in found
        if type(record.event) is kind
    ]


def first_heard(trace: Iterable[Record], what: Any) -> dict[str, Hearing]:
    """Return how each node first heard of something, by its name, in order of time."""
    found: dict[str, Hearing] = {}
    for one in hearings(trace, what):
        found.setdefault(one.node, one)
    return found


__all__ = [
    "CARRYING",
    "Epidemic",
    "covered",
    "epidemic",
    "first_heard",
    "messages",
    "same_data",
    "tellers",
]

CARRYING = ("Tell",)
"""Classes of the messages that carry a rumor, in rumor mongering and its twin."""

EARLY = 1e-6
"""Share of a round by which a round may seem to begin early, as seconds are rounded."""


@dataclass(frozen=True)
class Epidemic:
    """How far one rumor got, how fast, and what it cost."""

    sites: int  # nodes that should hear of it, the one where it began among them
    heard: int  # those of them that did
    tells: int  # messages that carried a rumor
    messages: int  # all messages, questions and answers too
    last_rounds: int  # rounds until the last of them heard it (t_last of Demers et al.)
    # Rounds until one heard it, averaged over those that did, the first with 0
    mean_rounds: float
    last_s: float  # seconds until the last one heard it
    most_hops: int  # the longest way it took

    @property
    def coverage(self) -> float:
        """Share of the sites that heard it."""
        return self.heard / self.sites

    @property
    def residue(self) -> float:
        """Share of the sites that never heard it (s of Demers et al.)."""
        return 1 - self.heard / self.sites

    @property
    def traffic(self) -> float:
        """Tellings per site (m of Demers et al.)."""
        return self.tells / self.sites

    @property
    def duplicates(self) -> int:
        """Tellings that were news to nobody, those that were lost among them."""
        return self.tells - max(self.heard - 1, 0)

    @property
    def redundancy(self) -> float:
        """Relative message redundancy: tellings beyond the one that each needs.

        0 is a tree; not a number where nobody was told.
        """
        return self.tells / (self.heard - 1) - 1 if self.heard > 1 else float("nan")


def tellers(
    trace: Iterable[Record], rumor: bytes, names: dict[Address, str]
) -> dict[str, str | None]:
    """Return who told each node first: a tree, whose root has None."""
    return {
        node: None if one.sender is None else names.get(tuple(one.sender))
        for node, one in first_heard(trace, rumor).items()
    }


def epidemic(
    trace: Iterable[Record],
    rumor: bytes,
    sites: Collection[str],
    sent: Counters,
    round_s: float = 1.0,
    carrying: Sequence[str] = CARRYING,
    before: Counters | None = None,
) -> Epidemic:
    """Return the statistics of one rumor's spread.

    Parameters
    ----------
    trace : iterable of Record
        The records of the run.
    rumor : bytes
        Its id.
    sites : collection of str
        Names of the nodes that should receive it.
    sent : Counters
        The counters of all nodes together, once it is over.
    round_s : float
        Length of a round; rounds begin at multiples of it.
    carrying : sequence of str
        The message classes that carry rumors.
    before : Counters, optional
        The counters as they were when it began; zero if not given.
    """
    heard = [one for one in first_heard(trace, rumor).values() if one.node in sites]
    times = [one.at_s for one in heard]
    began_s, last_s = min(times, default=0.0), max(times, default=0.0)
    rounds = [_round(at_s, round_s) - _round(began_s, round_s) for at_s in times]
    base = before or Counters()
    return Epidemic(
        sites=len(sites),
        heard=len(heard),
        tells=messages(sent, carrying) - messages(base, carrying),
        messages=messages(sent) - messages(base),
        last_rounds=max(rounds, default=0),
        mean_rounds=sum(rounds) / max(len(rounds), 1),
        last_s=last_s - began_s,
        most_hops=max((one.hops for one in heard), default=0),
    )


def messages(counters: Counters, kinds: Sequence[str] | None = None) -> int:
    """Return how many messages were sent, of some classes or of all."""
    return sum(
        tally.messages
        for kind, tally in counters.sent.items()
        if kinds is None or kind in kinds
    )


def covered(cluster: Any, rumor: bytes) -> Verdict:
    """Check that every live node has received a rumor."""
    names = [node.name for node in cluster.alive]
    heard = first_heard(cluster.trace, rumor)
    missing = [name for name in names if name not in heard]
    detail = f"{', '.join(missing[:5])} did not hear it." if missing else ""
    claim = f"every alive node has heard {rumor.hex()[:8]}"
    evidence = {"missing": missing} if missing else {}
    return Verdict(claim, len(names) - len(missing), len(names), detail, evidence)


def same_data(cluster: Any, table: str = "data") -> Verdict:
    """Whether all alive nodes hold the same: one table that `inspect` names.

    The node that differs first, and the keys it differs in, are the evidence.
    """
    nodes = cluster.snapshot(details=True).alive
    tables = {node.name: (node.details or {})[table] for node in nodes}
    claim = "all alive nodes hold the same data"
    if not tables:
        return Verdict(claim, 0, 0)
    first, *others = tables
    differing = [name for name in others if tables[name] != tables[first]]
    if not differing:
        return Verdict(claim, len(tables), len(tables))
    one, other = tables[first], tables[differing[0]]
    keys = [k for k in {**one, **other} if one.get(k) != other.get(k)]
    detail = f"{first} and {differing[0]} differ in {len(keys)} keys."
    evidence = {"nodes": (first, differing[0]), "keys": keys}
    right = len(tables) - len(differing)
    return Verdict(claim, right, len(tables), detail, evidence)


def _round(at_s: float, round_s: float) -> int:
    return int(at_s / round_s + EARLY)
