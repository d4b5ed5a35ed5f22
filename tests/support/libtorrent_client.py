"""A libtorrent session in a child process, and p2pkit nodes to test against it."""

import asyncio
import hashlib
import os
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack, contextmanager
from pathlib import Path
from typing import Any, Self

import pytest

from p2pkit.core import Address, LabError
from p2pkit.net import Network
from p2pkit.protocols import Kademlia
from tests.support.libtorrent_process import LibtorrentProcess, find_libtorrent

SESSION_SCRIPT = Path(__file__).with_name("libtorrent_session.py")

CALL_TIMEOUT_S = 45.0
"""Longer than two of the session's waits for an alert, whose errors say more."""

RESPONSE_TIMEOUT_S = 20.0
PORT = 0
"""Any free port, since other tests may run in parallel."""

SHARED_HOST = {
    "dht_restrict_routing_ips": False,
    "dht_restrict_search_ips": False,
    "dht_block_ratelimit": 32 * 5,
}
"""libtorrent settings for 32 nodes on one address; otherwise the defaults work.

Its limit of 5 datagrams a second is per address, so each node keeps that default."""


def require_libtorrent() -> str:
    """Return the path of a Python that has libtorrent, or skip the test.

    With ``P2PKIT_REQUIRE_LIBTORRENT=1``, as in CI, the test fails instead.
    """
    try:
        return find_libtorrent()
    except LabError as error:
        reason = str(error)
    if os.environ.get("P2PKIT_REQUIRE_LIBTORRENT") == "1":
        pytest.fail(f"P2PKIT_REQUIRE_LIBTORRENT is set, but: {reason}", pytrace=False)
    pytest.skip(reason)


class Client:
    """One libtorrent session on loopback; without libtorrent, the test is skipped.

    Methods that wait for peers are coroutines, so that our nodes run meanwhile.
    """

    def __init__(self, bootstrap: str = "", **settings: Any) -> None:
        self._process = LibtorrentProcess(
            require_libtorrent(),
            SESSION_SCRIPT,
            "Session",
            bootstrap,
            settings,
            timeout_s=CALL_TIMEOUT_S,
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self._process.close()

    async def _wait_for(self, method: str, *args: Any) -> Any:
        return await asyncio.to_thread(self._process.call, method, *args)

    def listen_port(self) -> int:
        """Return the port that the session listens on."""
        return self._process.call("listen_port")

    async def wait_until_joined(self) -> None:
        """Wait until its DHT has bootstrapped."""
        await self._wait_for("wait_until_joined")

    def table_size(self) -> int:
        """Return the number of nodes in its routing table."""
        return self._process.call("table_size")

    async def get(self, key: bytes) -> Any:
        """Fetch an immutable item."""
        return await self._wait_for("get", key)

    async def put(self, value: Any) -> tuple[bytes, int]:
        """Store an immutable item; return its key and how many nodes stored it."""
        return await self._wait_for("put", value)

    async def get_mutable(self, public: bytes, salt: bytes = b"") -> Any:
        """Return the alert with the newest item that it found under a key."""
        return await self._wait_for("get_mutable", public, salt)

    async def put_mutable(
        self, secret: bytes, public: bytes, value: bytes, salt: bytes = b""
    ) -> Any:
        """Store a mutable item under the next sequence number; return the alert."""
        expanded = expand_secret_key(secret)
        return await self._wait_for("put_mutable", expanded, public, value, salt)

    async def get_peers(self, infohash: bytes) -> list[tuple[str, int]]:
        """Return the first peers that it finds for a torrent."""
        return await self._wait_for("get_peers", infohash)

    async def announce(self, infohash: bytes, port: int) -> None:
        """Start announcing a torrent; libtorrent does not signal completion."""
        await self._wait_for("announce", infohash, port)

    def add_torrent(self, source: bytes | str, folder: Path) -> None:
        """Download or seed, given a torrent file's content or a magnet link."""
        self._process.call("add_torrent", source, str(folder))

    def connect_peer(self, address: Address) -> None:
        """Connect to a peer of the torrent."""
        self._process.call("connect_peer", *address)

    def is_seeding(self) -> bool:
        """Return whether it has the whole torrent."""
        return self._process.call("is_seeding")

    async def wait_until_written(self) -> None:
        """Wait until the torrent is complete and flushed to disk."""
        await self._wait_for("wait_until_written")

    def create_torrent(self, folder: Path) -> bytes:
        """Return its torrent file for a folder, with versions 1 and 2 in one."""
        return self._process.call("create_torrent", str(folder))

    def parse_torrent(self, torrent: bytes) -> Any:
        """Return the info_hash, name, num_pieces and total_size that it reads."""
        return self._process.call("parse_torrent", torrent)


def expand_secret_key(secret: bytes) -> bytes:
    """Return the 64 bytes that libtorrent signs with (RFC 8032, section 5.1.5)."""
    hashed = bytearray(hashlib.sha512(secret).digest())
    hashed[0] &= 248
    hashed[31] = hashed[31] & 63 | 64
    return bytes(hashed)


class MixedDht:
    """Our nodes and a client in one loop, stepped by the tests."""

    def __init__(self, runner: asyncio.Runner) -> None:
        self.runner = runner
        self.resources = AsyncExitStack()

    async def open(self, hosts: list[str], settings: dict[str, Any]) -> None:
        """Start and join our nodes, then let the client join through the first."""
        self.network = await self.resources.enter_async_context(Network(seed=7))
        self.nodes = [
            self.network.add(f"n{i:02}", Kademlia, (host, PORT))
            for i, host in enumerate(hosts)
        ]
        for i, node in enumerate(self.nodes):
            known = [self.nodes[0].me.address] if i else []
            await self.network.run(node.protocol.bootstrap(known), RESPONSE_TIMEOUT_S)
        host, port = self.nodes[0].me.address
        self.client = self.resources.enter_context(Client(f"{host}:{port}", **settings))
        await self.client.wait_until_joined()

    def wait(self, condition: Callable[[], bool]) -> bool:
        """Wait until a condition holds; False if it does not in time."""
        return self.runner.run(self.network.run_until(condition, RESPONSE_TIMEOUT_S))

    def __call__(self, work: Any) -> Any:
        """Run a coroutine or a p2pkit operation to completion."""
        if asyncio.iscoroutine(work):
            return self.runner.run(work)
        return self.runner.run(self.network.run(work, RESPONSE_TIMEOUT_S))


@contextmanager
def world(hosts: list[str], **settings: Any) -> Iterator[MixedDht]:
    """Yield our nodes on `hosts` and a client that has joined them."""
    require_libtorrent()
    with asyncio.Runner() as runner:
        made = MixedDht(runner)
        try:
            runner.run(made.open(hosts, settings))
            yield made
        finally:
            runner.run(made.resources.aclose())
