"""A tap records its nodes' socket I/O, and the records are merged into packets."""

import resource

import pytest

from p2pkit.observe.capture import tap
from p2pkit.observe.capture.census import Names, endpoints_of
from p2pkit.observe.capture.tap import RECEIVED, SENT, TapFile
from p2pkit.observe.capture.tap_merge import merge, merge_by_time, read_entries
from tests.support.capturing import empty_capture, packets_in, payloads_in

HERE, THERE = ("127.5.0.1", 6881), ("127.5.1.1", 6881)
EXTERNAL = ("127.9.9.9", 4444)
NAMES = Names({HERE: "n00", THERE: "n01"})


@pytest.fixture
def path(tmp_path):
    return tmp_path / "1.tap"


@pytest.fixture
def out(tmp_path):
    return empty_capture(tmp_path / "a.pcapng")


def tap_to(path, limit_bytes=1 << 20, inside="127.5."):
    return TapFile(path, limit_bytes, inside)


def send_ok(data, to):
    """Accept every datagram, like a successful ``sendto``."""
    return len(data)


def send_unreachable(data, to):
    raise OSError(101, "Network is unreachable")


def records_in(path):
    return list(read_entries(path.read_bytes()))


def test_records_sent_datagrams_with_both_endpoints(path):
    file = tap_to(path)
    send = file.sending(HERE, send_ok)

    assert [send(b"%d" % n, THERE) for n in range(600)] == [1] * 10 + [2] * 90 + [
        3
    ] * 500
    report = file.close()

    found = records_in(path)
    assert [one.data for one in found] == [b"%d" % n for n in range(600)]
    assert {one[:1] + one[2:4] for one in found} == {(SENT, HERE, THERE)}
    assert sorted(one.at_ns for one in found) == [one.at_ns for one in found]
    assert (report.unsaved, report.trouble) == (0, "")


def test_failed_send_is_not_recorded(path):
    file = tap_to(path)
    send = file.sending(HERE, send_unreachable)

    with pytest.raises(OSError, match=r"unreachable"):
        send(b"x", THERE)

    assert file.close().unsaved == 0
    assert records_in(path) == []


def test_records_received_datagrams_only_from_external_senders(path):
    file = tap_to(path)

    taken = []
    take = file.arriving(HERE, lambda data, sender: taken.append(sender))
    for sender in (THERE, EXTERNAL, THERE):
        take(b"x", sender)
    file.close()

    assert taken == [THERE, EXTERNAL, THERE]
    (one,) = records_in(path)
    assert (one.kind, one.source, one.target) == (RECEIVED, EXTERNAL, HERE)


def test_datagram_recorded_at_both_ends_becomes_one_packet(path, out):
    one, two = ("127.0.0.1", 7000), ("127.0.0.1", 7001)
    file = tap_to(path, inside="")
    file.sending(one, send_ok)(b"x", two)
    file.arriving(two, lambda data, sender: None)(b"x", one)
    file.close()

    census, _ = merge([path], out, Names({one: "n00", two: "n01"}))

    assert census.packets == 1


def test_records_of_several_hosts_are_merged_in_time_order(tmp_path, monkeypatch):
    files = [tap_to(tmp_path / f"{n}.tap") for n in range(2)]
    for at_ns, file in [(3, 0), (1, 1), (2, 0), (2, 1)]:
        files[file].opened(HERE, THERE, at_ns, is_ours=True)
    for file in files:
        file.close()

    found = merge_by_time([tmp_path / "0.tap", tmp_path / "1.tap"])

    assert [one.at_ns for one in found] == [1, 2, 2, 3]


def test_truncated_file_keeps_complete_batches(path):
    file = tap_to(path)
    send = file.sending(HERE, send_ok)
    for n in range(tap.FLUSH_RECORDS * 2):
        send(b"%d" % n, THERE)
    file.close()

    whole = path.read_bytes()
    path.write_bytes(whole[:-1])

    # One record of the first batch holds the flow's endpoints.
    assert len(records_in(path)) in (tap.FLUSH_RECORDS - 1, tap.FLUSH_RECORDS * 2 - 1)
    path.write_bytes(b"")
    assert records_in(path) == []


def test_reports_records_dropped_beyond_the_size_limit(path):
    file = tap_to(path, limit_bytes=10_000)
    send = file.sending(HERE, send_ok)

    for _ in range(1000):
        send(b"x" * 10, THERE)
    report = file.close()

    assert len(records_in(path)) == 1000 - report.unsaved > 0
    assert "limit of 10,000 bytes for each host process" in report.trouble


def test_full_disk_does_not_affect_sending(path):
    soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    file = tap_to(path)
    send = file.sending(HERE, send_ok)

    resource.setrlimit(resource.RLIMIT_FSIZE, (8192, hard))
    try:
        assert [send(b"x" * 10, THERE) for _ in range(1000)] == [10] * 1000
        report = file.close()
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))

    assert report.trouble == "the tap's file could not be written: File too large"
    assert len(records_in(path)) == 1000 - report.unsaved > 0


def test_stream_gets_tcp_handshake_data_and_teardown(path, out):
    here = (HERE[0], 50_000)
    file = tap_to(path)
    file.opened(here, THERE, 1, is_ours=True)
    file.opened(here, THERE, 2, is_ours=False)  # the same stream's other end
    file.wrote(here, THERE, b"question")
    file.read(here, THERE, b"question")
    file.wrote(THERE, here, b"answer")
    file.ended(THERE, here, broken=False)
    file.ended(here, THERE, broken=False)
    file.close()

    census, trouble = merge([path], out, NAMES)

    flags = [one[47] for one in packets_in(out)]
    assert flags == [0x02, 0x12, 0x10, 0x18, 0x18, 0x11, 0x11, 0x10]
    assert [one[54:] for one in packets_in(out)[3:5]] == [b"question", b"answer"]
    assert census.stream_sent == {"n00": 8, "n01": 6}
    assert trouble == ""


def test_external_stream_is_recorded_from_the_local_end(path, out):
    file = tap_to(path)
    file.opened(EXTERNAL, HERE, 1, is_ours=False)
    file.read(EXTERNAL, HERE, b"hello")
    file.wrote(HERE, EXTERNAL, b"hi")
    file.ended(HERE, EXTERNAL, broken=True)
    file.close()

    merge([path], out, NAMES)

    frames = packets_in(out)
    assert [one[47] for one in frames] == [0x02, 0x12, 0x10, 0x18, 0x18, 0x14]
    assert {endpoints_of(one)[1:] for one in frames} == {
        (EXTERNAL, HERE),
        (HERE, EXTERNAL),
    }


def test_preexisting_stream_has_no_handshake(path, out):
    file = tap_to(path)
    file.wrote(HERE, THERE, b"x")
    file.close()

    merge([path], out, NAMES)

    assert [one[47] for one in packets_in(out)] == [0x18]


def test_write_to_closed_peer_is_answered_with_rst(path, out):
    file = tap_to(path)
    file.wrote(THERE, HERE, b"bye")
    file.ended(THERE, HERE, broken=False)
    file.wrote(HERE, THERE, b"too late")
    file.close()

    census, _ = merge([path], out, NAMES)

    assert [one[47] for one in packets_in(out)] == [0x18, 0x11, 0x18, 0x04]
    assert census.stream_sent == {"n00": 8, "n01": 3}
    assert census.stream_received == {"n00": 3, "n01": 0}


def test_large_write_is_flushed_immediately(path):
    file = tap_to(path, limit_bytes=1 << 24)

    file.wrote(HERE, THERE, b"x" * tap.FLUSH_BYTES)

    assert path.stat().st_size > tap.FLUSH_BYTES
    file.close()


def test_packets_of_a_tap_have_names_and_payload(path, out):
    file = tap_to(path)
    file.sending(HERE, send_ok)(b"hello", THERE)
    file.close()

    merge([path], out, NAMES)

    assert payloads_in(out) == [b"hello"]
    assert b"n00 > n01" in out.read_bytes()
