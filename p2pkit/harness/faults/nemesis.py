"""The search for deep bugs: each seed draws its own mix of targeted faults.

Rare signals, such as a change of role, mark the moments at which a fault is most likely
to matter, so most faults are aimed at those. Calibration finds them.

References
----------
A. Groce et al., "Swarm Testing", ISSTA 2012.
"""

from collections.abc import Callable, Mapping
from functools import partial
from math import inf
from typing import Any

import msgspec

from p2pkit.cluster.injection.kinds import FAULTS, Fault, Pool
from p2pkit.core import Rng
from p2pkit.core.driver import seeded
from p2pkit.faults.link import MAX_LATENCY_S
from p2pkit.harness.faults.aims import Aim
from p2pkit.harness.faults.mix import FaultMix, ProtocolProfile
from p2pkit.harness.faults.triggers import Signal
from p2pkit.harness.support.validation import require, require_counts

MAX_HITS = 100
"""Maximum times that one `Aim` fires in a run; a fault may retrigger itself."""

SLOW_SHARE = 0.3
"""Share of the seeds in which the whole network is slow."""

LONG_SHARE = 0.2
"""Maximum share of the seeds whose faults outlast a long timer."""

STALE_SHARE = 0.35
"""Share of the seeds in which one message type is delayed or duplicated."""

BURST_SHARE = 0.35
"""Share of the seeds in which a signal triggers a burst of calls."""

FAVORITE_SHARE = 0.4
"""Share of seeds that mostly call one method: a new write would mask a lost one."""

LINK_SHARE = 0.2
"""Share of the seeds in which single links are cut."""

LONG_OUTAGES = {(479, 800): 1024, (79, 200): 256, (29, 50): 64}
"""Length of a seed's one long outage in recovery times, by (remainder, divisor) of the
seed. Each length costs about the same in total, and 100 seeds are sure to have two."""


class Nemesis(msgspec.Struct, frozen=True, kw_only=True):
    """A search for deep bugs that needs no tuning: ``Trial(..., chaos=Nemesis())``.

    Each seed draws a few kinds of faults and triggers them on behavior that was
    observed in the nodes: an event, a type of message, a change of state. Unless the
    trial sets `lasts_s` and `rate_hz`, they follow from how fast the protocol recovers
    from the loss of a node. After the faults, calls continue until every method has
    succeeded.

    Unless `lasts_s` is set, one seed in 50 has a single outage of 64 to 1,024 recovery
    times, and a run in which only eventual properties fail is replayed with up to 256
    times as long to settle. A given `rate_hz` does not apply to bursts of calls, to
    long outages, or to the calls after the faults. `Trial.mix` returns a seed's faults.

    Parameters
    ----------
    kill, pause, slow, cut, mute, loss, duplication, reordering : bool
        Faults that are injected unless they are switched off. `cut` and `mute` also
        hit single links.
    wipe, clock, clock_step, corruption : bool
        Faults that most protocols do not claim to survive; off by default.
    power : bool
        Power failures, which lose and tear unsynced writes; off by default.
    at_once : int, optional
        Maximum number of nodes that are down at the same time; by default a minority,
        but at least one.
    """

    kill: bool = True
    wipe: bool = False
    power: bool = False
    pause: bool = True
    slow: bool = True
    clock: bool = False
    clock_step: bool = False
    cut: bool = True
    mute: bool = True
    loss: bool = True
    duplication: bool = True
    reordering: bool = True
    corruption: bool = False
    at_once: int | None = None

    def __post_init__(self) -> None:
        switches = msgspec.structs.asdict(self)
        del switches["at_once"]
        for name, value in switches.items():
            wanted = f"{name} of a Nemesis must be True or False"
            require(isinstance(value, bool), wanted, value)
        require(any(switches.values()), "a Nemesis needs at least one fault", self)
        if self.at_once is not None:
            require_counts(at_once=self.at_once)

    def mix(self, seed: int, survey: ProtocolProfile, nodes: int) -> FaultMix:
        """Draw the faults of one seed."""
        if long := self._draw_long_outage(seed, survey):
            return long
        rng = seeded(seed, "nemesis")
        survey = _apply_slowdown(survey, seeded(seed, "nemesis", "time"))
        aims: list[Aim] = []
        if self.slow and rng.random() < SLOW_SHARE:
            hop_s = _draw_slow_hop_s(rng, survey)
            survey = survey._replace(latency_s=hop_s)
            aims.append(Aim("latency", until_s=survey.mix.lasts_s, amount=hop_s))
        draw = partial(self._draw_aim, rng, survey, nodes)
        rare = _weights_by_rarity(survey.signals)
        aims += _draw_common_faults(rng, draw, survey.signals, rare)
        rate_hz = survey.mix.rate_hz
        if survey.sets_rate:
            rate_hz *= rng.choice((0.5, 1, 1, 2))
        aims += _draw_stale_messages(rng, draw, rare)
        mix = _draw_call_pattern(rng, survey, rare)
        if nodes > 2 and rng.random() < LINK_SHARE:
            for _ in range(rng.choice((1, 2, 3))):
                aims += draw(Pool.LINK, rng.choice((rare, {})), hits=(2, 8))
        if self.clock_step:
            for _ in range(rng.choice((0, 1, 1, 2))):
                aims += draw(Pool.CLOCK_STEP, rng.choice((rare, {})), hits=(2, 8))
        if self.power:
            for _ in range(rng.choice((1, 2, 4))):
                signals = rng.choice((rare, _replies(rare), {}))
                aims += draw(Pool.POWER, signals, hits=(8, 30))
        for pool in Pool.CLOCK_RATE, Pool.CORRUPTION:
            for _ in range(rng.choice((0, 1, 1, 2))):
                aims += draw(pool, rng.choice((rare, {})), hits=(2, 8))
        return mix._replace(rate_hz=rate_hz, aims=tuple(aims), hop_s=survey.latency_s)

    def _enabled(self) -> list[Fault]:
        """Return the kinds of fault that are switched on, by rank."""
        faults = sorted(FAULTS.values(), key=lambda fault: fault.rank)
        return [fault for fault in faults if getattr(self, fault.nemesis_option, False)]

    def _draw_long_outage(self, seed: int, survey: ProtocolProfile) -> FaultMix | None:
        """Return the mix of a seed that has one long outage; None for other seeds.

        No survey sees a timeout that a periodic tick compares with the clock.
        """
        lengths = [n for (rest, by), n in LONG_OUTAGES.items() if seed % by == rest]
        faults = sorted(self._enabled(), key=lambda fault: fault.long_outage_rank)
        kinds = [fault.name for fault in faults if fault.long_outage_rank]
        if not (lengths and kinds and survey.sets_duration):
            return None
        rng = seeded(seed, "nemesis", "outage")
        mix = survey.mix
        # Half are partitions, in which the timeouts of both sides expire.
        do = kinds[0] if seed % 400 < 200 else rng.choice(kinds[1:] or kinds)
        outage_s = round(lengths[0] * survey.recovery_s, 1)
        at_s = round(mix.lasts_s * rng.uniform(0.2, 0.6), 6)
        lasts_s = round(mix.lasts_s + outage_s, 1)
        aim = Aim(do, at_s=at_s, until_s=lasts_s, lasts_s=(outage_s,))
        # Calls that an outage leaves open are concurrent, and costly to check.
        rate_hz = mix.rate_hz * mix.lasts_s / lasts_s
        return mix._replace(lasts_s=lasts_s, rate_hz=rate_hz, aims=(aim,))

    def _draw_aim(
        self,
        rng: Rng,
        survey: ProtocolProfile,
        nodes: int,
        pool: Pool,
        signals: Mapping[Signal, float],
        hits: tuple[float, ...],
    ) -> list[Aim]:
        """Draw one targeted fault, or none if all faults of the pool are disabled.

        The fault and the signal are drawn by their weights. The expected number of
        times that the signal triggers the fault in a run is drawn from `hits`.
        """
        allowed = {x: x.weights[pool] for x in self._enabled() if pool in x.weights}
        if not allowed:
            return []
        fault: Fault = _weighted_choice(rng, allowed)
        mix = survey.mix
        signal = None
        at_s = rng.uniform(0, 0.7 * mix.lasts_s)
        probability = 1.0
        if signals:
            signal = _weighted_choice(rng, signals)
            at_s = 0.0
            probability = min(1, rng.choice(hits) / survey.signals[signal])
        hop_s = survey.latency_s
        long_s = survey.recovery_s
        soon = tuple(hop_s * n for n in (0, 0, 0, 0, 0, 1, 2, 3, 5, 7, 9, 12))
        short = tuple(hop_s * n for n in (0, 0, 0, 1))
        long = tuple(long_s * n for n in (1, 2, 3, 4))
        by_s = min(long_s * 2 ** rng.uniform(-3, 1), mix.settles_s / 4, MAX_LATENCY_S)
        is_reboot = pool is Pool.REBOOT
        is_short = is_reboot or (fault.may_be_brief and rng.random() < 0.4)
        at_once = 1 if pool is Pool.STALE else 0.8 if is_reboot else 0.2
        amount = fault.aimed_amount(rng, by_s, long_s)
        hits_peer = pool is Pool.ANY and signal and rng.random() < 0.25
        aim = Aim(
            fault.name,
            signal,
            "peer" if hits_peer else None,
            round(at_s, 6),
            mix.lasts_s,
            delay_s=0.0 if rng.random() < at_once else soon,
            lasts_s=short if is_short else long,
            times=MAX_HITS,
            probability=probability,
            amount=amount,
            others=rng.choice((0, rng.randrange(max(1, (nodes + 1) // 2)))),
        )
        return [aim]


_SignalWeights = Mapping[Signal, float]

_DrawAim = Callable[..., list[Aim]]
"""`Nemesis._draw_aim` for one seed: it takes a pool, signals and ``hits``."""


def _draw_slow_hop_s(rng: Rng, survey: ProtocolProfile) -> float:
    """Draw a latency almost as long as timeouts, which makes nodes act concurrently."""
    share = 2 ** rng.uniform(-4.5, -2.5)
    hop_s: float = round(survey.recovery_s * share, 3)
    return min(hop_s, MAX_LATENCY_S)


def _weights_by_rarity(counts: _SignalWeights) -> _SignalWeights:
    """Favor rare signals, but not those barely observed, which may never recur."""
    return {
        signal: min(count / 2, 1) / (count + 1) ** 0.5
        for signal, count in counts.items()
    }


def _favor_rarest(rare: _SignalWeights) -> _SignalWeights:
    return {signal: weight**4 for signal, weight in rare.items()}


def _sends(weights: _SignalWeights) -> _SignalWeights:
    return {
        signal: weight for signal, weight in weights.items() if signal.verb == "sends"
    }


def _replies(weights: _SignalWeights) -> _SignalWeights:
    """Select replies: often promises, which a node must remember after a restart."""
    return {
        signal: weight for signal, weight in _sends(weights).items() if signal.detail
    }


def _draw_common_faults(
    rng: Rng, draw: _DrawAim, frequent: _SignalWeights, rare: _SignalWeights
) -> list[Aim]:
    """Draw outages, reboots, and a few faults of any kind."""
    aims = []
    # Failures at rare signals keep the protocol in its recovery paths. A quiet
    # system emits none, so its most active nodes also fail occasionally.
    if rng.random() < 0.7:
        aims += draw(Pool.OUTAGE, _favor_rarest(rare), hits=(inf,))
    aims += draw(Pool.OUTAGE, frequent, hits=(2, 4, 8))
    for _ in range(rng.choice((0, 0, 0, 1, 2, 3))):
        signals = rng.choice((rare, _replies(rare) or rare))
        aims += draw(Pool.REBOOT, signals, hits=(30, 100))
    for _ in range(rng.choice((0, 0, 0, 1, 1, 2, 3))):
        aims += draw(Pool.ANY, rare, hits=(8, 30))
    return aims


def _draw_stale_messages(rng: Rng, draw: _DrawAim, rare: _SignalWeights) -> list[Aim]:
    """In some seeds, delay or duplicate one type of message."""
    sends = _sends(rare)
    if sends and rng.random() < STALE_SHARE:
        return draw(Pool.STALE, sends, hits=(30, 100))
    return []


def _draw_call_pattern(
    rng: Rng, survey: ProtocolProfile, rare: _SignalWeights
) -> FaultMix:
    """Return the survey's mix, in some seeds with bursts or a favorite method."""
    mix = survey.mix
    if not survey.methods:
        return mix
    if rare and rng.random() < BURST_SHARE:
        signal = _weighted_choice(rng, _favor_rarest(rare))
        probability = min(1, 20 / survey.signals[signal])
        mix = mix._replace(burst=(signal, probability))
    if rng.random() < FAVORITE_SHARE:
        mix = mix._replace(favorite=rng.choice(survey.methods))
    return mix


def _apply_slowdown(survey: ProtocolProfile, rng: Rng) -> ProtocolProfile:
    """Slow some runs down, so that their faults outlast the longest timer."""
    factor = survey.timer_s / (2 * survey.recovery_s)
    # Long runs are costly
    if factor <= 1.5 or rng.random() >= min(LONG_SHARE, 1 / factor):
        return survey
    lasts_s, settles_s, rate_hz, *_ = survey.mix
    rate_hz /= factor if survey.sets_rate else 1
    lasts_s = round(lasts_s * factor, 1)
    settles_s = round(settles_s * factor, 1)
    mix = survey.mix._replace(lasts_s=lasts_s, settles_s=settles_s, rate_hz=rate_hz)
    return survey._replace(mix=mix, recovery_s=survey.recovery_s * factor)


def _weighted_choice(rng: Rng, weights: Mapping[Any, float]) -> Any:
    return rng.choices(list(weights), list(weights.values()))[0]
