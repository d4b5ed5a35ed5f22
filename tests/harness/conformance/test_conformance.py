"""Conforming nodes pass, and a broken node fails exactly the rules that it breaks."""

import asyncio
from typing import Any, ClassVar

import pytest
from msgspec import structs

from p2pkit import Cluster
from p2pkit.core import Address, format_address
from p2pkit.harness.cli.trials import run_conform
from p2pkit.harness.conformance.rules import Found
from p2pkit.harness.conformance.suites import conform
from p2pkit.protocols import Gnutella, Kademlia, Swim
from p2pkit.protocols.gnutella.flooding import Coin, Everybody
from p2pkit.protocols.gnutella.messages import next_hop_copy
from p2pkit.protocols.gnutella.random_walk import Walker
from p2pkit.protocols.gnutella.rules import Courses
from p2pkit.protocols.kademlia.krpc import KrpcCodec, write
from p2pkit.protocols.swim.messages import Ping
from tests.protocols.swim.serf_agent import SERF, SerfAgent
from tests.support.libtorrent_client import Client

pytestmark = pytest.mark.sockets


class TruncatedContactsCodec(KrpcCodec):
    @staticmethod
    def encode(message: Any) -> bytes:
        return write(message).replace(b"5:nodes0:", b"5:nodes1:x")


class TruncatingKademlia(Kademlia):
    codec: ClassVar[KrpcCodec] = TruncatedContactsCodec()


class SwimAckingAnyPing(Swim):
    def receive(self, sender: Address, message: Any) -> None:
        if isinstance(message, Ping):
            message = structs.replace(message, node="")
        super().receive(sender, message)


class RelayDuplicates(Everybody, frozen=True):
    def relay(self, router: Any, link: Any, query: Any, is_news: bool) -> None:
        super().relay(router, link, query, True)


class RelayIgnoringTtl(Everybody, frozen=True):
    def relay(self, router: Any, link: Any, query: Any, is_news: bool) -> None:
        if is_news:
            router.send(router.next_links(query, link), next_hop_copy(query))


class GnutellaRelayingDuplicates(Gnutella):
    courses = Courses(RelayDuplicates(), Coin, Walker)


class GnutellaIgnoringTtl(Gnutella):
    courses = Courses(RelayIgnoringTtl(), Coin, Walker)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("wire", "node", "settings", "broken"),
    [
        ("kademlia", Kademlia, {}, []),
        (
            "kademlia",
            Kademlia,
            {"check_tokens": False},
            ["an announcement with an inv"],
        ),
        (
            "kademlia",
            TruncatingKademlia,
            {},
            ["find_node returns", "get_peers returns"],
        ),
        ("swim", SwimAckingAnyPing, {}, ["a ping for another member is not"]),
        ("gnutella", Gnutella, {}, []),
        ("gnutella", GnutellaRelayingDuplicates, {}, ["a duplicate query"]),
        ("gnutella", GnutellaIgnoringTtl, {}, ["a query whose TTL has expired"]),
    ],
)
def test_node_with_a_seeded_bug_fails_exactly_the_affected_rules(
    wire: str, node: Any, settings: dict[str, Any], broken: list[str]
) -> None:
    with Cluster(node, 1, 1, seed=7, **settings) as cluster:
        found = [one for one in conform(wire, cluster.addresses[0]) if one.breaks]

    claims = [one.rule.claim for one in found]
    assert len(claims) == len(broken)
    assert all(map(str.startswith, claims, broken))


@pytest.mark.skipif(SERF is None, reason="no serf is installed")
def test_serf_agent_passes_the_conformance_checks() -> None:
    async def examine() -> list[Found]:
        async with SerfAgent("one", "127.77.1.1") as agent:
            return await asyncio.to_thread(lambda: [*conform("swim", agent.address)])

    assert [one for one in asyncio.run(examine()) if one.unlike] == []


@pytest.mark.slow
def test_libtorrent_passes_the_conformance_checks(
    capsys: pytest.CaptureFixture[str],
) -> None:
    with Client() as client:
        run_conform("kademlia", format_address(("127.0.0.1", client.listen_port())))

    output = capsys.readouterr().out
    assert "violated" not in output
    assert "own choice BEP 5, Errors           an unknown method" in output
