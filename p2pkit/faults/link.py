"""Link models: latency, loss, bandwidth, and the interface of fault rules."""

import itertools
import math
from numbers import Real
from typing import Any, Literal, Protocol

import msgspec

from p2pkit.core import Address, LocalProtocolError, Recent, brief

# Latency distributions.
#
# A latency is constant, or drawn from a distribution truncated at `MAX_LATENCY_S`.

MAX_LATENCY_S = 60.0
"""Maximum latency of a packet; a heavy tail must not outlast the run."""


class Latency(Protocol):
    """A distribution of delays, in seconds."""

    def sample(self, rng: Chance) -> float:
        """Return one delay in seconds, in ``[0, MAX_LATENCY_S]``."""
        ...


class Constant(msgspec.Struct, frozen=True):
    """Every packet takes `delay_s` seconds; draws no random number."""

    delay_s: float

    def __post_init__(self) -> None:
        _require_ordered("a constant latency", 0.0, self.delay_s, MAX_LATENCY_S)

    def sample(self, rng: Chance) -> float:
        """Return `delay_s`."""
        return self.delay_s


class Uniform(msgspec.Struct, frozen=True):
    """Any delay from `low_s` to `high_s` seconds is equally likely."""

    low_s: float
    high_s: float

    def __post_init__(self) -> None:
        bounds = 0.0, self.low_s, self.high_s, MAX_LATENCY_S
        _require_ordered("a uniform latency", *bounds)

    def sample(self, rng: Chance) -> float:
        """Return one delay in seconds."""
        return rng.uniform(self.low_s, self.high_s)


class Normal(msgspec.Struct, frozen=True):
    """Delays around `mean_s` with standard deviation `deviation_s`, none below 0."""

    mean_s: float
    deviation_s: float

    def __post_init__(self) -> None:
        _require_ordered("a normal latency", 0.0, self.mean_s, MAX_LATENCY_S)
        _require_ordered("a normal latency's deviation", 0.0, self.deviation_s)

    def sample(self, rng: Chance) -> float:
        """Return one delay in seconds."""
        return min(max(0.0, rng.gauss(self.mean_s, self.deviation_s)), MAX_LATENCY_S)


class Exponential(msgspec.Struct, frozen=True):
    """A base delay `least_s` plus an exponential queueing delay of mean `mean_s`."""

    mean_s: float
    least_s: float = 0.0

    def __post_init__(self) -> None:
        _require_ordered("an exponential latency", 0.0, self.least_s, MAX_LATENCY_S)
        _require_ordered("an exponential latency's mean", 1e-9, self.mean_s)

    def sample(self, rng: Chance) -> float:
        """Return one delay in seconds."""
        return min(self.least_s + rng.expovariate(1.0 / self.mean_s), MAX_LATENCY_S)


class Pareto(msgspec.Struct, frozen=True):
    """Pareto delays from `least_s` to `most_s`; a smaller `shape` is heavier-tailed."""

    least_s: float
    shape: float = 2.5
    most_s: float = MAX_LATENCY_S

    def __post_init__(self) -> None:
        bounds = 0.0, self.least_s, self.most_s, MAX_LATENCY_S
        _require_ordered("a Pareto latency", *bounds)
        _require_ordered("a Pareto latency's shape", 1e-9, self.shape)

    def sample(self, rng: Chance) -> float:
        """Return one delay in seconds."""
        delay_s = self.least_s * (1.0 - rng.random()) ** (-1.0 / self.shape)
        return delay_s if delay_s < self.most_s else self.most_s


class LogNormal(msgspec.Struct, frozen=True):
    """Log-normal delays with median `median_s`; `sigma` is their log's deviation."""

    median_s: float
    sigma: float = 0.5

    def __post_init__(self) -> None:
        _require_ordered("a log-normal latency", 1e-9, self.median_s, MAX_LATENCY_S)
        _require_ordered("a log-normal latency's sigma", 0.0, self.sigma, 10.0)

    def sample(self, rng: Chance) -> float:
        """Return one delay in seconds."""
        return min(self.median_s * math.exp(rng.gauss(0.0, self.sigma)), MAX_LATENCY_S)


class Chance(Protocol):
    """The part of `random.Random` that faults use; the driver passes a seeded one."""

    def random(self) -> float:
        """Return a number in ``[0, 1)``."""
        ...

    def randrange(self, start: int, /) -> int:
        """Return an integer in ``[0, start)``."""
        ...

    def uniform(self, a: float, b: float) -> float:
        """Return a number between `a` and `b`."""
        ...

    def gauss(self, mu: float, sigma: float) -> float:
        """Return a normally distributed number."""
        ...

    def expovariate(self, lambd: float) -> float:
        """Return an exponentially distributed number with mean ``1 / lambd``."""
        ...


def _require_ordered(what: str, *values: float) -> None:
    if not all(a <= b for a, b in itertools.pairwise(values)):
        bounds = " <= ".join(f"{value:g}" for value in values)
        reason = f"{what} needs {bounds}, in seconds, and that does not hold"
        raise LocalProtocolError(reason)


INITIAL_RTO_S = 0.2
"""TCP's first retransmission timeout (Linux's minimum RTO); doubled on each retry."""

MAX_QUEUES = 65_536
"""Maximum queues per bandwidth limit; the least recently used is evicted."""


class Packet(msgspec.Struct, frozen=True, gc=False):
    """One datagram, or one message on a stream, about to leave its node.

    Parameters
    ----------
    source, to : Address
        The addresses its two nodes listen at.
    size : int
        Payload in bytes; 0 for the opening of a stream.
    at_s : float
        When it is sent, in seconds of the run.
    stream : bool
        Whether it travels on a stream, which never loses, duplicates or reorders: loss
        appears as retransmission delay, and a verdict without deliveries stalls the
        stream until a retransmission passes, or it times out.
    """

    source: Address
    to: Address
    size: int
    at_s: float
    stream: bool = False


class Verdict(msgspec.Struct, frozen=True, gc=False):
    """A rule's decision about one packet.

    Parameters
    ----------
    deliveries : tuple of float
        The delay of each copy that arrives, in seconds; none if it is dropped.
    reason : str
        Why it was dropped, a few fixed words that name a counter.
    corrupt : bool
        Whether one bit of it is flipped on the way.
    """

    deliveries: tuple[float, ...]
    reason: str = ""
    corrupt: bool = False

    def _delayed(self, by_s: float) -> Verdict:
        delays_s = tuple([delay_s + by_s for delay_s in self.deliveries])
        return Verdict(delays_s, self.reason, self.corrupt)


class Rule(Protocol):
    """A fault rule: returns a verdict on a packet, or `None` to defer to the next."""

    def judge(self, packet: Packet, rng: Chance) -> Verdict | None:
        """Return the verdict on `packet`, or None if this rule does not apply."""
        ...


class Bandwidth:
    """A bandwidth limit: a token bucket with a bounded queue.

    The queue belongs to the link, so what a node queued before it crashed is still
    delivered. For a queue that dies with its node, use a `NetworkModel`.

    Parameters
    ----------
    bytes_per_s : float
        The rate, in payload bytes per second.
    burst_bytes : int
        The size of the token bucket: bytes that pass at once after an idle period.
    queue_bytes : int
        The queue size; a datagram that finds the queue full is dropped.
    per : {"link", "source", "target"}
        What shares the rate: each pair of nodes, or all that one node sends or
        receives.

    Notes
    -----
    Rules are applied at the sender, and each host process of a cluster keeps
    separate queues. So ``per="target"`` bounds what a node gets from each process,
    and with several processes it may get that multiple of the rate; in virtual time and
    with ``processes=1`` it bounds all that the node gets. ``"link"`` and ``"source"``
    are always exact. When a cluster's faults or its link change, queues start empty.
    """

    def __init__(
        self,
        bytes_per_s: float,
        *,
        burst_bytes: int = 1_500,
        queue_bytes: int = 65_536,
        per: Literal["link", "source", "target"] = "source",
    ) -> None:
        if not (bytes_per_s > 0 and burst_bytes >= 0 and queue_bytes >= 0):
            reason = (
                f"a bandwidth needs a rate above 0 and sizes from 0, not "
                f"{bytes_per_s:g} bytes/s, {burst_bytes} and {queue_bytes} bytes"
            )
            raise LocalProtocolError(reason)
        scopes: tuple[str, ...] = "link", "source", "target"
        if per not in scopes:
            reason = f'per is "link", "source" or "target", not {brief(per)}'
            raise LocalProtocolError(reason)
        self.bytes_per_s = bytes_per_s
        self.per = per
        self.burst_bytes = burst_bytes
        self.queue_bytes = queue_bytes
        self._free_s: Recent[Address | tuple[Address, Address], float]
        self._free_s = Recent(MAX_QUEUES)

    def wait_s(self, packet: Packet) -> float | None:
        """Return the queueing delay of `packet`; None if the queue is full."""
        ends = {"source": packet.source, "target": packet.to}
        key = ends.get(self.per) or (packet.source, packet.to)
        rate = self.bytes_per_s
        free = self._free_s
        free_s = free.pop(key, -MAX_LATENCY_S)
        started_s = max(packet.at_s - self.burst_bytes / rate, free_s)
        wait_s = max(0.0, started_s + packet.size / rate - packet.at_s)
        waiting_bytes = round(wait_s * rate) if wait_s else 0
        if waiting_bytes > self.queue_bytes + packet.size and not packet.stream:
            free.put(key, started_s)
            return None
        free.put(key, started_s + packet.size / rate)
        return wait_s


class Link(msgspec.Struct, frozen=True, kw_only=True):
    """A link model; as a rule, it replaces the default latency and adds its faults.

    Parameters
    ----------
    latency : Latency or float
        The distribution of one-way delays; a number of seconds becomes a `Constant`.
    loss, duplication, reordering, corruption : float
        Probability that a datagram is dropped, arrives twice, is delayed by
        `reordering_s`, or has one bit flipped. On a stream, loss and corruption appear
        as retransmission delay, and the other two do not occur.
    reordering_s : float
        The extra delay of a reordered datagram, in seconds.
    bandwidth : Bandwidth, optional
        A bandwidth limit.

    Examples
    --------
    >>> Link(latency=Constant(0.05)).fixed_delay_s
    0.05
    >>> Link(latency=Constant(0.05), loss=0.1).fixed_delay_s is None
    True
    """

    latency: Latency = Constant(0.0)
    loss: float = 0.0
    duplication: float = 0.0
    reordering: float = 0.0
    corruption: float = 0.0
    reordering_s: float = 0.05
    bandwidth: Bandwidth | None = None

    def __post_init__(self) -> None:
        for name in ("loss", "duplication", "reordering", "corruption"):
            require_odds(name, getattr(self, name))
        _require_ordered("reordering_s", 0.0, self.reordering_s)
        if not (self.bandwidth is None or hasattr(self.bandwidth, "wait_s")):
            reason = f"bandwidth is a Bandwidth(rate), not {brief(self.bandwidth)}"
            raise LocalProtocolError(reason)
        latency: object = self.latency
        if not isinstance(latency, bool) and isinstance(latency, Real):
            msgspec.structs.force_setattr(self, "latency", Constant(float(latency)))
        if isinstance(self.latency, type) or not hasattr(self.latency, "sample"):
            reason = (
                f"latency is seconds or a distribution, not {brief(self.latency)}: "
                "write 0.05 for a fixed delay of 50 ms"
            )
            raise LocalProtocolError(reason)

    @property
    def fixed_delay_s(self) -> float | None:
        """The delay of every packet if the link is constant and lossless, else None."""
        odds = self.loss or self.duplication or self.reordering or self.corruption
        if odds or self.bandwidth or not isinstance(self.latency, Constant):
            return None
        return self.latency.delay_s

    def judge(self, packet: Packet, rng: Chance) -> Verdict:
        """Decide whether `packet` is dropped, delayed, duplicated or corrupted."""
        wait_s = self.bandwidth.wait_s(packet) if self.bandwidth else 0.0
        if wait_s is None:
            return Verdict((), "link queue full")
        if packet.stream:
            odds = 1.0 - (1.0 - self.loss) * (1.0 - self.corruption)
            delay_s = wait_s + self.latency.sample(rng)
            return Verdict((delay_s + resend_delay_s(odds, rng),))
        if self.loss and rng.random() < self.loss:
            return Verdict((), "loss")
        delay_s = wait_s + self.latency.sample(rng)
        if self.reordering and rng.random() < self.reordering:
            delay_s += self.reordering_s
        corrupt = self.corruption > 0 and rng.random() < self.corruption
        if self.duplication and rng.random() < self.duplication:
            again_s = wait_s + self.latency.sample(rng)
            return Verdict((delay_s, again_s), corrupt=corrupt)
        return Verdict((delay_s,), corrupt=corrupt)


def resend_delay_s(loss: float, rng: Chance) -> float:
    """Return the delay that TCP retransmissions add to a message, in seconds."""
    delay_s = 0.0
    resend_s = INITIAL_RTO_S
    while loss and delay_s + resend_s < MAX_LATENCY_S and rng.random() < loss:
        delay_s += resend_s
        resend_s *= 2
    return delay_s


def require_odds(name: str, odds: Any) -> None:
    """Raise `LocalProtocolError` unless `odds` is a probability."""
    if not hasattr(odds, "__float__") or not 0.0 <= odds <= 1.0:
        reason = f"{name} is a probability from 0 to 1, not {brief(odds)}"
        raise LocalProtocolError(reason)


def flip_one_bit(data: bytes, rng: Chance) -> bytes:
    """Return `data` with one random bit flipped, to simulate corruption.

    Examples
    --------
    >>> import random
    >>> flip_one_bit(b"abcd", random.Random(7)) == b"abcd"
    False
    """
    if not data:
        return data
    bit = rng.randrange(len(data) * 8)
    flipped = bytearray(data)
    flipped[bit >> 3] ^= 1 << (bit & 7)
    return bytes(flipped)
