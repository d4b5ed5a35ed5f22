"""``p2pkit node storage|dynamo|crdt --state FOLDER``: data that outlives the process.

The folder is a backup of one node, so `Cluster.restore` reads it too.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, nullcontext, suppress
from pathlib import Path
from typing import Any

from msgspec import msgpack

from p2pkit.cli.node import NAME, NodePlan, Service
from p2pkit.cluster.backup import NodeFolder, read_state_folder
from p2pkit.cluster.node_database import OUTLINE, RowName
from p2pkit.core import Address, LocalProtocolError, format_address
from p2pkit.net import NetNode
from p2pkit.systems.storage.protocol.changes import Outline

SAVE_S = 2.0
"""Seconds between saves of what no reply waits for, such as the membership table."""

MAX_HELD = 10_000
"""Maximum datagrams that wait for a save; further ones are dropped."""


def _outline_of(protocol: Any) -> Outline:
    """Return a node's outline; without one that fits its `save`, its whole state."""
    owner = next(base for base in type(protocol).__mro__ if "save" in vars(base))
    if "_outline" not in vars(owner):  # such as a subclass that saves more
        return Outline(protocol.save(), {})
    outline: Outline = protocol._outline()
    return outline


class _Saver:
    """Saves a node's data, and holds back its datagrams while a change is not saved.

    So no peer learns of a write that a crash could undo. Writes that arrive during one
    save share the next. A protocol counts its changes in ``_revision``.
    """

    def __init__(self, node: Any, folder: Path, kind: type) -> None:
        self._node = node
        self._folder = NodeFolder(folder, kind, NAME, node.me.address)
        self._saved_outline = b""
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

    def _take_rows(self, is_whole: bool) -> dict[RowName, bytes | None]:
        outline = _outline_of(self._node.protocol)
        rows: dict[RowName, bytes | None] = {}
        if is_whole or outline.saved != self._saved_outline:
            rows[OUTLINE] = self._saved_outline = outline.saved
        for part, (entries, log) in outline.collections.items():
            changed = log.take()
            for key in entries if is_whole else changed:
                value = msgpack.encode(entries[key]) if key in entries else None
                rows[part, msgpack.encode(key)] = value
        return rows

    async def save(self) -> None:
        """Write what has changed, and send what has waited for that."""
        node = self._node
        held, self._held = self._held, []
        revision = node.protocol._revision
        is_whole = not self._folder.takes_changes
        if rows := self._take_rows(is_whole):
            await asyncio.to_thread(self._folder.write, rows, is_whole=is_whole)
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
    disks = read_state_folder(state, kind)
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
