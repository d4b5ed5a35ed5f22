"""Peer scoring: each node privately rates its neighbors by their behavior.

What it shows: P1 rewards time in the mesh, P2 first message deliveries; P3 penalizes a
mesh delivery deficit, and P3b keeps that penalty after a prune; P4 penalizes invalid
messages, P6 IP colocation, P7 protocol violations. Deficits and violations are squared,
so that one costs little and many cost a lot.
Source: the libp2p specification of gossipsub 1.1, "peer scoring". Left out: P5, the
application-specific score. The weights are in ``messages.py``.
Read next: ``gossipsub.py``.
"""

from typing import TYPE_CHECKING

import msgspec

from p2pkit.core import Address

if TYPE_CHECKING:
    from p2pkit.protocols.pubsub.gossipsub import Gossipsub


class TopicRecord(msgspec.Struct):
    """The score counters of one peer on one topic."""

    grafted_s: float | None = None
    first: float = 0.0
    delivered: float = 0.0
    deficit_past: float = 0.0
    invalid: float = 0.0


class Scores:
    """The scores of one node's peers; all zero if scoring is off."""

    def __init__(self, node: Gossipsub) -> None:
        self.node = node
        self.weights = node.config.weights
        self._topics: dict[Address, dict[str, TopicRecord]] = {}
        self._violations: dict[Address, float] = {}

    def of(self, peer: Address) -> float:
        """Return a peer's score: the weighted sum of the terms P1 to P7."""
        if not self.node.config.scoring:
            return 0.0
        score = sum(
            self._topic_score(record) for record in self._topics.get(peer, {}).values()
        )
        same_host = sum(other[0] == peer[0] for other in self.node.links)
        colocated = max(0, same_host - self.weights.crowd_limit)
        violations = self._violations.get(peer, 0.0) - self.weights.behavior_limit
        score += self.weights.crowd * colocated**2
        return score + self.weights.behavior * max(0.0, violations) ** 2

    def on_graft(self, peer: Address, topic: str) -> None:
        """Record that a peer has joined a topic's mesh."""
        record = self._record(peer, topic)
        record.grafted_s = self.node.ctx.now()
        record.delivered = 0.0

    def on_prune(self, peer: Address, topic: str) -> None:
        """Record that a peer has left a topic's mesh, keeping its deficit (P3b)."""
        record = self._record(peer, topic)
        record.deficit_past += self._deficit(record) ** 2
        record.grafted_s = None

    def delivered(self, peer: Address, topic: str, *, is_first: bool) -> None:
        """Count a message that a peer delivered (score terms P2 and P3)."""
        record = self._record(peer, topic)
        weights = self.weights
        if is_first:
            record.first = min(weights.first_cap, record.first + 1)
        if record.grafted_s is not None:
            record.delivered = min(weights.mesh_cap, record.delivered + 1)

    def invalid(self, peer: Address, topic: str) -> None:
        """Count an invalid message from a peer (score term P4)."""
        self._record(peer, topic).invalid += 1

    def misbehaved(self, peer: Address) -> None:
        """Count a protocol violation by a peer (score term P7)."""
        self._violations[peer] = self._violations.get(peer, 0.0) + 1

    def heartbeat(self) -> None:
        """Decay the counters; drop disconnected peers without a negative score."""
        for records in self._topics.values():
            for record in records.values():
                for name in ("first", "delivered", "deficit_past", "invalid"):
                    setattr(record, name, self._decay(getattr(record, name)))
        self._violations = {
            p: c for p, m in self._violations.items() if (c := self._decay(m))
        }
        for peer in [peer for peer in self._topics if peer not in self.node.links]:
            if self.of(peer) >= 0:
                del self._topics[peer]

    def _topic_score(self, record: TopicRecord) -> float:
        weights = self.weights
        in_mesh_s = 0.0
        if record.grafted_s is not None:
            in_mesh_s = self.node.ctx.now() - record.grafted_s
        time = min(weights.time_cap, in_mesh_s / weights.time_quantum_s)
        return (
            weights.time * time
            + weights.first * record.first
            + weights.deficit * self._deficit(record) ** 2
            + weights.deficit_past * record.deficit_past
            + weights.invalid * record.invalid**2
        )

    def _deficit(self, record: TopicRecord) -> float:
        """Return how far a mesh peer is below its delivery quota; 0 for a new link."""
        if record.grafted_s is None:
            return 0.0
        age_s = self.node.ctx.now() - record.grafted_s
        if age_s < self.weights.activation_s:
            return 0.0
        return max(0.0, self.weights.deliveries_wanted - record.delivered)

    def _record(self, peer: Address, topic: str) -> TopicRecord:
        return self._topics.setdefault(peer, {}).setdefault(topic, TopicRecord())

    def _decay(self, value: float) -> float:
        value *= self.weights.decay
        return value if value >= self.weights.decay_to_zero else 0.0
