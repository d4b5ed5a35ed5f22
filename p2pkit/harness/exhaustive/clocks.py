"""Whether a run with independent clocks is also possible with accurate ones."""

from collections.abc import Iterator, Sequence

from p2pkit.harness.exhaustive.system import Transition

TOLERANCE_S = 1e-9
"""Rounding error that is allowed in a sum of delays."""


def time_passes(steps: Sequence[Transition]) -> bool:
    """Return whether any node's clock advances in a run."""
    return any(
        before.now_s != after.now_s
        for step in steps
        for before, after in zip(step.before.nodes, step.after.nodes, strict=True)
    )


def are_timers_punctual(steps: Sequence[Transition]) -> bool:
    """Return whether the steps can be timed so that no timer is early or overdue.

    These are difference constraints, so the Bellman-Ford algorithm decides it.
    """
    gaps = list(_minimum_gaps(steps))
    times_s = [0.0] * (len(steps) + 1)
    for _ in times_s:
        is_settled = True
        for first, second, gap_s in gaps:
            if times_s[second] < times_s[first] + gap_s - TOLERANCE_S:
                times_s[second] = times_s[first] + gap_s
                is_settled = False
        if is_settled:
            return True
    return False


def _minimum_gaps(steps: Sequence[Transition]) -> Iterator[tuple[int, int, float]]:
    """Yield each (a, b, gap) for which step b comes at least that long after step a.

    Steps count from 1, and step 0 is the start of the run.
    """
    # For each timer, the step that set it, and how long after that it is due
    due: dict[tuple[int, int], tuple[int, float]] = {}
    for number, step in enumerate(steps, 1):
        yield number - 1, number, 0.0
        for node, own in enumerate(step.before.nodes):
            for timer in own.timers:
                left = number - 1, timer.due_s - own.now_s
                since, wait_s = due.setdefault((node, timer.serial), left)
                yield number, since, -wait_s
        if step.move.kind == "timer":
            node = step.move.node
            for index in step.move.stimulus[1:]:
                since, wait_s = due[node, step.before.nodes[node].timers[index].serial]
                yield since, number, wait_s
