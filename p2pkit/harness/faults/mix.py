"""The mix of faults in one run, and the profile of a protocol that scales it."""

from typing import NamedTuple

from p2pkit.harness.faults.aims import Aim
from p2pkit.harness.faults.triggers import Signal


class FaultMix(NamedTuple):
    """The parameters of one seed's run: durations, call rate and faults."""

    lasts_s: float  # of the workload and the faults
    settles_s: float
    rate_hz: float
    aims: tuple[Aim, ...] = ()
    favorite: str | None = None  # a method that is called more often than the others
    burst: tuple[Signal, float] | None = None  # trigger of calls, and its probability
    hop_s: float = 0.0  # the typical latency, which spaces the calls of a burst
    is_contended: bool = False  # whether faster calls would refuse each other


class ProtocolProfile(NamedTuple):
    """The measurements of a protocol from the survey runs."""

    mix: FaultMix  # without aims
    recovery_s: float  # from the start, or the loss of the busiest node, to a success
    latency_s: float  # median message latency
    signals: dict[Signal, float]  # occurrences per run
    sets_rate: bool  # whether the trial left the call rate unset
    timer_s: float = 0.0  # the longest timer, if the trial left its duration unset
    methods: tuple[str, ...] = ()  # of a dictionary workload
    sets_duration: bool = False  # whether the trial left its duration unset
