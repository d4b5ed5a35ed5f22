"""The network model, alone and under faults that are added in any order."""

import math
import random

import numpy as np
import pandas as pd
import pytest

from p2pkit import Cluster
from p2pkit.core import ClusterError, LocalProtocolError
from p2pkit.faults import (
    Always,
    Bandwidth,
    Churn,
    Constant,
    Flapping,
    Isolate,
    Link,
    Loss,
    Memoryless,
    NetworkModel,
    OneWayCut,
    Only,
    Packet,
    Plan,
    Turnover,
    Verdict,
)
from p2pkit.faults.model import AccessLinks
from p2pkit.faults.plan import Impairment
from p2pkit.harness import Trial
from p2pkit.protocols import Gnutella, Kademlia
from p2pkit.scenes.as_python import as_python
from tests.faults.probes import Probe, StreamProbe
from tests.support.contract_protocols import Say
from tests.support.sizes import large

ONE, TWO = ("127.0.0.1", 1), ("127.0.0.2", 1)
MATRIX = [[0.0, 0.03], [0.05, 0.001]]
REAL = [pytest.mark.slow, pytest.mark.sockets]


def probes(model, nodes, carrier="virtual", protocol=Probe, **options):
    return Cluster(
        protocol, nodes, carrier=carrier, seed=7, network_model=model, **options
    )


def measure(cluster, cut=(), first=0):
    """Send a message over every link; return the delays of those that arrive."""
    size = len(cluster)
    sent_s = [cluster[a].say(cluster.addresses, first + a) for a in range(size)]

    def delays_s():
        return {
            (number - first, b): at_s - sent_s[number - first]
            for b in range(size)
            for number, at_s in cluster[b].arrivals().items()
            if number >= first
        }

    wanted = {(a, b) for a in range(size) for b in range(size)} - set(cut)
    cluster.wait_until(lambda _: wanted <= delays_s().keys())
    return delays_s()


def assert_delays(cluster, found_s, wanted_s):
    """Exact in virtual time; a real process may be late, but not early."""
    assert found_s.keys() == wanted_s.keys()
    if cluster.run.is_virtual:
        assert found_s == pytest.approx(wanted_s, abs=1e-9)
    else:
        assert all(found_s[pair] >= wanted_s[pair] - 0.002 for pair in wanted_s)


def inject(cluster, rng, kinds=range(9)):
    """Add a random fault; return the links that it cuts."""
    everyone, at = range(len(cluster)), cluster.addresses
    a, b = rng.sample(everyone, 2)
    delay = Link(latency=Constant(0.01))
    match rng.choice(kinds):
        case 0:
            cluster.cut_link(a, b)
            return {(a, b), (b, a)}
        case 1:
            cluster.faults(Isolate([at[a]]))
            return {pair for x in everyone for pair in ((a, x), (x, a))}
        case 2:
            cluster.faults(OneWayCut([at[a]], [at[b]]))
            return {(a, b)}
        case 3:
            cluster.faults(Loss(1.0, [at[a]]))
            return {(a, x) for x in everyone}
        case 4:
            cluster.faults(Only(Link(loss=1.0), None, [at[b]]))
            return {(x, b) for x in everyone}
        case 5:
            cluster.slow_link(a, b, 0.02)
        case 6:
            cluster.faults(Flapping(Only(delay, [at[a]]), 1000.0))
        case 7:
            cluster.faults(delay)
        case _:
            cluster.restart(a)
    return set()


def draw_model(rng, seed):
    """Return a random model of three sites, and its latencies."""
    points = [(rng.uniform(0, 0.04), rng.uniform(0, 0.04)) for _ in range(3)]
    if seed % 2:
        matrix = [[rng.uniform(0.01, 0.05) for _ in points] for _ in points]
        return NetworkModel(latency_s=matrix), matrix
    matrix = [[math.dist(a, b) for b in points] for a in points]
    return NetworkModel(coordinates=points), matrix


on_both_backends = pytest.mark.parametrize(
    ("carrier", "seed"),
    [("virtual", seed) for seed in range(20)]
    + [pytest.param("real", 0, marks=REAL), large("real", 1), large("real", 2)],
)


@on_both_backends
def test_cuts_never_deliver_and_heal_restores_the_model(carrier, seed):
    rng = random.Random(seed)
    model, matrix = draw_model(rng, seed)
    with probes(model, 3, carrier, processes=3) as cluster:
        for first in (0, 100):
            cut = set().union(*(inject(cluster, rng) for _ in range(6)))
            assert not measure(cluster, cut, first).keys() & cut

            cluster.heal()
            cluster.add(1)

            nodes = range(len(cluster))
            wanted_s = {(a, b): matrix[a % 3][b % 3] for a in nodes for b in nodes}
            assert_delays(cluster, measure(cluster, first=first + 50), wanted_s)
            late = {(x - first, b) for b in nodes for x in cluster[b].arrivals()}
            assert not late & cut


@on_both_backends
def test_cut_streams_stall_and_heal_restores_the_model(carrier, seed):
    rng = random.Random(seed)
    model, matrix = draw_model(rng, seed)
    wanted_s = {(a, b): matrix[a][b] for a in range(3) for b in range(3)}
    cuts_and_delays = (0, 1, 2, 5, 6, 7)  # on a stream, loss is only a delay
    with probes(model, 3, carrier, StreamProbe, processes=3) as cluster:
        for node in cluster:
            node.dial(cluster.addresses)
        cluster.wait_until(
            lambda _: all(node.is_connected(cluster.addresses) for node in cluster)
        )
        for first in (0, 100):
            cut = set().union(*(inject(cluster, rng, cuts_and_delays) for _ in "1234"))
            measure(cluster, cut, first)
            cluster.advance(0.3)  # past the first retransmission

            def arrived(first=first):
                pairs = {
                    (x - first, b) for b in range(3) for x in cluster[b].arrivals()
                }
                return pairs & wanted_s.keys()

            assert arrived() == wanted_s.keys() - cut

            cluster.heal()

            cluster.wait_until(lambda _: arrived() == wanted_s.keys())
            assert_delays(cluster, measure(cluster, first=first + 50), wanted_s)


class Delay:
    """A latency rule that is not a `Link`."""

    def judge(self, packet, rng):
        return Verdict((0.08,))


class Corrupt:
    """A fault that is not a `Link`."""

    def judge(self, packet, rng):
        return Verdict((0.0,), corrupt=True)


@pytest.mark.parametrize(
    "rule",
    [Only(Link(latency=Constant(0.08))), Link(bandwidth=Bandwidth(1e6)), Delay()],
    ids=["latency", "bandwidth", "custom"],
)
@pytest.mark.parametrize("place", ["link", "rule"])
def test_no_latency_or_bandwidth_rule_hides_a_later_fault(rule, place):
    def judge(*more, **fault):
        link = Link(**fault)
        plan = (
            Plan([rule, *more], link) if place == "link" else Plan([rule, link, *more])
        )
        return plan.judge(Packet(ONE, TWO, 100, 0.0), random.Random(0))

    (base_s,) = judge().deliveries

    assert judge(loss=1.0).deliveries == ()
    assert judge(duplication=1.0).deliveries == (base_s, base_s)
    assert judge(corruption=1.0).corrupt
    assert judge(Corrupt()).corrupt
    late = judge(reordering=1.0, reordering_s=2.0)
    assert late.deliveries == pytest.approx([base_s + 2.0])


def test_a_latency_and_a_bandwidth_combine_in_either_order():
    far, narrow = Link(latency=Constant(0.08)), Link(bandwidth=Bandwidth(1000))
    plans = [Plan([far], narrow), Plan([narrow], far), Plan([narrow, far])]
    both = Plan(link=Link(latency=far.latency, bandwidth=narrow.bandwidth))

    def delays_s(plan):
        packet = Packet(ONE, TWO, 1000, 0.0)
        return [plan.judge(packet, random.Random(0)).deliveries for _ in range(20)]

    assert [delays_s(plan) for plan in plans] == [delays_s(both)] * 3


def test_the_loss_of_the_cluster_link_applies_under_a_latency_rule():
    with probes(None, 2) as cluster:
        cluster.faults(Only(Link(latency=Constant(0.08))))
        cluster.link(loss=1.0)
        cluster[0].say([cluster[1].address], 1)
        cluster.advance(1)
        assert cluster[1].arrivals() == {}


@pytest.mark.parametrize("carrier", ["virtual", pytest.param("real", marks=REAL)])
@pytest.mark.parametrize("rate", ["upload_bytes_per_s", "download_bytes_per_s"])
def test_a_rate_is_shared_by_all_peers_of_a_node(carrier, rate):
    with probes(
        NetworkModel(**{rate: [10_000, math.inf, math.inf]}), 3, carrier
    ) as net:
        pairs = [(0, 1), (0, 2)] if rate.startswith("up") else [(1, 0), (2, 0)]
        sent_s = [
            net[a].say([net[b].address], number, 1000)
            for number, (a, b) in enumerate(pairs * 2)
        ]

        net.wait_until(lambda _: sum(len(one.arrivals()) for one in net) == 4)

        took_s = max(x for one in net for x in one.arrivals().values()) - sent_s[0]
        busy_s = 4 * len(Probe.codec.encode(Say(0, bytes(1000)))) / 10_000
        assert took_s >= busy_s - 0.002
        assert took_s == pytest.approx(busy_s + 0.01) or carrier == "real"


def test_a_near_packet_does_not_wait_for_a_far_one_that_was_sent_earlier():
    links, packet = AccessLinks((1000.0,)), Packet(ONE, TWO, 100, 0.0)

    waits_s = [links.reserve(0, packet, after_s) for after_s in (1.0, 0.0, 0.95, 1.0)]

    assert waits_s == pytest.approx([0.1, 0.1, 0.2, 0.25])


def test_a_full_queue_drops_datagrams_but_not_stream_messages():
    links = AccessLinks((1000.0,))

    waits_s = [links.reserve(0, Packet(ONE, TWO, 1000, 0.0), 0.0) for _ in range(70)]

    assert waits_s == [*range(1, 67), *[None] * 4]
    assert links.reserve(0, Packet(ONE, TWO, 1000, 0.0, stream=True), 0.0) == 67


def test_the_first_link_rule_counts_and_impairments_apply_to_it():
    links = [Only(Link(latency=Constant(one))) for one in (0.1, 0.2)]
    plan = Plan([*links, Impairment("duplication", 1.0)])

    assert plan.judge(Packet(ONE, TWO, 1, 0.0), random.Random(0)).deliveries == (
        0.1,
        0.1,
    )


def test_a_retransmitted_stream_message_also_has_the_latency_of_the_link():
    packet, link = Packet(ONE, TWO, 1, 0.0, stream=True), Link(latency=Constant(0.07))

    (resend_s,) = Loss(1.0).judge(packet, random.Random(0)).deliveries

    verdict = Plan([Loss(1.0)], link).judge(packet, random.Random(0))
    assert verdict.deliveries == (resend_s + 0.07,)


def test_arrays_and_data_frames_give_the_same_model_as_lists():
    for matrix in np.array(MATRIX), pd.DataFrame(MATRIX):
        assert NetworkModel(latency_s=matrix) == NetworkModel(latency_s=MATRIX)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"latency_s": 0.1}, "rows of finite numbers"),
        ({"latency_s": []}, "rows of finite numbers"),
        ({"latency_s": [[0, math.nan], [0, 0]]}, "row 0"),
        ({"latency_s": [[0, 1]]}, "square"),
        ({"latency_s": [[0, 80], [80, 0]]}, "in seconds"),
        ({"latency_s": [[-1]]}, "in seconds"),
        ({"coordinates": [(0, 0), (1,)]}, "row 1"),
        ({"coordinates": [(0, 0), (300, 400)]}, "in seconds"),
        ({"coordinates": [(0, 0)], "latency_s": MATRIX}, "give one"),
        ({"upload_bytes_per_s": {1: 1000}}, "above 0"),
        ({"download_bytes_per_s": [1000, 0]}, "above 0"),
    ],
)
def test_rejects_an_invalid_model(fields, message):
    with pytest.raises(LocalProtocolError, match=message):
        NetworkModel(**fields)


def test_rejects_rates_that_several_processes_cannot_enforce():
    with pytest.raises(ClusterError, match="processes=1"):
        Cluster(Kademlia, 4, 2, network_model=NetworkModel(download_bytes_per_s=1e4))
    with pytest.raises(ClusterError, match="processes=1"):
        Cluster(Gnutella, 4, 2, network_model=NetworkModel(upload_bytes_per_s=1e4))


def test_the_model_survives_rewind_and_copy_as_python():
    model = NetworkModel(latency_s=np.array(MATRIX), upload_bytes_per_s=[1e5, math.inf])
    with probes(model, 2) as cluster:
        cluster.advance(1)
        before_s = measure(cluster)
        cluster.rewind(0.5)
        assert measure(cluster) == pytest.approx(before_s)

        names = {}
        exec(as_python(cluster, 0, 0.0), names)

        with names["cluster"] as copy:
            assert [x.arrivals() for x in copy] == [x.arrivals() for x in cluster]


def test_a_trial_runs_on_the_model():
    class Pinger(Kademlia):
        topology = "ring"

        def bootstrap(self, peers):
            self._peer = (*peers, self.ctx.me.address)[0]
            return super().bootstrap(peers)

        def probe(self):
            return self.ping(self._peer)

    model = NetworkModel(latency_s=[[0.1]])
    trial = Trial(
        Pinger,
        {"probe": None},
        [lambda cluster: True],
        link=Link(),
        network_model=model,
    )

    calls = trial.play(1).history

    assert calls
    assert {round(one.ended_s - one.began_s, 6) for one in calls} == {0.2}


both_carriers = pytest.mark.parametrize(
    "carrier", ["virtual", pytest.param("real", marks=REAL)]
)
UP, DOWN = "upload_bytes_per_s", "download_bytes_per_s"
BIG_S = len(Probe.codec.encode(Say(0, bytes(1000)))) / 1000  # at 1000 bytes/s


def dial(cluster, a, b):
    if cluster.run.task.protocol_class is StreamProbe:
        peers = [cluster[b].address]
        cluster[a].dial(peers)
        cluster.wait_until(lambda _: cluster[a].is_connected(peers))


def delay_s(cluster, a, b, number=99):
    """Return the delay of one small message."""
    dial(cluster, a, b)
    sent_s = cluster[a].say([cluster[b].address], number)
    cluster.wait_until(lambda _: number in cluster[b].arrivals())
    return cluster[b].arrivals()[number] - sent_s


def flood(cluster, a, b):
    """Queue about 50 s of data at 1000 bytes/s."""
    dial(cluster, a, b)
    cluster[a].say([cluster[b].address] * 50, 1, 1000)


@both_carriers
@pytest.mark.parametrize("limit", ["model", "link"])
@pytest.mark.parametrize("fault", ["loss", "cut"])
def test_lost_datagrams_use_the_upload_rate(carrier, limit, fault):
    model = NetworkModel(upload_bytes_per_s=100_000) if limit == "model" else None
    with probes(model, 3, carrier, processes=1) as net:
        if limit == "link":
            net.link(bandwidth=Bandwidth(100_000, burst_bytes=0))
        if fault == "loss":
            net.faults(Loss(1.0, None, [net[2].address]))
        else:
            net.cut_link(0, 2)

        sent_s = net[0].say([net[2].address] * 30 + [net[1].address], 1, 1000)

        net.wait_until(lambda _: net[1].arrivals())
        took_s = net[1].arrivals()[1] - sent_s
        wanted_s = 31 * BIG_S / 100 + 0.01 * (carrier == "virtual")
        assert_delays(net, {0: took_s}, {0: wanted_s})


@pytest.mark.parametrize(
    ("carrier", "rates"),
    [("virtual", rates) for rates in ([UP], [DOWN], [UP, DOWN])]
    + [pytest.param("real", [UP, DOWN], marks=REAL)],
)
@pytest.mark.parametrize("protocol", [Probe, StreamProbe])
@pytest.mark.parametrize("end", ["kill", "restart", "arrive"])
def test_a_new_node_does_not_wait_for_the_queues_of_the_old(
    carrier, protocol, rates, end
):
    model = NetworkModel(**dict.fromkeys(rates, 1000))
    with probes(model, 3, carrier, protocol, processes=1) as net:
        idle_s = delay_s(net, 2, 0, 98)
        flood(net, *((1, 0) if UP in rates else (0, 1)))
        net.advance(0.05)

        if end == "arrive":
            with net.churn(Turnover(session=Always(mean_s=0.1)), [1]) as churn:
                net.wait_until(lambda _: churn.arrived)
            net.advance(0.1)
        if end == "kill":
            net.kill(1)
        if end != "arrive" or net[1].name not in {one.name for one in net.alive}:
            net.restart(1)

        took_s = delay_s(net, 1, 0), delay_s(net, 2, 1)
        if carrier == "virtual":
            assert took_s == pytest.approx([idle_s] * 2)
            net.advance(100)
            assert 1 not in net[0].arrivals() | net[1].arrivals()
        assert max(took_s) < 25  # half of the backlog


@both_carriers
@pytest.mark.parametrize("end", ["kill", "stop"])
def test_only_a_stopped_node_finishes_its_upload(carrier, end):
    with probes(NetworkModel(upload_bytes_per_s=1000), 2, carrier, processes=1) as net:
        net[1].say([net[0].address], 1, 1500)
        getattr(net, end)(1)
        net.advance(1.7)
        if end == "stop":
            net.wait_until(lambda _: net[0].arrivals())
        else:
            assert net[0].arrivals() == {}
            assert net.counters.dropped == {"queued at a dead node": 1}


def test_what_was_uploaded_before_a_crash_arrives():
    with probes(NetworkModel(latency_s=[[5]], upload_bytes_per_s=1000), 2) as net:
        for number in range(5):
            net[1].say([net[0].address], number, 1000)
        net.advance(2.5 * BIG_S)
        net.kill(1)
        net.advance(60)
        assert list(net[0].arrivals()) == [0, 1]


@both_carriers
@pytest.mark.parametrize("victim", [0, 1])
@pytest.mark.parametrize("sender", [0, 1])
def test_a_stream_with_a_backlog_closes_when_either_end_dies(carrier, victim, sender):
    class Replier(StreamProbe):
        def flood(self):
            self.say([*self._open] * 50, 1, 1000)

        def streams(self):
            return len(self._open)

    model = NetworkModel(upload_bytes_per_s=1000)
    with probes(model, 3, carrier, Replier, processes=1) as net:
        other = net[1 - victim]
        net[0].dial([net[1].address])
        net.wait_until(lambda _: net[0].streams() and net[1].streams())
        net[sender].flood()
        net.advance(0.05)
        began_s = net.now()

        net.kill(victim)

        net.wait_until(lambda _: not other.streams())
        other.dial([net[2].address])
        net.wait_until(lambda _: other.streams())
        other.say([net[2].address], 2)
        net.wait_until(lambda _: net[2].arrivals())
        assert net.now() - began_s < 25  # half of the backlog


def test_labeled_inputs_are_matched_by_label():
    matrix = pd.DataFrame(MATRIX, ["us", "eu"], ["us", "eu"])
    rates = pd.Series({"eu": 2.0, "us": 1.0})

    model = NetworkModel(latency_s=matrix[["eu", "us"]], upload_bytes_per_s=rates)

    assert model == NetworkModel(latency_s=MATRIX, upload_bytes_per_s=[1, 2])


@pytest.mark.parametrize(
    ("make", "message"),
    [
        (
            lambda: NetworkModel(latency_s=pd.DataFrame(MATRIX, [*"ab"], [*"ac"])),
            "labels",
        ),
        (lambda: NetworkModel(upload_bytes_per_s=pd.Series({1: 5, 0: 9})), "labels"),
        (lambda: NetworkModel(upload_bytes_per_s=math.nan), "above 0"),
        (lambda: Link(bandwidth=125_000), "Bandwidth"),
        (lambda: Link(latency=Constant), "distribution"),
        (lambda: Link(reordering_s=math.nan), "reordering_s"),
        (lambda: Bandwidth(math.nan), "above 0"),
        (lambda: Bandwidth(1000, per="node"), "source"),
        (lambda: Isolate([0, 1]), "address"),
        (lambda: Loss(0.1, ONE), "address"),
        (lambda: Only(0.1), "not a fault rule"),
        (lambda: Flapping(Loss, 1.0), "not a fault rule"),
        (lambda: Churn(session=60, downtime=10), "distributions"),
    ],
)
def test_rejects_arguments_that_would_be_misread(make, message):
    with pytest.raises(LocalProtocolError, match=message):
        make()


def test_each_churn_block_has_its_own_departures():
    model = Churn(session=Memoryless(mean_s=30), downtime=Always(mean_s=1000))
    with probes(None, 20) as net:
        survivors = set()
        for _ in range(3):
            with net.churn(model):
                net.advance(10)
            survivors.add(tuple(one.name for one in net.alive))
            net.restart(range(20))
        assert len(survivors) == 3


@pytest.mark.parametrize("empty", [None, math.nan, pd.NA, ""])
def test_an_empty_diagonal_means_no_latency(empty):
    rows = [[empty, 0.03], [0.04, empty]]

    for table in rows, pd.DataFrame(rows, index=["a", "b"], columns=["a", "b"]):
        assert NetworkModel(latency_s=table).latency_s == ((0, 0.03), (0.04, 0))
