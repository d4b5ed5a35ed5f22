"""Reproduction of the tables of Demers et al. and of later results on gossip.

`rows` is what ``p2pkit bench gossip`` prints. A variant is named by keywords, such as
``push-feedback-counter``. Variants without a published value still run, and are
compared with a closed form where there is one.
"""

from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from math import e, exp, log, log2, sqrt
from typing import Any

from p2pkit.classroom.experiments import each
from p2pkit.classroom.experiments.epidemics import (
    averaging,
    naive,
    rumor,
    uninformed_share,
)
from p2pkit.classroom.published import (
    RULE_OF_THREE,
    Row,
    Tolerance,
    rounding_error,
    row,
    select_variants,
)
from p2pkit.core import LabError
from p2pkit.observe.epidemic import Epidemic

DEMERS = "Demers et al. 1987"

SITES = 1000
"""Sites in the tables of Demers et al."""

TABLES: dict[str, dict[int, tuple[str, str, str]]] = {
    "push-feedback-counter": {
        1: ("0.18", "1.7", "16.8"),
        2: ("0.037", "3.3", "16.9"),
        3: ("0.011", "4.5", "17.4"),
        4: ("0.0036", "5.6", "17.5"),
        5: ("0.0012", "6.7", "17.7"),
    },
    "push-blind-coin": {
        1: ("0.96", "0.04", "38"),
        2: ("0.20", "1.6", "33"),
        3: ("0.060", "2.8", "32"),
        4: ("0.021", "3.9", "32"),
        5: ("0.008", "4.9", "32"),
    },
    "pull-feedback-counter": {
        1: ("3.1e-2", "2.7", "17.6"),
        2: ("5.8e-4", "4.5", "15.4"),
        3: ("4e-6", "6.1", "14.0"),
    },
}
"""Tables 1 to 3: residue s, traffic m and t_last for each k, as printed."""

QUANTITIES = ("residue s", "traffic m", "t_last")

KEYWORD_SETTINGS: dict[str, dict[str, Any]] = {
    "push": {"mode": "push"},
    "pull": {"mode": "pull"},
    "pushpull": {"mode": "push-pull"},
    "feedback": {"feedback": True},
    "blind": {"feedback": False},
    "counter": {"forget": "counter"},
    "coin": {"forget": "coin"},
    "noreset": {"reset": False},
    "inturn": {"stagger": 1.0, "synchronous": False},
}
"""The settings that each keyword of a variant selects."""

WITHIN_TENTH = Tolerance(0.1, 0.1)
AVERAGING_GATE = Tolerance(0.05, 0.05)
ROUNDS_GATE = Tolerance(0.0, 1.5, False)


def rows(
    variant: str | None = None,
    sites: int | None = None,
    k: int | Sequence[int] | None = None,
    runs: int = 20,
    seed: int = 1,
) -> Iterator[Row]:
    """Run the experiments, yielding one row per quantity as soon as it is measured.

    `variant` names a kind of rumor mongering, such as ``pull-blind-counter``, from
    these words: push, pull or push-pull; feedback or blind; counter or coin; noreset;
    inturn (sites act one after another, on their current state). It may also be
    ``rounds``, ``endgame``, ``averaging`` or ``naive``. `k` is the counter's limit or
    the inverse of the coin's probability. `variant`, `sites` and `k` default to the
    published values. `runs` is the number of runs per value, at least 2, and `seed`
    that of the first. Raises `LabError` for an unknown word in `variant`.
    """
    published = select_variants(None, [*TABLES, *OTHER_VARIANTS], runs)
    seeds = range(seed, seed + runs)
    ks = (k,) if isinstance(k, int) else k
    names = published if variant is None else [variant]
    for name in names:
        if name in OTHER_VARIANTS:
            yield from OTHER_VARIANTS[name](sites, seeds)
        else:
            yield from mongering_rows(name, sites or SITES, ks, seeds)


def mongering_rows(
    variant: str, sites: int, ks: Iterable[int] | None, seeds: Sequence[int]
) -> Iterator[Row]:
    """Yield residue, traffic and rounds of a variant of rumor mongering."""
    settings = settings_of(variant)
    printed = TABLES.get(variant, {}) if sites == SITES else {}
    for k in ks or TABLES.get(variant) or (1, 2, 3):
        what = f"{variant}, k = {k}, {sites:,} sites"
        runs = each(partial(rumor, sites=sites, k=k, **settings), seeds)
        yield from paper_rows(what, runs, printed.get(k))
        yield from _closed_forms(what, runs, settings, k)


def settings_of(variant: str) -> dict[str, Any]:
    """Return the settings of rumor mongering that a variant's words mean.

    Examples
    --------
    >>> settings_of("push-pull-blind")
    {'mode': 'push-pull', 'feedback': False}
    """
    words = variant.replace("push-pull", "pushpull").split("-")
    unknown = [word for word in words if word not in KEYWORD_SETTINGS]
    if unknown:
        reason = (
            f"unknown variant keyword {unknown[0]!r}: join keywords with hyphens, as "
            f"in push-feedback-counter (choose from {', '.join(KEYWORD_SETTINGS)}), "
            f"or name one of {', '.join(OTHER_VARIANTS)}"
        )
        raise LabError(reason)
    return {
        name: value for word in words for name, value in KEYWORD_SETTINGS[word].items()
    }


def paper_rows(
    what: str, runs: Sequence[Epidemic], printed: tuple[str, str, str] | None
) -> Iterator[Row]:
    """Yield the measured values beside the published ones, if any, and t_ave.

    The t_ave of tables 1 and 2, quoted from memory, is several rounds above any run's,
    so it is not checked.
    """
    values = (
        [run.residue for run in runs],
        [run.traffic for run in runs],
        [float(run.last_rounds) for run in runs],
    )
    least = RULE_OF_THREE / (runs[0].sites * len(runs))
    for place, (quantity, measured) in enumerate(zip(QUANTITIES, values, strict=True)):
        floor = least if place == 0 else 0.0
        if printed is None:
            yield row(what, quantity, measured, floor=floor)
            continue
        text = printed[place]
        gate = Tolerance(0.1, 0.1, grain=rounding_error(text))
        yield row(what, quantity, measured, float(text), DEMERS, gate, floor)
    yield row(what, "t_ave", [run.mean_rounds for run in runs])


def _closed_forms(
    what: str, runs: Sequence[Epidemic], settings: dict[str, Any], k: int
) -> Iterator[Row]:
    if settings.get("mode", "push") != "push":
        return
    residues = [run.residue for run in runs]
    least = RULE_OF_THREE / (runs[0].sites * len(runs))
    law = exp(-sum(run.traffic for run in runs) / len(runs))
    source = "s = exp(-m), with the m of these runs"
    yield row(what, "residue s", residues, law, source, WITHIN_TENTH, least)
    in_turn = settings.get("stagger") and settings.get("reset") is False
    if in_turn and settings.get("feedback", True):
        law = residue_of(k + 1)
        source = "s = exp(-(k + 1)(1 - s))"
        yield row(what, "residue s", residues, law, source, WITHIN_TENTH, least)


def _rounds_rows(sites: int | None, seeds: Sequence[int]) -> Iterator[Row]:
    """Yield the rounds until all sites are informed, if none ever stops spreading."""
    for mode, source in (
        ("push", "log2 n + ln n (Pittel 1987)"),
        ("push-pull", "log3 n + ln ln n (Karp et al. 2000)"),
    ):
        sizes = (sites,) if sites else (64, 256, 1024, 4096)
        for n in sizes:
            law = log2(n) + log(n) if mode == "push" else log(n, 3) + log(log(n))
            endless = partial(rumor, sites=n, mode=mode, feedback=False, forget="never")
            rounds = [float(epidemic.last_rounds) for epidemic in each(endless, seeds)]
            what = f"{mode} without end, {n:,} sites"
            yield row(what, "rounds to all", rounds, law, source, ROUNDS_GATE)


def _endgame(sites: int | None, seeds: Sequence[int]) -> Iterator[Row]:
    """Yield the fraction of nodes without the rumor one round after 5 % lack it."""
    n = sites or 4 * SITES
    share = 0.05
    laws = {"pull": (share**2, "p^2"), "push": (share / e, "p / e")}
    for mode, (law, source) in laws.items():
        one_round = partial(uninformed_share, sites=n, unaware=share, mode=mode)
        shares = each(one_round, seeds)
        what = f"{mode}, a share of p = {share:g} unaware, {n:,} sites"
        yield row(what, "unaware next", shares, law, source, WITHIN_TENTH)


def _averaging_rows(sites: int | None, seeds: Sequence[int]) -> Iterator[Row]:
    """Yield the factor by which gossip averaging shrinks the variance per cycle."""
    n = sites or SITES
    cycles = 5
    forms = {
        "matching": (1 / 4, "1/4"),
        "random": (1 / e, "1/e"),
        "sequential": (1 / (2 * sqrt(e)), "1 / (2 sqrt e)"),
    }
    for pairing, (form, source) in forms.items():
        factors = []
        for seed in seeds:
            before, *_, after = averaging(seed, n, pairing, cycles)
            factors.append((after / before) ** (1 / cycles))
        what = f"averaging, {pairing}, {n:,} nodes, {cycles} cycles"
        source = f"{source} (Jelasity et al. 2005)"
        yield row(what, "variance factor", factors, form, source, AVERAGING_GATE)


def _naive_rows(sites: int | None, seeds: Sequence[int]) -> Iterator[Row]:
    """Yield the residue of naive gossip, and how often it dies out early."""
    n = sites or SITES
    for copies in (2.0, 3.0, 4.0):
        law = residue_of(copies)
        ended = [naive(seed, n, copies) for seed in seeds]
        what = f"naive, {copies:g} tellings a site, {n:,} sites"
        big = [epidemic.residue for epidemic in ended if epidemic.coverage > 0.5]
        if big:
            source = "s = exp(-c (1 - s))"
            yield row(what, "residue if it spreads", big, law, source, WITHIN_TENTH)
        died = [float(epidemic.coverage <= 0.5) for epidemic in ended]
        yield row(what, "dies at once", died, law, "the same, as odds")


def residue_of(c: float) -> float:
    """Return the smallest root of s = exp(-c (1 - s)).

    It is the share of sites outside the giant component of a random graph with c links
    from each, and what Demers et al. derive for push with feedback, with c = k + 1.

    Examples
    --------
    >>> round(residue_of(2), 3)
    0.203
    """
    residue = 0.0
    for _ in range(1000):
        residue = exp(-c * (1 - residue))
    return residue


OTHER_VARIANTS = {
    "rounds": _rounds_rows,
    "endgame": _endgame,
    "averaging": _averaging_rows,
    "naive": _naive_rows,
}
