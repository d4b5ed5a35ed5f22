"""Spoofed messages: tokens and verification pings detect a spoofed source."""

from collections.abc import Iterator

import pytest

from p2pkit import Cluster
from p2pkit.attacks.spoofing import Forged, announcement, strangers
from p2pkit.core import ClusterError, Contact, ForbiddenTarget
from p2pkit.core.driver import seeded
from p2pkit.protocols import Kademlia
from p2pkit.protocols.kademlia import messages as m
from tests.support.ordinary_user import OrdinaryUser
from tests.support.sizes import slow, thorough

pytestmark = pytest.mark.sockets


SHORT_TIMEOUT = Kademlia.Config(timeout_s=1.5)

TORRENT = 5
LEVELS = {"virtual": "messages", "host": "messages", "private": "packets"}


@pytest.fixture(params=["virtual", slow("host"), slow("private")])
def where(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def network(where: str) -> Iterator[object]:
    """Return a function that makes a cluster, in virtual time or in either network."""

    def make(**settings: object) -> Cluster:
        carrier = "virtual" if where == "virtual" else "real"
        inside = "host" if where == "virtual" else where
        cluster = Cluster(
            Kademlia,
            6,
            2,
            seed=7,
            carrier=carrier,
            network=inside,
            progress="none",
            **settings,
        )
        try:
            cluster.start()
        except ClusterError as error:
            if where == "private":
                pytest.skip(f"needs a private network: {error}")
            raise
        made.append(cluster)
        return cluster.wait_ready()

    made: list[Cluster] = []
    yield make
    for one in made:
        one.close()


def contact(node: object) -> Contact:
    return Contact(node.id, node.address)


def stored(cluster: Cluster, index: int) -> int:
    return cluster[index].inspect()["peers"].get(TORRENT, 0)


def rejected(cluster: Cluster, index: int, reason: str) -> int:
    return cluster[index].counters.rejected.get(reason, 0)


def test_spoofed_announce_succeeds_without_token_checks(network, where) -> None:
    cluster = network(check_tokens=False)
    victim = contact(cluster[3])

    level = cluster.forge([announcement(victim, cluster[1].address, TORRENT, b"guess")])

    cluster.wait_until(lambda it: stored(it, 1) == 1)
    assert level == LEVELS[where]


def test_a_guessed_token_stores_nothing(network) -> None:
    cluster = network()
    victim = contact(cluster[3])
    guesses = [n.to_bytes(8, "big") for n in range(50)]

    cluster.forge(
        announcement(victim, cluster[1].address, TORRENT, one) for one in guesses
    )

    cluster.wait_until(lambda it: rejected(it, 1, "bad token") == 50)
    assert stored(cluster, 1) == 0


@pytest.mark.slow
def test_unverified_contacts_do_not_enter_the_routing_table(network) -> None:
    cluster = network(config=SHORT_TIMEOUT)
    before = cluster[1].inspect()["buckets"]
    rng, sources = seeded(7, "forger"), [one.address for one in cluster if one.id]

    cluster.forge(
        one
        for _ in range(20)
        for one in strangers(sources[2:], cluster[1].address, rng)
    )

    def asked(it: Cluster) -> bool:
        tally = it[1].counters.received.get("Ping")
        return tally is not None and tally.messages >= 80

    cluster.wait_until(asked)
    cluster.advance(2.0)  # pings to made-up ids have failed
    after = cluster[1].inspect()["buckets"]
    known = [sorted(one["contacts"]) for one in after]
    assert known == [sorted(one["contacts"]) for one in before]


def test_spoofed_source_and_target_must_be_cluster_nodes(network) -> None:
    cluster = network()
    host, port = here = cluster[1].address
    elsewhere = host, port + 1
    ping = m.Ping(b"aa", 1, False)

    for forged in (Forged(here, elsewhere, ping), Forged(elsewhere, here, ping)):
        with pytest.raises(ForbiddenTarget, match=f"{port + 1}.* is no node"):
            cluster.forge([forged])


@thorough
@pytest.mark.timeout(150)  # reruns the attack tests on sockets without privileges
def test_spoofing_works_for_an_ordinary_user(ordinary_user: OrdinaryUser) -> None:
    files = (f"tests/attacks/test_{one}.py" for one in ("forging", "forbidden_targets"))

    report = ordinary_user.pytest(*files, "-k", "not ordinary", limit_s=140)

    assert "failed" not in report
    assert "passed" in report
