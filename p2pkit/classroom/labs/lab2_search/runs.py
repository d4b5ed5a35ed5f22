"""Scenarios for the checks of lab 2, and helpers to analyze their runs."""

from collections.abc import Iterable
from typing import Any

from p2pkit.classroom.labs.lab2_search.wire import Config, Hit, Query, Walk
from p2pkit.core.topologies import Links
from p2pkit.harness import Act, Overlay, Run, Scenario

SEARCH_AT_S = 0.1
TITLE = "Moby-Dick"  # the title that some libraries share


def search(
    links: Links,
    seed: int,
    config: Config,
    asker: int,
    holders: Iterable[int] = (),
    **changes: Any,
) -> Scenario:
    """Return a scenario in which one node searches for a title that `holders` have."""
    acts = [Act(0.0, holder, "share", (TITLE,)) for holder in holders]
    scenario = Scenario(
        nodes=1 + max(max(pair) for pair in links),
        seed=seed,
        config=config,
        links=links,
        acts=(*acts, Act(SEARCH_AT_S, asker, "search", (TITLE,))),
        lasts_s=8.0,
        most_messages=40_000,
    )
    return scenario.but(**changes)


def flood_depths(run: Run, asker: int) -> dict[int, int]:
    """Return the nodes that a flood reached, each with its minimum hop count.

    Counts only queries that the journal shows as received; the origin has depth 0.
    """
    number = {name: i for i, name in enumerate(run.names)}
    met = {asker: 0}
    for entry in run.journal.of("heard", Query):
        hops = entry.message.hops + 1
        node = number[entry.node]
        met[node] = min(hops, met.get(node, hops))
    return met


def with_labels(run: Run, asker: int) -> Run:
    """Label each node of a flood for the view, with its hops from the origin."""
    first = run.journal.first_heard(Query)
    run.roles[run.names[asker]] = "source"
    for name in run.names:
        run.label(name, "not reached", "gray")
    for node, hops in flood_depths(run, asker).items():
        name = run.names[node]
        run.label(name, "reached", "orange", first[name].at_s if hops else 0, str(hops))
    return run


def was_found(run: Run, asker: int) -> bool:
    """Return whether the origin received a hit from a holder and reports it.

    The origin's report alone would prove nothing.
    """
    shares = [act for act in run.scenario.acts if act.verb == "share"]
    holders = {run.scenario.name(act.node) for act in shares}
    came = any(
        entry.node == run.names[asker]
        and entry.peer in holders
        and entry.message.text == TITLE
        for entry in run.journal.of("heard", Hit)
    )
    return came and run.ask(asker, "found", TITLE) > 0


def visited(run: Run, asker: int) -> set[str]:
    """Return the nodes that the walkers visited, including the origin."""
    return {run.names[asker], *(entry.node for entry in run.journal.of("heard", Walk))}


def query_overlay(run: Run, asker: int, title: str) -> Overlay:
    """Return a picture of the nodes queried, each linked to its first sender."""
    first = {**run.journal.first_heard(Walk), **run.journal.first_heard(Query)}
    first.pop(run.names[asker], None)  # a query or a walker may come back
    groups = {n: "asked" if n in first else "not asked" for n in run.names}
    groups[run.names[asker]] = "asker"
    links = tuple((entry.peer, name) for name, entry in first.items())
    return Overlay(f"{title}: {len(first)} of {len(groups) - 1} others", groups, links)
