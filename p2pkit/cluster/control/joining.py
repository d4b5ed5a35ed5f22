"""Cluster formation: nodes join in waves, then run maintenance until convergence.

The first node starts alone. Each wave doubles the cluster, and each new node bootstraps
through a few members: ten waves make a thousand nodes. With a given topology, all nodes
join at once, each through its neighbors in that topology.

Joining through several members spreads the load, and one lost node keeps no other out.
Kademlia with ``k=1`` may not converge: a bucket holds one contact, so some nodes are
never returned to those that lack them.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set
from contextlib import suppress
from math import inf
from typing import TYPE_CHECKING, Any, NoReturn

from p2pkit.cluster.backends.virtual import VirtualCarrier
from p2pkit.cluster.control.members import NodeRecord, group_by_host
from p2pkit.cluster.control.run import ClusterRun
from p2pkit.cluster.options import NullProgressBar, progress
from p2pkit.core import Address, ClusterError, Protocol, RequestTimeout, topologies
from p2pkit.core.complete_graph import as_others
from p2pkit.core.state import id_bits_of, state_of
from p2pkit.observe import Snapshot
from p2pkit.observe.converged import edge_kinds, gaps
from p2pkit.observe.ring import FINGER, SUCCESSOR, key_gaps, ring_gaps

if TYPE_CHECKING:
    from tqdm import tqdm

MAX_LISTED = 5
"""Maximum nodes or links that a message lists; the rest are only counted."""

MAX_STABILIZE_ROUNDS = 32
"""Rounds after a wave; it takes about as many as the most newcomers in one gap."""

FINGER_ROUNDS = 2
"""Further rounds after a wave, for fingers, which shorten the next wave's lookups."""

FRUITLESS_MESSAGES = 1_500
"""Per node: after so many messages without progress, rounds of maintenance slow down
in virtual time, such that as many again use up the timeout. The DHTs need under 50."""


def join(
    run: ClusterRun,
    newcomers: Sequence[NodeRecord],
    outside: Sequence[Address],
    timeout_s: float,
    bar: tqdm[NoReturn] | NullProgressBar,
) -> list[str]:
    """Join nodes in doubling waves; return an error message for each that failed.

    `newcomers` must already be registered in `run`. `outside` lists external peers,
    through which the first node joins, if any. `timeout_s` limits the whole process,
    and `bar` is the progress bar.
    """
    for one in newcomers:
        one.crash = None
        run.set_joined(one, False)
    inside = run.members.indices()
    inside.extend(() if inside else run.running_except(newcomers))
    todo = list(newcomers)
    failed = dict[str, str]()
    deadline_s = run.carrier.now() + timeout_s
    is_first = not inside
    while todo:
        wave_size = len(todo) if run.adjacency else max(1, len(inside))
        wave = todo[:wave_size]
        todo = todo[wave_size:]
        known = {x: run.bootstrap_peers(x, inside, run.rng) or [*outside] for x in wave}
        failed |= _join_at_once(run, known, deadline_s)
        inside.extend(one.index for one in wave)
        bar.update(len(wave))
        if todo:
            _stabilize_ring(run, deadline_s)
    if run.adjacency and is_first and not any(one.is_attacker for one in newcomers):
        _retry_joins(run, newcomers, failed, deadline_s)
    _raise_crash(run, newcomers, "while they joined")
    return [f"{name}: {reason}" for name, reason in failed.items()]


def start_converged(run: ClusterRun, nodes: Sequence[NodeRecord]) -> None:
    """Make the first nodes of a virtual cluster members, without any message."""
    run.hosts.request(nodes[0].host, "converge")
    for one in nodes:
        run.set_joined(one, True)


def _join_at_once(
    run: ClusterRun, known: Mapping[NodeRecord, Sequence[Address]], deadline_s: float
) -> dict[str, str]:
    """Join nodes concurrently through their contacts; return the errors by name."""
    orders: dict[int, list[tuple[str, Sequence[Address]]]] = {}
    for one, via in known.items():
        orders.setdefault(one.host, []).append((one.name, via))
    left_s = max(0.1, deadline_s - run.carrier.now())
    replies = run.hosts.request_each("join", orders, left_s)
    why = {name: reason for some in replies.values() for name, reason in some}
    for one in known:
        run.set_joined(one, one.name not in why)
    return why


def _stabilize_ring(run: ClusterRun, deadline_s: float) -> None:
    """Link a wave into the ring, if its class leaves that to periodic maintenance.

    Otherwise all later nodes find the same few successors, and the ring untangles one
    node per round. This uses at most half of the remaining time.
    """
    if SUCCESSOR not in _stated_links(run.task.protocol_class):
        return
    members = [run.records[index] for index in run.members.indices()]
    names = {one.name for one in members}
    until_s = (run.carrier.now() + deadline_s) / 2
    before: dict[str, str] = {}
    with suppress(RequestTimeout):
        for _ in range(MAX_STABILIZE_ROUNDS):
            nodes = run.snapshot(details=False).alive
            lacking = ring_gaps([one for one in nodes if one.name in names], k=1)
            if not lacking or lacking == before:
                break
            before = lacking
            _maintain(run, [run.by_name[name] for name in lacking], until_s)
        for _ in range(FINGER_ROUNDS):
            _maintain(run, members, until_s)


def _stated_links(kind: type[Any]) -> Mapping[str, Any]:
    state = state_of(kind)
    return state.links if state else {}


def _maintain(run: ClusterRun, records: Sequence[NodeRecord], until_s: float) -> None:
    """Run one round of maintenance; raise `RequestTimeout` if it ends late."""
    hosts = group_by_host(records)
    names = {host: [one.name for one in some] for host, some in hosts.items()}
    run.hosts.request_each("maintain", names, max(0.0, until_s - run.carrier.now()))


def _retry_joins(
    run: ClusterRun,
    newcomers: Sequence[NodeRecord],
    failed: dict[str, str],
    deadline_s: float,
) -> None:
    """Retry the nodes that found no joined peer because all started at once.

    One node per component starts alone, and its neighbors then join through it.
    """
    left = [one for one in newcomers if not one.joined and one.state == "alive"]
    while left and run.carrier.now() < deadline_s:
        known = {one: _joined_neighbors(run, one) for one in left}
        wave = {one: via for one, via in known.items() if via}
        if not wave:
            wave = {left[0]: []}
            if left[0].disk is None:  # never discard what a restarted node has saved
                run.restart(left[0], keep_state=False)  # or it retries the same peers
        for one in wave:
            failed.pop(one.name, None)
        failed |= _join_at_once(run, wave, deadline_s)
        left = [one for one in left if one not in wave]


def _joined_neighbors(run: ClusterRun, record: NodeRecord) -> list[Address]:
    neighbors = (run.records[index] for index in (run.adjacency or ())[record.index])
    return [one.address for one in neighbors if one.joined]


def settle(
    run: ClusterRun,
    k: int,
    timeout_s: float,
    bar: tqdm[NoReturn] | NullProgressBar,
    silent_rounds: float = inf,
) -> None:
    """Run maintenance until the overlay has converged.

    Each round calls `maintain()` on the nodes with incomplete state. If that did not
    help, the next round calls it on all, since a node may be unknown to the peers that
    should know it. Raises `ClusterError` on timeout, with a list of what is missing.
    `silent_rounds` is like `FRUITLESS_MESSAGES`, for rounds that send no message.
    """
    deadline_s = run.carrier.now() + timeout_s
    linked = {} if _is_complete(run) else dict(enumerate(run.adjacency or ()))
    parts = list(topologies.parts(linked))
    alive_once = [one for one in run.records if one.state == "alive"]
    before: dict[str, str] = {}
    ask_all = False
    id_bits = getattr(run.task.config, "id_bits", 0)
    if FINGER in _stated_links(run.task.protocol_class):
        id_bits = id_bits_of(run.task.config)
    backoff = _Backoff(run, deadline_s, silent_rounds)
    while lacking := _convergence_gaps(run, parts, k, id_bits):
        alive = [x for x in run.records if x.state == "alive" and not x.is_attacker]
        bar.total = len(alive)
        bar.update(len(alive) - len(lacking) - bar.n)
        if lacking == before:
            ask_all = not ask_all
            run.carrier.step()
        backoff.pause(len(lacking))
        before = lacking
        records = alive if ask_all else [run.by_name[name] for name in lacking]
        left_s = deadline_s - run.carrier.now()
        with suppress(RequestTimeout):  # reported below, with what is missing
            if left_s > 0:
                _repair(run, records, left_s)
                continue
        messages = list(lacking.values())
        reason = _convergence_error(messages, len(alive), timeout_s, k)
        raise ClusterError(reason + _contacts_advice(run.task.protocol_class))
    bar.total = bar.n  # an unfinished bar would stay in the cell's output
    _raise_crash(run, alive_once, "as the overlay converged")


class _Backoff:
    """Lets virtual time pass between rounds of maintenance that achieve nothing.

    A round takes little virtual time, so the timeout alone would allow thousands.
    """

    def __init__(
        self, run: ClusterRun, deadline_s: float, silent_rounds: float
    ) -> None:
        self._run = run
        self._allowed_silent = silent_rounds
        self._deadline_s = deadline_s
        self._fewest_lacking = inf
        self._progress_s = 0.0
        self._sent_at_progress = 0
        self._sent = 0
        self._silent = 0  # rounds since the last progress

    def pause(self, lacking: int) -> None:
        """Pause before a round if that is due; `lacking` nodes have not converged."""
        carrier = self._run.carrier
        if not isinstance(carrier, VirtualCarrier):
            return
        sent = carrier.messages_sent()
        self._silent += sent == self._sent
        self._sent = sent
        if lacking < self._fewest_lacking:
            self._fewest_lacking = lacking
            self._progress_s = carrier.now()
            self._sent_at_progress = sent
            self._silent = 0
        allowance = FRUITLESS_MESSAGES * len(self._run.records)
        message_share = (sent - self._sent_at_progress) / allowance
        used_share = min(max(message_share, self._silent / self._allowed_silent) - 1, 1)
        due_s = self._progress_s + used_share * (self._deadline_s - self._progress_s)
        if carrier.now() < due_s < inf:
            carrier.advance(due_s - carrier.now())


def _is_complete(run: ClusterRun) -> bool:
    """Return whether the topology is a complete graph whose edges are not listed."""
    return run.adjacency is not None and as_others(run.adjacency[0]) is not None


def _convergence_gaps(
    run: ClusterRun, parts: Sequence[Set[int]], k: int, id_bits: int
) -> dict[str, str]:
    """Return, by node name, what is still missing for convergence.

    Attackers are excluded, and each component of a given topology is checked alone.
    """
    seen = run.snapshot(details=False)
    if len(parts) < 2:
        honest = (one for one in seen.nodes if not run.by_name[one.name].is_attacker)
        lacking = gaps(Snapshot(seen.at_s, tuple(honest)), k, id_bits)
        if lacking or not id_bits or SUCCESSOR not in edge_kinds(seen.nodes):
            return lacking
        if not any(one.counters.sent for one in seen.nodes):
            return {}  # after a converged start: no key has had to move
        alive = run.snapshot(details=True).alive
        return key_gaps([one for one in alive if not one.is_attacker])
    found: dict[str, str] = {}
    for part in parts:
        nodes = tuple(seen.nodes[place] for place in sorted(part))
        found |= gaps(Snapshot(seen.at_s, nodes), k, id_bits)
    return found


def topology_mismatch(run: ClusterRun) -> str:
    """Describe how the overlay differs from the given topology; empty if it matches.

    Only links between running nodes are expected.
    """
    nodes = run.snapshot(details=False).nodes
    if _is_complete(run) and all(as_others(x.edges) for x in nodes if x.is_alive):
        return ""
    alive = {one.address: place for place, one in enumerate(nodes) if one.is_alive}
    given = _given_links(run)
    actual = {
        (min(place, other), max(place, other))
        for place, one in enumerate(nodes)
        for edge in one.edges
        if (other := alive.get(edge.to.address, place)) != place
    }
    living = set(alive.values())
    expected = {(a, b) for a, b in given if a in living and b in living}
    missing = sorted(expected - actual)
    added = sorted(actual - given)
    differences = [
        f"{len(some)} {what}, {_format_links(run, some)}"
        for what, some in (("are missing", missing), ("were added", added))
        if some
    ]
    if not differences:
        return ""
    name = run.task.protocol_class.__name__
    why = f"{name} chooses neighbors by rules and settings of its own"
    if run.socket_shortage is not None:
        why = f"Nodes lack sockets: {run.socket_shortage.why}"
        run.socket_shortage = None
    return (
        f"the overlay is not the topology that was given: of {len(given)} links "
        f"{'; '.join(differences)}. {why}"
    )


def _given_links(run: ClusterRun) -> set[tuple[int, int]]:
    neighbors = enumerate(run.adjacency or ())
    return {(a, b) for a, others in neighbors for b in others if a < b}


def _format_links(run: ClusterRun, pairs: Sequence[tuple[int, int]]) -> str:
    """List the first few links, and count the rest."""
    names = [f"{run.records[a].name}-{run.records[b].name}" for a, b in pairs]
    more = f" and {len(pairs) - MAX_LISTED} more" if len(pairs) > MAX_LISTED else ""
    return ", ".join(names[:MAX_LISTED]) + more


def _repair(run: ClusterRun, records: Sequence[NodeRecord], timeout_s: float) -> None:
    """Run maintenance on nodes, and retry the join of those that failed it."""
    outsiders = [one for one in records if not one.joined]
    if outsiders and any(one.joined for one in run.records):
        join(run, outsiders, (), timeout_s, progress("none", "joining", 0))
    joined = [one for one in records if one.joined]
    _maintain(run, joined, run.carrier.now() + timeout_s)


def _contacts_advice(kind: type[Any]) -> str:
    """Return advice for a class that joins in its own way but reports its contacts."""
    reports_contacts = kind.neighbors is Protocol.neighbors and not _stated_links(kind)
    name = kind.__name__
    duties = []
    if kind.bootstrap is not Protocol.bootstrap:
        duties.append(f"{name}.bootstrap must call super().bootstrap(contacts)")
    if hasattr(kind, "start_converged"):
        duties.append(f"{name}.start_converged must set node.contacts")
    if not (duties and reports_contacts):
        return ""
    return (
        f". The neighbors of a node are its contacts, so {' and '.join(duties)}, "
        "unless you also override neighbors"
    )


def _convergence_error(missing: list[str], total: int, timeout_s: float, k: int) -> str:
    shown = "; ".join(missing[:MAX_LISTED])
    hidden = len(missing) - MAX_LISTED
    more = f"; and {hidden} more" if hidden > 0 else ""
    advice = (
        "Allow more time, look at faults that hold now, or leave out wait_ready and "
        "watch the cluster as it is"
    )
    if k == 1:
        # A lookup with one candidate stops when no closer node is returned, and a node
        # that is in no bucket's single slot is never returned.
        advice = (
            "With k = 1 some nodes are never named to those who lack them: use k = 2 "
            "or more, or go on without wait_ready"
        )
    return (
        f"after {timeout_s:g} s {len(missing)} of {total} alive nodes still lack "
        f"something: {shown}{more}. {advice}"
    )


def _raise_crash(run: ClusterRun, records: Sequence[NodeRecord], when: str) -> None:
    """Raise `ClusterError` if some of these nodes crashed meanwhile."""
    crashed = [(x.name, x.crash) for x in records if x.crash and x.state == "dead"]
    if crashed:
        run.unreported_crashes.clear()
        name, event = crashed[0]
        reason = f"{len(crashed)} of {len(records)} nodes crashed {when}. "
        error = ClusterError(reason + event.sentence(name))
        error.add_note(event.traceback)
        raise error
