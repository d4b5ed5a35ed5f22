"""A guide's cluster and its rehearsal, and the oracles that fit any class.

The guides give reasons that hold for the listings. A pasted or derived class gets them
only if a rehearsal cannot tell it from its listing: the same messages at the same
times, and the same slides. Any other class runs its scenario, and `verdicts` judges
the result.
"""

import ast
import warnings
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import lru_cache, partial
from typing import Any

from p2pkit.cluster.backends.virtual import ChainedTap
from p2pkit.cluster.cluster import Cluster
from p2pkit.core import Address, ClusterError, Crashed, Node, P2PError
from p2pkit.core.errors import CrashWarning, close_on_error
from p2pkit.core.guide import Guide
from p2pkit.core.state import state_of
from p2pkit.faults import Constant
from p2pkit.observe import check
from p2pkit.observe.verdict import Verdict
from p2pkit.protocols.registry import describe, listing_of
from p2pkit.scenes.director import director
from p2pkit.scenes.scenario import NODES, SETTLE_S, ScenarioRun
from p2pkit.scenes.slides import Part

LATENCY_S = 0.05
"""Of every link, so that messages that are sent together arrive together."""

MAX_MESSAGES = 20_000
"""Of a scenario: an edit can make messages multiply without end."""

LOOKUPS = 20
MAX_KEYS = 3
"""How many lookups, and how many stored keys, `verdicts` checks."""


def guide_cluster(kind: type[Any], guide: Guide, seed: int, **changes: Any) -> Cluster:
    """Return a cluster on which a guide's script can run; the caller closes it."""
    options = {**guide.options, **changes, **_fixed_options(seed)}
    cluster = Cluster(kind, guide.nodes, **options)
    with close_on_error(cluster):
        cluster.wait_ready()
        cluster.run.scene_latency_s = LATENCY_S
        cluster.link(latency=Constant(LATENCY_S))
        if not director(cluster).is_guide_confirmed:
            director(cluster).confirm_guide()
    return cluster


def _fixed_options(seed: int) -> dict[str, Any]:
    return {"carrier": "virtual", "seed": seed, "progress": "none"}


def play(scenario: ScenarioRun) -> tuple[Cluster, list[str]]:
    """Run a whole scenario; return its cluster, and a sentence on each problem.

    The cluster follows its calls, and the caller closes it.
    """
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # of failed joins and crashes
        cluster = scenario.join()
        problems = [cluster.problem] if cluster.problem else []
        with close_on_error(cluster), _limited_messages(cluster):
            try:
                for statement in scenario.statements:
                    result = scenario.execute(statement)
                    if isinstance(statement, ast.Assert) and not result:
                        problems.append(f"FAILED: {scenario.text_of(statement)}")
                cluster.advance(SETTLE_S)
            except P2PError as error:
                problems.append(f"The scenario failed: {error}".partition("\n")[0])
    return cluster, problems


@contextmanager
def _limited_messages(cluster: Cluster) -> Iterator[None]:
    carrier: Any = cluster.run.carrier
    usual = carrier.simulation.between_batches

    def stop_a_storm() -> None:
        if carrier.messages_sent() > MAX_MESSAGES:
            reason = f"it was stopped after more than {MAX_MESSAGES:,} messages"
            raise ClusterError(reason)

    carrier.simulation.between_batches = stop_a_storm
    try:
        yield
    finally:
        carrier.simulation.between_batches = usual


def verdicts(cluster: Cluster) -> list[Verdict]:
    """Return the verdicts of the oracles that can read a cluster's class.

    Some run lookups, which change the cluster.
    """
    all_verdicts = []
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", CrashWarning)  # the first verdict lists them
        for oracle in _oracles(cluster):
            with suppress(P2PError):  # a node crashed while the oracle ran
                all_verdicts.append(oracle(cluster))
    all_verdicts.insert(0, _no_crashes(cluster))
    return [verdict for verdict in all_verdicts if verdict.outcome != "inconclusive"]


def _no_crashes(cluster: Cluster) -> Verdict:
    crashes: dict[str, Any] = {x.node: x.event for x in cluster.trace.of(Crashed)}
    detail = next((event.sentence(name) for name, event in crashes.items()), "")
    return Verdict("no node crashes", len(cluster) - len(crashes), len(cluster), detail)


def _oracles(cluster: Cluster) -> Iterator[Callable[[Cluster], Verdict]]:
    yield from (check.connected, check.buckets, check.ring, check.fingers)
    state = state_of(cluster.protocol_class)
    if state is None or state.distance is None:
        return
    nodes = cluster.snapshot(details=True).alive
    keys = {key for node in nodes for key in (node.details or {}).get("items", ())}
    for key in sorted(keys)[:MAX_KEYS]:
        yield partial(check.holders, key=key)
    yield partial(check.k_closest, lookups=LOOKUPS)


# The rehearsal.


class _Differs(BaseException):
    """Ends a rehearsal from inside a node's call, which catches every `Exception`."""


class _Transcript(ChainedTap):
    """The messages and slides of a rehearsal, which must be the `expected` ones."""

    def __init__(self, expected: Sequence[Any] | None = None) -> None:
        self.entries: list[Any] = []
        self._expected = expected

    def rehearse(
        self,
        cluster: Cluster,
        parts: Sequence[Part],
        idle_s: float = 0.0,
        joins: int = 0,
    ) -> None:
        """Add nodes, run parts of the guide, and let time pass; close the cluster."""
        carrier: Any = cluster.run.carrier
        self._now = carrier.now
        # The first watcher replaces the tap, so one stays for the whole rehearsal.
        with cluster, cluster.run.watching.open_feed(0):
            self._next_tap = carrier.simulation.tap
            carrier.simulation.tap = self
            if joins:
                cluster.add(joins)
            for part in parts:
                for drawn in director(cluster).run_guide(part):
                    self._add((drawn.text, drawn.scene.looks, set(drawn.scene.edges)))
            cluster.advance(idle_s)
            self._add([node.state for node in cluster])

    def sent(self, node: Node, to: Address, message: Any, data: bytes) -> None:
        super().sent(node, to, message, data)
        self._add((self._now(), node.name, to, bytes(data)))

    def _add(self, entry: Any) -> None:
        index = len(self.entries)
        self.entries.append(entry)
        if self._expected is not None and self._expected[index : index + 1] != [entry]:
            raise _Differs


def _rehearse(kind: type[Any], seed: int, expected: list[Any] | None) -> list[Any]:
    guide = describe(kind).guide
    assert isinstance(guide, Guide)
    assert guide._listing is not None
    transcript = _Transcript(expected)
    if guide.options.get("converged"):  # that start would hide how the class joins
        options = {**guide.options, **_fixed_options(seed), "converged": False}
        founder = Cluster(kind, 1, **options)
        with close_on_error(founder):
            founder.start()
        transcript.rehearse(founder, [], joins=NODES - 1)
    cluster = guide_cluster(kind, guide, seed)
    transcript.rehearse(cluster, ["script", "action"], guide._listing.idle_s)
    if changes := guide._listing.other_options:
        transcript.rehearse(guide_cluster(kind, guide, seed, **changes), ["action"])
    return transcript.entries


@lru_cache(maxsize=8)
def _published_transcript(kind: Any, seed: int) -> list[Any]:
    return _rehearse(kind, seed, None)


def behaves_as_listing(kind: type[Any], seed: int) -> bool:
    """Return whether a class's guide holds for it; so it does unless it is a copy."""
    listing = listing_of(kind)
    if listing is None or kind is listing.protocol_class:
        return True
    published: Any = listing.protocol_class
    expected = _published_transcript(published, seed)
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")  # the run that is shown reports crashes
            return _rehearse(kind, seed, expected) == expected
    except _Differs, P2PError:
        return False
