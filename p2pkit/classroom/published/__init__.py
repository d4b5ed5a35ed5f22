"""Comparison of measured with published values, and the registry of experiments.

A gate is the tolerance within which a measured value must match the published one. It
is printed beside each row and widened by the confidence interval of the mean, so few
runs make a wide gate: `low` and `high` show how wide.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from math import inf, sqrt
from statistics import fmean, stdev
from types import SimpleNamespace
from typing import Any

from p2pkit import addons
from p2pkit.core import LabError

STANDARD_ERRORS = 2.0
"""Standard errors on either side of a mean for a 95 % confidence interval."""

RULE_OF_THREE = 3.0
"""The rule of three: an event unseen in n trials has p < 3 / n, at 95 % confidence."""


@dataclass(frozen=True)
class Tolerance:
    """The tolerance of a measured value around the published one.

    Examples
    --------
    >>> print(Tolerance(0.1, 0.1, grain=0.005))
    +-10 % and rounding
    >>> print(Tolerance(0.0, 1.5, is_share=False), Tolerance(inf, 0.05, is_share=False))
    -0 to +1.5 at most +0.05
    """

    low: float  # allowed shortfall
    high: float  # allowed excess
    is_share: bool = True  # relative to the published value; else absolute
    grain: float = 0.0  # half a unit of the last published digit

    def span(self, published: float) -> tuple[float, float]:
        """Return the least and the greatest value that pass."""
        scale = published if self.is_share else 1.0
        low = published - self.low * scale - self.grain
        return low, published + self.high * scale + self.grain

    def __str__(self) -> str:
        unit, factor = (" %", 100) if self.is_share else ("", 1)
        low, high = f"{self.low * factor:g}", f"{self.high * factor:g}"
        if inf in (self.low, self.high):
            return f"at most +{high}" if self.low == inf else f"at least -{low}"
        text = f"+-{high}{unit}" if low == high else f"-{low} to +{high}{unit}"
        return f"{text} and rounding" if self.grain else text


@dataclass(frozen=True)
class Row:
    """One quantity, with its measured and published values."""

    setting: str  # what was run, in a few words
    quantity: str
    measured: float  # the mean over all runs
    error: float  # half-width of the 95 % confidence interval; 0 for a single run
    published: float | None = None
    source: str = ""  # of the published value; a closed form is a source too
    gate: Tolerance | None = None  # None if the row is not checked

    @property
    def low(self) -> float:
        """Lower end of the confidence interval."""
        return self.measured - self.error

    @property
    def high(self) -> float:
        """Upper end of the confidence interval."""
        return self.measured + self.error

    @property
    def ok(self) -> bool | None:
        """Whether the confidence interval overlaps the tolerance; None if unchecked."""
        if self.published is None or self.gate is None:
            return None
        least, most = self.gate.span(self.published)
        return self.high >= least and self.low <= most


def row(
    setting: str,
    quantity: str,
    runs: Sequence[float],
    published: float | None = None,
    source: str = "",
    gate: Tolerance | None = None,
    floor: float = 0.0,
) -> Row:
    """Return the row for a quantity measured in one or more runs.

    `floor` is the minimum half-width of the interval, for rare or unobserved events.
    """
    spread = stdev(runs) if len(runs) > 1 else 0.0
    error = max(STANDARD_ERRORS * spread / sqrt(len(runs)), floor)
    return Row(setting, quantity, fmean(runs), error, published, source, gate)


def rounding_error(printed: str) -> float:
    """Return half a unit of the last digit of a printed number.

    Examples
    --------
    >>> rounding_error("0.18"), rounding_error("5.8e-4"), rounding_error("33")
    (0.005, 5e-06, 0.5)
    """
    digits, _, power = printed.partition("e")
    decimals = len(digits.partition(".")[2])
    return float(f"5e{int(power or 0) - decimals - 1}")


class ExperimentOptions(SimpleNamespace):
    """The options of an experiment; None means the variant's default."""

    def seeds(self, usual: int) -> range:
        """Return the seeds to run; `usual` is the default number of runs."""
        return range(self.seed, self.seed + (self.runs or usual))


Variants = Mapping[str, Callable[[ExperimentOptions], Iterator[Row]]]
"""A mapping from each ``--variant`` name to the function that yields its rows."""


def select_variants(
    variant: str | None, known: Iterable[str], runs: int | None
) -> list[str]:
    """Return the requested variant, or all; reject fewer than two runs."""
    if runs is not None and runs < 2:
        reason = "a mean needs at least 2 runs, or nothing is known of its error"
        raise LabError(reason)
    if variant not in (None, *known):
        reason = f"no variant is called {variant!r}; there are {', '.join(known)}"
        raise LabError(reason)
    return [variant] if variant else [*known]


def variant_rows(
    variants: Variants, variant: str | None, runs: int | None, seed: int, **options: Any
) -> Iterator[Row]:
    """Yield the rows of one variant or all; each option is a value or a sequence."""
    several = {
        name: value if value is None or isinstance(value, Sequence) else (value,)
        for name, value in options.items()
    }
    for name in select_variants(variant, variants, runs):
        yield from variants[name](ExperimentOptions(seed=seed, runs=runs, **several))


def experiment(name: str) -> Callable[..., Iterable[Row]]:
    """Return the function that yields the rows of an experiment.

    Raises `LabError` for an unknown name.
    """
    known = addons.names(addons.EXPERIMENTS)
    if name not in known:
        reason = f"no experiment is called {name!r}; there are {', '.join(known)}"
        raise LabError(reason)
    rows: Callable[..., Iterable[Row]] = addons.load(addons.EXPERIMENTS, name).rows
    return rows


def table(rows: Iterable[Row]) -> Any:
    """Return rows as a pandas table, for a notebook."""
    from p2pkit.classroom.experiments import data_frame

    return data_frame(
        {
            "setting": row.setting,
            "quantity": row.quantity,
            "measured": row.measured,
            "+-": row.error,
            "published": row.published,
            "gate": str(row.gate or ""),
            "ok": row.ok,
        }
        for row in rows
    )
