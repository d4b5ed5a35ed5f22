"""Cluster formation: nodes join in waves; ``convergence.py`` takes over from there.

The first node starts alone. Each wave doubles the cluster, and each new node bootstraps
through a few members: ten waves make a thousand nodes. With a given topology, all nodes
join at once, each through its neighbors in that topology.

Joining through several members spreads the load, and one lost node keeps no other out.
Kademlia with ``k=1`` may not converge: a bucket holds one contact, so some nodes are
never returned to those that lack them.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, NoReturn

from p2pkit.cluster.control.members import NodeRecord, group_by_host
from p2pkit.cluster.control.run import ClusterRun
from p2pkit.cluster.options import NullProgressBar
from p2pkit.core import Address, ClusterError, RequestTimeout
from p2pkit.core.complete_graph import as_others
from p2pkit.core.state import state_of
from p2pkit.observe.ring import SUCCESSOR, ring_gaps

if TYPE_CHECKING:
    from tqdm import tqdm

MAX_LISTED = 5
"""Maximum nodes or links that a message lists; the rest are only counted."""

MAX_STABILIZE_ROUNDS = 32
"""Rounds after a wave; it takes about as many as the most newcomers in one gap."""

FINGER_ROUNDS = 2
"""Further rounds after a wave, for fingers, which shorten the next wave's lookups."""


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
    for newcomer in newcomers:
        newcomer.crash = None
        run.set_joined(newcomer, False)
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
        known = {
            node: run.bootstrap_peers(node, inside, run.rng) or [*outside]
            for node in wave
        }
        failed |= _join_at_once(run, known, deadline_s)
        inside.extend(node.index for node in wave)
        bar.update(len(wave))
        if todo:
            _stabilize_ring(run, deadline_s)
    if (
        run.adjacency
        and is_first
        and not any(newcomer.is_attacker for newcomer in newcomers)
    ):
        _retry_joins(run, newcomers, failed, deadline_s)
    raise_crash(run, newcomers, "while they joined")
    return [
        f"{name}: {reason}"
        for name, reason in failed.items()
        if not run.by_name[name].has_failed  # it died before, which is reported itself
    ]


def start_converged(run: ClusterRun, nodes: Sequence[NodeRecord]) -> None:
    """Make the first nodes of a virtual cluster members, without any message."""
    run.hosts.request(nodes[0].host, "converge")
    for node in nodes:
        run.set_joined(node, True)


def _join_at_once(
    run: ClusterRun, known: Mapping[NodeRecord, Sequence[Address]], deadline_s: float
) -> dict[str, str]:
    """Join nodes concurrently through their contacts; return the errors by name."""
    orders: dict[int, list[tuple[str, Sequence[Address]]]] = {}
    for node, via in known.items():
        orders.setdefault(node.host, []).append((node.name, via))
    left_s = max(0.1, deadline_s - run.carrier.now())
    replies = run.hosts.request_each("join", orders, left_s)
    why = {name: reason for some in replies.values() for name, reason in some}
    for node in known:
        run.set_joined(node, node.name not in why)
    return why


def _stabilize_ring(run: ClusterRun, deadline_s: float) -> None:
    """Link a wave into the ring, if its class leaves that to periodic maintenance.

    Otherwise all later nodes find the same few successors, and the ring untangles one
    node per round. This uses at most half of the remaining time.
    """
    if SUCCESSOR not in stated_links(run.task.protocol_class):
        return
    members = [run.records[index] for index in run.members.indices()]
    names = {member.name for member in members}
    until_s = (run.carrier.now() + deadline_s) / 2
    before: dict[str, str] = {}
    with suppress(RequestTimeout):
        for _ in range(MAX_STABILIZE_ROUNDS):
            nodes = run.snapshot(details=False).alive
            lacking = ring_gaps([node for node in nodes if node.name in names], k=1)
            if not lacking or lacking == before:
                break
            before = lacking
            maintain(run, [run.by_name[name] for name in lacking], until_s)
        for _ in range(FINGER_ROUNDS):
            maintain(run, members, until_s)


def stated_links(kind: type[Any]) -> Mapping[str, Any]:
    """Return the kinds of links that the `State` of a class names."""
    state = state_of(kind)
    return state.links if state else {}


def maintain(run: ClusterRun, records: Sequence[NodeRecord], until_s: float) -> None:
    """Run one round of maintenance; raise `RequestTimeout` if it ends late."""
    hosts = group_by_host(records)
    names = {host: [node.name for node in nodes] for host, nodes in hosts.items()}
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
    left = [
        newcomer
        for newcomer in newcomers
        if not newcomer.joined and newcomer.state == "alive"
    ]
    while left and run.carrier.now() < deadline_s:
        known = {node: _joined_neighbors(run, node) for node in left}
        wave = {node: via for node, via in known.items() if via}
        if not wave:
            wave = {left[0]: []}
            if left[0].disk is None:  # never discard what a restarted node has saved
                run.restart(left[0], keep_state=False)  # else it retries the same peers
        for node in wave:
            failed.pop(node.name, None)
        failed |= _join_at_once(run, wave, deadline_s)
        left = [node for node in left if node not in wave]


def _joined_neighbors(run: ClusterRun, record: NodeRecord) -> list[Address]:
    neighbors = (run.records[index] for index in (run.adjacency or ())[record.index])
    return [neighbor.address for neighbor in neighbors if neighbor.joined]


def is_complete(run: ClusterRun) -> bool:
    """Return whether the topology is a complete graph whose edges are not listed."""
    return run.adjacency is not None and as_others(run.adjacency[0]) is not None


def topology_mismatch(run: ClusterRun) -> str:
    """Describe how the overlay differs from the given topology; empty if it matches.

    Only links between running nodes are expected.
    """
    nodes = run.snapshot(details=False).nodes
    if is_complete(run) and all(
        as_others(node.edges) for node in nodes if node.is_alive
    ):
        return ""
    alive = {node.address: place for place, node in enumerate(nodes) if node.is_alive}
    requested = _given_links(run)
    actual = {
        (min(place, other), max(place, other))
        for place, node in enumerate(nodes)
        for edge in node.edges
        if (other := alive.get(edge.to.address, place)) != place
    }
    living = set(alive.values())
    expected = {(a, b) for a, b in requested if a in living and b in living}
    missing = sorted(expected - actual)
    added = sorted(actual - requested)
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
        f"the overlay is not the topology that was given: of {len(requested)} links "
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


def raise_crash(run: ClusterRun, records: Sequence[NodeRecord], when: str) -> None:
    """Raise `ClusterError` if some of these nodes crashed meanwhile."""
    crashed = [(x.name, x.crash) for x in records if x.crash and x.state == "dead"]
    if crashed:
        run.unreported_crashes.clear()
        name, event = crashed[0]
        reason = f"{len(crashed)} of {len(records)} nodes crashed {when}. "
        error = ClusterError(reason + event.sentence(name))
        error.add_note(event.traceback)
        raise error
