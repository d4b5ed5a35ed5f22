"""`wait_ready`: rounds of maintenance, until the overlay converges or stalls.

A stall is counted in completed rounds, so a slow machine does not cause one. On sockets
it ends the wait if time alone cannot help, and otherwise the log explains it.
In virtual time it only spaces out the rounds: the rest of the timeout is cheap there.
"""

import logging
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence, Set
from concurrent.futures import Future
from contextlib import suppress
from math import inf
from typing import TYPE_CHECKING, Any, NoReturn

from p2pkit.cluster.backends.external import is_external
from p2pkit.cluster.backends.virtual import VirtualCarrier
from p2pkit.cluster.control.joining import (
    MAX_LISTED,
    is_complete,
    join,
    maintain,
    raise_crash,
    stated_links,
)
from p2pkit.cluster.control.members import NodeRecord
from p2pkit.cluster.control.run import ClusterRun
from p2pkit.cluster.options import DEFAULT_TIMEOUT_S, NullProgressBar, progress
from p2pkit.core import ClusterError, Id, Protocol, RequestTimeout, topologies
from p2pkit.core.state import id_bits_of
from p2pkit.introspection.type_hints import get_annotations
from p2pkit.observe import Snapshot
from p2pkit.observe.converged import BUCKET, edge_kinds, gaps
from p2pkit.observe.ring import FINGER, SUCCESSOR, key_gaps
from p2pkit.observe.splits import describe_split, live_successors

if TYPE_CHECKING:
    from tqdm import tqdm

STALL_ROUNDS = 250
"""Rounds without a change that are a stall; a ring may fix one of 160 fingers each."""

SPLIT_STALL_ROUNDS = 32
"""The same for a split overlay; a `Rejoiner` has then tried each peer that it lost."""

STALL_SHARE = 0.1
"""On sockets, a stall also lasts this share of the timeout, or of the default if that
is longer."""

PAUSE_SHARE = 0.125
"""In virtual time, the pause between two rounds as a share of the stall so far."""

STRAGGLER_S = 0.25
"""How long a round on sockets waits for nodes that may be asking unreachable peers."""

REFRESH_S = 1.0
"""On sockets, the time between two lookups into a bucket that dead contacts clog."""

FRUITLESS_MESSAGES = 1_500
"""Per node: after so many messages without progress, rounds of maintenance slow down
in virtual time, such that as many again use up the timeout. The DHTs need under 50."""


def settle(
    run: ClusterRun,
    timeout_s: float,
    bar: tqdm[NoReturn] | NullProgressBar,
    has_pending_steps: Callable[[ClusterRun], bool],
) -> None:
    """Run maintenance until the overlay has converged, or raise `ClusterError`.

    Each round calls `maintain()` on the nodes with incomplete state. If that did not
    help, the next round calls it on all, since a node may be unknown to the peers that
    should know it. A stall does not end the wait while a schedule `has_pending_steps`.
    """
    began_s = run.carrier.now()
    deadline_s = began_s + timeout_s
    alive_once = [record for record in run.records if record.state == "alive"]
    overlay = _Overlay(run)
    rounds = _Rounds(run, deadline_s)
    backoff = _Backoff(run, deadline_s)
    before: dict[str, str] = {}
    ask_all = False
    while lacking := overlay.check():
        alive = [x for x in run.records if x.state == "alive" and not x.is_attacker]
        bar.total = len(alive)
        bar.update(len(alive) - len(lacking) - bar.n)
        if has_pending_steps(run):
            overlay.note_change()
        if overlay.has_outlasted_patience(timeout_s):
            if overlay.is_hopeless():
                waited_s = round(run.carrier.now() - began_s, 1)
                raise ClusterError(overlay.explain(len(alive), waited_s))
            overlay.log_stall(timeout_s)
        if lacking == before:
            ask_all = not ask_all
            run.carrier.step()
        backoff.pause(len(lacking), overlay.stalled_s())
        before = lacking
        records = alive if ask_all else [run.by_name[name] for name in lacking]
        with suppress(RequestTimeout):  # reported below, with what is missing
            if run.carrier.now() < deadline_s:
                done = rounds.run(records, overlay.clogged_buckets())
                overlay.fruitless_rounds.update(done)
                continue
        raise ClusterError(overlay.explain(len(alive), timeout_s))
    bar.total = bar.n  # an unfinished bar would stay in the cell's output
    raise_crash(run, alive_once, "as the overlay converged")


class _Overlay:
    """What the overlay lacks, and for how long that has not changed."""

    def __init__(self, run: ClusterRun) -> None:
        self._run = run
        linked = {} if is_complete(run) else dict(enumerate(run.adjacency or ()))
        self._parts = list(topologies.parts(linked))
        self._k = getattr(run.task.config, "k", 8)
        self._id_bits = getattr(run.task.config, "id_bits", 0)
        if FINGER in stated_links(run.task.protocol_class):
            self._id_bits = id_bits_of(run.task.config)
        self._seen = Snapshot(0.0, ())
        self._lacking: dict[str, str] = {}
        self._state: object = None
        self._changed_s = 0.0
        self._logged_stall = ""
        self.fruitless_rounds = Counter[str]()  # by node, since the last change

    def check(self) -> dict[str, str]:
        """Take a snapshot, and return what is missing by node name."""
        run = self._run
        snapshot = self._seen = run.snapshot(details=False)
        self._lacking = _convergence_gaps(
            run, snapshot, self._parts, self._k, self._id_bits
        )
        if not self._lacking:
            return {}
        state = self._lacking, live_successors(snapshot.alive)
        if state != self._state:
            self._state = state
            self.note_change()
        return self._lacking

    def clogged_buckets(self) -> Iterator[tuple[str, Id]]:
        """Yield a node's name and a dead id, for each full bucket that has one."""
        if not _looks_up_ids(self._run.task.protocol_class):
            return
        alive = {node.id for node in self._seen.alive}
        for name in self._lacking:
            node = self._seen.nodes[self._run.by_name[name].index]
            buckets = defaultdict[int, set[int]](set)
            for edge in node.edges:
                if edge.kind == BUCKET:
                    buckets[(edge.to.id ^ node.id).bit_length()].add(edge.to.id)
            for ids in buckets.values():
                if len(ids) >= self._k and (dead := ids - alive):
                    yield name, Id(min(dead))

    def note_change(self) -> None:
        """Start counting rounds and time again."""
        self._changed_s = self._run.carrier.now()
        self.fruitless_rounds.clear()

    def stalled_s(self) -> float:
        """Return the time since the last change if maintenance has stalled, or 0."""
        rounds = min((self.fruitless_rounds[name] for name in self._lacking), default=0)
        if rounds >= STALL_ROUNDS or (rounds >= SPLIT_STALL_ROUNDS and self._split()):
            return self._run.carrier.now() - self._changed_s
        return 0.0

    def has_outlasted_patience(self, timeout_s: float) -> bool:
        """Return whether nothing has changed on sockets for long enough to say so."""
        patience_s = STALL_SHARE * max(timeout_s, DEFAULT_TIMEOUT_S["real"])
        unchanged_s = self._run.carrier.now() - self._changed_s
        return not self._run.is_virtual and unchanged_s >= patience_s

    def is_hopeless(self) -> bool:
        """Return whether maintenance has stalled, and time alone cannot help."""
        if not self.stalled_s() or _may_repair_later(self._run):
            return False
        # The last timer may have fired since the snapshot.
        return bool(self.check()) and self.stalled_s() > 0

    def log_stall(self, timeout_s: float) -> None:
        """Say once what is missing, and why the wait goes on.

        A split needs no stall: each round may wait for a dead peer's timeout.
        """
        stall = self._split()
        if not stall and self.stalled_s():
            stall = next(iter(self._lacking.values()))
        if stall and stall != self._logged_stall:
            self._logged_stall = stall
            logging.getLogger("p2pkit").warning(
                "Maintenance changes nothing: %s. wait_ready waits for up to %g s, in "
                "case %s repairs this later; you can interrupt it",
                stall,
                timeout_s,
                self._run.task.protocol_class.__name__,
            )

    def explain(self, total: int, waited_s: float) -> str:
        """Return what is missing, why, and what to do."""
        missing = list(self._lacking.values())
        shown = missing[:MAX_LISTED]
        if len(missing) > MAX_LISTED:
            shown.append(f"and {len(missing) - MAX_LISTED} more")
        if split := self._split():
            shown = [split]
        return (
            f"after {waited_s:g} s {len(missing)} of {total} alive nodes still lack "
            f"something: {'; '.join(shown)}. {self._advice()}"
            + _contacts_advice(self._run.task.protocol_class)
        )

    def _split(self) -> str:
        """Describe a split of the overlay that its topology does not ask for."""
        nodes = self._seen.nodes
        for part in self._parts or [set(range(len(nodes)))]:
            members = (nodes[index] for index in sorted(part))
            honest = [
                node for node in members if node.is_alive and not node.is_attacker
            ]
            if split := describe_split(honest):
                return split
        return ""

    def _advice(self) -> str:
        if self._k == 1 and BUCKET in edge_kinds(self._seen.nodes):
            # A lookup with one candidate stops when no closer node is returned, and a
            # node that is in no bucket's single slot is never returned.
            return (
                "With k = 1 some nodes are never named to those who lack them: use "
                "k = 2 or more, or go on without wait_ready"
            )
        if not (stalled_s := self.stalled_s()):
            return (
                "Allow more time, look at faults that hold now, or leave out "
                "wait_ready and watch the cluster as it is"
            )
        stall = f"Maintenance has changed nothing for {stalled_s:.0f} s"
        if self._run.rules:
            return f"{stall}, while fault rules apply: call heal() first"
        return (
            f"{stall}, so {self._run.task.protocol_class.__name__} cannot recover from "
            "this: restart the nodes named, or repair their links in maintain(). If a "
            "slower timer does that, raise timeout_s"
        )


def _may_repair_later(run: ClusterRun) -> bool:
    """Return whether time alone may end a stall on sockets.

    A `maintain` may wait for the clock, as a failure detector does. Only of the
    unedited listings do we know that a round does all that they will ever do.
    """
    kind = run.task.protocol_class
    method = run.task.node_class().maintain
    if method is Protocol.maintain:
        return _has_timers(run)
    is_listing = kind.__module__.startswith("p2pkit.textbook.")
    return not (is_listing and method is kind.maintain)


def _has_timers(run: ClusterRun) -> bool:
    """Return whether a node on sockets may still act of its own accord."""
    kind = run.task.protocol_class
    if is_external(kind) or getattr(kind, "_uses_asyncio", False):
        return True
    names = {node.host: node.name for node in run.records if node.state == "alive"}
    return any(
        run.hosts.request(host, "apply", name, _host_has_timers, ())
        for host, name in names.items()
    )


def _host_has_timers(protocol: Any) -> bool:
    network = getattr(getattr(protocol, "ctx", None), "_network", None)
    if network is None:  # a layer hides the driver, so we cannot tell
        return True
    network.wheel.sweep()
    return len(network.wheel) > 0


def _looks_up_ids(kind: type[Any]) -> bool:
    """Return whether a class declares ``lookup(key: Id)``."""
    lookup = getattr(kind, "lookup", None)
    return callable(lookup) and get_annotations(lookup).get("key") in (Id, "Id")


class _Rounds:
    """Runs maintenance on nodes, and retries the join of those that failed it."""

    def __init__(self, run: ClusterRun, deadline_s: float) -> None:
        self._run = run
        self._deadline_s = deadline_s
        self._running: dict[str, Future[Any]] = {}
        self._refresh_at_s = 0.0

    def run(
        self, records: Sequence[NodeRecord], clogged: Iterable[tuple[str, Id]]
    ) -> list[str]:
        """Run one round; return the names of the nodes that have completed one."""
        run = self._run
        left_s = self._deadline_s - run.carrier.now()
        outsiders = [record for record in records if not record.joined]
        if outsiders and any(record.joined for record in run.records):
            join(run, outsiders, (), left_s, progress("none", "joining", 0))
        joined = [record for record in records if record.joined]
        has_faults = run.rules or any(record.state != "alive" for record in run.records)
        if run.is_virtual or not (has_faults or self._running):
            maintain(run, joined, run.carrier.now() + left_s)
            return [record.name for record in records]
        self._look_up(clogged)
        self._maintain_independently(joined)
        return [record.name for record in records if record.name not in self._running]

    def _maintain_independently(self, records: Sequence[NodeRecord]) -> None:
        """Start a round on each idle node, so that their timeouts do not add up."""
        carrier = self._run.carrier
        for node in records:
            if node.name not in self._running:
                self._running[node.name] = carrier.begin(
                    node.host, "maintain", [node.name]
                )
        carrier.wait(self._running.values(), STRAGGLER_S)
        for name, future in list(self._running.items()):
            if future.done():
                self._running.pop(name).result()

    def _look_up(self, targets: Iterable[tuple[str, Id]]) -> None:
        """Refresh buckets that `maintain` would reach only after many timeouts."""
        run = self._run
        if run.carrier.now() < self._refresh_at_s:
            return
        self._refresh_at_s = run.carrier.now() + REFRESH_S
        for name, key in targets:
            host = run.by_name[name].host  # not `run.call`: the history is the user's
            run.carrier.begin(host, "call", name, "lookup", (key,), {}, (), 0)


class _Backoff:
    """Lets virtual time pass between rounds of maintenance that achieve nothing.

    A round takes little virtual time, so the timeout alone would allow thousands.
    """

    def __init__(self, run: ClusterRun, deadline_s: float) -> None:
        self._run = run
        self._deadline_s = deadline_s
        self._fewest_lacking = inf
        self._progress_s = 0.0
        self._sent_at_progress = 0

    def pause(self, lacking: int, stalled_s: float) -> None:
        """Pause before a round if that is due; `lacking` nodes have not converged."""
        carrier = self._run.carrier
        if not isinstance(carrier, VirtualCarrier):
            return
        sent = carrier.messages_sent()
        if lacking < self._fewest_lacking:
            self._fewest_lacking = lacking
            self._progress_s = carrier.now()
            self._sent_at_progress = sent
        allowance = FRUITLESS_MESSAGES * len(self._run.records)
        used_share = (sent - self._sent_at_progress) / allowance - 1
        due_s = self._progress_s + used_share * (self._deadline_s - self._progress_s)
        due_s = max(due_s, carrier.now() + PAUSE_SHARE * stalled_s)
        due_s = min(due_s, self._deadline_s)
        if carrier.now() < due_s < inf:
            carrier.advance(due_s - carrier.now())


def _convergence_gaps(
    run: ClusterRun, snapshot: Snapshot, parts: Sequence[Set[int]], k: int, id_bits: int
) -> dict[str, str]:
    """Return, by node name, what is still missing for convergence.

    Attackers are excluded, and each component of a given topology is checked alone.
    """
    if len(parts) < 2:
        honest = (
            node for node in snapshot.nodes if not run.by_name[node.name].is_attacker
        )
        lacking = gaps(Snapshot(snapshot.at_s, tuple(honest)), k, id_bits)
        if lacking or not id_bits or SUCCESSOR not in edge_kinds(snapshot.nodes):
            return lacking
        if not any(node.counters.sent for node in snapshot.nodes):
            return {}  # after a converged start: no key has had to move
        alive = run.snapshot(details=True).alive
        return key_gaps([node for node in alive if not node.is_attacker])
    missing: dict[str, str] = {}
    for part in parts:
        nodes = tuple(snapshot.nodes[place] for place in sorted(part))
        missing |= gaps(Snapshot(snapshot.at_s, nodes), k, id_bits)
    return missing


def _contacts_advice(kind: type[Any]) -> str:
    """Return advice for a class that joins in its own way but reports its contacts."""
    reports_contacts = kind.neighbors is Protocol.neighbors and not stated_links(kind)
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
