"""The record of one run of a trial, to which ``run_checks.py`` applies its checks."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from p2pkit.cluster import Cluster
from p2pkit.cluster.injection.schedule import Step
from p2pkit.harness.checkers import shared_variables
from p2pkit.harness.checkers.false_passes import StateReads
from p2pkit.harness.checkers.judging import Attempts
from p2pkit.harness.checkers.shared_files import FileLog
from p2pkit.harness.trials.definition import Baseline, Definition
from p2pkit.harness.trials.recovery import Unserved
from p2pkit.observe.calls import Call
from p2pkit.observe.verdict import Verdict


@dataclass
class ProbeResults:
    """What the further calls after a run have shown; empty if none were made."""

    skipped: str = ""  # why recovery was not checked
    unserved: Sequence[Unserved] = ()
    late_methods: Sequence[str] = ()  # those that succeeded only now
    silent: Sequence[Unserved] = ()
    client_errors: Sequence[BaseException] = ()
    client_assertions: Sequence[AssertionError] = ()  # of the run's own clients
    broken_invariants: Sequence[Verdict] = ()


@dataclass
class RunRecord:
    """What happened in one run. Its times count from `began_s`.

    Only the cluster, the `runaway` and the `probes` include what happened during the
    probes.
    """

    trial: Definition
    cluster: Cluster  # its clock stands, and no check calls a node
    began_s: float
    ends_s: float
    steps: tuple[Step, ...]  # all calls and faults, also those that the run added
    faults: list[Step]  # those that were due before the end
    struck: list[Step]  # those that had an effect
    history: tuple[Call, ...]
    attempts: Attempts
    properties: list[Verdict]  # of the invariants and of the properties at the end
    runaway: Verdict | None  # on the storm or the stuck handler that ended the run
    dropped_events: int
    has_failed_rejoin: bool
    state_reads: StateReads
    shared_before: shared_variables.Snapshot  # what all nodes share, before the run
    files: FileLog
    baseline: Baseline
    probes: ProbeResults = field(default_factory=ProbeResults)
