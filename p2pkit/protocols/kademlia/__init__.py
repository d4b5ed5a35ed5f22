"""Kademlia: the distributed hash table of BitTorrent's Mainline DHT.

The core is four modules: ``distance`` (the XOR metric), ``bucket`` (k-buckets),
``table`` (the routing table) and ``lookup`` (the iterative lookup). Then:

- ``node``: the public methods. ``peers``: sending requests and tracking responses.
- ``walk``: running a lookup. ``maintenance``: joining and refreshing buckets.
- ``values``: storing and retrieving. ``responder``: answering queries.
- ``messages``, ``krpc``: the wire format.
- ``hardened``, ``amplification``: defenses against eclipse and amplification attacks.
- ``converged``: computing the tables of a simulated network.
"""

from p2pkit.protocols.kademlia.messages import KademliaConfig
from p2pkit.protocols.kademlia.node import Kademlia

__all__ = ["Kademlia", "KademliaConfig"]
