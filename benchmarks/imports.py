"""Start-up time of ``p2pkit --help`` and of ``import p2pkit``.

Medians over fresh processes; the first is not counted, because it fills the file cache.
The start-up time of a bare interpreter is reported for comparison.
"""

import statistics
import subprocess
import sys
import time

from benchmarks.report import figure, run_benchmark, timing

RUNS = 10
HEAVY = ("matplotlib", "networkx", "numpy", "pandas", "pyvis", "scapy", "scipy")


def seconds(code: str) -> float:
    """Return the median seconds that a fresh interpreter takes to run `code`."""
    took = []
    for _ in range(RUNS + 1):
        began = time.perf_counter()
        command = [sys.executable, "-c", code]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
        took.append(time.perf_counter() - began)
    return statistics.median(took[1:])


def loaded_early() -> list[str]:
    """Return which heavy libraries ``import p2pkit`` loads before they are needed."""
    code = f"import sys, p2pkit; print(*(set({HEAVY}) & set(sys.modules)))"
    done = subprocess.run(
        [sys.executable, "-c", code], check=True, capture_output=True, text=True
    )
    return sorted(done.stdout.split())


def main() -> None:
    """Measure and report."""
    cases = {
        "python -c pass": "pass",
        "import p2pkit": "import p2pkit",
        "p2pkit --help": (
            "import sys; sys.argv = ['p2pkit', '--help'];"
            "from p2pkit.cli import main; main()"
        ),
    }
    for name, code in cases.items():
        timing(name, f"{seconds(code):.3f} s")
    early = loaded_early()
    reached = ", ".join(early) or "none"
    figure("heavy libraries that the import loads", "none", reached, ok=not early)


if __name__ == "__main__":
    run_benchmark(main)
