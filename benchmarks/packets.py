"""Time to read a million packets into a table, compared with scapy on a sample.

Run as ``python -m benchmarks.packets``. The file is written first: DHT requests and
replies between 64 nodes, encoded by p2pkit's codec, as pcapng with nanosecond
timestamps. Reading is timed from opening the file to the finished table, including
message types and matching each reply to its request.
"""

import random
import statistics
import struct
import tempfile
import time
from pathlib import Path

from benchmarks.report import line, run_benchmark
from p2pkit.core import Contact
from p2pkit.observe.capture import Packets
from p2pkit.protocols.kademlia import messages as m
from p2pkit.protocols.kademlia.krpc import write

PACKETS = 1_000_000
RUNS = 3
SAMPLE = 2_000
"""Packets that scapy dissects: it takes some 0.2 ms for each."""

NODES = 64
PORT = 6881
SECTION = struct.pack("<IIIHHqI", 0x0A0D0D0A, 28, 0x1A2B3C4D, 1, 0, -1, 28)
INTERFACE = struct.pack("<IIHHIHHIHHI", 1, 32, 1, 0, 0, 9, 1, 9, 0, 0, 32)


def datagrams(rng: random.Random) -> tuple[bytes, bytes]:
    """Return an encoded request and its reply."""
    tid, target = rng.randbytes(4), rng.getrandbits(160)
    ask = (tid, rng.getrandbits(160), False)
    question = rng.choice((m.Ping(*ask), m.FindNode(*ask, target), m.Get(*ask, target)))
    contacts = tuple(
        Contact(rng.getrandbits(160), (f"127.1.0.{i + 1}", PORT)) for i in range(8)
    )
    named = None if isinstance(question, m.Ping) else contacts
    return write(question), write(m.Reply(tid, target, named))


def block(payload: bytes, source: int, to: int, at_ns: int) -> bytes:
    """Return the pcapng block of one datagram from a node to another."""
    size = len(payload)
    frame = (
        bytes(12)
        + struct.pack(
            "!HBBHHHBBHBBBBBBBBHHHH",
            0x0800,
            0x45,
            0,
            28 + size,
            0,
            0,
            64,
            17,
            0,
            127,
            1,
            0,
            source + 1,
            127,
            1,
            0,
            to + 1,
            PORT,
            PORT,
            8 + size,
            0,
        )
        + payload
    )
    padded = frame + bytes(-len(frame) % 4)
    length = 32 + len(padded)
    head = struct.pack(
        "<IIIIIII",
        6,
        length,
        0,
        at_ns >> 32,
        at_ns & 0xFFFFFFFF,
        len(frame),
        len(frame),
    )
    return head + padded + struct.pack("<I", length)


def write_capture(folder: str, count: int) -> Path:
    """Write a capture of `count` packets that does not name its protocol."""
    path = Path(folder, f"{count}.pcapng")
    rng = random.Random("7/packets")
    with path.open("wb") as file:
        file.write(SECTION + INTERFACE)
        for number in range(count // 2):
            at_ns = 1_700_000_000_000_000_000 + number * 20_000
            asker, asked = rng.sample(range(NODES), 2)
            question, answer = datagrams(rng)
            file.write(block(question, asker, asked, at_ns))
            file.write(block(answer, asked, asker, at_ns + 10_000))
    return path


def to_table(path: Path, count: int) -> tuple[float, float]:
    """Return the wall and CPU seconds needed to read a file into a table."""
    began_s, busy_s = time.perf_counter(), time.process_time()
    rows = Packets.open(path).table()
    took_s, worked_s = time.perf_counter() - began_s, time.process_time() - busy_s
    assert len(rows) == count
    assert set(rows.protocol.unique()) == {"krpc"}
    assert (rows.answers.notna() == (rows.type == "Reply")).all()
    return took_s, worked_s


def by_scapy(path: Path) -> float:
    """Return the seconds that scapy takes for a packet of the same file."""
    from scapy.layers.inet import UDP
    from scapy.utils import PcapReader

    with PcapReader(str(path)) as reader:
        next(reader)  # do not count lazy imports
        began_s = time.perf_counter()
        seen = sum(UDP in next(reader) for _ in range(SAMPLE))
        took_s = time.perf_counter() - began_s
    assert seen == SAMPLE
    return took_s / SAMPLE


def main() -> None:
    """Write the file, and time reading it."""
    with tempfile.TemporaryDirectory() as folder:
        path = write_capture(folder, PACKETS)
        size_mb = path.stat().st_size / 1e6
        runs = [to_table(path, PACKETS) for _ in range(RUNS)]
        runs_s, worked_s = zip(*runs, strict=True)
        scapy_s = by_scapy(path)
    took_s = statistics.median(runs_s)
    line(
        {
            "benchmark": "packets",
            "packets": PACKETS,
            "file_mb": round(size_mb),
            "table_s": [round(one, 2) for one in runs_s],
            "cpu_s": [round(one, 2) for one in worked_s],
            "us_a_packet": round(took_s / PACKETS * 1e6, 2),
            "scapy_us_a_packet": round(scapy_s * 1e6, 1),
            "times_faster": round(scapy_s / (took_s / PACKETS)),
        }
    )


if __name__ == "__main__":
    run_benchmark(main)
