"""Reproduction of the published results of SWIM, memberlist and Lifeguard.

`rows` is what ``p2pkit bench swim`` prints. Each variant measures one quantity with a
published value or a closed form, at any size, loss rate and number of helpers.
"""

from collections.abc import Iterator, Sequence
from itertools import product
from math import ceil, e, inf, log, log10
from statistics import fmean
from typing import Any

from p2pkit.classroom.experiments import swim_experiments as swim
from p2pkit.classroom.published import (
    RULE_OF_THREE,
    ExperimentOptions,
    Row,
    Tolerance,
    Variants,
    row,
    variant_rows,
)
from p2pkit.protocols.swim import SwimConfig
from p2pkit.protocols.swim.dissemination import BroadcastQueue, retransmit_limit
from p2pkit.protocols.swim.messages import Dead
from p2pkit.protocols.swim.updates import Suspicion

WITHIN_TENTH = Tolerance(0.1, 0.1)
WITHIN_FIFTH = Tolerance(0.2, 0.2)
EXACT_GATE = Tolerance(0.0, 0.0, grain=1e-6)
PERIOD_GATE = Tolerance(1.0, 1.0, is_share=False)
AT_MOST_GATE = Tolerance(inf, 0.0, is_share=False)
AT_LEAST_GATE = Tolerance(0.0, inf, is_share=False)
LIFEGUARD_FEATURES = ("local_health", "confirmations", "buddy")

LIFEGUARD_PAPER: dict[str, Any] = {"hearsay": True, "suspicion_mult": 5}
"""The settings of the Lifeguard paper: alpha is 5, and beta is 6."""

# Target number of false alarms over all runs, and bounds on the periods per run: long
# enough that the unfinished probes of the last period are negligible.
TARGET_ALARMS = 240
MIN_PERIODS = 60
MAX_PERIODS = 4000

PRESETS: dict[str, dict[str, float]] = {
    "lan": {
        "probe_s": 1.0, "answer_s": 0.5, "helpers": 3, "gossip_s": 0.2,
        "gossip_nodes": 3, "push_pull_s": 30.0, "suspicion_mult": 4,
        "suspicion_max_mult": 6, "retransmit_mult": 4,
    },
    "wan": {
        "probe_s": 5.0, "answer_s": 3.0, "gossip_s": 0.5, "gossip_nodes": 4,
        "push_pull_s": 60.0, "suspicion_mult": 6,
    },
}  # fmt: skip
"""memberlist's LAN settings, and its WAN settings where they differ."""


def rows(
    variant: str | None = None,
    sites: int | Sequence[int] | None = None,
    k: int | Sequence[int] | None = None,
    loss: float | Sequence[float] | None = None,
    runs: int | None = None,
    seed: int = 1,
) -> Iterator[Row]:
    """Run the experiments, yielding one row per quantity as soon as it is measured.

    By default all `VARIANTS` run, with the published group sizes (`sites`). `k` is the
    number of indirect probes, as in the paper, or of required ``confirmations``. `loss`
    is the packet loss probability for ``false-alarms``. `runs` is the number of runs
    per value (crashes, for detection times), at least 2; `seed` is that of the first.
    """
    return variant_rows(VARIANTS, variant, runs, seed, sites=sites, k=k, loss=loss)


def first_detection(options: ExperimentOptions) -> Iterator[Row]:
    """Yield the periods until a crash is first detected, against the closed form."""
    deaths = options.runs or 400
    for n in options.sites or (8, 32, 128, 256):
        law = 1 / (1 - (1 - 1 / (n - 1)) ** (n - 1)) if n > 2 else 1.0
        waited = swim.first_detection(n, deaths, options.seed)
        what = f"first detection, {n} members, {deaths} deaths"
        source = "1 / (1 - (1 - 1/(n-1))^(n-1)), to e / (e - 1) = 1.582"
        yield row(what, "periods", waited, law, source, WITHIN_TENTH)


def round_robin(options: ExperimentOptions) -> Iterator[Row]:
    """Yield the worst-case detection time of round-robin probing."""
    deaths = options.runs or 200
    for n in options.sites or (8, 32):
        waited = swim.first_detection(n, deaths, options.seed, round_robin=True)
        what = f"first detection in turn, {n} members, {deaths} deaths"
        bound = float(2 * n - 1)
        source = "2n - 1 (Das et al. 2002)"
        yield row(what, "most periods", [max(waited)], bound, source, AT_MOST_GATE)
        yield row(what, "periods", waited, e / (e - 1), "e / (e - 1) at random")


def false_alarms(options: ExperimentOptions) -> Iterator[Row]:
    """Yield the false positive rate, against the paper's closed form."""
    sites = options.sites or (32,)
    losses = options.loss or (0.05, 0.10)
    for n, loss, k in product(sites, losses, options.k or (0, 1, 3)):
        yield _false_alarms(n, loss, k, options.seeds(4))


def _false_alarms(n: int, loss: float, k: int, seeds: range) -> Row:
    law = swim.expected_false_alarms(loss, k)
    scale = e / (e - 1)
    wanted = (
        ceil(TARGET_ALARMS / (len(seeds) * n * law / scale)) if law else MAX_PERIODS
    )
    periods = max(MIN_PERIODS, min(wanted, MAX_PERIODS))
    rates = [swim.false_alarms(n, loss, k, periods, seed) for seed in seeds]
    what = f"false alarms, {n} members, loss {loss:g}, K = {k}, {periods} periods"
    source = "(1 - q^2)(1 - q^4)^K e/(e-1)"
    least = RULE_OF_THREE / (n * periods * len(seeds)) * scale
    return row(what, "per member and period", rates, law, source, WITHIN_FIFTH, least)


def load(options: ExperimentOptions) -> Iterator[Row]:
    """Yield the message load per member, and its growth with the group size."""
    sizes = options.sites or (8, 32, 128)
    sent = {n: [swim.load(n, 30, seed) for seed in options.seeds(3)] for n in sizes}
    for n, loads in sent.items():
        what = f"load without failures, {n} members"
        yield row(what, "messages a period", loads, 2.0, "2 to 3 (Das et al. 2002)")
    if len(sizes) > 1:
        pairs = zip(sent[min(sizes)], sent[max(sizes)], strict=True)
        growths = [many / few - 1 for few, many in pairs]
        what = f"load without failures, {min(sizes)} to {max(sizes)} members"
        gate = Tolerance(0.05, 0.05, is_share=False)
        yield row(what, "growth", growths, 0.0, "none (Das et al. 2002)", gate)


def suspicion(options: ExperimentOptions) -> Iterator[Row]:
    """Yield how long a suspicion lasts before a member is declared dead."""
    config = SwimConfig()
    for n in options.sites or (3, 10, 100):
        deaths = [swim.death(n, seed, **swim.PAPER_CONFIG) for seed in options.seeds(3)]
        lasted = [death["dead_s"] - death["suspected_s"] for death in deaths]
        law = config.suspicion_mult * max(1.0, log10(n)) * config.probe_s
        source = "mult * max(1, log10 n) * period (memberlist)"
        what = f"suspicion, {n} members"
        yield row(what, "seconds", lasted, law, source, PERIOD_GATE)


def confirmations(options: ExperimentOptions) -> Iterator[Row]:
    """Yield how Lifeguard's suspicion timeout shrinks with each confirmation."""
    for needed in options.k or (2, 3):
        config = SwimConfig(suspicion_mult=needed + 2)
        least_s = (needed + 2) * config.probe_s
        most_s = least_s * config.suspicion_max_mult
        for confirmed in range(needed + 1):
            law = most_s - (most_s - least_s) * log(confirmed + 1) / log(needed + 1)
            lasted = [_suspicion_duration_s(config, confirmed, options.seed)]
            what = f"suspicion, {confirmed} of {needed} confirmations, 10 members"
            source = "max - (max - min) ln(C + 1) / ln(K + 1) (Lifeguard)"
            yield row(what, "seconds", lasted, law, source, EXACT_GATE)


def _suspicion_duration_s(config: SwimConfig, confirmed: int, seed: int) -> float:
    """Return how long a suspicion lasts after `confirmed` immediate confirmations."""
    group = swim.Group(2, seed)
    ended = []
    ctx = group.nodes[0].protocol.ctx
    suspicion = Suspicion(ctx, config, 10, "first", lambda: ended.append(ctx.now()))
    for number in range(confirmed):
        suspicion.confirm(f"other {number}")
    group.advance(2 * suspicion.max_s)
    (ended_s,) = ended
    lasted_s: float = ended_s - suspicion.began_s
    return lasted_s


def retransmissions(options: ExperimentOptions) -> Iterator[Row]:
    """Yield how many times a member retransmits an update before dropping it."""
    mult = SwimConfig().retransmit_mult
    for n in options.sites or (9, 10, 99, 100):
        queue = BroadcastQueue()
        sent = 0
        queue.put(Dead(1, "gone", "other"))
        while queue.take(1400, retransmit_limit(mult, n)):
            sent += 1
        law = float(mult * ceil(log10(n + 1)))
        source = "mult * ceil(log10(n + 1)) (memberlist)"
        what = f"dissemination, {n} members"
        yield row(what, "copies", [sent], law, source, EXACT_GATE)


def spread(options: ExperimentOptions) -> Iterator[Row]:
    """Yield the share of members that learn of a crash from piggybacked updates alone.

    memberlist uses log10 where the paper uses ln, so its retransmit multiplier
    corresponds to a lambda of multiplier / ln 10.
    """
    lam = SwimConfig().retransmit_mult / log(10)
    for n in options.sites or (64,):
        settings = swim.PAPER_CONFIG | {"gossip_s": 0.0}
        shares = [swim.death(n, seed, **settings)["share"] for seed in options.seeds(5)]
        law = 1 - n ** -(2 * lam - 2)
        source = "all but n^-(2 lambda - 2)"
        what = f"dissemination on probes alone, {n} members"
        yield row(what, "share that hears", shares, law, source, AT_LEAST_GATE)


def presets(options: ExperimentOptions) -> Iterator[Row]:
    """Yield our presets beside memberlist's settings of the same name."""
    for name, published in PRESETS.items():
        ours = getattr(SwimConfig, name)()
        for field, value in published.items():
            measured = [float(getattr(ours, field))]
            yield row(
                f"{name} preset", field, measured, value, "memberlist", EXACT_GATE
            )


def lifeguard(options: ExperimentOptions) -> Iterator[Row]:
    """Yield the false positives caused by slow members, with and without Lifeguard."""
    seeds = options.seeds(10)
    without = dict.fromkeys(LIFEGUARD_FEATURES, False)
    for n in options.sites or (32,):
        slow = max(1, n // 8)
        before, after = (
            [swim.slow_members(n, slow, seed, **settings)["false"] for seed in seeds]
            for settings in (LIFEGUARD_PAPER | without, LIFEGUARD_PAPER)
        )
        what = f"Lifeguard, {n} members, {slow} slow, {len(seeds)} runs"
        yield row(what, "false deaths without", before)
        yield row(what, "false deaths with it", after)
        remains = [count / max(fmean(before), 1 / len(seeds)) for count in after]
        gate = Tolerance(inf, 0.08, is_share=False)
        source = "> 50 times fewer (Lifeguard 2018); a tenth passes"
        yield row(what, "share that remains", remains, 0.02, source, gate)


VARIANTS: Variants = {
    "first-detection": first_detection,
    "in-turn": round_robin,
    "false-alarms": false_alarms,
    "load": load,
    "suspicion": suspicion,
    "confirmations": confirmations,
    "copies": retransmissions,
    "spread": spread,
    "presets": presets,
    "lifeguard": lifeguard,
}
