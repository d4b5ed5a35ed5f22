"""`p2pkit node updates`: packages from peers, for pip and apt."""

import asyncio
import secrets
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from p2pkit.cli.guard import warn
from p2pkit.cli.node import NodePlan, Service
from p2pkit.core import Address, LocalProtocolError
from p2pkit.core.libraries import public_key
from p2pkit.net.node import NetNode
from p2pkit.runtime.files import replace_file
from p2pkit.systems.updates.protocol import Updates
from p2pkit.systems.updates.service import (
    DiskStore,
    Mirror,
    PackageScanner,
)
from p2pkit.systems.web import start_server

SCAN_INTERVAL_S = 2.0
"""Interval between scans of the shared folders."""


def prepare(
    plan: NodePlan,
    *,
    share: Sequence[Path] = (),
    http: Address | None = None,
    state: Path | None = None,
) -> Service:
    """Scan the packages in `share`; return a service that offers them at `http`.

    The newest release is kept in `state`. A node with `share` and `state` but no
    configured key is a publisher: it stores its own key there and signs releases.
    """
    for path in share:
        if not path.exists():
            reason = f"{path} is not there: name a folder of wheels and .deb files"
            raise LocalProtocolError(reason)
    if state:
        state.mkdir(parents=True, exist_ok=True)
    is_publisher = share and not plan.config.key
    secret = _load_secret(state / "secret") if state and is_publisher else b""
    shelf = PackageScanner(share, warn)
    packages = shelf.scan()

    @asynccontextmanager
    async def mirroring(node: NetNode) -> AsyncIterator[dict[str, Any]]:
        depot = node.protocol.spreading
        line: dict[str, Any] = {"event": "serving", "files": len(packages)}
        if secret:
            depot.trust.key = public_key(secret)
            line["key"] = depot.trust.key.hex()
        if state:
            _persist_release(node.protocol, state / "release")
        async with AsyncExitStack() as stack:
            cache = stack.enter_context(TemporaryDirectory(prefix="p2pkit-updates-"))
            depot.store = DiskStore(Path(cache))
            depot.store.shared = {entry.id: path for entry, path in packages.items()}
            depot.offer(tuple(packages))
            if http:
                url = await start_server(stack, http, Mirror(node, warn).answer) + "/"
                apt = f"deb [trusted=yes] {url} ./"
                line |= {"url": url, "pip": f"{url}simple/", "apt": apt}
            if share:
                work = _rescan_loop(node.protocol, shelf, depot.store, secret)
                stack.callback(node.network.start(work, "scans").cancel)
            yield line

    return mirroring


async def _rescan_loop(
    node: Updates, shelf: PackageScanner, store: DiskStore, secret: bytes
) -> None:
    """Rescan the folders and offer their packages; a publisher signs each change."""
    depot = node.spreading
    before = None
    while True:
        release = depot.trust.release
        if secret and (release is None or release.entries != depot.directory.shared):
            node.release(secret)
        await asyncio.sleep(SCAN_INTERVAL_S)
        packages = await asyncio.to_thread(shelf.scan)
        if packages != before:
            before = packages
            try:
                depot.offer(tuple(packages))
                store.shared = {entry.id: path for entry, path in packages.items()}
            except LocalProtocolError as error:
                warn(str(error))


def _load_secret(path: Path) -> bytes:
    if not path.exists():
        _write_state(path, secrets.token_bytes(32))
    if len(secret := path.read_bytes()) != 32:
        reason = f"{path} is no secret of 32 bytes: put it back, or use another --state"
        raise LocalProtocolError(reason)
    return secret


def _persist_release(node: Updates, path: Path) -> None:
    if path.exists():
        try:
            node.restore(path.read_bytes())
        except LocalProtocolError as error:
            reason = f"{path}: {error}"
            raise LocalProtocolError(reason) from error
    node.spreading.on_version = lambda: _write_state(path, node.save())


def _write_state(path: Path, data: bytes) -> None:
    replace_file(path, data, private=True, durable=True)
