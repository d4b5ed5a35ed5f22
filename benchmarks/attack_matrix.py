"""The attack matrix: how long the whole command takes, as a user runs it."""

import os
import subprocess
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.report import figure, run_benchmark, timing


def main() -> None:
    """Run the command once; its table goes to standard error."""
    command = [sys.executable, "-m", "p2pkit", "bench", "attack-matrix"]
    began_s = time.perf_counter()
    with TemporaryDirectory() as folder:
        out = ["--out", str(Path(folder) / "map.png")]
        done = subprocess.run([*command, *out], stdout=sys.stderr, check=False)
    took_s, used = time.perf_counter() - began_s, os.times()
    processor_s = used.children_user + used.children_system
    timing(
        f"the attack matrix on {os.cpu_count()} processors",
        f"{took_s:.0f} s, {processor_s:.0f} s of CPU",
    )
    status = done.returncode
    figure("exit status of the attack matrix", "0", str(status), ok=status == 0)


if __name__ == "__main__":
    run_benchmark(main)
