"""Overhead and packet loss of capturing, on a cluster that sends at full rate.

Run as ``python -m benchmarks.capture``. Capturing is switched on and off repeatedly on
one cluster, so the machine's load is the same for all rounds. Each round is compared
with the adjacent ones, and the median is reported. Then nodes send 50,000 datagrams per
second for ten seconds, and the captured and sent counts are compared.
"""

from __future__ import annotations

import statistics
import tempfile
from contextlib import redirect_stdout
from io import StringIO
from pathlib import Path
from typing import Any

from benchmarks.echo import Echo
from benchmarks.report import figure, line
from benchmarks.watched import PROCESSES, Rate, TimedEcho, rate
from p2pkit import Cluster
from p2pkit.core import Address, CaptureError, ClusterError

NODES = 100
ROUNDS = 12
MAX_OVERHEAD = {"ring": 0.03, "tap": 0.15}
"""Maximum fraction of throughput that each capture source may cost."""

CLOCKS = {"wall": "wall time", "cpu": "the hosts' own time"}
FLOODS = (("ring", "host"), ("ring", "private"), ("tap", "host"))
RATE_HZ, FLOOD_S = 50_000, 10.0
TICK_S = 0.002


class PacedEcho(Echo):
    """A node that sends pings at a given rate and never replies."""

    def begin(self, to: Address, rate_hz: float, seconds: float) -> None:
        """Send pings to a peer for `seconds`."""
        self.to, self.rate_hz, self.began_s = to, rate_hz, self.ctx.now()
        self.until_s, self.sent = self.began_s + seconds, 0
        self._on_tick()

    def _on_tick(self) -> None:
        now_s = min(self.ctx.now(), self.until_s)
        due = int((now_s - self.began_s) * self.rate_hz)
        for _ in range(due - self.sent):
            self.ask(self.to)
        self.sent = due
        if now_s < self.until_s:
            self.ctx.after(TICK_S, self._on_tick)

    def receive(self, sender: Address, message: Any) -> None:
        """Count the message without replying."""
        self.answers += 1


def captured_rate(cluster: Cluster, source: str, folder: Path) -> Rate:
    """Return the message rates of one round with capturing on."""
    path = folder / "cost.pcapng"
    # Keep the capture's summary line out of this benchmark's output.
    with (
        redirect_stdout(StringIO()),
        cluster.capture(path, source, overwrite=True),
    ):
        return rate(cluster)


def costs(folder: Path) -> None:
    """Print each source's throughput overhead, in wall time and in CPU time."""
    with Cluster(TimedEcho, NODES, PROCESSES, seed=7, progress="none") as cluster:
        addresses = cluster.addresses
        for node, after in zip(cluster, addresses[1:] + addresses[:1], strict=True):
            node.ask(after)
        off: dict[str, list[Rate]] = {source: [] for source in MAX_OVERHEAD}
        on: dict[str, list[Rate]] = {source: [] for source in MAX_OVERHEAD}
        for _ in range(ROUNDS):
            for source in MAX_OVERHEAD:
                off[source].append(rate(cluster))
                on[source].append(captured_rate(cluster, source, folder))
                off[source].append(rate(cluster))
    for source, limit in MAX_OVERHEAD.items():
        for kind in Rate._fields:
            report(source, limit, kind, off[source], on[source])


def report(
    source: str, most: float, kind: str, off: list[Rate], on: list[Rate]
) -> None:
    """Print the rates for one clock, and the overhead of a capture source."""
    was, now_is = ([getattr(one, kind) for one in some] for some in (off, on))
    shares = [
        1 - one / statistics.mean(was[2 * i : 2 * i + 2])
        for i, one in enumerate(now_is)
    ]
    label = f"messages a second of {CLOCKS[kind]}"
    for what, runs in (("off", was), (source, now_is)):
        line({"what": f"{label}, {what}", "runs": [round(one) for one in runs]})
    cost = statistics.median(shares)
    name = f"{source} costs of {label}"
    figure(name, f"< {most:.0%}", f"{cost:.1%}", ok=cost < most)


def flood(folder: Path, source: str, network: str) -> None:
    """Capture ten seconds at full rate and print how many packets were lost."""
    half, path = NODES // 2, folder / "flood.pcapng"
    what = f"{source}, {network} network"
    options = {"seed": 7, "progress": "none", "network": network}
    try:
        with Cluster(PacedEcho, NODES, PROCESSES, **options) as cluster:
            began = redirect_stdout(StringIO())
            with began, cluster.capture(path, source, overwrite=True) as packets:
                for index in range(half):
                    to = cluster[index + half].address
                    cluster[index].begin(to, RATE_HZ / half, FLOOD_S)
                cluster.advance(FLOOD_S + 0.5)
    except (CaptureError, ClusterError) as error:
        line({"what": what, "refused": str(error)})
        return
    found = packets.balance
    line({"what": f"{what}: balance", "line": str(found)})
    lost = found.lost + abs(found.missing) + abs(found.unheard)
    reached = f"{lost} of {found.sent:,} ({found.sent / FLOOD_S:,.0f}/s)"
    figure(f"{what}: lost or unaccounted for", "0 at 50,000/s", reached, ok=lost == 0)


def main() -> None:
    """Print the overhead and the packet loss of capturing."""
    with tempfile.TemporaryDirectory() as name:
        costs(Path(name))
        for source, network in FLOODS:
            flood(Path(name), source, network)


if __name__ == "__main__":
    main()
