"""A protocol with ``async`` methods, and ways to run one more method on it."""

import warnings

import pytest

from p2pkit import Cluster
from p2pkit.core import (
    Crashed,
    CrashWarning,
    Event,
    Id,
    Message,
    MsgpackCodec,
    Protocol,
    Reply,
    Request,
)
from p2pkit.faults import Constant, Link

BIG_KEY = Id(2**159 + 5)


class Get(Request, frozen=True):
    key: Id = BIG_KEY
    via: tuple[str, int] | None = None


class Value(Reply, frozen=True):
    key: Id
    holder: tuple[str, int]


class Note(Message, frozen=True):
    pass


class Ticked(Event, frozen=True):
    pass


class Base(Protocol):
    codec = MsgpackCodec(Get, Value, Note)
    handled = 0

    def receive(self, sender, message):
        self.handled += 1
        if isinstance(message, Get) and message.via:
            return self._forward(message)
        if isinstance(message, Get):
            return Value(message.key, self.ctx.me.address)
        return None

    async def _forward(self, request):
        return await self.ask(request.via, Get(request.key))

    async def get(self, key: Id):
        reply = await self.ask(self.contacts[0], Get(key))
        return reply.key

    async def _tick_forever(self):
        try:
            while True:
                await self.sleep(1)
                self.ctx.emit(Ticked())
        finally:
            self.ctx.emit(Ticked())
            self.ctx.send(self.contacts[0], Note())

    def tick(self):
        self.spawn(self._tick_forever())


def started(protocol=Base, nodes=3, **options):
    link = Link(latency=Constant(0.1))
    cluster = Cluster(protocol, nodes, carrier="virtual", seed=1, link=link, **options)
    return cluster.wait_ready()


def with_method(method):
    return type("Subject", (Base,), {"run": method})


def result_of(method, dead=()):
    with started(with_method(method), 4) as cluster:
        cluster.kill(dead)
        began_s = cluster.now()
        return cluster[0].run(), pytest.approx(cluster.now() - began_s, abs=0.06)


def crash_of(method):
    """Return the event of the crash that calling the method leads to."""
    with started(with_method(method)) as cluster, warnings.catch_warnings():
        warnings.simplefilter("ignore", CrashWarning)
        cluster.kill(2)
        cluster.call_many([(0, "run", ())], return_errors=True)
        cluster.advance(15)
        [record] = cluster.trace.of(Crashed)
        return record.event
