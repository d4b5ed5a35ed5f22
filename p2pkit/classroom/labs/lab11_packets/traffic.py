"""Runs of lab 11 with spoofed queries, and their captures at the server."""

from dataclasses import replace
from typing import Any

from p2pkit.classroom.labs.lab11_packets import codec
from p2pkit.classroom.labs.lab11_packets.wire import TXIDS, PexProtocol, Query
from p2pkit.core import Context, Settings
from p2pkit.core.driver import seeded
from p2pkit.faults import Constant, Link
from p2pkit.harness import Act, Fate, Run, Scenario, play_whole
from p2pkit.harness.scenarios.message_journal import Entry
from p2pkit.harness.scenarios.student_protocol import examined
from p2pkit.observe.capture.synthesis import datagram

CRAWLER = 1
RESTARTED = 2
CRAWL_COUNT = 20
MIN_FRAME_BYTES = 60
KILL_S = 3.0

OFFSETS = range(2_000, TXIDS - 2_000)
"""Distances of a forged txid from the victim's first, so that it equals no real one."""


class Client(PexProtocol):
    """An honest client, in whose name a scenario can send spoofed queries."""

    def __init__(self, ctx: Context, config: Settings) -> None:
        super().__init__(ctx, config)
        if ctx.me.id == RESTARTED and ctx.now() < KILL_S:
            self._txid = TXIDS - 2  # wraps around after one query
        elif ctx.me.id != RESTARTED and ctx.now() > KILL_S:
            # A restarted node draws the same numbers again, and so its old txids.
            self._txid = (self._txid + ctx.rng.choice(OFFSETS)) % TXIDS
        # Rates differ, so that a few more queries do not give a victim away.
        self._first_txid = self._txid
        self.period_s = ctx.rng.uniform(0.4, 1.2)
        if ctx.me.id == CRAWLER:  # asks for as much as a flood does, and as often
            self._count = CRAWL_COUNT
            self._agent = b""
            self.period_s = 0.25

    def spoof(self, place: int, mimics: bool) -> int:
        """Send a forged query, which `mimics` the real ones or not; return its txid."""
        txid = (self._first_txid + OFFSETS[place % len(OFFSETS)]) % TXIDS
        count, agent = (self._count, self._agent) if mimics else (CRAWL_COUNT, b"")
        self.ctx.send(self._server, Query(txid, count, agent=agent))
        return txid


def runnable(node_class: type[PexProtocol]) -> type[Any]:
    """Return `PexProtocol`, or a subclass, with the codec that a `Cluster` needs."""
    return examined(node_class, codec.SPEC)


def attack(
    clients: int, seed: int, victims: int = 1, forged: int = 60, step: int = 7_919,
    mimics: bool = False, loss: float = 0.0, lasts_s: float = 15.0,
) -> Scenario:  # fmt: skip
    """Return a scenario with `forged` queries per victim, their txids `step` apart."""
    rng = seeded(seed, "attack")
    acts = []
    nodes = range(1, clients + 1)
    for victim in rng.sample(nodes[RESTARTED:], victims):
        first = rng.randrange(TXIDS)
        for n in range(forged):
            at_s = 1.0 + (lasts_s - 2.0) * (n + rng.random()) / forged
            acts.append(Act(at_s, victim, "spoof", (first + n * step, mimics)))
    fates = [Fate(KILL_S, RESTARTED, "kill"), Fate(KILL_S + 1, RESTARTED, "start")]
    if not victims:  # a restart that neither its time nor a wraparound gives away
        at_s = lasts_s * rng.uniform(0.55, 0.75)
        node = rng.choice(nodes[RESTARTED:])
        fates += Fate(at_s, node, "kill"), Fate(at_s + 1, node, "start")
    client = examined(Client, replace(codec.SPEC, verbs=("spoof",)))
    return Scenario(
        clients + 1,
        seed,
        Settings(),
        joins=dict.fromkeys(nodes, (0,)),
        acts=tuple(acts),
        lasts_s=lasts_s,
        others=dict.fromkeys(nodes, client),
        fates=tuple(fates),
        link=Link(latency=Constant(0.01), loss=loss),
        subnet=1 + seed % 250,
        places=tuple((host, 1) for host in rng.sample(range(1, 255), clients + 1)),
    )


def at_server(run: Run) -> list[tuple[Entry, bool]]:
    """Return the messages of node 0, each with whether a forged query caused it."""
    names = run.names
    acts = run.scenario.acts
    forged = {(names[acts[n].node], txid) for n, txid in run.results.items()}
    entries = (
        entry
        for entry in run.journal.entries
        if entry.node == names[0] and entry.way != "lost"
    )
    return [(entry, (entry.peer, entry.message.txid) in forged) for entry in entries]


def capture(scenario: Scenario) -> tuple[Run, list[bytes]]:
    """Run a scenario with a server that answers everyone; also return its frames."""
    run = play_whole(runnable(PexProtocol), scenario)
    frames = []
    for entry, _ in at_server(run):
        ends = scenario.address(0), scenario.address(run.names.index(entry.peer))
        frame = datagram(*(ends if entry.way == "sent" else ends[::-1]), entry.data, 0)
        frames.append(frame.ljust(MIN_FRAME_BYTES, b"\0"))
    return run, frames


def own_capture(parameters: Any) -> list[bytes]:
    """Return the Ethernet frames of your own capture; pass ``lab.parameters``."""
    return capture(attack(parameters.clients, parameters.seed))[1]
