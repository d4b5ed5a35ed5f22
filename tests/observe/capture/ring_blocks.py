"""Hand-built blocks in the format of the kernel's packet ring buffer."""

import os
import struct

from p2pkit.observe.capture.census import Names
from p2pkit.observe.capture.recording import Spool
from p2pkit.observe.capture.synthesis import datagram
from tests.support.capturing import empty_capture

HERE, THERE = ("127.5.0.1", 6881), ("127.5.1.1", 6881)
SLOT_AT, DATA_AT = 48, 82


def frame(payload, source=HERE, target=THERE):
    return datagram(source, target, payload, 1)


def ring_block(frames, first_ns=1_000_000_001):
    """Return a block of frames, a nanosecond apart."""
    slots = b""
    for number, data in enumerate(frames):
        step = -(-(DATA_AT + len(data)) // 8) * 8
        at_s, ns = divmod(first_ns + number, 10**9)
        head = struct.pack(
            "=6IH", step, at_s, ns, len(data), len(data), 0, DATA_AT
        ).ljust(DATA_AT, b"\0")
        slots += (head + data).ljust(step, b"\0")
    used = SLOT_AT + len(slots)
    head = struct.pack("=6I", 1, SLOT_AT, 1, len(frames), SLOT_AT, used)
    return head.ljust(SLOT_AT, b"\0") + slots


NAMES = Names({HERE: "n00", THERE: "n01"})
PAYLOADS = [[b"%d of %d" % (i, block) for i in range(20)] for block in range(5)]
FLAT = [one for block in PAYLOADS for one in block]


def spool(path, limit_bytes=1 << 20):
    file = os.open(empty_capture(path), os.O_WRONLY | os.O_APPEND)
    found = Spool(file, limit_bytes)
    for payloads in PAYLOADS:
        found.append(memoryview(ring_block([frame(one) for one in payloads])))
    os.close(file)
    return found
