"""Recovery: whether calls succeed again after the last fault of a run.

If the history does not show that, more calls are made. They follow the check of the
properties, so they cannot overwrite the evidence of a violation.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from math import inf
from typing import NamedTuple

from p2pkit.cluster import Cluster
from p2pkit.cluster.nemesis import Step
from p2pkit.observe.calls import Call
from p2pkit.observe.verdict import Verdict

CLAIM = "the system recovers after the last fault"
_LIVE = "the nodes keep answering"

WAIT_S, REAL_WAIT_S = 300.0, 30.0
"""Minimum time that a system is given to recover, in virtual and in real time."""

FIRST_PAUSE_S, BACKOFF = 0.1, 1.05
"""The pause after the first round of calls, and its growth: 100 rounds in `WAIT_S`."""

PLAIN_ROUNDS = 3
"""Rounds that call only the methods which have not succeeded yet."""

FIRST_CALL_S = 3.0
"""How long a node may take over its first call before it counts as no server."""

MIN_ATTEMPTS = 5
"""Fewest calls from which anything is concluded about a method."""

Need = tuple[str, int | None]
"""A method that must succeed again, and on which node; None for any."""

Probe = Callable[[list[Need], float], None]
"""Starts calls for some needs, and lets that many seconds pass."""


class Service(NamedTuple):
    """Which nodes serve a method without faults; of the others nothing is known."""

    servers: frozenset[int] = frozenset()
    refusers: frozenset[int] = frozenset()


def services(calls: Sequence[Call]) -> dict[str, Service]:
    """Return who serves each method that succeeded in calls without faults."""
    found = {}
    for verb in {one.verb for one in calls if one.outcome == "ok"}:
        own = [one for one in calls if one.verb == verb]
        first_s = {x.node: x.began_s for x in reversed(own) if x.outcome == "ok"}
        # A former leader is no server: it refuses once its successor has begun.
        since_s = max(first_s.values())
        # A node may refuse a call because it is busy with one that then succeeds.
        busy_s = {x.node: x.ended_s for x in own if x.outcome == "ok"}
        later = [x for x in own if x.began_s > since_s]
        idle = {x.node for x in later if x.began_s >= busy_s.get(x.node, 0.0)}
        refusers = idle - {x.node for x in later if x.outcome == "ok"}
        found[verb] = Service(frozenset(first_s.keys() - refusers), frozenset(refusers))
    return found


def learn(cluster: Cluster, verbs: Collection[str], probe: Probe) -> dict[str, Service]:
    """Probe a run without faults as `check` would, and return who serves what."""
    verbs = sorted(verbs or {one.verb for one in cluster.history})
    skip, began_s = len(cluster.history), cluster.now()
    nodes, todo = range(len(cluster.run.records)), list(verbs)

    def is_known(verb: str) -> bool:
        calls = [x for x in list(cluster.history)[skip:] if x.verb == verb]
        done = [one for one in calls if one.outcome == "ok"]
        later = [x.node for x in calls if done and x.began_s >= done[0].began_s]
        others = set(nodes) - {one.node for one in done}
        is_pending = any(x.ended_s == inf for x in calls[: len(nodes)])
        if is_pending and cluster.now() - began_s < FIRST_CALL_S:
            return False
        return all(later.count(node) >= MIN_ATTEMPTS for node in others)

    for pause_s in _pauses(cluster):
        probe([(verb, None) for verb in todo], pause_s)
        if not (todo := [verb for verb in todo if not is_known(verb)]):
            break
    end = len(cluster.history)
    probe([], min(cluster.now() - began_s, REAL_WAIT_S))  # for the pending calls
    return services(list(cluster.history)[skip:end])


def enabling_calls(number: int, needs: list[Need], verbs: list[str]) -> list[Need]:
    """Return the other calls of a round, since ``pop`` may need a ``push`` first.

    After the first rounds, one method on all nodes alternates with all methods on the
    nodes in need. So a lock is released by its holder and then taken by such a node.
    """
    if number < PLAIN_ROUNDS or not (needs and verbs):
        return []
    if number % 2:
        found: list[Need] = [(verbs[number // 2 % len(verbs)], None)]
    else:
        nodes = dict.fromkeys(node for _, node in needs)
        found = [(verb, node) for node in nodes for verb in verbs]
    return [one for one in found if one not in needs]


def _pauses(cluster: Cluster) -> Iterator[float]:
    """Yield the pause after each round of calls, until the time to recover is up."""
    now_s, pause_s = cluster.now(), FIRST_PAUSE_S
    wait_s = max(WAIT_S, 8 * now_s) if cluster.run.is_virtual else REAL_WAIT_S
    while cluster.now() < now_s + wait_s:
        yield pause_s
        pause_s *= BACKOFF


def end_s(fault: Step) -> float:
    """Return when a fault ends; one without a duration is a single event."""
    return fault.ends_s if fault.lasts_s < inf else fault.at_s


def check(
    cluster: Cluster,
    began_s: float,
    faults: Sequence[Step],
    verbs: Collection[str],
    served: dict[str, Service],
    probe: Probe,
    notes: list[str],
    needs_setup: bool = True,
) -> Verdict:
    """Check that each method works again, also on the nodes that served it.

    `verbs` is empty if clients choose the methods. Adds to `notes` what stays open.
    With `needs_setup`, which a fault may have hit, a method need not begin to work.
    """
    healed_s: dict[int | None, float] = {}
    for one in faults:
        at_s = began_s + end_s(one)
        for node in None, *one.nodes:
            healed_s[node] = max(at_s, healed_s.get(node, 0.0))

    first_s, last_s = min(healed_s.values()), healed_s[None]

    def unmet() -> dict[Need, list[Call]]:
        calls, tried = list(cluster.history), dict[Need, list[Call]]()
        worked = {one.verb for one in calls if one.outcome == "ok"}
        worked.update(() if needs_setup else served.keys() & {x.verb for x in calls})
        for verb in sorted(worked.intersection(verbs or worked)):
            servers, refusers = served.get(verb, Service())
            has_leader = len(servers) == 1 and refusers
            own = [x for x in calls if x.verb == verb and x.began_s >= first_s]
            # A fault can also block the peers of the node that it hits.
            called = sorted({x.node for x in own if x.began_s >= last_s} & servers)
            since_s = healed_s | dict.fromkeys(called, last_s)
            for node in [None] if has_leader else since_s:
                later = [one for one in own if one.began_s >= since_s[node]]
                done = {one.node for one in later if one.outcome == "ok"}
                # If a node serves that did not before, the roles have moved.
                is_met = done if node is None else done & {node, *refusers}
                if not is_met and node not in refusers:
                    tried[verb, node] = [x for x in later if node in (None, x.node)]
        return tried

    now_s, pauses = cluster.now(), _pauses(cluster)
    while (needs := unmet()) and (pause_s := next(pauses, 0.0)):
        others = [(x, n) for x, _ in needs for n in served.get(x, Service()).refusers]
        probe([*needs, *sorted(set(others))], pause_s)
    for (verb, node), calls in needs.items():
        servers = served.get(verb, Service()).servers
        if node is None:  # a client may call a method that works only once
            is_due = bool(verbs or servers or not cluster.run.is_virtual)
        else:
            is_due = node in servers and len(servers) > 1
        is_late = calls and calls[-1].began_s >= (now_s + cluster.now()) / 2
        if is_due and is_late and len(calls) >= MIN_ATTEMPTS:
            where = "" if node is None else f" on {cluster[node].name}"
            detail = (
                f"None of {len(calls):,} calls of {verb}{where} succeeded in the "
                f"{cluster.now() - last_s:.0f} s after it. The last: "
                f"{calls[-1].said()} ({calls[-1].result or 'no answer'}). If that is "
                "intended, pass recovers=False to the Trial."
            )
            return Verdict(CLAIM, 0, 1, detail)
        why = "clients stopped calling it" if is_due else "it may fail without faults"
        notes.append(f"recovery was not checked for {verb}, as {why}")
    return Verdict(CLAIM, 1, 1)


def progress(cluster: Cluster, since_s: float, probe: Probe) -> list[Verdict]:
    """Return an inconclusive verdict if a node stopped answering without a fault.

    `since_s` is the end of the last fault. A refusal is an answer.
    """
    if all(x.outcome != "unknown" or x.began_s < since_s for x in cluster.history):
        return []
    served, silent = set[Need](), dict[Need, list[Call]]()
    for one in (x for x in cluster.history if x.began_s >= since_s):
        need: Need = one.verb, one.node
        if one.outcome != "unknown":
            silent.pop(need, None)
            served.update([need] if one.outcome == "ok" else ())
        elif need in served:
            silent.setdefault(need, []).append(one)
    pauses = _pauses(cluster)
    while silent and (pause_s := next(pauses, 0.0)):
        probe([*silent], pause_s)
        for need, (first, *_) in [*silent.items()]:
            own = (x for x in cluster.history if (x.verb, x.node) == need)
            silent[need] = [x for x in own if x.began_s >= first.began_s]
            if any(one.outcome != "unknown" for one in silent[need]):
                del silent[need]
    for (verb, node), calls in silent.items():
        if node is not None and len(calls) >= MIN_ATTEMPTS:
            detail = (
                f"{cluster[node].name} served {verb}, and then answered none of "
                f"{len(calls):,} calls in {cluster.now() - calls[0].began_s:.0f} s, "
                f"without a fault. The first: {calls[0].said()}. If it is no deadlock, "
                "pass recovers=False to the Trial."
            )
            return [Verdict(_LIVE, 0, 0, detail)]
    return []
