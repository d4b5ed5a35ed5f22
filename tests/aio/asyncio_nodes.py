"""An adapter that runs whatever function a test gives it."""

import asyncio
import inspect
from collections.abc import Callable
from typing import Any

from p2pkit import Cluster
from p2pkit.aio import AsyncioNode


class Script(AsyncioNode):
    async def start(self, peers: list[tuple[str, int]]) -> None:
        self.peer = peers[0][0] if peers else self.host
        self.log: list[Any] = []

    async def run(self, function: Callable[..., Any], *args: Any) -> Any:
        result = function(self, *args)
        return await result if inspect.isawaitable(result) else result

    def logged(self) -> list[Any]:
        return self.log


def virtual(nodes: int = 2, kind: type = Script, seed: int = 1, **more: Any) -> Cluster:
    return Cluster(kind, nodes, carrier="virtual", seed=seed, progress="none", **more)


def run(function: Callable[..., Any], seed: int = 1) -> Any:
    with virtual(1, seed=seed) as cluster:
        return cluster[0].run(function)


async def timeouts(_: Any) -> list[Any]:
    async def scoped() -> None:
        async with asyncio.timeout(0.001):
            await asyncio.Event().wait()

    waits = asyncio.wait_for(asyncio.Event().wait(), 0.001), scoped()
    return [type(x) for x in await asyncio.gather(*waits, return_exceptions=True)]
