"""Time to dissect one packet of a capture: the first after loading, and later ones.

Run as ``python -m benchmarks.one_packet``. It uses the bundled captures and a file of
200,000 packets, sampled at random. Each is opened in a fresh process, so the first
packet includes all lazy initialization; importing scapy, once per process, is reported
separately. The large file resembles a third-party capture of peer traffic. Not
measured: the first DNS, ARP or IPv6 packet of such a file loads all other scapy layers,
which takes a second.
"""

from __future__ import annotations

import itertools
import json
import random
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from benchmarks import packets as many
from benchmarks.report import figure, line, run_benchmark
from p2pkit.observe.capture import Packets, packets

MAX_MS = 50.0
SAMPLE_SIZE = 200
LARGE = 200_000


def measure(path: Path) -> dict[str, float]:
    """Return the milliseconds to open a capture, load scapy, and show packets."""
    times_s = [time.perf_counter()]
    capture = Packets.open(path)
    times_s.append(time.perf_counter())
    import p2pkit.observe.capture.layers.binding  # noqa: F401  # what is timed

    times_s.append(time.perf_counter())
    assert capture[len(capture) // 2].payload
    times_s.append(time.perf_counter())
    opened, loaded, first = (
        after - before for before, after in itertools.pairwise(times_s)
    )
    later = []
    rng = random.Random(7)
    for _ in range(SAMPLE_SIZE):
        index = rng.randrange(len(capture))
        began_s = time.perf_counter()
        capture[index].show(dump=True)
        later.append(time.perf_counter() - began_s)
    found = {"open": opened, "load_scapy": loaded, "first": first}
    found |= {"shown": statistics.median(later), "slowest_shown": max(later)}
    return {name: round(took_s * 1000, 2) for name, took_s in found.items()}


def in_a_fresh_process(path: Path) -> dict[str, float]:
    """Run `measure` in a fresh process, where nothing is imported yet."""
    command = [sys.executable, "-m", "benchmarks.one_packet", str(path)]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    found: dict[str, float] = json.loads(done.stdout)
    return found


def main() -> None:
    """Measure each capture, and report the slowest packet."""
    slowest = 0.0
    with tempfile.TemporaryDirectory() as folder:
        large = Path(folder, "large.pcapng")
        many.PACKETS = LARGE
        many.write_file(large)
        for path in [*map(packets.sample_path, packets.names()), large]:
            found = in_a_fresh_process(path)
            line({"benchmark": "one_packet", "capture": path.stem, **found})
            slowest = max(slowest, found["first"], found["slowest_shown"])
    figure(
        "one packet of a capture, dissected and shown",
        f"{MAX_MS:g} ms",
        f"at most {slowest:.1f} ms",
        ok=slowest <= MAX_MS,
    )


if __name__ == "__main__":
    if len(sys.argv) > 1:
        print(json.dumps(measure(Path(sys.argv[1]))))
    else:
        run_benchmark(main)
