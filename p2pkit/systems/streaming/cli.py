"""`p2pkit node stream`: the source of a live stream, or a viewer."""

import secrets
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

from p2pkit.cli.guard import warn
from p2pkit.cli.node import NodePlan, Service
from p2pkit.core import Address, LocalProtocolError
from p2pkit.net.node import NetNode
from p2pkit.systems.streaming.service import Camera, PlayerServer
from p2pkit.systems.web import start_server


def prepare(
    plan: NodePlan, *, source: Path | None = None, http: Address | None = None
) -> Service:
    """Return a service that publishes `source` and serves a player at `http`."""
    if source and not source.exists():
        may_come = source.suffix.lower() == ".m3u8" and source.parent.is_dir()
        if not may_come:
            reason = f"{source} is not on this disk: name an HLS playlist or its folder"
            raise LocalProtocolError(reason)

    @asynccontextmanager
    async def streaming(node: NetNode) -> AsyncIterator[dict[str, Any]]:
        line: dict[str, Any] = {}
        async with AsyncExitStack() as stack:
            if http:
                player = PlayerServer(node.protocol)
                url = await start_server(stack, http, player.answer) + "/"
                line = {"event": "playing", "url": url, "playlist": f"{url}live.m3u8"}
            if source:
                key = node.protocol.go_live(secrets.token_bytes(32))
                camera = Camera(source, node.protocol, warn)
                stack.callback(node.network.start(camera.run(), "camera").cancel)
                line |= {"event": "live", "key": key}
            yield line

    return streaming
