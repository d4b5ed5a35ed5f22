"""Small systems with planted bugs, each of which needs one kind of fault."""

import asyncio
import os
import tempfile
import time
from functools import partial
from zlib import crc32

from p2pkit.aio import AsyncioNode
from p2pkit.core import Event, Message, MsgpackCodec, Operation, Protocol
from p2pkit.harness import DiskNode, Trial


class Beat(Message, frozen=True):
    pass


class Violation(Event, frozen=True):
    pass


def nothing_is_violated(cluster):
    return not cluster.trace.of(Violation)


class Monitor(Protocol):
    """Sends heartbeats, and judges its peers in a periodic tick."""

    codec = MsgpackCodec(Beat)

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self._heard_s, self._began_s = {}, ctx.now()
        ctx.after(0.1, self._tick)

    def ping(self):
        return 1

    def receive(self, sender, message):
        self._heard_s[sender] = self.ctx.now()

    def _silence_s(self, peer):
        return self.ctx.now() - self._heard_s.get(peer, self._began_s)

    def _tick(self):
        self._check()
        for peer in self.contacts:
            self.ctx.send(peer, Beat())
        self.ctx.after(0.1, self._tick)

    def _check(self):
        pass


class GivesUp(Monitor):
    """Does something wrong when a peer has been silent for 5 s."""

    def _check(self):
        if max(map(self._silence_s, self.contacts)) > 5:
            self.ctx.emit(Violation())


class TrustsTheClock(Monitor):
    """Assumes that the clock never goes back."""

    def _check(self):
        if min(map(self._silence_s, self.contacts)) < 0:
            self.ctx.emit(Violation())


class Report(Message, frozen=True):
    silent: list[tuple[str, int]]
    sent_s: float


class TrustsTransitivity(Monitor):
    """Assumes that two peers which it hears are not cut off from each other."""

    codec = MsgpackCodec(Report)

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self._misses, self._ticks = {}, 0

    def receive(self, sender, message):
        super().receive(sender, message)
        self._misses[sender] = message.silent

    def _tick(self):
        silent = [x for x in self.contacts if self._silence_s(x) > 0.25]
        a, b = self.contacts
        reports = self._misses.get(a), self._misses.get(b)
        self._ticks = self._ticks + 1 if self._is_odd(silent, reports, a, b) else 0
        if self._ticks > 2:
            self.ctx.emit(Violation())
        for peer in self.contacts:
            self.ctx.send(peer, Report(silent, self.ctx.now()))
        self.ctx.after(0.1, self._tick)

    def _is_odd(self, silent, reports, a, b):
        return not silent and reports == ([b], [a])


class TrustsSymmetry(TrustsTransitivity):
    """Assumes that two peers which it hears agree on whether their link works."""

    def receive(self, sender, message):
        super().receive(sender, message)
        self._heard_s[sender] = message.sent_s

    def _is_odd(self, silent, reports, a, b):
        # Neither old nor delayed, nor from a clock that is ahead: trusting that clock
        # would be a second bug, which skew finds.
        is_fresh = all(0 <= self._silence_s(peer) < 0.13 for peer in (a, b))
        return is_fresh and reports in (([b], []), ([], [a]))


class TrustsItsTimer(Monitor):
    """Serves reads under a lease of 0.5 s, but leaves it to a timer to end it."""

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self._renewed_s, self._beats = ctx.now(), 0

    def receive(self, sender, message):
        self._beats += 1

    def _check(self):
        self._renewed_s = self.ctx.now()

    def ping(self):
        if self.ctx.now() - self._renewed_s > 0.5:
            self.ctx.after(0.05, partial(self._confirm, self._beats))

    def _confirm(self, beats):
        """A backlog of heartbeats shows that time has passed for the peers too."""
        if self._beats - beats > 6:
            self.ctx.emit(Violation())


class WallClockTimeout(AsyncioNode):
    """Measures a sleep with the wall clock."""

    clock = "time"

    async def start(self, peers):
        self._task = asyncio.create_task(self._measure())

    async def _measure(self):
        read = getattr(time, self.clock)
        while True:
            began_s = read()
            await asyncio.sleep(0.1)
            if not 0.09 < read() - began_s < 50:
                self.ctx.emit(Violation())

    async def ping(self):
        return 1


class MonotonicTimeout(WallClockTimeout):
    clock = "monotonic"


def monitored(protocol, **options):
    options |= {"port": 6881}  # the seeds that show these rare bugs depend on it
    return Trial(protocol, {"ping": None}, [nothing_is_violated], **options)


# Stores: each node keeps the items that were added at it.


def keeps_acknowledged_items(cluster):
    for index, node in enumerate(cluster):
        items = node.items()
        added = [x for x in cluster.history if x.verb == "add" and x.node == index]
        assert {x.args[0] for x in added if x.outcome == "ok"} <= set(items), "lost"
        assert set(items) <= {x.args[0] for x in added}, "invented"


def stored(protocol, nodes=1, **options):
    calls = {"add": lambda rng: rng.randrange(10**5, 10**6)}
    return Trial(protocol, calls, [keeps_acknowledged_items], nodes=nodes, **options)


def record(item):
    return b"%08x %d\n" % (crc32(b"%d" % item), item)


def parse(data, checks=True):
    """Return the items of a log, up to the first torn record."""
    items = []
    for line in data.splitlines(keepends=True):
        item = int(line[9:].strip() or 0)
        if checks and line != record(item):
            break
        items.append(item)
    return items


class Log(DiskNode):
    """A correct write-ahead log."""

    codec, syncs, checks = MsgpackCodec(Beat), True, True

    def receive(self, sender, message):
        pass

    def add(self, item):
        self.disk.append("log", record(item))
        if self.syncs:
            self.disk.sync("log")

    def items(self):
        return parse(self.disk.read("log"), checks=False)

    def recover(self):
        valid = parse(self.disk.read("log"), self.checks)
        if self.checks:
            self.disk.truncate("log", sum(len(record(one)) for one in valid))


class LogWithoutSync(Log):
    syncs = False


class LogWithoutChecksum(Log):
    checks = False


class Snapshot(Log):
    """Replaces its file atomically."""

    def add(self, item):
        self.disk.write("new", self.disk.read("log") + record(item))
        if self.syncs:
            self.disk.sync("new")
        self.disk.rename("new", "log")
        self.disk.sync("log")


class SnapshotWithoutSync(Snapshot):
    syncs = False


class Item(Message, frozen=True):
    item: int
    is_ack: bool = False


class Backup(Log):
    """Has the next node store each item, and waits for its acknowledgment."""

    codec, acks_early = MsgpackCodec(Item), False

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self._waiting = {}

    def add(self, item):
        self._waiting[item] = Operation("add")
        self.ctx.send(self.contacts[0], Item(item))
        return self._waiting[item]

    def receive(self, sender, message):
        if message.is_ack:
            if operation := self._waiting.pop(message.item, None):
                operation.finish(None)
            return
        if self.acks_early:
            self.ctx.send(sender, Item(message.item, is_ack=True))
        super().add(message.item)
        self.ctx.send(sender, Item(message.item, is_ack=True))


class AcksBeforeSync(Backup):
    acks_early = True


def some_node_keeps_each_item(cluster):
    kept = {item for node in cluster for item in node.items()}
    added = [x for x in cluster.history if x.verb == "add" and x.outcome == "ok"]
    assert {x.args[0] for x in added} <= kept, "lost"


def backed_up(protocol, **options):
    calls = stored(protocol).calls
    return Trial(protocol, calls, [some_node_keeps_each_item], **options)


class FileLog(AsyncioNode):
    """A correct write-ahead log in a real file."""

    checks = syncs_folder = True

    async def start(self, peers):
        self._path = self.folder / "log"
        self._file = self._path.open("ab")
        if self.syncs_folder:
            sync_path(self.folder)
        if self.checks:
            valid = parse(self._path.read_bytes())
            self._file.truncate(sum(len(record(one)) for one in valid))
        self._task = asyncio.create_task(self._close_at_exit())

    async def _close_at_exit(self):
        with self._file:
            await asyncio.Event().wait()

    async def add(self, item):
        self._file.write(record(item))
        await self._commit()

    async def _commit(self):
        self._file.flush()
        os.fsync(self._file)

    async def items(self):
        self._file.flush()
        return parse(self._path.read_bytes(), checks=False)


class FileLogInThread(FileLog):
    async def _commit(self):
        self._file.flush()
        async with asyncio.TaskGroup() as group:
            group.create_task(asyncio.to_thread(os.fsync, self._file.fileno()))


class FileLogWithoutSync(FileLog):
    async def _commit(self):
        self._file.flush()


class FileLogFlushedLate(FileLog):
    async def _commit(self):
        os.fsync(self._file)
        self._file.flush()


class FileLogWithoutChecksum(FileLog):
    checks = False


class FileSnapshot(AsyncioNode):
    """A correct write, fsync, rename and fsync of the directory."""

    syncs_file = syncs_folder = True

    async def start(self, peers):
        (self.folder / "data").mkdir(exist_ok=True)
        sync_path(self.folder)
        self._path = self.folder / "data" / "items"

    def _read(self):
        return self._path.read_bytes() if self._path.exists() else b""

    async def add(self, item):
        with tempfile.NamedTemporaryFile(dir=self._path.parent, delete=False) as new:
            os.write(new.fileno(), self._read() + record(item))
            if self.syncs_file:
                os.fsync(new.fileno())
        os.replace(new.name, self._path)
        if self.syncs_folder:
            sync_path(self._path.parent)

    async def items(self):
        return parse(self._read(), checks=False)


def sync_path(path):
    fd = os.open(path, os.O_RDONLY)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)


class FileSnapshotWithoutSync(FileSnapshot):
    syncs_file = False


class FileSnapshotWithoutFolderSync(FileSnapshot):
    syncs_folder = False


class FileOverwrittenInPlace(FileSnapshot):
    async def add(self, item):
        self._path.write_bytes(self._read() + record(item))
        sync_path(self._path)
        sync_path(self._path.parent)
