"""Direct sending: the publisher sends to every subscriber itself.

What it shows: this takes the fewest messages and the least time, but loads the sender
most, and needs a link to every subscriber. The other routers exist to avoid that.
Read next: ``floodsub.py``.
"""

from p2pkit.core import Address
from p2pkit.protocols.pubsub.messages import Publish
from p2pkit.protocols.pubsub.node import PubSub


class Direct(PubSub):
    """A pub/sub node that sends directly to each subscriber; needs a complete graph."""

    topology = "complete"

    def spread(self, number: bytes, message: Publish, sender: Address | None) -> None:
        """Send our own messages to every subscriber; never forward those of others."""
        if sender is None:
            for peer in self.topics.peers(message.topic):
                self.links.send(peer, message)
