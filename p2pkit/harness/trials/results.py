"""Results of trials: the inputs of one run, its outcome, and the outcome of many."""

from ast import literal_eval
from collections.abc import Iterable, Iterator, Mapping
from itertools import compress
from math import inf
from statistics import fmean, median
from typing import Annotated, Any, NamedTuple, Self

import msgspec

from p2pkit.cluster.injection.kinds import FAULTS
from p2pkit.cluster.injection.schedule import Step
from p2pkit.core import Address, Counters, LabError, Tally, format_address
from p2pkit.harness.checkers.coverage import Exposure
from p2pkit.harness.checkers.failed_assertions import Failure
from p2pkit.harness.checkers.judging import NO_STORM_CLAIM, NOT_STUCK_CLAIM
from p2pkit.harness.faults.message_delays import DeliveryLog, DeliveryOverride
from p2pkit.harness.trials.state_changes import Firing, State
from p2pkit.observe import Snapshot, Trace, paths
from p2pkit.observe.calls import Call, Operations, shown
from p2pkit.observe.frames import MessageTransit
from p2pkit.observe.verdict import Outcome, Verdict

MAX_CALLS = 60
"""Maximum number of calls that the report of a run lists in full."""

AGREEMENT_TOLERANCE = 0.1
"""Relative difference up to which virtual time and real sockets count as agreeing."""

_PARSE_ERRORS = SyntaxError, TypeError, ValueError, RecursionError, MemoryError
_Seconds = Annotated[float, msgspec.Meta(ge=0)]
_STEP_TYPE = tuple[_Seconds, str, tuple[Any, ...], _Seconds]
_CASE_TYPES: dict[str, Any] = {
    "seed": int,
    "nodes": Annotated[int, msgspec.Meta(ge=1)],
    "luck": int,
    "usual_s": _Seconds | None,
    "odd": tuple[DeliveryOverride, ...],
    "ends_s": _Seconds | None,
}


class Case(msgspec.Struct, frozen=True):
    """All inputs of a run, from which it can be replayed.

    Parameters
    ----------
    seed, nodes : int
        The random seed and the number of nodes.
    steps : tuple of Step
        The calls and injected faults.
    luck : int
        A second seed, for the delay and loss of each message.
    usual_s : float, optional
        The delay of every message that is not in `odd`; random if not given.
    odd : tuple of DeliveryOverride
        Messages that have another delay, or are lost.
    ends_s : float, optional
        The length of the run, if it is not twice the `lasts_s` of its trial.
    """

    seed: int
    nodes: int
    steps: tuple[Step, ...]
    luck: int = 0
    usual_s: float | None = None
    odd: tuple[DeliveryOverride, ...] = ()
    ends_s: float | None = None

    def text(self) -> str:
        """Return these run inputs as a Python literal that `read` can parse."""
        steps = [
            (s.at_s, s.do, s.args, *([s.lasts_s] if s.lasts_s < inf else []))
            for s in self.steps
        ]
        parts = self.seed, self.nodes, steps, self.luck, self.usual_s, self.odd
        return shown(parts if self.ends_s is None else (*parts, self.ends_s))

    @classmethod
    def read(cls, text: str) -> Self:
        """Parse the output of `text`; raise `LabError` if it is malformed."""
        try:
            seed, nodes, steps, *rest = literal_eval(text)
            case = cls(seed, nodes, tuple(Step(*step) for step in steps), *rest)
            for name, kind in _CASE_TYPES.items():
                msgspec.convert(getattr(case, name), kind)
            for step in case.steps:
                msgspec.convert(
                    (step.at_s, step.do, step.args, step.lasts_s), _STEP_TYPE
                )
                _require_action(step)
        except _PARSE_ERRORS as error:
            reason = (
                f"cannot parse the case {text!s:.80} ({error}): the arguments of its "
                "calls must be Python literals; otherwise replay with trial.play(seed)"
            )
            raise LabError(reason) from None
        return case


def _require_action(step: Step) -> None:
    """Raise `ValueError` unless a step is a call or a known fault, with its nodes."""
    if step.do == "call":
        msgspec.convert(step.args[:2], tuple[int, str])
    elif step.do not in FAULTS:
        reason = f"{step.do!r:.40} is neither a call nor a fault"
        raise ValueError(reason)
    else:
        msgspec.convert(step.nodes, tuple[int, ...])


class Played(NamedTuple):
    """The result of one run; it is true only if every property holds.

    Parameters
    ----------
    case : Case
        The inputs of the run.
    history : tuple of Call
        The operations, on the same clock as the steps.
    trace : Trace
        The events that nodes emitted.
    verdicts : tuple of Verdict
        One for each property, after one that says whether a node crashed.
    book : DeliveryLog
        The delay or loss of each message.
    names : dict of Address to str
        The name of the node at each address.
    counters : Counters
        The traffic of all nodes, apart from that of the warm-up.
    flights : tuple of MessageTransit
        The messages, if the run was watched.
    overlay : Snapshot, optional
        The overlay at the end, if the run was watched.
    began_s : float
        The cluster's clock at time 0 of the steps, after joining and warming up.
    reached : frozenset
        What happened at least once: pairs such as ``("events", "Elected")``.
    states : tuple of State
        Each state that a node went through, if the run was watched in virtual time.
    crash : Failure, optional
        The statement at which a node crashed, with its values, in such a run.
    exposure : Exposure
        The nodes that were killed, the longest outage, and the caveats of a pass.
    timers : tuple of Firing
        Each timer that fired, if the run was watched in virtual time.
    is_partly_shrunk : bool
        Whether `Trial.shrink` returned this run because it had reached a limit.
    """

    case: Case
    history: tuple[Call, ...]
    trace: Trace
    verdicts: tuple[Verdict, ...]
    book: DeliveryLog
    names: dict[Address, str]
    counters: Counters
    flights: tuple[MessageTransit, ...] = ()
    overlay: Snapshot | None = None
    began_s: float = 0.0
    reached: frozenset[tuple[str, str]] = frozenset()
    states: tuple[State, ...] = ()
    crash: Failure | None = None
    exposure: Exposure = Exposure()
    timers: tuple[Firing, ...] = ()
    is_partly_shrunk: bool = False

    @property
    def wrong(self) -> list[Verdict]:
        """The verdicts of the properties that fail."""
        return [verdict for verdict in self.verdicts if verdict.total and not verdict]

    @property
    def undecided(self) -> list[Verdict]:
        """The verdicts that are inconclusive."""
        return [verdict for verdict in self.verdicts if not verdict.total]

    @property
    def holds(self) -> bool:
        """Whether every property holds; false for an inconclusive run."""
        return all(self.verdicts)

    def __bool__(self) -> bool:
        return self.holds

    @property
    def outcome(self) -> Outcome:
        """``fails`` if any property fails, else ``inconclusive`` or ``holds``."""
        return "holds" if self.holds else "fails" if self.wrong else "inconclusive"

    @property
    def is_storm(self) -> bool:
        """Whether the run was stopped because it exceeded an event or time limit."""
        return any(x.claim in (NO_STORM_CLAIM, NOT_STUCK_CLAIM) for x in self.verdicts)

    @property
    def operations(self) -> Operations:
        """The number of operations that were ok, failed and unknown."""
        return Operations.of(self.history)

    @property
    def failures(self) -> list[Failure]:
        """The statements that raised, in a node or in a property, with their values."""
        failures = (
            self.crash,
            *(verdict.evidence.get("failure") for verdict in self.wrong),
        )
        return [failure for failure in failures if failure]

    @property
    def broke_s(self) -> float | None:
        """When a property first failed, on the cluster's clock, if that is known."""
        times_s = [verdict.evidence.get("at_s", inf) for verdict in self.wrong]
        return min((time_s for time_s in times_s if time_s < inf), default=None)

    def told(self) -> str:
        """Return the steps, and the messages with an unusual delay, as text."""
        case = self.case
        calls = sum(step.do == "call" for step in case.steps)
        every = enumerate(case.steps, 1)
        steps = [f"{n}. {x}" for n, x in every if x.do != "call" or calls <= MAX_CALLS]
        if calls > MAX_CALLS:
            steps.append(f"The other {calls:,} steps are calls.")
        nodes = "1 node" if case.nodes == 1 else f"{case.nodes} nodes"
        lines = [f"Seed {case.seed}, {nodes}. Steps:", *steps]
        if case.usual_s is not None:
            end = ", except:" if case.odd else "."
            usual = f"Messages take {case.usual_s:g} s{end}"
            lines += ["", usual, *map(self._format_delays, case.odd)]
        return "\n".join(lines)

    def _format_delays(self, odd: DeliveryOverride) -> str:
        source, to, number, arrive_s, corrupt = odd
        ways = [
            self.names.get(address) or format_address(address)
            for address in (source, to)
        ]
        at_s, place = self.book.sent.get((source, to, number), (inf, 0))
        at_s -= self.began_s
        own = (
            flight for flight in self.flights if [flight.source, flight.target] == ways
        )
        kinds = [
            f" ({flight.kind}, sent at {at_s:.3f} s)"
            for flight in own
            if flight.sent_s == at_s
        ]
        kind = "".join(kinds[place : place + 1])
        fate = (
            " and ".join(f"takes {delay_s:.3f} s" for delay_s in arrive_s) or "is lost"
        )
        flipped = ", with a bit flipped" if corrupt else ""
        return f"{' to '.join(ways)}, message {number}{kind}: {fate}{flipped}"

    def __repr__(self) -> str:
        counts = f"operations: {self.operations}"
        lines = [verdict.line() for verdict in self.wrong or self.undecided]
        if not self.wrong:
            result = "every property holds" if self.holds else "inconclusive"
            lines += [
                verdict.line()
                for verdict in self.verdicts
                if verdict and "samples" in verdict.evidence
            ]
            return "\n".join([f"seed {self.case.seed}: {result} ({counts})", *lines])
        lines += map(str, self.failures)
        calls = sorted(self.history, key=lambda call: call.began_s)
        title = f"History ({counts}):"
        if len(calls) > MAX_CALLS:
            last_s = inf if self.broke_s is None else self.broke_s - self.began_s
            calls = [call for call in calls if call.began_s <= last_s][
                -MAX_CALLS // 2 :
            ]
            title = f"History ({counts}), the last {len(calls)} before the violation:"
        return "\n".join([*lines, "", self.told(), "", title, *map(str, calls)])


class Seeds(NamedTuple):
    """The result of many seeds.

    Parameters
    ----------
    planned : int
        How many seeds were requested.
    tried : dict
        For each seed that ran: True if it holds, False if it fails, None if it is
        inconclusive.
    operations : Operations
        The operations of all runs, counted by outcome.
    reason : str
        Why the first inconclusive seed is inconclusive.
    is_interrupted : bool
        Whether Ctrl-C ended the search.
    reached : dict
        For ``events``, ``messages``, ``faults`` and ``aims``: the number of seeds in
        which each occurred, which is 0 for one that the protocol or the plan only
        defines.
    limits : str
        What the seeds did not exercise, and how many needed more time.
    """

    planned: int
    tried: dict[int, bool | None]
    operations: Operations = Operations()
    reason: str = ""
    is_interrupted: bool = False
    reached: Mapping[str, Mapping[str, int]] = {}
    limits: str = ""

    @property
    def is_cut_short(self) -> bool:
        """Whether some of the requested seeds did not run."""
        return len(self.tried) < self.planned

    @property
    def failed(self) -> list[int]:
        """The seeds in which a property fails."""
        return sorted(seed for seed, holds in self.tried.items() if holds is False)

    @property
    def unknown(self) -> list[int]:
        """The seeds that are inconclusive."""
        return sorted(seed for seed, holds in self.tried.items() if holds is None)

    @property
    def outcome(self) -> Outcome:
        """``holds`` only if every requested seed ran and holds."""
        if self.failed:
            return "fails"
        return "inconclusive" if self.unknown or self.is_cut_short else "holds"

    def __bool__(self) -> bool:
        return self.outcome == "holds"

    def coverage(self) -> str:
        """Format the number of seeds that reached each event, message and fault."""
        lines = []
        for group, counts in self.reached.items():
            reached = ", ".join(f"{name} {n:,}" for name, n in counts.items() if n)
            never = ", ".join(name for name, n in counts.items() if not n)
            parts = reached, never and f"NEVER: {never}"
            lines.append(f"  {group}: {'; '.join(filter(None, parts))}")
        return "\n".join(["Seeds that reached", *lines]) if lines else ""

    def __repr__(self) -> str:
        failed = len(self.failed)
        unknown = len(self.unknown)
        tried = f"{len(self.tried):,} seeds"
        if self.is_cut_short:
            tried += f", of {self.planned:,} planned,"
        counts = f"(operations: {self.operations})"
        if failed:
            others = f", {unknown:,} inconclusive" if unknown else ""
            return f"{failed:,} of {tried} fail{others} {counts}"
        if unknown:
            return f"{unknown:,} of {tried} are inconclusive {counts}\n{self.reason}"
        if self.is_cut_short:
            return f"inconclusive: {tried} ran without a failure {counts}"
        return f"all {tried} hold every property {counts}\n{self.limits}".rstrip()


class Both(NamedTuple):
    """The same steps in virtual time and on real sockets, side by side."""

    virtual: Played
    real: Played

    def __bool__(self) -> bool:
        return all(played.holds for played in self)

    def rows(self) -> Iterator[tuple[str, float, float]]:
        """Yield each measurement with its value on both backends."""
        for verb in sorted({call.verb for call in self.virtual.history}):
            ours, theirs = (_latencies_ms(played.history, verb) for played in self)
            yield f"{verb}: answered", len(ours), len(theirs)
            yield f"{verb}: median ms", median(ours or [inf]), median(theirs or [inf])
            hops, theirs_hops = (_hops(played, verb) for played in self)
            if hops and theirs_hops:
                yield f"{verb}: mean hops", fmean(hops), fmean(theirs_hops)
        sent, theirs_sent = (played.counters.sent for played in self)
        for kind in sorted({*sent, *theirs_sent}):
            counts = (
                tallies.get(kind, Tally()).messages for tallies in (sent, theirs_sent)
            )
            yield f"{kind}: sent", next(counts), next(counts)

    def __repr__(self) -> str:
        lines = [f"{'':<24}{'virtual':>10}{'real':>10}"]
        for name, *both in self.rows():
            near = max(both) - min(both) <= AGREEMENT_TOLERANCE * max(both)
            values = "".join(f"{value:>10,.4g}" for value in both)
            lines.append(f"{name:<24}{values}{'' if near else '  differs'}")
        for name, played in zip(self._fields, self, strict=True):
            lines.append(f"{name}: {played.outcome} (operations: {played.operations})")
        return "\n".join(lines)


def _hops(played: Played, verb: str) -> list[int]:
    """Return the workload's hops as `plots.hops` draws them; without results, all."""
    rows = paths.operations(played.trace, verb)
    in_workload = [row["at_s"] >= played.began_s for row in rows]
    asking = [row["hops"] for row in compress(rows, in_workload) if row["asked"]]
    if not asking or any(row["asked"] and row["hops"] is None for row in rows):
        return []
    to_results = compress(paths.result_hops(played.trace, verb), in_workload)
    return [hops for hops in to_results if hops is not None] or asking


def _latencies_ms(calls: Iterable[Call], verb: str) -> list[float]:
    answered = (call for call in calls if (call.verb, call.outcome) == (verb, "ok"))
    return [1000 * (call.ended_s - call.began_s) for call in answered]
