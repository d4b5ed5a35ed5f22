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
from p2pkit.core import Address, LocalProtocolError, format_address
from p2pkit.net import NetNode

SAVE_S = 2.0
"""Seconds between saves of what no reply waits for, such as the membership table."""

MAX_HELD = 10_000
"""Maximum datagrams that wait for a save; further ones are dropped."""


class _Saver:
    """Saves a node's data, and holds back its datagrams while a change is not saved.

    So no peer learns of a write that a crash could undo. Writes that arrive during one
    save share the next. A protocol counts its changes in ``_revision``.
    """

    def __init__(self, node: Any, folder: Path, kind: type) -> None:
        self._node = node
        self._folder = folder
        self._kind = kind
        self._saved = b""
        self._saved_revision = -1
        self._held: list[tuple[bytes, Address]] = []
        self._is_due = asyncio.Event()
        self._is_ending = False
        self._sendto = node.sendto
        node.sendto = self._send_when_saved

    def _send_when_saved(self, data: bytes, to: Address) -> None:
        if self._node.protocol._revision == self._saved_revision:
            self._sendto(data, to)
        elif len(self._held) < MAX_HELD:
            self._held.append((data, to))
            self._is_due.set()
        else:
            self._node.lose(to, data, "too many delayed")

    async def save(self) -> None:
        """Write the data if it has changed, and send what has waited for that."""
        node = self._node
        held, self._held = self._held, []
        revision = node.protocol._revision
        if (saved := node.protocol.save()) != self._saved:
            disks = [SavedState(NAME, node.me.address, saved)]
            await asyncio.to_thread(
                write_backup, self._folder, self._kind, disks, overwrite=True
            )
        self._saved = saved
        self._saved_revision = revision
        for data, to in held:
            try:
                self._sendto(data, to)
            except (OSError, OverflowError) as error:
                node.on_send_error(to, data, error)

    async def run(self) -> None:
        """Save whenever it is due, and for the last time after `end`."""
        is_last = False
        while not is_last:
            with suppress(TimeoutError):
                await asyncio.wait_for(self._is_due.wait(), SAVE_S)
            self._is_due.clear()
            is_last = self._is_ending
            await self.save()

    def end(self) -> None:
        self._is_ending = True
        self._is_due.set()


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

    @asynccontextmanager
    async def service(node: NetNode) -> AsyncIterator[dict[str, Any]]:
        for disk in disks:
            node.protocol.restore(disk.data)
        saver = _Saver(node, state, kind)
        await saver.save()
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(saver.run(), name="save the state")
                yield {"event": "state", "folder": str(state), "restored": bool(disks)}
                saver.end()
        except ExceptionGroup as errors:
            raise errors.exceptions[0] from None

    return service
