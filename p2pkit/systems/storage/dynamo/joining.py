"""Joining: a new replica fetches its keys before it counts toward a read quorum.

What it shows: R + W > N makes reads overlap writes only while the replicas stay the
same. A new node takes a place in the quorums at once, but has none of the earlier
writes, so its "no value" means nothing until the other members have passed them on.

Source: G. DeCandia et al., "Dynamo", SOSP 2007, section 4.9.
Simplified: a member that has lost its disk is not new, and counts at once.
Read next: ``crdt/types.py``, where values merge without a client's help.
"""

from functools import partial

from p2pkit.core import Address
from p2pkit.systems.storage.dynamo import messages as m
from p2pkit.systems.storage.dynamo.merkle import pull
from p2pkit.systems.storage.dynamo.replica import Replica
from p2pkit.systems.storage.protocol.tasks import gather


class Joining:
    """The transfer of keys to a new replica."""

    def __init__(self, replica: Replica) -> None:
        self.replica = replica
        self.members = replica.members
        self.is_done = replica.config.read_only  # a guest stores nothing
        self.is_resumed = False  # whether a crash interrupted an earlier transfer
        self._fetched = {self.members.me}  # members that have no more keys for us

    async def fetch_keys(self) -> None:
        """Ask each live member for its keys; call this again until `is_done`."""
        members = self.members
        # Only an earlier incarnation's heartbeat can be ahead of this one's rounds.
        if members.heartbeats[members.me] > members.round and not self.is_resumed:
            self.is_done = True
            return
        peers = [peer for peer in members.up if peer not in self._fetched]
        await gather(members.tasks, map(self._fetch_from, peers))
        missing = members.ring - self._fetched
        # Fewer than W members that are down cannot have all copies of a write.
        if missing.isdisjoint(members.up) and len(missing) < self.replica.config.w:
            self.is_done = True

    async def _fetch_from(self, peer: Address) -> None:
        """Pull the keys that we share with a peer; it hands off the others itself."""
        members = self.members
        replica = self.replica
        if not await pull(members, peer, replica.trees[peer], replica.accept):
            return
        request = partial(m.CountHints, asker=members.me)
        reply = await members.ask(peer, request, m.HintCount)
        if reply and reply.keys == 0:
            self._fetched.add(peer)
