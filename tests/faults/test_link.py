import random

import pytest

from p2pkit.core import LocalProtocolError
from p2pkit.faults import Bandwidth, Constant, Link, Packet, Uniform, flip_one_bit

ONE, TWO, THREE = ("127.0.0.1", 1), ("127.0.0.2", 1), ("127.0.0.3", 1)


def packet(at_s=0.0, size=1000, source=ONE, to=TWO, stream=False):
    return Packet(source, to, size, at_s, stream)


def sample_verdicts(link, count=2000, **fields):
    rng = random.Random("link")
    return [link.judge(packet(**fields), rng) for _ in range(count)]


@pytest.mark.parametrize("name", ["loss", "duplication", "reordering", "corruption"])
def test_faults_occur_with_the_configured_probability(name):
    verdicts = sample_verdicts(Link(latency=Constant(0.01), **{name: 0.2}))

    struck = {
        "loss": lambda v: v.deliveries == (),
        "duplication": lambda v: len(v.deliveries) == 2,
        "reordering": lambda v: v.deliveries == (pytest.approx(0.06),),
        "corruption": lambda v: v.corrupt,
    }[name]
    # Five standard deviations of 2,000 draws at probability 0.2 are 89.
    assert abs(sum(map(struck, verdicts)) - 400) < 90


@pytest.mark.parametrize("odds", [-0.1, 1.1, float("nan")])
def test_rejects_an_invalid_probability(odds):
    with pytest.raises(LocalProtocolError, match="loss is a probability from 0 to 1"):
        Link(loss=odds)


def test_streams_are_delayed_instead_of_losing_data():
    verdicts = sample_verdicts(
        Link(loss=0.3, duplication=0.5, corruption=0.1), stream=True
    )

    assert all(len(v.deliveries) == 1 and not v.corrupt for v in verdicts)
    waited = sum(v.deliveries[0] >= 0.2 for v in verdicts)
    # Share delayed: 1 - 0.7 * 0.9 = 0.37; five standard deviations are 108 of 2,000.
    assert abs(waited - 740) < 108


def test_delay_is_fixed_only_for_constant_latency_without_faults():
    assert Link(latency=Constant(0.1)).fixed_delay_s == 0.1
    assert Link(latency=Uniform(0.1, 0.1)).fixed_delay_s is None
    assert Link(bandwidth=Bandwidth(1.0)).fixed_delay_s is None
    assert Link(corruption=0.1).fixed_delay_s is None


def test_bandwidth_limit_spaces_out_simultaneous_packets():
    bandwidth = Bandwidth(10_000, burst_bytes=0)

    waits = [bandwidth.wait_s(packet()) for _ in range(3)]

    assert waits == [pytest.approx(0.1), pytest.approx(0.2), pytest.approx(0.3)]


def test_burst_passes_immediately_and_its_allowance_refills():
    bandwidth = Bandwidth(10_000, burst_bytes=2_000)

    assert [bandwidth.wait_s(packet()) for _ in range(3)] == [
        pytest.approx(0.0),
        pytest.approx(0.0),
        pytest.approx(0.1),
    ]
    assert bandwidth.wait_s(packet(at_s=10.0)) == 0.0


def test_a_full_queue_drops_datagrams_and_slows_streams():
    bandwidth = Bandwidth(10_000, burst_bytes=0, queue_bytes=2_000)

    waits = [bandwidth.wait_s(packet()) for _ in range(5)]

    assert waits[3:] == [None, None]
    assert bandwidth.wait_s(packet(stream=True)) == pytest.approx(0.4)


@pytest.mark.parametrize(
    ("per", "other", "shares"),
    [
        ("source", packet(to=THREE), True),
        ("source", packet(source=THREE), False),
        ("target", packet(source=THREE), True),
        ("target", packet(to=THREE), False),
        ("link", packet(to=THREE), False),
        ("link", packet(), True),
    ],
)
def test_bandwidth_is_shared_per_source_target_or_link(per, other, shares):
    bandwidth = Bandwidth(10_000, burst_bytes=0, per=per)
    bandwidth.wait_s(packet())

    assert bandwidth.wait_s(other) == pytest.approx(0.2 if shares else 0.1)


def test_link_bandwidth_queues_are_bounded(monkeypatch):
    monkeypatch.setattr("p2pkit.faults.link.MAX_QUEUES", 10)
    bandwidth = Bandwidth(1_000)

    for port in range(100):
        bandwidth.wait_s(packet(source=("127.0.0.1", port)))

    assert len(bandwidth._free_s) == 10


def test_rejects_a_zero_rate():
    with pytest.raises(LocalProtocolError, match="a rate above 0"):
        Bandwidth(0)


def test_corruption_flips_exactly_one_bit():
    rng = random.Random(7)

    for _ in range(100):
        changed = int.from_bytes(flip_one_bit(b"\0\0\0", rng), "big")
        assert changed.bit_count() == 1
    assert flip_one_bit(b"", rng) == b""


def test_a_number_is_a_constant_latency():
    assert Link(latency=0.02) == Link(latency=Constant(0.02))


@pytest.mark.parametrize("latency", ["20ms", True, -1, float("nan"), Constant])
def test_rejects_what_is_no_latency(latency):
    with pytest.raises(LocalProtocolError, match="latency"):
        Link(latency=latency)
