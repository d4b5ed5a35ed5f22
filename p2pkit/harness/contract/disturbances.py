"""The disturbances of the overlay contract; ``docs/contract.md`` describes each."""

from collections.abc import Callable
from functools import cache, partial
from typing import Any

from p2pkit.cluster.injection.kinds import FAULTS
from p2pkit.core import P2PError
from p2pkit.core.context import is_public_method
from p2pkit.core.description import Contract
from p2pkit.faults.churn import ARRIVE, Churn, Memoryless, Turnover
from p2pkit.faults.link import Bandwidth, Uniform
from p2pkit.harness.contract.claims import (
    LINK,
    SPREAD_S,
    Cell,
    has_fixed_topology,
    make_cluster,
)
from p2pkit.harness.faults.aims import MAX_COPIES, AimInjector
from p2pkit.harness.faults.nemesis import Nemesis
from p2pkit.harness.trials.trial import Trial

# A nemesis draws several rounds of faults, as the triggers of one may never occur.
MIN_NEMESIS_ROUNDS = 4
MAX_NEMESIS_ROUNDS = 100
MIN_FAULTS = 10


SLOW_UPLINK_BYTES_PER_S = 7_000
"""56 kbit/s. The uplinks stay slow, since congestion would end with the limit."""

CONCURRENT_WRITES = 4

LONG_LATENCY = Uniform(0.15, 0.2)
"""One way, as between continents. The links stay long, with unlimited bandwidth."""


def _outage(seconds: float, cell: Cell, node: int | None = None) -> None:
    nodes = cell.alive()
    node = nodes[0] if node is None else node
    others = [peer for peer in nodes if peer != node]
    with cell.cluster.partition([[node], others]):
        cell.work(seconds, [node, others[0]])


def _partition(seconds: float, cell: Cell) -> None:
    nodes = cell.alive()
    with cell.cluster.partition([nodes[::2], nodes[1::2]]):
        cell.work(seconds, nodes)


def _restart_some(cell: Cell) -> None:
    nodes = cell.alive()[::3]
    cell.cluster.kill(nodes)
    cell.work(60.0)
    cell.cluster.restart(nodes)


def _restart_all(cell: Cell) -> None:
    nodes = cell.alive()
    cell.cluster.kill(nodes)
    cell.cluster.advance(10.0 if cell.cluster.run.is_virtual else 1.0)
    cell.cluster.restart(nodes)


def _lose_bootstrap_node(cell: Cell) -> None:
    cell.cluster.kill(0)
    _outage(300.0, cell, node=1)  # it joined through the first node alone


def _grow(cell: Cell) -> None:
    cluster = cell.cluster
    if new := cell.dead():  # a fixed topology has had their addresses from the start
        cluster.restart(new, keep_state=False)
    else:
        new = list(range(len(cluster), 10 * len(cluster)))
        cluster.add(len(new))
    cell.set_up(new)
    cell.work(10.0)


def _leave(cell: Cell) -> None:
    cluster = cell.cluster
    ring = sorted(cluster, key=lambda node: node.id)
    first = cell.rng.randrange(len(ring))
    for node in (2 * ring)[first : first + min(6, len(ring) // 2)]:
        if is_public_method(cluster.protocol_class, "leave"):
            node.leave()
        cluster.stop(node.name)


def _churn(cell: Cell) -> None:
    model = Churn(session=Memoryless(mean_s=300.0), downtime=Memoryless(mean_s=60.0))
    with cell.cluster.churn(model, cell.alive()):
        cell.work(900.0, writes=24)
    cell.cluster.restart(cell.dead())


def _lose_disks(cell: Cell) -> None:
    for node in cell.alive():
        cell.cluster.restart(node, keep_state=False)
        cell.set_up([node])
        cell.work(60.0, writes=1)


def _turn_over(cell: Cell) -> None:
    cluster = cell.cluster
    lasts_s = 900.0
    model = Turnover(session=Memoryless(mean_s=900.0))
    first_ids = [node.id for node in cluster]
    if not has_fixed_topology(cluster.protocol_class, cell.contract):
        with cluster.churn(model):
            cell.work(lasts_s, writes=24)
        cell.set_up(x for x in cell.alive() if cluster[x].id != first_ids[x])
        return
    began_s = cluster.now()
    for change in model.changes(cell.rng, cell.alive(), lasts_s):
        if change.what == ARRIVE:  # at the address that its neighbors expect
            cell.work(max(0.0, began_s + change.at_s - cluster.now()), writes=1)
            cluster.restart(change.node, keep_state=False)
            cell.set_up([change.node])


def _slow_down_uplinks(cell: Cell) -> None:
    cell.cluster.link(bandwidth=Bandwidth(SLOW_UPLINK_BYTES_PER_S))
    nodes = cell.alive()
    if cell.contract.write is not None:
        for _ in range(CONCURRENT_WRITES):
            cell.begin(cell.write, nodes[0])
    cell.work(60.0, nodes)


def _lengthen_links(cell: Cell) -> None:
    cell.cluster.link(latency=LONG_LATENCY)
    cell.work(60.0)


def _nemesis(cell: Cell) -> None:
    cluster = cell.cluster
    faults = 0
    protocol: Any = cluster.protocol_class
    trial = _nemesis_trial(protocol, cell.contract, len(cluster))
    for rounds in range(1, MAX_NEMESIS_ROUNDS + 1):
        mix = trial.mix(cell.rng.getrandbits(32))
        at_once = (len(cluster) - 1) // 2
        injector = AimInjector(cluster.run, mix.aims, cell.rng, at_once, MAX_COPIES)
        cell.work(mix.lasts_s)
        faults += sum(not FAULTS[step.do].sets_latency for step in injector.steps)
        if rounds >= MIN_NEMESIS_ROUNDS and faults >= MIN_FAULTS:
            return
    reason = f"the nemesis injected only {faults} faults in {MAX_NEMESIS_ROUNDS} rounds"
    raise P2PError(reason)


@cache
def _nemesis_trial(protocol: type[Any], contract: Contract, nodes: int) -> Trial:
    """Return a trial with the contract's calls, from which a nemesis learns to aim."""
    with make_cluster(protocol, contract, nodes, 0, "virtual") as cluster:
        cell = Cell(cluster.wait_ready(), contract)
        cell.set_up(cell.alive())
        cell.judge(SPREAD_S)
        args_by_verb: dict[str, list[tuple[Any, ...]]] = {}
        for call in cluster.history:
            args_by_verb.setdefault(call.verb, []).append(call.args)
    calls = {
        verb: partial(lambda some, rng: rng.choice(some), some)
        for verb, some in (args_by_verb or {"inspect": [()]}).items()
    }
    options: dict[str, Any] = {"link": LINK, **contract.options}
    return Trial(protocol, calls, [], nodes=nodes, chaos=Nemesis(), **options)


DISTURBANCES: dict[str, Callable[[Cell], None]] = {
    "short-outage": partial(_outage, 16.0),
    "long-outage": partial(_outage, 900.0),
    "partition-45s": partial(_partition, 45.0),
    "partition-10m": partial(_partition, 600.0),
    "partition-2h": partial(_partition, 7200.0),
    "restart-some": _restart_some,
    "restart-all": _restart_all,
    "bootstrap-loss": _lose_bootstrap_node,
    "growth": _grow,
    "leaves": _leave,
    "churn": _churn,
    "nemesis": _nemesis,
    "slow-uplinks": _slow_down_uplinks,
    "long-links": _lengthen_links,
    "lost-disks": _lose_disks,
    "turnover": _turn_over,
}

ON_SOCKETS = "short-outage", "restart-all"
"""The disturbances that also run in real time."""
