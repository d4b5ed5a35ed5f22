"""Detecting a censored key from the ids of the k nodes closest to it.

What it shows: honest ids are uniform, so among n nodes the k closest to a key share
about log2(n / k) leading bits with it, with a known spread. Sybils must be closer than
that to take their places. The detector compares the observed prefix lengths with the
expected ones, and raises an alarm if the Kullback-Leibler divergence is over a
threshold. It sends no message of its own: any lookup returns the k ids.
The limits: an alarm does not stop the attack; one very close id raises it, though that
censors nothing; and an attacker who knows the threshold can choose less suspicious ids.
Source: S. Sridhar et al., "Content Censorship in the InterPlanetary File System",
NDSS 2024 (arXiv 2307.12212).
"""

from collections import Counter
from collections.abc import Sequence
from math import exp, log, log1p

from p2pkit.core import LocalProtocolError, Rng
from p2pkit.protocols.kademlia.distance import ID_BITS, prefix_length

THRESHOLDS = {8: 1.5, 20: 0.94}
"""Alarm thresholds by k, for at most about 1 % false alarms; see `false_alarm_rate`."""

MIN_SHARE = 1e-12
"""Lower bound on the expected fraction of ids per prefix length, due to rounding."""


def expected_share(length: int, nodes: int, k: int) -> float:
    """Return the expected share of the k closest ids that have this prefix length.

    Examples
    --------
    >>> [round(expected_share(length, nodes=64, k=8), 2) for length in range(1, 7)]
    [0.0, 0.13, 0.37, 0.25, 0.12, 0.06]
    """
    share = _share_below(length + 1, nodes, k) - _share_below(length, nodes, k)
    return max(share, MIN_SHARE)


def _share_below(length: int, nodes: int, k: int) -> float:
    """Return the expected fraction of the k closest ids with prefix below `length`."""
    if length == 0:
        return 0.0
    # The number j of ids that share `length` bits is binomial; k - j slots remain.
    p = 2.0**-length
    places = 0.0
    probability = exp(nodes * log1p(-p))
    for j in range(k):
        places += (k - j) * probability
        probability *= (nodes - j) / (j + 1) * p / (1 - p)
    return places / k


def divergence(key: int, ids: Sequence[int], nodes: int) -> float:
    """Return the KL divergence of the closest ids' prefix lengths from honest ones.

    Parameters
    ----------
    key : int
        The 160-bit key.
    ids : sequence of int
        The k ids closest to it, as a lookup finds them.
    nodes : int
        The size of the network, or an estimate of it.
    """
    k = len(ids)
    if not 1 <= k <= nodes:
        reason = f"got {k} ids in a network of {nodes} nodes: pass the k closest ids"
        raise LocalProtocolError(reason)
    lengths = Counter(prefix_length(key, node_id) for node_id in ids)
    return sum(
        count / k * log(count / k / expected_share(length, nodes, k))
        for length, count in lengths.items()
    )


def is_censored(
    key: int, ids: Sequence[int], nodes: int, threshold: float | None = None
) -> bool:
    """Return whether the `divergence` is over a threshold; default: `THRESHOLDS`.

    Examples
    --------
    >>> is_censored(0, [1 << 120 | i for i in range(8)], nodes=64)
    True
    """
    if threshold is None:
        if len(ids) not in THRESHOLDS:
            reason = (
                f"there is no default threshold for {len(ids)} ids, only for k = 8 and "
                "k = 20: pass threshold=, and check it with false_alarm_rate"
            )
            raise LocalProtocolError(reason)
        threshold = THRESHOLDS[len(ids)]
    return divergence(key, ids, nodes) > threshold


def false_alarm_rate(
    nodes: int, k: int, rng: Rng, threshold: float | None = None, keys: int = 3000
) -> float:
    """Return the share of keys that raise an alarm in networks without an attacker."""
    samples = (honest_distances(nodes, k, rng) for _ in range(keys))
    return sum(is_censored(0, ids, nodes, threshold) for ids in samples) / keys


def honest_distances(nodes: int, k: int, rng: Rng) -> list[int]:
    """Draw the k smallest of `nodes` uniform distances, without drawing the others."""
    beyond = 1.0  # the share of the id space that is farther away
    distances = []
    for closer in range(min(k, nodes)):
        beyond *= rng.random() ** (1 / (nodes - closer))
        distances.append(int((1 - beyond) * 2**ID_BITS))
    return distances
