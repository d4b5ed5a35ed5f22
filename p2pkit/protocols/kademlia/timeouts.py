"""Timeouts for lookups, derived from measured round-trip times.

What it shows: under churn most lookups meet a dead contact, so their latency is the
timeout. A fixed one must allow for the worst network; a measured one fits this one.
An iterative lookup mostly asks peers that it has never met, so there is one estimate
for all peers. Samples include retransmissions, so packet loss lengthens the timeout.
Source: S. Rhea et al., "Handling Churn in a DHT", USENIX 2004, section 3.2, which
keeps TCP's mean and variance for each neighbor of a recursive lookup.
"""

from collections import deque

from p2pkit.protocols.kademlia.messages import KademliaConfig

MIN_SAMPLES, MAX_SAMPLES = 8, 64  # about one lookup, and five
MIN_RESEND_S = 0.1  # shorter delays come from scheduling as often as from the network


class RoundTrips:
    """The times that a node's recent requests took, and the timers that follow."""

    def __init__(self, config: KademliaConfig) -> None:
        self.config = config
        self.samples: deque[float] = deque(maxlen=MAX_SAMPLES)

    def resend_s(self) -> float:
        """Return when to retransmit: after twice the median round trip."""
        config = self.config
        if len(self.samples) < MIN_SAMPLES or config.min_timeout_s >= config.timeout_s:
            return config.resend_s
        return min(max(2 * self._median_s(), MIN_RESEND_S), config.resend_s)

    def timeout_s(self) -> float:
        """Return when to give up: twice the slowest round trip, plus the spread."""
        if len(self.samples) < MIN_SAMPLES:
            return self.config.timeout_s
        return max(3 * max(self.samples) - self._median_s(), self.config.min_timeout_s)

    def _median_s(self) -> float:
        return sorted(self.samples)[len(self.samples) // 2]
