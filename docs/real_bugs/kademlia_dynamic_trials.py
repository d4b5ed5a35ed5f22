"""kademlia-dynamic stores one key.

pip install kademlia-dynamic==1.1.1
"""

from kademlia_dynamic import KademliaServer

from p2pkit.aio import AsyncioNode
from p2pkit.harness import Register, Trial, last_write


class Dht(AsyncioNode):
    topology = None

    async def start(self, peers):
        self.server = KademliaServer()
        await self.server.listen(self.port, self.host)
        await self.server.bootstrap(peers)

    async def write(self, value):
        await self.server.set("key", str(value))

    async def read(self):
        text = await self.server.get("key")
        return None if text is None else int(text)


def a_value_outlives_a_day(cluster):
    cluster.advance(1000)  # so that the write falls between two hourly checks
    cluster[0].write(7)
    cluster.advance(26 * 3600)
    assert cluster[0].read() == 7, "the publisher is alive, but its value is gone"


calls = {"write": lambda rng: rng.randrange(1, 1000), "read": None}
stale = Trial(Dht, calls, [last_write(Register(None))], rate_hz=5)
expired = Trial(Dht, {"read": None}, [a_value_outlives_a_day], rate_hz=2)
