"""``p2pkit bench privacy``: what spies learn, beside the published figures.

A row passes only if its mean is within a fixed tolerance. The default
numbers of runs keep each tolerance at least three standard errors wide.
"""

import io
from collections.abc import Iterator, Sequence
from contextlib import redirect_stdout
from functools import partial
from math import ceil, inf, log
from statistics import fmean
from typing import Any

from p2pkit.classroom.published import (
    ExperimentOptions,
    Row,
    Tolerance,
    row,
    variant_rows,
)
from p2pkit.cluster import Cluster
from p2pkit.core import LabError
from p2pkit.systems.privacy import experiments
from p2pkit.systems.privacy.protocol import Dandelion, Diffusion, Onion

SPY_SHARES = (0.05, 0.1, 0.2, 0.3)
GATE_10PCT = Tolerance(0.1, 0.1)
GATE_EXACT = Tolerance(0.0, 0.0, is_share=False)

CROWDS = {
    (5, 1): (0.138, 0.235, 0.333, 0.427),
    (20, 4): (0.089, 0.156, 0.230, 0.305),
    (20, 2): (0.030, 0.055, 0.086, 0.120),
}
"""By (honest members, spies): probability of seeing the sender twice in 3 to 6
paths."""

ONION_NODES = 30
ROUNDS = 8


class StrictRow(Row):
    """A row that is checked by its mean, not by its confidence interval."""

    @property
    def ok(self) -> bool | None:
        """Whether the mean is within the tolerance; None if the row is not checked."""
        fields = vars(self).copy()
        fields["error"] = 0.0
        return Row(**fields).ok


def _row(*args: Any) -> Row:
    return StrictRow(**vars(row(*args)))


def rows(
    variant: str | None = None,
    spies: float | Sequence[float] | None = None,
    runs: int | None = None,
    seed: int = 7,
) -> Iterator[Row]:
    """Measure, and yield each row as soon as it is known.

    The variants are Dandelion on a ``line``, Dandelion against ``diffusion``, the model
    of ``crowds``, compromised ``circuits``, and the ``capture`` of an onion on real
    sockets. `spies` is their share of the nodes, or several shares.
    """
    shares = [spies] if isinstance(spies, int | float) else spies or ()
    for share in shares:
        if not 0.01 <= share <= 0.8:
            reason = f"spies={share}: give a share of the nodes from 0.01 to 0.8"
            raise LabError(reason)
    return variant_rows(VARIANTS, variant, runs, seed, spies=spies)


def _measure_line(options: ExperimentOptions) -> Iterator[Row]:
    for share in options.spies or SPY_SHARES:
        p = round(500 * share) / 500
        accuracies = [experiments.line(seed, p) for seed in options.seeds(ceil(6 / p))]
        setting = f"Dandelion on a line of 500, {p:.0%} spies"
        law = p * p / (1 - p)
        precision, recall = zip(*accuracies, strict=True)
        expected = law * log(1 / p), "p^2 ln(1/p) / (1 - p)"
        yield _row(setting, "precision", precision, *expected, GATE_10PCT)
        yield _row(setting, "recall", recall, p, "p", GATE_10PCT)


def _measure_diffusion(options: ExperimentOptions) -> Iterator[Row]:
    for p in options.spies or SPY_SHARES:
        setting = f"100 nodes of degree 16, {p:.0%} spies"
        plain, stems = (
            [experiments.first_spy(seed, kind, p) for seed in options.seeds(10)]
            for kind in (Diffusion, Dandelion)
        )
        for name in experiments.Accuracy._fields:
            before, after = (
                [getattr(accuracy, name) for accuracy in accuracies]
                for accuracies in (plain, stems)
            )
            yield _row(setting, f"diffusion's {name}", before)
            # Require 10 % less: "at most equal" would pass half the time without a
            # stem.
            law = 0.9 * fmean(before), "90 % of diffusion's", Tolerance(inf, 0.0)
            yield _row(setting, f"Dandelion's {name}", after, *law)


def _measure_crowds(options: ExperimentOptions) -> Iterator[Row]:
    gate = Tolerance(0.05, 0.05, grain=0.0005)
    source = "Shmatikov, PRISM case study"
    for (honest, spies), table in CROWDS.items():
        setting = f"Crowds (a model), {honest} honest and {spies} corrupt members"
        for paths, published in enumerate(table, 3):
            run = partial(experiments.crowds, honest=honest, spies=spies, paths=paths)
            shares = [
                run(seed, senders=ceil(500 / published)) for seed in options.seeds(10)
            ]
            what = f"seen twice, {paths} paths"
            yield _row(setting, what, shares, published, source, gate)


def _measure_circuits(options: ExperimentOptions) -> Iterator[Row]:
    for p in options.spies or (0.3,):
        c = round(p * ONION_NODES)
        n = ONION_NODES - 2  # the endpoints are not relays
        if c < 2:
            reason = f"spies={p} is {c} of {ONION_NODES} nodes: a circuit has two ends"
            raise LabError(reason)
        entry = c / n
        last = (c - 1) / (n - 1)
        both = entry * last
        laws = {
            False: (1 - (1 - both) ** ROUNDS, "1 - (1 - q)^r"),
            True: (entry * (1 - (1 - last) ** ROUNDS), "c/n (1 - (1 - (c-1)/(n-1))^r)"),
        }
        for guards, law in laws.items():
            # Variance of one user's share of compromised circuits, over its squared
            # mean.
            variance = 1 / (both * ROUNDS) + guards * (1 / entry - 1)
            seeds = options.seeds(ceil(1000 * variance / (ONION_NODES - c - 1)))
            run = partial(experiments.circuits, rounds=ROUNDS, nodes=ONION_NODES)
            outcomes = [run(seed, p, guards) for seed in seeds]
            how = "with" if guards else "without"
            setting = f"onion routing {how} guards, c = {c} of n = {n}, r = {ROUNDS}"
            shares = [outcome.compromised for outcome in outcomes]
            q = (both, "q = c/n (c-1)/(n-1)")
            yield _row(setting, "circuits compromised", shares, *q, GATE_10PCT)
            exposed = [outcome.exposed[-1] for outcome in outcomes]
            yield _row(setting, "users exposed", exposed, *law, GATE_10PCT)


def _measure_capture(options: ExperimentOptions) -> Iterator[Row]:
    both_ends = []
    payload = []
    delivered = []
    with Cluster(Onion, 8, 2, seed=options.seed, progress="none") as cluster:
        for number in range(options.runs or 8):
            sender = cluster[number % 8]
            to = cluster[(number + 3) % 8]
            message = b"secret number %d" % number
            with (
                redirect_stdout(io.StringIO()),
                cluster.capture(strict=True) as packets,
            ):
                path = [*sender.send(to.address, message), to.address]
            *relays, last = experiments.hop_views(cluster, packets, path, message)
            ends = {sender.name, to.name}
            both_ends += [ends <= {relay["node"], *relay["peers"]} for relay in relays]
            payload += [relay["reads_message"] for relay in relays]
            delivered.append(last["reads_message"])
    setting = "each hop's packets on real sockets, opened with its own key"
    yield _row(setting, "relay sees both ends", both_ends, 0.0, "by design", GATE_EXACT)
    yield _row(setting, "relay reads message", payload, 0.0, "by design", GATE_EXACT)
    yield _row(setting, "destination reads it", delivered, 1.0, "by design", GATE_EXACT)


VARIANTS = {
    "line": _measure_line,
    "diffusion": _measure_diffusion,
    "crowds": _measure_crowds,
    "circuits": _measure_circuits,
    "capture": _measure_capture,
}
