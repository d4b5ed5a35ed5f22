"""IPFS: chunks changed by an inserted byte, and transfer times compared with kubo.

A transfer is a whole command, from its start to the file on disk: ``ipfs get`` with a
daemon that is connected already, or ``p2pkit get``, which starts Python and connects.
"""

import json
import sys
import tempfile
import time
from pathlib import Path
from random import Random

from benchmarks.report import figure, line, run_benchmark, timing
from p2pkit import Cluster
from p2pkit.systems.ipfs.protocol import Cid, Ipfs, by_content, by_size
from tests.systems.ipfs.kubo import KUBO, TIMEOUT_S, Kubo

MB = 1_000_000
P2PKIT = sys.executable, "-m", "p2pkit"


def chunkers() -> None:
    """Count the chunks that change when one byte is prepended to 100 MB."""
    data = Random(7).randbytes(100 * MB)
    for cut, target in ((by_size, "all"), (by_content, "at most 2")):
        began_s = time.process_time()
        before = set(map(Cid.of, cut(data)))
        speed = round(100 / (time.process_time() - began_s))
        line({"chunker": cut.__name__, "cuts_and_hashes_mb_per_s": speed})
        after = set(map(Cid.of, cut(b"!" + data)))
        new = len(after - before)
        ok = new == len(after) if cut is by_size else new <= 2
        figure(f"new chunks, {cut.__name__}", target, f"{new} of {len(after)}", ok=ok)


def transfers(cluster: Cluster, folder: Path) -> None:
    """Pass a file from us to kubo, and from there to another kubo and to us."""
    first, second = Kubo(cluster, folder / "1"), Kubo(cluster, folder / "2", 4002)
    second("swarm", "connect", first.multiaddress)
    for mb in (5, 100):
        (path := folder / "shared").write_bytes(data := Random(mb).randbytes(mb * MB))
        share = *P2PKIT, "node", "ipfs", f"--share={path}", "--listen=127.0.0.1:0"
        with cluster.spawn(share) as node:
            said = json.loads(node.wait_line("sharing", TIMEOUT_S))
            first("swarm", "connect", said["multiaddress"])
            cid = said["cid"]
            options = f"--peer={first.multiaddress}", "--into=."
            ways = {
                "kubo from us": ([KUBO, "get", cid], first.env),
                "kubo from kubo": ([KUBO, "get", cid], second.env),
                "we from kubo": ([*P2PKIT, "get", cid, *options], None),
            }
            took_s = {}
            for way, (command, env) in ways.items():
                began_s = time.perf_counter()
                cluster.spawn(command, env=env, cwd=folder).wait(TIMEOUT_S)
                took_s[way] = time.perf_counter() - began_s
                assert (folder / cid).read_bytes() == data
                (folder / cid).unlink()
        for way in ("kubo from us", "we from kubo"):
            ratio = took_s[way] / took_s["kubo from kubo"]
            reached = f"{took_s[way]:.2f} s, {ratio:.1f} times kubo from kubo"
            timing(f"{mb} MB, {way}", reached)


def main() -> None:
    """Measure and report."""
    chunkers()
    if KUBO is None:
        line({"skipped": "transfers: kubo's command ipfs is not installed"})
        return
    with (
        tempfile.TemporaryDirectory() as folder,
        Cluster(Ipfs, nodes=1, network="private", progress="none") as cluster,
    ):
        transfers(cluster, Path(folder))


if __name__ == "__main__":
    run_benchmark(main)
