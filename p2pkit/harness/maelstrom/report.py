"""The result of a test: its verdicts and statistics, as text, JSON and an HTML page."""

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from p2pkit.core import Codec
from p2pkit.harness.maelstrom.network import MAX_LAG_S
from p2pkit.harness.reports import evidence
from p2pkit.harness.trials.results import Played
from p2pkit.observe.calls import Operations
from p2pkit.runtime.files import replace_file

QUANTILES = {"min": 0.0, "median": 0.5, "p95": 0.95, "p99": 0.99, "max": 1.0}

OUTCOME_LABELS = {
    "holds": "Valid.",
    "fails": "INVALID.",
    "inconclusive": "INCONCLUSIVE.",
}


def quantiles_ms(values_s: Sequence[float]) -> dict[str, float]:
    """Return the `QUANTILES` of some durations, in milliseconds.

    Examples
    --------
    >>> quantiles_ms([0.001, 0.002, 0.009])["median"], quantiles_ms([])
    (2.0, {})
    """
    ordered = sorted(values_s)
    size = len(values_s)
    return {
        name: round(1000 * ordered[min(size - 1, int(size * share))], 1)
        for name, share in QUANTILES.items()
        if size
    }


class Result(NamedTuple):
    """The result of a Maelstrom test.

    Parameters
    ----------
    played : Played
        The history, faults, messages and verdicts; ``played.holds`` if it is valid.
    folder : Path
        Where the report and the nodes' logs are.
    operations : int
        The operations that clients began. A poll and its commit are one.
    messages : dict
        Messages among ``servers`` (nodes and services), and with ``clients``.
    stable_latencies_s : list of float
        For each value of a set or broadcast, the time until all reads had it.
    rate_hz : float
        Operations per second that were reached before the time limit.
    max_lag_s : float
        The longest time by which the network delivered a message late.
    """

    played: Played
    folder: Path
    operations: int
    messages: dict[str, int]
    stable_latencies_s: list[float]
    rate_hz: float
    max_lag_s: float

    def __bool__(self) -> bool:
        return self.played.holds

    def statistics(self) -> dict[str, Any]:
        """Return the content of ``results.json``."""
        played = self.played
        by_verb = {}
        for verb in sorted({call.verb for call in played.history}):
            calls = [call for call in played.history if call.verb == verb]
            took_s = [x.ended_s - x.began_s for x in calls if x.outcome == "ok"]
            latency = {"latency_ms": quantiles_ms(took_s)}
            by_verb[verb] = Operations.of(calls)._asdict() | latency
        messages = self.messages | {"all": sum(self.messages.values())}
        return {
            "outcome": played.outcome,
            "seed": played.case.seed,
            "verdicts": [
                {
                    "claim": verdict.claim,
                    "outcome": verdict.outcome,
                    "detail": verdict.detail,
                }
                for verdict in played.verdicts
            ],
            "operations": self.operations,
            "rate_hz": round(self.rate_hz, 1),
            "requests": by_verb,
            "messages": messages,
            "messages_per_operation": {
                name: round(count / self.operations, 2)
                for name, count in messages.items()
                if self.operations
            },
            "stable_latency_ms": quantiles_ms(self.stable_latencies_s),
            "max_lag_ms": round(1000 * self.max_lag_s, 1),
        }

    def measurements(self) -> Iterator[str]:
        """Yield the lines of a table of outcomes and latencies, and the traffic."""
        statistics = self.statistics()
        if not self.operations:
            return
        yield _row("request", Operations._fields, ["median ms", "p95", "p99", "max"])
        for verb, row in statistics["requests"].items():
            counts = [f"{row[name]:,}" for name in Operations._fields]
            yield _row(verb, counts, _cells(row["latency_ms"]))
        if stable := statistics["stable_latency_ms"]:
            yield _row("stable latency", [""] * 3, _cells(stable))
        each = statistics["messages_per_operation"]
        yield f"\nOperations: {self.operations:,}, at {self.rate_hz:,.1f} per second."
        yield (
            f"Messages per operation: {each['servers']:,.2f} between servers, "
            f"{each['all']:,.2f} with those of clients."
        )
        if self.max_lag_s > MAX_LAG_S:
            yield (
                f"The network ran up to {self.max_lag_s:.2f} s late, which distorts "
                "latencies: the machine was busy."
            )

    def summary(self) -> str:
        """Return the measurements, the verdicts, the files, and the outcome."""
        parts = [
            "\n".join(self.measurements()),
            "\n".join(verdict.line() for verdict in self.played.verdicts),
            f"Report: {self.folder / 'report.html'}\n"
            f"Node logs: {self.folder / 'node-logs'}\n"
            f"{OUTCOME_LABELS[self.played.outcome]}",
        ]
        return "\n\n".join(filter(None, parts))

    def save(self, codec: Codec, command: str) -> None:
        """Write ``results.json``, ``history.txt`` and ``report.html``."""
        played = self.played
        folder = self.folder
        text = msgspec.json.format(msgspec.json.encode(self.statistics()))
        replace_file(folder / "results.json", text + b"\n")
        events = [(step.at_s, str(step)) for step in played.case.steps]
        events += [(call.began_s, str(call)) for call in played.history]
        lines = "".join(f"{line}\n" for _, line in sorted(events))
        replace_file(folder / "history.txt", lines.encode())
        sections = [("Measurements", "\n".join(self.measurements()))]
        evidence.write(played, folder / "report.html", command, codec, sections)


def _cells(latency_ms: dict[str, float]) -> list[str]:
    return [f"{quantile_ms:,.1f}" for quantile_ms in latency_ms.values()][1:]


def _row(name: str, counts: Sequence[str], latencies: Sequence[str]) -> str:
    cells = [f"{x:>8}" for x in counts] + [f"{x:>10}" for x in latencies[:1]]
    return "".join([f"{name:<22}", *cells, *(f"{x:>9}" for x in latencies[1:])])
