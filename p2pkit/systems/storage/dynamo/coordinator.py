"""The coordinator: the node that receives a client's get or put executes it.

What it shows: a get merges the versions of R replicas and repairs stale ones (read
repair). A write in progress may be seen by one get and missed by the next. If a get
waits for its repair, that cannot happen, and the key is a linearizable register.

Source: G. DeCandia et al., "Dynamo", SOSP 2007, sections 4.5 and 5; H. Attiya, A.
Bar-Noy, D. Dolev, "Sharing Memory Robustly in Message-Passing Systems", JACM 1995.
Read next: ``replica.py``.
"""

from collections.abc import Callable
from functools import partial, reduce

from p2pkit.core import Address, LocalProtocolError, RequestTimeout, brief
from p2pkit.systems.storage.dynamo import messages as m
from p2pkit.systems.storage.dynamo.quorum import Quorum
from p2pkit.systems.storage.dynamo.replica import new_writer_name
from p2pkit.systems.storage.dynamo.versions import MERGE_POLICIES, Clock, Siblings
from p2pkit.systems.storage.protocol.members import Members, Reply, Request


class Coordinator:
    """Executes gets and puts; it keeps no state between them."""

    def __init__(self, members: Members, config: m.DynamoConfig) -> None:
        self.members = members
        self.config = config

    async def get(self, key: bytes) -> Siblings:
        """Read from R replicas and return their merged versions."""
        read = await self.read(key, self.config.r)
        siblings = self.merged(read)
        if self.config.read_repair == "background":
            read.ended.then(lambda _: self.repair(read))
        elif (
            self.config.read_repair == "blocking"
            and siblings.versions
            and m.fits_limit(siblings)
        ):
            current = sum(reply.siblings == siblings for reply in read.replies.values())
            if current < self.config.w:
                await self.write(key, siblings)
        return siblings

    async def put(self, key: bytes, value: bytes | None, context: Clock | None) -> None:
        """Write a version that supersedes those in `context` to W replicas."""
        config = self.config
        time_us = max(0, round(self.members.ctx.now() * 1e6))
        has_clocks = config.merge == "siblings"
        read = None
        if config.read_first and (context is None or not has_clocks):
            read = await self.read(key, config.r)
            siblings = self.merged(read)
            context = siblings.clock
            time_us = max(
                [time_us, *(version.time_us + 1 for version in siblings.versions)]
            )
        if has_clocks:
            read = read or await self.read(key, 1)
            state = await self.stamp(read, value, context or (), time_us)
        else:
            writer = new_writer_name(self.members.ctx)
            state = Siblings().write(writer, value, (), time_us)
        await self.write(key, state)

    async def stamp(
        self, read: Quorum, value: bytes | None, context: Clock, time_us: int
    ) -> Siblings:
        """Ask one replica to assign the version id (dot), so that clocks stay short."""
        if not m.fits_limit((value, context)):
            reason = (
                f"the clock of {brief(read.key)} has too many writers: use a new key"
            )
            raise LocalProtocolError(reason)
        replica = min(read.replies, key=lambda peer: peer not in read.homes)
        fields = read.key, value, context, time_us, new_writer_name(self.members.ctx)
        reply = await self.members.ask(replica, lambda t: m.Stamp(t, *fields), m.State)
        if not reply:
            reason = (
                f"the replica for {brief(read.key)} fell silent or is full: try again, "
                "replace the key's siblings, or raise max_keys"
            )
            raise RequestTimeout(reason)
        state: Siblings = reply.siblings
        return state

    async def read(self, key: bytes, needed: int) -> Quorum:
        return await self._reach(key, lambda _, tid: m.Read(tid, key), m.State, needed)

    async def write(self, key: bytes, state: Siblings) -> None:
        def request(home: Address, tid: bytes) -> m.Write:
            return m.Write(tid, key, state, home)

        await self._reach(key, request, m.Written, self.config.w)

    async def _reach(
        self,
        key: bytes,
        request: Callable[[Address, bytes], Request],
        expected: type[Reply],
        needed: int,
    ) -> Quorum:
        """Wait for a quorum, and for another if the key has moved in the meantime."""
        while True:
            quorum = Quorum(self.members, self.config, key, request, expected, needed)
            await quorum.reached
            if quorum.homes == self.members.owners(key, self.config.n):
                return quorum

    def merged(self, read: Quorum) -> Siblings:
        states = (reply.siblings for reply in read.replies.values())
        return reduce(MERGE_POLICIES[self.config.merge], states, Siblings())

    def repair(self, read: Quorum) -> None:
        """Send the merge of all replies, even late ones, to stale home replicas."""
        siblings = self.merged(read)
        for peer, reply in read.replies.items():
            if (
                peer in read.homes
                and reply.siblings != siblings
                and m.fits_limit(siblings)
            ):
                write = partial(m.Write, key=read.key, siblings=siblings, home=peer)
                self.members.ask(peer, write, m.Written)
