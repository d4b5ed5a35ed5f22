"""A network releases the previous incarnations of restarted nodes."""

import asyncio
import weakref

import pytest

from p2pkit.net.network import RESTARTS_PER_SWEEP, Network
from p2pkit.protocols import Kademlia

pytestmark = pytest.mark.sockets


def test_timers_do_not_retain_dead_nodes_and_still_fire_for_live_ones() -> None:
    incarnations: weakref.WeakSet[Kademlia] = weakref.WeakSet()

    async def restart() -> None:
        async with Network(seed=7) as network:
            fired = asyncio.Event()
            stays = network.add("stays", Kademlia, ("127.0.0.1", 0))
            stays.protocol.ctx.after(0.01, fired.set)
            network.record_endpoint(("127.0.0.1", 40_000), "goes")

            for _ in range(3 * RESTARTS_PER_SWEEP + 10):
                node = network.add("goes", Kademlia, ("127.0.0.1", 0))
                node.protocol.ctx.after(3600, node.protocol.maintain)
                incarnations.add(node.protocol)
                node.kill()

            assert len(incarnations) <= RESTARTS_PER_SWEEP
            assert network.ends == {}
            await asyncio.wait_for(fired.wait(), 30)

    asyncio.run(restart())
