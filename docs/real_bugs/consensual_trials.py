"""consensual replicates a list, with JSON over TCP; it has no transport of its own.

pip install consensual==0.2.3
"""

import asyncio
import json
import threading
from contextlib import closing, suppress
from functools import partial

from consensual.core.raft.node import event_loops
from consensual.raft import MessageKind, Node, ReceiverUnavailable, Sender
from yarl import URL

from p2pkit.aio import AsyncioNode
from p2pkit.harness import Chaos, Trial


class Tcp(Sender):
    urls = ()

    async def send(self, *, kind, message, url):
        try:
            async with asyncio.timeout(0.2):
                reader, writer = await asyncio.open_connection(url.host, url.port)
                with closing(writer):
                    writer.write(json.dumps([kind.name, message]).encode() + b"\n")
                    return json.loads(await reader.readline())
        except (OSError, ValueError) as error:
            raise ReceiverUnavailable(url) from error


async def serve(node, reader, writer):
    with closing(writer), suppress(OSError):
        if line := await reader.readline():
            kind, message = json.loads(line)
            reply = await node.receive(kind=MessageKind[kind], message=message)
            writer.write(json.dumps(reply).encode() + b"\n")


class Raft(AsyncioNode):
    async def start(self, peers):
        # Otherwise it creates a second event loop, which only its processors may use.
        event_loops[threading.get_ident()] = None
        self.items = []
        self.node = Node.from_url(
            URL(f"tcp://{self.host}:{self.port}"),
            heartbeat=1,
            processors={"append": self.items.append},
            sender=Tcp(),
        )
        await asyncio.start_server(partial(serve, self.node), self.host, self.port)
        if all((self.host, self.port) < tuple(peer) for peer in peers):
            await self.node.solo()
            await self.node.attach_nodes([URL(f"tcp://{x}:{y}") for x, y in peers])

    async def append(self, item):
        if error := await self.node.enqueue("append", item):
            raise ConnectionError(error)

    def read(self):
        return list(self.items)


def logs_agree(cluster):
    logs = [node.read() for node in cluster.alive]
    longest = max(logs, key=len)
    assert longest
    for log in logs:
        assert log == longest[: len(log)]


calls = {"append": lambda rng: rng.getrandbits(30)}
cuts = Chaos(cut=2, lasts_s=10)
joining = Trial(Raft, calls, [logs_agree], rate_hz=5, lasts_s=10, chaos=cuts)
