"""NAT traversal: how two nodes meet that both cannot be called.

Read in this order:

- ``stun.py``: the wire of STUN and TURN.
- ``discovery.py``, ``stun_server.py``: who am I from outside, behind which router?
- ``rendezvous.py``: a public node introduces two others; keep-alives.
- ``punching.py``: both send at once, and each opens its own router.
- ``paths.py``: a handshake proves a route; a direct one replaces a relayed one.
- ``turn.py``, ``allocation.py``: a relay, the last resort; ``relayed.py``: its client.
- ``streams.py``: streams over the holes, which only datagrams pass.
- ``layer.py``: all of it below any protocol of the kit.

``node.py`` is the server alone, ``messages.py`` has the rest of the wire and settings.
"""

from p2pkit.protocols.traversal.discovery import Discovered
from p2pkit.protocols.traversal.layer import traversing
from p2pkit.protocols.traversal.messages import PathFound, TraversalConfig, TurnConfig
from p2pkit.protocols.traversal.node import Turn

__all__ = [
    "Discovered",
    "PathFound",
    "TraversalConfig",
    "Turn",
    "TurnConfig",
    "traversing",
]
