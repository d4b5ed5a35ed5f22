"""Publish/subscribe: three routers that differ in where they forward a message.

``node`` is their common base. ``direct``, ``floodsub`` and ``gossipsub`` are the
routers, and ``score`` is Gossipsub's peer scoring. ``messages`` has the messages and
settings.
"""

from p2pkit.protocols.pubsub.direct import Direct
from p2pkit.protocols.pubsub.floodsub import Floodsub
from p2pkit.protocols.pubsub.gossipsub import Gossipsub
from p2pkit.protocols.pubsub.messages import GossipsubConfig, PubSubConfig

__all__ = ["Direct", "Floodsub", "Gossipsub", "GossipsubConfig", "PubSubConfig"]
