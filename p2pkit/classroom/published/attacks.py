"""Measured effectiveness of attacks and defenses, as rows with tolerances.

`rows` is what ``p2pkit bench attacks`` prints. The expected values are p2pkit's own
claims, or closed forms where they exist.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from p2pkit.attacks import Sybil
from p2pkit.classroom.experiments import (
    ID_BITS,
    SETTLE_S,
    amplification,
    settled_cluster,
)
from p2pkit.classroom.experiments.attack_experiments import (
    AFTER,
    BEFORE,
    DEFENSES,
    DURING,
    Sample,
    Siege,
    phases,
)
from p2pkit.classroom.published import Row, Tolerance, row, select_variants
from p2pkit.core import LabError
from p2pkit.core.driver import seeded
from p2pkit.protocols.kademlia import Kademlia, detection

OWN_SOURCE = "claim of this kit"
BEP42 = "closed form: m addresses against n / 8 nodes"
AT_MOST_TENTH = Tolerance(float("inf"), 0.10, is_share=False)
AT_LEAST_95 = Tolerance(0.05, float("inf"), is_share=False)
UNHARMED = 1.0, OWN_SOURCE, AT_LEAST_95
"""The claim, with its source and gate, that nearly all reads succeed."""
AT_MOST_50_OVER = Tolerance(float("inf"), 0.5, is_share=False)
WITHIN_FIFTH = Tolerance(0.2, 0.2, is_share=False)
FALSE_ALARM_GATE = Tolerance(float("inf"), 0.01, is_share=False)
AT_MOST_GATE = Tolerance(float("inf"), 0.0, is_share=False)

SINGLE_DEFENSES: dict[str, dict[str, Any]] = {
    "bep42": {"bep42": "enforce"},
    "max_per_net": {"max_per_net": 1},
    "paths": {"paths": 3},
}
"""Settings that enable each defense on its own."""

VARIANT_NAMES = ("siege", "switches", "grinding", "detector", "amplification")


def rows(
    variant: str | None = None,
    nodes: int = 64,
    attackers: int = 32,
    machines: int = 1,
    k: int | Sequence[int] = 8,
    loss: float = 0.0,
    carrier: str = "virtual",
    processes: int = 4,
    expire_s: float | None = None,
    value: str = Siege.value.decode(),
    runs: int = 5,
    seed: int = 7,
) -> Iterator[Row]:
    """Run the experiments, yielding one row per quantity as soon as it is measured.

    The variants are ``siege`` (an eclipse with defenses off and on), ``switches`` (each
    defense alone), ``grinding`` (under BEP 42) and ``amplification``; by default all of
    them. The variant ``detector`` measures the alarms for censored keys.

    Other options are those of `Siege`; `k` is the replication factor and bucket size,
    or several. With the carrier ``real`` each run takes a minute or two. `expire_s`,
    the lifetime of stored copies, defaults to 12 s there and 60 s in virtual time.
    `runs` is the number of networks per row, and `seed` that of the first.
    """
    names = select_variants(variant, VARIANT_NAMES, None)
    kept_s = expire_s or (60.0 if carrier == "virtual" else 12.0)
    siege = Siege(
        nodes=nodes,
        attackers=attackers,
        machines=machines,
        value=value.encode(),
        loss=loss,
        carrier=carrier,
        processes=processes,
        expire_s=kept_s,
    )
    parts = {
        "siege": _attack_rows,
        "switches": _single_defenses,
        "grinding": _grinding_rows,
    }
    if variant == "detector":  # only on request, since it does not suit every k
        parts[variant] = _detector_rows
    ks = [k] if isinstance(k, int) else k
    for name, part in parts.items():
        for bucket_size in ks:
            if name in names:
                yield from part(siege, range(seed, seed + runs), bucket_size)
    if "amplification" in names:
        yield from _amplification(seed, carrier)


def _attack_rows(siege: Siege, seeds: Iterable[int], k: int) -> Iterator[Row]:
    label = f"{siege.attackers} Eclipses on {siege.machines} machines, k = {k}"
    off = [phases(seed, siege, k=k) for seed in seeds]
    yield from _phase_rows(f"{label}, defenses off", off, AT_MOST_TENTH, 0.0)
    on = [phases(seed, siege, k=k, **DEFENSES) for seed in seeds]
    yield from _phase_rows(f"{label}, defenses on", on, AT_LEAST_95, 1.0)
    ratios = [
        defended[DURING].asked / max(1.0, plain[BEFORE].asked)
        for plain, defended in zip(off, on, strict=True)
    ]
    claim = 1.0, OWN_SOURCE, AT_MOST_50_OVER
    yield row(f"{label}, defenses on", "asked, of honest", ratios, *claim)


def _phase_rows(
    setting: str, runs: list[dict[str, Sample]], gate: Tolerance, claim: float
) -> Iterator[Row]:
    for phase in (BEFORE, DURING, AFTER):
        some = [run[phase] for run in runs]
        law = (claim, OWN_SOURCE, gate) if phase == DURING else UNHARMED
        yield row(setting, f"reads {phase}", [sample.success for sample in some], *law)
        shares = [sample.contamination for sample in some]
        yield row(setting, f"contamination {phase}", shares)
        yield row(setting, f"asked a read {phase}", [sample.asked for sample in some])


def _single_defenses(siege: Siege, seeds: Iterable[int], k: int) -> Iterator[Row]:
    for name, switch in SINGLE_DEFENSES.items():
        samples = [phases(seed, siege, k=k, **switch)[DURING] for seed in seeds]
        setting = f"{name} alone, k = {k}"
        yield row(setting, "reads during", [sample.success for sample in samples])
        yield row(
            setting, "contamination", [sample.contamination for sample in samples]
        )


def _grinding_rows(siege: Siege, seeds: Iterable[int], k: int) -> Iterator[Row]:
    """Compare an eclipse under BEP 42 with the closed form: 8 id ranges per address."""
    expected = siege.attackers / (siege.attackers + siege.nodes / 8)
    samples = [phases(seed, siege, k=k, bep42="enforce")[DURING] for seed in seeds]
    setting = f"{siege.attackers} addresses under BEP 42, k = {k}"
    shares = [sample.contamination for sample in samples]
    yield row(setting, "contamination", shares, expected, BEP42, WITHIN_FIFTH)


def _detector_rows(siege: Siege, seeds: Iterable[int], k: int) -> Iterator[Row]:
    """Measure the detector's alarm rates, on simulated lookups and in the model."""
    setting = f"detector, k = {k}"
    seeds = list(seeds)
    if k not in detection.THRESHOLDS:
        reason = f"the detector has no threshold for k = {k}: use --k 8 or --k 20"
        raise LabError(reason)
    laws = {
        (0, 0): (0.01, OWN_SOURCE, FALSE_ALARM_GATE),
        (k, 40): (1.0, OWN_SOURCE, AT_LEAST_95),
    }
    for sybils, bits in (0, 0), (1, 40), (k, 40), (k, 6), (k, 4):
        rates = [alarm_rate(seed, sybils, bits, siege.nodes, k=k) for seed in seeds]
        label = f"{sybils} Sybils, {bits} bits" if sybils else "no Sybil"
        yield row(f"{setting}, alarms", label, rates, *laws.get((sybils, bits), ()))
    for threshold in dict.fromkeys((detection.THRESHOLDS[k], detection.THRESHOLDS[20])):
        rngs = (seeded(seed, "detector") for seed in seeds)
        rates = [detection.false_alarm_rate(25_000, k, x, threshold) for x in rngs]
        model = f"{setting}, false alarms in a model of 25,000 nodes"
        yield row(model, f"threshold {threshold}", rates)


def alarm_rate(seed: int, sybils: int, bits: int, nodes: int, **settings: Any) -> float:
    """Return the share of keys for which a lookup's result raises an alarm.

    Without `sybils`, 200 random keys are tried. With them, one key is tried, whose
    first `bits` bits their ids share.
    """
    rng = seeded(seed, "keys")
    alarms = []
    with settled_cluster(Kademlia, nodes, seed, **settings) as cluster:
        keys = [rng.getrandbits(ID_BITS) for _ in range(1 if sybils else 200)]
        if sybils:
            cluster.add_attackers(Sybil, sybils, target=keys[0], near_bits=bits)
            cluster.advance(SETTLE_S)
        for key in keys:
            ids = [contact.id for contact in rng.choice(cluster.honest).lookup(key)]
            alarms.append(detection.is_censored(key, ids, nodes))
    return sum(alarms) / len(alarms)


def _amplification(seed: int, carrier: str) -> Iterator[Row]:
    levers = amplification.kademlia_levers
    others = amplification.other_amplification
    bounded = 1.0, OWN_SOURCE, AT_MOST_GATE
    for name, measurements, claim in (
        ("IP level", levers(seed, carrier), ()),
        ("others", others(seed, carrier), ()),
        ("restrained", levers(seed, carrier, **amplification.RESTRAINED), bounded),
    ):
        for measurement in measurements:
            what = f"{measurement.protocol} {measurement.query}"
            yield row(f"amplification, {name}", what, [measurement.ip_factor], *claim)
