"""A Paxos register with JSON messages and no events, to test the bug search.

Source: D. Rystsov, "CASPaxos: Replicated State Machines without logs", 2018. It has no
leader, and its only timer is the timeout of each call.
"""

import json
from types import SimpleNamespace

from p2pkit.core import Operation, Protocol, RequestTimeout
from p2pkit.harness import Nemesis, Register, Trial, linearizable


class Paxos(Protocol):
    codec = SimpleNamespace(encode=bytes, decode=bytes, max_bytes=1200)

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.promised, self.accepted, self.value = [0, 0], [0, 0], 0
        self.rounds = {}

    def read(self):
        return self.propose("read", None)

    def write(self, value):
        return self.propose("write", value)

    def propose(self, verb, value):
        ballot = [self.promised[0] + 1, self.ctx.rng.getrandbits(30)]
        call = Operation(verb)
        self.rounds[tuple(ballot)] = {"call": call, "new": value, "answers": {}}
        self.ctx.after(0.5, lambda: self.give_up(ballot))
        self.broadcast(type="prepare", ballot=ballot)
        return call

    def give_up(self, ballot):
        if state := self.rounds.pop(tuple(ballot), None):
            state["call"].fail(RequestTimeout("no majority"))

    def broadcast(self, **body):
        for peer in (*self.contacts, self.ctx.me.address):
            self.send(peer, **body)

    def send(self, peer, **body):
        if peer == self.ctx.me.address:
            self.receive(peer, json.dumps(body))
        else:
            self.ctx.send(peer, json.dumps(body).encode())

    def receive(self, sender, data):
        body = json.loads(data)
        getattr(self, f"on_{body.pop('type')}")(sender, **body)

    def on_prepare(self, sender, ballot):
        if ballot > self.promised:
            self.promised = ballot
            seen = self.accepted, self.value
            self.send(sender, type="promise", ballot=ballot, seen=seen)

    def on_promise(self, sender, ballot, seen):
        state = self.rounds.get(tuple(ballot))
        if state and "value" not in state and self.has_majority(state, sender, seen):
            _, old = max(state["answers"].values())
            state["value"] = old if state["new"] is None else state["new"]
            state["answers"] = {}
            self.broadcast(type="accept", ballot=ballot, value=state["value"])

    def on_accept(self, sender, ballot, value):
        if ballot >= self.promised:
            self.promised, self.accepted, self.value = ballot, ballot, value
            self.send(sender, type="accepted", ballot=ballot)

    def on_accepted(self, sender, ballot):
        state = self.rounds.get(tuple(ballot))
        if state and self.has_majority(state, sender, True):
            del self.rounds[tuple(ballot)]
            state["call"].finish(state["value"] if state["new"] is None else None)

    def has_majority(self, state, sender, answer):
        state["answers"][sender] = answer
        return 2 * len(state["answers"]) > len(self.contacts) + 1

    def save(self):
        return json.dumps([self.promised, self.accepted, self.value]).encode()

    def restore(self, saved):
        self.promised, self.accepted, self.value = json.loads(saved)


class ForgetsPromise(Paxos):
    """Persists its accepted ballot across a restart, but not later promises."""

    def save(self):
        return json.dumps([self.accepted, self.accepted, self.value]).encode()


class AcceptsWithoutPromise(Paxos):
    """Does not raise its promise when it accepts a ballot that it never prepared."""

    def on_accept(self, sender, ballot, value):
        if ballot >= self.promised:
            self.accepted, self.value = ballot, value
            self.send(sender, type="accepted", ballot=ballot)


right = Trial(
    Paxos,
    {"write": lambda rng: rng.randrange(1, 10**6), "read": None},
    [linearizable(Register(0))],
    chaos=Nemesis(),
)
forgets_promise = right.of(ForgetsPromise)
accepts_without_promise = right.of(AcceptsWithoutPromise)
