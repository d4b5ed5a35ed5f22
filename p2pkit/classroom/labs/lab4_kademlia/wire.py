"""Messages, settings and student parameters of lab 4."""

from typing import Annotated, Any

from msgspec import Meta
from msgspec.structs import force_setattr

from p2pkit.core import Contact, Event, Message, MsgpackCodec, Rng, Settings
from p2pkit.harness import ProtocolSpec
from p2pkit.harness.scenarios.id_format import IdFormat

BITS = 32
"""Ids and keys are numbers below ``2 ** BITS``."""

MAX_K = 32
MAX_VALUE_BYTES = 200

Id = Annotated[int, Meta(ge=0, lt=2**BITS)]
Tag = Annotated[int, Meta(ge=0, lt=2**31)]
Contacts = Annotated[tuple[Contact, ...], Meta(max_length=MAX_K)]
Data = Annotated[bytes, Meta(max_length=MAX_VALUE_BYTES)]

NO_SENDER = Contact(0, ("", 0))
"""Stands for the sender in a request to `ask`, or in a reply that `receive` returns.
The node then fills in `tag` and `me`."""


class Ping(Message, frozen=True):
    """A liveness request."""

    tag: Tag = 0
    me: Contact = NO_SENDER


class Pong(Message, frozen=True):
    """The reply to `Ping`."""

    tag: Tag = 0
    me: Contact = NO_SENDER


class FindNode(Message, frozen=True):
    """A request for the contacts closest to an id."""

    tag: Tag = 0
    me: Contact = NO_SENDER
    target: Id = 0


class Nodes(Message, frozen=True):
    """A reply with the closest contacts that the sender knows, closest first."""

    tag: Tag = 0
    me: Contact = NO_SENDER
    contacts: Contacts = ()


class FindValue(Message, frozen=True):
    """A request for a value, or else for the contacts closest to its key."""

    tag: Tag = 0
    me: Contact = NO_SENDER
    key: Id = 0


class Value(Message, frozen=True):
    """The reply to `FindValue` from a node that stores the value."""

    tag: Tag = 0
    me: Contact = NO_SENDER
    value: Data = b""


class Store(Message, frozen=True):
    """A request to store a value."""

    me: Contact
    key: Id
    value: Data

    def __post_init__(self) -> None:
        if isinstance(self.key, int):  # a cluster's `node.id` would travel as bytes
            force_setattr(self, "key", int(self.key))


class Ended(Event, frozen=True):
    """A lookup has ended: the closest nodes that were found, or the value."""

    tag: int
    target: int
    closest: tuple[int, ...] = ()
    value: bytes | None = None


class Config(Settings, frozen=True, kw_only=True):
    """Settings of a node."""

    # Contacts per bucket and per reply, and replicas per value
    k: Annotated[int, Meta(ge=1, le=MAX_K)] = 8
    # Maximum requests in flight per lookup
    alpha: Annotated[int, Meta(ge=1, le=16)] = 3
    # Seconds until a request times out
    answer_s: Annotated[float, Meta(gt=0.0)] = 0.5
    # Seconds between two lookups of a random id, which keep buckets filled
    refresh_s: Annotated[float, Meta(gt=0.0)] = 5.0

    @property
    def id_bits(self) -> int:
        """The width of ids, under the name that pictures and oracles read."""
        return BITS

    def _id_format(self) -> IdFormat:
        return IdFormat(
            BITS, "id-tree", frozenset({"key", "target", "closest", "values"})
        )


class Parameters(Settings, frozen=True, kw_only=True):
    """The parameters that differ per student."""

    # As in `Config`
    k: int
    alpha: int
    nodes: int  # nodes of your overlay
    seed: int  # seeds all randomness of your own run


def draw(rng: Rng) -> Parameters:
    """Draw the parameters of one student."""
    return Parameters(
        k=rng.choice((5, 6, 7, 8)),
        alpha=rng.choice((2, 3, 4)),
        nodes=rng.randint(40, 60),
        seed=rng.randrange(1, 1_000_000),
    )


MESSAGES = (Ping, Pong, FindNode, Nodes, FindValue, Value, Store)

SPEC = ProtocolSpec(
    codec=MsgpackCodec(*MESSAGES, max_bytes=2_048),
    config=Config,
    verbs=(
        "find",
        "put",
        "get",
        "bucket",
        "holds",
        "_closest_ids",
        "_has_make_room",
        "_is_done_at_once",
    ),
    events=(Ended,),
    messages=MESSAGES,
)


def config_of(case: Any) -> Config:
    """Return the node settings for a test case."""
    return Config(k=case["k"], alpha=case["alpha"])
