"""Live streaming and software rollouts in virtual time; name parts to select them."""

import argparse
from statistics import mean

from benchmarks.report import figure, line, run_benchmark
from p2pkit.systems.streaming.experiments import near_bound, show
from p2pkit.systems.updates.experiments import rollout

METHODS = ("mesh", "trees")

UPLINKS = {
    "a weak source": (250e3, [500e3] * 8),
    "weak viewers": (800e3, [200e3] * 8),
    "unequal viewers": (600e3, [100e3, 400e3] * 12),
}


def copies() -> None:
    """Measure how many copies of the stream the source sends."""
    for viewers, most in (8, 1.5), (1000, 3):
        for way in METHODS:
            found = show(viewers, rate=32_000, seconds=5, way=way)
            ok = found.copies <= most and found.played >= 0.99
            figure(f"{way}, {viewers} viewers", f"{most} copies", repr(found), ok=ok)


def bound() -> None:
    """Stream for two minutes at 90 % of the rate that the uplinks allow."""
    for name, (source, uploads) in UPLINKS.items():
        found = near_bound(0.9, source, uploads)
        title = f"mesh at 90 % of the bound, {name}"
        figure(title, "99 % played", repr(found), ok=found.played >= 0.99)
        for share in 0.9, 0.8, 0.7, 0.6, 0.5:
            found = near_bound(share, source, uploads, way="trees")
            if found.played >= 0.99:
                break
        line({"measured": f"trees at {share:.0%}, {name}", "reached": repr(found)})


def failure() -> None:
    """Pause or kill one of 20 viewers, with ten seeds."""
    for kind in "pause", "kill":
        for way in METHODS:
            runs = [
                show(20, seconds=6, failure=kind, way=way, seed=i) for i in range(10)
            ]
            stalled, delay_s = [x.stalled for x in runs], mean(x.delay_s for x in runs)
            line({"measured": f"{way}, {kind}", "stalled": stalled, "delay_s": delay_s})


def patch() -> None:
    """Distribute a patch to a thousand machines."""
    for way in "flood", "gossip", "swarm":
        line({"measured": way, "reached": repr(rollout(way, 1000))})


def main() -> None:
    """Read the arguments and measure."""
    parts = {one.__name__: one for one in (copies, bound, failure, patch)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=", ".join(parts))
    for name in parser.parse_args().parts or parts:
        if name not in parts:
            parser.error(f"there is no part {name!r}; there are {', '.join(parts)}")
        parts[name]()


if __name__ == "__main__":
    run_benchmark(main)
