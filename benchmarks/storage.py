"""Storage: erasure coding speed, availability against theory, and repair cost."""

from __future__ import annotations

import argparse
import random
import time
import timeit
from functools import partial

from benchmarks.report import figure, line, run_benchmark, timing
from p2pkit import Cluster
from p2pkit.classroom.experiments import settled_cluster
from p2pkit.protocols import Storage
from p2pkit.systems.storage import experiments
from p2pkit.systems.storage.protocol import isal, reed_solomon


def coding() -> None:
    """Encode 1 MB and decode it from the last k fragments, the worst case."""
    data = random.Random(7).randbytes(1_000_000)

    def mb_per_s(work: partial[object]) -> float:
        return 3 / min(timeit.repeat(work, timer=time.process_time, number=3, repeat=7))

    for k, n in ((10, 14), (8, 16), (16, 32)):
        last = dict(list(enumerate(reed_solomon.encode(data, k, n)))[-k:])
        for name, code in (("listing", reed_solomon), ("fast", isal)):
            assert code.decode(last, k, len(data)) == data
            both = (
                mb_per_s(partial(code.encode, data, k, n)),
                mb_per_s(partial(code.decode, last, k, len(data))),
            )
            reached = "{:.0f}, {:.0f} MB/s".format(*both)
            what = f"{name}, {k} of {n}: encode, decode"
            timing(what, reached)
        if bare := isal.driver(k, n):
            works = (
                partial(bare.encode, data),
                partial(bare.decode, bare.encode(data)[-k:]),
            )
            line(
                {
                    "pyeclib alone": f"{k} of {n}",
                    "MB/s": [round(mb_per_s(w)) for w in works],
                }
            )


def availability() -> None:
    """Sample a million outages of 10 % of 64 nodes, which hold 100 values."""
    for k, n in ((1, 2), (8, 16)):
        with settled_cluster(Storage, 64, 7, k=k, n=n) as cluster:
            experiments.fill(cluster, 100, 64)
            share, error = experiments.sampled_unavailability(cluster, 0.1, 1_000_000)
        exact = experiments.unavailability(k, n, 0.1)
        target = f"{1 - exact:.7f}, within 3 errors"
        reached = f"{1 - share:.7f} +- {error:.1g}"
        ok = abs(share - exact) <= 3 * error
        figure(f"availability, {k} of {n}", target, reached, ok=ok)


def repair() -> None:
    """Kill 21 of 64 processes, which hold 100 values of 256 kB."""
    for k, n in ((1, 3), (8, 16)):
        with Cluster(Storage, 64, 64, seed=7, progress="none", k=k, n=n) as cluster:
            values = experiments.fill(cluster.wait_ready(), 100, 256_000)
            found = experiments.outage(cluster, values, kill=21)
        counts = str(len(found.survivable)), str(len(found.survived))
        ok = found.survived == found.survivable
        figure(f"{k} of {n}: values that survive", *counts, ok=ok)
        ratio = found.repair_bytes / found.bound_bytes
        gossip = found.gossip_bytes / found.bound_bytes
        reached = f"{ratio:.3f}, with gossip {ratio + gossip:.3f}"
        figure(f"{k} of {n}: repair over its bound", "<= 1.3", reached, ok=ratio <= 1.3)


def main() -> None:
    """Run all parts, or the named one."""
    parts = {one.__name__: one for one in (coding, availability, repair)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("part", nargs="?", choices=parts)
    chosen = parser.parse_args().part
    for name in [chosen] if chosen else parts:
        parts[name]()


if __name__ == "__main__":
    run_benchmark(main)
