"""Rumor mongering: keep spreading a rumor until peers already know it.

What it shows: a few messages per site reach almost all sites, and then traffic stops.
The residue depends on push or pull, and on when a site loses interest.
Source: Demers et al., "Epidemic Algorithms for Replicated Database Maintenance", PODC
1987, section 1.4, complex epidemics. Simplified: each rumor travels alone.
Read next: ``interest.py``; then ``naive.py``, the naive version, and the
``anti_entropy`` package, which reaches the rest.
"""

from typing import Any, ClassVar

from p2pkit.core import (
    Address,
    Context,
    Dropped,
    Message,
    MsgpackCodec,
    Operation,
    RemoteProtocolError,
)
from p2pkit.protocols.fixed_view import Rounds
from p2pkit.protocols.rumor.messages import (
    Confirm,
    Confirmed,
    RumorConfig,
    RumorId,
    Tell,
    require_body,
    rumor_id,
)
from p2pkit.protocols.rumor.tables import Tables


class Ask(Message, frozen=True, gc=False):
    """A pull request: asks the receiver for the rumors it is still spreading."""


class Feedback(Message, frozen=True, gc=False):
    """The reply to a `Tell`: whether the rumor was new to the receiver."""

    rumor: RumorId
    was_news: bool


class Rumor(Rounds):
    """A node (a site, in the paper) that spreads updates by rumor mongering."""

    codec: ClassVar[MsgpackCodec] = MsgpackCodec(
        Tell, Ask, Feedback, Confirm, Confirmed
    )
    Config = RumorConfig
    config: RumorConfig

    def __init__(self, ctx: Context, config: RumorConfig) -> None:
        super().__init__(ctx, config)
        self.tables = Tables(self)
        self.memory = self.tables.memory
        self.hot = self.tables.hot
        self.asks = 0  # pull requests answered in this round

    def publish(self, body: bytes) -> bytes:
        """Start a rumor and return its id; one that has spread is not restarted."""
        require_body(body)
        return self.tables.publish(body)

    def knows(self, rumor: bytes) -> bool:
        """Return whether this node has received a rumor."""
        return rumor in self.memory

    def sync(self) -> Operation[None]:
        """Wait until each rumor that this node has published has reached a peer."""
        return self.tables.wait_until_heard()

    def inspect(self) -> dict[str, Any]:
        """Return the number of known rumors, and the ids of those being spread."""
        return {"known": len(self.memory), "hot": list(self.hot)}

    def save(self) -> bytes:
        """Return the known and the hot rumors, for a restart."""
        return self.tables.save()

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned."""
        self.tables.restore(saved)

    def stop(self) -> None:
        """Stop gossiping."""
        super().stop()
        self.tables.report_unsent()

    def receive(self, sender: Address, message: Message) -> None:
        """Handle one message."""
        match message:
            case Tell():
                self._on_tell(sender, message)
            case Feedback():
                self._on_feedback(sender, message)
            case Ask():
                self._on_ask(sender)
            case _:
                self.tables.receive(sender, message)

    def on_round(self) -> None:
        """Stop spreading rumors that we lost interest in; contact random peers."""
        self.asks = 0
        mode = self.config.mode
        if mode == "push" and not self.hot:
            if type(self).on_round is Rumor.on_round:  # a subclass may have more to do
                self._sleep()
            return
        number = self.round
        draw = self.ctx.rng.random
        hot = self.hot.items()
        for rumor in [
            rumor for rumor, state in hot if state.cools(self.config, number, draw)
        ]:
            self.tables.cool(rumor)
        for _ in range(self.config.fanout if self.view else 0):
            peer = self.pick()
            if mode != "push":
                self.ctx.send(peer, Ask())
            if mode != "pull":
                self._send_hot(peer, number)

    def _send_hot(self, peer: Address, number: int) -> None:
        """Send the hot rumors, except those learned in this round."""
        for hot in self.tables.next_to_send(number):
            hot.on_sent(peer)
            self.ctx.send(peer, hot.tell)

    def _on_ask(self, sender: Address) -> None:
        if self.asks >= self.config.max_asks:
            self.ctx.emit(Dropped("a pull request", "raise max_asks"))
            raise RemoteProtocolError("too many pull requests in one round")
        self.asks += 1
        self._wake()
        self._send_hot(sender, self.round)

    def _on_tell(self, sender: Address, message: Tell) -> None:
        rumor = rumor_id(message.body)
        was_news = self.memory.add(rumor)
        self.tables.unheard.pop(rumor, None)
        if was_news:
            self.tables.learn(rumor, message, sender)
        elif self.config.synchronous and (hot := self.hot.get(rumor)):
            was_news = hot.since == self.round  # unknown when this round began
        if self.config.feedback:
            self.ctx.send(sender, Feedback(rumor, was_news))

    def _on_feedback(self, sender: Address, message: Feedback) -> None:
        hot = self.hot.get(message.rumor)
        # Late feedback on a rumor that has cooled is not a protocol violation.
        if hot is not None and not hot.on_feedback(sender, message.was_news):
            raise RemoteProtocolError("unsolicited feedback")
        self.tables.unheard.pop(message.rumor, None)
