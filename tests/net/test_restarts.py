"""A network releases the previous incarnations of restarted nodes."""

import asyncio
import weakref

from p2pkit.net.network import MOST_REPLACED, Network
from p2pkit.protocols import Kademlia


def test_timers_of_the_dead_do_not_keep_them_and_those_of_the_living_ring() -> None:
    lives: weakref.WeakSet[Kademlia] = weakref.WeakSet()

    async def restart() -> None:
        async with Network(seed=7) as network:
            rang = asyncio.Event()
            stays = network.add("stays", Kademlia, ("127.0.0.1", 0))
            stays.protocol.ctx.after(0.01, rang.set)
            network.note_end(("127.0.0.1", 40_000), "goes")

            for _ in range(3 * MOST_REPLACED + 10):
                node = network.add("goes", Kademlia, ("127.0.0.1", 0))
                node.protocol.ctx.after(3600, node.protocol.maintain)
                lives.add(node.protocol)
                node.kill()

            assert len(lives) <= MOST_REPLACED
            assert network.ends == {}
            await asyncio.wait_for(rang.wait(), 30)

    asyncio.run(restart())
