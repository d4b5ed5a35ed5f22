"""Random routes amid timers, queues and faults, whose nodes note the truth.

A message counts its own hops, as a student would have it do, and each node notes what
it sends and receives. The fault rules say why a message was lost.
"""

import random
from typing import NamedTuple

from p2pkit import core
from p2pkit.core import Message, MsgpackCodec, Protocol, Settings
from p2pkit.core.description import Description

SHAPES = "walk", "way back", "two legs", "referrals", "ring", "flood", "gossip"
SENDERS = "at once", "own timer", "queue", "stated queue"
HEARTBEATS = "none", "plain", "stated"
ROUND_S = 0.05


class Step(Message, frozen=True):
    hops: int
    way: list[int]


class SecondLeg(Step, frozen=True):
    pass


class Referral(Message, frozen=True):
    hops: int
    peer: int


class Found(Message, frozen=True):
    hops: int
    way: list[int]


class Beat(Message, frozen=True):
    pass


class Case(Settings, frozen=True):
    shape: str = "walk"
    limit: int = 1
    sender: str = "at once"
    heartbeat: str = "none"


def case_of(seed):
    rng = random.Random(seed)
    shape = rng.choice(SHAPES)
    limit = rng.randint(2, 4 if shape in ("flood", "gossip") else 24)
    return Case(shape, limit, rng.choice(SENDERS), rng.choice(HEARTBEATS))


class Note(NamedTuple):
    at_s: float
    source: int
    target: int
    kind: str
    hops: int


class Router(Protocol):
    codec = MsgpackCodec(Step, SecondLeg, Referral, Found, Beat)
    Config = Case
    description = Description(useful=lambda message: isinstance(message, Found))

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self._sent, self._received, self._queue = [], [], []
        self._seen = set()
        self._done = core.Operation("route")

    def load(self, addresses):
        self._addresses = [tuple(address) for address in addresses]
        self._me = self._addresses.index(self.ctx.me.address)
        self._peers = [self._addresses.index(peer) for peer in self.contacts]
        if "queue" in self.config.sender:
            self._flush()
        if self.config.heartbeat != "none":
            beating = self.spawn(self._beat())
            if self.config.heartbeat == "stated":
                core.as_maintenance(beating)

    def notes(self):
        return self._sent, self._received

    async def route(self):
        self._pass_on(0, [], is_queued=False)
        await self.first([self._done, self.sleep(100 * ROUND_S)])
        return self._done.result if self._done.done else None

    async def _beat(self):
        while True:
            await self.sleep(7.3 * ROUND_S)
            self._send_now(self._peers[0], Beat())

    def _flush(self):
        if self._queue:
            cause, peer, message = self._queue.pop(0)
            if self.config.sender == "stated queue":
                with core.working_for(self.ctx, cause):
                    self._send_now(peer, message)
            else:
                self._send_now(peer, message)
        timer = self.ctx.after(ROUND_S, self._flush)
        if self.config.sender == "stated queue":
            core.as_queue_worker(timer, lambda: [cause for cause, *_ in self._queue])

    def _send(self, peer, message, is_queued=True):
        if "queue" in self.config.sender and is_queued:
            is_stated = self.config.sender == "stated queue"
            cause = core.current_cause(self.ctx) if is_stated else 0
            self._queue.append((cause, peer, message))
        elif self.config.sender == "own timer":
            self.ctx.after(ROUND_S, lambda: self._send_now(peer, message))
        else:
            self._send_now(peer, message)

    def _send_now(self, peer, message):
        self._sent.append(self._note(self._me, peer, message))
        self.ctx.send(self._addresses[peer], message)

    def _note(self, source, target, message):
        kind = type(message).__name__
        return Note(self.ctx.now(), source, target, kind, getattr(message, "hops", 0))

    def _pass_on(self, hops, way, is_queued=True):
        shape = self.config.shape
        if shape == "flood":
            peers = self._peers
        elif shape == "ring":
            peers = [peer for peer in self._peers if [peer] != way[-1:]][:1]
        else:
            peers = self.ctx.rng.sample(self._peers, 2 if shape == "gossip" else 1)
        # The second leg begins at a new node: a class that reaches none is an answer.
        unseen = [peer for peer in self._peers if peer not in way]
        is_late = shape == "two legs" and hops >= self.config.limit // 2
        kind = SecondLeg if is_late and peers[0] in unseen else Step
        for peer in peers:
            self._send(peer, kind(hops + 1, [*way, self._me]), is_queued)

    def receive(self, sender, message):
        source = self._addresses.index(sender)
        self._received.append(self._note(source, self._me, message))
        match message:
            case Referral(hops, peer):
                self._send(peer, Step(hops + 1, [self._me]))
            case Found(hops, []):
                self._done.finish(hops)
            case Found(hops, way):
                self._send(way[-1], Found(hops, way[:-1]))
            case Step(hops, way):
                self._visit(source, hops, way)

    def _visit(self, source, hops, way):
        shape = self.config.shape
        is_far = hops >= self.config.limit
        if shape in ("flood", "gossip"):
            is_new = shape == "gossip" or not self._seen
            self._seen.add(source)
            if is_new and not is_far:
                self._pass_on(hops, way)
        elif is_far and self._me != way[0]:
            back = way if shape == "way back" else way[:1]
            self._send(back[-1], Found(hops, back[:-1]))
        elif shape == "referrals":
            others = [peer for peer in self._peers if peer != source]
            self._send(source, Referral(hops, self.ctx.rng.choice(others)))
        else:
            self._pass_on(hops, way)


def load(cluster):
    addresses = [node.address for node in cluster]
    for node in cluster:
        node.load(addresses)


def notes_of(nodes):
    """Return all that was sent and all that was received, each in order of time."""
    notes = [node.notes() for node in nodes]
    sent = sorted(Note(*note) for own, _ in notes for note in own)
    received = sorted(Note(*note) for _, own in notes for note in own)
    return sent, received
