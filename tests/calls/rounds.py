"""Searches that try again further away, and whose hit has the path of its query."""

import random
from itertools import pairwise

from p2pkit.core import MsgpackCodec, Protocol, Reply, Request, topologies
from p2pkit.faults import Constant, LogNormal
from tests.calls.summaries import final_report, watched


class Find(Request, frozen=True):
    ttl: int
    path: list[str]


class Found(Reply, frozen=True):
    path: list[str] | None


class ExpandingRing(Protocol):
    """Each ring asks all neighbors at once, and waits for their answers."""

    codec = MsgpackCodec(Find, Found)

    def set_up(self, name, is_holder):
        self.name = name
        self.is_holder = is_holder

    async def search(self):
        for ttl in range(1, 6):
            if path := (await self._spread(None, Find(ttl, [self.name]))).path:
                return path
        return None

    def receive(self, sender, find):
        path = [*find.path, self.name]
        if self.is_holder:
            return Found(path)
        if find.ttl == 1 or self.name in find.path:
            return Found(None)
        return self._spread(sender, Find(find.ttl - 1, path))

    async def _spread(self, sender, find):
        peers = [peer for peer in self.contacts if peer != sender]
        replies = await self.gather([self._ask(peer, find) for peer in peers])
        return Found(next((reply.path for reply in replies if reply.path), None))

    def _ask(self, peer, find):
        return self.ask(peer, Find(find.ttl, find.path), timeout_s=30)


class IterativeDeepening(ExpandingRing):
    """Each node asks one neighbor after the other."""

    async def _spread(self, sender, find):
        for peer in self.contacts:
            if peer != sender and (path := (await self._ask(peer, find)).path):
                return Found(path)
        return Found(None)


def search_in_rounds(seed, kind):
    """Return the summary of a search, and the links on which the hit's query went."""
    rng = random.Random(seed)
    nodes = 10
    graph = rng.choice([topologies.ring(nodes), topologies.regular(nodes, 3, seed)])
    holder = rng.randrange(1, nodes)
    with watched(kind, nodes, topology=graph) as cluster:
        cluster.link(latency=rng.choice([Constant(0.001), LogNormal(0.001, 0.5)]))
        for index, node in enumerate(cluster):
            node.set_up(node.name, index == holder)
        path = cluster[0].search()
        return final_report(cluster).summary, list(pairwise(path))
