"""Shrinking: reduce a failing run to the steps and delays that make it fail.

References
----------
A. Zeller and R. Hildebrandt, "Simplifying and isolating failure-inducing input", TSE
2002.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import islice, permutations
from statistics import median
from typing import TYPE_CHECKING, Any, TypeVar

import msgspec

from p2pkit.harness.results import Case, Played

if TYPE_CHECKING:
    from p2pkit.harness.trial import Trial

LUCKS = 6, 60
"""Minimum and maximum number of network seeds to try after removing a step."""

WORK = 30_000
"""Messages to spend on more than the minimum of network seeds: about a second."""

WAYS = 8
"""Failing network seeds whose message delays are minimized."""

SWAPS = 5
"""Permutations of the nodes to try: all the others that three nodes have."""

T = TypeVar("T")


class Shrinking:
    """Minimizes a failing run; `played` is the smallest so far."""

    def __init__(self, trial: Trial, played: Played) -> None:
        self.trial, self.played = trial, played
        self.wrong = self._kinds(played)

    def minimize(self) -> Case:
        """Run every pass, and return the smallest case."""
        self.steps()
        self.nodes()
        if (
            not self.played.is_storm
        ):  # each such run is slow, and has countless messages
            self.roles()
            self.messages()
        return self.played.case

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
        """Identify the failures; a crash at another line is another failure."""
        return {(one.claim, one.evidence.get("where")) for one in played.wrong}

    def lucks(self) -> list[int]:
        """Return the network seeds to try: more of them if runs are short.

        Removing a step changes the timing of later messages, so the remaining steps
        may fail only with other delays.
        """
        sent = self.played.counters.sent.values()
        messages = 1 + sum(one.messages for one in sent)
        affordable = WORK // (messages * (1 + len(self.played.case.steps)))
        return [self.played.case.luck, *range(sorted([*LUCKS, affordable])[1])]

    def steps(self) -> None:
        """Remove steps, first with few network seeds and then with many."""
        self._fewer_steps(self.lucks()[: LUCKS[0] + 1])
        self._fewer_steps(self.lucks())

    def _fewer_steps(self, lucks: list[int]) -> None:
        steps = self.played.case.steps
        _fewest(steps, lambda some: self.fails(lucks, steps=some))

    def nodes(self) -> None:
        """Remove nodes that no step names."""
        case = self.played.case
        used = sorted({node for one in case.steps for node in one.nodes})
        places = {node: place for place, node in enumerate(used)}
        steps = tuple(one.among(places) for one in case.steps)
        lucks = self.lucks()
        for nodes in range(max(1, len(used)), case.nodes):
            if self.fails(lucks, steps=steps, nodes=nodes):
                return

    def roles(self) -> None:
        """Remove steps that are not needed once nodes have swapped their roles.

        Each node has its own generator, so one may win a tie that another loses.
        """
        for order in islice(permutations(range(self.played.case.nodes)), 1, SWAPS + 1):
            case, places = self.played.case, dict(enumerate(order))
            steps = tuple(one.among(places) for one in case.steps)
            _fewest(steps, lambda some: self.fails([self.played.case.luck], steps=some))

    def messages(self) -> None:
        """Give all messages one delay, except those that the failure needs."""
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
    """Remove halves, then quarters, then single items, while the rest suffices."""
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
