"""What a capture has returned stays as it was, even if its file or tables change."""

import os
import shutil
import subprocess

import numpy as np
import pytest

from p2pkit import Cluster, Packets
from p2pkit.core import CaptureError
from p2pkit.observe.capture import contents
from p2pkit.observe.capture.packets import read, sample_path, save_and_report
from p2pkit.protocols import Kademlia

CHANGES = {
    "emptied": lambda path: os.truncate(path, 0),
    "halved": lambda path: os.truncate(path, path.stat().st_size // 2),
    "zeroed": lambda path: path.write_bytes(bytes(path.stat().st_size)),
    "rewritten": lambda path: shutil.copyfile(sample_path("swim"), path),
    "lengthened": lambda path: path.write_bytes(sample_path("swim").read_bytes() * 20),
    "deleted": lambda path: path.unlink(),
}


@pytest.fixture
def path(tmp_path):
    """A copy of a sample, with a note as a capture writes it."""
    packets = Packets(shutil.copy(sample_path("kademlia"), tmp_path))
    save_and_report(packets, read(sample_path("kademlia")))
    return packets.path


def results(packets):
    tables = packets.table(), packets.messages(), packets.ledger().to_pandas()
    ends = packets.table().source_address[0], packets.table().destination_address[0]
    texts = str(packets.between(*ends)), packets.recent(*ends)
    return [one.to_csv() for one in tables], texts, packets.data(-1), repr(packets)


@pytest.mark.slow
@pytest.mark.parametrize("has_note", [True, False])
@pytest.mark.parametrize("max_memory_bytes", [0, contents.MAX_MEMORY_BYTES])
@pytest.mark.parametrize("change", CHANGES)
def test_changing_the_file_changes_no_result(
    path, change, max_memory_bytes, has_note, monkeypatch
):
    monkeypatch.setattr(contents, "MAX_MEMORY_BYTES", max_memory_bytes)
    if not has_note:
        path.with_suffix(".json").unlink()
    expected, packets = results(Packets.open(path)), Packets.open(path)

    CHANGES[change](path)

    assert results(packets) == expected
    assert "has changed since" in packets.wireshark()


def test_rejects_a_file_that_is_truncated_while_it_is_read(path, monkeypatch):
    def truncate_and_copy(file, size, copy=contents._copy):
        os.truncate(path, size // 2)
        return copy(file, size)

    monkeypatch.setattr(contents, "_copy", truncate_and_copy)

    with pytest.raises(CaptureError, match="rewritten while it was being read"):
        Packets.open(path)


@pytest.mark.slow
@pytest.mark.sockets
def test_captures_to_one_file_each_keep_their_packets(tmp_path):
    found = []
    with Cluster(Kademlia, nodes=4, processes=1, seed=7, progress="none") as cluster:
        cluster.wait_ready()
        for pings in (30, 2, 10):
            with cluster.capture(tmp_path / "a.pcapng", overwrite=True) as packets:
                cluster.call_many([(0, "ping", (1,))] * pings)
            found.append(packets)

    assert [len(one.table()) for one in found] == [one.balance.kept for one in found]
    assert len(found[0]) >= 60
    assert Packets.open(tmp_path / "a.pcapng").balance == found[-1].balance


@pytest.mark.parametrize("name", ["kademlia", "gnutella"])
def test_editing_a_table_changes_no_result(name):
    packets = Packets.sample(name)
    expected = results(packets)

    for table in packets.table(), packets.messages(), packets.streams():
        for column in table.columns if len(table) else ():
            table.loc[:, column] = table[column].iloc[len(table) // 2]

    assert results(packets) == expected


def test_shared_arrays_are_read_only():
    packets = Packets.sample("kademlia")
    results(packets)
    reading = packets.reading
    owners = packets.records, packets.said, reading.headers, reading.endpoints

    values = [value for owner in owners for value in vars(owner).values()]
    arrays = [one for one in values if isinstance(one, np.ndarray)]

    assert arrays
    assert not any(one.flags.writeable for one in arrays)


def editcap(path, *options, selection=()):
    if shutil.which("editcap") is None:
        pytest.skip("editcap is not installed")
    edited = path.with_suffix(".pcap")
    command = ["editcap", "-F", "pcap", *options, path, edited, *selection]
    subprocess.run(command, check=True)
    return Packets.open(edited)


@pytest.mark.parametrize(
    ("options", "selection", "why"),
    [(["-r"], ["1-10"], "the file has 10"), (["-t", "5"], [], "other times")],
)
def test_note_of_other_packets_is_ignored(path, options, selection, why, caplog):
    packets = editcap(path, *options, selection=selection)

    assert packets.note is None
    assert why in caplog.text
    with pytest.raises(CaptureError, match=why):
        _ = packets.balance


def test_note_survives_a_change_of_format(path):
    assert editcap(path).balance == Packets.open(path).balance
