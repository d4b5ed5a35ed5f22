"""A volunteer's machine: its speed, its availability, and its owner's behavior.

What it shows: volunteers differ by orders of magnitude. Most absences take minutes and
a few take months, so no deadline fits them all.
Source: the distributions that the BOINC simulator ComBoS ships (S. Alonso-Monsalve et
al., 2017). Simplified: all machines draw from the same ones, and are on at the start.
Read next: ``project.py``.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterator
from functools import lru_cache
from math import isfinite, ulp
from typing import Any

from p2pkit.core import LocalProtocolError, Operation, P2PError, Rng, brief
from p2pkit.systems.boinc.protocol import values
from p2pkit.systems.boinc.protocol.config import FAULTY_KINDS, MEAN_GFLOPS, BoincConfig

MIN_GFLOPS, MAX_GFLOPS = 0.07, 117.71  # exponential in between
ON_HOURS = 2.964, 0.393  # Weibull: scale and shape
OFF_HOURS = -0.586, 2.844  # log-normal: mu and sigma

SLOW_FACTOR = 10  # slowdown of slow hosts
GREEDY_FACTOR = 10  # overclaim of greedy hosts
LEAVE_PROBABILITY = 0.25  # of vanishing, per task


class Machine:
    """One simulated machine, drawn from the population that the settings describe."""

    def __init__(self, config: BoincConfig, rng: Rng) -> None:
        self.config = config
        self.rng = rng
        shares = [getattr(config, flaw) for flaw in FAULTY_KINDS]
        kinds = [*FAULTY_KINDS, "honest"]
        (self.kind,) = rng.choices(kinds, [*shares, 1 - sum(shares)])
        drawn = min(max(rng.expovariate(1 / MEAN_GFLOPS), MIN_GFLOPS), MAX_GFLOPS)
        self._gflops = config.gflops or drawn
        self.platform = rng.randrange(config.platforms)
        self.run: Callable[[bytes, bytes], Operation[bytes]] = run_inline
        self.computed = 0
        self.departed_s: float | None = None  # when it vanished
        self._switches_s = [0.0] if config.churn else [0.0, float("inf")]  # on, off...

    @property
    def gflops(self) -> float:
        return self._gflops / (SLOW_FACTOR if self.kind == "slow" else 1)

    def become(self, kind: str) -> None:
        if kind not in (known := ("honest", *FAULTY_KINDS)):
            reason = f"no volunteer is {brief(kind)}: say {', '.join(known)}"
            raise LocalProtocolError(reason)
        self.kind = kind

    def elapsed_s(self, now_s: float, work_s: float) -> float:
        """Return the elapsed time until the machine has been on for `work_s`."""
        sessions = self._sessions(now_s)
        while True:
            on_s, off_s = next(sessions)
            if work_s < off_s - on_s:
                return on_s + work_s - now_s
            work_s -= off_s - on_s

    def capacity(self, from_s: float, until_s: float) -> float:
        if self.departed_s is not None:
            until_s = min(until_s, self.departed_s)
        total_s = 0.0
        for on_s, off_s in self._sessions(from_s):
            total_s += max(0.0, min(off_s, until_s) - on_s)
            if off_s >= until_s:
                break
        return self.gflops * total_s

    def should_leave(self) -> bool:
        return self.kind == "vanishing" and self.rng.random() < LEAVE_PROBABILITY

    def claimed_s(self, work_s: float) -> float:
        return work_s * (GREEDY_FACTOR if self.kind == "greedy" else 1)

    def reported_output(self, output: bytes) -> bytes:
        """Return the output that this machine reports in place of the correct one."""
        self.computed += 1
        if self.platform:
            output = _map_numbers(output, lambda x: _add_ulps(x, self.platform))
        may_lie = self.computed > self.config.honest_for
        is_liar = may_lie and self.kind in ("lying", "colluding")
        if not is_liar or self.rng.random() >= self.config.lie_probability:
            return output
        off = 1 if self.kind == "colluding" else self.rng.randrange(2, 1 << 30)
        lie = _map_numbers(output, lambda x: x + off)
        return lie if lie != output else values.dumps(off)

    def _sessions(self, from_s: float) -> Iterator[tuple[float, float]]:
        """Yield the intervals in which the machine is on, sampling them lazily."""
        times_s = self._switches_s
        rng = self.rng
        index = (bisect_right(times_s, from_s) - 1) // 2 * 2
        while True:
            while len(times_s) < index + 2:
                off_s = times_s[-1] + 3600 * rng.weibullvariate(*ON_HOURS)
                times_s += off_s, off_s + 3600 * rng.lognormvariate(*OFF_HOURS)
            if times_s[index + 1] > from_s:
                yield max(from_s, times_s[index]), times_s[index + 1]
            index += 2


def assign_kinds(config: BoincConfig, size: int) -> list[str]:
    """Return host kinds in exact shares, since a small sample often has no liar."""
    kinds = list[str]()
    share = 0.0
    for flaw in FAULTY_KINDS:
        share += getattr(config, flaw)
        kinds += [flaw] * (round(size * share) - len(kinds))
    return kinds + ["honest"] * (size - len(kinds))


def _add_ulps(x: float, places: int) -> float:
    return x + places * ulp(x) if type(x) is float and isfinite(x) else x


def _map_numbers(output: bytes, change: Callable[[float], float]) -> bytes:
    """Return an output of the same shape, with each of its numbers changed."""

    def walk(value: Any) -> Any:
        if isinstance(value, dict):
            return {key: walk(member) for key, member in value.items()}
        if isinstance(value, list | tuple):
            return type(value)(map(walk, value))
        return change(value) if type(value) in (int, float) else value

    try:
        return values.dumps(walk(values.loads(output)))
    except ValueError:
        return output


def run_inline(program: bytes, data: bytes) -> Operation[bytes]:
    """Run a program at once: Python source that defines ``compute(bytes) -> bytes``."""
    operation: Operation[bytes] = Operation("compute")
    try:
        operation.finish(_load_program(program)(data))
    except (Exception, SystemExit) as error:  # noqa: BLE001  # the program is anybody's
        operation.fail(P2PError(values.describe(error)))
    return operation


@lru_cache(maxsize=4)
def _load_program(program: bytes) -> Any:
    names: dict[str, Any] = {"__name__": "program"}
    exec(program, names)
    return names["compute"]
