"""Recovery: which nodes must serve after the last fault of a run, and which do not.

A trial may state who must serve. Otherwise that is inferred from a run without faults.

If the history does not show recovery, further calls probe for it. They are not in the
history and ignore the trial's rate, so an invariant that they violate is only named in
the summary.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from math import inf
from typing import Literal, NamedTuple

from p2pkit.cluster.injection.schedule import Step
from p2pkit.harness.trials.recovery_probes import REAL_WAIT_S, Need, Probes
from p2pkit.observe.calls import Call

CLAIM = "the system recovers after the last fault"

FIRST_CALL_S = 3.0
"""How long a node may take over its first call before it counts as no server."""

MIN_ATTEMPTS = 5
"""Fewest calls from which anything is concluded about a method."""

Servers = Literal["all", "any"] | Collection[int]
"""The nodes that must serve a method: each, at least one, or each of these."""

Stated = Servers | Mapping[str, Servers]
"""Who must serve every method, or each of some methods."""

_Unmet = dict[Need, list[Call]]
"""Needs that are not met, each with the calls that could have met it."""


class Service(NamedTuple):
    """Which nodes serve a method without faults; of the others nothing is known."""

    servers: frozenset[int] = frozenset()
    refusers: frozenset[int] = frozenset()


_UNKNOWN = Service()


class Unserved(NamedTuple):
    """A method that did not succeed on a node, or on any if `node` is None."""

    verb: str
    node: int | None
    calls: list[Call]
    waited_s: float
    is_due: bool  # whether it had to succeed
    is_probed: bool  # whether it was called often enough, and to the end

    @property
    def is_failure(self) -> bool:
        """Whether this shows that the system does not recover."""
        return self.is_due and self.is_probed


def end_s(fault: Step) -> float:
    """Return when a fault ends; one without a duration is a single event."""
    return fault.ends_s if fault.lasts_s < inf else fault.at_s


# Stated by the trial.


def names_nodes(recovers: bool | Stated) -> bool:
    """Return whether a trial refers to particular nodes as those that must serve."""
    stated = recovers.values() if isinstance(recovers, Mapping) else [recovers]
    return not all(isinstance(requirement, bool | str) for requirement in stated)


def _stated_needs(stated: Stated, verbs: Collection[str], nodes: int) -> Iterator[Need]:
    by_verb = stated if isinstance(stated, Mapping) else dict.fromkeys(verbs, stated)
    for verb, servers in sorted(by_verb.items()):
        if servers == "any":
            yield verb, None
        else:
            listed = range(nodes) if isinstance(servers, str) else servers
            yield from ((verb, node) for node in range(nodes) if node in listed)


def find_unserved(
    probes: Probes, stated: Stated, verbs: Collection[str], healed_s: float
) -> list[Unserved]:
    """Probe until the stated nodes have served since `healed_s`; return the rest."""
    cluster = probes.cluster
    needs = list(_stated_needs(stated, verbs, len(cluster.run.records)))

    def unmet() -> _Unmet:
        later = [call for call in cluster.history if call.began_s >= healed_s]
        tried = {need: _calls_for(need, later) for need in needs}
        return {need: calls for need, calls in tried.items() if not _servers(calls)}

    began_s = cluster.now()
    probes.repeat(unmet)
    now_s = cluster.now()
    return [
        Unserved(
            *need, calls, now_s - healed_s, True, _is_probed(calls, began_s, now_s)
        )
        for need, calls in unmet().items()
    ]


def _calls_for(need: Need, calls: Sequence[Call]) -> list[Call]:
    verb, node = need
    own = [call for call in calls if call.verb == verb]
    return own if node is None else [call for call in own if call.node == node]


def _servers(calls: Sequence[Call]) -> set[int]:
    return {call.node for call in calls if call.outcome == "ok"}


def _is_probed(calls: Sequence[Call], began_s: float, ended_s: float) -> bool:
    """Return whether enough calls were made, one in the second half of the probes."""
    return len(calls) >= MIN_ATTEMPTS and calls[-1].began_s >= (began_s + ended_s) / 2


# Inferred from a run without faults.


def services(calls: Sequence[Call]) -> dict[str, Service]:
    """Return who serves each method that succeeded in calls without faults."""
    verbs = {call.verb for call in calls if call.outcome == "ok"}
    return {verb: _service(_calls_for((verb, None), calls)) for verb in verbs}


def _service(calls: Sequence[Call]) -> Service:
    done = [call for call in calls if call.outcome == "ok"]
    first_s = {call.node: call.began_s for call in reversed(done)}
    # A former leader does not count as a server: it refuses calls once its successor
    # has begun to serve.
    since_s = max(first_s.values())
    later = [call for call in calls if call.began_s > since_s]
    # A node may refuse a call because it is busy with one that then succeeds.
    busy_s = {call.node: call.ended_s for call in done}
    idle = {call.node for call in later if call.began_s >= busy_s.get(call.node, 0.0)}
    refusers = idle - _servers(later)
    return Service(frozenset(first_s.keys() - refusers), frozenset(refusers))


def learn(probes: Probes, verbs: Collection[str]) -> dict[str, Service]:
    """Probe a run without faults, and return who serves what."""
    cluster = probes.cluster
    todo = sorted(verbs or {call.verb for call in cluster.history})
    skip = len(cluster.history)
    began_s = cluster.now()
    nodes = range(len(cluster.run.records))

    def is_known(calls: list[Call]) -> bool:
        is_pending = any(call.ended_s == inf for call in calls[: len(nodes)])
        if is_pending and cluster.now() - began_s < FIRST_CALL_S:
            return False
        first_s = next((call.began_s for call in calls if call.outcome == "ok"), inf)
        later = [call.node for call in calls if call.began_s >= first_s]
        others = set(nodes) - _servers(calls)
        return all(later.count(node) >= MIN_ATTEMPTS for node in others)

    def unknown() -> list[Need]:
        calls = list(cluster.history)[skip:]
        todo[:] = [x for x in todo if not is_known(_calls_for((x, None), calls))]
        return [(verb, None) for verb in todo]

    probes.repeat(unknown)
    end = len(cluster.history)
    probes.advance(min(cluster.now() - began_s, REAL_WAIT_S))  # for the pending calls
    return services(list(cluster.history)[skip:end])


class Inference(NamedTuple):
    """The rule for a trial that names no servers: what worked must work again."""

    served: Mapping[str, Service]
    verbs: Collection[str]  # empty if clients choose the methods
    needs_setup: bool  # then a method need not begin to work: a fault may have hit that
    healed_s: Mapping[int | None, float]  # by node that a fault hit; None for all

    def find_unserved(self, probes: Probes) -> list[Unserved]:
        """Probe until each method works again where it did; return the rest."""
        cluster = probes.cluster
        unmet: _Unmet = {}

        def to_call() -> list[Need]:
            nonlocal unmet
            unmet = self._unmet(list(cluster.history))
            # A node that refused without faults may have taken over.
            others = {
                (verb, n) for verb, _ in unmet for n in self._service(verb).refusers
            }
            return [*unmet, *sorted(others)]

        began_s = cluster.now()
        probes.repeat(to_call)
        now_s = cluster.now()
        unserved = []
        for need, calls in unmet.items():
            is_due = self._is_due(need, cluster.run.is_virtual)
            is_probed = _is_probed(calls, began_s, now_s)
            waited_s = now_s - self.healed_s[None]
            unserved.append(Unserved(*need, calls, waited_s, is_due, is_probed))
        return unserved

    def _service(self, verb: str) -> Service:
        return self.served.get(verb, _UNKNOWN)

    def _unmet(self, history: list[Call]) -> _Unmet:
        worked = {call.verb for call in history if call.outcome == "ok"}
        if not self.needs_setup:
            worked |= self.served.keys() & {call.verb for call in history}
        first_s = min(self.healed_s.values())
        recent = [call for call in history if call.began_s >= first_s]
        unmet: _Unmet = {}
        for verb in sorted(worked.intersection(self.verbs or worked)):
            unmet |= self._unmet_for(verb, _calls_for((verb, None), recent))
        return unmet

    def _unmet_for(self, verb: str, calls: list[Call]) -> _Unmet:
        servers, refusers = self._service(verb)
        last_s = self.healed_s[None]
        # A fault can also block the peers of the node that it hits.
        called = sorted(
            {call.node for call in calls if call.began_s >= last_s} & servers
        )
        since_s = dict(self.healed_s)
        since_s.update((node, last_s) for node in called)
        has_leader = len(servers) == 1 and refusers
        unmet: _Unmet = {}
        needed = [None] if has_leader else since_s
        for node in needed:
            later = [call for call in calls if call.began_s >= since_s[node]]
            done = _servers(later)
            # If a node serves that did not before, the roles have moved.
            is_met = done if node is None else done & {node, *refusers}
            if not is_met and node not in refusers:
                unmet[verb, node] = _calls_for((verb, node), later)
        return unmet

    def _is_due(self, need: Need, is_virtual: bool) -> bool:
        verb, node = need
        servers = self._service(verb).servers
        if node is None:  # a client may call a method that works only once
            return bool(self.verbs or servers or not is_virtual)
        return node in servers and len(servers) > 1


def healing_times(faults: Sequence[Step], began_s: float) -> dict[int | None, float]:
    """Return when the last fault ended on each node that one hit, and on any (None)."""
    healed_s: dict[int | None, float] = {None: began_s}
    for fault in faults:
        for node in None, *fault.nodes:
            healed_s[node] = max(began_s + end_s(fault), healed_s.get(node, 0.0))
    return healed_s


# Contention and deadlocks.


def find_late_methods(probes: Probes, history: Sequence[Call]) -> list[str]:
    """Probe the methods that never succeeded in a run; return those that now do.

    Contention or a fault can make a correct system refuse every call of a short run.
    """

    def succeeded(calls: Iterable[Call]) -> set[str]:
        return {call.verb for call in calls if call.outcome == "ok"}

    def unmet() -> list[Need]:
        left = verbs - succeeded(probes.cluster.history)
        return [(verb, None) for verb in sorted(left) if probes.can_call(verb)]

    verbs = {call.verb for call in history} - succeeded(history)
    probes.repeat(unmet)
    return sorted(verbs & succeeded(probes.cluster.history))


def find_silent(probes: Probes, since_s: float) -> list[Unserved]:
    """Probe nodes that served and then stopped answering; return those still silent.

    `since_s` is the end of the last fault. A refusal is an answer.
    """
    cluster = probes.cluster
    later = [call for call in cluster.history if call.began_s >= since_s]
    if "unknown" not in [call.outcome for call in later]:
        return []
    silent_s = _silent_since([call for call in later if probes.can_call(call.verb)])

    def unanswered() -> _Unmet:
        unmet = {}
        for need, first_s in silent_s.items():
            recent = [call for call in cluster.history if call.began_s >= first_s]
            calls = _calls_for(need, recent)
            if all(call.outcome == "unknown" for call in calls):
                unmet[need] = calls
        return unmet

    probes.repeat(unanswered)
    now_s = cluster.now()
    return [
        Unserved(*need, calls, now_s - silent_s[need], True, len(calls) >= MIN_ATTEMPTS)
        for need, calls in unanswered().items()
    ]


def _silent_since(calls: Sequence[Call]) -> dict[Need, float]:
    """Return since when each node has left a method unanswered that it had served."""
    served = set[Need]()
    silent_s = dict[Need, float]()
    for call in calls:
        need = call.verb, call.node
        if call.outcome == "ok":
            served.add(need)
        if call.outcome != "unknown":
            silent_s.pop(need, None)
        elif need in served:
            silent_s.setdefault(need, call.began_s)
    return silent_s
