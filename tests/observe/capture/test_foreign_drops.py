"""A capture from another tool says how many packets its recorder dropped."""

import struct

import pytest

from p2pkit import Packets
from p2pkit.observe.capture import pcapng


@pytest.mark.parametrize(("counts", "dropped"), [([0], 0), ([7, 497], 497)])
def test_the_last_statistics_block_gives_the_drops(tmp_path, counts, dropped):
    data = pcapng.section() + pcapng.interface("eth0")
    data += pcapng.packet(0, 60, bytes(60), b"")
    for count in counts:  # option 5 is isb_ifdrop, which dumpcap writes
        data += pcapng.block(5, struct.pack("<IIIHHQI", 0, 0, 9, 5, 8, count, 0))
    path = tmp_path / "theirs.pcapng"
    path.write_bytes(data)

    packets = Packets.open(path)

    assert (f"dropped {dropped}" in repr(packets)) == bool(dropped)
    assert (f"lost {dropped} packets" in str(packets.ledger())) == bool(dropped)
