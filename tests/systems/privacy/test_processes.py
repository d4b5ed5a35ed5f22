"""Dandelion and onion routing on real sockets: captures, and confinement."""

import socket
from itertools import pairwise

import pytest

from p2pkit import Cluster
from p2pkit.core import Finished, RemoteProtocolError, Rng
from p2pkit.core.addresses import OUTSIDE_CLUSTER
from p2pkit.observe.paths import hops_of, labels
from p2pkit.systems.privacy.experiments import hop_views
from p2pkit.systems.privacy.protocol import Dandelion, Onion, layers
from p2pkit.systems.privacy.protocol.directory import Key
from p2pkit.systems.privacy.protocol.onion import Cell

pytestmark = pytest.mark.sockets


def is_quiet(cluster):
    """Return whether all messages have arrived; received counts must be read first."""
    received = sum(one.messages for one in cluster.counters.received.values())
    return received == sum(one.messages for one in cluster.counters.sent.values())


@pytest.fixture
def cluster():
    with Cluster(Onion, 6, 2, seed=7, receipt_s=30) as started:
        started.wait_until(lambda it: all(x.inspect()["relays"] == 5 for x in it.alive))
        started.wait_until(is_quiet)  # a repeated key request would enter a capture
        yield started


@pytest.fixture
def outside():
    """A socket of the test that does not belong to the cluster."""
    with socket.socket(type=socket.SOCK_DGRAM) as own:
        own.bind(("127.0.0.1", 0))
        own.settimeout(30)
        yield own


@pytest.mark.slow
def test_no_relay_captures_both_ends_or_the_message(cluster):
    sender, to, message = cluster[0], cluster[1], b"meet at noon"
    with cluster.capture() as packets:
        path = [*sender.send(to.address, message), to.address]
    views = hop_views(cluster, packets, path, message)
    names = [sender.name, *(one["node"] for one in views)]

    assert [one["reads_message"] for one in views] == [False, False, False, True]
    for at, view in enumerate(views):
        assert view["peers"] == sorted(names[at : at + 3 : 2])
    hops = hops_of(cluster.trace.of(Finished)[-1], named=labels(cluster.snapshot()))
    assert [(x.source, x.target) for x in hops] == list(pairwise(names))
    first = Onion.codec.decode(packets.said.data(0))
    with pytest.raises(RemoteProtocolError, match="does not decrypt"):
        to.peel(first.onion)


def test_a_relay_forwards_only_within_its_directory_and_its_confinement(
    cluster, outside
):
    relay, keys = cluster[0], layers.KeyPair(Rng(1))

    def send(message):
        outside.sendto(Onion.codec.encode(message), relay.address)

    def receive(kind):
        while not isinstance(message := Onion.codec.decode(outside.recv(2048)), kind):
            pass  # the relay may have repeated a request
        return message

    def send_onion(seed):
        send(Cell(layers.wrap(path, layers.DELIVER, b"out", Rng(seed))[0]))

    send(Key(keys.public, wants_reply=True))
    path = [receive(Key).public, keys.public]
    send_onion(1)
    unlisted = "next hop is not in the directory"
    cluster.wait_until(lambda _: unlisted in relay.counters.rejected)

    cluster.begin(0, "add_relays", [outside.getsockname()])
    assert receive(Key).wants_reply
    send(Key(keys.public, wants_reply=False))
    send_onion(2)
    assert layers.peel(keys, receive(Cell).onion).content == b"out"

    cluster.add_attackers(Onion, 1)
    send_onion(3)
    cluster.wait_until(lambda _: OUTSIDE_CLUSTER in relay.counters.dropped)
    outside.setblocking(False)
    with pytest.raises(BlockingIOError):
        outside.recv(2048)


@pytest.mark.essential
def test_dandelion_rumor_reaches_all_nodes_after_its_stem_phase():
    with Cluster(Dandelion, 6, 2, seed=7, delay_s=0.01) as cluster:
        rumor = cluster[0].publish(b"news")
        cluster.wait_until(lambda it: all(one.knows(rumor) for one in it.alive))

        assert cluster[0].counters.sent["Stem"].messages == 1
