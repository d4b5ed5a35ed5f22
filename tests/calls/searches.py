"""Searches of several shapes, whose answers name their holder and count their hops."""

import random
import re

from p2pkit.core import (
    Address,
    Message,
    MsgpackCodec,
    Operation,
    Protocol,
    Reply,
    Request,
    topologies,
)
from p2pkit.core.description import Description
from p2pkit.faults import Constant, LogNormal
from tests.calls.summaries import final_report, watched


class Query(Request, frozen=True):
    hops: int


class Answer(Reply, frozen=True):
    hits: list[tuple[str, int]]


class AtOnce(Protocol):
    """Asks all neighbors at once, and passes on all their hits."""

    codec = MsgpackCodec(Query, Answer)
    description = Description(useful=lambda message: getattr(message, "hits", False))
    holder = ""
    has_seen = False

    def share(self, holder):
        self.holder = holder

    async def search(self):
        self.has_seen = True
        return (await self._forward(None, 1)).hits

    def receive(self, sender, query):
        if self.has_seen:
            return Answer([])
        self.has_seen = True
        if self.holder:
            return self._hit(sender, query.hops)
        return self._forward(sender, query.hops + 1)

    def _hit(self, sender, hops):
        return Answer([(self.holder, hops)])

    async def _forward(self, sender, hops):
        peers = [peer for peer in self.contacts if peer != sender]
        answers = await self.gather([self.ask(peer, Query(hops)) for peer in peers])
        return Answer([hit for answer in answers for hit in answer.hits])


class Exhaustive(AtOnce):
    """A holder also asks its neighbors, and adds its own hit to theirs."""

    async def _hit(self, sender, hops):
        answer = await self._forward(sender, hops + 1)
        return Answer([(self.holder, hops), *answer.hits])


class Lingering(AtOnce):
    """A relay answers from a timer."""

    async def _forward(self, sender, hops):
        answer = await super()._forward(sender, hops)
        await self.sleep(0.002)
        return answer


class InTurn(AtOnce):
    """Asks one neighbor after the other, until the first hit."""

    async def _forward(self, sender, hops):
        for peer in self.contacts:
            if peer != sender and (answer := await self.ask(peer, Query(hops))).hits:
                return Answer(answer.hits)
        return Answer([])


class Nearby(AtOnce):
    """Only the caller asks."""

    def receive(self, sender, query):
        return self._hit(sender, query.hops) if self.holder else Answer([])


class NearbyInTurn(Nearby, InTurn):
    """Only the caller asks, one neighbor after the other."""


def undeclared(kind):
    """Return a class that does not say which of its messages are useful."""
    return type(kind.__name__, (kind,), {"description": Description()})


def declaring(kind, *classes):
    """Return a class that calls all messages of some classes useful, even a miss."""
    description = Description(useful=lambda message: isinstance(message, classes))
    return type(kind.__name__, (kind,), {"description": description})


KINDS = AtOnce, Exhaustive, Lingering, InTurn


def judge(seed, kinds=KINDS, **options):
    """Search a random graph; return "right", "no source" or the wrong sentence."""
    rng = random.Random(seed)
    kind = rng.choice(kinds)
    nodes = rng.choice([12, 16, 24])
    graph = topologies.regular(nodes, degree=3, seed=seed)
    with watched(kind, nodes, topology=graph, **options) as cluster:
        cluster.link(latency=rng.choice([Constant(0.001), LogNormal(0.001, 0.5)]))
        for index in rng.sample(range(1, nodes), rng.choice([1, 1, 2])):
            cluster[index].share(cluster[index].name)
        hops_by_holder = dict(cluster[0].search())
        summary = final_report(cluster).summary
    route = [message.target for message in summary.messages if message.leads]
    if not (named := re.search(r"from (n\d+) \(hop (\d+)\)", summary.sentence)):
        return summary.sentence if route else "no source"
    are_holders = set(summary.finders) <= hops_by_holder.keys()
    # Requests that follow each other count as hops, so InTurn's route can have fewer.
    hops = len(route) if issubclass(kind, InTurn) else int(named[2])
    is_hop_right = hops_by_holder.get(named[1]) == hops
    is_right = are_holders and is_hop_right and route[-1] == named[1]
    return "right" if is_right else summary.sentence


class Seek(Message, frozen=True):
    path: tuple[Address, ...]  # the nodes that have sent it
    names: tuple[str, ...] = ()  # those that have received it


class Hit(Message, frozen=True):
    back: tuple[Address, ...]
    names: tuple[str, ...]


class Flood(Protocol):
    """Only a holder answers, straight to the caller, with the query's route."""

    codec = MsgpackCodec(Seek, Hit, max_bytes=8000)  # for a long walk
    name = ""
    is_holder = False
    has_seen = False

    def set_up(self, name, is_holder):
        self.name = name
        self.is_holder = is_holder

    async def search(self):
        self._hit = Operation("search", began_s=self.ctx.now())
        self._forward(Seek(()))
        return await self._hit

    def receive(self, sender, message):
        if isinstance(message, Hit):
            self._return(message)
        elif self.is_holder:
            self._answer(message.path, (*message.names, self.name))
        else:
            self._forward(Seek(message.path, (*message.names, self.name)))

    def _forward(self, seek):
        for peer in self._next_peers(seek):
            self.ctx.send(peer, Seek((*seek.path, self.ctx.me.address), seek.names))
        self.has_seen = True

    def _next_peers(self, seek):
        peers = [peer for peer in self.contacts if peer not in seek.path]
        return [] if self.has_seen else peers

    def _answer(self, path, names):
        self._return(Hit(path[:1], names))

    def _return(self, hit):
        if hit.back:
            self.ctx.send(hit.back[-1], Hit(hit.back[:-1], hit.names))
        elif not self._hit.done:
            self._hit.finish(hit.names)


class ReversePath(Flood):
    """A hit returns along the query's path."""

    def _answer(self, path, names):
        self._return(Hit(path, names))


class SlowHolder(ReversePath):
    """A holder answers from a timer."""

    def _answer(self, path, names):
        self.ctx.after(0.002, lambda: self._return(Hit(path, names)))


class Walk(Flood):
    def _next_peers(self, seek):
        return [self.ctx.rng.choice(self.contacts)]


class TwoWalkers(Flood):
    def _next_peers(self, seek):
        return self.ctx.rng.sample(self.contacts, 1 if seek.path else 2)


class Detour(Flood):
    """A hit returns through some neighbor of the holder, off the query's path."""

    def _answer(self, path, names):
        others = [peer for peer in self.contacts if peer not in path]
        self._return(Hit((path[0], *others[:1]), names))


class Miss(TwoWalkers):
    """Each walker gives up at its third node, and the caller returns `nothing`."""

    async def search(self, nothing):
        await super().search()
        return nothing

    def _forward(self, seek):
        if len(seek.path) < 3:
            super()._forward(seek)
        else:
            self._answer(seek.path, ())


class Collecting(Flood):
    """Each relay answers at its deadline, which comes sooner the deeper it is."""

    hit = None

    def _forward(self, seek):
        if seek.path and not self.has_seen:
            self.ctx.after(0.5 - 0.03 * len(seek.path), self._pass_on)
        super()._forward(seek)

    def _answer(self, path, names):
        super()._return(Hit(path, names))

    def _return(self, hit):
        if hit.back:
            self.hit = self.hit or hit
        else:
            super()._return(hit)

    def _pass_on(self):
        if self.hit:
            super()._return(self.hit)


class Copy(Request, frozen=True):
    names: tuple[str, ...]


class Copied(Reply, frozen=True):
    pass


class Copying(Flood):
    """A holder stores a copy at a neighbor before it answers."""

    codec = MsgpackCodec(Seek, Hit, Copy, Copied)

    def receive(self, sender, message):
        if isinstance(message, Copy):
            return self._acknowledge(message)
        return super().receive(sender, message)

    def _acknowledge(self, copy):
        return Copied()

    def _answer(self, path, names):
        self.spawn(self._copy_and_answer(path, names))

    async def _copy_and_answer(self, path, names):
        await self.ask(self.ctx.rng.choice(self.contacts), Copy(names))
        super()._answer(path, names)


class CopyingOnPath(Copying, ReversePath):
    """The hit then returns along the query's path, which may pass that neighbor."""


class Note(Message, frozen=True):
    pass


class Noted(Message, frozen=True):
    pass


class Notifying(Flood):
    """A holder waits for a neighbor too, but both send plain messages."""

    codec = MsgpackCodec(Seek, Hit, Note, Noted)

    def receive(self, sender, message):
        if isinstance(message, Note):
            self.ctx.send(sender, Noted())
        elif isinstance(message, Noted):
            super()._answer(*self._query)
        else:
            super().receive(sender, message)

    def _answer(self, path, names):
        if not self.has_seen:
            self.has_seen = True
            self._query = path, names
            self.ctx.send(self.ctx.rng.choice(self.contacts), Note())


class Found(Message, frozen=True):
    route: tuple[str, ...]
    via: str


class Gateway(ReversePath):
    """The caller's neighbor passes a hit on in a message of another class."""

    codec = MsgpackCodec(Seek, Hit, Found)

    def receive(self, sender, message):
        if isinstance(message, Found):
            message = Hit((), message.route)
        super().receive(sender, message)

    def _return(self, hit):
        if len(hit.back) == 1:
            self.ctx.send(hit.back[0], Found(hit.names, self.name))
        else:
            super()._return(hit)

    async def search(self):
        return list(await super().search())  # which no message holds as it is


class Replica(Reply, frozen=True):
    names: tuple[str, ...]


class ReadingReplica(Copying):
    """The neighbor's reply has the result, which its request has not."""

    codec = MsgpackCodec(Seek, Hit, Copy, Replica)

    def _acknowledge(self, copy):
        return Replica(tuple(copy.names[0].split()))

    async def _copy_and_answer(self, path, names):
        await self.ask(self.ctx.rng.choice(self.contacts), Copy((" ".join(names),)))
        Flood._answer(self, path, names)


class Receipt(Message, frozen=True):
    names: tuple[str, ...]


class Handing(Flood):
    """A holder passes the query on, and answers once a neighbor has echoed it."""

    codec = MsgpackCodec(Seek, Hit, Receipt)

    def receive(self, sender, message):
        if isinstance(message, Receipt):
            super()._answer(*self._query)
        elif isinstance(message, Seek) and not message.path:
            self.ctx.send(sender, Receipt(message.names))
        else:
            super().receive(sender, message)

    def _answer(self, path, names):
        if not self.has_seen:
            self.has_seen = True
            self._query = path, names
            self.ctx.send(self.ctx.rng.choice(self.contacts), Seek((), names))


def judge_route(seed, kind):
    """Return "right", "none" or "wrong", by the route that the query has recorded."""
    rng = random.Random(seed)
    nodes = rng.choice([8, 12])
    graph = topologies.regular(nodes, degree=3, seed=seed)
    holders = rng.sample(range(1, nodes), rng.choice([1, 1, 2]))
    with watched(kind, nodes, topology=graph) as cluster:
        cluster.link(latency=rng.choice([Constant(0.001), LogNormal(0.001, 0.5)]))
        for index, node in enumerate(cluster):
            node.set_up(node.name, index in holders)
        recorded = list(cluster[0].search())
        summary = final_report(cluster).summary
    route = [message.target for message in summary.messages if message.leads]
    if not route:
        return "none"
    return "right" if route == recorded else "wrong"
