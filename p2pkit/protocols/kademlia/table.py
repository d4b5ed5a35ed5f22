"""Routing table: the k-buckets of one node, fine near its own id and coarse far away.

What it shows: one bucket covers the id space at first; a full bucket splits if our own
id lies in its range, and only then. So bucket i ends up with the peers that share
exactly i leading bits with us, the last bucket with all that share more, and a table
for n nodes holds about k * log2(n / k) contacts.
Source: "Kademlia", IPTPS 2002, section 2.4; table size: re-run, see the oracle.
Read next: ``lookup.py``.
"""

from collections.abc import Iterator
from typing import Any

from p2pkit.core import Contact
from p2pkit.protocols.kademlia.bucket import Entry, InsertResult, KBucket
from p2pkit.protocols.kademlia.distance import (
    ID_BITS,
    branch_range,
    neighborhood,
    prefix_length,
)


class RoutingTable:
    """The k-buckets of the node `own`; only peers that have responded are added.

    `k` is the bucket size; `max_misses` failed requests always evict a contact.
    """

    def __init__(self, own: int, k: int, max_misses: int) -> None:
        self.own = own
        self.k = k
        self.max_misses = max_misses
        self.buckets = [KBucket(k, 0.0)]

    def __len__(self) -> int:
        return sum(len(bucket.entries) for bucket in self.buckets)

    def __iter__(self) -> Iterator[Entry]:
        for bucket in self.buckets:
            yield from bucket.entries.values()

    def index(self, node_id: int) -> int:
        """Return an id's bucket index: the prefix length shared with ours, capped."""
        return min(prefix_length(self.own, node_id), len(self.buckets) - 1)

    def bucket(self, node_id: int) -> KBucket:
        """Return the bucket that covers an id."""
        buckets = self.buckets
        shared = ID_BITS - (self.own ^ node_id).bit_length()
        return buckets[shared] if shared < len(buckets) else buckets[-1]

    def range(self, index: int) -> range:
        """Return the ids that bucket `index` covers."""
        last = index == len(self.buckets) - 1
        return neighborhood(self.own, index) if last else branch_range(self.own, index)

    def has_capacity(self, bucket: KBucket) -> bool:
        """Return whether a bucket can take a new contact: it is not full, or splits."""
        return len(bucket.entries) < self.k or bucket is self.buckets[-1]

    def would_accept(self, contact: Contact) -> bool:
        """Return whether an unknown peer would be added if it responded."""
        return self.has_capacity(self.bucket(contact.id))

    def on_response(self, contact: Contact, now: float) -> InsertResult:
        """Record a response from a peer, splitting the last bucket if needed."""
        bucket = self.bucket(contact.id)
        while bucket is self.buckets[-1] and self._should_split(contact):
            self._split(now)
            bucket = self.bucket(contact.id)
        return bucket.heard(contact, now)

    def on_timeout(self, node_id: int) -> bool:
        """Count a contact's failed request; return whether the contact was evicted."""
        return self.bucket(node_id).on_timeout(node_id, self.max_misses)

    def closest(self, target: int, count: int, but: int = -1) -> list[Contact]:
        """Return up to `count` good contacts closest to `target`, closest first.

        The id `but` is excluded. Usually the bucket that covers the target suffices.
        """
        contacts = self.bucket(target).good(but)
        if len(contacts) < count:
            for bucket in self._other_buckets(target):
                contacts += bucket.good(but)
                if len(contacts) >= count:
                    break
        by_distance = {contact.id ^ target: contact for contact in contacts}
        return [by_distance[gap] for gap in sorted(by_distance)[:count]]

    def _other_buckets(self, target: int) -> Iterator[KBucket]:
        """Yield the buckets that do not cover `target`, the nearest to it first.

        If bit i of the target differs from ours, bucket i is nearer to it than all
        that follow; if not, it is farther than all of them.
        """
        buckets = self.buckets
        covering = self.index(target)
        farther = buckets[:covering]
        for index in range(covering + 1, len(buckets)):
            if (self.own ^ target) >> (ID_BITS - 1 - index) & 1:
                yield buckets[index]
            else:
                farther.append(buckets[index])
        yield from reversed(farther)

    def inspect(self) -> list[dict[str, Any]]:
        """Return the buckets from far to near as plain data, ids in bucket order."""
        return [
            {
                "low": self.range(index).start,
                "high": self.range(index).stop,
                "contacts": list(bucket.entries),
                "replacements": list(bucket.replacements),
            }
            for index, bucket in enumerate(self.buckets)
        ]

    def _should_split(self, contact: Contact) -> bool:
        last = self.buckets[-1]
        is_new = contact.id not in last.entries
        return is_new and last.full and len(self.buckets) < ID_BITS

    def _split(self, now: float) -> None:
        """Split the last bucket; contacts that share one more bit move to a new one."""
        depth = len(self.buckets) - 1
        far = self.buckets[-1]
        near = KBucket(self.k, now)
        moves = (far.entries, near.entries), (far.replacements, near.replacements)
        for entries, new in moves:
            for node_id in [i for i in entries if prefix_length(self.own, i) > depth]:
                new[node_id] = entries.pop(node_id)
        self.buckets.append(near)
        far.fill()
        near.fill()
