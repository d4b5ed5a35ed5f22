"""PySyncObj replicates a list; a task ticks the library in place of its thread.

pip install pysyncobj==0.3.17
"""

import asyncio

from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf, replicated

from p2pkit.aio import AsyncioNode
from p2pkit.harness import Nemesis, Trial


class Log(SyncObj):
    def __init__(self, own, others, conf, **options):
        super().__init__(own, others, conf, **options)
        self.items = []

    @replicated
    def append(self, item):
        self.items.append(item)
        return len(self.items) - 1


class Raft(AsyncioNode):
    async def start(self, peers):
        conf = SyncObjConf(
            autoTick=False,
            useFork=False,
            journalFile=str(self.folder / "journal"),
            fullDumpFile=str(self.folder / "dump"),
            logCompactionMinEntries=6,
            logCompactionBatchSize=64,  # snapshots of several chunks
        )
        others = [f"{host}:{port}" for host, port in peers]
        self.log = Log(f"{self.host}:{self.port}", others, conf)
        self.ticker = asyncio.create_task(self._tick())

    async def _tick(self):
        while True:
            self.log.doTick()
            await asyncio.sleep(0.05)

    async def append(self, item):
        """Return the item's index in the list."""
        replies = asyncio.Queue()
        self.log.append(item, callback=lambda *reply: replies.put_nowait(reply))
        index, error = await replies.get()
        if error != FAIL_REASON.SUCCESS:
            raise ConnectionError(error)  # the outcome is unknown
        return index


def no_index_is_acknowledged_twice(cluster):
    owners = {}
    for call in cluster.history:
        if call.outcome == "ok":
            first = owners.setdefault(call.result, call)
            assert first is call, f"{first}, but {call}"


calls = {"append": lambda rng: rng.getrandbits(30)}
lost = Trial(
    Raft,
    calls,
    [no_index_is_acknowledged_twice],
    rate_hz=10,
    lasts_s=10,
    chaos=Nemesis(),
)
