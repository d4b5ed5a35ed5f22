"""Adapters and trials of third-party packages that use streams."""

import asyncio
from hashlib import sha256
from typing import Any

import pytest

from p2pkit.aio import AsyncioNode
from p2pkit.harness import Chaos, Trial

swim = pytest.importorskip("swimprotocol.udp")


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


def digest(trial: Trial) -> str:
    flights = trial.play(1, watched=True).flights
    assert len(flights) > 20
    return sha256(
        repr([(x.at_s, x.target, x.data) for x in flights]).encode()
    ).hexdigest()


SWIM = Trial(Swim, {"view": None}, [], chaos=Chaos(kill=1, loss=1))
