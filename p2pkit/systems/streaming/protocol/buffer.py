"""The buffer: the latest segments of a stream, with the chunks received so far.

What it shows: a live stream has no hash that is known in advance, so the source signs
the hashes of each segment's chunks. A viewer can then accept a chunk from any peer, and
forward it before the rest of the segment arrives.
Source: RFC 7574 (PPSPP), section 6.1, which signs the root of a tree of these hashes.
Read next: ``playback.py``.
"""

from hashlib import sha256

from msgspec.msgpack import encode

from p2pkit.core.libraries import sign, verify
from p2pkit.systems.streaming.protocol import messages


def split_chunks(data: bytes) -> list[bytes]:
    """Split a segment into `CHUNKS` chunks."""
    size = -(-len(data) // messages.CHUNKS)
    return [data[i * size : (i + 1) * size] for i in range(messages.CHUNKS)]


def digest(chunk: bytes) -> bytes:
    return sha256(chunk).digest()[: messages.HASH_BYTES]


def chunk_indices(mask: int) -> list[int]:
    """Return the chunk indices that are set in a bitmask.

    Examples
    --------
    >>> chunk_indices(0b1101)
    [0, 2, 3]
    """
    return [i for i in range(mask.bit_length()) if mask >> i & 1]


def signed(header: messages.Header, secret: bytes) -> messages.Announce:
    return messages.Announce(header, sign(secret, encode(header)))


def is_authentic(news: messages.Announce) -> bool:
    return verify(news.header.key, news.signature, encode(news.header))


class Segment:
    """About one second of the stream; times are on the local clock."""

    def __init__(self, announce: messages.Announce, now_s: float) -> None:
        self.header = announce.header
        self.signature = announce.signature
        self.number = announce.header.number
        self.stream_id = announce.header.key[:4]
        self.announced_s = now_s
        self.created_s = now_s - announce.age_s
        self.chunks = [b""] * messages.CHUNKS
        self.mask = 0

    def announce(self, now_s: float) -> messages.Announce:
        return messages.Announce(self.header, self.signature, now_s - self.created_s)

    def chunk(self, index: int) -> messages.Chunk:
        return messages.Chunk(self.stream_id, self.number, index, self.chunks[index])

    def put(self, index: int, data: bytes) -> None:
        self.chunks[index] = data
        self.mask |= 1 << index


class Buffer(dict[int, Segment]):
    """Segments by number, in a sliding window that ends at the newest."""

    newest = -1

    @property
    def window(self) -> range:
        return range(max(0, self.newest - messages.WINDOW + 1), self.newest + 1)

    def add(self, segment: Segment) -> None:
        self[segment.number] = segment
        self.newest = max(self.newest, segment.number)
        for number in [
            number for number in self if number <= self.newest - messages.WINDOW
        ]:
            del self[number]

    def since(self, number: int) -> list[Segment]:
        """Return the segments from `number` on, oldest first."""
        if number > self.newest:
            return []
        numbers = range(max(number, self.newest - messages.WINDOW), self.newest + 1)
        return [self[held] for held in numbers if held in self]

    def masks(self) -> tuple[int, ...]:
        return tuple(
            self[number].mask if number in self else 0 for number in self.window
        )

    def is_valid(self, chunk: messages.Chunk) -> bool:
        """Return whether a chunk matches the hash that the source signed."""
        hashes = self[chunk.number].header.hashes
        return hashes.startswith(digest(chunk.data), chunk.index * messages.HASH_BYTES)
