"""Trials: a protocol, who calls it, what goes wrong meanwhile, and what must hold.

What it shows: one seed decides everything, calls and faults too; so a run that fails
can be had again, and cut down to the few steps and messages that make it fail.
Source: for leaving out A. Zeller, R. Hildebrandt, "Simplifying and isolating
failure-inducing input", TSE 2002.
Read next: ``p2pkit/observe/history.py`` for what can be claimed about calls, and
``p2pkit/cluster/nemesis.py`` for what can go wrong.
"""

from __future__ import annotations

import gc
import os
import warnings
from ast import literal_eval
from bisect import bisect
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import suppress
from copy import copy
from dataclasses import replace
from functools import partial
from itertools import accumulate, count, islice, permutations
from math import inf
from operator import attrgetter
from statistics import fmean, median
from time import monotonic
from typing import Any, NamedTuple, Self, TypeVar

import msgspec

from p2pkit.cluster import Cluster
from p2pkit.cluster.nemesis import Chaos, Step
from p2pkit.cluster.processes.wire import carry
from p2pkit.cluster.run import require_verb
from p2pkit.core import (
    Address,
    Counters,
    Crashed,
    CrashWarning,
    Finished,
    LabError,
    P2PError,
    Rng,
    Tally,
    brief,
    format_address,
)
from p2pkit.core.driver import patient_collector, seeded
from p2pkit.faults import Link
from p2pkit.faults.link import LONGEST_S, Pareto
from p2pkit.harness.fates import Book, Booked, Odd
from p2pkit.harness.parallel import spread
from p2pkit.harness.verdict import Rate, try_often
from p2pkit.observe import Snapshot, Trace
from p2pkit.observe.frames import Flight
from p2pkit.observe.history import MAKERS, Call
from p2pkit.observe.verdict import Verdict

LUCKS = 6, 60
"""Networks that are tried when a step is left out, at least and at most."""

WORK = 30_000
"""Messages that are worth trying more than the least, about a second's work."""

WAYS = 8
"""Networks in which the same steps fail, and are cut down to their odd messages."""

SWAPS = 5
"""Other orders of the nodes that are tried: all that three have."""

PART_S = 0.1
"""Seconds of work that a process is handed at a time."""

ALONE_S = 2.0
"""Seconds of work that are not worth starting other processes."""

NEAR = 0.1
"""Share by which virtual time and sockets may differ and still agree."""

T = TypeVar("T")


class Case(msgspec.Struct, frozen=True):
    """All that decides a run, so that it can be had again.

    Parameters
    ----------
    seed, nodes : int
        What starts every generator, and how many nodes there are.
    steps : tuple of Step
        What is done: calls and faults.
    luck : int
        Which of many networks it meets: how long each message takes, what gets lost.
    usual_s : float, optional
        How long all messages take but the odd ones; without it, chance decides.
    odd : tuple of Odd
        Messages that take another time, or get lost.
    """

    seed: int
    nodes: int
    steps: tuple[Step, ...]
    luck: int = 0
    usual_s: float | None = None
    odd: tuple[Odd, ...] = ()

    def text(self) -> str:
        """Return it as a line of Python, for `read`."""
        steps = [
            (s.at_s, s.do, s.args, *([s.lasts_s] if s.lasts_s < inf else []))
            for s in self.steps
        ]
        return repr((self.seed, self.nodes, steps, self.luck, self.usual_s, self.odd))

    @classmethod
    def read(cls, text: str) -> Case:
        """Return the case that `text` wrote.

        Raises `LabError` if it is none: arguments of its steps must be plain values.
        """
        try:
            seed, nodes, steps, *rest = literal_eval(text)
            return cls(seed, nodes, tuple(Step(*one) for one in steps), *rest)
        except (SyntaxError, TypeError, ValueError) as error:
            reason = f"this is no case that can be had again ({error}): {text[:80]}"
            raise LabError(reason) from None


class Played(NamedTuple):
    """What came of one run.

    Parameters
    ----------
    case : Case
        What was run.
    history : tuple of Call
        What clients asked and got; times are those of the steps.
    trace : Trace
        What nodes reported.
    verdicts : tuple of Verdict
        What was claimed, and whether it held.
    book : Book
        What became of each message.
    names : dict of Address to str
        Who is where.
    counters : Counters
        What all nodes sent and received.
    flights : tuple of Flight
        The messages, if they were watched.
    overlay : Snapshot, optional
        Who knew whom when it was over, if it was watched.
    """

    case: Case
    history: tuple[Call, ...]
    trace: Trace
    verdicts: tuple[Verdict, ...]
    book: Book
    names: dict[Address, str]
    counters: Counters
    flights: tuple[Flight, ...] = ()
    overlay: Snapshot | None = None

    @property
    def wrong(self) -> list[Verdict]:
        """The claims that do not hold; one of which nothing is known is not wrong."""
        return [one for one in self.verdicts if one.total and not one]

    @property
    def holds(self) -> bool:
        """Whether every claim held, as far as anything is known."""
        return not self.wrong

    @property
    def broke_s(self) -> float | None:
        """When a claim first failed, by the cluster's clock; None if none tells."""
        times_s = [one.evidence.get("at_s", inf) for one in self.wrong]
        return min((one for one in times_s if one < inf), default=None)

    def told(self) -> str:
        """Return what was done, as text: the steps, and messages that are odd."""
        case = self.case
        steps = [f"{number}. {one}" for number, one in enumerate(case.steps, 1)]
        lines = [f"Seed {case.seed}, {case.nodes} nodes. Steps:", *steps]
        if case.usual_s is not None:
            odd = [self._odd(one) for one in case.odd] or ["none"]
            lines += ["", f"Messages take {case.usual_s:g} s. Odd ones:", *odd]
        return "\n".join(lines)

    def _odd(self, odd: Odd) -> str:
        source, to, number, arrive_s, corrupt = odd
        ways = (self.names.get(one) or format_address(one) for one in (source, to))
        fate = " and ".join(f"takes {one:.3f} s" for one in arrive_s) or "gets lost"
        flipped = ", with a bit flipped" if corrupt else ""
        return f"{' to '.join(ways)}, message {number}: {fate}{flipped}"

    def __repr__(self) -> str:
        """Say what failed, after which steps, and what was asked and answered."""
        if self.holds:
            return f"seed {self.case.seed}: every claim holds"
        asked = sorted(self.history, key=lambda one: one.began_s)
        lines = [*map(repr, self.wrong), "", self.told(), "", "Calls:"]
        return "\n".join([*lines, *map(str, asked)])


class Both(NamedTuple):
    """The same steps in virtual time and on real sockets, side by side."""

    virtual: Played
    real: Played

    def rows(self) -> Iterator[tuple[str, float, float]]:
        """Yield what was counted or measured, and how much on each carrier."""
        for verb in sorted({one.verb for one in self.virtual.history}):
            ours, theirs = (_took_ms(one.history, verb) for one in self)
            yield f"{verb}: answered", len(ours), len(theirs)
            yield f"{verb}: median ms", median(ours or [inf]), median(theirs or [inf])
            hops, theirs_hops = (_hops(one.trace, verb) for one in self)
            if hops and theirs_hops:
                yield f"{verb}: mean hops", fmean(hops), fmean(theirs_hops)
        sent, theirs_sent = (one.counters.sent for one in self)
        for kind in sorted({*sent, *theirs_sent}):
            counts = (one.get(kind, Tally()).messages for one in (sent, theirs_sent))
            yield f"{kind}: sent", next(counts), next(counts)

    def __repr__(self) -> str:
        lines = [f"{'':<24}{'virtual':>10}{'real':>10}"]
        for name, *both in self.rows():
            near = max(both) - min(both) <= NEAR * max(both)
            values = "".join(f"{one:>10,.4g}" for one in both)
            lines.append(f"{name:<24}{values}{'' if near else '  differs'}")
        return "\n".join(lines)


def _hops(trace: Trace, verb: str) -> list[int]:
    """Return how far each operation went, of those that tell their steps."""
    ended = (one.event for one in trace if isinstance(one.event, Finished))
    told = (one.steps for one in ended if one.verb == verb and one.steps)
    return [max(step.hop for step in steps) for steps in told]


def _took_ms(calls: Iterable[Call], verb: str) -> list[float]:
    answered = (one for one in calls if (one.verb, one.outcome) == (verb, "ok"))
    return [1000 * (one.ended_s - one.began_s) for one in answered]


Claim = Callable[[Any], Verdict | bool | None]
"""What must hold at the end of a run: gets its `Cluster`, and returns a `Verdict` or
whether it holds, or raises an `AssertionError`."""

Arguments = Callable[[Rng], Any] | None
"""Draws the argument of one call, or a tuple of several; None if it has none."""

Client = Callable[[Rng], Generator[Any, Call, None]]
"""A client: yields a verb, or a verb and its arguments, and gets the `Call` back when
it has ended."""


class Trial:
    """A protocol under calls and faults, the same for the same seed.

    Parameters
    ----------
    protocol : type
        What nodes run: any class that a `Cluster` takes.
    calls : mapping of str to callable, or callable
        The verbs that clients call, each with what draws its arguments:
        ``{"write": lambda rng: rng.randrange(9), "read": None}``. Such clients do not
        wait for answers. Or a generator function, of which each node has one as its
        client: ``answer = yield "write", 5`` waits.
    claims : sequence of callable
        What must hold at the end, such as `linearizable`, or a function that gets the
        cluster and has an ``assert``. That no node crashes is always claimed.
    nodes : int
        How many: what breaks many mostly breaks three, and faster.
    rate_hz : float
        Calls a second, of all clients together.
    lasts_s : float
        Seconds in which things are asked and go wrong; then as many again to settle.
    patience_s : float
        After how long a client gives up an answer, and goes on.
    chaos : Chaos
        What goes wrong by chance.
    plan : sequence of Step
        What is done besides, in every run.
    link : Link, optional
        What messages cross. If not given, half take less than 10 ms, and one in a
        hundred more than 500 ms, so that it is overtaken, or comes after a crash.
    always : sequence of callable
        What must hold all the time: looked at after each message, call and timer, in
        virtual time. Such claims may look at the cluster, and call no node.
    **settings
        The protocol's settings, and options of `Cluster`.

    Examples
    --------
    ::

        calls = {"write": lambda rng: rng.getrandbits(30), "read": None}
        trial = Trial(Register, calls, [linearizable()], chaos=Chaos(kill=2))

        def test_a_register_is_linearizable():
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
        **settings: Any,
    ) -> None:
        above_0 = {"rate_hz": rate_hz, "lasts_s": lasts_s, "patience_s": patience_s}
        wrong = [name for name, one in above_0.items() if not _is_positive(one)]
        if wrong or not calls or nodes < 1:
            what = wrong[0] if wrong else "nodes" if calls else "calls"
            reason = (
                f"a trial needs calls, a node, and times and rates above 0: see {what}"
            )
            raise LabError(reason)
        self.client = None if isinstance(calls, Mapping) else calls
        self.calls = dict(calls) if isinstance(calls, Mapping) else {}
        _require(
            self.client,
            callable,
            'calls are as in {"read": None}, or a generator function',
        )
        for verb, draw in self.calls.items():
            require_verb(protocol, verb)
            _require(
                draw, callable, f"arguments of {verb} are drawn by a function of rng"
            )
        _require(chaos, lambda one: hasattr(one, "steps"), "chaos is a Chaos(...)")
        self.protocol, self.claims, self.nodes = (
            protocol,
            _claims(protocol, claims),
            nodes,
        )
        self.always = _claims(protocol, always)
        self.rate_hz, self.lasts_s, self.patience_s = rate_hz, lasts_s, patience_s
        self.chaos, self.plan = chaos or Chaos(), tuple(plan)
        for step in self.plan:
            _require_step(step, 2 * lasts_s)
        # All that is sent in bad times comes before the end, if nobody says otherwise.
        most_s = min(lasts_s, LONGEST_S)
        usual = Link(latency=Pareto(least_s=0.005, shape=1.0, most_s=most_s))
        self.link = link or usual
        self.settings = settings

    def of(self, protocol: type[Any], **settings: Any) -> Self:
        """Return the same trial of another protocol, or with other settings."""
        other = copy(self)
        other.protocol, other.settings = protocol, self.settings | settings
        return other

    def case(self, seed: int) -> Case:
        """Return what a seed does to a run, but for what waiting clients ask."""
        rng = seeded(seed, "trial")
        steps = [*self.plan, *self.chaos.steps(rng, self.nodes, self.lasts_s)]
        at_s, verbs = rng.expovariate(self.rate_hz), sorted(self.calls)
        while verbs and at_s < self.lasts_s:
            verb, node = rng.choice(verbs), rng.randrange(self.nodes)
            draw = self.calls[verb]
            drawn = draw(rng) if draw else ()
            args = drawn if isinstance(drawn, tuple) else (drawn,)
            steps.append(Step(round(at_s, 6), "call", (node, verb, *args)))
            at_s += rng.expovariate(self.rate_hz)
        return Case(seed, self.nodes, _in_order(steps))

    def play(
        self, case: Case | int, carrier: str = "virtual", *, watched: bool = False
    ) -> Played:
        """Run one seed, or a case that is known.

        Parameters
        ----------
        case : Case or int
            What to run, or the seed that decides it.
        carrier : {"virtual", "real"}
            As for a `Cluster`; only virtual time gives the same run again.
        watched : bool
            Whether to keep each message.
        """
        is_new = isinstance(case, int)
        if isinstance(case, int):
            case = self.case(case)
        book = Book(f"{case.seed}/{case.luck}", case.usual_s, case.odd)
        link = self.link
        if carrier == "virtual":
            link = Booked(**msgspec.structs.asdict(link), book=book)
        options: dict[str, Any] = {"progress": "none", "carrier": carrier, "link": link}
        with (
            warnings.catch_warnings(),
            Cluster(
                self.protocol, case.nodes, seed=case.seed, **options | self.settings
            ) as cluster,
        ):
            warnings.simplefilter("ignore", CrashWarning)  # it is a claim
            began_s = cluster.now()
            guard = _Watchman(self.always if carrier == "virtual" else (), cluster)
            cluster.follow(case.steps)
            if self.plan:
                case = _numbered(case, cluster)
            clients = list(self._clients(cluster, case)) if is_new else []
            flights = self._pass(cluster, watched)
            overlay = cluster.snapshot() if watched else None
            verdicts = [*guard.verdicts(), *(_judge(x, cluster) for x in self.claims)]
            verdicts.insert(0, _no_crash(cluster))  # last, for claims call nodes too
            names = {one.address: one.name for one in cluster.run.seats}
            counters = cluster.counters
        steps = [*case.steps, *(step for one in clients for step in one.steps)]
        return Played(
            msgspec.structs.replace(case, steps=_in_order(steps)),
            _since(began_s, cluster.history),
            cluster.trace,
            tuple(verdicts),
            book,
            names,
            counters,
            _since(began_s, flights),
            overlay,
        )

    def compare(self, seed: int) -> Both:
        """Run a seed in virtual time and on real sockets, which takes its time."""
        case = self.play(seed).case
        return Both(self.play(case), self.play(case, carrier="real"))

    def _pass(self, cluster: Cluster, watched: bool) -> tuple[Flight, ...]:
        if not watched:
            cluster.advance(2 * self.lasts_s)
            return ()
        with cluster.messages() as window:
            cluster.advance(2 * self.lasts_s)
        return tuple(window.flights)

    def _clients(self, cluster: Cluster, case: Case) -> Iterator[_Waiting]:
        for node in range(case.nodes if self.client else 0):
            assert self.client is not None
            rng = seeded(case.seed, "client", node)
            yield _Waiting(self, cluster, node, self.client(rng), rng)

    # Many seeds, and the shortest way to fail.

    def seeds(
        self,
        seeds: int | Iterable[int],
        processes: int | None = None,
        *,
        stops: bool = False,
    ) -> Seeds:
        """Run many seeds, on all processors; return what came of them.

        Ctrl-C ends it early, and keeps what is done.

        Parameters
        ----------
        seeds : int or iterable of int
            How many, from 0 on, or which.
        processes : int, optional
            How many at a time; as many as there are processors if not given.
        stops : bool
            Whether one that fails is enough.
        """
        some = list(range(seeds) if isinstance(seeds, int) else seeds)
        if not some:
            reason = f"no seed would be tried: ask for 1 or more, not {seeds!r}"
            raise LabError(reason)
        found = dict[int, bool | None]()
        # Ctrl-C is said by what is returned.
        with suppress(KeyboardInterrupt), patient_collector():
            most = processes or os.cpu_count() or 1
            for part in self._parts(some, most, stops):
                found |= part
                if stops and False in part.values():
                    break
        return Seeds(len(some), found)

    def _parts(
        self, seeds: list[int], most: int, stops: bool
    ) -> Iterator[dict[int, bool | None]]:
        """Try seeds alone until it is clear that they take long; then share them."""
        began_s, done = monotonic(), 0
        while done < len(seeds):
            took_s = monotonic() - began_s
            # Who stops at a failure may need only a few of them.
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

    def __getstate__(self) -> dict[str, Any]:
        """Return what goes to other processes, its functions by value if need be."""
        carry([*self.claims, *self.always, *self.calls.values(), self.client])
        return vars(self)

    def _try(self, seeds: list[int]) -> dict[int, bool | None]:
        """Return for each seed whether all holds; None if nothing is known."""
        found = {}
        for seed in seeds:
            played = self.play(seed)
            found[seed] = played.holds and (all(played.verdicts) or None)
            del played
            # A closed cluster is cyclic garbage: cheapest to free while it is cached.
            gc.collect(1)
        return found

    def shrink(self, played: Played) -> Played:
        """Leave out of a failing run what it does not need to fail in the same way.

        First steps, then nodes; then all messages but a few take equally long.
        """
        if played.holds:
            reason = f"seed {played.case.seed} holds every claim: nothing is to shrink"
            raise LabError(reason)
        shrinking = _Shrinking(self, played)
        shrinking.steps()
        shrinking.nodes()
        shrinking.roles()
        shrinking.messages()
        return self.play(shrinking.played.case, watched=True)

    def check(self, seeds: int | Iterable[int] = 100) -> None:
        """Raise `Broken` with the shortest way to fail, if a seed does.

        For tests: the sentence names the seed, its steps, and how to have it again.
        """
        __tracebackhide__ = True  # pytest shows the test instead
        found = self.seeds(seeds, stops=True)
        if found.failed:
            raise Broken(self, found, self.shrink(self.play(found.failed[0])))
        if found.is_cut_short:
            raise KeyboardInterrupt(repr(found))
        if len(found.unknown) == len(found.tried):
            reason = f"{found!r}: do clients call what the claims are about?"
            raise AssertionError(reason)

    def check_often(self, odds: float, seeds: int = 30) -> Rate:
        """Raise an `AssertionError` unless all claims hold in such a share of all runs.

        For protocols that leave something to chance. It stops when it is decided, and
        is 95 % sure; returns how many held.
        """
        __tracebackhide__ = True
        rate = try_often(lambda seed: self.play(seed).holds, range(seeds), odds)
        if not rate.is_enough:
            reason = f"every claim held in {rate}, where {odds:.0%} are wanted"
            raise AssertionError(reason)
        return rate


def _is_positive(number: Any) -> bool:
    return hasattr(number, "__float__") and 0 < number < inf


def _require(given: Any, is_right: Callable[[Any], bool], wanted: str) -> None:
    if given is not None and not is_right(given):
        reason = f"{wanted}, not {brief(given)}"
        raise LabError(reason)


def _require_step(step: Any, ends_s: float) -> None:
    """Check the form and the time of a step; its cluster checks the rest."""
    if not isinstance(step, Step) or not isinstance(step.args, (tuple, list)):
        reason = f'a plan has steps such as Step(1.0, "kill", (2,)), not {step!r}'
        raise LabError(reason)
    if step.at_s > ends_s:  # it happens only if a claim lets more time pass
        reason = f"the run is over at {ends_s:g} s, before {step!r}: raise lasts_s"
        warnings.warn(reason, stacklevel=3)


def _claims(protocol: type[Any], claims: Iterable[Claim] | Claim) -> tuple[Claim, ...]:
    """Return claims, checked: one about verbs that nobody has could never fail."""
    found = tuple(claims) if isinstance(claims, Iterable) else (claims,)
    for claim in found:
        _require(claim, callable, "a claim is a function of the cluster")
        if claim in MAKERS:
            reason = f"{claim.__name__} makes a claim: write {claim.__name__}(...)"
            raise LabError(reason)
        for verb in getattr(claim, "verbs", ()):
            require_verb(protocol, verb)
    return found


class Broken(AssertionError):
    """A trial does not hold: `played` is the shortest run that shows it."""

    def __init__(self, trial: Trial, found: Seeds, played: Played) -> None:
        again = f"trial.play(Case.read({played.case.text()!r}))"
        super().__init__(f"{played!r}\n\n{found!r}. To have this run again: {again}")
        self.trial, self.played = trial, played


class Seeds(NamedTuple):
    """What came of many seeds."""

    planned: int  # how many were to be tried
    # Whether all held, for each that was; None if nothing is known
    tried: dict[int, bool | None]

    @property
    def is_cut_short(self) -> bool:
        """Whether there are seeds that were not tried."""
        return len(self.tried) < self.planned

    @property
    def failed(self) -> list[int]:
        """The seeds with a claim that does not hold."""
        return sorted(seed for seed, holds in self.tried.items() if holds is False)

    @property
    def unknown(self) -> list[int]:
        """The seeds with a claim for which there was nothing to examine."""
        return sorted(seed for seed, holds in self.tried.items() if holds is None)

    def __repr__(self) -> str:
        tried = f"{len(self.tried):,} seeds"
        if self.is_cut_short:
            tried += f", of {self.planned:,} planned,"
        if self.failed:
            return f"{len(self.failed):,} of {tried} fail"
        if self.unknown:
            return f"none of {tried} fails, and {len(self.unknown):,} show nothing"
        return f"all of {tried} hold every claim"


def _no_crash(cluster: Cluster) -> Verdict:
    claim = "no node crashes"
    for one in cluster.trace:
        if isinstance(one.event, Crashed):
            told = one.event.sentence(one.node)
            seen = {"where": one.event.where, "at_s": one.at_s}
            return Verdict(claim, 0, 1, told, seen)
    return Verdict(claim, 1, 1)


def _judge(claim: Claim, cluster: Cluster) -> Verdict:
    """Return what a claim says of a cluster; what it raises means that it fails."""
    name = getattr(claim, "__name__", "claim").replace("_", " ")
    try:
        found = claim(cluster)
    except (AssertionError, P2PError) as error:
        return Verdict(name, 0, 1, str(error))
    if isinstance(found, Verdict):
        return found
    # A `harness.Verdict`, of which labs have several, says it in another way.
    holds = getattr(found, "passed", found)
    return Verdict(name, int(holds is None or bool(holds)), 1)


class _Watchman:
    """Looks at claims all the time; one that was broken once stays so."""

    def __init__(self, claims: Sequence[Claim], cluster: Cluster) -> None:
        self.cluster, self.latest = cluster, dict.fromkeys(claims, Verdict("", 0, 0))
        carrier: Any = cluster.run.carrier
        if claims:
            carrier.look(self._look)

    def verdicts(self) -> Iterable[Verdict]:
        """Look once more, and return what came of each claim."""
        self._look()
        return self.latest.values()

    def _look(self) -> None:
        for claim, before in self.latest.items():
            if before or not before.total:
                found = _judge(claim, self.cluster)
                at_s = self.cluster.now()
                said = (
                    "" if found else f"At {at_s:.3f} s: {found.detail or 'it fails.'}"
                )
                seen = {**found.evidence, "at_s": at_s}
                self.latest[claim] = replace(found, detail=said, evidence=seen)


def _since(began_s: float, some: Iterable[T]) -> tuple[T, ...]:
    """Return calls or flights with times that count from a moment."""
    return tuple(map(partial(_moved, began_s), some) if began_s else some)


def _moved(began_s: float, one: T) -> T:
    times = ("began_s", "ended_s", "sent_s", "heard_s")
    found = {name: getattr(one, name, None) for name in times}
    moved = {name: at_s - began_s for name, at_s in found.items() if at_s is not None}
    return msgspec.structs.replace(one, **moved)  # type: ignore[type-var]


def _numbered(case: Case, cluster: Cluster) -> Case:
    """Return a case whose steps give nodes by their places, not by their names."""
    named = {node for one in case.steps for node in one.nodes}
    places = {node: cluster.run.seat_at(node).index for node in named}
    steps = tuple(one.among(places) for one in case.steps)
    return msgspec.structs.replace(case, steps=steps)


def _in_order(steps: Iterable[Step]) -> tuple[Step, ...]:
    return tuple(sorted(steps, key=attrgetter("at_s")))


class _Waiting:
    """A client that waits for each answer before it asks again.

    `steps`: what it asked, so that a run can be had again without it.
    """

    def __init__(
        self,
        trial: Trial,
        cluster: Cluster,
        node: int,
        script: Generator[Any, Call, None],
        rng: Rng,
    ) -> None:
        self.trial, self.run, self.node = trial, cluster.run, node
        self.script, self.rng, self.steps = script, rng, list[Step]()
        self._began_s, self._turns = cluster.now(), count()
        self._turn = next(self._turns)
        self._soon(partial(next, script))

    def _soon(self, ask: Callable[[], Any]) -> None:
        """Ask when a while has passed."""
        wait_s = self.rng.expovariate(self.trial.rate_hz / self.trial.nodes)
        at_s = round(self.run.carrier.now() - self._began_s + wait_s, 6)
        if at_s < self.trial.lasts_s:
            call = partial(self._ask, at_s, ask)
            self.run.carrier.call_at(self._began_s + at_s, call)

    def _ask(self, at_s: float, ask: Callable[[], Any]) -> None:
        try:
            wanted = ask()
        except StopIteration:
            return
        verb, *args = (wanted,) if isinstance(wanted, str) else wanted
        require_verb(self.trial.protocol, verb)
        self.steps.append(Step(at_s, "call", (self.node, verb, *args)))
        call = Call(self.node, verb, tuple(args), self.run.carrier.now())
        self._turn = turn = next(self._turns)
        try:
            answer = self.run.call(self.node, verb, tuple(args), {})
        except P2PError as error:
            refused = msgspec.structs.replace(call, outcome="failed", result=str(error))
            self._soon(partial(self.script.send, refused))
            return
        answer.add_done_callback(partial(self._on_end, turn, call))
        late_s = self.run.carrier.now() + self.trial.patience_s
        self.run.carrier.call_at(late_s, partial(self._on_late, turn, call))

    def _on_end(self, turn: int, call: Call, answer: Future[Any]) -> None:
        if turn == self._turn:
            self._turn = next(self._turns)
            now_s = self.run.carrier.now()
            self._soon(partial(self.script.send, call.ended(now_s, answer)))

    def _on_late(self, turn: int, call: Call) -> None:
        if turn == self._turn:
            self._turn = next(self._turns)
            self._soon(partial(self.script.send, call))


class _Shrinking:
    """A failing run that becomes smaller; `played` is the smallest so far."""

    def __init__(self, trial: Trial, played: Played) -> None:
        self.trial, self.played = trial, played
        self.wrong = self._kinds(played)

    def fails(self, lucks: Iterable[int], **changes: Any) -> bool:
        """Whether the case still fails with these changes; if so, it is kept."""
        for luck in dict.fromkeys(lucks):
            case = msgspec.structs.replace(self.played.case, luck=luck, **changes)
            again = self.trial.play(case)
            if self.wrong & self._kinds(again):
                self.played = again
                return True
        return False

    def _kinds(self, played: Played) -> set[tuple[str, Any]]:
        """Return what failed; a crash elsewhere is another."""
        return {(one.claim, one.evidence.get("where")) for one in played.wrong}

    def lucks(self) -> list[int]:
        """Return the networks that are worth trying, many where runs are short.

        What follows from a step takes another time without it, so the rest may be
        enough in another network.
        """
        sent = self.played.counters.sent.values()
        messages = 1 + sum(one.messages for one in sent)
        affordable = WORK // (messages * (1 + len(self.played.case.steps)))
        return [self.played.case.luck, *range(sorted([*LUCKS, affordable])[1])]

    def steps(self) -> None:
        """Leave out steps, first in few networks, then what is left in many."""
        self._fewer_steps(self.lucks()[: LUCKS[0] + 1])
        self._fewer_steps(self.lucks())

    def _fewer_steps(self, lucks: list[int]) -> None:
        steps = self.played.case.steps
        _fewest(steps, lambda some: self.fails(lucks, steps=some))

    def nodes(self) -> None:
        """Leave out nodes that no step names."""
        case = self.played.case
        used = sorted({node for one in case.steps for node in one.nodes})
        places = {node: place for place, node in enumerate(used)}
        steps = tuple(one.among(places) for one in case.steps)
        lucks = self.lucks()
        for nodes in range(len(used), case.nodes):
            if self.fails(lucks, steps=steps, nodes=nodes):
                return

    def roles(self) -> None:
        """Leave out steps that are not needed once nodes have swapped their roles.

        Each node has chance of its own, so a tie that one loses another may win.
        """
        for order in islice(permutations(range(self.played.case.nodes)), 1, SWAPS + 1):
            case, places = self.played.case, dict(enumerate(order))
            steps = tuple(one.among(places) for one in case.steps)
            _fewest(steps, lambda some: self.fails([self.played.case.luck], steps=some))

    def messages(self) -> None:
        """Let messages take equally long, but for those that must not."""
        first, found = self.played, list[Played]()
        for luck in self.lucks():
            self.played = first
            if len(found) < WAYS and self.fails([luck]):
                self._even()
                found.append(self.played)
        self.played = min(found, key=_size)

    def _even(self) -> None:
        case, fates = self.played.case, self.played.book.fates()
        took_s = [fate.deliveries[0] for fate in fates.values() if fate.deliveries]
        if not took_s:
            return
        usual_s = round(median(took_s), 3)
        odd = tuple(
            (*key, fate.deliveries, fate.corrupt) for key, fate in fates.items()
        )
        if self.fails([case.luck], usual_s=usual_s, odd=odd):
            _fewest(odd, lambda some: self.fails([case.luck], odd=some))
            self._fewer_steps([case.luck])


def _size(played: Played) -> int:
    return len(played.case.steps) + len(played.case.odd)


def _fewest(things: tuple[T, ...], enough: Callable[[tuple[T, ...]], bool]) -> None:
    """Leave out halves, then quarters, then single things, if the rest is enough."""
    size = max(1, len(things) // 2)
    while things:
        before = len(things)
        for low in range((before - 1) // size * size, -1, -size):
            rest = things[:low] + things[low + size :]
            if enough(rest):
                things = rest
        if size == 1 and len(things) == before:
            return
        size = max(1, size // 2)


def zipf(keys: int, exponent: float = 1.0) -> Callable[[Rng], int]:
    """Return what draws keys from 0 on, of which a few are asked for most often.

    Examples
    --------
    >>> draw, rng = zipf(100), seeded(7)
    >>> drawn = [draw(rng) for _ in range(1000)]
    >>> drawn.count(0) > 5 * drawn.count(9)
    True
    """
    weights = list(accumulate(rank**-exponent for rank in range(1, keys + 1)))
    return lambda rng: bisect(weights, rng.random() * weights[-1])
