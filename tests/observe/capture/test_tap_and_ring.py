"""The nodes' taps and the kernel's ring show the same packets of the same run."""

import struct
from collections import defaultdict
from functools import partial

import pytest

from p2pkit import Cluster
from p2pkit.cluster.processes.private import why_no_private_network
from p2pkit.observe.capture.census import TCP, UDP, StreamBytes, endpoints_of
from p2pkit.observe.capture.headers import RST
from p2pkit.observe.capture.recording import Recording
from p2pkit.protocols import Kademlia, Swim
from p2pkit.protocols.gnutella import Gnutella
from tests.support.capturing import packet_socket, packets_in
from tests.support.sizes import large, thorough

pytestmark = pytest.mark.sockets


def datagrams_by_pair(path):
    """Return the payloads of each pair of addresses, in order."""
    found = defaultdict(list)
    for frame in packets_in(path):
        ends = endpoints_of(frame)
        if ends and ends[0] == UDP:
            found[ends[1:]].append(frame[42:])
    return dict(found)


def streams_by_pair(path):
    """Return the bytes of each direction of each stream."""
    found = defaultdict(bytearray)
    counts = defaultdict(StreamBytes)
    for frame in packets_in(path):
        ends = endpoints_of(frame)
        if not ends or ends[0] != TCP:
            continue
        (length,) = struct.unpack_from("!H", frame, 16)
        payload = frame[34 + (frame[46] >> 4) * 4 : 14 + length]
        before = counts[ends].bytes
        counts[ends].add_segment(frame)
        new = counts[ends].bytes - before
        found[ends[1:]] += payload[len(payload) - new :] if new else b""
    return {pair: bytes(data) for pair, data in found.items() if data}


def not_within(some, more):
    """Return the pairs whose data in `some` is not a contiguous part of `more`."""

    def is_within(part, whole):
        return any(whole[i : i + len(part)] == part for i in range(len(whole)))

    return {x for x, part in some.items() if not is_within(part, more.get(x, ()))}


def were_reset(path):
    """Return the directions of streams whose receiver has sent a reset."""
    found = ((endpoints_of(frame), frame) for frame in packets_in(path))
    return {(x[2], x[1]) for x, frame in found if x and x[0] == TCP and frame[47] & RST}


@pytest.fixture(params=["host", "private"])
def both(request, tmp_path, monkeypatch):
    """Capture a cluster by tap, nested between an inner and an outer ring capture.

    Nodes keep sending while the captures start and stop one after the other. So the tap
    must have all that the inner ring has, and nothing that the outer lacks.
    """
    if request.param == "host":
        packet_socket().close()
    elif refused := why_no_private_network():
        pytest.skip(f"needs a private network: {refused}")
    # The kernel is slow to clear the usual 64 MiB, and there is little traffic.
    small = partial(Recording, block_bytes=128 * 1024)
    monkeypatch.setattr("p2pkit.cluster.packets.capture.Recording", small)

    def both(protocol, do, **options):
        if (request.param, options.get("addresses")) == ("host", "shared"):
            pytest.skip("on the host, a shared address has no kernel capture")
        inner, tap, outer = (tmp_path / f"{x}.pcapng" for x in ("in", "tap", "out"))
        options |= {"network": request.param, "seed": 7, "progress": "none"}
        with Cluster(protocol, 8, 2, **options) as cluster:
            cluster.wait_ready()
            with (
                cluster.capture(outer, "ring"),
                cluster.capture(tap, "tap"),
                cluster.capture(inner, "ring"),
            ):
                do(cluster)
        return inner, tap, outer

    return both


def put_and_get(cluster):
    """Have every node store a value, and another node retrieve it."""
    keys = [cluster[i].put(b"value %d" % i) for i in range(8)]
    for i, key in enumerate(keys):
        assert cluster[(i + 3) % 8].get(key) == b"value %d" % i


@pytest.mark.slow
@pytest.mark.parametrize("addresses", ["own", "shared"])
def test_in_process_tap_and_kernel_capture_record_the_same_datagrams(both, addresses):
    files = both(Kademlia, put_and_get, addresses=addresses)

    inner, tap, outer = map(datagrams_by_pair, files)
    assert sum(map(len, inner.values())) > 100
    assert not_within(inner, tap) == set()
    assert not_within(tap, outer) == set()


def restart_some(cluster):
    """Restart two nodes, so that streams close and new ones open."""
    cluster.restart([2, 5])
    cluster.wait_ready()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("protocol", "addresses"),
    [
        (Gnutella, "own"),
        (Swim, "shared"),
        large(Gnutella, "shared"),
        large(Swim, "own"),
    ],
)
def test_streams_carry_the_same_bytes_in_each_direction(both, protocol, addresses):
    files = both(protocol, restart_some, addresses=addresses)

    inner, tap, outer = map(streams_by_pair, files)
    assert len(inner) >= 4
    assert not_within(inner, tap) == set()
    # Data written after the peer's reset has arrived never reaches the wire.
    assert not_within(tap, outer) <= were_reset(files[-1])


@thorough
@pytest.mark.timeout(120)  # it runs the tests above once more
def test_tap_and_ring_agree_for_an_ordinary_user(ordinary_user):
    refused = ordinary_user.python(
        "from p2pkit.cluster.processes import private as p; "
        "print(p.why_no_private_network())"
    )
    if refused != "None\n":
        pytest.skip(f"needs a private network without rights: {refused}")

    report = ordinary_user.pytest(__file__, "-k", "private and not ordinary")

    assert "4 passed" in report
