"""Statistics on the spread of a rumor, computed from events and counters.

Works for every protocol whose nodes report which peer they received a rumor from.
Messages are counted by class, so the caller names those that carry rumors; messages
sent before the rumor began are subtracted.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from math import inf
from typing import Any, NamedTuple

from p2pkit.core import Counters, Event, Record
from p2pkit.core.trace import check_item, kept
from p2pkit.core.trace_losses import receipt_of as receipt_of
from p2pkit.observe.verdict import Verdict

# Dissemination in any protocol: which node received what, from whom, at which hop.
#
# Protocols report it as `core.Heard`. A custom event also works if it has a field
# `sender`, None at the origin; its first bytes field identifies the item.


class Receipt(NamedTuple):
    """One node's receipt of a disseminated item, such as a rumor."""

    at_s: float  # when, in seconds of the run
    node: str  # its name
    sender: Any  # the peer that sent it; None at the origin
    hops: int  # links that the item had crossed; 0 if the event does not say
    kind: str  # the class of the event


def receipts(
    trace: Iterable[Record], what: Any, kind: type[Event] | None = None
) -> list[Receipt]:
    """Return all receipts of an item in time order, including repeated ones.

    `trace`: the records of the run. Hosts report in batches, so a child may precede its
    parent; at equal times, fewer hops come first. `what`: the item's id. `kind`: the
    event class to count; by default that of the earliest matching event, so that query
    hits, which carry the query's id, do not count as receipts of the query.
    """
    arrivals = [
        (record.at_s, heard.hops, record, heard)
        for record in kept(trace)
        if (heard := receipt_of(record.event)) is not None and heard.what == what
    ]
    arrivals.sort(key=lambda arrival: arrival[:2])
    origins_s = (at_s for at_s, _, _, heard in arrivals if heard.sender is None)
    check_item(trace, what, next(origins_s, -inf))
    if kind is None and arrivals:
        kind = type(arrivals[0][2].event)
    return [
        Receipt(at_s, record.node, heard.sender, hops, type(record.event).__name__)
        for at_s, hops, record, heard in arrivals
        if type(record.event) is kind
    ]


def first_heard(trace: Iterable[Record], what: Any) -> dict[str, Receipt]:
    """Return each node's first receipt of an item, by node name, in time order."""
    firsts: dict[str, Receipt] = {}
    for receipt in receipts(trace, what):
        firsts.setdefault(receipt.node, receipt)
    return firsts


__all__ = [
    "CARRYING", "Epidemic", "covered", "epidemic", "first_heard", "messages",
    "same_data",
]  # fmt: skip

CARRYING = ("Tell",)
"""Names of the message classes that carry a rumor's content."""

ROUND_TOLERANCE = 1e-6
"""Tolerance at round boundaries for rounded timestamps, as a fraction of a round."""


@dataclass(frozen=True)
class Epidemic:
    """How far one rumor got, how fast, and what it cost."""

    sites: int  # nodes that should receive it, including the origin
    heard: int  # those of them that did
    tells: int  # messages that carried a rumor
    messages: int  # all messages, including requests and responses
    last_rounds: int  # rounds until the last of them heard it (t_last of Demers et al.)
    # Mean rounds until a node heard it, over those that did; the origin counts as 0
    mean_rounds: float
    last_s: float  # seconds until the last one heard it
    most_hops: int  # the length of the longest path it took

    @property
    def coverage(self) -> float:
        """Fraction of the nodes that received the rumor."""
        return self.heard / self.sites

    @property
    def residue(self) -> float:
        """Fraction of the nodes that never received the rumor (s of Demers et al.)."""
        return 1 - self.heard / self.sites

    @property
    def traffic(self) -> float:
        """Rumor messages per node (m of Demers et al.)."""
        return self.tells / self.sites

    @property
    def duplicates(self) -> int:
        """Rumor messages that informed no new node, including lost ones."""
        return self.tells - max(self.heard - 1, 0)

    @property
    def redundancy(self) -> float:
        """Relative message redundancy: extra rumor messages per informed node.

        0 for a spanning tree; NaN if only the origin has the rumor.
        """
        return self.tells / (self.heard - 1) - 1 if self.heard > 1 else float("nan")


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
    heard = [
        receipt
        for receipt in first_heard(trace, rumor).values()
        if receipt.node in sites
    ]
    times = [receipt.at_s for receipt in heard]
    began_s = min(times, default=0.0)
    last_s = max(times, default=0.0)
    rounds = [
        _round_index(at_s, round_s) - _round_index(began_s, round_s) for at_s in times
    ]
    base = before or Counters()
    return Epidemic(
        sites=len(sites),
        heard=len(heard),
        tells=messages(sent, carrying) - messages(base, carrying),
        messages=messages(sent) - messages(base),
        last_rounds=max(rounds, default=0),
        mean_rounds=sum(rounds) / max(len(rounds), 1),
        last_s=last_s - began_s,
        most_hops=max((receipt.hops for receipt in heard), default=0),
    )


def messages(counters: Counters, kinds: Sequence[str] | None = None) -> int:
    """Return how many messages were sent, of some classes or of all."""
    sent = counters.sent
    return sum(sent[kind].messages for kind in sent if kinds is None or kind in kinds)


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
    """Check that all live nodes hold the same data in one table of `inspect`.

    The evidence is the first node that differs, and the keys in which it differs.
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
    first_table, other_table = tables[first], tables[differing[0]]
    keys = [
        k
        for k in {**first_table, **other_table}
        if first_table.get(k) != other_table.get(k)
    ]
    detail = f"{first} and {differing[0]} differ in {len(keys)} keys."
    evidence = {"nodes": (first, differing[0]), "keys": keys}
    right = len(tables) - len(differing)
    return Verdict(claim, right, len(tables), detail, evidence)


def _round_index(at_s: float, round_s: float) -> int:
    return int(at_s / round_s + ROUND_TOLERANCE)
