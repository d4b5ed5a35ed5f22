"""How long a rewind takes in a live view of each protocol's scene with 32 nodes.

A rewind repeats the run from its seed, so the time grows with the moment chosen. It is
processor time, from the command to the message that redraws the page.
"""

import sys
import time

from benchmarks.report import run_benchmark, table, timing
from p2pkit.protocols import PROTOCOLS
from p2pkit.scenes.start import start_scene
from p2pkit.view.sessions.messages import Settings
from p2pkit.view.sessions.session import Session

NODES = 32

MOMENTS_S = (60, 10)
"""Rewind targets, in seconds after the start of the scene."""


def measure(name: str) -> list[float]:
    """Return the processor time of a rewind to each moment."""
    with start_scene(name, NODES, carrier="virtual") as cluster:
        session, began_s = Session(cluster, None, Settings()), cluster.now()
        session.start()
        for _ in range(MOMENTS_S[0] + 1):
            cluster.advance(1)
        session.catch_up()
        took_s = []
        for moment_s in MOMENTS_S:
            before_s = time.process_time()
            session.run_command("rewind", {"at_s": began_s + moment_s})
            took_s.append(time.process_time() - before_s)
            assert began_s + moment_s - 1 < cluster.now() <= began_s + moment_s + 1e-6
        session.close()
    return took_s


def main() -> None:
    """Measure all or the named protocols."""
    rows = []
    for name in sys.argv[1:] or PROTOCOLS:
        took_s = measure(name)
        rows.append([name, *(f"{one:.2f}" for one in took_s)])
        for moment_s, one in zip(MOMENTS_S, took_s, strict=True):
            timing(f"{name}: rewind to {moment_s} s", f"{one:.2f} s")
    columns = ["scene", *(f"to {one} s" for one in MOMENTS_S)]
    table(f"seconds for a rewind with {NODES} nodes", columns, rows)


if __name__ == "__main__":
    run_benchmark(main)
