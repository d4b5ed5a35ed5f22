"""Node counters and captured packets agree exactly, per message type.

Each test runs with the kernel's ring and with the nodes' own taps.
"""

from itertools import count
from socket import AF_INET, SOCK_DGRAM

import numpy as np
import pytest

from p2pkit import Cluster
from p2pkit.cluster.processes.private import why_no_private_network
from p2pkit.faults import Link
from p2pkit.observe import views
from p2pkit.observe.capture.wires import Wire
from p2pkit.observe.capture.wires.wire import TRUNCATED
from p2pkit.protocols import PROTOCOLS, Kademlia
from p2pkit.view.sessions.controller import Controller
from p2pkit.view.sessions.panels import link_sections
from tests.support.capturing import packet_socket

pytestmark = [pytest.mark.slow, pytest.mark.sockets]


SHORT_TIMEOUT = Kademlia.Config(timeout_s=1.5)
BODIES = (number.to_bytes(300) for number in count())


def put_and_get(cluster):
    key = cluster[3].put(b"hello")
    assert cluster[6].get(key) == b"hello"


def publish(cluster):
    # The cluster is shared, and nodes do not spread a rumor that they already know.
    rumors = [cluster[index].publish(next(BODIES)) for index in range(4)]
    cluster.wait_until(lambda _: all(has_spread(cluster, one) for one in rumors))


def has_spread(cluster, rumor):
    return sum(node.knows(rumor) for node in cluster) > 1


def broadcast(cluster):
    numbers = [cluster[index].broadcast(next(BODIES)) for index in range(4)]
    cluster.wait_until(lambda _: all(has_arrived(cluster, one) for one in numbers))


def has_arrived(cluster, number):
    return len(views.delivery(cluster.trace, number).reached) == len(cluster)


def compare_tables(cluster):
    for index in range(4):
        cluster[index].maintain()


def search_and_fetch(cluster):
    cluster[4].share("a quiet song.mp3", bytes(20_000))
    assert cluster[2].search("quiet song")
    cluster.advance(0.3)  # the query is still spreading when its reply arrives


def register_and_search(cluster):
    cluster[4].share("a quiet song.mp3", bytes(20_000))
    cluster.wait_until(lambda _: cluster[0].inspect()["copies"])
    assert cluster[2].search("quiet song")


ACTIONS = {
    "kademlia": put_and_get,
    "chord": put_and_get,
    "rumor": publish,
    "swim": compare_tables,
    "plumtree": broadcast,
    "gnutella": search_and_fetch,
    "central-index": register_and_search,
}


@pytest.fixture(params=["ring", "tap"])
def source(request):
    if request.param == "ring":
        packet_socket().close()
    return request.param


@pytest.fixture(scope="module", params=ACTIONS)
def acting(request):
    """A ready cluster, and the workload to run on it."""
    kind = PROTOCOLS[request.param]
    with Cluster(kind, 8, 2, seed=7, progress="none") as cluster:
        cluster.wait_ready()
        yield cluster, ACTIONS[request.param]


def test_ledger_accounts_for_every_message_and_byte(acting, source):
    cluster, act = acting

    with cluster.capture(source=source) as captured:
        act(cluster)

    ledger = captured.ledger()

    differing = {
        kind: (counted, seen)
        for kind, (counted, seen) in ledger.by_type.items()
        if counted != seen
    }
    assert differing == {}
    assert ledger.by_type
    assert ledger.residue_bytes == 0, str(ledger)
    assert ledger.wire_bytes == captured.table().wire_bytes.sum()

    wire = captured.reading.wire
    messages = captured.said
    names = [messages.types.name(i) for i in range(len(messages))]
    slowly = Wire(wire.name, wire.codec)
    assert names == [slowly.decoded(messages.data(i)) for i in range(len(messages))]
    assert TRUNCATED not in names
    assert (np.diff(messages.packet) >= 0).all()


def test_byte_accounting_lists_injected_loss_and_duplication_separately(source):
    with Cluster(
        Kademlia, 8, 2, seed=7, config=SHORT_TIMEOUT, progress="none"
    ) as cluster:
        cluster.wait_ready()
        cluster.link(Link(loss=0.2, duplication=0.3))
        with cluster.capture(source=source) as packets:
            lookups = [(number, "maintain", ()) for number in range(8)]
            cluster.call_many(lookups, in_flight=8, return_errors=True)

    ledger = packets.ledger()

    (line,) = [one for one in ledger.lines if one.group == "before the wire"]
    assert line.count == packets.balance.sent - sum(
        counted.messages for counted, _ in ledger.by_type.values()
    )
    assert "loss" in line.why
    assert "doubled: " in line.why
    assert ledger.residue_bytes == 0, str(ledger)


def test_streams_are_attributed_to_nodes_that_share_a_host(source):
    kind = PROTOCOLS["plumtree"]
    options = {"seed": 7, "addresses": "shared", "progress": "none"}
    if source == "ring":  # on the host, it could not tell other programs from nodes
        if refused := why_no_private_network():
            pytest.skip(f"needs a private network: {refused}")
        options["network"] = "private"
    with Cluster(kind, 6, 2, **options) as cluster:
        cluster.wait_ready()
        with cluster.capture(source=source) as packets:
            broadcast(cluster)
        names = {node.name for node in cluster}

    messages = packets.messages()
    assert set(messages.source) == set(messages.destination) == names
    assert set(packets.table().source) == names
    assert packets.ledger().residue_bytes == 0


def test_byte_accounting_lists_a_third_party_datagram_separately(source):
    if source == "tap":
        pytest.skip("nodes' taps see what nodes send alone")
    with Cluster(PROTOCOLS["kademlia"], 4, 2, seed=7, progress="none") as cluster:
        cluster.wait_ready()
        with cluster.capture(source=source) as packets:
            with cluster.open_socket(AF_INET, SOCK_DGRAM) as stranger:
                stranger.bind(("127.0.0.1", 0))
                stranger.sendto(b"who is there?", cluster[0].address)
            cluster[1].ping(cluster[0].address)

    ledger = packets.ledger()

    others = {one.what: one.bytes for one in ledger.lines if one.group == "others"}
    assert others == {"datagrams of others": len(b"who is there?")}
    assert ledger.residue_bytes == 0, str(ledger)


def test_packet_table_can_be_read_during_capture(source):
    if source == "tap":
        pytest.skip("nodes' taps are put together at the end")
    with Cluster(PROTOCOLS["kademlia"], 4, 2, seed=7, progress="none") as cluster:
        cluster.wait_ready()
        with cluster.capture(source=source) as packets:
            cluster[1].put(b"hello")
            cluster.wait_until(lambda _: len(packets.table()) >= 6, 10)
            meanwhile = packets.table()
            row = meanwhile.iloc[-1]
            with cluster.frames():  # an open feed counts traffic per pair
                found = link_sections(Controller(cluster), row.source, row.destination)
            sections = {one["title"]: one.get("text") for one in found}
            assert cluster.captured is packets

    assert f"{row.source} > {row.destination}" in sections["Packets, the latest first"]
    assert "IPv4 20 bytes: 127." in sections["Packets, the latest first"]
    assert set(meanwhile.protocol) == {"krpc"}
    assert len(packets.table()) >= len(meanwhile)
    assert set(packets.table().source) <= {f"n0{i}" for i in range(4)}


def test_a_capture_of_busy_streams_agrees_with_the_counters():
    config = PROTOCOLS["hyparview"].Config(shuffle_s=0.002)
    # Four nodes are all neighbors, so no message meets a closing stream.
    with Cluster(
        PROTOCOLS["hyparview"], 4, 2, config=config, progress="none"
    ) as cluster:
        cluster.wait_until(
            lambda _: all(len(x.inspect()["active"]) == 3 for x in cluster)
        )
        for _ in range(20):
            with cluster.capture(source="tap") as packets:
                cluster.advance(0.05)
            counted, seen = packets.ledger().by_type["Shuffle"]
            assert counted == seen
