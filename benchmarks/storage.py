"""Storage: coding speed, availability against theory, and costs of repairs and puts."""

import argparse
import asyncio
import random
import socket
import subprocess
import sys
import tempfile
import time
import timeit
from functools import partial
from statistics import median
from typing import Any

from benchmarks.report import at_most, figure, line, run_benchmark, timing
from p2pkit import Cluster
from p2pkit.classroom.experiments import settled_cluster
from p2pkit.net import Network
from p2pkit.protocols import Dynamo, Storage
from p2pkit.systems.storage import experiments
from p2pkit.systems.storage.protocol import isal, reed_solomon

HOST = "127.0.0.1"

STORES: dict[str, tuple[Any, dict[str, Any], int]] = {
    "dynamo": (Dynamo, {"n": 1, "r": 1, "w": 1}, 8_000),
    "storage": (Storage, {"k": 1, "n": 1, "w": 1}, 250_000),
}
"""By protocol name: the class, the settings of a lone node, and a value's bytes."""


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


def _put_arguments(name: str, size_bytes: int, rng: random.Random) -> tuple[bytes, ...]:
    value = rng.randbytes(size_bytes)
    return (rng.randbytes(8), value) if name == "dynamo" else (value,)


async def _time_puts(name: str, port: int, rng: random.Random) -> float:
    """Return the median seconds that a guest waits for a put of 100 bytes."""
    kind, settings, _ = STORES[name]
    config = kind.Config(**settings, read_only=True, answer_s=60.0)
    times_s = []
    async with Network(seed=7) as network:
        guest = network.add("guest", kind, (HOST, 0), config=config).protocol
        await network.run(guest.bootstrap([(HOST, port)]), 60)
        for _ in range(200):
            began_s = time.perf_counter()
            await network.run(guest.put(*_put_arguments(name, 100, rng)), 60)
            times_s.append(time.perf_counter() - began_s)
    return median(times_s)


def _put_s(name: str, stored_bytes: int, folder: str) -> float:
    """Time a put on a node process whose state folder holds this much."""
    kind, settings, value_bytes = STORES[name]
    rng = random.Random(7)
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        probe.bind((HOST, 0))
        port = probe.getsockname()[1]
    place: dict[str, Any] = {"addresses": "shared", "port": port}
    with Cluster(kind, 1, carrier="virtual", seed=7, **place, **settings) as cluster:
        for _ in range(stored_bytes // value_bytes):
            cluster[0].put(*_put_arguments(name, value_bytes, rng))
        cluster.backup(folder)
    command = [sys.executable, "-m", "p2pkit", "node", name, "--state", folder]
    command += ["--listen", f"{HOST}:{port}"]
    command += [f"--set={key}={value}" for key, value in settings.items()]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert any('"restored": true' in text for text in process.stdout or ())
            return asyncio.run(_time_puts(name, port, rng))
        finally:
            process.kill()


def puts() -> None:
    """Time a put on a node with ``--state`` that stores 1 MB, and 100 MB."""
    for name in STORES:
        times_s = []
        for size_mb in (1, 100):
            with tempfile.TemporaryDirectory() as folder:
                times_s.append(_put_s(name, size_mb * 1_000_000, folder))
            timing(f"{name}: put with {size_mb} MB", f"{1000 * times_s[-1]:.1f} ms")
        at_most(f"{name}: put with 100 MB over 1 MB", 2, times_s[1] / times_s[0])


def main() -> None:
    """Run all parts, or the named one."""
    parts = {one.__name__: one for one in (coding, availability, repair, puts)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("part", nargs="?", choices=parts)
    chosen = parser.parse_args().part
    for name in [chosen] if chosen else parts:
        parts[name]()


if __name__ == "__main__":
    run_benchmark(main)
