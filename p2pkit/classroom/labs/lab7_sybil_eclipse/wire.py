"""Messages, settings and id functions of lab 7."""

from hashlib import blake2b
from typing import Annotated, Any

from msgspec import Meta

from p2pkit.core import Contact, Event, Message, MsgpackCodec, Rng, Settings
from p2pkit.harness import ProtocolSpec
from p2pkit.harness.scenarios.id_format import IdFormat

ID_BITS = 32
"""Id length: short enough that an attacker can try thousands of ids instantly."""

MAX_PEERS = 64

MAX_VALUE_BYTES = 64

MAX_BYTES = 4096
"""Maximum message size: 64 contacts of 30 bytes take less than half of it."""

Id = Annotated[int, Meta(ge=0, lt=1 << ID_BITS)]

Tid = Annotated[int, Meta(ge=0, lt=1 << 32)]

Value = Annotated[bytes, Meta(max_length=MAX_VALUE_BYTES)]

Peers = Annotated[tuple[Contact, ...], Meta(max_length=MAX_PEERS)]


class Find(Message, frozen=True):
    """A request for the value of a key, or for contacts closer to it."""

    tid: Tid  # transaction id, echoed in the reply
    me: Id  # the sender's id
    key: Id  # the key to look up


class Found(Message, frozen=True):
    """The reply to `Find`: the sender's closest contacts, and the value if stored.

    An empty value means that the sender does not have it. The node fills in `tid` and
    `me` of a reply that `on_find` returns.
    """

    tid: Tid = 0
    me: Id = 0
    peers: Peers = ()
    value: Value = b""


class Store(Message, frozen=True):
    """A request to store a value. Its key is its hash, so it cannot be forged."""

    me: Id
    value: Value


class Ping(Message, frozen=True):
    """A liveness request."""

    tid: Tid
    me: Id


class Pong(Message, frozen=True):
    """The reply to `Ping`."""

    tid: Tid
    me: Id


class Read(Event, frozen=True):
    """A read has ended; the value is empty if it was not found."""

    key: int
    value: bytes


class Config(Settings, frozen=True, kw_only=True):
    """Settings of a node."""

    # Replicas per value, and contacts per bucket and per reply
    k: Annotated[int, Meta(ge=1, le=MAX_PEERS)] = 4
    alpha: Annotated[int, Meta(ge=1, le=16)] = 2  # maximum requests in flight
    # Maximum peers queried per path of a read
    asks: Annotated[int, Meta(ge=1, le=100)] = 8
    # Paths that a read may try, one after the other
    paths: Annotated[int, Meta(ge=1, le=8)] = 3
    # Seconds until a request is resent, and then until it times out
    patience_s: Annotated[float, Meta(gt=0.0)] = 0.5

    @property
    def id_bits(self) -> int:
        """The width of ids, under the name that pictures and oracles read."""
        return ID_BITS

    def _id_format(self) -> IdFormat:
        return IdFormat(ID_BITS, "id-tree", frozenset({"key", "me", "values"}))


def key_of(value: bytes) -> int:
    """Return the key of a value: its hash.

    Examples
    --------
    >>> key_of(b"the library opens at nine") >> 24
    220
    """
    return _hash(b"value/" + value, 4)


def make_id(number: int) -> int:
    """Return the id that the `number`-th key pair of a peer would have.

    Where an id is the hash of a public key, a node cannot choose its id directly,
    but it can generate many key pairs and keep the best. Each costs one try.

    Examples
    --------
    >>> make_id(0) == make_id(0) != make_id(1)
    True
    """
    return _hash(b"pair/%d" % number, 4)


def net_of(host: str) -> str:
    """Return the /24 that a host is in.

    Examples
    --------
    >>> net_of("127.1.9.20")
    '127.1.9'
    """
    return host.rpartition(".")[0]


def id_at(host: str) -> int:
    """Return the only valid id of a host when ids are bound to addresses.

    The upper half is derived from the /24, the lower half from the host number. Only
    the third octet of the /24 is used: all hosts here share the first two.

    Examples
    --------
    >>> first, second = id_at("127.1.9.20"), id_at("127.1.9.21")
    >>> first >> 16 == second >> 16, first == second
    (True, False)
    """
    net, machine = host.split(".")[2:]
    near = _hash(b"net/" + net.encode(), 2)
    far = _hash(b"host/" + machine.encode(), 2)
    return near << 16 | far


def _hash(data: bytes, size: int) -> int:
    return int.from_bytes(blake2b(data, digest_size=size).digest(), "big")


class Parameters(Settings, frozen=True, kw_only=True):
    """The parameters that differ per student."""

    nodes: int  # honest nodes in your network
    k: int  # as in `Config`
    slots: int  # identities that the attacker has
    tries: int  # key pairs that the attacker can afford to make
    seed: int  # of the run that the questions are about


def draw(rng: Rng) -> Parameters:
    """Draw the parameters of one student."""
    return Parameters(
        nodes=2 * rng.randint(18, 22),
        k=4,
        slots=rng.choice((8, 9, 10)),
        tries=1000 * rng.randint(18, 24),
        seed=rng.randrange(1_000_000),
    )


MESSAGES = (Find, Found, Store, Ping, Pong)

SPEC = ProtocolSpec(
    codec=MsgpackCodec(*MESSAGES, max_bytes=MAX_BYTES),
    config=Config,
    verbs=("publish", "read", "_fit_for_check", "_thin_for_check", "_way_for_check"),
    events=(Read,),
    messages=MESSAGES,
)

LIAR_SPEC = ProtocolSpec(
    codec=SPEC.codec, config=Config, verbs=("aim",), events=(Read,), messages=MESSAGES
)


def config_of(case: Any, **changes: Any) -> Config:
    """Return the node settings for a test case."""
    return Config.of(Config(k=case["k"]), **changes)
