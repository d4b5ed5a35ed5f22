"""What a notebook's kernel pays for ten views of one cluster, left behind in ten cells.

``python -m benchmarks.earlier_views --beside CHECKOUT`` compares with another checkout.
The two kernels are idle at the same time, and take turns at the other work.
"""

import argparse
import os
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import psutil
from jupyter_client.manager import start_new_kernel

from benchmarks import report

VIEWS = 10
SETTLE_S = 10.0  # until the widgets have given up on a page
IDLE_S = 30.0
BUSY_CELLS = 10
MAX_IDLE_RATIO = 1.2
TIMEOUT_S = 120.0

CLUSTERS = {
    "Chord on sockets": "Chord, 32, processes=2",
    "Kademlia on sockets": "Kademlia, 32, processes=2",
    "Chord in virtual time": "Chord, 32, carrier='virtual'",
}

BUSY_CELL = """
for index in range(100):
    cluster[index % 32].get(key)
cluster.advance(30 if cluster.run.is_virtual else 0.5)
"""


class Kernel:
    """A kernel that imports p2pkit from one checkout."""

    def __init__(self, client: Any, pid: int) -> None:
        self._client = client
        self._process = psutil.Process(pid)

    def processor_s(self) -> float:
        """Return the processor time of all its threads so far."""
        # The operating system's counters, which psutil reads, tick only every 10 ms.
        clock = {"seconds": "__import__('time').process_time()"}
        reply = self._client.execute_interactive(
            "", silent=True, user_expressions=clock, timeout=TIMEOUT_S
        )["content"]
        return float(reply["user_expressions"]["seconds"]["data"]["text/plain"])

    def memory_mb(self) -> float:
        """Return its resident memory."""
        return float(self._process.memory_info().rss / 1e6)

    def run(self, cell: str) -> float:
        """Run a cell; return the processor time that the kernel took meanwhile."""
        before_s = self.processor_s()
        reply = self._client.execute_interactive(
            cell, timeout=TIMEOUT_S, output_hook=lambda _: None
        )["content"]
        if reply["status"] != "ok":
            reason = f"{cell!r} failed: {reply['ename']}: {reply['evalue']}"
            raise RuntimeError(reason)
        return self.processor_s() - before_s


@contextmanager
def _kernel(checkout: Path, arguments: str) -> Iterator[Kernel]:
    environment = os.environ | {"PYTHONPATH": str(checkout.resolve())}
    manager, client = start_new_kernel(cwd=str(checkout), env=environment)
    provisioner: Any = manager.provisioner
    try:
        kernel = Kernel(client, provisioner.pid)
        kernel.run(
            "from p2pkit import Cluster, watch\n"
            "from p2pkit.protocols import Chord, Kademlia\n"
            f"cluster = Cluster({arguments}, seed=1, progress='none').wait_ready()"
        )
        yield kernel
        kernel.run("cluster.close()")
    finally:
        client.stop_channels()
        manager.shutdown_kernel()


def measure(kernels: list[Kernel]) -> dict[str, list[float]]:
    """Return each quantity for each kernel."""
    opening_s = []
    for index in range(VIEWS):
        cell = f"view{index} = watch(cluster, where='cell')\n"
        cell += f"key = cluster[{index}].put(b'{index}')"
        opening_s.append([kernel.run(cell) for kernel in kernels])
    time.sleep(SETTLE_S)
    before_s = [kernel.processor_s() for kernel in kernels]
    time.sleep(IDLE_S)
    pairs = zip(kernels, before_s, strict=True)
    idle_s = [kernel.processor_s() - used_s for kernel, used_s in pairs]
    busy_s = [[kernel.run(BUSY_CELL) for kernel in kernels] for _ in range(BUSY_CELLS)]
    return {
        "second_cell_s": opening_s[1],
        "last_cell_s": opening_s[-1],
        "idle_s": idle_s,
        "busy_s": [sum(times_s) for times_s in zip(*busy_s, strict=True)],
        "memory_mb": [kernel.memory_mb() for kernel in kernels],
        "first_export_s": [kernel.run("view0.to_pyvis()") for kernel in kernels],
    }


def main(beside: Path) -> None:
    """Measure this checkout and the other one."""
    checkouts = Path(__file__).parent.parent, beside
    for name, arguments in CLUSTERS.items():
        with ExitStack() as stack:
            kernels = [stack.enter_context(_kernel(at, arguments)) for at in checkouts]
            results = measure(kernels)
        for quantity, (ours, theirs) in results.items():
            values = {"ours": round(ours, 3), "theirs": round(theirs, 3)}
            report.line({"cluster": name, "quantity": quantity, **values})
        ours, theirs = results["idle_s"]
        reached = f"{ours:.3f} s against {theirs:.3f} s"
        ok = ours <= MAX_IDLE_RATIO * theirs
        report.figure(f"{name}: idle", f"{MAX_IDLE_RATIO} times", reached, ok=ok)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--beside", type=Path, required=True, help="another checkout")
    beside = parser.parse_args().beside
    report.run_benchmark(lambda: main(beside))
