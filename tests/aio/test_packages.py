"""Third-party packages, unmodified."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from hashlib import sha256
from typing import Any

import pytest

from p2pkit import check
from p2pkit.aio import AsyncioNode
from p2pkit.core import Contact
from p2pkit.harness import Chaos, Trial
from tests.aio.asyncio_nodes import virtual

kademlia = pytest.importorskip("kademlia.network")
swim = pytest.importorskip("swimprotocol.udp")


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
    with virtual(40, Dht, seed) as cluster:
        for value in range(4):
            assert cluster[(seed + 11 * value) % 40].set(seed, value)
            cluster.advance(60)
        before = [one.get(seed) for one in cluster].count(3)
        cluster.advance(3 * 3600)
        return [one.get(seed) for one in cluster].count(3) < 20 < before


@pytest.mark.slow
def test_republishing_in_kademlia_brings_back_an_old_value() -> None:
    assert any(map(reverts, range(6, 16)))


class Swim(AsyncioNode):
    """Its metadata is too long for a datagram, so the package gossips it over TCP."""

    async def start(self, peers: Any) -> None:
        from swimprotocol.members import Members
        from swimprotocol.worker import Worker

        config = swim.UdpConfig(
            secret="secret",
            local_name=f"{self.host}:{self.port}",
            peers=[f"{host}:{port}" for host, port in peers],
            local_metadata={"host": self.host.encode() * 400},
        )
        self.members = Members(config)
        self.worker = Worker(config, self.members)
        self.transport = swim.UdpTransport(config, self.worker)
        await self.transport.__aenter__()
        await self.worker.__aenter__()

    def view(self) -> list[tuple[str, bytes]]:
        members = sorted(self.members, key=lambda one: one.name)
        return [(x.status.name, x.metadata.get("host", b"")[-9:]) for x in members]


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


class Web(AsyncioNode):
    """Increments a counter on the first node over HTTP, with a GET and a PUT."""

    async def start(self, peers: Any) -> None:
        import httpx
        import uvicorn

        self.count, self.url = 0, f"http://{min([(self.host, 0), *peers])[0]}/"
        config = uvicorn.Config(
            self._app, self.host, 80, interface="asgi3", lifespan="off", log_config=None
        )
        self.task = asyncio.create_task(uvicorn.Server(config).serve())
        self.client = httpx.AsyncClient(trust_env=False, verify=False)

    async def _app(self, scope: Any, _receive: Any, send: Any) -> None:
        if scope["method"] == "PUT":
            self.count = int(scope["path"][1:])
        await send({"type": "http.response.start", "status": 200})
        await send({"type": "http.response.body", "body": b"%d" % self.count})

    async def increment(self) -> int:
        import httpx

        try:
            count = int((await self.client.get(self.url)).text) + 1
            await self.client.put(f"{self.url}{count}")
        except httpx.TransportError as error:
            raise ConnectionError from error
        return count


def counts_differ(cluster: Any) -> bool:
    counts = [one.result for one in cluster.history if one.outcome == "ok"]
    return len(counts) == len(set(counts))


WEB = Trial(Web, {"increment": None}, [counts_differ], rate_hz=4, chaos=Chaos(cut=1))


@pytest.mark.thorough
def test_a_lost_update_over_uvicorn_and_httpx_shrinks_to_two_calls() -> None:
    shrunk = WEB.example(WEB.seeds(10, processes=1, stops=True))

    assert [one.claim for one in shrunk.wrong] == ["counts differ"]
    assert [one.do for one in shrunk.case.steps] == ["call", "call"]


def digest(trial: Trial) -> str:
    flights = trial.play(1, watched=True).flights
    assert len(flights) > 20
    return sha256(
        repr([(x.at_s, x.target, x.data) for x in flights]).encode()
    ).hexdigest()


SWIM = Trial(Swim, {"view": None}, [], chaos=Chaos(kill=1, loss=1))


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("name", "hash_seeds"),
    [("WEB", "123"), ("SWIM", "11")],  # swim-protocol iterates sets hashed by strings
)
def test_streams_carry_the_same_bytes_in_another_process(
    name: str, hash_seeds: str
) -> None:
    module = "tests.aio.test_packages"
    command = [sys.executable, "-c", f"from {module} import *; print(digest({name}))"]

    digests = {
        subprocess.check_output(command, env=os.environ | {"PYTHONHASHSEED": one})
        for one in hash_seeds
    }

    assert len(digests) == 1
