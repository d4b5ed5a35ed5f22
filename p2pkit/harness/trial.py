"""Trials: deterministic simulation testing of a protocol, with fault injection.

One seed decides the workload, the faults and the delay of every message, so a failing
run can be replayed and shrunk. The consistency checkers are in
``p2pkit/observe/history.py``, and the faults in ``p2pkit/cluster/nemesis.py``.
"""

from __future__ import annotations

import gc
import os
import warnings
from bisect import bisect
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from copy import copy
from functools import partial
from itertools import accumulate, count
from operator import attrgetter
from time import monotonic
from typing import Any, NamedTuple, Self, TypeVar

import msgspec

from p2pkit.cluster import Cluster
from p2pkit.cluster.nemesis import Chaos, Step, follow
from p2pkit.core import Counters, CrashWarning, LabError, Rng
from p2pkit.core.driver import patient_collector, seeded
from p2pkit.faults import Link
from p2pkit.faults.link import LONGEST_S, Pareto
from p2pkit.harness import arguments, judging
from p2pkit.harness.arguments import require
from p2pkit.harness.clients import Client, WaitingClient
from p2pkit.harness.fates import Book, Booked
from p2pkit.harness.judging import Attempts, Claim
from p2pkit.harness.parallel import spread
from p2pkit.harness.results import Both, Case, Played, Seeds
from p2pkit.harness.shrinking import Shrinking
from p2pkit.harness.verdict import Rate, try_often, wilson
from p2pkit.observe.calls import Operations
from p2pkit.observe.verdict import Verdict
from p2pkit.sim.storms import Storm, event_limit

__all__ = [
    "Both", "Broken", "Case", "Chaos", "Inconclusive", "Played", "Seeds", "Step",
    "Trial", "zipf",
]  # fmt: skip

PART_S = 0.1
"""Seconds of work that a worker process is given at a time."""

ALONE_S = 2.0
"""Seconds of work below which starting worker processes does not pay."""

USUAL_SEEDS = 30
"""Minimum number of seeds that `Trial.check_often` plans by itself."""

T = TypeVar("T")

Arguments = Callable[[Rng], Any] | None
"""Draws the argument of one call, or a tuple of several; None if there are none."""


class _Summary(NamedTuple):
    """What is kept of one run among many."""

    seed: int
    holds: bool | None
    attempts: Attempts
    reason: str  # why it is inconclusive
    is_storm: bool


class Trial:
    """A fault-injection test: a protocol, a workload, faults, and properties.

    Each run holds, fails or is inconclusive. The same seed gives the same run.

    Parameters
    ----------
    protocol : type
        The class that the nodes run.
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
    rate_hz : float
        Calls per second, of all clients together.
    lasts_s : float
        Duration of the workload and the faults. The run then settles for as long again.
    patience_s : float
        Timeout after which a generator client gives up on a call and continues.
    chaos : Chaos
        Faults to inject at random.
    plan : sequence of Step
        Calls and faults that happen in every run.
    link : Link, optional
        The network. By default half of all messages take less than 10 ms and one in a
        hundred more than 500 ms, so that it is overtaken or arrives after a crash.
    always : sequence of callable
        Invariants: properties that are checked after every message, call and timer, or
        every 50 ms on real sockets. They may inspect the cluster but not call a node.
    max_events_hz : int, optional
        A run fails as a message storm or timer loop if more events than this happen in
        one virtual second, or are pending. By default 50,000 plus, for each node, 100
        times the number of nodes but at most 2,000.
    **settings
        Settings of the protocol, and options of `Cluster`.

    Examples
    --------
    ::

        calls = {"write": lambda rng: rng.getrandbits(30), "read": None}
        trial = Trial(MyStore, calls, [linearizable()], chaos=Chaos(kill=2))

        def test_the_store_is_linearizable():
            trial.check(seeds=200)
    """

    def __init__(
        self,
        protocol: type[Any],
        calls: Mapping[str, Arguments] | Client,
        claims: Sequence[Claim],
        *,
        nodes: int = 3,
        rate_hz: float = 20.0,
        lasts_s: float = 2.0,
        patience_s: float = 1.0,
        chaos: Chaos | None = None,
        plan: Sequence[Step] = (),
        link: Link | None = None,
        always: Sequence[Claim] = (),
        max_events_hz: int | None = None,
        **settings: Any,
    ) -> None:
        arguments.require_workload(calls)
        arguments.require_counts(nodes=nodes)
        arguments.require_positive(
            rate_hz=rate_hz, lasts_s=lasts_s, patience_s=patience_s
        )
        if max_events_hz is None:
            max_events_hz = 50_000 + nodes * min(100 * nodes, 2_000)
        arguments.require_counts(max_events_hz=max_events_hz)
        is_chaos = hasattr(chaos, "steps") and not isinstance(chaos, type)
        require(chaos is None or is_chaos, "chaos must be a Chaos(...)", chaos)
        require(isinstance(link, Link | None), "link must be a Link(...)", link)
        self.client = None if isinstance(calls, Mapping) else calls
        self.calls = dict(calls) if isinstance(calls, Mapping) else {}
        self.claims = arguments.properties("claims", claims)
        self.always = arguments.properties("always", always)
        self.nodes, self.max_events_hz = int(nodes), max_events_hz
        self.rate_hz, self.lasts_s, self.patience_s = rate_hz, lasts_s, patience_s
        self.chaos = chaos or Chaos()
        self.plan = arguments.planned_steps(plan, 2 * lasts_s)
        # By default, whatever is sent during the workload arrives before the end.
        most_s = min(lasts_s, LONGEST_S)
        usual = Link(latency=Pareto(least_s=0.005, shape=1.0, most_s=most_s))
        self.link = link or usual
        self._use(protocol, settings)

    def _use(self, protocol: type[Any], settings: dict[str, Any]) -> None:
        arguments.require_protocol(protocol, self.calls, (*self.claims, *self.always))
        for name, remedy in (
            ("seed", "pass it to play(), seeds() or check()"),
            ("nodes", "pass it to Trial()"),
        ):
            if name in settings:
                reason = f"{name}={settings[name]!r} is not a setting: {remedy}"
                raise LabError(reason)
        self.protocol, self.settings = protocol, settings

    def of(self, protocol: type[Any], **settings: Any) -> Self:
        """Return the same trial for another protocol, or with other settings."""
        other = copy(self)
        other._use(protocol, self.settings | settings)
        return other

    def case(self, seed: int) -> Case:
        """Return the steps of a seed, except for the calls of generator clients."""
        require(arguments.is_integer(seed), "a seed must be an integer", seed)
        rng = seeded(seed, "trial")
        steps = [*self.plan, *self.chaos.steps(rng, self.nodes, self.lasts_s)]
        at_s, verbs = rng.expovariate(self.rate_hz), sorted(self.calls)
        nodes = range(self.nodes)
        while verbs and at_s < self.lasts_s:
            verb, node = rng.choice(verbs), rng.choice(nodes)
            draw = self.calls[verb]
            drawn = draw(rng) if draw else ()
            args = drawn if isinstance(drawn, tuple) else (drawn,)
            steps.append(Step(round(at_s, 6), "call", (node, verb, *args)))
            at_s += rng.expovariate(self.rate_hz)
        return Case(seed, self.nodes, _in_order(steps))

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
            Whether to record each message.
        """
        client = None
        if not isinstance(case, Case):
            require(arguments.is_integer(case), "play takes a seed or a Case", case)
            case, client = self.case(int(case)), self.client
        book = Book(f"{case.seed}/{case.luck}", case.usual_s, case.odd)
        link = self.link
        if carrier == "virtual":
            link = Booked(**msgspec.structs.asdict(link), book=book)
        options: dict[str, Any] = {"progress": "none", "carrier": carrier, "link": link}
        cluster = Cluster(
            self.protocol, case.nodes, seed=case.seed, **options | self.settings
        )
        with warnings.catch_warnings(), event_limit(self.max_events_hz):
            warnings.simplefilter("ignore", CrashWarning)  # it becomes a verdict
            try:
                cluster.start()
            except Storm as storm:
                verdicts = judging.no_crash(cluster), _stormed(storm)
                return Played(case, (), cluster.trace, verdicts, book, {}, Counters())
            with cluster:
                return self._play(cluster, case, book, client, watched)

    def _play(
        self,
        cluster: Cluster,
        case: Case,
        book: Book,
        client: Client | None,
        watched: bool,
    ) -> Played:
        began_s = cluster.now()
        invariants = judging.Invariants(self.always, cluster)
        follow(cluster.run, case.steps)  # the cluster's journal need not copy them
        if self.plan:
            case = _numbered(case, cluster)
        clients = [
            WaitingClient(
                self, cluster, node, client, seeded(case.seed, "client", node)
            )
            for node in range(case.nodes)
            if client
        ]
        window = overlay = None
        try:
            with ExitStack() as stack:
                window = stack.enter_context(cluster.messages()) if watched else None
                invariants.advance(2 * self.lasts_s)
            for one in clients:
                if one.error:
                    raise one.error
            overlay = cluster.snapshot() if watched else None
            verdicts = invariants.verdicts()
            verdicts += [judging.judge(one, cluster) for one in self.claims]
        except Storm as storm:
            verdicts = [_stormed(storm)]
        verdicts.insert(0, judging.no_crash(cluster))  # properties call nodes too
        history = _since(began_s, cluster.history)
        if all(verdicts):
            verdicts += judging.unanswered(history, case.steps)
        steps = [*case.steps, *(step for one in clients for step in one.steps)]
        return Played(
            msgspec.structs.replace(case, steps=_in_order(steps)),
            history,
            cluster.trace,
            tuple(verdicts),
            book,
            {one.address: one.name for one in cluster.run.seats},
            cluster.counters,
            _since(began_s, () if window is None else window.flights),
            overlay,
        )

    def compare(self, seed: int) -> Both:
        """Run a seed in virtual time and then, in real time, on real sockets."""
        case = self.play(seed).case
        return Both(self.play(case), self.play(case, carrier="real"))

    def seeds(
        self,
        seeds: int | Iterable[int],
        processes: int | None = None,
        *,
        stops: bool = False,
    ) -> Seeds:
        """Run many seeds in parallel, and return which fail or are inconclusive.

        Ctrl-C ends the search and keeps the results so far. So does a message storm,
        because each such run is slow.

        Parameters
        ----------
        seeds : int or iterable of int
            How many seeds, starting at 0, or which ones.
        processes : int, optional
            Number of processes; by default one per processor.
        stops : bool
            Whether to stop at the first seed that fails.
        """
        todo = arguments.seed_list(seeds)
        most = os.cpu_count() or 1 if processes is None else processes
        arguments.require_counts(processes=most)
        done = list[_Summary]()
        try:
            with patient_collector():
                for part in self._parts(todo, most, stops):
                    done += part
                    if any(x.is_storm or (stops and x.holds is False) for x in part):
                        break
        except KeyboardInterrupt:
            return _seeds(len(todo), done)._replace(is_interrupted=True)
        return _seeds(len(todo), done)

    def _parts(
        self, seeds: list[int], most: int, stops: bool
    ) -> Iterator[list[_Summary]]:
        """Run seeds in this process until they prove slow; then share them."""
        began_s, done = monotonic(), 0
        while done < len(seeds):
            took_s = monotonic() - began_s
            # A search that stops at a failure may need only a few seeds.
            is_long = not stops and took_s * len(seeds) > ALONE_S * done
            if most > 1 and took_s >= (ALONE_S / 10 if is_long else ALONE_S):
                break
            yield self._try([seeds[done]])
            done += 1
        size = max(1, int(done * PART_S / max(monotonic() - began_s, PART_S)))
        parts = [seeds[at : at + size] for at in range(done, len(seeds), size)]
        if parts:
            shared = spread(self._try, parts, most, here_too=True)
            yield from (found for _, found in shared)

    def _try(self, seeds: list[int]) -> list[_Summary]:
        found = []
        for seed in seeds:
            played = self.play(seed)
            holds = played.holds or (False if played.wrong else None)
            attempts = judging.attempts_of(played.history)
            reason = (
                f"Seed {seed}: {played.undecided[0].line()}" if holds is None else ""
            )
            found.append(_Summary(seed, holds, attempts, reason, played.is_storm))
            del played
            # A closed cluster is cyclic garbage: cheapest to free while it is cached.
            gc.collect(1)
        return found

    def shrink(self, played: Played) -> Played:
        """Return a minimal run that fails in the same way as `played`.

        Removes steps, then nodes, and then gives all but a few messages one delay.
        """
        wanted = "shrink takes a run that fails, such as trial.play(seeds.failed[0])"
        require(isinstance(played, Played), wanted, played)
        if not played.wrong:
            reason = f"{wanted}, but the outcome of this one is {played.outcome!r}"
            raise LabError(reason)
        return self.play(Shrinking(self, played).minimize(), watched=True)

    def check(self, seeds: int | Iterable[int] = 100) -> None:
        """Run many seeds as a test, which passes only if every seed holds.

        Raises
        ------
        Broken
            If a seed fails; it has the shrunk run, and says how to replay it.
        Inconclusive
            If no seed fails, but one is inconclusive.
        """
        __tracebackhide__ = True  # pytest shows the test instead
        found = self.seeds(seeds, stops=True)
        if found.failed:
            raise Broken(self, found, self.example(found))
        if found.is_interrupted:
            raise KeyboardInterrupt(repr(found))
        if found.unknown:
            raise Inconclusive(repr(found), self, self.example(found))

    def example(self, found: Seeds) -> Played:
        """Return the run to show for seeds that do not all hold.

        That is the first failing run, shrunk, or else the first inconclusive one.
        """
        if not found.failed:
            return self.play(found.unknown[0], watched=True)
        played = self.play(found.failed[0])
        if not played.wrong:
            reason = (
                f"seed {found.failed[0]} failed, but not when it was replayed: the "
                "protocol or a property is not deterministic; try p2pkit test --twice"
            )
            raise LabError(reason)
        return self.shrink(played)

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
            If inconclusive runs, or too few seeds, leave the question open.
        """
        __tracebackhide__ = True
        wanted = "odds must be a probability above 0 and at most 1, such as 0.8"
        require(arguments.is_number(odds) and 0 < odds <= 1, wanted, odds)
        enough = next(n for n in count(1) if odds == 1 or wilson(n, n)[0] >= odds)
        todo = arguments.seed_list(max(USUAL_SEEDS, enough) if seeds is None else seeds)
        done = list[_Summary]()

        def holds(seed: int) -> bool:
            done.extend(self._try([seed]))
            return bool(done[-1].holds)

        rate = try_often(holds, todo, odds)
        found = _seeds(len(done), done)
        counts = f"(operations: {found.operations})"
        if len(found.failed) > rate.planned - rate.needed:
            reason = (
                f"the properties held in {rate}, but {odds:.0%} is required {counts}"
            )
            raise AssertionError(reason)
        if not rate.is_enough or len(found.unknown) == len(done):
            reason = (
                f"inconclusive: of {len(done)} runs, {len(found.failed)} fail and "
                f"{len(found.unknown)} are inconclusive {counts}\n{found.reason}"
            )
            raise Inconclusive(reason, self, self.play(found.unknown[0], watched=True))
        if len(todo) < enough:
            reason = (
                f"inconclusive: {len(todo)} seeds cannot show a probability of "
                f"{odds:g}, even if all hold: pass seeds={enough} or more {counts}"
            )
            raise Inconclusive(reason, self)
        return rate


class Broken(AssertionError):
    """A property of a trial fails; `played` is the shrunk run that shows it."""

    def __init__(self, trial: Trial, found: Seeds, played: Played) -> None:
        again = f"trial.play(Case.read({played.case.text()!r}))"
        super().__init__(f"{played!r}\n\n{found!r}\nTo replay this run: {again}")
        self.trial, self.played = trial, played


class Inconclusive(AssertionError):
    """A trial neither holds nor fails; `played` is an inconclusive run, if any is."""

    def __init__(self, reason: str, trial: Trial, played: Played | None = None) -> None:
        super().__init__(reason)
        self.trial, self.played = (
            trial,
            None if played is None or played.holds else played,
        )


def _seeds(planned: int, done: list[_Summary]) -> Seeds:
    """Combine runs; if a method never succeeds in any of them, none of them holds."""
    done = sorted(done, key=attrgetter("seed"))
    attempts: Attempts = Counter()
    for one in done:
        attempts.update(one.attempts)
    never = judging.never_succeeds(attempts)
    tried = {x.seed: None if never and x.holds else x.holds for x in done}
    operations = Operations(
        *(
            sum(calls for (_, outcome), calls in attempts.items() if outcome == wanted)
            for wanted in Operations._fields
        )
    )
    reason = never or next((one.reason for one in done if one.reason), "")
    return Seeds(planned, tried, operations, reason)


def _stormed(storm: Storm) -> Verdict:
    detail = f"{storm} If this load is intended, raise max_events_hz."
    return Verdict(judging.NO_STORM, 0, 1, detail)


def _since(began_s: float, some: Iterable[T]) -> tuple[T, ...]:
    """Return calls or flights with times relative to `began_s`."""
    return tuple(map(partial(_moved, began_s), some) if began_s else some)


def _moved(began_s: float, one: T) -> T:
    times = ("began_s", "ended_s", "sent_s", "heard_s")
    found = {name: getattr(one, name, None) for name in times}
    moved = {name: at_s - began_s for name, at_s in found.items() if at_s is not None}
    return msgspec.structs.replace(one, **moved)  # type: ignore[type-var]


def _numbered(case: Case, cluster: Cluster) -> Case:
    """Return a case whose steps refer to nodes by index, not by name."""
    named = {node for one in case.steps for node in one.nodes}
    places = {node: cluster.run.seat_at(node).index for node in named}
    steps = tuple(one.among(places) for one in case.steps)
    return msgspec.structs.replace(case, steps=steps)


def _in_order(steps: Iterable[Step]) -> tuple[Step, ...]:
    return tuple(sorted(steps, key=attrgetter("at_s")))


def zipf(keys: int, exponent: float = 1.0) -> Callable[[Rng], int]:
    """Return a function that draws keys 0 to ``keys - 1`` from a Zipf distribution.

    Examples
    --------
    >>> draw, rng = zipf(100), seeded(7)
    >>> drawn = [draw(rng) for _ in range(1000)]
    >>> drawn.count(0) > 5 * drawn.count(9)
    True
    """
    arguments.require_counts(keys=keys)
    require(arguments.is_number(exponent), "exponent must be a number", exponent)
    weights = list(accumulate(rank**-exponent for rank in range(1, keys + 1)))
    return lambda rng: bisect(weights, rng.random() * weights[-1])
