"""A search overlay in virtual time: thousands of real servents on a given topology.

Every node runs the real protocol class, with its handshake, codec and streams; results
are read from events and counters. ``search_experiments.py`` has the experiments.
"""

from collections import Counter, defaultdict
from typing import Any

from p2pkit.classroom.experiments import SmallNetwork
from p2pkit.core import Address, Counters, Node, Record
from p2pkit.core.topologies import Links
from p2pkit.faults import Packet, Verdict
from p2pkit.observe.search import Outcome, outcome
from p2pkit.protocols.gnutella import Gnutella, QueryHeard, Rule
from p2pkit.sim.content import Content

LATENCY_S = 0.01
SETTLE_S = 1.0
"""Virtual seconds until the last handshake has ended: a few round trips."""

MAX_SEARCH_S = 1e9
"""Time limit of a search in virtual seconds, high enough never to be reached."""

SETTINGS: dict[str, Any] = {
    "grow": False, "max_ttl": 255, "max_links": 1024, "max_routes": 1_000_000,
    "upkeep_s": 1e12, "check_s": 1e7,
}  # fmt: skip
"""Settings that keep the topology fixed and lift limits that would distort results."""


class SlowDatagrams:
    """A fault rule that delays datagrams, but not messages on streams.

    Walkers check with the originator by datagram whether to continue, while hits return
    over streams. If a datagram takes longer than any hit, a walker learns of all hits
    found before it asked. Papers assume this; real networks learn of hits later.
    """

    def __init__(self, delay_s: float) -> None:
        self._verdict = Verdict((delay_s,))

    def judge(self, packet: Packet, rng: Any) -> Verdict | None:
        return None if packet.stream else self._verdict


class MessageCounter:
    """A tap that counts sent messages by type."""

    sends = True
    hears = False

    def __init__(self) -> None:
        self.sent_by: Counter[str] = Counter()

    def sent(self, node: Node, to: Address, message: Any, data: bytes) -> None:
        self.sent_by[type(message).__name__] += 1

    def heard(self, node: Node, sender: Address, message: Any, data: bytes) -> None:
        """Do nothing; only sent messages are counted, so this is never called."""

    def lost(self, node: Node, peer: Address, data: bytes, reason: str) -> None:
        """Do nothing: a lost message was already counted as sent."""


class Overlay(SmallNetwork):
    """A Gnutella overlay in virtual time.

    Parameters
    ----------
    links : list of (int, int)
        The topology, as from `core.topologies`.
    seed : int
        The random seed.
    content : Content, optional
        The files that the nodes share; none by default.
    latency_s : float
        The one-way latency of a message.
    **settings
        Settings of the servents, in place of those in `SETTINGS`.
    """

    def __init__(
        self,
        links: Links,
        seed: int,
        content: Content | None = None,
        latency_s: float = LATENCY_S,
        **settings: Any,
    ) -> None:
        self.links = links
        self.seed = seed
        self._hops: dict[str, int] = {}
        self._latency_s = latency_s
        config = Gnutella.Config.of(**{**SETTINGS, **settings})
        last = max((b for _, b in links), default=0)
        count = max(last + 1, content.nodes if content else 0)
        super().__init__(Gnutella, count, seed, config, port=6346, latency_s=latency_s)
        if content is not None:
            self.share(content)
        dialed: defaultdict[int, list[Address]] = defaultdict(list)
        for a, b in links:
            dialed[a].append(self.nodes[b].me.address)
        for node, contacts in dialed.items():
            self.nodes[node].protocol.bootstrap(contacts)
        self.sim.advance(SETTLE_S + 20 * latency_s)
        self._counter = self.sim.tap = MessageCounter()

    def share(self, content: Content) -> None:
        """Make each node share its files from `content`."""
        for node, names in content.shared.items():
            for name in names:
                self.nodes[node].protocol.share(name)

    def search(
        self,
        asker: int,
        text: str,
        rule: Rule | str = "flood",
        want: int = 1_000_000,
        late_s: float = 0.0,
    ) -> Outcome:
        """Run one search, wait for its last message, and return the measurements.

        Parameters
        ----------
        asker, text
            The originator and the query text.
        rule : Rule or str
            The search method.
        want : int
            Number of hits after which the search stops.
        late_s : float
            Extra delay of datagrams over streams, see `SlowDatagrams`.
        """
        self._hops = {}
        self._counter.sent_by.clear()
        handle = self.sim.faults.add(SlowDatagrams(late_s)) if late_s else None
        operation = self.nodes[asker].protocol.search(text, rule=rule, want=want)
        # An asker without links fails at once, which counts as finding nothing.
        hits = [] if operation.error else self.sim.run(operation, MAX_SEARCH_S)
        self._run_until_quiet(late_s)
        if handle is not None:
            self.sim.faults.remove(handle)
        ends = (step.ended_s - operation.began_s for step in operation.steps)
        return outcome(hits, self._counter.sent_by, self._hops, min(ends, default=None))

    def loads(self) -> list[tuple[int, Counters]]:
        """Return the degree and the counters of each node."""
        degrees = Counter(end for link in self.links for end in link)
        return [(degrees[i], node.counters) for i, node in enumerate(self.nodes)]

    def _run_until_quiet(self, late_s: float) -> None:
        """Advance time until no more messages are sent."""
        before = -1
        while (now := self._counter.sent_by.total()) != before:
            before = now
            self.sim.advance(25 * self._latency_s + 3 * late_s)

    def saw(self, record: Record) -> None:
        """Record how far from the originator a node received the query."""
        event = record.event
        if isinstance(event, QueryHeard):
            hops = self._hops.get(record.node, event.hops)
            self._hops[record.node] = min(hops, event.hops)
