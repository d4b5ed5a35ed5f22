"""Run one disturbance of the overlay contract, and judge the protocol."""

import warnings
from collections.abc import Container
from dataclasses import replace
from typing import Any

from p2pkit.core import CrashWarning, P2PError
from p2pkit.core.description import Contract
from p2pkit.core.driver import infrequent_gc
from p2pkit.harness.checkers.judging import no_crash
from p2pkit.harness.contract.claims import (
    CLAIMS,
    MAX_WRITERS,
    SPREAD_S,
    Cell,
    has_fixed_topology,
    make_cluster,
)
from p2pkit.harness.contract.disturbances import DISTURBANCES, ON_SOCKETS
from p2pkit.harness.support import validation
from p2pkit.harness.support.validation import is_integer, require
from p2pkit.harness.trials.arguments import require_protocol
from p2pkit.observe.verdict import Verdict
from p2pkit.protocols.registry import describe

DEFAULT_NODES = 10
MIN_NODES = 6


def check_contract(
    protocol: type[Any],
    disturbance: str,
    seed: int = 0,
    *,
    name: str | None = None,
    nodes: int = DEFAULT_NODES,
    carrier: str = "virtual",
) -> Verdict:
    """Run one disturbance, and return whether the protocol keeps its contract.

    Parameters
    ----------
    protocol : type
        A class whose description has `contracts`.
    disturbance : str
        Such as ``partition-2h``; an unknown name raises an error that lists all.
    seed : int
        In virtual time the same seed gives the same run.
    name : str, optional
        Which of the protocol's contracts; needed only if it has several.
    nodes : int
        Size of the cluster, at least 6. ``growth`` starts with half as many.
    carrier : {"virtual", "real"}
        On real sockets the cluster does not age, and only ``short-outage`` and
        ``restart-all`` run.

    Returns
    -------
    Verdict
        The first claim that fails, or else the sum of all. If the description declares
        every failure of the run as inherent, ``evidence["inherent"]`` is the reason.
    """
    contract = _find_contract(protocol, name)
    known = list(DISTURBANCES if carrier == "virtual" else ON_SOCKETS)
    require(disturbance in known, f"disturbance must be one of {known}", disturbance)
    is_size = is_integer(nodes) and nodes >= MIN_NODES
    require(is_size, f"nodes must be an integer of at least {MIN_NODES}", nodes)
    require(is_integer(seed), "a seed must be an integer", seed)
    excuses = {
        claim: limitation.reason
        for limitation in contract.inherent
        for claim in limitation.claims
        if disturbance in limitation.disturbances
    }
    size = first = nodes // 2 if disturbance == "growth" else nodes
    if disturbance == "growth" and has_fixed_topology(protocol, contract):
        size *= 10
    cluster = make_cluster(protocol, contract, size, seed, carrier)
    with warnings.catch_warnings(), infrequent_gc(), cluster:
        warnings.simplefilter("ignore", CrashWarning)  # it becomes a verdict
        cluster.kill(range(first, size))
        cell = Cell(cluster, contract)
        try:
            verdicts = _before(cell)
            if all(verdicts.values()):
                DISTURBANCES[disturbance](cell)
                verdicts = _after(cell, disturbance, excuses)
        except P2PError as error:
            verdicts = {"error": Verdict("the run completes", 0, 1, str(error))}
        if not (running := no_crash(cluster)):
            return running
    wrong = {claim: verdict for claim, verdict in verdicts.items() if not verdict}
    for claim, verdict in wrong.items():
        if claim not in excuses:
            return verdict
    for claim, verdict in wrong.items():
        return replace(verdict, evidence={"inherent": excuses[claim]})
    total = sum(verdict.total for verdict in verdicts.values())
    return Verdict("; ".join(CLAIMS[claim] for claim in verdicts), total, total)


def _before(cell: Cell) -> dict[str, Verdict]:
    """Write to the young and to the aged cluster; return the failures, if any."""
    cluster = cell.cluster.wait_ready()
    cell.set_up(cell.alive())
    if cluster.run.is_virtual:
        cluster.advance(SPREAD_S)
        if cell.contract.write is not None:
            cell.at_each(cell.write, cell.alive()[:MAX_WRITERS])
        verdicts = cell.judge_within(1.1 * cell.longest_timer_s() + cell.spread_s())
    else:
        verdicts = cell.judge_within(cell.contract.within_s)
    return {
        f"{claim} before": replace(
            verdict, claim=f"before the disturbance, {verdict.claim}", evidence={}
        )
        for claim, verdict in verdicts.items()
        if not verdict
    }


def _after(cell: Cell, disturbance: str, excused: Container[str]) -> dict[str, Verdict]:
    """Check what the overlay delivers after the disturbance, and then what it costs."""
    contract = cell.contract
    deadline_s = cell.cluster.now() + contract.within_s
    verdicts = cell.judge_within(contract.within_s, excused)
    if contract.holds is not None:
        verdicts["copies"] = cell.judge_copies()
        # On sockets the other claims may hold early, before the copies are repaired.
        may_repair = "copies" not in excused
        while may_repair and not verdicts["copies"] and cell.cluster.now() < deadline_s:
            cell.cluster.advance(1.0)
            verdicts["copies"] = cell.judge_copies()
    if contract.max_idle_ratio is not None and cell.cluster.run.is_virtual:
        verdicts["idle"] = cell.judge_idle_traffic(contract.max_idle_ratio)
    if disturbance == "long-links" and contract.write is not None:
        verdicts["time"] = cell.judge_time()
    return verdicts


def _find_contract(protocol: type[Any], name: str | None) -> Contract:
    """Return a protocol's contract, after validating what it declares."""
    require_protocol(protocol, (), ())
    contracts = describe(protocol).contracts
    require(bool(contracts), "the protocol's description needs contracts", protocol)
    some = [contract for contract in contracts if name in (None, contract.name)]
    names = [contract.name for contract in contracts]
    require(len(some) == 1, f"name must be one of {names}", name)
    [chosen] = some
    is_whole = (chosen.write is None) == (chosen.read is None) and bool(
        chosen.write or chosen.check
    )
    require(is_whole, "a contract needs write and read, or check", chosen)
    validation.require_positive(within_s=chosen.within_s, age_s=chosen.age_s)
    validation.require_counts(readers=1 if chosen.readers is None else chosen.readers)
    if chosen.max_idle_ratio is not None:
        validation.require_positive(max_idle_ratio=chosen.max_idle_ratio)
    counts_copies = chosen.holds is not None and chosen.write is not None
    is_whole = counts_copies or (chosen.holds is None and chosen.copies is None)
    require(
        is_whole, "to count copies, a contract needs write, holds and copies", chosen
    )
    for limitation in chosen.inherent:
        for listed, known in (
            (limitation.disturbances, DISTURBANCES),
            (limitation.claims, CLAIMS),
        ):
            is_known = bool(listed) and set(listed) <= set(known)
            require(is_known, f"an Inherent lists some of {list(known)}", listed)
    return chosen
