"""Volunteer computing: error rate and cost per validation rule, churn, and Dask."""

import argparse
import time

from benchmarks.report import figure, line, run_benchmark
from p2pkit.systems.boinc import volunteers
from p2pkit.systems.boinc.experiments import vote
from p2pkit.systems.boinc.protocol.config import MEAN_GFLOPS
from p2pkit.systems.boinc.protocol.replication import wrong_probability

UNITS, ERROR = 30_000, 0.2
"""With these values and a quorum of 4, 10 % of the rate is three standard errors."""

HOUR_S = 3600.0


def votes() -> None:
    """Compare majority voting with the closed form, and other rules with voting."""
    for quorum in (1, 2, 3, 4):
        law = wrong_probability(ERROR, quorum)
        got = vote(UNITS, quorum=quorum, colluding=1, lie_probability=ERROR)
        summary, ok = (
            f"{got.wrong:.4f} at {got.cost:.2f}",
            abs(got.wrong / law - 1) <= 0.1,
        )
        figure(f"wrong, quorum {quorum}", f"{law:.4f} +- 10 %", summary, ok=ok)
    for quorum in (2, 3, 4):
        law = wrong_probability(ERROR, quorum)
        got = vote(10_000, quorum=quorum, colluding=ERROR, adaptive=True)
        summary, ok = f"{got.wrong:.4f} at {got.cost:.2f}", got.wrong <= law
        name = f"wrong, adaptive, quorum {quorum}"
        figure(name, f"<= {law:.4f} at <= 1.3", summary, ok=ok and got.cost <= 1.3)
    for settings in (
        {"colluding": ERROR},
        {"lying": ERROR},
        {"colluding": 1, "lie_probability": ERROR, "adaptive": True},
        {
            "colluding": ERROR,
            "honest_for": 20,
            "lie_probability": 0.5,
            "adaptive": True,
        },
        {"colluding": ERROR, "quorum": 1, "spot_probability": 0.05},
        {"platforms": 3},
        {"platforms": 3, "homogeneous": True},
    ):
        line(settings | vote(10_000, **settings)._asdict())


def crowd(size: int) -> None:
    """Have volunteers under churn compute five one-hour work units each."""
    began_s, inputs = time.process_time(), range(5 * size)
    with volunteers.Project(
        size, carrier="virtual", seed=7, churn=True, gflop=MEAN_GFLOPS * HOUR_S,
        quorum=1,
    ) as project:  # fmt: skip
        is_right = project.map(abs, inputs) == list(inputs)
        share, report = project.efficiency(), project.report()
    name = f"throughput of {size} volunteers with churn, of what uptime allows"
    figure(name, ">= 0.8", f"{share:.3f}", ok=is_right and share >= 0.8)
    hours = (report.ended_s - report.began_s) / HOUR_S
    line({"hours": hours, "cost": report.cost, "cpu_s": time.process_time() - began_s})


def grid() -> None:
    """Time the same small jobs on two processes of Dask, and of volunteers."""
    from distributed import Client

    inputs = range(1000)
    with Client(n_workers=2, **volunteers.LOCAL_GRID) as client:
        began_s = time.perf_counter()
        volunteers.grid(abs, inputs, client)
        dask_s = time.perf_counter() - began_s
    with volunteers.Project(8, processes=2, gflop=1e-6) as project:
        began_s = time.perf_counter()
        project.map(abs, inputs)
        ours_s = time.perf_counter() - began_s
    line({"dask_s": dask_s, "quorum_2_s": ours_s, "ratio": ours_s / dask_s})


def main() -> None:
    """Run all parts, or the one that is named."""
    parser = argparse.ArgumentParser(prog="benchmarks.volunteers", description=__doc__)
    parser.add_argument("part", nargs="?", choices=("votes", "crowd", "grid"))
    parser.add_argument("--volunteers", type=int, default=10_000)
    given = parser.parse_args()
    parts = {"votes": votes, "crowd": lambda: crowd(given.volunteers), "grid": grid}
    for name in [given.part] if given.part else parts:
        parts[name]()


if __name__ == "__main__":
    run_benchmark(main)
