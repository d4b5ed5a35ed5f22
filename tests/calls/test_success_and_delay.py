"""Success, delay and load in the table of calls equal what the nodes have noted."""

from collections import Counter
from contextlib import suppress
from math import nan

import pytest

from p2pkit import Cluster, measure_cost, protocols, textbook
from p2pkit.core import (
    Message,
    MsgpackCodec,
    Operation,
    P2PError,
    Protocol,
    Reply,
    topologies,
)
from p2pkit.core.description import Description
from p2pkit.faults import Link, Uniform
from tests.calls.generated_programs import seeds

NODES = 12
SONG = b"song"


class Seek(Message, frozen=True):
    call: int
    caller: tuple[str, int]


class Hit(Message, frozen=True):
    value: bytes


class Collecting(Protocol):
    """A flood whose holders answer the caller, which collects for half a second."""

    codec = MsgpackCodec(Seek, Hit)
    description = Description(useful=lambda message: isinstance(message, Hit))

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.has_song = False
        self.seen = set()

    def share(self, name):
        self.has_song = True

    async def search(self, name):
        self.hits = []
        self.first_hit = Operation("search")
        self._forward(Seek(self.ctx.rng.getrandbits(32), self.ctx.me.address))
        return await self._result()

    async def _result(self):
        await self.sleep(0.5)
        return self.hits

    def receive(self, sender, message):
        if isinstance(message, Hit):
            self.hits.append(message.value)
            self.first_hit.finish(message.value)
        elif message.call not in self.seen:
            self._forward(message)
            if self.has_song:
                self.ctx.send(message.caller, Hit(SONG))

    def _forward(self, seek):
        self.seen.add(seek.call)
        for peer in self.contacts:
            self.ctx.send(peer, seek)


class Undeclared(Collecting):
    description = Description()


class FirstHit(Undeclared):
    async def _result(self):
        await self.first([self.first_hit, self.sleep(0.5)])
        return self.hits[0] if self.hits else None


def noting(kind):
    """Return a class whose nodes note when each message arrives."""

    class Noting(kind):
        def __init__(self, ctx, config):
            super().__init__(ctx, config)
            self.arrivals = []
            receive = self.receive  # with the replies, which never reach the method

            def note(sender, message):
                is_hit = type(message).__name__ in ("QueryHit", "Hit")
                has_song = is_hit or getattr(message, "value", None) == SONG
                is_answer = is_hit or isinstance(message, Reply)
                self.arrivals.append((ctx.now(), has_song and is_answer))
                return receive(sender, message)

            self.receive = note

        def take_arrivals(self):
            arrivals = self.arrivals
            self.arrivals = []
            return arrivals

    return Noting


def prepare(kind, cluster):
    if kind is textbook.Rumor:
        return lambda node: node.publish(node.name.encode())
    if hasattr(kind, "put"):
        key = cluster[-1].put(SONG)
        return lambda node: node.get(key)
    for holder in cluster[-1], cluster[-2]:
        holder.share("song")
    options = {
        textbook.Flooding: {"wait_s": 0.5},
        textbook.RandomWalk: {"wait_s": 0.5, "walkers": 2, "ttl": 12},
    }
    return lambda node: node.search("song", **options.get(kind, {}))


def compare(kind, settings, seed, margin_s, callers=4):
    """Check each call against the nodes' notes, and return whether each found."""
    found = []
    with Cluster(
        noting(kind), NODES, seed=seed, progress="none", **settings
    ) as cluster:
        if kind is textbook.Chord:  # without timers, whose messages nodes would note
            for node in list(cluster) * NODES:
                node.maintain()
        else:
            cluster.wait_ready()
        call = prepare(kind, cluster)
        cluster.advance(0.3)
        cluster.link(Link(latency=Uniform(0.01, 0.04), loss=0.15))
        for caller in list(cluster)[:callers]:
            for node in cluster:
                node.take_arrivals()
            result = None
            with measure_cost(cluster) as cost:
                began_s = cluster.now()
                with suppress(P2PError):
                    result = call(caller)
                took_s = cluster.now() - began_s  # for a value in its own store
            [row] = cost.calls().itertuples()
            arrivals = {node.name: node.take_arrivals() for node in cluster}
            own = arrivals[caller.name]
            others = [got for got in arrivals.values() if got and got is not own]
            hits_s = [at_s - began_s for at_s, has_song in own if has_song]
            is_found = bool(result) and kind is not textbook.Rumor
            expected = {
                "found": is_found,
                "result_s": min(hits_s, default=took_s) if is_found else nan,
                "spread_s": max((got[0][0] - began_s for got in others), default=nan),
                "peak_messages": max(map(len, arrivals.values())),
            }
            measured = {name: getattr(row, name) for name in expected}
            error_s = margin_s + took_s - row.took_s  # this process may stall
            assert measured == pytest.approx(expected, abs=error_s, nan_ok=True)
            assert row.peak_messages == expected["peak_messages"]
            found.append(is_found)
    return found


LINKS = {"topology": topologies.regular(NODES, 3, 1)}
DESIGNS = {
    "flood": (textbook.Flooding, LINKS),
    "walk": (textbook.RandomWalk, LINKS),
    "gossip": (textbook.Rumor, {"round_s": 0.05}),
    "Kademlia": (textbook.Kademlia, {"k": 3}),
    "Chord": (textbook.Chord, {"stabilize_s": 1e4, "replicate_s": 1e4}),
    "own": (Collecting, LINKS),
    "own, undeclared": (FirstHit, LINKS),
    "own, undeclared, collecting": (Undeclared, LINKS),
}


@pytest.mark.parametrize("seeds", seeds(2, 30, 2))
@pytest.mark.parametrize("design", DESIGNS)
def test_the_columns_equal_the_nodes_clocks_and_counters(design, seeds):
    kind, settings = DESIGNS[design]

    found = Counter()
    for seed in seeds:
        found.update(compare(kind, settings | {"carrier": "virtual"}, seed, 1e-9))

    assert bool(found[True]) == (design != "gossip")


@pytest.mark.thorough
@pytest.mark.alone
@pytest.mark.sockets
@pytest.mark.parametrize("design", DESIGNS)
def test_the_columns_equal_the_nodes_notes_on_sockets(design):
    kind, settings = DESIGNS[design]

    compare(kind, settings | {"processes": 2}, seed=1, margin_s=0.02, callers=2)


class Counting(Undeclared):
    async def _result(self):
        return len(await super()._result())


@pytest.mark.parametrize(
    ("kind", "result", "is_known"),
    [(Undeclared, [SONG, SONG], True), (Counting, 2, False)],
)
def test_undeclared_hits_are_known_only_by_the_returned_values(kind, result, is_known):
    with Cluster(kind, NODES, carrier="virtual", **LINKS) as cluster:
        call = prepare(kind, cluster.wait_ready())
        with measure_cost(cluster) as cost:
            assert call(cluster[0]) == result

    row = cost.calls().iloc[0]
    assert row.found
    assert row[["result_s", "result_hops"]].notna().tolist() == [is_known] * 2


@pytest.mark.parametrize(
    "kind", [protocols.Kademlia, protocols.Chord, textbook.Kademlia, textbook.Chord]
)
def test_a_result_that_the_caller_makes_itself_arrives_when_it_returns(kind):
    with Cluster(kind, NODES, carrier="virtual", seed=1) as cluster:
        cluster.wait_ready().link(latency=0.02)
        with measure_cost(cluster) as cost:
            key = cluster[0].put(SONG)
            for node in cluster:
                node.lookup(key)

    table = cost.calls()
    assert table.found.all()
    assert list(table.result_s) == pytest.approx(list(table.took_s))
