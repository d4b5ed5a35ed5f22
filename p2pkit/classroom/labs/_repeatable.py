"""Findings on whether a run is repeatable, including what its messages contain.

`same_again` moves the nodes to other addresses, which exposes the order of a set. It
cannot compare contents, since a correct message may hold an address or a hash of one.
So contents are compared with a run at the same addresses.
"""

from p2pkit.harness import Finding, Run, Scenario, ask, play_whole, same_again
from p2pkit.harness.scenarios.runner import StopCondition, first_difference

CONTENTS_HINT = (
    "randomness comes only from `self.ctx.rng` and time from `self.ctx.now()`, and "
    "all state is in `self`, so that none is left over from an earlier run"
)


def same_contents(
    protocol: type[object], first: Run, until: StopCondition | None = None
) -> Finding:
    """Play a run's scenario once more, and compare the two runs byte by byte.

    `until` is the condition that ended `first`. Two silent runs are equal.
    """
    second = play_whole(protocol, first.scenario, until)
    difference = _first_other_message(first, second)
    return ask(
        "the same seed gives the same run",
        difference is None,
        "two runs with the same messages",
        f"they differ first in: {difference}" if difference else "2 runs were equal",
        CONTENTS_HINT,
    )


def same_run(
    protocol: type[object], scenario: Scenario, first: Run | None = None
) -> Finding:
    """Check both `same_contents` and `same_again`, as one finding."""
    first = first or play_whole(protocol, scenario)
    repeated = same_contents(protocol, first)
    return same_again(protocol, scenario, first) if repeated.holds else repeated


def _first_other_message(first: Run, second: Run) -> str | None:
    """Describe the first entry that differs in any way; None if there is none."""
    for entry, again in zip(
        first.journal.entries, second.journal.entries, strict=False
    ):
        if entry[:4] != again[:4] or entry.data != again.data:
            return f"{entry._line(first._ids)} and {again._line(first._ids)}"
    return first_difference(first.journal, second.journal)
