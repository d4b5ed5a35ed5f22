"""The overlay contract: every registered protocol under every disturbance.

Prints each failing run with the command that repeats it, and then the table of
``docs/contract.md``.
"""

import argparse
import logging
import sys
from collections.abc import Iterator
from pathlib import Path
from time import process_time
from typing import Any

from benchmarks.report import figure, line, run_benchmark
from p2pkit.core.description import Contract
from p2pkit.harness.contract.check import (
    DEFAULT_NODES,
    DISTURBANCES,
    ON_SOCKETS,
    check_contract,
)
from p2pkit.protocols.registry import PROTOCOLS, describe

PAGE = Path(__file__).parents[1] / "docs" / "contract.md"
BEGIN, END = (
    "<!-- begin of the generated table -->",
    "<!-- end of the generated table -->",
)


def rows() -> dict[str, tuple[type[Any], Contract]]:
    """Return the contracts of the registered protocols, by the name of their row.

    The textbook protocols do not promise to keep theirs: see ``benchmarks.textbook``.
    """
    return {
        f"{name}-{one.name}".rstrip("-"): (kind, one)
        for name, kind in PROTOCOLS.items()
        if not name.startswith("textbook-")
        for one in describe(kind).contracts
    }


def run_cell(
    row: str, cell: str, asked: argparse.Namespace, reasons: list[str]
) -> tuple[str, int]:
    """Run a cell's seeds; return its text in the table, and its unexplained failures.

    The text is empty if every run holds. The reason for an inherent failure is added to
    `reasons`, which numbers the notes.
    """
    kind, contract = rows()[row]
    options = {"name": contract.name, "nodes": asked.nodes, "carrier": asked.carrier}
    held, failed, notes, began_s = 0, 0, set[int](), process_time()
    for seed in range(asked.first_seed, asked.first_seed + asked.seeds):
        verdict = check_contract(kind, cell, seed, **options)
        if verdict:
            held += 1
        elif reason := verdict.evidence.get("inherent"):
            if reason not in reasons:
                reasons.append(reason)
            notes.add(reasons.index(reason) + 1)
        else:
            failed += 1
            command = (
                f"python -m benchmarks.contract --protocol {row} --cell {cell} "
                f"--first-seed {seed} --seeds 1 --nodes {asked.nodes}"
            )
            command += " --carrier real" if asked.carrier == "real" else ""
            line({"fails": repr(verdict), "repeat": command})
    took_s = round(process_time() - began_s, 2)
    line({"row": row, "cell": cell, "held": held, "failed": failed, "cpu_s": took_s})
    if held == asked.seeds:
        return "", 0
    text = f"**{cell}**" if failed else cell
    if held:
        text += f" in {asked.seeds - held} of {asked.seeds} runs"
    return text + "".join(f" ({one})" for one in sorted(notes)), failed


def markdown(
    table: dict[str, list[str]], reasons: list[str], asked: argparse.Namespace
) -> Iterator[str]:
    """Yield the lines of the table, its notes and its method."""
    alike: dict[tuple[float, str], list[str]] = {}
    for row, cells in table.items():
        failures = ", ".join(filter(None, cells)) or "none"
        alike.setdefault((rows()[row][1].within_s, failures), []).append(row)
    yield "| protocols | recover within | disturbances that break the contract |"
    yield "|---|---|---|"
    for (within_s, failures), names in alike.items():
        yield f"| {', '.join(names)} | {within_s:g} s | {failures} |"
    yield ""
    yield (
        f"Each protocol met each of {len(asked.cell)} disturbances in {asked.seeds} "
        f"runs, with {asked.nodes} nodes. A failure in bold is a bug. The others are "
        "inherent in the protocol, for the reason in parentheses:"
    )
    yield ""
    yield from (f"{number}. {one}" for number, one in enumerate(reasons, 1))


def main() -> None:
    """Run the selected cells; only failures declared as inherent are allowed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--protocol", nargs="+", choices=list(rows()))
    parser.add_argument("--cell", nargs="+", choices=list(DISTURBANCES))
    parser.add_argument("--seeds", type=int, default=20, help="runs of each cell")
    parser.add_argument("--first-seed", type=int, default=0)
    parser.add_argument("--nodes", type=int, default=DEFAULT_NODES)
    parser.add_argument("--carrier", choices=("virtual", "real"), default="virtual")
    parser.add_argument("--write", action="store_true", help=f"update {PAGE.name}")
    asked = parser.parse_args()
    if asked.seeds < 1:
        parser.error(f"--seeds must be at least 1, not {asked.seeds}")
    if asked.write and (asked.protocol or asked.cell or asked.carrier == "real"):
        parser.error(
            "--write needs the whole table: omit --protocol, --cell, --carrier"
        )
    asked.cell = asked.cell or (ON_SOCKETS if asked.carrier == "real" else DISTURBANCES)
    logging.getLogger("p2pkit").setLevel(logging.ERROR)  # faults cause many warnings
    table, reasons = dict[str, list[str]](), list[str]()
    failed = 0
    for row in asked.protocol or rows():
        cells = [run_cell(row, one, asked, reasons) for one in asked.cell]
        table[row] = [text for text, _ in cells]
        failed += sum(number for _, number in cells)
    text = "\n".join(markdown(table, reasons, asked))
    print(text, file=sys.stderr)
    if asked.write:
        before, _, rest = PAGE.read_text().partition(BEGIN)
        PAGE.write_text(f"{before}{BEGIN}\n\n{text}\n\n{rest[rest.index(END) :]}")
    figure("runs that break the contract", "0", str(failed), ok=not failed)


if __name__ == "__main__":
    run_benchmark(main)
