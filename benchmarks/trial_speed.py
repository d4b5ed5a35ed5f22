"""Seeds per second of trials, compared with another checkout of p2pkit.

Run as ``python -m benchmarks.trial_speed OTHER_TREE``; prints JSON lines. Each tree
runs its own copy of the trials, in alternation, and is timed in processor time.
"""

import os
import subprocess
import sys
from pathlib import Path

from benchmarks.report import figure, run_benchmark

ROUNDS = 5
MIN_RATIO = 0.9

TRIALS = {
    "a register under Chaos": ("benchmarks.seeds", "TRIAL", 300),
    "Raft under a Nemesis": ("tests.harness.raft", "right", 50),
}
"""The module, the name and the number of seeds of each trial."""

PROGRAM = """
import time
from {0} import {1} as trial
trial.seeds(1, processes=1)  # imports and the survey
began_s = time.process_time()
assert trial.seeds({2}, processes=1).outcome == "holds"
print(time.process_time() - began_s)
"""


def measure_s(tree: Path, program: str) -> float:
    """Return the processor time that a program reports when it runs in a tree."""
    env = os.environ | {"PYTHONPATH": str(tree)}
    command = [sys.executable, "-c", program]
    return float(subprocess.check_output(command, cwd=tree, env=env))


def main() -> None:
    """Print the ratio of this tree's speed to the other's, for each trial."""
    if len(sys.argv) != 2:
        sys.exit("name the checkout to compare with: trial_speed OTHER_TREE")
    trees = Path(__file__).parents[1], Path(sys.argv[1]).resolve()
    for name, trial in TRIALS.items():
        program = PROGRAM.format(*trial)
        rounds = [[measure_s(one, program) for one in trees] for _ in range(ROUNDS)]
        ours_s, theirs_s = map(min, zip(*rounds, strict=True))
        ratio, target = theirs_s / ours_s, f"{MIN_RATIO} of the other tree's"
        figure(f"seeds/s, {name}", target, f"{ratio:.2f} x", ok=ratio >= MIN_RATIO)


if __name__ == "__main__":
    run_benchmark(main)
