"""Your own protocol: a codec for its messages, a handler, and public methods.

The scenario calls the method greet at node n00 of eight. The view draws a node's
attributes: a short text as its color, a number as its badge, an address as an arrow.
"""

from p2pkit.core import Address, Context, Message, MsgpackCodec, Protocol, Settings


class Hello(Message, frozen=True):
    """A greeting."""

    text: str


class Greeter(Protocol):
    """A node that greets its contacts, and remembers what it has heard."""

    codec = MsgpackCodec(Hello)
    topology = "ring"  # who is in `self.contacts`: here, the two neighbors

    def __init__(self, ctx: Context, config: Settings) -> None:
        super().__init__(ctx, config)
        self.heard = ""

    def greet(self, text: str) -> None:
        """Send a text to every contact."""
        for peer in self.contacts:
            self.ctx.send(peer, Hello(text))

    def receive(self, sender: Address, message: Hello) -> None:
        """Handle a message. `self.ctx` has send, after, emit, now, rng and me."""
        self.heard = message.text
