"""Bitcoin's peer-to-peer messages; `Block` and `Transaction` are messages too.

What it shows: almost everything is announced by its hash first, and sent on request.
Source: Bitcoin's peer-to-peer protocol, version 70015; BIP 31, 35, 61, 130, 144, 152.
Read next: ``peers.py``; ``wire.py`` has the bytes.
"""

from p2pkit.core import Message
from p2pkit.systems.bitcoin.protocol.block import Header
from p2pkit.systems.bitcoin.protocol.encoding import NO_HASH
from p2pkit.systems.bitcoin.protocol.transaction import Transaction

Item = tuple[int, bytes]
"""An inventory item: a type and a hash."""

# kinds, and a flag on them
TX = 1
BLOCK = 2
COMPACT_BLOCK = 4
WITH_WITNESS = 1 << 30
# services
NETWORK = 1
WITNESS = 8
MAX_ITEMS = 50_000
MAX_HEADERS = 2_000
MAX_BLOCKS = 500
MAX_LOCATOR = 101
AGENT = b"/p2pkit/"


class Version(Message, frozen=True):
    """The first handshake message; `magic` identifies the network for the stream."""

    magic: bytes
    nonce: int  # lets a node detect a connection to itself
    time: int = 0
    port: int = 0  # the sender's listening port; 0 if not given
    height: int = 0
    services: int = NETWORK | WITNESS
    agent: bytes = AGENT
    version: int = 70015
    wants_transactions: bool = True


class Verack(Message, frozen=True):
    """The acknowledgment of a `Version`."""


class Ping(Message, frozen=True):
    nonce: int


class Pong(Message, frozen=True):
    nonce: int


class Inv(Message, frozen=True):
    """An announcement of blocks or transactions that the sender has."""

    items: tuple[Item, ...]


class GetData(Message, frozen=True):
    items: tuple[Item, ...]


class NotFound(Message, frozen=True):
    items: tuple[Item, ...]


class GetHeaders(Message, frozen=True):
    """A request for the headers after a locator (block hashes, newest first)."""

    locator: tuple[bytes, ...]
    stop: bytes = NO_HASH


class GetBlocks(Message, frozen=True):
    """The older form of `GetHeaders`; the reply is an `Inv`."""

    locator: tuple[bytes, ...]
    stop: bytes = NO_HASH


class Headers(Message, frozen=True, cache_hash=True):
    headers: tuple[Header, ...]


class SendHeaders(Message, frozen=True):
    """A request to announce new blocks by their headers."""


class GetMempool(Message, frozen=True):
    """A request to announce all transactions in the mempool."""


class SendCompact(Message, frozen=True):
    unasked: bool  # high-bandwidth mode: send without announcing first
    version: int  # 2 with witnesses, 1 without


class CompactBlock(Message, frozen=True):
    """A block with six bytes for each transaction that the peer may have."""

    header: Header
    nonce: int
    short_ids: tuple[bytes, ...]
    prefilled: tuple[tuple[int, Transaction], ...]  # each with its index gap


class GetBlockTxn(Message, frozen=True):
    block: bytes
    gaps: tuple[int, ...]  # transactions to skip before each requested one


class BlockTxn(Message, frozen=True):
    block: bytes
    transactions: tuple[Transaction, ...]


class Reject(Message, frozen=True):
    """The reason for a rejection; parsed, but as in Bitcoin Core never sent."""

    command: bytes
    code: int
    rule: bytes
    name: bytes  # the hash of a block or a transaction, if it was one


class Unknown(Message, frozen=True):
    """An unsupported command. Nodes ignore these, so the protocol is extensible."""

    command: bytes
    body: bytes = b""


class Malformed(Message, frozen=True):
    """A correctly framed message whose body could not be parsed."""

    rule: str
