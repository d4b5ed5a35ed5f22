"""A protocol that generates heavy traffic: each reply triggers the next request."""

from p2pkit.core import Address
from tests.support.pinger import Ping, Pinger, Pong


class Chatter(Pinger):
    """A `Pinger` that sends a new ping as soon as it gets a reply."""

    def chat(self, to: Address) -> None:
        """Start an endless ping-pong exchange with a peer."""
        self.ctx.send(to, Ping(0, self._my_id()))

    def burst(self, to: Address, count: int) -> None:
        """Send `count` messages at once that get no reply."""
        for number in range(1, count + 1):
            self.ctx.send(to, Pong(number, self._my_id()))

    def receive(self, sender: Address, message: Ping | Pong) -> None:
        """Reply to a ping, or send a new ping after a pong."""
        if isinstance(message, Ping):
            self.ctx.send(sender, Pong(message.number, self._my_id()))
        elif message.number == 0:
            self.ctx.send(sender, Ping(0, self._my_id()))
        elif message.number in self._asked:
            super().receive(sender, message)  # the reply that completes the join
