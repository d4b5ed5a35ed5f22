"""Roll out one patch to a fleet of machines, by flooding, gossip or a swarm."""

from collections.abc import Callable
from math import ceil, inf
from typing import Any, Literal

import msgspec

from p2pkit.classroom.experiments.crowd import UploadNetwork
from p2pkit.core import Address, Delivered, LocalProtocolError, Message
from p2pkit.core.driver import seeded
from p2pkit.core.libraries import public_key
from p2pkit.protocols.hyparview import HyParView, HyParViewConfig
from p2pkit.protocols.hyparview.messages import codec_with
from p2pkit.protocols.hyparview.node import FloodBroadcast, Flooded
from p2pkit.systems.updates.protocol import Fetched, Updates, UpdatesConfig

PATCH_BYTES = 64_000
"""Patch size in bytes, and link rate in bytes/s; times scale with their ratio."""

LIMIT_S = 300
ROUND_S = 0.5


class Poll(Message, frozen=True):
    """A request for the patch."""


class PullGossip(FloodBroadcast):
    """Gossip by pull: ask one neighbor at a time, until one sends the whole patch."""

    patch = b""

    def publish(self, payload: bytes) -> bytes:
        """Store the patch, to serve it on request."""
        self.patch = payload
        return b""

    def poll(self) -> None:
        """Ask a random neighbor for the patch, unless this node has it."""
        if not self.patch and (views := self.node.views).active:
            self.node.links.send(views.choose(views.active), Poll())

    def receive(self, sender: Address, message: Poll | Flooded) -> None:
        """Answer a poll; after receiving an empty answer, poll again later."""
        if isinstance(message, Poll):
            self.node.links.send(sender, Flooded(b"", 1, self.patch))
        elif message.payload:
            self.patch = message.payload
            self.node.ctx.emit(Delivered(b"", sender))
        else:
            self.node.ctx.after(ROUND_S, self.poll)


class Gossiper(HyParView):
    """A machine that gets its patch by `PullGossip`."""

    codec = codec_with(Flooded, Poll)
    Spreading = PullGossip


class Rollout(msgspec.Struct, frozen=True):
    """The measurements of one rollout."""

    times_s: tuple[float, ...]  # sorted arrival times; inf if it never arrived
    copies: tuple[float, ...]  # copies sent by each node, publisher first

    def until_s(self, share: float = 0.99) -> float:
        """Return how long it took until a share of the machines had the patch."""
        return self.times_s[max(1, ceil(share * len(self.times_s))) - 1]

    def __repr__(self) -> str:
        first, *others = self.copies
        return (
            f"99 % after {self.until_s():.1f} s; copies sent: publisher {first:.1f}, "
            f"a machine {sum(others) / len(others):.1f}, the busiest {max(others):.1f}"
        )


def rollout(
    way: Literal["flood", "gossip", "swarm"], machines: int = 100, seed: int = 7
) -> Rollout:
    """Deliver a patch to all machines, over links that carry one copy per second.

    All methods use the same kind of overlay, with five neighbors each. A flood pushes
    the patch to all neighbors; gossip pulls all of it from one; the swarm, `Updates`,
    floods a signed list of hashes and pulls blocks from all.
    """
    if machines < 1 or way not in ("flood", "gossip", "swarm"):
        reason = "a rollout goes by flood, gossip or swarm to at least one machine"
        raise LocalProtocolError(reason)
    patch = seeded(seed, "patch").randbytes(PATCH_BYTES)
    if way == "swarm":
        crowd, release = _build_fleet(machines, seed)
        release(patch)
    else:
        kind = HyParView if way == "flood" else Gossiper
        count = machines + 1
        config = HyParViewConfig(shuffle_s=2 * LIMIT_S)
        crowd = UploadNetwork(kind, [config] * count, [PATCH_BYTES] * count, seed)
        crowd.nodes[0].protocol.broadcast(patch)
        if way == "gossip":
            for node in crowd.nodes:
                node.protocol.spreading.poll()
    began_s = crowd.sim.now()
    publisher = crowd.nodes[0].name
    times_s = list[float]()
    while len(times_s) < machines and crowd.sim.now() < began_s + LIMIT_S:
        crowd.advance(1)
        came = [*crowd.events(Fetched), *crowd.events(Delivered)]
        times_s = [at_s - began_s for at_s, name, _ in came if name != publisher]
    times_s += [inf] * (machines - len(times_s))
    copies = tuple(sent_bytes / PATCH_BYTES for sent_bytes in crowd.sent_bytes())
    return Rollout(tuple(times_s), copies)


def rollback(machines: int = 20, *, versions: bool = True, seed: int = 7) -> int:
    """Return how many machines downgrade when one of them replays an old release.

    All verify the signature. Without `versions` they accept whichever arrives last.
    """
    return replay(machines, seed, versions=versions)[0]


def replay(
    machines: int, seed: int, *, versions: bool, replayed: bool = True
) -> tuple[int, UploadNetwork]:
    """Replay an old release; return the number of downgrades, and the network."""
    crowd, release = _build_fleet(machines + 1, seed)
    _, replayer, *others = [node.protocol for node in crowd.nodes]
    old = release(b"with a hole")
    crowd.advance(3)
    release(b"mended")
    crowd.advance(3)
    if not versions:
        for node in others:
            node.spreading.trust.is_newer = lambda _: True
    if replayed:
        for peer in replayer.views.active:
            replayer.links.send(peer, old)
    crowd.advance(3)
    return sum(node.read("patch") == b"with a hole" for node in others), crowd


def _build_fleet(
    machines: int, seed: int
) -> tuple[UploadNetwork, Callable[[bytes], Any]]:
    """Return machines that follow a publisher, and a function to release a patch."""
    secret = seeded(seed, "publisher").randbytes(32)
    count = machines + 1
    key = public_key(secret).hex()
    config = UpdatesConfig(key=key, follow=True, shuffle_s=2 * LIMIT_S)
    crowd = UploadNetwork(Updates, [config] * count, [PATCH_BYTES] * count, seed)
    publisher = crowd.nodes[0].protocol

    def release(patch: bytes) -> Any:
        publisher.share("patch", patch)
        publisher.release(secret)
        return publisher.spreading.trust.release

    return crowd, release
