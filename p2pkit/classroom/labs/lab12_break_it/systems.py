"""The systems under test in lab 12. Spoiler: this file lists the planted bugs."""

from collections.abc import Sequence
from functools import partial
from statistics import mode
from string import ascii_uppercase
from typing import Any

from p2pkit.classroom.labs.lab12_break_it import wire
from p2pkit.classroom.labs.lab12_break_it.wire import Config, Reply, Request, Store
from p2pkit.core import Address, Context, Message, MsgpackCodec
from p2pkit.core.driver import seeded
from p2pkit.harness import ProtocolSpec
from p2pkit.harness.scenarios.student_protocol import examined

REPAIR_S = 0.3
BUGS = {
    "store": ("small quorum", "recounts", "gives up", "no disk", "votes"),
    "broadcast": ("eager", "last cause", "window", "forgets", "no buffer", "evicts"),
}


class _FaultyStore(Store):
    def request(self, version: Any, then: Any) -> None:
        votes = self.config.bug == "votes"  # it trusts the most common version
        super().request(
            version, lambda versions: then([mode(versions)] if votes else versions)
        )

    def restart(self) -> None:
        super().restart()
        self.version = (0, 0) if self.config.bug == "no disk" else self.version

    def receive(self, sender: Any, message: Any) -> None:
        recounts = self.config.bug == "recounts" and isinstance(message, Reply)
        voter: Any = (sender, self.ctx.now()) if recounts else sender
        super().receive(voter, message)

    def _send(self, request: Any, retries: int) -> None:
        is_late = retries * wire.RETRY_S == self.config.limit
        if self.config.bug == "gives up" and is_late and request.number in self.pending:
            self.pending.pop(request.number)[1]([self.version])
        super()._send(request, retries)


class Post(Message, frozen=True):
    """A broadcast value, and the values that must be delivered before it."""

    value: int
    after: tuple[int, ...]


class Digest(Message, frozen=True):
    """The values that the sender has; the receiver replies with its other posts."""

    values: tuple[int, ...]


class _Broadcast:
    """Causal broadcast: a push to all peers, and anti-entropy with each in turn."""

    def __init__(self, ctx: Context, config: Config) -> None:
        self.ctx = ctx
        self.bug = config.bug
        self.limit = config.limit
        self.seen = list[int]()
        self.log = list[int]()
        self.buffer = list[Post]()
        self.waiting = list[Post]()

    def bootstrap(self, contacts: Sequence[Address]) -> None:
        self.peers = list(contacts)
        self.heard_s = dict.fromkeys(contacts, 0.0)
        self.ctx.after(self.ctx.rng.random() * REPAIR_S, self._repair)

    def broadcast(self, value: int) -> None:
        self._accept(post := Post(value, tuple(self.log)))
        for peer in self.peers:
            self.ctx.send(peer, post)

    def restart(self) -> None:
        self.seen = [*self.log] if self.bug == "forgets" else self.seen
        self.buffer = [] if self.bug == "no buffer" else self.buffer

    def receive(self, sender: Address, message: Any) -> None:
        silent_s = self.ctx.now() - self.heard_s[sender]
        if self.bug == "evicts" and silent_s > self.limit:
            return
        self.heard_s[sender] = self.ctx.now()
        if isinstance(message, Digest):
            kept = self.buffer[-self.limit if self.bug == "window" else 0 :]
            # Paced, or delays would reorder them and expose ordering bugs by chance.
            for index, post in enumerate(
                post for post in kept if post.value not in message.values
            ):
                self.ctx.after(0.01 * index, partial(self.ctx.send, sender, post))
        elif message.value not in self.seen:
            self._accept(message)

    def _accept(self, post: Post) -> None:
        self.seen.append(post.value)
        self.buffer.append(post)
        self.waiting.append(post)
        causes = {"eager": slice(0), "last cause": slice(-1, None)}
        part = causes.get(self.bug, slice(None))
        while ready := [x for x in self.waiting if {*x.after[part]} <= {*self.log}]:
            self.waiting.remove(ready[0])
            self.log.append(value := ready[0].value)
            self.ctx.emit(wire.Finished(value, value))

    def _repair(self) -> None:
        self.peers.append(self.peers.pop(0))
        self.ctx.send(self.peers[0], Digest(tuple(self.seen)))
        self.ctx.after(REPAIR_S, self._repair)


def _spec(verbs: tuple[str, ...], *messages: type[Message]) -> ProtocolSpec:
    verbs = (*verbs, "restart")
    codec = MsgpackCodec(*messages)
    return ProtocolSpec(codec, Config, verbs, (wire.Finished,), messages)


SPEC = _spec(("read", "write"), Request, Reply)
PROTOCOLS = {
    "store": examined(_FaultyStore, SPEC),
    "broadcast": examined(_Broadcast, _spec(("broadcast",), Post, Digest)),
}


def systems_of(family: str) -> list[Config]:
    """Return the settings of a family's systems: two correct, and one for each bug."""
    faulty = (
        Config(quorum=2 if x == "small quorum" else 3, bug=x) for x in BUGS[family]
    )
    return [Config(), Config(quorum=4), *faulty]


def lineup(family: str, seed: int) -> dict[str, Config]:
    """Return the systems by their names, which a student's seed deals out."""
    systems = systems_of(family)
    seeded(seed, family).shuffle(systems)
    names = [f"{family} {letter}" for letter in ascii_uppercase[: len(systems)]]
    return dict(zip(names, systems, strict=True))
