"""Epidemic experiments: gossip in virtual time, one run per call.

Each function builds the nodes, spreads a rumor, and returns the measurements. A curve
needs several seeds at each point, which `repeat` provides. Show one in a notebook with
``listing("p2pkit.classroom.experiments.epidemics", "rumor")``.
"""

from collections.abc import Callable, Iterable
from dataclasses import asdict
from statistics import variance
from typing import TYPE_CHECKING, Any

from p2pkit.classroom.experiments import SmallNetwork, sweep_rows
from p2pkit.core import Address, Record
from p2pkit.core.driver import seeded
from p2pkit.core.topologies import Links
from p2pkit.observe.epidemic import Epidemic, epidemic
from p2pkit.observe.snapshot import total
from p2pkit.protocols.averaging import PairwiseAveraging, PushSum
from p2pkit.protocols.rumor import Cooled, Learned, NaiveGossip, Rumor, rumor_id

if TYPE_CHECKING:
    import pandas as pd

ROUND_S = 1.0
LATENCY_S = 0.01
"""One-way latency: a hundredth of a round, so that exchanges rarely overlap."""

INSTANT_S = 1e-7
"""A latency so short that exchanges are effectively atomic, as in the papers."""

PAYLOAD = b"the news"


class GossipNetwork(SmallNetwork):
    """Gossip nodes with fixed views: their neighbors in `links`, or else all nodes."""

    def __init__(
        self,
        protocol: Any,
        sites: int,
        seed: int,
        links: Links | None = None,
        latency_s: float = LATENCY_S,
        **settings: Any,
    ) -> None:
        self.infective = self.informed = 0  # counts of infective and of informed nodes
        if "round_s" in protocol.Config.__struct_fields__:
            settings.setdefault("round_s", ROUND_S)
        self.config = protocol.Config.of(**settings)
        super().__init__(
            protocol,
            sites,
            seed,
            self.config,
            port=7000,
            latency_s=latency_s,
            has_small_ids=True,
        )
        places = tuple(node.me.address for node in self.nodes)
        known: list[list[Address]] = [[] for _ in places]
        for a, b in links or ():
            if max(a, b) >= sites:
                reason = f"the link {a, b} needs more than {sites} nodes: raise `sites`"
                raise ValueError(reason)
            known[a].append(places[b])
            known[b].append(places[a])
        for node, view in zip(self.nodes, known, strict=True):
            node.protocol.bootstrap(places if links is None else tuple(view))

    def saw(self, record: Record) -> None:
        """Store a record, and update the counts of informed and infective nodes."""
        super().saw(record)
        if isinstance(record.event, Learned):
            self.infective += 1
            self.informed += 1
        elif isinstance(record.event, Cooled):
            self.infective -= 1

    def outcome(self) -> Epidemic:
        """Return the statistics of the rumor's spread."""
        names = {node.name for node in self.nodes}
        sent = total(node.counters for node in self.nodes)
        round_s = getattr(self.config, "round_s", LATENCY_S)
        return epidemic(self.records, rumor_id(PAYLOAD), names, sent, round_s)


def rumor(
    seed: int,
    sites: int = 1000,
    links: Links | None = None,
    most_rounds: int = 1000,
    **settings: Any,
) -> Epidemic:
    """Spread one rumor until no node is spreading it, or all nodes know it.

    `sites` is the number of nodes and `links` the topology, by default complete. The
    run stops after `most_rounds`. `**settings` configure rumor mongering, such as
    ``mode="pull"`` or ``k=3``.
    """
    world = GossipNetwork(Rumor, sites, seed, links, **settings)
    world.nodes[0].protocol.publish(PAYLOAD)
    for _ in range(most_rounds):
        done = world.informed == sites and world.config.forget == "never"
        if done or not world.infective:
            break
        world.sim.advance(world.config.round_s)
    return world.outcome()


def naive(
    seed: int, sites: int = 1000, tellings: float = 3.0, links: Links | None = None
) -> Epidemic:
    """Spread one rumor by naive gossip until no messages remain.

    `seed`, `sites` and `links` are as for `rumor`. `tellings` is the mean fanout in a
    complete graph.
    """
    probability = min(1.0, tellings / max(sites - 1, 1))
    world = GossipNetwork(NaiveGossip, sites, seed, links, probability=probability)
    world.nodes[0].protocol.publish(PAYLOAD)
    heard = 0
    while world.informed > heard:
        heard = world.informed
        world.sim.advance(LATENCY_S)
    return world.outcome()


def uninformed_share(
    seed: int, sites: int = 1000, unaware: float = 0.05, mode: str = "pull"
) -> float:
    """Return the uninformed fraction after one gossip round, starting at `unaware`."""
    world = GossipNetwork(Rumor, sites, seed, mode=mode, feedback=False, forget="never")
    aware = sites - round(unaware * sites)
    for node in seeded(seed, "aware").sample(world.nodes, aware):
        node.protocol.publish(PAYLOAD)
    world.sim.advance(ROUND_S + ROUND_S / 2)
    return 1 - world.informed / sites


def unaware(
    seed: int, sites: int = 1000, rounds: int = 20, **settings: Any
) -> list[float]:
    """Spread one rumor; return the fraction of uninformed nodes after each round.

    `seed`, `sites` and `**settings` are as for `rumor`. The result has ``rounds + 1``
    values, starting with the initial one.
    """
    world = GossipNetwork(Rumor, sites, seed, **settings)
    world.nodes[0].protocol.publish(PAYLOAD)
    fractions = [1 - world.informed / sites]
    world.sim.advance(world.config.round_s / 2)
    for _ in range(rounds):
        world.sim.advance(world.config.round_s)
        fractions.append(1 - world.informed / sites)
    return fractions


def averaging(
    seed: int,
    sites: int = 1000,
    pairing: str = "sequential",
    cycles: int = 10,
    **settings: Any,
) -> list[float]:
    """Average random numbers; return the variance of the estimates after each cycle.

    The first value is the initial variance. `pairing` is a pairing mode of pairwise
    averaging, or ``"push-sum"``. A cycle has one exchange per site: one round, or two
    matchings.
    """
    protocol: Any = PushSum if pairing == "push-sum" else PairwiseAveraging
    if protocol is PairwiseAveraging:
        settings["pairing"] = pairing
    world = GossipNetwork(protocol, sites, seed, None, INSTANT_S, **settings)
    draw = seeded(seed, "values").gauss
    for node in world.nodes:
        node.protocol.hold(draw(0.0, 1.0))
    rounds = 2 if pairing == "matching" else 1
    world.sim.advance(world.config.round_s * (1 - 1e-4))
    variances = []
    for _ in range(cycles + 1):
        variances.append(variance(node.protocol.estimate() for node in world.nodes))
        world.sim.advance(rounds * world.config.round_s)
    return variances


def repeat(
    one_run: Callable[..., Any],
    name: str,
    values: Iterable[Any],
    seeds: Iterable[int],
    **conditions: Any,
) -> "pd.DataFrame":
    """Repeat an experiment for every value of one condition and for every seed.

    `one_run`: an experiment such as `rumor`. `name`: the condition that varies.
    `values`: its values. `seeds`: at least ten for a curve. `**conditions`: the fixed
    conditions. Returns a DataFrame with one row per run: the condition, the seed and
    the result; for an `Epidemic` also `residue`, `traffic` and `redundancy`.
    """

    def rows_of(seed: int, **conditions: Any) -> list[dict[str, Any]]:
        result = one_run(seed, **conditions)
        if not isinstance(result, Epidemic):
            return [{"result": result}]
        more = ("residue", "traffic", "redundancy")
        return [asdict(result) | {metric: getattr(result, metric) for metric in more}]

    return sweep_rows(rows_of, {name: values}, seeds, **conditions)
