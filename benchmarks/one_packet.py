"""Time to dissect one packet of a capture: the first after loading, and later ones.

Run as ``python -m benchmarks.one_packet``. It uses the bundled captures and a file of
200,000 packets, sampled at random. Each is opened in a fresh process, so the first
packet includes all lazy initialization; importing scapy, once per process, is reported
separately. The large file resembles a third-party capture of peer traffic. Not
measured: the first DNS, ARP or IPv6 packet of such a file loads all other scapy layers,
which takes a second.

Another program's capture does not name its protocol. A packet then gets the one that
`Packets.table` gives it, which can depend on other packets. So the first packet may
take about as long as that table.
"""

import itertools
import json
import random
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from benchmarks.packets import write_capture
from benchmarks.report import at_most, line, run_benchmark, timing
from p2pkit.observe.capture import Packets, packets

MAX_GROWTH = 3  # a search through all packets would give 10
SAMPLE_SIZE = 200
LARGE = 200_000

TIME_TABLE = """
import sys, timeit
from p2pkit.observe.capture import Packets
print(1000 * timeit.timeit(Packets.open(sys.argv[1]).table, number=1))
"""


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
    """Run `measure` in a fresh process, where nothing is imported yet; print it."""
    command = [sys.executable, "-m", "benchmarks.one_packet", str(path)]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    found: dict[str, float] = json.loads(done.stdout)
    line({"benchmark": "one_packet", "capture": path.stem, **found})
    return found


def main() -> None:
    """Measure each capture, and compare the large one with its table and its tenth."""
    for name in packets.names():
        in_a_fresh_process(packets.sample_path(name))
    with tempfile.TemporaryDirectory() as folder:
        tenth = in_a_fresh_process(write_capture(folder, LARGE // 10))
        path = write_capture(folder, LARGE)
        large = in_a_fresh_process(path)
        command = [sys.executable, "-c", TIME_TABLE, str(path)]
        table_ms = float(subprocess.check_output(command))
    timing("first packet, over the table", f"{large['first'] / table_ms:.2f} x")
    growth = large["shown"] / tenth["shown"]
    at_most("later packets, over a tenth of the size", MAX_GROWTH, growth)


if __name__ == "__main__":
    if len(sys.argv) > 1:
        print(json.dumps(measure(Path(sys.argv[1]))))
    else:
        run_benchmark(main)
