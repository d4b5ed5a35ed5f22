"""Numbered broadcasts, so that a duplicate is recognized after its id was evicted.

Otherwise a burst larger than the table of seen ids would circulate forever.

A message can be lost if enough later ones to fill that table overtake it. The numbers
are not signed, so a peer that forges a high one can silence a publisher.
"""

from p2pkit.core import Context, Dropped, Recent

NONCE_BYTES = 8
PREFIX_BYTES = 5  # a nonce counts up from a random start, so these name the publisher
MAX_PUBLISHERS = 16_384

TOO_OLD = Dropped(
    "a message older than those it remembers, as a possible duplicate", "raise memory"
)


class Seen(Recent[bytes, bytes]):
    """The nonces of the last `limit` messages by id; also numbers our own messages."""

    def __init__(self, ctx: Context, limit: int) -> None:
        super().__init__(limit)
        self.ctx = ctx
        self._last = 0
        self._evicted = Recent[bytes, bytes](MAX_PUBLISHERS)  # each one's highest nonce

    def next_nonce(self) -> bytes:
        """Return the nonce for our next message."""
        count: int = 256**NONCE_BYTES
        last = self._last or int.from_bytes(self.ctx.rng.randbytes(NONCE_BYTES))
        self._last = (last + 1) % count
        return self._last.to_bytes(NONCE_BYTES)

    def add(self, number: bytes, nonce: bytes) -> None:
        """Remember a new message, evicting the oldest id if the table is full."""
        self[number] = nonce
        if len(self) > self.limit:
            _, old = self.popitem(last=False)
            prefix = old[:PREFIX_BYTES]
            self._evicted.put(prefix, max(old, self._evicted.pop(prefix, b"")))

    def is_duplicate(self, number: bytes, nonce: bytes) -> bool:
        """Return whether a message was seen, or, with a warning, may have been."""
        if number in self:
            return True
        highest = self._evicted.get(nonce[:PREFIX_BYTES])
        if is_old := highest is not None and nonce <= highest:
            self.ctx.emit(TOO_OLD)
        return is_old
