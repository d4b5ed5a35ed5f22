"""The converged start: each bucket gets k random nodes of its range."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from p2pkit.core import Contact
from p2pkit.protocols.kademlia.bucket import Entry, KBucket
from p2pkit.protocols.kademlia.distance import ID_BITS
from p2pkit.protocols.kademlia.table import RoutingTable
from p2pkit.protocols.sorted_ids import bucket_samples

if TYPE_CHECKING:
    from p2pkit.protocols.kademlia.node import Kademlia


def start_converged(nodes: "Sequence[Kademlia]") -> None:
    """Fill the routing tables of nodes that are sorted by id, and start maintenance."""
    contacts = [node.ctx.me for node in nodes]
    ids = [contact.id for contact in contacts]
    for node in nodes:
        ctx = node.ctx
        table = node.peers.table
        samples = bucket_samples(ids, contacts, ctx.me.id, table.k, ctx.rng)
        by_prefix = {ID_BITS - bits: some for bits, some in samples}
        if node.config.max_per_net:  # such a table refuses some
            for some in by_prefix.values():
                for contact in some:
                    table.on_response(contact, ctx.now())
        else:
            _set_buckets(table, by_prefix, ctx.now())
        node.peers.is_alone = len(nodes) == 1
        node.maintenance.start_settled()


def _set_buckets(
    table: RoutingTable, by_prefix: dict[int, Sequence[Contact]], now: float
) -> None:
    """Give each prefix length a bucket, until the remaining contacts fit in one."""
    left = sum(map(len, by_prefix.values()))
    groups: list[Sequence[Contact]] = []
    while left > table.k:
        groups.append(by_prefix.pop(len(groups), ()))
        left -= len(groups[-1])
    groups.append([contact for some in by_prefix.values() for contact in some])
    table.buckets = [KBucket(table.k, now) for _ in groups]
    for bucket, group in zip(table.buckets, groups, strict=True):
        bucket.entries = {contact.id: Entry(contact, now) for contact in group}
