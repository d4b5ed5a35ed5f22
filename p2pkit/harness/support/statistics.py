"""Confidence intervals, and sequential tests of how often something holds."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from math import comb, sqrt
from statistics import NormalDist


def wilson(
    successes: float, trials: float, confidence: float = 0.95
) -> tuple[float, float]:
    """Return the Wilson score interval for a success rate.

    Parameters
    ----------
    successes, trials : float
        The numbers of successes and of trials; at least one trial. Those of an
        effective sample size need not be whole.
    confidence : float
        The confidence level, between 0 and 1.

    Returns
    -------
    (float, float)
        Lower and upper bound, in ``[0, 1]``.

    Raises
    ------
    ValueError
        If the counts or the confidence level are out of range.

    References
    ----------
    .. [1] E. B. Wilson, "Probable inference, the law of succession, and statistical
       inference", J. Am. Stat. Assoc. 22 (1927).
    .. [2] L. D. Brown, T. T. Cai, A. DasGupta, "Interval estimation for a binomial
       proportion", Statistical Science 16 (2001): why not the Wald interval.

    Examples
    --------
    >>> [round(bound, 3) for bound in wilson(29, 30)]
    [0.833, 0.994]
    >>> [round(bound, 3) for bound in wilson(0, 10)]
    [0.0, 0.278]
    >>> [round(bound, 3) for bound in wilson(81, 263)]
    [0.255, 0.366]
    """
    if not 0 <= successes <= trials or trials < 1 or not 0 < confidence < 1:
        message = f"{successes} of {trials} at {confidence} is no rate of success"
        raise ValueError(message)
    z = NormalDist().inv_cdf((1 + confidence) / 2)
    rate = successes / trials
    spread = z * z / trials
    middle = rate + spread / 2
    half = z * sqrt(rate * (1 - rate) / trials + spread / (4 * trials))
    low, high = (middle - half) / (1 + spread), (middle + half) / (1 + spread)
    return min(max(0.0, low), rate), max(min(1.0, high), rate)  # despite rounding


@dataclass(frozen=True)
class Rate:
    """The number of successes in a series of trials.

    Parameters
    ----------
    successes, trials : int
        The numbers of successes and of trials that ran.
    planned : int
        The number of trials that would have run without early stopping.
    needed : int
        The number of successes required among the planned trials.
    """

    successes: int
    trials: int
    planned: int
    needed: int

    @property
    def is_enough(self) -> bool:
        """Whether the required number of successes was reached."""
        return self.successes >= self.needed

    def __str__(self) -> str:
        low, _ = wilson(self.successes, self.trials) if self.trials else (0.0, 1.0)
        counts = f"{self.successes} of {self.trials} runs"
        return f"{counts}, a probability of at least {low:.0%} (95% confidence)"


def needed_of(planned: int, odds: float, confidence: float = 0.95) -> int:
    """Return how many planned trials must succeed to show a success rate of `odds`.

    That is the smallest count whose Wilson lower bound is at least `odds`, or all of
    them if no count suffices.

    Examples
    --------
    >>> needed_of(30, 0.8), needed_of(30, 0.5)
    (29, 21)
    """
    enough = (s for s in range(planned) if wilson(s, planned, confidence)[0] >= odds)
    return next(enough, planned)


def fewest(trials: int, odds: float, chance: float = 1e-3) -> int:
    """Return a lower confidence bound on the successes of a correct solution.

    Parameters
    ----------
    trials : int
        Number of trials.
    odds : float
        The success probability of a correct solution, 0 to 1.
    chance : float
        The accepted probability that a correct solution falls below the bound.

    Examples
    --------
    >>> fewest(30, 0.9), fewest(5, 0.98), fewest(5, 1.0)
    (21, 3, 5)
    """
    below = 0.0
    for successes in range(trials):
        rest = trials - successes
        below += comb(trials, successes) * odds**successes * (1 - odds) ** rest
        if below > chance:
            return successes
    return trials


def try_often(
    trial: Callable[[int], bool],
    seeds: Iterable[int],
    odds: float,
    confidence: float = 0.95,
) -> Rate:
    """Run seeds one at a time until the statistical test is decided.

    It stops as soon as the trials that are left cannot change the answer. So it errs
    exactly as often as if all had been made, which is not true of stopping when an
    interval looks good [1]_.

    Parameters
    ----------
    trial : callable
        Takes a seed, and returns whether the trial succeeded.
    seeds : iterable of int
        One seed per planned trial.
    odds : float
        The success probability to demonstrate, 0 to 1.
    confidence : float
        The confidence level.

    References
    ----------
    .. [1] P. Armitage, C. K. McPherson, B. C. Rowe, "Repeated significance tests on
       accumulating data", J. R. Stat. Soc. A 132 (1969).

    Examples
    --------
    >>> rate = try_often(lambda seed: True, range(30), odds=0.8)
    >>> rate.is_enough, rate.trials
    (True, 29)
    >>> rate = try_often(lambda seed: False, range(30), odds=0.8)
    >>> rate.is_enough, rate.trials
    (False, 2)
    """
    todo = list(seeds)
    needed = needed_of(len(todo), odds, confidence)
    successes = trials = 0
    for seed in todo:
        if successes >= needed or successes + len(todo) - trials < needed:
            break
        successes += trial(seed)
        trials += 1
    return Rate(successes, trials, len(todo), needed)


def mean_interval(values: Iterable[float]) -> tuple[float, float]:
    """Return the mean of a sample and the half-width of its 95% confidence interval.

    The interval uses the normal approximation, which needs ten values or more.

    Examples
    --------
    >>> mean, half = mean_interval([1.0, 2.0, 3.0, 4.0, 5.0] * 4)
    >>> round(mean, 2), round(half, 2)
    (3.0, 0.64)
    """
    kept = list(values)
    mean = sum(kept) / len(kept)
    if len(kept) < 2:
        return mean, float("inf")
    variance = sum((value - mean) ** 2 for value in kept) / (len(kept) - 1)
    return mean, NormalDist().inv_cdf(0.975) * sqrt(variance / len(kept))
