"""Attacks on privacy. Spies follow the protocol, so their only cost is their nodes."""

from typing import Any

from p2pkit.classroom.matrix.model import Attack, Outcome
from p2pkit.systems.privacy import experiments
from p2pkit.systems.privacy.protocol import Dandelion, Diffusion, Onion

SPY_SHARE = 0.2


def first_spy(seed: int, attacked: bool, protocol: Any) -> Outcome:
    """Measure the precision with which spies name the source of a rumor."""
    spies = SPY_SHARE * attacked
    accuracy = experiments.first_spy(seed, protocol, spies)
    cost = experiments.broadcast_cost(seed, protocol, rumors=2)
    return Outcome(accuracy.precision, 100 * spies, cost.latency_s)


def lookups(seed: int, attacked: bool, onion: bool) -> Outcome:
    """Measure the share of lookups whose key and originator the spies learn."""
    stats = experiments.lookups(seed, SPY_SHARE * attacked, onion)
    return Outcome(stats.exposed, 100 * SPY_SHARE * attacked, stats.latency_s)


def correlation(seed: int, attacked: bool, guards: bool) -> Outcome:
    """Measure the share of users with spies at both ends of one of 40 circuits."""
    stats = experiments.circuits(seed, SPY_SHARE * attacked, guards)
    return Outcome(stats.exposed[-1], 100 * SPY_SHARE * attacked, 0.0)


def census(seed: int, attacked: bool) -> Outcome:
    """Measure the share of a swarm that one observer can list; 0 if not attacked."""
    return Outcome(experiments.swarm_census(seed) if attacked else 0.0, attacked, 0.0)


UNITS = "% of nodes", "s"

ATTACKS = [
    Attack("privacy", "first spy", "precision in naming a rumor's source", first_spy,
           {"protocol": Diffusion},
           {"Dandelion": {"protocol": Dandelion}, "onion routing": {"protocol": Onion}},
           ["Dandelion"], units=UNITS),
    Attack("privacy", "lookup snooping", "share of lookups exposed", lookups,
           {"onion": False}, {"onion routing": {"onion": True}}, ["onion routing"],
           units=UNITS),
    Attack("privacy", "circuit correlation", "share of users exposed", correlation,
           {"guards": False}, {"entry guards": {"guards": True}}, ["entry guards"],
           units=("% of nodes", "")),
    Attack("privacy", "swarm census", "share of a swarm that is listed", census,
           units=("lookup", "")),
]  # fmt: skip
