"""The converged start of the two DHTs, which also serves their pasted copies."""

from collections.abc import Sequence

from p2pkit.core import Contact, Id, Protocol
from p2pkit.protocols.sorted_ids import bucket_samples, finger_table
from p2pkit.textbook.chord import Chord
from p2pkit.textbook.kademlia import Kademlia


def _contacts(nodes: Sequence[Protocol]) -> list[Contact]:
    return [Contact(Id(node.ctx.me.id), node.ctx.me.address) for node in nodes]


def fill_buckets(nodes: Sequence[Kademlia]) -> None:
    """Give each bucket k random nodes of its range; `nodes` are sorted by id."""
    contacts = _contacts(nodes)
    ids = [node.ctx.me.id for node in nodes]
    for own, node in zip(ids, nodes, strict=True):
        samples = bucket_samples(ids, contacts, own, node.config.k, node.ctx.rng)
        for bits, some in samples:
            node.buckets[bits - 1].extend(some)


def fill_ring(nodes: Sequence[Chord]) -> None:
    """Give each node its true neighbors and fingers; `nodes` are sorted by id."""
    contacts = _contacts(nodes)
    ids = [node.ctx.me.id for node in nodes]
    for index, node in enumerate(nodes):
        following = range(index + 1, index + 1 + node.config.successors)
        node.successors[:] = [contacts[rank % len(nodes)] for rank in following]
        node.predecessor = contacts[index - 1]
        node.fingers[:] = finger_table(ids, contacts, ids[index], len(node.fingers))
