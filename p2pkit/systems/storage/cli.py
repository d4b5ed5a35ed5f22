"""``p2pkit node storage|dynamo|crdt --state FOLDER``: data that outlives the process.

The folder is a backup of one node, so `Cluster.restore` reads it too.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, nullcontext, suppress
from pathlib import Path
from typing import Any

from p2pkit.cli.node import NAME, NodePlan, Service
from p2pkit.cluster.backup import MANIFEST, SavedState, read_backup, write_backup
from p2pkit.core import LocalProtocolError, format_address
from p2pkit.net import NetNode

SAVE_S = 2.0
"""Seconds between saves; a killed node recovers newer data from its peers."""


def prepare(plan: NodePlan, *, state: Path | None = None) -> Service:
    """Return a service that loads a node's data from `state` and saves it there."""
    if state is None:
        return lambda _: nullcontext({})
    kind = plan.protocol_class
    disks = read_backup(state, kind) if (state / MANIFEST).exists() else []
    if len(disks) > 1:
        reason = (
            f"{state} is the backup of a cluster: give this node a folder of its own"
        )
        raise LocalProtocolError(reason)
    if disks and disks[0].address != plan.listen:
        where = format_address(disks[0].address)
        reason = f"{state} belongs to the node at {where}: say --listen {where}"
        raise LocalProtocolError(reason)

    async def save(node: NetNode, before: bytes) -> bytes:
        data: bytes = node.protocol.save()
        if data != before:
            disk = SavedState(NAME, node.me.address, data)
            await asyncio.to_thread(write_backup, state, kind, [disk], overwrite=True)
        return data

    async def save_periodically(
        node: NetNode, saved: bytes, ended: asyncio.Event
    ) -> None:
        is_last = False
        while not is_last:
            with suppress(TimeoutError):
                is_last = await asyncio.wait_for(ended.wait(), SAVE_S)
            saved = await save(node, saved)

    @asynccontextmanager
    async def service(node: NetNode) -> AsyncIterator[dict[str, Any]]:
        for disk in disks:
            node.protocol.restore(disk.data)
        saved = await save(node, b"")
        ended = asyncio.Event()
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(
                    save_periodically(node, saved, ended), name="save the state"
                )
                yield {"event": "state", "folder": str(state), "restored": bool(disks)}
                ended.set()
        except ExceptionGroup as errors:
            raise errors.exceptions[0] from None

    return service
