"""Messages as bytes: magic, command, length, checksum, body.

>>> BitcoinCodec().encode(m.Verack()).hex(" ", -4)
'fabfb5da 76657261 636b0000 00000000 00000000 5df6e0e2'
"""

import struct
from functools import lru_cache
from typing import Any

from msgspec.structs import astuple

from p2pkit.core import RemoteProtocolError
from p2pkit.systems.bitcoin.protocol import messages as m
from p2pkit.systems.bitcoin.protocol.block import Block, Header
from p2pkit.systems.bitcoin.protocol.config import CORE_MAGIC
from p2pkit.systems.bitcoin.protocol.encoding import (
    BYTE,
    COUNT,
    FLAG,
    HASH,
    REST_BYTES,
    TEXT,
    U64,
    Field,
    Reader,
    list_of,
    pair_of,
    require,
    sha256d,
    uint,
    var_bytes,
)
from p2pkit.systems.bitcoin.protocol.transaction import Transaction

FRAME = struct.Struct("<4s12sI4s")
VERSION = struct.Struct("<IQQ26x24x2sQ")  # of two addresses we use the sender's port
MAGIC = bytes.fromhex(CORE_MAGIC)
MAX_BODY_BYTES = 4_000_000


HEADER = Field(Header.pack, Header.read)
TX = Field(Transaction.pack, Transaction.read)
EMPTY_BLOCK = Field(lambda x: x.pack() + b"\0", lambda r: Block.read(r).header)
SHORT_IDS = list_of(Field(bytes, lambda r: r.take(6)))
ITEMS = list_of(pair_of(Field(uint, Reader.uint), HASH), m.MAX_ITEMS)
VERSIONED = pair_of(Field(uint, Reader.uint), list_of(HASH, m.MAX_LOCATOR))
LOCATOR = Field(lambda x: VERSIONED.pack((70015, x)), lambda r: VERSIONED.read(r)[1])
PREFILLED = list_of(pair_of(COUNT, TX))

LAYOUTS: dict[type[Any], tuple[bytes, list[Field]]] = {
    m.Verack: (b"verack", []),
    m.Ping: (b"ping", [U64]),
    m.Pong: (b"pong", [U64]),
    m.Inv: (b"inv", [ITEMS]),
    m.GetData: (b"getdata", [ITEMS]),
    m.NotFound: (b"notfound", [ITEMS]),
    m.GetHeaders: (b"getheaders", [LOCATOR, HASH]),
    m.GetBlocks: (b"getblocks", [LOCATOR, HASH]),
    m.Headers: (b"headers", [list_of(EMPTY_BLOCK, m.MAX_HEADERS)]),
    Block: (b"block", [HEADER, list_of(TX)]),
    m.Reject: (b"reject", [TEXT, BYTE, TEXT, REST_BYTES]),
    m.SendHeaders: (b"sendheaders", []),
    m.GetMempool: (b"mempool", []),
    m.SendCompact: (b"sendcmpct", [FLAG, U64]),
    m.CompactBlock: (b"cmpctblock", [HEADER, U64, SHORT_IDS, PREFILLED]),
    m.GetBlockTxn: (b"getblocktxn", [HASH, list_of(COUNT)]),
    m.BlockTxn: (b"blocktxn", [HASH, list_of(TX)]),
}
MESSAGE_TYPES = {command: kind for kind, (command, _) in LAYOUTS.items()}


def _encode(message: Any) -> bytes:
    magic = MAGIC
    match message:
        case m.Version(magic, nonce, time, port, height, services, agent, version, txs):
            body = VERSION.pack(version, services, time, port.to_bytes(2), nonce)
            command = b"version"
            body += var_bytes(agent) + uint(height) + uint(txs, 1)
        case Transaction():
            command = b"tx"
            body = message.pack()
        case m.Unknown(command, body):
            pass
        case _:
            command, fields = LAYOUTS[type(message)]
            values = zip(fields, astuple(message), strict=True)
            body = b"".join(field.pack(value) for field, value in values)
    return FRAME.pack(magic, command, len(body), sha256d(body)[:4]) + body


def _decode(data: bytes) -> Any:
    r = Reader(data)
    magic, command, length, checksum = FRAME.unpack(r.take(FRAME.size))
    require(length == r.left, "not a Bitcoin message")
    command = command.rstrip(b"\0")
    try:
        require(sha256d(data[FRAME.size :])[:4] == checksum, "bad-checksum")
        if command == b"version":
            version, services, time, port, nonce = VERSION.unpack(r.take(VERSION.size))
            agent = r.var_bytes()[:256]
            height = r.uint()
            txs = not r.left or FLAG.read(r)
            who = (magic, nonce, time, int.from_bytes(port), height)
            return m.Version(*who, services, agent, version, txs)
        if kind := MESSAGE_TYPES.get(command):
            return kind(*[field.read(r) for field in LAYOUTS[kind][1]])
        if command == b"tx":
            return Transaction.read(r)
        return m.Unknown(command, r.take(length))
    except RemoteProtocolError as error:
        return m.Malformed(error.reason)


class BitcoinCodec:
    """The wire codec; caches recent messages, which repeat across nodes in a flood."""

    max_bytes = FRAME.size + MAX_BODY_BYTES
    encode = staticmethod(lru_cache(16)(_encode))
    decode = staticmethod(lru_cache(16)(_decode))


class BitcoinFraming:
    """The stream framing; each direction keeps the magic of its first message."""

    __slots__ = ("_in_magic", "_out_magic")
    keeps_frames = True

    def __init__(self) -> None:
        self._out_magic = self._in_magic = b""

    def start(self) -> BitcoinFraming:
        return BitcoinFraming()

    def wrap(self, payload: bytes) -> bytes:
        magic = self._out_magic = self._out_magic or payload[:4]
        return payload if magic == MAGIC else magic + payload[4:]

    def split(self, buffer: bytearray) -> list[bytes]:
        frames = []
        while len(buffer) >= FRAME.size:
            magic, _, length, _ = FRAME.unpack_from(buffer)
            if magic != self._in_magic or length > MAX_BODY_BYTES:
                require(length <= MAX_BODY_BYTES, "frame too large")
                require(not self._in_magic, "wrong-magic")
                self._in_magic = magic
            if len(buffer) < (end := FRAME.size + length):
                break
            frames.append(bytes(buffer[:end]))
            del buffer[:end]
        return frames
