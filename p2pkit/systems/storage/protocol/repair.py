"""Repair: regenerate the fragments of failed nodes before too few are left.

What it shows: erasure coding saves space but costs bandwidth. To regenerate even one
fragment a node needs k, so replacing m of them moves k - 1 + m. Eager repair pays the k
- 1 for every loss; lazy repair pays once for several, at a higher risk of data loss.
Probes and headers add about 450 bytes times n to a repair, which dominates for small
values. If joins have moved a holder far from its key, only an audit notices its loss.
Source: R. Bhagwan et al., "Total Recall", NSDI 2004, for lazy repair; B. Chun et al.,
"Efficient Replica Maintenance", NSDI 2006, for reintegrating nodes that return.
Read next: ``dynamo/node.py``, for mutable values.
"""

from collections.abc import Iterable
from functools import partial
from itertools import takewhile

from p2pkit.core import Address
from p2pkit.core.context import done
from p2pkit.systems.storage.protocol.disk import Disk
from p2pkit.systems.storage.protocol.holders import Holders
from p2pkit.systems.storage.protocol.members import Members
from p2pkit.systems.storage.protocol.messages import Repaired, StorageConfig
from p2pkit.systems.storage.protocol.tasks import run_pooled, start

MAX_CONCURRENT = 4
"""Maximum values repaired concurrently, so their slices fit the receive buffer."""


class Repair:
    """The repair process for the values of which one node holds a fragment."""

    def __init__(self, members: Members, disk: Disk, config: StorageConfig) -> None:
        self.members = members
        self.disk = disk
        self.config = config
        self.ctx = members.ctx
        self.threshold = config.n - 1 if config.repair_at is None else config.repair_at
        self.due: dict[bytes, float] = {}  # when to check a value, earliest first
        self.stuck: dict[bytes, None] = {}  # values that lack fragments or free nodes
        self.lost = set[Address]()
        self.up = set[Address]()
        self.audit_s = self.ctx.now() + config.audit_s
        self.running = done("repair")
        members.on_lost = self.lost.add

    async def check(self, key: bytes) -> None:
        """Count a value's fragments, and repair it if at or below the threshold."""
        self.disk.scrub(key)
        holders = Holders(self.members, self.config, key)
        for peer in self.members.walk(key):
            if peer == self.members.me:
                break
            if await holders.probe(peer):
                return  # only the first holder repairs, to avoid duplicate work
        await holders.find(wanted=self.threshold + 1, needed=self.config.k)
        left = holders.count()
        if left > self.threshold:
            return
        value = await holders.fetch()
        if value is not None:
            await holders.store_missing(value)
        if restored := holders.count() - left:
            self.ctx.emit(Repaired(int.from_bytes(key), left, restored))
        if holders.count() <= self.threshold:
            self.stuck[key] = None

    async def hand_off(self, key: bytes) -> None:
        """Move this retired node's fragment of a value to an active member."""
        holders = Holders(self.members, self.config, key)
        await holders.find(wanted=self.config.n, needed=0)
        own = self.disk.fragments.get(key)
        placed = holders.answers.values()
        if own and own.index not in placed and holders.count() < self.config.n:
            await holders.place([own])
            if own.index not in placed:
                self.stuck[key] = None

    def schedule(self, keys: Iterable[bytes]) -> None:
        """Check these values after `grace_s`, in which their holders may return."""
        for key in keys:
            self.due.setdefault(key, self.ctx.now() + self.config.grace_s)

    def on_round(self) -> None:
        """Schedule the values at risk, and run the checks that are due."""
        now_s = self.ctx.now()
        if now_s >= self.audit_s:
            self.audit_s = now_s + self.config.audit_s
            self.schedule(self.disk.fragments)
        if self.lost:
            self.schedule(filter(self._is_affected, self.disk.fragments))
            self.lost.clear()
        if self.members.up.keys() - self.up:
            self.schedule(self.stuck)
            self.stuck.clear()
        self.up = set(self.members.up)
        if self.due and self.running.done:
            keys = list(takewhile(lambda key: self.due[key] <= now_s, self.due))
            for key in keys:
                del self.due[key]
            task = self.check if self.members.me in self.members.ring else self.hand_off
            tasks = self.members.tasks
            work = partial(run_pooled, tasks, task, keys, MAX_CONCURRENT)
            self.running = start(tasks, work, "repair")

    def _is_affected(self, key: bytes) -> bool:
        """Return whether a lost member is among a key's first ring successors."""
        members = self.members
        near = 2 * self.config.n + len(members.ring) - len(members.up)
        is_retired = not self.lost <= members.ring  # its position is no longer known
        return is_retired or not self.lost.isdisjoint(members.owners(key, near))
