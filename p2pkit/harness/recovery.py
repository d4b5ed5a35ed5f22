"""Recovery: whether calls succeed again after the last fault of a run.

If the history does not show that, more calls are made. They follow the check of the
properties, so they cannot overwrite the evidence of a violation.
"""

from collections import Counter
from collections.abc import Callable, Collection, Sequence
from math import inf

from p2pkit.cluster import Cluster
from p2pkit.cluster.nemesis import Step
from p2pkit.observe.calls import Call
from p2pkit.observe.verdict import Verdict

CLAIM = "the system recovers after the last fault"

WAIT_S, REAL_WAIT_S = 300.0, 30.0
"""Minimum time that a system is given to recover, in virtual and in real time."""

FIRST_PAUSE_S, BACKOFF = 0.1, 1.05
"""The pause after the first round of calls, and its growth: 100 rounds in `WAIT_S`."""

MIN_ATTEMPTS = 5
"""Fewest calls from which anything is concluded about a method."""

RELIABLE_SHARE = 0.9
"""Share of successful calls above which a method counts as served by every node."""

Need = tuple[str, int | None]
"""A method that must succeed again, and on which node; None for any."""


def served_everywhere(calls: Sequence[Call]) -> set[str]:
    """Return the methods that all nodes serve, not just a leader, without faults."""
    made = Counter(one.verb for one in calls)
    done = Counter(one.verb for one in calls if one.outcome == "ok")
    return {x for x, n in done.items() if n >= RELIABLE_SHARE * made[x] >= MIN_ATTEMPTS}


def check(
    cluster: Cluster,
    began_s: float,
    faults: Sequence[Step],
    verbs: Collection[str],
    everywhere: Collection[str],
    call: Callable[[list[Need], float], None],
) -> Verdict:
    """Check that each method works again; those of `everywhere` on each faulted node.

    `verbs` is empty if clients choose the methods. `call` takes the unmet needs and the
    time until its next turn, and starts calls.
    """
    healed_s: dict[int | None, float] = {}
    for one in faults:
        at_s = began_s + (one.ends_s if one.lasts_s < inf else one.at_s)
        for node in None, *one.nodes:
            healed_s[node] = max(at_s, healed_s.get(node, 0.0))

    first_s = min(healed_s.values())

    def unmet() -> dict[Need, list[Call]]:
        calls = list(cluster.history)
        worked = {one.verb for one in calls if one.outcome == "ok"}
        tried: dict[Need, list[Call]] = {
            (verb, node): []
            for verb in sorted(worked.intersection(verbs or worked))
            for node in (healed_s if verb in everywhere else [None])
        }
        for one in (x for x in calls if x.began_s >= first_s):
            for node in None, one.node:
                need = one.verb, node
                if need in tried and one.began_s >= healed_s[node]:
                    tried[need].append(one)
                    if one.outcome == "ok":
                        del tried[need]
        return tried

    now_s, pause_s = cluster.now(), FIRST_PAUSE_S
    wait_s = max(WAIT_S, 8 * now_s) if cluster.run.is_virtual else REAL_WAIT_S
    while (needs := unmet()) and cluster.now() < now_s + wait_s:
        call(list(needs), pause_s)
        cluster.advance(pause_s)
        pause_s *= BACKOFF
    for (verb, node), calls in needs.items():
        if len(calls) >= MIN_ATTEMPTS:  # a client may call a method only at its start
            where = "" if node is None else f" on {cluster[node].name}"
            detail = (
                f"None of {len(calls):,} calls of {verb}{where} succeeded in the "
                f"{cluster.now() - healed_s[node]:.0f} s after it. The last: "
                f"{calls[-1].said()} ({calls[-1].result or 'no answer'}). If that is "
                "intended, pass recovers=False to the Trial."
            )
            return Verdict(CLAIM, 0, 1, detail)
    return Verdict(CLAIM, 1, 1)
