"""Messages of the Mainline DHT: seven queries, one reply type and one error type.

A response echoes its query's transaction id `tid` but not its method, so there is one
`Reply` with optional fields. ``krpc.py`` encodes them as bencoded dictionaries.
Source: BEP 5 (ping, find_node, get_peers, announce_peer), BEP 44 (get, put), BEP 51
(sample_infohashes), BEP 43 (read_only), BEP 32 (want), BEP 42 (observed).
Read next: ``krpc.py``.
"""

from hashlib import sha1
from typing import Annotated, Any, Literal

import msgspec
from msgspec import Meta

from p2pkit.core import (
    Address,
    Contact,
    Id,
    LocalProtocolError,
    Message,
    Settings,
    brief,
)
from p2pkit.core.libraries import (
    Bencodable,
    bdecode_checked,
    bencode,
    public_key,
    sign,
    verify,
)
from p2pkit.protocols.kademlia.distance import ID_BITS

# Kademlia's settings: k, alpha and every timer, each with its source.

Count = Annotated[int, Meta(ge=1)]

Seconds = Annotated[float, Meta(gt=0.0)]


class KademliaConfig(Settings, frozen=True, kw_only=True):
    """Settings of a Kademlia node; a default without a source is our choice.

    Parameters
    ----------
    k : int
        Replication factor and bucket size: 8 in BEP 5, 20 in the paper; at most 100, so
        that k contacts fit one datagram.
    alpha, refresh_alpha : int
        Requests in flight for one lookup (paper 2.3: 3), and for one that only
        refreshes a bucket: no caller waits for it, and one at a time wastes no request.
    resend_s, timeout_s : float
        A request is sent again every `resend_s`, which also frees its slot in a lookup,
        and has failed after `timeout_s`. Ten sends make a false failure at 30 % loss
        each way rarer than 2 in 1000 (0.51 ** 10). BEP 5 has no retransmission.
    min_timeout_s : float
        A lookup derives its timeout from measured round trips, between this and
        `timeout_s`, and retransmits sooner to match. Set it to `timeout_s` for fixed
        timers. The default allows two transmissions at wide-area latencies.
    rejoin : bool
        Whether to retry lost peers and bootstrap nodes, so that a partition heals.
    max_misses : int
        Consecutive failed requests after which a contact is evicted even without a
        replacement. The paper (4.1) only marks it as stale after 5, and keeps it.
    questionable_s, refresh_s : float
        Idle time after which a contact is checked for replacement, and after which a
        bucket is refreshed (BEP 5: 15 minutes each).
    look_around_s : float
        Time until the first refresh after a node has joined, or after its routing table
        has grown by half; each further one takes four times as long, up to `refresh_s`.
        Not in the paper.
    token_s : float
        Age at which a write token's secret is replaced; the previous one stays valid
        (BEP 5: 5 minutes, so tokens live up to 10).
    peer_expire_s, item_expire_s : float
        How long an announced peer and a stored item are kept (BEP 44: 2 hours).
    republish_s, replicate_s : float
        How often a publisher stores its item again, and how often a holder checks that
        the k closest nodes have it (BEP 44 and paper 2.5: hourly).
    max_checks, check_sends : int
        Maximum unknown nodes being pinged at once, and pings to each, so that a spoofed
        query causes little traffic to its victim.
    max_keys, max_peers, max_samples : int
        Bounds on infohashes or items kept, on peers of one infohash, and on the
        infohashes in one sample (20 bytes each; a reply stays under 1200 bytes).
    sample_s : float
        Seconds for which a sample stays valid (BEP 51: at most 6 hours).
    read_only : bool
        Send queries but answer none, and advertise that (BEP 43).
    bep42 : bool or "enforce"
        Derive the id from the IP address, and admit only peers that do so (BEP 42).
        Local addresses are exempt, so this has no effect on loopback; ``"enforce"``
        exempts no address, and needs one address per node.
    max_per_net : int
        Maximum contacts from one /24 in the routing table, and among a lookup's k
        closest; 0 means no limit, as in BEP 5. Needs one address per node.
    paths : int
        Disjoint paths of a lookup (S/Kademlia 4.3: d); 1 is a lookup as in BEP 5.
    check_tokens : bool
        Whether a store must carry the write token from an earlier response (BEP 5).
    check_values : bool
        Whether a value must match the hash or the signature that its key demands
        (BEP 44). Turn it off only to see what poisoning does without the check.
    max_peers_per_net : int
        Maximum announced peers of one torrent that are kept from one /24; 0 means no
        limit, as in BEP 5. Needs one address per node.
    max_reply_factor : float
        Maximum ratio of response to query size for an unverified address; 0 means no
        limit, as in BEP 5.
    quick_join : bool
        An older way to write ``Cluster(..., converged=True)``, where that is possible.
    """

    k: Annotated[int, Meta(ge=1, le=100)] = 8
    alpha: Count = 3
    refresh_alpha: Count = 1
    resend_s: Seconds = 0.5
    timeout_s: Seconds = 5.0
    max_misses: Count = 5
    questionable_s: Seconds = 900.0
    refresh_s: Seconds = 900.0
    look_around_s: Seconds = 15.0
    token_s: Seconds = 300.0
    peer_expire_s: Seconds = 2700.0
    item_expire_s: Seconds = 7200.0
    republish_s: Seconds = 3600.0
    replicate_s: Seconds = 3600.0
    max_checks: Count = 64
    check_sends: Count = 2
    max_keys: Count = 1000
    max_peers: Count = 100
    max_samples: Count = 20
    sample_s: Seconds = 60.0
    read_only: bool = False
    bep42: bool | Literal["enforce"] = False
    max_per_net: Annotated[int, Meta(ge=0)] = 0
    paths: Annotated[int, Meta(ge=1, le=16)] = 1
    check_tokens: bool = True
    max_reply_factor: Annotated[float, Meta(ge=0.0)] = 0.0
    quick_join: bool = False
    check_values: bool = True
    max_peers_per_net: Annotated[int, Meta(ge=0)] = 0
    min_timeout_s: Seconds = 0.75
    rejoin: bool = True

    @property
    def _address_defenses(self) -> dict[str, tuple[object, ...]]:
        """The settings that need an IP address per node, and their values for "off"."""
        return {
            "max_per_net": (0,),
            "max_peers_per_net": (0,),
            "bep42": (False, True),  # only "enforce" checks local addresses
            "check_tokens": (False,),
        }


SEQ_ONLY = 2**63 - 1
"""The `seq` of a get that asks only whether a signed item is held. None is newer, so
BEP 44 omits its value."""


class Query(Message, frozen=True):
    """The base class of queries: transaction id, sender id and read-only flag."""

    tid: bytes
    sender_id: int
    read_only: bool


class Ping(Query, frozen=True):
    """A liveness check of a node."""


class FindNode(Query, frozen=True):
    """A query for the receiver's contacts closest to `target`."""

    target: int
    want: tuple[bytes, ...] = ()


class GetPeers(Query, frozen=True):
    """A query for the peers of the torrent `infohash`, and the closest contacts."""

    infohash: int
    want: tuple[bytes, ...] = ()


class AnnouncePeer(Query, frozen=True):
    """An announcement of a torrent's peer at `port`, or at the UDP source port."""

    infohash: int
    port: int
    token: bytes
    implied_port: bool = False


class Get(Query, frozen=True):
    """A query for the item under `target`, if it is newer than `seq`.

    BEP 44 defines `seq` only for mutable items. `omit_value` is our extension for
    immutable ones: other clients ignore it, and return the value.
    """

    target: int
    seq: int | None = None
    want: tuple[bytes, ...] = ()
    omit_value: bool = False


class Item(msgspec.Struct, frozen=True):
    """A mutable or immutable BEP 44 item."""

    # The bencoded value, at most 1000 bytes: exactly what is hashed and signed
    encoded: bytes
    # 32-byte key, 64-byte signature and optional salt of a mutable item; empty for an
    # immutable one
    public: bytes = b""
    signature: bytes = b""
    salt: bytes = b""
    seq: int = 0  # sequence number of a mutable item; the highest wins

    @property
    def value(self) -> Any:
        """The value: bytes, an int, or a list or dictionary of these."""
        return bdecode_checked(self.encoded)

    @property
    def target(self) -> int:
        """The key that the item is stored under."""
        if self.public:
            return mutable_target(self.public, self.salt)
        return int.from_bytes(sha1(self.encoded, usedforsecurity=False).digest())

    def is_valid(self) -> bool:
        """Return whether the signature is valid; always True for an immutable item."""
        if not self.public:
            return True
        signed = signed_bytes(self.encoded, self.seq, self.salt)
        return verify(self.public, self.signature, signed)


class Put(Query, frozen=True):
    """A request to store `item`; `cas` is the sequence number that it must replace.

    `age_s` is our extension: a replicated item carries its age, so that replication
    does not keep an item alive once its publisher stops republishing it.
    """

    item: Item
    token: bytes
    cas: int | None = None
    age_s: int = 0


class SampleInfohashes(Query, frozen=True):
    """A query for a sample of the infohashes that the receiver stores (BEP 51)."""

    target: int
    want: tuple[bytes, ...] = ()


class Unanswerable(Query, frozen=True):
    """An invalid query, with the error code and message to respond with."""

    code: int
    reason: str


class Sample(Message, frozen=True):
    """A sample of the `num` infohashes a node stores, valid for `interval_s`."""

    interval_s: int
    num: int
    infohashes: tuple[int, ...]


class Reply(Message, frozen=True):
    """The response to any query; fields that do not apply are None or empty.

    `nodes` and `nodes6` are the closest IPv4 and IPv6 contacts, `peers` are a torrent's
    peers, and `observed` is the querying node's address as the responder saw it.
    `client` is the version string with which other programs name themselves (BEP 5).
    """

    tid: bytes
    sender_id: int
    nodes: tuple[Contact, ...] | None = None
    token: bytes = b""
    peers: tuple[Address, ...] = ()
    item: Item | None = None
    seq: int | None = None
    sample: Sample | None = None
    observed: Address | None = None
    nodes6: tuple[Contact, ...] | None = None
    client: bytes = b""

    @property
    def contacts(self) -> tuple[Contact, ...]:
        """The IPv4 and IPv6 contacts together."""
        return (self.nodes or ()) + (self.nodes6 or ())


class Error(Message, frozen=True):
    """An error response to a query."""

    tid: bytes
    code: int
    text: str


GENERIC = 201
SERVER = 202
PROTOCOL = 203
UNKNOWN_METHOD = 204

TOO_BIG = 205
BAD_SIGNATURE = 206
SALT_TOO_BIG = 207
CAS_MISMATCH = 301
OLD_SEQ = 302

ERRORS = {
    GENERIC: "generic error",
    SERVER: "server error",
    PROTOCOL: "protocol error",
    UNKNOWN_METHOD: "method unknown",
    TOO_BIG: "value of more than 1000 bytes",
    BAD_SIGNATURE: "invalid signature",
    SALT_TOO_BIG: "salt of more than 64 bytes",
    CAS_MISMATCH: "the compared sequence number is not the stored one",
    OLD_SEQ: "sequence number lower than the stored one",
}
"""The description of each error code (BEP 5, BEP 44)."""


# Items are self-certifying (BEP 44). An immutable one is keyed by its hash; a mutable
# one by its publisher's public key, and it signs its sequence number and value.

MAX_VALUE_BYTES = 1000
"""Maximum size of a bencoded value that nodes must accept (BEP 44)."""

MAX_SALT_BYTES = 64
"""Maximum size of a salt (BEP 44)."""


def key_of(key: int | bytes | str) -> Id:
    """Parse a key given as an integer, 20 bytes or 40 hexadecimal digits."""
    if isinstance(key, Id) and not key >> ID_BITS:
        return key
    try:
        number = Id.parse(key)
    except TypeError, ValueError:
        number = Id(1 << ID_BITS)
    digits = 40 if isinstance(key, str) else 20
    if number >> ID_BITS or (not isinstance(key, int) and len(key) != digits):
        reason = (
            f"a key has {ID_BITS} bits, written as 40 hexadecimal digits: {brief(key)}"
        )
        raise LocalProtocolError(reason)
    return number


def mutable_target(public: bytes, salt: bytes = b"") -> int:
    """Return the key of the mutable item under a public key and salt."""
    return int.from_bytes(sha1(public + salt, usedforsecurity=False).digest())


def signed_bytes(encoded: bytes, seq: int, salt: bytes = b"") -> bytes:
    """Return the bytes that the signature of a mutable item covers.

    Examples
    --------
    >>> signed_bytes(b"12:Hello World!", 1, b"foobar")
    b'4:salt6:foobar3:seqi1e1:v12:Hello World!'
    """
    prefix = b"4:salt" + bencode(salt) if salt else b""
    return prefix + b"3:seqi%de1:v" % seq + encoded


def encode_value(value: Bencodable) -> bytes:
    """Return the bencoded value.

    Raises `LocalProtocolError` if it cannot be bencoded, or is longer than 1000 bytes.
    """
    try:
        encoded = bencode(value)
    except (TypeError, ValueError) as error:
        reason = (
            f"a value is bytes, an int, or lists and dictionaries of these: {error}"
        )
        raise LocalProtocolError(reason) from error
    if len(encoded) > MAX_VALUE_BYTES:
        reason = (
            f"the value takes {len(encoded)} bytes bencoded and a node stores "
            f"{MAX_VALUE_BYTES} at most: store it in pieces"
        )
        raise LocalProtocolError(reason)
    return encoded


def check_item(item: Item) -> None:
    """Raise `LocalProtocolError` unless a put can carry the item unchanged.

    The signature is left to the receivers, so that their check can be tested.
    """
    fields = (item.encoded, item.public, item.signature, item.salt)
    try:
        is_bytes = type(item.encoded) is bytes
        is_encoded = is_bytes and encode_value(item.value) == item.encoded
    except ValueError, RecursionError:
        is_encoded = False
    if not is_encoded:
        reason = (
            f"an item holds a bencoded value, such as b'5:hello', not "
            f"{brief(item.encoded)}: use put for a plain value"
        )
        raise LocalProtocolError(reason)
    if not (
        all(type(field) is bytes for field in fields)
        and (not item.public or (len(item.public), len(item.signature)) == (32, 64))
        and len(item.salt) <= MAX_SALT_BYTES
        and type(item.seq) is int
        and 0 <= item.seq < 1 << 63
    ):
        reason = (
            "a signed item has a public key of 32 bytes, a signature of 64, a salt of "
            f"at most {MAX_SALT_BYTES}, and a seq from 0 to 2**63 - 1: use signed_item"
        )
        raise LocalProtocolError(reason)


def signed_item(secret: bytes, value: Bencodable, seq: int, salt: bytes = b"") -> Item:
    """Make a mutable item, signed with a 32-byte Ed25519 secret.

    Raises `LocalProtocolError` if the value or the salt is too long, the secret not 32
    bytes, or `seq` negative or of more than 63 bits.
    """
    if len(salt) > MAX_SALT_BYTES or len(secret) != 32 or not 0 <= seq < 1 << 63:
        reason = (
            f"a salt has at most {MAX_SALT_BYTES} bytes, a secret exactly 32, and a "
            "sequence number is from 0 to 2**63 - 1"
        )
        raise LocalProtocolError(reason)
    encoded = encode_value(value)
    signature = sign(secret, signed_bytes(encoded, seq, salt))
    return Item(encoded, public_key(secret), signature, salt, seq)
