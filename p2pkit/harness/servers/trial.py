"""Trials of external servers, which run in real time and cannot be repeated exactly."""

from collections.abc import Iterable
from math import inf
from typing import Any

import msgspec

from p2pkit.cluster.injection.kinds import FAULTS, properties_of
from p2pkit.core import LabError
from p2pkit.faults import Link
from p2pkit.harness.faults.aims import Aim
from p2pkit.harness.faults.mix import FaultMix, ProtocolProfile
from p2pkit.harness.faults.nemesis import Nemesis
from p2pkit.harness.support.validation import require
from p2pkit.harness.trials.results import Case, Played, Seeds
from p2pkit.harness.trials.trial import Trial
from p2pkit.observe.verdict import Verdict

DEFAULT_DURATION_S = 10.0
"""Default duration of the workload: several elections of etcd, Consul or ZooKeeper."""

RECOVERY_PERIODS = 6
"""Duration of the workload, as a multiple of the recovery time a `Nemesis` assumes."""

LATENCY_S = 0.002
"""Latency that a `Nemesis` assumes: about that of a packet through two hosts."""

RESTART_SHARE = 0.4
"""The last part of the workload, in which a `Nemesis` restarts each node in turn."""

READ_SHARE = 0.4
"""The first part of the settling time, in which the restarted nodes are only read."""


class ServerTrial(Trial):
    """The kind of `Trial` that is constructed for a `Server`.

    A seed decides the calls and the faults, but not the programs' behavior. So every
    run is recorded, and one that does not pass is kept, not replayed and shrunk.

    A `Nemesis` ends the workload by restarting each node in turn, and then holds back
    the writes of a `Register`, so that reads show what was lost.
    """

    is_repeatable = False
    usual_seeds = 3

    def __init__(self, *args: Any, **options: Any) -> None:
        for name, usual in (("lasts_s", DEFAULT_DURATION_S), ("link", Link())):
            if options.get(name) is None:
                options[name] = usual
        super().__init__(*args, **options)

    def _set_protocol(self, protocol: type[Any], settings: dict[str, Any]) -> None:
        super()._set_protocol(protocol, settings)
        self._failed_runs: dict[int, Played] = {}

    def mix(self, seed: int) -> FaultMix:
        """Return a seed's fault mix; a `Nemesis` scales its timing by `lasts_s`."""
        if not isinstance(self.chaos, Nemesis):
            return super().mix(seed)
        random_s = self._random_faults_s()
        calm = FaultMix(random_s, self.lasts_s, self.rate_hz)
        recovery_s = self.lasts_s / RECOVERY_PERIODS
        sets_rate = "rate_hz" in self.unset
        survey = ProtocolProfile(calm, recovery_s, LATENCY_S, {}, sets_rate)
        mix = self.chaos.mix(seed, survey, self.nodes)
        aims = list(map(_adapt_to_sockets, mix.aims))
        # So few seeds would otherwise spare a node, and never read its disk.
        turn_s = (self.lasts_s - random_s) / self.nodes
        turns = self.nodes if self.chaos.kill else 0
        for turn in range(turns):
            node = (seed + turn) % self.nodes
            at_s = random_s + (turn + 0.2) * turn_s
            aims.append(Aim("kill", node=node, at_s=at_s, lasts_s=0.0))
        return mix._replace(lasts_s=self.lasts_s, aims=tuple(aims))

    def _random_faults_s(self) -> float:
        """Return the part of the workload that precedes the restart of each node."""
        restarts = isinstance(self.chaos, Nemesis) and self.chaos.kill
        return self.lasts_s * (1 - RESTART_SHARE * restarts)

    def _write_pause_s(self) -> tuple[float, float]:
        """Leave out the writes around the restarts, which would mask a lost one."""
        from_s = self._random_faults_s()
        if from_s >= self.lasts_s:
            return 0.0, 0.0
        return from_s, self.lasts_s * (1 + READ_SHARE)

    def play(
        self, case: Case | int, carrier: str = "real", *, watched: bool = True
    ) -> Played:
        """Run one seed, or rerun the steps of a case."""
        played = super().play(case, carrier, watched=watched)
        has_faults = any(properties_of(x.do).acts_on_network for x in played.case.steps)
        is_silent = not (played.flights or played.counters.sent)
        if has_faults and is_silent and self.nodes > 1:
            detail = (
                "The servers sent no packet to each other: point them at self.hosts, "
                "not at 127.0.0.1, a Unix socket or a shared file."
            )
            missed = Verdict("network faults reach the servers", 0, 0, detail)
            played = played._replace(verdicts=(*played.verdicts, missed))
        if not played.holds:
            self._failed_runs[played.case.seed] = played
        return played

    def seeds(
        self,
        seeds: int | Iterable[int],
        processes: int | None = None,
        *,
        stops: bool = False,
        within_s: float = inf,
    ) -> Seeds:
        """Run seeds one after the other: parallel runs would disturb each other."""
        wanted = "servers run one seed at a time, so processes must be 1"
        require(processes in (None, 1), wanted, processes)
        self._failed_runs = {}
        return super().seeds(seeds, 1, stops=stops, within_s=within_s)

    def example(self, found: Seeds) -> Played:
        """Return the first run that failed, or else the first inconclusive one."""
        seed = (found.failed or found.unknown)[0]
        return self._failed_runs.get(seed) or self.play(seed)

    def shrink(self, played: Played, within_s: float = inf) -> Played:
        """Raise `LabError`: shrinking needs deterministic runs."""
        reason = (
            f"runs of {self.protocol.__name__} cannot be shrunk, because an external "
            "server is not deterministic: put the faults that you suspect into plan="
        )
        raise LabError(reason)


def _adapt_to_sockets(aim: Aim) -> Aim:
    substitute = FAULTS[aim.do].socket_substitute
    if substitute is None:
        return aim
    return msgspec.structs.replace(aim, do=substitute, amount=None)
