"""One gossip node, with the test as all its peers; messages go through the codec."""

import pytest

from p2pkit.core import RemoteProtocolError

PEERS = [(f"127.9.0.{i}", 7000) for i in range(1, 9)]


class OneSite:
    """A node under test and its recorder, with one-second rounds."""

    def __init__(self, recorders, protocol, view=PEERS, **settings):
        self.ctx = recorders(codec=protocol.codec)
        if "round_s" in protocol.Config.__struct_fields__:
            settings.setdefault("round_s", 1.0)
        self.node = protocol(self.ctx, protocol.Config.of(**settings))
        self.node.bootstrap(view)
        self.ctx.events.clear()

    def hear(self, sender, message):
        """Deliver a message to the node after encoding and decoding it."""
        codec = self.node.codec
        self.node.receive(sender, codec.decode(codec.encode(message)))

    def refuses(self, sender, message):
        """Deliver a message, expect its rejection, and return the reason."""
        with pytest.raises(RemoteProtocolError) as error:
            self.hear(sender, message)
        return error.value.reason

    def round(self):
        """Advance the clock to the next round."""
        self.ctx.advance(1.0)


@pytest.fixture
def site(recorders):
    """Return a factory of `OneSite` objects."""

    def make(protocol, **named):
        return OneSite(recorders, protocol, **named)

    return make
