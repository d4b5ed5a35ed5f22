"""Messages, settings and the base class of the stations of lab 1."""

from collections.abc import Sequence
from hashlib import blake2b
from typing import Annotated, Any

from msgspec import Meta

from p2pkit.core import Address, Context, Event, Message, MsgpackCodec, Rng, Settings
from p2pkit.core.async_methods import AsyncMethods
from p2pkit.harness import ProtocolSpec

ID_BYTES = 8
MAX_BODY_BYTES = 200
MAX_IDS = 64
"""Maximum ids per message: 64 ids of 8 bytes fill less than half a datagram."""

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


class Station(AsyncMethods):
    """Base class for your nodes: a context, settings, and peers to talk to.

    Attributes
    ----------
    ctx : Context
        ``ctx.send(peer, message)``, ``ctx.after(delay_s, call)``, ``ctx.emit(event)``,
        ``ctx.now()``, and ``ctx.rng``, your only source of randomness.
    config : Config
        Settings.
    view : tuple of Address
        The peers that this station may send to, excluding itself.
    """

    def __init__(self, ctx: Context, config: Config) -> None:
        self.ctx = ctx
        self.config = config
        self.view: tuple[Address, ...] = ()

    def bootstrap(self, contacts: Sequence[Address]) -> None:
        """Store the contacts as this node's known peers (`view`), and call `begin`."""
        self.view = tuple(contacts)
        self.begin()

    def begin(self) -> None:
        """Start the protocol once the view is set; override to set the first timer."""

    def pick(self, count: int = 1) -> list[Address]:
        """Return `count` distinct random peers of the view, or all if it has fewer."""
        return self.ctx.rng.sample(self.view, min(count, len(self.view)))

    def somewhen(self, period_s: float) -> float:
        """Return a random delay within a period, to desynchronize the stations."""
        return self.ctx.rng.random() * period_s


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
    codec=MsgpackCodec(Tell, Known, Digest, Want),
    config=Config,
    verbs=("publish", "knows"),
    events=(Learned,),
    messages=(Tell, Known, Digest, Want),
)


def config_of(case: Any) -> Config:
    """Return the node settings for a test case."""
    return Config(fanout=case["fanout"], k=case["k"])
