"""Coordinates: points in a space where distance is round-trip time, in seconds.

What it shows: each measurement acts as a spring between two nodes, and moves a node a
little. The step grows with the node's own error estimate (the adaptive timestep), so
new nodes converge quickly without disturbing those that have settled. A height models
the access link: all traffic crosses the links of both nodes, so heights add where
positions subtract.
Source: Dabek, Cox, Kaashoek, Morris, "Vivaldi: A Decentralized Network Coordinate
System", SIGCOMM 2004, figure 3, and section 5.4 on heights. The adjustment, a
correction for non-Euclidean latency, is from Lee et al., "On suitability of Euclidean
embedding for host-based network coordinate systems", ToN 18 (2010); gravity from
Ledlie, Gardner, Seltzer, "Network Coordinates in the Wild", NSDI 2007, section 4.2; the
order of the three steps from serf. What differs: no step is longer than `step_max_s`.
Read next: ``node.py``.
"""

from collections import deque
from math import dist, hypot, isfinite
from typing import Annotated

from msgspec import Meta, Struct
from msgspec.structs import replace

from p2pkit.core import RemoteProtocolError, Rng
from p2pkit.protocols.fixed_view import RoundsConfig

EPSILON_S = 1e-6
"""One microsecond: the minimum round-trip time; closer points count as coincident."""

MAX_DIMENSIONS = 16
"""Maximum dimensions; Ledlie et al. 2007 see no gain beyond a handful."""

Vector = Annotated[tuple[float, ...], Meta(max_length=MAX_DIMENSIONS)]


class Coordinate(Struct, frozen=True, gc=False):
    """A node's network coordinate, with its error estimate."""

    vector: Vector  # Euclidean position, in seconds
    height_s: float  # access link latency, above 0
    error: float  # estimated relative error of its predictions
    adjustment_s: float = 0.0  # added to each distance, may be negative


def origin(config: VivaldiConfig) -> Coordinate:
    """Return the initial coordinate: at the origin, with maximum error."""
    vector = (0.0,) * config.dimensions
    return Coordinate(vector, config.height_min_s, config.error_max)


def raw_distance_s(own: Coordinate, other: Coordinate) -> float:
    """Return the Euclidean distance plus both heights, without adjustments."""
    return dist(own.vector, other.vector) + own.height_s + other.height_s


def distance_s(own: Coordinate, other: Coordinate) -> float:
    """Return the predicted round-trip time between two nodes, in seconds.

    Both must have the same dimensions. Adjustments apply unless they would make the
    distance negative.

    Examples
    --------
    >>> own = Coordinate((0.0, 0.0), 0.001, 0.1)
    >>> other = Coordinate((0.03, 0.04), 0.002, 0.1, adjustment_s=-0.003)
    >>> round(distance_s(own, other), 6)
    0.05
    """
    raw_s = raw_distance_s(own, other)
    adjusted_s = raw_s + own.adjustment_s + other.adjustment_s
    return adjusted_s if adjusted_s > 0.0 else raw_s


def apply_force(
    own: Coordinate, other: Coordinate, force_s: float, config: VivaldiConfig, rng: Rng
) -> Coordinate:
    """Return `own` moved away from `other` by `force_s`, or toward it if negative.

    The paper divides a step between position and height. Here, as in serf, the position
    takes the whole step, and the height changes by the step times the ratio of the
    summed heights to the distance.
    """
    apart_s = dist(own.vector, other.vector)
    height_s = own.height_s
    if apart_s > EPSILON_S:
        scale = force_s / apart_s
        away = [a - b for a, b in zip(own.vector, other.vector, strict=True)]
        grown_s = scale * (own.height_s + other.height_s)
        # Capped: the ratio explodes for points that nearly coincide.
        height_s += min(grown_s, config.step_max_s)
    else:
        away = _random_direction(len(own.vector), rng)
        scale = force_s
    vector = tuple([a + scale * b for a, b in zip(own.vector, away, strict=True)])
    height_s = max(height_s, config.height_min_s)
    return Coordinate(vector, height_s, own.error, own.adjustment_s)


def _random_direction(dimensions: int, rng: Rng) -> list[float]:
    """Return a random unit vector, to separate two coincident points."""
    away = [rng.gauss(0.0, 1.0) for _ in range(dimensions)]
    length = hypot(*away) or 1.0
    return [part / length for part in away]


def validate(claimed: Coordinate, config: VivaldiConfig) -> None:
    """Validate a coordinate received from a peer.

    Raises
    ------
    RemoteProtocolError
        If it has other dimensions than ours, is not finite, or is out of bounds.
    """
    if len(claimed.vector) != config.dimensions:
        raise RemoteProtocolError("coordinate with the wrong dimensions")
    numbers = (claimed.height_s, claimed.error, claimed.adjustment_s)
    if not all(map(isfinite, (*claimed.vector, *numbers))):
        raise RemoteProtocolError("coordinate not finite")
    if not 0.0 <= claimed.error <= config.error_max:
        raise RemoteProtocolError("coordinate's error out of bounds")
    if claimed.height_s <= 0.0:
        raise RemoteProtocolError("coordinate height not positive")
    if not hypot(*claimed.vector) + claimed.height_s <= config.reach_s:
        raise RemoteProtocolError("coordinate too far from the origin")
    if abs(claimed.adjustment_s) > config.timeout_s:
        raise RemoteProtocolError("coordinate's adjustment too large")


class Position:
    """One node's coordinate, updated by `observe`.

    `config`: step sizes and corrections. `rng`: chooses a direction when two
    coordinates coincide.
    """

    def __init__(self, config: VivaldiConfig, rng: Rng) -> None:
        self.config = config
        self.rng = rng
        self.coordinate = self.origin = origin(config)
        window = config.adjustment_window
        self._residuals_s = deque([0.0] * window, window)

    def observe(self, other: Coordinate, rtt_s: float) -> None:
        """Update the coordinate from a round trip to the validated `other`."""
        rtt_s = min(max(rtt_s, EPSILON_S), self.config.timeout_s)
        self._apply_spring(other, rtt_s)
        if self._residuals_s:
            self._adjust(other, rtt_s)
        if self.config.gravity_s:
            self._apply_gravity()

    def _apply_spring(self, other: Coordinate, rtt_s: float) -> None:
        config = self.config
        own = self.coordinate
        residual_s = rtt_s - distance_s(own, other)
        weight = own.error / max(own.error + other.error, EPSILON_S)
        gain = config.ce * weight
        error = gain * abs(residual_s) / rtt_s + (1.0 - gain) * own.error
        max_s = config.step_max_s
        force_s = max(-max_s, min(config.cc * weight * residual_s, max_s))
        moved = apply_force(own, other, force_s, config, self.rng)
        self.coordinate = replace(moved, error=min(error, config.error_max))

    def _adjust(self, other: Coordinate, rtt_s: float) -> None:
        """Set our distance adjustment to half the mean error; peers add the rest."""
        residual_s = rtt_s - raw_distance_s(self.coordinate, other)
        max_s = self.config.timeout_s  # so that one outlier cannot dominate
        self._residuals_s.append(max(-max_s, min(residual_s, max_s)))
        mean_s = sum(self._residuals_s) / len(self._residuals_s)
        self.coordinate = replace(self.coordinate, adjustment_s=mean_s / 2.0)

    def _apply_gravity(self) -> None:
        """Apply gravity: pull toward the origin, more strongly when farther away."""
        own = self.coordinate
        force_s = -((distance_s(self.origin, own) / self.config.gravity_s) ** 2)
        self.coordinate = apply_force(own, self.origin, force_s, self.config, self.rng)


Fraction = Annotated[float, Meta(gt=0.0, le=1.0)]


class VivaldiConfig(RoundsConfig, frozen=True, kw_only=True):
    """Settings of Vivaldi; the defaults are serf's where it has the setting.

    Parameters
    ----------
    round_s : float
        Seconds between two pings of ours; 1 as memberlist's probes, which serf uses.
    stagger : float
        Defaults to 1 here, so that nodes do not ping in step.
    dimensions : int
        Dimensions of the space, excluding the height; all nodes must agree.
    error_max : float
        The initial and maximum error estimate of a node, relative to the round trip:
        1 means wrong by as much as the round trip itself.
    cc, ce : float
        The fraction of the error by which one sample moves a node, and the sample's
        weight in the error estimate: the paper's c_c and c_e, both 0.25 (section 3.4).
    adjustment_window : int
        Measurements behind the adjustment, 0 for none (Lee et al. 2010).
    height_min_s : float
        Minimum height in seconds: at 0 a height could never grow again.
    filter_samples : int
        Window of the median filter on each peer's round trips (Ledlie et al. 2007).
    gravity_s : float
        Distance from the origin, in seconds, where gravity pulls by a second; 0 for
        none. Without it all nodes drift together (Ledlie et al. 2007).
    timeout_s : float
        Ping timeout in seconds, and the maximum round-trip time accepted.
    step_max_s : float
        How far one measurement moves a node at most, whatever a peer claims. Ours: a
        quarter of 400 ms, the longest round trip on Earth's cables.
    reach_s : float
        How far from the origin a peer may claim to be. Ours: gravity holds a node that
        takes steps of `step_max_s` within 70 s, so no honest one is rejected.
    memory : int
        Peers whose coordinates are remembered.
    """

    round_s: Annotated[float, Meta(gt=0.0, le=3600.0)] = 1.0
    stagger: Annotated[float, Meta(ge=0.0, le=1.0)] = 1.0
    dimensions: Annotated[int, Meta(ge=1, le=MAX_DIMENSIONS)] = 8
    error_max: Annotated[float, Meta(gt=0.0, le=10.0)] = 1.5
    cc: Fraction = 0.25
    ce: Fraction = 0.25
    adjustment_window: Annotated[int, Meta(ge=0, le=1000)] = 20
    height_min_s: Annotated[float, Meta(gt=0.0, le=1.0)] = 10e-6
    filter_samples: Annotated[int, Meta(ge=1, le=100)] = 3
    gravity_s: Annotated[float, Meta(ge=0.0, le=1e6)] = 150.0
    timeout_s: Annotated[float, Meta(gt=0.0, le=60.0)] = 10.0
    step_max_s: Annotated[float, Meta(gt=0.0, le=60.0)] = 0.1
    reach_s: Annotated[float, Meta(gt=0.0, le=1e6)] = 100.0
    memory: Annotated[int, Meta(ge=1, le=1_000_000)] = 1024
