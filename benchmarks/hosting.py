"""What one student costs a server: JupyterLab's start, and every cell of the tour.

Run as ``python -m benchmarks.hosting``, on Linux. There is no hub and no browser. The
processes of each step are sampled; memory is the peak of their proportional set sizes.
"""

import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from threading import Event, Thread

import nbformat
import psutil
from nbclient import NotebookClient

from benchmarks.report import line, run_benchmark
from p2pkit.classroom.lectures.course import without_checks
from tests.notebooks.lectures import LECTURES, read
from tests.support.kernel_transport import use_unix_sockets

ROUNDS = 3
SAMPLE_INTERVAL_S = 0.05


class Usage:
    """The processor time of this process's descendants, and the peaks of their size."""

    def __init__(self) -> None:
        self.processor_s_by_pid: dict[int, float] = {}
        self.peaks = {"memory_mb": 0.0, "processes": 0.0, "threads": 0.0}

    def sample(self) -> None:
        """Measure the descendants that are running now."""
        totals = dict.fromkeys(self.peaks, 0.0)
        for process in psutil.Process().children(recursive=True):
            with suppress(psutil.NoSuchProcess):  # it has just ended
                spent = process.cpu_times()
                self.processor_s_by_pid[process.pid] = spent.user + spent.system
                totals["memory_mb"] += process.memory_full_info().pss / 1e6
                totals["threads"] += process.num_threads()
                totals["processes"] += 1
        for name, total in totals.items():
            self.peaks[name] = max(self.peaks[name], total)


@contextmanager
def sampled() -> Iterator[Usage]:
    """Sample the descendants until the block ends."""
    usage = Usage()
    ended = Event()

    def sample_until_ended() -> None:
        while not ended.wait(SAMPLE_INTERVAL_S):
            usage.sample()

    sampler = Thread(target=sample_until_ended)
    sampler.start()
    try:
        yield usage
    finally:
        ended.set()
        sampler.join()


def start_jupyterlab(folder: str) -> None:
    """Start a server on a Unix socket, and end it once it is ready."""
    command = [sys.executable, "-m", "jupyterlab", "--no-browser", "--allow-root"]
    command += [f"--sock={Path(folder, 'socket')}"]
    environment = os.environ | {"JUPYTER_RUNTIME_DIR": folder}
    with subprocess.Popen(
        command, cwd=folder, env=environment, stderr=subprocess.PIPE, text=True
    ) as server:
        assert server.stderr is not None
        is_ready = any("is running at" in text for text in server.stderr)
        server.terminate()
    if not is_ready:
        sys.exit(
            f"JupyterLab ended with status {server.returncode} before it was ready"
        )


def run_tour(folder: str) -> None:
    """Run the first lecture in a kernel, as students get it."""
    tour = nbformat.from_dict(without_checks(read(LECTURES[0])))
    NotebookClient(tour).execute(cwd=folder)


def measure(step: Callable[[str], None]) -> dict[str, float]:
    """Run a step in an empty folder, and return what it used."""
    with TemporaryDirectory() as folder, sampled() as usage:
        step(folder)
    return {"processor_s": sum(usage.processor_s_by_pid.values()), **usage.peaks}


def main() -> None:
    """Print the medians of each step."""
    use_unix_sockets()
    for step in start_jupyterlab, run_tour:
        runs = [measure(step) for _ in range(ROUNDS)]
        medians = {
            name: round(median(run[name] for run in runs), 1) for name in runs[0]
        }
        line({"bench": "hosting", "step": step.__name__, **medians})


if __name__ == "__main__":
    run_benchmark(main)
