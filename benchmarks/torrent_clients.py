"""`p2pkit get` compared with other BitTorrent clients written in Python.

The others do not seed, so each downloads the file from libtorrent, which it finds by
our tracker. A rate is what the seeder has sent when the client ends, or its time is up.
They pin old libraries, and need a separate environment on Python 3.11::

    python3.11 -m venv rivals
    rivals/bin/pip install aiotorrent PyBitTorrent torrentix
    python -m benchmarks.torrent_clients rivals/bin/python
"""

import argparse
import json
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.report import line, run_benchmark, timing
from benchmarks.swarm import SEEDER, libtorrent_peer, random_torrent

KIT = [sys.executable, "-m", "p2pkit"]

RIVALS = {
    "aiotorrent": """
import asyncio, sys, aiotorrent
async def get(torrent):
    await torrent.init()
    await torrent.download(torrent.files[0])
asyncio.run(get(aiotorrent.Torrent(sys.argv[1])))
""",
    "PyBitTorrent": """
import sys, PyBitTorrent
PyBitTorrent.TorrentClient(sys.argv[1]).start()
""",
    "torrentix": """
import asyncio, sys, torrentix.torrent
asyncio.run(torrentix.torrent.Torrent(sys.argv[1]).start())
""",
}


def rate(command: list[str], path: Path, limit_s: float) -> float:
    """Return a client's download rate from a fresh seeder, in MB/s."""
    with libtorrent_peer() as seeder, TemporaryDirectory(dir=path.parent) as into:
        seeder.call("seed", f"{path}.torrent", str(path.parent), f"{SEEDER}:0")
        seeder.call("wait_for_tracker")
        began = time.perf_counter()
        with suppress(subprocess.TimeoutExpired):
            subprocess.run(
                [*command, f"{path}.torrent"],
                cwd=into,
                timeout=limit_s,
                check=True,
                capture_output=True,
            )
        took_s = time.perf_counter() - began
        return float(seeder.call("uploaded_bytes") / 1e6 / took_s)


def main() -> None:
    """Measure each in turn, and report ours as a multiple of the best other."""
    parser = argparse.ArgumentParser(prog="benchmarks.torrent_clients")
    parser.add_argument("python", type=Path, help="the one that has the other clients")
    parser.add_argument("--megabytes", type=int, default=1000)
    parser.add_argument("--seconds", type=float, default=30)
    given = parser.parse_args()
    python = str(given.python.absolute())
    commands = {name: [python, "-c", source] for name, source in RIVALS.items()}
    commands["ours"] = [*KIT, "get", "--into", "."]
    tracking = [*KIT, "node", "tracker", "--listen", "127.0.0.1:0"]
    with (
        TemporaryDirectory() as folder,
        subprocess.Popen(tracking, stdout=subprocess.PIPE) as tracker,
    ):
        try:
            assert tracker.stdout is not None
            url = f"udp://{json.loads(tracker.stdout.readline())['listen']}/announce"
            path = Path(folder) / "content"
            random_torrent(path, given.megabytes, url)
            rates = {
                name: rate(command, path, given.seconds)
                for name, command in commands.items()
            }
        finally:
            tracker.terminate()
    line({"mb_per_s": {name: round(one, 2) for name, one in rates.items()}})
    ratio = rates.pop("ours") / max(rates.values())
    timing("of the best Python client's rate", f"{ratio:.1f}")


if __name__ == "__main__":
    run_benchmark(main)
