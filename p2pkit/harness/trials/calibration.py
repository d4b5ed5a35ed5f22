"""Calibration: a few runs that measure a protocol before a `Nemesis` tests it.

They show how fast it recovers from the loss of a node, how long its timers are, and
which signals its nodes emit. They have fixed seeds, so the result depends on the code
alone.
"""

from collections import Counter
from enum import Enum
from functools import partial
from itertools import zip_longest
from math import inf
from statistics import median
from typing import Any

from p2pkit.cluster.control.run import ClusterRun
from p2pkit.cluster.injection.schedule import ScheduleRunner
from p2pkit.harness.faults.aims import Aim
from p2pkit.harness.faults.mix import FaultMix, ProtocolProfile
from p2pkit.harness.faults.triggers import Signal, Signals
from p2pkit.harness.support.node_state import simulation_of
from p2pkit.harness.trials.definition import Definition
from p2pkit.harness.trials.results import Case, Played
from p2pkit.harness.trials.single_run import calibration_run

PROBES_S = 2.0, 8.0, 32.0
"""Lengths of the runs that measure the recovery time, tried in turn."""

PROBE_CALLS = 50
"""Calls per node in each run that measures the recovery time."""

MIN_RECOVERY_S = 0.1
"""Minimum recovery time, assumed for a protocol that recovers instantly."""

# Default duration of a run's fault phase and settling phase, in recovery times.
FAULT_RECOVERIES = 16
SETTLE_RECOVERIES = 8

CALLS_PER_RECOVERY = 2
"""Default number of calls per node and recovery time."""

MIN_CALM_SHARE = 0.5
"""Share of the answered calls, times the nodes, that must succeed without faults."""

SLOWDOWNS = 1, 3, 9, 27
"""Multiples of the recovery time that are tried in turn to reach `MIN_CALM_SHARE`."""

SURVEY_FAULTS = "cut", "kill", "cut"
"""The faults of the runs in which signals are counted."""

TIMER_SAMPLES = 20
"""Number of times that pending timers are sampled in each signal-counting run."""

MAX_TIMER_RATIO = 64
"""Longest timer that a fault is made to outlast, in recovery times."""

MAX_VALUES = 6
"""Maximum number of distinct values of an attribute for each to count as a signal."""


def profile_protocol(trial: Definition) -> ProtocolProfile:
    """Measure the protocol of a trial."""
    recovery_s, latency_s = _measure_recovery(trial)
    sets_duration = "lasts_s" in trial.unset
    sets_rate = "rate_hz" in trial.unset
    slowdown = _slowdown_for_contention(trial, recovery_s) if sets_rate else 1
    recovery_s *= slowdown
    lasts_s, settles_s, rate_hz, *_ = _calm_mix(trial, recovery_s)

    counts = Counter[Signal]()
    timers_s = [0.0]

    def note(signal: Any, *_: Any) -> None:
        counts[signal] += 1

    def probe(run: ClusterRun) -> None:
        Signals(run, note, None)
        if sets_duration:
            times_s = (lasts_s * n / TIMER_SAMPLES for n in range(TIMER_SAMPLES))
            look = partial(_sample_timers, run, timers_s)
            ScheduleRunner(run, ((at_s, look) for at_s in times_s))

    for seed, do in enumerate(SURVEY_FAULTS):
        # Fail each node in turn, so that a leader, if any, fails too.
        times_s = (lasts_s * turn / 6 for turn in range(1, 6))
        turns = (
            Aim(do, node=node % trial.nodes, at_s=at_s, lasts_s=2 * recovery_s)
            for node, at_s in enumerate(times_s, 5 * seed)
        )
        mix = FaultMix(lasts_s, 0.0, rate_hz, tuple(turns))
        if calibration_run(trial, Case(seed, trial.nodes, ()), mix, probe).is_storm:
            break
    del counts[Signal("emits", "Joined")]  # the faults cause it themselves
    mix = FaultMix(lasts_s, settles_s, rate_hz, is_contended=slowdown > 1)
    signals = _useful_signals(counts)
    methods = tuple(sorted(trial.calls))
    timer_s = max(
        delay_s for delay_s in timers_s if delay_s <= MAX_TIMER_RATIO * recovery_s
    )
    return ProtocolProfile(
        mix, recovery_s, latency_s, signals, sets_rate, timer_s, methods, sets_duration
    )


def _calm_mix(trial: Definition, recovery_s: float) -> FaultMix:
    """Return the durations and the rate: the trial's own, or those for `recovery_s`."""
    lasts_s = trial.lasts_s
    settles_s = trial.lasts_s
    rate_hz = trial.rate_hz
    if "lasts_s" in trial.unset:
        lasts_s = max(lasts_s, round(FAULT_RECOVERIES * recovery_s, 1))
        settles_s = max(settles_s, round(SETTLE_RECOVERIES * recovery_s, 1))
    if "rate_hz" in trial.unset:
        rate_hz = CALLS_PER_RECOVERY * min(trial.nodes, 10) / recovery_s
    return FaultMix(lasts_s, settles_s, rate_hz)


def _slowdown_for_contention(trial: Definition, recovery_s: float) -> int:
    """Return how much slower calls must come so that they do not refuse each other.

    Locks and transactions refuse concurrent calls. It is 1 if slowing does not help.
    """
    for factor in SLOWDOWNS:
        mix = _calm_mix(trial, factor * recovery_s)._replace(settles_s=0.0)
        played = calibration_run(trial, Case(0, trial.nodes, ()), mix, lambda _: None)
        calls = played.operations
        if played.is_storm:
            break
        if calls.ok * trial.nodes >= MIN_CALM_SHARE * (calls.ok + calls.failed):
            return factor
    return 1


def _sample_timers(run: ClusterRun, found_s: list[float]) -> None:
    """Append the remaining time of each pending node timer to `found_s`."""
    scheduler = simulation_of(run).scheduler
    found_s += [
        at_s - scheduler.now_s
        for at_s, timer in scheduler.pending_timers()
        if timer.node and not timer.is_canceled
    ]


def _useful_signals(counts: Counter[Signal]) -> dict[Signal, float]:
    """Return each signal's count per run, omitting values of many-valued attributes."""
    values = Counter(name for verb, name, _ in counts if verb == "becomes")
    return {
        Signal(verb, name, detail): count / len(SURVEY_FAULTS)
        for (verb, name, detail), count in sorted(counts.items(), key=repr)
        if verb != "becomes"
        or (values[name] <= MAX_VALUES and isinstance(detail, (str, bool, Enum)))
    }


def _measure_recovery(trial: Definition) -> tuple[float, float]:
    """Return the recovery time and the median latency.

    A protocol has started, or has recovered from the loss of its busiest node, when
    its calls succeed and when the other nodes exchange messages. Some never do.
    """
    latency_s = 0.01
    took_s = [inf] * 4
    for lasts_s in PROBES_S:
        # Waiting clients must not hide the recovery.
        trial = trial._replace(patience_s=lasts_s / 20)
        mix = FaultMix(lasts_s, 0.0, PROBE_CALLS * min(trial.nodes, 10) / lasts_s)
        calm, found_s = _measure_reaction(trial, mix, 0.0, -1)
        fates = calm.book.fates()
        delays_s = [delay_s for fate in fates.values() for delay_s in fate.deliveries]
        latency_s = max(1e-4, median(delays_s or [latency_s]))
        if calm.is_storm:
            break
        if fates and max(found_s) < lasts_s / 2:
            [(busiest, _)] = Counter(source for source, _, _ in fates).most_common(1)
            node = list(calm.names).index(busiest) if busiest in calm.names else 0
            cut = mix._replace(aims=(Aim("sever", node=node, at_s=lasts_s / 2),))
            found_s += _measure_reaction(trial, cut, lasts_s / 2, node)[1]
        # The shortest run measures best, because it has the most calls per second.
        pairs = zip_longest(took_s, found_s, fillvalue=inf)
        took_s = [known if known < inf else new for known, new in pairs]
        if max(took_s) < inf:
            break
    return max(
        [MIN_RECOVERY_S, *(time_s for time_s in took_s if time_s < inf)]
    ), latency_s


def _measure_reaction(
    trial: Definition, mix: FaultMix, since_s: float, but: int
) -> tuple[Played, list[float]]:
    """Run a fault mix; time the first successes and sends, ignoring node `but`."""
    sent_s = [inf]

    def probe(run: ClusterRun) -> None:
        first_s = run.carrier.now() + since_s

        def note(signal: Any, node: int, peer: int | None) -> None:
            if signal[0] == "sends" and but not in (node, peer):
                sent_s.append(run.carrier.now() - first_s)

        Signals(run, note, None)

    played = calibration_run(trial, Case(0, trial.nodes, ()), mix, probe)
    # The first timeout is only the beginning of a recovery.
    talk_s = 1.5 * min(time_s for time_s in sent_s if time_s >= 0)
    return played, [_first_success_s(played, since_s, but), talk_s]


def _first_success_s(played: Played, since_s: float, but: int) -> float:
    """Return how long it takes until every method that ever succeeds has succeeded."""
    done = [call for call in played.history if call.outcome == "ok"]
    first_s = {call.verb: inf for call in done}
    for call in done:
        if call.began_s >= since_s and call.node != but:
            first_s[call.verb] = min(first_s[call.verb], call.ended_s - since_s)
    return max(first_s.values(), default=inf)
