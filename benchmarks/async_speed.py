"""The cost of ``async`` methods, compared with another checkout of p2pkit.

Run as ``python -m benchmarks.async_speed OTHER_TREE [NAME ...]``; prints JSON lines.
The trees run in alternation, and are timed in processor time per message.
"""

import sys
from pathlib import Path

from benchmarks.report import figure, run_benchmark
from benchmarks.trial_speed import measure_s

ROUNDS = 5

TEXTBOOK = """
cluster = Cluster(textbook.Kademlia, 56, carrier="virtual", seed=5, progress="none")
for n in range(100):
    cluster[(n + 7) % 56].get(cluster[n % 56].put(b"%d" % n))
"""

SCENE = """
cluster = start_scene("{}", carrier="virtual")
cluster.advance(60)
"""

WORKLOADS = {
    "textbook": (TEXTBOOK, 0.6),
    **{x: (SCENE.format(x), 1.1) for x in ("storage", "dynamo", "boinc")},
    **{x: (SCENE.format(x), 1.1) for x in ("kademlia", "chord")},
}
"""Code that leaves a cluster, and the most that it may cost relative to 0.4.0."""

PROGRAM = """
import time
from p2pkit import Cluster, textbook
from p2pkit.scenes.start import start_scene

def measure_s():
    scope = dict(globals())
    began_s = time.process_time()
    exec({!r}, scope)
    took_s = time.process_time() - began_s
    with scope["cluster"] as cluster:
        return took_s / sum(one.messages for one in cluster.counters.sent.values())

print(min(measure_s() for _ in range(2)))  # the first also imports
"""


def main() -> None:
    """Print the ratio of this tree's time per message to the other's."""
    names = sys.argv[2:] or list(WORKLOADS)
    if len(sys.argv) < 2 or not set(names) <= set(WORKLOADS):
        sys.exit(f"usage: async_speed OTHER_TREE [{' | '.join(WORKLOADS)} ...]")
    trees = Path(__file__).parents[1], Path(sys.argv[1]).resolve()
    for name in names:
        code, limit = WORKLOADS[name]
        program = PROGRAM.format(code)
        rounds = [[measure_s(one, program) for one in trees] for _ in range(ROUNDS)]
        ours_s, theirs_s = map(min, zip(*rounds, strict=True))
        ratio = ours_s / theirs_s
        result = f"{ratio:.2f} x: {1e6 * ours_s:.0f} against {1e6 * theirs_s:.0f} us"
        figure(f"time per message, {name}", f"{limit} x", result, ok=ratio <= limit)


if __name__ == "__main__":
    run_benchmark(main)
