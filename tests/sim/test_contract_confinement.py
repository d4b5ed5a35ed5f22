"""Driver contract for confinement: with attackers present, no traffic leaves."""

import pytest

from p2pkit.core import ForbiddenTarget, P2PError, Targets
from p2pkit.core.addresses import OUTSIDE_CLUSTER
from p2pkit.faults import Constant, Link
from tests.support.contract_protocols import (
    Say,
    Speaker,
    SpeakerOfBoth,
    Talker,
    TalkerOfBoth,
)
from tests.support.drivers import SocketBench

on_sockets_alone = pytest.mark.parametrize(
    "bench", [pytest.param(SocketBench, id="net")], indirect=True
)
"""For tests that need an outside peer, which virtual time does not have."""


class Villain(Speaker):
    """A `Speaker` that is marked as an attacker."""

    is_attacker = True


@pytest.fixture(params=[Speaker, SpeakerOfBoth], ids=["alone", "both"])
def speaker(request):
    return request.param


@pytest.fixture(params=[Talker, TalkerOfBoth], ids=["alone", "both"])
def talker(request):
    return request.param


def confine(bench, *nodes):
    bench.driver.confine(Targets(one.me.address for one in nodes))


def test_attacker_requires_a_confined_driver(bench):
    with pytest.raises(ForbiddenTarget, match="Villain is an attacker and runs only"):
        bench.add("n00", Villain)

    confine(bench)
    assert isinstance(bench.add("n00", Villain).protocol, Villain)


def test_confined_node_sends_datagrams_only_to_allowed_targets(bench, speaker):
    one, two, stranger = (bench.add(f"n0{i}", speaker) for i in range(3))
    confine(bench, one, two)

    one.protocol.say(stranger.me.address, 5)
    one.protocol.say(two.me.address, 6)

    assert bench.until(lambda: two.protocol.heard)
    assert two.protocol.heard[0][2] == Say(6)
    assert stranger.protocol.heard == []
    assert one.counters.dropped == {OUTSIDE_CLUSTER: 1}


def test_reply_to_an_outside_peer_is_dropped(bench, speaker):
    one, stranger = bench.add("n00", speaker), bench.add("n01", speaker)
    stranger.protocol.say(one.me.address, -1)
    confine(bench, one)

    assert bench.until(lambda: one.protocol.heard)
    bench.turn()
    assert stranger.protocol.heard == []
    assert one.counters.dropped == {OUTSIDE_CLUSTER: 1}


@on_sockets_alone
def test_delayed_datagram_is_dropped_if_its_target_is_removed(bench, speaker):
    bench.faults.link = Link(latency=Constant(0.03))
    one, two = bench.add("n00", speaker), bench.add("n01", speaker)
    confine(bench, one, two)
    one.protocol.say(two.me.address, 5)

    address = two.me.address
    two.kill()
    confine(bench, one)
    newcomer = bench.add("n02", Speaker, address)
    bench.turn()

    assert newcomer.protocol.heard == []
    assert one.counters.dropped == {OUTSIDE_CLUSTER: 1}


def test_confined_node_opens_streams_only_to_allowed_targets(bench, talker):
    one, two, stranger = (bench.add(f"n0{i}", talker) for i in range(3))
    confine(bench, one, two)

    one.protocol.connect(stranger.me.address)
    one.protocol.connect(two.me.address)

    assert bench.until(lambda: two.protocol.peers() and one.protocol.closed())
    assert one.protocol.closed() == [stranger.me.address]
    assert stranger.protocol.news == []
    assert one.counters.dropped == {OUTSIDE_CLUSTER: 1}


@on_sockets_alone
def test_confinement_closes_streams_from_outside_peers(bench, talker):
    one, stranger = bench.add("n00", talker), bench.add("n01", talker)
    stranger.protocol.connect(one.me.address)
    assert bench.until(lambda: one.protocol.peers())

    confine(bench, one)

    assert bench.until(lambda: stranger.protocol.closed())
    stranger.protocol.connect(one.me.address)
    assert bench.until(lambda: len(stranger.protocol.closed()) == 2)
    assert len(one.protocol.peers()) == 1


def test_unconfined_attacker_error_suggests_add_attackers(bench):
    with pytest.raises(P2PError, match=r"add it with cluster\.add_attackers"):
        bench.add("n00", Villain)
