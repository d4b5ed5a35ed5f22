"""Puts and gets compared with other DHTs, each in its own process and loopback.

Rounds are interleaved (every system once, then every system again) and medians are
reported, because rates vary by 40 % from round to round. Datagrams are those that the
kernel counts as sent during the gets, maintenance included, each counted once. Memory
is the growth of the process and its children from after their imports until all nodes
are up, so it is meaningless for ``ours_in_two``, which starts two processes meanwhile.
"""

import argparse
import json
import os
import random
import statistics
import subprocess
import sys
import time
from importlib.util import find_spec
from typing import Any

import psutil

from benchmarks.dht_systems import PACKAGES, SYSTEMS, Answer
from benchmarks.loopback import datagrams_sent, enter_own_loopback
from benchmarks.report import at_most, line, run_benchmark, table

VALUES, SERIAL_GETS, PARALLEL_GETS, IN_FLIGHT = 64, 200, 2000, 16
ROUND_LIMIT_S = 180.0
COLUMNS = (
    "gets_per_s",
    "cpu_ms_per_get",
    "p50_ms",
    "p99_ms",
    "datagrams_per_get",
    "right",
    "mb_per_node",
    "up_s",
)


def processor_s() -> float:
    """Return the CPU time of this process and its children."""
    me = psutil.Process()
    return sum(sum(one.cpu_times()[:2]) for one in (me, *me.children()))


def memory_mb() -> float:
    """Return the resident memory of this process and its children."""
    me = psutil.Process()
    return sum(process.memory_info().rss for process in (me, *me.children())) / 1e6


def measure(system: str, nodes: int, seed: int) -> dict[str, Any]:
    """Run one system once, in this process; return its numbers."""
    own = enter_own_loopback()
    rng = random.Random(f"{seed}/dht_compare")
    dht = SYSTEMS[system]()
    before_mb, began = memory_mb(), time.perf_counter()
    dht.up(nodes)
    up_s, grown_mb = time.perf_counter() - began, memory_mb() - before_mb
    values = [rng.randbytes(64) for _ in range(VALUES)]
    keys = [dht.put(rng.randrange(nodes), value) for value in values]
    right, sent = 0, datagrams_sent()

    def gets(count: int, in_flight: int) -> list[Answer]:
        nonlocal right
        wanted = [rng.randrange(VALUES) for _ in range(count)]
        answers = dht.gets([(rng.randrange(nodes), keys[i]) for i in wanted], in_flight)
        right += sum(value == values[wanted[number]] for number, _, value in answers)
        return answers

    times = sorted(took for _, took, _ in gets(SERIAL_GETS, 1))
    began_cpu_s, began = processor_s(), time.perf_counter()
    gets(PARALLEL_GETS, IN_FLIGHT)
    rate = PARALLEL_GETS / (time.perf_counter() - began)
    cpu_ms = 1000 * (processor_s() - began_cpu_s) / PARALLEL_GETS
    datagrams = datagrams_sent() - sent
    return {
        "bench": "dht_compare",
        "system": system,
        "nodes": nodes,
        "own_loopback": own,
        "gets_per_s": round(rate, 1),
        "cpu_ms_per_get": round(cpu_ms, 3),
        "p50_ms": round(times[len(times) // 2] * 1e3, 3),
        "p99_ms": round(times[int(len(times) * 0.99)] * 1e3, 3),
        "datagrams_per_get": round(datagrams / (SERIAL_GETS + PARALLEL_GETS), 2),
        "right": right,
        "mb_per_node": round(grown_mb / nodes, 4),
        "up_s": round(up_s, 2),
    }


def measure_in_child(system: str, nodes: int, seed: int) -> dict[str, Any] | None:
    """Run one system once in a child process; return None if it fails."""
    command = [sys.executable, "-m", "benchmarks.dht_compare", "--child", system]
    command += ["--nodes", str(nodes), "--seed", str(seed)]
    try:
        done = subprocess.run(
            command, capture_output=True, text=True, timeout=ROUND_LIMIT_S, check=True
        )
    except subprocess.TimeoutExpired:
        reason = f"not done in {ROUND_LIMIT_S:.0f} s"
    except subprocess.CalledProcessError as error:
        reason = (error.stderr.strip().splitlines() or ["no message"])[-1]
    else:
        result: dict[str, Any] = json.loads(done.stdout.splitlines()[-1])
        return result
    line({"bench": "dht_compare", "system": system, "nodes": nodes, "failed": reason})
    return None


def compare(systems: list[str], nodes: int, rounds: int) -> dict[str, dict[str, float]]:
    """Measure the systems in interleaved rounds; return the median of each number."""
    seen: dict[str, list[dict[str, Any]]] = {system: [] for system in systems}
    for number in range(rounds):
        for system in systems:
            result = measure_in_child(system, nodes, number)
            if result is not None:
                line(result | {"round": number})
                seen[system].append(result)
    for system, runs in seen.items():
        if system.startswith("ours"):
            judge(system, nodes, runs, rounds)
    return {
        system: {key: statistics.median(one[key] for one in runs) for key in COLUMNS}
        for system, runs in seen.items()
        if runs
    }


def why_missing(system: str) -> str | None:
    """Return why a system cannot run here, or None if it can."""
    if system == "libtorrent":
        # Imported here, to keep p2pkit out of the other systems' processes.
        from p2pkit.core import LabError
        from tests.support.libtorrent_process import find_libtorrent

        try:
            find_libtorrent()
        except LabError as error:
            return str(error)
    elif find_spec(PACKAGES.get(system, system)) is None:
        return f"{system} is not installed: pip install -e '.[bench]'"
    return None


def installed_systems(systems: list[str]) -> list[str]:
    """Return the systems that are installed, and report those that are skipped."""
    installed = []
    for system in systems:
        if reason := why_missing(system):
            line({"bench": "dht_compare", "system": system, "left_out": reason})
        else:
            installed.append(system)
    return installed


def show(medians: dict[str, dict[str, float]], nodes: int) -> None:
    """Print the medians as a table, with the ratio of our rate to each system's."""
    ours = medians.get("ours", {}).get("gets_per_s")
    rows = []
    for system, numbers in medians.items():
        ratio = f"{ours / numbers['gets_per_s']:.2f}" if ours else "-"
        rows.append([system, *(f"{numbers[key]:g}" for key in COLUMNS), ratio])
    table(f"{nodes} nodes, k = 8", ["system", *COLUMNS, "ours / it"], rows)


def judge(system: str, nodes: int, runs: list[dict[str, Any]], rounds: int) -> None:
    """Judge our answers, datagrams and memory; a round that crashed has no answers."""
    right = sum(run["right"] for run in runs)
    wrong = rounds * (SERIAL_GETS + PARALLEL_GETS) - right
    at_most(f"{system}: gets that failed, {nodes} nodes", 0, wrong)
    if runs and system == "ours":
        datagrams = statistics.median(run["datagrams_per_get"] for run in runs)
        at_most(f"datagrams a get, {nodes} nodes", 12 if nodes <= 64 else 16, datagrams)
        node_mb = statistics.median(run["mb_per_node"] for run in runs)
        # More nodes mean more contacts for each: one of 256 takes 0.105 MB.
        at_most(f"MB a node, {nodes} nodes", 0.1 if nodes <= 64 else 0.12, node_mb)


def main() -> None:
    """Read the arguments and measure."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[64, 256])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--systems", nargs="+", default=list(SYSTEMS), choices=SYSTEMS)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--child", choices=SYSTEMS, help=argparse.SUPPRESS)
    given = parser.parse_args()
    if given.child:
        line(measure(given.child, given.nodes[0], given.seed))
        os._exit(0)  # the C++ systems take seconds to shut down, or hang
    systems = installed_systems(given.systems)
    for nodes in given.nodes:
        show(compare(systems, nodes, given.rounds), nodes)


if __name__ == "__main__":
    run_benchmark(main)
