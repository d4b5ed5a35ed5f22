"""Processor time of `read_topology` for a small and a large graph in each text form.

``python -m benchmarks.inputs COMMIT`` also reads the files with that commit's package.
"""

import sys
import time
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import networkx as nx

from benchmarks.report import run_benchmark, timing
from benchmarks.trees import ROOT, exported, output_in
from p2pkit.observe import read_topology

SIZES = (100, 499_000)  # edges; the limit is 500,000 rows
RUNS = 3


def forms(edges: int) -> Iterator[tuple[str, str]]:
    """Yield the name and the text of each form of one random graph."""
    graph = nx.gnm_random_graph(edges // 5, edges, seed=1)
    pairs = list(graph.edges)
    yield "SNAP", "# FromNodeId\tToNodeId\n" + "".join(f"{a}\t{b}\n" for a, b in pairs)
    yield "CSV", "from,to,ms\n" + "".join(f"n{a},n{b},{b % 97}.5\n" for a, b in pairs)
    yield "networkx", "\n".join(nx.generate_edgelist(graph))
    lists = (line.partition(" ") for line in nx.generate_adjlist(graph))
    yield "colons", "".join(f"{node}: {others}\n" for node, _, others in lists)


def read(path: str, edges: int) -> float:
    """Return the processor seconds that reading a file takes."""
    began = time.process_time()
    graph = read_topology(path)
    took_s = time.process_time() - began
    if graph.number_of_edges() != edges:
        sys.exit(f"read {graph}, but wrote {edges:,} edges")
    return took_s


def compare(trees: dict[str, Path]) -> None:
    """Report the best time of each tree; they take turns."""
    with TemporaryDirectory() as folder:
        path = Path(folder, "graph.txt")
        for edges in SIZES:
            for form, text in forms(edges):
                path.write_text(text, "utf-8")
                times_s: dict[str, list[float]] = {name: [] for name in trees}
                for name in [*trees] * RUNS:
                    took = output_in(
                        trees[name], "inputs", "--read", str(path), str(edges)
                    )
                    times_s[name].append(float(took))
                best = (f"{name} {min(times):.3g} s" for name, times in times_s.items())
                timing(f"{form}, {edges:,} edges", ", ".join(best))


def main() -> None:
    """Measure and report."""
    match sys.argv[1:]:
        case ["--read", path, edges]:
            print(read(path, int(edges)))
        case [commit]:
            with exported(commit) as tree:
                compare({"now": ROOT, commit: tree})
        case _:
            compare({"now": ROOT})


if __name__ == "__main__":
    run_benchmark(main)
