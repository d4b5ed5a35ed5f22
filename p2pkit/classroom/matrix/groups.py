"""Attacks on membership and dissemination: SWIM and Gossipsub."""

import hmac
from typing import Any

from p2pkit.attacks.relaying import BlackHole
from p2pkit.classroom.experiments import require_no_crash
from p2pkit.classroom.experiments.swim_experiments import Group
from p2pkit.classroom.matrix.model import (
    Attack,
    AttackNetwork,
    Outcome,
    join_all,
    sent_kb,
)
from p2pkit.core import Delivered, LengthPrefix, Message, RemoteProtocolError
from p2pkit.core.driver import seeded
from p2pkit.protocols import Gossipsub, Swim
from p2pkit.protocols.pubsub.messages import Weights
from p2pkit.protocols.swim.messages import Alive, Dead
from p2pkit.protocols.swim.wire import MemberlistCodec

MEMBERS = 16
TAG_BYTES = 16


class AuthenticatedCodec(MemberlistCodec):
    """A codec that adds an HMAC under a key shared by members, as a keyring would."""

    def encode(self, message: Message) -> bytes:
        """Encode a message and prepend its HMAC tag."""
        data = super().encode(message)
        return _tag(data) + data

    def decode(self, data: bytes) -> Any:
        """Verify the HMAC tag and decode the message."""
        if not hmac.compare_digest(data[:TAG_BYTES], _tag(data[TAG_BYTES:])):
            reason = "wrong tag"
            raise RemoteProtocolError(reason)
        return super().decode(data[TAG_BYTES:])


def _tag(data: bytes) -> bytes:
    return hmac.digest(b"the key of this experiment", data, "sha256")[:TAG_BYTES]


class AuthenticatedSwim(Swim):
    """A member that accepts authenticated messages only."""

    codec = AuthenticatedCodec()
    framing: Any = LengthPrefix()


def false_reports(seed: int, attacked: bool, state: str, **settings: Any) -> Outcome:
    """Measure the share of members that believe a spoofed `state` of one of them.

    A live member is reported ``dead`` once, and the peak share is used; a crashed one
    is reported ``alive`` every two seconds, and the share after a minute is used.
    """
    group = Group(MEMBERS, seed, **settings)
    shares = []
    forged_bytes = 0
    receiver = group.nodes[0]
    victim = group.nodes[3]
    spoofed = group.nodes[5]
    name = victim.protocol.name
    is_ghost = state == "alive"
    if is_ghost:
        victim.kill()
    for step in range(30):
        ghost = Alive(2 + step, name, victim.me.address)
        claim = ghost if is_ghost else Dead(1, name, spoofed.protocol.name)
        if attacked and (is_ghost or not step):
            data = Swim.codec.encode(claim)  # without a tag
            ends = receiver.me.address, spoofed.me.address
            group.sim.scheduler.deliver_at(group.sim.now(), *ends, data)
            forged_bytes += len(data)
        group.advance(2.0 if is_ghost else 0.25)
        beliefs = group.state_counts(victim)
        listed = (beliefs["alive"] + beliefs["suspect"]) / beliefs.total()
        shares.append(listed if is_ghost else 1 - listed)
    require_no_crash(group.records)
    honest_kb = sent_kb(node.counters for node in group.nodes)
    harm = shares[-1] if is_ghost else max(shares)
    return Outcome(harm, forged_bytes / 1e3, honest_kb)


def cold_boot(seed: int, attacked: bool, **settings: Any) -> Outcome:
    """Measure the deliveries that 20 nodes miss when 12 black holes graft them first.

    Ten messages are measured, after the defenses have had 30 seconds of traffic.
    """
    arena = AttackNetwork(seed)
    rng = seeded(seed, "publishers")
    nodes = [arena.add(Gossipsub, grow=False, **settings) for _ in range(20)]
    holes = [arena.add(BlackHole, attacks=True) for _ in range(12 * attacked)]
    for peer in nodes + holes:
        peer.subscribe("topic")
    for peer in holes:
        peer.bootstrap([node.ctx.me.address for node in nodes])
    arena.sim.advance(1.5)
    join_all(arena, nodes, seed, contacts=6)
    published = []
    for _ in range(40):
        published.append(rng.choice(nodes).publish("topic", bytes(100)))
        arena.sim.advance(1)
    arena.sim.advance(5)
    honest = {node.name for node in arena.honest}
    counted = published[-10:]
    events = [record.event for record in arena.trace if record.node in honest]
    delivered = sum(
        isinstance(event, Delivered) and event.what in counted for event in events
    )
    return arena.outcome(1 - delivered / (len(counted) * len(nodes)))


MAC = {"protocol": AuthenticatedSwim}
GOSSIP = {"d_lazy": 6, "gossip_factor": 0.25}
SCORING = {"scoring": True, "weights": Weights(deficit=-1.0, activation_s=5.0)}

ATTACKS = [
    Attack("SWIM", "spoofed death", "peak share of members that evict a live one",
           false_reports, {"state": "dead", "hearsay": True},
           {"suspect first": {"hearsay": False}, "authentication": MAC},
           ["suspect first", "authentication"]),
    Attack("SWIM", "spoofed life", "share of members that keep a crashed one",
           false_reports, {"state": "alive", "hearsay": True},
           {"suspect first": {"hearsay": False}, "authentication": MAC},
           ["authentication"]),
    Attack("gossipsub", "mesh takeover", "share of deliveries that are lost", cold_boot,
           {"d_lazy": 0, "gossip_factor": 0.0},
           {"gossip": GOSSIP, "flood publishing": {"flood_publish": True},
            "peer scoring": SCORING,
            "all three": {**GOSSIP, **SCORING, "flood_publish": True}},
           ["gossip", "peer scoring", "all three"], [BlackHole]),
]  # fmt: skip
