"""The messages, events, settings and base class of lab 0."""

from typing import Annotated, Any

from msgspec import Meta

from p2pkit.classroom.labs._protocol import LabProtocol
from p2pkit.core import Address, Context, Event, Message, MsgpackCodec, Rng, Settings
from p2pkit.harness import ProtocolSpec

Number = Annotated[int, Meta(ge=0, le=2**32 - 1)]


class Ping(Message, frozen=True):
    """A liveness probe; `number` identifies it, and `clock` is the sender's clock."""

    number: Number
    clock: Number = 0


class Pong(Message, frozen=True):
    """The reply to the ping with the same number."""

    number: Number
    clock: Number = 0


class Answered(Event, frozen=True):
    """A ping was answered after `tries` attempts."""

    number: int
    tries: int


class GaveUp(Event, frozen=True):
    """A ping got no reply and will not be retried."""

    number: int


class Config(Settings, frozen=True, kw_only=True):
    """Settings of a node."""

    timeout_s: Annotated[float, Meta(gt=0.0)] = 0.5  # seconds to wait for an answer
    # Number of attempts before a node gives up
    tries: Annotated[int, Meta(ge=1, le=20)] = 3


class _Signatures:
    """The types of a student's methods, for ``p2pkit call``."""

    def ping(self, place: int, number: int) -> None: ...


class PingProtocol(LabProtocol):
    """A `Protocol` with a clock at 0; a `Pong` answers the `Ping` with its number."""

    codec = MsgpackCodec(Ping, Pong)
    Config = Config
    description = "p2pkit.classroom._lab_descriptions:PINGS"
    _requests = (Ping,)
    _replies = (Pong,)
    _signatures = _Signatures

    def __init__(self, ctx: Context, config: Any) -> None:
        super().__init__(ctx, config)
        self.clock = 0

    def _key_of(self, peer: Address, message: Ping | Pong) -> int:
        return message.number

    def _default_timeout_s(self) -> float:
        timeout_s: float = self.config.timeout_s
        return timeout_s


Node = PingProtocol  # its name in earlier handouts


class Parameters(Settings, frozen=True, kw_only=True):
    """The parameters that differ from student to student."""

    nodes: int  # number of nodes in your own run
    tries: int  # as in `Config`
    seed: int  # of your own run


def draw(rng: Rng) -> Parameters:
    """Draw the parameters of one student."""
    return Parameters(
        nodes=rng.randint(8, 12), tries=rng.choice((2, 3)), seed=rng.randrange(10**6)
    )


CODEC = PingProtocol.codec

SPEC = ProtocolSpec(
    codec=CODEC,
    config=Config,
    verbs=("ping",),
    events=(Answered, GaveUp),
    messages=(Ping, Pong),
)


def config_of(case: Any) -> Config:
    """Return the settings of a case."""
    return Config(tries=case["tries"])
