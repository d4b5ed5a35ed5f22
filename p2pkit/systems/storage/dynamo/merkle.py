"""Anti-entropy with Merkle trees: find the few keys that differ among very many.

What it shows: each branch holds a hash of its subtree. Two equal replicas detect that
from the root alone; otherwise they descend only where hashes differ. It is the idea of
``anti_entropy/store.py`` with three levels of buckets instead of one.
Source: R. Merkle, "A Digital Signature Based on a Conventional Encryption Function",
CRYPTO 1987; G. DeCandia et al., "Dynamo", SOSP 2007, section 4.7.
Read next: ``joining.py``.
"""

from collections.abc import Callable
from functools import partial
from hashlib import blake2b

from msgspec import msgpack

from p2pkit.core import Address
from p2pkit.systems.storage.dynamo.messages import Branches, Compare, Read, State
from p2pkit.systems.storage.dynamo.versions import Siblings
from p2pkit.systems.storage.protocol.members import Members
from p2pkit.systems.storage.protocol.tasks import run_pooled

DEPTH = 3
"""Levels of 16 branches each: 4,096 buckets."""

MAX_BRANCHES = 200
"""Maximum branches per reply: twice the average bucket size of a full node."""


def digest(data: bytes) -> bytes:
    return blake2b(data, digest_size=16).digest()


class MerkleTree:
    """A hash tree; a path is up to three hex digits of a key's hash, then the key."""

    def __init__(self) -> None:
        self.children: dict[bytes, set[bytes]] = {}
        self.hashes: dict[bytes, bytes] = {}

    def set_leaf(self, key: bytes, hashed: bytes) -> None:
        """Set a key's leaf hash; its ancestors are recomputed lazily."""
        path = digest(key).hex()[:DEPTH].encode() + b"/" + key
        self.hashes[path] = hashed
        for depth in range(DEPTH, -1, -1):
            child = path
            path = path[:depth]
            self.children.setdefault(path, set()).add(child)
            self.hashes.pop(path, None)

    def hash(self, path: bytes) -> bytes:
        if path in self.children and path not in self.hashes:
            self.hashes[path] = digest(msgpack.encode(self.branches(path)))
        return self.hashes.get(path, b"")

    def branches(self, path: bytes) -> dict[bytes, bytes]:
        below = sorted(self.children.get(path, ()))[:MAX_BRANCHES]
        return {child: self.hash(child) for child in below}


async def pull(
    members: Members,
    peer: Address,
    tree: MerkleTree,
    take: Callable[[bytes, Siblings], object],
) -> bool:
    """Fetch the keys whose Merkle hashes differ at a peer; pass each to `take`.

    Returns whether the peer answered every request.
    """
    unanswered: list[bytes] = []

    async def descend(path: bytes, depth: int) -> None:
        if peer not in members.up:
            unanswered.append(path)
            return
        if depth > DEPTH:
            key = path[DEPTH + 1 :]
            if state := await members.ask(peer, partial(Read, key=key), State):
                take(key, state.siblings)
            else:
                unanswered.append(path)
            return
        compare = partial(Compare, asker=members.me, path=path, hash=tree.hash(path))
        if reply := await members.ask(peer, compare, Branches):
            differing = [
                branch
                for branch, digest in reply.hashes.items()
                if digest != tree.hash(branch)
            ]
            at_once = 1 if depth else len(differing)  # the 16 subtrees in parallel
            below = partial(descend, depth=depth + 1)
            await run_pooled(members.tasks, below, differing, at_once)
        else:
            unanswered.append(path)

    await descend(b"", 0)
    return not unanswered
