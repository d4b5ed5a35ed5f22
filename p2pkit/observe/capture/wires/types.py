"""The type names of many messages, stored as indices into a short list."""

from collections.abc import Iterable
from dataclasses import dataclass

import numpy as np

from p2pkit.observe.capture.byte_slices import ByteSlices
from p2pkit.observe.capture.files import Ints, Mask

UNKNOWN = -1
"""The value in `Types.codes` for a message that could not be classified."""


@dataclass(frozen=True)
class Types:
    """Message types: `codes` are indices into `names`, or `UNKNOWN`."""

    codes: Ints
    names: list[str]

    @classmethod
    def unknown(cls, count: int, names: Iterable[str] = ()) -> Types:
        """Return `count` types, all of them `UNKNOWN`."""
        return cls(np.full(count, UNKNOWN, np.int64), list(names))

    def __getitem__(self, some: Ints) -> Types:
        return Types(self.codes[some], self.names)

    @property
    def is_unknown(self) -> Mask:
        """A mask of the messages whose type is unknown."""
        return np.asarray(self.codes == UNKNOWN)

    def code(self, name: str) -> int:
        """Return the index of a message type name, adding the name if it is new."""
        if name not in self.names:
            self.names.append(name)
        return self.names.index(name)

    def name(self, index: int) -> str:
        """Return the type name of the message at `index`; empty if it is unknown."""
        code = int(self.codes[index])
        return self.names[code] if code != UNKNOWN else ""

    def put(self, where: Mask | Ints | slice, other: Types) -> None:
        """Copy the types in `other` to the selected messages."""
        own = np.asarray([*(self.code(name) for name in other.names), UNKNOWN])
        self.codes[where] = own[other.codes]


# Classifying p2pkit's own messages: msgpack maps that begin with the class name.
#
# ``81 a4 "type" aa "IndirectOf"``: a map, the key ``type``, the name. See
# `core.MsgpackCodec`.

TYPE_KEY = b"\xa4type"

FIRST_BYTES = bytes((*range(0x80, 0x90), 0xDE, 0xDF))
"""The possible first bytes of a msgpack map."""

FIXSTR = 0xA0
STR_8 = 0xD9

MAX_NAME_BYTES = 64
"""Maximum length of a class name; longer ones are truncated."""


def detect(payload: ByteSlices) -> Mask:
    """Return a mask of the payloads that may be p2pkit messages."""
    return _names(payload)[1]


def types(payload: ByteSlices) -> Types:
    """Return the type of each message: the name it carries.

    Examples
    --------
    >>> message = bytes.fromhex("81a474797065a454656c6c")
    >>> types(ByteSlices.of([message, b"spam"])).name(0)
    'Tell'
    """
    offset, inside, length = _names(payload)
    message_types = Types.unknown(len(payload))
    some = np.flatnonzero(inside)
    names = payload[some].texts(offset[some], length[some], MAX_NAME_BYTES)
    unique, codes = np.unique(names, return_inverse=True)
    texts = [name.decode(errors="replace") for name in unique.tolist()]
    message_types.put(some, Types(codes.astype(np.int64), texts))
    return message_types


def _names(payload: ByteSlices) -> tuple[Ints, Mask, Ints]:
    """Return the offset, the presence and the length of each message's class name."""
    first = payload.byte(0)
    is_map = (first >= 0x80) & (first <= 0x8F)
    offset = np.where(first == 0xDE, 3, 1)  # a map of 16 entries or more
    is_map |= first == 0xDE
    inside = np.asarray(is_map & payload.has(offset, TYPE_KEY))
    offset = offset + len(TYPE_KEY)
    head = payload.byte(offset).astype(np.int64)
    is_short = (head >= FIXSTR) & (head < FIXSTR + 32)
    is_long = head == STR_8
    length = np.where(is_short, head - FIXSTR, 0)
    length = np.where(is_long, payload.byte(offset + 1), length)
    offset = offset + np.where(is_long, 2, 1)
    inside &= (is_short | is_long) & (length > 0) & (offset + length <= payload.length)
    return offset, inside, np.where(inside, length, UNKNOWN)
