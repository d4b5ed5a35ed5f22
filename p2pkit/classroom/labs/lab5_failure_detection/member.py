"""The base class of the nodes of lab 5: membership, periods, and piggybacked updates.

It calls the hooks that students implement: `on_period`, `on_beat` and `on_news`. By
default they do nothing. `on_ping_req` and `on_ack` serve answers that are written with
callbacks.
"""

from collections.abc import Sequence
from math import ceil, log2
from typing import Any

import msgspec

from p2pkit.classroom.labs._protocol import LabProtocol
from p2pkit.classroom.labs.lab5_failure_detection.wire import (
    MAX_NEWS,
    SPEC,
    Ack,
    Beat,
    Config,
    Down,
    News,
    Ping,
    PingReq,
)
from p2pkit.core import Address, Context

RETRANSMIT_FACTOR = 3
"""Retransmission multiplier: an update is sent this many times log2(group size)."""


class _StartTime:
    """Like a property, but a subclass may assign its own value to the same name."""

    def __get__(self, member: DetectorProtocol | None, owner: type) -> Any:
        return self if member is None else member._lab_started_s


class DetectorProtocol(LabProtocol):
    """A `Protocol` with periods; any peer's `Ack` answers the requests with its tag.

    Attributes
    ----------
    ctx : Context
        ``ctx.send(peer, message)``, ``ctx.after(delay_s, call)``, ``ctx.now()``.
    config : Config
        Settings.
    me : Address
        Your own address, by which others know you.
    others : list of Address
        All other members, dead or alive.
    down : dict of Address to float
        The members that you have declared dead, with the time.
    started_s : float
        The time, by ``ctx.now()``, at which this member learned of the others.
    """

    codec = SPEC.codec
    Config = Config
    description = "p2pkit.classroom._lab_descriptions:MEMBERS"
    _requests = (Ping, PingReq)
    _replies = (Ack,)
    started_s = _StartTime()

    def __init__(self, ctx: Context, config: Any) -> None:
        super().__init__(ctx, config)
        self.me: Address = ctx.me.address
        self.others: list[Address] = []
        self.down: dict[Address, float] = {}
        self._lab_started_s = ctx.now()
        self._tag = 0
        self._updates: dict[Address, News] = {}
        self._sends_left: dict[Address, int] = {}

    # Helpers that you can call.

    def new_tag(self) -> int:
        """Return a request tag that this member has not used before."""
        self._tag += 1
        return self._tag

    def pick(self, count: int, but: Address | None = None) -> list[Address]:
        """Return `count` distinct random members, excluding dead ones and `but`."""
        able = [peer for peer in self.others if peer not in self.down and peer != but]
        return self.ctx.rng.sample(able, min(count, len(able)))

    def say(self, to: Address, message: Ping | PingReq | Ack) -> None:
        """Send a message with pending membership updates piggybacked on it."""
        self.ctx.send(to, msgspec.structs.replace(message, news=self._updates_for(to)))

    def declare(self, peer: Address) -> None:
        """Declare a member dead, and report it."""
        if peer not in self.down:
            self.down[peer] = self.ctx.now()
            self.ctx.emit(Down(peer))

    def spread(self, news: News) -> None:
        """Queue a membership update to be piggybacked on the next messages."""
        self._updates[news.about] = news
        self._sends_left[news.about] = RETRANSMIT_FACTOR * ceil(
            log2(len(self.others) + 2)
        )

    # Hooks that you implement.

    def on_period(self) -> None:
        """Run one protocol period."""

    def on_beat(self, sender: Address) -> None:
        """Handle a heartbeat."""

    def on_ping(self, sender: Address, message: Ping) -> None:
        """Answer a ping; you do not need to override this."""
        self.say(sender, Ack(message.tag))

    def on_ping_req(self, sender: Address, message: PingReq) -> None:
        """Handle a request to ping a target on the sender's behalf."""

    def on_ack(self, sender: Address, message: Ack) -> None:
        """Handle an ack."""

    def on_news(self, news: News) -> None:
        """Handle a membership update."""

    # The rest is provided; it calls the hooks above.

    def bootstrap(self, contacts: Sequence[Address]) -> None:
        """Store the other members, and start at a random point of a period."""
        self.others = list(contacts)
        self._lab_started_s = self.ctx.now()
        self.ctx.after(self.ctx.rng.random() * self.config.period_s, self._on_period)

    def receive(self, sender: Address, message: Any) -> Any:
        """Handle a message's piggybacked updates, then dispatch the message."""
        for update in getattr(message, "news", ()):
            self.on_news(update)
        match message:
            case Beat():
                self.on_beat(sender)
            case Ping():
                self.on_ping(sender, message)
            case PingReq():
                self.on_ping_req(sender, message)
            case Ack():
                self.on_ack(sender, message)

    def is_down(self, peer: Address) -> bool:
        """Return whether a member has been declared dead here."""
        host, port = peer
        return (host, port) in self.down

    def _default_timeout_s(self) -> float:
        period_s: float = self.config.period_s
        return period_s

    def _send_message(self, to: Address, message: Any) -> None:
        self.say(to, message)

    def _note_reply(self, sender: Address, reply: Ack) -> None:
        for update in reply.news:
            self.on_news(update)

    def _on_period(self) -> None:
        self.ctx.after(self.config.period_s, self._on_period)
        self.on_period()

    def _updates_for(self, to: Address) -> tuple[News, ...]:
        """Select updates to piggyback: about the recipient first, then least sent."""
        chosen = [about for about, left in self._sends_left.items() if left > 0]
        chosen.sort(key=lambda about: -self._sends_left[about])
        own = self._updates.get(to)
        if own is not None and own.state != "alive":
            # A suspect must learn of the suspicion in order to refute it.
            chosen = [to, *(about for about in chosen if about != to)]
        chosen = chosen[:MAX_NEWS]
        for about in chosen:
            self._sends_left[about] -= 1
        return tuple(self._updates[about] for about in chosen)


Member = DetectorProtocol  # its name in earlier handouts
