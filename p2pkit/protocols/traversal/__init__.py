"""NAT traversal: connecting two nodes that both reject incoming traffic.

Read in this order:

- ``stun``: the wire format of STUN and TURN.
- ``discovery``, ``stun_server``: finding a node's public address and NAT type.
- ``rendezvous``: a public node introduces two others; keep-alives.
- ``punching``: UDP hole punching.
- ``paths``: a handshake validates a path; a direct path replaces a relayed one.
- ``turn``, ``allocation``: the relay of last resort. ``relayed``: its client.
- ``streams``: reliable streams over the punched UDP paths.
- ``layer``: all of this beneath any other protocol.

``node`` is the standalone server; ``messages`` has the other messages and the settings.
"""

from p2pkit.protocols.traversal.discovery import Discovered
from p2pkit.protocols.traversal.layer import traversing
from p2pkit.protocols.traversal.messages import PathFound, TraversalConfig, TurnConfig
from p2pkit.protocols.traversal.node import Turn

__all__ = [
    "Discovered", "PathFound", "TraversalConfig", "Turn", "TurnConfig", "traversing",
]  # fmt: skip
