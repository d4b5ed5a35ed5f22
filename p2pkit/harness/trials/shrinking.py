"""Shrinking: reduce a failing run to the steps and delays that make it fail.

References
----------
A. Zeller and R. Hildebrandt, "Simplifying and isolating failure-inducing input", TSE
2002.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import islice, permutations, takewhile
from math import inf
from statistics import median
from time import monotonic, process_time
from typing import Any, NamedTuple

from msgspec.structs import replace

from p2pkit.cluster.injection.kinds import FAULTS
from p2pkit.cluster.injection.schedule import Step
from p2pkit.harness.faults.aims import Aim
from p2pkit.harness.faults.mix import FaultMix
from p2pkit.harness.faults.nemesis import Nemesis
from p2pkit.harness.trials.definition import Definition
from p2pkit.harness.trials.recovery import end_s, names_nodes
from p2pkit.harness.trials.results import Case, Played

NETWORK_SEED_LIMITS = 6, 60
"""Minimum and maximum number of network seeds to try after removing a step."""

MESSAGE_BUDGET = 30_000
"""Message budget for network seeds beyond the minimum: about a second of work."""

MAX_CANDIDATES = 8
"""Maximum number of failing runs that are minimized further."""

MAX_PERMUTATIONS = 5
"""Number of node permutations to try; this covers all of them for three nodes."""

NEMESIS_BUDGET = 250_000
"""Message budget for each phase of shrinking a `Nemesis` run: a few seconds."""

TRIES = 60
"""Number of runs in which to reproduce the failure with a simpler fault mix."""

MAX_CUSTOM_DELAYS = 8
"""Maximum number of messages with an individual delay that a result lists."""


class Reruns(NamedTuple):
    """The ways in which a trial makes other runs; they are its methods."""

    play: Callable[[Case], Played]
    replay: Callable[[Case], Played]  # without more time to settle
    mix: Callable[[int], FaultMix]
    improvise: Callable[..., Played]


class Shrinker:
    """Minimizes a failing run; `played` is the smallest so far.

    `limit` names the limit that has kept it from trying to remove more, if one has.
    """

    def __init__(
        self, trial: Definition, reruns: Reruns, played: Played, within_s: float = inf
    ) -> None:
        self.trial = trial
        self.played = played
        self.limit = ""
        self._original = played
        self._within_s = within_s
        self._reruns = reruns
        self.failure_keys = self._failure_keys(played)
        is_virtual = trial.settings.get("carrier", "virtual") == "virtual"
        self._clock = process_time if is_virtual else monotonic  # real runs mostly wait
        self._budget = inf
        self._is_out_of_time = False
        self._until_s = self._clock() + within_s
        self._play: Callable[[Case], Played] = reruns.play

    def _may_go_on(self, _: object = None) -> bool:
        if self._clock() >= self._until_s:
            self._is_out_of_time = True
        return self._budget > 0 and not self._is_out_of_time

    def minimize(self) -> Case:
        """Run every shrinking pass, and return the smallest failing case."""
        if self._within_s <= 0:
            return self.played.case
        self._cut_after_violation()
        self._run_passes()
        self._cut_after_violation()  # it may have moved, or be that of another run
        if self._is_out_of_time:
            self.limit = f"its time limit of {self._within_s:g} s"
        return self.played.case

    def _cut_after_violation(self) -> None:
        """Remove the steps after the violation; this one run ignores the limits."""
        played = self.played
        if played.broke_s is None:
            return
        steps = played.case.steps
        before = tuple(x for x in steps if played.began_s + x.at_s <= played.broke_s)
        if len(before) < len(steps):
            case = replace(played.case, steps=before)
            again = self._failing_run(self._reruns.play, case)
            self.played = played if again is None else again

    def _run_passes(self) -> None:
        is_aimed = isinstance(self.trial.chaos, Nemesis) and self.played.case.ends_s
        if is_aimed and not self.played.is_storm:
            first = self.played
            self._play = self._reruns.replay
            self._minimize_aimed()
            if self._failing_run(self._reruns.play, self.played.case):
                return
            # The shrunk case merely settles slowly: restart, letting each run settle.
            self.played = first
            self._play = self._reruns.play
            self._minimize_aimed()
            return
        # Remove steps, first with few network seeds and then with many.
        self._fewer_steps(self.network_seeds()[: NETWORK_SEED_LIMITS[0] + 1])
        self._fewer_steps(self.network_seeds())
        self.shrink_nodes()
        if not self.played.is_storm:  # such runs are slow and have very many messages
            self.permute_nodes()
            self.shrink_delays()

    def _minimize_aimed(self) -> None:
        """Shrink a run in which each fault depends on the exact timing before it."""
        first = self.played
        mix = self._reruns.mix(first.case.seed)
        self._budget = NEMESIS_BUDGET
        candidates = [first, *self._simpler_mixes(mix)]
        # Prefer runs with uniform latency: they need no list of individual delays.
        candidates.sort(key=lambda played: (played.case.usual_s is None, _size(played)))
        self._budget = 2 * NEMESIS_BUDGET
        shrunk = []
        finished = []
        for self.played in candidates[:MAX_CANDIDATES]:
            if self._may_go_on():
                self._cut_after_violation()
            self._shrink_in_short_runs(mix.settles_s)
            self._fewer_steps([self.played.case.luck])  # for a failure that occurs late
            shrunk.append(self.played)
            if self._may_go_on():
                finished.append(self.played)
        if finished:
            self.played = min(
                shrunk, key=lambda played: (played.case.usual_s is None, _size(played))
            )
        else:  # more time must never give a longer run than it began with
            self.played = min([*shrunk, first], key=_size)
        self.limit = "" if finished else "its limit of simulated messages"
        self._budget = NEMESIS_BUDGET / 2
        if self.played.case.usual_s is None:
            before = self.played
            self._equalize_delays()
            if len(self.played.case.odd) > MAX_CUSTOM_DELAYS:
                self.played = before

    def _shrink_in_short_runs(self, settles_s: float) -> None:
        """Remove steps. Most candidates pass, so each gets a short run first."""
        luck = [self.played.case.luck]

        def enough(steps: tuple[Step, ...]) -> bool:
            last_s = max(map(end_s, steps), default=0.0)
            before = self.played
            broke_s = inf if before.broke_s is None else before.broke_s - before.began_s
            short_s = min(broke_s, last_s) + settles_s / 4
            if not self.fails(luck, steps=steps, ends_s=short_s):
                return False
            self.played = before  # a property may fail only because the run was short
            return self.fails(luck, steps=steps, ends_s=round(last_s + settles_s, 3))

        _shrink(self.played.case.steps, enough)

    def _simpler_mixes(self, mix: FaultMix) -> Iterator[Played]:
        """Yield runs that still fail as the fault mix is simplified step by step."""
        slow = [x.amount for x in mix.aims if FAULTS[x.do].sets_latency and x.amount]
        fates = self._original.book.fates().values()
        delays_s = [x for fate in fates for x in fate.deliveries]
        usual_s: float | None = round(slow[0] if slow else median(delays_s or [0]), 3)
        others = tuple(x for x in mix.aims if not FAULTS[x.do].sets_latency)
        even = mix._replace(aims=others)
        if (played := self._reproduce(even, usual_s, 3 * TRIES)) is not None:
            mix = even
            yield played
        else:
            usual_s = None
        changes: list[Callable[[FaultMix], FaultMix]] = [_shorten_mix, _shorten_mix]
        changes += [partial(_without_aim, aim) for aim in reversed(mix.aims)]
        changes += [lambda x: x._replace(burst=None)] if mix.burst else []
        changes += [_shorten_mix, lambda x: x._replace(rate_hz=x.rate_hz / 2)] * 3
        for change in changes:
            if (played := self._reproduce(change(mix), usual_s, TRIES)) is not None:
                mix = change(mix)
                yield played

    def _reproduce(
        self, mix: FaultMix, usual_s: float | None, tries: int
    ) -> Played | None:
        """Search for a run with this fault mix that shows the original failure."""
        hurried = mix._replace(settles_s=mix.settles_s / 4)  # most runs pass
        improvise = partial(self._reruns.improvise, self.played.case.seed, hurried)
        for luck in takewhile(self._may_go_on, range(tries)):
            if (played := self._failing_run(improvise, luck, usual_s)) is not None:
                case = replace(played.case, ends_s=mix.lasts_s + mix.settles_s)
                if (played := self._failing_run(self._play, case)) is not None:
                    return played
        return None

    def _failing_run(self, play: Callable[..., Played], *args: Any) -> Played | None:
        """Charge a run to the budget, and return it if it fails in the same way."""
        try:
            played = play(*args)
        except Exception:  # noqa: BLE001  # a property may need a removed node or call
            return None
        self._budget -= (100 + played.book.count()) * (4 if self.trial.always else 1)
        return played if self.failure_keys & self._failure_keys(played) else None

    def fails(self, lucks: Iterable[int], **changes: Any) -> bool:
        """Return whether the case still fails with these changes; if so, keep it."""
        for luck in takewhile(self._may_go_on, dict.fromkeys(lucks)):
            case = replace(self.played.case, luck=luck, **changes)
            if (again := self._failing_run(self._play, case)) is not None:
                self.played = again
                return True
        return False

    def _failure_keys(self, played: Played) -> set[tuple[int, str, Any]]:
        """Identify each failure by its property, and by the line that raised."""
        wrong = (
            (n, verdict)
            for n, verdict in enumerate(played.verdicts)
            if verdict.outcome == "fails"
        )
        return {
            (n, verdict.claim, verdict.evidence.get("where")) for n, verdict in wrong
        }

    def network_seeds(self) -> list[int]:
        """Return the network seeds to try: more of them if runs are short.

        Removing a step changes the timing of later messages, so the remaining steps
        may fail only with other delays.
        """
        messages = 1 + sum(
            tally.messages for tally in self.played.counters.sent.values()
        )
        if self.trial.warm_up_s:  # the counters omit it, but each run repeats it
            messages = 1 + self.played.book.count()
        affordable = MESSAGE_BUDGET // (messages * (1 + len(self.played.case.steps)))
        return [
            self.played.case.luck,
            *range(sorted([*NETWORK_SEED_LIMITS, affordable])[1]),
        ]

    def _fewer_steps(self, lucks: list[int]) -> None:
        _shrink(self.played.case.steps, lambda some: self.fails(lucks, steps=some))

    def shrink_nodes(self) -> None:
        """Remove nodes that no step refers to."""
        if names_nodes(self.trial.recovers):  # others would take their numbers
            return
        case = self.played.case
        used = sorted({node for step in case.steps for node in step.nodes})
        places = {node: place for place, node in enumerate(used)}
        steps = tuple(step.among(places) for step in case.steps)
        lucks = self.network_seeds()
        for nodes in range(max(1, len(used)), case.nodes):
            if self.fails(lucks, steps=steps, nodes=nodes):
                return

    def permute_nodes(self) -> None:
        """Remove steps that are not needed once nodes have swapped their roles.

        Each node has its own generator, so one may win a tie that another loses.
        """
        orders = permutations(range(self.played.case.nodes))
        for order in islice(orders, 1, MAX_PERMUTATIONS + 1):
            case = self.played.case
            places = dict(enumerate(order))
            steps = tuple(step.among(places) for step in case.steps)
            _shrink(steps, lambda some: self.fails([self.played.case.luck], steps=some))

    def shrink_delays(self) -> None:
        """Give all messages one delay, except those that the failure needs."""
        first = self.played
        candidates = list[Played]()
        for luck in self.network_seeds():
            self.played = first
            if len(candidates) < MAX_CANDIDATES and self.fails([luck]):
                self._equalize_delays()
                candidates.append(self.played)
        self.played = min(candidates, key=_size, default=first)

    def _equalize_delays(self) -> None:
        case = self.played.case
        fates = self.played.book.fates()
        took_s = [fate.deliveries[0] for fate in fates.values() if fate.deliveries]
        if not took_s:
            return
        usual_s = round(median(took_s), 3)
        odd = tuple(
            (*key, fate.deliveries, fate.corrupt) for key, fate in fates.items()
        )
        if self.fails([case.luck], usual_s=usual_s, odd=odd):
            _shrink(odd, lambda some: self.fails([case.luck], odd=some))
            self._fewer_steps([case.luck])


def _shorten_mix(mix: FaultMix) -> FaultMix:
    lasts_s = round(0.6 * mix.lasts_s, 3)
    aims = (replace(aim, until_s=lasts_s) for aim in mix.aims)
    return mix._replace(lasts_s=lasts_s, aims=tuple(aims))


def _without_aim(aim: Aim, mix: FaultMix) -> FaultMix:
    others = (x for x in mix.aims if x != replace(aim, until_s=x.until_s))
    return mix._replace(aims=tuple(others))


def _size(played: Played) -> int:
    return len(played.case.steps) + len(played.case.odd)


def _shrink[T](things: tuple[T, ...], enough: Callable[[tuple[T, ...]], bool]) -> None:
    """Remove halves, quarters, ... of `things` while `enough` accepts the rest."""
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
