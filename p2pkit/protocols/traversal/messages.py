"""Messages, events and settings of NAT traversal.

A node's *name* is its listening address. Behind a NAT that is a private address, which
is not reachable from outside.
"""

from functools import lru_cache
from hashlib import blake2s
from hmac import compare_digest
from ipaddress import ip_address, ip_network
from typing import Annotated, Any

from msgspec import Meta

from p2pkit.core import (
    Address,
    Codec,
    Event,
    Message,
    MsgpackCodec,
    RemoteProtocolError,
    Settings,
    parse_address,
)
from p2pkit.protocols.traversal.stun import Stun, StunCodec, is_stun, long_term_key

Seconds = Annotated[float, Meta(gt=0.0, le=86_400.0)]
Count = Annotated[int, Meta(ge=1)]
Host = Annotated[str, Meta(max_length=45)]
HostPort = tuple[Host, Annotated[int, Meta(ge=1, le=65_535)]]
Number = Annotated[int, Meta(ge=0, le=1 << 62)]
Challenge = Annotated[bytes, Meta(max_length=8)]

PRIVATE_NETWORKS = tuple(
    map(ip_network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"))
)
"""The private address ranges of RFC 1918."""


@lru_cache(maxsize=65_536)
def is_private(host: str) -> bool:
    try:
        return any(ip_address(host) in network for network in PRIVATE_NETWORKS)
    except ValueError:
        return False


class Register(Message, frozen=True):
    """A registration: the rendezvous node records the sender's public address."""

    name: HostPort


class Registered(Message, frozen=True):
    outside: HostPort


class Introduce(Message, frozen=True, omit_defaults=True):
    """A request that a rendezvous node introduce the sender and `peer`."""

    name: HostPort
    peer: HostPort
    relayed: HostPort | None = None  # the caller's relayed address, if any


class Introduction(Message, frozen=True, omit_defaults=True):
    peer: HostPort
    outside: HostPort
    relayed: HostPort | None = None
    relays: Annotated[tuple[HostPort, ...], Meta(max_length=8)] = ()  # reachable nodes
    changes_ports: bool = False  # one of the two NATs does, so it may be symmetric


class Punch(Message, frozen=True, omit_defaults=True):
    """A hole-punching packet: opens the sender's NAT; a reply validates the path."""

    name: HostPort
    is_relayed: bool = False  # by the sender's relay
    challenge: Challenge = b""  # to be echoed
    echo: Challenge = b""  # the challenge that this answers


class Segment(Message, frozen=True):
    """A stream segment. The first opens the stream; without `data` it is a pure ack."""

    stream: Number  # even from the end that opened it, odd from the other
    number: Number
    ack: Number  # the next segment number that the sender expects
    data: bytes | None = None
    is_last: bool = False


class StreamReset(Message, frozen=True):
    stream: Number


class PathFound(Event, frozen=True):
    """A new route to a peer behind a NAT was validated."""

    peer: Address
    at: Address  # where packets to it go
    is_relayed: bool


class Allocated(Event, frozen=True):
    """A relay allocated an address to a client."""

    client: Address
    relayed: Address


class TurnConfig(Settings, frozen=True, kw_only=True):
    """Settings of a STUN and TURN server."""

    # Credentials for the relay; without them the server answers only STUN
    user: str = ""
    password: str = ""
    realm: Annotated[str, Meta(min_length=1, max_length=127)] = "p2pkit"
    # A second HOST:PORT of this machine, differing in both host and port, with which
    # clients test their NATs (RFC 5780)
    other: str = ""
    # The host of relayed addresses, if the server listens on 0.0.0.0 or ::
    relay_host: str = ""
    max_allocations: Count = 512  # each takes a socket
    max_peers: Count = 4096  # maximum permissions, and channels, per allocation

    def __post_init__(self) -> None:
        if bool(self.user) != bool(self.password):
            raise ValueError("give both user and password, or neither for STUN alone")
        if self.other:
            parse_address(self.other)
        if self.relay_host:
            ip_address(self.relay_host)


class TraversalConfig(TurnConfig, frozen=True, kw_only=True):
    """Settings of the NAT traversal layer."""

    # Nodes connect to, and relay for, only those with the same credentials
    user: str = "p2pkit"
    password: str = "p2pkit"
    # Public nodes that introduce others; a cluster chooses its own, up to 128
    rendezvous: tuple[Address, ...] = ()
    # Between two keep-alives: a third of the 30 s after which Linux forgets a flow
    keep_alive_s: Seconds = 10.0
    resend_s: Seconds = 0.2  # between two punches
    # Failed punches before a relay is used even though both NATs preserve ports; the
    # same number follows when a path has become relayed
    punches: Count = 4
    timeout_s: Seconds = 5.0  # until a path search fails
    relays: bool = True  # whether to use them at all
    max_paths: Count = 65_536


class LayerCodec:
    """A codec for STUN, the messages above and the wrapped protocol, on one socket.

    The messages above end with a MAC whose key is derived from the password.
    """

    MARK = b"\xffNAT"  # no other wire format in p2pkit has this prefix
    SIGNATURE_BYTES = 8
    max_bytes = StunCodec.max_bytes
    stun = StunCodec()
    own = MsgpackCodec(
        Register,
        Registered,
        Introduce,
        Introduction,
        Punch,
        Segment,
        StreamReset,
        max_bytes=1400,
    )

    def __init__(self, inner: Codec, config: TraversalConfig) -> None:
        self.inner = inner
        self.key = long_term_key(config.user, config.realm, config.password)

    def encode(self, message: Any) -> bytes:
        if type(message) in self.own.types:
            return self._add_signature(self.own.encode(message))
        return (self.stun if isinstance(message, Stun) else self.inner).encode(message)

    def decode(self, data: bytes) -> Any:
        if data.startswith(self.MARK):
            body = data[len(self.MARK) : -self.SIGNATURE_BYTES]
            if not compare_digest(data, self._add_signature(body)):
                raise RemoteProtocolError("wrong signature")
            return self.own.decode(body)
        if is_stun(data):
            return self.stun.decode(data)
        if len(data) > self.inner.max_bytes:
            raise RemoteProtocolError("message too long")
        return self.inner.decode(data)

    def _add_signature(self, body: bytes) -> bytes:
        signature = blake2s(body, key=self.key, digest_size=self.SIGNATURE_BYTES)
        return self.MARK + body + signature.digest()
