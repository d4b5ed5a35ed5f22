"""Rumor mongering: spread an update until too many peers already know it.

Source: A. Demers et al., "Epidemic Algorithms for Replicated Database Maintenance",
PODC 1987, section 1.4 and table 1: push, with feedback and a counter.

Different here: a rumor is plain bytes, not an update with a key and a timestamp, and
has a message of its own. The paper's cycles are simultaneous, so all nodes derive them
from their clocks. The counter is reset by a useful contact, which table 1 requires. A
node skips cycles while it waits for feedback. A timeout does not count, so a node that
is cut off goes on until it reaches peers again.

Left out: pull, the blind and coin variants, connection limits, anti-entropy for the
nodes that a rumor misses (1.5), death certificates (2), and every limit and defense.
"""

from contextlib import suppress
from hashlib import sha1

from p2pkit.core import (
    Address,
    Context,
    Event,
    Heard,
    MsgpackCodec,
    Protocol,
    Reply,
    Request,
    RequestTimeout,
    Settings,
)


class Tell(Request, frozen=True):
    """A rumor."""

    body: bytes


class Feedback(Reply, frozen=True):
    """Whether the receiver of a `Tell` lacked the rumor when the round began."""

    was_news: bool


class Cooled(Event, frozen=True):
    """For the trace: this node has lost interest in the rumor with this id."""

    rumor: bytes


class RumorConfig(Settings, frozen=True):
    """The parameters of the paper."""

    k: int = 2  # unnecessary contacts in a row after which a node loses interest
    round_s: float = 0.2  # between two contacts: a cycle in the paper


class Rumor(Protocol):
    """A node that is susceptible to a rumor, then infective, and finally removed."""

    codec = MsgpackCodec(Tell, Feedback)
    Config = RumorConfig
    config: RumorConfig
    topology = "complete"  # `self.contacts` are all other nodes, as in table 1
    description = "p2pkit.textbook.description:RUMOR"  # pictures and oracles

    def __init__(self, ctx: Context, config: RumorConfig) -> None:
        super().__init__(ctx, config)
        self.learned_in: dict[bytes, int] = {}  # the round, by the id of each rumor
        self.hot: dict[bytes, int] = {}  # the counter of each that we still spread

    def publish(self, body: bytes) -> bytes:
        """Start a rumor, and return its id."""
        return self._learn(body, sender=None)

    def knows(self, rumor: bytes) -> bool:
        """Return whether this node has received the rumor with this id."""
        return rumor in self.learned_in

    def receive(self, sender: Address, request: Tell) -> Feedback:
        """Learn a rumor, and say whether it was news."""
        rumor = self._learn(request.body, sender)
        return Feedback(was_news=self.learned_in[rumor] == self._round())

    def _round(self) -> int:
        """Return the nearest round, since clocks and messages may be early or late."""
        return round(self.ctx.now() / self.config.round_s)

    def _until_next_round_s(self) -> float:
        return (self._round() + 1) * self.config.round_s - self.ctx.now()

    def _learn(self, body: bytes, sender: Address | None) -> bytes:
        """Begin to spread a rumor if it is new; return its id."""
        rumor = sha1(body).digest()
        if not self.knows(rumor):
            self.learned_in[rumor] = self._round()
            self.ctx.emit(Heard(rumor, sender))  # for the trace
            self.spawn(self._spread(rumor, body))
        return rumor

    async def _spread(self, rumor: bytes, body: bytes) -> None:
        """Tell one random peer per round, until k in a row have known the rumor."""
        self.hot[rumor] = 0
        while self.contacts and self.hot[rumor] < self.config.k:
            peer = self.ctx.rng.choice(self.contacts)
            await self.sleep(self._until_next_round_s())
            with suppress(RequestTimeout):
                feedback = await self.ask(peer, Tell(body))
                self.hot[rumor] = 0 if feedback.was_news else self.hot[rumor] + 1
        del self.hot[rumor]
        self.ctx.emit(Cooled(rumor))
