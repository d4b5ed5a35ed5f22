"""One run of a trial: run the workload, record what happened, and apply the checks."""

import re
import warnings
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import replace
from functools import partial
from itertools import chain, compress
from math import inf
from operator import gt
from typing import Any

from msgspec import structs

from p2pkit.cluster import Cluster
from p2pkit.cluster.backends.external import is_external
from p2pkit.cluster.control.run import ClusterRun
from p2pkit.cluster.injection.kinds import FAULTS, properties_of
from p2pkit.cluster.injection.schedule import ScheduleRunner, Step, follow
from p2pkit.cluster.keywords import unambiguous
from p2pkit.core import ClusterError, ControlLost, Counters, CrashWarning
from p2pkit.core.driver import LazyRng
from p2pkit.core.trace import dropped_count
from p2pkit.faults import Link
from p2pkit.faults.link import Constant
from p2pkit.harness.checkers import coverage, false_passes, judging, shared_variables
from p2pkit.harness.checkers.shared_files import FileLog
from p2pkit.harness.checkers.warm_up import WarmUp, subtract, warm_up
from p2pkit.harness.faults.aims import MAX_COPIES, AimInjector
from p2pkit.harness.faults.disk import TORN_NODES
from p2pkit.harness.faults.message_delays import DeliveryLog, LoggedLink
from p2pkit.harness.faults.mix import FaultMix
from p2pkit.harness.faults.nemesis import Nemesis
from p2pkit.harness.support import asyncio_programs, watchdog
from p2pkit.harness.trials import recovery
from p2pkit.harness.trials.clients import (
    ClientPacing,
    ClosedLoopClient,
    schedule_bursts,
)
from p2pkit.harness.trials.definition import Baseline, Definition, rng_for, sort_steps
from p2pkit.harness.trials.recovery_probes import Probes
from p2pkit.harness.trials.results import Case, Played
from p2pkit.harness.trials.run_checks import (
    RUN_CHECKS,
    caveats,
    describe_no_success,
    find_gaps,
    gap_verdict,
)
from p2pkit.harness.trials.run_record import ProbeResults, RunRecord
from p2pkit.harness.trials.state_changes import Recording
from p2pkit.observe import Snapshot
from p2pkit.observe.calls import Call
from p2pkit.observe.values import frozen
from p2pkit.observe.verdict import Verdict
from p2pkit.sim.storms import Storm, event_limit

MAX_FINAL_CALLS = 40
"""Maximum calls per method and node that probe for recovery after a `Nemesis`."""


class Execution:
    """One run of a case, on a cluster of its own.

    Parameters
    ----------
    trial : Definition
        The protocol, the workload and the properties.
    case : Case
        The steps that are known in advance.
    mix : FaultMix or None
        The client calls and aimed faults to add to them; None for a replay.
    carrier, watched
        As for `Trial.play`.
    on_start : callable, optional
        Called when the nodes have joined and warmed up.
    """

    def __init__(
        self,
        trial: Definition,
        case: Case,
        mix: FaultMix | None,
        carrier: str = "virtual",
        watched: bool = False,
        on_start: Callable[[ClusterRun], object] | None = None,
    ) -> None:
        self.trial = trial
        self.case = case
        self.mix = mix
        self._carrier = carrier
        self._is_watched = watched
        self._on_start = on_start
        self.aims = (*trial.aims, *mix.aims) if mix else ()
        self.cluster, self.book = _make_cluster(trial, case, carrier)
        self._clients: list[ClosedLoopClient] = []
        self._added_calls: list[Step] = []
        self._injector: AimInjector | None = None
        self._files = FileLog()
        self._warm_up = WarmUp(Counters())
        self._window: Any = None
        self._recording: Recording | None = None
        self._overlay: Snapshot | None = None

    def play(self) -> Played:
        """Run the case, probe for recovery, and return the verdicts."""
        return self._guarded(self._probe_recovery)

    def measure_baseline(self) -> Baseline:
        """Run a case without faults, and probe which nodes serve each method."""
        served: dict[str, recovery.Service] = {}

        def learn(record: RunRecord) -> None:
            if not self._has_failed(record):
                probes = self._make_probes()
                record.probes.silent = recovery.find_silent(probes, record.began_s)
                served.update(recovery.learn(probes, self.trial.calls))

        played = self._guarded(learn)
        return Baseline(served, played.wrong, played.undecided)

    def _guarded(self, probe: Callable[[RunRecord], None]) -> Played:
        """Start the cluster and play; nodes that fail to start are a verdict too."""
        cluster = self.cluster
        has_started = False
        with self._limits() as guard:
            shared_before = shared_variables.snapshot(self.trial.protocol)
            try:
                cluster.start()
                with cluster:
                    has_started = True
                    self._warm_up = warm_up(cluster, self.trial.warm_up_s)
                    played = self._play(shared_before, probe)
            except (Storm, watchdog.Stuck) as error:
                runaway = self._runaway_verdict(error)
                return self._aborted(judging.no_crash(cluster, error), runaway)
            except ClusterError as error:
                no_crash = judging.no_crash(cluster, error)
                if has_started or self._carrier != "virtual" or no_crash:
                    raise
                return self._aborted(no_crash)
            if guard.timed_out and not played.is_storm:  # after the last event
                stuck = self._runaway_verdict(watchdog.Stuck())
                return played._replace(verdicts=(*played.verdicts, stuck))
        return played

    @contextmanager
    def _limits(self) -> Iterator[Any]:
        """Limit the events and the time of a handler; yield the watchdog."""
        trial = self.trial
        limit_s = inf
        if self._carrier == "virtual":
            # The report of a stuck handler takes several replays: they need not wait.
            limit_s = trial.max_handler_s / (10 if trial.stuck_places else 1)
        with (
            warnings.catch_warnings(),
            _disks(trial.protocol, chain(self.case.steps, self.aims)),
            self._files.recording(),
            event_limit(trial.max_events_hz),
            watchdog.running() as guard,
            guard.watch(self.case.seed, self.cluster, limit_s),
        ):
            warnings.simplefilter("ignore", CrashWarning)  # it becomes a verdict
            yield guard

    def _aborted(self, *verdicts: Verdict) -> Played:
        trace = self.cluster.trace
        return Played(self.case, (), trace, verdicts, self.book, {}, Counters())

    def _runaway_verdict(self, error: BaseException) -> Verdict:
        """Return the verdict of a run that a storm or the watchdog has ended."""
        if isinstance(error, Storm):
            detail = f"{error} If this load is intended, raise max_events_hz."
            return Verdict(judging.NO_STORM_CLAIM, 0, 1, detail)
        place = watchdog.acknowledge()
        self.trial.stuck_places[:] = [place]
        detail = f"{place}. If it is only slow, raise max_handler_s."
        return Verdict(judging.NOT_STUCK_CLAIM, 0, 1, detail)

    def _play(
        self,
        shared_before: shared_variables.Snapshot,
        probe: Callable[[RunRecord], None],
    ) -> Played:
        cluster = self.cluster
        self._prepare()
        try:
            properties = self._run()
            runaway = None
        except (Storm, watchdog.Stuck) as error:
            properties = []
            runaway = self._runaway_verdict(error)

        record = self._record(properties, runaway, shared_before)
        played = self._result(record)  # of the workload, without the probes' traffic
        try:
            probe(record)
        except (Storm, watchdog.Stuck) as error:
            record.runaway = self._runaway_verdict(error)
        if is_external(self.trial.protocol):
            _require_hosts(cluster)

        verdicts = [judging.no_crash(cluster), *record.properties]
        if record.runaway is not None:
            verdicts.append(record.runaway)
        for check in RUN_CHECKS:
            verdicts += check(record)
        notes = tuple(dict.fromkeys(caveats(record)))
        gaps = tuple(dict.fromkeys(find_gaps(record)))
        if self.mix is not None:  # a replay may be shrunk, and then lacks much
            verdicts += map(gap_verdict, (*gaps, *self._misses(record, played)))
        exposure = coverage.exposure(record.struck, record.ends_s)
        return played._replace(
            verdicts=tuple(verdicts),
            exposure=exposure._replace(notes=notes, gaps=gaps),
            states=tuple(self._recording.states) if self._recording else (),
            timers=tuple(self._recording.timers) if self._recording else (),
            crash=self._recording.failure if self._recording else None,
        )

    def _misses(self, record: RunRecord, played: Played) -> Iterator[str]:
        """Yield the gaps that have their own check over all seeds."""
        if any(x.evidence.get("keys_read") == {} for x in record.properties):
            yield "no key was both written and read"
        for name in coverage.aim_names(self.trial.aims):
            if ("aims", name) not in played.reached:
                yield f"the aim '{name}' never hit"

    # Run.

    def _prepare(self) -> None:
        """Begin to monitor the nodes, and schedule the steps of the case."""
        cluster = self.cluster
        run = self.cluster.run
        case = self.case
        if self._on_start is not None:
            self._on_start(run)
        self._began_s = cluster.now()
        self._calm_rules = run.rules
        self._state_reads = false_passes.StateReads(self.trial.protocol)
        run.read_state = self._state_reads
        self._invariants = judging.Invariants(self.trial.always, cluster)
        follow(run, case.steps)  # the cluster's journal need not copy them
        if self.trial.plan:  # it may name nodes, and a case numbers them
            named = {node for step in case.steps for node in step.nodes}
            places = {node: run.record_of(node).index for node in named}
            steps = tuple(step.among(places) for step in case.steps)
            self.case = structs.replace(case, steps=steps)

    def _run(self) -> list[Verdict]:
        """Run the workload and the faults; return the verdicts of the properties."""
        trial = self.trial
        cluster = self.cluster
        with cluster.messages() if self._is_watched else nullcontext() as self._window:
            if self._is_watched and cluster.run.is_virtual:
                self._recording = Recording(cluster.run)
            if self.mix is not None:
                self._start_clients(self.mix)
                self._start_injector()
            self._invariants.advance(self.case.ends_s or 2 * trial.lasts_s)
        for client in self._clients:
            if client.error:
                raise client.error
        if self._is_watched:
            self._overlay = cluster.snapshot()
        at_end = [judging.judge_at_end(claim, cluster) for claim in trial.claims]
        if overtime_s := asyncio_programs.overtime_s(trial.protocol, cluster):
            self._invariants.advance(overtime_s)
        # The invariants come last, as nodes also run while a property calls or waits.
        return self._invariants.verdicts() + at_end

    def _start_clients(self, mix: FaultMix) -> None:
        """Start the generator clients, and the calls that depend on the run."""
        trial = self.trial
        case = self.case
        goes_on = partial(gt, mix.lasts_s)
        final_hz = mix.rate_hz
        if isinstance(trial.chaos, Nemesis):
            calls = MAX_FINAL_CALLS * min(case.nodes, 10) * (len(trial.calls) or 2)
            if not mix.is_contended:
                final_hz = max(mix.rate_hz, calls / (mix.settles_s or inf))
            goes_on = partial(self._is_recovering, mix)
            self._schedule_reactive_calls(mix, final_hz, goes_on)
        if trial.client is None:
            return

        def rate_hz(at_s: float) -> float:
            return final_hz if at_s >= mix.lasts_s else mix.rate_hz

        pace = ClientPacing(rate_hz, trial.patience_s, goes_on)
        for node in range(case.nodes):
            rng = rng_for(case, "client", node)
            client = ClosedLoopClient(pace, self.cluster, node, trial.client, rng)
            self._clients.append(client)

    def _schedule_reactive_calls(
        self, mix: FaultMix, final_hz: float, goes_on: Callable[[float], bool]
    ) -> None:
        """Schedule the bursts of a `Nemesis`, and its calls after the faults."""
        trial = self.trial
        case = self.case
        run = self.cluster.run

        def call(step: Step) -> None:
            self._added_calls.append(step)
            step.begin(run)

        planned = (step.args for step in case.steps if step.do == "call")
        written = {
            frozen(args[2:]) for args in planned if args[1] in trial.open_loop.writes
        }
        if mix.burst and run.is_virtual:
            draw = partial(trial.open_loop.draw_arguments, written=written)
            rng = rng_for(case, "bursts")
            schedule_bursts(run, mix, rng, sorted(trial.calls), draw, call)
        rng = rng_for(case, "recovery")
        final = trial.open_loop.draw_calls(
            rng, final_hz, mix.lasts_s, goes_on, None, written
        )
        ScheduleRunner(run, ((step.at_s, partial(call, step)) for step in final))

    def _is_recovering(self, mix: FaultMix, at_s: float) -> bool:
        """Return whether calls go on: until each method works after the faults."""
        if not mix.lasts_s <= at_s < mix.lasts_s + 0.6 * mix.settles_s:
            return at_s < mix.lasts_s
        return lacks_success(list(self.cluster.history), self._began_s + mix.lasts_s)

    def _start_injector(self) -> None:
        if not self.aims:
            return
        chaos = self.trial.chaos
        nodes = self.case.nodes
        start = partial(
            AimInjector, self.cluster.run, self.aims, rng_for(self.case, "aims")
        )
        if isinstance(chaos, Nemesis):
            self._injector = start(
                chaos.at_once or max(1, (nodes - 1) // 2), MAX_COPIES
            )
        else:
            self._injector = start(nodes)

    # Record.

    def _record(
        self,
        properties: list[Verdict],
        runaway: Verdict | None,
        shared_before: shared_variables.Snapshot,
    ) -> RunRecord:
        trial = self.trial
        cluster = self.cluster
        began_s = self._began_s
        history = relative_to(began_s, cluster.history)
        if began_s:
            properties = [_retime(x, cluster.history, history) for x in properties]
        steps = self._all_steps()
        ends_s = cluster.now() - began_s
        faults = [step for step in steps if step.do != "call" and step.at_s <= ends_s]
        return RunRecord(
            trial=trial,
            cluster=cluster,
            began_s=began_s,
            ends_s=ends_s,
            steps=steps,
            faults=faults,
            struck=self._struck(faults),
            history=history,
            attempts=judging.count_attempts(history),
            properties=properties,
            runaway=runaway,
            dropped_events=dropped_count(cluster.trace),
            has_failed_rejoin=cluster.run.has_failed_rejoin,
            state_reads=self._state_reads,
            shared_before=shared_before,
            files=self._files,
            baseline=trial.baseline or Baseline({}),
        )

    def _all_steps(self) -> tuple[Step, ...]:
        """Return the steps of the case, and those that the run has added."""
        by_clients = (step for client in self._clients for step in client.steps)
        aimed = self._injector.steps if self._injector else ()
        return sort_steps([*self.case.steps, *self._added_calls, *by_clients, *aimed])

    def _struck(self, faults: list[Step]) -> list[Step]:
        """Return the faults that had an effect."""
        run = self.cluster.run
        torn = TORN_NODES.get(run, ())
        struck = [
            fault
            for fault in faults
            if (not FAULTS[fault.do].waits_for_sync or fault.args[0] in torn)
            and (self._began_s + fault.at_s, fault.do, *fault.nodes)
            not in run.idle_delays
        ]
        return coverage.effective_faults(struck, len(run.records))

    def _result(self, record: RunRecord) -> Played:
        """Return the result of the run, as yet without verdicts."""
        cluster = self.cluster
        aims = self.trial.aims
        injector = self._injector
        hits = injector.hits_among(record.struck) if injector and aims else ()
        hit_aims = compress(coverage.aim_names(aims), hits)
        flights = () if self._window is None else self._window.flights
        counters = subtract(cluster.counters, self._warm_up.counters)
        records = self._warm_up.other_records(cluster.trace)
        return Played(
            case=structs.replace(self.case, steps=record.steps),
            history=record.history,
            trace=cluster.trace,
            verdicts=(),
            book=self.book,
            names={node.address: node.name for node in cluster.run.records},
            counters=counters,
            flights=relative_to(record.began_s, flights),
            overlay=self._overlay,
            began_s=record.began_s,
            reached=coverage.reached(records, counters, record.struck, hit_aims),
        )

    # Probe.

    def _has_failed(self, record: RunRecord) -> bool:
        if record.runaway is not None or not judging.no_crash(self.cluster):
            return True
        return any(verdict.outcome == "fails" for verdict in record.properties)

    def _make_probes(self) -> Probes:
        trial = self.trial
        case = self.case
        rng: Any = LazyRng(case.seed, "probes", case.luck)  # most runs need no probe
        probes = Probes(self.cluster, self._invariants.advance, rng, trial.calls)
        if trial.client is not None:
            probes.use_clients(trial.client, self._clients, trial.patience_s)
        return probes

    def _probe_recovery(self, record: RunRecord) -> None:
        """Record the nodes that do not serve, or do not answer, after the faults."""
        run = self.cluster.run
        results = record.probes
        is_whole = all(node.state == "alive" for node in run.records)
        if not self.trial.recovers:
            results.skipped = "it is off" if record.faults else ""
        elif record.faults and not (is_whole and run.rules == self._calm_rules):
            results.skipped = "a node or link was still down"
        elif is_whole and not (self._has_failed(record) or run.history.incomplete):
            self._probe(record, results)

    def _probe(self, record: RunRecord, results: ProbeResults) -> None:
        self.book.overrides.clear()  # a shrunk case loses no message of the probes
        probes = self._make_probes()
        healed_s = recovery.healing_times(record.faults, record.began_s)
        results.unserved = self._find_unserved(probes, record, healed_s)
        if not any(unserved.is_failure for unserved in results.unserved):
            results.silent = recovery.find_silent(probes, healed_s[None])
            # On sockets, a method that never works would cost every run a long wait.
            if self.cluster.run.is_virtual and describe_no_success(record):
                results.late_methods = recovery.find_late_methods(
                    probes, record.history
                )
        results.client_errors = probes.client_errors
        results.client_assertions = probes.failed_assertions()
        invariants = self._invariants.verdicts()
        results.broken_invariants = [
            verdict for verdict in invariants if verdict.outcome == "fails"
        ]

    def _find_unserved(
        self, probes: Probes, record: RunRecord, healed_s: dict[int | None, float]
    ) -> list[recovery.Unserved]:
        trial = self.trial
        if not isinstance(trial.recovers, bool):
            called = {step.args[1] for step in record.steps if step.do == "call"}
            verbs = trial.calls or called
            return recovery.find_unserved(probes, trial.recovers, verbs, healed_s[None])
        if not record.faults:
            return []
        needs_setup = not trial.calls or any(step.do == "call" for step in trial.plan)
        served = self._served_without_faults(record)
        rule = recovery.Inference(served, trial.calls, needs_setup, healed_s)
        return rule.find_unserved(probes)

    def _served_without_faults(self, record: RunRecord) -> dict[str, recovery.Service]:
        if self.trial.baseline is not None:
            return self.trial.baseline.served
        # A run of servers is too slow to make another: use the calls before the faults.
        fault_s = record.began_s + record.faults[0].at_s
        old_s = fault_s - self.trial.patience_s
        history = self.cluster.history
        over = [
            call for call in history if call.ended_s < fault_s or call.began_s < old_s
        ]
        return recovery.services(over)


def _make_cluster(
    trial: Definition, case: Case, carrier: str
) -> tuple[Cluster, DeliveryLog]:
    """Return a cluster for a case, and the log of its messages' delays."""
    link = trial.link
    usual_s = case.usual_s
    if case.ends_s and usual_s is not None and not case.odd:
        # Unlike fixed per-message delays, a link lets faults such as `slow` act.
        link = Link(latency=Constant(usual_s))
        usual_s = None
    book = DeliveryLog(f"{case.seed}/{case.luck}", usual_s, case.odd)
    if carrier == "virtual":
        link = LoggedLink(**structs.asdict(link), book=book)
    options: dict[str, Any] = {"progress": "none", "carrier": carrier, "link": link}
    options |= {"seed": case.seed, **trial.settings}
    if carrier != "virtual":
        options["carrier"] = carrier
    elif case.odd and not options.keys() & {"port", "cluster_port", "addresses"}:
        (_, port), *_ = case.odd[0]  # another release's seed chose another port
        options["port"] = port
    options = unambiguous(Cluster.__init__, trial.protocol, options)
    return Cluster(trial.protocol, case.nodes, **options), book


def calibration_run(
    trial: Definition, empty: Case, mix: FaultMix, probe: Callable[[ClusterRun], object]
) -> Played:
    """Run a mix without properties or plan; call `probe` when the nodes have joined."""
    bare = trial._replace(claims=(), always=(), plan=(), aims=(), recovers=False)
    return Execution(bare, bare.draw_case(empty, mix), mix, on_start=probe).play()


def _require_hosts(cluster: Cluster) -> None:
    """Raise if a run says nothing about external servers, as their host has exited."""
    carrier = cluster.run.carrier
    if not all(map(carrier.is_up, range(carrier.hosts))):
        reason = (
            "a host process exited during the run, and its servers with it: was it "
            "killed, did memory run out, or did the client's code end the process?"
        )
        raise ControlLost(reason)


def lacks_success(calls: Sequence[Call], since_s: float = -inf) -> bool:
    """Return whether any method has had no successful call since `since_s`."""
    done = {x.verb for x in calls if x.outcome == "ok" and x.began_s >= since_s}
    return not done or done != {call.verb for call in calls}


def relative_to[T](began_s: float, some: Iterable[T]) -> tuple[T, ...]:
    """Return calls or message records with times relative to `began_s`."""

    def shift(record: Any) -> Any:
        names = "began_s", "ended_s", "sent_s", "heard_s"
        known = (name for name in names if getattr(record, name, None) is not None)
        return structs.replace(
            record, **{x: getattr(record, x) - began_s for x in known}
        )

    return tuple(map(shift, some) if began_s else some)


def _retime(verdict: Verdict, old: Iterable[Call], new: Iterable[Call]) -> Verdict:
    """Return a verdict whose text quotes the `new` calls in place of the `old` ones."""
    if verdict.outcome != "fails":
        return verdict
    pairs = zip(old, new, strict=True)
    texts = {str(a): str(b) for a, b in pairs if str(a) in verdict.detail}
    if not texts:
        return verdict
    pattern = re.compile("|".join(map(re.escape, texts)))
    return replace(verdict, detail=pattern.sub(lambda x: texts[x[0]], verdict.detail))


def _disks(protocol: type[Any], faults: Iterable[Any]) -> AbstractContextManager[None]:
    """Return a context that follows the nodes' files, if a step or an aim needs it."""
    needs_disk = any(properties_of(fault.do).needs_disk for fault in faults)
    if not (needs_disk and asyncio_programs.is_asyncio(protocol)):
        return nullcontext()
    from p2pkit.harness.faults.asyncio_disk import track_folders  # loads aio

    return track_folders()
