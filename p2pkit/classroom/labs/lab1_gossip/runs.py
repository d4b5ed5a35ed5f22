"""Helpers that the checks of lab 1 use to analyze a run."""

from collections.abc import Mapping
from math import sqrt

from p2pkit.classroom.labs.lab1_gossip.wire import Tell
from p2pkit.core.driver import seeded
from p2pkit.harness import Overlay, Run

# Statistical margins of the checks.

STDDEV_BY_C: Mapping[int, float] = {2: 0.08, 3: 0.04}

DEFAULT_STDDEV = 0.022
"""Standard deviation of the coverage between runs, by the c of ``s = exp(-c (1 - s))``,
and for any higher c. Measured on the reference solution at 48 stations over 200 seeds;
it falls with the square root of the number of stations."""

MEASURED_NODES = 48

DEVIATIONS = 4.0
"""Margin in standard deviations: a correct solution fails once in 16,000 cases."""

SLACK = 0.012
"""Allowance for finite size, since the theory assumes infinitely many stations: the
reference solution is off by 1.1 % at 48 stations with c = 2, and by less elsewhere."""


def margin_for(c: int, nodes: int, runs: int) -> float:
    """Return how far the mean over `runs` runs of `nodes` nodes may be from theory.

    `c` is the number of copies sent per informed node: the fanout, or k + 1.
    """
    spread = STDDEV_BY_C.get(c, DEFAULT_STDDEV) * sqrt(MEASURED_NODES / nodes)
    return SLACK + DEVIATIONS * spread / sqrt(runs)


def informed(run: Run) -> set[str]:
    """Return the origin and the nodes that received its rumor, per the journal."""
    texts = [act.args[0] for act in run.scenario.acts[:1]]  # none in an empty run
    heard = run.journal.of("heard", Tell)
    return {run.scenario.name(0), *(x.node for x in heard if x.message.body in texts)}


def with_labels(run: Run) -> Run:
    """Label each node of a run for the view, with the hops of its first copy."""
    source = run.names[0]
    run.roles[source] = "source"
    run.label(source, "informed", "orange", badge="0")
    first = run.journal.first_heard(Tell)
    for name in run.names[1:]:
        run.label(name, "not reached", "gray")
        if copy := first.get(name):
            run.label(name, "informed", "orange", copy.at_s, str(copy.message.hops))
    return run


def rumor_texts(seed: int) -> tuple[bytes, bytes]:
    """Return two random rumor texts, which a node cannot guess without receiving."""
    rng = seeded(seed, "texts")
    storm, ice = (rng.randrange(10**6) for _ in range(2))
    return b"storm no. %06d" % storm, b"ice no. %06d" % ice


def spread_overlay(
    run: Run, title: str = "The path of the rumor in the last run"
) -> Overlay:
    """Return a picture of the nodes reached, each linked to its first sender."""
    heard = informed(run)
    first = run.journal.first_heard(Tell)
    groups = {n: "informed" if n in heard else "not reached" for n in run.names}
    links = tuple((entry.peer, name) for name, entry in first.items())
    return Overlay(f"{title}: {len(heard)} of {len(groups)}", groups, links)
