"""NATs behave the same in Linux and in virtual time, and coturn agrees with both."""

import json
import shutil
import sys
from itertools import product
from random import Random

import pytest

from p2pkit import Cluster, check
from p2pkit.classroom.experiments.routers import dht, matrix, side_by_side, street
from p2pkit.cluster import Router
from p2pkit.cluster.processes.namespaces import why_no_routers
from p2pkit.core import Delivered
from p2pkit.faults import Link
from p2pkit.faults.nat import KINDS
from p2pkit.protocols import PROTOCOLS, Kademlia, Plumtree, Rumor
from p2pkit.systems.bittorrent.protocol import BitTorrent
from tests.support.private_network import needs_private_network
from tests.support.sizes import large, thorough
from tests.support.talker import Talker

pytestmark = [pytest.mark.sockets, pytest.mark.timeout(300, method="thread")]

REFUSED = why_no_routers()
needs_routers = pytest.mark.skipif(bool(REFUSED), reason=REFUSED)
needs_coturn = pytest.mark.skipif(
    not shutil.which("turnutils_uclient"), reason="apt install coturn"
)
VIRTUAL = {"carrier": "virtual"}
SOCKETS = {"network": "private"}
CARRIERS = [
    pytest.param(VIRTUAL, id="virtual"),
    pytest.param(SOCKETS, id="sockets", marks=needs_routers),
]
both = pytest.mark.parametrize("where", CARRIERS)
UNPUNCHABLE_PAIRS = ({"symmetric"}, {"symmetric", "port-restricted"})


@pytest.fixture(scope="module")
def real():
    if REFUSED:
        pytest.skip(REFUSED)
    with street(network="private") as cluster:
        yield cluster


@pytest.fixture(params=["virtual", "sockets"])
def either(request):
    if request.param == "sockets":
        yield request.getfixturevalue("real")
    else:
        with street(carrier="virtual") as cluster:
            yield cluster


def output(program):
    program.wait(120)
    return "\n".join(program.lines())


@pytest.mark.slow
def test_hole_punching_matrix_matches_the_textbook(either):
    assert matrix(either) == {
        pair: "relayed" if set(pair) in UNPUNCHABLE_PAIRS else "direct"
        for pair in product(KINDS, KINDS)
    }


@pytest.mark.slow
def test_stun_discovers_each_nodes_nat_type(either):
    found = [either.routers.discover(i) for i in range(1, 6)]

    assert [one.kind for one in found] == ["public", *KINDS]
    assert [one.outside[0] for one in found] == [f"198.18.{i}.1" for i in range(1, 6)]


@pytest.mark.slow
@needs_coturn
def test_coturn_agrees_on_nat_types_as_client_and_as_server(real, tmp_path):
    host, port = real[0].address
    server = [
        "turnserver", "-n", "-S", "--no-cli", "--no-tls", "--no-dtls", "--no-tcp",
        "-L", "198.18.254.1", "-L", "198.18.254.2", "-l", "stdout",
        f"--pidfile={tmp_path}/pid", f"--db={tmp_path}/db",
    ]  # fmt: skip
    client = ["turnutils_natdiscovery", "-m", "-f", "-p", str(port), host]
    free, by_host, by_port = (
        "Endpoint Independent",
        "Address Dependent",
        "Address and Port Dependent",
    )
    expected = (free, free), (free, by_host), (free, by_port), (by_port, by_port)

    with real.spawn(["stdbuf", "-oL", *server]) as coturn:
        theirs = [real.spawn(real.routers.behind(i, client)) for i in range(2, 6)]
        coturn.wait_line("Total General servers", 60)
        ours = [real.routers.discover(i, ("198.18.254.1", 3478)) for i in range(2, 6)]

    assert tuple(one.kind for one in ours) == KINDS
    for program, (mapping, filtering) in zip(theirs, expected, strict=True):
        assert f"NAT with {mapping} Mapping" in output(program)
        assert f"NAT with {filtering} Filtering" in output(program)


@pytest.mark.slow
@needs_coturn
@needs_private_network
def test_coturns_client_relays_all_messages_and_needs_the_password():
    node = (
        "-m p2pkit node turn --listen 127.0.0.1:3478 --set user=ann --set password=1234"
    )
    with Cluster(Rumor, 1, network="private") as cluster:
        relay = cluster.spawn([sys.executable, *node.split()])
        assert json.loads(relay.wait_line("ready", 60))["protocol"] == "turn"

        wrong, *right = [
            cluster.spawn(
                f"turnutils_uclient -y -n 20 -u ann -w {one} 127.0.0.1".split()
            )
            for one in ("4321", "1234", "1234 -s", "1234 -t -l 101")
        ]  # with channels, with indications, over TCP

        assert "Cannot complete Allocation" in output(wrong)
        for client in right:
            assert "tot_send_msgs=80, tot_recv_msgs=80" in output(client)
        assert relay.poll() is None


@thorough  # the client allows one second per probe, so it needs an idle machine
@pytest.mark.skipif(not shutil.which("stun"), reason="apt install stun-client")
def test_rfc_3489_client_finds_the_same_nat_types(real):
    node = (
        "-m p2pkit node turn --allow-outside --listen 198.18.254.3:3478 "
        "--set other=198.18.254.4:3479"
    )
    expected = {
        2: "Independent Mapping, Independent Filter",
        3: "Independent Mapping, Address Dependent Filter",
        4: "Independent Mapping, Port Dependent Filter",
        5: "Dependent Mapping",
    }
    with real.spawn([sys.executable, *node.split()]) as server:
        server.wait_line("ready", 60)

        for i, kind in expected.items():
            client = real.spawn(real.routers.behind(i, ["stun", "198.18.254.3"]))
            assert f"Primary: {kind}" in output(client)


@pytest.mark.slow
def test_capture_shows_hole_punching_before_and_after_translation(real):
    with real.routers.capture(4) as sides, real.capture() as everywhere:
        real.routers.path(4, 1)

    punches = side_by_side(sides).query(
        "type == 'Punch' and destination == '198.18.1.1:6881'"
    )
    assert set(zip(punches.side, punches.source, strict=True)) == {
        ("inside", "10.0.4.2:6881"),
        ("outside", "198.18.4.1:6881"),
    }
    assert len(everywhere.table().query("type == 'Punch' and destination == 'n04'"))


@pytest.mark.slow
@both
def test_nat_mapping_opens_from_inside_and_expires_when_idle(where):
    routers = [
        Router("port-restricted", node, timeout_s)
        for node, timeout_s in {1: 3600, 2: 1, 3: 3600}.items()
    ]
    with Cluster(Talker, 4, 1, routers=routers, traversal=False, **where) as cluster:
        public, silent, forgotten, remembered = cluster
        forgotten.say(public.address)
        remembered.say(public.address)
        cluster.wait_until(lambda _: public.heard() == 2)
        cluster.advance(1.2)  # just past the 1 s timeout

        for i in (1, 2, 3):
            public.say((f"198.18.{i}.1", 6881))

        cluster.wait_until(lambda _: remembered.heard())
        assert (silent.heard(), forgotten.heard()) == (0, 0)


@pytest.mark.slow
@both
def test_nodes_can_share_a_nat_and_restart_behind_it(where):
    routers = [Router("full-cone", [1, 2]), Router("symmetric", [3, 4])]
    with Cluster(Rumor, 5, 5, seed=7, routers=routers, **where) as cluster:
        cluster.kill(4)  # on sockets, this kills its process

        cluster.restart(4)

        assert {cluster.routers.path(4, i) for i in range(4)} == {"direct"}
        assert cluster.routers.discover(2).kind == "full-cone"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("where", "seeder", "traversal"),
    [
        pytest.param(VIRTUAL, 5, True, id="virtual"),
        pytest.param(VIRTUAL, 0, False, id="virtual, no traversal"),
        pytest.param(SOCKETS, 5, True, id="sockets", marks=needs_routers),
        pytest.param(
            SOCKETS,
            0,
            False,
            id="sockets, no traversal",
            marks=[needs_routers, thorough],
        ),
    ],
)
def test_swarm_shares_a_file_across_nats(where, seeder, traversal):
    data, routers = Random(7).randbytes(100_000), {"symmetric": 2 / 3}
    with Cluster(
        BitTorrent, 6, 1, seed=7, routers=routers, traversal=traversal, **where
    ) as cluster:
        magnet = cluster[seeder].share("film", data)

        got = cluster.call_many([(i, "fetch", (magnet,)) for i in range(1, 5)])

    assert got == [data] * 4


@pytest.mark.slow
@both
@pytest.mark.parametrize("nodes", [15, large(300)])
def test_lookups_are_correct_with_two_thirds_behind_nats(where, nodes):
    routers = {"port-restricted": 2 / 3}

    verdict, traffic = dht(nodes, routers, processes=1, seed=7, **where)

    assert verdict.exact >= 0.99 * verdict.total
    assert traffic.sent["direct"].messages > 0
    assert traffic.relayed_share < 0.01


def lookups_are_right(cluster, fault):
    fault()
    return check.k_closest(cluster, lookups=5).exact == 5


def gossip_reaches_all(cluster, fault):
    fault()
    cluster[-1].broadcast(b"news")
    cluster.wait_until(
        lambda _: len(list(cluster.trace.of(Delivered))) >= len(cluster.alive)
    )
    reached = {one.node for one in cluster.trace.of(Delivered)}
    return reached == {one.name for one in cluster.alive}


def swarm_shares(cluster, fault):
    data = Random(7).randbytes(100_000)
    magnet = cluster[-1].share("film", data)
    first = cluster[-2].fetch(magnet)
    fault()
    rest = cluster.call_many([(i, "fetch", (magnet,)) for i in range(4, 10)])
    return {first, *rest} == {data}


@thorough
@both
@pytest.mark.parametrize(
    ("kind", "works"),
    [
        (Kademlia, lookups_are_right),
        (Plumtree, gossip_reaches_all),
        *(
            [(PROTOCOLS["bittorrent"], swarm_shares)]
            if "bittorrent" in PROTOCOLS
            else []
        ),
    ],
)
def test_protocols_survive_loss_restarts_and_a_dead_relay(where, kind, works):
    routers = {"symmetric": 1 / 3, "port-restricted": 1 / 3}

    def fault():
        assert cluster.routers.path(11, 10) == "relayed"
        cluster.kill(max(cluster.routers.traffic().relays))
        cluster.restart([5, 9])

    with Cluster(
        kind, 12, 2, seed=7, routers=routers, link=Link(loss=0.03), **where
    ) as cluster:
        assert works(cluster.wait_ready(), fault)
        assert len(cluster.alive) == 11


@pytest.mark.slow
@needs_routers
def test_nats_work_without_root(ordinary_user):
    code = (
        "from p2pkit.classroom.experiments.routers import street\n"
        "with street(network='private') as net: print(net.routers.path(4, 8))"
    )

    assert ordinary_user.python(code, env={"PATH": "/usr/bin:/bin"}) == "direct\n"


@thorough
@needs_routers
def test_nat_suite_passes_without_root(ordinary_user):
    chosen = "not without_root and not virtual and not 300"

    assert " passed" in ordinary_user.pytest(__file__, "-k", chosen, limit_s=280)
