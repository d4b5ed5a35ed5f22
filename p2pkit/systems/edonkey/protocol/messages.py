"""The messages of plain eDonkey, without eMule's extensions; ``wire.py`` encodes them.

A *client id* is a peer's IPv4 address read as a little-endian number (a **high id**),
or, if the peer accepts no connections, a number below 2**24 (a **low id**).
"""

from ipaddress import IPv4Address
from typing import NamedTuple

from p2pkit.core import Address, LocalProtocolError, Message

LOW_ID_LIMIT = 1 << 24

BLOCK_BYTES = 184_320
"""Maximum length of one requested range."""


def high_id(host: str) -> int:
    """Return the client id of an IPv4 address.

    Examples
    --------
    >>> hex(high_id("10.0.0.7"))
    '0x700000a'
    """
    try:
        return int.from_bytes(IPv4Address(host).packed, "little")
    except ValueError as error:
        reason = f"eDonkey works only over IPv4: use such an address in place of {host}"
        raise LocalProtocolError(reason) from error


def user_hash(node_id: int) -> bytes:
    """Return a node's user hash, with the two eMule marker bytes Wireshark needs."""
    hash_bytes = bytearray((node_id % (1 << 128)).to_bytes(16, "big"))
    hash_bytes[5] = 0x0E
    hash_bytes[14] = 0x6F
    return bytes(hash_bytes)


class Endpoint(NamedTuple):
    """A client id and a port."""

    id: int
    port: int

    @classmethod
    def at(cls, address: Address) -> Endpoint:
        return cls(high_id(address[0]), address[1])

    @property
    def is_low(self) -> bool:
        return self.id < LOW_ID_LIMIT

    @property
    def address(self) -> Address:
        """The listening address; meaningful only for a high id."""
        return str(IPv4Address(self.id.to_bytes(4, "little"))), self.port


NO_ENDPOINT = Endpoint(0, 0)


class FileInfo(NamedTuple):
    """A file in an offer or a search result."""

    hash: bytes
    owner: Endpoint
    name: str
    size_bytes: int
    kind: str = ""  # such as ``Audio``
    sources: int = 0


class Operator(NamedTuple):
    """A Boolean operator (AND, OR, AND NOT) that combines two search queries."""

    code: int  # 0 and, 1 or, 2 and not
    left: Query
    right: Query


class Constraint(NamedTuple):
    """A condition on a file's tag, such as its size."""

    tag: bytes
    comparison: int  # 0 =, 1 >, 2 <, 3 >=, 4 <=, 5 !=
    value: int | str


Query = str | Operator | Constraint


# Between a peer and its server.


class Login(Message, frozen=True):
    user: bytes
    endpoint: Endpoint
    nick: str = "p2pkit"


class IdChange(Message, frozen=True):
    """Accepts a login and assigns the client id."""

    id: int
    flags: int = 0


class ServerMessage(Message, frozen=True):
    text: str


class ServerStatus(Message, frozen=True):
    users: int
    files: int


class GetServerList(Message, frozen=True):
    pass


class ServerList(Message, frozen=True):
    servers: tuple[Endpoint, ...]


class OfferFiles(Message, frozen=True):
    files: tuple[FileInfo, ...]


class Search(Message, frozen=True):
    query: Query


class SearchResult(Message, frozen=True):
    files: tuple[FileInfo, ...]
    has_more: bool = False  # whether the server would send another page


class GetSources(Message, frozen=True):
    hash: bytes
    size_bytes: int = 0


class FoundSources(Message, frozen=True):
    hash: bytes
    sources: tuple[Endpoint, ...]


class CallbackRequest(Message, frozen=True):
    """Asks the server to have the peer with this low id connect to the sender."""

    id: int


class CallbackRequested(Message, frozen=True):
    """Asks a peer with a low id to connect to `caller`."""

    caller: Endpoint


class CallbackFailed(Message, frozen=True):
    pass


# Between two peers.


class Hello(Message, frozen=True):
    user: bytes
    endpoint: Endpoint
    nick: str = "p2pkit"
    server: Endpoint = NO_ENDPOINT


class HelloAnswer(Message, frozen=True):
    user: bytes
    endpoint: Endpoint
    nick: str = "p2pkit"
    server: Endpoint = NO_ENDPOINT


class FileRequest(Message, frozen=True):
    hash: bytes


class FileName(Message, frozen=True):
    hash: bytes
    name: str


class NoFile(Message, frozen=True):
    hash: bytes


class StatusRequest(Message, frozen=True):
    hash: bytes


class FileStatus(Message, frozen=True):
    """A bitmap of the parts that the sender has; ``parts == 0`` means all of them."""

    hash: bytes
    parts: int
    bits: bytes


class HashSetRequest(Message, frozen=True):
    hash: bytes


class HashSet(Message, frozen=True):
    hash: bytes
    hashes: tuple[bytes, ...]


class SlotRequest(Message, frozen=True):
    hash: bytes


class SlotGiven(Message, frozen=True):
    pass


class SlotRelease(Message, frozen=True):
    """Sent by a downloader to give up its upload slot or its place in the queue."""


class SlotTaken(Message, frozen=True):
    """Sent by an uploader to revoke an upload slot and requeue the downloader."""


class RequestParts(Message, frozen=True):
    """A request for up to three byte ranges, including those still outstanding."""

    hash: bytes
    ranges: tuple[tuple[int, int], ...]


class SendingPart(Message, frozen=True):
    hash: bytes
    start: int
    end: int
    data: bytes


class Unsupported(Message, frozen=True):
    """A well-framed message that is ignored, such as one of eMule's extensions."""

    protocol: int
    opcode: int
