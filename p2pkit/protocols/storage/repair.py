"""Repair: when holders die, make their fragments again before too few are left.

What it shows: a code saves space and pays in bandwidth. To make even one fragment a
node needs k, so replacing m of them moves k - 1 + m. Eager repair pays the k - 1 for
every loss; lazy repair waits, pays once for several, and lives closer to the edge.
Source: R. Bhagwan et al., "Total Recall", NSDI 2004, for lazy repair; B. Chun et al.,
"Efficient Replica Maintenance", NSDI 2006, for counting again what comes back.
Read next: ``dynamo/node.py``, for values that change.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import takewhile

from p2pkit.core import Address
from p2pkit.core.context import done
from p2pkit.protocols.storage.disk import Disk
from p2pkit.protocols.storage.holders import Holders
from p2pkit.protocols.storage.members import Members
from p2pkit.protocols.storage.messages import Repaired, StorageConfig
from p2pkit.protocols.storage.tasks import Task, pooled

AT_ONCE = 4
"""Values that a node looks after at a time: their slices fit its receive buffer."""


class Repair:
    """Looks after the values of which one node holds a fragment."""

    def __init__(self, members: Members, disk: Disk, config: StorageConfig) -> None:
        self.members, self.disk, self.config = members, disk, config
        self.ctx = members.ctx
        self.threshold = config.n - 1 if config.repair_at is None else config.repair_at
        self.due: dict[bytes, float] = {}  # when to check a value, earliest first
        self.stuck: dict[bytes, None] = {}  # values that lack fragments or free nodes
        self.lost, self.up = set[Address](), set[Address]()
        self.audit_s = self.ctx.now() + config.audit_s
        self.running = done("repair")
        members.on_lost = self.lost.add

    def check(self, key: bytes) -> Task[None]:
        """Count the fragments of a value, and replace the missing if it is time."""
        self.disk.scrub(key)
        holders = Holders(self.members, self.config, key)
        for peer in self.members.walk(key):
            if peer == self.members.me:
                break
            if (yield from holders.probe(peer)):
                return  # the first holder on the ring repairs, or all would pay for it
        yield from holders.find(wanted=self.threshold + 1, needed=self.config.k)
        left = holders.count()
        if left > self.threshold:
            return
        value = yield from holders.fetch()
        if value is not None:
            yield from holders.fill(value)
        if made := holders.count() - left:
            self.ctx.emit(Repaired(int.from_bytes(key), left, made))
        if holders.count() <= self.threshold:
            self.stuck[key] = None

    def hand_off(self, key: bytes) -> Task[None]:
        """Hand our fragment to a member: a retired node gets no more requests."""
        holders = Holders(self.members, self.config, key)
        yield from holders.find(wanted=self.config.n, needed=0)
        ours, placed = self.disk.fragments.get(key), holders.answers.values()
        if ours and ours.index not in placed and holders.count() < self.config.n:
            yield from holders.place([ours])
            if ours.index not in placed:
                self.stuck[key] = None

    def schedule(self, keys: Iterable[bytes]) -> None:
        """Check these values after a while, in which their holders may come back."""
        for key in keys:
            self.due.setdefault(key, self.ctx.now() + self.config.grace_s)

    def on_round(self) -> None:
        """Note which values are in doubt, and check those whose time has come."""
        now_s = self.ctx.now()
        if now_s >= self.audit_s:
            self.audit_s = now_s + self.config.audit_s
            self.schedule(self.disk.fragments)
        if self.lost:
            self.schedule(filter(self._is_hit, self.disk.fragments))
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
            self.running = pooled(map(task, keys), AT_ONCE)

    def _is_hit(self, key: bytes) -> bool:
        """Whether a lost member was near a key; the audit finds holders further off."""
        members = self.members
        near = 2 * self.config.n + len(members.ring) - len(members.up)
        is_retired = not self.lost <= members.ring  # its place is no longer known
        return is_retired or not self.lost.isdisjoint(members.owners(key, near))
