"""Messages, settings and student parameters of lab 3."""

from typing import Annotated, Any

from msgspec import Meta

from p2pkit.core import Contact, Event, Message, MsgpackCodec, Rng, Settings
from p2pkit.harness import ProtocolSpec
from p2pkit.harness.scenarios.id_format import IdFormat

MAX_BITS = 32
MAX_HOPS = 1_000
MAX_SUCCESSORS = 16

Key = Annotated[int, Meta(ge=0, lt=2**MAX_BITS)]
Tag = Annotated[int, Meta(ge=0, lt=2**31)]
Hops = Annotated[int, Meta(ge=0, le=MAX_HOPS)]
Contacts = Annotated[tuple[Contact, ...], Meta(max_length=MAX_SUCCESSORS)]


class Find(Message, frozen=True):
    """A request for the owner of a key; the reply goes to `asker`, not the sender."""

    tag: Tag
    key: Key
    asker: Contact
    hops: Hops = 0


class Found(Message, frozen=True):
    """The reply to a `Find`, sent to its asker: the owner of the key."""

    tag: Tag
    key: Key
    owner: Contact
    hops: Hops


class Ask(Message, frozen=True):
    """A request for the successor's predecessor and successor list."""

    tag: Tag = 0  # `ask` fills it in


class Neighbors(Message, frozen=True):
    """The reply to `Ask`: the sender's predecessor, if any, and its successors."""

    tag: Tag
    me: Contact
    predecessor: Contact | None
    successors: Contacts


class Notify(Message, frozen=True):
    """A notification that the sender may be the receiver's predecessor."""

    me: Contact


class Located(Event, frozen=True):
    """A lookup started with `locate` found the owner of its key."""

    tag: int
    key: int
    owner: int
    hops: int


class Config(Settings, frozen=True, kw_only=True):
    """Settings of a member."""

    # Ids and keys are numbers below ``2 ** bits``
    bits: Annotated[int, Meta(ge=4, le=MAX_BITS)] = 16
    # Length of the successor list
    successors: Annotated[int, Meta(ge=1, le=MAX_SUCCESSORS)] = 4
    # Seconds between stabilization rounds, and between finger refreshes
    stabilize_s: Annotated[float, Meta(gt=0.0)] = 1.0
    fix_s: Annotated[float, Meta(gt=0.0)] = 0.25
    # Seconds until an unanswered `Ask` times out
    answer_s: Annotated[float, Meta(gt=0.0)] = 0.4

    @property
    def id_bits(self) -> int:
        """The width of ids, under the name that pictures and oracles read."""
        return self.bits

    def _id_format(self) -> IdFormat:
        return IdFormat(self.bits, "id-ring", frozenset({"key", "owner"}))


class Parameters(Settings, frozen=True, kw_only=True):
    """The parameters that differ per student."""

    # As in `Config`
    bits: int
    successors: int
    nodes: int  # members of your ring
    seed: int  # seeds all randomness of your own run


def draw(rng: Rng) -> Parameters:
    """Draw the parameters of one student."""
    return Parameters(
        bits=rng.choice((16, 18, 20, 22, 24)),
        successors=rng.choice((3, 4, 5)),
        nodes=rng.randint(24, 36),
        seed=rng.randrange(1, 1_000_000),
    )


MESSAGES = (Find, Found, Ask, Neighbors, Notify)

SPEC = ProtocolSpec(
    codec=MsgpackCodec(*MESSAGES, max_bytes=2_048),
    config=Config,
    verbs=("locate", "table", "_divert_for_check"),
    events=(Located,),
    messages=MESSAGES,
)


def config_of(case: Any) -> Config:
    """Return the node settings for a test case."""
    return Config(bits=case["bits"], successors=case["successors"])
