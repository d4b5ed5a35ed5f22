"""Messages, settings and the base class of the stations of lab 1."""

from collections.abc import Hashable, Sequence, Sized
from hashlib import blake2b
from math import floor
from typing import Annotated, Any

from msgspec import Meta

from p2pkit.classroom.labs._protocol import LabProtocol, TracingContext
from p2pkit.core import (
    Address,
    Contact,
    Dropped,
    Event,
    Heard,
    Message,
    MsgpackCodec,
    Operation,
    Rng,
    Settings,
)
from p2pkit.harness import ProtocolSpec

ID_BYTES = 8
MAX_BODY_BYTES = 200
MAX_IDS = 512
"""Maximum ids per message, and so rumors per overlay: three each for a full room."""

MAX_MESSAGE_BYTES = 8_192
"""Enough for `MAX_IDS` ids, and less than the largest datagram that macOS sends."""

EARLY_ROUNDS = 0.01
"""The part of a round by which its timer may fire early, and still count for it."""

RumorId = Annotated[bytes, Meta(min_length=ID_BYTES, max_length=ID_BYTES)]
RumorIds = Annotated[tuple[RumorId, ...], Meta(max_length=MAX_IDS)]
Body = Annotated[bytes, Meta(max_length=MAX_BODY_BYTES)]
Hops = Annotated[int, Meta(ge=0, le=65_535)]


class Tell(Message, frozen=True):
    """A rumor, with the number of times that it has been forwarded."""

    body: Body
    hops: Hops = 0


class Known(Message, frozen=True):
    """The reply to a duplicate `Tell`: the sender already knows the rumor."""

    rumor: RumorId


class Digest(Message, frozen=True):
    """The sorted ids of all rumors that the sender holds, for comparison."""

    rumors: RumorIds


class Want(Message, frozen=True):
    """The reply to a digest: the sorted ids of the rumors that the sender lacks."""

    rumors: RumorIds


class Learned(Event, frozen=True):
    """A station received a rumor for the first time, after `hops` hops."""

    rumor: bytes
    hops: int


class Config(Settings, frozen=True, kw_only=True):
    """Settings of a station."""

    fanout: Annotated[int, Meta(ge=1, le=64)] = 3  # recipients of a `Push`
    # Number of ``Known`` replies after which `Monger` stops sending a rumor
    k: Annotated[int, Meta(ge=1, le=100)] = 2
    # Seconds between rounds of rumor mongering, and between digest exchanges
    round_s: Annotated[float, Meta(gt=0.0)] = 0.2
    repair_s: Annotated[float, Meta(gt=0.0)] = 1.0


class _RumorTracing(TracingContext):
    """Adds to each `Learned` the peer from which the rumor came.

    It also drops a `Digest` that is too long, which its receiver would take for a
    mistake of the student's.
    """

    def send(self, to: Address | Contact, message: Any) -> None:
        is_digest = isinstance(message, Digest) and isinstance(message.rumors, Sized)
        if is_digest and len(message.rumors) > MAX_IDS:
            what = f"a Digest of more than {MAX_IDS} rumors"
            advice = "that is this lab's limit, and repair stops: start a new overlay"
            self.inner.emit(Dropped(what, advice))
        else:
            self.inner.send(to, message)

    def emit(self, event: Event) -> None:
        self.inner.emit(event)
        if isinstance(event, Learned):
            self.inner.emit(Heard(event.rumor, self.sender, event.hops))


class _Signatures:
    """The types of a student's methods, for ``p2pkit call``."""

    def publish(self, body: bytes) -> None: ...
    def knows(self, rumor: bytes) -> None: ...


class GossipProtocol(LabProtocol):
    """A `Protocol` with rounds; `Known` answers a `Tell`, and `Want` a `Digest`.

    `ask` waits for half a round.

    Attributes
    ----------
    ctx : Context
        ``ctx.send(peer, message)``, ``ctx.after(delay_s, call)``, ``ctx.emit(event)``,
        ``ctx.now()``, and ``ctx.rng``, your only source of randomness.
    config : Config
        Settings.
    contacts : tuple of Address
        The peers that this station may send to, excluding itself.
    """

    codec = MsgpackCodec(Tell, Known, Digest, Want, max_bytes=MAX_MESSAGE_BYTES)
    Config = Config
    description = "p2pkit.classroom._lab_descriptions:GOSSIP"
    _tracing = _RumorTracing
    _requests = (Tell, Digest)
    _replies = (Known, Want)
    _signatures = _Signatures
    __phase_s: float | None = None  # of this station's rounds

    def bootstrap(self, contacts: Sequence[Address]) -> None:
        """Store the addresses of the peers as `contacts`, and call `begin`."""
        super().bootstrap(contacts)
        self.begin()

    def begin(self) -> None:
        """Start the protocol once the contacts are known; by default, do nothing."""

    def pick(self, count: int = 1) -> list[Address]:
        """Return `count` distinct random contacts, or all if there are fewer."""
        # The first node of `p2pkit node` has no contact, and must still get a peer.
        peers = self.view or [self.ctx.me.address]
        return self.ctx.rng.sample(peers, min(count, len(peers)))

    def somewhen(self, period_s: float) -> float:
        """Return a random delay within a period, to desynchronize the stations."""
        return self.ctx.rng.random() * period_s

    def next_round(self) -> Operation[None]:
        """Wait until this station's next round begins."""
        call = self._new_call("next_round")
        round_s = self.config.round_s
        if self.__phase_s is None:
            self.__phase_s = self.somewhen(round_s)
        rounds = (self.ctx.now() - self.__phase_s) / round_s
        upcoming = floor(rounds + EARLY_ROUNDS) + 1
        self.ctx.after((upcoming - rounds) * round_s, lambda: call.finish(None))
        return call

    def _key_of(self, peer: Address, message: Any) -> Hashable:
        match message:
            case Tell(body):
                return peer, rumor_id(body)
            case Known(rumor):
                return peer, rumor
        return peer

    def _default_timeout_s(self) -> float:
        round_s: float = self.config.round_s
        return round_s / 2


Station = GossipProtocol  # its name in earlier handouts


def rumor_id(body: bytes) -> bytes:
    """Return the id of a rumor: a collision-resistant hash of its text.

    Examples
    --------
    >>> rumor_id(b"storm warning").hex()[:8]
    '9b1fe7fa'
    """
    return blake2b(body, digest_size=ID_BYTES).digest()


class Parameters(Settings, frozen=True, kw_only=True):
    """The parameters that differ per student."""

    nodes: int  # stations in your network
    # As in `Config`
    fanout: int
    k: int
    degree: int  # peers per station in the repair exercise
    seed: int  # of the run that the questions are about


def draw(rng: Rng) -> Parameters:
    """Draw the parameters of one student."""
    return Parameters(
        nodes=2 * rng.randint(24, 36),
        fanout=rng.choice((2, 3)),
        k=rng.choice((1, 2)),
        degree=rng.choice((4, 5, 6)),
        seed=rng.randrange(1_000_000),
    )


SPEC = ProtocolSpec(
    codec=GossipProtocol.codec,
    config=Config,
    verbs=("publish", "knows"),
    events=(Learned,),
    messages=(Tell, Known, Digest, Want),
)


def config_of(case: Any) -> Config:
    """Return the node settings for a test case."""
    return Config(fanout=case["fanout"], k=case["k"])
