"""Lookups under churn, after I. Stoica et al., "Chord", ToN 2003, section 6.4."""

from bisect import bisect_left
from collections import Counter
from heapq import merge
from operator import itemgetter

from p2pkit import Cluster
from p2pkit.core import Finished, Id, P2PError
from p2pkit.core.driver import seeded
from p2pkit.faults import Churn, Memoryless
from p2pkit.faults.churn import KILL
from p2pkit.protocols import Chord

NODES = 100
LOOKUPS = 200  # one per second
OFFLINE_SHARE = 0.1


def lookups_under_churn(rate_hz):
    """Count departures, timeouts and failed lookups at a rate of departures."""
    cycle_s = NODES / rate_hz
    churn = Churn(
        session=Memoryless(mean_s=(1 - OFFLINE_SHARE) * cycle_s),
        downtime=Memoryless(mean_s=OFFLINE_SHARE * cycle_s),
    )
    rng = seeded(1, "churn")
    counts = Counter()
    with Cluster(
        Chord, NODES, seed=1, carrier="virtual", converged=True, stabilize_s=30
    ) as cluster:
        cluster.wait_ready()
        began_s = cluster.now()
        schedule = churn.changes(rng, range(NODES), LOOKUPS)
        changes = ((change.at_s, change) for change in schedule)
        lookups = ((second, None) for second in range(1, LOOKUPS + 1))
        for at_s, change in merge(changes, lookups, key=itemgetter(0)):
            cluster.advance(max(0.0, began_s + at_s - cluster.now()))
            if change is None:
                _look_up_random_key(cluster, rng, counts)
            elif change.what == KILL:
                counts["departures"] += 1
                cluster.stop(change.node)
            else:
                cluster.restart(change.node)
    return counts


def _look_up_random_key(cluster, rng, counts):
    key = rng.getrandbits(cluster.config.id_bits)
    try:
        found = rng.choice(cluster.alive).lookup(Id(key)).id
    except P2PError:
        found = None
    ids = sorted(node.id for node in cluster.alive)
    counts["failed"] += found != ids[bisect_left(ids, key) % len(ids)]
    last = cluster.trace[-1].event
    if isinstance(last, Finished) and last.verb == "lookup":
        counts["timeouts"] += sum(step.outcome != "answered" for step in last.steps)
