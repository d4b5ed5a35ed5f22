"""CRDTs: counters, sets and registers that nodes update without coordination.

``types`` has the three data types, ``node`` spreads updates by anti-entropy, and
``sync`` waits until a replica equals a peer.
"""

from p2pkit.systems.storage.crdt.node import Crdt
from p2pkit.systems.storage.crdt.types import LWWRegister, ORSet, PNCounter

__all__ = ["Crdt", "LWWRegister", "ORSet", "PNCounter"]
