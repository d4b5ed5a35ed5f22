"""Third-party packages, unmodified."""

import os
import subprocess
import sys
from typing import Any

import pytest

from p2pkit import check
from p2pkit.aio import AsyncioNode
from p2pkit.core import Contact
from tests.aio.asyncio_nodes import virtual
from tests.aio.packages import WEB, Swim

kademlia = pytest.importorskip("kademlia.network")


class Dht(AsyncioNode):
    topology = None

    async def start(self, peers: Any) -> None:
        self.server = kademlia.Server(ksize=8, node_id=self.ctx.me.id.to_bytes(20))
        await self.server.listen(self.port)
        await self.server.bootstrap(peers)

    async def set(self, key: int, value: int) -> Any:
        return await self.server.set(key, value)

    async def get(self, key: int) -> Any:
        return await self.server.get(key)

    async def lookup(self, key: int) -> list[Contact]:
        protocol, target = self.server.protocol, kademlia.Node(key.to_bytes(20))
        near = protocol.router.find_neighbors(target)
        found = await kademlia.NodeSpiderCrawl(protocol, target, near, 8, 3).find()
        return [Contact(one.long_id, (one.ip, one.port)) for one in found]


@pytest.mark.slow
def test_some_lookups_of_kademlia_miss_a_closest_node() -> None:
    with virtual(60, Dht) as cluster:
        verdict = check.k_closest(cluster, k=8)

    assert 70 <= verdict.exact < 100


def reverts(seed: int) -> bool:
    with virtual(40, Dht, seed, port=6881) as cluster:
        for value in range(4):
            assert cluster[(seed + 11 * value) % 40].set(seed, value)
            cluster.advance(60)
        before = [one.get(seed) for one in cluster].count(3)
        cluster.advance(3 * 3600)
        return [one.get(seed) for one in cluster].count(3) < 20 < before


@pytest.mark.slow
def test_republishing_in_kademlia_brings_back_an_old_value() -> None:
    assert any(map(reverts, range(6, 16)))


def test_swim_protocol_gossips_over_tcp_and_detects_a_crash() -> None:
    with virtual(3, Swim) as cluster:
        cluster.advance(10)
        assert cluster[0].view() == [("ONLINE", x.address[0].encode()) for x in cluster]
        assert cluster.counters.received["Data"].payload_bytes > 3 * 3600

        cluster.kill(2)
        cluster.advance(30)
        assert [status for status, _ in cluster[0].view()] == [
            "ONLINE", "ONLINE", "OFFLINE",
        ]  # fmt: skip


@pytest.mark.thorough
def test_a_lost_update_over_uvicorn_and_httpx_shrinks_to_two_calls() -> None:
    shrunk = WEB.example(WEB.seeds(10, processes=1, stops=True))

    assert [one.claim for one in shrunk.wrong] == ["counts differ"]
    assert [one.do for one in shrunk.case.steps] == ["call", "call"]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("name", "hash_seeds"),
    [("WEB", "123"), ("SWIM", "11")],  # swim-protocol iterates sets hashed by strings
)
def test_streams_carry_the_same_bytes_in_another_process(
    name: str, hash_seeds: str
) -> None:
    code = f"from tests.aio.packages import *; print(digest({name}))"
    command = [sys.executable, "-c", code]

    digests = {
        subprocess.check_output(command, env=os.environ | {"PYTHONHASHSEED": one})
        for one in hash_seeds
    }

    assert len(digests) == 1
