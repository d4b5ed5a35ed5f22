"""Adapters that give the compared DHTs the same four methods.

Those written in Python run on an asyncio loop (`AsyncioDht`); those written in C++ run
threads of their own and call back. Each is driven in the way that costs it least, so
that what is measured is the DHT and not the bridge to it.
"""

import asyncio
import hashlib
import logging
import multiprocessing
import os
import queue
import time
from collections import deque
from collections.abc import Coroutine, Sequence
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

from benchmarks.loopback import datagrams_sent

K = 8
LIMIT_S = 30.0
LIBTORRENT_SCRIPT = Path(__file__).with_name("libtorrent_peers.py")
Get = tuple[int, Any]
"""A get request: the requesting node and the key."""
Answer = tuple[int, float, bytes | None]
"""The result of a get: its index, its duration in seconds, and the value."""


class AsyncioDht:
    """A DHT on an asyncio loop."""

    def __init__(self) -> None:
        self.loop = asyncio.new_event_loop()

    def run(self, work: Coroutine[Any, Any, Any]) -> Any:
        """Run `work` to completion."""
        return self.loop.run_until_complete(work)

    async def get(self, node: int, key: Any) -> bytes | None:
        """Return the value of `key` as `node` finds it."""
        raise NotImplementedError

    def gets(self, work: Sequence[Get], in_flight: int) -> list[Answer]:
        """Do every get of `work`, `in_flight` at a time."""
        return self.run(self._gets(work, in_flight))

    async def _gets(self, work: Sequence[Get], in_flight: int) -> list[Answer]:
        left, answers = deque(enumerate(work)), []

        async def worker() -> None:
            while left:
                number, (node, key) = left.popleft()
                began = time.perf_counter()
                value = await self.get(node, key)
                answers.append((number, time.perf_counter() - began, value))

        async with asyncio.TaskGroup() as group:
            for _ in range(in_flight):
                group.create_task(worker())
        return answers


class P2pkitDht(AsyncioDht):
    """`p2pkit.protocols.Kademlia` on one `p2pkit.net.Network`."""

    def __init__(self) -> None:
        from p2pkit import net, protocols
        from p2pkit.core.driver import infrequent_gc
        from p2pkit.core.libraries import uvloop_factory

        self.loop = (uvloop_factory() or asyncio.SelectorEventLoop)()
        self.net, self.kademlia = net, protocols.Kademlia
        self.collector = infrequent_gc()
        self.collector.__enter__()  # loop and collector as in every host process

    def up(self, nodes: int) -> None:
        """Start `nodes` nodes, each with its own address, and join them."""
        self.open(nodes)
        for node in range(nodes):
            self.call(node, "bootstrap", [_address(0)])
        for node in range(nodes):
            self.call(node, "maintain")

    def open(self, nodes: int) -> None:
        """Open the nodes' sockets."""
        self.run(self._open(range(nodes)))

    def call(self, node: int, verb: str, *args: Any) -> Any:
        """Call a method of a node and return its result."""
        return self.run(self._call(node, verb, *args))

    async def _open(self, numbers: range) -> None:
        self.network = self.net.Network(seed=7)
        await self.network.__aenter__()
        config = self.kademlia.Config(k=K)
        self.nodes = {
            i: self.network.add(f"n{i:03}", self.kademlia, _address(i), config=config)
            for i in numbers
        }

    async def _call(self, node: int, verb: str, *args: Any) -> Any:
        operation = getattr(self.nodes[node].protocol, verb)(*args)
        if not operation.done:
            future = self.loop.create_future()
            operation.then(lambda _: future.set_result(None))
            await future
        return operation.result

    def put(self, node: int, value: bytes) -> Any:
        """Store `value` from `node`; return its key."""
        return self.call(node, "put", value)

    async def get(self, node: int, key: Any) -> bytes | None:
        """Return the value of `key` as `node` finds it."""
        return await self._call(node, "get", key)


def _address(node: int) -> tuple[str, int]:
    return f"127.1.{node // 250}.{node % 250 + 1}", 6881


class TwoProcessDht(P2pkitDht):
    """Our DHT with the even nodes in one process and the odd ones in another.

    Each process runs the gets of its nodes, with half of the in-flight limit.
    """

    def open(self, nodes: int) -> None:
        """Start both processes and open their nodes' sockets."""
        context = multiprocessing.get_context("spawn")
        self.pipes = []
        for half in 0, 1:
            ours, theirs = context.Pipe()
            context.Process(target=_serve, args=(theirs,), daemon=True).start()
            theirs.close()
            self.pipes.append(ours)
            self._ask(half, "_open", range(half, nodes, 2))

    def call(self, node: int, verb: str, *args: Any) -> Any:
        """Call a method of a node and return its result."""
        return self._ask(node % 2, "_call", node, verb, *args)

    def gets(self, work: Sequence[Get], in_flight: int) -> list[Answer]:
        """Do every get of `work`, `in_flight` at a time."""
        shares = [[n for n, get in enumerate(work) if get[0] % 2 == h] for h in (0, 1)]
        for pipe, share in zip(self.pipes, shares, strict=True):
            pipe.send(("_gets", [work[n] for n in share], max(1, in_flight // 2)))
            if in_flight == 1:
                pipe.poll(LIMIT_S)
        return [
            (share[place], took_s, value)
            for pipe, share in zip(self.pipes, shares, strict=True)
            for place, took_s, value in pipe.recv()
        ]

    def _ask(self, half: int, *order: Any) -> Any:
        self.pipes[half].send(order)
        return self.pipes[half].recv()


def _serve(pipe: Connection) -> None:
    """Run nodes, and call the methods that come through a pipe until it is closed."""
    dht = P2pkitDht()
    while True:
        asked = asyncio.Event()
        dht.loop.add_reader(pipe.fileno(), asked.set)
        dht.run(asked.wait())
        dht.loop.remove_reader(pipe.fileno())
        os.set_blocking(pipe.fileno(), True)  # uvloop has changed that
        try:
            method, *args = pipe.recv()
        except EOFError:
            os._exit(0)
        pipe.send(dht.run(getattr(dht, method)(*args)))


class KademliaPackage(AsyncioDht):
    """`kademlia` 2.2.3 with ``ksize=8``."""

    def __init__(self) -> None:
        super().__init__()
        from kademlia import network

        self.server = network.Server
        logging.disable()  # it writes a line for every request that times out

    def up(self, nodes: int) -> None:
        """Start and join `nodes` nodes on 127.0.0.1, one port each."""

        async def start() -> None:
            self.nodes = [self.server(ksize=K) for _ in range(nodes)]
            for i, node in enumerate(self.nodes):
                await node.listen(20000 + i, interface="127.0.0.1")
                if i:
                    await node.bootstrap([("127.0.0.1", 20000)])

        self.run(start())

    def put(self, node: int, value: bytes) -> Any:
        """Store `value` under its SHA-1 from `node`; return that key."""
        key = hashlib.sha1(value).hexdigest()
        self.run(self.nodes[node].set(key, value))
        return key

    async def get(self, node: int, key: Any) -> bytes | None:
        """Return the value of `key` as `node` finds it."""
        found: bytes | None = await self.nodes[node].get(key)
        return found


class Libtorrent:
    """libtorrent's sessions in a child process, which also runs the loop of gets."""

    def __init__(self) -> None:
        from tests.support.libtorrent_process import LibtorrentProcess, find_libtorrent

        self.process = LibtorrentProcess(
            find_libtorrent(), LIBTORRENT_SCRIPT, "Dht", timeout_s=10 * LIMIT_S
        )

    def up(self, nodes: int) -> None:
        """Start `nodes` sessions on 127.0.0.1 and wait for stable routing tables."""
        self.process.call("up", nodes)

    def put(self, node: int, value: bytes) -> Any:
        """Store `value` from `node`; return its key."""
        return self.process.call("put", node, value)

    def gets(self, work: Sequence[Get], in_flight: int) -> list[Answer]:
        """Do every get of `work`, `in_flight` at a time."""
        answers: list[Answer] = self.process.call("gets", work, in_flight)
        return answers


class OpenDht:
    """OpenDHT runners without their rate limit."""

    def __init__(self) -> None:
        import opendht

        self.dht = opendht
        self.nodes: list[Any] = []

    def up(self, nodes: int) -> None:
        """Start `nodes` runners on 127.0.0.1 and wait until they are quiet."""
        for i in range(nodes):
            config = self.dht.DhtConfig()
            config.setRateLimit(1_000_000, 1_000_000)
            config.setPeerDiscovery(False, False)
            runner = self.dht.DhtRunner()
            runner.run(port=22000 + i, config=config)
            if i:
                runner.bootstrap("127.0.0.1", "22000")
            self.nodes.append(runner)
        began = time.monotonic()
        while time.monotonic() - began < LIMIT_S:
            before = datagrams_sent()
            time.sleep(1)
            if datagrams_sent() - before < nodes and time.monotonic() - began > 4:
                break

    def put(self, node: int, value: bytes) -> Any:
        """Store `value` from `node`; return its key."""
        key = self.dht.InfoHash.get(hashlib.sha1(value).hexdigest())
        self.nodes[node].put(key, self.dht.Value(value))
        return key

    def gets(self, work: Sequence[Get], in_flight: int) -> list[Answer]:
        """Do every get of `work`, `in_flight` at a time."""
        ended: queue.SimpleQueue[Answer] = queue.SimpleQueue()
        answers: list[Answer] = []
        for number, (node, key) in enumerate(work):
            if number >= in_flight:
                answers.append(ended.get(timeout=LIMIT_S))
            self._begin(number, node, key, ended)
        while len(answers) < len(work):
            answers.append(ended.get(timeout=LIMIT_S))
        return answers

    def _begin(
        self, number: int, node: int, key: Any, ended: queue.SimpleQueue[Answer]
    ) -> None:
        found: list[bytes] = []
        began = time.perf_counter()

        def on_value(value: Any) -> bool:
            found.append(bytes(value.data))
            return False

        def on_end(ok: bool, nodes: Any) -> None:
            value = found[0] if found else None
            ended.put((number, time.perf_counter() - began, value))

        self.nodes[node].get(key, get_cb=on_value, done_cb=on_end)


SYSTEMS: dict[str, type[Any]] = {
    "ours": P2pkitDht,
    "ours_in_two": TwoProcessDht,
    "kademlia": KademliaPackage,
    "libtorrent": Libtorrent,
    "opendht": OpenDht,
}
PACKAGES = {"ours": "p2pkit.net", "ours_in_two": "p2pkit.net"}
