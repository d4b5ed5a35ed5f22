"""Trials: deterministic simulation testing of a protocol, with fault injection.

One seed decides the workload, the faults and the delay of every message, so a failing
run can be replayed and shrunk. ``single_run.py`` makes one run; ``run_checks.py`` and
``seed_checks.py`` say what keeps a trial from passing.
"""

import gc
import os
from bisect import bisect
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import BrokenExecutor
from copy import copy
from dataclasses import replace
from functools import partial
from itertools import accumulate, count
from math import inf
from time import monotonic
from typing import TYPE_CHECKING, Any, ClassVar, Self, cast

from msgspec import structs

from p2pkit.cluster import Cluster
from p2pkit.cluster.backends.external import is_external
from p2pkit.cluster.injection.schedule import Step
from p2pkit.cluster.keywords import resolve, resolves_keywords
from p2pkit.core import LabError, Rng
from p2pkit.core.driver import infrequent_gc
from p2pkit.faults import Link
from p2pkit.faults.link import MAX_LATENCY_S, Pareto
from p2pkit.harness.checkers import judging
from p2pkit.harness.checkers.judging import Claim
from p2pkit.harness.faults.aims import Aim
from p2pkit.harness.faults.chaos import Chaos
from p2pkit.harness.faults.mix import FaultMix, ProtocolProfile
from p2pkit.harness.faults.nemesis import Nemesis
from p2pkit.harness.support import validation, watchdog
from p2pkit.harness.support.asyncio_programs import hash_seed, is_asyncio, replay_advice
from p2pkit.harness.support.statistics import Rate, try_often, wilson
from p2pkit.harness.support.validation import require
from p2pkit.harness.support.worker_processes import map_parallel
from p2pkit.harness.support.workload_types import Arguments, Client
from p2pkit.harness.trials import arguments, recovery, seed_checks
from p2pkit.harness.trials.calibration import profile_protocol
from p2pkit.harness.trials.definition import Baseline, Definition
from p2pkit.harness.trials.open_loop import OpenLoopWorkload
from p2pkit.harness.trials.results import Both, Case, Played, Seeds
from p2pkit.harness.trials.seed_checks import RunSummary
from p2pkit.harness.trials.shrinking import Reruns, Shrinker
from p2pkit.harness.trials.single_run import Execution, lacks_success
from p2pkit.observe.verdict import Verdict
from p2pkit.pickling.packing import Packer

if TYPE_CHECKING:
    from p2pkit.harness.exhaustive.results import Exploration

__all__ = [
    "Both", "Broken", "Case", "Chaos", "Inconclusive", "Played", "Seeds", "Step",
    "Trial", "zipf",
]  # fmt: skip

BATCH_S = 0.1
"""Seconds of work that a worker process is given at a time."""

MIN_PARALLEL_S = 2.0
"""Seconds of work below which worker processes are not worth starting."""

DEFAULT_SEEDS = 30
"""Minimum number of seeds that `Trial.check_often` runs by default."""

OVERTIME_FACTORS = 4, 16, 64, 256
"""Multiples of the settling time that a `Nemesis` grants an eventual property."""

MAX_OVERTIME_MESSAGES = 2_500
"""Number of extra messages in an extended run beyond which no longer one is tried."""

CALM_EVERY = 4
"""One in this many seeds of a `Nemesis` is also run briefly and without faults."""

SHRINK_S = 30.0
"""Default processor time after which shrinking returns the smallest run so far."""

LONGER_SHRINK_S = 300
"""Processor time that the commands to continue shrinking suggest."""

checked_seed_counts = deque[int](maxlen=100)
"""How many seeds each recent `Trial.check` asked for; the pytest plugin takes them."""

_say = partial(print, flush=True)


class Trial:
    """A fault-injection test: a protocol, a workload, faults, and properties.

    Each run holds, fails or is inconclusive. The same seed gives the same run.

    An exception in a client, or one in a property that is neither a failed assertion
    nor a `P2PError`, ends the test with its traceback and is not shrunk. A
    `RemoteProtocolError` in a handler or a timer only counts as rejected input. The end
    of a run does not call a protocol's `stop`.

    Parameters
    ----------
    protocol : type
        The class that the nodes run; for an external program, a `Server`.
    calls : mapping of str to callable, or callable
        The workload. Either the methods to call, each with a function that draws its
        arguments: ``{"write": lambda rng: rng.randrange(9), "read": None}``; these
        calls do not wait for each other. Or a generator function that runs once per
        node and waits for each result: ``answer = yield "write", 5``.
    claims : sequence of callable
        Properties to check at the end, such as ``linearizable()``. Each takes the
        cluster, and asserts or returns a bool or a `Verdict`. A run also fails if a
        node raises an exception.
    nodes : int
        Number of nodes. Most bugs show with three, and show faster.
    rate_hz : float, optional
        Calls per second, of all clients together: 20, or chosen by a `Nemesis`.
    lasts_s : float, optional
        Duration of the workload and the faults: 2, or chosen by a `Nemesis`. The
        run then settles for as long again.
    warm_up_s : float
        Time that passes after the nodes have joined and before the workload, as to
        form a ring. It has no faults, and no property is checked. The times of a plan
        and of a report count from its end.
    patience_s : float
        Timeout after which a generator client gives up on a call and continues.
    chaos : Nemesis or Chaos, optional
        Faults to inject: a `Nemesis` chooses and aims them, and a `Chaos` injects given
        numbers at random times. By default none.
    plan : sequence of Step or Aim
        Calls and faults that happen in every run.
    link : Link, optional
        The network. By default half of all messages take less than 10 ms and one in a
        hundred more than 500 ms, so that it is overtaken or arrives after a crash.
    always : sequence of callable
        Invariants: properties that are checked after every message, call and timer, or
        every 50 ms on real sockets. They may read a node but not wait for it.
    max_events_hz : int, optional
        A run fails as a message storm or timer loop if more events than this happen in
        one virtual second, or are pending. By default 50,000 plus, for each node, 100
        times the number of nodes but at most 2,000.
    recovers : bool, {"all", "any"}, collection of int, or mapping
        Who must serve each method again once all faults have ended: every node, at
        least one, or the listed ones; or that by method, as in ``{"write": "any"}``.
        True infers it from a run without faults, and False checks nothing.
    max_handler_s : float
        A run fails if one handler of a node takes this many seconds of real time.
    accept_shared : sequence of str
        Variables and files that nodes may share: ``["CACHE", "Validator._cache"]``. A
        change to another makes a run inconclusive.
    **settings
        Settings of the protocol, and options of `Cluster`. If a setting is named like
        an option, say which you mean: ``protocol_patience_s``, ``trial_patience_s``,
        ``cluster_timeout_s``. The bare name sets the option and gives a warning.

    Examples
    --------
    ::

        calls = {"write": lambda rng: rng.getrandbits(30), "read": None}
        trial = Trial(MyStore, calls, [linearizable()], chaos=Nemesis())

        def test_the_store_is_linearizable():
            trial.check(seeds=200)
    """

    is_repeatable: ClassVar[bool] = True  # whether a case always gives the same run
    usual_seeds: ClassVar[int] = 100

    @resolves_keywords
    def __init__(
        self,
        protocol: type[Any],
        calls: Mapping[str, Arguments] | Client,
        claims: Sequence[Claim],
        *,
        nodes: int = 3,
        rate_hz: float | None = None,
        lasts_s: float | None = None,
        warm_up_s: float = 0.0,
        patience_s: float = 1.0,
        chaos: Chaos | Nemesis | None = None,
        plan: Sequence[Step | Aim] = (),
        link: Link | None = None,
        always: Sequence[Claim] = (),
        max_events_hz: int | None = None,
        recovers: bool | recovery.Stated = True,
        max_handler_s: float = 10.0,
        accept_shared: Sequence[str] = (),
        **settings: Any,
    ) -> None:
        arguments.require_workload(calls)
        validation.require_counts(nodes=nodes)
        optional = {"rate_hz": rate_hz, "lasts_s": lasts_s}
        self.unset = {name for name, value in optional.items() if value is None}
        rate_hz = 20.0 if rate_hz is None else rate_hz
        lasts_s = 2.0 if lasts_s is None else lasts_s
        validation.require_positive(rate_hz=rate_hz, lasts_s=lasts_s)
        validation.require_positive(patience_s=patience_s, max_handler_s=max_handler_s)
        is_time = validation.is_number(warm_up_s) and 0 <= warm_up_s < inf
        require(is_time, "warm_up_s must be seconds, 0 or more", warm_up_s)
        arguments.require_recovers(recovers, calls, nodes)
        self.recovers = recovers
        self.max_handler_s = max_handler_s
        self.accept_shared = arguments.variable_names(accept_shared)
        if max_events_hz is None:
            max_events_hz = 50_000 + nodes * min(100 * nodes, 2_000)
        validation.require_counts(max_events_hz=max_events_hz)
        is_chaos = hasattr(chaos, "steps") and not isinstance(chaos, type)
        is_chaos |= isinstance(chaos, Nemesis | None)
        require(is_chaos, "chaos must be a Chaos(...) or a Nemesis()", chaos)
        require(isinstance(link, Link | None), "link must be a Link(...)", link)
        self.client = None if isinstance(calls, Mapping) else calls
        self.calls = dict(calls) if isinstance(calls, Mapping) else {}
        self.claims = arguments.properties("claims", claims)
        self.always = arguments.properties("always", always)
        self.nodes = int(nodes)
        self.max_events_hz = max_events_hz
        self.rate_hz = rate_hz
        self.lasts_s = lasts_s
        self.warm_up_s = warm_up_s
        self.patience_s = patience_s
        self.chaos = chaos or Chaos()
        plan = tuple(plan) if isinstance(plan, Iterator) else plan
        is_open = isinstance(chaos, Nemesis) and "lasts_s" in self.unset
        self.plan = arguments.validate_steps(plan, inf if is_open else 2 * lasts_s, Aim)
        self.aims = tuple(aim for aim in plan if isinstance(aim, Aim))
        # By default, every message sent during the workload arrives before the end.
        max_s = min(lasts_s, MAX_LATENCY_S)
        self.link = link or Link(latency=Pareto(least_s=0.005, shape=1.0, most_s=max_s))
        self._set_protocol(protocol, resolve(Cluster.__init__, protocol, settings))

    def __new__(cls, protocol: Any = None, *args: Any, **options: Any) -> Self:
        """Create the kind of trial that an external server names, or else this one."""
        if cls is Trial and is_external(protocol):
            return cast("Self", super().__new__(protocol._trial_class))
        return super().__new__(cls)

    __new__.__dict__["__wrapped__"] = __init__  # the signature that help() shows

    def _set_protocol(self, protocol: type[Any], settings: dict[str, Any]) -> None:
        must_serve = self.recovers if isinstance(self.recovers, Mapping) else ()
        verbs = *self.calls, *must_serve
        arguments.require_protocol(protocol, verbs, (*self.claims, *self.always))
        for name, to in ("seed", "play(), seeds() or check()"), ("nodes", "Trial()"):
            if name in settings:
                reason = f"{name}={settings[name]!r} is not a setting: pass it to {to}"
                raise LabError(reason)
        self.protocol = protocol
        self.settings = settings
        claims = self.claims if isinstance(self.chaos, Nemesis) else ()
        self._writes = {x.verbs[1] for x in claims if hasattr(x, "verbs")}
        self._survey: ProtocolProfile | None = None
        self._baseline: Baseline | None = None
        self._stuck_places = list[str]()

    def _definition(self) -> Definition:
        """Return the current values of the trial's attributes."""
        return Definition(
            protocol=self.protocol,
            settings=self.settings,
            nodes=self.nodes,
            link=self.link,
            calls=self.calls,
            client=self.client,
            rate_hz=self.rate_hz,
            lasts_s=self.lasts_s,
            warm_up_s=self.warm_up_s,
            patience_s=self.patience_s,
            chaos=self.chaos,
            plan=self.plan,
            aims=self.aims,
            claims=self.claims,
            always=self.always,
            recovers=self.recovers,
            max_events_hz=self.max_events_hz,
            max_handler_s=self.max_handler_s,
            accept_shared=self.accept_shared,
            unset=self.unset,
            is_repeatable=self.is_repeatable,
            open_loop=OpenLoopWorkload(
                self.calls, self.nodes, self._writes, self._write_pause_s()
            ),
            baseline=self._baseline,
            stuck_places=self._stuck_places,
        )

    def _write_pause_s(self) -> tuple[float, float]:
        """Return from when until when the workload makes no writes."""
        return 0.0, 0.0

    def of(self, protocol: type[Any], **settings: Any) -> Self:
        """Return the same trial for another protocol, or with other settings."""
        other = copy(self)
        settings = resolve(Cluster.__init__, protocol, settings)
        if isinstance(settings.get("link"), Link):  # as a setting, it is not logged
            other.link = settings.pop("link")
        if isinstance(settings.get("chaos"), Chaos | Nemesis):
            reason = "chaos= is not a setting of the protocol: pass it to a new Trial()"
            raise LabError(reason)
        other._set_protocol(protocol, self.settings | settings)
        return other

    def mix(self, seed: int) -> FaultMix:
        """Return the duration, the call rate and the aimed faults of a seed."""
        require(validation.is_integer(seed), "a seed must be an integer", seed)
        if not isinstance(self.chaos, Nemesis):
            return FaultMix(self.lasts_s, self.lasts_s, self.rate_hz)
        self._survey = self._survey or profile_protocol(self._definition())
        return self.chaos.mix(seed, self._survey, self.nodes)

    def case(self, seed: int) -> Case:
        """Return the steps of a seed that do not depend on what happens in its run.

        ``trial.play(seed).case`` also has aimed faults and calls of generator clients.
        """
        mix = self.mix(seed)
        return self._definition().draw_case(Case(seed, self.nodes, ()), mix)

    @watchdog.running()
    def play(
        self, case: Case | int, carrier: str = "virtual", *, watched: bool = False
    ) -> Played:
        """Run one seed, or replay a case.

        Parameters
        ----------
        case : Case or int
            The case, or the seed that generates it.
        carrier : {"virtual", "real"}
            The backend, as for `Cluster`. Only virtual time is deterministic.
        watched : bool
            Whether to record each message, and the state of the nodes.
        """
        mix = None
        if not isinstance(case, Case):
            require(validation.is_integer(case), "play takes a seed or a Case", case)
            mix = self.mix(int(case))
            case = self._definition().draw_case(Case(int(case), self.nodes, ()), mix)
        played = self._run(case, mix, carrier, watched)
        is_open = isinstance(self.chaos, Nemesis) and "lasts_s" in self.unset
        if not is_open or carrier != "virtual":
            return _advise_more_time(played, self.lasts_s)
        # The settling time is an estimate, and a slow recovery is no violation.
        if mix and played.outcome == "inconclusive" and lacks_success(played.history):
            mix = mix._replace(settles_s=OVERTIME_FACTORS[0] * mix.settles_s)
            case = structs.replace(case, ends_s=mix.lasts_s + mix.settles_s)
            played = _note_overtime(self._run(case, mix, carrier, watched))
        over_s = played.began_s + (case.ends_s or 2 * self.lasts_s)
        is_early = played.broke_s is not None and played.broke_s < over_s
        if played.wrong and not is_early and all(map(_is_eventual, played.wrong)):
            played = self._with_overtime(played, watched)
        if mix and not played.wrong and case.seed % CALM_EVERY == 0:
            early = self._early_violation(case, watched)
            return played if early is None else early
        return played

    def _calm(self) -> Self:
        """Return this trial without its faults."""
        calm = copy(self)
        calm.chaos = Chaos()
        calm.aims = ()
        calm._writes = set()
        calm.plan = tuple(step for step in self.plan if step.do == "call")
        return calm

    def _early_violation(self, case: Case, watched: bool) -> Played | None:
        """Return the seed's short run without faults, if it violates a safety property.

        The longer run of a `Nemesis` may end after the nodes have dropped the evidence.
        """
        is_planned = any(x.do != "call" or x.at_s > self.lasts_s for x in self.plan)
        if is_planned or self.aims or (case.ends_s or 0.0) <= 2 * self.lasts_s:
            return None
        played = self._calm().play(case.seed, watched=watched)
        return None if all(map(_is_eventual, played.wrong)) else played

    def _replay(self, case: Case, watched: bool = False) -> Played:
        """Replay a case in virtual time, without extending its settling time."""
        return self._run(case, None, "virtual", watched)

    def _with_overtime(self, played: Played, watched: bool) -> Played:
        """Return a longer rerun in which the properties hold, or else `played`."""
        case = played.case
        claims = {verdict.claim for verdict in played.wrong}
        settles_s = self.mix(case.seed).settles_s
        for factor in OVERTIME_FACTORS:
            ends_s = (case.ends_s or 2 * self.lasts_s) + (factor - 1) * settles_s
            again = self._replay(structs.replace(case, ends_s=ends_s))
            if not again.is_storm and claims.isdisjoint(
                verdict.claim for verdict in again.wrong
            ):
                again = self._replay(again.case, watched) if watched else again
                return _note_overtime(again)
            if again.book.count() - played.book.count() > MAX_OVERTIME_MESSAGES:
                break
        return played

    def improvise(
        self, seed: int, mix: FaultMix, luck: int = 0, usual_s: float | None = None
    ) -> Played:
        """Run a seed with another mix of faults, or other calls and delays.

        `luck` and `usual_s` are those of `Case`.
        """
        empty = Case(seed, self.nodes, (), luck, usual_s)
        case = self._definition().draw_case(empty, mix)
        return self._run(case, mix, "virtual", watched=False)

    def _run(
        self,
        case: Case,
        mix: FaultMix | None,
        carrier: str,
        watched: bool,
    ) -> Played:
        """Run a case; with a `mix`, add client calls and targeted faults to it."""
        if self._baseline is None and self._needs_baseline(case, mix):
            calm = self._calm()
            unchecked = calm._definition()._replace(claims=(), always=())
            execution = Execution(unchecked, calm.case(0), calm.mix(0))
            self._baseline = execution.measure_baseline()
        return Execution(self._definition(), case, mix, carrier, watched).play()

    def _needs_baseline(self, case: Case, mix: FaultMix | None) -> bool:
        """Return whether a check compares this run with one without faults."""
        aims = self.aims or (mix and mix.aims)
        has_faults = bool(aims) or any(step.do != "call" for step in case.steps)
        is_compared = bool(self.recovers) or is_asyncio(self.protocol)
        return self.is_repeatable and has_faults and is_compared

    def compare(self, seed: int) -> Both:
        """Run a seed in virtual time and then, in real time, on real sockets.

        The result lists the messages sent, the calls answered and the latencies of
        both. A seed with a fault that needs virtual time is refused.
        """
        virtual = copy(self)
        virtual.settings = self.settings | {"carrier": "virtual"}
        case = virtual.play(seed, "virtual").case
        return Both(virtual.play(case), self.play(case, carrier="real"))

    @watchdog.running()
    def seeds(
        self,
        seeds: int | Iterable[int],
        processes: int | None = None,
        *,
        stops: bool = False,
        within_s: float = inf,
    ) -> Seeds:
        """Run many seeds in parallel, and return which fail or are inconclusive.

        Ctrl-C ends the search and keeps the results so far. So does a message storm,
        because each such run is slow.

        Parameters
        ----------
        seeds : int or iterable of int
            How many seeds, starting at 0, or which ones.
        processes : int, optional
            Number of processes; by default one per processor. Asyncio code runs in
            one, unless ``PYTHONHASHSEED`` is set.
        stops : bool
            Whether to stop at the first seed that fails.
        within_s : float
            Seconds after which no more seeds are begun, and the result is about those
            that ran.
        """
        todo = validation.seed_list(seeds)
        workers = (os.process_cpu_count() or 1) if processes is None else processes
        validation.require_counts(processes=workers)
        if is_asyncio(self.protocol) and hash_seed() is None:
            workers = 1  # a failure that a worker finds might not replay here
        require(validation.is_number(within_s), "within_s must be seconds", within_s)
        by_seed = dict[int, RunSummary]()  # a seed may run again in this process
        done = by_seed.values()
        until_s = monotonic() + within_s
        try:
            with infrequent_gc():
                for part in self._run_batches(todo, workers, stops):
                    by_seed.update((summary.seed, summary) for summary in part)
                    if any(
                        summary.is_storm or (stops and summary.holds is False)
                        for summary in part
                    ):
                        break
                    if monotonic() > until_s:
                        return self._combine(len(done), done)
        except KeyboardInterrupt:
            return self._combine(len(todo), done)._replace(is_interrupted=True)
        except BrokenExecutor as error:
            reason = "a worker crashed or ran out of memory: try seeds(n, processes=1)"
            raise LabError(reason) from error
        return self._combine(len(todo), done)

    def _run_batches(
        self, seeds: list[int], workers: int, stops: bool
    ) -> Iterator[list[RunSummary]]:
        """Run seeds in this process until they prove slow, then in worker processes."""
        began_s = monotonic()
        done = 0
        last = list[RunSummary]()
        while done < len(seeds):
            took_s = monotonic() - began_s
            # A search that stops at a failure may need only a few seeds.
            is_long = not stops and took_s * len(seeds) > MIN_PARALLEL_S * done
            if workers > 1 and took_s >= MIN_PARALLEL_S / (10 if is_long else 1):
                try:
                    Packer(for_workers=True).pack(self, first=True)
                    break
                except Exception as error:  # noqa: BLE001  # pickling may raise anything
                    _say(f"The seeds run in one process: {error}")
                    workers = 1
            yield (last := self._run_seeds([seeds[done]]))
            done += 1
        if done == len(seeds):
            return
        size = max(1, int(done * BATCH_S / max(monotonic() - began_s, BATCH_S)))
        parts = [seeds[start : start + size] for start in range(done, len(seeds), size)]
        # A worker lacks the state of libraries, so it first repeats a seed.
        control = last if self.settings.get("carrier", "virtual") == "virtual" else []
        cases = [[summary.seed] for summary in control] + parts
        shared = map_parallel(self._run_seeds, cases, workers, here_too=True)
        for index, summaries in shared:
            if index >= len(control):
                yield summaries
            elif summaries != control:
                shared.close()
                _say("The seeds run in one process: a worker gave a different result.")
                yield from map(self._run_seeds, parts)

    @watchdog.running()
    def _run_seeds(self, seeds: list[int]) -> list[RunSummary]:
        summaries = []
        for seed in seeds:
            played = self.play(seed)
            summaries.append(seed_checks.summarize(seed, played))
            if played.is_storm:  # it ends the search
                break
            del played
            # A closed cluster is cyclic garbage: cheapest to free while it is cached.
            gc.collect(1)
        return summaries

    @watchdog.running()
    def shrink(self, played: Played, within_s: float = SHRINK_S) -> Played:
        """Return a minimal run that fails in the same way as `played`.

        Removes the steps after the violation, then other steps, then nodes, and then
        gives all but a few messages one delay. After `within_s` seconds of processor
        time it says so, and returns the smallest run so far. Shrink that to continue.
        """
        wanted = "shrink takes a run that fails, such as trial.play(seeds.failed[0])"
        require(isinstance(played, Played), wanted, played)
        if not played.wrong:
            reason = f"{wanted}, but the outcome of this one is {played.outcome!r}"
            raise LabError(reason)
        require(validation.is_number(within_s), "within_s must be seconds", within_s)
        reruns = Reruns(self.play, self._replay, self.mix, self.improvise)
        shrinker = Shrinker(self._definition(), reruns, played, within_s)
        small = self.play(shrinker.minimize(), watched=True)
        if small.wrong:
            if shrinker.limit:
                _say(
                    f"Shrinking stopped at {shrinker.limit}, so a shorter run may fail "
                    f"too (steps: {len(small.case.steps):,} of "
                    f"{len(played.case.steps):,}). To continue, pass the result to "
                    f"trial.shrink(result, within_s={LONGER_SHRINK_S})."
                )
            return small._replace(is_partly_shrunk=bool(shrinker.limit))
        seed = played.case.seed  # steps lack a client's state, such as a stale token
        _say(f"The steps alone do not fail: repeat the run with trial.play({seed}).")
        return whole if (whole := self.play(seed, watched=True)).wrong else played

    def check(self, seeds: int | Iterable[int] | None = None) -> None:
        """Run many seeds as a test, which passes only if every seed holds.

        By default it runs 100 seeds, or 3 of an external server. A pass prints what
        the seeds did not exercise.

        Raises
        ------
        Broken
            If a seed fails; it has the shrunk run, and says how to replay it.
        Inconclusive
            If no seed fails, but one is inconclusive.
        """
        __tracebackhide__ = True  # pytest shows the test instead
        todo = validation.seed_list(self.usual_seeds if seeds is None else seeds)
        checked_seed_counts.append(len(todo))
        results = self.seeds(todo, stops=True)
        if results.failed:
            raise Broken(self, results, self.example(results))
        if results.is_interrupted:
            raise KeyboardInterrupt(repr(results))
        if results.unknown:
            raise Inconclusive(repr(results), self, self.example(results))
        _say(repr(results))

    def explore(
        self,
        *,
        assume: Claim | Sequence[Claim] = (),
        within_s: float = 60.0,
        memory_bytes: float = 1e9,
        **bounds: Any,
    ) -> "Exploration":
        """Try every order of messages, timers, calls and faults within some bounds.

        The result is true only if the search is complete and finds no violation, so a
        test is ``assert trial.explore()``. Otherwise it may have a `counterexample`.

        The bounds that you state hold exactly. It also tries cheaper values of the
        others, and random walks. Unless you state `calls` or `timers`, those include
        longer runs. After about ten seconds, the default bounds get most of the time.

        The first three random choices of a step among up to five options are all tried.
        Without `until_s`, the times of calls and events show only their order.

        Parameters
        ----------
        assume : callable, or sequence of callable
            What the protocol relies on, written like an invariant. A run is followed
            only while that holds.
        within_s, memory_bytes : float
            The time and the additional memory after which the search is cut off.
        **bounds
            The most `calls`, `timers`, `restarts`, `crashes` and `joins` of one run,
            and its network and clock: see "Exhaustive search" in the testing reference.
            With `until_s`, the clock stops at each timer and every `tick_s`, by default
            a quarter of it. `nodes` and `warm_up_s` replace the trial's, and `seed`
            decides ids, arguments and random numbers.

        Raises
        ------
        LabError
            If the protocol does not use datagrams, or is not deterministic.
        """
        from p2pkit.harness.exhaustive.search import explore  # it loads NumPy

        assumptions = arguments.properties("assume", assume)
        return explore(self, bounds, assumptions, within_s, memory_bytes)

    def example(self, found: Seeds) -> Played:
        """Return the run to show for seeds that do not all hold.

        That is the first failing run, shrunk, or else the first inconclusive one.
        """
        if not found.failed:
            return self.play(found.unknown[0], watched=True)
        seed = found.failed[0]
        _say(f"Seed {seed} fails; shrinking it for up to {SHRINK_S:g} s.")
        if not (played := self.play(seed)).wrong:
            reason = (
                f"seed {seed} failed, but not when it was replayed: the protocol or a "
                "property is not deterministic; try p2pkit test --twice"
            )
            raise LabError(reason)
        is_stuck = any(
            verdict.claim == judging.NOT_STUCK_CLAIM for verdict in played.wrong
        )
        if is_stuck:
            _say("This run is not shrunk: each try would wait for the stuck handler.")
        return self.shrink(played, 0.0 if is_stuck else SHRINK_S)

    def check_often(self, odds: float, seeds: int | None = None) -> Rate:
        """Test, with 95% confidence, that a run holds with at least some probability.

        For randomized protocols. An inconclusive run does not count as holding. The
        test stops as soon as its result is certain, and returns how many runs held.

        Parameters
        ----------
        odds : float
            The probability, above 0 and at most 1. With 1, every seed must hold.
        seeds : int, optional
            Maximum number of runs; by default 30, or as many as `odds` needs.

        Raises
        ------
        AssertionError
            If too many runs fail.
        Inconclusive
            If inconclusive runs, or too few seeds, prevent a decision.
        """
        __tracebackhide__ = True
        wanted = "odds must be a probability above 0 and at most 1, such as 0.8"
        require(validation.is_number(odds) and 0 < odds <= 1, wanted, odds)
        enough = next(n for n in count(1) if odds == 1 or wilson(n, n)[0] >= odds)
        todo = validation.seed_list(
            max(DEFAULT_SEEDS, enough) if seeds is None else seeds
        )
        done = list[RunSummary]()

        def holds(seed: int) -> bool:
            done.extend(self._run_seeds([seed]))
            return bool(done[-1].holds)

        rate = try_often(holds, todo, odds)
        results = self._combine(len(done), done)
        counts = f"(operations: {results.operations})"
        if len(results.failed) > rate.planned - rate.needed:
            required = f"{odds:.0%} is required {counts}"
            reason = f"the properties held in {rate}, but {required}"
            raise AssertionError(reason)
        if not rate.is_enough or not any(results.tried.values()):
            reason = (
                f"inconclusive: of {len(done)} runs, {len(results.failed)} fail and "
                f"{len(results.unknown)} are inconclusive {counts}\n{results.reason}"
            )
            raise Inconclusive(
                reason, self, self.play(results.unknown[0], watched=True)
            )
        if len(todo) < enough:
            reason = (
                f"inconclusive: {len(todo)} seeds cannot show a probability of "
                f"{odds:g}, even if all hold: pass seeds={enough} or more {counts}"
            )
            raise Inconclusive(reason, self)
        _say(f"the properties held in {rate}\n{results.limits}")
        return rate

    def _combine(self, planned: int, done: Iterable[RunSummary]) -> Seeds:
        return seed_checks.combine(self._definition(), planned, done)


class Broken(AssertionError):
    """A property of a trial fails; `played` is the shrunk run that shows it."""

    _pytest_report_hook = "p2pkit.harness.reports.pytest_report:extend"

    def __init__(self, trial: Trial, found: Seeds, played: Played) -> None:
        again = f"trial.play(Case.read({played.case.text()!r}))"
        if played.is_partly_shrunk:
            again = (
                f"played = {again}\nShrinking stopped early. To continue: "
                f"trial.shrink(played, within_s={LONGER_SHRINK_S})"
            )
        again += replay_advice(trial.protocol)
        super().__init__(f"{played!r}\n\n{found!r}\nTo replay this run: {again}")
        self.trial = trial
        self.played = played


class Inconclusive(AssertionError):
    """A trial is inconclusive; `played` is an inconclusive run, if there is one."""

    _pytest_report_hook = Broken._pytest_report_hook

    def __init__(self, reason: str, trial: Trial, played: Played | None = None) -> None:
        super().__init__(reason)
        self.trial = trial
        self.played = None if played is None or played.holds else played


def _is_eventual(verdict: Verdict) -> bool:
    return "is_eventual" in verdict.evidence


def _advise_more_time(played: Played, lasts_s: float) -> Played:
    """Name the setting that gives more time, if only eventual properties fail."""
    if not played.wrong or not all(map(_is_eventual, played.wrong)):
        return played
    advice = (
        "If the nodes only need more time, raise the Trial's lasts_s "
        f"(now {lasts_s:g}), which is also the time to settle."
    )
    last = played.wrong[-1]
    advised = replace(last, detail=f"{last.detail}\n{advice}".strip())
    verdicts = (advised if verdict is last else verdict for verdict in played.verdicts)
    return played._replace(verdicts=tuple(verdicts))


def _note_overtime(played: Played) -> Played:
    notes = *played.exposure.notes, "the run needed more time to settle"
    return played._replace(exposure=played.exposure._replace(notes=notes))


def zipf(keys: int, exponent: float = 1.0) -> Callable[[Rng], int]:
    """Return a function that draws keys 0 to ``keys - 1`` from a Zipf distribution.

    Examples
    --------
    >>> from random import Random
    >>> draw = zipf(100)
    >>> rng = Random(7)
    >>> drawn = [draw(rng) for _ in range(1000)]
    >>> drawn.count(0) > 5 * drawn.count(9)
    True
    """
    validation.require_counts(keys=keys)
    require(validation.is_number(exponent), "exponent must be a number", exponent)
    weights = list(accumulate(rank**-exponent for rank in range(1, keys + 1)))
    return lambda rng: bisect(weights, rng.random() * weights[-1])
